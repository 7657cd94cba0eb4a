//! [`World`]: replicas and their messages, run from one queue ordered by (instant, number).

use std::collections::VecDeque;

use bytes::Bytes;
use ottla_base::rng::Rng;
use ottla_base::tree::BTreeMap;
use ottla_log::{AppendBatch, LogStore as _};
use ottla_node::quorum::join;
use ottla_node::quorum::raft::{
    AppendError, Failure, Peer, Quorum, QuorumCx, QuorumEffect, QuorumEvent, ReplicaKey, Request,
    RequestId, Response,
};
use ottla_planted::Planted;
use ottla_protocol::messages::ApiVersionsResponse;
use ottla_protocol::messages::api_versions_response::SupportedFeatureKey;
use ottla_protocol::{ApiKey, Str};
use ottla_record::BatchView;

use super::checkers::Checkers;
use super::ledger::Ledger;
use super::network::Network;
use super::node::{Asker, Node};
use crate::agenda::{Agenda, Digest};
use crate::{Losses, SimDisk};
use ottla_base::time::Instant;

/// The bytes that the state machine reads from the log at a time.
const READ_BYTES: u64 = 1 << 16;
/// The most lines that the journal keeps.
const JOURNAL_MAX: usize = 60;
/// The most events at one instant. More mean that a replica keeps asking to be woken.
const EVENTS_AT_ONCE_MAX: u32 = 20_000;
/// The port that replicas listen on.
pub(crate) const PORT: u16 = 9093;

/// A future event in the quorum simulation: a message arrives, a request fails, a disk sync
/// completes or a node's timer fires.
#[derive(Clone, Debug)]
enum ScheduledEvent {
    Request {
        to: i32,
        asker: Asker,
        body: Bytes,
    },
    Response {
        to: i32,
        life: u64,
        correlation: u64,
        api_key: ApiKey,
        version: i16,
        body: Bytes,
    },
    NoResponse {
        to: i32,
        life: u64,
        correlation: u64,
        failure: Failure,
    },
    Synced {
        node: i32,
        life: u64,
        token: u64,
        pending: <SimDisk as crate::Disk>::Pending,
    },
    Wake {
        node: i32,
        life: u64,
    },
}

impl ScheduledEvent {
    /// Returns the id of the node that receives the event.
    fn node(&self) -> i32 {
        match self {
            Self::Request { to, .. } | Self::Response { to, .. } | Self::NoResponse { to, .. } => {
                *to
            }
            Self::Synced { node, .. } | Self::Wake { node, .. } => *node,
        }
    }
}

/// The numbers of events, messages, elections and so on in a quorum simulation, for its report.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Events handled.
    pub events: u64,
    /// Messages sent.
    pub messages: u64,
    /// Messages lost.
    pub lost: u64,
    /// Messages duplicated.
    pub repeated: u64,
    /// Syncs that ended.
    pub syncs: u64,
    /// Leaders that were elected.
    pub elections: u64,
    /// Snapshots taken.
    pub snapshots: u64,
    /// Snapshots installed.
    pub installed: u64,
    /// Voters that an administrator added.
    pub voters_added: u64,
    /// Voters that an administrator removed.
    pub voters_removed: u64,
    /// The data lost to power losses.
    pub losses: Losses,
}

impl std::ops::AddAssign for Counts {
    fn add_assign(&mut self, other: Self) {
        self.events += other.events;
        self.messages += other.messages;
        self.lost += other.lost;
        self.repeated += other.repeated;
        self.syncs += other.syncs;
        self.elections += other.elections;
        self.snapshots += other.snapshots;
        self.installed += other.installed;
        self.voters_added += other.voters_added;
        self.voters_removed += other.voters_removed;
        self.losses += other.losses;
    }
}

/// A simulated Raft quorum: its replicas, their network and disks, and the queue of scheduled
/// events.
#[derive(Clone, Debug)]
pub struct World {
    /// The time since the world began, in µs.
    pub now_us: u64,
    /// The replicas, by node id.
    pub nodes: BTreeMap<i32, Node>,
    pub network: Network,
    pub checkers: Checkers,
    /// The counters for the report.
    pub counts: Counts,
    /// The latest events, for debugging a seed.
    pub journal: VecDeque<String>,
    /// One in this many syncs is slow; 0 for none.
    pub(crate) slow_syncs: u64,
    queue: Agenda<ScheduledEvent>,
    next_request: u64,
    rng: Rng,
    planted: Planted,
    hash: Digest,
}

