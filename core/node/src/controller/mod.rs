//! The controller: decides what happens to topics, configurations, features and brokers, and writes
//! it into the metadata log.
//!
//! Every node has a replica of that log, a [`MetadataReplica`], which publishes committed
//! metadata, takes snapshots and talks to the other replicas. The one that leads is the active
//! controller: it answers requests through [`Decisions`], with one file for each API.

mod acl_filters;
mod acls;
mod active;
mod allocate_producer_ids;
mod alter_client_quotas;
pub mod alter_configs;
mod alter_partition;
mod alter_user_scram_credentials;
mod apis;
mod assign_replicas_to_dirs;
pub mod balancer;
mod broker_heartbeat;
mod broker_registration;
mod cluster;
mod controller_registration;
mod create_partitions;
mod create_topics;
mod decisions;
mod delegation_tokens;
mod delete_topics;
mod elections;
mod fencing;
mod following;
mod heartbeat_intervals;
mod heartbeats;
mod introduction;
mod leadership;
mod measuring;
pub mod mutation_quotas;
pub mod names;
mod parked_requests;
mod partition_change;
pub(crate) mod peers;
mod placement;
mod producer_ids;
mod publishing;
pub mod racks;
mod reassignments;
mod registration;
mod request;
mod suspects;
mod unregister_broker;
mod update_features;
mod voter_links;

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::sync::Arc;

pub(crate) use acls::describe_acls;
pub(crate) use apis::Received;
pub use apis::{ControllerRequest, ControllerResponse};
pub(crate) use cluster::min_isr;
pub use decisions::Decisions;
pub(crate) use delegation_tokens::{split_principal, token_owner};
use ottla_base::ids::ConnectionId;
use ottla_base::rng::Rng;
use ottla_base::small_map::SmallMap;
use ottla_base::time::Instant;
use ottla_client::balancer::Report;
use ottla_log::LogStore;
use ottla_planted::Mutation;
use ottla_protocol::messages::AddRaftVoterResponse;
use ottla_protocol::{ErrorCode, Uuid};
pub(crate) use registration::{Incarnation, registration_request};
pub use request::ControllerEvent;
pub use update_features::QuorumFacts;

use self::balancer::Balancer;
use self::heartbeat_intervals::HeartbeatIntervals;
use self::introduction::OwnRegistration;
use self::measuring::CommitLatency;
use self::mutation_quotas::Asker;
use self::parked_requests::ParkedRequests;
use self::peers::{Answered, Look, Peers};
use self::producer_ids::ProducerIds;
use self::suspects::Suspects;
use self::voter_links::UnconnectedVoters;
use crate::config::BrokerConfig;
use crate::coordinator::Token;
use crate::effect::{Cx, Effect, LinkOwner, SyncCompletion, Waiter};
use crate::metadata::goals::Goals;
use crate::metadata::{LOST_LISTED_MS, MetadataDelta, MetadataImage, MetadataRecord, Published};
use crate::quorum::admission::Admission;
use crate::quorum::raft::{Quorum, QuorumEffect, QuorumEvent, Request as QuorumRequest};
use crate::quorum::{self, OpenError, Opened};
use crate::replicated_log::ReplicatedLog;
pub(crate) use crate::request::ApiError;
use crate::request::RequestContext;

/// The longest time that a stopping quorum leader may take to hand over, ms.
const HAND_OVER_MS: i64 = 2_000;
/// The longest time that a client may wait for new leaders after this node has lost contact with a
/// broker, ms.
const NEWS_MS: i64 = 500;

