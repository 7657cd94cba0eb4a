//! Holds a table's changes back, and forwards only the last one of each key (KIP-328).

mod held;

use std::collections::BTreeSet;
use std::ops::Bound::Unbounded;
use std::time::Duration;

use bytes::Bytes;

use self::held::Held;
use super::KTable;
use super::change::{Change, forward_stored};
use super::graph::OldValueSource;
use super::table::View;
use crate::serdes::bytes_of;
use crate::state::{Layout, ReadDepth, deserialize_stored};
use crate::topology::{NodeKind, StoreId, Timing};
use crate::{
    Context, Error, Headers, Processor, Punctuation, Record, Result, Serde, Session, StoreBuilder,
    Windowed, millis,
};

/// The rule for when `suppress` emits a change. Its durations are in stream time, which advances
/// only when records arrive.
#[derive(Clone, Debug)]
pub struct Suppressed<K> {
    window_end: Option<fn(&K) -> i64>,
    wait_ms: i64,
    records_max: usize,
}

/// A record key that belongs to a time window, so that its updates can be suppressed until the
/// window closes.
pub trait HasWindow {
    /// Returns the end of the key's window, in milliseconds since the Unix epoch.
    fn end(&self) -> i64;
}

impl<K> HasWindow for Windowed<K> {
    fn end(&self) -> i64 {
        self.end
    }
}

impl<K> HasWindow for Session<K> {
    fn end(&self) -> i64 {
        self.end
    }
}

impl<K> Suppressed<K> {
    /// Emits only the final result of each window, once its grace is over.
    pub fn until_window_closes() -> Self
    where
        K: HasWindow,
    {
        Self {
            window_end: Some(K::end),
            wait_ms: 0,
            records_max: usize::MAX,
        }
    }

    /// Creates a suppression that emits at most one update for each key within the duration
    /// `limit`.
    pub fn until_time_limit(limit: Duration) -> Self {
        Self {
            window_end: None,
            wait_ms: millis(limit),
            records_max: usize::MAX,
        }
    }

    /// Adds `delay` to the time for which each update is held back before it is emitted.
    #[must_use]
    pub fn later_by(self, delay: Duration) -> Self {
        Self {
            wait_ms: self.wait_ms.saturating_add(millis(delay)),
            ..self
        }
    }

    /// Limits how many records, one for each key, a task's suppression buffer may hold. Beyond the
    /// limit the oldest is emitted early; with `until_window_closes` the task fails instead.
    #[must_use]
    pub fn max_records(self, records_max: usize) -> Self {
        Self {
            records_max,
            ..self
        }
    }
}

impl<K: Serde, V: Serde> KTable<K, V> {
    /// Holds changes back as `rule` says, and forwards the last one of each key.
    ///
    /// [`Suppressed::until_window_closes`] without a windowed aggregation upstream is a mistake of
    /// the topology.
    pub fn suppress(&self, mut rule: Suppressed<K>) -> Self {
        let place = &self.place;
        match (rule.window_end, place.grace_ms) {
            (None, _) => {}
            (Some(_), Some(grace_ms)) => rule.wait_ms = rule.wait_ms.saturating_add(grace_ms),
            (Some(_), None) => {
                place
                    .topology()
                    .record_error("until_window_closes needs a windowed aggregation upstream.");
            }
        }

        let name = place
            .name
            .clone()
            .unwrap_or_else(|| place.numbered("KTABLE-SUPPRESS"));
        let store = place
            .suffixed("-store")
            .unwrap_or_else(|| place.numbered("KTABLE-SUPPRESS-STATE-STORE"));
        let store = place
            .topology()
            .declare_store(StoreBuilder::new(&store, Layout::Buffer).with_caching());

        place.refuse_store(&name);
        place.send_old_values(true);
        let window_size_ms = place.window_size_ms;
        let parent = self.view.clone();
        let emits_on_close = rule.window_end.is_some();
        let delay_ms = rule.wait_ms.saturating_add(window_size_ms);
        let timing = Timing {
            emits_on_close,
            delay_ms,
            ..Timing::default()
        };
        let buffer = move || Buffer {
            rule: rule.clone(),
            store,
            window_size_ms,
            by_time: BTreeSet::new(),
        };

        let place = place.then(
            &name,
            NodeKind::processor::<K, Change<V>, K, Change<V>, _>(buffer),
        );

        // A join sees the value that was forwarded last.
        let view = View::new([&[store], &parent.stores[..]].concat(), move |task, key| {
            let (value, timestamp) = match task.reader(store).get::<Held>(key)? {
                Some((held, _)) => (
                    held.prior.as_deref().map(deserialize_stored).transpose()?,
                    -1,
                ),
                None => parent.get(task, key)?,
            };
            Ok(value.map(|value| (value, timestamp)))
        });
        Self {
            place: place
                .using(&[store])
                .timed(timing)
                .with_old_values(OldValueSource::Parent),
            view,
        }
    }
}

/// The processor of `suppress`, which holds each key's latest change in a store until it is due.
#[derive(Clone)]
struct Buffer<K> {
    rule: Suppressed<K>,
    store: StoreId,
    window_size_ms: i64,
    /// The store's keys by the time from which they wait.
    by_time: BTreeSet<(i64, Bytes)>,
}

