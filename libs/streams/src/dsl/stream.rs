//! [`KStream`] and its operations without state.

use std::marker::PhantomData;
use std::sync::Arc;

use super::{GraphPosition, KGroupedStream, KTable, Materialized};
use crate::topology::{NodeKind, Timing};
use crate::{Context, Data, Error, Processor, Produced, Record, Result, Serde, Shared};

/// A stream of records that are independent events, unlike the updates of a table.
///
/// After an operation that may change keys, the next join or aggregation repartitions.
#[derive(Clone)]
pub struct KStream<K, V> {
    pub(super) place: GraphPosition,
    types: PhantomData<fn() -> (K, V)>,
}

impl<K: Data, V: Data> KStream<K, V> {
    /// Creates the stream of the records that the topology node at `place` emits.
    pub(super) fn at(place: GraphPosition) -> Self {
        Self {
            place,
            types: PhantomData,
        }
    }

    /// Sets the name of the next operation, from which its internal topics are named too. It
    /// corresponds to Java's `Named`, `Grouped`, `Joined` and the like.
    #[must_use]
    pub fn named(&self, name: &str) -> Self {
        Self::at(self.place.named(name))
    }

    /// Configures the state store that the next operation on this stream creates. That operation is
    /// [`Self::to_table`] or a stream-stream join.
    #[must_use]
    pub fn materialized(&self, store: impl Into<Materialized>) -> Self {
        Self::at(self.place.materialized(store.into()))
    }

    /// Keeps the records for which `keeps` is true.
    pub fn filter(&self, keeps: impl Fn(&K, &V) -> bool + Shared) -> Self {
        self.add_stateless_node("KSTREAM-FILTER", move |cx, record| {
            if keeps(&record.key, &record.value) {
                cx.forward(record)
            } else {
                Ok(())
            }
        })
    }

    /// Keeps the records for which `drops` is false.
    pub fn filter_not(&self, drops: impl Fn(&K, &V) -> bool + Shared) -> Self {
        self.filter(move |key, value| !drops(key, value))
    }

    /// Maps each record to a new key and value.
    ///
    /// The key may have changed, so the next join or aggregation repartitions. [`Self::map_values`]
    /// avoids that.
    pub fn map<K2: Data, V2: Data>(
        &self,
        mapper: impl Fn(K, V) -> (K2, V2) + Shared,
    ) -> KStream<K2, V2> {
        self.add_stateless_node("KSTREAM-MAP", move |cx, record| {
            cx.forward(record.map(&mapper))
        })
        .with_new_keys()
    }

    /// Maps each record to a new value; nothing is repartitioned. For a mapper that can fail, use
    /// [`Self::try_map_values`].
    pub fn map_values<V2: Data>(&self, mapper: impl Fn(&K, V) -> V2 + Shared) -> KStream<K, V2> {
        self.try_map_values(move |key, value| Ok::<_, Error>(mapper(key, value)))
    }

    /// Maps each record to a new value. An error goes to `processing.exception.handler`, which
    /// stops the instance or skips the record.
    pub fn try_map_values<V2: Data, E: std::fmt::Display>(
        &self,
        mapper: impl Fn(&K, V) -> Result<V2, E> + Shared,
    ) -> KStream<K, V2> {
        self.add_stateless_node(
            "KSTREAM-MAPVALUES",
            move |cx,
                  Record {
                      key,
                      value,
                      timestamp,
                      headers,
                  }| {
                let value = mapper(&key, value).map_err(Error::processing)?;
                cx.forward(Record {
                    key,
                    value,
                    timestamp,
                    headers,
                })
            },
        )
    }

    /// Gives each record a new key. The next join or aggregation repartitions.
    pub fn select_key<K2: Data>(&self, selector: impl Fn(&K, &V) -> K2 + Shared) -> KStream<K2, V> {
        let selected = move |key, value| (selector(&key, &value), value);
        self.add_stateless_node("KSTREAM-KEY-SELECT", move |cx, record| {
            cx.forward(record.map(&selected))
        })
        .with_new_keys()
    }

