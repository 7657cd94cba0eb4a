//! The DSL: streams and tables, whose operations add nodes to a topology.
//!
//! Nodes, stores and topics get Java's names. These hold a running number, so the order in which
//! an operation draws its names is part of its contract.

mod aggregate;
mod change;
mod foreign_key;
mod graph;
mod grouped;
mod grouped_table;
mod held;
mod lookup;
mod seen;
mod sliding;
mod stream;
mod stream_join;
mod suppress;
mod table;
mod table_join;
mod windows;

use std::marker::PhantomData;
use std::time::Duration;

pub use self::aggregate::Fixed;
pub(crate) use self::aggregate::Fold;
use self::graph::GraphPosition;
pub use self::grouped::{CogroupedKStream, KGroupedStream};
pub use self::grouped_table::KGroupedTable;
pub use self::seen::Seen;
pub use self::stream::{BranchedKStream, KStream};
pub use self::suppress::Suppressed;
pub use self::table::KTable;
pub use self::windows::{JoinWindows, SessionWindows, SlidingWindows, TimeWindows};
use crate::topology::{NodeKind, Source, StoreId};
use crate::{Consumed, Serde, StoreBuilder, Topology, millis};

/// Begins streams and tables, and collects their operations into a [`Topology`].
///
/// # Errors
///
/// No operation of the DSL fails where it is called. A *mistake of the topology*, such as an
/// illegal or repeated name, is an [`ErrorKind::Topology`](crate::ErrorKind::Topology) when the
/// topology is run. An error about a record goes to the handler that the operation names; a store
/// that fails and a function that panics end the instance.
#[derive(Clone, Default)]
pub struct StreamsBuilder(GraphPosition);

/// A table that every instance holds whole, so that a join with it needs no repartition.
pub struct GlobalKTable<K, V>(StoreId, PhantomData<fn(K) -> V>);

impl StreamsBuilder {
    /// Creates a builder of an empty topology.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns a builder that gives `name` to the source node of the stream or table created from
    /// it.
    #[must_use]
    pub fn named(&self, name: &str) -> Self {
        Self(self.0.named(name))
    }

    /// Returns a copy of the builder that materialises the table created from it in the state store
    /// `store`.
    #[must_use]
    pub fn materialized(&self, store: impl Into<Materialized>) -> Self {
        Self(self.0.materialized(store.into()))
    }

    /// Returns a stream of the records of one or more topics.
    ///
    /// A key or value that `K` or `V` cannot read is an error for
    /// `deserialization.exception.handler`. A topic can be read by one source only, unless the
    /// calls agree in their types.
    pub fn stream<K: Serde, V: Serde>(&self, from: impl Into<Consumed<K, V>>) -> KStream<K, V> {
        let from = from.into();
        let name = self.0.name("KSTREAM-SOURCE");
        let window_size_ms = from.window_size_ms;
        let source = from.into_source();
        let is_same = |other: &Source| {
            let is_plain = !(source.has_extractor || other.has_extractor || other.skips_null_keys);
            is_plain
                && source.types.is_some()
                && (other.types, &other.topics) == (source.types, &source.topics)
        };
        let known = self
            .0
            .topology()
            .nodes
            .iter()
            .position(|node| node.source().is_some_and(is_same));

        let node = known.unwrap_or_else(|| self.0.add(&name, NodeKind::Source(source), &[]));
        KStream::at(GraphPosition {
            window_size_ms,
            ..self.0.at_source(node)
        })
    }

    /// Returns a table of the latest value of each key in a topic. A null value deletes its key,
    /// and a null key is skipped. Fails on a record as [`Self::stream`] does.
    pub fn table<K: Serde, V: Serde>(
        &self,
        from: impl Into<Consumed<K, Option<V>>>,
    ) -> KTable<K, V> {
        let (source, name, store) = self.table_source(from.into());
        KTable::from_updates(
            &source,
            &name,
            store,
            self.0.materialized.is_some(),
            |value: Option<V>| value,
        )
    }

    /// Returns a table that every instance reads whole, before it processes anything else. The
    /// topic serves as its changelog.
    pub fn global_table<K: Serde, V: Serde>(&self, topic: &str) -> GlobalKTable<K, V> {
        let (source, name, store) = self.table_source(Consumed::<K, Option<V>>::from(topic));
        let store = self.0.topology().declare_store(StoreBuilder {
            is_global: true,
            ..store.without_logging()
        });
        source.then(&name, NodeKind::Global(store));
        GlobalKTable(store, PhantomData)
    }

