//! Three nodes under faults, for testing the applications of higher crates: Streams and the parts.
//!
//! An [`Application`] is the code around clients: it polls them every few milliseconds and records
//! their results. Only one node has a fault at a time, so all acknowledged data must survive.

pub(crate) mod client;
pub(crate) mod late;

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_base::rng::Rng;
use ottla_client::{SessionConfig, Target};
use ottla_node::broker::Node;
use ottla_node::metadata::{MetadataImage, MetadataVersion};
use ottla_planted::{Mutation, Planted};
use ottla_protocol::ApiKey;

use self::client::Client;
use self::late::LateFrames;
use super::checks::Checks;
use super::cluster::nodes::Shape;
use super::{Network, Program, SimDisk, Tally, World, WorldConfig};

const NODES: [i32; 3] = [1, 2, 3];
/// Partitions of `__transaction_state`, and of `__share_group_state`.
const COORDINATORS: i32 = 2;
/// The interval at which the application polls its clients.
const POLL_MS: i64 = 25;
/// `request.timeout.ms` of all clients.
const REQUEST_TIMEOUT_MS: i64 = 1_000;
const FAULTS_PER_RUN: usize = 5;
const HANG_MS: u64 = 28_000;
/// The time allowed for the application to finish after the last fault, in seconds.
const RECOVERY_MAX_S: usize = 120;

/// A fault that the simulation injects into a node, the network or a worker of the application
/// under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    Crash,
    /// A node loses its power if nodes sync before they acknowledge. Otherwise it only crashes.
    PowerLoss,
    Stop,
    Pause,
    /// A node is cut off from the others, while clients still reach it.
    Isolate,
    CutConnections,
    SlowNetwork,
    ClockJump,
    /// A client's request arrives after the client has given up on it and repeated it.
    LateRequest,
    /// A response arrives after its client has given up, so that the broker gets the request twice.
    LateResponse,
    /// A worker is killed, and another takes its place.
    WorkerKilled,
    /// A worker is paused for longer than its time-outs, and then runs beside its successor.
    Zombie,
    /// A node is paused for nearly the `request.timeout.ms` of the other nodes.
    Hang,
}

impl Fault {
    pub const ALL: [Self; 13] = [
        Self::Crash,
        Self::PowerLoss,
        Self::Stop,
        Self::Pause,
        Self::Isolate,
        Self::CutConnections,
        Self::SlowNetwork,
        Self::ClockJump,
        Self::LateRequest,
        Self::LateResponse,
        Self::WorkerKilled,
        Self::Zombie,
        Self::Hang,
    ];
}

/// The results of one seeded simulation run: the faults injected, and the checks of the invariants
/// of type `P`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report<P> {
    /// A digest of everything that happened.
    pub hash: u64,
    pub faults: BTreeMap<Fault, u64>,
    pub checks: Checks<P>,
    pub tally: Tally,
    pub journal: Vec<String>,
}

/// A client application that is tested against a simulated cluster under faults. Crates that depend
/// on this one implement it.
pub trait Application {
    type Program: Program;
    type Promise;
    /// The requests that may be late.
    const APIS: &'static [ApiKey];
    /// Additional settings for all nodes.
    const SETTINGS: &'static [(&'static str, &'static str)] = &[];

    /// Starts the application under test in the simulated cluster `stage`.
    fn start(stage: &mut Stage<Self::Program>) -> Self;
    /// Advances the simulated application: handles its Kafka clients' events and gives the clients
    /// more work. New work may start only while `is_loaded`, that is, while the simulation
    /// generates load.
    fn poll(&mut self, stage: &mut Stage<Self::Program>, is_loaded: bool);
    /// Starts a new simulated worker in place of an old one. The old worker is killed if
    /// `is_killed` is set, and otherwise only paused.
    fn replace_worker(&mut self, stage: &mut Stage<Self::Program>, is_killed: bool);
    /// Tells whether the simulated application has finished its work, so that the run can end.
    fn is_done(&self, stage: &Stage<Self::Program>) -> bool;
    /// Checks the simulated application's delivery guarantees at the end of the run, and returns
    /// the results.
    fn judge(self, stage: &Stage<Self::Program>) -> Checks<Self::Promise>;
}

/// The simulated Kafka cluster on which an application under test runs.
#[derive(Debug)]
pub struct Stage<P: Program = Client> {
    pub world: World<SimDisk, P>,
    pub rng: Rng,
    available_ms: i64,
    bootstrap: Vec<Target>,
    syncs_first: bool,
    journal: Vec<String>,
}

