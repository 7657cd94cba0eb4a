//! [`Lifecycle`]: registers a broker, sends its heartbeats and its leaders' ISR changes to the
//! controller, and runs its controlled shutdown (KIP-631, KIP-841).
//!
//! Requests go to the node's own controller machine, which handles them or forwards them to the
//! active controller.

mod refusal;
mod stalls;

use std::sync::Arc;

use ottla_base::ids::{ConnectionId, ShardId, TopicIdPartition};
use ottla_base::small_map::SmallMap;
use ottla_base::time::Instant;
use ottla_log::LogStore;
use ottla_protocol::messages::{
    AlterPartitionResponse, AssignReplicasToDirsResponse, BrokerHeartbeatRequest,
    BrokerHeartbeatResponse, BrokerRegistrationResponse,
};
use ottla_protocol::{ErrorCode, Uuid};

use self::refusal::Refusals;
use self::stalls::Stalls;
use super::{Message, RequestContext, ShardEvent};
use crate::broker::log_dirs::LogDirsEvent;
use crate::config::BrokerConfig;
use crate::controller::{
    ControllerEvent, ControllerRequest, ControllerResponse, Incarnation, registration_request,
};
use crate::coordinator::Token;
use crate::machine::{Cx, Effect, Machine};
use crate::metadata::{
    BrokerRegistration, ConfigResourceType, MetadataImage, PartitionRegistration, Published,
};
use crate::replication::{AlterPartitions, DirectoryAssignments, IsrAnswer, IsrProposal};

/// The pause before a failed request is retried, in ms.
const RETRY_MS: i64 = 50;
/// The heartbeat interval of a fenced broker, in ms. New metadata triggers a heartbeat sooner.
const FENCED_INTERVAL_MS: i64 = 100;
/// The longest heartbeat interval with fast fencing, in ms. It lets an Ottla controller notice a
/// silent broker sooner.
const FAST_INTERVAL_MS: i64 = 500;
/// The heartbeat interval during a controlled shutdown, in ms.
const LEAVING_INTERVAL_MS: i64 = 2;
/// The longest time that a controlled shutdown waits for leaderships to move, in ms.
const HAND_OVER_MS: i64 = 30_000;
/// The longest time that a controlled shutdown waits for a heartbeat response, in ms. Electing
/// another controller takes less.
const PATIENCE_MS: i64 = 3_000;
/// The longest wait for a heartbeat response when the last active broker shuts down, in ms.
const PATIENCE_OF_THE_LAST_MS: i64 = 500;

/// An input of [`Lifecycle`], the state machine for a broker's registration, heartbeats and
/// controlled shutdown.
#[derive(Clone, Debug)]
pub enum LifecycleEvent {
    /// New metadata was committed.
    Metadata(Arc<Published>),
    /// The controller's response to the request with this number.
    Answered {
        request: u64,
        response: Box<ControllerResponse>,
    },
    /// The ISR changes that partition leaders propose.
    Proposed(Vec<IsrProposal>),
    /// A replica and the log directory that holds it, which the metadata does not record yet.
    Placed(TopicIdPartition, Uuid),
    /// A log directory went offline, and stays so while the node runs.
    DirectoryFailed(Uuid),
    /// A file operation has not ended in time.
    Stalled(super::stall::Stall),
    /// The order to move the node's leaderships away. Clients are served until [`Effect::Relieved`]
    /// signals the end of the move.
    Leave,
    /// The order to shut down. The leaderships move first, if they have not yet.
    Stop,
    /// The node's replica of the metadata log has resigned and stopped.
    ControllerStopped,
    /// A deadline passed.
    Tick,
}

