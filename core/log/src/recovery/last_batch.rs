//! Restores the header of a log's last batch, where the recovery point proves what it was.
//!
//! No checksum covers a batch's base offset, length and magic. In the last batch, damage to them
//! would look like a torn write or a gap, and no later batch could show otherwise.

use std::io::IoSlice;
use std::ops::Range;

use crate::{LogStore, Segment, StoreError};
use ottla_record::{BatchView, MAGIC_V2};

const BATCH_BYTES_MAX: u64 = 16 << 20;
/// The base offset and the length, which counts the bytes after them.
const PREFIX_BYTES: u64 = 12;

/// Repairs the header fields that the CRC does not cover (base offset, length and magic) in a
/// segment's last batch, at `position`. Writes only if the result is a valid batch with the
/// expected `offsets`. Returns whether the file changed.
pub(super) fn repair_header<S: LogStore>(
    store: &mut S,
    segment: &Segment<S::File>,
    position: u64,
    offsets: Range<i64>,
) -> Result<bool, StoreError> {
    let size = segment.size.saturating_sub(position);
    if size > BATCH_BYTES_MAX {
        return Ok(false);
    }

    let found = segment.read_range(store, position..segment.size)?;
    let Some([a, b, c, d, _magic, rest @ ..]) = found.get(PREFIX_BYTES as usize..) else {
        return Ok(false);
    };
    let length = size.saturating_sub(PREFIX_BYTES) as u32;
    let leader_epoch = [*a, *b, *c, *d];
    let restored = [
        &offsets.start.to_be_bytes()[..],
        &length.to_be_bytes(),
        &leader_epoch,
        &MAGIC_V2.to_be_bytes(),
        rest,
    ]
    .concat();
    let is_proven = BatchView::read(&restored)
        .is_ok_and(|batch| batch.next_offset() == offsets.end && batch.check_crc().is_ok());
    if !is_proven || restored == found {
        return Ok(false);
    }

    store.truncate(&segment.log, position)?;
    store.append(&segment.log, &[IoSlice::new(&restored)])?;
    Ok(true)
}
