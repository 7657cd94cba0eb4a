//! A quorum under faults, all from one seed.

mod nemesis;

use std::io::IoSlice;
use std::sync::Arc;

use bytes::Bytes;
use ottla_base::rng::Rng;
use ottla_base::tree::BTreeMap;
use ottla_log::{LogConfig, LogStore as _};
use ottla_node::machine::SyncTarget;
use ottla_node::quorum::control::{Endpoints, KRAFT_VERSIONS, Voter};
use ottla_node::quorum::raft::{QuorumConfig, RoleName, VoterSet};
use ottla_node::quorum::{METADATA_DIR, METADATA_TOPIC, SnapshotId, join};
use ottla_planted::{Mutation, Planted};
use ottla_protocol::Uuid;

use super::checkers::{Checker, Checkers};
use super::ledger::{Ledger, batch};
use super::node::{Clock, Node, ROOT};
use super::world::{Counts, PORT, World, host};
use crate::{DiskOp, SimDisk};

/// The number of steps with load and faults.
const STEPS: u64 = 18;
/// The longest duration of a step, in µs.
const STEP_MAX_US: u64 = 3_000_000;
/// The interval at which the scenario inspects the world, in µs.
const SLICE_US: u64 = 50_000;
/// The time allowed for the first election, and for one after all faults have healed, in µs.
const ELECTION_MAX_US: u64 = 30_000_000;
/// The time allowed for all replicas to catch up after that election, in µs.
const CONVERGENCE_MAX_US: u64 = 60_000_000;
/// How long one replica has a fault while the others are healthy, in µs.
const TROUBLE_US: u64 = 6_000_000;
/// The most replicas in a run.
const REPLICAS_MAX: i32 = 7;
/// The number of keys in the state machine.
const KEYS: u64 = 40;
/// The name of the controller listener.
const LISTENER: &str = "CONTROLLER";

/// A kind of fault that the Raft simulation injects, such as a crash, a network partition or a
/// failed sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// A process is killed.
    Crash,
    /// A machine loses its power.
    PowerLoss,
    /// A process dies in the middle of a disk operation.
    CrashAt(DiskOp),
    /// A machine loses its power in the middle of a disk operation.
    PowerLossAt(DiskOp),
    /// All processes are killed at once.
    CrashOfAll,
    /// All machines lose their power at once.
    PowerLossOfAll,
    /// A process is shut down cleanly.
    Stop,
    /// A leader resigns.
    Resign,
    /// A process is paused for a while.
    Pause,
    /// One direction between two replicas is cut.
    CutOneWay,
    /// A replica is cut off from all others.
    CutOff,
    /// The replicas are split into two groups.
    Split,
    /// Two groups of replicas are connected only through one replica.
    Bridge,
    /// Messages are lost.
    Lossy,
    /// Messages arrive twice.
    Repeating,
    /// Messages take long, and overtake each other.
    Slow,
    /// Syncs take long.
    SlowDisk,
    /// A sync fails.
    SyncFailed,
    /// A wall clock jumps.
    ClockJump,
    /// A replica becomes a voter.
    VoterAdded,
    /// A voter is removed.
    VoterRemoved,
    /// The leader is removed from the voters.
    LeaderRemoved,
    /// A replica comes back with an empty disk.
    DiskReplaced,
    /// A replica comes back at another port.
    PortChanged,
}

impl Fault {
    /// Lists every kind of fault that the Raft quorum simulation can inject.
    pub fn all() -> Vec<Self> {
        let ops = DiskOp::ALL
            .into_iter()
            .flat_map(|op| [Self::CrashAt(op), Self::PowerLossAt(op)]);
        let others = [
            Self::Crash,
            Self::PowerLoss,
            Self::CrashOfAll,
            Self::PowerLossOfAll,
            Self::Stop,
            Self::Resign,
            Self::Pause,
            Self::CutOneWay,
            Self::CutOff,
            Self::Split,
            Self::Bridge,
            Self::Lossy,
            Self::Repeating,
            Self::Slow,
            Self::SlowDisk,
            Self::SyncFailed,
            Self::ClockJump,
            Self::VoterAdded,
            Self::VoterRemoved,
            Self::LeaderRemoved,
            Self::DiskReplaced,
            Self::PortChanged,
        ];
        others.into_iter().chain(ops).collect()
    }
}

