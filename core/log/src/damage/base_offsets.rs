//! Checksums for the base offsets of a compacted log, which a batch's own checksum leaves out.
//!
//! Elsewhere a batch's neighbours show a wrong base offset. Beside a gap they do not. So a segment
//! keeps two sums for each block of batches: one of the base offsets, and one in which each has its
//! batch's weight. The first tells by how much an offset has changed, and the second which one.
//!
//! A file carries the sums to the next start. It is never synced, and other programs ignore it. So
//! a line counts only if its segment has the same bounds and size, and its block the same batches.

use std::ops::Range;

use crate::file_names::{self, LOG_SUFFIX, OFFSET_CHECKSUMS_FILE};
use crate::scan::{Scan, ScanError};
use crate::segment::BatchAt;
use crate::{FetchDataInfo, Log, LogError, LogStore, Segment, StoreError, checkpoint};

/// A read checks whole blocks, and each block takes 40 bytes of memory.
const BLOCK_BYTES: u64 = 256 << 10;

/// A pair of checksums that protect the base offsets of consecutive batches, which the batches' own
/// CRCs do not cover. Together they can locate and correct one corrupt base offset.
#[derive(Clone, Debug)]
pub(crate) struct ChecksumBlock {
    pub positions: Range<u64>,
    /// The sum of the weights, which identifies the batches whatever their offsets.
    weights: i64,
    sum: i64,
    weighted_sum: i64,
}

/// A fix for a batch whose base offset is corrupt: the batch's byte position and its original base
/// offset.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Correction {
    pub position: u64,
    pub base_offset: i64,
}

impl ChecksumBlock {
    /// Starts an empty checksum over the base offsets of the batches from byte `position` of a
    /// segment.
    fn starting_at(position: u64) -> Self {
        Self {
            positions: position..position,
            weights: 0,
            sum: 0,
            weighted_sum: 0,
        }
    }

    /// Adds the next `batch` to this block of consecutive batches, and updates the checksum of
    /// their base offsets. A batch's own CRC does not cover its base offset.
    fn add(&mut self, batch: &BatchAt) {
        let offset = batch.header.base_offset;
        self.positions.end = batch.end();
        self.weights = self.weights.wrapping_add(weight(batch));
        self.sum = self.sum.wrapping_add(offset);
        self.weighted_sum = self
            .weighted_sum
            .wrapping_add(offset.wrapping_mul(weight(batch)));
    }

    /// Finds and corrects a single corrupt base offset among `batches`, using this block's
    /// checksums over their base offsets. Returns that batch's position and true base offset, or
    /// `None` if nothing is corrupt or no correction fits.
    fn correction(&self, batches: &[BatchAt]) -> Option<Correction> {
        let mut found = Self::starting_at(self.positions.start);
        batches.iter().for_each(|batch| found.add(batch));
        let change = found.sum.wrapping_sub(self.sum);
        // A larger change leaves the segment's range of offsets, which is ordinary damage.
        if change == 0 || i32::try_from(change).is_err() || found.weights != self.weights {
            return None;
        }

        let weighted_change = found.weighted_sum.wrapping_sub(self.weighted_sum);
        let batch = batches
            .iter()
            .find(|batch| change.wrapping_mul(weight(batch)) == weighted_change)?;
        Some(Correction {
            position: batch.position,
            base_offset: batch.header.base_offset.wrapping_sub(change),
        })
    }

    /// Reads the headers of the batches in the segment's byte range that this checksum covers.
    /// Stops without an error at the first invalid header, since other checks report that.
    fn batches<S: LogStore>(
        &self,
        store: &mut S,
        segment: &Segment<S::File>,
    ) -> Result<Vec<BatchAt>, StoreError> {
        let mut scan = Scan::starting_at(self.positions.start);
        let mut batches = Vec::new();
        while scan.position < self.positions.end {
            match scan.next(store, segment, false) {
                Ok(Some(scanned)) => batches.push(scanned.batch),
                Err(ScanError::Store(error)) => return Err(error),
                Ok(None) | Err(_) => break,
            }
        }
        Ok(batches)
    }
}