    /// Adds the source node of a `KTable` to the topology. Returns that node's position in the
    /// graph, a name for the table's processor node, and the builder of its state store. The store
    /// is not added yet.
    fn table_source<K: Serde, V: Serde>(
        &self,
        from: Consumed<K, V>,
    ) -> (GraphPosition, String, StoreBuilder) {
        let window_size_ms = from.window_size_ms;
        let source = Source {
            skips_null_keys: true,
            is_table: true,
            ..from.into_source()
        };
        let store = StoreBuilder {
            window_size_ms,
            ..self.0.store(&source.topics.join("-"))
        };
        let node = self.0.add(
            &self.0.part("-source", "KSTREAM-SOURCE"),
            NodeKind::Source(source),
            &[],
        );
        (
            GraphPosition {
                window_size_ms,
                ..self.0.at_source(node)
            },
            self.0.name("KTABLE-SOURCE"),
            store,
        )
    }

    /// Adds a state store to the topology. Call it before the [`KStream::process`] that uses the
    /// store by name.
    pub fn add_store(&self, store: StoreBuilder) {
        self.0.topology().add_store(store);
    }

    /// Declares a repartition topic that several sinks may write, by [`KStream::to`], and that
    /// [`Self::stream`] reads. Both take its `name` without the application id.
    #[doc(hidden)]
    pub fn add_repartition_topic(&self, name: &str, partitions: i32) {
        let topic = (name.to_owned(), Some(partitions));
        self.0.topology().repartition_topics.push(topic);
    }

    /// Returns the topology built so far. Its mistakes are reported when it is run.
    pub fn build(&self) -> Topology {
        self.0.topology().clone()
    }
}

/// The name and settings of a table's state store. Interactive queries find the store by that name.
/// A plain store name converts into a `Materialized`.
#[derive(Clone)]
pub struct Materialized {
    store: StoreBuilder,
    retention_ms: i64,
}

impl From<&str> for Materialized {
    fn from(name: &str) -> Self {
        Self {
            store: StoreBuilder::key_value(name).with_caching(),
            retention_ms: 0,
        }
    }
}

impl Materialized {
    /// Keeps the store in memory, not in `state.dir`. Each start restores all of its changelog.
    #[must_use]
    pub fn in_memory(self) -> Self {
        Self {
            store: self.store.in_memory(),
            ..self
        }
    }

    /// Turns off the store's record cache, so that every update is forwarded downstream, not only
    /// each key's last before a commit.
    #[must_use]
    pub fn without_caching(mut self) -> Self {
        self.store.is_cached = false;
        self
    }

    /// Writes no changelog. The contents are lost when the task moves to another instance.
    #[must_use]
    pub fn without_logging(self) -> Self {
        Self {
            store: self.store.without_logging(),
            ..self
        }
    }

    /// Sets a configuration of the changelog topic.
    #[must_use]
    pub fn topic_config(self, key: &str, value: &str) -> Self {
        Self {
            store: self.store.topic_config(key, value),
            ..self
        }
    }

    /// Sets how long the store keeps windows for queries. A window is always kept at least until it
    /// closes.
    #[must_use]
    pub fn retention(self, retention: Duration) -> Self {
        Self {
            retention_ms: millis(retention),
            ..self
        }
    }
}

/// The type of a join, which decides whose unmatched records still give a result.
#[derive(Clone, Copy, PartialEq, Eq)]
enum JoinKind {
    Inner,
    Left,
    Outer,
}

/// The function that joins two values. It returns `None` if a side that the join needs is missing.
type Joiner<L, R, V> = std::sync::Arc<dyn Fn(Option<&L>, Option<&R>) -> Option<V> + Send + Sync>;

/// Returns the joiner with its two arguments swapped.
fn reverse_joiner<L: 'static, R: 'static, V: 'static>(joiner: &Joiner<L, R, V>) -> Joiner<R, L, V> {
    let joiner = joiner.clone();
    std::sync::Arc::new(move |right, left| joiner(left, right))
}