/// The results of one run of the Raft quorum simulation: its seed, the faults injected and the
/// invariants violated.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The seed that reproduces the run.
    pub seed: u64,
    /// A digest of everything that happened.
    pub hash: u64,
    /// How often each fault was injected.
    pub faults: BTreeMap<Fault, u64>,
    /// How often each promise was checked.
    pub exercised: BTreeMap<Checker, u64>,
    /// Broken promises.
    pub violations: Vec<(Checker, String)>,
    /// The counts of events, messages and elections.
    pub counts: Counts,
    /// The last events, if a promise was broken.
    pub journal: Vec<String>,
}

/// Simulates a Raft quorum under the faults of one seed, and returns the results. `mutation`
/// injects a deliberate bug.
pub fn run(seed: u64, mutation: Option<Mutation>) -> Report {
    let mut scenario = Scenario::new(seed, mutation);
    scenario.run();
    scenario.report()
}

/// An append that is not known to be committed.
#[derive(Clone, Copy, Debug)]
struct PendingAppend {
    node: i32,
    life: u64,
    epoch: i32,
    offset: i64,
}

/// One simulation run of a Raft quorum with injected faults.
#[derive(Clone, Debug)]
pub struct Scenario {
    seed: u64,
    rng: Rng,
    world: World,
    template: QuorumConfig,
    faults: BTreeMap<Fault, u64>,
    pending: Vec<PendingAppend>,
    acknowledged: Vec<(i32, i64)>,
    next_value: u64,
    /// The replicas that are set to die in a disk operation, and whether they lose their power too.
    dying: BTreeMap<i32, (DiskOp, bool)>,
}

impl Scenario {
    /// Creates a simulated quorum with a random number of voters and observers, chosen by `seed`,
    /// and formats their disks. `mutation` is a deliberate bug to enable, which the simulator
    /// should detect.
    pub fn new(seed: u64, mutation: Option<Mutation>) -> Self {
        let mut rng = Rng::from_seed(seed);
        let planted = Planted::new(mutation);
        let mut world = World::new(rng.fork(), planted);
        let counts = [1, 2, 3, 3, 3, 3, 4, 5, 5, 7];
        let voters = counts
            .get(usize::try_from(rng.below(10)).unwrap_or(0))
            .copied()
            .unwrap_or(3);
        let observers = i32::try_from(rng.below(3))
            .unwrap_or(0)
            .min(REPLICAS_MAX - voters);
        let is_dynamic = rng.chance(3, 4);
        let directories: Vec<Uuid> = (0..voters + observers).map(|_| rng.uuid()).collect();
        let voter = |id: i32, directory_id: Uuid| Voter {
            id,
            directory_id: if is_dynamic { directory_id } else { Uuid::ZERO },
            endpoints: endpoints(id, PORT),
            kraft_versions: KRAFT_VERSIONS,
        };

        let set: Vec<Voter> = (1..=voters)
            .zip(&directories)
            .map(|(id, directory)| voter(id, *directory))
            .collect();
        let template = QuorumConfig {
            node_id: 0,
            directory_id: Uuid::ZERO,
            cluster_id: "a-cluster".into(),
            topic: METADATA_TOPIC.into(),
            topic_id: Uuid::METADATA_TOPIC,
            dir: join(ROOT, METADATA_DIR),
            log: LogConfig {
                segment_bytes: 1_000 + rng.below(8_000),
                delete: false,
                compact: false,
                file_delete_delay_ms: 1_000,
                ..LogConfig::default()
            },
            listener: LISTENER.into(),
            endpoints: Endpoints::new(),
            static_voters: if is_dynamic { Vec::new() } else { set.clone() },
            bootstrap_servers: if is_dynamic || rng.chance(1, 2) {
                (1..=voters + observers)
                    .map(|id| (host(id), PORT))
                    .collect()
            } else {
                Vec::new()
            },
            auto_join: is_dynamic && rng.chance(1, 3),
            election_timeout_ms: 1_000,
            fast_election: true,
            fetch_timeout_ms: 2_000,
            election_backoff_max_ms: 1_000,
            request_timeout_ms: 2_000,
            retry_backoff_ms: 20,
            fetch_max_bytes: 500 + i32::try_from(rng.below(5_000)).unwrap_or(0),
            fetch_snapshot_max_bytes: 200 + i32::try_from(rng.below(2_000)).unwrap_or(0),
        };

        let has_old = rng.chance(1, 4);
        for (id, directory_id) in (1..=voters + observers).zip(&directories) {
            let mut disk = new_disk(planted);
            if is_dynamic && id <= voters {
                format(&mut disk, &template.dir, &VoterSet::new(set.clone()));
            }

            let node = Node {
                id,
                directory_id: *directory_id,
                config: config_of(&template, id, *directory_id, PORT),
                disk,
                quorum: None,
                life: 0,
                clock: Clock {
                    drift_ppm: i64::try_from(rng.below(100_001)).unwrap_or(0) - 50_000,
                    wall_off_ms: i64::try_from(rng.below(4_001)).unwrap_or(0) - 2_000,
                },
                paused_until_us: 0,
                is_old: has_old && rng.chance(1, 3),
                ledger: Ledger::default(),
                askers: BTreeMap::new(),
                wake: None,
                failure: None,
            };
            world.nodes.insert(id, node);
        }

        Self {
            seed,
            rng,
            world,
            template,
            faults: BTreeMap::new(),
            pending: Vec::new(),
            acknowledged: Vec::new(),
            next_value: 0,
            dying: BTreeMap::new(),
        }
    }

