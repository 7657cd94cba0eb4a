//! Type conversion, by `CAST` and by assignment to a column.

use base64::Engine;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use bigdecimal::num_bigint::BigInt;
use bigdecimal::{BigDecimal, RoundingMode, ToPrimitive, Zero};
use ottla_formats::java;
use ottla_formats::json::Json;

use super::{EvaluationError, ValueResult, fail};
use crate::error::state;
use crate::values::{self, DAY_MS, Interval, SessionZone, postgres};
use crate::{Error, Label, Result, Type, Value};

/// A Base64 decoder that, like Java's, does not require padding.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true),
);

/// Fails if there is no cast between the types. An untyped NULL, given as `None`, casts to any
/// type.
pub(super) fn check(from: Option<&Type>, to: &Type) -> Result<()> {
    match from {
        Some(from) if !can_cast(from, to) => {
            let hint = match (from, to) {
                (Type::BigInt, Type::Timestamp) => " Use FROM_UNIXTIME.",
                (Type::Timestamp, Type::BigInt) => " Use UNIX_TIMESTAMP.",
                (Type::Bytes, Type::String) => " Use FROM_BYTES.",
                _ => "",
            };
            Err(Error::invalid(format!(
                "There is no cast from {from:#} to {to:#}.{hint}"
            )))
        }
        _ => Ok(()),
    }
}

/// Tells whether SQL's `CAST` is allowed from the type `from` to the type `to`. The cast may still
/// fail for a particular value.
fn can_cast(from: &Type, to: &Type) -> bool {
    match (from.base(), to.base()) {
        _ if to.is(Label::Json) => true,
        (from, to) if from == to || (from.is_number() && to.is_number()) => true,
        (_, Type::String) => *from != Type::Bytes,
        (Type::String, _) => to.is_primitive(),
        (Type::Timestamp, Type::Date | Type::Time) | (Type::Date, Type::Timestamp) => true,
        (Type::Array(from), Type::Array(to)) => can_cast(from, to),
        (Type::Map(from_key, from), Type::Map(to_key, to)) => {
            can_cast(from_key, to_key) && can_cast(from, to)
        }
        (Type::Struct(from), Type::Struct(to)) => to.iter().all(|(name, to)| {
            from.iter()
                .all(|(field, from)| field != name || can_cast(from, to))
        }),
        _ => false,
    }
}

/// Casts `value` by ksqlDB's rules. The types must have passed [`check`].
pub(super) fn cast(value: &Value, from: &Type, to: &Type) -> ValueResult {
    convert(value, from, to, &|value, from, to| {
        let converted = match (value, to.base()) {
            (Value::String(text), _) if to.label().is_some() => parse(text, to),
            _ if to.is(Label::Json) => Some(to_json(value, from).into()),
            _ if from.base() == to.base() => Some(value.clone()),
            (Value::String(text), Type::Boolean) => {
                Some((parse_boolean(trim(text)) == Some(true)).into())
            }
            (Value::String(text), Type::Decimal { .. }) => {
                values::parse_decimal(trim(text)).and_then(|number| cast_number(&number.into(), to))
            }
            (Value::String(text), Type::Date | Type::Time)
                if text.contains(':')
                    && let Some(ms) = values::parse_timestamp(trim(text)) =>
            {
                return cast(&Value::Timestamp(ms), &Type::Timestamp, to);
            }
            (Value::String(text), _) => parse(text, to),
            // ksqlDB's text of a TIME has no milliseconds.
            (Value::Time(ms), Type::String) => Some(values::time_text(ms - ms % 1000).into()),
            (_, Type::String) if from.is_primitive() => Some(values::text(value, from).into()),
            (_, Type::String) => Some(java::to_string(Some(&from.schema()), value).into()),
            (Value::Timestamp(ms), Type::Date) => {
                i32::try_from(ms.div_euclid(DAY_MS)).ok().map(Value::Date)
            }
            (Value::Timestamp(ms), Type::Time) => Some(Value::Time(ms.rem_euclid(DAY_MS) as i32)),
            (Value::Date(days), Type::Timestamp) => {
                Some(Value::Timestamp(i64::from(*days) * DAY_MS))
            }
            (Value::Int64(ms), Type::Timestamp) => Some(Value::Timestamp(*ms)),
            (_, to) => cast_number(value, to),
        };
        converted.ok_or_else(|| mismatch(value, from, to))
    })
}

