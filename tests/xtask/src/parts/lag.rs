//! The suite of lag and of the console's server.

use crate::phase::Given;
use crate::phases::{live_tests, suites};
use crate::shell::Outcome;
use crate::tools;

/// The tests wait for rounds, and hardly compute.
const THREADS: &str = "--test-threads=10";

pub fn gate(given: &Given) -> Outcome {
    tools::debian(&[("curl", "curl")])?;
    suites(&["lag"], given, |test| {
        test.args(["--", "--skip", "deep::", THREADS]);
    })
}

pub fn deep(given: &Given) -> Outcome {
    tools::kafka()?;
    tools::debian(&[("curl", "curl"), ("Burrow", "burrow")])?;
    live_tests(&["lag"], &["--test-threads=4"], given)
}
