//! Kafka's `StringConverter`, and the character sets that it knows.

use std::borrow::Cow;

use bytes::Bytes;
use encoding_rs::{Encoding, UTF_16BE, UTF_16LE};
use ottla_formats::java;

use super::common_keys;
use crate::{ConfigKey, Converter, ConverterPlugin, Error, Result, Schema, SchemaAndValue, Value};

pub(super) const CLASS: &str = "org.apache.kafka.connect.storage.StringConverter";
const ENCODING: &str = "converter.encoding";

/// Returns the plugin for Kafka's `StringConverter`, with its configuration keys.
pub(super) fn plugin() -> ConverterPlugin {
    let encoding = ConfigKey::string(ENCODING)
        .default("UTF-8")
        .check(|name| Charset::from_name(name).map(drop))
        .high()
        .display_name("Encoding")
        .doc("The character set of the bytes, such as UTF-8, UTF-16, ISO-8859-1, EUC-KR or MS949.");
    ConverterPlugin::new(CLASS, common_keys().define(encoding), |config, _, _| {
        let charset = Charset::from_name(config.string(ENCODING))
            .map_err(|reason| Error::setting(ENCODING, reason))?;
        Ok(Box::new(StringConverter {
            charset,
            schema: Schema::string().optional(),
        }))
    })
}

/// Kafka Connect's `StringConverter`, which converts between record bytes and text in a configured
/// character set.
struct StringConverter {
    charset: Charset,
    schema: Schema,
}

impl Converter for StringConverter {
    fn encode(&mut self, _: &str, data: &SchemaAndValue) -> Result<Option<Bytes>> {
        let text = match &data.value {
            Value::Null => return Ok(None),
            Value::String(text) => Cow::Borrowed(&**text),
            value => Cow::Owned(java::to_string(data.schema.as_ref(), value)),
        };
        let lacking = || {
            let text = java::quoted(&text);
            Error::record(format_args!(
                "The character set lacks a character of {text}."
            ))
            .with_key(ENCODING)
        };
        Ok(Some(self.charset.encode(&text).ok_or_else(lacking)?.into()))
    }

    fn decode(&mut self, _: &str, bytes: Option<&Bytes>) -> Result<SchemaAndValue> {
        let text = bytes.map(|bytes| self.charset.decode(bytes));
        Ok(SchemaAndValue::new(self.schema.clone(), text.as_deref()))
    }
}

/// A character set of `StringConverter`. Most are `Standard`, handled by `encoding_rs`. ASCII,
/// ISO-8859-1 and UTF-16 have their own variants, because that crate's WHATWG definitions of them
/// differ from Java's.
#[derive(Clone, Copy)]
enum Charset {
    /// US-ASCII or ISO-8859-1: each byte up to this maximum is its own code point.
    Direct(u8),
    /// UTF-16, written big-endian with a byte order mark.
    Utf16,
    Utf16Be,
    Utf16Le,
    Standard(&'static Encoding),
}

impl Charset {
    /// Looks up a character set by a name such as `UTF-8` or `MS949`, ignoring case.
    fn from_name(name: &str) -> Result<Self, String> {
        Ok(
            match name.to_ascii_lowercase().replace(['-', '_'], "").as_str() {
                "usascii" | "ascii" => Self::Direct(0x7f),
                "iso88591" | "latin1" => Self::Direct(0xff),
                "utf16" => Self::Utf16,
                "utf16be" => Self::Utf16Be,
                "utf16le" => Self::Utf16Le,
                "ms949" | "cp949" | "xwindows949" => Self::Standard(encoding_rs::EUC_KR),
                _ => Encoding::for_label(name.as_bytes())
                    .filter(|encoding| encoding.output_encoding() == *encoding)
                    .map(Self::Standard)
                    .ok_or("No character set has this name; UTF-8 is the usual one")?,
            },
        )
    }

    /// Encodes the text, or returns `None` if the character set lacks one of its characters.
    fn encode(self, text: &str) -> Option<Vec<u8>> {
        let units = text.encode_utf16();
        match self {
            Self::Direct(last) => text
                .chars()
                .map(|character| u8::try_from(character).ok().filter(|byte| *byte <= last))
                .collect(),
            Self::Utf16 if !text.is_empty() => Self::Utf16Be.encode(&format!("\u{feff}{text}")),
            Self::Utf16 | Self::Utf16Be => Some(units.flat_map(u16::to_be_bytes).collect()),
            Self::Utf16Le => Some(units.flat_map(u16::to_le_bytes).collect()),
            Self::Standard(encoding) => {
                let (bytes, _, lacking) = encoding.encode(text);
                (!lacking).then(|| bytes.into_owned())
            }
        }
    }

    /// Decodes bytes, replacing invalid sequences with U+FFFD as Java does.
    fn decode(self, bytes: &[u8]) -> Cow<'_, str> {
        let (encoding, bytes) = match (self, bytes) {
            (Self::Direct(last), _) => {
                let character = |byte: &u8| {
                    if *byte <= last {
                        char::from(*byte)
                    } else {
                        char::REPLACEMENT_CHARACTER
                    }
                };
                return bytes.iter().map(character).collect();
            }
            (Self::Utf16, [0xff, 0xfe, rest @ ..]) | (Self::Utf16Le, rest) => (UTF_16LE, rest),
            (Self::Utf16, [0xfe, 0xff, rest @ ..]) | (Self::Utf16 | Self::Utf16Be, rest) => {
                (UTF_16BE, rest)
            }
            (Self::Standard(encoding), _) => (encoding, bytes),
        };
        encoding.decode_without_bom_handling(bytes).0
    }
}
