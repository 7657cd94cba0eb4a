//! `ottla.exact.copies`: tables in PostgreSQL that equal the captured ones, through migrations.
//!
//! The state of each topic is a row of the database, and changes in one transaction with the
//! table. So every record counts once. The rows of a new copy are gathered in a table of their own,
//! and replace the old ones at its end. A table that cannot be written is left until its next copy,
//! and does not stop the others.

mod existing;
mod statements;

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_connect_api::{Context, Error, Result, SinkRecord, SinkTask, TopicPartition};
use ottla_formats::Value;
use serde::{Deserialize, Serialize};

pub(crate) use self::existing::ExistingTable;
use self::statements::{Column, Row, Table};
use crate::capture::exact::KEY;
use crate::capture::exact::event::{EventDetails, MarkerKind};
use crate::database::{self, Cause, DatabaseError};
use crate::jdbc::Database;
use crate::jdbc::driver::{Cell, Driver};

/// The JDBC sink task for `ottla.exact.copies`. It keeps PostgreSQL tables identical to the source
/// tables whose changes are captured, even through schema migrations.
pub(super) struct ExactWriter {
    database: Database,
    capture_id: String,
    /// None after a failure.
    driver: Option<Box<dyn Driver>>,
    /// The topics whose stored problems are not in the status yet.
    opened: Vec<Arc<str>>,
    context: Context,
}

/// The sink's progress in copying one topic to its table. It is stored in the target database, in
/// the same transaction as the rows.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct CopyState {
    pub(crate) capture_id: String,
    topic_id: String,
    next_offset: i64,
    /// The number of the last event.
    last_number: i64,
    table: Option<Table>,
    /// The sink has made or filled the table, and may replace its rows.
    is_owned: bool,
    /// The OID of that table.
    pub(crate) table_oid: Option<String>,
    /// The columns of the last complete copy.
    copied_columns: Vec<Column>,
    is_copying: bool,
    /// The number of rows in the last or the running copy.
    pub(crate) copied_rows: u64,
    /// The sequence of the last change.
    sequence: String,
    /// The log position of the last signal.
    pub(crate) lsn: u64,
    /// Why the table is no longer written.
    pub(crate) problem: Option<String>,
}

/// A parsed change data capture record, for a sink that keeps a table identical to its source
/// (`ottla.exact.copies`). It is either a row change or a control event, such as the start of a
/// full copy.
struct Event<'a> {
    record: &'a SinkRecord,
    operation: &'a str,
    details: EventDetails,
}

impl CopyState {
    pub(crate) const TABLE: &str = "_ottla.copies_v1";

    /// Tells whether the captured table was dropped in the source database.
    pub(crate) fn is_dropped(&self) -> bool {
        self.table.is_none() && self.problem.is_none()
    }
}

impl ExactWriter {
    /// Creates a writer that keeps the target database's tables identical to the source tables of
    /// the change data capture `capture_id`. Connects at once.
    pub(super) fn start(database: Database, capture_id: &str, context: &Context) -> Result<Self> {
        let driver = connect(&database, context)?;
        Ok(Self {
            database,
            capture_id: capture_id.to_owned(),
            driver: Some(driver),
            opened: Vec::new(),
            context: context.clone(),
        })
    }

    /// Runs `change` in one database transaction, so that the target table of `topic` and its
    /// stored replication state change atomically. The state is locked and loaded before `change`,
    /// and saved afterwards.
    fn transact_with_state(
        &self,
        topic: &str,
        driver: &mut dyn Driver,
        change: impl FnOnce(&mut CopyState, &mut dyn Driver) -> database::Result<()>,
    ) -> database::Result<()> {
        begin(driver)?;
        // The upsert locks the row against a task that has lost the topic and does not know yet.
        let lock = format!(
            "INSERT INTO {} AS t VALUES ($1, '{{}}') ON CONFLICT (topic) \
             DO UPDATE SET state = t.state RETURNING state",
            CopyState::TABLE
        );
        let [json] = driver
            .texts(&lock, &[Cell::Text(topic.into())])?
            .pop()
            .unwrap_or_default();
        let mut state: CopyState = serde_json::from_str(&json)
            .map_err(|error| DatabaseError::new(Cause::Other, error).within(CopyState::TABLE))?;
        if state.capture_id != self.capture_id {
            // The table of a removed capture may have been written to since.
            state = CopyState {
                capture_id: self.capture_id.clone(),
                ..CopyState::default()
            };
        }

        change(&mut state, driver)?;
        let parameters = [
            Cell::Text(topic.into()),
            Cell::Text(serde_json::json!(state).to_string().into()),
        ];
        driver.texts::<0>(
            &format!(
                "UPDATE {} SET state = $2 WHERE topic = $1",
                CopyState::TABLE
            ),
            &parameters,
        )?;

        driver.run("COMMIT")?;
        let warning = state.problem.map(|problem| {
            let advice = "`ottla capture --repair` copies it again.";
            format!("The copy of {topic} is no longer written. {problem} {advice}")
        });
        self.context.warn(topic, warning);
        Ok(())
    }

