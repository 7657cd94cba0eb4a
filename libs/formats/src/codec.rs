//! The records of one Avro, Protobuf or JSON schema, as values and as JSON.
//!
//! Types are translated as Confluent's converters translate them, so that schemas and records are
//! interchangeable with theirs. A payload is a record without the registry's prefix.

mod avro;
mod fields;
pub(crate) mod fuzz;
mod json_schema;
mod options;
mod protobuf;
mod template;
#[cfg(test)]
mod tests;

use std::sync::{Arc, OnceLock};

use prost_reflect::MessageDescriptor;

pub use self::options::{Flag, Options};
use crate::budget::{Budget, MAX_VALUE_DEPTH};
use crate::json::Json;
use crate::parsed::avro::AvroSchema;
use crate::parsed::json::JsonSchema;
pub(crate) use crate::topic::is_unsigned;
use crate::topic::meaning::JSON_TEXT;
use crate::topic::{self, Decoded, Origin};
use crate::{DataError, Format, ParsedSchema, Schema, SchemaError, Value};

/// Reads and writes the payloads of one schema.
///
/// ```
/// # use ottla_formats as ottla_schema;
/// use ottla_schema::codec::{Codec, Options};
/// use ottla_schema::{Format, Schema, Value};
///
/// let schema = Schema::structure([("city", Schema::string())]).with_name("Visit");
/// let codec = Codec::for_schema(Format::Avro, Some(&schema), Options::default())?;
/// let mut payload = Vec::new();
/// codec.encode(Some(&schema), &Value::Struct(vec!["Seoul".into()]), &mut payload)?;
/// assert_eq!(codec.to_json(&payload)?, r#"{"city":"Seoul"}"#);
/// # Ok::<(), ottla_schema::DataError>(())
/// ```
#[derive(Clone, Debug)]
pub struct Codec {
    parsed: ParsedSchema,
    message: Option<MessageDescriptor>,
    schema: Result<Schema, DataError>,
    options: Options,
    /// The plan for a Protobuf message, which the first record compiles.
    plan: OnceLock<Option<Arc<protobuf::Plan>>>,
}

