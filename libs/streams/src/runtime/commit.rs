//! A commit: outputs and changelogs first, then the offsets, then the local stores.
//!
//! A commit flushes the caches and waits until the brokers have acknowledged every output and
//! changelog record. It then commits the input offsets to the group, and last the pending writes of
//! the local stores. No record is processed meanwhile, so all three describe the same point in the
//! input.
//!
//! With exactly-once, the records and the offsets are one transaction. Without it, a crash between
//! them processes some input again but loses none. A crash before the last step leaves a local
//! store behind its changelog, and restoration catches it up.
//!
//! Without a transaction the order of the writes matters too. A store that has forgotten a final
//! result, or has noted a row as passed on, does not emit it again after a crash. So changelogs are
//! written only once the outputs are acknowledged, and their tombstones after all else.

use ottla_base::ids::{TopicPartition, grouped};
use ottla_client::producer::GroupOffsets;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};

use super::admin::{Admin, Call};
use super::assigned::running_mut;
use super::member::Member;
use super::offsets::{self, Position};
use super::{StreamThread, ThreadError};
use crate::Result;
use crate::state::Store;
use crate::task::{Output, Queue, Task};

/// A thread commits early when its stores hold this many uncommitted bytes.
pub(super) const PENDING_BYTES_MAX: usize = 32 << 20;
/// An idle thread commits after this time, since a group's offsets expire by their last commit.
const IDLE_COMMIT_MS: u64 = 3_600_000;
/// In a backlog, the work between two commits may last so many times as long as the first.
const PAUSE_PER_COMMIT: i64 = 8;
const STRETCHED_PAUSE_MS_MAX: i64 = 2_000;
/// With a smaller lag, slow commits are the disk's fault, and a longer pause only delays results.
const BACKLOG_RECORDS: i64 = 5_000;

/// The step that a thread's commit has reached.
#[derive(Clone)]
pub(super) enum Commit {
    Idle,
    /// These records, and all before them, wait for their acknowledgements.
    Flushing(Writes),
    Transaction,
    Offsets(Call),
}

/// The kind of records that a commit flushes in one of its steps: outputs, changelogs, tombstones
/// or those of the offsets topic.
#[derive(Clone, Copy)]
pub(super) enum Writes {
    Outputs,
    Changelogs,
    Tombstones,
    OffsetsTopic,
}

impl Commit {
    /// Returns whether no commit is in progress.
    pub(crate) fn is_idle(&self) -> bool {
        matches!(self, Self::Idle)
    }
}

impl StreamThread {
    /// Returns the offset of an input's next record to process, if it is known.
    pub(super) fn position(&self, queue: &Queue) -> Option<i64> {
        queue.position(self.consumer.position(&queue.partition))
    }

    /// Tells whether any input's position differs from its committed offset.
    pub(super) fn has_uncommitted_offsets(&self, task: &Task) -> bool {
        task.inputs.queues.iter().any(|queue| {
            self.position(queue)
                .is_some_and(|offset| Some(offset) != queue.committed)
        })
    }

    /// Tells whether the thread has anything to commit.
    pub(super) fn is_dirty(&self) -> bool {
        self.has_uncommitted_work() || self.running_tasks().any(|task| task.has_new_metadata)
    }

    /// Tells whether the thread has output records, state store changes or consumed offsets that
    /// are not committed yet. A change to only the metadata string of an offset commit does not
    /// count.
    pub(super) fn has_uncommitted_work(&self) -> bool {
        let has_written = |task: &Task| {
            let mut stores = task.stores.values();
            !task.output.records().is_empty()
                || stores.any(|store| store.cache_bytes() + store.pending_bytes() > 0)
        };
        let has_work = |task: &Task| has_written(task) || self.has_uncommitted_offsets(task);
        self.writer.is_dirty || self.running_tasks().any(has_work)
    }

