//! Elections: a replica takes up its role, asks for votes, grants them, and resigns.

use ottla_base::time::Instant;
use ottla_log::{AppendBatch, LogStore};
use ottla_planted::Mutation;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{
    BeginQuorumEpochRequest, BeginQuorumEpochResponse, EndQuorumEpochRequest,
    EndQuorumEpochResponse, VoteRequest, VoteResponse,
};
use ottla_record::compression::Compressors;
use ottla_record::{BatchBuilder, BatchView, ControlRecordType};

use super::leader::Leader;
use super::peers::Peer;
use super::role::{Candidate, Election, Follower, Prospective, Resigned, Role, Unattached};
use super::rpc::{self, Request, begin_quorum_epoch, end_quorum_epoch, vote};
use super::voters::{ReplicaKey, key_of};
use super::{Quorum, QuorumCx, QuorumError};
use crate::quorum::control::{self, Endpoints};
use crate::quorum::quorum_state::QuorumState;

impl<S: LogStore> Quorum<S> {
    /// Restores the epoch, the vote and the role from `found`, the stored `quorum-state`.
    pub(super) fn restore_state(&mut self, now: Instant, found: Option<QuorumState>) {
        let own = self.key();
        let last_epoch = self.log.last_epoch();
        let election_at = self.random_timeout(now);
        let unattached = |leader_id| {
            Role::Unattached(Unattached {
                leader_id,
                election_at,
            })
        };

        // A file that is older than the log is outdated.
        let found = found.filter(|found| found.leader_epoch >= last_epoch);
        let Some(found) = found else {
            self.epoch = last_epoch;
            self.role = unattached(None);
            self.elect_if_sole_voter(now);
            return;
        };

        self.epoch = found.leader_epoch;
        let voted = ReplicaKey {
            id: found.voted_id,
            directory_id: found.voted_directory_id,
        };
        self.voted = (voted.id >= 0).then_some(voted);

        let leader_id = Some(found.leader_id).filter(|id| *id >= 0);
        let endpoints = leader_id
            .map(|id| self.voters().endpoints(id))
            .unwrap_or_default();
        let has_own_vote = self
            .voted
            .is_some_and(|voted| voted.id == own.id && voted.stands_for(own));
        self.role = match leader_id {
            // A restarted leader has lost its followers' progress, so it cannot go on leading.
            Some(id) if id == own.id => {
                self.voted = None;
                Role::Resigned(Resigned {
                    unacknowledged: self.other_voter_ids().collect(),
                    preferred: Vec::new(),
                    timeout_at: election_at,
                })
            }
            Some(leader_id) if !endpoints.is_empty() => {
                Role::Follower(self.new_follower(now, leader_id, endpoints))
            }
            // A candidacy resumes only if the log has no record of its epoch. Such a record means
            // that the election was decided, though `quorum-state` does not say so.
            None if has_own_vote && last_epoch < self.epoch => {
                let election = Election::new(self.voters(), own.id);
                Role::Candidate(Candidate {
                    election,
                    timeout_at: election_at,
                })
            }
            leader_id => unattached(leader_id),
        };
        self.elect_if_sole_voter(now);
    }

    /// Returns the ids of all voters but this replica.
    fn other_voter_ids(&self) -> impl Iterator<Item = i32> {
        let ids = self.voters().ids().into_iter();
        ids.filter(|id| *id != self.config.node_id)
    }

    /// Starts the election at once if this replica is the only voter.
    fn elect_if_sole_voter(&mut self, now: Instant) {
        let is_candidate = matches!(self.role, Role::Candidate(_));
        if self.voters().is_only_voter(self.key()) && !is_candidate {
            let election = Election::new(self.voters(), self.config.node_id);
            let timeout_at = self.random_timeout(now);
            self.role = Role::Prospective(Prospective {
                leader: None,
                election,
                timeout_at,
            });
        }
    }

    /// Tells whether this replica may stand for election. A voter may, and so may a removed voter
    /// until it knows that its removal is committed. The exception prevents deadlock: voters that
    /// lack the removal record may still need this replica's vote, but their logs are too short to
    /// get it.
    pub(super) fn may_be_candidate(&self) -> bool {
        if self.is_voter() {
            return true;
        }
        let history = self.log.voters();
        let uncommitted = history
            .last_offset()
            .filter(|offset| self.high_watermark <= Some(*offset));
        let before = uncommitted.and_then(|offset| history.before(offset));
        before.is_some_and(|voters| voters.is_voter(self.key()))
    }

