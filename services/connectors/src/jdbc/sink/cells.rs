//! Connect's values as parameters.

use ottla_connect_api::Error;
use ottla_formats::json::{Json, Mapping};
use ottla_formats::time_pattern::Zone;
use ottla_formats::topic::to_json;
use ottla_formats::{Schema, Value, decimal, java};

use super::layout::Column;
use super::structs::INFERRED;
use crate::calendar::{self, DAY, ParsedTime};
use crate::capture::VARIABLE_SCALE_DECIMAL;
use crate::jdbc::dialect::JSON;
use crate::jdbc::driver::{Cell, TableColumn, TypeCategory};
use crate::jdbc::{Database, Dialect};

/// Converts a Connect value to an SQL parameter for its column, or returns `None` if the column
/// cannot hold it.
pub(super) fn from_value<'a>(
    value: &'a Value,
    column: &Column,
    database: &Database,
) -> Option<Cell<'a>> {
    let Column { schema, target, .. } = column;
    match value {
        Value::Array(elements)
            if target.kind == TypeCategory::Vector || target.type_name.ends_with("[]") =>
        {
            array(elements, column, database)
        }
        Value::Map(_) | Value::Struct(_)
            if matches!(target.kind, TypeCategory::Hstore | TypeCategory::Point) =>
        {
            element(value, schema, target.kind, database)
        }
        Value::Array(_) | Value::Map(_) | Value::Struct(_)
            if schema.name() != Some(VARIABLE_SCALE_DECIMAL) =>
        {
            let mapping = Mapping::default()
                .numeric_decimals(true)
                .replace_null_with_default(false);
            let json = mapping
                .encode(
                    Some(schema).filter(|schema| schema.name() != Some(INFERRED)),
                    value,
                )
                .ok()?;
            Some(Cell::Text(String::from_utf8(json).ok()?.into()))
        }
        // The source reads MySQL's `YEAR` as its first day, as Connector/J does.
        Value::Date(_) if target.base_type() == "year" => {
            let date = element(value, schema, target.kind, database)?;
            let year = date.text()?.strip_suffix("-01-01")?.parse().ok()?;
            Some(Cell::Integer(year))
        }
        _ => element(value, schema, target.kind, database),
    }
}

/// Converts a single value to a parameter for a column of this kind; `None` if the column cannot
/// hold it.
fn element<'a>(
    value: &'a Value,
    schema: &Schema,
    kind: TypeCategory,
    database: &Database,
) -> Option<Cell<'a>> {
    if let TypeCategory::Instant(_) = kind
        && let Some(micros) = instant(value)
    {
        return Some(Cell::Integer(micros));
    }

    let zone = &database.zone;
    if let Some(cell) = kind
        .is_temporal()
        .then(|| debezium_temporal(value, schema, database.dialect, zone))
        .flatten()
    {
        return Some(cell);
    }

    if let Some(text) = hstore(value, schema, kind).or_else(|| point(value, schema, kind)) {
        return Some(Cell::Text(text.into()));
    }
    match (scalar(value, schema, database.dialect, zone)?, kind, value) {
        // The server would read 120000 as 12:00:00.
        (Cell::Integer(_) | Cell::Float(_), ..)
            if kind.is_temporal() && database.dialect != Dialect::Sqlite =>
        {
            None
        }
        (Cell::Text(text), TypeCategory::Exact(0), Value::Decimal(_) | Value::Struct(_))
            if text.contains('.') =>
        {
            Some(Cell::Text(
                text.trim_end_matches('0')
                    .trim_end_matches('.')
                    .to_owned()
                    .into(),
            ))
        }
        // A column without a zone would ignore the offset.
        (_, TypeCategory::Clock(_), Value::String(text))
            if schema.name().is_none()
                && database.dialect != Dialect::Sqlite
                && let Some(
                    time @ ParsedTime {
                        offset: Some(_), ..
                    },
                ) = ParsedTime::parse_timestamp(text) =>
        {
            Some(database.dialect.timestamp(time.instant(zone), zone))
        }
        (_, TypeCategory::Bits | TypeCategory::VaryingBits, Value::Boolean(flag)) => {
            Some(Cell::Integer((*flag).into()))
        }
        // Debezium has the lowest byte first.
        (Cell::Bytes(bytes), TypeCategory::Bits | TypeCategory::VaryingBits, _)
            if schema.name() == Some("io.debezium.data.Bits") =>
        {
            if database.dialect == Dialect::MySql {
                return Some(Cell::Bytes(bytes.iter().rev().copied().collect()));
            }

            let digits: String = bytes
                .iter()
                .rev()
                .map(|byte| format!("{byte:08b}"))
                .collect();

            // The field has the greatest length of a varying value, and not its own.
            let length: u16 = if kind == TypeCategory::Bits {
                schema.parameter("length")?.parse().ok()?
            } else {
                0
            };
            Some(Cell::Text(
                format!(
                    "{:0>1$}",
                    digits.trim_start_matches('0'),
                    usize::from(length)
                )
                .into(),
            ))
        }
        (cell, ..) => Some(cell),
    }
}

