//! `jq` with paths such as `.tasks[0].state` and `.[]`: enough to read an answer or a plan.

use std::hash::{BuildHasherDefault, DefaultHasher};

use indexmap::IndexMap;
use serde_json::Value;
use serde_json::value::RawValue;

use super::filters::{HELD_BYTES_MAX, PipeError};

/// A minimal `jq` for the shell's pipelines, which selects values from its JSON input by a path.
#[derive(Clone, Debug)]
pub(crate) struct Jq {
    path: Vec<Step>,
    is_compact: bool,
    /// Strings are printed without quotes.
    is_raw: bool,
    /// The lines of a value that has not ended.
    text: String,
}

/// One component of a `jq` path: `.name`, `[N]` or `[]`.
#[derive(Clone, Debug)]
enum Step {
    Member(String),
    Index(usize),
    Each,
}

impl Jq {
    /// Parses a `jq` filter, which must be a path such as `.tasks[0].state`. `is_compact` and
    /// `is_raw` stand for the options `-c` and `-r`.
    pub(crate) fn new(filter: &str, is_compact: bool, is_raw: bool) -> Result<Self, String> {
        let path = path(filter.trim()).ok_or_else(|| {
            format!("{filter}: only paths are supported, as in .tasks[0].state or .[]")
        })?;
        Ok(Self {
            path,
            is_compact,
            is_raw,
            text: String::new(),
        })
    }

    /// Buffers a line of JSON input, and returns the output lines if it completes a value.
    pub(crate) fn read(&mut self, line: &str) -> Result<Vec<String>, PipeError> {
        self.text.extend([line, "\n"]);
        if self.text.len() > HELD_BYTES_MAX {
            return Err(PipeError::TooMuchText);
        }
        // Parsing after each line of a long value would take quadratic time.
        let may_end = self.text.len() == line.len() + 1 || line.starts_with(['}', ']']);
        if !may_end || serde_json::from_str::<Value>(&self.text).is_err_and(|error| error.is_eof())
        {
            return Ok(Vec::new());
        }
        self.finish().map_err(PipeError::Filter)
    }

    /// Parses the buffered JSON, applies the path and returns the output lines.
    pub(crate) fn finish(&mut self) -> Result<Vec<String>, String> {
        let text = std::mem::take(&mut self.text);
        if text.trim().is_empty() {
            return Ok(Vec::new());
        }

        // Only this parser limits the nesting, on which printing relies.
        serde_json::from_str::<Value>(&text)
            .map_err(|error| format!("jq: parse error: {error}"))?;
        let mut values = vec![text.trim()];
        for step in &self.path {
            let found: Result<Vec<_>, _> =
                values.into_iter().map(|value| step.apply(value)).collect();
            values = found?.concat();
        }

        let printed = values
            .iter()
            .map(|value| match serde_json::from_str(value) {
                Ok(text) if self.is_raw => text,
                _ => print(value, (!self.is_compact).then_some("\n")),
            });
        Ok(printed
            .flat_map(|text| text.split('\n').map(str::to_owned).collect::<Vec<_>>())
            .collect())
    }
}

impl Step {
    /// Applies one element of a `jq` path, such as `.name`, `[0]` or `[]`, to `value`, and returns
    /// the selected values.
    fn apply<'a>(&self, value: &'a str) -> Result<Vec<&'a str>, String> {
        let or_null = |found: Option<&&'a RawValue>| vec![found.map_or("null", |json| json.get())];
        Ok(match (self, members(value), items(value)) {
            (Self::Member(name), Some(members), _) => or_null(members.get(name)),
            (Self::Index(at), _, Some(items)) => or_null(items.get(*at)),
            (Self::Each, Some(members), _) => members.into_values().map(RawValue::get).collect(),
            (Self::Each, _, Some(items)) => items.into_iter().map(RawValue::get).collect(),
            (Self::Member(_) | Self::Index(_), ..) if value == "null" => vec![value],
            (Self::Member(name), ..) => return Err(format!("jq: error: .{name} needs an object")),
            _ => return Err("jq: error: [] needs an array".to_owned()),
        })
    }
}

/// The members of an object. They stay text, since a `Value` would sort them.
type Members<'a> = IndexMap<String, &'a RawValue, BuildHasherDefault<DefaultHasher>>;

fn members(json: &str) -> Option<Members<'_>> {
    serde_json::from_str(json).ok()
}

fn items(json: &str) -> Option<Vec<&RawValue>> {
    serde_json::from_str(json).ok()
}

/// Parses a `jq` path. Returns `None` for unsupported syntax.
fn path(mut rest: &str) -> Option<Vec<Step>> {
    let mut steps = Vec::new();
    if !rest.starts_with('.') {
        return None;
    }
    while !matches!(rest, "" | ".") {
        let inner = rest.strip_prefix('.').unwrap_or(rest);
        let (step, after) = if let Some(name) = inner.strip_prefix("[\"") {
            name.split_once("\"]")
                .map(|(name, after)| (Step::Member(name.to_owned()), after))?
        } else if let Some(name) = inner.strip_prefix('"') {
            name.split_once('"')
                .map(|(name, after)| (Step::Member(name.to_owned()), after))?
        } else if let Some(index) = inner.strip_prefix('[') {
            let (index, after) = index.split_once(']')?;
            (
                if index.is_empty() {
                    Step::Each
                } else {
                    Step::Index(index.parse().ok()?)
                },
                after,
            )
        } else {
            let end = inner.find(|letter: char| !letter.is_alphanumeric() && letter != '_');
            let (name, after) = inner.split_at(end.unwrap_or(inner.len()));
            (!name.is_empty()).then(|| (Step::Member(name.to_owned()), after))?
        };
        steps.push(step);
        rest = after;
    }
    Some(steps)
}

/// Prints a JSON value. `margin` is a line break followed by the value's indentation, or `None` for
/// one line.
fn print(json: &str, margin: Option<&str>) -> String {
    let inner = margin.map(|margin| format!("{margin}  "));
    let colon = if margin.is_some() { ": " } else { ":" };
    let nested = |value: &RawValue| print(value.get(), inner.as_deref());
    let (brackets, parts) = if let Some(items) = items(json) {
        (["[", "]"], Vec::from_iter(items.into_iter().map(nested)))
    } else if let Some(members) = members(json) {
        let member = |(name, value)| format!("{}{colon}{}", Value::String(name), nested(value));
        (["{", "}"], members.into_iter().map(member).collect())
    } else {
        // A string loses needless escapes, and a number keeps its digits.
        return serde_json::from_str(json)
            .map_or(json.to_owned(), |text| Value::String(text).to_string());
    };

    if parts.is_empty() {
        return brackets.concat();
    }
    let [open, close] = brackets;
    let inner = inner.as_deref().unwrap_or_default();
    let parts = parts.join(&format!(",{inner}"));
    format!("{open}{inner}{parts}{}{close}", margin.unwrap_or_default())
}
