//! A task's committed offsets, and the metadata that is committed with them.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use ottla_base::ids::TopicPartition;
use ottla_base::tree::IntoTree as _;
use ottla_client::partitioner::murmur2;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::offset_fetch_request::{OffsetFetchRequest, OffsetFetchRequestTopic};
use ottla_protocol::{Str, Uuid};

use super::admin::{Admin, Call};
use super::deletions::{is_table, was_read};
use crate::serdes::{put_sized, take, take_sized};
use crate::state::Store;
use crate::task::{Lanes, Queue, ReplayState, Task};
use crate::topology::{NodeSpec, Plan};
use crate::{Result, Serde as _};

/// Java's format of an offset's metadata: this byte, the stream time, then numbers by name.
const VERSION: u8 = 2;
/// The most bytes of named numbers, before Base64, that fit the default
/// `offset.metadata.max.bytes`.
const NUMBERS_BYTES_MAX: usize = 3_000;
/// The version byte of the suffix that watermarks add to the metadata. After it come the cluster
/// id's hash, the topic id, the offset, and each lane's distance from that offset.
const SUFFIX_VERSION: u8 = 1;
const DISTANCE_BYTES: usize = 5;
/// The name of the count of late records. A node of the DSL has no space in its name.
const LATE: &str = "late records";
/// The name of the mark which says that the task may have written output after this commit.
const RUNNING: &str = "still running";
/// The name and the value of the version of the times below. Metadata without it has version 1.
const TIMES: &str = "times version";
const TIMES_VERSION: i64 = 1;
/// The name of the oldest timestamp that the task may still emit from its stores.
const OUTPUT_TIME: &str = "output time";
/// The name of a time that the task's inputs have reached even if one of their clocks is fast.
const STEADY_TIME: &str = "steady time";
/// The name of the wall-clock time up to which the task has processed all records of the input.
const READ_TIME: &str = "commit time";
/// The name of the timestamp of the task's last record, if that lies in the future.
const FUTURE_TIME: &str = "future time";
/// The prefix of the name under which a table's input commits its topic's id.
const OWN_TOPIC: &str = "topic";
/// The prefix under which the task's other inputs commit that id, since their offsets outlive the
/// table's topic.
pub(super) const OTHER_TOPIC: &str = "table";

/// The offset to commit for an input partition, which is the next one to process, with its leader
/// epoch and metadata.
pub(super) struct Position {
    pub partition: TopicPartition,
    pub topic_id: Uuid,
    pub offset: i64,
    pub leader_epoch: i32,
    pub metadata: Str,
}

/// The group's committed offset for one input partition, with the stream time and other values
/// saved in the commit's metadata.
#[derive(Clone, Default)]
pub(super) struct Committed {
    pub offset: i64,
    pub marks: MetadataValues,
    leader_epoch: i32,
    stream_time: i64,
    /// The id of the topic at the commit. `None` without watermarks, or if the offset was reset or
    /// copied from another cluster.
    pub topic_id: Option<Uuid>,
    lanes: Vec<i64>,
}

/// One of the named numbers in a committed offset's metadata.
pub(super) struct MetadataEntry {
    pub name: String,
    pub value: i64,
}

impl MetadataEntry {
    pub(crate) fn new(name: impl Into<String>, value: i64) -> Self {
        Self {
            name: name.into(),
            value,
        }
    }
}

/// The values that a task stores in the metadata of a committed offset. They are the stream times
/// of processor nodes, by node name, and the end offsets of changelogs, by topic id.
#[derive(Clone, Default)]
pub(super) struct MetadataValues(BTreeMap<String, i64>);

impl MetadataValues {
    /// Returns the number stored under `name` in a committed offset's metadata.
    pub(crate) fn get(&self, name: &str) -> Option<i64> {
        self.0.get(name).copied()
    }

    /// Returns a processor node's stream time from the offset commit metadata. Generated node names
    /// end in a number, which changes when an upstream step is added or removed. So a name that
    /// differs only in its number also matches, which keeps closed windows from reopening.
    fn committed_stream_time(&self, plan: &Plan, node: &NodeSpec) -> Option<i64> {
        if let Some(time) = self.get(&node.name) {
            return Some(time);
        }
        if node.timing.grace_ms.is_none() || !plan.settings.has_watermarks {
            return None;
        }

        let prefix = node.name.trim_end_matches(|c: char| c.is_ascii_digit());
        let is_former_name = |name: &str| {
            name.len() == node.name.len()
                && name.starts_with(prefix)
                && plan.topology.nodes.iter().all(|other| other.name != name)
        };
        let former = self.0.iter().filter(|(name, _)| is_former_name(name));
        former.map(|(_, time)| *time).min()
    }