    /// Maps each record to any number of records, which keep its timestamp and headers.
    ///
    /// The key may have changed, so the next join or aggregation repartitions.
    pub fn flat_map<K2: Data, V2: Data, I: IntoIterator<Item = (K2, V2)>>(
        &self,
        mapper: impl Fn(K, V) -> I + Shared,
    ) -> KStream<K2, V2> {
        let mapped = self.add_stateless_node(
            "KSTREAM-FLATMAP",
            move |cx,
                  Record {
                      key,
                      value,
                      timestamp,
                      headers,
                  }| {
                let forward = |(key, value)| {
                    cx.forward(Record {
                        key,
                        value,
                        timestamp,
                        headers: headers.clone(),
                    })
                };
                mapper(key, value).into_iter().try_for_each(forward)
            },
        );
        mapped.with_new_keys()
    }

    /// Maps each record to any number of values under its key; nothing is repartitioned.
    pub fn flat_map_values<I: IntoIterator<Item: Data>>(
        &self,
        mapper: impl Fn(&K, V) -> I + Shared,
    ) -> KStream<K, I::Item> {
        self.add_stateless_node(
            "KSTREAM-FLATMAPVALUES",
            move |cx,
                  Record {
                      key,
                      value,
                      timestamp,
                      headers,
                  }| {
                let forward = |value| {
                    cx.forward(Record {
                        key: key.clone(),
                        value,
                        timestamp,
                        headers: headers.clone(),
                    })
                };
                mapper(&key, value).into_iter().try_for_each(forward)
            },
        )
    }

    /// Calls `action` and passes each record on. After a failure it may see a record again, even
    /// with exactly once.
    pub fn peek(&self, action: impl Fn(&K, &V) + Shared) -> Self {
        self.add_stateless_node("KSTREAM-PEEK", move |cx, record| {
            action(&record.key, &record.value);
            cx.forward(record)
        })
    }

    /// Calls `action` for each record, as a terminal operation. After a failure it may see a record
    /// again, even with exactly-once processing.
    pub fn for_each(&self, action: impl Fn(K, V) + Shared) {
        self.add_stateless_node::<(), ()>("KSTREAM-FOREACH", move |_, record| {
            action(record.key, record.value);
            Ok(())
        });
    }

    /// Merges the records of both streams. Each stream keeps its own order; there is none between
    /// them.
    pub fn merge(&self, other: &Self) -> Self {
        let both = self.place.beside(&other.place);
        let parents = [self.place.node, other.place.node];
        both.refuse_store("merge");
        Self::at(both.at(both.add(
            &both.name("KSTREAM-MERGE"),
            NodeKind::pass_through::<K, V>(),
            &parents,
        )))
    }

    /// Begins splitting the stream into branches. Each record goes to the first branch whose
    /// predicate accepts it.
    pub fn split(&self) -> BranchedKStream<K, V> {
        let place = self
            .place
            .stateless("KSTREAM-BRANCH", NodeKind::pass_through::<K, V>());
        BranchedKStream {
            place,
            predicates: Vec::new(),
        }
    }

    /// Runs a processor, one for each task, with the named stores. A store that was not added
    /// before is a mistake of the topology.
    ///
    /// The processor's errors go to `processing.exception.handler`. The key may have changed, so
    /// the next join or aggregation repartitions.
    pub fn process<K2: Data, V2: Data, P: Processor<K, V, K2, V2>>(
        &self,
        supplier: impl Fn() -> P + Shared,
        stores: &[&str],
    ) -> KStream<K2, V2> {
        self.add_processor_node("KSTREAM-PROCESSOR", NodeKind::processor(supplier), stores)
            .with_new_keys()
    }

