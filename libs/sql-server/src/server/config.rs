//! The keys of a server's file, which are ksqlDB's.

use std::ops::RangeInclusive;
use std::sync::Arc;

use ottla_auth::Keys;
use ottla_link::command::Settings;
use ottla_sql::catalog;
use ottla_sql::format::Registry;

use crate::endpoint::Endpoint;
use crate::{postgres, registry};
use ottla_sql::topics::SERVICE_ID_DEFAULT;

const SERVICE_ID: &str = "ksql.service.id";
const ADVERTISED: &str = "ksql.advertised.listener";
const CONNECT_URL: &str = "ksql.connect.url";
const REPLICAS: &str = "ksql.internal.topic.replicas";
const THREADS: &str = "ottla.sql.threads";
const MEMORY: &str = "ottla.sql.query.memory.bytes";
const PERSISTENT_MAX: &str = "ksql.query.persistent.active.limit";
pub(crate) const PUSH_MAX: &str = "ksql.max.push.queries";
pub(crate) const BOUNDED_MAX: &str = "ksql.query.pull.max.concurrent.requests";
const STANDBYS: &str = "ksql.streams.num.standby.replicas";
const LOG: &str = "ksql.logging.processing.";

/// Beside those of the HTTP server, of clients and of sessions. A dot at the end is a prefix.
const KEYS: &[&str] = &[
    SERVICE_ID,
    ADVERTISED,
    CONNECT_URL,
    REPLICAS,
    THREADS,
    MEMORY,
    PERSISTENT_MAX,
    PUSH_MAX,
    BOUNDED_MAX,
    LOG,
    postgres::KEYS,
    "bootstrap.servers",
    "ksql.streams.",
    "ksql.schema.registry.",
    "ksql.connect.ssl.",
    // They tune or allow something that Ottla always does, and ksqlDB's sample files have them.
    "host.name",
    "ksql.heartbeat.enable",
    "ksql.lag.reporting.enable",
    "ksql.idle.connection.timeout.seconds",
];

/// Keys that would be dangerous to ignore, with advice.
const NOT_BUILT: &[(&str, &str)] = &[
    ("ksql.queries.file", "a server without REST is not built: give the file to ksql --file"),
    ("ksql.extension.dir", "functions in Java are not built"),
    (
        "ksql.connect.worker.config",
        "a server has no Connect inside: run connect-distributed, and set ksql.connect.url",
    ),
    ("ksql.connect.basic.auth.credentials.file", "Connect gets the login of a statement's caller"),
    ("ksql.internal.listener", "servers reach each other at ksql.advertised.listener"),
    ("authentication.method", "callers log in as users of the Kafka cluster, if that has logins"),
    ("ksql.authentication.plugin.class", "callers log in as users of the Kafka cluster, if that has logins"),
    ("ksql.security.extension.class", "the ACLs of the Kafka cluster give callers their rights"),
];

pub(crate) struct ServerConfig {
    pub(crate) keys: Keys,
    /// The keys of the server's own clients.
    pub(crate) kafka: Keys,
    pub(crate) service_id: String,
    /// The properties of a new session.
    pub(crate) defaults: catalog::Settings,
    /// For `SHOW PROPERTIES`: no secret is among them.
    pub(crate) shown: Vec<(String, String)>,
    pub(crate) registry: Option<Arc<dyn Registry>>,
    pub(crate) connect: Endpoint,
    pub(crate) replicas: Option<i16>,
    pub(crate) threads: usize,
    pub(crate) memory_bytes_max: usize,
    pub(crate) persistent_queries_max: usize,
    pub(crate) push_queries_max: usize,
    pub(crate) bounded_queries_max: usize,
    pub(crate) log: LogConfig,
}

#[derive(Clone, Debug)]
pub(crate) struct LogConfig {
    pub(crate) topic: String,
    pub(crate) partitions: i32,
    pub(crate) replicas: i16,
    /// `None`: the topic is created for the first error.
    pub(crate) creates_topic: Option<bool>,
    /// The stream that is created over it.
    pub(crate) stream: Option<String>,
    pub(crate) includes_rows: bool,
}

