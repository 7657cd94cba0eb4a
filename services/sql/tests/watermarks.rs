//! Random windows and joins run exactly once on two instances each, under the simulator's faults.
//! In the end each result equals a bounded query, but for the late records that were counted.
//!
//! `OTTLA_SQL_SEEDS=FROM..TO` plays other seeds.

use std::cell::RefCell;
use std::rc::Rc;

use ottla_base::rng::Rng;
use ottla_client::{
    AutoOffsetReset, Consumer, ConsumerConfig, ConsumerRecord, Producer, ProducerConfig,
    ProducerRecord,
};
use ottla_protocol::ApiKey;
use ottla_sim::ProcessId;
use ottla_sim::checks::Checks;
use ottla_sim::delivery::Application;
use ottla_sql::Value;

use crate::session::{Session, query};
use crate::table_faults::process::Process;
use crate::table_faults::{Instance, Stage, bounded, play};

/// `C` is `A` by times that are out of order. The keys of `P` are where no partitioner puts them.
const SOURCES: &str = "
    CREATE STREAM a (k INT, g INT, t BIGINT) WITH (KAFKA_TOPIC='a', FORMAT='JSON', TIMESTAMP='t', PARTITIONS=3);
    CREATE STREAM b (k INT, g INT, t BIGINT) WITH (KAFKA_TOPIC='b', FORMAT='JSON', TIMESTAMP='t', PARTITIONS=3);
    CREATE STREAM c (k INT, u BIGINT) WITH (KAFKA_TOPIC='a', FORMAT='JSON', TIMESTAMP='u');
    CREATE TABLE p (id INT PRIMARY KEY, z INT, t BIGINT)
        WITH (KAFKA_TOPIC='p', FORMAT='JSON', TIMESTAMP='t', PARTITIONS=3);";
const KEYS: u64 = 5;
const SHAPES: usize = 8;

#[test]
fn partitions_that_drift_apart_lose_no_record() {
    play::<Queries<true>>("1..2");
}

/// The records are written in the order of their times, and no input is given time to become idle.
#[test]
fn a_task_that_is_dead_or_frozen_is_not_taken_for_idle() {
    play::<Queries<false>>("2..3");
}

/// A statement, a query of its result, and the queries whose rows that has to give together.
fn shape(number: usize, rng: &mut Rng) -> (String, &'static str, Vec<String>) {
    let size = 500 + rng.below(4_000);
    let grace_ms = rng.below(2) * rng.below(500);
    let ms = format!("{size} MILLISECONDS");
    let grace = format!("GRACE PERIOD {grace_ms} MILLISECONDS");
    let tumbling = format!("TUMBLING (SIZE {ms}, {grace})");
    let within = format!("WITHIN {ms} {grace}");
    let count = |key, from: &str, window: &str| {
        format!(
            "TABLE r AS SELECT {key} AS k, COUNT(*) AS n FROM {from} WINDOW {window} GROUP BY {key}"
        )
    };
    let counted = |key, from: &str, start: &str| {
        format!("SELECT {key}, {start}, COUNT(*) FROM {from} GROUP BY {key}, {start}")
    };
    let start = |time| format!("{time} / {size} * {size}");
    let windows = "SELECT k, WINDOWSTART, n FROM r";
    let near = format!("ABS(a.t - b.t) <= {size}");

    match number {
        0 => (
            count("k", "a", &tumbling) + " EMIT FINAL",
            windows,
            vec![counted("k", "a WHERE k >= 0", &start("t"))],
        ),
        1 => {
            let half = |shift| {
                counted(
                    "k",
                    "a",
                    &format!("(t + {shift}) / {0} * {0} - {shift}", 2 * size),
                )
            };
            let hopping = format!(
                "HOPPING (SIZE {} MILLISECONDS, ADVANCE BY {ms}, {grace})",
                2 * size
            );
            (
                count("k", "a", &hopping),
                windows,
                vec![half(0), half(size)],
            )
        }
        2 => {
            let starts = format!(
                "SELECT x.k, x.t FROM a x LEFT JOIN a y ON x.k = y.k AND x.t - y.t BETWEEN 1 AND {size}"
            );
            (
                count("k", "a", &format!("SESSION ({ms}, {grace})")),
                "SELECT k, WINDOWSTART FROM r",
                vec![starts + " WHERE y.t IS NULL GROUP BY x.k, x.t"],
            )
        }
        3 | 4 => {
            let select = format!(
                "SELECT a.k, a.g, a.t, b.t FROM a {} JOIN b",
                ["INNER", "LEFT"][number - 3]
            );
            let on = "ON a.k = b.k AND a.g = b.g";
            (
                format!("STREAM r AS {select} {within} {on}"),
                "SELECT * FROM r",
                vec![format!("{select} {on} AND {near} WHERE a.k >= 0")],
            )
        }
        5 => (
            count("b.g", &format!("a JOIN b {within} ON a.k = b.k"), &tumbling),
            windows,
            vec![counted(
                "b.g",
                &format!("a JOIN b ON a.k = b.k AND {near}"),
                &start("GREATEST(a.t, b.t)"),
            )],
        ),
        6 => (
            count("z", "a JOIN p ON k = id", &tumbling),
            windows,
            vec![counted("z", "a JOIN p ON k = id", &start("a.t"))],
        ),
        _ => (
            count("k", "c", &tumbling),
            "SELECT SUM(n) + :late FROM r",
            vec!["SELECT COUNT(*) FROM c".into()],
        ),
    }
}

