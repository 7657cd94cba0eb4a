//! A topic's two tables, and the records that are on their way into them.

use std::sync::Arc;

use iceberg::spec::{PrimitiveType, Type};
use ottla_formats::registry::Registry;
use ottla_formats::topic::Names;
use ottla_kafka::ConsumerRecord;
use ottla_process::now_ms;

use super::captured::Migration;
use super::progress::{Progress, RejectedOffsets};
use super::retention::{DivergenceRisk, Retention};
use crate::catalog::TableName;
use crate::columns::{Columns, REST, TIMESTAMP, VALUE, first_schema, type_text};
use crate::decoder::{Decoder, Effect, KeyShape, RowError, SourceColumns, Truncate};
use crate::error::{Error, Result};
use crate::settings::{Mode, TableSettings};
use crate::state::{ColumnText, LastError, Status, shortened};
use crate::table::{DataFiles, LatestRows, Table, TableContext};

/// The column of the reason in the table of errors.
const REASON: &str = "error";
/// The property with the former names and the numbers of fields.
const NAMES: &str = "ottla-names-v1";
/// The property with the fields and types of the keys so far.
const KEY_SHAPE: &str = "ottla-key-shape-v1";
/// The property with the [`SourceColumns`] of a captured table.
const SOURCE_COLUMNS: &str = "ottla-source-columns-v1";
/// The property with the last time at which a table of current rows had all records of its topic.
const CAUGHT_UP: &str = "ottla.caught.up.ms";
/// A writer notes every few seconds that it has caught up.
const SLACK_MS: i64 = 20_000;
/// The length limit of a column's type in the list of tables.
const TYPE_CHARS_MAX: usize = 200;

/// The two lake tables of one topic, with their uncommitted rows. One holds the topic's records,
/// and the other the errors for rejected records.
pub(crate) struct TopicTables {
    topic: String,
    pub(super) records: PendingTable,
    errors: PendingTable,
    pub(super) decoder: Decoder,
    stops_at_errors: bool,
    /// The columns that the table's settings give a type.
    declared: Vec<String>,
    committed: Progress,
    /// The progress including the records that are not committed yet.
    pub(crate) progress: Progress,
    /// How far the table had come before a rollback. The errors have not gone back.
    furthest: Progress,
    rejected: RejectedOffsets,
    pub(super) last_bad_record: Option<LastError>,
    /// A new copy of a captured table is arriving.
    pub(super) is_replacing: bool,
    /// Empty unless the table is captured.
    pub(super) source_columns: SourceColumns,
    /// A migration that has to be applied before the next record.
    pub(super) migration: Option<Migration>,
    /// A `TRUNCATE` that has to be applied before the next record.
    truncate: Option<Truncate>,
    retention: Retention,
    /// All records that were written before this time have been read.
    caught_up_ms: i64,
    /// How much older than `caught_up_ms` the records may be without a doubt. A running writer
    /// learns only now and then that it has caught up.
    slack_ms: i64,
    /// The `caught_up_ms` that this writer has seen itself and not assumed, or else 0.
    seen_caught_up_ms: i64,
}

/// A lake table, with the rows that are buffered for its next commit.
pub(super) struct PendingTable {
    pub(super) table: Table,
    pub(super) columns: Columns,
    pub(super) files: DataFiles,
    pub(super) latest: Option<LatestRows>,
}

