//! Functions of strings, and PostgreSQL's regular expressions.

use std::borrow::Cow;
use std::sync::Arc;

use ottla_pattern::JavaPattern;

use crate::Value;
use crate::expression::{EvaluationError, ValueResult, fail};
use crate::functions::session::{quote_identifier, quote_literal};
use crate::functions::{Call, Category, Function, SEQUENCES, form};

const TEXT: Category = Category("STRING");
const TABLE: Category = Category("TABLE");
const REGEX: Category = Category("REGULAR EXPRESSION");

/// PostgreSQL's regex constructs that differ from Java's, each with its Java equivalent.
#[rustfmt::skip]
const TRANSLATIONS: &[(&str, &str)] = &[
    (r"\\", r"\\"), (r"\y", r"\b"), (r"\Y", r"\B"), (r"\m", r"\b(?=\w)"), (r"\M", r"\b(?<=\w)"), (r"\b", r"\x08"),
    (r"\Z", r"\z"), (r"\w", r"[\p{L}\p{N}_]"), (r"\W", r"[^\p{L}\p{N}_]"), ("[:alpha:]", r"\p{L}"),
    ("[:alnum:]", r"\p{L}\p{N}"), ("[:digit:]", "0-9"), ("[:xdigit:]", "0-9a-fA-F"), ("[:lower:]", r"\p{Ll}"),
    ("[:upper:]", r"\p{Lu}"), ("[:space:]", r"\s"), ("[:blank:]", r" \t"), ("[:punct:]", r"\p{Punct}"),
    ("[:cntrl:]", r"\p{Cntrl}"), ("[:print:]", r"\P{C}"), ("[:ascii:]", r"\x00-\x7f"), ("[:word:]", r"\p{L}\p{N}_"),
];

