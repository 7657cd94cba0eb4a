//! Three workers write files exactly once, while workers and brokers are killed and paused.
//!
//! `OTTLA_JEPSEN_SECONDS` (30) sets for how long, and `OTTLA_JEPSEN_SEED` in which order.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use ottla_base::rng::Rng;
use ottla_tests::part::Part;
use ottla_tests::peer::Kind;
use ottla_tests::peer::cluster::{Cluster, Roles};
use serde_json::json;

use crate::workers::distributed::EXACTLY_ONCE;
use crate::workers::site::{Mode, Site, lines, put, with};

const FILES: [&str; 3] = ["a", "b", "c"];
const BROKERS: [(&str, &str); 7] = [
    ("default.replication.factor", "3"),
    ("min.insync.replicas", "2"),
    ("offsets.topic.replication.factor", "3"),
    ("transaction.state.log.replication.factor", "3"),
    ("transaction.state.log.min.isr", "2"),
    ("transaction.state.log.num.partitions", "4"),
    ("group.min.session.timeout.ms", "3000"),
];

fn number(variable: &str, default: u64) -> u64 {
    std::env::var(variable).map_or(default, |number| number.parse().unwrap())
}

#[test]
#[ignore = "takes long on real servers"]
fn each_line_arrives_once() {
    let mut cluster = Cluster::start(&[Kind::Ottla; 3], Roles::Both, &BROKERS);
    cluster.until_brokers_know_each_other();
    let site = Site::new(cluster.brokers());
    let more = format!("{EXACTLY_ONCE}session.timeout.ms=4000");
    let mut workers = [(); 3].map(|()| site.worker(Kind::Ottla, Mode::Distributed, &more, &[]));
    let keys = [
        json!({}),
        json!({ "transaction.boundary": "interval" }),
        json!({ "offsets.storage.topic": "own" }),
    ];
    for (name, keys) in FILES.into_iter().zip(keys) {
        site.append(name, 0..1);
        put(&workers[0], name, &with(site.source(name), keys));
    }

    let is_over = AtomicBool::new(false);
    let (count, faults) = thread::scope(|scope| {
        let feeder = scope.spawn(|| {
            let mut count = 1;
            while !is_over.load(Ordering::Relaxed) {
                for name in &FILES {
                    site.append(name, count..count + 10);
                }
                count += 10;
                thread::sleep(Duration::from_millis(50));
            }
            count
        });
        let faults = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            strike(&mut cluster, &mut workers)
        }));
        is_over.store(true, Ordering::Relaxed);
        (feeder.join().unwrap(), faults.unwrap())
    });

    let sinks = site.worker(Kind::Ottla, Mode::Standalone, "", &[]);
    for name in FILES {
        put(&sinks, name, &site.sink(name));
        assert!(
            site.output(name, count) == lines(0..count),
            "the lines of {name} are not each there once"
        );
    }

    println!(
        "{count} lines of each file arrived once; workers killed, workers paused, brokers killed: {faults:?}"
    );
}

/// Counts the faults of each kind.
fn strike(cluster: &mut Cluster, workers: &mut [Part; 3]) -> [usize; 3] {
    let end = Instant::now() + Duration::from_secs(number("OTTLA_JEPSEN_SECONDS", 30));
    let mut rng = Rng::from_seed(number("OTTLA_JEPSEN_SEED", 1));
    let mut faults = [0; 3];
    while Instant::now() < end {
        let at = rng.below(3) as usize;
        let lasts = Duration::from_millis(rng.below(6_000));
        let kind = [0, 0, 1, 2, 2][rng.below(5) as usize];
        match kind {
            0 => workers[at].kill(),
            1 => workers[at].process().signal("-STOP"),
            _ => cluster.kill(at + 1),
        }

        thread::sleep(lasts);
        match kind {
            0 => workers[at].spawn(),
            1 => workers[at].process().signal("-CONT"),
            _ => cluster.restart(at + 1),
        }

        faults[kind] += 1;
        thread::sleep(Duration::from_millis(2_000 + rng.below(4_000)));
        assert!(
            workers.iter().all(|worker| worker.process().runs()),
            "a worker has ended"
        );
    }
    faults
}
