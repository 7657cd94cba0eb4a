//! The worker's own settings, from the keys of its file.

use std::ops::RangeInclusive;

use ottla_auth::Keys;
use ottla_connect_api::Properties;

use crate::clients::{BOOTSTRAP_SERVERS, ClientKeys, Role};
use crate::group::Protocol;
use crate::rest::Algorithm;
use crate::topics::NewTopic;

const JSON_CONVERTER: &str = "org.apache.kafka.connect.json.JsonConverter";
const DEFAULT_GROUP: &str = "connect-cluster";
const INT_MAX: i64 = i32::MAX as i64;

/// Keys of Java's worker whose feature is not built.
const NOT_BUILT: [&str; 4] = [
    "rest.extension.classes",
    "admin.listeners",
    "access.control.allow.origin",
    "response.http.headers.config",
];

/// How a worker keeps its state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Alone: connectors in memory, and the offsets of sources in a file.
    Standalone,
    /// In a group, with three internal topics.
    Distributed,
}

/// Checked settings.
#[derive(Clone, Debug)]
pub struct Settings {
    pub(crate) keys: Keys,
    /// `host:port`, in the status of its jobs.
    pub(crate) worker_id: String,
    /// The address by which other workers reach it; `None` without a REST server.
    pub(crate) url: Option<String>,
    pub(crate) cluster: Option<ClusterSettings>,
    pub(crate) flush_interval_ms: i64,
    pub(crate) shutdown_timeout_ms: i64,
    pub(crate) creates_topics: bool,
    pub(crate) tracks_topics: bool,
    pub(crate) resets_topics: bool,
    pub(crate) hides_passwords: bool,
    pub(crate) serves_loggers: bool,
    /// The keys of clients that a connector may override; `None` for all.
    pub(crate) overridable: Option<Vec<String>>,
}

/// The settings of a distributed worker.
#[derive(Clone, Debug)]
pub(crate) struct ClusterSettings {
    pub(crate) group_id: String,
    /// In the order of [`Store`](crate::stores::Store).
    pub(crate) topics: [NewTopic; 3],
    pub(crate) protocol: Protocol,
    pub(crate) session_timeout_ms: i32,
    pub(crate) heartbeat_interval_ms: i64,
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) sync_timeout_ms: i64,
    pub(crate) rebalance_delay_ms: i64,
    pub(crate) exactly_once: ExactlyOnce,
    pub(crate) key_lifetime_ms: i64,
    pub(crate) key_algorithm: Algorithm,
    pub(crate) signature_algorithm: Algorithm,
    pub(crate) accepted_algorithms: Vec<Algorithm>,
}

/// `exactly.once.source.support`
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ExactlyOnce {
    Disabled,
    /// The leader writes the config topic in transactions, and tasks do not yet.
    Preparing,
    Enabled,
}

impl Settings {
    /// Fills in the defaults that a worker's plugins and its HTTP server read as well.
    pub fn set_defaults(keys: &mut Keys) {
        keys.set_default(BOOTSTRAP_SERVERS, "localhost:9092");
        keys.set_default("key.converter", JSON_CONVERTER);
        keys.set_default("value.converter", JSON_CONVERTER);
        keys.set_default("offset.flush.interval.ms", "1000");
    }

    /// `url` is `http://host:port/`, or `None` for a worker without a REST server.
    ///
    /// # Errors
    /// A sentence with the file, the line and the key at fault.
    pub fn new(mode: Mode, mut keys: Keys, worker_id: &str, url: Option<String>) -> Result<Self, String> {
        Self::set_defaults(&mut keys);
        if let Some(key) = NOT_BUILT.iter().find(|key| keys.get(key).is_some()) {
            return Err(keys.blame(key, "Ottla's worker does not support this key: remove it"));
        }
        if let Some(class) =
            keys.list("metric.reporters").iter().find(|class| !class.ends_with(".JmxReporter"))
        {
            let sentence = format!("Ottla cannot load the Java class {class}: read /metrics instead");
            return Err(keys.blame("metric.reporters", sentence));
        }
        ClientKeys::of_worker(&keys).check(Role::Admin)?;
        for role in Role::ALL {
            ClientKeys::of_connector(&keys, role, &Properties::new()).check(role)?;
        }
        let cluster = (mode == Mode::Distributed).then(|| ClusterSettings::new(&keys)).transpose()?;
        if cluster.is_none() && exactly_once(&keys)? != ExactlyOnce::Disabled {
            return Err(keys.blame("exactly.once.source.support", "only connect-distributed supports it"));
        }
        Ok(Self {
            worker_id: worker_id.to_owned(),
            url,
            cluster,
            flush_interval_ms: number(&keys, "offset.flush.interval.ms", 0, 0..=i64::MAX)?.max(1),
            shutdown_timeout_ms: number(&keys, "task.shutdown.graceful.timeout.ms", 5_000, 0..=INT_MAX)?,
            creates_topics: keys.flag("topic.creation.enable", true)?,
            tracks_topics: keys.flag("topic.tracking.enable", true)?,
            resets_topics: keys.flag("topic.tracking.allow.reset", true)?,
            hides_passwords: keys.flag("ottla.connect.hide.passwords", true)?,
            serves_loggers: keys.written("admin.listeners").is_none(),
            overridable: overridable(&keys)?,
            keys,
        })
    }

