//! Functions of the type JSON, which also take strings, structs, maps and arrays.

use ottla_formats::json::Json;

use crate::expression::{EvaluationError, ValueResult, fail, to_text};
use crate::functions::{Call, Category, Function, form};
use crate::values::postgres::{self, json_text};
use crate::{Type, Value};

const JSON: Category = Category("JSON");
const TABLE: Category = Category("TABLE");
const KEYS: &[&str] = &["STRING", "BIGINT"];

#[rustfmt::skip]
pub(in crate::functions) const FUNCTIONS: &[Function] = &[
    JSON.function("JSON_BUILD_ARRAY", "An array of the arguments.",
        &[form("values ANY... -> JSON", |call| {
            Ok(format!("[{}]", Vec::from_iter((0..call.count()).map(|at| argument_as_json(call, at))).join(", ")).into())
        }).takes_null()]),
    JSON.function("JSON_BUILD_OBJECT", "An object of names and values in turn.",
        &[form("parts ANY... -> JSON", object).takes_null()]),
    JSON.function("JSON_EXTRACT_PATH", "The value at a path of names and positions, also written a #> '{x,0}'.",
        &[form("json JSON, path # -> JSON", |call| extract_path(call, json)).each(&["STRING...", "ARRAY<STRING>"])]),
    JSON.function("JSON_EXTRACT_PATH_TEXT", "The same as a text, also written a #>> '{x,0}'.",
        &[form("json JSON, path # -> STRING", |call| extract_path(call, text)).each(&["STRING...", "ARRAY<STRING>"])]),
    JSON.function("JSON_GET", "A field, or an element counted from 0, also written a->'x'.",
        &[form("json JSON, key # -> JSON", |call| extract_member(call, json)).each(KEYS)]),
    JSON.function("JSON_GET_TEXT", "The same as a text, also written a->>'x'.",
        &[form("json JSON, key # -> STRING", |call| extract_member(call, text)).each(KEYS)]),
    JSON.function("JSON_HAS_KEY", "Whether an object has the field, or an array the string, also written a ? 'x'.", &[
        form("json ANY, key STRING -> BOOLEAN", |call| Ok(match parse_any(call)? {
            Json::Array(all) => all.iter().any(|element| element.as_str() == Some(call.text(1))),
            json => json.get(call.text(1)).is_some_and(|value| is_present(call, value)),
        }.into())),
    ]),
    JSON.function("JSON_TYPEOF", "One of object, array, string, number, boolean and null.",
        &[form("json JSON -> STRING", |call| Ok(match Json::parse(call.text(0))? {
            Json::Object(_) => "object", Json::Array(_) => "array", Json::String(_) => "string",
            Json::Number(_) => "number", Json::Bool(_) => "boolean", Json::Null => "null",
        }.into()))]),
    JSON.function("TO_JSON", "The value as JSON.", &[form("value T -> JSON", |call| Ok(argument_as_json(call, 0).into()))]),
    TABLE.function("JSON_ARRAY_ELEMENTS", "A row for each element.",
        &[form("json JSON -> JSON", |call| Ok(Value::Array(elements(call)?.iter().map(json).collect())))]),
    TABLE.function("JSON_ARRAY_ELEMENTS_TEXT", "A row for the text of each element.",
        &[form("json JSON -> STRING", |call| Ok(Value::Array(elements(call)?.iter().map(text).collect())))]),
    TABLE.function("JSON_EACH", "A row for the name and the value of each field.",
        &[form("json ANY -> STRUCT<KEY STRING, VALUE JSON>", |call| {
            map_object_fields(call, |name, value| Value::Struct(vec![name.into(), json(value)]))
        })]),
    TABLE.function("JSON_EACH_TEXT", "A row for the name and the text of each field.",
        &[form("json ANY -> STRUCT<KEY STRING, VALUE STRING>", |call| {
            map_object_fields(call, |name, value| Value::Struct(vec![name.into(), text(value)]))
        })]),
    TABLE.function("JSON_OBJECT_KEYS", "A row for the name of each field.",
        &[form("json ANY -> STRING", |call| map_object_fields(call, |name, _| name.into()))]),
];

/// The operators `->` and `->>` on a struct, with the position of the field.
#[rustfmt::skip]
pub(in crate::functions) const OPERATORS: &[Function] = &[
    JSON.function("FIELD_GET", "", &[form("struct ANY, position BIGINT -> JSON", |call| struct_field_as_json(call, json))]),
    JSON.function("FIELD_GET_TEXT", "", &[form("struct ANY, position BIGINT -> STRING", |call| struct_field_as_json(call, text))]),
];

/// Reads a field of a SQL struct as if the struct were a JSON object. The call's arguments are the
/// struct and the field's index. `result` converts the field's JSON to the SQL value to return.
fn struct_field_as_json(call: &Call<'_>, result: fn(&Json) -> Value) -> ValueResult {
    let position = usize::try_from(call.integer(1))?;
    let (Value::Struct(values), Some((name, ty))) = (
        call.value(0),
        call.ty(0).fields().and_then(|all| all.get(position)),
    ) else {
        return fail("the struct has no such field");
    };

    Ok(match postgres::original_json(call.value(0), call.ty(0)) {
        Some(written) => Json::parse(written)?.get(name).map(result).into(),
        None if values[position].is_null() => Value::Null,
        None => result(&Json::parse(postgres::format_json(
            &values[position],
            ty,
            &call.context.zone,
        ))?),
    })
}

/// Serialises JSON into a string value.
fn json(json: &Json) -> Value {
    json_text(json).into()
}

