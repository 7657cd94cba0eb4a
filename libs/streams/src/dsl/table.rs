//! [`KTable`] and its operations on single rows.

use std::sync::Arc;

use super::change::{Change, forward_stored};
use super::graph::OldValueSource;
use super::{GraphPosition, KStream, Materialized};
use crate::state::ReadDepth;
use crate::task::Task;
use crate::topology::{NodeKind, StoreId, Timing};
use crate::{Context, Data, Record, Result, Serde, Shared, StoreBuilder};

/// The latest value of each key.
///
/// A table with a store forwards only the last change of each key before a commit, unless
/// `statestore.cache.max.bytes` is 0 or the store is without caching.
#[derive(Clone)]
pub struct KTable<K, V> {
    pub(super) place: GraphPosition,
    pub(super) view: View<K, V>,
}

/// A lookup of a table's value and timestamp by key. It reads the table's store or, without one,
/// computes the value from the upstream tables.
#[derive(Clone)]
pub(super) struct View<K, V> {
    get: Arc<dyn Fn(&Task, &K) -> Result<Option<(V, i64)>> + Send + Sync>,
    pub stores: Vec<StoreId>,
}

impl<K: Serde, V: Serde> View<K, V> {
    /// Creates a read-only view of a table. `get` looks up a key's value and timestamp, and
    /// `stores` lists the state stores that it reads.
    pub(crate) fn new(
        stores: Vec<StoreId>,
        get: impl Fn(&Task, &K) -> Result<Option<(V, i64)>> + Shared,
    ) -> Self {
        Self {
            get: Arc::new(get),
            stores,
        }
    }

    /// Creates a view that reads a table's values directly from `store`.
    pub(crate) fn of(store: StoreId) -> Self {
        Self::new(vec![store], move |task, key| task.reader(store).get(key))
    }

    /// Returns a key's value and timestamp. The timestamp of a missing value is −1.
    pub(crate) fn get(&self, task: &Task, key: &K) -> Result<(Option<V>, i64)> {
        let (value, timestamp) = (self.get)(task, key)?
            .filter(|(value, _)| !value.is_null())
            .unzip();
        Ok((value, timestamp.unwrap_or(-1)))
    }

    /// Returns the value and timestamp that the table last forwarded downstream for `key`. Newer
    /// updates that are still in the store's write cache are ignored.
    pub(crate) fn forwarded(&self, task: &mut Task, key: &K) -> Result<(Option<V>, i64)> {
        task.table_depth = ReadDepth::Pending;
        let found = self.get(task, key);
        task.table_depth = ReadDepth::Cache;
        found
    }
}

impl<K: Serde, V: Serde> KTable<K, V> {
    /// Creates the table that the topology node at `place` maintains in `store`. Changes to the
    /// store are forwarded downstream from that node.
    pub(super) fn from_store(place: GraphPosition, store: StoreId) -> Self {
        place.topology().stores[store].table = Some((place.node, forward_stored::<K, V>));
        Self {
            place,
            view: View::of(store),
        }
    }

    /// Creates a table that treats each record from `parent` as an update of its key. `value`
    /// extracts the new row, or `None` for a deletion. `store` is used only if the table must be
    /// queryable (`is_queried`), or a later join needs it.
    pub(super) fn from_updates<U: Data>(
        parent: &GraphPosition,
        name: &str,
        store: StoreBuilder,
        is_queried: bool,
        value: fn(U) -> Option<V>,
    ) -> Self {
        let store = parent.topology().declare_store(store);
        let step = NodeKind::step(
            move |cx: &mut Context<'_, K, Change<V>>, record: Record<K, U>| {
                if record.key.is_null() {
                    return Ok(());
                }

                let old = if cx.needs_old_value(store) {
                    cx.stored_value(store, &record.key)?
                } else {
                    None
                };
                let store = cx.task.stores.contains_key(&store).then_some(store);
                cx.update(
                    store,
                    record.map(|key, update| (key, Change::new(value(update), old))),
                )
            },
        );

