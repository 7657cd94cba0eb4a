//! [`ByteMap`]: keys and values in one buffer, found by their hashes.
//!
//! An entry costs no allocation. The order of the hashes is never shown.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, Hasher as _};
use std::hint::black_box;

use bytes::Bytes;
use hashbrown::HashTable;
use ottla_base::tree::IntoTree as _;

use super::KeyRange;

/// The hasher's seed. Keys come from untrusted records, so it is random where the process has
/// randomness.
#[cfg(feature = "native")]
type Seed = std::hash::RandomState;
#[cfg(not(feature = "native"))]
type Seed = std::hash::BuildHasherDefault<std::hash::DefaultHasher>;

/// A hash map from byte keys to an optional value and a `Note`, the owner's data about the entry.
#[derive(Clone)]
pub(crate) struct ByteMap<Note = ()> {
    seed: Seed,
    index: HashTable<Bucket>,
    entries: Vec<Entry<Note>>,
    bytes: Vec<u8>,
    /// The bytes of the keys and values that are in the map. The buffer also has replaced ones.
    used_bytes: usize,
    len: usize,
    /// The keys in order. It is built by the first range query, since most stores never get one.
    order: OnceCell<BTreeMap<Bytes, Slot>>,
}

/// The index of an entry in a `ByteMap`. It stays the same while other keys are inserted and
/// removed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Slot(u32);

/// An element of the hash index, which points to one entry.
#[derive(Clone, Copy)]
struct Bucket {
    /// The key's hash, which lets the index grow without reading the keys.
    hash: Hash,
    slot: Slot,
    /// The key's position in the buffer at its last write. Reading there prefetches the key while
    /// the entry is loaded.
    hint: u32,
}

/// The 32-bit hash of a key in the map.
#[derive(Clone, Copy, PartialEq)]
struct Hash(u32);

/// The location of one key and its value in the map's byte buffer. `Note` is the type of any extra
/// data that the map's owner stores with each entry.
#[derive(Clone)]
struct Entry<Note> {
    /// The key's position in the buffer. The value follows the key.
    start: usize,
    key_len: u32,
    value_len: u32,
    has_value: bool,
    /// Whether `hide_from_ranges` has taken the key out of `order`.
    is_hidden: bool,
    /// The owner's data, or `None` once the entry is removed.
    note: Option<Note>,
}

