//! Ottla beside Apache Kafka in one run. Each benchmark prints a table for `docs/measured.md`, and
//! `cargo xtask --help` lists them.

mod client;
mod cluster;
mod contender;
mod cpu;
mod failover;
mod flood;
mod instructions;
mod java_clients;
mod latency;
mod limit;
mod load;
mod rounds;
mod saturate;
mod streams;
mod tail;
mod unbatched;

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use ottla_tests::peer::Kind;
use ottla_tests::program::{command, run};

use crate::contender::Contender;

const RECORD_BYTES: u64 = 1000;
/// The size of compressed and of unbatched records.
const SMALL_BYTES: u64 = 100;
const PARTITIONS: i32 = 4;
/// The usual replication settings for three nodes.
const REPLICATION: &[(&str, &str)] = &[
    ("default.replication.factor", "3"),
    ("min.insync.replicas", "2"),
    ("offsets.topic.replication.factor", "3"),
];

/// The sides of the benchmarks that show the cost of syncs.
const ALL_SIDES: &[&str] = &["ottla", "none", "kafka", "flush", "limit"];

/// The command line.
#[derive(Debug)]
pub struct Options(Vec<String>);

fn main() {
    let options = &Options(std::env::args().skip(1).collect());
    let rounds = |default| options.number("--rounds", default);
    let records = |default| options.number("--records", default);
    let only = options.value("--only");

    if options.has("--cluster") {
        cluster::measure_all(options);
    } else if options.has("--instructions") {
        instructions::measure_all(options);
    } else if options.has("--latency") {
        latency::measure_all(options);
    } else if options.has("--limit") {
        limit::measure_all(options);
    } else if options.has("--saturate") {
        saturate::measure_all(options);
    } else if options.has("--tail") {
        tail::measure_all(options);
    } else if options.has("--failover") {
        failover::measure(rounds(10), only, &options.kinds());
    } else if options.has("--client") {
        client::measure_all(rounds(3), records(1_000_000));
    } else if options.has("--streams") && only == Some("stores") {
        streams::measure_stores(records(4_000_000));
    } else if options.has("--streams") {
        streams::measure_all(rounds(3), records(4_000_000), &options.kinds());
    } else {
        java_clients::measure_all(options);
    }
}

impl Options {
    fn has(&self, option: &str) -> bool {
        self.0.iter().any(|word| word == option)
    }

    /// Returns the words between each `option` and the next option.
    fn values(&self, option: &str) -> Vec<&str> {
        let groups = self.0.chunk_by(|_, next| !next.starts_with("--"));
        let own = groups.filter(|group| group[0] == option);
        own.flat_map(|group| &group[1..])
            .map(String::as_str)
            .collect()
    }

    fn value(&self, option: &str) -> Option<&str> {
        self.values(option).pop()
    }

    fn number(&self, option: &str, default: u64) -> u64 {
        let value = self.value(option);
        value.map_or(default, |it| it.parse().expect("a number"))
    }

    /// Tells whether a row is to be measured: `--only` names parts of titles.
    fn selects(&self, title: &str) -> bool {
        let parts = self.values("--only");
        parts.is_empty() || parts.iter().any(|part| title.contains(part))
    }

    fn overrides(&self) -> Vec<(&str, &str)> {
        let settings = self.values("--override").into_iter();
        let settings = settings.map(|it| it.split_once('=').expect("KEY=VALUE"));
        settings.collect()
    }

    fn kinds(&self) -> Vec<Kind> {
        if self.has("--ottla-only") {
            vec![Kind::Ottla]
        } else if self.has("--kafka-only") {
            vec![Kind::Kafka]
        } else {
            vec![Kind::Ottla, Kind::Kafka]
        }
    }

    /// Returns the words of `--sides`, or else the `usual` ones of the wanted kinds.
    fn sides<'a>(&'a self, usual: &[&'a str]) -> Vec<&'a str> {
        let mut sides = self.values("--sides");
        if sides.is_empty() {
            let is_wanted = |word: &&str| {
                Contender::named(word).is_none_or(|it| self.kinds().contains(&it.kind))
            };
            sides.extend(usual.iter().copied().filter(is_wanted));
        }
        sides
    }

    /// Returns the brokers to compare, by default both without syncs.
    fn contenders(&self) -> Vec<Contender> {
        self.contenders_among(&["none", "kafka"])
    }

    fn contenders_among(&self, usual: &[&str]) -> Vec<Contender> {
        let before = self.value("--before").or(self.value("--beside"));
        let before = before.map(|path| fs::canonicalize(path).expect("an earlier binary"));
        let named = self.sides(usual).into_iter().filter_map(Contender::named);
        named.chain(before.map(Contender::before)).collect()
    }
}

/// Returns the path of an optimised program that `cargo xtask bench` has built.
fn load_program(name: &str) -> PathBuf {
    let own = std::env::current_exe().expect("this program");
    let target = own.ancestors().nth(2).expect("it is in target/debug");
    target.join(format!("release/load-{name}"))
}

/// Runs a load, and returns the numbers that it prints.
fn numbers(mut load: Command) -> Vec<f64> {
    let output = load.stderr(Stdio::inherit()).output().expect("it starts");
    assert!(output.status.success(), "{load:?} has failed");
    let printed = String::from_utf8_lossy(&output.stdout);
    let words = printed.split_whitespace();
    words.map(|it| it.parse().expect("a number")).collect()
}

/// Waits until the disks have what earlier loads have written.
fn sync_disks() {
    run(command(&["sync"])).ok();
}

fn save_picture(name: &str, svg: &str) {
    let path = ottla_tests::root().join("target").join(name);
    fs::write(&path, svg).expect("the target folder can be written");
    println!("\nThe picture is {}.", path.display());
}
