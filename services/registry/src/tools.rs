//! The records of `kafka-avro-console-producer` and its five siblings: lines of JSON on the one
//! side, and records with the id of their schema on the other.
//!
//! Everything else, from the options to the splitting of lines, is that of Kafka's console tools.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use ottla_auth::Keys;
use ottla_formats::Format;
use ottla_formats::codec::Codec;
use ottla_formats::registry::{Definition, Deserializer, HttpRegistry, Registry, Settings, Writer};
use ottla_formats::wire::{SchemaId, header_name};
use ottla_kafka::{ConsumerRecord, ProducerRecord};

/// The tools, and the format that each writes. A consumer reads all three.
pub const TOOLS: [(&str, Format); 6] = [
    ("kafka-avro-console-producer", Format::Avro),
    ("kafka-avro-console-consumer", Format::Avro),
    ("kafka-protobuf-console-producer", Format::Protobuf),
    ("kafka-protobuf-console-consumer", Format::Protobuf),
    ("kafka-json-schema-console-producer", Format::Json),
    ("kafka-json-schema-console-consumer", Format::Json),
];

/// The help text of the producers. `TOOL` stands for the tool's name.
pub const PRODUCER_HELP: &str = "\
TOOL --bootstrap-server HOST:PORT --topic TOPIC --property value.schema=SCHEMA

