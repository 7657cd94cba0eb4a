//! Comparisons of JSON fields: `status = 'PAID' and items[*].price >= 10`.

use std::cmp::Ordering::{self, Equal, Greater, Less};

use ottla_formats::decimal;
use ottla_formats::json::Json;

use super::content::Side;

const SIGNS: [char; 4] = ['=', '!', '<', '>'];
const QUOTES: [char; 2] = ['\'', '"'];
const STEPS_MAX: usize = 32;

/// A search condition that compares a JSON field of a record's key or value with a literal, such as
/// `status = 'PAID'`.
#[derive(Clone, Debug)]
pub(crate) struct Comparison {
    pub side: Side,
    /// `*` stands for any element.
    path: Vec<String>,
    accepted: &'static [Option<Ordering>],
    literal: Json,
}

impl Comparison {
    /// Parses one or more comparisons joined by `and`. On failure, returns the part of the text
    /// that cannot be parsed.
    pub(crate) fn parse_all(mut text: &str) -> Result<Vec<Self>, &str> {
        let mut all = Vec::new();
        loop {
            let (comparison, rest) = Self::parse(text).ok_or(text)?;
            all.push(comparison);
            match rest.trim().split_once(' ') {
                Some((word, next)) if is_and(word) => text = next,
                _ if rest.trim().is_empty() => return Ok(all),
                _ => return Err(rest),
            }
        }
    }

    /// Parses one comparison, such as `status = 'PAID'`, at the start of `text`, and returns it
    /// with the remaining text.
    fn parse(text: &str) -> Option<(Self, &str)> {
        let (mut path, rest) = parse_field_path(text.trim_start())?;
        let (operator, rest) = rest.split_at(rest.find(|c| !SIGNS.contains(&c))?);
        let accepted: &[_] = match operator {
            "=" | "==" => &[Some(Equal)],
            "!=" | "<>" => &[Some(Less), Some(Greater), None],
            "<" => &[Some(Less)],
            "<=" => &[Some(Less), Some(Equal)],
            ">" => &[Some(Greater)],
            ">=" => &[Some(Greater), Some(Equal)],
            _ => return None,
        };

        // A field of the value that is itself named `key` is `value.key`.
        let side = if path.first()? == "key" {
            Side::Key
        } else {
            Side::Value
        };
        if ["key", "value", "$"].contains(&&*path[0]) {
            path.remove(0);
        }

        let (literal, rest) = literal(rest.trim_start())?;
        Some((
            Self {
                side,
                path,
                accepted,
                literal,
            },
            rest,
        ))
    }

    /// Tells whether it compares a field, and not the whole key or value.
    pub(crate) fn names_field(&self) -> bool {
        !self.path.is_empty()
    }

    /// Tells whether a key's or value's text, read as JSON or else as one string, satisfies the
    /// comparison. It is false where the field is missing.
    pub(crate) fn holds(&self, text: &str) -> bool {
        self.matches_at_path(
            &Json::parse(text).unwrap_or_else(|_| text.into()),
            &self.path,
        )
    }

    /// Returns whether any value at `path` inside `json` satisfies the comparison.
    fn matches_at_path(&self, json: &Json, path: &[String]) -> bool {
        match (json, path) {
            (Json::Array(items), [step, rest @ ..]) if let Ok(at) = step.parse::<usize>() => items
                .get(at)
                .is_some_and(|item| self.matches_at_path(item, rest)),
            (Json::Array(items), _)
                if !path.is_empty() || !matches!(self.literal, Json::Array(_) | Json::Null) =>
            {
                let rest = path.strip_prefix(&["*".to_owned()]).unwrap_or(path);
                items.iter().any(|item| self.matches_at_path(item, rest))
            }
            (_, []) => self.accepted.contains(&compare(json, &self.literal)),
            (Json::Object(fields), [step, rest @ ..]) if step == "*" => fields
                .values()
                .any(|value| self.matches_at_path(value, rest)),
            // A name may have dots of its own.
            _ => (1..=path.len()).any(|steps| {
                json.get(&path[..steps].join("."))
                    .is_some_and(|value| self.matches_at_path(value, &path[steps..]))
            }),
        }
    }
}

/// Tells whether a word of a record filter is `&&` or, ignoring case, `and`.
fn is_and(word: &str) -> bool {
    word.eq_ignore_ascii_case("and") || word == "&&"
}

/// Tells whether a word in a record filter is an operator such as `and`, `or`, `not` or `like`,
/// ignoring case.
fn is_keyword(word: &str) -> bool {
    is_and(word)
        || ["or", "||", "not", "like", "in", "is"]
            .iter()
            .any(|keyword| word.eq_ignore_ascii_case(keyword))
}

/// Parses the field path at the start of a record filter, such as `user.age` in `user.age > 30`.
/// Returns the path's components, and the text from the operator onwards.
fn parse_field_path(mut text: &str) -> Option<(Vec<String>, &str)> {
    let mut steps = Vec::new();
    while !text.starts_with(SIGNS) {
        let (inner, close) = match text.strip_prefix('[') {
            Some(rest) => (rest, "]"),
            None => (text.strip_prefix('.').unwrap_or(text), ""),
        };
        let (step, rest) = quoted(inner).or_else(|| unquoted_step(inner, close == "]"))?;

        steps.push(step);
        if steps.len() > STEPS_MAX {
            return None;
        }
        text = rest.strip_prefix(close)?.trim_start();
    }
    Some((steps, text))
}

