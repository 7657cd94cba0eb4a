//! Loads what a read needs into the page cache, so that the read itself does not wait for the disk.
//!
//! Each step tells where the next one lies: the offset index, the batches between two of its
//! entries, and the records. So a caller asks again until all is loaded.

use std::ops::Range;

use crate::damage::WINDOW_BYTES;
use crate::{Log, LogError, LogStore, Segment, StoreError};
use ottla_record::BATCH_HEADER_SIZE;

/// So many of a log's newest bytes are taken to be in the page cache while they are fresh.
const TAIL_BYTES: u64 = 1 << 20;

impl<S: LogStore> Log<S> {
    /// Starts loading the log's data at `offset` into memory, for a read and its corruption check.
    /// Returns how many bytes are to be read, at most `max_bytes`, and whether they are loaded
    /// already.
    pub fn prefetch(
        &mut self,
        store: &mut S,
        offset: i64,
        max_bytes: u64,
    ) -> Result<(u64, bool), LogError> {
        if !self.prefetch_position(store, offset)? {
            return Ok((0, false));
        }
        let start = self.offset_metadata(store, offset)?.at;
        let Some(segment) = self.segment_at(start.segment_base_offset) else {
            return Ok((0, true));
        };
        let size = segment.size.saturating_sub(start.position).min(max_bytes);
        if !segment.offset_index.prefetch(store) {
            return Ok((size, false));
        }

        // A check reads the neighbours of its batches too.
        let before = segment
            .offset_index
            .lookup(store, offset.saturating_sub(1))?;
        let from = before
            .position
            .min(start.position.saturating_sub(WINDOW_BYTES));
        let until = start
            .position
            .saturating_add(size)
            .saturating_add(WINDOW_BYTES);
        Ok((size, segment.prefetch(store, from..until)))
    }

    /// Starts loading what the search for `offset` reads. Returns whether it is loaded already.
    pub fn prefetch_position(&self, store: &mut S, offset: i64) -> Result<bool, StoreError> {
        if self.known_position(offset).is_some() {
            return Ok(true);
        }
        let index = self.segment_index(offset);
        let Some(segment) = index.and_then(|index| self.segments.get(index)) else {
            return Ok(true);
        };
        if !segment.offset_index.prefetch(store) {
            return Ok(false);
        }

        let searched = segment.offset_index.positions_around(store, offset)?;
        let until = searched.end.saturating_add(BATCH_HEADER_SIZE as u64);
        Ok(segment.prefetch(store, searched.start..until))
    }

    /// Tells whether `offset` is known to lie among the last bytes of the log.
    pub fn is_in_tail(&self, offset: i64) -> bool {
        let (Some(at), Some(active)) = (self.known_position(offset), self.active()) else {
            return false;
        };
        at.segment_base_offset == active.base_offset
            && active.size.saturating_sub(at.position) <= TAIL_BYTES
    }
}

impl<F: Clone> Segment<F> {
    /// Starts loading those of the positions that the segment has. Returns whether they are loaded
    /// already.
    fn prefetch<S: LogStore<File = F>>(&self, store: &mut S, positions: Range<u64>) -> bool {
        store.prefetch(&self.log, positions.start..positions.end.min(self.size))
    }
}
