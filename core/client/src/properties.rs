//! The settings of clients, from properties with Kafka's keys. Errors are sentences that name the
//! key, with its file and line where there are some.

use ottla_auth::Keys;
use ottla_base::rng::Rng;
use ottla_base::small_map::SmallMap;
use ottla_record::{Compression, CompressionType};
use ottla_text::encoding;
use ottla_text::properties::parse_properties;

use crate::assignor::Assignor;
use crate::partitioner::Partitioning;
use crate::share_consumer::ShareConsumerConfig;
use crate::{
    AutoOffsetReset, ConsumerConfig, GroupProtocol, MembershipConfig, ProducerConfig, SessionConfig,
};

/// The keys of TLS and SASL that every client takes.
pub const SECURITY_KEYS: &[&str] = &[
    "sasl.client.callback.handler.class",
    "sasl.jaas.config",
    "sasl.login.callback.handler.class",
    "sasl.login.class",
    "sasl.mechanism",
    "sasl.oauthbearer.client.credentials.client.id",
    "sasl.oauthbearer.client.credentials.client.secret",
    "sasl.oauthbearer.header.urlencode",
    "sasl.oauthbearer.jwt.retriever.class",
    "sasl.oauthbearer.scope",
    "sasl.oauthbearer.token.endpoint.url",
    "ssl.cipher.suites",
    "ssl.enabled.protocols",
    "ssl.endpoint.identification.algorithm",
    "ssl.engine.factory.class",
    "ssl.key.password",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
];

const PARTITIONER_CLASS: &str = "partitioner.class";
const GROUP_PROTOCOL: &str = "group.protocol";
const REMOTE_ASSIGNOR: &str = "group.remote.assignor";
/// The keys of the classic protocol only. In the consumer protocol the coordinator decides them.
const OF_CLASSIC: [&str; 3] = [
    "partition.assignment.strategy",
    "heartbeat.interval.ms",
    "session.timeout.ms",
];

/// A client's configuration properties by Kafka's keys, each with the file and line that set it, if
/// any.
#[derive(Clone, Debug, Default)]
pub struct Properties(SmallMap<String, PropertyValue>);

/// A property's value, with its file and line if it came from a file.
#[derive(Clone, Debug)]
struct PropertyValue {
    value: String,
    origin: Option<String>,
}

impl From<String> for PropertyValue {
    fn from(value: String) -> Self {
        Self {
            value,
            origin: None,
        }
    }
}

impl From<&Keys> for Properties {
    fn from(keys: &Keys) -> Self {
        let mut properties = Self::default();
        properties.0.extend(keys.iter().map(|(key, value)| {
            (
                key.to_owned(),
                PropertyValue {
                    value: value.to_owned(),
                    origin: keys.origin(key).map(str::to_owned),
                },
            )
        }));
        properties
    }
}

impl Properties {
    /// Adds the properties of a file, which replace those of the same names.
    pub fn read(&mut self, path: &str, text: &str) -> Result<(), String> {
        let read = parse_properties(text).map_err(|error| format!("{path}: {error}"))?;
        self.0.extend(read.into_iter().map(|property| {
            let origin = Some(format!("{path}:{}", property.line));
            (
                property.key,
                PropertyValue {
                    value: property.value,
                    origin,
                },
            )
        }));
        Ok(())
    }

    /// Returns the properties' names.
    pub fn keys(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// Returns a value as it was written. It is not trimmed, since a separator may be whitespace.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(|given| given.value.as_str())
    }

    /// Returns a setting's trimmed value, or an error if it is not UTF-8.
    pub fn setting(&self, key: &str) -> Result<Option<&str>, String> {
        let Some(value) = self.get(key) else {
            return Ok(None);
        };
        if encoding::is_garbled(value) {
            let sentence = format!("the value of {key} is not UTF-8: save the file as UTF-8");
            return Err(self.at(key, sentence));
        }
        Ok(Some(java_trim(value)))
    }

    /// Prefixes an error message with the property's file and line, if it has them.
    pub fn at(&self, key: &str, sentence: String) -> String {
        match self.0.get(key).and_then(|given| given.origin.as_ref()) {
            Some(origin) => format!("{origin}: {sentence}"),
            None => sentence,
        }
    }

    /// Returns Kafka's error message for an invalid value.
    pub fn invalid(&self, value: &str, key: &str, why: &str) -> String {
        self.at(
            key,
            format!("Invalid value {value} for configuration {key}: {why}"),
        )
    }

    /// Sets a property from a command line option, if the option was given.
    pub fn set(&mut self, key: &str, value: Option<&str>) {
        if let Some(value) = value {
            self.0.insert(key.to_owned(), value.to_owned().into());
        }
    }

    /// Sets a property unless it is already set.
    pub fn set_default(&mut self, key: &str, value: &str) {
        self.0
            .or_insert_with(key.to_owned(), || value.to_owned().into());
    }

    /// Parses a property as a number, or returns `default` if it is unset.
    pub fn number<N: std::str::FromStr>(&self, key: &str, default: N) -> Result<N, String> {
        let Some(text) = self.setting(key)? else {
            return Ok(default);
        };
        text.parse()
            .map_err(|_| self.invalid(text, key, "Not a number of its type"))
    }

