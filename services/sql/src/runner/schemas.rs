//! The registry of a case, and its records in the formats with schemas.

use std::error::Error;
use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use ottla_formats::codec::Codec;
use ottla_formats::json::Json;
use ottla_formats::registry::{
    Definition, Deserializer, MemoryRegistry, Registry, Settings, Writer,
};
use ottla_formats::wire::SchemaId;
use ottla_formats::{
    Compatibility, Field, Logical, Reference, Schema, Type as Kind, decimal, java,
};

use super::case::array;
use super::records::text;
use crate::Value;
use crate::catalog::Source;
use crate::format::{Format, registered};
use crate::run::Environment;

/// A registry that takes any change of a schema, and the case's `topics`.
///
/// A schema without an id of its own gets the next one when a statement first needs it, so that
/// ids count up as cases expect.
pub(super) struct Schemas<'a> {
    registry: Arc<MemoryRegistry>,
    /// Topics, each with "key" or "value".
    unregistered: Vec<(&'a Json, &'static str)>,
}

impl<'a> Schemas<'a> {
    /// Creates an in-memory schema registry for a SQL test case's `topics`. Schemas with an
    /// explicit id are registered at once. The rest are registered when first needed, so that they
    /// get the ids that the test expects.
    pub(super) fn new(topics: &'a [Json]) -> Result<Self, String> {
        let parts = topics
            .iter()
            .flat_map(|topic| [(topic, "key"), (topic, "value")]);
        let (unregistered, numbered): (_, Vec<_>) =
            parts.partition(|(topic, part)| topic[&*format!("{part}SchemaId")].is_null());
        let registry = Arc::new(MemoryRegistry::default());
        registry.set_compatibility(Compatibility::None);
        add_all(&registry, numbered).map(|()| Self {
            registry,
            unregistered,
        })
    }

    /// Returns the schema registry that the SQL test uses. It is an `Option` only because builds
    /// without the `formats` feature have none.
    pub(super) fn registry(&self) -> Option<Arc<dyn Registry>> {
        Some(self.registry.clone())
    }

    /// Registers the schemas of the test's topics for which `is_needed` returns true.
    pub(super) fn register(&mut self, is_needed: impl Fn(&str) -> bool) -> Result<(), String> {
        add_all(
            &self.registry,
            self.unregistered
                .extract_if(.., |(topic, _)| is_needed(&text(&topic["name"])))
                .collect(),
        )
    }
}

/// Registers the schemas of a test's topics. Each entry of `parts` pairs a topic's JSON description
/// with `"key"` or `"value"`, which selects the schema to register.
fn add_all(registry: &MemoryRegistry, parts: Vec<(&Json, &str)>) -> Result<(), String> {
    parts.into_iter().try_for_each(|(topic, part)| {
        register_topic_schema(registry, topic, part)
            .map_err(|cause| format!("The {part} schema of the topic {}: {cause}", topic["name"]))
    })
}

/// Registers the schema that a SQL test case declares for a topic, if any, along with the schemas
/// that it references. `part` is `key` or `value`.
fn register_topic_schema(
    registry: &MemoryRegistry,
    topic: &Json,
    part: &str,
) -> Result<(), Box<dyn Error>> {
    let member = |suffix: &str| &topic[&*format!("{part}{suffix}")];
    if member("Schema").is_null() {
        return Ok(());
    }

    let definition = |format: &Json, schema: &Json| -> Result<_, Box<dyn Error>> {
        let format = match Format::named(format.as_str().unwrap_or("AVRO"))? {
            Format::Json => Format::JsonSr,
            format => format,
        };
        Ok(Definition::new(
            registered::schema_type(format),
            if format.is_protobuf() {
                text(schema)
            } else {
                schema.to_string()
            },
        ))
    };

    let mut references = Vec::new();
    for reference in array(member("SchemaReferences")) {
        let name = text(&reference["name"]);
        // Cases do not count the schemas that others refer to.
        let id = -1 - i32::try_from(registry.subjects()?.len())?;
        let version = registry
            .insert(
                &name,
                id,
                definition(&reference["format"], &reference["schema"])?,
            )?
            .version;
        references.push(Reference::new(&name, &name, version));
    }

    let subject = format!("{}-{part}", text(&topic["name"]));
    let definition = definition(member("Format"), member("Schema"))?.with_references(references);
    match member("SchemaId").as_i64() {
        Some(id) => {
            registry.insert(&subject, id.try_into()?, definition)?;
        }
        None => {
            registry.register(&subject, &definition, false)?;
        }
    }
    Ok(())
}

/// Serialises a SQL test's JSON key or value in the format of `source`. It uses the subject's
/// latest registered schema. Without a registry, it derives a schema from the source's columns.
pub(super) fn write(
    json: &Json,
    source: &Source,
    is_key: bool,
    environment: &Environment,
) -> Result<Vec<u8>, String> {
    let (encoding, columns) = source.part(is_key);
    let write = || -> Result<_, Box<dyn Error>> {
        let registry = match &environment.registry {
            Some(registry) if encoding.format.is_registered() => registry,
            _ => {
                let codec = registered::derived_codec(encoding, &columns, "")?;
                let mut bytes = Vec::new();
                codec.encode(
                    Some(schema(&codec)?),
                    &json_to_value(json, schema(&codec)?)?,
                    &mut bytes,
                )?;
                return Ok(bytes);
            }
        };

        let latest = registry.version(&source.subject(is_key), None)?;
        let codec = registered::codec(encoding, &registry.parse(&latest.definition)?)?;
        Ok(Writer::of(SchemaId::Id(latest.id), codec.clone()).write(
            Some(schema(&codec)?),
            &json_to_value(json, schema(&codec)?)?,
        )?)
    };
    write().map_err(|cause| cause.to_string())
}