    /// Starts a commit if there is uncommitted work and none is in progress. It waits for the
    /// commit interval unless a commit is urgent, as when tasks are being revoked or too many
    /// writes are buffered.
    pub(super) fn maybe_commit(&mut self) -> Result<(), ThreadError> {
        if self.committed_wall == 0 {
            self.committed_wall = self.now.wall;
        } else if self.now.wall.abs_diff(self.committed_wall) >= IDLE_COMMIT_MS {
            self.committed_wall = self.now.wall;
            for assigned in self.tasks.values_mut() {
                assigned.task.has_new_metadata = true;
            }
        }

        let is_due = self.is_commit_urgent() || self.next_commit <= self.now.monotonic;
        if self.commit.is_idle() && is_due && self.is_dirty() {
            self.commit_began_at = self.now.monotonic;
            self.send_task_output(true)?;
            self.commit = if self.plan.settings.is_exactly_once {
                self.send_transaction()
            } else {
                Commit::Flushing(Writes::Outputs)
            };
            self.advance_commit()?;
        }
        Ok(())
    }

    /// Returns the time until the next commit. In a backlog it grows with the cost of the last
    /// one, or else large aggregates would be written over and over.
    fn commit_pause_ms(&self) -> i64 {
        let settings = &self.plan.settings;
        let took_ms = self.now.monotonic.ms_since(self.commit_began_at);
        let pause_ms_max =
            STRETCHED_PAUSE_MS_MAX.min(i64::from(settings.transaction_timeout_ms) / 4);
        let stretched_ms = (PAUSE_PER_COMMIT * took_ms).min(pause_ms_max);
        let queues = self.running_tasks().flat_map(|task| &task.inputs.queues);
        let lags = queues.filter_map(|queue| self.consumer.lag(&queue.partition));
        if settings.commits_when_caught_up && lags.sum::<i64>() > BACKLOG_RECORDS {
            settings.commit_interval_ms.max(stretched_ms)
        } else {
            settings.commit_interval_ms
        }
    }

    /// Tells whether a commit should not wait for `commit.interval.ms`.
    fn is_commit_urgent(&self) -> bool {
        let stores = self.running_tasks().flat_map(|task| task.stores.values());
        let pending_bytes: usize = stores.map(Store::pending_bytes).sum();
        let deferred = self.running_tasks().flat_map(|task| &task.deferred);
        let deferred_bytes: usize = deferred.map(Output::memory).sum();

        pending_bytes > PENDING_BYTES_MAX
            || deferred_bytes > 2 * PENDING_BYTES_MAX
            || self.is_revoking()
            || self.blocks_watermark()
            || self.has_caught_up_work()
            || self.running_tasks().any(|task| task.wants_commit)
    }

    /// Tells whether the thread has results to commit and no input left. Readers see the results
    /// only after the commit, so waiting would delay them and gather nothing more.
    fn has_caught_up_work(&self) -> bool {
        let mut queues = self.running_tasks().flat_map(|task| &task.inputs.queues);
        self.plan.settings.commits_when_caught_up
            && !self.limit.has_backlog
            && queues.all(|queue| {
                self.consumer
                    .lag(&queue.partition)
                    .is_none_or(|lag| lag <= 0)
            })
            && self.has_uncommitted_work()
    }

    /// Advances the commit in progress. It flushes the output, waits for the transaction or offset
    /// commit, and then completes the commit.
    pub(super) fn advance_commit(&mut self) -> Result<(), ThreadError> {
        while let Commit::Flushing(writes) = self.commit
            && (self.writer.flush(self.now)? || self.may_overtake(writes))
        {
            self.commit = self.step_after(writes);
        }

        let is_done = match self.commit {
            Commit::Idle | Commit::Flushing(_) => false,
            Commit::Transaction => self.writer.has_committed()?,
            Commit::Offsets(mut call) => {
                let offsets = self.offsets_to_commit();
                let is_done = commit_offsets(&offsets, &self.member, &mut self.admin, &mut call)?;
                self.commit = Commit::Offsets(call);
                is_done
            }
        };
        if is_done {
            self.complete_commit()?;
        }
        Ok(())
    }

    /// Tells whether the next step need not wait for the acknowledgement of `writes`. The producer
    /// ends a transaction only after all its records, so its offsets may travel beside them.
    fn may_overtake(&self, writes: Writes) -> bool {
        matches!(writes, Writes::OffsetsTopic)
            && self.plan.settings.is_exactly_once
            && self.writer.is_handed_over()
    }

