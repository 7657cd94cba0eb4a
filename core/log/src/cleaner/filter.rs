//! Decides which records of a batch survive compaction.

use bytes::Bytes;
use ottla_base::time::Timestamp;

use super::offset_map::OffsetMap;
use super::transactions::{EndedTransaction, Transactions};
use super::{CleaningStats, Removals, changes};
use crate::producer_state::{Marker, ProducerState};
use crate::txn_index::AbortedTxn;
use ottla_record::{
    Batch, BatchHeader, Compressors, DeleteHorizon, FilteredBatch, RecordError, RecordView,
};

/// The state that decides which records survive one compaction of a log.
#[derive(Debug)]
pub(super) struct Filter<'a> {
    /// The last offset of each key.
    pub map: &'a OffsetMap,
    /// Producers whose sequences have to survive.
    pub producers: &'a ProducerState,
    /// Wall clock when the cleaning began.
    pub now_ms: Timestamp,
    /// `delete.retention.ms`.
    pub delete_retention_ms: i64,
    /// The offset at which cleaning stops. The batch before it stays, so that its last offset is
    /// not lost.
    pub first_uncleanable_offset: i64,
    pub removals: &'a mut Removals,
    pub keeps_retriable_batches: bool,
    pub has_change_events: bool,
    /// The earliest time at which a tombstone that was kept expires.
    pub first_horizon_ms: &'a mut Timestamp,
}

/// The result of compacting one batch: what is left of it, and any entry that it needs in the new
/// index of aborted transactions.
#[derive(Debug)]
pub(super) struct CleanedBatch {
    /// The batch, as it was or without some of its records; `None` if it goes.
    pub batch: Option<Bytes>,
    /// The aborted transaction that this batch ends, if it still had batches and so needs an entry
    /// in the new index.
    pub aborted: Option<AbortedTxn>,
}

impl Filter<'_> {
    /// Compacts one batch by removing its obsolete records. The batch may be kept whole, shrunk or
    /// dropped. Batches must be passed in log order.
    pub(crate) fn clean(
        &mut self,
        batch: &Batch,
        transactions: &mut Transactions,
        compressors: &Compressors,
        stats: &mut CleaningStats,
    ) -> Result<CleanedBatch, RecordError> {
        let header = batch.header();
        let mut aborted = None;
        let (is_discarded, is_marker_of_empty_transaction) = if header.is_control() {
            match transactions.saw_control(header, read_marker(batch).as_ref()) {
                EndedTransaction::Empty => {
                    let is_expired = self.is_past_horizon(header.delete_horizon_ms());
                    let is_emptied = header.records_count == 0;
                    (
                        is_expired
                            && (is_emptied || self.removals.may_remove_marker(header.base_offset)),
                        true,
                    )
                }
                EndedTransaction::HadBatches(of) => {
                    aborted = of;
                    (false, false)
                }
            }
        } else {
            (transactions.saw_batch(header), false)
        };

        stats.records_read = stats
            .records_read
            .saturating_add(u64::try_from(header.records_count).unwrap_or(0));
        let stays_when_empty = self.is_last_of_producer(header)
            || self.keeps_retriable_batches && self.may_be_retried(header)
            || header.next_offset() == self.first_uncleanable_offset;
        let empty = || stays_when_empty.then(|| batch.without_records());

        // A batch whose records are all superseded need not be decompressed.
        let is_replaced = header.last_offset_delta >= 0
            && (header.base_offset..=header.last_offset())
                .all(|offset| self.map.is_replaced(offset) == Some(true));
        if is_discarded || is_replaced {
            return Ok(CleanedBatch {
                batch: empty(),
                aborted,
            });
        }

        let horizon = DeleteHorizon {
            new_ms: Some(self.new_horizon_ms()),
            is_marker_of_empty_transaction,
            has_change_events: self.has_change_events,
        };
        let mut kept = 0_u64;
        let filtered = batch.filter(horizon, compressors, |record| {
            let keep = header.is_control() || self.keeps(header, record, stats);
            kept = kept.saturating_add(u64::from(keep));
            keep
        })?;
        stats.records_kept = stats.records_kept.saturating_add(kept);

        let batch = match filtered {
            FilteredBatch::Unchanged => Some(batch.bytes().clone()),
            FilteredBatch::Rewritten(bytes) => Some(bytes),
            FilteredBatch::Empty(_) => empty(),
        };
        Ok(CleanedBatch { batch, aborted })
    }

    /// Tells whether compaction keeps a record. It keeps the latest record of each key, unless that
    /// is a tombstone due for removal. Records past the last offset in the cleaner's offset map are
    /// always kept.
    fn keeps(
        &mut self,
        header: &BatchHeader,
        record: &RecordView<'_>,
        stats: &mut CleaningStats,
    ) -> bool {
        let offset = record.offset(header);
        if offset > self.map.latest_offset() {
            return true;
        }

        let is_superseded = match record.key {
            _ if self.has_change_events => changes::is_superseded(self.map, record, offset),
            Some(key) => self
                .map
                .is_replaced(offset)
                .unwrap_or_else(|| self.map.get(key) > Some(offset)),
            None => {
                stats.records_without_key = stats.records_without_key.saturating_add(1);
                true
            }
        };
        if is_superseded || !record.is_tombstone(self.has_change_events) {
            return !is_superseded;
        }

        if self.is_past_horizon(header.delete_horizon_ms()) {
            return !self.removals.may_remove_tombstone(offset);
        }
        let horizon_ms = header.delete_horizon_ms().unwrap_or(self.new_horizon_ms());
        *self.first_horizon_ms = horizon_ms.min(*self.first_horizon_ms);
        true
    }

    fn new_horizon_ms(&self) -> Timestamp {
        self.now_ms.saturating_add(self.delete_retention_ms)
    }

    /// Tells whether a batch's delete horizon is set and has been reached, so that its tombstones
    /// or marker have expired.
    fn is_past_horizon(&self, delete_horizon_ms: Option<Timestamp>) -> bool {
        delete_horizon_ms.is_some_and(|horizon| horizon <= self.now_ms)
    }

    /// Tells whether the producer may still resend this batch, because it is one of its last five.
    /// This is false for transactional batches, since only ended transactions are compacted.
    fn may_be_retried(&self, header: &BatchHeader) -> bool {
        if header.is_transactional() {
            return false;
        }
        let producer = self.producers.producer(header.producer_id);
        producer.is_some_and(|producer| {
            producer
                .batches
                .iter()
                .any(|batch| batch.last_offset == header.last_offset())
        })
    }

    /// Tells whether compaction must keep this batch to preserve an active producer's state. That
    /// is the producer's last data batch or, if it has none, a control batch of its current epoch.
    fn is_last_of_producer(&self, header: &BatchHeader) -> bool {
        if !header.has_producer_id() {
            return false;
        }
        self.producers
            .producer(header.producer_id)
            .is_some_and(|producer| match producer.last_offset() {
                0.. => header.last_offset() == producer.last_offset(),
                _ => header.is_control() && header.producer_epoch == producer.producer_epoch,
            })
    }
}

/// Reads the transaction marker of a control batch; `None` if it holds none.
pub(super) fn read_marker(batch: &Batch) -> Option<Marker> {
    Marker::read(batch.header(), batch.view().body())
}
