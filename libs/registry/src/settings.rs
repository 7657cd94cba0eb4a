//! The registry's file, with the keys of Confluent's `schema-registry.properties`.

use ottla_auth::Keys;
use ottla_http::Server;
use ottla_link::command;
use ottla_state_topic::Config;

use crate::store::Defaults;

pub(crate) const HELP: &str = "\
ottla schema-registry-start [FILE] [--override KEY=VALUE]...

A schema registry with Confluent's REST API. Without a file it listens on
localhost:8081, and keeps its schemas in the topic _schemas of localhost:9092.

  listeners                            http://0.0.0.0:8081; https:// takes the keys ssl.*
  host.name                            a name by which clients call it
  kafkastore.bootstrap.servers         the brokers
  kafkastore.security.protocol         with kafkastore.ssl.* and kafkastore.sasl.*, as a client's
  kafkastore.topic                     _schemas
  kafkastore.topic.replication.factor  3, or as many as there are brokers
  kafkastore.timeout.ms                15000: how long a request waits for the brokers
  schema.compatibility.level           backward
  mode.mutability                      true";

const CLIENT: &str = "kafkastore.";
const LEVEL: &str = "schema.compatibility.level";
const OLD_LEVEL: &str = "avro.compatibility.level";
const REPLICATION_FACTOR: &str = "kafkastore.topic.replication.factor";
const TIMEOUT: &str = "kafkastore.timeout.ms";
/// Confluent's default of 500 ms is often copied into files, and is shorter than a failover.
const TIMEOUT_MS_MIN: i64 = 5_000;

const READ: [&str; 16] = [
    "host.name",
    "kafkastore.bootstrap.servers",
    "kafkastore.client.id",
    "kafkastore.request.timeout.ms",
    "kafkastore.sasl.",
    "kafkastore.security.protocol",
    "kafkastore.ssl.",
    "kafkastore.topic",
    "kafkastore.topic.skip.validation",
    "mode.mutability",
    "port",
    "schema.registry.group.id",
    LEVEL,
    OLD_LEVEL,
    REPLICATION_FACTOR,
    TIMEOUT,
];
/// Keys of leaders, caches and Jetty, which have nothing to act on here.
const WITHOUT_EFFECT: [&str; 15] = [
    "debug",
    "host.port",
    "inter.instance.",
    "kafkagroup.",
    "kafkastore.group.id",
    "kafkastore.init.timeout.ms",
    "kafkastore.write.max.retries",
    "leader.",
    "log4j.",
    "master.eligibility",
    "metadata.encoder.",
    "metric.reporters",
    "schema.cache.",
    "schema.registry.inter.instance.protocol",
    "thread.pool.",
];
/// A registry that passed over one of these would be more open than its file says, or elsewhere.
const REFUSED: [(&str, &str); 7] = [
    ("kafkastore.connection.url", "ZooKeeper is not asked: set kafkastore.bootstrap.servers"),
    ("authentication.method", "callers log in as users of the Kafka cluster, once kafkastore.* has a login"),
    ("resource.extension.class", "Java's extensions do not run here"),
    ("schema.registry.resource.extension.class", "Java's extensions do not run here"),
    ("schema.providers", "the formats are Avro, Protobuf and JSON Schema"),
    ("schema.validate.fields", "the check of reserved fields is not built"),
    ("access.control.allow.origin", "pages of other origins are not served"),
];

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
    pub(crate) fn read(arguments: &[String]) -> Result<Self, String> {
        let given = command::Settings::read(arguments, 1)?;
        refuse_unbuilt(&given.keys)?;
        given.check_keys(&[Server::KEYS, &READ, &WITHOUT_EFFECT, &REFUSED.map(|(key, _)| key)].concat())?;
        let mut keys = given.keys;
        if let Some(port) = keys.get("port").map(|port| format!("http://0.0.0.0:{port}")) {
            keys.set_default("listeners", &port);
        }
        let mut client = keys.below(CLIENT);
        client.set_default("bootstrap.servers", "localhost:9092");
        client.set_default("client.id", "ottla-schema-registry");
        let host_name = keys.get("host.name").map(str::to_owned);
        Ok(Self {
            topic: topic(&keys, &client)?,
            defaults: defaults(&keys)?,
            listener: keys,
            client,
            host_name,
        })
    }
}

fn refuse_unbuilt(keys: &Keys) -> Result<(), String> {
    for (key, reason) in REFUSED {
        let is_off = |value: &str| ["", "false", "none"].iter().any(|off| value.eq_ignore_ascii_case(off));
        // Old files name both.
        let is_replaced =
            key == "kafkastore.connection.url" && keys.get("kafkastore.bootstrap.servers").is_some();
        let has_logins = key == "authentication.method" && keys.get("kafkastore.sasl.jaas.config").is_some();
        if keys.get(key).is_some_and(|value| !is_off(value)) && !is_replaced && !has_logins {
            return Err(keys.blame(key, reason));
        }
    }
    Ok(())
}

fn topic(keys: &Keys, client: &Keys) -> Result<Config, String> {
    let name = keys.get("kafkastore.topic").unwrap_or("_schemas");
    let mut topic = Config::from_keys(client, name, &[("cleanup.policy", "compact")])?;
    topic.is_checked = !keys.flag("kafkastore.topic.skip.validation", false)?;
    let replicas = i16::try_from(keys.number(REPLICATION_FACTOR, 3)?).ok().filter(|replicas| *replicas > 0);
    topic.replication_factor = replicas.ok_or_else(|| keys.blame(REPLICATION_FACTOR, "it is at least 1"))?;
    topic.timeout_ms = keys.number(TIMEOUT, 15_000)?.max(TIMEOUT_MS_MIN);
    Ok(topic)
}

fn defaults(keys: &Keys) -> Result<Defaults, String> {
    let mut defaults =
        Defaults { is_mode_mutable: keys.flag("mode.mutability", true)?, ..Defaults::default() };
    if let Some((key, level)) = [LEVEL, OLD_LEVEL].into_iter().find_map(|key| Some((key, keys.get(key)?))) {
        let levels = "it is none, backward, forward or full; the last three also with _transitive";
        defaults.compatibility = level.parse().map_err(|_| keys.blame(key, levels))?;
    }
    if let Some(group_id) = keys.get("schema.registry.group.id") {
        group_id.clone_into(&mut defaults.group_id);
    }
    Ok(defaults)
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
            kafkastore.topic=other\r\ndebug=false\r\navro.compatibility.level=full\r\n";
        let settings = read(lines).unwrap();
        assert_eq!((&*settings.topic.topic, settings.topic.session.bootstrap.len()), ("other", 2));
        assert_eq!(settings.defaults.compatibility.name(), "FULL");
    }

    #[test]
    fn a_wrong_or_unbuilt_key_is_named_with_its_line() {
        let faults = [
            ("\nschema.compatibility.level=some", ":2: schema.compatibility.level: it is none, "),
            ("authentication.method=BASIC", ":1: authentication.method: callers log in"),
            ("kafkastore.connection.url=zk:2181", ":1: kafkastore.connection.url: ZooKeeper"),
            ("kafkastore.bootstrap.servers=nowhere", ":1: kafkastore.bootstrap.servers: "),
        ];
        for (lines, expected) in faults {
            let sentence = read(lines).unwrap_err();
            assert!(sentence.contains(expected), "{sentence}");
        }
    }
}
