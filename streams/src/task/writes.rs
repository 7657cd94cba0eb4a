//! A write's way from a processor through the cache to the changelog.

use bytes::Bytes;
use ottla_client::ProducerRecord;

use super::{Outgoing, Task};
use crate::state::{Cached, Depth, Layout, Stamped, Store};
use crate::topology::StoreId;
use crate::{Error, Headers, Record, Result, Serde};

/// The longest key that every backend holds. A longer one must not reach the changelog.
const KEY_BYTES_MAX: usize = 65_000;

impl Task {
    pub fn store(&mut self, id: StoreId) -> &mut Store {
        self.stores.get_mut(&id).expect("a task has the stores of its nodes")
    }

    /// Writes a value with its timestamp; a null deletes.
    ///
    /// A table's `headers` go downstream with a flush, those of other stores into the changelog.
    pub fn put(
        &mut self,
        id: StoreId,
        key: &impl Serde,
        value: &impl Serde,
        timestamp: i64,
        headers: &Headers,
    ) -> Result {
        let key = key.serialize()?.ok_or_else(|| Error::processing("a store takes no null key"))?;
        self.write(id, key, value.serialize()?.map(|value| Stamped::new(timestamp, &value)), headers)
    }

    fn write(&mut self, id: StoreId, key: Bytes, value: Option<Stamped>, headers: &Headers) -> Result {
        if key.len() > KEY_BYTES_MAX {
            return Err(Error::processing(format!("a store takes keys of up to {KEY_BYTES_MAX} bytes")));
        }
        let key = self.store(id).key_for(key)?;
        let declared = &self.plan.topology.stores[id];
        if !declared.is_cached {
            let headers = if declared.table.is_some() { Headers::new() } else { headers.clone() };
            self.log(id, key, value, self.timestamp, headers);
            return Ok(());
        }
        // Copies, since a slice would keep a whole fetch in memory.
        let copy = Bytes::copy_from_slice;
        let headers = headers.iter().map(|(name, value)| (copy(name), value.as_deref().map(copy))).collect();
        let write = Cached { value, timestamp: self.timestamp, headers, metadata: self.metadata.clone() };
        self.store(id).cache(key, write);
        Ok(())
    }

    /// Empties the caches: tables forward their latest values, and changelogs get them.
    pub fn flush(&mut self) -> Result {
        // A processor may write to a store that it shares with one upstream.
        while let Some(&id) = self.flush_order.iter().find(|id| self.stores[*id].cache_bytes > 0) {
            for key in self.store(id).cached_keys() {
                let Some(mut write) = self.store(id).evict(&key) else { continue };
                self.metadata = write.metadata.take();
                self.release(id, key, write).map_err(|error| self.located(error))?;
            }
        }
        self.metadata = None;
        Ok(())
    }

    fn release(
        &mut self,
        id: StoreId,
        key: Bytes,
        Cached { value, timestamp, headers, .. }: Cached,
    ) -> Result {
        let declared = &self.plan.topology.stores[id];
        let (layout, window_size_ms) = (declared.layout, declared.window_size_ms);
        let Some((node, listener)) = declared.table else {
            self.log(id, key, value, timestamp, headers);
            return Ok(());
        };
        let sends_old = self.plan.topology.nodes[node].sends_old_values;
        let old = if sends_old || value.is_none() { self.store(id).get(&key, Depth::Pending)? } else { None };
        if value.is_none() && old.is_none() {
            return Ok(());
        }
        self.log(id, key.clone(), value.clone(), timestamp, Headers::new());
        let own_time = match layout {
            Layout::Session { .. } => layout.time(&key),
            _ => value.as_ref().map(Stamped::timestamp),
        };
        let change = [value.as_ref(), old.as_ref().filter(|_| sends_old)].map(|it| it.map(Stamped::value));
        let timestamp = own_time.unwrap_or(timestamp);
        listener(
            self,
            node,
            window_size_ms,
            Record { key: layout.serialized(&key), value: change, timestamp, headers },
        )
    }

    fn log(&mut self, id: StoreId, key: Bytes, value: Option<Stamped>, timestamp: i64, headers: Headers) {
        let layout = self.store(id).layout;
        if let Some(topic) = self.plan.changelogs[id].clone() {
            let record = ProducerRecord {
                topic,
                partition: Some(self.id.partition),
                timestamp: Some(value.as_ref().map_or(timestamp, Stamped::timestamp)),
                key: Some(layout.logged(&key)),
                value: value.as_ref().map(Stamped::shared_value),
                headers,
            };
            self.output.push(Outgoing { record, spread: None });
        }
        self.store(id).put(key, value);
    }
}
