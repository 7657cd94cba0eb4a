//! [`Store`]: one task's share of a store, as bytes.
//!
//! A write passes three layers. The *cache* has writes that are not logged yet, *pending* those
//! whose commit is still to come, and the *backend* the committed ones with their changelog offset.
//! So a failed transaction or a crash never costs the local state.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;

use bytes::{Buf as _, Bytes};
use ottla_client::ConsumerRecord;

use super::{Backend, Entries, Forks, KeyRange, Layout, Writes};
use crate::serdes::take;
use crate::{Error, Headers, RecordMetadata, Result};

/// The memory that an entry of a map takes besides its bytes.
const ENTRY_BYTES: usize = 128;
/// Expired entries are deleted in batches of this many.
const EXPIRED_MAX: usize = 10_000;

pub(crate) struct Store {
    pub layout: Layout,
    backend: Arc<dyn Backend>,
    pending: Writes,
    pub pending_bytes: usize,
    cache: BTreeMap<Bytes, (u64, Cached)>,
    pub cache_bytes: usize,
    /// Numbers the cached writes, which are flushed in their order.
    writes: u64,
    /// The segments that have cached entries.
    cached_segments: BTreeSet<i64>,
    /// As of the pending writes.
    pub checkpoint: Checkpoint,
    committed: Checkpoint,
    /// The segments before this one are deleted.
    first_segment: i64,
}

/// A value with its timestamp in front.
#[derive(Clone)]
pub(crate) struct Stamped(Bytes);

/// A write, with the context of the record that caused it.
#[derive(Clone)]
pub(crate) struct Cached {
    pub value: Option<Stamped>,
    pub timestamp: i64,
    pub headers: Headers,
    pub metadata: Option<RecordMetadata>,
}

/// The newest layer that a read sees.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Depth {
    Committed,
    Pending,
    Cache,
}

#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Checkpoint {
    /// A changelog that was deleted and created again has another id.
    pub topic_id: u128,
    /// The next offset of each partition of the changelog.
    pub offsets: BTreeMap<i32, i64>,
    /// The latest time in any key.
    observed_time: i64,
    /// The last number given to a duplicate.
    sequence: u32,
}

impl Store {
    pub fn open(layout: Layout, backend: Arc<dyn Backend>) -> Result<Self> {
        let checkpoint = backend.checkpoint()?.map(|bytes| Checkpoint::read(&bytes)).transpose();
        Ok(Self::at(layout, backend, checkpoint.map_err(Error::state)?.unwrap_or_default()))
    }

    fn at(layout: Layout, backend: Arc<dyn Backend>, checkpoint: Checkpoint) -> Self {
        Self {
            layout,
            backend,
            pending: Writes::new(),
            pending_bytes: 0,
            cache: BTreeMap::new(),
            cache_bytes: 0,
            writes: 0,
            cached_segments: BTreeSet::new(),
            committed: checkpoint.clone(),
            checkpoint,
            first_segment: 0,
        }
    }

    /// The same backend without the writes since the last commit.
    pub fn committed(&self) -> Self {
        Self::at(self.layout, self.backend.clone(), self.committed.clone())
    }

    pub fn fork(&self, forks: &mut Forks) -> Option<Self> {
        Some(Self {
            backend: forks.of(&self.backend)?,
            pending: self.pending.clone(),
            cache: self.cache.clone(),
            cached_segments: self.cached_segments.clone(),
            checkpoint: self.checkpoint.clone(),
            committed: self.committed.clone(),
            ..*self
        })
    }

    pub fn clear(&mut self) -> Result {
        self.committed = Checkpoint::default();
        *self = self.committed();
        self.backend.clear()
    }

    pub fn get(&self, key: &[u8], depth: Depth) -> Result<Option<Stamped>> {
        if depth == Depth::Cache
            && let Some((_, cached)) = self.cache.get(key)
        {
            return Ok(cached.value.clone());
        }
        match self.pending.get(key).filter(|_| depth >= Depth::Pending) {
            _ if self.layout.time(key).is_some_and(|time| time < self.live_from()) => Ok(None),
            Some(value) => Ok(value.clone().map(Stamped)),
            None => Ok(self.backend.get(key)?.map(Stamped)),
        }
    }

