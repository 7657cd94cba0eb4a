//! The messages between a worker and what it runs: connectors, the pipelines of tasks, and single
//! calls. They are the same wherever a plugin runs.
//!
//! The worker gives each *instance* a number that it never uses again. Its first command is
//! [`Command::Start`]; its last event is one of `Validated`, `OffsetsChecked`, `Stopped` and
//! `Failed`, and commands after that are ignored. Commands and events of one instance keep their
//! order.
//!
//! | instance | events |
//! |---|---|
//! | connector | `Started`, then `TaskConfigs` at once and whenever they change |
//! | source | `Started`, then a `Batch` while the unacknowledged ones are within the credit |
//! | sink | `Started`, then `Opened`, `Taken` or `Flushed` for each `Open`, `Put` or `Flush` |
//!
//! A sink answers a `Close` with `Flushed` and `Closed`.

mod inline;
mod instance;
#[cfg(feature = "native")]
mod threads;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use serde_json::json;

pub use inline::InlineHost;
pub(crate) use instance::{Parts, Running};
#[cfg(feature = "native")]
pub use threads::ThreadHost;

pub use crate::pipeline::Steps;
use crate::{Boundary, Error, Properties, SinkOffsets, SourceOffset, TopicPartition, Validation, Written};

/// A source is not polled while its unacknowledged batches hold this many bytes.
pub const SOURCE_CREDIT_BYTES: usize = 4 << 20;
/// A source is not polled while this many of its batches are unacknowledged.
pub const SOURCE_CREDIT_BATCHES: usize = 256;
/// The worker sends a sink no [`Command::Put`] while this many await their [`Event::Taken`].
pub const SINK_CREDIT_BATCHES: usize = 4;

/// The number of an instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct InstanceId(pub u64);

/// What to run. The providers' placeholders in its properties have been replaced.
#[derive(Clone, Debug, PartialEq)]
pub struct Start {
    /// The connector's configuration, with its `name`.
    pub config: Properties,
    /// All saved offsets of a source, read to the end of their store.
    pub offsets: Vec<SourceOffset>,
    /// Which part of the connector.
    pub job: Job,
}

/// The kinds of instances.
#[derive(Clone, Debug, PartialEq)]
pub enum Job {
    /// Ends with [`Event::Validated`].
    Validate,
    /// Asks whether the connector allows these offsets. Ends with [`Event::OffsetsChecked`].
    AlterOffsets(Vec<SourceOffset>),
    /// The connector itself. A paused connector is a stopped instance.
    Connector,
    /// A task with its transforms and converters.
    Task {
        /// From 0.
        index: usize,
        /// One of [`Event::TaskConfigs`].
        config: Properties,
    },
}

/// From the worker to an instance.
#[derive(Clone, Debug, PartialEq)]
pub enum Command {
    /// The first command.
    Start(Start),
    /// A source is polled no more, and a sink is given nothing more.
    Pause,
    /// Undoes `Pause`.
    Resume,
    /// Drops the plugins without a flush; a sink that is to commit gets a `Close` first.
    Stop,
    /// For a source: its oldest unacknowledged batch is in Kafka. There is one entry for each of
    /// the batch's records, `None` where the worker has given one up.
    Acknowledged(Vec<Option<Written>>),

    /// For a source or its connector: these offsets are saved. For a sink: see
    /// [`TopicInfo::position`].
    Committed(Vec<SourceOffset>),
    /// For a sink: it has gained these partitions. Their records may follow at once.
    Open(Vec<TopicPartition>),

    /// For a sink: records in the order of their offsets.
    Put(Vec<ConsumedRecord>),
    /// For a sink: asks for the offsets to commit. For a source: one more batch is in an open
    /// transaction, and no longer uses credit.
    Flush,
    /// For a sink: it loses these partitions.
    Close {
        /// Some or all of those that are open.
        partitions: Vec<TopicPartition>,
        /// They belong to another task already, so nothing is flushed and `Flushed` is empty.
        lost: bool,
    },
    /// For a sink: the answer to [`Event::Seek`]. Records of the partition that were sent between
    /// the two are discarded.
    Sought(TopicPartition),
}

