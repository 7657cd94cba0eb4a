//! The requests of a transactional producer to its coordinators, and their responses.

use ottla_base::ids::TopicPartition;
use ottla_base::ids::grouped;
use ottla_base::time::Instant;
use ottla_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use ottla_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use ottla_protocol::messages::{
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse, ApiVersionsResponse, EndTxnRequest, EndTxnResponse,
    FindCoordinatorRequest, FindCoordinatorResponse, InitProducerIdRequest, InitProducerIdResponse,
    TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};
use ottla_protocol::{ErrorCode, Response, Str};

use super::{
    DeliveryError, GroupOffsets, Producer, ProducerIdState, TransactionOutcome, Transactions,
};
use crate::Destination;
use crate::network::{Failure, Reply, RequestId, Target, introduction};

/// The pause after CONCURRENT_TRANSACTIONS: markers take less than `retry.backoff.ms`.
const CONCURRENT_BACKOFF_MS: i64 = 20;

/// A request of the transaction protocol, due or in flight.
#[derive(Clone, Debug)]
pub(super) enum TransactionRequest {
    Features,
    /// The coordinator of a group, or else of the transactional id.
    Coordinator(Option<Str>),
    Epoch,
    AddPartitions(Vec<TopicPartition>),
    AddGroup(Str),
    Offsets(GroupOffsets),
    End {
        is_commit: bool,
    },
}

impl Producer {
    /// Sends the next request that the transaction needs.
    pub(in crate::producer) fn drive_transaction(&mut self, now: Instant) {
        self.abort_unsent();
        let Some(mut transactions) = self.transactions.take() else {
            return;
        };
        transactions.retry_at = transactions.retry_at.filter(|at| *at > now);

        if transactions.is_implicit == Some(true)
            && let Some(open) = transactions.open.as_mut()
        {
            let waiting = self
                .queues
                .iter()
                .filter(|(_, queue)| !queue.batches.is_empty());
            open.added.extend(waiting.map(|(place, _)| place.clone()));
            open.added_groups
                .extend(open.offsets.iter().map(|offsets| offsets.group_id.clone()));
        }

        if transactions.asked.is_none()
            && transactions.retry_at.is_none()
            && transactions.fatal.is_none()
            && self.session.is_ready()
        {
            transactions.asked = self.next_request(&mut transactions).and_then(|asked| {
                Some((
                    self.send_transaction_request(now, &transactions, &asked)?,
                    asked,
                ))
            });
        }
        self.transactions = Some(transactions);
    }

    /// Chooses the next request of the transaction protocol, if one is due. An empty transaction
    /// needs no EndTxn, so it is closed here without a request.
    fn next_request(&self, transactions: &mut Transactions) -> Option<TransactionRequest> {
        if transactions.is_implicit.is_none() {
            return Some(TransactionRequest::Features);
        }
        if transactions.coordinator.is_none() {
            return Some(TransactionRequest::Coordinator(None));
        }
        if transactions.needs_epoch {
            return Some(TransactionRequest::Epoch);
        }

        let open = transactions.open.as_ref()?;
        let new = self
            .queues
            .iter()
            .filter(|(place, queue)| !queue.batches.is_empty() && !open.added.contains(place));
        let new: Vec<_> = new.map(|(place, _)| place.clone()).collect();
        if !new.is_empty() {
            return Some(TransactionRequest::AddPartitions(new));
        }

        if let Some(offsets @ GroupOffsets { group_id, .. }) = open.offsets.last() {
            return Some(match &transactions.group_coordinator {
                _ if !open.added_groups.contains(group_id) => {
                    TransactionRequest::AddGroup(group_id.clone())
                }
                Some((group, _)) if group == group_id => {
                    TransactionRequest::Offsets(offsets.clone())
                }
                _ => TransactionRequest::Coordinator(Some(group_id.clone())),
            });
        }

        if open.commits.is_none() || !self.is_idle() {
            return None;
        }
        if open.added.is_empty() && open.added_groups.is_empty() {
            transactions.finish_transaction();
            return self.next_request(transactions);
        }

        Some(TransactionRequest::End {
            is_commit: !open.must_abort(),
        })
    }

