//! [`Log`]: one partition's replica on disk, and its in-memory state.
//!
//! A log is a value without a store: every operation that touches files is lent one. It holds no
//! record bytes and no index pages, so that an idle partition is a few hundred bytes. An operation
//! that fails with [`LogError::Store`] may have left the memory ahead of the files or the files
//! ahead of the memory; its owner takes the log directory offline and reopens it.
//!
//! Its methods are spread over `append`, `read`, `list_offsets`, `retention`, `truncation`,
//! `cleaner`, `flush` and `recovery`.

use std::collections::VecDeque;

use ottla_base::rng::Rng;
use ottla_base::time::{Instant, Now, Timestamp};
use ottla_planted::Mutation;

use super::LogConfig;
use super::error::LogError;
use super::file_names::{DELETED_SUFFIX, LEADER_EPOCH_CHECKPOINT};
use super::leader_epochs::LeaderEpochs;
use super::producer_state::ProducerState;
use super::read::ReadHintCache;
use super::segment::Segment;
use super::store::{LogStore, StoreError};
use super::unsettled::UnsettledMarker;
use ottla_record::crc::{CrcAlgorithm, checksum};

/// One replica of a partition on disk: its segments, offsets, leader epochs and producer state.
///
/// Open it with [`Log::open`], and pass the same store to every call. Appends take batches, and
/// reads return slices of files. The log never syncs: when [`Log::flush_due`] asks for it, call
/// [`Log::plan_flush`], sync the plan's files, and report that with [`Log::flushed`]. Call
/// [`Log::tick`] at [`Log::deadline`], and [`Log::close`] before a clean shutdown.
#[derive(Clone, Debug)]
pub struct Log<S: LogStore> {
    pub(super) dir: String,
    pub(super) config: LogConfig,
    /// The segments, ordered by base offset. Never empty; the last is the active one.
    pub(super) segments: Vec<Segment<S::File>>,
    pub(super) log_start_offset: i64,
    /// The log start offset that the next opening will find on disk.
    pub(super) saved_start: i64,
    /// True if the log start offset was saved since the last flush.
    pub(super) start_changed: bool,
    /// Gaps below this offset may come from compaction, here or on the replica that was copied.
    pub(super) compacted_below: i64,
    /// True if `compacted_below` was saved since the last flush.
    pub(super) compacted_changed: bool,
    /// The layout and the active segment's base offset when the checksums were last saved.
    pub(super) checksums_key: Option<(u32, i64)>,
    pub(super) log_end_offset: i64,
    pub(super) high_watermark: i64,
    /// The position of the high watermark, looked up on first use.
    pub(super) high_watermark_position: Option<SegmentPosition>,
    /// The offset below which all records are synced.
    pub(super) recovery_point: i64,
    /// True if a full flush is due because files were cut or rebuilt, or may have been before an
    /// unclean stop. Until that sync, a power loss can bring removed bytes back.
    pub(super) unsettled: bool,
    /// Set while a marker file tells the next recovery not to trust the checkpoint.
    pub(super) unsettled_marker: Option<UnsettledMarker>,
    /// True from a truncation within a segment until the next sync has completed.
    pub(super) has_unsynced_truncation: bool,
    pub(super) epochs: LeaderEpochs,
    pub(super) producers: ProducerState,
    /// The time of the last producer expiry, and the log end offset at that time. Initially the
    /// time of opening, and 0.
    pub(super) last_expiry: (Timestamp, i64),
    /// Offsets of the `.snapshot` files, rising.
    pub(super) snapshots: Vec<i64>,
    pub(super) last_snapshot_offset: i64,
    pub(super) readers: ReadHintCache,
    pub(super) removals: VecDeque<Removal>,
    /// A counter of truncations. A flush or cleaning that began under another value is void.
    pub(super) generation: u32,
    /// A counter of changes to byte positions. A read hint with another value is void.
    pub(super) layout: u32,
    /// The offset below which the log is compacted; `None` before the first cleaning.
    pub(super) cleaned_up_to: Option<i64>,
    /// The time at which the first tombstone of the compacted part expires.
    pub(super) first_horizon_ms: i64,
    /// A repair has changed the compacted part, and a file says so until the next cleaning ends.
    pub(super) is_marked_dirty: bool,
    pub(super) last_flush: Instant,
    /// Files were created, renamed or removed since the directory was last synced.
    pub(super) directory_changed: bool,
    /// True if the parent directory must be synced to make this log's directory durable.
    pub(super) is_new: bool,
    /// The end offset of the last planned flush, which may still be in progress.
    pub(super) flushing_up_to: i64,
    /// The leader epochs were written since they were last synced.
    pub(super) epochs_changed: bool,
    /// The start offset of the oldest leader epoch that is missing from the epoch file. The file is
    /// written once that epoch has records and the disk has space.
    pub(super) epochs_unwritten: Option<i64>,
    /// A segment was completed that has not been synced.
    pub(super) rolled: bool,
    /// The log may start below its first segment: a remote store has those records.
    pub(super) is_tiered: bool,
}

