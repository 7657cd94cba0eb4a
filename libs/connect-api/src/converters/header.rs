//! Kafka's `SimpleHeaderConverter`, which uses the string format of Connect's `Values` class.

use bytes::Bytes;
use jiff::civil::{Date, DateTime, Time};
use jiff::tz::Offset;
use ottla_formats::{MAX_VALUE_DEPTH, Type, decimal, java};

use crate::{ConfigDef, Converter, ConverterPlugin, Result, Schema, SchemaAndValue, Value};

const DAY_MS: i64 = 86_400_000;

/// Returns the plugin for Kafka's `SimpleHeaderConverter`.
pub(super) fn plugin() -> ConverterPlugin {
    let class = "org.apache.kafka.connect.storage.SimpleHeaderConverter";
    ConverterPlugin::new(class, ConfigDef::new(), |_, _, _| {
        Ok(Box::new(SimpleHeaderConverter))
    })
}

/// Kafka Connect's default header converter. It writes header values as text, and infers their
/// types when it reads them.
struct SimpleHeaderConverter;

impl Converter for SimpleHeaderConverter {
    fn encode(&mut self, _: &str, data: &SchemaAndValue) -> Result<Option<Bytes>> {
        Ok((!data.value.is_null())
            .then(|| convert_to_string(data.schema.as_ref(), &data.value).into()))
    }

    fn decode(&mut self, _: &str, bytes: Option<&Bytes>) -> Result<SchemaAndValue> {
        Ok(bytes.map_or(SchemaAndValue::NULL, |bytes| {
            parse_string(&String::from_utf8_lossy(bytes))
        }))
    }
}

/// Formats a value like Java's `Values.convertToString`, with times in UTC.
pub(crate) fn convert_to_string(schema: Option<&Schema>, value: &Value) -> String {
    let element = |value| format_nested(schema.and_then(Schema::value_schema), value);
    match value {
        Value::Date(days) => time_text(i64::from(*days) * DAY_MS),
        Value::Time(ms) => time_text((*ms).into()),
        Value::Timestamp(ms) => time_text(*ms),
        Value::Array(values) => format!(
            "[{}]",
            values.iter().map(element).collect::<Vec<_>>().join(",")
        ),
        Value::Map(entries) => {
            let keys = schema.and_then(Schema::key_schema);
            object(
                entries
                    .iter()
                    .map(|(key, value)| (format_nested(keys, key), element(value))),
            )
        }
        Value::Struct(values) => object(
            schema
                .map_or(&[][..], Schema::fields)
                .iter()
                .zip(values)
                .map(|(field, value)| {
                    (
                        quote(field.name()),
                        format_nested(Some(field.schema()), field.schema().or_default(value)),
                    )
                }),
        ),
        _ => java::to_string(schema, value),
    }
}

/// Formats the entries as `{key:value,…}`.
fn object(entries: impl Iterator<Item = (String, String)>) -> String {
    format!(
        "{{{}}}",
        entries
            .map(|(key, value)| format!("{key}:{value}"))
            .collect::<Vec<_>>()
            .join(",")
    )
}

/// Formats a value nested in a collection, quoting strings and bytes.
fn format_nested(schema: Option<&Schema>, value: &Value) -> String {
    let text = convert_to_string(schema, value);
    if matches!(value, Value::String(_) | Value::Bytes(_)) {
        quote(&text)
    } else {
        text
    }
}

/// Wraps the text in double quotes, escaping its backslashes and quotes.
fn quote(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}

/// Formats epoch milliseconds as a time of day if they are under one day, as a date if they are
/// whole days, and otherwise as a timestamp. Kafka guesses in this way because Java uses one class
/// for all three.
fn time_text(ms: i64) -> String {
    let (ms, layout) = match ms {
        ..DAY_MS => (ms.rem_euclid(DAY_MS), "%H:%M:%S%.3fZ"),
        _ if ms % DAY_MS == 0 => (ms, "%Y-%m-%d"),
        _ => (ms, "%Y-%m-%dT%H:%M:%S%.3fZ"),
    };
    jiff::Timestamp::from_millisecond(ms)
        .map_or_else(|_| ms.to_string(), |time| time.strftime(layout).to_string())
}

