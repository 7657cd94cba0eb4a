//! Planted bugs: each has to be caught by a checker.
//!
//! `planted.txt` has a seed for each that shows it, so that every run of the tests catches all of
//! them within seconds. Where a change of behaviour has taken a bug out of its seed's way, [`hunt`]
//! finds another one.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::PathBuf;
use std::sync::Mutex;
use std::time::Instant;

use ottla_planted::Mutation;
use ottla_sim::cluster::Trim;

use super::runner::{Kind, each, run_guarded};

/// Every planted bug is caught by its stored seed.
pub fn check(kinds: &[Kind]) -> bool {
    let seeds = stored();
    catch(kinds, |_, name| {
        seeds.get(name).copied().into_iter().collect()
    })
    .is_some()
}

/// Every planted bug is caught by some seed from `from` on. Stores the seeds that did.
pub fn hunt(kinds: &[Kind], from: u64) -> bool {
    let stored = stored();
    let seeds = |kind: &Kind, name: &str| {
        let known = stored.get(name).copied();
        known
            .into_iter()
            .chain(from..from + kind.seeds_per_mutation)
            .collect()
    };
    let Some(caught) = catch(kinds, seeds) else {
        return false;
    };

    for (kind, mutation) in kinds
        .iter()
        .flat_map(|kind| kind.mutations.iter().map(move |it| (kind, it)))
    {
        let seed = caught[&format!("{mutation:?}")];
        if !run_guarded(kind, seed, None, Trim::default())
            .violations
            .is_empty()
        {
            println!(
                "seed {seed} fails without {mutation:?} too: cargo xtask sim {}--seed {seed}",
                kind.option
            );
            return false;
        }
    }

    let text = caught.iter().fold(String::new(), |mut text, (name, seed)| {
        let _ = writeln!(text, "{name} {seed}");
        text
    });
    std::fs::write(path(), text).expect("the sources can be written");
    true
}

fn path() -> PathBuf {
    ottla_tests::root().join("tests/sim/planted.txt")
}

/// A seed for each bug, by its name.
fn stored() -> BTreeMap<String, u64> {
    let text = std::fs::read_to_string(path()).unwrap_or_default();
    let seed = |line: &str| {
        let (name, seed) = line.split_once(' ')?;
        Some((name.to_owned(), seed.parse().ok()?))
    };
    text.lines().filter_map(seed).collect()
}

/// Plants each bug in its `seeds` until a checker speaks; the seeds that showed them, if all were
/// caught.
fn catch(
    kinds: &[Kind],
    seeds: impl Fn(&Kind, &str) -> Vec<u64> + Sync,
) -> Option<BTreeMap<String, u64>> {
    // A planted bug may make a node panic, which is reported as catching the bug.
    std::panic::set_hook(Box::new(|_| {}));
    let started = Instant::now();
    let caught = Mutex::new(BTreeMap::new());
    let all: Vec<(&Kind, Mutation)> = kinds
        .iter()
        .flat_map(|kind| kind.mutations.iter().map(move |mutation| (kind, *mutation)))
        .collect();
    each(0..all.len() as u64, |index| {
        let (kind, mutation) = all[index as usize];
        let name = format!("{mutation:?}");
        let seeds = seeds(kind, &name);
        let shown = seeds.iter().find_map(|seed| {
            let shown = run_guarded(kind, *seed, Some(mutation), Trim::default());
            Some((*seed, shown.violations.into_iter().next()?))
        });

        match shown {
            Some((seed, (checker, sentence))) => {
                let sentence: String = sentence.chars().take(100).collect();
                println!("{name:<30} seed {seed:>4}, by {checker:<22} {sentence}");
                caught.lock().expect("no thread panics").insert(name, seed);
            }
            None => println!(
                "{name:<30} NOT CAUGHT by {} seeds; `cargo xtask sim --mutations` looks further",
                seeds.len()
            ),
        }
    });

    let caught = caught.into_inner().expect("no thread panics");
    println!(
        "{} of {} planted bugs caught, {:.1} s",
        caught.len(),
        all.len(),
        started.elapsed().as_secs_f64()
    );
    (caught.len() == all.len()).then_some(caught)
}
