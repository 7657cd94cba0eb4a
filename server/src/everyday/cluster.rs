//! The cluster that a short command works on: its address, its login, and its registry and Connect.

use clap::Args;
use ottla_auth::{Keys, jaas};
use ottla_kafka::admin::TopicDescription;
use ottla_kafka::{Admin, Config, ErrorCode};
use ottla_link::links::wait;
use ottla_service::command::read_keys;
use ottla_service::login::{LoginOptions, kafka_authorization};

use super::{Result, message, missing};
use crate::rest::RestClient;
use crate::{default_cluster, outages};

const BOOTSTRAP: &str = "bootstrap.servers";

/// The options that choose the cluster.
#[derive(Args, Debug)]
pub(super) struct ClusterOptions {
    #[arg(short, long, global = true, value_name = "HOST:PORT")]
    bootstrap_server: Option<String>,
    #[arg(long, global = true, value_name = "FILE")]
    command_config: Option<String>,
}

/// The client properties of one cluster.
pub(super) struct Cluster {
    pub keys: Keys,
    /// The file that the keys are from.
    file: Option<String>,
    /// Whether the user has named that file in this command, and not by `OTTLA_CONFIG`.
    is_own_file: bool,
}

/// An HTTP service of a cluster.
pub(super) struct Service {
    pub name: &'static str,
    /// The client property with its URL.
    pub key: &'static str,
    /// Its URL under `ottla up`.
    pub(crate) local_url: &'static str,
}

/// The place of a [`Service`], and the properties for its TLS and login.
pub(super) struct Endpoint {
    pub url: String,
    pub keys: Keys,
    /// Whether nobody has named the URL, so that no such service may be there.
    #[cfg_attr(
        not(feature = "registry"),
        expect(dead_code, reason = "only a registry is optional")
    )]
    pub(crate) is_guessed: bool,
}

impl ClusterOptions {
    /// Reads the cluster's properties. The address is `-b`, else that of the command's own file,
    /// else that of `OTTLA_CONFIG`, else localhost. The login of `OTTLA_CONFIG` goes only with its
    /// address.
    pub(super) fn read(&self) -> Result<Cluster> {
        let own_file = self.command_config.as_deref();
        let default_file = match self.bootstrap_server {
            Some(_) => None,
            None => default_cluster::path(own_file),
        };
        let read_default =
            |path: &str| read_keys(path).map_err(|error| format!("OTTLA_CONFIG={error}"));
        let mut keys = match (own_file, &default_file) {
            (Some(path), _) => read_keys(path)?,
            (None, Some(path)) => read_default(path)?,
            (None, None) => Keys::default(),
        };

        if let Some(address) = &self.bootstrap_server {
            keys.set(
                BOOTSTRAP,
                &default_cluster::with_host_and_port(address),
                "-b",
            );
        } else if let Some(path) = default_file
            .as_deref()
            .filter(|path| own_file.is_some_and(|own| own != *path))
        {
            let defaults = read_default(path)?;
            let addresses = defaults.iter().filter(|(key, _)| {
                default_cluster::is_address(key) || *key == "schema.registry.url"
            });
            for (key, address) in addresses {
                keys.set_default(key, address);
            }
        } else if default_file.is_none() {
            keys.set_default(BOOTSTRAP, default_cluster::LOCAL_BROKER);
        }

        let file = default_file.or_else(|| self.command_config.clone());
        Ok(Cluster {
            keys,
            file,
            is_own_file: own_file.is_some(),
        })
    }
}

impl Cluster {
    /// Takes the properties that another command has read.
    #[cfg(all(feature = "import", feature = "registry"))]
    pub(super) fn of(keys: &Keys) -> Self {
        Self {
            keys: keys.clone(),
            file: None,
            is_own_file: true,
        }
    }

    /// Returns the settings of a Kafka client. It belongs to no group and no transaction, even if
    /// the file is an application's.
    pub(super) fn config(&self) -> Result<Config> {
        if self.keys.get(BOOTSTRAP).is_none() {
            return Err(self.lacks(BOOTSTRAP, "-b HOST:PORT"));
        }
        if self.keys.get("sasl.username").is_some() && self.keys.get(jaas::KEY).is_none() {
            let advice = "this is a key of librdkafka. Use those of Kafka's tools: sasl.mechanism and sasl.jaas.config";
            return Err(self.keys.blame("sasl.username", advice));
        }

        let of_application = [
            "group.id",
            "group.instance.id",
            "enable.auto.commit",
            "transactional.id",
        ];
        let mut keys = of_application
            .iter()
            .fold(self.keys.clone(), |keys, key| keys.without(key));
        keys.set_default("client.id", "ottla");
        keys.set_default("default.api.timeout.ms", "30000");

        // An outage is measured up to its last failure.
        keys.set_default("retry.backoff.max.ms", "250");
        Ok(Config::from_keys(&keys))
    }

