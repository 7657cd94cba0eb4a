//! `MirrorSourceConnector`: copies the records of topics to the same partitions in the target.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use ottla_connect_api::{
    Config, ConfigDef, ConfigKey, Connector, ConnectorKind, Context, Error, Header, Properties,
    Record, Result, SourceOffset, SourceRecord, SourceTask, Task, Written, json,
};
use ottla_kafka::{Consumer, ConsumerRecord, Delivery, GapCause, Offset, Producer, TopicPartition};

use super::cluster::{Cluster, Side, block_with_timeout};
use super::policy::Policy;
use super::syncs::{OffsetRange, Progress};
use super::topics::TopicSync;
use super::{ByteSchemas, PeriodicJob, keys, records};

pub(super) const REPEATED: [&str; 3] = ["refresh.topics", "sync.topic.configs", "sync.topic.acls"];
const PARTITIONS: &str = "task.assigned.partitions";
/// The source offset field with the source and remote topic ids, as `SOURCE:TARGET`.
pub(super) const TOPIC_IDS: &str = "ottla_topic_ids_v1";
/// How often the task checks whether a remote topic was deleted and recreated.
const TARGET_CHECK_INTERVAL_MS: i64 = 10_000;
/// The id of every topic before Kafka 2.8.
pub(super) const NO_ID: &str = "AAAAAAAAAAAAAAAAAAAAAA";
/// The maximum time until a replicated record is covered by an offset sync.
const SYNC_INTERVAL_MS: i64 = 1000;
/// The maximum number of unacknowledged offset syncs. Further ones are dropped; a later sync makes
/// up for them.
const MAX_SYNCS_IN_FLIGHT: usize = 10_000;

const EXCLUDED_SETTINGS: &str = "follower.replication.throttled.replicas, leader.replication.throttled.replicas, \
    message.timestamp.difference.max.ms, message.timestamp.before.max.ms, message.timestamp.after.max.ms, \
    message.timestamp.type, unclean.leader.election.enable, min.insync.replicas";

/// MirrorMaker 2's connector that replicates topics. While it is started and enabled, it holds the
/// periodic jobs that keep the target cluster's topics in sync.
#[derive(Default)]
pub(crate) struct MirrorSourceConnector(Option<Mutex<TopicSync>>);

impl Connector for MirrorSourceConnector {
    fn class(&self) -> &str {
        "org.apache.kafka.connect.mirror.MirrorSourceConnector"
    }

    fn version(&self) -> &str {
        ottla_connect_api::KAFKA_VERSION
    }

    fn kind(&self) -> ConnectorKind {
        ConnectorKind::Source
    }

    fn definition(&self) -> ConfigDef {
        let work = [
            "new topics and partitions are looked for",
            "the settings of topics are copied",
            "the ACLs of topics are copied",
        ];
        let repeated = REPEATED.into_iter().zip(work);
        repeated
            .fold(keys::with_topics(keys::common()), |all, (name, work)| {
                keys::with_periodic_job(all, name, (true, 600), work)
            })
            .define(keys::replication_factor_key(
                "replication.factor",
                2,
                "new copies",
            ))
            .define(keys::replication_factor_key(
                "offset-syncs.topic.replication.factor",
                3,
                "the topic of offset syncs",
            ))
            .define(
                ConfigKey::list("config.properties.exclude")
                    .default(EXCLUDED_SETTINGS)
                    .pattern()
                    .high()
                    .doc("Patterns of settings that are not copied."),
            )
            .define(
                ConfigKey::string("use.defaults.from")
                    .default("target")
                    .one_of(&["source", "target"])
                    .low()
                    .doc("The brokers whose defaults hold for a copy."),
            )
            .define(
                ConfigKey::long("offset.lag.max")
                    .default(100)
                    .at_least(0)
                    .low()
                    .doc("The most records between two offset syncs."),
            )
            .define(
                ConfigKey::boolean("heartbeats.replication.enabled")
                    .default(true)
                    .low()
                    .doc("Whether heartbeats are copied, whatever `topics` says."),
            )
            .define(
                ConfigKey::boolean(super::origins::ALLOWS_REVERSE)
                    .default(false)
                    .low()
                    .doc("Whether a copy may be mirrored back into its original."),
            )
    }

    fn validate(&self, config: &Config, _: &Context) -> Vec<Error> {
        super::cluster::missing_servers(config, &[Side::Source, Side::Target])
    }

    fn start(&self, config: &Config, context: &Context) -> Result<Option<Arc<dyn Connector>>> {
        let topics = config
            .boolean("enabled")
            .then(|| TopicSync::new(config, context))
            .transpose()?;
        Ok(Some(Arc::new(Self(topics.map(Mutex::new)))))
    }