#[rustfmt::skip]
pub(in crate::functions) const FUNCTIONS: &[Function] = &[
    TEXT.function("ASCII", "The code point of the first character, or 0.",
        &[form("text STRING -> INTEGER", |call| Ok(call.text(0).chars().next().map_or(0, |character| character as i32).into()))]),
    TEXT.function("BTRIM", "The text without these characters, or else spaces, at its ends.",
        &[form("text STRING, characters STRING? -> STRING", |call| Ok(call.text(0).trim_matches(character_matcher(call)).into()))]),
    TEXT.function("ENDS_WITH", "Whether the text ends with the part.",
        &[form("text STRING, part STRING -> BOOLEAN", |call| Ok(call.text(0).ends_with(call.text(1)).into()))]),
    TEXT.function("FORMAT", "The template with the next value in the place of each %s.",
        &[form("template STRING, values ANY... -> STRING", format).takes_null()]),
    TEXT.function("LEFT", "The first n characters, or for a negative n all but the last.",
        &[form("text STRING, n INTEGER -> STRING", |call| Ok(split_at_count(call, call.integer(1) >= 0).0.into()))]),
    TEXT.function("LTRIM", "As BTRIM, at the start.",
        &[form("text STRING, characters STRING? -> STRING", |call| {
            Ok(call.text(0).trim_start_matches(character_matcher(call)).into())
        })]),
    TEXT.function("OCTET_LENGTH", "The number of bytes.",
        &[form("text # -> INTEGER", |call| Ok((call.bytes(0).len() as i32).into())).each(SEQUENCES)]),
    TEXT.function("REPEAT", "The text n times.",
        &[form("text STRING, n INTEGER -> STRING", |call| {
            let count = usize::try_from(call.integer(1).max(0))?;
            call.context.charge_bytes(call.text(0).len().saturating_mul(count))?;
            Ok(call.text(0).repeat(count).into())
        })]),
    TEXT.function("REVERSE", "The characters from the last to the first.",
        &[form("text STRING -> STRING", |call| Ok(call.text(0).chars().rev().collect::<String>().into()))]),
    TEXT.function("RIGHT", "The last n characters, or for a negative n all but the first.",
        &[form("text STRING, n INTEGER -> STRING", |call| Ok(split_at_count(call, call.integer(1) < 0).1.into()))]),
    TEXT.function("RTRIM", "As BTRIM, at the end.",
        &[form("text STRING, characters STRING? -> STRING", |call| {
            Ok(call.text(0).trim_end_matches(character_matcher(call)).into())
        })]),
    TEXT.function("SPLIT_PART", "The nth part between the delimiters, from the end for a negative n, or ''.",
        &[form("text STRING, delimiter STRING, n INTEGER -> STRING", |call| {
            let parts = parts(call)?;
let n = call.integer(2);
            let position = usize::try_from(if n < 0 { parts.len() as i64 + n } else { n - 1 }).ok();
            if n == 0 { fail("n is 0") } else { Ok(position.and_then(|at| parts.get(at)).map_or("", |part| part).into()) }
        })]),
    TEXT.function("STARTS_WITH", "Whether the text starts with the part.",
        &[form("text STRING, part STRING -> BOOLEAN", |call| Ok(call.text(0).starts_with(call.text(1)).into()))]),
    TEXT.function("STRING_TO_ARRAY", "The parts between the delimiters. An empty text has none.",
        &[form("text STRING, delimiter STRING -> ARRAY<STRING>", |call| match (call.value(0), call.value(1)) {
            (Value::Null, _) => Ok(Value::Null),
            (_, Value::Null) => fail("the delimiter is NULL"),
            _ => Ok(Value::Array(parts(call)?.into_iter().map(Value::from).collect())),
        }).takes_null()]),
    TEXT.function("STRPOS", "The position of a part, or 0, also written POSITION(part IN text).",
        &[form("text STRING, part STRING -> INTEGER", |call| {
            Ok(call.text(0).split_once(call.text(1)).map_or(0, |(before, _)| before.chars().count() as i32 + 1).into())
        })]),
    TEXT.function("TRANSLATE", "The text with each old character replaced by the new one at its position, if any.",
        &[form("text STRING, old STRING, new STRING -> STRING", |call| {
            call.context.charge_bytes(call.text(0).len().saturating_mul(call.text(1).len()) / 16)?;
            let position = |letter| call.text(1).chars().position(|old| old == letter);
            let new = |letter| position(letter).map_or(Some(letter), |at| call.text(2).chars().nth(at));
            Ok(call.text(0).chars().filter_map(new).collect::<String>().into())
        })]),
    REGEX.function("REGEXP_LIKE", "Whether a part of the text matches, also written text ~ pattern. The flag 'i' ignores case.",
        &[form("text STRING, pattern STRING, flags STRING? -> BOOLEAN", |call| {
            Ok((!pattern(call, call.text(2))?.find_all(call.text(0))?.is_empty()).into())
        })]),
    REGEX.function("REGEXP_MATCH", "The groups of the first match, or the match if there are none.",
        &[form("text STRING, pattern STRING, flags STRING? -> ARRAY<STRING>", |call| Ok(matches(call)?.pop().into()))]),
    TABLE.function("REGEXP_MATCHES", "A row for the groups of the first match, or with the flag 'g' of each.",
        &[form("text STRING, pattern STRING, flags STRING? -> ARRAY<STRING>", |call| {
            Ok(Value::Array(matches(call)?.into_iter().map(Value::Array).collect()))
        })]),
    TABLE.function("REGEXP_SPLIT_TO_TABLE", "A row for each part between the matches.",
        &[form("text STRING, pattern STRING -> STRING", split)]),
];

/// Returns a predicate that matches the characters to trim from a string. They are given by the SQL
/// call's second argument, which defaults to a space.
fn character_matcher<'a>(call: &Call<'a>) -> impl Fn(char) -> bool + 'a {
    let characters = call.value(1).as_str().unwrap_or(" ");
    move |letter| characters.contains(letter)
}

/// Splits the text of an SQL call such as `LEFT(text, n)` in two. The split is `abs(n)` characters
/// from the start if `is_from_start`, and otherwise from the end.
fn split_at_count<'a>(call: &Call<'a>, is_from_start: bool) -> (&'a str, &'a str) {
    let text = call.text(0);
    let count = usize::try_from(call.integer(1).unsigned_abs()).unwrap_or(usize::MAX);
    let before = if is_from_start {
        count
    } else {
        text.chars().count().saturating_sub(count)
    };
    text.split_at(
        text.char_indices()
            .nth(before)
            .map_or(text.len(), |(at, _)| at),
    )
}

