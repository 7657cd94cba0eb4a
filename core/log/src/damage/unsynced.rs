//! Tells damage from a torn write, among records that were never synced.
//!
//! Recovery ends a log at a torn write. If it did so at a flipped bit too, and that replica were
//! elected after a crash of all nodes, the sound replicas would drop their records to match it.

use std::ops::Range;

use super::Damage;
use crate::{LogError, LogStore, Segment};
use ottla_record::{BATCH_HEADER_SIZE, BatchHeader, BatchView};

/// A write that a power loss interrupts leaves zeros up to the end of a sector.
const SECTOR_BYTES: u64 = 512;
const TORN_ZEROS_MIN: usize = 8;
/// The bytes of a batch's header that hold these fields.
const BASE_OFFSET: Range<usize> = 0..8;
const LENGTH: Range<usize> = 8..12;
const MAGIC: Range<usize> = 16..17;
const LAST_OFFSET_DELTA: Range<usize> = 23..27;
/// CRC-32C, with its bits in reverse order.
const POLYNOMIAL: u32 = 0x82f6_3b78;

impl<F: Clone> Segment<F> {
    /// Records the invalid batch at `position` as damaged if it was corrupted on disk, and returns
    /// whether it did so. A batch that a power loss left partly written does not count. `offset` is
    /// the batch's expected base offset. The file's last batch counts only if `may_end_segment`
    /// accepts the offset after it as the segment's end.
    pub(crate) fn record_if_corrupted<S: LogStore<File = F>>(
        &mut self,
        store: &mut S,
        position: u64,
        offset: i64,
        may_end_segment: impl Fn(i64) -> bool,
    ) -> Result<bool, LogError> {
        let found = self.read_range(
            store,
            position..position.saturating_add(BATCH_HEADER_SIZE as u64),
        )?;
        for written in possible_headers(&found, offset) {
            let Ok(header) = BatchHeader::read_stored(&written) else {
                continue;
            };
            let end = position.saturating_add(header.size_in_bytes() as u64);
            if end > self.size || header.next_offset() <= offset {
                continue;
            }

            let is_same_leader = match self.batch_at(store, end) {
                Ok(Some(next)) if next.header.base_offset == header.next_offset() => {
                    next.header.partition_leader_epoch == header.partition_leader_epoch
                }
                Ok(None) if may_end_segment(header.next_offset()) => false,
                Ok(_) | Err(LogError::Corrupt { .. }) => continue,
                Err(error) => return Err(error),
            };
            let bytes = self.read_range(store, position..end)?;
            let is_damage = if written != found {
                let restored = [&written, bytes.get(written.len()..).unwrap_or_default()].concat();
                BatchView::read(&restored).is_ok_and(|batch| batch.check_crc().is_ok())
            } else if is_same_leader {
                // Both batches belong to one history, so no truncation has left these bytes.
                !has_zeroed_sector(&bytes, position) || has_one_flipped_bit(&bytes)
            } else {
                !has_zeroed_sector(&bytes, position) && has_one_flipped_bit(&bytes)
            };

            if is_damage {
                let adjacent = self.damage.pop_if(|last| last.positions.end == position);
                let (start, first_offset) = adjacent.map_or((position, offset), |last| {
                    (last.positions.start, last.offsets.start)
                });
                let offsets = first_offset..header.next_offset();
                self.damage.push(Damage {
                    positions: start..end,
                    offsets,
                    has_no_copy: false,
                });
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Lists what the damaged batch header `found` may have been, if at most one bit has flipped. Flips
/// are tried in the base offset, length, magic and last offset delta. Every candidate has the
/// expected base offset, `offset`.
fn possible_headers(found: &[u8], offset: i64) -> impl Iterator<Item = Vec<u8>> {
    let base_offset = found
        .first_chunk()
        .map_or(0, |bytes| i64::from_be_bytes(*bytes));
    let fields: &[Range<usize>] = match (base_offset ^ offset).count_ones() {
        0 => &[LENGTH, MAGIC, LAST_OFFSET_DELTA],
        1 => &[BASE_OFFSET],
        _ => &[],
    };
    let flips = fields
        .iter()
        .cloned()
        .flatten()
        .flat_map(|index| (0..8).map(move |bit| (index, 1_u8 << bit)));
    let flipped = flips.filter_map(|(index, mask)| {
        let mut header = found.to_vec();
        *header.get_mut(index)? ^= mask;
        Some(header)
    });

    // The header as it is comes last, since a flipped delta would misplace the damage's end.
    flipped
        .chain([found.to_vec()])
        .filter(move |header| header.starts_with(&offset.to_be_bytes()))
}

/// Tells whether a disk sector within `bytes` ends in at least `TORN_ZEROS_MIN` zeros, the sign of
/// a torn write. `position` is where `bytes` begins in the file.
fn has_zeroed_sector(bytes: &[u8], position: u64) -> bool {
    let ends = position.saturating_add(TORN_ZEROS_MIN as u64)..;
    let mut runs = ends.zip(bytes.windows(TORN_ZEROS_MIN));
    runs.any(|(end, run)| end.is_multiple_of(SECTOR_BYTES) && run == [0; TORN_ZEROS_MIN])
}

/// Tells whether a single flipped bit explains a batch's wrong checksum. A CRC is linear, so
/// flipping a bit changes the CRC by a value that depends only on that bit's distance from the
/// batch's end.
fn has_one_flipped_bit(bytes: &[u8]) -> bool {
    let Ok(batch) = BatchView::read(bytes) else {
        return false;
    };
    let difference = batch.crc ^ batch.compute_crc();
    let shifted = |change: &u32| Some((change >> 1) ^ if change & 1 == 1 { POLYNOMIAL } else { 0 });
    let mut changes =
        std::iter::successors(Some(POLYNOMIAL), shifted).take(bytes.len().saturating_mul(8));
    difference.is_power_of_two() || changes.any(|change| change == difference)
}
