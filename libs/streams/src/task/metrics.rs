//! The metrics of a task.

use super::{Queue, Task};

/// The counters and gauges of one running task.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TaskMetrics {
    /// The input records that the task has processed since it started on this instance.
    pub processed_records: u64,
    /// The errors that a handler has skipped since the task started on this instance.
    pub skipped_records: u64,
    /// The records that came after their window had closed, once for each such window. It is
    /// committed with the offsets, so it covers the task's whole life on all instances.
    pub late_records: u64,
    /// The records that were fetched and wait in memory.
    pub buffered_records: u64,
    /// The number of offsets between the task's oldest unprocessed records and the ends of its
    /// inputs, as last fetched.
    pub lag: u64,
    /// The highest timestamp that the task has processed, in ms; −1 before the first record.
    pub stream_time: i64,
}

impl Task {
    /// Returns the task's current metrics, with the consumer `lag` that the caller supplies.
    pub(crate) fn metrics(&self, lag: u64) -> TaskMetrics {
        let buffered_records = self.inputs.queues.iter().map(Queue::len).sum::<usize>() as u64;
        TaskMetrics {
            buffered_records,
            lag,
            stream_time: self.inputs.stream_time(),
            ..self.counts
        }
    }
}
