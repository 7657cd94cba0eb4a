//! The logical types that Connect, Debezium and the formats state by a schema's name.

use jiff::SignedDuration;
use jiff::civil::{DateTime, Time};
use jiff::fmt::temporal::Pieces;

use super::to_text;
use crate::json::mapping::ONE_OF;
use crate::{Logical, Schema, Type, Value, decimal};

/// The name of a string that holds the JSON of a field without a type.
pub(crate) const JSON_TEXT: &str = "ottla.Json";
/// The name of Protobuf's `Any`, whose JSON follows the values of its fields.
pub(crate) const ANY: &str = "ottla.Any";
/// The parameter with the name that Avro or Protobuf has for a type.
pub(crate) const LOGICAL_TYPE: &str = "ottla.type";

const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);
const DAY_NS: i64 = 86_400_000_000_000;
const MS: i64 = 1_000_000;
const US: i64 = 1_000;
/// Debezium writes an infinite timestamp as a number near the greatest.
const INFINITE: u64 = 9_223_372_036_825_200_000;

/// The logical type of a schema, such as a date or timestamp. A variant's `unit` is the stored
/// number's time unit in nanoseconds, such as 1,000 for microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Meaning {
    Date,
    Time {
        unit: i64,
    },
    Timestamp {
        unit: i64,
        is_local: bool,
    },
    /// A decimal whose values each have their own scale.
    Decimal,
    Uuid,
    Json,
}

/// A decoded value that is a date, a time or timestamp with nanosecond precision, or any other
/// value left as it is.
#[derive(Clone, Debug, PartialEq)]
pub enum Exact {
    Date {
        days: i32,
    },
    Time {
        ns: i64,
    },
    Timestamp {
        ns: i128,
        is_local: bool,
    },
    /// Any other value, including the text of a time that is in no calendar, such as `infinity`.
    Other(Value),
}

impl Meaning {
    /// Returns the logical type, such as a date or a timestamp, that a Connect schema declares in
    /// its name or a parameter. Returns `None` for plain types and for Connect's fixed-scale
    /// decimal.
    #[inline]
    pub fn of(schema: &Schema) -> Option<Self> {
        match schema.logical() {
            Some(Logical::Date) => Some(Self::Date),
            Some(Logical::Time) => Some(Self::Time { unit: MS }),
            Some(Logical::Timestamp) => Some(Self::Timestamp {
                unit: MS,
                is_local: false,
            }),
            Some(Logical::Decimal) => None,
            None => Self::from_name(schema.parameter(LOGICAL_TYPE).or(schema.name())?, schema),
        }
    }

    /// Looks up a logical type by its name, such as `io.debezium.time.MicroTime` or `time-micros`,
    /// if it fits the schema's physical type.
    fn from_name(name: &str, schema: &Schema) -> Option<Self> {
        use Type::{Bytes, Int32, Int64, String, Struct};
        let local = |unit| Self::Timestamp {
            unit,
            is_local: true,
        };
        let zoned = |unit| Self::Timestamp {
            unit,
            is_local: false,
        };
        Some(
            match (
                name.strip_prefix("io.debezium").unwrap_or(name),
                schema.kind(),
            ) {
                (".time.Date", Int32) | (".time.IsoDate", String) => Self::Date,
                (".time.Time", Int32) | (".time.IsoTime", String) => Self::Time { unit: MS },
                (".time.MicroTime" | "time-micros", Int64) => Self::Time { unit: US },
                (".time.NanoTime", Int64) => Self::Time { unit: 1 },
                (".time.Timestamp" | "local-timestamp-millis", Int64)
                | (".time.IsoTimestamp", String) => local(MS),
                (".time.MicroTimestamp" | "local-timestamp-micros", Int64) => local(US),
                (".time.NanoTimestamp" | "local-timestamp-nanos", Int64) => local(1),
                ("timestamp-micros", Int64) => zoned(US),
                ("timestamp-nanos", Int64) | (".time.ZonedTimestamp", String) => zoned(1),
                (".data.VariableScaleDecimal" | "VariableScaleDecimal", Struct)
                    if schema
                        .fields()
                        .iter()
                        .map(|field| field.schema().kind())
                        .eq([Int32, Bytes]) =>
                {
                    Self::Decimal
                }
                ("uuid", Bytes) => Self::Uuid,
                (JSON_TEXT, String) | (ANY | ONE_OF, Struct) => Self::Json,
                _ => return None,
            },
        )
    }

