//! Writes records that name their schemas.

use std::sync::{Arc, Mutex};

use super::{Definition, Error, ErrorKind, Registered, Registry, Result, Settings, locked};
use crate::cache::Cache;
use crate::codec::Codec;
use crate::wire::{self, SchemaId};
use crate::{DataError, Format, JsonPolicy, Schema, Value};

/// A serialiser of Connect values into records with registered schemas. It caches a [`Writer`] for
/// each pair of topic and schema.
#[derive(Debug)]
pub struct Serializer {
    registry: Arc<dyn Registry>,
    format: Format,
    settings: Settings,
    writers: Mutex<Cache<(String, Option<Schema>), Arc<Writer>>>,
}

/// An encoder of records in one schema whose id is already known, so that it never calls the
/// registry.
#[derive(Clone, Debug)]
pub struct Writer {
    id: SchemaId,
    codec: Codec,
    /// The encoded schema id and message indexes.
    frame: Vec<u8>,
    /// The header that holds the frame, if the record does not begin with it.
    header: Option<&'static str>,
}

impl Serializer {
    /// Creates a serializer that translates the schemas of values to `format`.
    pub fn new(registry: Arc<dyn Registry>, format: Format, settings: Settings) -> Self {
        let writers = Mutex::new(Cache::new(settings.cached_schemas));
        Self {
            registry,
            format,
            settings,
            writers,
        }
    }

    /// Serializes a value as a record's bytes. It is not for tombstones, which have no bytes.
    pub fn serialize(
        &self,
        topic: &str,
        schema: Option<&Schema>,
        value: &Value,
    ) -> Result<Vec<u8>> {
        Ok(self.writer(topic, schema)?.write(schema, value)?)
    }

    /// Returns the cached writer for this topic and schema, registering or looking up the schema on
    /// first use.
    pub fn writer(&self, topic: &str, schema: Option<&Schema>) -> Result<Arc<Writer>> {
        let key = (topic.to_owned(), schema.cloned());
        if let Some(writer) = locked(&self.writers).get(&key) {
            return Ok(writer.clone());
        }

        let writer = Arc::new(Writer::for_schema(
            &*self.registry,
            topic,
            self.format,
            schema,
            &self.settings,
        )?);
        locked(&self.writers).insert(writer.codec.parsed().canonical().len(), key, writer.clone());
        Ok(writer)
    }
}

impl Writer {
    /// Creates a writer of a topic's keys or values. It registers the schema `definition`, or looks
    /// up an existing schema, as `settings` specify.
    pub fn new(
        registry: &dyn Registry,
        topic: &str,
        definition: &Definition,
        settings: &Settings,
    ) -> Result<Self> {
        let codec = Codec::new(&registry.parse(definition)?, settings.options)?;
        Self::for_codec(registry, topic, definition, codec, settings)
    }

    /// Creates a serialiser for `topic` by translating a Connect schema to `format`. Without a
    /// `schema`, it uses the registered schema that `settings` selects through `use_latest` or
    /// `use_id`, if any.
    pub fn for_schema(
        registry: &dyn Registry,
        topic: &str,
        format: Format,
        schema: Option<&Schema>,
        settings: &Settings,
    ) -> Result<Self> {
        if schema.is_none() && selects_existing_schema(settings) {
            return Self::for_selected_schema(
                registry,
                &settings.subject(topic, None)?,
                format,
                None,
                settings,
            );
        }

        let codec = Codec::for_schema(format, schema, settings.options)?;
        Self::for_codec(
            registry,
            topic,
            &codec.parsed().into(),
            codec.clone(),
            settings,
        )
    }

    /// Creates a serialiser that encodes with `codec`. It gets the schema id by registering or
    /// looking up `definition`, unless `settings` select an existing schema. If a Protobuf
    /// `definition` declares several message types, `codec` may encode any one of them.
    pub fn for_codec(
        registry: &dyn Registry,
        topic: &str,
        definition: &Definition,
        codec: Codec,
        settings: &Settings,
    ) -> Result<Self> {
        let subject = settings.subject(topic, codec.name())?;
        if selects_existing_schema(settings) {
            return Self::for_selected_schema(
                registry,
                &subject,
                definition.format,
                Some(&codec),
                settings,
            );
        }

        let registered = if settings.auto_register {
            let registered = registry.register(&subject, definition, settings.normalize);
            registered.map_err(|error| {
                error.after(format_args!("The schema cannot be registered as {subject}"))
            })?
        } else {
            registry.lookup(&subject, definition, settings.normalize).map_err(|error| match error.kind {
                ErrorKind::NotFound => Error::setting(
                    "auto.register.schemas",
                    format_args!("The subject {subject} lacks this schema. Register it, or set use.latest.version=true: {}", crate::parsed::shortened(&*definition.text)),
                ),
                _ => error,
            })?
        };
        Ok(Self::for_registered_schema(&registered, codec, settings))
    }