/// The state machine of a broker's membership in the cluster, from registration to controlled
/// shutdown.
///
/// In: [`LifecycleEvent`]s, with a tick at each deadline. Out: BrokerRegistration, BrokerHeartbeat,
/// AlterPartition and AssignReplicasToDirs requests for the controller, and the results of ISR
/// changes for the shards. At most one request of each kind is in flight.
///
/// On `Leave` or `Stop` the broker asks the controller to move its leaderships, and emits
/// [`Effect::Relieved`] when that is done or has timed out. The node's controller then resigns.
/// After `Stop`, the shards are stopped last.
#[derive(Clone, Debug)]
pub struct Lifecycle {
    config: Arc<BrokerConfig>,
    shards: u16,
    me: Incarnation,
    /// Whether the node's own controller is the whole quorum and has already registered the broker.
    is_alone: bool,
    published: Arc<Published>,
    phase: Phase,
    refusals: Refusals,
    /// The number of the registration or heartbeat request in flight.
    asked: Option<u64>,
    /// The metadata offset that the last heartbeat reported.
    said_offset: i64,
    next_request: u64,
    /// The time of the next registration or heartbeat; `None` until there is metadata.
    due: Option<Instant>,
    alter: AlterPartitions,
    alter_asked: Option<u64>,
    alter_due: Option<Instant>,
    assignments: DirectoryAssignments,
    assign_asked: Option<u64>,
    assign_due: Option<Instant>,
    /// The failed log directories, each with the deadline for reporting it to the controller;
    /// `None` once it is reported.
    failed: SmallMap<Uuid, Option<Instant>>,
    /// The failed log directories that the heartbeat in flight reports.
    said_failed: Vec<Uuid>,
    /// The path and id of each log directory.
    paths: Vec<(String, Uuid)>,
    cordoned: Vec<Uuid>,
    stalls: Stalls,
    /// Whether the node shuts down once the broker has left the cluster.
    is_stopping: bool,
}

/// One run of a broker's process: its broker id and incarnation id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    id: i32,
    incarnation_id: Uuid,
}

impl Identity {
    /// Tells whether the metadata holds the registration of this broker process. A registration
    /// from before a restart does not count.
    pub fn is_registered(&self, image: &MetadataImage) -> bool {
        image
            .broker(self.id)
            .is_some_and(|broker| broker.incarnation_id == self.incarnation_id)
    }

    /// Tells whether the broker has registered since its last start and is unfenced, so that it may
    /// serve clients.
    pub fn is_let_in(&self, image: &MetadataImage) -> bool {
        self.is_registered(image) && image.broker(self.id).is_some_and(|broker| !broker.fenced)
    }

    /// Returns the partitions whose ISR this broker has yet to rejoin. Replicas that a reassignment
    /// is adding are left out, since they were never in the ISR. So are those in a failed log
    /// directory, which cannot rejoin.
    pub fn out_of_sync<'a>(
        &self,
        image: &'a MetadataImage,
    ) -> impl Iterator<Item = &'a PartitionRegistration> {
        let id = self.id;
        let broker = image.broker(self.id);
        image
            .topics_by_name()
            .flat_map(|topic| topic.partitions.values())
            .filter(move |partition| {
                let mut replicas = partition.replicas.iter().zip(&partition.directories);
                let is_online = |directory: &Uuid| {
                    broker.is_some_and(|broker| broker.has_online_directory(*directory))
                };
                replicas.any(|(replica, directory)| *replica == id && is_online(directory))
                    && !partition.isr.contains(&id)
                    && !partition.adding_replicas.contains(&id)
            })
    }
}

/// A broker's stage in its cluster membership, from registering through controlled shutdown to
/// stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Registering,
    Registered {
        epoch: i64,
    },
    /// A controlled shutdown, which ends at `until` or when the controller stops responding.
    /// `heard` is the time of its last response.
    Leaving {
        epoch: i64,
        until: Instant,
        heard: Instant,
    },
    /// The wait for this node's controller to resign.
    Resigning,
    /// The cluster no longer needs this broker.
    Left,
    Stopped,
}

