//! SQL's server and tools: ksqlDB's REST API, PostgreSQL's protocol and the prompt.

#![forbid(unsafe_code)]
#![warn(missing_docs, unreachable_pub)]

/// The commands of the binary.
#[doc(hidden)]
pub const COMMANDS: &[ottla_link::command::Command] = &[];
