//! [`Run`]: whether a task may be repeating input whose output was already written.
//!
//! Caches, filters and joins omit the deletion of a row that their stores say was never emitted.
//! After a crash the stores are behind the output, so that row would stay there for ever. A task
//! with tables therefore commits a mark before its first record, and removes it with its last
//! commit. A task that finds the mark omits no deletion until it has passed the ends of its inputs.

use super::Task;

/// A task's state with regard to replay after a crash. While replaying, the task processes input
/// whose output it may already have written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Run {
    /// The task has no tables, or the application has asked for exactly-once.
    Untracked,
    Stopped,
    /// The mark is being committed.
    Starting,
    Replaying,
    /// The replay is being flushed and committed.
    Replayed,
    Running,
}

impl Run {
    /// Returns a starting task's state with regard to replay after a crash. `is_marked` means that
    /// its last commit says that it was still running, so it did not stop cleanly. The task may
    /// then process input again whose output was already written.
    pub fn first(task: &Task, is_marked: bool) -> Self {
        let plan = &task.plan;
        // Unless the application has asked for transactions, its readers may see aborted output.
        let may_repeat = !plan.settings.is_exactly_once || plan.without_transactions.is_some();
        let has_tables = task.flush_order.iter().any(|id| plan.topology.stores[*id].table.is_some());
        match (may_repeat && has_tables, is_marked) {
            (false, false) => Self::Untracked,
            (true, false) => Self::Stopped,
            // The run that crashed may have had another guarantee.
            (_, true) => Self::Replaying,
        }
    }

    /// Tells whether the task's offset commits must carry a flag saying that the task is still
    /// running. Finding that flag after a restart means that output may have been written beyond
    /// the last commit.
    pub fn is_marked(self) -> bool {
        !matches!(self, Self::Untracked | Self::Stopped)
    }

    /// Tells whether a stream task in this state may process records. Returns false while the task
    /// is stopped, or is still committing the marker that records its start.
    pub fn may_process(self) -> bool {
        !matches!(self, Self::Stopped | Self::Starting)
    }

    /// Tells whether the task is replaying input after a crash. Its output may then already hold
    /// rows that its state stores have no record of.
    pub fn is_replay(self) -> bool {
        matches!(self, Self::Replaying | Self::Replayed)
    }
}
