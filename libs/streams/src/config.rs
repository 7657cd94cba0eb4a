//! An application's settings, by the keys of Kafka Streams.

use std::ops::RangeInclusive;

use ottla_auth::Keys;
use ottla_client::{AutoOffsetReset, ConsumerConfig, ProducerConfig, SessionConfig, Target};
use ottla_protocol::Str;
use ottla_record::{Compression, CompressionType};
use ottla_text::properties::parse_properties;

use crate::{ErrorKind, Result};

const INT_MAX: i64 = i32::MAX as i64;
const BOOLEANS: [(&str, bool); 2] = [("false", false), ("true", true)];
const CLOCK_DELAY: &str = "ottla.watermarks.clock.delay.ms";
const TABLE_ROWS: &str = "ottla.join.table.rows";
/// The default fetch size for each partition. Small records take ten times their bytes once read.
const FETCH_BYTES: i64 = 128 << 10;
/// The default fetch size for restoration, which would mostly wait if fetches were small.
const RESTORE_FETCH_BYTES: i64 = 512 << 10;
/// The bounds of the default transaction timeout, if no guarantee is named. The processors and the
/// commit interval may then be too slow for Java's 10 s. Brokers allow 15 minutes by default.
const TRANSACTION_TIMEOUT_MS: RangeInclusive<i64> = 60_000..=900_000;

/// The keys of Java's Streams that are not supported, each with its only accepted value and advice.
pub(crate) const UNSUPPORTED: [(&str, &str, &str); 5] = [
    (
        "group.protocol",
        "streams",
        "only streams groups are spoken",
    ),
    (
        "group.instance.id",
        "",
        "streams groups have no static members",
    ),
    (
        "num.standby.replicas",
        "0",
        "set streams.num.standby.replicas of the group with kafka-configs",
    ),
    (
        "topology.optimization",
        "none",
        "topologies run as they are written",
    ),
    (
        "default.timestamp.extractor",
        "",
        "use Consumed::timestamps",
    ),
];

/// An application's settings, by the keys of Kafka Streams. They are checked when it starts.
#[derive(Clone, Default)]
pub struct StreamsConfig(pub(crate) Keys);

impl StreamsConfig {
    /// Creates the settings of an application, with defaults for all other keys.
    pub fn new(application_id: &str, bootstrap_servers: &str) -> Self {
        Self::default()
            .set("application.id", application_id)
            .set("bootstrap.servers", bootstrap_servers)
    }

    /// Sets a Streams configuration property, such as `processing.guarantee`.
    #[must_use]
    pub fn set(mut self, key: &str, value: impl ToString) -> Self {
        self.0.set(key, &value.to_string(), "StreamsConfig");
        self
    }

    /// Sets a key unless it has a value.
    #[doc(hidden)]
    #[must_use]
    pub fn set_default(mut self, key: &str, value: &str) -> Self {
        self.0.set_default(key, value);
        self
    }

    /// Adds the text of a properties file; `path` names it in errors.
    pub fn with_properties(mut self, path: &str, text: &str) -> Result<Self> {
        parse_properties(text).map_err(|cause| ErrorKind::Config.because(cause).at(path))?;
        self.0.read(path, text);
        Ok(self)
    }
}

/// The validated and typed form of a `StreamsConfig`.
pub(crate) struct Settings {
    pub application_id: Str,
    pub is_exactly_once: bool,
    pub commit_interval_ms: i64,
    /// Whether a thread that has no input left commits at once.
    pub commits_when_caught_up: bool,
    pub transaction_timeout_ms: i32,
    pub rebalance_timeout_ms: i32,
    pub purge_interval_ms: i64,
    pub acceptable_recovery_lag: i64,
    pub threads: usize,
    /// One thread's share of `statestore.cache.max.bytes`.
    pub cache_bytes_max: usize,
    pub task_idle_ms_max: i64,
    pub has_watermarks: bool,
    pub watermark_idle_ms: i64,
    /// The time by which windows close behind the clock while the inputs are idle.
    pub clock_delay_ms: Option<i64>,
    /// Whether an event is joined with the table's current row, and not the one of its own time.
    pub joins_current_rows: bool,
    /// Whether `as_of_event` was set explicitly, so that no event meets a later row.
    pub is_strictly_as_of_event: bool,
    pub has_offsets_topic: bool,
    /// One thread's share of `ottla.watermarks.buffer.bytes`.
    pub held_bytes_max: usize,
    pub auto_offset_reset: AutoOffsetReset,
    pub endpoint: Option<Target>,
    pub replication_factor: i16,
    pub topic_configs: Vec<(String, String)>,
    pub additional_retention_ms: i64,
    /// The kinds of errors after which processing continues.
    pub skipped: Vec<ErrorKind>,
    pub dead_letter_topic: Option<Str>,
    pub consumer: ConsumerConfig,
    pub restore_consumer: ConsumerConfig,
    pub producer: ProducerConfig,
}

