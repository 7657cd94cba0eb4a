//! A record's key, and the bytes by which two keys are the same.

use ottla_schema::cache::Cache;
use ottla_schema::json::Json;
use ottla_schema::topic::{self, Decoded, Envelopes, Headers, Names, Origin, Reader};
use ottla_schema::wire::SchemaId;
use ottla_schema::{Schema, Value};
use ring::digest::{SHA256, digest};

use super::{KeyShape, RowError, Versions};
use crate::columns::{Columns, Object};

/// A longer id is hashed.
const ID_BYTES_MAX: usize = 128;
const FALSE_IDS_MAX: usize = 10_000;

/// A decoder of one topic's record keys.
#[derive(Debug)]
pub(super) struct KeyDecoder {
    /// The second takes only the schemas of the topic's own subject.
    readers: [Reader; 2],
    /// The ids of schemas that longs and UUIDs have seemed to begin with.
    false_ids: Cache<SchemaId, ()>,
    pub(super) versions: Versions,
    pub(super) has_changed: bool,
}

/// A decoded record key: a value with a schema, a JSON object or plain bytes.
pub(super) enum Key<'a> {
    Typed(Schema, Value, Origin<'a>),
    Json(Object<'a>),
    Bytes(&'a [u8]),
}

impl KeyDecoder {
    /// Creates a decoder of record keys, given the key field names known so far. Of the two
    /// `readers`, the second accepts only schemas registered under the topic's own subject.
    pub(super) fn new(readers: [Reader; 2], names: Names) -> Self {
        Self {
            readers,
            has_changed: false,
            false_ids: Cache::new(FALSE_IDS_MAX),
            versions: Versions { names, aligned: Vec::new() },
        }
    }

    /// Decodes a record's key with the field names of the schema that it was written with. A
    /// renamed field is not matched with its name in earlier schemas. This suits tables in which
    /// renaming a key field replaces all rows.
    pub(super) fn read_as_named<'a>(&self, bytes: &'a [u8], headers: &Headers) -> Result<Key<'a>, RowError> {
        Ok(match self.readers[0].read(bytes, headers).transpose()? {
            Some(Decoded { schema: Some(schema), value, origin, .. }) => Key::Typed(schema, value, origin),
            _ => Key::Bytes(bytes),
        })
    }

    /// Decodes a key by its schema, or else as a JSON object, or else keeps its bytes.
    pub(super) fn read<'a>(&mut self, bytes: &'a [u8], headers: &Headers) -> Result<Key<'a>, RowError> {
        let doubtful = topic::schema_id(bytes, headers, true).filter(|_| matches!(bytes.len(), 8 | 16));
        if doubtful.is_some_and(|id| self.false_ids.get(&id).is_some()) {
            return Ok(Key::Bytes(bytes));
        }
        let plain = |bytes: &'a [u8]| {
            bytes
                .starts_with(b"{")
                .then(|| Object::new(bytes).ok())
                .flatten()
                .map_or(Key::Bytes(bytes), Key::Json)
        };
        Ok(match self.readers[usize::from(doubtful.is_some())].read(bytes, headers) {
            Some(Ok(Decoded { schema: Some(schema), value, origin, has_unread: false, .. })) => {
                let mut is_new = false;
                let schema = self.versions.align(&schema, true, |_| is_new = true);
                self.has_changed |= is_new && !self.versions.names.are_in(&schema);
                Key::Typed(schema, value, origin)
            }
            Some(Ok(Decoded { json: Some(std::borrow::Cow::Borrowed(json)), .. })) => plain(json),
            Some(Err(error @ topic::Error::Registry(_))) => return Err(error.into()),
            _ => {
                // Where keys do have schemas, one bad key must not hide those of the others.
                doubtful
                    .into_iter()
                    .filter(|_| self.versions.aligned.is_empty())
                    .for_each(|id| self.false_ids.insert(0, id, ()));
                plain(bytes)
            }
        })
    }
}

