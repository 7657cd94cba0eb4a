//! `JdbcSourceConnector`. A task reads one table at a time.
//!
//! The drivers hand over rows while a query runs, so each query has a thread, which waits while
//! two polls are ready. A table of any size is so read in one query and in bounded memory.

mod columns;
mod reader;
mod tables;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use ottla_connect_api::{
    Config, ConfigDef, ConfigKey, Connector, ConnectorKind, Context, Error, ErrorKind, Properties,
    Result, SourceOffset, SourceRecord, SourceTask, Task,
};
use ottla_process::panics::contain;

use self::reader::{Reader, Settings};
use self::tables::TableFilter;
use super::dialect::TableId;
use super::driver::Driver;
use super::{Database, Dialect};

/// The key of a task's share of the tables, as JSON.
const TABLES: &str = "ottla.tables";
const POLL_WAIT: Duration = Duration::from_millis(100);

/// The built-in `JdbcSourceConnector`, which polls database tables or a query and writes the rows
/// to topics.
pub(crate) struct JdbcSource;

impl Connector for JdbcSource {
    fn class(&self) -> &str {
        "io.confluent.connect.jdbc.JdbcSourceConnector"
    }

    fn kind(&self) -> ConnectorKind {
        ConnectorKind::Source
    }

    fn definition(&self) -> ConfigDef {
        super::definition()
            .group("Tables", table_keys())
            .group("Mode", mode_keys())
            .group("Records", output_config_keys())
            .not_built(&["query.masked"])
    }

    fn validate(&self, config: &Config, _: &Context) -> Vec<Error> {
        [Settings::new(config).err(), TableFilter::new(config).err()]
            .into_iter()
            .flatten()
            .collect()
    }

    fn task_configs(
        &self,
        config: &Config,
        tasks_max: usize,
        context: &Context,
    ) -> Result<Vec<Properties>> {
        let database = Database::new(config)?;
        let selection = TableFilter::new(config)?;
        let tables = match config.optional("query") {
            Some(_) => Vec::new(),
            None => {
                selection.tables(&database, &mut *database.connect(false, context)?, context)?
            }
        };
        let count = tables.len().min(tasks_max).max(1);
        let task = |index| {
            let share: Vec<&TableId> = tables.iter().skip(index).step_by(count).collect();
            let mut task = config.originals().clone();
            task.insert(TABLES.to_owned(), serde_json::json!(share).to_string());
            task
        };
        Ok((0..count).map(task).collect())
    }

    fn reconfiguration_interval(&self, config: &Config) -> Option<Duration> {
        config
            .optional("query")
            .is_none()
            .then(|| Duration::from_millis(config.long("table.poll.interval.ms") as u64))
    }

    fn alter_offsets(&self, _: &Config, offsets: &[SourceOffset], _: &Context) -> Result<bool> {
        offsets
            .iter()
            .try_for_each(reader::check_offset)
            .map(|()| true)
    }

    fn supports_exactly_once(&self, config: &Config) -> bool {
        config.string("mode").contains("incrementing")
    }

    fn start_task(&self, config: &Config, context: &Context) -> Result<Task> {
        let mut settings = Settings::new(config)?;
        let support = context.worker().get("exactly.once.source.support");
        settings.is_exactly_once =
            support.is_some_and(|text| text.trim().eq_ignore_ascii_case("enabled"));
        let settings = Arc::new(settings);
        let mut driver = connect(&settings, context)?;
        driver.warn_of_open_schemas()?;

        let tables = match (config.optional("query"), config.originals().get(TABLES)) {
            (Some(_), _) => vec![None],
            (None, Some(share)) => {
                serde_json::from_str(share).map_err(|error| Error::setting(TABLES, error))?
            }
            (None, None) => TableFilter::new(config)?
                .tables(&settings.database, &mut *driver, context)?
                .into_iter()
                .map(Some)
                .collect(),
        };

        if let Some(key) = ["table.whitelist", "table.include.list"]
            .into_iter()
            .find(|key| tables.is_empty() && !config.list(key).is_empty())
        {
            let message = format!(
                "No table of the kinds in table.types matches {}. The connector looks again every \
                 table.poll.interval.ms.",
                config.list(key).join(", ")
            );
            return Err(Error::failed(message).with_key(key));
        }

        let reader = |table| {
            Ok((
                Instant::now(),
                Reader::new(table, &settings, &mut *driver, context)?,
            ))
        };
        Ok(Task::source(Poller {
            waiting: tables.into_iter().map(reader).collect::<Result<_>>()?,
            running: None,
            driver: Some(driver),
            interval: Duration::from_millis(config.long("poll.interval.ms") as u64),
            settings,
            context: context.clone(),
        }))
    }
}

