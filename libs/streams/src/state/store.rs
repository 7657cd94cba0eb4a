//! [`Store`]: one task's share of a store, as bytes.
//!
//! A write passes three layers. The *cache* has writes that are not logged yet, *pending* those
//! whose commit is still to come, and the *backend* the committed ones with their changelog offset.
//! So a failed transaction or a crash never costs the local state. Open windows stay in *pending*
//! after their commit, as far as the backend grants room.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Arc;

use bytes::{Buf as _, Bytes};
use ottla_client::ConsumerRecord;

use super::cache::Cache;
use super::pending::{self, PendingWrites};
use super::{Backend, Batch, Entries, Forks, KeyRange, Layout, Slot, WriteContext};
use crate::serdes::take;
use crate::{Error, Headers, RecordMetadata, Result, Serde};

/// A commit of at least this many writes omits expired windows. No read finds those, but the
/// visualization of a small store shows them.
const LARGE_COMMIT_WRITES: usize = 4_096;
/// Expired entries are deleted in batches of about this many bytes.
const EXPIRED_BYTES_MAX: usize = 4 << 20;
/// A read over more segments than this searches for those that have entries.
const DENSE_SEGMENTS_MAX: i64 = 8;
/// In a checkpoint, the entry of this partition holds the version of the times. A checkpoint
/// without it has version 1.
const TIMES_ENTRY: i32 = i32::MIN;
const TIMES_VERSION: i64 = 1;
/// In a checkpoint, the entry of this partition holds `input_id`.
const INPUT_ENTRY: i32 = i32::MIN + 1;

/// One of a task's state stores: its storage backend, with the cache and the writes that are not
/// yet committed.
pub(crate) struct Store {
    pub layout: Layout,
    backend: Arc<dyn Backend>,
    /// Writes from the changelog. Nothing reads them before their commit, so they need no index.
    restored: Batch,
    pending: PendingWrites,
    /// All live windows after this time are in `pending`, so the backend is not asked for them.
    kept_after: i64,
    cache: Cache,
    /// The segments that have cached entries.
    cached_segments: BTreeSet<i64>,
    /// The time by which windows expire. It may be behind the latest key: after a crash, the
    /// changelog has windows that the input is yet to reach again.
    pub stream_time: i64,
    /// The checkpoint that includes the pending writes.
    pub checkpoint: Checkpoint,
    committed: Checkpoint,
    /// A reused buffer for the key and value of a restored record.
    buffer: Vec<u8>,
    /// The segments before this one are deleted.
    first_segment: i64,
}

/// A state store's value in serialised form, prefixed with its record's timestamp.
#[derive(Clone, Copy)]
pub(crate) struct TimestampedValue<B = Bytes>(pub B);

/// The layers of a state store that a read sees: committed data only, uncommitted writes too, or
/// the write cache as well.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ReadDepth {
    Committed,
    Pending,
    Cache,
}

/// A store's position in its changelog, which is written atomically with its contents.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Checkpoint {
    /// The changelog's topic id, which changes if the topic is deleted and created again.
    pub topic_id: u128,
    /// The next offset of each partition of the changelog.
    pub offsets: BTreeMap<i32, i64>,
    /// For each partition, the wall-clock time at which the store last had all of its records.
    pub current_at: BTreeMap<i32, i64>,
    /// For a table, the combined ids of the topics that its rows come from.
    pub input_id: Option<i64>,
    /// The latest time in any key.
    observed_time: i64,
    /// The last number given to a duplicate.
    sequence: u32,
}

impl Store {
    /// Opens a state store on `backend`, resuming from the checkpoint saved there, if any.
    pub(crate) fn open(layout: Layout, backend: Arc<dyn Backend>) -> Result<Self> {
        let checkpoint = backend
            .checkpoint()?
            .map(|bytes| Checkpoint::decode(&bytes))
            .transpose();
        Ok(Self::from_checkpoint(
            layout,
            backend,
            checkpoint.map_err(Error::state)?.unwrap_or_default(),
        ))
    }

    /// Creates a store over a backend whose contents match `checkpoint`.
    fn from_checkpoint(layout: Layout, backend: Arc<dyn Backend>, checkpoint: Checkpoint) -> Self {
        Self {
            layout,
            backend,
            restored: Batch::default(),
            pending: PendingWrites::new(),
            kept_after: checkpoint.observed_time,
            cache: Cache::new(),
            cached_segments: BTreeSet::new(),
            stream_time: i64::MAX,
            committed: checkpoint.clone(),
            checkpoint,
            buffer: Vec::new(),
            first_segment: 0,
        }
    }

