//! The values that an update lacks, from the key's last row.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use arrow_array::cast::AsArray as _;
use arrow_array::{Array, ArrayRef, RecordBatch, StringArray};
use arrow_select::interleave::interleave;
use futures_util::TryStreamExt as _;
use ottla_base::tree::IntoTree as _;
use ottla_formats::json::{Json, Object};
use parquet::arrow::arrow_reader::RowSelection;

use super::{LatestRows, RowLocation};
use crate::columns::{KAFKA, REST, is_column_of};
use crate::error::Result;
use crate::table::reading::conform_batch;
use crate::table::{DataFiles, Table};

/// The locations of the unchanged column values that a batch of row updates has left out. For each
/// field name and updated row, it holds the table's earlier row from which to copy the value.
#[derive(Default)]
pub(super) struct OmittedValues(BTreeMap<String, BTreeMap<u32, RowLocation>>);

/// A batch among several, and a row of it.
type BatchRow = (usize, usize);

impl OmittedValues {
    /// Records that `row` is a partial update, whose omitted `fields` must be filled in from the
    /// previous row with the same key. `last` is where that previous row is stored.
    pub(super) fn add(&mut self, row: u32, fields: &[String], last: RowLocation) {
        for field in fields.iter().filter(|name| !name.starts_with(KAFKA)) {
            let rows = self.0.entry(field.clone()).or_default();
            let earlier = if last.file == RowLocation::BATCH {
                rows.get(&last.position)
            } else {
                None
            };
            rows.insert(row, *earlier.unwrap_or(&last));
        }
    }

    /// Counts the batch's partial updates whose omitted values could not be filled in from an
    /// earlier version of the row. That can happen after a column is renamed.
    pub(super) fn count_missing(&self, batch: &RecordBatch) -> u64 {
        let columns = || {
            batch
                .schema_ref()
                .fields()
                .iter()
                .map(|field| field.name())
                .zip(batch.columns())
        };
        let has = |field: &str, row: u32| {
            columns().any(|(name, column)| {
                (name == REST || is_column_of(name, field)) && column.is_valid(row as usize)
            })
        };
        let missing = self
            .0
            .iter()
            .flat_map(|(field, rows)| rows.keys().filter(|row| !has(field, **row)));
        missing.into_set().len() as u64
    }

    /// Completes the rows in `batch` whose change events left out unchanged columns, such as
    /// PostgreSQL's TOAST values. Each missing value is copied from the previous row with the same
    /// key.
    pub(super) async fn fill(
        &self,
        batch: RecordBatch,
        latest: &LatestRows,
        table: &Table,
        files: &mut DataFiles,
    ) -> Result<RecordBatch> {
        if self.0.is_empty() {
            return Ok(batch);
        }

        let schema = batch.schema();
        let mut columns = batch.columns().to_vec();
        let is_needed =
            |name: &str| name == REST || self.0.keys().any(|field| is_column_of(name, field));
        let needed: Vec<_> = (0..columns.len())
            .filter(|index| is_needed(schema.field(*index).name()))
            .collect();
        let (batches, cells) = self
            .read_previous_rows(batch.project(&needed)?, latest, table, files)
            .await?;
        let cell = |place: &RowLocation| {
            cells
                .get(place)
                .copied()
                .unwrap_or((0, place.position as usize))
        };

        for (position, index) in needed.into_iter().enumerate() {
            let arrays: Vec<&dyn Array> = batches
                .iter()
                .map(|batch| &**batch.column(position))
                .collect();
            let name = schema.field(index).name();
            let mut picks = Vec::from_iter((0..batch.num_rows()).map(|row| (0, row)));
            for (_, rows) in self.0.iter().filter(|(field, _)| is_column_of(name, field)) {
                for (row, place) in rows
                    .iter()
                    .filter(|(row, _)| arrays[0].is_null(**row as usize))
                {
                    picks[*row as usize] = cell(place);
                }
            }

            columns[index] = if name == REST {
                self.rebuild_rest_column(&arrays, cell)
            } else {
                interleave(&arrays, &picks)?
            };
        }
        Ok(RecordBatch::try_new(schema, columns)?)
    }

    /// Reads the earlier rows needed to fill in the values that the partial updates in `own` omit.
    /// Only the columns of `own` are read. Returns `own` followed by the batches read, and a map
    /// from each row's location in the table to its batch and row index.
    async fn read_previous_rows(
        &self,
        own: RecordBatch,
        latest: &LatestRows,
        table: &Table,
        files: &mut DataFiles,
    ) -> Result<(Vec<RecordBatch>, BTreeMap<RowLocation, BatchRow>)> {
        let places: BTreeSet<RowLocation> = self
            .0
            .values()
            .flat_map(BTreeMap::values)
            .copied()
            .into_set();
        let schema = own.schema();
        let mut batches = vec![own];
        let mut cells = BTreeMap::new();
        let places = Vec::from_iter(places);
        let by_file: Vec<_> = places.chunk_by(|a, b| a.file == b.file).collect();

        for places in by_file {
            let Some(file) = latest.files.get(&places[0].file) else {
                continue;
            };
            let bytes = files
                .close_and_measure(table, &file.url)
                .await?
                .unwrap_or(file.bytes);
            let rows = RowSelection::from_consecutive_ranges(
                places
                    .iter()
                    .map(|place| place.position as usize..place.position as usize + 1),
                file.is_live.len(),
            );
            let mut read = table
                .page_reader(&file.url, bytes, &schema)
                .await?
                .with_row_selection(rows)
                .build()?;

            let mut places = places.iter();
            while let Some(batch) = read.try_next().await? {
                cells.extend(
                    (0..batch.num_rows())
                        .zip(&mut places)
                        .map(|(row, place)| (*place, (batches.len(), row))),
                );
                batches.push(conform_batch(batch, &schema)?);
            }
        }
        Ok((batches, cells))
    }

    /// Returns the batch's `_rest` column with the fields that partial updates omitted copied from
    /// each key's previous row. `_rest` holds, as JSON, the values that fit no other column.
    /// `arrays` has that column for this batch and then for the previous rows, which `cell`
    /// locates.
    fn rebuild_rest_column(
        &self,
        arrays: &[&dyn Array],
        cell: impl Fn(&RowLocation) -> BatchRow,
    ) -> ArrayRef {
        let object = |text: &str| {
            if let Ok(Json::Object(object)) = Json::parse(text) {
                object
            } else {
                Object::new()
            }
        };
        let mut rests: Vec<_> = arrays[0]
            .as_string::<i32>()
            .iter()
            .map(|rest| rest.map(str::to_owned))
            .collect();

        for (field, rows) in &self.0 {
            for (row, (batch, last)) in rows.iter().map(|(row, place)| (*row as usize, cell(place)))
            {
                if let Some(value) =
                    object(arrays[batch].as_string::<i32>().value(last)).swap_remove(field)
                {
                    let mut rest = object(rests[row].as_deref().unwrap_or_default());
                    rest.insert(field.clone(), value);
                    rests[row] = Some(Json::Object(rest).to_string());
                }
            }
        }
        Arc::new(StringArray::from(rests))
    }
}
