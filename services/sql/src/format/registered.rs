//! The formats that have schemas: `AVRO`, `PROTOBUF`, `PROTOBUF_NOSR` and `JSON_SR`.
//!
//! ksqlDB reads and writes them through Connect's converters, and so these go through Connect's
//! schemas: that of a record's writer is matched with the columns by name.

mod subjects;

use std::sync::Arc;

use ottla_formats::codec::{Codec, Options};
use ottla_formats::registry;
pub use ottla_formats::registry::Registry;
use ottla_formats::topic::{self, Decoded, Headers};
use ottla_formats::wire::SchemaId;
use ottla_formats::{DataError, ParsedSchema, Schema};

pub(crate) use self::subjects::{Registration, columns, prepare, prepare_inserts};
use super::projection::NamedCodec;
use super::{Encoding, Format, Nullables, WrittenSchema, conversion};
use crate::catalog::Source;
use crate::{Error, Result, Type, Value};

const AVRO_NAMESPACE: &str = "io.confluent.ksql.avro_schemas";

/// A decoder of record keys or values, which uses either one fixed schema or each record's schema
/// from the registry.
#[derive(Debug)]
pub(super) enum SchemaReader {
    Fixed(Codec),
    Registered(Format, Box<topic::Reader>),
}

/// A serialiser of record keys or values for one fixed target schema.
#[derive(Clone, Debug)]
pub(super) struct SchemaWriter {
    target: Framing,
    /// The schema of the values to be written, with the target's field names.
    own: Schema,
}

/// The way in which values are serialised: with or without the schema registry's schema id in
/// front.
#[derive(Clone, Debug)]
enum Framing {
    Unframed(Codec),
    Framed(Arc<registry::Writer>),
    /// The schema is not registered, because the plan is only being explained or checked.
    Unregistered,
}

/// The codec of a schema whose fields can be decoded one by one.
#[derive(Debug)]
pub(super) struct FieldCodec(Arc<Codec>);

impl FieldCodec {
    pub(super) fn schema(&self) -> Option<&Schema> {
        self.0.schema().ok()
    }

    #[inline]
    pub(super) fn decode(
        &self,
        payload: &[u8],
        wanted: &[bool],
        values: &mut Vec<Value>,
    ) -> Option<()> {
        self.0.decode_fields(payload, wanted, values)
    }
}

/// Finds the codec that a record names. With a `declared` format, it takes only that one.
pub(super) fn open(
    reader: &topic::Reader,
    declared: Option<Format>,
    bytes: &[u8],
    headers: &Headers,
) -> Option<Result<NamedCodec, topic::Error>> {
    Some(reader.open(bytes, headers)?.map(|opened| {
        let format = opened.codec.parsed().format();
        let is_taken = format != ottla_formats::Format::Json
            && declared.is_none_or(|declared| schema_type(declared) == format);
        NamedCodec {
            codec: is_taken.then_some(FieldCodec(opened.codec)),
            payload_bytes: opened.payload.len(),
        }
    }))
}

impl SchemaReader {
    /// Finds the codec that a record names in the registry.
    pub(super) fn open(
        &self,
        bytes: &[u8],
        headers: &Headers,
    ) -> Option<Result<NamedCodec, topic::Error>> {
        match self {
            Self::Fixed(_) => None,
            Self::Registered(format, reader) => open(reader, Some(*format), bytes, headers),
        }
    }

    /// Creates a decoder for the record keys (if `is_key`) or values of `source`. Their schemas
    /// come from `registry` if the format uses one, and otherwise from the declared columns.
    pub(super) fn new(
        source: &Source,
        is_key: bool,
        registry: Option<Arc<dyn Registry>>,
    ) -> Result<Self> {
        let (encoding, columns) = source.part(is_key);
        Ok(if encoding.format.is_registered() {
            Self::Registered(
                encoding.format,
                Box::new(reader(&source.topic, is_key, encoding, registry)),
            )
        } else {
            Self::Fixed(derived_codec(encoding, &columns, "")?)
        })
    }