/// Fails if casting `value` with [`cast`] would overflow an integer type, including in nested
/// values.
pub(super) fn check_range(value: &Value, from: &Type, to: &Type) -> Result<(), EvaluationError> {
    if !can_overflow(from, to) {
        return Ok(());
    }

    let checked = convert(value, from, to, &|value, from, to| {
        if from.is_number()
            && matches!(to.base(), Type::Integer | Type::BigInt)
            && cast_number(value, to.base()).and_then(|integer| integer.as_i64())
                != truncate_to_integer(value)
        {
            return fail(format!(
                "{} is too large for the type {to}",
                values::text(value, from)
            ));
        }
        Ok(Value::Boolean(true))
    });
    checked.map(drop)
}

/// Tells whether a cast between the types narrows a number to an integer, at any depth.
fn can_overflow(from: &Type, to: &Type) -> bool {
    match (from.base(), to.base()) {
        (Type::Integer, _) | (Type::BigInt, Type::BigInt) => false,
        (_, Type::Integer | Type::BigInt) => from.is_number(),
        (Type::Array(from), Type::Array(to)) => can_overflow(from, to),
        (Type::Map(from_key, from), Type::Map(to_key, to)) => {
            can_overflow(from_key, to_key) || can_overflow(from, to)
        }
        (Type::Struct(from), Type::Struct(to)) => to.iter().any(|(name, to)| {
            from.iter()
                .any(|(field, from)| field == name && can_overflow(from, to))
        }),
        _ => false,
    }
}

/// Converts a value to JSON text. JSON that was read from a topic is normalised like PostgreSQL's
/// `jsonb`, so that it can be compared with a literal.
fn to_json(value: &Value, ty: &Type) -> String {
    match postgres::original_json(value, ty).map(Json::parse) {
        Some(Ok(json)) => postgres::json_text(&json),
        _ => postgres::format_json(value, ty, SessionZone::UTC),
    }
}

/// Builds the failure for a value that cannot be cast to `to`.
pub(super) fn mismatch(value: &Value, from: &Type, to: &Type) -> EvaluationError {
    let state = match to {
        _ if from.is_number() => state::OUT_OF_RANGE,
        _ if to.is_time() => state::INVALID_TIME,
        _ => state::INVALID_TEXT,
    };
    EvaluationError(
        format!("{} is no {to:#}", java::quoted(&values::text(value, from))),
        state,
    )
}

/// Converts a value to a column's type, or returns `None` if that would lose data. Fields are
/// matched by name.
pub(super) fn assign(value: Value, from: &Type, to: &Type) -> Option<Value> {
    convert(&value, from, to, &|value, _, to| {
        coerce(value.clone(), to).map_or_else(|| fail(""), Ok)
    })
    .ok()
}

