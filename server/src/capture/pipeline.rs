//! The connectors and lake tables of one capture, and the wait for them to catch up.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{IsTerminal as _, Write as _, stderr};
use std::thread::sleep;
use std::time::{Duration, Instant};

use ottla_base::tree::IntoTree as _;
use ottla_connectors::exact_copies::{Source, SourceTable, Target};
use ottla_process::rng;
use serde_json::{Value, json};

use super::printable;
use crate::rest::RestClient;

const EXACT: &str = "ottla.exact.copies";
const ID: &str = "ottla.exact.copies.id";
const IDENTITIES: &str = "replica.identity.autoset.values";
const KEYLESS: &str = "ottla.exact.copies.full.without.key";
const PUBLICATION: &str = "publication.name";
const FILTERS: [&str; 2] = ["table.include.list", "table.exclude.list"];
/// A row may have 48 MiB, and its key repeats a part of it.
const RECORD_BYTES_MAX: &str = "100000000";
const COMMIT_MS: u32 = 5_000;
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// A part that has failed may be starting again.
const FAILURE_MAX: Duration = Duration::from_secs(20);
/// A slot that is made again does not have the earlier signals.
const SIGNAL_INTERVAL: Duration = Duration::from_secs(60);
/// The time between two lines of progress when the output is not a terminal.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// A connector's configuration.
pub(super) type Keys = BTreeMap<String, String>;

/// One named capture of a PostgreSQL database: its connectors' configurations, and a client of the
/// node that runs them.
pub(super) struct Pipeline {
    pub(super) name: String,
    pub(super) node: RestClient,
    /// Why the node could not be asked, if the command can do without it.
    pub(super) node_failure: Option<String>,
    /// The worker has the source's connector.
    pub(super) exists: bool,
    /// The node has a capture of this name, but of another database, such as the original of a
    /// copy.
    pub(super) is_foreign: bool,
    pub(super) source: Option<Keys>,
    /// The sink's configuration, if the copies are in a second database.
    target: Option<Keys>,
}

/// The progress and health of a source table's copy, in the lake or in the target database.
#[derive(Default)]
pub(super) struct CopyStatus {
    /// The table's name in the lake.
    pub(super) name: Option<String>,
    pub(super) query: Option<String>,
    pub(super) rows: u64,
    /// Why it may differ from the source.
    pub(super) problem: Option<String>,
    /// The LSN of the last signal that the copy has reached.
    lsn: u64,
    /// The error that blocks the copy's writer.
    failure: Option<String>,
}

impl Pipeline {
    pub(super) fn new(name: String, node: RestClient) -> Self {
        Self {
            name,
            node,
            node_failure: None,
            exists: false,
            is_foreign: false,
            source: None,
            target: None,
        }
    }

    /// Loads the configurations of the capture's connectors, which need not exist yet. Fails if
    /// either name is taken by a connector that `ottla capture` did not create.
    pub(super) fn load(&mut self, needs_node: bool) -> Result<(), String> {
        let all = match self
            .node
            .call("GET", "connect/connectors?expand=info", &Value::Null)
        {
            Err(why) if !needs_node => {
                self.node_failure = Some(why);
                return Ok(());
            }
            all => all?,
        };
        let [source, target] = self.connectors().map(|connector| {
            match serde_json::from_value::<Keys>(all[&connector]["info"]["config"].clone()) {
                Ok(keys) if !keys.contains_key(EXACT) => Err(format!(
                    "the connector {connector} is not of `ottla capture`"
                )),
                keys => Ok(keys.ok()),
            }
        });
        self.source = source?;
        self.target = target?;
        self.exists = self.source.is_some();
        Ok(())
    }

    /// Returns the names of the capture's source and sink connectors: `capture-NAME` and
    /// `capture-NAME.to`. They cannot clash with another capture's, since `NAME` has no dot.
    fn connectors(&self) -> [String; 2] {
        [
            format!("capture-{}", self.name),
            format!("capture-{}.to", self.name),
        ]
    }

    /// Returns the name of the capture's PostgreSQL replication slot.
    pub(super) fn slot(&self) -> String {
        format!("ottla_{}", self.name.to_ascii_lowercase().replace('-', "_"))
    }

