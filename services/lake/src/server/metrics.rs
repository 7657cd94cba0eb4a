//! The text of `/metrics`. Every instance reports all tables.

use std::sync::atomic::Ordering;

use ottla_service::Metrics;

use super::Service;
use crate::lake::TopicOffsets;
use crate::state::{Phase, Status};

const GAUGES: [(
    &str,
    &str,
    fn(&Status, Option<&TopicOffsets>) -> Option<u64>,
); 12] = [
    (
        "may_differ",
        "1 if a table of current rows may have missed records.",
        |table, _| Some(table.may_differ.into()),
    ),
    ("rows", "Rows of the table.", |table, _| Some(table.rows)),
    (
        "error_rows",
        "Bad records in its table of errors.",
        |table, _| Some(table.error_rows),
    ),
    (
        "rest_rows",
        "Rows that were written with a _rest.",
        |table, _| Some(table.rest_rows),
    ),
    (
        "incomplete_rows",
        "Updates whose unchanged values the table never had.",
        |table, _| Some(table.incomplete_rows),
    ),
    ("files", "Data files of the table.", |table, _| {
        Some(table.files)
    }),
    ("bytes", "The size of its data files.", |table, _| {
        Some(table.bytes)
    }),
    ("snapshots", "Snapshots that are readable.", |table, _| {
        Some(table.snapshots as u64)
    }),
    (
        "lost_offsets",
        "Offsets that the topic deleted before they were read.",
        |table, _| Some(table.lost),
    ),
    (
        "lag",
        "Offsets of the topic that the table lacks.",
        |table, topic| Some(topic?.lag(table).unsigned_abs()),
    ),
    (
        "failing",
        "1 while its writer waits or has stopped.",
        |table, _| Some(matches!(table.state, Phase::Waiting | Phase::Stopped).into()),
    ),
    (
        "last_commit_timestamp_seconds",
        "The time of its last commit.",
        |table, _| Some(table.committed_ms?.unsigned_abs() / 1_000),
    ),
];

impl Service {
    /// Renders the lake's metrics in the Prometheus text format.
    pub(super) fn metrics(&self) -> String {
        let writers = self.lake.positions().len();
        let conflicts = self.lake.conflicts.load(Ordering::Relaxed);
        let mut metrics = Metrics::default();
        metrics.gauge(
            "ottla_lake_writers",
            "Tables that this instance writes.",
            writers as f64,
        );
        metrics.counter(
            "ottla_lake_conflicts_total",
            "Commit conflicts.",
            conflicts as f64,
        );

        let tables = self.lake.state.read();
        let extents = self.cached_topic_offsets();
        for (name, help, measure) in GAUGES {
            let written = tables.entries.iter().filter(|(_, entry)| !entry.is_removed);
            let samples = written.filter_map(|(topic, _)| {
                let value = measure(tables.statuses.get(topic)?, extents.get(topic))?;
                Some((vec![("topic", topic.clone())], value as f64))
            });
            metrics.gauges(&format!("ottla_lake_table_{name}"), help, samples);
        }
        metrics.into_text()
    }
}