/// Casts `value` from one SQL type to another. Arrays, maps and structs are cast element by
/// element, and `leaf` casts all other values.
fn convert(
    value: &Value,
    from: &Type,
    to: &Type,
    leaf: &dyn Fn(&Value, &Type, &Type) -> ValueResult,
) -> ValueResult {
    Ok(match (value, from, to) {
        _ if value.is_null() || from == to => value.clone(),
        (Value::Array(elements), Type::Array(from), Type::Array(to)) => Value::Array(
            elements
                .iter()
                .map(|element| convert(element, from, to, leaf))
                .collect::<Result<_, _>>()?,
        ),
        (Value::Map(entries), Type::Map(from_key, from), Type::Map(to_key, to)) => {
            let mut converted = Vec::with_capacity(entries.len());
            for (key, value) in entries {
                converted.push((
                    convert(key, from_key, to_key, leaf)?,
                    convert(value, from, to, leaf)?,
                ));
            }

            Value::Map(if from_key == to_key {
                converted
            } else {
                java::hash_map(converted)
            })
        }
        (Value::Struct(values), Type::Struct(from), Type::Struct(to)) => {
            let fields = to.iter().map(|(name, to)| {
                match from
                    .iter()
                    .zip(values)
                    .find(|((field, _), _)| field == name)
                {
                    Some(((_, from), value)) => convert(value, from, to, leaf),
                    None => Ok(Value::Null),
                }
            });
            Value::Struct(fields.collect::<Result<_, _>>()?)
        }
        _ => leaf(value, from, to)?,
    })
}

/// Casts a number as Java does: an integer keeps its low bits, and a double saturates at the
/// limits.
fn cast_number(value: &Value, to: &Type) -> Option<Value> {
    let low_bits = || match value {
        Value::Decimal(number) => {
            (number.with_scale(0).into_bigint_and_exponent().0 & BigInt::from(u64::MAX)).to_u64()
        }
        _ => value.as_i64().map(|number| number as u64),
    };
    Some(match (value, to) {
        (Value::Float64(number), Type::Integer) => (*number as i32).into(),
        (Value::Float64(number), Type::BigInt) => (*number as i64).into(),
        (_, Type::Integer) => (low_bits()? as i32).into(),
        (_, Type::BigInt) => (low_bits()? as i64).into(),
        (_, Type::Decimal { precision: 0, .. }) => values::to_decimal(value)?.into(),
        (_, &Type::Decimal { precision, scale }) => {
            let number = match value {
                Value::Float64(number) => {
                    let digits = u64::from(precision).try_into().ok()?;
                    BigDecimal::try_from(*number)
                        .ok()?
                        .with_precision_round(digits, RoundingMode::HalfUp)
                }
                _ => values::to_decimal(value)?,
            };
            fit_decimal(round_decimal(&number, scale.into()), precision, scale)?.into()
        }
        _ => values::to_double(value)?.into(),
    })
}

/// Truncates a number to an integer. Returns `None` if it does not fit a BIGINT.
pub(super) fn truncate_to_integer(number: &Value) -> Option<i64> {
    match number {
        Value::Float64(number) => number.to_i64(),
        Value::Decimal(number) => number.with_scale(0).to_i64(),
        _ => number.as_i64(),
    }
}

/// Rounds to `scale` decimal places, with halves rounded away from zero.
pub(crate) fn round_decimal(number: &BigDecimal, scale: i64) -> BigDecimal {
    number.with_scale_round(scale, RoundingMode::HalfUp)
}

/// Rescales a number to `DECIMAL(precision, scale)`. Returns `None` unless it fits exactly.
pub(crate) fn fit_decimal(number: BigDecimal, precision: u32, scale: u32) -> Option<BigDecimal> {
    if (Type::Decimal { precision, scale }) == Type::NUMERIC {
        return Some(number);
    }
    let is_at_scale = number.fractional_digit_count() == i64::from(scale);
    let number = if is_at_scale {
        number
    } else {
        ottla_formats::decimal::rescale(&number, scale.into()).ok()?
    };
    (number.is_zero() || number.digits() <= precision.into()).then_some(number)
}

