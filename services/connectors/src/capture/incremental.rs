//! Incremental snapshots: a table is read in chunks by its key, while the stream goes on.
//!
//! A chunk is held until the stream has reached the log's end as of its query. A row that changes
//! in between is dropped from it, so no event is followed by an older state of its row. Nothing is
//! written to the database.

use std::collections::{HashMap, VecDeque};

use ottla_connect_api::{Error, ErrorKind, Result};
use postgres_protocol::escape::escape_identifier;
use serde::{Deserialize, Serialize};

use super::events::{Events, SourceInfo, now_nanos};
use super::pgoutput::{Datum, Relation};
use super::publication::{self, Publication, Selection};
use super::settings::Settings;
use super::signals::{Data, Signal};
use super::table::Table;
use super::{catalogue, key_order};
use crate::database::{Cause, POLL_BYTES_MAX, Patterns};
use crate::postgres::{Connection, Row};

/// The field of the offset that has the [`Progress`] as JSON.
pub(super) const OFFSET_FIELD: &str = "ottla_incremental_snapshot_v1";
/// Once so many transactions are noted, the visible ones are forgotten.
const RECENT_MAX: usize = 16_384;
const SUBJECT: &str = "incremental snapshot";

/// The state of a task's incremental snapshots.
#[derive(Default)]
pub(super) struct IncrementalSnapshots {
    pub(super) progress: Progress,
    chunk: Option<Chunk>,
    /// The last transactions of the stream, which a chunk's query has to see.
    pub(super) recent: VecDeque<u32>,
    /// The tables whose rows have all been read, until the task takes note of them.
    pub(super) completed: Vec<String>,
    /// The last transaction that caused a snapshot because its commit awaited the stream.
    pub(super) held_commit: Option<u32>,
}

/// The part of the incremental snapshots' state that is stored in the source offset.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Progress {
    scans: VecDeque<Scan>,
    is_paused: bool,
    /// The next offset to read in the topic of signals.
    pub(super) next_signal: Option<i64>,
}

/// A requested incremental snapshot of one table, and how far it has got.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Scan {
    oid: u32,
    table: String,
    filter: String,
    surrogate_key: String,
    /// The key of the last row that was read, by column.
    after: Vec<(String, String)>,
    /// It follows a `TRUNCATE` of some partitions, and is no cause for a warning.
    #[serde(default)]
    is_routine: bool,
}

/// The rows that one query of an incremental snapshot has read. They are held back until the
/// replication stream has caught up with the time of that query.
struct Chunk {
    table: Table,
    key: Vec<String>,
    /// A row has the table's columns.
    rows: Vec<Option<Row>>,
    indexes: HashMap<Vec<String>, usize>,
    /// The key of its last row, unless the table ends there.
    last: Option<Vec<String>>,
    due_lsn: u64,
}

impl IncrementalSnapshots {
    /// Creates the state of a connector's incremental snapshots, resuming from `progress`.
    pub(super) fn new(progress: Progress) -> Self {
        Self {
            progress,
            ..Self::default()
        }
    }

    /// Carries out a Debezium signal that starts, stops, pauses or resumes incremental snapshots;
    /// `None` stands for a malformed one. A bad signal causes only a warning. If it failed the
    /// task, the replication stream would deliver it again after each restart.
    pub(super) fn handle_signal(
        &mut self,
        signal: Option<Signal>,
        connection: &mut Connection,
        settings: &Settings,
    ) -> Result<()> {
        let malformed =
            || Error::failed("Its data is not as in {\"data-collections\": [\"public.orders\"]}.");
        let outcome = signal
            .ok_or_else(malformed)
            .and_then(|Signal { kind, data }| {
                match kind.as_str() {
                    "execute-snapshot" => self.queue_tables(&data, connection, settings)?,
                    "stop-snapshot" => {
                        let tables = patterns(&data.data_collections.join(","))?;
                        self.progress
                            .scans
                            .retain(|scan| !tables.is_empty() && !tables.matches(&scan.table));
                        self.discard();
                    }
                    "pause-snapshot" | "resume-snapshot" => {
                        self.progress.is_paused = kind == "pause-snapshot";
                    }
                    "log" | "snapshot-window-open" | "snapshot-window-close" => {}
                    _ => return Err(Error::failed("Its type is unknown.")),
                }
                Ok(())
            });

        match outcome {
            Err(error) if error.kind != ErrorKind::Retriable => {
                settings
                    .context
                    .warn("signal", format!("A signal was ignored. {error}"));
            }
            other => other?,
        }
        self.update_warning(settings);
        Ok(())
    }