    /// Returns a store on the same backend, without the writes since the last commit.
    pub(crate) fn committed(&self) -> Self {
        let store =
            Self::from_checkpoint(self.layout, self.backend.clone(), self.committed.clone());
        Self {
            stream_time: self.stream_time,
            ..store
        }
    }

    /// Returns an independent copy of the state store, or `None` if its backend cannot be copied.
    /// `forks` remembers the backends already copied, so that a shared backend is copied only once.
    pub(crate) fn fork(&self, forks: &mut Forks) -> Option<Self> {
        Some(Self {
            backend: forks.of(&self.backend)?,
            restored: self.restored.clone(),
            pending: self.pending.clone(),
            cache: self.cache.clone(),
            cached_segments: self.cached_segments.clone(),
            checkpoint: self.checkpoint.clone(),
            committed: self.committed.clone(),
            buffer: Vec::new(),
            ..*self
        })
    }

    /// Deletes all of the state store's contents and resets its checkpoint.
    pub(crate) fn clear(&mut self) -> Result {
        self.committed = Checkpoint::default();
        *self = self.committed();
        self.backend.clear()
    }

    /// Moves the stream time forward, never back.
    pub(crate) fn advance(&mut self, stream_time: i64) {
        self.stream_time = self.stream_time.max(stream_time);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.range((Unbounded, Unbounded), ReadDepth::Cache)
            .next()
            .is_none()
    }

    pub(crate) fn cache_bytes(&self) -> usize {
        self.cache.size()
    }

    /// Estimates the memory held by the writes and restored entries that have not reached the
    /// store's backend yet.
    pub(crate) fn pending_bytes(&self) -> usize {
        self.pending.size() + self.restored.size() + self.restored.len() * pending::ENTRY_BYTES
    }