    /// Creates a writer that encodes values with `codec` and prefixes each with the schema id.
    pub fn of(id: SchemaId, codec: Codec) -> Self {
        let mut frame = Vec::new();
        wire::prefix(id, &mut frame);
        if let Some(indexes) = codec.message_indexes() {
            wire::write_indexes(&indexes, &mut frame);
        }
        Self {
            id,
            codec,
            frame,
            header: None,
        }
    }

    /// Creates a writer for the registered schema that `use.schema.id` or `use.latest.version`
    /// selects. `own` is the codec of the data's own schema, if any. In strict mode, fails unless
    /// the selected schema can read that data.
    fn for_selected_schema(
        registry: &dyn Registry,
        subject: &str,
        format: Format,
        own: Option<&Codec>,
        settings: &Settings,
    ) -> Result<Self> {
        let (key, strict_key, is_strict) = match settings.use_id {
            Some(_) => (
                "use.schema.id",
                "id.compatibility.strict",
                settings.id_strict,
            ),
            None => (
                "use.latest.version",
                "latest.compatibility.strict",
                settings.latest_strict,
            ),
        };

        let found = match settings.use_id {
            Some(id) => registry
                .schema(SchemaId::Id(id), Some(subject))
                .map(|definition| Registered::new(id, 0, definition)),
            None => registry.version(subject, None),
        };
        let found = found.map_err(|error| error.attribute_to_setting(key))?;
        let id = found.id;
        let parsed = registry.parse(&found.definition)?;
        if parsed.format() != format {
            return Err(Error::setting(
                key,
                format_args!("The schema {id} is {}, not {format}.", parsed.format()),
            ));
        }

        let checked = if is_strict {
            own.map(|own| parsed.incompatibilities(own.parsed(), JsonPolicy::Strict))
        } else {
            None
        };
        if let Some(reason) = checked.iter().flatten().next() {
            let message = format_args!(
                "The schema {id} of {subject} cannot read the record's own schema: {reason}"
            );
            return Err(ErrorKind::Refused.because(message).with_key(strict_key));
        }

        Ok(Self::for_registered_schema(
            &found,
            Codec::with_same_message(&parsed, own, settings.options)?,
            settings,
        ))
    }

    /// Creates an encoder of record keys or values that tags each record with the Schema Registry
    /// id of `registered`. `settings` decides whether the id goes in a header or in the payload.
    fn for_registered_schema(registered: &Registered, codec: Codec, settings: &Settings) -> Self {
        let id = match registered.guid {
            Some(guid) if settings.id_in_header => SchemaId::Guid(guid),
            _ => SchemaId::Id(registered.id),
        };
        let header = settings
            .id_in_header
            .then(|| wire::header_name(settings.is_key));
        Self {
            header,
            ..Self::of(id, codec)
        }
    }

    /// Serialises a value as a record's key or value, in this writer's registered schema. `schema`
    /// is the value's own Connect schema; see [`Codec::encode`].
    pub fn write(&self, schema: Option<&Schema>, value: &Value) -> Result<Vec<u8>, DataError> {
        let mut out = self.start_record();
        self.codec.encode(schema, value, &mut out).map(|()| out)
    }

    /// Serialises a value given as JSON text, such as Avro's JSON encoding, into a record's key or
    /// value. [`Codec::from_json`] does the conversion.
    pub fn write_json(&self, text: &[u8]) -> Result<Vec<u8>, DataError> {
        let mut out = self.start_record();
        self.codec.from_json(text, &mut out).map(|()| out)
    }

    /// Returns the name and value of the record header that carries the schema id. Returns `None`
    /// unless the settings put that id in a header.
    pub fn header(&self) -> Option<(&'static str, Vec<u8>)> {
        Some((self.header?, self.frame.clone()))
    }

    /// Returns the registry id of the schema with which this writer serialises records.
    pub fn id(&self) -> SchemaId {
        self.id
    }

    /// Returns the codec of the records' schema.
    pub fn codec(&self) -> &Codec {
        &self.codec
    }

    /// Returns a new record buffer that begins with the schema id prefix, unless the id goes in a
    /// header.
    fn start_record(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(128);
        out.extend_from_slice(if self.header.is_none() {
            &self.frame
        } else {
            &[]
        });
        out
    }
}

/// Returns whether the settings select an existing schema, by id or as the latest version.
fn selects_existing_schema(settings: &Settings) -> bool {
    !settings.auto_register && (settings.use_latest || settings.use_id.is_some())
}
