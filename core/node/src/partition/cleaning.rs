//! Compaction of a partition's log, as the shard's cleaner asks for it.

use crate::trace::TraceEvent;
use ottla_log::cleaner::{CleanerLimits, Cleaning, LogToClean, Step};
use ottla_log::{LogError, LogStore, StoreError};

use super::Partition;
use crate::effect::Cx;
use crate::partition::log_dir::PartitionMessage;

/// The reason why compacting a partition's log failed: a full disk, a storage failure or an
/// uncleanable log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotCleaned {
    /// The disk is full. A later attempt may succeed.
    NoSpace,
    /// Storage failed, and the partition does not serve any more.
    Failed,
    /// This log cannot be cleaned. It serves as before.
    Uncleanable,
}

impl<S: LogStore> Partition<S> {
    /// Tells whether the log is compacted, by `cleanup.policy` or as change events.
    pub fn is_compacted(&self) -> bool {
        self.log.config().compact
    }

    /// Returns a fingerprint of the log's segments, for deciding when to retry a failed compaction.
    /// The fingerprint changes after retention, a truncation or a repair, any of which may have
    /// removed the cause of the failure.
    pub(crate) fn cleaning_key(&self) -> (i64, u32) {
        (
            self.log
                .segments()
                .first()
                .map_or(0, |first| first.base_offset),
            self.log.layout(),
        )
    }

    /// Returns the part of the log to compact, or `None` if no compaction is due.
    pub fn to_clean(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
    ) -> Result<Option<LogToClean>, NotCleaned> {
        if self.failure.is_some() {
            return Ok(None);
        }

        match self
            .log
            .to_clean(cx.store, cx.now.wall, self.log.recovery_point())
        {
            Ok(to_clean) => {
                let is_due = to_clean.is_due(self.log.config().min_cleanable_dirty_ratio)
                    || self.log.has_expired_tombstones(cx.now.wall)
                    || self.may_remove_retained_tombstones();
                Ok(is_due.then_some(to_clean))
            }
            Err(error) => Err(self.handle_cleaning_error(cx, &error)),
        }
    }

    /// Returns the part of a compacted log that waits for the cleaner, even if it is not due yet.
    /// An error is left for the cleaner to find.
    pub(crate) fn dirty_range(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
    ) -> Option<LogToClean> {
        if !self.is_compacted() || self.failure.is_some() {
            return None;
        }
        self.log
            .to_clean(cx.store, cx.now.wall, self.log.recovery_point())
            .ok()
    }

    /// Starts a compaction, which [`Partition::step_cleaning`] then advances. `hash_key` is a
    /// random seed for hashing record keys.
    pub(crate) fn start_cleaning(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        to_clean: &LogToClean,
        limits: CleanerLimits,
        hash_key: [u64; 2],
    ) -> Result<Cleaning<S>, NotCleaned> {
        let noted = self
            .log
            .expect_gaps_below(cx.store, to_clean.first_uncleanable_offset);
        noted.map_err(|error| self.handle_cleaning_error(cx, &error))?;
        let mut cleaning =
            Cleaning::start(cx.store, &self.log, to_clean, limits, hash_key, cx.now.wall)
                .map_err(|error| self.handle_cleaning_error(cx, &error))?;
        cleaning.removals = self.begin_removals(to_clean.first_dirty_offset);
        cleaning.keeps_retriable_batches = true;
        Ok(cleaning)
    }

    /// Runs the next step of a compaction. An error abandons the compaction.
    pub(crate) fn step_cleaning(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        cleaning: &mut Cleaning<S>,
    ) -> Result<Step<S::File>, NotCleaned> {
        let step = match self.failure {
            Some(_) => return Err(NotCleaned::Failed),
            None => cleaning.step(cx.store, cx.compressors, &mut self.log, cx.now),
        };
        let step = step.map_err(|error| {
            self.abandon_cleaning(cx, cleaning);
            self.handle_cleaning_error(cx, &error)
        })?;

        if let Step::Done(stats) = &step {
            self.record_compaction_outcome(cx.now.monotonic, cleaning.removals);
            cx.traces.emit(|| TraceEvent::LogCleaned {
                partition: self.name.clone(),
                first_dirty_offset: stats.first_dirty_offset,
                next_dirty_offset: stats.next_dirty_offset,
                bytes_before: stats.bytes_read,
                bytes_after: stats.bytes_written,
                records_before: stats.records_read,
                records_after: stats.records_kept,
            });
        }
        Ok(step)
    }

    /// Removes the files of an unfinished compaction. Any that cannot be removed now are removed
    /// when the log is next opened.
    pub(crate) fn abandon_cleaning(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        cleaning: &mut Cleaning<S>,
    ) {
        if let Err(error) = cleaning.abandon(cx.store, &self.log) {
            self.handle_log_failure(cx, &error);
        }
    }

    /// Applies retention after a compaction, deleting the segments that have expired or lie below
    /// the log start offset.
    pub(crate) fn delete_after_cleaning(&mut self, cx: &mut Cx<'_, S, impl PartitionMessage>) {
        if self.failure.is_none() {
            self.delete_old_segments(cx);
        }
    }

    /// Classifies and handles a compaction error: a full disk, a storage failure or an uncleanable
    /// log.
    fn handle_cleaning_error(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        error: &LogError,
    ) -> NotCleaned {
        let reason = error.to_string();
        match error {
            LogError::Store(StoreError::NoSpace) => NotCleaned::NoSpace,
            LogError::Store(_) | LogError::HalfDone(_) => {
                self.handle_log_failure(cx, error);
                cx.traces.fault(TraceEvent::StorageFailed {
                    path: self.name.to_string(),
                    reason,
                });
                NotCleaned::Failed
            }
            _ => {
                if self.log.suspect(error) {
                    self.maybe_begin_repair(cx.now.monotonic);
                }
                cx.traces.fault(TraceEvent::PartitionUncleanable {
                    partition: self.name.clone(),
                    reason,
                });
                NotCleaned::Uncleanable
            }
        }
    }
}
