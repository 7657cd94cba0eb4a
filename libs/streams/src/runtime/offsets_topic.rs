//! A copy of the group's offsets that does not expire.
//!
//! A group loses its offsets after `offsets.retention.minutes` without members, while its stores
//! and outputs stay. With `ottla.offsets.topic` each commit also writes the offsets to a compacted
//! topic, in the same transaction if there is one. A task reads that topic only for the inputs
//! whose offsets the group lacks, so an offset that an operator has reset still counts.
//!
//! A key is the input's name and partition, as in `orders-3`. A value is `VERSION`, the input's
//! topic id, the offset, its leader epoch and its metadata.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_base::ids::TopicPartition;
use ottla_client::Destination;
use ottla_client::topic_creation::{CreationResult, create_topic_request};
use ottla_protocol::{ErrorCode, Str, Uuid};

use super::admin::{Admin, Call};
use super::offsets::{Committed, Position};
use super::restorer::Restorer;
use super::{Event, refused_request_error};
use crate::serdes::take;
use crate::state::{Forks, Layout, MemoryBackend, ReadDepth, Store};
use crate::task::{OutgoingRecord, Output, Route, Task};
use crate::topology::Plan;
use crate::{ErrorKind, Headers, Result};

const VERSION: u8 = 1;
/// The settings of the topic, which has one partition.
pub const CONFIGS: [(&str, &str); 2] =
    [("cleanup.policy", "compact"), ("segment.bytes", "52428800")];
const CREATE_TIMEOUT_MS: i32 = 20_000;
/// The pause after the cluster has refused to create the topic.
const REFUSAL_BACKOFF_MS: i64 = 60_000;

/// A stream thread's handle on the compacted topic that holds a copy of the group's committed
/// offsets. Unlike the committed offsets, the copy never expires.
#[derive(Default)]
pub(super) struct OffsetsTopic {
    /// The topic, once it exists.
    name: Option<Str>,
    creation: Call,
    is_refused: bool,
    /// The topic's records, while a task reads them.
    contents: Option<Store>,
}

impl OffsetsTopic {
    /// Deep-copies this handle, including its store of the offsets read so far, when a Streams
    /// instance is cloned. `forks` ensures that a shared store is copied only once. Returns `None`
    /// if the store cannot be copied.
    pub(crate) fn fork(&self, forks: &mut Forks) -> Option<Self> {
        let contents = match &self.contents {
            Some(store) => Some(store.fork(forks)?),
            None => None,
        };
        Some(Self {
            name: self.name.clone(),
            contents,
            ..*self
        })
    }

    /// Returns whether `ottla.offsets.topic` is set. That topic keeps a copy of the group's
    /// committed offsets which does not expire.
    pub(crate) fn is_used(&self) -> bool {
        self.name.is_some()
    }

    /// Creates the application's own topic for saving its offsets, if it is missing. Returns true
    /// once tasks may start, because the topic exists or its creation was refused. After a refusal,
    /// tasks run without the topic until a retry succeeds.
    pub(crate) fn ensure(
        &mut self,
        plan: &Plan,
        admin: &mut Admin,
        events: &mut Vec<Event>,
    ) -> Result<bool> {
        let Some(name) = &plan.offsets_topic else {
            return Ok(true);
        };
        if admin.cluster().partition_count(name) > 0 {
            self.name.get_or_insert_with(|| name.clone());
            return Ok(true);
        }

        if let Some(error) = self.poll_create(plan, admin, name)? {
            self.creation.not_before = admin.now.plus_ms(REFUSAL_BACKOFF_MS);
            let sentence = format!(
                "the offsets can expire until their topic is created: {}",
                refused_request_error(name, error)
            );
            if !self.is_refused {
                self.is_refused = true;
                events.push(Event::Skipped(ErrorKind::Cluster.because(sentence)));
            }
        }
        Ok(self.is_refused)
    }

    /// Asks the cluster to create the topic that backs up the group's offsets, or checks on a
    /// request already sent. Returns an error code only for a permanent refusal. `None` covers
    /// success, waiting and retriable errors.
    fn poll_create(
        &mut self,
        plan: &Plan,
        admin: &mut Admin,
        name: &Str,
    ) -> Result<Option<ErrorCode>> {
        let replicas = plan.settings.replication_factor;
        let request =
            || create_topic_request(name.clone(), 1, replicas, CONFIGS, CREATE_TIMEOUT_MS);
        let response = admin.poll(&mut self.creation, Some(Destination::Any), (4, 7), request)?;
        let Some(CreationResult { error, .. }) = response.and_then(CreationResult::of) else {
            return Ok(None);
        };
        admin.refresh_after_backoff();

        let may_pass = error.is_retriable()
            || matches!(error, ErrorCode::None | ErrorCode::TopicAlreadyExists);
        Ok((!may_pass).then_some(error))
    }

