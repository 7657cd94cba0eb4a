//! KRaft: a replica of a replicated log, as a machine without IO (KIP-595, 630, 853, 996, 1166).
//!
//! [`Quorum`] keeps one log with the other voters. It takes requests, responses, completed syncs
//! and the time, and asks for messages to be sent and files to be synced. It interprets only
//! control records, so the same machine keeps the cluster's metadata and may keep any other log.
//!
//! * `election` — pre-votes, votes and resignation.
//! * `leader` — the replicas' progress, the high watermark, serving fetches.
//! * `follower` — fetching, truncating, fetching a snapshot.
//! * `membership` — adding, removing and updating voters.
//! * `log`, `snapshots`, `state_file` — the files on disk. `rpc` — the messages on the wire.
//!
//! **Elections.** A voter that loses its leader first asks for pre-votes, which do not raise the
//! epoch, so an isolated voter cannot disturb a working quorum. With a majority of them it raises
//! the epoch and asks for votes. A voter grants one vote per epoch, and only to a candidate whose
//! log is at least as up to date as its own: by last epoch, then by end offset. Two majorities
//! overlap, so an epoch has at most one leader, and that leader has every committed record.
//!
//! **Replication.** Followers pull. A fetch names the follower's end offset and last epoch, and the
//! leader responds with records, with the point where the two logs diverge, or with a snapshot to
//! fetch. The high watermark is the offset that a majority of the voters has reached. It advances
//! only once that includes a record of the leader's own epoch, because older records alone could
//! still be replaced. A leader resigns if a majority stops fetching.
//!
//! **Durability.** No message leaves before the `quorum-state` that it relies on is on disk, so a
//! restart forgets no vote. Records count for the high watermark only once their replica has synced
//! them: a follower syncs before its next fetch, and a leader counts only its synced offset.

#![deny(
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects,
    clippy::unwrap_used,
    clippy::expect_used
)]

mod config;
mod election;
mod follower;
mod leader;
mod log;
mod membership;
mod moved;
mod peers;
mod role;
pub mod rpc;
mod snapshots;
mod state_file;
#[cfg(test)]
#[allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects
)]
mod tests;
pub mod voters;

use std::collections::VecDeque;
use std::sync::Arc;

pub use config::QuorumConfig;
pub use leader::{Description, ReplicaView};
pub(crate) use log::QuorumLog;
#[cfg(test)]
pub(crate) use log::Validity;
pub(crate) use moved::RecoveryInstructions;
use ottla_base::rng::Rng;
use ottla_base::small_map::SmallSet;
use ottla_base::time::{Instant, Now};
use ottla_log::{FetchIsolation, LogError, LogStore, StoreError};
use ottla_planted::{Mutation, Planted};
use ottla_protocol::{Bytes, ErrorCode};
pub use peers::Peer;
pub use role::RoleName;
pub use rpc::{Request, Response};
pub(crate) use voters::VoterHistory;
pub use voters::{ReplicaKey, VoterSet};

use self::follower::Download;
use self::peers::Links;
use self::role::Role;
use self::rpc::{Answer, LeaderView};
use self::snapshots::PendingSnapshot;
use self::state_file::StateFile;
use super::checkpoint::SnapshotId;
use super::control::{KRAFT_VERSIONS, Voter};
use super::quorum_state::QuorumState;
use crate::effect::{SyncOutcome, SyncTarget};

/// The write that a queued message waits for until `persist_state` has given it a number.
const NEXT_WRITE: u64 = u64::MAX;

/// Identifies an incoming request, so that the driver can route its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RequestId(pub u64);

