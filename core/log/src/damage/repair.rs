//! Repairs one segment with the batches of other replicas.
//!
//! A repair checks the segment, and gathers a patch for each damaged range. It then writes a new
//! file with the segment's own valid batches and the patches, and has it synced. Only then does it
//! rename that file over the old one. The bytes of a range that no replica could supply are carried
//! over unchanged, and those that are replaced are kept in a file beside the segment.

use std::collections::VecDeque;
use std::io::IoSlice;
use std::ops::Range;

use bytes::Bytes;
use ottla_base::time::Now;

use super::base_offsets::Correction;
use super::{BatchCheck, Damage};
use crate::file_names::{
    DAMAGED_FILE, DIRTY_FILE, LEADER_EPOCH_CHECKPOINT, SET_ASIDE_SUFFIX, with_offset,
};
use crate::scan::Scan;
use crate::segment::BatchAt;
use crate::{AbortedTxn, Log, LogError, LogStore, ProducerState, Segment, recovery};
use ottla_record::crc::{CrcAlgorithm, checksum};
use ottla_record::{Batch, batches};

/// The bytes that one step checks or copies.
const STEP_BYTES: u64 = 1 << 20;
/// The memory for patches. Larger damage takes several repairs.
const PATCH_BYTES_MAX: usize = 64 << 20;
/// Ends the names of the new files. An opening removes such files.
const NEW_SUFFIX: &str = ".tmp";

/// The repair of one corrupt segment with batches from other replicas. It runs in steps, so that
/// the log is served in between.
#[derive(Clone, Debug)]
pub struct Repair<S: LogStore> {
    base_offset: i64,
    generation: u32,
    /// One for each damaged range, in the order of the file, and one for a gap behind the segment.
    patches: VecDeque<Patch>,
    patch_bytes: usize,
    /// The wrong base offsets that need no other replica.
    corrections: Vec<Correction>,
    /// The files that keep the replaced bytes, one for each range.
    kept: Vec<S::File>,
    stage: Stage<S::File>,
}

/// The result of [`Repair::step`].
#[derive(Clone, Debug)]
pub enum RepairStep<F> {
    Worked,
    /// The batches from this offset on are needed. Call [`Repair::supply`] or [`Repair::skip`].
    Needs(i64),
    /// These files and the log's directory must be synced before the next step.
    Sync(Vec<F>),
    /// The repair has ended. Ranges that were skipped are still damaged.
    Done,
}

/// The stage of a segment's repair: checking it, gathering batches from other replicas, writing the
/// new segment, or swapping it in.
#[derive(Clone, Debug)]
enum Stage<F> {
    Checking(BatchCheck),
    /// The index of the patch that is being gathered.
    Gathering(usize),
    /// The new segment, and the position in the old one up to which it is written.
    Writing(Segment<F>, u64),
    Written(Segment<F>),
    Swapped,
}

/// The batches gathered from other replicas to replace one damaged range.
#[derive(Clone, Debug)]
struct Patch {
    batches: Vec<Batch>,
    /// The damage, with those of its offsets that `batches` do not cover yet.
    rest: Damage,
}

impl<S: LogStore> Repair<S> {
    /// Starts repairing the first segment that is damaged or suspected to be, among those whose
    /// base offset is at least `from`. Returns `None` if there is nothing to repair.
    pub fn start(
        store: &mut S,
        log: &mut Log<S>,
        now: Now,
        from: i64,
    ) -> Result<Option<Self>, LogError> {
        let mut segments = log.segments.iter().enumerate();
        let Some((index, segment)) =
            segments.find(|(_, segment)| segment.base_offset >= from && segment.needs_repair())
        else {
            return Ok(None);
        };
        let repair = Self {
            base_offset: segment.base_offset,
            generation: log.generation,
            patches: empty_patches(log, index),
            patch_bytes: 0,
            corrections: Vec::new(),
            kept: Vec::new(),
            stage: if segment.is_suspect {
                Stage::Checking(log.begin_check(index))
            } else {
                Stage::Gathering(0)
            },
        };

        if index.saturating_add(1) == log.segments.len() {
            let is_empty = segment.base_offset == log.log_end_offset;
            // The segment must not grow while it is copied. Rolling an empty one replaces it.
            log.roll(store, now, log.log_end_offset)?;
            if is_empty {
                return Ok(None);
            }
        }
        Ok(Some(repair))
    }

