//! One file per API: each handler turns a request into a response, or into messages whose results
//! it waits for.

mod acls;
mod alter_configs;
mod alter_replica_log_dirs;
pub(crate) mod api_versions;
mod delegation_tokens;
mod delete_records;
mod describe_client_quotas;
mod describe_cluster;
mod describe_configs;
mod describe_log_dirs;
mod describe_producers;
mod describe_topic_partitions;
mod describe_user_scram_credentials;
mod ensemble;
pub(crate) mod fetch;
mod find_coordinator;
mod forward;
mod group;
mod group_describe;
mod group_heartbeat;
mod group_offsets;
mod health;
mod list_config_resources;
mod list_offsets;
pub(super) mod metadata;
mod offset_for_leader_epoch;
mod old_consumers;
mod partial_answer;
mod produce;
mod quorum;
mod sasl;
mod share;
mod telemetry;
mod transaction;
mod txn_offset_commit;
mod write_txn_markers;

use std::sync::Arc;

use bytes::Bytes;
use ottla_base::ids::{ConnectionId, ShardId, TopicIdPartition};
use ottla_base::time::Instant;
use ottla_log::LogStore;
use ottla_protocol::ApiKey;
use ottla_protocol::messages::DescribeConfigsRequest;

use super::Answer;
use super::api::Supported;
use super::fetch_sessions::{FetchSessions, Unanswered};
use super::loggers::Levels;
use super::request::Request;
use super::telemetry::Telemetry;
use crate::config::BrokerConfig;
use crate::controller::ControllerResponse;
use crate::coordinator::Token;
use crate::coordinator::group::{GroupKind, GroupResponse};
use crate::machine::{Cx, Frame};
use crate::metadata::{MetadataImage, Published};
use crate::partition::api::DataResponse;

/// The state of the node and the connection that a handler may use.
#[derive(Debug)]
pub(crate) struct Env<'a, 'b, S: LogStore> {
    /// Clocks, storage, effects.
    pub cx: &'a mut Cx<'b, S>,
    /// The connection that the request came on.
    pub connection: ConnectionId,
    /// The broker's configuration.
    pub config: &'a Arc<BrokerConfig>,
    /// The newest committed metadata.
    pub published: &'a Arc<Published>,
    /// The APIs served on the listener.
    pub apis: &'static [Supported],
    /// The number of shards of this node.
    pub shards: u16,
    /// Whether the client has sent Metadata or DescribeTopicPartitions on this connection.
    pub(crate) has_named_leaders: bool,
    /// The fetch sessions of this connection.
    pub sessions: &'a mut FetchSessions,
    /// The connection's client telemetry and software name.
    pub telemetry: &'a mut Telemetry,
}

/// The result of a handler: a response, no response, or a wait.
#[derive(Debug)]
pub(crate) enum Outcome<S: LogStore> {
    /// A response to send.
    Reply(Frame<S::Slice>),
    /// A response to another broker, which is exempt from quotas.
    Exempt(Frame<S::Slice>),
    /// A controller's response, with the throttle time that it imposes, in ms.
    Throttled(Frame<S::Slice>, i32),
    /// A Fetch response that a quota may withhold, with the state that rolls its session back.
    Fetched(Frame<S::Slice>, Unanswered),
    /// No response, as for Produce with acks=0.
    Silent,
    /// A wait for other machines, or for a deadline.
    Wait(Box<Pending<S>>),
}

