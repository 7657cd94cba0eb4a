//! Joins of two tables by their keys.

use std::sync::Arc;

use super::change::Change;
use super::graph::OldValueSource;
use super::table::View;
use super::{JoinKind, Joiner, KTable, reverse_joiner};
use crate::topology::{NodeId, NodeKind};
use crate::{Context, Record, Serde, Shared};

impl<K: Serde, V: Serde> KTable<K, V> {
    /// Returns a table with a row for each key that both tables have. A change on either side
    /// updates it.
    ///
    /// Both sides need topics with equally many partitions; the group refuses the topology
    /// otherwise.
    pub fn join<V2: Serde, R: Serde>(
        &self,
        other: &KTable<K, V2>,
        joiner: impl Fn(&V, &V2) -> R + Shared,
    ) -> KTable<K, R> {
        self.build_join(
            other,
            JoinKind::Inner,
            Arc::new(move |left, right| Some(joiner(left?, right?))),
        )
    }

    /// Joins like [`Self::join`], but has a row for every key of this table.
    pub fn left_join<V2: Serde, R: Serde>(
        &self,
        other: &KTable<K, V2>,
        joiner: impl Fn(&V, Option<&V2>) -> R + Shared,
    ) -> KTable<K, R> {
        self.build_join(
            other,
            JoinKind::Left,
            Arc::new(move |left, right| Some(joiner(left?, right))),
        )
    }

    /// Joins like [`Self::join`], but has a row for every key of either table.
    pub fn outer_join<V2: Serde, R: Serde>(
        &self,
        other: &KTable<K, V2>,
        joiner: impl Fn(Option<&V>, Option<&V2>) -> R + Shared,
    ) -> KTable<K, R> {
        let joiner: Joiner<V, V2, R> = Arc::new(move |left, right| {
            (left.is_some() || right.is_some()).then(|| joiner(left, right))
        });
        self.build_join(other, JoinKind::Outer, joiner)
    }

    /// Builds the nodes of a primary key join with `other`.
    fn build_join<V2: Serde, R: Serde>(
        &self,
        other: &KTable<K, V2>,
        kind: JoinKind,
        joiner: Joiner<V, V2, R>,
    ) -> KTable<K, R> {
        let both = self.place.copartitioned(&other.place);
        let store = self.declare_materialized_store();
        let name = both.name("KTABLE-MERGE");
        let sides = [
            self.add_join_side(
                &both.part("-join-this", "KTABLE-JOINTHIS"),
                other,
                kind != JoinKind::Inner,
                joiner.clone(),
            ),
            other.add_join_side(
                &both.part("-join-other", "KTABLE-JOINOTHER"),
                self,
                kind == JoinKind::Outer,
                reverse_joiner(&joiner),
            ),
        ];

        let merge = NodeKind::step(move |cx: &mut Context<'_, K, Change<R>>, record| {
            cx.update(store, record)
        });
        let place = both
            .at(both.add(&name, merge, &sides))
            .with_old_values(OldValueSource::Parents);
        if let Some(store) = store {
            return KTable::from_store(place.using(&[store]), store);
        }

        let left = self.view.clone();
        let right = other.view.clone();
        let view = View::new(
            [&left.stores[..], &right.stores].concat(),
            move |task, key| {
                let (left, left_time) = left.get(task, key)?;
                let (right, right_time) = right.get(task, key)?;
                Ok(joiner(left.as_ref(), right.as_ref())
                    .map(|value| (value, left_time.max(right_time))))
            },
        );
        KTable { place, view }
    }

    /// Adds the node that joins this table's changes with the other's rows. With `stands_alone`, a
    /// row of this table gives a result even without a match, as in a left or outer join.
    fn add_join_side<V2: Serde, R: Serde>(
        &self,
        name: &str,
        other: &KTable<K, V2>,
        stands_alone: bool,
        joiner: Joiner<V, V2, R>,
    ) -> NodeId {
        if stands_alone {
            self.place.send_old_values(true);
        }

        let view = other.view.clone();
        let own_stores = self.view.stores.clone();
        let step = NodeKind::step(
            move |cx: &mut Context<'_, K, Change<R>>, record: Record<K, Change<V>>| {
                // The result that is taken back was made without the partner's cached change.
                let retracts = cx.sends_old_values() || !stands_alone && record.value.new.is_none();
                // Outside a flush, the partner's cached change may be undone before it is sent.
                let stores = &cx.task.plan.topology.stores;
                let is_flush = own_stores
                    .iter()
                    .all(|id| stores[*id].is_cached && stores[*id].table.is_some());
                let (partner, its_time) = if (retracts || !is_flush) && cx.task.batches_changes {
                    view.forwarded(cx.task, &record.key)?
                } else {
                    view.get(cx.task, &record.key)?
                };
                if partner.is_none()
                    && (!stands_alone || record.value.is_empty())
                    && !cx.task.replay.is_replay()
                {
                    return Ok(());
                }

                let join = |own: &Option<V>| joiner(own.as_ref(), partner.as_ref());
                let change = Change::new(
                    join(&record.value.new),
                    cx.sends_old_values()
                        .then(|| join(&record.value.old))
                        .flatten(),
                );
                let timestamp = record.timestamp.max(its_time);
                cx.forward(record.with_value(change).with_timestamp(timestamp))
            },
        );

        self.place
            .then(name, step)
            .using(&other.view.stores)
            .with_old_values(OldValueSource::Parent)
            .node
    }
}