    fn task_configs(
        &self,
        config: &Config,
        tasks_max: usize,
        context: &Context,
    ) -> Result<Vec<Properties>> {
        let Some(topics) = &self.0 else {
            return Ok(Vec::new());
        };
        let partitions = topics
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .refresh(context.now_ms())?;
        Ok(super::distribute_over_tasks(
            config,
            PARTITIONS,
            &partitions,
            tasks_max,
        ))
    }

    fn reconfiguration_interval(&self, config: &Config) -> Option<Duration> {
        REPEATED
            .iter()
            .filter_map(|name| PeriodicJob::new(config, name).interval)
            .min()
    }

    fn alter_offsets(&self, _: &Config, offsets: &[SourceOffset], _: &Context) -> Result<bool> {
        super::check_offsets(offsets, &["cluster", "topic", "partition"])
    }

    fn supports_exactly_once(&self, config: &Config) -> bool {
        Side::Source.client(config, "consumer").is_ok_and(|client| {
            client
                .get("isolation.level")
                .is_none_or(|level| level == "read_committed")
        })
    }

    fn start_task(&self, config: &Config, context: &Context) -> Result<Task> {
        MirrorSourceTask::new(config, context).map(Task::source)
    }
}

/// The MirrorMaker task that copies the records of its partitions from the source cluster to the
/// target.
struct MirrorSourceTask {
    target: Cluster,
    target_check_ms: i64,
    /// Whether every record carries its source offset, which a transform may read.
    marks_each_record: bool,
    consumer: Consumer,
    partitions: Vec<Partition>,
    indexes: HashMap<TopicPartition, usize>,
    /// The index into `partitions` and the source offset of each record in flight to the target. A
    /// record of a deleted topic has no offset.
    unacknowledged: VecDeque<(usize, Option<i64>)>,
    syncs: Option<SyncWriter>,
    schemas: ByteSchemas,
    context: Context,
}

/// The replication state of one source partition.
struct Partition {
    upstream: TopicPartition,
    remote: Arc<str>,
    /// The key of this partition's Connect source offset.
    source_partition: serde_json::Value,
    progress: Progress,
    /// The ids of the source and the remote topic; empty for a missing topic.
    topic_ids: [String; 2],
}

impl Partition {
    /// Returns where mirroring of this partition resumes: after the source offset that Connect
    /// saved, or else at the consumer's committed offset. It restarts from the beginning if the
    /// topic ids saved with the offset show that a topic was recreated. Java's MirrorMaker and
    /// earlier releases saved no such ids.
    fn start_offset(&self, context: &Context) -> Offset {
        let saved = context.offset(&self.source_partition).unwrap_or_default();
        let ids = saved
            .get(TOPIC_IDS)
            .and_then(|ids| ids.as_str())
            .unwrap_or_default();
        if ids
            .split(':')
            .zip(&self.topic_ids)
            .any(|(then, now)| !["", NO_ID, now].contains(&then))
        {
            self.warn_of_new_topic(context);
            return Offset::Beginning;
        }

        let copied = saved
            .get("offset")
            .and_then(|offset| offset.as_i64())
            .filter(|offset| *offset >= 0);
        copied.map_or(Offset::Committed, |offset| {
            Offset::At(offset.saturating_add(1))
        })
    }

    /// Warns that the source or remote topic was deleted and recreated, so that it is replicated
    /// again from its start.
    fn warn_of_new_topic(&self, context: &Context) {
        let topic = &self.upstream.topic;
        context.warn(
            topic,
            format!(
                "The topic {topic} or its copy was deleted and created again. It is copied from its start."
            ),
        );
    }

    /// Builds the Connect source offset that saves mirroring progress: `offset`, plus the source
    /// and target topic ids, which reveal a recreated topic. Always returns `Some`.
    fn offset(&self, offset: i64) -> Option<SourceOffset> {
        Some(SourceOffset::new(
            self.source_partition.clone(),
            json!({"offset": offset, TOPIC_IDS: self.topic_ids.join(":")}),
        ))
    }
}

