//! Regular expressions in the two dialects that Kafka's users write.
//!
//! | type | dialect | written by | work |
//! |---|---|---|---|
//! | [`JavaPattern`] | `java.util.regex` | an operator: mapping rules, tools, settings | may backtrack, up to a bound |
//! | [`Re2Pattern`] | RE2 | a client: subscriptions, filters of requests | linear in pattern and text |
//!
//! Both are translated to the syntax of Rust's engines, which do all of the matching.

#![forbid(unsafe_code)]
#![warn(unreachable_pub)]

mod java;
mod re2;
#[cfg(test)]
mod tests;
mod translate;

use std::fmt;

pub use self::java::{JavaPattern, TooManySteps};
pub use self::re2::Re2Pattern;

/// The memory that an engine may take for one automaton.
const AUTOMATON_BYTES_MAX: usize = 4 << 20;

/// The reason why a pattern is invalid. For RE2 it has the wording of Apache Kafka's responses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PatternError(String);

impl fmt::Display for PatternError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for PatternError {}

impl From<&str> for PatternError {
    fn from(reason: &str) -> Self {
        Self(reason.to_owned())
    }
}
