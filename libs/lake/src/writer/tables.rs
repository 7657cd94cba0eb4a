//! A topic's two tables, and the records that are on their way into them.

use std::sync::Arc;

use iceberg::spec::{PrimitiveType, Transform};
use ottla_kafka::ConsumerRecord;
use ottla_schema::registry::Registry;

use super::progress::{Progress, Rejected};
use crate::catalog::{ERRORS, RECORDS, TableName};
use crate::columns::{Columns, VALUE, first_schema, type_text};
use crate::decoder::{Decoder, Refusal};
use crate::error::{Error, Result};
use crate::settings::{Mode, TableSettings};
use crate::state::{ColumnText, LastError, Status, shortened};
use crate::table::{DataFiles, Home, Table};

/// The column of the reason in the table of errors.
const REASON: &str = "error";
/// Of one column's type in the list of tables.
const TYPE_CHARS_MAX: usize = 200;

pub(crate) struct TopicTables {
    topic: String,
    records: Pending,
    errors: Pending,
    decoder: Decoder,
    stops_at_errors: bool,
    committed: Progress,
    /// With the records that are not committed yet.
    pub(crate) progress: Progress,
    rejected: Rejected,
    last_bad_record: Option<LastError>,
}

/// A table with the rows of its next commit.
struct Pending {
    table: Table,
    columns: Columns,
    files: DataFiles,
}

impl TopicTables {
    pub(crate) async fn open(
        home: &Home,
        topic: &str,
        settings: TableSettings,
        registry: Option<Arc<dyn Registry>>,
    ) -> Result<Self> {
        // The errors are loaded first. Loaded later, they might have forgotten bad records that are
        // still ahead of the table's offsets.
        let of_errors = [(VALUE, PrimitiveType::Binary), (REASON, PrimitiveType::String)];
        let errors =
            Pending::open(home, TableName::new(ERRORS, topic), &of_errors, settings.partition).await?;
        let records = Pending::open(home, TableName::new(RECORDS, topic), &[], settings.partition).await?;
        let committed = Progress::read(records.table.metadata().properties(), topic)?;
        Ok(Self {
            decoder: Decoder::new(topic, committed.mode.or(settings.mode), registry, settings.is_restricted),
            topic: topic.to_owned(),
            records,
            errors,
            stops_at_errors: settings.stops_at_errors,
            progress: committed.clone(),
            committed,
            rejected: Rejected::default(),
            last_bad_record: None,
        })
    }

    /// Goes on with a topic whose partitions begin at these offsets.
    pub(crate) fn resume(&mut self, topic_id: &str, starts: &[i64]) -> Result {
        // Reading it again would double its rows.
        if topic_id == self.progress.former_topic_id {
            return Err(Error::Table("a broker still tells of the deleted topic of this name".into()));
        }
        let lost = self.progress.resume(topic_id, starts);
        if lost > 0 {
            tracing::warn!(
                "{}: {lost} offsets were deleted from the topic before they were read",
                self.topic
            );
        }
        self.rejected = Rejected::read(self.errors.table.metadata().properties(), topic_id)?;
        self.rejected.forget_before(&self.progress.offsets);
        Ok(())
    }

    /// The inner error says why a record cannot be taken. Those before it can still be committed.
    pub(crate) async fn write(&mut self, mut records: &[ConsumerRecord]) -> Result<Result> {
        while !records.is_empty() {
            let taken = match self.decoder.may_block() {
                true => tokio::task::block_in_place(|| self.take(records)),
                false => self.take(records),
            };
            match taken {
                Ok(count) => records = &records[count..],
                Err(error) => return Ok(Err(error)),
            }
            for pending in [&mut self.records, &mut self.errors] {
                if pending.columns.is_full() {
                    pending.flush().await?;
                }
            }
        }
        Ok(Ok(()))
    }

