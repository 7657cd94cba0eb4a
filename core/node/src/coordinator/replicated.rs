//! Two versions of one state: as of the last committed record, and as of the last appended one.

use std::collections::VecDeque;

/// A state replayed from a log, kept in its committed version and in one version per uncommitted
/// write. Cloning `S` must be O(1).
#[derive(Clone, Debug)]
pub struct Replicated<S> {
    committed: S,
    /// (offset of the last record of a write, the state after it).
    pending: VecDeque<(i64, S)>,
    tip: S,
}

impl<S: Clone> Replicated<S> {
    /// Wraps a state that is fully committed.
    pub fn new(state: S) -> Self {
        Self {
            committed: state.clone(),
            pending: VecDeque::new(),
            tip: state,
        }
    }

    /// Returns the state up to the high watermark.
    pub fn committed(&self) -> &S {
        &self.committed
    }

    /// Returns the latest state, with every appended record applied whether or not it is committed
    /// yet.
    pub fn tip(&self) -> &S {
        &self.tip
    }

    /// Returns the latest state, including uncommitted records, for replaying new records onto it.
    /// Call [`Replicated::appended`] after the last record of the write.
    pub(crate) fn tip_mut(&mut self) -> &mut S {
        &mut self.tip
    }

    /// Saves a copy of the coordinator's latest state after a write that ends at `last_offset`. The
    /// copy becomes the committed state once that write commits.
    pub fn appended(&mut self, last_offset: i64) {
        self.pending.push_back((last_offset, self.tip.clone()));
    }

    /// Advances the coordinator's committed state to include every pending write whose records all
    /// lie below `high_watermark`.
    pub fn committed_up_to(&mut self, high_watermark: i64) {
        while self
            .pending
            .front()
            .is_some_and(|(offset, _)| *offset < high_watermark)
        {
            if let Some((_, state)) = self.pending.pop_front() {
                self.committed = state;
            }
        }
    }

    /// Returns the offset of the last write that is not committed.
    pub(crate) fn last_pending(&self) -> Option<i64> {
        self.pending.back().map(|(offset, _)| *offset)
    }

    /// Tells whether the write that ended at `last_offset` is committed.
    pub fn is_committed(&self, last_offset: i64) -> bool {
        self.pending
            .front()
            .is_none_or(|(offset, _)| *offset > last_offset)
    }
}