    /// Returns the error message for a capture that does not exist.
    pub(super) fn not_found_message(&self) -> String {
        format!("the node has no capture {}", self.name)
    }

    /// Tells whether the node's capture of this name reads another database than `given`.
    pub(super) fn has_other_source(&self, given: Option<&Keys>) -> bool {
        let address = ["database.hostname", "database.port", "database.dbname"];
        self.exists && given.is_some_and(|given| differs(self.source.as_ref(), given, &address))
    }

    /// Forgets the node's capture of this name, so that the command cannot touch it.
    pub(super) fn disown(&mut self) {
        self.is_foreign = true;
        self.exists = false;
        self.source = None;
        self.target = None;
    }

    /// Sets how a capture connects to its source and target databases. Fails if that would point an
    /// existing capture at another database. `None` keeps the stored settings, except that the
    /// password comes from `PGPASSWORD`, since the Connect worker does not reveal stored passwords,
    /// and that the demands of `PGSSLMODE` and its like are added.
    pub(super) fn apply_connection_settings(
        &mut self,
        source: Option<Keys>,
        target: Option<Keys>,
    ) -> Result<(), String> {
        let has_other_target = target
            .as_ref()
            .is_some_and(|given| differs(self.target.as_ref(), given, &["connection.url"]));
        if self.has_other_source(source.as_ref()) || self.exists && has_other_target {
            return Err(format!(
                "the capture {} has another source or target: choose another name",
                self.name
            ));
        }

        if let (Some(stored), None) = (&mut self.source, &source) {
            Source::obey_environment(stored)?;
        }
        if let (Some(stored), None) = (&mut self.target, &target) {
            Target::obey_environment(stored)?;
        }

        let new = [self.initial_source_config(), self.new_sink()];
        let both = [
            (&mut self.source, source, "database."),
            (&mut self.target, target, "connection."),
        ];
        for ((stored, given, prefix), new) in both.into_iter().zip(new) {
            if let Some(given) = given {
                let keys = stored.get_or_insert(new);
                keys.retain(|key, _| !key.starts_with(prefix));
                keys.extend(given);
            } else if let Some(password) = stored
                .as_mut()
                .and_then(|keys| keys.get_mut(&format!("{prefix}password")))
            {
                *password = std::env::var("PGPASSWORD").unwrap_or_default();
            }
        }

        if let Some(target) = &mut self.target
            && let Some(id) = self.source.as_ref().and_then(|source| source.get(ID))
        {
            target.insert(ID.to_owned(), id.clone());
        }
        Ok(())
    }

    /// Sets which tables the source connector includes and excludes; if neither list is given, the
    /// existing ones stay.
    pub(super) fn choose_tables(&mut self, included: Option<String>, excluded: Option<String>) {
        let Some(keys) = &mut self.source else { return };
        if included.is_some() || excluded.is_some() {
            keys.retain(|key, _| !FILTERS.contains(&key.as_str()));
            keys.extend(
                FILTERS
                    .into_iter()
                    .zip([included, excluded])
                    .filter_map(|(key, list)| Some((key.into(), list?))),
            );
        }
    }

    /// Counts the selected tables. Fails if `--tables` or `--exclude` has left none.
    pub(super) fn check_selection(&self, source: &mut Source) -> Result<usize, String> {
        let count = source.tables()?.len();
        let filters = FILTERS.map(|key| self.source.as_ref()?.get(key));
        match filters {
            [Some(patterns), _] if count == 0 => Err(format!(
                "--tables {patterns} matches no table: a pattern has to match all of SCHEMA.TABLE, as \
                 public.orders does"
            )),
            [_, Some(patterns)] if count == 0 => {
                Err(format!("--exclude {patterns} leaves no table"))
            }
            _ => Ok(count),
        }
    }

    /// Sets which tables get `REPLICA IDENTITY FULL`: all, or none. Otherwise the stored choice
    /// stays, which for a new capture is the tables without a key.
    pub(super) fn choose_identities(&mut self, is_guarded: bool, keeps_identity: bool) {
        let Some(keys) = &mut self.source else { return };
        if keeps_identity {
            keys.remove(IDENTITIES);
            keys.remove(KEYLESS);
        } else if is_guarded {
            keys.insert(IDENTITIES.to_owned(), "(?s).*:FULL".to_owned());
        }
    }

