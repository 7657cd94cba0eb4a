//! `{"schema": …, "payload": …}`, which `JsonConverter` writes by default.

use std::sync::{Mutex, PoisonError};

use super::{Decoded, Origin};
use crate::cache::MAX_CACHED_BYTES;
use crate::json::{Json, Mapping, Reader};
use crate::{Schema, Value};

const SCHEMAS_MAX: usize = 32;

/// A reader of `JsonConverter` records with `schema` and `payload`, which caches recent schemas by
/// their text.
#[derive(Debug, Default)]
pub struct Envelopes(Mutex<Vec<(Vec<u8>, Schema)>>);

impl Envelopes {
    /// Decodes a `JsonConverter` record with `schema` and `payload`; `None` for any other bytes. A
    /// payload that does not fit its schema is returned as JSON without a schema.
    #[inline]
    pub fn read<'a>(&self, bytes: &'a [u8]) -> Option<Decoded<'a>> {
        let first = bytes
            .trim_ascii_start()
            .strip_prefix(b"{")?
            .trim_ascii_start();
        if first.starts_with(b"\"schema\"") || first.starts_with(b"\"payload\"") {
            self.decode(bytes)
        } else {
            None
        }
    }

    /// Decodes a JSON object that has exactly the members `schema` and `payload`; `None` for
    /// anything else, or if the schema is invalid.
    fn decode<'a>(&self, bytes: &'a [u8]) -> Option<Decoded<'a>> {
        let mut reader = Reader::of_record(bytes);
        let mut text = None;
        let mut payload = None;
        reader.begin_object().ok()?;
        while let Some(name) = reader.next_key().ok()? {
            match &*name {
                "schema" if text.is_none() => text = Some(reader.raw().ok()?),
                "payload" if payload.is_none() => payload = Some(reader.raw().ok()?),
                _ => return None,
            }
        }

        let (text, payload) = text.zip(payload)?;
        if !reader.at_end() {
            return None;
        }

        let schema = self.schema(text)?;
        let (schema, (value, has_unread)) =
            match Mapping::default().decode_exactly(&schema, payload) {
                Ok(read) => (Some(schema), read),
                Err(_) => (None, (Value::Null, false)),
            };
        Some(Decoded {
            origin: Origin::Envelope(text),
            schema,
            value,
            json: Some(payload.into()),
            has_unread,
        })
    }

    /// Parses and caches the schema part of a Connect JSON envelope, the object with `schema` and
    /// `payload`. Returns `None` if the schema is invalid.
    fn schema(&self, text: &[u8]) -> Option<Schema> {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, schema)) = known.iter().rfind(|(own, _)| own == text) {
            return Some(schema.clone());
        }

        let schema = Mapping::default()
            .schema_from_json(&Json::parse(text).ok()?)
            .ok()?;
        if known.len() == SCHEMAS_MAX
            || known.iter().map(|(own, _)| own.len()).sum::<usize>() > MAX_CACHED_BYTES
        {
            known.clear();
        }
        known.push((text.to_vec(), schema.clone()));
        Some(schema)
    }
}

/// Tells whether a SQL row is a struct still wrapped in `JsonConverter`'s `{"schema": …, "payload":
/// …}` envelope. Pass the names and values of the row's last two columns.
pub fn is_envelope_row(names: [&str; 2], [schema, payload]: [&Json; 2]) -> bool {
    names == ["SCHEMA", "PAYLOAD"]
        && schema["TYPE"].as_str() == Some("struct")
        && payload.as_object().is_some()
}

/// Runs the fuzz target for JSON envelopes that carry their own schema. Panics if a decoded record
/// renders as nothing, or its schema ends up with a repeated field name.
pub(crate) fn fuzz(bytes: &[u8]) {
    if let Some(decoded) = Envelopes::default().read(bytes) {
        assert!(!decoded.to_json().is_empty());
        let names = decoded
            .schema
            .map(|schema| super::Names::default().align(&schema));
        assert!(names.is_none_or(|schema| schema.repeated_field().is_none()));
    }
}