    /// Returns the base offset of the segment under repair.
    pub fn base_offset(&self) -> i64 {
        self.base_offset
    }

    /// Advances the repair of a damaged segment by a bounded amount of work, and returns what the
    /// caller must do next. After an error, call [`Repair::abandon`].
    pub fn step(
        &mut self,
        store: &mut S,
        log: &mut Log<S>,
        now: Now,
    ) -> Result<RepairStep<S::File>, LogError> {
        let Some((index, segment)) = self.segment(log) else {
            self.abandon(store, log)?;
            return Ok(RepairStep::Done);
        };
        match &mut self.stage {
            Stage::Checking(check) => {
                let from = check.position();
                let until = from.saturating_add(STEP_BYTES);
                let is_done =
                    check.advance(until, &mut |range| segment.read_range(store, range))?;
                self.corrections
                    .extend(segment.corrections(store, from..check.position())?);

                if is_done {
                    let found = check.clone().finish();
                    self.corrections.retain(|wrong| {
                        !found
                            .iter()
                            .any(|damage| damage.positions.contains(&wrong.position))
                    });
                    log.set_damage(index, found);
                    self.patches = empty_patches(log, index);
                    self.patches.extend(gap_patch(store, log, index)?);
                    self.stage = Stage::Gathering(0);
                }
            }
            Stage::Gathering(current) => {
                let has_room = self.patch_bytes < PATCH_BYTES_MAX;
                let patch = if has_room {
                    self.patches.get(*current)
                } else {
                    None
                };
                match patch {
                    Some(patch)
                        if patch.is_for_gap() && segment.size > 0 && !patch.batches.is_empty() =>
                    {
                        // A gap may be as large as many segments, so it gets files of its own.
                        let base_offset =
                            patch.batches.first().map_or(0, |batch| batch.base_offset);
                        let mut empty = Segment::create(store, &log.dir, base_offset, now.wall)?;
                        empty.is_suspect = true;
                        log.segments.insert(index.saturating_add(1), empty);
                        log.forget_positions();
                        return Ok(RepairStep::Done);
                    }
                    Some(patch) if patch.rest.offsets.is_empty() => {
                        *current = current.saturating_add(1);
                    }
                    Some(patch) => return Ok(RepairStep::Needs(patch.rest.offsets.start)),
                    None if self.would_improve(segment) || log.is_replay_due() => {
                        log.learn_epochs_of(store, &self.patches)?;
                        let new = Segment::create_with_suffix(
                            store,
                            &log.dir,
                            self.base_offset,
                            NEW_SUFFIX,
                            now.wall,
                        )?;
                        self.stage = Stage::Writing(new, 0);
                    }
                    None => return Ok(RepairStep::Done),
                }
            }
            Stage::Writing(new, position) if *position < segment.size => {
                let interval = log.config.index_interval_bytes;
                self.patches
                    .pop_front_if(|patch| patch.rest.positions.end <= *position);
                *position = match self
                    .patches
                    .front_mut()
                    .filter(|patch| patch.rest.positions.contains(position))
                {
                    Some(patch) if patch.rest.offsets.is_empty() => {
                        patch.write_batches(store, new, interval)?;
                        patch.keep_replaced(store, log, segment, *position, &mut self.kept)?
                    }
                    Some(patch) => patch.write(store, segment, *position, new, interval)?,
                    None => {
                        copy_batches(store, segment, *position, &self.corrections, new, interval)?
                    }
                };
            }
            Stage::Writing(new, _) => {
                if let Some(gap) = self.patches.back_mut().filter(|patch| patch.is_for_gap()) {
                    gap.write_batches(store, new, log.config.index_interval_bytes)?;
                    new.is_suspect = !gap.rest.offsets.is_empty() && !gap.rest.has_no_copy;
                }
                new.write_out_indexes(store, true)?;
                let mut files: Vec<_> = new.files().chain(self.kept.drain(..)).collect();
                if log.epochs_changed {
                    files.push(store.open(&log.path(LEADER_EPOCH_CHECKPOINT))?);
                }
                self.stage = Stage::Written(new.clone());
                return Ok(RepairStep::Sync(files));
            }
            Stage::Written(new) => {
                let swapped = log.swap_and_replay(store, index, new.clone());
                self.stage = Stage::Swapped;
                return swapped.map(RepairStep::Sync).map_err(|error| match error {
                    LogError::Store(error) => LogError::HalfDone(error),
                    error => error,
                });
            }
            Stage::Swapped => {
                if log.producers.skipped_offset().is_none() {
                    log.remove_file(store, DAMAGED_FILE)?;
                }
                return Ok(RepairStep::Done);
            }
        }
        Ok(RepairStep::Worked)
    }

