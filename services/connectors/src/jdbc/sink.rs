//! `JdbcSinkConnector`. Each call of `put` is one transaction.

mod altering;
mod cells;
mod exact;
mod layout;
mod origins;
mod structs;
mod tables;
mod truncates;
mod widening;

use std::collections::{BTreeSet, HashSet};
use std::rc::Rc;
use std::sync::Arc;

use ottla_connect_api::host::Steps;
use ottla_connect_api::{
    Config, ConfigDef, ConfigKey, Connector, ConnectorKind, Context, Error, ErrorKind, Result,
    SinkRecord, SinkTask, Task, TopicPartition,
};
use ottla_formats::Schema;

pub(crate) use self::altering::edit_any_definition;
use self::exact::ExactWriter;
pub(crate) use self::exact::{CopyState, ExistingTable};
use self::layout::{Layout, Operation, Settings};
pub(crate) use self::origins::PREFIX as ORIGINS_PREFIX;
use self::tables::Tables;
use self::truncates::Truncate;
use self::widening::Alteration;
use super::driver::{Cell, Driver, TypeCategory};
use super::mysql::{FIX_ZONE, RESTORE_ZONE};
use super::{Database, Dialect};
use crate::capture::exact::{ID_KEY, KEY as EXACT};
use crate::database::{self, Cause, DatabaseError};

/// Larger statements are no faster. A power of two.
const STATEMENT_ROWS_MAX: usize = 256;
/// SQLite's limit, the lowest of the three.
const STATEMENT_PARAMETERS_MAX: usize = 32_766;
/// Well below MySQL's `max_allowed_packet`. A larger row has a statement of its own.
const STATEMENT_BYTES_MAX: usize = 1 << 20;
/// PostgreSQL's and MySQL's errors for a NOT NULL column that gets no value.
const MISSING_VALUE: [&str; 3] = ["23502", "1364", "1423"];
/// MySQL's error for an upsert that has met the row of another key.
const OTHER_ROW: &str = "1242";

/// The JDBC sink connector, which writes Kafka records to database tables.
pub(crate) struct JdbcSink;

impl Connector for JdbcSink {
    fn class(&self) -> &str {
        "io.confluent.connect.jdbc.JdbcSinkConnector"
    }

    fn kind(&self) -> ConnectorKind {
        ConnectorKind::Sink
    }

    fn definition(&self) -> ConfigDef {
        let writes = [
            ConfigKey::string("insert.mode")
                .default("insert")
                .one_of(&["insert", "upsert", "update"])
                .high()
                .doc(
                    "With insert, a record that is read twice is written twice. upsert and update need a \
                     pk.mode.",
                ),
            ConfigKey::boolean("delete.enabled").default(false).doc(
                "Whether a record without a value deletes the row of its key. It needs pk.mode=record_key.",
            ),
            ConfigKey::boolean(truncates::ENABLED)
                .optional()
                .doc("Whether a captured TRUNCATE removes its table's rows. It follows delete.enabled by default."),
            ConfigKey::string("unavailable.value.placeholder")
                .default("__debezium_unavailable_value")
                .low()
                .doc("An upsert or an update leaves a column alone whose value is this."),
            ConfigKey::int("batch.size").default(3000).at_least(0).doc("The most rows in one statement."),
            ConfigKey::boolean("replace.null.with.default").default(true).low().doc(
                "Whether a null is written as the default of its field. In Debezium's rows only \
                     if this is set.",
            ),
            ConfigKey::int("max.retries").default(10).at_least(0).doc(
                "How often a write is repeated after a lost connection or a deadlock, before the task \
                 restarts.",
            ),
        ];

        let modes = ["none", "kafka", "record_key", "record_value"];
        let mapping = [
            ConfigKey::string("table.name.format")
                .default("${topic}")
                .non_empty()
                .doc("The table, maybe as SCHEMA.TABLE. ${topic} stands for the record's topic."),
            ConfigKey::string("pk.mode").default("none").one_of(&modes).high().doc(
                "Where the primary key comes from: the record's topic, partition and offset (kafka), its \
                 key, or its value.",
            ),
            ConfigKey::list("pk.fields").default("").doc(
                "The fields of the primary key; all by default. For pk.mode=kafka, the names of three \
                 columns; for a key that is no struct, the name of one.",
            ),
            ConfigKey::list("fields.whitelist")
                .default("")
                .doc("The fields of the value that are written; all by default."),
            ConfigKey::string("string.output.value.column.name")
                .default("recordValue")
                .low()
                .doc("The column for a value that is a plain string."),
            ConfigKey::boolean(EXACT).default(false).doc(
                "Whether the topics are those of a capture with this key, whose tables are made and \
                 migrated in PostgreSQL. The other keys of writes and tables then have no effect.",
            ),
            ConfigKey::string(ID_KEY)
                .default("")
                .low()
                .doc("Exact copies take only the events of the capture that has this id."),
            ConfigKey::boolean("auto.create").default(false).doc("Whether a missing table is created."),
            ConfigKey::boolean("auto.evolve")
                .default(false)
                .doc("Whether a missing column is added, and one that refuses a record is widened."),
        ];
        super::definition()
            .group("Writes", writes)
            .group("Tables", mapping)
            .not_built(&["timestamp.fields.list"])
    }

