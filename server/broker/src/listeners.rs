//! The TCP listeners of Kafka's and ZooKeeper's protocols.

mod counts;
pub(crate) mod frames;
pub mod kafka;
mod waiting;
pub mod zookeeper;