impl Settings {
    /// Parses and validates a Streams application's configuration properties. The error is a
    /// message for the user.
    pub(crate) fn read(keys: &Keys) -> Result<Self, String> {
        for (key, taken, advice) in UNSUPPORTED {
            if keys
                .get(key)
                .is_some_and(|value| !value.eq_ignore_ascii_case(taken))
            {
                return Err(keys.blame(key, advice));
            }
        }

        let id = keys.get("application.id").filter(|id| is_legal_name(id));
        let id = id.ok_or_else(|| keys.blame("application.id", LEGAL_NAME))?;
        let of_consumer = &keys.within("consumer");
        let of_producer = &keys.within("producer");
        let guarantees = [("exactly_once_v2", true), ("at_least_once", false)];
        let is_exactly_once = choice(keys, "processing.guarantee", &guarantees)?;
        let mut commit_interval_ms = number(
            keys,
            "commit.interval.ms",
            if is_exactly_once { 100 } else { 30_000 },
            0..=i64::MAX,
        )?;

        let is_named = keys.get("processing.guarantee").is_some();
        let (least_ms, most_ms) = TRANSACTION_TIMEOUT_MS.into_inner();
        let default_ms = if is_named {
            10_000
        } else {
            commit_interval_ms
                .saturating_mul(2)
                .clamp(least_ms, most_ms)
        };
        let transaction_timeout_ms = number(
            of_producer,
            "transaction.timeout.ms",
            default_ms,
            1..=INT_MAX,
        )?;
        if !is_named {
            commit_interval_ms = commit_interval_ms.min(transaction_timeout_ms / 2);
        }
        if is_exactly_once && transaction_timeout_ms <= commit_interval_ms {
            return Err(keys.blame(
                "commit.interval.ms",
                "it has to be below transaction.timeout.ms",
            ));
        }

        let threads = number(keys, "num.stream.threads", 1, 1..=1_024)?;
        let cache_bytes = number(keys, "statestore.cache.max.bytes", 10 << 20, 0..=i64::MAX)?;
        let held_bytes = number(keys, "ottla.watermarks.buffer.bytes", 64 << 20, 0..=INT_MAX)?;
        let resets = [
            ("earliest", AutoOffsetReset::Earliest),
            ("latest", AutoOffsetReset::Latest),
            ("none", AutoOffsetReset::None),
        ];
        let topic_configs = keys
            .iter()
            .filter_map(|(key, value)| Some((key.strip_prefix("topic.")?.into(), value.into())));
        let additional = "windowstore.changelog.additional.retention.ms";
        let clock_delay_ms = number(keys, CLOCK_DELAY, -1, -1..=i64::MAX)?;
        let joins_current_rows = choice(
            keys,
            TABLE_ROWS,
            &[("as_of_event", false), ("current", true)],
        )?;

        let has_watermarks = choice(keys, "ottla.watermarks", &BOOLEANS)?;
        for (key, is_set) in [
            (CLOCK_DELAY, clock_delay_ms >= 0),
            (TABLE_ROWS, joins_current_rows),
        ] {
            if is_set && !has_watermarks {
                return Err(keys.blame(key, "it needs ottla.watermarks=true"));
            }
        }

        Ok(Self {
            application_id: id.into(),
            is_exactly_once,
            commit_interval_ms,
            commits_when_caught_up: is_exactly_once && keys.get("commit.interval.ms").is_none(),
            transaction_timeout_ms: transaction_timeout_ms as i32,
            rebalance_timeout_ms: number(of_consumer, "max.poll.interval.ms", 300_000, 1..=INT_MAX)?
                as i32,
            purge_interval_ms: number(keys, "repartition.purge.interval.ms", 30_000, 0..=i64::MAX)?,
            acceptable_recovery_lag: number(keys, "acceptable.recovery.lag", 10_000, 0..=i64::MAX)?
                .min(INT_MAX),
            threads: threads as usize,
            cache_bytes_max: (cache_bytes / threads).try_into().unwrap_or(usize::MAX),
            task_idle_ms_max: number(keys, "max.task.idle.ms", 0, -1..=i64::MAX)?,
            has_watermarks,
            clock_delay_ms: (clock_delay_ms >= 0).then_some(clock_delay_ms),
            joins_current_rows,
            is_strictly_as_of_event: keys.get(TABLE_ROWS) == Some("as_of_event"),
            has_offsets_topic: choice(keys, "ottla.offsets.topic", &BOOLEANS)?,
            watermark_idle_ms: number(keys, "ottla.watermarks.idle.ms", 2_000, 0..=i64::MAX)?,
            held_bytes_max: (held_bytes / threads) as usize,
            auto_offset_reset: choice(of_consumer, "auto.offset.reset", &resets)?,
            endpoint: addresses(keys, "application.server")?.pop(),
            replication_factor: number(keys, "replication.factor", -1, -1..=i16::MAX.into())?
                as i16,
            topic_configs: topic_configs.collect(),
            additional_retention_ms: number(keys, additional, 86_400_000, 0..=i64::MAX)?,
            skipped: skipped_error_kinds(keys)?,
            dead_letter_topic: keys
                .get("errors.dead.letter.queue.topic.name")
                .map(Str::from),
            consumer: consumer_config(of_consumer, is_exactly_once, FETCH_BYTES)?,
            // An earlier run may have had transactions, even if this one has none.
            restore_consumer: consumer_config(
                &of_consumer.within("restore.consumer"),
                true,
                RESTORE_FETCH_BYTES,
            )?,
            producer: producer_config(of_producer)?,
        })
    }
}

