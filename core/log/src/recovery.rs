//! Recovery: opens a log, checks the batches past its recovery point, and cuts a torn tail.
//!
//! Everything below the recovery point was synced, so a crash can only have torn what follows.
//! After a clean shutdown, or if the log still ends at its recovery point, only the last few
//! batches are read. Otherwise every segment from the one that holds the recovery point on is read
//! whole: checksums are verified, and the indexes, leader epochs and aborted transactions are
//! rebuilt. Earlier segments are trusted; one whose index is missing or impossible is read whole
//! too, and must be sound. Producer state comes from the newest snapshot and the batches after it.
//!
//! A torn batch past the recovery point ends the log, which is safe because it was never known to
//! be on disk. Below the recovery point, a sole replica cuts at a bad batch only if nothing valid
//! follows: a hole in the middle is an error for the operator. Before any cut a marker file is
//! created, so that a crash during recovery makes the next one distrust the checkpoint.
//!
//! Damage among records that are both synced and committed is neither cut nor an error, since other
//! replicas may be damaged elsewhere. Recovery marks the log, and begins again. It then checks each
//! segment before it walks it, and steps over the damage, which a repair fills later.

use ottla_base::time::Now;
use ottla_planted::Mutation;

use self::outcomes::TransactionOutcomes;
use super::LogConfig;
use super::error::LogError;
use super::file_names::{self, DAMAGED_FILE};
use super::log::Log;
use super::producer_state::ProducerState;
use super::scan::Scan;
use super::segment::Segment;
use super::store::{LogStore, StoreError};
use super::txn_index::AbortedTxn;

mod believed;
mod last_batch;
mod leftovers;
mod outcomes;
pub(crate) mod overlaps;
mod returned;
mod short_files;
mod start;
mod walk;

/// The options for opening a log: its directory, configuration and checkpointed offsets.
#[derive(Clone, Debug)]
pub struct OpenLog {
    /// The partition's directory; created if it is not there.
    pub dir: String,
    pub config: LogConfig,
    /// The log's entry in `log-start-offset-checkpoint`; 0 without one.
    pub log_start_offset: i64,
    /// The log's entry in `recovery-point-offset-checkpoint`; 0 without one.
    pub recovery_point: i64,
    /// The log's entry in `replication-offset-checkpoint`; 0 without one.
    pub high_watermark: i64,
    /// True if `.kafka_cleanshutdown` was in the log directory. It is trusted only for a log that
    /// ends at its recovery point, since a power loss can bring the file back.
    pub clean_shutdown: bool,
    /// Other brokers have replicas, so damaged records can be copied again. A sole replica must not
    /// drop records below its recovery point.
    pub has_others: bool,
}

/// The outcome of a log's recovery: the log end offset, any torn tail that was truncated, and the
/// segments whose indexes were rebuilt.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecoveryReport {
    /// The log end offset after recovery.
    pub log_end_offset: i64,
    /// Bytes read and checked.
    pub scanned_bytes: u64,
    /// The torn tail that was cut off, if any.
    pub truncation: Option<Truncation>,
    /// The base offsets of otherwise trusted segments whose indexes had to be rebuilt.
    pub rebuilt_indexes: Vec<i64>,
    /// The start of a gap that may be either loss or compaction. Recovery cannot tell which, but
    /// the leader has any lost records.
    pub doubtful_from: Option<i64>,
}

/// A report that recovery has cut a partly written tail off a log: the file, its new length, the
/// bytes removed and the reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Truncation {
    /// The file that was cut.
    pub path: String,
    /// The file's new length in bytes.
    pub position: u64,
    pub reason: String,
    /// Bytes cut off, later segments included.
    pub bytes: u64,
}