    /// Does the work that is due in the current role. Returns true if the role has changed.
    pub(super) fn poll_role(&mut self, cx: &mut QuorumCx<'_, S>) -> Result<bool, QuorumError> {
        let now = cx.now.monotonic;
        let is_stopping = self.stopping.is_some();
        match &self.role {
            Role::Unattached(role) => {
                if self.may_be_candidate() && !is_stopping && role.election_at <= now {
                    self.become_prospective(cx);
                    return Ok(true);
                }
                self.fetch_from_anybody(cx);
            }
            Role::Prospective(role) => {
                if role.election.is_granted() {
                    self.become_candidate(cx);
                    return Ok(true);
                }
                if role.election.is_rejected() || (!is_stopping && role.timeout_at <= now) {
                    self.lose_pre_vote(cx);
                    return Ok(true);
                }
                self.ask_for_votes(cx, true);
            }
            Role::Candidate(role) => {
                if role.election.is_granted() {
                    self.become_leader(cx)?;
                    return Ok(true);
                }
                if !is_stopping && role.timeout_at <= now {
                    self.become_prospective(cx);
                    return Ok(true);
                }
                if !role.election.is_rejected() {
                    self.ask_for_votes(cx, false);
                }
            }
            Role::Leader(leader) => {
                if is_stopping || leader.is_to_resign || leader.has_lost_quorum(now) {
                    self.resign(cx);
                    return Ok(true);
                }
                self.announce_leadership(cx);
            }
            Role::Follower(_) => return Ok(self.poll_follower(cx)),
            Role::Resigned(role) => {
                if !is_stopping && role.timeout_at <= now {
                    let epoch = self.epoch.saturating_add(1);
                    self.become_unattached(cx, epoch, None);
                    return Ok(true);
                }
                self.send_end_quorum_epoch(cx);
            }
        }
        Ok(false)
    }

    /// Returns when the current role next has work to do, if ever.
    pub(super) fn role_deadline(&self, now: Instant) -> Option<Instant> {
        if self.stopping.is_some() {
            return None;
        }
        match &self.role {
            Role::Unattached(role) => self.may_be_candidate().then_some(role.election_at),
            Role::Prospective(role) => Some(role.timeout_at),
            Role::Candidate(role) => Some(role.timeout_at),
            Role::Leader(leader) => leader.deadline(),
            Role::Follower(role) => self.follower_deadline(role, now),
            Role::Resigned(role) => Some(role.timeout_at),
        }
    }

    /// Tells whether a Raft replica that is shutting down can stop without waiting for a new
    /// leader. It can if it is a follower or not a voter, or if the other reachable voters are too
    /// few to elect a leader.
    pub(super) fn may_stop(&self) -> bool {
        let is_reachable = |id: &i32| !self.unreached.contains(id);
        let reachable = self.other_voter_ids().filter(is_reachable).count();
        let can_elect = reachable >= self.voters().majority();
        !self.is_voter() || !can_elect || matches!(self.role, Role::Follower(_))
    }

    // Transitions.

    /// Changes the role, dropping requests in flight and any snapshot download. A former leader
    /// fails its waiting requests.
    fn set_role(&mut self, cx: &mut QuorumCx<'_, S>, role: Role) {
        self.links.reset_all();
        self.drop_download(cx);
        let parked_error = match &role {
            Role::Resigned(_) => ErrorCode::BrokerNotAvailable,
            _ => ErrorCode::NotLeaderOrFollower,
        };
        if let Role::Leader(leader) = std::mem::replace(&mut self.role, role) {
            self.fail_pending_requests(*leader, parked_error);
        }
    }

    /// Advances to `epoch`, and clears this replica's vote if the epoch is new.
    fn set_epoch(&mut self, epoch: i32) {
        // A message of an older epoch is refused or dropped before it can cause a transition.
        debug_assert!(
            epoch >= self.epoch,
            "epoch {epoch} follows epoch {}",
            self.epoch
        );
        if epoch > self.epoch {
            self.epoch = epoch;
            self.voted = None;
        }
    }