    /// Applies one topic's change events to its target table in a single transaction. `events` is a
    /// run of row changes, one `TRUNCATE`, or one control event such as "copy begins". Transient
    /// errors are returned. Any other error is recorded, and stops writes to this table only.
    fn write(&self, events: &[Event<'_>], driver: &mut dyn Driver) -> database::Result<()> {
        let Some(first) = events.first() else {
            return Ok(());
        };
        let topic = &first.record.original_partition.topic;
        let written = self.transact_with_state(topic, driver, |state, driver| {
            let events = self.take_unapplied(events, state);
            state.apply(topic, events, driver)
        });
        let Err(error) = written else { return Ok(()) };
        if error.cause == Cause::Transient {
            return Err(error);
        }

        driver.run("ROLLBACK")?;
        tracing::warn!("the copy of {topic} is no longer written: {error}");
        // The database's errors about values quote them.
        let problem = match error.cause {
            Cause::Data => {
                format!(
                    "The database refuses a row with SQLSTATE {}; the log has its error.",
                    error.code
                )
            }
            _ => format!("{error}."),
        };
        self.transact_with_state(topic, driver, |state, _| {
            let last_lsn = self
                .take_unapplied(events, state)
                .iter()
                .rev()
                .find_map(|event| event.details.lsn);
            state.problem = Some(problem);
            state.lsn = last_lsn.unwrap_or(state.lsn);
            Ok(())
        })
    }

    /// Returns the change events that the target table has not applied yet, and advances `state`
    /// past them. Also notes a problem in `state` if events were deleted from the topic before
    /// being read.
    fn take_unapplied<'e, 'a>(
        &self,
        events: &'e [Event<'a>],
        state: &mut CopyState,
    ) -> &'e [Event<'a>] {
        let Some(last) = events.last() else {
            return events;
        };
        let topic_id = self.context.topic(&last.record.original_partition).id;
        let is_other_topic = state.topic_id != topic_id;
        if is_other_topic {
            state.topic_id = topic_id;
            state.next_offset = 0;
        }

        let events = &events
            [events.partition_point(|event| event.record.original_offset < state.next_offset)..];
        let mut has_gap = is_other_topic;
        for Event {
            record, details, ..
        } in events
        {
            let is_next = details
                .number
                .is_some_and(|number| Some(number) == state.last_number.checked_add(1));
            has_gap |= record.original_offset > state.next_offset && !is_next;
            state.next_offset = record.original_offset + 1;
            state.last_number = details.number.unwrap_or(0);
        }

        if has_gap {
            state.problem.get_or_insert_with(|| {
                "Records were deleted from the topic before they were read.".into()
            });
        }
        events
    }
}

impl SinkTask for ExactWriter {
    fn open(&mut self, partitions: &[TopicPartition]) -> Result<()> {
        self.opened
            .extend(partitions.iter().map(|partition| partition.topic.clone()));
        Ok(())
    }

    fn put(&mut self, records: &[SinkRecord]) -> Result<()> {
        let mut by_topic = BTreeMap::<&str, Vec<Event<'_>>>::new();
        for record in records {
            match EventDetails::from_event(&record.value)
                .zip(record.value.get("op").and_then(Value::as_str))
            {
                Some((details, _)) if details.capture_id != self.capture_id => {}
                Some((details, operation)) => {
                    by_topic
                        .entry(&record.original_partition.topic)
                        .or_default()
                        .push(Event {
                            record,
                            operation,
                            details,
                        });
                }
                None => {
                    let error = Error::record(format!(
                        "The record is no event of a capture with {KEY}=true."
                    ));
                    self.context.report(record, error.with_key(KEY))?;
                }
            }
        }

        if by_topic.is_empty() && self.opened.is_empty() {
            return Ok(());
        }

        // A failure drops the connection, which ends its transaction.
        let mut driver = self
            .driver
            .take()
            .map_or_else(|| connect(&self.database, &self.context), Ok)?;
        for topic in &self.opened {
            self.transact_with_state(topic, &mut *driver, |_, _| Ok(()))?;
        }

        self.opened.clear();
        for events in by_topic.values() {
            for events in events.chunk_by(|first, second| first.has_row() && second.has_row()) {
                self.write(events, &mut *driver)?;
            }
        }
        self.driver = Some(driver);
        Ok(())
    }
}

