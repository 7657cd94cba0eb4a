//! [`Table`]: many writes that go into a keyspace as one file, past its journal and memtable.

use std::ops::Range;
use std::sync::Arc;
use std::thread::JoinHandle;

use fjall::Keyspace;

use crate::{Error, Result};

/// A table on its way to the disk. A thread of its own writes it, since that takes several syncs.
///
/// It appears whole or not at all, and only after the keyspace's earlier writes are on disk.
pub(super) struct Table {
    contents: Arc<TableContents>,
    writer: JoinHandle<fjall::Result<()>>,
}

/// Keys ascend.
pub(super) struct TableContents {
    bytes: Vec<u8>,
    /// The places of a key and of its value.
    entries: Vec<(Range<usize>, Option<Range<usize>>)>,
}

impl Table {
    pub fn write(keyspace: Keyspace, contents: TableContents) -> Result<Self> {
        let contents = Arc::new(contents);
        let (thread, shared) = (std::thread::Builder::new().name("store table".into()), contents.clone());
        let writer = thread.spawn(move || shared.ingest(&keyspace)).map_err(Error::state)?;
        Ok(Self { contents, writer })
    }

    /// `None` if the table does not have the key, and `Some(None)` if it deletes it.
    pub fn get(&self, key: &[u8]) -> Option<Option<&[u8]>> {
        let TableContents { bytes, entries } = &*self.contents;
        let index = entries.binary_search_by_key(&key, |(key, _)| &bytes[key.clone()]).ok()?;
        Some(entries[index].1.clone().map(|value| &bytes[value]))
    }

    pub fn is_finished(&self) -> bool {
        self.writer.is_finished()
    }

    pub fn wait(self) -> Result {
        self.writer.join().map_err(|_| Error::state("the database has panicked"))?.map_err(Error::state)
    }
}

impl TableContents {
    pub fn with_capacity(entries: usize, bytes: usize) -> Self {
        Self { bytes: Vec::with_capacity(bytes), entries: Vec::with_capacity(entries) }
    }

    /// The key is given in parts.
    pub fn push(&mut self, key: &[&[u8]], value: Option<&[u8]>) {
        let start = self.bytes.len();
        key.iter().for_each(|part| self.bytes.extend_from_slice(part));
        let key_end = self.bytes.len();
        self.bytes.extend_from_slice(value.unwrap_or_default());
        self.entries.push((start..key_end, value.map(|_| key_end..self.bytes.len())));
    }

    fn ingest(&self, keyspace: &Keyspace) -> fjall::Result<()> {
        let mut ingestion = keyspace.start_ingestion()?;
        for (key, value) in self.entries.iter().cloned() {
            match value {
                Some(value) => ingestion.write(&self.bytes[key], &self.bytes[value])?,
                None => ingestion.write_tombstone(&self.bytes[key])?,
            }
        }
        ingestion.finish()
    }
}
