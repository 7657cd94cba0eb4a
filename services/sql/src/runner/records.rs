//! The records of a case, which are JSON, as the bytes of their topics and back.
//!
//! Keys and values are written and read without the readers and writers of queries, so that a
//! case shows the faults of those.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use ottla_client::{ConsumerRecord, ProducerRecord};
use ottla_formats::json::Json;
use ottla_formats::{decimal, java};
use ottla_streams::{Headers, Serde};

use super::case::array;
use super::schemas;
use crate::catalog::{Source, SourceWindow};
use crate::format::{Format, null_key};
use crate::run::{Environment, without_table_headers};
use crate::{Type, Value};

/// Doubles that differ by less are equal.
const TOLERANCE: f64 = 0.000_001;

/// An output record of a SQL test, decoded for comparison with the expected record. For that
/// comparison, SQL structs are converted to maps, and times to numbers.
pub(super) struct ActualRecord {
    key: Value,
    window: Option<(i64, i64)>,
    value: Value,
    timestamp: i64,
    headers: Headers,
}

/// Serialises a test case's JSON record in the source's formats.
pub(super) fn write(
    record: &Json,
    source: &Source,
    environment: &Environment,
) -> Result<ProducerRecord, String> {
    let mut key = write_payload(&record["key"], source, true, environment)?;
    if let (Some((start, end)), Some(window)) = (window(record), source.window) {
        let bounds = [end.to_be_bytes(), start.to_be_bytes()].concat();
        key.get_or_insert_default()
            .extend(&bounds[bounds.len() - window.bytes()..]);
    }

    Ok(ProducerRecord {
        topic: source.topic.as_str().into(),
        partition: None,
        timestamp: record["timestamp"].as_i64(),
        key: key.map(Bytes::from),
        value: write_payload(&record["value"], source, false, environment)?.map(Bytes::from),
        headers: headers(record).ok_or("a header needs a KEY, and a VALUE in base64")?,
    })
}

/// Serialises a key or value in the source's format, or returns `None` for JSON null.
fn write_payload(
    json: &Json,
    source: &Source,
    is_key: bool,
    environment: &Environment,
) -> Result<Option<Vec<u8>>, String> {
    let (encoding, columns) = source.part(is_key);
    let no = |ty: &Type| format!("{json} is no {ty}");
    Ok(Some(match (encoding.format, columns.first()) {
        _ if json.is_null() => return Ok(None),
        (Format::Json, _) => json.to_string().into(),
        (Format::Kafka, Some((_, ty @ Type::Integer))) => json
            .as_i64()
            .and_then(|integer| i32::try_from(integer).ok())
            .ok_or_else(|| no(ty))?
            .to_be_bytes()
            .into(),
        (Format::Kafka, Some((_, ty @ Type::BigInt))) => {
            json.as_i64().ok_or_else(|| no(ty))?.to_be_bytes().into()
        }
        (Format::Kafka, Some((_, ty @ Type::Double))) => {
            json.as_f64().ok_or_else(|| no(ty))?.to_be_bytes().into()
        }
        (Format::None | Format::Kafka | Format::Delimited, _) | (_, None) => text(json).into(),
        _ => schemas::write(json, source, is_key, environment)?,
    }))
}

/// Deserialises a record's key or value in the format of `source`, for comparison with a SQL test's
/// expected output. With `is_exact`, fractional JSON numbers are read as decimals rather than
/// doubles.
fn read_payload(
    bytes: Option<&[u8]>,
    source: &Source,
    is_key: bool,
    environment: &Environment,
    is_exact: bool,
) -> Result<Value, String> {
    let (Some(content), (encoding, columns)) = (bytes, source.part(is_key)) else {
        return Ok(Value::Null);
    };
    let number = match (encoding.format, columns.first()) {
        (Format::Json, _) => {
            return Json::parse(content)
                .map(|json| from_json(&json, is_exact))
                .map_err(|cause| cause.to_string());
        }
        (Format::Kafka, Some((_, Type::Integer))) => i32::deserialize(bytes).map(Value::from),
        (Format::Kafka, Some((_, Type::BigInt))) => i64::deserialize(bytes).map(Value::from),
        (Format::Kafka, Some((_, Type::Double))) => f64::deserialize(bytes).map(Value::from),
        (Format::None | Format::Kafka | Format::Delimited, _) | (_, None) => {
            String::deserialize(bytes).map(Value::from)
        }
        _ => return schemas::read(content, source, is_key, environment),
    };
    number.map_err(|cause| cause.to_string())
}

