//! The details of the thing that was chosen in a picture.

use yew::prelude::*;

use super::parts::{CROSS, element, region, sign_button, types, words};
use crate::i18n::{Lang, shared};
use crate::playground::Detail;

/// Renders the panel with the details of the selected item, including any table and files.
pub fn inspector(
    lang: Lang,
    detail: &Detail,
    on_close: Callback<MouseEvent>,
    on_command: &Callback<String>,
) -> Html {
    let close = sign_button("close", lang.text(shared::CLOSE), CROSS, on_close);
    let facts = detail
        .facts
        .iter()
        .flat_map(|(name, value)| [words("dt", "", name), words("dd", "", value)]);
    let mut parts = vec![
        element("h2", "", vec![words("code", "", &detail.title), close]),
        element("dl", "", facts.collect()),
    ];

    if !detail.rows.is_empty() {
        let rows = detail.rows.iter().enumerate().map(|(at, row)| {
            let class = if row.last().is_some_and(|last| last.ends_with('✕')) {
                "out"
            } else {
                ""
            };
            element(
                "tr",
                class,
                row.iter()
                    .map(|cell| {
                        words(
                            if at == 0 && !cell.is_empty() {
                                "th"
                            } else {
                                "td"
                            },
                            "",
                            cell,
                        )
                    })
                    .collect(),
            )
        });
        parts.push(element("table", "", rows.collect()));
    }

    if !detail.files.is_empty() {
        let files = detail.files.iter().map(|file| {
            let class = ["d0", "d1", "d2", "d3"][usize::from(file.depth).min(3)];
            element(
                "li",
                class,
                vec![
                    words("span", "", &file.name),
                    words("small", "", &file.note),
                ],
            )
        });
        parts.extend([
            words("h3", "", lang.pick("파일", "Files")),
            element("ul", "files", files.collect()),
        ]);
    }

    parts.push(element(
        "div",
        "commands",
        detail
            .commands
            .iter()
            .map(|command| types(command, on_command))
            .collect(),
    ));
    region(
        "section",
        "inspector",
        lang.pick("자세히", "Details"),
        parts,
    )
}