    /// Tells whether all tables get `FULL`, as with `--guard` and in release 0.1.1.
    pub(super) fn is_all_full(&self) -> bool {
        self.source
            .as_ref()
            .is_some_and(|keys| keys.contains_key(IDENTITIES))
    }

    /// Makes the connector use the publication `name` without creating or altering it.
    pub(super) fn use_administrators_publication(&mut self, name: &str) -> Result<(), String> {
        let Some(keys) = &mut self.source else {
            return Ok(());
        };
        let before = keys
            .insert(PUBLICATION.to_owned(), name.to_owned())
            .unwrap_or_default();
        if self.exists && before != name {
            return Err(format!(
                "the capture {} has the publication {before}: --remove it first",
                self.name
            ));
        }

        keys.insert(
            "publication.autocreate.mode".to_owned(),
            "disabled".to_owned(),
        );
        Ok(())
    }

    /// Builds the initial configuration of the PostgreSQL source connector for a new change capture
    /// pipeline.
    fn initial_source_config(&self) -> Keys {
        let slot = self.slot();
        let prefix = format!("capture.{}", self.name);
        with_common_settings(&[
            (
                "connector.class",
                "io.debezium.connector.postgresql.PostgresConnector",
            ),
            (ID, &format!("{:016x}", rng().next_u64())),
            ("topic.prefix", &prefix),
            ("slot.name", &slot),
            (PUBLICATION, &slot),
            (KEYLESS, "true"),
            // The source may itself be the second database of a capture.
            ("schema.exclude.list", "_ottla"),
            ("topic.creation.default.partitions", "1"),
            ("topic.creation.default.replication.factor", "-1"),
            ("topic.creation.default.max.message.bytes", RECORD_BYTES_MAX),
            ("producer.override.max.request.size", RECORD_BYTES_MAX),
            // Every record repeats its schema.
            ("producer.override.compression.type", "lz4"),
        ])
    }

    /// Builds the initial configuration of the JDBC sink connector.
    fn new_sink(&self) -> Keys {
        with_common_settings(&[
            (
                "connector.class",
                "io.confluent.connect.jdbc.JdbcSinkConnector",
            ),
            (
                "topics.regex",
                &format!(r"capture\.{}\.[^.]+\.[^.]+", self.name),
            ),
            ("consumer.override.metadata.max.age.ms", "1000"),
            ("consumer.override.isolation.level", "read_committed"),
        ])
    }

    pub(super) fn open_source(&self) -> Result<Source, String> {
        Source::open(
            self.source
                .as_ref()
                .ok_or_else(|| self.not_found_message())?,
        )
        .map_err(with_password_advice)
    }

    /// Connects to the source database, and to the target database if there is one.
    pub(super) fn open(&self) -> Result<(Source, Option<Target>), String> {
        let source = self.open_source()?;
        let target = self.target.as_ref().map(Target::open).transpose();
        Ok((
            source,
            target.map_err(|why| format!("the second database: {}", with_password_advice(why)))?,
        ))
    }

    /// Fails if a new capture would overwrite the lake tables left by a removed capture of the same
    /// name, which may be the last copy of their source.
    pub(super) fn check_name_is_free(&self) -> Result<(), String> {
        if self.exists || self.target.is_some() {
            return Ok(());
        }

        let prefix = format!("capture.{}.", self.name);
        let taken = self
            .lake_tables()?
            .into_iter()
            .find(|(topic, _)| topic.starts_with(&prefix));
        let Some(table) = taken.and_then(|(_, copy)| copy.name) else {
            return Ok(());
        };

        Err(format!(
            "the lake has tables of an earlier capture, such as {}: choose another name, or add --replace, \
             which overwrites them and empties those that the source lacks",
            printable(&table)
        ))
    }

