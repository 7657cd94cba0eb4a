//! SQL over topics: ksqlDB's language, its planner and its engines.

#![forbid(unsafe_code)]
#![warn(unreachable_pub)]

pub mod bounded;
mod build_watch;
pub mod catalog;
pub mod command;
mod condition;
pub mod entity;
mod error;
pub mod executor;
pub mod expression;
pub mod format;
pub mod functions;
pub mod fuzz;
pub mod guess;
mod join_gate;
mod notice;
mod plan;
pub mod printer;
pub mod run;
pub mod runner;
pub mod select;
pub mod syntax;
pub mod topics;
mod types;
pub mod values;
mod view;

pub use build_watch::BuildWatch;
pub use condition::{Condition, FromMicros};
use error::Span;
pub use error::{Error, ErrorKind, Result};
pub use join_gate::{JoinGate, OffsetLookup};
pub use notice::Notice;
pub use ottla_formats::Value;
pub use types::Label;
use types::MAX_PRECISION;
pub use types::Type;

/// The commands of the binary.
#[cfg(feature = "native")]
pub const COMMANDS: &[ottla_service::command::Command] = &[runner::COMMAND];
