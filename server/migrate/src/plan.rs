//! Finds out, without writing, how far each partition is copied and which conflicts block it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use futures_util::future::join_all;
use ottla_base::tree::IntoTree as _;
use ottla_kafka::admin::TopicDescription;
use ottla_kafka::protocol::Uuid;
use ottla_kafka::{Destination, ErrorCode, TopicPartition};
use ottla_record::TimestampType;

use crate::cluster::{Cluster, concurrently};
use crate::configs;
use crate::error::{Error, Result};
use crate::fetch::{Reader, fetch_one};
use crate::migration::Migration;
use crate::offset_map::{CopyPeriod, OffsetPair};
use crate::settings::retention_cutoff_ms;

/// The topics and partitions to copy, with their progress and conflicts.
#[derive(Default)]
pub(crate) struct Plan {
    /// The topics that are copied, in the order of their names.
    pub(crate) topics: Vec<String>,
    /// Verified topics whose producers now write to the target. Only their groups are still copied.
    pub(crate) switched: BTreeSet<String>,
    pub(crate) partitions: BTreeMap<TopicPartition, Partition>,
    /// A sentence for each topic whose copy contradicts its original.
    pub(crate) conflicts: BTreeMap<String, String>,
    /// A sentence for each topic that a cluster does not serve at present.
    pub(crate) unavailable: BTreeMap<String, String>,
    /// Whether applications may be using the target: a verified topic is switched, or no longer
    /// planned.
    pub(crate) is_target_in_use: bool,
}

/// One partition in a migration plan: its offset ranges in the source and target clusters, and the
/// status of its copy.
pub(crate) struct Partition {
    /// The topic's ids in OLD and NEW, from before the offsets were listed.
    pub(crate) topic_ids: [Uuid; 2],
    pub(crate) source: Range<i64>,
    pub(crate) target: Range<i64>,
    pub(crate) status: Status,
}

/// The stage of a partition's migration: missing in the target, ready to copy, being copied, or
/// with its producers switched to the target.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Status {
    /// The target does not have the partition.
    Missing,
    /// A leg can begin at these offsets.
    Ready(OffsetPair),
    Copying,
    Switched,
}

impl Plan {
    /// Plans a migration by comparing the source and target clusters. `is_copied(partition, end)`
    /// tells whether this run wrote the target partition up to `end`. If so, that data need not be
    /// checked before copying resumes.
    pub(crate) async fn build(
        migration: &Migration,
        is_copied: impl Fn(&TopicPartition, i64) -> bool,
    ) -> Result<Self> {
        let Migration { source, target, .. } = migration;
        for cluster in [source, target] {
            cluster
                .refresh()
                .await
                .map_err(cluster.error_context("list its topics"))?;
        }

        let topics = source.topics();
        let names = Vec::from_iter(
            topics
                .values()
                .filter(|topic| should_copy(migration, topic))
                .map(|topic| &topic.name),
        );
        if names.is_empty() && !migration.options.takes_all_topics() {
            return Err(Error::Fatal(format!(
                "--topics matches no topic of {source}. Separate names by |."
            )));
        }

        let all = |cluster| Vec::from_iter(names.iter().flat_map(|name| partitions(cluster, name)));
        let originals = all(source);
        let copies = all(target);
        let ids = names
            .iter()
            .map(|name| (&***name, migration.topic_ids(name)))
            .into_map();
        let mut plan = Self::default();

        // In this order a copy is never ahead of its source, even while another process copies.
        let copies = plan.list_offsets(target, copies).await;
        let offsets = plan.list_offsets(source, originals.clone()).await;
        let target_topics = target.topics();
        let colliding = target_topics
            .keys()
            .map(|name| (name.replace('.', "_"), name))
            .into_map();

        for topic in originals.chunk_by(|one, next| one.topic == next.topic) {
            let name = &*topic[0].topic;
            if plan.unavailable.contains_key(name) {
                continue;
            }
            if !target_topics.contains_key(name)
                && let Some(other) = colliding.get(&name.replace('.', "_"))
            {
                plan.conflicts.insert(name.into(), format!(
                    "{name} cannot be created in {target}, which has {other}: Kafka takes . and _ for the same. \
                     Pass --exclude {name}, or delete {other} in {target}."
                ));
                continue;
            }

            let ranges = topic
                .iter()
                .map(|at| (at, offsets[at].clone(), copies.get(at).cloned()));
            let is_switched = have_producers_switched(migration, topic, &offsets, &copies);
            let statuses = ranges.map(async |(at, source, copy)| {
                let status = match &copy {
                    _ if is_switched => Ok(Status::Switched),
                    None => Ok(Status::Missing),
                    Some(copy) => {
                        status(migration, at, &source, copy, is_copied(at, copy.end)).await?
                    }
                };
                let target = copy.unwrap_or_default();
                Ok::<_, Error>(status.map(|status| {
                    (
                        at.clone(),
                        Partition {
                            topic_ids: ids[name],
                            source,
                            target,
                            status,
                        },
                    )
                }))
            });

            let statuses = match concurrently(statuses).await {
                Ok(statuses) => statuses,
                Err(error) => {
                    plan.leave_out(name, error);
                    continue;
                }
            };

            match statuses.into_iter().collect::<Result<Vec<_>, _>>() {
                Err(conflict) => {
                    plan.conflicts.insert(name.into(), conflict);
                }
                Ok(_) if !is_switched && target.partition_count(name) > topic.len() as i32 => {
                    plan.conflicts.insert(name.into(), format!(
                        "{name} has more partitions in {target} than in {source}, so its keys would move. {}",
                        advice(migration, name)
                    ));
                }
                Ok(partitions) => {
                    plan.partitions.extend(partitions);
                    if is_switched {
                        plan.switched.insert(name.into());
                    } else {
                        plan.topics.push(name.into());
                    }
                }
            }
        }

        plan.is_target_in_use = migration.state.maps.iter().any(|(at, map)| {
            let is_copying = plan
                .partitions
                .get(at)
                .is_some_and(|planned| planned.status == Status::Copying);
            map.current.source == source.side && is_verified(migration, &at.topic) && !is_copying
        });
        Ok(plan)
    }

