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
pub use extension::{FilteredCall, FrameBound, SubqueryUsage, Unit, WindowSpec};
pub use lexer::words;
pub use lexer::{KEYWORDS, RESERVED};
pub use parser::{
    CustomTypes, MAX_COLUMNS, MAX_DEPTH, MAX_STATEMENT_BYTES, parse, parse_expression, parse_type,
};
pub use print::{quoted, quoted_text};
pub use query::*;
pub use script::{Piece, split, substitute};
pub use select::{Dialect, Select};
pub use statement::*;

#[cfg(test)]
pub(crate) mod tests;
