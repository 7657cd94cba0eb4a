//! [`Watermarks`]: how far the tasks upstream have come, wherever they run.
//!
//! A task that merges by time must know when an empty input can no longer deliver an older record.
//! The thread finds out in rounds. A round first fetches the committed offsets of the upstream
//! tasks, whose metadata holds their stream times, and then the end offsets of the topics. A task's
//! output is written before its commit, so all output up to a committed time lies before those
//! ends. Once a lane has been read up to its end, that time is its watermark.
//!
//! An upstream task is complete as of a round once it has committed the end offsets that the round
//! saw for its inputs, and the tasks upstream of it are complete too. So no task has to announce
//! that it is idle, and one that is dead or restoring while its input has records is never taken
//! for idle.

use std::collections::{BTreeMap, BTreeSet};

use ottla_base::ids::grouped;
use ottla_base::time::Instant;
use ottla_protocol::Str;

use super::StreamThread;
use super::admin::{Admin, Call, Partition};
use super::merge::emits_on_close;
use super::offsets::{self, Committed};
use crate::task::{Moment, Task, Watermark};
use crate::topology::Plan;
use crate::{Result, TaskId};

/// The bounds of the pause between rounds, which grows with the time that tasks have been stalled.
const PAUSE_MS_MIN: i64 = 50;
const PAUSE_MS_MAX: i64 = 1_000;
/// The stall after which a thread commits early, and the least time between such commits.
const STALL_MS: i64 = 100;

/// A thread's knowledge of the progress of upstream tasks, and the round that updates it.
#[derive(Clone, Default)]
pub(super) struct Watermarks {
    round: Option<Round>,
    ended_at: Instant,
    upstream: BTreeMap<TaskId, Upstream>,
}

/// One poll of the group's committed offsets, followed by the end offsets of the topics.
#[derive(Clone, Default)]
struct Round {
    began_at: Instant,
    /// The metadata epoch at the start. The round waits for a later one, since an input may have
    /// gained partitions.
    metadata_epoch: Option<u64>,
    ask: Call,
    committed: Option<BTreeMap<Partition, Committed>>,
    /// The pending ListOffsets requests, one for each leader.
    asks: Vec<(Call, Vec<Partition>)>,
    ends: BTreeMap<Partition, i64>,
}

/// The progress of one upstream task.
#[derive(Clone, Default)]
struct Upstream {
    /// The latest time such that the task has passed on all that the application's inputs held
    /// then.
    complete_at: Instant,
    /// The next value of `complete_at`, and the offsets that the task must commit to reach it.
    goal: Option<(Instant, Vec<i64>)>,
}

impl StreamThread {
    /// Returns, for each task that waits for a watermark, how long it has been stalled.
    fn stalls_ms(&self) -> impl Iterator<Item = i64> {
        self.tasks.values().filter_map(|it| Some(self.now.monotonic.ms_since(it.merge?.awaited?.1)))
    }

    /// Returns when the next round is due, or `None` while one is under way or none is needed.
    pub(super) fn next_round(&self) -> Option<Instant> {
        let pause_ms = self.stalls_ms().min().map(|ms| (ms / 4).clamp(PAUSE_MS_MIN, PAUSE_MS_MAX));
        let pause_ms = pause_ms.or_else(|| self.running().any(emits_on_close).then_some(PAUSE_MS_MAX))?;
        self.watermarks.round.is_none().then(|| self.watermarks.ended_at.plus_ms(pause_ms))
    }

    /// Tells whether a stalled task may be waiting for the commit of another task of this thread.
    pub(super) fn owes_watermark(&self) -> bool {
        let mut upstream =
            self.running().filter(|task| self.plan.order.upstream.contains(&task.id.subtopology));
        self.stalls_ms().any(|ms| ms >= STALL_MS)
            && self.now.monotonic.ms_since(self.committed_at) >= STALL_MS
            && upstream.any(|task| self.has_moved(task))
    }

    /// Starts or advances a round, and gives the tasks their watermarks when it ends.
    pub(super) fn follow_watermarks(&mut self) -> Result {
        let now = self.now.monotonic;
        let mut round = match self.watermarks.round.take() {
            Some(round) => round,
            None if self.next_round().is_some_and(|at| at <= now) => {
                let metadata_epoch = (!self.plan.order.upstream.is_empty()).then(|| self.admin.refresh());
                Round { began_at: now, metadata_epoch, ..Round::default() }
            }
            None => return Ok(()),
        };
        if round.committed.is_none() && round.metadata_epoch < Some(self.admin.session().metadata_epoch()) {
            let topics =
                self.plan.order.upstream.iter().flat_map(|id| self.plan.subtopologies[id].sources.keys());
            let count = |topic| self.admin.session().cluster().partition_count(topic);
            let inputs: Vec<_> =
                topics.flat_map(|it| (0..count(it)).map(|index| (it.clone(), index))).collect();
            round.committed = offsets::committed(&mut self.admin, &mut round.ask, &inputs, false)?;
            if round.committed.is_some() {
                let own = self.running().flat_map(|task| &task.inputs.queues).filter(|it| it.lanes.is_some());
                let all: BTreeSet<_> = own.map(|it| it.partition.clone()).chain(inputs).collect();
                let leader =
                    |it: &Partition| self.admin.session().cluster().leader(&it.0, it.1).map(|(id, _)| id);
                let by_leader = grouped(all.into_iter().filter_map(|it| Some((leader(&it)?, it))));
                round.asks = by_leader.map(|(_, partitions)| (Call::default(), partitions)).collect();
            }
        }
        // A partition without an end offset blocks only the tasks downstream, until the next round.
        for (mut ask, partitions) in std::mem::take(&mut round.asks) {
            round.ends.extend(self.admin.high_watermarks(&mut ask, &partitions)?);
            round.asks.extend(ask.is_under_way().then_some((ask, partitions)));
        }
        if round.committed.is_none() || !round.asks.is_empty() {
            self.watermarks.round = Some(round);
            return Ok(());
        }
        self.watermarks.update(&self.plan, &mut self.admin, &round);
        self.tasks.values_mut().for_each(|it| self.watermarks.offer(&mut it.task, &mut self.admin, &round));
        Ok(())
    }
}

