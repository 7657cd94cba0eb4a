//! The reader of topics for SQL, the lake and the console.
//!
//! A value comes with a [`Schema`], but is not narrowed to Connect's types. The schema's
//! [`Meaning`] gives its logical type, an integer beyond 64 bits is a decimal, and a time that
//! Connect cannot hold is its text.
#![allow(missing_docs, reason = "only our own crates read topics so")]

mod envelope;
pub(crate) mod meaning;
pub(crate) mod names;
mod table_columns;
#[cfg(all(test, feature = "formats"))]
mod tests;
mod text;

use std::borrow::Cow;

use bytes::Bytes;
pub use ottla_base::change_events::TABLE_HEADER;

pub use self::envelope::{Envelopes, is_envelope_row};
pub use self::meaning::{Exact, Meaning, instant, is_unsigned, needs_schema, without_meanings};
pub use self::names::{Names, aliases};
pub use self::table_columns::{
    COLUMNS_HEADER, ColumnType, KeyFormat, KeyWindow, NULL_KEY, TableColumns, TableReader,
    TableReaders,
};
pub use self::text::{integer, is_unavailable, plain_text, to_json, to_text};
#[cfg(feature = "formats")]
use crate::registry::{Deserializer, ErrorKind, Opened, Registry, Settings};
use crate::wire::{self, SchemaId};
use crate::{DataError, Schema, Value};

pub type Headers = [(Bytes, Option<Bytes>)];

/// The header that marks a change event as a `TRUNCATE`, with the value of [`TABLE_HEADER`].
pub const TRUNCATE_HEADER: &str = "__ottla.truncate.v1";
/// The parameter of a captured column's schema with `TABLE.COLUMN`, two numbers that a rename
/// keeps.
pub const COLUMN_ID: &str = "ottla.id.v1";
/// The parameter of a captured column's schema that marks its text as a time of day.
pub const IS_TIME: &str = "ottla.time.v1";
/// The parameter of a captured column's schema that marks its trailing spaces as padding.
pub const IS_PADDED: &str = "ottla.padded.v1";
/// The name of the key's schema where a captured table has no key, after the topic and a dot. Its
/// field is a digest of the row.
pub const ROW_DIGEST: &str = "RowDigest";
/// The header with the id of the SQL query that has written a table's row.
pub const QUERY_HEADER: &str = "__ottla.query.v1";

/// A decoder of either the keys or the values of one topic's records.
#[derive(Debug, Default)]
pub struct Reader {
    is_key: bool,
    envelopes: Envelopes,
    /// The registry's deserializer, with the topic's name.
    #[cfg(feature = "formats")]
    registry: Option<(Deserializer, String)>,
}

/// A record's key or value that was decoded with a schema, together with that schema and its
/// origin.
#[derive(Debug)]
pub struct Decoded<'a> {
    pub origin: Origin<'a>,
    /// The schema, or `None` if it states no types, so that only `json` has them.
    pub schema: Option<Schema>,
    pub value: Value,
    /// The payload, if it is JSON.
    pub json: Option<Cow<'a, [u8]>>,
    /// Whether `json` has properties that the schema lacks, or bytes follow an Avro value.
    pub has_unread: bool,
}

/// The form in which a decoded record's schema was given: a `JsonConverter` envelope, Avro,
/// Protobuf or JSON Schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin<'a> {
    /// A `JsonConverter` envelope, with the JSON of its schema.
    Envelope(&'a [u8]),
    Avro,
    Protobuf,
    JsonSchema,
}

/// A failure to convert a record, caused either by the record itself or by the schema registry.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Record(#[from] DataError),
    /// The registry could not supply the schema. Nothing is known about the record, so it must not
    /// be skipped.
    #[error("{0}")]
    Registry(String),
}

impl Reader {
    /// Creates a decoder of a topic's keys or values. Decoding blocks whenever a schema must be
    /// fetched from the registry. With `is_restricted`, schemas that are not registered under the
    /// topic's subject are refused: see [`Deserializer::only_of_topics`].
    #[cfg(feature = "formats")]
    pub fn new(
        topic: &str,
        registry: Option<std::sync::Arc<dyn Registry>>,
        mut settings: Settings,
        is_restricted: bool,
    ) -> Self {
        settings.options = settings.options.exact();
        let is_key = settings.is_key;
        let registry = registry.map(|registry| {
            (
                Deserializer::new(registry, settings).only_of_topics(is_restricted),
                topic.to_owned(),
            )
        });
        Self {
            is_key,
            envelopes: Envelopes::default(),
            registry,
        }
    }