/// An input of the Raft state machine [`Quorum`], such as a request, a response, a completed sync
/// or a passed deadline.
#[derive(Clone, Debug)]
pub enum QuorumEvent {
    /// A request has arrived.
    Request {
        /// The id to send the response to.
        from: RequestId,
        /// The API version of the request.
        version: i16,
        request: Request,
    },
    /// A request of this replica got its response, or failed.
    Response {
        /// The correlation id that the request was sent with.
        correlation: u64,
        /// The response, or the reason why there is none.
        outcome: Result<Response, Failure>,
    },
    /// A sync that [`QuorumEffect::Sync`] asked for has ended.
    Synced {
        /// The token of the sync effect.
        token: u64,
        outcome: SyncOutcome,
    },
    /// The state machine has encoded a snapshot of its committed state, for the replica to store.
    Snapshot {
        /// The end offset and epoch of the snapshot.
        id: SnapshotId,
        /// The contents of the whole snapshot file.
        bytes: Bytes,
    },
    /// Gives up leading this epoch.
    Resign {
        /// The epoch to resign from. The event is ignored in any other epoch.
        epoch: i32,
    },
    /// Stops: a leader hands over first, if that is possible in time.
    Stop {
        /// The longest time that the handover may take, ms.
        timeout_ms: i64,
    },
    /// A deadline has passed.
    Tick,
}

/// The reason why a request got no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The connection failed.
    Disconnected,
    /// No response came in time.
    TimedOut,
    /// The peer supports no API version that can carry the request.
    UnsupportedVersion,
}

/// An output of a [`Quorum`]: IO for the driver, or a notification for the state machine.
#[derive(Clone, Debug)]
pub enum QuorumEffect<S: LogStore> {
    /// Send a request.
    Send {
        to: Peer,
        /// The correlation id, to be passed back with the response.
        correlation: u64,
        request: Request,
    },
    /// Send the response to a request.
    Reply {
        to: RequestId,
        response: Response,
    },
    /// Make files and directories durable.
    Sync {
        targets: Vec<SyncTarget<S>>,
        /// The token to pass back when the sync has ended.
        token: u64,
    },
    /// The leader has changed or is unknown. This replica is announced as leader only after all
    /// earlier commits have been reported.
    LeaderChanged {
        leader_id: Option<i32>,
        epoch: i32,
    },
    /// The high watermark has advanced: all records below it are committed.
    HighWatermarkAdvanced {
        /// The new high watermark, which never decreases.
        high_watermark: i64,
    },
    /// A snapshot has replaced the log. The committed state now starts from it.
    SnapshotInstalled {
        id: SnapshotId,
    },
    Stopped,
    /// The replica hit a fatal error, and handles no more events.
    Failed {
        /// The reason to log.
        reason: String,
    },
}

/// The context in which a Raft replica handles one event: clocks, storage and the queue for its
/// effects.
#[derive(Debug)]
pub struct QuorumCx<'a, S: LogStore> {
    /// The clocks.
    pub now: Now,
    /// The storage of the log, its snapshots and `quorum-state`.
    pub store: &'a mut S,
    pub effects: &'a mut Vec<QuorumEffect<S>>,
    /// The bug that is planted, if any.
    pub planted: Planted,
}

/// A fatal error of a Raft replica: a storage failure, or data that is unreadable or inconsistent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QuorumError {
    /// Storage failed, at this path.
    Store(String, StoreError),
    /// The log failed.
    Log(LogError),
    /// Data on disk or from a leader is unreadable, or contradicts committed records.
    Broken(String),
}

/// The reason why a batch could not be appended to the Raft log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AppendError {
    /// The replica is not the leader of the given epoch.
    NotLeader,
    /// The log refused.
    Log(LogError),
}

/// A replica of a replicated log: a voter or an observer of a KRaft quorum.
///
/// After [`Quorum::open`], pass each [`QuorumEvent`] to [`Quorum::handle`], perform the resulting
/// [`QuorumEffect`]s in order, and send a tick at [`Quorum::deadline`]. The leader writes with
/// [`Quorum::append`]; a record is committed once the high watermark has passed it.
#[derive(Clone, Debug)]
pub struct Quorum<S: LogStore> {
    config: Arc<QuorumConfig>,
    rng: Rng,
    role: Role,
    epoch: i32,
    /// The candidate that this replica voted for in the current epoch.
    voted: Option<ReplicaKey>,
    /// The offset below which all records are committed; `None` until it is known.
    high_watermark: Option<i64>,
    /// The offset below which the log is known to have been committed before this start.
    committed_before: i64,
    log: QuorumLog<S>,
    state_file: StateFile,
    links: Links,
    moved: RecoveryInstructions,
    /// Voters to whom the last connection failed.
    unreached: SmallSet<i32>,
    /// The snapshot that is being fetched from the leader.
    download: Option<Download<S::File>>,
    /// The snapshot that is being made durable.
    writing: Option<PendingSnapshot<S::File>>,
    /// Outgoing messages, in the order in which they will be sent.
    outbox: VecDeque<Queued>,
    next_token: u64,
    /// The epoch and the leader that were last reported to the state machine.
    reported: (i32, Option<i32>),
    stopping: Option<Instant>,
    has_ended: bool,
}