/// From an instance to the worker.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// The answer to [`Job::Validate`].
    Validated(Validation),
    /// The answer to [`Job::AlterOffsets`]: whether the connector knows how to check offsets.
    OffsetsChecked(bool),
    /// The connector or task runs.
    Started {
        /// Of the connector's class.
        version: String,
    },
    /// The configurations of a connector's tasks, with `task.class` and a sink's topics.
    TaskConfigs(Vec<Properties>),
    /// Records of a source. Each batch is answered by one [`Command::Acknowledged`].
    Batch(SourceBatch),
    /// A sink has opened the partitions of an `Open`, and asked for its seeks.
    Opened,
    /// A sink is done with the oldest `Put`.
    Taken,
    /// A sink's records for the dead letter queue. They must be in Kafka before the offsets of
    /// any later `Flushed` are committed.
    DeadLetters(Vec<ProducedRecord>),
    /// A sink's offsets to commit; there may be none. It also comes unasked: when the task wishes
    /// a commit, and before `Failed` for the records in front of a bad one.
    Flushed(SinkOffsets),
    /// A sink has closed these partitions.
    Closed(Vec<TopicPartition>),
    /// A sink wants this partition from this offset on.
    Seek(TopicPartition, i64),
    /// A sink wants no more of this partition for now.
    PausePartition(TopicPartition),
    /// Undoes `PausePartition`.
    ResumePartition(TopicPartition),
    /// A record was skipped under `errors.tolerance=all`.
    Skipped {
        /// What to log, if `errors.log.enable=true`.
        log: Option<String>,
    },
    /// Something to log: a call failed, and is tried again. It also carries [`Notices`].
    Retrying(Error),

    /// The instance has ended, as it was told to.
    Stopped,
    /// The instance has ended. The error's text is the `trace` of its status, and
    /// [`Error::is_permanent`] says whether to start it again.
    Failed(Error),
}

/// A topic that a sink reads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicInfo {
    /// In base64.
    pub id: String,
    /// Their number.
    pub partitions: usize,
}

/// The things that an instance has noted since its last event of this kind.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Notices {
    /// By subject. `None` withdraws a warning.
    pub warnings: BTreeMap<String, Option<String>>,
    /// The increments of counters.
    pub counts: BTreeMap<&'static str, u64>,
    /// The bytes of log that a database keeps for the task.
    pub slot_lag_bytes: Option<u64>,
    /// The fields of source partitions, in the order in which Java's worker would store them.
    pub field_orders: Vec<Vec<String>>,
}

// `Command` and `Event` are public and exhaustive, so these travel in the variants that exist.
impl TopicInfo {
    /// Tells a sink where an open partition begins, before its first record. It comes again, after
    /// all puts were taken, if the topic was created again.
    pub fn position(&self, partition: &TopicPartition, offset: i64) -> Command {
        let partition = json!({"topic": *partition.topic, "partition": partition.partition});
        let offset = json!({"offset": offset, "id": self.id, "partitions": self.partitions});
        Command::Committed(vec![SourceOffset::new(partition, offset)])
    }

    pub(crate) fn of_position(offsets: &[SourceOffset]) -> Option<(TopicPartition, i64, Self)> {
        let [SourceOffset { partition, offset: Some(offset) }] = offsets else { return None };
        let partition = TopicPartition::new(
            partition.get("topic")?.as_str()?,
            partition.get("partition")?.as_i64()? as i32,
        );
        let topic = Self {
            id: offset.get("id")?.as_str()?.to_owned(),
            partitions: offset.get("partitions")?.as_u64()? as usize,
        };
        Some((partition, offset.get("offset")?.as_i64()?, topic))
    }
}

impl Notices {
    pub(crate) fn into_event(self) -> Event {
        Event::Retrying(Error {
            notices: Some(Box::new(self)),
            ..Error::retriable("The status has changed.")
        })
    }
}

/// The counter of records that were dropped on request.
pub const FILTERED: &str = "filtered";

/// The records of one poll, or of a part of it that ends at a transaction's boundary.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SourceBatch {
    /// With the dead letters in their places. There are none if all were filtered.
    pub records: Vec<ProducedRecord>,
    /// To be saved once this batch and all before it are in Kafka. One for each partition.
    pub offsets: Vec<SourceOffset>,
    /// The connector ends its transaction after this batch.
    pub boundary: Option<Boundary>,
}

/// A record to write to Kafka.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "the parts of a record")]
pub struct ProducedRecord {
    pub topic: Arc<str>,
    pub partition: Option<i32>,
    pub timestamp: Option<i64>,
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
    pub headers: Vec<(String, Option<Bytes>)>,
}

/// A record that was read from Kafka.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "the parts of a record")]
pub struct ConsumedRecord {
    pub partition: TopicPartition,
    pub offset: i64,
    pub timestamp: Option<i64>,
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
    pub headers: Vec<(String, Option<Bytes>)>,
}

impl ProducedRecord {
    /// The bytes of its key, value and headers.
    pub fn size(&self) -> usize {
        let size = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        let headers: usize = self.headers.iter().map(|(key, value)| key.len() + size(value)).sum();
        size(&self.key) + size(&self.value) + headers
    }
}

impl ConsumedRecord {
    /// A record with nothing but its place.
    pub fn empty(partition: TopicPartition, offset: i64) -> Self {
        Self { partition, offset, timestamp: None, key: None, value: None, headers: Vec::new() }
    }
}
