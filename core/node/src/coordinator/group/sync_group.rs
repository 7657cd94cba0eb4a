//! SyncGroup: the leader's assignment on its way to the members.

use bytes::Bytes;
use ottla_base::tree::BTreeMap;
use ottla_planted::Mutation;
use ottla_protocol::messages::sync_group_request::SyncGroupRequest;
use ottla_protocol::messages::sync_group_response::SyncGroupResponse;
use ottla_protocol::{ErrorCode, Str};

use super::classic_group::{ClassicGroup, ClassicGroupState};
use super::member::ParkedRequest;
use super::request::GroupResponse;
use super::turn::ClassicGroupContext;
use super::{Cx, GroupCoordinator, GroupDecision, Undo};
use crate::coordinator::Token;

/// The first version in which the request must name its protocol (KIP-559).
const MANDATORY_PROTOCOL_VERSION: i16 = 5;

/// Tells whether a SyncGroup request includes its protocol type and name. Always true for versions
/// that do not require them.
pub(super) fn has_required_protocol(version: i16, request: &SyncGroupRequest) -> bool {
    version < MANDATORY_PROTOCOL_VERSION
        || (request.protocol_type.is_some() && request.protocol_name.is_some())
}

impl GroupCoordinator {
    pub(super) fn sync_group(
        &mut self,
        cx: &Cx<'_>,
        token: Token,
        version: i16,
        request: &SyncGroupRequest,
    ) -> GroupDecision {
        let refuse = |error| GroupDecision::reply(token, GroupResponse::SyncGroup(refusal(error)));
        if !has_required_protocol(version, request) {
            return refuse(ErrorCode::InconsistentGroupProtocol);
        }
        if request.group_id.is_empty() {
            return refuse(ErrorCode::InvalidGroupId);
        }

        if let Some(draft) = self.draft_nonempty_consumer_group(cx, &request.group_id) {
            return self.sync_consumer_group(draft, token, request);
        }

        let Some(mut context) = self.classic_group_context(cx.tip, cx.now, &request.group_id)
        else {
            return refuse(ErrorCode::UnknownMemberId);
        };
        context.sync(ParkedRequest { token, version }, request);
        context.decided
    }
}

impl ClassicGroupContext<'_> {
    /// Handles a member's SyncGroup request: responds with its assignment or an error, or keeps it
    /// waiting for the leader's assignment.
    fn sync(&mut self, waiting: ParkedRequest, request: &SyncGroupRequest) {
        let refuse = |error| GroupResponse::SyncGroup(refusal(error));
        if let Err(error) = self.validate_sync(request) {
            return self.reply(waiting.token, refuse(error));
        }

        let member_id = &request.member_id;
        match self.group.state() {
            ClassicGroupState::PreparingRebalance => {
                self.reply(waiting.token, refuse(ErrorCode::RebalanceInProgress));
            }
            ClassicGroupState::CompletingRebalance => {
                if let Some(member) = self.group.member_mut(member_id) {
                    member.awaiting_sync = Some(waiting);
                }
                self.member_has_synced(member_id);
                if self.group.is_leader(member_id) {
                    self.assign(request);
                }
            }
            ClassicGroupState::Stable => {
                self.member_has_synced(member_id);
                let response = assignment_response(self.group, member_id);
                self.reply(waiting.token, GroupResponse::SyncGroup(response));
            }
            ClassicGroupState::Empty | ClassicGroupState::Dead => {
                self.reply(waiting.token, refuse(ErrorCode::UnknownMemberId));
            }
        }
    }

    /// Checks a SyncGroup request's member, generation and protocol against the group's.
    fn validate_sync(&self, request: &SyncGroupRequest) -> Result<(), ErrorCode> {
        if self.group.is(ClassicGroupState::Empty) {
            return Err(ErrorCode::UnknownMemberId);
        }

        self.group
            .validate_member(&request.member_id, request.group_instance_id.as_ref())?;
        if request.generation_id != self.group.generation_id {
            return Err(ErrorCode::IllegalGeneration);
        }

        let differs = |asked: &Option<Str>, ours: &Option<Str>| {
            asked.is_some() && ours.is_some() && asked != ours
        };
        if differs(&request.protocol_type, &self.group.protocol_type)
            || differs(&request.protocol_name, &self.group.protocol_name)
        {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        Ok(())
    }

    /// Stores the leader's assignment; members that it omits get an empty one. The responses wait
    /// for the record's commit.
    fn assign(&mut self, request: &SyncGroupRequest) {
        let mut assignments: BTreeMap<&Str, &Bytes> = BTreeMap::new();
        for assignment in &request.assignments {
            assignments.insert(&assignment.member_id, &assignment.assignment);
        }
        if self.config.planted.is(Mutation::AssignmentToAll)
            && let Some(first) = request.assignments.first()
        {
            for assignment in assignments.values_mut() {
                *assignment = &first.assignment;
            }
        }

        for member_id in self.group.member_ids() {
            if let Some(member) = self.group.member_mut(&member_id) {
                member.assignment = assignments
                    .get(&member_id)
                    .map_or_else(Bytes::new, |bytes| Bytes::copy_from_slice(bytes));
            }
        }

        self.propagate_assignment();
        self.transition_to(ClassicGroupState::Stable);
        self.write_group();
        *self.undo = Some(Undo::Assignment {
            group: self.id.clone(),
        });
    }

    /// Records that a member has sent its SyncGroup request in this generation.
    fn member_has_synced(&mut self, member_id: &Str) {
        self.group.pending_sync.remove(member_id);
    }
}

/// Builds the SyncGroup response that gives a member its assignment for the current generation.
pub(super) fn assignment_response(group: &ClassicGroup, member_id: &Str) -> SyncGroupResponse {
    SyncGroupResponse {
        protocol_type: group.protocol_type.clone(),
        protocol_name: group.protocol_name.clone(),
        assignment: group
            .member(member_id)
            .map(|member| member.assignment.clone())
            .unwrap_or_default(),
        ..SyncGroupResponse::default()
    }
}

/// Builds a SyncGroup error response.
pub(super) fn refusal(error: ErrorCode) -> SyncGroupResponse {
    SyncGroupResponse {
        error_code: error.code(),
        ..SyncGroupResponse::default()
    }
}
