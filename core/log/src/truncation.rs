//! Truncates a log's end, for a follower with records that its leader lacks.

use std::io::IoSlice;

use ottla_base::time::Now;
use ottla_planted::Mutation;

use super::error::LogError;
use super::file_names::{LOG_SUFFIX, with_offset};
use super::log::Log;
use super::producer_state::ProducerState;
use super::recovery;
use super::segment::Segment;
use super::store::{LogStore, StoreError};

const COPY_BYTES: usize = 1 << 20;

impl<S: LogStore> Log<S> {
    /// Tells whether a power loss could still bring truncated records back. They would then lie
    /// beside those of later appends.
    pub fn has_unsynced_truncation(&self) -> bool {
        self.has_unsynced_truncation
    }

    /// Drops the records from `offset` on, and those that share a batch with it. Returns false if
    /// the log ends at or before `offset`; then only leader epochs without records are dropped.
    pub fn truncate_to(&mut self, store: &mut S, now: Now, offset: i64) -> Result<bool, LogError> {
        if offset >= self.log_end_offset {
            if self.epochs.truncate_from_end(self.log_end_offset)
                && self
                    .epochs_unwritten
                    .take_if(|oldest| *oldest >= self.log_end_offset)
                    .is_none()
            {
                self.write_epochs(store)?;
            }
            return Ok(false);
        }

        if self
            .segments
            .first()
            .is_none_or(|first| first.base_offset > offset)
        {
            // A higher log start would delete remote segments, should this replica ever lead.
            self.truncate_fully_and_start_at(store, now, offset.min(self.log_start_offset))?;
            return Ok(true);
        }

        let offset = self.run_skipping_damage(store, |log, store| {
            log.safe_truncation_offset(store, offset)
        })?;
        if offset < self.recovery_point {
            self.invalidate_recovery_point(store, self.recovery_point, Some(offset))?;
        }
        self.unsettled = true;
        self.has_unsynced_truncation = true;

        let keep = self
            .segments
            .partition_point(|segment| segment.base_offset <= offset);
        let deleted: Vec<_> = self
            .segments
            .drain(keep..)
            .map(|segment| segment.base_offset)
            .collect();
        self.delete_segments(store, now, &deleted)?;

        if let Some(active) = self.segments.last_mut() {
            let end = active
                .truncate_to(store, offset, now.wall)
                .map_err(|error| error.in_dir(&self.dir))?;
            // A batch that was cut in its middle is gone as a whole.
            self.recovery_point = self.recovery_point.min(end);
        }

        self.reset_end_offset(offset);
        self.log_start_offset = self.log_start_offset.min(offset);
        if self.epochs.truncate_from_end(offset) {
            self.write_epochs(store)?;
        }
        self.run_skipping_damage(store, Self::reload_producers)?;
        Ok(true)
    }

    /// Backs up the records from `offset` on into the new directory `dir`, before a truncation
    /// drops them. The backup may start slightly before `offset`.
    pub fn copy_from(&self, store: &mut S, offset: i64, dir: &str) -> Result<(), LogError> {
        store.create_dir(dir)?;
        for segment in self
            .segments
            .iter()
            .skip(self.segment_index(offset).unwrap_or(0))
        {
            let copy = store.create(&format!(
                "{dir}/{}",
                with_offset(segment.base_offset, LOG_SUFFIX)
            ))?;
            for start in (segment.position_before(store, offset)?..segment.size).step_by(COPY_BYTES)
            {
                let part = segment.slice(
                    store,
                    start..segment.size.min(start.saturating_add(COPY_BYTES as u64)),
                )?;
                let bytes = store.read_slice(&part)?;
                store.append(&copy, &[IoSlice::new(&bytes)])?;
            }
        }
        Ok(())
    }

    /// Returns the offset to truncate to: `offset`, or the start of the corrupt range that holds
    /// it. It also reads every batch header that the truncation will need. Undetected corruption
    /// thus causes an error before any file is changed.
    fn safe_truncation_offset(&self, store: &mut S, offset: i64) -> Result<i64, LogError> {
        let Some(segment) = self
            .segment_index(offset)
            .and_then(|index| self.segments.get(index))
        else {
            return Ok(offset);
        };
        let damage = segment
            .damage
            .iter()
            .find(|damage| damage.offsets.contains(&offset));
        let offset = damage.map_or(offset, |damage| damage.offsets.start);
        let last_indexed = segment
            .offset_index
            .lookup(store, offset.saturating_sub(1))?;
        segment.batch_at(store, 0)?;
        segment.find_from(store, last_indexed.position, offset)?;
        Ok(offset)
    }

    /// Runs `operation` in spite of corrupt batches, for work that cannot wait for a repair. If it
    /// fails on one, that segment's corrupt ranges are found and marked. The operation is then
    /// retried, and skips them.
    fn run_skipping_damage<T>(
        &mut self,
        store: &mut S,
        mut operation: impl FnMut(&mut Self, &mut S) -> Result<T, LogError>,
    ) -> Result<T, LogError> {
        loop {
            let error = match operation(self, store) {
                Err(error) => error.in_dir(&self.dir),
                done => return done,
            };
            match self.segment_named_by(&error) {
                Some(index) if self.check_segment(store, index, i64::MAX)? => {}
                _ => return Err(error),
            }
        }
    }

    /// Drops all records, and restarts the log at `offset`. Used by a follower that fell behind its
    /// leader's log start offset, and by a replica that begins with a snapshot.
    pub fn truncate_fully_and_start_at(
        &mut self,
        store: &mut S,
        now: Now,
        offset: i64,
    ) -> Result<(), LogError> {
        self.delete_all(store, now, offset)?;
        self.segments
            .push(Segment::create(store, &self.dir, offset, now.wall)?);
        self.log_start_offset = offset;
        self.reset_end_offset(offset);
        self.high_watermark = offset;
        self.epochs.clear();
        self.write_epochs(store)?;
        self.producers = ProducerState::starting_at(offset);
        self.last_snapshot_offset = offset;
        Ok(())
    }