/// Parses text into the narrowest type that fits, like Java's `Values.parseString`.
///
/// Java reads `12:30` as 12 and drops the rest. Here, text that is not one value stays a string.
pub(crate) fn parse_string(text: &str) -> SchemaAndValue {
    let mut parser = Parser { rest: text };
    match parser.value(0) {
        Some(parsed) if parser.rest.trim_ascii().is_empty() => parsed,
        _ => SchemaAndValue::new(Schema::string(), text),
    }
}

/// A parser that infers a value and its schema from a header's text, like Java's
/// `Values.parseString`.
struct Parser<'a> {
    rest: &'a str,
}

impl Parser<'_> {
    /// Parses the next array, map or scalar and infers its schema. Returns `None` if the text is
    /// malformed or nested deeper than `MAX_VALUE_DEPTH`.
    fn value(&mut self, depth: usize) -> Option<SchemaAndValue> {
        if depth > MAX_VALUE_DEPTH {
            None
        } else if depth > 0 && self.eat('"') {
            self.quoted()
        } else if self.eat('[') {
            self.array(depth + 1)
        } else if self.eat('{') {
            self.map(depth + 1)
        } else {
            self.word()
        }
    }

    /// Consumes `punctuation` if it is next after any whitespace, and returns whether it did.
    fn eat(&mut self, punctuation: char) -> bool {
        self.rest
            .trim_ascii_start()
            .strip_prefix(punctuation)
            .map(|rest| self.rest = rest)
            .is_some()
    }

    /// Parses the rest of a quoted string. Backslashes are kept, as in Java.
    fn quoted(&mut self) -> Option<SchemaAndValue> {
        let mut escaped = false;
        let (text, rest) = self.rest.split_once(|character| {
            let ends = character == '"' && !escaped;
            escaped = character == '\\' && !escaped;
            ends
        })?;
        self.rest = rest;
        Some(with_inferred_schema(
            time(&text.replace("\\:", ":")).unwrap_or_else(|| text.into()),
        ))
    }

    /// Parses an unquoted null, boolean, date, time, timestamp or number.
    fn word(&mut self) -> Option<SchemaAndValue> {
        let rest = self.rest.trim_ascii_start();
        // Timestamps and times have colons of their own.
        let timed = [24, 13]
            .into_iter()
            .find_map(|length| Some((time(rest.get(..length)?)?, length)));
        let length = rest
            .find([':', ',', '{', '}', '[', ']', '"'])
            .unwrap_or(rest.len());
        let (value, length) = match (timed, rest[..length].trim_ascii()) {
            (Some(timed), _) => timed,
            (None, "null") => (Value::Null, length),
            (None, word @ ("true" | "false")) => ((word == "true").into(), length),
            (None, word) => (
                time(&word.replace("\\:", ":")).or_else(|| number(word))?,
                length,
            ),
        };
        self.rest = &rest[length..];
        Some(with_inferred_schema(value))
    }

    /// Parses the rest of an array after its `[`, and converts the elements to their common schema,
    /// if any.
    fn array(&mut self, depth: usize) -> Option<SchemaAndValue> {
        let mut elements = Vec::new();
        while !self.eat(']') {
            elements.push(self.value(depth)?);
            if !self.eat(',') && !self.rest.trim_ascii_start().starts_with(']') {
                return None;
            }
        }

        let (element, values) = unify_schemas(elements)?;
        Some(SchemaAndValue::new(
            element.map_or_else(|| Schema::of(Type::Array), Schema::array),
            values,
        ))
    }

    /// Parses the rest of a map after its `{`, and infers the schemas of its keys and values.
    fn map(&mut self, depth: usize) -> Option<SchemaAndValue> {
        let mut keys = Vec::new();
        let mut values = Vec::new();
        while !self.eat('}') {
            keys.push(
                self.value(depth)
                    .filter(|key| !key.value.is_null() && self.eat(':'))?,
            );
            values.push(self.value(depth)?);
            self.eat(',');
        }

        let (key, keys) = unify_schemas(keys)?;
        let (value, values) = match key {
            Some(_) => unify_schemas(values)?,
            None => (None, values.into_iter().map(|data| data.value).collect()),
        };
        let entries = java::linked_hash_map(keys.into_iter().zip(values).collect());
        Some(SchemaAndValue::new(
            Schema::partial_map(key, value),
            entries,
        ))
    }
}

