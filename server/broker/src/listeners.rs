//! The TCP listeners of Kafka's and ZooKeeper's protocols.

pub mod frames;
pub mod kafka;
pub mod zookeeper;
