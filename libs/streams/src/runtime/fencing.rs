//! [`Fencing`]: keeps a replaced thread's delayed writes out of tables, without transactions.
//!
//! Before its first record a task commits its thread's producer id, and its last commit removes
//! that claim. A thread that finds a claim has its producer fence the id in each partition of a
//! table, before it writes there. A delayed write is then refused, or precedes the newer values.
//!
//! A fence holds a record of any of the thread's tasks, and may be delayed too. So all tasks commit
//! the ids before the producer gets them. Their successors fence the same ids, which makes a
//! delayed fence a duplicate.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use ottla_client::{Consumer, Producer};
use ottla_protocol::Str;

use super::admin::Admin;
use super::assigned::running_mut;
use super::deletions::is_table;
use super::offsets::{MetadataEntry, MetadataValues, cluster_prefix};
use super::replay::has_position;
use super::{StreamThread, ThreadError};
use crate::TaskId;
use crate::task::Task;
use crate::topology::{NodeKind, Plan};

/// The prefix of the name under which a task commits its thread's producer id.
const OWNER: &str = "producer";
/// The prefix of the names of the ids to fence. Each value is the id's expiry.
const PREDECESSOR: &str = "fence";
/// The default of the brokers' `connections.max.idle.ms`, which bounds the delay of a request.
const DELAY_MS_MAX: i64 = 600_000;

/// The state with which a stream thread blocks late writes from its tasks' previous owners, without
/// transactions. Each task commits its thread's producer id, so that the next owner knows which
/// producer to fence.
#[derive(Clone, Default)]
pub(super) struct Fencing {
    /// The topics in which a key's last record counts. Empty with transactions. An empty name
    /// stands for the topics that a sink chooses for each record.
    topics: Vec<Str>,
    producer_id: Option<i64>,
    /// Whether the cluster refuses a producer id. Tasks then run, so that a write reports it.
    is_refused: bool,
    claims: BTreeMap<TaskId, ClaimState>,
    /// The producer ids to fence, each with the wall-clock time of its expiry.
    predecessors: BTreeMap<i64, i64>,
}

/// The progress of storing a thread's producer id in a task's offset commit metadata, or of
/// removing it. The task's next owner uses the stored id to fence this thread's delayed writes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ClaimState {
    Committing,
    Committed,
    Removing,
}

impl Fencing {
    /// Creates the state with which a stream thread fences the producers of threads that it
    /// replaces, to keep their delayed writes out of table topics. Under exactly-once it covers no
    /// topics, since transactions do the fencing.
    pub(crate) fn new(plan: &Plan) -> Self {
        let topics = if plan.settings.is_exactly_once {
            Vec::new()
        } else {
            topics_to_fence(plan)
        };
        Self {
            topics,
            ..Self::default()
        }
    }

    /// Remembers the stream thread's producer id, and fails if it later changes or is lost, as
    /// happens when the producer is fenced. Retrying under a new id would let stale writes bypass
    /// the fencing.
    pub(crate) fn follow_producer(&mut self, producer: &Producer) -> Result<(), ThreadError> {
        if self.topics.is_empty() {
            return Ok(());
        }
        if self.producer_id.is_some() && self.producer_id != producer.producer_id() {
            return Err(ThreadError::Recoverable(
                "the producer was fenced, or has lost its sequence".to_owned(),
            ));
        }
        self.producer_id = producer.producer_id();
        self.is_refused = producer.is_id_refused();
        Ok(())
    }

    /// Tells whether the task may produce output yet. Where fencing applies, it must first commit
    /// its producer's id, so that the task's next owner can fence off this producer's delayed
    /// writes.
    pub(crate) fn may_write(&self, task: TaskId) -> bool {
        self.topics.is_empty()
            || self.is_refused
            || matches!(
                self.claims.get(&task),
                Some(ClaimState::Committed | ClaimState::Removing)
            )
    }

    /// Learns which earlier producers must be fenced before a starting task writes, so that their
    /// delayed writes are refused. Their ids come from `marks`, the metadata of the task's last
    /// offset commit. Call it only while no commit is in progress.
    pub(crate) fn inherit(&mut self, admin: &Admin, task: TaskId, marks: &MetadataValues) {
        if self.topics.is_empty() {
            return;
        }

        self.claims.remove(&task);
        let owners = marks.numbered(&cluster_prefix(admin, OWNER));
        let latest = admin.wall + 2 * DELAY_MS_MAX;

        // The fences of an owner that did not stop cleanly may still be on their way.
        let earliest = if owners.is_empty() {
            0
        } else {
            admin.wall + DELAY_MS_MAX
        };
        let mut expiries = marks.numbered(&cluster_prefix(admin, PREDECESSOR));
        expiries.extend(owners.into_iter().map(|(id, _)| (id, latest)));

        for (id, expiry) in expiries {
            if Some(id) == self.producer_id {
                continue;
            }
            let known = self.predecessors.entry(id).or_default();
            *known = expiry.clamp(earliest, latest).max(*known);
        }
    }

    /// Returns the entry for `task`'s offset commit metadata that names this thread's producer id
    /// as the task's owner. The task's next owner uses it to fence that producer. Returns `None`
    /// unless this thread has claimed the task.
    pub(crate) fn claim_mark(&self, admin: &Admin, task: TaskId) -> Option<String> {
        let is_claimed = matches!(
            self.claims.get(&task),
            Some(ClaimState::Committing | ClaimState::Committed)
        );
        if !is_claimed {
            return None;
        }
        let id = self.producer_id?;
        Some(format!("{}{id}", cluster_prefix(admin, OWNER)))
    }