    /// Decodes `value` as the logical type that `self` stands for, such as a date or a timestamp.
    /// `schema` is the value's schema, and must have that logical type. A value that cannot be
    /// decoded is returned unchanged.
    pub fn read(self, schema: &Schema, value: &Value) -> Exact {
        self.try_read(schema, value)
            .unwrap_or_else(|| Exact::Other(value.clone()))
    }

    /// Converts a raw value to this logical type, for example a count of days to a date. Returns
    /// `None` if the value is not valid for the type.
    fn try_read(self, schema: &Schema, value: &Value) -> Option<Exact> {
        let number = match value {
            Value::Date(number) | Value::Time(number) => Some((*number).into()),
            Value::Timestamp(ms) => Some(*ms),
            other => other.as_i64(),
        };
        let infinity = || {
            Exact::Other(
                if number > Some(0) {
                    "infinity"
                } else {
                    "-infinity"
                }
                .into(),
            )
        };
        Some(match (self, value) {
            (Self::Date, Value::String(text)) => Exact::Date {
                days: (instant(text.trim_end_matches('Z'))? / i128::from(DAY_NS)) as i32,
            },
            (Self::Date, _) if number?.unsigned_abs() >= i32::MAX as u64 => infinity(),
            (Self::Date, _) => Exact::Date {
                days: number? as i32,
            },
            (Self::Time { .. }, Value::String(text)) => {
                let time: Time = text.trim_end_matches('Z').parse().ok()?;
                Exact::Time {
                    ns: time.duration_since(Time::midnight()).as_nanos() as i64,
                }
            }
            (Self::Time { unit }, _) => Exact::Time {
                ns: number?.checked_mul(unit)?,
            },
            (Self::Timestamp { is_local, .. }, Value::String(text)) => Exact::Timestamp {
                ns: instant(text)?,
                is_local,
            },
            (Self::Timestamp { .. }, _) if number?.unsigned_abs() >= INFINITE => infinity(),
            (Self::Timestamp { unit, is_local }, _) => Exact::Timestamp {
                ns: i128::from(number?) * i128::from(unit),
                is_local,
            },
            (Self::Decimal, Value::Struct(parts)) => Exact::Other(
                decimal::from_bytes(parts.get(1)?.as_bytes()?, parts[0].as_i64()?)
                    .ok()?
                    .into(),
            ),
            (Self::Uuid, Value::Bytes(bytes)) => Exact::Other(
                crate::wire::Guid((**bytes).try_into().ok()?)
                    .to_string()
                    .into(),
            ),
            (Self::Json, Value::Struct(_)) => Exact::Other(to_text(schema, value).into()),
            _ => return None,
        })
    }
}

impl Exact {
    /// Converts this decoded value to a Connect value that needs no logical type. Dates, times and
    /// timestamps become ISO 8601 strings; other values are unchanged.
    pub fn into_plain(self) -> Value {
        match self {
            Self::Date { days } => date_text(days.into()).into(),
            Self::Time { ns } => time_text(ns).into(),
            Self::Timestamp { ns, is_local } => {
                let days = ns.div_euclid(DAY_NS.into()) as i64;
                let time = ns.rem_euclid(DAY_NS.into()) as i64;
                format!(
                    "{}T{}{}",
                    date_text(days),
                    time_text(time),
                    if is_local { "" } else { "Z" }
                )
                .into()
            }
            Self::Other(value) => value,
        }
    }

