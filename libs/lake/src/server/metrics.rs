//! The text of `/metrics`. Every instance tells of all tables.

use std::fmt::Write as _;
use std::sync::atomic::Ordering;

use super::Service;
use super::tables::lag;
use crate::lake::Extent;
use crate::state::{Phase, Status};

const GAUGES: [(&str, fn(&Status, Option<&Extent>) -> Option<u64>); 9] = [
    ("rows", |table, _| Some(table.rows)),
    ("error_rows", |table, _| Some(table.error_rows)),
    ("files", |table, _| Some(table.files)),
    ("bytes", |table, _| Some(table.bytes)),
    ("snapshots", |table, _| Some(table.snapshots as u64)),
    ("lost_offsets", |table, _| Some(table.lost)),
    ("lag", |table, topic| Some(lag(table, topic?).unsigned_abs())),
    ("failing", |table, _| Some(matches!(table.state, Phase::Waiting | Phase::Stopped).into())),
    ("last_commit_timestamp_seconds", |table, _| Some(table.committed_ms?.unsigned_abs() / 1_000)),
];

impl Service {
    pub(super) fn metrics(&self) -> String {
        let (writers, conflicts) = (self.lake.positions().len(), self.lake.conflicts.load(Ordering::Relaxed));
        let mut text = format!(
            "# TYPE ottla_lake_writers gauge\nottla_lake_writers {writers}\n\
             # TYPE ottla_lake_conflicts_total counter\nottla_lake_conflicts_total {conflicts}\n"
        );
        let (tables, extents) = (self.lake.state.read(), self.last_extents());
        for (name, measure) in GAUGES {
            _ = writeln!(text, "# TYPE ottla_lake_table_{name} gauge");
            for (topic, _) in tables.entries.iter().filter(|(_, entry)| !entry.is_removed) {
                if let Some(value) = tables.statuses.get(topic).and_then(|it| measure(it, extents.get(topic)))
                {
                    _ = writeln!(text, "ottla_lake_table_{name}{{topic=\"{topic}\"}} {value}");
                }
            }
        }
        text
    }
}
