//! The functions that have another meaning in PostgreSQL than in ksqlDB.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bigdecimal::RoundingMode;

use super::standard::{arrays, json, text, time};
use super::{Call, Category, Form, Function, form};
use crate::expression::{ValueResult, fail};
use crate::values;
use crate::{MAX_PRECISION, Value};

const OWN: Category = Category("POSTGRES");

/// Declares the overloads of a rounding function. PostgreSQL itself has no `places` for a double.
macro_rules! rounding {
    ($of_double:expr, $mode:expr) => {{
        const FORMS: &[Form] = &[
            form("x DOUBLE -> DOUBLE", |call| {
                Ok($of_double(call.double(0)).into())
            }),
            form("x DECIMAL, places INTEGER? -> NUMERIC", |call| {
                to_places(call, $mode)
            }),
            form("x DOUBLE, places INTEGER -> NUMERIC", |call| {
                to_places(call, $mode)
            }),
        ];
        FORMS
    }};
}

#[rustfmt::skip]
pub(super) const FUNCTIONS: &[Function] = &[
    OWN.function("ARRAY_LENGTH", "With a dimension, an empty array gives NULL.", &[
        form("array ARRAY<T> -> INTEGER", |call| Ok((call.array(0).len() as i32).into())),
        form("array ARRAY<T>, dimension INTEGER -> INTEGER", arrays::array_upper),
    ]),
    OWN.function("CEIL", "A decimal loses its places.", rounding!(f64::ceil, RoundingMode::Ceiling)),
    OWN.function("CONCAT", "It takes values of any type.",
        &[form("parts ANY... -> STRING", |call| join(call, "", 0)).takes_null()]),
    OWN.function("CONCAT_WS", "It takes values of any type.",
        &[form("separator STRING, parts ANY... -> STRING", |call| {
            call.value(0).as_str().map_or(Ok(Value::Null), |separator| join(call, separator, 1))
        }).takes_null()]),
    OWN.function("CONVERT_FROM", "The text of bytes in 'UTF8'.",
        &[form("bytes BYTES, encoding STRING -> STRING", |call| match &*call.text(1).to_uppercase() {
            "UTF8" | "UTF-8" => Ok(str::from_utf8(call.bytes(0))?.into()),
            _ => fail("the encoding is 'UTF8'"),
        })]),
    OWN.function("DATE_TRUNC", "A date gives a time with a zone.", &[
        form("unit STRING, time TIMESTAMP -> TIMESTAMP", time::truncate),
        form("unit STRING, date DATE -> TIMESTAMPTZ", time::truncate),
    ]),
    OWN.function("DECODE", "The bytes of a text in 'hex' or 'base64'.",
        &[form("text STRING, format STRING -> BYTES", |call| match call.text(1) {
            "hex" => Ok(hex::decode(call.text(0))?.into()),
            "base64" => Ok(BASE64_STANDARD.decode(call.text(0).replace('\n', ""))?.into()),
            _ => fail("the format is 'hex' or 'base64'"),
        })]),
    OWN.function("ENCODE", "Bytes as a text in 'hex' or 'base64'.",
        &[form("bytes #, format STRING -> STRING", |call| match call.text(1) {
            _ if call.text(0).contains('\\') => fail("cast the text to bytea"),
            "hex" => Ok(hex::encode(call.bytes(0)).into()),
            "base64" => Ok(Vec::from_iter(call.bytes(0).chunks(57).map(|chunk| BASE64_STANDARD.encode(chunk))).join("\n").into()),
            _ => fail("the format is 'hex' or 'base64'"),
        }).each(super::SEQUENCES)]),
    OWN.function("FLOOR", "A decimal loses its places.", rounding!(f64::floor, RoundingMode::Floor)),
    OWN.function("INITCAP", "Any character but a letter or a digit ends a word.",
        &[form("text STRING -> STRING", |call| {
            let words = call.text(0).split_inclusive(|character: char| !character.is_alphanumeric());
            let words = words.map(|word| word.split_at(word.ceil_char_boundary(1)));
            Ok(words.map(|(first, rest)| first.to_uppercase() + &rest.to_lowercase()).collect::<String>().into())
        })]),
    OWN.function("JSON_ARRAY_LENGTH", "Anything but an array is an error.",
        &[form("json JSON -> INTEGER", |call| Ok((json::elements(call)?.len() as i32).into()))]),
    OWN.function("LOG", "The base is 10 unless it is given.", &[
        form("x DOUBLE -> DOUBLE", |call| Ok(call.double(0).log10().into())),
        form("base DOUBLE, x DOUBLE -> DOUBLE", |call| Ok(match call.double(0) {
            10.0 => call.double(1).log10(),
            base => call.double(1).log2() / base.log2(),
        }.into())),
    ]),
    OWN.function("LPAD", "The padding is a space unless it is given.",
        &[form("text STRING, length INTEGER, padding STRING? -> STRING", |call| pad(call, true))]),
    OWN.function("REGEXP_REPLACE", r"It replaces the first match, or with the flag 'g' all. \1 is the first group.",
        &[form("text STRING, pattern STRING, replacement STRING, flags STRING? -> STRING", replace)]),
    OWN.function("REGEXP_SPLIT_TO_ARRAY", "The pattern is one of PostgreSQL.",
        &[form("text STRING, pattern STRING -> ARRAY<STRING>", text::split)]),
    OWN.function("REPLACE", "An empty old part changes nothing.",
        &[form("text STRING, old STRING, new STRING -> STRING", |call| {
            if call.text(1).is_empty() { Ok(call.value(0).clone()) } else { super::text::replace(call) }
        })]),
    OWN.function("ROUND", "A half goes away from 0, or for a double to the even number.",
        rounding!(f64::round_ties_even, RoundingMode::HalfUp)),
    OWN.function("RPAD", "The padding is a space unless it is given.",
        &[form("text STRING, length INTEGER, padding STRING? -> STRING", |call| pad(call, false))]),
    OWN.function("SUBSTRING", "A start below 1 lies before the text. A pattern gives its first group or match.", &[
        form("text STRING, start INTEGER, length INTEGER? -> STRING", |call| match call.integer_or(2, i64::MAX) {
            ..0 => fail("the length is negative"),
            length => Ok(characters(call, call.integer(1)..call.integer(1).saturating_add(length))),
        }),
        form("text STRING, pattern STRING -> STRING", |call| {
            Ok(text::matches(call)?.pop().and_then(|groups| groups.into_iter().next()).into())
        }),
    ]),
    OWN.function("TRUNC", "A decimal keeps so many places.", rounding!(f64::trunc, RoundingMode::Down)),
];

