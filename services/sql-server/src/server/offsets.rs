//! The offsets of a query that is not running, which its group loses in time.
//!
//! A running query copies its offsets to a topic. One that an earlier version has paused, or that
//! was paused before its first commit, has no such copy, so the server makes it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_kafka::admin::NewTopic;
use ottla_kafka::{CommittedOffset, ErrorCode, ProducerRecord, TopicPartition};
use ottla_process::warn_once;
use ottla_sql::catalog::PersistentQuery;
use ottla_streams::runtime::offsets_topic;
use tokio::time::sleep;

use super::Server;
use crate::error::{Code, Result};
use crate::scan::{Scan, spans_of};

/// The offsets of a paused query still change by other servers' last commits, and by resets.
const SAVE_INTERVAL: Duration = Duration::from_secs(10);

type Offsets = BTreeMap<TopicPartition, CommittedOffset>;

/// Periodically copies a paused query's committed offsets to its offsets topic, so that they
/// survive when the consumer group's offsets expire. Runs until the future is dropped.
pub(super) async fn save_periodically(server: Arc<Server>, query: PersistentQuery) {
    let mut saved = Offsets::new();
    loop {
        if let Err(error) = save(&server, &query, &mut saved).await {
            warn_once(&format!(
                "the offsets of the paused query {} can expire: {error}",
                query.id
            ));
        }
        sleep(SAVE_INTERVAL).await;
    }
}

/// Backs up a persistent query's committed offsets to its own offsets topic, if they have changed.
/// `saved` holds the offsets of the last backup, and is updated.
async fn save(server: &Server, query: &PersistentQuery, saved: &mut Offsets) -> Result {
    let group = query.application_id(&server.config.service_id);
    let offsets = fetch_group_offsets(server, &group).await?;
    if offsets == *saved {
        return Ok(());
    }

    let name = offsets_topic::name(&group);
    let replicas = query
        .settings
        .get("replication.factor")
        .or(server.config.kafka.get("replication.factor"));
    let replicas = replicas
        .and_then(|text| text.parse().ok())
        .or(server.config.replicas);
    let topic = NewTopic::new(&name)
        .partitions(1)
        .replication_factor(replicas.unwrap_or(-1));
    let topic = offsets_topic::CONFIGS
        .iter()
        .fold(topic, |topic, (key, value)| topic.set(key, value));
    server.clients.create_topic(&name, &topic).await?;

    for (partition, committed) in &offsets {
        let Some(input) = server.clients.topic(&partition.topic).await? else {
            continue;
        };
        let value = offsets_topic::value(
            input.id,
            committed.offset,
            committed.leader_epoch,
            &committed.metadata,
        );
        let record = ProducerRecord::new(&*name, value)
            .with_key(key(partition))
            .with_partition(0);
        server.clients.producer()?.send(record).await?;
    }
    *saved = offsets;
    Ok(())
}

/// Checks that a persistent query can resume without repeating or skipping rows. Fails if its
/// consumer group's offsets have expired and have no backup in the query's own offsets topic. A
/// query that reads from the earliest offset and has written nothing always passes.
pub(super) async fn check_resumable(server: &Server, query: &PersistentQuery) -> Result {
    let group = query.application_id(&server.config.service_id);
    let mut missing = partitions_missing_offsets(server, query, &group).await?;
    if missing.is_empty() {
        return Ok(());
    }

    let admin = server.clients.admin()?;
    let name = offsets_topic::name(&group);
    if server.clients.topic(&name).await?.is_some() {
        let mut scan = Scan::start(&server.clients.config, spans_of(&admin, &name).await?)?;
        while !missing.is_empty()
            && let Some(records) = scan.next().await?
        {
            for key in records.iter().filter_map(|record| record.key.as_deref()) {
                missing.remove(&*String::from_utf8_lossy(key));
            }
        }
    }

    let Some(partition) = missing.first() else {
        return Ok(());
    };

    // A query that reads from the start and has written nothing has nothing to repeat.
    if query.settings.get("auto.offset.reset") == Some("earliest")
        && spans_of(&admin, &query.sink.topic)
            .await?
            .values()
            .all(|span| span.end == 0)
    {
        return Ok(());
    }

    Err(Code::Server.because(format!(
        "its offset in {partition} has expired, so it would repeat or skip rows. Say where it goes on, with \
         kafka-consumer-groups --group {group} --reset-offsets --topic TOPIC --to-datetime TIME --execute, \
         or create it again."
    )))
}

/// Finds the query's non-empty input partitions for which `group` has lost its committed offset.
/// Each is named as in `orders-3`, which is its key in the topic that backs up the query's offsets.
async fn partitions_missing_offsets(
    server: &Server,
    query: &PersistentQuery,
    group: &str,
) -> Result<BTreeSet<String>> {
    let mut missing = BTreeSet::new();
    for (topic, count) in query.topics_with_unsaved_offsets() {
        let offsets = fetch_group_offsets(server, group).await?;
        let partitions = (0..count).map(|index| TopicPartition::new(topic, index));
        let mut lacking: Vec<_> = partitions
            .filter(|partition| !offsets.contains_key(partition))
            .collect();
        if !lacking.is_empty() && server.clients.topic(topic).await?.is_some() {
            let spans = spans_of(&server.clients.admin()?, topic).await?;
            lacking.retain(|partition| spans.get(partition).is_some_and(|span| !span.is_empty()));
            missing.extend(lacking.iter().map(key));
        }
    }
    Ok(missing)
}

/// Fetches a group's committed offsets, which are empty if the group does not exist.
async fn fetch_group_offsets(server: &Server, group: &str) -> Result<Offsets> {
    match server.clients.admin()?.list_group_offsets(group).await {
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => Ok(Offsets::new()),
        offsets => Ok(offsets?),
    }
}

/// Returns the partition's record key in a query's offsets topic.
fn key(partition: &TopicPartition) -> String {
    offsets_topic::key(partition)
}
