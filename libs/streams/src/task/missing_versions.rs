//! The times before which a joined table may lack versions of its rows.
//!
//! A table's history counts as whole only from the last moment at which a version can have been
//! dropped on its way to the join. These moments are wall-clock times, so they hold whichever
//! timestamps the queries on that way assign. Tasks commit two kinds of them:
//!
//! - The *gap time* of an input is when the task last found unread records removed from it.
//! - The *combined time* of a task that writes a table is when it last flushed caches that held the
//!   changes of several records.
//!
//! A join reads the times of all tasks upstream along with its watermarks, and so may learn of one
//! after the events concerned. It therefore commits the timestamp of its oldest unreported event.
//! That timestamp and the combined time are kept as the times of nodes that have no other use for
//! one: the joined table's node, and the writer's sink.

use ottla_protocol::Str;

use super::Task;
use crate::Error;
use crate::topology::{NodeId, StoreId};

/// A report also covers the events up to an hour after its time, since a cache that stays in use
/// would otherwise cause one at every commit.
const QUIET_MS: i64 = 3_600_000;

/// The state that tracks how much row history an input partition may lack.
#[derive(Clone, Default)]
pub(crate) struct MissingVersions {
    /// The wall-clock time at which unread records were last found removed, or 0.
    pub gap_time: i64,
    /// The highest gap time or combined time of the tasks upstream.
    pub upstream_time: i64,
    /// The node of the table that the input fills, if events are joined with it by their times.
    table: Option<NodeId>,
    /// Whether the input is a table's topic whose first offset has yet to be checked.
    is_unread_table: bool,
    /// The timestamp before which events are covered by the last report.
    reported_time: i64,
}

impl Task {
    /// Prepares the tracking of missing versions, once the task's last commit is loaded. If that
    /// commit has no combined time, an older release may have merged any update so far.
    pub(super) fn start_missing_versions(&mut self) {
        let is_new = self.inputs.stream_time() < 0;
        if let Some(sink) = self.plan.combining_sink(self.id.subtopology) {
            self.node_times.entry(sink).or_insert(if is_new { -1 } else { self.wall_clock });
        }
        for queue in &mut self.inputs.queues {
            let is_table =
                self.plan.topology.nodes[queue.source].source().is_some_and(|source| source.is_table);
            queue.missing_versions.is_unread_table = is_table && (is_new || queue.committed <= Some(0));
            queue.missing_versions.table = self.plan.joined_table_behind(queue.source);
        }
    }

    /// Advances the combined time if the store caches may have merged several updates of a row.
    /// Call it before flushing the caches.
    pub(super) fn note_cache_flush(&mut self) {
        let before = std::mem::replace(&mut self.flushed_records, self.counts.processed_records);
        if self.flushed_records > before + 1
            && self.stores.values().any(|store| store.cache_bytes() > 0)
            && let Some(sink) = self.plan.combining_sink(self.id.subtopology)
        {
            self.advance_node(sink, self.wall_clock.max(self.inputs.stream_time()));
        }
    }

    /// Advances an input's gap time if newly fetched records were compacted, or if a table is not
    /// read from offset 0. `position` is the consumer's position before those records.
    pub fn check_gaps(&mut self, input: usize, position: i64, is_compacted: bool) {
        let versions = &mut self.inputs.queues[input].missing_versions;
        let lacks_start = std::mem::take(&mut versions.is_unread_table) && position > 0;
        if lacks_start || is_compacted {
            versions.gap_time = versions.gap_time.max(self.wall_clock);
        }
    }

    /// Records that the current event is joined with the table in the store `id`.
    pub fn note_joined_event(&mut self, id: StoreId) {
        let Some(table) = self.plan.joined_table(id) else { return };
        let mut inputs = self.inputs.queues.iter().map(|queue| &queue.missing_versions);
        if !inputs.any(|input| input.table == Some(table) && self.timestamp < input.reported_time) {
            let oldest = self.node_times.entry(table).or_insert(self.timestamp);
            *oldest = self.timestamp.min(*oldest);
        }
    }

    /// Tells whether unreported events were joined with a table that is read from one of `topics`.
    pub fn has_joined_with(&self, topics: &[Str]) -> bool {
        self.inputs.queues.iter().any(|queue| {
            queue.missing_versions.table.is_some_and(|table| self.node_times.contains_key(&table))
                && topics.contains(&queue.partition.0)
        })
    }

    /// Reports each table that was joined with an event from before its history is known to be
    /// whole. Call it before taking the skipped errors.
    pub fn report_missing_versions(&mut self) {
        for queue in &mut self.inputs.queues {
            let versions = &mut queue.missing_versions;
            let time = versions.gap_time.max(versions.upstream_time);
            if let Some(table) = versions.table
                && self.node_times.get(&table).is_some_and(|oldest| *oldest < time)
            {
                self.node_times.remove(&table);
                self.has_new_marks = true;
                versions.reported_time = time.saturating_add(QUIET_MS);
                self.skipped.push(Error::missing_versions(&queue.partition.0, time));
            }
        }
    }
}
