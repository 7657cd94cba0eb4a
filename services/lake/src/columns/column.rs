//! One column's values of a batch, in Arrow's layout.
//!
//! Arrow's own builders fix the fields of a struct when they are made. Nulls are filled in only
//! when a later value comes, so a row costs nothing in the columns that it lacks.

use std::sync::Arc;

use arrow_array::types::{
    ArrowPrimitiveType, Date32Type, Decimal128Type, Float32Type, Float64Type, Int32Type, Int64Type,
    TimestampMicrosecondType,
};
use arrow_array::{
    ArrayRef, BooleanArray, LargeBinaryArray, ListArray, MapArray, PrimitiveArray, StringArray,
    StructArray, new_null_array,
};
use arrow_buffer::{ArrowNativeType, NullBuffer, NullBufferBuilder, OffsetBuffer};
use arrow_schema::{ArrowError, DataType};
use iceberg::spec::{ListType, MapType, NestedField, PrimitiveType, StructType, Type};

use super::fields::Fields;

/// A builder of one column's values in a batch, in Arrow's layout.
#[derive(Debug)]
pub(super) struct Column {
    /// The type of a nested column lags behind its members: see [`Column::current_field`].
    pub(super) field: NestedField,
    pub(super) nulls: NullBufferBuilder,
    pub(super) data: Data,
}

/// The buffers of a column's values, by type. A variable-length type also has a buffer of offsets,
/// which holds 0 and then the end of each value.
#[derive(Debug)]
pub(super) enum Data {
    Boolean(Vec<bool>),
    Int(Vec<i32>),
    Long(Vec<i64>),
    Float(Vec<f32>),
    Double(Vec<f64>),
    Decimal(Vec<i128>),
    Date(Vec<i32>),
    Timestamp(Vec<i64>),
    String(Vec<i32>, Vec<u8>),
    Binary(Vec<i64>, Vec<u8>),
    Struct(Fields),
    List(Vec<i32>, Box<Column>),
    Map(Vec<i32>, Box<[Column; 2]>),
    /// Another engine has added the column, in a type that no record has. It stays null.
    Other,
}

impl Column {
    /// Creates an empty buffer for the values of an Iceberg field, including its nested fields.
    pub(super) fn new(field: &NestedField) -> Self {
        let data = match &*field.field_type {
            Type::Primitive(PrimitiveType::Boolean) => Data::Boolean(Vec::new()),
            Type::Primitive(PrimitiveType::Int) => Data::Int(Vec::new()),
            Type::Primitive(PrimitiveType::Long) => Data::Long(Vec::new()),
            Type::Primitive(PrimitiveType::Float) => Data::Float(Vec::new()),
            Type::Primitive(PrimitiveType::Double) => Data::Double(Vec::new()),
            Type::Primitive(PrimitiveType::Decimal { .. }) => Data::Decimal(Vec::new()),
            Type::Primitive(PrimitiveType::Date) => Data::Date(Vec::new()),
            Type::Primitive(PrimitiveType::Timestamptz | PrimitiveType::Timestamp) => {
                Data::Timestamp(Vec::new())
            }
            Type::Primitive(PrimitiveType::String) => Data::String(vec![0], Vec::new()),
            Type::Primitive(PrimitiveType::Binary) => Data::Binary(vec![0], Vec::new()),
            Type::Struct(members) => Data::Struct(Fields::new(members.fields())),
            Type::List(list) => Data::List(vec![0], Box::new(Self::new(&list.element_field))),
            Type::Map(map) => Data::Map(
                vec![0],
                Box::new([&map.key_field, &map.value_field].map(|field| Self::new(field))),
            ),
            _ => Data::Other,
        };

        Self {
            field: field.clone(),
            nulls: NullBufferBuilder::new(0),
            data,
        }
    }

    /// Returns the column's Iceberg field, including the nested fields added since the column was
    /// created.
    pub(super) fn current_field(&self) -> NestedField {
        let shared = |column: &Self| Arc::new(column.current_field());
        let kind = match &self.data {
            Data::Struct(members) => Type::Struct(StructType::new(
                members.columns.iter().map(shared).collect(),
            )),
            Data::List(_, element) => Type::List(ListType::new(shared(element))),
            Data::Map(_, entry) => Type::Map(MapType::new(shared(&entry[0]), shared(&entry[1]))),
            _ => return self.field.clone(),
        };
        NestedField {
            field_type: Box::new(kind),
            ..self.field.clone()
        }
    }

    /// Changes a primitive column's type to `kind`. `data` replaces its buffered values, and must
    /// hold them in the new type.
    pub(super) fn retype(&mut self, kind: PrimitiveType, data: Data) {
        *self.field.field_type = kind.into();
        self.data = data;
    }

    #[inline]
    pub(super) fn len(&self) -> usize {
        self.nulls.len()
    }

    /// Appends nulls until the column has `rows` values.
    #[inline]
    pub(super) fn pad(&mut self, rows: usize) {
        if self.len() < rows {
            self.append_nulls(rows);
        }
    }

    /// Appends nulls until the column has `rows` values in all.
    fn append_nulls(&mut self, rows: usize) {
        self.nulls.append_n_nulls(rows - self.len());
        match &mut self.data {
            Data::Boolean(values) => values.resize(rows, false),
            Data::Int(values) | Data::Date(values) => values.resize(rows, 0),
            Data::Long(values) | Data::Timestamp(values) => values.resize(rows, 0),
            Data::Float(values) => values.resize(rows, 0.0),
            Data::Double(values) => values.resize(rows, 0.0),
            Data::Decimal(values) => values.resize(rows, 0),
            Data::String(ends, _) | Data::List(ends, _) | Data::Map(ends, _) => {
                ends.resize(rows + 1, last_offset(ends));
            }
            Data::Binary(ends, _) => ends.resize(rows + 1, last_offset(ends)),
            Data::Struct(_) | Data::Other => {}
        }
    }