impl Lifecycle {
    /// Creates the state machine that takes a broker from registration to shutdown. `is_alone`
    /// means that the node's own controller has already registered the broker, so registration is
    /// skipped.
    pub fn new(
        config: Arc<BrokerConfig>,
        shards: u16,
        me: Incarnation,
        published: Arc<Published>,
        is_alone: bool,
    ) -> Self {
        let epoch = published
            .image
            .broker(config.node_id)
            .map_or(-1, |broker| broker.epoch);

        // The only voter has the metadata when it opens, and may publish nothing more before its
        // broker has registered.
        let due = (!is_alone && published.offset >= 0).then_some(Instant(0));
        Self {
            config,
            shards,
            me,
            is_alone,
            published,
            phase: if is_alone {
                Phase::Registered { epoch }
            } else {
                Phase::Registering
            },
            refusals: Refusals::default(),
            asked: None,
            said_offset: -1,
            next_request: 0,
            due,
            alter: AlterPartitions::default(),
            alter_asked: None,
            alter_due: None,
            assignments: DirectoryAssignments::default(),
            assign_asked: None,
            assign_due: None,
            failed: SmallMap::new(),
            said_failed: Vec::new(),
            paths: Vec::new(),
            cordoned: Vec::new(),
            stalls: Stalls::default(),
            is_stopping: false,
        }
    }

    /// Gives the broker's lifecycle manager the path and directory id of each online log directory,
    /// so that it can tell which are cordoned.
    pub(super) fn with_log_dirs(mut self, paths: Vec<(String, Uuid)>) -> Self {
        self.paths = paths;
        self.update_cordons();
        self
    }

    /// Reads from the configuration which log directories are cordoned, and so take no new
    /// replicas. Schedules a heartbeat if the controller must be told.
    fn update_cordons(&mut self) {
        let in_force = self.published.image.in_force(&self.config);
        self.cordoned = self
            .paths
            .iter()
            .filter(|(path, _)| in_force.is_cordoned(path))
            .map(|(_, id)| *id)
            .collect();
        self.due = if self.must_report_cordons() {
            Some(Instant(0))
        } else {
            self.due
        };
    }

    /// Tells whether heartbeats must list the cordoned log directories, which take no new replicas.
    /// They must if either the configuration or the broker's registration has any.
    fn must_report_cordons(&self) -> bool {
        let image = &self.published.image;
        let registered = image
            .broker(self.config.node_id)
            .and_then(|broker| broker.cordoned_directories.as_ref());
        self.published.offset >= 0
            && image.features.metadata_version().has_cordoned_directories()
            && (!self.cordoned.is_empty()
                || registered.is_some_and(|directories| !directories.is_empty()))
    }

    /// Returns the broker's id and incarnation id.
    pub fn identity(&self) -> Identity {
        Identity {
            id: self.config.node_id,
            incarnation_id: self.me.incarnation_id,
        }
    }

    /// Sends a request to this node's controller state machine. Returns the number that identifies
    /// the request in its response.
    fn send_to_controller<S: LogStore>(
        &mut self,
        cx: &mut Cx<'_, S>,
        request: ControllerRequest,
    ) -> u64 {
        let number = self.next_request;
        self.next_request = self.next_request.saturating_add(1);
        cx.effects
            .tell(Message::Controller(ControllerEvent::Request {
                token: Token {
                    connection: ConnectionId::BROKER,
                    request: number,
                },
                context: RequestContext::anonymous(
                    self.config.inter_broker_listener_name.as_str(),
                    "",
                ),
                request: Box::new(request),
                version: None,
            }));
        number
    }

    /// Returns the broker epoch while the broker is registered or in controlled shutdown.
    fn epoch(&self) -> Option<i64> {
        match self.phase {
            Phase::Registered { epoch } | Phase::Leaving { epoch, .. } => Some(epoch),
            Phase::Registering | Phase::Resigning | Phase::Left | Phase::Stopped => None,
        }
    }

    /// Tells whether this broker must send heartbeats to the controller. A single-node cluster
    /// needs them only to report a log directory that has failed or is cordoned (closed to new
    /// replicas).
    fn needs_heartbeats(&self) -> bool {
        !self.is_alone
            || self.published.image.brokers().count() > 1
            || !self.failed.is_empty()
            || self.must_report_cordons()
    }

    /// Returns whether the metadata version supports log directory ids.
    fn supports_directory_ids(&self) -> bool {
        self.published
            .image
            .features
            .metadata_version()
            .has_directories()
    }

    /// Tells whether the node is a registered broker, or is trying to register as one.
    fn is_registered_or_registering(&self) -> bool {
        self.epoch().is_some()
            || self.phase == Phase::Registering && self.config.process_roles.broker
    }

