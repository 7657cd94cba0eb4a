//! Schemas and values: Avro, Protobuf and JSON Schema, and a client of the registry.

#![forbid(unsafe_code)]
#![warn(missing_docs, unreachable_pub)]

mod budget;
mod data_error;
pub mod decimal;
#[doc(hidden)]
pub mod fuzz;
#[doc(hidden)]
pub mod java;
pub mod json;
mod schema;
mod value;

pub use bigdecimal::{self, BigDecimal};
pub use budget::{MAX_SPARE_VALUES, MAX_VALUE_DEPTH};
pub use data_error::DataError;
pub use schema::{Field, Logical, Schema, Type};
pub use value::{SchemaAndValue, Value};
