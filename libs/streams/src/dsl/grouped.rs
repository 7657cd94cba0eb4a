//! Streams that are grouped by key, alone or together, and their aggregations.

use std::marker::PhantomData;
use std::rc::Rc;
use std::sync::Arc;

use super::aggregate::{Add, Aggregate, Fixed, Fold, Initial, Merge, Unwindowed, Windows};
use super::change::Change;
use super::graph::OldValueSource;
use super::held;
use super::seen::{Marker, Seen};
use super::{GraphPosition, KTable, Materialized, SessionWindows};
use crate::state::Layout;
use crate::topology::{NodeKind, StoreId, Timing};
use crate::{Record, Result, Serde, Session, Shared, StoreBuilder};

const AGGREGATE: &str = "KSTREAM-AGGREGATE";
const COGROUP: &str = "COGROUPKSTREAM-AGGREGATE";

/// A stream that is ready to be aggregated by key, and by the windows `W`.
///
/// Records with a null key are skipped, and so are records for windows that have closed.
#[derive(Clone)]
pub struct KGroupedStream<K, V, W = Unwindowed> {
    place: GraphPosition,
    /// The user's name for the repartition topic.
    topic: Option<String>,
    windows: W,
    marker: Option<Marker<V>>,
    types: PhantomData<fn() -> K>,
}

impl<K: Serde, V: Serde> KGroupedStream<K, V> {
    /// Creates a grouped stream without windows, at `place` in the topology. `topic` is the user's
    /// name for the repartition topic.
    pub(super) fn new(place: GraphPosition, topic: Option<String>) -> Self {
        Self {
            place,
            topic,
            windows: Unwindowed,
            marker: None,
            types: PhantomData,
        }
    }

    /// Makes the following aggregation run for each key and window. With
    /// [`TimeWindows`](super::TimeWindows) or [`SlidingWindows`](super::SlidingWindows), its
    /// results have [`Windowed`](crate::Windowed) keys. With [`SessionWindows`], they have
    /// [`Session`] keys.
    pub fn windowed_by<W: Windows>(&self, windows: W) -> KGroupedStream<K, V, W> {
        KGroupedStream {
            place: self.place.clone(),
            topic: self.topic.clone(),
            windows,
            marker: None,
            types: PhantomData,
        }
    }
}

impl<K: Serde, V: Serde, W: Windows> KGroupedStream<K, V, W> {
    /// Sets the name that the following aggregation's processor gets in the topology.
    #[must_use]
    pub fn named(&self, name: &str) -> Self {
        Self {
            place: self.place.named(name),
            ..self.clone()
        }
    }

    /// Sets the state store in which the following aggregation keeps its results, like
    /// `Materialized` in Kafka Streams.
    #[must_use]
    pub fn materialized(&self, store: impl Into<Materialized>) -> Self {
        Self {
            place: self.place.materialized(store.into()),
            ..self.clone()
        }
    }

    /// Counts the records of each key and window.
    pub fn count(&self) -> KTable<W::Key<K>, i64> {
        self.build_aggregation(
            AGGREGATE,
            Arc::new(|| Some(0)),
            adapt_aggregator(|_, _, count| count + 1),
            Some(Arc::new(|_, a, b| a + b)),
        )
    }

    /// Aggregates each key's values into a table by calling `reducer` with the result so far and
    /// the next value. A key's first value becomes its initial result.
    pub fn reduce(&self, reducer: impl Fn(V, V) -> V + Shared) -> KTable<W::Key<K>, V> {
        let merge = Arc::new(move |_: &K, so_far, next| reducer(so_far, next));
        let reducer = merge.clone();
        let add: Add<K, V, V> = Arc::new(move |key, next, so_far| {
            Some(so_far.map_or_else(|| next.clone(), |so_far| reducer(key, so_far, next.clone())))
        });
        self.build_aggregation("KSTREAM-REDUCE", Arc::new(|| None), add, Some(merge))
    }

    /// Starts a cogrouped aggregation, to which other streams can be added. It uses this stream's
    /// windows, and `add` as this stream's aggregator.
    pub fn cogroup<A: Serde>(
        &self,
        add: impl Fn(&K, &V, A) -> A + Shared,
    ) -> CogroupedKStream<K, A, W> {
        let members = vec![self.cogroup_input(self.windows, adapt_aggregator(add))];
        CogroupedKStream {
            place: self.place.clone(),
            windows: self.windows,
            members,
        }
    }

