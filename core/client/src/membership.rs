//! A member of a group: it finds the coordinator and sends heartbeats. In the classic protocol
//! it also joins, syncs and leaves.

mod consumer_protocol;
mod embedded;

use bytes::Bytes;
pub use consumer_protocol::GroupProtocol;
pub use embedded::EmbeddedStep;
use ottla_base::ids::TopicPartition;
use ottla_base::small_map::SmallMap;
use ottla_base::time::Instant;
use ottla_base::tree::{BTreeMap, IntoTree as _};
use ottla_protocol::messages::join_group_request::{JoinGroupRequest, JoinGroupRequestProtocol};
use ottla_protocol::messages::leave_group_request::{LeaveGroupRequest, MemberIdentity};
use ottla_protocol::messages::sync_group_request::{SyncGroupRequest, SyncGroupRequestAssignment};
use ottla_protocol::messages::{
    FindCoordinatorRequest, FindCoordinatorResponse, HeartbeatRequest, HeartbeatResponse,
    JoinGroupResponse, SyncGroupResponse,
};
use ottla_protocol::records::embedded::consumer_protocol_assignment::{
    ConsumerProtocolAssignment, TopicPartition as AssignedTopic,
};
use ottla_protocol::records::embedded::consumer_protocol_subscription::{
    ConsumerProtocolSubscription, TopicPartition as OwnedTopic,
};
use ottla_protocol::{Decoder, Encoder, ErrorCode, Str};

use self::consumer_protocol::Reconciliation;
use self::embedded::EmbeddedProtocol;
use super::assignor::{Assignor, Subscription};
use super::session::{Destination, Session, Topics};
use crate::network::{Reply, RequestId, Target};

const PROTOCOL_TYPE: &str = "consumer";
/// The version of subscriptions and assignments that this client writes.
const EMBEDDED_VERSION: i16 = 3;

/// The settings of a consumer group member, such as `group.id` and `session.timeout.ms`.
#[derive(Clone, Debug)]
pub struct MembershipConfig {
    /// `group.id`
    pub group_id: Str,
    /// `group.instance.id`
    pub group_instance_id: Option<Str>,
    /// `session.timeout.ms`
    pub session_timeout_ms: i32,
    /// `heartbeat.interval.ms`
    pub heartbeat_interval_ms: i64,
    /// `max.poll.interval.ms`: how long a rebalance waits for this member.
    pub rebalance_timeout_ms: i32,
    /// `partition.assignment.strategy`, the preferred first.
    pub assignors: Vec<Assignor>,
}

impl Default for MembershipConfig {
    fn default() -> Self {
        Self {
            group_id: Str::default(),
            group_instance_id: None,
            session_timeout_ms: 45_000,
            heartbeat_interval_ms: 3_000,
            rebalance_timeout_ms: 300_000,
            assignors: vec![Assignor::Range, Assignor::CooperativeSticky],
        }
    }
}

/// A change in the group that affects the consumer's partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MembershipEvent {
    /// The group rebalances: commit, and (unless cooperative) stop reading. The member joins after
    /// [`Membership::join_now`].
    Rebalancing,
    /// The member's whole new assignment.
    Assigned(Vec<TopicPartition>),
    /// The member was removed from the group, or its session expired: it owns no partitions.
    Lost,
    /// The group has refused the member with an error that is not retriable.
    Fatal(ErrorCode),
}

/// A group member's stage in finding its coordinator, joining, syncing and sending heartbeats.
#[derive(Clone, Debug)]
enum State {
    /// No request is sent before this time.
    Idle {
        not_before: Instant,
    },
    FindingCoordinator(RequestId),
    /// The coordinator is known; join at this time.
    Joining {
        not_before: Instant,
    },
    JoinSent(RequestId),
    /// This member leads and has to know the partitions of all topics first.
    AwaitingMetadata {
        members: BTreeMap<Str, Subscription>,
        /// `None` for a static leader that returns: it only watches the partitions (KIP-814).
        protocol: Option<Assignor>,
        epoch: u64,
    },
    /// This member leads a group of another protocol type, whose assignments the caller makes.
    AwaitingCaller,
    SyncSent(RequestId),
    Stable {
        next_heartbeat: Instant,
        heartbeat: Option<RequestId>,
        last_answer: Instant,
    },
    /// The coordinator is known, for commits only; the consumer joins no group.
    Standalone,
    Left,
}

