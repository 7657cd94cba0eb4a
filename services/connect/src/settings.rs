//! The worker's own settings, from the keys of its file.

use ottla_auth::Keys;
use ottla_connect_api::{Connector, ConnectorKind, Properties};
use ottla_service::NotBuilt;
use ottla_service::common::BOOTSTRAP_SERVERS;
use ottla_service::key::{Key, Number, OptionalNumber, OptionalText, Prefix};

use crate::clients::{ClientRole, ClientSettings};
use crate::group::Protocol;
use crate::keys as key;
use crate::rest::Algorithm;
use crate::topics::NewTopic;

/// The mode of a Connect worker: standalone, or distributed with its state in internal topics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// A single worker, with connectors in memory and source offsets in a file.
    Standalone,
    /// A member of a group, with its state in three internal topics.
    Distributed,
}

/// A worker's validated settings.
#[derive(Clone, Debug)]
pub struct Settings {
    pub(crate) keys: Keys,
    /// The `host:port` that identifies the worker in the status of its jobs.
    pub(crate) worker_id: String,
    /// The address by which other workers reach it; `None` without a REST server.
    pub(crate) url: Option<String>,
    pub(crate) cluster: Option<ClusterSettings>,
    pub(crate) exactly_once: ExactlyOnce,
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
    /// The internal topics, indexed by [`Store`](crate::stores::Store).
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

/// The value of `exactly.once.source.support`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ExactlyOnce {
    /// The connectors that ask for it run exactly once.
    Auto,
    Disabled,
    /// The leader writes the config topic in transactions, and tasks do not yet.
    Preparing,
    Enabled,
}

impl ExactlyOnce {
    /// Tells whether the tasks of `connector` write their records and offsets in transactions.
    pub(crate) fn applies_to(self, connector: &dyn Connector, config: &Properties) -> bool {
        match self {
            Self::Auto => connector.is_exactly_once_by_default(config),
            Self::Disabled | Self::Preparing => false,
            Self::Enabled => connector.kind() == ConnectorKind::Source,
        }
    }
}

impl Settings {
    /// Returns the topic with the connectors' configurations, which a standalone worker lacks.
    pub(crate) fn config_topic(&self) -> Option<&str> {
        let topics = &self.cluster.as_ref()?.topics;
        Some(&topics[crate::stores::Store::Config as usize].name)
    }

    /// Tells whether the worker has config providers, without which a placeholder is plain text.
    pub(crate) fn has_providers(&self) -> bool {
        ottla_service::common::PROVIDERS.is_set(&self.keys)
    }

    /// Fills in the defaults of the bootstrap servers, the converters and the offset flush
    /// interval. They are written into `keys` so that the worker's plugins and HTTP server see them
    /// too.
    pub(crate) fn set_defaults(keys: &mut Keys) {
        BOOTSTRAP_SERVERS.set_default(keys);
        key::KEY_CONVERTER.set_default(keys);
        key::VALUE_CONVERTER.set_default(keys);
        key::FLUSH_INTERVAL.set_default(keys);
    }

    /// Validates the settings. `url` is `http://host:port/`, or `None` without a REST server.
    ///
    /// # Errors
    ///
    /// Returns a message with the file, the line and the key at fault.
    pub fn new(
        mode: Mode,
        mut keys: Keys,
        worker_id: &str,
        url: Option<String>,
    ) -> Result<Self, String> {
        Self::set_defaults(&mut keys);
        NotBuilt::check(key::NOT_BUILT, &keys)?;
        if let Some(class) = key::METRIC_REPORTERS
            .get(&keys)
            .iter()
            .find(|class| !class.ends_with(".JmxReporter"))
        {
            let sentence =
                format!("Ottla cannot load the Java class {class}: read /metrics instead");
            tracing::warn!("{}", key::METRIC_REPORTERS.blame(&keys, sentence));
        }

        ClientSettings::for_worker(&keys).check(ClientRole::Admin)?;
        for role in ClientRole::ALL {
            let client = ClientSettings::for_connector(&keys, role, &Properties::new());
            client.check(role)?;
            if let Some(warning) = &client.interceptor_warning() {
                tracing::warn!("{warning}");
            }
        }

        let cluster = (mode == Mode::Distributed)
            .then(|| ClusterSettings::new(&keys))
            .transpose()?;

        Ok(Self {
            worker_id: worker_id.to_owned(),
            url,
            cluster,
            exactly_once: exactly_once(&keys)?,
            flush_interval_ms: key::FLUSH_INTERVAL.get(&keys)?.max(1),
            shutdown_timeout_ms: key::SHUTDOWN_TIMEOUT.get(&keys)?,
            creates_topics: key::TOPIC_CREATION.get(&keys)?,
            tracks_topics: key::TOPIC_TRACKING.get(&keys)?,
            resets_topics: key::TOPIC_RESET.get(&keys)?,
            hides_passwords: key::HIDE_PASSWORDS.get(&keys)?,
            serves_loggers: keys.written(key::ADMIN_LISTENERS).is_none(),
            overridable: overridable_keys(&keys)?,
            keys,
        })
    }

