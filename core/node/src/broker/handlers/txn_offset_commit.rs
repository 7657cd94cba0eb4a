//! TxnOffsetCommit: an OffsetCommit whose records are part of a transaction (KIP-98, KIP-447).

use bytes::Bytes;
use ottla_log::LogStore;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use ottla_protocol::messages::{
    OffsetCommitRequest, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};

use super::group_offsets::PendingCommit;
use super::{Env, Handled, Outcome, Pending};
use crate::broker::cluster_view::OFFSETS_TOPIC;
use crate::broker::request::Request;
use crate::broker::shard::{Content, Dialect, TransactionalWrite};
use crate::broker::{Message, ShardEvent, internal_topics};
use crate::coordinator::Producer;
use crate::coordinator::group::{GroupRequest, GroupResponse};

/// The first version whose clients retry COORDINATOR_LOAD_IN_PROGRESS.
const LOADING_VERSION: i16 = 2;
/// The first version whose clients know TRANSACTION_ABORTABLE.
const ABORTABLE_VERSION: i16 = 4;
/// The first version that names topics by id (KIP-1319).
const TOPIC_ID_VERSION: i16 = 6;

/// Handles a TxnOffsetCommit request by passing it to the shard of the group's coordinator.
pub(crate) fn handle<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    body: Bytes,
) -> Handled<S> {
    let asked: TxnOffsetCommitRequest = request.decode(body)?;
    let producer = Producer {
        id: asked.producer_id,
        epoch: asked.producer_epoch,
    };
    let transactional_id = asked.transactional_id.clone();
    let mut commit = as_commit(asked);
    let partial =
        PendingCommit::without_unknown(env, request.version >= TOPIC_ID_VERSION, &mut commit);
    let coordinator =
        match internal_topics::coordinator(env.image(), OFFSETS_TOPIC, &commit.group_id) {
            _ if commit.topics.is_empty() => Err(ErrorCode::None),
            _ if commit.group_id.is_empty() => Err(ErrorCode::InvalidGroupId),
            Some((id, leader)) if leader == env.config.node_id => Ok(id),
            _ => Err(ErrorCode::NotCoordinator),
        };

    let commit = GroupRequest::TxnOffsetCommit {
        version: request.version,
        producer,
        request: commit,
    };
    let id = match coordinator {
        Ok(id) => id,
        Err(error) => return Ok(finish(request, partial, commit.refusal(error))),
    };
    let write = TransactionalWrite {
        token: env.token(request),
        transactional_id,
        producer,
        dialect: Dialect::of(request.version, ABORTABLE_VERSION),
        content: Content::Offsets(id, commit),
    };

    env.cx.effects.tell(Message::Shard(
        env.shard_of(id),
        ShardEvent::Transactional(Box::new(write)),
    ));
    Ok(Outcome::Wait(Box::new(Pending::TxnOffsetCommit(partial))))
}

/// Converts a TxnOffsetCommit request into an OffsetCommit request with the same group, member and
/// offsets.
fn as_commit(asked: TxnOffsetCommitRequest) -> OffsetCommitRequest {
    let topics = asked.topics.into_iter().map(|topic| {
        let partitions =
            topic
                .partitions
                .into_iter()
                .map(|partition| OffsetCommitRequestPartition {
                    partition_index: partition.partition_index,
                    committed_offset: partition.committed_offset,
                    committed_leader_epoch: partition.committed_leader_epoch,
                    committed_metadata: partition.committed_metadata,
                    ..Default::default()
                });
        OffsetCommitRequestTopic {
            name: topic.name,
            topic_id: topic.topic_id,
            partitions: partitions.collect(),
        }
    });

    OffsetCommitRequest {
        group_id: asked.group_id,
        generation_id_or_member_epoch: asked.generation_id,
        member_id: asked.member_id,
        group_instance_id: asked.group_instance_id,
        topics: topics.collect(),
        ..Default::default()
    }
}

/// Sends the TxnOffsetCommit response. It combines the group coordinator's `response` with
/// `partial`, the errors of partitions that the broker rejected beforehand.
pub(crate) fn finish<S: LogStore>(
    request: &Request,
    partial: PendingCommit,
    response: GroupResponse,
) -> Outcome<S> {
    let code = |code| match ErrorCode::from_code(code) {
        Some(ErrorCode::CoordinatorLoadInProgress) if request.version < LOADING_VERSION => {
            ErrorCode::CoordinatorNotAvailable.code()
        }
        _ => code,
    };
    let topics = partial.merged(response).into_iter().map(|topic| {
        let partitions =
            topic
                .partitions
                .iter()
                .map(|partition| TxnOffsetCommitResponsePartition {
                    partition_index: partition.partition_index,
                    error_code: code(partition.error_code),
                });
        TxnOffsetCommitResponseTopic {
            name: topic.name,
            topic_id: topic.topic_id,
            partitions: partitions.collect(),
        }
    });

    Outcome::Reply(request.respond(
        &TxnOffsetCommitResponse {
            topics: topics.collect(),
            ..Default::default()
        },
        [],
    ))
}