    /// Deletes all segments and producer snapshots of a log that will go on at `next_offset`.
    pub(super) fn delete_all(
        &mut self,
        store: &mut S,
        now: Now,
        next_offset: i64,
    ) -> Result<(), LogError> {
        self.invalidate_recovery_point(store, self.recovery_point, Some(next_offset))?;
        let deleted: Vec<_> = self
            .segments
            .drain(..)
            .map(|segment| segment.base_offset)
            .collect();
        self.delete_segments(store, now, &deleted)?;
        self.remove_snapshots(store, |_| true)
    }

    /// Sets the log end offset after a truncation, and lowers dependent offsets such as the high
    /// watermark. Also invalidates cached read positions, and any flush or compaction in progress.
    pub(super) fn reset_end_offset(&mut self, offset: i64) {
        self.log_end_offset = offset;
        self.last_expiry.1 = self.last_expiry.1.min(offset);
        self.recovery_point = self.recovery_point.min(offset);
        self.high_watermark = self.high_watermark.min(offset);
        self.high_watermark_position = None;
        self.generation = self.generation.wrapping_add(1);
        self.flushing_up_to = 0;
        self.layout = self.layout.wrapping_add(1);

        let active_base_offset = self.active().map_or(offset, |active| active.base_offset);
        self.cleaned_up_to = self
            .cleaned_up_to
            .map(|cleaned| cleaned.min(active_base_offset));

        // This is a second line of defence, since every caller's `delete_segments` has set it too.
        self.directory_changed = true;
    }

    /// Rebuilds the producer state at the log's end from the newest snapshot and the later batches.
    fn reload_producers(&mut self, store: &mut S) -> Result<(), LogError> {
        let end = self.log_end_offset;
        let start = self.log_start_offset;
        self.remove_snapshots(store, |offset| offset > end || offset <= start)?;
        let mut producers = self.load_snapshot(store, end)?;
        producers.skipped = self
            .producers
            .skipped
            .filter(|skipped| skipped.first_offset < producers.map_end_offset());

        let from = self.segment_index(producers.map_end_offset()).unwrap_or(0);
        for segment in self.segments.iter().skip(from) {
            recovery::replay_producers(store, segment, &mut producers)
                .map_err(|error| error.in_dir(&self.dir))?;
        }

        producers.set_map_end_offset(end);
        producers.high_watermark_advanced(self.high_watermark);
        if let Some(offset) = producers.skipped_offset() {
            self.mark_damaged(store, offset)?;
        }
        self.producers = producers;
        self.take_producer_snapshot(store)
    }

    /// Loads the newest readable producer snapshot up to `end`, and removes broken ones. Without
    /// one, returns an empty state at the log start offset.
    pub(super) fn load_snapshot(
        &mut self,
        store: &mut S,
        end: i64,
    ) -> Result<ProducerState, LogError> {
        let candidates: Vec<_> = self
            .snapshots
            .iter()
            .copied()
            .filter(|offset| *offset <= end)
            .rev()
            .collect();

        for offset in candidates {
            let bytes = store.read(&self.snapshot_path(offset))?;
            if let Some(mut state) = super::producer_snapshot::decode(&bytes, offset) {
                self.last_snapshot_offset = offset;
                if self.config.planted.is(Mutation::SnapshotIgnored) {
                    state = ProducerState::starting_at(offset);
                }
                if self.may_be_compacted_at(self.log_start_offset) {
                    self.end_emptied_transactions(store, &mut state)?;
                }
                return Ok(state);
            }
            self.remove_snapshots(store, |snapshot| snapshot == offset)?;
        }

        self.last_snapshot_offset = self.log_start_offset;
        let mut state = ProducerState::starting_at(self.log_start_offset);
        self.seed_remote_transactions(store, &mut state)?;
        Ok(state)
    }

    /// Prepares `state` for a replay of the local log, by marking as open each transaction that
    /// began in tiered storage and was aborted in a local segment. Otherwise the replay would miss
    /// the transaction's start, and its remote records would not count as aborted.
    fn seed_remote_transactions(
        &self,
        store: &mut S,
        state: &mut ProducerState,
    ) -> Result<(), LogError> {
        let local_start = self.local_log_start_offset();
        if local_start <= self.log_start_offset {
            return Ok(());
        }

        let mut aborted = Vec::new();
        for segment in &self.segments {
            match segment.aborted(store) {
                // The index of an unsynced segment may be torn.
                Err(LogError::Corrupt { .. }) => break,
                entries => aborted.extend(entries?),
            }
        }

        aborted
            .retain(|entry| entry.first_offset < local_start && local_start <= entry.last_offset);
        state.set_open_transactions(
            aborted
                .iter()
                .map(|entry| (entry.first_offset, entry.producer_id)),
        );
        Ok(())
    }

    /// Deletes the producer state snapshots whose offsets `which` selects.
    pub(super) fn remove_snapshots(
        &mut self,
        store: &mut S,
        which: impl Fn(i64) -> bool,
    ) -> Result<(), LogError> {
        let (removed, kept): (Vec<i64>, Vec<i64>) =
            self.snapshots.iter().partition(|offset| which(**offset));
        self.snapshots = kept;
        for offset in removed {
            match store.remove(&self.snapshot_path(offset)) {
                Ok(()) | Err(StoreError::NotFound) => self.directory_changed = true,
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }
}