impl<Note> ByteMap<Note> {
    pub(crate) fn new() -> Self {
        Self {
            seed: Seed::default(),
            index: HashTable::new(),
            entries: Vec::new(),
            bytes: Vec::new(),
            used_bytes: 0,
            len: 0,
            order: OnceCell::new(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Estimates the map's memory: the bytes of all keys and values, plus an overhead of
    /// `entry_bytes` for each entry.
    pub(crate) fn size(&self, entry_bytes: usize) -> usize {
        self.used_bytes + self.len * entry_bytes
    }

    /// Returns the position of the entry for `key` in the map's storage, or `None` if there is no
    /// such entry.
    pub(crate) fn find(&self, key: &[u8]) -> Option<Slot> {
        if self.is_empty() {
            return None;
        }
        let hash = Hash::of(key, &self.seed);
        let is_it = |bucket: &Bucket| bucket.holds(hash, key, &self.entries, &self.bytes);
        let slot = self.index.find(hash.wide(), is_it)?.slot;
        self.note(slot).map(|_| slot)
    }

    /// Returns the key of the entry that `slot` refers to.
    pub(crate) fn key(&self, slot: Slot) -> &[u8] {
        self.entry(slot).key(&self.bytes)
    }

    /// Returns the value of the entry in `slot`, or `None` if the entry has a key but no value.
    pub(crate) fn value(&self, slot: Slot) -> Option<&[u8]> {
        let entry = self.entry(slot);
        entry
            .has_value
            .then(|| &self.bytes[entry.value_start()..entry.end()])
    }

    /// Returns the extra data that the map's user attached to the entry at `slot`, or `None` if the
    /// entry was removed.
    pub(crate) fn note(&self, slot: Slot) -> Option<&Note> {
        self.entry(slot).note.as_ref()
    }

    /// Iterates over the entries in the order in which their keys were first inserted. Yields each
    /// entry's handle and its caller-defined metadata (`Note`).
    pub(crate) fn slots(&self) -> impl Iterator<Item = (Slot, &Note)> {
        self.entries
            .iter()
            .zip(0..)
            .filter_map(|(entry, index)| Some((Slot(index), entry.note.as_ref()?)))
    }

    /// Iterates mutably over the caller's data that is attached to each entry.
    pub(crate) fn notes_mut(&mut self) -> impl Iterator<Item = &mut Note> {
        self.entries
            .iter_mut()
            .filter_map(|entry| entry.note.as_mut())
    }

    /// Inserts or replaces an entry, with `note` as the caller's data attached to it. If an entry
    /// was replaced, returns its note and the length of its value.
    pub(crate) fn insert(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
        note: Note,
    ) -> Option<(Note, usize)> {
        let Self {
            seed,
            index,
            entries,
            bytes,
            ..
        } = self;
        let hash = Hash::of(key, seed);
        let next =
            Slot(u32::try_from(entries.len()).expect("a commit or a budget bounds the entries"));
        let found = index.entry(
            hash.wide(),
            |bucket| bucket.holds(hash, key, entries, bytes),
            |bucket| bucket.hash.wide(),
        );
        let bucket = found
            .or_insert(Bucket {
                hash,
                slot: next,
                hint: 0,
            })
            .into_mut();

        if bucket.slot == next {
            let start = bytes.len();
            let key_len = key.len() as u32;
            entries.push(Entry {
                start,
                key_len,
                value_len: 0,
                has_value: false,
                is_hidden: false,
                note: None,
            });
            bytes.extend_from_slice(key);
        }

        let entry = &mut entries[bucket.slot.0 as usize];
        let old = entry
            .note
            .replace(note)
            .map(|note| (note, entry.value_len as usize));
        if old.is_some() {
            self.used_bytes -= entry.size();
        } else {
            self.len += 1;
        }

        let is_unlisted = std::mem::take(&mut entry.is_hidden) || old.is_none();
        if is_unlisted && let Some(order) = self.order.get_mut() {
            order.insert(Bytes::copy_from_slice(key), bucket.slot);
        }
        entry.set_value(value, bytes);
        bucket.hint = entry.start as u32;
        self.used_bytes += entry.size();
        if self.bytes.len() > 2 * self.used_bytes {
            self.maybe_compact();
        }
        old
    }

    /// Removes the entry at `slot`, and returns the caller-defined metadata (`Note`) stored with
    /// it. Its key and value can still be read through `slot` until the map next changes.
    pub(crate) fn remove(&mut self, slot: Slot) -> Option<Note> {
        let entry = &mut self.entries[slot.0 as usize];
        let note = entry.note.take()?;
        self.len -= 1;
        self.used_bytes -= entry.size();
        if let Some(order) = self.order.get_mut() {
            order.remove(entry.key(&self.bytes));
        }
        Some(note)
    }

    /// Lets range scans skip `key` until it is inserted again, while lookups still find it. This is
    /// an optimisation for tombstones. It has no effect before the sorted index for range scans has
    /// been built.
    pub(crate) fn hide_from_ranges(&mut self, key: &[u8]) {
        if let Some(slot) = self.order.get_mut().and_then(|order| order.remove(key)) {
            self.entries[slot.0 as usize].is_hidden = true;
        }
    }

    /// Keeps only the entries for which `keeps` is true. They are renumbered, so any `Slot`
    /// obtained earlier becomes invalid.
    pub(crate) fn retain(&mut self, keeps: impl Fn(&[u8], &Note) -> bool) {
        let mut slots = Vec::with_capacity(self.entries.len());
        let mut numbers = (0..).map(Slot);
        self.entries.retain(|entry| {
            let is_kept = entry
                .note
                .as_ref()
                .is_some_and(|note| keeps(entry.key(&self.bytes), note));
            slots.push(if is_kept { numbers.next() } else { None });
            is_kept
        });

        let renumbered = |bucket: Bucket| {
            Some(Bucket {
                slot: slots[bucket.slot.0 as usize]?,
                ..bucket
            })
        };

        for bucket in self
            .index
            .drain()
            .filter_map(renumbered)
            .collect::<Vec<_>>()
        {
            self.index
                .insert_unique(bucket.hash.wide(), bucket, |bucket| bucket.hash.wide());
        }

        self.used_bytes = self.entries.iter().map(Entry::size).sum();
        self.len = self.entries.len();
        self.order = OnceCell::new();
        self.maybe_compact();
    }

    /// Removes all entries, but keeps the memory for about as many.
    pub(crate) fn clear(&mut self) {
        self.index.clear();
        self.index
            .shrink_to(2 * self.entries.len(), |bucket| bucket.hash.wide());
        self.entries.shrink_to(2 * self.entries.len());
        self.entries.clear();
        self.bytes.shrink_to(2 * self.bytes.len());
        self.bytes.clear();
        self.used_bytes = 0;
        self.len = 0;
        self.order = OnceCell::new();
    }

    /// Returns the entries of a range in key order. The range must not be inverted.
    pub(crate) fn range(&self, range: KeyRange) -> impl Iterator<Item = (&Bytes, Option<&[u8]>)> {
        let order = self.order.get_or_init(|| {
            self.slots()
                .map(|(slot, _)| (Bytes::copy_from_slice(self.key(slot)), slot))
                .into_map()
        });
        order
            .range(range)
            .map(|(key, slot)| (key, self.value(*slot)))
    }

    /// Tells whether this hash map has a sorted index of its keys. The index is built lazily, by
    /// the first range query.
    pub(crate) fn is_ordered(&self) -> bool {
        self.order.get().is_some()
    }

    fn entry(&self, slot: Slot) -> &Entry<Note> {
        &self.entries[slot.0 as usize]
    }

    /// Frees the space taken by overwritten values. Does nothing once an entry has been removed,
    /// because removed entries must stay readable until the map is next cleared.
    fn maybe_compact(&mut self) {
        if self.len < self.entries.len() {
            return;
        }

        let mut bytes = Vec::with_capacity(2 * self.used_bytes);
        for entry in &mut self.entries {
            let old = entry.start..entry.end();
            entry.start = bytes.len();
            bytes.extend_from_slice(&self.bytes[old]);
        }

        self.bytes = bytes;
        self.index
            .iter_mut()
            .for_each(|bucket| bucket.hint = self.entries[bucket.slot.0 as usize].start as u32);
    }
}

impl Bucket {
    /// Returns whether this bucket points to the entry for `key`.
    fn holds<Note>(&self, hash: Hash, key: &[u8], entries: &[Entry<Note>], bytes: &[u8]) -> bool {
        self.hash == hash && {
            black_box(bytes.get(self.hint as usize).copied());
            entries[self.slot.0 as usize].key(bytes) == key
        }
    }
}

impl<Note> Entry<Note> {
    /// Returns this entry's key as a slice of `bytes`, the map's buffer of keys and values.
    fn key<'a>(&self, bytes: &'a [u8]) -> &'a [u8] {
        &bytes[self.start..self.value_start()]
    }

    /// Returns the byte position of this entry's value, which is stored directly after its key.
    fn value_start(&self) -> usize {
        self.start + self.key_len as usize
    }

    /// Returns the buffer position just after the entry's bytes.
    fn end(&self) -> usize {
        self.start + self.size()
    }

    /// Returns the combined length of the key and the value, in bytes.
    fn size(&self) -> usize {
        self.key_len as usize + self.value_len as usize
    }

    /// Overwrites the entry's value in `bytes`, the buffer that holds all of the map's entries. If
    /// the new value is longer than the old one, the entry moves to the end of that buffer.
    fn set_value(&mut self, value: Option<&[u8]>, bytes: &mut Vec<u8>) {
        let new = value.unwrap_or_default();
        if new.len() <= self.value_len as usize {
            bytes[self.value_start()..][..new.len()].copy_from_slice(new);
        } else {
            let end = bytes.len();
            if self.end() < end {
                bytes.extend_from_within(self.start..self.value_start());
                self.start = end;
            }
            bytes.truncate(self.value_start());
            bytes.extend_from_slice(new);
        }
        self.value_len = u32::try_from(new.len()).expect("a value has less than 4 GiB");
        self.has_value = value.is_some();
    }
}

impl Hash {
    /// Computes the key's 32-bit hash with the map's `seed`.
    fn of(key: &[u8], seed: &Seed) -> Self {
        let mut hasher = seed.build_hasher();
        hasher.write(key);
        Self(hasher.finish() as u32)
    }

