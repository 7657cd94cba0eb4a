//! The place of each key's row: in memory, and on disk once there are many.
//!
//! The files outlast their writer only if it stops cleanly, and leaves a [`Checkpoint`].

use std::collections::HashMap;
use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use fjall::config::{PartitioningPolicy, PinningPolicy};
use fjall::{Database, Keyspace, KeyspaceCreateOptions, PersistMode};
use serde::{Deserialize, Serialize};

/// The number of entries that are written to disk together, bypassing the database's journal.
const RECENT_MAX: usize = if cfg!(test) { 16 } else { 100_000 };
/// An index with fewer entries is rebuilt faster than a database is opened.
const KEPT_MIN: usize = RECENT_MAX / 10;
/// Holds the filters of some twenty million keys.
const CACHE_BYTES: u64 = 32 << 20;
const PREFIX: &str = "ottla-keys-";
const CHECKPOINT: &str = "ottla-checkpoint-v1.json";
/// After this time the table is taken to have moved to another machine.
const CHECKPOINT_AGE_MAX: Duration = Duration::from_hours(7 * 24);

/// A map from each key to the location of its row, which spills from memory to disk.
pub(super) struct Index {
    recent: HashMap<Box<[u8]>, Entry>,
    store: Option<Store>,
    /// The table's index directory, which another writer may have locked.
    directory: PathBuf,
}

/// The on-disk part of the index from a lake table's keys to their latest rows: a `fjall` database
/// in a locked directory. The fields must drop in their declared order, so that the database closes
/// before the lock is released.
struct Store {
    keyspace: Keyspace,
    database: Database,
    directory: Directory,
}

/// The locked directory of an on-disk key index. It is deleted on drop, unless a checkpoint was
/// saved in it for the next writer.
struct Directory {
    path: PathBuf,
    _lock: File,
}

/// The metadata saved with a lake table's key-to-row index, so that the next writer can reuse the
/// index. It holds the Iceberg snapshot that the index reflects, and the numbers by which the index
/// refers to data files.
#[derive(Serialize, Deserialize)]
pub(super) struct Checkpoint {
    pub(crate) snapshot_id: i64,
    /// The numbers by which entries name the data files.
    pub(crate) numbers: HashMap<String, u32>,
    pub(crate) last_number: u32,
}

/// The entry for one record key in the index of a lake table that keeps each key's latest row. It
/// holds the row's location, and the latest record's partition and timestamp. The row may since
/// have been deleted.
#[derive(Clone, Copy, Debug)]
pub(super) struct Entry {
    pub place: RowLocation,
    pub partition: i32,
    pub timestamp: i64,
}

/// The location of a row: its data file's number and its position in that file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RowLocation {
    pub file: u32,
    pub position: u32,
}

impl RowLocation {
    /// The file number of rows that are not written yet.
    pub(super) const BATCH: u32 = u32::MAX;
    pub(super) const NOWHERE: Self = Self {
        file: 0,
        position: 0,
    };
}

impl Index {
    /// Creates an empty key index that spills to a directory under `state_dir`. `table` is the
    /// table's UUID.
    pub(super) fn new(state_dir: &Path, table: &str) -> Self {
        Self {
            recent: HashMap::new(),
            store: None,
            directory: state_dir.join(format!("{PREFIX}{table}")),
        }
    }

    /// Reopens the key-to-row index that an earlier writer saved on disk, and returns its
    /// checkpoint. An index that was not saved at the Iceberg snapshot `snapshot_id` is stale: it
    /// is deleted, and `None` is returned.
    pub(super) fn restore(&mut self, snapshot_id: Option<i64>) -> Option<Checkpoint> {
        let path = self.directory.join(CHECKPOINT);
        let directory = path
            .exists()
            .then(|| Directory::lock(&self.directory))?
            .ok()??;
        let text = fs::read(&path).ok()?;

        // The files change from now on, so a crash must not find the checkpoint again.
        fs::remove_file(&path)
            .and_then(|()| File::open(&self.directory)?.sync_all())
            .ok()?;
        let checkpoint: Checkpoint = serde_json::from_slice(&text).ok()?;
        self.store = Some(
            (Some(checkpoint.snapshot_id) == snapshot_id)
                .then(|| Store::open(directory))?
                .ok()?,
        );
        Some(checkpoint)
    }

    /// Saves the index of the table's keys on disk, so that the next writer need not rebuild it.
    /// Skips an index that is small, or mostly stale because it has far more keys than the table
    /// has live `rows`.
    pub(super) fn close(mut self, checkpoint: &Checkpoint, rows: u64) -> fjall::Result<()> {
        let entries = self.recent.len()
            + self
                .store
                .as_ref()
                .map_or(0, |store| store.keyspace.approximate_len());
        if entries < KEPT_MIN || entries as u64 > 4 * rows + 10 * RECENT_MAX as u64 {
            return Ok(());
        }

        self.spill()?;
        let Some(Store {
            database,
            directory,
            ..
        }) = self.store.as_ref()
        else {
            return Ok(());
        };

        database.persist(PersistMode::SyncAll)?;
        // A checkpoint that a crash has cut is no JSON, and counts as none.
        Ok(fs::write(
            directory.path.join(CHECKPOINT),
            serde_json::json!(checkpoint).to_string(),
        )?)
    }

    /// Deletes the index that an earlier writer saved on disk.
    pub(super) fn delete(self) {
        _ = fs::remove_file(self.directory.join(CHECKPOINT))
            .and_then(|()| Directory::lock(&self.directory));
    }

