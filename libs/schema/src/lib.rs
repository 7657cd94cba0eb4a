//! Records in Avro, Protobuf and JSON Schema, with their schemas in a registry.
//!
//! ```
//! use std::sync::Arc;
//!
//! use ottla_schema::Format;
//! use ottla_schema::registry::{Definition, MemoryRegistry, SchemaSerde};
//!
//! #[derive(serde::Serialize, serde::Deserialize)]
//! struct Order { item: String }
//!
//! let text = r#"{"type": "record", "name": "Order",
//!     "fields": [{"name": "item", "type": "string"}]}"#;
//! let registry = Arc::new(MemoryRegistry::default());
//! let orders = SchemaSerde::<Order>::new(registry, Definition::new(Format::Avro, text))?;
//!
//! let bytes = orders.serialize("orders", &Order { item: "tea".into() })?;
//! assert_eq!(orders.deserialize("orders", &bytes, None)?.item, "tea");
//! # Ok::<(), ottla_schema::registry::Error>(())
//! ```
//!
//! | to | use |
//! |---|---|
//! | write and read your own types | [`registry::SchemaSerde`] |
//! | reach a registry | [`registry::HttpRegistry`], or [`registry::MemoryRegistry`] in tests |
//! | read and write topics in `ottla-streams` | [`registry::streams`] |
//! | work without a type | [`Schema`] and [`Value`], with [`registry::Serializer`] and [`registry::Deserializer`] |
//! | work without a registry | [`codec::Codec`] |

#![forbid(unsafe_code)]
#![warn(missing_docs, unreachable_pub)]

#[cfg(feature = "formats")]
pub mod registry;

pub use ottla_formats::{
    BigDecimal, DataError, Field, Logical, MAX_SPARE_VALUES, MAX_VALUE_DEPTH, Schema,
    SchemaAndValue, Type, Value, bigdecimal, decimal, json, wire,
};
#[cfg(feature = "formats")]
pub use ottla_formats::{
    Compatibility, Format, Incompatibility, JsonPolicy, ParsedSchema, Reference, SchemaError, codec,
};
