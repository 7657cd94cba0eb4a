//! The last offset of each key, in bounded memory: Kafka's `SkimpyOffsetMap`.
//!
//! Only a 128-bit hash of each key is stored, so an entry is always 24 bytes. The hash is keyed at
//! random for each cleaning, so a producer cannot craft colliding keys.
//!
//! Each lookup misses the CPU's caches. So the map also marks the offsets that it has replaced,
//! which spares the second pass most lookups.

use std::fmt;
use std::hash::Hasher as _;

use siphasher::sip128::{Hasher128 as _, SipHasher13};

/// Bytes that an entry takes of `log.cleaner.dedupe.buffer.size`.
pub const ENTRY_BYTES: u64 = 24;

/// The marks take at most two bytes for each slot. Later offsets are looked up by their keys.
const MARKS_PER_SLOT: usize = 16;

pub(super) type KeyHash = [u64; 2];

/// Two halves of a hash, and the offset plus one: 0 there marks a free slot.
type Slot = [u64; 3];

/// A hash table from each record key to its last offset, with a fixed capacity.
#[derive(Clone)]
pub(super) struct OffsetMap {
    hasher: SipHasher13,
    slots: Vec<Slot>,
    entries: usize,
    entries_max: usize,
    latest_offset: i64,
    /// The first offset that was put.
    first_offset: i64,
    /// One bit for each offset from the first on, set once a later record has its key.
    replaced: Vec<u8>,
}

impl OffsetMap {
    /// Creates the log cleaner's hash table from record keys to offsets, with at most `entries_max`
    /// keys and `slots_max` slots. It is smaller if `records`, the number of records to index,
    /// allows. `k0` and `k1` are the SipHash key.
    pub(crate) fn new(
        [k0, k1]: [u64; 2],
        slots_max: usize,
        entries_max: usize,
        records: usize,
    ) -> Self {
        let slots_max = slots_max.max(1);
        let entries_max = entries_max.min(records).clamp(1, slots_max);
        // A third of the slots stay free if `slots_max` allows, which keeps probes short.
        let slots = entries_max
            .saturating_add(entries_max / 2)
            .saturating_add(1)
            .min(slots_max);
        Self {
            hasher: SipHasher13::new_with_keys(k0, k1),
            slots: vec![[0; 3]; slots],
            entries: 0,
            entries_max,
            latest_offset: -1,
            first_offset: i64::MAX,
            replaced: vec![0; slots.saturating_mul(MARKS_PER_SLOT / 8)],
        }
    }

    /// Tells whether the map is full. As in Kafka, a full map accepts no more writes, not even for
    /// a key that it already holds.
    pub(crate) fn is_full(&self) -> bool {
        self.entries >= self.entries_max
    }

    /// Returns the number of keys.
    pub(crate) fn len(&self) -> usize {
        self.entries
    }

    /// Sets the last offset of a key. Calls must come in offset order.
    pub(crate) fn put(&mut self, [high, low]: KeyHash, offset: i64) {
        let taken = [
            high,
            low,
            u64::try_from(offset).unwrap_or(0).saturating_add(1),
        ];
        let Some(slot) = self
            .find_slot(high, low)
            .and_then(|index| self.slots.get_mut(index))
        else {
            return;
        };

        let [.., before] = std::mem::replace(slot, taken);
        if self.entries == 0 {
            self.first_offset = offset;
        }
        self.entries = self.entries.saturating_add(usize::from(before == 0));

        if let Some(before) = before
            .checked_sub(1)
            .map(u64::cast_signed)
            .filter(|before| *before < offset)
            && let Some((index, bit)) = self.bitmap_position(before)
            && let Some(marks) = self.replaced.get_mut(index)
        {
            *marks |= bit;
        }
        self.latest_offset = offset;
    }

    /// Loads the hash table slots of these keys into the CPU cache. Reading them together lets
    /// their cache misses overlap.
    pub(crate) fn prefetch(&self, hashes: impl Iterator<Item = KeyHash>) {
        let slots = hashes.filter_map(|[high, _]| self.slots.get(self.initial_slot(high)));
        std::hint::black_box(slots.fold(0, |all, [first, _, last]| all ^ first ^ last));
    }

    /// Tells from a bitmap whether the record at `offset` is superseded by a later one with the
    /// same key. Returns `None` if the bitmap does not cover the offset; look the key up with
    /// [`OffsetMap::get`] then.
    pub(crate) fn is_replaced(&self, offset: i64) -> Option<bool> {
        let (index, bit) = self.bitmap_position(offset)?;
        self.replaced.get(index).map(|marks| marks & bit != 0)
    }

    /// Returns the byte index and bit mask of an offset in the bitmap of superseded records; `None`
    /// if it is below the map's first offset.
    fn bitmap_position(&self, offset: i64) -> Option<(usize, u8)> {
        let index = usize::try_from(offset.checked_sub(self.first_offset)?).ok()?;
        Some((index / 8, 1 << (index % 8)))
    }

