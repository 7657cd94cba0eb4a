//! Decodes the bytes of a key, a value or a header for display.

use std::borrow::Cow;
use std::fmt::Write as _;

use ottla_formats::json::Json;
use ottla_formats::topic::{self, Envelopes};
use ottla_formats::wire::{self, SchemaId};
use ottla_protocol::Bytes;
use ottla_protocol::records::GroupKey;
use ottla_record::Record;

use crate::model::format::pretty;
use crate::model::visible::SHOWN_BYTES_MAX;
use crate::model::words::t;

/// The way in which a record's key or value is decoded for display, such as text, hex or by its
/// registry schema.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Format {
    /// By its schema if it names one, else as text if it is text, else as bytes.
    #[default]
    Auto,
    Text,
    Json,
    Hex,
    /// As Kafka's serializers of shorts, integers and longs write it.
    Integer,
    Registry,
}

/// The display formats chosen for a topic's keys and values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Formats {
    pub key: Format,
    pub value: Format,
    /// The topic is `__consumer_offsets`.
    pub has_group_records: bool,
}

/// The choice between a record's key and its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    Key,
    Value,
}

/// A key, value or header value, decoded for display.
#[derive(Debug, PartialEq)]
pub(crate) enum Content<'a> {
    Null,
    Text(Cow<'a, str>),
    /// JSON, by a schema of the registry.
    Decoded(SchemaId, String),
    /// Raw bytes, with the error if decoding has failed.
    Bytes(&'a [u8], Option<String>),
}

/// A record's key or value in the schema registry's wire format, split into the schema id and the
/// payload.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Framed<'a> {
    pub id: SchemaId,
    /// The bytes after the id.
    pub rest: &'a [u8],
    /// The key or the value, if the id is in a header.
    pub apart: Option<&'a [u8]>,
}

/// Reads by the schemas that have been fetched. The error is a sentence.
pub(crate) type Decode = fn(Framed<'_>) -> Result<String, String>;

/// The settings for decoding a topic's keys and values for display: their formats, and the decoder
/// for registry schemas.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DecodeOptions {
    pub formats: Formats,
    /// Without a registry, [`Format::Auto`] does not look for schemas.
    pub has_registry: bool,
    pub decode: Decode,
}

thread_local! {
    static ENVELOPES: Envelopes = Envelopes::default();
}

impl Format {
    /// All formats, with their names in the URL.
    pub(crate) const ALL: [(Self, &str); 6] = [
        (Self::Auto, ""),
        (Self::Text, "text"),
        (Self::Json, "json"),
        (Self::Hex, "hex"),
        (Self::Integer, "integer"),
        (Self::Registry, "registry"),
    ];

    /// Returns the format with this name, or `Auto` if it is unknown.
    pub(crate) fn from_name(name: &str) -> Self {
        Self::ALL
            .iter()
            .find(|(_, own)| *own == name)
            .map_or(Self::Auto, |(format, _)| *format)
    }
}

impl Side {
    pub(crate) const BOTH: [Self; 2] = [Self::Key, Self::Value];

    /// Returns the record's key or value, or `None` if it is null.
    pub(crate) fn of(self, record: &Record) -> Option<&Bytes> {
        if self == Self::Key {
            record.key.as_ref()
        } else {
            record.value.as_ref()
        }
    }
}

impl DecodeOptions {
    /// Returns the format chosen for decoding keys or values, as `side` says.
    pub(crate) fn format(&self, side: Side) -> Format {
        if side == Side::Key {
            self.formats.key
        } else {
            self.formats.value
        }
    }

