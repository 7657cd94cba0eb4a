//! A distributed worker's group membership: its assigned jobs and the group's leader.
//!
//! A worker runs its jobs only while it knows that its session is alive. If it cannot reach the
//! coordinator, it stops them before they can be assigned to other workers.

mod assignor;
pub(crate) mod protocol;

use std::collections::BTreeSet;

use bytes::Bytes;
use ottla_base::time::Instant;
use ottla_client::membership::{EmbeddedStep, Membership, MembershipEvent};
use ottla_client::{MembershipConfig, Reply, RequestId, Session};
use ottla_connect_api::{Error, Result};
use ottla_protocol::messages::{HeartbeatRequest, HeartbeatResponse};
use ottla_protocol::{ErrorCode, Str};

use self::assignor::{Assignor, WorkerLoad};
pub(crate) use self::protocol::Protocol;
use self::protocol::{Assignment, Member, PROTOCOL_TYPE};
use crate::clients::{ClientSettings, broker_error, setting_error};
use crate::io::{Client, Id, Io};
use crate::job::Job;
use crate::settings::{ClusterSettings, ExactlyOnce, Settings};
use crate::stores::config::ConfigStore;

/// The length of a worker's lease on its jobs, as a percentage of the session timeout.
const LEASE_PERCENT: i64 = 90;
/// Follows a protocol's name if the worker can run sources exactly once. The coordinator chooses
/// such a name only if all workers offer it, and so tells each of them that they all can.
const WITH_TRANSACTIONS: &str = "+ottla.exactly.once.v1";

/// A worker's membership in its Connect group, and the assignor that it runs as the leader.
#[derive(Clone)]
pub(crate) struct Group {
    settings: ClusterSettings,
    url: String,
    session: Client<Session>,
    membership: Membership,
    /// The last assignment, with all jobs of this worker. `None` while it is not a member.
    assignment: Option<Assignment>,
    generation: i32,
    /// When the worker must rejoin: after a revocation, or after the leader's rebalance delay.
    rejoin_at: Option<Instant>,
    /// The members that await this leader's assignment, and its deadline for catching up with their
    /// config offsets.
    leading: Option<(Vec<(Str, Member)>, Instant)>,
    assignor: Assignor,
    /// The leader has revoked jobs, which may still run.
    has_revoked: bool,
    /// The config offset in the JoinGroup metadata; `None` if the metadata must be rebuilt.
    offered: Option<i64>,
    /// A JoinGroup under way may name jobs that the worker has given up since.
    has_offered_lost_jobs: bool,
    lease: Lease,
    leaving: Option<Option<RequestId>>,
    pub(crate) rebalances: u64,
    /// Whether all workers of the last stable generation can run sources exactly once.
    pub(crate) has_transactions: bool,
}

/// The time at which the group coordinator last confirmed this worker's session, with the state of
/// the heartbeats that renew it.
#[derive(Clone, Default)]
struct Lease {
    /// The coordinator has counted the worker as alive at this time or later.
    confirmed: Instant,
    /// When the last heartbeat response arrived: a lower bound on when the next one is sent.
    answered: Instant,
    /// The extra heartbeat in flight during a rebalance, and when it was sent. It uses another
    /// connection, because a JoinGroup blocks its own.
    probe: Option<(RequestId, Instant)>,
    next_probe: Instant,
}

/// The leader of the Connect cluster: the only worker that may write to the config topic.
pub(crate) enum Leader<'a> {
    This,
    Other(&'a str),
}

impl Group {
    /// Creates this worker's membership of the Connect cluster's group, not yet joined, and
    /// registers its Kafka client with `io`.
    pub(crate) fn new(
        io: &mut Io,
        owner: Id,
        settings: &Settings,
        cluster: &ClusterSettings,
    ) -> Result<Self> {
        let keys = ClientSettings::for_worker(&settings.keys);
        let client_id = settings
            .keys
            .get(crate::keys::CLIENT_ID.name)
            .map_or_else(|| format!("connect-{}", settings.worker_id), str::to_owned);
        let config = MembershipConfig {
            group_id: cluster.group_id.as_str().into(),
            session_timeout_ms: cluster.session_timeout_ms,
            heartbeat_interval_ms: cluster.heartbeat_interval_ms,
            rebalance_timeout_ms: cluster.rebalance_timeout_ms,
            ..MembershipConfig::default()
        };
        Ok(Self {
            settings: cluster.clone(),
            url: settings
                .url
                .clone()
                .unwrap_or_else(|| settings.worker_id.clone()),
            session: io.register_client(
                owner,
                &keys.0,
                keys.session(&client_id).map_err(setting_error)?,
            ),
            membership: Membership::embedded(config, PROTOCOL_TYPE.into()),
            assignment: None,
            generation: -1,
            rejoin_at: None,
            leading: None,
            assignor: Assignor::default(),
            has_revoked: false,
            offered: None,
            has_offered_lost_jobs: false,
            lease: Lease::default(),
            leaving: None,
            rebalances: 0,
            has_transactions: false,
        })
    }

