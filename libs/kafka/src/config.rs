//! The settings of all clients.

use std::fmt;
use std::ops::RangeInclusive;
use std::path::Path;
use std::time::Duration;

use ottla_auth::Keys;
use ottla_client::properties::{Properties, SECURITY_KEYS};
use ottla_client::{Session, Target};
use ottla_link::connections::Timing;
use ottla_link::link::Dialer;
use ottla_text::spelling::nearest;

use crate::Error;

pub(crate) const CLIENT_ID: &str = "ottla-client";
const BOOTSTRAP_SERVERS: &str = "bootstrap.servers";
const INT_MAX: i64 = i32::MAX as i64;

/// The keys that are numbers, with their ranges.
const NUMBERS: &[(&str, RangeInclusive<i64>)] = &[
    ("auto.commit.interval.ms", 0..=INT_MAX),
    ("batch.size", 0..=INT_MAX),
    ("buffer.memory", 0..=i64::MAX),
    ("compression.gzip.level", -1..=9),
    ("compression.lz4.level", 1..=17),
    ("compression.zstd.level", -131_072..=22),
    ("default.api.timeout.ms", 0..=INT_MAX),
    ("delivery.timeout.ms", 0..=INT_MAX),
    ("fetch.max.bytes", 0..=INT_MAX),
    ("fetch.max.wait.ms", 0..=INT_MAX),
    ("fetch.min.bytes", 0..=INT_MAX),
    ("heartbeat.interval.ms", 1..=INT_MAX),
    ("linger.ms", 0..=i64::MAX),
    ("max.block.ms", 0..=i64::MAX),
    ("max.in.flight.requests.per.connection", 1..=INT_MAX),
    ("max.partition.fetch.bytes", 0..=INT_MAX),
    ("max.poll.interval.ms", 1..=INT_MAX),
    ("max.poll.records", 0..=INT_MAX),
    ("max.request.size", 0..=INT_MAX),
    ("metadata.max.age.ms", 0..=i64::MAX),
    ("metadata.max.idle.ms", 0..=i64::MAX),
    ("reconnect.backoff.max.ms", 0..=INT_MAX),
    ("reconnect.backoff.ms", 0..=INT_MAX),
    ("request.timeout.ms", 1..=INT_MAX),
    ("retries", 0..=INT_MAX),
    ("retry.backoff.max.ms", 0..=i64::MAX),
    ("retry.backoff.ms", 0..=i64::MAX),
    ("session.timeout.ms", 1..=INT_MAX),
    ("transaction.timeout.ms", 1..=INT_MAX),
];

/// The other keys that a client reads, besides those of TLS and SASL.
const OTHERS: &[&str] = &[
    "acks",
    "allow.auto.create.topics",
    "auto.offset.reset",
    BOOTSTRAP_SERVERS,
    "client.id",
    "compression.type",
    "enable.auto.commit",
    "enable.idempotence",
    "group.id",
    "group.instance.id",
    "group.protocol",
    "group.remote.assignor",
    "isolation.level",
    "partition.assignment.strategy",
    "partitioner.class",
    "partitioner.ignore.keys",
    "security.protocol",
    "share.acknowledgement.mode",
    "share.acquire.mode",
    "transactional.id",
];

/// A client's settings, by Kafka's keys. One `Config` may serve clients of all kinds.
///
/// Values are checked when a client is created. At that time a key that no client reads causes a
/// warning, through `tracing`, or on standard error if no subscriber takes it.
#[derive(Clone, Default)]
pub struct Config {
    pub(crate) properties: Properties,
    security: Keys,
    /// If set, it is used instead of the TLS and SASL settings.
    dialer: Option<Dialer>,
    is_strict: bool,
}

impl Config {
    /// Creates settings with `bootstrap.servers`, a comma-separated list of `host:port`.
    pub fn new(servers: &str) -> Self {
        Self::default().set(BOOTSTRAP_SERVERS, servers)
    }