/// A log recovery in progress, done in bounded steps so that other work can run in between.
///
/// Call [`Recovery::start`], then [`Recovery::step`] until it returns true, then
/// [`Recovery::finish`], which returns the open log and a report.
#[derive(Clone, Debug)]
pub struct Recovery<S: LogStore> {
    log: Log<S>,
    options: OpenLog,
    /// The checkpoint's recovery point. That of `options` is lower if the log was truncated since.
    checkpointed: i64,
    report: RecoveryReport,
    /// For each segment: whether it is read whole.
    whole: Vec<bool>,
    producers: ProducerState,
    /// The index of the segment being walked.
    current: usize,
    scan: Option<Scan>,
    /// The offset after the last batch walked over.
    next_offset: i64,
    /// The start of the gap before the last batch that was checked, if there is one. No checksum
    /// covers a base offset, so only a later batch would confirm it.
    unconfirmed_from: Option<i64>,
    /// Damage below this offset is kept for a repair, and does not end the log.
    repairable_below: i64,
    /// The index of the first segment that is checked for such damage before it is walked.
    checked_from: Option<usize>,
    outcomes: TransactionOutcomes,
    /// The recovery point, if the log's own files prove that it was synced up to there.
    synced_end: Option<i64>,
    /// The log directory was marked as cleanly stopped, whether or not the log fits that.
    was_stopped: bool,
    /// The segments have yet to be compared with their list, which needs the cleaner's checkpoint.
    has_unread_list: bool,
    lost_segments: Vec<i64>,
    /// The new names of the segments that were set aside.
    superseded: Vec<String>,
    tolerated: ToleratedDamage,
    started: Now,
}

/// Options for which damage log recovery only notes, without truncating the log. Two kinds can be
/// tolerated: a corrupt batch among unsynced records, and synced records missing from the log's
/// end.
#[derive(Clone, Copy, Debug, Default)]
struct ToleratedDamage {
    unsynced_damage: bool,
    missing_tail: bool,
}

impl<S: LogStore> Log<S> {
    /// Opens a log, and runs its whole recovery before returning. Use [`Recovery`] to spread that
    /// work over several calls.
    pub fn open(
        store: &mut S,
        now: Now,
        options: OpenLog,
    ) -> Result<(Self, RecoveryReport), LogError> {
        let mut recovery = Recovery::start(store, now, options)?;
        while !recovery.step(store, u64::MAX)? {}
        recovery.finish(store, now)
    }
}

impl<S: LogStore> Recovery<S> {
    /// Tells recovery not to truncate the log at a corrupt batch past the recovery point, whether
    /// or not other replicas exist. A batch that may be a torn write is still cut off. The caller
    /// must be able to serve a damaged log.
    pub fn keep_unsynced_damage(&mut self) {
        self.tolerated.unsynced_damage = true;
    }

    /// Makes recovery mark synced records that are missing from the log's end for repair, instead
    /// of accepting a shorter log. A replica that may be elected leader needs this, since a leader
    /// would not fetch them again.
    pub fn keep_missing_tail(&mut self) {
        self.tolerated.missing_tail = true;
    }

    /// Sets the offset up to which the log was compacted, from the cleaner's checkpoint. Recovery
    /// needs it to accept the offset gaps of a formerly compacted log. Directories written by
    /// Apache Kafka or an earlier release record this nowhere else.
    pub fn set_cleaned_up_to(&mut self, offset: Option<i64>) {
        self.log.set_cleaned_up_to(offset);
    }

    /// Checks about `budget` bytes of batches. Returns true when only [`Recovery::finish`] is left
    /// to call.
    ///
    /// Errors: [`LogError::Corrupt`] for damage below the recovery point, [`LogError::Store`].
    pub fn step(&mut self, store: &mut S, budget: u64) -> Result<bool, LogError> {
        if std::mem::take(&mut self.has_unread_list) {
            self.mark_missing_segments(store)?;
        }

        match self.scan_within_budget(store, budget) {
            Err(LogError::Corrupt { .. }) if self.may_have_repairable_damage() => {
                let segment = self.log.segments.get(self.current);
                let base_offset = segment.map_or(0, |segment| segment.base_offset);
                self.restart_with_checks(store, base_offset)
            }
            Ok(true) if let Some(synced_end) = self.take_missing_end() => {
                short_files::mark_missing_tail(
                    store,
                    &self.log,
                    self.started,
                    self.next_offset,
                    synced_end,
                )?;
                self.options.clean_shutdown = self.was_stopped;

                let last_base_offset = self.log.active().map_or(0, |active| active.base_offset);
                let skipped = self.producers.skipped_offset();
                self.restart_with_checks(store, skipped.unwrap_or(last_base_offset))
            }
            stepped => stepped,
        }
    }