/// The topics' partition counts at the time the group leader computed the assignment, kept to
/// detect a change that calls for a rebalance.
#[derive(Clone, Debug)]
struct AssignmentSnapshot {
    counts: Vec<(Str, i32)>,
    metadata_epoch: u64,
    /// The only member is static, and has got its former partitions back without a rebalance.
    is_inherited: bool,
}

/// One consumer's membership in a group.
///
/// Its owner calls [`Membership::tick`] at [`Membership::deadline`], offers replies to
/// [`Membership::take_reply`], and acts on [`Membership::take_events`]. After
/// [`MembershipEvent::Rebalancing`] the member waits for [`Membership::join_now`].
#[derive(Clone, Debug)]
pub struct Membership {
    config: MembershipConfig,
    topics: Vec<Str>,
    /// The subscription that the group knows.
    joined_topics: Vec<Str>,
    owned: Vec<TopicPartition>,
    state: State,
    /// Whether the member has to join again before it is stable.
    needs_join: bool,
    /// Whether joining waits until the consumer has committed.
    is_held: bool,
    /// Whether heartbeats are as rare as the session allows, because no records come.
    pub(crate) is_resting: bool,
    /// The partition counts behind the assignment, if this member is the leader.
    shared: Option<AssignmentSnapshot>,
    coordinator: Option<Target>,
    member_id: Str,
    generation_id: i32,
    protocol: Option<Assignor>,
    events: Vec<MembershipEvent>,
    /// Set in the consumer protocol, where `generation_id` is the member epoch.
    reconciliation: Option<Reconciliation>,
    /// Set if the protocol type is not `consumer`.
    embedded: Option<EmbeddedProtocol>,
    is_standalone: bool,
    coordinator_backoff_ms: i64,
    /// A broker may go on naming a dead coordinator, so two lookups are a backoff apart.
    next_lookup: Instant,
    /// The time of the next heartbeat while a rebalance is held. Set only if the caller may hold
    /// one for long.
    held_heartbeat: Option<Instant>,
}

impl Membership {
    /// Creates a member that has not joined yet.
    pub fn new(config: MembershipConfig, topics: Vec<Str>) -> Self {
        Self {
            config,
            topics,
            joined_topics: Vec::new(),
            is_resting: false,
            owned: Vec::new(),
            state: State::Idle {
                not_before: Instant(0),
            },
            needs_join: true,
            is_held: false,
            shared: None,
            coordinator: None,
            member_id: Str::default(),
            generation_id: -1,
            protocol: None,
            events: Vec::new(),
            reconciliation: None,
            embedded: None,
            is_standalone: false,
            coordinator_backoff_ms: 0,
            next_lookup: Instant(0),
            held_heartbeat: None,
        }
    }

    /// Creates a membership that never joins the group. It only finds the coordinator, to commit
    /// and fetch the offsets of manually assigned partitions.
    pub(crate) fn standalone(config: MembershipConfig) -> Self {
        let config = MembershipConfig {
            group_instance_id: None,
            ..config
        };
        Self {
            is_standalone: true,
            ..Self::new(config, Vec::new())
        }
    }

    /// Returns whether the consumer only commits offsets, without joining the group.
    pub(crate) fn is_standalone(&self) -> bool {
        self.is_standalone
    }

    /// Sets the pause, in ms, before the group coordinator is looked up again after it has failed.
    pub(crate) fn set_coordinator_backoff(&mut self, ms: i64) {
        self.coordinator_backoff_ms = ms;
    }

    /// Enables a mode in which each rebalance pauses until the application is ready to release its
    /// partitions. `MembershipEvent::Rebalancing` is then always emitted before a partition is
    /// given up. Heartbeats keep the session alive during the pause.
    pub(crate) fn wait_for_caller(&mut self) {
        self.held_heartbeat.get_or_insert_default();
    }