/// The Avro schema, Protobuf message or JSON Schema that a codec reads and writes.
enum Target<'a> {
    Avro(&'a AvroSchema),
    Protobuf(&'a MessageDescriptor),
    Json(&'a JsonSchema),
}

impl Codec {
    /// Creates the codec of a schema; in Protobuf, of its first message.
    pub fn new(parsed: &ParsedSchema, options: Options) -> Result<Self, DataError> {
        Self::of_indexes(parsed, &[0], options)
    }

    /// Creates the codec of the Protobuf message that has this full name. Other formats ignore the
    /// name.
    pub fn of_message(
        parsed: &ParsedSchema,
        name: &str,
        options: Options,
    ) -> Result<Self, DataError> {
        Self::of(
            parsed,
            parsed
                .protobuf()
                .map(|file| protobuf::message_by_name(file, name))
                .transpose()?,
            options,
        )
    }

    /// Creates the codec for a schema. For Protobuf, `indexes` is the path to the message type
    /// within its file, as in the registry's wire format. Other formats ignore it.
    pub fn of_indexes(
        parsed: &ParsedSchema,
        indexes: &[u32],
        options: Options,
    ) -> Result<Self, DataError> {
        Self::of(
            parsed,
            parsed
                .protobuf()
                .map(|file| protobuf::message_by_indexes(file, indexes))
                .transpose()?,
            options,
        )
    }

    /// Creates a codec by translating a Connect schema to a format. Only Avro accepts `None`, for
    /// values without a schema.
    pub fn for_schema(
        format: Format,
        schema: Option<&Schema>,
        options: Options,
    ) -> Result<Self, DataError> {
        let (text, message) = match (format, schema) {
            (Format::Avro, _) => (
                avro::from_connect_schema(schema, options)?.to_string(),
                None,
            ),
            (Format::Protobuf, Some(schema)) => protobuf::describe(schema, options)?,
            (Format::Json, Some(schema)) => {
                (json_schema::describe(schema, options)?.to_string(), None)
            }
            (_, None) => {
                return Err(DataError::new(format_args!(
                    "{format} needs a schema, and the value has none"
                )));
            }
        };
        let invalid = |error: SchemaError| {
            let scrubbing = Options {
                scrub_invalid_names: true,
                ..options
            };
            let is_name = format == Format::Avro
                && avro::from_connect_schema(schema, scrubbing)
                    .is_ok_and(|scrubbed| scrubbed.to_string() != text);
            let advice = if is_name {
                "; see scrub.invalid.names"
            } else {
                ""
            };
            DataError::new(format_args!(
                "the schema is not valid in {format}: {error}{advice}"
            ))
        };

        let parsed = ParsedSchema::parse(format, &text, &[]).map_err(invalid)?;
        match message {
            Some(name) => Self::of_message(&parsed, name, options),
            None => Self::new(&parsed, options),
        }
    }

    /// Creates the codec of a schema, translating it to a Connect schema. For Protobuf, `message`
    /// selects the message.
    fn of(
        parsed: &ParsedSchema,
        message: Option<MessageDescriptor>,
        options: Options,
    ) -> Result<Self, DataError> {
        let schema = match codec_target(parsed, message.as_ref())? {
            Target::Avro(avro) => avro::translate(avro, options),
            Target::Protobuf(message) => protobuf::translate(message, options),
            Target::Json(json) => json_schema::translate(json, options),
        };
        Ok(Self {
            parsed: parsed.clone(),
            message,
            schema,
            options,
            plan: OnceLock::new(),
        })
    }

    /// Creates a codec for `parsed`, keeping the Protobuf message type that `other` uses. Falls
    /// back to the schema's first message if none has that name. Other formats ignore `other`.
    pub(crate) fn with_same_message(
        parsed: &ParsedSchema,
        other: Option<&Self>,
        options: Options,
    ) -> Result<Self, DataError> {
        let name = other.and_then(Self::name).unwrap_or_default();
        Self::of_message(parsed, name, options).or_else(|_| Self::new(parsed, options))
    }

    /// Sets the version number of the Connect schema that this codec exposes. A schema that already
    /// has a version, or is a logical type such as `Decimal`, is left unchanged.
    pub(crate) fn with_version(self, version: Option<i32>) -> Self {
        let versioned = |schema: Schema| match schema.version() {
            None if schema.logical().is_none() => schema.with_version(version),
            _ => schema,
        };
        Self {
            schema: self.schema.map(versioned),
            ..self
        }
    }

    /// Returns the original Avro, Protobuf or JSON schema, as opposed to its Connect translation.
    pub fn parsed(&self) -> &ParsedSchema {
        &self.parsed
    }

    /// Returns the Connect schema of the values that [`Codec::decode`] gives. Fails if there is
    /// none, because the source schema has a recursive or unspecified type. In that case records
    /// are decoded as maps without a schema.
    pub fn schema(&self) -> Result<&Schema, &DataError> {
        self.schema.as_ref()
    }

    /// Returns the full name of the Avro record or Protobuf message, or the JSON Schema's title.
    pub fn name(&self) -> Option<&str> {
        self.message
            .as_ref()
            .map(MessageDescriptor::full_name)
            .or(self.parsed.name())
    }

    /// Returns the indexes that locate a Protobuf message in its file, as a record states them.
    pub fn message_indexes(&self) -> Option<Vec<u32>> {
        self.message.as_ref().map(protobuf::indexes)
    }

    /// Decodes a record's bytes, without the registry's prefix, into a Connect value.
    pub fn decode(&self, payload: &[u8]) -> Result<Value, DataError> {
        let schema = self.schema.as_ref().ok();
        match self.target()? {
            // As in Java, bytes after the value are ignored.
            Target::Avro(avro) => avro::decode(avro, schema, payload).map(|(value, _)| value),
            Target::Protobuf(message) => {
                let mut values = Vec::new();
                let planned = self
                    .plan()
                    .and_then(|it| it.read(payload, None, self.options, &mut values));
                match planned {
                    Some(()) => Ok(Value::Struct(values)),
                    None => protobuf::decode(message, schema, self.options, payload),
                }
            }
            Target::Json(json) => {
                self.validate(json, payload)?;
                json_schema::mapping(self.options)
                    .replace_null_with_default(true)
                    .decode(schema, payload)
            }
        }
    }

    /// Replaces `values` with the fields of the struct that [`Codec::decode`] would give. `wanted`
    /// has a flag for each field; the others stay NULL, and are only checked for their lengths.
    /// Returns `None` for a record or a schema that needs [`Codec::decode`].
    #[doc(hidden)]
    pub fn decode_fields(
        &self,
        payload: &[u8],
        wanted: &[bool],
        values: &mut Vec<Value>,
    ) -> Option<()> {
        match self.parsed.avro() {
            Some(avro) => avro::decode_fields(avro, self.schema().ok()?, payload, wanted, values),
            None => self
                .plan()?
                .read(payload, Some(wanted), self.options, values),
        }
    }

    fn plan(&self) -> Option<&protobuf::Plan> {
        let compile = || {
            let plan =
                protobuf::Plan::new(self.message.as_ref()?, self.schema().ok()?, self.options);
            plan.map(Arc::new)
        };
        self.plan.get_or_init(compile).as_deref()
    }

    /// Decodes `payload`, a record's bytes after the schema registry's prefix. Returns the value
    /// with its schema and format, and whether any data was left unread. Meant for a lossless
    /// codec, made with [`Options::exact`].
    #[doc(hidden)]
    pub fn read<'a>(&self, payload: &'a [u8]) -> Result<Decoded<'a>, DataError> {
        let schema = self
            .schema()
            .ok()
            .filter(|schema| self.parsed.json().is_none() || schema.name() != Some(JSON_TEXT))
            .cloned();
        let (origin, (value, has_unread)) = match (self.target()?, &schema) {
            (Target::Json(_), Some(schema)) => (
                Origin::JsonSchema,
                crate::json::Mapping::of_json_schema().decode_exactly(schema, payload)?,
            ),
            (Target::Json(_), None) => (
                Origin::JsonSchema,
                Json::parse(payload).map(|_| (Value::Null, false))?,
            ),
            (Target::Avro(avro), _) => {
                (Origin::Avro, avro::decode(avro, schema.as_ref(), payload)?)
            }
            (Target::Protobuf(_), _) => (Origin::Protobuf, (self.decode(payload)?, false)),
        };

        let json = match origin {
            Origin::JsonSchema => Some(payload.into()),
            _ => schema
                .is_none()
                .then(|| topic::to_json(None, &value).into_bytes().into()),
        };
        Ok(Decoded {
            origin,
            schema,
            value,
            json,
            has_unread,
        })
    }

    /// Reads a payload that was written with another version of the schema. Fields that this schema
    /// lacks are dropped, and those that the writer's lacks get their defaults.
    pub fn decode_from(&self, writer: &Self, payload: &[u8]) -> Result<Value, DataError> {
        let own = self.parsed.format();
        let written = writer.parsed.format();
        match self.target()? {
            _ if own != written => Err(DataError::new(format_args!(
                "the record is {written}, not {own}"
            ))),
            _ if std::ptr::eq(self, writer) => self.decode(payload),
            Target::Avro(avro)
                if self.parsed.canonical() != writer.parsed.canonical()
                    || !self.parsed.references().is_empty() =>
            {
                avro::resolve(
                    avro,
                    self.schema().ok(),
                    (writer.schema().ok(), &writer.decode(payload)?),
                )
            }
            // Records of Protobuf and JSON name their fields themselves.
            _ => self.decode(payload),
        }
    }

    /// Appends the payload of a value, whose own schema is `schema`.
    ///
    /// The two schemas need not be the same. Fields are matched by name, a map serves as a record,
    /// absent fields get their defaults, and numbers are converted if no digit is lost. A field
    /// that is not null and is missing from the codec's schema is an error.
    pub fn encode(
        &self,
        schema: Option<&Schema>,
        value: &Value,
        out: &mut Vec<u8>,
    ) -> Result<(), DataError> {
        match (self.target()?, value) {
            (Target::Avro(avro), Value::Bytes(bytes)) if avro::is_raw_bytes(avro) => {
                out.extend_from_slice(bytes);
            }
            (Target::Avro(avro), _) if avro::is_raw_bytes(avro) => {
                let mut datum = Vec::new();
                self.encode_datum(schema, value, &mut datum)?;
                out.extend_from_slice(avro::without_length(&datum)?);
            }
            _ => self.encode_datum(schema, value, out)?,
        }
        Ok(())
    }

    /// Encodes a value as it is stored in a data file rather than in a Kafka record. The only
    /// difference from [`Codec::encode`] is that a top-level Avro `bytes` value keeps its length
    /// prefix.
    #[doc(hidden)]
    pub fn encode_datum(
        &self,
        schema: Option<&Schema>,
        value: &Value,
        out: &mut Vec<u8>,
    ) -> Result<(), DataError> {
        match self.target()? {
            Target::Avro(avro) => avro::encode(avro, self.options, (schema, value), out),
            Target::Protobuf(message) => {
                protobuf::encode(message, self.options, (schema, value), out)
            }
            Target::Json(json) => {
                let text = json_schema::mapping(self.options).encode(schema, value)?;
                self.validate(json, &text).map(|()| out.extend(text))
            }
        }
    }

    /// Converts a payload to Avro's JSON encoding, Protobuf's JSON mapping, or compact JSON.
    pub fn to_json(&self, payload: &[u8]) -> Result<String, DataError> {
        match self.target()? {
            Target::Avro(avro) => avro::to_json(avro, payload),
            Target::Protobuf(message) => protobuf::to_json(message, payload),
            Target::Json(json) => self
                .validate(json, payload)
                .and_then(|()| Ok(Json::parse(payload)?.to_string())),
        }
    }

    /// Encodes JSON text, in the form that [`Codec::to_json`] gives, in the schema's format and
    /// appends it to `out`.
    pub fn from_json(&self, text: &[u8], out: &mut Vec<u8>) -> Result<(), DataError> {
        let tree = Json::parse(text)?;
        match self.target()? {
            Target::Avro(avro) => avro::from_json(avro, &tree, false, out),
            Target::Protobuf(message) => protobuf::from_json(message, &tree, out),
            Target::Json(json) => self
                .validate(json, text)
                .map(|()| out.extend(tree.to_string().bytes())),
        }
    }

    /// Encodes human-readable JSON with the codec's schema, and appends it to `out`. `text` has the
    /// form that [`Decoded::to_json`] produces, with readable values for Avro's logical types.
    /// Fails if the result cannot be decoded, since it would stop consumers.
    #[doc(hidden)]
    pub fn encode_shown(&self, text: &str, out: &mut Vec<u8>) -> Result<(), DataError> {
        let start = out.len();
        match self.target()? {
            Target::Avro(avro) => avro::from_json(avro, &Json::parse(text)?, true, out),
            _ => self.from_json(text.as_bytes(), out),
        }?;
        // A record that cannot be read back would stop the topic's consumers.
        self.read(out.get(start..).unwrap_or_default()).map(drop)
    }

    /// Returns a sample JSON value for the codec's schema. A user can edit the sample, and encode
    /// it with [`Codec::encode_shown`].
    #[doc(hidden)]
    pub fn template(&self) -> Json {
        self.target().map(template::of).unwrap_or_default()
    }

    /// Checks JSON text against `schema` if the `validate_json` option is on. Otherwise accepts any
    /// text.
    fn validate(&self, schema: &JsonSchema, text: &[u8]) -> Result<(), DataError> {
        if !self.options.validate_json {
            return Ok(());
        }
        let invalid =
            |error| DataError::new(format_args!("the JSON does not fit its schema: {error}"));
        schema.validate(&Json::parse(text)?).map_err(invalid)
    }

    /// Returns the Avro schema, Protobuf message or JSON Schema that this codec reads and writes.
    fn target(&self) -> Result<Target<'_>, DataError> {
        codec_target(&self.parsed, self.message.as_ref())
    }
}