    /// Runs the Raft quorum simulation: injects random faults, heals them, and checks that the
    /// replicas' logs converge.
    pub fn run(&mut self) {
        for id in self.ids() {
            self.world.start(id);
        }

        self.await_leader();
        for _ in 0..STEPS {
            self.inject_random_fault();
            let length = SLICE_US + self.rng.below(STEP_MAX_US);
            self.advance(length, true);
            if self.has_violation() {
                return;
            }
            if self.rng.chance(1, 3) {
                self.heal();
                self.advance(STEP_MAX_US, true);
            }
        }

        self.heal();
        self.await_leader();
        self.await_convergence();
        if !self.has_violation() {
            // Give replicas that lost the leader time to find it again.
            self.advance(TROUBLE_US, false);
            self.await_convergence();
            self.check_leader_undisturbed();
        }

        if !self.has_violation() {
            self.heal();
            self.await_leader();
            self.advance(1_000_000, true);
            self.await_convergence();
            self.compare_logs();
        }
    }

    /// Returns the results of the run.
    pub fn report(self) -> Report {
        let Checkers {
            violations,
            exercised,
            ..
        } = self.world.checkers.clone();
        let journal = if violations.is_empty() {
            Vec::new()
        } else {
            self.world.journal.clone().into()
        };
        Report {
            seed: self.seed,
            journal,
            hash: self.world.hash(),
            faults: self.faults,
            exercised,
            violations,
            counts: self.world.counts,
        }
    }

    /// Returns the simulated world.
    pub fn world(&self) -> &World {
        &self.world
    }

    /// Returns whether any checker has found a violation.
    fn has_violation(&self) -> bool {
        !self.world.checkers.violations.is_empty()
    }

    /// Returns the ids of all simulated nodes, running or not.
    fn ids(&self) -> Vec<i32> {
        self.world.nodes.keys().copied().collect()
    }

    /// Returns a random node id out of `from`, or `None` if that is empty.
    fn pick(&mut self, from: &[i32]) -> Option<i32> {
        let index = usize::try_from(self.rng.below(from.len() as u64)).unwrap_or(0);
        from.get(index).copied()
    }

    /// Counts an injected fault for the run's report.
    fn count_fault(&mut self, fault: Fault) {
        self.world.tell_of(0, format_args!("{fault:?}"));
        *self.faults.entry(fault).or_default() += 1;
    }

    /// Returns the ids of the replicas that match a predicate.
    fn node_ids_where(&self, is_meant: impl Fn(&Node) -> bool) -> Vec<i32> {
        self.world
            .nodes
            .values()
            .filter(|node| is_meant(node))
            .map(|node| node.id)
            .collect()
    }

    /// Returns the leader with the highest claimed epoch.
    fn leader(&self) -> Option<i32> {
        let leads = |node: &&Node| {
            node.quorum
                .as_ref()
                .is_some_and(|quorum| quorum.has_claimed())
        };
        let leaders = self.world.nodes.values().filter(leads);
        leaders
            .max_by_key(|node| node.quorum.as_ref().map(|quorum| quorum.epoch()))
            .map(|node| node.id)
    }

    /// Returns the voters, as the leader sees them.
    fn voters(&self) -> Option<VoterSet> {
        let leader = self.world.nodes.get(&self.leader()?)?;
        Some(leader.quorum.as_ref()?.voters().clone())
    }

