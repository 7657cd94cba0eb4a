//! [`WindowCache`]: the rows of windowed tables by key, so that a lookup need not scan a topic.
//!
//! The stores of a query lack its old windows, and a topic has no index. So the first lookup reads
//! a table's topic into memory, and each later one reads only the records written since.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use ottla_kafka::admin::ConfigResource;
use ottla_kafka::{Bytes, ConsumerRecord};
use ottla_sql::catalog::Source;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::block_in_place;

use crate::context::Clients;
use crate::error::Result;
use crate::lock;
use crate::scan::{self, Scan, Spans};

/// The memory of all tables together. A table that does not fit is scanned for each lookup.
const CACHE_BYTES_MAX: usize = 256 << 20;
/// The approximate memory of a row besides its key and value.
const ROW_BYTES: usize = 200;
/// A table that is not looked up for this long is dropped at the next lookup of any table.
const IDLE_MAX: Duration = Duration::from_secs(600);

/// An in-memory cache of windowed tables' rows by key, so that a lookup need not scan the table's
/// topic.
pub(crate) struct WindowCache {
    /// The tables by their topic ids, each with the time of its last successful lookup.
    tables: Mutex<BTreeMap<u128, (Instant, Arc<tokio::sync::Mutex<Table>>)>>,
    memory: Arc<Semaphore>,
}

/// The cached rows of one windowed table.
#[derive(Default)]
struct Table {
    /// The last record of each key with its window, in each partition.
    rows: BTreeMap<(Bytes, i32), Row>,
    /// The offsets that the rows were read from.
    read: Spans,
    /// The time after which the topic may have lost tombstones that were not read.
    valid_until: Option<Instant>,
    is_too_large: bool,
}

/// The cached latest record for one key and window of a windowed table. It counts against a memory
/// limit until it is dropped.
struct Row {
    offset: i64,
    timestamp: i64,
    value: Bytes,
    _memory: OwnedSemaphorePermit,
}

impl WindowCache {
    /// Creates an empty cache of windowed tables' rows, limited to `CACHE_BYTES_MAX` bytes.
    pub(super) fn new() -> Self {
        Self {
            tables: Mutex::default(),
            memory: Arc::new(Semaphore::new(CACHE_BYTES_MAX)),
        }
    }

    /// Updates the cache of the windowed table `source`, and returns the latest records for `keys`.
    /// Returns `None` if the topic must be scanned instead, for example because it is too large to
    /// cache. The caller must already have checked the permission to read the topic.
    pub(crate) async fn records(
        &self,
        clients: &Clients,
        source: &Source,
        keys: &[Vec<u8>],
    ) -> Result<Option<Vec<ConsumerRecord>>> {
        let Some((window, topic)) = source.window.zip(clients.topic(&source.topic).await?) else {
            return Ok(None);
        };
        let id = topic.id.as_u128();
        let table = self.table(id);
        let mut table = table.lock().await;
        if table.is_too_large || !table.catch_up(clients, &source.topic, &self.memory).await? {
            *table = Table {
                is_too_large: true,
                ..Table::default()
            };
            return Ok(None);
        }

        lock(&self.tables)
            .entry(id)
            .and_modify(|(used_at, _)| *used_at = Instant::now());
        Ok(Some(
            keys.iter()
                .flat_map(|key| table.records(&source.topic, key, window.bytes()))
                .collect(),
        ))
    }

    /// Returns the cached rows of the windowed table whose topic has this `id`, creating an empty
    /// entry if needed. Tables unused for `IDLE_MAX` are evicted first.
    fn table(&self, id: u128) -> Arc<tokio::sync::Mutex<Table>> {
        let mut tables = lock(&self.tables);
        tables.retain(|_, (used_at, _)| used_at.elapsed() < IDLE_MAX);
        Arc::clone(
            &tables
                .entry(id)
                .or_insert_with(|| (Instant::now(), Arc::default()))
                .1,
        )
    }
}

impl Table {
    /// Brings this in-memory table up to date by reading its topic to the end. Returns false if the
    /// rows exceed the `memory` budget.
    async fn catch_up(
        &mut self,
        clients: &Clients,
        topic: &str,
        memory: &Arc<Semaphore>,
    ) -> Result<bool> {
        let began = Instant::now();
        let spans = scan::spans_of(&clients.admin()?, topic).await?;
        if spans == self.read {
            return Ok(true);
        }

        let is_cut = self.read.iter().any(|(partition, read)| {
            spans
                .get(partition)
                .is_none_or(|span| span.start != read.start || span.end < read.end)
        });
        if is_cut || self.valid_until.is_none_or(|until| until < began) {
            *self = Self::default();
        }

        let mut unread = spans.clone();
        for (partition, span) in &mut unread {
            span.start = self.read.get(partition).map_or(span.start, |read| read.end);
        }

        let mut scan = Scan::start(&clients.config, unread)?;
        while let Some(records) = scan.next().await? {
            if block_in_place(|| {
                records
                    .iter()
                    .try_for_each(|record| self.apply(record, memory))
            })
            .is_none()
            {
                return Ok(false);
            }
        }

        self.valid_until = Some(
            began
                + tombstone_retention(clients, topic)
                    .await
                    .unwrap_or(IDLE_MAX)
                    .min(IDLE_MAX),
        );
        self.read = spans;
        Ok(true)
    }

    /// Caches a record as the latest row of its key, or removes the row for a tombstone. Returns
    /// `None` if there is no memory for it.
    fn apply(&mut self, record: &ConsumerRecord, memory: &Arc<Semaphore>) -> Option<()> {
        // A slice would keep its whole fetch in memory.
        let key = Bytes::copy_from_slice(record.key.as_deref().unwrap_or_default());
        let Some(value) = record.value.as_deref().map(Bytes::copy_from_slice) else {
            self.rows.remove(&(key, record.partition));
            return Some(());
        };
        let bytes = u32::try_from(ROW_BYTES + key.len() + value.len()).ok()?;
        let permit = Arc::clone(memory).try_acquire_many_owned(bytes).ok()?;
        let row = Row {
            offset: record.offset,
            timestamp: record.timestamp,
            value,
            _memory: permit,
        };
        self.rows.insert((key, record.partition), row);
        Some(())
    }

    /// Returns a windowed table's cached records for `key`, in window order. Each stored key is
    /// `key` followed by `window_bytes` bytes that identify the window.
    fn records(&self, topic: &str, key: &[u8], window_bytes: usize) -> Vec<ConsumerRecord> {
        let following = self.rows.range((Bytes::copy_from_slice(key), 0)..);
        let prefixed = following.take_while(|((whole, _), _)| whole.starts_with(key));
        let own = prefixed.filter(|((whole, _), _)| whole.len() == key.len() + window_bytes);
        let records = own.map(|((whole, partition), row)| ConsumerRecord {
            topic: topic.into(),
            partition: *partition,
            offset: row.offset,
            timestamp: row.timestamp,
            log_append_time: false,
            key: Some(whole.clone()),
            value: Some(row.value.clone()),
            headers: Vec::new(),
            leader_epoch: -1,
        });
        records.collect()
    }
}

/// Returns a topic's `delete.retention.ms`, or `None` if the brokers do not tell it.
async fn tombstone_retention(clients: &Clients, topic: &str) -> Option<Duration> {
    let configs = clients
        .admin()
        .ok()?
        .describe_configs(ConfigResource::Topic(topic))
        .await
        .ok()?;
    configs
        .get("delete.retention.ms")?
        .value
        .as_ref()?
        .parse()
        .ok()
        .map(Duration::from_millis)
}
