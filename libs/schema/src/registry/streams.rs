//! Topics with registered schemas in an application of `ottla-streams`.
//!
//! A record flows as a [`Json<T>`], which is also its format in the application's own stores and
//! repartition topics. While the registry is unavailable, a task waits and skips nothing.

use ottla_client::ConsumerRecord;
use ottla_streams::{
    Consumed, Data, Decoder, Encoder, Json, Produced, Record, Result, Serde, Shared, not_null,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::SchemaSerde;
use crate::wire;

/// Builds the `Consumed` that makes `StreamsBuilder::stream` or `table` read a topic with these key
/// and value encodings.
pub fn consumed<K: Serde, V: Serde>(
    topic: &str,
    key: impl Encoding<K>,
    value: impl Encoding<V>,
) -> Consumed<K, V> {
    Consumed::topics(&[topic]).decoder(TopicEncodings(key, value))
}

/// Builds the `Produced` that makes `KStream::to` write a topic with these key and value encodings.
/// The schemas are registered now, so that a refused schema keeps the application from starting.
pub fn produced<K: Serde, V: Serde>(
    topic: &str,
    key: impl Encoding<K>,
    value: impl Encoding<V>,
) -> Result<Produced<K, V>> {
    Ok(Produced::from(topic).encoder(TopicSerializers(
        key.writer(topic, true)?,
        value.writer(topic, false)?,
    )))
}

/// The way in which a Streams application serialises a topic's keys or values of type `T`.
/// [`Plain`] needs no schema registry. [`SchemaSerde<T>`] uses the registry for a `Json<T>`, or for
/// an `Option<Json<T>>` if the topic has tombstones.
pub trait Encoding<T>: Shared {
    /// Decodes a record's key or value. `bytes` is `None` for a null, and `header` is the value of
    /// its schema id header, if any.
    #[doc(hidden)]
    fn read(&self, topic: &str, bytes: Option<&[u8]>, header: Option<&[u8]>) -> Result<T>;

    /// Creates the serialiser of a topic's keys or values, registering the schema if this encoding
    /// has one.
    #[doc(hidden)]
    fn writer(&self, topic: &str, is_key: bool) -> Result<SerializeFn<T>>;
}

/// Appends the bytes of a `T`, or gives false for a null.
type SerializeFn<T> = Box<dyn Fn(&T, &mut Vec<u8>) -> Result<bool> + Send + Sync>;

/// The encoding that uses a type's own serialisation and no schema registry, such as UTF-8 for a
/// `String`.
#[derive(Clone, Copy, Debug)]
pub struct Plain;

impl<T: Serde> Encoding<T> for Plain {
    fn read(&self, _: &str, bytes: Option<&[u8]>, _: Option<&[u8]>) -> Result<T> {
        T::deserialize(bytes)
    }

    fn writer(&self, _: &str, _: bool) -> Result<SerializeFn<T>> {
        Ok(Box::new(T::serialize_into))
    }
}

impl<T: Serialize + DeserializeOwned + Data> Encoding<Json<T>> for SchemaSerde<T> {
    fn read(&self, topic: &str, bytes: Option<&[u8]>, header: Option<&[u8]>) -> Result<Json<T>> {
        Ok(Json(self.deserialize(topic, not_null(bytes)?, header)?))
    }

    fn writer(&self, topic: &str, is_key: bool) -> Result<SerializeFn<Json<T>>> {
        let wrong = |message| {
            Err(ottla_streams::ErrorKind::Config.because(format_args!("{topic}: {message}")))
        };
        if self.settings().is_key != is_key {
            return wrong("keys need SchemaSerde::for_keys, and values SchemaSerde::new");
        } else if self.settings().id_in_header {
            return wrong("an application cannot write a schema's id in a header");
        }

        let writer = SchemaSerde::writer(self, topic)?;
        Ok(Box::new(move |value, out| {
            out.extend(
                writer
                    .write_serde(&value.0)
                    .map_err(|error| ottla_streams::ErrorKind::Production.because(error))?,
            );
            Ok(true)
        }))
    }
}

impl<T: Serialize + DeserializeOwned + Data> Encoding<Option<Json<T>>> for SchemaSerde<T> {
    fn read(
        &self,
        topic: &str,
        bytes: Option<&[u8]>,
        header: Option<&[u8]>,
    ) -> Result<Option<Json<T>>> {
        bytes
            .map(|_| Encoding::<Json<T>>::read(self, topic, bytes, header))
            .transpose()
    }

    fn writer(&self, topic: &str, is_key: bool) -> Result<SerializeFn<Option<Json<T>>>> {
        let write = Encoding::<Json<T>>::writer(self, topic, is_key)?;
        Ok(Box::new(move |value, out| {
            value.as_ref().map_or(Ok(false), |value| write(value, out))
        }))
    }
}

/// The encodings with which a topic's keys and values are read.
struct TopicEncodings<Key, Value>(Key, Value);

impl<K, V, Key: Encoding<K>, Value: Encoding<V>> Decoder<K, V> for TopicEncodings<Key, Value> {
    fn has_timestamps(&self) -> bool {
        false
    }

    fn timestamp(&self, raw: &ConsumerRecord) -> Result<i64> {
        Ok(raw.timestamp)
    }

    fn decode(&self, raw: &ConsumerRecord) -> Result<Option<Record<K, V>>> {
        let header = |is_key| {
            raw.headers
                .iter()
                .rfind(|(name, _)| name == wire::header_name(is_key))?
                .1
                .as_deref()
        };
        let key = self.0.read(&raw.topic, raw.key.as_deref(), header(true))?;
        let value = self
            .1
            .read(&raw.topic, raw.value.as_deref(), header(false))?;

        // Headers flow on to the output, where these would name the wrong schemas.
        let mut headers = raw.headers.clone();
        headers.retain(|(name, _)| {
            [true, false]
                .iter()
                .all(|is_key| name != wire::header_name(*is_key))
        });
        Ok(Some(Record {
            key,
            value,
            timestamp: raw.timestamp,
            headers,
        }))
    }
}

/// The serialisers of a topic's keys and values.
struct TopicSerializers<K, V>(SerializeFn<K>, SerializeFn<V>);

impl<K: Serde, V: Serde> Encoder<K, V> for TopicSerializers<K, V> {
    fn window_bytes(&self) -> usize {
        K::WINDOW_BYTES
    }

    fn key(&self, key: &K, bytes: &mut Vec<u8>) -> Result<bool> {
        self.0(key, bytes)
    }

    fn value(&self, value: &V, bytes: &mut Vec<u8>) -> Result<bool> {
        self.1(value, bytes)
    }
}
