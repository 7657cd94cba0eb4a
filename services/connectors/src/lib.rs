//! The built-in connectors: datagen, JDBC, change data capture, HTTP, MirrorMaker 2 and S3.

#![forbid(unsafe_code)]
#![warn(unreachable_pub)]

#[cfg(feature = "native")]
mod calendar;
#[cfg(feature = "native")]
mod capture;
#[cfg(feature = "native")]
mod database;
mod datagen;
pub mod fuzz;
#[cfg(feature = "native")]
mod http;
#[cfg(feature = "native")]
mod jdbc;
#[cfg(feature = "native")]
mod mirror;
#[cfg(feature = "native")]
mod postgres;
#[cfg(feature = "native")]
mod s3;
#[cfg(feature = "native")]
mod slow;
#[cfg(feature = "native")]
mod waiting;

use std::sync::Arc;

use ottla_connect_api::Connector;

/// The inspection, set-up and comparison of the databases, for `ottla capture`.
#[cfg(feature = "native")]
pub mod exact_copies {
    pub use crate::capture::exact::comparison::{Comparison, CopyReader, Outcome};
    pub use crate::capture::exact::inspection::{Findings, Source, SourceTable, Target};
    pub use crate::capture::exact::removal::{drop_slot, has_own_slot, undo_changes};
    pub use crate::capture::exact::setup::{
        has_administrators_publication, names_of_others, prepare_publication,
        refused_guard_statement,
    };
}

/// Returns all connectors of this crate, for a worker's catalogue.
pub fn connectors() -> Vec<Arc<dyn Connector>> {
    vec![
        Arc::new(datagen::DatagenConnector),
        #[cfg(feature = "native")]
        Arc::new(mirror::MirrorSourceConnector::default()),
        #[cfg(feature = "native")]
        Arc::new(mirror::MirrorCheckpointConnector),
        #[cfg(feature = "native")]
        Arc::new(mirror::MirrorHeartbeatConnector),
        #[cfg(feature = "native")]
        Arc::new(jdbc::JdbcSink),
        #[cfg(feature = "native")]
        Arc::new(jdbc::JdbcSource),
        #[cfg(feature = "native")]
        Arc::new(capture::PostgresCapture),
        #[cfg(feature = "native")]
        Arc::new(s3::S3Sink),
        #[cfg(feature = "native")]
        Arc::new(http::HttpSink),
        #[cfg(feature = "native")]
        Arc::new(slow::SlowSink),
    ]
}
