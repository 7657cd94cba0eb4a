//! Vote (KIP-595), with voter keys (KIP-853) and pre-votes (KIP-996).

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::vote_request::{PartitionData, TopicData, VoteRequest};
use ottla_protocol::messages::vote_response::{
    NodeEndpoint, PartitionData as PartitionAnswer, TopicData as TopicAnswer, VoteResponse,
};

use super::{Answer, LeaderView, error_of, single};
use crate::quorum::raft::QuorumConfig;
use crate::quorum::raft::voters::ReplicaKey;

/// A request for a vote or pre-vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Vote {
    /// The candidate.
    pub replica: ReplicaKey,
    /// The epoch of the candidacy; in a pre-vote, the sender's current epoch.
    pub epoch: i32,
    /// The epoch of the candidate's last record.
    pub(crate) last_epoch: i32,
    /// The candidate's log end offset.
    pub last_offset: i64,
    /// Whether this is a pre-vote, which does not bind the voter.
    pub pre_vote: bool,
    /// The voter that the request is addressed to, if it names one.
    pub voter: Option<ReplicaKey>,
}

/// Builds the Vote request with which a replica asks a voter for its vote or pre-vote.
pub(crate) fn request(config: &QuorumConfig, vote: &Vote) -> VoteRequest {
    let voter = vote.voter.unwrap_or(ReplicaKey {
        id: -1,
        ..ReplicaKey::default()
    });
    let partition = PartitionData {
        partition_index: 0,
        replica_epoch: vote.epoch,
        replica_id: vote.replica.id,
        replica_directory_id: vote.replica.directory_id,
        voter_directory_id: voter.directory_id,
        last_offset_epoch: vote.last_epoch,
        last_offset: vote.last_offset,
        pre_vote: vote.pre_vote,
    };
    VoteRequest {
        cluster_id: Some(config.cluster_id.clone()),
        voter_id: voter.id,
        topics: vec![TopicData {
            topic_name: config.topic.clone(),
            partitions: vec![partition],
        }],
    }
}

/// Parses a Vote request. Fails with the response's top-level error code if the request is for
/// another cluster, or not for exactly this quorum's partition.
pub(crate) fn read(config: &QuorumConfig, request: &VoteRequest) -> Result<Vote, ErrorCode> {
    config.check_cluster(request.cluster_id.as_ref())?;
    let topic = single(&request.topics).ok_or(ErrorCode::InvalidRequest)?;
    let partition = single(&topic.partitions).ok_or(ErrorCode::InvalidRequest)?;
    if !config.matches_partition(&topic.topic_name, partition.partition_index) {
        return Err(ErrorCode::InvalidRequest);
    }

    let voter = ReplicaKey {
        id: request.voter_id,
        directory_id: partition.voter_directory_id,
    };
    Ok(Vote {
        replica: ReplicaKey {
            id: partition.replica_id,
            directory_id: partition.replica_directory_id,
        },
        epoch: partition.replica_epoch,
        last_epoch: partition.last_offset_epoch,
        last_offset: partition.last_offset,
        pre_vote: partition.pre_vote,
        voter: (voter.id >= 0).then_some(voter),
    })
}

/// Builds a Vote response with only a top-level error code.
pub(crate) fn refusal(error: ErrorCode) -> VoteResponse {
    VoteResponse {
        error_code: error.code(),
        ..VoteResponse::default()
    }
}

/// Builds the response to a Vote request, with the leader and epoch that this replica knows. From
/// version 1 it includes the leader's address.
pub(crate) fn response(
    config: &QuorumConfig,
    version: i16,
    error: ErrorCode,
    leader: &LeaderView,
    vote_granted: bool,
) -> VoteResponse {
    let partition = PartitionAnswer {
        partition_index: 0,
        error_code: error.code(),
        leader_id: leader.leader_id,
        leader_epoch: leader.epoch,
        vote_granted,
    };
    let node = if version >= 1 {
        leader.node(&config.listener)
    } else {
        None
    };
    VoteResponse {
        error_code: 0,
        topics: vec![TopicAnswer {
            topic_name: config.topic.clone(),
            partitions: vec![partition],
        }],
        node_endpoints: node
            .map(|(node_id, host, port)| NodeEndpoint {
                node_id,
                host,
                port,
            })
            .into_iter()
            .collect(),
    }
}

/// Parses a Vote response into the partition's error and known leader, and whether the vote was
/// granted. Fails if the response has a top-level error, or not exactly one partition.
pub(crate) fn read_response(
    config: &QuorumConfig,
    response: &VoteResponse,
) -> Result<(Answer, bool), ErrorCode> {
    if response.error_code != 0 {
        return Err(error_of(response.error_code));
    }

    let topic = single(&response.topics).ok_or(ErrorCode::InvalidRequest)?;
    let partition = single(&topic.partitions).ok_or(ErrorCode::InvalidRequest)?;
    let node = response
        .node_endpoints
        .iter()
        .find(|node| node.node_id == partition.leader_id);
    let address = node.map(|node| (node.host.detached(), node.port));
    let leader = LeaderView::read(
        partition.leader_id,
        partition.leader_epoch,
        &config.listener,
        address,
    );
    Ok((
        Answer::new(partition.error_code, leader),
        partition.vote_granted,
    ))
}