    /// The keys as plugins get them.
    pub fn properties(&self) -> Properties {
        ottla_connect_api::properties(self.keys.iter())
    }

    /// The group's id, if sources write exactly once.
    pub(crate) fn exactly_once_group(&self) -> Option<&str> {
        let cluster = self.cluster.as_ref()?;
        (cluster.exactly_once == ExactlyOnce::Enabled).then_some(&cluster.group_id)
    }

    /// A topic for the offsets of sources, with the worker's settings for one.
    pub(crate) fn offsets_topic(&self, name: &str) -> Result<NewTopic, String> {
        Ok(NewTopic { name: name.into(), ..internal_topic(&self.keys, "offset", name, Some(25))? })
    }

    pub(crate) fn client(&self, role: Role, connector: &Properties) -> ClientKeys {
        ClientKeys::of_connector(&self.keys, role, connector)
    }
}

impl ClusterSettings {
    fn new(keys: &Keys) -> Result<Self, String> {
        let group_id = keys.get("group.id").unwrap_or(DEFAULT_GROUP);
        // Two groups must never share a topic.
        let prefix = if group_id == DEFAULT_GROUP { "connect" } else { group_id };
        let topics = [
            internal_topic(keys, "config", &format!("{prefix}-configs"), None)?,
            internal_topic(keys, "status", &format!("{prefix}-status"), Some(5))?,
            internal_topic(keys, "offset", &format!("{prefix}-offsets"), Some(25))?,
        ];
        if topics[0].name == topics[1].name || topics[..2].iter().any(|topic| topic.name == topics[2].name) {
            return Err(keys.blame("config.storage.topic", "the three internal topics need different names"));
        }
        let protocol = Protocol::by_name(keys.get("connect.protocol").unwrap_or("sessioned"));
        let session_timeout_ms = number(keys, "session.timeout.ms", 10_000, 1..=INT_MAX)?;
        let (signature_algorithm, accepted_algorithms) = algorithms(keys)?;
        Ok(Self {
            group_id: group_id.to_owned(),
            topics,
            protocol: protocol.ok_or_else(|| {
                keys.blame("connect.protocol", "Ottla's worker speaks sessioned and compatible")
            })?,
            session_timeout_ms: session_timeout_ms as i32,
            heartbeat_interval_ms: number(keys, "heartbeat.interval.ms", 500, 1..=session_timeout_ms - 1)?
                // A worker has to hear from its coordinator a few times in each session.
                .min(session_timeout_ms / 4 + 1),
            rebalance_timeout_ms: number(keys, "rebalance.timeout.ms", 60_000, 1..=INT_MAX)? as i32,
            sync_timeout_ms: number(keys, "worker.sync.timeout.ms", 3_000, 0..=INT_MAX)?,
            rebalance_delay_ms: number(keys, "scheduled.rebalance.max.delay.ms", 0, 0..=INT_MAX)?,
            exactly_once: exactly_once(keys)?,
            key_lifetime_ms: number(keys, "inter.worker.key.ttl.ms", 3_600_000, 0..=INT_MAX)?,
            key_algorithm: algorithm(keys, "inter.worker.key.generation.algorithm")?,
            signature_algorithm,
            accepted_algorithms,
        })
    }
}

fn number(keys: &Keys, key: &str, default: i64, range: RangeInclusive<i64>) -> Result<i64, String> {
    match keys.number(key, default)? {
        number if range.contains(&number) || keys.get(key).is_none() => Ok(number),
        _ => Err(keys.blame(key, format!("it lies between {} and {}", range.start(), range.end()))),
    }
}

fn exactly_once(keys: &Keys) -> Result<ExactlyOnce, String> {
    const KEY: &str = "exactly.once.source.support";
    match keys.get(KEY).map(str::to_ascii_lowercase).as_deref() {
        None | Some("disabled") => Ok(ExactlyOnce::Disabled),
        Some("preparing") => Ok(ExactlyOnce::Preparing),
        Some("enabled") => Ok(ExactlyOnce::Enabled),
        Some(_) => Err(keys.blame(KEY, "it is one of disabled, preparing, enabled")),
    }
}

