//! Two instances keep a table exactly once on three simulated nodes, under every fault that the
//! simulator draws. In the end the table equals the bounded query over its sources.
//!
//! `OTTLA_SQL_SEEDS=FROM..TO` plays other seeds.

#[path = "../../../libs/streams/tests/faults/process.rs"]
pub mod process;

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use ottla_base::time::Instant;
use ottla_client::{
    AutoOffsetReset, Consumer, ConsumerConfig, ConsumerRecord, Producer, ProducerConfig,
};
use ottla_protocol::{ApiKey, Uuid};
use ottla_sim::ProcessId;
use ottla_sim::checks::Checks;
use ottla_sim::delivery::{self, Application};
use ottla_sql::Value;
use ottla_sql::bounded::{Input, Options, Plan};
use ottla_sql::catalog::Source;
use ottla_sql::run::{Lookup, Materialization};
use ottla_streams::runtime::StreamThread;
use ottla_streams::state::InMemory;
use ottla_streams::{State, StreamsConfig};

use self::process::Process;
use crate::session::{Session, parsed};

pub type Stage = delivery::Stage<Process>;

/// Orders go to the partitions that the JSON of their buyers' keys has, and then to their cities.
const SOURCES: &str = "
    CREATE STREAM orders (id BIGINT KEY, buyer INT, price DECIMAL(9, 2))
        WITH (KAFKA_TOPIC='input', VALUE_FORMAT='JSON', PARTITIONS=3);
    CREATE STREAM buyers (id INT KEY, city STRING) WITH (KAFKA_TOPIC='buyers', FORMAT='JSON', PARTITIONS=3);";
const SELECT: &str = "SELECT city, COUNT(*) AS n, SUM(price) AS total, MAX(o.id) AS latest
    FROM orders o JOIN buyers b WITHIN 1 DAY ON buyer = b.id WHERE price > 1 GROUP BY city";
const BUYERS: u64 = 12;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Promise {
    TopicEqualsQuery,
    StoresEqualQuery,
    NoInstanceFails,
}

struct Servers {
    session: Session,
    instances: Vec<Instance>,
    feeder: (ProcessId, Rc<RefCell<Producer>>),
    reader: Rc<RefCell<Consumer>>,
    fed: usize,
    /// The committed records of the sources and of the table.
    records: Vec<ConsumerRecord>,
    checks: Checks<Promise>,
}

pub struct Instance {
    pub process: ProcessId,
    pub thread: Rc<RefCell<StreamThread>>,
    table: Option<Materialization>,
    pub disk: (Uuid, Arc<InMemory>),
}

#[test]
fn a_table_equals_the_bounded_query_over_its_sources() {
    play::<Servers>("1..2");
}

pub fn play<A: Application<Promise: std::fmt::Debug>>(seeds: &str) {
    let range = std::env::var("OTTLA_SQL_SEEDS").unwrap_or_else(|_| seeds.to_owned());
    let (from, to) = range.split_once("..").expect("FROM..TO");
    for seed in from.parse().unwrap()..to.parse().unwrap() {
        let report = delivery::run::<A>(seed, None);
        assert!(
            report.checks.violations.is_empty(),
            "seed {seed}: {:#?}\n{}",
            report.checks.violations,
            report.journal.join("\n")
        );
        println!("seed {seed}: {:?}", report.faults);
    }
}

impl Application for Servers {
    type Program = Process;
    type Promise = Promise;

