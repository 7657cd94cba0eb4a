//! Records as plugins see them: values with schemas, not bytes.

use std::fmt;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use ottla_formats::SchemaAndValue;
use serde::{Deserialize, Serialize};

use crate::Error;
use crate::host::ConsumedRecord;
use crate::pipeline::{Failure, Stage};

/// A header of a Connect record. A record may have several headers with the same key.
#[derive(Clone, Debug, PartialEq)]
pub struct Header {
    /// The header's name.
    pub key: String,
    /// The header's value, which `header.converter` converts.
    pub data: SchemaAndValue,
}

/// A source or sink record as transforms see it, like Java's `ConnectRecord`.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Record {
    /// The topic's name, which a transform may change.
    pub topic: Arc<str>,
    /// The partition. In a source, `None` leaves the choice to the producer.
    pub partition: Option<i32>,
    /// The record's offset in Kafka; `None` in a source.
    pub offset: Option<i64>,
    /// The key, which `key.converter` converts.
    pub key: SchemaAndValue,
    /// The value, which `value.converter` converts.
    pub value: SchemaAndValue,
    /// Milliseconds since 1970. In a source, `None` leaves it to the producer.
    pub timestamp: Option<i64>,
    /// The headers, in order.
    pub headers: Vec<Header>,
}

impl Record {
    /// Creates a record with only a topic and a value.
    pub fn new(topic: impl Into<Arc<str>>, value: SchemaAndValue) -> Self {
        let topic = topic.into();
        let key = SchemaAndValue::NULL;
        let headers = Vec::new();
        Self {
            topic,
            partition: None,
            offset: None,
            key,
            value,
            timestamp: None,
            headers,
        }
    }

    /// Sets the record's key.
    #[must_use]
    pub fn with_key(self, key: SchemaAndValue) -> Self {
        Self { key, ..self }
    }
}

/// A flat JSON object: a source's partition, or its offset.
pub type Fields = serde_json::Map<String, serde_json::Value>;

/// A source connector's position in one partition of an external system, such as a byte position in
/// a file.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SourceOffset {
    /// The source partition, such as `{"filename": "a.txt"}`.
    pub partition: Fields,
    /// Where to resume, such as `{"position": 12}`. `None` deletes the stored offset.
    pub offset: Option<Fields>,
}

impl SourceOffset {
    /// Creates an offset from two [`json!`](crate::json) objects. Any other JSON counts as empty.
    pub fn new(partition: serde_json::Value, offset: serde_json::Value) -> Self {
        let fields = |json| match json {
            serde_json::Value::Object(fields) => fields,
            _ => Fields::new(),
        };
        Self {
            partition: fields(partition),
            offset: Some(fields(offset)),
        }
    }
}

/// A source task's request to commit or abort the current transaction. It applies only with
/// `transaction.boundary=connector`.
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
    /// The record to write to Kafka.
    pub record: Record,
    /// The offset to save once this record and all before it are in Kafka. The offsets of one poll
    /// are saved together, so only the last record of each source partition needs one.
    pub source_offset: Option<SourceOffset>,
    /// Ends the transaction after this record.
    pub boundary: Option<Boundary>,
    pub(crate) verdict: Option<EarlyOutcome>,
}

/// A marker that a source record was already dropped, or had failed, before it reached the worker's
/// pipeline. The task may set it, as may a transform or converter in the plugin process.
#[derive(Clone, Debug, PartialEq)]
#[cfg_attr(
    not(feature = "native"),
    expect(dead_code, reason = "only a native worker has other processes")
)]
pub(crate) enum EarlyOutcome {
    Dropped,
    Failed(Box<Failure>),
}

impl SourceRecord {
    /// Creates a source record. `source_offset` is a [`SourceOffset`], or `None`.
    pub fn new(record: Record, source_offset: impl Into<Option<SourceOffset>>) -> Self {
        Self {
            record,
            source_offset: source_offset.into(),
            boundary: None,
            verdict: None,
        }
    }

    /// Marks this record as failed, for input that the source cannot convert. The worker then
    /// applies `errors.tolerance` and the dead letter queue settings to it.
    #[doc(hidden)]
    #[must_use]
    pub fn failed(self, error: Error) -> Self {
        let failure = Failure {
            stage: Stage::TaskPoll,
            class: String::new(),
            error,
            exception: None,
        };
        Self {
            verdict: Some(EarlyOutcome::Failed(Box::new(failure))),
            ..self
        }
    }
}

/// A partition of a topic.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TopicPartition {
    /// The topic's name.
    pub topic: Arc<str>,
    /// The partition's index, counted from 0.
    pub partition: i32,
}

impl TopicPartition {
    /// Creates the identifier of one partition of `topic`.
    pub fn new(topic: impl Into<Arc<str>>, partition: i32) -> Self {
        Self {
            topic: topic.into(),
            partition,
        }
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
    /// The record after the transforms.
    pub record: Record,
    /// The partition that it was read from. Offsets are committed for this one, even if a transform
    /// changes the topic.
    pub original_partition: TopicPartition,
    /// The record's offset in `original_partition`.
    pub original_offset: i64,
    /// The raw record, kept if a dead letter may be needed.
    pub(crate) consumed: Option<Arc<ConsumedRecord>>,
}

impl SinkRecord {
    /// Creates a sink record that was read at `offset` of `partition`.
    pub fn new(mut record: Record, partition: TopicPartition, offset: i64) -> Self {
        record.partition.get_or_insert(partition.partition);
        record.offset = Some(offset);
        Self {
            record,
            original_partition: partition,
            original_offset: offset,
            consumed: None,
        }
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