    /// Tells whether an offset commit can be sent now. The coordinator must be known. No JoinGroup
    /// may be in flight, since that would end the generation to which the commit belongs.
    pub(crate) fn may_commit(&self) -> bool {
        let is_settled = match self.state {
            State::Stable { .. } | State::Standalone => true,
            State::Joining { .. } => self.is_held,
            _ => false,
        };
        is_settled && self.coordinator.is_some()
    }

    pub fn config(&self) -> &MembershipConfig {
        &self.config
    }

    /// Returns the address of the group's coordinator, once it is known.
    pub fn coordinator(&self) -> Option<&Target> {
        self.coordinator.as_ref()
    }

    /// Forgets the coordinator, and schedules a new lookup.
    pub(crate) fn lose_coordinator(&mut self, now: Instant) {
        self.coordinator = None;
        if !matches!(self.state, State::Left | State::FindingCoordinator(_)) {
            self.state = State::Idle {
                not_before: now
                    .plus_ms(self.coordinator_backoff_ms)
                    .max(self.next_lookup),
            };
        }
    }

    /// Returns the member id and the generation, for commits.
    pub fn identity(&self) -> (Str, i32) {
        (self.member_id.clone(), self.generation_id)
    }

    /// Tells whether rebalances revoke only the partitions that move to another member (KIP-429).
    pub(crate) fn is_cooperative(&self) -> bool {
        self.is_classic()
            && self
                .config
                .assignors
                .iter()
                .all(|assignor| assignor.is_cooperative())
    }

    /// Tells whether the member is in the group and not rejoining.
    pub fn is_stable(&self) -> bool {
        matches!(self.state, State::Stable { .. })
    }

    /// Takes the events since the last call.
    pub fn take_events(&mut self) -> Vec<MembershipEvent> {
        std::mem::take(&mut self.events)
    }

    /// Changes the subscribed topics, which makes a stable member rebalance.
    pub fn subscribe(&mut self, topics: Vec<Str>) {
        self.topics = topics;
    }

    /// Returns the topics whose metadata this member needs. The leader needs the whole group's.
    pub fn metadata_topics(&self) -> Vec<Str> {
        let of_group = self
            .shared
            .iter()
            .flat_map(|shared| &shared.counts)
            .map(|(topic, _)| topic);
        let mut topics: Vec<Str> = self.topics.iter().chain(of_group).cloned().collect();
        topics.sort_unstable();
        topics.dedup();
        topics
    }

    /// Begins a rebalance by emitting `Rebalancing`. The JoinGroup request is held back until
    /// `join_now` is called.
    fn rejoin(&mut self, now: Instant) {
        self.events.push(MembershipEvent::Rebalancing);
        self.needs_join = true;
        self.is_held = true;
        self.state = State::Joining { not_before: now };
    }

    /// Lets the member rejoin its group, after its JoinGroup request was held back so that it could
    /// commit its offsets first. A group leader stops acting as such.
    pub fn join_now(&mut self) {
        self.is_held = false;
        self.shared = None;
    }

    /// Stops the member from rejoining the group, because its consumer is closing. This does not
    /// leave the group.
    pub fn hold(&mut self) {
        self.is_held = true;
    }

    /// Gives up all partitions and rejoins, after the group has moved on without this member. The
    /// member id is kept unless the coordinator no longer knows it.
    fn lose_membership(&mut self, now: Instant, error: ErrorCode) {
        if error == ErrorCode::UnknownMemberId {
            self.member_id = Str::default();
        }
        self.generation_id = -1;
        self.owned.clear();
        self.events.push(MembershipEvent::Lost);
        self.needs_join = true;
        self.is_held = false;
        self.shared = None;
        self.state = State::Joining { not_before: now };
    }

    /// Reacts to a rejected offset commit by rejoining, giving up the membership or failing,
    /// depending on `error`. Does nothing unless this is a stable member of a classic group, still
    /// in `generation_id`.
    pub(crate) fn commit_refused(&mut self, now: Instant, generation_id: i32, error: ErrorCode) {
        if generation_id != self.generation_id || !self.is_stable() || !self.is_classic() {
            return;
        }
        match error {
            ErrorCode::RebalanceInProgress => self.rejoin(now),
            ErrorCode::IllegalGeneration | ErrorCode::UnknownMemberId => {
                self.lose_membership(now, error);
            }
            ErrorCode::FencedInstanceId => self.fail_fatally(error),
            _ => {}
        }
    }

