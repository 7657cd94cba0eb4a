//! The executor of statements, for the server, `ottla sql` and the playground.
//!
//! It asks its [`Host`] about the cluster, and changes nothing. The records to write and the topics
//! to create are its [`Outcome`], so a host that cannot wait may drop a statement and run it again.

#![allow(async_fn_in_trait, reason = "only our own crates are hosts")]

mod changes;
mod descriptions;
mod listings;
mod narrowing;
mod parameters;
mod session;
mod sources;
mod system;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;

use ottla_client::{ConsumerRecord, ProducerRecord};
use serde_json::Value as Json;

pub use self::changes::Change;
pub use self::session::{Body, Parsed, Session};
pub use self::sources::{Bounded, Found, Relation};
use crate::catalog::{Catalog, PersistentQuery, Settings};
use crate::command::{Contents, TopicFacts};
use crate::run::Environment;
use crate::syntax::{Show, Statement, Values};
use crate::topics::check_writable;
use crate::{Error, Result, entity};

/// The refusal of a statement by `ottla sql`.
pub const NEEDS_SERVER: &str =
    "This statement needs a server: start one by ksql-server-start, and give it to ksql.";

/// The replica count of each partition, by the topic's name.
pub type Topics = BTreeMap<String, Vec<usize>>;

/// The executor's access to the catalogue, topics and permissions, on behalf of one caller. The
/// default methods suit a cluster without authentication.
pub trait Host {
    type Error: From<Error> + Display;

    fn catalog(&self) -> &Arc<Catalog>;

    /// Returns the services that statements and queries use, such as the schema registry and the
    /// clock.
    fn environment(&self) -> Environment;

    /// Returns a persistent query's status, or `None` if there is no SQL server to run the query.
    fn status(&self, query: &PersistentQuery) -> Option<Status>;

    /// Returns what a persistent query is waiting for.
    fn notices(&self, _query: &PersistentQuery) -> Vec<crate::Notice> {
        Vec::new()
    }

    /// Returns the topics that the caller may describe.
    async fn topics(&self) -> Result<Topics, Self::Error>;

    /// Returns some of a topic's oldest records, followed by some of its newest.
    async fn sample(&self, topic: &str) -> Result<Vec<ConsumerRecord>, Self::Error>;

    /// Gives `visit` all records of a topic, or as many as can be read in a few seconds. The
    /// default suits a host whose samples are whole topics.
    async fn scan(
        &self,
        _topic: &str,
        _visit: impl FnMut(&[ConsumerRecord]) -> Result<()>,
    ) -> Result<(), Self::Error> {
        Ok(())
    }

    /// Tells what a topic holds. The default suits a host without captures and caches.
    async fn contents(&self, _topic: &str) -> Contents {
        Contents::Unknown
    }

    /// Looks up a topic's partition count, replication factor and retention. Returns `None` if the
    /// topic does not exist.
    async fn facts(&self, topic: &str) -> Result<Option<TopicFacts>, Self::Error>;

    /// Notes in `facts` whether the topic has lost records, and where it begins then. The default
    /// suits a host whose records do not expire.
    async fn history(&self, _topic: &str, _facts: &mut TopicFacts) -> Result<(), Self::Error> {
        Ok(())
    }

    /// Returns the number of consumers and the number of consumer groups for each topic.
    async fn consumers(&self) -> Result<BTreeMap<String, (usize, usize)>, Self::Error>;

    /// Returns a one-line summary for `DESCRIBE` of the records that a query has skipped, if there
    /// are any.
    fn skipped(&self, _: &PersistentQuery) -> Option<String> {
        None
    }

    /// Returns the offsets of a query's consumer group, as an entry of `queryOffsetSummaries` in
    /// `DESCRIBE … EXTENDED`.
    async fn offsets(&self, _: &PersistentQuery) -> Option<Json> {
        None
    }

    /// Returns the ids and texts of the push queries that run.
    fn push_queries(&self) -> Vec<(String, String)> {
        Vec::new()
    }

    /// Returns a new SQL session's default settings, and a list of extra names and values that
    /// appear only in `SHOW PROPERTIES`.
    fn properties(&self) -> (Settings, &[(String, String)]) {
        Default::default()
    }

    /// Runs `work`, which may block on a long computation or on the schema registry. The default
    /// calls it directly.
    fn compute<T>(&self, work: impl FnOnce() -> T) -> T {
        work()
    }

    /// Returns the catalogue after catching up with the other servers' commands.
    async fn latest_catalog(&self) -> Arc<Catalog> {
        Arc::clone(self.catalog())
    }

    /// Returns the catalogue without the entries whose topics the caller may not describe.
    async fn visible_catalog(&self) -> Result<Arc<Catalog>, Self::Error> {
        Ok(Arc::clone(self.catalog()))
    }

    /// Returns whether callers authenticate, so that listings must be filtered by their
    /// permissions.
    fn has_logins(&self) -> bool {
        false
    }