    /// Looks up a key's value. `depth` selects which writes are visible: only committed ones, also
    /// pending ones, or also cached ones.
    pub(crate) fn get(
        &self,
        key: &[u8],
        depth: ReadDepth,
    ) -> Result<Option<TimestampedValue<Cow<'_, [u8]>>>> {
        let time = self.layout.time(key);
        let absent_after = if depth >= ReadDepth::Pending {
            self.kept_after
        } else {
            self.committed.observed_time
        };
        let value = if depth == ReadDepth::Cache
            && let Some(value) = self.cache.get(key)
        {
            value.map(Cow::from)
        } else if time.is_some_and(|time| time < self.retention_start()) {
            None
        } else if depth >= ReadDepth::Pending
            && let Some(value) = self.pending.get(key)
        {
            value.map(Cow::from)
        } else if time.is_some_and(|time| time > absent_after) {
            None
        } else {
            self.backend.get(key)?.map(|value| Cow::Owned(value.into()))
        };
        Ok(value.map(TimestampedValue))
    }

    /// Iterates over the entries in a key range. `depth` says whether to read only committed data,
    /// or also pending and cached writes.
    pub(crate) fn range(
        &self,
        range: KeyRange,
        depth: ReadDepth,
    ) -> Entries<'_, Bytes, TimestampedValue> {
        self.range_over(Some(&*self.backend), range, depth)
    }

    /// Scans a key range, merging the entries of `backend`, if given, with the newer writes in
    /// memory. `depth` selects whether pending and cached writes are included.
    fn range_over<'a>(
        &'a self,
        backend: Option<&'a dyn Backend>,
        range: KeyRange,
        depth: ReadDepth,
    ) -> Entries<'a, Bytes, TimestampedValue> {
        let is_empty = match &range {
            (Included(from), Included(to)) => from > to,
            (Included(from) | Excluded(from), Included(to) | Excluded(to)) => from >= to,
            _ => false,
        };
        if is_empty {
            return Box::new(std::iter::empty());
        }

        let mut entries = backend.map_or_else(
            || Box::new(std::iter::empty()) as _,
            |backend| backend.range(range.clone()),
        );
        if depth >= ReadDepth::Pending {
            entries = overlay(entries, self.pending.range(range.clone()));
        }
        if depth == ReadDepth::Cache {
            entries = overlay(entries, self.cache.range(range));
        }
        Box::new(entries.map(|entry| entry.map(|(key, value)| (key, TimestampedValue(value)))))
    }

    /// Returns the unexpired windows that start in `from..=to` or, in a session store, the sessions
    /// that end in it. If `key` is given, only that key's entries are returned.
    pub(crate) fn windows(
        &self,
        key: Option<&[u8]>,
        from: i64,
        to: i64,
        depth: ReadDepth,
    ) -> Result<Vec<(Bytes, TimestampedValue)>> {
        let layout = self.layout;
        let from = from.max(self.retention_start());
        if from > to {
            return Ok(Vec::new());
        }

        let first = layout.segment(from);
        let last = layout.segment(to);
        let newest = layout.segment(self.checkpoint.observed_time);
        let cached = self
            .cached_segments
            .range(first..=last)
            .copied()
            .filter(|segment| *segment > newest);
        let is_dense = last.min(newest) - first <= DENSE_SEGMENTS_MAX;
        let found = if is_dense {
            Vec::new()
        } else {
            self.segments(first, last.min(newest), depth)?
        };
        let segments = (first..=last.min(newest))
            .take_while(|_| is_dense)
            .chain(found)
            .chain(cached);

        let backend =
            (depth == ReadDepth::Committed || from <= self.kept_after).then_some(&*self.backend);
        let entries = segments.flat_map(|segment| {
            self.range_over(backend, Layout::range(segment, key, from, to), depth)
        });
        let is_outside = |key: &[u8]| {
            layout
                .time(key)
                .is_some_and(|time| time < from || time > to)
        };
        entries
            .filter(|entry| !entry.as_ref().is_ok_and(|(key, _)| is_outside(key)))
            .collect()
    }

    /// Returns the numbers of the store's non-empty segments from `first` to `last` inclusive. A
    /// segment holds the entries of one fixed span of time. Empty segments are skipped by seeking,
    /// since a window far in the future can leave millions of them.
    fn segments(&self, mut first: i64, last: i64, depth: ReadDepth) -> Result<Vec<i64>> {
        let mut found = Vec::new();
        loop {
            let range = (
                Included(Layout::first_key(first)),
                Excluded(Layout::first_key(last + 1)),
            );
            let entry = self.range(range, depth).next().transpose()?;
            let Some(time) = entry.and_then(|(key, _)| self.layout.time(&key)) else {
                return Ok(found);
            };
            found.push(self.layout.segment(time));
            first = self.layout.segment(time) + 1;
        }
    }

    /// Scans the store for unexpired windows or sessions with a time in `from..=to`, across all
    /// keys and in storage order. To resume a scan, pass the last stored key as `after`. `depth`
    /// selects whether uncommitted and cached writes are visible.
    pub(crate) fn windows_after(
        &self,
        after: Option<&Bytes>,
        times: (i64, i64),
        depth: ReadDepth,
    ) -> Entries<'_, Bytes, TimestampedValue> {
        let (from, to) = times;
        let layout = self.layout;
        let from = from.max(self.retention_start());
        let start = after
            .cloned()
            .map_or(Included(Layout::first_key(layout.segment(from))), Excluded);
        let end = Excluded(Layout::first_key(layout.segment(to) + 1));
        let is_outside = move |key: &[u8]| {
            layout
                .time(key)
                .is_some_and(|time| time < from || time > to)
        };
        let entries = self.range((start, end), depth);
        Box::new(entries.filter(move |entry| !entry.as_ref().is_ok_and(|(key, _)| is_outside(key))))
    }

    /// Returns the earliest window timestamp that is still within the store's retention period, or
    /// 0 if the store has no such period.
    fn retention_start(&self) -> i64 {
        let time = self.checkpoint.observed_time.min(self.stream_time);
        self.layout
            .retention_ms()
            .map_or(0, |ms| time.saturating_sub(ms).saturating_add(1).max(0))
    }

    /// Encodes `key` as the backend stores it, into the buffer `local`. A window store that keeps
    /// duplicates adds the next sequence number, so that each write has a distinct key. Returns
    /// false if the key is null.
    pub(crate) fn key_for(&self, key: &impl Serde, local: &mut Vec<u8>) -> Result<bool> {
        // Each duplicate gets a key of its own.
        let has_duplicates = matches!(
            self.layout,
            Layout::Window {
                has_duplicates: true,
                ..
            }
        );
        let next = self.checkpoint.sequence.wrapping_add(1) & i32::MAX.cast_unsigned();
        self.layout
            .local_of(key, if has_duplicates { next } else { 0 }, local)
    }

    /// Buffers a write in the state store's record cache. A `value` of `None` deletes the key.
    pub(crate) fn cache(
        &mut self,
        key: &[u8],
        value: Option<TimestampedValue<&[u8]>>,
        context: WriteContext<&Headers, &RecordMetadata>,
    ) {
        let time = self.layout.time(key);
        self.cached_segments
            .extend(time.map(|time| self.layout.segment(time)));
        self.cache.insert(key, value.map(|value| value.0), context);
        // Each record of a session deletes its last key, which mostly has never left the cache.
        if value.is_none() && time > Some(self.kept_after) && self.pending.get(key).is_none() {
            self.cache.hide_from_ranges(key);
        }
    }

    /// Returns handles to the entries in the store's write cache, in the order in which they were
    /// last written.
    pub(crate) fn cached_slots(&self) -> Vec<Slot> {
        self.cache.slots()
    }

    /// Removes the buffered write at `slot` from the store's cache, and returns its key, value and
    /// context. The key and value are copied into `buffer`.
    pub(crate) fn evict<'a>(
        &mut self,
        slot: Slot,
        buffer: &'a mut Vec<u8>,
    ) -> Option<(&'a [u8], Option<TimestampedValue<&'a [u8]>>, WriteContext)> {
        let (key, value, context) = self.cache.evict(slot, buffer)?;
        if self.cache.size() == 0 {
            self.cached_segments.clear();
        }
        Some((key, value.map(TimestampedValue), context))
    }

    /// Buffers an uncommitted write of `key`, or a deletion if `value` is `None`. The matching
    /// changelog record is sent separately.
    pub(crate) fn put(&mut self, key: &[u8], value: Option<TimestampedValue<&[u8]>>) {
        if self.admit_write(key, value.is_some()) {
            self.pending.insert(key, value.map(|value| value.0));
        }
    }

    /// Tells whether a write of `key` should be applied. Writes to expired windows are dropped, as
    /// are deletions in a store that retains duplicates. Either way, the store's checkpoint is
    /// updated with the window time and any sequence number that `key` encodes.
    fn admit_write(&mut self, key: &[u8], has_value: bool) -> bool {
        if let (
            Layout::Window {
                has_duplicates: true,
                ..
            },
            Some(sequence),
        ) = (self.layout, key.last_chunk())
        {
            self.checkpoint.sequence = u32::from_be_bytes(*sequence);
            if !has_value {
                return false;
            }
        }

        let Some(time) = self.layout.time(key) else {
            return true;
        };
        self.checkpoint.observed_time = self.checkpoint.observed_time.max(time);
        time >= self.retention_start()
    }

    /// Applies a changelog record while the store is being restored. Reads see it only after the
    /// next commit. The caller must commit before making any ordinary write.
    pub(crate) fn restore(&mut self, record: &ConsumerRecord) -> Result {
        let Some(key) = &record.key else {
            return Ok(());
        };
        let value = record.value.as_deref();
        let mut bytes = std::mem::take(&mut self.buffer);
        self.layout.local(key, &mut bytes)?;

        let key_len = bytes.len();
        bytes.extend_from_slice(&record.timestamp.to_be_bytes());
        bytes.extend_from_slice(value.unwrap_or_default());
        let (key, stamped) = bytes.split_at(key_len);
        if self.admit_write(key, value.is_some()) {
            self.restored.push((key, value.map(|_| stamped)));
        }
        self.buffer = bytes;
        Ok(())
    }

    /// Saves the state store's pending writes to its storage backend, with the changelog offsets
    /// that they reach. Call it only once the writes are committed in the changelog.
    pub(crate) fn commit(&mut self) -> Result {
        if self.pending_bytes() == 0 && self.checkpoint == self.committed {
            // An idle store frees its buffers.
            self.restored = Batch::default();
            self.pending.shrink();
            return Ok(());
        }

        let layout = self.layout;
        let live_from = self.retention_start();
        let is_live = |key: &[u8]| layout.time(key).is_none_or(|time| time >= live_from);
        let is_restoring = !self.restored.is_empty();

        // While a store is restored, one batch is about as large as the next.
        let mut writes = std::mem::take(&mut self.restored);
        self.restored.reserve(writes.len(), writes.size());
        self.pending.add_to(&mut writes);
        let room = if layout.retention_ms().is_none() || is_restoring {
            0
        } else {
            self.backend.room()
        };
        if !self.pending.keep(room, is_live) {
            self.pending.clear();
            self.kept_after = self.checkpoint.observed_time;
        }

        if writes.len() >= LARGE_COMMIT_WRITES {
            writes.retain(is_live);
        }
        self.backend.write(writes, self.checkpoint.encode())?;
        self.committed = self.checkpoint.clone();
        self.delete_expired()?;
        if self.checkpoint.offsets.is_empty() {
            // No changelog would make up for a write that a crash loses.
            self.backend.settle()?;
        }
        Ok(())
    }

    /// Deletes from the backend the entries of all time segments that are past the store's
    /// retention, in batches of bounded size.
    fn delete_expired(&mut self) -> Result {
        let live = self.layout.segment(self.retention_start());
        let mut from = Unbounded;
        while self.first_segment < live {
            let mut expired = self
                .backend
                .range((from.clone(), Excluded(Layout::first_key(live))));
            let mut keys = Vec::new();
            let mut bytes = 0;
            while bytes < EXPIRED_BYTES_MAX
                && let Some((key, _)) = expired.next().transpose()?
            {
                bytes += pending::ENTRY_BYTES + key.len();
                keys.push(key);
            }

            drop(expired);
            if let Some(last) = keys.last() {
                let deletions = keys.iter().map(|key| (&key[..], None)).collect();
                self.backend.write(deletions, self.checkpoint.encode())?;
                from = Excluded(last.clone());
            }

            if bytes < EXPIRED_BYTES_MAX {
                self.first_segment = live;
            }
        }
        Ok(())
    }
}

