//! The current rows of a captured table as JSON, for a comparison with its source.

use std::sync::Arc;

use arrow_array::cast::AsArray as _;
use arrow_array::types::{
    Date32Type, Decimal128Type, Float32Type, Float64Type, Int32Type, Int64Type,
    TimestampMicrosecondType,
};
use arrow_array::{Array, RecordBatch};
use arrow_schema::DataType;
use futures_util::TryStreamExt as _;
use iceberg::arrow::schema_to_arrow_schema;
use ottla_formats::json::{Json, Object};
use ottla_formats::topic::{Exact, to_json};
use ottla_formats::{BigDecimal, Value};
use tokio::sync::mpsc::Sender;

use super::LatestRows;
use crate::columns::{KAFKA, REST};
use crate::error::Result;
use crate::table::Table;
use crate::table::reading::conform_batch;

impl Table {
    /// Streams the table's live rows to `lines` as JSON, one row per line, until done or the
    /// receiver is dropped. Values that did not fit their column's type, and were stored in
    /// `_rest`, appear under their original column again.
    pub(crate) async fn send_rows(&self, lines: &Sender<Result<String>>) -> Result {
        let schema = schema_to_arrow_schema(self.metadata().current_schema())?;
        let own = (0..schema.fields().len())
            .filter(|index| !schema.field(*index).name().starts_with(KAFKA));
        let schema = Arc::new(schema.project(&Vec::from_iter(own))?);
        let mut latest = LatestRows::new(self);
        latest.read_files(self).await?;

        for file in latest.files.values() {
            let reader = self.reader(&file.url, file.bytes, &schema).await?;
            let mut batches = reader.with_row_selection(file.live_rows()).build()?;
            while let Some(batch) = batches.try_next().await? {
                let batch = conform_batch(batch, &schema)?;
                if lines
                    .send(Ok((0..batch.num_rows())
                        .map(|row| json_line(&batch, row))
                        .collect()))
                    .await
                    .is_err()
                {
                    return Ok(());
                }
            }
        }
        Ok(())
    }
}

/// Formats a row as a line of JSON. The `_rest` column, which holds the values that fit no other
/// column, is merged into the top-level object.
fn json_line(batch: &RecordBatch, row: usize) -> String {
    let mut object = Object::new();
    let mut rest = None;
    for (field, column) in batch.schema_ref().fields().iter().zip(batch.columns()) {
        match cell_value(column, row) {
            value if field.name() == REST => {
                rest = value.as_str().and_then(|text| Json::parse(text).ok());
            }
            value => {
                let json = Json::parse(to_json(None, &value)).unwrap_or_default();
                object.insert(field.name().clone(), json);
            }
        }
    }

    if let Some(Json::Object(rest)) = rest {
        object.extend(rest);
    }
    format!("{}\n", Json::Object(object))
}

/// Converts the cell at `row` of an Arrow column to a Connect value. An unsupported column type
/// gives null.
pub(in crate::table) fn cell_value(column: &dyn Array, row: usize) -> Value {
    match column.data_type() {
        _ if column.is_null(row) => Value::Null,
        DataType::Boolean => column.as_boolean().value(row).into(),
        DataType::Int32 => Value::Int32(column.as_primitive::<Int32Type>().value(row)),
        DataType::Int64 => Value::Int64(column.as_primitive::<Int64Type>().value(row)),
        DataType::Float32 => Value::Float32(column.as_primitive::<Float32Type>().value(row)),
        DataType::Float64 => Value::Float64(column.as_primitive::<Float64Type>().value(row)),
        DataType::Decimal128(_, scale) => BigDecimal::new(
            column.as_primitive::<Decimal128Type>().value(row).into(),
            (*scale).into(),
        )
        .into(),
        DataType::Date32 => Exact::Date {
            days: column.as_primitive::<Date32Type>().value(row),
        }
        .into_plain(),
        DataType::Timestamp(_, zone) => {
            let us = column
                .as_primitive_opt::<TimestampMicrosecondType>()
                .map(|array| i128::from(array.value(row)));
            us.map_or(Value::Null, |us| {
                Exact::Timestamp {
                    ns: us * 1_000,
                    is_local: zone.is_none(),
                }
                .into_plain()
            })
        }
        DataType::Utf8 => column.as_string::<i32>().value(row).into(),
        DataType::LargeBinary => column.as_binary::<i64>().value(row).to_vec().into(),
        DataType::List(_) => {
            let elements = column.as_list::<i32>().value(row);
            Value::Array(
                (0..elements.len())
                    .map(|index| cell_value(&elements, index))
                    .collect(),
            )
        }
        // Another engine has added the column.
        _ => Value::Null,
    }
}