/// A Raft message that waits to be sent until `quorum-state` is durable.
#[derive(Clone, Debug)]
struct Queued {
    /// The number of the write of `quorum-state` that the message relies on.
    waits_for: u64,
    message: Outgoing,
}

/// A Raft request with its correlation id, or a response.
#[derive(Clone, Debug)]
enum Outgoing {
    Send(Peer, u64, Request),
    Reply(RequestId, Response),
}

impl<S: LogStore> Quorum<S> {
    /// Opens the log and the state file, and takes up this replica's role in the quorum.
    pub fn open(
        cx: &mut QuorumCx<'_, S>,
        config: Arc<QuorumConfig>,
        rng: Rng,
    ) -> Result<Self, QuorumError> {
        let log = QuorumLog::open(cx.store, cx.now, &config)?;
        let (state_file, found) = StateFile::open(cx.store, &config)?;
        let links = Links::new(config.request_timeout_ms, config.retry_backoff_ms);
        let mut quorum = Self {
            moved: RecoveryInstructions::open(cx.store, &config, log.voters().last())?,
            config,
            rng,
            role: Role::default(),
            epoch: 0,
            voted: None,
            high_watermark: None,
            committed_before: 0,
            log,
            state_file,
            links,
            unreached: SmallSet::new(),
            download: None,
            writing: None,
            outbox: VecDeque::new(),
            next_token: 0,
            reported: (0, None),
            stopping: None,
            has_ended: false,
        };
        quorum.restore_state(cx.now.monotonic, found);
        quorum.poll(cx)?;
        Ok(quorum)
    }

    /// Handles one event of this Raft replica, and then does any work that is due. An error stops
    /// the replica and emits `QuorumEffect::Failed`.
    pub fn handle(&mut self, cx: &mut QuorumCx<'_, S>, event: QuorumEvent) {
        if self.has_ended {
            return;
        }
        if let Err(error) = self.try_handle(cx, event).and_then(|()| self.poll(cx)) {
            self.fail(cx, &error);
        }
    }

    /// Stops the replica for good after a fatal error.
    fn fail(&mut self, cx: &mut QuorumCx<'_, S>, error: &QuorumError) {
        self.has_ended = true;
        let reason = error.to_string();
        cx.effects.push(QuorumEffect::Failed { reason });
    }

    /// Returns when the replica next needs a tick, if at all.
    pub fn deadline(&self, now: Instant) -> Option<Instant> {
        if self.has_ended {
            return None;
        }
        let deadlines = [
            self.role_deadline(now),
            self.links.deadline(now),
            self.log.deadline(),
            self.stopping,
        ];
        deadlines.into_iter().flatten().min()
    }

    /// Appends one batch as the leader of `epoch`, and returns its base offset. The batch is
    /// committed once the high watermark has passed it.
    pub fn append(
        &mut self,
        cx: &mut QuorumCx<'_, S>,
        epoch: i32,
        batch: ottla_log::AppendBatch<'_>,
    ) -> Result<i64, AppendError> {
        if self.has_ended || epoch != self.epoch || !matches!(self.role, Role::Leader(_)) {
            return Err(AppendError::NotLeader);
        }

        let base_offset = self
            .log
            .append_as_leader(cx.store, cx.now, epoch, batch)
            .map_err(AppendError::Log)?;
        self.on_append(cx);

        if let Err(error) = self.poll(cx) {
            self.fail(cx, &error);
        }
        Ok(base_offset)
    }

    /// Reads committed batches from `offset` on. Returns at least one, if there is any.
    pub fn read_committed(
        &mut self,
        store: &mut S,
        offset: i64,
        max_bytes: u64,
    ) -> Result<Bytes, LogError> {
        if self
            .high_watermark
            .is_none_or(|high_watermark| offset >= high_watermark)
        {
            return Ok(Bytes::new());
        }
        self.log
            .read(store, offset, max_bytes, FetchIsolation::HighWatermark)
    }

