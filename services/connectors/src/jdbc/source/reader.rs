//! One table or query of a source: its statement, its records and its offset.

mod ceiling;
mod changes;
mod instants;
mod offset;
mod order;
mod recount;
mod scan;

use std::cell::RefCell;
use std::mem;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::mpsc::SyncSender;
use std::time::Duration;

use ottla_connect_api::{Config, Context, Error, Fields, Result, SourceRecord, json};

use self::ceiling::{Ceiling, ReadLimit};
use self::instants::Instants;
pub(super) use self::offset::check_offset;
use self::offset::{Offset, Position};
use self::order::OrderBy;
use self::recount::Recount;
use self::scan::Scan;
use super::columns::{self, Mapping};
use super::tables::current_database;
use crate::calendar::SECOND;
use crate::database::{self, Patterns};
use crate::jdbc::dialect::{Dialect, TableId};
use crate::jdbc::driver::{Cell, Driver, TableColumn};
use crate::jdbc::mysql::{FIX_ZONE, RESTORE_MODE, RESTORE_ZONE};
use crate::jdbc::{Database, require};

const INCREMENTING: &str = "incrementing.column.name";
const TIMESTAMP: &str = "timestamp.column.name";

/// The parsed settings of a JDBC source task: its database, its query and the columns by which it
/// finds new rows.
pub(super) struct Settings {
    pub(super) database: Database,
    /// The isolation level, as SQL spells it.
    pub(super) isolation: Option<String>,
    mapping: Mapping,
    query: String,
    suffix: String,
    topic_prefix: String,
    /// The incrementing column, if the mode has one. An empty name is looked up in the table.
    incrementing: Option<String>,
    timestamps: Vec<String>,
    /// The columns of the tables that match, in place of those two.
    incrementing_by_table: Vec<(Patterns, Vec<String>)>,
    timestamps_by_table: Vec<(Patterns, Vec<String>)>,
    has_timestamp: bool,
    initial_ms: Option<i64>,
    delay_ms: i64,
    refuses_nullable: bool,
    poll_rows_max: usize,
    /// The worker promises that no row is repeated.
    pub(super) is_exactly_once: bool,
}

impl Settings {
    /// Reads the JDBC source's polling settings. Fails if the chosen `mode` or `query` lacks a
    /// column or topic that it needs.
    pub(super) fn new(config: &Config) -> Result<Self> {
        let database = Database::new(config)?;
        let mode = config.string("mode");
        let incrementing = mode
            .ends_with("incrementing")
            .then(|| database.name(config.string(INCREMENTING)));
        let timestamps = if mode.starts_with("timestamp") {
            config.list(TIMESTAMP)
        } else {
            &[]
        };
        require(
            !mode.starts_with("timestamp")
                || !timestamps.is_empty()
                || !config.list("timestamp.columns.mapping").is_empty(),
            TIMESTAMP,
            "This mode needs a timestamp column.",
        )?;

        let query = config.string("query").trim_end_matches([';', ' ', '\n']);
        let topic_prefix = config.string("topic.prefix");
        if !query.is_empty() {
            require(
                !topic_prefix.is_empty(),
                "topic.prefix",
                "A query needs a topic.",
            )?;
            require(
                incrementing.as_deref() != Some(""),
                INCREMENTING,
                "A query needs the name of its incrementing column.",
            )?;
        }

        let isolation = config.string("transaction.isolation.mode");
        Ok(Self {
            isolation: (isolation != "DEFAULT").then(|| isolation.replace('_', " ")),
            mapping: Mapping::new(config, database.zone.clone()),
            query: query.to_owned(),
            suffix: config.string("query.suffix").to_owned(),
            topic_prefix: topic_prefix.to_owned(),
            incrementing,
            timestamps: timestamps.iter().map(|name| database.name(name)).collect(),
            incrementing_by_table: parse_table_columns(config, "incrementing.column.mapping")?,
            timestamps_by_table: parse_table_columns(config, "timestamp.columns.mapping")?,
            has_timestamp: mode.starts_with("timestamp"),
            initial_ms: (mode.starts_with("timestamp") && config.has("timestamp.initial"))
                .then(|| config.long("timestamp.initial")),
            delay_ms: config.long("timestamp.delay.interval.ms"),
            refuses_nullable: config.boolean("validate.non.null"),
            poll_rows_max: config.int("batch.max.rows") as usize,
            is_exactly_once: false,
            database,
        })
    }

