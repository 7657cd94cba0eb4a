//! A file of fixed-size entries, in rising order: what the offset index and the time index have in
//! common.
//!
//! New entries wait in a small tail in memory and reach the file together, so that an append of
//! records costs one write and not three. Nothing is lost by that: after an unclean stop the
//! indexes of the segments that could be concerned are rebuilt from the records. Entries in the
//! file are read when they are searched; nothing of them is kept.

use std::io::IoSlice;

use super::store::{LogStore, StoreError};

/// Bytes of entries that may wait in memory.
const TAIL_BYTES_MAX: usize = 4_096;
/// Bytes that the last step of a search reads at once.
const BLOCK_BYTES: usize = 4_096;

/// An index file of sorted `N`-byte entries, with a write buffer.
#[derive(Clone, Debug)]
pub(crate) struct IndexFile<F, const N: usize> {
    file: F,
    /// Entries in the file.
    written: u32,
    /// The newest entries, which are not in the file yet.
    tail: Vec<[u8; N]>,
}

impl<F: Clone, const N: usize> IndexFile<F, N> {
    /// Wraps a file of `len` bytes. A torn last entry is not counted.
    pub(crate) fn new(file: F, len: u64) -> Self {
        let written = u32::try_from(len.checked_div(N as u64).unwrap_or(0)).unwrap_or(u32::MAX);
        Self {
            file,
            written,
            tail: Vec::new(),
        }
    }

    /// Returns the file. Call [`IndexFile::write_out`] before syncing it.
    pub(crate) fn file(&self) -> &F {
        &self.file
    }

    /// Returns the number of entries, including buffered ones.
    pub(crate) fn entries(&self) -> u32 {
        self.written
            .saturating_add(u32::try_from(self.tail.len()).unwrap_or(u32::MAX))
    }

    /// Writes the buffered entries to the file if the buffer is full, so that the next
    /// [`IndexFile::push`] needs no I/O.
    pub(crate) fn reserve<S: LogStore<File = F>>(
        &mut self,
        store: &mut S,
    ) -> Result<(), StoreError> {
        if self.tail.len().saturating_add(1).saturating_mul(N) > TAIL_BYTES_MAX {
            self.write_out(store)?;
        }
        Ok(())
    }

    /// Appends an index entry to the in-memory buffer, without writing it to the file yet.
    pub(crate) fn push(&mut self, entry: [u8; N]) {
        self.tail.push(entry);
    }

    /// Writes the buffered entries to the file, and frees the buffer. Returns false if it was
    /// empty.
    pub(crate) fn write_out<S: LogStore<File = F>>(
        &mut self,
        store: &mut S,
    ) -> Result<bool, StoreError> {
        if self.tail.is_empty() {
            return Ok(false);
        }
        store.append(&self.file, &[IoSlice::new(self.tail.as_flattened())])?;
        self.written = self.entries();
        self.tail = Vec::new();
        Ok(true)
    }

    /// Starts loading the file into memory. Returns whether it is loaded already.
    pub(crate) fn prefetch<S: LogStore<File = F>>(&self, store: &mut S) -> bool {
        self.written == 0 || store.prefetch(&self.file, 0..position::<N>(self.written))
    }

    /// Returns the entry at `index`, counted from 0; `None` past the end.
    pub(crate) fn entry<S: LogStore<File = F>>(
        &self,
        store: &mut S,
        index: u32,
    ) -> Result<Option<[u8; N]>, StoreError> {
        if index >= self.written {
            let index = usize::try_from(index.saturating_sub(self.written)).unwrap_or(usize::MAX);
            return Ok(self.tail.get(index).copied());
        }
        let mut entry = [0; N];
        let read = store.read_at(&self.file, position::<N>(index), &mut entry)?;
        Ok((read == N).then_some(entry))
    }

    /// Returns the last entry; `None` if the index is empty.
    pub(crate) fn last<S: LogStore<File = F>>(
        &self,
        store: &mut S,
    ) -> Result<Option<[u8; N]>, StoreError> {
        match self.entries().checked_sub(1) {
            Some(last) => self.entry(store, last),
            None => Ok(None),
        }
    }