impl Watermarks {
    fn update(&mut self, plan: &Plan, admin: &mut Admin, round: &Round) {
        self.ended_at = admin.now;
        // Keyed by subtopology. A writer is missing here only in a cycle, and is not waited for.
        let mut complete = BTreeMap::new();
        for &subtopology in &plan.order.upstream {
            let topics = plan.subtopologies[&subtopology].sources.keys();
            let writers =
                topics.filter_map(|it| complete.get(&plan.order.writers.get(it)?.subtopology).copied());
            let (at, mut slowest) = (writers.fold(round.began_at, Instant::min), round.began_at);
            for task in tasks(plan, admin, subtopology) {
                let spans = inputs(plan, admin, task)
                    .map(|it| Some((round.committed(&it).map_or(0, |it| it.offset), *round.ends.get(&it)?)));
                let upstream = self.upstream.entry(task).or_default();
                match spans.collect::<Option<Vec<_>>>() {
                    Some(spans) => upstream.update(at, &spans),
                    None => admin.refresh_after_backoff(),
                }
                slowest = slowest.min(upstream.complete_at);
            }
            complete.insert(subtopology, slowest);
        }
    }

    /// Gives each lane of a task the watermark that the round has found for its writer.
    fn offer(&self, task: &mut Task, admin: &mut Admin, round: &Round) {
        let (plan, since) = (&*task.plan, round.began_at);
        for queue in &mut task.inputs.queues {
            let Some(lanes) = &mut queue.lanes else { continue };
            let Some(&end) = round.ends.get(&queue.partition) else {
                admin.refresh_after_backoff();
                continue;
            };
            let Some(writer) = plan.order.writers.get(&queue.partition.0) else {
                lanes.offer(0, Watermark { end, reached: Moment { time: -1, since }, complete_at: since });
                continue;
            };
            let known = writers(plan, admin, &queue.partition.0);
            lanes.add_writers(known);
            lanes.counted_at = since;
            for index in 0..lanes.writers() {
                let id = TaskId { subtopology: writer.subtopology, partition: index as i32 };
                let names = || writer.sources.iter().map(|node| &plan.topology.nodes[*node].name);
                let commits = inputs(plan, admin, id).filter_map(|it| round.committed(&it));
                let time =
                    commits.flat_map(|it| names().filter_map(|name| it.marks.get(name))).fold(-1, i64::max);
                // A topic that was created again may have fewer partitions, and so fewer tasks.
                let complete_at =
                    self.upstream.get(&id).filter(|_| index < known).map_or(since, |it| it.complete_at);
                lanes.offer(index, Watermark { end, reached: Moment { time, since }, complete_at });
            }
        }
    }
}

impl Round {
    fn committed(&self, partition: &Partition) -> Option<&Committed> {
        self.committed.as_ref()?.get(partition)
    }
}

impl Upstream {
    /// Advances `complete_at`, given the committed offset and the end offset of each input. A busy
    /// task is never at its current ends, but does reach those of an earlier round.
    fn update(&mut self, at: Instant, spans: &[(i64, i64)]) {
        let newest = (at, spans.iter().map(|(_, end)| *end).collect());
        for goal in self.goal.take().into_iter().chain([newest]) {
            if spans.iter().zip(&goal.1).any(|((offset, end), wanted)| offset < wanted.min(end)) {
                self.goal = Some(goal);
                return;
            }
            self.complete_at = goal.0;
        }
    }
}

/// Returns the number of tasks that write a repartition topic, or 0 for any other topic.
pub(super) fn writers(plan: &Plan, admin: &Admin, topic: &Str) -> usize {
    plan.order.writers.get(topic).map_or(0, |it| tasks(plan, admin, it.subtopology).count())
}

fn tasks(plan: &Plan, admin: &Admin, subtopology: u32) -> impl Iterator<Item = TaskId> + use<> {
    let topics = plan.subtopologies[&subtopology].sources.keys();
    let count = topics.map(|topic| admin.session().cluster().partition_count(topic)).max();
    (0..count.unwrap_or(0)).map(move |partition| TaskId { subtopology, partition })
}

fn inputs(plan: &Plan, admin: &Admin, task: TaskId) -> impl Iterator<Item = Partition> {
    let topics = plan.subtopologies[&task.subtopology].sources.keys();
    let topics =
        topics.filter(move |topic| task.partition < admin.session().cluster().partition_count(topic));
    topics.map(move |topic| (topic.clone(), task.partition))
}