    /// Sends one request of the transaction protocol, such as InitProducerId or AddPartitionsToTxn,
    /// and returns its id. Returns `None` if the broker or coordinator to send it to is unknown.
    fn send_transaction_request(
        &mut self,
        now: Instant,
        transactions: &Transactions,
        asked: &TransactionRequest,
    ) -> Option<RequestId> {
        let (producer_id, producer_epoch) = match self.identity {
            ProducerIdState::Known { producer_id, epoch } => (producer_id, epoch),
            _ => (-1, -1),
        };
        let session = &mut self.session;
        let transactional_id = transactions.config.transactional_id.clone();
        let coordinator = transactions
            .coordinator
            .clone()
            .map(Destination::Coordinator);

        // The version of these two APIs tells the broker which protocol the producer follows.
        let by_protocol = if transactions.is_implicit == Some(true) {
            (5, 5)
        } else {
            (0, 4)
        };
        match asked {
            TransactionRequest::Features => {
                session.send(now, &Destination::Any, (0, 4), introduction())
            }
            TransactionRequest::Coordinator(group) => {
                let key_type = i8::from(group.is_none());
                let key = group.clone().unwrap_or(transactional_id);
                session.send(
                    now,
                    &Destination::Any,
                    (1, 3),
                    FindCoordinatorRequest {
                        key,
                        key_type,
                        ..Default::default()
                    },
                )
            }
            TransactionRequest::Epoch => {
                let request = InitProducerIdRequest {
                    transactional_id: Some(transactional_id),
                    transaction_timeout_ms: transactions.config.timeout_ms,
                    producer_id,
                    producer_epoch,
                    ..Default::default()
                };
                session.send(
                    now,
                    &coordinator?,
                    (if producer_id < 0 { 0 } else { 3 }, 5),
                    request,
                )
            }
            TransactionRequest::AddPartitions(places) => {
                let topics = ottla_base::ids::by_topic(places);
                let request = AddPartitionsToTxnRequest {
                    v3_and_below_transactional_id: transactional_id,
                    v3_and_below_producer_id: producer_id,
                    v3_and_below_producer_epoch: producer_epoch,
                    v3_and_below_topics: topics
                        .map(|(name, partitions)| AddPartitionsToTxnTopic { name, partitions })
                        .collect(),
                    ..Default::default()
                };
                session.send(now, &coordinator?, (0, 3), request)
            }
            TransactionRequest::AddGroup(group) => {
                let request = AddOffsetsToTxnRequest {
                    transactional_id,
                    producer_id,
                    producer_epoch,
                    group_id: group.clone(),
                };
                session.send(now, &coordinator?, (0, 4), request)
            }
            TransactionRequest::Offsets(offsets) => {
                let request = TxnOffsetCommitRequest {
                    transactional_id,
                    producer_id,
                    producer_epoch,
                    ..offset_commit_request(offsets)
                };
                session.send(
                    now,
                    &Destination::Coordinator(transactions.group_coordinator.clone()?.1),
                    by_protocol,
                    request,
                )
            }
            TransactionRequest::End { is_commit } => {
                let request = EndTxnRequest {
                    transactional_id,
                    producer_id,
                    producer_epoch,
                    committed: *is_commit,
                };
                session.send(now, &coordinator?, by_protocol, request)
            }
        }
    }

    /// Handles a broker's reply to the producer's pending transactional request, such as EndTxn.
    /// Returns false if the reply belongs to some other request.
    pub(in crate::producer) fn take_transaction_reply(
        &mut self,
        now: Instant,
        reply: &Reply,
    ) -> bool {
        let Some(transactions) = &mut self.transactions else {
            return false;
        };
        let Some((_, asked)) = transactions.asked.take_if(|(id, _)| *id == reply.id) else {
            return false;
        };
        match transactions.handle_response(&asked, reply) {
            Ok(None) => {}
            Ok(Some(identity)) => self.adopt_identity(identity),
            Err(ErrorCode::ConcurrentTransactions) => {
                transactions.retry_at = Some(now.plus_ms(CONCURRENT_BACKOFF_MS));
            }
            Err(error) => {
                transactions.retry_at = Some(now.plus_ms(self.config.session.retry_backoff_ms));
                transactions.handle_error(now, &asked, error);
                self.session.refresh_after_backoff(now);
            }
        }
        true
    }
}

impl Transactions {
    /// Applies a coordinator's response. Returns the producer's new id and epoch, if it has them.
    fn handle_response(
        &mut self,
        asked: &TransactionRequest,
        reply: &Reply,
    ) -> Result<Option<ProducerIdState>, ErrorCode> {
        let known = |producer_id, epoch| {
            Ok((producer_id >= 0).then_some(ProducerIdState::Known { producer_id, epoch }))
        };
        match (asked, &mut self.open) {
            (TransactionRequest::Features, _) => {
                let features = decode::<ApiVersionsResponse>(reply)?.finalized_features;
                self.is_implicit = Some(features.iter().any(|feature| {
                    *feature.name == *"transaction.version" && feature.max_version_level >= 2
                }));
            }
            (TransactionRequest::Coordinator(group), _) => {
                let answer: FindCoordinatorResponse = decode(reply)?;
                check_error_codes([answer.error_code])?;
                let target = Target {
                    host: answer.host.detached(),
                    port: answer.port.try_into().unwrap_or(0),
                };
                match group {
                    Some(group) => self.group_coordinator = Some((group.clone(), target)),
                    None => self.coordinator = Some(target),
                }
            }
            (TransactionRequest::Epoch, _) => {
                let answer: InitProducerIdResponse = decode(reply)?;
                check_error_codes([answer.error_code])?;
                self.needs_epoch = false;
                return known(answer.producer_id, answer.producer_epoch);
            }
            (_, None) => {}
            (TransactionRequest::AddPartitions(places), Some(open)) => {
                let topics =
                    decode::<AddPartitionsToTxnResponse>(reply)?.results_by_topic_v3_and_below;
                check_error_codes(
                    topics
                        .iter()
                        .flat_map(|topic| &topic.results_by_partition)
                        .map(|partition| partition.partition_error_code),
                )?;
                open.added.extend(places.iter().cloned());
            }
            (TransactionRequest::AddGroup(group), Some(open)) => {
                check_error_codes([decode::<AddOffsetsToTxnResponse>(reply)?.error_code])?;
                open.added_groups.insert(group.clone());
            }
            (TransactionRequest::Offsets(_), Some(open)) => {
                let topics = decode::<TxnOffsetCommitResponse>(reply)?.topics;
                check_error_codes(
                    topics
                        .iter()
                        .flat_map(|topic| &topic.partitions)
                        .map(|partition| partition.error_code),
                )?;
                open.offsets.pop();
            }
            (TransactionRequest::End { .. }, Some(_)) => {
                let answer: EndTxnResponse = decode(reply)?;
                check_error_codes([answer.error_code])?;
                self.finish_transaction();
                return known(answer.producer_id, answer.producer_epoch);
            }
        }
        Ok(None)
    }