Writes each line of JSON as a record with a schema. It has the options and the properties of
kafka-console-producer, and these properties (--property KEY=VALUE, or --reader-config FILE):

  schema.registry.url     http://localhost:8081 unless it is set. A login: basic.auth.user.info,
                          bearer.auth.token. TLS: schema.registry.ssl.*
  value.schema            The schema; or value.schema.file, or value.schema.id
  value.refs              Its references: [{\"name\": …, \"subject\": …, \"version\": …}]
  value.schema.full.name  The message of a Protobuf file, if it is not the first
  key.schema, key.refs …  The same for keys, with parse.key=true
  key.serializer          Keys without a schema: Kafka's StringSerializer, ShortSerializer,
                          IntegerSerializer or LongSerializer
  auto.register.schemas, use.latest.version, normalize.schemas, value.subject.name.strategy,
  value.schema.id.serializer, json.fail.invalid.schema
                          As for Confluent's serializers
";

/// The help text of the consumers. `TOOL` stands for the tool's name.
pub const CONSUMER_HELP: &str = "\
TOOL --bootstrap-server HOST:PORT --topic TOPIC [--from-beginning]

Prints each record that has a schema as a line of JSON. It has the options and the properties of
kafka-console-consumer, and these properties (--property KEY=VALUE, or --formatter-config FILE):

  schema.registry.url  http://localhost:8081 unless it is set. A login: basic.auth.user.info,
                       bearer.auth.token. TLS: schema.registry.ssl.*
  key.deserializer     Keys without a schema: one of Kafka's, such as StringDeserializer
  print.schema.ids     Prints the schema's id after a key and a value, behind schema.id.separator
";

const URL: &str = "schema.registry.url";

/// The console producer's serialiser of JSON keys and values into Avro, Protobuf or JSON Schema
/// records.
#[derive(Debug)]
pub struct Encoder {
    key: Option<KeyFormat>,
    value: SchemaSerializer,
}

/// The format in which the console producer writes record keys.
#[derive(Debug)]
enum KeyFormat {
    Schema(SchemaSerializer),
    Text,
    /// An integer of this many bytes.
    Integer(usize),
}

/// The schema, codec and registry settings with which the console producer serialises either keys
/// or values.
#[derive(Debug)]
struct SchemaSerializer {
    registry: Arc<dyn Registry>,
    definition: Definition,
    codec: Codec,
    settings: Settings,
    writer: OnceLock<Writer>,
}

impl Encoder {
    /// Creates an encoder with the key and value schemas that the console producer's `--property`
    /// options name.
    pub fn new<'a>(
        format: Format,
        properties: impl Iterator<Item = (&'a str, &'a str)>,
    ) -> Result<Self, String> {
        let keys = collect_properties(properties);
        Self::with_registry(
            format,
            keys.clone(),
            Arc::new(HttpRegistry::from_keys(&keys).map_err(error_message)?),
        )
    }

    /// Creates a console producer's record encoder from its properties in `keys`, using the given
    /// schema registry.
    fn with_registry(
        format: Format,
        mut keys: Keys,
        registry: Arc<dyn Registry>,
    ) -> Result<Self, String> {
        if let Some(older) = keys.get("auto.register").map(str::to_owned) {
            keys.set("auto.register.schemas", &older, "auto.register");
        }

        keys.set_default("json.fail.invalid.schema", "true");
        let side = |is_key| SchemaSerializer::new(format, &keys, registry.clone(), is_key);
        let key = match keys
            .get("key.serializer")
            .and_then(|class| class.rsplit('.').next())
        {
            _ if !is_true(&keys, "parse.key") => None,
            None => Some(KeyFormat::Schema(side(true)?)),
            Some("StringSerializer") => Some(KeyFormat::Text),
            Some("ShortSerializer") => Some(KeyFormat::Integer(2)),
            Some("IntegerSerializer") => Some(KeyFormat::Integer(4)),
            Some("LongSerializer") => Some(KeyFormat::Integer(8)),
            Some(other) => {
                return Err(format!(
                    "key.serializer: {other} is none of StringSerializer, ShortSerializer, IntegerSerializer and \
                     LongSerializer. For keys with a schema, set key.schema in its place"
                ));
            }
        };
        Ok(Self {
            key,
            value: side(false)?,
        })
    }

    /// Replaces a record's textual key and value with their serialised bytes, using the configured
    /// schemas or key format. A null key or value stays null.
    pub fn encode(&self, record: &mut ProducerRecord) -> Result<(), String> {
        let ProducerRecord {
            topic,
            key,
            value,
            headers,
            ..
        } = record;
        if let Some((form, key)) = self.key.as_ref().zip(key.as_mut()) {
            match form {
                KeyFormat::Schema(side) => *key = side.write(topic, key, headers)?,
                KeyFormat::Integer(bytes) => *key = encode_integer(key, *bytes)?,
                KeyFormat::Text => {}
            }
        }

        if let Some(value) = value {
            *value = self.value.write(topic, value, headers)?;
        }
        Ok(())
    }
}

impl SchemaSerializer {
    /// Creates a console producer's serialiser for record keys or values. Its schema is the one
    /// that the `key.*` or `value.*` properties in `keys` specify.
    fn new(
        format: Format,
        keys: &Keys,
        registry: Arc<dyn Registry>,
        is_key: bool,
    ) -> Result<Self, String> {
        let side = key_or_value(is_key);
        let key = |ending: &str| format!("{side}.{ending}");
        if let Some(unbuilt) = ["metadata", "rule.set"]
            .map(key)
            .iter()
            .find(|key| keys.get(key).is_some())
        {
            return Err(format!(
                "{unbuilt} is not supported: register the schema with it, and set {side}.schema.id"
            ));
        }

        let mut settings = Settings::from_keys(keys, is_key).map_err(error_message)?;
        let (source, definition) = load_definition(format, keys, &*registry, side)?;
        let wrong = |error: &dyn std::fmt::Display| format!("{source}: {error}");
        let parsed = registry.parse(&definition).map_err(|error| wrong(&error))?;
        // Comments are not kept, so they may be in any encoding.
        if keys.get(&key("schema.id")).is_none()
            && ottla_text::encoding::is_garbled(parsed.canonical())
        {
            return Err(wrong(
                &"the schema has bytes that are not UTF-8: save it as UTF-8",
            ));
        }

        if parsed.format() != format {
            return Err(wrong(&format!(
                "the schema is of type {}, and this tool writes {format}",
                parsed.format()
            )));
        }

        let codec = match keys.get(&key("schema.full.name")) {
            Some(name) => Codec::of_message(&parsed, name, settings.options),
            None => Codec::new(&parsed, settings.options),
        };

        // A schema that is named by its id is in the registry, with whatever metadata it has.
        if let Some(id) = keys.get(&key("schema.id")).and_then(|id| id.parse().ok())
            && !settings.auto_register
        {
            settings.use_id = settings.use_id.or(Some(id));
        }

        let codec = codec.map_err(|error| wrong(&error))?;
        Ok(Self {
            registry,
            definition,
            codec,
            settings,
            writer: OnceLock::new(),
        })
    }

    /// Serialises one key or value from JSON, and adds the schema id to `headers` if it is sent
    /// there.
    fn write(
        &self,
        topic: &str,
        json: &[u8],
        headers: &mut Vec<(Bytes, Option<Bytes>)>,
    ) -> Result<Bytes, String> {
        let unfit = |error| {
            format!(
                "the {} does not fit its schema: {error}",
                key_or_value(self.settings.is_key)
            )
        };
        let writer = match self.writer.get() {
            Some(writer) => writer,
            None => {
                // Check the first line before registering, so that a mistake leaves no schema in
                // the registry.
                self.codec.from_json(json, &mut Vec::new()).map_err(unfit)?;
                let writer = Writer::for_codec(
                    &*self.registry,
                    topic,
                    &self.definition,
                    self.codec.clone(),
                    &self.settings,
                );
                let writer = writer.map_err(error_message)?;
                self.writer.get_or_init(|| writer)
            }
        };

        headers.extend(
            writer
                .header()
                .map(|(name, id)| (name.into(), Some(id.into()))),
        );
        writer.write_json(json).map(Bytes::from).map_err(unfit)
    }
}

/// Loads the schema that the properties give for `side`, which is `key` or `value`. Returns the
/// name of its property or file, for messages, and the schema.
fn load_definition(
    format: Format,
    keys: &Keys,
    registry: &dyn Registry,
    side: &str,
) -> Result<(String, Definition), String> {
    let given = |ending: &str| keys.get(&format!("{side}.{ending}"));
    if let Some(id) = given("schema.id") {
        let source = format!("{side}.schema.id={id}");
        let id = id
            .parse()
            .map_err(|_| format!("{source}: it is no number"))?;
        let found = registry
            .schema(SchemaId::Id(id), None)
            .map_err(|error| format!("{source}: {error}"))?;
        return Ok((source, found));
    }

    let (source, text) = match (given("schema"), given("schema.file")) {
        (Some(text), _) => (format!("{side}.schema"), text.to_owned()),
        (None, Some(path)) => (
            path.to_owned(),
            ottla_process::text::read(path)
                .map_err(|error| format!("{path}: cannot be read: {error}"))?,
        ),
        (None, None) => {
            return Err(format!(
                "Must provide the {side} schema in either {side}.schema, {side}.schema.id, or {side}.schema.file"
            ));
        }
    };

    let references = given("refs")
        .map(serde_json::from_str)
        .transpose()
        .map_err(|error| format!("{side}.refs: {error}"))?;
    Ok((
        source,
        Definition::new(format, text).with_references(references.unwrap_or_default()),
    ))
}

/// Parses a key as a signed integer and encodes it big-endian in `bytes` bytes.
fn encode_integer(text: &[u8], bytes: usize) -> Result<Bytes, String> {
    let text = String::from_utf8_lossy(text);
    let unused_bits = 64 - 8 * bytes;
    let number = text
        .parse::<i64>()
        .ok()
        .filter(|number| number << unused_bits >> unused_bits == *number);
    let number =
        number.ok_or_else(|| format!("the key '{text}' is no integer of {} bits", 8 * bytes))?;
    Ok(Bytes::copy_from_slice(&number.to_be_bytes()[8 - bytes..]))
}

/// A formatter that decodes a consumed record's key and value by their registry schemas, for
/// printing as JSON.
#[derive(Debug)]
pub struct Decoder {
    /// `None` if keys are not printed, or are left to one of Kafka's deserializers.
    key: Option<Deserializer>,
    value: Option<Deserializer>,
    /// `None` unless ids are printed.
    id_separator: Option<String>,
    null: String,
}

impl Decoder {
    /// Creates a decoder of schema registry records from a console consumer's formatter properties,
    /// such as `schema.registry.url`.
    pub fn new<'a>(properties: impl Iterator<Item = (&'a str, &'a str)>) -> Result<Self, String> {
        let properties = Vec::from_iter(properties);
        let registry = HttpRegistry::from_keys(&collect_properties(properties.iter().copied()))
            .map_err(error_message)?;
        Self::with_registry(&properties, Arc::new(registry))
    }

    /// Creates the decoder from the console consumer's formatter properties, looking schemas up in
    /// `registry`.
    fn with_registry(
        properties: &[(&str, &str)],
        registry: Arc<dyn Registry>,
    ) -> Result<Self, String> {
        let keys = &collect_properties(properties.iter().copied());
        // `Keys` trims its values, and a separator may be a blank.
        let written = |key: &str| {
            properties
                .iter()
                .find(|given| given.0 == key)
                .map(|given| given.1)
        };
        let deserializer = |is_key, is_printed: bool| {
            let is_ours = is_printed
                && keys
                    .get(&format!("{}.deserializer", key_or_value(is_key)))
                    .is_none();
            let settings = Settings::from_keys(keys, is_key).map_err(error_message)?;
            Ok::<_, String>(is_ours.then(|| Deserializer::new(registry.clone(), settings)))
        };

        let separator = written("schema.id.separator").unwrap_or("\t");
        Ok(Self {
            key: deserializer(true, is_true(keys, "print.key"))?,
            value: deserializer(
                false,
                keys.get("print.value").is_none() || is_true(keys, "print.value"),
            )?,
            id_separator: is_true(keys, "print.schema.ids").then(|| separator.to_owned()),
            null: written("null.literal").unwrap_or("null").to_owned(),
        })
    }

    /// Replaces a record's key and value with their JSON. The error names its partition and offset.
    pub fn decode(&self, record: &mut ConsumerRecord) -> Result<(), String> {
        let ConsumerRecord {
            topic,
            partition,
            offset,
            key,
            value,
            headers,
            ..
        } = record;

        for (is_key, deserializer, bytes) in [(true, &self.key, key), (false, &self.value, value)] {
            let Some(deserializer) = deserializer else {
                continue;
            };
            let header = headers
                .iter()
                .rfind(|(name, _)| name == header_name(is_key))
                .and_then(|(_, id)| id.as_deref());
            let shown = bytes.as_ref().map(|bytes| {
                let opened = deserializer
                    .open(topic, bytes, header)
                    .map_err(error_message)?;
                Ok((
                    opened
                        .codec
                        .to_json(opened.payload)
                        .map_err(error_message)?,
                    opened.id.to_string(),
                ))
            });

            let shown = shown.transpose().map_err(|error: String| {
                let advice = if is_key { " For keys without a schema, set key.deserializer." } else { "" };
                let error = error.trim_end_matches('.');
                format!(
                    "the {} at offset {offset} of {topic}-{partition} cannot be read: {error}.{advice}",
                    key_or_value(is_key)
                )
            })?;
            let (json, id) = shown.unwrap_or_else(|| (self.null.clone(), self.null.clone()));
            *bytes = Some(
                self.id_separator
                    .as_ref()
                    .map(|separator| format!("{json}{separator}{id}"))
                    .unwrap_or(json)
                    .into(),
            );
        }
        Ok(())
    }
}