/// A node's replica of the metadata log. While it leads the quorum it is the active controller.
///
/// In: [`ControllerEvent`]s, such as requests, quorum traffic and finished syncs. Out: effects that
/// send responses, publish committed metadata, sync files and talk to other replicas. A write is
/// acknowledged only after its records are committed. A replica that does not lead forwards its
/// broker's requests to the active controller, and refuses those from a controller listener with
/// `NOT_CONTROLLER`. A fatal error becomes an effect that halts the node.
///
/// After [`open`], pass each event to [`MetadataReplica::handle`], perform the effects in order and
/// send a tick at [`MetadataReplica::deadline`].
#[derive(Clone, Debug)]
pub struct MetadataReplica<S: LogStore> {
    config: Arc<BrokerConfig>,
    log: ReplicatedLog<S, Decisions>,
    quorum_deadline: Option<Instant>,
    peers: Peers,
    parked: ParkedRequests,
    rng: Rng,
    introduction: OwnRegistration,
    producer_ids: ProducerIds,
    suspects: Suspects,
    unconnected_voters: UnconnectedVoters,
    intervals: HeartbeatIntervals,
    balancer: Balancer,
    admission: Admission,
    commit_latency: CommitLatency,
    /// The brokers that this node has lost contact with, and until when clients wait for new
    /// leaders.
    lost: SmallMap<i32, Instant>,
    /// The ids of the log directories that can be used.
    directories: Vec<Uuid>,
    /// Whether the node started as the only voter and the only broker.
    is_alone: bool,
    /// The incarnation id of the node's own broker, once it has registered or asked to.
    broker_incarnation_id: Option<Uuid>,
    published: MetadataImage,
    has_published: bool,
    /// The quorum leader's id that was published last; −1 for none.
    leader_published: i32,
    /// The `kraft.version` that was published last: its change is no record of the metadata.
    kraft_version_published: i16,
    /// The records that were committed since the last image was published.
    unseen: Vec<MetadataRecord>,
    /// The end offset of the records in the first image, which may include uncommitted ones.
    opened_up_to: i64,
    snapshot: SnapshotPlan,
}

/// A message from the node's controller to its other state machines: the response to a request, or
/// notice that the controller has stopped.
#[derive(Clone, Debug)]
pub enum ControllerNews {
    Answer(Token, ControllerResponse),
    /// The replica has stopped, after handing over any leadership.
    Stopped,
}

/// A shorthand bound for message types that can carry `ControllerNews`: the responses and stop
/// notices that the controller sends to the node's other state machines.
pub trait ControllerMessage: From<ControllerNews> {}

impl<M: From<ControllerNews>> ControllerMessage for M {}

/// The schedule of metadata snapshots: the size and time thresholds, and when the next one is due.
#[derive(Clone, Copy, Debug)]
struct SnapshotPlan {
    bytes_max: u64,
    interval_ms: i64,
    /// The time of the next snapshot, which is taken only if records were written by then.
    due: Instant,
}

