//! The cluster as the executor of statements sees it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_base::tree::IntoTree as _;
use ottla_http::Operation;
use ottla_kafka::ConsumerRecord;
use ottla_kafka::admin::ConfigResource;
use ottla_sql::Notice;
use ottla_sql::catalog::{Catalog, PersistentQuery, Settings};
use ottla_sql::command::{Contents, TopicFacts};
use ottla_sql::executor::{Host, Permission, Status, Topics};
use ottla_sql::run::Environment;
use serde_json::{Value as Json, json};
use tokio::time::{Instant, timeout, timeout_at};

use crate::context::{Context, environment};
use crate::error::{Error, Result};
use crate::scan::{self, Scan, Spans};
use crate::server::processing_log::redact_values;

/// The records that are looked at, at each end of a topic.
const SAMPLE_RECORDS: i64 = 1_000;
const SAMPLE_BYTES_MAX: usize = 8 << 20;
/// A statement reads a topic for at most this long. Its query widens for the records after that.
const SCAN_PATIENCE: Duration = Duration::from_secs(10);

impl Host for Context {
    type Error = Error;

    fn catalog(&self) -> &Arc<Catalog> {
        &self.catalog
    }

    fn environment(&self) -> Environment {
        environment(self.registry.clone(), |_| {})
    }

    fn status(&self, query: &PersistentQuery) -> Option<Status> {
        let server = self.server()?;
        let mut errors = server.persistent.errors_of(&query.id);
        if self.has_logins() {
            for (_, message) in &mut errors {
                *message = redact_values(message);
            }
        }

        let group = query.application_id(&server.config.service_id);
        let has_failed = server.persistent.has_failed(&query.id);
        Some(Status {
            server: server.authority.clone(),
            group,
            has_failed,
            errors,
        })
    }

    fn notices(&self, query: &PersistentQuery) -> Vec<Notice> {
        let Some(server) = self.server() else {
            return Vec::new();
        };
        let waits = server
            .persistent
            .with_instance(&query.id, |instance| instance.streams.waits());
        let notice = |wait| match Notice::of(wait, &self.catalog, &server.config.service_id) {
            Notice::Waits(reason) if self.has_logins() => Notice::Waits(redact_values(&reason)),
            notice => notice,
        };
        let builds = query
            .is_building()
            .then(|| Notice::Builds(server.persistent.percent_of(&query.id)));
        waits
            .into_iter()
            .flatten()
            .map(notice)
            .chain(builds)
            .into_set()
            .into_iter()
            .collect()
    }

    async fn topics(&self) -> Result<Topics> {
        let listed = self.clients.admin()?.list_topics().await?;
        let mut topics: Topics = listed
            .iter()
            .map(|topic| {
                (
                    topic.name.clone(),
                    topic
                        .partitions
                        .iter()
                        .map(|partition| partition.replicas.len())
                        .collect(),
                )
            })
            .into_map();

        // The brokers do not know the caller's address.
        if let Some(access) = &self.access {
            let names: Vec<&str> = listed.iter().map(|topic| topic.name.as_str()).collect();
            let allowed = access
                .caller
                .topics_allowing(Operation::Describe, names.into_iter())
                .await?;
            topics.retain(|name, _| allowed.contains(name.as_str()));
        }
        Ok(topics)
    }

    async fn sample(&self, topic: &str) -> Result<Vec<ConsumerRecord>> {
        read_ends(self, topic, SAMPLE_RECORDS).await
    }

    async fn scan(
        &self,
        topic: &str,
        mut visit: impl FnMut(&[ConsumerRecord]) -> ottla_sql::Result<()>,
    ) -> Result {
        let spans = scan::spans_of(&self.clients.admin()?, topic).await?;
        let mut scan = Scan::start(&self.clients.config, spans)?;
        let deadline = Instant::now() + SCAN_PATIENCE;
        while Instant::now() < deadline
            && let Ok(next) = timeout_at(deadline, scan.next()).await
            && let Some(records) = next?
        {
            self.compute(|| visit(&records))?;
        }
        Ok(())
    }

