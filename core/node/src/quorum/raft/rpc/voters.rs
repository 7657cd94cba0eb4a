//! AddRaftVoter, RemoveRaftVoter, UpdateRaftVoter (KIP-853).

use ottla_protocol::messages::add_raft_voter_request::{AddRaftVoterRequest, Listener};
use ottla_protocol::messages::update_raft_voter_request::{
    KRaftVersionFeature, Listener as UpdatedListener, UpdateRaftVoterRequest,
};
use ottla_protocol::messages::update_raft_voter_response::{
    CurrentLeader, UpdateRaftVoterResponse,
};
use ottla_protocol::messages::{
    AddRaftVoterResponse, RemoveRaftVoterRequest, RemoveRaftVoterResponse,
};
use ottla_protocol::{ErrorCode, Str};

use super::{Answer, LeaderView};
use crate::quorum::control::{Endpoints, Voter};
use crate::quorum::raft::QuorumConfig;
use crate::quorum::raft::voters::ReplicaKey;

/// The result of a voter change. An error has a code, and a message where Kafka has one.
pub(crate) type Outcome = Result<(), (ErrorCode, Option<String>)>;

/// Converts the outcome of a change to the Raft voter set into the response's error code and
/// message.
fn split(outcome: Outcome) -> (i16, Option<Str>) {
    match outcome {
        Ok(()) => (0, None),
        Err((error, message)) => (
            error.code(),
            Some(message.map_or_else(|| Str::from(error.message()), Str::from)),
        ),
    }
}

/// Builds the AddRaftVoter request by which this node asks to become a voter (auto-join). The
/// leader may respond before the change is committed.
pub(crate) fn add_request(config: &QuorumConfig) -> AddRaftVoterRequest {
    let listeners = config.endpoints.iter();
    AddRaftVoterRequest {
        cluster_id: Some(config.cluster_id.clone()),
        timeout_ms: config.request_timeout_ms.try_into().unwrap_or(i32::MAX),
        voter_id: config.node_id,
        voter_directory_id: config.directory_id,
        listeners: listeners
            .map(|(name, host, port)| Listener {
                name: name.clone(),
                host: host.clone(),
                port: *port,
            })
            .collect(),
        ack_when_committed: false,
    }
}

/// Returns the new voter's endpoints from an AddRaftVoter request.
pub(crate) fn add_endpoints(request: &AddRaftVoterRequest) -> Endpoints {
    let listeners = request.listeners.iter();
    listeners
        .map(|one| (one.name.detached(), one.host.detached(), one.port))
        .collect()
}

/// Builds the AddRaftVoter response for this outcome.
pub(crate) fn add_response(outcome: Outcome) -> AddRaftVoterResponse {
    let (error_code, error_message) = split(outcome);
    AddRaftVoterResponse {
        throttle_time_ms: 0,
        error_code,
        error_message,
    }
}

/// Builds the RemoveRaftVoter request for the voter `key`. A node that joins the quorum
/// automatically uses it to remove its own stale entry, which has its node id but an old directory
/// id.
pub(crate) fn remove_request(config: &QuorumConfig, key: ReplicaKey) -> RemoveRaftVoterRequest {
    RemoveRaftVoterRequest {
        cluster_id: Some(config.cluster_id.clone()),
        voter_id: key.id,
        voter_directory_id: key.directory_id,
    }
}

/// Builds the RemoveRaftVoter response for this outcome.
pub(crate) fn remove_response(outcome: Outcome) -> RemoveRaftVoterResponse {
    let (error_code, error_message) = split(outcome);
    RemoveRaftVoterResponse {
        throttle_time_ms: 0,
        error_code,
        error_message,
    }
}

/// Builds the UpdateRaftVoter request by which a voter reports its endpoints and supported
/// `kraft.version` range to the leader.
pub(crate) fn update_request(
    config: &QuorumConfig,
    epoch: i32,
    voter: &Voter,
) -> UpdateRaftVoterRequest {
    let listeners = voter.endpoints.iter();
    UpdateRaftVoterRequest {
        cluster_id: Some(config.cluster_id.clone()),
        current_leader_epoch: epoch,
        voter_id: voter.id,
        voter_directory_id: voter.directory_id,
        listeners: listeners
            .map(|(name, host, port)| UpdatedListener {
                name: name.clone(),
                host: host.clone(),
                port: *port,
            })
            .collect(),
        kraft_version_feature: KRaftVersionFeature {
            min_supported_version: voter.kraft_versions.0,
            max_supported_version: voter.kraft_versions.1,
        },
    }
}

/// Parses the voter's description of itself from an UpdateRaftVoter request.
pub(crate) fn read_update(request: &UpdateRaftVoterRequest) -> Voter {
    let listeners = request.listeners.iter();
    let feature = &request.kraft_version_feature;
    Voter {
        id: request.voter_id,
        directory_id: request.voter_directory_id,
        endpoints: listeners
            .map(|one| (one.name.detached(), one.host.detached(), one.port))
            .collect(),
        kraft_versions: (feature.min_supported_version, feature.max_supported_version),
    }
}

/// Builds an UpdateRaftVoter response, with the error code and the current leader.
pub(crate) fn update_response(
    config: &QuorumConfig,
    error: ErrorCode,
    leader: &LeaderView,
) -> UpdateRaftVoterResponse {
    let (host, port) = leader
        .node(&config.listener)
        .map_or((Str::default(), 0), |(_, host, port)| {
            (host, i32::from(port))
        });
    let current_leader = CurrentLeader {
        leader_id: leader.leader_id,
        leader_epoch: leader.epoch,
        host,
        port,
    };
    UpdateRaftVoterResponse {
        throttle_time_ms: 0,
        error_code: error.code(),
        current_leader,
    }
}

/// Extracts the error code and the current leader from an UpdateRaftVoter response.
pub(crate) fn read_update_response(
    config: &QuorumConfig,
    response: &UpdateRaftVoterResponse,
) -> Answer {
    let current = &response.current_leader;
    let port = if current.host.is_empty() {
        None
    } else {
        u16::try_from(current.port).ok()
    };
    let address = port.map(|port| (current.host.detached(), port));
    let leader = LeaderView::read(
        current.leader_id,
        current.leader_epoch,
        &config.listener,
        address,
    );
    Answer::new(response.error_code, leader)
}
