//! [`ReplayState`]: whether a task may be repeating input whose output was already written.
//!
//! Caches, filters and joins omit the deletion of a row that their stores say was never emitted.
//! After a crash the stores are behind the output, so that row would stay there for ever. A task
//! with tables therefore commits a mark before its first record, and removes it with its last
//! commit. A task that finds the mark omits no deletion until it has passed the ends of its inputs.

use super::Task;

/// The state that tracks whether a task is reprocessing input after a crash, and so may repeat
/// output that it has already written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReplayState {
    /// The task has no tables, or the application runs exactly once.
    Untracked,
    Stopped,
    /// The mark is being committed.
    Starting,
    Replaying,
    /// The replay is being flushed and committed.
    Replayed,
    Running,
}

impl ReplayState {
    /// Decides whether a starting task must assume that it repeats input whose output was already
    /// written. `is_marked` means that the task's last offset commit flags it as still running,
    /// which indicates a crash.
    pub(crate) fn first(task: &Task, is_marked: bool) -> Self {
        let plan = &task.plan;
        let may_repeat = !plan.settings.is_exactly_once;
        let has_tables = task
            .flush_order
            .iter()
            .any(|id| plan.topology.stores[*id].table.is_some());
        match (may_repeat && has_tables, is_marked) {
            (false, false) => Self::Untracked,
            (true, false) => Self::Stopped,
            // The run that crashed may have had another guarantee.
            (_, true) => Self::Replaying,
        }
    }

    /// Tells whether the task's offset commits must be flagged as "still running". After a restart,
    /// that flag reveals an unclean stop, so output may have been written beyond the last commit.
    pub(crate) fn is_marked(self) -> bool {
        !matches!(self, Self::Untracked | Self::Stopped)
    }

    /// Tells whether a stream task in this state may process records. A stopped task may not. A
    /// starting task must first commit a "running" flag, by which its next start can detect a
    /// crash.
    pub(crate) fn may_process(self) -> bool {
        !matches!(self, Self::Stopped | Self::Starting)
    }

    /// Tells whether the task is reprocessing input after a crash. Its output topics may then
    /// already contain results that its restored state stores do not reflect.
    pub(crate) fn is_replay(self) -> bool {
        matches!(self, Self::Replaying | Self::Replayed)
    }
}
