//! The local part of a tiered log (KIP-405). Its owner knows the remote segments.

use std::ops::Range;

use bytes::Bytes;
use ottla_base::time::{Now, Timestamp};

use super::file_names::{SNAPSHOT_SUFFIX, with_offset};
use super::{LeaderEpochs, Log, LogError, LogStore, ProducerState, Segment, StoreError, recovery};

/// The records and indexes of a closed segment, ready for upload to tiered storage.
#[derive(Clone, Debug)]
pub struct SegmentFiles<L> {
    pub records: L,
    /// The offset index, time index, producer snapshot, leader epochs and aborted transactions.
    pub indexes: [Bytes; 5],
}

/// The age and the size up to which segments are kept. A negative number is no limit.
#[derive(Clone, Copy, Debug)]
pub struct Retention {
    pub ms: i64,
    pub bytes: i64,
}

impl Retention {
    /// Returns a predicate that tells whether retention allows a segment to be deleted. `total` is
    /// the log's size in bytes. Call the predicate with each segment's size and age in ms, oldest
    /// first, since it tracks the size that remains.
    pub fn expiry(self, mut total: u64) -> impl FnMut(u64, i64) -> bool {
        move |size, age_ms| {
            total = total.saturating_sub(size);
            (0..age_ms).contains(&self.ms)
                || u64::try_from(self.bytes).is_ok_and(|kept| total >= kept)
        }
    }
}

impl<F: Clone> Segment<F> {
    /// Returns the segment's age for `local.retention.ms`, measured from its largest record
    /// timestamp or its last append, whichever is earlier. Otherwise a timestamp in the future
    /// could keep segments until the disk is full.
    pub fn local_age_ms(&self, now: Timestamp) -> i64 {
        now.saturating_sub(self.largest_timestamp().min(self.last_modified_ms()))
    }
}

impl<S: LogStore> Log<S> {
    /// Tells whether this log uses tiered storage (KIP-405).
    pub fn is_tiered(&self) -> bool {
        self.is_tiered
    }

    /// Turns tiered storage on or off for this log. Turning it off moves the log start offset up to
    /// the local log start offset.
    pub fn set_tiered(&mut self, is_tiered: bool) {
        if self.is_tiered && !is_tiered {
            self.log_start_offset = self.local_log_start_offset();
            self.epochs.truncate_from_start(self.log_start_offset);
        }
        self.is_tiered = is_tiered;
    }

    /// Returns the first offset that can be read from local disk. Any earlier records of the log
    /// are only in tiered storage.
    pub fn local_log_start_offset(&self) -> i64 {
        self.segments
            .first()
            .map_or(self.log_start_offset, |first| {
                first.base_offset.max(self.log_start_offset)
            })
    }

    /// Returns all segments but the active one, each with its range of offsets.
    pub fn closed_segments(&self) -> impl Iterator<Item = (Range<i64>, &Segment<S::File>)> {
        self.segments
            .iter()
            .zip(self.segments.iter().skip(1))
            .map(|(segment, next)| (segment.base_offset..next.base_offset, segment))
    }

    /// Collects the records and indexes of the closed segment that has these offsets, for an
    /// upload.
    pub fn segment_files(
        &mut self,
        store: &mut S,
        offsets: Range<i64>,
    ) -> Result<SegmentFiles<S::Slice>, LogError> {
        let producers = self.producers_at(store, offsets.end)?;
        let producers = self.encode_snapshot(&producers);
        let mut epochs = self.epochs.clone();
        epochs.truncate_from_end(offsets.end);
        let segment = self
            .segments
            .iter()
            .find(|segment| segment.base_offset == offsets.start)
            .ok_or(StoreError::NotFound)?;
        let aborted = segment
            .aborted(store)?
            .into_iter()
            .flat_map(|transaction| transaction.to_array())
            .collect();

        let [_, index, time_index, _] =
            Segment::<S::File>::file_names(offsets.start).map(|name| self.path(&name));
        let indexes = [
            store.read(&index)?,
            store.read(&time_index)?,
            producers,
            epochs.to_text().into(),
            aborted,
        ];
        Ok(SegmentFiles {
            records: segment.slice(store, 0..segment.size)?,
            indexes: indexes.map(Bytes::from),
        })
    }

    /// Returns the ids of the producers whose transactions are open at `offset` and commit later.
    /// `offset` must be a segment's base offset, and not above the last stable offset.
    pub fn committed_after(&mut self, store: &mut S, offset: i64) -> Result<Vec<i64>, LogError> {
        let state = self.producers_at(store, offset)?;
        let open = state
            .producers()
            .filter(|(_, entry)| entry.current_txn_first_offset.is_some());
        let mut ids = Vec::from_iter(open.map(|(id, _)| id));
        if !ids.is_empty() {
            let aborted = self.aborted_between(
                store,
                self.segment_index(offset).unwrap_or(0),
                offset,
                offset,
            )?;
            ids.retain(|id| {
                aborted
                    .iter()
                    .all(|transaction| transaction.producer_id != *id)
            });
        }
        Ok(ids)
    }