    /// Returns the worker's settings in the form passed to plugins.
    pub fn properties(&self) -> Properties {
        ottla_connect_api::properties(self.keys.iter())
    }

    /// Builds the specification for creating the source offsets topic `name`, from the worker's
    /// `offset.storage.*` settings.
    pub(crate) fn offsets_topic(&self, name: &str) -> Result<NewTopic, String> {
        internal_topic(&self.keys, name, OFFSETS)
    }

    /// Returns the settings of a connector's producer, consumer or admin client, with the
    /// connector's overrides.
    pub(crate) fn client_settings(
        &self,
        role: ClientRole,
        connector: &Properties,
    ) -> ClientSettings {
        ClientSettings::for_connector(&self.keys, role, connector)
    }
}

impl ClusterSettings {
    /// Reads and validates the settings of a distributed Connect worker, such as its group id,
    /// internal topics and timeouts.
    fn new(keys: &Keys) -> Result<Self, String> {
        let group_id = key::GROUP_ID.get(keys);
        // Two groups must never share a topic.
        let prefix = if group_id == key::GROUP_ID.kind.0 {
            "connect"
        } else {
            group_id
        };
        let name = |key: Key<OptionalText>, ending: &str| {
            key.get(keys)
                .map_or_else(|| format!("{prefix}-{ending}"), str::to_owned)
        };
        let topics = [
            internal_topic(keys, &name(key::CONFIG_TOPIC, "configs"), CONFIGS)?,
            internal_topic(keys, &name(key::STATUS_TOPIC, "status"), STATUS)?,
            internal_topic(keys, &name(key::OFFSET_TOPIC, "offsets"), OFFSETS)?,
        ];
        if topics[0].name == topics[1].name
            || topics[..2].iter().any(|topic| topic.name == topics[2].name)
        {
            return Err(
                key::CONFIG_TOPIC.blame(keys, "the three internal topics need different names")
            );
        }

        let session_timeout_ms = key::SESSION_TIMEOUT.get(keys)?;
        let heartbeat_interval_ms = key::HEARTBEAT_INTERVAL.get(keys)?;
        if key::HEARTBEAT_INTERVAL.is_set(keys) && heartbeat_interval_ms >= session_timeout_ms {
            let sentence = format!(
                "it has to be below {}={session_timeout_ms}",
                key::SESSION_TIMEOUT
            );
            return Err(key::HEARTBEAT_INTERVAL.blame(keys, sentence));
        }

        let (signature_algorithm, accepted_algorithms) = algorithms(keys)?;
        Ok(Self {
            group_id: group_id.to_owned(),
            topics,
            protocol: key::PROTOCOL.get(keys, Protocol::by_name)?,
            session_timeout_ms: session_timeout_ms as i32,
            // A worker has to hear from its coordinator a few times in each session.
            heartbeat_interval_ms: heartbeat_interval_ms.min(session_timeout_ms / 4 + 1),
            rebalance_timeout_ms: key::REBALANCE_TIMEOUT.get(keys)? as i32,
            sync_timeout_ms: key::SYNC_TIMEOUT.get(keys)?,
            rebalance_delay_ms: key::REBALANCE_DELAY.get(keys)?,
            exactly_once: exactly_once(keys)?,
            key_lifetime_ms: key::KEY_LIFETIME.get(keys)?,
            key_algorithm: key::KEY_ALGORITHM.get(keys, Algorithm::by_name)?,
            signature_algorithm,
            accepted_algorithms,
        })
    }
}

/// Parses the worker's setting `exactly.once.source.support`.
fn exactly_once(keys: &Keys) -> Result<ExactlyOnce, String> {
    key::EXACTLY_ONCE.get(keys, |word| match &*word.to_ascii_lowercase() {
        "auto" => Some(ExactlyOnce::Auto),
        "disabled" => Some(ExactlyOnce::Disabled),
        "preparing" => Some(ExactlyOnce::Preparing),
        "enabled" => Some(ExactlyOnce::Enabled),
        _ => None,
    })
}