impl World {
    /// Creates a Raft quorum simulation that has no replicas yet. `planted` selects a deliberate
    /// bug, if any, for the checkers to detect.
    pub fn new(rng: Rng, planted: Planted) -> Self {
        Self {
            now_us: 0,
            nodes: BTreeMap::new(),
            network: Network::default(),
            checkers: Checkers::default(),
            counts: Counts::default(),
            journal: VecDeque::new(),
            slow_syncs: 0,
            queue: Agenda::new(),
            next_request: 0,
            rng,
            planted,
            hash: Digest::EMPTY,
        }
    }

    /// Returns a hash of the simulation's events so far, which shows whether two runs were
    /// identical.
    pub fn hash(&self) -> u64 {
        self.hash.0
    }

    /// Returns the deliberate bug, if any, that is injected into all replicas to test the checkers.
    pub fn planted(&self) -> Planted {
        self.planted
    }

    /// Adds a timestamped line about node `id` to the simulation's debugging log, which keeps the
    /// last `JOURNAL_MAX` lines.
    pub(crate) fn tell_of(&mut self, id: i32, what: std::fmt::Arguments<'_>) {
        if self.journal.len() >= JOURNAL_MAX {
            self.journal.pop_front();
        }
        self.journal
            .push_back(format!("{:>12} {id}: {what}", self.now_us));
    }

    /// Mixes a value into the hash that fingerprints the simulation run's events.
    fn add_to_hash(&mut self, what: u64) {
        self.hash.add(&what.to_be_bytes());
    }

    /// Schedules a simulation event, and returns the sequence number that identifies it.
    fn schedule_at(&mut self, at_us: u64, happening: ScheduledEvent) -> u64 {
        self.queue.plan(Instant(at_us), happening).1
    }

    /// Advances time, and handles the events that are due.
    pub fn run(&mut self, microseconds: u64) {
        let end = self.now_us + microseconds;
        while let Some(((Instant(at_us), number), happening)) = self.queue.take_due(Instant(end)) {
            self.now_us = at_us.max(self.now_us);
            if self.queue.taken_at_once() > EVENTS_AT_ONCE_MAX {
                self.checkers.failed(
                    happening.node(),
                    &format!("time stands still at {happening:?}"),
                );
                return;
            }

            let paused_until = self
                .nodes
                .get(&happening.node())
                .map_or(0, |node| node.paused_until_us);
            if paused_until > self.now_us {
                // The event keeps its number, and so its order among the postponed events.
                self.queue
                    .insert((Instant(paused_until), number), happening);
                continue;
            }
            self.counts.events += 1;
            self.dispatch_event(happening);
        }
        self.now_us = end;
    }

    /// Delivers a due event to its node.
    fn dispatch_event(&mut self, happening: ScheduledEvent) {
        match happening {
            ScheduledEvent::Request { to, asker, body } => self.deliver(to, asker, body),
            ScheduledEvent::Response {
                to,
                life,
                correlation,
                api_key,
                version,
                body,
            } => {
                let response = Response::decode(api_key, version, body).and_then(Result::ok);
                let outcome = response.ok_or(Failure::Disconnected);
                self.handle_in_incarnation(
                    to,
                    life,
                    QuorumEvent::Response {
                        correlation,
                        outcome,
                    },
                );
            }
            ScheduledEvent::NoResponse {
                to,
                life,
                correlation,
                failure,
            } => {
                let outcome = Err(failure);
                self.handle_in_incarnation(
                    to,
                    life,
                    QuorumEvent::Response {
                        correlation,
                        outcome,
                    },
                );
            }
            ScheduledEvent::Synced {
                node,
                life,
                token,
                pending,
            } => {
                let Some(host) = self.nodes.get_mut(&node).filter(|node| node.life == life) else {
                    return;
                };
                let outcome = host.disk.synced(pending);
                self.counts.syncs += 1;
                if !self.apply_injected_crash(node) {
                    self.handle_in_incarnation(node, life, QuorumEvent::Synced { token, outcome });
                }
            }
            ScheduledEvent::Wake { node, life } => {
                if let Some(node) = self.nodes.get_mut(&node).filter(|node| node.life == life) {
                    node.wake = None;
                }
                self.handle_in_incarnation(node, life, QuorumEvent::Tick);
            }
        }
    }