    /// Takes another replica's records from the needed offset on. Returns true if they were of use.
    ///
    /// `aborted` has the producer id and first offset of each transaction that was aborted among
    /// them. Below `committed` they are known to be the leader's. Others count only if this log has
    /// the same leader epoch at their offset.
    pub fn supply(
        &mut self,
        store: &mut S,
        log: &Log<S>,
        records: &Bytes,
        mut aborted: Vec<(i64, i64)>,
        committed: i64,
    ) -> Result<bool, LogError> {
        let (Some((index, _)), Stage::Gathering(current)) = (self.segment(log), &self.stage) else {
            return Ok(false);
        };
        let Some(patch) = self.patches.get_mut(*current) else {
            return Ok(false);
        };
        let Range { start, end } = patch.rest.offsets;

        // The cleaner may have removed an aborted transaction here together with its index entry.
        // Its batches would come back as committed ones.
        let indexed = log.aborted_between(store, index, start, end)?;
        let was_cleaned = |batch: &Batch| {
            log.may_be_compacted_at(batch.base_offset)
                && log.producers.skipped_offset().is_none()
                && batch.base_offset < log.last_stable_offset()
                && !indexed.iter().any(|known| {
                    known.producer_id == batch.producer_id
                        && (known.first_offset..known.last_offset).contains(&batch.base_offset)
                })
        };

        // A copy, since the patch outlives the response's frame.
        for batch in batches(&Bytes::copy_from_slice(records)).map_while(Result::ok) {
            let epoch = log.epochs.epoch_for_offset(batch.last_offset());
            let is_ours = batch.next_offset() <= committed
                || epoch.is_none_or(|epoch| epoch == batch.partition_leader_epoch);
            let needed = patch.rest.offsets.start;
            let leaves_gap = batch.base_offset > needed && !log.may_be_compacted_at(needed);
            if !is_ours || leaves_gap || batch.check_crc().is_err() {
                break;
            }
            if batch.base_offset >= end {
                patch.rest.offsets.start = end;
                break;
            }

            // DeleteRecords may have put the log's start inside the first batch.
            let follows = batch.base_offset >= needed
                || (needed == log.log_start_offset && batch.base_offset >= self.base_offset);
            if !follows || !patch.rest.offsets.contains(&batch.last_offset()) {
                break;
            }

            patch.rest.offsets.start = batch.next_offset();
            patch.rest.has_no_copy = false;
            let holds_batch = |&(producer_id, first_offset): &(i64, i64)| {
                producer_id == batch.producer_id && first_offset <= batch.base_offset
            };
            if batch.is_control() {
                aborted.retain(|transaction| !holds_batch(transaction));
            } else if aborted.iter().any(holds_batch) && was_cleaned(&batch) {
                continue;
            }
            self.patch_bytes = self.patch_bytes.saturating_add(batch.size_in_bytes());
            patch.batches.push(batch);
        }

        log.restore_abort_markers(
            store,
            &indexed,
            start..patch.rest.offsets.start,
            &mut patch.batches,
        )?;
        Ok(patch.rest.offsets.start > start)
    }