/// Returns the factor by which a batch's base offset is multiplied in the segment's offset
/// checksum. Each batch has a different factor, so a mismatch reveals which offset is corrupt. The
/// factor is made of the batch's position and CRC, and so changes if other records take that
/// position.
fn weight(batch: &BatchAt) -> i64 {
    (u64::from(batch.header.crc) << 32 | batch.position << 1 | 1).cast_signed()
}

impl<F: Clone> Segment<F> {
    /// Adds a batch's base offset to the segment's own checksums, so that its corruption can be
    /// detected later. The batch's CRC does not cover that field.
    pub(crate) fn checksum_base_offset(&mut self, batch: &BatchAt) {
        let has_room = |block: &mut ChecksumBlock| {
            let Range { start, end } = block.positions;
            end == batch.position && end.saturating_sub(start) < BLOCK_BYTES
        };
        let mut block = self
            .blocks
            .pop_if(has_room)
            .unwrap_or(ChecksumBlock::starting_at(batch.position));
        block.add(batch);
        self.blocks.push(block);
    }

    /// Recovers the true base offsets of batches in which that field is corrupt. It uses the
    /// checksums kept for each block of batches, and covers the blocks that begin in the byte range
    /// `starts`.
    pub(crate) fn corrections<S: LogStore<File = F>>(
        &self,
        store: &mut S,
        starts: Range<u64>,
    ) -> Result<Vec<Correction>, StoreError> {
        let first = self
            .blocks
            .partition_point(|block| block.positions.start < starts.start);
        let mut corrections = Vec::new();
        for block in self
            .blocks
            .iter()
            .skip(first)
            .take_while(|block| block.positions.start < starts.end)
        {
            corrections.extend(block.correction(&block.batches(store, self)?));
        }
        Ok(corrections)
    }

    /// Fails with a corruption error if a batch's base offset is damaged. Base offsets are verified
    /// by one checksum for each block of consecutive batches. Only blocks that begin in the byte
    /// range `starts` are checked.
    pub(crate) fn check_blocks<S: LogStore<File = F>>(
        &self,
        store: &mut S,
        starts: Range<u64>,
    ) -> Result<(), LogError> {
        let Some(Correction {
            position,
            base_offset,
        }) = self.corrections(store, starts)?.pop()
        else {
            return Ok(());
        };

        let path = file_names::with_offset(self.base_offset, LOG_SUFFIX);
        Err(LogError::Corrupt {
            path,
            position,
            reason: format!("its base offset was {base_offset}"),
        })
    }
}

impl<S: LogStore> Log<S> {
    /// Detects corrupt base offsets, which a batch's CRC does not cover, in and just before the
    /// batches read at `offset`. Only the log's compacted part is checked, since elsewhere the
    /// neighbouring batches reveal a wrong offset.
    pub(crate) fn check_base_offsets(
        &self,
        store: &mut S,
        offset: i64,
        read: &FetchDataInfo<S::Slice>,
    ) -> Result<(), LogError> {
        if !self.has_gaps_from(offset) || read.size == 0 {
            return Ok(());
        }

        let start = read.fetch_offset.at;
        let segments = self
            .segments
            .iter()
            .skip(self.segment_index(offset).unwrap_or(0));
        for segment in
            segments.take_while(|segment| segment.base_offset <= start.segment_base_offset)
        {
            let is_read = segment.base_offset == start.segment_base_offset;
            let position = if is_read {
                start.position
            } else {
                segment.size
            };

            // If damage has lowered a batch's offset, the read starts just after that batch.
            let before = segment
                .blocks
                .iter()
                .map(|block| block.positions.start)
                .rfind(|at| *at < position);
            let starts = before.unwrap_or(0)..position.saturating_add(read.size);
            segment
                .check_blocks(store, starts)
                .map_err(|error| error.in_dir(&self.dir))?;
        }
        Ok(())
    }

