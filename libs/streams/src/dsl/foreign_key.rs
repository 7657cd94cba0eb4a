//! Joins of two tables by a foreign key (KIP-213).
//!
//! A left row subscribes to its foreign key through one topic. The right table's task answers
//! through another, at once and at each change of its row. An answer carries the hash of the left
//! value that asked, and is dropped if that value has changed meanwhile.

mod messages;

use std::ops::Bound::{Included, Unbounded};
use std::sync::Arc;

use bytes::Bytes;

use self::messages::{Instruction, Response, Subscription, hash};
use super::change::Change;
use super::table::View;
use super::{GraphPosition, JoinKind, Joiner, KTable};
use crate::serdes::put_sized;
use crate::state::{ReadDepth, deserialize_stored};
use crate::topology::{NodeKind, StoreId};
use crate::{Produced, Record, Result, Serde, Shared, StoreBuilder};

impl<K: Serde, V: Serde> KTable<K, V> {
    /// Inner-joins each row of this table with the row of `other` whose key `foreign_key` returns.
    /// The join uses two internal topics, and the tables' partition counts may differ.
    pub fn join_by_foreign_key<F: Serde, V2: Serde, R: Serde>(
        &self,
        other: &KTable<F, V2>,
        foreign_key: impl Fn(&K, &V) -> Option<F> + Shared,
        joiner: impl Fn(&V, &V2) -> R + Shared,
    ) -> KTable<K, R> {
        self.build_foreign_key_join(
            other,
            subscriber(JoinKind::Inner, foreign_key),
            Arc::new(move |left, right| Some(joiner(left?, right?))),
        )
    }

    /// Left-joins this table with `other` on a foreign key. Unlike [`Self::join_by_foreign_key`],
    /// it keeps rows without a match, for which `joiner` gets `None`.
    pub fn left_join_by_foreign_key<F: Serde, V2: Serde, R: Serde>(
        &self,
        other: &KTable<F, V2>,
        foreign_key: impl Fn(&K, &V) -> Option<F> + Shared,
        joiner: impl Fn(&V, Option<&V2>) -> R + Shared,
    ) -> KTable<K, R> {
        self.build_foreign_key_join(
            other,
            subscriber(JoinKind::Left, foreign_key),
            Arc::new(move |left, right| Some(joiner(left?, right))),
        )
    }

    /// Builds the nodes, the two topics and the subscription store of a foreign key join.
    fn build_foreign_key_join<F: Serde, V2: Serde, R: Serde>(
        &self,
        other: &KTable<F, V2>,
        subscriber: NodeKind,
        joiner: Joiner<V, V2, R>,
    ) -> KTable<K, R> {
        let left = &self.place;
        let right = &other.place;
        right.send_old_values(true);
        left.send_old_values(true);

        let part = |suffix: &str, prefix: &str| {
            left.part(
                &format!("-subscription-{suffix}"),
                &format!("KTABLE-{prefix}"),
            )
        };
        let own =
            |suffix: &str, prefix: &str| part(suffix, &format!("FK-JOIN-SUBSCRIPTION-{prefix}"));

        let topic = own("registration", "REGISTRATION") + "-topic";
        let sink = Produced::<Option<F>, Subscription>::from(&*topic).into_sink();
        let sink = left
            .then(&own("registration-processor", "REGISTRATION"), subscriber)
            .then(&part("registration-sink", "SINK"), sink);
        let sink = GraphPosition {
            window_size_ms: right.window_size_ms,
            ..sink
        };
        let source = sink.read_back::<Option<F>, Subscription>(
            &part("registration-source", "SOURCE"),
            &topic,
            None,
        );
        right.copartitioned(&source);

        let store = StoreBuilder::key_value(&own("store", "STATE-STORE"));
        let store = left.topology().declare_store(store);
        let received = source
            .then(&own("receive", "PROCESSOR"), receiver::<F>(store))
            .using(&[store]);
        let answered = received
            .then(
                &own("join-foreign", "PROCESSOR"),
                responder(other.view.clone()),
            )
            .using(&other.view.stores);
        let name = left.part(
            "-foreign-join-subscription",
            "KTABLE-FK-JOIN-SUBSCRIPTION-PROCESSOR",
        );
        let notified = right.then(&name, notifier::<F, V2>(store)).using(&[store]);

        let topic = own("response", "RESPONSE") + "-topic";
        let mut sink = Produced::<Bytes, Response<V2>>::from(&*topic);
        sink.partitioner = Some(Box::new(|_, response| response.partition));
        let sink = left.at(left.add(
            &part("response-sink", "SINK"),
            sink.into_sink(),
            &[answered.node, notified.node],
        ));
        let source =
            sink.read_back::<K, Response<V2>>(&part("response-source", "SOURCE"), &topic, None);
        let name = own("response-resolver", "RESPONSE-RESOLVER-PROCESSOR");
        let resolved = source
            .copartitioned(left)
            .then(&name, resolver(self.view.clone(), joiner))
            .using(&self.view.stores);

        let name = left.part("-result", "KTABLE-FK-JOIN-OUTPUT");
        let store = left.store("KTABLE-FK-JOIN-OUTPUT");
        KTable::from_updates(
            &resolved,
            &name,
            store,
            left.materialized.is_some(),
            |value: Option<R>| value,
        )
    }
}