    /// Gives up repairing the current damaged range of the log from other replicas, and moves on to
    /// the next range. `has_no_copy` says that every other replica has responded, and none can
    /// supply those records.
    pub fn skip(&mut self, log: &mut Log<S>, has_no_copy: bool) {
        let index = self.segment(log).map(|(index, _)| index);
        let Stage::Gathering(current) = &mut self.stage else {
            return;
        };
        let segment = index.and_then(|index| log.segments.get_mut(index));
        if let Some((segment, patch)) = segment.zip(self.patches.get_mut(*current)) {
            patch.rest.has_no_copy |= has_no_copy;
            match segment.damage.get_mut(*current) {
                Some(known) => {
                    known.has_no_copy = patch.rest.has_no_copy && patch.batches.is_empty();
                }
                None if has_no_copy => segment.is_gap_accepted = true,
                None => segment.is_suspect = true,
            }
        }
        *current = current.saturating_add(1);
    }

    /// Abandons the repair by removing the files of its unfinished replacement segment.
    pub fn abandon(&self, store: &mut S, log: &Log<S>) -> Result<(), LogError> {
        for name in Segment::<S::File>::file_names(self.base_offset) {
            log.remove_file(store, &format!("{name}{NEW_SUFFIX}"))?;
        }
        Ok(())
    }

    /// Returns the segment under repair, with its index in the log. Returns `None` if retention has
    /// deleted it, or the log has been truncated since the repair began.
    fn segment<'a>(&self, log: &'a Log<S>) -> Option<(usize, &'a Segment<S::File>)> {
        if log.generation != self.generation {
            return None;
        }
        let index = log.segment_index(self.base_offset)?;
        let segment = log
            .segments
            .get(index)
            .filter(|segment| segment.base_offset == self.base_offset)?;
        Some((index, segment))
    }

    /// Returns whether rewriting the segment would mend an index, a header or a damaged range.
    fn would_improve(&self, segment: &Segment<S::File>) -> bool {
        // If all batches are valid, an index has misled the read that failed. A rewrite rebuilds
        // it.
        let has_bad_index = !segment.needs_repair() && !segment.is_rewritten;
        has_bad_index
            || !self.corrections.is_empty()
            || self
                .patches
                .iter()
                .any(|patch| !patch.batches.is_empty() || patch.rest.offsets.is_empty())
    }
}

/// Creates an empty patch for each damaged range of the segment at `index`, to be filled with other
/// replicas' batches. Offsets below the log start need none.
fn empty_patches<S: LogStore>(log: &Log<S>, index: usize) -> VecDeque<Patch> {
    let damage = log
        .segments
        .get(index)
        .into_iter()
        .flat_map(|segment| segment.damage.clone());
    let patch = |mut rest: Damage| {
        rest.offsets.start = rest.offsets.start.max(log.log_start_offset);
        Patch {
            batches: Vec::new(),
            rest,
        }
    };
    damage.map(patch).collect()
}

/// Prepares to repair offsets that are missing after the segment at `index`. Returns an empty
/// `Patch`, to be filled with batches from other replicas. Returns `None` if there is no gap, or
/// the gap is not due to damage.
fn gap_patch<S: LogStore>(
    store: &mut S,
    log: &Log<S>,
    index: usize,
) -> Result<Option<Patch>, LogError> {
    let Some(segment) = log.segments.get(index) else {
        return Ok(None);
    };
    let gap = match log.unexplained_gap(store, segment.base_offset) {
        // The offset index is wrong, and is rebuilt first.
        Err(LogError::Corrupt { .. }) => None,
        gap => gap?,
    };
    let positions = segment.size..segment.size;
    Ok(gap.map(|offsets| Patch {
        batches: Vec::new(),
        rest: Damage {
            positions,
            offsets,
            has_no_copy: false,
        },
    }))
}

