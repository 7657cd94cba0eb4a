//! Reads records that name their schemas.

use std::sync::{Arc, Mutex};

use super::{ErrorKind, Registry, Result, Settings, locked};
use crate::cache::Cache;
use crate::codec::Codec;
use crate::wire::{self, SchemaId};
use crate::{DataError, Format, SchemaAndValue};

/// A deserialiser of Avro, Protobuf and JSON Schema records, which fetches their schemas from a
/// registry and caches them.
#[derive(Debug)]
pub struct Deserializer {
    registry: Arc<dyn Registry>,
    settings: Settings,
    /// The schema that all records are read as.
    reader: Option<Arc<Codec>>,
    is_restricted: bool,
    /// The cached codecs, by topic, schema id and message indexes.
    known: Mutex<Cache<(String, SchemaId, Vec<u32>), Codecs>>,
}

/// A record split into its schema id and payload, with that schema's codec, ready to be decoded.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Opened<'a> {
    /// The schema that the record names.
    pub id: SchemaId,
    /// The codec of that schema.
    pub codec: Arc<Codec>,
    /// The record without its prefix.
    pub payload: &'a [u8],
    reader: Option<Arc<Codec>>,
}

/// The codec of a fetched writer schema, with that of the reader schema if there is one.
#[derive(Clone, Debug)]
struct Codecs {
    codec: Arc<Codec>,
    reader: Option<Arc<Codec>>,
}

impl Deserializer {
    /// Creates a deserialiser that reads each record with the schema that it was written with. If
    /// `settings.use_latest` is set, it uses the subject's latest schema instead.
    pub fn new(registry: Arc<dyn Registry>, settings: Settings) -> Self {
        let known = Mutex::new(Cache::new(settings.cached_schemas));
        Self {
            registry,
            settings,
            reader: None,
            is_restricted: false,
            known,
        }
    }

    /// Sets the reader schema, to which every record is converted from its writer's schema; see
    /// [`Codec::decode_from`].
    #[must_use]
    pub fn with_reader(self, reader: Codec) -> Self {
        Self {
            reader: Some(Arc::new(reader)),
            ..self
        }
    }

    /// Sets whether a record is decoded only if its schema is registered under its own topic's
    /// subject. Without this check, a producer could put any schema's id in a record, and so reveal
    /// that schema's fields to the topic's readers.
    #[doc(hidden)]
    #[must_use]
    pub fn only_of_topics(self, is_restricted: bool) -> Self {
        Self {
            is_restricted,
            ..self
        }
    }

    /// Deserialises a record's key or value. `header` is the value of its schema id header,
    /// [`wire::header_name`], if it has one.
    pub fn deserialize(
        &self,
        topic: &str,
        bytes: &[u8],
        header: Option<&[u8]>,
    ) -> Result<SchemaAndValue> {
        Ok(self.open(topic, bytes, header)?.read()?)
    }

    /// Parses a record's schema id, from `header` if given, and fetches that schema unless it is
    /// cached. The payload is not decoded yet.
    pub fn open<'a>(
        &self,
        topic: &str,
        bytes: &'a [u8],
        header: Option<&[u8]>,
    ) -> Result<Opened<'a>> {
        let (id, mut rest) = wire::split(header.unwrap_or(bytes))?;
        let mut known = self.codecs_for(topic, id, Vec::new())?;
        if known.codec.parsed().format() == Format::Protobuf {
            let indexes;
            (indexes, rest) = wire::split_indexes(rest)?;
            if indexes != [0] {
                known = self.codecs_for(topic, id, indexes)?;
            }
        }

        let payload = if header.is_some() {
            bytes
        } else {
            &bytes[bytes.len() - rest.len()..]
        };
        Ok(Opened {
            id,
            codec: known.codec,
            payload,
            reader: known.reader,
        })
    }

    /// Returns whether [`Deserializer::open`] can read a record without a request to the registry.
    /// This is so if the record's schema is cached, or if the record has no schema id.
    #[cfg(feature = "native")]
    pub(super) fn is_ready(&self, topic: &str, bytes: &[u8], header: Option<&[u8]>) -> bool {
        let Ok((id, _)) = wire::split(header.unwrap_or(bytes)) else {
            return true;
        };
        locked(&self.known)
            .get(&(topic.to_owned(), id, Vec::new()))
            .is_some()
    }

    /// Returns the codecs for the writer schema `id` and for the reader schema, if there is one.
    /// They come from the cache or else the registry. `indexes` selects the Protobuf message; an
    /// empty list means the first.
    fn codecs_for(&self, topic: &str, id: SchemaId, indexes: Vec<u32>) -> Result<Codecs> {
        let key = (topic.to_owned(), id, indexes);
        if let Some(known) = locked(&self.known).get(&key) {
            return Ok(known.clone());
        }
        let known = self.fetch(topic, id, if key.2.is_empty() { &[0] } else { &key.2 })?;
        locked(&self.known).insert(known.codec.parsed().canonical().len(), key, known.clone());
        Ok(known)
    }

    /// Fetches the schema `id` from the registry, and builds its codecs. `indexes` selects the
    /// Protobuf message.
    fn fetch(&self, topic: &str, id: SchemaId, indexes: &[u32]) -> Result<Codecs> {
        let registry = &self.registry;
        let settings = &self.settings;
        let definition = registry.schema(id, settings.subject(topic, None).ok().as_deref());
        let definition = definition.map_err(|error| {
            error.after(format_args!("The record's schema {id} cannot be fetched"))
        })?;

        if self.is_restricted || registry.is_restricted() {
            let subject = settings.subject(topic, None)?;
            registry
                .lookup(&subject, &definition, false)
                .map_err(|error| {
                    let problem = match error.kind {
                        ErrorKind::NotFound => "is not among those of",
                        _ => "cannot be looked up in",
                    };
                    error.after(format_args!("The record's schema {id} {problem} {subject}"))
                })?;
        }

        let mut codec =
            Codec::of_indexes(&registry.parse(&definition)?, indexes, settings.options)?;
        let subject = settings.subject(topic, codec.name());
        let mut reader = self.reader.clone();
        if reader.is_none() && settings.use_latest {
            let latest = registry
                .version(&subject?, None)
                .map_err(|error| error.attribute_to_setting("use.latest.version"))?;
            let own = Codec::with_same_message(
                &registry.parse(&latest.definition)?,
                Some(&codec),
                settings.options,
            )?;
            reader = Some(Arc::new(own.with_version(Some(latest.version))));
        } else if settings.fetch_versions
            && let Some(subject) = subject.ok()
        {
            // A copy of a topic has records whose schemas are under other subjects.
            codec = match registry.lookup(&subject, &definition, false) {
                Ok(registered) => codec.with_version(Some(registered.version)),
                Err(error) if error.kind == ErrorKind::Unreachable => return Err(error),
                Err(_) => codec,
            };
        }

        Ok(Codecs {
            codec: Arc::new(codec),
            reader,
        })
    }
}

impl Opened<'_> {
    /// Decodes the record's payload to a Connect value. The result includes the Connect schema if
    /// [`Codec::schema`] can provide one.
    pub fn read(&self) -> Result<SchemaAndValue, DataError> {
        let reader = self.reader.as_ref().unwrap_or(&self.codec);
        Ok(SchemaAndValue {
            schema: reader.schema().ok().cloned(),
            value: reader.decode_from(&self.codec, self.payload)?,
        })
    }
}
