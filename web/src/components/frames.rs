//! Wire: a frame as bytes and as fields, with linked highlighting.

use std::rc::Rc;

use wasm_bindgen::JsCast;
use web_sys::{Element, HtmlElement};
use yew::prelude::*;

use crate::components::parts::{choice, drawing, element, emits, group, region, words};
use crate::components::wire::outline;
use crate::i18n::{Lang, shared};
use crate::pace;
use crate::playground::{Detail, FieldView, FrameView, HistoryView, Place, Subject};

/// Bytes that are shown at most.
const BYTES_MAX: usize = 1_024;
const ROW: usize = 16;

/// The properties of the panel that shows recent Kafka requests and responses, with the details of
/// the selected one.
#[derive(Debug, Properties, PartialEq)]
pub struct FramesProps {
    pub lang: Lang,
    pub history: Rc<HistoryView>,
    pub detail: Option<Rc<Detail>>,
    pub on_select: Callback<Option<Subject>>,
}

/// Renders the list of recent Kafka requests and responses, and shows the selected one as bytes and
/// as decoded fields.
#[component]
pub fn Frames(props: &FramesProps) -> Html {
    let lang = props.lang;
    let frame = props
        .detail
        .as_ref()
        .and_then(|detail| detail.frame.as_ref());
    let chosen = frame.map(|frame| frame.said.flight.number);
    let choices = props.history.frames.iter().rev().map(|said| {
        let flight = &said.flight;
        let shape = group(
            if flight.is_response { "flight response" } else { "flight" },
            8.0,
            8.0,
            vec![outline(flight.kind)],
        );
        let parts = vec![
            element(
                "b",
                "",
                vec![drawing(Classes::new(), 16.0, 16.0, vec![shape]), flight.api.as_str().into()],
            ),
            words("span", "", &format!("{} → {}", name(lang, flight.from), name(lang, flight.to))),
            words(
                "span",
                "mono",
                &if said.says.is_empty() { pace::clock(flight.sent_us) } else { said.says.clone() },
            ),
        ];
        let onclick = emits(&props.on_select, Some(Subject::Frame(flight.number)));
        html! { <key={flight.number}>{ choice("", chosen == Some(flight.number), parts, onclick) }</> }
    });

    let frame = match frame {
        Some(frame) => {
            html! { <Frame key={frame.said.flight.number} {lang} frame={frame.clone()} /> }
        }
        None if props.history.frames.is_empty() => {
            words("p", "hint", lang.text(shared::NOTHING_SAID))
        }
        None => words(
            "p",
            "hint",
            lang.pick(
                "메시지를 고르면 바이트와 필드가 나옵니다.",
                "Choose a message to see its bytes and fields.",
            ),
        ),
    };
    element(
        "div",
        "frames",
        vec![
            region(
                "nav",
                "choices-of",
                lang.pick("메시지", "Messages"),
                choices.collect(),
            ),
            frame,
        ],
    )
}

/// Returns the label of a frame's sender or receiver: `b1` for broker 1, or a terminal's translated
/// name.
fn name(lang: Lang, place: Place) -> String {
    match place {
        Place::Broker(id) => format!("b{id}"),
        Place::Terminal(id) => lang.terminal(id),
    }
}

/// The properties of the component that shows one request or response frame.
#[derive(Debug, Properties, PartialEq)]
struct FrameProps {
    lang: Lang,
    frame: FrameView,
}