    /// Returns the name of the user who runs the statements, if it is known.
    fn user(&self) -> Option<String> {
        None
    }

    /// Fails unless the user who sent the statement has the given permission. The default
    /// implementation allows everything.
    async fn need(&self, _: Permission<'_>) -> Result<(), Self::Error> {
        Ok(())
    }
}

/// A permission that a statement needs on the cluster or on a named topic.
#[derive(Clone, Copy, Debug)]
pub enum Permission<'a> {
    DescribeCluster,
    Describe(&'a str),
    Read(&'a str),
    Write(&'a str),
}

/// The state and recent errors of a persistent query on one server.
#[derive(Clone, Debug, Default)]
pub struct Status {
    /// The server's `host:port`.
    pub server: String,
    pub group: String,
    pub has_failed: bool,
    /// The query's last errors with their times, the newest first.
    pub errors: Vec<(i64, String)>,
}

/// The result of executing a statement: a finished response, or the work that the caller must still
/// do.
#[derive(Debug)]
pub enum Outcome {
    /// A result in the form of ksqlDB's `/ksql`.
    Entity(Json),
    Insert(ProducerRecord),
    /// See [`Executor::decide`], or without a server [`Executor::declare`].
    Change,
    /// See [`Executor::bounded`], [`Executor::catalog_of`] and [`Executor::topic`].
    Rows,
    /// A statement that the host runs itself: one about connectors, or an `ASSERT` that waits.
    External,
}

/// An executor of one session's SQL statements, which reaches the cluster through the host `H`.
#[derive(Debug)]
pub struct Executor<'a, H> {
    host: &'a H,
    session: &'a Session,
    /// The session's properties on top of the host's.
    pub settings: Settings,
}

impl<'a, H: Host> Executor<'a, H> {
    /// Creates an executor of SQL statements, applying the session's settings over the host's.
    /// Fails if a session setting is invalid.
    pub fn new(host: &'a H, session: &'a Session) -> Result<Self> {
        let mut settings = host.properties().0;
        session
            .settings
            .iter()
            .try_for_each(|(key, value)| settings.set(key, value))?;
        Ok(Self {
            host,
            session,
            settings,
        })
    }

    /// Executes a statement such as `SHOW`, `DESCRIBE` or `EXPLAIN`. Queries, catalogue changes and
    /// connector statements are not run here: the outcome asks the caller to run them. Session
    /// statements such as `SET` must already have been handled by `Session::apply`.
    pub async fn execute(&self, parsed: &Parsed) -> Result<Outcome, H::Error> {
        use Statement::{
            AssertSchema, AssertTopic, CreateConnector, DescribeConnector, DropConnector,
        };

        let statement = match &parsed.body {
            Body::Explain(select) => {
                return self
                    .explain_bounded(select, &parsed.text)
                    .await
                    .map(Outcome::Entity);
            }
            Body::Other(statement) if !parsed.is_query() => statement,
            _ => return Ok(Outcome::Rows),
        };
        Ok(Outcome::Entity(match statement {
            _ if parsed.is_change() => return Ok(Outcome::Change),
            Statement::InsertValues(values) => {
                return self.insert(values).await.map(Outcome::Insert);
            }
            Statement::Show(Show::Connectors { .. } | Show::ConnectorPlugins)
            | CreateConnector { .. }
            | DescribeConnector(_)
            | DropConnector { .. }
            | AssertTopic { .. }
            | AssertSchema { .. } => return Ok(Outcome::External),
            Statement::Show(show) => self.show(*show).await?,
            Statement::Describe { name, extended } => self.describe(name, *extended).await?,
            Statement::DescribeAll { kind, extended } => {
                self.describe_all(*kind, *extended).await?
            }
            Statement::DescribeFunction(name) => entity::function(name)?,
            Statement::ExplainQuery(id) => self.explain_query(id).await?,
            Statement::Explain(statement) => self.explain(statement).await?,
            Statement::RunScript(_) => {
                return Err(
                    Error::invalid("RUN SCRIPT reads no file here: use ksql --file FILE.").into(),
                );
            }
            Statement::AlterSystem { .. } => return Err(Error::not_built("ALTER SYSTEM").into()),
            _ => {
                return Err(Error::invalid(
                    "This statement is for the scripts of ksql-test-runner.",
                )
                .into());
            }
        }))
    }

    /// Checks the permission for `INSERT INTO … VALUES`, and builds its record without producing
    /// it.
    async fn insert(&self, values: &Values) -> Result<ProducerRecord, H::Error> {
        // Making the record may register a schema.
        let catalog = match self.host.catalog().source(&values.target.text) {
            Some(target) => {
                check_writable(&target.topic)?;
                self.host.need(Permission::Write(&target.topic)).await?;
                Arc::clone(self.host.catalog())
            }
            None => self.host.visible_catalog().await?,
        };
        Ok(self
            .host
            .compute(|| catalog.insert(values, &self.host.environment()))?)
    }
}
