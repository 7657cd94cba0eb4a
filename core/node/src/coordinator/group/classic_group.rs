//! [`ClassicGroup`]: the members of one group and where they are in the rebalance.

use ottla_base::time::Timestamp;
use ottla_base::tree::IntoTree as _;
use ottla_base::tree::{BTreeMap, BTreeSet};
use ottla_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use ottla_protocol::messages::join_group_response::JoinGroupResponseMember;
use ottla_protocol::records::group::GroupMetadataValue;
use ottla_protocol::{ErrorCode, Str};

use super::member::{ClassicGroupMember, ParkedRequest, copy_protocols};
use super::subscription::subscribed_topics;
use super::timers::JoinTimeoutAction;

/// The protocol type of Kafka's consumers.
pub(super) const CONSUMER_PROTOCOL_TYPE: &str = "consumer";

/// The state of a classic group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ClassicGroupState {
    /// No members; offsets may remain.
    Empty,
    /// Waiting for the members to join again.
    PreparingRebalance,
    /// Waiting for the leader's assignment.
    CompletingRebalance,
    /// Every member has its assignment, or can fetch it.
    Stable,
    /// Gone.
    Dead,
}

impl ClassicGroupState {
    /// Returns Kafka's name for the state.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::PreparingRebalance => "PreparingRebalance",
            Self::CompletingRebalance => "CompletingRebalance",
            Self::Stable => "Stable",
            Self::Dead => "Dead",
        }
    }
}

/// The in-memory state of a group that uses the classic rebalance protocol. The log holds only its
/// last completed generation.
#[derive(Clone, Debug)]
pub(super) struct ClassicGroup {
    state: ClassicGroupState,
    previous_state: ClassicGroupState,
    /// The time of the last state change, in ms; −1 when an old record lacks it.
    pub(crate) state_timestamp: Timestamp,
    pub protocol_type: Option<Str>,
    pub protocol_name: Option<Str>,
    pub generation_id: i32,
    pub leader_id: Option<Str>,
    members: BTreeMap<Str, ClassicGroupMember>,
    /// `group.instance.id` → member id.
    static_members: BTreeMap<Str, Str>,
    /// Members that were given an id and have not come back with it.
    pending_join: BTreeSet<Str>,
    /// Members that have not asked for this generation's assignment.
    pub(crate) pending_sync: BTreeSet<Str>,
    /// The topics that the members subscribe to; `None` if unknown.
    subscribed_topics: Option<BTreeSet<Str>>,
    /// A member came during the initial rebalance since its deadline was last extended.
    pub(crate) new_member_added: bool,
    /// The action to take at the join phase's deadline.
    pub(crate) join_phase: JoinTimeoutAction,
    awaiting_join_count: usize,
    /// How many members support each protocol.
    supported_protocols: BTreeMap<Str, usize>,
}

impl ClassicGroup {
    pub(crate) fn new(now: Timestamp) -> Self {
        Self {
            state: ClassicGroupState::Empty,
            previous_state: ClassicGroupState::Dead,
            state_timestamp: now,
            protocol_type: None,
            protocol_name: None,
            generation_id: 0,
            leader_id: None,
            members: BTreeMap::new(),
            static_members: BTreeMap::new(),
            pending_join: BTreeSet::new(),
            pending_sync: BTreeSet::new(),
            subscribed_topics: None,
            new_member_added: false,
            join_phase: JoinTimeoutAction::Complete,
            awaiting_join_count: 0,
            supported_protocols: BTreeMap::new(),
        }
    }

    /// Restores a group from its record, in the state Empty or Stable.
    pub(crate) fn from_record(value: &GroupMetadataValue) -> Self {
        let mut group = Self::new(value.current_state_timestamp);
        group.generation_id = value.generation;
        group.protocol_type = Some(value.protocol_type.clone()).filter(|name| !name.is_empty());
        group.protocol_name.clone_from(&value.protocol);
        group.leader_id.clone_from(&value.leader);
        if !value.members.is_empty() {
            group.state = ClassicGroupState::Stable;
        }

        for member in &value.members {
            let member = ClassicGroupMember::from_record(
                member,
                &value.protocol_type,
                value.protocol.as_ref(),
            );
            group.insert(member);
        }
        group.subscribed_topics = group.compute_subscribed_topics();
        group
    }

