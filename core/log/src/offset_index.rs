//! `.index`: offset → position, one entry about every `index.interval.bytes`.
//!
//! An entry is 8 bytes: a batch's last offset relative to the segment's base offset, and the
//! batch's byte position. Both are `i32` on disk, and never negative.

use std::ops::Range;

use super::index_file::IndexFile;
use super::store::{LogStore, StoreError};

/// Bytes in an entry.
pub const OFFSET_INDEX_ENTRY_SIZE: usize = 8;

/// An entry of the offset index: a batch's last offset, and its byte position in the segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OffsetPosition {
    /// The batch's last offset: absolute, not relative to the segment.
    pub offset: i64,
    /// Bytes from the start of the segment.
    pub position: u64,
}

/// A segment's `.index` file, which maps offsets to byte positions in the segment.
#[derive(Clone, Debug)]
pub(crate) struct OffsetIndex<F> {
    base_offset: i64,
    entries: IndexFile<F, OFFSET_INDEX_ENTRY_SIZE>,
    last_offset: i64,
}

impl<F: Clone> OffsetIndex<F> {
    /// Opens an index over a file of `len` bytes, without checking its entries.
    pub(crate) fn open<S: LogStore<File = F>>(
        store: &mut S,
        file: F,
        base_offset: i64,
        len: u64,
    ) -> Result<Self, StoreError> {
        let mut index = Self {
            base_offset,
            entries: IndexFile::new(file, len),
            last_offset: base_offset,
        };
        index.last_offset = index.last(store)?.map_or(base_offset, |last| last.offset);
        Ok(index)
    }

    pub(crate) fn file(&self) -> &F {
        self.entries.file()
    }

    /// Returns the number of entries, including buffered ones.
    pub(crate) fn entries(&self) -> u32 {
        self.entries.entries()
    }

    /// Tells whether another entry would exceed `segment.index.bytes`.
    pub(crate) fn is_full(&self, segment_index_bytes: u64) -> bool {
        u64::from(self.entries())
            >= segment_index_bytes
                .checked_div(OFFSET_INDEX_ENTRY_SIZE as u64)
                .unwrap_or(0)
    }

    /// Writes the buffered entries to the file if the buffer is full, so that the next
    /// [`OffsetIndex::push`] needs no I/O.
    pub(crate) fn reserve<S: LogStore<File = F>>(
        &mut self,
        store: &mut S,
    ) -> Result<(), StoreError> {
        self.entries.reserve(store)
    }

    /// Appends an entry that maps `offset` to the file `position`. Does nothing if the last entry
    /// already has this offset or a higher one.
    pub(crate) fn push(&mut self, offset: i64, position: u64) {
        let relative = u32::try_from(offset.saturating_sub(self.base_offset));
        let (Ok(relative), Ok(position)) = (relative, u32::try_from(position)) else {
            return;
        };
        if self.entries() > 0 && offset <= self.last_offset {
            return;
        }
        let [a, b, c, d] = relative.to_be_bytes();
        let [e, f, g, h] = position.to_be_bytes();
        self.entries.push([a, b, c, d, e, f, g, h]);
        self.last_offset = offset;
    }

    /// Writes the buffered entries to the file. Returns false if there were none.
    pub(crate) fn write_out<S: LogStore<File = F>>(
        &mut self,
        store: &mut S,
    ) -> Result<bool, StoreError> {
        self.entries.write_out(store)
    }

    /// Returns the last entry; `None` if the index is empty.
    pub(crate) fn last<S: LogStore<File = F>>(
        &self,
        store: &mut S,
    ) -> Result<Option<OffsetPosition>, StoreError> {
        Ok(self.entries.last(store)?.map(|entry| self.parse(entry)))
    }

    /// Returns the entry at `slot`, counted from 0; `None` past the end.
    pub(crate) fn entry<S: LogStore<File = F>>(
        &self,
        store: &mut S,
        slot: u32,
    ) -> Result<Option<OffsetPosition>, StoreError> {
        Ok(self
            .entries
            .entry(store, slot)?
            .map(|entry| self.parse(entry)))
    }

    /// Returns the last entry at or below `offset`, or else the start of the segment. A search for
    /// `offset` starts there.
    pub(crate) fn lookup<S: LogStore<File = F>>(
        &self,
        store: &mut S,
        offset: i64,
    ) -> Result<OffsetPosition, StoreError> {
        let after = self
            .entries
            .partition_point(store, 0, |entry| self.parse(*entry).offset <= offset)?;
        self.entry_before(store, after)
    }