/// Converts a value by the rules of `INSERT`: numbers widen, and times and bytes are parsed from
/// strings. The fields of a struct are matched by position.
pub(crate) fn coerce(value: Value, to: &Type) -> Option<Value> {
    match (value, to) {
        (Value::Null, _) => Some(Value::Null),
        (Value::Int32(number), Type::BigInt) => Some(i64::from(number).into()),
        (
            number @ (Value::Int32(_) | Value::Int64(_) | Value::Decimal(_)),
            &Type::Decimal { precision, scale },
        ) => fit_decimal(values::to_decimal(&number)?, precision, scale).map(Value::from),
        (number, Type::Double) => values::to_double(&number).map(Value::from),
        (Value::String(text), Type::Date | Type::Time | Type::Timestamp | Type::Bytes) => {
            parse(&text, to)
        }
        (Value::Array(elements), Type::Array(to)) => elements
            .into_iter()
            .map(|element| coerce(element, to))
            .collect::<Option<_>>()
            .map(Value::Array),
        (Value::Map(entries), Type::Map(keys, values)) => {
            let entries = entries
                .into_iter()
                .map(|(key, value)| coerce(key, keys).zip(coerce(value, values)));
            entries.collect::<Option<_>>().map(Value::Map)
        }
        (Value::Struct(values), Type::Struct(fields)) if values.len() == fields.len() => values
            .into_iter()
            .zip(fields)
            .map(|(value, (_, to))| coerce(value, to))
            .collect::<Option<_>>()
            .map(Value::Struct),
        (value @ Value::Boolean(_), Type::Boolean)
        | (value @ Value::Int32(_), Type::Integer)
        | (value @ Value::Int64(_), Type::BigInt)
        | (value @ Value::String(_), Type::String)
        | (value @ Value::Bytes(_), Type::Bytes)
        | (value @ Value::Date(_), Type::Date)
        | (value @ Value::Time(_), Type::Time)
        | (value @ Value::Timestamp(_), Type::Timestamp) => Some(value),
        _ => None,
    }
}

/// Tells whether `value` would fit the type `ty` if its decimals could have one more digit.
/// Rounding causes such an overflow, as when 9.9 becomes 10.
pub(super) fn overflows_by_one_digit(value: &Value, ty: &Type) -> bool {
    coerce(value.clone(), ty).is_none() && coerce(value.clone(), &ty.with_carry()).is_some()
}

/// Trims spaces and control characters, as Java's `String.trim` does.
pub(crate) fn trim(text: &str) -> &str {
    text.trim_matches(|letter| letter <= ' ')
}

/// Parses `text` as a value of the SQL type `to`, for a cast from a string. Returns `None` if the
/// text is malformed or out of range, or if `to` is an array, map or struct.
pub(crate) fn parse(text: &str, to: &Type) -> Option<Value> {
    let trimmed = trim(text);
    Some(match *to.base() {
        _ if to.is(Label::Interval) => Interval::parse(trimmed)?.into(),
        _ if to.is(Label::Json) => postgres::json_text(&Json::parse(text).ok()?).into(),
        Type::String => text.into(),
        Type::Boolean => parse_boolean(trimmed)?.into(),
        Type::Integer => trimmed.parse::<i32>().ok()?.into(),
        Type::BigInt => trimmed.parse::<i64>().ok()?.into(),
        Type::Double => java::parse_double(trimmed)
            .filter(|number| number.is_finite())?
            .into(),
        Type::Decimal { precision, scale } => {
            fit_decimal(values::parse_decimal(trimmed)?, precision, scale)?.into()
        }
        Type::Bytes => BASE64.decode(trimmed).ok()?.into(),
        Type::Date => Value::Date(values::parse_date(trimmed)?),
        Type::Time => Value::Time(values::parse_time(trimmed)?),
        Type::Timestamp => Value::Timestamp(values::parse_timestamp(trimmed)?),
        Type::Array(_) | Type::Map(..) | Type::Struct(_) | Type::Labelled(_) => return None,
    })
}

/// Parses any prefix of `true`, `yes`, `false` or `no`, ignoring case.
fn parse_boolean(text: &str) -> Option<bool> {
    let begins = |word: &str| {
        !text.is_empty()
            && word
                .get(..text.len())
                .is_some_and(|start| start.eq_ignore_ascii_case(text))
    };
    [
        ("true", true),
        ("yes", true),
        ("false", false),
        ("no", false),
    ]
    .into_iter()
    .find(|(word, _)| begins(word))
    .map(|(_, value)| value)
}