    /// Tells whether the member must start a rebalance. It must if its subscription has changed, or
    /// if it is the leader and a topic's partition count has changed since the assignment.
    fn needs_rejoin(&mut self, session: &Session) -> bool {
        if self.joined_topics != self.topics {
            return true;
        }
        let Some(shared) = &mut self.shared else {
            return false;
        };
        let owned_of = |topic: &Str| {
            self.owned
                .iter()
                .filter(|TopicPartition { topic: owned, .. }| owned == topic)
                .count()
        };

        if shared.is_inherited
            && shared
                .counts
                .iter()
                .any(|(topic, count)| *count as usize > owned_of(topic))
        {
            return true;
        }

        if shared.metadata_epoch == session.metadata_epoch() {
            return false;
        }
        shared.metadata_epoch = session.metadata_epoch();
        let cluster = session.cluster();
        shared
            .counts
            .iter()
            .any(|(topic, count)| cluster.partition_count(topic) != *count)
    }

    /// Takes the group member's next step that is due by `now`, such as finding the coordinator,
    /// joining the group or sending a heartbeat.
    pub fn tick(&mut self, now: Instant, session: &mut Session) {
        self.reconcile(now, session);
        if self.is_classic() && self.is_stable() && !self.is_held && self.needs_rejoin(session) {
            self.rejoin(now);
        }
        match &mut self.state {
            State::Idle { not_before } if *not_before <= now => self.find_coordinator(now, session),
            State::Joining { not_before } if *not_before <= now && !self.is_held => {
                self.join(now, session);
            }
            State::Joining { .. }
                if self.is_held && self.held_heartbeat.is_some_and(|at| at <= now) =>
            {
                // The response can only say that the group rebalances, so it is not awaited.
                self.held_heartbeat = Some(now.plus_ms(self.config.heartbeat_interval_ms));
                self.send_heartbeat(now, session);
            }
            State::AwaitingMetadata { epoch, .. } if session.metadata_epoch() > *epoch => {
                self.perform_assignment(now, session);
            }
            State::Stable {
                heartbeat: Some(_),
                last_answer,
                ..
            } if last_answer.plus_ms(i64::from(self.config.session_timeout_ms)) <= now => {
                self.lose_coordinator(now);
            }
            State::Stable {
                next_heartbeat,
                heartbeat: None,
                ..
            } if *next_heartbeat <= now => {
                self.send_heartbeat(now, session);
            }
            _ => {}
        }
    }

    /// Returns the time at which [`Membership::tick`] is due.
    pub fn deadline(&self) -> Option<Instant> {
        match &self.state {
            State::Joining { .. } if self.is_held => self.held_heartbeat,
            State::Idle { not_before } | State::Joining { not_before } => Some(*not_before),
            State::Stable {
                heartbeat: Some(_),
                last_answer,
                ..
            } => Some(last_answer.plus_ms(i64::from(self.config.session_timeout_ms))),
            State::Stable { next_heartbeat, .. } => Some(*next_heartbeat),
            _ => None,
        }
    }

    /// Sends the group's FindCoordinator request to any broker, or backs off if it cannot be sent.
    fn find_coordinator(&mut self, now: Instant, session: &mut Session) {
        let request = FindCoordinatorRequest {
            key: self.config.group_id.clone(),
            ..Default::default()
        };
        match session.send(now, &Destination::Any, (0, 3), request) {
            Some(id) => self.state = State::FindingCoordinator(id),
            None => self.back_off(now, session),
        }
    }

    /// Leaves the member idle for `retry.backoff.ms` before it tries to join again.
    fn back_off(&mut self, now: Instant, session: &Session) {
        self.state = State::Idle {
            not_before: now.plus_ms(session.config().retry_backoff_ms),
        };
    }

