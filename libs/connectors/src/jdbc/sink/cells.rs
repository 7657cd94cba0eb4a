//! Connect's values as parameters.

use ottla_connect_api::Error;
use ottla_schema::time_pattern::Zone;
use ottla_schema::{Schema, Value, decimal, java};

use super::layout::{Column, refusal};
use crate::calendar::{self, Reading};
use crate::capture::VARIABLE_SCALE_DECIMAL;
use crate::jdbc::driver::Cell;
use crate::jdbc::{Database, Dialect};

/// None if the database has no type for the value.
pub(super) fn of<'a>(value: &'a Value, column: &Column, database: &Database) -> Option<Cell<'a>> {
    let temporal = column.is_temporal.then(|| debezium_temporal(value, &column.schema, database)).flatten();
    temporal.or_else(|| match value {
        Value::Array(elements) if database.dialect == Dialect::Postgres => array(elements, column, database),
        _ => scalar(value, &column.schema, database),
    })
}

pub(super) fn unsupported(column: &Column) -> Error {
    let (name, kind) = (java::quoted(&column.name), column.schema.type_name());
    match (column.schema.name(), column.schema.kind().is_primitive()) {
        (_, true) => Error::record(format!("The database cannot hold this value of the field {name}.")),
        (Some(schema), _) if schema.ends_with(".Value") && column.name == "before" => refusal(
            "transforms",
            "The record is a change event. io.debezium.transforms.ExtractNewRecordState makes a row of it.",
        ),
        _ => refusal(
            "fields.whitelist",
            format!("The field {name} is a {kind}, for which the database has no type."),
        ),
    }
}

fn scalar<'a>(value: &'a Value, schema: &Schema, database: &Database) -> Option<Cell<'a>> {
    let dialect = database.dialect;
    let float =
        |number: f64| (dialect == Dialect::Postgres || !number.is_nan()).then_some(Cell::Float(number));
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
        Value::Timestamp(millis) => dialect.timestamp(millis.saturating_mul(1000), &database.zone),
        Value::Struct(parts) if schema.name() == Some(VARIABLE_SCALE_DECIMAL) => {
            let number = decimal::from_bytes(parts.get(1)?.as_bytes()?, parts.first()?.as_i64()?).ok()?;
            Cell::Text(java::plain_decimal(&number).into())
        }
        Value::Array(_) | Value::Map(_) | Value::Struct(_) => return None,
    })
}

/// Debezium's dates and times are plain numbers and strings to Connect.
fn debezium_temporal(value: &Value, schema: &Schema, database: &Database) -> Option<Cell<'static>> {
    let dialect = database.dialect;
    // These count what the source's clock showed, so no zone is to move them.
    let local = |micros| dialect.timestamp(micros, &Zone::UTC);
    Some(match schema.name()?.strip_prefix("io.debezium.time.")? {
        "Date" => dialect.date(value.as_i64()?.try_into().ok()?),
        "Time" => dialect.time(value.as_i64()?.checked_mul(1000)?),
        "MicroTime" => dialect.time(value.as_i64()?),
        "NanoTime" => dialect.time(value.as_i64()? / 1000),
        "Timestamp" => local(value.as_i64()?.saturating_mul(1000)),
        "MicroTimestamp" => local(value.as_i64()?),
        "NanoTimestamp" => local(value.as_i64()?.div_euclid(1000)),
        // PostgreSQL would take the bare number for seconds.
        "MicroDuration" => {
            let micros = value.as_i64()?;
            Cell::Text(
                [if micros < 0 { "-" } else { "" }, &calendar::iso_time(micros.checked_abs()?, 0)]
                    .concat()
                    .into(),
            )
        }
        "ZonedTimestamp" => {
            dialect.timestamp(Reading::of_timestamp(value.as_str()?)?.instant(&Zone::UTC), &database.zone)
        }
        _ => return None,
    })
}

/// The text of one of PostgreSQL's arrays.
fn array(elements: &[Value], column: &Column, database: &Database) -> Option<Cell<'static>> {
    let schema = column.schema.value_schema()?;
    let text = |element| {
        let temporal = column.is_temporal.then(|| debezium_temporal(element, schema, database)).flatten();
        Some(match temporal.or_else(|| scalar(element, schema, database))? {
            Cell::Null => "NULL".to_owned(),
            Cell::Bytes(bytes) => format!("\"\\\\x{}\"", hex::encode(bytes)),
            cell => format!("\"{}\"", cell.text()?.replace('\\', "\\\\").replace('"', "\\\"")),
        })
    };
    let texts = elements.iter().map(text).collect::<Option<Vec<_>>>()?;
    Some(Cell::Text(format!("{{{}}}", texts.join(",")).into()))
}
