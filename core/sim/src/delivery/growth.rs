//! The balancer: a cluster of one node grows to three and four and shrinks again, under a producer.

use std::collections::{BTreeMap, BTreeSet};

use ottla_base::planted::{Mutation, Planted};
use ottla_base::rng::Rng;
use ottla_client::balancer::{Order, State};
use ottla_client::{Consumer, ConsumerConfig, Destination, Target};
use ottla_node::metadata::goals::Goals;
use ottla_node::metadata::{PartitionRegistration, Published};
use ottla_node::quorum::{FirstVoters, FormatOptions};

use super::feeder::{Feeder, INPUT, number};
use super::{Client, Fault, POLL_MS, Report, Stage};
use crate::checks::Checks;
use crate::workload::configured;
use crate::{Disk as _, SimDisk, World, WorldConfig};

pub const FAULTS: [Fault; 5] =
    [Fault::Crash, Fault::Stop, Fault::Pause, Fault::Isolate, Fault::CutConnections];
const MIN_ISR: usize = 2;
const PATIENCE_S: usize = 90;
const SETTINGS: [(&str, &str); 9] = [
    ("process.roles", "broker,controller"),
    ("controller.listener.names", "CONTROLLER"),
    ("listener.security.protocol.map", "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT"),
    ("broker.session.timeout.ms", "3000"),
    ("broker.heartbeat.interval.ms", "500"),
    ("replica.lag.time.max.ms", "4000"),
    ("replica.fetch.max.bytes", "300"),
    ("confluent.balancer.throttle.bytes.per.second", "2000"),
    ("confluent.balancer.heal.broker.failure.threshold.ms", "15000"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Promise {
    /// Every record is acknowledged, and is read once in the end.
    NothingLost,
    /// While all nodes are well, no ISR is below its minimum.
    IsrKept,
    /// Once replicas and leaders are level, nothing moves.
    BalancedRests,
    /// A fourth node gets a quarter of the replicas, and no other is copied.
    CopiesAQuarter,
    /// Each step ends whichever node dies during it, and the cluster then serves without any one.
    AnyNodeMayDie,
}

impl Promise {
    pub const ALL: [Self; 5] =
        [Self::NothingLost, Self::IsrKept, Self::BalancedRests, Self::CopiesAQuarter, Self::AnyNodeMayDie];
}

struct Growth {
    stage: Stage,
    feeder: Feeder,
    partitions: u64,
    faults_per_step_max: u64,
    factor: usize,
    /// The nodes that are to hold the replicas.
    members: Vec<i32>,
    /// No node has been harmed since the cluster was last balanced.
    is_calm: bool,
    /// The replicas of each partition at the last look, and how many were new in this step.
    layout: Vec<Vec<i32>>,
    copies: usize,
    faults: BTreeMap<Fault, u64>,
    checks: Checks<Promise>,
}

/// Runs a seed, with a bug planted or without.
pub fn run(seed: u64, mutation: Option<Mutation>) -> Report<Promise> {
    let mut rng = Rng::from_seed(seed);
    let mut world = World::new(WorldConfig { seed: rng.next_u64(), ..WorldConfig::default() });
    world.plant(Planted::new(mutation));
    let bootstrap = vec![address(1)];
    let mut stage = Stage { world, rng, available_ms: 0, bootstrap, syncs_first: false, journal: Vec::new() };
    let mut it = Growth {
        feeder: Feeder::start(&mut stage),
        partitions: 8 + stage.rng.below(7),
        stage,
        factor: 1,
        faults_per_step_max: seed % 4,
        members: Vec::new(),
        is_calm: true,
        layout: Vec::new(),
        copies: 0,
        faults: BTreeMap::new(),
        checks: Checks::default(),
    };
    it.play();
    let Growth { stage: Stage { world, journal, .. }, faults, checks, .. } = it;
    Report { hash: world.trace_hash(), faults, checks, tally: *world.tally(), journal }
}

fn address(id: i32) -> Target {
    Target { host: format!("node-{id}").into(), port: 9092 }
}

impl Growth {
    /// It ends at the first broken promise.
    fn play(&mut self) -> Option<()> {
        self.start(1, FirstVoters::Standalone);
        self.pass(8_000);
        self.join(2).and_then(|()| self.join(3)).and_then(|()| self.settle())?;
        self.factor = self.stage.pick(&[2, 3]);
        self.order(&Order::Replicate(INPUT.into(), self.factor as i32), |it, _| {
            it.layout.iter().any(|its| its.len() > 1)
        })?;
        self.settle().and_then(|()| self.lose_any_node())?;

        self.join(4).and_then(|()| self.settle())?;

        let (id, is_dead) =
            (self.members.remove(self.stage.rng.below(4) as usize), self.stage.rng.chance(1, 2));
        if is_dead {
            self.strike(Fault::Crash, id);
            if self.stage.rng.chance(1, 2) {
                self.until("the healing", |it| !it.layout.concat().contains(&id))?;
            }
        }
        self.order(&Order::Remove(id), |_, goals| goals.removed.contains(&id))?;
        self.settle()?;
        self.stage.world.crash_host(id);
        self.lose_any_node().map(|()| self.read_all())
    }

    fn start(&mut self, id: i32, voters: FirstVoters) {
        let own = [
            ("node.id", id.to_string()),
            ("listeners", format!("PLAINTEXT://node-{id}:9092,CONTROLLER://node-{id}:9093")),
            (
                "controller.quorum.bootstrap.servers",
                Vec::from_iter((1..id.max(2)).map(|it| format!("node-{it}:9093"))).join(","),
            ),
            ("num.partitions", self.partitions.to_string()),
            ("min.insync.replicas", MIN_ISR.to_string()),
        ];
        let settings = [&SETTINGS.map(|(key, value)| (key, value.to_owned()))[..], &own].concat();
        let (config, mut disk) =
            (configured(&mut self.stage.rng, &["./data"], &settings), SimDisk::with_directories(&["./data"]));
        let cluster_id = self.stage.metadata().map(|it| it.cluster_id.to_string());
        disk.format(
            &mut self.stage.rng,
            &config,
            &FormatOptions { cluster_id, voters, ..FormatOptions::default() },
        )
        .expect("a format");
        self.stage.world.add_host(config, disk).expect("a start");
        self.members.push(id);
    }

    fn join(&mut self, id: i32) -> Option<()> {
        self.order(&Order::Join(id), |_, goals| goals.last_node == Some(id))?;
        self.start(id, FirstVoters::Unknown);
        self.copies = 0;
        Some(())
    }

    fn order(&mut self, order: &Order, is_taken: impl Fn(&Self, Goals) -> bool) -> Option<()> {
        self.until(&format!("{order:?}"), |it| {
            let is_taken = it.stage.metadata().is_some_and(|image| is_taken(it, Goals::stored(image)));
            if !is_taken {
                let (now, to) = (it.stage.world.now().monotonic, Destination::Node(it.members[0]));
                it.stage.producer(it.feeder.process).session().send(now, &to, (0, 0), order.request());
                it.stage.world.tell(it.feeder.process, ());
            }
            is_taken
        })
    }

    /// Waits for the end of a step, which may meet faults.
    fn settle(&mut self) -> Option<()> {
        for _ in 0..if self.is_calm { self.stage.rng.below(self.faults_per_step_max + 1) } else { 0 } {
            let (fault, id) = (self.stage.pick(&FAULTS), self.stage.pick(&self.members));
            let [before, lasts] = [1_500, 5_000].map(|ms| self.stage.rng.below(ms).cast_signed());
            self.pass(before);
            self.strike(fault, id);
            self.pass(lasts);
            self.recover(fault, id)?;
        }
        let mut seconds = 0;
        self.until("the balance", |it| {
            let report =
                it.controller().and_then(|it| it.balance.as_ref()).filter(|it| it.state == State::Balanced);
            let is_balanced = report.is_some_and(|its| its.nodes.iter().map(|node| &node.id).eq(&it.members));
            seconds = if is_balanced && it.is_level(it.factor) { seconds + 1 } else { 0 };
            seconds > 3
        })?;
        self.is_calm = true;
        Some(())
    }

    fn lose_any_node(&mut self) -> Option<()> {
        let id = if self.faults_per_step_max == 0 { self.members[0] } else { self.stage.pick(&self.members) };
        self.strike(Fault::Crash, id);
        self.until("new leaders", |it| {
            it.controller().is_some() && it.states().all(|it| it.leader >= 0 && it.leader != id)
        })?;
        self.recover(Fault::Crash, id).and_then(|()| self.settle())
    }

    fn strike(&mut self, fault: Fault, id: i32) {
        self.stage.note(format_args!("{fault:?} of {id}"));
        *self.faults.entry(fault).or_default() += 1;
        self.is_calm = false;
        let world = &mut self.stage.world;
        match fault {
            Fault::Crash => world.crash_host(id),
            Fault::Stop => world.stop_host(id),
            Fault::Pause => world.freeze_host(id),
            Fault::Isolate => (1..=4)
                .filter(|it| *it != id)
                .flat_map(|it| [(id, it), (it, id)])
                .for_each(|(from, to)| world.cut(from, to)),
            _ => (0..8).for_each(|_| _ = world.cut_connection()),
        }
    }

    fn recover(&mut self, fault: Fault, id: i32) -> Option<()> {
        match fault {
            Fault::Crash | Fault::Stop => {
                self.until("the stop", |it| {
                    it.stage.world.host_mut(id).is_some_and(|it| it.node().is_none())
                })?;
                self.stage.world.start_host(id).expect("a start");
            }
            Fault::Pause => self.stage.world.resume_host(id),
            _ => self.stage.world.join(),
        }
        Some(())
    }

    fn until(&mut self, what: &str, mut is_so: impl FnMut(&mut Self) -> bool) -> Option<()> {
        self.stage.note(format_args!("waits for {what}"));
        let has_come = (0..PATIENCE_S).any(|_| is_so(self) || !self.pass(1_000));
        let report = self.controller().map(|it| it.balance.clone());
        self.checks.check(Promise::AnyNodeMayDie, has_come, || {
            format!("{what} never came: {:?} {report:?}", self.layout)
        });
        self.checks.violations.is_empty().then_some(())
    }

    /// False once a promise is broken.
    fn pass(&mut self, ms: i64) -> bool {
        (0..ms / POLL_MS).all(|_| {
            self.feeder.feed(&mut self.stage);
            self.run_world();
            self.look();
            self.checks.violations.is_empty()
        })
    }

    fn run_world(&mut self) {
        let world = &mut self.stage.world;
        world.run_until(world.now().monotonic.plus_ms(POLL_MS));
        world.take_traces();
        assert_eq!(world.take_halts(), [], "nodes have given up");
    }

    fn look(&mut self) {
        let layout = Vec::from_iter(self.states().map(|it| it.replicas.to_vec()));
        let short = self
            .states()
            .find(|it| it.isr.len() < MIN_ISR.min(it.replicas.len() - it.adding_replicas.len()))
            .cloned();
        if self.is_calm {
            self.checks.check(Promise::IsrKept, short.is_none(), || format!("{short:?}"));
            if self.is_level(self.factor) && self.is_level(1) {
                self.checks.check(Promise::BalancedRests, layout == self.layout, || {
                    format!("{:?} became {layout:?}", self.layout)
                });
            }
        }
        self.copies += layout
            .iter()
            .zip(&self.layout)
            .flat_map(|(now, before)| now.iter().filter(|it| !before.contains(it)))
            .count();
        self.layout = layout;
        if self.is_calm && self.members.len() == 4 {
            let (copies, all) = (self.copies, self.layout.len() * self.factor);
            self.checks.check(Promise::CopiesAQuarter, copies <= all / 4, || format!("{copies} of {all}"));
        }
    }

    /// Whether the members have like shares of so many first replicas.
    fn is_level(&self, ranks: usize) -> bool {
        let count = |id| self.layout.iter().filter(|it| it[..ranks].contains(id)).count();
        let least = self.layout.len() * ranks / self.members.len();
        !self.layout.is_empty()
            && self
                .layout
                .iter()
                .all(|it| it.len() == self.factor && it.iter().all(|id| self.members.contains(id)))
            && self.members.iter().all(|id| (least..=least + 1).contains(&count(id)))
    }

    fn states(&self) -> impl Iterator<Item = &PartitionRegistration> {
        self.stage.metadata().and_then(|it| it.topic(INPUT)).into_iter().flat_map(|it| it.partitions.values())
    }

    fn controller(&self) -> Option<&Published> {
        self.stage
            .world
            .hosts()
            .find_map(|(id, host)| Some(&*host.node()?.published).filter(|it| it.leader_id == id))
    }

    fn read_all(&mut self) {
        self.stage.bootstrap = vec![address(self.members[0])];
        let config = ConsumerConfig { session: self.stage.session(), ..ConsumerConfig::default() };
        let partitions = (0..self.partitions as i32).map(|it| ((INPUT.into(), it), Some(0))).collect();
        let (reader, mut read) =
            (self.stage.world.spawn(Client::Consumer(Consumer::assign(config, partitions))), Vec::new());
        for _ in 0..10_000 / POLL_MS {
            read.extend(
                self.stage.consumer(reader).poll(usize::MAX).iter().map(|it| number(it.key.as_ref())),
            );
            self.stage.world.tell(reader, ());
            self.run_world();
        }
        let deliveries = self.stage.producer(self.feeder.process).take_deliveries();
        let (done, error) = (deliveries.len(), deliveries.into_iter().find_map(|it| it.outcome.err()));
        let counts = [self.feeder.count as usize, read.len(), BTreeSet::from_iter(read).len()];
        self.checks.check(Promise::NothingLost, counts == [counts[0]; 3], || {
            format!("written, read and distinct: {counts:?}; {done} deliveries, {error:?}")
        });
    }
}
