//! The sequence diagram: a lifeline for each client and broker, and their messages.

use std::rc::Rc;

use web_sys::Element;
use yew::prelude::*;

use crate::components::parts::{drawing, element, emits, group, label, path, rect, target, words};
use crate::components::wire::outline;
use crate::draw::{mono_width, shorten};
use crate::i18n::{Lang, shared, t};
use crate::infra::resize::use_width;
use crate::pace;
use crate::playground::{DeedKind, DeedView, HistoryView, Place, SaidView, Subject, View};
use crate::space_time::{Axis, Written, causes, places, stretches, x};

/// The properties of the sequence diagram, which shows the messages between clients and brokers
/// over time.
#[derive(Debug, Properties, PartialEq)]
pub struct SpaceTimeProps {
    pub lang: Lang,
    pub view: Rc<View>,
    pub history: Rc<HistoryView>,
    pub now_us: u64,
    pub selected: Option<Subject>,
    pub on_select: Callback<Option<Subject>>,
}

/// Renders the sequence diagram of the messages between clients and brokers.
#[component]
pub fn SpaceTime(props: &SpaceTimeProps) -> Html {
    let SpaceTimeProps {
        lang, view, now_us, ..
    } = props;

    // While a message of it is chosen, the picture stands still.
    let kept = use_mut_ref(Rc::<HistoryView>::default);
    let is_chosen = |said: &SaidView| props.selected == Some(Subject::Frame(said.flight.number));
    let stands_still = kept.borrow().frames.iter().any(is_chosen);
    if !stands_still {
        kept.borrow_mut().clone_from(&props.history);
    }

    let history = &kept.borrow().clone();
    let place = use_node_ref();
    let width = use_width(&place).max(640.0);

    // Scroll to the newest message, at the bottom.
    use_effect_with(history.frames.last().map(|said| said.flight.number), {
        let place = place.clone();
        move |_| {
            place
                .cast::<Element>()
                .iter()
                .for_each(|place| place.set_scroll_top(place.scroll_height()));
        }
    });

    let axis = Axis::new(history, *now_us);
    let brokers = view.brokers.iter().map(|broker| broker.id);
    let places = places(history, brokers);
    let at = |place: Place| x(&places, place, width).unwrap_or_default();
    let height = axis.height();
    let chosen = match &props.selected {
        Some(Subject::Frame(number)) => causes(&history.frames, *number),
        _ => Vec::new(),
    };

    // Names are short where there is only one topic.
    let mut topics = view.topics.iter().filter(|topic| !topic.internal);
    let only = match (topics.next(), topics.next()) {
        (Some(topic), None) => Some(format!("{}-", topic.name)),
        _ => None,
    };
    let short = |text: &str| match &only {
        Some(topic) => text.replace(topic.as_str(), "P"),
        None => text.to_owned(),
    };
    let focus = focused_partition(props);
    let mut written = Written::default();
    let deeds: Vec<_> = merged_events(history)
        .into_iter()
        .filter(|(deed, _)| places.contains(&Place::Broker(deed.broker)))
        .map(|(deed, text)| {
            let x = at(Place::Broker(deed.broker));
            let y = axis.y(deed.at_us);
            let text = short(&text);
            // At the last lifeline the text stands on the left.
            let length = mono_width(text.chars().count());
            let left = if x + 10.0 + length > width {
                -10.0 - length
            } else {
                10.0
            };
            written.write(&text, x + left, y + 4.0);

            let mark = match deed.kind {
                DeedKind::Unwell => path("cross", "M-6-6L6 6M6-6L-6 6", &[]),
                _ => rect("", [-4.0, -4.0, 8.0, 8.0], 4.0),
            };
            group("deed", x, y, vec![mark, label("", left, 4.0, &text)])
        })
        .collect();

    let mut arrows: Vec<Arrow<'_>> = history
        .frames
        .iter()
        .map(|said| Arrow::new(said, at, &axis, *now_us, short))
        .collect();
    let mut still: Vec<Html> = places
        .iter()
        .map(|place| lifeline(props, history, *place, at(*place), &axis, focus.as_ref()))
        .collect();
    for (y, at) in axis.ticks() {
        written.write(&pace::clock(at), 4.0, y + 3.0);
        still.push(label("tick", 4.0, y + 3.0, &pace::clock(at)));
    }

    for (y, silence) in &axis.cuts {
        let text = format!(
            "{}.{} s {}",
            silence / 1_000_000,
            silence / 100_000 % 10,
            lang.pick("생략", "omitted")
        );
        still.push(group(
            "cut",
            0.0,
            *y,
            vec![
                path("", "M50 0H#", &[width - 8.0]),
                label("", width / 2.0, 4.0, &text),
            ],
        ));
    }

    // The causes of the chosen message get their labels first.
    let is_cause = |arrow: &Arrow<'_>| chosen.contains(&arrow.said.flight.number);
    for is_first in [true, false] {
        for arrow in arrows
            .iter_mut()
            .filter(|arrow| is_cause(arrow) == is_first)
        {
            arrow.label_at = written.along(&arrow.label, arrow.from, arrow.to);
        }
    }

    let arrows = arrows.iter().map(|arrow| {
        arrow.draw(
            is_cause(arrow),
            emits(
                &props.on_select,
                Some(Subject::Frame(arrow.said.flight.number)),
            ),
        )
    });
    let heads = places
        .iter()
        .map(|place| label("", at(*place), 21.0, &name(*lang, *place)));
    let (class, hint) = if history.frames.is_empty() {
        ("hint", shared::NOTHING_SAID)
    } else {
        (
            "unseen",
            t(
                "화살표를 누르면 원인이 된 메시지가 파랗게 표시됩니다.",
                "Click an arrow to see its causes in blue.",
            ),
        )
    };

    let layers = vec![
        element("g", "", still),
        element("g", "", arrows.collect()),
        element("g", "", deeds),
    ];
    html! {
        <div class="space-time" ref={place} role="group" tabindex="0" aria-label={lang.text(shared::SPACE_TIME)}>
            { words("p", class, lang.text(hint)) }
            { drawing(classes!("names"), width, 34.0, heads.collect()) }
            { drawing(Classes::new(), width, height, layers) }
        </div>
    }
}