    /// Adds the store and the node of an aggregation, and returns the resulting table.
    fn build_aggregation<A: Serde>(
        &self,
        prefix: &str,
        initial: Initial<A>,
        add: Add<K, V, A>,
        merge: Merge<K, A>,
    ) -> KTable<W::Key<K>, A> {
        let store = declare_store(&self.place, prefix, self.windows);
        let seen = self
            .marker
            .is_some()
            .then(|| declare_seen(&self.place, store));
        let stores = Vec::from_iter([store].into_iter().chain(seen));
        let name = self.place.name(prefix);
        let (parent, step) = self.cogroup_input(self.windows, add)(Aggregate {
            store,
            initial,
            merge,
            seen,
        });
        KTable::from_store(
            with_windows(
                parent
                    .then(&name, step)
                    .using(&stores)
                    .timed(timing(self.windows)),
                self.windows,
            ),
            store,
        )
    }

    /// Prepares this stream as one input of a cogroup, with `add` as its aggregator. The result is
    /// a function to call once the cogroup's shared aggregate is known. It yields the stream,
    /// repartitioned if necessary, and the node that aggregates its records.
    fn cogroup_input<A: Serde>(
        &self,
        windows: impl Windows,
        add: Add<K, V, A>,
    ) -> CogroupInput<K, A> {
        let place = self.place.clone();
        let topic = self.topic.clone();
        let marker = self.marker.clone();
        Rc::new(move |aggregate| {
            let topic = topic
                .clone()
                .unwrap_or_else(|| place.topology().stores[aggregate.store].name.clone());
            let add = add.clone();
            let marker = marker.clone();
            let step = held::aggregation(aggregate.store, move |cx, record: Record<K, V>| {
                if record.key.is_null() {
                    Ok(())
                } else {
                    windows.fold(
                        cx,
                        &Fold {
                            aggregate: &aggregate,
                            add: &add,
                            marker: marker.as_ref(),
                            record: &record,
                        },
                    )
                }
            });
            (place.by_key::<K, V>(&topic), step)
        })
    }
}

impl<K: Serde, V: Serde, W: Fixed> KGroupedStream<K, V, W> {
    /// Passes each value through `marker` before the following aggregation adds it to a window.
    /// `marker` can tell whether the window has [`Seen`] a value before, as a distinct count must.
    #[doc(hidden)]
    #[must_use]
    pub fn marked_by(&self, marker: impl Fn(&V, &mut Seen<'_>) -> Result<V> + Shared) -> Self {
        Self {
            marker: Some(Arc::new(marker)),
            ..self.clone()
        }
    }

    /// Folds the records of each key and window with `add`, beginning with `initial()`.
    pub fn aggregate<A: Serde>(
        &self,
        initial: impl Fn() -> A + Shared,
        add: impl Fn(&K, &V, A) -> A + Shared,
    ) -> KTable<W::Key<K>, A> {
        self.build_aggregation(
            AGGREGATE,
            Arc::new(move || Some(initial())),
            adapt_aggregator(add),
            None,
        )
    }
}

impl<K: Serde, V: Serde> KGroupedStream<K, V, SessionWindows> {
    /// Folds the records of each session with `add`, beginning with `initial()`. `merge` combines
    /// the aggregates of sessions that a record connects.
    pub fn aggregate<A: Serde>(
        &self,
        initial: impl Fn() -> A + Shared,
        add: impl Fn(&K, &V, A) -> A + Shared,
        merge: impl Fn(&K, A, A) -> A + Shared,
    ) -> KTable<Session<K>, A> {
        self.build_aggregation(
            AGGREGATE,
            Arc::new(move || Some(initial())),
            adapt_aggregator(add),
            Some(Arc::new(merge)),
        )
    }
}

/// Partitions one stream by key, and gives the node that adds its records to an aggregate.
type CogroupInput<K, A> = Rc<dyn Fn(Aggregate<K, A>) -> (GraphPosition, NodeKind)>;

/// Several grouped streams that are aggregated together into one store (KIP-150). Their value types
/// may differ.
#[derive(Clone)]
pub struct CogroupedKStream<K, A, W = Unwindowed> {
    place: GraphPosition,
    windows: W,
    members: Vec<CogroupInput<K, A>>,
}

impl<K: Serde, A: Serde, W: Windows> CogroupedKStream<K, A, W> {
    /// Adds another stream to the aggregation, with `add` as its aggregator. The streams' topics
    /// must have the same partition count, or the group coordinator refuses the topology.
    #[must_use]
    pub fn cogroup<V: Serde>(
        mut self,
        other: &KGroupedStream<K, V>,
        add: impl Fn(&K, &V, A) -> A + Shared,
    ) -> Self {
        self.members
            .push(other.cogroup_input(self.windows, adapt_aggregator(add)));
        self
    }

    /// Names the aggregation.
    #[must_use]
    pub fn named(self, name: &str) -> Self {
        Self {
            place: self.place.named(name),
            ..self
        }
    }

    /// Chooses the aggregation's store.
    #[must_use]
    pub fn materialized(self, store: impl Into<Materialized>) -> Self {
        Self {
            place: self.place.materialized(store.into()),
            ..self
        }
    }