    /// Returns whether the voter set can change, because no static voters are configured.
    fn is_dynamic(&self) -> bool {
        self.template.static_voters.is_empty()
    }

    // Time.

    /// Runs the simulated quorum for `microseconds`, or until an invariant is violated. With
    /// `with_load`, records are appended and occasional snapshots are taken.
    fn advance(&mut self, microseconds: u64, with_load: bool) {
        let end = self.world.now_us + microseconds;
        while self.world.now_us < end && !self.has_violation() {
            self.world.run(SLICE_US.min(end - self.world.now_us));
            self.record_node_failures();
            self.acknowledge();
            if with_load {
                self.produce();
                if self.rng.chance(1, 60) {
                    let ids = self.ids();
                    if let Some(id) = self.pick(&ids) {
                        self.world.snapshot(id);
                    }
                }
            }
        }
    }

    /// Appends random records on the replicas that believe themselves leader.
    fn produce(&mut self) {
        let leaders = self.node_ids_where(|node| {
            node.quorum
                .as_ref()
                .is_some_and(|quorum| quorum.role() == RoleName::Leader)
        });
        for id in leaders {
            if !self.rng.chance(2, 3) {
                continue;
            }

            let changes: Vec<(u32, u64)> = (0..1 + self.rng.below(4))
                .map(|_| {
                    self.next_value += 1;
                    (
                        u32::try_from(self.rng.below(KEYS)).unwrap_or(0),
                        self.next_value,
                    )
                })
                .collect();
            let node = self.world.nodes.get(&id);
            let (life, wall) = node.map_or((0, 0), |node| {
                (node.life, node.clock.now(self.world.now_us).wall)
            });

            if let Some((epoch, offset)) = self.world.append(id, &batch(wall, &changes)) {
                self.pending.push(PendingAppend {
                    node: id,
                    life,
                    epoch,
                    offset,
                });
            }
        }
    }

    /// Records each pending append as acknowledged once the leader that accepted it has committed
    /// it, still in the same epoch. Forgets the appends of leaders that have lost their leadership.
    fn acknowledge(&mut self) {
        let mut acknowledged = Vec::new();
        let mut waiting = Vec::new();
        for pending in std::mem::take(&mut self.pending) {
            let node = self
                .world
                .nodes
                .get(&pending.node)
                .filter(|node| node.life == pending.life);
            let Some(quorum) = node.and_then(|node| node.quorum.as_ref()) else {
                continue;
            };

            let leads = quorum.epoch() == pending.epoch && quorum.role() == RoleName::Leader;
            if leads && quorum.high_watermark() > Some(pending.offset) {
                acknowledged.push((pending.epoch, pending.offset));
            } else if leads {
                waiting.push(pending);
            }
        }

        self.pending = waiting;
        for (epoch, offset) in acknowledged {
            self.world.checkers.acknowledged(epoch, offset);
            self.acknowledged.push((epoch, offset));
        }
    }

    /// Accounts for the Raft replicas that have just died. A death caused by an injected fault is
    /// counted in the run's statistics. A replica that failed on its own, without a disk fault, is
    /// a violation.
    fn record_node_failures(&mut self) {
        for id in self.ids() {
            let Some(node) = self.world.nodes.get_mut(&id) else {
                continue;
            };
            if let Some(failure) = node.failure.take() {
                let had_trouble = node.disk.refusals(0) > 0;
                if had_trouble {
                    let mut rng = self.rng.fork();
                    node.disk.remount(0, &mut rng);
                    self.count_fault(Fault::SyncFailed);
                } else {
                    self.world.checkers.failed(id, &failure);
                }
                continue;
            }

            if node.quorum.is_none()
                && let Some((op, is_power_loss)) = self.dying.remove(&id)
            {
                if is_power_loss {
                    self.world.kill(id, true);
                    self.count_fault(Fault::PowerLossAt(op));
                } else {
                    self.count_fault(Fault::CrashAt(op));
                }
            }
        }
    }

    // The end.

    /// Ends all faults, and starts the replicas that are down.
    fn heal(&mut self) {
        let network = &mut self.world.network;
        *network = super::network::Network::default();
        self.world.slow_syncs = 0;
        for id in self.ids() {
            let now_us = self.world.now_us;
            let Some(node) = self.world.nodes.get_mut(&id) else {
                continue;
            };
            node.paused_until_us = node.paused_until_us.min(now_us);
            if node.disk.refusals(0) == 0 {
                node.disk.trouble(0, None);
            }
            if node.disk.live_on() {
                self.dying.remove(&id);
            }
        }

        self.record_node_failures();
        for id in self.node_ids_where(|node| node.quorum.is_none()) {
            self.world.start(id);
        }
    }

