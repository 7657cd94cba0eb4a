//! A record's key, and the bytes by which two keys are the same.

use ottla_formats::cache::Cache;
use ottla_formats::json::Json;
use ottla_formats::topic::{self, Decoded, Envelopes, Headers, Names, Origin, Reader};
use ottla_formats::wire::SchemaId;
use ottla_formats::{Schema, Value};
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
    /// Creates a decoder of record keys, with `names` as the key fields known so far. The first of
    /// `readers` is the usual one. The second accepts only the topic's own schemas, and is for keys
    /// such as longs that may only appear to begin with a schema id.
    pub(super) fn new(readers: [Reader; 2], names: Names) -> Self {
        Self {
            readers,
            has_changed: false,
            false_ids: Cache::new(FALSE_IDS_MAX),
            versions: Versions {
                names,
                aligned: Vec::new(),
            },
        }
    }

    /// Decodes a record's key with the field names of the schema that it was written with, without
    /// tracking renames across schema versions. Tables whose rows are all replaced when a key field
    /// is renamed need no such tracking.
    pub(super) fn read_with_writer_field_names<'a>(
        &self,
        bytes: &'a [u8],
        headers: &Headers,
    ) -> Result<Key<'a>, RowError> {
        Ok(match self.readers[0].read(bytes, headers).transpose()? {
            Some(Decoded {
                schema: Some(schema),
                value,
                origin,
                ..
            }) => Key::Typed(schema, value, origin),
            _ => Key::Bytes(bytes),
        })
    }

    /// Decodes a key by its schema, or else as a JSON object, or else keeps its bytes.
    pub(super) fn read<'a>(
        &mut self,
        bytes: &'a [u8],
        headers: &Headers,
    ) -> Result<Key<'a>, RowError> {
        // A binary long or UUID may begin like a schema's id by chance.
        let doubtful = if matches!(bytes.len(), 8 | 16) {
            topic::schema_id(bytes, headers, true)
        } else {
            None
        };
        if doubtful.is_some_and(|id| self.false_ids.get(&id).is_some()) {
            return Ok(Key::Bytes(bytes));
        }

        let plain = |bytes: &'a [u8]| {
            if bytes.starts_with(b"{")
                && let Ok(object) = Object::new(bytes)
            {
                Key::Json(object)
            } else {
                Key::Bytes(bytes)
            }
        };
        Ok(
            match self.readers[usize::from(doubtful.is_some())].read(bytes, headers) {
                Some(Ok(Decoded {
                    schema: Some(schema),
                    value,
                    origin,
                    has_unread: false,
                    ..
                })) => {
                    let mut is_new = false;
                    let schema = self
                        .versions
                        .with_original_names(&schema, true, |_| is_new = true);
                    self.has_changed |= is_new && !self.versions.names.are_in(&schema);
                    Key::Typed(schema, value, origin)
                }
                Some(Ok(Decoded {
                    json: Some(std::borrow::Cow::Borrowed(json)),
                    ..
                })) => plain(json),
                Some(Err(error @ topic::Error::Registry(_))) => return Err(error.into()),
                _ => {
                    // Where keys do have schemas, one bad key must not hide those of the others.
                    if let Some(id) = doubtful
                        && self.versions.aligned.is_empty()
                    {
                        self.false_ids.insert(0, id, ());
                    }
                    plain(bytes)
                }
            },
        )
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

    /// Writes a decoded record key into the key columns of the table row being built. Does nothing
    /// for a key that is only raw bytes.
    pub(super) fn set(&self, columns: &mut Columns) {
        match self {
            Self::Typed(schema, value, _) => columns.set_key(schema, value),
            Self::Json(object) => columns.set_json_key(*object),
            Self::Bytes(_) => {}
        }
    }

    /// Returns the record key in a canonical form, for comparison with other keys. Also records its
    /// structure in `shape`, which detects changes in the format of a table's keys.
    pub(super) fn id(&self, shape: Option<&mut KeyShape>) -> Vec<u8> {
        match self {
            Self::Typed(schema, value, _) => {
                self.canonical_id(&topic::to_json(Some(schema), value), shape)
            }
            Self::Json(object) => self.canonical_id(object.text(), shape),
            Self::Bytes(bytes) => {
                if let Some(shape) = shape {
                    shape.observe("plain bytes", &Json::Null, false);
                }
                bounded_id(b'b', bytes)
            }
        }
    }

    /// Returns the row's id from before an update changed its primary key, or `None` for any other
    /// event. The id is the key in canonical form. Debezium sends the old key in the
    /// `__debezium.oldkey` header.
    pub(super) fn former_id(&self, headers: &Headers) -> Option<Vec<u8>> {
        let bytes = headers
            .iter()
            .find(|(name, _)| name == "__debezium.oldkey")?
            .1
            .as_deref()?;
        let decoded = Envelopes::default().read(bytes).map(|key| key.to_json());
        Some(self.canonical_id(
            &decoded.unwrap_or_else(|| String::from_utf8_lossy(bytes).into_owned()),
            None,
        ))
    }

    /// Builds an id that is equal for equal record keys, however their `json` is formatted. It
    /// includes the type name of an Avro or Protobuf struct, since a topic may have several key
    /// types. Also records the key's structure in `shape`, if given.
    fn canonical_id(&self, json: &str, shape: Option<&mut KeyShape>) -> Vec<u8> {
        // A topic may have keys of several types. Debezium's have one name in every format.
        let name = match self {
            Self::Typed(schema, Value::Struct(_), Origin::Avro | Origin::Protobuf) => schema.name(),
            _ => None,
        };
        let name = name
            .and_then(|name| name.rsplit('.').next())
            .filter(|name| *name != "Key");
        let has_zeros = name.is_some() && matches!(self, Self::Typed(.., Origin::Protobuf));
        let parsed: Json = Json::parse(json).unwrap_or_else(|_| json.into());
        if let Some(shape) = shape {
            shape.observe(name.unwrap_or_default(), &parsed, has_zeros);
        }

        let canonical = canonical_key(parsed, has_zeros);
        bounded_id(
            b'j',
            format!("{}{canonical}", name.unwrap_or_default()).as_bytes(),
        )
    }
}

