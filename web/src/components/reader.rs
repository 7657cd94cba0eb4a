//! A reader's row under the brokers: its records stand below those of the log.

use yew::prelude::*;

use super::ClusterProps;
use super::lane::{GUTTER, cell_text, tile};
use super::parts::{drawing, group, label, path, rect};
use crate::draw::{Labels, Lane, Scale, text_width};
use crate::i18n::{Text, t};
use crate::layout::{LEFT, READER};
use crate::readers::{Delivery, Reader};

/// Draws a consumer's row under the brokers, with its isolation level and the records of a
/// transactional log that it has received.
pub fn row(props: &ClusterProps, reader: &Reader<'_>) -> Html {
    let ClusterProps {
        lang, ref layout, ..
    } = *props;
    let level = if reader.client.is_read_committed {
        "read_committed"
    } else {
        "read_uncommitted"
    };
    let count = lang.fill(
        t("레코드 {0}개를 받음", "Got {0 record}"),
        &[&reader.printed.len()],
    );

    if layout.is_stacked {
        let shapes = vec![
            label("group", 0.0, 15.0, level),
            label("end", layout.lane, 15.0, &count),
            group("", GUTTER, 21.0, lane(props, reader, layout.lane - GUTTER)),
        ];
        return drawing(classes!("reader"), layout.lane, READER + 18.0, shapes);
    }

    let x = layout
        .column(reader.log.broker)
        .map_or(0.0, |column| column.x + 10.0);
    let mut shapes = vec![
        label("group", LEFT, 17.0, level),
        label(
            "dim",
            LEFT,
            34.0,
            &lang.fill(
                t("터미널 {0이} 받는 것", "terminal {0} gets"),
                &[&(reader.client.terminal + 1)],
            ),
        ),
        group("", x, 1.0, lane(props, reader, layout.lane)),
    ];

    let (class, remark) = match reader.aborted() {
        0 if reader.waits() => (
            "",
            lang.fill(t("열린 트랜잭션 앞(LSO)에서 대기", "Waits at the LSO"), &[]),
        ),
        0 => ("", String::new()),
        count => (
            "fault",
            lang.fill(
                t("abort된 {0}개까지 읽음", "{0} of them aborted"),
                &[&count],
            ),
        ),
    };
    let mut labels = Labels::new(layout.width);
    let width = text_width(&count).max(text_width(&remark));
    labels.block(0.0, layout.columns.first().map_or(0.0, |first| first.x));

    if let Some(x) = labels.place(width, &[x + layout.lane + 16.0, x - 16.0 - width]) {
        shapes.extend([
            label("strong", x, 17.0, &count),
            label(class, x, 34.0, &remark),
        ]);
    }
    drawing(classes!("reader"), layout.width, READER, shapes)
}

/// Draws a partition's records as this consumer sees them: received, skipped or awaited.
fn lane(props: &ClusterProps, reader: &Reader<'_>, width: f64) -> Vec<Html> {
    let at = reader.position;
    let losses = props
        .view
        .losses
        .iter()
        .filter(|loss| (&loss.topic, loss.partition) == (&at.topic, at.partition));
    let scale = Scale::new(
        reader.partition,
        &losses.cloned().collect::<Vec<_>>(),
        width,
    );
    let lane = Lane::new(reader.log, &scale, &props.hues);
    let mut shapes = vec![rect("lane", [0.0, 0.0, width, 41.0], 5.0)];

    // The lines reach up to the row above, unless a stack has its names there.
    let top = if props.layout.is_stacked { 0.0 } else { -7.0 };
    shapes.extend(
        lane.last_stable_x
            .map(|x| path("lso", "M# #V41", &[x, top])),
    );
    shapes.push(path("hw", "M# #V41", &[lane.high_watermark_x, top]));

    for (x, cell) in &lane.cells {
        let absent = |word: Text, sign: &'static str| {
            let word = Some(props.lang.text(word)).filter(|word| text_width(word) <= scale.cell);
            let outline = rect("outline", [0.0, 0.0, scale.cell, 31.0], 3.0);
            vec![
                outline,
                label("dim middle", scale.cell / 2.0, 20.0, word.unwrap_or(sign)),
            ]
        };
        let hue = props.hues.hue(cell.key.as_deref());
        let (class, parts) = match reader.delivery(cell) {
            Some(Delivery::Received) => (
                "received",
                tile(cell.offset, &cell_text(cell, scale.cell), hue, scale.cell),
            ),
            Some(Delivery::Skipped) => ("skipped", absent(t("건너뜀", "skip"), "✕")),
            Some(Delivery::Awaited) => ("held", absent(t("대기", "wait"), "…")),
            None => continue,
        };
        shapes.push(group(class, *x, 5.0, parts));
    }

    shapes.push(path(
        "hollow",
        "M# 31v10m0-10h10l-3 3.5 3 3.5h-10",
        &[scale.boundary(at.next)],
    ));
    shapes
}