impl TopicTables {
    /// Opens a topic's two Iceberg tables, one for its records and one for rejected records, and
    /// reads the progress that they have committed.
    pub(crate) async fn open(
        home: &TableContext,
        topic: &str,
        mut settings: TableSettings,
        registry: Option<Arc<dyn Registry>>,
    ) -> Result<Self> {
        // The errors are loaded first. Loaded later, they might have forgotten bad records that are
        // still ahead of the table's offsets.
        let [name, name_of_errors] = TableName::records_and_errors(topic, settings.table.as_ref());
        let of_errors = [
            (VALUE, PrimitiveType::Binary),
            (REASON, PrimitiveType::String),
        ];
        let errors = Table::open(
            home,
            name_of_errors,
            first_schema(&of_errors)?,
            settings.adopts,
        )
        .await?;

        let mut records = Table::open(home, name, first_schema(&[])?, settings.adopts).await?;
        let furthest = Progress::read(records.metadata().properties(), topic)?;
        let mut committed = Progress::read(records.state_properties(), topic)?;
        committed.keeps_latest |= committed.topic_id.is_empty() && settings.keeps_latest;
        settings.keeps_latest = committed.keeps_latest;
        if committed.mode.is_some_and(Mode::widens) && !committed.is_captured {
            records.undo_widening().await?;
        }

        let has_logical_types = *settings
            .has_logical_types
            .get_or_insert(!committed.is_first_version);
        committed.is_first_version &= !has_logical_types;

        let mut of_errors = TableSettings {
            columns: Vec::new(),
            keeps_latest: false,
            ..settings.clone()
        };
        of_errors
            .partitions
            .retain(|(column, _)| column == TIMESTAMP);

        let errors = PendingTable::open(errors, &of_errors).await?;
        let records = PendingTable::open(records, &settings).await?;
        let table = records.table.metadata();
        let mut names: [Names; 2] = table
            .properties()
            .get(NAMES)
            .map(|json| serde_json::from_str(json))
            .transpose()?
            .unwrap_or_default();
        collect_field_names(
            &mut names[0],
            &Type::Struct(table.current_schema().as_struct().clone()),
        );

        let caught_up_ms = records
            .table
            .state_properties()
            .get(CAUGHT_UP)
            .and_then(|ms| ms.parse().ok());
        let caught_up_ms = caught_up_ms.or(table
            .current_snapshot()
            .map(|snapshot| snapshot.timestamp_ms()));
        let caught_up_ms = if records
            .latest
            .as_ref()
            .is_some_and(|latest| latest.rows > 0)
        {
            caught_up_ms
        } else {
            None
        };

        let mut decoder = Decoder::new(topic, committed.mode, &settings, registry, names);
        decoder.key_shape = table
            .properties()
            .get(KEY_SHAPE)
            .and_then(|json| serde_json::from_str(json).ok())
            .unwrap_or_default();

        let source_columns = table
            .properties()
            .get(SOURCE_COLUMNS)
            .map(|json| serde_json::from_str(json));
        Ok(Self {
            is_replacing: false,
            source_columns: source_columns.transpose()?.unwrap_or_default(),
            migration: None,
            truncate: None,
            seen_caught_up_ms: 0,
            retention: Retention::default(),
            caught_up_ms: caught_up_ms.unwrap_or_else(now_ms),
            slack_ms: if caught_up_ms.is_some() { 0 } else { SLACK_MS },
            decoder,
            furthest,
            topic: topic.to_owned(),
            records,
            errors,
            stops_at_errors: settings.stops_at_errors,
            declared: settings.columns.into_iter().map(|(name, _)| name).collect(),
            progress: committed.clone(),
            committed,
            rejected: RejectedOffsets::default(),
            last_bad_record: None,
        })
    }

    /// Prepares to continue copying a topic into its lake tables, by reconciling the saved offsets
    /// with the log start offsets `starts`. Reports records that were deleted unread, and a
    /// recreated topic. Fails if `topic_id` belongs to a deleted predecessor of the topic, since
    /// rereading that would duplicate rows.
    pub(crate) fn resume(
        &mut self,
        topic_id: &str,
        starts: &[i64],
        retention: Retention,
    ) -> Result {
        // Reading it again would double its rows.
        if topic_id == self.progress.former_topic_id {
            return Err(Error::Table(
                "a broker still tells of the deleted topic of this name".into(),
            ));
        }

        if !["", topic_id].contains(&&*self.progress.topic_id) {
            let sentence = format!(
                "the topic was replaced; the table has the former one up to the offsets {:?}",
                self.progress.offsets
            );
            self.last_bad_record = Some(LastError::now(&sentence));
        }

        let is_cut = self.progress.topic_id != topic_id
            && retention.record_ms.is_some()
            && starts.iter().any(|start| *start > 0);
        let is_replaced = self.progress.is_captured && self.progress.topic_id != topic_id;
        let lost = self.progress.resume(topic_id, starts);
        self.retention = retention;

        if let Some(latest) = &mut self.records.latest {
            latest.has_partitions = starts.len() > 1;
            // An idle table still lists expired files, which other engines remove as orphans.
            if latest.lost_deletions_ms.take() >= Some(retention.oldest_deletion_ms(now_ms())) {
                self.progress.doubt.get_or_insert(DivergenceRisk::Deletions);
            }
        }

        if self.progress.keeps_latest && (is_cut || is_replaced || lost > 0) {
            self.progress.doubt = Some(DivergenceRisk::Records);
        }
        if lost > 0 {
            tracing::warn!(
                "{}: {lost} offsets were deleted from the topic before they were read",
                self.topic
            );
        }

        self.rejected = RejectedOffsets::read(self.errors.table.metadata().properties(), topic_id)?;
        self.rejected.forget_before(&self.progress.offsets);
        Ok(())
    }

