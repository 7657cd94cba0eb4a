//! Checks the offsets in a read's batch headers, which a consumer cannot check by their checksums.

use std::ops::Range;

use bytes::{Buf as _, Bytes};

use crate::{FetchDataInfo, Log, LogError, LogStore, Segment, StoreError};
use ottla_record::{BATCH_HEADER_SIZE, BatchHeader};

/// Below this size, copying a batch costs less than a further call for the next header.
const SMALL_BATCH_BYTES: usize = 4 << 10;
const SHORT_READ_BYTES: u64 = 16 << 10;
const WINDOW_BYTES: usize = 32 << 10;

impl<S: LogStore> Log<S> {
    /// Checks cheaply that the batch headers of a read have consecutive offsets from `offset` on.
    /// If not, runs the full corruption check of [`Log::check_read`].
    pub fn check_headers(
        &self,
        store: &mut S,
        offset: i64,
        read: &FetchDataInfo<S::Slice>,
    ) -> Result<(), LogError> {
        let start = read.fetch_offset.at;
        if read.size == 0 {
            return Ok(());
        }
        let Some(segment) = self.segment_at(start.segment_base_offset) else {
            return Ok(());
        };

        // The store may have a short slice in memory.
        let short = if read.size < SHORT_READ_BYTES {
            read.records.as_ref()
        } else {
            None
        };
        let window = short
            .map(|slice| store.read_slice(slice))
            .transpose()?
            .unwrap_or_default();
        let found = segment.consecutive_offsets(store, start.position, read.size, window)?;
        match read.next {
            Some(next) if found == Some(offset..next.offset) => {
                self.check_base_offsets(store, offset, read)
            }
            _ => self.check_read(store, offset, read, false),
        }
    }
}

impl<F: Clone> Segment<F> {
    /// Returns the offsets covered by the batches in the `size` bytes at `position`. Returns `None`
    /// unless the batches fill those bytes exactly and have consecutive offsets. `window` holds any
    /// leading bytes that the caller has already read.
    fn consecutive_offsets<S: LogStore<File = F>>(
        &self,
        store: &mut S,
        mut position: u64,
        size: u64,
        mut window: Bytes,
    ) -> Result<Option<Range<i64>>, StoreError> {
        let end = position.saturating_add(size);
        let mut offsets: Option<Range<i64>> = None;
        let mut wanted = SMALL_BATCH_BYTES;
        while position < end {
            if window.len() < BATCH_HEADER_SIZE {
                window = self.read_range(
                    store,
                    position..end.min(position.saturating_add(wanted as u64)),
                )?;
            }

            let Ok(header) = BatchHeader::read_stored(&window) else {
                return Ok(None);
            };
            let offsets = offsets.get_or_insert(header.base_offset..header.base_offset);
            if std::mem::replace(&mut offsets.end, header.next_offset()) != header.base_offset {
                return Ok(None);
            }

            let batch_bytes = header.size_in_bytes();
            position = position.saturating_add(batch_bytes as u64);
            window.advance(batch_bytes.min(window.len()));
            wanted = if batch_bytes < SMALL_BATCH_BYTES {
                WINDOW_BYTES
            } else {
                BATCH_HEADER_SIZE
            };
        }
        if position != end {
            return Ok(None);
        }
        Ok(offsets)
    }
}
