//! The registry's schemas for the records of `ottla produce`, `ottla tail` and a node's
//! `POST /topics/NAME`.

#[cfg(feature = "import")]
pub(super) mod import;

use std::borrow::Cow;
use std::cell::{Cell, LazyCell};
use std::sync::Arc;
use std::time::Duration;

use ottla_auth::Keys;
use ottla_broker::http::topics::{CompileSchema, Encode, JsonForm, SchemaSource};
use ottla_formats::codec::Codec;
use ottla_formats::registry::{Definition, Error, ErrorKind, HttpRegistry, Registry, Settings};
use ottla_formats::topic::{self, Reader};
use ottla_formats::wire::{self, SchemaId};
use ottla_formats::{DataError, ParsedSchema};
use ottla_kafka::ConsumerRecord;
use ottla_service::terminal::escape;

use super::cluster::{Cluster, Endpoint, Service};
use super::{Result, message};
use crate::outages::PATIENCE;

pub(super) const REGISTRY: Service = Service {
    name: "the registry",
    key: "schema.registry.url",
    local_url: "http://localhost:8081",
};

pub(crate) const COMPILE_FOR_NODE: Option<CompileSchema> = Some(compile_for_node);

/// An encoder of lines in the latest schemas of a topic's subjects. Without a schema, a key or
/// value stays as it is.
#[derive(Default)]
pub(super) struct Encoder {
    /// `None` unless a registry has responded.
    registry: Option<HttpRegistry>,
    key: Option<Subject>,
    value: Option<Subject>,
}

/// The latest schema of a subject.
struct Subject {
    name: String,
    #[cfg_attr(
        not(feature = "import"),
        expect(dead_code, reason = "only an import reads it")
    )]
    definition: Definition,
    codec: Codec,
    /// The schema's id, as each record begins with it.
    prefix: Vec<u8>,
}

/// A decoder of the keys and values that begin with a schema's id.
pub(super) struct Decoder {
    key: Reader,
    value: Reader,
    /// Whether the user has named a registry, whose failure is then an error.
    is_named: bool,
    /// Whether the guessed registry has failed, and is not asked again.
    is_absent: Cell<bool>,
    has_warned: Cell<bool>,
    /// Whether the topic's values have a subject. The registry is asked at the first plain value.
    has_subject: LazyCell<bool, Box<dyn FnOnce() -> bool>>,
}

/// Creates a client of a registry, which waits for a response for `timeout` and does not retry.
pub(super) fn client(endpoint: &Endpoint, timeout: Duration) -> Result<HttpRegistry> {
    let mut keys = endpoint.keys.clone();
    keys.set(REGISTRY.key, &endpoint.url, "the registry's URL");
    keys.set_default("max.retries", "0");
    keys.set_default("http.read.timeout.ms", &timeout.as_millis().to_string());
    let registry = HttpRegistry::from_keys(&keys).map_err(message)?;
    Ok(
        match endpoint.kafka_login().and_then(|login| login.parse().ok()) {
            Some(login) => {
                registry.for_caller([(http::header::AUTHORIZATION, login)].into_iter().collect())
            }
            None => registry,
        },
    )
}

fn compile_for_node(source: SchemaSource) -> std::result::Result<Arc<Encode>, Error> {
    let SchemaSource {
        subject,
        id,
        is_key,
        ..
    } = source;
    let mut keys = Keys::default();
    for (key, value) in source
        .keys
        .iter()
        .filter(|(key, _)| key.starts_with("ssl.truststore."))
    {
        keys.set(
            &format!("schema.registry.{key}"),
            value,
            "the node's settings",
        );
    }
    let endpoint = Endpoint {
        url: source.url,
        keys,
        is_guessed: false,
    };
    let unusable = |why| ErrorKind::Refused.because(why);
    let registry = client(&endpoint, PATIENCE)
        .map_err(unusable)?
        .for_caller(source.headers);

    let definition = registry.schema(SchemaId::Id(id), Some(&subject))?;
    let parsed = registry.parse(&definition)?;
    let subject = Subject::of_parsed(subject, id, definition, &parsed).map_err(unusable)?;
    Ok(Arc::new(move |json: &[u8], form| match form {
        JsonForm::Standard => subject.encode_standard(json),
        JsonForm::Shown if is_key => subject.encode_key(json),
        JsonForm::Shown => subject.encode(json),
    }))
}