/// A physical position in the log: a segment's base offset, and a byte position within that
/// segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SegmentPosition {
    pub segment_base_offset: i64,
    /// The byte position within the segment.
    pub position: u64,
}

/// An offset together with its segment and byte position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogOffsetMetadata {
    pub offset: i64,
    /// The start of the batch that holds the offset, or the end of the log.
    pub at: SegmentPosition,
}

/// A set of a log's files that are removed once `file.delete.delay.ms` has passed.
#[derive(Clone, Debug)]
pub(super) struct Removal {
    pub due: Instant,
    pub names: Vec<String>,
}

impl<S: LogStore> Log<S> {
    /// Returns the partition's directory.
    pub fn dir(&self) -> &str {
        &self.dir
    }

    pub fn config(&self) -> &LogConfig {
        &self.config
    }

    /// Replaces the configuration, which applies from the next operation on.
    pub fn set_config(&mut self, config: LogConfig) {
        self.config = config;
    }

    /// Returns how many milliseconds before `segment.ms` the active segment rolls. The value is
    /// less than `segment.jitter.ms`. It differs by log and segment, so that a broker's segments do
    /// not roll together.
    pub(super) fn roll_jitter_ms(&self) -> i64 {
        let max = self.config.segment_jitter_ms.min(self.config.segment_ms);
        let (Ok(max @ 1..), Some(active)) = (u64::try_from(max), self.active()) else {
            return 0;
        };
        let seed = checksum(CrcAlgorithm::Crc32Iscsi, self.dir.as_bytes()).wrapping_shl(32)
            ^ active.base_offset.unsigned_abs();
        i64::try_from(Rng::from_seed(seed).below(max)).unwrap_or(0)
    }

    /// Returns the first offset that may be read.
    pub fn log_start_offset(&self) -> i64 {
        self.log_start_offset
    }

    /// Returns the offset after the last record.
    pub fn log_end_offset(&self) -> i64 {
        self.log_end_offset
    }

    /// Returns the log end offset with its segment and byte position.
    pub fn log_end_offset_metadata(&self) -> LogOffsetMetadata {
        let at = self.active().map_or(
            SegmentPosition {
                segment_base_offset: self.log_end_offset,
                position: 0,
            },
            |active| SegmentPosition {
                segment_base_offset: active.base_offset,
                position: active.size,
            },
        );
        LogOffsetMetadata {
            offset: self.log_end_offset,
            at,
        }
    }

    /// Returns the offset below which records are replicated, and visible to consumers.
    pub fn high_watermark(&self) -> i64 {
        self.high_watermark
    }

    /// Returns the offset below which no transaction is open: the limit of `read_committed` reads.
    pub fn last_stable_offset(&self) -> i64 {
        let unstable = self.producers.first_unstable_offset();
        unstable.map_or(self.high_watermark, |offset| {
            offset.max(self.log_start_offset).min(self.high_watermark)
        })
    }

    /// Returns the offset below which all records are synced.
    pub fn recovery_point(&self) -> i64 {
        self.recovery_point
    }

    /// Returns the offset up to which the log is compacted, for `cleaner-offset-checkpoint`; `None`
    /// if it never was.
    pub fn cleaned_up_to(&self) -> Option<i64> {
        self.cleaned_up_to
    }

