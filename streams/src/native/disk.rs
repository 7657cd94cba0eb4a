//! Stores in `state.dir`: one LSM database for an instance, a keyspace for each task's store.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::{env, fs};

use bytes::Bytes;
use fjall::{Database, Keyspace, KeyspaceCreateOptions};
use ottla_protocol::Uuid;

use super::rows::Rows;
use crate::config::number;
use crate::state::{Backend, Entries, KeyRange, Storage, Writes};
use crate::{Error, ErrorKind, Result, StreamsConfig};

const CHECKPOINT: &[u8] = &[0];
/// The first byte of every entry's key, since the database takes no empty key.
const ENTRY: &[u8] = &[1];
const MEMTABLE_BYTES: u64 = 4 << 20;
/// The least that the database allows. A start replays the journal.
const JOURNAL_BYTES: u64 = 64 << 20;

pub(super) struct Disk {
    database: Database,
    row_bytes: Arc<usize>,
    open: Mutex<BTreeMap<String, Weak<Space>>>,
}

struct Space {
    database: Database,
    keyspace: Keyspace,
    rows: Mutex<Rows>,
}

impl Disk {
    /// Locks the application's directory. Returns its process id, which in a new one is `new_id`.
    pub fn open(config: &StreamsConfig, application_id: &str, new_id: Uuid) -> Result<(Self, Uuid)> {
        let root =
            config.0.get("state.dir").map_or_else(|| env::temp_dir().join("kafka-streams"), PathBuf::from);
        let directory = root.join(application_id).join("ottla");
        let cache_bytes = number(&config.0, "ottla.block.cache.bytes", 32 << 20, 0..=i64::MAX);
        let cache_bytes =
            cache_bytes.map_err(|sentence| ErrorKind::Config.because(sentence))?.cast_unsigned();
        let failed = |cause: &dyn std::fmt::Display| Error::state(cause).at(directory.display());
        let mut private = fs::DirBuilder::new();
        std::os::unix::fs::DirBuilderExt::mode(private.recursive(true), 0o700);
        fs::create_dir_all(&root)
            .and_then(|()| private.create(&directory))
            .map_err(|cause| failed(&cause))?;
        let builder = Database::builder(directory.join("stores"))
            .cache_size(cache_bytes)
            .max_journaling_size(JOURNAL_BYTES);
        let database = builder.open().map_err(|cause| match cause {
            fjall::Error::Locked => failed(&"another instance uses it: give each its own state.dir"),
            cause => failed(&format_args!("{cause}; without this directory the stores are restored")),
        })?;
        let id_file = directory.join("process-id");
        let id = match fs::read_to_string(&id_file).ok().and_then(|text| text.parse().ok()) {
            Some(id) => id,
            None => {
                fs::write(&id_file, new_id.to_string()).map(|()| new_id).map_err(|cause| failed(&cause))?
            }
        };
        let row_bytes = Arc::new(cache_bytes.try_into().unwrap_or(usize::MAX));
        Ok((Self { database, row_bytes, open: Mutex::default() }, id))
    }
}

impl Storage for Disk {
    fn open(&self, name: &str) -> Result<Option<Arc<dyn Backend>>> {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        if open.get(name).is_some_and(|space| space.strong_count() > 0) {
            return Ok(None);
        }
        let options = || KeyspaceCreateOptions::default().max_memtable_size(MEMTABLE_BYTES);
        let keyspace = self.database.keyspace(name, options).map_err(Error::state)?;
        let rows = Mutex::new(Rows::new(self.row_bytes.clone()));
        let space = Arc::new(Space { database: self.database.clone(), keyspace, rows });
        open.insert(name.to_owned(), Arc::downgrade(&space));
        Ok(Some(space))
    }
}

