//! The rows of a data file go to new ones, when files are merged or a column is widened.

use std::sync::Arc;

use arrow_array::RecordBatch;
use futures_util::TryStreamExt as _;
use iceberg::arrow::schema_to_arrow_schema;
use iceberg::spec::SchemaRef;

use super::{DataFiles, LatestRows, Table};
use crate::error::Result;

/// The files that rows are copied to.
pub(super) struct Destination<'a> {
    pub(super) schema: &'a SchemaRef,
    pub(super) files: &'a mut DataFiles,
    /// The index of a table that keeps each key's latest row, which learns the rows' new places.
    pub(super) latest: Option<&'a mut LatestRows>,
}

impl Table {
    /// Copies the rows of the data file at `url` that are not deleted. `convert` gets each batch as
    /// the file has it, and returns the rows to write, in the schema of `to`.
    pub(super) async fn copy_live_rows(
        &self,
        url: &str,
        bytes: u64,
        mut to: Destination<'_>,
        mut convert: impl FnMut(RecordBatch) -> Result<RecordBatch>,
    ) -> Result {
        let current = Arc::new(schema_to_arrow_schema(self.metadata().current_schema())?);
        let mut reader = self.reader(url, bytes, &current).await?;
        if let Some(rows) = to.latest.as_ref().and_then(|latest| latest.live_rows(url)) {
            reader = reader.with_row_selection(rows);
        }

        let mut batches = reader.build()?;
        while let Some(batch) = batches.try_next().await? {
            let batch = convert(batch)?;
            let schema = Arc::clone(to.schema);
            let written = to.files.write(self, schema, batch.clone()).await?;
            if let Some(latest) = &mut to.latest {
                latest.index(&batch, &written)?;
            }
        }
        Ok(())
    }
}
