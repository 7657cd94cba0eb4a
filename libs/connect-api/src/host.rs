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

pub use inline::InlineHost;
pub(crate) use instance::{PipelineInputs, RunningJob};
#[cfg(feature = "native")]
pub use threads::ThreadHost;

pub use ottla_formats::topic::{TABLE_HEADER, TRUNCATE_HEADER};

pub use crate::pipeline::{Steps, is_broadcast_truncate};
use crate::{
    Boundary, Error, Properties, SinkOffsets, SourceOffset, TopicPartition, Validation, Written,
};

/// A source is not polled while its unacknowledged batches hold this many bytes.
pub const SOURCE_CREDIT_BYTES: usize = 4 << 20;
/// A source is not polled while this many of its batches are unacknowledged.
pub const SOURCE_CREDIT_BATCHES: usize = 256;
/// The worker sends a sink no [`Command::Put`] while this many await their [`Event::Taken`].
pub const SINK_CREDIT_BATCHES: usize = 4;

/// The id of a running plugin instance, which serves a connector, a task or a one-off call from the
/// worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct InstanceId(pub u64);

/// The parameters with which a host starts a connector, a task or a single call such as a
/// validation. Config providers' placeholders are already resolved.
#[derive(Clone, Debug, PartialEq)]
pub struct Start {
    /// The connector's configuration, with its `name`.
    pub config: Properties,
    /// All saved offsets of a source, read to the end of their store.
    pub offsets: Vec<SourceOffset>,
    /// The kind of instance to run.
    pub job: Job,
}

/// The work that a plugin instance is started for: validating a configuration, checking a change of
/// offsets, or running a connector or a task.
#[derive(Clone, Debug, PartialEq)]
pub enum Job {
    /// Validates the configuration. Ends with [`Event::Validated`].
    Validate,
    /// Asks whether the connector allows these offsets. Ends with [`Event::OffsetsChecked`].
    AlterOffsets(Vec<SourceOffset>),
    /// The connector itself. A paused connector is a stopped instance.
    Connector,
    /// A task with its transforms and converters.
    Task {
        /// The task's number, counted from 0.
        index: usize,
        /// The task's configuration, from [`Event::TaskConfigs`].
        config: Properties,
    },
}

/// A message from the worker to a plugin instance.
#[derive(Clone, Debug, PartialEq)]
pub enum Command {
    /// Creates the instance. This is always the first command.
    Start(Start),
    /// Stops polling a source, or delivering records to a sink.
    Pause,
    /// Undoes `Pause`.
    Resume,
    /// Drops the plugins without a flush. Send a sink `Close` first to commit its offsets.
    Stop,
    /// Tells a source that its oldest unacknowledged batch is in Kafka. There is one entry for each
    /// record, `None` if it was skipped or aborted.
    Acknowledged(Vec<Option<Written>>),

    /// Tells a source or its connector that these offsets are saved.
    Committed(Vec<SourceOffset>),
    /// Assigns these partitions to a sink. Their records may follow at once.
    Open(Vec<TopicPartition>),
    /// Tells a sink where a partition's records begin. It is sent before a newly opened partition's
    /// first record. If the topic is recreated, it is sent again after all pending `put` calls.
    Position {
        /// An open partition.
        partition: TopicPartition,
        /// The offset of its next record.
        offset: i64,
        /// The metadata of its topic.
        topic: TopicInfo,
    },

    /// Delivers records to a sink, in offset order.
    Put(Vec<ConsumedRecord>),
    /// For a sink: asks for the offsets to commit. For a source: one more batch is in an open
    /// transaction, and no longer uses credit.
    Flush,
    /// Revokes partitions from a sink.
    Close {
        /// Some or all of the open partitions.
        partitions: Vec<TopicPartition>,
        /// Whether another task already owns them. If so, nothing is flushed and `Flushed` is
        /// empty.
        lost: bool,
    },
    /// Confirms a sink's [`Event::Seek`]. Records of the partition that were sent between the two
    /// are discarded.
    Sought(TopicPartition),
}

/// A message from a plugin instance to the worker.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// The answer to [`Job::Validate`].
    Validated(Validation),
    /// The answer to [`Job::AlterOffsets`]: whether the connector knows how to check offsets.
    OffsetsChecked(bool),
    /// The connector or task runs.
    Started {
        /// The connector plugin's version.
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
    /// A sink's offsets to commit, possibly none. It is also sent without a `Flush`: when the task
    /// requests a commit, and before `Failed` for the records that precede a bad one.
    Flushed(SinkOffsets),
    /// A sink has closed these partitions.
    Closed(Vec<TopicPartition>),
    /// A sink asks to seek this partition to this offset.
    Seek(TopicPartition, i64),
    /// A sink asks to pause fetching this partition.
    PausePartition(TopicPartition),
    /// Undoes `PausePartition`.
    ResumePartition(TopicPartition),
    /// A record was skipped under `errors.tolerance=all`.
    Skipped {
        /// The message to log, if `errors.log.enable=true`.
        log: Option<String>,
    },
    /// A call has failed and will be retried; the worker logs it.
    Retrying(Error),
    /// New warnings and counts. They precede the other events of the call that gave rise to them.
    Notices(Box<Notices>),

    /// The instance has stopped on command.
    Stopped,
    /// The instance has failed. The error's text is the `trace` of its status, and
    /// [`Error::is_permanent`] decides whether it is restarted.
    Failed(Error),
}

/// The metadata of a topic that a sink reads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicInfo {
    /// The topic id, in base64.
    pub id: String,
    /// The number of partitions.
    pub partitions: usize,
}

/// The warnings, counter increments and other updates that a running connector or task has not yet
/// sent to the worker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Notices {
    /// The changed warnings, keyed by subject. `None` clears a warning.
    pub warnings: BTreeMap<String, Option<String>>,
    /// The increments of counters.
    pub counts: BTreeMap<&'static str, u64>,
    /// The bytes of write-ahead log that the task's replication slot retains.
    pub slot_lag_bytes: Option<u64>,
    /// The fields of source partitions, in the order in which Java's worker would store them.
    pub field_orders: Vec<Vec<String>>,
}

/// The name of the counter of records that were filtered out on purpose.
pub const FILTERED: &str = "filtered";

/// The records from one poll of a source task, with their source offsets. A poll is split into
/// several batches where the connector ends a transaction.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SourceBatch {
    /// The records to produce, with dead letters in place of failed ones. Empty if all were
    /// filtered.
    pub records: Vec<ProducedRecord>,
    /// The last offset of each source partition, to save once this and all earlier batches are in
    /// Kafka.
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
    /// Returns the total size of the key, value and headers, in bytes.
    pub fn size(&self) -> usize {
        let size = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        let headers: usize = self
            .headers
            .iter()
            .map(|(key, value)| key.len() + size(value))
            .sum();
        size(&self.key) + size(&self.value) + headers
    }
}

impl ConsumedRecord {
    /// Creates a record with only a partition and an offset.
    pub fn empty(partition: TopicPartition, offset: i64) -> Self {
        Self {
            partition,
            offset,
            timestamp: None,
            key: None,
            value: None,
            headers: Vec::new(),
        }
    }
}