    /// Lists the offsets of `partitions`, and leaves out each topic for which that fails.
    async fn list_offsets(
        &mut self,
        cluster: &Cluster,
        mut partitions: Vec<TopicPartition>,
    ) -> BTreeMap<TopicPartition, Range<i64>> {
        for partition in partitions
            .iter()
            .filter(|partition| cluster.leader(partition).is_none())
        {
            self.leave_out(
                &partition.topic,
                format!("{partition} has no leader in {cluster}."),
            );
        }

        partitions.retain(|partition| !self.unavailable.contains_key(&*partition.topic));
        if let Ok(offsets) = cluster.offsets(&partitions).await {
            return offsets;
        }

        let topics = partitions.chunk_by(|one, next| one.topic == next.topic);
        let outcomes = join_all(topics.clone().map(|topic| cluster.offsets(topic))).await;
        let mut offsets = BTreeMap::new();
        for (name, outcome) in topics.map(|topic| &topic[0].topic).zip(outcomes) {
            match outcome {
                Ok(listed) => offsets.extend(listed),
                Err(error) => self.leave_out(name, format!("{name}: {error}")),
            }
        }
        offsets
    }

    /// Takes a topic out of the plan, so that its fault stops no other topic.
    pub(crate) fn leave_out(&mut self, topic: &str, reason: impl ToString) {
        self.topics.retain(|name| name != topic);
        self.partitions
            .retain(|partition, _| partition.topic != topic);
        self.unavailable
            .entry(topic.to_owned())
            .or_insert_with(|| reason.to_string());
    }

    /// Iterates over the topics that cannot be copied, each with its reason.
    pub(crate) fn obstacles(&self) -> impl Iterator<Item = (&String, &String)> {
        self.conflicts.iter().chain(&self.unavailable)
    }

    /// Tells whether clients might already have moved to the topic's copy in the target cluster.
    /// Such a copy must be kept even if the source topic is emptied. A move is assumed possible
    /// after `--verify`, unless producers have since written only to the source.
    pub(crate) fn may_be_switched(&self, migration: &Migration, topic: &str) -> bool {
        let has_grown = |at: TopicPartition| {
            let ends = migration
                .offset_map(&at)
                .and_then(|map| map.current.verified);
            ends.zip(self.partitions.get(&at))
                .is_some_and(|(ends, planned)| planned.source.end > ends.source)
        };
        is_verified(migration, topic)
            && (self.is_target_in_use || !partitions(&migration.source, topic).any(has_grown))
    }

    /// Iterates over the partitions whose migration status is `status`.
    pub(crate) fn with_status(
        &self,
        status: Status,
    ) -> impl Iterator<Item = (&TopicPartition, &Partition)> {
        self.partitions
            .iter()
            .filter(move |(_, partition)| partition.status == status)
    }
}

