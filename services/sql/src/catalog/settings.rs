//! [`Settings`]: the properties that `SET` changes, and that a persistent query keeps.

use std::collections::BTreeMap;

use ottla_streams::StreamsConfig;
use serde::{Deserialize, Serialize};

use crate::format::Format;
use crate::values::SessionZone;
use crate::{Error, ErrorKind, Result};

const STREAMS_PREFIX: &str = "ksql.streams.";
/// The setting by which a user asserts that all sides of a join use the same partitioner.
/// The dialect and the time zone of a view's query, in place of those of the session.
pub const VIEW_DIALECT: &str = "ottla.sql.view.dialect";
pub const VIEW_TIME_ZONE: &str = "ottla.sql.view.time.zone";
const COPARTITIONED: &str = "ottla.sql.join.copartitioned";
pub(crate) const TABLE_ROWS: &str = "ottla.join.table.rows";
pub(crate) const CLOCK_DELAY: &str = "ottla.watermarks.clock.delay.ms";
/// The setting by which deleted rows leave a query's topics and stores.
pub(super) const COMPACTION_LAG: &str = "topic.max.compaction.lag.ms";
/// The `max.compaction.lag.ms` that a query gives its topics by default.
pub const COMPACTION_LAG_MS: &str = "604800000";
pub(super) const SINK_ORDERED: &str = "ottla.sql.sink.ordered";
pub(crate) const OFFSET_RESET: &str = "auto.offset.reset";
const GUARANTEE: &str = "processing.guarantee";
const COMMIT_INTERVAL: &str = "commit.interval.ms";
const AT_LEAST_ONCE_INTERVAL_MS: usize = 2_000;
/// Only the topics limit a row's size. This is the largest request that brokers take by default.
const REQUEST_BYTES_MAX: &str = "104857600";

/// The set of values that a configuration property accepts.
#[derive(Clone, Copy)]
enum ValidValues {
    Boolean,
    /// An integer with this minimum.
    From(i64),
    OneOf(&'static [&'static str]),
    Format,
    TimeZone,
    Text,
}

/// The properties of ksqlDB and of Streams. Keys without `ksql.` may have [`STREAMS_PREFIX`].
const KNOWN: &[(&str, ValidValues)] = &[
    (
        "auto.offset.reset",
        ValidValues::OneOf(&["earliest", "latest"]),
    ),
    ("cache.max.bytes.buffering", ValidValues::From(0)),
    ("commit.interval.ms", ValidValues::From(0)),
    ("max.task.idle.ms", ValidValues::From(-1)),
    ("num.stream.threads", ValidValues::From(1)),
    (
        "processing.guarantee",
        ValidValues::OneOf(&["at_least_once", "exactly_once", "exactly_once_v2"]),
    ),
    (
        "producer.compression.type",
        ValidValues::OneOf(&["none", "gzip", "snappy", "lz4", "zstd"]),
    ),
    ("producer.max.request.size", ValidValues::From(1)),
    ("statestore.cache.max.bytes", ValidValues::From(0)),
    ("ksql.fail.on.deserialization.error", ValidValues::Boolean),
    ("ksql.fail.on.production.error", ValidValues::Boolean),
    ("ksql.functions.collect_list.limit", ValidValues::From(0)),
    ("ksql.functions.collect_set.limit", ValidValues::From(0)),
    ("ksql.output.topic.name.prefix", ValidValues::Text),
    ("ksql.persistence.default.format.key", ValidValues::Format),
    ("ksql.persistence.default.format.value", ValidValues::Format),
    ("ksql.persistence.wrap.single.values", ValidValues::Boolean),
    ("ksql.timestamp.throw.on.invalid", ValidValues::Boolean),
    ("ottla.sql.infer.times", ValidValues::Boolean),
    ("ottla.sql.logical.types", ValidValues::Boolean),
    // Scripts set these to allow or to tune something that Ottla always does.
    ("ksql.query.pull.table.scan.enabled", ValidValues::Boolean),
    ("ksql.query.push.v2.enabled", ValidValues::Boolean),
    ("ksql.suppress.enabled", ValidValues::Boolean),
];

