//! A member of a group of another protocol type than `consumer`, such as Connect's. The caller
//! writes and reads the metadata and the assignments that the classic protocol carries.

use bytes::Bytes;
use ottla_base::time::Instant;
use ottla_protocol::Str;
use ottla_protocol::messages::JoinGroupResponse;
use ottla_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use ottla_protocol::messages::sync_group_request::SyncGroupRequestAssignment;

use super::{Membership, MembershipConfig, State};
use crate::session::Session;

/// A rebalance event for a caller that implements its own group protocol. The caller must either
/// compute the assignments as the leader, or apply its own assignment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EmbeddedStep {
    /// This member leads these members, each with its metadata: call [`Membership::assign`].
    Lead(Vec<(Str, Bytes)>),
    /// The leader has given this member its assignment.
    Assigned(Bytes),
}

/// A member's state in a classic group with a custom protocol, such as Connect's. The caller
/// encodes the member metadata and the assignments.
#[derive(Clone, Debug)]
pub(super) struct EmbeddedProtocol {
    pub protocol_type: Str,
    pub protocols: Vec<JoinGroupRequestProtocol>,
    /// The protocol that the coordinator has chosen.
    pub protocol_name: Option<Str>,
    pub step: Option<EmbeddedStep>,
}

impl Membership {
    /// Creates an unjoined group member whose caller implements the group's protocol, as Connect
    /// does. `protocol_type` takes the place of `consumer`. In a rebalance, the member keeps
    /// sending heartbeats, but rejoins only on [`Membership::join_now`].
    pub fn embedded(config: MembershipConfig, protocol_type: Str) -> Self {
        let embedded = EmbeddedProtocol {
            protocol_type,
            protocols: Vec::new(),
            protocol_name: None,
            step: None,
        };
        Self {
            embedded: Some(embedded),
            held_heartbeat: Some(Instant(0)),
            ..Self::new(config, Vec::new())
        }
    }

    /// Sets the protocols' names and metadata for the next JoinGroup, the preferred one first.
    pub fn offer(&mut self, protocols: impl IntoIterator<Item = (Str, Bytes)>) {
        if let Some(embedded) = &mut self.embedded {
            let offered = protocols
                .into_iter()
                .map(|(name, metadata)| JoinGroupRequestProtocol { name, metadata });
            embedded.protocols = offered.collect();
        }
    }

    /// Returns the name of the protocol that the coordinator chose for this generation of a
    /// non-consumer group, such as Connect's.
    pub fn embedded_protocol(&self) -> Option<&str> {
        self.embedded.as_ref()?.protocol_name.as_deref()
    }

    /// Takes the rebalance action that the application must perform, if any: computing the
    /// assignment as group leader, or adopting its own assignment. Only for groups with their own
    /// assignment protocol, such as Connect's.
    pub fn take_embedded_step(&mut self) -> Option<EmbeddedStep> {
        self.embedded.as_mut()?.step.take()
    }

    /// Sends a SyncGroup request with each member's encoded assignment. Call it when
    /// `EmbeddedStep::Lead` has asked the caller, as group leader, to compute the assignments.
    pub fn assign(&mut self, now: Instant, session: &mut Session, assignments: Vec<(Str, Bytes)>) {
        if matches!(self.state, State::AwaitingCaller) {
            let each = |(member_id, assignment)| SyncGroupRequestAssignment {
                member_id,
                assignment,
            };
            self.sync(now, session, assignments.into_iter().map(each).collect());
        }
    }

    /// Begins a rebalance, if the member is stable.
    pub fn request_rebalance(&mut self, now: Instant) {
        if self.is_stable() {
            self.rejoin(now);
        }
    }

    /// Handles a JoinGroup response in a group whose assignment protocol the caller implements. A
    /// follower sends SyncGroup at once. The leader first passes the member list to the caller,
    /// which computes the assignment.
    pub(super) fn handle_embedded_join(
        &mut self,
        now: Instant,
        session: &mut Session,
        answer: JoinGroupResponse,
    ) {
        let Some(embedded) = &mut self.embedded else {
            return;
        };
        embedded.protocol_name = answer.protocol_name.as_ref().map(Str::detached);
        if answer.leader != self.member_id {
            return self.sync(now, session, Vec::new());
        }

        let members = answer
            .members
            .into_iter()
            .map(|member| (member.member_id.detached(), member.metadata));
        embedded.step = Some(EmbeddedStep::Lead(members.collect()));
        self.state = State::AwaitingCaller;
    }
}
