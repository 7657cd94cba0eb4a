//! Takes the records that a broker refuses out of their batch, and sends the others again.
//!
//! A broker appends nothing of a batch in which one record is invalid or too large. It names the
//! invalid ones (KIP-467); if it names none, the batch is halved until the record is alone.

use ottla_base::ids::TopicPartition;
use ottla_base::time::Instant;
use ottla_protocol::ErrorCode;
use ottla_record::{Compressors, increment_sequence};

use super::queue::{Batch, PartitionQueue};
use super::split::rebatch;
use super::{BatchDelivery, DeliveryError, Producer, RecordId};

impl DeliveryError {
    /// Tells whether the send failed because of a record's own size, key or timestamp, so that
    /// other records may still succeed.
    pub fn is_of_record(&self) -> bool {
        use ErrorCode::{InvalidRecord, InvalidTimestamp, MessageTooLarge, RecordListTooLarge};
        matches!(
            self,
            Self::TooLarge { .. }
                | Self::Refused(
                    InvalidRecord | InvalidTimestamp | MessageTooLarge | RecordListTooLarge
                )
        )
    }
}

impl Producer {
    /// Separates the bad records of a batch that the broker refused, so that the rest can be
    /// retried. `named` holds the indexes of the records that the broker blamed; those fail with
    /// `error`. If it blamed none, the batch is halved to find the bad record.
    pub(super) fn isolate_refused(
        &mut self,
        now: Instant,
        compressors: &Compressors,
        place: TopicPartition,
        index: usize,
        error: DeliveryError,
        named: &[usize],
    ) {
        let Some(queue) = self.queues.get_mut(&place) else {
            return;
        };
        let Some(batch) = queue.batches.get(index) else {
            return;
        };
        queue.confirmed = None;

        let count = batch.ids.len();
        let mut is_refused = vec![count == 1; count];
        named
            .iter()
            .filter(|at| **at < count)
            .for_each(|at| is_refused[*at] = true);

        let refused: Vec<RecordId> = batch
            .ids
            .iter()
            .zip(&is_refused)
            .filter(|(_, is_refused)| **is_refused)
            .map(|entry| *entry.0)
            .collect();
        let records_max = if refused.is_empty() {
            count.div_ceil(2)
        } else {
            count
        };
        let parts = rebatch(
            batch,
            compressors,
            |at| !is_refused[at],
            |part, _| part.ids.len() < records_max,
        );

        let Some(parts) = parts else {
            let error = DeliveryError::Refused(ErrorCode::UnknownServerError);
            return self.retry_or_fail(now, place, index, error, false);
        };

        // If an earlier attempt was appended after all, the broker refuses a shorter batch for its
        // sequence. Without such a batch, another one could be taken for that attempt's duplicate.
        let is_unsettled = batch.is_in_doubt && parts.is_empty();
        let is_current = batch.producer() == self.identity.known();
        let removed = if parts.is_empty() {
            queue.give_up(index)
        } else {
            queue.batches.remove(index)
        };
        let Some(batch) = removed else { return };
        let next = index + parts.len();
        parts
            .into_iter()
            .rev()
            .for_each(|part| queue.batches.insert(index, part));

        if is_current && !is_unsettled && !refused.is_empty() {
            queue.close_sequence_gap(next, &batch, (count - refused.len()) as i32);
        }
        if next == index {
            self.release(batch);
        }

        if is_unsettled && self.transactions.is_some() {
            return self.fail(
                refused,
                place.topic,
                DeliveryError::Refused(ErrorCode::TransactionAbortable),
            );
        } else if is_unsettled && is_current && self.identity.known().is_some() {
            self.renew_identity(now);
        }

        if !refused.is_empty() {
            self.deliveries.push(BatchDelivery {
                ids: refused,
                topic: place.topic,
                outcome: Err(error),
            });
        }
    }
}

impl PartitionQueue {
    /// Closes the gap in sequence numbers left when the batch `shrunk` was cut to `kept` records,
    /// by renumbering the queued batches from index `next` on. Does nothing if a broker may already
    /// have seen one of them. The broker then refuses the batch after the gap, which leads to a
    /// resend under a new producer id or aborts the transaction.
    fn close_sequence_gap(&mut self, next: usize, shrunk: &Batch, kept: i32) {
        let Some(sequence) = shrunk.sequence else {
            return;
        };
        let is_unseen = |batch: &Batch| {
            batch.sequence.is_none()
                || batch.request.is_none()
                    && !batch.is_in_doubt
                    && batch.producer() == sequence.producer
        };
        if !self.batches.iter().skip(next).all(is_unseen) {
            return;
        }

        self.next_sequence = increment_sequence(sequence.first, kept);
        for batch in self.batches.iter_mut().skip(next) {
            if let Some(sequence) = &mut batch.sequence {
                sequence.first = self.next_sequence;
                self.next_sequence =
                    increment_sequence(sequence.first, batch.builder.records_count());
            }
        }
    }
}