    /// Checks only the base offsets of a read at `offset` whose batches were checked a short time
    /// ago.
    pub fn check_offsets(
        &self,
        store: &mut S,
        offset: i64,
        read: &FetchDataInfo<S::Slice>,
    ) -> Result<(), LogError> {
        if self.has_gaps_from(offset) {
            self.check_base_offsets(store, offset, read)
        } else {
            self.check_headers(store, offset, read)
        }
    }

    /// Returns whether compaction may have left offset gaps from `offset` on.
    pub(crate) fn has_gaps_from(&self, offset: i64) -> bool {
        offset.max(1) <= self.compacted_below
    }

    /// Returns the lines of the file that saves the checksums of batch base offsets across
    /// restarts. Only compacted segments need such checksums, since their offset gaps can hide a
    /// corrupt base offset. The checksums of other inactive segments are therefore dropped from
    /// memory.
    pub(super) fn offset_checksum_lines(&mut self) -> Vec<String> {
        let compacted = self
            .segments
            .partition_point(|segment| self.has_gaps_from(segment.base_offset));
        self.segments
            .iter_mut()
            .skip(compacted)
            .rev()
            .skip(1)
            .for_each(|segment| segment.blocks = Vec::new());

        let mut lines = Vec::new();
        for (index, segment) in self.segments.iter().enumerate().take(compacted) {
            let identity = self.segment_identity(index, segment);
            lines.extend(segment.blocks.iter().map(
                |ChecksumBlock {
                     positions,
                     weights,
                     sum,
                     weighted_sum,
                 }| {
                    format!(
                        "{identity} {} {} {weights} {sum} {weighted_sum}",
                        positions.start, positions.end
                    )
                },
            ));
        }
        lines
    }

    /// Returns the key under which a segment's checksums are stored: its base offset, the next
    /// segment's, and its size. It changes when a compaction removes batches or merges segments.
    fn segment_identity(&self, index: usize, segment: &Segment<S::File>) -> String {
        let end = self
            .segments
            .get(index.saturating_add(1))
            .map_or(-1, |next| next.base_offset);
        format!("{}:{end}:{}", segment.base_offset, segment.size)
    }

    /// Loads a compacted log's saved checksums of batch base offsets, which a batch's own CRC does
    /// not cover. Entries that match no segment are ignored.
    pub(crate) fn load_offset_checksums(&mut self, store: &mut S) -> Result<(), StoreError> {
        let lines = checkpoint::parse(&store.read(&self.path(OFFSET_CHECKSUMS_FILE))?, |fields| {
            let [identity, start, end, weights, sum, weighted_sum] = fields else {
                return None;
            };
            let block = ChecksumBlock {
                positions: start.parse().ok()?..end.parse().ok()?,
                weights: weights.parse().ok()?,
                sum: sum.parse().ok()?,
                weighted_sum: weighted_sum.parse().ok()?,
            };
            Some((self.segment_with_identity(identity), block))
        });
        for (index, block) in lines.unwrap_or_default() {
            if let Some(segment) = index.and_then(|index| self.segments.get_mut(index)) {
                segment.blocks.push(block);
            }
        }
        Ok(())
    }

    /// Finds the segment for which a stored checksum was computed, and returns its index in the
    /// log. `identity` is the text saved with the checksum to identify the segment, starting with
    /// its base offset. Returns `None` if that segment is gone or has changed.
    fn segment_with_identity(&self, identity: &str) -> Option<usize> {
        let (base_offset, _) = identity.split_once(':')?;
        let index = self.segment_index(base_offset.parse().ok()?)?;
        let is_unchanged = self.segment_identity(index, self.segments.get(index)?) == identity;
        is_unchanged.then_some(index)
    }
}
