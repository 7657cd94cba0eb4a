//! Everything that one statement may use: the cluster as its caller, and the catalogue as of now.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::http::HeaderMap;
use ottla_http::{Caller, Operation};
use ottla_kafka::admin::{NewTopic, TopicDescription};
use ottla_kafka::{Admin, Config, ErrorCode, Producer};
use ottla_link::process;
use ottla_sql::catalog::{Catalog, Settings};
use ottla_sql::format::Registry;
use ottla_sql::run::{Environment, Incident};

use crate::error::{Code, Error, Result};
use crate::server::Server;
use crate::session::{Parsed, Session};

/// The looks at a new topic until the brokers show it, and the pause between them.
const NEW_TOPIC_LOOKS: (usize, Duration) = (200, Duration::from_millis(50));

#[derive(Clone)]
pub(crate) struct Context {
    pub(crate) clients: Arc<Clients>,
    pub(crate) registry: Option<Arc<dyn Registry>>,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) memory_bytes_max: usize,
    /// `ottla.sql.logical.types`
    pub(crate) has_logical_types: bool,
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

    /// Ends when the brokers show the topic, whoever has created it.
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

    /// True without logins, too.
    pub(crate) async fn is_administrator(&self) -> Result<bool> {
        let Some(access) = &self.access else { return Ok(true) };
        Ok(access.caller.is_administrator().await?)
    }

    /// The topics that the caller may describe. The brokers do not know its address.
    pub(crate) async fn topics(&self) -> Result<Vec<TopicDescription>> {
        let topics = self.clients.admin()?.list_topics().await?;
        let Some(Access { caller, .. }) = &self.access else { return Ok(topics) };
        let names: Vec<&str> = topics.iter().map(|topic| topic.name.as_str()).collect();
        let allowed = caller.topics_allowing(Operation::Describe, names.into_iter()).await?;
        Ok(topics.iter().filter(|topic| allowed.contains(topic.name.as_str())).cloned().collect())
    }

    /// The same context without the streams, tables and queries on other topics, so that no error
    /// names them.
    pub(crate) async fn without_hidden(&self) -> Result<Self> {
        if self.is_administrator().await? {
            return Ok(self.clone());
        }
        let topics = self.topics().await?;
        let catalog = self.catalog.only(|name| topics.iter().any(|topic| topic.name == name));
        Ok(Self { catalog: Arc::new(catalog), ..self.clone() })
    }

    /// Writes a statement to the audit log if `error` says that its caller lacks a permission.
    pub(crate) fn audit_refusal(&self, parsed: &Parsed, error: &Error) {
        if let (Some(access), Code::Forbidden) = (&self.access, error.code) {
            access.caller.audit_refusal(&parsed.summary(), &error.message);
        }
    }

    /// With the session's choices for undeclared topics.
    pub(crate) fn in_session(&self, session: &Session) -> Result<Self> {
        Ok(Self {
            has_logical_types: self.settings(session)?.get("ottla.sql.logical.types") != Some("false"),
            ..self.clone()
        })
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