    /// Returns the base offsets of a compacted log's missing segments that cannot be repaired,
    /// because there is no other replica.
    pub fn lost_segments(&self) -> &[i64] {
        &self.lost_segments
    }

    /// Marks segments whose files have vanished as damaged, to be repaired from another replica,
    /// and restarts the log's recovery. If there is no other replica, only records them as lost.
    fn mark_missing_segments(&mut self, store: &mut S) -> Result<(), LogError> {
        let missing = self.log.missing_segments(
            store,
            self.options.log_start_offset,
            self.repairable_below,
        )?;
        if !self.options.has_others {
            // Nothing could repair them, and removing a bad segment is how operators get past it.
            for base_offset in &missing {
                let name = file_names::with_offset(*base_offset, file_names::LOST_SUFFIX);
                let written = store.write_replacing(&self.log.path(&name), &[]);
                ignore_no_space(written.map_err(LogError::from))?;
            }
            self.lost_segments = missing;
            return Ok(());
        }

        let Some(&first) = missing.first() else {
            return Ok(());
        };
        let checked = self
            .checked_from
            .and_then(|index| self.log.segments.get(index));
        let from = checked.map_or(first, |segment| segment.base_offset.min(first));
        self.log.mark_damaged(store, from)?;
        for base_offset in missing {
            short_files::mark_missing(store, &self.log, base_offset)?;
        }
        self.restart_with_checks(store, from).map(drop)
    }

    /// Detects synced records lost from the log's tail, and returns the end offset that the log
    /// should have had. Returns `None` if none were lost, or if `keep_missing_tail` has not enabled
    /// this detection. Only the first call can return an offset.
    fn take_missing_end(&mut self) -> Option<i64> {
        let synced_end = self.synced_end.take()?;
        let is_missing = self.tolerated.missing_tail && self.next_offset < synced_end;
        is_missing.then_some(synced_end)
    }

    /// Restarts the log's recovery, this time checking for damage in the segment that holds
    /// `offset` and in all later ones. Returns `false`, since the recovery is not finished.
    fn restart_with_checks(&mut self, store: &mut S, offset: i64) -> Result<bool, LogError> {
        self.log.mark_damaged(store, offset)?;
        let options = OpenLog {
            recovery_point: self.checkpointed,
            ..self.options.clone()
        };
        let mut restarted = Self::start_tiered(store, self.started, options, self.log.is_tiered)?;
        restarted.set_cleaned_up_to(self.log.cleaned_up_to);
        restarted.lost_segments = std::mem::take(&mut self.lost_segments);

        *self = Self {
            outcomes: std::mem::take(&mut self.outcomes),
            synced_end: self.synced_end,
            was_stopped: self.was_stopped,
            tolerated: self.tolerated,
            has_unread_list: false,
            ..restarted
        };
        Ok(false)
    }

    /// Tells whether log recovery should check the segment for repairable corruption on meeting an
    /// invalid batch, instead of assuming a torn write. Returns false if that check already covers
    /// the current segment.
    fn may_have_repairable_damage(&self) -> bool {
        self.checked_from.is_none_or(|first| self.current < first)
            && self.unconfirmed_from.unwrap_or(self.next_offset) < self.repairable_below
    }