impl Patch {
    /// Returns whether this repair of the log fills in missing offsets, rather than replacing
    /// damaged bytes.
    fn is_for_gap(&self) -> bool {
        self.rest.positions.is_empty()
    }

    /// Appends the batches fetched from other replicas to the segment `new`, and removes them from
    /// the patch.
    fn write_batches<S: LogStore>(
        &mut self,
        store: &mut S,
        new: &mut Segment<S::File>,
        index_interval_bytes: u64,
    ) -> Result<(), LogError> {
        for batch in std::mem::take(&mut self.batches) {
            new.append(
                store,
                &[IoSlice::new(batch.bytes())],
                &[*batch.header()],
                index_interval_bytes,
                0,
            )?;
        }
        Ok(())
    }

    /// Copies some of the replaced bytes of `old` to a file of their own, the last in `kept`.
    /// Returns the byte position in `old` at which to continue.
    fn keep_replaced<S: LogStore>(
        &self,
        store: &mut S,
        log: &Log<S>,
        old: &Segment<S::File>,
        position: u64,
        kept: &mut Vec<S::File>,
    ) -> Result<u64, LogError> {
        let until = self
            .rest
            .positions
            .end
            .min(position.saturating_add(STEP_BYTES));
        let bytes = old.read_range(store, position..until)?;

        if position == self.rest.positions.start {
            // A repair that begins again finds the same name, and other damage does not.
            let crc = checksum(CrcAlgorithm::Crc32Iscsi, &bytes);
            let name = with_offset(
                old.base_offset,
                &format!(".{position}-{crc:08x}{SET_ASIDE_SUFFIX}"),
            );
            log.remove_file(store, &name)?;
            kept.push(store.create(&log.path(&name))?);
        }

        if let Some(file) = kept.last() {
            store.append(file, &[IoSlice::new(&bytes)])?;
        }
        Ok(until)
    }

    /// Writes a damaged range of the segment `old` into `new`, when other replicas could not supply
    /// all of its offsets: first the batches that they did supply, and then the damaged bytes.
    /// Returns the byte position in `old` at which to continue.
    fn write<S: LogStore>(
        &mut self,
        store: &mut S,
        old: &Segment<S::File>,
        position: u64,
        new: &mut Segment<S::File>,
        index_interval_bytes: u64,
    ) -> Result<u64, LogError> {
        self.write_batches(store, new, index_interval_bytes)?;
        let Range { start, end } = self.rest.positions;
        if position == start {
            let positions = new.size..new.size.saturating_add(end.saturating_sub(start));
            new.damage.push(Damage {
                positions,
                ..self.rest.clone()
            });
        }

        let until = end.min(position.saturating_add(STEP_BYTES));
        let bytes = old.read_range(store, position..until)?;
        store.append(&new.log, &[IoSlice::new(&bytes)])?;
        new.size = new.size.saturating_add(bytes.len() as u64);
        Ok(until)
    }
}

/// Copies about `STEP_BYTES` of valid batches from `position` in `old` to `new`, fixing the base
/// offsets in `corrections`. Stops early at damage. Returns the position after the copied batches.
fn copy_batches<S: LogStore>(
    store: &mut S,
    old: &Segment<S::File>,
    position: u64,
    corrections: &[Correction],
    new: &mut Segment<S::File>,
    index_interval_bytes: u64,
) -> Result<u64, LogError> {
    let mut scan = Scan::starting_at(position);
    let mut headers = Vec::new();
    while scan.position < position.saturating_add(STEP_BYTES)
        && old.damage_at(scan.position).is_none()
    {
        let Some(scanned) = scan
            .next(store, old, true)
            .map_err(|error| error.at(old, scan.position))?
        else {
            break;
        };
        let mut header = scanned.batch.header;
        if let Some(correction) = corrections
            .iter()
            .find(|wrong| wrong.position == scanned.batch.position)
        {
            header.base_offset = correction.base_offset;
        }
        headers.push(header);
    }

    let mut bytes = Vec::from(old.read_range(store, position..scan.position)?);
    for correction in corrections {
        let index = correction
            .position
            .checked_sub(position)
            .and_then(|index| usize::try_from(index).ok());
        if let Some(field) = index.and_then(|index| bytes.get_mut(index..)?.first_chunk_mut()) {
            *field = correction.base_offset.to_be_bytes();
        }
    }

    new.append(
        store,
        &[IoSlice::new(&bytes)],
        &headers,
        index_interval_bytes,
        0,
    )?;
    Ok(scan.position)
}

