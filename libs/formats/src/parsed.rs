//! Schemas as a registry sees them: parsed, printed in the form that is stored, and compared.
//!
//! Schemas are untrusted input, so parsing, printing and comparing are bounded in memory, stack and
//! steps. Nothing is fetched or read from a file: a schema sees its references and nothing else.

pub mod avro;
pub(crate) mod fuzz;
pub mod json;
mod protobuf;

use std::collections::HashSet;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use prost_reflect::FileDescriptor;
use serde::{Deserialize, Serialize};

use self::avro::AvroSchema;
use self::json::JsonSchema;
use self::protobuf::ProtobufSchema;
pub(crate) use self::protobuf::has_presence;
use crate::compatibility::{Comparison, Direction, Incompatibility, JsonPolicy};
use crate::json::{Json, JsonError, Number};

/// The longest text of one schema.
pub const MAX_SCHEMA_BYTES: usize = 4 << 20;
/// The most references of a schema, with those of its references.
pub const MAX_REFERENCES: usize = 500;
/// The most text of a schema and all its references together.
pub const MAX_BYTES_WITH_REFERENCES: usize = 16 << 20;
/// How deep types may be nested, also by way of names and references.
pub const MAX_DEPTH: usize = 256;
/// The longest full name of a type, and the longest `$id`. Each type inside repeats it.
pub const MAX_NAME_BYTES: usize = 1024;
/// The longest piece of a schema that a message repeats.
const MAX_QUOTED_BYTES: usize = 600;

/// The language of a schema: a registry's `schemaType`.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "UPPERCASE")]
#[non_exhaustive]
pub enum Format {
    /// Apache Avro.
    #[default]
    Avro,
    /// Protocol Buffers 2 and 3.
    Protobuf,
    /// JSON Schema, drafts 4 to 2020-12.
    Json,
}

/// A reference from one schema to another: the name under which it is used, and the subject and
/// version that hold it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Reference {
    /// The name of an Avro type, the path of a Protobuf import, or the address in a `$ref`.
    pub name: String,
    /// The subject that holds the schema.
    pub subject: String,
    /// The version in that subject.
    pub version: i32,
}

/// The reason why a text is not a valid schema.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{place}{}{message}", if place.is_empty() { "" } else { ": " })]
#[non_exhaustive]
pub struct SchemaError {
    /// A line and a column, or a path in the JSON. Empty if the whole schema is meant.
    pub place: String,
    /// The fault, and where possible how to fix it.
    pub message: String,
}

/// A valid schema with its references. Clones share it.
#[derive(Clone)]
pub struct ParsedSchema(Arc<ParsedSchemaInner>);

/// The shared contents of a `ParsedSchema`.
struct ParsedSchemaInner {
    body: Body,
    canonical: String,
    references: Vec<(String, ParsedSchema)>,
}

/// The format-specific part of a parsed schema.
enum Body {
    Avro(AvroSchema),
    Protobuf(ProtobufSchema),
    Json(JsonSchema),
}

/// The source of a schema being parsed: newly submitted, or already in the registry. A stored
/// schema is checked less strictly, since it may predate a check and must stay usable.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Origin {
    New,
    Stored,
}

impl ParsedSchema {
    /// Parses a schema that is about to be registered. `references` lists the schemas that it
    /// refers to directly, each with its reference name.
    pub fn parse(
        format: Format,
        text: &str,
        references: &[(&str, &Self)],
    ) -> Result<Self, SchemaError> {
        Self::parse_from(Origin::New, format, text, references)
    }

    /// Parses a schema leniently, because a registry has already accepted it. Avro names and
    /// defaults are not validated, and an unused Protobuf import may be missing.
    pub fn parse_stored(
        format: Format,
        text: &str,
        references: &[(&str, &Self)],
    ) -> Result<Self, SchemaError> {
        Self::parse_from(Origin::Stored, format, text, references)
    }