    fn validate(&self, config: &Config, _: &Context) -> Vec<Error> {
        let checked = Database::new(config).and_then(|database| {
            let is_possible = !config.boolean(EXACT) || database.dialect == Dialect::Postgres;
            super::require(
                is_possible,
                EXACT,
                "Exact copies are made only in PostgreSQL.",
            )
        });
        [checked.err(), Settings::new(config).err()]
            .into_iter()
            .flatten()
            .collect()
    }

    fn start_pipeline(
        &self,
        config: &Config,
        _: &Config,
        steps: &mut Steps,
        context: &Context,
    ) -> Result<Task> {
        if config.string("pk.mode") == "record_key" || layout::unwraps_events(config) {
            steps.keep_nulls();
        }
        steps.keep_digits();
        if truncates::are_wanted(config) {
            steps.keep_truncates();
        }
        self.start_task(config, context)
    }

    fn start_task(&self, config: &Config, context: &Context) -> Result<Task> {
        let database = Database::new(config)?;
        let settings = Settings::new(config)?;
        if config.boolean(EXACT) {
            return ExactWriter::start(database, config.string(ID_KEY), context).map(Task::sink);
        }

        let tables = Tables::new(database, settings, context.clone());
        let mut driver = tables.connect()?;
        driver.warn_of_open_schemas()?;
        Ok(Task::sink(Writer {
            driver: Some(driver),
            tables,
            topics: BTreeSet::new(),
            rows_max: (config.int("batch.size") as usize).clamp(1, STATEMENT_ROWS_MAX),
            retries_max: config.int("max.retries"),
            retries: 0,
            config: config.clone(),
            context: context.clone(),
        }))
    }
}

/// The sink task, which writes each batch of records in one transaction.
struct Writer {
    /// None after a failure.
    driver: Option<Box<dyn Driver>>,
    tables: Tables,
    /// The topics that the task has had.
    topics: BTreeSet<Arc<str>>,
    rows_max: usize,
    retries_max: i32,
    retries: i32,
    config: Config,
    context: Context,
}

/// A sink record converted to SQL parameters, with the table, operation and columns of the
/// statement that writes it.
struct Row<'a> {
    record: &'a SinkRecord,
    layout: Rc<Layout>,
    cells: Vec<Cell<'a>>,
    /// This record's row in `_ottla_origins_v1_TABLE`, which tells a `TRUNCATE` what to delete.
    origin: Option<Box<Row<'a>>>,
}

impl<'a> Row<'a> {
    /// Converts a record. Appends to `rounded` the name of each column that would round its value.
    fn new(
        record: &'a SinkRecord,
        layout: Rc<Layout>,
        database: &Database,
        rounded: &mut Vec<String>,
    ) -> Result<Self> {
        let cells = layout.cells(record, database, rounded)?;

        // A key with a null identifies no row, and the origins would refuse it.
        let mut columns = layout.columns.iter().zip(&cells);
        let lacks_key = columns.any(|(column, cell)| column.is_key && *cell == Cell::Null);
        let origin = match &layout.origins {
            Some(origins) if layout.operation != Operation::Truncate && !lacks_key => {
                let origin = Self::new(record, Rc::clone(origins), database, rounded)?;
                Some(Box::new(origin))
            }
            _ => None,
        };
        Ok(Self {
            record,
            layout,
            cells,
            origin,
        })
    }
}

/// The problems met in writing a batch: refused records, rounded values, and updates that changed
/// no row. They are reported only after the commit, so that none is reported twice.
struct BatchProblems<'a> {
    records: Vec<(&'a SinkRecord, Error)>,
    are_tolerated: bool,
    /// The column of each value that is written, but rounded.
    rounded: Vec<String>,
    /// Records that could change no row.
    missed: u64,
    /// A column must be altered before the batch is written again.
    alteration: Option<Alteration>,
}