/// Defines the configuration keys that choose the tables or the query to read.
fn table_keys() -> [ConfigKey; 10] {
    let list = |name, doc| ConfigKey::list(name).default("").doc(doc);
    [
        list(
            "table.whitelist",
            "The tables to read, as TABLE or SCHEMA.TABLE; all by default.",
        ),
        list("table.blacklist", "The tables not to read."),
        list(
            "table.include.list",
            "Regular expressions for the SCHEMA.TABLE of the tables to read.",
        ),
        list(
            "table.exclude.list",
            "Regular expressions for the SCHEMA.TABLE of the tables not to read.",
        ),
        ConfigKey::string("schema.pattern")
            .optional()
            .high()
            .doc("A pattern of LIKE for PostgreSQL's schemas."),
        ConfigKey::string("catalog.pattern")
            .optional()
            .doc("A pattern of LIKE for MySQL's databases."),
        list(
            "table.types",
            "TABLE, VIEW, PARTITIONED TABLE, MATERIALIZED VIEW or FOREIGN TABLE.",
        )
        .default("TABLE")
        .low(),
        ConfigKey::long("table.poll.interval.ms")
            .default(60_000)
            .at_least(1)
            .low()
            .doc("How often new tables are looked for."),
        ConfigKey::string("query")
            .default("")
            .doc("A query to read in the place of tables. Its topic is topic.prefix."),
        ConfigKey::string("query.suffix")
            .default("")
            .low()
            .doc("SQL to append to each query, such as LIMIT 10000."),
    ]
}

/// Defines the configuration keys that control how new rows are polled for.
fn mode_keys() -> [ConfigKey; 10] {
    let levels = [
        "DEFAULT",
        "READ_UNCOMMITTED",
        "READ_COMMITTED",
        "REPEATABLE_READ",
        "SERIALIZABLE",
    ];
    [
        ConfigKey::string("mode")
            .one_of(&["bulk", "incrementing", "timestamp", "timestamp+incrementing"])
            .high()
            .doc(
                "Which rows a poll reads: all, those with a greater number, those with a later timestamp, or \
                 by both.",
            ),
        ConfigKey::string("incrementing.column.name")
            .default("")
            .doc("A column of integers that only grow; by default the one that the database counts up."),
        ConfigKey::list("timestamp.column.name").default("").doc(
            "The column with the time of a row's last change. Of several, the first that is not null counts.",
        ),
        ConfigKey::list("incrementing.column.mapping")
            .default("")
            .doc("PATTERN:COLUMN,… names the incrementing column by SCHEMA.TABLE."),
        ConfigKey::list("timestamp.columns.mapping")
            .default("")
            .doc("PATTERN:[COLUMN|COLUMN],… names the timestamp columns by SCHEMA.TABLE."),
        ConfigKey::long("timestamp.initial")
            .optional()
            .low()
            .doc("Where a table without an offset begins, in milliseconds since 1970; -1 is now."),
        ConfigKey::long("timestamp.delay.interval.ms").default(0).at_least(0).high().doc(
            "How old a timestamp must be before its row is read, so that earlier transactions have \
             committed.",
        ),
        ConfigKey::boolean("validate.non.null")
            .default(true)
            .low()
            .doc("Whether a table is refused if these columns may be null, since such rows are never read."),
        ConfigKey::int("poll.interval.ms")
            .default(5000)
            .at_least(0)
            .high()
            .doc("The pause between two queries of a table."),
        ConfigKey::string("transaction.isolation.mode")
            .default("DEFAULT")
            .one_of(&levels)
            .low()
            .doc("The isolation level of the queries."),
    ]
}

/// Defines the JDBC source's settings for its output: the topic prefix, the batch size, and the
/// mapping of numeric and timestamp types.
fn output_config_keys() -> [ConfigKey; 5] {
    let mappings = [
        "none",
        "precision_only",
        "best_fit",
        "best_fit_eager_double",
    ];
    [
        ConfigKey::string("topic.prefix")
            .default("")
            .high()
            .doc("A table's topic is this, followed by the table's name."),
        ConfigKey::int("batch.max.rows").default(100).at_least(1).low().doc("The most records of one poll."),
        ConfigKey::string("numeric.mapping").optional().one_of(&mappings).low().doc(
            "Whether a NUMERIC is a Decimal (none), an integer if it fits one (precision_only), or else a \
             float (best_fit).",
        ),
        ConfigKey::boolean("numeric.precision.mapping")
            .default(false)
            .low()
            .doc("The old name of numeric.mapping=precision_only."),
        ConfigKey::string("timestamp.granularity")
            .default("connect_logical")
            .one_of(&columns::GRANULARITIES)
            .low()
            .doc("Whether a timestamp is Connect's, which has milliseconds, or a finer number or text."),
    ]
}