    /// Returns the event time that the task's inputs had safely reached, as saved in an offset
    /// commit's metadata. Unlike stream time, it is not raised by a single producer whose clock
    /// runs ahead.
    pub(crate) fn steady_time(&self) -> Option<i64> {
        self.get(STEADY_TIME)
    }

    /// Returns the timestamp of the task's last record, if that lay in the future.
    pub(crate) fn future_time(&self) -> Option<i64> {
        self.get(FUTURE_TIME)
    }

    /// Returns the end offset of the store's changelog as recorded in the commit's metadata, or 0
    /// if none was.
    pub(crate) fn changelog_end(&self, store: &Store) -> i64 {
        self.get(&changelog_id(store)).unwrap_or(0)
    }
}

impl Committed {
    /// Creates the committed position of a stream task's input partition. `metadata` is the offset
    /// commit's metadata string, from which the task's stream time and other saved values are
    /// decoded.
    pub(crate) fn new(offset: i64, leader_epoch: i32, metadata: &str, admin: &Admin) -> Self {
        let mut committed = Self {
            offset,
            leader_epoch,
            stream_time: -1,
            ..Self::default()
        };
        committed.decode_metadata(metadata, admin);

        let times_version = committed.marks.get(TIMES).unwrap_or(TIMES_VERSION);
        if times_version != TIMES_VERSION {
            // The earliest time is safe: it closes no window, and vouches for no tombstone.
            for name in [OUTPUT_TIME, STEADY_TIME, READ_TIME] {
                committed.marks.0.insert(name.to_owned(), 0);
            }
        }
        committed
    }

    /// Returns the committing task's output watermark: the oldest timestamp that it may still emit
    /// from its state stores. Returns `None` if the task uses no watermarks. A commit by an older
    /// release has none stored and gives `i64::MAX`, so that no downstream task waits for it.
    pub(crate) fn output_time(&self) -> Option<i64> {
        self.topic_id
            .map(|_| self.marks.get(OUTPUT_TIME).unwrap_or(i64::MAX))
    }

    /// Returns the wall-clock time up to which this commit's input partition was fully processed,
    /// or `None` if the offset was reset. Commits of older releases lack that time, so their stream
    /// time stands in: usually the last record's timestamp.
    fn read_at(&self) -> Option<i64> {
        let stream_time = (self.stream_time >= 0).then_some(self.stream_time);
        self.marks.get(READ_TIME).or(stream_time)
    }

    /// Decodes a committed offset's base64 metadata, such as the stream time, into `self`. Stops
    /// and returns `None` if the metadata is truncated, has an unknown version, or was written for
    /// another cluster or offset.
    fn decode_metadata(&mut self, metadata: &str, admin: &Admin) -> Option<()> {
        let bytes = BASE64_STANDARD.decode(metadata).ok()?;
        let (1..=VERSION, mut rest) = bytes.split_first()? else {
            return None;
        };
        self.stream_time = i64::from_be_bytes(take(&mut rest).ok()?);

        let count = i32::from_be_bytes(take(&mut rest).ok()?);
        for _ in 0..count {
            let name = take_sized(&mut rest).and_then(String::deserialize).ok()?;
            let value = i64::from_be_bytes(take(&mut rest).ok()?);
            self.marks.0.insert(name, value.max(0));
        }

        rest = rest.strip_prefix(&[SUFFIX_VERSION])?;
        rest = rest.strip_prefix(&cluster_hash(admin))?;
        let topic_id = Uuid::from_u128(u128::from_be_bytes(take(&mut rest).ok()?));
        rest = rest.strip_prefix(&self.offset.to_be_bytes())?;

        self.topic_id = Some(topic_id);
        for bytes in rest.chunks(DISTANCE_BYTES) {
            let distance = bytes
                .iter()
                .fold(0, |sum, byte| sum << 8 | i64::from(*byte));
            self.lanes.push(self.offset.saturating_add(distance));
        }
        Some(())
    }
}

/// Returns the murmur2 hash of the cluster id as big-endian bytes.
fn cluster_hash(admin: &Admin) -> [u8; 4] {
    let cluster_id = admin.cluster().cluster_id.as_deref().unwrap_or_default();
    murmur2(cluster_id.as_bytes()).to_be_bytes()
}

/// Builds a prefix for keys in offset commit metadata, from `kind` and a hash of the cluster's id.
/// If the offsets are copied to another cluster, where ids mean something else, such keys no longer
/// match.
fn cluster_prefix(admin: &Admin, kind: &str) -> String {
    format!("{kind} {:x} ", u32::from_be_bytes(cluster_hash(admin)))
}

