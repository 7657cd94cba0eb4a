//! A schema registry with Confluent's REST API.

#![forbid(unsafe_code)]
#![warn(missing_docs, unreachable_pub)]

#[doc(hidden)]
pub mod fuzz;

/// The commands of the binary.
#[cfg(feature = "native")]
#[doc(hidden)]
pub const COMMANDS: &[ottla_link::command::Command] = &[];