    const APIS: &'static [ApiKey] = &[
        ApiKey::Produce,
        ApiKey::StreamsGroupHeartbeat,
        ApiKey::TxnOffsetCommit,
        ApiKey::EndTxn,
    ];

    fn start(stage: &mut Stage) -> Self {
        let mut session = Session::default();
        for (key, value) in [
            ("processing.guarantee", "exactly_once_v2"),
            ("auto.offset.reset", "earliest"),
            ("commit.interval.ms", "600"),
        ] {
            session.settings.set(key, value).unwrap();
        }

        session
            .run(&format!(
                "{SOURCES} CREATE TABLE cities WITH (KAFKA_TOPIC='output') AS {SELECT};"
            ))
            .unwrap();

        let config = ProducerConfig {
            session: stage.session(),
            ..Default::default()
        };
        let feeder = Rc::new(RefCell::new(Producer::new(config, stage.rng.fork())));
        let config = ConsumerConfig {
            session: stage.session(),
            auto_offset_reset: AutoOffsetReset::Earliest,
            read_committed: true,
            ..Default::default()
        };
        let reader = Rc::new(RefCell::new(Consumer::subscribe(
            config,
            vec!["input".into(), "buyers".into(), "output".into()],
        )));
        stage.world.spawn(Process::Reader(reader.clone()));

        let mut servers = Self {
            instances: (0..2)
                .map(|_| Instance::start(stage, &session, None))
                .collect(),
            feeder: (stage.world.spawn(Process::Feeder(feeder.clone())), feeder),
            session,
            reader,
            fed: 0,
            records: Vec::new(),
            checks: Checks::default(),
        };
        for id in 0..BUYERS {
            servers.feed(
                stage,
                "buyers (ROWTIME, id, city)",
                &format!("{id}, '도시 {}'", id % 5),
            );
        }
        servers
    }

    fn poll(&mut self, stage: &mut Stage, is_loaded: bool) {
        if is_loaded && stage.rng.chance(1, 8) {
            let values = format!(
                "{}, {}, {}.25",
                self.fed,
                stage.rng.below(BUYERS + 1),
                stage.rng.below(9)
            );
            self.feed(stage, "orders (ROWTIME, id, buyer, price)", &values);
        }

        // Instances die during the faults of nodes too.
        if is_loaded && stage.rng.chance(1, 300) {
            self.replace_worker(stage, true);
        }
        self.records
            .extend(self.reader.borrow_mut().poll(usize::MAX));

        for at in 0..self.instances.len() {
            let Instance {
                process, thread, ..
            } = &self.instances[at];
            thread
                .borrow_mut()
                .take_events()
                .iter()
                .for_each(|event| stage.note(format_args!("{process:?} {event}")));

            let Some(outcome) = thread.borrow().outcome() else {
                continue;
            };
            self.checks
                .check(Promise::NoInstanceFails, false, || format!("{outcome:?}"));
            self.restart(stage, at);
        }
    }

    fn replace_worker(&mut self, stage: &mut Stage, is_killed: bool) {
        let at = stage.rng.below(2) as usize;
        let until = stage.world.now().monotonic.plus_ms(5_000);
        stage.note(format_args!(
            "instance {at} is {}",
            if is_killed { "killed" } else { "frozen" }
        ));
        match stage.world.program_mut(self.instances[at].process) {
            Some(Process::Instance { frozen_until, .. }) if !is_killed => *frozen_until = until,
            _ => self.restart(stage, at),
        }
    }

    fn is_done(&self, _stage: &Stage) -> bool {
        let is_read = self
            .records
            .iter()
            .filter(|record| &*record.topic != "output")
            .count()
            == self.fed;
        let is_running = |it: &Instance| it.thread.borrow().state() == State::Running;
        is_read
            && self.instances.iter().all(is_running)
            && self.compare(Checks::default()).violations.is_empty()
    }

    fn judge(self, _stage: &Stage) -> Checks<Promise> {
        self.compare(self.checks.clone())
    }
}

impl Servers {
    fn feed(&mut self, stage: &mut Stage, target: &str, values: &str) {
        let now = stage.world.now();
        let record = self.session.insert(&format!(
            "INSERT INTO {target} VALUES ({}, {values})",
            now.wall
        ));
        self.feeder.1.borrow_mut().send(now, record);
        stage.world.tell(self.feeder.0, ());
        self.fed += 1;
    }