    /// Returns the record that stores the group.
    pub(crate) fn to_record(&self) -> GroupMetadataValue {
        GroupMetadataValue {
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            generation: self.generation_id,
            protocol: self.protocol_name.clone(),
            leader: self.leader_id.clone(),
            current_state_timestamp: self.state_timestamp,
            members: self
                .members
                .values()
                .map(|member| member.to_record(self.protocol_name.as_ref()))
                .collect(),
        }
    }

    pub(crate) fn state(&self) -> ClassicGroupState {
        self.state
    }

    pub(crate) fn is(&self, state: ClassicGroupState) -> bool {
        self.state == state
    }

    /// Tells whether this is the first rebalance of an empty group.
    pub(crate) fn is_initial_rebalance(&self) -> bool {
        self.state == ClassicGroupState::PreparingRebalance
            && self.previous_state == ClassicGroupState::Empty
    }

    /// Tells whether a rebalance may begin.
    pub(crate) fn can_rebalance(&self) -> bool {
        matches!(
            self.state,
            ClassicGroupState::Stable
                | ClassicGroupState::CompletingRebalance
                | ClassicGroupState::Empty
        )
    }

    pub(crate) fn transition_to(&mut self, state: ClassicGroupState, now: Timestamp) {
        self.previous_state = self.state;
        self.state = state;
        self.state_timestamp = now;
    }

    // ---- members ----

    pub(crate) fn members(&self) -> impl Iterator<Item = &ClassicGroupMember> {
        self.members.values()
    }

    pub(crate) fn member(&self, member_id: &str) -> Option<&ClassicGroupMember> {
        self.members.get(member_id)
    }

    /// Returns a member for changing, such as its assignment or its waiting SyncGroup request. The
    /// caller must not change its protocols or its waiting JoinGroup request, of which the group
    /// keeps counts.
    pub(crate) fn member_mut(&mut self, member_id: &str) -> Option<&mut ClassicGroupMember> {
        self.members.get_mut(member_id)
    }

    pub(crate) fn member_ids(&self) -> Vec<Str> {
        self.members.keys().cloned().collect()
    }

    pub(crate) fn has_member(&self, member_id: &str) -> bool {
        self.members.contains_key(member_id)
    }

    pub(crate) fn member_count(&self) -> usize {
        self.members.len()
    }

    /// Returns the current member id of the static member with this `group.instance.id`.
    pub(crate) fn static_member_id(&self, group_instance_id: &str) -> Option<&Str> {
        self.static_members.get(group_instance_id)
    }

    pub(crate) fn is_leader(&self, member_id: &str) -> bool {
        self.leader_id.as_deref() == Some(member_id)
    }

    /// Returns the number of members whose JoinGroup request is waiting for its response.
    pub(crate) fn awaiting_join_count(&self) -> usize {
        self.awaiting_join_count
    }

    /// Returns whether this member id was handed out and has not yet been used to join.
    pub(crate) fn is_pending(&self, member_id: &str) -> bool {
        self.pending_join.contains(member_id)
    }

    /// Returns whether any member id was handed out and has not yet been used to join.
    pub(crate) fn has_pending(&self) -> bool {
        !self.pending_join.is_empty()
    }

    /// Returns the member ids that were handed out and have not yet been used to join.
    pub(crate) fn pending_ids(&self) -> Vec<Str> {
        self.pending_join.iter().cloned().collect()
    }

    /// Remembers a member id that was handed out with `MEMBER_ID_REQUIRED`.
    pub(crate) fn add_pending(&mut self, member_id: Str) {
        self.pending_join.insert(member_id);
    }

