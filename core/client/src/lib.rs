//! Kafka's clients without IO: the producer, the consumers and the loop of administrative
//! requests, as machines over links that a shell opens for them.
//!
//! [`Network`] owns the links: it opens one per broker on demand, asks for the API versions first,
//! and matches responses to requests. [`Session`] adds the cluster's metadata; the clients above it
//! take its responses and send further requests.

#![forbid(unsafe_code)]
#![warn(unreachable_pub)]

pub mod admin;
pub mod assignor;
pub mod balancer;
pub mod cluster;
pub mod consumer;
pub mod health;
pub mod membership;
pub mod network;
pub mod partitioner;
pub mod producer;
pub mod properties;
pub mod session;
pub mod share_consumer;
pub mod topic_creation;

pub use cluster::Cluster;
pub use consumer::{AutoOffsetReset, Consumer, ConsumerConfig, ConsumerEvent, ConsumerRecord};
pub use membership::{GroupProtocol, MembershipConfig, assigned_partitions};
pub use producer::{
    Delivery, DeliveryError, Producer, ProducerConfig, ProducerRecord, RecordId, RecordMetadata,
};
pub use session::{Destination, Session, SessionConfig, Topics};

pub use crate::network::{
    Failure, Lane, LinkEffect, LinkEvent, LinkId, Network, Reply, RequestId, Target,
};
