//! A task's life in a thread: from its assignment through restoring to its first record.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_base::ids::TopicPartition;
use ottla_base::time::Instant;
use ottla_base::tree::IntoTree as _;
use ottla_client::{AutoOffsetReset, Consumer};
use ottla_protocol::Str;

use super::admin::{Admin, Call};
use super::deletions::{
    LostTombstoneCheck, check_tables_have_offsets, expect_load, report_recreated,
};
use super::fetching::sync_consumer_position;
use super::member::RestoreProgress;
use super::merge::InputMerge;
use super::offsets::{self, Committed, MetadataValues};
use super::offsets_topic::OffsetsTopic;
use super::restorer::{EARLIEST, LATEST, Restorer};
use super::watermarks::writer_count;
use super::{Event, Role, StreamThread, ThreadError};
use crate::state::{Forks, MemoryBackend, Storage, Store};
use crate::task::{Output, Task, carried_time, writer_header};
use crate::topology::{Plan, StoreId};
use crate::{ErrorKind, Result, StoreBuilder, TaskId};

/// The time between a standby's looks at the committed stream time, by which its windows expire.
const STANDBY_TIME_INTERVAL_MS: i64 = 10_000;

/// A task that is assigned to this thread, with its phase: standby, restoring or running.
pub(super) struct AssignedTask {
    pub task: Task,
    phase: Phase,
    /// The metadata epoch at the assignment, or at the last check of the inputs. The task acts only
    /// on newer metadata.
    metadata_epoch: u64,
    /// The time since which one input has been empty while another has records.
    pub idle_since: Option<Instant>,
    /// The state of the merge by time, if watermarks apply to the task.
    pub merge: Option<InputMerge>,
    pub has_reported_partitioner: bool,
    deletion_checks: Vec<LostTombstoneCheck>,
}

/// The stage that an assigned task has reached on its way to running.
#[derive(Clone)]
enum Phase {
    Standby(Call),
    /// Fetching the committed offsets. The coordinator returns them only once the last owner's
    /// transaction has ended, so the ends of the changelogs are requested after that.
    Offsets(Call),
    /// Reading the offsets topic, for the inputs whose offsets the group lacks.
    OffsetsTopic(BTreeMap<TopicPartition, Committed>),
    Restoring(LastCommit),
    Running,
}

/// A summary of a task's last offset commit, read when the task starts. It holds the values saved
/// in the offsets' metadata, and whether any offsets were committed.
#[derive(Clone)]
struct LastCommit {
    marks: MetadataValues,
    has_offsets: bool,
}

impl AssignedTask {
    /// Returns whether the task is active or a standby.
    pub(crate) fn role(&self) -> Role {
        if matches!(self.phase, Phase::Standby(_)) {
            Role::Standby
        } else {
            Role::Active
        }
    }

    pub(crate) fn is_running(&self) -> bool {
        matches!(self.phase, Phase::Running)
    }

    /// Makes an independent copy of the task and its stores. `forks` remembers the store backends
    /// already copied, so that a shared one is copied only once. Returns `None` if a processor or
    /// store cannot be copied.
    pub(crate) fn fork(&self, forks: &mut Forks) -> Option<Self> {
        Some(Self {
            task: self.task.fork(forks)?,
            phase: self.phase.clone(),
            deletion_checks: self.deletion_checks.clone(),
            ..*self
        })
    }

    /// Returns the task's changelog offset and changelog end offset, each summed over its state
    /// stores. Returns `None` if no store has a changelog.
    pub(crate) fn progress(&self, restorer: &Restorer) -> Option<RestoreProgress> {
        let task = self.task.id;
        let mut total = None;
        for (id, store) in &self.task.stores {
            let Some(topic) = &self.task.plan.changelogs[*id] else {
                continue;
            };
            let offset = *store.checkpoint.offsets.get(&task.partition).unwrap_or(&0);
            let end = if self.is_running() {
                Some(offset)
            } else {
                restorer.end(&TopicPartition {
                    topic: topic.clone(),
                    partition: task.partition,
                })
            };

            let total = total.get_or_insert(RestoreProgress {
                task,
                offset: 0,
                end: Some(0),
            });
            total.offset += offset;
            total.end = total.end.zip(end).map(|(sum, end)| sum + end);
        }
        total
    }

