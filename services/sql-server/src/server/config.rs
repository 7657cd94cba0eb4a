//! A server's checked settings.

use std::sync::Arc;
use std::time::Duration;

use ottla_auth::Keys;
use ottla_formats::registry::HttpRegistry;
use ottla_process::memory::available_bytes;
use ottla_service::command::Settings;
use ottla_service::common::BOOTSTRAP_SERVERS;
use ottla_sql::catalog;

use crate::endpoint::Endpoint;
use crate::keys::{self as key, STANDBYS, STANDBYS_ADVICE};
use crate::registry;

/// The SQL server's settings: how it reaches Kafka, the schema registry and Connect, and its limits
/// on queries and memory.
pub(crate) struct ServerConfig {
    pub(crate) keys: Keys,
    /// The keys of the server's own clients.
    pub(crate) kafka: Keys,
    pub(crate) service_id: String,
    /// The properties of a new session.
    pub(crate) defaults: catalog::Settings,
    /// The settings that `SHOW PROPERTIES` lists. None of them is a secret.
    pub(crate) shown: Vec<(String, String)>,
    pub(crate) registry: Option<Arc<HttpRegistry>>,
    pub(crate) connect: Endpoint,
    pub(crate) replicas: Option<i16>,
    pub(crate) threads: usize,
    pub(crate) memory_bytes_max: usize,
    pub(crate) pool_bytes: usize,
    pub(crate) timeout: Duration,
    pub(crate) persistent_queries_max: usize,
    pub(crate) push_queries_max: usize,
    pub(crate) bounded_queries_max: usize,
    pub(crate) log: LogConfig,
}

/// The settings of the processing log, the topic to which queries' record errors are written.
#[derive(Clone, Debug)]
pub(crate) struct LogConfig {
    pub(crate) topic: String,
    pub(crate) partitions: i32,
    pub(crate) replicas: i16,
    /// Whether the topic is created at the start. With `None` it is created at the first error.
    pub(crate) creates_topic: Option<bool>,
    /// The stream that is created over it.
    pub(crate) stream: Option<String>,
    pub(crate) includes_rows: bool,
}

impl ServerConfig {
    /// Builds and validates the SQL server's configuration from its settings.
    pub(crate) fn read(settings: &Settings) -> Result<Self, String> {
        let keys = &settings.keys;
        key::TABLE.check(settings, |key| {
            ottla_kafka::Config::reads(key) || catalog::Settings::is_inherited(key)
        })?;
        let mut defaults = catalog::Settings::default();
        for (key, value) in keys
            .iter()
            .filter(|(key, _)| catalog::Settings::is_inherited(key))
        {
            defaults
                .set(key, value)
                .map_err(|error| keys.blame(key, error))?;
        }

        if keys.get(STANDBYS).is_some_and(|count| count != "0") {
            tracing::warn!(
                "{}",
                keys.blame(STANDBYS, format!("it has no effect: {STANDBYS_ADVICE}"))
            );
        }

        let mut kafka = keys
            .without(STANDBYS)
            .within(key::STREAMS.name.trim_end_matches('.'));
        BOOTSTRAP_SERVERS.set_default(&mut kafka);
        let is_legal = |letter: u8| letter.is_ascii_alphanumeric() || b"._-".contains(&letter);
        let service_id = key::SERVICE_ID.get(keys, |id| {
            (id.len() <= 64 && id.bytes().all(is_legal)).then(|| id.to_owned())
        })?;
        let connect = Endpoint::new(key::CONNECT_URL.get(keys), &keys.below("ksql.connect."));
        let connect = connect.map_err(|sentence| key::CONNECT_URL.blame(keys, sentence))?;
        let shown = [
            (key::SERVICE_ID.name, service_id.as_str()),
            (key::CONNECT_URL.name, &connect.url),
            (
                "ksql.streams.bootstrap.servers",
                BOOTSTRAP_SERVERS.get(&kafka),
            ),
        ];

        let cores = std::thread::available_parallelism().map_or(1, |cores| cores.get());
        let memory_bytes_max = key::MEMORY
            .get(keys)?
            .map_or_else(|| available_bytes() / 4, |bytes| bytes as usize);
        Ok(Self {
            shown: shown
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .into(),
            registry: registry::open(&keys.below("ksql."))?,
            replicas: key::REPLICAS
                .get(keys)?
                .filter(|count| *count > 0)
                .map(|count| count as i16),
            threads: key::THREADS
                .get(keys)?
                .map_or(cores, |count| count as usize),
            memory_bytes_max,
            pool_bytes: key::POOL
                .get(keys)?
                .map_or(memory_bytes_max.saturating_mul(2), |bytes| bytes as usize),
            timeout: Duration::from_millis(key::TIMEOUT.get(keys)? as u64),
            persistent_queries_max: key::PERSISTENT_MAX.get(keys)? as usize,
            push_queries_max: key::PUSH_MAX.get(keys)? as usize,
            bounded_queries_max: key::BOUNDED_MAX.get(keys)? as usize,
            log: LogConfig::read(keys, &service_id)?,
            keys: keys.clone(),
            kafka,
            service_id,
            defaults,
            connect,
        })
    }

