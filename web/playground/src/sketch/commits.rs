//! A group's last commits and the wait of its oldest unread record, from which its status comes.

use ottla_lag::{GroupStatus, SLOTS, Status};

use super::{Axis, Sheet, Sketch};
use crate::headline::truncate_text;

const LIMIT_MS: i64 = 60_000;

/// Draws the recent commits and lag status of a consumer group's worst partition; `None` if it has
/// no partitions.
pub(super) fn draw(group: &GroupStatus, sheet: Sheet) -> Option<Sketch> {
    let partition = group
        .partitions
        .iter()
        .max_by_key(|partition| (partition.status, partition.lag_seconds))?;
    let mut sketch = Sketch::for_sheet(sheet);
    let tone = if partition.status == Status::Ok {
        "news end"
    } else {
        "fault end"
    };
    sketch.text(
        "dim",
        0,
        14,
        sheet.localize("최근 커밋 10개", "the last 10 commits"),
    );

    sketch.text(
        tone,
        sketch.width,
        14,
        &format!(
            "{} {}",
            truncate_text(&group.group),
            partition.status.name()
        ),
    );

    let width = sketch.width / SLOTS as i64;
    for (slot, commit) in (0..).zip(&partition.commits) {
        sketch.rect("window", [slot * width, 22, width - 3, 22]);
        sketch.text(
            "number middle",
            slot * width + width / 2 - 1,
            38,
            &commit.offset.to_string(),
        );
    }

    sketch.text(
        "dim",
        0,
        66,
        sheet.localize(
            "가장 오래 기다린 레코드(초)",
            "seconds that the oldest record has waited",
        ),
    );

    let axis = Axis::new(&sketch, 0, 80_000);
    if let Some(seconds @ 1..) = partition.lag_seconds {
        let waited_ms = seconds.saturating_mul(1_000).min(axis.to_ms);
        sketch.rect(
            if waited_ms < LIMIT_MS {
                "window"
            } else {
                "overrun"
            },
            [axis.x(0), 75, axis.x(waited_ms) - axis.x(0), 18],
        );
    }

    sketch.path("cross", format!("M{} 72v24", axis.x(LIMIT_MS)));
    sketch.axis(axis, 98);
    sketch.height = 120;
    Some(sketch)
}