impl Space {
    fn rows(&self) -> MutexGuard<'_, Rows> {
        self.rows.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn read(&self, key: &[u8]) -> Result<Option<Bytes>> {
        Ok(self.keyspace.get(key).map_err(Error::state)?.as_deref().map(Bytes::copy_from_slice))
    }
}

impl Backend for Space {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let mut rows = self.rows();
        if let Some(value) = rows.get(key) {
            return Ok(value);
        }
        let value = entry(key).map_or(Ok(None), |key| self.read(&key))?;
        rows.insert(key, value.clone());
        Ok(value)
    }

    fn range(&self, (from, to): KeyRange) -> Entries<'_> {
        // No stored key is as long as a bound that is cut here.
        let cut = |key: Bytes| [ENTRY, &key[..key.len().min(usize::from(u16::MAX) - ENTRY.len())]].concat();
        let from = if from == Bound::Unbounded { Bound::Included(Bytes::new()) } else { from };
        Box::new(self.keyspace.range((from.map(cut), to.map(cut))).map(|found| {
            let (key, value) = found.into_inner().map_err(Error::state)?;
            Ok((Bytes::copy_from_slice(&key[ENTRY.len()..]), Bytes::copy_from_slice(&value)))
        }))
    }

    fn write(&self, writes: Writes, checkpoint: Bytes) -> Result {
        let mut batch = self.database.batch();
        for (key, value) in &writes {
            match value {
                Some(value) => batch.insert(&self.keyspace, entry(key)?, &**value),
                None => batch.remove(&self.keyspace, entry(key)?),
            }
        }
        batch.insert(&self.keyspace, CHECKPOINT, &*checkpoint);
        let mut rows = self.rows();
        batch.commit().map_err(Error::state)?;
        writes.into_iter().for_each(|(key, value)| rows.update(&key, value));
        Ok(())
    }

    fn checkpoint(&self) -> Result<Option<Bytes>> {
        self.read(CHECKPOINT)
    }

    fn clear(&self) -> Result {
        let mut rows = self.rows();
        rows.clear();
        // Every write leaves a checkpoint, so a keyspace without one is empty.
        self.checkpoint()?.map_or(Ok(()), |_| self.keyspace.clear().map_err(Error::state))
    }
}

fn entry(key: &[u8]) -> Result<Vec<u8>> {
    let fits = ENTRY.len() + key.len() < u16::MAX.into();
    fits.then(|| [ENTRY, key].concat())
        .ok_or_else(|| Error::state(format!("a key of {} bytes is too long for a store on disk", key.len())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_has_one_user_and_keeps_its_writes() -> Result {
        let directory = tempfile::tempdir().unwrap();
        let config = StreamsConfig::default().set("state.dir", directory.path().display());
        let open = |id| Disk::open(&config, "app", Uuid::from_u128(id));
        let (disk, first_id) = open(1)?;
        assert!(open(2).is_err_and(|error| error.to_string().contains("its own state.dir")));
        let space = Storage::open(&disk, "0_0.counts")?.unwrap();
        assert!(Storage::open(&disk, "0_0.counts")?.is_none());
        space.write([("old".into(), Some("x".into()))].into(), "1".into())?;
        assert_eq!(space.get(b"old")?, Some("x".into()));
        space.clear()?;
        assert_eq!((space.get(b"old")?, space.get(b"")?), (None, None));
        space.write([("".into(), Some("y".into()))].into(), "2".into())?;
        assert_eq!(space.get(b"")?, Some("y".into()));
        assert_eq!(space.get(&[0; 70_000])?, None);
        drop((space, disk));

        let (disk, id) = open(3)?;
        let space = Storage::open(&disk, "0_0.counts")?.unwrap();
        let entries: Vec<_> = space.range((Bound::Unbounded, Bound::Unbounded)).collect::<Result<_>>()?;
        assert_eq!(
            (id, entries, space.checkpoint()?),
            (first_id, vec![("".into(), "y".into())], Some("2".into()))
        );
        Ok(())
    }
}
