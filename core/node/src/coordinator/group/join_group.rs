//! JoinGroup: becoming a member, and joining again.

use bytes::Bytes;
use ottla_base::rng::Rng;
use ottla_protocol::messages::join_group_request::JoinGroupRequest;
use ottla_protocol::messages::join_group_response::JoinGroupResponse;
use ottla_protocol::{ErrorCode, Str};

use super::classic_group::{ClassicGroup, ClassicGroupState};
use super::member::{ClassicGroupMember, ParkedRequest, copy_protocols};
use super::request::GroupResponse;
use super::turn::ClassicGroupContext;
use super::{Cx, GroupCoordinator, GroupDecision, Undo};
use crate::coordinator::Token;

/// The first version in which a new dynamic member must rejoin with an assigned id (KIP-394).
pub(super) const MEMBER_ID_REQUIRED_VERSION: i16 = 4;
/// The first version in which the protocol name may be null.
const NULLABLE_PROTOCOL_NAME_VERSION: i16 = 7;
/// The first version that tells a returning static leader to skip the assignment (KIP-814).
const SKIP_ASSIGNMENT_VERSION: i16 = 9;

/// The API version, client id and host of a JoinGroup request.
pub(crate) struct Client {
    pub version: i16,
    pub client_id: Str,
    pub client_host: Str,
}

impl Client {
    /// Builds the member that a JoinGroup request describes.
    pub(super) fn member(&self, member_id: Str, request: &JoinGroupRequest) -> ClassicGroupMember {
        ClassicGroupMember {
            member_id,
            group_instance_id: request.group_instance_id.as_ref().map(Str::detached),
            client_id: self.client_id.detached(),
            client_host: self.client_host.detached(),
            rebalance_timeout_ms: request.rebalance_timeout_ms,
            session_timeout_ms: request.session_timeout_ms,
            protocol_type: request.protocol_type.detached(),
            protocols: copy_protocols(&request.protocols),
            assignment: Bytes::new(),
            awaiting_sync: None,
            is_new: true,
            awaiting_join: None,
        }
    }
}

impl GroupCoordinator {
    pub(super) fn join_group(
        &mut self,
        cx: &mut Cx<'_>,
        token: Token,
        client: &Client,
        mut request: JoinGroupRequest,
    ) -> GroupDecision {
        let version = client.version;
        let refuse = |member_id: &Str, error| {
            let response = error_response(version, member_id.clone(), error);
            GroupDecision::reply(token, GroupResponse::JoinGroup(response))
        };
        if request.group_id.is_empty() {
            return refuse(&request.member_id, ErrorCode::InvalidGroupId);
        }

        let sessions = self.config.min_session_timeout_ms..=self.config.max_session_timeout_ms;
        if !sessions.contains(&request.session_timeout_ms) {
            return refuse(&request.member_id, ErrorCode::InvalidSessionTimeout);
        }
        // Version 0 has no rebalance timeout.
        if version == 0 {
            request.rebalance_timeout_ms = request.session_timeout_ms;
        }
        if metadata_bytes(&request) > self.member_metadata_bytes_max() {
            // Apache Kafka returns this error when it cannot store a group.
            return refuse(&request.member_id, ErrorCode::UnknownServerError);
        }

        if let Some(draft) = self.draft_nonempty_consumer_group(cx, &request.group_id) {
            return self.join_consumer_group(draft, cx.rng, token, client, &request);
        }

        // An empty group of another type becomes a classic one.
        let tombstones = match cx.tip.end_of_empty(&request.group_id) {
            Some(tombstones) => tombstones,
            None if cx.tip.is_other_group(&request.group_id) => {
                return refuse(&Str::default(), ErrorCode::InconsistentGroupProtocol);
            }
            None => Vec::new(),
        };
        let exists = tombstones.is_empty() && self.exists(cx.tip, &request.group_id);
        if !exists && !request.member_id.is_empty() {
            return refuse(&request.member_id, ErrorCode::UnknownMemberId);
        }

        let id = request.group_id.detached();
        if !exists {
            self.groups
                .insert(id.clone(), ClassicGroup::new(cx.now.wall));
        }
        let Some(mut context) = self.classic_group_context(cx.tip, cx.now, &id) else {
            return refuse(&request.member_id, ErrorCode::UnknownMemberId);
        };

        let waiting = ParkedRequest { token, version };
        if !context.accepts(&request.member_id) {
            context.group.remove(&request.member_id);
            context.refuse_join(waiting, Str::default(), ErrorCode::GroupMaxSizeReached);
        } else if request.member_id.is_empty() {
            context.join_new_member(cx.rng, client, waiting, &request);
        } else {
            context.join_existing_member(client, waiting, &request);
        }

        if !exists && context.decided.records.is_empty() {
            // The group exists from now on, members or not.
            let record = super::empty_group_record(&id, cx.now.wall);
            context.decided.records.push(record);
            context
                .undo
                .get_or_insert(Undo::NewGroup { group: id.clone() });
        }
        context.decided.records.splice(0..0, tombstones);
        context.decided
    }