/// Formats a map, or Debezium's JSON string, as the text of a PostgreSQL `hstore`. Returns `None`
/// for any other value or column type.
fn hstore(value: &Value, schema: &Schema, kind: TypeCategory) -> Option<String> {
    let json = match value {
        _ if kind != TypeCategory::Hstore => return None,
        Value::String(text) if schema.name() == Some(JSON) => Json::parse(&**text),
        Value::Map(_) => Json::parse(to_json(Some(schema), value)),
        _ => return None,
    };
    let pair = |(key, value): (&String, &Json)| {
        let value = if value.is_null() {
            "NULL".to_owned()
        } else {
            quoted(value.as_str()?)
        };
        Some(format!("{}=>{value}", quoted(key)))
    };
    Some(
        json.ok()?
            .as_object()?
            .iter()
            .map(pair)
            .collect::<Option<Vec<_>>>()?
            .join(","),
    )
}

/// Formats a struct's `x` and `y` as a PostgreSQL `point`; `None` for any other value or column
/// type.
fn point(value: &Value, schema: &Schema, kind: TypeCategory) -> Option<String> {
    let (TypeCategory::Point, Value::Struct(parts)) = (kind, value) else {
        return None;
    };
    let [x, y] = ["x", "y"].map(|name| parts.get(schema.field(name)?.index())?.as_f64());
    Some(format!("({},{})", x?, y?))
}

/// Quotes and escapes text as an element of a PostgreSQL array or `hstore`.
pub(super) fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}

/// Returns the microseconds since 1970 of a timestamp, or of text with a UTC offset. In this form
/// an instant is written to MySQL's `TIMESTAMP`, which takes no other number.
fn instant(value: &Value) -> Option<i64> {
    if let Value::Timestamp(millis) = value {
        return Some(millis.saturating_mul(1000));
    }
    let time = ParsedTime::parse_timestamp(value.as_str()?)?;
    time.offset.map(|_| time.instant(&Zone::UTC))
}

/// Converts the value of a key to the kind of its MySQL column. The server compares a number with
/// text as floats, so that 7 would find `'007'`, and `'x'` the number 0. Returns `None` if no row
/// can have the key.
pub(super) fn to_mysql_key<'a>(cell: Cell<'a>, column: &TableColumn) -> Option<Cell<'a>> {
    let is_number = column.base_type() == "year"
        || matches!(
            column.kind,
            TypeCategory::Exact(_) | TypeCategory::Float32 | TypeCategory::Float64
        );
    let is_string = ["char", "text", "binary", "blob"]
        .iter()
        .any(|end| column.base_type().ends_with(end));

    match &cell {
        Cell::Integer(_) | Cell::Float(_) if is_string => {
            Some(Cell::Text(cell.text()?.into_owned().into()))
        }
        Cell::Text(_) | Cell::Bytes(_) if is_number => {
            let is_number = decimal::parse(cell.text()?.trim()).is_ok();
            is_number.then_some(cell)
        }
        // In a condition, MySQL ignores words after a date.
        Cell::Text(text) if column.kind.is_temporal() => {
            let is_word = |letter: char| letter.is_alphabetic() && !['T', 'Z'].contains(&letter);
            (!text.contains(is_word)).then_some(cell)
        }
        Cell::Text(text) if column.kind == TypeCategory::Bits => bits(text.as_bytes()),
        Cell::Bytes(bytes) if column.kind == TypeCategory::Bits => bits(bytes),
        _ => Some(cell),
    }
}

/// Reads the bytes of a `BIT` value, highest first, as the number that MySQL compares.
fn bits(bytes: &[u8]) -> Option<Cell<'static>> {
    let append = |number: i64, byte: &u8| number.checked_mul(256)?.checked_add((*byte).into());
    bytes.iter().try_fold(0, append).map(Cell::Integer)
}

/// Tells whether the value has more characters than its `varchar` column.
pub(super) fn is_too_long(cell: &Cell<'_>, column: &TableColumn) -> bool {
    let length = column.varchar_length().zip(cell.text());
    length.is_some_and(|(length, text)| text.chars().count() > length)
}