    /// Sends the controller this broker's registration or, once it is registered, a heartbeat. Does
    /// nothing if none is due or one is in flight.
    fn register_or_heartbeat<S: LogStore>(&mut self, cx: &mut Cx<'_, S>) {
        let now = cx.now.monotonic;
        if !self.needs_heartbeats() || self.asked.is_some() || self.due.is_none_or(|due| due > now)
        {
            return;
        }

        let request = match self.phase {
            Phase::Registering if !self.config.process_roles.broker => return,
            Phase::Registering => {
                let image = &self.published.image;
                let config = &self.config;
                ControllerRequest::BrokerRegistration(registration_request(image, config, &self.me))
            }
            Phase::Registered { epoch } | Phase::Leaving { epoch, .. } => {
                self.said_offset = self.published.offset;
                if self.supports_directory_ids() {
                    self.said_failed = self.failed.keys().copied().collect();
                }
                ControllerRequest::BrokerHeartbeat(BrokerHeartbeatRequest {
                    broker_id: self.config.node_id,
                    broker_epoch: epoch,
                    current_metadata_offset: self.published.offset,
                    // The broker stays fenced until it has replayed the metadata up to its
                    // registration.
                    want_fence: self.published.offset < epoch,
                    want_shut_down: matches!(self.phase, Phase::Leaving { .. }),
                    offline_log_dirs: self.said_failed.clone(),
                    cordoned_log_dirs: self.must_report_cordons().then(|| self.cordoned.clone()),
                })
            }
            Phase::Resigning | Phase::Left | Phase::Stopped => return,
        };
        self.asked = Some(self.send_to_controller(cx, request));
    }

    /// Sends the proposed ISR changes to the controller, one AlterPartition request at a time.
    fn send_isr_changes<S: LogStore>(&mut self, cx: &mut Cx<'_, S>) {
        let is_early = self.alter_due.is_some_and(|due| due > cx.now.monotonic);
        if self.alter_asked.is_some() || is_early {
            return;
        }
        let Some(epoch) = self.epoch() else {
            return;
        };

        if let Some(request) = self.alter.next_request(self.config.node_id, epoch) {
            self.alter_due = None;
            self.alter_asked =
                Some(self.send_to_controller(cx, ControllerRequest::AlterPartition(request)));
        }
    }

    /// Reports the replicas' log directories to the controller, one AssignReplicasToDirs request at
    /// a time.
    fn send_directory_assignments<S: LogStore>(&mut self, cx: &mut Cx<'_, S>) {
        let is_early = self.assign_due.is_some_and(|due| due > cx.now.monotonic);
        let may_ask = self.assign_asked.is_none() && !is_early && self.supports_directory_ids();
        if !may_ask {
            return;
        }
        let Some(epoch) = self.epoch() else {
            return;
        };

        self.assign_due = None;
        let next = self
            .assignments
            .next_request(&self.published.image, self.config.node_id, epoch);
        if let Some(request) = next {
            self.assign_asked =
                Some(self.send_to_controller(cx, ControllerRequest::AssignReplicasToDirs(request)));
        }
    }

    /// Handles the AssignReplicasToDirs response, or `None` for a failure, and schedules any
    /// remaining assignments.
    fn handle_assignment_response(
        &mut self,
        now: Instant,
        response: Option<&AssignReplicasToDirsResponse>,
    ) {
        self.assignments.answered(response);
        if self.assignments.is_due() {
            self.assign_due = Some(now.plus_ms(RETRY_MS));
        }
    }

