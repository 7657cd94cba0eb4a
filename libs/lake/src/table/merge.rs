//! Small files become larger ones, in a snapshot that changes no row.

use std::collections::HashMap;
use std::sync::Arc;

use arrow_array::cast::AsArray as _;
use arrow_array::{Array as _, ArrayRef, ListArray, MapArray, RecordBatch, StructArray, new_null_array};
use arrow_schema::{ArrowError, DataType, Field, Fields};
use futures_util::TryStreamExt as _;
use iceberg::arrow::{ArrowFileReader, schema_to_arrow_schema};
use iceberg::io::FileMetadata;
use iceberg::spec::{ManifestContentType, Struct};
use parquet::arrow::{PARQUET_FIELD_ID_META_KEY, ParquetRecordBatchStreamBuilder};

use super::data_files::FILE_BYTES;
use super::file_name::FileName;
use super::{Change, DataFiles, Table, manifests};
use crate::error::Result;

/// The partition that is being written waits for so many small files.
pub(super) const FILES_MIN: usize = 10;
const SMALL_BYTES: u64 = FILE_BYTES / 2;
/// No records are read during a round.
const ROUND_FILES_MAX: usize = 500;
const ROUND_BYTES_MAX: u64 = FILE_BYTES;
/// The small files that a round chooses among.
const CANDIDATES_MAX: usize = 100_000;
const BATCH_ROWS_MAX: u64 = 8_192;
const BATCH_BYTES: u64 = 2 << 20;

#[derive(Debug)]
struct SmallFile {
    url: String,
    bytes: u64,
    /// Its index among the table's.
    manifest: usize,
    sequence: i64,
}

impl Table {
    /// Whether there was anything to merge.
    pub(super) async fn merge(&mut self) -> Result<bool> {
        // Rows that another engine has deleted would come back.
        if self.manifests.iter().any(|manifest| manifest.content == ManifestContentType::Deletes) {
            return Ok(false);
        }
        let (mut change, mut merged) = (Change::default(), DataFiles::default());
        let (mut files_left, mut bytes_left) = (ROUND_FILES_MAX, ROUND_BYTES_MAX);
        for (partition, mut files) in self.small_files().await? {
            let is_written = files.iter().any(|file| file.sequence == self.metadata().last_sequence_number());
            files.sort_by_key(|file| file.bytes);
            let sizes: Vec<u64> = files.iter().take(files_left).map(|file| file.bytes).collect();
            files.truncate(count_to_merge(&sizes, if is_written { FILES_MIN } else { 2 }, bytes_left));
            files.sort_by_key(|file| file.sequence);
            for file in files {
                self.copy(&file, &partition, &mut merged).await?;
                (files_left, bytes_left) = (files_left - 1, bytes_left - file.bytes);
                let manifest = self.manifests[file.manifest].manifest_path.clone();
                change.replaced.entry(manifest).or_default().insert(file.url);
            }
            merged.close_all(self).await?;
        }
        if change.replaced.is_empty() {
            return Ok(false);
        }
        (_, change.added) = merged.finish(self).await?;
        self.commit_snapshot(change).await.map(|()| true)
    }

    async fn small_files(&self) -> Result<HashMap<Struct, Vec<SmallFile>>> {
        let (mut partitions, mut count) = (HashMap::<_, Vec<_>>::new(), 0);
        let manifests = self.manifests.iter().enumerate().filter(|(_, it)| manifests::is_current(self, it));
        for (manifest, file) in manifests {
            for entry in manifests::live_entries(&self.home.warehouse, file).await? {
                let (url, bytes) = (entry.file_path().to_owned(), entry.file_size_in_bytes());
                if bytes < SMALL_BYTES
                    && count < CANDIDATES_MAX
                    && FileName::of(&url, self.metadata()).is_some()
                {
                    let file =
                        SmallFile { url, bytes, manifest, sequence: entry.sequence_number.unwrap_or(0) };
                    partitions.entry(entry.data_file.partition().clone()).or_default().push(file);
                    count += 1;
                }
            }
        }
        Ok(partitions)
    }