    pub fn range(&self, range: KeyRange, depth: Depth) -> Entries<'_, Bytes, Stamped> {
        let is_empty = match &range {
            (Included(from), Included(to)) => from > to,
            (Included(from) | Excluded(from), Included(to) | Excluded(to)) => from >= to,
            _ => false,
        };
        if is_empty {
            return Box::new(std::iter::empty());
        }
        let mut entries = self.backend.range(range.clone());
        if depth >= Depth::Pending {
            entries = overlay(entries, self.pending.range(range.clone()).map(|(key, it)| (key, it.as_ref())));
        }
        if depth == Depth::Cache {
            let cached = self.cache.range(range);
            entries = overlay(entries, cached.map(|(key, (_, it))| (key, it.value.as_ref().map(|it| &it.0))));
        }
        Box::new(entries.map(|entry| entry.map(|(key, value)| (key, Stamped(value)))))
    }

    /// The live windows that start, or sessions that end, from one time to another.
    pub fn windows(
        &self,
        key: Option<&[u8]>,
        from: i64,
        to: i64,
        depth: Depth,
    ) -> Result<Vec<(Bytes, Stamped)>> {
        let (layout, from) = (self.layout, from.max(self.live_from()));
        if from > to {
            return Ok(Vec::new());
        }
        let (first, last) = (layout.segment(from), layout.segment(to));
        let newest = layout.segment(self.checkpoint.observed_time);
        let cached = self.cached_segments.range(first..=last).copied().filter(|segment| *segment > newest);
        let segments = (first..=last.min(newest)).chain(cached);
        let entries = segments.flat_map(|segment| self.range(Layout::range(segment, key, from, to), depth));
        let is_outside = |key: &[u8]| layout.time(key).is_some_and(|time| time < from || time > to);
        entries.filter(|entry| !entry.as_ref().is_ok_and(|(key, _)| is_outside(key))).collect()
    }

    fn live_from(&self) -> i64 {
        self.layout
            .retention_ms()
            .map_or(0, |ms| (self.checkpoint.observed_time - ms).saturating_add(1).max(0))
    }

    /// The backend's key for a write. Each duplicate gets a key of its own.
    pub fn key_for(&self, serialized: Bytes) -> Result<Bytes> {
        let has_duplicates = matches!(self.layout, Layout::Window { has_duplicates: true, .. });
        let next = self.checkpoint.sequence.wrapping_add(1) & i32::MAX.cast_unsigned();
        self.layout.local_of_serialized(serialized, if has_duplicates { next } else { 0 })
    }

    pub fn cache(&mut self, key: Bytes, write: Cached) {
        let key_bytes = key.len() + ENTRY_BYTES;
        let size = |write: &Cached| key_bytes + write.value.as_ref().map_or(0, |value| value.0.len());
        self.cached_segments.extend(self.layout.time(&key).map(|time| self.layout.segment(time)));
        self.writes += 1;
        self.cache_bytes += size(&write);
        self.cache_bytes -= self.cache.insert(key, (self.writes, write)).map_or(0, |(_, old)| size(&old));
    }

    /// The cached keys, in the order of their last writes.
    pub fn cached_keys(&self) -> Vec<Bytes> {
        let mut entries: Vec<_> = self.cache.iter().collect();
        entries.sort_unstable_by_key(|(_, (number, _))| *number);
        entries.into_iter().map(|(key, _)| key.clone()).collect()
    }

    pub fn evict(&mut self, key: &[u8]) -> Option<Cached> {
        let (_, write) = self.cache.remove(key)?;
        if self.cache.is_empty() {
            self.cache_bytes = 0;
            self.cached_segments.clear();
        }
        Some(write)
    }

    /// A write that is on its way to the changelog, or comes from there.
    pub fn put(&mut self, key: Bytes, value: Option<Stamped>) {
        if let (Layout::Window { has_duplicates: true, .. }, Some(sequence)) = (self.layout, key.last_chunk())
        {
            self.checkpoint.sequence = u32::from_be_bytes(*sequence);
            if value.is_none() {
                return;
            }
        }
        if let Some(time) = self.layout.time(&key) {
            self.checkpoint.observed_time = self.checkpoint.observed_time.max(time);
            if time < self.live_from() {
                return;
            }
        }
        let (key_bytes, value) = (key.len() + ENTRY_BYTES, value.map(|value| value.0));
        let size = |value: &Option<Bytes>| key_bytes + value.as_ref().map_or(0, Bytes::len);
        self.pending_bytes += size(&value);
        self.pending_bytes -= self.pending.insert(key, value).map_or(0, |old| size(&old));
    }

    pub fn restore(&mut self, record: &ConsumerRecord) -> Result {
        let Some(key) = &record.key else { return Ok(()) };
        let value = record.value.as_ref().map(|value| Stamped::new(record.timestamp, value));
        self.put(self.layout.local(key)?, value);
        Ok(())
    }

    /// The pending writes are in the changelog for good.
    pub fn commit(&mut self) -> Result {
        if self.pending.is_empty() && self.checkpoint == self.committed {
            return Ok(());
        }
        self.backend.write(std::mem::take(&mut self.pending), self.checkpoint.bytes())?;
        (self.pending_bytes, self.committed) = (0, self.checkpoint.clone());
        self.delete_expired()
    }

    fn delete_expired(&mut self) -> Result {
        let (live, mut from) = (self.layout.segment(self.live_from()), Unbounded);
        while self.first_segment < live {
            let expired = self.backend.range((from.clone(), Excluded(Layout::first_key(live))));
            let deletions: Writes =
                expired.take(EXPIRED_MAX).map(|it| Ok((it?.0, None))).collect::<Result<_>>()?;
            match deletions.last_key_value() {
                Some((last, _)) => from = Excluded(last.clone()),
                None => self.first_segment = live,
            }
            self.backend.write(deletions, self.checkpoint.bytes())?;
        }
        Ok(())
    }
}