/// Returns a fatal error that lists the conflicts found while planning the migration, if there are
/// any.
pub(crate) fn fail_on_conflicts(conflicts: &[String]) -> Result<()> {
    if conflicts.is_empty() {
        Ok(())
    } else {
        Err(Error::Fatal(conflicts.join("\n")))
    }
}

/// Tells whether the migration copies the topic. Schema registry topics are never copied. A
/// rollback (`--back`) without topic patterns also skips topics that were in the new cluster
/// beforehand and were never migrated.
pub(crate) fn should_copy(migration: &Migration, topic: &TopicDescription) -> bool {
    let Migration {
        source,
        target,
        options,
        state,
    } = migration;
    let belongs_to_new = options.back
        && options.takes_all_topics()
        && migration.is_preexisting(&topic.id.to_string())
        && !state
            .maps
            .contains_key(&TopicPartition::new(&topic.name, 0));
    let has_schemas = [source.schemas_topic(), target.schemas_topic()].contains(&&*topic.name);
    options.includes_topic(topic) && !belongs_to_new && !has_schemas
}

/// Iterates over the partitions that `topic` has in `cluster`.
fn partitions(cluster: &Cluster, topic: &str) -> impl Iterator<Item = TopicPartition> {
    (0..cluster.partition_count(topic)).map(move |index| TopicPartition::new(topic, index))
}

/// Tells whether a topic's producers have moved to the target cluster. They have if, since the
/// migration's `--verify` run, the topic has grown in the target but not in the source. `originals`
/// and `copies` are the partitions' offset ranges in the source and the target.
fn have_producers_switched(
    migration: &Migration,
    topic: &[TopicPartition],
    originals: &BTreeMap<TopicPartition, Range<i64>>,
    copies: &BTreeMap<TopicPartition, Range<i64>>,
) -> bool {
    let has_grown = |partition: &TopicPartition| {
        let leg = &migration.offset_map(partition)?.current;
        if leg.source != migration.source.side {
            return None;
        }
        let ends = leg.verified?;
        (originals[partition].end == ends.source)
            .then_some(copies.get(partition)?.end > ends.target)
    };
    let has_more_partitions =
        migration.target.partition_count(&topic[0].topic) > topic.len() as i32;
    let grown: Option<Vec<_>> = topic.iter().map(has_grown).collect();
    grown.is_some_and(|grown| has_more_partitions || grown.contains(&true))
}

/// Determines the migration status of a partition that both clusters have. `original` and `copy`
/// are its offset ranges in the source and the target. `is_copied` means that this run wrote the
/// target's latest records itself. The inner error describes a conflict, such as target records
/// that were not copied from the source.
async fn status(
    migration: &Migration,
    partition: &TopicPartition,
    original: &Range<i64>,
    copy: &Range<i64>,
    is_copied: bool,
) -> Result<Result<Status, String>> {
    let Migration { source, target, .. } = migration;
    let advice = || advice(migration, &partition.topic);
    let foreign = || {
        format!(
            "{partition} has records in {target} that were not copied from {source}. {}",
            advice()
        )
    };

    let Some(leg) = migration.offset_map(partition).map(|map| &map.current) else {
        let starts = OffsetPair {
            source: original.start,
            target: copy.end,
        };
        return Ok(if copy.is_empty() {
            Ok(Status::Ready(starts))
        } else {
            Err(foreign())
        });
    };

    Ok(if leg.source != source.side {
        match leg.verified {
            Some(ends) if ends.source == copy.end => Ok(Status::Ready(OffsetPair {
                source: ends.target,
                target: ends.source,
            })),
            Some(ends) => Err(format!(
                "{partition} has grown in {target} since --verify passed, from offset {} to {}. {}",
                ends.source,
                copy.end,
                advice()
            )),
            None => Err(format!(
                "{partition} was copied from {target}, and no --verify of that has passed. Verify it first, or \
                 pass --exclude {}.",
                partition.topic
            )),
        }
    } else if !is_copied
        && let Some(flaw) = find_resume_conflict(migration, partition, original, copy, leg).await?
    {
        Err(match flaw {
            ResumeConflict::Foreign => foreign(),
            ResumeConflict::Restamped => format!(
                "{target} has changed the timestamps of {partition}, since it had message.timestamp.type=LogAppendTime \
                 during the copying. {}",
                advice()
            ),
            ResumeConflict::Emptied(offset) => format!(
                "{target} lacks the record at offset {offset} of {partition}. Its copy was emptied, so it cannot be \
                 told which records had arrived. {}",
                advice()
            ),
        })
    } else if leg.source_offset(copy.end) > original.end {
        Err(format!(
            "{source} has lost records of {partition} that were already copied. {}",
            advice()
        ))
    } else {
        Ok(Status::Copying)
    })
}