    /// Queues an incremental snapshot of each captured table that a signal names.
    fn queue_tables(
        &mut self,
        data: &Data,
        connection: &mut Connection,
        settings: &Settings,
    ) -> Result<()> {
        // The table may be newer than the task.
        publication::prepare(connection, settings)?;
        let tables = catalogue::captured_tables(connection, settings)?;
        for name in &data.data_collections {
            let pattern = patterns(name)?;
            let found: Vec<_> = tables
                .iter()
                .filter(|table| pattern.matches(&table.full_name()))
                .collect();
            settings.context.warn(
                name,
                found
                    .is_empty()
                    .then(|| format!("A signal names {name}, which is no captured table.")),
            );

            for (oid, table) in found
                .into_iter()
                .map(|table| (table.oid, table.full_name()))
            {
                let condition = data
                    .additional_conditions
                    .iter()
                    .flatten()
                    .find(|condition| {
                        patterns(&condition.data_collection)
                            .is_ok_and(|pattern| pattern.matches(&table))
                    });
                let filter = condition
                    .map_or(&data.additional_condition, |condition| &condition.filter)
                    .trim()
                    .to_owned();
                let scan = Scan {
                    oid,
                    table,
                    filter,
                    surrogate_key: data.surrogate_key.clone(),
                    after: Vec::new(),
                    is_routine: false,
                };
                if !self.progress.scans.contains(&scan) {
                    self.progress.scans.push_back(scan);
                }
            }
        }
        Ok(())
    }

    /// Queues an incremental snapshot of a whole table, unless one that starts at its first row is
    /// already queued.
    pub(super) fn read_again(
        &mut self,
        oid: u32,
        table: String,
        is_routine: bool,
        settings: &Settings,
    ) {
        let scan = Scan {
            oid,
            table,
            filter: String::new(),
            surrogate_key: String::new(),
            after: Vec::new(),
            is_routine,
        };

        match self
            .progress
            .scans
            .iter()
            .position(|queued| *queued == scan)
        {
            Some(0) => self.discard(),
            Some(_) => {}
            None => self.progress.scans.push_back(scan),
        }
        self.update_warning(settings);
    }

    /// Sets or clears the warning that lists the tables whose incremental snapshot is incomplete.
    pub(super) fn update_warning(&self, settings: &Settings) {
        let scans = self.progress.scans.iter().filter(|scan| !scan.is_routine);
        let tables = Vec::from_iter(scans.map(|scan| scan.table.as_str())).join(", ");
        settings.context.warn(
            SUBJECT,
            (!tables.is_empty())
                .then(|| format!("The incremental snapshot of {tables} is not complete yet.")),
        );
    }

    /// Remembers the id of a transaction seen in the replication stream. The incremental snapshot
    /// reads no further chunk of rows until that transaction is visible to queries.
    pub(super) fn note_transaction(&mut self, xid: u32, connection: &mut Connection) -> Result<()> {
        if self.recent.len() >= RECENT_MAX {
            let running = catalogue::running_transactions(connection)?;
            self.recent.retain(|xid| running.contains(xid));
        }
        self.recent.push_back(xid);
        Ok(())
    }

    /// Keeps an incremental snapshot from reading rows older than changes that an earlier task
    /// streamed. With synchronous standbys, PostgreSQL can stream a commit before queries see it.
    /// The snapshot is then made to wait for every open writing transaction, since an unprivileged
    /// user cannot tell which are committing.
    pub(super) fn note_earlier_transactions(&mut self, connection: &mut Connection) -> Result<()> {
        if connection.command("SHOW synchronous_standby_names")? != [[""]] {
            self.recent.extend(
                catalogue::writing_transactions(connection)?
                    .into_values()
                    .flatten(),
            );
        }
        Ok(())
    }

    /// Drops the buffered chunk of snapshot rows, so that it is read again.
    pub(super) fn discard(&mut self) {
        self.chunk = None;
    }

