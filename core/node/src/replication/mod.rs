//! Replication between brokers (KIP-101, 227, 279, 595): the followers' fetchers, and the leaders'
//! ISR proposals.
//!
//! A shard fetches its own partitions, with one [`Fetcher`] for each broker that leads some of
//! them. So records are appended by the shard that receives them.

pub mod alter_partition;
pub(crate) mod assign_directories;
pub(crate) mod bulk;
pub(crate) mod fetcher;
pub(crate) mod pacing;
mod session;
pub mod throttle;

pub(crate) use alter_partition::{AlterPartitions, AlteredIsr, IsrAnswer, IsrProposal};
pub(crate) use assign_directories::DirectoryAssignments;
pub(crate) use fetcher::{FetchPosition, Fetcher};
pub(crate) use throttle::Throttles;

#[cfg(test)]
#[allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects
)]
mod tests;