    /// Parses a schema with its direct `references`, and enforces the size limits. `origin` says
    /// whether it is new or already stored. A stored schema is exempt from some checks, so that it
    /// stays usable.
    fn parse_from(
        origin: Origin,
        format: Format,
        text: &str,
        references: &[(&str, &Self)],
    ) -> Result<Self, SchemaError> {
        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        check_size("the schema", text.len(), MAX_SCHEMA_BYTES)?;
        if text.trim().is_empty() {
            return Err(SchemaError::new("", "the schema is empty"));
        }

        let references = transitive_references(format, references)?;
        let referenced: usize = references
            .iter()
            .map(|(_, schema)| schema.canonical().len())
            .sum();
        check_size(
            "the schema with its references",
            text.len() + referenced,
            MAX_BYTES_WITH_REFERENCES,
        )?;

        let (body, canonical) = match format {
            Format::Avro => {
                let (schema, canonical) = avro::parse(text, &references, origin)?;
                (Body::Avro(schema), canonical)
            }
            Format::Protobuf => {
                let (schema, canonical) = protobuf::parse(text, &references, origin)?;
                (Body::Protobuf(schema), canonical)
            }
            Format::Json => {
                let (schema, canonical) = json::parse(text, &references)?;
                (Body::Json(schema), canonical)
            }
        };

        // The canonical text is stored, and parsed again.
        check_size(
            "the schema in its canonical form",
            canonical.len(),
            MAX_SCHEMA_BYTES,
        )?;
        Ok(Self(Arc::new(ParsedSchemaInner {
            body,
            canonical,
            references,
        })))
    }

    /// Returns the language of the schema.
    pub fn format(&self) -> Format {
        match self.0.body {
            Body::Avro(_) => Format::Avro,
            Body::Protobuf(_) => Format::Protobuf,
            Body::Json(_) => Format::Json,
        }
    }

    /// Returns the text that a registry stores and serves: without the author's spacing and
    /// comments.
    pub fn canonical(&self) -> &str {
        &self.0.canonical
    }

    /// Returns the schema's text for `normalize=true`: names are fully qualified, and elements
    /// whose order does not matter are sorted.
    pub fn normalized(&self) -> String {
        let normalized = match &self.0.body {
            Body::Avro(schema) => schema.normalized(),
            Body::Protobuf(schema) => schema.normalized(),
            Body::Json(schema) => Some(schema.normalized()),
        };
        normalized.unwrap_or_else(|| self.0.canonical.clone())
    }

    /// Prints the schema as the Schema Registry's `format` query parameter asks. `form` is
    /// `resolved` for Avro, and `serialized` or `ignore_extensions` for Protobuf. Anything else
    /// gives `None`, and the registry then serves the stored text.
    pub fn formatted(&self, form: &str) -> Option<String> {
        match (&self.0.body, form.to_ascii_lowercase().as_str()) {
            (Body::Avro(schema), "resolved") => schema.print_resolved(),
            (Body::Protobuf(schema), "serialized") => schema.serialized(),
            (Body::Protobuf(schema), "ignore_extensions") => schema.without_extensions(),
            _ => None,
        }
    }

    /// Returns a copy of a Protobuf schema with omitted custom options restored to its text, or
    /// `None` if there are none. As in Confluent's registry, a schema submitted as a binary
    /// descriptor is normally printed without the custom options that it declares itself.
    #[doc(hidden)]
    pub fn with_own_options(&self) -> Option<Self> {
        let Body::Protobuf(schema) = &self.0.body else {
            return None;
        };
        let text = schema.with_own_options.as_ref()?;

        let references = self.references().iter();
        let references: Vec<_> = references.map(|(name, schema)| (&**name, schema)).collect();
        Self::parse_stored(Format::Protobuf, text, &references).ok()
    }

    /// Returns the name used by subject name strategies such as `RecordNameStrategy`. It is the
    /// name of the Avro record or of the first Protobuf message, or the JSON Schema's `title`.
    pub fn name(&self) -> Option<&str> {
        match &self.0.body {
            Body::Avro(schema) => schema.record_name(),
            Body::Protobuf(schema) => schema.name(),
            Body::Json(schema) => schema.tree().get("title")?.as_str(),
        }
    }

