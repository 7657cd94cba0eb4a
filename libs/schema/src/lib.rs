//! Schemas and values: Avro, Protobuf and JSON Schema, and a client of the registry.

#![forbid(unsafe_code)]
#![warn(missing_docs, unreachable_pub)]

#[doc(hidden)]
pub mod fuzz;
