//! The walk of a recovery: checks one batch after another, and cuts the log at a torn one.

use ottla_planted::Mutation;

use super::{Recovery, Truncation, ignore_no_space, last_batch};
use crate::error::LogError;
use crate::file_names::{self, LOG_SUFFIX};
use crate::scan::{self, Scan, ScanError, Scanned};
use crate::segment::Segment;
use crate::store::LogStore;

impl<S: LogStore> Recovery<S> {
    /// Checks about `budget` bytes of batches. Returns `true` once no segment is left to check.
    pub(super) fn scan_within_budget(
        &mut self,
        store: &mut S,
        budget: u64,
    ) -> Result<bool, LogError> {
        let mut walked = 0_u64;
        while walked < budget {
            if self.scan.is_none() && !self.begin_segment(store)? {
                return Ok(true);
            }
            walked = walked.saturating_add(self.scan_next_batch(store)?);
        }
        Ok(false)
    }

    /// Returns the first offset missing between the previous segment and the one being recovered,
    /// if any. A power loss may have cut off the previous segment's tail, though compaction also
    /// leaves gaps. Gaps below the recovery point are ignored, since that data was synced.
    fn gap_start(&self) -> Option<i64> {
        let before = self.current.checked_sub(1)?;
        let next = self.log.segments.get(self.current)?;
        let was_read = self.whole.get(before).copied().unwrap_or(false);
        let is_gap = was_read
            && !self.options.config.planted.is(Mutation::GapOverlooked)
            && !self.options.clean_shutdown
            && self.next_offset < next.base_offset
            && self.next_offset >= self.options.recovery_point;
        is_gap.then_some(self.next_offset)
    }

    /// Prepares to scan the segment that log recovery has reached. Returns false if no segment is
    /// left, or if the log has been truncated because of an offset gap before this segment.
    fn begin_segment(&mut self, store: &mut S) -> Result<bool, LogError> {
        let gap = self.gap_start();
        if self.log.may_be_compacted_at(self.next_offset) {
            self.report.doubtful_from = self.report.doubtful_from.or(gap);
        } else if let Some(offset) = gap {
            self.current = self.current.saturating_sub(1);
            let previous = self.log.segments.get(self.current);
            let end = previous.map_or(0, |segment| segment.size);
            let reason = format!("the next segment does not begin with offset {offset}");
            self.truncate_at(store, end, reason)?;
            return Ok(false);
        }

        if self.checked_from.is_some_and(|first| self.current >= first) {
            if self.options.clean_shutdown {
                // The log's end is known, so even a bad last batch is no torn write.
                self.log.log_end_offset = self.options.recovery_point;
                self.repairable_below = self.options.recovery_point;
            }
            self.log
                .check_segment(store, self.current, self.repairable_below)?;
        }

        let planted = self.options.config.planted;
        let is_among_last_two = self.current.saturating_add(2) >= self.log.segments.len();
        let (Some(segment), Some(whole)) = (
            self.log.segments.get_mut(self.current),
            self.whole.get(self.current),
        ) else {
            return Ok(false);
        };

        let base_offset = segment.base_offset;
        let mut position = 0;
        self.next_offset = base_offset;
        self.unconfirmed_from = None;
        if *whole {
            if !planted.is(Mutation::IndexNotRebuilt) {
                segment.reset_indexes(store)?;
            }

            // If recovery has restarted, this holds the entries that its first attempt truncated.
            let kept = &mut self.outcomes.aborted;
            kept.retain(|aborted| aborted.last_offset >= base_offset);
            if kept.is_empty() && self.repairable_below > 0 {
                *kept = segment.aborted(store).unwrap_or_default();
            }
            if !planted.is(Mutation::TxnIndexNotCut) {
                segment.truncate_txn_index(store, i64::MIN)?;
            }
        } else {
            let first = segment
                .find(store, self.producers.map_end_offset())
                .map_err(|error| error.in_dir(&self.log.dir))?;
            position = first.map_or(segment.size, |first| first.position);
        }

        if self.producers.map_end_offset() <= base_offset {
            self.producers.set_map_end_offset(base_offset);
            // The last two segments each get a producer snapshot, so that losing the tail once does
            // not force a replay of the whole log.
            if is_among_last_two && base_offset > self.log.log_start_offset {
                ignore_no_space(self.take_producer_snapshot(store))?;
            }
        }
        self.scan = Some(Scan::starting_at(position));
        Ok(true)
    }

    /// Writes a snapshot of the producer state that recovery has built so far.
    fn take_producer_snapshot(&mut self, store: &mut S) -> Result<(), LogError> {
        // The log snapshots its own state, which is empty until recovery has finished.
        std::mem::swap(&mut self.log.producers, &mut self.producers);
        let taken = self.log.take_producer_snapshot(store);
        std::mem::swap(&mut self.log.producers, &mut self.producers);
        taken
    }

