//! Three instances on three simulated nodes, under every fault that the simulator draws.
//!
//! `OTTLA_STREAMS_SEEDS=FROM..TO` plays other seeds, on all cores. With `--profile sim` one takes
//! about 0.3 CPU-seconds. Every fourth seed runs at least once.

mod application;
mod process;
mod retractions;
mod warm_up;

use std::collections::BTreeMap;
use std::panic::catch_unwind;
use std::sync::Mutex;
use std::sync::mpsc::channel;
use std::thread;

use ottla_sim::delivery::{Report, run};

use self::application::{Instances, Promise};

#[test]
fn the_output_is_that_of_an_undisturbed_run() {
    let range = std::env::var("OTTLA_STREAMS_SEEDS").unwrap_or_else(|_| "2..4".to_owned());
    let (from, to) = range.split_once("..").expect("FROM..TO");
    play_all((from.parse().unwrap()..to.parse().unwrap()).collect());
}

/// 663: a follower came back to a repartition topic that was purged up to the middle of a batch.
/// 1760: a coordinator that had hung let a member join again, and told it old offsets.
/// 2235: an instance that had stood still wrote old counts over its successor's.
/// 1798253795: a commit waited for a heartbeat, and the heartbeat of a new join for the commit.
/// 1798258122: the checker blamed a close for its time-out while the only in-sync replica hung.
/// 1798431760: a task came back, and a late answer about its old position reset the new one.
#[test]
#[ignore = "further seeds, which the phase `slow` plays"]
fn seeds_that_once_found_something() {
    play_all(vec![
        663,
        1760,
        2235,
        1_798_253_795,
        1_798_258_122,
        1_798_431_760,
    ]);
}

/// Goes on after a seed that fails, and names all such at the end.
fn play_all(seeds: Vec<u64>) {
    let mut faults = BTreeMap::new();
    let mut checked = BTreeMap::new();
    let mut failed = Vec::new();
    let shows_journal = seeds.len() == 1;
    on_all_cores(seeds, |seed, report| {
        let Some(Report {
            hash,
            checks,
            journal,
            faults: drawn,
            ..
        }) = report
        else {
            println!("seed {seed} has panicked");
            return failed.push(seed);
        };

        if checks.violations.is_empty() {
            println!("seed {seed}: {hash:016x}");
        } else {
            if shows_journal {
                for line in &journal {
                    println!("{line}");
                }
            }
            println!("seed {seed} has failed: {:#?}", checks.violations);
            failed.push(seed);
        }

        drawn
            .into_iter()
            .for_each(|(fault, count)| *faults.entry(fault).or_insert(0) += count);
        checks
            .exercised
            .into_iter()
            .for_each(|(it, count)| *checked.entry(it).or_insert(0) += count);
    });

    println!("faults: {faults:?}\nchecked: {checked:?}");
    failed.sort_unstable();
    assert!(
        failed.is_empty(),
        "these seeds have failed, and alone each prints its journal: {failed:?}"
    );
    assert!(
        checked.contains_key(&Promise::SameOutput) || checked.contains_key(&Promise::NothingLost)
    );
}

/// A seed that panics has no report.
fn on_all_cores(seeds: Vec<u64>, mut take: impl FnMut(u64, Option<Report<Promise>>)) {
    let seeds = Mutex::new(seeds.into_iter());
    let (sender, reports) = channel();
    let next = || seeds.lock().unwrap().next();
    thread::scope(|scope| {
        for sender in vec![sender; thread::available_parallelism().map_or(1, usize::from)] {
            scope.spawn(move || {
                while let Some(seed) = next() {
                    sender
                        .send((seed, catch_unwind(|| play(seed)).ok()))
                        .unwrap();
                }
            });
        }

        reports
            .into_iter()
            .for_each(|(seed, report)| take(seed, report));
    });
}

fn play(seed: u64) -> Report<Promise> {
    if seed % 4 == 3 {
        run::<Instances<false>>(seed, None)
    } else {
        run::<Instances<true>>(seed, None)
    }
}
