//! Records as plugins see them: values with schemas, not bytes.

use std::fmt;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use ottla_schema::SchemaAndValue;
use serde::{Deserialize, Serialize};

use crate::Error;
use crate::host::ConsumedRecord;
use crate::pipeline::{Failure, Stage};

/// A header. Several may have the same key.
#[derive(Clone, Debug, PartialEq)]
pub struct Header {
    /// The header's name.
    pub key: String,
    /// Converted by `header.converter`.
    pub data: SchemaAndValue,
}

/// What transforms work on, in sources and in sinks.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Record {
    /// A transform may change it.
    pub topic: Arc<str>,
    /// In a source, `None` leaves the choice to the producer.
    pub partition: Option<i32>,
    /// The record's offset in Kafka; `None` in a source.
    pub offset: Option<i64>,
    /// Converted by `key.converter`.
    pub key: SchemaAndValue,
    /// Converted by `value.converter`.
    pub value: SchemaAndValue,
    /// Milliseconds since 1970. In a source, `None` leaves it to the producer.
    pub timestamp: Option<i64>,
    /// In order.
    pub headers: Vec<Header>,
}

impl Record {
    /// A record with nothing but a topic and a value.
    pub fn new(topic: impl Into<Arc<str>>, value: SchemaAndValue) -> Self {
        let (topic, key, headers) = (topic.into(), SchemaAndValue::NULL, Vec::new());
        Self { topic, partition: None, offset: None, key, value, timestamp: None, headers }
    }

    /// The same record with this key.
    #[must_use]
    pub fn with_key(self, key: SchemaAndValue) -> Self {
        Self { key, ..self }
    }
}

/// A flat JSON object: a source's partition, or its offset.
pub type Fields = serde_json::Map<String, serde_json::Value>;

/// How far one partition of a source has been read.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SourceOffset {
    /// What is read, such as `{"filename": "a.txt"}`.
    pub partition: Fields,
    /// Where to go on, such as `{"position": 12}`. `None` deletes the stored offset.
    pub offset: Option<Fields>,
}

impl SourceOffset {
    /// From two objects written with [`json!`](crate::json). Any other JSON counts as empty.
    pub fn new(partition: serde_json::Value, offset: serde_json::Value) -> Self {
        let fields = |json| match json {
            serde_json::Value::Object(fields) => fields,
            _ => Fields::new(),
        };
        Self { partition: fields(partition), offset: Some(fields(offset)) }
    }
}

/// The end of a transaction, where `transaction.boundary=connector`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Boundary {
    /// The records so far become visible.
    Commit,
    /// The records since the last boundary are discarded.
    Abort,
}

/// A record that a source has read.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct SourceRecord {
    /// What goes to Kafka.
    pub record: Record,
    /// Saved once this record and all before it are in Kafka. Records of one poll are saved
    /// together, so it is enough that the last of each partition has one.
    pub source_offset: Option<SourceOffset>,
    /// Ends the transaction after this record.
    pub boundary: Option<Boundary>,
    pub(crate) verdict: Option<Verdict>,
}

/// The outcome for a record that its task has decided, or steps in the task's own process.
#[derive(Clone, Debug, PartialEq)]
#[cfg_attr(not(feature = "native"), expect(dead_code, reason = "only a native worker has other processes"))]
pub(crate) enum Verdict {
    Dropped,
    Failed(Box<Failure>),
}

impl SourceRecord {
    /// `source_offset` is a [`SourceOffset`], or `None`.
    pub fn new(record: Record, source_offset: impl Into<Option<SourceOffset>>) -> Self {
        Self { record, source_offset: source_offset.into(), boundary: None, verdict: None }
    }

    /// Marks input that the source cannot convert, for `errors.tolerance` and the dead letters.
    #[doc(hidden)]
    #[must_use]
    pub fn failed(self, error: Error) -> Self {
        let failure = Failure { stage: Stage::TaskPoll, class: String::new(), error, exception: None };
        Self { verdict: Some(Verdict::Failed(Box::new(failure))), ..self }
    }
}

/// A partition of a topic.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TopicPartition {
    /// The topic's name.
    pub topic: Arc<str>,
    /// From 0.
    pub partition: i32,
}

impl TopicPartition {
    /// The partition `partition` of `topic`.
    pub fn new(topic: impl Into<Arc<str>>, partition: i32) -> Self {
        Self { topic: topic.into(), partition }
    }
}

impl fmt::Display for TopicPartition {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}-{}", self.topic, self.partition)
    }
}

/// A record for a sink, after converters and transforms. It dereferences to its [`Record`].
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct SinkRecord {
    /// As the transforms have left it.
    pub record: Record,
    /// Where it was read. Offsets are committed for this partition, whatever the topic is now.
    pub original_partition: TopicPartition,
    /// Its offset there.
    pub original_offset: i64,
    /// Kept where a dead letter may be needed.
    pub(crate) consumed: Option<Arc<ConsumedRecord>>,
}

impl SinkRecord {
    /// `record`, as read at `offset` of `partition`.
    pub fn new(mut record: Record, partition: TopicPartition, offset: i64) -> Self {
        record.partition.get_or_insert(partition.partition);
        record.offset = Some(offset);
        Self { record, original_partition: partition, original_offset: offset, consumed: None }
    }
}

impl Deref for SinkRecord {
    type Target = Record;

    fn deref(&self) -> &Record {
        &self.record
    }
}

impl DerefMut for SinkRecord {
    fn deref_mut(&mut self) -> &mut Record {
        &mut self.record
    }
}
