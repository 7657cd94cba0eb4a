//! Damaged bytes in the middle of a log.
//!
//! An operation that meets a bad batch fails with [`LogError::Corrupt`], and the log's owner passes
//! that error to [`Log::suspect`]. A [`Repair`] then reads the whole segment, and notes each
//! damaged range in it. From then on, walks over the segment step over those ranges and reads stop
//! before them, so all other records stay available. The file is left as it is until another
//! replica has supplied the missing batches.
//!
//! The ranges are kept in memory, and are found again after a restart. Only if the producers' state
//! was rebuilt across a range does a file tell the next opening, since the snapshots are then
//! wrong.

pub(crate) mod abort_checksums;
mod abort_markers;
pub(crate) mod base_offsets;
mod check;
mod gap;
mod headers;
mod repair;
pub(crate) mod segment_list;
#[cfg(test)]
#[allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects
)]
mod tests;
mod unsynced;

use std::ops::Range;

use bytes::Bytes;

pub use self::check::BatchCheck;
pub use self::repair::{Repair, RepairStep};
use crate::file_names::{
    self, ABORT_CHECKSUMS_FILE, DAMAGED_FILE, LOG_SUFFIX, OFFSET_CHECKSUMS_FILE, SEGMENT_LIST_FILE,
    TXN_INDEX_SUFFIX,
};
use crate::{
    FetchDataInfo, Log, LogError, LogStore, ProducerState, Segment, StoreError, checkpoint,
};

/// The bytes of a local file that a check reads at once.
pub(crate) const WINDOW_BYTES: u64 = 256 << 10;

/// A corrupt range of a log segment, in which no valid batch can be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    pub positions: Range<u64>,
    /// The offsets between the valid batches on either side.
    pub offsets: Range<i64>,
    /// Every other replica has responded that it cannot supply the first of these offsets.
    pub has_no_copy: bool,
}

impl<S: LogStore> Log<S> {
    /// Lists the known corrupt ranges of the log's segments that end after the log start offset.
    pub fn damage(&self) -> impl Iterator<Item = &Damage> {
        let all = self.segments.iter().flat_map(|segment| &segment.damage);
        all.filter(|damage| damage.offsets.end > self.log_start_offset)
    }

    /// Tells whether any segment is known or suspected to be corrupt, so that a [`Repair`] has work
    /// to do.
    pub fn needs_repair(&self) -> bool {
        self.segments.iter().any(Segment::needs_repair)
    }

    /// Flags the segment that a corruption error names as possibly damaged, so that the next repair
    /// checks it. Returns `false` if the error is not about a segment.
    pub fn suspect(&mut self, error: &LogError) -> bool {
        let LogError::Corrupt { position, .. } = error else {
            return false;
        };
        let Some(segment) = self
            .segment_named_by(error)
            .and_then(|index| self.segments.get_mut(index))
        else {
            return false;
        };
        segment.is_suspect |= segment.damage_at(*position).is_none();
        true
    }

    /// Marks the segments that hold these offsets as possibly damaged, so that the next repair
    /// checks them.
    pub fn suspect_offsets(&mut self, offsets: Range<i64>) {
        let first = self.segment_index(offsets.start).unwrap_or(0);
        for segment in self.segments.iter_mut().skip(first) {
            segment.is_suspect |= segment.base_offset < offsets.end;
        }
    }

    /// Returns the producer state at the start of the segment at `base_offset`, for verifying the
    /// segment's index of aborted transactions. Returns `None` if that check is to be skipped: the
    /// segment is damaged, or a repair has already rebuilt the index.
    pub fn producers_to_check_with(
        &mut self,
        store: &mut S,
        base_offset: i64,
    ) -> Result<Option<ProducerState>, LogError> {
        let segment = self
            .segment_index(base_offset)
            .and_then(|index| self.segments.get(index));
        let is_checked =
            segment.is_some_and(|segment| !segment.is_rewritten && segment.damage.is_empty());

        // The snapshots at and below the log's start are deleted.
        let has_snapshot = base_offset > self.log_start_offset || base_offset == 0;
        match (is_checked, has_snapshot) {
            (true, true) => self.producers_at(store, base_offset).map(Some),
            (true, false) => Ok(Some(ProducerState::starting_at(base_offset))),
            (false, _) => Ok(None),
        }
    }