/// Opens a node's metadata, formatting its directories if they are all empty, and joins the quorum.
/// Returns the replica and the metadata that the node starts with. A sole voter leads at once,
/// registers itself and starts with its whole log; any other node starts with an empty image.
pub fn open<S: LogStore>(
    cx: &mut Cx<'_, S, impl ControllerMessage>,
    config: &Arc<BrokerConfig>,
    mut rng: Rng,
) -> Result<(MetadataReplica<S>, Arc<Published>), OpenError> {
    let Opened {
        quorum,
        effects,
        state,
        next_offset,
        directories,
    } = quorum::open::open(cx, &mut rng, config)?;

    // Each start gets new ids, even if the driver always passes the same seed.
    let life = u64::try_from(quorum.epoch())
        .unwrap_or(0)
        .wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let mut rng = Rng::from_seed(rng.next_u64().wrapping_add(life));
    let own = config
        .log_dirs
        .iter()
        .filter_map(|directory| directories.get(directory).copied());
    let interval_ms = config.metadata_log_max_snapshot_interval_ms;
    let bytes_max = config.metadata_log_max_record_bytes_between_snapshots;
    let mut controller = MetadataReplica {
        directories: own.collect(),
        config: config.clone(),
        published: MetadataImage::empty(state.image().cluster_id.clone()),
        log: ReplicatedLog::new(quorum, state, next_offset, cx.now),
        quorum_deadline: None,
        peers: Peers::new(config.node_id),
        parked: ParkedRequests::default(),
        introduction: OwnRegistration::new(rng.uuid()),
        producer_ids: ProducerIds::default(),
        suspects: Suspects::default(),
        unconnected_voters: UnconnectedVoters::new(),
        balancer: Balancer::default(),
        admission: Admission::default(),
        commit_latency: CommitLatency::default(),
        lost: SmallMap::new(),
        intervals: HeartbeatIntervals::new(i64::from(config.broker_session_timeout_ms)),
        rng,
        is_alone: false,
        broker_incarnation_id: None,
        has_published: false,
        leader_published: -1,
        kraft_version_published: 0,
        unseen: Vec::new(),
        opened_up_to: 0,
        snapshot: SnapshotPlan {
            bytes_max: u64::try_from(bytes_max).unwrap_or(u64::MAX),
            interval_ms,
            due: cx.now.monotonic.plus_ms(interval_ms),
        },
    };

    let mut effects = VecDeque::from(effects);
    if controller.quorum().epoch_start_offset().is_some() {
        effects.extend(controller.activate_standalone(cx)?);
    }

    let delta = MetadataDelta::everything(&controller.published);
    let published = controller.build_published(delta, controller.opened_up_to);
    controller.leader_published = published.leader_id;
    controller.kraft_version_published = published.kraft_version;
    controller.perform_effects(cx, effects)?;
    Ok((controller, Arc::new(published)))
}

impl<S: LogStore> MetadataReplica<S> {
    /// Handles one event of the node's metadata replica, such as a request to the controller. Halts
    /// the node on an error.
    pub fn handle(&mut self, cx: &mut Cx<'_, S, impl ControllerMessage>, event: ControllerEvent) {
        if let Err(error) = self.try_handle(cx, event) {
            cx.effects.push(Effect::Halt {
                reason: error.to_string(),
            });
        }
        self.commit_latency
            .observe(cx.now.monotonic, self.log.quorum());
    }

    /// Returns when the replica next needs a tick, if at all.
    pub fn deadline(&self) -> Option<Instant> {
        let own = [
            self.quorum_deadline,
            self.snapshot_deadline(),
            self.controller_deadline(),
            self.balancer.deadline(),
        ];
        let others = [
            self.peers.deadline(),
            self.parked.deadline(self.has_leader()),
            self.introduction.deadline(),
        ];
        let suspicions = [self.suspects.deadline(), self.intervals.deadline()];
        let deadlines = own.into_iter().chain(others).chain(suspicions);
        deadlines.flatten().min()
    }

    /// Returns the metadata as of the high watermark.
    pub fn image(&self) -> &MetadataImage {
        &self.published
    }

    /// Tells whether this node started as a single-node cluster, being its only voter and only
    /// broker. Such a node writes its own broker registration directly.
    pub fn is_alone(&self) -> bool {
        self.is_alone
    }

    /// Returns the ids of the usable log directories.
    pub fn directories(&self) -> &[Uuid] {
        &self.directories
    }

    /// Records that the metadata log was already committed up to `end_offset` when this node
    /// started. The replica fails rather than truncate below that offset.
    pub(crate) fn set_committed_before(&mut self, end_offset: i64) {
        self.log.set_committed_before(end_offset);
    }

    /// Returns the Raft replica of the metadata log.
    pub fn quorum(&self) -> &Quorum<S> {
        self.log.quorum()
    }