    /// Appends a value to a binary or string column, or a null for `None`. For a string column the
    /// bytes must be UTF-8.
    #[inline]
    pub(super) fn push_bytes(&mut self, value: Option<&[u8]>) {
        match (&mut self.data, value) {
            (Data::String(ends, bytes), Some(value)) => {
                bytes.extend_from_slice(value);
                ends.push(bytes.len() as i32);
            }
            (Data::Binary(ends, bytes), Some(value)) => {
                bytes.extend_from_slice(value);
                ends.push(bytes.len() as i64);
            }
            _ => return self.append_nulls(self.len() + 1),
        }
        self.nulls.append_non_null();
    }

    /// Takes the values as an Arrow array, padded with nulls to length `rows`. `kind` is the Arrow
    /// type of the column's current field.
    pub(super) fn finish(&mut self, rows: usize, kind: &DataType) -> Result<ArrayRef, ArrowError> {
        self.pad(rows);
        let nulls = self.nulls.finish();
        Ok(match (&mut self.data, kind) {
            (Data::Boolean(values), _) => Arc::new(BooleanArray::new(take(values).into(), nulls)),
            (Data::Int(values), _) => take_primitive_array::<Int32Type>(values, nulls, kind),
            (Data::Long(values), _) => take_primitive_array::<Int64Type>(values, nulls, kind),
            (Data::Float(values), _) => take_primitive_array::<Float32Type>(values, nulls, kind),
            (Data::Double(values), _) => take_primitive_array::<Float64Type>(values, nulls, kind),
            (Data::Decimal(values), _) => {
                take_primitive_array::<Decimal128Type>(values, nulls, kind)
            }
            (Data::Date(values), _) => take_primitive_array::<Date32Type>(values, nulls, kind),
            (Data::Timestamp(values), _) => {
                take_primitive_array::<TimestampMicrosecondType>(values, nulls, kind)
            }
            (Data::String(ends, bytes), _) => Arc::new(StringArray::try_new(
                take_offsets(ends),
                take(bytes).into(),
                nulls,
            )?),
            (Data::Binary(ends, bytes), _) => Arc::new(LargeBinaryArray::try_new(
                take_offsets(ends),
                take(bytes).into(),
                nulls,
            )?),
            (Data::Struct(members), _) => {
                Arc::new(take_struct_array(&mut members.columns, rows, nulls, kind)?)
            }
            (Data::List(ends, element), DataType::List(field)) => {
                let elements = element.finish(last_offset(ends) as usize, field.data_type())?;
                Arc::new(ListArray::try_new(
                    Arc::clone(field),
                    take_offsets(ends),
                    elements,
                    nulls,
                )?)
            }
            (Data::Map(ends, entry), DataType::Map(field, _)) => {
                let entries = take_struct_array(
                    &mut **entry,
                    last_offset(ends) as usize,
                    None,
                    field.data_type(),
                )?;
                Arc::new(MapArray::try_new(
                    Arc::clone(field),
                    take_offsets(ends),
                    entries,
                    nulls,
                    false,
                )?)
            }
            _ => new_null_array(kind, rows),
        })
    }
}

/// Returns the last entry of `ends`, the end positions of a column's variable-length values, or
/// zero if there is none.
#[inline]
pub(super) fn last_offset<T: Copy + Default>(ends: &[T]) -> T {
    ends.last().copied().unwrap_or_default()
}

/// Moves the contents out of `values`. Leaves an empty vector whose capacity is slightly above the
/// old length, since the next batch is likely to be as large.
fn take<T>(values: &mut Vec<T>) -> Vec<T> {
    std::mem::replace(values, Vec::with_capacity(values.len() + values.len() / 8))
}

/// Moves `ends`, the end positions of a column's variable-length values, into an Arrow offset
/// buffer. Resets `ends` for the next batch.
fn take_offsets<T: ArrowNativeType>(ends: &mut Vec<T>) -> OffsetBuffer<T> {
    let taken = take(ends);
    ends.push(T::default());
    OffsetBuffer::new(taken.into())
}

/// Moves the values into an Arrow primitive array of the given type.
fn take_primitive_array<T: ArrowPrimitiveType>(
    values: &mut Vec<T::Native>,
    nulls: Option<NullBuffer>,
    kind: &DataType,
) -> ArrayRef {
    Arc::new(PrimitiveArray::<T>::new(take(values).into(), nulls).with_data_type(kind.clone()))
}

/// Builds an Arrow struct array from the values buffered in `members`, which has one column for
/// each field of the struct type `kind`.
fn take_struct_array(
    members: &mut [Column],
    rows: usize,
    nulls: Option<NullBuffer>,
    kind: &DataType,
) -> Result<StructArray, ArrowError> {
    let DataType::Struct(fields) = kind else {
        return Err(ArrowError::SchemaError(format!("{kind} is no struct")));
    };
    let arrays = members
        .iter_mut()
        .zip(fields)
        .map(|(member, field)| member.finish(rows, field.data_type()));
    StructArray::try_new(fields.clone(), arrays.collect::<Result<_, _>>()?, nulls)
}