    /// Handles a request's error, which may be retriable, abort the transaction or be fatal to the
    /// producer.
    fn handle_error(&mut self, now: Instant, asked: &TransactionRequest, error: ErrorCode) {
        let is_lost = error == ErrorCode::NetworkException;
        if is_lost
            || matches!(
                error,
                ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable
            )
        {
            self.coordinator = None;
            self.group_coordinator = None;
        }

        match &mut self.open {
            // Unlike records, offsets have no delivery time-out, and a deleted topic never returns.
            Some(open)
                if error == ErrorCode::UnknownTopicOrPartition
                    && matches!(asked, TransactionRequest::Offsets(_)) =>
            {
                let deadline = open
                    .unknown_since
                    .get_or_insert(now)
                    .plus_ms(self.config.timeout_ms.into());
                if deadline <= now {
                    open.fail(&DeliveryError::Refused(error));
                }
            }
            // Offsets have no sequence: a late copy would be committed with the next transaction.
            Some(open) if error.is_retriable() => {
                open.has_strays |= is_lost && matches!(asked, TransactionRequest::Offsets(_));
            }
            Some(open) => open.fail(&DeliveryError::Refused(error)),
            None => {}
        }

        let is_abortable = matches!(
            asked,
            TransactionRequest::AddPartitions(_)
                | TransactionRequest::AddGroup(_)
                | TransactionRequest::Offsets(_)
                | TransactionRequest::Coordinator(Some(_))
        );
        if !error.is_retriable() && !is_abortable {
            self.fatal = Some(error);
        }
    }

    /// Records the open transaction as committed or aborted. If a request that the producer gave up
    /// on may still reach a broker, a new producer epoch keeps it out of the next transaction.
    fn finish_transaction(&mut self) {
        let Some(open) = self.open.take() else { return };
        self.needs_epoch = open.has_strays && self.is_implicit != Some(true);
        self.last = Some(if open.must_abort() {
            TransactionOutcome::Aborted(open.failure)
        } else {
            TransactionOutcome::Committed
        });
    }
}

/// Builds the TxnOffsetCommit request for `offsets`. The caller must fill in the transactional id,
/// producer id and epoch.
fn offset_commit_request(offsets: &GroupOffsets) -> TxnOffsetCommitRequest {
    let partitions = offsets
        .offsets
        .iter()
        .enumerate()
        .map(|(index, (at, offset))| {
            let committed_metadata = Some(offsets.metadata.get(index).cloned().unwrap_or_default());
            let partition_index = at.partition;
            let committed_offset = *offset;
            (
                at.topic.clone(),
                TxnOffsetCommitRequestPartition {
                    partition_index,
                    committed_offset,
                    committed_metadata,
                    committed_leader_epoch: offsets.leader_epochs.get(index).copied().unwrap_or(-1),
                },
            )
        });

    let (member_id, generation_id) = offsets.member.clone().unwrap_or((Str::default(), -1));
    TxnOffsetCommitRequest {
        group_id: offsets.group_id.clone(),
        generation_id,
        member_id,
        topics: grouped(partitions)
            .map(|(name, partitions)| TxnOffsetCommitRequestTopic {
                name,
                partitions,
                ..Default::default()
            })
            .collect(),
        ..Default::default()
    }
}

/// Decodes a reply's response. Any failure other than an unsupported version becomes
/// `NetworkException`.
fn decode<R: Response>(reply: &Reply) -> Result<R, ErrorCode> {
    reply.decode().map_err(|failure| match failure {
        Failure::UnsupportedVersion { .. } => ErrorCode::UnsupportedVersion,
        _ => ErrorCode::NetworkException,
    })
}

/// Fails with the first error among `codes`, ignoring `OperationNotAttempted`, which only follows
/// from another error.
fn check_error_codes(codes: impl IntoIterator<Item = i16>) -> Result<(), ErrorCode> {
    let mut errors = codes.into_iter().map(ErrorCode::of);
    errors
        .find(|error| !matches!(error, ErrorCode::None | ErrorCode::OperationNotAttempted))
        .map_or(Ok(()), Err)
}
