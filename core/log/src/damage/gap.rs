//! Offsets that are missing between two segments, because a file was cut short or removed.
//!
//! Such a gap holds no bad bytes, and compaction leaves gaps too. So it counts only in a log that
//! is not known to be compacted, and only until all other replicas have responded that they lack
//! it.

use std::ops::Range;

use crate::file_names::COMPACTED_FILE;
use crate::{Log, LogError, LogStore, checkpoint};

impl<S: LogStore> Log<S> {
    /// Returns the offsets that are missing between the segment that holds `offset` and the next.
    /// Returns `None` if there are none, if compaction may have removed them, or if the gap was
    /// accepted as harmless.
    pub fn unexplained_gap(
        &self,
        store: &mut S,
        offset: i64,
    ) -> Result<Option<Range<i64>>, LogError> {
        let index = self.segment_index(offset).unwrap_or(0);
        let Some([segment, next, ..]) = self.segments.get(index..) else {
            return Ok(None);
        };
        if segment.is_gap_accepted || self.may_be_compacted_at(segment.base_offset) {
            return Ok(None);
        }

        let mut end = segment
            .damage
            .last()
            .map_or(segment.base_offset, |damage| damage.offsets.end);
        let mut position = segment
            .offset_index
            .last(store)?
            .map_or(0, |entry| entry.position);
        while let Some(batch) = segment.batch_at(store, position)? {
            end = end.max(batch.header.next_offset());
            position = batch.end();
        }
        Ok(Some(end.max(self.log_start_offset)..next.base_offset).filter(|gap| !gap.is_empty()))
    }

    /// Tells whether compaction may have removed the record at `offset`, so that a gap there need
    /// not be damage.
    pub(crate) fn may_be_compacted_at(&self, offset: i64) -> bool {
        self.config.compact || self.cleaned_up_to > Some(offset) || self.compacted_below > offset
    }

    /// Records on disk that offset gaps below `offset` are due to compaction. Call it before making
    /// such a gap. Otherwise, if compaction is later turned off, recovery would mistake the gap for
    /// data lost in a power failure.
    pub fn expect_gaps_below(&mut self, store: &mut S, offset: i64) -> Result<(), LogError> {
        if self.compacted_below < offset {
            checkpoint::write_offset(store, &self.path(COMPACTED_FILE), offset)?;
            self.compacted_below = offset;
            self.compacted_changed = true;
            self.directory_changed = true;
        }
        Ok(())
    }
}
