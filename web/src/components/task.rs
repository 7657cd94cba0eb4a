//! One task of a Streams application, on the card of its instance: its processors, and its stores.

use yew::prelude::*;

use super::lane::HUES;
use super::parts::{element, icon, words};
use crate::draw::{Hues, shorten};
use crate::i18n::{Lang, shared, t};
use crate::playground::{StoreView, SubtopologyView};
use crate::streams;

/// The background of one task in the Streams diagram. The backgrounds of adjacent tasks of the same
/// instance join up to form one box.
#[derive(Clone, Copy, Debug)]
pub struct Card {
    pub instance: Option<u8>,
    /// The sides on which the card goes on: above, to the right, below, to the left.
    pub goes_on: [bool; 4],
    /// The instance's number of tasks, in all subtopologies.
    pub tasks: usize,
}

/// Draws the border of an application instance around a rendered Streams task. The border is left
/// open towards adjacent tasks of the same instance, so that they appear as one box.
pub fn card(
    lang: Lang,
    Card {
        instance,
        goes_on,
        tasks,
    }: Card,
    task: Html,
) -> Html {
    let [above, .., left] = goes_on;
    let name = match instance {
        _ if above || left => Vec::new(),
        Some(number) => vec![
            words(
                "b",
                "",
                &format!("{} {number}", lang.pick("인스턴스", "instance")),
            ),
            words(
                "span",
                "",
                &lang.fill(t("태스크 {0}개", "{0 task}"), &[&tasks]),
            ),
        ],
        None => vec![words("b", "", lang.text(shared::NO_INSTANCE))],
    };

    let sides = ["above", "right", "below", "left"].into_iter().zip(goes_on);
    let mut class: Classes = sides
        .filter(|(_, goes_on)| *goes_on)
        .map(|(side, _)| side)
        .collect();
    class.push(if instance.is_some() {
        "instance"
    } else {
        "instance nobody"
    });
    html! { <div {class}>{ element("p", "", name) }{ task }</div> }
}

/// Renders a sub-topology's task for one partition, with its processors and state stores.
pub fn task(lang: Lang, hues: &Hues, part: &SubtopologyView, partition: usize) -> Html {
    let task = streams::task(part, partition);
    let (class, state) = match task {
        None => ("task orphan", ""),
        Some(task) if task.positions.is_some() => ("task", ""),
        Some(_) => ("task restoring", lang.pick("복구 중", "restoring")),
    };

    // A screen reader does not see the card.
    let owner = task.map_or(lang.fill(shared::NO_INSTANCE, &[]), |task| {
        format!("{} {}", lang.pick("인스턴스", "instance"), task.instance)
    });
    let id = format!("{}_{partition}", part.id);
    let name = vec![
        words("code", "", &id),
        words("span", "unseen", &owner),
        words("span", "", state),
    ];
    let mut parts = vec![element("p", "", name)];

    for chain in &part.chains {
        parts.push(element(
            "ol",
            "",
            chain
                .iter()
                .map(|step| element("li", "", vec![words("code", "", step)]))
                .collect(),
        ));
    }

    parts.extend(
        task.iter()
            .flat_map(|task| &task.stores)
            .map(|store_view| store(lang, hues, store_view)),
    );
    element("div", class, parts)
}

/// Renders a state store's name and entries.
fn store(lang: Lang, hues: &Hues, store: &StoreView) -> Html {
    let rows = store.rows.iter().map(|row| {
        let cells = vec![
            icon(HUES[hues.hue(Some(&row.key))], "M3 3h10v10H3z"),
            words("span", "", &row.key),
            words("code", "", &row.window),
            words("b", "", &shorten(&row.value, 20)),
        ];
        element("li", if row.is_newest { "newest" } else { "" }, cells)
    });
    let rows = rows
        .chain(store.has_more.then(|| words("li", "", "…")))
        .collect();
    let has_windows = store.rows.iter().any(|row| !row.window.is_empty());
    let name = words(
        "p",
        "",
        &lang.fill(t("저장소 {0}", "store {0}"), &[&store.name]),
    );
    element(
        "div",
        "store",
        vec![
            name,
            element("ul", if has_windows { "windows" } else { "" }, rows),
        ],
    )
}