    /// Tells whether every member has sent its JoinGroup request for this rebalance. That includes
    /// pending members, which were given a member id and must rejoin with it.
    pub(crate) fn has_all_members_joined(&self) -> bool {
        self.members.len() == self.awaiting_join_count && self.pending_join.is_empty()
    }

    /// Tells whether every member has sent its SyncGroup request for the current generation.
    pub(crate) fn has_received_sync_from_all(&self) -> bool {
        self.pending_sync.is_empty()
    }

    /// Returns the longest rebalance timeout of any member.
    pub(crate) fn rebalance_timeout_ms(&self) -> i32 {
        self.members
            .values()
            .map(|member| member.rebalance_timeout_ms)
            .max()
            .unwrap_or(0)
            .max(0)
    }

    /// Adds a member, whose protocols the caller must have validated. The first member becomes the
    /// group's leader.
    pub(crate) fn insert(&mut self, member: ClassicGroupMember) {
        if let Some(instance_id) = &member.group_instance_id {
            self.static_members
                .insert(instance_id.clone(), member.member_id.clone());
        }
        if self.members.is_empty() {
            self.protocol_type = Some(member.protocol_type.clone()).filter(|name| !name.is_empty());
        }
        if self.leader_id.is_none() {
            self.leader_id = Some(member.member_id.clone());
        }

        self.pending_join.remove(&member.member_id);
        self.add_to_counts(&member);
        self.members.insert(member.member_id.clone(), member);
    }

    /// Removes a member, or a member id that was handed out but not yet used. The caller must
    /// respond to the returned member's waiting requests.
    pub(crate) fn remove(&mut self, member_id: &str) -> Option<ClassicGroupMember> {
        let removed = self.members.remove(member_id);
        if let Some(member) = &removed {
            self.subtract_from_counts(member);
            if let Some(instance_id) = &member.group_instance_id {
                self.static_members.remove(instance_id);
            }
        }

        if self.is_leader(member_id) {
            self.leader_id = self.members.keys().next().cloned();
        }
        self.pending_join.remove(member_id);
        self.pending_sync.remove(member_id);
        removed
    }

    /// Replaces a static member's id with a new one. Returns the old member, whose waiting
    /// JoinGroup and SyncGroup requests the caller must refuse.
    pub(crate) fn replace_static_member(
        &mut self,
        group_instance_id: &Str,
        old_member_id: &str,
        new_member_id: &Str,
    ) -> Option<ClassicGroupMember> {
        let old = self.members.remove(old_member_id)?;
        self.subtract_from_counts(&old);
        let new = ClassicGroupMember {
            member_id: new_member_id.clone(),
            awaiting_join: None,
            awaiting_sync: None,
            is_new: false,
            ..old.clone()
        };
        self.add_to_counts(&new);
        self.members.insert(new_member_id.clone(), new);
        if self.is_leader(old_member_id) {
            self.leader_id = Some(new_member_id.clone());
        }

        self.static_members
            .insert(group_instance_id.clone(), new_member_id.clone());
        Some(old)
    }

    /// Undoes the replacement of a static member: removes `new_member_id` and reinstates `old`, as
    /// leader if the new member was.
    pub(crate) fn restore_static_member(&mut self, new_member_id: &str, old: ClassicGroupMember) {
        if let Some(new) = self.members.remove(new_member_id) {
            self.subtract_from_counts(&new);
        }
        if self.is_leader(new_member_id) {
            self.leader_id = Some(old.member_id.clone());
        }
        self.insert(ClassicGroupMember {
            awaiting_join: None,
            awaiting_sync: None,
            ..old
        });
    }

