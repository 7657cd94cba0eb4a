//! Reading and writing records. Browsing joins no group and commits nothing.

mod comparison;
pub(crate) mod content;
pub(crate) mod draft;
pub(crate) mod export;
pub(crate) mod fetched;
pub(crate) mod filter;
pub(crate) mod query;
pub(crate) mod scan;
#[cfg(test)]
mod tests;

use ottla_protocol::Bytes;
use ottla_record::{Header, Record};

/// A Kafka record as the console's record browser lists it, with its partition and offset.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Row {
    pub partition: i32,
    pub record: Record,
}

impl Row {
    /// Creates a display row from a copy of `record`. Sharing the record's bytes would keep the
    /// whole Fetch response in memory.
    fn detached(partition: i32, record: &Record) -> Self {
        let copy = |bytes: &Bytes| Bytes::copy_from_slice(bytes);
        let header = |header: &Header| Header {
            key: copy(&header.key),
            value: header.value.as_ref().map(copy),
        };
        let key = record.key.as_ref().map(copy);
        let value = record.value.as_ref().map(copy);
        let headers = record.headers.iter().map(header).collect();
        Self {
            partition,
            record: Record {
                key,
                value,
                headers,
                ..*record
            },
        }
    }

    /// Returns the record's partition and offset, which identify it in its topic.
    pub(crate) fn place(&self) -> (i32, i64) {
        (self.partition, self.record.offset)
    }
}

/// Estimates the bytes of memory that a record takes, including its key, value and headers.
fn estimated_size(record: &Record) -> usize {
    let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    let header = |header: &Header| size_of::<Header>() + header.key.len() + length(&header.value);
    size_of::<Record>()
        + length(&record.key)
        + length(&record.value)
        + record.headers.iter().map(header).sum::<usize>()
}
