//! [`KeyspaceBackend`]: one task's store, as a keyspace of the instance's database.

use std::ops::Bound;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use fjall::compaction::Leveled;
use fjall::config::PartitioningPolicy;
use fjall::{Database, Keyspace, KeyspaceCreateOptions};

use super::rows::RowCache;
use super::table::PendingTable;
use crate::state::{Backend, Batch, Entries, KeyRange};
use crate::{Error, Result};

pub(super) const CHECKPOINT: &[u8] = &[0];
/// Marks a keyspace that may take whole tables. Earlier versions emptied a keyspace by a record in
/// the journal, whose replay at each start would drop later tables too.
const TAKES_TABLES: &[u8] = &[0, 0];
/// The first byte of every entry's key, since the database takes no empty key.
pub(super) const ENTRY: &[u8] = &[1];
const MEMTABLE_BYTES: u64 = 4 << 20;
/// A memtable keeps overwritten values too, so that of a store with few keys is flushed by its age.
const MEMTABLE_AGE_MAX: Duration = Duration::from_mins(1);
/// The number of writes from which a table of their own costs less than the journal and memtable.
pub(super) const TABLE_WRITES_MIN: usize = 4_096;
/// The number of new tables that are compacted together.
const NEW_TABLES: u8 = 8;
/// The first level holds [`NEW_TABLES`] tables of this size, and each compaction of new tables
/// rewrites it whole. With the database's default, that would be all of a store up to 512 MiB.
const TABLE_BYTES: u64 = 4 << 20;
/// How much larger the second level is than the first, and each further one than the last.
const LEVEL_RATIOS: [f32; 2] = [4.0, 8.0];
/// The number of uncompacted tables from which writes go through the journal, which can stall a
/// writer.
const NEW_TABLES_MAX: usize = 20;

/// The backend of one task's persistent store: a keyspace with a read cache.
pub(super) struct KeyspaceBackend {
    database: Database,
    contents: Mutex<Contents>,
    /// The store's lease. It is released after the last table is written, so that the next user
    /// finds that table.
    _lease: Arc<()>,
}

/// The mutable state of a state store's on-disk backend: its keyspace, its row cache, and any
/// pending or failed write.
struct Contents {
    keyspace: Keyspace,
    rows: RowCache,
    /// The last write, while the keyspace may lack it.
    table: Option<PendingTable>,
    /// The error of a lost write, if any. No later checkpoint would be true, so it persists.
    health: Result,
    /// When the memtable is next flushed for its age.
    flush_at: Instant,
}

impl KeyspaceBackend {
    /// Opens the keyspace `name` as a state store's backend, with `rows` as its read cache. Holding
    /// `lease` marks the store as in use until the backend is dropped.
    pub(crate) fn open(
        database: &Database,
        name: &str,
        mut rows: RowCache,
        lease: Arc<()>,
    ) -> Result<Self> {
        let keyspace = open_keyspace(database, name).map_err(Error::state)?;
        rows.clear(is_empty(&keyspace)?);
        let flush_at = Instant::now() + MEMTABLE_AGE_MAX;
        let contents = Mutex::new(Contents {
            keyspace,
            rows,
            table: None,
            health: Ok(()),
            flush_at,
        });
        Ok(Self {
            database: database.clone(),
            contents,
            _lease: lease,
        })
    }

    /// Locks the backend's mutable state, ignoring poisoning.
    fn contents(&self) -> MutexGuard<'_, Contents> {
        self.contents.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Locks the store's contents, and waits until all its pending writes have reached the
    /// underlying keyspace.
    fn lock_after_writes(&self) -> Result<MutexGuard<'_, Contents>> {
        let mut contents = self.contents();
        contents.settle().map(|()| contents)
    }

    /// Commits a state store's `writes` and its checkpoint atomically, through the write-ahead log
    /// of the Fjall storage engine.
    fn write_to_journal(
        &self,
        keyspace: &Keyspace,
        writes: &Batch,
        checkpoint: &[u8],
    ) -> fjall::Result<()> {
        let mut batch = self.database.batch();
        for (key, value) in writes.order().into_iter().map(|index| writes.get(index)) {
            match value {
                Some(value) => batch.insert(keyspace, [ENTRY, key].concat(), value),
                None => batch.remove(keyspace, [ENTRY, key].concat()),
            }
        }
        batch.insert(keyspace, CHECKPOINT, checkpoint);
        batch.commit()
    }
}