    /// Returns the offset commit metadata that tells a task's next owner which earlier producers to
    /// fence. Each entry's key holds a producer id, and its value is the time at which the entry
    /// expires. The latest come first, since the metadata may lack room for all.
    pub(crate) fn predecessor_marks(&self, admin: &Admin) -> Vec<MetadataEntry> {
        let mut marks = Vec::new();
        for (id, expiry) in &self.predecessors {
            let name = format!("{}{id}", cluster_prefix(admin, PREDECESSOR));
            marks.push(MetadataEntry::new(name, *expiry));
        }
        marks.sort_by_key(|mark| Reverse(mark.value));
        marks
    }
}

impl StreamThread {
    /// Requests commits that add a claim for each new task and remove the claim of each revoked
    /// task. A claim is this thread's producer id, committed with the task's offsets so that the
    /// next owner can fence it. Call this before revoked tasks are closed.
    pub(super) fn update_claims(&mut self) {
        let fencing = &mut self.writer.fencing;
        if !self.commit.is_idle() || fencing.producer_id.is_none() {
            return;
        }

        let has_lease = self.member.has_lease(self.now.monotonic);
        for assigned in running_mut(&mut self.tasks) {
            let task = &mut assigned.task;
            let stays = self.member.is_assigned_active(task.id);
            let claim = match fencing.claims.get(&task.id) {
                None if stays && can_commit_claim(task, &self.consumer) => ClaimState::Committing,
                Some(ClaimState::Committed) if !stays && has_lease => ClaimState::Removing,
                _ => continue,
            };
            fencing.claims.insert(task.id, claim);
            task.has_new_metadata = true;
            task.wants_commit = true;
        }
    }

    /// Activates fencing after an offset commit has stored producer ids in its metadata. Marks each
    /// task's pending addition or removal of this thread's id as done. Then has the producer fence
    /// the ids of the tasks' previous owners.
    pub(super) fn apply_committed_fencing(&mut self) {
        let fencing = &mut self.writer.fencing;
        if fencing.topics.is_empty() {
            return;
        }

        let claims = &mut fencing.claims;
        claims.retain(|_, claim| *claim != ClaimState::Removing);
        for (id, assigned) in &mut self.tasks {
            if claims.get(id) == Some(&ClaimState::Committing) {
                claims.insert(*id, ClaimState::Committed);
                // The task could not write to the offsets topic until now.
                assigned.task.has_new_metadata |= self.offsets_topic.is_used();
                assigned.task.wants_commit |= self.offsets_topic.is_used();
            }
        }

        let predecessors = &mut fencing.predecessors;
        predecessors.retain(|_, expiry| *expiry > self.now.wall);
        let ids = predecessors.keys().copied().collect();

        // If a sink chooses a topic for each record, any topic may hold a table.
        let has_chosen_topics = fencing.topics.contains(&Str::default());
        let repartition_topics = self.plan.repartition_topics.keys();
        let spared = repartition_topics.chain(&self.plan.settings.dead_letter_topic);
        let all_except = has_chosen_topics.then(|| spared.cloned().collect());
        self.writer.producer.fence(ids, &fencing.topics, all_except);
    }
}

/// Tells whether a task can make its first offset commit, which records the producer id that owns
/// the task. The consumer must know its position in every input table. Otherwise, after a crash, a
/// table's stored rows would have no offset, as if their topic had been deleted.
fn can_commit_claim(task: &Task, consumer: &Consumer) -> bool {
    let mut tables = task
        .inputs
        .queues
        .iter()
        .filter(|queue| is_table(&task.plan, queue));
    has_position(task, consumer)
        && tables.all(|queue| consumer.position(&queue.partition).is_some())
}

/// Lists the topics in which a replaced thread's producer must be fenced: changelogs, the offsets
/// topic, and output or repartition topics that carry a table's rows. Fencing writes a duplicate
/// record, which does not change a table. Other repartition topics are left out, since there the
/// duplicate would be counted twice.
fn topics_to_fence(plan: &Plan) -> Vec<Str> {
    let topology = &plan.topology;
    let mut topics: Vec<Str> = plan.changelogs.iter().flatten().cloned().collect();
    topics.extend(plan.offsets_topic.clone());
    topics.extend(topology.table_topics.iter().cloned().map(Str::from));

    // The sinks that only tables feed.
    let mut is_of_table = vec![false; topology.nodes.len()];
    for (node, _) in topology.stores.iter().filter_map(|store| store.table) {
        is_of_table[node] = true;
    }
    for (id, node) in topology.nodes.iter().enumerate() {
        is_of_table[id] |= match node.source() {
            Some(source) => source.is_table,
            None => node.parents.iter().all(|parent| is_of_table[*parent]),
        };
        let topic = &plan.sink_topics[id];
        if is_of_table[id]
            && matches!(node.kind, NodeKind::Sink(..))
            && !plan.repartition_topics.contains_key(topic)
        {
            topics.push(topic.clone());
        }
    }

    // The repartition topics whose readers all replace rows.
    for subtopology in plan.subtopologies.values() {
        for (topic, source) in &subtopology.sources {
            let mut readers = topology.nodes[*source].children.iter();
            let replaces_rows = readers.all(|reader| topology.nodes[*reader].timing.replaces_rows);
            if replaces_rows && plan.repartition_topics.contains_key(topic) {
                topics.push(topic.clone());
            }
        }
    }
    topics
}