/// Simulates the application `A` under the random faults that `seed` determines, and reports the
/// checks of its guarantees. `mutation` switches on a deliberate bug.
pub fn run<A: Application>(seed: u64, mutation: Option<Mutation>) -> Report<A::Promise> {
    let mut stage = Stage::new(seed, Planted::new(mutation), A::SETTINGS);
    let mut application = A::start(&mut stage);
    stage.advance(&mut application, 3_000, true, None);

    // Each run has only a few kinds, so that faults of the same kind interact.
    let kinds = [(); 4].map(|()| stage.pick(&Fault::ALL[..Fault::Hang as usize]));
    // A late request does harm only at the right moment, so some runs try nothing else.
    let kinds = if seed % 16 == 14 {
        [Fault::LateRequest; 4]
    } else {
        kinds
    };
    let mut faults = BTreeMap::new();

    // A hang takes longer than all other faults together, so few runs end with one.
    let hangs = Rng::from_seed(!seed).chance(1, 12);
    for round in 0..FAULTS_PER_RUN + usize::from(hangs) {
        let fault = if round < FAULTS_PER_RUN {
            stage.pick(&kinds)
        } else {
            Fault::Hang
        };
        stage.run_with_fault(&mut application, fault);
        *faults.entry(fault).or_default() += 1;
    }

    for _ in 0..RECOVERY_MAX_S {
        stage.start_nodes();
        stage.advance(&mut application, 1_000, false, None);
        if application.is_done(&stage) {
            break;
        }
    }

    let hash = stage.world.trace_hash();
    let tally = *stage.world.tally();
    Report {
        hash,
        faults,
        checks: application.judge(&stage),
        tally,
        journal: stage.journal,
    }
}

impl<P: Program> Stage<P> {
    /// Starts a simulated cluster whose configuration is drawn from `seed`, with the given broker
    /// settings and any deliberately planted bug.
    fn new(seed: u64, planted: Planted, settings: &[(&'static str, &str)]) -> Self {
        let mut rng = Rng::from_seed(seed);
        let shape = Shape {
            brokers: NODES.into(),
            controllers: NODES.into(),
            min_insync_replicas: 2,
            ..Shape::random(&mut rng)
        };
        let mut world = World::new(WorldConfig {
            seed: rng.next_u64(),
            ..WorldConfig::default()
        });
        world.plant(planted);
        world.watch_flights();

        for (mut config, disk) in
            shape.build_nodes_with(MetadataVersion::LATEST, &mut rng, planted, settings)
        {
            let small = Arc::make_mut(&mut config);
            small.transaction_state_log_num_partitions = COORDINATORS;
            small.share_coordinator_state_topic_num_partitions = COORDINATORS;
            small.share_coordinator_snapshot_update_records_per_snapshot = 10;
            small.share_coordinator_state_topic_prune_interval_ms = 2_000;
            world.set_up_host(config, disk);
        }

        let mut stage = Self {
            world,
            rng,
            available_ms: 0,
            bootstrap: shape.bootstrap(),
            syncs_first: shape.syncs_first,
            journal: Vec::new(),
        };
        stage.start_nodes();
        stage
    }

    /// Starts each simulated node that is not running. Panics if one fails to start, or has halted
    /// of its own accord.
    fn start_nodes(&mut self) {
        assert_eq!(self.world.take_halts(), [], "nodes have given up");
        for id in NODES {
            if self
                .world
                .host_mut(id)
                .is_some_and(|host| host.node().is_none())
            {
                assert_eq!(self.world.start_host(id), Ok(()), "a start of node {id}");
            }
        }
    }

    /// Iterates over the simulated nodes that are running.
    fn nodes(&self) -> impl Iterator<Item = &Node<SimDisk>> {
        self.world.hosts().filter_map(|(_, host)| host.node())
    }

    /// Returns the newest metadata that any node has.
    fn metadata(&self) -> Option<&MetadataImage> {
        Some(
            &self
                .nodes()
                .map(|node| &node.published)
                .max_by_key(|published| published.offset)?
                .image,
        )
    }

    /// Returns the total simulated time, in ms, during which commits could succeed: with a quorum,
    /// and a leader for every partition.
    pub fn available_ms(&self) -> i64 {
        self.available_ms
    }

    /// Returns whether a majority of the nodes is running and not paused, and every partition has a
    /// leader.
    fn is_available(&self) -> bool {
        let world = &self.world;
        let awake = world
            .hosts()
            .filter(|(id, host)| host.node().is_some() && !world.is_paused(*id));
        let mut topics = self
            .metadata()
            .into_iter()
            .flat_map(MetadataImage::topics_by_name);
        awake.count() * 2 > NODES.len()
            && topics.all(|topic| {
                topic
                    .partitions
                    .values()
                    .all(|partition| partition.leader >= 0)
            })
    }

    /// Returns the connection settings for a client of this cluster.
    pub fn session(&self) -> SessionConfig {
        SessionConfig {
            bootstrap: self.bootstrap.clone(),
            request_timeout_ms: REQUEST_TIMEOUT_MS,
            ..Default::default()
        }
    }

    /// Returns a random element of `all`, which must not be empty.
    fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.rng.below(all.len() as u64) as usize]
    }