    /// Passes a controller's response to the handler of its request, ignoring stale ones.
    fn handle_response<S: LogStore>(
        &mut self,
        cx: &mut Cx<'_, S>,
        request: u64,
        response: &ControllerResponse,
    ) {
        let now = cx.now.monotonic;
        if self
            .alter_asked
            .take_if(|asked| *asked == request)
            .is_some()
        {
            let response = match response {
                ControllerResponse::AlterPartition(response) => Some(response),
                _ => None,
            };
            return self.handle_isr_response(cx, response);
        }

        if self
            .assign_asked
            .take_if(|asked| *asked == request)
            .is_some()
        {
            let response = match response {
                ControllerResponse::AssignReplicasToDirs(response) => Some(response),
                _ => None,
            };
            return self.handle_assignment_response(now, response);
        }

        if self.asked.take_if(|asked| *asked == request).is_none() {
            return;
        }
        self.due = Some(now.plus_ms(RETRY_MS));
        match response {
            ControllerResponse::BrokerRegistration(response) => {
                self.handle_registration_response(cx, response);
            }
            ControllerResponse::BrokerHeartbeat(response) => {
                self.handle_heartbeat_response(cx, response);
            }
            _ => {}
        }
    }

    /// Handles the BrokerRegistration response, and begins heartbeats if it succeeded.
    fn handle_registration_response<S: LogStore>(
        &mut self,
        cx: &mut Cx<'_, S>,
        response: &BrokerRegistrationResponse,
    ) {
        if self.phase != Phase::Registering {
            return;
        }

        let error = ErrorCode::of(response.error_code);
        self.refusals
            .handle_result(cx, &self.config, &self.published.image, error);
        if error != ErrorCode::None {
            return;
        }

        let epoch = response.broker_epoch;
        self.phase = Phase::Registered { epoch };
        self.due = Some(cx.now.monotonic);
        cx.effects
            .tell(Message::LogDirs(LogDirsEvent::Registered { epoch }));
    }

    fn handle_heartbeat_response<S: LogStore>(
        &mut self,
        cx: &mut Cx<'_, S>,
        response: &BrokerHeartbeatResponse,
    ) {
        let now = cx.now.monotonic;
        match ErrorCode::from_code(response.error_code) {
            Some(ErrorCode::None) => {}
            Some(ErrorCode::StaleBrokerEpoch | ErrorCode::BrokerIdNotRegistered) => {
                match self.phase {
                    Phase::Registered { .. } => self.phase = Phase::Registering,
                    // The registration is gone, so there is no controlled shutdown to wait for.
                    Phase::Leaving { .. } => self.resign(cx),
                    _ => {}
                }
                return;
            }
            _ => return,
        }

        if let Phase::Leaving { heard, .. } = &mut self.phase {
            *heard = now;
        }
        for directory in std::mem::take(&mut self.said_failed) {
            self.failed.insert(directory, None);
        }

        let interval_ms = match (self.phase, response.is_fenced) {
            (Phase::Leaving { .. }, _) => LEAVING_INTERVAL_MS,
            (_, true) => FENCED_INTERVAL_MS,
            _ if self.is_blocking_shutdown() || self.failure_report_deadline().is_some() => 0,
            _ => self.heartbeat_interval_ms(),
        };
        self.due = Some(now.plus_ms(interval_ms));
        if response.should_shut_down && matches!(self.phase, Phase::Leaving { .. }) {
            self.resign(cx);
        }
    }

    /// Passes the AlterPartition results to their shards, and schedules any remaining ISR changes.
    fn handle_isr_response<S: LogStore>(
        &mut self,
        cx: &mut Cx<'_, S>,
        response: Option<&AlterPartitionResponse>,
    ) {
        let mut by_shard: SmallMap<ShardId, Vec<IsrAnswer>> = SmallMap::new();
        for answer in self.alter.answered(response) {
            by_shard
                .or_default(
                    self.config
                        .shard_map
                        .shard_of(answer.partition, self.shards),
                )
                .push(answer);
        }

        for (shard, answers) in by_shard {
            cx.effects
                .tell(Message::Shard(shard, ShardEvent::IsrAnswered(answers)));
        }
        if self.alter.is_due() {
            self.alter_due = Some(cx.now.monotonic.plus_ms(RETRY_MS));
        }
    }

