//! The place of each key's row, on disk. It lasts only as long as its writer.

use std::collections::HashMap;
use std::fs::{DirBuilder, File, TryLockError};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use fjall::{Database, Keyspace, KeyspaceCreateOptions};

/// So many entries are written together, past the database's journal.
const RECENT_MAX: usize = if cfg!(test) { 16 } else { 100_000 };
const CACHE_BYTES: u64 = 16 << 20;

pub(super) struct Index {
    recent: HashMap<Box<[u8]>, Entry>,
    keyspace: Keyspace,
    _database: Database,
    _lock: File,
}

/// A key's last row, which may be deleted, and the partition and time of its last record.
#[derive(Clone, Copy, Debug)]
pub(super) struct Entry {
    pub place: Place,
    pub partition: i32,
    pub timestamp: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    pub file: u32,
    pub position: u32,
}

impl Place {
    /// In place of a file, for the rows that are not written yet.
    pub(super) const BATCH: u32 = u32::MAX;
    pub(super) const NOWHERE: Self = Self { file: 0, position: 0 };
}

impl Index {
    pub(super) fn new(state_dir: &Path) -> fjall::Result<Self> {
        let (directory, lock) = free_directory(state_dir)?;
        let database =
            Database::builder(directory).temporary(true).worker_threads(1).cache_size(CACHE_BYTES).open()?;
        let keyspace = database.keyspace("keys", KeyspaceCreateOptions::default)?;
        Ok(Self { recent: HashMap::new(), keyspace, _database: database, _lock: lock })
    }

    pub(super) fn get(&self, id: &[u8]) -> fjall::Result<Option<Entry>> {
        match self.recent.get(id) {
            Some(entry) => Ok(Some(*entry)),
            None => Ok(self.keyspace.get(id)?.and_then(|bytes| Entry::read(&bytes))),
        }
    }

    pub(super) fn insert(&mut self, id: &[u8], entry: Entry) -> fjall::Result<()> {
        self.recent.insert(id.into(), entry);
        if self.recent.len() < RECENT_MAX {
            return Ok(());
        }
        let (mut entries, mut table) =
            (Vec::from_iter(self.recent.drain()), self.keyspace.start_ingestion()?);
        entries.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        entries.iter().try_for_each(|(id, entry)| {
            table.write(&**id, entry.words().map(u32::to_le_bytes).as_flattened())
        })?;
        table.finish()
    }
}

impl Entry {
    fn words(self) -> [u32; 5] {
        let Self { place, partition, timestamp } = self;
        [place.file, place.position, partition.cast_unsigned(), (timestamp >> 32) as u32, timestamp as u32]
    }

    fn read(bytes: &[u8]) -> Option<Self> {
        let [file, position, partition, high, low] =
            bytes.as_chunks().0.first_chunk()?.map(u32::from_le_bytes);
        Some(Self {
            place: Place { file, position },
            partition: partition.cast_signed(),
            timestamp: i64::from(high) << 32 | i64::from(low),
        })
    }
}

/// The first one that no writer has locked, without what a killed one has left there.
fn free_directory(state_dir: &Path) -> std::io::Result<(PathBuf, File)> {
    DirBuilder::new().recursive(true).mode(0o700).create(state_dir)?;
    let mut number = 0;
    loop {
        let directory = state_dir.join(format!("ottla-keys-{number}"));
        let lock = File::create(directory.with_extension("lock"))?;
        match lock.try_lock() {
            Ok(()) if directory.exists() => {
                return std::fs::remove_dir_all(&directory).map(|()| (directory, lock));
            }
            Ok(()) => return Ok((directory, lock)),
            Err(TryLockError::WouldBlock) => number += 1,
            Err(TryLockError::Error(error)) => return Err(error),
        }
    }
}