    /// Continues fetching the task's committed offsets, without blocking. Returns `true` once the
    /// restoration of its state stores can proceed.
    fn load_offsets(
        &mut self,
        offsets_topic: &mut OffsetsTopic,
        restorer: &mut Restorer,
        admin: &mut Admin,
        events: &mut Vec<Event>,
    ) -> Result<bool> {
        let task = &mut self.task;
        let has_expiry = |store: &Store| store.layout.retention_ms().is_some();
        if let Phase::Standby(call) = &mut self.phase
            && task.stores.values().any(has_expiry)
            && let Some(commits) = offsets::poll_task_offsets(admin, call, task, false)?
        {
            offsets::restore_stream_times(task, &commits);
            call.not_before = admin.now.plus_ms(STANDBY_TIME_INTERVAL_MS);
        }

        if let Phase::Offsets(call) = &mut self.phase {
            let topics = input_topics(task, admin)?;
            if topics.is_empty() {
                admin.refresh_after_backoff();
                return Ok(false);
            }
            let queues = &mut task.inputs.queues;
            queues.retain(|queue| topics.contains(&queue.partition.topic));

            let Some(commits) = offsets::poll_task_offsets(admin, call, task, true)? else {
                return Ok(false);
            };
            offsets_topic.begin_reading(restorer);
            self.phase = Phase::OffsetsTopic(commits);
        }

        if let Phase::OffsetsTopic(commits) = &mut self.phase {
            let lacks_offsets = commits.len() < task.inputs.queues.len();
            if lacks_offsets && !offsets_topic.complete(admin, restorer, task, commits)? {
                return Ok(false);
            }

            let marks = offsets::restore_committed(admin, task, commits);
            prepare_unread_inputs(task, commits, events);
            self.deletion_checks = LostTombstoneCheck::all_of(task);
            self.phase = Phase::Restoring(LastCommit {
                marks,
                has_offsets: !commits.is_empty(),
            });
        }
        Ok(true)
    }

    /// Continues restoring the task's state stores from their changelogs. Returns true once the
    /// task can start processing.
    fn restore(
        &mut self,
        restorer: &mut Restorer,
        admin: &mut Admin,
        events: &mut Vec<Event>,
    ) -> Result<bool> {
        let task = &mut self.task;
        // A standby has no last commit to reach: it follows its changelogs for ever.
        let last_commit = match &self.phase {
            Phase::Restoring(last_commit) => Some(last_commit),
            _ => None,
        };
        let mut is_restored = last_commit.is_some();

        for check in &mut self.deletion_checks {
            let committed = task.inputs.queues[check.input].committed;
            is_restored &= check.allows(admin, task, committed, events)?;
        }

        for (id, store) in &mut task.stores {
            let Some(topic) = &task.plan.changelogs[*id] else {
                continue;
            };
            let partition = TopicPartition::new(topic.clone(), task.id.partition);
            let apply = |store: &mut Store, mut record| {
                carried_time::restore(&mut record);
                store.restore(&record)
            };
            let was_cleared = restorer.follow(admin, &partition, store, apply)?;
            if was_cleared {
                let reason = format!(
                    "the store of {topic}-{} may lack deletions, and is built again",
                    partition.partition
                );
                events.push(Event::Waiting(reason));
            }

            if let Some(last_commit) = last_commit {
                let end = last_commit.marks.changelog_end(store);
                is_restored &= restorer.has_caught_up(admin, &partition, end, events)?;
            }
        }
        Ok(is_restored)
    }

    /// Commits the restored stores, and reports state whose offsets are missing.
    fn finish_restoring(
        &mut self,
        restorer: &mut Restorer,
        admin: &Admin,
        has_offsets_topic: bool,
        events: &mut Vec<Event>,
    ) -> Result {
        self.stop_restoring(restorer);
        self.task.stores.values_mut().try_for_each(Store::commit)?;

        if !has_offsets_topic && let Phase::Restoring(last_commit) = &self.phase {
            events.extend(check_tables_have_offsets(
                admin,
                &mut self.task,
                &last_commit.marks,
            ));
        }
        events.extend(self.check_state_has_offsets(has_offsets_topic)?);
        Ok(())
    }