    /// Returns the generation id of the Connect workers' group, as this worker last saw it.
    pub(crate) fn generation(&self) -> i32 {
        self.generation
    }

    /// Tells whether this worker has joined the Connect group and holds an assignment.
    pub(crate) fn is_member(&self) -> bool {
        self.assignment.is_some()
    }

    /// Returns the connectors and tasks that are assigned to this worker.
    pub(crate) fn jobs(&self) -> impl Iterator<Item = &Job> {
        self.assignment
            .iter()
            .flat_map(|assignment| &assignment.assigned)
    }

    /// Returns whether the connector or task `job` is assigned to this worker.
    pub(crate) fn has(&self, job: &Job) -> bool {
        self.assignment
            .as_ref()
            .is_some_and(|assignment| assignment.assigned.contains(job))
    }

    /// Returns whether the worker has read the config topic up to its assignment's offset.
    pub(crate) fn has_caught_up(&self, config: &ConfigStore) -> bool {
        self.assignment
            .as_ref()
            .is_some_and(|assignment| assignment.config_offset <= config.offset)
    }

    /// Returns whether the last assignment names this worker as the leader.
    pub(crate) fn is_leader(&self) -> bool {
        self.assignment
            .as_ref()
            .is_some_and(|assignment| self.membership.identity().0 == assignment.leader)
    }

