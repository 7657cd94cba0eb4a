//! Deterministic simulation: brokers, clients, network and disks on a virtual clock, from one seed.
//!
//! Everything that happens is an event in one queue, ordered by (instant, number). Every delay and
//! every fault is drawn from the world's generator. The same seed and inputs give the same
//! [`World::trace_hash`] on every target, and a clone of a world continues exactly like the
//! original.

#![forbid(unsafe_code)]
#![warn(unreachable_pub)]

mod agenda;
mod bit_flips;
pub mod checks;
pub mod cluster;
pub mod delivery;
pub mod disk;
pub mod ensemble;
mod host;
mod network;
pub mod one_log;
pub mod quorum;
#[cfg(test)]
mod quota_tests;
mod settings;
#[cfg(test)]
mod tests;
pub mod world;

pub use disk::{Disk, SimDisk};
use disk::{DiskFile, DiskOp, Trouble};
pub use host::Host;
pub use network::Network;
pub use ottla_log::sim_disk::Losses;
pub use settings::configured;
pub use world::{ProcessId, Program, ProgramEvent, Tally, World, WorldConfig};