/// Parses one step of a field path that has no quotes, and returns it with the rest of `text`.
/// In brackets it is an index or `*`, and otherwise a name.
fn unquoted_step(text: &str, is_in_brackets: bool) -> Option<(String, &str)> {
    let end = text.find(|letter| SIGNS.contains(&letter) || ".[]()?~|&'\"".contains(letter))?;
    let (name, rest) = text.split_at(end);
    let name = name.trim();

    let is_valid = if is_in_brackets {
        name == "*" || name.bytes().all(|byte| byte.is_ascii_digit())
    } else {
        let is_operator = |word| is_keyword(word) || "+-*/%".contains(word);
        let is_expression = name.contains(' ') && name.split(' ').any(is_operator);
        !name.is_empty() && !is_expression
    };
    let step = if name.is_empty() { "*" } else { name };
    is_valid.then(|| (step.to_owned(), rest))
}

/// Parses the quoted or unquoted value on the right of a comparison in a record search filter.
/// Returns the value and the remaining text.
fn literal(text: &str) -> Option<(Json, &str)> {
    if text.starts_with(QUOTES) {
        return quoted(text).map(|(text, rest)| (text.into(), rest));
    }

    let ends = |word: &str| is_and(word) || word.eq_ignore_ascii_case("or") || word == "||";
    let end = text
        .match_indices(' ')
        .find(|(at, _)| text[at + 1..].split(' ').next().is_some_and(ends));
    let (bare, rest) = text.split_at(end.map_or(text.len(), |(at, _)| at));
    let is_text = !bare.is_empty()
        && !bare.starts_with(['~', '(', '[', '{'])
        && !bare.trim_end_matches('=').contains(['=', '<', '>']);
    Some((
        Json::parse(bare)
            .ok()
            .or(is_text.then(|| bare.trim().into()))?,
        rest,
    ))
}

/// Parses a leading JSON string or single-quoted SQL string, and returns its content with the
/// remaining text.
fn quoted(text: &str) -> Option<(String, &str)> {
    let quote = text
        .chars()
        .next()
        .filter(|character| QUOTES.contains(character))?;
    text.match_indices(quote)
        .enumerate()
        .skip(1)
        .find_map(|(count, (at, _))| {
            let (string, rest) = text.split_at(at + 1);
            match quote {
                '"' => Some((Json::parse(string).ok()?.as_str()?.to_owned(), rest)),
                _ => (count % 2 == 1 && !rest.starts_with(quote))
                    .then(|| (string[1..at].replace("''", "'"), rest)),
            }
        })
}

/// Compares a record's JSON field with a search literal, or returns `None` if they cannot be
/// ordered. Against a number, a numeric string on either side counts as a number.
fn compare(field: &Json, literal: &Json) -> Option<Ordering> {
    match (field, literal) {
        (Json::Number(a), Json::Number(b)) => Some(a.to_decimal()?.cmp(&b.to_decimal()?)),
        // Protobuf's JSON has its 64-bit integers in strings, and codes have leading zeros.
        (Json::String(a), Json::Number(b)) => Some(decimal::parse(a).ok()?.cmp(&b.to_decimal()?)),
        (Json::String(a), Json::String(b)) => Some(a.cmp(b)),
        (Json::Number(_), Json::String(_)) => compare(literal, field).map(Ordering::reverse),
        (Json::Bool(a), Json::String(b)) => (b.parse() == Ok(*a)).then_some(Equal),
        _ => (field == literal).then_some(Equal),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_search_matches_or_does_not_or_is_refused() {
        let record = r#"{"status":"PAID","total":12,"items":[{"sku":"A"},{"sku":"B"}],"tags":["x"],
            "code":"036","container.id":7,"by":"O'Neil and co","home town":"\uc11c\uc6b8 north"}"#;
        let cases = [
            (
                Ok(true),
                "status = 'PAID'; status = PAID AND total > 10; items[*].sku = B; items.sku = \"B\"; .items[].sku<>A",
            ),
            (
                Ok(true),
                "total = '12'; total < \"13\"; tags = x; container.id = 7; $['container.id'] = 7; by = 'O''Neil and co'; home town = 서울 north",
            ),
            (
                Ok(true),
                "code = 36; code < 100; code = 036; code = '036'; total = 012",
            ),
            (
                Ok(false),
                "status = PAID and total > 12; items[0].sku = B; items[*].sku = C; missing != 1",
            ),
            (
                Err(()),
                "status = A or total > 1; total > 1 and; status = 'PAID; items[-1].sku = B; $..sku = B; 1 < total < 20",
            ),
            (
                Err(()),
                "(total > 1); not total > 1; total + 1 > 2; status =~ P; items[?(@.sku=='B')]; a = 1, b = 2; = 1",
            ),
        ];

        for (expected, search) in cases
            .into_iter()
            .flat_map(|(it, all)| all.split("; ").map(move |search| (it, search)))
        {
            let found =
                Comparison::parse_all(search).map(|all| all.iter().all(|it| it.holds(record)));
            assert_eq!(found.map_err(drop), expected, "{search}");
        }
    }
}