    /// Returns the offset below which closed segments are past local retention, or 0 if none is.
    /// Segments up to and including one with damage that no replica can repair also count as
    /// expired, since remote storage may still hold an intact copy.
    pub fn locally_expired_end(&self, now: Now, retention: Retention) -> i64 {
        let damaged = self.damage().filter(|damage| damage.has_no_copy).last();
        let damaged_end = damaged.map_or(0, |damage| damage.offsets.end);
        let mut is_expired = retention.expiry(self.size());
        let end_max = self
            .recovery_point
            .min(self.pending_replay_offset().unwrap_or(i64::MAX));
        let count = self.count_deletable(|segment, next, _| {
            let is_expired = is_expired(segment.size, segment.local_age_ms(now.wall));
            next <= end_max && (is_expired || segment.base_offset < damaged_end)
        });
        self.closed_segments()
            .take(count)
            .last()
            .map_or(0, |(offsets, _)| offsets.end)
    }

    /// Returns the offset from which the local log must be kept so that its producer state can be
    /// rebuilt after a repair. It is the first corrupt offset that the last rebuild skipped, where
    /// transaction markers may be hidden. Returns `None` if nothing needs to be kept.
    fn pending_replay_offset(&self) -> Option<i64> {
        let is_repairable = || self.damage().any(|damage| !damage.has_no_copy);
        let skipped = self.producers.skipped_offset()?;
        (self.producers.has_unknown_outcomes() || is_repairable()).then_some(skipped)
    }

    /// Deletes the local segments that are past local retention and already in remote storage,
    /// which has the offsets below `tiered_end`.
    pub fn delete_tiered_segments(
        &mut self,
        store: &mut S,
        now: Now,
        retention: Retention,
        tiered_end: i64,
    ) -> Result<(), LogError> {
        let end = tiered_end.min(self.locally_expired_end(now, retention));
        let count = self
            .closed_segments()
            .take_while(|(offsets, _)| offsets.end <= end)
            .count();
        if count == 0 {
            return Ok(());
        }
        let Some(kept) = self.segments.get(count) else {
            return Ok(());
        };

        // A snapshot that is missing can only be made from the segments before it.
        self.producers_at(store, kept.base_offset)?;
        let deleted: Vec<_> = self
            .segments
            .drain(..count)
            .map(|segment| segment.base_offset)
            .collect();
        self.high_watermark_position = None;
        self.delete_segments(store, now, &deleted)
    }

    /// Rolls the log's only segment if it is past local retention. Otherwise a log with few writes
    /// would never be uploaded to remote storage.
    pub fn roll_if_expired(
        &mut self,
        store: &mut S,
        now: Now,
        retention: Retention,
    ) -> Result<(), LogError> {
        match &self.segments[..] {
            [only]
                if only.size > 0
                    && retention.expiry(only.size)(only.size, only.local_age_ms(now.wall)) =>
            {
                self.roll(store, now, self.log_end_offset)
            }
            _ => Ok(()),
        }
    }

    /// Deletes all local segments, and restarts the log as a tiered one with the given leader
    /// epochs and producer state. Its end offset becomes the offset at which the snapshot
    /// `producers` was taken.
    pub fn restore(
        &mut self,
        store: &mut S,
        now: Now,
        epochs: LeaderEpochs,
        producers: ProducerState,
    ) -> Result<(), LogError> {
        let offset = producers.map_end_offset();
        self.delete_all(store, now, offset)?;
        self.reset_end_offset(offset);
        self.is_tiered = true;
        self.high_watermark = offset;
        self.producers = producers;
        self.last_snapshot_offset = self.log_start_offset;
        self.take_producer_snapshot(store)?;
        self.epochs.clear();
        self.prepend_epochs(store, epochs)?;

        // Last, so that a crash leaves an empty log or a whole one.
        self.segments
            .push(Segment::create(store, &self.dir, offset, now.wall)?);
        Ok(())
    }

    /// Extends the leader epoch cache backwards with `epochs`, which precede those of the local
    /// log, and rewrites the epoch file.
    pub fn prepend_epochs(
        &mut self,
        store: &mut S,
        mut epochs: LeaderEpochs,
    ) -> Result<(), LogError> {
        epochs.truncate_from_end(self.log_end_offset);
        for entry in self.epochs.entries() {
            epochs.assign(entry.epoch, entry.start_offset);
        }
        epochs.truncate_from_start(self.log_start_offset);
        self.epochs = epochs;
        self.write_epochs(store)
    }

    /// Returns the producer state at a segment's base offset. Rewrites a missing or broken
    /// snapshot.
    pub(super) fn producers_at(
        &mut self,
        store: &mut S,
        offset: i64,
    ) -> Result<ProducerState, LogError> {
        let newest = self.last_snapshot_offset;
        let mut producers = self.load_snapshot(store, offset)?;
        self.last_snapshot_offset = newest;
        let from = producers.map_end_offset();
        if from < offset {
            for (_, segment) in self
                .closed_segments()
                .filter(|(offsets, _)| from < offsets.end && offsets.end <= offset)
            {
                recovery::replay_producers(store, segment, &mut producers)
                    .map_err(|error| error.in_dir(&self.dir))?;
            }

            producers.set_map_end_offset(offset);
            let snapshot = self.encode_snapshot(&producers);
            store.write_replacing(&self.snapshot_path(offset), &snapshot)?;
            self.snapshots.insert(
                self.snapshots
                    .partition_point(|snapshot_offset| *snapshot_offset < offset),
                offset,
            );
            self.directory_changed = true;
        }
        Ok(producers)
    }

    /// Returns the path of the producer state snapshot for `offset`.
    pub(super) fn snapshot_path(&self, offset: i64) -> String {
        self.path(&with_offset(offset, SNAPSHOT_SUFFIX))
    }
}