    /// Enters `epoch` without a leader to follow. The leader's id may be known, but not its
    /// address.
    pub(super) fn become_unattached(
        &mut self,
        cx: &mut QuorumCx<'_, S>,
        epoch: i32,
        leader_id: Option<i32>,
    ) {
        // The running timeout is kept, so that peers cannot delay an election by naming new epochs.
        let election_at = match &self.role {
            Role::Unattached(role) => role.election_at,
            Role::Candidate(role) => role.timeout_at,
            Role::Prospective(role) if !role.election.is_rejected() => role.timeout_at,
            Role::Resigned(role) => role.timeout_at,
            _ => self.random_timeout(cx.now.monotonic),
        };
        self.set_epoch(epoch);
        let role = Unattached {
            leader_id,
            election_at,
        };
        self.set_role(cx, Role::Unattached(role));
    }

    /// Makes this Raft replica follow `leader_id` in `epoch`. `endpoints` are the leader's
    /// addresses.
    pub(super) fn become_follower(
        &mut self,
        cx: &mut QuorumCx<'_, S>,
        epoch: i32,
        leader_id: i32,
        endpoints: Endpoints,
    ) {
        // A message that names this replica as the leader never causes a transition.
        debug_assert_ne!(leader_id, self.config.node_id, "a replica follows itself");
        self.set_epoch(epoch);
        let follower = self.new_follower(cx.now.monotonic, leader_id, endpoints);
        self.set_role(cx, Role::Follower(follower));
    }

    /// Builds the state for following this leader, with the fetch timeout starting at `now`.
    fn new_follower(&self, now: Instant, leader_id: i32, endpoints: Endpoints) -> Follower {
        Follower {
            leader_id,
            endpoints,
            fetch_timeout_at: now.plus_ms(self.config.fetch_timeout_ms),
            has_fetched: false,
            refusals: 0,
            stands_at: None,
            is_update_accepted: false,
            update_voter_at: now.plus_ms(self.config.fetch_timeout_ms),
        }
    }

    /// Starts a pre-vote, which leaves the epoch unchanged.
    pub(super) fn become_prospective(&mut self, cx: &mut QuorumCx<'_, S>) {
        let leader = match &self.role {
            Role::Follower(role) => Some((role.leader_id, role.endpoints.clone())),
            Role::Unattached(role) => role.leader_id.map(|id| (id, Endpoints::new())),
            _ => None,
        };
        let role = Prospective {
            leader,
            election: Election::new(self.voters(), self.config.node_id),
            timeout_at: self.random_timeout(cx.now.monotonic),
        };
        self.set_role(cx, Role::Prospective(role));
    }

    /// Stands for election in the next epoch.
    pub(super) fn become_candidate(&mut self, cx: &mut QuorumCx<'_, S>) {
        self.set_epoch(self.epoch.saturating_add(1));
        self.voted = Some(self.key());
        let role = Candidate {
            election: Election::new(self.voters(), self.config.node_id),
            timeout_at: self.random_timeout(cx.now.monotonic),
        };
        self.set_role(cx, Role::Candidate(role));
    }

    /// Handles a lost pre-vote. The replica follows its previous leader again if it knows that
    /// leader's address, and otherwise enters the `Unattached` state.
    fn lose_pre_vote(&mut self, cx: &mut QuorumCx<'_, S>) {
        let Role::Prospective(role) = &self.role else {
            return;
        };
        match role.leader.clone() {
            Some((leader_id, endpoints)) if !endpoints.is_empty() => {
                self.become_follower(cx, self.epoch, leader_id, endpoints);
            }
            leader => self.become_unattached(cx, self.epoch, leader.map(|(id, _)| id)),
        }
    }

