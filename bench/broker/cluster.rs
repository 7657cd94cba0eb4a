//! `--cluster`: keyed records on three nodes, with three replicas and a consumer.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Instant;

use ottla_tests::peer::cluster::Cluster;

use crate::contender::pids;
use crate::cpu::{Cpu, until_idle};
use crate::flood::Topic;
use crate::rounds::{Turn, alternate, print_head, print_rows};
use crate::{ALL_SIDES, Options, sync_disks};

const SECONDS: u64 = 6;
/// The rate of a load without a limit.
const UNLIMITED: u64 = 0;
/// The index of the CPU per record among a turn's figures.
pub const CPU_PER_RECORD: usize = 3;

/// A load.
#[derive(Clone, Copy, Debug)]
pub struct Row {
    title: &'static str,
    pub partitions: i32,
    pub rate: u64,
    has_flood: bool,
}

const fn row(title: &'static str, partitions: i32, rate: u64) -> Row {
    Row {
        title,
        partitions,
        rate,
        has_flood: false,
    }
}

/// The load in which nearly every record has its own requests.
pub const SMALL_REQUESTS: Row = row("100 partitions, 1,000/s", 100, 1_000);

const ROWS: [Row; 6] = [
    row("100 partitions, unlimited", 100, UNLIMITED),
    row("100 partitions, 10,000/s", 100, 10_000),
    SMALL_REQUESTS,
    row("3 partitions, 200/s", 3, 200),
    Row {
        has_flood: true,
        ..row("3 partitions, 1,000/s, beside a flood", 3, 1_000)
    },
    row("3,000 partitions, 200/s", 3_000, 200),
];

pub fn measure_all(options: &Options) {
    let contenders = options.contenders_among(ALL_SIDES);
    let overrides = options.overrides();
    let clusters = Vec::from_iter(contenders.iter().map(|it| it.three_nodes(&overrides)));
    print_head("load", contenders.iter().map(|it| it.name));

    for row in ROWS.into_iter().filter(|row| options.selects(row.title)) {
        let mut sides = Vec::new();
        for (contender, cluster) in contenders.iter().zip(&clusters) {
            let topic = row.topic(cluster);
            sides.push(contender.side(move || row.turn(cluster, &topic)));
        }

        let outcomes = alternate(options.number("--rounds", 3), sides);
        let title = format!("{}: records/s", row.title);
        print_rows(
            &[&title, "p50, ms", "p99, ms", "CPU-µs per record"],
            &outcomes,
        );
    }
}

impl Row {
    /// Creates the load's topic, and gives each partition its first records, and so its files.
    pub fn topic(self, cluster: &Cluster) -> Topic {
        let topic = Topic::spread(cluster.broker_address(1), self.partitions);
        cluster.until_in_sync(&topic.name);
        let rate = 2 * self.partitions as u64 + 100;
        KeyedLoad::start(cluster, &topic, rate, 2).finish();
        topic
    }

    pub fn turn(self, cluster: &Cluster, topic: &Topic) -> Turn {
        let pids = pids(cluster);
        sync_disks();
        until_idle(&pids);

        // A topic of its own for each flood, or a long warm-up would fill the disk.
        let flooded = (self.rate == UNLIMITED).then(|| self.topic(cluster));
        let other = self.has_flood.then(|| self.topic(cluster));
        let start_flood = |other| KeyedLoad::start(cluster, other, UNLIMITED, 10 * SECONDS);
        let flood = other.as_ref().map(start_flood);

        let topic = flooded.as_ref().unwrap_or(topic);
        let load = KeyedLoad::start(cluster, topic, self.rate, SECONDS);
        let began = Instant::now();
        let (mut figures, cpu) = Cpu::during(&pids, || load.finish());
        let records = figures[0] * began.elapsed().as_secs_f64();
        figures.push(cpu.working * 1e6 / records);
        drop(flood);
        Turn { figures, cpu }
    }
}

/// A running `bench/loads/keyed.go`, which is killed when it is dropped.
struct KeyedLoad {
    process: Child,
    output: BufReader<ChildStdout>,
}

impl KeyedLoad {
    /// Returns once the load has warmed up.
    fn start(cluster: &Cluster, topic: &Topic, rate: u64, seconds: u64) -> Self {
        let mut command = Command::new(ottla_tests::tools().join("keyed.go/debug/client"));
        command.args([&cluster.broker_address(1).to_string(), &topic.name]);
        command.args([rate.to_string(), seconds.to_string()]);

        let mut process = command.stdout(Stdio::piped()).spawn().expect("it starts");
        let output = BufReader::new(process.stdout.take().expect("piped"));
        let mut load = Self { process, output };
        load.next_line();
        load
    }

    /// Returns the records per second, and the p50 and p99 in ms.
    fn finish(mut self) -> Vec<f64> {
        let line = self.next_line();
        let words = line.split_whitespace();
        words.map(|it| it.parse().expect("a number")).collect()
    }

    fn next_line(&mut self) -> String {
        let mut line = String::new();
        let bytes = self.output.read_line(&mut line).expect("text");
        assert!(bytes > 0, "the load has failed");
        line
    }
}

impl Drop for KeyedLoad {
    fn drop(&mut self) {
        _ = self.process.kill();
        _ = self.process.wait();
    }
}
