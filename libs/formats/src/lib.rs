//! Schemas and values: Avro, Protobuf and JSON Schema, and a client of the registry.
//!
//! `ottla-schema` re-exports what programs may use. The services depend on this crate instead, so
//! that a change of Streams does not compile them again.

#![forbid(unsafe_code)]
#![warn(missing_docs, unreachable_pub)]

mod budget;
pub mod cache;
#[cfg(feature = "formats")]
pub mod codec;
#[cfg(feature = "formats")]
mod compatibility;
mod data_error;
pub mod decimal;
pub mod fuzz;
pub mod java;
pub mod json;
#[cfg(feature = "formats")]
pub mod parsed;
#[cfg(feature = "formats")]
pub mod registry;
mod schema;
pub mod time_pattern;
pub mod topic;
mod value;
pub mod varint;
pub mod wire;

pub use bigdecimal::{self, BigDecimal};
pub use budget::{MAX_SPARE_VALUES, MAX_VALUE_DEPTH};
#[cfg(feature = "formats")]
pub use compatibility::{Compatibility, Incompatibility, JsonPolicy};
pub use data_error::DataError;
#[cfg(feature = "formats")]
pub use parsed::{Format, ParsedSchema, Reference, SchemaError};
pub use schema::{Field, Logical, Schema, Type};
pub use value::{SchemaAndValue, Value};
