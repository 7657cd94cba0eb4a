//! Debezium's signals, from a table or from a topic.

use std::time::Duration;

use ottla_connect_api::{ConfigKey, Error, Result};
use ottla_kafka::{Consumer, Offset, TopicPartition};
use ottla_link::links;
use serde::Deserialize;

use super::settings::Settings;

const CHANNELS: &str = "signal.enabled.channels";
const SERVERS: &str = "signal.kafka.bootstrap.servers";

/// Defines the configuration keys for signals and incremental snapshots.
pub(super) fn keys() -> [ConfigKey; 5] {
    [
        ConfigKey::string("signal.data.collection")
            .optional()
            .doc("The SCHEMA.TABLE whose new rows are signals. Its columns are id, type and data."),
        ConfigKey::list(CHANNELS)
            .default("source")
            .doc("Where signals come from: that table (source), or a topic (kafka)."),
        ConfigKey::string("signal.kafka.topic")
            .optional()
            .doc("The topic of signals; by default PREFIX-signal. Their key is topic.prefix."),
        ConfigKey::string(SERVERS)
            .optional()
            .doc("Its brokers. Further keys of the client stand below signal.consumer."),
        ConfigKey::int("incremental.snapshot.chunk.size")
            .default(1024)
            .at_least(1)
            .doc("The most rows that an incremental snapshot reads at a time."),
    ]
}

/// A Debezium signal: a command to the running connector, such as `execute-snapshot`, with its
/// arguments.
#[derive(Deserialize)]
pub(super) struct Signal {
    #[serde(rename = "type")]
    pub(super) kind: String,
    #[serde(default)]
    pub(super) data: Data,
}

/// The `data` of a Debezium signal: the tables for an incremental snapshot, with optional row
/// filters and a surrogate key.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub(super) struct Data {
    pub(super) data_collections: Vec<String>,
    pub(super) additional_conditions: Option<Vec<Condition>>,
    /// A filter for all tables, as signals had before Debezium 2.4.
    pub(super) additional_condition: String,
    pub(super) surrogate_key: String,
}

/// An SQL row filter for the incremental snapshot of the matching tables.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) struct Condition {
    pub(super) data_collection: String,
    pub(super) filter: String,
}

impl Signal {
    /// Parses a command to the connector from the `type` and `data` columns of Debezium's signal
    /// table. Returns `None` if the JSON in `data` is malformed.
    pub(super) fn from_row(kind: &str, data: &str) -> Option<Self> {
        let data = if data.trim().is_empty() {
            Data::default()
        } else {
            serde_json::from_str(data).ok()?
        };
        Some(Self {
            kind: kind.to_owned(),
            data,
        })
    }
}

/// A consumer of the Kafka topic that carries Debezium signals, such as requests for an incremental
/// snapshot.
pub(super) struct SignalTopic(Consumer);

impl SignalTopic {
    /// Creates a consumer of the Debezium signal topic, or returns `None` if the `kafka` signal
    /// channel is disabled. It resumes at `next`, the offset of the first unprocessed signal, or
    /// else reads from the beginning.
    pub(super) fn open(settings: &Settings, next: Option<i64>) -> Result<Option<Self>> {
        let Settings {
            config, context, ..
        } = settings;
        let other = config
            .list(CHANNELS)
            .iter()
            .find(|channel| !["source", "kafka"].contains(&channel.as_str()));
        context.warn(
            CHANNELS,
            other.map(|channel| {
                format!("Signals by {channel} are not built. Use a table or a topic.")
            }),
        );

        if !config
            .list(CHANNELS)
            .iter()
            .any(|channel| channel == "kafka")
        {
            return Ok(None);
        }

        let servers = config.optional(SERVERS).or(context
            .worker()
            .get("bootstrap.servers")
            .map(String::as_str));
        let client = ottla_kafka::Config::default()
            .set("bootstrap.servers", servers.unwrap_or_default())
            .set("auto.offset.reset", "earliest");
        let own = config
            .below("signal.consumer.")
            .into_iter()
            .filter(|(key, _)| ottla_kafka::Config::reads(key));
        let mut consumer =
            Consumer::new(&own.fold(client, |client, (key, value)| client.set(&key, &value)))
                .map_err(|error| Error::setting(SERVERS, error))?;
        let topic = config.optional("signal.kafka.topic").map_or_else(
            || format!("{}-signal", config.string("topic.prefix")),
            str::to_owned,
        );

        consumer
            .assign(&[(
                TopicPartition::new(topic, 0),
                next.map_or(Offset::Beginning, Offset::At),
            )])
            .map_err(Error::failed)?;
        Ok(Some(Self(consumer)))
    }

    /// Returns the new Debezium signals (commands such as a snapshot request) for this connector,
    /// without waiting. Each comes with its offset in the signal topic, and is `None` if malformed.
    pub(super) fn poll(&mut self, settings: &Settings) -> Vec<(i64, Option<Signal>)> {
        let Ok(polled) =
            links::wait(async { tokio::time::timeout(Duration::ZERO, self.0.poll()).await })
        else {
            return Vec::new();
        };
        settings.context.warn(
            SERVERS,
            polled
                .as_ref()
                .err()
                .map(|error| format!("The topic of signals cannot be read: {error}")),
        );

        let own = polled.into_iter().flatten().filter(|record| {
            record.key.as_deref() == Some(settings.config.string("topic.prefix").as_bytes())
        });
        own.map(|record| {
            (
                record.offset,
                serde_json::from_slice(&record.value.unwrap_or_default()).ok(),
            )
        })
        .collect()
    }
}