    /// Completes recovery once [`Recovery::step`] has returned true. Returns the open log and the
    /// report.
    pub fn finish(mut self, store: &mut S, now: Now) -> Result<(Log<S>, RecoveryReport), LogError> {
        let log = &mut self.log;
        let last_is_whole = self.whole.last().copied().unwrap_or(false);
        log.log_end_offset = match log.segments.last_mut() {
            Some(active) if !last_is_whole => active
                .load_tail(store)
                .map_err(|error| error.in_dir(&log.dir))?,
            _ => self.next_offset,
        };
        log.producers = self.producers;
        match log.producers.skipped_offset() {
            Some(offset) => log.mark_damaged(store, offset)?,
            None if self.checked_from.is_some() => log.remove_file(store, DAMAGED_FILE)?,
            None => {}
        }

        if self.options.has_others && !self.options.clean_shutdown {
            self.report.doubtful_from = self.report.doubtful_from.or(self.unconfirmed_from);
        }
        if log.log_end_offset < self.options.log_start_offset {
            // The files end before the known log start offset, so none of their records may be
            // read.
            let start = self.options.log_start_offset;
            log.invalidate_recovery_point(store, self.checkpointed, Some(start))?;
            log.truncate_fully_and_start_at(store, now, start)?;
        }

        let log_end_offset = log.log_end_offset;
        if self.options.clean_shutdown {
            log.recovery_point = log_end_offset;
        } else {
            log.recovery_point = log.recovery_point.min(log_end_offset);
        }

        if let Some(first) = self.report.rebuilt_indexes.first() {
            // Until the rebuilt indexes are synced, a power loss can bring the old ones back.
            log.recovery_point = log.recovery_point.min(*first);
        }

        let is_end_cut = !log.config.planted.is(Mutation::EpochsPastEndKept)
            && log.epochs.truncate_from_end(log_end_offset);
        let is_start_cut = log.epochs.truncate_from_start(log.log_start_offset);
        let is_restored = returned::restore_epochs(store, log)?;
        let have_epochs_changed =
            is_end_cut || is_start_cut || is_restored || log.epochs_unwritten.is_some();
        if have_epochs_changed || !self.report.rebuilt_indexes.is_empty() {
            log.write_epochs(store)?;
        }

        log.set_high_watermark(self.options.high_watermark);
        log.remove_snapshots(store, |offset| offset > log_end_offset)?;
        log.producers.set_map_end_offset(log_end_offset);
        ignore_no_space(log.take_producer_snapshot(store))?;
        log.saved_start = log.log_start_offset;
        self.report.log_end_offset = log_end_offset;
        Ok((self.log, self.report))
    }

    /// Returns the number of bytes scanned so far.
    pub fn walked_bytes(&self) -> u64 {
        self.report.scanned_bytes
    }

    /// Estimates the number of bytes that remain to be scanned.
    pub fn remaining_bytes(&self) -> u64 {
        let remaining = self.log.segments.iter().skip(self.current);
        let size = remaining
            .map(|segment| segment.size)
            .fold(0_u64, u64::saturating_add);
        let walked = self.scan.as_ref().map_or(0, |scan| scan.position);
        size.saturating_sub(walked)
    }
}

/// Updates the producer state with the segment's batches that it does not yet cover. Returns the
/// transactions that those batches abort.
pub(super) fn replay_producers<S: LogStore>(
    store: &mut S,
    segment: &Segment<S::File>,
    producers: &mut ProducerState,
) -> Result<Vec<AbortedTxn>, LogError> {
    let from = producers.map_end_offset();
    let mut scan = Scan::starting_at(segment.position_before(store, from)?);
    let mut aborted = Vec::new();
    loop {
        if let Some(damage) = segment.damage_at(scan.position) {
            producers.skip(&damage.offsets, producers.first_undecided_offset());
        }

        let Some(scanned) = scan
            .next(store, segment, true)
            .map_err(|error| error.at(segment, scan.position))?
        else {
            return Ok(aborted);
        };
        let header = &scanned.batch.header;
        if header.last_offset() >= from {
            aborted.extend(producers.replay(header, scanned.marker.as_ref()));
        }
    }
}

/// Turns a `NoSpace` error into success. Use it for a write that only speeds up the next recovery.
fn ignore_no_space(written: Result<(), LogError>) -> Result<(), LogError> {
    match written {
        Err(LogError::Store(StoreError::NoSpace)) => Ok(()),
        written => written,
    }
}
