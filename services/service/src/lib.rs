//! Code shared by the registry, Connect, SQL's server, the lake and `ottla console`.
//!
//! A service supplies its table of keys, its routes and its work. This crate reads the command line
//! and the file, handles signals, answers probes and writes the metrics. Without the feature
//! `native` it has no IO.

#![forbid(unsafe_code)]
#![warn(unreachable_pub)]

#[cfg(feature = "native")]
mod brokers;
#[cfg(feature = "native")]
pub mod command;
pub mod common;
#[cfg(feature = "native")]
pub mod duckdb;
#[cfg(feature = "native")]
mod http;
pub mod key;
#[cfg(feature = "native")]
pub mod login;
mod metrics;
#[cfg(feature = "native")]
pub mod options;
#[cfg(feature = "native")]
pub mod process;
mod table;
#[cfg(feature = "native")]
pub mod terminal;

#[cfg(feature = "native")]
pub use self::http::Http;
pub use self::{
    metrics::{Labels, Metrics},
    table::{NotBuilt, Row, Support, Table},
};