    /// Prepares to read the topic that backs up the group's committed offsets. Discards the topic's
    /// cached end offset, so that [`Self::complete`] waits for everything written so far.
    pub(crate) fn begin_reading(&self, restorer: &mut Restorer) {
        if let Some(name) = &self.name {
            restorer.forget_end(&TopicPartition {
                topic: name.clone(),
                partition: 0,
            });
        }
    }

    /// Adds an entry to `offsets` for each of the task's input partitions that lacks a committed
    /// offset, if this topic holds a backup of it. Returns false, and adds nothing, until the topic
    /// has been read to its end.
    pub(crate) fn complete(
        &mut self,
        admin: &mut Admin,
        restorer: &mut Restorer,
        task: &Task,
        offsets: &mut BTreeMap<TopicPartition, Committed>,
    ) -> Result<bool> {
        let Some(name) = &self.name else {
            return Ok(true);
        };
        let store = match &mut self.contents {
            Some(store) => store,
            None => {
                let backend = Arc::new(MemoryBackend::default());
                self.contents
                    .insert(Store::open(Layout::KeyValue, backend)?)
            }
        };

        let partition = TopicPartition::new(name.clone(), 0);
        let mut unreported = Vec::new();
        restorer.follow(admin, &partition, store, |store, record| {
            store.restore(&record)
        })?;
        if !restorer.has_caught_up(admin, &partition, 0, &mut unreported)? {
            return Ok(false);
        }

        store.commit()?;
        for queue in &task.inputs.queues {
            if offsets.contains_key(&queue.partition) {
                continue;
            }
            let key = key(&queue.partition);
            let Some(value) = store.get(key.as_bytes(), ReadDepth::Committed)? else {
                continue;
            };
            let Some(commit) = decode_committed(value.value(), admin) else {
                let sentence = format!("{name} has a record of another version");
                return Err(ErrorKind::State.because(sentence));
            };
            offsets.insert(queue.partition.clone(), commit);
        }
        Ok(true)
    }

    /// Stops reading the topic that backs up the group's committed offsets (`ottla.offsets.topic`),
    /// and discards what was read.
    pub(crate) fn end_reading(&mut self, restorer: &mut Restorer) {
        if self.contents.take().is_some()
            && let Some(name) = &self.name
        {
            restorer.stop(&TopicPartition {
                topic: name.clone(),
                partition: 0,
            });
        }
    }

    /// Builds the records that back up the given input offsets in `ottla.offsets.topic`, where they
    /// outlive the group's offset retention. The output is empty if that topic is not configured.
    pub(crate) fn records(&self, positions: impl Iterator<Item = Position>) -> Output {
        let mut output = Output::default();
        let Some(name) = &self.name else {
            return output;
        };
        for position in positions {
            let value = value(
                position.topic_id,
                position.offset,
                position.leader_epoch,
                &position.metadata,
            );
            let record = OutgoingRecord {
                topic: name.clone(),
                route: Route::Partition(0),
                timestamp: None,
                key: output.copy(Some(key(&position.partition).as_bytes())),
                value: output.copy(Some(&value)),
                headers: Headers::new(),
                is_tagged: false,
            };
            output.push(record);
        }
        output
    }
}

/// Returns the name of the topic that holds a copy of an application's committed offsets.
pub fn name(application_id: &str) -> String {
    format!("{application_id}-offsets")
}

/// Encodes a committed input offset as a record value for the topic that keeps a non-expiring copy
/// of the group's offsets.
pub fn value(topic_id: Uuid, offset: i64, leader_epoch: i32, metadata: &str) -> Vec<u8> {
    let topic_id = topic_id.as_u128().to_be_bytes();
    [
        &[VERSION][..],
        &topic_id,
        &offset.to_be_bytes(),
        &leader_epoch.to_be_bytes(),
        metadata.as_bytes(),
    ]
    .concat()
}

/// Returns the key under which a partition's offset is saved.
pub fn key(
    TopicPartition {
        topic,
        partition: index,
    }: &TopicPartition,
) -> String {
    format!("{topic}-{index}")
}

/// Decodes a record's value into a committed offset. Returns `None` if it is malformed or of
/// another version.
fn decode_committed(value: &[u8], admin: &Admin) -> Option<Committed> {
    let rest = &mut value.strip_prefix(&[VERSION])?;
    let topic_id = Uuid::from_u128(u128::from_be_bytes(take(rest).ok()?));
    let offset = i64::from_be_bytes(take(rest).ok()?);
    let leader_epoch = i32::from_be_bytes(take(rest).ok()?);
    let mut committed = Committed::new(offset, leader_epoch, str::from_utf8(rest).ok()?, admin);
    committed.topic_id = Some(topic_id);
    Some(committed)
}
