//! Connect's values as a Parquet file.

use std::sync::Arc;

use arrow_array::{
    ArrayRef, BinaryArray, BooleanArray, Date32Array, Decimal128Array, Float32Array, Float64Array,
    Int32Array, Int64Array, ListArray, MapArray, RecordBatch, StringArray, StructArray,
    Time32MillisecondArray, Time64MicrosecondArray, TimestampMicrosecondArray,
    TimestampMillisecondArray, TimestampNanosecondArray,
};
use arrow_buffer::{NullBuffer, OffsetBuffer};
use arrow_schema::{ArrowError, Field, FieldRef};
use ottla_connect_api::{Error, Result};
use ottla_formats::{Logical, Schema, SchemaAndValue, Type, Value, decimal, java};
use parquet::arrow::ArrowWriter;
use parquet::basic::Compression;
use parquet::file::properties::WriterProperties;

/// Values are encoded once they take this much memory.
const ROWS_BYTES_MAX: usize = 1 << 20;
const ROW_GROUP_BYTES_MAX: usize = 32 << 20;
/// The maximum decimal precision of Spark and most other readers. Wider decimals become strings.
const DIGITS_MAX: u8 = 38;

/// A Parquet file being written in memory from Connect values of one schema.
pub(super) struct File {
    writer: ArrowWriter<Vec<u8>>,
    schema: Schema,
    rows: Vec<Value>,
    rows_bytes: usize,
}

impl File {
    /// Starts a Parquet file in memory for values of `schema`, or for optional strings if there is
    /// no schema.
    pub(super) fn new(schema: Option<&Schema>, compression: Compression) -> Result<Self> {
        let schema = schema
            .cloned()
            .unwrap_or_else(|| Schema::string().optional());
        let columns = batch(&schema, &[]).map_err(Error::record)?.schema();
        let properties = WriterProperties::builder()
            .set_compression(compression)
            .build();
        let writer =
            ArrowWriter::try_new(Vec::new(), columns, Some(properties)).map_err(Error::record)?;
        Ok(Self {
            writer,
            schema,
            rows: Vec::new(),
            rows_bytes: 0,
        })
    }

    /// Appends a row, which must have passed [`check_storable`].
    pub(super) fn append(&mut self, value: &Value) -> Result<()> {
        self.rows.push(value.clone());
        self.rows_bytes += value.weight();
        if self.rows_bytes >= ROWS_BYTES_MAX {
            self.encode()
        } else {
            Ok(())
        }
    }

    /// Passes the buffered rows to the Parquet writer, and ends the row group if it is full.
    fn encode(&mut self) -> Result<()> {
        let batch = batch(&self.schema, &Vec::from_iter(&self.rows)).map_err(Error::failed)?;
        (self.rows, self.rows_bytes) = Default::default();
        self.writer.write(&batch).map_err(Error::failed)?;
        if self.writer.in_progress_size() >= ROW_GROUP_BYTES_MAX {
            self.writer.flush().map_err(Error::failed)?;
        }
        Ok(())
    }

    /// Returns the buffer of Parquet bytes encoded so far. The caller may drain the buffer, since
    /// the Parquet writer tracks its file position separately.
    pub(super) fn ready(&mut self) -> &mut Vec<u8> {
        self.writer.inner_mut()
    }

    /// Estimates the size of the rows that are not yet in a finished row group.
    pub(super) fn in_progress_bytes(&self) -> usize {
        self.rows_bytes + self.writer.in_progress_size()
    }

    /// Encodes the remaining rows and returns the bytes of the complete Parquet file.
    pub(super) fn finish(mut self) -> Result<Vec<u8>> {
        self.encode()?;
        self.writer.into_inner().map_err(Error::failed)
    }
}

/// Checks that Parquet can store a value exactly. Fails for a non-null value without a schema, a
/// decimal with too many digits, or a map with a null key.
pub(super) fn check_storable(SchemaAndValue { schema, value }: &SchemaAndValue) -> Result<()> {
    match schema {
        None if value.is_null() => Ok(()),
        None => Err(Error::setting(
            "value.converter",
            "Parquet needs records with a schema.",
        )),
        Some(schema) if fits(schema, value) => Ok(()),
        Some(_) => Err(Error::record(
            "Parquet cannot hold the record: a decimal has too many digits, or a map has a null key.",
        )),
    }
}