/// The reason why copying cannot safely resume from a target partition's end offset.
enum ResumeConflict {
    /// Another producer has written since the leg began.
    Foreign,
    /// The target has given its own time to copied records.
    Restamped,
    /// No batch is left as proof, and continuing might skip the source's record at this offset.
    Emptied(i64),
}

/// Checks whether an interrupted copy of a partition can resume, and returns the obstacle if not,
/// such as records from another producer. `original` and `copy` are the offset ranges in source and
/// target, and `leg` is the run to resume. Only the last batch is read: any foreign record would
/// have shifted its offset away from its sequence number.
async fn find_resume_conflict(
    migration: &Migration,
    partition: &TopicPartition,
    original: &Range<i64>,
    copy: &Range<i64>,
    leg: &CopyPeriod,
) -> Result<Option<ResumeConflict>> {
    let target = &migration.target;
    if copy.end <= leg.starts.target {
        return Ok((copy.end < leg.starts.target).then_some(ResumeConflict::Foreign));
    }

    let fetched = if copy.is_empty() {
        Err(ErrorCode::OffsetOutOfRange.into())
    } else {
        fetch_one(target, partition, copy.end - 1).await
    };
    // Retention has emptied the copy, maybe since its offsets were listed.
    if fetched
        .as_ref()
        .is_err_and(|error| error.code() == Some(ErrorCode::OffsetOutOfRange))
    {
        let proven = leg.verified.unwrap_or(leg.starts);
        let unproven =
            proven.source.max(original.start)..leg.source_offset(copy.end).min(original.end);
        return Ok(first_retained(migration, partition, unproven)
            .await?
            .map(ResumeConflict::Emptied));
    }

    let batches = fetched
        .map_err(target.error_context(format!("read {partition}")))?
        .batches;
    let own = batches.first().filter(|last| {
        (last.producer_id, last.base_sequence) == (leg.producer_id, leg.sequence(last.base_offset))
    });
    Ok(match own.map(|last| last.timestamp_type()) {
        None => Some(ResumeConflict::Foreign),
        Some(TimestampType::LogAppendTime) => Some(ResumeConflict::Restamped),
        Some(TimestampType::CreateTime) => None,
    })
}

/// Returns the offset of the first source record in `offsets` that is recent enough for the target
/// topic's retention time.
async fn first_retained(
    Migration { source, target, .. }: &Migration,
    partition: &TopicPartition,
    offsets: Range<i64>,
) -> Result<Option<i64>> {
    if offsets.is_empty() {
        return Ok(None);
    }

    let describe = async || configs::describe(target, Destination::Any, &[&partition.topic]).await;
    let described = target
        .retry(describe)
        .await
        .map_err(target.error_context("describe the settings of a topic"))?;
    let expiry = described.values().next().and_then(retention_cutoff_ms);
    let mut records = Reader::new(source, partition, offsets);
    while let Some(record) = records.next().await? {
        if Some(record.timestamp) >= expiry {
            return Ok(Some(record.offset));
        }
    }
    Ok(None)
}

/// Returns whether the target's topic has passed `--verify` and has not been recreated since. The
/// source topic need not exist any more.
fn is_verified(Migration { target, state, .. }: &Migration, topic: &str) -> bool {
    state
        .maps
        .get(&TopicPartition::new(topic, 0))
        .is_some_and(|map| {
            map.current.verified.is_some()
                && map.topic_ids[target.side as usize] == target.topic_id(topic)
        })
}

/// Returns advice for the user on a topic whose records in the target cluster conflict with the
/// source's.
fn advice(migration: &Migration, topic: &str) -> String {
    let target = &migration.target;
    if migration.state.was_verified {
        format!(
            "Each cluster may now have records that the other lacks. Pass --exclude {topic}, and see docs/migrating.md."
        )
    } else {
        format!(
            "Pass --exclude {topic}, or delete the topic in {target} if nobody needs its records."
        )
    }
}