    /// Sends JoinGroup to the coordinator, or goes back to idle if the coordinator is unknown.
    fn join(&mut self, now: Instant, session: &mut Session) {
        let Some(target) = self.coordinator.clone() else {
            self.state = State::Idle { not_before: now };
            return;
        };
        let subscription = self.encode_subscription();
        self.joined_topics.clone_from(&self.topics);

        let protocols = self
            .config
            .assignors
            .iter()
            .map(|assignor| JoinGroupRequestProtocol {
                name: assignor.name().into(),
                metadata: subscription.clone(),
            });
        let request = JoinGroupRequest {
            group_id: self.config.group_id.clone(),
            session_timeout_ms: self.config.session_timeout_ms,
            rebalance_timeout_ms: self.config.rebalance_timeout_ms,
            member_id: self.member_id.clone(),
            group_instance_id: self.config.group_instance_id.clone(),
            protocol_type: self.protocol_type(),
            protocols: self.embedded.as_ref().map_or_else(
                || protocols.collect(),
                |embedded| embedded.protocols.clone(),
            ),
            ..JoinGroupRequest::default()
        };

        // The response comes only when the rebalance has ended.
        let patience = i64::from(self.config.rebalance_timeout_ms) + 5_000;
        let lowest = if self.config.group_instance_id.is_some() {
            5
        } else {
            0
        };
        let sent = session.send_within(
            now,
            &Destination::Coordinator(target),
            (lowest, 9),
            request,
            patience,
        );
        match sent {
            Some(id) => self.state = State::JoinSent(id),
            None => self.back_off(now, session),
        }
    }

    /// Returns the protocol type for JoinGroup: `consumer`, unless the member runs another
    /// protocol, such as Connect's.
    fn protocol_type(&self) -> Str {
        self.embedded.as_ref().map_or_else(
            || PROTOCOL_TYPE.into(),
            |embedded| embedded.protocol_type.clone(),
        )
    }

    /// Encodes the member's topics and owned partitions as JoinGroup metadata.
    fn encode_subscription(&self) -> Bytes {
        let mut owned: SmallMap<Str, Vec<i32>> = SmallMap::new();
        for TopicPartition { topic, partition } in &self.owned {
            owned.or_default(topic.clone()).push(*partition);
        }

        let subscription = ConsumerProtocolSubscription {
            topics: self.topics.clone(),
            owned_partitions: owned
                .into_iter()
                .map(|(topic, partitions)| OwnedTopic { topic, partitions })
                .collect(),
            generation_id: self.generation_id,
            ..ConsumerProtocolSubscription::default()
        };
        encode_versioned(&subscription)
    }

    fn send_heartbeat(&mut self, now: Instant, session: &mut Session) {
        let Some(target) = self.coordinator.clone() else {
            return self.lose_coordinator(now);
        };
        let request = HeartbeatRequest {
            group_id: self.config.group_id.clone(),
            generation_id: self.generation_id,
            member_id: self.member_id.clone(),
            group_instance_id: self.config.group_instance_id.clone(),
        };
        let sent = if self.is_classic() {
            session.send(now, &Destination::Coordinator(target), (0, 4), request)
        } else {
            self.send_consumer_heartbeat(now, session)
        };

        if let State::Stable {
            next_heartbeat,
            heartbeat,
            ..
        } = &mut self.state
        {
            let resting_ms = i64::from(self.config.session_timeout_ms) / 4;
            let least_ms = if self.is_resting { resting_ms } else { 0 };
            *next_heartbeat = now.plus_ms(self.config.heartbeat_interval_ms.max(least_ms));
            *heartbeat = sent;
        }
    }

    /// Leaves the group, so that the partitions go to others at once. Returns the request's id, if
    /// one was sent. A static member keeps its place.
    pub fn leave(&mut self, now: Instant, session: &mut Session) -> Option<RequestId> {
        if !self.is_classic() {
            return self.leave_consumer_group(now, session);
        }

        let mut sent = None;
        if let (Some(target), None) = (&self.coordinator, &self.config.group_instance_id)
            && !self.member_id.is_empty()
        {
            let member = MemberIdentity {
                member_id: self.member_id.clone(),
                reason: Some("the consumer is being closed".into()),
                ..MemberIdentity::default()
            };
            let request = LeaveGroupRequest {
                group_id: self.config.group_id.clone(),
                members: vec![member],
                ..LeaveGroupRequest::default()
            };
            sent = session.send(
                now,
                &Destination::Coordinator(target.clone()),
                (3, 5),
                request,
            );
        }
        self.state = State::Left;
        sent
    }