/// Splits the first argument at the delimiter in the second. Empty text has no parts, and an empty
/// delimiter does not split.
fn parts<'a>(call: &mut Call<'a>) -> Result<Vec<&'a str>, EvaluationError> {
    Ok(match (call.text(0), call.text(1)) {
        ("", _) => Vec::new(),
        (text, "") => vec![text],
        (text, delimiter) => {
            call.context.charge_bytes(
                text.matches(delimiter)
                    .count()
                    .saturating_mul(size_of::<Value>()),
            )?;
            text.split(delimiter).collect()
        }
    })
}

/// Implements PostgreSQL's `format`, whose template may use `%s`, `%I`, `%L` and `%%`.
fn format(call: &mut Call<'_>) -> ValueResult {
    let mut text = String::new();
    let mut letters = call.text(0).chars();
    let mut values = 1..call.count();
    while let Some(letter) = letters.next() {
        match (letter == '%').then(|| letters.next()) {
            None | Some(Some('%')) => text.push(letter),
            Some(Some('s')) if let Some(at) = values.next() => {
                if !call.value(at).is_null() {
                    text.push_str(&call.postgres_text(at));
                }
            }
            Some(Some('I')) if let Some(at) = values.next() => {
                if call.value(at).is_null() {
                    return fail("%I takes no NULL");
                } else {
                    text += &quote_identifier(&call.postgres_text(at));
                }
            }
            Some(Some('L')) if let Some(at) = values.next() => {
                if call.value(at).is_null() {
                    text += "NULL";
                } else {
                    text += &quote_literal(&call.postgres_text(at));
                }
            }
            _ => return fail("the template takes %%, and one %s, %I or %L for each value"),
        }
    }
    Ok((!call.value(0).is_null()).then_some(text).into())
}

/// Compiles the second argument as a PostgreSQL regular expression with `flags`.
pub(in crate::functions) fn pattern(
    call: &Call<'_>,
    flags: &str,
) -> Result<Arc<JavaPattern>, EvaluationError> {
    if flags.contains(|flag| !"gic".contains(flag)) {
        return fail("the flags are g, i and c");
    }

    call.parse_text_cached(
        1,
        &format!(
            "(?s{}){}",
            if flags.contains('i') { "iu" } else { "" },
            call.text(1)
        ),
        |mut rest| {
            let mut java = String::new();
            while let Some(next) = rest.chars().next().map(|letter| &rest[..letter.len_utf8()]) {
                let (old, new) = TRANSLATIONS
                    .iter()
                    .copied()
                    .find(|(old, _)| rest.starts_with(old))
                    .unwrap_or((next, next));
                java += new;
                rest = &rest[old.len()..];
            }
            JavaPattern::new(&java)
        },
    )
}

/// Matches a regular expression against the call's first argument. Returns the capture groups of
/// the first match, or of every match with the flag `g`.
pub(in crate::functions) fn matches(
    call: &mut Call<'_>,
) -> Result<Vec<Vec<Value>>, EvaluationError> {
    let pattern = pattern(call, call.text(2))?;
    let text = call.text(0);
    let mut all = Vec::new();
    for number in pattern.group_count().min(1)..=pattern.group_count() {
        let spans = pattern.find_group(text, number)?;
        all.resize(
            if call.text(2).contains('g') {
                spans.len()
            } else {
                spans.len().min(1)
            },
            Vec::new(),
        );

        for (groups, span) in all.iter_mut().zip(spans) {
            groups.push(
                call.context
                    .keep(Cow::Owned(span.map(|span| &text[span]).into()))?,
            );
        }
    }
    Ok(all)
}

/// Splits a string at each match of a regular expression. An empty match is ignored at either end
/// of the string, and directly after another match.
pub(in crate::functions) fn split(call: &mut Call<'_>) -> ValueResult {
    let text = call.text(0);
    let mut start = 0;
    let mut parts = Vec::new();
    for found in pattern(call, "")?.find_all(text)? {
        if !found.is_empty() || (start < found.start && found.start < text.len()) {
            call.context.charge_bytes(size_of::<Value>())?;
            parts.push(text[std::mem::replace(&mut start, found.end)..found.start].into());
        }
    }
    parts.push(text[start..].into());
    Ok(Value::Array(parts))
}