    /// Restores the offset up to which the log is compacted, from `cleaner-offset-checkpoint`, when
    /// the log is opened. It is ignored if a repair has since rewritten that part, which must then
    /// be compacted again.
    pub fn set_cleaned_up_to(&mut self, offset: Option<i64>) {
        self.cleaned_up_to = if self.is_marked_dirty { None } else { offset };
    }

    /// Returns the version of the log's file layout: a counter that changes whenever a segment is
    /// truncated or replaced.
    pub fn layout(&self) -> u32 {
        self.layout
    }

    /// Returns the total size of the `.log` files in bytes.
    pub fn size(&self) -> u64 {
        self.segments
            .iter()
            .fold(0, |size, segment| size.saturating_add(segment.size))
    }

    /// Returns the segments, oldest first.
    pub fn segments(&self) -> &[Segment<S::File>] {
        &self.segments
    }

    /// Returns the leader epochs with their start offsets.
    pub fn leader_epochs(&self) -> &LeaderEpochs {
        &self.epochs
    }

    /// Returns the producer state as of the log's end.
    pub fn producers(&self) -> &ProducerState {
        &self.producers
    }

    /// Returns the latest leader epoch; −1 if there is none.
    pub fn latest_epoch(&self) -> i32 {
        self.epochs.latest_epoch().unwrap_or(-1)
    }

    /// Returns the epoch and end offset for an OffsetForLeaderEpoch response; see
    /// [`LeaderEpochs::end_offset_for`].
    pub fn end_offset_for_epoch(&self, leader_epoch: i32) -> (i32, i64) {
        self.epochs
            .end_offset_for(leader_epoch, self.log_end_offset)
    }

    /// Notes in memory that `leader_epoch` begins at `start_offset`. The epoch file is written only
    /// with the epoch's first record, since no replica needs an empty epoch. That way a starting
    /// broker touches no file of an idle partition.
    pub fn assign_epoch_start_offset(&mut self, leader_epoch: i32, start_offset: i64) {
        let noted = !self.config.planted.is(Mutation::LeaderEpochNotNoted);
        if noted && self.epochs.assign(leader_epoch, start_offset) {
            let oldest = self.epochs_unwritten.unwrap_or(start_offset);
            self.epochs_unwritten = Some(oldest.min(start_offset));
        }
    }

    /// Moves the high watermark up to `high_watermark`, never beyond the log's end and never down.
    /// Returns it if it moved.
    pub fn maybe_increment_high_watermark(&mut self, high_watermark: i64) -> Option<i64> {
        let new = high_watermark.min(self.log_end_offset);
        (new > self.high_watermark).then(|| self.set_high_watermark(new))
    }

    /// Sets the high watermark, clamped to the log's range, and returns the new value. It may go
    /// down, since a follower adopts its leader's value.
    pub fn set_high_watermark(&mut self, high_watermark: i64) -> i64 {
        let mut new = high_watermark
            .max(self.local_log_start_offset())
            .min(self.log_end_offset);
        if self.config.planted.is(Mutation::HighWatermarkTooHigh) {
            new = new.saturating_add(1);
        }

        if new != self.high_watermark || new == self.log_end_offset {
            self.high_watermark = new;
            self.high_watermark_position =
                (new == self.log_end_offset).then(|| self.log_end_offset_metadata().at);
            self.producers.high_watermark_advanced(new);
        }
        new
    }

    /// Forgets producers that have been silent for `producer.id.expiration.ms`.
    ///
    /// Their timestamps alone would also expire one that is writing old events, and its next retry
    /// would be appended twice. So this replica must have seen no batch of it for a while.
    pub fn remove_expired_producers(&mut self, now_ms: Timestamp) {
        // Far longer than clients retry a batch by default (`delivery.timeout.ms`).
        const SILENT_MS: i64 = 600_000;
        let (since, end) = self.last_expiry;
        let expiration_ms = self.config.producer_id_expiration_ms;
        if now_ms.saturating_sub(since) >= expiration_ms.min(SILENT_MS) {
            self.producers
                .remove_expired_below(end, now_ms, expiration_ms);
            self.last_expiry = (now_ms, self.log_end_offset);
        }
    }