impl Backend for KeyspaceBackend {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let mut contents = self.contents();
        if let Some(value) = contents.rows.get(key) {
            return Ok(value.map(Bytes::copy_from_slice));
        }
        let value = if key_fits(key) {
            contents.read(&[ENTRY, key].concat())?
        } else {
            None
        };
        contents.rows.insert(key, value.as_deref());
        Ok(value)
    }

    fn range(&self, range: KeyRange) -> Entries<'_> {
        let (from, to) = range;
        let contents = match self.lock_after_writes() {
            Ok(contents) => contents,
            Err(error) => return Box::new(std::iter::once(Err(error))),
        };

        // No stored key is as long as a bound that is cut here.
        let cut = |key: Bytes| {
            [
                ENTRY,
                &key[..key.len().min(usize::from(u16::MAX) - ENTRY.len())],
            ]
            .concat()
        };
        let from = if from == Bound::Unbounded {
            Bound::Included(Bytes::new())
        } else {
            from
        };
        Box::new(
            contents
                .keyspace
                .range((from.map(cut), to.map(cut)))
                .map(|found| {
                    let (key, value) = found.into_inner().map_err(Error::state)?;
                    Ok((
                        Bytes::copy_from_slice(&key[ENTRY.len()..]),
                        Bytes::copy_from_slice(&value),
                    ))
                }),
        )
    }

    fn write(&self, writes: Batch, checkpoint: Bytes) -> Result {
        if let Some((key, _)) = writes.iter().find(|(key, _)| !key_fits(key)) {
            let sentence = format!(
                "a key of {} bytes is too long for a store on disk",
                key.len()
            );
            return Err(Error::state(sentence));
        }

        let Contents {
            keyspace,
            rows,
            table,
            health,
            flush_at,
        } = &mut *self.lock_after_writes()?;
        if *flush_at <= Instant::now() {
            *flush_at = Instant::now() + MEMTABLE_AGE_MAX;
            keyspace.rotate_memtable().map_err(Error::state)?;
        }

        let is_table = writes.len() >= TABLE_WRITES_MIN
            && keyspace.l0_table_count() < NEW_TABLES_MAX
            && keyspace.contains_key(TAKES_TABLES).map_err(Error::state)?;
        writes
            .iter()
            .for_each(|(key, value)| rows.update(key, value));
        *health = if is_table {
            PendingTable::write(keyspace.clone(), writes, checkpoint)
                .map(|written| *table = Some(written))
        } else {
            self.write_to_journal(keyspace, &writes, &checkpoint)
                .map_err(Error::state)
        };

        // The rows must not show a write that has failed.
        health.clone().inspect_err(|_| rows.clear(false))
    }

    fn room(&self) -> usize {
        self.contents().rows.share()
    }

    fn settle(&self) -> Result {
        self.contents().settle()
    }

    fn checkpoint(&self) -> Result<Option<Bytes>> {
        self.contents().read(CHECKPOINT)
    }

    fn clear(&self) -> Result {
        let Contents { keyspace, rows, .. } = &mut *self.lock_after_writes()?;
        rows.clear(false);
        if !is_empty(keyspace)? {
            self.database
                .delete_keyspace(keyspace.clone())
                .map_err(Error::state)?;
            *keyspace = open_keyspace(&self.database, keyspace.name()).map_err(Error::state)?;
        }
        rows.clear(true);
        Ok(())
    }
}

impl Drop for KeyspaceBackend {
    fn drop(&mut self) {
        // The changelog makes up for a table that is lost.
        let _ = self.settle();
    }
}

impl Contents {
    /// Returns the value of a state store's key. Writes that are still being flushed take
    /// precedence over the data on disk.
    fn read(&mut self, key: &[u8]) -> Result<Option<Bytes>> {
        match self
            .table
            .as_ref()
            .filter(|table| !table.is_finished())
            .map(|table| table.get(key))
        {
            Some(Some(value)) => return Ok(value.map(Bytes::copy_from_slice)),
            Some(None) => {}
            None => self.settle()?,
        }

        Ok(self
            .keyspace
            .get(key)
            .map_err(Error::state)?
            .as_deref()
            .map(Bytes::copy_from_slice))
    }

    /// Waits until the batch that is being written to the store's keyspace in the background, if
    /// any, is done. Fails if that write or an earlier one was lost.
    fn settle(&mut self) -> Result {
        if let Some(table) = self.table.take() {
            self.health = table.wait();
        }
        self.health.clone()
    }
}

/// Opens the `fjall` keyspace `name` for Streams state, creating it if necessary.
pub(super) fn open_keyspace(database: &Database, name: &str) -> fjall::Result<Keyspace> {
    let is_new = !database.keyspace_exists(name);
    let keyspace = database.keyspace(name, || {
        let compaction = Leveled::default()
            .with_l0_threshold(NEW_TABLES)
            .with_table_target_size(TABLE_BYTES)
            .with_level_ratio_policy(LEVEL_RATIOS.into());
        // A whole filter or index outgrows a shard of the block cache, and is then read again for
        // each key. In a flushed memtable they are small, and the database pins them.
        let partitioned = || PartitioningPolicy::new([false, true]);
        KeyspaceCreateOptions::default()
            .max_memtable_size(MEMTABLE_BYTES)
            .compaction_strategy(Arc::new(compaction))
            .filter_block_partitioning_policy(partitioned())
            .index_block_partitioning_policy(partitioned())
    })?;
    if is_new {
        keyspace.insert(TAKES_TABLES, [])?;
    }
    Ok(keyspace)
}

/// Every write leaves a checkpoint, so a keyspace without one is empty.
fn is_empty(keyspace: &Keyspace) -> Result<bool> {
    Ok(!keyspace.contains_key(CHECKPOINT).map_err(Error::state)?)
}

/// Tells whether a state store key is short enough for the on-disk database, whose limit is about
/// 64 KiB including an internal prefix.
fn key_fits(key: &[u8]) -> bool {
    ENTRY.len() + key.len() < u16::MAX.into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::native::rows::CacheBudget;

    #[test]
    fn an_old_memtable_is_flushed_although_it_is_small() {
        let directory = tempfile::tempdir().unwrap();
        let database = Database::builder(directory.path()).open().unwrap();
        let rows = RowCache::new(CacheBudget::new(0));
        let backend = KeyspaceBackend::open(&database, "store", rows, Arc::default()).unwrap();
        let write = |key: &[u8]| {
            backend
                .write(Batch::from_iter([(key, Some(key))]), Bytes::new())
                .unwrap();
        };
        write(b"a");
        backend.contents().flush_at = Instant::now();
        write(b"b");

        let keyspace = backend.contents().keyspace.clone();
        assert!(keyspace.sealed_memtable_count() + keyspace.table_count() > 0);
        assert_eq!(
            backend.range((Bound::Unbounded, Bound::Unbounded)).count(),
            2
        );
    }
}
