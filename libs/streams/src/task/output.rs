//! [`Output`]: records for sinks' topics, changelogs and the dead letter topic.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use ottla_client::producer::BorrowedRecord;
use ottla_protocol::Str;

use crate::{Headers, Result};

const BURST_BYTES: usize = 512 << 10;

/// A task's records that wait to be produced to sink, changelog and dead letter topics. Their keys
/// and values share one buffer.
#[derive(Clone, Default)]
pub(crate) struct Output {
    records: Vec<OutgoingRecord>,
    bytes: Vec<u8>,
    /// The header that names this task to downstream tasks that merge its records.
    pub tag: Option<(Bytes, Option<Bytes>)>,
}

/// A record waiting to be produced, whose key and value are in the buffer of its `Output`.
#[derive(Clone)]
pub(crate) struct OutgoingRecord {
    pub topic: Str,
    pub route: Route,
    pub timestamp: Option<i64>,
    pub key: Part,
    pub value: Part,
    pub headers: Headers,
    /// Whether the output's tag is the record's last header. If it is the only one, it is borrowed
    /// instead of stored in `headers`.
    pub is_tagged: bool,
}

/// The way in which an outgoing record's partition is chosen.
#[derive(Clone, Copy)]
pub(crate) enum Route {
    /// The producer chooses, by the key if there is one.
    Any,
    Partition(i32),
    /// This number modulo the topic's count of partitions.
    Spread(u32),
}

/// The byte range of a serialised key or value in the task's output buffer, or `None` for a null.
#[derive(Clone)]
pub(crate) struct Part(Option<Range<usize>>);

impl Output {
    /// Returns the task's buffered output records.
    pub(crate) fn records(&self) -> &[OutgoingRecord] {
        &self.records
    }

    /// Returns the total bytes of the keys and values in the task's buffered output records.
    pub(crate) fn size(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the bytes of memory that the buffered output records use.
    pub(crate) fn memory(&self) -> usize {
        self.size() + self.records.len() * size_of::<OutgoingRecord>()
    }

    /// Appends a key or value to the buffer and returns its location there.
    pub(crate) fn copy(&mut self, bytes: Option<&[u8]>) -> Part {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(bytes.unwrap_or_default());
        Part(bytes.map(|_| start..self.bytes.len()))
    }

    /// Lets `append` serialise a key or value into the output buffer, and returns its byte range
    /// there. `append` returns false for a null.
    pub(crate) fn write(
        &mut self,
        append: impl FnOnce(&mut Vec<u8>) -> Result<bool>,
    ) -> Result<Part> {
        let start = self.bytes.len();
        let is_present = append(&mut self.bytes)?;
        Ok(Part(is_present.then_some(start..self.bytes.len())))
    }

    /// Returns the bytes of a buffered record's key or value, or `None` if it is null.
    pub(crate) fn bytes(&self, part: &Part) -> Option<&[u8]> {
        part.0.clone().map(|range| &self.bytes[range])
    }

    /// Buffers an outgoing record. A record with `is_tagged` carries a last header that tells
    /// downstream tasks which task wrote it. To save a copy, that header is stored in the record
    /// only if there are other headers.
    pub(crate) fn push(&mut self, mut record: OutgoingRecord) {
        if record.is_tagged && !record.headers.is_empty() {
            record.headers.extend(self.tag.clone());
        }
        self.records.push(record);
    }

    /// Converts a queued output record to the borrowed form that the producer accepts. For
    /// `Route::Spread` the partition is left unset, since it depends on the topic's partition
    /// count.
    pub(crate) fn borrowed<'a>(&'a self, record: &'a OutgoingRecord) -> BorrowedRecord<'a> {
        BorrowedRecord {
            topic: &record.topic,
            partition: match record.route {
                Route::Partition(partition) => Some(partition),
                Route::Any | Route::Spread(_) => None,
            },
            timestamp: record.timestamp,
            key: self.bytes(&record.key),
            value: self.bytes(&record.value),
            headers: if record.is_tagged && record.headers.is_empty() {
                self.tag.as_slice()
            } else {
                &record.headers
            },
        }
    }

    /// Takes the queued records that have a value, so that a commit can write them before the
    /// tombstones. Tombstones stay queued, unless a later record with the same key supersedes them.
    pub(crate) fn take_values(&mut self) -> Self {
        let mut values = self.take();
        let mut tombstones = BTreeMap::new();
        for (index, record) in values.records.iter().enumerate() {
            let key = (&*record.topic, values.bytes(&record.key));
            if record.value.0.is_none() {
                tombstones.insert(key, index);
            } else {
                tombstones.remove(&key);
            }
        }

        let mut indexes: Vec<_> = tombstones.into_values().collect();
        indexes.sort_unstable();
        for record in indexes.into_iter().map(|index| &values.records[index]) {
            let key = self.copy(values.bytes(&record.key));
            self.records.push(OutgoingRecord {
                key,
                ..record.clone()
            });
        }
        values.records.retain(|record| record.value.0.is_some());
        values
    }

    /// Takes all buffered records, leaving an empty buffer preallocated to the same size. After a
    /// burst larger than `BURST_BYTES` nothing is preallocated, so that the memory is released.
    pub(crate) fn take(&mut self) -> Self {
        let mut empty = Self {
            tag: self.tag.clone(),
            ..Self::default()
        };
        if self.size() <= BURST_BYTES {
            empty.records = Vec::with_capacity(self.records.len());
            empty.bytes = Vec::with_capacity(self.size());
        }
        std::mem::replace(self, empty)
    }
}