pub(crate) const LEGAL_NAME: &str = "a name has 1 to 200 ASCII letters, digits, '.', '_' and '-'";

/// Tells whether a name can be part of the names of topics and directories.
pub(crate) fn is_legal_name(name: &str) -> bool {
    let is_plain = name
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
    is_plain && name.len() <= 200 && !matches!(name, "" | "." | "..")
}

/// Reads the connection settings, such as `bootstrap.servers` and the timeouts, from the keys.
fn session_config(keys: &Keys) -> Result<SessionConfig, String> {
    let bootstrap = addresses(keys, "bootstrap.servers")?;
    if bootstrap.is_empty() {
        return Err(keys.blame("bootstrap.servers", "it needs a broker's host:port"));
    }
    Ok(SessionConfig {
        bootstrap,
        client_id: keys
            .get("client.id")
            .or(keys.get("application.id"))
            .unwrap_or_default()
            .into(),
        request_timeout_ms: number(keys, "request.timeout.ms", 30_000, 1..=INT_MAX)?,
        retry_backoff_ms: number(keys, "retry.backoff.ms", 100, 1..=INT_MAX)?,
        metadata_max_age_ms: number(keys, "metadata.max.age.ms", 300_000, 1..=INT_MAX)?,
        ..SessionConfig::default()
    })
}

/// Builds a Streams application's consumer settings from `keys`. `is_exactly_once` forces
/// `read_committed`, and `fetch_bytes` is the default of `max.partition.fetch.bytes`.
fn consumer_config(
    keys: &Keys,
    is_exactly_once: bool,
    fetch_bytes: i64,
) -> Result<ConsumerConfig, String> {
    let levels = [
        ("read_uncommitted", is_exactly_once),
        ("read_committed", true),
    ];
    Ok(ConsumerConfig {
        session: session_config(keys)?,
        // Inputs, repartition topics and changelogs each have their own offset reset.
        auto_offset_reset: AutoOffsetReset::None,
        read_committed: choice(keys, "isolation.level", &levels)?,
        enable_auto_commit: false,
        fetch_max_wait_ms: number(keys, "fetch.max.wait.ms", 500, 0..=INT_MAX)? as i32,
        fetch_max_bytes: number(keys, "fetch.max.bytes", 50 << 20, 1..=INT_MAX)? as i32,
        max_partition_fetch_bytes: number(
            keys,
            "max.partition.fetch.bytes",
            fetch_bytes,
            1..=INT_MAX,
        )? as i32,
        ..ConsumerConfig::default()
    })
}