/// Collects the `--property` options, with a default for the registry's URL.
fn collect_properties<'a>(properties: impl Iterator<Item = (&'a str, &'a str)>) -> Keys {
    let mut keys = Keys::default();
    properties.for_each(|(key, value)| keys.set(key, value, "--property"));
    keys.set_default(URL, "http://localhost:8081");
    keys
}

/// Tells whether the boolean setting `key` is true. As in Kafka's tools, any value but `true` is
/// false.
fn is_true(keys: &Keys, key: &str) -> bool {
    keys.flag(key, false) == Ok(true)
}

/// Returns "key" or "value".
fn key_or_value(is_key: bool) -> &'static str {
    if is_key { "key" } else { "value" }
}

/// Converts an error to its message.
fn error_message(error: impl ToString) -> String {
    error.to_string()
}

#[cfg(test)]
mod tests {
    use ottla_formats::registry::MemoryRegistry;

    use super::*;

    const ORDER: &str =
        r#"{"type":"record","name":"Order","fields":[{"name":"note","type":["null","string"]}]}"#;

    fn written(
        registry: &Arc<MemoryRegistry>,
        format: Format,
        properties: &[(&str, &str)],
        key: &str,
        value: &str,
    ) -> Result<ConsumerRecord, String> {
        let mut record = ProducerRecord::new("orders", value.to_owned()).with_key(key.to_owned());
        Encoder::with_registry(
            format,
            collect_properties(properties.iter().copied()),
            registry.clone(),
        )?
        .encode(&mut record)?;

        let ProducerRecord {
            topic,
            key,
            value,
            headers,
            ..
        } = record;
        Ok(ConsumerRecord {
            topic,
            partition: 0,
            offset: 7,
            timestamp: 0,
            log_append_time: false,
            key,
            value,
            headers,
            leader_epoch: 0,
        })
    }

