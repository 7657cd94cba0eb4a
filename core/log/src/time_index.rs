//! `.timeindex`: timestamp → offset, for lookups by time.
//!
//! An entry is 12 bytes: a timestamp, and an offset relative to the segment's base offset such that
//! no record up to that offset is newer. Entries rise in both.

use super::index_file::IndexFile;
use super::store::{LogStore, StoreError};

/// Bytes in an entry.
pub const TIME_INDEX_ENTRY_SIZE: usize = 12;

/// An entry of a segment's time index: a timestamp in ms and its offset. A timestamp of −1 means
/// that there is none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampOffset {
    /// The timestamp in milliseconds since the epoch.
    pub timestamp: i64,
    /// The offset: absolute, not relative to the segment.
    pub offset: i64,
}

/// A segment's `.timeindex` file, which maps timestamps to offsets.
#[derive(Clone, Debug)]
pub(crate) struct TimeIndex<F> {
    base_offset: i64,
    entries: IndexFile<F, TIME_INDEX_ENTRY_SIZE>,
    last: TimestampOffset,
}

impl<F: Clone> TimeIndex<F> {
    /// Opens an index over a file of `len` bytes, without checking its entries.
    pub(crate) fn open<S: LogStore<File = F>>(
        store: &mut S,
        file: F,
        base_offset: i64,
        len: u64,
    ) -> Result<Self, StoreError> {
        let none = TimestampOffset {
            timestamp: -1,
            offset: base_offset,
        };
        let mut index = Self {
            base_offset,
            entries: IndexFile::new(file, len),
            last: none,
        };
        index.last = index.read_last(store)?;
        Ok(index)
    }

    pub(crate) fn file(&self) -> &F {
        self.entries.file()
    }

    /// Returns the number of entries, including buffered ones.
    pub(crate) fn entries(&self) -> u32 {
        self.entries.entries()
    }

    /// Returns the last entry; its timestamp is −1 if the index is empty.
    pub(crate) fn last(&self) -> TimestampOffset {
        self.last
    }

    /// Tells whether the index has room for at most one more entry within `segment.index.bytes`.
    /// That last entry is reserved for the largest timestamp, which is added when the segment is
    /// closed.
    pub(crate) fn is_full(&self, segment_index_bytes: u64) -> bool {
        u64::from(self.entries()).saturating_add(1)
            >= segment_index_bytes
                .checked_div(TIME_INDEX_ENTRY_SIZE as u64)
                .unwrap_or(0)
    }

    /// Writes the buffered entries to the file if the buffer is full, so that the next
    /// [`TimeIndex::push`] needs no I/O.
    pub(crate) fn reserve<S: LogStore<File = F>>(
        &mut self,
        store: &mut S,
    ) -> Result<(), StoreError> {
        self.entries.reserve(store)
    }

    /// Adds an entry if its timestamp is newer than the last one's.
    pub(crate) fn push(&mut self, entry: TimestampOffset) {
        let Ok(relative) = u32::try_from(entry.offset.saturating_sub(self.base_offset)) else {
            return;
        };
        if entry.timestamp <= self.last.timestamp
            || (self.entries() > 0 && entry.offset < self.last.offset)
        {
            return;
        }

        let [a, b, c, d, e, f, g, h] = entry.timestamp.to_be_bytes();
        let [i, j, k, l] = relative.to_be_bytes();
        self.entries.push([a, b, c, d, e, f, g, h, i, j, k, l]);
        self.last = entry;
    }

    /// Writes the buffered entries to the file. Returns false if there were none.
    pub(crate) fn write_out<S: LogStore<File = F>>(
        &mut self,
        store: &mut S,
    ) -> Result<bool, StoreError> {
        self.entries.write_out(store)
    }

    /// Returns the entry at `slot`, counted from 0; `None` past the end.
    pub(crate) fn entry<S: LogStore<File = F>>(
        &self,
        store: &mut S,
        slot: u32,
    ) -> Result<Option<TimestampOffset>, StoreError> {
        Ok(self
            .entries
            .entry(store, slot)?
            .map(|entry| self.parse(entry)))
    }

    /// Returns the last entry at or before `timestamp`; (−1, base offset) if there is none.
    pub(crate) fn lookup<S: LogStore<File = F>>(
        &self,
        store: &mut S,
        timestamp: i64,
    ) -> Result<TimestampOffset, StoreError> {
        let after = self
            .entries
            .partition_point(store, 0, |entry| self.parse(*entry).timestamp <= timestamp)?;
        let found = match after.checked_sub(1) {
            Some(slot) => self.entry(store, slot)?,
            None => None,
        };
        Ok(found.unwrap_or(TimestampOffset {
            timestamp: -1,
            offset: self.base_offset,
        }))
    }

    /// Tells whether timestamps strictly increase from entry to entry, and offsets never decrease.
    pub(crate) fn rises<S: LogStore<File = F>>(&self, store: &mut S) -> Result<bool, StoreError> {
        self.entries.rises(store, |before, after| {
            let before = self.parse(*before);
            let after = self.parse(*after);
            before.timestamp < after.timestamp && before.offset <= after.offset
        })
    }

    /// Removes all entries from the index, even if its file is corrupt.
    pub(crate) fn clear<S: LogStore<File = F>>(&mut self, store: &mut S) -> Result<(), StoreError> {
        self.entries.clear(store)?;
        self.last = TimestampOffset {
            timestamp: -1,
            offset: self.base_offset,
        };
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
        self.last = self.read_last(store)?;
        Ok(())
    }

    /// Reads the index's last entry. An empty index gives the timestamp −1 and the segment's base
    /// offset.
    fn read_last<S: LogStore<File = F>>(
        &self,
        store: &mut S,
    ) -> Result<TimestampOffset, StoreError> {
        let last = self.entries.last(store)?.map(|entry| self.parse(entry));
        Ok(last.unwrap_or(TimestampOffset {
            timestamp: -1,
            offset: self.base_offset,
        }))
    }

    /// Decodes an entry of this time index into its timestamp and absolute offset.
    fn parse(&self, entry: [u8; TIME_INDEX_ENTRY_SIZE]) -> TimestampOffset {
        parse(self.base_offset, entry)
    }
}

/// Parses the entries of an index file, and ignores a torn last one. `base_offset` comes from the
/// file's name.
pub fn entries(bytes: &[u8], base_offset: i64) -> impl Iterator<Item = TimestampOffset> {
    bytes
        .as_chunks()
        .0
        .iter()
        .map(move |entry| parse(base_offset, *entry))
}

/// Decodes a time index entry, adding `base_offset` to its relative offset.
fn parse(base_offset: i64, entry: [u8; TIME_INDEX_ENTRY_SIZE]) -> TimestampOffset {
    let [a, b, c, d, e, f, g, h, i, j, k, l] = entry;
    TimestampOffset {
        timestamp: i64::from_be_bytes([a, b, c, d, e, f, g, h]),
        offset: base_offset.saturating_add(i64::from(u32::from_be_bytes([i, j, k, l]))),
    }
}
