//! Functions that encode and decode bytes.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use md5::{Digest as _, Md5};

use super::{Call, Category, Function, form};
use crate::expression::{EvaluationError, ValueResult, coerce, fail};
use crate::{Type, Value};

const BYTES: Category = Category("CONVERSIONS");

#[rustfmt::skip]
pub(super) const FUNCTIONS: &[Function] = &[
    BYTES.function("BIGINT_FROM_BYTES", "The number in eight bytes, 'BIG_ENDIAN' or else 'LITTLE_ENDIAN'.",
        &[form("bytes BYTES, order STRING? -> BIGINT", |call| Ok(i64::from_be_bytes(big_endian(call)?).into()))]),
    BYTES.function("DOUBLE_FROM_BYTES", "The number in eight bytes, 'BIG_ENDIAN' or else 'LITTLE_ENDIAN'.",
        &[form("bytes BYTES, order STRING? -> DOUBLE", |call| Ok(f64::from_be_bytes(big_endian(call)?).into()))]),
    BYTES.function("ENCODE", "A text in one of 'hex', 'utf8', 'ascii' and 'base64', in another of them.",
        &[form("text STRING, from STRING, to STRING -> STRING", recode)]),
    BYTES.function("FROM_BYTES", "The bytes as a text in 'hex', 'utf8', 'ascii' or 'base64'.",
        &[form("bytes BYTES, encoding STRING -> STRING", |call| {
            Ok(Encoding::from_name(call.text(1))?.encode(call.bytes(0), hex::encode_upper).into())
        })]),
    BYTES.function("INT_FROM_BYTES", "The number in four bytes, 'BIG_ENDIAN' or else 'LITTLE_ENDIAN'.",
        &[form("bytes BYTES, order STRING? -> INTEGER", |call| Ok(i32::from_be_bytes(big_endian(call)?).into()))]),
    BYTES.function("MD5", "The MD5 digest of the text's UTF-8, in hexadecimal.",
        &[form("text STRING -> STRING", |call| Ok(hex::encode(Md5::digest(call.bytes(0))).into()))]),
    BYTES.function("TO_BYTES", "The bytes of a text in 'hex', 'utf8', 'ascii' or 'base64'.",
        &[form("text STRING, encoding STRING -> BYTES", |call| {
            Ok(Encoding::from_name(call.text(1))?.decode(call.text(0))?.into())
        })]),
    BYTES.function("UUID", "A random UUID, or the one in sixteen bytes.", &[
        form("-> STRING", random_uuid),
        form("bytes BYTES -> STRING", |call| Ok(call.bytes(0).try_into().ok().map(u128::from_be_bytes).map(uuid).into())),
    ]),
];

/// A representation of bytes as text: hexadecimal, UTF-8, ASCII or base64.
#[derive(Clone, Copy, PartialEq)]
enum Encoding {
    Hex,
    Utf8,
    Ascii,
    Base64,
}

impl Encoding {
    /// Parses a SQL function's encoding argument, ignoring case: `hex`, `utf8`, `ascii` or
    /// `base64`.
    fn from_name(name: &str) -> Result<Encoding, EvaluationError> {
        match name.to_ascii_lowercase().as_str() {
            "hex" => Ok(Encoding::Hex),
            "utf8" => Ok(Encoding::Utf8),
            "ascii" => Ok(Encoding::Ascii),
            "base64" => Ok(Encoding::Base64),
            _ => fail("an encoding is 'hex', 'utf8', 'ascii' or 'base64'"),
        }
    }

    /// Converts bytes to text in this encoding: hex, UTF-8, ASCII or base64. The caller supplies
    /// the `hex` function, to choose upper or lower case.
    fn encode<'a>(self, bytes: &'a [u8], hex: fn(&'a [u8]) -> String) -> String {
        let ascii = |byte: &u8| {
            if byte.is_ascii() {
                char::from(*byte)
            } else {
                char::REPLACEMENT_CHARACTER
            }
        };
        match self {
            Encoding::Hex => hex(bytes),
            Encoding::Utf8 => String::from_utf8_lossy(bytes).into_owned(),
            Encoding::Ascii => bytes.iter().map(ascii).collect(),
            Encoding::Base64 => BASE64_STANDARD.encode(bytes),
        }
    }