    /// Splits a record's key or value into its schema registry id and its payload. Returns `None`
    /// if it is not to be decoded with a registry schema. The caller must fetch the schema before
    /// [`DecodeOptions::content`] can use it.
    pub(crate) fn framed<'a>(&self, record: &'a Record, side: Side) -> Option<Framed<'a>> {
        let format = self.format(side);
        let bytes = side.of(record)?;
        if format != Format::Registry
            && (format != Format::Auto || !self.has_registry || self.formats.has_group_records)
        {
            return None;
        }

        let name = wire::header_name(side == Side::Key).as_bytes();
        let header = record
            .headers
            .iter()
            .rfind(|header| header.key == name)
            .and_then(|header| header.value.as_ref());
        let (id, rest) = wire::split(header.unwrap_or(bytes)).ok()?;

        // Schema ids begin at 1. A small integer's leading zeros would read as id 0.
        (!matches!(id, SchemaId::Id(..1))).then(|| Framed {
            id,
            rest,
            apart: header.map(|_| &bytes[..]),
        })
    }

    /// Decodes a record's key or value in the selected format.
    pub(crate) fn content<'a>(&self, record: &'a Record, side: Side) -> Content<'a> {
        let Some(bytes) = side.of(record) else {
            return Content::Null;
        };
        if let Some(framed) = self.framed(record, side) {
            return match (self.decode)(framed) {
                Ok(json) => Content::Decoded(framed.id, json),
                // The first bytes of a large long can look like a schema id.
                Err(_)
                    if side == Side::Key
                        && self.formats.key == Format::Auto
                        && let Some(number) = topic::integer(bytes) =>
                {
                    Content::Text(number.to_string().into())
                }
                Err(reason) => Content::Bytes(bytes, Some(reason)),
            };
        }

        let refused = |reason: &str| Content::Bytes(bytes, Some(reason.to_owned()));
        match self.format(side) {
            Format::Auto if self.formats.has_group_records => group_record(record, side)
                .map_or(Content::Bytes(bytes, None), |json| {
                    Content::Text(json.into())
                }),
            Format::Auto => match (
                ENVELOPES.with(|envelopes| envelopes.read(bytes)),
                Content::guess(Some(bytes)),
                topic::integer(bytes),
            ) {
                (Some(decoded), ..) => Content::Text(decoded.to_json().into()),
                (_, Content::Bytes(..), Some(number)) if side == Side::Key => {
                    Content::Text(number.to_string().into())
                }
                (_, guess, _) => guess,
            },
            Format::Text | Format::Json => match str::from_utf8(bytes) {
                Ok(text) => Content::Text(text.into()),
                Err(_) => refused(t("UTF-8 텍스트가 아닙니다.", "This is no UTF-8 text.")),
            },
            Format::Hex => Content::Bytes(bytes, None),
            Format::Integer if matches!(bytes.len(), 2 | 4 | 8) => {
                let sign = i64::from(bytes[0] as i8 >> 7);
                Content::Text(
                    bytes
                        .iter()
                        .fold(sign, |high, byte| high << 8 | i64::from(*byte))
                        .to_string()
                        .into(),
                )
            }
            Format::Integer => refused(t(
                "정수는 2, 4, 8바이트입니다.",
                "An integer has 2, 4 or 8 bytes.",
            )),
            Format::Registry => refused(t(
                "스키마 ID로 시작하지 않습니다.",
                "This does not begin with a schema's id.",
            )),
        }
    }
}

impl<'a> Content<'a> {
    /// Treats bytes as text if they look like text, and otherwise as raw bytes.
    pub(crate) fn guess(bytes: Option<&'a Bytes>) -> Self {
        let Some(bytes) = bytes else {
            return Self::Null;
        };
        topic::plain_text(bytes).map_or(Self::Bytes(bytes, None), |text| Self::Text(text.into()))
    }

    /// Returns the key or value as text, or as JSON if it was decoded. Returns `None` for null or
    /// raw bytes.
    pub(crate) fn text(&self) -> Option<&str> {
        match self {
            Self::Text(text) => Some(text),
            Self::Decoded(_, json) => Some(json),
            Self::Null | Self::Bytes(..) => None,
        }
    }
}

