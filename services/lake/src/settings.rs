//! The lake's file, and the settings of one table.

pub(crate) mod layout;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use iceberg::spec::{Transform, Type};
use ottla_auth::Keys;
use ottla_auth::secrets::is_topic_of_secrets;
use ottla_formats::registry::HttpRegistry;
use ottla_kafka::admin::TopicDescription;
use ottla_pattern::JavaPattern;
use ottla_service::common::BOOTSTRAP_SERVERS;
use ottla_service::options;
use ottla_text::spelling::nearest;

use crate::columns::{Columns, TIMESTAMP, type_text};
use crate::endpoint::is_https;
use crate::keys::{self as key, TABLE_KEYS};
use crate::state::ColumnText;

pub(crate) const HELP: &str = "\
ottla lake [FILE] [--override KEY=VALUE]...
ottla lake add TOPIC [--mode M] [--commit-ms N] [--partition-by P] [--errors E] [--no-wait]
    [--keep all|latest] [--columns LIST] [--retention-ms N] [--logical-types B] [--adopt]
ottla lake list
ottla lake delete TABLE --where CONDITION
ottla lake remove TOPIC [--purge]

Writes topics to Iceberg tables, and serves those by Iceberg's REST catalog.

add     makes a table of all that a topic holds, and waits until it has caught up
list    shows each table's rows, files, lag and last error
delete  deletes the rows of a table of events for which a condition in SQL holds
remove  stops writing a table, which stays readable; --purge also deletes it
These take --url URL (http://localhost:8181), -b HOST:PORT and --output json. They log in by the
client properties of --command-config FILE or OTTLA_CONFIG, or by --user NAME, which asks for the password.";

const COMMIT_MS: std::ops::RangeInclusive<u64> = 100..=86_400_000;

/// A table's keys and values, as a user has written them.
pub(crate) type RawSettings = BTreeMap<String, String>;

/// The lake service's configuration, including the topics that become tables and the default
/// settings of a table.
#[derive(Debug)]
pub(crate) struct Settings {
    pub(crate) keys: Keys,
    /// Has every key of a table.
    pub(crate) defaults: RawSettings,
    pub(crate) patterns: Vec<(String, JavaPattern)>,
    pub(crate) state_topic: ottla_state_topic::Config,
    pub(crate) group: String,
    pub(crate) registry: Option<Arc<HttpRegistry>>,
    pub(crate) retention: Duration,
    pub(crate) advertised_url: Option<String>,
}

/// The options for writing one topic to an Iceberg table, such as its decoding mode, commit
/// interval, columns and partitioning.
#[derive(Clone, Debug, Default)]
pub(crate) struct TableSettings {
    /// With `None`, the first records decide the mode.
    pub(crate) mode: Option<Mode>,
    pub(crate) commit: Duration,
    /// The first records may also choose [`Mode::Connect`].
    pub(crate) opens_envelopes: bool,
    pub(crate) keeps_latest: bool,
    pub(crate) columns: Vec<(String, Type)>,
    pub(crate) partitions: Vec<(String, Transform)>,
    pub(crate) retention_ms: Option<i64>,
    /// With `None`, the table's version decides.
    pub(crate) has_logical_types: Option<bool>,
    pub(crate) adopts: bool,
    pub(crate) stops_at_errors: bool,
    /// See [`Entry::is_restricted`](crate::state::Entry::is_restricted).
    pub(crate) is_restricted: bool,
    /// See [`Entry::table`](crate::state::Entry::table).
    pub(crate) table: Option<[String; 2]>,
}

/// The way in which record values are decoded into a lake table's columns: kept raw, or read as
/// JSON, schema registry data or Connect data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    Raw,
    Json,
    Registry,
    Connect,
    /// The rows of a SQL table, whose header names the columns of their keys and values.
    Sql,
}

