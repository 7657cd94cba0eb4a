//! The schemas and values that Confluent's source gives for the columns of a result.

use ottla_connect_api::Config;
use ottla_formats::bigdecimal::RoundingMode;
use ottla_formats::time_pattern::Zone;
use ottla_formats::{Schema, Value, decimal};

use crate::calendar::{self, DAY, ParsedTime, SECOND};
use crate::jdbc::driver::{Cell, SqlType};
use crate::postgres::text::{infinite_days, infinite_millis, parse_money};

pub(super) const GRANULARITIES: [&str; 7] = [
    "connect_logical",
    "micros_long",
    "micros_string",
    "micros_iso_datetime_string",
    "nanos_long",
    "nanos_string",
    "nanos_iso_datetime_string",
];
/// The scale that Confluent's source gives a `numeric` that has none.
const UNKNOWN_SCALE: i32 = 127;
/// An INT64 holds every number of this many digits.
const INT64_DIGITS: i32 = 18;

/// The settings that map SQL types to Connect's schemas and values.
pub(super) struct Mapping {
    numeric: NumericMapping,
    timestamp: Granularity,
    zone: Zone,
    has_logical_types: bool,
}

/// The JDBC source's `numeric.mapping` setting, which decides whether `NUMERIC` columns are read as
/// decimals or as integer or floating-point types.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NumericMapping {
    None,
    PrecisionOnly,
    BestFit,
    EagerDouble,
}

/// The value of `timestamp.granularity`, which selects how timestamps are represented: as Connect's
/// logical type, a long, a numeric string or an ISO string. The last three variants hold the number
/// of fractional digits, 6 or 9.
#[derive(Clone, Copy)]
enum Granularity {
    Logical,
    Long(u32),
    String(u32),
    Iso(u32),
}

impl Mapping {
    /// Reads the settings that map SQL column types to Connect types, such as `numeric.mapping` and
    /// `timestamp.granularity`.
    pub(super) fn new(config: &Config, zone: Zone) -> Self {
        let numeric = match config.optional("numeric.mapping") {
            Some("precision_only") => NumericMapping::PrecisionOnly,
            Some("best_fit") => NumericMapping::BestFit,
            Some("best_fit_eager_double") => NumericMapping::EagerDouble,
            None if config.boolean("numeric.precision.mapping") => NumericMapping::PrecisionOnly,
            _ => NumericMapping::None,
        };
        let (unit, form) = config
            .string("timestamp.granularity")
            .split_once('_')
            .unwrap_or_default();
        let digits = if unit == "nanos" { 9 } else { 6 };
        let timestamp = match form {
            "long" => Granularity::Long(digits),
            "string" => Granularity::String(digits),
            "iso_datetime_string" => Granularity::Iso(digits),
            _ => Granularity::Logical,
        };

        Self {
            numeric,
            timestamp,
            zone,
            has_logical_types: config.boolean("ottla.logical.types"),
        }
    }

    /// The type that a column is read as, after `numeric.mapping`.
    pub(super) fn mapped_type(&self, kind: SqlType) -> SqlType {
        let size = match kind {
            SqlType::Numeric(size) => size,
            SqlType::Money(_) | SqlType::Bit if !self.has_logical_types => return SqlType::Text,
            _ => return kind,
        };
        let (precision, scale) = size.unwrap_or((i32::MAX, UNKNOWN_SCALE));
        let is_integer = if self.numeric == NumericMapping::PrecisionOnly {
            scale == 0
        } else {
            scale <= 0
        };

        match (self.numeric, precision.saturating_sub(scale.min(0))) {
            (NumericMapping::None, _) => kind,
            (_, ..=2) if is_integer => SqlType::Int8,
            (_, ..=4) if is_integer => SqlType::Int16,
            (_, ..=9) if is_integer => SqlType::Int32,
            (_, ..=INT64_DIGITS) if is_integer => SqlType::Int64,
            (NumericMapping::BestFit, ..=INT64_DIGITS) | (NumericMapping::EagerDouble, _)
                if scale > 0 =>
            {
                SqlType::Float64
            }
            _ => kind,
        }
    }

    /// Returns the Connect schema for a column of this SQL type.
    pub(super) fn schema(&self, kind: SqlType) -> Schema {
        match (kind, self.timestamp) {
            (SqlType::Boolean | SqlType::Bit, _) => Schema::boolean(),
            (SqlType::Int8, _) => Schema::int8(),
            (SqlType::Int16, _) => Schema::int16(),
            (SqlType::Int32, _) => Schema::int32(),
            (SqlType::Int64, _) | (SqlType::Timestamp, Granularity::Long(_)) => Schema::int64(),
            (SqlType::Float32, _) => Schema::float32(),
            (SqlType::Float64 | SqlType::Money(_), _) => Schema::float64(),
            (SqlType::Numeric(None), _) => Schema::decimal(UNKNOWN_SCALE),
            (
                SqlType::Numeric(Some((precision, scale))) | SqlType::Decimal(precision, scale),
                _,
            ) => Schema::decimal(scale).with_parameter(Schema::PRECISION, precision.to_string()),
            (SqlType::Bytes, _) => Schema::bytes(),
            (SqlType::Date, _) => Schema::date(),
            (SqlType::Time, _) => Schema::time(),
            (SqlType::Timestamp, Granularity::Logical) => Schema::timestamp(),
            (SqlType::Text | SqlType::Timestamp, _) => Schema::string(),
        }
    }

