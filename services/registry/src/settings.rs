//! The registry's file, with the keys of Confluent's `schema-registry.properties`.

use ottla_auth::Keys;
use ottla_service::options;
use ottla_state_topic::Config;

use crate::error::MESSAGE_BYTES_MAX;
use crate::keys as key;
use crate::store::Defaults;

pub(crate) const HELP: &str = "\
ottla schema-registry-start [FILE] [--override KEY=VALUE]...

A schema registry with Confluent's REST API. It keeps its schemas in a topic.";

/// The lowest effective `kafkastore.timeout.ms`. Confluent's default of 500 ms is often copied into
/// files, and is shorter than a failover.
const TIMEOUT_MS_MIN: i64 = 5_000;

/// The schema registry's configuration: its HTTP listener, Kafka client, schemas topic and
/// defaults.
#[derive(Debug)]
pub(crate) struct Settings {
    /// The keys of the HTTP server.
    pub(crate) listener: Keys,
    /// The keys of the Kafka client, without their prefix.
    pub(crate) client: Keys,
    pub(crate) topic: Config,
    pub(crate) defaults: Defaults,
    pub(crate) host_name: Option<String>,
}

impl Settings {
    /// Reads and validates the schema registry's settings, as given by its command-line arguments.
    pub(crate) fn read(arguments: &[String]) -> Result<Self, String> {
        let given = options::settings(key::COMMAND, arguments, 1)?;
        key::TABLE.check(&given, |_| false)?;
        let mut keys = given.keys;
        if let Some(listener) = key::PORT
            .get(&keys)
            .map(|port| format!("http://0.0.0.0:{port}"))
        {
            keys.set_default(key::LISTENERS.name, &listener);
        }

        key::BOOTSTRAP_SERVERS.set_default(&mut keys);
        key::CLIENT_ID.set_default(&mut keys);
        let client = keys.below("kafkastore.");
        let host_name = key::HOST_NAME.get(&keys).map(str::to_owned);
        Ok(Self {
            topic: read_topic_config(&keys, &client)?,
            defaults: read_defaults(&keys)?,
            listener: keys,
            client,
            host_name,
        })
    }
}

/// Reads the settings of the topic that stores the schemas.
fn read_topic_config(keys: &Keys, client: &Keys) -> Result<Config, String> {
    let mut topic = Config::from_keys(
        client,
        key::TOPIC.get(keys),
        &[("cleanup.policy", "compact")],
    )?;
    topic.is_checked = !key::SKIP_VALIDATION.get(keys)?;
    topic.message_bytes_max = Some(MESSAGE_BYTES_MAX);
    topic.replication_factor = key::REPLICATION_FACTOR.get(keys)? as i16;
    topic.timeout_ms = key::TIMEOUT.get(keys)?.max(TIMEOUT_MS_MIN);
    Ok(topic)
}

/// Reads the registry-wide settings, such as the default compatibility level and whether modes may
/// be changed.
fn read_defaults(keys: &Keys) -> Result<Defaults, String> {
    let level = if key::LEVEL.is_set(keys) {
        key::LEVEL
    } else {
        key::OLD_LEVEL
    };
    Ok(Defaults {
        compatibility: level.get(keys, |level| level.parse().ok())?,
        is_mode_mutable: key::MODE_MUTABILITY.get(keys)?,
        validates_fields: key::VALIDATE_FIELDS.get(keys)?,
        group_id: key::GROUP_ID.get(keys).to_owned(),
    })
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
    fn a_file_of_confluents_registry_is_read() {
        let lines = "listeners=http://0.0.0.0:8081\r\nkafkastore.bootstrap.servers=PLAINTEXT://a:1,b:2\r\n\
            kafkastore.topic=other\r\ndebug=false\r\navro.compatibility.level=full\r\nschema.validate.fields=true";
        let settings = read(lines).unwrap();
        assert_eq!(
            (
                &*settings.topic.topic,
                settings.topic.session.bootstrap.len()
            ),
            ("other", 2)
        );
        assert_eq!(settings.defaults.compatibility.name(), "FULL");
        assert!(settings.defaults.validates_fields);
    }

    #[test]
    fn a_wrong_or_unbuilt_key_is_named_with_its_line() {
        let faults = [
            (
                "\nschema.compatibility.level=some",
                ":2: schema.compatibility.level: it is none, ",
            ),
            (
                "authentication.method=BASIC",
                ":1: authentication.method: callers log in",
            ),
            (
                "kafkastore.connection.url=zk:2181",
                ":1: kafkastore.connection.url: ZooKeeper",
            ),
            (
                "kafkastore.bootstrap.servers=nowhere",
                ":1: kafkastore.bootstrap.servers: ",
            ),
        ];
        for (lines, expected) in faults {
            let sentence = read(lines).unwrap_err();
            assert!(sentence.contains(expected), "{sentence}");
        }
    }
}