impl Settings {
    /// Reads and validates the lake's settings from its command line and configuration file. The
    /// error names the file, line and key.
    pub(crate) fn read(arguments: &[String]) -> Result<Self, String> {
        let given = options::settings("lake", arguments, 1)?;
        key::TABLE.check(&given, ottla_kafka::Config::reads)?;
        let mut keys = given.keys;
        BOOTSTRAP_SERVERS.set_default(&mut keys);
        key::CLIENT_ID.set_default(&mut keys);
        key::API_TIMEOUT.set_default(&mut keys);
        key::REGISTRY_RETRIES.set_default(&mut keys);

        let defaults =
            RawSettings::from(TABLE_KEYS.map(|key| (key.name.into(), key.text(&keys).into())));
        let table = TableSettings::new(&defaults, &RawSettings::new())
            .map_err(|(key, why)| keys.blame(&key, why))?;
        table
            .check_columns(&[])
            .map_err(|(key, why)| keys.blame(&key, why))?;

        let registry = key::REGISTRY_URL
            .get(&keys)
            .map(|_| HttpRegistry::from_keys(&keys).map(Arc::new));
        let registry = registry
            .transpose()
            .map_err(|error| key::REGISTRY_URL.blame(&keys, error))?;
        if table.mode == Some(Mode::Registry) && registry.is_none() {
            return Err(key::MODE.blame(&keys, format!("registry needs {}", key::REGISTRY_URL)));
        }

        let advertised_url = key::ADVERTISED_URL
            .get(&keys)
            .map(|url| url.trim_end_matches('/').to_owned());
        advertised_url
            .as_deref()
            .map(is_https)
            .transpose()
            .map_err(|why| key::ADVERTISED_URL.blame(&keys, why))?;
        Ok(Self {
            defaults,
            patterns: topic_patterns(&keys)?,
            state_topic: state_topic(&keys)?,
            group: key::GROUP_ID.get(&keys).to_owned(),
            registry,
            retention: Duration::from_millis(key::RETENTION.get(&keys)?.unsigned_abs()),
            advertised_url,
            keys,
        })
    }

    /// Tells whether a name or pattern in the `topics` setting selects this topic. A topic whose
    /// name begins with `_`, or that holds secrets, is selected only by its exact name. `all` has
    /// the cluster's topics.
    pub(crate) fn selects_topic(&self, topic: &str, all: &[TopicDescription]) -> bool {
        let exists = |name: &str| all.iter().any(|topic| topic.name == name);
        let matches = |pattern: &JavaPattern| {
            !topic.starts_with('_')
                && pattern.matches(topic) == Ok(true)
                && !is_topic_of_secrets(topic, exists)
        };
        self.patterns
            .iter()
            .any(|(text, pattern)| text == topic || !is_topic_name(text) && matches(pattern))
    }

    /// Returns the id of the consumer group whose committed offsets show the lag of this topic's
    /// table.
    pub(crate) fn group_of(&self, topic: &str) -> String {
        format!("{}-{topic}", self.group)
    }

    /// Builds the configuration of the lake's Kafka clients. They read only committed records, have
    /// no group id, and create no topics automatically.
    pub(crate) fn client_config(&self) -> ottla_kafka::Config {
        ottla_kafka::Config::from_keys(&self.keys.without("group.id").without("group.instance.id"))
            .set("isolation.level", "read_committed")
            .set("enable.auto.commit", "false")
            .set("allow.auto.create.topics", "false")
    }
}

/// Compiles each entry of the `topics` setting, a topic name or a regex. Returns pairs of the entry
/// as written and its compiled pattern.
fn topic_patterns(keys: &Keys) -> Result<Vec<(String, JavaPattern)>, String> {
    let parse = |text: &str| match JavaPattern::new(text) {
        Ok(pattern) => Ok((text.to_owned(), pattern)),
        Err(error) => {
            Err(key::TOPICS.blame(keys, format!("{text} is no name and no pattern: {error}")))
        }
    };
    key::TOPICS.get(keys).into_iter().map(parse).collect()
}

