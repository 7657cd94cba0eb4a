//! SQL over topics: ksqlDB's language, its planner and its engines.

#![forbid(unsafe_code)]
#![warn(missing_docs, unreachable_pub)]

mod error;
pub mod expression;
pub mod functions;
#[doc(hidden)]
pub mod fuzz;
pub mod select;
pub mod syntax;
mod types;
pub mod values;

pub use error::{Error, ErrorKind, Result, Span};
pub use ottla_schema::Value;
pub use types::{MAX_PRECISION, Type};

/// The commands of the binary.
#[cfg(feature = "native")]
#[doc(hidden)]
pub const COMMANDS: &[ottla_link::command::Command] = &[];
