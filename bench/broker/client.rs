//! `--client`: ottla-kafka beside librdkafka, against one Ottla node.
//!
//! Both programs do the same work: an idempotent producer that looks at the outcome of every
//! record, and a consumer that looks at every value. Each has its own defaults, but for the two
//! settings of `librdkafka.c` that keep its consumer from idling.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use ottla_tests::peer::{Kind, Peer};
use ottla_tests::program::{command, run};
use ottla_tests::proxy::Proxy;
use ottla_tests::wire::create_topic;

use crate::PARTITIONS;
use crate::rounds::median;

const ROUND_TRIP: Duration = Duration::from_millis(50);
const RECORD_BYTES: [u64; 2] = [100, 1000];
const MODES: [&str; 2] = ["produce", "consume"];

/// `records` are of 1000 bytes; there are five times as many small ones, and half over the proxy.
pub fn measure_all(rounds: u64, records: u64) {
    let programs = [librdkafka(), crate::load_program("client")];
    let version = run(command(&[&programs[0].display().to_string()])).ok();
    let mut table = format!(
        "\n| | librdkafka {} | ottla-kafka | ratio |\n|---|--:|--:|--:|\n",
        version.trim()
    );

    for (is_delayed, bytes) in [false, true]
        .into_iter()
        .flat_map(|delayed| RECORD_BYTES.map(|bytes| (delayed, bytes)))
    {
        let count = records * if bytes < 1000 { 5 } else { 1 } / if is_delayed { 2 } else { 1 };
        let mut rates = [Vec::new(), Vec::new()];
        for round in 0..rounds {
            // They take turns at going first.
            for side in [round % 2, (round + 1) % 2].map(|side| side as usize) {
                rates[side].push(measure(&programs[side], is_delayed, count, bytes));
            }
        }

        for (index, mode) in MODES.into_iter().enumerate() {
            let [theirs, ours] = rates
                .each_ref()
                .map(|rates| median(rates.iter().map(|rate| rate[index]).collect()));
            let unit = if is_delayed {
                "per second over 50 ms"
            } else {
                "per CPU-second"
            };
            table += &format!(
                "| {mode} {bytes} B, records {unit} | {theirs:.0} | {ours:.0} | {:.2} |\n",
                ours / theirs
            );
        }
    }
    print!("{table}");
}

/// The rates of producing and of consuming, from a program's start to its end.
fn measure(program: &Path, is_delayed: bool, count: u64, bytes: u64) -> [f64; 2] {
    let (servers, peer) = if is_delayed {
        let (proxy, peer) = Proxy::with_peer(Kind::Ottla, ROUND_TRIP, &[]);
        (proxy.bootstrap(), peer)
    } else {
        let peer = Peer::start(Kind::Ottla, &[]);
        (peer.bootstrap(), peer)
    };
    create_topic(peer.address(), "bench", PARTITIONS);
    MODES.map(|mode| {
        let started = Instant::now();
        let cpu_before = cpu_of_children();
        let mut program = command(&[&program.display().to_string(), mode, &servers, "bench"]);
        program.args([PARTITIONS as u64, count, bytes].map(|number| number.to_string()));
        let shown = format!("{program:?}");
        assert_eq!(
            run(program).ok().trim(),
            (count * bytes).to_string(),
            "{shown}"
        );

        let wall = started.elapsed();
        let cpu = cpu_of_children() - cpu_before;
        println!("{shown}: {wall:.2?}, {cpu:.2?} of CPU");
        count as f64 / if is_delayed { wall } else { cpu }.as_secs_f64()
    })
}

/// User and system time of the children that have ended. The broker has not.
fn cpu_of_children() -> Duration {
    let stat = std::fs::read_to_string("/proc/self/stat").expect("Linux");
    let fields = stat.rsplit(')').next().expect("fields").split_whitespace();
    let ticks: u64 = fields
        .skip(13)
        .take(2)
        .map(|field| field.parse::<u64>().expect("ticks"))
        .sum();
    Duration::from_millis(ticks * 10)
}

fn librdkafka() -> PathBuf {
    let program = crate::load_program("librdkafka");
    let line = [
        "cc",
        "-std=gnu23",
        "-O2",
        "-Wall",
        "-Werror",
        "bench/loads/librdkafka.c",
        "-lrdkafka",
        "-o",
    ];
    let mut compiler = command(&line);
    compiler.arg(&program);

    let compiled = run(compiler);
    assert_eq!(
        compiled.code,
        Some(0),
        "it needs librdkafka's headers (Debian: librdkafka-dev)\n{}",
        compiled.err
    );
    program
}