    /// Adds one shared store, an aggregating node for each stream and a merge node, and returns the
    /// resulting table.
    fn build_aggregation(&self, initial: Initial<A>, merge: Merge<K, A>) -> KTable<W::Key<K>, A> {
        let store = declare_store(&self.place, COGROUP, self.windows);
        let aggregate = Aggregate {
            store,
            initial,
            merge,
            seen: None,
        };
        let members: Vec<_> = self
            .members
            .iter()
            .map(|member| member(aggregate.clone()))
            .collect();
        let mut all = members[0].0.clone();
        let mut nodes = Vec::new();

        for (index, (parent, step)) in members.into_iter().enumerate() {
            let name = self.place.part(&format!("-cogroup-agg-{index}"), COGROUP);
            nodes.push(
                parent
                    .then(&name, step)
                    .using(&[store])
                    .timed(timing(self.windows))
                    .node,
            );
            all = all.copartitioned(&parent);
        }

        let name = self.place.part("-cogroup-merge", "COGROUPKSTREAM-MERGE");
        let merged = all.at(all.add(
            &name,
            NodeKind::pass_through::<W::Key<K>, Change<A>>(),
            &nodes,
        ));
        KTable::from_store(
            with_windows(
                merged.with_old_values(OldValueSource::Parents),
                self.windows,
            ),
            store,
        )
    }
}

impl<K: Serde, A: Serde, W: Fixed> CogroupedKStream<K, A, W> {
    /// Aggregates the cogrouped streams into one table, with a row for each key and window.
    /// `initial` supplies each aggregate's starting value.
    pub fn aggregate(&self, initial: impl Fn() -> A + Shared) -> KTable<W::Key<K>, A> {
        self.build_aggregation(Arc::new(move || Some(initial())), None)
    }
}

impl<K: Serde, A: Serde> CogroupedKStream<K, A, SessionWindows> {
    /// Computes the aggregate of each session, which begins with `initial()`. `merge` combines the
    /// aggregates of sessions that a record connects.
    pub fn aggregate(
        &self,
        initial: impl Fn() -> A + Shared,
        merge: impl Fn(&K, A, A) -> A + Shared,
    ) -> KTable<Session<K>, A> {
        self.build_aggregation(Arc::new(move || Some(initial())), Some(Arc::new(merge)))
    }
}

/// Wraps a user's aggregator so that it takes and returns an optional aggregate. If the current
/// aggregate is `None`, the wrapper returns `None` without calling it.
fn adapt_aggregator<K, V, A>(add: impl Fn(&K, &V, A) -> A + Shared) -> Add<K, V, A> {
    Arc::new(move |key, value, so_far| Some(add(key, value, so_far?)))
}

/// Declares an aggregation's store, with the layout and retention that its windows need.
fn declare_store(place: &GraphPosition, prefix: &str, windows: impl Windows) -> StoreId {
    let mut store = place.store(prefix);
    if let Some(times) = windows.times() {
        if !times.is_valid {
            place
                .topology()
                .record_error("Windows last at least 1 ms, and advance by 1 ms up to their size.");
        }

        let retention_ms = times.retention.max(
            place
                .materialized
                .as_ref()
                .map_or(0, |materialized| materialized.retention_ms),
        );
        (store.layout, store.window_size_ms) = match times.size {
            Some(size) => (
                Layout::Window {
                    retention_ms,
                    has_duplicates: false,
                },
                size,
            ),
            None => (Layout::Session { retention_ms }, 0),
        };
    }
    place.topology().declare_store(store)
}

/// Declares the store of the values that the aggregates in the store `aggregates` have seen.
fn declare_seen(place: &GraphPosition, aggregates: StoreId) -> StoreId {
    let aggregates = place.topology().stores[aggregates].clone();
    place.topology().declare_store(StoreBuilder {
        name: format!("{}-seen", aggregates.name),
        // An entry is written once, so a cache has nothing to merge.
        is_cached: false,
        ..aggregates
    })
}

/// Describes how an aggregation depends on event time, by the grace period that its `windows` allow
/// for late records.
fn timing(windows: impl Windows) -> Timing {
    Timing {
        grace_ms: windows.times().map(|times| times.lateness),
        open_until_ms: windows.times().map_or(0, |times| times.open_until),
        ..Timing::default()
    }
}

/// Records the size and grace period of `windows` in `place`, a stream's position in the topology
/// being built. Returns `place` unchanged for an unwindowed aggregation.
fn with_windows(place: GraphPosition, windows: impl Windows) -> GraphPosition {
    match windows.times() {
        Some(times) => GraphPosition {
            window_size_ms: times.size.unwrap_or(0),
            grace_ms: Some(times.grace),
            ..place
        },
        None => place,
    }
}
