//! `MirrorCheckpointConnector`: translates the offsets of the source's groups for the target.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::Duration;

use ottla_base::tree::IntoTree as _;
use ottla_connect_api::{
    Config, ConfigDef, ConfigKey, Connector, ConnectorKind, Context, Error, Properties, Result,
    SourceOffset, SourceRecord, SourceTask, Task, json,
};
use ottla_kafka::admin::OffsetSpec;
use ottla_kafka::{CommittedOffset, Consumer, ErrorCode, Offset, TopicPartition};

use super::cluster::{Cluster, Side, block_with_timeout, missing_servers};
use super::keys::{self, Filter};
use super::policy::Policy;
use super::syncs::{OffsetRange, OffsetRanges};
use super::{ByteSchemas, PeriodicJob, records};

const GROUPS: &str = "task.assigned.groups";
const FACTOR: &str = "checkpoints.topic.replication.factor";

/// The MirrorMaker 2 connector that translates consumer groups' offsets for the target cluster, and
/// emits them as checkpoints.
pub(crate) struct MirrorCheckpointConnector;

impl Connector for MirrorCheckpointConnector {
    fn class(&self) -> &str {
        "org.apache.kafka.connect.mirror.MirrorCheckpointConnector"
    }

    fn version(&self) -> &str {
        ottla_connect_api::KAFKA_VERSION
    }

    fn kind(&self) -> ConnectorKind {
        ConnectorKind::Source
    }

    fn definition(&self) -> ConfigDef {
        let repeated = [
            ("refresh.groups", (true, 600), "new groups are looked for"),
            (
                "emit.checkpoints",
                (true, 60),
                "translated offsets are written to the topic of checkpoints",
            ),
            (
                "sync.group.offsets",
                (false, 60),
                "translated offsets are committed for groups that are idle in the target",
            ),
        ];
        repeated
            .into_iter()
            .fold(
                keys::with_topics(keys::common()),
                |all, (name, default, work)| keys::with_periodic_job(all, name, default, work),
            )
            .define(
                ConfigKey::list("groups")
                    .default(".*")
                    .pattern()
                    .high()
                    .doc("Patterns of the groups to translate."),
            )
            .define(
                ConfigKey::list("groups.exclude")
                    .default("console-consumer-.*, connect-.*, __.*")
                    .pattern()
                    .high()
                    .doc("Patterns of groups that are left out in any case."),
            )
            .define(keys::replication_factor_key(
                FACTOR,
                3,
                "the topic of checkpoints",
            ))
    }

    fn validate(&self, config: &Config, _: &Context) -> Vec<Error> {
        missing_servers(config, &[Side::Source, Side::Target])
    }

    fn task_configs(
        &self,
        config: &Config,
        tasks_max: usize,
        context: &Context,
    ) -> Result<Vec<Properties>> {
        if ![
            "enabled",
            "emit.checkpoints.enabled",
            "emit.offset-syncs.enabled",
        ]
        .iter()
        .all(|key| config.boolean(key))
        {
            return Ok(Vec::new());
        }

        Cluster::new(Side::Target, config, context)?.create_compacted(
            &Policy::new(config).checkpoints_topic(),
            config,
            FACTOR,
        )?;

        let source = Cluster::new(Side::Source, config, context)?;
        let filter = Filter::new(config, "groups")?;
        let groups = source.get(source.admin.list_groups())?.into_iter();
        let groups = groups.filter(|group| {
            ["", "consumer"].contains(&&*group.protocol_type) && filter.accepts(&group.group_id)
        });

        // Escape commas as NUL, which no group id contains: the list has no quoting.
        let mut groups: Vec<_> = groups
            .map(|group| group.group_id.replace(',', "\0"))
            .collect();
        groups.sort();
        Ok(super::distribute_over_tasks(
            config, GROUPS, &groups, tasks_max,
        ))
    }

    fn reconfiguration_interval(&self, config: &Config) -> Option<Duration> {
        PeriodicJob::new(config, "refresh.groups").interval
    }

    fn alter_offsets(&self, _: &Config, offsets: &[SourceOffset], _: &Context) -> Result<bool> {
        super::check_offsets(offsets, &["group", "topic", "partition"])
    }

    fn start_task(&self, config: &Config, context: &Context) -> Result<Task> {
        let policy = Policy::new(config);
        let side = Side::of_offset_syncs(config);
        let syncs = TopicPartition::new(policy.offset_syncs_topic(side), 0);
        let mut consumer = side.consumer(config)?;
        consumer
            .assign(&[(syncs.clone(), Offset::Beginning)])
            .map_err(Error::failed)?;

        let groups = Groups {
            source: Cluster::new(Side::Source, config, context)?,
            target: Cluster::new(Side::Target, config, context)?,
            policy,
            topics: Filter::new(config, "topics")?,
            runs: HashMap::new(),
            checkpoints: super::assigned_items(config, GROUPS)
                .map(|group| (group.replace('\0', ","), BTreeMap::new()))
                .into_map(),
        };
        let [emit, commit] =
            ["emit.checkpoints", "sync.group.offsets"].map(|name| PeriodicJob::new(config, name));
        Ok(Task::source(MirrorCheckpointTask {
            consumer,
            syncs,
            has_caught_up: false,
            groups,
            emit,
            commit,
            context: context.clone(),
        }))
    }
}