    /// Becomes the leader, and appends the epoch's first record: a leader change with the voters.
    fn become_leader(&mut self, cx: &mut QuorumCx<'_, S>) -> Result<(), QuorumError> {
        let Role::Candidate(candidate) = &self.role else {
            return Ok(());
        };

        // A candidate votes for itself, and grants no other vote until its epoch ends.
        debug_assert_eq!(self.voted.map(|voted| voted.id), Some(self.config.node_id));
        // Each voter is counted on one side only, and two majorities overlap.
        debug_assert!(candidate.election.is_granted() && !candidate.election.is_rejected());

        let granting = candidate.election.granting();
        let voters = self.voters().clone();
        let epoch_start_offset = self.log.end_offset();
        let mut batch = BatchBuilder::control(epoch_start_offset, self.epoch);
        let change = control::leader_change(self.config.node_id, &voters.ids(), &granting);
        batch.append_control(cx.now.wall, ControlRecordType::LeaderChange, &change);

        // The voters are written too if only the bootstrap snapshot has them, or if this leader's
        // own entry has changed.
        let kraft_version = self.kraft_version();
        let is_from_format = self.log.voters().last_offset() == Some(-1);
        if kraft_version > 0 && (is_from_format || voters.is_outdated(&self.as_voter())) {
            let updated = voters
                .updated(self.as_voter())
                .unwrap_or_else(|| voters.clone());
            let version = control::kraft_version(kraft_version);
            batch.append_control(cx.now.wall, ControlRecordType::KRaftVersion, &version);
            let record = control::voters(&updated.to_vec());
            batch.append_control(cx.now.wall, ControlRecordType::KRaftVoters, &record);
        }

        let mut leader = Leader::new(&self.config, cx.now.monotonic, epoch_start_offset, &voters);
        leader.declared_voters = voters
            .unheard()
            .updated_by_id(self.as_voter())
            .unwrap_or_default();
        self.voted = None;
        self.set_role(cx, Role::Leader(Box::new(leader)));
        self.append_control(cx, &batch)?;
        Ok(())
    }

    /// Appends a control batch as the leader, and returns its base offset. A voter set in it takes
    /// effect at once, before it is committed.
    pub(super) fn append_control(
        &mut self,
        cx: &mut QuorumCx<'_, S>,
        batch: &BatchBuilder,
    ) -> Result<i64, QuorumError> {
        // Only a new leader and a leader's change of voters write control records.
        debug_assert!(
            matches!(self.role, Role::Leader(_)),
            "a {:?} appends",
            self.role.name()
        );

        let bytes = batch.build(&Compressors::default());
        let view =
            BatchView::read(&bytes).map_err(|error| QuorumError::Broken(error.to_string()))?;
        let append = AppendBatch {
            header: *view.header(),
            body: view.body(),
        };
        let base_offset = self
            .log
            .append_as_leader(cx.store, cx.now, self.epoch, append)?;
        self.log.note_control(view, base_offset)?;
        self.on_append(cx);
        Ok(base_offset)
    }

    /// Gives up the leadership. The voters are then told, so that they need not wait for a timeout.
    pub(super) fn resign(&mut self, cx: &mut QuorumCx<'_, S>) {
        let Role::Leader(leader) = &self.role else {
            return;
        };
        let role = Resigned {
            preferred: leader.voters_by_progress(),
            unacknowledged: self.other_voter_ids().collect(),
            timeout_at: self.random_timeout(cx.now.monotonic),
        };
        self.set_role(cx, Role::Resigned(role));
    }

    // Requests.

    /// Sends Vote requests to the voters that have not yet answered in this election. Does nothing
    /// unless this replica is a candidate or a prospective candidate.
    fn ask_for_votes(&mut self, cx: &mut QuorumCx<'_, S>, pre_vote: bool) {
        let unrecorded = match &self.role {
            Role::Prospective(role) => role.election.unrecorded(),
            Role::Candidate(role) => role.election.unrecorded(),
            _ => return,
        };
        for id in unrecorded {
            if !self.is_ready(cx, id) {
                continue;
            }
            let Some(peer) = self.voters().peer(id, &self.config.listener) else {
                continue;
            };

            let voter = self.voters().get(id).map(key_of);
            let vote = vote::Vote {
                replica: self.key(),
                epoch: self.epoch,
                last_epoch: self.log.last_epoch(),
                last_offset: self.log.end_offset(),
                pre_vote,
                voter,
            };
            let request = vote::request(&self.config, &vote);
            self.send(cx, peer, Request::Vote(request));
        }
    }