    /// Runs the simulation until the quorum has a leader, and reports a violation if it has none
    /// after `ELECTION_MAX_US`.
    fn await_leader(&mut self) {
        let end = self.world.now_us + ELECTION_MAX_US;
        while self.leader().is_none() && self.world.now_us < end && !self.has_violation() {
            self.advance(SLICE_US, false);
            self.restart_the_stopped();
        }

        let has_leader = self.leader().is_some();
        let roles = self.describe_nodes();
        if !self.has_violation() {
            self.world
                .checkers
                .check(Checker::ElectionEnds, has_leader, || {
                    format!(
                        "nobody leads after {} s: {roles}",
                        ELECTION_MAX_US / 1_000_000
                    )
                });
        }
    }

    /// Starts the replicas that are down, such as one that was still stopping when the faults
    /// ended.
    fn restart_the_stopped(&mut self) {
        for id in self.node_ids_where(|node| node.quorum.is_none()) {
            self.world.start(id);
        }
    }

    /// Runs the simulation until all replicas have caught up, restarting any stopped nodes. Records
    /// a violation if that takes longer than `CONVERGENCE_MAX_US`.
    fn await_convergence(&mut self) {
        let end = self.world.now_us + CONVERGENCE_MAX_US;
        while !self.is_converged() && self.world.now_us < end && !self.has_violation() {
            self.advance(SLICE_US, false);
            self.restart_the_stopped();
        }

        let is_converged = self.is_converged();
        let roles = self.describe_nodes();
        if !self.has_violation() {
            self.world
                .checkers
                .check(Checker::Converges, is_converged, || {
                    format!(
                        "not all have everything after {} s: {roles}",
                        CONVERGENCE_MAX_US / 1_000_000
                    )
                });
        }
    }

    /// Tells whether the simulated quorum has settled. Every node must be in the leader's epoch,
    /// and have committed and applied the leader's whole log. A dynamic voter set must also list
    /// each voter's current endpoints and versions.
    fn is_converged(&self) -> bool {
        let Some(leader) = self
            .leader()
            .and_then(|id| self.world.nodes.get(&id)?.quorum.as_ref())
        else {
            return false;
        };
        let end = leader.log().end_offset();
        let epoch = leader.epoch();
        self.world.nodes.values().all(|node| {
            node.quorum.as_ref().is_some_and(|quorum| {
                matches!(quorum.role(), RoleName::Leader | RoleName::Follower)
                    && quorum.log().end_offset() == end
                    && quorum.high_watermark() == Some(end)
                    && quorum.epoch() == epoch
                    && node.ledger.next_offset == end
                    && !quorum.voters().is_outdated(&Voter {
                        id: node.id,
                        directory_id: node.directory_id,
                        endpoints: node.config.endpoints.clone(),
                        kraft_versions: KRAFT_VERSIONS,
                    }) | !self.is_dynamic()
            })
        })
    }

    /// Describes each node's role, voters and offsets, for a failure message.
    fn describe_nodes(&self) -> String {
        let states = self.world.nodes.values().map(|node| match &node.quorum {
            Some(quorum) => format!(
                "{} {:?} epoch {} follows {:?} votes {} voters {:?} at {:?} synced {} log {}..{} high watermark {:?} applied {}",
                node.id,
                quorum.role(),
                quorum.epoch(),
                quorum.leader_id(),
                quorum.is_voter(),
                quorum.voters().ids(),
                quorum.log().voters().last_offset(),
                quorum.log().synced_offset(),
                quorum.log().start_offset(),
                quorum.log().end_offset(),
                quorum.high_watermark(),
                node.ledger.next_offset
            ),
            None => format!("{} down", node.id),
        });
        states.collect::<Vec<_>>().join("; ")
    }

