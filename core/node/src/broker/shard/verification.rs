//! Verifies a transaction's first write to a partition with its coordinator (KIP-890).
//!
//! Records that the coordinator does not know of would never get a marker, and would hold the last
//! stable offset for ever. The writes of one producer wait in the order of their arrival.

use std::collections::VecDeque;

use ottla_base::ids::{ConnectionId, TopicIdPartition, TopicPartition};
use ottla_base::tree::{BTreeMap, BTreeSet, IntoTree as _};
use ottla_log::LogStore;
use ottla_protocol::{ErrorCode, Str};
use ottla_record::BatchHeader;

use super::Shard;
use super::internal_requests::InternalRequest;
use super::requests::ShardProduce;
use crate::broker::inter_broker::AddPartitionsCall;
use crate::broker::internal_topics::{self, TRANSACTION_TOPIC};
use crate::broker::{ConnectionEvent, Message, ShardEvent};
use crate::coordinator::group::GroupRequest;
use crate::coordinator::transaction::{
    AddMode, AddPartitions, EPOCH_BUMP_VERSION, PartitionErrors, Step, TransactionRequest,
};
use crate::coordinator::{Producer, Token};
use crate::machine::Cx;
use crate::partition::api::{Acks, ProduceError, ProducePart, TxnEnd};

/// The most first sequence numbers of unknown producers that a shard remembers.
const FIRST_SEQUENCES_MAX: usize = 10_000;

/// The part of a transactional write that one shard handles. It holds the data to append, and the
/// producer and transactional id that must first be verified with the transaction coordinator.
#[derive(Clone, Debug)]
pub struct TransactionalWrite {
    pub token: Token,
    pub transactional_id: Str,
    pub producer: Producer,
    pub dialect: Dialect,
    pub content: Content,
}

/// A client's level of support for KIP-890 transactions, inferred from its request version. The
/// levels are none, knowing `TRANSACTION_ABORTABLE`, and also letting partition leaders add their
/// partitions to its transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    Original,
    /// The client knows TRANSACTION_ABORTABLE.
    Abortable,
    /// The client also leaves it to the leaders to add partitions to its transaction.
    Implicit,
}

/// The payload of a transactional write: produced records or an offset commit.
#[derive(Clone, Debug)]
pub enum Content {
    Records {
        version: i16,
        acks: Acks,
        parts: Vec<ProducePart>,
    },
    /// A request for the group coordinator that owns this partition.
    Offsets(TopicIdPartition, GroupRequest),
}

/// A shard's transactional writes that wait for verification by their coordinators.
#[derive(Clone, Debug, Default)]
pub(super) struct Verifications {
    /// The waiting writes by producer id. The first write of each queue is being verified.
    queues: BTreeMap<i64, PendingWrites>,
    /// The lowest sequence seen from each producer that the log does not know. The log accepts any
    /// sequence from such a producer, so a later batch could otherwise overtake a refused one.
    first_sequences: BTreeMap<(Producer, TopicIdPartition), i32>,
}

/// One producer's transactional writes that await the transaction coordinator's verification of
/// their partitions, in order of arrival.
#[derive(Clone, Debug, Default)]
struct PendingWrites {
    writes: VecDeque<TransactionalWrite>,
    /// The partitions for which the pending verification is valid, with their leader epochs.
    asked: BTreeSet<(TopicIdPartition, i32)>,
}

impl Verifications {
    /// Invalidates a producer's in-flight transaction verification for `partition`, because a
    /// marker has just ended the transaction there. A marker that bumps the producer epoch needs no
    /// invalidation, since the log itself then refuses late writes.
    pub(super) fn record_marker(&mut self, partition: TopicIdPartition, end: TxnEnd) {
        // The log checks this producer's sequences from now on.
        let producer = Producer {
            id: end.producer_id,
            epoch: end.producer_epoch,
        };
        self.first_sequences.remove(&(producer, partition));

        // If the marker bumps the producer epoch, the log itself refuses late writes.
        if i16::from(end.transaction_version) < EPOCH_BUMP_VERSION
            && let Some(queue) = self.queues.get_mut(&end.producer_id)
        {
            queue.asked.retain(|(asked, _)| *asked != partition);
        }
    }