impl ActualRecord {
    /// Decodes the key, window and value of a SQL test's output record, in the formats of `source`.
    /// With `is_exact`, fractional JSON numbers may be read as exact decimals instead of doubles.
    pub(super) fn read(
        record: &ConsumerRecord,
        source: &Source,
        environment: &Environment,
        is_exact: bool,
    ) -> Result<Self, String> {
        let mut key = record.key.as_deref();
        let mut window = None;
        if let Some((kind, bytes)) = source.window.zip(key) {
            let (own, bounds) = bytes.split_at(
                bytes
                    .len()
                    .checked_sub(kind.bytes())
                    .ok_or("a key has no window")?,
            );
            let bound = |bytes: Option<&[u8; 8]>| bytes.copied().map_or(0, i64::from_be_bytes);
            let start = bound(bounds.last_chunk());
            let end = if kind == SourceWindow::Session {
                bound(bounds.first_chunk())
            } else {
                start.saturating_add(kind.size_ms().unwrap_or(0))
            };
            key = Some(own);
            window = Some((start, end));
        }

        Ok(Self {
            key: read_payload(
                key.filter(|key| *key != null_key(source)),
                source,
                true,
                environment,
                is_exact,
            )?,
            window,
            value: read_payload(
                record.value.as_deref(),
                source,
                false,
                environment,
                is_exact,
            )?,
            timestamp: record.timestamp,
            headers: without_table_headers(&record.headers),
        })
    }

    /// Tells whether this output record matches the test's `expected` record. In a test without
    /// input records, rows get their time of insertion. So if `has_inputs` is false, an expected
    /// timestamp of 0 matches any.
    pub(super) fn matches(&self, expected: &Json, has_inputs: bool) -> bool {
        let timestamp = expected["timestamp"]
            .as_i64()
            .filter(|timestamp| has_inputs || *timestamp != 0);
        matches(&self.key, &expected["key"])
            && matches(&self.value, &expected["value"])
            && self.window == window(expected)
            && timestamp.is_none_or(|timestamp| timestamp == self.timestamp)
            && headers(expected).as_ref() == Some(&self.headers)
    }
}

impl std::fmt::Display for ActualRecord {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "{{\"key\":{},\"value\":{},\"timestamp\":{}",
            format_value(&self.key),
            format_value(&self.value),
            self.timestamp
        )?;
        if let Some((start, end)) = self.window {
            write!(f, ",\"window\":{{\"start\":{start},\"end\":{end}}}")?;
        }
        if !self.headers.is_empty() {
            write!(f, ",\"headers\":{:?}", self.headers)?;
        }
        f.write_str("}")
    }
}

