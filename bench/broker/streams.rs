//! Three stream applications in Java with RocksDB and in Rust, on one broker and the same records.

use std::cell::Cell;
use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};
use std::time::{Instant, SystemTime};

use ottla_base::rng::Rng;
use ottla_record::{BatchBuilder, BatchOptions, Compressors};
use ottla_tests::load::Client;
use ottla_tests::peer::configured::Folder;
use ottla_tests::peer::{Kind, Peer};
use ottla_tests::program::{class_path, command, run};

use crate::PARTITIONS;
use crate::cpu::{Cpu, memory_kb};
use crate::rounds::{Side, Turn, alternate, print_head, print_rows};

const WORDS: u64 = 50_000;
const USERS: u64 = 100_000;
const BATCH: u64 = 1_000;
/// The sizes of two stores whose costs are compared.
const STORE_KEYS: [u64; 2] = [200_000, 10_000_000];
const TITLES: [&str; 7] = [
    "word count: words per CPU-second",
    "its peak resident memory, MB",
    "windowed sum: records per CPU-second",
    "its peak resident memory, MB",
    "stream-table join: records per CPU-second",
    "its peak resident memory, MB",
    "a table is restored, records/s",
];

pub fn measure_all(rounds: u64, records: u64, kinds: &[Kind]) {
    let peer = start_broker();
    let mut rng = Rng::from_seed(1);
    let classes = Folder::create();

    // As in a language, the rank of a word says how rare it is.
    let mut word = || {
        format!(
            "word{:.0}",
            (WORDS as f64).powf(rng.below(1 << 20) as f64 / f64::from(1 << 20))
        )
    };
    fill(&peer, "lines", records / 10, |at| {
        (at, [(); 10].map(|()| word()).join(" "))
    });
    fill(&peer, "profiles", USERS, |at| (at, format!("{at:0100}")));
    fill(&peer, "amounts", records, |at| {
        (rng.below(USERS / PARTITIONS as u64), (at % 100).to_string())
    });
    run(command(&[
        "javac",
        "-proc:none",
        "-cp",
        &class_path(),
        "-d",
        &classes.path(""),
        "bench/loads/Application.java",
    ]))
    .ok();

    let turns = Cell::new(0);
    let turn = |kind| {
        let runs = turns.replace(turns.get() + 1);
        let mut rng = Rng::from_seed(2);
        let changelog = format!("restore{runs}-table-changelog");
        fill(&peer, &changelog, records / 2, |at| {
            (rng.below(records / 16), format!("{at:0100}"))
        });

        let [count, sum, join, restore] = ["count", "sum", "join", "restore"].map(|name| {
            let mut program = application(kind, &classes);
            let state = Folder::create();
            program.args([
                name,
                &format!("{name}{runs}"),
                &peer.bootstrap(),
                &state.path(""),
                &records.to_string(),
            ]);
            between_two_lines(program)
        });

        // The first half of the records warms up.
        let half = (records / 2) as f64;
        let figures = vec![
            half / count.cpu,
            count.peak_mb,
            half / sum.cpu,
            sum.peak_mb,
            half / join.cpu,
            join.peak_mb,
            half / restore.seconds,
        ];
        let cpu = Cpu::default();
        Turn { figures, cpu }
    };

    // Each turn starts its own applications, so none can be warmed beforehand.
    let side = |&kind| Side {
        name: if kind == Kind::Kafka { "Java" } else { "Rust" },
        is_jvm: false,
        turn: Box::new(move || turn(kind)),
    };
    let outcomes = alternate(rounds, kinds.iter().map(side).collect());
    print_head("", outcomes.iter().map(|it| it.name));
    print_rows(&TITLES, &outcomes);
    if kinds.contains(&Kind::Ottla) {
        compare_stores(&peer, records);
    }
}

/// Measures only the cost of a large store, which needs no Java.
pub fn measure_stores(records: u64) {
    compare_stores(&start_broker(), records);
}

