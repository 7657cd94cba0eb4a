//! Three workers on three simulated nodes, under every fault that the simulator draws.
//!
//! `OTTLA_CONNECT_SEEDS=FROM..TO` plays other seeds. Every fourth runs at least once.

mod application;
mod counter;
mod ledger;
mod process;

use ottla_sim::delivery::{Report, run};

use self::application::{Promise, Workers};

fn play(seed: u64) -> Report<Promise> {
    if seed % 4 == 3 {
        run::<Workers<false>>(seed, None)
    } else {
        run::<Workers<true>>(seed, None)
    }
}

#[test]
fn nothing_is_lost_and_with_exactly_once_nothing_is_repeated() {
    let range = std::env::var("OTTLA_CONNECT_SEEDS").unwrap_or_else(|_| "2..4".to_owned());
    let (from, to) = range.split_once("..").expect("FROM..TO");
    let seeds = from.parse().unwrap()..to.parse::<u64>().unwrap();
    let mut failed = Vec::new();
    for seed in seeds.clone() {
        let Report {
            hash,
            checks,
            journal,
            faults,
            ..
        } = play(seed);
        println!("seed {seed}: {hash:016x} {faults:?}");

        if !checks.violations.is_empty() {
            if seeds.end - seeds.start == 1 {
                for line in &journal {
                    println!("{line}");
                }
            }
            println!("seed {seed} has failed: {:#?}", checks.violations);
            failed.push(seed);
        }
    }

    assert!(
        failed.is_empty(),
        "these seeds have failed, and alone each prints its journal: {failed:?}"
    );
}