    async fn contents(&self, topic: &str) -> Contents {
        // The statement reports a topic that may not be read, or its query does.
        match timeout(SCAN_PATIENCE, read_ends(self, topic, 1)).await {
            Ok(Ok(samples)) => Contents::of(&samples),
            _ => Contents::Unknown,
        }
    }

    async fn facts(&self, name: &str) -> Result<Option<TopicFacts>> {
        let described = self.clients.topic(name).await;
        if let (Err(_), Some(access)) = (&described, &self.access) {
            // The brokers' refusal would not say what to grant.
            let needs = [Operation::Read, Operation::Write].map(|operation| (operation, name));
            access.caller.need_on_topics(&needs).await?;
        }
        let Some(topic) = described? else {
            return Ok(None);
        };
        let configs = self
            .clients
            .admin()?
            .describe_configs(ConfigResource::Topic(name))
            .await
            .ok();
        let setting = |key| configs.as_ref()?.get(key)?.value.as_deref();
        Ok(Some(TopicFacts {
            partitions: topic.partitions.len() as i32,
            replicas: topic
                .partitions
                .first()
                .map_or(1, |first| first.replicas.len() as i16),
            retention_ms: setting("retention.ms").and_then(|text| text.parse().ok()),
            message_bytes_max: setting("max.message.bytes").and_then(|text| text.parse().ok()),
            is_deleting: setting("cleanup.policy").is_some_and(|it| it.contains("delete")),
            ..TopicFacts::default()
        }))
    }

    async fn history(&self, topic: &str, facts: &mut TopicFacts) -> Result {
        let spans = scan::spans_without_history(&self.clients, topic).await?;
        facts.lacks_history = !spans.is_empty();
        if facts.lacks_history {
            // From here on, no partition lacks a record.
            let oldest = timeout(SCAN_PATIENCE, read_first_records(self, spans, 1)).await;
            let oldest = oldest.into_iter().flatten().flatten();
            facts.begins_ms = oldest.map(|record| record.timestamp).max();
        }
        Ok(())
    }

    async fn consumers(&self) -> Result<BTreeMap<String, (usize, usize)>> {
        let admin = self.clients.admin()?;
        let mut counts = BTreeMap::<String, (usize, usize)>::new();
        for group in admin.list_groups().await? {
            // Groups of other kinds, and those that have just gone, have no consumers.
            let Ok(group) = admin.describe_group(&group.group_id).await else {
                continue;
            };
            let mut of_group = BTreeSet::new();
            for member in &group.members {
                for topic in member
                    .assignment
                    .iter()
                    .map(|partition| partition.topic.to_string())
                    .into_set()
                {
                    let (members, groups) = counts.entry(topic.clone()).or_default();
                    *members += 1;
                    *groups += usize::from(of_group.insert(topic));
                }
            }
        }
        Ok(counts)
    }

    fn skipped(&self, query: &PersistentQuery) -> Option<String> {
        self.server()
            .and_then(|server| server.persistent.error_stats(&server.log, &query.id))
    }

    async fn offsets(&self, query: &PersistentQuery) -> Option<Json> {
        let group = self.status(query)?.group;
        let admin = self.clients.admin().ok()?;
        let committed = admin.list_group_offsets(&group).await.ok()?;
        let mut topics = Vec::new();
        for source in &query.sources {
            let spans = scan::spans_of(&admin, &source.topic).await.ok()?;
            let offsets = spans.into_iter().map(|(partition, span)| {
                json!({
                    "partition": partition.partition, "logStartOffset": span.start, "logEndOffset": span.end,
                    "consumerOffset": committed.get(&partition).map_or(0, |commit| commit.offset),
                })
            });
            topics.push(json!({"kafkaTopic": source.topic, "offsets": Json::from_iter(offsets)}));
        }
        Some(json!({"groupId": group, "topicSummaries": topics}))
    }

