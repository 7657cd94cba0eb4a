//! Records as types of the crate `serde`.

use std::marker::PhantomData;
use std::sync::{Arc, Mutex};

use ottla_base::tree::IntoTree as _;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_value::Value as Data;

use super::{Definition, Deserializer, Registry, Result, Settings, Writer, locked};
use crate::cache::Cache;
use crate::codec::{self, Codec, Options};
use crate::json::Json;
use crate::{DataError, Format, Schema, Value, java};

/// Writes and reads a `T` as records of one schema. Clones share their caches.
///
/// Fields are matched by name. A record of another version is read as one of this schema: fields
/// that it lacks get their defaults. An enum is a string, a union is `#[serde(untagged)]`, each
/// member of a oneof is an `Option`, a decimal is a string, and a time is a number.
///
/// ```
/// # use ottla_formats as ottla_schema;
/// use std::sync::Arc;
/// use ottla_schema::Format;
/// use ottla_schema::registry::{Definition, MemoryRegistry, SchemaSerde};
///
/// #[derive(serde::Serialize, serde::Deserialize)]
/// struct Order { item: String }
///
/// let text = r#"syntax = "proto3"; message Order { string item = 1; }"#;
/// let schema = Definition::new(Format::Protobuf, text);
/// let orders = SchemaSerde::<Order>::new(Arc::new(MemoryRegistry::default()), schema)?;
/// let bytes = orders.serialize("orders", &Order { item: "tea".into() })?;
/// assert_eq!(orders.deserialize("orders", &bytes, None)?.item, "tea");
/// # Ok::<(), ottla_schema::registry::Error>(())
/// ```
#[derive(Debug)]
pub struct SchemaSerde<T>(Arc<Shared>, PhantomData<fn(T) -> T>);

/// The schema, settings, cached writers and deserialiser that the clones of a `SchemaSerde` share.
#[derive(Debug)]
struct Shared {
    registry: Arc<dyn Registry>,
    definition: Definition,
    codec: Codec,
    settings: Settings,
    /// The cached writers, by topic.
    writers: Mutex<Cache<String, Arc<Writer>>>,
    deserializer: Deserializer,
}

impl<T> SchemaSerde<T> {
    /// Creates a serde for record values, with Confluent's default settings plus validation of
    /// JSON. For a Protobuf schema, `T` corresponds to its first message. This call contacts the
    /// registry only to fetch the schema's references.
    pub fn new(registry: Arc<dyn Registry>, definition: Definition) -> Result<Self> {
        Self::with_settings(registry, definition, None, defaults(false))
    }

    /// Creates a serde for keys, with the defaults of [`SchemaSerde::new`].
    pub fn for_keys(registry: Arc<dyn Registry>, definition: Definition) -> Result<Self> {
        Self::with_settings(registry, definition, None, defaults(true))
    }

    /// Creates a serde for the schema `definition`, with custom `settings`. For a Protobuf schema,
    /// `message` can name the message type to use.
    pub fn with_settings(
        registry: Arc<dyn Registry>,
        definition: Definition,
        message: Option<&str>,
        mut settings: Settings,
    ) -> Result<Self> {
        settings.options.flatten_unions = true;
        settings.options.wrapper_for_nullables = true;
        let parsed = registry.parse(&definition)?;
        let codec = match message {
            Some(name) => Codec::of_message(&parsed, name, settings.options)?,
            None => Codec::new(&parsed, settings.options)?,
        };
        let deserializer =
            Deserializer::new(registry.clone(), settings.clone()).with_reader(codec.clone());
        let writers = Mutex::new(Cache::new(settings.cached_schemas));
        Ok(Self(
            Arc::new(Shared {
                registry,
                definition,
                codec,
                settings,
                writers,
                deserializer,
            }),
            PhantomData,
        ))
    }

    /// Returns the writer for a topic. The first call registers the schema.
    pub fn writer(&self, topic: &str) -> Result<Arc<Writer>> {
        let Shared {
            registry,
            definition,
            codec,
            settings,
            writers,
            ..
        } = &*self.0;
        if let Some(writer) = locked(writers).get(topic) {
            return Ok(writer.clone());
        }

        let writer = Arc::new(Writer::for_codec(
            &**registry,
            topic,
            definition,
            codec.clone(),
            settings,
        )?);
        locked(writers).insert(0, topic.to_owned(), writer.clone());
        Ok(writer)
    }

    /// Returns the settings that it was created with.
    pub fn settings(&self) -> &Settings {
        &self.0.settings
    }
}

impl<T: Serialize> SchemaSerde<T> {
    /// Serializes a value as the bytes of a record for `topic`.
    pub fn serialize(&self, topic: &str, value: &T) -> Result<Vec<u8>> {
        Ok(self.writer(topic)?.write_serde(value)?)
    }
}

impl<T: DeserializeOwned> SchemaSerde<T> {
    /// Deserialises a record's key or value. `header` is the value of its schema id header,
    /// [`header_name`](crate::wire::header_name), if it has one.
    pub fn deserialize(&self, topic: &str, bytes: &[u8], header: Option<&[u8]>) -> Result<T> {
        let opened = self.0.deserializer.open(topic, bytes, header)?;
        let unfit = |error: &dyn std::fmt::Display| {
            DataError::new(format_args!(
                "the record is no {}: {error}",
                std::any::type_name::<T>()
            ))
        };
        if self.0.definition.format == Format::Json {
            // Serde's own parser may round the last bit of a float.
            let json = Json::parse(opened.payload)
                .map_err(DataError::from)?
                .to_serde();
            return Ok(serde_json::from_value(json).map_err(|error| unfit(&error))?);
        }

        let data = opened.read()?;
        Ok(to_data(data.schema.as_ref(), data.value)
            .deserialize_into()
            .map_err(|error| unfit(&error))?)
    }
}

