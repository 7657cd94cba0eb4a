//! A share group's newest records in one partition: the answers of each member, and the states.

use ottla_base::tree::IntoTree as _;
use ottla_client::share_consumer::AcknowledgeType;

use super::{Sheet, Sketch};
use crate::deliveries::{Deliveries, Delivery};
use crate::headline::truncate_text;
use crate::{Machines, view};

/// The column of the rows' names.
const NAMES: i64 = 70;
const COLUMN: i64 = 72;
const TOP: i64 = 40;
const ROW: i64 = 24;

/// Draws a share group's newest records in one partition, with each member's acknowledgements and
/// each record's state; `None` if nothing was delivered.
pub(crate) fn draw(world: &Machines, deliveries: &Deliveries, sheet: Sheet) -> Option<Sketch> {
    let newest = deliveries.iter().next_back()?;
    let mut sketch = Sketch::for_sheet(sheet);
    let topic = view::name_of_topic(world, newest.topic)?;
    let all = deliveries
        .iter()
        .filter(|delivery| delivery.is_of_same_partition(newest));
    let mut offsets: Vec<i64> = all
        .clone()
        .map(|delivery| delivery.offset)
        .into_set()
        .into_iter()
        .collect();
    offsets.drain(
        ..offsets
            .len()
            .saturating_sub(((sketch.width - NAMES) / COLUMN) as usize),
    );

    let terminals = all
        .clone()
        .filter(|delivery| offsets.contains(&delivery.offset))
        .map(|delivery| delivery.terminal)
        .into_set();
    let rows = || {
        terminals
            .iter()
            .copied()
            .zip((0..).map(|row| TOP + row * ROW))
    };
    let foot = TOP + terminals.len() as i64 * ROW + 15;

    let title = format!(
        "{} {} · {} P{}",
        sheet.localize("공유 그룹", "share group"),
        truncate_text(&newest.group),
        truncate_text(&topic),
        newest.partition
    );
    sketch.text("group", 0, 14, &title);
    sketch.text("dim", 0, TOP - 6, sheet.localize("오프셋", "offset"));
    sketch.text("dim", 0, foot, sheet.localize("상태", "state"));

    for (terminal, y) in rows() {
        sketch.text(
            "",
            0,
            y + 16,
            &format!("{} {}", sheet.localize("터미널", "Terminal"), terminal + 1),
        );
    }

    for (offset, x) in offsets
        .iter()
        .zip((0..).map(|column| NAMES + column * COLUMN))
    {
        let record = all.clone().filter(|delivery| delivery.offset == *offset);
        let middle = x + COLUMN / 2;
        sketch.text("number middle", middle, TOP - 6, &offset.to_string());
        for (terminal, y) in rows() {
            let own: Vec<&Delivery> = record
                .clone()
                .filter(|delivery| delivery.terminal == terminal)
                .collect();
            let Some(last) = own.last() else { continue };
            let (class, word) = acknowledgement_style(last);
            let times = own
                .iter()
                .filter(|delivery| delivery.answer == last.answer)
                .count();
            sketch.rect(class, [x + 1, y + 2, COLUMN - 2, ROW - 4]);
            sketch.text(
                "middle",
                middle,
                y + 16,
                &if times > 1 {
                    format!("{word}×{times}")
                } else {
                    word.into()
                },
            );
        }
        let (class, word) = state_style(world, record.clone().next_back()?);
        sketch.text(class, middle, foot, word);
    }
    sketch.height = foot + 6;
    Some(sketch)
}

/// Returns the CSS class and the label for a delivery's acknowledgement, such as `accept` or
/// `release`.
fn acknowledgement_style(delivery: &Delivery) -> (&'static str, &'static str) {
    match delivery.answer {
        Some(AcknowledgeType::Accept) => ("window", "accept"),
        Some(AcknowledgeType::Release) => ("overrun", "release"),
        Some(AcknowledgeType::Reject) => ("overrun", "reject"),
        _ => ("machine", "…"),
    }
}

/// Returns the CSS class and the label for a share group record's state after its last delivery. An
/// unacknowledged record counts as available again once the member's process is gone.
fn state_style(world: &Machines, last: &Delivery) -> (&'static str, &'static str) {
    match last.answer {
        _ if last.archives() => ("fault middle", "archived"),
        Some(AcknowledgeType::Accept | AcknowledgeType::Gap) => ("dim middle", "acked"),
        None if world.program(last.process).is_some() => ("news middle", "acquired"),
        _ => ("news middle", "available"),
    }
}