struct Queries<const DRIFTS: bool> {
    all: Vec<Running>,
    feeder: (ProcessId, Rc<RefCell<Producer>>),
    reader: Rc<RefCell<Consumer>>,
    /// The times of the partitions of `a` and `b`. The last one stays empty.
    clocks: [i64; 5],
    fed: u64,
    has_ended: bool,
    records: Vec<ConsumerRecord>,
}

struct Running {
    session: Session,
    instances: [Instance; 2],
    result: &'static str,
    expected: Vec<String>,
}

impl<const DRIFTS: bool> Application for Queries<DRIFTS> {
    type Program = Process;
    type Promise = ();
    const APIS: &'static [ApiKey] = &[
        ApiKey::Produce,
        ApiKey::OffsetFetch,
        ApiKey::ListOffsets,
        ApiKey::EndTxn,
    ];

    fn start(stage: &mut Stage) -> Self {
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

        // Unless seeds are named, the two tests share the shapes between them.
        let numbers = (0..SHAPES).filter(|number| {
            (number % 2 == 1) == DRIFTS || std::env::var("OTTLA_SQL_SEEDS").is_ok()
        });
        let topics = numbers
            .clone()
            .map(|it| format!("{it}R").into())
            .chain(["a", "b", "p"].map(Into::into));
        let reader = Rc::new(RefCell::new(Consumer::subscribe(config, topics.collect())));
        stage.world.spawn(Process::Reader(reader.clone()));
        Self {
            all: numbers
                .map(|number| Running::start(stage, number, DRIFTS))
                .collect(),
            feeder: (stage.world.spawn(Process::Feeder(feeder.clone())), feeder),
            reader,
            clocks: [stage.world.now().wall - 3_600_000; 5],
            fed: 0,
            has_ended: false,
            records: Vec::new(),
        }
    }

    fn poll(&mut self, stage: &mut Stage, is_loaded: bool) {
        self.records
            .extend(self.reader.borrow_mut().poll(usize::MAX));
        if !self.has_ended && (self.is_read() || DRIFTS && is_loaded && self.fed > KEYS) {
            self.feed(stage, is_loaded);
        }
        if is_loaded && stage.rng.chance(1, 400) {
            let is_killed = stage.rng.chance(1, 2);
            self.replace_worker(stage, is_killed);
        }

        for Instance {
            process, thread, ..
        } in self.all.iter().flat_map(|it| &it.instances)
        {
            let events = thread.borrow_mut().take_events();
            events
                .iter()
                .for_each(|event| stage.note(format_args!("{process:?} {event}")));
            assert_eq!(thread.borrow().outcome(), None);
        }
    }

    fn replace_worker(&mut self, stage: &mut Stage, is_killed: bool) {
        let until = stage.world.now().monotonic.plus_ms(3_000);
        for Running {
            session, instances, ..
        } in &mut self.all
        {
            let instance = &mut instances[stage.rng.below(2) as usize];
            match stage.world.program_mut(instance.process) {
                Some(Process::Instance { frozen_until, .. }) if !is_killed => *frozen_until = until,
                _ => {
                    stage.world.reap(instance.process);
                    let disk = stage.rng.chance(2, 3).then(|| instance.disk.clone());
                    *instance = Instance::start(stage, session, disk);
                }
            }
        }
    }

    fn is_done(&self, _stage: &Stage) -> bool {
        let threads = self.all.iter().flat_map(|it| &it.instances);
        let mut tasks = threads.flat_map(|it| it.thread.borrow().metrics().into_values());
        self.has_ended
            && self.is_read()
            && tasks.all(|it| it.lag == 0)
            && self
                .all
                .iter()
                .all(|it| it.difference(&self.records).is_none())
    }

    fn judge(self, _stage: &Stage) -> Checks<()> {
        let mut checks = Checks::default();
        for difference in self.all.iter().map(|it| it.difference(&self.records)) {
            checks.check((), difference.is_none(), || difference.clone().unwrap());
        }
        println!("{} records", self.fed);
        checks
    }
}