/// Reads the configuration of the compacted topic in which the lake service keeps its state.
fn state_topic(keys: &Keys) -> Result<ottla_state_topic::Config, String> {
    let name = key::STORAGE_TOPIC.get(keys);
    let settings = [("cleanup.policy", "compact")];
    let mut topic = ottla_state_topic::Config::from_keys(keys, name, &settings)?;
    topic.replication_factor = key::REPLICATION_FACTOR.get(keys)? as i16;
    Ok(topic)
}

/// Whether Kafka allows a topic of this name.
pub(crate) fn is_topic_name(name: &str) -> bool {
    let is_legal = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
    (1..=249).contains(&name.len()) && name.chars().all(is_legal) && name != "." && name != ".."
}

impl TableSettings {
    /// Parses a table's settings, with `own` overriding `defaults`. The error is the key at fault
    /// and the reason.
    pub(crate) fn new(defaults: &RawSettings, own: &RawSettings) -> Result<Self, (String, String)> {
        let mut settings = Self::default();
        for (key, value) in defaults.iter().chain(own) {
            settings
                .set(key, value.trim())
                .map_err(|why| (key.clone(), why))?;
        }

        // Each update would move its row to another day.
        if settings.keeps_latest && !own.contains_key(key::PARTITION_BY.name) {
            settings
                .partitions
                .retain(|(column, _)| column != TIMESTAMP);
        }
        Ok(settings)
    }

    /// Checks that the `columns` and `partition.by` settings are compatible with a table's existing
    /// columns. The error is the key at fault and the reason.
    pub(crate) fn check_columns(&self, existing: &[ColumnText]) -> Result<(), (String, String)> {
        let parsed = |column: &ColumnText| {
            Some((
                column.name.clone(),
                layout::parse_columns(&format!("_ {}", column.kind))?
                    .pop()?
                    .1,
            ))
        };
        let all: Vec<_> = existing
            .iter()
            .filter(|column| !column.name.starts_with('_'))
            .filter_map(parsed)
            .chain(self.columns.clone())
            .collect();
        let declared = Columns::empty().and_then(|mut columns| columns.declare_all(&all));
        let schema = declared.map_err(|why| (key::COLUMNS.name.to_owned(), why.to_string()))?;

        for (name, transform) in &self.partitions {
            let why = match schema.field_by_name(name).map(|field| &*field.field_type) {
                None => format!(
                    "{}. There is no column {name}: declare it by columns",
                    key::PARTITION_BY.expectation()
                ),
                Some(kind)
                    if transform.result_type(kind).is_ok() && type_text(kind) != "binary" =>
                {
                    continue;
                }
                Some(kind) => format!(
                    "{name} is of the type {}, which has no {transform}",
                    type_text(kind)
                ),
            };
            return Err((key::PARTITION_BY.name.to_owned(), why));
        }
        Ok(())
    }

    /// Parses `value` and stores it as the setting `name`. Fails for an unknown name or an invalid
    /// value.
    fn set(&mut self, name: &str, value: &str) -> Result<(), String> {
        let Some(key) = TABLE_KEYS.into_iter().find(|key| key.name == name) else {
            let advice = nearest(name, TABLE_KEYS.map(|key| key.name))
                .map(|suggestion| format!("; is {suggestion} meant?"));
            return Err(format!(
                "it is no setting of a table{}",
                advice.unwrap_or_default()
            ));
        };
        self.parse(name, value).ok_or_else(|| key.expectation())
    }

    /// Parses and stores the value of a known setting; `None` if it is invalid.
    fn parse(&mut self, name: &str, text: &str) -> Option<()> {
        let value = &*text.to_ascii_lowercase();
        let second = |words: [&str; 2]| words.contains(&value).then_some(value == words[1]);
        match name {
            "mode" => {
                (self.mode, self.opens_envelopes) = match second(["auto", "auto-connect"]) {
                    Some(opens) => (None, opens),
                    None => (Some(Mode::from_name(value)?), false),
                }
            }
            "commit.ms" => {
                self.commit =
                    Duration::from_millis(value.parse().ok().filter(|ms| COMMIT_MS.contains(ms))?);
            }
            "partition.by" => self.partitions = layout::parse_partitions(text)?,
            "columns" => self.columns = layout::parse_columns(text)?,
            "keep" => self.keeps_latest = second(["all", "latest"])?,
            "retention.ms" if value == "-1" => self.retention_ms = None,
            "retention.ms" => {
                self.retention_ms = Some(value.parse().ok().filter(|ms| *ms >= 1_000)?);
            }
            "logical.types" if value == "auto" => self.has_logical_types = None,
            "logical.types" => self.has_logical_types = Some(value.parse().ok()?),
            "adopt" => self.adopts = value.parse().ok()?,
            _ => self.stops_at_errors = second(["table", "stop"])?,
        }
        Some(())
    }
}

