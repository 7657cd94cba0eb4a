//! The lake's file, and the settings of one table.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use iceberg::spec::Transform;
use ottla_auth::Keys;
use ottla_auth::spelling::nearest;
use ottla_http::Server;
use ottla_link::command;
use ottla_pattern::JavaPattern;
use ottla_schema::registry::HttpRegistry;

use crate::endpoint::is_https;

pub(crate) const HELP: &str = "\
ottla lake [FILE] [--override KEY=VALUE]...
ottla lake add TOPIC [--mode M] [--commit-ms N] [--partition-by P] [--errors E] [--no-wait]
ottla lake list [--json]
ottla lake remove TOPIC [--purge]

Writes topics to Iceberg tables, and serves those by Iceberg's REST catalog. Without a
file it listens on localhost:8181, reads localhost:9092 and writes to ./data-lake.

add     makes a table of all that a topic holds, and waits until it has caught up
list    shows each table's rows, files, lag and last error
remove  stops writing a table, which stays readable; --purge also deletes it
These three take --url URL (http://localhost:8181), --user NAME --password SECRET, and
--command-config FILE with basic.auth.user.info=NAME:SECRET and the keys ssl.*.

  listeners              http://0.0.0.0:8181; https:// takes the keys ssl.*
  bootstrap.servers      the brokers, with security.protocol, ssl.* and sasl.* as a client's
  topics                 names or patterns, which are added as they appear
  warehouse              a directory, or s3://BUCKET/PREFIX with s3.endpoint, s3.region,
                         s3.access-key-id and s3.secret-access-key
  catalog                builtin, or the URL of a REST catalog with catalog.credential
  schema.registry.url    for records that name their schemas
  snapshot.retention.ms  86400000

A table's settings, whose defaults are these keys of the file:
  mode                   auto, raw, json or registry
  commit.ms              60000
  partition.by           day(_kafka.timestamp); also hour, month, year, or none
  errors                 table: a bad record goes to kafka_errors.TOPIC; or stop";

pub(crate) const PORT: u16 = 8181;
const REGISTRY_URL: &str = "schema.registry.url";
const ADVERTISED_URL: &str = "advertised.url";
const RETENTION: &str = "snapshot.retention.ms";
const REPLICATION_FACTOR: &str = "storage.replication.factor";
const DAY_MS: u64 = 86_400_000;
const COMMIT_MS_MIN: u64 = 100;
const RETENTION_MS_MIN: i64 = 1_000;

/// A table's keys, with their defaults.
pub(crate) const TABLE_KEYS: [(&str, &str); 4] = [
    ("mode", "auto"),
    ("commit.ms", "60000"),
    ("partition.by", "day(_kafka.timestamp)"),
    ("errors", "table"),
];
const KEYS: [&str; 23] = [
    "basic.auth.",
    "bearer.auth.",
    "catalog",
    "catalog.credential",
    "catalog.oauth2-server-uri",
    "catalog.scope",
    "catalog.ssl.",
    "catalog.token",
    "catalog.warehouse",
    "s3.access-key-id",
    "s3.endpoint",
    "s3.path-style-access",
    "s3.region",
    "s3.secret-access-key",
    "schema.registry.",
    "storage.topic",
    "topics",
    "warehouse",
    "bootstrap.servers",
    ADVERTISED_URL,
    REGISTRY_URL,
    REPLICATION_FACTOR,
    RETENTION,
];

/// A table's keys and values, as a user has written them.
pub(crate) type Given = BTreeMap<String, String>;

#[derive(Debug)]
pub(crate) struct Settings {
    pub(crate) keys: Keys,
    /// Has every key of a table.
    pub(crate) defaults: Given,
    pub(crate) patterns: Vec<(String, JavaPattern)>,
    pub(crate) state_topic: ottla_state_topic::Config,
    pub(crate) group: String,
    pub(crate) registry: Option<Arc<HttpRegistry>>,
    pub(crate) retention: Duration,
    pub(crate) advertised_url: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TableSettings {
    /// `None` leaves it to the first records.
    pub(crate) mode: Option<Mode>,
    pub(crate) commit: Duration,
    /// Of the records' timestamps.
    pub(crate) partition: Option<Transform>,
    pub(crate) stops_at_errors: bool,
}

/// How the values of a topic's records become columns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    Raw,
    Json,
    Registry,
}

impl Settings {
    /// The error names the file, line and key.
    pub(crate) fn read(arguments: &[String]) -> Result<Self, String> {
        let given = command::Settings::read(arguments, 1)?;
        let of_client = given.keys.iter().map(|(key, _)| key).filter(|key| ottla_kafka::Config::reads(key));
        let known = Server::KEYS.iter().copied().chain(KEYS).chain(TABLE_KEYS.map(|(key, _)| key));
        given.check_keys(&known.chain(of_client).collect::<Vec<_>>())?;
        let mut keys = given.keys;
        keys.set_default("bootstrap.servers", "localhost:9092");
        keys.set_default("client.id", "ottla-lake");
        // A writer tries again by itself, and says meanwhile why it waits.
        keys.set_default("default.api.timeout.ms", "15000");
        keys.set_default("schema.registry.max.retries", "1");

        let defaults = TABLE_KEYS.map(|(key, default)| (key.into(), keys.get(key).unwrap_or(default).into()));
        let defaults = Given::from(defaults);
        let table =
            TableSettings::new(&defaults, &Given::new()).map_err(|(key, why)| keys.blame(&key, why))?;
        let registry = keys.get(REGISTRY_URL).map(|_| HttpRegistry::from_keys(&keys).map(Arc::new));
        let registry = registry.transpose().map_err(|error| keys.blame(REGISTRY_URL, error))?;
        if table.mode == Some(Mode::Registry) && registry.is_none() {
            return Err(keys.blame("mode", format!("registry needs {REGISTRY_URL}")));
        }
        let retention = keys.number(RETENTION, DAY_MS.cast_signed())?;
        if retention < RETENTION_MS_MIN {
            return Err(keys.blame(RETENTION, format!("it is at least {RETENTION_MS_MIN}")));
        }
        let advertised_url = keys.get(ADVERTISED_URL).map(|url| url.trim_end_matches('/').to_owned());
        advertised_url.as_deref().map(is_https).transpose().map_err(|why| keys.blame(ADVERTISED_URL, why))?;
        Ok(Self {
            defaults,
            patterns: patterns(&keys)?,
            state_topic: state_topic(&keys)?,
            group: keys.get("group.id").unwrap_or("ottla-lake").to_owned(),
            registry,
            retention: Duration::from_millis(retention.unsigned_abs()),
            advertised_url,
            keys,
        })
    }

    /// Whether `topics` names a topic. Only its own name takes one that begins with `_`.
    pub(crate) fn wants(&self, topic: &str) -> bool {
        let matches = |pattern: &JavaPattern| !topic.starts_with('_') && pattern.matches(topic) == Ok(true);
        self.patterns.iter().any(|(text, pattern)| text == topic || !is_topic_name(text) && matches(pattern))
    }

    /// The group whose offsets show a table's lag.
    pub(crate) fn group_of(&self, topic: &str) -> String {
        format!("{}-{topic}", self.group)
    }

    /// The settings of a client that reads committed records, and creates no topic.
    pub(crate) fn client(&self) -> ottla_kafka::Config {
        ottla_kafka::Config::from_keys(&self.keys.without("group.id").without("group.instance.id"))
            .set("isolation.level", "read_committed")
            .set("enable.auto.commit", "false")
            .set("allow.auto.create.topics", "false")
    }
}

fn patterns(keys: &Keys) -> Result<Vec<(String, JavaPattern)>, String> {
    let parse = |text: &str| match JavaPattern::new(text) {
        Ok(pattern) => Ok((text.to_owned(), pattern)),
        Err(error) => Err(keys.blame("topics", format!("{text} is no name and no pattern: {error}"))),
    };
    keys.list("topics").into_iter().map(parse).collect()
}

fn state_topic(keys: &Keys) -> Result<ottla_state_topic::Config, String> {
    let name = keys.get("storage.topic").unwrap_or("_ottla_lake");
    let settings = [("cleanup.policy", "compact")];
    let mut topic = ottla_state_topic::Config::from_keys(keys, name, &settings)?;
    let replicas = i16::try_from(keys.number(REPLICATION_FACTOR, 3)?).ok().filter(|replicas| *replicas > 0);
    topic.replication_factor = replicas.ok_or_else(|| keys.blame(REPLICATION_FACTOR, "it is at least 1"))?;
    Ok(topic)
}

/// Whether Kafka allows a topic of this name.
pub(crate) fn is_topic_name(name: &str) -> bool {
    let is_legal = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
    (1..=249).contains(&name.len()) && name.chars().all(is_legal) && name != "." && name != ".."
}

impl TableSettings {
    /// The error is the key at fault, and why.
    pub(crate) fn new(defaults: &Given, own: &Given) -> Result<Self, (String, String)> {
        let mut settings =
            Self { mode: None, commit: Duration::ZERO, partition: None, stops_at_errors: false };
        for (key, value) in defaults.iter().chain(own) {
            settings.set(key, &value.trim().to_ascii_lowercase()).map_err(|why| (key.clone(), why))?;
        }
        Ok(settings)
    }

    fn set(&mut self, key: &str, value: &str) -> Result<(), String> {
        match (key, value) {
            ("mode", "auto") => self.mode = None,
            ("mode", _) => self.mode = Some(Mode::named(value).ok_or("it is auto, raw, json or registry")?),
            ("commit.ms", _) => {
                let ms = value.parse().ok().filter(|ms| (COMMIT_MS_MIN..=DAY_MS).contains(ms));
                let ms = ms.ok_or_else(|| format!("it is a number from {COMMIT_MS_MIN} to {DAY_MS}"))?;
                self.commit = Duration::from_millis(ms);
            }
            ("partition.by", _) => {
                self.partition = match value.strip_suffix("(_kafka.timestamp)").unwrap_or(value) {
                    "none" => None,
                    "hour" => Some(Transform::Hour),
                    "day" => Some(Transform::Day),
                    "month" => Some(Transform::Month),
                    "year" => Some(Transform::Year),
                    _ => return Err("it is none, or hour, day, month or year of (_kafka.timestamp)".into()),
                }
            }
            ("errors", "table" | "stop") => self.stops_at_errors = value == "stop",
            ("errors", _) => return Err("it is table or stop".into()),
            _ => {
                let advice =
                    nearest(key, TABLE_KEYS.map(|(key, _)| key)).map(|it| format!("; is {it} meant?"));
                return Err(format!("it is no setting of a table{}", advice.unwrap_or_default()));
            }
        }
        Ok(())
    }
}

impl Mode {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Raw => "raw",
            Self::Json => "json",
            Self::Registry => "registry",
        }
    }

    pub(crate) fn named(name: &str) -> Option<Self> {
        [Self::Raw, Self::Json, Self::Registry].into_iter().find(|mode| mode.name() == name)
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
            ("\nmode=avro", ":2: mode: it is auto, raw, json or registry"),
            ("mode=registry", ":1: mode: registry needs schema.registry.url"),
            ("commit.ms=0", ":1: commit.ms: it is a number from 100"),
            ("partition.by=bucket(4, id)", ":1: partition.by: it is none, or hour"),
            ("topics=a,(b", ":1: topics: (b is no name and no pattern"),
            ("snapshot.retention.ms=-1", ":1: snapshot.retention.ms: it is at least"),
            ("advertised.url=http://a'b", ":1: advertised.url: the address cannot hold `'`"),
        ];
        for (lines, expected) in faults {
            let sentence = read(lines).unwrap_err();
            assert!(sentence.contains(expected), "{sentence}");
        }
    }

    #[test]
    fn a_tables_own_settings_win_over_the_files() {
        let defaults = read("\u{feff}mode=JSON\r\ncommit.ms=500\r\n").unwrap().defaults;
        let own = Given::from([("commit.ms".into(), "200".into()), ("partition.by".into(), "none".into())]);
        let table = TableSettings::new(&defaults, &own).unwrap();
        assert_eq!((table.mode, table.commit.as_millis(), table.partition), (Some(Mode::Json), 200, None));
        let misspelt = TableSettings::new(&defaults, &Given::from([("comit.ms".into(), "1".into())]));
        assert!(misspelt.unwrap_err().1.ends_with("is commit.ms meant?"));
    }

    #[test]
    fn a_name_is_no_pattern_and_a_pattern_takes_no_internal_topic() {
        let settings = read("topics=a.b,_audit,.*-events").unwrap();
        let wanted = ["a.b", "axb", "_audit", "web-events", "_web-events"].map(|topic| settings.wants(topic));
        assert_eq!(wanted, [true, false, true, true, false]);
    }
}
