//! Ordered maps and sets of any size.

pub use std::collections::{BTreeMap, BTreeSet, btree_map};

pub use rpds::RedBlackTreeMapSync;

/// Maps and sets from iterators, by name; of two entries with the same key the last counts.
pub trait IntoTree: Iterator + Sized {
    /// Pairs as a map.
    fn into_map<K: Ord, V>(self) -> BTreeMap<K, V>
    where
        Self: Iterator<Item = (K, V)>,
    {
        self.collect()
    }

    /// Keys as a set.
    fn into_set(self) -> BTreeSet<Self::Item>
    where
        Self::Item: Ord,
    {
        self.collect()
    }
}

impl<I: Iterator> IntoTree for I {}