    /// Converts a date, time or timestamp to a Connect value, which has at most millisecond
    /// precision. The returned boolean is true if nothing was lost. Returns `None` for any other
    /// kind of value, or if it is out of range.
    pub fn to_millis(&self) -> Option<(Value, bool)> {
        Some(match *self {
            Self::Date { days } => (Value::Date(days), true),
            Self::Time {
                ns: ns @ 0..=DAY_NS,
            } => (Value::Time((ns / MS) as i32), ns % MS == 0 && ns < DAY_NS),
            Self::Timestamp { ns, .. } => (
                Value::Timestamp(ns.div_euclid(MS.into()).try_into().ok()?),
                ns % i128::from(MS) == 0,
            ),
            _ => return None,
        })
    }
}

/// Formats days since the Unix epoch as `YYYY-MM-DD`. A year outside 0 to 9999 gets a sign.
fn date_text(days: i64) -> String {
    /// The calendar repeats after 400 years.
    const CYCLE_DAYS: i64 = 146_097;
    let date = EPOCH
        .date()
        .saturating_add(SignedDuration::from_hours(days.rem_euclid(CYCLE_DAYS) * 24));
    let year = i64::from(date.year()) + days.div_euclid(CYCLE_DAYS) * 400;
    let year = if (0..10_000).contains(&year) {
        format!("{year:04}")
    } else {
        format!("{year:+05}")
    };
    format!("{year}-{:02}-{:02}", date.month(), date.day())
}

/// Formats a time of day. MySQL's times may be negative, or longer than a day.
fn time_text(ns: i64) -> String {
    let sign = if ns < 0 { "-" } else { "" };
    let seconds = ns.unsigned_abs() / 1_000_000_000;
    let fraction = format!(".{:09}", ns.unsigned_abs() % 1_000_000_000);
    let fraction = fraction.trim_end_matches("000").trim_end_matches('.');
    format!(
        "{sign}{:02}:{:02}:{:02}{fraction}",
        seconds / 3600,
        seconds / 60 % 60,
        seconds % 60
    )
}

/// Parses an ISO 8601 date or timestamp to nanoseconds since 1970. Text without a UTC offset is
/// read as UTC.
#[inline]
pub fn instant(text: &str) -> Option<i128> {
    let [_, _, _, _, b'-', _, _, b'-', _, _, ..] = text.as_bytes() else {
        return None;
    };
    let pieces = Pieces::parse(text)
        .ok()
        .filter(|pieces| pieces.offset().is_some() || pieces.time_zone_annotation().is_none())?;
    let local = pieces
        .date()
        .to_datetime(pieces.time().unwrap_or_default())
        .duration_since(EPOCH);
    Some(
        local.as_nanos()
            - i128::from(
                pieces
                    .to_numeric_offset()
                    .map_or(0, |offset| offset.seconds()),
            ) * 1_000_000_000,
    )
}

/// Tells whether a Connect `INT64` schema represents Protobuf's `uint64` or `fixed64`.
pub fn is_unsigned(schema: &Schema) -> bool {
    matches!(
        schema.parameter("io.confluent.connect.protobuf.Type"),
        Some("uint64" | "fixed64")
    )
}

/// Returns a copy of the schema in which logical types from outside Connect count as their
/// underlying types, at any depth. A Debezium `MicroTimestamp`, for example, is then read as a
/// plain integer.
pub fn without_meanings(schema: &Schema) -> Schema {
    match Meaning::of(schema) {
        Some(_) if !matches!(schema.name(), Some(JSON_TEXT | ONE_OF)) => {
            schema.clone().with_parameter(LOGICAL_TYPE, "")
        }
        _ => schema
            .clone()
            .with_inner(|name, inner| (name.into(), without_meanings(inner))),
    }
}

/// Tells whether a value's JSON form can be interpreted only with its schema. That is so if the
/// schema contains bytes or a logical type, such as a date.
pub fn needs_schema(schema: &Schema) -> bool {
    let mut inner = schema
        .fields()
        .iter()
        .map(|field| field.schema())
        .chain(schema.value_schema());
    schema.kind() == Type::Bytes
        || Meaning::of(schema).is_some_and(|meaning| meaning != Meaning::Json)
        || inner.any(needs_schema)
}