    /// Runs a processor, one for each task, with the named stores. The processor must keep the keys
    /// as they are, since no repartition follows.
    pub fn process_values<V2: Data, P: Processor<K, V, K, V2>>(
        &self,
        supplier: impl Fn() -> P + Shared,
        stores: &[&str],
    ) -> KStream<K, V2> {
        self.add_processor_node(
            "KSTREAM-PROCESSVALUES",
            NodeKind::processor(supplier),
            stores,
        )
    }

    /// Adds a processor node connected to the named stores, and returns its output stream. Unless
    /// the user has named it, its name is generated from `prefix`.
    fn add_processor_node<K2: Data, V2: Data>(
        &self,
        prefix: &str,
        kind: NodeKind,
        stores: &[&str],
    ) -> KStream<K2, V2> {
        let name = self
            .place
            .name
            .clone()
            .unwrap_or_else(|| self.place.numbered(prefix));
        self.place.refuse_store(&name);
        let place = self.place.then(&name, kind);
        place.topology().connect_named(place.node, stores);
        KStream::at(place)
    }

    /// Groups by a new key, for an aggregation. That always takes a repartition topic;
    /// [`Self::group_by_key`] takes one only if the key may have changed.
    pub fn group_by<K2: Serde>(
        &self,
        selector: impl Fn(&K, &V) -> K2 + Shared,
    ) -> KGroupedStream<K2, V>
    where
        V: Serde,
    {
        KGroupedStream::new(self.select_key(selector).place, self.place.name.clone())
    }

    /// Adds a stateless processor to the topology, which calls `step` for each record. `prefix`
    /// begins the processor's generated name.
    fn add_stateless_node<K2: Data, V2: Data>(
        &self,
        prefix: &str,
        step: impl Fn(&mut Context<'_, K2, V2>, Record<K, V>) -> Result + Shared,
    ) -> KStream<K2, V2> {
        KStream::at(self.place.stateless(prefix, NodeKind::step(step)))
    }

    /// Marks the stream as needing repartitioning, because its keys may have changed.
    fn with_new_keys(self) -> Self {
        Self::at(GraphPosition {
            needs_repartition: true,
            ..self.place
        })
    }
}

impl<K: Serde, V: Serde> KStream<K, V> {
    /// Writes each record to a topic, which has to exist.
    ///
    /// A record that cannot be serialised, is too large or is refused by the broker is an error for
    /// `production.exception.handler`.
    pub fn to(&self, topic: impl Into<Produced<K, V>>) {
        self.place
            .stateless("KSTREAM-SINK", topic.into().into_sink());
    }

    /// Repartitions the stream by key through an internal topic with `partitions` partitions, by
    /// default as many as the input has. A count below one makes the topology invalid.
    pub fn repartition(&self, partitions: Option<i32>) -> Self {
        if partitions.is_some_and(|count| count < 1) {
            self.place
                .topology()
                .record_error("A repartition topic needs at least one partition.");
        }

        let name = self
            .place
            .name
            .clone()
            .unwrap_or_else(|| self.place.numbered("KSTREAM-REPARTITION"));
        self.place.refuse_store(&name);
        Self::at(self.place.repartition::<K, V>(&name, partitions))
    }

    /// Repartitions the stream into `partitions` partitions, keeping records without a key too. If
    /// the application uses watermarks, the records from all upstream tasks are then processed in
    /// timestamp order within each partition.
    #[doc(hidden)]
    pub fn merge_by_time(&self, name: &str, partitions: i32) -> Self {
        self.merge_in_order(name, partitions, false)
    }

    /// Repartitions the stream and merges a backlog by time, as [`Self::merge_by_time`] does. Once
    /// it has caught up, it passes each record on at once.
    #[doc(hidden)]
    pub fn merge_backlog_by_time(&self, name: &str, partitions: i32) -> Self {
        self.merge_in_order(name, partitions, true)
    }