    fn push_queries(&self) -> Vec<(String, String)> {
        self.server()
            .map(|server| server.transient.list())
            .unwrap_or_default()
    }

    fn properties(&self) -> (Settings, &[(String, String)]) {
        self.server()
            .map(|server| (server.config.defaults.clone(), &*server.config.shown))
            .unwrap_or_default()
    }

    fn compute<T>(&self, work: impl FnOnce() -> T) -> T {
        tokio::task::block_in_place(work)
    }

    async fn latest_catalog(&self) -> Arc<Catalog> {
        let mut context = self.clone();
        if let Some(server) = self.server() {
            server.refresh(&mut context).await;
        }
        context.catalog
    }

    async fn visible_catalog(&self) -> Result<Arc<Catalog>> {
        if self.is_administrator().await? {
            return Ok(Arc::clone(&self.catalog));
        }
        let topics = self.topics().await?;
        Ok(self.catalog.only(|name| topics.contains_key(name)).into())
    }

    fn has_logins(&self) -> bool {
        self.server()
            .is_some_and(|server| server.cluster.has_logins())
    }

    fn user(&self) -> Option<String> {
        self.access.as_ref()?.caller.user()
    }

    async fn need(&self, permission: Permission<'_>) -> Result {
        match permission {
            Permission::DescribeCluster => self.need_on_cluster(Operation::Describe).await,
            Permission::Describe(topic) => self.need_on_topic(Operation::Describe, topic).await,
            Permission::Read(topic) => self.need_on_topic(Operation::Read, topic).await,
            Permission::Write(topic) => self.need_on_topic(Operation::Write, topic).await,
        }
    }
}

/// Reads about `count` of a topic's oldest records, followed by as many of its newest.
async fn read_ends(context: &Context, topic: &str, count: i64) -> Result<Vec<ConsumerRecord>> {
    let mut spans = scan::spans_of(&context.clients.admin()?, topic).await?;
    spans.retain(|_, span| !span.is_empty());
    let each = (count / spans.len().max(1) as i64).max(10);
    let tails = spans.iter().map(|(partition, span)| {
        (
            partition.clone(),
            (span.end - each).max(span.start + each)..span.end,
        )
    });
    let tails: Spans = tails.into_map();

    // The first offsets may be those of aborted transactions, or have been compacted away.
    let (mut samples, newest) = tokio::try_join!(
        read_first_records(context, spans, each),
        read_first_records(context, tails, each)
    )?;
    samples.extend(newest);
    Ok(samples)
}

/// Samples the first records of each partition's offset range in `spans`. Reads at most `each`
/// records per partition, and stops once the total size reaches `SAMPLE_BYTES_MAX`.
async fn read_first_records(
    context: &Context,
    spans: Spans,
    each: i64,
) -> Result<Vec<ConsumerRecord>> {
    let config = context
        .clients
        .config
        .clone()
        .set("max.partition.fetch.bytes", "262144");
    let mut scan = Scan::start(&config, spans)?;
    let mut by_partition = BTreeMap::<_, Vec<_>>::new();
    let mut bytes = 0;

    while bytes < SAMPLE_BYTES_MAX
        && let Some(records) = scan.next().await?
    {
        for mut record in records {
            let partition = record.partition;
            let taken = by_partition.entry(partition).or_default();
            if taken.len() as i64 >= each || bytes >= SAMPLE_BYTES_MAX {
                scan.advance(
                    ottla_kafka::TopicPartition {
                        topic: record.topic,
                        partition,
                    },
                    i64::MAX,
                )?;
                continue;
            }

            // Copies, so that the fetch is not kept.
            let headers = record
                .headers
                .iter_mut()
                .flat_map(|(name, value)| value.iter_mut().chain([name]));
            for part in record
                .key
                .iter_mut()
                .chain(&mut record.value)
                .chain(headers)
            {
                bytes += part.len();
                *part = part.to_vec().into();
            }
            taken.push(record);
        }
    }
    Ok(by_partition.into_values().flatten().collect())
}