    /// Decodes a request and passes it to replica `to`. If that replica is down, the sender gets a
    /// disconnection unless the way back is cut.
    fn deliver(&mut self, to: i32, asker: Asker, body: Bytes) {
        let Asker::Replica {
            id,
            life,
            correlation,
            api_key,
            version,
            ..
        } = asker
        else {
            return;
        };

        let delay = self.network.delay(&mut self.rng);
        let Some(node) = self.nodes.get_mut(&to).filter(|node| node.quorum.is_some()) else {
            let failure = Failure::Disconnected;
            if !self.network.is_cut(to, id) {
                self.schedule_at(
                    self.now_us + delay,
                    ScheduledEvent::NoResponse {
                        to: id,
                        life,
                        correlation,
                        failure,
                    },
                );
            }
            return;
        };

        let Some(Ok(request)) = Request::decode(api_key, version, body) else {
            return;
        };
        if api_key == ApiKey::ApiVersions {
            let feature = SupportedFeatureKey {
                name: "kraft.version".into(),
                min_version: 0,
                max_version: 1,
            };
            let response = ApiVersionsResponse {
                supported_features: vec![feature],
                ..ApiVersionsResponse::default()
            };
            self.send_response(to, asker, Response::ApiVersions(response));
            return;
        }

        let from = RequestId(self.next_request);
        self.next_request += 1;
        node.askers.insert(from, asker);
        let life = node.life;
        self.handle_in_incarnation(
            to,
            life,
            QuorumEvent::Request {
                from,
                version,
                request,
            },
        );
    }

    /// Sends an administrator's request to a node, at the newest version that the node supports.
    pub fn ask(&mut self, to: i32, request: Request) {
        let Some(node) = self.nodes.get_mut(&to) else {
            return;
        };
        let from = RequestId(self.next_request);
        self.next_request += 1;
        node.askers.insert(from, Asker::Admin);

        let life = node.life;
        let version = node.newest_version(request.api_key());
        self.handle_in_incarnation(
            to,
            life,
            QuorumEvent::Request {
                from,
                version,
                request,
            },
        );
    }

    /// Delivers an event to a node, if it is running.
    pub fn tell(&mut self, to: i32, event: QuorumEvent) {
        let Some(life) = self.nodes.get(&to).map(|node| node.life) else {
            return;
        };
        self.handle_in_incarnation(to, life, event);
    }

    /// Delivers an event to a simulated node, and carries out the effects. `life` numbers the run
    /// of the node that the event was meant for. The event is dropped if the node is down or has
    /// restarted since.
    fn handle_in_incarnation(&mut self, id: i32, life: u64, event: QuorumEvent) {
        let now_us = self.now_us;
        let planted = self.planted;
        let Some(node) = self.nodes.get_mut(&id).filter(|node| node.life == life) else {
            return;
        };
        let Some(quorum) = &mut node.quorum else {
            return;
        };

        let mut effects = Vec::new();
        let now = node.clock.now(now_us);
        let mut cx = QuorumCx {
            now,
            store: &mut node.disk,
            effects: &mut effects,
            planted,
        };
        quorum.handle(&mut cx, event);
        self.execute_effects(id, effects);
    }

    /// Appends a batch to the Raft log of node `id`, and returns the batch's epoch and offset.
    /// Returns `None` if the node is not a running leader or the append fails.
    pub fn append(&mut self, id: i32, batch: &Bytes) -> Option<(i32, i64)> {
        let now_us = self.now_us;
        let planted = self.planted;
        let node = self.nodes.get_mut(&id)?;
        if node.paused_until_us > now_us {
            return None;
        }

        let quorum = node.quorum.as_mut()?;
        let mut effects = Vec::new();
        let now = node.clock.now(now_us);
        let mut cx = QuorumCx {
            now,
            store: &mut node.disk,
            effects: &mut effects,
            planted,
        };
        let view = BatchView::read(batch).ok()?;
        let epoch = quorum.epoch();
        let append = AppendBatch {
            header: *view.header(),
            body: view.body(),
        };
        let appended = quorum.append(&mut cx, epoch, append);
        if let Err(AppendError::Log(error)) = &appended {
            effects.push(QuorumEffect::Failed {
                reason: error.to_string(),
            });
        }
        self.execute_effects(id, effects);
        Some((epoch, appended.ok()?))
    }