    /// Returns the time at which [`Log::tick`] next has files to remove, if any are waiting.
    pub fn deadline(&self) -> Option<Instant> {
        self.removals.front().map(|removal| removal.due)
    }

    /// Removes the files whose `file.delete.delay.ms` has passed.
    pub fn tick(&mut self, store: &mut S, now: Now) -> Result<(), LogError> {
        while let Some(removal) = self
            .removals
            .pop_front_if(|removal| removal.due <= now.monotonic)
        {
            for name in removal.names {
                match store.remove_in_background(&self.path(&name)) {
                    Err(StoreError::NotFound) => {}
                    removed => removed?,
                }
            }
        }
        Ok(())
    }

    /// Returns the active segment, which is the last one and receives appends.
    pub(super) fn active(&self) -> Option<&Segment<S::File>> {
        self.segments.last()
    }

    /// Returns the index in `segments` of the segment that would hold `offset`; `None` if `offset`
    /// is below the first.
    pub(super) fn segment_index(&self, offset: i64) -> Option<usize> {
        self.segments
            .partition_point(|segment| segment.base_offset <= offset)
            .checked_sub(1)
    }

    /// Returns the path of the file `name` in the partition's directory.
    pub(super) fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.dir)
    }

    /// Removes a file of the log's directory, if it is there.
    pub(super) fn remove_file(&self, store: &mut S, name: &str) -> Result<(), StoreError> {
        match store.remove(&self.path(name)) {
            Err(StoreError::NotFound) => Ok(()),
            removed => removed,
        }
    }

    /// Writes `leader-epoch-checkpoint`. A full disk only postpones the write, since recovery can
    /// read the epochs from the batches.
    pub(super) fn write_epochs(&mut self, store: &mut S) -> Result<(), LogError> {
        let text = self.epochs.to_text();
        match store.write_replacing(&self.path(LEADER_EPOCH_CHECKPOINT), text.as_bytes()) {
            Ok(()) => self.epochs_unwritten = None,
            // Every batch carries its epoch: the file can wait for room, and recovery does without
            // it.
            Err(StoreError::NoSpace) => {
                self.epochs_unwritten.get_or_insert(self.log_start_offset);
                return Ok(());
            }
            Err(error) => return Err(error.into()),
        }

        self.epochs_changed = true;
        self.directory_changed = true;
        Ok(())
    }

    /// Renames the files of a removed segment with the suffix `.deleted`, and schedules their
    /// deletion after `file.delete.delay.ms`.
    pub(super) fn remove_later(
        &mut self,
        store: &mut S,
        now: Now,
        names: Vec<String>,
    ) -> Result<(), LogError> {
        let mut renamed = Vec::new();
        for name in names {
            let deleted = format!("{name}{DELETED_SUFFIX}");
            match store.rename(&self.path(&name), &self.path(&deleted)) {
                Ok(()) => renamed.push(deleted),
                Err(StoreError::NotFound) => {}
                Err(error) => return Err(error.into()),
            }
        }

        self.directory_changed = true;
        let due = now.monotonic.plus_ms(self.config.file_delete_delay_ms);
        // The delay may have been lowered since the earlier removals were queued.
        let place = self.removals.partition_point(|removal| removal.due <= due);
        self.removals.insert(
            place,
            Removal {
                due,
                names: renamed,
            },
        );
        Ok(())
    }

    /// Writes the producer state to a `.snapshot` file, if it has advanced since the last one.
    pub(super) fn take_producer_snapshot(&mut self, store: &mut S) -> Result<(), LogError> {
        let offset = self.producers.map_end_offset();
        if offset <= self.last_snapshot_offset {
            return Ok(());
        }

        let bytes = self.encode_snapshot(&self.producers);
        store.write_replacing(&self.snapshot_path(offset), &bytes)?;
        self.directory_changed = true;
        self.last_snapshot_offset = offset;
        if self.snapshots.last().is_none_or(|last| *last < offset) {
            self.snapshots.push(offset);
        }
        Ok(())
    }
}
