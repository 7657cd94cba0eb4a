//! Debezium's events, whole or flattened, as changes of a row.

use ottla_formats::Value;
use ottla_formats::json::{Json, Mapping};
use ottla_formats::topic::{Decoded, Origin, is_unavailable};

use super::{Row, RowError, bad_record_error};

const EVENT_FIELDS: [&str; 8] = [
    "before",
    "after",
    "source",
    "op",
    "ts_ms",
    "ts_us",
    "ts_ns",
    "transaction",
];
/// JSON without these is no event, and has no placeholder as text, in base64, as a UUID or as
/// numbers.
const SIGNS: [&str; 5] = ["\"op\"", "__de", "X19k", "b68a35a7", "[95"];
/// The field by which `ExtractNewRecordState` marks a deleted row.
const DELETED: &str = "__deleted";

/// The effect of a change data capture event on a lake table: an upsert, a deletion or a
/// truncation.
pub(super) enum Change {
    Upsert { unchanged: Vec<String> },
    Delete,
    Truncate,
}

/// Unwraps a Debezium change event, and returns whether it is an upsert, delete or truncate. For an
/// upsert, `row` becomes the event's `after` row, with null for any value that the event omits. A
/// plain row counts as an upsert.
pub(super) fn unwrap_event(row: &mut Row<'_>) -> Result<Change, RowError> {
    let json = match row {
        Row::Decoded(decoded) if decoded.schema.is_some() && !decoded.has_unread => {
            return unwrap_typed_event(decoded);
        }
        Row::Decoded(decoded) if !decoded.is_plain_json() => return unwrap_typed_event(decoded),
        Row::Decoded(decoded) => {
            str::from_utf8(decoded.json.as_deref().unwrap_or_default()).map_err(bad_record_error)?
        }
        Row::Json(object) => object.text(),
    };

    let Some(Ok(Json::Object(mut fields))) = SIGNS
        .iter()
        .any(|sign| json.contains(sign))
        .then(|| Json::parse(json))
    else {
        return Ok(Change::Upsert {
            unchanged: Vec::new(),
        });
    };

    match operation(
        fields.keys().map(String::as_str),
        fields.get("op").and_then(Json::as_str),
    ) {
        Some(Change::Upsert { .. }) => match fields.swap_remove("after") {
            Some(Json::Object(after)) => fields = after,
            // MongoDB's connector writes the row as a JSON string.
            Some(Json::String(text)) if let Ok(Json::Object(after)) = Json::parse(&text) => {
                fields = after;
            }
            _ => return Err(missing_row_error()),
        },
        Some(other) => return Ok(other),
        None if fields
            .get(DELETED)
            .is_some_and(|flag| flag.as_str() == Some("true") || flag.as_bool() == Some(true)) =>
        {
            return Ok(Change::Delete);
        }
        None => {}
    }

    let lacks = |json: &Json| {
        Mapping::default()
            .decode(None, json.to_string().as_bytes())
            .is_ok_and(|value| is_unavailable(&value))
    };
    let unchanged = fields
        .extract_if(.., |_, value| lacks(value))
        .map(|(name, _)| name)
        .collect();
    *row = Row::Decoded(decoded_from_json(Json::Object(fields).to_string()));
    Ok(Change::Upsert { unchanged })
}

/// Unwraps a Debezium change event that was decoded with a schema, and returns its kind, such as
/// upsert or delete. For an upsert, `decoded` is replaced by the new row. Columns that hold
/// Debezium's placeholder for an unchanged value become null, and the result lists them.
fn unwrap_typed_event(decoded: &mut Decoded<'_>) -> Result<Change, RowError> {
    if let (Some(schema), Value::Struct(values)) = (decoded.schema.clone(), &mut decoded.value) {
        let field = |name| schema.field(name).map(|field| &values[field.index()]);
        match operation(
            schema.fields().iter().map(|field| field.name()),
            field("op").and_then(Value::as_str),
        ) {
            Some(Change::Upsert { .. }) => {
                let after = schema.field("after").ok_or_else(missing_row_error)?;
                match std::mem::take(&mut values[after.index()]) {
                    Value::String(json) => *decoded = decoded_from_json(json.to_string()),
                    Value::Null => return Err(missing_row_error()),
                    value => {
                        decoded.schema = Some(after.schema().clone());
                        decoded.value = value;
                        // The event's JSON is not the row's.
                        decoded.origin = Origin::Envelope(&[]);
                    }
                }
            }
            Some(other) => return Ok(other),
            None if field(DELETED).is_some_and(|flag| {
                flag.as_str() == Some("true") || flag.as_bool() == Some(true)
            }) =>
            {
                return Ok(Change::Delete);
            }
            None => {}
        }
    }

    let mut unchanged = Vec::new();
    match (&decoded.schema, &mut decoded.value) {
        (Some(_), Value::Null) => return Ok(Change::Delete),
        (Some(schema), Value::Struct(values)) => {
            for (field, value) in schema
                .fields()
                .iter()
                .zip(values)
                .filter(|(_, value)| is_unavailable(value))
            {
                unchanged.push(field.name().to_owned());
                *value = Value::Null;
                decoded.origin = Origin::Envelope(&[]);
            }
        }
        _ => {}
    }
    Ok(Change::Upsert { unchanged })
}

/// Returns whether a Debezium change event is an upsert, a deletion or a truncation, according to
/// `op`. Returns `None` unless the field `names` look like a Debezium envelope, so an ordinary row
/// with a column `op` is not mistaken for one.
fn operation<'a>(
    mut names: impl Iterator<Item = &'a str> + Clone,
    op: Option<&str>,
) -> Option<Change> {
    let change = match op? {
        "c" | "r" | "u" => Change::Upsert {
            unchanged: Vec::new(),
        },
        "d" => Change::Delete,
        "t" => Change::Truncate,
        _ => return None,
    };
    let count = |wanted: &[&str]| names.clone().filter(|name| wanted.contains(name)).count();
    let has_row = count(&["before", "after"]) > 0 || op == Some("t") && count(&["source"]) > 0;
    (has_row
        && (count(&["source", "ts_ms"]) == 2 || names.all(|name| EVENT_FIELDS.contains(&name))))
    .then_some(change)
}

/// Wraps JSON text as a decoded value without a schema.
fn decoded_from_json(json: String) -> Decoded<'static> {
    Decoded {
        origin: Origin::JsonSchema,
        schema: None,
        value: Value::Null,
        json: Some(json.into_bytes().into()),
        has_unread: false,
    }
}

/// Builds the error for a change event that has no row in `after`.
fn missing_row_error() -> RowError {
    bad_record_error("the change event has no row in `after`")
}