/// Lays newer writes over entries.
fn overlay<'a>(
    below: Entries<'a>,
    above: impl Iterator<Item = (&'a Bytes, Option<&'a Bytes>)> + 'a,
) -> Entries<'a> {
    let (mut below, mut above) = (below.peekable(), above.peekable());
    Box::new(std::iter::from_fn(move || {
        loop {
            let is_next = |(key, _): &(&Bytes, _)| {
                below.peek().is_none_or(|it| it.as_ref().is_ok_and(|it| **key <= it.0))
            };
            let Some((key, value)) = above.next_if(is_next) else { return below.next() };
            below.next_if(|entry| entry.as_ref().is_ok_and(|(its, _)| its == key));
            if let Some(value) = value {
                return Some(Ok((key.clone(), value.clone())));
            }
        }
    }))
}

impl Stamped {
    pub fn new(timestamp: i64, value: &[u8]) -> Self {
        Self([&timestamp.to_be_bytes(), value].concat().into())
    }

    pub fn timestamp(&self) -> i64 {
        (&self.0[..]).get_i64()
    }

    pub fn value(&self) -> &[u8] {
        &self.0[8..]
    }

    pub fn shared_value(&self) -> Bytes {
        self.0.slice(8..)
    }
}

impl Checkpoint {
    fn bytes(&self) -> Bytes {
        let mut bytes = self.topic_id.to_be_bytes().to_vec();
        bytes.extend(self.observed_time.to_be_bytes());
        bytes.extend(self.sequence.to_be_bytes());
        for (partition, offset) in &self.offsets {
            bytes.extend(partition.to_be_bytes());
            bytes.extend(offset.to_be_bytes());
        }
        bytes.into()
    }

    fn read(mut bytes: &[u8]) -> Result<Self> {
        let rest = &mut bytes;
        let mut it = Self {
            topic_id: u128::from_be_bytes(take(rest)?),
            observed_time: i64::from_be_bytes(take(rest)?),
            sequence: u32::from_be_bytes(take(rest)?),
            offsets: BTreeMap::new(),
        };
        while !rest.is_empty() {
            it.offsets.insert(i32::from_be_bytes(take(rest)?), i64::from_be_bytes(take(rest)?));
        }
        Ok(it)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::Memory;
    use crate::{Windowed, serdes::bytes_of};

    fn keys(store: &Store, depth: Depth) -> Vec<Bytes> {
        store.range((Unbounded, Unbounded), depth).map(|entry| entry.unwrap().0).collect()
    }

    #[test]
    fn only_committed_writes_reach_the_backend() -> Result {
        let backend = Arc::new(Memory::default());
        let mut store = Store::open(Layout::KeyValue, backend.clone())?;
        let value = || Some(Stamped::new(0, b"x"));
        ["a", "c"].into_iter().for_each(|key| store.put(key.into(), value()));
        store.checkpoint.offsets.insert(3, 2);
        store.commit()?;
        store.put("a".into(), None);
        store.put("d".into(), value());
        store.checkpoint.offsets.insert(3, 4);
        store.cache("b".into(), Cached { value: value(), timestamp: 0, headers: Vec::new(), metadata: None });
        assert_eq!(keys(&store, Depth::Cache), ["b", "c", "d"]);
        assert_eq!(keys(&store, Depth::Pending), ["c", "d"]);
        let again = Store::open(Layout::KeyValue, backend)?;
        assert_eq!(keys(&again, Depth::Cache), ["a", "c"]);
        assert_eq!(again.checkpoint.offsets[&3], 2);
        Ok(())
    }

    #[test]
    fn expired_segments_are_deleted() -> Result {
        let layout = Layout::Window { retention_ms: 100_000, has_duplicates: false };
        let mut store = Store::open(layout, Arc::new(Memory::default()))?;
        for start in (0..=600_000).step_by(10_000) {
            let key = store.key_for(bytes_of(&Windowed { key: 7_i32, start, end: start })?)?;
            store.put(key, Some(Stamped::new(start, b"x")));
            store.commit()?;
        }
        assert_eq!(store.windows(Some(&7_i32.to_be_bytes()), 0, i64::MAX, Depth::Cache)?.len(), 10);
        assert_eq!(layout.time(&keys(&store, Depth::Committed)[0]), Some(480_000));
        Ok(())
    }
}
