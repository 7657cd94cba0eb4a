//! JSON that keeps the order of fields and the text of numbers, read and written as Jackson does.
//!
//! [`Json`] is a tree, [`Reader`] and [`Writer`] work without one. [`Decoder`] reads a record
//! straight into a [`Value`](crate::Value) by SQL's rules, and [`Mapping`] is Connect's mapping.

pub(crate) mod decoder;
pub(crate) mod fuzz;
pub(crate) mod mapping;
mod plain;
mod reader;
#[cfg(test)]
mod tests;
mod tree;
mod writer;

pub use decoder::Decoder;
#[doc(hidden)]
pub use decoder::RowDecoder;
pub use mapping::Mapping;
pub use reader::{JsonError, MAX_DEPTH, MAX_NUMBER_BYTES, Reader, Token};
pub use tree::{Json, Number, Object};
pub use writer::Writer;
