//! The bytes by which a view finds and sorts rows. They are stored, so they cannot change.

use bigdecimal::BigDecimal;
use bigdecimal::num_bigint::Sign;

use crate::Value;
use crate::bounded::SortKey;
use crate::run::row::{put_number, put_values};
use crate::values::sortable_text;

/// Precedes each value that is not NULL. NULL is a byte below or above it.
const PRESENT: u8 = 1;
/// Ends the elements of an array, a struct or a map.
const END: u8 = 0;

/// A column of the key by which rows meet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KeyPart {
    /// A variable at first, and then a position in the row.
    pub column: usize,
    pub equality: Equality,
}

/// The rule by which two values of a key are the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Equality {
    /// As by `=`, so NULL equals nothing.
    Standard,
    /// As in `GROUP BY`.
    Alike,
    /// With the same digits and the same text.
    Exact,
}

impl KeyPart {
    pub(crate) fn all(
        columns: impl IntoIterator<Item = usize>,
        equality: Equality,
    ) -> impl Iterator<Item = Self> {
        let part = move |column| Self { column, equality };
        columns.into_iter().map(part)
    }
}

/// Appends the `key` of `row`. Returns false if it equals no other.
pub(super) fn put_key(bytes: &mut Vec<u8>, key: &[KeyPart], row: &[Value]) -> bool {
    for part in key {
        let value = &row[part.column];
        match part.equality {
            Equality::Standard if value.is_null() => return false,
            Equality::Exact => put_values(bytes, [value]),
            Equality::Standard | Equality::Alike => put_sorted(bytes, value, false, false),
        }
    }
    true
}

/// Appends bytes that sort as `row` does by `order`.
pub(super) fn put_order(bytes: &mut Vec<u8>, order: &[SortKey], row: &[Value]) {
    for key in order {
        put_sorted(bytes, &row[key.column], key.descending, key.nulls_first);
    }
}

/// Appends bytes that sort as `value` does among the values of its type. They are no prefix of
/// another value's.
pub(super) fn put_sorted(bytes: &mut Vec<u8>, value: &Value, descending: bool, nulls_first: bool) {
    if value.is_null() {
        return bytes.push(if nulls_first {
            PRESENT - 1
        } else {
            PRESENT + 1
        });
    }

    bytes.push(PRESENT);
    let start = bytes.len();
    match value {
        Value::String(text) => put_text(bytes, sortable_text(text).as_bytes()),
        value => put_content(bytes, value),
    }
    if descending {
        invert(&mut bytes[start..]);
    }
}

fn put_content(bytes: &mut Vec<u8>, value: &Value) {
    match value {
        Value::Null => {}
        Value::Boolean(flag) => bytes.push((*flag).into()),
        Value::Int8(_) | Value::Int16(_) | Value::Int32(_) | Value::Int64(_) => {
            put_number(bytes, value.as_i64().unwrap_or(0));
        }
        Value::Date(number) | Value::Time(number) => put_number(bytes, (*number).into()),
        Value::Timestamp(ms) => put_number(bytes, *ms),
        Value::Float32(number) => put_content(bytes, &f64::from(*number).into()),
        Value::Float64(number) => {
            // Adding zero makes −0 positive.
            let bits = if number.is_nan() {
                f64::NAN
            } else {
                number + 0.0
            }
            .to_bits();
            let sorted = if bits >> 63 == 0 {
                bits | 1 << 63
            } else {
                !bits
            };
            bytes.extend(sorted.to_be_bytes());
        }
        Value::Decimal(number) => put_decimal(bytes, number),
        Value::String(text) => put_text(bytes, text.as_bytes()),
        Value::Bytes(content) => put_text(bytes, content),
        Value::Array(parts) | Value::Struct(parts) => {
            parts.iter().for_each(|part| put_element(bytes, part));
            bytes.push(END);
        }
        Value::Map(entries) => {
            let entry = |(key, value): &(Value, Value)| {
                let mut bytes = Vec::new();
                put_element(&mut bytes, key);
                put_element(&mut bytes, value);
                bytes
            };
            let mut entries: Vec<_> = entries.iter().map(entry).collect();
            entries.sort_unstable();
            bytes.extend(entries.concat());
            bytes.push(END);
        }
    }
}