/// Connects to the source database. For PostgreSQL and MySQL, also sets the configured transaction
/// isolation level, if any. Fails if `trustSearchPath=false` forbids the configured SQL.
fn connect(settings: &Settings, context: &Context) -> Result<Box<dyn Driver>> {
    let mut driver = settings.database.connect(false, context)?;
    if settings.has_configured_sql() {
        driver.refuse_open_schemas()?;
    }
    match (settings.database.dialect, &settings.isolation) {
        (Dialect::Postgres, Some(level)) => {
            driver.run(&format!(
                "SET SESSION CHARACTERISTICS AS TRANSACTION ISOLATION LEVEL {level}"
            ))?;
        }
        (Dialect::MySql, Some(level)) => {
            driver.run(&format!("SET SESSION TRANSACTION ISOLATION LEVEL {level}"))?;
        }
        _ => {}
    }
    Ok(driver)
}

/// The source task, which queries its tables in turn.
struct Poller {
    /// The idle readers, in the order in which they are due.
    waiting: VecDeque<(Instant, Reader)>,
    running: Option<RunningQuery>,
    /// `None` while a query uses the connection, and after a failure.
    driver: Option<Box<dyn Driver>>,
    interval: Duration,
    settings: Arc<Settings>,
    context: Context,
}

/// A handle to a JDBC source's SQL query, which runs on its own thread and delivers batches of
/// records. Dropping the handle makes the thread exit.
struct RunningQuery {
    polls: Receiver<Vec<SourceRecord>>,
    thread: JoinHandle<(Reader, Result<Box<dyn Driver>>)>,
}

impl SourceTask for Poller {
    fn poll(&mut self) -> Result<Vec<SourceRecord>> {
        let Some(query) = self
            .running
            .take()
            .map_or_else(|| self.start(), |query| Ok(Some(query)))?
        else {
            return Ok(Vec::new());
        };

        match query.polls.recv_timeout(POLL_WAIT) {
            Err(RecvTimeoutError::Disconnected) => {
                let (reader, driver) = query
                    .thread
                    .join()
                    .map_err(|_| Error::failed("A query has panicked."))?;
                match driver {
                    Err(error) if error.kind == ErrorKind::Retriable => {
                        self.waiting.push_front((Instant::now(), reader));
                        return Err(error);
                    }
                    driver => self.driver = Some(driver?),
                }

                let due = Instant::now() + reader.pause(self.interval);
                self.waiting.insert(
                    self.waiting.partition_point(|(other, _)| *other <= due),
                    (due, reader),
                );
                Ok(Vec::new())
            }
            records => {
                self.running = Some(query);
                Ok(records.unwrap_or_default())
            }
        }
    }

    fn idle(&self) -> Duration {
        match (&self.running, self.waiting.front()) {
            (Some(_), _) => Duration::ZERO,
            (None, Some((due, _))) => due.saturating_duration_since(Instant::now()).min(POLL_WAIT),
            (None, None) => POLL_WAIT,
        }
    }
}

impl Poller {
    /// Starts the next SQL query that is due to be polled, on its own thread. Returns `None` if
    /// none is due.
    fn start(&mut self) -> Result<Option<RunningQuery>> {
        let Some((_, mut reader)) = self.waiting.pop_front_if(|(due, _)| *due <= Instant::now())
        else {
            return Ok(None);
        };
        let driver = self.driver.take();
        let settings = self.settings.clone();
        let context = self.context.clone();
        let readers = self.waiting.len() as u32 + 1;
        let (sender, polls) = mpsc::sync_channel(2);
        let thread = thread::Builder::new()
            .name("jdbc-query".to_owned())
            .spawn(move || {
                let read = contain(|| {
                    let mut driver = driver.map_or_else(|| connect(&settings, &context), Ok)?;
                    reader.read(&settings, readers, &mut *driver, &sender)?;
                    Ok(driver)
                });
                let failed = |panic| {
                    Error::new(ErrorKind::Setting, format!("A query has panicked: {panic}"))
                };
                (reader, read.map_err(failed).flatten())
            })?;
        Ok(Some(RunningQuery { polls, thread }))
    }
}