    /// Parses a property as `true` or `false`, or returns `default` if it is unset.
    pub fn flag(&self, key: &str, default: bool) -> Result<bool, String> {
        match self.setting(key)? {
            None => Ok(default),
            Some(text) if text.eq_ignore_ascii_case("true") => Ok(true),
            Some(text) if text.eq_ignore_ascii_case("false") => Ok(false),
            Some(text) => Err(self.invalid(text, key, "Expected value to be either true or false")),
        }
    }

    /// Reads the settings common to all clients. The caller fills in the bootstrap addresses.
    pub fn session(&self, client_id: &str) -> Result<SessionConfig, String> {
        let default = SessionConfig::default();
        Ok(SessionConfig {
            client_id: self.setting("client.id")?.unwrap_or(client_id).into(),
            request_timeout_ms: self.number("request.timeout.ms", default.request_timeout_ms)?,
            retry_backoff_ms: self.number("retry.backoff.ms", default.retry_backoff_ms)?,
            metadata_max_age_ms: self.number("metadata.max.age.ms", default.metadata_max_age_ms)?,
            ..default
        })
    }

    /// Reads a producer's settings. The caller fills in the bootstrap addresses.
    pub fn producer(&self, client_id: &str) -> Result<ProducerConfig, String> {
        let default = ProducerConfig::default();
        let acks = match self.setting("acks")? {
            None | Some("all" | "-1") => -1,
            Some("0") => 0,
            Some("1") => 1,
            Some(text) => {
                return Err(self.invalid(text, "acks", "String must be one of: all, -1, 0, 1"));
            }
        };
        let compression = match self.setting("compression.type")? {
            None => CompressionType::None,
            Some(text) => CompressionType::from_name(text).ok_or_else(|| {
                let names = "String must be one of: none, gzip, snappy, lz4, zstd";
                self.invalid(text, "compression.type", names)
            })?,
        };

        let level_key = format!("compression.{}.level", compression.name());
        let mut compression = Compression::from(compression);
        compression.level = self
            .get(&level_key)
            .map(|_| self.number(&level_key, 0))
            .transpose()?;

        let retries = self.number("retries", default.retries)?;
        Ok(ProducerConfig {
            session: self.session(client_id)?,
            acks,
            retries,
            linger_ms: self.number("linger.ms", default.linger_ms)?,
            batch_size: self.number("batch.size", default.batch_size)?,
            compression,
            // Without retries, idempotence is off by default.
            enable_idempotence: self.flag("enable.idempotence", retries > 0)?,
            delivery_timeout_ms: self.number("delivery.timeout.ms", default.delivery_timeout_ms)?,
            max_request_size: self.number("max.request.size", default.max_request_size)?,
            max_block_ms: self.number("max.block.ms", default.max_block_ms)?,
            ..default
        })
    }

    /// Returns the producer's partitioning strategy, as set by `partitioner.class` or else by
    /// `partitioner.ignore.keys`.
    pub fn partitioning(&self) -> Result<Partitioning, String> {
        let ignores_keys = self.flag("partitioner.ignore.keys", false)?;
        let of_class = self
            .setting(PARTITIONER_CLASS)?
            .and_then(Partitioning::of_class);
        Ok(of_class.unwrap_or(if ignores_keys {
            Partitioning::Sticky
        } else {
            Partitioning::ByKey
        }))
    }

    /// Returns a warning if `partitioner.class` names a class that is not built in.
    pub fn partitioner_warning(&self) -> Option<String> {
        let class = java_trim(self.get(PARTITIONER_CLASS)?);
        let sentence = format!(
            "{PARTITIONER_CLASS} is accepted without effect: Ottla cannot load the Java class {class}, \
             and has only Kafka's own partitioners"
        );
        (!class.is_empty() && Partitioning::of_class(class).is_none())
            .then(|| self.at(PARTITIONER_CLASS, sentence))
    }

    /// Reads a consumer's settings. The caller fills in the bootstrap addresses.
    pub fn consumer(&self, client_id: &str) -> Result<ConsumerConfig, String> {
        let default = ConsumerConfig::default();
        let auto_offset_reset = match self.setting("auto.offset.reset")? {
            None | Some("latest") => AutoOffsetReset::Latest,
            Some("earliest") => AutoOffsetReset::Earliest,
            Some("none") => AutoOffsetReset::None,
            Some(text) => {
                return Err(self.invalid(
                    text,
                    "auto.offset.reset",
                    "it is one of earliest, latest, none",
                ));
            }
        };

        let read_committed = match self.setting("isolation.level")? {
            None | Some("read_uncommitted") => false,
            Some("read_committed") => true,
            Some(text) => {
                let names = "String must be one of: read_committed, read_uncommitted";
                return Err(self.invalid(text, "isolation.level", names));
            }
        };
        Ok(ConsumerConfig {
            session: self.session(client_id)?,
            membership: self.membership()?,
            auto_offset_reset,
            read_committed,
            enable_auto_commit: self.flag("enable.auto.commit", true)?,
            auto_commit_interval_ms: self
                .number("auto.commit.interval.ms", default.auto_commit_interval_ms)?,
            fetch_min_bytes: self.number("fetch.min.bytes", default.fetch_min_bytes)?,
            fetch_max_bytes: self.number("fetch.max.bytes", default.fetch_max_bytes)?,
            fetch_max_wait_ms: self.number("fetch.max.wait.ms", default.fetch_max_wait_ms)?,
            max_partition_fetch_bytes: self.number(
                "max.partition.fetch.bytes",
                default.max_partition_fetch_bytes,
            )?,
        })
    }

