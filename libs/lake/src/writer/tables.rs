//! A topic's two tables, and the records that are on their way into them.

use std::sync::Arc;

use iceberg::spec::{PrimitiveType, Type};
use ottla_kafka::ConsumerRecord;
use ottla_schema::registry::Registry;
use ottla_schema::topic::Names;

use super::progress::{Progress, Rejected};
use crate::catalog::{ERRORS, RECORDS, TableName};
use crate::columns::{Columns, TIMESTAMP, VALUE, first_schema, type_text};
use crate::decoder::{Decoder, Refusal};
use crate::error::{Error, Result};
use crate::settings::{Mode, TableSettings};
use crate::state::{ColumnText, LastError, Status, shortened};
use crate::table::{DataFiles, Home, Latest, Table};

/// The column of the reason in the table of errors.
const REASON: &str = "error";
/// The property with the former names and the numbers of fields.
const NAMES: &str = "ottla-names-v1";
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
    /// How far the table had come before a rollback. The errors have not gone back.
    furthest: Progress,
    rejected: Rejected,
    last_bad_record: Option<LastError>,
}

/// A table with the rows of its next commit.
struct Pending {
    table: Table,
    columns: Columns,
    files: DataFiles,
    latest: Option<Latest>,
}

impl TopicTables {
    pub(crate) async fn open(
        home: &Home,
        topic: &str,
        mut settings: TableSettings,
        registry: Option<Arc<dyn Registry>>,
    ) -> Result<Self> {
        // The errors are loaded first. Loaded later, they might have forgotten bad records that are
        // still ahead of the table's offsets.
        let of_errors = [(VALUE, PrimitiveType::Binary), (REASON, PrimitiveType::String)];
        let errors =
            Table::open(home, TableName::new(ERRORS, topic), first_schema(&of_errors)?, settings.adopts)
                .await?;
        let records =
            Table::open(home, TableName::new(RECORDS, topic), first_schema(&[])?, settings.adopts).await?;
        let furthest = Progress::read(records.metadata().properties(), topic)?;
        let mut committed = Progress::read(records.own_properties(), topic)?;
        committed.keeps_latest |= committed.topic_id.is_empty() && settings.keeps_latest;
        settings.keeps_latest = committed.keeps_latest;
        let has_logical_types = *settings.has_logical_types.get_or_insert(!committed.is_first_version);
        committed.is_first_version &= !has_logical_types;

        let mut of_errors = TableSettings { columns: Vec::new(), keeps_latest: false, ..settings.clone() };
        of_errors.partitions.retain(|(column, _)| column == TIMESTAMP);
        let (errors, records) =
            (Pending::open(errors, &of_errors).await?, Pending::open(records, &settings).await?);
        let table = records.table.metadata();
        let mut names: [Names; 2] = table
            .properties()
            .get(NAMES)
            .map(|json| serde_json::from_str(json))
            .transpose()?
            .unwrap_or_default();
        add_names(&mut names[0], &Type::Struct(table.current_schema().as_struct().clone()));
        Ok(Self {
            decoder: Decoder::new(topic, committed.mode, &settings, registry, names),
            furthest,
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
        if !["", topic_id].contains(&&*self.progress.topic_id) {
            let sentence = format!(
                "the topic was replaced; the table has the former one up to the offsets {:?}",
                self.progress.offsets
            );
            self.last_bad_record = Some(LastError::now(&sentence));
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
                if pending.is_full() {
                    self.progress.incomplete_rows += pending.flush().await?;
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
                match self.add(record) {
                    Ok(()) => {}
                    Err(Refusal::Bad(reason)) => self.reject(record, &reason)?,
                    Err(Refusal::Failed(error)) => return Err(error),
                }
            }
            self.progress.offsets[record.partition as usize] = record.offset + 1;
            if self.records.is_full() || self.errors.is_full() {
                return Ok(index + 1);
            }
        }
        Ok(records.len())
    }

    fn add(&mut self, record: &ConsumerRecord) -> Result<(), Refusal> {
        let Pending { columns, latest, .. } = &mut self.records;
        let has_row = match latest {
            None => self.decoder.decode(record, columns).map(|()| true)?,
            Some(latest) => match self.decoder.decode_update(record, columns)? {
                Some(update) => {
                    let has_row = update.row.is_some();
                    latest.push(update);
                    has_row
                }
                None if self.progress.offsets.len() == 1 => {
                    latest.truncate();
                    false
                }
                None => {
                    return Err(Refusal::Bad(
                        "a TRUNCATE has no order among several partitions, so the rows stay".into(),
                    ));
                }
            },
        };
        self.progress.rest_rows += u64::from(has_row && columns.end_row(&self.progress.topic_id, record));
        Ok(())
    }

    fn reject(&mut self, record: &ConsumerRecord, reason: &str) -> Result {
        if self.furthest.topic_id == self.progress.topic_id
            && Some(&record.offset) < self.furthest.offsets.get(record.partition as usize)
        {
            return Ok(());
        }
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
        if self.progress.mode.is_some_and(|mode| mode != Mode::Raw) {
            self.records.columns.declare_rest();
        }
        self.progress.incomplete_rows += self.records.flush().await?;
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
        let (Pending { table, files, latest, .. }, mut properties) =
            (&mut self.records, self.progress.properties(&self.topic));
        properties.extend(
            self.decoder.names().map(|names| (NAMES.to_owned(), serde_json::json!(names).to_string())),
        );
        table.append(files, properties, latest.as_mut()).await?;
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
            .append(&mut self.errors.files, self.rejected.properties(&self.progress.topic_id), None)
            .await
    }

    /// Merges and expires. All rows have to be committed.
    pub(crate) async fn maintain(&mut self) -> Result {
        self.records.table.maintain(self.records.latest.as_mut()).await?;
        self.errors.table.maintain(None).await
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
        status.rows = self.records.latest.as_ref().map_or(status.rows, |latest| latest.rows);
        (status.rest_rows, status.incomplete_rows) =
            (self.committed.rest_rows, self.committed.incomplete_rows);
        status.keeps_latest = self.committed.keeps_latest;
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
    async fn open(mut table: Table, settings: &TableSettings) -> Result<Self> {
        let columns_of =
            |table: &Table| Columns::of_table(table.metadata(), settings.has_logical_types == Some(true));
        let mut columns = columns_of(&table)?;
        if settings.keeps_latest {
            columns.set_id(None)?;
            columns.declare_rest();
        }
        table.set_schema(&*columns.declare_all(&settings.columns)?).await?;
        table.partition_by(&settings.partitions).await?;
        table.row_retention_ms = settings.retention_ms;
        let latest = if settings.keeps_latest { Some(Latest::load(&table).await?) } else { None };
        Ok(Self { columns: columns_of(&table)?, table, files: DataFiles::default(), latest })
    }

    fn is_full(&self) -> bool {
        self.columns.is_full() || self.latest.as_ref().is_some_and(Latest::is_full)
    }

    /// Counts as [`Latest::write`] does.
    async fn flush(&mut self) -> Result<u64> {
        let batch = self.columns.take_batch()?;
        match &mut self.latest {
            Some(latest) => latest.write(&self.table, &mut self.files, batch).await,
            None => self.files.write(&self.table, batch).await.map(|_| 0),
        }
    }
}

/// An alias may name a column that no known schema has made.
fn add_names(names: &mut Names, kind: &Type) {
    match kind {
        Type::Struct(members) => {
            members.fields().iter().for_each(|it| add_names(names.add(&it.name), &it.field_type));
        }
        Type::List(list) => add_names(names, &list.element_field.field_type),
        Type::Map(map) => add_names(names, &map.value_field.field_type),
        _ => {}
    }
}
