//! A schema registry's client, and serializers for records with registered schemas.
//!
//! [`SchemaSerde`] writes and reads the types of the crate `serde`. [`Serializer`] and
//! [`Deserializer`] do so for a [`Value`](crate::Value). All of them ask the registry once for each
//! schema, and block while they do.

#[cfg(feature = "streams")]
pub mod streams;

#[cfg(feature = "native")]
pub use ottla_formats::registry::HttpRegistry;
pub use ottla_formats::registry::{
    Definition, Deserializer, Error, ErrorKind, Keys, MemoryRegistry, Opened, Registered, Registry,
    Result, SchemaSerde, Serializer, Settings, Strategy, Writer,
};
