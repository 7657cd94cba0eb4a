//! Searches in records: a substring, a regular expression or a comparison of a JSON field. None of
//! them runs code, and each takes time in proportion to the record.

use std::borrow::Cow;

use ottla_formats::json::Json;
use ottla_record::Record;

use regex_lite::{Regex, RegexBuilder};

use super::comparison::Comparison;
use super::content::{Content, DecodeOptions, Format, Side, hex, unescaped};
use crate::model::words::t;

/// The size limit of a compiled expression. Matching takes up to its size times the record's.
const REGEX_BYTES_MAX: usize = 32 << 10;

/// The search condition that a record must match: a text, a regular expression or comparisons of
/// JSON fields.
#[derive(Clone, Debug)]
pub(crate) enum Filter {
    Anywhere(String),
    KeyIs(String),
    InValue(String),
    /// In `name=value`.
    InHeader(String),
    Regex(Regex),
    Fields(Vec<Comparison>),
}

impl Filter {
    /// Builds a filter that searches records for `text`, or returns `None` if that is empty. `kind`
    /// is `key`, `value`, `header`, `regex` or `field`; anything else searches the whole record.
    /// The error is a message for the user.
    pub(crate) fn parse(kind: &str, text: &str) -> Result<Option<Self>, String> {
        let owned = text.to_owned();
        Ok(Some(match kind {
            _ if text.is_empty() => return Ok(None),
            "key" => Self::KeyIs(owned),
            "value" => Self::InValue(owned),
            "header" => Self::InHeader(owned),
            "regex" => {
                Self::Regex(RegexBuilder::new(text).size_limit(REGEX_BYTES_MAX).build().map_err(|error| {
                    t!("정규식을 읽을 수 없습니다: {error}", "The regular expression cannot be read: {error}")
                })?)
            }
            "field" => Self::Fields(Comparison::parse_all(&as_typed(text)).map_err(|rest| { t!(
"읽을 수 없습니다: {rest}\n필드, 비교 연산자(= != < <= > >=), 값을 적고 and로 이으세요. 예: status = 'PAID' and items[*].price >= 100",
"This cannot be read: {rest}\nWrite a field, one of = != < <= > >=, and a value, and join them with and: status = 'PAID' and items[*].price >= 100") })?),
            _ => Self::Anywhere(owned),
        }))
    }

    /// Returns the reason why a record that does not match might match if it could be decoded.
    pub(crate) fn blind_spot(&self, record: &Record, reading: &DecodeOptions) -> Option<String> {
        let is_searched = |side: &Side| match self {
            Self::Anywhere(_) | Self::Regex(_) => true,
            Self::KeyIs(_) => *side == Side::Key,
            Self::InValue(_) => *side == Side::Value,
            Self::InHeader(_) => false,
            Self::Fields(all) => all.iter().any(|comparison| comparison.side == *side),
        };
        let not_json = || t!("JSON이 아닙니다.", "They are not JSON.");
        let mut sides = Side::BOTH.into_iter().filter(is_searched);
        sides.find_map(|side| match (reading.content(record, side), self) {
            (Content::Bytes(_, Some(reason)), _) => Some(reason),
            (Content::Bytes(..), Self::Fields(_)) => Some(not_json()),
            (Content::Text(text), Self::Fields(all)) => {
                let has_field = all.iter().any(|it| it.side == side && it.names_field());
                (has_field && Json::parse(&*text).is_err()).then(not_json)
            }
            // Other encodings share only ASCII with UTF-8.
            (Content::Bytes(..), Self::Anywhere(part) | Self::InValue(part))
                if side == Side::Value && !part.is_ascii() =>
            {
                Some(t!("UTF-8 텍스트가 아닙니다.", "This is no UTF-8 text."))
            }
            _ => None,
        })
    }

    /// Tells whether the record matches the user's search. `reading` says how to decode its key and
    /// value to text.
    pub(crate) fn matches(&self, record: &Record, reading: &DecodeOptions) -> bool {
        let in_side = |side, test: &dyn Fn(&str) -> bool| {
            let content = reading.content(record, side);
            match &content {
                Content::Bytes(bytes, _) if reading.format(side) == Format::Hex => {
                    test(&hex(bytes))
                }
                // Unknown formats often hold their strings as they are.
                Content::Bytes(bytes, _) => test(&String::from_utf8_lossy(bytes)),
                _ => content.text().is_some_and(|text| {
                    test(text) || unescaped(text).is_some_and(|text| test(&text))
                }),
            }
        };

        let in_headers = |test: &dyn Fn(&str) -> bool| {
            record.headers.iter().any(|header| {
                let value = header
                    .value
                    .as_ref()
                    .map_or(Cow::Borrowed(""), |value| String::from_utf8_lossy(value));
                test(&format!("{}={value}", header.key_text()))
            })
        };
        let anywhere = |test: &dyn Fn(&str) -> bool| {
            Side::BOTH.iter().any(|side| in_side(*side, test)) || in_headers(test)
        };

        match self {
            Self::Anywhere(part) => anywhere(&|text| text.contains(part)),
            // A key that was decoded is JSON, in which a string has quotes.
            Self::KeyIs(key) => in_side(Side::Key, &|text| {
                text == key
                    || text
                        .strip_prefix('"')
                        .and_then(|text| text.strip_suffix('"'))
                        == Some(key)
            }),
            Self::InValue(part) => in_side(Side::Value, &|text| text.contains(part)),
            Self::InHeader(part) => in_headers(&|text| text.contains(part)),
            Self::Regex(regex) => anywhere(&|text| regex.is_match(text)),
            Self::Fields(all) => all
                .iter()
                .all(|comparison| in_side(comparison.side, &|text| comparison.holds(text))),
        }
    }
}

/// Undoes what a word processor or the habits of SQL add to a comparison: curly quotes in place of
/// straight ones, and a semicolon at the end.
fn as_typed(text: &str) -> String {
    let text = text.trim_end().trim_end_matches(';');
    if text.contains(['\'', '"']) {
        return text.to_owned();
    }
    text.replace(['‘', '’'], "'").replace(['“', '”'], "\"")
}