/// Decodes a record's key (if `is_key`) or value in a schema-based format such as Avro, for a SQL
/// test to compare with its expected output.
pub(super) fn read(
    bytes: &[u8],
    source: &Source,
    is_key: bool,
    environment: &Environment,
) -> Result<Value, String> {
    let (encoding, columns) = source.part(is_key);
    let read = || -> Result<_, Box<dyn Error>> {
        let registry = match &environment.registry {
            Some(registry) if encoding.format.is_registered() => registry.clone(),
            _ => {
                let codec = registered::derived_codec(encoding, &columns, "")?;
                return Ok(to_comparable(codec.decode(bytes)?, Some(schema(&codec)?)));
            }
        };

        let mut settings = Settings::default();
        settings.options = registered::options(encoding);
        let read = Deserializer::new(registry, settings).deserialize(&source.topic, bytes, None)?;
        Ok(to_comparable(read.value, read.schema.as_ref()))
    };
    read().map_err(|cause| cause.to_string())
}

/// Returns the codec's Connect schema, with any error converted to text.
fn schema(codec: &Codec) -> Result<&Schema, String> {
    codec.schema().map_err(ToString::to_string)
}

/// Converts JSON from a SQL test case to a value of `schema`. Object keys match field names
/// regardless of case, and numbers may be quoted.
fn json_to_value(json: &Json, schema: &Schema) -> Result<Value, Box<dyn Error>> {
    let no = || format!("{json} is no {}", schema.type_name());
    let text = text(json);
    let inner = |json: &Json, schema: Option<&Schema>| json_to_value(json, schema.ok_or_else(no)?);
    Ok(match (schema.kind(), schema.logical()) {
        _ if json.is_null() => Value::Null,
        (_, Some(Logical::Decimal)) => {
            decimal::rescale(&decimal::parse(&text)?, schema.scale().unwrap_or(0).into())?.into()
        }
        (_, Some(Logical::Date)) => Value::Date(text.parse()?),
        (_, Some(Logical::Time)) => Value::Time(text.parse()?),
        (_, Some(Logical::Timestamp)) => Value::Timestamp(text.parse()?),
        (Kind::Int8, _) => Value::Int8(text.parse()?),
        (Kind::Int16, _) => Value::Int16(text.parse()?),
        (Kind::Int32, _) => Value::Int32(text.parse()?),
        (Kind::Int64, _) => Value::Int64(text.parse()?),
        (Kind::Float32, _) => Value::Float32(text.parse()?),
        (Kind::Float64, _) => Value::Float64(text.parse()?),
        (Kind::Boolean, _) => text.eq_ignore_ascii_case("true").into(),
        (Kind::String, _) => text.into(),
        (Kind::Bytes, _) => BASE64_STANDARD.decode(text)?.into(),
        (Kind::Array, _) => Value::Array(
            json.as_array()
                .ok_or_else(no)?
                .iter()
                .map(|element| inner(element, schema.value_schema()))
                .collect::<Result<_, _>>()?,
        ),
        (Kind::Map, _) => {
            let entry = |(key, value): (&String, _)| {
                Ok((
                    inner(&key.as_str().into(), schema.key_schema())?,
                    inner(value, schema.value_schema())?,
                ))
            };
            Value::Map(
                json.as_object()
                    .ok_or_else(no)?
                    .iter()
                    .map(entry)
                    .collect::<Result<_, Box<dyn Error>>>()?,
            )
        }
        (Kind::Struct, _) => {
            let members = json.as_object().ok_or_else(no)?;
            let like = |name: &str| {
                members
                    .iter()
                    .find(|(key, _)| key.to_uppercase() == name.to_uppercase())
                    .map(|(_, value)| value)
            };
            let field = |field: &Field| {
                json_to_value(
                    members
                        .get(field.name())
                        .or(like(field.name()))
                        .unwrap_or(&Json::Null),
                    field.schema(),
                )
            };

            Value::Struct(
                schema
                    .fields()
                    .iter()
                    .map(field)
                    .collect::<Result<_, _>>()?,
            )
        }
    })
}

/// Converts a value to a form that can be compared with JSON without its schema: structs become
/// maps, times become numbers, and map keys become strings.
fn to_comparable(value: Value, schema: Option<&Schema>) -> Value {
    let inner = schema.and_then(Schema::value_schema);
    match value {
        Value::Date(number) | Value::Time(number) => number.into(),
        Value::Timestamp(ms) => ms.into(),
        Value::Array(values) => Value::Array(
            values
                .into_iter()
                .map(|element| to_comparable(element, inner))
                .collect(),
        ),
        Value::Map(entries) => Value::Map(
            entries
                .into_iter()
                .map(|(key, value)| {
                    (
                        java::to_string(None, &key).into(),
                        to_comparable(value, inner),
                    )
                })
                .collect(),
        ),
        Value::Struct(values) => {
            let fields = schema.map_or(&[][..], Schema::fields).iter().zip(values);
            Value::Map(
                fields
                    .map(|(field, value)| {
                        (
                            field.name().into(),
                            to_comparable(value, Some(field.schema())),
                        )
                    })
                    .collect(),
            )
        }
        other => other,
    }
}