    /// Returns all directly and indirectly referenced schemas by name, without duplicates. Each
    /// comes after its own dependencies.
    pub fn references(&self) -> &[(String, Self)] {
        &self.0.references
    }

    /// Returns the schema's types if it is Avro.
    pub fn avro(&self) -> Option<&AvroSchema> {
        if let Body::Avro(schema) = &self.0.body {
            Some(schema)
        } else {
            None
        }
    }

    /// Returns the Protobuf file descriptor, or `None` for a schema in another format. The
    /// descriptor's pool holds the imported files.
    pub fn protobuf(&self) -> Option<&FileDescriptor> {
        if let Body::Protobuf(schema) = &self.0.body {
            Some(&schema.linked)
        } else {
            None
        }
    }

    /// Returns the schema if it is a JSON Schema.
    pub fn json(&self) -> Option<&JsonSchema> {
        if let Body::Json(schema) = &self.0.body {
            Some(schema)
        } else {
            None
        }
    }

    /// Lists the reasons why this schema cannot read all that `writer` writes. It is empty if it
    /// can.
    pub fn incompatibilities(&self, writer: &Self, policy: JsonPolicy) -> Vec<Incompatibility> {
        self.compare(writer, &mut Comparison::new(Direction::Backward, policy))
    }

    /// Returns the reasons why this schema cannot read data written with `writer`.
    pub(crate) fn compare(
        &self,
        writer: &Self,
        comparison: &mut Comparison,
    ) -> Vec<Incompatibility> {
        let found = match (&self.0.body, &writer.0.body) {
            (Body::Avro(reader), Body::Avro(writer)) => avro::compare(reader, writer, comparison),
            (Body::Json(reader), Body::Json(writer)) => json::compare(reader, writer, comparison),
            (Body::Protobuf(reader), Body::Protobuf(writer)) => Ok(protobuf::compare(
                &reader.linked,
                &writer.linked,
                comparison.direction,
            )),
            _ => Ok(vec![Incompatibility::format_mismatch(
                self.format(),
                writer.format(),
            )]),
        };
        found.unwrap_or_else(|too_complex| vec![too_complex.incompatibility(self.format())])
    }
}

impl fmt::Debug for ParsedSchema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ParsedSchema")
            .field(&self.format())
            .field(&self.canonical())
            .finish()
    }
}

/// Collects every schema that a schema refers to, directly or through other references. If two
/// schemas have the same reference name, a direct reference wins over an indirect one; otherwise
/// the first found wins.
fn transitive_references(
    format: Format,
    direct: &[(&str, &ParsedSchema)],
) -> Result<Vec<(String, ParsedSchema)>, SchemaError> {
    let mut all = Vec::new();
    let mut seen = HashSet::new();
    for &(name, schema) in direct {
        if schema.format() != format {
            let message = format!(
                "it is of type {}, and the schema of type {format}",
                schema.format()
            );
            return Err(SchemaError::new(format!("reference '{name}'"), message));
        }

        let indirect = schema
            .references()
            .iter()
            .map(|(name, schema)| (name.as_str(), schema));
        for (name, schema) in indirect.chain([(name, schema)]) {
            if seen.insert(name) {
                let named_directly = direct.iter().find(|(other, _)| *other == name);
                let schema = named_directly.map_or(schema, |(_, schema)| *schema);
                all.push((name.to_owned(), schema.clone()));
            }
        }

        if all.len().max(direct.len()) > MAX_REFERENCES {
            let message =
                format!("the schema has more than {MAX_REFERENCES} references, theirs included");
            return Err(SchemaError::new("", message));
        }
    }
    Ok(all)
}