/// Rounds the first argument to the number of decimal places in the second.
fn to_places(call: &Call<'_>, mode: RoundingMode) -> ValueResult {
    let places = call
        .integer(1)
        .clamp(-i64::from(MAX_PRECISION), MAX_PRECISION.into());
    let Some(number) = values::to_decimal(call.value(0)) else {
        return fail("the number is not finite");
    };
    Ok(number
        .with_scale_round(places, mode)
        .with_scale(places.max(0))
        .into())
}

/// Concatenates a SQL call's arguments as text, with `separator` between them. Starts at the
/// argument with index `first`, and skips NULLs.
fn join(call: &mut Call<'_>, separator: &str, first: usize) -> ValueResult {
    call.context.charge_bytes(
        call.from(first)
            .map(|part| values::weight(part) + separator.len())
            .sum(),
    )?;
    let present = (first..call.count()).filter(|at| !call.value(*at).is_null());
    Ok(Vec::from_iter(present.map(|at| call.postgres_text(at)))
        .join(separator)
        .into())
}

/// Returns the first argument's characters at the given positions, counted from 1.
fn characters(call: &Call<'_>, positions: std::ops::Range<i64>) -> Value {
    call.text(0)
        .chars()
        .zip(1..positions.end)
        .filter(|(_, at)| *at >= positions.start)
        .map(|pair| pair.0)
        .collect::<String>()
        .into()
}

/// Implements PostgreSQL's `lpad`, or `rpad` if not `is_left`. With empty padding the text is only
/// truncated.
fn pad(call: &mut Call<'_>, is_left: bool) -> ValueResult {
    let padded = super::text::pad(call, is_left)?;
    Ok(if padded.is_null() {
        characters(call, 1..call.integer(1).saturating_add(1))
    } else {
        padded
    })
}

/// Implements PostgreSQL's `regexp_replace`, which replaces only the first match unless the flags
/// have `g`.
fn replace(call: &mut Call<'_>) -> ValueResult {
    let text = call.text(0);
    let pattern = text::pattern(call, call.text(3))?;
    let count = if call.text(2).contains('\\') {
        pattern.group_count().min(9)
    } else {
        0
    };
    let groups = (0..=count)
        .map(|number| pattern.find_group(text, number))
        .collect::<Result<Vec<_>, _>>()?;
    let mut replaced = String::new();
    let mut copied = 0;

    for (index, whole) in
        groups[0]
            .iter()
            .flatten()
            .enumerate()
            .take(if call.text(3).contains('g') {
                usize::MAX
            } else {
                1
            })
    {
        let group = |number: u8| {
            groups
                .get(usize::from(number))
                .and_then(|group| group[index].clone())
                .map_or("", |span| &text[span])
        };
        replaced += &text[std::mem::replace(&mut copied, whole.end)..whole.start];

        let mut rest = call.text(2);
        while !rest.is_empty() {
            let piece;
            (piece, rest) = match rest.as_bytes() {
                [b'\\', digit @ b'1'..=b'9', ..] => (group(digit - b'0'), &rest[2..]),
                [b'\\', b'&', ..] => (group(0), &rest[2..]),
                [b'\\', b'\\', ..] => ("\\", &rest[2..]),
                _ => rest.split_at(rest.ceil_char_boundary(1)),
            };
            call.context.charge_bytes(piece.len() + 1)?;
            replaced += piece;
        }
    }
    Ok((replaced + &text[copied..]).into())
}