    /// Handles the response to this member's pending FindCoordinator, JoinGroup, SyncGroup or
    /// heartbeat request. Returns false if `reply` answers any other request.
    pub fn take_reply(&mut self, now: Instant, session: &mut Session, reply: &Reply) -> bool {
        match &mut self.state {
            State::FindingCoordinator(id) if *id == reply.id => {
                self.handle_coordinator_response(now, session, reply);
            }
            State::JoinSent(id) if *id == reply.id => {
                self.handle_join_response(now, session, reply);
            }
            State::SyncSent(id) if *id == reply.id => {
                self.handle_sync_response(now, session, reply);
            }
            State::Stable { heartbeat, .. } if *heartbeat == Some(reply.id) => {
                if self.is_classic() {
                    self.handle_heartbeat_response(now, reply);
                } else {
                    self.consumer_heartbeat_answered(now, session, reply);
                }
            }
            _ => return false,
        }
        true
    }

    /// Handles the FindCoordinator response, successful or not.
    fn handle_coordinator_response(&mut self, now: Instant, session: &mut Session, reply: &Reply) {
        self.next_lookup = now.plus_ms(session.config().retry_backoff_ms);
        let answer = reply.decode::<FindCoordinatorResponse>().ok();
        if answer.is_none() && self.coordinator_backoff_ms > 0 {
            // Only a failed refresh makes the session turn to another broker.
            session.refresh_after_backoff(now);
        }

        let refused = answer
            .as_ref()
            .and_then(|answer| ErrorCode::from_code(answer.error_code));
        if let Some(error) =
            refused.filter(|error| *error != ErrorCode::None && !error.is_retriable())
        {
            return self.handle_error(now, session, error);
        }

        let target = answer
            .filter(|answer| answer.error_code == 0)
            .and_then(|answer| {
                Some(Target {
                    host: answer.host.detached(),
                    port: u16::try_from(answer.port).ok()?,
                })
            });

        match target {
            Some(target) => {
                self.coordinator = Some(target);
                // The group moves with its members and their generation.
                self.state = match self.needs_join {
                    _ if self.is_standalone => State::Standalone,
                    true => State::Joining { not_before: now },
                    false => State::Stable {
                        next_heartbeat: now,
                        heartbeat: None,
                        last_answer: now,
                    },
                };
            }
            None => self.back_off(now, session),
        }
    }

    /// Handles the JoinGroup response: a follower goes on to SyncGroup, and the leader prepares to
    /// assign.
    fn handle_join_response(&mut self, now: Instant, session: &mut Session, reply: &Reply) {
        let Ok(answer) = reply.decode::<JoinGroupResponse>() else {
            return self.lose_coordinator(now);
        };
        let error = ErrorCode::of(answer.error_code);
        match error {
            ErrorCode::None => {}
            ErrorCode::MemberIdRequired => {
                self.member_id = answer.member_id.detached();
                self.state = State::Joining { not_before: now };
                return;
            }
            error => return self.handle_error(now, session, error),
        }

        self.member_id = answer.member_id.detached();
        self.generation_id = answer.generation_id;
        if self.embedded.is_some() {
            return self.handle_embedded_join(now, session, answer);
        }

        let protocol = answer.protocol_name.as_deref().and_then(Assignor::by_name);
        self.protocol = protocol;
        if answer.leader != self.member_id {
            return self.sync(now, session, Vec::new());
        }
        let Some(protocol) = protocol else {
            return self.handle_error(now, session, ErrorCode::InconsistentGroupProtocol);
        };

        let members: BTreeMap<Str, Subscription> = answer
            .members
            .iter()
            .map(|member| {
                (
                    member.member_id.detached(),
                    decode_subscription(&member.metadata),
                )
            })
            .into_map();
        let mut topics: Vec<Str> = members
            .values()
            .flat_map(|member| member.topics.clone())
            .collect();
        topics.sort_unstable();
        topics.dedup();

        let epoch = session.metadata_epoch();
        if *session.topics() != Topics::All {
            session.want_topics(now, Topics::Named(topics), true);
        }
        session.refresh_soon(now);

        let protocol = (!answer.skip_assignment).then_some(protocol);
        self.state = State::AwaitingMetadata {
            members,
            protocol,
            epoch,
        };
    }