/// The MirrorMaker 2 task that translates consumer groups' offsets from the source cluster to the
/// target, and emits them as checkpoints.
struct MirrorCheckpointTask {
    consumer: Consumer,
    syncs: TopicPartition,
    /// Whether the offset syncs are read to the end. Until then, old syncs would yield checkpoints
    /// behind those of an earlier task.
    has_caught_up: bool,
    groups: Groups,
    emit: PeriodicJob,
    commit: PeriodicJob,
    context: Context,
}

impl SourceTask for MirrorCheckpointTask {
    fn poll(&mut self) -> Result<Vec<SourceRecord>> {
        let polled = block_with_timeout(self.consumer.poll()).transpose();
        let polled = polled.map_err(|error| {
            Error::outage(format!("{} cannot be read: {error}", self.syncs.topic))
        })?;
        for record in polled.iter().flatten() {
            if let Some((partition, run)) = records::read_offset_sync(record) {
                if self.groups.runs.is_empty() {
                    // The first translation need not wait for a whole interval.
                    self.has_caught_up = false;
                    self.emit.due_ms = 0;
                    self.commit.due_ms = 0;
                }
                self.groups
                    .add_offset_sync(partition, run, records::topic_ids(record));
            }
        }

        self.has_caught_up |= self.consumer.lag(&self.syncs) == Some(0);
        if !self.has_caught_up {
            return Ok(Vec::new());
        }

        let now_ms = self.context.now_ms();
        let records = self
            .emit
            .run_if_due(now_ms, || self.groups.translate(now_ms))?;
        // An error here would lose the records, so commits wait for a poll without any.
        if records.is_empty() {
            self.commit.run_if_due(now_ms, || self.groups.commit())?;
        }
        Ok(records)
    }

    fn idle(&self) -> Duration {
        Duration::ZERO
    }
}

/// The offset translation state of the consumer groups assigned to a task.
struct Groups {
    source: Cluster,
    target: Cluster,
    policy: Policy,
    topics: Filter,
    /// Each source partition's offset syncs, with their `SOURCE:TARGET` topic ids.
    runs: HashMap<TopicPartition, (OffsetRanges, Option<String>)>,
    /// By group and by the partition in the target: the offset in the source, and its translation.
    checkpoints: BTreeMap<String, BTreeMap<TopicPartition, (i64, CommittedOffset)>>,
}

impl Groups {
    /// Records a MirrorMaker offset sync, `run`, which maps source offsets to target offsets.
    /// Changed topic `ids` or a lower target offset mean that a topic was recreated or truncated,
    /// so the partition's earlier syncs and checkpoints are dropped.
    fn add_offset_sync(&mut self, upstream: TopicPartition, run: OffsetRange, ids: Option<String>) {
        let at = TopicPartition::new(
            self.policy.target_topic(&upstream.topic),
            upstream.partition,
        );
        let (runs, known) = self.runs.entry(upstream).or_default();
        if known.is_some() && ids.is_some() && *known != ids
            || runs.last_downstream() > Some(run.last_downstream)
        {
            *runs = OffsetRanges::default();
            for checkpoints in self.checkpoints.values_mut() {
                _ = checkpoints.remove(&at);
            }
        }
        runs.add(run);
        *known = ids;
    }

    /// Drops MirrorMaker's group checkpoints for the target partitions whose source-to-target
    /// offset mapping is stale. Returns the partitions that remain valid. A mapping is stale if a
    /// topic was recreated, or if it is left from an earlier attempt at mirroring.
    fn retain_valid_partitions(&mut self) -> Result<HashSet<TopicPartition>> {
        let source = self.source.topic_ids()?;
        let target = self.target.topic_ids()?;
        let mut current = HashSet::new();
        for (upstream, (runs, ids)) in &self.runs {
            let at = TopicPartition::new(
                self.policy.target_topic(&upstream.topic),
                upstream.partition,
            );
            let Some((source, target)) = source.get(&*upstream.topic).zip(target.get(&*at.topic))
            else {
                continue;
            };

            let is_current = match ids {
                Some(ids) => ids.split_once(':') == Some((source, target)),
                None => {
                    let ends = self.target.block_on_call(
                        self.target
                            .admin
                            .list_offsets(&[(at.clone(), OffsetSpec::Latest)]),
                    )?;
                    ends.is_ok_and(|ends| {
                        ends.get(&at).map(|end| end.offset) > runs.last_downstream()
                    })
                }
            };
            if is_current {
                current.insert(at);
            }
        }

        for checkpoints in self.checkpoints.values_mut() {
            checkpoints.retain(|at, _| current.contains(at));
        }
        Ok(current)
    }

