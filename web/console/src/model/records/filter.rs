//! Searches in records: a substring, a regular expression or a comparison of a JSON field. None of
//! them runs code, and each takes time in proportion to the record.

use std::borrow::Cow;
use std::cmp::Ordering;

use ottla_log::record::Record;
use ottla_schema::json::Json;
use regex_lite::{Regex, RegexBuilder};

use super::content::{Content, Format, Reading, Side, hex};
use crate::model::words::t;

/// Of a compiled expression. Matching takes up to its size times the record's.
const REGEX_BYTES_MAX: usize = 32 << 10;

#[derive(Clone, Debug)]
pub(crate) enum Filter {
    Anywhere(String),
    KeyIs(String),
    InValue(String),
    /// In `name=value`.
    InHeader(String),
    Regex(Regex),
    Field(Comparison),
}

/// Such as `items[0].price >= 10`, or `key.id = 7`.
#[derive(Clone, Debug)]
pub(crate) struct Comparison {
    side: Side,
    path: Vec<String>,
    accepted: &'static [Option<Ordering>],
    literal: Json,
}

impl Filter {
    /// From the parameters `in` and `q` of an address. The error is a sentence.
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
            "field" => Self::Field(Comparison::parse(text).ok_or_else(|| {
                t!(
                    "필드, 비교 연산자(= != < <= > >=), 값을 차례로 적으세요. 예: order.price >= 100",
                    "Write a field, one of = != < <= > >=, and a value, such as: order.price >= 100"
                )
            })?),
            _ => Self::Anywhere(owned),
        }))
    }

    pub(crate) fn matches(&self, record: &Record, reading: &Reading) -> bool {
        let in_side = |side, test: &dyn Fn(&str) -> bool| {
            let content = reading.content(record, side);
            match &content {
                Content::Bytes(bytes, _) if reading.format(side) == Format::Hex => test(&hex(bytes)),
                // Unknown formats often hold their strings as they are.
                Content::Bytes(bytes, _) => test(&String::from_utf8_lossy(bytes)),
                _ => content.text().is_some_and(test),
            }
        };
        let in_headers = |test: &dyn Fn(&str) -> bool| {
            record.headers.iter().any(|header| {
                let value =
                    header.value.as_ref().map_or(Cow::Borrowed(""), |value| String::from_utf8_lossy(value));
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
                text == key || text.strip_prefix('"').and_then(|text| text.strip_suffix('"')) == Some(key)
            }),
            Self::InValue(part) => in_side(Side::Value, &|text| text.contains(part)),
            Self::InHeader(part) => in_headers(&|text| text.contains(part)),
            Self::Regex(regex) => anywhere(&|text| regex.is_match(text)),
            Self::Field(comparison) => in_side(comparison.side, &|text| comparison.holds(text)),
        }
    }
}

impl Comparison {
    fn parse(text: &str) -> Option<Self> {
        use Ordering::{Equal, Greater, Less};
        const SIGNS: [char; 4] = ['=', '!', '<', '>'];
        let (path, rest) = text.split_at(text.find(SIGNS)?);
        let (operator, literal) = rest.split_at(rest.find(|c| !SIGNS.contains(&c))?);
        let accepted: &[_] = match operator {
            "=" | "==" => &[Some(Equal)],
            "!=" => &[Some(Less), Some(Greater), None],
            "<" => &[Some(Less)],
            "<=" => &[Some(Less), Some(Equal)],
            ">" => &[Some(Greater)],
            ">=" => &[Some(Greater), Some(Equal)],
            _ => return None,
        };
        let (path, literal) = (path.trim(), literal.trim());
        if path.is_empty() || literal.is_empty() {
            return None;
        }
        // A field of the value that is itself named `key` is `value.key`.
        let (side, path) = match path.split_at(path.find(['.', '[']).unwrap_or(path.len())) {
            ("key", rest) => (Side::Key, rest),
            ("value" | "$", rest) => (Side::Value, rest),
            _ => (Side::Value, path),
        };
        let path = path.split(['.', '[', ']']).filter(|step| !step.is_empty()).map(str::to_owned).collect();
        Some(Self { side, path, accepted, literal: Json::parse(literal).unwrap_or_else(|_| literal.into()) })
    }

    /// False where the field is missing.
    fn holds(&self, text: &str) -> bool {
        let json = Json::parse(text).unwrap_or_else(|_| text.into());
        let field = self.path.iter().try_fold(&json, |json, step| match json {
            Json::Array(elements) => elements.get(step.parse::<usize>().ok()?),
            _ => json.get(step),
        });
        field.is_some_and(|field| self.accepted.contains(&compare(field, &self.literal)))
    }
}

fn compare(field: &Json, literal: &Json) -> Option<Ordering> {
    match (field, literal) {
        (Json::Number(a), Json::Number(b)) => Some(a.to_decimal()?.cmp(&b.to_decimal()?)),
        // Protobuf's JSON has its 64-bit integers in strings.
        (Json::String(a), Json::Number(_)) => {
            compare(&Json::parse(a).ok().filter(|a| a.as_number().is_some())?, literal)
        }
        (Json::String(a), Json::String(b)) => Some(a.cmp(b)),
        _ => (field == literal).then_some(Ordering::Equal),
    }
}