impl BatchProblems<'_> {
    /// Tells whether the sink task must fail, because a record of the batch was refused and errors
    /// are not tolerated.
    fn is_fatal(&self) -> bool {
        !self.are_tolerated && !self.records.is_empty()
    }

    /// Tells whether the batch's transaction must be rolled back.
    fn is_abandoned(&self) -> bool {
        self.is_fatal() || self.alteration.is_some()
    }
}

impl SinkTask for Writer {
    fn open(&mut self, partitions: &[TopicPartition]) -> Result<()> {
        self.topics
            .extend(partitions.iter().map(|partition| partition.topic.clone()));
        // Their last owner may have created a table of origins.
        self.tables.clear_layouts();
        Ok(())
    }

    fn put(&mut self, records: &[SinkRecord]) -> Result<()> {
        if records.is_empty() {
            return Ok(());
        }

        let records = structs::prepare_records(
            records,
            self.config.string("string.output.value.column.name"),
        );
        match self.write(&records) {
            Ok(mut refusals) => {
                self.retries = 0;
                self.report_warnings(&refusals);
                refusals
                    .records
                    .sort_by_key(|(record, _)| record.original_offset);
                refusals
                    .records
                    .into_iter()
                    .try_for_each(|(record, error)| self.context.report(record, error))
            }
            Err(error) if self.retries >= self.retries_max => {
                Err(database::escalate_to_restart(error))
            }
            Err(error) => {
                self.retries += 1;
                self.tables.clear_layouts();
                Err(error)
            }
        }
    }
}

