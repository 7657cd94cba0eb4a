//! The code of a Streams example, with the line that its last record has reached.

use super::model;
use crate::parts::{Card, Phrase};
use crate::streams::listing::Trace;
use crate::{Machines, View};

/// The time for which the picture stays on each line.
const STEP_MS: i64 = 600;

pub(super) fn draw(world: &Machines, view: &View) -> Vec<Card> {
    let newest = view
        .applications
        .first()
        .map(|application| application.id.as_str());
    let Some(trace) = Trace::all(world).find(|trace| Some(trace.application_id) == newest) else {
        return Vec::new();
    };

    let steps = usize::try_from((world.now().wall - trace.at_ms) / STEP_MS).unwrap_or(0);
    let reached = (steps + 1).min(trace.records.len());
    let is_dropped = steps >= trace.records.len() && trace.has_passed() == Some(false);

    let mut lines = Vec::new();
    let mut step = 0;
    for line in &trace.listing.lines {
        let (class, record) = match line.node {
            "" => ("", Phrase::default()),
            _ if step < reached => {
                let is_current = step + 1 == reached && !is_dropped;
                (
                    if is_current { "reached" } else { "passed" },
                    trace.records[step].as_str().into(),
                )
            }
            _ if step == reached && is_dropped => {
                ("stopped", Phrase::new("여기서 걸러짐", "dropped here"))
            }
            _ => ("", Phrase::default()),
        };

        step += usize::from(!line.node.is_empty());
        let beside = [
            Card::new("node", line.node, ""),
            Card::new("record-at", record, ""),
        ];
        lines.push(Card::new(&format!("code-line {class}"), &line.code, "").with(beside));
    }

    let note = Phrase::new(
        "코드 · 토폴로지의 노드 · 마지막 레코드",
        "code · node of the topology · last record",
    );
    vec![
        Card::new("box", trace.listing.title, note).with([Card::group("listing traced", lines)]),
        model(
            "Java로 쓴 모습입니다. 이 탭은 같은 토폴로지를 Rust로 실행하고, 레코드가 지나간 줄을 느리게 다시 보여 줍니다.",
            "This is how Java writes it. The tab runs the same topology in Rust, and replays a record's way slowly.",
        ),
    ]
}