    /// Converts text in this encoding (hex, UTF-8, ASCII or base64) to bytes. For ASCII, any other
    /// character becomes `?`.
    fn decode(self, text: &str) -> Result<Vec<u8>, EvaluationError> {
        match self {
            Encoding::Hex => Ok(hex::decode(text)?),
            Encoding::Utf8 => Ok(text.into()),
            Encoding::Ascii => Ok(text
                .chars()
                .map(|letter| {
                    if letter.is_ascii() {
                        letter as u8
                    } else {
                        b'?'
                    }
                })
                .collect()),
            Encoding::Base64 => match coerce(text.into(), &Type::Bytes) {
                Some(Value::Bytes(bytes)) => Ok(bytes.into()),
                _ => fail("the text is not in base64"),
            },
        }
    }
}

/// Implements `ENCODE`, which converts a string from one encoding to another.
fn recode(call: &mut Call<'_>) -> ValueResult {
    let text = call.text(0);
    let from = Encoding::from_name(call.text(1))?;
    let to = Encoding::from_name(call.text(2))?;
    let text = match from {
        _ if from == to => return fail("the two encodings are the same"),
        Encoding::Hex if let Some(digits) = text.strip_prefix("0x") => {
            format!("{}{digits}", "0".repeat(digits.len() % 2))
        }
        Encoding::Hex => {
            let quoted = text
                .strip_prefix(['x', 'X'])
                .and_then(|rest| rest.strip_prefix('\'')?.strip_suffix('\''));
            quoted.unwrap_or(text).to_owned()
        }
        // ENCODE also accepts the URL-safe alphabet, and skips all other characters.
        Encoding::Base64 => {
            let letters = text
                .split('=')
                .next()
                .unwrap_or_default()
                .replace('-', "+")
                .replace('_', "/");
            let mut letters = letters.replace(
                |letter: char| !letter.is_ascii_alphanumeric() && !"+/".contains(letter),
                "",
            );
            letters.truncate(letters.len() - usize::from(letters.len() % 4 == 1));
            letters
        }
        _ => text.to_owned(),
    };
    Ok(to.encode(&from.decode(&text)?, hex::encode).into())
}

/// Reads a SQL call's first argument, which must be `N` bytes, and returns it in big-endian order.
/// The bytes are reversed if the optional second argument is `'LITTLE_ENDIAN'`.
fn big_endian<const N: usize>(call: &Call<'_>) -> Result<[u8; N], EvaluationError> {
    let Ok(mut bytes) = <[u8; N]>::try_from(call.bytes(0)) else {
        return fail(format!(
            "expected {N} bytes, but there are {}",
            call.bytes(0).len()
        ));
    };
    if call.text(1).eq_ignore_ascii_case("LITTLE_ENDIAN") {
        bytes.reverse();
    } else if call.count() > 1 && !call.text(1).eq_ignore_ascii_case("BIG_ENDIAN") {
        return fail("the order is 'BIG_ENDIAN' or 'LITTLE_ENDIAN'");
    }
    Ok(bytes)
}

/// Generates a random UUID (version 4, variant 2).
fn random_uuid(call: &mut Call<'_>) -> ValueResult {
    let high = call.context.random() & !0xf000 | 0x4000;
    let low = call.context.random() >> 2 | 1 << 63;
    Ok(uuid(u128::from(high) << 64 | u128::from(low)).into())
}

/// Formats 128 bits as a hyphenated, lower-case UUID.
fn uuid(bits: u128) -> String {
    let digits = format!("{bits:032x}");
    [
        &digits[..8],
        &digits[8..12],
        &digits[12..16],
        &digits[16..20],
        &digits[20..],
    ]
    .join("-")
}
