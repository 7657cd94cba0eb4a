//! A table's rows under new keys. A changed row leaves one aggregate and enters another.

use std::marker::PhantomData;

use super::change::Change;
use super::{GraphPosition, KTable, Materialized, held};
use crate::topology::NodeKind;
use crate::{Context, Record, Serde, Shared};

const AGGREGATE: &str = "KTABLE-AGGREGATE";

/// A table that is ready to be aggregated by new keys.
#[derive(Clone)]
pub struct KGroupedTable<K, V> {
    place: GraphPosition,
    /// The user's name for the repartition topic.
    topic: Option<String>,
    types: PhantomData<fn() -> (K, V)>,
}

impl<K: Serde, V: Serde> KTable<K, V> {
    /// Puts each row under a new key, for an aggregation, through a repartition topic. A row whose
    /// new key or value is null is left out.
    ///
    /// The application uses transactions even with at-least-once, if the cluster allows them. A
    /// crash could otherwise subtract a row twice.
    pub fn group_by<K2: Serde, V2: Serde>(
        &self,
        selector: impl Fn(&K, &V) -> (K2, V2) + Shared,
    ) -> KGroupedTable<K2, V2> {
        let step = NodeKind::step(move |cx, record: Record<K, Change<V>>| {
            let select = |value: &Option<V>| {
                Some(selector(&record.key, value.as_ref()?))
                    .filter(|(key, value)| !key.is_null() && !value.is_null())
            };
            let mut forward =
                |key: K2, new, old| cx.forward(record.with(key, Change::<V2> { new, old }));

            match (select(&record.value.new), select(&record.value.old)) {
                // One record for both, so that no aggregate is seen without the row.
                (Some((key, new)), Some((before, old)))
                    if key.serialize()? == before.serialize()? =>
                {
                    forward(key, Some(new), Some(old))
                }
                (new, old) => {
                    old.map_or(Ok(()), |(key, old)| forward(key, None, Some(old)))?;
                    new.map_or(Ok(()), |(key, new)| forward(key, Some(new), None))
                }
            }
        });

        self.place.send_old_values(true);
        KGroupedTable {
            place: self.place.stateless("KTABLE-SELECT", step),
            topic: self.place.name.clone(),
            types: PhantomData,
        }
    }
}

impl<K: Serde, V: Serde> KGroupedTable<K, V> {
    /// Names the aggregation.
    #[must_use]
    pub fn named(&self, name: &str) -> Self {
        Self {
            place: self.place.named(name),
            ..self.clone()
        }
    }

    /// Chooses the aggregation's store.
    #[must_use]
    pub fn materialized(&self, store: impl Into<Materialized>) -> Self {
        Self {
            place: self.place.materialized(store.into()),
            ..self.clone()
        }
    }

    /// Counts the rows under each key. The count falls when a row leaves, and a key whose count is
    /// 0 stays in the table.
    pub fn count(&self) -> KTable<K, i64> {
        self.aggregate(|| 0, |_, _, count| count + 1, |_, _, count| count - 1)
    }

    /// Combines the rows under each key into one value. When a row changes, its old value is
    /// removed with `subtract`, and then its new value is included with `add`. Both functions take
    /// the current aggregate as their first argument.
    pub fn reduce(
        &self,
        add: impl Fn(V, V) -> V + Shared,
        subtract: impl Fn(V, V) -> V + Shared,
    ) -> KTable<K, V> {
        let add = move |_: &K, new: &V, so_far: Option<V>| {
            so_far.map_or_else(|| new.clone(), |aggregate| add(aggregate, new.clone()))
        };
        self.build_aggregation("KTABLE-REDUCE", add, move |_, old, so_far| {
            subtract(so_far, old.clone())
        })
    }

    /// Folds the rows under each key, beginning with `initial()`. A changed row is subtracted with
    /// its old value, then added with its new one.
    pub fn aggregate<A: Serde>(
        &self,
        initial: impl Fn() -> A + Shared,
        add: impl Fn(&K, &V, A) -> A + Shared,
        subtract: impl Fn(&K, &V, A) -> A + Shared,
    ) -> KTable<K, A> {
        self.build_aggregation(
            AGGREGATE,
            move |key, new, so_far| add(key, new, so_far.unwrap_or_else(&initial)),
            subtract,
        )
    }

    /// Repartitions the changes by their new key and aggregates them, subtracting each old value
    /// and adding each new one.
    fn build_aggregation<A: Serde>(
        &self,
        prefix: &str,
        add: impl Fn(&K, &V, Option<A>) -> A + Shared,
        subtract: impl Fn(&K, &V, A) -> A + Shared,
    ) -> KTable<K, A> {
        let place = &self.place;
        let store = self.place.store(AGGREGATE);
        let sink = place.part("-sink", "KSTREAM-SINK");
        let source = place.part("-source", "KSTREAM-SOURCE");
        let topic = format!("{}-repartition", self.topic.as_ref().unwrap_or(&store.name));
        let store = place.topology().declare_store(store);
        let step = held::aggregation(
            store,
            move |cx: &mut Context<'_, K, Change<A>>, record: Record<K, Change<V>>| {
                let (stored, place) = held::take::<K, A>(cx.task, store, &record.key)?;
                let (mut so_far, its_time) = stored.unzip();
                let before = if cx.needs_old_value(store) {
                    so_far.as_ref().cloned()
                } else {
                    None
                };
                if let Some(old) = &record.value.old {
                    so_far = so_far
                        .map(|so_far| subtract(&record.key, old, so_far))
                        .filter(|aggregate| !aggregate.is_null());
                }

                if let Some(new) = &record.value.new {
                    so_far = Some(add(&record.key, new, so_far));
                }

                let timestamp = record.timestamp.max(its_time.unwrap_or(0));
                let update = record.with_value(Change::new(so_far, before));
                held::put(cx, store, place, update.with_timestamp(timestamp))
            },
        );

        let parent = place.once(&topic, || {
            place.through::<K, Change<V>>([&sink, &topic, &source], None)
        });
        KTable::from_store(
            parent.then(&place.name(prefix), step).using(&[store]),
            store,
        )
    }
}