    /// Returns the index of the first entry for which `before` is false, searching from `from` on.
    /// `before` must be true for a prefix of the entries.
    pub(crate) fn partition_point<S: LogStore<File = F>>(
        &self,
        store: &mut S,
        from: u32,
        mut before: impl FnMut(&[u8; N]) -> bool,
    ) -> Result<u32, StoreError> {
        if let Some(first) = self.tail.first()
            && (from >= self.written || before(first))
        {
            let in_tail = self.tail.partition_point(before);
            return Ok(self
                .written
                .saturating_add(u32::try_from(in_tail).unwrap_or(u32::MAX)));
        }

        let block_entries = u32::try_from(BLOCK_BYTES.checked_div(N).unwrap_or(1)).unwrap_or(1);
        let mut low = from;
        let mut high = self.written;

        // Sequential readers find what they look for in the first block after `from`.
        let near = from.saturating_add(block_entries);
        if from > 0 && near < high {
            match self.entry(store, near)? {
                Some(entry) if before(&entry) => low = near,
                _ => high = near,
            }
        }

        while high.saturating_sub(low) > block_entries {
            let middle = low.midpoint(high);
            match self.entry(store, middle)? {
                Some(entry) if before(&entry) => low = middle.saturating_add(1),
                _ => high = middle,
            }
        }

        let mut block = [0; BLOCK_BYTES];
        let wanted = usize::try_from(high.saturating_sub(low))
            .unwrap_or(0)
            .saturating_mul(N);
        let Some(block) = block.get_mut(..wanted) else {
            return Ok(low);
        };

        let read = store.read_at(&self.file, position::<N>(low), block)?;
        let (entries, _) = block.get(..read).unwrap_or_default().as_chunks::<N>();
        let found = entries.partition_point(before);
        Ok(low.saturating_add(u32::try_from(found).unwrap_or(u32::MAX)))
    }

    /// Tells whether the index's entries are in order, meaning that `follows(previous, next)` holds
    /// for every adjacent pair.
    pub(crate) fn rises<S: LogStore<File = F>>(
        &self,
        store: &mut S,
        follows: impl Fn(&[u8; N], &[u8; N]) -> bool,
    ) -> Result<bool, StoreError> {
        let mut before = None;
        let mut rises = |entry: &[u8; N]| {
            before
                .replace(*entry)
                .is_none_or(|before| follows(&before, entry))
        };
        let mut block = [0; BLOCK_BYTES];
        let mut next = 0;
        let whole = BLOCK_BYTES.saturating_sub(BLOCK_BYTES.checked_rem(N).unwrap_or(0));

        while next < self.written {
            let read = store.read_at(
                &self.file,
                position::<N>(next),
                block.get_mut(..whole).unwrap_or_default(),
            )?;
            let (entries, _) = block.get(..read).unwrap_or_default().as_chunks::<N>();
            if entries.is_empty() || !entries.iter().all(&mut rises) {
                return Ok(false);
            }
            next = next.saturating_add(u32::try_from(entries.len()).unwrap_or(u32::MAX));
        }
        Ok(self.tail.iter().all(rises))
    }

    /// Empties the index: truncates its file, including any partly written entry, and drops the
    /// buffered entries.
    pub(crate) fn clear<S: LogStore<File = F>>(&mut self, store: &mut S) -> Result<(), StoreError> {
        store.truncate(&self.file, 0)?;
        self.written = 0;
        self.tail = Vec::new();
        Ok(())
    }

    /// Keeps the first `entries` only.
    pub(crate) fn truncate<S: LogStore<File = F>>(
        &mut self,
        store: &mut S,
        entries: u32,
    ) -> Result<(), StoreError> {
        if entries >= self.written {
            let keep = usize::try_from(entries.saturating_sub(self.written)).unwrap_or(usize::MAX);
            self.tail.truncate(keep);
            return Ok(());
        }
        store.truncate(&self.file, position::<N>(entries))?;
        self.written = entries;
        self.tail = Vec::new();
        Ok(())
    }
}

/// Returns the byte position of entry `index`, with entries of `N` bytes.
fn position<const N: usize>(index: u32) -> u64 {
    u64::from(index).saturating_mul(N as u64)
}