    /// Adds `event` to the simulation's text log, prefixed with the simulated time.
    pub fn note(&mut self, event: std::fmt::Arguments<'_>) {
        self.journal
            .push(format!("{} {event}", self.world.now().monotonic.0));
    }

    /// Injects a fault, runs the application while it lasts, then repairs it and runs a little
    /// longer.
    fn run_with_fault<A: Application<Program = P>>(&mut self, application: &mut A, fault: Fault) {
        let id = self.pick(&NODES);
        let lasts_ms = 300 + self.rng.below(3_000);
        let lasts_ms = if fault == Fault::Hang {
            HANG_MS
        } else {
            lasts_ms
        };
        self.note(format_args!(
            "{fault:?} (of {id}, if it is of a node) for {lasts_ms} ms"
        ));

        let mut late = None;
        match fault {
            Fault::PowerLoss if self.syncs_first => self.world.power_loss(id),
            Fault::Crash | Fault::PowerLoss => self.world.crash_host(id),
            Fault::Stop => self.world.stop_host(id),
            Fault::Pause | Fault::Hang => self.world.pause_host(id, lasts_ms * 1_000),
            Fault::Isolate => NODES
                .into_iter()
                .filter(|other| *other != id)
                .for_each(|other| {
                    self.world.cut(id, other);
                    self.world.cut(other, id);
                }),
            Fault::CutConnections => (0..8).for_each(|_| _ = self.world.cut_connection()),
            Fault::SlowNetwork => {
                self.world.set_network(Network {
                    delay_max_us: 200_000,
                    ..Network::default()
                });
            }
            Fault::ClockJump => {
                let off_ms = self.rng.below(4_000).cast_signed() - 2_000;
                self.world
                    .host_mut(id)
                    .into_iter()
                    .for_each(|host| host.wall_off_ms = off_ms);
            }
            Fault::LateRequest | Fault::LateResponse => {
                late = Some(LateFrames {
                    api: self.pick(A::APIS),
                    is_response: fault == Fault::LateResponse,
                    timeout_ms: REQUEST_TIMEOUT_MS,
                    seen: self.world.tally().frames,
                });
            }
            Fault::WorkerKilled | Fault::Zombie => {
                application.replace_worker(self, fault == Fault::WorkerKilled);
            }
        }

        self.advance(application, lasts_ms.cast_signed(), true, late);
        self.world.join();
        self.world.set_network(Network::default());
        self.start_nodes();
        let rest_ms = 200 + self.rng.below(1_500).cast_signed();
        self.advance(application, rest_ms, true, None);
    }

    /// Runs the simulation for `ms`, polling the application every `POLL_MS`. `is_loaded` means
    /// that the application is under load, and so should start new work. `late` delays some
    /// requests or responses past their time-out.
    fn advance(
        &mut self,
        application: &mut impl Application<Program = P>,
        ms: i64,
        is_loaded: bool,
        mut late: Option<LateFrames>,
    ) {
        for _ in 0..ms / POLL_MS {
            let until = self.world.now().monotonic.plus_ms(POLL_MS);
            if self.is_available() {
                self.available_ms += POLL_MS;
            }
            application.poll(self, is_loaded);

            loop {
                if let Some(late) = &mut late {
                    late.hold_back(&mut self.world, &mut self.rng);
                }
                if !self.world.step(until) {
                    break;
                }
            }
            self.world.take_traces();
        }
    }
}