/// Converts JSON to SQL text, where a string loses its quotes and null becomes NULL.
fn text(value: &Json) -> Value {
    if value.is_null() {
        Value::Null
    } else {
        value.as_str().map_or_else(|| json(value), Value::from)
    }
}

/// Serialises the SQL function's argument at `index` as JSON text.
fn argument_as_json(call: &Call<'_>, index: usize) -> String {
    postgres::format_json(call.value(index), call.ty(index), &call.context.zone)
}

/// Returns the first argument as JSON, parsing a string and converting any other value.
fn parse_any(call: &Call<'_>) -> Result<Json, EvaluationError> {
    Ok(call
        .value(0)
        .as_str()
        .map_or_else(|| Json::parse(argument_as_json(call, 0)), Json::parse)?)
}

/// Tells whether `field` really occurs in the call's first argument, from whose JSON form it was
/// taken. A struct stores absent fields as null, so its nulls count as absent unless the original
/// JSON was kept.
fn is_present(call: &Call<'_>, field: &Json) -> bool {
    !field.is_null()
        || call.ty(0).is_primitive()
        || postgres::original_json(call.value(0), call.ty(0)).is_some()
}

/// Builds a JSON object from alternating names and values.
fn object(call: &mut Call<'_>) -> ValueResult {
    if call.count() % 2 == 1 || call.from(0).step_by(2).any(Value::is_null) {
        return fail("each value needs a name");
    }

    let name = |at| {
        postgres::format_json(
            &to_text(call.value(at), call.ty(at)).into(),
            &Type::String,
            &call.context.zone,
        )
    };
    let fields = (0..call.count())
        .step_by(2)
        .map(|at| format!("{}: {}", name(at), argument_as_json(call, at + 1)));
    Ok(format!("{{{}}}", Vec::from_iter(fields).join(", ")).into())
}

/// Returns an object's field or an array's element. A negative position counts from the end.
fn member<'a>(json: &'a Json, name: Option<&str>, position: Option<i64>) -> Option<&'a Json> {
    match json {
        Json::Array(all) => all.get(
            usize::try_from(position? + if position? < 0 { all.len() as i64 } else { 0 }).ok()?,
        ),
        _ => json.get(name?),
    }
}

/// Evaluates a SQL lookup in JSON. The call's first argument is the JSON text, and its second is an
/// object key or array index. `result` converts the member to a SQL value. A missing member gives
/// NULL.
fn extract_member(call: &Call<'_>, result: fn(&Json) -> Value) -> ValueResult {
    if call.text(1).starts_with("$.") && !call.context.is_postgres {
        return fail("for a path, use EXTRACTJSONFIELD");
    }
    Ok(member(
        &Json::parse(call.text(0))?,
        call.value(1).as_str(),
        call.value(1).as_i64(),
    )
    .map(result)
    .into())
}

/// Extracts a nested value from the JSON in a SQL call's first argument, and converts it with
/// `result`. The remaining arguments give the path as keys and array indexes. Returns NULL if there
/// is no such value.
fn extract_path(call: &Call<'_>, result: fn(&Json) -> Value) -> ValueResult {
    if call.array(1).iter().any(Value::is_null) {
        return Ok(Value::Null);
    }

    let mut steps = call
        .array(1)
        .iter()
        .chain(call.from(1))
        .filter_map(Value::as_str);
    Ok(steps
        .try_fold(&Json::parse(call.text(0))?, |json, step| {
            member(json, Some(step), step.parse().ok())
        })
        .map(result)
        .into())
}

/// Parses the first argument as a JSON array.
pub(in crate::functions) fn elements(call: &Call<'_>) -> Result<Vec<Json>, EvaluationError> {
    if let Json::Array(elements) = Json::parse(call.text(0))? {
        Ok(elements)
    } else {
        fail("the JSON is no array")
    }
}

/// Parses the SQL function's argument as a JSON object, and converts its fields to an array. `row`
/// builds each element from a field's name and value.
fn map_object_fields(call: &Call<'_>, row: fn(&str, &Json) -> Value) -> ValueResult {
    let Json::Object(fields) = parse_any(call)? else {
        return fail("the JSON is no object");
    };
    Ok(Value::Array(
        fields
            .iter()
            .filter(|(_, value)| is_present(call, value))
            .map(|(name, value)| row(name, value))
            .collect(),
    ))
}

/// Returns whether the first JSON value contains the second, as PostgreSQL's `@>` does.
pub(super) fn contains(call: &mut Call<'_>) -> ValueResult {
    fn json_contains(whole: &Json, part: &Json) -> bool {
        match (whole, part) {
            (Json::Object(_), Json::Object(part)) => part.iter().all(|(name, part)| {
                whole
                    .get(name)
                    .is_some_and(|value| json_contains(value, part))
            }),
            (Json::Array(whole), Json::Array(part)) => part
                .iter()
                .all(|part| whole.iter().any(|element| json_contains(element, part))),
            (Json::Number(whole), Json::Number(part)) => whole.to_decimal() == part.to_decimal(),
            _ => whole == part,
        }
    }

    call.context
        .charge_bytes(call.text(0).len().saturating_mul(call.text(1).len()) / 16)?;
    Ok(
        match (Json::parse(call.text(0))?, Json::parse(call.text(1))?) {
            (Json::Array(whole), part) if !matches!(part, Json::Array(_) | Json::Object(_)) => {
                whole.iter().any(|element| json_contains(element, &part))
            }
            (whole, part) => json_contains(&whole, &part),
        }
        .into(),
    )
}