/// The properties that tune one query, as groups of space-separated keys. In a server's file they
/// go straight to Streams, so no query stores them. None is an address, a login, a file or an id.
const OF_ONE_QUERY: &[(&str, ValidValues)] = &[
    (COPARTITIONED, ValidValues::Boolean),
    (VIEW_DIALECT, ValidValues::OneOf(&["ksql", "postgres"])),
    (VIEW_TIME_ZONE, ValidValues::TimeZone),
    (SINK_ORDERED, ValidValues::Boolean),
    (TABLE_ROWS, ValidValues::OneOf(&["as_of_event", "current"])),
    (
        "isolation.level consumer.isolation.level",
        ValidValues::OneOf(&["read_committed", "read_uncommitted"]),
    ),
    (
        "compression.type",
        ValidValues::OneOf(&["none", "gzip", "snappy", "lz4", "zstd"]),
    ),
    ("replication.factor", ValidValues::From(-1)),
    (CLOCK_DELAY, ValidValues::From(-1)),
    (COMPACTION_LAG, ValidValues::From(1)),
    (
        "acceptable.recovery.lag ottla.watermarks.idle.ms repartition.purge.interval.ms \
         topic.min.insync.replicas windowstore.changelog.additional.retention.ms",
        ValidValues::From(0),
    ),
];

/// Numbers that tune the clients. They may have `consumer.` or `producer.` in front.
const OF_CLIENTS: &str = "batch.size delivery.timeout.ms fetch.max.bytes fetch.max.wait.ms linger.ms \
    max.block.ms max.partition.fetch.bytes max.poll.interval.ms max.request.size metadata.max.age.ms \
    request.timeout.ms retry.backoff.ms transaction.timeout.ms";

/// These allow or tune something that Ottla always does, or does in another way. They are taken
/// with any value, and have no effect. One that ends with a dot stands for all that begin with it.
const IGNORED: &str = "acks buffer.memory buffered.records.per.partition enable.idempotence fetch.min.bytes \
    heartbeat.interval.ms max.in.flight.requests.per.connection max.poll.records max.warmup.replicas \
    metrics.recording.level num.standby.replicas poll.ms probing.rebalance.interval.ms retries \
    session.timeout.ms state.cleanup.delay.ms task.timeout.ms topology.optimization \
    __emit.interval.ms.kstreams.windowed.aggregation__ ksql.create.or.replace.enabled \
    ksql.headers.columns.enabled ksql.lambdas.enabled ksql.query.pull.consistency.token.enabled \
    ksql.query.pull.enable.standby.reads ksql.query.pull.interpreter.enabled \
    ksql.query.pull.limit.clause.enabled ksql.query.pull.max.allowed.offset.lag \
    ksql.query.pull.metrics.enabled ksql.query.pull.range.scan.enabled ksql.query.pull.stream.enabled \
    ksql.query.push.v2. ksql.query.retry.backoff. ksql.rowpartition.rowoffset.enabled \
    ksql.runtime.feature.shared.enabled ksql.source.table.materialization.enabled \
    ksql.suppress.buffer.size.bytes";

/// The validated configuration properties of a SQL session or query, by key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings(BTreeMap<String, String>);