impl Key<'_> {
    pub(super) fn is_null(&self) -> bool {
        match self {
            Self::Typed(_, value, _) => value.is_null(),
            Self::Json(object) => object.text() == r#"{"schema":null,"payload":null}"#,
            Self::Bytes(_) => false,
        }
    }

    /// Writes the key into the current row's key columns, unless it is plain bytes.
    pub(super) fn set(&self, columns: &mut Columns) {
        match self {
            Self::Typed(schema, value, _) => columns.set_key(schema, value),
            Self::Json(object) => columns.set_json_key(*object),
            Self::Bytes(_) => {}
        }
    }

    /// Returns the canonical bytes by which record keys are compared. Also adds this key's types
    /// and fields to `shape`, which tracks those of all the table's keys.
    pub(super) fn id(&self, shape: Option<&mut KeyShape>) -> Vec<u8> {
        match self {
            Self::Typed(schema, value, _) => self.canonical_id(&topic::to_json(Some(schema), value), shape),
            Self::Json(object) => self.canonical_id(object.text(), shape),
            Self::Bytes(bytes) => {
                if let Some(shape) = shape {
                    shape.observe("plain bytes", &Json::Null, false);
                }
                bounded_id(b'b', bytes)
            }
        }
    }

    /// Returns the canonical bytes of the row's previous key, from the header `__debezium.oldkey`
    /// that Debezium adds when an update changes the primary key.
    pub(super) fn former_id(&self, headers: &Headers) -> Option<Vec<u8>> {
        let bytes = headers.iter().find(|(name, _)| name == "__debezium.oldkey")?.1.as_deref()?;
        let decoded = Envelopes::default().read(bytes).map(|key| key.to_json());
        Some(self.canonical_id(&decoded.unwrap_or_else(|| String::from_utf8_lossy(bytes).into_owned()), None))
    }

    /// Builds the bytes that identify this key, from its normalised `json` and, for an Avro or
    /// Protobuf struct, its type name. Also records the key's structure in `shape`, if given.
    fn canonical_id(&self, json: &str, shape: Option<&mut KeyShape>) -> Vec<u8> {
        // A topic may have keys of several types. Debezium's have one name in every format.
        let name = match self {
            Self::Typed(schema, Value::Struct(_), Origin::Avro | Origin::Protobuf) => schema.name(),
            _ => None,
        };
        let name = name.and_then(|name| name.rsplit('.').next()).filter(|name| *name != "Key");
        let has_zeros = name.is_some() && matches!(self, Self::Typed(.., Origin::Protobuf));
        let parsed: Json = Json::parse(json).unwrap_or_else(|_| json.into());
        if let Some(shape) = shape {
            shape.observe(name.unwrap_or_default(), &parsed, has_zeros);
        }
        let canonical = canonical(parsed, has_zeros);
        bounded_id(b'j', format!("{}{canonical}", name.unwrap_or_default()).as_bytes())
    }
}

/// Normalises a record key's JSON, so that the key compares equal across schema versions. It sorts
/// the fields, drops those without a value, and strips trailing zeros from fractions. With
/// `has_zeros`, a field with a zero value is dropped too.
fn canonical(json: Json, has_zeros: bool) -> Json {
    match json {
        Json::Object(mut fields) => {
            fields.sort_keys();
            Json::object(
                fields
                    .into_iter()
                    .filter(|(_, it)| !is_absent(it, has_zeros))
                    .map(|(name, value)| (name, canonical(value, has_zeros))),
            )
        }
        Json::Array(elements) => {
            Json::array(elements.into_iter().map(|element| canonical(element, has_zeros)))
        }
        Json::Number(number)
            if !number.is_integer()
                && let Some(exact) = number.to_decimal() =>
        {
            let exact = exact.normalized();
            Json::from(&exact.with_scale(exact.fractional_digit_count().max(0)))
        }
        other => other,
    }
}

/// Returns whether a key's field with this value is ignored when keys are compared. Null always is.
/// With `has_zeros`, so are Protobuf's defaults: `0`, `""`, `false` and `[]`.
pub(super) fn is_absent(json: &Json, has_zeros: bool) -> bool {
    json.is_null() || has_zeros && ["0", "\"\"", "false", "[]"].contains(&&*json.to_string())
}

/// Builds the id that stands for a record key: the letter `kind`, which also versions the id's
/// format, followed by `bytes`. If `bytes` is longer than `ID_BYTES_MAX`, its SHA-256 hash is used
/// instead, and the letter is put in upper case.
fn bounded_id(kind: u8, bytes: &[u8]) -> Vec<u8> {
    match bytes.len() > ID_BYTES_MAX {
        true => [&[kind.to_ascii_uppercase()], digest(&SHA256, bytes).as_ref()].concat(),
        false => [&[kind], bytes].concat(),
    }
}
