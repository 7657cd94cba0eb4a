//! A file of JSON objects, one on each line or all in one array. Their values are sent as they are.

use std::collections::BTreeMap;
use std::io::{self, Read as _};

use serde_json::value::RawValue;

use crate::document::{Record, key};
use crate::input::{self, Input};
use crate::json_array::Objects;
use crate::options::Options;
use crate::summary::Field;
use crate::{Result, quoted};

/// The most fields that the summary lists, since a file may use data as field names.
const FIELDS_MAX: usize = 100;

pub(crate) type Object<'a> = BTreeMap<String, &'a RawValue>;

/// The way in which a file holds its objects.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Framing {
    Lines,
    /// Objects may share a line, so their numbers stand in for the numbers of lines.
    Array,
}

impl Framing {
    /// Finds the framing by the file's first text. Returns `None` if that is unlike JSON, unless
    /// `is_json` says otherwise.
    pub(crate) fn detect(input: &Input, is_json: bool) -> Result<Option<Self>> {
        let read = || -> io::Result<Vec<u8>> {
            let bytes = input.text("Reading")?.bytes();
            bytes
                .filter(|byte| !byte.as_ref().is_ok_and(u8::is_ascii_whitespace))
                .take(2)
                .collect()
        };
        Ok(match read().map_err(|error| input.error(&error))?[..] {
            [b'[', b'{' | b']'] => Some(Self::Array),
            [b'[', ..] if is_json => Some(Self::Array),
            [b'{'] | [b'{', b'"' | b'}'] => Some(Self::Lines),
            _ if is_json => Some(Self::Lines),
            _ => None,
        })
    }

    /// Formats an error message with the file's name and the number of a line or an object.
    pub(crate) fn error(
        self,
        input: &Input,
        number: u64,
        sentence: impl std::fmt::Display,
    ) -> String {
        match self {
            Self::Lines => input.line_error(number, sentence),
            Self::Array => format!("{}, object {number}: {sentence}", input.name),
        }
    }
}

/// Scans the selected objects, and returns each top-level JSON field with its type, its count of
/// missing values and an example.
pub(crate) fn fields(input: &Input, framing: Framing, options: &Options) -> Result<Vec<Field>> {
    let mut found = BTreeMap::<String, (Vec<&str>, u64, String)>::new();
    let mut records = 0;
    for line in selected_objects(input, framing, options, "Finding the types")? {
        let (line, text) = line?;
        records += 1;
        for (name, value) in parse(&text).map_err(|why| framing.error(input, line, why))? {
            let Some(kind) = type_name(value.get()) else {
                continue;
            };
            if found.len() < FIELDS_MAX || found.contains_key(&name) {
                let (kinds, values, _) = found
                    .entry(name)
                    .or_insert_with(|| (Vec::new(), 0, value.get().to_owned()));
                if !kinds.contains(&kind) {
                    kinds.push(kind);
                }
                *values += 1;
            }
        }
    }

    let field = |(name, (mut kinds, values, example)): (String, (Vec<&str>, u64, String))| {
        if kinds.contains(&"number") {
            kinds.retain(|kind| *kind != "integer");
        }
        Field {
            name,
            kind: kinds.join(" or "),
            empty: records - values,
            example,
        }
    };
    Ok(found.into_iter().map(field).collect())
}

/// Yields a record for each selected object. `activity` labels the progress bar.
pub(crate) fn records<'a>(
    input: &'a Input,
    framing: Framing,
    options: &'a Options,
    activity: &'static str,
) -> Result<impl Iterator<Item = Result<Record>>> {
    Ok(
        selected_objects(input, framing, options, activity)?.map(move |line| {
            let (line, value) = line?;
            let object = parse(&value).map_err(|why| framing.error(input, line, why))?;
            let part = |name: &'a String| {
                let mut others = object
                    .iter()
                    .filter(|(other, _)| other.to_lowercase() == name.to_lowercase());
                let found = object
                    .get(name)
                    .or_else(|| others.next().map(|(_, value)| value));
                (&**name, found.map_or("null", |value| value.get()))
            };
            let key = key(&Vec::from_iter(options.keys.iter().map(part)))
                .map_err(|why| framing.error(input, line, why))?;
            Ok(Record { line, key, value })
        }),
    )
}

/// Yields the texts of the objects that `--lines` selects, with their numbers. `activity` labels
/// the progress bar.
fn selected_objects<'a>(
    input: &'a Input,
    framing: Framing,
    options: &'a Options,
    activity: &'static str,
) -> Result<impl Iterator<Item = Result<(u64, String)>>> {
    let text = input.text(activity).map_err(|error| input.error(&error))?;
    let texts: Box<dyn Iterator<Item = io::Result<String>>> = match framing {
        Framing::Lines => Box::new(input::lines(text)),
        Framing::Array => Box::new(Objects::new(text)),
    };
    Ok((1..).zip(texts).filter_map(|(number, text)| match text {
        Ok(text) if text.trim().is_empty() || !options.selects_line(number) => None,
        Ok(text) => Some(Ok((number, text.trim().to_owned()))),
        Err(error) => Some(Err(input.error(&error))),
    }))
}

/// Parses one line as a JSON object.
pub(crate) fn parse(text: &str) -> Result<Object<'_>> {
    serde_json::from_str(text).map_err(|error| {
        let advice = if text == "{" {
            "`jq -c .` puts each object on one line."
        } else {
            "Each line must hold one."
        };
        let position = error.column().max(1);
        format!(
            "{} is no JSON object from byte {position} on. {advice}",
            quoted(text)
        )
    })
}

/// Returns the name of a JSON value's type, such as `text` or `integer`; `None` for a null.
fn type_name(json: &str) -> Option<&'static str> {
    Some(match json.as_bytes().first()? {
        b'n' => return None,
        b'"' => "text",
        b'{' => "object",
        b'[' => "array",
        b't' | b'f' => "boolean",
        _ if json.contains(['.', 'e', 'E']) => "number",
        _ => "integer",
    })
}
