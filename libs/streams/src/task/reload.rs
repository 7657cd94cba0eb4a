//! [`TableLoad`]: the rows of a lookup table go when its topic is created again.
//!
//! The new topic has no tombstones for them. A join keeps them until the first new row comes, so
//! that events in between still meet a row.
//!
//! If the rows are repartitioned, each task that reads the topic sends a marker to every partition
//! before its first row: a record without a key, whose header names the topic's id. A store is
//! emptied by the first marker of each id, and keeps the ids under `PREFIX`. A task without an
//! offset cannot know whether there was an older topic, so it sends its marker too.

use std::ops::Bound::{Included, Unbounded};

use bytes::Bytes;
use ottla_client::ConsumerRecord;
use ottla_protocol::Uuid;

use super::{OutgoingRecord, Route, Task};
use crate::state::{ReadDepth, TimestampedValue};
use crate::topology::{LookupStore, NodeId, StoreId};
use crate::{Headers, Result};

/// The name of a marker's header. Its value is `VERSION`, 1 if the topic is known to replace
/// another and else 0, and the topic's id.
const MARKER: &str = "__load";
const VERSION: u8 = 1;
/// The start of the keys under which a store keeps the ids. No key of the table begins so.
const PREFIX: &[u8] = &[0xff, 2];

/// A table's topic that a task is about to read from its start.
#[derive(Clone)]
pub(crate) struct TableLoad {
    pub source: NodeId,
    pub store: LookupStore,
    pub topic_id: Uuid,
    /// Whether the task knows that an older topic had the same name.
    pub is_replacement: bool,
}

impl Task {
    /// Notes that a table is read from its start. It counts as a replacement if an earlier call for
    /// the same source said so.
    pub(crate) fn expect_load(&mut self, mut load: TableLoad) {
        let earlier = self.take_load(load.source);
        load.is_replacement |= earlier.is_some_and(|earlier| earlier.is_replacement);
        if load.is_replacement || load.store.repartition.is_some() {
            self.loads.push(load);
        }
    }

    fn take_load(&mut self, source: NodeId) -> Option<TableLoad> {
        let index = self.loads.iter().position(|load| load.source == source)?;
        Some(self.loads.remove(index))
    }

    /// Empties the replaced tables that no join reads.
    pub(crate) fn drop_replaced_tables(&mut self) -> Result {
        while let Some(index) = self.loads.iter().position(|load| !load.store.is_joined) {
            let load = self.loads.swap_remove(index);
            self.drop_rows(load.store.id)?;
        }
        Ok(())
    }

    /// Prepares the table of `source` for the first record of its topic, which has `timestamp`.
    pub(super) fn begin_load(&mut self, source: NodeId, timestamp: i64) -> Result {
        let Some(load) = self.take_load(source) else {
            return Ok(());
        };
        let Some((topic, count)) = load.store.repartition else {
            return self.drop_rows(load.store.id);
        };

        let mut value = vec![VERSION, u8::from(load.is_replacement)];
        value.extend(load.topic_id.as_u128().to_be_bytes());
        for partition in 0..count {
            let marker = OutgoingRecord {
                topic: topic.clone(),
                route: Route::Partition(partition),
                timestamp: Some(timestamp.min(self.wall_clock).max(0)),
                key: self.output.copy(None),
                value: self.output.copy(None),
                headers: vec![(MARKER.into(), Some(value.clone().into()))],
                is_tagged: self.plan.order.is_feeding[source],
            };
            self.output.push(marker);
        }
        Ok(())
    }

    /// Obeys `record` if it is a marker, and tells whether it is one.
    pub(super) fn take_load_marker(
        &mut self,
        source: NodeId,
        record: &ConsumerRecord,
    ) -> Result<bool> {
        let [(name, Some(value))] = &record.headers[..] else {
            return Ok(false);
        };
        if *name != MARKER {
            return Ok(false);
        }
        let Some(writer) = self.plan.order.writers.get(&record.topic) else {
            return Ok(false);
        };

        let store = writer
            .sources
            .iter()
            .find_map(|source| self.plan.lookup_store(*source));
        let (Some(store), [VERSION, is_replacement, topic_id @ ..]) = (store, &value[..]) else {
            return Ok(false);
        };

        let key = [PREFIX, topic_id].concat();
        let known = self.keys_from(store.id, PREFIX)?;
        if !known.iter().any(|known| *known == key) {
            if *is_replacement == 1 || known.iter().any(|known| known.starts_with(PREFIX)) {
                self.drop_rows(store.id)?;
            }
            let timestamp = record.timestamp;
            let entry = TimestampedValue(&timestamp.to_be_bytes()[..]);
            self.put_and_log(store.id, &key, Some(entry), timestamp, Headers::new());
        }

        self.observe_input(source, record.timestamp);
        self.has_new_metadata = true;
        Ok(true)
    }

    /// Deletes all rows of a table's store, and their earlier versions.
    fn drop_rows(&mut self, id: StoreId) -> Result {
        self.flush_caches()?;
        let is_joined = self.plan.topology.stores[id].history_reader.is_some();
        for key in self.keys_from(id, &[])? {
            let is_topic_id = is_joined && key.starts_with(PREFIX);
            if !is_topic_id {
                self.put_and_log(id, &key, None, self.wall_clock, Headers::new());
            }
        }
        self.has_new_metadata = true;
        Ok(())
    }

    /// Returns a store's keys from `first` on.
    fn keys_from(&self, id: StoreId, first: &'static [u8]) -> Result<Vec<Bytes>> {
        let range = (Included(Bytes::from_static(first)), Unbounded);
        let entries = self.stores[&id].range(range, ReadDepth::Pending);
        entries.map(|entry| Ok(entry?.0)).collect()
    }
}
