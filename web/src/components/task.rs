//! One task of a Streams application: its instance, its processors, and its stores' tables.

use yew::prelude::*;

use super::lane::HUES;
use super::parts::{element, icon, words};
use crate::draw::{Hues, shorten};
use crate::i18n::{Lang, Text};
use crate::playground::{StoreView, SubtopologyView};
use crate::streams;

pub fn task(lang: Lang, hues: &Hues, part: &SubtopologyView, partition: usize) -> Html {
    let task = streams::task(part, partition);
    let (class, owner) = match task {
        None => ("task orphan", lang.fill(Text::NoInstance, &[])),
        Some(it) if it.positions.is_some() => ("task", format!("instance {}", it.instance)),
        Some(it) => ("task restoring", format!("instance {} · {}", it.instance, lang.text(Text::Restoring))),
    };
    let name = vec![words("code", "", &format!("{}_{partition}", part.id)), words("b", "", &owner)];
    let mut parts = vec![element("p", "", name)];
    for chain in &part.chains {
        parts.push(element(
            "ol",
            "",
            chain.iter().map(|it| element("li", "", vec![words("code", "", it)])).collect(),
        ));
    }
    parts.extend(task.iter().flat_map(|it| &it.stores).map(|it| store(lang, hues, it)));
    element("div", class, parts)
}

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
    let rows = rows.chain(store.has_more.then(|| words("li", "", "…"))).collect();
    let has_windows = store.rows.iter().any(|row| !row.window.is_empty());
    let name = words("p", "", &lang.fill(Text::Store, &[&store.name]));
    element("div", "store", vec![name, element("ul", if has_windows { "windows" } else { "" }, rows)])
}
