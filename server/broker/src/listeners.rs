//! The TCP listeners of Kafka's and ZooKeeper's protocols.

mod counts;
pub mod frames;
pub mod kafka;
pub mod zookeeper;
