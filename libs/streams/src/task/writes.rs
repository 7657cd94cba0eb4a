//! A write's way from a processor through the cache to the changelog.

use ottla_record::estimate_size_upper_bound;

use super::{OutgoingRecord, Output, Route, Task};
use crate::processor::Call;
use crate::state::{Layout, ReadDepth, Store, TimestampedValue, WriteContext};
use crate::topology::StoreId;
use crate::{Error, ErrorKind, Headers, Record, Result, Serde};

/// The longest key that every backend holds. A longer one must not reach the changelog.
const KEY_BYTES_MAX: usize = 65_000;
/// A flush hands over its output in pieces of about this many records, which fit the CPU's cache.
const FLUSHED_RECORDS_MAX: usize = 1_024;
const HAS_STORE: &str = "a task has the stores of its nodes";

impl Task {
    /// Returns the task's state store with this id. Panics if the task has no such store.
    pub(crate) fn store(&mut self, id: StoreId) -> &mut Store {
        self.stores.get_mut(&id).expect(HAS_STORE)
    }

    /// Writes a value with its timestamp; a null deletes.
    ///
    /// A table's `headers` go downstream with a flush, those of other stores into the changelog.
    pub(crate) fn put(
        &mut self,
        id: StoreId,
        key: &impl Serde,
        value: &impl Serde,
        timestamp: i64,
        headers: &Headers,
    ) -> Result {
        let mut buffer = std::mem::take(&mut self.buffer);
        if !self.store(id).key_for(key, &mut buffer)? {
            return Err(Error::processing("a store takes no null key"));
        }

        let key_len = buffer.len();
        buffer.extend_from_slice(&timestamp.to_be_bytes());
        let has_value = value.serialize_into(&mut buffer)?;
        let (key, stamped) = buffer.split_at(key_len);
        let value = has_value.then_some(TimestampedValue(stamped));
        self.write(id, key, value, headers)?;
        self.buffer = buffer;
        Ok(())
    }

    /// Puts a value into a store, through its cache if it has one; `None` deletes the key. Fails
    /// for a key over `KEY_BYTES_MAX` bytes.
    fn write(
        &mut self,
        id: StoreId,
        key: &[u8],
        value: Option<TimestampedValue<&[u8]>>,
        headers: &Headers,
    ) -> Result {
        let declared = &self.plan.topology.stores[id];
        if declared.layout.serialized(key).len() > KEY_BYTES_MAX {
            return Err(Error::processing(format!(
                "a store takes keys of up to {KEY_BYTES_MAX} bytes"
            )));
        }

        if let Some(value) = value {
            self.check_logged_size(id, key, value)?;
        }
        self.keep_replaced_row(id, key)?;

        let declared = &self.plan.topology.stores[id];
        if !declared.is_cached {
            let headers = if declared.table.is_some() {
                Headers::new()
            } else {
                headers.clone()
            };
            self.put_and_log(id, key, value, self.timestamp, headers);
            return Ok(());
        }

        let context = WriteContext {
            timestamp: self.timestamp,
            headers,
            metadata: self.metadata.as_ref(),
        };
        self.stores
            .get_mut(&id)
            .expect(HAS_STORE)
            .cache(key, value, context);
        Ok(())
    }

    /// Rejects a store write that is too large for the changelog, early enough to skip just that
    /// write. Applies only if the application skips production errors. Session stores and
    /// suppression buffers are exempt: their writes replace other entries, which skipping would
    /// lose.
    pub(super) fn check_logged_size(
        &self,
        id: StoreId,
        key: &[u8],
        value: TimestampedValue<&[u8]>,
    ) -> Result {
        let layout = self.plan.topology.stores[id].layout;
        if let Some(topic) = &self.plan.changelogs[id]
            && matches!(layout, Layout::KeyValue | Layout::Window { .. })
            && self.plan.settings.skipped.contains(&ErrorKind::Production)
        {
            let bytes =
                estimate_size_upper_bound(Some(layout.logged(key)), Some(value.value()), &[]);
            self.check_size(topic, bytes)?;
        }
        Ok(())
    }

    /// Fails if a session window's `key` and aggregate `value` would not fit in a changelog record
    /// of store `id`. When merging sessions, call it before deleting the old sessions, so that a
    /// failure does not lose them.
    pub(crate) fn check_session_size(&self, id: StoreId, key: &impl Serde, value: &[u8]) -> Result {
        let may_exceed =
            value.len() + 2 * KEY_BYTES_MAX > self.plan.settings.producer.max_request_size;
        if may_exceed && let Some(topic) = &self.plan.changelogs[id] {
            let bytes = estimate_size_upper_bound(key.serialize()?.as_deref(), Some(value), &[]);
            self.check_size(topic, bytes)?;
        }
        Ok(())
    }