    /// Reads batches from `offset` on, committed or not. Returns at least one, if there is any.
    pub fn read(&mut self, store: &mut S, offset: i64, max_bytes: u64) -> Result<Bytes, LogError> {
        self.log
            .read(store, offset, max_bytes, FetchIsolation::LogEnd)
    }

    pub fn config(&self) -> &QuorumConfig {
        &self.config
    }

    /// Returns the replica's current epoch.
    pub fn epoch(&self) -> i32 {
        self.epoch
    }

    /// Returns the candidate that this replica voted for in the current epoch, if any.
    pub fn voted(&self) -> Option<ReplicaKey> {
        self.voted
    }

    /// Returns the id of the current epoch's leader, if it is known.
    pub fn leader_id(&self) -> Option<i32> {
        self.role.leader_id(self.config.node_id)
    }

    /// Returns the leader's address; `None` if it is unknown, or this replica is the leader.
    pub(crate) fn leader_peer(&self) -> Option<Peer> {
        let leader_id = self.leader_id().filter(|id| *id != self.config.node_id)?;
        let peer = Peer::leader(leader_id, self.role.leader_endpoints()?, &self.config)?;
        Some(self.moved.locate(peer))
    }

    /// Returns the first offset of the current epoch; `None` if this replica is not the leader.
    pub fn epoch_start_offset(&self) -> Option<i64> {
        match &self.role {
            Role::Leader(leader) => Some(leader.epoch_start_offset),
            _ => None,
        }
    }

    /// Tells whether this replica is the Raft leader and is ready to act as such, because all
    /// records of earlier epochs are committed.
    pub fn has_claimed(&self) -> bool {
        matches!(&self.role, Role::Leader(leader) if leader.has_claimed)
    }

    /// Tells whether the current epoch, vote and leader are durable in `quorum-state`.
    pub fn is_remembered(&self) -> bool {
        self.state_file.is_durable()
    }

    /// Returns the offset below which all records are committed; `None` until it is known.
    pub fn high_watermark(&self) -> Option<i64> {
        self.high_watermark
    }

    /// Tells the replica that its log was committed up to `end_offset` before the node restarted.
    /// The replica then fails rather than truncate below that offset.
    pub(crate) fn set_committed_before(&mut self, end_offset: i64) {
        self.committed_before = end_offset;
    }

    pub fn log(&self) -> &QuorumLog<S> {
        &self.log
    }

    /// Returns the replica's current role.
    pub fn role(&self) -> RoleName {
        self.role.name()
    }

    /// Returns the latest voter set, committed or not.
    pub fn voters(&self) -> &VoterSet {
        self.log.voters().last()
    }

    /// Returns the finalized `kraft.version`.
    pub fn kraft_version(&self) -> i16 {
        self.log.voters().kraft_version()
    }

    /// Tells whether this replica is in the latest voter set.
    pub fn is_voter(&self) -> bool {
        self.voters().is_voter(self.key())
    }

    /// Returns this replica's node id and directory id.
    pub fn key(&self) -> ReplicaKey {
        ReplicaKey {
            id: self.config.node_id,
            directory_id: self.config.directory_id,
        }
    }

    /// Returns this replica's own entry for a voter set.
    fn as_voter(&self) -> Voter {
        Voter {
            id: self.config.node_id,
            directory_id: self.config.directory_id,
            endpoints: self.config.endpoints.clone(),
            kraft_versions: KRAFT_VERSIONS,
        }
    }

    /// Returns the current leader's id, epoch and endpoints, as far as this replica knows them.
    fn leader_view(&self) -> LeaderView {
        let leader_id = self.leader_id();
        let endpoints = match &self.role {
            Role::Leader(_) | Role::Resigned(_) => self.config.endpoints.clone(),
            role => role.leader_endpoints().cloned().unwrap_or_default(),
        };
        LeaderView {
            leader_id: leader_id.unwrap_or(-1),
            epoch: self.epoch,
            endpoints,
        }
    }