    /// Tells whether the polls contain SQL from the user.
    pub(super) fn has_configured_sql(&self) -> bool {
        !self.query.is_empty() || !self.suffix.is_empty()
    }
}

/// Parses a list of `PATTERN:[COLUMN|COLUMN]` entries, which name columns per table.
fn parse_table_columns(config: &Config, key: &str) -> Result<Vec<(Patterns, Vec<String>)>> {
    let entry = |entry: &String| {
        let (tables, columns) = entry
            .rsplit_once(':')
            .ok_or_else(|| Error::setting(key, format!("{entry} has no colon.")))?;
        Ok((
            Patterns::new(key, tables)?,
            columns
                .split('|')
                .map(|name| name.trim_matches([' ', '[', ']']).to_owned())
                .collect(),
        ))
    };
    config.list(key).iter().map(entry).collect()
}

/// The reader of one table or custom query of a JDBC source, with its topic and the position
/// reached.
pub(super) struct Reader {
    /// None for a query.
    table: Option<TableId>,
    topic: Arc<str>,
    partition: Fields,
    /// All rows up to here have been handed over.
    position: Position,
    /// The position as it is stored.
    offset: Offset,
    /// The timestamps of positions are the instants of MySQL's `TIMESTAMP`.
    counts_instants: bool,
    /// Rows up to here were never wanted. `None` if the task began without a stored offset.
    floor: Option<Position>,
    has_advanced: bool,
    ceiling: Ceiling,
    recount: Recount,
    /// The rows that the table had at the first start are read, so further ones are changes.
    has_first_rows: bool,
    context: Context,
}

impl Reader {
    /// Creates the reader of `table`, or of the configured query if that is `None`. It resumes from
    /// the stored source offset, if there is one.
    pub(super) fn new(
        table: Option<TableId>,
        settings: &Settings,
        driver: &mut dyn Driver,
        context: &Context,
    ) -> Result<Self> {
        let database = current_database(settings.database.dialect, driver)?;
        let partitions = match &table {
            None => vec![json!({"query": "query"})],
            // Newer drivers of PostgreSQL put the database first. Old offsets have no protocol.
            Some(table) => vec![
                json!({"protocol": "1", "table": table.to_string()}),
                json!({"protocol": "1", "table": format!("{database}.{table}")}),
                json!({"table": table.name}),
            ],
        };
        let stored = partitions
            .iter()
            .find_map(|partition| Some((partition, context.offset(partition)?)));
        let (partition, fields) = stored.unwrap_or((&partitions[0], Fields::new()));
        let mut offset = Offset::from_fields(&fields);
        let initial_ms = settings.initial_ms;
        if let (None, Some(millis)) = (offset.position.timestamp, initial_ms) {
            let mut timestamp = millis.saturating_mul(1000);
            let mut instant = timestamp;
            if millis == -1 {
                instant = now(&settings.database, true, driver)?;
                timestamp = now(&settings.database, false, driver)?;
            }
            offset.position.timestamp = Some(timestamp);
            offset.shift = Some(timestamp - instant);
        }

        let initial = Position {
            timestamp: initial_ms
                .filter(|millis| *millis != -1)
                .map(|millis| millis.saturating_mul(1000)),
            incrementing: None,
        };
        let floor = (!fields.is_empty()).then_some(initial);

        let topic = [
            settings.topic_prefix.as_str(),
            table.as_ref().map_or("", |table| table.name.as_str()),
        ]
        .concat();
        let partition = partition.as_object().cloned().unwrap_or_default();
        Ok(Self {
            table,
            topic: topic.into(),
            partition,
            position: offset.position,
            offset,
            counts_instants: false,
            floor,
            has_advanced: false,
            ceiling: Ceiling::default(),
            recount: Recount::starting(floor, offset.position),
            has_first_rows: !fields.is_empty(),
            context: context.clone(),
        })
    }

    /// Returns how long to wait before querying the database again, normally `interval`. The wait
    /// is zero if a `LIMIT` may have left rows unread, and short while an open transaction holds
    /// rows back.
    pub(super) fn pause(&self, interval: Duration) -> Duration {
        if self.has_advanced {
            Duration::ZERO
        } else {
            self.ceiling.recheck_delay().unwrap_or(interval)
        }
    }