    /// Reads a properties file, as Kafka's tools take for `--command-config`. Later errors and
    /// warnings name its lines.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the file cannot be read or parsed, or a config provider of it fails.
    pub fn from_file(path: impl AsRef<Path>) -> Result<Self, Error> {
        let name = path.as_ref().display().to_string();
        let text = ottla_process::text::read(path)
            .map_err(|error| Error::Invalid(format!("{name}: {error}")))?;
        let text = ottla_link::providers::expanded(&name, text).map_err(Error::Invalid)?;
        let mut config = Self::default();
        config
            .properties
            .read(&name, &text)
            .map_err(Error::Invalid)?;
        config.security.read(&name, &text);
        Ok(config)
    }

    /// Creates client settings from an Ottla service's configuration, keeping only the keys that a
    /// client reads.
    #[doc(hidden)]
    pub fn from_keys(keys: &Keys) -> Self {
        let others = keys
            .iter()
            .map(|(key, _)| key)
            .filter(|key| !Self::reads(key));
        let read = others.fold(keys.clone(), |keys, other| keys.without(other));
        Self {
            properties: Properties::from(&read),
            security: keys.clone(),
            ..Self::default()
        }
    }

    /// Returns whether any of this crate's clients uses this configuration key.
    #[doc(hidden)]
    pub fn reads(key: &str) -> bool {
        known_keys().any(|known| known == key) || key.starts_with("config.providers")
    }

    /// Makes clients connect through this dialer, so that an HTTP service can log in to Kafka as
    /// its caller.
    #[doc(hidden)]
    #[must_use]
    pub fn with_dialer(self, dialer: Dialer) -> Self {
        Self {
            dialer: Some(dialer),
            ..self
        }
    }

    /// Sets a key, replacing any earlier value.
    #[must_use]
    pub fn set(mut self, key: &str, value: &str) -> Self {
        self.properties.set(key, Some(value));
        self.security.set(key, value, "Config::set");
        self
    }

    /// Turns the warnings into errors: no client is made while a key is unknown, or two settings
    /// contradict each other.
    #[must_use]
    pub fn strict(self) -> Self {
        Self {
            is_strict: true,
            ..self
        }
    }

    /// Returns the value of a key, as it was set.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.properties.get(key)
    }

    /// Returns a warning for each key that no client reads, and for settings that contradict each
    /// other.
    pub fn warnings(&self) -> Vec<String> {
        let unknown = self
            .properties
            .keys()
            .filter(|key| !Self::reads(key))
            .map(|key| {
                let advice =
                    nearest(key, known_keys()).map(|known| format!(": did you mean {known}?"));
                let advice = advice.unwrap_or_default();
                self.properties.at(
                    key,
                    format!("{key} is not a setting of this client{advice}"),
                )
            });

        let is_idempotent = self.properties.flag("enable.idempotence", false) == Ok(true)
            || self.get("transactional.id").is_some();
        let conflict = (is_idempotent
            && matches!(self.get("acks").map(str::trim), Some("0" | "1")))
        .then(|| {
            self.properties.at(
                "acks",
                "idempotence and transactions need acks=all".to_owned(),
            )
        });
        unknown
            .chain(conflict)
            .chain(self.properties.partitioner_warning())
            .collect()
    }

    /// Validates the Kafka client's configuration: fails if a numeric setting is out of range.
    /// Lesser problems are logged as warnings, or are errors too in strict mode.
    pub(crate) fn check(&self) -> Result<(), Error> {
        for (key, range) in NUMBERS {
            let value = self.number(key, *range.start())?;
            if !range.contains(&value) {
                let why = format!(
                    "Value must be between {} and {}",
                    range.start(),
                    range.end()
                );
                return Err(Error::Invalid(self.properties.invalid(
                    &value.to_string(),
                    key,
                    &why,
                )));
            }
        }

        let warnings = self.warnings();
        if self.is_strict && !warnings.is_empty() {
            return Err(Error::Invalid(warnings.join("; ")));
        }
        for warning in warnings {
            if tracing::enabled!(tracing::Level::WARN) {
                tracing::warn!("{warning}");
            } else {
                eprintln!("WARN ottla-kafka: {warning}");
            }
        }
        Ok(())
    }

    /// Parses the setting `key` as a number, or returns `default` if it is not set.
    pub(crate) fn number<N: std::str::FromStr>(&self, key: &str, default: N) -> Result<N, Error> {
        self.properties.number(key, default).map_err(Error::Invalid)
    }

    /// Returns `default.api.timeout.ms`, which is 60 seconds unless it is set.
    pub(crate) fn api_timeout_ms(&self) -> Result<i64, Error> {
        self.number("default.api.timeout.ms", 60_000)
    }

    /// Parses `bootstrap.servers` into broker addresses.
    pub(crate) fn bootstrap(&self) -> Result<Vec<Target>, Error> {
        Target::parse_list(self.get(BOOTSTRAP_SERVERS).unwrap_or_default()).map_err(Error::Invalid)
    }

    /// Returns the dialer given to `with_dialer`, or else builds one from the TLS and SASL
    /// settings.
    pub(crate) fn dialer(&self) -> Result<Dialer, Error> {
        self.dialer
            .clone()
            .map_or_else(|| Dialer::of_program(&self.security), Ok)
            .map_err(Error::Invalid)
    }

    /// Returns the reconnect backoffs and the write timeout for connections.
    pub(crate) fn timing(&self, session: &Session) -> Result<Timing, Error> {
        Ok(Timing {
            reconnect_backoff: Duration::from_millis(self.number("reconnect.backoff.ms", 50)?),
            reconnect_backoff_max: Duration::from_millis(
                self.number("reconnect.backoff.max.ms", 1_000)?,
            ),
            write_timeout: Duration::from_millis(
                session.config().request_timeout_ms.unsigned_abs(),
            ),
        })
    }

    /// Applies `retry.backoff.max.ms` and `allow.auto.create.topics` to an existing session.
    pub(crate) fn apply_to(&self, session: &mut Session) -> Result<(), Error> {
        session.abandon_hung_brokers();
        let default_ms = session.config().retry_backoff_ms.max(1_000);
        session.set_retry_backoff_max(self.number("retry.backoff.max.ms", default_ms)?);
        if !self
            .properties
            .flag("allow.auto.create.topics", true)
            .map_err(Error::Invalid)?
        {
            session.forbid_topic_creation();
        }
        Ok(())
    }
}