    /// Dispatches one event, such as a request, a response or a completed sync, to its handler. An
    /// error is fatal to the replica.
    fn try_handle(
        &mut self,
        cx: &mut QuorumCx<'_, S>,
        event: QuorumEvent,
    ) -> Result<(), QuorumError> {
        match event {
            QuorumEvent::Request {
                from,
                version,
                request,
            } => self.handle_request(cx, from, version, request),
            QuorumEvent::Response {
                correlation,
                outcome,
            } => {
                let now = cx.now.monotonic;
                let Some(peer) = self.links.expected_from(correlation, now) else {
                    return Ok(());
                };
                if matches!(outcome, Err(Failure::Disconnected)) {
                    self.unreached.insert(peer);
                } else {
                    self.unreached.remove(&peer);
                }

                let succeeded = self.handle_response(cx, peer, outcome)?;
                self.links.answered(correlation, succeeded, now);
                Ok(())
            }
            QuorumEvent::Synced { token, outcome } => match outcome {
                SyncOutcome::Done => self.on_synced(cx, token),
                SyncOutcome::Failed(reason) => {
                    let dir = self.config.dir.clone();
                    Err(QuorumError::Store(dir, StoreError::Io(reason)))
                }
            },
            QuorumEvent::Snapshot { id, bytes } => self.write_snapshot(cx, id, &bytes),
            QuorumEvent::Resign { epoch } => {
                if epoch == self.epoch && matches!(self.role, Role::Leader(_)) {
                    self.resign(cx);
                }
                Ok(())
            }
            QuorumEvent::Stop { timeout_ms } => {
                self.stopping
                    .get_or_insert(cx.now.monotonic.plus_ms(timeout_ms));
                Ok(())
            }
            QuorumEvent::Tick => {
                self.links.tick(cx.now.monotonic);
                self.expire(cx);
                Ok(self.log.tick(cx.store, cx.now)?)
            }
        }
    }

    /// Dispatches an incoming Raft request to its handler, and responds to `from`. The response to
    /// a Fetch or a voter change may be sent later.
    fn handle_request(
        &mut self,
        cx: &mut QuorumCx<'_, S>,
        from: RequestId,
        version: i16,
        request: Request,
    ) -> Result<(), QuorumError> {
        let response = match request {
            Request::Vote(request) => Response::Vote(self.handle_vote(cx, version, &request)),
            Request::BeginQuorumEpoch(request) => {
                Response::BeginQuorumEpoch(self.handle_begin_quorum_epoch(cx, version, &request))
            }
            Request::EndQuorumEpoch(request) => {
                Response::EndQuorumEpoch(self.handle_end_quorum_epoch(cx, version, &request))
            }
            Request::Fetch(request) => {
                let Some(response) = self.handle_fetch(cx, from, version, &request)? else {
                    return Ok(());
                };
                Response::Fetch(response)
            }
            Request::FetchSnapshot(request) => {
                Response::FetchSnapshot(self.handle_fetch_snapshot(cx, version, &request)?)
            }
            Request::DescribeQuorum(request) => {
                Response::DescribeQuorum(self.handle_describe_quorum(cx, &request))
            }
            Request::AddRaftVoter(request) => {
                let Some(outcome) = self.handle_add_voter(cx, from, &request) else {
                    return Ok(());
                };
                Response::AddRaftVoter(rpc::voters::add_response(outcome))
            }
            Request::RemoveRaftVoter(request) => {
                let Some(outcome) = self.handle_remove_voter(cx, from, &request)? else {
                    return Ok(());
                };
                Response::RemoveRaftVoter(rpc::voters::remove_response(outcome))
            }
            Request::UpdateRaftVoter(request) => {
                Response::UpdateRaftVoter(self.handle_update_voter(cx, &request)?)
            }
            Request::ApiVersions(_) => return Ok(()),
        };
        self.reply(from, response);
        Ok(())
    }