    /// Queries the database once for new rows, and sends them to `polls` as batches of records.
    /// Rows are held back while an open transaction may still commit an earlier row, which would
    /// otherwise be skipped. The task's `readers` share the time for finding rows that were missed.
    pub(super) fn read(
        &mut self,
        settings: &Settings,
        readers: u32,
        driver: &mut dyn Driver,
        polls: &SyncSender<Vec<SourceRecord>>,
    ) -> Result<()> {
        let described = self
            .table
            .as_ref()
            .map(|table| driver.columns(settings.database.dialect, table))
            .transpose()?;
        let mut order = OrderBy::new(settings, self.table.as_ref().zip(described.as_deref()))?;
        let selection = Selection::new(self.table.as_ref(), settings, &order, driver)
            .map_err(|error| error.within(format_args!("Cannot read {}", self.source())))?;

        if let Some(instants) = &selection.instants {
            let names = order.timestamp_names.iter();
            let count = names.filter(|name| instants.contains(name)).count();
            order.counts_instants = count > 0 && count == order.timestamp_names.len();
            // Together with a `DATETIME`, a `TIMESTAMP` counts as its local time.
            order.is_zone_fixed = (count == 0 || order.counts_instants)
                && !instants::needs_local_times(self.table.as_ref(), settings, driver)?;
        }
        if order.counts_instants != self.counts_instants {
            self.resume(order.counts_instants, &settings.database, driver)?;
        }

        let session = selection.instants.as_ref().map(|_| {
            if order.is_zone_fixed {
                [FIX_ZONE, RESTORE_ZONE]
            } else {
                [instants::COPY_INSTANTS, RESTORE_MODE]
            }
        });
        if let Some([enter, _]) = session {
            driver.run(enter)?;
        }
        let rows = NewRows::new(self, settings, &order, &selection, driver)?;
        self.read_rows(
            &rows,
            &described.unwrap_or_default(),
            readers,
            driver,
            polls,
        )?;
        if let Some([_, leave]) = session {
            driver.run(leave)?;
        }
        Ok(())
    }

    /// Names the table or the query for a message.
    fn source(&self) -> String {
        self.table
            .as_ref()
            .map_or("the query".to_owned(), |table| format!("the table {table}"))
    }

    /// Takes the position from the offset anew, once the type of the timestamp column is known or
    /// has changed.
    fn resume(
        &mut self,
        counts_instants: bool,
        database: &Database,
        driver: &mut dyn Driver,
    ) -> Result<()> {
        let mut position = self.offset.position;
        match (position.timestamp, self.offset.shift) {
            (Some(_), Some(shift)) if counts_instants => {
                position = position.shifted(shift.saturating_neg());
            }
            (Some(timestamp), None) if counts_instants => {
                let clock = database.dialect.timestamp(timestamp, &database.zone);
                position.timestamp = instants::first_instant(clock, driver)?.or(Some(timestamp));
            }
            _ => {}
        }

        self.position = position;
        self.counts_instants = counts_instants;
        self.ceiling = Ceiling::default();
        self.recount = Recount::starting(self.floor, position);
        Ok(())
    }

