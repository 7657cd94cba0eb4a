//! Reads the rows of the captured tables as they were at one point of the log.

use std::collections::VecDeque;
use std::rc::Rc;

use ottla_connect_api::Result;
use ottla_schema::{SchemaAndValue, Value};
use postgres_protocol::escape::{escape_identifier, escape_literal};

use super::catalogue::{self, CapturedTable};
use super::events::{Events, Source, now_nanos};
use super::offset::{Position, Stage};
use super::pgoutput::{Datum, Relation, parse_lsn};
use super::settings::Settings;
use super::slot::Point;
use super::table::Table;
use crate::postgres::{Connection, unexpected};

const OVERRIDES: &str = "snapshot.select.statement.overrides";

pub(super) struct Snapshot {
    /// Where it stands while it runs.
    pub(super) position: Position,
    tables: VecDeque<CapturedTable>,
    current: Option<Scan>,
    /// A row's event says whether it is a last one, so it waits for the next.
    held: Option<HeldRow>,
    has_written: bool,
}

/// A table whose rows are arriving.
struct Scan {
    table: Rc<Table>,
    /// For each column of the result, its place in the table. Known with the first row.
    places: Option<Vec<Option<usize>>>,
}

struct HeldRow {
    table: Rc<Table>,
    key: SchemaAndValue,
    value: Value,
    is_first_of_table: bool,
}

impl Snapshot {
    /// Begins the transaction. Without a point it shows the database as it is now.
    pub(super) fn begin(
        connection: &mut Connection,
        point: Option<&Point>,
        settings: &Settings,
    ) -> Result<Self> {
        connection.command("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY")?;
        if let Some(point) = point {
            connection.command(&format!("SET TRANSACTION SNAPSHOT {}", escape_literal(&point.snapshot)))?;
        }
        connection
            .command("SET LOCAL statement_timeout = 0; SET LOCAL idle_in_transaction_session_timeout = 0")?;
        let sql = "SELECT txid_snapshot_xmax(txid_current_snapshot()), CASE \
                   WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_lsn() END";
        let [xid, now] = connection.rows(sql, &[])?.pop().ok_or_else(unexpected)?;
        let lsn = point.map(|point| point.lsn).or(parse_lsn(&now)).ok_or_else(unexpected)?;
        let mut tables = catalogue::captured_tables(connection, settings)?;
        tables.retain(|table| {
            settings.snapshot_tables.is_empty() || settings.snapshot_tables.matches(&table.full_name())
        });
        for table in tables.iter().filter(|_| settings.config.string("snapshot.locking.mode") == "shared") {
            connection.command(&format!("LOCK TABLE {} IN ACCESS SHARE MODE", table.quoted()))?;
        }
        let position =
            Position { lsn, stage: Stage::InSnapshot, xid: xid.parse().ok(), time: now_nanos() / 1000 };
        Ok(Self { position, tables: tables.into(), current: None, held: None, has_written: false })
    }

    /// Reads one row, and gives its size; `None` once all are read and the transaction has ended.
    pub(super) fn step(
        &mut self,
        connection: &mut Connection,
        settings: &Settings,
        events: &mut Events,
    ) -> Result<Option<usize>> {
        let Some(scan) = &mut self.current else {
            let Some(next) = self.tables.pop_front() else {
                connection.command("COMMIT")?;
                self.release(events, None);
                return Ok(None);
            };
            self.current = Some(Scan::start(&next, connection, settings)?);
            return Ok(Some(0));
        };
        let Relation { schema, name, columns } = &scan.table.relation;
        let Some(row) = connection
            .next_row()
            .map_err(|error| error.within(format_args!("Cannot read {schema}.{name}")))?
        else {
            self.current = None;
            return Ok(Some(0));
        };
        let is_first_of_table = scan.places.is_none();
        let places = scan.places.get_or_insert_with(|| {
            connection
                .columns()
                .iter()
                .map(|found| columns.iter().position(|column| column.name == found.name))
                .collect()
        });
        let mut tuple = vec![Datum::Null; columns.len()];
        for (place, text) in places.iter().zip(row.texts()?) {
            if let (Some(place), Some(text)) = (place, text) {
                tuple[*place] = Datum::Text(text);
            }
        }
        let table = scan.table.clone();
        let next = HeldRow { key: table.key(&tuple)?, value: table.value(&tuple)?, table, is_first_of_table };
        self.release(events, Some(next));
        Ok(Some(row.bytes()))
    }

    fn release(&mut self, events: &mut Events, next: Option<HeldRow>) {
        let ends_table = next.as_ref().map(|next| next.is_first_of_table);
        let Some(row) = std::mem::replace(&mut self.held, next) else { return };
        let place = match ends_table {
            None => "last",
            _ if !self.has_written => "first",
            Some(true) => "last_in_data_collection",
            _ if row.is_first_of_table => "first_in_data_collection",
            _ => "true",
        };
        let Position { time, xid, lsn, .. } = self.position;
        events.source = Source { time, xid, lsn, ..Source::default() };
        events.read(&row.table, row.key, row.value, place);
        self.has_written = true;
    }
}

impl Scan {
    fn start(captured: &CapturedTable, connection: &mut Connection, settings: &Settings) -> Result<Self> {
        let columns =
            catalogue::columns(connection, captured.oid)?.into_iter().map(|current| current.column).collect();
        let relation = Relation { schema: captured.schema.clone(), name: captured.name.clone(), columns };
        let table = Table::new(captured.oid, relation, connection, settings)?;
        let (config, full_name) = (&settings.config, captured.full_name());
        let is_overridden = config.string(OVERRIDES).split(',').any(|name| name.trim() == full_name);
        let sql =
            config.originals().get(&format!("{OVERRIDES}.{full_name}")).filter(|_| is_overridden).cloned();
        let sql = sql.unwrap_or_else(|| {
            let names: Vec<_> = table.needed_columns().map(escape_identifier).collect();
            format!("SELECT {} FROM {}", names.join(", "), captured.quoted())
        });
        connection.start_with_texts(&sql, &[])?;
        Ok(Self { table: Rc::new(table), places: None })
    }
}
