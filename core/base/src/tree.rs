//! Ordered maps and sets of any size.

pub use std::collections::{BTreeMap, BTreeSet, btree_map};

pub use rpds::RedBlackTreeMapSync;

/// An extension trait that collects iterators into B-tree maps and sets. If two entries have the
/// same key, the last wins.
pub trait IntoTree: Iterator + Sized {
    /// Collects pairs into a map.
    fn into_map<K: Ord, V>(self) -> BTreeMap<K, V>
    where
        Self: Iterator<Item = (K, V)>,
    {
        self.collect()
    }

    /// Collects the items into a set.
    fn into_set(self) -> BTreeSet<Self::Item>
    where
        Self::Item: Ord,
    {
        self.collect()
    }
}

impl<I: Iterator> IntoTree for I {}