    /// Sends the rows that were missed, and then those of the new `rows` that are safe to read.
    /// `described` has the columns of a table.
    fn read_rows(
        &mut self,
        rows: &NewRows<'_>,
        described: &[TableColumn],
        readers: u32,
        driver: &mut dyn Driver,
        polls: &SyncSender<Vec<SourceRecord>>,
    ) -> Result<()> {
        // An error drops the ceiling together with the connection.
        let mut ceiling = mem::take(&mut self.ceiling);
        let settings = rows.settings;
        let start = self.position;
        let source = self.source();
        let name_source = |mut error: Error| {
            error
                .message
                .insert_str(0, &format!("Cannot read {source}: "));
            error
        };

        let readable = ceiling.readable(rows, driver).map_err(name_source)?;
        let warning = ceiling.overdue_transaction().map(|name| {
            format!("New rows of {source} wait for {name}, which may still commit an earlier row.")
        });
        self.context
            .warn(&format!("open transaction of {}", self.topic), warning);

        let send = |reader: &mut Self,
                    driver: &mut dyn Driver,
                    sql: &str,
                    parameters: &[Cell<'_>],
                    is_behind: bool|
         -> Result<()> {
            let mut scan = Scan {
                last: reader.position,
                last_offset: reader.offset,
                reader,
                settings,
                order: rows.order,
                instants: rows.selection.instants.as_ref(),
                described,
                polls,
                is_behind,
                shape: None,
                records: Vec::new(),
                positions: Vec::new(),
                bytes: 0,
            };

            let mut failure = Ok(());
            let queried = driver.query(sql, parameters, &mut |columns, cells| {
                failure = scan.add_row(columns, cells);
                if failure.is_ok() {
                    ControlFlow::Continue(())
                } else {
                    ControlFlow::Break(())
                }
            });
            queried.map_err(|error| error.within(format_args!("Cannot read {source}")))?;
            failure.map_err(name_source)?;
            scan.send_batch(true)
        };

        for (after, last) in self
            .find_missed(rows, readers, driver)
            .map_err(name_source)?
        {
            let (conditions, parameters) = rows.rewound(after).conditions(Some(last));
            send(
                self,
                driver,
                &rows.select(&conditions, ""),
                &parameters,
                true,
            )?;
        }

        let (sql, parameters) = match readable {
            ReadLimit::Nothing => {
                self.has_advanced = false;
                self.has_first_rows |= ceiling.recheck_delay().is_none();
                self.ceiling = ceiling;
                return Ok(());
            }
            ReadLimit::UpTo(last) => rows.statement(Some(last), driver)?,
            ReadLimit::All => rows.statement(None, driver)?,
        };
        send(self, driver, &sql, &parameters, false)?;
        if self.position != start && self.has_first_rows {
            self.recount.note_change();
        }

        self.has_advanced = self.position != start && !settings.suffix.is_empty();
        self.has_first_rows |= !self.has_advanced;
        ceiling.finish_query(self.has_advanced.then_some(self.position));
        self.ceiling = ceiling;
        Ok(())
    }

    /// Looks for rows that have appeared behind the position, and reports them in the status.
    /// Returns the ranges to read again, each without its first position.
    fn find_missed(
        &mut self,
        rows: &NewRows<'_>,
        readers: u32,
        driver: &mut dyn Driver,
    ) -> Result<Vec<(Position, Position)>> {
        if rows.order.columns().is_empty() {
            return Ok(Vec::new());
        }

        let advanced = self.recount.advance(rows, readers, driver);
        let topic = &self.topic;
        let warn = |subject: &str, text: Option<&str>| {
            self.context.warn(
                &format!("{subject} of {topic}"),
                text.map(|text| format!("{topic} {text}")),
            );
        };
        if advanced.is_err() {
            warn("recount", Some("could not be checked for missed rows."));
        }
        let Some(findings) = advanced? else {
            return Ok(Vec::new());
        };

        warn("recount", None);
        if !findings.missed.is_empty() {
            warn(
                "late rows",
                Some("gets rows out of order, since they appeared behind its offset."),
            );
        }

        if findings.has_repeats {
            warn(
                "repeats",
                Some("repeats some rows, which were read again together with late ones."),
            );
        }

        if findings.has_unreadable {
            let text = "lacks rows that appeared behind its offset, since reading them could repeat others. \
                        If they are wanted, set the offset back.";
            warn("unread rows", Some(text));
        }
        Ok(findings.missed)
    }
}

/// The rows and columns that a reader selects.
struct Selection {
    /// The quoted table, or the query in parentheses.
    from: String,
    /// The statement of `bulk` mode, before its instants are converted.
    bulk: Option<String>,
    instants: Option<Instants>,
}

impl Selection {
    /// Builds the selection from `table`, or from the configured query if that is `None`.
    fn new(
        table: Option<&TableId>,
        settings: &Settings,
        order: &OrderBy,
        driver: &mut dyn Driver,
    ) -> database::Result<Self> {
        let Settings { query, suffix, .. } = settings;
        let from = match table {
            Some(table) => settings.database.dialect.table(table),
            None => format!("({query}\n)"),
        };
        if !order.columns().is_empty() {
            return Ok(Self {
                instants: Instants::find(&format!("SELECT * FROM {from} t"), driver)?,
                bulk: None,
                from,
            });
        }

        let sql = match table {
            Some(_) => format!("SELECT * FROM {from} {suffix}"),
            None => format!("{query}\n{suffix}"),
        };
        Ok(Self {
            instants: Instants::find(&sql, driver)?,
            bulk: Some(sql),
            from,
        })
    }
}

/// The parameters of the SQL query that selects the rows which a JDBC source has not read yet: the
/// table or subquery, the order, and the last position read.
struct NewRows<'a> {
    settings: &'a Settings,
    order: &'a OrderBy,
    /// None for a query.
    table: Option<TableId>,
    selection: &'a Selection,
    after: Position,
    /// Only timestamps before this one are read. In microseconds.
    end: Option<i64>,
}

