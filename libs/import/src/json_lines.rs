//! A file with one JSON object on each line. Its lines are sent as they are.

use std::collections::BTreeMap;
use std::io::BufRead as _;

use serde_json::value::RawValue;

use crate::document::{Record, key};
use crate::input::Input;
use crate::options::Options;
use crate::summary::Field;
use crate::{Result, quoted};

/// The most fields that the summary lists, since a file may use data as field names.
const FIELDS_MAX: usize = 100;

type Object<'a> = BTreeMap<String, &'a RawValue>;

/// Tells whether the first line that has any text begins like JSON.
pub(crate) fn is_json(input: &Input) -> Result<bool> {
    let first = lines(input, "Reading")?.next().transpose()?.map(|(_, text)| text).unwrap_or_default();
    let rest = |bracket| first.strip_prefix(bracket).map(str::trim_start);
    Ok(rest('{').is_some_and(|rest| rest.is_empty() || rest.starts_with(['"', '}']))
        || rest('[').is_some_and(|rest| rest.is_empty() || rest.starts_with('{')))
}

/// Scans the selected lines, and returns each top-level JSON field with its type, its count of
/// missing values and an example.
pub(crate) fn fields(input: &Input, options: &Options) -> Result<Vec<Field>> {
    let (mut found, mut records) = (BTreeMap::<String, (Vec<&str>, u64, String)>::new(), 0);
    for line in selected_lines(input, options, "Finding the types")? {
        let (line, text) = line?;
        records += 1;
        for (name, value) in parse(input, line, &text)? {
            let Some(kind) = type_name(value.get()) else { continue };
            if found.len() < FIELDS_MAX || found.contains_key(&name) {
                let (kinds, values, _) =
                    found.entry(name).or_insert_with(|| (Vec::new(), 0, value.get().to_owned()));
                kinds.extend((!kinds.contains(&kind)).then_some(kind));
                *values += 1;
            }
        }
    }
    let field = |(name, (mut kinds, values, example)): (String, (Vec<&str>, u64, String))| {
        if kinds.contains(&"number") {
            kinds.retain(|kind| *kind != "integer");
        }
        Field { name, kind: kinds.join(" or "), empty: records - values, example }
    };
    Ok(found.into_iter().map(field).collect())
}

/// Yields a record for each selected line of JSON. `activity` labels the progress bar.
pub(crate) fn records<'a>(
    input: &'a Input,
    options: &'a Options,
    activity: &'static str,
) -> Result<impl Iterator<Item = Result<Record>>> {
    Ok(selected_lines(input, options, activity)?.map(|line| {
        let (line, value) = line?;
        let object = parse(input, line, &value)?;
        let part = |name: &'a String| {
            let mut others = object.iter().filter(|(other, _)| other.to_lowercase() == name.to_lowercase());
            let found = object.get(name).or_else(|| others.next().map(|(_, value)| value));
            (&**name, found.map_or("null", |value| value.get()))
        };
        let key =
            key(&Vec::from_iter(options.keys.iter().map(part))).map_err(|why| input.line_error(line, why))?;
        Ok(Record { line, key, value })
    }))
}

/// Yields the input's non-blank lines, trimmed, each with its line number. `activity` labels the
/// progress display.
fn lines(input: &Input, activity: &'static str) -> Result<impl Iterator<Item = Result<(u64, String)>>> {
    let text = input.text(activity).map_err(|error| input.error(&error))?;
    Ok((1..).zip(text.lines()).filter_map(|(line, text)| match text {
        Ok(text) => (!text.trim().is_empty()).then(|| Ok((line, text.trim().to_owned()))),
        Err(error) => Some(Err(input.error(&error))),
    }))
}

/// Yields the lines that are not blank and that `--lines` selects, with their numbers.
fn selected_lines<'a>(
    input: &'a Input,
    options: &'a Options,
    activity: &'static str,
) -> Result<impl Iterator<Item = Result<(u64, String)>>> {
    Ok(lines(input, activity)?
        .filter(|line| line.as_ref().map_or(true, |(line, _)| options.selects_line(*line))))
}

/// Parses one line as a JSON object. The error names the file and the line.
fn parse<'a>(input: &Input, line: u64, text: &'a str) -> Result<Object<'a>> {
    serde_json::from_str(text).map_err(|error| {
        let advice = match text {
            _ if text.starts_with('[') => "`jq -c '.[]'` turns an array into one object on each line.",
            "{" => "`jq -c .` puts each object on one line.",
            _ => "Each line must hold one.",
        };
        let position = error.column().max(1);
        input.line_error(
            line,
            format_args!("{} is no JSON object from byte {position} on. {advice}", quoted(text)),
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
