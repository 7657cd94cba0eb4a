//! A value as the writers of Avro and Protobuf take it: fields by name, numbers of any width.

use std::borrow::Cow;

use bigdecimal::{BigDecimal, ToPrimitive};

use super::Options;
use crate::{DataError, Schema, Type, Value, decimal, java};

/// A value with its own schema, which may differ from the one that it is written in.
pub(super) type TypedValue<'a> = (Option<&'a Schema>, &'a Value);

/// Returns the fields of a struct, or the entries of a map whose keys are strings.
pub(super) fn fields(
    data: TypedValue<'_>,
    options: Options,
) -> Option<Vec<(Cow<'_, str>, TypedValue<'_>)>> {
    let (schema, value) = data;
    match value {
        Value::Struct(values) => {
            let fields = schema?.fields().iter().zip(values).map(|(field, value)| {
                let keeps_null =
                    options.ignore_default_for_nullables && field.schema().is_optional();
                let value = if keeps_null {
                    value
                } else {
                    field.schema().or_default(value)
                };
                (Cow::Borrowed(field.name()), (Some(field.schema()), value))
            });
            Some(fields.collect())
        }
        Value::Map(entries) => {
            let values = schema.and_then(Schema::value_schema);
            entries
                .iter()
                .map(|(key, value)| Some((key.as_str()?.into(), (values, value))))
                .collect()
        }
        _ => None,
    }
}

/// Returns the one member of a union that is set.
pub(super) fn union_member<'a>(
    schema: &'a Schema,
    values: &'a [Value],
) -> Option<(&'a str, TypedValue<'a>)> {
    let (field, value) = schema
        .fields()
        .iter()
        .zip(values)
        .find(|(_, value)| !value.is_null())?;
    Some((field.name(), (Some(field.schema()), value)))
}

/// Converts an integer, a whole decimal, or the number behind a date, time or timestamp to an
/// `i64`.
pub(super) fn integer(value: &Value) -> Option<i64> {
    match value {
        Value::Date(value) | Value::Time(value) => Some((*value).into()),
        Value::Timestamp(ms) => Some(*ms),
        Value::Decimal(value) => decimal::to_i64(value),
        _ => value.as_i64(),
    }
}

/// Converts a floating-point, integer or decimal value to `f64`. Returns `None` for any other
/// value.
pub(super) fn float(value: &Value) -> Option<f64> {
    match value {
        Value::Decimal(value) => value.to_f64(),
        _ => value.as_f64().or_else(|| Some(value.as_i64()? as f64)),
    }
}

/// Converts a number or a numeric string to a decimal. Returns `None` if that is not possible.
pub(super) fn decimal(value: &Value) -> Option<BigDecimal> {
    match value {
        Value::Decimal(value) => Some(value.clone()),
        Value::String(text) => decimal::parse(text).ok(),
        Value::Float32(value) => decimal::parse(&java::float(*value)).ok(),
        Value::Float64(value) => decimal::parse(&java::double(*value)).ok(),
        _ => value.as_i64().map(BigDecimal::from),
    }
}

/// Returns the contents of a bytes value. An array of numbers from 0 to 255 is also accepted,
/// because serde serialises a `Vec<u8>` that way.
pub(super) fn bytes(value: &Value) -> Option<Cow<'_, [u8]>> {
    match value {
        Value::Bytes(bytes) => Some(Cow::Borrowed(bytes)),
        Value::Array(values) => values
            .iter()
            .map(|value| u8::try_from(value.as_i64()?).ok())
            .collect(),
        _ => None,
    }
}

/// Returns the error for a value that does not have the expected type.
pub(super) fn type_mismatch(expected: &str, value: &Value) -> DataError {
    let found = match value {
        Value::String(text) => java::quoted(text),
        Value::Null | Value::Bytes(_) | Value::Array(_) | Value::Map(_) | Value::Struct(_) => {
            value.kind().into()
        }
        _ => format!("the {} {}", value.kind(), java::to_string(None, value)),
    };
    DataError::new(format_args!(
        "the schema says {expected}, but the value is {found}"
    ))
}

/// Returns the error for a field that the record type does not have.
pub(super) fn unknown_field_error(record: &str, field: &str) -> DataError {
    DataError::new(format_args!("{record} has no such field")).within(field)
}

/// Returns the schema of an array's elements or a map's values, or an error if it is missing. It
/// can be missing only from a schema that was inferred from the text of a record header.
pub(super) fn require_element_schema(schema: Option<&Schema>) -> Result<&Schema, DataError> {
    schema.ok_or_else(|| DataError::new("an array or a map does not say what it holds"))
}

/// Tells whether the Connect schema `map` has string keys, so that it can be encoded as a map
/// rather than a list of key-value entries. Nullable string keys count only if `may_be_optional` is
/// set.
pub(super) fn has_string_keys(map: &Schema, may_be_optional: bool) -> bool {
    map.key_schema()
        .is_some_and(|key| key.kind() == Type::String && (may_be_optional || !key.is_optional()))
}

/// Yields an enum's symbols with their values. Connect stores each as a schema parameter named
/// `{prefix}.{symbol}`.
pub(super) fn symbols<'a>(
    schema: &'a Schema,
    prefix: &'a str,
) -> impl Iterator<Item = (&'a str, &'a str)> {
    let parameters = schema.parameters().iter();
    parameters.filter_map(move |(key, value)| {
        Some((key.strip_prefix(prefix)?.strip_prefix('.')?, value.as_str()))
    })
}

/// Turns `name` into a valid schema identifier if `scrub.invalid.names` is on. It is URL-encoded,
/// and all but letters and digits then become `_`: `a/b` gives `a_2Fb`. `first` tells which
/// characters may begin an identifier; an `x` is prepended if needed.
pub(super) fn scrubbed(name: &str, options: Options, first: fn(char) -> bool) -> Cow<'_, str> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    if !options.scrub_invalid_names || name.bytes().all(is_plain) && name.starts_with(first) {
        return name.into();
    }

    let encoded = name.bytes().map(|byte| match byte {
        _ if is_plain(byte) => char::from(byte).to_string(),
        b' ' | b'.' | b'-' | b'*' => "_".into(),
        _ => format!("_{byte:02X}"),
    });
    let needs_prefix = name.starts_with(|character: char| {
        u8::try_from(character).is_ok_and(is_plain) && !first(character)
    });
    format!(
        "{}{}",
        if needs_prefix { "x" } else { "" },
        encoded.collect::<String>()
    )
    .into()
}