    /// Detects a restored task that has state but no committed offsets, and so would process its
    /// input twice. This normally gives a warning event, since a group's offsets can expire. Under
    /// exactly-once it is an error if the offsets are also kept in a topic (`has_offsets_topic`),
    /// where they never expire.
    fn check_state_has_offsets(&self, has_offsets_topic: bool) -> Result<Option<Event>> {
        let Task {
            id, plan, stores, ..
        } = &self.task;
        let has_state = || {
            stores
                .iter()
                .any(|(id, store)| plan.changelogs[*id].is_some() && !store.is_empty())
        };

        let lacks_offsets = matches!(&self.phase, Phase::Restoring(last) if !last.has_offsets);
        if !lacks_offsets || !has_state() {
            return Ok(None);
        }

        let group = &plan.settings.application_id;
        let finding = format!("task {id} has state, but no offsets");
        if plan.settings.is_exactly_once && has_offsets_topic {
            return Err(ErrorKind::State.because(format!(
                "{finding}, so it would count its input twice. Set the offsets of the group {group} with \
                 kafka-consumer-groups --reset-offsets, or begin again without the state"
            )));
        }

        let warning = ErrorKind::Cluster.because(format!("{finding}, and may count records twice"));
        Ok(Some(Event::Skipped(warning)))
    }

    /// Stops reading the changelogs of all this task's state stores.
    fn stop_restoring(&self, restorer: &mut Restorer) {
        for id in self.task.stores.keys() {
            if let Some(topic) = &self.task.plan.changelogs[*id] {
                restorer.stop(&TopicPartition {
                    topic: topic.clone(),
                    partition: self.task.id.partition,
                });
            }
        }
    }
}

/// Returns the running ones among `tasks`. Unlike a method of the thread, it leaves the thread's
/// other fields free to borrow.
pub(super) fn running_mut(
    tasks: &mut BTreeMap<TaskId, AssignedTask>,
) -> impl Iterator<Item = &mut AssignedTask> {
    tasks.values_mut().filter(|assigned| assigned.is_running())
}

impl StreamThread {
    /// Checks whether a running task may have missed deletions, because compaction removed
    /// tombstones from its input before it read them. Returns whether fetching may go on: false
    /// while it must wait for a check to finish.
    pub(super) fn check_missed_tombstones(&mut self) -> Result<bool> {
        let mut may_fetch = true;
        for assigned in running_mut(&mut self.tasks) {
            let task = &mut assigned.task;
            for check in &mut assigned.deletion_checks {
                let queue = &task.inputs.queues[check.input];
                let fetched = self.consumer.position(&queue.partition);
                let position = queue.position(fetched);
                check.follow(&mut self.admin, task, position)?;
                may_fetch &= check.allows(&mut self.admin, task, fetched, &mut self.events)?;
            }
        }
        Ok(may_fetch)
    }

    /// Tells whether the group has revoked a task that is still running.
    pub(super) fn is_revoking(&self) -> bool {
        self.running_tasks()
            .any(|task| !self.member.is_assigned_active(task.id))
    }

    /// Opens and closes tasks to match the assignment. A running task is closed only once all its
    /// work is committed.
    pub(super) fn apply_assignment(&mut self) -> Result {
        for (id, role) in self.tasks() {
            let wanted = self.member.target.get(&id).copied();
            if wanted == Some(role) {
                continue;
            }
            if !self.tasks[&id].is_running() || (self.commit.is_idle() && !self.is_dirty()) {
                self.reassign(id, wanted);
                self.has_work = true;
            }
        }

        let target = self.member.target.keys().copied();
        let added: Vec<_> = target.filter(|id| !self.tasks.contains_key(id)).collect();
        for id in added {
            if let Some(stores) = self.open_stores(id)? {
                self.assign(id, self.member.target[&id], stores);
            }
        }
        Ok(())
    }