    /// Starts a node that is down. Returns `false` if it could not be started.
    pub fn start(&mut self, id: i32) -> bool {
        let now_us = self.now_us;
        let planted = self.planted;
        let rng = self.rng.fork();
        let Some(node) = self.nodes.get_mut(&id).filter(|node| node.quorum.is_none()) else {
            return false;
        };
        node.life += 1;
        node.failure = None;
        node.wake = None;
        node.paused_until_us = 0;

        let mut effects = Vec::new();
        let now = node.clock.now(now_us);
        let mut cx = QuorumCx {
            now,
            store: &mut node.disk,
            effects: &mut effects,
            planted,
        };

        match Quorum::open(&mut cx, node.config.clone(), rng) {
            Ok(quorum) => {
                let newest = quorum
                    .log()
                    .snapshots()
                    .last()
                    .copied()
                    .filter(|id| id.end_offset > 0);
                node.ledger = Ledger::default();
                node.quorum = Some(quorum);
                if let Some(newest) = newest {
                    let path = join(&node.config.dir, &newest.file_name());
                    let bytes = node.disk.read(&path).unwrap_or_default();
                    node.ledger = Ledger::load(newest, &bytes.into());
                }

                if !self.apply_injected_crash(id) {
                    self.tell_of(id, format_args!("started"));
                    self.checkers.started(&self.nodes, id);
                    self.execute_effects(id, effects);
                }
                true
            }
            Err(error) => {
                if !self.apply_injected_crash(id) {
                    self.checkers.failed(id, &error.to_string());
                }
                false
            }
        }
    }

    /// Returns whether a node's injected crash in a disk operation has happened. If so, stops the
    /// node and resets its disk to the state at the crash.
    fn apply_injected_crash(&mut self, id: i32) -> bool {
        let Some(node) = self.nodes.get_mut(&id) else {
            return false;
        };
        let Some(remains) = node.disk.take_remains() else {
            return false;
        };
        self.checkers.stopped(&self.nodes, id);

        let Some(node) = self.nodes.get_mut(&id) else {
            return false;
        };
        node.disk = remains;
        node.quorum = None;
        node.life += 1;
        node.askers.clear();
        self.add_to_hash(0xdead);
        true
    }

    /// Kills the process. With `is_power_loss` the disk may also lose its unsynced data.
    pub fn kill(&mut self, id: i32, is_power_loss: bool) {
        let mut rng = self.rng.fork();
        self.checkers.stopped(&self.nodes, id);
        let Some(node) = self.nodes.get_mut(&id) else {
            return;
        };
        node.quorum = None;
        node.life += 1;
        node.askers.clear();
        node.disk.live_on();
        if is_power_loss {
            let losses = node.disk.power_loss(&mut rng);
            self.counts.losses += losses;
        }
        self.add_to_hash(0xdead ^ u64::from(is_power_loss));
        self.tell_of(id, format_args!("killed, with the power: {is_power_loss}"));
    }

