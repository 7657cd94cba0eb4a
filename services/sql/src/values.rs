//! Values as text, their order, and their size.

mod interval;
pub mod postgres;
mod time;
mod zone;

use std::borrow::Cow;
use std::cmp::Ordering;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bigdecimal::{BigDecimal, ToPrimitive};
use ottla_formats::json::Writer;
use ottla_formats::topic::Exact;
use ottla_formats::{decimal, java};

pub use self::interval::Interval;
pub(crate) use self::time::{DAY_MS, epoch_ms, utc_datetime};
pub(crate) use self::time::{
    date_text, parse_date, parse_time, parse_timestamp, time_text, timestamp_text,
};
pub use self::zone::SessionZone;
pub(crate) use self::zone::{ParsedDateTime, parse_instant};
use crate::types::MAX_PRECISION;
use crate::{Label, Type, Value};

/// The years 0000 to 9999, in nanoseconds since 1970.
const FOUR_DIGIT_YEARS: std::ops::Range<i128> =
    -62_167_219_200_000_000_000..253_402_300_800_000_000_000;

/// Formats a value as ksqlDB's prompt shows it: `[1, 2]`, `{A=1, B=null}`, bytes in base64.
pub fn text(value: &Value, ty: &Type) -> String {
    let list = |items: &mut dyn Iterator<Item = String>| items.collect::<Vec<_>>().join(", ");
    match (value, ty) {
        (Value::Struct(_), _) if ty.is(Label::Interval) => Interval::of(value).to_string(),
        (Value::Array(elements), Type::Array(ty)) => {
            format!("[{}]", list(&mut elements.iter().map(|e| text(e, ty))))
        }
        (Value::Map(entries), Type::Map(keys, values)) => {
            let mut entries = entries
                .iter()
                .map(|(k, v)| format!("{}={}", text(k, keys), text(v, values)));
            format!("{{{}}}", list(&mut entries))
        }
        (Value::Struct(values), Type::Struct(fields)) => {
            let mut fields = fields
                .iter()
                .zip(values)
                .map(|((name, ty), v)| format!("{name}={}", text(v, ty)));
            format!("{{{}}}", list(&mut fields))
        }
        _ => primitive_text(value),
    }
}

/// Formats a value of a primitive SQL type as text, with bytes in base64.
pub(crate) fn primitive_text(value: &Value) -> String {
    match value {
        Value::Decimal(number) => java::plain_decimal(number),
        Value::Bytes(bytes) => BASE64_STANDARD.encode(bytes),
        Value::Date(days) => date_text(*days),
        Value::Time(ms) => time_text(*ms),
        Value::Timestamp(ms) => timestamp_text(*ms),
        _ => java::to_string(None, value),
    }
}

/// Appends a value as ksqlDB's REST API writes it: times as text, bytes in base64, exact decimals.
pub fn write_json(json: &mut String, value: &Value, ty: &Type) {
    let mut writer = Writer::text();
    write(&mut writer, value, ty);
    json.push_str(&writer.finish());
}

/// Writes a value to a JSON writer, in the format of [`write_json`].
pub fn write(out: &mut Writer, value: &Value, ty: &Type) {
    match (value, ty) {
        (Value::Null, _) => out.null(),
        (Value::Boolean(value), _) => out.boolean(*value),
        (Value::Int32(number), _) => out.integer((*number).into()),
        (Value::Int64(number), _) => out.integer(*number),
        (Value::Float64(number), _) => out.double(*number),
        (Value::Decimal(number), _) => out.raw(&java::plain_decimal(number)),
        (Value::String(json), _) if ty.is(Label::Json) => out.raw(json),
        (Value::Struct(_), _) if ty.is(Label::Interval) => out.string(&text(value, ty)),
        (Value::String(text), _) => out.string(text),
        (Value::Array(elements), Type::Array(ty)) => {
            out.begin_array();
            elements.iter().for_each(|element| write(out, element, ty));
            out.end_array();
        }
        (Value::Map(entries), Type::Map(keys, values)) => {
            out.begin_object();
            for (key, value) in entries {
                out.key(&text(key, keys));
                write(out, value, values);
            }
            out.end_object();
        }
        (Value::Struct(values), Type::Struct(fields)) => {
            out.begin_object();
            for ((name, ty), value) in fields.iter().zip(values) {
                out.key(name);
                write(out, value, ty);
            }
            out.end_object();
        }
        _ => out.string(&primitive_text(value)),
    }
}

/// Parses a decimal; `None` if it is invalid or exceeds the maximum precision of `DECIMAL`. The
/// scale is never negative, so `1e3` becomes `1000`.
pub(crate) fn parse_decimal(text: &str) -> Option<BigDecimal> {
    let number = decimal::parse(text).ok()?;
    let scale = number.fractional_digit_count();
    let max = i64::from(MAX_PRECISION);
    (scale < max && number.digits() as i64 - scale.min(0) <= max)
        .then(|| number.with_scale(scale.max(0)))
}