    /// Periodically reminds the voters that have not fetched lately that this replica is the
    /// leader, by sending BeginQuorumEpoch.
    fn announce_leadership(&mut self, cx: &mut QuorumCx<'_, S>) {
        let now = cx.now.monotonic;
        let pause = self.config.fetch_timeout_ms.saturating_div(2);
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        if leader.begin_at > now {
            return;
        }
        leader.begin_at = now.plus_ms(pause);

        let silent = leader.silent_voters(now, pause);
        let voters: Vec<(Peer, ReplicaKey)> = silent
            .into_iter()
            .filter_map(|key| Some((self.voters().peer(key.id, &self.config.listener)?, key)))
            .filter(|(peer, _)| self.is_ready(cx, peer.id))
            .collect();
        for (peer, key) in voters {
            let request = begin_quorum_epoch::request(&self.config, self.epoch, key);
            self.send(cx, peer, Request::BeginQuorumEpoch(request));
        }
    }

    /// Sends EndQuorumEpoch to the voters that have not yet acknowledged this leader's resignation.
    fn send_end_quorum_epoch(&mut self, cx: &mut QuorumCx<'_, S>) {
        let Role::Resigned(role) = &self.role else {
            return;
        };
        let preferred = role.preferred.clone();
        let peer = |id: &i32| self.voters().peer(*id, &self.config.listener);
        let mut peers: Vec<Peer> = role.unacknowledged.iter().filter_map(peer).collect();
        peers.retain(|peer| self.is_ready(cx, peer.id));

        for peer in peers {
            let request = end_quorum_epoch::request(&self.config, self.epoch, &preferred);
            self.send(cx, peer, Request::EndQuorumEpoch(request));
        }
    }

    /// Returns whether a request may be sent to peer `id` now: none is in flight and no backoff
    /// runs.
    pub(super) fn is_ready(&self, cx: &QuorumCx<'_, S>, id: i32) -> bool {
        self.links.is_ready(id, cx.now.monotonic)
    }

    // Incoming requests, and responses.

    pub(super) fn handle_vote(
        &mut self,
        cx: &mut QuorumCx<'_, S>,
        version: i16,
        request: &VoteRequest,
    ) -> VoteResponse {
        let asked = match vote::read(&self.config, request) {
            Ok(asked) => asked,
            Err(error) => return vote::refusal(error),
        };
        let outcome = self.vote(cx, &asked);
        let error = outcome.err().unwrap_or(ErrorCode::None);
        let granted = outcome == Ok(true);
        vote::response(&self.config, version, error, &self.leader_view(), granted)
    }

    /// Decides whether to grant a request for a vote or a pre-vote, and returns the decision. A
    /// granted vote is recorded, but a pre-vote is not.
    fn vote(&mut self, cx: &mut QuorumCx<'_, S>, asked: &vote::Vote) -> Result<bool, ErrorCode> {
        let is_epoch_possible = if asked.pre_vote {
            asked.last_epoch <= asked.epoch
        } else {
            asked.last_epoch < asked.epoch
        };
        if asked.last_offset < 0 || asked.last_epoch < 0 || !is_epoch_possible {
            return Err(ErrorCode::InvalidRequest);
        }

        self.check_voter_request(asked.replica.id, asked.epoch)?;
        if asked.epoch > self.epoch {
            self.become_unattached(cx, asked.epoch, None);
        }
        if !self.is_addressed_to_self(asked.voter) {
            return Err(ErrorCode::InvalidVoterKey);
        }

        let is_granted = self.would_grant(cx, asked);

        if is_granted && !asked.pre_vote && self.voted.is_none() {
            self.voted = Some(asked.replica);
            let election_at = self.random_timeout(cx.now.monotonic);
            match &mut self.role {
                Role::Unattached(role) => role.election_at = election_at,
                Role::Prospective(role) => role.timeout_at = election_at,
                _ => {}
            }
        }

        // The candidate's epoch was adopted above, and a vote is recorded before it is granted.
        debug_assert!(
            !is_granted
                || asked.pre_vote
                || (self.epoch, self.voted.map(|voted| voted.id))
                    == (asked.epoch, Some(asked.replica.id)),
            "a granted vote is not recorded"
        );
        Ok(is_granted)
    }

