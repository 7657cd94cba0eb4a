//! Stores by key, by window and by session. `A` is the access: [`Writable`] or read-only.

use std::marker::PhantomData;
use std::ops::{Bound, RangeBounds};

use bytes::Bytes;

use super::access::Access;
use super::{Layout, Writable};
use crate::serdes::bytes_of;
use crate::{ErrorKind, Result, Serde, Session, Windowed};

/// A typed view of a key-value state store. `A` decides whether it is read-only or writable.
#[derive(Debug)]
pub struct KeyValueStore<K, V, A>(A, PhantomData<fn(K) -> V>);

impl<K: Serde, V: Serde, A: Access> KeyValueStore<K, V, A> {
    /// Wraps a store handle with key and value types. Fails if the store is not a key-value store.
    pub(crate) fn new(access: A) -> Result<Self> {
        Ok(Self(
            require_kind(access, "key-value", |layout| layout == Layout::KeyValue)?,
            PhantomData,
        ))
    }

    /// Returns a key's value, or `None` if the store has none.
    pub fn get(&self, key: &K) -> Result<Option<V>> {
        Ok(self.get_timestamped(key)?.map(|(value, _)| value))
    }

    /// Returns the value of a key with the timestamp of its record, if the store has it.
    pub fn get_timestamped(&self, key: &K) -> Result<Option<(V, i64)>> {
        self.0.reader().get(key)
    }

    /// Returns the entries of a range, ordered by the keys' bytes. `..` is the whole store.
    pub fn range(&self, keys: impl RangeBounds<K>) -> Result<Vec<(K, V)>> {
        self.page(keys, usize::MAX)
    }

    /// Returns the first `count` entries in the range `keys`. Use it to read a store that does not
    /// fit into memory a page at a time.
    pub fn page(&self, keys: impl RangeBounds<K>, count: usize) -> Result<Vec<(K, V)>> {
        self.page_timestamped(keys, count).map(without_timestamps)
    }

    /// Returns the first `count` entries of a range, with the timestamps of their records.
    #[doc(hidden)]
    pub fn page_timestamped(
        &self,
        keys: impl RangeBounds<K>,
        count: usize,
    ) -> Result<Vec<(K, V, i64)>> {
        let serialized = |bound: Bound<&K>| match bound {
            Bound::Included(key) => bytes_of(key).map(Bound::Included),
            Bound::Excluded(key) => bytes_of(key).map(Bound::Excluded),
            Bound::Unbounded => Ok(Bound::Unbounded),
        };
        let range = (
            serialized(keys.start_bound())?,
            serialized(keys.end_bound())?,
        );
        let mut entries = self
            .0
            .reader()
            .entries(|store, depth| store.range(range.clone(), depth).take(count).collect())?;
        entries.truncate(count);
        Ok(entries)
    }
}

impl<K: Serde, V: Serde> KeyValueStore<K, V, Writable<'_>> {
    /// Sets a key's value.
    pub fn put(&mut self, key: &K, value: &V) -> Result {
        self.0.put(key, value)
    }

    /// Removes a key, if the store has it.
    pub fn delete(&mut self, key: &K) -> Result {
        self.0.put(key, &())
    }
}

/// A typed handle on a state store whose values are looked up by key and time window. `A` provides
/// the access to the underlying store.
#[derive(Debug)]
pub struct WindowStore<K, V, A>(A, PhantomData<fn(K) -> V>);

impl<K: Serde, V: Serde, A: Access> WindowStore<K, V, A> {
    /// Creates a typed view of the store behind `access`. Fails if that is not a window store.
    pub(crate) fn new(access: A) -> Result<Self> {
        Ok(Self(
            require_kind(access, "window", |layout| {
                matches!(layout, Layout::Window { .. })
            })?,
            PhantomData,
        ))
    }

    /// Returns the key's value in the window that begins at the timestamp `start`.
    pub fn get(&self, key: &K, start: i64) -> Result<Option<V>> {
        Ok(self
            .0
            .reader()
            .get(&window_key(key, start))?
            .map(|(value, _)| value))
    }

    /// Returns the windows of a key that start within these times, oldest first.
    pub fn fetch(&self, key: &K, starts: impl RangeBounds<i64>) -> Result<Vec<(Windowed<K>, V)>> {
        self.fetch_timestamped(key, starts).map(without_timestamps)
    }

    /// Returns the windows whose start time is in `starts`, for all keys, oldest first.
    pub fn fetch_all(&self, starts: impl RangeBounds<i64>) -> Result<Vec<(Windowed<K>, V)>> {
        let (from, to) = inclusive_bounds(&starts);
        self.0
            .reader()
            .entries(|store, depth| store.windows(None, from, to, depth))
            .map(without_timestamps)
    }

    /// Returns the windows of [`Self::fetch`] with the timestamps of their records.
    #[doc(hidden)]
    pub fn fetch_timestamped(
        &self,
        key: &K,
        starts: impl RangeBounds<i64>,
    ) -> Result<Vec<(Windowed<K>, V, i64)>> {
        let (from, to) = inclusive_bounds(&starts);
        self.0.reader().windows(key, from, to)
    }