/// Returns the schema of a field that has no type in Connect, and so holds JSON text.
fn json_text_schema() -> Schema {
    Schema::string().with_name(JSON_TEXT)
}

/// Tells whether this Connect schema is the struct that represents an Avro union.
pub(crate) fn is_avro_union(schema: &Schema) -> bool {
    schema.name() == Some(avro::UNION)
}

/// Selects the schema with which to encode or decode data. For Avro and JSON Schema, that is
/// `parsed` itself. A Protobuf file can define several message types, so `message` must select one,
/// or the call fails.
fn codec_target<'a>(
    parsed: &'a ParsedSchema,
    message: Option<&'a MessageDescriptor>,
) -> Result<Target<'a>, DataError> {
    let target = message
        .map(Target::Protobuf)
        .or(parsed.avro().map(Target::Avro))
        .or(parsed.json().map(Target::Json));
    target.ok_or_else(|| DataError::new("the schema has no message"))
}

/// A guard against recursive types and oversized results while a schema is translated to a Connect
/// schema. A named type is expanded at every use, so a short schema can produce a huge result.
struct TranslationGuard<Id> {
    budget: Budget,
    /// The types that enclose the current one, from the outermost.
    open: Vec<Id>,
    /// The position in `open` of a type that was found to contain itself.
    repeated: Option<usize>,
}