impl<K: Serde, V: Serde> Processor<K, Change<V>> for Buffer<K> {
    fn fork(&self) -> Option<Self> {
        Some(self.clone())
    }

    fn init(&mut self, cx: &mut Context<'_, K, Change<V>>) -> Result {
        for entry in cx
            .task
            .store(self.store)
            .range((Unbounded, Unbounded), ReadDepth::Cache)
        {
            let (key, held) = entry?;
            self.by_time
                .insert((deserialize_stored::<Held>(held.value())?.since, key));
        }
        Ok(())
    }

    fn process(
        &mut self,
        cx: &mut Context<'_, K, Change<V>>,
        record: Record<K, Change<V>>,
    ) -> Result {
        let Record {
            key: typed,
            value,
            timestamp,
            headers,
        } = record;
        let key = bytes_of(&typed)?;
        let new = value.new.serialize()?;
        let old = value.old.serialize()?;
        let (since, prior) = match cx.task.reader(self.store).get::<Held>(&key)? {
            Some((held, _)) => (held.since, held.prior),
            // A replay's extra tombstones would only fill the buffer: no final result is deleted.
            None if value.is_empty()
                && self.rule.window_end.is_some()
                && cx.task.replay.is_replay() =>
            {
                return Ok(());
            }
            None => (
                self.rule.window_end.map_or(timestamp, |end| end(&typed)),
                old.clone(),
            ),
        };

        let mut held = Held {
            timestamp,
            metadata: cx.task.metadata.clone(),
            headers,
            prior,
            old,
            new,
            since,
        };
        let bytes: usize = [&held.prior, &held.old, &held.new]
            .into_iter()
            .flatten()
            .map(Bytes::len)
            .sum();
        let is_large = bytes > cx.task.plan.settings.producer.max_request_size / 2;
        if is_large && self.rule.window_end.is_some() && !cx.sends_old_values() {
            // A result that fits a record must fit the changelog, and no node needs its old values.
            held.prior = None;
            held.old = None;
        }

        cx.task
            .put(self.store, &key, &held, timestamp, &Held::version())?;
        self.by_time.insert((since, key));
        if self.rule.window_end.is_some() && cx.task.postpones(cx.node, timestamp) {
            return Ok(());
        }
        self.release_due(cx, timestamp)
    }

    fn punctuate(
        &mut self,
        cx: &mut Context<'_, K, Change<V>>,
        which: Punctuation,
        time: i64,
    ) -> Result {
        if which == Punctuation::FUTURE {
            self.release_future(cx, time)
        } else {
            self.release_due(cx, time)
        }
    }
}

impl<K: Serde> Buffer<K> {
    /// Advances stream time, and forwards the changes that are due or exceed the buffer's limit.
    /// With `until_window_closes`, exceeding the limit is an error instead, since an open window's
    /// result must not be emitted.
    fn release_due<V: Serde>(
        &mut self,
        cx: &mut Context<'_, K, Change<V>>,
        timestamp: i64,
    ) -> Result {
        let due = cx
            .task
            .observe(cx.node, timestamp)
            .saturating_sub(self.rule.wait_ms);
        while let Some((since, _)) = self.by_time.first()
            && (*since <= due || self.by_time.len() > self.rule.records_max)
        {
            if *since > due && self.rule.window_end.is_some() {
                return Err(Error::state(format!(
                    "suppress holds more than {} open windows",
                    self.rule.records_max
                )));
            }
            let oldest = self.by_time.pop_first();
            oldest.map_or(Ok(()), |(_, key)| self.emit(cx, key))?;
        }
        Ok(())
    }

    /// Forwards the results that are due at `time`, of the windows that begin after all punctual
    /// records.
    fn release_future<V: Serde>(
        &mut self,
        cx: &mut Context<'_, K, Change<V>>,
        time: i64,
    ) -> Result {
        let first = (
            cx.task
                .punctual_time()
                .saturating_add(self.window_size_ms)
                .saturating_add(1),
            Bytes::new(),
        );
        let due = time.saturating_sub(self.rule.wait_ms);

        while let Some(entry) = self
            .by_time
            .range(&first..)
            .next()
            .filter(|(since, _)| *since <= due)
            .cloned()
        {
            self.by_time.remove(&entry);
            self.emit(cx, entry.1)?;
        }
        Ok(())
    }

    /// Removes the update of `key` from the suppression buffer and forwards it. A tombstone for a
    /// window is dropped instead, since nothing downstream has seen that window.
    fn emit<V: Serde>(&self, cx: &mut Context<'_, K, Change<V>>, key: Bytes) -> Result {
        let Some((held, _)) = cx.task.reader(self.store).get::<Held>(&key)? else {
            return Ok(());
        };
        let Held {
            timestamp,
            metadata,
            headers,
            old,
            new,
            ..
        } = held;

        // A window that was never forwarded needs no deletion.
        if new.is_some() || self.rule.window_end.is_none() {
            let record = Record {
                key: &*key,
                value: [new.as_deref(), old.as_deref()],
                timestamp,
                headers,
            };
            let current = (
                std::mem::replace(&mut cx.task.metadata, metadata),
                cx.task.input.take(),
            );
            forward_stored::<K, V>(cx.task, cx.node, self.window_size_ms, record)?;
            (cx.task.metadata, cx.task.input) = current;
        }
        cx.task
            .put(self.store, &key, &(), timestamp, &Headers::new())
    }
}
