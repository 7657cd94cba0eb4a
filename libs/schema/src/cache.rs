//! A bounded table for what is costly to work out again.

use std::borrow::Borrow;
use std::collections::HashMap;
use std::hash::Hash;

/// The most bytes of schema text that the entries of one cache stand for.
pub const MAX_CACHED_BYTES: usize = 16 << 20;

/// A table that starts anew when it is full. A topic rarely has more than a few schemas.
#[derive(Debug)]
pub struct Cache<K, V> {
    entries: HashMap<K, V>,
    capacity: usize,
    bytes: usize,
}

impl<K: Eq + Hash, V> Cache<K, V> {
    /// Holds `capacity` entries, and always the last one.
    pub fn new(capacity: usize) -> Self {
        Self { entries: HashMap::new(), capacity, bytes: 0 }
    }

    /// The entry of `key`.
    pub fn get<Q: Eq + Hash + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.entries.get(key)
    }

    /// Adds an entry that stands for `bytes` of text.
    pub fn insert(&mut self, bytes: usize, key: K, value: V) {
        if self.entries.len() >= self.capacity || self.bytes + bytes > MAX_CACHED_BYTES {
            *self = Self::new(self.capacity);
        }
        self.bytes += bytes;
        self.entries.insert(key, value);
    }
}
