//! Fences other idempotent producers without transactions, partition by partition.
//!
//! A partition refuses a batch whose epoch is below the latest one of its producer id, and accepts
//! a higher epoch that begins at sequence 0 (KIP-360). So one batch with another producer's id and
//! a very high epoch makes the partition refuse that producer. A batch cannot be empty, so it holds
//! a copy of the record that is written next. All fences of one id have the same epoch and
//! sequence, so a broker takes a repeated or delayed one for a duplicate.

use ottla_base::ids::TopicPartition;
use ottla_base::time::Instant;
use ottla_protocol::{ErrorCode, Records, Str};
use ottla_record::Compressors;

use super::queue::PartitionQueue;
use super::split::rebatch;
use super::{DeliveryError, Producer};

/// The highest epoch that Kafka gives to a producer.
const FENCE_EPOCH: i16 = i16::MAX - 1;

/// The ids of other idempotent producers that this producer must fence, and the topics that are to
/// refuse their writes.
#[derive(Clone, Debug, Default)]
pub(super) struct Fences {
    producer_ids: Vec<i64>,
    topics: Vec<Str>,
    /// If this is set, every topic that it does not list is fenced too.
    all_except: Option<Vec<Str>>,
}

impl Fences {
    /// Builds a batch that fences another producer out of the partition, by using that producer's
    /// id with a very high epoch. It must be sent before the queue's next batch. Returns `None` if
    /// no fencing is due.
    pub(crate) fn build_next(
        &self,
        topic: &Str,
        queue: &mut PartitionQueue,
        compressors: &Compressors,
    ) -> Option<Records> {
        let producer_id = *self
            .producer_ids
            .iter()
            .find(|id| !queue.fenced.contains(id))?;
        let is_fenced = self.topics.contains(topic)
            || self
                .all_except
                .as_ref()
                .is_some_and(|spared| !spared.contains(topic));

        // If the batch is in the log already, the copy would follow newer records.
        let batch = queue
            .batches
            .front()
            .filter(|batch| batch.sequence.is_none() && is_fenced)?;
        let mut copy = rebatch(batch, compressors, |index| index == 0, |_, _| true)?.pop()?;
        copy.builder
            .set_producer(producer_id, FENCE_EPOCH, 0, false);
        queue.fence_in_flight = Some(producer_id);
        Some(Records::Bytes(copy.builder.build(compressors)))
    }
}

impl Producer {
    /// Arranges for the partitions of `topics` to reject the idempotent producers `producer_ids`.
    /// Before its next write to a partition, this producer sends a batch under each of those ids
    /// with a very high epoch. A batch cannot be empty, so each duplicates one record. Call it on
    /// an idle producer without transactions. With `all_except`, every topic outside that list is
    /// fenced too.
    pub fn fence(
        &mut self,
        mut producer_ids: Vec<i64>,
        topics: &[Str],
        all_except: Option<Vec<Str>>,
    ) {
        debug_assert!(self.is_idle() && self.transactions.is_none());
        producer_ids.retain(|id| Some(*id) != self.producer_id());
        for queue in self.queues.values_mut() {
            queue.fenced.retain(|id| producer_ids.contains(id));
        }
        self.fences = Fences {
            producer_ids,
            topics: topics.to_vec(),
            all_except,
        };
    }

    /// Handles the result of fencing `producer_id` on a partition, which is done by producing a
    /// batch with that id and a very high epoch. If fencing failed, the partition's first queued
    /// batch is retried or failed as if it had got the error itself.
    pub(super) fn handle_fence_response(
        &mut self,
        now: Instant,
        compressors: &Compressors,
        place: TopicPartition,
        producer_id: i64,
        outcome: Result<i64, DeliveryError>,
    ) {
        use ErrorCode::{InvalidProducerEpoch, OutOfOrderSequenceNumber};
        let Some(queue) = self.queues.get_mut(&place) else {
            return;
        };
        match outcome {
            // With these errors the partition has this epoch already, or a higher one.
            Ok(_)
            | Err(DeliveryError::Refused(InvalidProducerEpoch | OutOfOrderSequenceNumber)) => {
                queue.fenced.push(producer_id);
            }
            // The original would be refused too. The next record carries the fence.
            Err(error) if error.is_of_record() => {
                self.isolate_refused(now, compressors, place, 0, error, &[0]);
            }
            Err(error) => self.retry_or_fail(now, place, 0, error, false),
        }
    }
}