impl Settings {
    /// Returns the names of the SQL properties whose values a session inherits from the server. The
    /// per-query tuning properties that [`Self::set`] also accepts are left out.
    pub fn keys() -> impl Iterator<Item = &'static str> {
        KNOWN.iter().map(|(key, _)| *key)
    }

    /// Checks whether [`Self::set`] accepts this key.
    pub fn is_known(key: &str) -> bool {
        valid_values(normalize_key(key)).is_some()
    }

    /// Checks whether sessions inherit this key's value from the server's configuration file.
    pub fn is_inherited(key: &str) -> bool {
        Self::keys().any(|known| known == normalize_key(key))
    }

    /// Sets a property. Fails if the key is unknown or the value is invalid.
    pub fn set(&mut self, key: &str, value: &str) -> Result<()> {
        let Some(values) = valid_values(normalize_key(key)) else {
            let error = Error::new(
                ErrorKind::Unknown,
                format!("'{key}' is no property that can be set."),
            );
            return Err(
                match ottla_text::spelling::nearest(normalize_key(key), Self::keys()) {
                    Some(near) => {
                        Error::new(error.kind(), format!("{error} Did you mean '{near}'?"))
                    }
                    None => error,
                },
            );
        };

        let folded = value.trim().to_lowercase();
        let checked = match values {
            ValidValues::Boolean => folded
                .parse::<bool>()
                .map(|_| folded)
                .map_err(|_| "true or false".to_owned()),
            ValidValues::From(least) if folded.parse().is_ok_and(|number: i64| number >= least) => {
                Ok(folded)
            }
            ValidValues::From(least) => Err(format!("a whole number, {least} or more")),
            ValidValues::OneOf(words) if words.contains(&&*folded) => Ok(folded),
            ValidValues::OneOf(words) => Err(format!("one of {}", words.join(", "))),
            ValidValues::Format => Ok(Format::named(&folded)?.name().to_owned()),
            ValidValues::TimeZone if SessionZone::named(value).is_none() => {
                Err("a time zone such as 'Asia/Seoul'".to_owned())
            }
            ValidValues::TimeZone | ValidValues::Text => Ok(value.to_owned()),
        };
        let value = checked
            .map_err(|wanted| Error::invalid(format!("'{key}' is {wanted}, not '{value}'.")))?;
        self.0.insert(normalize_key(key).to_owned(), value);
        Ok(())
    }

    /// Removes a property and returns its previous value.
    pub fn unset(&mut self, key: &str) -> Option<String> {
        self.0.remove(normalize_key(key))
    }

    /// Returns the value of a property, if it is set.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.0.get(normalize_key(key)).map(String::as_str)
    }

    /// Iterates over the properties that are set, as keys and values.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0
            .iter()
            .map(|(key, value)| (key.as_str(), value.as_str()))
    }

    /// Returns a property as a boolean, or `None` if it is unset or not one.
    pub(crate) fn flag(&self, key: &str) -> Option<bool> {
        self.get(key)?.parse().ok()
    }

    /// Returns whether `ottla.sql.join.copartitioned` asserts that all sides of a join use the same
    /// partitioner.
    pub(crate) fn is_copartitioned(&self) -> bool {
        self.flag(COPARTITIONED) == Some(true)
    }

    /// Returns whether joins are set to use a table's current rows instead of those at the event's
    /// time.
    pub fn joins_current_rows(&self) -> bool {
        self.get(TABLE_ROWS) == Some("current")
    }

    fn is_exactly_once(&self) -> bool {
        self.get(GUARANTEE) != Some("at_least_once")
    }

    /// Returns a copy of these settings with exactly-once processing turned on. If it was off, the
    /// commit interval is capped, since a long one would time out transactions and delay all
    /// results.
    pub(crate) fn with_transactions(&self) -> Self {
        let mut settings = self.clone();
        if !self.is_exactly_once() {
            settings
                .0
                .insert(GUARANTEE.to_owned(), "exactly_once_v2".to_owned());
            if self.count(COMMIT_INTERVAL) > Some(AT_LEAST_ONCE_INTERVAL_MS) {
                settings.0.insert(
                    COMMIT_INTERVAL.to_owned(),
                    AT_LEAST_ONCE_INTERVAL_MS.to_string(),
                );
            }
        }
        settings
    }

    /// Parses the setting `key` as a non-negative integer. Returns `None` if it is unset or
    /// invalid.
    pub(crate) fn count(&self, key: &str) -> Option<usize> {
        self.get(key)?.parse().ok()
    }

    /// Returns the key or value format to use if a statement names none, from
    /// `ksql.persistence.default.format.*`. Without that setting, keys use `KAFKA` and values have
    /// no default.
    pub(crate) fn default_format(&self, is_key: bool) -> Option<Format> {
        let key = format!(
            "ksql.persistence.default.format.{}",
            if is_key { "key" } else { "value" }
        );
        self.get(&key)
            .and_then(|name| Format::named(name).ok())
            .or(is_key.then_some(Format::Kafka))
    }

    pub(crate) fn compaction_lag_ms(&self) -> &str {
        self.get(COMPACTION_LAG).unwrap_or(COMPACTION_LAG_MS)
    }

    /// Builds the Streams configuration for a SQL query on top of `config`. The SQL engine's
    /// defaults are applied first. Any Streams or Kafka client properties in `self` then override
    /// them.
    pub(crate) fn configure(&self, config: StreamsConfig) -> StreamsConfig {
        let rule = |key, fails_by_default| {
            if self.flag(key).unwrap_or(fails_by_default) {
                "fail"
            } else {
                "continue"
            }
        };
        let config = if self.is_exactly_once() {
            config
        } else {
            config.set(COMMIT_INTERVAL, AT_LEAST_ONCE_INTERVAL_MS)
        };
        let config = config
            .set_default("isolation.level", "read_committed")
            .set_default("max.request.size", REQUEST_BYTES_MAX)
            .set("ottla.watermarks", true)
            .set("auto.offset.reset", "latest")
            .set(
                "deserialization.exception.handler",
                rule("ksql.fail.on.deserialization.error", false),
            )
            .set(
                "production.exception.handler",
                rule("ksql.fail.on.production.error", true),
            );

        // Only settings that SET accepts: a record written straight to the command topic could
        // name a broker's address or a file.
        self.iter()
            .filter(|(key, _)| Self::is_known(key))
            .filter(|(key, _)| {
                !key.starts_with("ksql.") && !key.starts_with("ottla.sql.") && !is_ignored(key)
            })
            .fold(config, |config, setting| match setting {
                ("cache.max.bytes.buffering", bytes) => {
                    config.set("statestore.cache.max.bytes", bytes)
                }
                (key, "exactly_once") => config.set(key, "exactly_once_v2"),
                (key, value) => config.set(key, value),
            })
    }

    /// Returns the size of the record cache, if the user has set one.
    pub(crate) fn cache_bytes(&self) -> Option<usize> {
        let bytes = self
            .get("statestore.cache.max.bytes")
            .or_else(|| self.get("cache.max.bytes.buffering"))?;
        Some(bytes.trim().parse().unwrap_or(usize::MAX))
    }
}