    /// Adds the merge of [`Self::merge_by_time`]. With `orders_only_backlog`, it passes each record
    /// on at once while it is caught up.
    fn merge_in_order(&self, name: &str, partitions: i32, orders_only_backlog: bool) -> Self {
        let [sink, topic, source] =
            ["sink", "repartition", "source"].map(|suffix| format!("{name}-{suffix}"));
        let merged = self
            .place
            .through::<K, V>([&sink, &topic, &source], Some(partitions));
        Self::at(
            merged
                .then(
                    name,
                    NodeKind::step(|cx, record: Record<K, V>| cx.forward(record)),
                )
                .timed(Timing {
                    keeps_order: true,
                    orders_only_backlog,
                    ..Timing::default()
                }),
        )
    }

    /// Groups by the present key, for an aggregation. It repartitions if the key may have changed.
    pub fn group_by_key(&self) -> KGroupedStream<K, V> {
        self.place.refuse_store("group_by_key");
        KGroupedStream::new(self.place.at(self.place.node), self.place.name.clone())
    }

    /// Groups by the key that `key` returns, without a repartition. Records of one group have to be
    /// in one partition already.
    #[doc(hidden)]
    pub fn group_in_place(&self, key: impl Fn(K) -> K + Shared) -> KGroupedStream<K, V> {
        let keyed = move |old, value| (key(old), value);
        self.add_stateless_node("KSTREAM-KEY-SELECT", move |cx, record| {
            cx.forward(record.map(&keyed))
        })
        .group_by_key()
    }

    /// Converts the stream to a table of each key's latest value, where a null value deletes the
    /// key. Repartitions first if an upstream operation may have changed the key.
    pub fn to_table(&self) -> KTable<K, V> {
        let name = self.place.name("KSTREAM-TOTABLE");
        let store = self.place.store("KSTREAM-TOTABLE");
        let parent = self.place.by_key::<K, V>(&name);
        KTable::from_updates(
            &parent,
            &name,
            store,
            self.place.materialized.is_some(),
            Some,
        )
    }
}

/// A builder that splits a stream into branches. Each record goes to the first branch whose
/// predicate it matches.
pub struct BranchedKStream<K, V> {
    place: GraphPosition,
    predicates: Vec<Arc<dyn Fn(&K, &V) -> bool + Send + Sync>>,
}

impl<K: Data, V: Data> BranchedKStream<K, V> {
    /// Names the next branch.
    pub fn named(&mut self, name: &str) -> &mut Self {
        self.place = self.place.named(name);
        self
    }

    /// Returns a stream of the records that match, and that no earlier branch has taken.
    pub fn branch(&mut self, takes: impl Fn(&K, &V) -> bool + Shared) -> KStream<K, V> {
        self.predicates.push(Arc::new(takes));
        self.add_branch(self.predicates.len())
    }

    /// Returns a stream of the records that no branch has taken.
    pub fn default_branch(mut self) -> KStream<K, V> {
        self.predicates.push(Arc::new(|_, _| true));
        self.add_branch(0)
    }

    /// Adds a branch to the split stream, and returns the branch's stream. Each record goes to the
    /// first branch whose predicate matches. `index` is the suffix of the branch's name unless the
    /// user has given one.
    fn add_branch(&mut self, index: usize) -> KStream<K, V> {
        let predicates = self.predicates.clone();
        let place = &mut self.place;
        place.topology().nodes[place.node].kind =
            NodeKind::step(move |cx, record: Record<K, V>| {
                let first = predicates
                    .iter()
                    .position(|takes| takes(&record.key, &record.value));
                first.map_or(Ok(()), |child| cx.forward_to_nth(child, record))
            });

        let suffix = place.name.take().unwrap_or_else(|| index.to_string());
        let name = format!("{}{suffix}", place.topology().nodes[place.node].name);
        // Java draws a number for each branch, and does not use it.
        place.numbered(&name);
        KStream::at(place.then(&name, NodeKind::pass_through::<K, V>()))
    }
}
