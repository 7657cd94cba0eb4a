//! A member of a classic group.

use bytes::Bytes;
use ottla_base::tree::{BTreeSet, IntoTree as _};
use ottla_protocol::Str;
use ottla_protocol::messages::describe_groups_response::DescribedGroupMember;
use ottla_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use ottla_protocol::records::group::group_metadata_value::MemberMetadata;

use crate::coordinator::Token;

/// A JoinGroup or SyncGroup request that waits for the rebalance to progress: its reply token and
/// API version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ParkedRequest {
    pub token: Token,
    pub version: i16,
}

/// A protocol that a member supports, with the member's metadata for the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct MemberProtocol {
    pub name: Str,
    pub metadata: Bytes,
}

/// A member of a classic group: its JoinGroup data, its assignment and its parked requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ClassicGroupMember {
    pub member_id: Str,
    pub group_instance_id: Option<Str>,
    pub client_id: Str,
    pub client_host: Str,
    pub rebalance_timeout_ms: i32,
    pub session_timeout_ms: i32,
    pub protocol_type: Str,
    /// The supported protocols, in the member's order of preference.
    pub protocols: Vec<MemberProtocol>,
    /// The member's assignment; empty until the leader sends one.
    pub assignment: Bytes,
    /// The member's parked SyncGroup.
    pub(crate) awaiting_sync: Option<ParkedRequest>,
    /// Whether the member is still in its first join, so it lacks its id and cannot send
    /// heartbeats.
    pub is_new: bool,
    /// The member's parked JoinGroup; [`super::classic_group::ClassicGroup`] counts these.
    pub(super) awaiting_join: Option<ParkedRequest>,
}

impl ClassicGroupMember {
    /// Restores a member from its group's record.
    pub(crate) fn from_record(
        member: &MemberMetadata,
        protocol_type: &Str,
        protocol: Option<&Str>,
    ) -> Self {
        let rebalance_timeout_ms = match member.rebalance_timeout {
            -1 => member.session_timeout,
            timeout => timeout,
        };
        Self {
            member_id: member.member_id.clone(),
            group_instance_id: member.group_instance_id.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            rebalance_timeout_ms,
            session_timeout_ms: member.session_timeout,
            protocol_type: protocol_type.clone(),
            protocols: vec![MemberProtocol {
                name: protocol.cloned().unwrap_or_default(),
                metadata: member.subscription.clone(),
            }],
            assignment: member.assignment.clone(),
            awaiting_sync: None,
            is_new: false,
            awaiting_join: None,
        }
    }

    /// Builds the member's entry in the group metadata record that is stored in
    /// `__consumer_offsets`. Its subscription is the member's metadata for `protocol`.
    pub(crate) fn to_record(&self, protocol: Option<&Str>) -> MemberMetadata {
        MemberMetadata {
            member_id: self.member_id.clone(),
            group_instance_id: self.group_instance_id.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            rebalance_timeout: self.rebalance_timeout_ms,
            session_timeout: self.session_timeout_ms,
            subscription: self.metadata(protocol),
            assignment: self.assignment.clone(),
        }
    }

    /// Returns the member's entry for DescribeGroups, with its metadata for `protocol`.
    pub(crate) fn describe(&self, protocol: Option<&Str>) -> DescribedGroupMember {
        DescribedGroupMember {
            member_id: self.member_id.clone(),
            group_instance_id: self.group_instance_id.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            member_metadata: self.metadata(protocol),
            member_assignment: self.assignment.clone(),
        }
    }

    /// Returns the member's metadata for `protocol`; empty if it does not support it.
    pub(crate) fn metadata(&self, protocol: Option<&Str>) -> Bytes {
        self.protocols
            .iter()
            .find(|supported| Some(&supported.name) == protocol)
            .map_or_else(Bytes::new, |supported| supported.metadata.clone())
    }

    /// Returns the distinct names of the member's protocols.
    pub(crate) fn protocol_names(&self) -> BTreeSet<&Str> {
        self.protocols
            .iter()
            .map(|protocol| &protocol.name)
            .into_set()
    }

    /// Tells whether `protocols` equal the member's stored ones in names, metadata and order.
    pub(crate) fn matches(&self, protocols: &[JoinGroupRequestProtocol]) -> bool {
        self.protocols.len() == protocols.len()
            && std::iter::zip(&self.protocols, protocols)
                .all(|(ours, theirs)| ours.name == theirs.name && ours.metadata == theirs.metadata)
    }

    /// Tells whether the member has sent a JoinGroup request that has not been answered yet.
    pub(crate) fn is_awaiting_join(&self) -> bool {
        self.awaiting_join.is_some()
    }

    /// Tells whether the member counts as alive without sending heartbeats. That is so while it
    /// waits for a JoinGroup or SyncGroup response, unless it is a new member.
    pub(crate) fn has_satisfied_heartbeat(&self) -> bool {
        !self.is_new && (self.awaiting_join.is_some() || self.awaiting_sync.is_some())
    }
}

/// Copies a request's protocols, so that they do not keep its frame alive.
pub(super) fn copy_protocols(protocols: &[JoinGroupRequestProtocol]) -> Vec<MemberProtocol> {
    protocols
        .iter()
        .map(|protocol| MemberProtocol {
            name: protocol.name.detached(),
            metadata: Bytes::copy_from_slice(&protocol.metadata),
        })
        .collect()
}
