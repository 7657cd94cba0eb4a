//! The playground: a cluster in a browser tab.
//!
//! Two programs are built from this crate. `engine` runs the world (the simulator with
//! brokers, clients and command lines) in a Web Worker, or, where the page asks for it
//! ([`attached`]), shows the cluster of the server that the page came from. `page` draws what the
//! engine reports and sends it what the visitor types; it is there before the engine is. They speak
//! the messages of [`link`]. The page owns nothing but what it draws.

pub mod caption;
pub mod clients;
pub mod complete;
pub mod draw;
pub mod history;
pub mod i18n;
pub mod lags;
pub mod layout;
pub mod lessons;
pub mod link;
pub mod opening;
pub mod overview;
pub mod pace;
pub mod quorum;
pub mod readers;
pub mod setups;
pub mod space_time;
pub mod streams;
pub mod timeline;
pub mod wire;

#[cfg(target_arch = "wasm32")]
pub mod attached;
#[cfg(target_arch = "wasm32")]
pub mod components;
#[cfg(target_arch = "wasm32")]
pub mod engine;
#[cfg(target_arch = "wasm32")]
pub mod infra;
#[cfg(target_arch = "wasm32")]
mod reporter;

/// The engine that the worker runs and the snapshots that it reports.
pub use ottla_playground as playground;
