//! [`Cache`]: the writes that are not logged yet.

use std::num::NonZeroU32;

use bytes::{Buf as _, Bytes};
use ottla_protocol::Str;

use super::{ByteMap, KeyRange, Slot};
use crate::serdes::{put_sized, take_sized};
use crate::{Headers, RecordMetadata};

/// The memory that an entry takes besides its bytes.
const ENTRY_BYTES: usize = 48;
/// The input index of a write that a punctuation has made.
const NO_INPUT: u32 = u32::MAX;

/// A store's write cache: the latest write of each key that has not been sent to the changelog yet.
#[derive(Clone)]
pub(super) struct Cache {
    /// The cached writes, each with its sequence number. The context follows the value as bytes,
    /// which take less memory and keep no fetch response alive.
    entries: ByteMap<NonZeroU32>,
    next_number: NonZeroU32,
    /// The partitions that contexts name by their index.
    inputs: Vec<(Str, i32)>,
    /// A reused buffer for a value with its context.
    buffer: Vec<u8>,
}

/// The timestamp, headers and metadata of the input record that caused a write to a store's cache.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct WriteContext<H = Headers, M = RecordMetadata> {
    pub timestamp: i64,
    pub headers: H,
    pub metadata: Option<M>,
}

impl Cache {
    /// Creates an empty record cache for a state store.
    pub(crate) fn new() -> Self {
        Self {
            entries: ByteMap::new(),
            next_number: NonZeroU32::MIN,
            inputs: Vec::new(),
            buffer: Vec::new(),
        }
    }

    /// Estimates the memory that the cached entries use, in bytes.
    pub(crate) fn size(&self) -> usize {
        self.entries.size(ENTRY_BYTES)
    }

    /// Returns the cached write of a key, if any. `Some(None)` is a deletion.
    pub(crate) fn get(&self, key: &[u8]) -> Option<Option<&[u8]>> {
        self.entries
            .find(key)
            .map(|slot| take_sized_field(&mut self.entries.value(slot)?))
    }

    /// Iterates over the cached writes whose keys are in `range`. A value of `None` is a deletion.
    pub(crate) fn range(&self, range: KeyRange) -> impl Iterator<Item = (&Bytes, Option<&[u8]>)> {
        self.entries.range(range).map(|(key, bytes)| {
            (
                key,
                bytes.and_then(|mut bytes| take_sized_field(&mut bytes)),
            )
        })
    }

    /// Caches a write with its timestamp, headers and input offset, replacing any earlier one for
    /// the key. A `value` of `None` is a deletion.
    pub(crate) fn insert(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
        context: WriteContext<&Headers, &RecordMetadata>,
    ) {
        let (input, offset) = context.metadata.map_or((NO_INPUT, 0), |metadata| {
            (self.intern_partition(metadata), metadata.offset)
        });
        let bytes = &mut self.buffer;
        bytes.clear();
        put_sized(bytes, value);
        bytes.extend_from_slice(&context.timestamp.to_be_bytes());
        bytes.extend_from_slice(&input.to_be_bytes());
        bytes.extend_from_slice(&offset.to_be_bytes());
        for (name, value) in context.headers {
            put_sized(bytes, Some(name));
            put_sized(bytes, value.as_deref());
        }

        self.entries.insert(key, Some(bytes), self.next_number);
        // A flush comes long before the numbers run out.
        self.next_number = self.next_number.saturating_add(1);
    }

    /// Lets range scans skip the cache's tombstone for the deleted `key`. Call it only if neither
    /// the pending writes nor the backing store hold the key. Otherwise scans need the tombstone to
    /// mask the old value.
    pub(crate) fn hide_from_ranges(&mut self, key: &[u8]) {
        self.entries.hide_from_ranges(key);
    }

