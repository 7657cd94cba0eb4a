//! Adds a record to its key's aggregates, for each kind of window.

use std::sync::Arc;

use bytes::Bytes;

use super::change::Change;
use super::held;
use super::seen::{Marker, Seen};
use super::{SessionWindows, TimeWindows};
use crate::serdes::bytes_of;
use crate::topology::StoreId;
use crate::{Context, Record, Result, Serde, Session, Shared, Windowed};

/// The store, initialiser and session merger of an aggregation, which all its cogrouped input
/// streams share.
#[derive(Clone)]
pub(crate) struct Aggregate<K, A> {
    pub store: StoreId,
    /// The supplier of the initial value. It returns `None` for `reduce`.
    pub initial: Initial<A>,
    pub merge: Merge<K, A>,
    /// The store of the values that the aggregates have [seen](Seen).
    pub seen: Option<StoreId>,
}

pub(crate) type Initial<A> = Arc<dyn Fn() -> Option<A> + Send + Sync>;
/// The function that merges two aggregates. Only sessions need one.
pub(crate) type Merge<K, A> = Option<Arc<dyn Fn(&K, A, A) -> A + Send + Sync>>;
pub(crate) type Add<K, V, A> = Arc<dyn Fn(&K, &V, Option<A>) -> Option<A> + Send + Sync>;

/// One step of an aggregation: a record, the aggregation that it goes into, and the user's function
/// that adds it.
pub struct Fold<'a, K, V, A> {
    pub(super) aggregate: &'a Aggregate<K, A>,
    pub(super) add: &'a Add<K, V, A>,
    pub(super) marker: Option<&'a Marker<V>>,
    pub(super) record: &'a Record<K, V>,
}

/// The size, grace period and retention of an aggregation's windows, in ms.
#[derive(Debug)]
pub struct Times {
    pub is_valid: bool,
    /// The size of a window, or `None` for sessions.
    pub size: Option<i64>,
    /// The time from a window's end to its last possible change.
    pub grace: i64,
    /// The part of `grace` that the user has allowed for late records.
    pub lateness: i64,
    pub retention: i64,
    /// The wall-clock time before which no window closes.
    pub open_until: i64,
}

/// A way of windowing an aggregation, including no windowing at all.
pub trait Windows: Copy + Shared {
    /// The key of the resulting table.
    type Key<K: Serde>: Serde;

    /// Returns the size, grace period and retention of the windows, or `None` for an unwindowed
    /// aggregation.
    fn times(self) -> Option<Times>;

    /// Adds a record to the aggregates of the windows that it belongs to.
    fn fold<K: Serde, V: Serde, A: Serde>(
        self,
        cx: &mut Context<'_, Self::Key<K>, Change<A>>,
        fold: &Fold<'_, K, V, A>,
    ) -> Result;
}

/// A marker for kinds of windows whose bounds never change, unlike session windows, which merge.
pub trait Fixed: Windows {}

/// The marker type for an aggregation without windows.
#[derive(Clone, Copy, Debug)]
pub struct Unwindowed;

impl Fixed for Unwindowed {}
impl Fixed for TimeWindows {}

impl<K: Serde, V: Serde, A: Serde> Fold<'_, K, V, A> {
    /// Folds the current input record into the aggregate for `key`, and stores the result as a
    /// table update. `before` is the previous aggregate with its timestamp, or `None` to start from
    /// the initial value.
    pub fn onto<W: Serde>(
        &self,
        cx: &mut Context<'_, W, Change<A>>,
        key: W,
        before: Option<(A, i64)>,
    ) -> Result {
        let update = self.folded(cx, key, before)?;
        cx.update(Some(self.aggregate.store), update)
    }

    /// Returns the table's update that [`Self::onto`] stores.
    fn folded<W: Serde>(
        &self,
        cx: &mut Context<'_, W, Change<A>>,
        key: W,
        before: Option<(A, i64)>,
    ) -> Result<Record<W, Change<A>>> {
        let store = self.aggregate.store;
        let record = self.record;
        let (before, its_time) = before.unzip();
        let before = before.or_else(&*self.aggregate.initial);
        let old = if cx.needs_old_value(store) {
            before.as_ref().cloned()
        } else {
            None
        };

        let marked = match self.marker.zip(self.aggregate.seen) {
            Some((marker, store)) => {
                let task = &mut *cx.task;
                let key = &bytes_of(&key)?;
                Some(marker(&record.value, &mut Seen { task, store, key })?)
            }
            None => None,
        };
        let value = marked.as_ref().unwrap_or(&record.value);
        let change = Change::new((self.add)(&record.key, value, before), old);
        let timestamp = record.timestamp.max(its_time.unwrap_or(0));
        Ok(record.with(key, change).with_timestamp(timestamp))
    }

    /// Adds the record to the aggregate that the store holds for `key`.
    fn add_to_stored<W: Serde>(&self, cx: &mut Context<'_, W, Change<A>>, key: W) -> Result {
        let store = self.aggregate.store;
        let (before, place) = held::take(cx.task, store, &key)?;
        let update = self.folded(cx, key, before)?;
        held::put(cx, store, place, update)
    }
}

