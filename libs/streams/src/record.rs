//! Records as processors see them.

use bytes::Bytes;
use ottla_protocol::Str;

/// A record's headers: names and nullable values, in their order.
pub type Headers = Vec<(Bytes, Option<Bytes>)>;

/// A record that passes through a topology, with its key, value, timestamp and headers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record<K, V> {
    /// The key, by which the record is partitioned.
    pub key: K,
    /// The payload.
    pub value: V,
    /// The record's timestamp, in ms since 1970.
    pub timestamp: i64,
    /// The headers, in order. A name may be repeated.
    pub headers: Headers,
}

impl<K, V> Record<K, V> {
    /// Creates a record without headers. `timestamp` is in ms since the epoch.
    pub fn new(key: K, value: V, timestamp: i64) -> Self {
        Self {
            key,
            value,
            timestamp,
            headers: Headers::new(),
        }
    }

    /// Returns another record with this one's timestamp and headers.
    pub fn with<K2, V2>(&self, key: K2, value: V2) -> Record<K2, V2> {
        Record {
            key,
            value,
            timestamp: self.timestamp,
            headers: self.headers.clone(),
        }
    }

    /// Replaces the key and the value, and keeps the timestamp and the headers.
    pub fn map<K2, V2>(self, mapper: impl FnOnce(K, V) -> (K2, V2)) -> Record<K2, V2> {
        let (key, value) = mapper(self.key, self.value);
        Record {
            key,
            value,
            timestamp: self.timestamp,
            headers: self.headers,
        }
    }

    /// Replaces the value, and keeps all else.
    pub fn with_value<V2>(self, value: V2) -> Record<K, V2> {
        self.map(|key, _| (key, value))
    }

    /// Replaces the timestamp, in ms since the epoch.
    #[must_use]
    pub fn with_timestamp(self, timestamp: i64) -> Self {
        Self { timestamp, ..self }
    }

    /// Appends a header.
    #[must_use]
    pub fn with_header(mut self, name: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        self.headers.push((name.into(), Some(value.into())));
        self
    }

    /// Returns the value of the last header of this name.
    pub fn header(&self, name: &str) -> Option<&[u8]> {
        self.headers
            .iter()
            .rfind(|(key, _)| key == name)?
            .1
            .as_deref()
    }
}

/// The topic, partition and offset of the input record that is being processed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordMetadata {
    /// The topic that the record was read from.
    pub topic: Str,
    /// The partition's index.
    pub partition: i32,
    /// The record's offset in that partition.
    pub offset: i64,
}

impl std::fmt::Display for RecordMetadata {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "{}-{} at offset {}",
            self.topic, self.partition, self.offset
        )
    }
}
