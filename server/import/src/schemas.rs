//! The interface through which an import encodes its records in a topic's registered schemas.

use std::borrow::Cow;

use ottla_auth::Keys;

/// The lookup of a topic's schemas, which a binary has if it has a registry's client.
pub type FindSchemas = fn(&Lookup<'_>) -> Result<Box<dyn Schemas>, String>;

/// The topic whose schemas are wanted, and the way to its registry.
#[derive(Debug)]
pub struct Lookup<'a> {
    /// The client properties.
    pub keys: &'a Keys,
    /// The value of `--schema-registry`.
    pub url: Option<&'a str>,
    /// The topic's name.
    pub topic: &'a str,
    /// Whether the records have keys.
    pub has_keys: bool,
}

/// An encoder of keys and JSON values in a topic's schemas. Without a schema they stay as they are.
pub trait Schemas {
    /// Tells whether the topic has a schema for its keys.
    fn has_key_schema(&self) -> bool;
    /// Tells whether the topic has a schema for its values.
    fn has_value_schema(&self) -> bool;
    /// Returns the values' schema, if it is Avro.
    fn avro_schema(&self) -> Option<&str>;
    /// Encodes values in this Avro schema from now on. They have no valid id before `register`.
    fn propose(&mut self, avro_schema: &str) -> Result<(), String>;
    /// Registers the proposed schema, and returns its id.
    fn register(&mut self) -> Result<i32, String>;
    /// Encodes a key.
    fn key<'a>(&self, key: &'a [u8]) -> Result<Cow<'a, [u8]>, String>;
    /// Encodes a value.
    fn value<'a>(&self, json: &'a [u8]) -> Result<Cow<'a, [u8]>, String>;
}