/// Renders a Kafka protocol frame's bytes beside its decoded fields. Clicking a byte selects the
/// field that contains it.
#[component]
fn Frame(props: &FrameProps) -> Html {
    let FrameProps { lang, frame } = props;
    // The last field named `value` is selected at first.
    let chosen = use_state(|| {
        frame
            .fields
            .iter()
            .rposition(|field| field.name == "value")
            .unwrap_or(0)
    });
    let field = frame.fields.get(*chosen).cloned().unwrap_or_default();
    let is_chosen = |at: usize| (field.from as usize..field.to as usize).contains(&at);
    let on_byte = {
        let chosen = chosen.clone();
        let fields = frame.fields.clone();
        Callback::from(move |event: MouseEvent| {
            let byte = event
                .target()
                .and_then(|target| target.dyn_into::<HtmlElement>().ok());
            let at = byte
                .and_then(|byte| byte.get_attribute("data-at"))
                .and_then(|at| at.parse().ok());
            if let Some(field) = at.and_then(|at| innermost(&fields, at)) {
                chosen.set(field);
            }
        })
    };

    let place = use_node_ref();
    use_effect_with(*chosen, {
        let place = place.clone();
        move |_| {
            let chosen = place
                .cast::<Element>()
                .and_then(|tree| tree.query_selector("[aria-current]").ok().flatten());
            if let (Some(tree), Some(chosen)) = (
                place.cast::<HtmlElement>(),
                chosen.and_then(|one| one.dyn_into::<HtmlElement>().ok()),
            ) {
                let top = chosen.offset_top() - tree.offset_top();
                let height = tree.client_height();
                if top < tree.scroll_top() || top + 24 > tree.scroll_top() + height {
                    tree.set_scroll_top(top - height / 2);
                }
            }
        }
    });

    let shown = frame.bytes.get(..BYTES_MAX).unwrap_or(&frame.bytes);
    let byte = |at: usize, text: String| html! { <i data-at={at.to_string()} class={classes!(is_chosen(at).then_some("on"))}>{ text }</i> };
    let rows = shown.chunks(ROW).enumerate().map(|(row, bytes)| {
        let column = |class, text: fn(u8) -> String| {
            element(
                "code",
                class,
                bytes
                    .iter()
                    .zip(row * ROW..)
                    .map(|(one, at)| byte(at, text(*one)))
                    .collect(),
            )
        };
        let letters = column("letters", |one| {
            if one.is_ascii_graphic() {
                char::from(one)
            } else {
                '·'
            }
            .to_string()
        });

        element(
            "div",
            "",
            vec![
                words("span", "", &format!("{:04x}", row * ROW)),
                column("", |one| format!("{one:02x}")),
                letters,
            ],
        )
    });

    let bytes = vec![
        element(
            "h2",
            "",
            vec![
                lang.pick("바이트", "Bytes").into(),
                words("small", "", &format!("{} B", frame.bytes.len())),
            ],
        ),
        html! { <div class="hex" onclick={on_byte} aria-hidden="true">{ for rows }</div> },
        element(
            "p",
            "meaning",
            vec![
                words("code", "", &field.name),
                format!(" {}", field.value).into(),
            ],
        ),
    ];

    let fields = frame.fields.iter().enumerate().map(|(at, field)| {
        let chosen = chosen.clone();
        let name = " ".repeat(field.depth.into()) + &field.name;
        let parts = vec![
            words("span", "", &name),
            words("b", "", &field.value),
            words("small", "", &range(field)),
        ];
        choice(
            "",
            *chosen == at,
            parts,
            Callback::from(move |_| chosen.set(at)),
        )
    });
    let fields = vec![
        words("h2", "", lang.pick("필드", "Fields")),
        html! { <div ref={place}>{ for fields }</div> },
    ];

    [
        element("section", "bytes", bytes),
        element("section", "fields", fields),
    ]
    .into_iter()
    .collect()
}

/// Returns the index of the most deeply nested field that contains the byte at `at`, if any.
fn innermost(fields: &[FieldView], at: u32) -> Option<usize> {
    fields
        .iter()
        .rposition(|field| (field.from..field.to).contains(&at))
}

/// Formats the field's byte positions as an inclusive range, or as one number.
fn range(field: &FieldView) -> String {
    match field.to.saturating_sub(field.from) {
        0 | 1 => field.from.to_string(),
        _ => format!("{}–{}", field.from, field.to - 1),
    }
}