    /// Runs `work` with an admin client, and fails once a broker that it needs has been unreachable
    /// for four seconds.
    pub(super) fn with_admin<T>(
        &self,
        work: impl AsyncFnOnce(&mut Admin) -> Result<T>,
    ) -> Result<T> {
        outages::warn_in_background();
        let mut admin = Admin::new(&self.config()?).map_err(message)?;
        wait(while_reachable(work(&mut admin)))
    }

    /// Finds a service: at `url`, else where the properties say, else beside a broker on localhost.
    /// Returns `None` if the cluster is elsewhere and names none.
    pub(super) fn endpoint(&self, service: &Service, url: Option<&str>) -> Option<Endpoint> {
        let named = self.keys.get(service.key);
        let is_local = default_cluster::is_local(&self.keys);
        let chosen = url.or(named).or(is_local.then_some(service.local_url))?;
        let is_guessed = url.or(named).is_none();
        let keys = if is_guessed {
            let logins = self
                .keys
                .iter()
                .map(|(key, _)| key)
                .filter(|key| is_of_http_login(key));
            logins.fold(self.keys.clone(), |keys, key| keys.without(key))
        } else if url.is_none() || url == named || self.is_own_file {
            self.keys.clone()
        } else {
            Keys::default()
        };

        Some(Endpoint {
            url: chosen.to_owned(),
            keys,
            is_guessed,
        })
    }

    /// Finds the service that a command is about, or says how to name it.
    pub(super) fn required_endpoint(
        &self,
        service: &Service,
        url: Option<&str>,
    ) -> Result<Endpoint> {
        self.endpoint(service, url).ok_or_else(|| match self.file {
            Some(_) => self.lacks(service.key, "--url URL"),
            None => format!(
                "-b names only the brokers: give the address of {} with --url URL",
                service.name
            ),
        })
    }

    fn lacks(&self, key: &str, option: &str) -> String {
        format!(
            "{} has no {key}: add it, or give {option}",
            self.file.as_deref().unwrap_or_default()
        )
    }
}

impl Endpoint {
    /// Creates a client of the service with the login that it asks for at `path`, and returns that
    /// path's JSON too.
    pub(super) fn open(&self, path: &str) -> Result<(RestClient, serde_json::Value)> {
        let login = LoginOptions::default().authorization(&self.keys)?;
        let mut client = RestClient::new(&self.url, "", &self.keys, login)?;
        let response = client.open(path, self.kafka_login(), outages::PATIENCE)?;
        Ok((client, response))
    }

    /// Tells whether nobody has named the service, and nothing listens where it would be.
    #[cfg(feature = "registry")]
    pub(super) fn is_absent(&self) -> bool {
        let address = self.url.trim_start_matches("http://");
        self.is_guessed && std::net::TcpStream::connect(address).is_err()
    }

    /// Returns the user's Kafka login as an `Authorization` header, for a service that
    /// authenticates Kafka's users. Returns `None` if the service has a login of its own.
    pub(super) fn kafka_login(&self) -> Option<String> {
        if self.url.contains('@') || self.keys.iter().any(|(key, _)| is_of_http_login(key)) {
            return None;
        }
        kafka_authorization(&self.keys)
    }
}

/// Tells whether a key is such as `basic.auth.user.info` or `bearer.auth.token`.
fn is_of_http_login(key: &str) -> bool {
    key.contains("basic.auth.") || key.contains("bearer.auth.")
}

/// Awaits `work`, unless a broker that it needs stays unreachable.
pub(super) async fn while_reachable<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::select! {
        biased;
        outcome = work => outcome,
        error = outages::exhausted() => Err(error),
    }
}

/// Describes a topic. The error for one that does not exist suggests another name.
pub(super) async fn describe_topic(admin: &Admin, name: &str) -> Result<TopicDescription> {
    match admin.describe_topic(name).await {
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
            let topics = admin.list_topics().await.map_err(message)?;
            Err(missing(
                "topic",
                name,
                &Vec::from_iter(topics.into_iter().map(|topic| topic.name)),
            ))
        }
        described => described.map_err(message),
    }
}
