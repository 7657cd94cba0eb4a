//! One record: on a line of the table, and in full.

use ottla_record::Header;

use crate::browser::window;
use crate::model::records::Row;
use crate::model::records::content::{
    Content, DecodeOptions, Format, Side, hex, hex_dump, indented, unescaped,
};
use crate::model::visible::truncate;
use crate::prelude::*;
use crate::views::dialogs::link_button;
use crate::views::topics::topic_route;

/// The most bytes rendered in a table cell, which is more than the widest cell shows.
const BRIEF_BYTES: usize = 400;
/// A narrower screen has room for eight bytes on a line of a dump.
const WIDE_PX: f64 = 700.0;

/// Renders a record's key or value for a table cell, cut to `BRIEF_BYTES`. Labels such as "null",
/// "empty" and "hex" get a border, to tell them from a record that contains those words.
pub(super) fn content_preview(content: &Content<'_>) -> Html {
    let readable = content
        .text()
        .and_then(unescaped)
        .map(|text| Content::Text(text.into()));
    render_content(readable.as_ref().unwrap_or(content), BRIEF_BYTES)
}

/// Renders content truncated to `bytes_max`, with a marker if it is null, empty or shown in hex.
fn render_content(content: &Content<'_>, bytes_max: usize) -> Html {
    let mark = |label| el("span", "mark", [trusted_text(label)]);
    let rest = |length| when(length > bytes_max, || muted("…"));
    match (content, content.text()) {
        (Content::Bytes([], _), _) | (_, Some("")) => mark(t("빈 값", "empty")),
        (Content::Bytes(bytes, _), _) => fragment([
            mark("hex"),
            trusted_text(" "),
            text(hex(&bytes[..bytes.len().min(bytes_max / 3)])),
            rest(3 * bytes.len()),
        ]),
        (_, Some(own)) => fragment([text(truncate(own, bytes_max)), rest(own.len())]),
        (_, None) => null(),
    }
}

/// Renders the dialog that shows one record's timestamp, key, value and headers.
pub(super) fn dialog(
    topic: &str,
    row: &Row,
    reading: &DecodeOptions,
    on_resend: Callback<()>,
    on_close: Callback<()>,
) -> Html {
    let (partition, offset) = row.place();
    let address = topic_route(topic)
        .with("partition", partition.to_string())
        .with("offset", offset.to_string());
    let time = fragment([
        trusted_text(&clock::format_local_exact(row.record.timestamp)),
        muted(&format!(" · {}", row.record.timestamp)),
    ]);
    let seek = html! { <span onclick={on_close.reform(|_| ())}>{ link_button("button", &address, t("여기부터 읽기", "Read from here")) }</span> };
    let body = fragment([
        facts(vec![(t("시각", "Time"), time)]),
        key_or_value_panel(t("키", "Key"), row, reading, Side::Key),
        key_or_value_panel(t("값", "Value"), row, reading, Side::Value),
        when(!row.record.headers.is_empty(), || {
            section(t("헤더", "Headers"), headers(&row.record.headers))
        }),
        el(
            "div",
            "row end",
            [seek, button(t("다시 보내기", "Resend"), on_resend)],
        ),
    ]);
    html! { <Dialog title={t!("파티션 {partition} · 오프셋 {offset}", "Partition {partition} · offset {offset}")} {on_close}>{ body }</Dialog> }
}

/// Renders the record's key or value, as `side` selects, with its size and notes on its decoding.
fn key_or_value_panel(title: &str, row: &Row, reading: &DecodeOptions, side: Side) -> Html {
    let content = reading.content(&row.record, side);
    let length = side.of(&row.record).map_or(0, |bytes| bytes.len());
    let mut notes = Vec::from_iter((length > 0).then(|| format::bytes(length as i64)));
    let body = match (&content, content.text()) {
        _ if length == 0 => el("p", "", [content_preview(&content)]),
        (Content::Bytes(bytes, reason), _) => {
            notes.extend(reason.clone());
            let is_wide =
                window().inner_width().ok().and_then(|width| width.as_f64()) > Some(WIDE_PX);
            let (dump, dumped) = hex_dump(bytes, if is_wide { 16 } else { 8 });
            let dumped = (dumped < length).then(|| format::bytes(dumped as i64));
            notes.extend(dumped.map(|dumped| {
                t!(
                    "앞의 {dumped}만 보입니다.",
                    "Only the first {dumped} are shown."
                )
            }));
            el("div", "dump", [block(dump)])
        }
        (_, own) => {
            let own = own.unwrap_or_default();
            let format = reading.format(side);
            if let Content::Decoded(id, _) = &content {
                notes.push(t!("스키마 {id}", "schema {id}"));
            }

            if format == Format::Json
                && let Err(error) = Json::parse(own)
            {
                notes.push(t!("JSON이 아닙니다: {error}", "This is no JSON: {error}"));
            }

            let pretty = if format == Format::Text {
                None
            } else {
                indented(own)
            };
            block(pretty.as_deref().unwrap_or(own))
        }
    };

    let head = el(
        "div",
        "row",
        [
            el("h3", "", [trusted_text(title)]),
            el("span", "muted", [text(notes.join(" · "))]),
        ],
    );
    el("div", "side", [head, body])
}

/// Renders a record's headers as a table of names and values.
fn headers(headers: &[Header]) -> Html {
    Table::new(t("헤더", "Headers"), &Rc::new(headers.to_vec()))
        .column(t("이름", "Name"), |header| {
            content_preview(&Content::guess(Some(&header.key)))
        })
        .medium()
        .column(t("값", "Value"), |header| {
            render_content(&Content::guess(header.value.as_ref()), usize::MAX)
        })
        .class("mono")
        .view()
}