    /// Carries out a node's effects.
    fn execute_effects(&mut self, id: i32, effects: Vec<QuorumEffect<SimDisk>>) {
        if self.apply_injected_crash(id) {
            return;
        }
        let Some((life, clock)) = self.nodes.get(&id).map(|node| (node.life, node.clock)) else {
            return;
        };
        self.add_to_hash(self.now_us);
        self.add_to_hash(u64::from(id.unsigned_abs()));

        for effect in effects {
            match effect {
                QuorumEffect::Send {
                    to,
                    correlation,
                    request,
                } => {
                    self.checkers.sent(&self.nodes, id, &request);
                    self.send(id, life, &to, correlation, &request);
                }
                QuorumEffect::Reply { to, response } => {
                    let asker = self
                        .nodes
                        .get_mut(&id)
                        .and_then(|node| node.askers.remove(&to));
                    if let Some(asker) = asker {
                        self.checkers.replied(
                            id,
                            self.nodes.get(&id).map(Node::key),
                            &asker,
                            &response,
                        );
                        self.send_response(id, asker, response);
                    }
                }
                QuorumEffect::Sync { targets, token } => {
                    let slow = self.slow_syncs > 0 && self.rng.chance(1, self.slow_syncs);
                    let takes = 100 + self.rng.below(if slow { 300_000 } else { 3_000 });
                    let Some(node) = self.nodes.get_mut(&id) else {
                        return;
                    };
                    let pending = node.disk.begin_sync(&targets);
                    if self.apply_injected_crash(id) {
                        return;
                    }

                    self.schedule_at(
                        self.now_us + takes,
                        ScheduledEvent::Synced {
                            node: id,
                            life,
                            token,
                            pending,
                        },
                    );
                }
                QuorumEffect::LeaderChanged { leader_id, epoch } => {
                    let role = self
                        .nodes
                        .get(&id)
                        .and_then(|node| Some(node.quorum.as_ref()?.role()));
                    self.tell_of(
                        id,
                        format_args!("{role:?} in epoch {epoch}, led by {leader_id:?}"),
                    );
                    self.add_to_hash(
                        u64::from(epoch.unsigned_abs()) << 32
                            | u64::from(leader_id.unwrap_or(0).unsigned_abs()),
                    );
                }
                QuorumEffect::HighWatermarkAdvanced { high_watermark } => {
                    self.add_to_hash(high_watermark.unsigned_abs());
                    self.apply(id, high_watermark);
                }
                QuorumEffect::SnapshotInstalled { id: snapshot } => {
                    self.counts.installed += 1;
                    let Some(node) = self.nodes.get_mut(&id) else {
                        return;
                    };
                    let path = join(&node.config.dir, &snapshot.file_name());
                    let bytes = node.disk.read(&path).unwrap_or_default();
                    node.ledger = Ledger::load(snapshot, &bytes.into());
                    self.checkers.installed(id, &node.ledger);
                }
                QuorumEffect::Stopped => self.kill(id, false),
                QuorumEffect::Failed { reason } => {
                    self.checkers.stopped(&self.nodes, id);
                    if let Some(node) = self.nodes.get_mut(&id) {
                        node.failure = Some(reason);
                        node.quorum = None;
                        node.life += 1;
                        node.askers.clear();
                    }
                    return;
                }
            }
        }

        self.checkers
            .look(&self.nodes, id, &mut self.counts.elections);
        self.schedule_tick(id, life, clock);
    }

    /// Schedules a tick at the node's next deadline, unless one is already scheduled by then. Does
    /// nothing if `life` is not the node's current incarnation.
    fn schedule_tick(&mut self, id: i32, life: u64, clock: super::node::Clock) {
        let now_us = self.now_us;
        let Some(node) = self.nodes.get(&id).filter(|node| node.life == life) else {
            return;
        };
        let deadline = node
            .quorum
            .as_ref()
            .and_then(|quorum| quorum.deadline(clock.now(now_us).monotonic));
        let Some(due) = deadline.map(|deadline| clock.world_us(deadline).max(now_us)) else {
            return;
        };
        if node.wake.is_some_and(|(at_us, _)| at_us <= due) {
            return;
        }

        let before = node.wake;
        if let Some((at_us, number)) = before {
            self.queue.remove(&(Instant(at_us), number));
        }

        let number = self.schedule_at(due, ScheduledEvent::Wake { node: id, life });
        if let Some(node) = self.nodes.get_mut(&id) {
            node.wake = Some((due, number));
        }
    }

    /// Sends a Raft request from replica `from` over the simulated network, which may lose or
    /// duplicate it. `life` is the sender's incarnation, to which the response is addressed.
    fn send(&mut self, from: i32, life: u64, to: &Peer, correlation: u64, request: &Request) {
        self.counts.messages += 1;
        let target = node_at(&to.host);
        let api_key = request.api_key();
        let newest = |id: i32| self.nodes.get(&id).map(|node| node.newest_version(api_key));
        let (Some(own), Some(target)) = (newest(from), target) else {
            return;
        };

        // An address that never had a node refuses connections.
        let version = newest(target).map_or(own, |theirs| theirs.min(own));
        let Ok(body) = request.encode(version) else {
            let failure = Failure::UnsupportedVersion;
            self.schedule_at(
                self.now_us + 10,
                ScheduledEvent::NoResponse {
                    to: from,
                    life,
                    correlation,
                    failure,
                },
            );
            return;
        };

        let vote = vote_asked(request);
        let asker = Asker::Replica {
            id: from,
            life,
            correlation,
            api_key,
            version,
            vote,
        };
        let delays = self.network.carry(from, target, &mut self.rng);
        self.counts.lost += u64::from(delays.is_empty());
        self.counts.repeated += u64::from(delays.len() > 1);

        for delay in delays {
            self.schedule_at(
                self.now_us + delay,
                ScheduledEvent::Request {
                    to: target,
                    asker,
                    body: body.clone(),
                },
            );
        }
    }