    /// Assigns partitions to the members as the group's leader, and sends the result in SyncGroup.
    /// It is called once the subscribed topics' metadata has arrived.
    fn perform_assignment(&mut self, now: Instant, session: &mut Session) {
        let State::AwaitingMetadata {
            members, protocol, ..
        } = &self.state
        else {
            return;
        };
        let cluster = session.cluster();
        let wanted = members.values().flat_map(|member| &member.topics);
        let mut counts: BTreeMap<Str, i32> = wanted
            .map(|topic| (topic.clone(), cluster.partition_count(topic)))
            .into_map();
        let known = counts
            .iter()
            .map(|(topic, count)| (topic.clone(), *count))
            .collect();
        self.shared = Some(AssignmentSnapshot {
            counts: known,
            metadata_epoch: session.metadata_epoch(),
            is_inherited: protocol.is_none() && members.len() == 1,
        });

        counts.retain(|_, count| *count > 0);
        let shares = protocol
            .map(|assignor| assignor.assign(&counts, members))
            .unwrap_or_default();
        let assignments = shares
            .into_iter()
            .map(|(member_id, partitions)| SyncGroupRequestAssignment {
                member_id,
                assignment: encode_assignment(&partitions),
            })
            .collect();
        self.sync(now, session, assignments);
    }

    /// Sends the SyncGroup request. `assignments` is empty unless this member is the leader.
    fn sync(
        &mut self,
        now: Instant,
        session: &mut Session,
        assignments: Vec<SyncGroupRequestAssignment>,
    ) {
        let Some(target) = self.coordinator.clone() else {
            return self.lose_coordinator(now);
        };
        let request = SyncGroupRequest {
            group_id: self.config.group_id.clone(),
            generation_id: self.generation_id,
            member_id: self.member_id.clone(),
            group_instance_id: self.config.group_instance_id.clone(),
            protocol_type: Some(self.protocol_type()),
            protocol_name: self
                .embedded_protocol()
                .or(self.protocol.map(|assignor| assignor.name()))
                .map(Str::from),
            assignments,
        };
        match session.send(now, &Destination::Coordinator(target), (0, 5), request) {
            Some(id) => self.state = State::SyncSent(id),
            None => self.back_off(now, session),
        }
    }

    /// Handles the SyncGroup response and adopts its assignment.
    fn handle_sync_response(&mut self, now: Instant, session: &mut Session, reply: &Reply) {
        let Ok(answer) = reply.decode::<SyncGroupResponse>() else {
            return self.lose_coordinator(now);
        };
        match ErrorCode::of(answer.error_code) {
            ErrorCode::None => {}
            error => return self.handle_error(now, session, error),
        }

        let assigned = match &mut self.embedded {
            Some(embedded) => {
                embedded.step = Some(EmbeddedStep::Assigned(answer.assignment));
                Vec::new()
            }
            None => assigned_partitions(&answer.assignment),
        };
        let gave_up = self.owned.iter().any(|owned| !assigned.contains(owned));
        self.owned.clone_from(&assigned);
        self.events.push(MembershipEvent::Assigned(assigned));
        self.needs_join = false;
        if gave_up && self.protocol.is_some_and(Assignor::is_cooperative) {
            // The revoked partitions go to other members in the next rebalance.
            return self.rejoin(now);
        }

        let next_heartbeat = now.plus_ms(self.config.heartbeat_interval_ms);
        self.state = State::Stable {
            next_heartbeat,
            heartbeat: None,
            last_answer: now,
        };
    }

