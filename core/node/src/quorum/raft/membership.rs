//! Changing the voters, one at a time: the next change waits until the last one is committed
//! (KIP-853).

use ottla_base::time::Instant;
use ottla_client::network::introduction;
use ottla_log::LogStore;
use ottla_planted::Mutation;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{
    AddRaftVoterRequest, ApiVersionsResponse, RemoveRaftVoterRequest, UpdateRaftVoterRequest,
    UpdateRaftVoterResponse,
};
use ottla_record::{BatchBuilder, ControlRecordType};

use super::peers::Peer;
use super::role::Role;
use super::rpc::voters::{self as rpc, Outcome};
use super::rpc::{Request, Response};
use super::voters::{ReplicaKey, VoterSet, key_of};
use super::{Quorum, QuorumCx, QuorumError, RequestId};
use crate::quorum::control::{self, Voter};

const KRAFT_VERSION: &str = "kraft.version";

/// A voter change whose request is not answered yet.
#[derive(Clone, Debug)]
pub(super) struct PendingVoterChange {
    from: RequestId,
    kind: VoterChangeKind,
    /// The offset of the change's record; `None` while the new voter's ApiVersions is awaited.
    offset: Option<i64>,
    /// When the request times out. The change may still take effect.
    pub until: Instant,
}

/// The kind of a pending voter change: an addition or a removal.
#[derive(Clone, Debug)]
enum VoterChangeKind {
    Add {
        voter: Voter,
        ack_when_committed: bool,
    },
    Remove,
}

impl<S: LogStore> Quorum<S> {
    /// Handles AddRaftVoter. Returns the error if the request is refused at once. Returns `None` if
    /// the change has begun, in which case the response is sent later.
    pub(super) fn handle_add_voter(
        &mut self,
        cx: &mut QuorumCx<'_, S>,
        from: RequestId,
        request: &AddRaftVoterRequest,
    ) -> Option<Outcome> {
        self.add_voter(cx, from, request).err().map(Err)
    }

    /// Validates an AddRaftVoter request, and starts the change by sending ApiVersions to the new
    /// voter.
    fn add_voter(
        &mut self,
        cx: &mut QuorumCx<'_, S>,
        from: RequestId,
        request: &AddRaftVoterRequest,
    ) -> Result<(), (ErrorCode, Option<String>)> {
        self.check_cluster(request.cluster_id.as_deref())?;
        self.check_leader_request(self.epoch)
            .map_err(|error| (error, None))?;
        let key = ReplicaKey {
            id: request.voter_id,
            directory_id: request.voter_directory_id,
        };
        if key.id < 0 || key.directory_id.is_zero() {
            return Err(invalid_request_error(
                "Add voter request didn't include a valid voter".to_owned(),
            ));
        }

        let endpoints = rpc::add_endpoints(request);
        let Some(peer) = Peer::at(key.id, &endpoints, &self.config.listener) else {
            return Err(invalid_request_error(format!(
                "Add voter request didn't include the endpoint ({endpoints:?}) for the default listener ListenerName({})",
                self.config.listener
            )));
        };

        self.check_voter_change_allowed(cx, "adding")?;
        if self.voters().get(key.id).is_some() {
            let sentence = format!(
                "The voter id for {} is already part of the set of voters [{}].",
                describe_key(key),
                self.describe_voters()
            );
            return Err((ErrorCode::DuplicateVoter, Some(sentence)));
        }

        if !self.is_ready(cx, key.id) {
            let sentence = format!(
                "New voter {} is not ready to receive requests",
                describe_key(key)
            );
            return Err((ErrorCode::RequestTimedOut, Some(sentence)));
        }

        let voter = Voter {
            id: key.id,
            directory_id: key.directory_id,
            endpoints,
            kraft_versions: (0, 0),
        };
        let kind = VoterChangeKind::Add {
            voter,
            ack_when_committed: request.ack_when_committed,
        };
        let until = cx.now.monotonic.plus_ms(self.config.request_timeout_ms);

        if let Role::Leader(leader) = &mut self.role {
            leader.change = Some(PendingVoterChange {
                from,
                kind,
                offset: None,
                until,
            });
        }
        self.send(cx, peer, Request::ApiVersions(introduction()));
        Ok(())
    }