    /// Returns the group's leader, or `None` during a rebalance.
    pub(crate) fn leader(&self) -> Option<Leader<'_>> {
        if !self.membership.is_stable() {
            return None;
        }
        let assignment = self.assignment.as_ref()?;
        Some(if self.is_leader() {
            Leader::This
        } else {
            Leader::Other(&assignment.leader_url)
        })
    }

    /// Returns whether this worker leads the Connect group and the group is stable. Stable means
    /// that no rebalance is under way, the assignment is up to date, and no revoked connector or
    /// task may still be running.
    pub(crate) fn leads_stable_group(&self, config: &ConfigStore) -> bool {
        matches!(self.leader(), Some(Leader::This))
            && !self.has_revoked
            && !self.is_outdated(config)
    }

    /// Returns the URL of the worker that runs a connector or task. Only the Connect group's leader
    /// knows these URLs.
    pub(crate) fn owner_url(&self, job: &Job) -> Option<&str> {
        self.assignor.owner_url(job)
    }

    /// Returns whether the group uses the `sessioned` protocol, in which workers sign their
    /// internal requests.
    pub(crate) fn signs_requests(&self) -> bool {
        self.protocol() == Protocol::Sessioned
    }

    /// Returns the rebalance protocol that the Connect group has chosen, or else the one configured
    /// for this worker.
    fn protocol(&self) -> Protocol {
        self.membership
            .embedded_protocol()
            .and_then(|name| Protocol::by_name(name.trim_end_matches(WITH_TRANSACTIONS)))
            .unwrap_or(self.settings.protocol)
    }

    /// Returns whether the worker's assignment is missing, has failed, or was computed before a
    /// connector or task was added or removed.
    fn is_outdated(&self, config: &ConfigStore) -> bool {
        self.assignment
            .as_ref()
            .is_none_or(|last| last.has_failed || last.config_offset < config.jobs_offset)
    }

    /// Leaves the group. Returns `true` once the LeaveGroup request has completed.
    pub(crate) fn leave(&mut self, io: &mut Io) -> bool {
        self.assignment = None;
        self.leaving
            .get_or_insert_with(|| self.membership.leave(io.monotonic_now(), &mut self.session));
        self.session.transmit(io);
        self.leaving == Some(None)
    }

    /// Handles responses, sends heartbeats and rejoins when needed.
    ///
    /// `runs_others` tells whether the worker still runs a job that is not assigned to it. The
    /// worker joins only after all such jobs have stopped, and never if `is_stopping`.
    pub(crate) fn tick(
        &mut self,
        io: &mut Io,
        config: &ConfigStore,
        is_stopping: bool,
        runs_others: impl Fn(&Self) -> bool,
    ) -> Result<()> {
        self.session.receive(io);
        for reply in self.session.take_replies(io.monotonic_now()) {
            self.handle_reply(io, &reply)?;
        }
        self.perform_assignment(io, config);
        self.maintain_lease(io);
        if self.membership.is_stable() {
            let name = self.membership.embedded_protocol();
            self.has_transactions = name.is_some_and(|name| name.ends_with(WITH_TRANSACTIONS));
        }
        if !is_stopping
            && (self.is_outdated(config) || self.rejoin_at.is_some_and(|at| io.is_due(at)))
        {
            self.membership.request_rebalance(io.monotonic_now());
        }

        if !self.membership.is_stable() {
            if is_stopping || runs_others(self) {
                self.membership.hold();
            } else {
                self.join(config);
            }
        }

        self.membership.tick(io.monotonic_now(), &mut self.session);
        io.wake_at(self.membership.deadline());
        self.session.transmit(io);
        Ok(())
    }

    /// Joins or rejoins the group, first updating this worker's JoinGroup metadata if its config
    /// offset or its assignment has changed.
    fn join(&mut self, config: &ConfigStore) {
        if self.offered.replace(config.offset) != Some(config.offset) {
            let member = Member {
                url: self.url.clone(),
                config_offset: config.offset,
                last: self.assignment.clone(),
            };
            let spoken = Protocol::ALL
                .into_iter()
                .filter(|protocol| *protocol <= self.settings.protocol);
            let endings: &[&str] = match self.settings.exactly_once {
                ExactlyOnce::Disabled => &[""],
                _ => &[WITH_TRANSACTIONS, ""],
            };
            let mut offers = Vec::new();
            for protocol in spoken {
                for ending in endings {
                    let name = format!("{}{ending}", protocol.name());
                    offers.push((name.into(), member.encode(protocol)));
                }
            }
            self.membership.offer(offers);
        }
        self.membership.join_now();
    }

    /// Applies a broker's response to this worker's membership of the Connect group. A successful
    /// heartbeat also counts as proof that the worker's session is still alive.
    fn handle_reply(&mut self, io: &mut Io, reply: &Reply) -> Result<()> {
        if let Some(request) = &mut self.leaving {
            _ = request.take_if(|id| *id == reply.id);
        }
        if reply.body.is_err() {
            // Only a failed refresh makes the session turn to another broker.
            self.session.refresh_after_backoff(io.monotonic_now());
        }

        if let Some((_, sent)) = self.lease.probe.take_if(|(id, _)| *id == reply.id) {
            let error = reply
                .decode::<HeartbeatResponse>()
                .map(|response| ErrorCode::of(response.error_code));
            if matches!(error, Ok(ErrorCode::None | ErrorCode::RebalanceInProgress)) {
                self.lease.confirmed = self.lease.confirmed.max(sent);
            }
        }

        let was_stable = self.membership.is_stable();
        if self
            .membership
            .take_reply(io.monotonic_now(), &mut self.session, reply)
            && was_stable
            && self.membership.is_stable()
        {
            self.lease.confirmed = self.lease.confirmed.max(std::mem::replace(
                &mut self.lease.answered,
                io.monotonic_now(),
            ));
        }

        for event in self.membership.take_events() {
            match event {
                MembershipEvent::Lost => {
                    self.drop_assignment(io, "the group has gone on without this worker");
                }
                MembershipEvent::Fatal(error) => return Err(self.membership_error(error)),
                MembershipEvent::Rebalancing | MembershipEvent::Assigned(_) => {}
            }
        }

        match self.membership.take_embedded_step() {
            Some(EmbeddedStep::Lead(members)) => {
                let read = |(id, metadata): (Str, Bytes)| {
                    (id, Member::decode(&metadata).unwrap_or_default())
                };
                self.leading = Some((
                    members.into_iter().map(read).collect(),
                    io.after_ms(self.settings.sync_timeout_ms),
                ));
            }
            Some(EmbeddedStep::Assigned(bytes)) => self.apply_assignment(io, &bytes),
            None => {}
        }
        Ok(())
    }

    /// Converts a fatal membership error to one that names its likely cause.
    fn membership_error(&self, error: ErrorCode) -> Error {
        let group = &self.settings.group_id;
        match error {
            ErrorCode::InconsistentGroupProtocol => Error::setting(
                "group.id",
                format!("The group {group} has consumers, or workers with connect.protocol=eager."),
            ),
            ErrorCode::InvalidSessionTimeout => Error::setting(
                "session.timeout.ms",
                "The brokers do not allow a session of this length.",
            ),
            error => broker_error(&format!("join the group {group}"), "Read", error),
        }
    }

    /// Applies the leader's incremental assignment, and schedules a rejoin if it revokes jobs or
    /// sets a delay.
    fn apply_assignment(&mut self, io: &mut Io, bytes: &[u8]) {
        let Some(mut new) = Assignment::decode(bytes) else {
            tracing::warn!("the group's leader has sent a malformed assignment");
            return self.membership.request_rebalance(io.monotonic_now());
        };
        let revoked = std::mem::take(&mut new.revoked);
        new.assigned
            .extend(self.jobs().filter(|job| !revoked.contains(job)).cloned());
        self.rejoin_at = match new.delay_ms {
            _ if std::mem::take(&mut self.has_offered_lost_jobs) || !revoked.is_empty() => {
                Some(io.monotonic_now())
            }
            delay_ms @ 1.. => Some(io.after_ms(delay_ms.into())),
            _ => None,
        };

        self.generation = self.membership.identity().1;
        self.offered = None;
        tracing::debug!(
            "joined generation {} with {} connectors and tasks",
            self.generation,
            new.assigned.len()
        );
        self.assignment = Some(new);
        if !self.is_leader() {
            self.assignor = Assignor::default();
        }

        self.lease.confirmed = io.monotonic_now();
        self.lease.answered = io.monotonic_now();
        self.rebalances += 1;
        io.wake();
    }

    /// Computes and sends the members' assignments, if this worker leads a rebalance. It first
    /// waits until it has read the config topic as far as any member has. If that times out, the
    /// assignments are sent marked as failed.
    fn perform_assignment(&mut self, io: &mut Io, config: &ConfigStore) {
        let Some((members, give_up)) = &self.leading else {
            return;
        };
        let newest = members
            .iter()
            .map(|(_, member)| member.config_offset)
            .fold(config.offset, i64::max);
        let has_failed = config.offset < newest;
        if has_failed && !io.is_due(*give_up) {
            return;
        }

        let share = |(id, member): &(Str, Member)| WorkerLoad {
            member_id: id.to_string(),
            url: member.url.clone(),
            jobs: member
                .last
                .as_ref()
                .map_or_else(BTreeSet::new, |last| last.assigned.clone()),
            ..WorkerLoad::default()
        };
        let mut shares: Vec<WorkerLoad> = members.iter().map(share).collect();
        let delay_ms = if has_failed {
            0
        } else {
            self.assignor.assign(
                io.monotonic_now(),
                self.settings.rebalance_delay_ms,
                &config.jobs(),
                &mut shares,
            )
        };

        self.has_revoked = shares.iter().any(|share| !share.revoked.is_empty());
        let encode = |WorkerLoad {
                          member_id,
                          assigned,
                          revoked,
                          ..
                      }| {
            let assignment = Assignment {
                has_failed,
                leader: self.membership.identity().0.into(),
                leader_url: self.url.clone(),
                config_offset: newest,
                assigned,
                revoked,
                delay_ms: delay_ms.try_into().unwrap_or(i32::MAX),
            };
            (Str::from(member_id), assignment.encode(self.protocol()))
        };
        let assignments = shares.into_iter().map(encode).collect();
        self.membership
            .assign(io.monotonic_now(), &mut self.session, assignments);
        self.leading = None;
    }

    /// Stops this worker's connectors and tasks before the group could reassign them, so that none
    /// runs twice. That happens once the coordinator has not confirmed the session for
    /// `LEASE_PERCENT` of its timeout. During a rebalance, sends extra heartbeats to obtain that
    /// confirmation.
    fn maintain_lease(&mut self, io: &mut Io) {
        if self.assignment.is_none() {
            return;
        }

        let lease_ms = i64::from(self.settings.session_timeout_ms) * LEASE_PERCENT / 100;
        if io.is_due(self.lease.confirmed.plus_ms(lease_ms)) {
            self.has_offered_lost_jobs = !self.membership.is_stable();
            return self.drop_assignment(io, "the group's coordinator does not answer");
        }

        let coordinator = if self.membership.is_stable() {
            None
        } else {
            self.membership.coordinator()
        };
        if let Some(coordinator) = coordinator
            && self.lease.probe.is_none()
            && io.is_due(self.lease.next_probe)
        {
            let (member_id, generation_id) = self.membership.identity();
            let group_id = self.settings.group_id.as_str().into();
            let request = HeartbeatRequest {
                group_id,
                generation_id,
                member_id,
                ..Default::default()
            };
            self.lease.probe = Some((
                self.session.network().send(
                    io.monotonic_now(),
                    coordinator,
                    (0, 4),
                    request,
                    lease_ms,
                ),
                io.monotonic_now(),
            ));
            self.lease.next_probe = io.after_ms(self.settings.heartbeat_interval_ms);
        }
    }

    /// Drops this worker's assignment, and logs `why` as the reason. Its connectors and tasks stop
    /// until the worker has rejoined the group.
    fn drop_assignment(&mut self, io: &mut Io, why: &str) {
        if self.assignment.take().is_some() {
            tracing::warn!("{why}: its connectors and tasks stop here until it has joined again");
        }
        self.offered = None;
        io.wake();
    }
}
