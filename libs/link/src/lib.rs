//! Connections to Kafka's brokers: TCP, TLS and logins.
//!
//! Nodes, tools and stream applications all open theirs here. [`links::Links`] carries out the
//! effects of a client without IO.

#![warn(unreachable_pub)]

#[cfg(feature = "zstd")]
pub mod compressors;
pub mod connections;
pub mod credentials;
pub mod http_client;
pub mod identity_provider;
mod java_options;
pub mod link;
pub mod links;
pub mod providers;
pub mod reachability;
pub mod tls;
pub mod transport;