/// Returns whether Parquet can hold the value: its decimals fit their precision and scale, and no
/// map key is null.
fn fits(schema: &Schema, value: &Value) -> bool {
    let inner = |schema: Option<&Schema>, value| schema.is_some_and(|schema| fits(schema, value));
    match value {
        Value::Decimal(_) => decimal_size(schema)
            .is_none_or(|(digits, scale)| unscaled(value, digits, scale).is_some()),
        Value::Array(items) => items.iter().all(|item| inner(schema.value_schema(), item)),
        Value::Map(entries) => entries.iter().all(|(key, value)| {
            !key.is_null() && inner(schema.key_schema(), key) && inner(schema.value_schema(), value)
        }),
        Value::Struct(values) => schema
            .fields()
            .iter()
            .zip(values)
            .all(|(field, value)| fits(field.schema(), value)),
        _ => true,
    }
}

/// Returns a decimal's precision and scale; `None` if they do not suit a 128-bit decimal column.
fn decimal_size(schema: &Schema) -> Option<(u8, i8)> {
    let digits = schema
        .parameter(Schema::PRECISION)
        .map_or(Some(DIGITS_MAX), |digits| digits.parse().ok())?;
    let scale = u8::try_from(schema.scale()?).ok()?;
    (scale.max(1)..=DIGITS_MAX)
        .contains(&digits)
        .then_some((digits, scale as i8))
}

/// Returns a decimal's unscaled integer at this precision and scale; `None` if it does not fit.
fn unscaled(value: &Value, digits: u8, scale: i8) -> Option<i128> {
    let Value::Decimal(number) = value else {
        return None;
    };
    let rescaled = decimal::rescale(number, scale.into()).ok()?;
    let (unscaled, _) = rescaled.into_bigint_and_scale();
    let number = i128::try_from(unscaled).ok()?;
    (number.unsigned_abs() < 10_u128.pow(digits.into())).then_some(number)
}

/// Converts rows to an Arrow batch. A value that is not a struct becomes the single column `value`.
fn batch(schema: &Schema, rows: &[&Value]) -> Result<RecordBatch, ArrowError> {
    let (fields, arrays) = if schema.fields().is_empty() {
        [column("value", schema, rows)?].into_iter().unzip()
    } else {
        struct_columns(schema, rows)?
    };
    RecordBatch::try_new(Arc::new(arrow_schema::Schema::new(fields)), arrays)
}

/// Builds an Arrow field and array for each field of a struct.
fn struct_columns(
    schema: &Schema,
    rows: &[&Value],
) -> Result<(Vec<FieldRef>, Vec<ArrayRef>), ArrowError> {
    let member = |field: &ottla_formats::Field| {
        column(
            field.name(),
            field.schema(),
            &Vec::from_iter(
                rows.iter()
                    .map(|row| items(row).get(field.index()).unwrap_or(&Value::Null)),
            ),
        )
    };
    schema.fields().iter().map(member).collect()
}

/// Returns an array's elements or a struct's field values, or an empty slice for any other value.
fn items(value: &Value) -> &[Value] {
    if let Value::Array(items) | Value::Struct(items) = value {
        items
    } else {
        &[]
    }
}

/// Returns a map's entries, or an empty slice for any other value.
fn entries(value: &Value) -> &[(Value, Value)] {
    if let Value::Map(entries) = value {
        entries
    } else {
        &[]
    }
}

