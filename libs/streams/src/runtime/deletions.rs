//! [`LostTombstoneCheck`]: whether compaction may have removed tombstones that a task has yet to
//! read.
//!
//! A task commits, for each input, the time up to which it has processed everything. No unread
//! tombstone is removed until `delete.retention.ms` after that time. From then on the task first
//! looks through the unread batches, and is sure of its input only if no offset is missing there.

use ottla_base::ids::TopicPartition;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use ottla_record::batch_views;

use super::admin::{Admin, Call};
use super::freshness::{TombstoneRetention, Verdict};
use super::offsets::{MetadataValues, OTHER_TOPIC, topic_id_entry};
use super::{Event, refused_request_error};
use crate::task::{Queue, TableLoad, Task};
use crate::topology::{NodeId, Plan, StoreId};
use crate::{ErrorKind, Result};

/// An input's end is requested this often in each `delete.retention.ms`, within the bounds below.
const ENDS_PER_RETENTION: u64 = 16;
const INTERVAL_MS_MIN: u64 = 1_000;
const INTERVAL_MS_MAX: u64 = 600_000;
const FETCH_BYTES: i32 = 4 << 20;

/// A check for deletions that a lagging task may have missed, because compaction removed their
/// tombstones from an input partition before the task read them. It uses wall-clock time.
#[derive(Clone, Default)]
pub(super) struct LostTombstoneCheck {
    /// The index of the input among the task's queues.
    pub input: usize,
    retention: TombstoneRetention,
    call: Call,
    asked_at: i64,
    /// The end offset as of `asked_at`, until the task has processed up to it.
    goal: Option<i64>,
    /// Whether the task reads the input for the first time, so that gaps are expected.
    is_loading: bool,
    search: Option<GapSearch>,
    searched_at: i64,
}

/// A search for offsets that compaction has removed from the unread part of an input partition. It
/// examines only batch headers.
#[derive(Clone)]
struct GapSearch {
    fetch: Call,
    next: i64,
    end: Option<i64>,
}

impl LostTombstoneCheck {
    /// Creates a check for each of the user's topics that the task reads as a table. Call it once
    /// the task's offsets are loaded.
    pub(crate) fn all_of(task: &Task) -> Vec<Self> {
        let mut checks = Vec::new();
        for (input, queue) in task.inputs.queues.iter().enumerate() {
            if is_user_table(&task.plan, queue) {
                checks.push(Self {
                    input,
                    is_loading: queue.read_at.is_none(),
                    ..Self::default()
                });
            }
        }
        checks
    }

    /// Updates the wall-clock time up to which the task has processed all of an input partition.
    /// Unread tombstones are safe from compaction until `delete.retention.ms` after that time.
    /// `position` is the next offset to process.
    pub(crate) fn follow(
        &mut self,
        admin: &mut Admin,
        task: &mut Task,
        position: Option<i64>,
    ) -> Result {
        let queue = &mut task.inputs.queues[self.input];
        let read_at = queue.read_at.get_or_insert(admin.wall);
        let Some(retention_ms) = self.retention.poll_ms(admin, &queue.partition)? else {
            return Ok(());
        };
        if retention_ms == u64::MAX {
            *read_at = admin.wall;
            return Ok(());
        }

        let interval_ms =
            (retention_ms / ENDS_PER_RETENTION).clamp(INTERVAL_MS_MIN, INTERVAL_MS_MAX);
        if self.goal.is_none() && admin.wall.abs_diff(*read_at) >= interval_ms {
            if !self.call.is_under_way() {
                self.asked_at = admin.wall;
            }
            self.goal = admin.high_watermark(&mut self.call, &queue.partition)?;
        }

        if self.goal.is_some() && position >= self.goal {
            self.goal = None;
            *read_at = self.asked_at;
            self.is_loading = false;
            task.has_new_metadata = true;
        }
        Ok(())
    }

    /// Tells whether the partition may be fetched from `offset`, which is false only while the
    /// search for gaps runs. A gap is reported in `events`.
    pub(crate) fn allows(
        &mut self,
        admin: &mut Admin,
        task: &Task,
        offset: Option<i64>,
        events: &mut Vec<Event>,
    ) -> Result<bool> {
        let queue = &task.inputs.queues[self.input];
        if self.is_loading {
            return Ok(true);
        }
        let Some(offset) = offset else {
            return Ok(true);
        };

        let verdict = self.evaluate(admin, queue, offset)?;
        if verdict != Verdict::Stale {
            return Ok(verdict == Verdict::Fresh);
        }

        let TopicPartition {
            topic,
            partition: index,
        } = &queue.partition;
        events.push(report_old_rows(&format!(
            "{topic}-{index} may have lost unread deletions: it was compacted after offset {offset}, \
             which has been unread for longer than delete.retention.ms"
        )));
        Ok(true)
    }