    /// Continues an AddRaftVoter operation once the new voter, `peer`, has answered ApiVersions.
    /// `response` is `None` if that request failed. Appends the new voter set if `peer` supports
    /// the quorum's `kraft.version` and has caught up.
    pub(super) fn handle_api_versions(
        &mut self,
        cx: &mut QuorumCx<'_, S>,
        peer: i32,
        response: Option<&ApiVersionsResponse>,
    ) -> Result<(), QuorumError> {
        let Role::Leader(leader) = &mut self.role else {
            return Ok(());
        };
        let is_awaited = |change: &mut PendingVoterChange| {
            change.offset.is_none()
                && matches!(&change.kind, VoterChangeKind::Add { voter, .. } if voter.id == peer)
        };
        let Some(mut change) = leader.change.take_if(is_awaited) else {
            return Ok(());
        };

        let VoterChangeKind::Add {
            voter,
            ack_when_committed,
        } = &mut change.kind
        else {
            return Ok(());
        };

        let is_caught_up = leader.is_caught_up(key_of(voter), cx.now);
        let finalized = self.log.voters().kraft_version();
        if let Err(refusal) = admit_voter(voter, response, finalized, is_caught_up) {
            self.reply_to_voter_change(&change, Err(refusal));
            return Ok(());
        }

        let Some(voters) = self.log.voters().last().with(voter.clone()) else {
            return Ok(());
        };
        let waits_for_commit = *ack_when_committed;
        change.offset = Some(self.append_voters(cx, &voters)?);
        match &mut self.role {
            Role::Leader(leader) if waits_for_commit => leader.change = Some(change),
            _ => self.reply_to_voter_change(&change, Ok(())),
        }
        Ok(())
    }

    /// Starts removing a voter from the Raft quorum. Returns `Some` with an error if the request is
    /// refused. `None` means that it was accepted, and the response waits for the change to commit.
    pub(super) fn handle_remove_voter(
        &mut self,
        cx: &mut QuorumCx<'_, S>,
        from: RequestId,
        request: &RemoveRaftVoterRequest,
    ) -> Result<Option<Outcome>, QuorumError> {
        let voters = match self.remaining_voters(cx, request) {
            Ok(voters) => voters,
            Err(refusal) => return Ok(Some(Err(refusal))),
        };
        let offset = Some(self.append_voters(cx, &voters)?);
        let until = cx.now.monotonic.plus_ms(self.config.request_timeout_ms);

        if let Role::Leader(leader) = &mut self.role {
            leader.change = Some(PendingVoterChange {
                from,
                kind: VoterChangeKind::Remove,
                offset,
                until,
            });
        }
        Ok(None)
    }

    /// Validates a RemoveRaftVoter request, and returns the voter set without that voter.
    fn remaining_voters(
        &self,
        cx: &QuorumCx<'_, S>,
        request: &RemoveRaftVoterRequest,
    ) -> Result<VoterSet, (ErrorCode, Option<String>)> {
        self.check_cluster(request.cluster_id.as_deref())?;
        self.check_leader_request(self.epoch)
            .map_err(|error| (error, None))?;
        let key = ReplicaKey {
            id: request.voter_id,
            directory_id: request.voter_directory_id,
        };
        if key.id < 0 || key.directory_id.is_zero() {
            return Err(invalid_request_error(
                "Remove voter request didn't include a valid voter".to_owned(),
            ));
        }

        self.check_voter_change_allowed(cx, "removing")?;
        self.voters().without(key).ok_or_else(|| {
            let sentence = format!(
                "Cannot remove voter {} from the set of voters [{}]",
                describe_key(key),
                self.describe_voters()
            );
            (ErrorCode::VoterNotFound, Some(sentence))
        })
    }

    /// Lists the current voters for an error message.
    fn describe_voters(&self) -> String {
        let voters = self.voters().iter().map(key_of);
        Vec::from_iter(voters.map(describe_key)).join(", ")
    }

    /// Handles UpdateRaftVoter, by which a voter tells the leader its endpoints and supported
    /// `kraft.version` range. From `kraft.version` 1 on, a change is appended to the log.
    pub(super) fn handle_update_voter(
        &mut self,
        cx: &mut QuorumCx<'_, S>,
        request: &UpdateRaftVoterRequest,
    ) -> Result<UpdateRaftVoterResponse, QuorumError> {
        let voter = rpc::read_update(request);
        let error = match self.check_update(cx, request, &voter) {
            Err(error) => error,
            // The log holds voter sets only from `kraft.version` 1 on.
            Ok(()) if self.kraft_version() == 0 => self.remember_voter(voter),
            Ok(()) => match self.voters().updated(voter.clone()) {
                None => ErrorCode::VoterNotFound,
                Some(_) if !self.voters().is_outdated(&voter) => ErrorCode::None,
                Some(voters) => {
                    self.append_voters(cx, &voters)?;
                    ErrorCode::None
                }
            },
        };
        Ok(rpc::update_response(
            &self.config,
            error,
            &self.leader_view(),
        ))
    }