/// The calls for Tokio. A request to the registry runs on a blocking thread, and all else in place.
#[cfg(feature = "native")]
impl<T: Serialize + DeserializeOwned + 'static> SchemaSerde<T> {
    /// Serializes like [`SchemaSerde::serialize`], without blocking other tasks.
    pub async fn serialize_async(&self, topic: &str, value: &T) -> Result<Vec<u8>> {
        if locked(&self.0.writers).get(topic).is_none() {
            let this = self.clone();
            let topic = topic.to_owned();
            run_blocking(move || this.writer(&topic).map(drop)).await?;
        }
        self.serialize(topic, value)
    }

    /// Deserializes like [`SchemaSerde::deserialize`], without blocking other tasks.
    pub async fn deserialize_async(
        &self,
        topic: &str,
        bytes: &[u8],
        header: Option<&[u8]>,
    ) -> Result<T> {
        if !self.0.deserializer.is_ready(topic, bytes, header) {
            let shared = self.0.clone();
            let topic = topic.to_owned();
            let frame = header.unwrap_or(bytes).to_vec();
            run_blocking(move || shared.deserializer.open(&topic, &frame, None).map(drop)).await?;
        }
        self.deserialize(topic, bytes, header)
    }
}

/// Runs a blocking call on tokio's blocking thread pool.
#[cfg(feature = "native")]
async fn run_blocking(call: impl FnOnce() -> Result<()> + Send + 'static) -> Result<()> {
    tokio::task::spawn_blocking(call)
        .await
        .map_err(|error| super::ErrorKind::Unreachable.because(error))?
}

impl<T> Clone for SchemaSerde<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone(), PhantomData)
    }
}

/// Returns the default serde settings for keys or values, with JSON validation turned on.
fn defaults(is_key: bool) -> Settings {
    Settings {
        is_key,
        options: Options {
            validate_json: true,
            ..Options::default()
        },
        ..Settings::default()
    }
}

impl Writer {
    /// Encodes a `serde` value in the writer's schema.
    pub fn write_serde(&self, value: &impl Serialize) -> Result<Vec<u8>, DataError> {
        match self.codec().parsed().format() {
            Format::Json => self.write_json(&serde_json::to_vec(value).map_err(DataError::new)?),
            _ => self.write(
                None,
                &from_data(serde_value::to_value(value).map_err(DataError::new)?),
            ),
        }
    }
}

/// Converts a `serde` value to a Connect value.
fn from_data(data: Data) -> Value {
    match data {
        Data::Unit | Data::Option(None) => Value::Null,
        Data::Option(Some(inner)) | Data::Newtype(inner) => from_data(*inner),
        Data::Bool(value) => value.into(),
        Data::I8(value) => value.into(),
        Data::I16(value) => value.into(),
        Data::I32(value) => value.into(),
        Data::I64(value) => value.into(),
        Data::U8(value) => i32::from(value).into(),
        Data::U16(value) => i32::from(value).into(),
        Data::U32(value) => i64::from(value).into(),
        Data::U64(value) => {
            i64::try_from(value).map_or_else(|_| Value::Decimal(value.into()), Value::Int64)
        }
        Data::F32(value) => value.into(),
        Data::F64(value) => value.into(),
        Data::Char(value) => value.to_string().into(),
        Data::String(text) => text.into(),
        Data::Bytes(bytes) => bytes.into(),
        Data::Seq(items) => Value::Array(items.into_iter().map(from_data).collect()),
        Data::Map(entries) => Value::Map(
            entries
                .into_iter()
                .map(|(key, value)| (from_data(key), from_data(value)))
                .collect(),
        ),
    }
}

/// Converts a Connect value to a `serde` value.
fn to_data(schema: Option<&Schema>, value: Value) -> Data {
    let element = |value| to_data(schema.and_then(Schema::value_schema), value);
    match value {
        Value::Null => Data::Option(None),
        Value::Boolean(value) => Data::Bool(value),
        Value::Int8(value) => Data::I8(value),
        Value::Int16(value) => Data::I16(value),
        Value::Int32(value) | Value::Date(value) | Value::Time(value) => Data::I32(value),
        Value::Int64(value) if schema.is_some_and(codec::is_unsigned) => {
            Data::U64(value.cast_unsigned())
        }
        Value::Int64(value) | Value::Timestamp(value) => Data::I64(value),
        Value::Float32(value) => Data::F32(value),
        Value::Float64(value) => Data::F64(value),
        Value::String(text) => Data::String(text.to_string()),
        // A `Vec<u8>` takes only a sequence, and the types for bytes take that too.
        Value::Bytes(bytes) => Data::Seq(bytes.iter().copied().map(Data::U8).collect()),
        Value::Decimal(value) => Data::String(java::plain_decimal(&value)),
        Value::Array(values) => Data::Seq(values.into_iter().map(element).collect()),
        Value::Map(entries) => {
            let keys = schema.and_then(Schema::key_schema);
            Data::Map(
                entries
                    .into_iter()
                    .map(|(key, value)| (to_data(keys, key), element(value)))
                    .into_map(),
            )
        }
        Value::Struct(values) => {
            let mut fields = schema.map_or(&[][..], Schema::fields).iter().zip(values);
            if schema.is_some_and(codec::is_avro_union) {
                let member = fields.find(|(_, value)| !value.is_null());
                return member.map_or(Data::Option(None), |(field, value)| {
                    to_data(Some(field.schema()), value)
                });
            }

            Data::Map(
                fields
                    .map(|(field, value)| {
                        (
                            Data::String(field.name().into()),
                            to_data(Some(field.schema()), value),
                        )
                    })
                    .into_map(),
            )
        }
    }
}