impl<Id: PartialEq> TranslationGuard<Id> {
    /// Creates the guard against excessive size and recursion for translating one schema to a
    /// Connect schema.
    fn new() -> Self {
        Self {
            budget: Budget::for_schema(),
            open: Vec::new(),
            repeated: None,
        }
    }

    /// Records that schema translation is descending into the type `id`, which errors call `name`.
    /// Fails if the type contains itself or is nested too deeply.
    fn enter(&mut self, id: Id, name: &str) -> Result<(), DataError> {
        self.repeated = self.open.iter().position(|open| *open == id);
        if self.repeated.is_some() {
            return Err(DataError::new(format_args!(
                "the type {name} contains itself"
            )));
        }
        check_depth(self.open.len())?;
        self.open.push(id);
        Ok(())
    }

    /// Represents a recursive type as JSON text, since a Connect schema cannot refer to itself.
    /// `translated` is the result of translating the type at nesting `depth`. It is replaced only
    /// if it failed through recursion and `options.is_exact` is set. The outermost type always
    /// keeps its fields.
    fn json_if_recursive(
        &mut self,
        translated: Result<Schema, DataError>,
        depth: usize,
        options: Options,
    ) -> Result<Schema, DataError> {
        if options.is_exact
            && self
                .repeated
                .take_if(|at| *at == depth || *at == 0)
                .is_some()
        {
            self.open.truncate(depth);
            return Ok(json_text_schema());
        }
        translated
    }

