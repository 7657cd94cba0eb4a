//! Position deletes. A data file has one file of them, which each commit that adds one replaces.

use std::sync::Arc;

use arrow_array::cast::AsArray as _;
use arrow_array::types::Int64Type;
use arrow_array::{Int64Array, RecordBatch, StringArray};
use futures_util::TryStreamExt as _;
use iceberg::arrow::schema_to_arrow_schema;
use iceberg::spec::{
    DataContentType, DataFile, ManifestContentType, NestedField, PrimitiveType, Schema,
};
use iceberg::writer::file_writer::{FileWriter as _, FileWriterBuilder as _, ParquetWriterBuilder};

use super::{File, LatestRows};
use crate::error::{Error, Result};
use crate::table::data_files::properties;
use crate::table::file_name::FileName;
use crate::table::reading::conform_batch;
use crate::table::{Change, Table};

const BATCH_ROWS: usize = 8_192;
/// In the name of a file of deletes, this precedes the time of the first. So a restart does not put
/// off the rewrite of its data file.
const SINCE: &str = "since-v1-";

/// Returns the schema of position deletes, with the field ids that Iceberg reserves.
fn schema() -> Result<Schema> {
    let path = NestedField::required(i32::MAX - 101, "file_path", PrimitiveType::String.into());
    let position = NestedField::required(i32::MAX - 102, "pos", PrimitiveType::Long.into());
    Ok(Schema::builder()
        .with_fields([path.into(), position.into()])
        .build()?)
}

impl LatestRows {
    /// Reads a position delete file, and marks the rows that it names as deleted.
    pub(super) async fn read_deletes(&mut self, table: &Table, deletes: &DataFile) -> Result {
        let url = deletes.file_path();
        let schema = Arc::new(schema_to_arrow_schema(&schema()?)?);
        // Another engine's delete file may cover several data files.
        let mut own = FileName::parse(url, table.metadata()).map(|_| url.to_owned());
        // Another engine's deletions may be of any age.
        let since_ms = url
            .rsplit('.')
            .find_map(|part| part.strip_prefix(SINCE)?.parse().ok());
        let since_ms = since_ms.unwrap_or(0);
        let mut batches = table
            .reader(url, deletes.file_size_in_bytes(), &schema)
            .await?
            .build()?;

        while let Some(batch) = batches.try_next().await? {
            let batch = conform_batch(batch, &schema)?;
            let positions = batch.column(1).as_primitive::<Int64Type>().values();
            for (path, position) in batch.column(0).as_string::<i32>().iter().zip(positions) {
                if let Some(file) =
                    path.and_then(|path| self.files.get_mut(self.numbers.get(path)?))
                {
                    file.deleted_since_ms =
                        Some(since_ms.min(file.deleted_since_ms.unwrap_or(i64::MAX)));
                    file.delete(*position as usize);
                    file.has_changed = false;
                    file.deletes = own.take().or(file.deletes.take());
                }
            }
        }
        Ok(())
    }

    /// Writes position delete files for the rows deleted since the last commit, and adds them to
    /// `change`. A data file with no live rows is removed from the table instead.
    pub(in crate::table) async fn write_deletes(
        &mut self,
        table: &Table,
        change: &mut Change,
    ) -> Result {
        for (spec, file) in &change.added {
            self.record_file_metadata(*spec, file);
        }
        for file in self.files.values_mut() {
            let is_gone =
                file.deleted == file.is_live.len() || change.removed.contains_key(&file.url);
            if !std::mem::take(&mut file.has_changed) && !is_gone {
                continue;
            }

            change.removed.extend(
                file.deletes
                    .take()
                    .map(|url| (url, ManifestContentType::Deletes)),
            );

            if is_gone {
                self.numbers.remove(&file.url);
                change
                    .removed
                    .insert(file.url.clone(), ManifestContentType::Data);
            } else {
                change
                    .added
                    .push((file.spec, file.write_deletes(table).await?));
            }
        }

        change
            .added
            .retain(|(_, file)| change.removed.remove(file.file_path()).is_none());
        self.files
            .retain(|_, file| self.numbers.contains_key(&file.url));
        self.recount_live_rows();
        Ok(())
    }
}

impl File {
    /// Writes a position delete file with all deleted rows of this data file.
    async fn write_deletes(&mut self, table: &Table) -> Result<DataFile> {
        let schema = schema()?;
        let since_ms = self.deleted_since_ms.unwrap_or_default();
        let extension = format!("{SINCE}{since_ms}.deletes.parquet");
        let url = self.deletes.insert(table.new_url("data", &extension));
        let columns = Arc::new(schema_to_arrow_schema(&schema)?);
        let output = table.home.warehouse.output(url.clone());
        let mut writer = ParquetWriterBuilder::new(properties(&schema), Arc::new(schema))
            .build(output)
            .await?;
        let is_deleted = !&self.is_live.finish_cloned();
        let mut deleted = is_deleted.set_indices().peekable();

        while deleted.peek().is_some() {
            let positions = Int64Array::from_iter_values(
                deleted
                    .by_ref()
                    .take(BATCH_ROWS)
                    .map(|position| position as i64),
            );
            let paths =
                StringArray::from_iter_values(std::iter::repeat_n(&self.url, positions.len()));
            writer
                .write(&RecordBatch::try_new(
                    Arc::clone(&columns),
                    vec![Arc::new(paths), Arc::new(positions)],
                )?)
                .await?;
        }

        let described = writer.close().await?.pop().and_then(|mut file| {
            file.content(DataContentType::PositionDeletes)
                .referenced_data_file(Some(self.url.clone()));
            file.partition(self.partition.clone())
                .partition_spec_id(self.spec)
                .build()
                .ok()
        });
        described.ok_or_else(|| Error::Table("a file of deletes cannot be described".into()))
    }
}