    /// Creates or updates a change capture pipeline: first its destination, which is the lake or a
    /// sink connector, and then its source connector. Restarts the connectors that have failed or
    /// were paused.
    pub(super) fn create(&self, commit_ms: Option<u32>) -> Result<(), String> {
        if self.target.is_none() {
            let commit_ms = commit_ms.or((!self.exists).then_some(COMMIT_MS));
            let settings = commit_ms.map_or(json!({}), |ms| json!({"commit.ms": ms.to_string()}));
            self.node
                .call("PUT", &format!("lake/captures/{}", self.name), &settings)?;
        }

        for (connector, keys) in self
            .connectors()
            .iter()
            .zip([&self.source, &self.target])
            .rev()
        {
            let (Some(keys), path) = (keys, format!("connect/connectors/{connector}")) else {
                continue;
            };
            if let Err(why) = self
                .node
                .call("PUT", &format!("{path}/config"), &json!(keys))
            {
                _ = (!self.exists).then(|| self.delete());
                return Err(why);
            }

            if self.exists {
                self.node
                    .call("PUT", &format!("{path}/resume"), &Value::Null)?;
                // The new configuration may have restarted it already.
                _ = self.node.call(
                    "POST",
                    &format!("{path}/restart?includeTasks=true&onlyFailed=true"),
                    &Value::Null,
                );
            }
        }
        Ok(())
    }

    /// Removes a change data capture pipeline by deleting its connectors. If it writes to the lake
    /// rather than through a sink connector, also tells the lake service to stop writing its
    /// tables.
    pub(super) fn delete(&self) -> Result<(), String> {
        let call = |method, path: &str| self.node.call(method, path, &Value::Null);
        let known = call("GET", "connect/connectors")?;
        let [source, sink] = self.connectors().map(|name| {
            known
                .as_array()
                .is_some_and(|all| all.contains(&json!(name)))
                .then(|| format!("connect/connectors/{name}"))
        });

        if let Some(source) = &source {
            call("PUT", &format!("{source}/stop"))?;
            // The offsets stay, so that a later capture of this name knows which copies are
            // outdated.
            let started = Instant::now();
            let status = format!("{source}/status");
            while call("GET", &status).is_ok_and(|response| response["tasks"] != json!([]))
                && started.elapsed() < FAILURE_MAX
            {
                sleep(POLL_INTERVAL);
            }
        }

        let in_lake = sink
            .is_none()
            .then(|| call("DELETE", &format!("lake/captures/{}", self.name)));
        [sink, source]
            .iter()
            .flatten()
            .try_for_each(|connector| call("DELETE", connector).map(drop))?;
        if let Some(keys) = &self.target {
            // After a failure, a capture of another name asks for the tables to be dropped.
            _ = Target::open(keys)
                .and_then(|mut target| target.release(&format!("capture.{}.", self.name)));
        }

        if self.exists
            && let Some(Err(why)) = in_lake
        {
            eprintln!("The lake was not told: {why}");
        }
        Ok(())
    }