    /// Keeps a voter's updated details in the leader's memory, since at `kraft.version` 0 the log
    /// cannot store voters. A later upgrade to version 1 uses them. Returns an error code if this
    /// replica is not the leader or the voter is unknown.
    fn remember_voter(&mut self, voter: Voter) -> ErrorCode {
        let Role::Leader(leader) = &mut self.role else {
            return ErrorCode::NotLeaderOrFollower;
        };
        match leader.declared_voters.updated_by_id(voter) {
            Some(updated) => {
                leader.declared_voters = updated;
                ErrorCode::None
            }
            None => ErrorCode::VoterNotFound,
        }
    }

    /// Returns why the quorum cannot upgrade to a `kraft.version`, if this leader would refuse. A
    /// voter counts as supporting a version only once it has told the leader so.
    pub(crate) fn upgrade_refusal(&self, version: i16) -> Option<String> {
        let Role::Leader(leader) = &self.role else {
            return None;
        };
        if leader.declared_voters.support(version) {
            return None;
        }
        Some(format!(
            "Invalid upgrade of {KRAFT_VERSION} to KRAFT_VERSION_{version} because not all of the voters support it"
        ))
    }

    /// Raises `kraft.version` to `version`, and writes the voter set to the log, which defines the
    /// voters from then on. Does nothing unless this replica leads, the version is newer and all
    /// voters support it.
    pub fn upgrade(&mut self, cx: &mut QuorumCx<'_, S>, version: i16) -> Result<(), QuorumError> {
        let Role::Leader(leader) = &self.role else {
            return Ok(());
        };
        if version <= self.kraft_version() || !leader.declared_voters.support(version) {
            return Ok(());
        }

        let mut batch = BatchBuilder::control(self.log.end_offset(), self.epoch);
        let voters = control::voters(&leader.declared_voters.to_vec());
        let record = control::kraft_version(version);
        batch.append_control(cx.now.wall, ControlRecordType::KRaftVersion, &record);
        batch.append_control(cx.now.wall, ControlRecordType::KRaftVoters, &voters);
        self.append_control(cx, &batch)?;
        self.poll(cx)
    }

    /// Validates an UpdateRaftVoter request: its cluster id and leader epoch, and the voter's key,
    /// endpoint and supported `kraft.version` range.
    fn check_update(
        &self,
        cx: &QuorumCx<'_, S>,
        request: &UpdateRaftVoterRequest,
        voter: &Voter,
    ) -> Result<(), ErrorCode> {
        if !self.config.matches_cluster(request.cluster_id.as_ref()) {
            return Err(ErrorCode::InconsistentClusterId);
        }

        self.check_leader_request(request.current_leader_epoch)?;
        let (min, max) = voter.kraft_versions;
        let has_endpoint = Peer::at(voter.id, &voter.endpoints, &self.config.listener).is_some();
        if voter.id < 0 || voter.directory_id.is_zero() || !has_endpoint || min < 0 || max < min {
            return Err(ErrorCode::InvalidRequest);
        }

        if self.kraft_version() > 0 {
            self.check_voter_change_allowed(cx, "updating")
                .map_err(|(error, _)| error)?;
        }
        if !(min..=max).contains(&self.kraft_version()) {
            return Err(ErrorCode::InvalidRequest);
        }
        Ok(())
    }

    /// Appends a control record with the new voter set, and returns its offset.
    fn append_voters(
        &mut self,
        cx: &mut QuorumCx<'_, S>,
        voters: &VoterSet,
    ) -> Result<i64, QuorumError> {
        let mut batch = BatchBuilder::control(self.log.end_offset(), self.epoch);
        let record = control::voters(&voters.to_vec());
        batch.append_control(cx.now.wall, ControlRecordType::KRaftVoters, &record);
        self.append_control(cx, &batch)
    }

    /// Fails with INCONSISTENT_CLUSTER_ID if a request names another cluster. A request without a
    /// cluster id passes.
    fn check_cluster(&self, cluster_id: Option<&str>) -> Result<(), (ErrorCode, Option<String>)> {
        match cluster_id {
            Some(id) if *id != *self.config.cluster_id => Err((
                ErrorCode::InconsistentClusterId,
                Some(format!(
                    "The given id \"{id}\" doesn't match the cluster id \"{}\"",
                    self.config.cluster_id
                )),
            )),
            _ => Ok(()),
        }
    }

