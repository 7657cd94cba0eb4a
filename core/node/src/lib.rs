//! A node: the machines of a broker, a controller and ZooKeeper.
//!
//! [`broker::Node`] builds them, and [`machine`] says how a shell drives them.

#![forbid(unsafe_code)]
#![warn(unreachable_pub)]

pub mod authorizer;
pub mod broker;
mod close_cause;
pub mod config;
pub mod controller;
pub mod coordinator;
pub mod effect;
pub mod feed;
pub mod incidents;
pub mod loggers;
pub mod metadata;
pub mod metrics;
pub mod partition;
pub mod quorum;
mod rate;
pub mod recovery;
pub mod remote;
mod replicated_log;
pub mod replication;
pub mod request;
pub mod security;
pub mod trace;
pub mod zookeeper;

pub use broker::machine;
pub use close_cause::CloseCause;
