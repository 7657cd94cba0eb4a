//! A single value into a column of any type that holds it without a loss.

use std::ops::Range;

use iceberg::spec::{PrimitiveType, Type};
use ottla_formats::topic::{Exact, instant};
use ottla_formats::{Value, decimal};

use super::column::{Column, Data};

const DAY_NS: i128 = 86_400_000_000_000;
/// The years 1 to 9999. Python has no others, and would refuse the whole table.
const DAYS: Range<i128> = -719_162..2_932_897;

impl Column {
    /// Appends a value of a logical type, such as a date or timestamp. Returns whether it was
    /// stored without loss; timestamps are truncated to microseconds. Returns `None` if it does not
    /// fit the column.
    pub(super) fn push_logical(&mut self, exact: Exact) -> Option<bool> {
        let ns = match exact {
            Exact::Date { days } => i128::from(days) * DAY_NS,
            Exact::Timestamp { ns, .. } => ns,
            other => return self.push_scalar(&other.into_plain()),
        };
        match &mut self.data {
            _ if !(DAYS.start * DAY_NS..DAYS.end * DAY_NS).contains(&ns) => return None,
            Data::Date(values) if ns % DAY_NS == 0 => values.push((ns / DAY_NS) as i32),
            Data::Timestamp(values) => values.push(ns.div_euclid(1_000) as i64),
            _ => return None,
        }
        self.nulls.append_non_null();
        Some(ns % 1_000 == 0)
    }

    /// Appends a scalar, converted to the column's type, and returns whether it was stored exactly.
    /// `Some(false)` means that a time lost its nanoseconds. `None` means that the value does not
    /// fit the column.
    pub(super) fn push_scalar(&mut self, value: &Value) -> Option<bool> {
        let whole = || {
            if let Value::Decimal(number) = value {
                decimal::to_i64(number)
            } else {
                value.as_i64()
            }
        };
        let float = |bits: u32| {
            value
                .as_i64()
                .filter(|integer| integer.unsigned_abs() <= 1 << bits)
        };

        let timestamp = |ns| Exact::Timestamp {
            ns,
            is_local: false,
        };
        match (&mut self.data, value) {
            (Data::String(..) | Data::Binary(..), Value::String(text)) => {
                return self.push_scalar_bytes(text.as_bytes());
            }
            (Data::Binary(..), Value::Bytes(bytes)) => return self.push_scalar_bytes(bytes),
            (Data::String(..), Value::Bytes(bytes)) if str::from_utf8(bytes).is_ok() => {
                return self.push_scalar_bytes(bytes);
            }
            (Data::Boolean(values), Value::Boolean(value)) => values.push(*value),
            (Data::Int(values), Value::Time(ms)) => values.push(*ms),
            (Data::Int(values), _) => values.push(whole()?.try_into().ok()?),
            (Data::Long(values), _) => values.push(whole()?),
            (Data::Float(values), Value::Float32(value)) => values.push(*value),
            (Data::Float(values), Value::Float64(wide)) if f64::from(*wide as f32) == *wide => {
                values.push(*wide as f32);
            }
            (Data::Float(values), Value::Decimal(number)) => {
                let nearest: f32 = number.to_string().parse().ok()?;
                values.push(
                    Some(nearest).filter(|float| {
                        decimal::parse(&float.to_string()).as_ref() == Ok(number)
                    })?,
                );
            }
            (Data::Float(values), _) => values.push(float(f32::MANTISSA_DIGITS)? as f32),
            (Data::Double(values), _) => {
                values.push(
                    value
                        .as_f64()
                        .or_else(|| Some(float(f64::MANTISSA_DIGITS)? as f64))?,
                );
            }
            (Data::Date(_) | Data::Timestamp(_), Value::String(text)) => {
                return self.push_logical(timestamp(instant(text)?));
            }
            (Data::Timestamp(_), _) => {
                return self.push_logical(timestamp(i128::from(whole()?) * 1_000_000));
            }
            (Data::Decimal(values), _) => values.push(unscaled(value, &self.field.field_type)?),
            _ => return None,
        }
        self.nulls.append_non_null();
        Some(true)
    }

    /// Appends a string or binary value to the column. Always returns `Some(true)`, which in
    /// `push_scalar`'s convention means that the value was stored without loss.
    fn push_scalar_bytes(&mut self, bytes: &[u8]) -> Option<bool> {
        self.push_bytes(Some(bytes));
        Some(true)
    }
}

/// Converts a value to the unscaled integer of a decimal type; `None` if it does not fit.
fn unscaled(value: &Value, kind: &Type) -> Option<i128> {
    let Type::Primitive(PrimitiveType::Decimal { precision, scale }) = *kind else {
        return None;
    };
    let number = match value {
        Value::Decimal(number) => number,
        Value::String(text) => &decimal::parse(text).ok()?,
        Value::Float64(number) => &decimal::parse(&number.to_string()).ok()?,
        _ => &value.as_i64()?.into(),
    };
    let digits = decimal::rescale(number, scale.into())
        .ok()?
        .into_bigint_and_scale()
        .0;
    let limit = 10_u128.checked_pow(precision)?;
    i128::try_from(digits)
        .ok()
        .filter(|digits| digits.unsigned_abs() < limit)
}
