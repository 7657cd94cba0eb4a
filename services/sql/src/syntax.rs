//! ksqlDB's language as text and as a tree.
//!
//! A script is [`split`] into statements. Each has its variables replaced by [`substitute`], and
//! is then read by [`parse`]. Spans refer to the text that `parse` was given. Every node prints
//! as SQL that parses to an equal node.

mod expr;
mod extension;
mod lexer;
mod parser;
mod print;
mod query;
mod script;
pub(crate) mod select;
mod statement;

pub use expr::*;
pub(crate) use extension::{FilteredCall, FrameBound, SubqueryUsage, Unit, WindowSpec};
pub use lexer::KEYWORDS;
pub(crate) use lexer::RESERVED;
pub use lexer::words;
pub use parser::{CustomTypes, parse, parse_expression};
pub(crate) use parser::{MAX_COLUMNS, MAX_DEPTH, parse_in, parse_type, parse_view};
pub use print::{quoted, quoted_text};
pub use query::*;
pub(crate) use script::substitute;
pub use script::{Piece, split};
pub use select::{Dialect, Select};
pub use statement::*;

#[cfg(test)]
pub(crate) mod tests;