    /// Translates the consumer groups' committed source offsets to target offsets. Returns a
    /// MirrorMaker checkpoint record for each partition whose translated offset has advanced, or
    /// whose source offset was rewound.
    fn translate(&mut self, now_ms: i64) -> Result<Vec<SourceRecord>> {
        let ask = |group: &String| {
            self.source
                .block_on_call(self.source.admin.list_group_offsets(group))
        };
        let committed = self
            .checkpoints
            .keys()
            .map(ask)
            .collect::<Result<Vec<_>>>()?;
        let current = self.retain_valid_partitions()?;
        let topic = self.policy.checkpoints_topic();
        let schemas = ByteSchemas::new();
        let mut records = Vec::new();

        for ((group, checkpoints), committed) in self.checkpoints.iter_mut().zip(committed) {
            let committed = committed.inspect_err(|error| {
                tracing::warn!(
                    "mirror: the offsets of the group {group} cannot be read. {}",
                    self.source.error_message(error)
                );
            });

            for (upstream, committed) in committed
                .into_iter()
                .flatten()
                .filter(|(at, _)| self.topics.accepts(&at.topic))
            {
                let Some(offset) = self
                    .runs
                    .get(&upstream)
                    .and_then(|(runs, _)| runs.translate(committed.offset))
                else {
                    continue;
                };

                let at = TopicPartition::new(
                    self.policy.target_topic(&upstream.topic),
                    upstream.partition,
                );
                if !current.contains(&at)
                    || checkpoints
                        .get(&at)
                        .is_some_and(|last| last.0 <= committed.offset && last.1.offset >= offset)
                {
                    continue;
                }

                let bytes = records::encode_checkpoint(
                    group,
                    &at,
                    [committed.offset, offset],
                    &committed.metadata,
                );
                let partition =
                    json!({"group": group, "partition": at.partition, "topic": &*at.topic});
                records.push(schemas.internal(&topic, bytes, partition, now_ms));
                checkpoints.insert(
                    at,
                    (
                        committed.offset,
                        CommittedOffset::new(offset).with_metadata(&committed.metadata),
                    ),
                );
            }
        }
        Ok(records)
    }

    /// Finds the target cluster's offsets for the partitions in which `group` has read none of the
    /// retained records. Each is the target partition's log start offset. MirrorMaker's offset
    /// syncs cannot translate such commits, since the records before them were never copied.
    /// `is_chosen` filters the target partitions.
    fn unread_start_offsets(
        &self,
        group: &str,
        is_chosen: impl Fn(&TopicPartition) -> bool,
    ) -> Result<Vec<(TopicPartition, CommittedOffset)>> {
        let mut unread = Vec::new();
        for (original, committed) in self
            .source
            .block_on_call(self.source.admin.list_group_offsets(group))?
            .unwrap_or_default()
        {
            let copy = TopicPartition::new(
                self.policy.remote_topic(&original.topic),
                original.partition,
            );
            if self.topics.accepts(&original.topic)
                && self.policy.may_copy(&original.topic)
                && is_chosen(&copy)
                && self.source.first_offset(&original)? >= Some(committed.offset)
                && let Some(first) = self.target.first_offset(&copy)?
            {
                unread.push((
                    copy,
                    CommittedOffset::new(first).with_metadata(&committed.metadata),
                ));
            }
        }
        Ok(unread)
    }

    /// Commits each consumer group's translated offsets to the target cluster, where they are ahead
    /// of the existing offsets. A group with active members there is skipped, since the cluster
    /// refuses the commit.
    fn commit(&mut self) -> Result<()> {
        self.retain_valid_partitions()?;
        let target = &self.target;
        for (group, checkpoints) in &self.checkpoints {
            let mut offsets =
                self.unread_start_offsets(group, |at| !checkpoints.contains_key(at))?;
            offsets.extend(
                checkpoints
                    .iter()
                    .map(|(at, (_, offset))| (at.clone(), offset.clone())),
            );
            if offsets.is_empty() {
                continue;
            }

            let outcome = match target.block_on_call(target.admin.list_group_offsets(group))? {
                Ok(there) => {
                    offsets.retain(|(at, new)| {
                        there.get(at).is_none_or(|old| old.offset < new.offset)
                    });
                    if offsets.is_empty() {
                        Ok(())
                    } else {
                        target.block_on_call(target.admin.alter_group_offsets(group, &offsets))?
                    }
                }
                Err(error) => Err(error),
            };

            if let Some(error) = outcome
                .err()
                .filter(|error| error.code() != Some(ErrorCode::UnknownMemberId))
            {
                tracing::warn!(
                    "mirror: the offsets of the group {group} cannot be committed. {}",
                    target.error_message(&error)
                );
            }
        }
        Ok(())
    }
}