    /// Tells whether the lake writer must track when it last caught up with its topic, to handle
    /// deletions correctly. It must if compaction could remove tombstones before they are read. It
    /// also must if the table remembers deleted keys, which it keeps until the writer has caught
    /// up.
    pub(crate) fn must_track_catch_up(&self) -> bool {
        self.retention.tombstone_ms.is_some()
            || self
                .records
                .latest
                .as_ref()
                .is_some_and(|latest| latest.has_partitions)
    }

    /// Records that the writer has read everything that was in the topic at `time_ms`.
    pub(crate) fn note_caught_up(&mut self, time_ms: i64) {
        self.caught_up_ms = time_ms;
        self.slack_ms = SLACK_MS;
        self.seen_caught_up_ms = time_ms;
    }

    /// Advances the next offset to consume from `partition` to `offset`.
    pub(crate) fn advance_to(&mut self, partition: usize, offset: i64) {
        self.progress.offsets[partition] = offset.max(self.progress.offsets[partition]);
    }

    /// Notes that compaction has removed unread records. If the writer has been behind for longer
    /// than tombstones are retained, flags that the table may have missed deletes.
    pub(crate) fn note_compaction(&mut self) {
        if self
            .retention
            .tombstone_ms
            .is_some_and(|ms| now_ms() - self.caught_up_ms - self.slack_ms > ms)
        {
            self.progress
                .doubt
                .get_or_insert(DivergenceRisk::Tombstones);
        }
    }

    /// Decodes records into rows, and writes full batches to data files. An outer error means that
    /// writing failed. An inner error means that a record was rejected; the records before it can
    /// still be committed.
    pub(crate) async fn write(&mut self, mut records: &[ConsumerRecord]) -> Result<Result> {
        while !records.is_empty() {
            let taken = if self.decoder.may_block() {
                tokio::task::block_in_place(|| self.decode_records(records))
            } else {
                self.decode_records(records)
            };
            match taken {
                Ok(count) => records = &records[count..],
                Err(error) => return Ok(Err(error)),
            }
            if let Some(migration) = self.migration.take() {
                Box::pin(self.migrate(migration)).await?;
            }
            if let Some(truncate) = self.truncate.take() {
                Box::pin(self.apply_truncate(truncate)).await?;
            }

            for pending in [&mut self.records, &mut self.errors] {
                if pending.is_full() {
                    self.progress.incomplete_rows += pending.flush().await?;
                }
            }
        }
        Ok(Ok(()))
    }

    /// Decodes records into rows for the topic's table, diverting bad records to its error table.
    /// Stops at a migration or a `TRUNCATE`, or once either table's pending batch is full. Returns
    /// how many records were consumed.
    fn decode_records(&mut self, records: &[ConsumerRecord]) -> Result<usize> {
        self.decoder.detect_format(records)?;
        for (index, record) in records.iter().enumerate() {
            self.advance_to(record.partition as usize, record.offset);
            if !self.rejected.contains(record.partition, record.offset) {
                match self.add(record) {
                    Ok(()) => {}
                    Err(RowError::Bad(reason)) => self.reject(record, &reason)?,
                    Err(RowError::Failed(error)) => return Err(error),
                }
            }

            if self.progress.is_captured && self.rejected.contains(record.partition, record.offset)
            {
                self.progress
                    .doubt
                    .get_or_insert(DivergenceRisk::RejectedEvent);
            }

            self.progress.offsets[record.partition as usize] = record.offset + 1;
            let is_interrupted = self.migration.is_some() || self.truncate.is_some();
            if self.records.is_full() || self.errors.is_full() || is_interrupted {
                return Ok(index + 1);
            }
        }
        Ok(records.len())
    }

