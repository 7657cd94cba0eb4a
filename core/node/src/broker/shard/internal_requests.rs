//! A shard's requests to other machines: sends its coordinators' actions and routes all answers
//! back.
//!
//! A request to this node is a message and needs no socket. One to another broker goes through the
//! [`InterBrokerSender`]. Either way the response is [`ShardEvent::Answered`].

use ottla_base::ids::{ConnectionId, ShardId, TopicIdPartition, TopicPartition};
use ottla_base::tree::{BTreeMap, IntoTree as _};
use ottla_log::LogStore;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use ottla_protocol::{ErrorCode, Str};
use ottla_record::EndTxnMarker;

use super::Shard;
use super::replicas::address;
use super::shares::PendingStateRequest;
use crate::broker::fan_out::leader_of;
use crate::broker::inter_broker::{Call, CallQueues, InterBrokerSender, MarkerCall, ProduceCall};
use crate::broker::{Answer, Message, RequestContext, ShardEvent};
use crate::controller::{ControllerEvent, ControllerRequest};
use crate::coordinator::share::ShareKey;
use crate::coordinator::transaction::{Markers, TransactionRequest, TransactionResponse};
use crate::coordinator::{Action, Token};
use crate::machine::Cx;
use crate::partition::api::{DataRequest, MarkerPart, ProducePart, TxnEnd};

/// The token for a notification to a coordinator, which gets no response.
const UNANSWERED: Token = Token {
    connection: ConnectionId::BROKER,
    request: 0,
};

/// A shard's own requests to other shards, brokers or the controller that await a response, by
/// request number.
#[derive(Clone, Debug)]
pub(super) struct InternalRequests {
    shard: ShardId,
    open: BTreeMap<u64, InternalRequest>,
    next: u64,
}

/// A pending request that a shard made itself, such as for writing transaction markers, with what
/// is needed to handle its response. Transaction coordinators are identified by their partition of
/// `__transaction_state`.
#[derive(Clone, Debug)]
pub(super) enum InternalRequest {
    Markers {
        coordinator: i32,
        transactional_id: Str,
        round: u64,
        partitions: Vec<TopicPartition>,
    },
    ProducerId {
        coordinator: i32,
        transactional_id: Str,
    },
    Verification {
        producer_id: i64,
    },
    Persist(PendingStateRequest),
    SharePartition,
    DeadLetters(ShareKey),
    /// A read of this partition of `__remote_log_metadata`.
    RemoteMetadata(TopicIdPartition),
    /// A write to `__remote_log_metadata` for this tiering job.
    RemoteJob(u64),
    RemoteMetadataTopic,
    /// A fetch from this broker, for a replica's repair.
    Repair(TopicIdPartition, i32),
    /// A fetch from this broker, which tells how far its replica is compacted.
    CleanedOffset(TopicIdPartition, i32),
    /// A fetch from this broker, which tells where a leader epoch ends in its replica.
    EpochEnd(TopicIdPartition, i32),
}

/// The location of a partition's leader: a shard of this broker, another broker, or none because
/// the partition was deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Leader {
    Here(ShardId),
    Broker(i32),
    Deleted,
}

impl InternalRequests {
    /// Creates an empty tracker for the requests that `shard` makes on its own behalf.
    pub(crate) fn new(shard: ShardId) -> Self {
        Self {
            shard,
            open: BTreeMap::new(),
            next: 0,
        }
    }

    /// Registers an internal request. Returns the token that its response will carry.
    pub(crate) fn begin(&mut self, internal_request: InternalRequest) -> Token {
        self.next += 1;
        self.open.insert(self.next, internal_request);
        Token {
            connection: ConnectionId::of_shard(self.shard),
            request: self.next,
        }
    }
}

impl<S: LogStore> Shard<S> {
    /// Queues the request `call` for another broker. `calls` picks the queues for this type of
    /// request, and `token` identifies who awaits the response. An unknown broker address is
    /// answered at once with `COORDINATOR_NOT_AVAILABLE`.
    pub(super) fn queue_inter_broker_request<C: Call>(
        &mut self,
        cx: &mut Cx<'_, S>,
        broker: i32,
        token: Token,
        calls: impl FnOnce(&mut InterBrokerSender) -> &mut CallQueues<C>,
        call: C,
    ) {
        match address(
            &self.published.image,
            broker,
            &self.config.inter_broker_listener_name,
        ) {
            Some(target) => calls(&mut self.replicas.inter_broker).add(target, token, call),
            None => {
                cx.effects.tell(Message::answer(
                    token,
                    call.answer(Err(ErrorCode::CoordinatorNotAvailable)),
                ));
            }
        }
    }