    /// Checks the batches that a read at `offset` returned for corruption. Adjacent batches are
    /// checked too: the CRC does not cover a base offset, so only a neighbour reveals a wrong
    /// value. Leader epochs are checked only if `for_replica` is true.
    pub fn check_read(
        &self,
        store: &mut S,
        offset: i64,
        read: &FetchDataInfo<S::Slice>,
        for_replica: bool,
    ) -> Result<(), LogError> {
        let start = read.fetch_offset.at;
        let first = self.segment_index(offset).unwrap_or(0);
        let from_first = self.segments.iter().enumerate().skip(first);
        for (index, segment) in
            from_first.take_while(|(_, segment)| segment.base_offset <= start.segment_base_offset)
        {
            let from = segment.position_before(store, offset.saturating_sub(1))?;
            let until = if segment.base_offset == start.segment_base_offset {
                start.position.saturating_add(read.size).saturating_add(1)
            } else {
                segment.size
            };
            let mut check = self.begin_check(index).starting_at(from);
            check.checks_epochs = for_replica;
            check.advance(until, &mut |range| segment.read_range(store, range))?;

            let is_known = |found: &Damage| {
                segment
                    .damage_at(found.positions.end.saturating_sub(1))
                    .is_some()
            };
            if let Some(found) = check.finish().iter().find(|found| !is_known(found)) {
                return Err(segment.damage_error(found).in_dir(&self.dir));
            }
        }
        self.check_base_offsets(store, offset, read)
    }

    /// Writes Ottla's extra files for detecting log damage: checksums of the transaction indexes
    /// and base offsets, and the list of segments. It skips the write unless a segment was
    /// completed or replaced since the last call. `is_idle` forces the write, so that a restart can
    /// trust the active segment too.
    pub fn save_checksums(&mut self, store: &mut S, is_idle: bool) -> Result<(), StoreError> {
        let segments_key = (
            self.layout,
            self.active().map_or(0, |active| active.base_offset),
        );
        if self.checksums_key.replace(segments_key) == Some(segments_key) && !is_idle {
            return Ok(());
        }

        let files = [
            (ABORT_CHECKSUMS_FILE, self.abort_checksum_lines()),
            (OFFSET_CHECKSUMS_FILE, self.offset_checksum_lines()),
            (SEGMENT_LIST_FILE, self.segment_list_lines()),
        ];
        for (name, lines) in files.into_iter().filter(|(_, lines)| !lines.is_empty()) {
            match store.write_replacing(
                &self.path(name),
                checkpoint::format(lines.into_iter()).as_bytes(),
            ) {
                Err(StoreError::NoSpace) => {}
                written => written?,
            }
        }
        Ok(())
    }
}

impl<S: LogStore> Log<S> {
    /// Returns the index of the segment whose file a `LogError::Corrupt` refers to. Returns `None`
    /// for any other error.
    pub(crate) fn segment_named_by(&self, error: &LogError) -> Option<usize> {
        let LogError::Corrupt { path, .. } = error else {
            return None;
        };
        let name = path.rsplit('/').next()?;
        self.segment_index(
            file_names::offset_of(name, LOG_SUFFIX)
                .or(file_names::offset_of(name, TXN_INDEX_SUFFIX))?,
        )
    }

    /// Returns the exclusive end offset of the segment at `index`: the next segment's base offset,
    /// or else the log end offset.
    pub(crate) fn segment_end(&self, index: usize) -> i64 {
        self.segments
            .get(index.saturating_add(1))
            .map_or(self.log_end_offset, |next| next.base_offset)
    }

    /// Creates a check for damaged batches in the segment at `index`.
    fn begin_check(&self, index: usize) -> BatchCheck {
        let (base_offset, size) = self
            .segments
            .get(index)
            .map_or((0, 0), |segment| (segment.base_offset, segment.size));

        let end = self.segment_end(index);
        BatchCheck::new(base_offset..end, size, WINDOW_BYTES)
            .with_following_epoch(self.written_epoch_at(end))
    }