    /// Decodes a record, and adds its row or change to the pending batch.
    fn add(&mut self, record: &ConsumerRecord) -> Result<(), RowError> {
        if !self.follow_edition(record)? {
            return Ok(());
        }

        let PendingTable {
            columns, latest, ..
        } = &mut self.records;
        let has_row = match latest {
            None => self.decoder.decode(record, columns).map(|()| true)?,
            Some(latest) => match self.decoder.decode_update(record, columns)? {
                Effect::Captured(event) => self.add_captured(event, record)?,
                Effect::Update(update) => {
                    let has_row = update.row.is_some();
                    latest.push(update);
                    // A capture replaces all rows when their key changes.
                    if self.decoder.key_shape.has_changed && !self.progress.is_captured {
                        self.progress.doubt.get_or_insert(DivergenceRisk::Keys);
                    }
                    has_row
                }
                Effect::Truncate(truncate) => {
                    self.truncate = Some(truncate);
                    false
                }
                Effect::TruncateAll if self.progress.offsets.len() == 1 => {
                    latest.truncate();
                    self.forget_doubts();
                    false
                }
                Effect::TruncateAll => {
                    self.progress.doubt.get_or_insert(DivergenceRisk::Truncate);
                    return Err(RowError::Bad(
                        "a TRUNCATE has no order among several partitions, so the rows stay".into(),
                    ));
                }
            },
        };

        self.progress.rest_rows += u64::from(
            has_row
                && self
                    .records
                    .columns
                    .end_row(&self.progress.topic_id, record),
        );
        Ok(())
    }

    /// Deletes the rows that a `TRUNCATE` stands for, including those not yet committed.
    async fn apply_truncate(&mut self, truncate: Truncate) -> Result {
        self.progress.incomplete_rows += self.records.flush().await?;
        let PendingTable {
            table,
            files,
            latest: Some(latest),
            ..
        } = &mut self.records
        else {
            return Ok(());
        };

        let topic_id = &self.progress.topic_id;
        if !latest
            .delete_truncated(table, files, &truncate, topic_id)
            .await?
        {
            self.progress.doubt.get_or_insert(DivergenceRisk::Truncate);
        } else if self.progress.offsets.len() == 1 && latest.is_empty() {
            self.forget_doubts();
        }
        Ok(())
    }

    /// Notes that the table is as empty as its source, whatever it has missed before.
    pub(super) fn forget_doubts(&mut self) {
        self.progress.doubt = None;
        self.decoder.key_shape = KeyShape::default();
    }

    /// Adds a bad record to the topic's error table, or fails if `errors=stop` is set. Skips a
    /// record that was handled before and is only being read again after a table rollback.
    fn reject(&mut self, record: &ConsumerRecord, reason: &str) -> Result {
        if self.furthest.topic_id == self.progress.topic_id
            && Some(&record.offset) < self.furthest.offsets.get(record.partition as usize)
        {
            return Ok(());
        }

        let message = format!(
            "partition {}, offset {}: {reason}",
            record.partition, record.offset
        );
        if self.stops_at_errors {
            return Err(Error::Stopped(format!(
                "{message}; to go on, add the topic again with errors=table"
            )));
        }

        let columns = &mut self.errors.columns;
        columns.set_bytes(
            VALUE,
            PrimitiveType::Binary,
            record.value.as_deref().unwrap_or_default(),
        )?;
        columns.set_bytes(REASON, PrimitiveType::String, reason.as_bytes())?;
        columns.end_row(&self.progress.topic_id, record);
        self.rejected.insert(record.partition, record.offset);
        self.last_bad_record = Some(LastError::now(&message));
        Ok(())
    }

    /// Returns whether the writer's progress in the topic, such as its offsets, has changed since
    /// the last commit to the tables.
    pub(crate) fn has_uncommitted_progress(&self) -> bool {
        self.progress != self.committed
    }

    /// Returns whether to put off the commit because a captured table is being copied anew.
    /// Committing now would show readers a partial copy in place of the complete old one.
    pub(crate) fn should_defer_commit(&self) -> bool {
        self.is_replacing && !self.is_full()
    }

    /// Tells whether the lake table has an uncommitted PostgreSQL log position (LSN) that can be
    /// committed now. The `ottla capture` command waits for such a commit.
    pub(crate) fn capture_awaits_commit(&self) -> bool {
        self.progress.lsn != self.committed.lsn && !self.should_defer_commit()
    }

    /// Closes the topic's tables. If all rows are committed, the index from keys to their latest
    /// rows is kept for the next writer to reuse.
    pub(crate) fn close(self) -> Result {
        let is_committed = !self.has_uncommitted_progress();
        match self.records.latest {
            Some(latest) if is_committed => latest.close(&self.records.table),
            _ => Ok(()),
        }
    }

