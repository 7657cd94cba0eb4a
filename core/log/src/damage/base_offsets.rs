//! Checksums for the base offsets of a compacted log, which a batch's own checksum leaves out.
//!
//! Elsewhere a batch's neighbours show a wrong base offset. Beside a gap they do not. So a segment
//! keeps two sums for each block of batches: one of the base offsets, and one in which each has its
//! batch's weight. The first tells by how much an offset has changed, and the second which one.
//!
//! A file carries the sums to the next start. It is never synced: sums that are stale or damaged
//! point at no batch, and are ignored.

use std::ops::Range;

use crate::file_names::{self, LOG_SUFFIX, OFFSET_CHECKSUMS_FILE};
use crate::scan::Scan;
use crate::segment::BatchAt;
use crate::{FetchDataInfo, Log, LogError, LogStore, Segment, StoreError, checkpoint};

/// A read checks whole blocks, and each block takes 32 bytes of memory.
const BLOCK_BYTES: u64 = 256 << 10;

/// The checksums of the batches at some positions of a segment.
#[derive(Clone, Debug)]
pub(crate) struct Block {
    pub positions: Range<u64>,
    sum: i64,
    weighted_sum: i64,
}

/// The base offset that the batch at a position was written with.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Correction {
    pub position: u64,
    pub base_offset: i64,
}

impl Block {
    fn starting_at(position: u64) -> Self {
        Self { positions: position..position, sum: 0, weighted_sum: 0 }
    }

    fn add(&mut self, batch: &BatchAt) {
        let offset = batch.header.base_offset;
        self.positions.end = batch.end();
        self.sum = self.sum.wrapping_add(offset);
        self.weighted_sum = self.weighted_sum.wrapping_add(offset.wrapping_mul(weight(batch)));
    }

    /// Finds the batch whose base offset has changed. Other checks report unreadable batches.
    fn correction<S: LogStore>(&self, store: &mut S, segment: &Segment<S::File>) -> Option<Correction> {
        let mut found = Self::starting_at(self.positions.start);
        self.batches(store, segment).for_each(|batch| found.add(&batch));
        let change = found.sum.wrapping_sub(self.sum);
        // A larger change leaves the segment's range of offsets, which is ordinary damage.
        if change == 0 || i32::try_from(change).is_err() || found.positions != self.positions {
            return None;
        }
        let weighted_change = found.weighted_sum.wrapping_sub(self.weighted_sum);
        let is_changed = |batch: &BatchAt| change.wrapping_mul(weight(batch)) == weighted_change;
        let BatchAt { position, header } = self.batches(store, segment).find(is_changed)?;
        Some(Correction { position, base_offset: header.base_offset.wrapping_sub(change) })
    }

    fn batches<S: LogStore>(
        &self,
        store: &mut S,
        segment: &Segment<S::File>,
    ) -> impl Iterator<Item = BatchAt> {
        let mut scan = Scan::starting_at(self.positions.start);
        std::iter::from_fn(move || Some(scan.next(store, segment, false).ok()??.batch))
            .take_while(|batch| batch.position < self.positions.end)
    }
}

/// Differs for each batch of a segment, and for other records at the same position.
fn weight(batch: &BatchAt) -> i64 {
    (u64::from(batch.header.crc) << 32 | batch.position << 1 | 1).cast_signed()
}

impl<F: Clone> Segment<F> {
    pub(crate) fn note_base_offset(&mut self, batch: &BatchAt) {
        let has_room = |block: &mut Block| {
            let Range { start, end } = block.positions;
            end == batch.position && end.saturating_sub(start) < BLOCK_BYTES
        };
        let mut block = self.blocks.pop_if(has_room).unwrap_or(Block::starting_at(batch.position));
        block.add(batch);
        self.blocks.push(block);
    }