impl<S: LogStore> Log<S> {
    /// Tells whether the log should now be replayed to rebuild its producer state. That is so if
    /// damaged batches were skipped when the state was built, and no repair is outstanding any
    /// more.
    fn is_replay_due(&self) -> bool {
        self.producers.skipped_offset().is_some() && !self.needs_repair()
    }

    /// Adds the leader epochs that begin in the batches fetched for a repair. They may be missing
    /// if recovery rebuilt the epochs from the damaged log. Without them, followers would truncate
    /// too little.
    fn learn_epochs_of(
        &mut self,
        store: &mut S,
        patches: &VecDeque<Patch>,
    ) -> Result<(), LogError> {
        let mut has_changed = false;
        for batch in patches.iter().flat_map(|patch| &patch.batches) {
            let offset = batch.base_offset.max(self.log_start_offset);
            has_changed |= self.epochs.insert(batch.partition_leader_epoch, offset);
        }
        if has_changed {
            self.write_epochs(store)
        } else {
            Ok(())
        }
    }

    /// Replaces the segment at `index` with its repaired copy, `new`. Where needed, replays batches
    /// to rebuild the aborted transaction indexes and the producer state. Returns the changed
    /// files, apart from those of `new`.
    fn swap_and_replay(
        &mut self,
        store: &mut S,
        index: usize,
        new: Segment<S::File>,
    ) -> Result<Vec<S::File>, LogError> {
        // Without bad batches, the fault was a gap or an index, maybe that of aborted transactions.
        let rebuilds_index = self
            .segments
            .get(index)
            .is_some_and(|old| old.damage.is_empty());
        let skipped = self.producers.skipped_offset();
        let remaining_aborts = self.remaining_aborts(store, index, &new)?;
        if rebuilds_index || remaining_aborts.is_some() {
            self.mark_damaged(store, skipped.unwrap_or(i64::MAX).min(new.base_offset))?;
        }

        self.swap_repaired(store, index, new)?;
        let mut files = Vec::new();
        if rebuilds_index {
            self.rebuild_transaction_indexes(store, index..index.saturating_add(1), &mut files)?;
        }
        if let Some((aborted, segment)) = remaining_aborts.zip(self.segments.get_mut(index)) {
            files.extend(segment.rewrite_txn_index(store, &self.dir, aborted)?);
        }

        // The producers were built across damage. They are built again once all of it is repaired.
        if let Some(first) = skipped.map(|offset| self.segment_index(offset).unwrap_or(0))
            && !self.segments.iter().skip(first).any(Segment::needs_repair)
        {
            let base_offset = self
                .segments
                .get(first)
                .map_or(0, |segment| segment.base_offset);
            self.remove_snapshots(store, |offset| offset > base_offset)?;
            self.last_snapshot_offset = base_offset;
            self.producers =
                self.rebuild_transaction_indexes(store, first..self.segments.len(), &mut files)?;
            self.producers.set_map_end_offset(self.log_end_offset);
            self.producers.high_watermark_advanced(self.high_watermark);
        }
        Ok(files)
    }

