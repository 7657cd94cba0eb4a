//! A bounded cache for results that are costly to compute.

use std::borrow::Borrow;
use std::collections::HashMap;
use std::hash::Hash;

/// The most bytes of schema text that the entries of one cache stand for.
pub const MAX_CACHED_BYTES: usize = 16 << 20;

/// A cache that is cleared when it is full. A topic rarely has more than a few schemas.
#[derive(Debug)]
pub struct Cache<K, V> {
    entries: HashMap<K, V>,
    capacity: usize,
    bytes: usize,
}

impl<K: Eq + Hash, V> Cache<K, V> {
    /// Creates a cache of up to `capacity` entries. An insertion into a full cache clears it first,
    /// so the new entry is always stored.
    pub fn new(capacity: usize) -> Self {
        Self {
            entries: HashMap::new(),
            capacity,
            bytes: 0,
        }
    }

    /// Returns the entry of `key`.
    pub fn get<Q: Eq + Hash + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.entries.get(key)
    }

    /// Adds an entry that counts as `bytes` towards the size limit, first clearing the cache if it
    /// is full.
    pub fn insert(&mut self, bytes: usize, key: K, value: V) {
        if self.entries.len() >= self.capacity || self.bytes + bytes > MAX_CACHED_BYTES {
            *self = Self::new(self.capacity);
        }
        self.bytes += bytes;
        self.entries.insert(key, value);
    }
}