    /// Returns the first slot to probe for a key whose hash has the upper 64 bits `high`. It uses a
    /// multiplication, which is faster than a division.
    fn initial_slot(&self, high: u64) -> usize {
        (u128::from(high).wrapping_mul(self.slots.len() as u128) >> 64) as usize
    }

    /// Returns the last offset of a key; `None` if the key is not in the map.
    pub(crate) fn get(&self, key: &[u8]) -> Option<i64> {
        self.last_offset(self.hash(key))
    }

    /// Is like [`OffsetMap::get`], for a key that is hashed already.
    pub(crate) fn last_offset(&self, [high, low]: KeyHash) -> Option<i64> {
        let [.., found] = self
            .find_slot(high, low)
            .and_then(|index| self.slots.get(index))?;
        found
            .checked_sub(1)
            .and_then(|offset| i64::try_from(offset).ok())
    }

    /// Returns the offset up to which log compaction has scanned records into this key-to-offset
    /// map, or -1 before any.
    pub(crate) fn latest_offset(&self) -> i64 {
        self.latest_offset
    }

    /// Records that compaction has scanned the log for keys up to and including `offset`, even if
    /// it found none there.
    pub(crate) fn set_latest_offset(&mut self, offset: i64) {
        self.latest_offset = offset;
    }

    pub(crate) fn hash(&self, key: &[u8]) -> KeyHash {
        let mut hasher = self.hasher;
        hasher.write(key);
        let hash = hasher.finish128();
        [hash.h1, hash.h2]
    }

    /// Hashes `part` so that it differs from all keys, and from the parts of other hashes.
    pub(crate) fn hash_within(&self, [high, low]: KeyHash, part: &[u8]) -> KeyHash {
        let (k0, k1) = self.hasher.keys();
        let hash = SipHasher13::new_with_keys(k0 ^ high, k1 ^ low).hash(part);
        [hash.h1, hash.h2]
    }

    /// Finds the slot that holds a key's 128-bit hash, given as two halves, or else the free slot
    /// for it. Returns `None` if the hash is absent and the table is full.
    fn find_slot(&self, high: u64, low: u64) -> Option<usize> {
        let home = self.initial_slot(high);
        let (before, from_home) = self.slots.split_at_checked(home)?;
        let probes = (home..).zip(from_home).chain((0..).zip(before));
        let fits = |slot: &Slot| {
            matches!(slot, [.., 0]) || matches!(slot, [h, l, _] if *h == high && *l == low)
        };
        probes
            .into_iter()
            .find(|(_, slot)| fits(slot))
            .map(|(index, _)| index)
    }
}

impl fmt::Debug for OffsetMap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OffsetMap")
            .field("entries", &self.entries)
            .field("entries_max", &self.entries_max)
            .field("latest_offset", &self.latest_offset)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::arithmetic_side_effects)]
mod tests {
    use ottla_base::rng::Rng;
    use ottla_base::tree::BTreeMap;

    use super::*;

    #[test]
    fn a_slot_is_as_large_as_kafkas() {
        assert_eq!(size_of::<Slot>() as u64, ENTRY_BYTES);
    }

    #[test]
    fn the_last_offset_of_each_key_is_found_in_a_map_with_room_and_in_a_full_one() {
        for slots in [1_000, 401, 400] {
            fill(slots);
        }
    }

    fn fill(slots: usize) {
        let mut rng = Rng::from_seed(1);
        let mut map = OffsetMap::new([1, 2], slots, 400, usize::MAX);
        let mut expected = BTreeMap::new();
        for offset in 0..2_000 {
            let key = rng.below(500).to_string();
            if map.is_full() {
                assert_eq!((map.len(), expected.len()), (400, 400));
                break;
            }
            map.put(map.hash(key.as_bytes()), offset);
            expected.insert(key, offset);
            assert_eq!(map.latest_offset(), offset);
        }

        assert!(map.is_full());
        for key in 0..600 {
            let key = key.to_string();
            assert_eq!(map.get(key.as_bytes()), expected.get(&key).copied());
        }

        assert_eq!(map.get(b""), None);
        for offset in 0..=map.latest_offset() {
            assert_eq!(
                map.is_replaced(offset),
                Some(expected.values().all(|last| *last != offset))
            );
        }

        assert_eq!(
            [-1, 1 << 40].map(|offset| map.is_replaced(offset)),
            [None; 2]
        );
    }

    #[test]
    fn a_map_for_few_records_is_small() {
        let slots = |records| OffsetMap::new([0, 0], 60_000, 50_000, records).slots.len();
        assert_eq!(
            (slots(10), slots(40_000), slots(usize::MAX)),
            (16, 60_000, 60_000)
        );
        assert_eq!(OffsetMap::new([0, 0], 0, 0, 0).get(b"x"), None);
    }
}