    /// Returns a small number that stands for a record's input topic and partition in this cache. A
    /// partition not seen before gets a new number.
    fn intern_partition(
        &mut self,
        RecordMetadata {
            topic, partition, ..
        }: &RecordMetadata,
    ) -> u32 {
        let known = self
            .inputs
            .iter()
            .position(|input| input.1 == *partition && input.0 == *topic);
        known.unwrap_or_else(|| {
            self.inputs.push((topic.clone(), *partition));
            self.inputs.len() - 1
        }) as u32
    }

    /// Returns the positions of all entries in the cache's map, from the least to the most recently
    /// written.
    pub(crate) fn slots(&self) -> Vec<Slot> {
        let mut slots: Vec<_> = self
            .entries
            .slots()
            .map(|(slot, number)| (*number, slot))
            .collect();
        slots.sort_unstable_by_key(|(number, _)| *number);
        slots.into_iter().map(|(_, slot)| slot).collect()
    }

    /// Removes the cached write in `slot`, and returns its key, value and context. The key and
    /// value are copied into `buffer`.
    pub(crate) fn evict<'a>(
        &mut self,
        slot: Slot,
        buffer: &'a mut Vec<u8>,
    ) -> Option<(&'a [u8], Option<&'a [u8]>, WriteContext)> {
        self.entries.remove(slot)?;
        buffer.clear();
        buffer.extend_from_slice(self.entries.key(slot));
        let key_len = buffer.len();
        buffer.extend_from_slice(self.entries.value(slot)?);

        let (key, mut rest) = buffer.split_at(key_len);
        let value = take_sized_field(&mut rest);
        let timestamp = rest.get_i64();
        let input = self.inputs.get(rest.get_u32() as usize).cloned();
        let offset = rest.get_i64();
        let metadata = input.map(|(topic, partition)| RecordMetadata {
            topic,
            partition,
            offset,
        });
        let mut headers = Headers::new();
        while !rest.is_empty() {
            let [name, value] =
                [(); 2].map(|()| take_sized_field(&mut rest).map(Bytes::copy_from_slice));
            headers.push((name.unwrap_or_default(), value));
        }

        if self.entries.is_empty() {
            self.entries.clear();
            self.next_number = NonZeroU32::MIN;
        }
        Some((
            key,
            value,
            WriteContext {
                timestamp,
                headers,
                metadata,
            },
        ))
    }
}

/// Takes a length-prefixed field from the front of `rest`, or `None` for a null field.
fn take_sized_field<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    take_sized(rest).expect("the cache has written these bytes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_come_out_with_their_contexts_in_the_order_of_the_last_ones() {
        let place = |topic: &str| {
            Some(RecordMetadata {
                topic: topic.into(),
                partition: 3,
                offset: 9,
            })
        };
        let headers = vec![("".into(), None), ("name".into(), Some("".into()))];
        let writes: [(&[u8], Option<&[u8]>, WriteContext); 4] = [
            (
                b"a",
                Some(b"old"),
                WriteContext {
                    timestamp: 1,
                    headers: Vec::new(),
                    metadata: place("left"),
                },
            ),
            (
                b"b",
                None,
                WriteContext {
                    timestamp: 2,
                    headers: Vec::new(),
                    metadata: None,
                },
            ),
            (
                b"",
                Some(b""),
                WriteContext {
                    timestamp: 3,
                    headers: Vec::new(),
                    metadata: place("right"),
                },
            ),
            (
                b"a",
                Some(b"new"),
                WriteContext {
                    timestamp: 4,
                    headers,
                    metadata: place("left"),
                },
            ),
        ];

        let mut cache = Cache::new();
        let mut buffer = Vec::new();
        for (
            key,
            value,
            WriteContext {
                timestamp,
                headers,
                metadata,
            },
        ) in &writes
        {
            cache.insert(
                key,
                *value,
                WriteContext {
                    timestamp: *timestamp,
                    headers,
                    metadata: metadata.as_ref(),
                },
            );
            assert_eq!(cache.get(key), Some(*value));
        }

        for (slot, write) in cache.slots().into_iter().zip(&writes[1..]) {
            assert_eq!(cache.evict(slot, &mut buffer).as_ref(), Some(write));
        }
        assert_eq!(cache.size(), 0);
    }
}