/// Builds the Arrow field and array for the values of one column.
fn column(
    name: &str,
    schema: &Schema,
    values: &[&Value],
) -> Result<(FieldRef, ArrayRef), ArrowError> {
    let nulls = || {
        Some(
            values
                .iter()
                .map(|value| !value.is_null())
                .collect::<NullBuffer>(),
        )
    };
    let array: ArrayRef = match (schema.kind(), schema.key_schema(), schema.value_schema()) {
        (Type::Struct, ..) if !schema.fields().is_empty() => {
            let (fields, arrays) = struct_columns(schema, values)?;
            Arc::new(StructArray::try_new(fields.into(), arrays, nulls())?)
        }
        (Type::Array, _, Some(element)) => {
            let (field, array) = column(
                "element",
                element,
                &Vec::from_iter(values.iter().flat_map(|value| items(value))),
            )?;
            Arc::new(ListArray::try_new(
                field,
                OffsetBuffer::from_lengths(values.iter().map(|value| items(value).len())),
                array,
                nulls(),
            )?)
        }
        (Type::Map, Some(key), Some(value)) => {
            let (keys, mapped): (Vec<_>, Vec<_>) = values
                .iter()
                .flat_map(|value| entries(value))
                .map(|(key, value)| (key, value))
                .unzip();
            let (key, keys) = column("key", key, &keys)?;
            let (value, mapped) = column("value", value, &mapped)?;
            let pairs = StructArray::try_new(
                [Arc::new((*key).clone().with_nullable(false)), value].into(),
                vec![keys, mapped],
                None,
            )?;
            let field = Arc::new(Field::new_struct(
                "key_value",
                pairs.fields().clone(),
                false,
            ));

            Arc::new(MapArray::try_new(
                field,
                OffsetBuffer::from_lengths(values.iter().map(|value| entries(value).len())),
                pairs,
                nulls(),
                false,
            )?)
        }
        _ => scalars(schema, values)?,
    };

    if array.null_count() != values.iter().filter(|value| value.is_null()).count() {
        return Err(ArrowError::SchemaError(format!(
            "a value of {name} is no {}",
            schema.type_name()
        )));
    }

    Ok((
        Arc::new(Field::new(name, array.data_type().clone(), true)),
        array,
    ))
}

/// Builds the Arrow array for values that are not nested.
fn scalars(schema: &Schema, values: &[&Value]) -> Result<ArrayRef, ArrowError> {
    let all = || values.iter().copied();
    let longs = || {
        all().map(|value| match *value {
            Value::Date(number) | Value::Time(number) => Some(number.into()),
            Value::Timestamp(number) => Some(number),
            _ => value.as_i64(),
        })
    };
    let ints = || longs().map(|number| i32::try_from(number?).ok());
    let of_debezium = schema
        .name()
        .and_then(|name| name.strip_prefix("io.debezium.time."))
        .unwrap_or_default();
    Ok(match (schema.logical(), of_debezium, schema.kind()) {
        (Some(Logical::Decimal), ..) => match decimal_size(schema) {
            Some((digits, scale)) => Arc::new(
                Decimal128Array::from_iter(all().map(|value| unscaled(value, digits, scale)))
                    .with_precision_and_scale(digits, scale)?,
            ),
            None => Arc::new(StringArray::from_iter(all().map(|value| {
                if let Value::Decimal(number) = value {
                    Some(java::plain_decimal(number))
                } else {
                    None
                }
            }))),
        },
        (Some(Logical::Date), ..) | (_, "Date", _) => Arc::new(Date32Array::from_iter(ints())),
        (Some(Logical::Time), ..) | (_, "Time", _) => {
            Arc::new(Time32MillisecondArray::from_iter(ints()))
        }
        (Some(Logical::Timestamp), ..) => {
            Arc::new(TimestampMillisecondArray::from_iter(longs()).with_timezone_utc())
        }
        (_, "MicroTime", _) => Arc::new(Time64MicrosecondArray::from_iter(longs())),
        (_, "Timestamp", _) => Arc::new(TimestampMillisecondArray::from_iter(longs())),
        (_, "MicroTimestamp", _) => Arc::new(TimestampMicrosecondArray::from_iter(longs())),
        (_, "NanoTimestamp", _) => Arc::new(TimestampNanosecondArray::from_iter(longs())),
        (.., Type::Int8 | Type::Int16 | Type::Int32) => Arc::new(Int32Array::from_iter(ints())),
        (.., Type::Int64) => Arc::new(Int64Array::from_iter(longs())),
        (.., Type::Float32) => Arc::new(Float32Array::from_iter(
            all().map(|value| Some(value.as_f64()? as f32)),
        )),
        (.., Type::Float64) => Arc::new(Float64Array::from_iter(all().map(Value::as_f64))),
        (.., Type::Boolean) => Arc::new(BooleanArray::from_iter(all().map(Value::as_bool))),
        (.., Type::Bytes) => Arc::new(BinaryArray::from_iter(all().map(Value::as_bytes))),
        // Parquet has no group without fields.
        (.., Type::Struct) => Arc::new(StringArray::from_iter(
            all().map(|value| (!value.is_null()).then_some("{}")),
        )),
        _ => Arc::new(StringArray::from_iter(all().map(Value::as_str))),
    })
}