/// Merges two iterators in key order. A write in `above` replaces the entry with its key in
/// `below`, or removes it if its value is `None`.
fn overlay<'a>(
    below: Entries<'a>,
    above: impl Iterator<Item = (&'a Bytes, Option<&'a [u8]>)> + 'a,
) -> Entries<'a> {
    let mut below = below.peekable();
    let mut above = above.peekable();
    Box::new(std::iter::from_fn(move || {
        loop {
            let is_next = |(key, _): &(&Bytes, _)| {
                below
                    .peek()
                    .is_none_or(|result| result.as_ref().is_ok_and(|entry| **key <= entry.0))
            };
            let Some((key, value)) = above.next_if(is_next) else {
                return below.next();
            };

            below.next_if(|entry| entry.as_ref().is_ok_and(|(entry_key, _)| entry_key == key));
            if let Some(value) = value {
                return Some(Ok((key.clone(), Bytes::copy_from_slice(value))));
            }
        }
    }))
}

impl<B: AsRef<[u8]>> TimestampedValue<B> {
    pub(crate) fn timestamp(&self) -> i64 {
        self.0.as_ref().get_i64()
    }

    /// Returns the serialised value without its 8-byte timestamp prefix.
    pub(crate) fn value(&self) -> &[u8] {
        &self.0.as_ref()[8..]
    }
}

