//! [`KeySet`]: numbers for keys, without an allocation for each.

use std::hash::BuildHasher as _;

use foldhash::fast::RandomState;
use hashbrown::HashTable;
use hashbrown::hash_table::Entry;

use super::key::KeyRef;
use crate::Value;

/// The distinct keys of one width, numbered in the order in which they came.
#[derive(Clone, Debug, Default)]
pub(super) struct KeySet {
    width: usize,
    values: Vec<Value>,
    /// The hash and the number of each key. With the hash the table grows without reading keys.
    numbers: HashTable<(u64, usize)>,
    seed: RandomState,
}

impl KeySet {
    pub(super) fn len(&self) -> usize {
        self.numbers.len()
    }

    pub(super) fn get(&self, number: usize) -> &[Value] {
        key_of(&self.values, self.width, number)
    }

    pub(super) fn find(&self, key: &[Value]) -> Option<usize> {
        let hash = self.seed.hash_one(KeyRef(key));
        let is_it = |(its_hash, number): &(u64, usize)| {
            *its_hash == hash && KeyRef(key) == KeyRef(self.get(*number))
        };
        self.numbers.find(hash, is_it).map(|(_, number)| *number)
    }

    /// Returns the number of `key`, and whether it is new.
    #[inline]
    pub(super) fn insert(&mut self, key: &[Value]) -> (usize, bool) {
        let hash = self.seed.hash_one(KeyRef(key));
        let next = self.len();
        let is_it = |(its_hash, number): &(u64, usize)| {
            *its_hash == hash && KeyRef(key) == KeyRef(key_of(&self.values, key.len(), *number))
        };
        match self.numbers.entry(hash, is_it, |(hash, _)| *hash) {
            Entry::Occupied(known) => (known.get().1, false),
            Entry::Vacant(place) => {
                place.insert((hash, next));
                self.width = key.len();
                self.values.extend_from_slice(key);
                (next, true)
            }
        }
    }
}

fn key_of(values: &[Value], width: usize, number: usize) -> &[Value] {
    &values[number * width..][..width]
}