    /// Handles a response or a failed request. Returns false if the next request to the peer has to
    /// wait for the retry backoff.
    fn handle_response(
        &mut self,
        cx: &mut QuorumCx<'_, S>,
        peer: i32,
        outcome: Result<Response, Failure>,
    ) -> Result<bool, QuorumError> {
        match outcome {
            Ok(Response::Vote(response)) => Ok(self.handle_vote_response(cx, peer, &response)),
            Ok(Response::BeginQuorumEpoch(response)) => {
                let Ok(answer) = rpc::begin_quorum_epoch::read_response(&self.config, &response)
                else {
                    return Ok(false);
                };
                let handled = self.handle_common_response(cx, &answer);
                Ok(handled.unwrap_or(answer.error == ErrorCode::None))
            }
            Ok(Response::EndQuorumEpoch(response)) => {
                Ok(self.handle_end_response(cx, peer, &response))
            }
            Ok(Response::Fetch(response)) => self.handle_fetch_response(cx, &response),
            Ok(Response::FetchSnapshot(response)) => {
                self.handle_fetch_snapshot_response(cx, &response)
            }
            Ok(Response::UpdateRaftVoter(response)) => {
                let answer = rpc::voters::read_update_response(&self.config, &response);
                if let Role::Follower(role) = &mut self.role
                    && role.leader_id == peer
                {
                    role.is_update_accepted |= answer.error == ErrorCode::None;
                }
                Ok(self.handle_common_response(cx, &answer).unwrap_or(true))
            }
            Ok(Response::ApiVersions(response)) => {
                self.handle_api_versions(cx, peer, Some(&response))?;
                Ok(true)
            }
            // The log will show whether the voter change took effect.
            Ok(Response::AddRaftVoter(_) | Response::RemoveRaftVoter(_)) => Ok(true),
            Ok(Response::DescribeQuorum(_)) => Ok(false),
            // The peer does not support pre-votes.
            Err(Failure::UnsupportedVersion) if matches!(self.role, Role::Prospective(_)) => {
                self.become_candidate(cx);
                Ok(true)
            }
            Err(failure) => {
                if failure == Failure::Disconnected {
                    self.record_connection_failure(cx.now.monotonic, peer);
                }
                self.handle_api_versions(cx, peer, None)?;
                Ok(false)
            }
        }
    }

    /// Handles the error code, leader and epoch common to all Raft responses, which may change this
    /// replica's role. Returns `None` if the caller must handle the rest of the response.
    /// `Some(true)` means that it is fully handled. `Some(false)` means that it failed, so the next
    /// request to the peer must back off.
    fn handle_common_response(
        &mut self,
        cx: &mut QuorumCx<'_, S>,
        answer: &Answer,
    ) -> Option<bool> {
        let Answer { error, leader } = answer;
        let mut leader = leader.clone();
        if leader.endpoints.is_empty() && leader.leader_id >= 0 {
            leader.endpoints = self.voters().endpoints(leader.leader_id);
        }

        // A peer in an older epoch has nothing to tell.
        if leader.epoch < self.epoch || *error == ErrorCode::UnknownLeaderEpoch {
            return Some(true);
        }

        let is_misdirected = matches!(
            error,
            ErrorCode::FencedLeaderEpoch | ErrorCode::NotLeaderOrFollower
        );
        if leader.epoch > self.epoch || is_misdirected {
            self.maybe_transition(cx, &leader);
            return Some(true);
        }

        let names_other_leader = leader.leader_id >= 0 && leader.leader_id != self.config.node_id;
        // After a restart, the state file may name a leader whose address the log lacks.
        let lacks_address =
            self.role() == RoleName::Unattached && self.leader_id() == Some(leader.leader_id);
        if names_other_leader && (self.leader_id().is_none() || lacks_address) {
            if leader.endpoints.is_empty() {
                return Some(false);
            }
            self.become_follower(cx, leader.epoch, leader.leader_id, leader.endpoints);
            // A successful response may carry records, which the new follower can use.
            if *error == ErrorCode::None {
                return None;
            }
            return Some(true);
        }

        match error {
            ErrorCode::BrokerNotAvailable => Some(false),
            ErrorCode::InvalidVoterKey => Some(true),
            _ => None,
        }
    }