impl CopyState {
    /// Applies captured events to the sink's copy of a table, and updates this record of its
    /// progress. `events` is either a run of row changes or one control event, such as the start or
    /// end of a snapshot.
    fn apply(
        &mut self,
        topic: &str,
        events: &[Event<'_>],
        driver: &mut dyn Driver,
    ) -> database::Result<()> {
        let Some(Event { details, .. }) = events.first() else {
            return Ok(());
        };
        let gathered = statements::staging_table(topic);
        self.lsn = details.lsn.unwrap_or(self.lsn);

        match (details.mark, &details.definition, &self.table) {
            (Some(MarkerKind::Begin), Some(definition), _) => {
                self.table = Some(Table::begin_copy(definition, &gathered, driver)?);
                self.is_copying = true;
                self.copied_rows = 0;
                self.problem = None;
                self.sequence.clear();
            }
            (Some(MarkerKind::Dropped), _, table) => {
                if let Some(table) = table
                    && table
                        .find(driver)?
                        .is_some_and(|existing| existing.belongs_to(self))
                {
                    driver.run(&format!("DROP TABLE {}", table.quoted()))?;
                }

                driver.run(&format!("DROP TABLE IF EXISTS {gathered}"))?;
                *self = Self {
                    capture_id: self.capture_id.clone(),
                    topic_id: self.topic_id.clone(),
                    next_offset: self.next_offset,
                    ..Self::default()
                };
            }
            (Some(MarkerKind::End), _, Some(table))
                if self.is_copying && self.problem.is_none() =>
            {
                table.create_and_lock(driver)?;
                let existing = table.find_writable(driver)?;
                if !existing.belongs_to(self) {
                    table.check_unused(&existing, driver)?;
                    self.copied_columns.clear();
                }
                table.end_copy(&gathered, &self.copied_columns, driver)?;
                self.table_oid = Some(existing.oid);
                self.copied_columns.clone_from(&table.columns);
                self.is_copying = false;
                self.is_owned = true;
            }
            (Some(MarkerKind::Altered), Some(definition), Some(table))
                if !self.is_copying && self.problem.is_none() =>
            {
                if !table.find_writable(driver)?.belongs_to(self) {
                    return Err(table.table_error("was replaced by another of its name"));
                }
                let altered = table.alter(definition, driver)?;
                self.copied_columns.clone_from(&altered.columns);
                self.table = Some(altered);
            }
            (Some(MarkerKind::Failed), ..) => {
                self.problem = Some(
                    "The capture cannot copy the table; its connector's status says why.".into(),
                );
            }
            (None, _, Some(_)) if self.problem.is_none() => {
                self.apply_changes(events, gathered, driver)?;
            }
            _ => {}
        }
        Ok(())
    }

    /// Applies change events to the target table. While a full copy of the source table is in
    /// progress, they go to the staging table named `gathered` instead.
    fn apply_changes(
        &mut self,
        events: &[Event<'_>],
        gathered: String,
        driver: &mut dyn Driver,
    ) -> database::Result<()> {
        let Some(table) = &self.table else {
            return Ok(());
        };
        if !self.is_copying && !table.find_writable(driver)?.belongs_to(self) {
            return Err(table.table_error("was replaced by another of its name"));
        }

        let name = if self.is_copying {
            gathered
        } else {
            table.quoted()
        };
        let mut inserted = Vec::<Row>::new();
        let mut deleted = Vec::<Row>::new();
        let mut last_by_key = BTreeMap::<Row, Option<Row>>::new();

        for Event {
            record,
            operation,
            details,
        } in events
        {
            // The source repeats changes after a kill. Writing a key's last change again is
            // harmless.
            if let Some(sequence) = &details.sequence {
                if *sequence < self.sequence || *sequence == self.sequence && !table.has_key() {
                    continue;
                }
                self.sequence.clone_from(sequence);
            }

            if *operation == "t" {
                return driver.run(&format!("DELETE FROM {name}"));
            }

            let is_delete = *operation == "d";
            let row = table.row(
                &record.value,
                if is_delete { "before" } else { "after" },
                &details.texts,
            )?;
            match table.has_key() && !self.is_copying {
                true => {
                    last_by_key.insert(table.key_of(&row), (!is_delete).then_some(row));
                }
                false if is_delete => deleted.push(row),
                false => inserted.push(row),
            }
        }

        self.copied_rows += if self.is_copying {
            inserted.len() as u64
        } else {
            0
        };

        let (keys, rows): (Vec<Row>, Vec<Option<Row>>) = last_by_key.into_iter().unzip();
        inserted.extend(rows.into_iter().flatten());
        table.delete_keys(&name, &keys, driver)?;
        table.insert(&name, &inserted, driver)?;
        table.delete_rows(&name, &deleted, driver)
    }
}

impl Event<'_> {
    /// Tells whether the change event concerns a row, rather than being a truncation or a message.
    fn has_row(&self) -> bool {
        !["t", "m"].contains(&self.operation)
    }
}

/// Connects to the target database, and creates the table that stores each topic's copy state if it
/// is missing, as in a database that was recreated.
fn connect(database: &Database, context: &Context) -> Result<Box<dyn Driver>> {
    let mut driver = database.connect(false, context)?;
    begin(&mut *driver)?;
    statements::create_schema("_ottla", &mut *driver)?;
    driver.run(&format!(
        "CREATE TABLE IF NOT EXISTS {} (topic text PRIMARY KEY, state jsonb)",
        CopyState::TABLE
    ))?;
    driver.run("COMMIT")?;
    Ok(driver)
}

/// Begins a PostgreSQL transaction with two safeguards. The search path is only `pg_catalog`, so
/// other users' functions cannot overload built-in ones. Row-level security fails a statement
/// instead of silently hiding rows from it.
fn begin(driver: &mut dyn Driver) -> database::Result<()> {
    driver.run("BEGIN")?;
    driver.run("SET LOCAL search_path = pg_catalog")?;
    driver.run("SET LOCAL row_security = off")
}