    /// Computes the aborted-transaction index for `new`, the repaired copy of segment `index`;
    /// `None` if it needs no change. An entry is dropped if its abort marker is gone, compacted
    /// away by the replica that supplied the repair. Keeping it would make consumers and the
    /// cleaner treat the producer's next transaction as aborted.
    fn remaining_aborts(
        &self,
        store: &mut S,
        index: usize,
        new: &Segment<S::File>,
    ) -> Result<Option<Vec<AbortedTxn>>, LogError> {
        let Some(old) = self.segments.get(index) else {
            return Ok(None);
        };
        let all = match old.aborted(store) {
            // The next repair rebuilds the index.
            Err(LogError::Corrupt { .. }) => return Ok(None),
            all => all?,
        };
        let mut remaining = Vec::new();

        for aborted in &all {
            let offset = aborted.last_offset;
            let is_damaged_in = |segment: &Segment<_>| {
                segment
                    .damage
                    .iter()
                    .any(|damage| damage.offsets.contains(&offset))
            };
            let is_marker = |batch: BatchAt| {
                batch.header.base_offset == offset && batch.header.records_count > 0
            };
            if !is_damaged_in(old)
                || is_damaged_in(new)
                || new.find(store, offset)?.is_some_and(is_marker)
            {
                remaining.push(*aborted);
            }
        }
        Ok((remaining.len() < all.len()).then_some(remaining))
    }

    /// Replaces the segment at `index` with the repaired and synced segment `new`. The old indexes
    /// are removed first, and the new ones are renamed last. A crash therefore leaves the old or
    /// the new `.log` file intact, at worst without indexes.
    fn swap_repaired(
        &mut self,
        store: &mut S,
        index: usize,
        mut new: Segment<S::File>,
    ) -> Result<(), LogError> {
        let Some(old) = self.segments.get(index) else {
            return Ok(());
        };
        new.copy_modified_time(old);
        new.txn_index.clone_from(&old.txn_index);
        new.abort_checksum = old.abort_checksum;
        new.is_suspect |= old.is_suspect;
        new.is_gap_accepted = old.is_gap_accepted;
        new.is_rewritten = true;

        if self.cleaned_up_to > Some(new.base_offset) {
            // A replica that has compacted less may have supplied records that were superseded.
            store.write_replacing(&self.path(DIRTY_FILE), &[])?;
            self.is_marked_dirty = true;
            self.cleaned_up_to = Some(new.base_offset);
        }

        let [records, offsets, times, _] = Segment::<S::File>::file_names(new.base_offset);
        self.remove_file(store, &offsets)?;
        self.remove_file(store, &times)?;
        for name in [records, offsets, times] {
            let path = self.path(&name);
            store.rename(&format!("{path}{NEW_SUFFIX}"), &path)?;
        }

        self.segments.splice(index..=index, [new]);
        self.forget_positions();
        Ok(())
    }

    /// Rebuilds the aborted transaction indexes of `self.segments[indexes]` by replaying their
    /// batches. Adds the rewritten files to `files`, and returns the producer state after the last
    /// of those segments.
    fn rebuild_transaction_indexes(
        &mut self,
        store: &mut S,
        indexes: Range<usize>,
        files: &mut Vec<S::File>,
    ) -> Result<ProducerState, LogError> {
        let base_offset = self
            .segments
            .get(indexes.start)
            .map_or(0, |segment| segment.base_offset);
        let mut producers = self.producers_at(store, base_offset)?;
        for segment in self.segments.get_mut(indexes).unwrap_or_default() {
            let aborted = recovery::replay_producers(store, segment, &mut producers)?;
            files.extend(segment.rewrite_txn_index(store, &self.dir, aborted)?);
        }
        Ok(producers)
    }
}

impl<F: Clone> Segment<F> {
    /// Replaces the contents of the segment's transaction index with `aborted`. Returns the index
    /// file, or `None` if the segment has none.
    fn rewrite_txn_index<S: LogStore<File = F>>(
        &mut self,
        store: &mut S,
        dir: &str,
        aborted: Vec<AbortedTxn>,
    ) -> Result<Option<F>, LogError> {
        self.truncate_txn_index(store, i64::MIN)?;
        for transaction in aborted {
            self.append_aborted(store, dir, "", transaction)?;
        }
        Ok(self.txn_index.clone())
    }
}