/// Returns the Kafka client settings that connectors may override under
/// `connector.client.config.override.policy`, or `None` if they may override all.
fn overridable_keys(keys: &Keys) -> Result<Option<Vec<String>>, String> {
    key::OVERRIDE_POLICY.get(keys, |class| {
        let name = class.trim_start_matches("org.apache.kafka.connect.connector.policy.");
        let allowed = match name.trim_end_matches("ConnectorClientConfigOverridePolicy") {
            "All" => None,
            "None" => Some(Vec::new()),
            "Principal" => Some(vec![
                "security.protocol",
                "sasl.jaas.config",
                "sasl.mechanism",
            ]),
            "Allowlist" => Some(key::OVERRIDE_ALLOWLIST.get(keys)),
            _ => return None,
        };
        Some(allowed.map(|allowed| allowed.into_iter().map(str::to_owned).collect()))
    })
}

/// Returns the algorithm that this worker signs requests with, and the ones that it accepts.
fn algorithms(keys: &Keys) -> Result<(Algorithm, Vec<Algorithm>), String> {
    let own_key = key::SIGNATURE_ALGORITHM;
    let list_key = key::ACCEPTED_ALGORITHMS;
    let own = own_key.get(keys, Algorithm::by_name)?;
    let listed: Option<Vec<_>> = list_key
        .get(keys)
        .into_iter()
        .map(Algorithm::by_name)
        .collect();
    match listed.ok_or_else(|| list_key.blame(keys, own_key.expectation()))? {
        listed if listed.is_empty() => Ok((own, vec![own])),
        listed if listed.contains(&own) => Ok((own, listed)),
        _ => Err(list_key.blame(keys, format!("it has to include {own_key}"))),
    }
}

/// The worker settings for one of Connect's internal topics: their common prefix, the replication
/// factor's key, and the partition count's key (`None` if the count is always 1).
struct TopicConfigKeys(Key<Prefix>, Key<OptionalNumber>, Option<Key<Number>>);

const CONFIGS: TopicConfigKeys = TopicConfigKeys(key::CONFIG_STORAGE, key::CONFIG_REPLICAS, None);
const STATUS: TopicConfigKeys = TopicConfigKeys(
    key::STATUS_STORAGE,
    key::STATUS_REPLICAS,
    Some(key::STATUS_PARTITIONS),
);
const OFFSETS: TopicConfigKeys = TopicConfigKeys(
    key::OFFSET_STORAGE,
    key::OFFSET_REPLICAS,
    Some(key::OFFSET_PARTITIONS),
);

/// Builds the specification of a compacted internal topic from the worker's settings.
fn internal_topic(
    keys: &Keys,
    name: &str,
    TopicConfigKeys(prefix, replicas, partitions): TopicConfigKeys,
) -> Result<NewTopic, String> {
    let count = |key: &str, count: i64| match count {
        0 => Err(keys.blame(key, "it is at least 1, or -1 for the broker's default")),
        count => Ok(count),
    };
    let factor = replicas
        .get(keys)?
        .map(|factor| count(replicas.name, factor))
        .transpose()?;
    let ours = [
        "topic",
        "partitions",
        "replication.factor",
        "cleanup.policy",
        "file.filename",
    ];

    let below = prefix.get(keys);
    let configs = below
        .iter()
        .filter(|(name, _)| !ours.contains(name))
        .chain([("cleanup.policy", "compact")]);
    Ok(NewTopic {
        name: name.into(),
        partitions: partitions
            .as_ref()
            .map_or(Ok(1), |key| count(key.name, key.get(keys)?))? as i32,
        replication_factor: factor.map(|factor| factor as i16),
        configs: ottla_connect_api::properties(configs),
        prefix: prefix.name.to_owned(),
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
        let names = |file| {
            read(Mode::Distributed, file)
                .unwrap()
                .cluster
                .unwrap()
                .topics
                .map(|topic| topic.name)
        };
        assert_eq!(
            names(""),
            ["connect-configs", "connect-status", "connect-offsets"]
        );
        assert_eq!(
            names("group.id=g\nstatus.storage.topic=s"),
            ["g-configs", "s", "g-offsets"]
        );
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
            assert!(
                refusal.starts_with(&format!("w.properties:2: {key}")),
                "{refusal}"
            );
        }
        assert!(read(Mode::Standalone, "exactly.once.source.support=enabled").is_ok());
    }
}
