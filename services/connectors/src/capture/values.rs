//! Converts PostgreSQL's text values to Debezium's values.

use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE};
use md5::{Digest, Md5};
use ottla_formats::bigdecimal::RoundingMode;
use ottla_formats::json::Json;
use ottla_formats::time_pattern::Zone;
use ottla_formats::{Value, decimal, java};

use super::geometry::Shape;
use crate::calendar::{self, DAY, ParsedTime, SECOND};
use crate::postgres::text;

/// Debezium's month of an interval: 30.4375 days.
const MONTH: i64 = DAY / 16 * 487;

/// The conversion from a PostgreSQL value's text to the Connect value of a change event's field.
#[derive(Clone, Debug)]
pub(super) enum Conversion {
    Boolean,
    Int16,
    Int32,
    Int64,
    Float32,
    Float64,
    Text,
    /// A `numeric` with its declared scale, if any.
    Numeric(DecimalFormat, Option<i32>),
    /// An amount of money with its number of decimals.
    Money(Box<Conversion>, i32),
    Bytea(BinaryEncoding),
    /// The bytes of the text.
    Unknown(BinaryEncoding),
    Bits {
        is_varying: bool,
    },
    Date(TemporalFormat),
    Time(TemporalFormat),
    Timestamp(TemporalFormat),
    ZonedTime,
    /// A `timestamptz` with its number of fractional digits.
    ZonedTimestamp(usize),
    IntervalMicros,
    IntervalText,
    HstoreJson,
    HstoreMap,
    Shape(Shape),
    SparseVector,
    Vector(Box<Conversion>),
    Array {
        element: Box<Conversion>,
        is_optional: bool,
    },
}

/// The representation of a decimal number in an event.
#[derive(Clone, Copy, Debug)]
pub(super) enum DecimalFormat {
    Precise,
    /// As `Precise`, and a number without a declared scale keeps its trailing zeros.
    AsWritten,
    Double,
    Text,
}

/// The encoding of binary values, as `binary.handling.mode` chooses it.
#[derive(Clone, Copy, Debug)]
pub(super) enum BinaryEncoding {
    Bytes,
    Base64,
    Base64Url,
    Hex,
}

/// The unit or format of a date, time or timestamp in an event.
#[derive(Clone, Copy, Debug)]
pub(super) enum TemporalFormat {
    Connect,
    Millis,
    Micros,
    Nanos,
    Iso,
}

