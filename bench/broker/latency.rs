//! `--latency`: how long records wait for three replicas of one partition, at a steady rate.

mod plot;

use std::process::Command;

use ottla_tests::peer::cluster::Cluster;

use crate::contender::pids;
use crate::cpu::Cpu;
use crate::flood::Topic;
use crate::limit::{self, LimitReplicas};
use crate::rounds::{Turn, alternate, print_head, print_rows};
use crate::{Options, RECORD_BYTES, load_program, numbers, sync_disks};

pub const RATE: u64 = 20_000;
const PERCENTILES: [f64; 9] = [50.0, 75.0, 90.0, 95.0, 99.0, 99.5, 99.9, 99.95, 99.99];

/// Milliseconds at each of [`PERCENTILES`].
type Curve = [f64; PERCENTILES.len()];

/// The microseconds that each record of a load has waited, in ascending order.
#[derive(Debug)]
pub struct Latencies(Vec<f64>);

/// Prints the percentiles of each broker and of the limit with syncs, and draws their medians.
pub fn measure_all(options: &Options) {
    let seconds = options.number("--seconds", 40);
    let rate = options.number("--rate", RATE);
    let contenders = options.contenders_among(&["ottla", "none", "kafka"]);
    let mut sides = Vec::new();
    for contender in &contenders {
        let cluster = contender.three_nodes(&[]);
        sides.push(contender.side(move || turn(&cluster, rate, seconds)));
    }
    sides.push(limit::side(move || turn_of_limit(rate, seconds)));
    let outcomes = alternate(options.number("--rounds", 5), sides);

    let titles = PERCENTILES.map(|percentile| format!("p{percentile}"));
    let head = format!("ms at {rate} records/s");
    print_head(&head, outcomes.iter().map(|it| it.name));
    print_rows(&titles.each_ref().map(String::as_str), &outcomes);

    let mut curves = Vec::new();
    for outcome in &outcomes {
        let curve: Curve = std::array::from_fn(|figure| outcome.median(figure));
        curves.push((outcome.name, curve));
    }
    crate::save_picture("latency.svg", &plot::draw(&curves));
}

fn turn(cluster: &Cluster, rate: u64, seconds: u64) -> Turn {
    let topic = Topic::led_by_first(cluster.broker_address(1), 1, 3);
    sync_disks();
    let load = || paced(&cluster.brokers(), &topic.name, rate, seconds);
    let (latencies, cpu) = Cpu::during(&pids(cluster), load);
    let figures = latencies.curve().into();
    Turn { figures, cpu }
}

fn turn_of_limit(rate: u64, seconds: u64) -> Turn {
    let replicas = LimitReplicas::start("sync=");
    sync_disks();
    let settings = format!("rate={rate} seconds={seconds} partitions=1 consumers=0");
    let (latencies, cpu) = Cpu::during(&replicas.pids(), || replicas.load(&settings));
    let figures = latencies.curve().into();
    Turn { figures, cpu }
}

/// Sends `rate` records a second to a topic.
pub fn paced(brokers: &str, topic: &str, rate: u64, seconds: u64) -> Latencies {
    let mut load = Command::new(load_program("paced"));
    load.args([brokers, topic]);
    load.args([rate, seconds, RECORD_BYTES].map(|number| number.to_string()));
    Latencies::printed_by(load)
}

impl Latencies {
    pub fn printed_by(load: Command) -> Self {
        let mut all = numbers(load);
        all.sort_by(f64::total_cmp);
        Self(all)
    }

    pub fn ms(&self, percentile: f64) -> f64 {
        let index = self.0.len() as f64 * percentile / 100.0;
        self.0[index as usize] / 1e3
    }

    pub fn records(&self) -> usize {
        self.0.len()
    }

    fn curve(&self) -> Curve {
        PERCENTILES.map(|percentile| self.ms(percentile))
    }
}