/// Converts any number to the nearest double.
pub(crate) fn to_double(value: &Value) -> Option<f64> {
    match value {
        Value::Float64(number) => Some(*number),
        Value::Decimal(number) => {
            let (digits, scale) = number.as_bigint_and_scale();
            // Both operands are exact, so the quotient is rounded once. The library rounds twice.
            match digits
                .to_i64()
                .filter(|digits| digits.unsigned_abs() < 1 << 53 && (0..=18).contains(&scale))
            {
                Some(digits) => Some(digits as f64 / 10_i64.pow(scale as u32) as f64),
                None => format!("{digits}e{}", -scale).parse().ok(),
            }
        }
        _ => value.as_i64().map(|number| number as f64),
    }
}

/// Converts a number to a decimal, or returns `None` for any other value. An integer is converted
/// exactly. A double must be finite, and keeps the digits with which it is printed.
pub(crate) fn to_decimal(value: &Value) -> Option<BigDecimal> {
    match value {
        Value::Decimal(number) => Some(number.clone()),
        Value::Float64(number) => decimal::parse(&java::double(*number)).ok(),
        _ => value.as_i64().map(BigDecimal::from),
    }
}

/// Compares two values of one type. NULL is the greatest value, and NaN the greatest number.
/// Other numbers may stand for decimals, as they do in the state of a query that was widened.
pub fn order(left: &Value, right: &Value) -> Ordering {
    match (left, right) {
        (Value::Int64(a), Value::Int64(b)) | (Value::Timestamp(a), Value::Timestamp(b)) => a.cmp(b),
        (Value::String(a), Value::String(b)) => a.cmp(b),
        (Value::Int32(a), Value::Int32(b))
        | (Value::Date(a), Value::Date(b))
        | (Value::Time(a), Value::Time(b)) => a.cmp(b),
        (Value::Float64(a), Value::Float64(b)) => a
            .partial_cmp(b)
            .unwrap_or_else(|| a.is_nan().cmp(&b.is_nan())),
        (Value::Decimal(a), Value::Decimal(b)) => a.cmp(b),
        (Value::Int32(_) | Value::Int64(_) | Value::Float64(_), Value::Decimal(_))
        | (Value::Decimal(_), Value::Int32(_) | Value::Int64(_) | Value::Float64(_)) => {
            to_decimal(left).cmp(&to_decimal(right))
        }
        (Value::Boolean(a), Value::Boolean(b)) => a.cmp(b),
        (Value::Bytes(a), Value::Bytes(b)) => a.cmp(b),
        (Value::Array(a), Value::Array(b)) | (Value::Struct(a), Value::Struct(b)) => {
            let first = a
                .iter()
                .zip(b)
                .map(|(a, b)| order(a, b))
                .find(|order| order.is_ne());
            first.unwrap_or_else(|| a.len().cmp(&b.len()))
        }
        _ => left.is_null().cmp(&right.is_null()),
    }
}

/// Checks whether two values of one type are not distinct. Unlike with `==`, 1.0 equals 1.00.
pub(crate) fn are_not_distinct(left: &Value, right: &Value) -> bool {
    match (left, right) {
        (Value::Decimal(_) | Value::Float64(_), _) => order(left, right).is_eq(),
        (Value::Array(a), Value::Array(b)) | (Value::Struct(a), Value::Struct(b)) => {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| are_not_distinct(a, b))
        }
        _ => left == right,
    }
}

/// Evaluates `IS NOT DISTINCT FROM` by standard SQL rules. Unlike [`are_not_distinct`], it treats
/// two timestamp strings as equal if they denote the same instant.
pub(crate) fn are_alike_by_standard(left: &Value, right: &Value) -> bool {
    match (left, right) {
        (Value::String(a), Value::String(b)) => {
            a == b || parse_instant(a).is_some_and(|ns| parse_instant(b) == Some(ns))
        }
        _ => are_not_distinct(left, right),
    }
}

/// Compares two values by the standard SQL rules. This is like [`order`], except that strings with
/// ISO times compare as instants.
#[inline]
pub(crate) fn standard_order(left: &Value, right: &Value) -> Ordering {
    match (left, right) {
        (Value::Int64(a), Value::Int64(b)) => a.cmp(b),
        (Value::String(a), Value::String(b)) => text_order(a, b),
        _ => order(left, right),
    }
}

fn text_order(a: &str, b: &str) -> Ordering {
    // Beside other text an instant counts as its text in UTC, which keeps the order total.
    let in_calendar = |text| parse_instant(text).filter(|ns| FOUR_DIGIT_YEARS.contains(ns));
    match (in_calendar(a), in_calendar(b)) {
        (Some(a), Some(b)) => a.cmp(&b),
        (None, None) => a.cmp(b),
        _ => sortable_text(a).cmp(&sortable_text(b)),
    }
}

/// Returns a text whose bytes sort as `text` does by [`standard_order`].
pub(crate) fn sortable_text(text: &str) -> Cow<'_, str> {
    let Some(ns) = parse_instant(text).filter(|ns| FOUR_DIGIT_YEARS.contains(ns)) else {
        return text.into();
    };
    let plain = Exact::Timestamp { ns, is_local: true }.into_plain();
    let plain = plain.as_str().unwrap_or(text);
    // A date alone is an instant too, and has to stay before the other texts that begin with it.
    let is_midnight = ns % (i128::from(DAY_MS) * 1_000_000) == 0;
    match plain.split_once('T') {
        Some((date, _)) if is_midnight => date.to_owned().into(),
        _ => plain.to_owned().into(),
    }
}

/// Estimates the memory that a value takes, in bytes.
pub fn weight(value: &Value) -> usize {
    value.weight()
}