    fn shown(
        registry: &Arc<MemoryRegistry>,
        properties: &[(&str, &str)],
        mut record: ConsumerRecord,
    ) -> Result<[Bytes; 2], String> {
        Decoder::with_registry(properties, registry.clone())?.decode(&mut record)?;
        Ok([record.key, record.value].map(Option::unwrap_or_default))
    }

    #[test]
    fn keys_and_values_come_back_with_their_ids() {
        let registry = Arc::default();
        let value = r#"{"note":{"string":"커피"}}"#;
        let properties = [
            ("parse.key", "true"),
            ("key.schema", r#""long""#),
            ("value.schema", ORDER),
        ];
        let record = written(&registry, Format::Avro, &properties, "5", value).unwrap();
        assert_eq!(record.key.as_deref(), Some(&[0, 0, 0, 0, 1, 10][..]));

        let printing = [
            ("print.key", "true"),
            ("print.schema.ids", "true"),
            ("schema.id.separator", " "),
        ];
        assert_eq!(
            shown(&registry, &printing, record).unwrap(),
            ["5 1".to_owned(), format!("{value} 2")]
        );
        assert!(
            written(
                &registry,
                Format::Avro,
                &[("value.schema.id", "2")],
                "",
                value
            )
            .is_ok()
        );

        let refusal = written(
            &registry,
            Format::Json,
            &[("value.schema.id", "2")],
            "",
            value,
        )
        .unwrap_err();
        assert_eq!(
            refusal,
            "value.schema.id=2: the schema is of type AVRO, and this tool writes JSON"
        );
    }

    #[test]
    fn a_message_is_chosen_by_its_name_and_a_key_may_have_no_schema() {
        let registry = Arc::default();
        let properties = [
            (
                "value.schema",
                "syntax = 'proto3'; package p; message A {} message B { int32 n = 1; }",
            ),
            ("value.schema.full.name", "p.B"),
            ("parse.key", "true"),
            (
                "key.serializer",
                "org.apache.kafka.common.serialization.ShortSerializer",
            ),
        ];
        let record = written(
            &registry,
            Format::Protobuf,
            &properties,
            "-2",
            r#"{"n": 3}"#,
        )
        .unwrap();

        assert_eq!(
            shown(&registry, &[], record.clone()).unwrap(),
            [&b"\xff\xfe"[..], br#"{"n":3}"#]
        );
        let refusal = shown(&registry, &[("print.key", "true")], record).unwrap_err();
        assert!(
            refusal.starts_with("the key at offset 7 of orders-0")
                && refusal.ends_with("set key.deserializer."),
            "{refusal}"
        );
        assert!(
            written(&registry, Format::Protobuf, &properties, "32768", "{}")
                .unwrap_err()
                .contains("16 bits")
        );
    }

    #[test]
    fn a_schema_file_has_to_be_unicode_outside_its_comments() {
        let with_file = |format, bytes: &[u8]| {
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, bytes).unwrap();
            written(
                &Arc::default(),
                format,
                &[("value.schema.file", file.path().to_str().unwrap())],
                "",
                "{}",
            )
        };
        let cases: [(_, &[u8]); 3] = [
            (Format::Avro, b"{\"type\":\"int\",\"note\":\"caf\xe9\"}"),
            (Format::Json, b"{\"title\":\"caf\xe9\"}"),
            (
                Format::Protobuf,
                b"message A { optional string a = 1 [default = 'caf\xe9']; }",
            ),
        ];

        for (format, bytes) in cases {
            assert!(
                with_file(format, bytes)
                    .unwrap_err()
                    .ends_with("save it as UTF-8")
            );
        }
        with_file(Format::Protobuf, b"// caf\xe9\nmessage A {}").unwrap();
    }

    #[test]
    fn a_wrong_first_line_registers_nothing() {
        let registry = Arc::default();
        let refusal = written(
            &registry,
            Format::Json,
            &[("value.schema", r#"{"type":"string"}"#)],
            "",
            "1",
        )
        .unwrap_err();
        assert!(
            refusal.starts_with("the value does not fit its schema"),
            "{refusal}"
        );
        assert!(registry.subjects().unwrap().is_empty());
    }
}