/// Pairs a value with its inferred schema.
fn with_inferred_schema(value: Value) -> SchemaAndValue {
    SchemaAndValue {
        schema: Schema::of_value(&value),
        value,
    }
}

/// Parses an ISO 8601 date, or a UTC time or timestamp with milliseconds.
fn time(text: &str) -> Option<Value> {
    let shaped = |shape: &str| {
        let fits = |(byte, wanted): (u8, u8)| {
            if wanted == b'0' {
                byte.is_ascii_digit()
            } else {
                byte == wanted
            }
        };
        text.len() == shape.len() && text.bytes().zip(shape.bytes()).all(fits)
    };
    let ms = |time: DateTime| Some(Offset::UTC.to_timestamp(time).ok()?.as_millisecond());

    if shaped("0000-00-00") {
        Some(Value::Date(
            (ms(text.parse::<Date>().ok()?.into())? / DAY_MS) as i32,
        ))
    } else if shaped("00:00:00.000Z") {
        Some(Value::Time(
            text[..12]
                .parse::<Time>()
                .ok()?
                .duration_since(Time::midnight())
                .as_millis() as i32,
        ))
    } else if shaped("0000-00-00T00:00:00.000Z") {
        ms(text[..23].parse().ok()?).map(Value::Timestamp)
    } else {
        None
    }
}

/// Parses a number as the narrowest integer or float type whose range holds it, or else as a
/// decimal.
fn number(text: &str) -> Option<Value> {
    let number = decimal::parse(text).ok()?;
    if text.starts_with('.') {
        return None;
    }

    if let Some(whole) = decimal::to_i64(&number) {
        let narrowest = i8::try_from(whole)
            .map(Value::Int8)
            .or_else(|_| whole.try_into().map(Value::Int16))
            .or_else(|_| whole.try_into().map(Value::Int32));
        return Some(narrowest.unwrap_or(Value::Int64(whole)));
    }

    if number.fractional_digit_count() != 0 {
        if let Ok(float) = text.parse::<f32>()
            && float.is_finite()
        {
            return Some(Value::Float32(float));
        }
        if let Ok(float) = text.parse::<f64>()
            && float.is_finite()
        {
            return Some(Value::Float64(float));
        }
    }
    Some(Value::Decimal(number))
}

/// Converts the items of an array or map parsed from a header to one common schema, such as the
/// widest of their number types. If they have none, the returned schema is `None` and the values
/// are unchanged. The whole result is `None` if a common schema exists but an item is null, since
/// that schema is never optional.
fn unify_schemas(items: Vec<SchemaAndValue>) -> Option<(Option<Schema>, Vec<Value>)> {
    let mut schemas = items.iter().filter_map(|item| item.schema.as_ref());
    let common = schemas
        .next()
        .and_then(|first| schemas.try_fold(first, common_schema))
        .cloned();
    let values = items
        .into_iter()
        .map(|item| match common.as_ref().map(Schema::kind) {
            Some(_) if item.value.is_null() => None,
            Some(Type::Float32) => Some(
                item.value
                    .as_i64()
                    .map_or(item.value, |integer| Value::Float32(integer as f32)),
            ),
            Some(Type::Float64) => item
                .value
                .as_f64()
                .or(item.value.as_i64().map(|integer| integer as f64))
                .map(Value::Float64),
            _ => Some(
                item.value
                    .as_i64()
                    .and_then(|integer| common.as_ref()?.integer(integer))
                    .unwrap_or(item.value),
            ),
        });
    let values = values.collect::<Option<_>>()?;
    Some((common, values))
}

/// Returns a schema for values of both `a` and `b`, or `None` if they are incompatible. Two numeric
/// types give the wider type. Any other types must be equal, and give `b`.
fn common_schema<'a>(a: &'a Schema, b: &'a Schema) -> Option<&'a Schema> {
    let is_number = |schema: &Schema| schema.kind() <= Type::Float64 && schema.logical().is_none();
    if is_number(a) && is_number(b) {
        Some(if a.kind() > b.kind() { a } else { b })
    } else {
        (a.type_name() == b.type_name()).then_some(b)
    }
}