    /// With the old instance's disk, or on a new machine.
    fn restart(&mut self, stage: &mut Stage, at: usize) {
        stage.world.reap(self.instances[at].process);
        let disk = stage
            .rng
            .chance(2, 3)
            .then(|| self.instances[at].disk.clone());
        self.instances[at] = Instance::start(stage, &self.session, disk);
    }

    fn compare(&self, mut checks: Checks<Promise>) -> Checks<Promise> {
        let source = |name| self.session.catalog.source(name).unwrap().clone();
        let expected = bounded(
            &SELECT.replace("WITHIN 1 DAY", ""),
            &[source("ORDERS"), source("BUYERS")],
            &self.records,
        );
        let stored: Vec<_> = self.instances.iter().flat_map(Instance::stored).collect();

        for (promise, table, records) in [
            (Promise::TopicEqualsQuery, source("CITIES"), &self.records),
            (
                Promise::StoresEqualQuery,
                Materialization::source(&source("CITIES")),
                &stored,
            ),
        ] {
            let rows = bounded(
                "SELECT city, n, total, latest FROM cities",
                &[table],
                records,
            );
            checks.check(promise, rows == expected && !rows.is_empty(), || {
                format!("{rows:?} instead of {expected:?}")
            });
        }
        checks
    }
}

impl Instance {
    pub fn start(
        stage: &mut Stage,
        session: &Session,
        disk: Option<(Uuid, Arc<InMemory>)>,
    ) -> Self {
        let client = stage.session();
        let disk = disk.unwrap_or_else(|| (stage.rng.uuid(), Arc::default()));
        let servers: Vec<_> = client
            .bootstrap
            .iter()
            .map(|it| format!("{}:{}", it.host, it.port))
            .collect();
        let base = StreamsConfig::new("unused", &servers.join(","))
            .set("request.timeout.ms", client.request_timeout_ms)
            .set("transaction.timeout.ms", 4_000)
            // The simulated segments are small.
            .set("batch.size", 2_000)
            // A lane that is ahead is fetched again.
            .set("ottla.watermarks.buffer.bytes", 10_000);

        let query = session.catalog.queries().next().unwrap();
        let job = query.build(&session.environment).unwrap();
        let config = query.streams_config("default_", base);
        let mut threads = StreamThread::of_instance(
            job.topology,
            &config,
            disk.0,
            disk.1.clone(),
            &mut stage.rng,
        )
        .unwrap();
        let thread = Rc::new(RefCell::new(threads.remove(0)));
        let process = stage.world.spawn(Process::Instance {
            thread: thread.clone(),
            frozen_until: Instant(0),
        });

        Self {
            process,
            thread,
            table: job.table,
            disk,
        }
    }

    /// Its share of the table; nothing while it has none.
    fn stored(&self) -> Vec<ConsumerRecord> {
        self.table
            .as_ref()
            .unwrap()
            .records(self.thread.borrow().stores(), &mut Lookup::default())
            .unwrap_or_default()
    }
}

/// The rows, in an order that depends only on their values.
pub fn bounded(select: &str, sources: &[Source], records: &[ConsumerRecord]) -> Vec<Vec<Value>> {
    let inputs = sources
        .iter()
        .map(|source| Input::source(source.clone(), None))
        .collect();
    let options = Options {
        memory_bytes_max: usize::MAX,
        now_ms: 0,
        seed: 0,
    };
    let mut plan = Plan::of(&parsed(select), inputs, options).unwrap();

    for input in plan
        .scans()
        .iter()
        .map(|scan| scan.input)
        .collect::<Vec<_>>()
    {
        let own = records
            .iter()
            .filter(|record| *record.topic == *sources[input].topic);
        own.for_each(|record| plan.push(&record.into()).unwrap());
        plan.end_scan().unwrap();
    }

    let mut rows: Vec<_> = std::iter::from_fn(|| plan.next_row().unwrap()).collect();
    rows.sort_by_cached_key(|row| format!("{row:?}"));
    rows
}