impl<const DRIFTS: bool> Queries<DRIFTS> {
    fn is_read(&self) -> bool {
        self.records
            .iter()
            .filter(|record| record.topic.len() == 1)
            .count() as u64
            == self.fed
    }

    /// First the table, then events, and at last one event that closes the windows of all keys.
    fn feed(&mut self, stage: &mut Stage, is_loaded: bool) {
        let rng = &mut stage.rng;
        let latest = self.clocks.into_iter().max().unwrap();
        let mut at = rng.below(5) as usize;
        let row = if self.fed < KEYS {
            format!("p VALUES ({0}, {0} % 2, {latest})", self.fed)
        } else if !is_loaded && self.fed > 100 {
            self.has_ended = true;
            at = 0;
            format!("a VALUES (-1, 0, {})", latest + 60_000)
        } else if DRIFTS && rng.chance(2, 3) {
            return;
        } else {
            let step = 1 + rng.below(400 << (at % 3)).cast_signed();
            self.clocks[at] = step + if DRIFTS { self.clocks[at] } else { latest };
            format!(
                "{} VALUES ({}, {}, {})",
                ["a", "b"][at / 3],
                rng.below(KEYS),
                rng.below(2),
                self.clocks[at]
            )
        };

        let record = self.all[0].session.insert(&format!("INSERT INTO {row}"));
        let disorder = format!(
            r#","U":{}}}"#,
            self.clocks[at] - rng.below(20_000).cast_signed()
        );
        let value = str::from_utf8(record.value.as_ref().unwrap())
            .unwrap()
            .replace('}', &disorder);
        let record = ProducerRecord {
            partition: Some(at as i32 % 3),
            timestamp: None,
            value: Some(value.into()),
            ..record
        };
        self.feeder.1.borrow_mut().send(stage.world.now(), record);
        stage.world.tell(self.feeder.0, ());
        self.fed += 1;
    }
}

impl Running {
    fn start(stage: &mut Stage, number: usize, drifts: bool) -> Self {
        let mut session = Session::default();
        let (statement, result, expected) = shape(number, &mut stage.rng);
        for (key, value) in [
            ("processing.guarantee", "exactly_once_v2"),
            ("commit.interval.ms", "600"),
            ("ksql.output.topic.name.prefix", &number.to_string()),
            // Longer than a fault keeps the feeder from a partition.
            (
                "ottla.watermarks.idle.ms",
                if drifts { "15000" } else { "0" },
            ),
        ] {
            session.settings.set(key, value).unwrap();
        }

        // The number of its command gives each query a group of its own.
        let padding = "CREATE TYPE x AS INT; DROP TYPE x;".repeat(number);
        session
            .run(&format!("{SOURCES} {padding} CREATE {statement};"))
            .unwrap();
        Self {
            instances: [(); 2].map(|()| Instance::start(stage, &session, None)),
            session,
            result,
            expected,
        }
    }

    fn difference(&self, records: &[ConsumerRecord]) -> Option<String> {
        let catalog = &self.session.catalog;
        let rows = |select: &String| {
            let sources = Vec::from_iter(
                query(select)
                    .relations()
                    .map(|it| catalog.source(&it.name.text).unwrap().clone()),
            );
            bounded(select, &sources, records)
        };
        let tasks = self
            .instances
            .iter()
            .flat_map(|it| it.thread.borrow().metrics().into_values());
        let late: u64 = tasks.map(|it| it.late_records).sum();
        let mut extra = rows(&self.result.replace(":late", &late.to_string()));
        // Another seed may feed its few records before a window closes.
        let is_plausible = !extra.is_empty()
            && match self.result.contains(":late") {
                true => late > 0 || std::env::var("OTTLA_SQL_SEEDS").is_ok(),
                false => late == 0,
            };
        let is_missing = |row: &Vec<Value>| {
            extra
                .iter()
                .position(|it| it == row)
                .map(|at| extra.remove(at))
                .is_none()
        };

        let missing: Vec<_> = self
            .expected
            .iter()
            .flat_map(rows)
            .filter(is_missing)
            .collect();
        let statement = &catalog.queries().next()?.statement;
        (!is_plausible || missing != extra)
            .then(|| format!("{statement} has {late} late, {extra:?} for {missing:?}"))
    }
}
