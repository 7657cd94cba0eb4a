//! The suites of Streams.

mod applications;
mod faults;
mod topologies;
mod topology_test;