    /// Converts a cell of a query result to a Connect value. Returns `None` if the cell is not a
    /// valid value of the SQL type `kind`.
    pub(super) fn value(&self, kind: SqlType, cell: &Cell<'_>) -> Option<Value> {
        // SQLite computes with floats, whatever scale a column declares.
        let scaled = |scale: i32| {
            Some(
                decimal::parse(&cell.text()?)
                    .ok()?
                    .with_scale_round(scale.into(), RoundingMode::HalfUp),
            )
        };
        Some(match (kind, cell) {
            (_, Cell::Null) => Value::Null,
            (SqlType::Boolean | SqlType::Bit, _) => cell
                .integer()
                .map(|number| number != 0)
                .or_else(|| cell.text()?.parse().ok())?
                .into(),
            (SqlType::Int8, _) => Value::Int8(cell.integer()?.try_into().ok()?),
            (SqlType::Int16, _) => Value::Int16(cell.integer()?.try_into().ok()?),
            (SqlType::Int32, _) => Value::Int32(cell.integer()?.try_into().ok()?),
            (SqlType::Int64, _) => Value::Int64(cell.integer()?),
            (SqlType::Float32, Cell::Float(number)) => Value::Float32(*number as f32),
            (SqlType::Float32, _) => Value::Float32(cell.text()?.parse().ok()?),
            (SqlType::Float64, Cell::Float(number)) => Value::Float64(*number),
            (SqlType::Float64, _) => Value::Float64(cell.text()?.parse().ok()?),
            (SqlType::Money(digits), _) => {
                let exact = parse_money(&cell.text()?, digits);
                Value::Float64(exact.parse().ok().filter(|near: &f64| {
                    decimal::parse(&near.to_string()).ok() == decimal::parse(&exact).ok()
                })?)
            }
            (SqlType::Numeric(None), _) => scaled(UNKNOWN_SCALE)?.into(),
            (SqlType::Numeric(Some((_, scale))) | SqlType::Decimal(_, scale), _) => {
                scaled(scale)?.into()
            }
            (SqlType::Text, _) => (*cell.text()?).into(),
            (SqlType::Bytes, Cell::Bytes(bytes)) => bytes.to_vec().into(),
            (SqlType::Bytes, _) => cell.text()?.as_bytes().to_vec().into(),
            (SqlType::Date, Cell::Text(text)) if text.ends_with("infinity") => {
                Value::Date(infinite_days(text)?)
            }
            (SqlType::Timestamp, Cell::Text(text))
                if text.ends_with("infinity") && matches!(self.timestamp, Granularity::Logical) =>
            {
                Value::Timestamp(infinite_millis(text)?)
            }
            (SqlType::Date, _) => Value::Date(
                epoch_micros(cell, &Zone::UTC)?
                    .div_euclid(DAY)
                    .try_into()
                    .ok()?,
            ),
            (SqlType::Time, Cell::Integer(millis)) => {
                Value::Time(millis.rem_euclid(DAY / 1000) as i32)
            }
            (SqlType::Time, _) => {
                let time =
                    ParsedTime::parse_time(&cell.text()?).filter(|time| time.local <= DAY)?;
                Value::Time(
                    (time
                        .offset
                        .map_or(time.local, |offset| (time.local - offset).rem_euclid(DAY))
                        / 1000) as i32,
                )
            }
            (SqlType::Timestamp, _) => self.timestamp(epoch_micros(cell, &self.zone)?)?,
        })
    }

    /// Returns whether converting this time or timestamp would drop non-zero digits beyond
    /// milliseconds.
    pub(super) fn loses_precision(&self, kind: SqlType, cell: &Cell<'_>) -> bool {
        let is_coarse = matches!(
            (kind, self.timestamp),
            (SqlType::Time, _) | (SqlType::Timestamp, Granularity::Logical)
        );
        if !is_coarse {
            return false;
        }
        let Cell::Text(text) = cell else { return false };

        let fraction = text.split_once('.').map_or("", |(_, rest)| rest);
        let mut below_millis = fraction.bytes().take_while(u8::is_ascii_digit).skip(3);
        below_millis.any(|digit| digit != b'0')
    }

    /// Converts microseconds since 1970 to the representation that `timestamp.granularity` selects.
    /// Returns `None` on overflow.
    fn timestamp(&self, micros: i64) -> Option<Value> {
        let finer = |digits| i128::from(micros) * 10_i128.pow(digits) / i128::from(SECOND);
        Some(match self.timestamp {
            Granularity::Logical => Value::Timestamp(micros.div_euclid(1000)),
            Granularity::Long(digits) => Value::Int64(finer(digits).try_into().ok()?),
            Granularity::String(digits) => finer(digits).to_string().into(),
            Granularity::Iso(digits) => {
                let local = calendar::iso_timestamp(
                    micros.checked_add(calendar::offset_at(&self.zone, micros))?,
                    6,
                );
                [
                    local.trim_end_matches('Z'),
                    if digits == 9 { "000" } else { "" },
                ]
                .concat()
                .into()
            }
        })
    }
}

/// Converts a timestamp cell to microseconds since the Unix epoch. An integer is read as
/// milliseconds, as stored in SQLite. Text without a UTC offset is read in `zone`.
pub(super) fn epoch_micros(cell: &Cell<'_>, zone: &Zone) -> Option<i64> {
    match cell {
        Cell::Integer(millis) => millis.checked_mul(1000),
        _ => Some(ParsedTime::parse_timestamp(&cell.text()?)?.instant(zone)),
    }
}