    /// Dispatches one event of the metadata replica to its handler. An error is fatal to the node.
    fn try_handle(
        &mut self,
        cx: &mut Cx<'_, S, impl ControllerMessage>,
        event: ControllerEvent,
    ) -> Result<(), OpenError> {
        match event {
            ControllerEvent::Request {
                token,
                context,
                request,
                version,
            } => {
                let request = *request;

                // A client of a controller listener must find the active controller itself, but a
                // tool may be given any server of ZooKeeper's ensemble.
                let is_of_controller = self.config.is_controller_listener(&context.listener)
                    && *context.listener != *crate::config::zookeeper::TOOLS_LISTENER;
                if let ControllerRequest::BrokerRegistration(registration) = &request
                    && token.connection == ConnectionId::BROKER
                {
                    self.broker_incarnation_id = Some(registration.incarnation_id);
                }

                if let ControllerRequest::BrokerHeartbeat(heartbeat) = &request
                    && token.connection != ConnectionId::BROKER
                {
                    let broker = heartbeat.broker_id;
                    let epoch = heartbeat.broker_epoch;
                    self.suspects.heard(token.connection, broker, epoch);
                    if !self.may_pause(broker) {
                        self.intervals.heard(cx.now.monotonic, broker, epoch);
                    }
                }

                if context.envelope.is_some() && !self.log.leads() {
                    reply(
                        cx,
                        token,
                        ControllerResponse::Failed(ErrorCode::NotController),
                    );
                    return Ok(());
                }
                self.execute_or_forward(cx, token, context, request, version, is_of_controller)
            }
            ControllerEvent::Quorum {
                token,
                request,
                is_of_broker: true,
                ..
            } if let (false, Some(leader)) = (self.log.leads(), self.quorum().leader_peer()) => {
                let timeout_ms = i64::from(self.config.controller_socket_timeout_ms);
                self.peers
                    .forward_to_quorum(cx.now.monotonic, &leader, token, request, timeout_ms);
                self.handle_peer_responses(cx)
            }
            // `controller.quorum.auto.join.enable` would bring a removed node back.
            ControllerEvent::Quorum {
                token,
                request: QuorumRequest::AddRaftVoter(request),
                ..
            } if Goals::stored(&self.published)
                .removed
                .contains(&request.voter_id) =>
            {
                let sentence = format!(
                    "Node {0} was removed: see ottla remove {0} --cancel",
                    request.voter_id
                );
                let response = AddRaftVoterResponse {
                    error_code: ErrorCode::InvalidRequest.code(),
                    error_message: Some(sentence.into()),
                    throttle_time_ms: 0,
                };
                reply(
                    cx,
                    token,
                    ControllerResponse::Quorum(quorum::raft::Response::AddRaftVoter(response)),
                );
                Ok(())
            }
            ControllerEvent::Quorum {
                token,
                version,
                request,
                ..
            } => self.submit_quorum_request(cx, token, version, request),
            ControllerEvent::Synced { token, outcome } => {
                self.drive_quorum(cx, QuorumEvent::Synced { token, outcome })
            }
            ControllerEvent::Link(event) => {
                self.peers.handle(event);
                self.handle_peer_responses(cx)
            }
            ControllerEvent::BalancerLink(event) => {
                self.drive_balancer_links(cx, Some(event));
                Ok(())
            }
            ControllerEvent::LinkRefused(link) => {
                self.peers.refused(link);
                Ok(())
            }
            ControllerEvent::ConnectionClosed(connection) => {
                self.parked.closed(connection);
                self.suspects.closed(cx.now.monotonic, connection);
                self.check_broker_liveness(cx)
            }
            // Without fast fencing the new leaders would come too late for waiting clients.
            ControllerEvent::Lost(broker) if self.config.ottla_broker_fast_fencing_enable => {
                let now = cx.now.monotonic;
                self.lost
                    .retain(|_, until| until.plus_ms(LOST_LISTED_MS) > now);
                self.lost.insert(broker, now.plus_ms(NEWS_MS));
                if self.has_published {
                    self.republish(cx);
                }
                Ok(())
            }
            ControllerEvent::Lost(_) => Ok(()),
            ControllerEvent::Stop => self.drive_quorum(
                cx,
                QuorumEvent::Stop {
                    timeout_ms: HAND_OVER_MS,
                },
            ),
            ControllerEvent::Tick => {
                self.peers.tick(cx.now.monotonic);
                self.handle_peer_responses(cx)?;
                self.drive_quorum(cx, QuorumEvent::Tick)?;
                let due = self.parked.take_due(cx.now.monotonic, self.has_leader());
                for (token, (context, request, version)) in due {
                    self.execute_or_forward(cx, token, context, request, Some(version), false)?;
                }
                self.check_broker_liveness(cx)?;
                self.run_due_task(cx, "its session has ended")?;
                self.balance(cx)?;
                self.maybe_snapshot(cx)
            }
        }
    }

