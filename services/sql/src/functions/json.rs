//! Functions of strings that hold JSON.

use ottla_formats::java;
use ottla_formats::json::{Json, Reader};

use super::{Call, Category, Function, form};
use crate::expression::{EvaluationError, ValueResult, fail};
use crate::{Value, values};

const JSON: Category = Category("JSON");

#[rustfmt::skip]
pub(super) const FUNCTIONS: &[Function] = &[
    JSON.function("EXTRACTJSONFIELD", "The value at a path such as '$.items[0].name', as a text, or NULL.",
        &[form("json STRING, path STRING -> STRING", extract)]),
    JSON.function("IS_JSON_STRING", "Whether the text is JSON.",
        &[form("text STRING -> BOOLEAN", |call| Ok(matches!(parse(call.text(0)), Ok(Some(_))).into())).takes_null()]),
    JSON.function("JSON_ARRAY_CONTAINS", "Whether the array has an element of this value and kind.",
        &[form("json STRING, value T -> BOOLEAN", contains).takes_null()]),
    JSON.function("JSON_ARRAY_LENGTH", "The number of elements, or NULL if it is no array.",
        &[form("json STRING -> INTEGER", |call| {
            Ok(parse(call.text(0))?.and_then(|json| Some(json.as_array()?.len() as i32)).into())
        })]),
    JSON.function("JSON_CONCAT", "The fields of all objects in one object, or else all values in one array.",
        &[form("json STRING, others STRING... -> STRING", concat)]),
    JSON.function("JSON_ITEMS", "The JSON of each element of an array.",
        &[form("json STRING -> ARRAY<STRING>", |call| match parse(call.text(0))? {
            Some(Json::Array(items)) => Ok(Value::Array(items.iter().map(|item| item.to_string().into()).collect())),
            _ => fail("the JSON is no array"),
        })]),
    JSON.function("JSON_KEYS", "The names of the fields, or NULL if it is no object.",
        &[form("json STRING -> ARRAY<STRING>", |call| {
            Ok(fields(call)?.map(|fields| Value::Array(fields.into_iter().map(|(name, _)| name).collect())).into())
        })]),
    JSON.function("JSON_RECORDS", "The text of each field by its name, or NULL if it is no object.",
        &[form("json STRING -> MAP<STRING, STRING>", |call| Ok(fields(call)?.map(java::hash_map).into()))]),
    JSON.function("TO_JSON_STRING", "The value as JSON, with the fields sorted by name.",
        &[form("value T -> STRING", |call| {
            let mut text = String::new();
            values::write_json(&mut text, call.value(0), call.ty(0));
            let mut json = Json::parse(text)?;
            json.sort_keys();
            Ok(json.to_string().into())
        }).takes_null()]),
];

/// Parses the first JSON value in `text`, as Jackson does. Returns `None` for an empty text.
fn parse(text: &str) -> Result<Option<Json>, EvaluationError> {
    let mut reader = Reader::new(text.as_bytes());
    Ok(if reader.at_end() {
        None
    } else {
        Some(Json::read(&mut reader)?)
    })
}

/// Converts JSON to text: a string without its quotes, and any other value as JSON.
fn text(json: &Json) -> Value {
    json.as_str()
        .map_or_else(|| json.to_string().into(), Value::from)
}

/// Parses the first argument as a JSON object, and returns its names and values as strings. Returns
/// `None` if it holds no object.
fn fields(call: &Call<'_>) -> Result<Option<Vec<(Value, Value)>>, EvaluationError> {
    let Some(Json::Object(fields)) = parse(call.text(0))? else {
        return Ok(None);
    };
    Ok(Some(
        fields
            .iter()
            .map(|(name, value)| (name.as_str().into(), text(value)))
            .collect(),
    ))
}

/// Implements SQL's `EXTRACTJSONFIELD`: returns the text of the JSON value at a path such as
/// `$.a[0]`, or NULL if there is none.
fn extract(call: &mut Call<'_>) -> ValueResult {
    let path = call.parse_cached(1, |path| path_segments(path).ok_or(PathError))?;
    let Some(json) = parse(call.text(0))? else {
        return Ok(Value::Null);
    };
    let found = path.iter().try_fold(&json, |json, step| match json {
        Json::Array(elements) => elements.get(step.parse::<usize>().ok()?),
        _ => json.get(step),
    });
    Ok(found.map(text).into())
}

/// The error for a JSON path argument that cannot be parsed.
#[derive(Debug, thiserror::Error)]
#[error("expected a path such as $.items[0][\"first name\"]")]
struct PathError;

/// Splits a JSON path into its field names and indexes, or returns `None` if it is malformed.
fn path_segments(path: &str) -> Option<Vec<String>> {
    let mut steps = Vec::new();
    let mut rest = path.strip_prefix('$')?;
    while !rest.is_empty() {
        if let Some(quoted) = rest.strip_prefix("[\"") {
            let mut name = String::new();
            let mut letters = quoted.chars();
            while let Some(letter) = letters.next().filter(|letter| *letter != '"') {
                name.push(if letter == '\\' {
                    letters.next()?
                } else {
                    letter
                });
            }
            rest = letters.as_str().strip_prefix(']')?;
            steps.push(name);
        } else {
            let behind = rest.strip_prefix(['.', '['])?;
            let end =
                behind.find(|letter: char| !letter.is_alphanumeric() && !"_:@".contains(letter));
            let (name, behind) = behind.split_at(end.unwrap_or(behind.len()));
            rest = if rest.starts_with('[') {
                behind.strip_prefix(']')?
            } else {
                behind
            };
            steps.push(Some(name).filter(|name| !name.is_empty())?.to_owned());
        }
    }
    Some(steps)
}

/// Returns whether the first argument is a JSON array that has the second as a scalar element.
fn contains(call: &mut Call<'_>) -> ValueResult {
    let wanted = call.value(1);
    let is_wanted = |element: &Json| match element {
        Json::Null => wanted.is_null(),
        Json::Bool(value) => wanted.as_bool() == Some(*value),
        Json::String(text) => wanted.as_str() == Some(text),
        Json::Number(number) if number.is_integer() => number
            .as_i64()
            .is_some_and(|number| wanted.as_i64() == Some(number)),
        Json::Number(number) => wanted.as_f64() == Some(number.to_f64()),
        Json::Array(_) | Json::Object(_) => false,
    };
    Ok(matches!(parse(call.text(0)), Ok(Some(Json::Array(elements))) if elements.iter().any(is_wanted))
        .into())
}

/// Merges JSON objects into one, and concatenates any other mix of JSON values into an array.
fn concat(call: &mut Call<'_>) -> ValueResult {
    call.context
        .charge_bytes(call.from(0).map(values::weight).sum())?;
    let all = (0..call.count())
        .map(|index| parse(call.text(index)))
        .collect::<Result<Option<Vec<Json>>, _>>()?;
    let Some(all) = all else {
        return Ok(Value::Null);
    };

    let joined = match all.iter().map(Json::as_object).collect::<Option<Vec<_>>>() {
        Some(objects) => Json::Object(objects.into_iter().flat_map(Clone::clone).collect()),
        None if all.len() == 1 => all[0].clone(),
        None => Json::Array(
            all.iter()
                .flat_map(|json| json.as_array().unwrap_or(std::slice::from_ref(json)))
                .cloned()
                .collect(),
        ),
    };
    Ok(joined.to_string().into())
}