    /// Empties the caches, and keeps all the output that this gives in the task.
    pub(crate) fn flush_caches(&mut self) -> Result {
        self.flush(|_| Ok(()))
    }

    /// Empties the caches: processors release what they hold back, tables forward their latest
    /// values, and changelogs get them.
    ///
    /// `take` is offered the output whenever much has gathered.
    pub(crate) fn flush<E: From<Error>>(
        &mut self,
        mut take: impl FnMut(&mut Output) -> Result<(), E>,
    ) -> Result<(), E> {
        while let Some(node) = self.holding.pop_first() {
            self.call(node, Call::Flush)?;
        }

        let mut buffer = Vec::new();
        // A processor may write to a store that it shares with one upstream.
        while let Some(&id) = self
            .flush_order
            .iter()
            .find(|id| self.stores[*id].cache_bytes() > 0)
        {
            self.postpone_closing();
            for slot in self.store(id).cached_slots() {
                let Some((key, value, mut context)) = self.store(id).evict(slot, &mut buffer)
                else {
                    continue;
                };
                self.metadata = context.metadata.take();
                self.flush_cached_write(id, key, value, context)
                    .map_err(|error| self.with_record_position(error))?;
                if self.output.records().len() >= FLUSHED_RECORDS_MAX {
                    take(&mut self.output)?;
                }
            }
            self.metadata = None;
            self.close_postponed()?;
        }
        self.metadata = None;
        Ok(())
    }

    /// Writes an entry flushed from a state store's cache to the store's changelog. If the store
    /// backs a table, also forwards the change downstream.
    fn flush_cached_write(
        &mut self,
        id: StoreId,
        key: &[u8],
        value: Option<TimestampedValue<&[u8]>>,
        context: WriteContext,
    ) -> Result {
        let WriteContext {
            timestamp, headers, ..
        } = context;
        let declared = &self.plan.topology.stores[id];
        let layout = declared.layout;
        let window_size_ms = declared.window_size_ms;
        let Some((node, listener)) = declared.table else {
            self.put_and_log(id, key, value, timestamp, headers);
            return Ok(());
        };

        let sends_old = self.plan.topology.nodes[node].sends_old_values;
        let old = if sends_old || value.is_none() {
            self.store(id).get(key, ReadDepth::Pending)?
        } else {
            None
        };
        let old = old.map(|old| TimestampedValue(old.0.into_owned()));
        if value.is_none() && old.is_none() && !self.replay.is_replay() {
            return Ok(());
        }

        self.put_and_log(id, key, value, timestamp, Headers::new());
        let own_time = match layout {
            Layout::Session { .. } => layout.time(key),
            _ => value.as_ref().map(TimestampedValue::timestamp),
        };
        let new_value = value.as_ref().map(TimestampedValue::value);
        let old_value = match &old {
            Some(old) if sends_old => Some(old.value()),
            _ => None,
        };
        let change = Record {
            key: layout.serialized(key),
            value: [new_value, old_value],
            timestamp: own_time.unwrap_or(timestamp),
            headers,
        };
        listener(self, node, window_size_ms, change)
    }

    /// Buffers a write to the state store `id`, where a `value` of `None` deletes the key. Also
    /// queues the changelog record, if the store has a changelog.
    pub(super) fn put_and_log(
        &mut self,
        id: StoreId,
        key: &[u8],
        value: Option<TimestampedValue<&[u8]>>,
        timestamp: i64,
        headers: Headers,
    ) {
        let layout = self.store(id).layout;
        if let Some(topic) = self.plan.changelogs[id].clone() {
            // A replay only adds to a window, so its changelog may be ahead of the outputs.
            let is_window = matches!(layout, Layout::Window { .. });
            let output = match &mut self.deferred {
                Some(deferred) if !is_window => deferred,
                _ => &mut self.output,
            };
            let timestamp = value
                .as_ref()
                .map_or(timestamp, TimestampedValue::timestamp);
            let record = OutgoingRecord {
                topic,
                route: Route::Partition(self.id.partition),
                timestamp: Some(timestamp),
                key: output.copy(Some(layout.logged(key))),
                value: output.copy(value.as_ref().map(TimestampedValue::value)),
                headers,
                is_tagged: false,
            };
            output.push(record);
        }

        if let Some(mut time) = layout.time(key) {
            if self.plan.settings.has_watermarks {
                time = self.store_time(id).unwrap_or(time);
            }
            self.store(id).advance(time);
        }
        self.store(id).put(key, value);
    }
}
