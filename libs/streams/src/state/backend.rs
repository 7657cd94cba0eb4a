//! The only seam to files: ordered maps of bytes that hold committed state.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;

use super::{Batch, Forks};
use crate::Result;

/// The lower and the upper bound of serialised keys.
pub type KeyRange = (Bound<Bytes>, Bound<Bytes>);
/// Keys and values, in the order of the keys.
pub type Entries<'a, K = Bytes, V = Bytes> = Box<dyn Iterator<Item = Result<(K, V)>> + 'a>;

/// The provider of the backends that hold an instance's persistent state stores.
pub trait Storage: Send + Sync {
    /// Opens or creates the named store's backend. Returns `None` while another thread still holds
    /// it.
    fn open(&self, name: &str) -> Result<Option<Arc<dyn Backend>>>;

    /// Returns an independent copy of this storage, or `None` for a storage on disk. `forks` tracks
    /// the backends copied so far, so that a shared one is copied only once.
    fn fork(&self, _forks: &mut Forks) -> Option<Arc<dyn Storage>> {
        None
    }
}

/// The committed contents of one store of one task.
pub trait Backend: Send + Sync {
    /// Returns the value that the state store holds for `key`, or `None` if the key is absent.
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>>;

    /// Iterates over the state store's committed entries whose keys lie in `range`.
    fn range(&self, range: KeyRange) -> Entries<'_>;

    /// Atomically applies a batch of writes and stores `checkpoint` with it. A crash may lose the
    /// most recent batches.
    fn write(&self, batch: Batch, checkpoint: Bytes) -> Result;

    /// Returns how many bytes of committed entries a state store on this backend may cache for
    /// reading. The default is 0.
    fn room(&self) -> usize {
        0
    }

    /// Waits for any background write to the store to finish. Reads do not need this, since they
    /// already see the data being written.
    fn settle(&self) -> Result {
        Ok(())
    }

    /// Returns the encoded changelog position that was stored with the last batch of writes, or
    /// `None` if nothing has been written.
    fn checkpoint(&self) -> Result<Option<Bytes>>;

    /// Deletes all entries of the state store, and its checkpoint.
    fn clear(&self) -> Result;

    /// Returns an independent copy, or `None` for a backend on disk.
    fn fork(&self) -> Option<Arc<dyn Backend>> {
        None
    }
}

/// A provider of in-memory backends for state stores. Each store's contents are kept, by name,
/// until this provider is dropped.
#[derive(Default)]
pub struct InMemory(Mutex<BTreeMap<String, Arc<dyn Backend>>>);

impl Storage for InMemory {
    fn open(&self, name: &str) -> Result<Option<Arc<dyn Backend>>> {
        let mut maps = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let map = maps
            .entry(name.to_owned())
            .or_insert_with(|| Arc::new(MemoryBackend::default()));
        Ok((Arc::strong_count(map) == 1).then(|| map.clone()))
    }

    fn fork(&self, forks: &mut Forks) -> Option<Arc<dyn Storage>> {
        let maps = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let copies = maps
            .iter()
            .map(|(name, map)| Some((name.clone(), forks.of(map)?)));
        Some(Arc::new(Self(Mutex::new(copies.collect::<Option<_>>()?))))
    }
}

/// An in-memory backend for a state store. Copies of it share their contents until one of them is
/// written to.
#[derive(Default)]
pub(crate) struct MemoryBackend(Mutex<Arc<Contents>>);

/// The entries and the checkpoint of a state store that is kept in memory.
#[derive(Clone, Default)]
struct Contents {
    entries: BTreeMap<Bytes, Bytes>,
    checkpoint: Option<Bytes>,
}

impl MemoryBackend {
    /// Locks and returns the data of this in-memory state store.
    fn contents(&self) -> MutexGuard<'_, Arc<Contents>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Backend for MemoryBackend {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        Ok(self.contents().entries.get(key).cloned())
    }

    fn range(&self, range: KeyRange) -> Entries<'_> {
        let (mut from, to) = range;
        Box::new(std::iter::from_fn(move || {
            let contents = self.contents();
            let (key, value) = contents
                .entries
                .range::<Bytes, _>((from.as_ref(), to.as_ref()))
                .next()?;
            from = Bound::Excluded(key.clone());
            Some(Ok((key.clone(), value.clone())))
        }))
    }

    fn write(&self, batch: Batch, checkpoint: Bytes) -> Result {
        let mut shared = self.contents();
        let contents = Arc::make_mut(&mut shared);
        for (key, value) in batch.iter() {
            match value {
                Some(value) => contents
                    .entries
                    .insert(Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)),
                None => contents.entries.remove(key),
            };
        }
        contents.checkpoint = Some(checkpoint);
        Ok(())
    }

    fn checkpoint(&self) -> Result<Option<Bytes>> {
        Ok(self.contents().checkpoint.clone())
    }

    fn clear(&self) -> Result {
        *self.contents() = Arc::default();
        Ok(())
    }

    fn fork(&self) -> Option<Arc<dyn Backend>> {
        Some(Arc::new(Self(Mutex::new(self.contents().clone()))))
    }
}
