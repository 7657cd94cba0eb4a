//! [`Watermarks`]: how far the tasks upstream have come, wherever they run.
//!
//! A round asks for the group's offsets, and then for the ends of the topics. A task's output is
//! written before its commit, so it lies before those ends. No task has to say that it is idle, and
//! one that is dead or restoring while its input has records is never taken for idle.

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

/// The pause between rounds. It grows with the time for which tasks have stood still.
const PAUSE_MS_MIN: i64 = 50;
const PAUSE_MS_MAX: i64 = 1_000;
/// A thread whose task has stood still for so long commits early, at most this often.
const STALL_MS: i64 = 100;

#[derive(Clone, Default)]
pub(super) struct Watermarks {
    round: Option<Round>,
    ended_at: Instant,
    upstream: BTreeMap<TaskId, Upstream>,
}

#[derive(Clone, Default)]
struct Round {
    began_at: Instant,
    /// The round waits for later metadata than this, since an input may have grown.
    metadata_epoch: Option<u64>,
    ask: Call,
    committed: Option<BTreeMap<Partition, Committed>>,
    /// The questions for ends that are open, one for each leader.
    asks: Vec<(Call, Vec<Partition>)>,
    ends: BTreeMap<Partition, i64>,
}

#[derive(Clone, Default)]
struct Upstream {
    /// It has passed on all that the application's inputs held at this moment.
    complete_at: Instant,
    /// The next such moment, and the offsets that it has to commit for it.
    goal: Option<(Instant, Vec<i64>)>,
}

impl StreamThread {
    /// For each task that a watermark holds up, the time since its last record.
    fn stalls_ms(&self) -> impl Iterator<Item = i64> {
        self.tasks.values().filter_map(|it| Some(self.now.monotonic.ms_since(it.merge?.awaited?.1)))
    }

    /// `None` while a round is under way, or none is needed.
    pub(super) fn next_round(&self) -> Option<Instant> {
        let pause_ms = self.stalls_ms().min().map(|ms| (ms / 4).clamp(PAUSE_MS_MIN, PAUSE_MS_MAX));
        let pause_ms = pause_ms.or_else(|| self.running().any(emits_on_close).then_some(PAUSE_MS_MAX))?;
        self.watermarks.round.is_none().then(|| self.watermarks.ended_at.plus_ms(pause_ms))
    }

    /// Whether a task may be waiting for the commit of another one of this thread.
    pub(super) fn owes_watermark(&self) -> bool {
        let mut upstream =
            self.running().filter(|task| self.plan.order.upstream.contains(&task.id.subtopology));
        self.stalls_ms().any(|ms| ms >= STALL_MS)
            && self.now.monotonic.ms_since(self.committed_at) >= STALL_MS
            && upstream.any(|task| self.has_moved(task))
    }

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
        // A partition that gives no end holds up only the tasks behind it, until the next round.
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
        // By subtopology. Only a cycle has a writer that is not there yet, and is not waited for.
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
    /// Takes the committed offset and the end of each input. A busy task is never at its ends, but
    /// reaches those of an earlier round.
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

/// The count of the tasks that write a repartition topic; 0 for another topic.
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
