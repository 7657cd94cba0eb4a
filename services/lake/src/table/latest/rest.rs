//! The values in `_rest` are stored under their columns' names, so a rename has to rewrite them.

use std::sync::Arc;

use arrow_array::cast::AsArray as _;
use arrow_array::{BooleanArray, RecordBatch, StringArray};
use arrow_select::filter::filter_record_batch;
use futures_util::TryStreamExt as _;
use iceberg::arrow::schema_to_arrow_schema;
use ottla_formats::json::{Json, Object};
use ottla_formats::topic::to_json;

use super::LatestRows;
use super::rows::cell_value;
use crate::columns::{Alteration, REST};
use crate::error::Result;
use crate::table::reading::conform_batch;
use crate::table::{DataFiles, Table};

impl LatestRows {
    /// Replaces each row whose `_rest` the alteration changes. Returns the number of rows that have
    /// a `_rest` afterwards. No update may be queued.
    pub(crate) async fn rewrite_rest(
        &mut self,
        table: &Table,
        files: &mut DataFiles,
        alteration: &Alteration,
    ) -> Result<u64> {
        let before = Arc::new(schema_to_arrow_schema(&alteration.before)?);
        let after = Arc::new(schema_to_arrow_schema(&alteration.after)?);
        let mut rest_rows = 0;
        for number in Vec::from_iter(self.files.keys().copied()) {
            let file = &self.files[&number];
            let bytes = files
                .close_and_measure(table, &file.url)
                .await?
                .unwrap_or(file.bytes);
            let reader = table.reader(&file.url, bytes, &before).await?;
            let mut batches = reader.with_row_selection(file.live_rows()).build()?;
            let is_live = file.is_live.finish_cloned();
            let mut positions = is_live.set_indices();

            while let Some(batch) = batches.try_next().await? {
                let batch = conform_batch(batch, &before)?;
                let old_rests = batch.column(before.index_of(REST)?).as_string::<i32>();
                let mut rests = Vec::new();
                let mut is_changed = Vec::new();
                for (row, old) in old_rests.iter().enumerate() {
                    let new = altered_rest(old, &batch, row, alteration);
                    rest_rows += u64::from(new.is_some());
                    is_changed.push(new.as_deref() != old);
                    rests.push(new);
                }

                for (_, position) in is_changed
                    .iter()
                    .zip(&mut positions)
                    .filter(|(is_changed, _)| **is_changed)
                {
                    self.files
                        .entry(number)
                        .and_modify(|file| file.delete(position));
                }

                let mut columns = conform_batch(batch, &after)?.columns().to_vec();
                columns[after.index_of(REST)?] = Arc::new(StringArray::from(rests));
                let batch = RecordBatch::try_new(Arc::clone(&after), columns)?;
                let changed = filter_record_batch(&batch, &BooleanArray::from(is_changed))?;
                let written = files
                    .write(table, Arc::clone(&alteration.after), changed.clone())
                    .await?;
                self.index(&changed, &written)?;
            }
        }
        Ok(rest_rows)
    }
}

/// Returns a row's `_rest` under the new names, with the values that have lost their columns.
fn altered_rest(
    old: Option<&str>,
    batch: &RecordBatch,
    row: usize,
    alteration: &Alteration,
) -> Option<String> {
    let mut values = match old.map(Json::parse) {
        Some(Ok(Json::Object(values))) => values,
        _ => Object::new(),
    };
    for name in &alteration.unplaced {
        let value = batch
            .column_by_name(name)
            .map(|column| cell_value(column, row))
            .unwrap_or_default();
        if !value.is_null() && !values.contains_key(name) {
            values.insert(
                name.clone(),
                Json::parse(to_json(None, &value)).unwrap_or_default(),
            );
        }
    }

    if !values
        .keys()
        .any(|name| alteration.new_names.contains_key(name))
    {
        return old.map(str::to_owned);
    }

    let mut renamed = Object::new();
    for (name, value) in values {
        if let Some(name) = alteration
            .new_names
            .get(&name)
            .cloned()
            .unwrap_or(Some(name))
        {
            renamed.insert(name, value);
        }
    }
    (!renamed.is_empty()).then(|| Json::Object(renamed).to_string())
}