impl<'a> NewRows<'a> {
    /// Prepares a query for the rows after `reader`'s position. In a timestamp mode, it reads the
    /// database's clock, to leave out rows newer than `timestamp.delay.interval.ms`.
    fn new(
        reader: &Reader,
        settings: &'a Settings,
        order: &'a OrderBy,
        selection: &'a Selection,
        driver: &mut dyn Driver,
    ) -> Result<Self> {
        let time = settings
            .has_timestamp
            .then(|| now(&settings.database, order.counts_instants, driver))
            .transpose()?;
        let end = time.map(|micros| micros.saturating_sub(settings.delay_ms.saturating_mul(1000)));
        Ok(Self {
            settings,
            order,
            table: reader.table.clone(),
            selection,
            after: reader.position,
            end,
        })
    }

    /// Returns the query for all rows after the earlier position `after`.
    fn rewound(&self, after: Position) -> Self {
        Self {
            table: self.table.clone(),
            after,
            end: None,
            ..*self
        }
    }

    /// Builds the `WHERE` conditions and parameters that select the rows not yet read. `ceiling` is
    /// an optional upper bound on the timestamp and incrementing columns.
    fn conditions(&self, ceiling: Option<Position>) -> (String, Vec<Cell<'static>>) {
        let Database { dialect, zone, .. } = &self.settings.database;
        let order = self.order;
        let parameters = RefCell::new(Vec::new());
        let place = |cell| {
            let mut parameters = parameters.borrow_mut();
            parameters.push(cell);
            dialect.placeholder(parameters.len())
        };
        let time = |micros: i64| {
            if order.counts_instants {
                // No `TIMESTAMP` is before 1970, and the server converts no such time.
                instants::from_micros(&place(Cell::Integer(micros.max(0))))
            } else {
                place(dialect.timestamp(micros, zone))
            }
        };
        let [below, at_most, at_least, above] =
            ["<", "<=", ">=", ">"].map(|symbol| dialect.operator(symbol));
        let mut conditions = Vec::new();
        if let Some((timestamp, end)) = order.timestamp.as_ref().zip(self.end) {
            conditions.push(format!("{timestamp} {below} {}", time(end)));
        }

        let since = order.timestamp.as_ref().zip(self.after.timestamp);
        conditions.extend(match (since, &order.incrementing, self.after.incrementing) {
            (Some((timestamp, since)), Some(id), Some(last)) => {
                let [from, after, last] = [time(since), time(since), place(Cell::Integer(last))];
                Some(format!(
                    "{timestamp} {at_least} {from} AND ({timestamp} {above} {after} OR {id} {above} {last})"
                ))
            }
            (Some((timestamp, since)), Some(_), None) => {
                Some(format!("{timestamp} {at_least} {}", time(since)))
            }
            (Some((timestamp, since)), None, _) => Some(format!("{timestamp} {above} {}", time(since))),
            (None, Some(id), Some(last)) => Some(format!("{id} {above} {}", place(Cell::Integer(last)))),
            (None, ..) => None,
        });

        conditions.extend(
            order
                .incrementing
                .as_ref()
                .map(|id| format!("{id} IS NOT NULL")),
        );

        let ceiling = ceiling.unwrap_or_default();
        let mut earlier = String::new();
        if let Some((timestamp, micros)) = order.timestamp.as_ref().zip(ceiling.timestamp) {
            conditions.push(format!("{timestamp} {at_most} {}", time(micros)));
            if ceiling.incrementing.is_some() {
                earlier = format!("{timestamp} {below} {} OR ", time(micros));
            }
        }

        if let Some((id, last)) = order.incrementing.as_ref().zip(ceiling.incrementing) {
            conditions.push(format!(
                "({earlier}{id} {at_most} {})",
                place(Cell::Integer(last))
            ));
        }
        (conditions.join(" AND "), parameters.into_inner())
    }

