//! Functions of Java's regular expressions.

use ottla_pattern::JavaPattern;

use super::{Call, Category, Function, form};
use crate::Value;
use crate::expression::{EvaluationError, ValueResult, fail};

const REGEX: Category = Category("REGULAR EXPRESSION");

#[rustfmt::skip]
pub(super) const FUNCTIONS: &[Function] = &[
    REGEX.function("REGEXP_EXTRACT", "The first match or a group of it, or NULL.",
        &[form("pattern STRING, text STRING, group INTEGER? -> STRING", |call| {
            Ok(groups(call, 1)?.and_then(|groups| groups.into_iter().next()).into())
        })]),
    REGEX.function("REGEXP_EXTRACT_ALL", "All matches, or a group of each.",
        &[form("pattern STRING, text STRING, group INTEGER? -> ARRAY<STRING>", |call| {
            Ok(groups(call, usize::MAX)?.into())
        })]),
    REGEX.function("REGEXP_REPLACE", "The text with each match replaced. In the replacement, $1 is the first group.",
        &[form("text STRING, pattern STRING, replacement STRING -> STRING", replace)]),
    REGEX.function("REGEXP_SPLIT_TO_ARRAY", "The parts between the matches.",
        &[form("text STRING, pattern STRING -> ARRAY<STRING>", split)]),
];

/// Finds up to `count_max` matches of a regular expression, and returns one capture group of each.
/// The call's arguments are the pattern, the text and the group's number. Returns `None` if the
/// pattern has no such group.
fn groups(call: &mut Call<'_>, count_max: usize) -> Result<Option<Vec<Value>>, EvaluationError> {
    let pattern = call.parse_cached(0, JavaPattern::new)?;
    let text = call.text(1);
    let group = usize::try_from(call.integer(2)).or_else(|_| fail("the group is negative"))?;
    if group > pattern.group_count() {
        return Ok(None);
    }

    let mut spans = pattern.find_group(text, group)?;
    spans.truncate(count_max);
    call.context.charge_bytes(
        spans
            .iter()
            .flatten()
            .map(|span| span.len() + size_of::<Value>())
            .sum(),
    )?;
    Ok(Some(
        spans
            .into_iter()
            .map(|span| span.map(|span| &text[span]).into())
            .collect(),
    ))
}

/// Implements `REGEXP_REPLACE`, which replaces every match of a Java regular expression in a
/// string.
fn replace(call: &mut Call<'_>) -> ValueResult {
    /// A replacement up to this length grows the text by a bounded factor, and needs no size check.
    const SHORT_BYTES: usize = 16;
    let text = call.text(0);
    let pattern = call.parse_cached(1, JavaPattern::new)?;
    let replacement = call.text(2);
    if replacement.len() > SHORT_BYTES {
        let references = replacement.matches('$').count();
        let matches = pattern.find_all(text)?.len();
        call.context.charge_bytes(
            matches
                .saturating_mul(replacement.len())
                .saturating_add(references * text.len()),
        )?;
    }
    Ok(pattern.replace_all(text, replacement)?.into())
}

/// Splits a string at each match. As in ksqlDB, trailing empty parts are dropped if the pattern
/// matches the empty string.
fn split(call: &mut Call<'_>) -> ValueResult {
    let text = call.text(0);
    let pattern = call.parse_cached(1, JavaPattern::new)?;
    let cuts = pattern.find_all(text)?;
    call.context.charge_bytes(cuts.len() * size_of::<Value>())?;
    let mut parts = Vec::new();
    let mut start = 0;
    for cut in cuts.into_iter().filter(|cut| cut.end > 0) {
        parts.push(&text[start..cut.start]);
        start = cut.end;
    }

    parts.push(&text[start..]);
    if !text.is_empty() && pattern.matches("")? {
        while parts.pop_if(|part| part.is_empty()).is_some() {}
    }
    Ok(Value::Array(parts.into_iter().map(Value::from).collect()))
}