    /// Stores the protocols, timeouts and parked request of a member that rejoins.
    pub(crate) fn update_member(
        &mut self,
        member_id: &str,
        protocols: &[JoinGroupRequestProtocol],
        rebalance_timeout_ms: i32,
        session_timeout_ms: i32,
        waiting: Option<ParkedRequest>,
    ) {
        let Some(mut member) = self.members.remove(member_id) else {
            return;
        };
        self.subtract_from_counts(&member);
        member.protocols = copy_protocols(protocols);
        member.rebalance_timeout_ms = rebalance_timeout_ms;
        member.session_timeout_ms = session_timeout_ms;
        member.awaiting_join = waiting;
        self.add_to_counts(&member);
        self.members.insert(member.member_id.clone(), member);
    }

    /// Takes a member's parked JoinGroup, to answer it.
    pub(crate) fn take_awaiting_join(&mut self, member_id: &str) -> Option<ParkedRequest> {
        let waiting = self.members.get_mut(member_id)?.awaiting_join.take()?;
        self.awaiting_join_count = self.awaiting_join_count.saturating_sub(1);
        Some(waiting)
    }

    /// Takes a member's parked SyncGroup, to answer it.
    pub(crate) fn take_awaiting_sync(&mut self, member_id: &str) -> Option<ParkedRequest> {
        self.members.get_mut(member_id)?.awaiting_sync.take()
    }

    /// Includes `member` in the group's counters: how many members await a JoinGroup response, and
    /// how many support each protocol.
    fn add_to_counts(&mut self, member: &ClassicGroupMember) {
        self.awaiting_join_count = self
            .awaiting_join_count
            .saturating_add(usize::from(member.is_awaiting_join()));
        for name in member.protocol_names() {
            let count = self.supported_protocols.entry(name.clone()).or_insert(0);
            *count = count.saturating_add(1);
        }
    }

    /// Removes a member from the group's counters: the number of members that await a JoinGroup
    /// response, and the number that support each protocol.
    fn subtract_from_counts(&mut self, member: &ClassicGroupMember) {
        self.awaiting_join_count = self
            .awaiting_join_count
            .saturating_sub(usize::from(member.is_awaiting_join()));
        for name in member.protocol_names() {
            if let Some(count) = self.supported_protocols.get_mut(name) {
                *count = count.saturating_sub(1);
                if *count == 0 {
                    self.supported_protocols.remove(name);
                }
            }
        }
    }

    // ---- checks ----

    /// Checks that the member exists and still owns its `group.instance.id`, if it has one.
    pub(crate) fn validate_member(
        &self,
        member_id: &str,
        group_instance_id: Option<&Str>,
    ) -> Result<(), ErrorCode> {
        if let Some(instance_id) = group_instance_id {
            match self.static_members.get(instance_id) {
                None => return Err(ErrorCode::UnknownMemberId),
                Some(existing) if **existing != *member_id => {
                    return Err(ErrorCode::FencedInstanceId);
                }
                Some(_) => {}
            }
        }

        if self.has_member(member_id) {
            Ok(())
        } else {
            Err(ErrorCode::UnknownMemberId)
        }
    }

    /// Tells whether a member may join: one of its protocols must be supported by all members.
    pub(crate) fn supports_protocols(
        &self,
        protocol_type: &Str,
        protocols: &[JoinGroupRequestProtocol],
    ) -> bool {
        if self.is(ClassicGroupState::Empty) {
            return !protocol_type.is_empty() && !protocols.is_empty();
        }

        let is_common = |protocol: &JoinGroupRequestProtocol| {
            let supporters = self.supported_protocols.get(&protocol.name);
            supporters.copied().unwrap_or(0) == self.members.len()
        };
        self.protocol_type.as_ref() == Some(protocol_type) && protocols.iter().any(is_common)
    }

    /// Makes sure that the group's leader is a member that has rejoined, electing another if
    /// necessary. Returns false if no member has rejoined, or if the group has no leader.
    pub(crate) fn maybe_elect_new_joined_leader(&mut self) -> bool {
        let Some(leader_id) = &self.leader_id else {
            return false;
        };
        let leader = self.members.get(leader_id);
        if leader.is_some_and(ClassicGroupMember::is_awaiting_join) {
            return true;
        }

        let Some(joined) = self.members().find(|member| member.is_awaiting_join()) else {
            return false;
        };
        self.leader_id = Some(joined.member_id.clone());
        true
    }