    /// Advances log recovery by one batch, or finishes the current segment if no batch is left.
    /// Returns the number of bytes scanned.
    fn scan_next_batch(&mut self, store: &mut S) -> Result<u64, LogError> {
        let planted = self.options.config.planted;
        let whole = self.whole.get(self.current).copied().unwrap_or(false);
        let is_last = self.current.saturating_add(1) == self.log.segments.len();
        let end_offset = self.log.segment_end(self.current);
        let is_repairable = self.may_have_repairable_damage();
        let may_be_compacted = self.log.may_be_compacted_at(self.next_offset);
        let epoch_max = self.log.written_epoch_at(end_offset);
        let (Some(scan), Some(segment)) = (&mut self.scan, self.log.segments.get_mut(self.current))
        else {
            return Ok(0);
        };

        if let Some(damage) = segment.damage_at(scan.position).cloned() {
            self.next_offset = damage.offsets.end;
            scan.position = damage.positions.end;
            self.outcomes.skip(
                store,
                &mut self.log,
                self.current,
                &damage.offsets,
                &mut self.producers,
            )?;
            return Ok(0);
        }

        let position = scan.position;
        let checks_crc = whole && !planted.is(Mutation::RecoveryIgnoresChecksum);
        let mut next = scan.next(store, segment, checks_crc);

        // No checksum covers a batch's base offset and leader epoch.
        if let Ok(Some(scanned)) = &next {
            let header = scanned.batch.header;
            if whole && !has_valid_offsets(scanned, segment, self.next_offset) {
                let reason = format!(
                    "offset {} cannot follow, {} does",
                    header.base_offset, self.next_offset
                );
                next = Err(ScanError::Torn(reason));
            } else if is_repairable && header.last_offset() >= end_offset {
                let reason = "the batch reaches into the next segment";
                next = Err(ScanError::Torn(reason.to_owned()));
            } else if is_repairable && header.partition_leader_epoch > epoch_max {
                let reason = "the batch has an unknown leader epoch";
                next = Err(ScanError::Torn(reason.to_owned()));
            }
        }
        let is_torn = matches!(next, Err(ScanError::Torn(_)));
        let header = match &next {
            Ok(Some(scanned)) => Some(scanned.batch.header),
            Ok(None) | Err(_) => None,
        };

        // If the header of the last synced batch can be repaired, the batch is read again.
        let synced = self.next_offset..self.options.recovery_point;
        let passes_synced_end = header.is_some_and(|header| header.next_offset() > synced.end);
        if (is_torn || passes_synced_end)
            && whole
            && is_last
            && synced.start < self.repairable_below
            && last_batch::repair_header(store, segment, position, synced)?
        {
            self.scan = Some(Scan::starting_at(position));
            return Ok(0);
        }

        // Damage among unsynced records is marked, and the next call steps over it.
        let is_out_of_place =
            is_torn || header.is_some_and(|header| header.base_offset != self.next_offset);
        let is_unsynced = whole && !self.options.clean_shutdown && !is_repairable;
        let may_keep_damage = self.options.has_others || self.tolerated.unsynced_damage;
        if is_out_of_place && is_unsynced && may_keep_damage {
            // Only another replica can make up for the log's last batch, and a valid one may follow
            // a gap.
            let keeps_last = self.options.has_others && (next.is_err() || !may_be_compacted);
            let may_end_segment = |offset| {
                if is_last {
                    keeps_last
                } else {
                    offset == end_offset
                }
            };
            if segment.record_if_corrupted(store, position, self.next_offset, may_end_segment)? {
                self.scan = Some(Scan::starting_at(position));
                return Ok(0);
            }
        }

        match next {
            Ok(Some(scanned)) => {
                if planted.is(Mutation::RecoveryDropsLastBatch)
                    && is_last
                    && segment.size == self.scan.as_ref().map_or(0, |scan| scan.position)
                {
                    self.truncate_at(store, position, "planted".to_owned())?;
                    return Ok(0);
                }

                let has_gap = whole && scanned.batch.header.base_offset > self.next_offset;
                self.unconfirmed_from = has_gap.then_some(self.next_offset);
                self.next_offset = scanned.batch.header.next_offset();
                self.apply_batch(store, &scanned, whole)?;
                let size = scanned.batch.header.size_in_bytes() as u64;
                self.report.scanned_bytes = self.report.scanned_bytes.saturating_add(size);
                Ok(size)
            }
            Ok(None) => {
                if whole && !is_last {
                    segment.write_out_indexes(store, true)?;
                }

                let has_gap = self.next_offset.max(self.producers.map_end_offset()) < end_offset
                    && end_offset <= self.repairable_below;
                if has_gap && self.options.has_others && !may_be_compacted {
                    segment.is_suspect = true;
                    let gap = self.next_offset..end_offset;
                    self.producers
                        .skip(&gap, self.producers.first_undecided_offset());
                }

                self.scan = None;
                self.current = self.current.saturating_add(1);
                Ok(0)
            }
            Err(ScanError::Torn(reason)) if is_unsynced => {
                // A sole replica must not drop synced records that follow the damage.
                let is_only_copy = !self.options.has_others;
                let was_synced = self.next_offset < self.options.recovery_point;
                if is_only_copy && was_synced && self.continues_after(store, position)? {
                    return Err(self.corruption_error(ScanError::Torn(reason), position));
                }
                self.truncate_at(store, position, reason)?;
                Ok(0)
            }
            Err(error) => Err(self.corruption_error(error, position)),
        }
    }