impl Writer {
    /// Writes sink records to the database in one transaction, first creating or altering tables as
    /// needed. Returns the records that could not be written. On an error the connection is
    /// dropped, which ends the transaction.
    fn write<'a>(&mut self, records: &'a [SinkRecord]) -> Result<BatchProblems<'a>> {
        let mut driver = self
            .driver
            .take()
            .map_or_else(|| self.tables.connect(), Ok)?;
        // Tables are changed first: in MySQL that would commit a transaction.
        let (mut rows, mut refusals) = self.convert_records(&mut *driver, records)?;
        // A refusal may be that of a column which was widened since.
        if !refusals.records.is_empty()
            || self
                .tables
                .invalidate_if_altered(&mut *driver, rows.iter().map(|row| &row.layout))?
        {
            self.tables.clear_layouts();
            (rows, refusals) = self.convert_records(&mut *driver, records)?;
        }

        if !refusals.records.is_empty() && self.tables.widen(&mut *driver, records)? {
            (rows, refusals) = self.convert_records(&mut *driver, records)?;
        }
        if refusals.is_fatal() {
            return Ok(refusals);
        }

        let has_instants = fix_zone(&mut *driver, &rows)?;
        driver.run("BEGIN")?;
        match self
            .send(&mut *driver, &rows)
            .and_then(|()| self.commit(&mut *driver, &rows))
        {
            Ok(()) => refusals.missed += driver.take_missed_updates(),
            Err(error) if error.cause == Cause::Transient => return Err(error.into()),
            Err(_) => {
                // Some errors have ended the transaction already.
                let _ = driver.run("ROLLBACK");
                if has_instants {
                    driver.run(RESTORE_ZONE)?;
                }
                self.tables.clear_layouts();
                self.tables.widen(&mut *driver, records)?;
                return self.write_isolating_errors(driver, records);
            }
        }

        self.keep(driver, has_instants);
        Ok(refusals)
    }

    /// Keeps the connection for the next batch, with its own zone if [`fix_zone`] has changed it.
    fn keep(&mut self, mut driver: Box<dyn Driver>, is_zone_fixed: bool) {
        // The rows are committed, so a failure here must not repeat them.
        if !is_zone_fixed || driver.run(RESTORE_ZONE).is_ok() {
            self.driver = Some(driver);
        }
    }

    /// Commits the transaction that wrote `rows`. On PostgreSQL, fails if a target table's columns
    /// were altered meanwhile, since the rows may have been written with outdated types.
    fn commit(&mut self, driver: &mut dyn Driver, rows: &[Row<'_>]) -> database::Result<()> {
        if self.tables.database().dialect == Dialect::Postgres
            && self
                .tables
                .invalidate_if_altered(driver, rows.iter().map(|row| &row.layout))?
        {
            return Err(DatabaseError::new(Cause::Other, "a table was altered"));
        }
        driver.run("COMMIT")
    }

    /// Reports a written batch's non-fatal problems as warnings and metrics. They are values that a
    /// column has rounded, and updates that changed no row.
    fn report_warnings(
        &self,
        BatchProblems {
            rounded, missed, ..
        }: &BatchProblems<'_>,
    ) {
        for column in rounded {
            self.context.count("rounded_values", 1);
            self.context.warn(
                column,
                format!("The column {column} has rounded values. Widen it with ALTER TABLE."),
            );
        }

        if *missed > 0 {
            let warning = "Some updates have changed no row. Unless their rows were deleted later, the table lacks \
                           them: a record with a placeholder cannot be inserted.";
            self.context.count("missed_updates", *missed);
            self.context.warn("updates", warning.to_owned());
        }
    }

    /// Retries a failed batch, bisecting it to find and return the records that the database
    /// refuses. The other records are committed, unless a refusal must fail the task, in which case
    /// all are rolled back. If a column has to take nulls, it is altered and the batch begins anew.
    fn write_isolating_errors<'a>(
        &mut self,
        mut driver: Box<dyn Driver>,
        records: &'a [SinkRecord],
    ) -> Result<BatchProblems<'a>> {
        let mut tried = Vec::new();
        loop {
            let (rows, mut refusals) = self.convert_records(&mut *driver, records)?;
            let has_instants = fix_zone(&mut *driver, &rows)?;
            driver.run("BEGIN")?;
            if self.tables.database().dialect == Dialect::Postgres {
                driver.run("SET CONSTRAINTS ALL IMMEDIATE")?;
            }
            for rows in rows.chunk_by(|first, second| Rc::ptr_eq(&first.layout, &second.layout)) {
                self.bisect(&mut *driver, rows, &tried, &mut refusals)?;
            }

            driver.run(if refusals.is_abandoned() {
                "ROLLBACK"
            } else {
                "COMMIT"
            })?;
            let Some(alteration) = refusals.alteration.take() else {
                self.keep(driver, has_instants);
                return Ok(refusals);
            };

            if has_instants {
                driver.run(RESTORE_ZONE)?;
            }
            self.tables.alter(&mut *driver, &alteration)?;
            tried.push(alteration);
        }
    }

    /// Writes `rows`, and collects in `refusals` those that the database rejects. After a data
    /// error, rolls back to a savepoint and retries each half separately. It asks for no
    /// alteration that was `tried` already.
    fn bisect<'a>(
        &self,
        driver: &mut dyn Driver,
        rows: &[Row<'a>],
        tried: &[Alteration],
        refusals: &mut BatchProblems<'a>,
    ) -> database::Result<()> {
        if refusals.is_abandoned() {
            return Ok(());
        }
        let Some(first) = rows.first() else {
            return Ok(());
        };
        driver.run("SAVEPOINT part")?;
        driver.take_missed_updates();

        let Err(error) = self
            .send(driver, rows)
            .and_then(|()| driver.run("RELEASE SAVEPOINT part"))
        else {
            refusals.missed += driver.take_missed_updates();
            return Ok(());
        };

        let alteration = self.tables.relaxation(&first.layout, first.record, &error);
        refusals.alteration = alteration.filter(|alteration| !tried.contains(alteration));
        if refusals.alteration.is_some() {
            return Ok(());
        }

        let error = if first.layout.operation == Operation::Upsert && error.code == OTHER_ROW {
            let text = "A row with another key has one of the record's unique values.";
            DatabaseError::new(Cause::Data, text)
        } else {
            error
        };
        let error = error.within(format_args!(
            "Cannot write to the table {}",
            first.layout.table
        ));

        // No record of this schema has the column, so the table is at fault.
        let lacks_column = MISSING_VALUE.contains(&&*error.code)
            && first.record.value.schema.as_ref().and_then(Schema::name) != Some(structs::INFERRED)
            && rows.iter().all(|row| {
                row.cells
                    .iter()
                    .zip(&row.layout.columns)
                    .all(|(cell, column)| *cell != Cell::Null || column.target.is_nullable)
            });
        if error.cause != Cause::Data || lacks_column {
            return Err(error);
        }

        driver.run("ROLLBACK TO SAVEPOINT part")?;
        driver.run("RELEASE SAVEPOINT part")?;
        if rows.len() == 1 {
            refusals.records.push((first.record, Error::record(error)));
            return Ok(());
        }

        let (earlier, later) = rows.split_at(rows.len() / 2);
        self.bisect(driver, earlier, tried, refusals)?;
        self.bisect(driver, later, tried, refusals)
    }

    /// Converts records to rows, and collects the records that cannot be converted.
    fn convert_records<'a>(
        &mut self,
        driver: &mut dyn Driver,
        records: &'a [SinkRecord],
    ) -> Result<(Vec<Row<'a>>, BatchProblems<'a>)> {
        let mut rows = Vec::with_capacity(records.len());
        let mut refusals = BatchProblems {
            records: Vec::new(),
            rounded: Vec::new(),
            missed: 0,
            alteration: None,
            are_tolerated: self.context.tolerates_errors(),
        };

        for record in records {
            let is_truncate = truncates::is_truncate(record);
            if is_truncate && !truncates::are_wanted(&self.config) {
                continue;
            }

            let layout = if is_truncate {
                self.tables.truncate_layout(driver, record)
            } else {
                self.tables.layout(driver, record)
            };
            let row = layout.and_then(|layout| {
                let database = self.tables.database();
                let row = |layout| Row::new(record, layout, database, &mut refusals.rounded);
                layout.map(row).transpose()
            });

            match row {
                Ok(Some(row)) => {
                    if is_truncate {
                        Truncate::new(record, &row.layout).check_order(&self.context)?;
                    }
                    rows.push(row);
                }
                Ok(None) => {
                    refusals.missed += u64::from(!is_truncate && !record.value.value.is_null());
                }
                Err(error) if error.kind == ErrorKind::Record => {
                    refusals.records.push((record, error));
                }
                Err(error) => return Err(error),
            }

            if refusals.is_fatal() {
                break;
            }
        }
        Ok((rows, refusals))
    }

    /// Writes the rows in order, with their origins.
    fn send(&self, driver: &mut dyn Driver, rows: &[Row<'_>]) -> database::Result<()> {
        for rows in rows.chunk_by(|first, second| Rc::ptr_eq(&first.layout, &second.layout)) {
            if rows[0].layout.operation == Operation::Truncate {
                for Row { record, layout, .. } in rows {
                    Truncate::new(record, layout).apply(driver, &self.topics, &self.config)?;
                }
                continue;
            }

            let origins = rows.iter().filter_map(|row| row.origin.as_deref());
            self.send_alike(driver, &Vec::from_iter(rows))?;
            self.send_alike(driver, &Vec::from_iter(origins))?;
        }
        Ok(())
    }

    /// Writes rows of one layout, several in one statement where possible. A statement's row count
    /// is a power of two, so that few distinct statements are prepared.
    fn send_alike(&self, driver: &mut dyn Driver, mut rows: &[&Row<'_>]) -> database::Result<()> {
        while let [first, later @ ..] = rows {
            if first.layout.has_null_key(&first.cells) {
                first.layout.write_null_key(driver, &first.cells)?;
                rows = later;
                continue;
            }

            let statement;
            (statement, rows) = rows.split_at(1 << self.statement_row_count(first, rows).ilog2());
            let sql = first.layout.statement(statement.len());
            let mut parameters = statement
                .iter()
                .flat_map(|row| row.layout.parameters(&row.cells));
            driver.write(&sql, &mut parameters)?;
        }
        Ok(())
    }

    /// Returns how many leading `rows`, at least one, fit into one SQL statement for the table,
    /// operation and columns of `first`.
    fn statement_row_count(&self, first: &Row<'_>, rows: &[&Row<'_>]) -> usize {
        let layout = &first.layout;
        let count_max = if layout.takes_many_rows() {
            let parameters = layout.parameters(&first.cells).count();
            self.rows_max
                .min(STATEMENT_PARAMETERS_MAX / parameters.max(1))
        } else {
            1
        };

        // PostgreSQL refuses an upsert that meets a row twice.
        let needs_distinct_keys =
            layout.operation == Operation::Upsert && layout.dialect == Dialect::Postgres;
        let mut bytes = 0;
        let mut keys = HashSet::new();
        let fits = |row: &&&Row<'_>| {
            bytes += row.cells.iter().map(Cell::bytes).sum::<usize>();
            bytes <= STATEMENT_BYTES_MAX
                && !layout.has_null_key(&row.cells)
                && (!needs_distinct_keys || keys.insert(layout.key_hash(&row.cells)))
        };
        rows.iter().take(count_max).take_while(fits).count().max(1)
    }
}

/// Fixes the session's zone if one of the rows has a `TIMESTAMP` of MySQL, and returns whether it
/// has done so.
fn fix_zone(driver: &mut dyn Driver, rows: &[Row<'_>]) -> database::Result<bool> {
    let has_instants = rows
        .iter()
        .flat_map(|row| &row.layout.columns)
        .any(|column| matches!(column.target.kind, TypeCategory::Instant(_)));
    if has_instants {
        driver.run(FIX_ZONE)?;
    }
    Ok(has_instants)
}