    /// Takes records until a batch is full, and counts them.
    fn take(&mut self, records: &[ConsumerRecord]) -> Result<usize> {
        self.decoder.choose_mode(records)?;
        for (index, record) in records.iter().enumerate() {
            if !self.rejected.contains(record.partition, record.offset) {
                match self.decoder.decode(record, &mut self.records.columns) {
                    Ok(()) => self.records.columns.end_row(&self.progress.topic_id, record),
                    Err(Refusal::Bad(reason)) => self.reject(record, &reason)?,
                    Err(Refusal::Failed(error)) => return Err(error),
                }
            }
            self.progress.offsets[record.partition as usize] = record.offset + 1;
            if self.records.columns.is_full() || self.errors.columns.is_full() {
                return Ok(index + 1);
            }
        }
        Ok(records.len())
    }

    fn reject(&mut self, record: &ConsumerRecord, reason: &str) -> Result {
        let message = format!("partition {}, offset {}: {reason}", record.partition, record.offset);
        if self.stops_at_errors {
            return Err(Error::Stopped(format!(
                "{message}; to go on, add the topic again with errors=table"
            )));
        }
        let columns = &mut self.errors.columns;
        columns.set_bytes(VALUE, PrimitiveType::Binary, record.value.as_deref().unwrap_or_default())?;
        columns.set_bytes(REASON, PrimitiveType::String, reason.as_bytes())?;
        columns.end_row(&self.progress.topic_id, record);
        self.rejected.insert(record.partition, record.offset);
        self.last_bad_record = Some(LastError::now(&message));
        Ok(())
    }

    pub(crate) fn has_news(&self) -> bool {
        self.progress != self.committed
    }

    /// Whether waiting longer for a commit would take too much memory.
    pub(crate) fn is_full(&self) -> bool {
        self.records.files.is_full() || self.errors.files.is_full() || self.rejected.is_full()
    }

    /// After an error the tables have to be opened again.
    pub(crate) async fn commit(&mut self) -> Result {
        self.commit_errors().await?;
        self.progress.mode = self.decoder.mode;
        if matches!(self.progress.mode, Some(Mode::Json | Mode::Registry)) {
            self.records.columns.declare_rest();
        }
        self.records.flush().await?;
        self.records.table.append(&mut self.records.files, self.progress.properties(&self.topic)).await?;
        self.committed.clone_from(&self.progress);
        self.rejected.forget_before(&self.committed.offsets);
        Ok(())
    }

    pub(crate) async fn commit_errors(&mut self) -> Result {
        self.errors.flush().await?;
        if self.errors.files.is_empty() {
            return Ok(());
        }
        self.errors
            .table
            .append(&mut self.errors.files, self.rejected.properties(&self.progress.topic_id))
            .await
    }

    /// Merges and expires. All rows have to be committed.
    pub(crate) async fn maintain(&mut self) -> Result {
        self.records.table.maintain().await?;
        self.errors.table.maintain().await
    }

    /// Writes the committed figures into a status.
    pub(crate) fn describe(&self, status: &mut Status) {
        let table = self.records.table.metadata();
        (status.rows, status.files, status.bytes) = self.records.table.totals();
        (status.error_rows, ..) = self.errors.table.totals();
        status.snapshots = table.snapshots().len();
        status.committed_ms = table.current_snapshot().map(|snapshot| snapshot.timestamp_ms());
        status.location = Some(table.location().to_owned());
        status.mode = self.committed.mode.map(|mode| mode.name().to_owned());
        status.lost = self.committed.lost;
        status.topic_id.clone_from(&self.committed.topic_id);
        status.offsets.clone_from(&self.committed.offsets);
        let columns = table.current_schema().as_struct().fields().iter().map(|field| ColumnText {
            name: field.name.clone(),
            kind: shortened(&type_text(&field.field_type), TYPE_CHARS_MAX),
        });
        status.columns = columns.collect();
        if let Some(bad) = &self.last_bad_record {
            status.last_error = Some(bad.clone());
        }
    }
}

impl Pending {
    async fn open(
        home: &Home,
        name: TableName,
        first_columns: &[(&str, PrimitiveType)],
        partition: Option<Transform>,
    ) -> Result<Self> {
        let mut table = Table::open(home, name, first_schema(first_columns)?).await?;
        let columns = Columns::of_table(table.metadata())?;
        table.partition_by(partition).await?;
        Ok(Self { table, columns, files: DataFiles::default() })
    }

    async fn flush(&mut self) -> Result {
        self.files.write(&self.table, self.columns.take_batch()?).await
    }
}
