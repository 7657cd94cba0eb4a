//! `--tail`: a steady producer's latency while its leader has other work.

use std::thread;

use ottla_tests::peer::cluster::Cluster;
use ottla_tests::program::{command, run};

use crate::contender::pids;
use crate::cpu::Cpu;
use crate::flood::Topic;
use crate::latency::{Latencies, paced};
use crate::rounds::{Turn, alternate, print_head, print_rows};
use crate::{Options, sync_disks};

const SECONDS: u64 = 3;
const TITLES: [&str; 5] = [
    "p50 without other work",
    "p99 without other work",
    "p99 beside a flood",
    "p99 beside a reader of old data",
    "p99 beside the deletion of a topic",
];
/// A shell script that drops the segments below the folder `$0` from the page cache.
const EVICT: &str =
    r"find $0 -name '*.log' -size +1M -exec dd if={} iflag=nocache count=0 status=none \;";

pub fn measure_all(options: &Options) {
    let contenders = options.contenders();
    let mut sides = Vec::new();
    for contender in &contenders {
        let cluster = contender.three_nodes(&[]);
        sides.push(contender.side(move || {
            let (figures, cpu) = Cpu::during(&pids(&cluster), || tails(&cluster));
            Turn { figures, cpu }
        }));
    }

    let outcomes = alternate(options.number("--rounds", 5), sides);
    print_head("ms", contenders.iter().map(|it| it.name));
    print_rows(&TITLES, &outcomes);
}

fn tails(cluster: &Cluster) -> Vec<f64> {
    let steady = Topic::led_by_first(cluster.broker_address(1), 1, 3);
    let other = Topic::led_by_first(cluster.broker_address(1), 4, 1);
    let pace = || {
        paced(
            &cluster.brokers(),
            &steady.name,
            crate::latency::RATE,
            SECONDS,
        )
    };

    sync_disks();
    let quiet = pace();
    let flooded = beside(|| _ = other.flood("ms=3000"), pace);

    sync_disks();
    let data = cluster.data(1);
    run(command(&["sh", "-c", EVICT, &data.to_string_lossy()])).ok();
    let read = beside(
        || _ = other.flood("ms=3000 connections=0 consumers=1"),
        pace,
    );
    let deleted = beside(|| drop(other), pace);

    vec![
        quiet.ms(50.0),
        quiet.ms(99.0),
        flooded.ms(99.0),
        read.ms(99.0),
        deleted.ms(99.0),
    ]
}

fn beside(work: impl FnOnce() + Send, pace: impl FnOnce() -> Latencies) -> Latencies {
    thread::scope(|scope| {
        scope.spawn(work);
        pace()
    })
}
