//! The times before which a joined table's topic may lack versions of its rows.
//!
//! A version goes missing only where a later one of its key replaces it. So an event can meet too
//! early a row only if it is older than that replacement. Two times bound the replacements:
//!
//! - A task that writes a table commits its *combined time*: its stream time at the last flush of
//!   caches that held the changes of several records. Joins read it along with their watermarks.
//! - A join that finds unread records of its table compacted away notes the wall-clock time.
//!
//! Both are committed as the times of nodes that have no other use for one: the writer's sink, and
//! the joined table's node.

use super::Task;
use crate::ErrorKind;
use crate::topology::StoreId;

/// The state that tracks how much row history a joined table's partition may lack. Compaction or
/// upstream caching drops a row's older values, so an old event may be joined with the wrong value.
#[derive(Clone, Default)]
pub(crate) struct MissingVersions {
    /// The highest combined time of the tasks upstream.
    pub combined_time: i64,
    /// The end offset when the input was first read, or 0 if the task has resumed from a commit.
    /// Compaction before it has left the join no earlier row to meet.
    first_end: Option<i64>,
    /// The end offset at the last report of compaction.
    reported_end: i64,
}

impl Task {
    /// Initialises the time before which caching may have merged row updates in the task's output
    /// table, if its last commit recorded none. It uses the current stream time, since an older
    /// release may have merged any update so far.
    pub(super) fn start_combined_time(&mut self) {
        if let Some(sink) = self.plan.combining_sink(self.id.subtopology) {
            self.node_times.entry(sink).or_insert(self.inputs.stream_time());
        }
    }

    /// Records the current stream time if the store caches may have merged several updates of a
    /// row. Downstream joins then know that the table's topic may lack row versions before that
    /// time. Call it before flushing the caches.
    pub(super) fn note_cache_flush(&mut self) {
        let before = std::mem::replace(&mut self.flushed_records, self.counts.processed_records);
        if self.flushed_records > before + 1
            && self.stores.values().any(|store| store.cache_bytes() > 0)
            && let Some(sink) = self.plan.combining_sink(self.id.subtopology)
        {
            self.advance_node(sink, self.inputs.stream_time());
        }
    }

    /// Checks whether compaction has removed unread versions of a joined table. `end` is the end
    /// offset of the input, and `compacted_end` that of a newly fetched range that lacks records.
    ///
    /// A join behind a repartition runs in other tasks, which cannot tell the events concerned. So
    /// the partition is reported instead.
    pub fn check_compaction(&mut self, input: usize, end: i64, compacted_end: Option<i64>) {
        let queue = &mut self.inputs.queues[input];
        let has_resumed = queue.committed > Some(0);
        let first_end = *queue.missing_versions.first_end.get_or_insert(if has_resumed { 0 } else { end });
        let Some(compacted_end) = compacted_end.filter(|offset| *offset > first_end) else { return };
        for (store, table) in self.plan.joined_tables(queue.source) {
            let queue = &mut self.inputs.queues[input];
            if self.stores.contains_key(&store) {
                self.advance_node(table, self.wall_clock);
            } else if compacted_end > queue.missing_versions.reported_end {
                queue.missing_versions.reported_end = end;
                let (topic, index) = &queue.partition;
                self.skipped.push(ErrorKind::Cluster.because(format!(
                    "{topic}-{index} was compacted before the join had read it, so events before the \
                     timestamp {} may meet an earlier row than that of their time",
                    self.wall_clock
                )));
            }
        }
    }

    /// Tells whether a join may be unable to see a table row as it was at the current event's time.
    /// Caching or compaction may have replaced that version with a later one. `id` is the table's
    /// store. Pass `has_changed` if the row is known to have changed after the event; otherwise
    /// only the table's queued records can hold such a change.
    pub fn may_miss_version(&self, id: StoreId, has_changed: bool) -> bool {
        let topology = &self.plan.topology;
        let Some(table) = self.plan.joined_table(id) else { return false };
        let ancestors =
            std::iter::successors(Some(table), |node| topology.nodes[*node].parents.first().copied());
        let source = ancestors.last();
        self.inputs.queues.iter().any(|queue| {
            Some(queue.source) == source
                && (has_changed || queue.len() > 0)
                && self.timestamp < queue.missing_versions.combined_time.max(self.node_time(table))
        })
    }
}
