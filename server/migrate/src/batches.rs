//! Turns the source's batches into the target's. A request takes one batch for each partition, so
//! small batches are merged. Others only get a new header, and are not decompressed.

use ottla_kafka::Bytes;
use ottla_link::compressors::compressors;
use ottla_record::{
    BATCH_HEADER_SIZE, Batch, BatchBuilder, BatchHeader, BatchOptions, BatchView,
    NO_PARTITION_LEADER_EPOCH, TimestampType, record_views,
};
use roaring::RoaringTreemap;

use crate::error::RequestResult;
use crate::fetch::corrupt_batch_error;
use crate::offset_map::{CopyPeriod, OffsetPair};

/// A batch of at least this size is worth a request of its own, and is not merged.
const LARGE_BYTES: usize = 128 << 10;
/// By how much the deltas of a record's offset and timestamp can grow in another batch.
const RECORD_SLACK_BYTES: usize = 16;

/// An encoded batch that is ready to be produced to the target.
pub(crate) struct TargetBatch {
    pub(crate) bytes: Bytes,
    /// The source and target offsets after the batch's last record.
    pub(crate) ends: OffsetPair,
}

/// A converter that turns the records fetched from a migration's source cluster into batches to
/// produce to its target cluster.
pub(crate) struct BatchConverter<'a> {
    leg: &'a CopyPeriod,
    bytes_max: usize,
    ends: OffsetPair,
    open: Option<BatchBuilder>,
    closed: Vec<TargetBatch>,
    gaps: RoaringTreemap,
}

impl<'a> BatchConverter<'a> {
    /// Repacks batches fetched from the source cluster for producing to the target, merging small
    /// batches up to `bytes_max`. `copied` is how far the copy has got in each cluster. Also
    /// returns the source offsets that have no record to copy.
    pub(crate) fn convert(
        leg: &'a CopyPeriod,
        copied: OffsetPair,
        batches: &[Batch],
        fetch_offset: i64,
        bytes_max: usize,
    ) -> RequestResult<(Vec<TargetBatch>, RoaringTreemap)> {
        let mut all = Self {
            leg,
            bytes_max,
            ends: copied,
            open: None,
            closed: Vec::new(),
            gaps: RoaringTreemap::new(),
        };

        for batch in batches {
            let is_as_produced = batch.base_offset >= fetch_offset
                && batch.records_count - 1 == batch.last_offset_delta
                && batch.timestamp_type() == TimestampType::CreateTime
                && batch.delete_horizon_ms().is_none();
            let size = batch.size_in_bytes();
            if is_as_produced && size <= bytes_max && (size >= LARGE_BYTES || batches.len() == 1) {
                all.copy_whole(batch);
            } else {
                all.rebatch(batch, fetch_offset)?;
            }
        }
        all.close();
        Ok((all.closed, all.gaps))
    }

    /// Copies a batch whole, and rewrites only its header.
    fn copy_whole(&mut self, batch: &Batch) {
        self.close();
        let mut header = BatchHeader {
            base_offset: 0,
            partition_leader_epoch: NO_PARTITION_LEADER_EPOCH,
            attributes: batch.attributes.with_transactional(false),
            producer_id: self.leg.producer_id,
            producer_epoch: 0,
            base_sequence: self.leg.sequence(self.ends.target),
            ..*batch.header()
        };
        let mut bytes = [&header.to_array(), batch.view().body()].concat();
        header.crc = BatchView::read(&bytes)
            .expect("its length is unchanged")
            .compute_crc();
        bytes[..BATCH_HEADER_SIZE].copy_from_slice(&header.to_array());
        self.advance(batch.base_offset, batch.records_count.into());
        self.closed.push(TargetBatch {
            bytes: bytes.into(),
            ends: self.ends,
        });
    }

    /// Copies the records of a source `batch`, from `fetch_offset` on, into the batch being built
    /// for the target cluster. Starts a new target batch whenever the current one is full.
    fn rebatch(&mut self, batch: &Batch, fetch_offset: i64) -> RequestResult<()> {
        let damaged = |error| corrupt_batch_error(batch.base_offset, error);
        let body = batch.uncompressed_body(&compressors()).map_err(damaged)?;
        let compression = batch.compression().unwrap_or_default().into();
        for record in record_views(&body, batch.records_count) {
            let record = record.map_err(damaged)?;
            if record.offset(batch) < fetch_offset.max(self.ends.source) {
                continue;
            }

            let size = BATCH_HEADER_SIZE + record.size_in_bytes + RECORD_SLACK_BYTES;
            // A codec can enlarge random data a little.
            if self
                .open
                .as_ref()
                .is_some_and(|open| open.uncompressed_bytes() + size > self.bytes_max / 64 * 63)
            {
                self.close();
            }

            let open = self.open.get_or_insert_with(|| {
                BatchBuilder::new(BatchOptions {
                    compression,
                    producer_id: self.leg.producer_id,
                    producer_epoch: 0,
                    base_sequence: self.leg.sequence(self.ends.target),
                    ..Default::default()
                })
            });
            open.append_at(
                open.next_offset(),
                record.timestamp(batch),
                record.key,
                record.value,
                record.headers(),
            );
            self.advance(record.offset(batch), 1);
        }
        Ok(())
    }

    /// Advances the source and target end offsets past `records` copied records, the first of which
    /// had `source_offset`. Any source offsets skipped before it are recorded as a gap.
    fn advance(&mut self, source_offset: i64, records: i64) {
        if self.ends.source < source_offset {
            self.gaps
                .insert_range(self.ends.source as u64..source_offset as u64);
        }
        self.ends = OffsetPair {
            source: source_offset + records,
            target: self.ends.target + records,
        };
    }

    /// Encodes the open batch, if any, and adds it to the finished ones.
    fn close(&mut self) {
        let built = self.open.take().map(|open| open.build(&compressors()));
        self.closed.extend(built.map(|bytes| TargetBatch {
            bytes,
            ends: self.ends,
        }));
    }
}