/// Builds the configuration of a Streams application's producer from the settings in `keys`.
fn producer_config(keys: &Keys) -> Result<ProducerConfig, String> {
    use CompressionType::{Gzip, Lz4, Snappy, Zstd};
    let codecs = [
        ("none", CompressionType::None),
        ("gzip", Gzip),
        ("snappy", Snappy),
        ("lz4", Lz4),
        ("zstd", Zstd),
    ];
    Ok(ProducerConfig {
        session: session_config(keys)?,
        compression: Compression::from(choice(keys, "compression.type", &codecs)?),
        linger_ms: number(keys, "linger.ms", 10, 0..=INT_MAX)?,
        // A partition has one batch under way at a time, so batches are larger than Java's.
        batch_size: number(keys, "batch.size", 256 << 10, 0..=INT_MAX)? as usize,
        max_request_size: number(keys, "max.request.size", 1 << 20, 1..=INT_MAX)? as usize,
        max_block_ms: number(keys, "max.block.ms", 60_000, 1..=INT_MAX)?,
        delivery_timeout_ms: number(keys, "delivery.timeout.ms", 120_000, 1..=INT_MAX)?,
        ..ProducerConfig::default()
    })
}

/// Returns the kinds of error whose exception handler is configured to continue.
fn skipped_error_kinds(keys: &Keys) -> Result<Vec<ErrorKind>, String> {
    let rules = [
        (
            "deserialization.exception.handler",
            ErrorKind::Deserialization,
        ),
        ("processing.exception.handler", ErrorKind::Processing),
        ("production.exception.handler", ErrorKind::Production),
    ];
    let mut skipped = Vec::new();

    for (key, kind) in rules {
        let continues = match keys
            .get(key)
            .and_then(|class| class.strip_prefix("org.apache.kafka.streams.errors."))
        {
            Some(class) => class.starts_with("LogAndContinue"),
            None => choice(keys, key, &[("fail", false), ("continue", true)])?,
        };
        if continues {
            skipped.push(kind);
        }
    }
    Ok(skipped)
}

/// Reads an integer setting, or `default` if it is unset. Fails if the value is outside `bounds`.
pub(crate) fn number(
    keys: &Keys,
    key: &str,
    default: i64,
    bounds: RangeInclusive<i64>,
) -> Result<i64, String> {
    let number = Some(keys.number(key, default)?).filter(|number| bounds.contains(number));
    number.ok_or_else(|| {
        keys.blame(
            key,
            format!("it has to be from {} to {}", bounds.start(), bounds.end()),
        )
    })
}

/// Reads the setting `key`, and returns the value paired with that name in `choices`. The first
/// choice is the default, and an unknown name is an error.
fn choice<T: Copy>(keys: &Keys, key: &str, choices: &[(&str, T)]) -> Result<T, String> {
    let chosen = choices
        .iter()
        .find(|(name, _)| keys.get(key).is_none_or(|value| value == *name));
    chosen.map(|(_, value)| *value).ok_or_else(|| {
        let names: Vec<_> = choices.iter().map(|(name, _)| *name).collect();
        keys.blame(key, format!("it has to be one of {}", names.join(", ")))
    })
}

/// Parses the setting `key` as a list of `host:port` addresses, ignoring any `scheme://` prefix.
fn addresses(keys: &Keys, key: &str) -> Result<Vec<Target>, String> {
    let parse = |address: &str| {
        let target = address.rsplit("://").next().and_then(Target::parse);
        target.ok_or_else(|| keys.blame(key, format!("{address} is no host:port")))
    };
    keys.list(key).into_iter().map(parse).collect()
}