    /// Tells whether the uncommitted state of the topic's tables has reached a memory limit, so
    /// that a commit must not wait any longer.
    pub(crate) fn is_full(&self) -> bool {
        self.records.files.is_full() || self.errors.files.is_full() || self.rejected.is_full()
    }

    /// Commits a topic's table of errors and its table of records. After a failure, both have to be
    /// opened again.
    pub(crate) async fn commit(&mut self) -> Result {
        self.commit_errors().await?;
        self.progress.mode = self.decoder.mode;
        if self.progress.mode.is_some_and(|mode| mode != Mode::Raw) {
            self.records.columns.declare_rest();
        }

        self.progress.incomplete_rows += self.records.flush().await?;
        let misfits = Vec::from_iter(self.records.columns.take_mismatched_fields()).join(", ");
        if !misfits.is_empty() {
            let place = if self.progress.is_captured {
                REST
            } else {
                "an extra column"
            };
            self.last_bad_record = Some(LastError::now(&format!(
                "{place} has the exact values that are rounded or null in these columns: {misfits}"
            )));
        }

        if self.decoder.take_key_change() && self.progress.keeps_latest {
            self.last_bad_record = Some(LastError::now(
                "the key has other fields than before, so the rows of earlier keys stay",
            ));
        }

        if self.progress.incomplete_rows > self.committed.incomplete_rows {
            self.last_bad_record = Some(LastError::now(
                "an update lacks a large value that the table never had, which is null: take a snapshot at the source",
            ));
        }

        let PendingTable {
            table,
            columns,
            files,
            latest,
        } = &mut self.records;
        let mut properties = self.progress.properties(&self.topic);
        properties.extend(
            self.decoder
                .names()
                .map(|names| (NAMES.to_owned(), serde_json::json!(names).to_string())),
        );

        if latest.is_some() {
            properties.insert(CAUGHT_UP.to_owned(), self.caught_up_ms.to_string());
        }
        if self.progress.is_captured {
            properties.insert(
                SOURCE_COLUMNS.to_owned(),
                serde_json::to_string(&self.source_columns)?,
            );
        }

        if let Some(latest) = latest.as_mut() {
            // A record that is still unread may have been written while the topic had the deletion.
            let expired_ms = self.retention.oldest_deletion_ms(self.seen_caught_up_ms);
            properties.extend(latest.write_deleted_keys(table, expired_ms).await?);
            properties.insert(
                KEY_SHAPE.to_owned(),
                serde_json::to_string(&self.decoder.key_shape)?,
            );
        }

        let seen_id = table.metadata().last_column_id();
        table.append(files, properties, latest.as_mut()).await?;
        self.committed.clone_from(&self.progress);
        self.rejected.forget_before(&self.committed.offsets);

        let is_inferred =
            self.progress.mode.is_some_and(Mode::widens) && !self.progress.is_captured;
        if is_inferred && Box::pin(table.widen(&self.declared, seen_id, latest.as_mut())).await? {
            columns.follow(table.metadata())?;
        }
        Ok(())
    }

    /// Flushes the rejected records and commits them to the topic's error table, if there are any.
    pub(crate) async fn commit_errors(&mut self) -> Result {
        self.errors.flush().await?;
        if self.errors.files.is_empty() {
            return Ok(());
        }
        self.errors
            .table
            .append(
                &mut self.errors.files,
                self.rejected.properties(&self.progress.topic_id),
                None,
            )
            .await
    }

    /// Compacts files and expires snapshots in a topic's two Iceberg tables, one for its records
    /// and one for errors. Commit all written rows before calling this.
    pub(crate) async fn maintain(&mut self) -> Result {
        self.records
            .table
            .maintain(self.records.latest.as_mut())
            .await?;
        self.errors.table.maintain(None).await
    }