    /// Removes a changed row from the buffered snapshot chunk, since the change event supersedes
    /// it. Returns whether that row was removed. If `tuple` lacks the key, the row cannot be
    /// identified, so the whole chunk is discarded.
    pub(super) fn replace(&mut self, table: &Table, tuple: &[Datum<'_>]) -> bool {
        let is_same =
            |own: &Relation| own.name == table.relation.name && own.schema == table.relation.schema;
        let Some(chunk) = self
            .chunk
            .as_mut()
            .filter(|chunk| is_same(&chunk.table.relation))
        else {
            return false;
        };

        let Some(key) = key_of(&chunk.key, &table.relation, tuple) else {
            self.discard();
            return false;
        };
        chunk
            .indexes
            .remove(&key)
            .and_then(|index| chunk.rows[index].take())
            .is_some()
    }

    /// Advances an incremental snapshot, by either reading a chunk of rows or emitting the chunk
    /// read earlier. A chunk is emitted once the replication stream, now at LSN `received`, has
    /// caught up with it. Returns the bytes emitted, if any. Call it between transactions.
    pub(super) fn step(
        &mut self,
        received: u64,
        connection: &mut Connection,
        settings: &Settings,
        events: &mut Events,
    ) -> Result<Option<usize>> {
        if self.progress.is_paused {
            return Ok(None);
        }
        let Some(scan) = self.progress.scans.front_mut() else {
            return Ok(None);
        };
        if let Some(Chunk {
            table,
            key,
            rows,
            last,
            ..
        }) = self.chunk.take_if(|chunk| chunk.due_lsn <= received)
        {
            events.source = SourceInfo {
                time: now_nanos() / 1000,
                lsn: received,
                ..SourceInfo::default()
            };

            for row in rows.iter().flatten() {
                let tuple = tuple(row)?;
                events.emit_snapshot_row(
                    &table,
                    table.key(&tuple)?,
                    table.value(&tuple)?,
                    "incremental",
                );
            }

            match last {
                Some(last) => scan.after = key.into_iter().zip(last).collect(),
                None => {
                    let whole = self
                        .progress
                        .scans
                        .pop_front()
                        .filter(|scan| scan.filter.is_empty());
                    self.completed.extend(whole.map(|scan| scan.table));
                }
            }
            self.update_warning(settings);
            return Ok(Some(rows.iter().flatten().map(Row::bytes).sum()));
        }

        if self.chunk.is_some()
            || !catalogue::are_visible(connection, self.recent.make_contiguous())?
        {
            return Ok(None);
        }

        // The lock's holder may need the stream in order to commit.
        if self.held_commit.is_some() && catalogue::is_locked(connection, scan.oid)? {
            return Ok(None);
        }

        // The filter comes from a table that others may write to.
        connection.command("BEGIN READ ONLY")?;
        let chunk = scan.read(connection, settings);
        connection.command("ROLLBACK")?;
        match chunk {
            Err(error) if error.kind != ErrorKind::Retriable => {
                tracing::warn!(
                    "the incremental snapshot of {} has failed: {error}",
                    scan.table
                );

                // The database's own errors may quote a row.
                let cause = if error.kind == ErrorKind::Setting {
                    &error.message
                } else {
                    "The log has the database's error."
                };
                settings.context.warn(
                    &scan.table,
                    format!(
                        "The incremental snapshot of {} was given up. {cause}",
                        scan.table
                    ),
                );
                self.progress.scans.pop_front();
                self.update_warning(settings);
            }
            chunk => self.chunk = Some(chunk?),
        }
        Ok(Some(0))
    }
}

impl Scan {
    /// Reads the table's next chunk of rows in key order.
    fn read(&self, connection: &mut Connection, settings: &Settings) -> Result<Chunk> {
        let refusal = |message| Error::new(ErrorKind::Setting, message);
        let captured = catalogue::table_and_ancestors(connection, self.oid)?
            .into_iter()
            .next()
            .filter(|table| settings.captures(&table.schema, &table.name));
        let captured = captured.ok_or_else(|| refusal("The table is no longer captured."))?;

        // The lock keeps the columns as they are.
        connection.command(&format!("SELECT FROM {} LIMIT 0", captured.quoted()))?;
        let Selection {
            table,
            mut from,
            has_row_filter,
        } = Publication::find(connection, settings)?
            .unwrap_or_default()
            .select(&captured, connection, settings)?;
        let mut key = catalogue::key_columns(connection, self.oid)?;
        if key.is_empty() {
            key.push(self.surrogate_key.clone());
        }

        let columns = catalogue::columns(connection, self.oid)?;
        let no_key =
            || refusal("It needs a primary key, or a surrogate-key that is unique and NOT NULL.");
        if !key.iter().all(|name| {
            columns
                .iter()
                .any(|column| column.column.name == *name && column.is_required)
        }) {
            return Err(no_key());
        }

        let order = Vec::from_iter(key.iter().map(|name| escape_identifier(name))).join(", ");
        // A table that has got another key is read from its start.
        let goes_on = self.after.iter().map(|(name, _)| name).eq(&key);
        let mut after: Vec<&str> = Vec::new();
        if goes_on {
            after.extend(self.after.iter().map(|(_, text)| text.as_str()));
            from += &format!(
                " AND {}",
                key_order::after_key_condition(connection, self.oid, &key)?
            );
        }

        if !self.filter.is_empty() {
            from += &format!(" AND ({}\n)", self.filter);
        }

        let is_needed = |name: &String| {
            key.contains(name) || table.needed_columns().any(|needed| needed == name)
        };
        let names = table.relation.columns.iter().map(|column| {
            if is_needed(&column.name) {
                escape_identifier(&column.name)
            } else {
                "NULL".to_owned()
            }
        });
        let rows_max = settings.config.int("incremental.snapshot.chunk.size") as usize;

        if !self.filter.is_empty() {
            connection
                .refuse_open_schemas()
                .map_err(|error| match error.cause {
                    Cause::Transient => error.into(),
                    _ => Error::new(ErrorKind::Setting, error),
                })?;
        } else if has_row_filter {
            // The next catalogue query restores the session's search path.
            connection.command("SET LOCAL search_path = pg_catalog")?;
        }

        connection.start_with_texts(
            &format!(
                "SELECT {} {from} ORDER BY {order} LIMIT {}",
                Vec::from_iter(names).join(", "),
                rows_max + 1
            ),
            &after,
        )?;

        let mut chunk = Chunk {
            table,
            key,
            rows: Vec::new(),
            indexes: HashMap::new(),
            last: None,
            due_lsn: 0,
        };
        if !chunk.fill(connection, rows_max)? {
            return Err(no_key());
        }

        Ok(Chunk {
            due_lsn: catalogue::log_end(connection)?,
            ..chunk
        })
    }
}

impl Chunk {
    /// Reads the running query's rows into this chunk of an incremental snapshot, up to `rows_max`
    /// and a byte limit. Returns `false` if the key cannot identify the rows, because it repeats or
    /// contains a null.
    fn fill(&mut self, connection: &mut Connection, rows_max: usize) -> Result<bool> {
        let mut bytes = 0;
        let mut last = None;
        let mut is_unique = true;
        while let Some(row) = connection.next_row()? {
            let key = key_of(&self.key, &self.table.relation, &tuple(&row)?);
            is_unique &= key.is_some() && key != last;
            if self.rows.len() == rows_max || bytes > 16 * POLL_BYTES_MAX {
                self.last.clone_from(&last);
                continue;
            }
            self.indexes.extend(key.clone().zip(Some(self.rows.len())));
            bytes += row.bytes();
            last = key;
            self.rows.push(Some(row));
        }
        Ok(is_unique)
    }
}

/// Converts a query's row to column values in the form that the replication stream uses.
fn tuple(row: &Row) -> Result<Vec<Datum<'_>>> {
    Ok(row
        .texts()?
        .into_iter()
        .map(|text| text.map_or(Datum::Null, Datum::Text))
        .collect())
}

/// Returns a tuple's values for the columns named in `key`, or `None` if one is missing or null.
fn key_of(key: &[String], relation: &Relation, tuple: &[Datum<'_>]) -> Option<Vec<String>> {
    key.iter()
        .map(|name| {
            let datum = tuple.get(relation.place(name)?)?;
            datum.text().map(str::to_owned)
        })
        .collect()
}

/// Parses the comma-separated table patterns of a signal's `data-collections`, ignoring double
/// quotes.
fn patterns(list: &str) -> Result<Patterns> {
    Patterns::new("data-collections", &list.replace('"', ""))
}