    /// Tells whether the damage at `position` is in the middle of the log. If so, recovery must not
    /// drop the later records as a torn tail.
    fn continues_after(&self, store: &mut S, position: u64) -> Result<bool, LogError> {
        let mut from_here = self.log.segments.iter().skip(self.current);
        let Some(segment) = from_here.next() else {
            return Ok(false);
        };
        if from_here.any(|later| later.size > 0) {
            return Ok(true);
        }

        let continues = scan::continues_after(store, segment, position, self.next_offset)?;
        Ok(continues)
    }

    /// Converts a scan error into a log error for `position` in the current segment.
    fn corruption_error(&self, error: ScanError, position: u64) -> LogError {
        match self.log.segments.get(self.current) {
            Some(segment) => error.at(segment, position).in_dir(&self.log.dir),
            None => LogError::InvalidRecords("there is no such segment".to_owned()),
        }
    }

    /// Replays a valid batch into the producer state during recovery. If its segment is being
    /// scanned in full (`whole`), the batch is also added to the indexes and the leader epoch
    /// cache.
    fn apply_batch(
        &mut self,
        store: &mut S,
        scanned: &Scanned,
        whole: bool,
    ) -> Result<(), LogError> {
        let header = &scanned.batch.header;
        let planted = self.options.config.planted;
        let Some(segment) = self.log.segments.get_mut(self.current) else {
            return Ok(());
        };

        if whole {
            segment.offset_index.reserve(store)?;
            segment.time_index.reserve(store)?;
            if !planted.is(Mutation::IndexNotRebuilt) {
                segment.index_batch(&scanned.batch, self.log.config.index_interval_bytes);
            }
            if planted.is(Mutation::TimeIndexNotRebuilt) {
                segment.time_index.clear(store)?;
                segment.newest = segment.time_index.last();
            }

            let epoch = header.partition_leader_epoch;
            let is_newer = self
                .log
                .epochs
                .latest_epoch()
                .is_none_or(|latest| epoch > latest);
            if is_newer && self.log.epochs.assign(epoch, header.base_offset) {
                // The file is written at the end, so that an interrupted recovery leaves no partial
                // list of epochs for the next one to trust.
                self.log.epochs_unwritten.get_or_insert(header.base_offset);
            }
        }

        // Without a snapshot the state begins at the log start offset, which may lie in a batch.
        let is_in_snapshot = header.last_offset() < self.producers.map_end_offset();
        if is_in_snapshot || planted.is(Mutation::RecoveryForgetsProducers) {
            return Ok(());
        }

        if let Some(aborted) = self.producers.replay(header, scanned.marker.as_ref())
            && whole
            && !planted.is(Mutation::TxnIndexNotRebuilt)
            && let Some(segment) = self.log.segments.get_mut(self.current)
        {
            segment.append_aborted(store, &self.log.dir, "", aborted)?;
        }
        Ok(())
    }

    /// Truncates the current segment at `position`, deletes all later segments, and reports the
    /// cut.
    fn truncate_at(
        &mut self,
        store: &mut S,
        position: u64,
        reason: String,
    ) -> Result<(), LogError> {
        self.log
            .invalidate_recovery_point(store, self.checkpointed, None)?;
        let Some(segment) = self.log.segments.get_mut(self.current) else {
            return Ok(());
        };
        let mut bytes = segment.size.saturating_sub(position);
        if !self.options.config.planted.is(Mutation::TornTailKept) {
            store.truncate(&segment.log, position)?;
        }

        segment.size = position;
        segment
            .blocks
            .retain(|block| block.positions.end <= position);
        segment
            .damage
            .retain(|damage| damage.positions.end <= position);

        // Until this file is synced, a power loss can bring the truncated bytes back.
        self.log.recovery_point = self.log.recovery_point.min(segment.base_offset);
        let name = file_names::with_offset(segment.base_offset, LOG_SUFFIX);
        let path = format!("{}/{name}", self.log.dir);

        let keep = self.current.saturating_add(1);
        let removed: Vec<_> = self.log.segments.drain(keep..).collect();
        self.whole.truncate(keep);
        for segment in &removed {
            bytes = bytes.saturating_add(segment.size);
            for name in Segment::<S::File>::file_names(segment.base_offset) {
                self.log.remove_file(store, &name)?;
            }
        }

        self.report.truncation = Some(Truncation {
            path,
            position,
            reason,
            bytes,
        });
        self.scan = None;
        self.current = keep;
        Ok(())
    }
}

/// Tells whether a batch begins at or after `next_offset`, and its offsets fit the segment.
fn has_valid_offsets<F: Clone>(scanned: &Scanned, segment: &Segment<F>, next_offset: i64) -> bool {
    let header = &scanned.batch.header;
    header.base_offset >= next_offset && segment.fits(header.last_offset())
}
