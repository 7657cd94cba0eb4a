//! Java's text forms of numbers and values, and the order of its hash maps. Both show in records.

use bigdecimal::BigDecimal;

use crate::{Schema, Value};

/// Formats like `Double.toString` as of Java 19: `1.0`, `1.0E7`, `NaN`.
pub fn double(value: f64) -> String {
    if value.is_finite() {
        format_shortest(zmij::Buffer::new().format_finite(value), value)
    } else {
        format_non_finite(value)
    }
}

/// Formats like `Float.toString` as of Java 19.
pub fn float(value: f32) -> String {
    let wide = f64::from(value);
    if value.is_finite() {
        format_shortest(zmij::Buffer::new().format_finite(value), wide)
    } else {
        format_non_finite(wide)
    }
}

/// Returns Java's text for NaN or an infinity.
fn format_non_finite(value: f64) -> String {
    let infinity = if value > 0.0 { "Infinity" } else { "-Infinity" };
    if value.is_nan() { "NaN" } else { infinity }.into()
}

/// Formats `value` as Java does, given its shortest round-trip digits in `text`. Non-zero
/// magnitudes below 0.001 or from ten million up get an exponent, as in `1.0E7`.
fn format_shortest(text: &str, value: f64) -> String {
    if value == 0.0 || (1e-3..1e7).contains(&value.abs()) {
        return text.into();
    }

    let (mantissa, exponent) = text.split_once('e').unwrap_or((text, "0"));
    let (whole, fraction) = mantissa
        .trim_start_matches('-')
        .split_once('.')
        .unwrap_or((mantissa.trim_start_matches('-'), ""));
    let all = [whole, fraction].concat();
    let digits = all.trim_start_matches('0');
    let exponent = exponent.parse().unwrap_or(0) + digits.len() as i32 - fraction.len() as i32 - 1;

    match digits.trim_end_matches('0').split_at(1) {
        // Java prints two digits at least, and picks the nearest two: 4.9E-324.
        (_, "") => format!("{value:.1E}"),
        (first, rest) => format!(
            "{}{first}.{rest}E{exponent}",
            if value < 0.0 { "-" } else { "" }
        ),
    }
}

/// Parses like `Double.parseDouble`, without hexadecimal numbers.
pub fn parse_double(text: &str) -> Option<f64> {
    float_literal(text)?.parse().ok()
}

/// Parses like `Float.parseFloat`, without hexadecimal numbers.
pub fn parse_float(text: &str) -> Option<f32> {
    float_literal(text)?.parse().ok()
}

/// Strips the whitespace and type suffix from a Java floating-point literal. Returns `None` if it
/// has characters that no decimal literal has.
fn float_literal(text: &str) -> Option<&str> {
    let text = text.trim_matches(|character| character <= ' ');
    if matches!(
        text.strip_prefix(['-', '+']).unwrap_or(text),
        "NaN" | "Infinity"
    ) {
        return Some(text);
    }

    let number = text.strip_suffix(['d', 'D', 'f', 'F']).unwrap_or(text);
    number
        .bytes()
        .all(|byte| byte.is_ascii_digit() || b"+-.eE".contains(&byte))
        .then_some(number)
}

/// Formats like `BigDecimal.toString`: with an exponent if the scale is negative or the number is
/// very small.
pub fn decimal(value: &BigDecimal) -> String {
    let (sign, digits, scale) = split_decimal(value);
    let exponent = (digits.len() as i64 - 1).saturating_sub(scale);
    if scale >= 0 && exponent >= -6 {
        return with_point(sign, &digits, scale as usize);
    }
    let (first, rest) = digits.split_at(1);
    format!(
        "{sign}{first}{}{rest}E{exponent:+}",
        if rest.is_empty() { "" } else { "." }
    )
}

/// Formats a decimal without an exponent, like Java's `BigDecimal.toPlainString`. If the scale's
/// magnitude exceeds `MAX_SCALE`, falls back to the usual notation to avoid a huge run of zeros.
pub fn plain_decimal(value: &BigDecimal) -> String {
    let (sign, digits, scale) = split_decimal(value);
    match scale {
        _ if scale.unsigned_abs() > crate::decimal::MAX_SCALE.unsigned_abs() => decimal(value),
        0.. => with_point(sign, &digits, scale as usize),
        _ if digits == "0" => digits,
        _ => format!(
            "{sign}{digits}{}",
            "0".repeat(scale.unsigned_abs() as usize)
        ),
    }
}

/// Splits a decimal into its sign, unscaled digits and scale.
fn split_decimal(value: &BigDecimal) -> (&'static str, String, i64) {
    let (unscaled, scale) = value.as_bigint_and_scale();
    let sign = if unscaled.sign() == bigdecimal::num_bigint::Sign::Minus {
        "-"
    } else {
        ""
    };
    (sign, unscaled.magnitude().to_string(), scale)
}

