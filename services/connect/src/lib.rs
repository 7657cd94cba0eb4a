//! Kafka Connect's worker, standalone and distributed.
//!
//! The `ottla` binary runs it as `connect-standalone` and `connect-distributed`. Connectors are
//! written against `ottla-connect-api`.

#![forbid(unsafe_code)]
#![warn(unreachable_pub)]

mod clients;
pub mod fuzz;
mod group;
mod io;
mod job;
// The playground's worker has no sockets and no `--help`, so it reads only some of the keys.
#[cfg_attr(not(feature = "native"), allow(dead_code))]
mod keys;
#[cfg(feature = "native")]
mod mirror_maker;
#[cfg(feature = "native")]
mod native;
mod passwords;
mod rest;
mod run;
mod settings;
mod source_offsets;
mod stores;
mod topics;
pub mod worker;

/// The commands of the binary.
#[cfg(feature = "native")]
pub const COMMANDS: &[ottla_service::command::Command] = &[
    native::STANDALONE,
    native::DISTRIBUTED,
    mirror_maker::COMMAND,
];

/// The configuration keys of this crate's commands, for `--help` and `ottla config`.
#[cfg(feature = "native")]
pub const TABLES: &[ottla_service::Table] = &[keys::TABLE, mirror_maker::TABLE];