    /// Returns the most bytes that a member's protocols may take. Raising `message.max.bytes` at
    /// run time raises this limit too.
    fn member_metadata_bytes_max(&self) -> usize {
        let image = &self.cluster.published.image;
        let dynamic = image.dynamic_number(self.cluster.broker.node_id, "message.max.bytes");
        let configured = self.config.member_metadata_max_bytes;
        usize::try_from(configured.max(dynamic.unwrap_or(0))).unwrap_or(0)
    }
}

/// Returns the size of the names and metadata of a joining member's protocols.
fn metadata_bytes(request: &JoinGroupRequest) -> usize {
    request
        .protocols
        .iter()
        .map(|protocol| protocol.name.len().saturating_add(protocol.metadata.len()))
        .fold(0, usize::saturating_add)
}

impl ClassicGroupContext<'_> {
    /// Tells whether this member may join without the group exceeding `group.max.size`.
    fn accepts(&self, member_id: &Str) -> bool {
        let max = usize::try_from(self.config.max_size).unwrap_or(0);
        match self.group.state() {
            ClassicGroupState::Empty | ClassicGroupState::Dead => true,
            // Members that joined first stay, those that come back last may find the group full.
            ClassicGroupState::PreparingRebalance => {
                self.group
                    .member(member_id)
                    .is_some_and(ClassicGroupMember::is_awaiting_join)
                    || self.group.awaiting_join_count() < max
            }
            ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable => {
                self.group.has_member(member_id) || self.group.member_count() < max
            }
        }
    }

    /// Tells whether the joining member has a protocol in common with the group.
    fn supports_protocols_of(&self, request: &JoinGroupRequest) -> bool {
        self.group
            .supports_protocols(&request.protocol_type, &request.protocols)
    }

    /// Handles a JoinGroup request that has no member id yet. It adds the member, replaces an
    /// existing static member, or responds with `MEMBER_ID_REQUIRED` and the id to rejoin with.
    fn join_new_member(
        &mut self,
        rng: &mut Rng,
        client: &Client,
        waiting: ParkedRequest,
        request: &JoinGroupRequest,
    ) {
        if !self.supports_protocols_of(request) {
            let error = ErrorCode::InconsistentGroupProtocol;
            return self.refuse_join(waiting, Str::default(), error);
        }

        let instance_id = request.group_instance_id.as_ref();
        let member_id = new_member_id(rng, instance_id.unwrap_or(&client.client_id));
        let replaced =
            instance_id.and_then(|instance_id| self.group.static_member_id(instance_id).cloned());
        if let Some(old_member_id) = replaced {
            self.replace_static_member(waiting, request, &old_member_id, &member_id);
        } else if instance_id.is_none() && waiting.version >= MEMBER_ID_REQUIRED_VERSION {
            self.group.add_pending(member_id.clone());
            self.extend_session_by(&member_id, request.session_timeout_ms);
            self.refuse_join(waiting, member_id, ErrorCode::MemberIdRequired);
        } else {
            self.add_member(client, waiting, request, member_id);
        }
    }

    /// Handles a JoinGroup request that already has a member id.
    fn join_existing_member(
        &mut self,
        client: &Client,
        waiting: ParkedRequest,
        request: &JoinGroupRequest,
    ) {
        let member_id = &request.member_id;
        if !self.supports_protocols_of(request) {
            let error = ErrorCode::InconsistentGroupProtocol;
            return self.refuse_join(waiting, member_id.clone(), error);
        }

        if self.group.is_pending(member_id) {
            if request.group_instance_id.is_some() {
                // A static member never gets MEMBER_ID_REQUIRED, so it cannot be pending.
                return self.refuse_join(waiting, Str::default(), ErrorCode::UnknownServerError);
            }
            return self.add_member(client, waiting, request, member_id.detached());
        }

        let instance_id = request.group_instance_id.as_ref();
        if let Err(error) = self.group.validate_member(member_id, instance_id) {
            return self.refuse_join(waiting, member_id.clone(), error);
        }

        let member = self.group.member(member_id);
        let unchanged = member.is_some_and(|member| member.matches(&request.protocols));
        match self.group.state() {
            // An unchanged join needs no rebalance: the member missed the response, or is a
            // follower in a stable group.
            ClassicGroupState::CompletingRebalance if unchanged => {
                let response = success_response(self.group, member_id);
                self.reply(waiting.token, GroupResponse::JoinGroup(response));
            }
            ClassicGroupState::Stable if unchanged && !self.group.is_leader(member_id) => {
                let response = success_response(self.group, member_id);
                self.reply(waiting.token, GroupResponse::JoinGroup(response));
            }
            // The leader joins again when something outside the group asks for a new assignment.
            ClassicGroupState::PreparingRebalance
            | ClassicGroupState::CompletingRebalance
            | ClassicGroupState::Stable => {
                self.update_member(member_id, request, waiting);
                self.rebalance_or_complete_join();
            }
            ClassicGroupState::Empty | ClassicGroupState::Dead => {
                self.refuse_join(waiting, member_id.clone(), ErrorCode::UnknownMemberId);
            }
        }
    }

    /// Adds a joining member to the classic group, with its JoinGroup request waiting. Then starts
    /// a rebalance, or ends the join phase if all members have joined.
    fn add_member(
        &mut self,
        client: &Client,
        waiting: ParkedRequest,
        request: &JoinGroupRequest,
        member_id: Str,
    ) {
        if self.group.is_initial_rebalance() {
            self.group.new_member_added = true;
        }

        let member = client.member(member_id.clone(), request);
        self.group.insert(ClassicGroupMember {
            awaiting_join: Some(waiting),
            ..member
        });

        // A new member does not know its id and cannot send heartbeats; if its client is gone,
        // nothing else would end its join.
        self.extend_session_by(&member_id, self.config.new_member_join_timeout_ms);
        self.rebalance_or_complete_join();
    }

    /// Stores a rejoining member's protocols and timeouts, and keeps its JoinGroup request waiting.
    fn update_member(
        &mut self,
        member_id: &Str,
        request: &JoinGroupRequest,
        waiting: ParkedRequest,
    ) {
        self.group.update_member(
            member_id,
            &request.protocols,
            request.rebalance_timeout_ms,
            request.session_timeout_ms,
            Some(waiting),
        );
    }

    /// Gives a returning static member its new id (KIP-345). A stable group does not rebalance
    /// unless its protocol changes.
    fn replace_static_member(
        &mut self,
        waiting: ParkedRequest,
        request: &JoinGroupRequest,
        old_member_id: &Str,
        new_member_id: &Str,
    ) {
        let Some(instance_id) = request.group_instance_id.as_ref().map(Str::detached) else {
            return;
        };
        let old_leader = self.group.leader_id.clone();
        let Some(old) =
            self.group
                .replace_static_member(&instance_id, old_member_id, new_member_id)
        else {
            return;
        };

        self.fence(&old);
        self.cancel_session(old_member_id);
        self.extend_session(new_member_id);
        self.update_member(new_member_id, request, waiting);

        match self.group.state() {
            ClassicGroupState::Stable
                if self.group.protocol_name == self.group.select_protocol() =>
            {
                self.group.take_awaiting_join(new_member_id);
                let mut response = success_response(self.group, new_member_id);
                if waiting.version >= SKIP_ASSIGNMENT_VERSION {
                    response.skip_assignment = self.group.is_leader(new_member_id);
                } else {
                    // Hide that the member is the leader, or it would compute an assignment.
                    response.leader = old_leader.unwrap_or_default();
                    response.members = Vec::new();
                }

                self.reply(waiting.token, GroupResponse::JoinGroup(response));
                self.write_group();
                *self.undo = Some(Undo::StaticMember {
                    group: self.id.clone(),
                    new_member_id: new_member_id.clone(),
                    old: Box::new(old),
                });
            }
            ClassicGroupState::Stable => self.rebalance_or_complete_join(),
            // The leader may be assigning to the old id at this moment.
            ClassicGroupState::CompletingRebalance => self.prepare_rebalance(),
            _ => self.maybe_complete_join(),
        }
    }

    /// Fails the waiting JoinGroup and SyncGroup requests of a replaced static member with
    /// `FENCED_INSTANCE_ID`.
    fn fence(&mut self, old: &ClassicGroupMember) {
        if let Some(waiting) = old.awaiting_join {
            self.refuse_join(waiting, old.member_id.clone(), ErrorCode::FencedInstanceId);
        }
        if let Some(waiting) = old.awaiting_sync {
            let response = super::sync_group::refusal(ErrorCode::FencedInstanceId);
            self.reply(waiting.token, GroupResponse::SyncGroup(response));
        }
    }

    /// Answers the pending JoinGroup request `waiting` with `error`.
    fn refuse_join(&mut self, waiting: ParkedRequest, member_id: Str, error: ErrorCode) {
        let response = error_response(waiting.version, member_id, error);
        self.reply(waiting.token, GroupResponse::JoinGroup(response));
    }
}

