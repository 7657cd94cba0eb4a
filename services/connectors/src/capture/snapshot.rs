//! Reads the rows of the captured tables as they were at one point of the log.

use std::collections::VecDeque;
use std::rc::Rc;

use ottla_connect_api::{Error, Result};
use ottla_formats::{SchemaAndValue, Value};
use postgres_protocol::escape::{escape_identifier, escape_literal};

use super::catalogue::{self, CapturedTable};
use super::events::{Events, SourceInfo, now_nanos};
use super::offset::{Position, Stage};
use super::pgoutput::{Datum, Relation, parse_lsn};
use super::publication::{Publication, Selection};
use super::settings::Settings;
use super::slot::ConsistentPoint;
use super::table::Table;
use crate::postgres::{Connection, unexpected_response};

const OVERRIDES: &str = "snapshot.select.statement.overrides";

/// A running snapshot, which reads all rows of the captured tables in one transaction.
pub(super) struct Snapshot {
    /// The position that is reported while the snapshot runs.
    pub(super) position: Position,
    tables: VecDeque<CapturedTable>,
    publication: Publication,
    current: Option<Scan>,
    /// A row's event says whether it is a last one, so it waits for the next.
    held: Option<HeldRow>,
    has_written: bool,
}

/// The state of the query with which a snapshot is reading one table's rows.
struct Scan {
    table: Rc<Table>,
    /// For each column of the result, its place in the table.
    places: Vec<Option<usize>>,
    has_rows: bool,
}

/// A row of a table snapshot, delayed until the next read. Its change event must say whether it is
/// the last row of its table or of the whole snapshot.
struct HeldRow {
    table: Rc<Table>,
    key: SchemaAndValue,
    value: Value,
    is_first_of_table: bool,
}

impl Snapshot {
    /// Begins the read-only transaction in which the captured tables are read. It sees the database
    /// as of the PostgreSQL snapshot that `point` has exported, or as it is now if `point` is
    /// `None`.
    pub(super) fn begin(
        connection: &mut Connection,
        point: Option<&ConsistentPoint>,
        settings: &Settings,
    ) -> Result<Self> {
        connection.command("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY")?;
        if let Some(point) = point {
            connection.command(&format!(
                "SET TRANSACTION SNAPSHOT {}",
                escape_literal(&point.snapshot)
            ))?;
        }

        connection.command(
            "SET LOCAL statement_timeout = 0; SET LOCAL idle_in_transaction_session_timeout = 0",
        )?;
        let sql = "SELECT txid_snapshot_xmax(txid_current_snapshot()), CASE \
                   WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_lsn() END";
        let [xid, now] = connection
            .rows(sql, &[])?
            .pop()
            .ok_or_else(unexpected_response)?;
        let lsn = point
            .map(|point| point.lsn)
            .or(parse_lsn(&now))
            .ok_or_else(unexpected_response)?;

        let mut tables = catalogue::captured_tables(connection, settings)?;
        tables.retain(|table| {
            settings.snapshot_tables.is_empty()
                || settings.snapshot_tables.matches(&table.full_name())
        });

        // A table that cannot be read fails now, before the rows of others are written in vain.
        let publication = Publication::find(connection, settings)?.unwrap_or_default();
        connection.command("SAVEPOINT unlocked")?;
        for table in &tables {
            Scan::prepare(table, &publication, connection, settings)?;
            if settings.config.string("snapshot.locking.mode") != "shared" {
                connection.command("ROLLBACK TO SAVEPOINT unlocked")?;
            }
        }

        let position = Position {
            lsn,
            stage: Stage::InSnapshot,
            xid: xid.parse().ok(),
            time: now_nanos() / 1000,
        };
        Ok(Self {
            position,
            tables: tables.into(),
            publication,
            current: None,
            held: None,
            has_written: false,
        })
    }

    /// Reads the next row of the database snapshot, and returns its size in bytes, or 0 if it only
    /// began or finished a table. Returns `None` once all tables are read and the transaction has
    /// ended.
    pub(super) fn step(
        &mut self,
        connection: &mut Connection,
        settings: &Settings,
        events: &mut Events,
    ) -> Result<Option<usize>> {
        let Some(scan) = &mut self.current else {
            let Some(next) = self.tables.pop_front() else {
                connection.command("COMMIT")?;
                self.emit_held_row(events, None);
                return Ok(None);
            };
            let (scan, sql) = Scan::prepare(&next, &self.publication, connection, settings)?;
            connection.start_with_texts(&sql, &[])?;
            self.current = Some(scan);
            return Ok(Some(0));
        };

        let Relation {
            schema,
            name,
            columns,
            ..
        } = &scan.table.relation;
        let Some(row) = connection
            .next_row()
            .map_err(|error| error.within(format_args!("Cannot read {schema}.{name}")))?
        else {
            self.current = None;
            return Ok(Some(0));
        };

        let is_first_of_table = !std::mem::replace(&mut scan.has_rows, true);
        let mut tuple = vec![Datum::Null; columns.len()];
        for (place, text) in scan.places.iter().zip(row.texts()?) {
            if let (Some(place), Some(text)) = (place, text) {
                tuple[*place] = Datum::Text(text);
            }
        }

        let table = scan.table.clone();
        if table.is_outdated_by(&tuple) {
            return Err(Error::setting(
                OVERRIDES,
                format!("The query gives a value that {schema}.{name} cannot have."),
            ));
        }

        let next = HeldRow {
            key: table.key(&tuple)?,
            value: table.value(&tuple)?,
            table,
            is_first_of_table,
        };
        self.emit_held_row(events, Some(next));
        Ok(Some(row.bytes()))
    }