fn start_broker() -> Peer {
    Peer::start(
        Kind::Ottla,
        &[
            ("num.partitions", &PARTITIONS.to_string()),
            ("group.streams.initial.rebalance.delay.ms", "0"),
            ("group.streams.min.heartbeat.interval.ms", "500"),
            ("group.streams.heartbeat.interval.ms", "500"),
        ],
    )
}

fn compare_stores(peer: &Peer, records: u64) {
    let [few, many] = STORE_KEYS.map(|keys| cpu_per_record(peer, keys, records.max(2 * keys)));
    let [few_keys, many_keys] = STORE_KEYS;
    println!(
        "a count over {many_keys} keys takes {:.2} times the CPU per record of {few_keys}",
        many / few
    );
}

/// Counts by key in Rust. The first half of the records fills the store, and the rest is measured.
fn cpu_per_record(peer: &Peer, keys: u64, records: u64) -> f64 {
    let topic = format!("keys{keys}");
    let mut rng = Rng::from_seed(3);
    let own_keys = keys / PARTITIONS as u64;
    fill(peer, &topic, records, |at| {
        (
            if at < own_keys {
                at
            } else {
                rng.below(own_keys)
            },
            String::new(),
        )
    });

    let mut program = Command::new(crate::load_program("streams"));
    let state = Folder::create();
    program.args([
        &topic,
        &topic,
        &peer.bootstrap(),
        &state.path(""),
        &records.to_string(),
    ]);
    between_two_lines(program).cpu / (records / 2) as f64
}

/// Writes records whose keys are numbered within their partition. 1,000 of a partition span 100 ms.
fn fill(peer: &Peer, topic: &str, count: u64, mut record: impl FnMut(u64) -> (u64, String)) {
    let mut client = Client::new(peer.address());
    client.create_topic(topic, PARTITIONS, &[]);
    // Profiles are older than the records that are joined with them.
    let age = if topic == "profiles" { 7_200 } else { 3_600 };
    let began = (SystemTime::UNIX_EPOCH.elapsed().expect("a clock").as_secs() - age) * 1_000;
    for first in (0..count.div_ceil(PARTITIONS as u64)).step_by(BATCH as usize) {
        for partition in 0..PARTITIONS {
            let mut batch = BatchBuilder::new(BatchOptions::default());
            for at in first..first + BATCH {
                let (key, value) = record(at);
                let key = format!("user-{partition}-{key}");
                batch.append(
                    (began + at / 10) as i64,
                    Some(key.as_bytes()),
                    Some(value.as_bytes()),
                    &[],
                );
            }
            client.produce(topic, partition, &batch.build(&Compressors::default()));
        }
    }
}

fn application(kind: Kind, classes: &Folder) -> Command {
    let jars = format!("{}:{}", classes.path(""), class_path());
    match kind {
        Kind::Ottla => Command::new(crate::load_program("streams")),
        Kind::Kafka => command(&[
            "java",
            "-Xmx1g",
            "-Dlog4j2.configurationFile=tests/fixtures/peers/log4j2.properties",
            "-cp",
            &jars,
            "Application",
        ]),
    }
}

struct Spent {
    cpu: f64,
    seconds: f64,
    peak_mb: f64,
}

/// An application prints a line before the work that counts, and one after it.
fn between_two_lines(mut program: Command) -> Spent {
    let mut child = program
        .stdout(Stdio::piped())
        .spawn()
        .expect("the application is built");
    let mut lines = BufReader::new(child.stdout.take().expect("piped")).lines();
    let [before, after] = [(); 2].map(|()| {
        lines.next().expect("the application runs").expect("a line");
        (Cpu::of(&[child.id()]).working, Instant::now())
    });
    let peak_mb = memory_kb(child.id(), "VmHWM:") as f64 / 1e3;
    child.kill().expect("it runs");
    child.wait().expect("it ends");
    Spent {
        cpu: after.0 - before.0,
        seconds: (after.1 - before.1).as_secs_f64(),
        peak_mb,
    }
}