    /// Passes a Raft request to the quorum state machine, or refuses it. A voter that `ottla
    /// recover` has declared lost is refused. So is an address change from a second node that
    /// claims the identity of a running voter.
    fn submit_quorum_request(
        &mut self,
        cx: &mut Cx<'_, S, impl ControllerMessage>,
        token: Token,
        version: i16,
        request: QuorumRequest,
    ) -> Result<(), OpenError> {
        let quorum = self.log.quorum();
        let image = self.log.tip().tip();
        if let Some((response, warning)) =
            self.admission
                .refusal(cx.now.monotonic, quorum, image, token.connection, &request)
        {
            cx.effects.push(Effect::Warn(warning));
            reply(cx, token, ControllerResponse::Quorum(response));
            return Ok(());
        }

        if let QuorumRequest::Fetch(fetch) = &request {
            let id = fetch.replica_state.replica_id.max(fetch.replica_id);
            if let Some(broker) = self.published.broker(id).filter(|broker| !broker.fenced) {
                self.suspects.heard(token.connection, id, broker.epoch);
            }
            self.check_voter_link(cx.now.monotonic, id);
        }
        let event = self.log.request(token, version, request);
        self.drive_quorum(cx, event)
    }

    /// Tells whether this node is the active controller, or knows its address.
    fn has_leader(&self) -> bool {
        self.log.leads() || self.quorum().leader_peer().is_some()
    }

    /// Executes a request if this node is the active controller, and otherwise forwards or refuses
    /// it. `is_of_controller` means that it arrived on a controller listener.
    fn execute_or_forward(
        &mut self,
        cx: &mut Cx<'_, S, impl ControllerMessage>,
        token: Token,
        context: RequestContext,
        request: ControllerRequest,
        version: Option<i16>,
        is_of_controller: bool,
    ) -> Result<(), OpenError> {
        if !self.log.leads() {
            if let ControllerRequest::ListPartitionReassignments(asked) = &request
                && Report::is_asked_even_without_quorum(asked)
            {
                // It is not parked, since `ottla status` must not wait for an election.
                if !self.reaches_leader() {
                    reply(cx, token, self.status_response(cx.now, cx.traces.planted()));
                    return Ok(());
                }
            } else if let (Some(version), false) = (version, is_of_controller)
                && request != ControllerRequest::NextProducerId
            {
                self.parked.keep(cx.now.monotonic, token, || {
                    (context.clone(), request.clone(), version)
                });
            }

            return self.forward_request(
                cx,
                token,
                request,
                version.map(|version| (version, context)),
                is_of_controller,
            );
        }

        self.parked.forget(token);
        let asker = Asker {
            user: context.user(),
            is_strict: request.is_strict(version),
            client_id: context.client_id,
        };
        let effects = match self.handle_balancer_request(cx.now, cx.traces.planted(), &request) {
            Some((records, response)) => {
                self.write_and_respond(cx, records, Some((token, response)))?
            }
            None => self.submit(cx, token, asker, request)?,
        };
        self.perform_effects(cx, effects.into())
    }