/// Builds a successful JoinGroup response. It lists the group's members only if `member_id` is the
/// leader.
pub(super) fn success_response(group: &ClassicGroup, member_id: &Str) -> JoinGroupResponse {
    JoinGroupResponse {
        generation_id: group.generation_id,
        protocol_type: group.protocol_type.clone(),
        protocol_name: group.protocol_name.clone(),
        leader: group.leader_id.clone().unwrap_or_default(),
        member_id: member_id.clone(),
        members: if group.is_leader(member_id) {
            group.join_response_members()
        } else {
            Vec::new()
        },
        ..JoinGroupResponse::default()
    }
}

/// Builds a JoinGroup error response.
pub(super) fn error_response(version: i16, member_id: Str, error: ErrorCode) -> JoinGroupResponse {
    let protocol_name = if version < NULLABLE_PROTOCOL_NAME_VERSION {
        Some(Str::default())
    } else {
        None
    };
    JoinGroupResponse {
        error_code: error.code(),
        member_id,
        protocol_name,
        ..JoinGroupResponse::default()
    }
}

/// Builds the UNKNOWN_MEMBER_ID response for a member that was removed from the group while its
/// JoinGroup request was waiting.
pub(super) fn unknown_member_response(version: i16) -> JoinGroupResponse {
    error_response(version, Str::default(), ErrorCode::UnknownMemberId)
}

/// Returns `prefix` followed by a random (version 4) UUID in hexadecimal.
fn new_member_id(rng: &mut Rng, prefix: &Str) -> Str {
    let high = (rng.next_u64() & 0xffff_ffff_ffff_0fff) | 0x4000;
    let low = (rng.next_u64() & 0x3fff_ffff_ffff_ffff) | 0x8000_0000_0000_0000;
    let first = high >> 32;
    let second = (high >> 16) & 0xffff;
    let third = high & 0xffff;
    let fourth = low >> 48;
    let fifth = low & 0xffff_ffff_ffff;
    Str::from(format!(
        "{prefix}-{first:08x}-{second:04x}-{third:04x}-{fourth:04x}-{fifth:012x}"
    ))
}
