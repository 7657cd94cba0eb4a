//! Three real nodes, each a controller and a broker, with a network of its own each: killed,
//! stopped, hung, restarted one after the other, cut off in both directions or one, all under load.
//! Idempotent producers write numbers at acks=all and consumers read along; the whole history is
//! checked. Beside them Java's clients copy a topic exactly once.
//!
//! `OTTLA_JEPSEN_SECONDS` (25) sets for how long there are faults, `OTTLA_JEPSEN_SEED` which.
//! `OTTLA_JEPSEN_TIMEOUT_MS` is the time-out of transactions.

mod clients;
mod history;
mod nemesis;

use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use ottla_base::rng::Rng;
use ottla_tests::peer::Kind::{Kafka, Ottla};
use ottla_tests::peer::cluster::{Cluster, Roles};
use ottla_tests::program::{Dialogue, java};

use self::clients::Shared;
use self::nemesis::Nemesis;

const TOPIC: &str = "jepsen";
const PARTITIONS: i32 = 3;
/// The producers per partition.
const PRODUCERS: u64 = 2;
const SECONDS: u64 = 25;
/// A sixth of a producer's default, so that faults outlast it and transactions are aborted.
const TIMEOUT_MS: u64 = 10_000;
const CONFIG: &[(&str, &str)] = &[
    ("default.replication.factor", "3"),
    ("min.insync.replicas", "2"),
    ("offsets.topic.replication.factor", "3"),
    ("transaction.state.log.replication.factor", "3"),
    ("transaction.state.log.min.isr", "2"),
    ("transaction.state.log.num.partitions", "4"),
];

/// A process has one set of network namespaces.
static NETWORK: Mutex<()> = Mutex::new(());

fn from_environment(name: &str) -> Option<u64> {
    std::env::var(name)
        .ok()
        .map(|value| value.parse().expect("a number"))
}

/// The time as records have it, so that a fault can be found in the logs.
fn now() -> Duration {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
}

/// Does faults to the cluster, and looks between two of them whether to go on.
fn torment(cluster: &mut Cluster, between: impl Fn()) {
    let seconds = from_environment("OTTLA_JEPSEN_SECONDS").unwrap_or(SECONDS);
    let seed = from_environment("OTTLA_JEPSEN_SEED").unwrap_or(now().as_secs());
    println!("seed {seed}: {seconds} s of faults");
    if cluster.network().is_none() {
        println!("no network namespaces here: links are not cut");
    }

    let mut nemesis = Nemesis::new(Rng::from_seed(seed));
    let began = Instant::now();
    while began.elapsed() < Duration::from_secs(seconds) {
        nemesis.act(cluster);
        between();
    }
    println!("everything heals; faults: {:?}", nemesis.tally());
    cluster.until_in_sync(TOPIC);
}

/// Java's clients feed a topic and copy it in transactions.
struct Copiers(Dialogue);

impl Copiers {
    fn start(cluster: &mut Cluster, batches_in_flight: &str) -> Self {
        let [from, to] = ["numbers", "copies"];
        for topic in [from, to] {
            cluster.until_created(topic, &PARTITIONS.to_string());
        }
        let timeout_ms = from_environment("OTTLA_JEPSEN_TIMEOUT_MS")
            .unwrap_or(TIMEOUT_MS)
            .to_string();
        let arguments = [&cluster.brokers(), from, to, &timeout_ms, batches_in_flight];
        let mut load = Dialogue::start(java("tests/broker/jepsen/ExactlyOnce.java", &arguments));
        assert_eq!(load.ask("start"), "flowing");
        Self(load)
    }

    fn judge(mut self) {
        let verdict = self.0.ask("end");
        println!("{verdict}");
        assert!(
            verdict.starts_with("0 lost, 0 doubled, 0 seen after"),
            "{verdict}"
        );
    }
}

/// One of the nodes is Apache Kafka: coordinators and leaders pass between the two.
#[test]
#[ignore = "needs Java"]
fn transactions_copy_exactly_once_under_faults() {
    let _alone = NETWORK.lock();
    let mut cluster = Cluster::start_apart(&[Ottla, Ottla, Kafka], Roles::Both, CONFIG);
    cluster.until_created(TOPIC, &PARTITIONS.to_string());
    // After a restart Apache Kafka knows only a producer's last batch, and takes others twice.
    let copiers = Copiers::start(&mut cluster, "1");
    torment(&mut cluster, || {});
    copiers.judge();
}

#[test]
#[ignore = "needs Java"]
fn nothing_is_lost_doubled_or_out_of_order_under_faults() {
    let _alone = NETWORK.lock();
    let mut cluster = Cluster::start_apart(&[Ottla; 3], Roles::Both, CONFIG);
    cluster.until_created(TOPIC, &PARTITIONS.to_string());
    cluster.until_in_sync(TOPIC);
    let copiers = Copiers::start(&mut cluster, "5");
    let shared = Arc::new(Shared::new(
        (1..=3).map(|id| cluster.broker_address(id)).collect(),
    ));
    let producers: Vec<_> = (0..PARTITIONS)
        .flat_map(|partition| (0..PRODUCERS).map(move |number| (partition, number)))
        .map(|(partition, number)| {
            let shared = Arc::clone(&shared);
            (
                partition,
                thread::spawn(move || clients::produce(&shared, partition, number)),
            )
        })
        .collect();

    let consumers: Vec<_> = (0..PARTITIONS)
        .map(|partition| {
            let shared = Arc::clone(&shared);
            (
                partition,
                thread::spawn(move || clients::consume(&shared, partition)),
            )
        })
        .collect();
    torment(&mut cluster, || shared.assert_nobody_gave_up());

    // Whatever was sent is to be acknowledged now.
    shared.end();
    copiers.judge();
    let written: Vec<_> = producers
        .into_iter()
        .map(|(partition, one)| (partition, one.join().expect("a producer")))
        .collect();
    let read: Vec<_> = consumers
        .into_iter()
        .map(|(partition, one)| (partition, one.join().expect("a consumer")))
        .collect();

    for partition in 0..PARTITIONS {
        let log = clients::read_all(&shared, partition);
        let of = |writer: &&(i32, history::Written)| writer.0 == partition;
        let writers: Vec<_> = written
            .iter()
            .filter(of)
            .map(|(_, written)| written)
            .collect();
        let readers: Vec<_> = read
            .iter()
            .filter(|(of, _)| *of == partition)
            .map(|(_, read)| read)
            .collect();
        history::check(partition, &log, &writers, &readers);
        println!(
            "partition {partition}: {} records, all as they were acknowledged and read",
            log.len()
        );
    }

    cluster.until_in_sync(TOPIC);
    (1..=3).for_each(|id| _ = cluster.stop(id));
    for partition in 0..PARTITIONS {
        let log = |id: usize| {
            let path = format!("{TOPIC}-{partition}/00000000000000000000.log");
            std::fs::read(cluster.data(id).join(path)).expect("a log")
        };
        assert!(
            log(1) == log(2) && log(2) == log(3),
            "partition {partition}: the replicas differ"
        );
    }
}