/// Normalises a record key's JSON, so that the key compares equal across schema versions. It sorts
/// the fields, drops null fields, and strips trailing zeros from fractions. Set `has_zeros` for
/// Protobuf, to also drop fields that hold its defaults: `0`, `""`, `false` and `[]`.
fn canonical_key(json: Json, has_zeros: bool) -> Json {
    match json {
        Json::Object(mut fields) => {
            fields.sort_keys();
            Json::object(
                fields
                    .into_iter()
                    .filter(|(_, field)| !is_absent(field, has_zeros))
                    .map(|(name, value)| (name, canonical_key(value, has_zeros))),
            )
        }
        Json::Array(elements) => Json::array(
            elements
                .into_iter()
                .map(|element| canonical_key(element, has_zeros)),
        ),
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

/// Tells whether a field of a record key counts as unset, and so is ignored when keys are compared.
/// Null counts as unset. If `has_zeros`, Protobuf's defaults do too: `0`, `""`, `false` and `[]`.
pub(super) fn is_absent(json: &Json, has_zeros: bool) -> bool {
    json.is_null() || has_zeros && ["0", "\"\"", "false", "[]"].contains(&&*json.to_string())
}

/// Builds an id of bounded length for a record key: the tag `kind`, then the key's `bytes`. The tag
/// is a letter that names the id's format and version. A key longer than `ID_BYTES_MAX` is replaced
/// by its SHA-256 hash, which an upper-case tag indicates.
fn bounded_id(kind: u8, bytes: &[u8]) -> Vec<u8> {
    if bytes.len() > ID_BYTES_MAX {
        [
            &[kind.to_ascii_uppercase()],
            digest(&SHA256, bytes).as_ref(),
        ]
        .concat()
    } else {
        [&[kind], bytes].concat()
    }
}
