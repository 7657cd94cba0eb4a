//! Values as people read them, and bytes that have no schema.

use base64::prelude::{BASE64_STANDARD, Engine as _};

use super::meaning::{ANY, JSON_TEXT, Meaning};
use crate::json::mapping::ONE_OF;
use crate::json::{Json, Writer};
use crate::{Schema, Value, java};

/// Formats a value as JSON, with logical types such as dates in readable form. A union is written
/// as the member that is set, and bytes in base64.
pub fn to_json(schema: Option<&Schema>, value: &Value) -> String {
    let mut out = Writer::text();
    write(&mut out, schema, value);
    out.finish()
}

/// Formats a value like [`to_json`], except that a string has no quotes.
pub fn to_text(schema: &Schema, value: &Value) -> String {
    unquoted(to_json(Some(schema), value))
}

/// Returns the contents of a JSON string, or any other JSON text unchanged.
fn unquoted(json: String) -> String {
    match json.starts_with('"').then(|| Json::parse(&json)) {
        Some(Ok(Json::String(text))) => text,
        _ => json,
    }
}

/// Writes a value as JSON for display, with logical types such as dates and decimals in readable
/// form.
fn write(out: &mut Writer, schema: Option<&Schema>, value: &Value) {
    if let Some(schema) = schema
        && let Some(meaning) = Meaning::of(schema).filter(|meaning| *meaning != Meaning::Json)
    {
        return write(out, None, &meaning.read(schema, value).into_plain());
    }

    let name = schema.and_then(Schema::name);
    let inner = schema.and_then(Schema::value_schema);
    match (value, schema) {
        (Value::Null, _) => out.null(),
        (Value::Float32(number), _) => out.float(*number),
        (Value::Float64(number), _) => out.double(*number),
        (Value::Decimal(number), _) => out.raw(&java::plain_decimal(number)),
        (Value::String(json), _) if name == Some(JSON_TEXT) && Json::parse(&**json).is_ok() => {
            out.raw(json);
        }
        (Value::String(text), _) => out.string(text),
        (Value::Bytes(bytes), _) => out.base64(bytes),
        (Value::Array(values), _) | (Value::Struct(values), None) => {
            out.begin_array();
            values.iter().for_each(|value| write(out, inner, value));
            out.end_array();
        }
        (Value::Map(entries), _) => {
            out.begin_object();
            for (key, value) in entries {
                out.key(&unquoted(to_json(schema.and_then(Schema::key_schema), key)));
                write(out, inner, value);
            }
            out.end_object();
        }
        (Value::Struct(values), Some(schema)) => write_struct(out, schema, values),
        (Value::Date(_) | Value::Time(_) | Value::Timestamp(_), _) => {
            write(out, Schema::of_value(value).as_ref(), value);
        }
        _ => out.raw(&java::to_string(None, value)),
    }
}

/// Writes a struct value as JSON. A struct that represents a union is written as just its non-null
/// member.
fn write_struct(out: &mut Writer, schema: &Schema, values: &[Value]) {
    let mut fields = schema.fields().iter().zip(values);
    match (schema.name(), values.get(schema.fields().len())) {
        (Some(ANY), Some(Value::String(json))) => out.raw(json),
        (Some(ONE_OF | "io.confluent.connect.avro.Union"), _) => {
            match fields.find(|(_, value)| !value.is_null()) {
                // Base64 alone would be read back as the union's string.
                Some((member, Value::Bytes(bytes)))
                    if member.name() == "bytes"
                        && schema.fields().iter().any(|it| it.name() == "string") =>
                {
                    out.begin_object();
                    out.key(member.name());
                    out.base64(bytes);
                    out.end_object();
                }
                Some((member, value)) => write(out, Some(member.schema()), value),
                None => out.null(),
            }
        }
        _ => {
            out.begin_object();
            for (field, value) in fields {
                out.key(field.name());
                write(out, Some(field.schema()), value);
            }
            out.end_object();
        }
    }
}

/// Returns the bytes as text if they are UTF-8 without a NUL.
pub fn plain_text(bytes: &[u8]) -> Option<&str> {
    str::from_utf8(bytes)
        .ok()
        .filter(|text| !text.contains('\0'))
}

/// Decodes the 4 or 8 bytes that Kafka's `IntegerSerializer` or `LongSerializer` writes.
pub fn integer(bytes: &[u8]) -> Option<i64> {
    bytes
        .try_into()
        .map(i64::from_be_bytes)
        .or(bytes
            .try_into()
            .map(|array| i32::from_be_bytes(array).into()))
        .ok()
}

/// Tells whether `value` is Debezium's default placeholder, which replaces a large column value
/// that an update has not changed.
pub fn is_unavailable(value: &Value) -> bool {
    const TEXT: &str = "__debezium_unavailable_value";
    const IN_HSTORE: &str = r#"{"__debezium_unavailable_value":"__debezium_unavailable_value"}"#;
    const IN_UUIDS: &str = "b68a35a7-17ad-35b3-af2a-ae46edb4545a";
    let number = |item: &Value| {
        item.as_i64()
            .map(|integer| integer as f64)
            .or(item.as_f64())
    };

    match value {
        Value::String(text) if text.starts_with("X19k") => **text == BASE64_STANDARD.encode(TEXT),
        Value::String(text) => [TEXT, IN_HSTORE, IN_UUIDS].contains(&&**text),
        Value::Bytes(bytes) => bytes == TEXT,
        Value::Map(entries) => matches!(&entries[..], [(key, _)] if is_unavailable(key)),
        Value::Array(items) if items.len() == 1 => is_unavailable(&items[0]),
        Value::Array(items) => items
            .iter()
            .map(number)
            .eq(TEXT.bytes().map(|byte| Some(byte.into()))),
        _ => false,
    }
}