/// Shows only the bootstrap servers, since the other settings may hold passwords.
impl fmt::Debug for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let servers = self.get(BOOTSTRAP_SERVERS).unwrap_or_default();
        f.debug_struct("Config")
            .field("servers", &servers)
            .finish_non_exhaustive()
    }
}

/// Iterates over the client configuration keys that this library recognises, including the security
/// keys.
fn known_keys() -> impl Iterator<Item = &'static str> {
    NUMBERS
        .iter()
        .map(|(key, _)| *key)
        .chain(OTHERS.iter().chain(SECURITY_KEYS).copied())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelt_key_is_named_with_the_nearest_one_and_without_its_value() {
        let config = Config::new("b:1")
            .set("security.protocl", "SSL")
            .set("sasl.password", "secret");
        let expected = [
            "sasl.password is not a setting of this client",
            "security.protocl is not a setting of this client: did you mean security.protocol?",
        ];
        assert_eq!(config.warnings(), expected);
        assert_eq!(config.check(), Ok(()));
        assert_eq!(
            config.strict().check(),
            Err(Error::Invalid(expected.join("; ")))
        );
    }

    #[test]
    fn a_number_out_of_its_range_is_refused_by_name() {
        for (key, value) in [
            ("request.timeout.ms", "-1"),
            ("buffer.memory", "1M"),
            ("compression.zstd.level", "23"),
        ] {
            let error = Config::new("b:1")
                .set(key, value)
                .check()
                .unwrap_err()
                .to_string();
            assert!(
                error.starts_with(&format!("Invalid value {value} for configuration {key}: ")),
                "{error}"
            );
        }
    }

    #[test]
    fn idempotence_with_fewer_acks_is_refused_when_strict() {
        let config = Config::new("b:1").set("acks", "1").strict();
        assert_eq!(config.check(), Ok(()));
        assert!(config.set("enable.idempotence", "true").check().is_err());
    }

    #[test]
    fn the_manual_names_every_key_besides_those_of_security() {
        let manual = include_str!("../../../docs/rust-clients.md");
        for key in known_keys().filter(|key| !key.starts_with("ssl.") && !key.starts_with("sasl."))
        {
            assert!(manual.contains(&format!("`{key}`")), "{key}");
        }
    }
}
