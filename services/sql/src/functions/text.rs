//! Functions of strings. Positions count characters from 1, or bytes in BYTES.

use ottla_formats::java;

use super::{Call, Category, Form, Function, SEQUENCES, form};
use crate::expression::{EvaluationError, ValueResult, fail, trim};
use crate::{Type, Value};

const TEXT: Category = Category("STRING");

/// Declares the overloads of a function that masks one end of a string.
macro_rules! masking {
    ($is_masked:expr) => {{
        const FORMS: &[Form] = &[
            form("text STRING, count INTEGER -> STRING", |call| mask(call, 2, $is_masked)),
            form("text STRING, count INTEGER, upper STRING, lower STRING, digit STRING, other STRING -> STRING", |call| {
                mask(call, 2, $is_masked)
            })
            .takes_null(),
        ];
        FORMS
    }};
}

#[rustfmt::skip]
pub(super) const FUNCTIONS: &[Function] = &[
    TEXT.function("CHR", "The character of a code point, given as a number or as '\\uD55C'.", &[
        form("code INTEGER -> STRING", |call| {
            Ok(u32::try_from(call.integer(0)).ok().and_then(char::from_u32).map(String::from).into())
        }),
        form("code STRING -> STRING", |call| Ok(unescape(call.text(0)).into())),
    ]),
    TEXT.function("CONCAT", "The arguments that are not NULL, one after another.",
        &[form("parts #... -> #", |call| join(call, b"", 0)).each(SEQUENCES).takes_null()]),
    TEXT.function("CONCAT_WS", "The parts that are not NULL, with the separator between them.",
        &[form("separator #, parts #... -> #", concat_ws).each(SEQUENCES).takes_null()]),
    TEXT.function("ELT", "The nth of the strings, or NULL.", &[form("n INTEGER, strings STRING... -> STRING", |call| {
        Ok(usize::try_from(call.integer(0)).ok().filter(|n| *n > 0).map(|n| call.value(n).clone()).into())
    }).takes_null()]),
    TEXT.function("FIELD", "The position of the text among the strings, or 0.",
        &[form("text STRING, strings STRING... -> INTEGER", |call| {
            let position = call.from(1).position(|each| !each.is_null() && each == call.value(0));
            Ok(position.map_or(0, |position| position as i32 + 1).into())
        }).takes_null()]),
    TEXT.function("INITCAP", "Each word in lower case, but for its first letter.",
        &[form("text STRING -> STRING", initcap)]),
    TEXT.function("INSTR",
        "The position of the nth occurrence of a part from a start on, or 0. A negative start searches backwards.",
        &[form("text STRING, part STRING, start INTEGER?, n INTEGER? -> INTEGER", instr).takes_null()]),
    TEXT.function("LCASE", "The text in lower case.",
        &[form("text STRING -> STRING", |call| Ok(call.text(0).to_lowercase().into()))]),
    TEXT.function("LEN", "The number of characters, or of bytes.",
        &[form("text # -> INTEGER", |call| Ok((Units::of(call, 0).count() as i32).into())).each(SEQUENCES)]),
    TEXT.function("LPAD", "The text cut to a length, or filled up to it at the left.",
        &[form("text #, length INTEGER, padding # -> #", |call| pad(call, true)).each(SEQUENCES)]),
    TEXT.function("MASK",
        "The text with X for upper case, x for lower case, n for digits and - for the rest, or with the given \
         characters. NULL leaves that kind as it is.", &[
        form("text STRING -> STRING", |call| mask(call, 1, |_, _, _| true)),
        form("text STRING, upper STRING, lower STRING, digit STRING, other STRING -> STRING",
            |call| mask(call, 1, |_, _, _| true)).takes_null(),
    ]),
    TEXT.function("MASK_KEEP_LEFT", "As MASK, but for the first characters.", masking!(|before, _, count| before >= count)),
    TEXT.function("MASK_KEEP_RIGHT", "As MASK, but for the last characters.", masking!(|_, behind, count| behind >= count)),
    TEXT.function("MASK_LEFT", "As MASK, only for the first characters.", masking!(|before, _, count| before < count)),
    TEXT.function("MASK_RIGHT", "As MASK, only for the last characters.", masking!(|_, behind, count| behind < count)),
    TEXT.function("REPLACE", "The text with each occurrence of the old part replaced.",
        &[form("text STRING, old STRING, new STRING -> STRING", replace)]),
    TEXT.function("RPAD", "The text cut to a length, or filled up to it at the right.",
        &[form("text #, length INTEGER, padding # -> #", |call| pad(call, false)).each(SEQUENCES)]),
    TEXT.function("SPLIT", "The parts between the delimiters. An empty delimiter gives each character.",
        &[form("text #, delimiter # -> ARRAY<#>", split).each(SEQUENCES)]),
    TEXT.function("SPLIT_TO_MAP", "The map that a text such as 'a=1,b=2' spells. Of a repeated key the last value counts.",
        &[form("text STRING, entry_delimiter STRING, key_delimiter STRING -> MAP<STRING, STRING>", split_to_map)]),
    TEXT.function("SUBSTRING", "The part from a start on, which counts from the end if it is negative.",
        &[form("text #, start INTEGER, length INTEGER? -> #", substring).each(SEQUENCES)]),
    TEXT.function("TRIM", "The text without white space at its ends.",
        &[form("text STRING -> STRING", |call| Ok(trim(call.text(0)).into()))]),
    TEXT.function("UCASE", "The text in upper case.",
        &[form("text STRING -> STRING", |call| Ok(call.text(0).to_uppercase().into()))]),
];

