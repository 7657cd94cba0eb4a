//! The table of a topic of `ottla capture`, which has the source's columns and rows.
//!
//! A new copy deletes all rows and replaces the columns. Nothing is committed until its end, so
//! readers go from the old table to the new one in one snapshot. A migration that has changed no
//! value only alters the columns.

use ottla_formats::Schema;
use ottla_kafka::ConsumerRecord;

use super::TopicTables;
use super::retention::DivergenceRisk;
use super::tables::PendingTable;
use crate::columns::NewNames;
use crate::decoder::{CaptureEvent, Kind, RowError, SourceColumns};
use crate::error::Result;
use crate::table::Update;

/// The columns of a captured table after a migration.
pub(super) struct Migration {
    schema: Schema,
    source_columns: SourceColumns,
}

impl TopicTables {
    /// Applies a database change event from `ottla capture` to the lake table's unwritten rows.
    /// Returns true if the event added a row to the column buffers.
    pub(super) fn add_captured(
        &mut self,
        event: CaptureEvent,
        record: &ConsumerRecord,
    ) -> Result<bool, RowError> {
        let PendingTable {
            columns,
            latest: Some(latest),
            ..
        } = &mut self.records
        else {
            return Ok(false);
        };

        let CaptureEvent {
            kind,
            sequence,
            lsn,
            schema,
            row,
            rest,
            source_columns,
        } = event;
        let has_key = matches!(kind, Kind::Copied | Kind::Upsert | Kind::Delete);
        let (id, may_repeat) = if has_key {
            self.decoder.captured_key(record)?
        } else {
            Default::default()
        };

        if has_key && kind != Kind::Delete && row.is_null() {
            return Err(RowError::Bad(
                "the change event has no row in `after`".into(),
            ));
        }

        let progress = &mut self.progress;
        // Only the beginning of a copy sets the first sequence.
        if progress.sequence.is_empty() {
            progress.doubt = Some(DivergenceRisk::Records);
        }

        // The source repeats changes after a kill. Writing a key's last change again is harmless.
        if let Some(sequence) = sequence {
            if sequence < progress.sequence || sequence == progress.sequence && may_repeat {
                return Ok(false);
            }
            progress.sequence = sequence;
        }

        // After a rollback of the table, rows are read again that a later migration has overtaken.
        let names = schema.fields().iter().map(|field| field.name());
        if has_key && !self.source_columns.is_empty() && !names.eq(self.source_columns.values()) {
            progress.doubt.get_or_insert(DivergenceRisk::Records);
        }
        progress.is_captured = true;
        progress.lsn = lsn.unwrap_or(progress.lsn);
        self.is_replacing = kind == Kind::Begin && latest.rows > 0
            || matches!(kind, Kind::Copied | Kind::Failed) && self.is_replacing;

        match kind {
            Kind::Position => {}
            Kind::Failed => progress.doubt = Some(DivergenceRisk::FailedCopy),
            Kind::Truncate => latest.truncate(),
            Kind::Dropped => {
                latest.truncate();
                progress.doubt = None;
            }
            Kind::Altered => {
                self.migration = Some(Migration {
                    schema,
                    source_columns,
                });
            }
            Kind::Begin => {
                latest.truncate();
                self.source_columns = source_columns;
                columns.replace(&schema).map_err(RowError::Failed)?;
                progress.sequence = "0".into();
                progress.doubt = None;
                progress.rest_rows = 0;
            }
            Kind::Copied | Kind::Upsert | Kind::Delete => {
                let has_row = kind != Kind::Delete;
                let id = if may_repeat {
                    latest
                        .update_duplicate_count(id, has_row)
                        .map_err(RowError::Failed)?
                } else {
                    Some(id)
                };
                let Some(id) = id else { return Ok(false) };
                if has_row {
                    columns.set_captured(&schema, &row, rest);
                    columns.set_id(Some(&id)).map_err(RowError::Failed)?;
                }

                let row = has_row.then_some(columns.rows() as u32);
                let partition = record.partition;
                latest.push(Update {
                    id,
                    row,
                    partition,
                    timestamp: record.timestamp,
                    ..Update::default()
                });
                return Ok(has_row);
            }
        }
        Ok(false)
    }

    /// Adds, drops, renames and widens columns as the source has. Applying a migration again
    /// changes nothing, since columns are matched by their numbers.
    pub(super) async fn migrate(
        &mut self,
        Migration {
            schema,
            source_columns,
        }: Migration,
    ) -> Result {
        self.records.flush().await?;
        let mut new_names = NewNames::new();
        for (number, name) in &self.source_columns {
            let new_name = source_columns.get(number);
            if new_name != Some(name) {
                new_names.insert(name.clone(), new_name.cloned());
            }
        }

        self.source_columns = source_columns;

        let PendingTable {
            table,
            columns,
            files,
            latest: Some(latest),
        } = &mut self.records
        else {
            return Ok(());
        };

        let alteration = columns.alter(&schema, new_names)?;
        let has_rest = self.progress.rest_rows > 0 || !alteration.unplaced.is_empty();
        if has_rest && !alteration.new_names.is_empty() {
            self.progress.rest_rows = latest.rewrite_rest(table, files, &alteration).await?;
        }
        Ok(())
    }
}