impl MirrorSourceTask {
    fn new(config: &Config, context: &Context) -> Result<Self> {
        let policy = Policy::new(config);
        let target = Cluster::new(Side::Target, config, context)?;
        let originals = Cluster::new(Side::Source, config, context)?.topic_ids()?;
        let copies = target.topic_ids()?;
        let partition = |name: &str| {
            let (topic, index) = name.rsplit_once('-')?;
            let upstream = TopicPartition::new(topic, index.parse().ok()?);
            let source_partition =
                json!({"cluster": policy.source, "partition": upstream.partition, "topic": topic});
            Some(Partition {
                upstream,
                remote: policy.remote_topic(topic).into(),
                source_partition,
                progress: Progress::default(),
                topic_ids: [
                    originals.get(topic),
                    copies.get(&policy.remote_topic(topic)),
                ]
                .map(|id| id.cloned().unwrap_or_default()),
            })
        };

        let partitions: Option<Vec<_>> = super::assigned_items(config, PARTITIONS)
            .map(partition)
            .collect();
        let partitions = partitions
            .ok_or_else(|| Error::setting(PARTITIONS, "It must list TOPIC-PARTITION."))?;
        let start =
            |partition: &Partition| (partition.upstream.clone(), partition.start_offset(context));
        let mut consumer = Side::Source.consumer(config)?;
        consumer.take_gaps();
        consumer
            .assign(&Vec::from_iter(partitions.iter().map(start)))
            .map_err(Error::failed)?;

        let syncs = config
            .boolean("emit.offset-syncs.enabled")
            .then(|| SyncWriter::new(config, &policy))
            .transpose()?;
        let indexes = partitions
            .iter()
            .enumerate()
            .map(|(index, partition)| (partition.upstream.clone(), index))
            .collect();
        let unacknowledged = VecDeque::new();
        let schemas = ByteSchemas::new();
        Ok(Self {
            target,
            target_check_ms: 0,
            marks_each_record: config.originals().contains_key("transforms"),
            consumer,
            partitions,
            indexes,
            unacknowledged,
            syncs,
            schemas,
            context: context.clone(),
        })
    }

    /// Restarts the mirroring of partitions whose topic was recreated in the source or target
    /// cluster. Also warns of source records that were lost before they could be mirrored.
    fn handle_topic_changes(&mut self) -> Result<()> {
        for gap in self.consumer.take_gaps() {
            let Some(&index) = self.indexes.get(&TopicPartition::new(
                gap.partition.topic.clone(),
                gap.partition.partition,
            )) else {
                continue;
            };
            self.context.warn(&gap.partition.topic, gap.to_string());

            match gap.cause {
                GapCause::Skipped(offsets) => {
                    self.context
                        .count("lost_offsets", offsets.end.abs_diff(offsets.start));
                }
                GapCause::Recreated(id) => {
                    self.reset_partition(index).topic_ids[0] = id.to_string();
                }
            }
        }

        if self.context.now_ms() < self.target_check_ms {
            return Ok(());
        }

        let copies = self.target.topic_ids()?;
        self.target_check_ms = self.context.now_ms() + TARGET_CHECK_INTERVAL_MS;
        for index in 0..self.partitions.len() {
            let partition = &self.partitions[index];
            let Some(id) = copies
                .get(&*partition.remote)
                .filter(|id| **id != partition.topic_ids[1])
            else {
                continue;
            };

            if !["", NO_ID].contains(&&*partition.topic_ids[1]) {
                partition.warn_of_new_topic(&self.context);
                self.consumer
                    .seek(&partition.upstream, Offset::Beginning)
                    .map_err(Error::failed)?;
            }
            self.reset_partition(index).topic_ids[1].clone_from(id);
        }
        Ok(())
    }

    /// Resets the mirroring progress of the partition at `index`, and returns that partition. Its
    /// records still in flight will no longer count as progress when they are acknowledged.
    fn reset_partition(&mut self, index: usize) -> &mut Partition {
        for (_, offset) in self
            .unacknowledged
            .iter_mut()
            .filter(|(of, _)| *of == index)
        {
            *offset = None;
        }
        self.partitions[index].progress = Progress::default();
        &mut self.partitions[index]
    }

    /// Converts a consumed record to a record for the same partition of the remote topic.
    fn convert_record(&self, read: ConsumerRecord, partition: &Partition) -> SourceRecord {
        let mut record = Record::new(partition.remote.clone(), self.schemas.wrap(read.value))
            .with_key(self.schemas.wrap(read.key));
        record.partition = Some(read.partition);
        record.timestamp = (read.timestamp >= 0).then_some(read.timestamp);
        let header = |(key, value): (ottla_kafka::Bytes, _)| Header {
            key: String::from_utf8_lossy(&key).into(),
            data: self.schemas.wrap(value),
        };
        record.headers = read.headers.into_iter().map(header).collect();
        SourceRecord::new(
            record,
            self.marks_each_record
                .then(|| partition.offset(read.offset))
                .flatten(),
        )
    }
}