    /// Produces a batch with `acks=all` to its partition's leader, which may be this broker or
    /// another. The response arrives as [`Answer::Produced`].
    pub(super) fn send_records(&mut self, cx: &mut Cx<'_, S>, token: Token, call: ProduceCall) {
        match leader_of(&self.published.image, &call.topic, call.index) {
            Some((partition, leader)) if leader == self.config.node_id => {
                let parts = vec![ProducePart {
                    index: 0,
                    partition,
                    records: call.records,
                    walk: None,
                }];
                let timeout_ms = ProduceCall::TIMEOUT_MS;
                let request = DataRequest::Produce {
                    version: 9,
                    acks: -1,
                    timeout_ms,
                    may_pass_on: false,
                    parts,
                };
                cx.effects.tell(Message::Shard(
                    self.config.shard_map.shard_of(partition, self.shards),
                    ShardEvent::Data { token, request },
                ));
            }
            found => {
                self.queue_inter_broker_request(
                    cx,
                    found.map_or(-1, |(_, leader)| leader),
                    token,
                    |sender| &mut sender.produces,
                    call,
                );
            }
        }
    }

    /// Asks the controller to create a topic on the shard's own behalf. The response comes back
    /// with `token`.
    pub(super) fn create_topic(&self, cx: &mut Cx<'_, S>, token: Token, topic: CreatableTopic) {
        let create = CreateTopicsRequest {
            topics: vec![topic],
            timeout_ms: ProduceCall::TIMEOUT_MS,
            validate_only: false,
        };
        cx.effects
            .tell(Message::Controller(ControllerEvent::Request {
                token,
                context: RequestContext::anonymous(
                    self.config.inter_broker_listener_name.as_str(),
                    "",
                ),
                request: Box::new(ControllerRequest::CreateTopics(create)),
                version: None,
            }));
    }

    /// Writes transaction markers, deletes old records or allocates a producer id, as a coordinator
    /// has requested. `from` is that coordinator's partition of its internal topic.
    pub(super) fn run_coordinator_action(
        &mut self,
        cx: &mut Cx<'_, S>,
        from: TopicIdPartition,
        action: Action,
    ) {
        match action {
            Action::WriteMarkers(markers) => self.send_markers(cx, from, &markers),
            Action::DeleteRecordsBelow(offset) => {
                // A failure is harmless: the next deletion covers these records too.
                _ = self
                    .partitions
                    .get_mut(&from)
                    .map(|log| log.delete_records(cx, offset));
                self.mark_changed(from);
            }
            Action::AllocateProducerId(transactional_id) => {
                cx.effects
                    .tell(Message::Controller(ControllerEvent::Request {
                        token: self.internal_requests.begin(InternalRequest::ProducerId {
                            coordinator: from.partition,
                            transactional_id,
                        }),
                        context: RequestContext::anonymous(
                            self.config.inter_broker_listener_name.as_str(),
                            "",
                        ),
                        request: Box::new(ControllerRequest::NextProducerId),
                        version: None,
                    }));
            }
        }
    }