    /// Begins to leave the cluster, by a controlled shutdown if one is enabled and needed.
    fn leave<S: LogStore>(&mut self, cx: &mut Cx<'_, S>) {
        match self.phase {
            Phase::Registering | Phase::Registered { .. } if !self.needs_heartbeats() => {
                self.phase = Phase::Left;
                cx.effects.push(Effect::Relieved);
            }
            Phase::Registered { epoch } if self.config.controlled_shutdown_enable => {
                let now = cx.now.monotonic;
                self.phase = Phase::Leaving {
                    epoch,
                    until: now.plus_ms(HAND_OVER_MS),
                    heard: now,
                };
                self.due = Some(now);
            }
            Phase::Registering | Phase::Registered { .. } => self.resign(cx),
            Phase::Leaving { .. } | Phase::Resigning | Phase::Left | Phase::Stopped => {}
        }
    }

    /// Returns the time at which a controlled shutdown stops waiting for the controller's consent.
    /// Consent never comes if no controller can be elected, as when the whole cluster stops.
    fn shutdown_deadline(&self) -> Option<Instant> {
        let Phase::Leaving { until, heard, .. } = self.phase else {
            return None;
        };
        let mut others = self
            .published
            .image
            .brokers()
            .filter(|broker| broker.id != self.config.node_id);
        let is_last = !others.any(BrokerRegistration::is_active);
        let patience_ms = if is_last {
            PATIENCE_OF_THE_LAST_MS
        } else {
            PATIENCE_MS
        };
        Some(until.min(heard.plus_ms(patience_ms)))
    }

    /// Continues a shutdown once the broker has handed over its leaderships. Announces with
    /// `Effect::Relieved` that clients may be redirected, and tells this node's controller to stop.
    fn resign<S: LogStore>(&mut self, cx: &mut Cx<'_, S>) {
        self.phase = Phase::Resigning;
        cx.effects.push(Effect::Relieved);
        cx.effects.tell(Message::Controller(ControllerEvent::Stop));
    }

    /// Marks the broker as stopped, and tells each of its shards to stop.
    fn stop_shards<S: LogStore>(&mut self, cx: &mut Cx<'_, S>) {
        self.phase = Phase::Stopped;
        (0..self.shards).for_each(|id| {
            cx.effects
                .tell(Message::Shard(ShardId(id), ShardEvent::Stop));
        });
    }

    /// Returns the interval between the broker's heartbeats to the controller:
    /// `broker.heartbeat.interval.ms`, capped at `FAST_INTERVAL_MS` if fast fencing is enabled.
    fn heartbeat_interval_ms(&self) -> i64 {
        let configured = i64::from(self.config.broker_heartbeat_interval_ms);
        if self.config.ottla_broker_fast_fencing_enable {
            configured.min(FAST_INTERVAL_MS)
        } else {
            configured
        }
    }

    /// Tells whether to send a heartbeat early, because a broker's controlled shutdown waits for
    /// this broker to confirm the latest metadata offset. Apache Kafka waits for the next regular
    /// heartbeat, which delays its shutdowns by up to a heartbeat interval.
    fn is_blocking_shutdown(&self) -> bool {
        let leaves = |broker: &BrokerRegistration| broker.in_controlled_shutdown && !broker.fenced;
        self.said_offset < self.published.offset && self.published.image.brokers().any(leaves)
    }

    /// Returns the earliest deadline for reporting a failed log directory to the controller.
    fn failure_report_deadline(&self) -> Option<Instant> {
        if self.supports_directory_ids() {
            self.failed.values().flatten().min().copied()
        } else {
            None
        }
    }

    /// Schedules a heartbeat that reports a failed log directory, so that the controller moves its
    /// leaderships.
    fn handle_directory_failure(&mut self, now: Instant, directory: Uuid) {
        let until = now.plus_ms(self.config.log_dir_failure_timeout_ms);
        self.failed.insert(directory, Some(until));
        if matches!(self.phase, Phase::Registered { .. } | Phase::Leaving { .. }) {
            self.due = Some(now);
        }
    }

    /// Registers the broker again to report its log directories, keeping its broker epoch. This
    /// happens only if its registration lists none and the metadata version now supports them.
    fn reregister_with_directories(&mut self, now: Instant) {
        let registered = self.published.image.broker(self.config.node_id);
        let is_nameless = registered.is_some_and(|broker| {
            broker.incarnation_id == self.me.incarnation_id && broker.directories.is_empty()
        });
        if is_nameless
            && self.supports_directory_ids()
            && matches!(self.phase, Phase::Registered { .. })
        {
            self.phase = Phase::Registering;
            self.due = Some(now);
        }
    }

