//! The formats that have schemas: `AVRO`, `PROTOBUF`, `PROTOBUF_NOSR` and `JSON_SR`.
//!
//! ksqlDB reads and writes them through Connect's converters, and so these go through Connect's
//! schemas: that of a record's writer is matched with the columns by name.

mod conversion;
mod subjects;

use std::sync::{Arc, PoisonError, RwLock};

use ottla_schema::codec::{Codec, Options};
use ottla_schema::json::Decoder;
pub use ottla_schema::registry::Registry;
use ottla_schema::registry::{self, Deserializer};
use ottla_schema::wire::SchemaId;
use ottla_schema::{DataError, ParsedSchema, Schema};

use self::conversion::Conversion;
pub(crate) use self::subjects::{Registration, columns, prepare, prepare_inserts, with_text_keys};
use super::reader::{Layout, ReadError};
use super::{Encoding, Format, Nullables, WrittenSchema};
use crate::{Error, Result, Type, Value};

/// A reader that has met more schemas than this works out each one's conversion again.
const CONVERSIONS_MAX: usize = 64;
const AVRO_NAMESPACE: &str = "io.confluent.ksql.avro_schemas";

/// Reads a key or a value, whatever schema it was written with.
#[derive(Debug)]
pub(super) struct SchemaReader {
    format: Format,
    topic: String,
    codecs: Codecs,
    /// A struct with a field for each position in the row, unless the column is not wrapped.
    wanted: Type,
    conversions: RwLock<Vec<(Arc<Codec>, Arc<Conversion>)>>,
}

#[derive(Debug)]
enum Codecs {
    Fixed(Arc<Codec>),
    Registered(Deserializer),
    /// The plan is only explained or checked.
    Missing,
}

/// Writes a key or a value with one schema.
#[derive(Clone, Debug)]
pub(super) struct SchemaWriter {
    target: Target,
    /// The schema of the values that it is given, with the names that the target has.
    own: Schema,
}

#[derive(Clone, Debug)]
enum Target {
    Unframed(Codec),
    Framed(Arc<registry::Writer>),
    /// The plan is only explained or checked.
    Unregistered,
}

impl SchemaReader {
    pub(super) fn new(
        topic: &str,
        encoding: &Encoding,
        columns: &[(String, Type)],
        layout: &Layout,
        registry: Option<Arc<dyn Registry>>,
    ) -> Result<Self> {
        let mut settings = registry::Settings::default();
        settings.options = options(encoding);
        let codecs = match registry {
            _ if !encoding.format.is_registered() => {
                Codecs::Fixed(Arc::new(own_codec(encoding, columns, "")?))
            }
            Some(registry) => Codecs::Registered(Deserializer::new(registry, settings)),
            None => Codecs::Missing,
        };
        let fields = layout.iter().map(|field| field.clone().unwrap_or((String::new(), Type::String)));
        let wanted =
            if encoding.is_bare() { encoding.whole(columns) } else { Type::Struct(fields.collect()) };
        Ok(Self {
            format: encoding.format,
            topic: topic.to_owned(),
            codecs,
            wanted,
            conversions: RwLock::default(),
        })
    }

    pub(super) fn read(&self, bytes: &[u8]) -> Result<Value, ReadError> {
        let (codec, payload) = match &self.codecs {
            Codecs::Fixed(codec) => (codec.clone(), bytes),
            Codecs::Registered(codecs) => {
                let opened = codecs.open(&self.topic, bytes, None).map_err(unopened)?;
                (opened.codec, opened.payload)
            }
            Codecs::Missing => {
                return Err(ReadError {
                    is_transient: true,
                    ..DataError::new(no_registry(self.format)).into()
                });
            }
        };
        let format = codec.parsed().format();
        if format != kind(self.format) {
            return Err(
                DataError::new(format_args!("its schema is {format}, not {}", self.format.name())).into()
            );
        }
        match codec.schema() {
            Ok(schema) => Ok(self.conversion(&codec, schema).apply(codec.decode(payload)?)?),
            // JSON says its own types.
            Err(_) if self.format == Format::JsonSr => {
                Ok(Decoder::new(&self.wanted.schema()).decode(payload)?)
            }
            Err(cause) => Err(cause.clone().into()),
        }
    }

    fn conversion(&self, codec: &Arc<Codec>, schema: &Schema) -> Arc<Conversion> {
        let known = self.conversions.read().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, conversion)) = known.iter().find(|(its, _)| Arc::ptr_eq(its, codec)) {
            return conversion.clone();
        }
        drop(known);
        let conversion = Arc::new(Conversion::new(schema, &self.wanted));
        let mut known = self.conversions.write().unwrap_or_else(PoisonError::into_inner);
        if known.len() == CONVERSIONS_MAX {
            known.clear();
        }
        known.push((codec.clone(), conversion.clone()));
        conversion
    }
}

/// A registry that refuses its client would refuse every record, so the query waits for it too.
fn unopened(error: registry::Error) -> ReadError {
    let is_transient = matches!(error.kind, registry::ErrorKind::Unreachable | registry::ErrorKind::Denied);
    ReadError { is_transient, ..DataError::new(error).into() }
}