/// Creates the node of a foreign key join that handles changes of left rows. It sends messages that
/// subscribe the row to its new foreign key and unsubscribe it from its old one.
fn subscriber<K: Serde, V: Serde, F: Serde>(
    kind: JoinKind,
    foreign_key: impl Fn(&K, &V) -> Option<F> + Shared,
) -> NodeKind {
    NodeKind::step(move |cx, record: Record<K, Change<V>>| {
        let Some(primary_key) = record.key.serialize()? else {
            return Ok(());
        };
        if record.value.is_empty() {
            return Ok(());
        }

        let key_of = |value: &Option<V>| {
            foreign_key(&record.key, value.as_ref()?).filter(|key| !key.is_null())
        };
        let new = key_of(&record.value.new);
        let old = key_of(&record.value.old);
        let has_moved = old.is_some() && old.serialize()? != new.serialize()?;
        let hash = hash(&record.value.new)?;
        let partition = Some(cx.task.id.partition.cast_unsigned());
        let mut send = |key: Option<F>, instruction| {
            cx.forward(record.with(
                key,
                Subscription {
                    instruction,
                    hash,
                    primary_key: primary_key.clone(),
                    partition,
                },
            ))
        };

        match (kind, has_moved, &new) {
            (JoinKind::Inner, false, None) => Ok(()),
            (JoinKind::Inner, true, None) => send(old, Instruction::CancelAndAnswer),
            (JoinKind::Inner, false, Some(_)) => send(new, Instruction::AnswerIfPresent),
            (_, false, _) => send(new, Instruction::AnswerAlways),
            (_, true, _) => {
                send(old, Instruction::Cancel).and_then(|()| send(new, Instruction::AnswerAlways))
            }
        }
    })
}

/// Returns the prefix of the store keys under which a foreign-key join records the left rows that
/// refer to `foreign_key`. In each store key, the row's primary key follows it.
fn prefix(foreign_key: &impl Serde) -> Result<Vec<u8>> {
    let mut prefix = Vec::new();
    put_sized(&mut prefix, foreign_key.serialize()?.as_deref());
    Ok(prefix)
}

/// Creates the node that receives subscriptions on the right table's side of a foreign-key join. A
/// subscription says which right row a left row refers to. The node stores or deletes each one, and
/// forwards it.
fn receiver<F: Serde>(store: StoreId) -> NodeKind {
    NodeKind::step(move |cx, record: Record<Option<F>, Subscription>| {
        if record.key.is_some() {
            let key = [&prefix(&record.key)?[..], &record.value.primary_key].concat();
            let stays = matches!(
                record.value.instruction,
                Instruction::AnswerAlways | Instruction::AnswerIfPresent
            );
            cx.task.put(
                store,
                &key,
                &stays.then(|| record.value.clone()),
                record.timestamp,
                &record.headers,
            )?;
        }
        cx.forward(record)
    })
}

/// Creates the node of a foreign-key join that answers subscriptions. A subscription is a left
/// row's request for the right table's current row with a given key.
fn responder<F: Serde, V2: Serde>(right: View<F, V2>) -> NodeKind {
    NodeKind::step(move |cx, record: Record<Option<F>, Subscription>| {
        let (row, its_time) = record
            .key
            .as_ref()
            .map_or(Ok((None, -1)), |key| right.get(cx.task, key))?;
        let row = match (record.value.instruction, row) {
            (Instruction::Cancel, _) | (Instruction::AnswerIfPresent, None) => return Ok(()),
            (Instruction::CancelAndAnswer, _) => None,
            (_, row) => row,
        };
        let timestamp = record.timestamp.max(its_time);
        cx.forward(
            record
                .map(|_, subscription| subscription.answer(row))
                .with_timestamp(timestamp),
        )
    })
}

/// Creates the topology node that handles changes to the right table of a foreign key join. It
/// forwards each change to all left rows that refer to the changed key, which are listed in
/// `store`.
fn notifier<F: Serde, V2: Serde>(store: StoreId) -> NodeKind {
    NodeKind::step(move |cx, record: Record<F, Change<V2>>| {
        let prefix = Bytes::from(prefix(&record.key)?);
        let entries = cx
            .task
            .store(store)
            .range((Included(prefix.clone()), Unbounded), ReadDepth::Pending);
        let own = entries.take_while(|entry| {
            entry
                .as_ref()
                .map_or(true, |(key, _)| key.starts_with(&prefix))
        });
        for (_, stored) in own.collect::<Result<Vec<_>>>()? {
            let (key, response) = deserialize_stored::<Subscription>(stored.value())?
                .answer(record.value.new.clone());
            cx.forward(record.with(key, response))?;
        }
        Ok(())
    })
}

/// Creates the last step of a foreign-key join, which combines a left row with the right row that
/// was looked up for it. The result of a lookup is dropped as stale if the left row has changed in
/// the meantime.
fn resolver<K: Serde, V: Serde, V2: Serde, R: Serde>(
    left: View<K, V>,
    joiner: Joiner<V, V2, R>,
) -> NodeKind {
    NodeKind::step(move |cx, record: Record<K, Response<V2>>| {
        let (row, _) = left.get(cx.task, &record.key)?;
        if hash(&row)? != record.value.hash {
            return Ok(());
        }
        cx.forward(record.map(|key, response| (key, joiner(row.as_ref(), response.row.as_ref()))))
    })
}
