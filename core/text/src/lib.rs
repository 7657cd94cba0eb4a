//! Users' text: its encoding, Java's properties and numbers, CSV, and misspelt names.

#![forbid(unsafe_code)]
#![warn(unreachable_pub)]

pub mod csv;
pub mod encoding;
mod numbers;
pub mod properties;
pub mod spelling;

pub use self::numbers::java_decimal;
