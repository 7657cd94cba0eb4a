//! Large aggregates stay decoded until the next flush.
//!
//! A list or a histogram would otherwise be read and written whole for each record that it gains.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::change::Change;
use crate::processor::{StatelessProcessor, box_processor};
use crate::serdes::bytes_of;
use crate::task::Task;
use crate::topology::{NodeKind, StoreId};
use crate::{Context, Data, ErrorKind, Processor, Record, RecordMetadata, Result, Serde, Shared};

/// A smaller aggregate costs less to decode than to hold.
const LARGE_BYTES: usize = 128;

/// The aggregates of a store that are newer than its cache, by the bytes of their keys.
#[derive(Clone)]
struct Held<K, A> {
    updates: BTreeMap<Bytes, Update<K, A>>,
    /// Their sizes when they were read, and those of the records that they have taken since.
    bytes: usize,
}

#[derive(Clone)]
struct Update<K, A> {
    record: Record<K, Change<A>>,
    metadata: Option<RecordMetadata>,
}

/// Where an aggregate goes when it has been changed.
pub(super) enum Place {
    Store,
    Held { key: Bytes },
}

/// An aggregate with the size of its bytes.
#[derive(Clone)]
struct Measured<A> {
    value: A,
    bytes: usize,
}

/// The processor of an aggregation.
struct Aggregation<K, V, W, A> {
    step: StatelessProcessor<K, V, W, Change<A>>,
    store: StoreId,
}

/// Creates the node of a `step` that changes the aggregates in `store` by [`take`] and [`put`].
pub(super) fn aggregation<K: Data, V: Data, W: Serde, A: Serde>(
    store: StoreId,
    step: impl Fn(&mut Context<'_, W, Change<A>>, Record<K, V>) -> Result + Shared,
) -> NodeKind {
    let step = StatelessProcessor(Arc::new(step));
    NodeKind::Processor(Arc::new(move || {
        let step = StatelessProcessor(step.0.clone());
        box_processor(Aggregation { step, store })
    }))
}

/// Returns the aggregate of `key` with its time. It has to be [put](put) back.
pub(super) fn take<K: Serde, A: Serde>(
    task: &mut Task,
    store: StoreId,
    key: &K,
) -> Result<(Option<(A, i64)>, Place)> {
    let held = task.notes::<Held<K, A>>(store);
    if !held.updates.is_empty()
        && let Some((key, Update { record, .. })) = held.updates.remove_entry(&bytes_of(key)?)
    {
        let aggregate = record.value.new.map(|value| (value, record.timestamp));
        return Ok((aggregate, Place::Held { key }));
    }

    let Some((Measured { value, bytes }, time)) = task.reader(store).get(key)? else {
        return Ok((None, Place::Store));
    };
    if bytes < LARGE_BYTES || !may_hold(task, store) {
        return Ok((Some((value, time)), Place::Store));
    }
    task.notes::<Held<K, A>>(store).bytes += bytes;
    let key = bytes_of(key)?;
    Ok((Some((value, time)), Place::Held { key }))
}

/// Updates the table with a changed aggregate, now or at the next flush.
pub(super) fn put<K: Serde, A: Serde>(
    cx: &mut Context<'_, K, Change<A>>,
    store: StoreId,
    place: Place,
    record: Record<K, Change<A>>,
) -> Result {
    let Place::Held { key } = place else {
        return cx.update(Some(store), record);
    };

    let input = cx.task.input.as_ref().and_then(|it| it.value.as_ref());
    let more_bytes = input.map_or(0, Bytes::len);
    let bytes_max = cx.task.plan.settings.cache_bytes_max;
    let metadata = cx.task.metadata.clone();
    let held = cx.task.notes::<Held<K, A>>(store);
    held.updates.insert(key, Update { record, metadata });
    held.bytes += more_bytes;
    if held.bytes > bytes_max {
        return release(cx, store);
    }
    cx.hold_back();
    Ok(())
}

/// Tells whether nobody can see that the store lacks an aggregate until the flush.
fn may_hold(task: &Task, store: StoreId) -> bool {
    let settings = &task.plan.settings;
    let nodes = task.plan.topology.nodes.iter();
    // Without transactions queries read the cache. A skipped record would lose all that is held.
    settings.is_exactly_once
        && settings
            .skipped
            .iter()
            .all(|kind| *kind == ErrorKind::Deserialization)
        && task.plan.topology.stores[store].is_cached
        && nodes.filter(|node| node.stores.contains(&store)).count() == 1
}

/// Writes all held aggregates to the store, each as its last record would have done.
fn release<K: Serde, A: Serde>(cx: &mut Context<'_, K, Change<A>>, store: StoreId) -> Result {
    let held: Held<K, A> = std::mem::take(cx.task.notes(store));
    let timestamp = cx.task.timestamp;
    let own_metadata = cx.task.metadata.take();
    for Update { record, metadata } in held.updates.into_values() {
        cx.task.timestamp = record.timestamp;
        cx.task.metadata = metadata;
        cx.update(Some(store), record)?;
    }
    cx.task.timestamp = timestamp;
    cx.task.metadata = own_metadata;
    Ok(())
}

impl<K, A> Default for Held<K, A> {
    fn default() -> Self {
        Self {
            updates: BTreeMap::new(),
            bytes: 0,
        }
    }
}

impl<A: Serde> Serde for Measured<A> {
    fn serialize(&self) -> Result<Option<Bytes>> {
        self.value.serialize()
    }

    fn deserialize(bytes: Option<&[u8]>) -> Result<Self> {
        Ok(Self {
            value: A::deserialize(bytes)?,
            bytes: bytes.map_or(0, <[u8]>::len),
        })
    }
}

impl<K: Data, V: Data, W: Serde, A: Serde> Processor<K, V, W, Change<A>>
    for Aggregation<K, V, W, A>
{
    fn process(&mut self, cx: &mut Context<'_, W, Change<A>>, record: Record<K, V>) -> Result {
        self.step.process(cx, record)
    }

    fn flush(&mut self, cx: &mut Context<'_, W, Change<A>>) -> Result {
        release(cx, self.store)
    }

    fn fork(&self) -> Option<Self> {
        Some(Self {
            step: self.step.fork()?,
            store: self.store,
        })
    }
}