/// Formats a decimal number by putting the point before the last `scale` of its `digits`, padding
/// with zeros if needed. For example, `("-", "5", 2)` gives `-0.05`.
fn with_point(sign: &str, digits: &str, scale: usize) -> String {
    match digits.len().checked_sub(scale) {
        _ if scale == 0 => format!("{sign}{digits}"),
        Some(whole @ 1..) => format!("{sign}{}.{}", &digits[..whole], &digits[whole..]),
        _ => format!("{sign}0.{}{digits}", "0".repeat(scale - digits.len())),
    }
}

/// Formats a value like `String.valueOf` of Connect's object for it: `Struct{id=1,tags=[a, b]}`.
///
/// Dates are in UTC. Bytes, for which Java prints an address, are in base64.
pub fn to_string(schema: Option<&Schema>, value: &Value) -> String {
    let element = |value| to_string(schema.and_then(Schema::value_schema), value);
    match value {
        Value::Null => "null".into(),
        Value::Boolean(value) => value.to_string(),
        Value::Int8(value) => value.to_string(),
        Value::Int16(value) => value.to_string(),
        Value::Int32(value) => value.to_string(),
        Value::Int64(value) => value.to_string(),
        Value::Float32(value) => float(*value),
        Value::Float64(value) => double(*value),
        Value::String(text) => text.to_string(),
        Value::Bytes(bytes) => base64::Engine::encode(&base64::prelude::BASE64_STANDARD, bytes),
        Value::Decimal(value) => decimal(value),
        Value::Date(days) => format_date(i64::from(*days) * 86_400_000),
        Value::Time(ms) => format_date((*ms).into()),
        Value::Timestamp(ms) => format_date(*ms),
        Value::Array(values) => format!(
            "[{}]",
            values.iter().map(element).collect::<Vec<_>>().join(", ")
        ),
        Value::Map(entries) => {
            let keys = schema.and_then(Schema::key_schema);
            let entries = entries
                .iter()
                .map(|(key, value)| format!("{}={}", to_string(keys, key), element(value)));
            format!("{{{}}}", entries.collect::<Vec<_>>().join(", "))
        }
        Value::Struct(values) => {
            let fields = schema.map_or(&[][..], Schema::fields).iter().zip(values);
            let fields = fields
                .filter(|(_, value)| !value.is_null())
                .map(|(field, value)| {
                    format!(
                        "{}={}",
                        field.name(),
                        to_string(Some(field.schema()), value)
                    )
                });
            format!("Struct{{{}}}", fields.collect::<Vec<_>>().join(","))
        }
    }
}

/// Formats epoch milliseconds like Java's `Date.toString` in UTC. It avoids `strftime`, whose
/// formats and error messages would enlarge the web console's download.
fn format_date(ms: i64) -> String {
    const DAYS: [&str; 7] = ["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"];
    const MONTHS: [&str; 12] = [
        "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec",
    ];
    let Ok(time) = jiff::Timestamp::from_millisecond(ms) else {
        return ms.to_string();
    };

    let time = jiff::tz::Offset::UTC.to_datetime(time);
    let weekday = DAYS[time.weekday().to_monday_zero_offset() as usize];
    let month = MONTHS[time.month() as usize - 1];
    let day = time.day();
    let hour = time.hour();
    let minute = time.minute();
    let second = time.second();
    format!(
        "{weekday} {month} {day:02} {hour:02}:{minute:02}:{second:02} UTC {}",
        time.year()
    )
}

/// Computes Java's `String.hashCode`.
pub fn string_hash(text: &str) -> i32 {
    text.encode_utf16().fold(0, |hash: i32, unit| {
        hash.wrapping_mul(31).wrapping_add(unit.into())
    })
}

/// Computes the Java `hashCode` that this value would have in Kafka Connect. Bytes and structs give
/// 0, since their Java hashes differ from run to run.
pub fn hash(value: &Value) -> i32 {
    let long = |value: i64| (value ^ (value >> 32)) as i32;
    match value {
        Value::Null | Value::Bytes(_) | Value::Struct(_) => 0,
        Value::Boolean(true) => 1231,
        Value::Boolean(false) => 1237,
        Value::Int8(value) => (*value).into(),
        Value::Int16(value) => (*value).into(),
        Value::Int32(value) => *value,
        Value::Int64(value) | Value::Timestamp(value) => long(*value),
        Value::Date(days) => long(i64::from(*days) * 86_400_000),
        Value::Time(ms) => long((*ms).into()),
        Value::Float32(value) => value.to_bits() as i32,
        Value::Float64(value) => long(value.to_bits() as i64),
        Value::String(text) => string_hash(text),
        Value::Decimal(value) => {
            let (unscaled, scale) = value.as_bigint_and_scale();
            let words = unscaled.iter_u32_digits().rev();
            let hash = words.fold(0, |hash: i32, word| {
                hash.wrapping_mul(31).wrapping_add(word as i32)
            });
            let sign = if unscaled.sign() == bigdecimal::num_bigint::Sign::Minus {
                -31
            } else {
                31
            };
            hash.wrapping_mul(sign).wrapping_add(scale as i32)
        }
        Value::Array(values) => values.iter().fold(1, |sum: i32, value| {
            sum.wrapping_mul(31).wrapping_add(hash(value))
        }),
        Value::Map(entries) => entries
            .iter()
            .fold(0, |sum: i32, (k, v)| sum.wrapping_add(hash(k) ^ hash(v))),
    }
}