impl Conversion {
    /// Converts a column value from PostgreSQL's text format to its Connect value in a change
    /// event. Returns `None` if the Connect type cannot represent it.
    pub(super) fn value(&self, text: &str) -> Option<Value> {
        Some(match self {
            Self::Boolean => matches!(text, "t" | "true" | "1").into(),
            Self::Int16 => Value::Int16(text.parse().ok()?),
            Self::Int32 => Value::Int32(text.parse().ok()?),
            Self::Int64 => Value::Int64(text.parse().ok()?),
            Self::Float32 => Value::Float32(text.parse().ok()?),
            Self::Float64 => Value::Float64(text.parse().ok()?),
            Self::Text => text.into(),
            Self::Numeric(number, scale) => numeric(text, *number, *scale)?,
            Self::Money(form, digits) => form.value(&text::parse_money(text, *digits))?,
            Self::Bytea(binary) => binary.value(text::parse_bytea(text)?),
            Self::Unknown(binary) => binary.value(text.into()),
            Self::Bits { .. } => {
                let byte = |bits: &[u8]| bits.iter().fold(0, |byte, bit| byte << 1 | bit & 1);
                text.trim_start_matches('0')
                    .as_bytes()
                    .rchunks(8)
                    .map(byte)
                    .collect::<Vec<u8>>()
                    .into()
            }
            Self::Date(unit) => date(text, *unit)?,
            Self::Time(unit) => time(ParsedTime::parse_time(text)?.local, *unit)?,
            Self::Timestamp(unit) => timestamp(text, *unit)?,
            Self::ZonedTime if text == "24:00:00+00" => "24:00:00Z".into(),
            Self::ZonedTime => time(
                ParsedTime::parse_time(text)?
                    .instant(&Zone::UTC)
                    .rem_euclid(DAY),
                TemporalFormat::Iso,
            )?,
            Self::ZonedTimestamp(_) if text.ends_with("infinity") => text.into(),
            Self::ZonedTimestamp(digits) => calendar::iso_timestamp(
                ParsedTime::parse_timestamp(text)?.instant(&Zone::UTC),
                *digits,
            )
            .into(),
            Self::IntervalMicros => {
                let text::Interval {
                    years,
                    months,
                    days,
                    micros,
                } = text::parse_interval(text)?;
                let months = (i64::from(years) * 12 + i64::from(months)).checked_mul(MONTH)?;
                months
                    .checked_add(i64::from(days).checked_mul(DAY)?)?
                    .checked_add(micros)?
                    .into()
            }
            Self::IntervalText => {
                let text::Interval {
                    years,
                    months,
                    days,
                    micros,
                } = text::parse_interval(text)?;
                let minutes = micros / (60 * SECOND);
                let seconds = (micros % (60 * SECOND)) as f64 / SECOND as f64;
                format!(
                    "P{years}Y{months}M{days}DT{}H{}M{seconds}S",
                    minutes / 60,
                    minutes % 60
                )
                .into()
            }
            Self::HstoreJson | Self::HstoreMap => {
                let pairs = text::parse_hstore(text)?
                    .into_iter()
                    .map(|(key, value)| ((*key).into(), value.as_deref().into()));
                self.hstore(pairs.collect())
            }
            Self::Shape(shape) => shape.value(text)?,
            Self::SparseVector => sparse_vector(text)?,
            Self::Vector(form) => Value::Array(
                text.trim_matches(['[', ']'])
                    .split_terminator(',')
                    .map(|element| form.value(element))
                    .collect::<Option<_>>()?,
            ),
            Self::Array {
                element,
                is_optional,
            } => {
                let value = |text: Option<std::borrow::Cow<'_, str>>| match text {
                    None if *is_optional => Some(Value::Null),
                    text => element.value(&text?),
                };
                Value::Array(
                    text::parse_array(text)?
                        .into_iter()
                        .map(value)
                        .collect::<Option<_>>()?,
                )
            }
        })
    }

    /// Converts the key-value pairs of a PostgreSQL `hstore` to a map or a JSON string, as
    /// configured. They are ordered as in a Java `HashMap`, to match Debezium's output.
    fn hstore(&self, pairs: Vec<(Value, Value)>) -> Value {
        let pairs = java::hash_map(pairs);
        if matches!(self, Self::HstoreMap) {
            return Value::Map(pairs);
        }

        let json = |value: &Value| {
            value
                .as_str()
                .map_or(Json::Null, |text| Json::String(text.to_owned()))
        };
        Json::object(
            pairs
                .iter()
                .map(|(key, value)| (key.as_str().unwrap_or_default(), json(value))),
        )
        .to_string()
        .into()
    }

    /// Returns PostgreSQL's text for this type's zero value. It fills a required field of an
    /// event's `before` row when the write-ahead log has no value for that column.
    pub(super) fn zero(&self) -> &'static str {
        match self {
            Self::Text
            | Self::Unknown(_)
            | Self::HstoreJson
            | Self::HstoreMap
            | Self::Vector(_) => "",
            Self::Bytea(_) => "\\x",
            Self::Date(_) | Self::Timestamp(_) | Self::ZonedTimestamp(_) => "1970-01-01",
            Self::Shape(shape) => shape.zero(),
            Self::SparseVector => "{}/0",
            Self::Array { .. } => "{}",
            _ => "0",
        }
    }

    /// Tells whether consumers would mistake this type's "value unavailable" placeholder for real
    /// data. The placeholder stands for a large unchanged (TOAST) value that PostgreSQL omits from
    /// an update. Debezium defines none for arrays and vectors of `smallint` or floats, so
    /// consumers do not know the one that Ottla uses.
    pub(super) fn lacks_known_placeholder(&self) -> bool {
        let (Self::Vector(element) | Self::Array { element, .. }) = self else {
            return false;
        };
        matches!(**element, Self::Int16 | Self::Float32 | Self::Float64)
    }

    /// Builds the value that stands in for an unchanged large (TOAST) column, which PostgreSQL
    /// omits from updates. It is the configured `placeholder`, converted to the field's type.
    /// Returns `None` if that type cannot hold it.
    pub(super) fn placeholder(&self, placeholder: &[u8], is_uuid: bool) -> Option<Value> {
        let text = || Value::from(&*String::from_utf8_lossy(placeholder));
        let bytes = placeholder.iter().map(|byte| byte.cast_signed());
        Some(match self {
            Self::Bytea(BinaryEncoding::Bytes) | Self::Unknown(BinaryEncoding::Bytes) => {
                placeholder.to_vec().into()
            }
            Self::Text | Self::Bytea(_) | Self::Unknown(_) => text(),
            Self::HstoreJson | Self::HstoreMap => self.hstore(vec![(text(), text())]),
            Self::Vector(element) | Self::Array { element, .. } => Value::Array(match **element {
                Self::Text if is_uuid => vec![name_uuid(placeholder).into()],
                Self::Int32
                | Self::Date(
                    TemporalFormat::Millis | TemporalFormat::Micros | TemporalFormat::Nanos,
                ) => bytes.map(|byte| Value::Int32(byte.into())).collect(),
                Self::Int16 | Self::Int64 | Self::Float32 | Self::Float64 => bytes
                    .map(|byte| element.value(&byte.to_string()))
                    .collect::<Option<_>>()?,
                _ => vec![element.placeholder(placeholder, false)?],
            }),
            _ => return None,
        })
    }
}