impl SourceTask for MirrorSourceTask {
    fn poll(&mut self) -> Result<Vec<SourceRecord>> {
        if let Some(syncs) = &mut self.syncs {
            syncs.flush_if_due(&mut self.partitions, self.context.now_ms());
        }

        self.handle_topic_changes()?;
        let polled = block_with_timeout(self.consumer.poll()).transpose();
        let polled = polled.map_err(|error| {
            Error::outage(format!("The source cluster cannot be read: {error}"))
        })?;
        let mut records = Vec::new();
        let mut lasts = BTreeMap::new();

        for read in polled.into_iter().flatten() {
            let partition = TopicPartition {
                topic: read.topic.clone(),
                partition: read.partition,
            };
            let Some(&index) = self.indexes.get(&partition) else {
                continue;
            };
            self.unacknowledged.push_back((index, Some(read.offset)));
            lasts.insert(index, (records.len(), read.offset));
            records.push(self.convert_record(read, &self.partitions[index]));
        }

        for (index, (last, offset)) in lasts {
            records[last].source_offset = self.partitions[index].offset(offset);
        }
        Ok(records)
    }

    fn idle(&self) -> Duration {
        Duration::ZERO
    }

    fn acknowledged(&mut self, written: &[Option<Written>]) -> Result<()> {
        let mut copied = self
            .unacknowledged
            .drain(..written.len().min(self.unacknowledged.len()))
            .zip(written)
            .peekable();
        let Some(syncs) = &mut self.syncs else {
            return Ok(());
        };

        while let Some(((index, upstream), written)) = copied.next() {
            let partition = &mut self.partitions[index];
            let ended = written.zip(upstream).and_then(|(written, upstream)| {
                partition
                    .progress
                    .copied(upstream, written.offset, syncs.lag_max)
            });
            syncs.send(partition, ended);
            if copied.peek().is_none_or(|((next, _), _)| *next != index) {
                syncs.send_due(partition, syncs.lag_max);
            }
        }
        Ok(())
    }
}

impl Drop for MirrorSourceTask {
    /// Writes the final offset syncs. Without them, a partition that gets no more records would be
    /// translated to too low an offset.
    fn drop(&mut self) {
        if let Some(syncs) = &mut self.syncs {
            syncs.flush_if_due(&mut self.partitions, i64::MAX);
            (0..10).find_map(|_| block_with_timeout(syncs.producer.flush()));
        }
    }
}

/// The producer of offset syncs, which map a replicated partition's source offsets to its target
/// offsets.
struct SyncWriter {
    producer: Producer,
    topic: String,
    lag_max: i64,
    in_flight: VecDeque<Delivery>,
    due_ms: i64,
}

impl SyncWriter {
    /// Creates the writer of MirrorMaker's offset syncs, with a producer for the cluster that holds
    /// their topic.
    fn new(config: &Config, policy: &Policy) -> Result<Self> {
        let side = Side::of_offset_syncs(config);
        let topic = policy.offset_syncs_topic(side);
        let lag_max = config.long("offset.lag.max");
        Ok(Self {
            producer: side.producer(config)?,
            topic,
            lag_max,
            in_flight: VecDeque::new(),
            due_ms: 0,
        })
    }

    /// Sends an offset sync for the partition's latest replicated record, unless the last sync is
    /// within `lag_max` records of it.
    fn send_due(&mut self, partition: &mut Partition, lag_max: i64) {
        let run = partition.progress.take_due_range(lag_max);
        self.send(partition, run);
    }

    /// Sends a MirrorMaker offset sync, the record that maps the source offsets in `run` to target
    /// offsets. Does nothing if `run` is `None`, or if too many syncs are in flight.
    fn send(&mut self, partition: &Partition, run: Option<OffsetRange>) {
        if let Some(run) = run
            && self.in_flight.len() < MAX_SYNCS_IN_FLIGHT
        {
            let sync = records::offset_sync(&self.topic, &partition.upstream, run);
            self.in_flight.push_back(
                self.producer
                    .send(records::with_topic_ids(sync, &partition.topic_ids)),
            );
        }
    }

    /// Logs failed offset syncs and sends all pending ones, once every `SYNC_INTERVAL_MS`.
    fn flush_if_due(&mut self, partitions: &mut [Partition], now_ms: i64) {
        if now_ms < self.due_ms {
            return;
        }

        self.due_ms = now_ms.saturating_add(SYNC_INTERVAL_MS);
        let mut failure = None;
        while let Some(outcome) = self.in_flight.front().and_then(Delivery::outcome) {
            failure = outcome.err().or(failure);
            self.in_flight.pop_front();
        }

        if let Some(error) = failure {
            tracing::warn!(
                "mirror: offset syncs cannot be written to {}, so checkpoints lag: {error}",
                self.topic
            );
        }

        for partition in partitions.iter_mut() {
            self.send_due(partition, 0);
        }
    }
}