    /// Fills in `status` with the lake table's committed state, such as its row counts, offsets and
    /// columns.
    pub(crate) fn describe(&self, status: &mut Status) {
        let table = self.records.table.metadata();
        (status.rows, status.files, status.bytes) = self.records.table.totals();
        (status.error_rows, ..) = self.errors.table.totals();
        status.snapshots = table.snapshots().len();
        status.committed_ms = table
            .current_snapshot()
            .map(|snapshot| snapshot.timestamp_ms());
        status.location = Some(table.location().to_owned());
        status.mode = self.committed.mode.map(|mode| mode.name().to_owned());
        status.lost = self.committed.lost;
        status.rows = self
            .records
            .latest
            .as_ref()
            .map_or(status.rows, |latest| latest.rows);

        status.rest_rows = self.committed.rest_rows;
        status.incomplete_rows = self.committed.incomplete_rows;
        status.keeps_latest = self.committed.keeps_latest;
        status.topic_id.clone_from(&self.committed.topic_id);
        status.offsets.clone_from(&self.committed.offsets);

        let columns = table
            .current_schema()
            .as_struct()
            .fields()
            .iter()
            .map(|field| ColumnText {
                name: field.name.clone(),
                kind: shortened(&type_text(&field.field_type), TYPE_CHARS_MAX),
            });
        status.columns = columns.collect();

        // A copy that has failed halfway is never committed, but the status has to show it.
        let has_failed =
            self.should_defer_commit() && self.progress.doubt == Some(DivergenceRisk::FailedCopy);
        let shown = if has_failed {
            &self.progress
        } else {
            &self.committed
        };
        status.source_lsn = shown.is_captured.then_some(shown.lsn);

        // A divergence risk persists, so it takes precedence over a single record's error.
        let doubt = shown.doubt.map(DivergenceRisk::message);
        status.may_differ = doubt.is_some();
        let is_ended = |error: &mut LastError| {
            DivergenceRisk::ALL
                .iter()
                .any(|doubt| doubt.message() == error.message)
                && doubt != Some(&error.message)
        };
        status.last_error.take_if(is_ended);

        match (doubt, &self.last_bad_record) {
            (Some(doubt), _)
                if status
                    .last_error
                    .as_ref()
                    .is_some_and(|error| error.message == doubt) => {}
            (Some(doubt), _) => status.last_error = Some(LastError::now(doubt)),
            (None, Some(bad)) => status.last_error = Some(bad.clone()),
            (None, None) => {}
        }
    }
}

impl PendingTable {
    /// Prepares an Iceberg table for writing by applying its configured columns and partitioning.
    /// If the table keeps only each key's latest row (`keep=latest`), also loads its index of keys.
    async fn open(mut table: Table, settings: &TableSettings) -> Result<Self> {
        let columns_of = |table: &Table| {
            Columns::for_table(table.metadata(), settings.has_logical_types == Some(true))
        };
        let mut columns = columns_of(&table)?;
        if settings.keeps_latest {
            columns.set_id(None)?;
            columns.declare_rest();
        }

        table
            .set_schema(&*columns.declare_all(&settings.columns)?)
            .await?;
        table.partition_by(&settings.partitions).await?;
        table.row_retention_ms = settings.retention_ms;
        table.has_lookups = settings.keeps_latest;

        let latest = if settings.keeps_latest {
            Some(LatestRows::load(&table).await?)
        } else {
            None
        };
        let mut columns = columns_of(&table)?;
        if settings.keeps_latest {
            columns.set_mirror();
        }

        Ok(Self {
            columns,
            table,
            files: DataFiles::default(),
            latest,
        })
    }

    /// Tells whether the buffer of new rows is full. In a table that keeps the latest row per key,
    /// a full buffer of pending updates counts too.
    fn is_full(&self) -> bool {
        self.columns.is_full() || self.latest.as_ref().is_some_and(LatestRows::is_full)
    }

    /// Writes the buffered rows to data files, without committing. Returns the number of partial
    /// updates whose omitted values could not be filled in from the table's existing rows.
    pub(super) async fn flush(&mut self) -> Result<u64> {
        let (schema, batch) = self.columns.take_batch()?;
        match &mut self.latest {
            Some(latest) => {
                latest
                    .write(&self.table, &mut self.files, schema, batch)
                    .await
            }
            None => self
                .files
                .write(&self.table, schema, batch)
                .await
                .map(|_| 0),
        }
    }
}

/// Adds all field names nested in the Iceberg type `kind` to `names`. A record field's alias can
/// then match an existing table column, even if no record read so far has used that column's name.
fn collect_field_names(names: &mut Names, kind: &Type) {
    match kind {
        Type::Struct(members) => {
            for field in members.fields() {
                collect_field_names(names.add(&field.name), &field.field_type);
            }
        }
        Type::List(list) => collect_field_names(names, &list.element_field.field_type),
        Type::Map(map) => collect_field_names(names, &map.value_field.field_type),
        _ => {}
    }
}
