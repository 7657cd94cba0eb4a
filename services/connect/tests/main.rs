//! The suites of Connect's worker.

mod simulated;
mod workers;