    /// Reads a page of up to `count` windows, across all keys, whose start times lie in `starts`.
    /// Each entry is a windowed key, its value and its record's timestamp. `after` is the paging
    /// cursor: `None` at first, and advanced by each call.
    #[doc(hidden)]
    pub fn scan(
        &self,
        starts: impl RangeBounds<i64>,
        after: &mut Option<Bytes>,
        count: usize,
    ) -> Result<Vec<(Windowed<K>, V, i64)>> {
        self.0
            .reader()
            .scan(inclusive_bounds(&starts), after, count)
    }
}

impl<K: Serde, V: Serde> WindowStore<K, V, Writable<'_>> {
    /// Stores `value` for `key` in the window that begins at the timestamp `start`.
    pub fn put(&mut self, key: &K, start: i64, value: &V) -> Result {
        self.0.put(&window_key(key, start), value)
    }

    /// Deletes the key's value in the window that begins at the timestamp `start`.
    pub fn delete(&mut self, key: &K, start: i64) -> Result {
        self.0.put(&window_key(key, start), &())
    }
}

/// A typed view of a state store that holds a value for each key and session window. `A` is the
/// handle through which the store is accessed.
#[derive(Debug)]
pub struct SessionStore<K, V, A>(A, PhantomData<fn(K) -> V>);

impl<K: Serde, V: Serde, A: Access> SessionStore<K, V, A> {
    /// Creates a typed view of the state store behind `access`. Fails if that is not a session
    /// store.
    pub(crate) fn new(access: A) -> Result<Self> {
        Ok(Self(
            require_kind(access, "session", |layout| {
                matches!(layout, Layout::Session { .. })
            })?,
            PhantomData,
        ))
    }

    /// Returns the sessions of a key that overlap these times, ordered by their ends.
    pub fn fetch(&self, key: &K, times: impl RangeBounds<i64>) -> Result<Vec<(Session<K>, V)>> {
        let (from, to) = inclusive_bounds(&times);
        let mut sessions = self
            .0
            .reader()
            .windows::<Session<K>, V>(key, from, i64::MAX)?;
        sessions.retain(|(session, ..)| session.start <= to);
        Ok(without_timestamps(sessions))
    }

    /// Returns the sessions of a key that end within these times, with the timestamps of their
    /// records.
    #[doc(hidden)]
    pub fn fetch_timestamped(
        &self,
        key: &K,
        ends: impl RangeBounds<i64>,
    ) -> Result<Vec<(Session<K>, V, i64)>> {
        let (from, to) = inclusive_bounds(&ends);
        self.0.reader().windows(key, from, to)
    }

    /// Returns the next page of up to `count` sessions, of any key, whose end time is in `ends`.
    /// Each comes with its value and record timestamp. `after` is the paging cursor: `None` at
    /// first, and advanced by each call.
    #[doc(hidden)]
    pub fn scan(
        &self,
        ends: impl RangeBounds<i64>,
        after: &mut Option<Bytes>,
        count: usize,
    ) -> Result<Vec<(Session<K>, V, i64)>> {
        self.0.reader().scan(inclusive_bounds(&ends), after, count)
    }
}

impl<K: Serde, V: Serde> SessionStore<K, V, Writable<'_>> {
    /// Sets a session's value.
    pub fn put(&mut self, session: &Session<K>, value: &V) -> Result {
        self.0.put(session, value)
    }

    /// Removes a session, if the store has it.
    pub fn delete(&mut self, session: &Session<K>) -> Result {
        self.0.put(session, &())
    }
}

/// Checks that a state store is of the expected kind, such as a window store, and passes its handle
/// `access` through. `fits` tests the store's layout, and `kind` names the expected kind in the
/// error.
fn require_kind<A: Access>(access: A, kind: &str, fits: fn(Layout) -> bool) -> Result<A> {
    let declared = access.reader().declaration();
    if fits(declared.layout) {
        Ok(access)
    } else {
        Err(ErrorKind::Topology.because(format!("{} is no {kind} store", declared.name)))
    }
}

/// Builds the store key for the window of `key` that begins at `start`. Its end is a placeholder,
/// which is not serialised.
fn window_key<K: Clone>(key: &K, start: i64) -> Windowed<K> {
    Windowed {
        key: key.clone(),
        start,
        end: start,
    }
}

/// Drops the timestamps from entries.
fn without_timestamps<K, V>(entries: Vec<(K, V, i64)>) -> Vec<(K, V)> {
    entries
        .into_iter()
        .map(|(key, value, _)| (key, value))
        .collect()
}

/// Converts a time range to inclusive bounds, with 0 and `i64::MAX` for open ends.
fn inclusive_bounds(times: &impl RangeBounds<i64>) -> (i64, i64) {
    let time = |bound: Bound<&i64>, inward, open| match bound {
        Bound::Included(time) => *time,
        Bound::Excluded(time) => time.saturating_add(inward),
        Bound::Unbounded => open,
    };
    (
        time(times.start_bound(), 1, 0),
        time(times.end_bound(), -1, i64::MAX),
    )
}