/// Tells whether a value equals the JSON that a test case expects. Floats may differ by less than
/// `TOLERANCE`, and decimals must have the same scale.
fn matches(actual: &Value, expected: &Json) -> bool {
    let is_same = |a: &ottla_formats::BigDecimal, b: ottla_formats::BigDecimal| {
        *a == b && a.fractional_digit_count().max(0) == b.fractional_digit_count().max(0)
    };
    match (actual, expected) {
        (Value::Null, Json::Null) => true,
        (Value::Boolean(actual), _) => expected.as_bool() == Some(*actual),
        (Value::String(actual), Json::String(text)) => **actual == *text,
        (Value::Bytes(actual), Json::String(text)) => BASE64_STANDARD.encode(actual) == *text,
        // Protobuf cannot tell the two apart.
        (Value::Bytes(actual), Json::Null) => actual.is_empty(),
        (Value::Decimal(actual), Json::String(_) | Json::Number(_)) => {
            decimal::parse(&text(expected)).is_ok_and(|number| is_same(actual, number))
        }
        (Value::Float32(_) | Value::Float64(_), Json::Number(number)) => actual
            .as_f64()
            .is_some_and(|float| (float - number.to_f64()).abs() < TOLERANCE),
        (_, Json::Number(number)) => actual
            .as_i64()
            .is_some_and(|integer| number.to_decimal() == Some(integer.into())),
        (Value::Array(values), Json::Array(all)) => {
            values.len() == all.len() && values.iter().zip(all).all(|(a, b)| matches(a, b))
        }
        (Value::Map(entries), Json::Object(members)) => {
            let entry = |name: &str| {
                actual
                    .entry(name)
                    .or_else(|| actual.entry(&name.to_uppercase()))
                    .unwrap_or(&Value::Null)
            };
            entries.len() == members.len()
                && members
                    .iter()
                    .all(|(name, member)| matches(entry(name), member))
        }
        _ => false,
    }
}

/// Converts JSON to a SQL value, with objects as maps. Numbers other than 64-bit integers become
/// doubles. With `is_exact` they become decimals where possible, except for doubles in scientific
/// notation.
fn from_json(json: &Json, is_exact: bool) -> Value {
    match json {
        Json::Number(number) => {
            let keeps_digits = is_exact && !is_scientific_double(number.as_str());
            if number.is_integer()
                && let Some(integer) = number.as_i64()
            {
                integer.into()
            } else if keeps_digits && let Some(exact) = number.to_decimal() {
                exact.into()
            } else {
                number.to_f64().into()
            }
        }
        Json::String(text) => text.as_str().into(),
        Json::Array(all) => Value::Array(
            all.iter()
                .map(|element| from_json(element, is_exact))
                .collect(),
        ),
        Json::Object(all) => Value::Map(
            all.iter()
                .map(|(name, value)| (name.as_str().into(), from_json(value, is_exact)))
                .collect(),
        ),
        other => other.as_bool().into(),
    }
}

/// Tells whether a number is written in Java's scientific notation for a double, such as `1.0E10`.
/// Tests cannot compare such numbers digit by digit, since Java before 19 may print an extra digit.
fn is_scientific_double(number: &str) -> bool {
    number
        .split_once('E')
        .is_some_and(|(_, exponent)| !exponent.starts_with('+'))
}

/// Formats a value in a JSON-like form for a failure message.
fn format_value(value: &Value) -> String {
    let joined = |all: Vec<String>| all.join(",");
    match value {
        Value::String(text) => Json::from(&**text).to_string(),
        Value::Array(values) => format!("[{}]", joined(values.iter().map(format_value).collect())),
        Value::Map(entries) => format!(
            "{{{}}}",
            joined(
                entries
                    .iter()
                    .map(|(key, value)| format!("{}:{}", format_value(key), format_value(value)))
                    .collect()
            )
        ),
        other => java::to_string(None, other),
    }
}

/// Returns a JSON string without its quotes, and any other value as JSON text.
pub(super) fn text(json: &Json) -> String {
    json.as_str()
        .map_or_else(|| json.to_string(), str::to_owned)
}

/// Returns the start and end of a test record's window, if it has one.
fn window(record: &Json) -> Option<(i64, i64)> {
    record["window"]["start"]
        .as_i64()
        .zip(record["window"]["end"].as_i64())
}

/// Decodes a test record's headers, or returns `None` if one lacks a key or has invalid base64.
fn headers(record: &Json) -> Option<Headers> {
    let header = |header: &Json| {
        let value = header["VALUE"]
            .as_str()
            .map(|text| BASE64_STANDARD.decode(text))
            .transpose()
            .ok()?;
        Some((
            header["KEY"].as_str()?.to_owned().into(),
            value.map(Bytes::from),
        ))
    };
    array(&record["headers"]).iter().map(header).collect()
}
