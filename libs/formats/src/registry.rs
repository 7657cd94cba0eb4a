//! A schema registry's client, and serializers for records with registered schemas.

mod deserializer;
#[cfg(feature = "native")]
mod http;
mod memory;
mod serializer;
mod settings;
#[cfg(test)]
mod tests;
mod typed;

use std::collections::HashMap;
use std::fmt::Debug;
use std::sync::{Mutex, MutexGuard, PoisonError};

pub use ottla_auth::Keys;
pub use ottla_base::registry_error::{Error, ErrorKind, Result};

pub use self::deserializer::{Deserializer, Opened};
#[cfg(feature = "native")]
pub use self::http::HttpRegistry;
pub use self::memory::MemoryRegistry;
pub use self::serializer::{Serializer, Writer};
pub use self::settings::{Settings, Strategy};
pub use self::typed::SchemaSerde;
use crate::parsed::MAX_REFERENCES;
use crate::wire::{Guid, SchemaId};
use crate::{DataError, Format, MAX_VALUE_DEPTH, ParsedSchema, Reference, SchemaError};

/// The number of schemas that a client caches, unless `max.schemas.per.subject` says otherwise.
const CACHED_SCHEMAS: usize = 1000;

/// The calls of a schema registry. Each blocks until it has its response.
pub trait Registry: Debug + Send + Sync {
    /// Returns whether a record may only use a schema that is registered under its topic's subject.
    #[doc(hidden)]
    fn is_restricted(&self) -> bool {
        false
    }

    /// Fetches the schema that a record names. `subject` selects the context, if the registry has
    /// several.
    fn schema(&self, id: SchemaId, subject: Option<&str>) -> Result<Definition>;

    /// Adds a version to a subject, unless the subject has this schema already.
    fn register(
        &self,
        subject: &str,
        definition: &Definition,
        normalize: bool,
    ) -> Result<Registered>;

    /// Finds the version of a subject that has this schema.
    fn lookup(&self, subject: &str, definition: &Definition, normalize: bool)
    -> Result<Registered>;

    /// Fetches a version of a subject, or the latest for `None`.
    fn version(&self, subject: &str, version: Option<i32>) -> Result<Registered>;

    /// Lists the subjects that have versions.
    fn subjects(&self) -> Result<Vec<String>>;

    /// Lists the versions of a subject, from the oldest.
    fn versions(&self, subject: &str) -> Result<Vec<i32>>;

    /// Deletes one version of a subject, or all for `None`, and returns the deleted version
    /// numbers. Their schemas stay readable by id until they are deleted again with `permanent`.
    fn delete(&self, subject: &str, version: Option<i32>, permanent: bool) -> Result<Vec<i32>>;

    /// Lists the reasons why a subject would refuse this schema. It is empty if it would accept it.
    fn test_compatibility(&self, subject: &str, definition: &Definition) -> Result<Vec<String>>;

    /// Parses a schema, and fetches its references to do so.
    fn parse(&self, definition: &Definition) -> Result<ParsedSchema> {
        resolve(self, definition, &mut HashMap::new(), 0)
    }
}

/// A schema as it is sent to a registry and received from it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Definition {
    /// The language of the text.
    pub format: Format,
    /// The schema's source text.
    pub text: String,
    /// The other schemas that the text names.
    pub references: Vec<Reference>,
}

/// A schema that is registered under a subject, with its id and version number.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Registered {
    /// The id that records begin with.
    pub id: i32,
    /// The schema's GUID. Older registries have none.
    pub guid: Option<Guid>,
    /// The version number, counted from 1.
    pub version: i32,
    /// The schema.
    pub definition: Definition,
}

impl Definition {
    /// Creates a schema without references.
    pub fn new(format: Format, text: impl Into<String>) -> Self {
        Self {
            format,
            text: text.into(),
            references: Vec::new(),
        }
    }

    /// Sets the schema's references.
    #[must_use]
    pub fn with_references(self, references: Vec<Reference>) -> Self {
        Self { references, ..self }
    }
}

impl Registered {
    /// Describes a schema that is registered with this id, as this version of its subject. It has
    /// no GUID.
    pub fn new(id: i32, version: i32, definition: Definition) -> Self {
        Self {
            id,
            guid: None,
            version,
            definition,
        }
    }
}

/// Converts without references, since a parsed schema does not know their subjects.
impl From<&ParsedSchema> for Definition {
    fn from(parsed: &ParsedSchema) -> Self {
        Self::new(parsed.format(), parsed.canonical())
    }
}

impl From<DataError> for Error {
    fn from(error: DataError) -> Self {
        ErrorKind::Data.because(error)
    }
}

impl From<SchemaError> for Error {
    fn from(error: SchemaError) -> Self {
        ErrorKind::Refused
            .because(format_args!("Invalid schema: {error}"))
            .with_code(42201)
    }
}

/// Parses a schema, fetching its references recursively and caching them in `fetched`.
fn resolve<R: Registry + ?Sized>(
    registry: &R,
    definition: &Definition,
    fetched: &mut HashMap<(String, i32), ParsedSchema>,
    depth: usize,
) -> Result<ParsedSchema> {
    let mut references = Vec::new();
    for Reference {
        name,
        subject,
        version,
    } in &definition.references
    {
        let key = (subject.clone(), *version);
        if !fetched.contains_key(&key) {
            if depth == MAX_VALUE_DEPTH || fetched.len() >= MAX_REFERENCES {
                return Err(ErrorKind::Refused
                    .because("The schema's references are circular, or too many."));
            }
            let referenced =
                registry.version(subject, Some(*version).filter(|version| *version != -1))?;
            let parsed = resolve(registry, &referenced.definition, fetched, depth + 1)?;
            fetched.insert(key.clone(), parsed);
        }
        references.push((name.as_str(), fetched[&key].clone()));
    }

    let references: Vec<_> = references
        .iter()
        .map(|(name, parsed)| (*name, parsed))
        .collect();
    Ok(ParsedSchema::parse_stored(
        definition.format,
        &definition.text,
        &references,
    )?)
}

/// Locks a mutex and ignores poisoning: no lock here guards an invariant that a panic could break.
fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
