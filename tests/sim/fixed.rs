//! The worlds that every run of the tests plays: the first seeds of each kind, and those that once
//! found something.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ottla_sim::cluster::Trim;

use super::kinds;
use super::runner::{Kind, each, run_guarded, seeds};

/// The seeds that have found bugs, one per line: the kind of world, the seed, and the bug.
const FOUND: &str = include_str!("seeds.txt");

/// The kinds with the words that name them, and how many seeds of each are played.
fn kinds() -> [(&'static str, Kind, u64); 13] {
    [
        ("broker", kinds::broker(), 10),
        ("world", kinds::world(), 8),
        ("cluster", kinds::cluster(), 2),
        ("groups", kinds::groups(), 2),
        ("log", kinds::log(), 200),
        ("quorum", kinds::quorum(), 6),
        ("zookeeper", kinds::zookeeper(), 4),
        ("transactions", kinds::transactions(), 2),
        ("shares", kinds::shares(), 2),
        ("appends", kinds::appends(), 2),
        ("growth", kinds::growth(), 2),
        ("tiering", kinds::tiering(), 2),
        ("playground", kinds::playground(), 4),
    ]
}

/// True if every promise was kept in all of them.
pub fn play() -> bool {
    let kinds = kinds();
    let first = kinds
        .iter()
        .map(|(_, kind, count)| seeds(kind, 0, *count, Duration::MAX, Trim::default()));
    let failed = AtomicU64::new(first.filter(|passed| !passed).count() as u64);
    let found: Vec<&str> = FOUND.lines().collect();
    each(0..found.len() as u64, |at| {
        if !is_kept(&kinds, found[at as usize]) {
            failed.fetch_add(1, Ordering::Relaxed);
        }
    });
    failed.into_inner() == 0
}

/// Plays a line of [`FOUND`].
fn is_kept(kinds: &[(&str, Kind, u64)], line: &str) -> bool {
    let mut words = line.splitn(3, ' ');
    let name = words.next();
    let seed = words.next().and_then(|seed| seed.parse().ok());
    let kind = kinds.iter().find(|(known, ..)| Some(*known) == name);
    let (Some((_, kind, _)), Some(seed)) = (kind, seed) else {
        println!("seeds.txt: `{line}` is no kind of world, seed and sentence");
        return false;
    };

    let broken = run_guarded(kind, seed, None, Trim::default()).violations;
    match broken.first() {
        None => println!("kept: {line}"),
        Some((checker, sentence)) => println!(
            "BROKEN AGAIN: {line}\n    {checker}: {sentence}\n    repeat it: cargo xtask sim {}--seed {seed}",
            kind.option
        ),
    }
    broken.is_empty()
}