    /// Checks that a voter change may begin. The leader must have committed a record in its epoch,
    /// and the previous change must be finished and committed. Two uncommitted changes could give
    /// disjoint majorities. `doing` names the operation in an error message.
    fn check_voter_change_allowed(
        &self,
        cx: &QuorumCx<'_, S>,
        doing: &str,
    ) -> Result<(), (ErrorCode, Option<String>)> {
        let Role::Leader(leader) = &self.role else {
            return Err((ErrorCode::NotLeaderOrFollower, None));
        };
        let timed_out = |sentence: String| Err((ErrorCode::RequestTimedOut, Some(sentence)));
        let is_lax = cx.planted.is(Mutation::VoterChangesOverlap);
        if leader.change.is_some() && !is_lax {
            let sentence =
                "Request timed out waiting for leader to handle previous voter change request";
            return timed_out(sentence.to_owned());
        }

        let Some(high_watermark) = leader.high_watermark else {
            return timed_out(
                "Request timed out waiting for leader to establish HWM and fence previous voter changes"
                    .to_owned(),
            );
        };
        let history = self.log.voters();
        if history.kraft_version() == 0 {
            let sentence = format!(
                "Cluster doesn't support {doing} voter because the {KRAFT_VERSION} feature is 0"
            );
            return Err((ErrorCode::UnsupportedVersion, Some(sentence)));
        }

        let offset = history.last_offset();
        if offset.is_none_or(|offset| offset >= high_watermark) && !is_lax {
            return timed_out(format!(
                "Request timed out waiting for voters to commit the latest voter change at {offset:?} with HWM {high_watermark}"
            ));
        }
        Ok(())
    }

    /// Responds to the pending voter change once `high_watermark` has passed it. Also makes this
    /// leader resign if the committed voter set no longer includes it.
    pub(super) fn change_committed(&mut self, high_watermark: i64) {
        let is_voter = self.is_voter();
        let are_committed = self
            .log
            .voters()
            .last_offset()
            .is_none_or(|offset| offset < high_watermark);
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        if are_committed && !is_voter {
            leader.is_to_resign = true;
        }

        let is_done = |change: &mut PendingVoterChange| {
            change.offset.is_some_and(|offset| offset < high_watermark)
        };
        if let Some(change) = leader.change.take_if(is_done) {
            self.reply_to_voter_change(&change, Ok(()));
        }
    }

    /// Fails the pending voter change if its deadline has passed.
    pub(super) fn expire_change(&mut self, cx: &QuorumCx<'_, S>) {
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        if let Some(change) = leader
            .change
            .take_if(|change| change.until <= cx.now.monotonic)
        {
            self.reply_to_voter_change(&change, Err((ErrorCode::RequestTimedOut, None)));
        }
    }

    /// Sends `outcome` as the response to the AddRaftVoter or RemoveRaftVoter request that began
    /// `change`.
    pub(super) fn reply_to_voter_change(&mut self, change: &PendingVoterChange, outcome: Outcome) {
        let response = match change.kind {
            VoterChangeKind::Add { .. } => Response::AddRaftVoter(rpc::add_response(outcome)),
            VoterChangeKind::Remove => Response::RemoveRaftVoter(rpc::remove_response(outcome)),
        };
        self.reply(change.from, response);
    }
}

/// Checks that a new voter has answered ApiVersions, supports the `finalized` `kraft.version` and
/// has caught up. Stores the versions that it supports in `voter`.
fn admit_voter(
    voter: &mut Voter,
    response: Option<&ApiVersionsResponse>,
    finalized: i16,
    is_caught_up: bool,
) -> Outcome {
    let Some(response) = response.filter(|response| response.error_code == 0) else {
        let error = response.map_or(ErrorCode::BrokerNotAvailable, |response| {
            super::rpc::error_of(response.error_code)
        });
        let sentence = format!(
            "Aborted add voter operation for since API_VERSIONS returned an error {}",
            error.name()
        );
        return Err((ErrorCode::RequestTimedOut, Some(sentence)));
    };

    let mut features = response.supported_features.iter();
    let supported = features.find(|feature| *feature.name == *KRAFT_VERSION);
    let min = supported.map_or(0, |feature| feature.min_version);
    let max = supported.map_or(0, |feature| feature.max_version);
    voter.kraft_versions = (min, max);
    if !(min..=max).contains(&finalized) {
        return Err(invalid_request_error(format!(
            "Aborted add voter operation for {} since the {KRAFT_VERSION} range (min: {min}, max: {max}) doesn't support the finalized version {finalized}",
            describe_key(key_of(voter))
        )));
    }

    if !is_caught_up {
        let sentence = format!(
            "Aborted add voter operation for {} since it is lagging behind",
            describe_key(key_of(voter))
        );
        return Err((ErrorCode::RequestTimedOut, Some(sentence)));
    }
    Ok(())
}

/// Builds an INVALID_REQUEST error with this message.
fn invalid_request_error(sentence: String) -> (ErrorCode, Option<String>) {
    (ErrorCode::InvalidRequest, Some(sentence))
}

/// Formats a replica's key for an error message, as `ReplicaKey(id=…, directoryId=…)`.
fn describe_key(key: ReplicaKey) -> String {
    if key.directory_id.is_zero() {
        return format!("ReplicaKey(id={}, directoryId=<undefined>)", key.id);
    }
    format!(
        "ReplicaKey(id={}, directoryId={})",
        key.id, key.directory_id
    )
}
