//! The values that a store has used lately. The database takes microseconds to find one.

use std::cell::Cell;
use std::cmp::Reverse;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, LazyLock};

use crate::state::ByteMap;

/// The memory of an entry besides its bytes.
const ENTRY_BYTES: usize = 64;

/// The budget of all topologies in this process that [keep rows](crate::Topology::keep_rows).
pub(super) static SHARED_BUDGET: LazyLock<Arc<CacheBudget>> =
    LazyLock::new(|| CacheBudget::new(ottla_process::memory::available_bytes() / 16));

/// A cache of a store's recently used values. `None` records that a key has no value.
pub(super) struct RowCache {
    /// The cached values, each with the sequence number of its last use.
    values: ByteMap<Cell<u64>>,
    uses: u64,
    /// Whether it has every row of the store, so that any other key has no value.
    is_complete: bool,
    budget: Arc<CacheBudget>,
}

/// The memory for the row caches of all stores. Each open store has an equal share.
pub(super) struct CacheBudget {
    bytes: usize,
    stores: AtomicUsize,
}

impl CacheBudget {
    /// Creates a memory budget of `bytes`, to be shared equally by the read caches of all open
    /// state stores.
    pub(crate) fn new(bytes: usize) -> Arc<Self> {
        Arc::new(Self {
            bytes,
            stores: AtomicUsize::new(0),
        })
    }
}

impl RowCache {
    /// Creates an empty cache of one state store's rows, and claims a share of `budget` for it.
    pub(crate) fn new(budget: Arc<CacheBudget>) -> Self {
        budget.stores.fetch_add(1, Relaxed);
        Self {
            values: ByteMap::new(),
            uses: 0,
            is_complete: false,
            budget,
        }
    }

    /// Looks up a key and marks it as recently used. Returns `None` on a cache miss, and
    /// `Some(None)` if the key is known to be absent.
    pub(crate) fn get(&mut self, key: &[u8]) -> Option<Option<&[u8]>> {
        self.uses += 1;
        let Some(slot) = self.values.find(key) else {
            return self.is_complete.then_some(None);
        };
        self.values.note(slot)?.set(self.uses);
        Some(self.values.value(slot))
    }

    /// Caches a key's value, or its absence for `None`. If the cache then exceeds its share of the
    /// memory budget, it shrinks to half that share.
    pub(crate) fn insert(&mut self, key: &[u8], value: Option<&[u8]>) {
        self.uses += 1;
        self.values.insert(key, value, Cell::new(self.uses));
        let share = self.share();
        if self.values.size(ENTRY_BYTES) > share {
            self.shrink_to(share / 2);
        }
    }

    /// Returns how many bytes this state store may cache. The cache budget is divided equally among
    /// the stores.
    pub(crate) fn share(&self) -> usize {
        self.budget.bytes / self.budget.stores.load(Relaxed)
    }

    /// Keeps the read cache up to date with a state store write; a `value` of `None` is a deletion.
    /// To save memory, it ignores stores that have never been read, and deletions of uncached keys.
    pub(crate) fn update(&mut self, key: &[u8], value: Option<&[u8]>) {
        if self.uses > 0 && (value.is_some() || self.values.find(key).is_some()) {
            self.insert(key, value);
        } else if value.is_some() {
            self.is_complete = false;
        }
    }

    /// Forgets all rows. `is_empty` tells that the store has none either.
    pub(crate) fn clear(&mut self, is_empty: bool) {
        self.values = ByteMap::new();
        self.uses = 0;
        self.is_complete = is_empty;
    }

    /// Evicts the least recently used entries until the rest fit in `room` bytes. Evicting many at
    /// once avoids maintaining an LRU list.
    fn shrink_to(&mut self, mut room: usize) {
        self.is_complete = false;
        let values = &self.values;
        let size =
            |slot| ENTRY_BYTES + values.key(slot).len() + values.value(slot).map_or(0, <[u8]>::len);
        let mut entries: Vec<_> = values
            .slots()
            .map(|(slot, used)| (used.get(), size(slot)))
            .collect();
        entries.sort_unstable_by_key(|(used, _)| Reverse(*used));

        let too_old = entries
            .iter()
            .find(|(_, size)| room.checked_sub(*size).map(|left| room = left).is_none());
        self.values
            .retain(|_, used| too_old.is_none_or(|(limit, _)| used.get() > *limit));
    }
}

impl Drop for RowCache {
    fn drop(&mut self) {
        self.budget.stores.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The size of a row with a one-byte key and no value.
    const ROW_BYTES: usize = ENTRY_BYTES + 1;

    fn count(rows: &RowCache) -> usize {
        rows.values.slots().count()
    }

    #[test]
    fn open_stores_share_the_whole_budget() {
        let budget = CacheBudget::new(10 * ROW_BYTES);
        let mut rows = RowCache::new(budget.clone());
        drop(RowCache::new(budget.clone()));
        (0..10).for_each(|key| rows.insert(&[key], None));
        assert_eq!(count(&rows), 10);
        let _second = RowCache::new(budget);
        for key in 10..100 {
            rows.insert(&[key], None);
            assert!(count(&rows) <= 5);
        }
    }

    #[test]
    fn a_key_is_known_to_be_absent_only_while_all_rows_are_cached() {
        let mut rows = RowCache::new(CacheBudget::new(10 * ROW_BYTES));
        rows.clear(true);
        assert_eq!(rows.get(b"a"), Some(None));
        rows.update(b"a", Some(b""));
        assert_eq!(rows.get(b"b"), Some(None));
        (0..20).for_each(|key| rows.update(&[key], Some(b"")));
        assert_eq!((rows.get(b"a").is_none(), rows.get(b"b")), (true, None));

        rows.clear(true);
        rows.update(b"restored", Some(b"x"));
        assert_eq!(rows.get(b"restored"), None);
    }

    #[test]
    fn a_key_in_use_outlasts_those_that_are_read_once() {
        let mut rows = RowCache::new(CacheBudget::new(10 * ROW_BYTES));
        rows.update(b"restored", Some(b"x"));
        assert_eq!(count(&rows), 0);
        rows.insert(b"hot", Some(b"old"));
        rows.update(b"hot", Some(b"newer"));
        for key in 0..100 {
            assert_eq!(rows.get(b"hot"), Some(Some(&b"newer"[..])));
            rows.insert(&[key], None);
        }

        assert_eq!(rows.get(&[0]), None);
        rows.update(b"hot", Some(&[0; 10 * ROW_BYTES]));
        assert_eq!(rows.get(b"hot"), None);
    }
}
