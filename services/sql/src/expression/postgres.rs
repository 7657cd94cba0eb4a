//! The casts in which PostgreSQL differs from ksqlDB.

use super::{ValueResult, cast};
use crate::values::{self, postgres};
use crate::{Result, Type, Value};

/// Fails if PostgreSQL's dialect has no cast between the types.
pub(super) fn check(from: Option<&Type>, to: &Type) -> Result<()> {
    match (from, to) {
        (Some(Type::Boolean), Type::Integer)
        | (Some(Type::Integer | Type::BigInt), Type::Boolean)
        | (_, Type::String) => Ok(()),
        (Some(Type::String), Type::Array(element)) if element.is_primitive() => Ok(()),
        _ => cast::check(from, to),
    }
}

/// Converts a value from type `from` to type `to` by PostgreSQL's casting rules.
pub(super) fn cast(value: &Value, from: &Type, to: &Type) -> ValueResult {
    let converted = match (value, from, to) {
        _ if value.is_null() || from == to => Some(value.clone()),
        (.., Type::String) => Some(to_text(value, from).into()),
        (Value::Array(elements), Type::Array(from), Type::Array(to)) => {
            return cast_elements(elements, from, to);
        }
        (Value::String(text), _, Type::Array(to)) => postgres::parse_array(text)
            .map(|elements| cast_elements(&elements, &Type::String, to))
            .transpose()?,
        (Value::String(text), _, Type::Boolean) => match &*text.trim().to_lowercase() {
            "1" | "on" => Some(true.into()),
            "0" | "off" => Some(false.into()),
            text => cast::parse(text, to),
        },
        (Value::String(text), _, Type::Double) => text.trim().parse::<f64>().ok().map(Value::from),
        (Value::String(text), _, Type::Bytes) => match text.strip_prefix("\\x") {
            Some(digits) => hex::decode(digits).ok().map(Value::from),
            None => (!text.contains('\\')).then(|| text.as_bytes().to_vec().into()),
        },
        // A type without a zone ignores the offset in its text.
        (Value::String(text), _, Type::Timestamp | Type::Date | Type::Time)
            if let Some(colon) = text.find(':')
                && let Some(zone) = text[colon..].find(['+', '-']) =>
        {
            return cast::cast(&text[..colon + zone].into(), from, to);
        }
        (Value::Boolean(flag), _, Type::Integer) => Some(i32::from(*flag).into()),
        (.., Type::Boolean) => value.as_i64().map(|number| (number != 0).into()),
        (Value::Float64(number), _, Type::Decimal { .. }) => {
            let digits = values::parse_decimal(&format!("{number:.14e}"))
                .map(|decimal| decimal.normalized());
            let digits =
                digits.map(|decimal| decimal.with_scale(decimal.fractional_digit_count().max(0)));
            digits.and_then(|digits| cast::cast(&digits.into(), &Type::NUMERIC, to).ok())
        }
        (.., Type::Integer | Type::BigInt) if from.is_number() => {
            let whole = match value {
                Value::Float64(number) => {
                    cast::truncate_to_integer(&number.round_ties_even().into())
                }
                Value::Decimal(number) => {
                    cast::truncate_to_integer(&cast::round_decimal(number, 0).into())
                }
                _ => value.as_i64(),
            };
            if *to == Type::BigInt {
                whole.map(Value::from)
            } else {
                whole
                    .and_then(|integer| i32::try_from(integer).ok())
                    .map(Value::from)
            }
        }
        _ => return cast::cast(value, from, to),
    };
    converted.ok_or_else(|| cast::mismatch(value, from, to))
}

/// Formats a value as PostgreSQL's cast to `text` does.
pub(crate) fn to_text(value: &Value, ty: &Type) -> String {
    value
        .as_bool()
        .map_or_else(|| postgres::text(value, ty), |flag| flag.to_string())
}

/// Casts each element, and returns them as an array.
fn cast_elements(elements: &[Value], from: &Type, to: &Type) -> ValueResult {
    elements
        .iter()
        .map(|element| cast(element, from, to))
        .collect::<Result<_, _>>()
        .map(Value::Array)
}
