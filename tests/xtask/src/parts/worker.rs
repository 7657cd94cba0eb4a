//! The suites of Connect's workers.

mod bench;

pub use self::bench::bench;
use crate::phase::Given;
use crate::phases::{live, suites};
use crate::shell::Outcome;
use crate::tools;

const SIMULATED_SEEDS: u64 = 40;

pub fn gate(given: &Given) -> Outcome {
    suites(&["workers"], given, |test| _ = test.args(["--", "--skip", "java::", "--skip", "kills::"]))
}

pub fn deep(given: &Given) -> Outcome {
    tools::kafka()?;
    live(&["workers"], given)?;
    suites(&["workers_simulated"], given, |test| {
        test.env("OTTLA_CONNECT_SEEDS", format!("{}..{}", given.seed, given.seed + SIMULATED_SEEDS));
    })
}

/// Asks Java's worker for its answers to the script of REST calls.
pub fn record(given: &Given) -> Outcome {
    suites(&["workers"], given, |test| _ = test.env("OTTLA_TEST_KAFKA", "record").args(["--", "script::"]))
}