    /// Sends the response of replica `from` over the simulated network. A response to the simulated
    /// admin client is not sent, and is only used to count added and removed voters.
    fn send_response(&mut self, from: i32, asker: Asker, response: Response) {
        let Asker::Replica {
            id,
            life,
            correlation,
            api_key,
            version,
            ..
        } = asker
        else {
            match response {
                Response::AddRaftVoter(answer) => {
                    self.counts.voters_added += u64::from(answer.error_code == 0);
                }
                Response::RemoveRaftVoter(answer) => {
                    self.counts.voters_removed += u64::from(answer.error_code == 0);
                }
                _ => {}
            }
            return;
        };

        self.counts.messages += 1;
        let body = match response.encode(version) {
            Ok(body) => body,
            Err(error) => {
                self.checkers.failed(
                    from,
                    &format!("{api_key:?} {version} cannot say {response:?}: {error:?}"),
                );
                return;
            }
        };
        let delays = self.network.carry(from, id, &mut self.rng);
        self.counts.lost += u64::from(delays.is_empty());
        self.counts.repeated += u64::from(delays.len() > 1);

        for delay in delays {
            let body = body.clone();
            let happening = ScheduledEvent::Response {
                to: id,
                life,
                correlation,
                api_key,
                version,
                body,
            };
            self.schedule_at(self.now_us + delay, happening);
        }
    }

    /// Applies committed records to the replica's state machine.
    fn apply(&mut self, id: i32, high_watermark: i64) {
        self.checkers
            .high_watermark(&self.nodes, id, high_watermark);
        loop {
            let Some(node) = self.nodes.get_mut(&id) else {
                return;
            };
            let Some(quorum) = &mut node.quorum else {
                return;
            };
            if node.ledger.next_offset >= high_watermark {
                return;
            }

            let offset = node.ledger.next_offset;
            let bytes = match quorum.read_committed(&mut node.disk, offset, READ_BYTES) {
                Ok(bytes) if !bytes.is_empty() => bytes,
                Ok(_) => return,
                Err(error) => {
                    self.checkers
                        .failed(id, &format!("reading at offset {offset}: {error}"));
                    return;
                }
            };
            let ledger = &mut node.ledger;
            self.checkers.committed(id, ledger, &bytes);
        }
    }

    /// Makes node `id` write a snapshot of the records that it has applied. Does nothing if the
    /// node cannot take a snapshot now, or already has one at that offset.
    pub fn snapshot(&mut self, id: i32) {
        let now_us = self.now_us;
        let Some(node) = self
            .nodes
            .get_mut(&id)
            .filter(|node| node.paused_until_us <= now_us)
        else {
            return;
        };

        let Some(quorum) = node.quorum.as_ref().filter(|quorum| quorum.may_snapshot()) else {
            return;
        };
        let Some(snapshot) = quorum.log().snapshot_id(node.ledger.next_offset) else {
            return;
        };
        if quorum.log().snapshots().contains(&snapshot) {
            return;
        }

        let history = quorum.log().voters();
        let version = history.kraft_version_before(snapshot.end_offset);
        let voters = history.before(snapshot.end_offset);
        let bytes = node
            .ledger
            .snapshot(snapshot, node.clock.now(now_us).wall, version, voters);
        self.counts.snapshots += 1;
        self.tell(
            id,
            QuorumEvent::Snapshot {
                id: snapshot,
                bytes,
            },
        );
    }
}

/// Returns the candidate and epoch of a vote request, or `None` for a pre-vote or another request.
pub(crate) fn vote_asked(request: &Request) -> Option<(ReplicaKey, i32)> {
    let Request::Vote(request) = request else {
        return None;
    };
    let asked = request
        .topics
        .first()?
        .partitions
        .first()
        .filter(|asked| !asked.pre_vote)?;
    let key = ReplicaKey {
        id: asked.replica_id,
        directory_id: asked.replica_directory_id,
    };
    Some((key, asked.replica_epoch))
}

/// Returns the node id that a host name stands for.
fn node_at(host: &Str) -> Option<i32> {
    host.strip_prefix('n')?.parse().ok()
}

/// Returns a node's host name.
pub(crate) fn host(id: i32) -> Str {
    format!("n{id}").into()
}