    /// Decodes a key or value with the reader's fixed schema, or with the registry schema that the
    /// record names. Fails if the registry schema is not in the format declared for the stream or
    /// table.
    pub(super) fn read<'a>(
        &self,
        bytes: &'a [u8],
        headers: &Headers,
    ) -> Result<Decoded<'a>, topic::Error> {
        let (format, reader) = match self {
            Self::Fixed(codec) => return Ok(codec.read(bytes)?),
            Self::Registered(format, reader) => (*format, reader),
        };
        let decoded = reader
            .registered(bytes, headers)
            .ok_or_else(|| topic::Error::Registry(no_registry(format)))??;

        match Format::of(decoded.origin) {
            own if own == format => Ok(decoded),
            own => Err(DataError::new(format_args!(
                "its schema is {}, not {}",
                schema_type(own),
                format.name()
            ))
            .into()),
        }
    }
}

/// Creates a registry-aware reader for a topic's keys or values.
pub(super) fn reader(
    topic: &str,
    is_key: bool,
    encoding: &Encoding,
    registry: Option<Arc<dyn Registry>>,
) -> topic::Reader {
    let mut settings = registry::Settings::default();
    settings.is_key = is_key;
    settings.options = options(encoding);
    topic::Reader::new(topic, registry, settings, false)
}

impl SchemaWriter {
    /// Creates a serialiser of `columns` in a format that has schemas. It uses the schema stored in
    /// `encoding`, or else derives one from the columns.
    pub(super) fn new(encoding: &Encoding, columns: &[(String, Type)]) -> Result<Self> {
        let (id, codec) = match &encoding.written {
            Some(written) => (
                written.id,
                codec(encoding, &written.parse(encoding.format)?)?,
            ),
            None => (None, derived_codec(encoding, columns, "")?),
        };
        let own = conversion::schema_like(&encoding.payload_type(columns), codec.schema().ok());
        let target = match id {
            _ if !encoding.format.is_registered() => Framing::Unframed(codec),
            Some(id) => Framing::Framed(Arc::new(registry::Writer::of(SchemaId::Id(id), codec))),
            None => Framing::Unregistered,
        };
        Ok(Self { target, own })
    }

    /// Encodes a value with the writer's schema and appends it to `bytes`. Fails if the schema has
    /// yet to be registered.
    pub(super) fn write(&self, value: &Value, bytes: &mut Vec<u8>) -> Result<(), DataError> {
        match &self.target {
            Framing::Unframed(codec) => codec.encode(Some(&self.own), value, bytes),
            Framing::Framed(writer) => writer
                .write(Some(&self.own), value)
                .map(|own| bytes.extend(own))
                .map_err(DataError::new),
            Framing::Unregistered => Err(DataError::new("its schema is not registered")),
        }
    }
}

impl WrittenSchema {
    /// Captures the canonical text of a schema and of its references, with its registry id if it
    /// has one.
    fn of(parsed: &ParsedSchema, id: Option<i32>) -> Self {
        let references = parsed
            .references()
            .iter()
            .map(|(name, schema)| (name.clone(), schema.canonical().to_owned()));
        Self {
            id,
            text: parsed.canonical().to_owned(),
            references: references.collect(),
        }
    }

    /// Parses the stored schema text in `format`, together with the schemas that it references.
    fn parse(&self, format: Format) -> Result<ParsedSchema> {
        let parse = |text: &str, known: &[(&str, ParsedSchema)]| {
            let known: Vec<_> = known.iter().map(|(name, schema)| (*name, schema)).collect();
            ParsedSchema::parse_stored(schema_type(format), text, &known)
                .map_err(|cause| unusable_schema_error(format, cause))
        };
        let mut known = Vec::new();
        for (name, text) in &self.references {
            known.push((name.as_str(), parse(text, &known)?));
        }
        parse(&self.text, &known)
    }
}