/// Reorders map entries into the iteration order of a default Java `HashMap` into which they were
/// inserted one by one.
pub fn hash_map(entries: Vec<(Value, Value)>) -> Vec<(Value, Value)> {
    let mut entries = linked_hash_map(entries);
    sort_as_hash_map(&mut entries, 16, |(key, _)| hash(key));
    entries
}

/// Removes repeated keys like a `LinkedHashMap`: a key keeps its first place and its last value.
pub fn linked_hash_map(entries: Vec<(Value, Value)>) -> Vec<(Value, Value)> {
    let repeats = |at: usize| entries[..at].iter().any(|(key, _)| *key == entries[at].0);
    if entries.len() <= 16 && !(1..entries.len()).any(repeats) {
        return entries;
    }
    entries
        .into_iter()
        .collect::<indexmap::IndexMap<_, _>>()
        .into_iter()
        .collect()
}

/// Sorts items into the iteration order of Java's `new HashMap<>(capacity)`. They must be distinct
/// and given in insertion order.
pub fn sort_as_hash_map<T>(items: &mut [T], capacity: usize, hash: impl Fn(&T) -> i32) {
    let buckets = capacity
        .max((items.len() * 4).div_ceil(3))
        .next_power_of_two();
    items.sort_by_cached_key(|item| {
        let hash = hash(item) as u32;
        (hash ^ (hash >> 16)) as usize & (buckets - 1)
    });
}

/// Quotes the start of a user's text for a message, with control characters escaped.
pub fn quoted(text: &str) -> String {
    const MAX_CHARACTERS: usize = 60;
    match text.char_indices().nth(MAX_CHARACTERS) {
        Some((end, _)) => format!("{:?}…", &text[..end]),
        None => format!("{text:?}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn floats_have_the_texts_of_java() {
        let doubles = [
            1.0,
            -0.0,
            0.001,
            0.000_99,
            9_999_999.5,
            1e7,
            -1.25e21,
            2e23,
            5e-324,
            f64::MAX,
            f64::NAN,
        ];

        let texts = "1.0 -0.0 0.001 9.9E-4 9999999.5 1.0E7 -1.25E21 2.0E23 4.9E-324 1.7976931348623157E308 NaN";
        assert_eq!(doubles.map(double).join(" "), texts);
        let floats = [0.1, 0.001, 1e10, 1e-45, f32::MAX, f32::NEG_INFINITY];
        assert_eq!(
            floats.map(float).join(" "),
            "0.1 0.001 1.0E10 1.4E-45 3.4028235E38 -Infinity"
        );
        assert_eq!(
            [" 1e2d ", "inf", "-Infinity"].map(parse_double),
            [Some(100.0), None, Some(f64::NEG_INFINITY)]
        );
    }

    #[test]
    fn decimals_have_the_texts_of_java() {
        for (given, text, plain) in [
            ("-1.50", "-1.50", "-1.50"),
            (".000001", "0.000001", "0.000001"),
            ("0.00000012", "1.2E-7", "0.00000012"),
            ("12e3", "1.2E+4", "12000"),
            ("0e-8", "0E-8", "0.00000000"),
        ] {
            let value = crate::decimal::parse(given).unwrap();
            assert_eq!(
                (decimal(&value).as_str(), plain_decimal(&value).as_str()),
                (text, plain)
            );
        }
    }

    #[test]
    fn a_map_has_the_order_of_java_and_equals_any_other_order() {
        let entries: Vec<(Value, Value)> = ["topic", "partition", "cluster"]
            .map(|key| (key.into(), 1.into()))
            .into();
        let sorted = Value::Map(hash_map(entries.clone()));
        assert_eq!(
            to_string(None, &sorted),
            "{cluster=1, partition=1, topic=1}"
        );
        assert_eq!(
            std::collections::HashSet::from([sorted, Value::Map(entries)]).len(),
            1
        );
    }
}