impl ServerConfig {
    pub(crate) fn read(settings: &Settings) -> Result<Self, String> {
        let keys = &settings.keys;
        if let Some((key, advice)) =
            NOT_BUILT.iter().find(|(key, _)| keys.get(key).is_some_and(|it| it != "NONE"))
        {
            return Err(keys.blame(key, advice));
        }
        let of_clients = keys.iter().map(|(key, _)| key).filter(|key| ottla_kafka::Config::reads(key));
        let known = [KEYS, ottla_http::Server::KEYS].concat().into_iter().chain(of_clients);
        settings
            .check_keys(&known.chain(catalog::Settings::keys().map(|key| key as &str)).collect::<Vec<_>>())?;

        let mut defaults = catalog::Settings::default();
        for (key, value) in keys.iter().filter(|(key, _)| catalog::Settings::is_known(key)) {
            defaults.set(key, value).map_err(|error| keys.blame(key, error))?;
        }
        if keys.get(STANDBYS).is_some_and(|count| count != "0") {
            let advice = "it has no effect: set group.streams.num.standby.replicas at the brokers";
            tracing::warn!("{}", keys.blame(STANDBYS, advice));
        }
        let mut kafka = keys.without(STANDBYS).within("ksql.streams");
        kafka.set_default("bootstrap.servers", "localhost:9092");
        let service_id = keys.get(SERVICE_ID).unwrap_or(SERVICE_ID_DEFAULT).to_owned();
        if service_id.len() > 64
            || !service_id.bytes().all(|it| it.is_ascii_alphanumeric() || b"._-".contains(&it))
        {
            return Err(keys.blame(SERVICE_ID, "it has up to 64 ASCII letters, digits, '.', '_' and '-'"));
        }
        let connect = Endpoint::new(
            keys.get(CONNECT_URL).unwrap_or("http://localhost:8083"),
            &keys.below("ksql.connect."),
        );
        let connect = connect.map_err(|sentence| keys.blame(CONNECT_URL, sentence))?;
        let shown = [
            (SERVICE_ID, service_id.as_str()),
            (CONNECT_URL, &connect.url),
            ("ksql.streams.bootstrap.servers", kafka.get("bootstrap.servers").unwrap_or_default()),
        ];
        let count = |key, default| number(keys, key, default, 1..=1 << 20).map(|count| count as usize);
        let cores = std::thread::available_parallelism().map_or(1, |cores| cores.get() as i64);
        Ok(Self {
            shown: shown.map(|(key, value)| (key.to_owned(), value.to_owned())).into(),
            registry: registry::open(&keys.below("ksql."))?,
            replicas: Some(number(keys, REPLICAS, 0, 0..=i16::MAX.into())? as i16).filter(|count| *count > 0),
            threads: number(keys, THREADS, cores, 1..=1_024)? as usize,
            memory_bytes_max: number(keys, MEMORY, crate::query::MEMORY_BYTES_DEFAULT as i64, 1..=i64::MAX)?
                as usize,
            persistent_queries_max: count(PERSISTENT_MAX, 1_000)?,
            push_queries_max: count(PUSH_MAX, 100)?,
            bounded_queries_max: count(BOUNDED_MAX, 16)?,
            log: LogConfig::read(&keys.below(LOG), &service_id)?,
            keys: keys.clone(),
            kafka,
            service_id,
            defaults,
            connect,
        })
    }

    /// The address for the other servers, given that of the first listener; and its `host:port`.
    pub(super) fn advertised(&self, listener: &str) -> Result<(Endpoint, String), String> {
        let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
        let own =
            listener.replace("//0.0.0.0:", &format!("//{host}:")).replace("//[::]:", &format!("//{host}:"));
        let endpoint =
            Endpoint::new(self.keys.get(ADVERTISED).unwrap_or(&own), &self.keys.within("listeners.https"));
        let endpoint = endpoint.map_err(|sentence| self.keys.blame(ADVERTISED, sentence))?;
        let authority = endpoint.url.split_once("://").map_or("", |(_, authority)| authority).to_owned();
        match authority.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok()) {
            true => Ok((endpoint, authority)),
            false => Err(self.keys.blame(ADVERTISED, "it has to end with a port")),
        }
    }
}

impl LogConfig {
    fn read(keys: &Keys, service_id: &str) -> Result<Self, String> {
        const CREATES_TOPIC: &str = "topic.auto.create";
        let stream = keys.get("stream.name").unwrap_or("KSQL_PROCESSING_LOG").to_owned();
        Ok(Self {
            topic: keys
                .get("topic.name")
                .map_or_else(|| format!("{service_id}ksql_processing_log"), str::to_owned),
            partitions: number(keys, "topic.partitions", 1, 1..=i32::MAX.into())? as i32,
            replicas: number(keys, "topic.replication.factor", -1, -1..=i16::MAX.into())? as i16,
            creates_topic: keys.get(CREATES_TOPIC).map(|_| keys.flag(CREATES_TOPIC, true)).transpose()?,
            stream: keys.flag("stream.auto.create", false)?.then_some(stream),
            includes_rows: keys.flag("rows.include", false)?,
        })
    }
}

fn number(keys: &Keys, key: &str, default: i64, bounds: RangeInclusive<i64>) -> Result<i64, String> {
    let number = Some(keys.number(key, default)?).filter(|number| bounds.contains(number));
    number.ok_or_else(|| keys.blame(key, format!("it has to be from {} to {}", bounds.start(), bounds.end())))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(overrides: &[&str]) -> Result<ServerConfig, String> {
        let arguments: Vec<_> = overrides.iter().map(|setting| format!("--override={setting}")).collect();
        ServerConfig::read(&Settings::read(&arguments, 1)?)
    }

    #[test]
    fn a_wrong_or_missing_feature_is_refused_by_its_key() {
        for setting in [
            "authentication.method=BASIC",
            "ksql.service.id=a/b",
            "ksql.max.push.queries=0",
            "ksql.connect.url=localhost",
            "ksql.streams.processing.guarantee=twice",
        ] {
            let key = setting.split('=').next().unwrap();
            assert!(read(&[setting]).err().unwrap().contains(key), "{setting}");
        }
    }

    #[test]
    fn a_listener_on_all_interfaces_is_advertised_by_the_name_of_the_machine() {
        let (_, authority) = read(&[]).unwrap().advertised("http://0.0.0.0:8088").unwrap();
        assert!(authority.ends_with(":8088") && !authority.starts_with("0.0.0.0"), "{authority}");
        let named = read(&["ksql.advertised.listener=http://sql-1:80/"]).unwrap();
        assert_eq!(named.advertised("http://0.0.0.0:8088").unwrap().1, "sql-1:80");
    }
}