    /// Decides whether the task may have missed deletions, because compaction removed tombstones at
    /// or after `offset` before they were read. That is only possible once `delete.retention.ms`
    /// has passed, so only then is the log searched for offset gaps.
    fn evaluate(&mut self, admin: &mut Admin, queue: &Queue, offset: i64) -> Result<Verdict> {
        let Some(retention_ms) = self.retention.poll_ms(admin, &queue.partition)? else {
            return Ok(Verdict::Unknown);
        };
        let sure_at = queue.read_at.unwrap_or(0).max(self.searched_at);
        if admin.wall <= sure_at.saturating_add_unsigned(retention_ms) {
            self.search = None;
            return Ok(Verdict::Fresh);
        }

        let search = self.search.get_or_insert(GapSearch {
            fetch: Call::default(),
            next: offset,
            end: None,
        });
        let verdict = search.poll(admin, &queue.partition)?;
        if verdict != Verdict::Unknown {
            self.search = None;
            self.searched_at = admin.wall;
        }
        Ok(verdict)
    }
}

impl GapSearch {
    /// Advances the search for offsets that compaction removed from a task's unread input, where
    /// tombstones may have been lost. Returns `Stale` at a gap, `Fresh` at the end without a gap,
    /// and `Unknown` until then. It uses raw Fetch requests, since the markers and aborted records
    /// that a consumer skips would look like gaps.
    fn poll(&mut self, admin: &mut Admin, partition: &TopicPartition) -> Result<Verdict> {
        let from = self.next;
        let leader = admin.leader(partition);
        let request = || fetch_request(partition, from);
        let response = admin.poll(&mut self.fetch, leader, (10, 12), request)?;
        let data = response
            .iter()
            .flat_map(|response| &response.responses)
            .find_map(|topic| topic.partitions.first());
        let Some(data) = data else {
            return Ok(Verdict::Unknown);
        };

        match ErrorCode::of(data.error_code) {
            ErrorCode::None => {}
            // The task's consumer reports records that retention has deleted.
            ErrorCode::OffsetOutOfRange => return Ok(Verdict::Fresh),
            error if error.is_retriable() => {
                admin.refresh_after_backoff();
                return Ok(Verdict::Unknown);
            }
            error => return Err(refused_request_error(&partition.topic, error)),
        }

        let bytes = data.records.bytes().cloned().unwrap_or_default();
        // The last batch may be cut off.
        for batch in batch_views(&bytes).map_while(Result::ok) {
            let has_gap_before = batch.base_offset > self.next;
            let has_gap_inside = batch.records_count <= batch.last_offset_delta;
            if has_gap_before || has_gap_inside {
                return Ok(Verdict::Stale);
            }
            self.next = batch.next_offset();
        }

        self.fetch = Call::default();
        if self.next >= *self.end.get_or_insert(data.high_watermark) {
            Ok(Verdict::Fresh)
        } else if self.next > from {
            Ok(Verdict::Unknown)
        } else {
            // No batch lies between the offset and the end.
            Ok(Verdict::Stale)
        }
    }
}

/// Tells the task that it reads an input from its start, if that input fills a lookup table.
/// Returns whether it does. `is_replacement` says that an older topic is known to have had its
/// name.
pub(super) fn expect_load(task: &mut Task, input: usize, is_replacement: bool) -> bool {
    let Queue {
        source,
        topic_id,
        committed,
        ..
    } = task.inputs.queues[input];
    let Some(store) = task.plan.lookup_store(source) else {
        return false;
    };

    // The task may have stopped between the commit for a new topic and its first row.
    let is_replacement = is_replacement || (committed == Some(0) && store.repartition.is_none());
    task.expect_load(TableLoad {
        source,
        store,
        topic_id,
        is_replacement,
    });
    true
}

/// Builds the event that reports an input topic as deleted and recreated. The new topic has no
/// tombstones for the rows that a table has taken from the old one.
pub(super) fn report_recreated(plan: &Plan, queue: &Queue, was_read: bool) -> Event {
    let TopicPartition {
        topic,
        partition: index,
    } = &queue.partition;
    if was_read && is_table(plan, queue) {
        return report_old_rows(&format!(
            "the topic {topic} was created again, and is read from its start"
        ));
    }
    Event::Skipped(ErrorKind::Cluster.because(format!(
        "{topic}-{index} may have lost unread records: the topic was created again, and is read from its start"
    )))
}