/// The value that change events carry in place of a large column value that an update has not
/// changed. It is set by `unavailable.value.placeholder`.
pub(crate) struct Placeholder {
    pub(super) bytes: Vec<u8>,
    /// The placeholder as a string, as an `hstore` in JSON, and in an array of UUIDs.
    texts: [String; 3],
}

impl Placeholder {
    /// Parses the setting `unavailable.value.placeholder`. Change events use it in place of an
    /// unchanged large (TOAST) value, which PostgreSQL does not send. With the prefix `hex:`, the
    /// setting gives bytes in hexadecimal.
    pub(crate) fn new(setting: &str) -> Self {
        let bytes = setting
            .strip_prefix("hex:")
            .and_then(|digits| hex::decode(digits).ok())
            .unwrap_or(setting.into());
        let text = |form: Conversion| {
            form.placeholder(&bytes, false)
                .as_ref()
                .and_then(Value::as_str)
                .unwrap_or_default()
                .to_owned()
        };
        Self {
            texts: [
                text(Conversion::Text),
                text(Conversion::HstoreJson),
                name_uuid(&bytes),
            ],
            bytes,
        }
    }

    /// Returns whether the value is `unavailable.value.placeholder`, which stands for a large value
    /// that an update has not changed. It is recognised as a string, bytes, a map or an array.
    pub(crate) fn matches(&self, value: &Value) -> bool {
        let number = |item: &Value| {
            item.as_i64()
                .map(|integer| integer as f64)
                .or(item.as_f64())
        };
        !self.bytes.is_empty()
            && match value {
                Value::String(text) => self.texts.iter().any(|known| **known == **text),
                Value::Bytes(bytes) => *bytes == self.bytes,
                Value::Map(entries) => matches!(&entries[..], [(key, _)] if self.matches(key)),
                Value::Array(items) if items.len() == 1 => self.matches(&items[0]),
                Value::Array(items) => items.iter().map(number).eq(self
                    .bytes
                    .iter()
                    .map(|byte| Some(f64::from(byte.cast_signed())))),
                _ => false,
            }
    }
}

impl BinaryEncoding {
    /// Converts bytes to a Connect value: as they are, or as a base64 or hex string.
    pub(super) fn value(self, bytes: Vec<u8>) -> Value {
        match self {
            Self::Bytes => bytes.into(),
            Self::Base64 => BASE64_STANDARD.encode(bytes).into(),
            Self::Base64Url => BASE64_URL_SAFE.encode(bytes).into(),
            Self::Hex => hex::encode(bytes).into(),
        }
    }
}

/// Converts the text of a PostgreSQL `numeric` to a Connect value. `number` selects the output
/// format, such as a double or a string, and `scale` is the column's declared scale. Returns `None`
/// if the format cannot hold the value.
fn numeric(text: &str, number: DecimalFormat, scale: Option<i32>) -> Option<Value> {
    let exact = || {
        let exact = decimal::parse(text).ok()?;
        match scale
            .map(i64::from)
            .filter(|scale| *scale != exact.fractional_digit_count())
        {
            Some(scale) => Some(exact.with_scale_round(scale, RoundingMode::HalfUp)),
            None => Some(exact),
        }
    };
    Some(match (number, text) {
        (DecimalFormat::Double, _) => Value::Float64(text.parse().ok()?),
        (DecimalFormat::Text, "NaN") => "NAN".into(),
        (DecimalFormat::Text, "Infinity") => "POSITIVE_INFINITY".into(),
        (DecimalFormat::Text, "-Infinity") => "NEGATIVE_INFINITY".into(),
        (DecimalFormat::Text, _) => java::plain_decimal(&exact()?).into(),
        (DecimalFormat::Precise, _) if scale.is_some() => exact()?.into(),
        (DecimalFormat::Precise | DecimalFormat::AsWritten, _) => {
            let trims = matches!(number, DecimalFormat::Precise) && text.contains('.');
            let exact = decimal::parse(if trims {
                text.trim_end_matches('0')
            } else {
                text
            })
            .ok()?;
            Value::Struct(vec![
                Value::Int32(exact.fractional_digit_count().try_into().ok()?),
                decimal::to_bytes(&exact).into(),
            ])
        }
    })
}

