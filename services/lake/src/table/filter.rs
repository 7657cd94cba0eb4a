//! [`RowFilter`]: a condition in SQL, applied to the rows of data files.

use std::sync::Arc;

use arrow_array::cast::AsArray as _;
use arrow_array::types::{Date32Type, Float32Type, TimestampMicrosecondType};
use arrow_array::{Array, BooleanArray, RecordBatch};
use arrow_schema::{DataType, Field, Schema, SchemaRef, TimeUnit};
use ottla_sql::{Condition, FromMicros, Type, Value};

use super::latest::cell_value;
use crate::error::{Error, Result};

/// A condition, with the columns of a table that it reads.
pub(super) struct RowFilter {
    condition: Condition,
    /// The columns that it reads.
    pub(super) schema: SchemaRef,
    /// The columns that it could read.
    columns: Vec<(String, Type)>,
}

impl RowFilter {
    /// Compiles `text` for a table with this schema. `NOW()` is `now_ms`.
    pub(super) fn new(text: &str, table: &Schema, now_ms: i64) -> Result<Self> {
        let typed = table.fields().iter().filter_map(|field| {
            let column = (field.name().clone(), sql_type(field.data_type())?);
            Some((Arc::clone(field), column))
        });
        let (fields, columns): (Vec<_>, Vec<_>) = typed.unzip();
        let condition = Condition::new(text, &columns, now_ms).map_err(invalid)?;

        let read = (0..fields.len()).filter(|at| condition.reads(*at));
        let read = Vec::from_iter(read.map(|at| Arc::clone(&fields[at])));
        if read.is_empty() {
            return Err(invalid(
                "it names no column. `remove --purge` deletes a whole table",
            ));
        }
        Ok(Self {
            condition,
            schema: Arc::new(Schema::new(read)),
            columns,
        })
    }

    /// Tells for each row whether the condition is not TRUE. `batch` has the columns of `schema`.
    pub(super) fn others(&mut self, batch: &RecordBatch) -> Result<BooleanArray> {
        let named = |(name, _): &(String, Type)| batch.column_by_name(name);
        let columns = Vec::from_iter(self.columns.iter().map(named));
        let is_other = |row| {
            let cell =
                |at: usize, time| columns[at].map_or(Value::Null, |it| sql_value(it, row, time));
            Ok(Some(!self.condition.holds(cell).map_err(invalid)?))
        };
        (0..batch.num_rows()).map(is_other).collect()
    }
}

fn invalid(cause: impl std::fmt::Display) -> Error {
    Error::Table(format!("the condition: {cause}"))
}

/// Returns `None` for a type that only another engine can have added.
fn sql_type(kind: &DataType) -> Option<Type> {
    Some(match kind {
        DataType::Boolean => Type::Boolean,
        DataType::Int32 => Type::Integer,
        DataType::Int64 => Type::BigInt,
        DataType::Float32 | DataType::Float64 => Type::Double,
        DataType::Decimal128(precision, scale) => {
            Type::decimal((*precision).into(), (*scale).into()).ok()?
        }
        DataType::Date32 => Type::Date,
        DataType::Timestamp(TimeUnit::Microsecond, _) => Type::Timestamp,
        DataType::Utf8 => Type::String,
        DataType::LargeBinary => Type::Bytes,
        DataType::List(element) => Type::Array(sql_type(element.data_type())?.into()),
        DataType::Map(entries, _) => match sql_type(entries.data_type())? {
            Type::Struct(pair) => Type::Map(pair[0].1.clone().into(), pair[1].1.clone().into()),
            _ => return None,
        },
        DataType::Struct(members) => {
            let member = |it: &Arc<Field>| Some((it.name().clone(), sql_type(it.data_type())?));
            Type::Struct(members.iter().map(member).collect::<Option<_>>()?)
        }
        _ => return None,
    })
}

/// Converts a cell to a value of its [`sql_type`].
fn sql_value(column: &dyn Array, row: usize, time: FromMicros) -> Value {
    let all =
        |array: &dyn Array| Vec::from_iter((0..array.len()).map(|at| sql_value(array, at, time)));
    match column.data_type() {
        _ if column.is_null(row) => Value::Null,
        DataType::Float32 => Value::Float64(column.as_primitive::<Float32Type>().value(row).into()),
        DataType::Date32 => Value::Date(column.as_primitive::<Date32Type>().value(row)),
        DataType::Timestamp(..) => {
            time(column.as_primitive::<TimestampMicrosecondType>().value(row))
        }
        DataType::List(_) => Value::Array(all(&column.as_list::<i32>().value(row))),
        DataType::Map(..) => {
            let entries = column.as_map().value(row);
            let [keys, values] = [0, 1].map(|at| all(entries.column(at)));
            Value::Map(keys.into_iter().zip(values).collect())
        }
        DataType::Struct(_) => {
            let members = column.as_struct().columns().iter();
            Value::Struct(members.map(|member| sql_value(member, row, time)).collect())
        }
        _ => cell_value(column, row),
    }
}