        let timing = Timing {
            replaces_rows: true,
            ..Timing::default()
        };
        let place = parent
            .then(name, step)
            .timed(timing)
            .with_old_values(OldValueSource::Optional(store));
        Self::from_store(place.using(is_queried.then_some(store).as_slice()), store)
    }

    /// Sets the name of the next operation, from which its internal topics are named too.
    #[must_use]
    pub fn named(&self, name: &str) -> Self {
        Self {
            place: self.place.named(name),
            view: self.view.clone(),
        }
    }

    /// Makes the next operation on this table materialise its result in the state store `store`.
    #[must_use]
    pub fn materialized(&self, store: impl Into<Materialized>) -> Self {
        Self {
            place: self.place.materialized(store.into()),
            view: self.view.clone(),
        }
    }

    /// Returns a stream of the table's changes, in which `None` is a deletion.
    pub fn to_stream(&self) -> KStream<K, Option<V>> {
        let step = NodeKind::step(|cx, record: Record<K, Change<V>>| {
            cx.forward(record.map(|key, change| (key, change.new)))
        });
        KStream::at(self.place.stateless("KTABLE-TOSTREAM", step))
    }

    /// Keeps the rows for which `keeps` is true. A row that no longer matches is deleted.
    pub fn filter(&self, keeps: impl Fn(&K, &V) -> bool + Shared) -> Self {
        let table = self.derive(
            "KTABLE-FILTER",
            true,
            Arc::new(move |key, value| keeps(key, &value).then_some(value)),
        );
        if self.place.send_old_values(false) {
            table.place.send_old_values(false);
        }
        table
    }

    /// Returns a table of the rows for which `drops` is false. If an update makes `drops` true for
    /// a row, that row is deleted from the result.
    pub fn filter_not(&self, drops: impl Fn(&K, &V) -> bool + Shared) -> Self {
        self.filter(move |key, value| !drops(key, value))
    }

    /// Maps each row to a new value. Unless the resulting table is materialised, `mapper` runs
    /// again at each lookup, so it should have no side effects.
    pub fn map_values<V2: Serde>(&self, mapper: impl Fn(&K, V) -> V2 + Shared) -> KTable<K, V2> {
        self.derive(
            "KTABLE-MAPVALUES",
            false,
            Arc::new(move |key, value| Some(mapper(key, value))),
        )
    }

    /// Adds a state store to the topology, if the user asked to materialise the result of the next
    /// operation on this table. Returns the store's id.
    pub(super) fn declare_materialized_store(&self) -> Option<StoreId> {
        let chosen = self.place.materialized.clone()?.store;
        Some(self.place.topology().declare_store(StoreBuilder {
            window_size_ms: self.place.window_size_ms,
            ..chosen
        }))
    }

    /// Creates the table that results from mapping or filtering this table's rows with `compute`.
    /// `prefix` starts the new node's name. With `is_quiet`, no tombstone is forwarded for a row
    /// that is known to be absent already.
    fn derive<V2: Serde>(
        &self,
        prefix: &str,
        is_quiet: bool,
        compute: Arc<dyn Fn(&K, V) -> Option<V2> + Send + Sync>,
    ) -> KTable<K, V2> {
        let store = self.declare_materialized_store();
        let parent = self.view.clone();
        let recompute = compute.clone();

        let step = NodeKind::step(
            move |cx: &mut Context<'_, K, Change<V2>>, mut record: Record<K, Change<V>>| {
                let new = record
                    .value
                    .new
                    .take()
                    .and_then(|value| compute(&record.key, value));
                let old = match store {
                    _ if !cx.sends_old_values() => None,
                    Some(store) => cx.stored_value(store, &record.key)?,
                    None => record
                        .value
                        .old
                        .take()
                        .and_then(|value| compute(&record.key, value)),
                };
                let change = Change::new(new, old);
                if is_quiet
                    && cx.sends_old_values()
                    && change.is_empty()
                    && !cx.task.replay.is_replay()
                {
                    return Ok(());
                }
                cx.update(store, record.with_value(change))
            },
        );

        let place = self.place.then(&self.place.name(prefix), step);
        if let Some(store) = store {
            return KTable::from_store(place.using(&[store]), store);
        }

        let view = View::new(parent.stores.clone(), move |task, key| {
            let (value, timestamp) = parent.get(task, key)?;
            Ok(value.and_then(|value| Some((recompute(key, value)?, timestamp))))
        });
        KTable {
            place: place.with_old_values(OldValueSource::Parent),
            view,
        }
    }
}