fn put_element(bytes: &mut Vec<u8>, value: &Value) {
    bytes.push(PRESENT + u8::from(value.is_null()));
    put_content(bytes, value);
}

/// Appends the sign, the place of the first digit, and the digits without trailing zeros.
fn put_decimal(bytes: &mut Vec<u8>, number: &BigDecimal) {
    let (digits, scale) = number.as_bigint_and_scale();
    bytes.push(match digits.sign() {
        Sign::Minus => 0,
        Sign::NoSign => return bytes.push(1),
        Sign::Plus => 2,
    });

    let start = bytes.len();
    let text = digits.magnitude().to_string();
    put_number(bytes, text.len() as i64 - scale);
    bytes.extend_from_slice(text.trim_end_matches('0').as_bytes());
    bytes.push(END);
    if digits.sign() == Sign::Minus {
        invert(&mut bytes[start..]);
    }
}

/// Appends `text` and two zeros. A zero within it is followed by a greater byte.
fn put_text(bytes: &mut Vec<u8>, text: &[u8]) {
    for piece in text.split_inclusive(|byte| *byte == END) {
        bytes.extend_from_slice(piece);
        if piece.ends_with(&[END]) {
            bytes.push(u8::MAX);
        }
    }
    bytes.extend([END, END]);
}

fn invert(bytes: &mut [u8]) {
    bytes.iter_mut().for_each(|byte| *byte = !*byte);
}

#[cfg(test)]
mod tests {
    use ottla_formats::decimal;

    use super::*;

    fn samples() -> Vec<Vec<Value>> {
        let decimals = [
            "-100.5", "-100", "-1.00", "-1", "-0.01", "0.0", "0", "0.1", "1", "10.0",
        ];
        let doubles = [
            f64::NEG_INFINITY,
            -2.5,
            -0.0,
            0.0,
            1e-300,
            3.0,
            f64::INFINITY,
            -f64::NAN,
        ];
        let texts = [
            "",
            "\0",
            "\0a",
            "2024-03-01",
            "2024-03-01-17",
            "2024-03-01T00:00:00Z",
            "2024-03-01T09:00:00+09:00",
            "2024-03-01T00:00:00.5Z",
            "2024-03-01T00:00:00.45Z",
            "2024-02-29T23:00:00-05:00",
            "a",
            "ab",
            "서울",
        ];
        let list =
            |values: &[Option<i32>]| Value::Array(values.iter().map(|it| (*it).into()).collect());
        vec![
            [i64::MIN, -256, -1, 0, 255, 256, i64::MAX]
                .map(Value::from)
                .into(),
            decimals
                .map(|text| decimal::parse(text).unwrap().into())
                .into(),
            doubles.map(Value::from).into(),
            texts.map(Value::from).into(),
            vec![
                list(&[]),
                list(&[Some(1)]),
                list(&[Some(1), None]),
                list(&[None]),
            ],
        ]
    }

    #[test]
    fn a_date_sorts_before_the_texts_that_begin_with_it() {
        for longer in [
            "2024-03-01 (planned)",
            "2024-03-01-17",
            "2024-03-01T00:00:00.001",
        ] {
            let order = crate::values::standard_order(&"2024-03-01".into(), &longer.into());
            assert!(order.is_lt(), "{longer}");
        }
    }

    #[test]
    fn bytes_sort_as_a_bounded_query_sorts_their_values() {
        for (descending, nulls_first) in [(false, false), (true, false), (true, true)] {
            let key = SortKey {
                column: 0,
                descending,
                nulls_first,
            };
            let bytes_of = |value: &Value| {
                let mut bytes = Vec::new();
                put_order(&mut bytes, &[key], std::slice::from_ref(value));
                bytes
            };
            for mut values in samples() {
                values.push(Value::Null);
                for (a, b) in values
                    .iter()
                    .flat_map(|a| values.iter().map(move |b| (a, b)))
                {
                    let [left, right] = [a, b].map(bytes_of);
                    assert_eq!(left.cmp(&right), key.compare(a, b), "{a:?} and {b:?}");
                    assert!(left == right || !left.starts_with(&right));
                }
            }
        }
    }
}