    /// Emits the event of the previously read row, and keeps `next` for the following call. Each
    /// row waits for its successor, which shows whether it was the last of its table or of the
    /// snapshot. `next` is `None` at the end of the snapshot.
    fn emit_held_row(&mut self, events: &mut Events, next: Option<HeldRow>) {
        let ends_table = next.as_ref().map(|next| next.is_first_of_table);
        let Some(row) = std::mem::replace(&mut self.held, next) else {
            return;
        };
        let place = match ends_table {
            None => "last",
            _ if !self.has_written => "first",
            Some(true) => "last_in_data_collection",
            _ if row.is_first_of_table => "first_in_data_collection",
            _ => "true",
        };
        let Position { time, xid, lsn, .. } = self.position;
        events.source = SourceInfo {
            time,
            xid,
            lsn,
            ..SourceInfo::default()
        };
        events.emit_snapshot_row(&row.table, row.key, row.value, place);
        self.has_written = true;
    }
}

impl Scan {
    /// Prepares to snapshot a table, and locks it against changes of its definition. Returns the
    /// scan and the SQL that selects its rows, which the caller must run next.
    fn prepare(
        captured: &CapturedTable,
        publication: &Publication,
        connection: &mut Connection,
        settings: &Settings,
    ) -> Result<(Self, String)> {
        let Selection {
            mut table,
            from,
            has_row_filter,
        } = publication.select(captured, connection, settings)?;
        let config = &settings.config;
        let full_name = captured.full_name();
        let is_overridden = config
            .string(OVERRIDES)
            .split(',')
            .any(|name| name.trim() == full_name);
        let sql = match config.originals().get(&format!("{OVERRIDES}.{full_name}")) {
            Some(sql) if is_overridden => sql.trim_end().trim_end_matches(';').to_owned(),
            _ => format!(
                "SELECT {} {from}",
                Vec::from_iter(table.needed_columns().map(escape_identifier)).join(", ")
            ),
        };

        if is_overridden {
            connection.refuse_open_schemas()?;
        }

        // The next catalogue query restores the session's search path.
        let narrow_search_path = |connection: &mut Connection| {
            if has_row_filter && !is_overridden {
                connection
                    .command("SET LOCAL search_path = pg_catalog")
                    .map(drop)
            } else {
                Ok(())
            }
        };
        narrow_search_path(connection)?;
        connection.start_with_texts(&format!("SELECT * FROM ({sql}\n) t LIMIT 0"), &[])?;
        connection.next_row().map_err(|error| {
            error.within(format_args!(
                "Cannot read {full_name}, which needs SELECT, and BYPASSRLS if it has policies"
            ))
        })?;

        let places: Vec<_> = connection
            .columns()
            .iter()
            .map(|found| table.relation.place(&found.name))
            .collect();
        if is_overridden {
            let row = (0..table.relation.columns.len()).map(|place| {
                if places.contains(&Some(place)) {
                    Datum::Unchanged
                } else {
                    Datum::Null
                }
            });
            table = Table::new(
                table.oid,
                table.relation,
                &Vec::from_iter(row),
                connection,
                settings,
            )?;
        }

        // A table that was rewritten or replaced since the snapshot's point would look empty.
        for leaf in catalogue::leaf_tables(connection, captured.oid)? {
            let sql = "SELECT relkind = 'f' OR relfilenode = pg_relation_filenode(to_regclass($2)) \
                       FROM pg_class WHERE oid = $1";
            if connection.rows::<1>(sql, &[&leaf.oid.to_string(), &leaf.quoted()])? != [["t"]] {
                return Err(Error::retriable(format!(
                    "{full_name} was rewritten, so the snapshot begins again."
                ))
                .with_key("snapshot.locking.mode"));
            }
        }

        narrow_search_path(connection)?;
        Ok((
            Self {
                table: Rc::new(table),
                places,
                has_rows: false,
            },
            sql,
        ))
    }
}