impl Windows for Unwindowed {
    type Key<K: Serde> = K;

    fn times(self) -> Option<Times> {
        None
    }

    fn fold<K: Serde, V: Serde, A: Serde>(
        self,
        cx: &mut Context<'_, K, Change<A>>,
        fold: &Fold<'_, K, V, A>,
    ) -> Result {
        if fold.record.value.is_null() {
            Ok(())
        } else {
            fold.add_to_stored(cx, fold.record.key.clone())
        }
    }
}

impl Windows for TimeWindows {
    type Key<K: Serde> = Windowed<K>;

    fn times(self) -> Option<Times> {
        Some(Times {
            is_valid: (1..=self.size_ms).contains(&self.advance_ms),
            size: Some(self.size_ms),
            grace: self.grace_ms,
            lateness: self.grace_ms,
            retention: self.size_ms.saturating_add(self.grace_ms),
            open_until: self.open_until_ms,
        })
    }

    fn fold<K: Serde, V: Serde, A: Serde>(
        self,
        cx: &mut Context<'_, Windowed<K>, Change<A>>,
        fold: &Fold<'_, K, V, A>,
    ) -> Result {
        let Record { key, timestamp, .. } = fold.record;
        cx.task.observe(cx.node, *timestamp);
        let closed_until = cx.task.closing_time(cx.node).saturating_sub(self.grace_ms);
        let first = (timestamp - self.size_ms + self.advance_ms).max(0) / self.advance_ms;
        let mut closed = 0;
        for start in (first..=timestamp / self.advance_ms).map(|index| index * self.advance_ms) {
            let end = start.saturating_add(self.size_ms);
            if end > closed_until {
                fold.add_to_stored(
                    cx,
                    Windowed {
                        key: key.clone(),
                        start,
                        end,
                    },
                )?;
            } else {
                closed += 1;
            }
        }

        if closed > 0 {
            cx.task.report_late(closed);
        }
        Ok(())
    }
}

impl Windows for SessionWindows {
    type Key<K: Serde> = Session<K>;

    fn times(self) -> Option<Times> {
        let grace = self.gap_ms.saturating_add(self.grace_ms);
        Some(Times {
            is_valid: self.gap_ms > 0,
            size: None,
            grace,
            lateness: self.grace_ms,
            retention: grace,
            open_until: self.open_until_ms,
        })
    }

    fn fold<K: Serde, V: Serde, A: Serde>(
        self,
        cx: &mut Context<'_, Session<K>, Change<A>>,
        fold: &Fold<'_, K, V, A>,
    ) -> Result {
        let Aggregate {
            store,
            initial,
            merge,
            ..
        } = fold.aggregate;
        let record = fold.record;
        let key = &record.key;
        let time = record.timestamp;
        cx.task.observe(cx.node, time);
        let wait_ms = self.gap_ms.saturating_add(self.grace_ms);
        let open_from = cx.task.closing_time(cx.node).saturating_sub(wait_ms);
        let mut near =
            cx.task
                .reader(*store)
                .windows::<Session<K>, A>(key, time - self.gap_ms, i64::MAX)?;
        near.retain(|(session, ..)| session.start <= time.saturating_add(self.gap_ms));

        let (start, end) = near
            .iter()
            .fold((time, time), |(start, end), (window, ..)| {
                (start.min(window.start), end.max(window.end))
            });
        if end < open_from {
            cx.task.report_late(1);
            return Ok(());
        }

        let mut merged = initial();
        for (_, value, _) in &near {
            merged = Some(match merged.zip(merge.as_ref()) {
                Some((merged, merge)) => merge(key, merged, value.clone()),
                None => value.clone(),
            });
        }

        let session = Session {
            key: key.clone(),
            start,
            end,
        };
        let change = Change::new((fold.add)(key, &record.value, merged), None);
        let bytes = change.new.serialize()?;

        // A record that is skipped for its size must leave the sessions near it as they are.
        cx.task
            .check_session_size(*store, &session, bytes.as_deref().unwrap_or_default())?;
        // The changelog has the record's time, and the change downstream the session's end.
        let mut update = |session: Session<K>, bytes: Option<Bytes>, change: Change<A>| {
            cx.task
                .put(*store, &session, &bytes, time, &record.headers)?;
            let end = session.end;
            if cx.is_cached(*store) {
                Ok(())
            } else {
                cx.forward_change(Record::new(session, change, end))
            }
        };
        if start != end {
            for (old, value, _) in near.into_iter() {
                update(old, None, Change::new(None, Some(value)))?;
            }
        }
        update(session, bytes, change)
    }
}