/// A view of a STRING as a sequence of characters, or of BYTES as a sequence of bytes.
#[derive(Clone, Copy)]
struct Units<'a> {
    bytes: &'a [u8],
    is_text: bool,
}

impl<'a> Units<'a> {
    /// Views the call's argument at `index` as characters if it is a `STRING`, and otherwise as
    /// bytes.
    fn of(call: &Call<'a>, index: usize) -> Self {
        Units {
            bytes: call.bytes(index),
            is_text: *call.ty(index) == Type::String,
        }
    }

    /// Returns the byte position of each character of a `STRING`, or of each byte of `BYTES`.
    fn starts(self) -> impl Iterator<Item = usize> {
        (0..self.bytes.len()).filter(move |at| !self.is_text || self.bytes[*at] & 0xc0 != 0x80)
    }

    /// Returns the length in characters for a `STRING`, and in bytes for `BYTES`.
    fn count(self) -> usize {
        self.starts().count()
    }

    /// Returns the bytes of a SQL string or binary value in the range `start..end`. The positions
    /// count characters for `STRING` and bytes for `BYTES`, and are clamped to the value's length.
    fn slice(self, start: usize, end: usize) -> &'a [u8] {
        let position = |unit| self.starts().nth(unit).unwrap_or(self.bytes.len());
        &self.bytes[position(start)..position(end)]
    }

    /// Builds a SQL value from `bytes`, with the same type as the value that `self` views: `STRING`
    /// or `BYTES`.
    fn make(self, bytes: &[u8]) -> Value {
        if self.is_text {
            Value::from(&*String::from_utf8_lossy(bytes))
        } else {
            bytes.to_vec().into()
        }
    }
}

/// Decodes text that consists only of `\uXXXX` escapes, or returns `None`.
fn unescape(text: &str) -> Option<String> {
    let units = text.strip_prefix("\\u")?.split("\\u");
    let units = units.map(|digits| match digits.len() {
        4 => u16::from_str_radix(digits, 16).ok(),
        _ => None,
    });
    String::from_utf16(&units.collect::<Option<Vec<_>>>()?).ok()
}

/// Implements `REPLACE`: replaces every occurrence of the second argument in the first with the
/// third.
pub(super) fn replace(call: &mut Call<'_>) -> ValueResult {
    call.context.charge_bytes(
        call.text(0)
            .matches(call.text(1))
            .count()
            .saturating_mul(call.text(2).len()),
    )?;
    Ok(call.text(0).replace(call.text(1), call.text(2)).into())
}

