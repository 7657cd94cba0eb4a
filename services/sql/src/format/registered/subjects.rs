//! The subjects of a stream or table: columns from their schemas, and schemas from its columns.

use ottla_formats::ParsedSchema;
use ottla_formats::registry::{self, Definition, ErrorKind};
use ottla_formats::wire::SchemaId;

use super::conversion::schema_like;
use super::{
    Registry, codec, codec_with, derived_codec, no_registry, options, schema_type,
    unusable_schema_error,
};
use crate::catalog::Source;
use crate::format::{Format, WrittenSchema};
use crate::plan::comma_separated;
use crate::{Error, Result, Type};

/// A schema that is yet to be registered under a subject.
#[derive(Clone, Debug)]
pub(crate) struct Registration {
    pub is_key: bool,
    format: Format,
    subject: String,
    definition: Definition,
}

/// A schema fetched from the registry.
struct FetchedSchema {
    id: i32,
    definition: Definition,
    parsed: ParsedSchema,
}

impl Registration {
    /// Registers the schema and returns its id.
    pub(crate) fn register(&self, registry: Option<&dyn Registry>) -> Result<i32> {
        let registered = require_registry(registry, self.format)?.register(
            &self.subject,
            &self.definition,
            false,
        );
        registered
            .map(|registered| registered.id)
            .map_err(|cause| registry_error(&self.subject, &cause))
    }
}

/// Derives a stream's or table's key or value columns from the schema registry. With
/// `KEY_SCHEMA_ID` or `VALUE_SCHEMA_ID`, it uses that schema and keeps the names' case. Otherwise
/// it uses the subject's latest schema and upper-cases the names.
pub(crate) fn columns(
    source: &mut Source,
    is_key: bool,
    registry: Option<&dyn Registry>,
) -> Result<Vec<(String, Type)>> {
    let subject = source.subject(is_key);
    let part = if is_key { "KEY" } else { "VALUE" };
    let Some(FetchedSchema { parsed, .. }) = fetch_schema(source, is_key, registry)? else {
        return Err(Error::invalid(format!(
            "The registry has no subject {subject} to take the {} columns from. \
             Declare them, or choose another {part}_FORMAT.",
            part.to_lowercase()
        )));
    };

    let encoding = source.format_mut(is_key);
    let messages: Vec<_> = parsed
        .protobuf()
        .iter()
        .flat_map(|file| file.messages())
        .map(|message| message.full_name().to_owned())
        .collect();
    if encoding.schema_name.is_none() && encoding.schema_id.is_some() {
        encoding.schema_name = parsed.name().map(str::to_owned);
    }

    if messages.len() > 1 && encoding.schema_name.is_none() {
        return Err(Error::invalid(format!(
            "The schema has the messages {}. Choose one with {part}_SCHEMA_FULL_NAME.",
            comma_separated(messages)
        )));
    }

    let mut codec = codec(encoding, &parsed)?;
    if codec.schema().is_err() {
        codec = codec_with(encoding, &parsed, options(encoding).exact())?;
    }

    let ty = with_text_keys(Type::of_schema(
        codec
            .schema()
            .map_err(|cause| unusable_schema_error(encoding.format, cause))?,
    )?);
    match if encoding.schema_id.is_some() {
        ty
    } else {
        ty.folded()
    } {
        ty if encoding.is_unwrapped() => Ok(vec![(
            if is_key { "ROWKEY" } else { "ROWVAL" }.to_owned(),
            ty,
        )]),
        Type::Struct(fields) if !fields.is_empty() => Ok(fields),
        ty => Err(Error::invalid(format!(
            "The schema of {subject} is {ty}, and has no columns. Add WRAP_SINGLE_VALUE=false to WITH."
        ))),
    }
}

/// Changes the key type of every map in `ty` to STRING.
fn with_text_keys(ty: Type) -> Type {
    match ty {
        Type::Array(element) => Type::array(with_text_keys(*element)),
        Type::Map(_, value) => Type::map(Type::String, with_text_keys(*value)),
        Type::Struct(fields) => Type::Struct(
            fields
                .into_iter()
                .map(|(name, ty)| (name, with_text_keys(ty)))
                .collect(),
        ),
        primitive => primitive,
    }
}

