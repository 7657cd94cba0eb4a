//! [`Batch`]: writes on their way to a backend, in one buffer.

use std::ops::Range;

/// A key and its value. `None` deletes the key.
pub type Write<'a> = (&'a [u8], Option<&'a [u8]>);

/// A list of writes to a state store, in the order in which they were made. The last write to a key
/// wins.
#[derive(Clone, Debug, Default)]
pub struct Batch {
    bytes: Vec<u8>,
    places: Vec<WritePosition>,
}

/// The byte positions of one write's key and value in the write batch's buffer. The value directly
/// follows the key.
#[derive(Clone, Copy, Debug)]
struct WritePosition {
    start: usize,
    value_start: usize,
    end: usize,
    has_value: bool,
}

impl Batch {
    /// Reserves capacity in this batch of state store writes for `writes` more entries, whose keys
    /// and values total `bytes` bytes.
    pub fn reserve(&mut self, writes: usize, bytes: usize) {
        self.places.reserve(writes);
        self.bytes.reserve(bytes);
    }

    /// Returns the number of changes.
    pub fn len(&self) -> usize {
        self.places.len()
    }

    /// Tells whether it holds no change.
    pub fn is_empty(&self) -> bool {
        self.places.is_empty()
    }

    /// Returns the size of all keys and values, in bytes.
    pub fn size(&self) -> usize {
        self.bytes.len()
    }

    /// Appends a copy of one state store write to the batch. A value of `None` is a deletion.
    pub fn push(&mut self, write: Write<'_>) {
        let (key, value) = write;
        let start = self.bytes.len();
        self.bytes.extend_from_slice(key);
        self.bytes.extend_from_slice(value.unwrap_or_default());
        let value_start = start + key.len();
        let end = self.bytes.len();
        self.places.push(WritePosition {
            start,
            value_start,
            end,
            has_value: value.is_some(),
        });
    }

    /// Returns the key and the optional value of the write at `index`.
    pub fn get(&self, index: usize) -> Write<'_> {
        let place = self.places[index];
        (
            &self.bytes[place.key()],
            place
                .has_value
                .then(|| &self.bytes[place.value_start..place.end]),
        )
    }

    /// Iterates over the state store writes, in the order in which they were made.
    pub fn iter(&self) -> impl Iterator<Item = Write<'_>> {
        (0..self.len()).map(|index| self.get(index))
    }

    /// Keeps only the entries whose key satisfies `keeps`.
    pub fn retain(&mut self, keeps: impl Fn(&[u8]) -> bool) {
        self.places.retain(|place| keeps(&self.bytes[place.key()]));
    }

    /// Returns the index of the last write to each key, in key order.
    pub fn order(&self) -> Vec<usize> {
        // The bytes after the prefix that all keys share decide most comparisons, as numbers.
        let shared = self
            .iter()
            .map(|(key, _)| key)
            .reduce(shared_prefix)
            .map_or(0, <[u8]>::len);
        let key = |index: usize| &self.bytes[self.places[index].key()][shared..];
        let mut leads: Vec<_> = (0..self.len())
            .map(|index| (leading_numbers(key(index)), index))
            .collect();
        leads.sort_unstable_by_key(|(lead, _)| *lead);

        let mut order = Vec::with_capacity(leads.len());
        for alike in leads.chunk_by_mut(|a, b| a.0 == b.0) {
            alike.sort_unstable_by_key(|(_, index)| (key(*index), *index));
            let lasts = alike
                .chunk_by(|a, b| key(a.1) == key(b.1))
                .filter_map(<[_]>::last);
            order.extend(lasts.map(|(_, index)| index));
        }
        order
    }
}

impl<'a> Extend<Write<'a>> for Batch {
    fn extend<T: IntoIterator<Item = Write<'a>>>(&mut self, writes: T) {
        writes.into_iter().for_each(|write| self.push(write));
    }
}

impl<'a> FromIterator<Write<'a>> for Batch {
    fn from_iter<T: IntoIterator<Item = Write<'a>>>(writes: T) -> Self {
        let mut batch = Self::default();
        batch.extend(writes);
        batch
    }
}

impl WritePosition {
    /// Returns the byte range of this write's key in the batch's buffer.
    fn key(self) -> Range<usize> {
        self.start..self.value_start
    }
}

fn shared_prefix<'a>(a: &'a [u8], b: &'a [u8]) -> &'a [u8] {
    if b.starts_with(a) {
        a
    } else {
        &a[..a.iter().zip(b).take_while(|(a, b)| a == b).count()]
    }
}

/// Returns the key's first 16 bytes, padded with zeros, as two big-endian numbers for fast
/// comparison.
fn leading_numbers(key: &[u8]) -> (u64, u64) {
    let mut bytes = [0; 16];
    let len = key.len().min(16);
    bytes[..len].copy_from_slice(&key[..len]);
    let number = u128::from_be_bytes(bytes);
    ((number >> 64) as u64, number as u64)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use ottla_base::rng::Rng;

    use super::*;

    #[test]
    fn its_order_is_that_of_an_ordered_map() {
        let mut rng = Rng::from_seed(1);
        for count in 0..200 {
            let mut batch = Batch::default();
            let mut model = BTreeMap::new();
            for step in 0..count {
                // Keys that are empty, are prefixes of each other, or differ only late.
                let mut key = vec![0; 9 * rng.below(4) as usize];
                key.extend((0..rng.below(3)).map(|_| rng.below(3) as u8));
                let value = (rng.below(5) > 0).then(|| vec![step; rng.below(4) as usize]);
                batch.push((&key, value.as_deref()));
                model.insert(key, value);
            }

            let expected = model
                .iter()
                .map(|(key, value)| (&key[..], value.as_deref()));
            assert!(
                batch
                    .order()
                    .into_iter()
                    .map(|index| batch.get(index))
                    .eq(expected)
            );
        }
    }
}
