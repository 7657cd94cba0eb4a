//! Kafka's `JsonConverter`: JSON alone, or in an envelope with its schema.

use bytes::Bytes;
use ottla_formats::DataError;
use ottla_formats::cache::Cache;
use ottla_formats::json::{Json, Mapping, Reader, Token, Writer};
use ottla_formats::topic::TableReaders;

use super::{common_keys, suggest_converter};
use crate::{
    Config, ConfigKey, Converter, ConverterPlugin, Error, Result, Role, Schema, SchemaAndValue,
    Value,
};

pub(super) const CLASS: &str = "org.apache.kafka.connect.json.JsonConverter";
const SCHEMAS_ENABLE: &str = "schemas.enable";
const SCHEMA_CONTENT: &str = "schema.content";

/// Returns the plugin for Kafka's `JsonConverter`, with its configuration keys.
pub(super) fn plugin() -> ConverterPlugin {
    let schemas =
        [
            ConfigKey::boolean(SCHEMAS_ENABLE).default(true).high().display_name("Enable Schemas").doc(
                "Whether each record is {\"schema\": …, \"payload\": …}. Set it to false for plain JSON.",
            ),
            ConfigKey::int("schemas.cache.size")
                .default(1000)
                .high()
                .display_name("Schema Cache Size")
                .doc("How many schemas the converter keeps, so as not to translate them for every record."),
            ConfigKey::string(SCHEMA_CONTENT).optional().high().display_name("Schema Content").doc(
                "The schema of all records that a sink reads, which are then plain JSON. \
             It needs schemas.enable=true.",
            ),
        ];

    let serialization = [
        ConfigKey::string("decimal.format")
            .default("BASE64")
            .one_of(&["BASE64", "NUMERIC"])
            .low()
            .display_name("Decimal Format")
            .doc(
                "Whether a decimal is written as its bytes in BASE64, or as a NUMERIC value. Both are read.",
            ),
        ConfigKey::boolean("replace.null.with.default")
            .default(true)
            .low()
            .display_name("Replace null with default")
            .doc("Whether a null becomes the default of its field, if that has one."),
    ];
    let definition = common_keys()
        .group("Schemas", schemas)
        .group("Serialization", serialization);
    ConverterPlugin::new(CLASS, definition, |config, role, _| {
        Ok(Box::new(JsonConverter::new(config, role)?))
    })
}

/// The Connect converter for JSON, with or without the `schema` and `payload` envelope.
struct JsonConverter {
    mapping: Mapping,
    envelopes: bool,
    is_envelope_optional: bool,
    /// The schema of `schema.content`.
    content: Option<Schema>,
    texts: Cache<Schema, String>,
    schemas: Cache<Vec<u8>, Option<Schema>>,
    role: Role,
    tables: TableReaders,
}

impl JsonConverter {
    fn new(config: &Config, role: Role) -> Result<Self> {
        let mapping = Mapping::default()
            .numeric_decimals(config.string("decimal.format") == "NUMERIC")
            .keep_digits(config.originals().contains_key(super::KEEP_DIGITS))
            .replace_null_with_default(config.boolean("replace.null.with.default"));
        let content = parse_schema(
            mapping,
            config.optional(SCHEMA_CONTENT).unwrap_or("null").as_bytes(),
        )
        .map_err(|error| {
            Error::setting(SCHEMA_CONTENT, format_args!("This is no schema: {error}"))
        })?;
        let capacity = usize::try_from(config.int("schemas.cache.size")).unwrap_or(0);
        let envelopes = config.boolean(SCHEMAS_ENABLE);
        Ok(Self {
            mapping,
            envelopes,
            is_envelope_optional: config.originals().contains_key(super::OPTIONAL_ENVELOPE),
            content,
            texts: Cache::new(capacity),
            schemas: Cache::new(capacity),
            role,
            tables: TableReaders::default(),
        })
    }

    /// Writes a Connect schema as JSON, and caches the text for later records.
    fn write_schema(&mut self, out: &mut Writer, schema: &Schema) -> Result<(), DataError> {
        if let Some(text) = self.texts.get(schema) {
            out.raw(text);
            return Ok(());
        }
        let mut text = Writer::record();
        text.json(&self.mapping.schema_to_json(schema)?);
        let text = text.finish();
        out.raw(&text);
        self.texts.insert(text.len(), schema.clone(), text);
        Ok(())
    }

    /// Parses a Connect schema from JSON text, and caches the result for later records.
    fn read_schema(&mut self, text: &[u8]) -> Result<Option<Schema>, DataError> {
        if let Some(schema) = self.schemas.get(text) {
            return Ok(schema.clone());
        }
        let schema = parse_schema(self.mapping, text)?;
        self.schemas
            .insert(text.len(), text.to_vec(), schema.clone());
        Ok(schema)
    }