/// Maps a SQL format to the registry's schema type, taking any but `AVRO` and `JSON_SR` for
/// Protobuf.
pub(crate) fn schema_type(format: Format) -> ottla_formats::Format {
    match format {
        Format::Avro => ottla_formats::Format::Avro,
        Format::JsonSr => ottla_formats::Format::Json,
        _ => ottla_formats::Format::Protobuf,
    }
}

/// Returns the schema codec's options for an encoding: decimals as numbers, and how Protobuf
/// represents nullable fields.
pub(crate) fn options(encoding: &Encoding) -> Options {
    let mut options = Options::default();
    options.numeric_decimals = true;

    options.optional_for_nullables = encoding.nullables == Some(Nullables::Optional);
    // A wrapper type in another program's schema is always read as the value inside it.
    options.wrapper_for_nullables = true;
    options
}

/// Creates the codec for an existing schema. For Protobuf it uses the message that `encoding`
/// names.
pub(crate) fn codec(encoding: &Encoding, parsed: &ParsedSchema) -> Result<Codec> {
    codec_with(encoding, parsed, options(encoding))
}

/// Builds a codec for the schema with these options. For Protobuf, it uses the message that
/// `encoding` names, if any.
fn codec_with(encoding: &Encoding, parsed: &ParsedSchema, options: Options) -> Result<Codec> {
    let codec = match &encoding.schema_name {
        Some(name) if encoding.format.is_protobuf() => Codec::of_message(parsed, name, options),
        _ => Codec::new(parsed, options),
    };
    codec.map_err(|cause| unusable_schema_error(encoding.format, cause))
}

/// Creates the codec for the schema that ksqlDB derives from `columns`. `record` is the name of the
/// Avro record.
pub(crate) fn derived_codec(
    encoding: &Encoding,
    columns: &[(String, Type)],
    record: &str,
) -> Result<Codec> {
    let whole = encoding.payload_type(columns);
    let schema = match (encoding.format, encoding.schema_name.clone()) {
        (Format::Avro, name) => {
            let record = if record.is_empty() {
                "KsqlDataSourceSchema"
            } else {
                record
            };
            avro_schema(
                &whole,
                &name.unwrap_or_else(|| format!("{AVRO_NAMESPACE}.{record}")),
            )
            .with_optional(false)
        }
        (Format::Protobuf, Some(name)) if !name.starts_with("ConnectDefault") => {
            whole.schema().with_optional(false).with_name(name)
        }
        _ => whole.schema().with_optional(encoding.is_unwrapped()),
    };
    let mut options = options(encoding);
    options.wrapper_for_nullables = encoding.nullables == Some(Nullables::Wrapper);
    Codec::for_schema(schema_type(encoding.format), Some(&schema), options)
        .map_err(|cause| unusable_schema_error(encoding.format, cause))
}

/// Converts a type to a schema for Avro, naming each nested record after its path of fields.
fn avro_schema(ty: &Type, name: &str) -> Schema {
    let schema = match ty {
        Type::Array(element) => Schema::array(avro_schema(element, name)),
        Type::Map(key, value) => Schema::map(
            key.schema(),
            avro_schema(value, &format!("{name}_MapValue")),
        )
        .with_name(name),
        Type::Struct(fields) => {
            let field = |(field, ty): &(String, Type)| {
                (
                    field.replace('.', "_"),
                    avro_schema(ty, &format!("{name}_{field}")),
                )
            };
            Schema::structure(fields.iter().map(field)).with_name(name)
        }
        primitive => primitive.schema(),
    };
    schema.optional()
}

/// Builds the error for a schema that cannot be used with the format.
fn unusable_schema_error(format: Format, cause: impl std::fmt::Display) -> Error {
    Error::invalid(format!(
        "The schema does not go with the format {}: {cause}.",
        format.name()
    ))
}

/// Returns the message that the format needs a schema registry and none is configured.
fn no_registry(format: Format) -> String {
    format!(
        "the format {} needs a schema registry, and ksql.schema.registry.url is not set",
        format.name()
    )
}
