//! A schema registry with Confluent's REST API, on Confluent's topic `_schemas`.
//!
//! The [`Store`] replays the topic and answers each [`Request`] without IO. An [`Answer`] is sent
//! once its records are committed, which `ottla-state-topic` does for any number of instances.

#![forbid(unsafe_code)]
#![warn(unreachable_pub)]

mod api;
mod config;
mod content;
mod error;
pub mod fuzz;
#[cfg(feature = "native")]
mod keys;
mod parser;
mod records;
mod request;
mod rules;
#[cfg(feature = "native")]
mod server;
#[cfg(feature = "native")]
mod settings;
mod store;
mod subject;
#[cfg(feature = "native")]
pub mod tools;

pub use self::{
    api::{Answer, Need, Scene},
    error::Error,
    request::Request,
    store::{Defaults, Store},
    subject::context_of,
};

/// The commands of the binary.
#[cfg(feature = "native")]
pub const COMMANDS: &[ottla_service::command::Command] = &[ottla_service::command::Command {
    name: keys::COMMAND,
    help: settings::HELP,
    run: server::run,
}];

/// The keys of its commands, for `--help` and `ottla config`.
#[cfg(feature = "native")]
pub const TABLES: &[ottla_service::Table] = &[keys::TABLE];