    /// Applies the coordinator's response to a classic Heartbeat. Depending on its error, the
    /// member stays in the group, rejoins, looks up the coordinator again, or fails as fenced.
    fn handle_heartbeat_response(&mut self, now: Instant, reply: &Reply) {
        let Ok(answer) = reply.decode::<HeartbeatResponse>() else {
            return self.lose_coordinator(now);
        };
        match ErrorCode::of(answer.error_code) {
            ErrorCode::None => {
                if let State::Stable {
                    heartbeat,
                    last_answer,
                    ..
                } = &mut self.state
                {
                    *heartbeat = None;
                    *last_answer = now;
                }
            }
            ErrorCode::RebalanceInProgress => self.rejoin(now),
            error @ (ErrorCode::IllegalGeneration | ErrorCode::UnknownMemberId) => {
                self.lose_membership(now, error);
            }
            error @ ErrorCode::FencedInstanceId => self.fail_fatally(error),
            _ => self.lose_coordinator(now),
        }
    }

    /// Handles a group request's error by rejoining, finding the coordinator again or giving up.
    fn handle_error(&mut self, now: Instant, session: &Session, error: ErrorCode) {
        let backoff = now.plus_ms(session.config().retry_backoff_ms);
        match error {
            ErrorCode::RebalanceInProgress => self.state = State::Joining { not_before: now },
            ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration => {
                self.lose_membership(now, error);
            }
            ErrorCode::CoordinatorLoadInProgress => {
                self.state = State::Joining {
                    not_before: backoff,
                }
            }
            ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable => {
                self.coordinator = None;
                self.state = State::Idle {
                    not_before: backoff,
                };
            }
            error if error.is_retriable() => {
                self.state = State::Joining {
                    not_before: backoff,
                }
            }
            error => self.fail_fatally(error),
        }
    }

    /// Ends the membership for good, and reports `error` as a fatal event.
    fn fail_fatally(&mut self, error: ErrorCode) {
        self.state = State::Left;
        self.events.push(MembershipEvent::Fatal(error));
    }
}

/// Encodes a consumer protocol message for JoinGroup or SyncGroup: a version, then the message.
fn encode_versioned(message: &impl ottla_protocol::Message) -> Bytes {
    let mut encoder = Encoder::new();
    encoder.put_i16(EMBEDDED_VERSION);
    let encoded = message
        .encode(&mut encoder, EMBEDDED_VERSION)
        .and_then(|()| encoder.into_bytes());
    encoded.unwrap_or_default()
}

/// Decodes a version-prefixed consumer protocol message; `None` if it is malformed.
fn decode_versioned<M: ottla_protocol::Message>(bytes: &Bytes) -> Option<M> {
    let mut input = Decoder::new(bytes.clone());
    let version = input.i16().ok()?.clamp(0, EMBEDDED_VERSION);
    M::decode(&mut input, version).ok()
}

/// Decodes a member's topics and owned partitions from its JoinGroup metadata. Malformed bytes give
/// an empty subscription.
fn decode_subscription(metadata: &Bytes) -> Subscription {
    let read: ConsumerProtocolSubscription = decode_versioned(metadata).unwrap_or_default();
    let owned = read.owned_partitions.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|partition| TopicPartition::new(topic.topic.detached(), *partition))
            .collect::<Vec<_>>()
    });
    Subscription {
        topics: read.topics.iter().map(Str::detached).collect(),
        owned: owned.collect(),
    }
}

/// Encodes the partitions as a member's assignment for SyncGroup.
fn encode_assignment(partitions: &[TopicPartition]) -> Bytes {
    let mut topics: SmallMap<Str, Vec<i32>> = SmallMap::new();
    for TopicPartition { topic, partition } in partitions {
        topics.or_default(topic.clone()).push(*partition);
    }

    let assigned_partitions = topics
        .into_iter()
        .map(|(topic, partitions)| AssignedTopic { topic, partitions })
        .collect();
    encode_versioned(&ConsumerProtocolAssignment {
        assigned_partitions,
        user_data: None,
    })
}

/// Decodes the partitions of a member's assignment. Malformed bytes give none.
pub fn assigned_partitions(assignment: &Bytes) -> Vec<TopicPartition> {
    let read: ConsumerProtocolAssignment = decode_versioned(assignment).unwrap_or_default();
    let partitions = |topic: &AssignedTopic| {
        topic
            .partitions
            .iter()
            .map(|partition| TopicPartition::new(topic.topic.detached(), *partition))
            .collect::<Vec<_>>()
    };
    read.assigned_partitions
        .iter()
        .flat_map(partitions)
        .collect()
}