/// Implements SQL's `CONCAT_WS`, which joins the other non-null arguments with the first as
/// separator. Returns NULL if the separator is NULL or is the only argument.
fn concat_ws(call: &mut Call<'_>) -> ValueResult {
    if call.value(0).is_null() || call.count() < 2 {
        Ok(Value::Null)
    } else {
        join(call, call.bytes(0), 1)
    }
}

/// Concatenates a SQL call's string or bytes arguments with `separator` between them. Starts at the
/// argument with index `first`, and skips NULLs.
fn join(call: &mut Call<'_>, separator: &[u8], first: usize) -> ValueResult {
    let present = (first..call.count()).filter(|index| !call.value(*index).is_null());
    let parts: Vec<&[u8]> = present.map(|index| call.bytes(index)).collect();
    call.context
        .charge_bytes(parts.iter().map(|part| part.len() + separator.len()).sum())?;
    let is_text = call.count() == 0 || *call.ty(0) == Type::String;
    Ok(Units {
        bytes: b"",
        is_text,
    }
    .make(&parts.join(separator)))
}

/// Implements `INITCAP`, which puts the first letter of each word in upper case and the rest in
/// lower case.
fn initcap(call: &mut Call<'_>) -> ValueResult {
    let lower = call.text(0).to_lowercase();
    let mut text = String::with_capacity(lower.len());
    for word in lower
        .trim_ascii_start()
        .split_inclusive(|letter: char| letter.is_ascii_whitespace())
    {
        let mut letters = word.chars();
        text.extend(
            letters
                .next()
                .into_iter()
                .flat_map(char::to_uppercase)
                .chain(letters),
        );
    }
    Ok(text.into())
}

/// Returns the position of the nth occurrence of a substring, or 0 if there is none. A negative
/// start searches backwards.
fn instr(call: &mut Call<'_>) -> ValueResult {
    if call.from(2).any(Value::is_null) {
        return Ok(Value::Null);
    }

    let start = call.integer_or(2, 1);
    let n = call.integer_or(3, 1);
    let [text, part] = [0, 1].map(|index| call.text(index).chars().collect::<Vec<_>>());
    if call.from(0).any(Value::is_null)
        || start.unsigned_abs() > text.len() as u64
        || start == 0
        || n < 1
    {
        return Ok(0.into());
    }

    let skipped = start.unsigned_abs() as usize - 1;
    let passed = usize::try_from(n - 1)?;
    let fits = |at: &usize| text[*at..].starts_with(&part);
    let found = if start < 0 {
        (0..(text.len() + 1 - skipped).saturating_sub(part.len()))
            .rev()
            .filter(fits)
            .nth(passed)
    } else {
        (skipped..text.len()).filter(fits).nth(passed)
    };
    Ok(found.map_or(0, |at| at as i32 + 1).into())
}

/// Implements `LPAD`, or `RPAD` if not `is_left`. Empty padding or a negative length gives NULL.
pub(super) fn pad(call: &mut Call<'_>, is_left: bool) -> ValueResult {
    let text = Units::of(call, 0);
    let padding = if call.count() > 2 {
        Units::of(call, 2)
    } else {
        Units {
            bytes: b" ",
            is_text: true,
        }
    };
    let (Ok(length), false) = (usize::try_from(call.integer(1)), padding.bytes.is_empty()) else {
        return Ok(Value::Null);
    };

    let missing = length.saturating_sub(text.count());
    let period = padding.count();
    call.context
        .charge_bytes((missing / period).saturating_mul(padding.bytes.len()))?;
    let filling = [
        &padding.bytes.repeat(missing / period),
        padding.slice(0, missing % period),
    ]
    .concat();
    let kept = text.slice(0, length);
    Ok(text.make(
        &if is_left {
            [&filling, kept]
        } else {
            [kept, &filling]
        }
        .concat(),
    ))
}

