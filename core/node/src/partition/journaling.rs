//! Decides whether a partition's changes go to the journal, or need a sync of its own files.
//!
//! The journal takes only appends that extend a synced segment. Any other change, such as a roll or
//! a new leader epoch, is a full sync, which ends with the release of the partition's entries. The
//! recovery point moves only then, so the cleaner never rewrites a segment that has entries. After
//! a truncation the log takes no appends until that release, and repairs and moves wait for it.

use ottla_base::time::Instant;
use ottla_log::journal::Append;
use ottla_log::{FlushScope, LogOffsetMetadata, LogStore, SegmentPosition};

use super::Partition;
use super::log_dir::PartitionMessage;
use crate::effect::Cx;

/// A partition's progress in making appends durable through its log directory's write-ahead
/// journal. Each offset is stored with the log's generation, a `u32` that changes on truncation, so
/// that stale offsets can be recognised.
#[derive(Clone, Debug, Default)]
pub(super) struct Journaling {
    /// The log's end as of its last full sync or entry, whether or not that has completed.
    submitted: Option<(LogOffsetMetadata, u32)>,
    /// The offset below which the journal has made the records durable.
    durable: (i64, u32),
    /// The base offset of the segment whose entries are not released yet.
    unreleased: Option<(i64, u32)>,
    /// The full syncs under way, which no entry may overtake.
    syncs: u32,
    has_deferred_flush: bool,
    is_bypassed: bool,
}

impl<S: LogStore> Partition<S> {
    /// Returns the offset below which all records would survive a power loss.
    pub fn durable_end(&self) -> i64 {
        let journaled = self
            .journaling
            .as_ref()
            .map(|journaling| journaling.durable);
        self.if_current(journaled)
            .unwrap_or(0)
            .max(self.log.recovery_point())
    }

    /// Returns the base offset of this partition's segment that still relies on the journal for
    /// durability, if any. The journal is a write-ahead file that a log directory's partitions
    /// share.
    pub(crate) fn journaled_segment(&self) -> Option<i64> {
        Some(self.journaling.as_ref()?.unreleased?.0)
    }

    /// Tells whether appends must wait because the log was just truncated. The log directory's
    /// write-ahead journal may still hold the removed records, which new records could contradict.
    /// A sync of the partition's own files ends the wait.
    pub(super) fn has_stale_journal_entries(&self) -> bool {
        let unreleased = self
            .journaling
            .as_ref()
            .and_then(|journaling| journaling.unreleased);
        unreleased.is_some() && self.if_current(unreleased).is_none()
    }

    /// Notes that the journal, the log directory's write-ahead log, may still hold appends from an
    /// earlier replica of this partition. This new replica must invalidate those entries.
    pub(crate) fn mark_stale_journal_entries(&mut self) {
        if let Some(journaling) = &mut self.journaling {
            journaling.unreleased = Some((0, self.log.generation().wrapping_sub(1)));
        }
    }

    /// Sets whether the partition syncs its own files instead of relying on the journal, its log
    /// directory's shared write-ahead log. This is needed during a move to another log directory,
    /// which has a different journal.
    pub(crate) fn bypass_journal(&mut self, is_bypassed: bool) {
        self.journaling
            .iter_mut()
            .for_each(|journaling| journaling.is_bypassed = is_bypassed);
    }

    /// Returns which of the partition's own log files are due to be synced to disk, or `None` if
    /// none are. The log directory's shared write-ahead journal is synced separately.
    pub(super) fn flush_due(&mut self, now: Instant) -> Option<FlushScope> {
        let due = self.log.flush_due(now);
        let Some(journaling) = &mut self.journaling else {
            return due;
        };
        if journaling.syncs > 0 {
            // This only saves syncs: the appends that arrive meanwhile share one entry afterwards.
            journaling.has_deferred_flush = true;
            return None;
        }

        let needs_release = journaling.is_bypassed && journaling.unreleased.is_some()
            || self.has_stale_journal_entries();
        let is_due = due.is_some()
            || needs_release
            || self.has_unsubmitted() && self.next_journal_position().is_none();
        is_due.then_some(FlushScope::All)
    }