/// Parses the text of a pgvector `sparsevec`, such as `{1:0.5,3:2}/5`, into a struct of its
/// dimension count and its elements by index.
fn sparse_vector(text: &str) -> Option<Value> {
    let (elements, dimensions) = text.strip_prefix('{')?.split_once("}/")?;
    let element = |text: &str| {
        let (index, number) = text.split_once(':')?;
        Some((
            Value::Int16(index.parse().ok()?),
            Value::Float64(number.parse().ok()?),
        ))
    };
    let elements = elements
        .split_terminator(',')
        .map(element)
        .collect::<Option<_>>()?;
    Some(Value::Struct(vec![
        Value::Int16(dimensions.parse().ok()?),
        Value::Map(elements),
    ]))
}

/// Converts the text of a PostgreSQL `date` to days since 1970 or to an ISO string, as `unit`
/// selects.
fn date(text: &str, unit: TemporalFormat) -> Option<Value> {
    let days = match text {
        "infinity" | "-infinity" if matches!(unit, TemporalFormat::Iso) => {
            return Some(text.into());
        }
        _ => text::infinite_days(text)
            .map(i64::from)
            .or_else(|| calendar::parse_date(text))?,
    };
    Some(match unit {
        TemporalFormat::Iso => (calendar::iso_date(days) + "Z").into(),
        TemporalFormat::Connect => Value::Date(days.try_into().ok()?),
        _ => Value::Int32(days.try_into().ok()?),
    })
}

/// Converts a time of day in microseconds to the unit or format of the event's field.
fn time(micros: i64, unit: TemporalFormat) -> Option<Value> {
    Some(match unit {
        TemporalFormat::Connect => Value::Time((micros / 1000).try_into().ok()?),
        TemporalFormat::Millis => Value::Int32((micros / 1000).try_into().ok()?),
        TemporalFormat::Micros => micros.into(),
        TemporalFormat::Nanos => micros.checked_mul(1000)?.into(),
        TemporalFormat::Iso => (calendar::iso_time(micros % DAY, 0) + "Z").into(),
    })
}

/// Converts the text of a PostgreSQL `timestamp`, which may be infinite, to the unit or format of
/// the event's field.
fn timestamp(text: &str, unit: TemporalFormat) -> Option<Value> {
    let infinity = text::infinite_millis(text);
    let micros = || Some(ParsedTime::parse_timestamp(text)?.local);
    let millis = || infinity.or_else(|| Some(micros()?.div_euclid(1000)));
    Some(match (unit, infinity) {
        (TemporalFormat::Connect, _) => Value::Timestamp(millis()?),
        (TemporalFormat::Millis, _) => millis()?.into(),
        (TemporalFormat::Micros | TemporalFormat::Nanos, Some(infinity)) => {
            infinity.saturating_mul(1000).into()
        }
        (TemporalFormat::Micros, None) => micros()?.into(),
        (TemporalFormat::Nanos, None) => micros()?.checked_mul(1000)?.into(),
        (TemporalFormat::Iso, Some(_)) => text.into(),
        (TemporalFormat::Iso, None) => calendar::iso_timestamp(micros()?, 0).into(),
    })
}

/// Returns the version 3 (MD5) UUID of `name` as text, like Java's `UUID.nameUUIDFromBytes`.
pub(super) fn name_uuid(name: &[u8]) -> String {
    let mut bytes = Md5::digest(name);
    (bytes[6], bytes[8]) = (bytes[6] & 0x0f | 0x30, bytes[8] & 0x3f | 0x80);
    [0..4, 4..6, 6..8, 8..10, 10..16]
        .map(|range| hex::encode(&bytes[range]))
        .join("-")
}

/// Runs `text` through a range of conversions for PostgreSQL column types, and discards the
/// results. It is an entry point for the fuzzer.
pub(crate) fn parse_any(text: &str) {
    let units = [
        TemporalFormat::Connect,
        TemporalFormat::Nanos,
        TemporalFormat::Iso,
    ]
    .into_iter();
    let temporal = units.flat_map(|unit| {
        [
            Conversion::Date(unit),
            Conversion::Time(unit),
            Conversion::Timestamp(unit),
        ]
    });

    let others = [
        Conversion::Money(
            Box::new(Conversion::Numeric(DecimalFormat::Text, Some(2))),
            2,
        ),
        Conversion::Numeric(DecimalFormat::Precise, None),
        Conversion::Bytea(BinaryEncoding::Hex),
        Conversion::Bits { is_varying: true },
        Conversion::ZonedTime,
        Conversion::ZonedTimestamp(3),
        Conversion::IntervalMicros,
        Conversion::IntervalText,
        Conversion::HstoreJson,
        Conversion::SparseVector,
        Conversion::Array {
            element: Box::new(Conversion::Vector(Box::new(Conversion::Float32))),
            is_optional: false,
        },
    ];
    for form in temporal
        .chain(others)
        .chain(Shape::ALL.map(|(_, shape)| Conversion::Shape(shape)))
    {
        drop(form.value(text));
    }
}