/// Returns a report for each table that has been read but has no committed offset. Brokers
/// delete offsets with their topic, and also when they expire. The topic's former id tells which
/// has happened. It is in `marks`, from the task's other inputs, or in the checkpoints of the
/// table's stores, where this function puts it.
pub(super) fn check_tables_have_offsets(
    admin: &Admin,
    task: &mut Task,
    marks: &MetadataValues,
) -> Vec<Event> {
    let plan = &task.plan.clone();
    let mut reports = Vec::new();
    for input in 0..task.inputs.queues.len() {
        let queue = &task.inputs.queues[input];
        let TopicPartition {
            topic,
            partition: index,
        } = &queue.partition;
        if queue.committed.is_some() || !is_user_table(plan, queue) {
            continue;
        }

        let entry = topic_id_entry(admin, OTHER_TOPIC, queue);
        let mut is_recreated = marks.get(&entry.name).map(|former| former != entry.value);
        let mut has_rows = false;
        for (id, store) in &task.stores {
            if source_of(plan, *id) != Some(queue.source) || store.is_empty() {
                continue;
            }
            let ids = store.checkpoint.input_id.zip(input_id(admin, task, *id));
            is_recreated = is_recreated.or(ids.map(|(former, current)| former != current));
            has_rows = true;
        }

        match is_recreated {
            None if !has_rows => {}
            Some(true) if plan.lookup_store(queue.source).is_some() => {
                expect_load(task, input, true);
            }
            Some(true) => reports.push(report_recreated(plan, queue, true)),
            _ => reports.push(report_old_rows(&format!(
                "{topic}-{index} has lost its offset"
            ))),
        }
    }

    for id in Vec::from_iter(task.stores.keys().copied()) {
        task.store(id).checkpoint.input_id = input_id(admin, task, id);
    }
    reports
}

/// Combines the ids of the topics that are read as a table and fill `store`, if there are any.
fn input_id(admin: &Admin, task: &Task, store: StoreId) -> Option<i64> {
    let source = source_of(&task.plan, store)?;
    let queues = task
        .inputs
        .queues
        .iter()
        .filter(|queue| queue.source == source && is_table(&task.plan, queue));
    queues
        .map(|queue| topic_id_entry(admin, OTHER_TOPIC, queue).value)
        .reduce(|a, b| a ^ b)
}

/// Returns the node from which all rows of a table's store come: a source, or one with several
/// parents.
fn source_of(plan: &Plan, store: StoreId) -> Option<NodeId> {
    let (mut node, _) = plan.topology.stores[store].table?;
    while let [parent] = plan.topology.nodes[node].parents[..] {
        node = parent;
    }
    Some(node)
}

/// Tells whether the task or an earlier owner has read a record of this input.
pub(super) fn was_read(queue: &Queue) -> bool {
    queue.has_fetched || queue.committed > Some(0)
}

/// Tells whether the input partition of `queue` is read as the changes of a table.
pub(super) fn is_table(plan: &Plan, queue: &Queue) -> bool {
    plan.topology.nodes[queue.source]
        .source()
        .is_some_and(|source| source.is_table)
}

/// Tells whether `queue` reads a table from a topic of the user's, not from a repartition topic.
fn is_user_table(plan: &Plan, queue: &Queue) -> bool {
    is_table(plan, queue) && !plan.repartition_topics.contains_key(&queue.partition.topic)
}

/// Builds the report on a table whose topic no longer has all tombstones, for the reason `cause`.
fn report_old_rows(cause: &str) -> Event {
    Event::Skipped(ErrorKind::Cluster.because(format!(
        "{cause}. The result keeps any row whose deletion was missed; to be sure of it, build it again in a new topic"
    )))
}

/// Builds a Fetch request for up to `FETCH_BYTES` of one partition, from `fetch_offset` on.
fn fetch_request(input: &TopicPartition, fetch_offset: i64) -> FetchRequest {
    let TopicPartition {
        topic,
        partition: index,
    } = input;
    let partition = FetchPartition {
        partition: *index,
        fetch_offset,
        partition_max_bytes: FETCH_BYTES,
        ..Default::default()
    };
    let topic = FetchTopic {
        topic: topic.clone(),
        partitions: vec![partition],
        ..Default::default()
    };
    FetchRequest {
        topics: vec![topic],
        ..Default::default()
    }
}