    /// Sends a transaction's end markers to the leaders of its partitions, for the coordinator on
    /// partition `from`.
    fn send_markers(&mut self, cx: &mut Cx<'_, S>, from: TopicIdPartition, markers: &Markers) {
        let Some(log) = self.partitions.get(&from).filter(|log| log.is_leader()) else {
            return;
        };
        let end = TxnEnd {
            producer_id: markers.producer.id,
            producer_epoch: markers.producer.epoch,
            marker: EndTxnMarker {
                is_commit: markers.is_commit,
                coordinator_epoch: log.leader_epoch(),
            },
            transaction_version: i8::try_from(markers.version).unwrap_or(i8::MAX),
        };

        let mut by_leader: BTreeMap<Leader, (Vec<TopicPartition>, Vec<MarkerPart>)> =
            BTreeMap::new();
        for name in &markers.partitions {
            let found = leader_of(&self.published.image, &name.topic, name.partition);
            let leader = match found {
                Some((id, leader)) if leader == self.config.node_id => {
                    Leader::Here(self.config.shard_map.shard_of(id, self.shards))
                }
                Some((_, leader)) => Leader::Broker(leader),
                None => Leader::Deleted,
            };
            let (names, parts) = by_leader.entry(leader).or_default();
            parts.extend(found.map(|(partition, _)| MarkerPart {
                index: names.len(),
                partition,
                end,
            }));
            names.push(name.clone());
        }

        for (leader, (partitions, parts)) in by_leader {
            let token = self.internal_requests.begin(InternalRequest::Markers {
                coordinator: from.partition,
                transactional_id: markers.transactional_id.clone(),
                round: markers.round,
                partitions: partitions.clone(),
            });

            match leader {
                Leader::Here(shard) => {
                    let request = DataRequest::WriteTxnMarkers { parts };
                    cx.effects
                        .tell(Message::Shard(shard, ShardEvent::Data { token, request }));
                }
                Leader::Broker(broker) => {
                    self.queue_inter_broker_request(
                        cx,
                        broker,
                        token,
                        |sender| &mut sender.markers,
                        MarkerCall { end, partitions },
                    );
                }
                Leader::Deleted => {
                    cx.effects.tell(Message::answer(
                        token,
                        Answer::Marked(vec![ErrorCode::None; partitions.len()]),
                    ));
                }
            }
        }
    }

    /// Handles the response to a request that this shard made itself, such as for writing
    /// transaction markers. `number` identifies that request.
    pub(super) fn handle_internal_response(
        &mut self,
        cx: &mut Cx<'_, S>,
        number: u64,
        answer: Answer,
    ) {
        let Some(internal_request) = self.internal_requests.open.remove(&number) else {
            return;
        };
        match (internal_request, answer) {
            (
                InternalRequest::Markers {
                    coordinator,
                    transactional_id,
                    round,
                    partitions,
                },
                Answer::Marked(errors),
            ) => {
                let errors = partitions.into_iter().zip(errors).into_map();
                let news = TransactionRequest::Marked {
                    transactional_id,
                    round,
                    errors,
                };
                self.submit_to_coordinator(
                    cx,
                    |coordinators| &mut coordinators.transactions,
                    UNANSWERED,
                    coordinator,
                    news,
                );
            }
            (
                InternalRequest::ProducerId {
                    coordinator,
                    transactional_id,
                },
                Answer::ProducerId(producer_id),
            ) => {
                let news = TransactionRequest::Allocated {
                    transactional_id,
                    producer_id,
                };
                self.submit_to_coordinator(
                    cx,
                    |coordinators| &mut coordinators.transactions,
                    UNANSWERED,
                    coordinator,
                    news,
                );
            }
            (
                InternalRequest::Verification { producer_id },
                Answer::Transaction(TransactionResponse::Added(_, errors)),
            ) => {
                self.handle_verification_response(cx, producer_id, errors);
            }
            (InternalRequest::Persist(persisting), Answer::ShareState(response)) => {
                self.finish_state_attempt(cx, persisting, response);
            }
            (InternalRequest::SharePartition, Answer::ShareState(response)) => {
                self.handle_share_state_response(cx, number, response);
            }
            (InternalRequest::DeadLetters(key), Answer::Produced(error)) => {
                self.dead_letters_written(cx, &key, number, error);
            }
            (InternalRequest::DeadLetters(key), answer) => {
                self.dead_letter_topic_created(cx, &key, number, answer);
            }
            (InternalRequest::RemoteMetadata(id), answer) => {
                self.remote_metadata_answered(cx, id, answer);
            }
            (InternalRequest::RemoteJob(job), Answer::Produced(error)) => {
                self.handle_job_write(cx, job, error);
            }
            (InternalRequest::RemoteMetadataTopic, answer) => {
                self.metadata_topic_answered(cx, &answer);
            }
            (InternalRequest::Repair(id, broker), Answer::Peer(response)) => {
                self.handle_repair_fetch(cx, id, broker, response);
            }
            (InternalRequest::CleanedOffset(id, broker), Answer::Peer(response)) => {
                if let Some(partition) = self.partitions.get_mut(&id) {
                    partition.record_peer_cleaned_offset(
                        broker,
                        response.ok().map(|peer| peer.cleaned_offset),
                    );
                }
            }
            (InternalRequest::EpochEnd(id, broker), Answer::Peer(response)) => {
                self.handle_epoch_end(cx, id, broker, response);
            }
            (internal_request, answer) => {
                debug_assert!(false, "{internal_request:?} was answered with {answer:?}");
            }
        }
    }
}
