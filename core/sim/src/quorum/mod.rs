//! Quorums of replicas from one seed: elections, replication, snapshots and voter changes, under
//! faults.
//!
//! [`World`] runs up to seven replicas of [`ottla_node::quorum::raft`] on simulated disks, each
//! with its own clock. Their network delays, drops, duplicates and reorders whole messages, which
//! are encoded at versions that both sides know. [`Scenario`] injects the faults, and [`Checkers`]
//! check the quorum's invariants. A run ends with all faults healed, and then all replicas must
//! soon agree.

mod checkers;
mod ledger;
mod network;
mod node;
mod scenario;
#[cfg(test)]
mod tests;
mod world;

pub use checkers::Checker;
pub use scenario::{Fault, Report, Scenario, run};
pub use world::World;