    async fn copy(&self, file: &SmallFile, partition: &Struct, merged: &mut DataFiles) -> Result {
        let schema = self.metadata().current_schema();
        let target = Arc::new(schema_to_arrow_schema(schema)?);
        let reader =
            ArrowFileReader::new(FileMetadata { size: file.bytes }, self.home.warehouse.ranges(&file.url)?);
        let builder = ParquetRecordBatchStreamBuilder::new(reader).await?;
        let rows = builder.metadata().row_groups().iter().map(|group| {
            // A dictionary makes repeated values look small.
            let columns = group.columns().iter();
            let bytes =
                columns.map(|it| it.unencoded_byte_array_data_bytes().unwrap_or(0) + it.uncompressed_size());
            BATCH_BYTES * group.num_rows().unsigned_abs() / bytes.sum::<i64>().unsigned_abs().max(1)
        });
        let rows = rows.min().unwrap_or(1).clamp(1, BATCH_ROWS_MAX);
        let mut batches = builder.with_batch_size(rows as usize).build()?;
        while let Some(batch) = batches.try_next().await? {
            let columns = conform_members(&StructArray::from(batch), target.fields())?;
            let batch = RecordBatch::try_new(Arc::clone(&target), columns)?;
            merged.write_partition(self, schema, partition.clone(), &batch).await?;
        }
        Ok(())
    }
}

/// How many of the files with these rising sizes are merged. A file joins only others that add at
/// least half to it, so a row is rewritten only a few times on its way into a full file.
fn count_to_merge(sizes: &[u64], files_min: usize, bytes_max: u64) -> usize {
    let (mut total, mut count) = (0, 0);
    for (index, size) in sizes.iter().enumerate() {
        let is_worth_it = *size <= total * 2;
        total += size;
        if is_worth_it && total <= bytes_max && (index + 1 >= files_min || total >= SMALL_BYTES) {
            count = index + 1;
        }
    }
    count
}

/// Columns of an older schema in the current one: they are matched by their ids, and new ones are
/// null.
fn conform_members(old: &StructArray, fields: &Fields) -> Result<Vec<ArrayRef>, ArrowError> {
    let id = |field: &Field| field.metadata().get(PARQUET_FIELD_ID_META_KEY).cloned();
    let by_id: HashMap<_, _> = old.fields().iter().map(|field| id(field)).zip(old.columns()).collect();
    let member = |field: &Field| match by_id.get(&id(field)) {
        Some(array) => conform(array, field.data_type()),
        None => Ok(new_null_array(field.data_type(), old.len())),
    };
    fields.iter().map(|field| member(field)).collect()
}

fn conform(old: &ArrayRef, kind: &DataType) -> Result<ArrayRef, ArrowError> {
    let nulls = old.nulls().cloned();
    Ok(match (old.data_type(), kind) {
        (own, _) if own == kind => Arc::clone(old),
        (DataType::Struct(_), DataType::Struct(fields)) => {
            Arc::new(StructArray::try_new(fields.clone(), conform_members(old.as_struct(), fields)?, nulls)?)
        }
        (DataType::List(_), DataType::List(field)) => {
            let list = old.as_list::<i32>();
            let elements = conform(list.values(), field.data_type())?;
            Arc::new(ListArray::try_new(Arc::clone(field), list.offsets().clone(), elements, nulls)?)
        }
        (DataType::Map(..), DataType::Map(field, _)) => {
            let map = old.as_map();
            let entries = conform(&(Arc::new(map.entries().clone()) as ArrayRef), field.data_type())?;
            let entries = entries.as_struct().clone();
            Arc::new(MapArray::try_new(Arc::clone(field), map.offsets().clone(), entries, nulls, false)?)
        }
        _ => arrow_cast::cast(old, kind)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_file_is_not_rewritten_for_a_few_small_ones() {
        assert_eq!(count_to_merge(&[1; 9], 10, 100), 0);
        assert_eq!(count_to_merge(&[[1; 10].as_slice(), &[21]].concat(), 10, 100), 10);
        assert_eq!(count_to_merge(&[[1; 10].as_slice(), &[20]].concat(), 10, 100), 11);
        assert_eq!(count_to_merge(&[1, 50], 2, 100), 0);
        assert_eq!(count_to_merge(&[FILE_BYTES * 3 / 8; 3], 10, FILE_BYTES), 2);
    }
}
