//! A `TRUNCATE` finds its rows by the partition and the headers in their column `_kafka`.

use std::sync::Arc;

use futures_util::TryStreamExt as _;
use iceberg::arrow::schema_to_arrow_schema;
use ottla_formats::topic::TABLE_HEADER;

use super::LatestRows;
use crate::columns::{KAFKA, partitions_and_timestamps, topic_id_and_header};
use crate::decoder::Truncate;
use crate::error::{Error, Result};
use crate::table::reading::conform_batch;
use crate::table::{DataFiles, Table};

impl LatestRows {
    /// Deletes the rows that the event's table has sent through its partition, or through a former
    /// topic of the same name. Returns `false` if rows stay that may be that table's. No update may
    /// be queued.
    pub(crate) async fn delete_truncated(
        &mut self,
        table: &Table,
        files: &mut DataFiles,
        truncate: &Truncate,
        topic_id: &str,
    ) -> Result<bool> {
        let schema = schema_to_arrow_schema(table.metadata().current_schema())?;
        let schema = Arc::new(schema.project(&[schema.index_of(KAFKA)?])?);
        let mut is_complete = true;

        for file in self.files.values_mut() {
            if file.deleted == file.is_live.len() {
                continue;
            }
            let bytes = files.close_and_measure(table, &file.url).await?;
            let reader = table
                .reader(&file.url, bytes.unwrap_or(file.bytes), &schema)
                .await?;
            let mut batches = reader.with_row_selection(file.live_rows()).build()?;
            let is_live = file.is_live.finish_cloned();
            let mut positions = is_live.set_indices();

            while let Some(batch) = batches.try_next().await? {
                let batch = conform_batch(batch, &schema)?;
                let (partitions, _) = partitions_and_timestamps(&batch)?;
                for (row, position) in (0..batch.num_rows()).zip(&mut positions) {
                    let (its_topic_id, its_table) = topic_id_and_header(&batch, row, TABLE_HEADER)
                        .ok_or_else(|| Error::Table(format!("the rows have no {KAFKA}")))?;
                    if its_topic_id == topic_id && partitions.value(row) != truncate.partition {
                        continue;
                    }

                    match its_table {
                        Some(other) if other != truncate.table => {}
                        None if !truncate.has_own_topic => is_complete = false,
                        _ => file.delete(position),
                    }
                }
            }
        }
        Ok(is_complete)
    }

    /// Tells whether all written rows are deleted.
    pub(crate) fn is_empty(&self) -> bool {
        let mut files = self.files.values();
        files.all(|file| file.deleted == file.is_live.len())
    }
}