    /// Sends the records of a commit without waiting between them, since a transaction makes them
    /// visible together. Only the offsets wait, if their metadata has the ends of changelogs.
    fn send_transaction(&mut self) -> Commit {
        if self.plan.changelogs.iter().all(Option::is_none) {
            return self.step_after(Writes::Tombstones);
        }
        self.step_after(Writes::Outputs);
        self.step_after(Writes::Changelogs)
    }

    /// Starts the next phase of a commit and returns it. `writes` is the phase whose records were
    /// just acknowledged. Without a transaction, a commit writes output records, changelog values,
    /// changelog tombstones and a backup of the offsets, in that order. It then commits the
    /// offsets.
    fn step_after(&mut self, writes: Writes) -> Commit {
        match writes {
            Writes::Outputs => {
                self.send_deferred(Output::take_values);
                Commit::Flushing(Writes::Changelogs)
            }
            Writes::Changelogs => {
                self.send_deferred(Output::take);
                Commit::Flushing(Writes::Tombstones)
            }
            Writes::Tombstones => {
                self.note_changelog_ends();
                let changed = self
                    .running_tasks()
                    .filter(|task| task.has_new_metadata || self.has_uncommitted_offsets(task));
                let positions = changed.flat_map(|task| self.positions_of(task));
                let records = self.offsets_topic.records(positions);
                self.writer.send(records);
                Commit::Flushing(Writes::OffsetsTopic)
            }
            Writes::OffsetsTopic if self.plan.settings.is_exactly_once => {
                self.writer.commit(self.offsets_to_commit());
                Commit::Transaction
            }
            Writes::OffsetsTopic => Commit::Offsets(Call::default()),
        }
    }

    /// Sends the deferred changelog records that `take` selects.
    fn send_deferred(&mut self, take: fn(&mut Output) -> Output) {
        for assigned in self.tasks.values_mut() {
            if let Some(deferred) = &mut assigned.task.deferred {
                self.writer.send(take(deferred));
            }
        }
    }

    /// Records the acknowledged end offset of each changelog in its store's checkpoint.
    fn note_changelog_ends(&mut self) {
        for assigned in running_mut(&mut self.tasks) {
            let index = assigned.task.id.partition;
            for (id, store) in &mut assigned.task.stores {
                if let Some(topic) = &self.plan.changelogs[*id]
                    && let Some(end) = self.writer.ends.remove(&TopicPartition {
                        topic: topic.clone(),
                        partition: index,
                    })
                {
                    store.checkpoint.offsets.insert(index, end);
                    store.checkpoint.current_at.insert(index, self.now.wall);
                }
            }
        }
    }

    /// Returns the offsets to commit for all running tasks. Unchanged offsets are included so that
    /// the group coordinator can fence a stale member even if it consumed nothing and only its
    /// punctuators wrote output.
    fn offsets_to_commit(&self) -> GroupOffsets {
        let mut offsets = Vec::new();
        let mut metadata = Vec::new();
        let mut leader_epochs = Vec::new();
        for task in self.running_tasks() {
            for position in self.positions_of(task) {
                let TopicPartition { topic, partition } = position.partition;
                offsets.push((TopicPartition { topic, partition }, position.offset));
                metadata.push(position.metadata);
                leader_epochs.push(position.leader_epoch);
            }
        }

        let member = Some((self.member.id.clone(), self.member.epoch));
        GroupOffsets {
            group_id: self.admin.group_id.clone(),
            member,
            offsets,
            metadata,
            leader_epochs,
        }
    }

    /// Returns the offset and metadata to commit for each input of a task.
    pub(super) fn positions_of(&self, task: &Task) -> impl Iterator<Item = Position> {
        task.inputs.queues.iter().filter_map(move |queue| {
            let offset = self.position(queue)?;
            let leader_epoch = match queue.records.front() {
                Some(next) => next.leader_epoch,
                None => self.consumer.position_epoch(&queue.partition),
            };
            let metadata = offsets::encode_metadata(&self.admin, task, queue, offset);
            Some(Position {
                partition: queue.partition.clone(),
                topic_id: queue.topic_id,
                offset,
                leader_epoch,
                metadata,
            })
        })
    }