    /// Returns the protocol that most members prefer among those that all support. The leader's
    /// preference breaks a tie.
    pub(crate) fn select_protocol(&self) -> Option<Str> {
        let candidates: BTreeSet<&Str> = self
            .supported_protocols
            .iter()
            .filter(|(_, count)| **count == self.members.len())
            .map(|(name, _)| name)
            .into_set();

        // Each member votes for the first candidate in its own list.
        let mut votes: BTreeMap<&Str, usize> = BTreeMap::new();
        for member in self.members.values() {
            let mut names = member.protocols.iter().map(|protocol| &protocol.name);
            if let Some(name) = names.find(|name| candidates.contains(name)) {
                let count = votes.entry(name).or_insert(0);
                *count = count.saturating_add(1);
            }
        }

        let most = votes.values().max()?;
        let leader = self
            .leader_id
            .as_ref()
            .and_then(|leader_id| self.members.get(leader_id));
        let preferences = leader
            .into_iter()
            .flat_map(|leader| leader.protocols.iter().map(|protocol| &protocol.name));
        preferences
            .chain(votes.keys().copied())
            .find(|name| votes.get(name) == Some(most))
            .cloned()
    }

    // ---- generations ----

    /// Raises the generation id and selects the group's protocol. The group moves to
    /// CompletingRebalance, or to Empty if it has no members.
    pub(crate) fn init_next_generation(&mut self, now: Timestamp) {
        self.generation_id = self.generation_id.checked_add(1).unwrap_or(1);
        self.protocol_name = self.select_protocol();
        self.subscribed_topics = self.compute_subscribed_topics();
        self.pending_sync.clear();
        let next = if self.members.is_empty() {
            ClassicGroupState::Empty
        } else {
            ClassicGroupState::CompletingRebalance
        };
        self.transition_to(next, now);
    }

    /// Returns the member list for the leader's JoinGroup response.
    pub(crate) fn join_response_members(&self) -> Vec<JoinGroupResponseMember> {
        self.members
            .values()
            .map(|member| JoinGroupResponseMember {
                member_id: member.member_id.clone(),
                group_instance_id: member.group_instance_id.clone(),
                metadata: member.metadata(self.protocol_name.as_ref()),
            })
            .collect()
    }

    // ---- topics ----

    /// Tells whether this classic group's members are consumers rather than, say, Connect workers:
    /// its protocol type is `consumer`. This is unrelated to the KIP-848 protocol.
    pub(crate) fn uses_consumer_group_protocol(&self) -> bool {
        self.protocol_type.as_deref() == Some(CONSUMER_PROTOCOL_TYPE)
    }

    /// Returns the topics that the members subscribe to; `None` when not known.
    pub(crate) fn subscribed_topics(&self) -> Option<&BTreeSet<Str>> {
        self.subscribed_topics.as_ref()
    }

    /// Tells whether the group subscribes to `topic`, so that its offsets must be kept. Consumers
    /// whose subscriptions are unknown count as subscribed to every topic.
    pub(crate) fn is_subscribed_to_topic(&self, topic: &Str) -> bool {
        match &self.subscribed_topics {
            Some(topics) => topics.contains(topic),
            None => self.uses_consumer_group_protocol(),
        }
    }

    /// Returns the union of the members' subscriptions; `None` if they are not consumers or their
    /// subscriptions cannot be read.
    fn compute_subscribed_topics(&self) -> Option<BTreeSet<Str>> {
        if !self.uses_consumer_group_protocol() {
            return None;
        }
        if self.members.is_empty() {
            return Some(BTreeSet::new());
        }

        let protocol = Some(self.protocol_name.as_ref()?);
        let mut topics = BTreeSet::new();
        for member in self.members.values() {
            topics.extend(subscribed_topics(&member.metadata(protocol))?);
        }
        Some(topics)
    }
}