    /// Takes the newly appended data that has yet to go to the journal, the log directory's shared
    /// write-ahead log. It comes with the log's end offset and truncation count, which identify
    /// what the journal's sync will make durable. Call it after [`Partition::to_sync`].
    pub(crate) fn take_journal_append(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
    ) -> Option<(Append<S>, (i64, u32))> {
        if !self.has_unsubmitted() || self.failure.is_some() {
            return None;
        }

        let at = self.next_journal_position()?;
        let append = self
            .log
            .appended_since(cx.store, at)
            .inspect_err(|error| self.handle_log_failure(cx, error))
            .ok()?;
        let end = self.log.log_end_offset_metadata();
        let generation = self.log.generation();
        let journaling = self.journaling.as_mut()?;
        journaling.submitted = Some((end, generation));
        journaling.unreleased = Some((at.segment_base_offset, generation));
        Some((append, (end.offset, generation)))
    }

    /// Records that the write-ahead journal has made this partition durable up to the offset
    /// `reached.0`. `reached.1` is the log's truncation count, which reveals a stale offset.
    /// Returns true if the high watermark advanced.
    pub(crate) fn mark_journaled(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        reached: (i64, u32),
    ) -> bool {
        if self.failure.is_some() {
            return false;
        }
        let Some(journaling) = self.journaling.as_mut() else {
            return false;
        };
        // The sync of a segment may overtake the journal's sync of an earlier append.
        let (offset, generation) = reached;
        if generation == self.log.generation()
            && (journaling.durable.1 != generation || journaling.durable.0 < offset)
        {
            journaling.durable = reached;
        }
        self.commit(cx)
    }

    /// Notes that an fsync of the partition's own files has begun, covering the log up to `up_to`.
    /// Until it ends, no appends go to the log directory's write-ahead journal. `generation` serves
    /// to detect a later truncation.
    pub(super) fn full_sync_begun(&mut self, up_to: i64, generation: u32) {
        let Some(journaling) = &mut self.journaling else {
            return;
        };
        let end = self.log.log_end_offset_metadata();
        journaling.syncs = journaling.syncs.saturating_add(1);
        journaling.submitted = (up_to == end.offset).then_some((end, generation));
    }

    /// Records that an fsync of the partition's own segment files has finished. The synced batches
    /// no longer depend on their copies in the log directory's shared write-ahead journal.
    pub(super) fn full_sync_ended(&mut self) {
        let Some(journaling) = &mut self.journaling else {
            return;
        };
        journaling.syncs = journaling.syncs.saturating_sub(1);
        journaling.unreleased = None;
    }

    /// Returns whether a flush was postponed because a sync of the partition's files was under way,
    /// and clears that flag.
    pub(crate) fn take_deferred_flush(&mut self) -> bool {
        self.journaling
            .as_mut()
            .is_some_and(|journaling| std::mem::take(&mut journaling.has_deferred_flush))
    }

    /// Returns how far the log has been submitted to be made durable, by a file sync or by the log
    /// directory's write-ahead journal. Returns `None` if that is unknown, or the log has since
    /// been truncated.
    fn submitted_position(&self) -> Option<LogOffsetMetadata> {
        self.if_current(self.journaling.as_ref()?.submitted)
    }

    /// Tells whether some of the log's records are not yet on their way to disk. Neither a sync nor
    /// a write to the log directory's write-ahead journal has been requested for them.
    fn has_unsubmitted(&self) -> bool {
        self.submitted_position()
            .map_or(self.log.recovery_point(), |end| end.offset)
            < self.log.log_end_offset()
    }

    /// Returns the position in the partition's log from which appends have yet to be copied to the
    /// write-ahead journal. Returns `None` if the partition cannot use the journal now.
    fn next_journal_position(&self) -> Option<SegmentPosition> {
        self.journaling
            .as_ref()
            .filter(|journaling| journaling.syncs == 0 && !journaling.is_bypassed)?;
        Some(self.submitted_position()?.at).filter(|at| self.log.has_only_grown_since(*at))
    }

    /// Returns a saved value unless it is stale, as it is after a log truncation. The `u32` is the
    /// log's generation when the value was saved, a counter that each truncation changes.
    fn if_current<T>(&self, value: Option<(T, u32)>) -> Option<T> {
        value
            .filter(|(_, generation)| *generation == self.log.generation())
            .map(|(value, _)| value)
    }
}
