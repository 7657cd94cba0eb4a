//! The rows of a data file, in the table's current schema.

use std::collections::HashMap;
use std::sync::Arc;

use arrow_array::cast::AsArray as _;
use arrow_array::{
    Array as _, ArrayRef, BooleanArray, ListArray, MapArray, RecordBatch, StructArray,
    new_null_array,
};
use arrow_schema::{ArrowError, DataType, Field, Fields, SchemaRef};
use iceberg::arrow::ArrowFileReader;
use iceberg::io::FileMetadata;
use parquet::arrow::arrow_reader::RowSelectionPolicy;
use parquet::arrow::async_reader::AsyncFileReader;
use parquet::arrow::{PARQUET_FIELD_ID_META_KEY, ParquetRecordBatchStreamBuilder, ProjectionMask};

use super::Table;
use super::pages::PageReader;
use crate::error::Result;

const BATCH_ROWS_MAX: u64 = 8_192;
const BATCH_BYTES: u64 = 2 << 20;

/// The ids of the columns that a new column takes its values from, by its own id. A row's first
/// value that is not null counts.
pub(super) type Sources = HashMap<i32, Vec<i32>>;

impl Table {
    /// Prepares a reader of the Parquet file at `url`, limited to the top-level columns in
    /// `schema`.
    pub(super) async fn reader(
        &self,
        url: &str,
        size: u64,
        schema: &SchemaRef,
    ) -> Result<ParquetRecordBatchStreamBuilder<ArrowFileReader>> {
        let reader = ArrowFileReader::new(
            FileMetadata { size },
            self.home.warehouse.range_reader(url)?,
        );
        Self::projected_reader(reader, schema).await
    }

    /// Opens a reader for the Parquet file at `url` that fetches only the pages containing selected
    /// rows.
    pub(super) async fn page_reader(
        &self,
        url: &str,
        size: u64,
        schema: &SchemaRef,
    ) -> Result<ParquetRecordBatchStreamBuilder<PageReader>> {
        let builder = Self::projected_reader(
            PageReader {
                file: self.home.warehouse.range_reader(url)?,
                size,
            },
            schema,
        )
        .await?;
        Ok(builder.with_row_selection_policy(RowSelectionPolicy::Selectors))
    }

    /// Prepares a Parquet reader for only the schema's columns, with batches sized by the width of
    /// the rows.
    async fn projected_reader<R: AsyncFileReader + Send + 'static>(
        reader: R,
        schema: &SchemaRef,
    ) -> Result<ParquetRecordBatchStreamBuilder<R>> {
        let builder = ParquetRecordBatchStreamBuilder::new(reader).await?;
        let rows = builder.metadata().row_groups().iter().map(|group| {
            // A dictionary makes repeated values look small.
            let columns = group.columns().iter();
            let bytes = columns.map(|column| {
                column.unencoded_byte_array_data_bytes().unwrap_or(0) + column.uncompressed_size()
            });
            BATCH_BYTES * group.num_rows().unsigned_abs() / bytes.sum::<i64>().unsigned_abs().max(1)
        });
        let rows = rows.min().unwrap_or(1).clamp(1, BATCH_ROWS_MAX);

        let is_wanted = |index: &usize| {
            schema
                .fields()
                .iter()
                .any(|field| id(field) == id(builder.schema().field(*index)))
        };
        let mask = ProjectionMask::roots(
            builder.parquet_schema(),
            (0..builder.schema().fields().len()).filter(is_wanted),
        );
        Ok(builder.with_batch_size(rows as usize).with_projection(mask))
    }
}

/// Returns the Iceberg field id in an Arrow field's metadata.
pub(super) fn id(field: &Field) -> Option<i32> {
    field
        .metadata()
        .get(PARQUET_FIELD_ID_META_KEY)?
        .parse()
        .ok()
}

/// Finds a column by its field id, also inside structs.
pub(super) fn column_by_id(fields: &Fields, columns: &[ArrayRef], wanted: i32) -> Option<ArrayRef> {
    fields
        .iter()
        .zip(columns)
        .find_map(|(field, column)| match column.as_struct_opt() {
            Some(inner) => column_by_id(inner.fields(), inner.columns(), wanted),
            None => (id(field) == Some(wanted)).then(|| Arc::clone(column)),
        })
}