/// Returns the name and current leader of the partition whose leadership the diagram highlights:
/// the selected one, or else the first.
fn focused_partition(props: &SpaceTimeProps) -> Option<(String, i32)> {
    let own = props.view.topics.iter().filter(|topic| !topic.internal);
    let mut all = own.flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(move |partition| (&topic.name, partition))
    });
    let found = match &props.selected {
        Some(
            Subject::Partition { topic, index }
            | Subject::Record {
                topic,
                partition: index,
                ..
            },
        ) => all.find(|(name, partition)| *name == topic && partition.index == *index),
        _ => all.next(),
    };
    found.map(|(name, partition)| (format!("{name}-{}", partition.index), partition.leader))
}

/// Returns the label of a broker or a terminal in the sequence diagram.
fn name(lang: Lang, place: Place) -> String {
    match place {
        Place::Broker(id) => lang.broker(id),
        Place::Terminal(id) => lang.terminal(id),
    }
}

/// Draws the vertical line of one broker or client in the sequence diagram. A broker's line is
/// thick while it leads the partition in `focus`, and dotted during a fault.
fn lifeline(
    props: &SpaceTimeProps,
    history: &HistoryView,
    place: Place,
    x: f64,
    axis: &Axis,
    focus: Option<&(String, i32)>,
) -> Html {
    let end = axis.height();
    let line = |class: &'static str, (from, to): (u64, u64)| {
        let top = if from == 0 { 0.0 } else { axis.y(from) };
        let foot = if to == u64::MAX { end } else { axis.y(to) };
        path(class, "M# #V#", &[x, top, foot])
    };
    let Place::Broker(id) = place else {
        return line("life", (0, u64::MAX));
    };

    let is_unwell = props.view.brokers.iter().any(|broker| {
        broker.id == id && (!broker.is_running || broker.is_paused || broker.is_cut_off)
    });
    let leads = focus.map(|(partition, leader)| {
        stretches(history, *leader == id, |kind, broker, of| match kind {
            DeedKind::Leads { .. } if of == partition && broker == id => Some(true),
            DeedKind::Leads { before, .. } if of == partition && *before == id => Some(false),
            _ => None,
        })
    });
    let unwell = stretches(history, is_unwell, |kind, broker, _| match kind {
        DeedKind::Unwell if broker == id => Some(true),
        DeedKind::Healed if broker == id => Some(false),
        _ => None,
    });

    let mut lines = vec![line("life", (0, u64::MAX))];
    lines.extend(
        leads
            .into_iter()
            .flatten()
            .map(|stretch| line("life leads", stretch)),
    );
    lines.extend(unwell.into_iter().map(|stretch| line("life dead", stretch)));
    element("g", "", lines)
}

