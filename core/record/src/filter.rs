//! Leaving records out of a batch: compaction.

use bytes::Bytes;

use super::batch::Batch;
use super::builder::{BatchBuilder, BatchOptions, empty_batch};
use super::compression::{Compression, CompressionType, Compressors};
use super::header::{Attributes, BatchHeader, NO_TIMESTAMP};
use super::records::{RecordError, RecordView, record_views};

/// The result of filtering a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FilteredBatch {
    /// All records stay, so the original bytes can be kept.
    Unchanged,
    /// Some records stay, or a delete horizon was set. Offsets stay what they were, gaps included.
    Rewritten(Bytes),
    /// No record stays. The bytes are a batch without records, which keeps the producer's last
    /// sequence and epoch; the caller decides whether that is still needed.
    Empty(Bytes),
}

/// The rule for setting a batch's delete horizon: the time from which its tombstones and markers
/// may be removed (KIP-534).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeleteHorizon {
    /// The horizon in ms to set in a batch that has none and keeps a tombstone.
    pub new_ms: Option<i64>,
    /// The batch is a marker whose transaction has no records left: it gets a horizon too.
    pub is_marker_of_empty_transaction: bool,
    /// See [`RecordView::is_tombstone`].
    pub has_change_events: bool,
}

impl Batch {
    /// Removes the records that `keep` rejects, for compaction. `horizon` sets when the remaining
    /// tombstones may be deleted. A rewrite fails with `RecordError::Malformed` if the kept offsets
    /// do not increase or lie outside the batch's range.
    pub fn filter(
        &self,
        horizon: DeleteHorizon,
        compressors: &Compressors,
        mut keep: impl FnMut(&RecordView<'_>) -> bool,
    ) -> Result<FilteredBatch, RecordError> {
        let header = self.header();
        let body = self.uncompressed_body(compressors)?;
        let mut kept = Vec::new();
        let mut has_tombstone = false;
        let mut is_whole = true;
        for record in record_views(&body, header.records_count) {
            let record = record?;
            if keep(&record) {
                has_tombstone |= record.is_tombstone(horizon.has_change_events);
                kept.push(record);
            } else {
                is_whole = false;
            }
        }

        if kept.is_empty() {
            return Ok(FilteredBatch::Empty(self.without_records()));
        }

        let needs_horizon = (has_tombstone || horizon.is_marker_of_empty_transaction)
            && header.delete_horizon_ms().is_none()
            && horizon.new_ms.is_some();
        if is_whole && !needs_horizon {
            return Ok(FilteredBatch::Unchanged);
        }

        let mut delete_horizon_ms = header.delete_horizon_ms();
        if delete_horizon_ms.is_none() && needs_horizon {
            delete_horizon_ms = horizon.new_ms;
        }
        let mut builder = BatchBuilder::new(BatchOptions {
            delete_horizon_ms,
            ..BatchOptions::from_header(header)
        });

        for record in kept {
            let offset = record.offset(header);
            let is_in_place =
                offset >= builder.next_offset().max(0) && offset <= header.last_offset();
            if !is_in_place || offset == i64::MAX {
                return Err(RecordError::Malformed {
                    index: builder.records_count().unsigned_abs(),
                });
            }

            builder.append_at(
                offset,
                record.timestamp(header),
                record.key,
                record.value,
                record.headers(),
            );
        }
        builder.set_last_offset(header.last_offset());
        Ok(FilteredBatch::Rewritten(builder.build(compressors)))
    }
}

impl Batch {
    /// Returns an empty batch that preserves this one's last offset, and its producer's last
    /// sequence and epoch.
    pub fn without_records(&self) -> Bytes {
        empty_batch(&without_records(self.header()))
    }
}

impl BatchOptions {
    /// Returns the options that build a batch with this header.
    fn from_header(header: &BatchHeader) -> Self {
        let compression: CompressionType = header.compression().unwrap_or_default();
        Self {
            base_offset: header.base_offset,
            partition_leader_epoch: header.partition_leader_epoch,
            compression: Compression::from(compression),
            timestamp_type: header.timestamp_type(),
            log_append_time: header.max_timestamp,
            producer_id: header.producer_id,
            producer_epoch: header.producer_epoch,
            base_sequence: header.base_sequence,
            is_transactional: header.is_transactional(),
            is_control: header.is_control(),
            delete_horizon_ms: header.delete_horizon_ms(),
        }
    }
}

/// Returns the header for a batch whose records have all been removed.
fn without_records(header: &BatchHeader) -> BatchHeader {
    let attributes = Attributes::new(CompressionType::None, header.timestamp_type())
        .with_transactional(header.is_transactional())
        .with_control(header.is_control());
    BatchHeader {
        attributes,
        base_timestamp: NO_TIMESTAMP,
        records_count: 0,
        ..*header
    }
}