    /// Tells whether this replica, in its current role, grants a valid request for a vote or a
    /// pre-vote.
    fn would_grant(&self, cx: &QuorumCx<'_, S>, asked: &vote::Vote) -> bool {
        let own_end = (self.log.last_epoch(), self.log.end_offset());
        let is_up_to_date = (asked.last_epoch, asked.last_offset) >= own_end
            || cx.planted.is(Mutation::VoteForShorterLog);

        if asked.pre_vote {
            // A pre-vote is refused while the leader is known to be alive.
            let is_leader_alive = match &self.role {
                Role::Leader(_) => true,
                Role::Follower(role) => role.has_fetched && role.stands_at.is_none(),
                _ => false,
            };
            let ignores_leader = cx.planted.is(Mutation::PreVoteIgnoresLeader);
            return is_up_to_date && (!is_leader_alive || ignores_leader);
        }

        if !matches!(self.role, Role::Unattached(_) | Role::Prospective(_)) {
            return false;
        }
        match self.voted {
            Some(voted) => voted.stands_for(asked.replica),
            None => {
                self.leader_id().is_none()
                    && is_up_to_date
                    && asked.replica.id != self.config.node_id
            }
        }
    }

    /// Rejects a Raft request with a stale epoch or a negative sender id. If this node is the only
    /// voter, it also rejects a sender that it does not know as a voter.
    fn check_voter_request(&self, remote_id: i32, epoch: i32) -> Result<(), ErrorCode> {
        if epoch < self.epoch {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        if remote_id < 0 {
            return Err(ErrorCode::InvalidRequest);
        }
        // Only a sole voter itself can add voters, so an unknown sender has another voter set.
        if self.voters().is_only_voter(self.key()) && !self.log.voters().contains_voter(remote_id) {
            return Err(ErrorCode::InconsistentVoterSet);
        }
        Ok(())
    }

    /// Tells whether a request addressed to `voter` is meant for this replica. Returns true if the
    /// request names no voter.
    fn is_addressed_to_self(&self, voter: Option<ReplicaKey>) -> bool {
        voter.is_none_or(|key| key.stands_for(self.key()))
    }

    /// Handles a voter's response to a vote or pre-vote. Returns `false` if the request failed and
    /// a backoff is needed.
    pub(super) fn handle_vote_response(
        &mut self,
        cx: &mut QuorumCx<'_, S>,
        peer: i32,
        response: &VoteResponse,
    ) -> bool {
        let (answer, granted) = match vote::read_response(&self.config, response) {
            Ok(read) => read,
            Err(ErrorCode::UnsupportedVersion) if matches!(self.role, Role::Prospective(_)) => {
                self.become_candidate(cx);
                return true;
            }
            Err(_) => return false,
        };
        if let Some(succeeded) = self.handle_common_response(cx, &answer) {
            return succeeded;
        }
        if answer.error != ErrorCode::None {
            return false;
        }

        match &mut self.role {
            Role::Prospective(role) => role.election.record(peer, granted),
            Role::Candidate(role) => role.election.record(peer, granted),
            _ => {}
        }
        true
    }

    pub(super) fn handle_begin_quorum_epoch(
        &mut self,
        cx: &mut QuorumCx<'_, S>,
        version: i16,
        request: &BeginQuorumEpochRequest,
    ) -> BeginQuorumEpochResponse {
        let begin = match begin_quorum_epoch::read(&self.config, request) {
            Ok(begin) => begin,
            Err(error) => return begin_quorum_epoch::refusal(error),
        };
        let error = match self.adopt_leader(cx, begin.leader) {
            Err(error) => error,
            Ok(()) if self.is_addressed_to_self(begin.voter) => ErrorCode::None,
            Ok(()) => ErrorCode::InvalidVoterKey,
        };
        begin_quorum_epoch::response(&self.config, version, error, &self.leader_view())
    }

    /// Adopts the leader and epoch announced in a BeginQuorumEpoch or EndQuorumEpoch request.
    fn adopt_leader(
        &mut self,
        cx: &mut QuorumCx<'_, S>,
        mut leader: rpc::LeaderView,
    ) -> Result<(), ErrorCode> {
        self.check_voter_request(leader.leader_id, leader.epoch)?;
        if leader.endpoints.is_empty() {
            leader.endpoints = self.voters().endpoints(leader.leader_id);
        }
        if !self.maybe_transition(cx, &leader) {
            return Err(ErrorCode::UnknownServerError);
        }
        Ok(())
    }

    pub(super) fn handle_end_quorum_epoch(
        &mut self,
        cx: &mut QuorumCx<'_, S>,
        version: i16,
        request: &EndQuorumEpochRequest,
    ) -> EndQuorumEpochResponse {
        let end = match end_quorum_epoch::read(&self.config, request) {
            Ok(end) => end,
            Err(error) => return end_quorum_epoch::refusal(error),
        };
        let leader_id = end.leader.leader_id;
        let adopted = self.adopt_leader(cx, end.leader);
        let error = adopted.err().unwrap_or(ErrorCode::None);

        let wait = self.wait_after_resignation(&end.preferred);
        if let Role::Follower(role) = &mut self.role
            && error == ErrorCode::None
            && role.leader_id == leader_id
        {
            role.fetch_timeout_at = cx.now.monotonic.plus_ms(wait);
        }
        end_quorum_epoch::response(&self.config, version, error, &self.leader_view())
    }

    /// Returns how many milliseconds this replica waits before starting an election after the
    /// leader has resigned. The first of the leader's `preferred` successors does not wait, and
    /// each later one waits longer.
    fn wait_after_resignation(&self, preferred: &[ReplicaKey]) -> i64 {
        let longest = self.config.election_backoff_max_ms;
        let Some(position) = preferred.iter().position(|key| key.stands_for(self.key())) else {
            return longest;
        };
        let Some(doublings) = position.checked_sub(1) else {
            return 0;
        };

        let halvings = u32::try_from(preferred.len().saturating_sub(1)).unwrap_or(u32::MAX);
        let shortest = longest.checked_shr(halvings).unwrap_or(0);
        let doublings = u32::try_from(doublings).unwrap_or(u32::MAX);
        shortest
            .saturating_mul(2_i64.saturating_pow(doublings))
            .min(longest)
    }

    /// Handles an EndQuorumEpoch response. Returns `false` if the request failed and a backoff is
    /// needed.
    pub(super) fn handle_end_response(
        &mut self,
        cx: &mut QuorumCx<'_, S>,
        peer: i32,
        response: &EndQuorumEpochResponse,
    ) -> bool {
        let Ok(answer) = end_quorum_epoch::read_response(&self.config, response) else {
            return false;
        };
        if let Some(succeeded) = self.handle_common_response(cx, &answer) {
            return succeeded;
        }

        if let Role::Resigned(role) = &mut self.role
            && answer.error == ErrorCode::None
        {
            role.unacknowledged.remove(&peer);
        }
        answer.error == ErrorCode::None
    }

    /// Returns a time between one and two `controller.quorum.election.timeout.ms` from now.
    pub(super) fn random_timeout(&mut self, now: Instant) -> Instant {
        let timeout_ms = self.config.election_timeout_ms.max(1);
        let jitter = self.rng.below(u64::try_from(timeout_ms).unwrap_or(1));
        now.plus_ms(timeout_ms.saturating_add(i64::try_from(jitter).unwrap_or(0)))
    }

    /// Returns the peers to ask who the quorum's leader is: the bootstrap servers, which are given
    /// negative ids, and the other voters. In a static quorum, the voters are included only if
    /// there are no bootstrap servers.
    pub(super) fn discovery_peers(&self) -> Vec<Peer> {
        let servers = &self.config.bootstrap_servers;
        let mut peers: Vec<Peer> = (2_i32..)
            .zip(servers)
            .map(|(number, (host, port))| Peer {
                id: number.saturating_neg(),
                host: host.clone(),
                port: *port,
            })
            .collect();
        if !peers.is_empty() && self.kraft_version() == 0 {
            return peers;
        }

        // The nodes that were listed may all have left since.
        let voters = self
            .other_voter_ids()
            .filter_map(|id| self.voters().peer(id, &self.config.listener));
        peers.extend(voters.filter(|peer| !servers.contains(&(peer.host.clone(), peer.port))));
        peers
    }
}