    /// Decodes a record's JSON. With `schemas.enable`, the schema comes from `schema.content`, or
    /// else from the record's envelope.
    fn read(&mut self, bytes: &[u8]) -> Result<SchemaAndValue> {
        let (schema, payload) = match (self.envelopes, self.content.clone()) {
            (false, _) => (None, bytes),
            (true, Some(schema)) => (Some(schema), bytes),
            (true, None) => match open_envelope(bytes) {
                // Plain JSON may have these two fields too, such as a database's schema by name.
                Ok(Some(([b'"', ..], _))) if self.is_envelope_optional => (None, bytes),
                Ok(Some((schema, payload))) => (self.read_schema(schema)?, payload),
                _ if self.is_envelope_optional && self.role == Role::Key => {
                    let binary = |_| Value::Bytes(Bytes::copy_from_slice(bytes));
                    let key = str::from_utf8(bytes).map_or_else(binary, Value::from);
                    return Ok(SchemaAndValue::schemaless(key));
                }
                Ok(None) if self.is_envelope_optional => (None, bytes),
                Ok(None) => return Err(missing_envelope_error()),
                Err(error) => return Err(error.into()),
            },
        };
        let value = self.mapping.decode(schema.as_ref(), payload)?;
        Ok(SchemaAndValue { schema, value })
    }
}

impl Converter for JsonConverter {
    fn encode(&mut self, _: &str, data: &SchemaAndValue) -> Result<Option<Bytes>> {
        if data.schema.is_none() && data.value.is_null() {
            return Ok(None);
        }

        let mut out = Writer::record();
        if self.envelopes {
            out.begin_object();
            out.key("schema");
            match &data.schema {
                Some(schema) => self.write_schema(&mut out, schema)?,
                None => out.null(),
            }
            out.key("payload");
        }

        self.mapping
            .write(&mut out, data.schema.as_ref(), &data.value)?;
        if self.envelopes {
            out.end_object();
        }
        Ok(Some(out.finish().into()))
    }

    fn decode(&mut self, _: &str, bytes: Option<&Bytes>) -> Result<SchemaAndValue> {
        let Some(bytes) = bytes else {
            return Ok(SchemaAndValue::NULL);
        };
        let is_json =
            || Reader::of_record(bytes).skip().is_ok() && bytes.trim_ascii().starts_with(b"{");
        self.read(bytes).map_err(|error| {
            if is_json() {
                error
            } else {
                suggest_converter(error, bytes, CLASS)
            }
        })
    }

    /// A row of a SQL table has its schema in a header instead of an envelope.
    fn decode_with_headers(
        &mut self,
        topic: &str,
        bytes: Option<&Bytes>,
        headers: &[(String, Option<Bytes>)],
    ) -> Result<SchemaAndValue> {
        let needs_schema = self.envelopes && self.content.is_none();
        let table = needs_schema.then(|| self.tables.get(topic, headers));
        let (schema, value) = match (table.flatten(), bytes) {
            (Some(table), Some(bytes)) if self.role == Role::Key => {
                (&table.key_schema, Value::Struct(table.key(bytes)?))
            }
            (Some(table), Some(bytes)) if let Some(schema) = &table.value_schema => {
                (schema, self.mapping.decode(Some(schema), bytes)?)
            }
            _ => return self.decode(topic, bytes),
        };
        let schema = Some(schema.clone());
        Ok(SchemaAndValue { schema, value })
    }
}

/// Parses a Connect schema from its JSON form. A JSON `null` gives `None`.
fn parse_schema(mapping: Mapping, text: &[u8]) -> Result<Option<Schema>, DataError> {
    let json = Json::parse(text)?;
    (!json.is_null())
        .then(|| mapping.schema_from_json(&json))
        .transpose()
}

/// Splits Connect's JSON envelope `{"schema": …, "payload": …}` into its two unparsed parts.
/// Returns `None` unless the JSON has exactly those two fields.
fn open_envelope(bytes: &[u8]) -> Result<Option<(&[u8], &[u8])>, DataError> {
    let mut json = Reader::of_record(bytes);
    let mut schema = None;
    let mut payload = None;
    let mut has_other_keys = false;
    if json.peek()? == Token::Object {
        json.begin_object()?;
        while let Some(key) = json.next_key()? {
            let text = Some(json.raw()?);
            match &*key {
                "schema" => schema = text,
                "payload" => payload = text,
                _ => has_other_keys = true,
            }
        }
    } else {
        json.skip()?;
    }
    json.end()?;

    if has_other_keys {
        return Ok(None);
    }
    Ok(schema.zip(payload))
}

/// Builds the error for JSON that lacks the `schema` and `payload` envelope. The message begins
/// with the Java converter's wording, since people search for that.
fn missing_envelope_error() -> Error {
    Error::record(
        "JsonConverter with schemas.enable requires \"schema\" and \"payload\" fields and may not contain \
         additional fields. For plain JSON, set schemas.enable=false, or give its schema in schema.content.",
    )
    .with_key(SCHEMAS_ENABLE)
}