    /// Drops a closed connection's writes that are queued for verification by the transaction
    /// coordinator. A write whose verification has begun is kept.
    pub(super) fn connection_closed(&mut self, connection: ConnectionId) {
        for queue in self.queues.values_mut() {
            let first = queue.writes.front().map(|write| write.token);
            queue
                .writes
                .retain(|write| Some(write.token) == first || write.token.connection != connection);
        }
    }
}

impl TransactionalWrite {
    /// Returns the partitions to which this write appends records or offset commits.
    fn partitions(&self) -> Vec<TopicIdPartition> {
        match &self.content {
            Content::Records { parts, .. } => parts.iter().map(|part| part.partition).collect(),
            Content::Offsets(partition, _) => vec![*partition],
        }
    }
}

impl<S: LogStore> Shard<S> {
    /// Starts to process a transactional write. To keep the producer's writes in order, it is
    /// queued if an earlier write is still being verified with the transaction coordinator.
    pub(super) fn write_transactional(&mut self, cx: &mut Cx<'_, S>, write: TransactionalWrite) {
        if !self.openings.is_empty() {
            self.prioritize_opening(cx, &write.partitions());
        }
        match self.verifications.queues.get_mut(&write.producer.id) {
            Some(queue) => queue.writes.push_back(write),
            None => self.process_queued_writes(cx, VecDeque::from([write])),
        }
    }

    /// Handles the transaction coordinator's answer on whether the partitions of a producer's
    /// oldest queued write are in its transaction. Then processes that producer's queued writes.
    pub(super) fn handle_verification_response(
        &mut self,
        cx: &mut Cx<'_, S>,
        producer_id: i64,
        errors: PartitionErrors,
    ) {
        let Some(PendingWrites { mut writes, asked }) =
            self.verifications.queues.remove(&producer_id)
        else {
            return;
        };
        if let Some(write) =
            writes.pop_front_if(|write| self.unverified_partitions(write).is_subset(&asked))
        {
            self.append_transactional(cx, write, &errors);
        }
        self.process_queued_writes(cx, writes);
    }

    /// Appends a producer's transactional writes in order, until one needs verification. Asks the
    /// transaction coordinator to verify that one, and keeps it queued with the rest.
    fn process_queued_writes(
        &mut self,
        cx: &mut Cx<'_, S>,
        mut writes: VecDeque<TransactionalWrite>,
    ) {
        while let Some(write) =
            writes.pop_front_if(|write| self.unverified_partitions(write).is_empty())
        {
            self.append_transactional(cx, write, &PartitionErrors::new());
        }

        let Some(write) = writes.front() else { return };
        let asked = self.unverified_partitions(write);
        let add = AddPartitions {
            producer: write.producer,
            partitions: asked
                .iter()
                .filter_map(|(id, _)| self.name_of(*id).cloned())
                .into_set(),
            mode: if write.dialect == Dialect::Implicit {
                AddMode::Implicit
            } else {
                AddMode::Verify
            },
        };

        let producer_id = write.producer.id;
        let transactional_id = write.transactional_id.detached();
        self.verifications
            .queues
            .insert(producer_id, PendingWrites { writes, asked });

        let token = self
            .internal_requests
            .begin(InternalRequest::Verification { producer_id });
        match internal_topics::coordinator(
            &self.published.image,
            TRANSACTION_TOPIC,
            &transactional_id,
        ) {
            Some((id, leader)) if leader == self.config.node_id => {
                let request = TransactionRequest::Step(transactional_id, Step::Add(add));
                let event = ShardEvent::Transaction {
                    token,
                    partition: id.partition,
                    request,
                };
                cx.effects.tell(Message::Shard(
                    self.config.shard_map.shard_of(id, self.shards),
                    event,
                ));
            }
            found => {
                let leader = found.map_or(-1, |(_, leader)| leader);
                self.queue_inter_broker_request(
                    cx,
                    leader,
                    token,
                    |sender| &mut sender.additions,
                    AddPartitionsCall {
                        transactional_id,
                        add,
                    },
                );
            }
        }
    }

