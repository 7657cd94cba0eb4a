//! Settles batches by the responses to Produce requests: delivered, sent again, or failed.
//!
//! A sequence that a broker may have seen is never given to other records, which it would take
//! for a duplicate and report as written.

use ottla_base::ids::TopicPartition;
use ottla_base::small_map::SmallMap;
use ottla_base::time::Instant;
use ottla_base::tree::{BTreeMap, BTreeSet, IntoTree as _};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::ProduceResponse;
use ottla_record::{Compressors, increment_sequence};

use super::{BatchDelivery, DeliveryError, Producer, RecordMetadata};
use crate::network::{Failure, Reply};

/// So many attempts may follow a change of leader without the back-off, after 0, 1, 3 ms and so
/// on. The new leader may learn of its election later than the old one.
const QUICK_ATTEMPTS_MAX: u32 = 7;

impl Producer {
    /// Handles the reply to a Produce request by completing, splitting, retrying or failing each
    /// batch that the request carried.
    pub(super) fn take_produce_reply(
        &mut self,
        now: Instant,
        compressors: &Compressors,
        reply: &Reply,
    ) {
        let Some((leader, places)) = self.in_flight.remove(&reply.id) else {
            return;
        };
        *self.requests_by_leader.or_default(leader) -= 1;
        let mut redirected = BTreeSet::new();
        let mut invalid = BTreeMap::new();

        for (place, outcome) in
            self.read_produce_outcomes(now, places, reply, &mut redirected, &mut invalid)
        {
            let Some(queue) = self.queues.get_mut(&place) else {
                continue;
            };
            let carried = queue
                .batches
                .iter_mut()
                .position(|batch| batch.request.take_if(|id| *id == reply.id).is_some());
            let Some(index) = carried else { continue };
            queue.in_flight -= 1;

            match outcome {
                Ok(base_offset) => self.complete_batch(now, place, index, base_offset),
                Err(DeliveryError::Refused(ErrorCode::MessageTooLarge))
                    if queue.split(index, compressors) => {}
                Err(error) if self.options.isolates_refused_records && error.is_of_record() => {
                    let named = invalid.remove(&place).unwrap_or_default();
                    self.isolate_refused(now, compressors, place, index, error, &named);
                }
                Err(error) => {
                    let is_redirected = redirected.contains(&place);
                    self.retry_or_fail(now, place, index, error, is_redirected);
                }
            }
        }
    }

    /// Reads a Produce response, and returns the base offset or error for each partition in
    /// `places`. Partitions whose leader was updated from the response are added to `redirected`
    /// (KIP-951). `invalid` receives the indexes of individually rejected records within their
    /// batches (KIP-467).
    fn read_produce_outcomes(
        &mut self,
        now: Instant,
        places: Vec<TopicPartition>,
        reply: &Reply,
        redirected: &mut BTreeSet<TopicPartition>,
        invalid: &mut BTreeMap<TopicPartition, Vec<usize>>,
    ) -> Vec<(TopicPartition, Result<i64, DeliveryError>)> {
        if self.config.acks == 0 && reply.body.is_ok() {
            return places.into_iter().map(|place| (place, Ok(-1))).collect();
        }

        let (topics, failure) = match reply.decode::<ProduceResponse>() {
            Ok(answer) => (
                answer.responses,
                Failure::Malformed("an answer without this partition".into()),
            ),
            Err(failure) => {
                self.session.refresh_after_backoff(now);
                (Vec::new(), failure)
            }
        };
        let ids = places
            .iter()
            .filter_map(|place| Some((self.queues.get(place)?.topic_id()?, place.topic.clone())));
        let names: SmallMap<_, _> = ids.filter(|(id, _)| !id.is_zero()).collect();
        let mut unanswered: BTreeSet<TopicPartition> = places.into_iter().into_set();
        let mut outcomes = Vec::new();

        for topic in &topics {
            let name = names.get(&topic.topic_id).unwrap_or(&topic.name);
            for partition in &topic.partition_responses {
                let named = &partition.current_leader;
                if self.session.update_leader(
                    name,
                    partition.index,
                    named.leader_id,
                    named.leader_epoch,
                ) {
                    redirected.insert(TopicPartition {
                        topic: name.clone(),
                        partition: partition.index,
                    });
                }

                if !partition.record_errors.is_empty() {
                    let indexes = partition
                        .record_errors
                        .iter()
                        .filter_map(|error| error.batch_index.try_into().ok());
                    invalid.insert(
                        TopicPartition {
                            topic: name.clone(),
                            partition: partition.index,
                        },
                        indexes.collect(),
                    );
                }

                let outcome = match ErrorCode::of(partition.error_code) {
                    ErrorCode::None | ErrorCode::DuplicateSequenceNumber => {
                        Ok(partition.base_offset.max(-1))
                    }
                    error => Err(DeliveryError::Refused(error)),
                };
                outcomes.extend(
                    unanswered
                        .take(&TopicPartition {
                            topic: name.clone(),
                            partition: partition.index,
                        })
                        .map(|place| (place, outcome)),
                );
            }
        }

        outcomes.extend(
            unanswered
                .into_iter()
                .map(|place| (place, Err(DeliveryError::Network(failure.clone())))),
        );
        outcomes
    }