/// Tells whether a record's value begins with a schema's id.
pub(super) fn has_schema(record: &ConsumerRecord) -> bool {
    record
        .value
        .as_ref()
        .is_some_and(|value| topic::schema_id(value, &record.headers, false).is_some())
}

impl Encoder {
    pub(super) fn new(
        cluster: &Cluster,
        url: Option<&str>,
        topic: &str,
        has_keys: bool,
    ) -> Result<Self> {
        let Some(endpoint) = cluster.endpoint(&REGISTRY, url) else {
            return Ok(Self::default());
        };
        if endpoint.is_absent() {
            return Ok(Self::default());
        }

        let registry = client(&endpoint, PATIENCE)?;
        let has_registry = Cell::new(true);
        let find = |side: &str| {
            let name = format!("{topic}-{side}");
            match registry.version(&name, None) {
                Ok(latest) => Subject::new(name, latest.id, latest.definition, &registry).map(Some),
                Err(Error {
                    code: Some(40401), ..
                }) => Ok(None),
                // Another program has the port beside the local broker.
                Err(Error {
                    code: None, kind, ..
                }) if endpoint.is_guessed && kind != ErrorKind::Unreachable => {
                    has_registry.set(false);
                    Ok(None)
                }
                Err(error) => Err(format!(
                    "{name} cannot be looked up, so nothing was sent (--raw uses no schema): {error}"
                )),
            }
        };

        let value = find("value")?;
        let key = if has_keys { find("key")? } else { None };
        Ok(Self {
            registry: has_registry.get().then_some(registry),
            key,
            value,
        })
    }

    /// Tells whether a registry has said which schemas the topic has.
    pub(super) fn has_registry(&self) -> bool {
        self.registry.is_some()
    }

    pub(super) fn has_value_schema(&self) -> bool {
        self.value.is_some()
    }

    pub(super) fn has_key_schema(&self) -> bool {
        self.key.is_some()
    }

    pub(super) fn key<'a>(&self, key: &'a [u8]) -> Result<Cow<'a, [u8]>> {
        self.key.as_ref().map_or(Ok(key.into()), |subject| {
            subject.encode_key(key).map(Cow::from)
        })
    }

    pub(super) fn value<'a>(&self, json: &'a [u8]) -> Result<Cow<'a, [u8]>> {
        self.value.as_ref().map_or(Ok(json.into()), |subject| {
            subject.encode(json).map(Cow::from)
        })
    }
}

impl Subject {
    fn new(name: String, id: i32, definition: Definition, registry: &HttpRegistry) -> Result<Self> {
        let parsed = registry.parse(&definition);
        let parsed = parsed.map_err(|error| format!("the schema of {name}: {error}"))?;
        Self::of_parsed(name, id, definition, &parsed)
    }

    fn of_parsed(
        name: String,
        id: i32,
        definition: Definition,
        parsed: &ParsedSchema,
    ) -> Result<Self> {
        let mut options = Settings::default().options.exact();
        options.validate_json = true;

        let codec = Codec::new(parsed, options);
        let codec = codec.map_err(|error| format!("the schema of {name}: {error}"))?;

        let mut prefix = Vec::new();
        wire::prefix(SchemaId::Id(id), &mut prefix);
        if let Some(indexes) = codec.message_indexes() {
            wire::write_indexes(&indexes, &mut prefix);
        }

        Ok(Self {
            name,
            definition,
            codec,
            prefix,
        })
    }

    /// Encodes a key. A string needs no quotes, since `-k kim` is what users type.
    fn encode_key(&self, key: &[u8]) -> Result<Vec<u8>> {
        let as_string = |error| {
            let quoted = str::from_utf8(key).map(|text| serde_json::Value::from(text).to_string());
            quoted
                .ok()
                .and_then(|json| self.encode(json.as_bytes()).ok())
                .ok_or(error)
        };
        self.encode(key).or_else(as_string)
    }