/// The state of a client's request while it waits for another part of the node, such as a shard or
/// the controller.
#[derive(Clone, Debug)]
pub(crate) enum Pending<S: LogStore> {
    /// A Produce that waits for shards to append.
    Produce(produce::PendingProduce),
    /// A Fetch that waits for bytes to become readable, or to be read.
    Fetch(fetch::PendingFetch<S>),
    /// A ListOffsets that waits for shards to look up offsets.
    ListOffsets(list_offsets::PendingOffsets),
    /// An OffsetForLeaderEpoch that waits for shards to look up epochs.
    OffsetForLeaderEpoch(offset_for_leader_epoch::PendingEpochs),
    /// A DeleteRecords that waits for shards to move log start offsets.
    DeleteRecords(delete_records::PendingDeletions),
    /// A WriteTxnMarkers that waits for shards to append markers.
    WriteTxnMarkers(write_txn_markers::PendingMarkers),
    /// A DescribeProducers that waits for shards to list producers.
    DescribeProducers(describe_producers::PendingProducers),
    /// A DescribeLogDirs that waits for shards to list their logs.
    DescribeLogDirs(describe_log_dirs::PendingLogDirs),
    /// An AlterReplicaLogDirs that waits for shards to start moving replicas.
    AlterReplicaLogDirs(alter_replica_log_dirs::PendingMoves),
    /// A request that waits for the controller, the quorum or the ZooKeeper machine.
    Controller,
    /// A configuration change that is partly decided here, and waits for the controller for the
    /// rest.
    AlterConfigs(alter_configs::PendingAlterations),
    /// A DescribeConfigs that waits for the logger levels or the table of producers.
    DescribeConfigs(DescribeConfigsRequest),
    RemoteBytes(describe_configs::PendingRemoteBytes),
    Health(health::PendingHealth),
    /// A request that waits for group coordinators.
    Group(group::PendingGroupAnswer),
    /// A share group's request that waits for shards or coordinators.
    Share(Box<share::Waiting<S>>),
    /// A request that waits for transaction coordinators.
    Transaction(transaction::Gathered),
    /// A TxnOffsetCommit that waits for the transaction coordinator, and then the group
    /// coordinator.
    TxnOffsetCommit(group_offsets::PendingCommit),
    /// A description of consumer, share or streams groups that waits for their coordinators.
    GroupDescribe(group_describe::PendingDescriptions),
    /// A StreamsGroupHeartbeat that waits for the controller to create internal topics.
    InternalTopics(group_heartbeat::PendingHeartbeat),
    /// A Metadata request that waits for new leaders after a broker was lost.
    Metadata(metadata::PendingMetadata),
}

/// An event that resumes a waiting request.
#[derive(Debug)]
pub(crate) enum Resume<S: LogStore> {
    /// A shard's response.
    Shard(ShardId, DataResponse<S>),
    /// A report of the watches that an earlier Fetch has left.
    Reported(fetch::Report),
    /// A group coordinator's response.
    Group(GroupResponse),
    /// A response from a transaction or share coordinator, or from a share partition.
    Answer(Answer),
    /// The controller's response.
    Controller(ControllerResponse),
    /// The ZooKeeper machine's response to another server of its ensemble.
    ZooKeeper(Option<Bytes>),
    /// The current log levels.
    Levels(Levels),
    /// The clients that have written on this node.
    Producers(crate::metrics::producers::ProducerMeters),
    /// There is new metadata.
    Metadata,
    /// Another request of the client is queued behind this one, which should stop waiting.
    Hurry,
    /// The deadline that [`Pending::deadline`] gave has passed.
    Deadline,
}

/// A handler's outcome, or a reason to close the connection.
pub(crate) type Handled<S> = Result<Outcome<S>, String>;

impl<S: LogStore> Pending<S> {
    /// Returns the time at which the request must be resumed even without a response, if any.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        match self {
            Self::Fetch(partial) => partial.deadline(),
            Self::Share(waiting) => waiting.deadline(),
            Self::Metadata(partial) => Some(partial.until),
            Self::InternalTopics(partial) => Some(partial.until),
            _ => None,
        }
    }
}

impl<S: LogStore> Env<'_, '_, S> {
    /// Returns which of this broker's shards serves the partition. Each shard is a state machine
    /// that owns a subset of the partitions.
    fn shard_of(&self, id: TopicIdPartition) -> ShardId {
        self.config.shard_map.shard_of(id, self.shards)
    }

    /// Returns the newest committed metadata image.
    pub(crate) fn image(&self) -> &MetadataImage {
        &self.published.image
    }

    /// Returns the token by which the node's other state machines, such as shards, address their
    /// responses to this request.
    pub(crate) fn token(&self, request: &Request) -> Token {
        Token {
            connection: self.connection,
            request: request.id,
        }
    }

    /// Derives a random seed from the connection's and the request's ids, for the choices made
    /// while handling the request.
    pub(crate) fn seed(&self, request: &Request) -> u64 {
        self.connection.0.rotate_left(32) ^ request.id
    }
}