    /// Updates this replica's Raft role if a message reveals a newer epoch or leader. Returns false
    /// if `leader` contradicts what the replica knows, such as by naming a second leader for the
    /// same epoch.
    fn maybe_transition(&mut self, cx: &mut QuorumCx<'_, S>, leader: &LeaderView) -> bool {
        let leader_id = Some(leader.leader_id).filter(|id| *id >= 0);
        let is_consistent = if leader_id == Some(self.config.node_id) {
            leader.epoch == self.epoch && matches!(self.role, Role::Leader(_))
        } else {
            leader.epoch != self.epoch
                || leader_id.is_none()
                || self.leader_id().is_none()
                || leader_id == self.leader_id()
        };
        if !is_consistent {
            return false;
        }
        if leader.epoch < self.epoch {
            return true;
        }

        let known_endpoints = self.role.leader_endpoints().map_or(0, Vec::len);
        let is_newer = leader.epoch > self.epoch;
        let tells_more =
            is_newer || self.leader_id().is_none() || leader.endpoints.len() > known_endpoints;
        match leader_id {
            Some(id) if id == self.config.node_id => {}
            Some(id) if !leader.endpoints.is_empty() && tells_more => {
                self.become_follower(cx, leader.epoch, id, leader.endpoints.clone());
            }
            // A leader without a known address cannot be followed.
            leader_id if is_newer => self.become_unattached(cx, leader.epoch, leader_id),
            _ => {}
        }
        true
    }

    /// Advances the Raft state machine after an event: does the current role's due work, requests
    /// disk syncs and sends the messages that are ready. Completes a shutdown if one is due.
    fn poll(&mut self, cx: &mut QuorumCx<'_, S>) -> Result<(), QuorumError> {
        if let Some(timeout) = self.stopping
            && (timeout <= cx.now.monotonic || self.may_stop())
        {
            self.has_ended = true;
            self.flush_outbox(cx);
            cx.effects.push(QuorumEffect::Stopped);
            return Ok(());
        }

        // A new role may have work that is due at once.
        while self.poll_role(cx)? {}
        self.persist_state();
        if cx.planted.is(Mutation::VoteNotSynced) {
            self.state_file.pretend();
        }

        self.notify_leader_change(cx);
        self.plan_syncs(cx)?;
        self.flush_outbox(cx);
        Ok(())
    }

    /// Schedules a write of the `quorum-state` file if the epoch, the vote or the leader has
    /// changed. Newly queued Raft messages are held until the write completes, so that peers only
    /// learn of durable state.
    fn persist_state(&mut self) {
        let leader_id = self.leader_id().unwrap_or(-1);
        let voted = self.voted.unwrap_or(ReplicaKey {
            id: -1,
            ..ReplicaKey::default()
        });
        let state = QuorumState {
            leader_id,
            leader_epoch: self.epoch,
            voted_id: voted.id,
            voted_directory_id: voted.directory_id,
        };
        self.state_file.write(state, self.log.voters());

        // Messages of earlier polls keep waiting for their own write only.
        let number = self.state_file.number();
        for queued in &mut self.outbox {
            if queued.waits_for == NEXT_WRITE {
                queued.waits_for = number;
            }
        }

        // The writes of `quorum-state` are numbered in order, so `flush_outbox` may stop at the
        // first message that still waits.
        debug_assert!(
            self.outbox
                .iter()
                .is_sorted_by_key(|queued| queued.waits_for)
        );
    }

    /// Emits `LeaderChanged` if the leader or the epoch differs from the last one reported. This
    /// replica reports itself as leader only after its first commit in the epoch.
    fn notify_leader_change(&mut self, cx: &mut QuorumCx<'_, S>) {
        let leader_id = match &self.role {
            Role::Leader(leader) => leader.has_claimed.then_some(self.config.node_id),
            Role::Resigned(_) => None,
            role => role.leader_id(self.config.node_id),
        };

        // A leader claims its epoch with its first commit, so the state machine has every record of
        // earlier epochs before it decides anything.
        debug_assert!(
            !self.has_claimed()
                || self.high_watermark > self.epoch_start_offset()
                || cx.planted.is(Mutation::OldEpochCommitted)
        );

        let current = (self.epoch, leader_id);
        if current != self.reported {
            self.reported = current;
            cx.effects.push(QuorumEffect::LeaderChanged {
                leader_id,
                epoch: self.epoch,
            });
        }
    }

