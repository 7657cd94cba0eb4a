//! [`OpenBatch`]: fetched records for a reader that needs no copy of each.

use std::ops::Range;

use ottla_base::ids::TopicPartition;
use ottla_protocol::Bytes;
use ottla_record::{BatchHeader, Header, Record, RecordView, RecordViews, record_views};

use super::ConsumerRecord;

/// A fetched batch that has passed its checksum and is decompressed.
#[derive(Clone, Debug)]
pub struct OpenBatch {
    pub partition: TopicPartition,
    pub header: BatchHeader,
    /// The offsets that are to be read. A batch may begin before a consumer's position.
    pub offsets: Range<i64>,
    body: Bytes,
}

impl OpenBatch {
    pub(super) fn new(
        partition: TopicPartition,
        header: BatchHeader,
        body: Bytes,
        offsets: Range<i64>,
    ) -> Self {
        Self {
            partition,
            header,
            offsets,
            body,
        }
    }

    /// Returns the size of the records, without compression.
    pub fn body_bytes(&self) -> usize {
        self.body.len()
    }

    /// Iterates over all records, also those outside of `offsets`.
    pub fn views(&self) -> RecordViews<'_> {
        record_views(&self.body, self.header.records_count)
    }

    /// Returns one of the batch's records as a poll would.
    pub fn record(&self, view: &RecordView<'_>) -> ConsumerRecord {
        let share = |bytes| self.body.slice_ref(bytes);
        let headers = view.headers().map(|(key, value)| Header {
            key: share(key),
            value: value.map(share),
        });
        let record = Record {
            offset: view.offset(&self.header),
            timestamp: view.timestamp(&self.header),
            key: view.key.map(share),
            value: view.value.map(share),
            headers: headers.collect(),
        };
        ConsumerRecord::from_record(
            &self.partition.topic,
            self.partition.partition,
            &self.header,
            record,
        )
    }
}
