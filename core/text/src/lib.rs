//! Users' text: its encoding, Java's properties and numbers, CSV, misspelt names, and escapes.

#![forbid(unsafe_code)]
#![warn(unreachable_pub)]

pub mod csv;
pub mod encoding;
mod numbers;
pub mod properties;
pub mod spelling;
pub mod terminal;

pub use self::numbers::java_decimal;