/// Implements the SQL `MASK` functions, which hide characters of a string. `is_masked` decides for
/// each character, from how many precede it, how many follow it, and the count argument, as in
/// `MASK_LEFT(s, 4)`. The call's optional replacement characters start at argument `first_mask`.
fn mask(
    call: &mut Call<'_>,
    first_mask: usize,
    is_masked: fn(usize, usize, usize) -> bool,
) -> ValueResult {
    if call.from(0).take(first_mask).any(Value::is_null) {
        return Ok(Value::Null);
    }

    let count = usize::try_from(call.integer(1)).or_else(|_| fail("the count is negative"))?;
    let mut masks = ['X', 'x', 'n', '-'].map(Some);
    for (mask, given) in masks.iter_mut().zip(call.from(first_mask)) {
        *mask = given
            .as_str()
            .map(|text| text.parse().or_else(|_| fail("a mask is one character")))
            .transpose()?;
    }

    let length = call.text(0).chars().count();
    let masked = call.text(0).chars().enumerate().map(|(before, letter)| {
        let kinds = [
            letter.is_uppercase(),
            letter.is_lowercase(),
            letter.is_numeric(),
            true,
        ];
        let mask = masks
            .into_iter()
            .zip(kinds)
            .find(|(_, is_kind)| *is_kind)
            .and_then(|(mask, _)| mask);
        match mask {
            Some(mask) if is_masked(before, length - 1 - before, count) => mask,
            _ => letter,
        }
    });
    Ok(masked.collect::<String>().into())
}

/// Implements SQL's `SPLIT`, which splits the first argument at each occurrence of the second. An
/// empty delimiter splits it into single characters or bytes.
fn split(call: &mut Call<'_>) -> ValueResult {
    let text = Units::of(call, 0);
    let delimiter = call.bytes(1);
    if delimiter.is_empty() {
        split_around(call, text, text.starts().skip(1).map(|at| at..at))
    } else {
        split_around(
            call,
            text,
            memchr::memmem::find_iter(text.bytes, delimiter).map(|at| at..at + delimiter.len()),
        )
    }
    .map(Value::Array)
}

/// Splits `text` into the pieces around the byte ranges in `cuts`.
fn split_around(
    call: &mut Call<'_>,
    text: Units<'_>,
    cuts: impl Iterator<Item = std::ops::Range<usize>>,
) -> Result<Vec<Value>, EvaluationError> {
    let mut parts = Vec::new();
    let mut start = 0;
    for cut in cuts.chain(std::iter::once(text.bytes.len()..text.bytes.len())) {
        call.context.charge_bytes(size_of::<Value>())?;
        parts.push(text.make(&text.bytes[start..cut.start]));
        start = cut.end;
    }
    Ok(parts)
}

/// Implements SQL's `SPLIT_TO_MAP`, which splits a string into a map by an entry delimiter and a
/// key-value delimiter. Gives NULL if a delimiter is empty or both are equal.
fn split_to_map(call: &mut Call<'_>) -> ValueResult {
    let outer = call.text(1);
    let inner = call.text(2);
    if outer.is_empty() || inner.is_empty() || outer == inner {
        return Ok(Value::Null);
    }

    call.context
        .charge_bytes(call.text(0).matches(outer).count() * size_of::<(Value, Value)>())?;
    let entries = call.text(0).split(outer).filter_map(|entry| {
        let mut parts = entry.split(inner).map(Value::from);
        parts.next().zip(parts.next())
    });
    Ok(java::hash_map(entries.collect()).into())
}

/// Implements SQL's `SUBSTRING`. The start counts from 1, or from the end if it is negative.
fn substring(call: &mut Call<'_>) -> ValueResult {
    let text = Units::of(call, 0);
    let count = text.count() as i64;
    let start = call.integer(1);
    let start = if start < 0 { count + start } else { start - 1 }.clamp(0, count);
    let end = start
        .saturating_add(call.integer_or(2, count))
        .clamp(start, count);
    Ok(text.make(text.slice(start as usize, end as usize)))
}