impl SchemaWriter {
    pub(super) fn new(encoding: &Encoding, columns: &[(String, Type)]) -> Result<Self> {
        let (id, codec) = match &encoding.written {
            Some(written) => (written.id, codec(encoding, &written.parse(encoding.format)?)?),
            None => (None, own_codec(encoding, columns, "")?),
        };
        let own = conversion::schema_like(&encoding.whole(columns), codec.schema().ok());
        let target = match id {
            _ if !encoding.format.is_registered() => Target::Unframed(codec),
            Some(id) => Target::Framed(Arc::new(registry::Writer::of(SchemaId::Id(id), codec))),
            None => Target::Unregistered,
        };
        Ok(Self { target, own })
    }

    pub(super) fn write(&self, value: &Value, bytes: &mut Vec<u8>) -> Result<(), DataError> {
        match &self.target {
            Target::Unframed(codec) => codec.encode(Some(&self.own), value, bytes),
            Target::Framed(writer) => {
                writer.write(Some(&self.own), value).map(|own| bytes.extend(own)).map_err(DataError::new)
            }
            Target::Unregistered => Err(DataError::new("its schema is not registered")),
        }
    }
}

impl WrittenSchema {
    fn of(parsed: &ParsedSchema, id: Option<i32>) -> Self {
        let references =
            parsed.references().iter().map(|(name, it)| (name.clone(), it.canonical().to_owned()));
        Self { id, text: parsed.canonical().to_owned(), references: references.collect() }
    }

    fn parse(&self, format: Format) -> Result<ParsedSchema> {
        let parse = |text: &str, known: &[(&str, ParsedSchema)]| {
            let known: Vec<_> = known.iter().map(|(name, schema)| (*name, schema)).collect();
            ParsedSchema::parse_stored(kind(format), text, &known).map_err(|cause| unfit(format, cause))
        };
        let mut known = Vec::new();
        for (name, text) in &self.references {
            known.push((name.as_str(), parse(text, &known)?));
        }
        parse(&self.text, &known)
    }
}

pub(crate) fn kind(format: Format) -> ottla_schema::Format {
    match format {
        Format::Avro => ottla_schema::Format::Avro,
        Format::JsonSr => ottla_schema::Format::Json,
        _ => ottla_schema::Format::Protobuf,
    }
}

pub(crate) fn options(encoding: &Encoding) -> Options {
    let mut options = Options::default();
    options.numeric_decimals = true;

    options.optional_for_nullables = encoding.nullables == Some(Nullables::Optional);
    // A wrapper in a schema of others is always read as the value inside.
    options.wrapper_for_nullables = true;
    options
}

/// The codec of a schema that exists; of Protobuf, that of the message which the encoding names.
pub(crate) fn codec(encoding: &Encoding, parsed: &ParsedSchema) -> Result<Codec> {
    let codec = match &encoding.schema_name {
        Some(name) if encoding.format.is_protobuf() => Codec::of_message(parsed, name, options(encoding)),
        _ => Codec::new(parsed, options(encoding)),
    };
    codec.map_err(|cause| unfit(encoding.format, cause))
}

/// The codec of the schema that ksqlDB makes for these columns. `record` names Avro's record.
pub(crate) fn own_codec(encoding: &Encoding, columns: &[(String, Type)], record: &str) -> Result<Codec> {
    let whole = encoding.whole(columns);
    let schema = match (encoding.format, encoding.schema_name.clone()) {
        (Format::Avro, name) => {
            let record = if record.is_empty() { "KsqlDataSourceSchema" } else { record };
            avro_schema(&whole, &name.unwrap_or_else(|| format!("{AVRO_NAMESPACE}.{record}")))
                .with_optional(false)
        }
        (Format::Protobuf, Some(name)) if !name.starts_with("ConnectDefault") => {
            whole.schema().with_optional(false).with_name(name)
        }
        _ => whole.schema().with_optional(encoding.is_bare()),
    };
    let mut options = options(encoding);
    options.wrapper_for_nullables = encoding.nullables == Some(Nullables::Wrapper);
    Codec::for_schema(kind(encoding.format), Some(&schema), options)
        .map_err(|cause| unfit(encoding.format, cause))
}

/// Avro's records need names, which are made of the names of the fields that lead to them.
fn avro_schema(ty: &Type, name: &str) -> Schema {
    let schema = match ty {
        Type::Array(element) => Schema::array(avro_schema(element, name)),
        Type::Map(key, value) => {
            Schema::map(key.schema(), avro_schema(value, &format!("{name}_MapValue"))).with_name(name)
        }
        Type::Struct(fields) => {
            let field = |(field, ty): &(String, Type)| {
                (field.replace('.', "_"), avro_schema(ty, &format!("{name}_{field}")))
            };
            Schema::structure(fields.iter().map(field)).with_name(name)
        }
        primitive => primitive.schema(),
    };
    schema.optional()
}

fn unfit(format: Format, cause: impl std::fmt::Display) -> Error {
    Error::invalid(format!("The schema does not go with the format {}: {cause}.", format.name()))
}

fn no_registry(format: Format) -> String {
    format!("the format {} needs a schema registry, and ksql.schema.registry.url is not set", format.name())
}