    /// Looks up the entry for the record key `id`, first among the recent changes in memory and
    /// then on disk.
    pub(super) fn get(&self, id: &[u8]) -> fjall::Result<Option<Entry>> {
        match (self.recent.get(id), &self.store) {
            (None, Some(store)) => Ok(store
                .keyspace
                .get(id)?
                .and_then(|bytes| Entry::read(&bytes))),
            (entry, _) => Ok(entry.copied()),
        }
    }

    /// Looks up the location of the latest row for each record key in `ids`, omitting unknown keys.
    /// Keys are sorted before disk reads, so that adjacent keys can share a block read.
    pub(super) fn get_all<'a>(
        &self,
        mut ids: Vec<&'a [u8]>,
    ) -> fjall::Result<HashMap<&'a [u8], Entry>> {
        if self.store.is_some() {
            ids.sort_unstable();
            ids.dedup();
        }
        ids.into_iter()
            .filter_map(|id| self.get(id).map(|entry| Some(id).zip(entry)).transpose())
            .collect()
    }

    /// Stores the entry for the row key `id` in memory. Spills the in-memory entries to disk once
    /// there are `RECENT_MAX` of them.
    pub(super) fn insert(&mut self, id: &[u8], entry: Entry) -> fjall::Result<()> {
        self.recent.insert(id.into(), entry);
        if self.recent.len() < RECENT_MAX {
            Ok(())
        } else {
            self.spill()
        }
    }

    /// Moves the entries in memory to the store on disk, creating that if needed.
    fn spill(&mut self) -> fjall::Result<()> {
        if self.recent.is_empty() {
            return Ok(());
        }

        let store = match &mut self.store {
            Some(store) => store,
            none => none.insert(Store::open(Directory::lock_and_clear(&self.directory)?)?),
        };
        let mut entries = Vec::from_iter(self.recent.drain());
        let mut table = store.keyspace.start_ingestion()?;
        entries.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        entries.iter().try_for_each(|(id, entry)| {
            table.write(&**id, entry.words().map(u32::to_le_bytes).as_flattened())
        })?;
        table.finish()
    }
}

impl Store {
    /// Opens or creates the on-disk key index, a `fjall` database, in `directory`.
    fn open(directory: Directory) -> fjall::Result<Self> {
        // The cache refuses a block that is large for one of its shards, of which each core adds
        // four. A filter or an index in one block would then be read again for every key.
        let options = || {
            KeyspaceCreateOptions::default()
                .filter_block_partitioning_policy(PartitioningPolicy::all(true))
                .index_block_partitioning_policy(PartitioningPolicy::all(true))
                .filter_block_pinning_policy(PinningPolicy::all(true))
                .index_block_pinning_policy(PinningPolicy::all(true))
        };
        let database = Database::builder(&directory.path)
            .worker_threads(1)
            .cache_size(CACHE_BYTES)
            .open()?;
        Ok(Self {
            keyspace: database.keyspace("keys", options)?,
            database,
            directory,
        })
    }
}

impl Directory {
    /// Locks a directory; `None` if another writer holds the lock.
    fn lock(path: &Path) -> io::Result<Option<Self>> {
        let lock = File::create(path.with_extension("lock"))?;
        match lock.try_lock() {
            Ok(()) => Ok(Some(Self {
                path: path.to_owned(),
                _lock: lock,
            })),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    /// Claims the directory `own` for this writer's index by locking it and deleting its contents.
    /// If another writer holds the lock, tries the path with `-next` appended, and so on.
    fn lock_and_clear(own: &Path) -> io::Result<Self> {
        let state_dir = own.parent().unwrap_or(own);
        ottla_process::private::create_folder(state_dir)?;
        delete_abandoned(state_dir)?;

        let mut path = own.to_owned();
        loop {
            match Self::lock(&path)? {
                Some(directory) if path.exists() => {
                    return fs::remove_dir_all(&path).map(|()| directory);
                }
                Some(directory) => return Ok(directory),
                None => path.as_mut_os_string().push("-next"),
            }
        }
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        if !has_checkpoint(&self.path) {
            _ = fs::remove_dir_all(&self.path);
        }
    }
}

/// Returns whether the directory has a checkpoint younger than `CHECKPOINT_AGE_MAX`.
fn has_checkpoint(directory: &Path) -> bool {
    let written = fs::metadata(directory.join(CHECKPOINT)).and_then(|file| file.modified());
    written.is_ok_and(|time| time.elapsed().unwrap_or_default() < CHECKPOINT_AGE_MAX)
}

/// Deletes the on-disk key indexes in `state_dir` that are not in use and have no recent
/// checkpoint. They are left by killed writers, and by tables that have moved to another instance.
fn delete_abandoned(state_dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(state_dir)?.flatten() {
        let path = entry.path();
        if entry.file_name().to_string_lossy().starts_with(PREFIX)
            && path.is_dir()
            && !has_checkpoint(&path)
        {
            drop(Directory::lock(&path)?);
        }
    }
    Ok(())
}

impl Entry {
    /// Encodes the location of a key's latest row for the on-disk index. The five words are the
    /// data file, the position in that file, the Kafka partition, and the timestamp's high and low
    /// halves.
    fn words(self) -> [u32; 5] {
        let Self {
            place,
            partition,
            timestamp,
        } = self;
        [
            place.file,
            place.position,
            partition.cast_unsigned(),
            (timestamp >> 32) as u32,
            timestamp as u32,
        ]
    }

    /// Decodes an entry of the on-disk key index: the location of the key's latest row, and that
    /// record's partition and timestamp. Returns `None` if the bytes are too short.
    fn read(bytes: &[u8]) -> Option<Self> {
        let [file, position, partition, high, low] =
            bytes.as_chunks().0.first_chunk()?.map(u32::from_le_bytes);
        Some(Self {
            place: RowLocation { file, position },
            partition: partition.cast_signed(),
            timestamp: i64::from(high) << 32 | i64::from(low),
        })
    }
}
