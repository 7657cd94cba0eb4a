//! The traits of the steps between a task and Kafka, and the classes that make them.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{Config, ConfigDef, Context, Record, Result, SchemaAndValue, SourceOffset};

/// Changes or drops single records.
pub trait Transform {
    /// `None` drops the record.
    fn apply(&mut self, record: Record) -> Result<Option<Record>>;

    /// The source offset of the next record, which Java's records carry.
    #[doc(hidden)]
    fn set_source_offset(&mut self, _offset: Option<&SourceOffset>) {}

    /// The partition from which a sink's next record was read, which Java's records carry.
    #[doc(hidden)]
    fn set_original_partition(&mut self, _partition: &crate::TopicPartition) {}
}

/// Decides whether a transform applies to a record.
pub trait Predicate {
    /// Whether it does, unless the transform has `negate=true`.
    fn test(&mut self, record: &Record) -> Result<bool>;

    /// The source offset of the next record, which Java's records carry.
    #[doc(hidden)]
    fn set_source_offset(&mut self, _offset: Option<&SourceOffset>) {}

    /// The partition from which a sink's next record was read, which Java's records carry.
    #[doc(hidden)]
    fn set_original_partition(&mut self, _partition: &crate::TopicPartition) {}
}

/// Turns the keys, the values or the headers' values of records into bytes and back.
///
/// An error says what is wrong, and may name one of the converter's own keys. The pipeline adds
/// the record's place, the key's prefix and what the bytes look like.
pub trait Converter {
    /// For a source: Java's `fromConnectData`.
    fn encode(&mut self, topic: &str, data: &SchemaAndValue) -> Result<Option<Bytes>>;

    /// For a sink: Java's `toConnectData`.
    fn decode(&mut self, topic: &str, bytes: Option<&Bytes>) -> Result<SchemaAndValue>;

    /// For a key or a value whose format needs the record's headers too.
    fn decode_with_headers(
        &mut self,
        topic: &str,
        bytes: Option<&Bytes>,
        _headers: &[(String, Option<Bytes>)],
    ) -> Result<SchemaAndValue> {
        self.decode(topic, bytes)
    }

    /// For a key or a value whose format reads or adds headers.
    #[doc(hidden)]
    fn encode_with_headers(
        &mut self,
        topic: &str,
        data: &SchemaAndValue,
        _headers: &mut Vec<(String, Option<Bytes>)>,
    ) -> Result<Option<Bytes>> {
        self.encode(topic, data)
    }

    /// The name of the header that is converted next.
    #[doc(hidden)]
    fn set_header_name(&mut self, _name: &str) {}
}

/// The part of a record that a converter is made for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    /// `key.converter`
    Key,
    /// `value.converter`
    Value,
    /// `header.converter`
    Header,
}

impl Role {
    pub(crate) const ALL: [Self; 3] = [Self::Key, Self::Value, Self::Header];

    /// The key that names the converter's class.
    pub fn key(self) -> &'static str {
        match self {
            Self::Key => "key.converter",
            Self::Value => "value.converter",
            Self::Header => "header.converter",
        }
    }
}

/// A class of transforms, predicates or converters. `F` makes one from its configuration.
pub struct Plugin<F: ?Sized> {
    pub(crate) class: String,
    pub(crate) version: String,
    pub(crate) definition: ConfigDef,
    pub(crate) create: Arc<F>,
}

/// A class of [`Transform`]s.
pub type TransformPlugin = Plugin<dyn Fn(&Config, &Context) -> Result<Box<dyn Transform>> + Send + Sync>;
/// A class of [`Predicate`]s.
pub type PredicatePlugin = Plugin<dyn Fn(&Config, &Context) -> Result<Box<dyn Predicate>> + Send + Sync>;
/// A class of [`Converter`]s.
pub type ConverterPlugin =
    Plugin<dyn Fn(&Config, Role, &Context) -> Result<Box<dyn Converter>> + Send + Sync>;

/// The version of Apache Kafka whose plugins the built-in ones follow.
pub const KAFKA_VERSION: &str = "4.3.1";

impl<F: ?Sized> Plugin<F> {
    fn of(class: impl Into<String>, definition: ConfigDef, create: Arc<F>) -> Self {
        Self { class: class.into(), version: KAFKA_VERSION.to_owned(), definition, create }
    }

    /// The same class with a version other than [`KAFKA_VERSION`].
    #[must_use]
    pub fn with_version(self, version: impl Into<String>) -> Self {
        Self { version: version.into(), ..self }
    }

    /// The full name of the class.
    pub fn class(&self) -> &str {
        &self.class
    }

    /// Its keys, without a prefix.
    pub fn definition(&self) -> &ConfigDef {
        &self.definition
    }
}

impl TransformPlugin {
    /// `create` also runs at validation, so it makes no connection.
    pub fn new(
        class: impl Into<String>,
        definition: ConfigDef,
        create: impl Fn(&Config, &Context) -> Result<Box<dyn Transform>> + Send + Sync + 'static,
    ) -> Self {
        Self::of(class, definition, Arc::new(create))
    }

    /// A transform with these settings, whose keys have no prefix.
    pub fn create(&self, settings: &crate::Properties, context: &Context) -> Result<Box<dyn Transform>> {
        (self.create)(&self.definition.parse(settings)?, context)
    }
}

impl PredicatePlugin {
    /// `create` also runs at validation, so it makes no connection.
    pub fn new(
        class: impl Into<String>,
        definition: ConfigDef,
        create: impl Fn(&Config, &Context) -> Result<Box<dyn Predicate>> + Send + Sync + 'static,
    ) -> Self {
        Self::of(class, definition, Arc::new(create))
    }

    /// A predicate with these settings, whose keys have no prefix.
    pub fn create(&self, settings: &crate::Properties, context: &Context) -> Result<Box<dyn Predicate>> {
        (self.create)(&self.definition.parse(settings)?, context)
    }
}

impl ConverterPlugin {
    /// `create` also runs at validation, so it makes no connection.
    pub fn new(
        class: impl Into<String>,
        definition: ConfigDef,
        create: impl Fn(&Config, Role, &Context) -> Result<Box<dyn Converter>> + Send + Sync + 'static,
    ) -> Self {
        Self::of(class, definition, Arc::new(create))
    }

    /// A converter with these settings, whose keys have no prefix.
    pub fn create(
        &self,
        settings: &crate::Properties,
        role: Role,
        context: &Context,
    ) -> Result<Box<dyn Converter>> {
        (self.create)(&self.definition.parse(settings)?, role, context)
    }
}

impl<F: ?Sized> Clone for Plugin<F> {
    fn clone(&self) -> Self {
        Self::of(&self.class, self.definition.clone(), self.create.clone()).with_version(&self.version)
    }
}

impl<F: ?Sized> fmt::Debug for Plugin<F> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} {}", self.class, self.version)
    }
}