impl Mode {
    /// Tells whether a column of whole numbers may later get fractions.
    pub(crate) fn widens(self) -> bool {
        matches!(self, Self::Json | Self::Sql)
    }

    /// Returns the configuration name of this way of turning record values into columns, such as
    /// `raw` or `json`.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Raw => "raw",
            Self::Json => "json",
            Self::Registry => "registry",
            Self::Connect => "connect",
            Self::Sql => "sql",
        }
    }

    /// Parses the name of a decoding mode, such as `raw` or `json`, which decides how record values
    /// become table columns.
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        [
            Self::Raw,
            Self::Json,
            Self::Registry,
            Self::Connect,
            Self::Sql,
        ]
        .into_iter()
        .find(|mode| mode.name() == name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(lines: &str) -> Result<Settings, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, lines).unwrap();
        Settings::read(&[file.path().display().to_string()])
    }

    #[test]
    fn a_wrong_value_is_named_with_its_line() {
        let faults = [
            ("\nmode=avro", ":2: mode: it is auto, raw, json, registry"),
            ("columns=_rest int", ":1: columns: "),
            (
                "columns=a int\npartition.by=day(a)",
                "a is of the type int, which has no day",
            ),
            (
                "mode=registry",
                ":1: mode: registry needs schema.registry.url",
            ),
            ("commit.ms=0", ":1: commit.ms: it is a number from 100"),
            (
                "partition.by=bucket(4, id)",
                ":1: partition.by: it is none, or hour",
            ),
            ("topics=a,(b", ":1: topics: (b is no name and no pattern"),
            (
                "snapshot.retention.ms=-1",
                ":1: snapshot.retention.ms: it is at least",
            ),
            (
                "advertised.url=http://a'b",
                ":1: advertised.url: the address cannot hold `'`",
            ),
        ];
        for (lines, expected) in faults {
            let sentence = read(lines).unwrap_err();
            assert!(sentence.contains(expected), "{sentence}");
        }
    }

    #[test]
    fn a_tables_own_settings_win_over_the_files() {
        let defaults = read("\u{feff}mode=JSON\r\ncommit.ms=500\r\n")
            .unwrap()
            .defaults;
        let own = RawSettings::from([
            ("commit.ms".into(), "200".into()),
            ("partition.by".into(), "none".into()),
        ]);
        let table = TableSettings::new(&defaults, &own).unwrap();
        assert_eq!(
            (table.mode, table.commit.as_millis(), table.partitions),
            (Some(Mode::Json), 200, vec![])
        );

        let misspelt = TableSettings::new(
            &defaults,
            &RawSettings::from([("comit.ms".into(), "1".into())]),
        );
        assert!(misspelt.unwrap_err().1.ends_with("is commit.ms meant?"));
    }

    #[test]
    fn a_name_is_no_pattern_and_a_pattern_takes_no_internal_topic() {
        let settings = read("topics=a.b,_audit,.*-events").unwrap();
        let wanted = ["a.b", "axb", "_audit", "web-events", "_web-events"]
            .map(|topic| settings.selects_topic(topic, &[]));
        assert_eq!(wanted, [true, false, true, true, false]);

        let selects = |line| read(line).unwrap().selects_topic("connect-configs", &[]);
        assert!(!selects("topics=.*") && selects("topics=connect-configs"));
    }
}