    /// Builds the `SELECT` that polls for new rows up to the position `ceiling`, with its
    /// parameters. The timestamp and incrementing values, which give a row's position, are selected
    /// as extra last columns. It may first query `driver`, so that a `LIMIT` cannot split the rows
    /// of one timestamp.
    fn statement(
        &self,
        ceiling: Option<Position>,
        driver: &mut dyn Driver,
    ) -> Result<(String, Vec<Cell<'static>>)> {
        let Self {
            settings,
            order,
            selection: Selection { from, bulk, .. },
            ..
        } = self;
        if let Some(sql) = bulk {
            return Ok((self.select_all(sql, driver)?, Vec::new()));
        }

        let dialect = &settings.database.dialect;
        let sorting = order.columns().join(", ");
        let mut suffix = settings.suffix.as_str();
        let (mut conditions, mut parameters) = self.conditions(ceiling);
        if order.incrementing.is_none() && !suffix.is_empty() {
            // The next query reads only later timestamps, so a LIMIT must not end among the rows of
            // one.
            let max = if *dialect == Dialect::Postgres {
                "pg_catalog.max"
            } else {
                "max"
            };
            let sql = format!(
                "SELECT {max}(u.latest) FROM (SELECT {sorting} AS latest FROM {from} t WHERE {conditions} \
                 ORDER BY {sorting} {suffix}\n) u"
            );
            let mut last = Cell::Null;
            driver.query(&sql, &parameters, &mut |_, cells| {
                last = cells.first().cloned().map_or(Cell::Null, Cell::into_owned);
                ControlFlow::Continue(())
            })?;

            parameters.push(last);
            let at_most = dialect.operator("<=");
            conditions += &format!(
                " AND {sorting} {at_most} {}",
                dialect.placeholder(parameters.len())
            );
            suffix = "";
        }
        Ok((self.select(&conditions, suffix), parameters))
    }

    /// Builds the `SELECT` of `bulk` mode from its statement `sql`.
    fn select_all(&self, sql: &str, driver: &mut dyn Driver) -> Result<String> {
        let Selection { from, instants, .. } = self.selection;
        let Some(instants) = instants else {
            return Ok(sql.to_owned());
        };
        let rows = if self.table.is_some() && self.order.is_zone_fixed {
            format!("{from} {}", self.settings.suffix)
        } else {
            instants::ordered_subquery(sql, driver)? + " t"
        };
        Ok(format!("SELECT {} FROM {rows}", instants.select_list()))
    }

    /// Builds the `SELECT` of the rows that meet `conditions`, each followed by the columns of
    /// [`OrderBy::offset_columns`].
    fn select(&self, conditions: &str, suffix: &str) -> String {
        let Selection { from, instants, .. } = self.selection;
        let offset = self.order.offset_columns().join(", ");
        let sorting = self.order.columns().join(", ");
        let rows = format!("{from} t WHERE {conditions} ORDER BY {sorting} {suffix}");
        match instants.as_ref().map(Instants::select_list) {
            None => format!("SELECT t.*, {offset} FROM {rows}"),
            Some(own) if self.order.is_zone_fixed => format!("SELECT {own}, {offset} FROM {rows}"),
            // The hint copies the rows into a temporary table, as `COPY_INSTANTS` needs.
            Some(own) => format!(
                "SELECT /*+ NO_MERGE(t) */ {own}, {offset} FROM (SELECT * FROM {rows}\n) t \
                 ORDER BY {}",
                self.order.position_columns(false).join(", ")
            ),
        }
    }
}

/// Returns the database's current time in microseconds. MySQL's clock is read in `db.timezone`, as
/// a `DATETIME` is, unless `is_instant` is set.
fn now(database: &Database, is_instant: bool, driver: &mut dyn Driver) -> Result<i64> {
    let mut ask = |sql| Ok::<_, Error>(driver.texts(sql, &[])?.pop().unwrap_or_default());
    let micros = if is_instant && database.dialect == Dialect::MySql {
        let [seconds] = ask("SELECT UNIX_TIMESTAMP()")?;
        seconds.parse().ok().map(|seconds: i64| seconds * SECOND)
    } else {
        let [text] = ask("SELECT CURRENT_TIMESTAMP")?;
        columns::epoch_micros(&Cell::Text(text.into()), &database.zone)
    };
    micros.ok_or_else(|| Error::failed("The database tells no time."))
}