    /// Finishes a commit: marks the running tasks' input positions as committed, commits their
    /// state stores and schedules the next commit.
    fn complete_commit(&mut self) -> Result {
        for assigned in running_mut(&mut self.tasks) {
            let task = &mut assigned.task;
            for queue in &mut task.inputs.queues {
                queue.committed = queue.position(self.consumer.position(&queue.partition));
            }
            task.stores.values_mut().try_for_each(Store::commit)?;
            task.wants_commit = false;
            task.has_new_metadata = false;
        }

        let now = self.now.monotonic;
        self.commit = Commit::Idle;
        self.writer.is_dirty = false;
        self.committed_at = now;
        self.committed_wall = self.now.wall;
        self.next_commit = now.plus_ms(self.commit_pause_ms());

        if self.next_purge <= now {
            self.next_purge = now.plus_ms(self.plan.settings.purge_interval_ms);
            self.purge();
        }
        Ok(())
    }

    /// Asks the brokers to delete the records of repartition topics that lie below the tasks'
    /// committed offsets. Failures are ignored, since the next purge covers the same records.
    fn purge(&mut self) {
        let tasks = self.tasks.values();
        for queue in tasks.flat_map(|assigned| &assigned.task.inputs.queues) {
            let TopicPartition {
                topic: name,
                partition: partition_index,
            } = queue.partition.clone();
            if self.plan.repartition_topics.contains_key(&name)
                && let Some(offset @ 1..) = queue.committed
                && let Some(leader) = self.admin.leader(&queue.partition)
            {
                let partitions = vec![DeleteRecordsPartition {
                    partition_index,
                    offset,
                }];
                let request = DeleteRecordsRequest {
                    topics: vec![DeleteRecordsTopic { name, partitions }],
                    timeout_ms: 0,
                };
                let session = self.admin.session_mut();
                session.send(self.now.monotonic, &leader, (0, 2), request);
            }
        }
    }
}

/// Drives a non-transactional commit of `offsets`, without blocking. Call it repeatedly with
/// the same `call`, which tracks the request. Returns true once the coordinator has accepted
/// the commit.
fn commit_offsets(
    offsets: &GroupOffsets,
    member: &Member,
    admin: &mut Admin,
    call: &mut Call,
) -> Result<bool, ThreadError> {
    let partitions = offsets
        .offsets
        .iter()
        .enumerate()
        .map(|(index, (input, offset))| {
            let partition = OffsetCommitRequestPartition {
                partition_index: input.partition,
                committed_offset: *offset,
                committed_leader_epoch: offsets.leader_epochs[index],
                committed_metadata: Some(offsets.metadata[index].clone()),
                ..Default::default()
            };
            (input.topic.clone(), partition)
        });
    let request = |group_id| {
        let topics = grouped(partitions).map(|(name, partitions)| OffsetCommitRequestTopic {
            name,
            partitions,
            ..Default::default()
        });
        OffsetCommitRequest {
            group_id,
            member_id: member.id.clone(),
            generation_id_or_member_epoch: member.epoch,
            topics: topics.collect(),
            ..Default::default()
        }
    };
    let Some(response) = admin.poll_group(call, 9, request)? else {
        return Ok(false);
    };

    let results = response.topics.iter().flat_map(|topic| &topic.partitions);
    let mut codes = results.map(|partition| partition.error_code);
    match ErrorCode::of(codes.find(|code| *code != 0).unwrap_or(0)) {
        error @ (ErrorCode::StaleMemberEpoch
        | ErrorCode::FencedMemberEpoch
        | ErrorCode::UnknownMemberId
        | ErrorCode::GroupIdNotFound
        | ErrorCode::UnknownTopicOrPartition) => Err(ThreadError::Recoverable(format!(
            "the commit was refused with {}",
            error.name()
        ))),
        error => Ok(admin.is_accepted(error)?),
    }
}
