//! SQL's server and tools through the binary, against the brokers of `OTTLA_TEST_PEERS`.
//!
//! The tests of `deep` need Java, or take as long as `OTTLA_JEPSEN_SECONDS` says.

mod deep;
mod formats;
mod language;
mod panics;
mod postgres;
mod rest;
mod rights;
mod running;
mod scans;
mod servers;
mod site;
mod tools;