    /// Opens a task's own stores. Returns `None` while another thread still has one of them open.
    fn open_stores(&self, task: TaskId) -> Result<Option<BTreeMap<StoreId, Store>>> {
        let mut stores = BTreeMap::new();
        for &id in &self.plan.subtopologies[&task.subtopology].stores {
            let declared = &self.plan.topology.stores[id];
            let Some(store) = open(declared, &*self.storage, &task.to_string())? else {
                return Ok(None);
            };
            stores.insert(id, store);
        }
        Ok(Some(stores))
    }

    /// Closes a task. If `role` is given, reopens the task in that role from the committed state of
    /// its stores.
    pub(super) fn reassign(&mut self, id: TaskId, role: Option<Role>) {
        let Some(old) = self.tasks.remove(&id) else {
            return;
        };
        old.stop_restoring(&mut self.restorer);
        for queue in &old.task.inputs.queues {
            self.consumer.remove_partition(&queue.partition);
        }

        if let Some(role) = role {
            let stores = old.task.stores.iter();
            let committed = stores.map(|(id, store)| (*id, store.committed()));
            self.assign(id, role, committed.into_map());
        }
    }

    /// Adds the task `id` to this stream thread in `role`, such as active or standby. The task gets
    /// its own state `stores`, and access to the global stores.
    fn assign(&mut self, id: TaskId, role: Role, mut stores: BTreeMap<StoreId, Store>) {
        for (id, store) in &self.globals.stores {
            stores.insert(*id, store.committed());
        }

        let subtopology = &self.plan.subtopologies[&id.subtopology];
        let mut task = Task::new(&self.plan, id, subtopology, stores);
        task.batches_changes = true;
        task.output.tag = writer_header(id.partition);
        task.deferred = (!self.plan.settings.is_exactly_once).then(Output::default);

        let mut queues = task.inputs.queues.iter();
        let merges_by_time =
            queues.any(|queue| self.plan.order.sources.contains_key(&queue.source));
        let phase = match role {
            Role::Active => Phase::Offsets(Call::default()),
            Role::Standby => Phase::Standby(Call::default()),
        };
        let assigned = AssignedTask {
            task,
            phase,
            metadata_epoch: self.admin.refresh(),
            idle_since: None,
            merge: merges_by_time.then(InputMerge::default),
            has_reported_partitioner: false,
            deletion_checks: Vec::new(),
        };
        self.tasks.insert(id, assigned);
    }

    /// Restores the tasks that are not running yet, and starts those that have caught up.
    pub(super) fn prepare_tasks(&mut self) -> Result<(), ThreadError> {
        let Self {
            plan,
            admin,
            restorer,
            offsets_topic,
            events,
            ..
        } = self;
        let epoch = admin.session().metadata_epoch();
        let may_start = self.globals.are_loaded && self.commit.is_idle() && self.writer.has_room();
        if self.tasks.is_empty() || !offsets_topic.ensure(plan, admin, events)? {
            offsets_topic.end_reading(restorer);
            return Ok(());
        }

        for (id, assigned) in &mut self.tasks {
            if assigned.metadata_epoch >= epoch {
                continue;
            }
            if assigned.is_running() {
                assigned.metadata_epoch = epoch;
                check_no_new_partition(&assigned.task, admin)?;
                continue;
            }

            let is_restored = assigned.load_offsets(offsets_topic, restorer, admin, events)?
                && assigned.restore(restorer, admin, events)?;
            if !is_restored || !may_start {
                continue;
            }
            assigned.finish_restoring(restorer, admin, offsets_topic.is_used(), events)?;

            // The offsets topic and the tasks downstream may lack what the task has loaded.
            let task = &mut assigned.task;
            let is_commit_read = plan.settings.has_watermarks || offsets_topic.is_used();
            let mut queues = task.inputs.queues.iter();
            task.has_new_metadata = is_commit_read && queues.any(|queue| queue.committed.is_some());

            resume_inputs(task, plan, admin, &mut self.consumer, self.now.monotonic)?;
            assigned.phase = Phase::Running;
            task.start(&plan.subtopologies[&id.subtopology].nodes, self.now.wall)?;
        }

        let mut phases = self.tasks.values().map(|assigned| &assigned.phase);
        if !phases.any(|phase| matches!(phase, Phase::OffsetsTopic(_))) {
            offsets_topic.end_reading(restorer);
        }
        Ok(())
    }
}