    /// Returns the positions of the entries around `offset`, between which a search for it reads
    /// headers. After the last entry the range has no end.
    pub(crate) fn positions_around<S: LogStore<File = F>>(
        &self,
        store: &mut S,
        offset: i64,
    ) -> Result<Range<u64>, StoreError> {
        let after = self
            .entries
            .partition_point(store, 0, |entry| self.parse(*entry).offset <= offset)?;
        let start = self.entry_before(store, after)?.position;
        let next = self.entry(store, after)?;
        Ok(start..next.map_or(u64::MAX, |entry| entry.position))
    }

    /// Starts loading the index into memory. Returns whether it is loaded already.
    pub(crate) fn prefetch<S: LogStore<File = F>>(&self, store: &mut S) -> bool {
        self.entries.prefetch(store)
    }

    /// Finds the last index entry at or below the byte `position` of the segment, or the segment's
    /// start if there is none. Returns the entry's number and the entry. The search begins at entry
    /// number `from`, which must point below `position`.
    pub(crate) fn lookup_position<S: LogStore<File = F>>(
        &self,
        store: &mut S,
        from: u32,
        position: u64,
    ) -> Result<(u32, OffsetPosition), StoreError> {
        let after = self
            .entries
            .partition_point(store, from, |entry| self.parse(*entry).position <= position)?;
        Ok((after.saturating_sub(1), self.entry_before(store, after)?))
    }

    /// Tells whether offsets and positions strictly increase from entry to entry.
    pub(crate) fn rises<S: LogStore<File = F>>(&self, store: &mut S) -> Result<bool, StoreError> {
        self.entries.rises(store, |before, after| {
            let before = self.parse(*before);
            let after = self.parse(*after);
            before.offset < after.offset && before.position < after.position
        })
    }

    /// Empties the index, even if its file is corrupt.
    pub(crate) fn clear<S: LogStore<File = F>>(&mut self, store: &mut S) -> Result<(), StoreError> {
        self.entries.clear(store)?;
        self.last_offset = self.base_offset;
        Ok(())
    }

    /// Drops the entries from `offset` on.
    pub(crate) fn truncate_to<S: LogStore<File = F>>(
        &mut self,
        store: &mut S,
        offset: i64,
    ) -> Result<(), StoreError> {
        let keep = self
            .entries
            .partition_point(store, 0, |entry| self.parse(*entry).offset < offset)?;
        self.entries.truncate(store, keep)?;
        self.last_offset = self
            .last(store)?
            .map_or(self.base_offset, |last| last.offset);
        Ok(())
    }

    /// Returns the entry before `slot`, or the segment's start if there is none.
    fn entry_before<S: LogStore<File = F>>(
        &self,
        store: &mut S,
        slot: u32,
    ) -> Result<OffsetPosition, StoreError> {
        let found = match slot.checked_sub(1) {
            Some(slot) => self.entry(store, slot)?,
            None => None,
        };
        Ok(found.unwrap_or(OffsetPosition {
            offset: self.base_offset,
            position: 0,
        }))
    }

    /// Decodes an index entry into an absolute offset and a byte position in the segment.
    fn parse(&self, entry: [u8; OFFSET_INDEX_ENTRY_SIZE]) -> OffsetPosition {
        parse(self.base_offset, entry)
    }
}

/// Parses the entries of an index file, and ignores a torn last one. `base_offset` comes from the
/// file's name.
pub fn entries(bytes: &[u8], base_offset: i64) -> impl Iterator<Item = OffsetPosition> {
    bytes
        .as_chunks()
        .0
        .iter()
        .map(move |entry| parse(base_offset, *entry))
}

/// Decodes an offset index entry, adding the segment's `base_offset` to its relative offset.
fn parse(
    base_offset: i64,
    [a, b, c, d, e, f, g, h]: [u8; OFFSET_INDEX_ENTRY_SIZE],
) -> OffsetPosition {
    OffsetPosition {
        offset: base_offset.saturating_add(i64::from(u32::from_be_bytes([a, b, c, d]))),
        position: u64::from(u32::from_be_bytes([e, f, g, h])),
    }
}