    /// Reports an acknowledged batch as delivered at the base offset `offset`, and dequeues it. The
    /// batch is at `index` in the queue of the partition `place`.
    fn complete_batch(&mut self, now: Instant, place: TopicPartition, index: usize, offset: i64) {
        let Some(queue) = self.queues.get_mut(&place) else {
            return;
        };
        let Some(batch) = queue.batches.remove(index) else {
            return;
        };

        // If an earlier batch is refused now, it cannot be sent anew without changing the order.
        for earlier in queue.batches.iter_mut().take(index) {
            earlier.is_in_doubt = true;
            earlier.is_refusal_ambiguous = true;
        }
        queue.confirmed = batch.producer().map(|producer| (producer, now));

        let TopicPartition { topic, partition } = place;
        let ids = self.release(batch);
        self.deliveries.push(BatchDelivery {
            ids,
            topic,
            outcome: Ok(RecordMetadata { partition, offset }),
        });
    }

    /// Schedules a retry of the batch at `index` in the queue of the partition `place`. Fails its
    /// records instead if the error is final or no retries are left. `is_redirected` means that the
    /// broker named a new leader, which shortens the backoff.
    pub(super) fn retry_or_fail(
        &mut self,
        now: Instant,
        place: TopicPartition,
        index: usize,
        error: DeliveryError,
        is_redirected: bool,
    ) {
        let Some(queue) = self.queues.get_mut(&place) else {
            return;
        };
        let Some(batch) = queue.batches.get_mut(index) else {
            return;
        };
        queue.confirmed = None;

        let is_quick = is_redirected && batch.failed_attempts < QUICK_ATTEMPTS_MAX;
        let retry_at = now.plus_ms(if is_quick {
            (1 << batch.failed_attempts) - 1
        } else {
            self.session.backoff_ms(batch.failed_attempts)
        });
        batch.failed_attempts = batch.failed_attempts.saturating_add(1);

        let is_out_of_sequence = matches!(
            error,
            DeliveryError::Refused(
                ErrorCode::OutOfOrderSequenceNumber
                    | ErrorCode::UnknownProducerId
                    | ErrorCode::InvalidProducerEpoch
            )
        );
        if is_out_of_sequence && index > 0 {
            // An earlier batch has failed. This one follows its retry, and pays no retry for that.
            return;
        }

        let is_transient = match &error {
            DeliveryError::Refused(code) => code.is_retriable(),
            DeliveryError::Network(failure) => {
                !matches!(failure, Failure::UnsupportedVersion { .. })
            }
            DeliveryError::TimedOut | DeliveryError::TooLarge { .. } => false,
        };
        batch.is_in_doubt |=
            is_transient || error == DeliveryError::Refused(ErrorCode::UnknownServerError);

        let is_current = batch.producer().is_some() && batch.producer() == self.identity.known();
        // The batch is not in the log, so it may go again under a new producer id.
        let begins_anew = is_out_of_sequence
            && self.transactions.is_none()
            && !(batch.is_in_doubt && batch.is_refusal_ambiguous);
        if is_transient || begins_anew {
            self.session.refresh_after_backoff(now);
        }

        if (is_transient || begins_anew) && batch.retries_left > 0 {
            if !is_quick {
                batch.retries_left -= 1;
            }

            batch.not_before = retry_at;
            if begins_anew {
                batch.sequence = None;
                batch.is_in_doubt = false;
                batch.is_refusal_ambiguous = false;
                if is_current {
                    self.renew_identity(now);
                }
            }
            return;
        }

        let Some(batch) = queue.give_up(index) else {
            return;
        };
        let is_unseen = !batch.is_in_doubt && !is_out_of_sequence;
        let is_last =
            |first| queue.next_sequence == increment_sequence(first, batch.builder.records_count());

        if is_current && let Some(sequence) = batch.sequence {
            if is_unseen && is_last(sequence.first) {
                // No attempt can be in the log and no later batch has left: the next takes its
                // place.
                queue.next_sequence = sequence.first;
            } else {
                self.renew_identity(now);
            }
        }

        let ids = self.release(batch);
        self.fail(ids, place.topic, error);
    }
}
