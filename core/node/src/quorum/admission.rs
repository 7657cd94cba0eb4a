//! Refuses voters that a recovery has given up, and new addresses from the copy of a running voter.

use ottla_base::ids::ConnectionId;
use ottla_base::small_map::SmallMap;
use ottla_base::time::Instant;
use ottla_log::LogStore;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{
    BeginQuorumEpochResponse, EndQuorumEpochResponse, FetchResponse, FetchSnapshotResponse,
    UpdateRaftVoterResponse, VoteResponse,
};

use super::raft::{Quorum, Request, Response};
use crate::metadata::MetadataImage;
use crate::metadata::recovered::RecoveryOutcome;

/// A filter on incoming Raft requests. It refuses voters that a disaster recovery has removed. It
/// also stops a clone of a running voter, which has the same ids, from registering a new address.
#[derive(Clone, Debug, Default)]
pub(crate) struct Admission {
    /// The connections on which each voter has fetched lately. A copy has all the voter's ids.
    fetches: SmallMap<(i32, ConnectionId), Instant>,
}

impl Admission {
    /// Decides whether to reject a Raft request, and if so returns the error response and a warning
    /// to log. It rejects nodes that `ottla recover` removed from the cluster, and an address
    /// change from a second node that uses a running voter's id.
    pub(crate) fn refusal<S: LogStore>(
        &mut self,
        now: Instant,
        quorum: &Quorum<S>,
        image: &MetadataImage,
        connection: ConnectionId,
        request: &Request,
    ) -> Option<(Response, String)> {
        let (sender, epoch) = sender_of(request)?;
        // An empty disk has the epoch 0, and learns the current one from the first response.
        if RecoveryOutcome::of(image)
            .is_some_and(|last| last.retired.contains(&sender) && (1..last.epoch).contains(&epoch))
        {
            let warning = format!(
                "node {sender} is refused, since ottla recover has given it up. Stop it; it may join with an empty disk"
            );
            return Some((
                error_response(request, ErrorCode::InconsistentClusterId),
                warning,
            ));
        }

        self.fetches
            .retain(|_, at| now.ms_since(*at) < quorum.config().fetch_timeout_ms);
        let voter = quorum.voters().get(sender)?;
        match request {
            Request::Fetch(_) => {
                self.fetches.insert((sender, connection), now);
            }
            Request::UpdateRaftVoter(update) if quorum.kraft_version() > 0 => {
                let stated = update
                    .listeners
                    .iter()
                    .map(|listener| (&listener.host, listener.port));
                let has_moved =
                    stated.ne(voter.endpoints.iter().map(|(_, host, port)| (host, *port)));
                let is_running = sender == quorum.key().id
                    || self
                        .fetches
                        .keys()
                        .any(|(id, other)| *id == sender && *other != connection);
                if has_moved && is_running {
                    let warning = format!(
                        "a second node claims to be voter {sender}, which keeps its address. Stop the copy"
                    );
                    return Some((error_response(request, ErrorCode::DuplicateVoter), warning));
                }
            }
            _ => {}
        }
        None
    }
}

/// Returns the id and the epoch of the replica that has sent a request.
fn sender_of(request: &Request) -> Option<(i32, i32)> {
    match request {
        Request::Vote(vote) => vote
            .topics
            .first()?
            .partitions
            .first()
            .map(|partition| (partition.replica_id, partition.replica_epoch)),
        Request::BeginQuorumEpoch(begin) => begin
            .topics
            .first()?
            .partitions
            .first()
            .map(|partition| (partition.leader_id, partition.leader_epoch)),
        Request::EndQuorumEpoch(end) => end
            .topics
            .first()?
            .partitions
            .first()
            .map(|partition| (partition.leader_id, partition.leader_epoch)),
        Request::Fetch(fetch) => {
            let epoch = fetch
                .topics
                .first()?
                .partitions
                .first()?
                .current_leader_epoch;
            Some((fetch.replica_state.replica_id.max(fetch.replica_id), epoch))
        }
        Request::FetchSnapshot(fetch) => Some((
            fetch.replica_id,
            fetch
                .topics
                .first()?
                .partitions
                .first()?
                .current_leader_epoch,
        )),
        Request::UpdateRaftVoter(update) => Some((update.voter_id, update.current_leader_epoch)),
        _ => None,
    }
}

/// Builds the Raft error response for a node that is refused entry to the quorum. It names no
/// leader, since the node would follow that leader and lose its own log.
fn error_response(request: &Request, error: ErrorCode) -> Response {
    let error_code = error.code();
    match request {
        Request::Vote(_) => Response::Vote(VoteResponse {
            error_code,
            ..Default::default()
        }),
        Request::BeginQuorumEpoch(_) => Response::BeginQuorumEpoch(BeginQuorumEpochResponse {
            error_code,
            ..Default::default()
        }),
        Request::EndQuorumEpoch(_) => Response::EndQuorumEpoch(EndQuorumEpochResponse {
            error_code,
            ..Default::default()
        }),
        Request::Fetch(_) => Response::Fetch(FetchResponse {
            error_code,
            ..Default::default()
        }),
        Request::FetchSnapshot(_) => Response::FetchSnapshot(FetchSnapshotResponse {
            error_code,
            ..Default::default()
        }),
        _ => Response::UpdateRaftVoter(UpdateRaftVoterResponse {
            error_code,
            ..Default::default()
        }),
    }
}
