//! The suites of the connectors in the box.

mod databases;
mod mirror;