    /// Waits, showing progress, until all changes committed in `source` so far have reached the
    /// destination. That is the database `target`, or the lake for `None`. `topics` names the
    /// topics of tables to copy again from scratch first. Returns each source table with its copy's
    /// status.
    pub(super) fn catch_up(
        &self,
        source: &mut Source,
        mut target: Option<&mut Target>,
        topics: &[String],
    ) -> Result<Vec<(SourceTable, CopyStatus)>, String> {
        let mut awaited = None;
        let mut signalled: Option<Instant> = None;
        let mut healthy = Instant::now();
        let prefix = format!("capture.{}.", self.name);
        let mut caught_up = None;
        let mut display = ProgressDisplay {
            shown: BTreeSet::new(),
            reported: Instant::now(),
        };

        loop {
            // A signal reaches the connector only through a slot that is older than it.
            let has_slot = source.has_valid_slot()?;
            let is_due = signalled.is_none_or(|time| time.elapsed() > SIGNAL_INTERVAL);
            if !has_slot {
                signalled = None;
            } else if is_due {
                let lsn = source.signal(if awaited.is_none() { topics } else { &[] })?;
                awaited = awaited.or(Some(lsn));
                signalled = Some(Instant::now());
            }

            sleep(POLL_INTERVAL);
            let started = Instant::now();
            let mut copies = target
                .as_deref_mut()
                .map_or_else(|| self.lake_tables(), database_tables)?;
            let with_copy = |table: SourceTable| {
                let copy = copies.remove(&table.topic).unwrap_or_default();
                (table, copy)
            };
            let tables = Vec::from_iter(source.tables()?.into_iter().map(with_copy));
            let captured = || tables.iter().filter(|(table, _)| table.obstacle.is_none());

            // A copy of another server may have a place beyond this one's log.
            let current = awaited.unwrap_or(u64::MAX)..=source.log_end()?;
            let behind =
                Vec::from_iter(captured().filter(|(_, copy)| !current.contains(&copy.lsn)));
            if awaited.is_some() && behind.is_empty() {
                for table in copies
                    .keys()
                    .filter_map(|topic| source.excluded_table(topic))
                {
                    display.warn(&format!(
                        "{table} is excluded. Its copy stays, and no longer follows it."
                    ));
                }

                copies.retain(|topic, _| source.excluded_table(topic).is_none());
                // The copies of dropped tables are emptied a moment later.
                copies.retain(|topic, copy| {
                    topic.starts_with(&prefix) && (copy.rows > 0 || target.is_some())
                });
                if copies.is_empty()
                    || caught_up.get_or_insert_with(Instant::now).elapsed() > FAILURE_MAX
                {
                    for topic in copies.keys() {
                        display.warn(&format!("The source has no table for the copy of {topic}."));
                    }
                    let failed = captured().filter(|(_, copy)| copy.problem.is_some());
                    self.show_causes(failed.map(|(table, _)| table).collect(), &mut display)?;
                    return Ok(tables);
                }
                continue;
            }

            let of_lake = behind.iter().find_map(|(_, copy)| copy.failure.clone());
            match self.check_connectors(&mut display)?.or(of_lake) {
                Some(failure) if healthy.elapsed() > FAILURE_MAX => {
                    return Err(printable(&failure));
                }
                Some(_) => {}
                None => healthy = Instant::now(),
            }

            let count = captured().count();
            let rows = captured().map(|(_, copy)| copy.rows).sum::<u64>();
            display.progress(&match behind.first() {
                Some((next, _)) if has_slot => format!(
                    "{} of {count} tables, {rows} rows; waiting for {}",
                    count - behind.len(),
                    next.name
                ),
                _ => "Waiting for the connector to create its slot, after the source's open transactions."
                    .to_owned(),
            });

            // A large catalogue is read less often.
            sleep(started.elapsed() * 2);
        }
    }

    /// Shows the connectors' warnings, which say why the `failed` tables were not copied. A status
    /// can trail the copies, so it waits a little for warnings that name those tables.
    fn show_causes(
        &self,
        mut failed: Vec<&SourceTable>,
        display: &mut ProgressDisplay,
    ) -> Result<(), String> {
        const STATUS_LAG_MAX: Duration = Duration::from_secs(5);
        let started = Instant::now();
        while !failed.is_empty() && started.elapsed() < STATUS_LAG_MAX {
            sleep(POLL_INTERVAL);
            self.check_connectors(display)?;
            failed.retain(|table| {
                !display
                    .shown
                    .iter()
                    .any(|warning| warning.contains(&table.name))
            });
        }
        Ok(())
    }

    /// Asks Connect for the status of the change data capture's connectors and tasks, and shows
    /// their warnings on `display`. Returns a message about the first that is failed, paused,
    /// stopped or missing, if any.
    fn check_connectors(&self, display: &mut ProgressDisplay) -> Result<Option<String>, String> {
        let all = self
            .node
            .call("GET", "connect/connectors?expand=status", &Value::Null)?;
        for name in self
            .connectors()
            .iter()
            .take(1 + usize::from(self.target.is_some()))
        {
            let status = &all[name]["status"];
            for part in [&status["connector"], &status["tasks"][0]] {
                for warning in part["warnings"]
                    .as_array()
                    .into_iter()
                    .flatten()
                    .filter_map(Value::as_str)
                {
                    display.warn(warning);
                }

                if let state @ ("FAILED" | "PAUSED" | "STOPPED" | "missing") =
                    part["state"].as_str().unwrap_or("missing")
                {
                    let trace = part["trace"]
                        .as_str()
                        .unwrap_or_default()
                        .replace('\n', " ");
                    return Ok(Some(format!("the connector {name} is {state}. {trace}")));
                }
            }
        }
        Ok(None)
    }