/// Passes a request to the handler of its API.
pub(crate) fn handle<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    body: Bytes,
) -> Handled<S> {
    let is_controller = env.config.is_controller_listener(&request.context.listener);
    match request.api {
        ApiKey::Fetch if is_controller => quorum::handle(env, request, body),
        ApiKey::DescribeQuorum
        | ApiKey::Vote
        | ApiKey::BeginQuorumEpoch
        | ApiKey::EndQuorumEpoch
        | ApiKey::FetchSnapshot
        | ApiKey::AddRaftVoter
        | ApiKey::RemoveRaftVoter
        | ApiKey::UpdateRaftVoter => quorum::handle(env, request, body),
        ApiKey::Envelope => ensemble::handle(env, request, body),
        ApiKey::Produce => produce::handle(env, request, body),
        ApiKey::Fetch => fetch::handle(env, request, body),
        ApiKey::ListOffsets => list_offsets::handle(env, request, body),
        ApiKey::Metadata => metadata::handle(env, request, body),
        ApiKey::FindCoordinator => find_coordinator::handle(env, request, body),
        ApiKey::ApiVersions => api_versions::handle(env, request, body),
        ApiKey::DeleteRecords => delete_records::handle(env, request, body),
        ApiKey::OffsetForLeaderEpoch => offset_for_leader_epoch::handle(env, request, body),
        ApiKey::WriteTxnMarkers => write_txn_markers::handle(env, request, body),
        ApiKey::InitProducerId
        | ApiKey::AddPartitionsToTxn
        | ApiKey::AddOffsetsToTxn
        | ApiKey::EndTxn
        | ApiKey::DescribeTransactions
        | ApiKey::ListTransactions => transaction::handle(env, request, body),
        ApiKey::ShareFetch
        | ApiKey::ShareAcknowledge
        | ApiKey::InitializeShareGroupState
        | ApiKey::ReadShareGroupState
        | ApiKey::WriteShareGroupState
        | ApiKey::DeleteShareGroupState
        | ApiKey::ReadShareGroupStateSummary
        | ApiKey::DescribeShareGroupOffsets
        | ApiKey::AlterShareGroupOffsets
        | ApiKey::DeleteShareGroupOffsets => share::handle(env, request, body),
        ApiKey::DeleteGroups => share::delete_groups(env, request, body),
        ApiKey::TxnOffsetCommit => txn_offset_commit::handle(env, request, body),
        ApiKey::DescribeProducers => describe_producers::handle(env, request, body),
        ApiKey::AlterReplicaLogDirs => alter_replica_log_dirs::handle(env, request, body),
        ApiKey::DescribeLogDirs => describe_log_dirs::handle(env, request, body),
        ApiKey::ListConfigResources => list_config_resources::handle(env, request, body),
        ApiKey::DescribeConfigs => describe_configs::handle(env, request, body),
        ApiKey::IncrementalAlterConfigs => alter_configs::handle(env, request, body),
        ApiKey::AlterConfigs => alter_configs::handle_all(env, request, body),
        ApiKey::GetTelemetrySubscriptions => telemetry::subscriptions(env, request, body),
        ApiKey::PushTelemetry => telemetry::push(env, request, body),
        ApiKey::DescribeCluster => describe_cluster::handle(env, request, body),
        ApiKey::DescribeTopicPartitions => describe_topic_partitions::handle(env, request, body),
        ApiKey::DescribeClientQuotas => describe_client_quotas::handle(env, request, body),
        ApiKey::DescribeUserScramCredentials => {
            describe_user_scram_credentials::handle(env, request, body)
        }
        ApiKey::JoinGroup
        | ApiKey::SyncGroup
        | ApiKey::Heartbeat
        | ApiKey::LeaveGroup
        | ApiKey::OffsetCommit
        | ApiKey::OffsetFetch
        | ApiKey::DescribeGroups
        | ApiKey::ListGroups
        | ApiKey::OffsetDelete => group::handle(env, request, body),
        ApiKey::ConsumerGroupHeartbeat => {
            group_heartbeat::handle(env, request, body, GroupKind::Consumer)
        }
        ApiKey::ShareGroupHeartbeat => {
            group_heartbeat::handle(env, request, body, GroupKind::Share)
        }
        ApiKey::StreamsGroupHeartbeat => {
            group_heartbeat::handle(env, request, body, GroupKind::Streams)
        }
        ApiKey::ConsumerGroupDescribe => {
            group_describe::handle(env, request, body, GroupKind::Consumer)
        }
        ApiKey::ShareGroupDescribe => group_describe::handle(env, request, body, GroupKind::Share),
        ApiKey::StreamsGroupDescribe => {
            group_describe::handle(env, request, body, GroupKind::Streams)
        }
        ApiKey::StreamsGroupTopologyDescriptionUpdate => {
            group_heartbeat::refuse_description(env, request, body)
        }
        ApiKey::SaslHandshake | ApiKey::SaslAuthenticate => sasl::handle(request, body),
        ApiKey::DescribeAcls | ApiKey::CreateAcls | ApiKey::DeleteAcls => {
            acls::handle(request, body)
        }
        ApiKey::CreateDelegationToken
        | ApiKey::RenewDelegationToken
        | ApiKey::ExpireDelegationToken
        | ApiKey::DescribeDelegationToken => delegation_tokens::handle(env, request, body),
        _ => forward::handle(env, request, body),
    }
}