    /// Updates the broker's lifecycle with new cluster metadata. Makes a heartbeat due at once if
    /// the controller needs one, as when the broker is fenced or the active controller has changed.
    fn apply_metadata(&mut self, now: Instant, published: Arc<Published>) {
        let id = self.config.node_id;
        let is_led_by_another = self.published.leader_id != published.leader_id;
        self.published = published;
        if self.due.is_none()
            || self
                .published
                .delta
                .configs_changed
                .iter()
                .any(|resource| resource.kind == ConfigResourceType::Broker.code())
        {
            self.update_cordons();
        }

        let is_fenced = self
            .published
            .image
            .broker(id)
            .is_none_or(|broker| broker.fenced);
        // Any new metadata may let a fenced broker be unfenced. A new controller does not know yet
        // which connection belongs to which broker.
        if self.due.is_none() || is_fenced || is_led_by_another || self.is_blocking_shutdown() {
            self.due = Some(self.due.map_or(now, |due| due.min(now)));
        }
        self.reregister_with_directories(now);
    }
}

impl<S: LogStore> Machine<S> for Lifecycle {
    type Event = LifecycleEvent;

    fn handle(&mut self, cx: &mut Cx<'_, S>, event: LifecycleEvent) {
        match event {
            LifecycleEvent::Metadata(published) => self.apply_metadata(cx.now.monotonic, published),
            LifecycleEvent::Answered { request, response } => {
                self.handle_response(cx, request, &response);
            }
            LifecycleEvent::Proposed(proposals) => {
                proposals
                    .into_iter()
                    .for_each(|proposal| self.alter.add(proposal));
            }
            LifecycleEvent::Stalled(stall) => self.handle_stall(cx, stall),
            LifecycleEvent::Placed(partition, _) if self.stalls.has_left_isr(partition) => {}
            LifecycleEvent::Placed(partition, directory) => {
                self.assignments.add(partition, directory);
            }
            LifecycleEvent::DirectoryFailed(directory) => {
                self.handle_directory_failure(cx.now.monotonic, directory);
            }
            LifecycleEvent::Leave => self.leave(cx),
            LifecycleEvent::Stop => {
                self.is_stopping = true;
                self.leave(cx);
            }
            LifecycleEvent::ControllerStopped => {
                if self.phase == Phase::Resigning {
                    self.phase = Phase::Left;
                }
            }
            LifecycleEvent::Tick => {
                if self
                    .shutdown_deadline()
                    .is_some_and(|at| at <= cx.now.monotonic)
                {
                    self.resign(cx);
                }

                if self.epoch().is_some()
                    && self
                        .failure_report_deadline()
                        .is_some_and(|until| until <= cx.now.monotonic)
                {
                    let reason = "the controller could not be told of a log directory that failed"
                        .to_owned();
                    cx.effects.push(Effect::Halt { reason });
                }
            }
        }

        if self.is_stopping && self.phase == Phase::Left {
            self.stop_shards(cx);
        }
        self.register_or_heartbeat(cx);
        self.send_isr_changes(cx);
        self.review_stalls(cx);
        self.send_directory_assignments(cx);
    }

    fn deadline(&self) -> Option<Instant> {
        let due = if self.needs_heartbeats()
            && self.asked.is_none()
            && self.is_registered_or_registering()
        {
            self.due
        } else {
            None
        };
        let alter = if self.alter_asked.is_none() && self.epoch().is_some() {
            self.alter_due
        } else {
            None
        };

        let assign = if self.assign_asked.is_none() && self.epoch().is_some() {
            self.assign_due
        } else {
            None
        };
        let untold = if self.epoch().is_some() {
            self.failure_report_deadline()
        } else {
            None
        };
        [
            due,
            self.shutdown_deadline(),
            alter,
            assign,
            untold,
            self.stalls.deadline(),
        ]
        .into_iter()
        .flatten()
        .min()
    }
}

#[cfg(test)]
mod tests;
