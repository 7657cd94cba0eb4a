//! Three instances on three simulated nodes, under every fault that the simulator draws.
//!
//! `OTTLA_STREAMS_SEEDS=FROM..TO` plays other seeds. Every fourth seed runs at least once.

mod application;
mod process;
mod warm_up;

use std::collections::BTreeMap;

use ottla_sim::delivery::{Report, run};

use self::application::{Instances, Promise};

fn play(seed: u64) -> Report<Promise> {
    if seed % 4 == 3 { run::<Instances<false>>(seed, None) } else { run::<Instances<true>>(seed, None) }
}

#[test]
fn the_output_is_that_of_an_undisturbed_run() {
    let range = std::env::var("OTTLA_STREAMS_SEEDS").unwrap_or_else(|_| "2..4".to_owned());
    let (from, to) = range.split_once("..").expect("FROM..TO");
    let (mut faults, mut checked) = (BTreeMap::new(), BTreeMap::new());
    for seed in from.parse().unwrap()..to.parse().unwrap() {
        let report = play(seed);
        let violations = report.checks.violations;
        assert!(violations.is_empty(), "{}\nseed {seed}: {violations:#?}", report.journal.join("\n"));
        println!("seed {seed}: {:016x}", report.hash);
        report.faults.into_iter().for_each(|(fault, count)| *faults.entry(fault).or_insert(0) += count);
        report.checks.exercised.into_iter().for_each(|(it, count)| *checked.entry(it).or_insert(0) += count);
    }
    println!("faults: {faults:?}\nchecked: {checked:?}");
    assert!(checked.contains_key(&Promise::SameOutput) || checked.contains_key(&Promise::NothingLost));
}