    /// Returns the leader epoch at `offset`, as an upper bound for validating earlier batches.
    /// Returns `i32::MAX`, meaning no bound, if it is unknown or recovery is rebuilding the epochs.
    pub(crate) fn written_epoch_at(&self, offset: i64) -> i32 {
        let is_rebuilding = self
            .epochs_unwritten
            .is_some_and(|from| from < self.log_end_offset);
        if is_rebuilding {
            return i32::MAX;
        }
        self.epochs.epoch_for_offset(offset).unwrap_or(i32::MAX)
    }

    /// Reads the whole segment at `index`, and records its damaged ranges that end at or below
    /// offset `end`. Returns true if they differ from those known before.
    pub(crate) fn check_segment(
        &mut self,
        store: &mut S,
        index: usize,
        end: i64,
    ) -> Result<bool, LogError> {
        let mut check = self.begin_check(index);
        let Some(segment) = self.segments.get(index) else {
            return Ok(false);
        };
        check.advance(u64::MAX, &mut |range| segment.read_range(store, range))?;
        let mut found = check.finish();
        found.retain(|damage| damage.offsets.end <= end);
        Ok(self.set_damage(index, found))
    }

    /// Stores the result of scanning the segment at `index` for corruption, and marks that segment
    /// as checked. Returns true if the corrupt byte ranges in `found` differ from those known
    /// before.
    fn set_damage(&mut self, index: usize, found: Vec<Damage>) -> bool {
        let Some(segment) = self.segments.get_mut(index) else {
            return false;
        };
        segment.is_suspect = false;
        if segment
            .damage
            .iter()
            .map(|known| &known.positions)
            .eq(found.iter().map(|new| &new.positions))
        {
            return false;
        }

        segment.damage = found;
        self.forget_positions();
        true
    }

    /// Invalidates the cached byte positions in the log's segments.
    fn forget_positions(&mut self) {
        self.layout = self.layout.wrapping_add(1);
        self.high_watermark_position = None;
    }

    /// Writes a marker file, so that every later opening of the log checks for corruption from the
    /// segment that holds `offset` on.
    pub(crate) fn mark_damaged(&mut self, store: &mut S, offset: i64) -> Result<(), StoreError> {
        self.directory_changed = true;
        checkpoint::write_offset(store, &self.path(DAMAGED_FILE), offset)
    }
}

impl<F: Clone> Segment<F> {
    /// Tells whether the segment has known or suspected corruption.
    fn needs_repair(&self) -> bool {
        self.is_suspect || !self.damage.is_empty()
    }

    /// Returns the known corrupt range of this segment that contains the byte `position`, if any.
    pub(crate) fn damage_at(&self, position: u64) -> Option<&Damage> {
        self.damage
            .iter()
            .find(|damage| damage.positions.contains(&position))
    }

    /// Returns the end of the known corrupt byte range of the segment file that contains
    /// `position`. Returns `position` itself if there is no such range.
    pub(crate) fn skip_damage(&self, position: u64) -> u64 {
        self.damage_at(position)
            .map_or(position, |damage| damage.positions.end)
    }

    /// Builds the `LogError::Corrupt` that names this segment's file and the position where the
    /// damage begins.
    pub(crate) fn damage_error(&self, damage: &Damage) -> LogError {
        LogError::Corrupt {
            path: file_names::with_offset(self.base_offset, LOG_SUFFIX),
            position: damage.positions.start,
            reason: "the batch there is damaged".to_owned(),
        }
    }

    /// Reads a range of the file. If the file was cut short, the missing bytes read as zeros.
    pub(crate) fn read_range<S: LogStore<File = F>>(
        &self,
        store: &mut S,
        range: Range<u64>,
    ) -> Result<Bytes, StoreError> {
        let mut bytes =
            vec![0; usize::try_from(range.end.saturating_sub(range.start)).unwrap_or(0)];
        store.read_at(&self.log, range.start, &mut bytes)?;
        Ok(bytes.into())
    }
}

/// Lists the copies of `bytes` that differ from them in one bit.
pub(crate) fn one_bit_flips(bytes: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    (0..bytes.len().saturating_mul(8)).filter_map(|bit| {
        let mut flipped = bytes.to_vec();
        *flipped.get_mut(bit / 8)? ^= 1 << (bit % 8);
        Some(flipped)
    })
}
