//! Everything that one statement may use: the cluster as its caller, and the catalogue as of now.

use std::sync::{Arc, OnceLock};

use axum::http::{HeaderMap, header};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use ottla_http::{Caller, Operation};
use ottla_kafka::admin::TopicDescription;
use ottla_kafka::{Admin, Config, ErrorCode, Producer};
use ottla_link::process;
use ottla_sql::catalog::{Catalog, Settings};
use ottla_sql::format::Registry;
use ottla_sql::run::{Environment, Incident};

use crate::error::{Code, Result};
use crate::server::Server;
use crate::session::Session;

#[derive(Clone)]
pub(crate) struct Context {
    pub(crate) clients: Arc<Clients>,
    pub(crate) registry: Option<Arc<dyn Registry>>,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) memory_bytes_max: usize,
    /// `ottla sql` has none.
    pub(crate) access: Option<Access>,
}

/// A caller at a server.
#[derive(Clone)]
pub(crate) struct Access {
    pub(crate) server: Arc<Server>,
    pub(crate) caller: Caller,
    /// They make Connect and the other servers treat a request as the caller's.
    pub(crate) headers: HeaderMap,
}

/// The clients of one Kafka user, each made at its first use.
#[derive(Debug)]
pub(crate) struct Clients {
    pub(crate) config: Config,
    admin: OnceLock<Result<Admin>>,
    producer: OnceLock<Result<Producer>>,
}

impl Access {
    /// The caller's name, if it has logged in by a password.
    pub(crate) fn user(&self) -> Option<String> {
        let (_, encoded) = self.headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
        let login = String::from_utf8(BASE64_STANDARD.decode(encoded).ok()?).ok()?;
        login.split_once(':').map(|(name, _)| name.to_owned())
    }
}

impl Clients {
    pub(crate) fn new(config: Config) -> Arc<Self> {
        Arc::new(Self { config, admin: OnceLock::new(), producer: OnceLock::new() })
    }

    pub(crate) fn admin(&self) -> Result<Admin> {
        self.admin.get_or_init(|| Ok(Admin::new(&self.config)?)).clone()
    }

    pub(crate) fn producer(&self) -> Result<Producer> {
        self.producer.get_or_init(|| Ok(Producer::new(&self.config)?)).clone()
    }

    /// `None` if there is no such topic.
    pub(crate) async fn topic(&self, name: &str) -> Result<Option<TopicDescription>> {
        use ErrorCode::{InvalidTopicException, UnknownTopicOrPartition};
        match self.admin()?.describe_topic(name).await {
            Err(error) if matches!(error.code(), Some(UnknownTopicOrPartition | InvalidTopicException)) => {
                Ok(None)
            }
            described => Ok(Some(described?)),
        }
    }
}

impl Context {
    /// For a statement that only a server can carry out.
    pub(crate) fn access(&self) -> Result<&Access> {
        let sentence = "This statement needs a server: start one by ksql-server-start, and give it to ksql.";
        self.access.as_ref().ok_or_else(|| Code::BadStatement.because(sentence))
    }

    pub(crate) fn server(&self) -> Option<&Arc<Server>> {
        self.access.as_ref().map(|access| &access.server)
    }

    /// Without a server the brokers alone judge.
    pub(crate) async fn need_on_cluster(&self, operation: Operation) -> Result {
        let Some(access) = &self.access else { return Ok(()) };
        Ok(access.caller.need_on_cluster(operation).await?)
    }

    pub(crate) async fn need_on_topic(&self, operation: Operation, topic: &str) -> Result {
        let Some(access) = &self.access else { return Ok(()) };
        Ok(access.caller.need_on_topic(operation, topic).await?)
    }

    /// The session's properties on top of the server's.
    pub(crate) fn settings(&self, session: &Session) -> Result<Settings> {
        let mut settings = self.server().map(|server| server.config.defaults.clone()).unwrap_or_default();
        session.settings.iter().try_for_each(|(key, value)| settings.set(key, value))?;
        Ok(settings)
    }

    pub(crate) fn environment(&self, log: impl Fn(Incident) + Send + Sync + 'static) -> Environment {
        environment(self.registry.clone(), log)
    }
}

pub(crate) fn environment(
    registry: Option<Arc<dyn Registry>>,
    log: impl Fn(Incident) + Send + Sync + 'static,
) -> Environment {
    Environment { registry, now_ms: Arc::new(process::now_ms), seed: seed(), log: Arc::new(log) }
}

/// Not for secrets.
pub(crate) fn seed() -> u64 {
    std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), ())
}