    /// Returns the endpoint at which other servers reach this one, and its `host:port`. Unless
    /// configured, it is derived from `listener`, the first listener's URL.
    pub(super) fn advertised(&self, listener: &str) -> Result<(Endpoint, String), String> {
        let host = rustix::system::uname()
            .nodename()
            .to_string_lossy()
            .into_owned();
        let own = listener
            .replace("//0.0.0.0:", &format!("//{host}:"))
            .replace("//[::]:", &format!("//{host}:"));
        let endpoint = Endpoint::new(
            key::ADVERTISED.get(&self.keys).unwrap_or(&own),
            &self.keys.within("listeners.https"),
        );
        let endpoint = endpoint.map_err(|sentence| key::ADVERTISED.blame(&self.keys, sentence))?;
        let authority = endpoint
            .url
            .split_once("://")
            .map_or("", |(_, authority)| authority)
            .to_owned();

        match authority
            .rsplit_once(':')
            .is_some_and(|(_, port)| port.parse::<u16>().is_ok())
        {
            true => Ok((endpoint, authority)),
            false => Err(key::ADVERTISED.blame(&self.keys, "it has to end with a port")),
        }
    }
}

impl LogConfig {
    /// Reads the settings of the SQL server's processing log, which reports records that queries
    /// could not process. `service_id` prefixes the default topic name.
    fn read(keys: &Keys, service_id: &str) -> Result<Self, String> {
        let usual_topic = format!("{service_id}ksql_processing_log");
        Ok(Self {
            topic: key::LOG_TOPIC.get(keys).map_or(usual_topic, str::to_owned),
            partitions: key::LOG_PARTITIONS.get(keys)? as i32,
            replicas: key::LOG_REPLICAS.get(keys)? as i16,
            creates_topic: key::LOG_CREATES_TOPIC.get(keys)?,
            stream: key::LOG_CREATES_STREAM
                .get(keys)?
                .then(|| key::LOG_STREAM.get(keys).to_owned()),
            includes_rows: key::LOG_INCLUDES_ROWS.get(keys)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(overrides: &[&str]) -> Result<ServerConfig, String> {
        let arguments: Vec<_> = overrides
            .iter()
            .map(|setting| format!("--override={setting}"))
            .collect();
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
        let (_, authority) = read(&[])
            .unwrap()
            .advertised("http://0.0.0.0:8088")
            .unwrap();
        assert!(
            authority.ends_with(":8088") && !authority.starts_with("0.0.0.0"),
            "{authority}"
        );

        let named = read(&["ksql.advertised.listener=http://sql-1:80/"]).unwrap();
        assert_eq!(
            named.advertised("http://0.0.0.0:8088").unwrap().1,
            "sql-1:80"
        );
    }
}