/// Sets the schema with which the source is written, and returns the registration that it needs.
///
/// An existing subject is left unchanged, unless a query is about to write its topic.
pub(crate) fn prepare(
    source: &mut Source,
    is_key: bool,
    is_written: bool,
    registry: Option<&dyn Registry>,
) -> Result<Option<Registration>> {
    let subject = source.subject(is_key);
    let (encoding, columns) = source.part(is_key);
    let format = encoding.format;
    if !format.is_registered() || columns.is_empty() {
        return Ok(None);
    }

    let found = if encoding.schema_id.is_some() || !is_written {
        fetch_schema(source, is_key, registry)?
    } else {
        None
    };
    let (parsed, definition) = match found {
        Some(found) if encoding.schema_id.is_some() => (found.parsed, found.definition),
        Some(_) => return Ok(None),
        None => {
            let parsed = derived_codec(
                encoding,
                &columns,
                &if is_key {
                    key_record_name(&source.name)
                } else {
                    String::new()
                },
            )?
            .parsed()
            .clone();
            (parsed.clone(), Definition::from(&parsed))
        }
    };

    let faults = require_registry(registry, format)?
        .test_compatibility(&subject, &definition)
        .map_err(|cause| registry_error(&subject, &cause))?;
    if let Some(fault) = faults.first() {
        return Err(Error::invalid(format!(
            "The columns are not compatible with the schemas of {subject}: {fault}"
        )));
    }

    source.format_mut(is_key).written = Some(WrittenSchema::of(&parsed, None));
    Ok(Some(Registration {
        is_key,
        format,
        subject,
        definition,
    }))
}

/// Chooses the key and value schemas for inserts. The subject's latest schema is used if it has all
/// the columns. Otherwise one is derived from the source's columns and registered.
pub(crate) fn prepare_inserts(source: &mut Source, registry: Option<&dyn Registry>) -> Result<()> {
    for is_key in [true, false] {
        let (encoding, columns) = source.part(is_key);
        if !encoding.format.is_registered() || encoding.written.is_some() || columns.is_empty() {
            continue;
        }

        let fits = |found: &FetchedSchema| {
            let schema = codec(encoding, &found.parsed)
                .ok()
                .and_then(|codec| codec.schema().ok().cloned());
            schema.is_some_and(|schema| {
                let own = schema_like(&encoding.payload_type(&columns), Some(&schema));
                own.fields()
                    .iter()
                    .all(|field| schema.field(field.name()).is_some())
            })
        };

        if let Some(found) = fetch_schema(source, is_key, registry)?.filter(fits) {
            source.format_mut(is_key).written =
                Some(WrittenSchema::of(&found.parsed, Some(found.id)));
        } else if let Some(registration) = prepare(source, is_key, true, registry)? {
            let id = registration.register(registry)?;
            source
                .format_mut(is_key)
                .written
                .iter_mut()
                .for_each(|schema| schema.id = Some(id));
        }
    }
    Ok(())
}

/// Fetches a source's key or value schema from the registry. If the source names a schema id, that
/// schema must exist. Otherwise returns the subject's latest schema, or `None` if there is none.
fn fetch_schema(
    source: &Source,
    is_key: bool,
    registry: Option<&dyn Registry>,
) -> Result<Option<FetchedSchema>> {
    let subject = source.subject(is_key);
    let encoding = source.part(is_key).0;
    let registry = require_registry(registry, encoding.format)?;
    let (id, definition) = match encoding.schema_id {
        Some(id) => (
            id,
            registry
                .schema(SchemaId::Id(id), None)
                .map_err(|cause| registry_error(&format!("the schema {id}"), &cause))?,
        ),
        None => match registry.version(&subject, None) {
            Ok(latest) => (latest.id, latest.definition),
            Err(error) if error.kind == ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(registry_error(&subject, &error)),
        },
    };

    if definition.format != schema_type(encoding.format) {
        return Err(Error::invalid(format!(
            "The schema {id} of {subject} is {}, not {}.",
            definition.format,
            encoding.format.name()
        )));
    }

    let parsed = registry
        .parse(&definition)
        .map_err(|cause| registry_error(&subject, &cause))?;
    Ok(Some(FetchedSchema {
        id,
        definition,
        parsed,
    }))
}

/// Derives the record name in the key schema of a stream or table, such as `PageViewsKey` from
/// `PAGE_VIEWS`. Distinct names keep the classes generated from the schemas from clashing.
fn key_record_name(source: &str) -> String {
    let capitalized = |word: &str| {
        let mut letters = word.chars().filter(char::is_ascii_alphanumeric);
        letters
            .next()
            .map(|first| first.to_ascii_uppercase())
            .into_iter()
            .chain(letters.map(|c| c.to_ascii_lowercase()))
            .collect()
    };
    let name = source
        .split('_')
        .map(capitalized)
        .collect::<Vec<String>>()
        .concat();
    format!(
        "{}Key",
        name.trim_start_matches(|c: char| c.is_ascii_digit())
    )
}

/// Returns the schema registry, or an error which says that the format needs one.
fn require_registry(registry: Option<&dyn Registry>, format: Format) -> Result<&dyn Registry> {
    registry.ok_or_else(|| {
        Error::invalid(format!(
            "The statement cannot be run: {}.",
            no_registry(format)
        ))
    })
}

/// Builds the statement error for a schema registry request about `subject` that failed.
fn registry_error(subject: &str, cause: &registry::Error) -> Error {
    Error::invalid(format!("The registry has failed for {subject}: {cause}."))
}