/// Returns the canonical name of a SQL setting, without [`STREAMS_PREFIX`]. The alias
/// `consumer.auto.offset.reset` becomes `auto.offset.reset`.
fn normalize_key(key: &str) -> &str {
    match key.strip_prefix(STREAMS_PREFIX).unwrap_or(key) {
        "consumer.auto.offset.reset" => "auto.offset.reset",
        key => key,
    }
}

/// Returns the kind of values that a property accepts, or `None` if it is unknown.
fn valid_values(key: &str) -> Option<ValidValues> {
    match KNOWN
        .iter()
        .chain(OF_ONE_QUERY)
        .find(|(keys, _)| list_contains(keys, key))
    {
        Some((_, values)) => Some(*values),
        None if list_contains(OF_CLIENTS, strip_client_prefix(key)) => Some(ValidValues::From(0)),
        None => is_ignored(key).then_some(ValidValues::Text),
    }
}

/// Tells whether a property is accepted but has no effect, with or without a `consumer.` or
/// `producer.` prefix.
fn is_ignored(key: &str) -> bool {
    list_contains(IGNORED, strip_client_prefix(key))
}

/// Strips a `consumer.` or `producer.` prefix from the key.
fn strip_client_prefix(key: &str) -> &str {
    key.strip_prefix("consumer.")
        .or(key.strip_prefix("producer."))
        .unwrap_or(key)
}

/// Returns whether a space-separated list contains `key`, where an entry that ends in a dot matches
/// as a prefix.
fn list_contains(keys: &str, key: &str) -> bool {
    keys.split(' ')
        .any(|pattern| pattern == key || pattern.ends_with('.') && key.starts_with(pattern))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_and_values_are_checked() {
        let mut settings = Settings::default();
        settings
            .set("ksql.streams.auto.offset.reset", "EARLIEST")
            .unwrap();
        assert_eq!(settings.get("auto.offset.reset"), Some("earliest"));
        let refusal = |key, value| Settings::default().set(key, value).unwrap_err().to_string();
        assert!(
            refusal("auto.offset.rest", "earliest").ends_with("Did you mean 'auto.offset.reset'?")
        );
        assert!(refusal("commit.interval.ms", "-1").contains("0 or more"));
        assert!(refusal("bootstrap.servers", "elsewhere:9092").contains("no property"));
    }
}