/// Tells whether storing `value` in `column` would lose precision, which no database reports as an
/// error. `cell` is the value as converted for the database.
pub(super) fn would_be_rounded(value: &Value, cell: &Cell<'_>, column: &Column) -> bool {
    let fraction = |text: &str| {
        text.split_once('.').map_or(0, |(_, rest)| {
            rest.split(|letter: char| !letter.is_ascii_digit())
                .next()
                .unwrap_or(rest)
                .trim_end_matches('0')
                .len()
        })
    };
    let unit = || match column
        .schema
        .name()
        .and_then(|name| name.strip_prefix("io.debezium.time."))
    {
        Some("NanoTime" | "NanoTimestamp") => 9,
        Some("MicroTime" | "MicroTimestamp") => 6,
        _ => 0_u32,
    };

    match (column.target.kind, cell) {
        (kind, Cell::Text(text))
            if kind != TypeCategory::Other
                && column.target.type_name.ends_with("[]")
                && text.starts_with('{') =>
        {
            let mut elements = text.split(['{', '}', ',', '"']);
            elements
                .any(|element| would_be_rounded(&Value::Null, &Cell::Text(element.into()), column))
        }
        (TypeCategory::Exact(scale), _) if scale < 0 => cell.text().is_some_and(|text| {
            decimal::parse(&text).is_ok_and(|number| decimal::rescale(&number, scale).is_err())
        }),
        (TypeCategory::Float64, Cell::Text(text)) if let Ok(number) = text.parse::<i64>() => {
            number as f64 as i128 != i128::from(number)
                && (number as f64).to_string().parse::<i64>() != Ok(number)
        }
        (TypeCategory::Exact(_) | TypeCategory::Money(_), Cell::Integer(_)) | (_, Cell::Null) => {
            false
        }
        (TypeCategory::Money(_), _) if value.as_str().is_some() => false,
        (TypeCategory::Exact(scale), Cell::Text(text))
            if text.contains(['e', 'E'])
                && let Ok(number) = decimal::parse(text.trim()) =>
        {
            decimal::rescale(&number, scale).is_err()
        }
        (TypeCategory::Float64, Cell::Integer(number)) => {
            *number as f64 as i128 != i128::from(*number)
        }
        // Some programs print a double with 17 digits.
        (TypeCategory::Float64, Cell::Text(text)) => {
            decimal::parse(text).is_ok_and(|number| number.normalized().digits() > 17)
        }
        (TypeCategory::Exact(scale) | TypeCategory::Money(scale), _) => {
            cell.text().is_some_and(|text| {
                text.split(',')
                    .any(|element| fraction(element) as i64 > scale.max(0))
            })
        }
        (TypeCategory::Float32, _) => {
            cell.text()
                .and_then(|text| text.parse().ok())
                .is_some_and(|wide: f64| {
                    wide.is_finite()
                        && f64::from(wide as f32) != wide
                        && (wide as f32).to_string().parse() != Ok(wide)
                })
        }
        (TypeCategory::Date, Cell::Text(text)) => {
            ParsedTime::parse_timestamp(text).is_some_and(|time| time.local % DAY != 0)
        }
        (TypeCategory::Instant(digits), Cell::Integer(micros)) => {
            micros % 10_i64.pow(6 - digits) != 0
        }
        (TypeCategory::Clock(digits) | TypeCategory::Instant(digits), _) => match value.as_i64() {
            Some(number) if unit() > digits => {
                number % 10_i64.pow(unit() - digits) != 0 && ![i64::MIN, i64::MAX].contains(&number)
            }
            _ => cell
                .text()
                .is_some_and(|text| fraction(&text) > digits as usize),
        },
        _ => false,
    }
}

/// Returns whether a string such as `007` would lose its leading zeros because the column is
/// numeric.
pub(super) fn loses_zeros(value: &Value, column: &Column) -> bool {
    matches!(
        value.as_str().map(str::as_bytes),
        Some([b'0', b'0'..=b'9', ..])
    ) && (matches!(
        column.target.kind,
        TypeCategory::Exact(_) | TypeCategory::Float32 | TypeCategory::Float64
    ) || column.target.type_name == "numeric")
}

/// Builds the error for a value that the column cannot hold.
pub(super) fn unsupported_value_error(column: &Column) -> Error {
    let name = java::quoted(&column.name);
    let kind = column.schema.type_name();
    Error::record(format!(
        "The database cannot hold this value of the field {name}: a {kind}, as {}.",
        column.target.type_name
    ))
}