/// Converts a batch that was read from a file to the given, possibly newer schema.
pub(super) fn conform_batch(batch: RecordBatch, schema: &SchemaRef) -> Result<RecordBatch> {
    conform_merged(batch, schema, &Sources::new())
}

/// Is like [`conform_batch`], but fills some new columns from their `sources`.
pub(super) fn conform_merged(
    batch: RecordBatch,
    schema: &SchemaRef,
    sources: &Sources,
) -> Result<RecordBatch> {
    let columns = conform_members(&StructArray::from(batch), schema.fields(), sources)?;
    Ok(RecordBatch::try_new(Arc::clone(schema), columns)?)
}

/// Converts the Arrow columns in `old`, written under an earlier table schema, to the current
/// schema's `fields`. Columns are matched by Iceberg field id. A field added since is filled with
/// nulls.
fn conform_members(
    old: &StructArray,
    fields: &Fields,
    sources: &Sources,
) -> Result<Vec<ArrayRef>, ArrowError> {
    let by_id: HashMap<_, _> = old
        .fields()
        .iter()
        .map(|field| id(field))
        .zip(old.columns())
        .collect();
    let member = |field: &Field| {
        let kind = field.data_type();
        if let Some(array) = by_id.get(&id(field)) {
            return cast_nested(array, kind, sources);
        }

        let mut merged = new_null_array(kind, old.len());
        let ids = id(field)
            .and_then(|id| sources.get(&id))
            .into_iter()
            .flatten();
        for array in ids.rev().filter_map(|id| by_id.get(&Some(*id))) {
            let is_valid =
                BooleanArray::from_iter((0..array.len()).map(|row| Some(array.is_valid(row))));
            merged =
                arrow_select::zip::zip(&is_valid, &cast_nested(array, kind, sources)?, &merged)?;
        }
        Ok(merged)
    };
    fields.iter().map(|field| member(field)).collect()
}

/// Casts an Arrow array to the type `kind`, including the values nested in structs, lists and maps.
fn cast_nested(old: &ArrayRef, kind: &DataType, sources: &Sources) -> Result<ArrayRef, ArrowError> {
    let nulls = old.nulls().cloned();
    Ok(match (old.data_type(), kind) {
        (own, _) if own == kind => Arc::clone(old),
        (DataType::Struct(_), DataType::Struct(fields)) => Arc::new(StructArray::try_new(
            fields.clone(),
            conform_members(old.as_struct(), fields, sources)?,
            nulls,
        )?),
        (DataType::List(_), DataType::List(field)) => {
            let list = old.as_list::<i32>();
            let elements = cast_nested(list.values(), field.data_type(), sources)?;
            Arc::new(ListArray::try_new(
                Arc::clone(field),
                list.offsets().clone(),
                elements,
                nulls,
            )?)
        }
        (DataType::Map(..), DataType::Map(field, _)) => {
            let map = old.as_map();
            let entries = cast_nested(
                &(Arc::new(map.entries().clone()) as ArrayRef),
                field.data_type(),
                sources,
            )?;
            let entries = entries.as_struct().clone();
            Arc::new(MapArray::try_new(
                Arc::clone(field),
                map.offsets().clone(),
                entries,
                nulls,
                false,
            )?)
        }
        _ => cast_number(old, kind)?,
    })
}

/// Casts numbers to another type. A double stands for its shortest digits, so 10.1 stays 10.1.
pub(super) fn cast_number(old: &ArrayRef, kind: &DataType) -> Result<ArrayRef, ArrowError> {
    use DataType::{Decimal128, Float64, Utf8};
    match (old.data_type(), kind) {
        (Float64, Decimal128(..)) | (Decimal128(..), Float64) => {
            arrow_cast::cast(&arrow_cast::cast(old, &Utf8)?, kind)
        }
        _ => arrow_cast::cast(old, kind),
    }
}