/// Returns the key and value that record an input topic's id in offset commit metadata, so that a
/// recreated topic is noticed. The key differs by topic, since Java merges the metadata of a
/// task's inputs.
pub(super) fn topic_id_entry(admin: &Admin, kind: &str, queue: &Queue) -> MetadataEntry {
    let topic_hash = murmur2(queue.partition.topic.as_bytes());
    let name = format!("{}{topic_hash:x}", cluster_prefix(admin, kind));
    MetadataEntry::new(name, queue.topic_id.as_u128() as i64 & i64::MAX)
}

/// Returns the topic id of the store's changelog, as recorded in the store's checkpoint.
fn changelog_id(store: &Store) -> String {
    Uuid::from_u128(store.checkpoint.topic_id).to_string()
}

/// Builds the metadata string of an input partition's offset commit. It carries what a restarted
/// task needs, such as event-time progress and whether the task was still running.
pub(super) fn encode_metadata(admin: &Admin, task: &Task, queue: &Queue, offset: i64) -> Str {
    let suffix = if task.plan.settings.has_watermarks {
        encode_suffix(admin, queue, offset)
    } else {
        Vec::new()
    };

    let mut numbers = Vec::new();
    let mut count = 0_i32;
    for MetadataEntry { name, value } in metadata_entries(admin, task, queue) {
        if numbers.len() + name.len() + suffix.len() < NUMBERS_BYTES_MAX {
            put_sized(&mut numbers, Some(name.as_bytes()));
            numbers.extend(value.to_be_bytes());
            count += 1;
        }
    }

    let stream_time = task.inputs.stream_time().to_be_bytes();
    let count = count.to_be_bytes();
    let bytes = [&[VERSION][..], &stream_time, &count, &numbers, &suffix].concat();
    BASE64_STANDARD.encode(bytes).into()
}

/// Encodes the suffix that watermarks add to the metadata: see `SUFFIX_VERSION`.
fn encode_suffix(admin: &Admin, queue: &Queue, offset: i64) -> Vec<u8> {
    let mut suffix = vec![SUFFIX_VERSION];
    suffix.extend(cluster_hash(admin));
    suffix.extend(queue.topic_id.as_u128().to_be_bytes());
    suffix.extend(offset.to_be_bytes());

    if let Some(lanes) = &queue.lanes
        && lanes.is_shared
    {
        for next in lanes.offsets() {
            suffix.extend(&(next - offset).to_be_bytes()[8 - DISTANCE_BYTES..]);
        }
    }
    suffix
}

/// Lists the named numbers to commit for an input. The most important come first, since the
/// metadata may lack room for all.
fn metadata_entries(admin: &Admin, task: &Task, queue: &Queue) -> Vec<MetadataEntry> {
    let plan = &task.plan;
    let has_watermarks = plan.settings.has_watermarks;
    let output_time = if !has_watermarks {
        None
    } else if task.output.records().is_empty() {
        task.output_time()
    } else {
        // Tasks downstream must wait for the held output of a processor's `init`.
        Some(0)
    };
    let of_task = [
        (RUNNING, task.replay.is_marked().then_some(1)),
        (TIMES, has_watermarks.then_some(TIMES_VERSION)),
        (OUTPUT_TIME, output_time),
        (STEADY_TIME, task.steady_time()),
        (READ_TIME, queue.read_at),
        (FUTURE_TIME, task.future_time()),
    ];

    let mut entries = Vec::new();
    for (name, value) in of_task {
        if let Some(value) = value {
            entries.push(MetadataEntry::new(name, value));
        }
    }
    // With watermarks, the suffix has the topic's id.
    if !has_watermarks && is_table(plan, queue) {
        entries.push(topic_id_entry(admin, OWN_TOPIC, queue));
    }

    for (node, time) in &task.node_times {
        entries.push(MetadataEntry::new(&plan.topology.nodes[*node].name, *time));
    }
    let late_records = task.counts.late_records.cast_signed();
    if late_records > 0 {
        entries.push(MetadataEntry::new(LATE, late_records));
    }

    for (id, store) in &task.stores {
        if plan.changelogs[*id].is_some()
            && let Some(end) = store.checkpoint.offsets.get(&task.id.partition)
        {
            entries.push(MetadataEntry::new(changelog_id(store), *end));
        }
    }
    for other in &task.inputs.queues {
        if other.partition != queue.partition && is_table(plan, other) && was_read(other) {
            entries.push(topic_id_entry(admin, OTHER_TOPIC, other));
        }
    }
    entries
}

/// Polls for the committed offsets of a task. Returns `None` until the coordinator has responded.
pub(super) fn poll_task_offsets(
    admin: &mut Admin,
    call: &mut Call,
    task: &Task,
    require_stable: bool,
) -> Result<Option<BTreeMap<TopicPartition, Committed>>> {
    let queues = task.inputs.queues.iter();
    let partitions: Vec<_> = queues.map(|queue| queue.partition.clone()).collect();
    let group = admin.group_id.clone();
    poll_group_offsets(admin, &group, call, &partitions, require_stable)
}