/// Passes an event to the handler of a waiting request.
pub(crate) fn resume<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    pending: Pending<S>,
    event: Resume<S>,
) -> Handled<S> {
    match (pending, event) {
        (Pending::Produce(partial), Resume::Shard(_, DataResponse::Produced(parts))) => {
            partial.count(env, request, &parts);
            produce::resume(env, request, partial, parts)
        }
        (Pending::Share(waiting), event) => share::resume(env, request, *waiting, event),
        (Pending::Fetch(partial), event) => fetch::resume(env, request, partial, event),
        (Pending::ListOffsets(partial), Resume::Shard(_, DataResponse::Offsets(parts))) => {
            Ok(list_offsets::resume(request, partial, parts))
        }
        (Pending::ListOffsets(partial), Resume::Shard(_, DataResponse::OffsetsBefore(parts))) => {
            Ok(list_offsets::resume_v0(request, partial, parts))
        }
        (
            Pending::OffsetForLeaderEpoch(partial),
            Resume::Shard(_, DataResponse::EpochEnds(parts)),
        ) => Ok(offset_for_leader_epoch::resume(request, partial, parts)),
        (Pending::DeleteRecords(partial), Resume::Shard(_, DataResponse::Deleted(parts))) => {
            Ok(delete_records::resume(request, partial, parts))
        }
        (Pending::WriteTxnMarkers(partial), Resume::Shard(_, DataResponse::Marked(parts))) => {
            Ok(write_txn_markers::resume(request, partial, parts))
        }
        (Pending::Transaction(gathered), Resume::Answer(Answer::Transaction(answer))) => {
            transaction::resume(env, request, gathered, answer)
        }
        (Pending::TxnOffsetCommit(partial), Resume::Group(response)) => {
            Ok(txn_offset_commit::finish(request, partial, response))
        }
        (Pending::DescribeProducers(partial), Resume::Shard(_, DataResponse::Producers(parts))) => {
            Ok(describe_producers::resume(request, partial, parts))
        }
        (Pending::DescribeLogDirs(partial), Resume::Shard(_, DataResponse::Logs(logs))) => {
            Ok(describe_log_dirs::resume(env, request, partial, logs))
        }
        (Pending::AlterReplicaLogDirs(partial), Resume::Shard(_, DataResponse::Moving(parts))) => {
            Ok(alter_replica_log_dirs::resume(request, partial, parts))
        }
        (Pending::Controller, Resume::Controller(ControllerResponse::Quorum(response))) => {
            quorum::resume(request, response)
        }
        (Pending::Controller, Resume::Controller(response)) => forward::resume(request, response),
        (Pending::Controller, Resume::ZooKeeper(answer)) => Ok(ensemble::resume(request, answer)),
        (Pending::AlterConfigs(partial), Resume::Controller(response)) => {
            alter_configs::resume(request, partial, response)
        }
        (Pending::Health(partial), Resume::Shard(_, DataResponse::Logs(logs))) => {
            Ok(health::resume(env, request, partial, logs))
        }
        (Pending::RemoteBytes(partial), Resume::Shard(_, DataResponse::Logs(logs))) => Ok(
            describe_configs::collect_remote_bytes(env, request, partial, logs),
        ),
        (Pending::DescribeConfigs(asked), Resume::Producers(meters)) => Ok(
            describe_configs::describe_producer_metrics(env, request, asked, &meters),
        ),
        (Pending::DescribeConfigs(asked), Resume::Levels(levels)) => {
            Ok(describe_configs::answer(env, request, &asked, &levels))
        }
        (Pending::Metadata(partial), Resume::Metadata | Resume::Deadline) => {
            metadata::handle(env, request, partial.asked)
        }
        (Pending::Metadata(partial), Resume::Hurry) => {
            metadata::answer(env, request, partial.asked, false)
        }
        (Pending::Group(partial), Resume::Group(response)) => {
            group::resume(env, request, partial, response)
        }
        (
            Pending::GroupDescribe(partial),
            Resume::Group(GroupResponse::DescribeModernGroups(found)),
        ) => Ok(group_describe::resume(env, request, partial, found)),
        (
            Pending::InternalTopics(partial),
            Resume::Controller(ControllerResponse::CreateTopics(created)),
        ) => Ok(group_heartbeat::resume(request, partial, &created)),
        (Pending::InternalTopics(partial), Resume::Controller(_) | Resume::Deadline) => Ok(
            group_heartbeat::resume(request, partial, &Default::default()),
        ),
        // An event that the request does not wait for, such as a late response, is ignored.
        (pending, _) => Ok(Outcome::Wait(Box::new(pending))),
    }
}