    /// Forwards a request to the active controller, or refuses it with `NOT_CONTROLLER` if none is
    /// known. A client's request that arrived on a controller listener (`is_of_controller`) is
    /// always refused, since such a client must find the active controller itself.
    fn forward_request(
        &mut self,
        cx: &mut Cx<'_, S, impl ControllerMessage>,
        mut token: Token,
        mut request: ControllerRequest,
        mut asked: Option<(i16, RequestContext)>,
        is_of_controller: bool,
    ) -> Result<(), OpenError> {
        if request == ControllerRequest::NextProducerId {
            if let Some(id) = self.producer_ids.next(token) {
                reply(cx, token, ControllerResponse::NextProducerId(id));
                return Ok(());
            }

            let id = self.config.node_id;
            let epoch = self.published.broker(id).map_or(-1, |broker| broker.epoch);
            let Some(wanted) = self.producer_ids.wanted(id, epoch) else {
                return Ok(());
            };
            token = producer_ids::TOKEN;
            request = wanted;
            asked = None;
        }

        let is_own = token.connection == ConnectionId::BROKER;
        match self.quorum().leader_peer() {
            Some(leader) if is_own || !is_of_controller => {
                let timeout_ms = i64::from(self.config.controller_socket_timeout_ms);
                self.peers
                    .forward(cx.now.monotonic, &leader, token, request, asked, timeout_ms);
            }
            _ => self
                .peers
                .refuse(token, request.refusal(ErrorCode::NotController)),
        }
        self.handle_peer_responses(cx)
    }

    /// Handles the outcomes of requests to other nodes.
    fn handle_peer_responses(
        &mut self,
        cx: &mut Cx<'_, S, impl ControllerMessage>,
    ) -> Result<(), OpenError> {
        for answer in self.peers.take_answers() {
            match answer {
                Answered::Quorum(event) => {
                    peers::report_cluster_id_mismatch(cx.traces, &self.config, &event);
                    self.drive_quorum(cx, event)?;
                }
                Answered::Forwarded(producer_ids::TOKEN, response)
                | Answered::Refused(producer_ids::TOKEN, response) => {
                    let answers = self.producer_ids.answered(&response);
                    answers
                        .into_iter()
                        .for_each(|(token, response)| reply(cx, token, response));
                }
                Answered::Forwarded(token, response) => {
                    self.parked.forget(token);
                    reply(cx, token, response);
                }
                Answered::Refused(token, refusal) => {
                    let told = self.parked.refused(cx.now.monotonic, token, refusal);
                    told.into_iter()
                        .for_each(|response| reply(cx, token, response));
                }
                Answered::Look { broker, mut look } => {
                    if look == Look::Unclear
                        && cx.traces.planted().is(Mutation::FailureTakenForRefusal)
                    {
                        look = Look::Refused;
                    }

                    let may_pause = self.may_pause(broker);
                    if let Some(epoch) =
                        self.suspects
                            .looked(cx.now.monotonic, broker, look, may_pause)
                    {
                        let cause = if look == Look::Refused {
                            "it refuses connections"
                        } else {
                            "it does not respond"
                        };
                        self.fence_lost_broker(cx, broker, epoch, cause)?;
                    }
                }
                Answered::Registration(is_done) => {
                    self.introduction.answered(cx.now.monotonic, is_done);
                }
            }
        }
        self.flush_links(cx);
        Ok(())
    }

    /// Passes an event to the quorum state machine and carries out its effects.
    fn drive_quorum(
        &mut self,
        cx: &mut Cx<'_, S, impl ControllerMessage>,
        event: QuorumEvent,
    ) -> Result<(), OpenError> {
        let effects = self.log.handle(cx, event);
        self.perform_effects(cx, effects.into())
    }