    /// Lists the wrong base offsets in the blocks that begin at these positions.
    pub(crate) fn corrections<S: LogStore<File = F>>(
        &self,
        store: &mut S,
        starts: Range<u64>,
    ) -> impl Iterator<Item = Correction> {
        let first = self.blocks.partition_point(|block| block.positions.start < starts.start);
        let blocks =
            self.blocks.iter().skip(first).take_while(move |block| block.positions.start < starts.end);
        blocks.filter_map(move |block| block.correction(store, self))
    }

    /// Fails if [`Segment::corrections`] finds one.
    pub(crate) fn check_blocks<S: LogStore<File = F>>(
        &self,
        store: &mut S,
        starts: Range<u64>,
    ) -> Result<(), LogError> {
        let Some(Correction { position, base_offset }) = self.corrections(store, starts).next() else {
            return Ok(());
        };
        let path = file_names::with_offset(self.base_offset, LOG_SUFFIX);
        Err(LogError::Corrupt { path, position, reason: format!("its base offset was {base_offset}") })
    }
}

impl<S: LogStore> Log<S> {
    /// Checks the base offsets of a read at `offset`, if that lies in the log's compacted part.
    #[doc(hidden)]
    pub fn check_base_offsets(
        &self,
        store: &mut S,
        offset: i64,
        read: &FetchDataInfo<S::Slice>,
    ) -> Result<(), LogError> {
        if !self.has_gaps_from(offset) || read.size == 0 {
            return Ok(());
        }
        let start = read.fetch_offset.at;
        let segments = self.segments.iter().skip(self.segment_index(offset).unwrap_or(0));
        for segment in segments.take_while(|segment| segment.base_offset <= start.segment_base_offset) {
            let is_read = segment.base_offset == start.segment_base_offset;
            let position = if is_read { start.position } else { segment.size };
            // A batch whose offset has fallen lies just before the read that should have found it.
            let before = segment.blocks.iter().map(|block| block.positions.start).rfind(|at| *at < position);
            let starts = before.unwrap_or(0)..position.saturating_add(read.size);
            segment.check_blocks(store, starts).map_err(|error| error.in_dir(&self.dir))?;
        }
        Ok(())
    }

    fn has_gaps_from(&self, offset: i64) -> bool {
        offset.max(1) <= self.compacted_below
    }

    /// Returns the lines of the file. Completed segments without gaps drop their checksums.
    pub(super) fn offset_checksum_lines(&mut self) -> Vec<String> {
        let compacted = self.segments.partition_point(|segment| self.has_gaps_from(segment.base_offset));
        self.segments
            .iter_mut()
            .skip(compacted)
            .rev()
            .skip(1)
            .for_each(|segment| segment.blocks = Vec::new());
        let mut lines = Vec::new();
        for Segment { base_offset, blocks, .. } in self.segments.iter().take(compacted) {
            lines.extend(blocks.iter().map(|Block { positions, sum, weighted_sum }| {
                format!("{base_offset} {} {} {sum} {weighted_sum}", positions.start, positions.end)
            }));
        }
        lines
    }

    pub(crate) fn load_offset_checksums(&mut self, store: &mut S) -> Result<(), StoreError> {
        let lines = checkpoint::parse(&store.read(&self.path(OFFSET_CHECKSUMS_FILE))?, |fields| {
            let [base_offset, start, end, sum, weighted_sum] = fields else { return None };
            let positions = start.parse().ok()?..end.parse().ok()?;
            let block = Block { positions, sum: sum.parse().ok()?, weighted_sum: weighted_sum.parse().ok()? };
            Some((base_offset.parse().ok()?, block))
        });
        for (base_offset, block) in lines.unwrap_or_default() {
            if let Some(segment) =
                self.segment_index(base_offset).and_then(|index| self.segments.get_mut(index))
                && segment.base_offset == base_offset
                && block.positions.end <= segment.size
            {
                segment.blocks.push(block);
            }
        }
        Ok(())
    }
}