    /// Decodes a record's key or value with its schema. Returns `None` if it has no schema, or if
    /// it has a schema id but no registry is configured.
    #[inline]
    pub fn read<'a>(
        &self,
        bytes: &'a [u8],
        headers: &Headers,
    ) -> Option<Result<Decoded<'a>, Error>> {
        match schema_id(bytes, headers, self.is_key) {
            Some(_) => self.registered(bytes, headers),
            None => self.envelopes.read(bytes).map(Ok),
        }
    }

    /// Decodes a record's key or value with its schema from the schema registry. Fails if the data
    /// has no schema id. Returns `None` if no registry is configured.
    #[cfg(feature = "formats")]
    pub fn registered<'a>(
        &self,
        bytes: &'a [u8],
        headers: &Headers,
    ) -> Option<Result<Decoded<'a>, Error>> {
        let opened = self.open(bytes, headers)?;
        Some(opened.and_then(|opened| Ok(opened.codec.read(opened.payload)?)))
    }

    /// Finds the codec and the payload that [`Reader::registered`] would decode.
    #[cfg(feature = "formats")]
    pub fn open<'a>(
        &self,
        bytes: &'a [u8],
        headers: &Headers,
    ) -> Option<Result<Opened<'a>, Error>> {
        let (deserializer, topic) = self.registry.as_ref()?;
        let opened = deserializer
            .open(topic, bytes, schema_id_header(headers, self.is_key))
            .map_err(|error| match error.kind {
                ErrorKind::Data | ErrorKind::NotFound | ErrorKind::Refused => {
                    DataError::new(error).into()
                }
                _ => Error::Registry(error.to_string()),
            });
        Some(opened)
    }

    /// Returns `None` always. This stub replaces the decoding of records with a registry schema in
    /// a build without the feature `formats`.
    #[cfg(not(feature = "formats"))]
    fn registered<'a>(&self, _: &'a [u8], _: &Headers) -> Option<Result<Decoded<'a>, Error>> {
        None
    }
}

impl Decoded<'_> {
    /// Returns the value as JSON with logical types: a decimal is a number, and a time is ISO text.
    pub fn to_json(&self) -> String {
        match &self.json {
            Some(json) if self.is_plain_json() || self.has_unread => {
                String::from_utf8_lossy(json).into_owned()
            }
            _ => to_json(self.schema.as_ref(), &self.value),
        }
    }

    /// Returns whether the record's raw JSON can be shown as it is: it has no schema, or a JSON
    /// Schema without bytes or logical types to convert.
    pub fn is_plain_json(&self) -> bool {
        self.schema
            .as_ref()
            .is_none_or(|schema| self.origin == Origin::JsonSchema && !needs_schema(schema))
    }
}

/// Reads the schema id of a record's key or value, from the record's headers or else from the start
/// of `bytes`. Ids below 1 are ignored, since a small serialised integer also begins with zero
/// bytes.
#[inline]
pub fn schema_id(bytes: &[u8], headers: &Headers, is_key: bool) -> Option<SchemaId> {
    let prefix = schema_id_header(headers, is_key).unwrap_or(bytes);
    // The magic byte is 0 before an id, and 1 before a GUID.
    if !matches!(prefix, [0 | 1, ..]) {
        return None;
    }

    match wire::split(prefix) {
        Ok((SchemaId::Id(..=0), _)) | Err(_) => None,
        Ok((id, _)) => Some(id),
    }
}

/// Returns the value of the last header that carries the key's or the value's schema id.
#[inline]
pub fn schema_id_header(headers: &Headers, is_key: bool) -> Option<&[u8]> {
    headers
        .iter()
        .rfind(|(name, _)| name == wire::header_name(is_key))?
        .1
        .as_deref()
}

/// Decodes the `_uXXXX` escapes in the name of a captured table's topic.
pub fn unescape_name(mut text: &str) -> String {
    let mut units = Vec::new();
    while let Some(letter) = text.chars().next() {
        let unit = text
            .strip_prefix("_u")
            .and_then(|rest| u16::from_str_radix(rest.get(..4)?, 16).ok());
        units.push(unit.unwrap_or(letter as u16));
        text = &text[if unit.is_some() {
            "_uXXXX".len()
        } else {
            letter.len_utf8()
        }..];
    }
    String::from_utf16_lossy(&units)
}

/// Runs the fuzz targets of the schemas that records carry with them.
pub(crate) fn fuzz(bytes: &[u8]) {
    envelope::fuzz(bytes);
    table_columns::fuzz(bytes);
}