    /// Widens the 32-bit hash to a `u64` by repeating it in both halves, since the hash table uses
    /// both the lowest and the highest bits.
    fn wide(self) -> u64 {
        u64::from(self.0) << 32 | u64::from(self.0)
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Bound::{Included, Unbounded};

    use ottla_base::rng::Rng;

    use super::*;

    #[test]
    fn it_agrees_with_an_ordered_map() {
        let mut rng = Rng::from_seed(1);
        let mut steps = BTreeMap::new();
        let mut map = ByteMap::new();
        let mut model = BTreeMap::<Vec<u8>, Option<Vec<u8>>>::new();
        for step in 0..20_000_u32 {
            // Keys that are empty, are prefixes of each other, or differ only late.
            let mut key = vec![0; 9 * rng.below(4) as usize];
            key.extend((0..rng.below(3)).map(|_| rng.below(3) as u8));
            match rng.below(200) {
                0 => {
                    map.clear();
                    model.clear();
                }
                15 => {
                    map.retain(|_, step| step % 3 > 0);
                    model.retain(|key, _| steps[key] % 3 > 0);
                }
                1..3 => {
                    let removed = map.find(&key).and_then(|slot| map.remove(slot));
                    assert_eq!(removed.is_some(), model.remove(&key).is_some());
                }
                3..5 => {
                    let found = map.range((Included(key.clone().into()), Unbounded));
                    let expected = model
                        .range(key.clone()..)
                        .map(|(key, value)| (&key[..], value.as_deref()));
                    assert!(found.map(|(key, value)| (&key[..], value)).eq(expected));
                }
                _ => {
                    let value =
                        (rng.below(5) > 0).then(|| vec![step as u8; rng.below(60) as usize]);
                    map.insert(&key, value.as_deref(), step);
                    steps.insert(key.clone(), step);
                    model.insert(key.clone(), value);
                }
            }

            assert_eq!(
                map.find(&key).map(|slot| map.value(slot)),
                model.get(&key).map(Option::as_deref)
            );
            let sizes = model
                .iter()
                .map(|(key, value)| 1 + key.len() + value.as_ref().map_or(0, Vec::len));
            assert_eq!(map.size(1), sizes.sum::<usize>());
        }
    }

    #[test]
    fn values_that_grow_leave_no_more_behind_than_they_hold() {
        let mut map = ByteMap::new();
        for len in 0..1_000 {
            [b"a", b"b"]
                .into_iter()
                .for_each(|key| _ = map.insert(key, Some(&vec![7; len]), ()));
            assert!(map.bytes.len() <= 2 * map.size(0));
        }
    }
}
