//! The `TRUNCATE` events of Ottla's PostgreSQL connector, which every partition of a topic gets.

use bytes::Bytes;
use ottla_formats::topic::TRUNCATE_HEADER;
use ottla_kafka::ConsumerRecord;

/// The removal of the rows that one captured table has sent through one partition.
pub(crate) struct Truncate {
    pub(crate) table: Bytes,
    pub(crate) partition: i32,
    /// The topic has the table's name, so the rows that name no table are this one's.
    pub(crate) has_own_topic: bool,
}

impl Truncate {
    /// Returns `None` for any other record.
    pub(super) fn of(record: &ConsumerRecord) -> Option<Self> {
        let mut headers = record.headers.iter();
        let table = headers.find(|(key, _)| key == TRUNCATE_HEADER)?.1.clone()?;
        Some(Self {
            // A mirror puts its source's name before that of the topic.
            has_own_topic: record.topic.as_bytes().ends_with(&table),
            partition: record.partition,
            table,
        })
    }
}

/// Returns the record's value. That of an unwrapped `TRUNCATE` is empty in place of null, so that
/// compaction keeps the record.
pub(super) fn value_of(record: &ConsumerRecord) -> Option<&[u8]> {
    let value = record.value.as_deref()?;
    (!value.is_empty() || Truncate::of(record).is_none()).then_some(value)
}
