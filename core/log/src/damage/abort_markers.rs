//! Makes an abort marker again if its only copy is damaged.
//!
//! Apache Kafka and earlier releases remove a marker without waiting for the other replicas. If
//! this replica still has records of that transaction, they would count as committed without it.

use std::ops::Range;

use crate::{AbortedTxn, Log, LogError, LogStore};
use ottla_record::{Batch, BatchHeader, EndTxnMarker};

impl<S: LogStore> Log<S> {
    /// Recreates abort markers that are missing from `batches`, another replica's copy of this
    /// log's damaged `offsets`. That replica may have compacted them away. A marker is added only
    /// if this log still has its transaction's records, which would otherwise count as committed.
    pub(super) fn restore_abort_markers(
        &self,
        store: &mut S,
        aborted: &[AbortedTxn],
        offsets: Range<i64>,
        batches: &mut Vec<Batch>,
    ) -> Result<(), LogError> {
        for aborted in aborted
            .iter()
            .filter(|aborted| offsets.contains(&aborted.last_offset))
        {
            let offset = aborted.last_offset;
            let index = batches.partition_point(|batch| batch.last_offset() < offset);
            let supplied = batches
                .get(index)
                .filter(|batch| batch.base_offset <= offset);
            if supplied.is_some_and(|batch| batch.records_count > 0) {
                continue;
            }

            let replaced = index..index.saturating_add(usize::from(supplied.is_some()));
            let Some(data) = self.remaining_batch(store, aborted)? else {
                continue;
            };
            let epoch = self
                .epochs
                .epoch_for_offset(offset)
                .unwrap_or(data.partition_leader_epoch);
            let marker = EndTxnMarker {
                is_commit: false,
                coordinator_epoch: 0,
            };
            let marker = marker.batch(
                data.producer_id,
                data.producer_epoch,
                data.max_timestamp,
                epoch,
            );
            let mut bytes = Vec::from(marker);
            bytes.splice(..size_of::<i64>(), offset.to_be_bytes());
            batches.splice(replaced, Batch::read(&bytes.into()));
        }
        Ok(())
    }

    /// Returns the header of the first batch in the log that still holds records of the aborted
    /// transaction, or `None` if none remain.
    fn remaining_batch(
        &self,
        store: &mut S,
        aborted: &AbortedTxn,
    ) -> Result<Option<BatchHeader>, LogError> {
        for segment in self
            .segments
            .iter()
            .skip(self.segment_index(aborted.first_offset).unwrap_or(0))
        {
            let mut next = segment.find(store, aborted.first_offset)?;
            while let Some(batch) = next {
                if batch.header.base_offset >= aborted.last_offset {
                    return Ok(None);
                }
                if batch.header.producer_id == aborted.producer_id && batch.header.records_count > 0
                {
                    return Ok(Some(batch.header));
                }
                next = segment.batch_at(store, batch.end())?;
            }
        }
        Ok(None)
    }
}