    /// Reads `group.protocol`. Like Kafka's consumer, it refuses settings of the other protocol.
    pub fn group_protocol(&self, rng: &mut Rng) -> Result<GroupProtocol, String> {
        let given = self.setting(GROUP_PROTOCOL)?.unwrap_or("classic");
        let name = given.to_ascii_uppercase();
        let (protocol, foreign) = match &*name {
            "CLASSIC" => (GroupProtocol::Classic, &[REMOTE_ASSIGNOR][..]),
            "CONSUMER" => {
                let remote_assignor = self
                    .setting(REMOTE_ASSIGNOR)?
                    .filter(|assignor| !assignor.is_empty())
                    .map(Into::into);
                (
                    GroupProtocol::Consumer {
                        member_id: rng.uuid(),
                        remote_assignor,
                    },
                    &OF_CLASSIC[..],
                )
            }
            _ => {
                let why = "String must be one of (case insensitive): CLASSIC, CONSUMER";
                return Err(format!(
                    "Invalid value {given} for configuration {GROUP_PROTOCOL}: {why}"
                ));
            }
        };

        let is_set = |key: &&str| self.get(key).is_some_and(|value| !value.trim().is_empty());
        let set: Vec<&str> = foreign.iter().copied().filter(is_set).collect();
        match set.first() {
            None => Ok(protocol),
            Some(_) => Err(format!(
                "{} cannot be set when {GROUP_PROTOCOL}={name}",
                set.join(", ")
            )),
        }
    }

    /// Builds a share consumer's configuration from the properties. The caller fills in the
    /// bootstrap addresses.
    pub fn share_consumer(
        &self,
        client_id: &str,
        group_id: &str,
    ) -> Result<ShareConsumerConfig, String> {
        let limits_records = match self
            .setting("share.acquire.mode")?
            .map(str::to_lowercase)
            .as_deref()
        {
            None | Some("batch_optimized") => false,
            Some("record_limit") => true,
            Some(other) => {
                return Err(format!(
                    "share.acquire.mode is {other}: give batch_optimized or record_limit"
                ));
            }
        };

        let plain = self.consumer(client_id)?;
        Ok(ShareConsumerConfig {
            session: plain.session,
            group_id: group_id.into(),
            max_poll_records: self.number("max.poll.records", 500)?.max(1),
            limits_records,
            fetch_max_wait_ms: plain.fetch_max_wait_ms,
        })
    }

    /// Reads the consumer group settings; `None` if `group.id` is unset or empty.
    fn membership(&self) -> Result<Option<MembershipConfig>, String> {
        let Some(group_id) = self.setting("group.id")?.filter(|id| !id.is_empty()) else {
            return Ok(None);
        };
        let default = MembershipConfig::default();
        let assignors = match self.setting("partition.assignment.strategy")? {
            None => default.assignors,
            Some(list) => list
                .split(',')
                .map(|name| self.assignor(name.trim()))
                .collect::<Result<_, _>>()?,
        };
        Ok(Some(MembershipConfig {
            group_id: group_id.into(),
            group_instance_id: self.setting("group.instance.id")?.map(Into::into),
            session_timeout_ms: self.number("session.timeout.ms", default.session_timeout_ms)?,
            heartbeat_interval_ms: self
                .number("heartbeat.interval.ms", default.heartbeat_interval_ms)?,
            rebalance_timeout_ms: self
                .number("max.poll.interval.ms", default.rebalance_timeout_ms)?,
            assignors,
        }))
    }

    /// Looks up an assignor by Kafka's class name or by its name in the group protocol.
    fn assignor(&self, name: &str) -> Result<Assignor, String> {
        match name.rsplit('.').next().unwrap_or(name) {
            "RangeAssignor" => Ok(Assignor::Range),
            "RoundRobinAssignor" => Ok(Assignor::RoundRobin),
            "StickyAssignor" => Ok(Assignor::Sticky),
            "CooperativeStickyAssignor" => Ok(Assignor::CooperativeSticky),
            other => Assignor::by_name(other).ok_or_else(|| {
                self.invalid(
                    name,
                    "partition.assignment.strategy",
                    "there is no assignor of this name here",
                )
            }),
        }
    }
}

/// Trims like Java's `String.trim`: all characters up to U+0020.
fn java_trim(text: &str) -> &str {
    text.trim_matches(|letter| letter <= ' ')
}