    fn encode(&self, json: &[u8]) -> Result<Vec<u8>> {
        let text = str::from_utf8(json).map_err(|_| "it is not UTF-8")?;
        let mut bytes = self.prefix.clone();
        match self.codec.encode_shown(text, &mut bytes) {
            Ok(()) => Ok(bytes),
            // Such as the lines of kafka-avro-console-consumer.
            Err(error) => self.encode_standard(json).map_err(|_| self.misfit(&error)),
        }
    }

    /// Encodes the JSON of the format's own specification.
    fn encode_standard(&self, json: &[u8]) -> Result<Vec<u8>> {
        let mut bytes = self.prefix.clone();
        let encoded = self.codec.from_json(json, &mut bytes);
        encoded.map(|()| bytes).map_err(|error| self.misfit(&error))
    }

    fn misfit(&self, error: &DataError) -> String {
        format!("it does not fit the schema of {}: {error}", self.name)
    }
}

impl Decoder {
    /// Creates a decoder, which asks the registry nothing until it gets a record.
    pub(super) fn new(cluster: &Cluster, url: Option<&str>, topic: &str) -> Result<Self> {
        let endpoint = cluster.endpoint(&REGISTRY, url);
        let registry = endpoint
            .as_ref()
            .map(|endpoint| client(endpoint, PATIENCE))
            .transpose()?;
        let registry = registry.map(|registry| Arc::new(registry) as Arc<dyn Registry>);
        let reader = |is_key| {
            let mut settings = Settings::default();
            settings.is_key = is_key;
            Reader::new(topic, registry.clone(), settings, false)
        };
        let subject = format!("{topic}-value");
        let of_lookup = registry.clone();
        let has_subject = move || of_lookup.is_some_and(|it| it.version(&subject, None).is_ok());
        Ok(Self {
            has_subject: LazyCell::new(Box::new(has_subject)),
            key: reader(true),
            value: reader(false),
            is_named: endpoint.is_some_and(|endpoint| !endpoint.is_guessed),
            is_absent: Cell::new(false),
            has_warned: Cell::new(false),
        })
    }

    /// Tells whether the record's value is plain although its topic has a schema, so that the
    /// topic's consumers will stop at it.
    pub(super) fn lacks_schema(&self, record: &ConsumerRecord) -> bool {
        record.value.is_some() && !has_schema(record) && *self.has_subject
    }

    /// Returns the key as one line of JSON, or `None` if it has no schema.
    pub(super) fn key(&self, record: &ConsumerRecord) -> Result<Option<String>> {
        self.decode(record, true)
    }

    /// Returns the value as one line of JSON, or `None` if it has no schema.
    pub(super) fn value(&self, record: &ConsumerRecord) -> Result<Option<String>> {
        self.decode(record, false)
    }

    fn decode(&self, record: &ConsumerRecord, is_key: bool) -> Result<Option<String>> {
        let (reader, bytes) = if is_key {
            (&self.key, &record.key)
        } else {
            (&self.value, &record.value)
        };
        let has_id = |bytes: &&[u8]| topic::schema_id(bytes, &record.headers, is_key).is_some();
        if self.is_absent.get() {
            return Ok(None);
        }
        let Some(bytes) = bytes.as_deref().filter(has_id) else {
            return Ok(None);
        };

        let reason = match reader.registered(bytes, &record.headers) {
            // JSON has raw line breaks only as white space.
            Some(Ok(decoded)) => return Ok(Some(decoded.to_json().replace(['\n', '\r'], " "))),
            Some(Err(topic::Error::Record(error))) => error.to_string(),
            Some(Err(error)) if self.is_named => return Err(error.to_string()),
            Some(Err(error)) => {
                self.is_absent.set(true);
                error.to_string()
            }
            None => "name its registry with --schema-registry".to_owned(),
        };

        // A key that is a number can look like a schema's id.
        if !is_key && !self.has_warned.replace(true) {
            let ConsumerRecord {
                topic,
                partition,
                offset,
                ..
            } = record;
            eprintln!(
                "WARN {topic}-{partition} at offset {offset} seems to have a schema, and is shown as bytes: {}",
                escape(&reason)
            );
        }
        Ok(None)
    }
}
