//! Gives a schema to JSON that has none, and makes a row of a plain string.

use std::borrow::Cow;

use ottla_connect_api::SinkRecord;
use ottla_formats::{Schema, SchemaAndValue, Type, Value};

use crate::jdbc::dialect::JSON_NUMBER;

/// Names the schema of a struct that was an object, and of a field whose values have no schema.
pub(super) const INFERRED: &str = "ottla.Inferred";
/// Names the schema of a null, which says nothing of its column's type.
pub(super) const JSON_NULL: &str = "ottla.JsonNull";

/// Prepares records for writing as rows: infers schemas for keys and values that have none, and
/// wraps a string value in a struct whose only field is `column`.
pub(super) fn prepare_records<'a>(
    records: &'a [SinkRecord],
    column: &str,
) -> Cow<'a, [SinkRecord]> {
    let lacks_schema = |data: &SchemaAndValue| data.schema.is_none() && !data.value.is_null();
    let is_string = |data: &SchemaAndValue| data.schema.is_some() && data.value.as_str().is_some();
    let mut records = Cow::Borrowed(records);
    if records.iter().any(|record| {
        lacks_schema(&record.key) || lacks_schema(&record.value) || is_string(&record.value)
    }) {
        for SinkRecord { record, .. } in records.to_mut() {
            if is_string(&record.value) {
                record.value = SchemaAndValue::new(
                    Schema::structure([(column, Schema::string())]),
                    Value::Struct(vec![record.value.value.clone()]),
                );
            }
            [&mut record.key, &mut record.value]
                .into_iter()
                .filter(|data| lacks_schema(data))
                .for_each(infer);
        }
    }
    records
}

/// Infers a schema from the value, turning a map with string keys into a struct.
fn infer(data: &mut SchemaAndValue) {
    let Value::Map(entries) = &mut data.value else {
        return data.schema = Some(schema_of(&data.value));
    };
    let fields = entries
        .iter()
        .map(|(name, value)| Some((name.as_str()?, schema_of(value))));
    if let Some(schema) = fields.collect::<Option<Vec<_>>>().map(Schema::structure) {
        *data = SchemaAndValue::new(
            schema.with_name(INFERRED),
            Value::Struct(entries.drain(..).map(|(_, value)| value).collect()),
        );
    }
}

/// Infers an optional schema for a schemaless value. An array, map or struct gets a struct schema
/// without fields.
fn schema_of(value: &Value) -> Schema {
    let schema = match value {
        Value::Null => Schema::string().with_name(JSON_NULL),
        Value::Boolean(_) => Schema::boolean(),
        Value::Int8(_) | Value::Int16(_) | Value::Int32(_) | Value::Int64(_) => {
            Schema::int64().with_name(JSON_NUMBER)
        }
        Value::Float32(_) | Value::Float64(_) => Schema::float64(),
        Value::String(_) => Schema::string(),
        Value::Bytes(_) => Schema::bytes(),
        Value::Decimal(number) => Schema::decimal(number.fractional_digit_count() as i32),
        Value::Date(_) => Schema::date(),
        Value::Time(_) => Schema::time(),
        Value::Timestamp(_) => Schema::timestamp(),
        Value::Array(_) | Value::Map(_) | Value::Struct(_) => {
            Schema::of(Type::Struct).with_name(INFERRED)
        }
    };
    schema.optional()
}
