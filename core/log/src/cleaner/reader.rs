//! Walking over the batches of a segment that is to be compacted, a piece of the file at a time.

use std::ops::Range;

use bytes::{Buf as _, Bytes};

use crate::error::LogError;
use crate::file_names::{LOG_SUFFIX, with_offset};
use crate::log::Log;
use crate::segment::Segment;
use crate::store::LogStore;
use ottla_record::{BATCH_HEADER_SIZE, Batch, BatchError, BatchHeader};

/// A buffered reader of a segment's batches, which checks their checksums and offsets.
#[derive(Clone, Debug)]
pub(super) struct BatchReader {
    position: u64,
    /// The bytes that were read from the file but not yet returned.
    buffer: Bytes,
    /// The offsets that the remaining batches may have. No checksum covers a base offset.
    offsets: Range<i64>,
}

impl BatchReader {
    /// Creates a reader at `position`, which must be the start of a batch.
    pub(crate) fn new<S: LogStore>(
        log: &Log<S>,
        segment: &Segment<S::File>,
        position: u64,
    ) -> Self {
        let end = log.segment_end(log.segment_index(segment.base_offset).unwrap_or(0));
        Self {
            position,
            buffer: Bytes::new(),
            offsets: segment.base_offset..end,
        }
    }

    /// Returns the byte position of the next batch.
    pub(crate) fn position(&self) -> u64 {
        self.position
    }

    /// Returns the next batch; `None` at the end of the segment. Reads `chunk_bytes` at once, or
    /// one batch if that is larger.
    ///
    /// Errors: [`LogError::Corrupt`] for an incomplete batch or a wrong checksum, which a rewrite
    /// would otherwise replace with a valid one.
    pub(crate) fn next<S: LogStore>(
        &mut self,
        store: &mut S,
        segment: &Segment<S::File>,
        chunk_bytes: usize,
    ) -> Result<Option<Batch>, LogError> {
        let remaining = segment.size().saturating_sub(self.position);
        if remaining == 0 {
            return Ok(None);
        }

        let corrupt = |error: BatchError| segment.corruption_error(self.position, error);
        if !holds_batch(&self.buffer) {
            let mut bytes = read(
                store,
                segment,
                self.position,
                (chunk_bytes as u64).min(remaining),
            )?;
            let size = BatchHeader::read_stored(&bytes)
                .map_err(corrupt)?
                .size_in_bytes();

            if bytes.len() < size {
                if size as u64 > remaining {
                    let available = usize::try_from(remaining).unwrap_or(usize::MAX);
                    return Err(corrupt(BatchError::Incomplete {
                        needed: Some(size),
                        available,
                    }));
                }
                bytes = read(store, segment, self.position, size as u64)?;
            }
            self.buffer = bytes;
        }

        let (batch, size) = Batch::read_stored(&self.buffer).map_err(corrupt)?;
        batch.check_crc().map_err(corrupt)?;
        if batch.base_offset < self.offsets.start || batch.last_offset() >= self.offsets.end {
            return Err(LogError::Corrupt {
                path: with_offset(segment.base_offset, LOG_SUFFIX),
                position: self.position,
                reason: format!("the batch cannot have the offset {}", batch.base_offset),
            });
        }

        segment.check_blocks(store, self.position..self.position.saturating_add(1))?;
        self.offsets.start = batch.next_offset();
        self.buffer.advance(size);
        self.position = self.position.saturating_add(size as u64);
        Ok(Some(batch))
    }
}

/// Returns whether the buffer begins with a complete batch.
fn holds_batch(buffer: &[u8]) -> bool {
    BatchHeader::read_stored(buffer).is_ok_and(|header| header.size_in_bytes() <= buffer.len())
}

/// Reads `wanted` bytes, or a batch header's size if that is more, from the segment's file at
/// `position`. Returns fewer at the file's end.
fn read<S: LogStore>(
    store: &mut S,
    segment: &Segment<S::File>,
    position: u64,
    wanted: u64,
) -> Result<Bytes, LogError> {
    let wanted = usize::try_from(wanted)
        .unwrap_or(usize::MAX)
        .max(BATCH_HEADER_SIZE);
    let mut bytes = vec![0; wanted];
    let read = store.read_at(&segment.log, position, &mut bytes)?;
    bytes.truncate(read);
    Ok(bytes.into())
}
