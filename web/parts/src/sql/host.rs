//! [`Snapshot`]: the cluster as the executor of statements sees it in a tab.
//!
//! A world is copied at each checkpoint, and a future cannot be. So a statement is polled once. If
//! it lacks a topic's records, it is dropped, and runs again when they have been read.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{self, Poll, Waker};

use ottla_base::tree::IntoTree as _;
use ottla_client::ConsumerRecord;
use ottla_sql::catalog::{Catalog, PersistentQuery};
use ottla_sql::command::TopicFacts;
use ottla_sql::executor::{Executor, Host, Status, Topics};
use ottla_sql::run::Environment;
use ottla_sql::topics::SERVICE_ID_DEFAULT;
use ottla_sql::{Error, Notice, Result};

use super::PORT;
use super::scan::Scan;
use super::server::SimulatedEnvironment;
use super::statement::Context;

/// The cluster as the SQL executor sees it in the playground: the metadata that the SQL prompt has
/// fetched, and the records scanned so far.
pub(super) struct Snapshot<'a> {
    pub(super) cx: &'a Context,
    scan: &'a Scan,
    seed: u64,
    lacking: Cell<Vec<String>>,
}

impl Snapshot<'_> {
    /// Tries to run the SQL operation `work` without waiting, using only the records that `scan`
    /// has read. Returns `Ok(Ok(result))` if it finishes. If it needs more records, returns
    /// `Ok(Err(topics))` with the topics to scan before the next attempt.
    pub(super) fn attempt<T>(
        cx: &mut Context,
        scan: &Scan,
        work: impl AsyncFnOnce(&Snapshot<'_>, Executor<'_, Snapshot<'_>>) -> Result<T>,
    ) -> Result<Result<T, Vec<String>>> {
        let host = Snapshot {
            seed: cx.rng.next_u64(),
            cx,
            scan,
            lacking: Cell::default(),
        };
        let work = std::pin::pin!(work(&host, Executor::new(&host, &host.cx.session)?));
        match work.poll(&mut task::Context::from_waker(Waker::noop())) {
            Poll::Ready(result) => result.map(Ok),
            Poll::Pending => Ok(Err([scan.topics.clone(), host.lacking.take()].concat())),
        }
    }

    /// Suspends the statement unless the records of all `topics` are already loaded. A suspended
    /// statement never resumes: the caller loads the topics recorded as missing, and runs the
    /// statement afresh.
    pub(super) async fn require_scanned(&self, topics: impl IntoIterator<Item = &str>) {
        let lacking: Vec<_> = topics
            .into_iter()
            .map(String::from)
            .filter(|topic| !self.scan.topics.contains(topic))
            .collect();
        if !lacking.is_empty() {
            self.lacking.set(lacking);
            std::future::pending::<()>().await;
        }
    }
}

impl Host for Snapshot<'_> {
    type Error = Error;

    fn catalog(&self) -> &Arc<Catalog> {
        &self.cx.catalog
    }

    fn environment(&self) -> Environment {
        SimulatedEnvironment::environment(self.cx.now.wall, self.seed).1
    }

    fn status(&self, query: &PersistentQuery) -> Option<Status> {
        let failure = self.cx.server.as_ref()?.failures.get(&query.id);
        Some(Status {
            server: format!("localhost:{PORT}"),
            group: query.application_id(SERVICE_ID_DEFAULT),
            has_failed: failure.is_some(),
            errors: Vec::from_iter(failure.map(|message| (self.cx.now.wall, message.clone()))),
        })
    }

    fn notices(&self, query: &PersistentQuery) -> Vec<Notice> {
        let waits = self
            .cx
            .server
            .iter()
            .flat_map(|server| &server.waits)
            .filter(|(id, _)| *id == query.id);
        waits
            .map(|(_, wait)| Notice::of(wait.clone(), &self.cx.catalog, SERVICE_ID_DEFAULT))
            .chain(query.is_building().then_some(Notice::Builds(None)))
            .collect()
    }

    async fn topics(&self) -> Result<Topics> {
        let topics = self.cx.admin.cluster().topics.iter();
        Ok(topics
            .map(|(name, topic)| {
                (
                    name.to_string(),
                    topic
                        .partitions
                        .values()
                        .map(|partition| partition.replicas.len())
                        .collect(),
                )
            })
            .into_map())
    }

    async fn sample(&self, topic: &str) -> Result<Vec<ConsumerRecord>> {
        self.require_scanned([topic]).await;
        Ok(self.scan.records_of(topic).cloned().collect())
    }

    async fn facts(&self, topic: &str) -> Result<Option<TopicFacts>> {
        let replicas = self.topics().await?.remove(topic).unwrap_or_default();
        Ok(replicas.first().map(|first| TopicFacts {
            partitions: replicas.len() as i32,
            replicas: *first as i16,
            retention_ms: None,
            message_bytes_max: None,
            ..TopicFacts::default()
        }))
    }

    async fn consumers(&self) -> Result<BTreeMap<String, (usize, usize)>> {
        Err(Error::invalid(
            "The tab has no SHOW TOPICS EXTENDED: use kafka-consumer-groups.sh.",
        ))
    }
}