    /// Fetches the status of the node's lake tables, by topic.
    fn lake_tables(&self) -> Result<BTreeMap<String, CopyStatus>, String> {
        let listed = self.node.call("GET", "lake/tables", &Value::Null)?;
        let copy = |table: &Value| {
            let text = |value: &Value| value.as_str().map(str::to_owned);
            let name = text(&table["table"])?;
            let state = text(&table["state"])?;
            let error = text(&table["last_error"]["message"]);
            let status = CopyStatus {
                query: text(&table["attach"]["duckdb"]),
                rows: table["rows"].as_u64()?,
                problem: if table["may_differ"] == true {
                    error.clone()
                } else {
                    None
                },
                lsn: table["source_lsn"].as_u64().unwrap_or(0),
                failure: ["waiting", "stopped", "removed"]
                    .contains(&&*state)
                    .then(|| format!("the table {name} is {state}: {}", error.unwrap_or_default())),
                name: Some(name),
            };
            Some((text(&table["topic"])?, status))
        };

        Ok(listed["tables"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(copy)
            .into_map())
    }
}

/// Says where the password comes from, if the database's error is about one.
fn with_password_advice(why: String) -> String {
    if why.contains("password") && why.contains("SQLSTATE") {
        format!("{why}; the password is that in the URL, or else PGPASSWORD")
    } else {
        why
    }
}

/// Fetches the status of each captured table's copy in the target database: its LSN, row count and
/// any problem. The result is keyed by the table's topic.
fn database_tables(target: &mut Target) -> Result<BTreeMap<String, CopyStatus>, String> {
    let copy = |(topic, (lsn, rows, problem))| {
        (
            topic,
            CopyStatus {
                lsn,
                rows,
                problem,
                ..CopyStatus::default()
            },
        )
    };
    Ok(target.progress()?.into_iter().map(copy).into_map())
}

/// Builds the configuration of a change data capture connector by adding the common settings to
/// `own`. These override the worker's defaults, so that events are JSON with embedded schemas and
/// none is skipped.
fn with_common_settings(own: &[(&str, &str)]) -> Keys {
    let converter = "org.apache.kafka.connect.json.JsonConverter";
    let common = [
        (EXACT, "true"),
        ("key.converter", converter),
        ("value.converter", converter),
        ("key.converter.schemas.enable", "true"),
        ("value.converter.schemas.enable", "true"),
    ];
    own.iter()
        .chain(&common)
        .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
        .into_map()
}

/// The printer of a capture's progress and warnings on standard error. It remembers what it has
/// shown, and when it last reported.
struct ProgressDisplay {
    shown: BTreeSet<String>,
    reported: Instant,
}

impl ProgressDisplay {
    /// Replaces the progress line on a terminal, or otherwise prints it at intervals.
    fn progress(&mut self, line: &str) {
        if stderr().is_terminal() {
            _ = write!(stderr(), "\r\x1b[K{}", printable(line));
        } else if self.reported.elapsed() > REPORT_INTERVAL {
            _ = writeln!(stderr(), "{}", printable(line));
            self.reported = Instant::now();
        }
    }

    /// Prints a warning unless it was already shown.
    fn warn(&mut self, warning: &str) {
        if self.shown.insert(warning.to_owned()) {
            Self::clear();
            _ = writeln!(stderr(), "{}", printable(warning));
        }
    }

    /// Erases the progress line, if standard error is a terminal.
    fn clear() {
        _ = stderr().is_terminal().then(|| write!(stderr(), "\r\x1b[K"));
    }
}

impl Drop for ProgressDisplay {
    fn drop(&mut self) {
        Self::clear();
    }
}

/// Tells whether a connector's stored configuration has another address under one of `keys`.
fn differs(stored: Option<&Keys>, given: &Keys, keys: &[&str]) -> bool {
    let address =
        |keys: Option<&Keys>, key: &str| Some(keys?.get(key)?.split('?').next()?.to_owned());
    keys.iter()
        .any(|key| address(stored, key) != address(Some(given), key))
}