/// Makes the non-integer numbers in a schema's JSON print as they would in Java, by applying
/// `reprint` to each. `read` is the result of parsing the schema's text, and its syntax error
/// becomes a `SchemaError`.
fn reprint_numbers(
    read: Result<Json, JsonError>,
    reprint: fn(&Number) -> Json,
) -> Result<Json, SchemaError> {
    let place = |error: &JsonError| format!("line {}, column {}", error.line, error.column);
    let mut json = read.map_err(|error| SchemaError::new(place(&error), error.message))?;
    let mut values = vec![&mut json];
    while let Some(value) = values.pop() {
        match value {
            Json::Array(elements) => values.extend(elements),
            Json::Object(fields) => values.extend(fields.values_mut()),
            _ => {
                if let Some(number) = value.as_number().filter(|number| !number.is_integer()) {
                    *value = reprint(number);
                }
            }
        }
    }
    Ok(json)
}

/// Fails if `bytes` exceeds `most`, with an error saying that `what` is too large.
fn check_size(what: &str, bytes: usize, most: usize) -> Result<(), SchemaError> {
    if bytes <= most {
        return Ok(());
    }
    Err(SchemaError::new(
        "",
        format!("{what} is too large: {bytes} bytes, and at most {most} are taken"),
    ))
}

/// Cuts the middle out of a message that is longer than `MAX_QUOTED_BYTES`, as one that quotes a
/// schema may be.
pub(crate) fn shortened(text: impl Into<String>) -> String {
    let mut text = text.into();
    if text.len() > MAX_QUOTED_BYTES {
        let start = text.floor_char_boundary(MAX_QUOTED_BYTES / 2);
        let end = text.ceil_char_boundary(text.len() - MAX_QUOTED_BYTES / 2);
        text.replace_range(start..end, "…");
        text.shrink_to_fit();
    }
    text
}

impl Format {
    /// All formats, in the order of a registry's `/schemas/types`.
    pub const ALL: [Self; 3] = [Self::Json, Self::Protobuf, Self::Avro];

    /// Returns `AVRO`, `PROTOBUF` or `JSON`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Avro => "AVRO",
            Self::Protobuf => "PROTOBUF",
            Self::Json => "JSON",
        }
    }
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Format {
    type Err = UnknownName;

    fn from_str(name: &str) -> Result<Self, UnknownName> {
        UnknownName::find(name, &Self::ALL, Self::name)
    }
}

/// The error for parsing an unknown name, such as that of a schema format or compatibility level.
/// It lists the valid names.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("'{name}' is none of {known}")]
pub struct UnknownName {
    name: String,
    known: String,
}

impl UnknownName {
    /// Finds the item with this name, ignoring case. The error lists the known names.
    pub(crate) fn find<T: Copy>(
        name: &str,
        all: &[T],
        name_of: fn(T) -> &'static str,
    ) -> Result<T, Self> {
        if let Some(found) = all
            .iter()
            .find(|one| name_of(**one).eq_ignore_ascii_case(name))
        {
            return Ok(*found);
        }

        let known: Vec<_> = all.iter().copied().map(name_of).collect();
        Err(Self {
            name: shortened(name),
            known: known.join(", "),
        })
    }
}

impl Reference {
    /// Creates a reference to a version of a subject.
    pub fn new(name: impl Into<String>, subject: impl Into<String>, version: i32) -> Self {
        Self {
            name: name.into(),
            subject: subject.into(),
            version,
        }
    }
}

impl SchemaError {
    /// Creates an error about the location `place` in a schema. Both texts are shortened if they
    /// are long.
    fn new(place: impl Into<String>, message: impl Into<String>) -> Self {
        Self {
            place: shortened(place),
            message: shortened(message),
        }
    }

    /// Creates the error for a schema whose types are nested more than `MAX_DEPTH` levels deep.
    fn too_deep() -> Self {
        Self::new(
            "",
            format!("the schema is too deep: types lie more than {MAX_DEPTH} levels inside"),
        )
    }

    /// Prepends one segment to the JSON pointer that locates the error in the schema. Called as the
    /// error propagates out of a nested type.
    fn within(self, step: impl fmt::Display) -> Self {
        Self::new(format!("/{step}{}", self.place), self.message)
    }

    /// Prefixes the error's location with the name of the reference in which it occurred.
    fn in_reference(self, name: &str) -> Self {
        Self::new(
            format!("reference '{name}' {}", self.place).trim_end(),
            self.message,
        )
    }
}
