//! Everything that one statement may use: the cluster as its caller, and the catalogue as of now.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::http::HeaderMap;
use ottla_client::Destination;
use ottla_client::topic_creation::create_topic_request;
use ottla_http::{Caller, Operation};
use ottla_kafka::admin::{NewTopic, TopicDescription};
use ottla_kafka::{Admin, Config, ErrorCode, Producer};
use ottla_sql::catalog::Catalog;
use ottla_sql::executor::{NEEDS_SERVER, Parsed};
use ottla_sql::format::Registry;
use ottla_sql::run::{Environment, Incident};

use crate::error::{Code, Error, Result};
use crate::server::Server;

const VALIDATION_TIMEOUT_MS: i32 = 10_000;
/// How many times to poll for a new topic's metadata, and the pause between polls.
const NEW_TOPIC_LOOKS: (usize, Duration) = (200, Duration::from_millis(50));

/// The clients, catalogue and memory limit with which a statement runs.
#[derive(Clone)]
pub(crate) struct Context {
    pub(crate) clients: Arc<Clients>,
    pub(crate) registry: Option<Arc<dyn Registry>>,
    pub(crate) catalog: Arc<Catalog>,
    /// The `ksql.service.id` of the servers that run the catalogue's queries.
    pub(crate) service_id: String,
    pub(crate) memory_bytes_max: usize,

    /// The server and its caller, or `None` in `ottla sql`.
    pub(crate) access: Option<ServerAccess>,
}

/// A handle on the SQL server for one authenticated caller. It includes the HTTP headers that make
/// other services, such as Connect, treat a request as that caller's.
#[derive(Clone)]
pub(crate) struct ServerAccess {
    pub(crate) server: Arc<Server>,
    pub(crate) caller: Caller,
    /// The headers that make Connect and the other servers treat a request as the caller's.
    pub(crate) headers: HeaderMap,
}

/// The clients of one Kafka user, each made at its first use.
#[derive(Debug)]
pub(crate) struct Clients {
    pub(crate) config: Config,
    admin: OnceLock<Result<Admin>>,
    producer: OnceLock<Result<Producer>>,
}

impl Clients {
    /// Creates a holder for a Kafka admin client and producer. Each is created from `config` on
    /// first use.
    pub(crate) fn new(config: Config) -> Arc<Self> {
        Arc::new(Self {
            config,
            admin: OnceLock::new(),
            producer: OnceLock::new(),
        })
    }

    /// Returns a handle to the shared admin client, creating it on first use.
    pub(crate) fn admin(&self) -> Result<Admin> {
        self.admin
            .get_or_init(|| Ok(Admin::new(&self.config)?))
            .clone()
    }

    /// Returns a handle to the shared producer, creating it on first use.
    pub(crate) fn producer(&self) -> Result<Producer> {
        self.producer
            .get_or_init(|| Ok(Producer::new(&self.config)?))
            .clone()
    }

    /// Asks for the replication factor that a new topic of this name would get if it named none.
    pub(crate) async fn default_replicas(&self, name: &str) -> Option<i16> {
        let configs: [(&str, &str); 0] = [];
        let mut request = create_topic_request(name.into(), 1, -1, configs, VALIDATION_TIMEOUT_MS);
        request.validate_only = true;
        let mut admin = self.admin().ok()?;
        let response = admin.call(&Destination::Any, (5, 7), request).await.ok()?;
        Some(response.topics.first()?.replication_factor)
    }

    /// Creates a topic unless it exists. In either case it then waits a limited time for the topic
    /// to appear in the brokers' metadata.
    pub(crate) async fn create_topic(&self, name: &str, topic: &NewTopic) -> Result {
        match self.admin()?.create_topic_with(topic).await {
            Err(error) if error.code() != Some(ErrorCode::TopicAlreadyExists) => {
                let Error { code, message, .. } = error.into();
                return Err(code.because(format!("The topic {name} cannot be created: {message}")));
            }
            _ => {}
        }

        let (looks, pause) = NEW_TOPIC_LOOKS;
        for _ in 0..looks {
            if self.topic(name).await.is_ok_and(|topic| topic.is_some()) {
                break;
            }
            tokio::time::sleep(pause).await;
        }
        Ok(())
    }

    /// Describes a topic, or returns `None` if it does not exist.
    pub(crate) async fn topic(&self, name: &str) -> Result<Option<TopicDescription>> {
        use ErrorCode::{InvalidTopicException, UnknownTopicOrPartition};
        match self.admin()?.describe_topic(name).await {
            Err(error)
                if matches!(
                    error.code(),
                    Some(UnknownTopicOrPartition | InvalidTopicException)
                ) =>
            {
                Ok(None)
            }
            described => Ok(Some(described?)),
        }
    }
}

impl Context {
    /// Returns the SQL server and the caller's identity, for a statement that needs a server. Fails
    /// under the `ottla sql` command, which runs without one.
    pub(crate) fn require_server(&self) -> Result<&ServerAccess> {
        self.access
            .as_ref()
            .ok_or_else(|| Code::BadStatement.because(NEEDS_SERVER))
    }

    /// Returns the SQL server in which the statement runs, or `None` if it runs without one.
    pub(crate) fn server(&self) -> Option<&Arc<Server>> {
        self.access.as_ref().map(|access| &access.server)
    }

    /// Fails unless the SQL server's caller may perform `operation` on the cluster. Always succeeds
    /// when SQL runs locally without a server, which leaves permission checks to the brokers.
    pub(crate) async fn need_on_cluster(&self, operation: Operation) -> Result {
        let Some(access) = &self.access else {
            return Ok(());
        };
        Ok(access.caller.need_on_cluster(operation).await?)
    }

    /// Fails unless the caller has permission for `operation` on the topic. Nothing is checked when
    /// statements run locally, without a SQL server.
    pub(crate) async fn need_on_topic(&self, operation: Operation, topic: &str) -> Result {
        let Some(access) = &self.access else {
            return Ok(());
        };
        Ok(access.caller.need_on_topic(operation, topic).await?)
    }

    /// Tells whether the caller has Alter on the cluster. Without logins every caller has.
    pub(crate) async fn is_administrator(&self) -> Result<bool> {
        let Some(access) = &self.access else {
            return Ok(true);
        };
        Ok(access.caller.is_administrator().await?)
    }

    /// Writes a statement to the audit log if `error` says that its caller lacks a permission.
    pub(crate) fn audit_refusal(&self, parsed: &Parsed, error: &Error) {
        if let (Some(access), Code::Forbidden) = (&self.access, error.code) {
            access
                .caller
                .audit_refusal(&parsed.summary(), &error.message);
        }
    }
}

/// Builds the SQL engine's environment with the process's clock and a new seed.
pub(crate) fn environment(
    registry: Option<Arc<dyn Registry>>,
    log: impl Fn(Incident) + Send + Sync + 'static,
) -> Environment {
    Environment {
        registry,
        now_ms: Arc::new(ottla_process::now_ms),
        seed: seed(),
        log: Arc::new(log),
    }
}

/// Returns a random seed, which is not fit for secrets.
pub(crate) fn seed() -> u64 {
    std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), ())
}
