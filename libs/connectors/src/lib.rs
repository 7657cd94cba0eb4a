//! The connectors in the box: datagen, JDBC, change capture, MirrorMaker 2 and S3.

#![forbid(unsafe_code)]
#![warn(missing_docs, unreachable_pub)]

#[doc(hidden)]
pub mod fuzz;

use std::sync::Arc;

use ottla_connect_api::Connector;

/// All connectors of this crate, for a worker's catalogue.
#[doc(hidden)]
pub fn connectors() -> Vec<Arc<dyn Connector>> {
    vec![]
}