    /// Performs the quorum's effects, and any further effects that they cause.
    fn perform_effects(
        &mut self,
        cx: &mut Cx<'_, S, impl ControllerMessage>,
        mut effects: VecDeque<QuorumEffect<S>>,
    ) -> Result<(), OpenError> {
        let timeout_ms = self.quorum().config().request_timeout_ms;
        while let Some(effect) = effects.pop_front() {
            match effect {
                QuorumEffect::Send {
                    to,
                    correlation,
                    request,
                } => {
                    self.peers
                        .send(cx.now.monotonic, &to, correlation, request, timeout_ms);
                }
                QuorumEffect::Reply { to, response } => {
                    if let Some((token, _)) = self.log.take_asker(to) {
                        reply(cx, token, ControllerResponse::Quorum(response));
                    }
                }
                QuorumEffect::Sync { targets, token } => {
                    let then = SyncCompletion {
                        waiter: Waiter::Controller,
                        token,
                    };
                    cx.effects.push(Effect::Sync { targets, then });
                }
                QuorumEffect::LeaderChanged { leader_id, epoch } => {
                    // The old controller may hang, so forwarded requests are retried at the next
                    // one.
                    self.peers.refuse_forwarded();
                    effects.extend(self.handle_leader_change(cx, leader_id, epoch)?);
                    if self.has_published
                        && self.quorum().leader_id().unwrap_or(-1) != self.leader_published
                    {
                        self.republish(cx);
                    }
                }
                QuorumEffect::HighWatermarkAdvanced { high_watermark } => {
                    self.apply_committed(cx, high_watermark)?;
                }
                QuorumEffect::SnapshotInstalled { id } => self.load_fetched_snapshot(cx, id)?,
                QuorumEffect::Stopped => cx.effects.tell(ControllerNews::Stopped),
                QuorumEffect::Failed { reason } => return Err(OpenError::Quorum(reason)),
            }
        }

        self.log
            .take_ready()
            .into_iter()
            .for_each(|(token, response)| reply(cx, token, response));
        if self.peers.has_refused() {
            self.handle_peer_responses(cx)?;
        }

        self.register_controller(cx)?;
        self.wake_balancer(cx);
        self.flush_links(cx);
        self.quorum_deadline = self.quorum().deadline(cx.now.monotonic);
        Ok(())
    }

    /// Registers this controller, voter or not, with the active one (KIP-919). The active
    /// controller writes its own registration directly.
    fn register_controller(
        &mut self,
        cx: &mut Cx<'_, S, impl ControllerMessage>,
    ) -> Result<(), OpenError> {
        if !self.config.process_roles.controller || !self.has_published {
            return Ok(());
        }

        let id = self.introduction.incarnation_id();
        let image = if self.log.leads() {
            self.log.tip().tip()
        } else {
            self.log.committed().image()
        };
        let is_known = image.cluster.controllers.get(&self.config.node_id);
        let is_known = is_known.is_some_and(|controller| controller.incarnation_id == id);

        if is_known
            || !image
                .features
                .metadata_version()
                .has_controller_registrations()
        {
            self.introduction.done();
            return Ok(());
        }

        let record = registration::register_controller(&self.config, id);
        if self.log.leads() {
            self.introduction.done();
            let effects = self.write(cx, self.metadata_version(), vec![record.into()])?;
            return self.perform_effects(cx, effects.into());
        }

        let now = cx.now.monotonic;
        if !self.introduction.is_due(now) {
            return Ok(());
        }
        match self.quorum().leader_peer() {
            Some(leader) => {
                let timeout_ms = self.quorum().config().request_timeout_ms;
                self.introduction.sent(now, timeout_ms);
                self.peers
                    .register(now, &leader, introduction::request(record), timeout_ms);
            }
            // This runs again once a leader is known.
            None => self.introduction.done(),
        }
        Ok(())
    }

    /// Emits the pending I/O on the connections to other controllers, as effects for the server to
    /// carry out.
    fn flush_links(&mut self, cx: &mut Cx<'_, S, impl ControllerMessage>) {
        for effect in self.peers.take_effects() {
            cx.effects.push(Effect::Link {
                owner: LinkOwner::Controller,
                effect,
            });
        }
    }
}

/// Sends the controller's `response` to the sender of the request that `token` identifies.
fn reply<S: LogStore>(
    cx: &mut Cx<'_, S, impl ControllerMessage>,
    token: Token,
    response: ControllerResponse,
) {
    cx.effects.tell(ControllerNews::Answer(token, response));
}
