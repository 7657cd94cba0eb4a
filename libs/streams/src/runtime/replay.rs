//! The commits that move a task from one stage of its [`ReplayState`] to the next, and
//! [`ReplayCheck`].

use std::collections::BTreeMap;

use ottla_client::Consumer;

use super::admin::{Admin, Call, Partition};
use super::fetching::end_offset;
use super::offsets::Committed;
use super::{Event, Role, StreamThread};
use crate::task::{ReplayState, Task};
use crate::{ErrorKind, Result};

/// The progress of a check that a stream task will not process any input twice. It applies to a
/// task that now uses transactions, but may have run without them before.
#[derive(Clone)]
pub(super) struct ReplayCheck {
    /// The inputs that are left to check, each with its committed offset.
    inputs: Vec<(Partition, i64)>,
    ask: Call,
}

impl ReplayCheck {
    /// Prepares to check whether a restarted task will process some input twice. `all` holds the
    /// committed offsets. The check is skipped unless the previous run flagged reprocessing as
    /// harmful in its commit metadata.
    pub fn new(task: &Task, all: &BTreeMap<Partition, Committed>) -> Self {
        let queues = &task.inputs.queues;
        let resumed = queues.iter().filter(|queue| queue.committed.is_some());
        let mut commits = resumed.filter_map(|queue| all.get(&queue.partition));
        let mut inputs = Vec::new();
        if commits.any(|commit| commit.marks.is_replay_harmful()) {
            inputs.extend(queues.iter().map(|queue| (queue.partition.clone(), queue.committed.unwrap_or(0))));
        }
        Self { inputs, ask: Call::default() }
    }

    /// Guards against processing input twice after a task ran without transactions. Returns false
    /// while it waits for the inputs' high watermarks, and true once the task may start. Records
    /// beyond the committed offsets may already have been processed, so they cause an error. With
    /// an explicit `at_least_once`, they are only reported in `events`.
    pub fn allows(&mut self, admin: &mut Admin, task: &Task, events: &mut Vec<Event>) -> Result<bool> {
        while let Some((partition, from)) = self.inputs.last().cloned() {
            let Some(((topic, index), end)) = admin.high_watermarks(&mut self.ask, &[partition])?.pop()
            else {
                return Ok(false);
            };
            if from < end {
                let settings = &task.plan.settings;
                let finding = format!(
                    "{topic}-{index}: offsets {from} to {} may be processed twice after a run without \
                     transactions, which can make the resulting tables wrong. Allow the transactional ids that \
                     begin with {}-, and rebuild the tables with kafka-streams-application-reset",
                    end - 1,
                    settings.application_id
                );
                if !settings.accepts_harmful_replay {
                    return Err(ErrorKind::State.because(format!(
                        "{finding}. To go on with tables that may be wrong, set processing.guarantee=at_least_once"
                    )));
                }
                events.push(Event::Skipped(ErrorKind::Cluster.because(finding)));
            }
            self.inputs.pop();
            self.ask = Call::default();
        }
        Ok(true)
    }
}

impl StreamThread {
    /// Advances each task through its phases: starting, replaying input after a crash, running and
    /// stopped. Each change is saved by a commit, so that the task's next owner can tell whether it
    /// stopped cleanly. Call this before revoked tasks are closed.
    pub(super) fn update_task_phases(&mut self) {
        if !self.commit.is_idle() {
            return;
        }
        // A mark that stays is worth waiting for the group only if it would stop the next start.
        let may_unmark = self.member.has_lease(self.now.monotonic) || self.plan.lacks_transactions();
        for assigned in self.tasks.values_mut().filter(|assigned| assigned.is_running()) {
            let task = &mut assigned.task;
            if matches!(task.run, ReplayState::Starting | ReplayState::Replayed) && !task.wants_commit {
                task.run = ReplayState::Running;
            }
            let is_replayed =
                task.run == ReplayState::Replaying && poll_replay_finished(task, &self.consumer);
            let stays = self.member.target.get(&task.id) == Some(&Role::Active);
            task.run = match task.run {
                ReplayState::Stopped if stays && has_position(task, &self.consumer) => ReplayState::Starting,
                ReplayState::Replaying if is_replayed => ReplayState::Replayed,
                ReplayState::Running if !stays && may_unmark => ReplayState::Stopped,
                _ => continue,
            };
            task.has_new_marks = true;
            task.wants_commit = true;
        }
    }
}

/// Tells whether the consumer knows its offset in at least one of the task's input partitions. The
/// task needs this to record that it is running, which it does in an offset commit's metadata.
pub(super) fn has_position(task: &Task, consumer: &Consumer) -> bool {
    task.inputs.queues.iter().any(|queue| consumer.position(&queue.partition).is_some())
}

/// Tells whether a task has finished reprocessing its input after a crash. Each partition's end
/// offset is remembered as the target when first seen, so newer records do not extend the replay.
fn poll_replay_finished(task: &mut Task, consumer: &Consumer) -> bool {
    let mut is_replayed = true;
    for queue in &mut task.inputs.queues {
        let Some(end) = end_offset(consumer, queue) else {
            is_replayed = false;
            continue;
        };
        // A topic that was created again may end earlier.
        let goal = end.min(*queue.replay_end.get_or_insert(end));
        is_replayed &= queue.position(consumer.position(&queue.partition)) >= Some(goal);
    }
    is_replayed
}