/// Restores the stream times of a task, its nodes and its stores from the metadata committed with
/// its input offsets, `commits`. Returns that metadata merged across partitions, keeping each
/// entry's largest value.
pub(super) fn restore_stream_times(
    task: &mut Task,
    commits: &BTreeMap<TopicPartition, Committed>,
) -> MetadataValues {
    let mut marks = MetadataValues::default();
    for commit in commits.values() {
        task.inputs.advance(commit.stream_time);
        for (name, value) in &commit.marks.0 {
            let largest = marks.0.entry(name.clone()).or_insert(0);
            *largest = (*largest).max(*value);
        }
    }

    let nodes = task.plan.topology.nodes.iter().enumerate();
    task.node_times = nodes
        .filter_map(|(id, node)| Some((id, marks.committed_stream_time(&task.plan, node)?)))
        .into_map();
    for id in Vec::from_iter(task.stores.keys().copied()) {
        let time = task.store_time(id).unwrap_or(task.inputs.stream_time());
        task.store(id).advance(time);
    }
    marks
}

/// Restores a stream task's input offsets and stream times from `commits`. Returns the key-value
/// pairs saved in those commits' metadata strings, such as the changelogs' end offsets.
pub(super) fn restore_committed(
    admin: &Admin,
    task: &mut Task,
    commits: &BTreeMap<TopicPartition, Committed>,
) -> MetadataValues {
    let marks = restore_stream_times(task, commits);
    let order = &task.plan.order;
    for queue in &mut task.inputs.queues {
        let topic = &queue.partition.topic;
        let info = admin.cluster().topics.get(topic);
        queue.topic_id = info.map(|info| info.id).unwrap_or_default();

        // A commit may have raced with the deletion of its topic.
        let entry = topic_id_entry(admin, OWN_TOPIC, queue);
        let mut lane_offsets = &[][..];
        if let Some(commit) = commits.get(&queue.partition)
            && commit.topic_id.is_none_or(|id| id == queue.topic_id)
            && commit
                .marks
                .get(&entry.name)
                .is_none_or(|id| id == entry.value)
        {
            queue.committed = Some(commit.offset);
            queue.first_epoch = commit.leader_epoch;
            queue.read_at = commit.read_at();
            lane_offsets = &commit.lanes;
        }

        let is_shared = order.writers.contains_key(topic);
        let timing = order.sources.get(&queue.source);
        queue.lanes = timing.map(|timing| Lanes::new(*timing, is_shared, lane_offsets));
    }

    task.replay = ReplayState::first(task, marks.get(RUNNING).is_some());
    task.counts.late_records = marks.get(LATE).unwrap_or(0).cast_unsigned();
    marks
}

/// Polls for a group's committed offsets. Returns `None` until the coordinator has responded.
/// With `require_stable` it waits for open transactions.
pub(super) fn poll_group_offsets(
    admin: &mut Admin,
    group: &Str,
    call: &mut Call,
    partitions: &[TopicPartition],
    require_stable: bool,
) -> Result<Option<BTreeMap<TopicPartition, Committed>>> {
    if partitions.is_empty() {
        return Ok(Some(BTreeMap::new()));
    }

    let response = admin.poll_group_of(group, call, 7, |group_id| {
        let topics = ottla_base::ids::by_topic(partitions).map(|(name, partition_indexes)| {
            OffsetFetchRequestTopic {
                name,
                partition_indexes,
            }
        });
        OffsetFetchRequest {
            group_id,
            topics: Some(topics.collect()),
            require_stable,
            ..Default::default()
        }
    })?;
    let Some(response) = response else {
        return Ok(None);
    };

    let results = response.topics.iter().flat_map(|topic| &topic.partitions);
    let mut codes = results.map(|partition| partition.error_code);
    let code = codes.find(|code| *code != 0).unwrap_or(response.error_code);
    if !admin.is_accepted_by(group, ErrorCode::of(code))? {
        return Ok(None);
    }

    let mut commits = BTreeMap::new();
    for topic in &response.topics {
        for partition in &topic.partitions {
            let offset = partition.committed_offset;
            if offset < 0 {
                continue;
            }
            let metadata = partition.metadata.as_deref().unwrap_or_default();
            let commit = Committed::new(offset, partition.committed_leader_epoch, metadata, admin);
            commits.insert(
                TopicPartition::new(topic.name.clone(), partition.partition_index),
                commit,
            );
        }
    }
    Ok(Some(commits))
}