    /// Returns the topic name and partition number for `id`, or `None` if this shard does not hold
    /// that partition.
    fn name_of(&self, id: TopicIdPartition) -> Option<&TopicPartition> {
        self.partitions.get(&id).map(|partition| partition.name())
    }

    /// Returns the partitions that the transaction coordinator must verify before `write` is
    /// appended, each with its leader epoch. They are those in which the write would open a
    /// transaction.
    fn unverified_partitions(
        &self,
        write: &TransactionalWrite,
    ) -> BTreeSet<(TopicIdPartition, i32)> {
        if write.dialect != Dialect::Implicit
            && !self.in_force.transaction_partition_verification_enable
        {
            return BTreeSet::new();
        }

        let opens = |id| {
            let partition = self
                .partitions
                .get(&id)
                .filter(|partition| partition.is_leader())?;
            let is_settled = partition
                .log()
                .producers()
                .producer(write.producer.id)
                .is_some_and(|known| {
                    known.producer_epoch > write.producer.epoch
                        || known.producer_epoch == write.producer.epoch
                            && known.current_txn_first_offset.is_some()
                });
            (!is_settled).then(|| (id, partition.leader_epoch()))
        };
        write.partitions().into_iter().filter_map(opens).into_set()
    }

    /// Writes a transaction's records or offset commit once the transaction coordinator has
    /// verified its partitions. A partition that failed verification, according to `errors`, gets
    /// an error response instead.
    fn append_transactional(
        &mut self,
        cx: &mut Cx<'_, S>,
        write: TransactionalWrite,
        errors: &PartitionErrors,
    ) {
        let TransactionalWrite {
            token,
            producer,
            dialect,
            content,
            ..
        } = write;
        let error_of = |shard: &Self, id| {
            let error = *errors.get(shard.name_of(id)?)?;
            (error != ErrorCode::None).then(|| dialect.translate(error))
        };

        match content {
            Content::Records {
                version,
                acks,
                mut parts,
            } => {
                let mut refused = Vec::new();
                parts.retain(|part| {
                    let error =
                        error_of(self, part.partition).map(|error| dialect.produce_error(error));
                    let error = self.check_batch_order(producer, dialect, part, error);
                    error
                        .map(|error| refused.push((part.index, Err(error))))
                        .is_none()
                });
                let produce = ShardProduce {
                    token,
                    version,
                    acks,
                    parts,
                    refused,
                };
                self.produce(cx, produce, &mut std::iter::empty());
            }
            Content::Offsets(id, request) => match error_of(self, id) {
                None => self.submit_to_coordinator(
                    cx,
                    |coordinators| &mut coordinators.groups,
                    token,
                    id.partition,
                    request,
                ),
                Some(error) => {
                    let is_cut_off = error == ErrorCode::NetworkException;
                    let response = request.refusal(if is_cut_off {
                        ErrorCode::CoordinatorLoadInProgress
                    } else {
                        error
                    });
                    let event = ConnectionEvent::Group {
                        request: token.request,
                        response: Box::new(response),
                    };
                    cx.effects
                        .tell(Message::Connection(token.connection, event));
                }
            },
        }
    }