    /// Requests the disk syncs that the quorum state file, the log and a new snapshot need.
    fn plan_syncs(&mut self, cx: &mut QuorumCx<'_, S>) -> Result<(), QuorumError> {
        let token = self.next_token.saturating_add(1);
        let planned = self.state_file.plan_sync(cx.store, token)?;
        self.request_sync(cx, planned);

        let token = self.next_token.saturating_add(1);
        let planned = self.log.plan_sync(cx.store, cx.now, token)?;
        self.request_sync(cx, planned);

        let token = self.next_token.saturating_add(1);
        let planned = self.plan_snapshot_sync(token);
        self.request_sync(cx, planned);
        Ok(())
    }

    /// Emits the effect for a planned disk sync, if there is one.
    fn request_sync(&mut self, cx: &mut QuorumCx<'_, S>, planned: Option<log::SyncTargets<S>>) {
        let Some((files, directories)) = planned else {
            return;
        };
        self.next_token = self.next_token.saturating_add(1);
        let files = files.into_iter().map(SyncTarget::File);
        let directories = directories.into_iter().map(SyncTarget::Directory);
        let targets = files.chain(directories).collect();
        cx.effects.push(QuorumEffect::Sync {
            targets,
            token: self.next_token,
        });
    }

    /// Handles a completed disk sync of the quorum state file, the log or a snapshot.
    fn on_synced(&mut self, cx: &mut QuorumCx<'_, S>, token: u64) -> Result<(), QuorumError> {
        // The token belongs to exactly one of the three.
        let is_claimed =
            self.state_file.synced(cx.store, token)? || self.log.synced(cx.store, token)?;
        if !is_claimed {
            self.on_snapshot_synced(cx, token)?;
        }
        self.update_local_progress(cx);
        Ok(())
    }

    /// Queues a Raft request to a peer, and records it as in flight. It is sent once `quorum-state`
    /// is durable.
    fn send(&mut self, cx: &QuorumCx<'_, S>, to: Peer, request: Request) {
        let correlation = self.links.sent(to.id, cx.now.monotonic);
        self.queue(Outgoing::Send(self.moved.locate(to), correlation, request));
    }

    /// Queues the response to a Raft request. It is sent once `quorum-state` is durable.
    fn reply(&mut self, to: RequestId, response: Response) {
        self.queue(Outgoing::Reply(to, response));
    }

    /// Queues a message behind the next write of `quorum-state`.
    fn queue(&mut self, message: Outgoing) {
        self.outbox.push_back(Queued {
            waits_for: NEXT_WRITE,
            message,
        });
    }

    /// Sends the queued Raft requests and responses that were waiting for a write of `quorum-state`
    /// which is now durable.
    fn flush_outbox(&mut self, cx: &mut QuorumCx<'_, S>) {
        let durable = self.state_file.durable();
        while let Some(queued) = self
            .outbox
            .pop_front_if(|queued| queued.waits_for <= durable)
        {
            cx.effects.push(match queued.message {
                Outgoing::Send(to, correlation, request) => QuorumEffect::Send {
                    to,
                    correlation,
                    request,
                },
                Outgoing::Reply(to, response) => QuorumEffect::Reply { to, response },
            });
        }
    }

    /// Raises the high watermark to `high_watermark`, capped at the log end offset. Never lowers
    /// it.
    fn advance_high_watermark(&mut self, cx: &mut QuorumCx<'_, S>, high_watermark: i64) {
        let high_watermark = high_watermark.min(self.log.end_offset());
        if self.high_watermark >= Some(high_watermark) {
            return;
        }

        self.high_watermark = Some(high_watermark);
        self.log.set_high_watermark(high_watermark);
        cx.effects
            .push(QuorumEffect::HighWatermarkAdvanced { high_watermark });
    }
}

impl From<LogError> for QuorumError {
    fn from(error: LogError) -> Self {
        Self::Log(error)
    }
}

impl std::fmt::Display for QuorumError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Store(path, error) => write!(f, "{path}: {error}"),
            Self::Log(error) => write!(f, "{error}"),
            Self::Broken(reason) => f.write_str(reason),
        }
    }
}

impl std::error::Error for QuorumError {}