    /// Checks that one faulty follower cannot cost a healthy quorum's leader its leadership or
    /// epoch. To do so, it cuts off, pauses or kills a random follower.
    fn check_leader_undisturbed(&mut self) {
        let (Some(leader), Some(voters)) = (self.leader(), self.voters()) else {
            return;
        };
        let live = |id: &i32| {
            let key = self.world.nodes.get(id).map(Node::key);
            key.is_some_and(|key| voters.is_voter(key))
        };
        let others: Vec<i32> = voters
            .ids()
            .into_iter()
            .filter(|id| *id != leader)
            .filter(live)
            .collect();

        // The leader needs a healthy majority without the victim. Pre-votes are not used if any
        // node lacks them.
        let has_old = self.world.nodes.values().any(|node| node.is_old);
        if has_old || others.len() < 2 || others.len() < voters.majority() {
            return;
        }
        let Some(victim) = self.pick(&others) else {
            return;
        };

        let epoch = |scenario: &Self| {
            let leader = scenario.world.nodes.get(&leader)?.quorum.as_ref()?;
            leader.has_claimed().then(|| leader.epoch())
        };
        let before = epoch(self);
        let kind = self.rng.below(4);
        self.world
            .tell_of(victim, format_args!("is in trouble ({kind})"));

        match kind {
            0 => self.world.network.cut(leader, victim),
            1 => {
                for other in self.ids() {
                    self.world.network.cut(victim, other);
                    self.world.network.cut(other, victim);
                }
            }
            2 => {
                let until = self.world.now_us + TROUBLE_US;
                if let Some(node) = self.world.nodes.get_mut(&victim) {
                    node.paused_until_us = until;
                }
            }
            _ => self.world.kill(victim, true),
        }

        self.advance(TROUBLE_US, false);
        self.heal();
        self.advance(TROUBLE_US, false);
        let after = epoch(self);
        if !self.has_violation() {
            self.world.checkers.check(Checker::LeaderUndisturbed, before == after, || {
                format!("{leader} led in epoch {before:?} and leads in {after:?} after {victim} was in trouble ({kind})")
            });
        }
    }

    /// Checks that all logs are identical and hold every acknowledged append.
    fn compare_logs(&mut self) {
        for id in self.ids() {
            let Some(node) = self.world.nodes.get_mut(&id) else {
                continue;
            };
            let Some(quorum) = &mut node.quorum else {
                continue;
            };
            let mut offset = quorum.log().start_offset();

            while offset < quorum.log().end_offset() {
                let bytes = quorum
                    .read_committed(&mut node.disk, offset, u64::MAX)
                    .unwrap_or_default();
                let next = ottla_record::batches(&bytes)
                    .map_while(Result::ok)
                    .last()
                    .map(|last| last.next_offset());
                let Some(next) = next.filter(|next| *next > offset) else {
                    break;
                };
                self.world.checkers.log_is(id, &bytes);
                offset = next;
            }
        }

        for (epoch, offset) in std::mem::take(&mut self.acknowledged) {
            self.world.checkers.acknowledged(epoch, offset);
        }
        self.world
            .checkers
            .check(Checker::NobodyFails, true, String::new);
    }
}

/// Returns the Raft endpoints of the simulated replica `id`: a single listener on `port`.
fn endpoints(id: i32, port: u16) -> Endpoints {
    vec![(LISTENER.into(), host(id), port)]
}

/// Builds a replica's configuration from `template`, with its own node id, directory id and port.
fn config_of(template: &QuorumConfig, id: i32, directory_id: Uuid, port: u16) -> Arc<QuorumConfig> {
    let endpoints = endpoints(id, port);
    Arc::new(QuorumConfig {
        node_id: id,
        directory_id,
        endpoints,
        ..template.clone()
    })
}

/// Creates a simulated disk with only the root directory, and with the deliberate bugs in
/// `planted`.
fn new_disk(planted: Planted) -> SimDisk {
    let mut disk = SimDisk::with_directory(ROOT);
    disk.plant(planted);
    disk
}

/// Formats a disk as the storage tool does, with a durable snapshot that names the voters.
fn format(disk: &mut SimDisk, dir: &str, voters: &VoterSet) {
    let bytes: Bytes =
        Ledger::default().snapshot(SnapshotId::default(), 1_700_000_000_000, 1, Some(voters));
    let path = join(dir, &SnapshotId::default().file_name());
    let mut write = || {
        disk.create_dir(dir)?;
        let file = disk.create(&path)?;
        disk.append(&file, &[IoSlice::new(&bytes)])?;
        let targets = [
            SyncTarget::File(file),
            SyncTarget::Directory(dir.to_owned()),
            SyncTarget::Directory(ROOT.to_owned()),
        ];
        let pending = disk.begin_sync(&targets);
        disk.synced(pending);
        Ok::<_, ottla_log::StoreError>(())
    };

    // Writes to a new disk cannot fail.
    assert_eq!(write(), Ok(()));
}