/// Decodes the key or value of a `__consumer_offsets` record to JSON. Returns `None` if it is null
/// or unreadable.
fn group_record(record: &Record, side: Side) -> Option<String> {
    let key = GroupKey::decode(record.key.clone()?).ok()?;
    let mut json = String::new();
    if side == Side::Key {
        ottla_protocol::json::write(&mut json, key.as_struct(), 0);
    } else {
        let (value, version) = key.decode_value(record.value.clone()?).ok()?;
        ottla_protocol::json::write(&mut json, value.as_struct(), version);
    }
    Some(json)
}

/// Tries to read a key as a Kafka Streams windowed key: text followed by the window's start, in
/// eight bytes of epoch ms. Returns `None` unless that time lies in this century, so that other
/// binary keys are not mistaken for one.
pub(crate) fn windowed_key(bytes: &[u8]) -> Option<(&str, i64)> {
    const CENTURY_MS: std::ops::Range<i64> = 946_684_800_000..4_102_444_800_000;
    let (text, start) = bytes.split_last_chunk()?;
    let text = topic::plain_text(text).filter(|text| !text.is_empty())?;
    let start_ms = i64::from_be_bytes(*start);
    CENTURY_MS.contains(&start_ms).then_some((text, start_ms))
}

/// Replaces escapes such as `\uc11c`, which Python writes, with their characters in JSON text.
/// Returns `None` if the text has none or is not JSON.
pub(crate) fn unescaped(text: &str) -> Option<String> {
    Json::parse(Some(text).filter(|text| text.contains("\\u") || text.contains("\\/"))?).ok()?;
    // Only the strings are rewritten, so that a search still matches the original spacing.
    let mut plain = String::new();
    let mut rest = text;
    let mut is_escaped = false;
    while let Some(start) = rest.find('"') {
        let length = rest[start + 1..].find(|character| {
            let was_escaped = is_escaped;
            is_escaped = character == '\\' && !was_escaped;
            character == '"' && !was_escaped
        })?;
        let (string, after) = rest[start..].split_at(length + 2);
        plain = plain + &rest[..start] + &Json::parse(string).ok()?.to_string();
        rest = after;
    }
    Some(plain + rest)
}

/// Pretty-prints a JSON object or array. Returns `None` for other text, and for text longer than
/// `SHOWN_BYTES_MAX`.
pub(crate) fn indented(text: &str) -> Option<String> {
    let is_nested = text.len() <= SHOWN_BYTES_MAX && text.trim_start().starts_with(['{', '[']);
    is_nested
        .then(|| Json::parse(text).ok())
        .flatten()
        .map(|json| pretty(&json))
}

/// Formats bytes as pairs of hexadecimal digits, separated by spaces.
pub(crate) fn hex(bytes: &[u8]) -> String {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    let digits = |byte: &u8| {
        [
            b' ',
            DIGITS[usize::from(byte >> 4)],
            DIGITS[usize::from(byte & 15)],
        ]
    };
    bytes
        .iter()
        .flat_map(digits)
        .skip(1)
        .map(char::from)
        .collect()
}

/// Decodes hexadecimal text into bytes, ignoring white space. Returns `None` if it is invalid.
pub(crate) fn from_hex(text: &str) -> Option<Vec<u8>> {
    hex::decode(text.split_whitespace().collect::<String>()).ok()
}

/// Formats a hex dump with the position, `width` bytes and their ASCII on each line. Also returns
/// the number of bytes shown, since long input is cut.
pub(crate) fn hex_dump(bytes: &[u8], width: usize) -> (String, usize) {
    // A byte takes up to five characters.
    let mut dump = String::new();
    let bytes = &bytes[..bytes.len().min(SHOWN_BYTES_MAX / 8)];
    for (line, bytes) in bytes.chunks(width).enumerate() {
        let ascii: String = bytes
            .iter()
            .map(|&byte| {
                if byte.is_ascii_graphic() {
                    byte.into()
                } else {
                    '.'
                }
            })
            .collect();
        _ = writeln!(
            dump,
            "{:04x}  {:digits$}  {ascii}",
            line * width,
            hex(bytes),
            digits = 3 * width - 1
        );
    }
    (dump, bytes.len())
}
