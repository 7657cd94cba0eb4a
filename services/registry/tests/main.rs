//! The suites of the schema registry.

mod clients;
mod registry;
mod simulated;