    /// Returns an error if a transactional batch has a fenced producer epoch, or would overtake its
    /// producer's first batch for the partition. `refusal` is any error from earlier checks, and
    /// takes precedence.
    fn check_batch_order(
        &mut self,
        producer: Producer,
        dialect: Dialect,
        part: &ProducePart,
        refusal: Option<ProduceError>,
    ) -> Option<ProduceError> {
        let Some(partition) = self.partitions.get(&part.partition) else {
            return refusal;
        };
        let Ok(BatchHeader { base_sequence, .. }) = BatchHeader::read(&part.records) else {
            return refusal;
        };
        let firsts = &mut self.verifications.first_sequences;
        let key = (producer, part.partition);
        let earlier = firsts.remove(&key);
        if let Some(known) = partition.log().producers().producer(producer.id) {
            let is_fenced = known.producer_epoch > producer.epoch && partition.is_leader();
            return refusal
                .or(is_fenced.then(|| ProduceError::of(ErrorCode::InvalidProducerEpoch)));
        }

        let first = match dialect {
            // Each transaction has an epoch of its own, and begins at 0.
            Dialect::Implicit => 0,
            _ => *firsts
                .entry(key)
                .or_insert(earlier.map_or(base_sequence, |sequence| sequence.min(base_sequence))),
        };
        if firsts.len() > FIRST_SEQUENCES_MAX {
            firsts.pop_first();
        }

        refusal.or_else(|| {
            (base_sequence > first && partition.is_leader()).then(|| ProduceError {
                log_start_offset: partition.log_start_offset(),
                ..ProduceError::of(ErrorCode::OutOfOrderSequenceNumber)
            })
        })
    }
}

impl Dialect {
    /// Infers from a request's `version` how much of KIP-890's transaction protocol the client
    /// supports. `abortable` is the version of that API which introduced `TRANSACTION_ABORTABLE`.
    /// Later versions also add partitions to a transaction implicitly.
    pub fn of(version: i16, abortable: i16) -> Self {
        match version.cmp(&abortable) {
            std::cmp::Ordering::Less => Self::Original,
            std::cmp::Ordering::Equal => Self::Abortable,
            std::cmp::Ordering::Greater => Self::Implicit,
        }
    }

    /// Converts the transaction coordinator's error from verifying a partition to the one that the
    /// leader returns to the producer. The result depends on the client's support for KIP-890.
    fn translate(self, error: ErrorCode) -> ErrorCode {
        match error {
            ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
            ErrorCode::TransactionAbortable if self == Self::Original => ErrorCode::InvalidTxnState,
            ErrorCode::ClusterAuthorizationFailed => ErrorCode::InvalidTxnState,
            // The coordinator has not heard of another partition of the request yet.
            ErrorCode::OperationNotAttempted => ErrorCode::CoordinatorLoadInProgress,
            error => error,
        }
    }

    /// Builds the Produce error for a failure to verify that the partition is part of the
    /// producer's transaction. The coordinator's temporary errors become `NOT_ENOUGH_REPLICAS`,
    /// which all producers retry.
    fn produce_error(self, error: ErrorCode) -> ProduceError {
        let explained = |code, message: String| ProduceError {
            message: Some(message.into()),
            ..ProduceError::of(code)
        };
        match error {
            ErrorCode::InvalidTxnState => {
                explained(error, "Partition was not added to the transaction".into())
            }
            ErrorCode::ConcurrentTransactions if self == Self::Implicit => ProduceError::of(error),
            ErrorCode::ConcurrentTransactions
            | ErrorCode::NetworkException
            | ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::NotCoordinator => explained(
                ErrorCode::NotEnoughReplicas,
                format!(
                    "Unable to verify the partition has been added to the transaction. Underlying error: {}",
                    error.name()
                ),
            ),
            _ => ProduceError::of(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::Uuid;
    use ottla_record::EndTxnMarker;

    use super::{Producer, TopicIdPartition, TxnEnd, Verifications};

    #[test]
    fn a_first_sequence_does_not_outlive_its_transaction() {
        let producer = Producer { id: 7, epoch: 3 };
        let [ended, other] = [0, 1].map(|partition| TopicIdPartition {
            topic_id: Uuid::from_u128(100),
            partition,
        });
        let first_sequences = [((producer, ended), 0), ((producer, other), 0)].into();
        let mut verifications = Verifications {
            first_sequences,
            ..Verifications::default()
        };
        let marker = EndTxnMarker {
            is_commit: true,
            coordinator_epoch: 0,
        };
        verifications.record_marker(
            ended,
            TxnEnd {
                producer_id: 7,
                producer_epoch: 3,
                marker,
                transaction_version: 0,
            },
        );

        assert_eq!(
            verifications
                .first_sequences
                .into_keys()
                .collect::<Vec<_>>(),
            [(producer, other)]
        );
    }
}
