//! A node natively: sockets, files, threads and the real clock around the core.
//!
//! Nothing here decides anything about Kafka. Each module imports only those before it: `system`,
//! `logging` and `memory`; `store` keeps bytes in files, and `remote` in tiered storage; `security`
//! has TLS and logins; `driver` lets threads drive the core's machines; `lag` watches groups;
//! `listeners` and `http` carry frames; `node` is a node's life from its configuration to its clean
//! stop; `console` serves the console without a node.

#![warn(unreachable_pub)]

pub mod console;
pub mod driver;
pub mod http;
pub mod lag;
pub mod listeners;
pub mod logging;
pub mod memory;
pub mod node;
pub mod remote;
pub mod security;
pub mod store;
pub mod system;

use std::sync::OnceLock;

static VERSION: OnceLock<&str> = OnceLock::new();

/// Sets the version that nodes and the console report. Only the binary knows its commit.
pub fn set_version(version: &'static str) {
    VERSION.get_or_init(|| version);
}

/// Returns Ottla's release version, as set by the executable that embeds this crate. Defaults to
/// this crate's own version.
fn version() -> &'static str {
    VERSION.get().unwrap_or(&env!("CARGO_PKG_VERSION"))
}

/// The primitives that `mailbox` is built from; its model test has others.
mod sync {
    pub(crate) use std::sync::{Mutex, MutexGuard};
}