/// The arrow for one message in the sequence diagram. It runs from the sender to the receiver, or
/// only part of the way while the message is in flight.
struct Arrow<'a> {
    said: &'a SaidView,
    from: (f64, f64),
    to: (f64, f64),
    label: String,
    /// Its middle, if there is room for it.
    label_at: Option<(f64, f64)>,
}

impl<'a> Arrow<'a> {
    /// Lays out a message's arrow in the sequence diagram, as far as it has travelled by `now_us`.
    /// `at` gives the x coordinate of a client or broker, and `short` abbreviates the label.
    fn new(
        said: &'a SaidView,
        at: impl Fn(Place) -> f64,
        axis: &Axis,
        now_us: u64,
        short: impl Fn(&str) -> String,
    ) -> Self {
        let flight = &said.flight;
        let from = at(flight.from);
        let to = at(flight.to);
        let top = axis.y(flight.sent_us);

        // A frame in flight is drawn as far as it has travelled.
        let travels = flight.arrives_us.saturating_sub(flight.sent_us).max(1) as f64;
        let share = (now_us.saturating_sub(flight.sent_us) as f64 / travels).clamp(0.15, 1.0);
        let foot = axis.y(flight.arrives_us).max(top + 4.0);
        let label = match (
            flight.is_response,
            flight.api.as_str(),
            said.says.is_empty(),
        ) {
            (true, "Produce", false) => format!("ack {}", short(&said.says)),
            (true, "Fetch", false) => short(&said.says),
            (_, api, true) => api.to_owned(),
            (_, api, false) => format!("{api} {}", short(&said.says)),
        };

        let to = (from + (to - from) * share, top + (foot - top) * share);
        Self {
            said,
            from: (from, top),
            to,
            label: shorten(&label, 44),
            label_at: None,
        }
    }

    /// Draws a request or response as a clickable arrow in the sequence diagram. `is_cause`
    /// highlights it.
    fn draw(&self, is_cause: bool, onclick: Callback<MouseEvent>) -> Html {
        let Self {
            said,
            from: (from, top),
            to: (x, y),
            label_at,
            ..
        } = *self;
        let flight = &said.flight;
        let is_right = if x > from { 1.0 } else { -1.0 };
        let classes = classes!(
            "arrow",
            flight.is_response.then_some("response"),
            is_cause.then_some("cause"),
            (!flight.is_over).then_some("moving")
        );

        let head = 7.0 * is_right;
        let class = if flight.is_response {
            "flight response"
        } else {
            "flight"
        };
        let mut shapes = vec![
            path("hit", "M# #L# #", &[from, top, x, y]),
            path(
                "",
                "M# #L# #m# -4l# 4l# 4",
                &[from, top, x, y, -head, head, -head],
            ),
            group(
                class,
                from + 22.0 * is_right,
                top + (y - top) * 0.12,
                vec![outline(flight.kind)],
            ),
        ];
        shapes.extend(label_at.map(|(x, y)| label("", x, y, &self.label)));
        target(flight.number, classes, (0.0, 0.0), shapes, onclick)
    }
}

/// Returns the broker events to mark on the space-time diagram, each with its label. Simultaneous
/// events of one broker share one mark.
fn merged_events(history: &HistoryView) -> Vec<(&DeedView, String)> {
    let mut marks: Vec<(&DeedView, String)> = Vec::new();
    for deed in &history.deeds {
        let text = match deed.kind {
            DeedKind::Appended { log_end_offset } => {
                format!("{} LEO {log_end_offset}", deed.partition)
            }
            DeedKind::Committed { high_watermark } => {
                format!("{} HW {high_watermark}", deed.partition)
            }
            DeedKind::Leads { epoch, .. } => format!("{} leader · epoch {epoch}", deed.partition),
            DeedKind::Unwell | DeedKind::Healed => String::new(),
        };

        // A further event of the same instant joins the last mark.
        match marks
            .last_mut()
            .filter(|(last, _)| (last.at_us, last.broker) == (deed.at_us, deed.broker))
        {
            Some((last, before)) if last.partition == deed.partition => {
                *before = format!("{before} ·{}", text.trim_start_matches(&deed.partition));
            }
            Some((_, before)) if before.ends_with('+') => {}
            Some((_, before)) => before.push_str(" +"),
            None => marks.push((deed, text)),
        }
    }
    marks
}