impl TimestampedValue {
    /// Returns the value without its timestamp, sharing the buffer instead of copying it.
    pub(crate) fn shared_value(&self) -> Bytes {
        self.0.slice(8..)
    }
}

impl Checkpoint {
    /// Serialises a state store's checkpoint, which records how far into its changelog the store's
    /// contents reach.
    fn encode(&self) -> Bytes {
        let mut bytes = self.topic_id.to_be_bytes().to_vec();
        bytes.extend(self.observed_time.to_be_bytes());
        bytes.extend(self.sequence.to_be_bytes());

        // Times have the complement of their partition, which earlier versions keep and ignore.
        let times = self
            .current_at
            .iter()
            .map(|(partition, time)| (!partition, time));
        let times =
            times.chain((!self.current_at.is_empty()).then_some((TIMES_ENTRY, &TIMES_VERSION)));
        let input = self.input_id.iter().map(|id| (INPUT_ENTRY, id));

        for (partition, offset) in self
            .offsets
            .iter()
            .map(|(partition, offset)| (*partition, offset))
            .chain(times)
            .chain(input)
        {
            bytes.extend(partition.to_be_bytes());
            bytes.extend(offset.to_be_bytes());
        }
        bytes.into()
    }

    /// Decodes a state store's saved checkpoint, which holds its changelog's topic id and the
    /// offset reached in each partition.
    fn decode(mut bytes: &[u8]) -> Result<Self> {
        let rest = &mut bytes;
        let mut checkpoint = Self {
            topic_id: u128::from_be_bytes(take(rest)?),
            observed_time: i64::from_be_bytes(take(rest)?),
            sequence: u32::from_be_bytes(take(rest)?),
            offsets: BTreeMap::new(),
            current_at: BTreeMap::new(),
            input_id: None,
        };

        while !rest.is_empty() {
            let key = i32::from_be_bytes(take(rest)?);
            let value = i64::from_be_bytes(take(rest)?);
            if key >= 0 {
                checkpoint.offsets.insert(key, value);
            } else if key == INPUT_ENTRY {
                checkpoint.input_id = Some(value);
            } else {
                // The key of a time is the complement of its partition.
                checkpoint.current_at.insert(!key, value);
            }
        }

        let times_version = checkpoint.current_at.remove(&!TIMES_ENTRY);
        if times_version.is_some_and(|version| version != TIMES_VERSION) {
            // Without times, a store that is behind its changelog is built again.
            checkpoint.current_at.clear();
        }
        Ok(checkpoint)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Windowed;
    use crate::state::MemoryBackend;

    const VALUE: Option<TimestampedValue<&[u8]>> = Some(TimestampedValue(b"\0\0\0\0\0\0\0\0x"));

    fn keys(store: &Store, depth: ReadDepth) -> Vec<Bytes> {
        store
            .range((Unbounded, Unbounded), depth)
            .map(|entry| entry.unwrap().0)
            .collect()
    }

    #[test]
    fn only_committed_writes_reach_the_backend() -> Result {
        let backend = Arc::new(MemoryBackend::default());
        let mut store = Store::open(Layout::KeyValue, backend.clone())?;
        [b"a", b"c"]
            .into_iter()
            .for_each(|key| store.put(key, VALUE));
        store.checkpoint.offsets.insert(3, 2);
        store.commit()?;
        store.put(b"a", None);
        store.put(b"d", VALUE);
        store.checkpoint.offsets.insert(3, 4);
        store.cache(
            b"b",
            VALUE,
            WriteContext {
                timestamp: 0,
                headers: &Vec::new(),
                metadata: None,
            },
        );

        assert_eq!(keys(&store, ReadDepth::Cache), ["b", "c", "d"]);
        assert_eq!(keys(&store, ReadDepth::Pending), ["c", "d"]);
        let again = Store::open(Layout::KeyValue, backend)?;
        assert_eq!(keys(&again, ReadDepth::Cache), ["a", "c"]);
        assert_eq!(again.checkpoint.offsets[&3], 2);
        Ok(())
    }

    #[test]
    fn ranges_of_windows_agree_with_a_map_through_deletions_flushes_and_commits() -> Result {
        let layout = Layout::Window {
            retention_ms: 1_000_000,
            has_duplicates: false,
        };
        let mut store = Store::open(layout, Arc::new(MemoryBackend::default()))?;
        let mut rng = ottla_base::rng::Rng::from_seed(1);
        let mut starts = BTreeSet::new();
        let mut key = Vec::new();

        for step in 0..3_000 {
            let [start, from] = [(); 2].map(|()| step / 10 + rng.below(6) as i64);
            let value = if rng.below(2) == 0 { VALUE } else { None };
            store.key_for(
                &Windowed {
                    key: 7_i32,
                    start,
                    end: start,
                },
                &mut key,
            )?;
            store.cache(
                &key,
                value,
                WriteContext {
                    timestamp: 0,
                    headers: &Vec::new(),
                    metadata: None,
                },
            );

            _ = if value.is_some() {
                starts.insert(start)
            } else {
                starts.remove(&start)
            };

            if rng.below(20) == 0 {
                for slot in store.cached_slots() {
                    let (key, value, _) = store.evict(slot, &mut key).expect("it is cached");
                    store.put(key, value);
                }
                if rng.below(2) == 0 {
                    store.commit()?;
                }
            }

            let found =
                store.windows(Some(&7_i32.to_be_bytes()), from, i64::MAX, ReadDepth::Cache)?;
            assert!(
                found
                    .iter()
                    .filter_map(|(key, _)| layout.time(key))
                    .eq(starts.range(from..).copied())
            );
        }
        Ok(())
    }

    #[test]
    fn a_large_commit_keeps_all_live_windows() -> Result {
        let layout = Layout::Window {
            retention_ms: 1_000,
            has_duplicates: false,
        };
        let mut store = Store::open(layout, Arc::new(MemoryBackend::default()))?;
        let mut key = Vec::new();

        for start in 0..LARGE_COMMIT_WRITES as i64 {
            store.key_for(
                &Windowed {
                    key: 7_i32,
                    start,
                    end: start,
                },
                &mut key,
            )?;
            store.put(&key, VALUE);
        }

        let before = store.windows(None, 0, i64::MAX, ReadDepth::Pending)?;
        store.commit()?;
        assert_eq!(
            keys(&store, ReadDepth::Committed),
            before.into_iter().map(|(key, _)| key).collect::<Vec<_>>()
        );
        Ok(())
    }

    #[test]
    fn a_window_ahead_of_the_stream_time_expires_no_other() -> Result {
        let layout = Layout::Window {
            retention_ms: 1_000,
            has_duplicates: false,
        };
        let mut store = Store::open(layout, Arc::new(MemoryBackend::default()))?;
        let mut key = Vec::new();
        store.stream_time = 500;

        for start in [0, 1 << 60, 500] {
            store.key_for(
                &Windowed {
                    key: 7_i32,
                    start,
                    end: start,
                },
                &mut key,
            )?;
            store.put(&key, VALUE);
            store.commit()?;
        }

        assert_eq!(
            store
                .windows(Some(&7_i32.to_be_bytes()), 0, i64::MAX, ReadDepth::Cache)?
                .len(),
            3
        );
        Ok(())
    }

    #[test]
    fn a_checkpoint_of_an_earlier_version_has_no_times() -> Result {
        let old = [
            &7_u128.to_be_bytes()[..],
            &[0; 12],
            &3_i32.to_be_bytes(),
            &9_i64.to_be_bytes(),
        ]
        .concat();
        let mut checkpoint = Checkpoint::decode(&old)?;
        assert_eq!(
            (
                checkpoint.topic_id,
                checkpoint.offsets[&3],
                checkpoint.current_at.len()
            ),
            (7, 9, 0)
        );

        checkpoint.current_at.insert(3, 1_000);
        assert!(
            checkpoint.encode().starts_with(&old)
                && Checkpoint::decode(&checkpoint.encode())? == checkpoint
        );
        Ok(())
    }

    #[test]
    fn the_times_of_a_checkpoint_are_read_unless_their_version_is_unknown() -> Result {
        let checkpoint = Checkpoint {
            current_at: BTreeMap::from([(3, 1_000)]),
            ..Checkpoint::default()
        };
        let bytes = checkpoint.encode();
        let unversioned = &bytes[..bytes.len() - 12];
        assert_eq!(
            Checkpoint::decode(unversioned)?.current_at,
            checkpoint.current_at
        );

        let newer = [
            unversioned,
            &TIMES_ENTRY.to_be_bytes(),
            &2_i64.to_be_bytes(),
        ]
        .concat();
        assert!(Checkpoint::decode(&newer)?.current_at.is_empty());
        Ok(())
    }

    #[test]
    fn expired_segments_are_deleted() -> Result {
        let layout = Layout::Window {
            retention_ms: 100_000,
            has_duplicates: false,
        };
        let mut store = Store::open(layout, Arc::new(MemoryBackend::default()))?;
        for start in (0..=600_000).step_by(10_000) {
            let mut key = Vec::new();
            store.key_for(
                &Windowed {
                    key: 7_i32,
                    start,
                    end: start,
                },
                &mut key,
            )?;
            store.put(&key, VALUE);
            store.commit()?;
            assert!(store.get(&key, ReadDepth::Committed)?.is_some());
        }

        assert_eq!(
            store
                .windows(Some(&7_i32.to_be_bytes()), 0, i64::MAX, ReadDepth::Cache)?
                .len(),
            10
        );
        assert_eq!(
            layout.time(&keys(&store, ReadDepth::Committed)[0]),
            Some(480_000)
        );
        Ok(())
    }
}