/// Converts a Connect value to a SQL statement parameter, regardless of its column's type. Returns
/// `None` if the value is not a scalar, or the database cannot represent it.
fn scalar<'a>(
    value: &'a Value,
    schema: &Schema,
    dialect: Dialect,
    zone: &Zone,
) -> Option<Cell<'a>> {
    let float = |number: f64| {
        (dialect == Dialect::Postgres
            || number.is_finite()
            || dialect == Dialect::Sqlite && !number.is_nan())
        .then_some(Cell::Float(number))
    };
    Some(match value {
        Value::Null => Cell::Null,
        Value::Boolean(flag) if dialect == Dialect::Postgres => {
            Cell::Text(if *flag { "true" } else { "false" }.into())
        }
        Value::Boolean(flag) => Cell::Integer((*flag).into()),
        Value::Int8(_) | Value::Int16(_) | Value::Int32(_) | Value::Int64(_) => {
            Cell::Integer(value.as_i64()?)
        }
        // Widened, 0.1 would become 0.10000000149011612.
        Value::Float32(number) => float(number.to_string().parse().ok()?)?,
        Value::Float64(number) => float(*number)?,
        Value::String(text) => Cell::Text((**text).into()),
        Value::Bytes(bytes) => Cell::Bytes((**bytes).into()),
        Value::Decimal(number) => Cell::Text(java::plain_decimal(number).into()),
        Value::Date(days) => dialect.date(*days),
        Value::Time(millis) => dialect.time(i64::from(*millis) * 1000),
        Value::Timestamp(millis) => dialect.timestamp(millis.saturating_mul(1000), zone),
        Value::Struct(parts) if schema.name() == Some(VARIABLE_SCALE_DECIMAL) => {
            let scale = parts.first()?.as_i64()?;
            let unscaled = parts.get(1)?.as_bytes()?;
            let number = decimal::from_bytes(unscaled, scale).ok()?;
            Cell::Text(java::plain_decimal(&number).into())
        }
        Value::Array(_) | Value::Map(_) | Value::Struct(_) => return None,
    })
}

/// Converts a value with an `io.debezium.time` schema, which to Connect is a plain number or
/// string, to a date, time or timestamp parameter. Returns `None` for other schemas.
fn debezium_temporal(
    value: &Value,
    schema: &Schema,
    dialect: Dialect,
    zone: &Zone,
) -> Option<Cell<'static>> {
    // Local timestamps are readings of the source's clock, so no time zone may shift them.
    let local = |micros| dialect.timestamp(micros, &Zone::UTC);
    Some(match schema.name()?.strip_prefix("io.debezium.time.")? {
        "Date" => dialect.date(value.as_i64()?.try_into().ok()?),
        "Time" => dialect.time(value.as_i64()?.checked_mul(1000)?),
        "MicroTime" => dialect.time(value.as_i64()?),
        "NanoTime" => dialect.time(value.as_i64()? / 1000),
        "Timestamp" => local(value.as_i64()?.saturating_mul(1000)),
        "MicroTimestamp" => local(value.as_i64()?),
        "NanoTimestamp" if [i64::MIN, i64::MAX].contains(&value.as_i64()?) => {
            local(value.as_i64()?)
        }
        "NanoTimestamp" => local(value.as_i64()?.div_euclid(1000)),
        // PostgreSQL would take the bare number for seconds.
        "MicroDuration" => {
            let micros = value.as_i64()?;
            Cell::Text(
                [
                    if micros < 0 { "-" } else { "" },
                    &calendar::iso_time(micros.checked_abs()?, 0),
                ]
                .concat()
                .into(),
            )
        }
        "ZonedTimestamp" => dialect.timestamp(
            ParsedTime::parse_timestamp(value.as_str()?)?.instant(&Zone::UTC),
            zone,
        ),
        _ => return None,
    })
}

/// Formats the elements as the text of a PostgreSQL array or vector. Returns `None` if one cannot
/// be converted.
fn array(elements: &[Value], column: &Column, database: &Database) -> Option<Cell<'static>> {
    let schema = column.schema.value_schema().unwrap_or(&column.schema);
    let kind = column.target.kind;
    let text = |value| {
        Some(match element(value, schema, kind, database)? {
            cell if kind == TypeCategory::Vector => cell.text()?.into_owned(),
            Cell::Null => "NULL".to_owned(),
            Cell::Bytes(bytes) => format!("\"\\\\x{}\"", hex::encode(bytes)),
            cell => quoted(&cell.text()?),
        })
    };
    let texts = elements.iter().map(text).collect::<Option<Vec<_>>>()?;
    let [open, close] = if kind == TypeCategory::Vector {
        ["[", "]"]
    } else {
        ["{", "}"]
    };
    Some(Cell::Text([open, &texts.join(","), close].concat().into()))
}