    /// Marks the innermost nested type as converted to a Connect schema, and passes the resulting
    /// `schema` through. Fails if the schemas converted so far exceed the size limit.
    fn leave(&mut self, schema: Schema) -> Result<Schema, DataError> {
        self.open.pop();
        self.charge_budget(&schema).map(|()| schema)
    }

    /// Counts a translated type's memory towards the size limit of the whole schema, and fails if
    /// that is exceeded. The types nested in it are not included.
    fn charge_budget(&mut self, schema: &Schema) -> Result<(), DataError> {
        let parameters = schema
            .parameters()
            .iter()
            .map(|(key, value)| 64 + key.len() + value.len());
        let names = schema
            .fields()
            .iter()
            .map(|field| field.name())
            .chain(schema.name())
            .chain(schema.doc());
        let bytes = 256 + parameters.chain(names.map(str::len)).sum::<usize>();
        let spent = self
            .budget
            .spend(bytes / size_of::<Value>() + schema.default_value().map_or(0, Budget::cost));
        spent.map_err(|_| {
            DataError::new("the schema is too large once each named type is written out")
        })
    }
}

/// Fails if a value's nesting depth has reached `MAX_VALUE_DEPTH`.
fn check_depth(depth: usize) -> Result<(), DataError> {
    if depth < MAX_VALUE_DEPTH {
        Ok(())
    } else {
        Err(DataError::new(format_args!(
            "it is nested more than {MAX_VALUE_DEPTH} deep"
        )))
    }
}