/// Prepares the task for the inputs that it reads from their start, and reports those whose topic
/// was created again since their commit in `commits`.
fn prepare_unread_inputs(
    task: &mut Task,
    commits: &BTreeMap<TopicPartition, Committed>,
    events: &mut Vec<Event>,
) {
    for input in 0..task.inputs.queues.len() {
        let queue = &task.inputs.queues[input];
        let of_old_topic = match queue.committed {
            Some(1..) => continue,
            Some(_) => None,
            // A commit that was not restored is one for an older topic of the same name.
            None => commits.get(&queue.partition),
        };

        let is_lookup = expect_load(task, input, of_old_topic.is_some());
        if !is_lookup && let Some(commit) = of_old_topic {
            let queue = &task.inputs.queues[input];
            events.push(report_recreated(&task.plan, queue, commit.offset > 0));
        }
    }
}

/// Has the consumer fetch each of a starting task's inputs from its committed offset.
fn resume_inputs(
    task: &mut Task,
    plan: &Plan,
    admin: &Admin,
    consumer: &mut Consumer,
    now: Instant,
) -> Result {
    for queue in &mut task.inputs.queues {
        let from = match queue.committed {
            Some(offset) => offset,
            None => reset_offset(plan, &queue.partition)?,
        };
        consumer.resume_partition(now, queue.partition.clone(), from, queue.first_epoch);
        if let Some(lanes) = &mut queue.lanes {
            lanes.add_writers(writer_count(plan, admin, &queue.partition.topic));
        }
        sync_consumer_position(consumer, queue);
    }
    Ok(())
}

/// Fails if one of a running task's topics has gained the task's partition, so that the thread
/// starts the task again with that input.
fn check_no_new_partition(task: &Task, admin: &Admin) -> Result<(), ThreadError> {
    if input_topics(task, admin)?.len() > task.inputs.queues.len() {
        let reason = format!("task {} has a new partition", task.id);
        return Err(ThreadError::Recoverable(reason));
    }
    Ok(())
}

/// Returns the source topics that the task reads. Task N reads partition N, so a topic with too few
/// partitions is left out. Returns an empty list until every source topic's partition count is
/// known.
fn input_topics(task: &Task, admin: &Admin) -> Result<Vec<Str>> {
    let mut topics = Vec::new();
    for topic in task.plan.subtopologies[&task.id.subtopology].sources.keys() {
        let count = admin.partitions(topic)?;
        if count == 0 {
            return Ok(Vec::new());
        }
        if task.id.partition < count {
            topics.push(topic.clone());
        }
    }
    Ok(topics)
}

/// Returns where to start in an input without a valid offset: `EARLIEST` or `LATEST`.
pub(super) fn reset_offset(plan: &Plan, input: &TopicPartition) -> Result<i64> {
    let TopicPartition { topic, partition } = input;
    let mut sources = plan.topology.nodes.iter().filter_map(|node| node.source());
    let is_read_from_start = sources.any(|source| {
        source.is_read_from_start && source.topics.iter().any(|name| **name == **topic)
    });
    if is_read_from_start || plan.repartition_topics.contains_key(topic) {
        return Ok(EARLIEST);
    }

    match plan.settings.auto_offset_reset {
        AutoOffsetReset::Earliest => Ok(EARLIEST),
        AutoOffsetReset::Latest => Ok(LATEST),
        AutoOffsetReset::None => Err(ErrorKind::Config.because(format!(
            "{topic}-{partition} has no valid offset, and auto.offset.reset is none"
        ))),
    }
}

/// Opens the state store that `declared` describes. A persistent store is kept in `storage` under
/// the name `owner.store`. Returns `None` while another thread still has it open.
pub(super) fn open(
    declared: &StoreBuilder,
    storage: &dyn Storage,
    owner: &str,
) -> Result<Option<Store>> {
    let backend = if declared.is_persistent {
        storage.open(&format!("{owner}.{}", declared.name))?
    } else {
        Some(Arc::new(MemoryBackend::default()) as _)
    };
    backend
        .map(|backend| Store::open(declared.layout, backend))
        .transpose()
}