fn overridable(keys: &Keys) -> Result<Option<Vec<String>>, String> {
    const KEY: &str = "connector.client.config.override.policy";
    let class = keys.get(KEY).unwrap_or("All");
    let name = class.trim_start_matches("org.apache.kafka.connect.connector.policy.");
    let allowed = match name.trim_end_matches("ConnectorClientConfigOverridePolicy") {
        "All" => return Ok(None),
        "None" => Vec::new(),
        "Principal" => vec!["security.protocol", "sasl.jaas.config", "sasl.mechanism"],
        "Allowlist" => keys.list("connector.client.config.override.allowlist"),
        _ => return Err(keys.blame(KEY, "it is one of All, Allowlist, Principal, None")),
    };
    Ok(Some(allowed.into_iter().map(str::to_owned).collect()))
}

fn algorithm(keys: &Keys, key: &str) -> Result<Algorithm, String> {
    keys.get(key)
        .map_or(Some(Algorithm::Sha256), Algorithm::by_name)
        .ok_or_else(|| keys.blame(key, Algorithm::CHOICE))
}

fn algorithms(keys: &Keys) -> Result<(Algorithm, Vec<Algorithm>), String> {
    const KEY: &str = "inter.worker.verification.algorithms";
    let own = algorithm(keys, "inter.worker.signature.algorithm")?;
    let listed: Option<Vec<_>> = keys.list(KEY).into_iter().map(Algorithm::by_name).collect();
    match listed.ok_or_else(|| keys.blame(KEY, Algorithm::CHOICE))? {
        listed if listed.is_empty() => Ok((own, vec![own])),
        listed if listed.contains(&own) => Ok((own, listed)),
        _ => Err(keys.blame(KEY, "it has to include inter.worker.signature.algorithm")),
    }
}

/// By the keys below `KIND.storage.`. Without a count of `partitions` the topic has exactly one.
fn internal_topic(
    keys: &Keys,
    kind: &str,
    default_name: &str,
    partitions: Option<i64>,
) -> Result<NewTopic, String> {
    let key = |name: &str| format!("{kind}.storage.{name}");
    let count = |key: &str, default: i64, max: i64| match number(keys, key, default, -1..=max)? {
        0 => Err(keys.blame(key, "it is at least 1, or -1 for the broker's default")),
        count => Ok(count),
    };
    let factor_key = key("replication.factor");
    let factor = keys.get(&factor_key).map(|_| count(&factor_key, -1, i16::MAX.into())).transpose()?;
    let ours = ["topic", "partitions", "replication.factor", "cleanup.policy", "file.filename"];
    let below = keys.below(&key(""));
    let configs =
        below.iter().filter(|(name, _)| !ours.contains(name)).chain([("cleanup.policy", "compact")]);
    Ok(NewTopic {
        name: keys.get(&key("topic")).unwrap_or(default_name).into(),
        partitions: partitions.map_or(Ok(1), |default| count(&key("partitions"), default, INT_MAX))? as i32,
        replication_factor: factor.map(|factor| factor as i16),
        configs: ottla_connect_api::properties(configs),
        prefix: key(""),
        must_be_compacted: true,
        must_have_one_partition: partitions.is_none(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(mode: Mode, file: &str) -> Result<Settings, String> {
        let mut keys = Keys::default();
        keys.read("w.properties", file);
        Settings::new(mode, keys, "w:1", None)
    }

    #[test]
    fn each_group_has_topics_of_its_own() {
        let names =
            |file| read(Mode::Distributed, file).unwrap().cluster.unwrap().topics.map(|topic| topic.name);
        assert_eq!(names(""), ["connect-configs", "connect-status", "connect-offsets"]);
        assert_eq!(names("group.id=g\nstatus.storage.topic=s"), ["g-configs", "s", "g-offsets"]);
    }

    #[test]
    fn a_wrong_or_unbuilt_key_is_refused_with_its_line() {
        for line in [
            "connect.protocol=eager",
            "rest.extension.classes=a.B",
            "offset.storage.partitions=0",
            "heartbeat.interval.ms=10000",
            "exactly.once.source.support=true",
            "consumer.max.poll.records=0",
            "config.storage.topic=connect-offsets",
            "inter.worker.signature.algorithm=HmacMD5",
            "bootstrap.servers=nowhere",
        ] {
            let refusal = read(Mode::Distributed, &format!("\n{line}")).unwrap_err();
            let key = line.split('=').next().unwrap();
            assert!(refusal.starts_with(&format!("w.properties:2: {key}")), "{refusal}");
        }
        assert!(read(Mode::Standalone, "exactly.once.source.support=enabled").is_err());
    }
}
