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
//! that it is idle, and one that is dead, paused or restoring while its input has records is never
//! taken for idle. That holds for the tasks of other applications too, if their stages are known.
//!
//! A task that holds records back, as an outer join does, commits its output time: the oldest
//! timestamp that it may still emit. That time travels downstream together with completeness.

use std::collections::{BTreeMap, VecDeque};

use ottla_base::ids::TopicPartition;
use ottla_base::ids::grouped;
use ottla_base::time::Instant;
use ottla_base::tree::IntoTree as _;
use ottla_protocol::Str;

use super::StreamThread;
use super::admin::{Admin, Call};
use super::assigned::AssignedTask;
use super::merge::needs_progress_polling;
use super::offsets::{self, Committed};
use crate::Result;
use crate::task::{Disorder, Lanes, ObservedTime, Progress, Watermark};
use crate::topology::{NodeId, Plan, Stage};

/// The bounds of the pause between rounds, which grows with the time that tasks have been stalled.
const PAUSE_MS_MIN: i64 = 3;
const PAUSE_MS_MAX: i64 = 1_000;
/// The stall after which a thread commits early, and the least time between such commits.
const STALL_MS: i64 = 100;
/// The most goals of an upstream task. Beyond it, a new one replaces the last.
const GOALS_MAX: usize = 32;

/// A thread's record of the progress of upstream tasks, with the state of the offset poll that
/// refreshes it.
#[derive(Clone, Default)]
pub(super) struct Watermarks {
    /// The stages that rounds look at, each after those upstream of it.
    stages: Vec<Stage>,
    disorder: BTreeMap<Str, Disorder>,
    /// The metadata epoch by whose partition counts `disorder` was found.
    disorder_epoch: Option<u64>,
    round: Option<Round>,
    ended_at: Instant,
    /// The tasks of each stage, by their partitions.
    tasks: Vec<Vec<Upstream>>,
    /// The progress of the slowest task that writes each topic.
    topics: BTreeMap<Str, Progress>,
    /// The highest timestamp of the last records of the application's tasks, if all of them lie in
    /// the future.
    future_time: Option<i64>,
}

/// One round of the requests from which watermarks are computed. It fetches the upstream groups'
/// committed offsets, and then the topics' end offsets.
#[derive(Clone, Default)]
struct Round {
    began_at: Instant,
    /// The metadata epoch at the start. The round waits for a later one, since an input may have
    /// gained partitions.
    metadata_epoch: Option<u64>,
    /// The groups that have not responded yet.
    groups: BTreeMap<Str, Call>,
    committed: BTreeMap<Str, BTreeMap<TopicPartition, Committed>>,
    /// The pending ListOffsets requests, one for each leader. They follow the committed offsets.
    lookups: Option<Vec<EndLookup>>,
    ends: BTreeMap<TopicPartition, i64>,
}

/// A ListOffsets request for the ends of one leader's partitions.
#[derive(Clone)]
struct EndLookup {
    call: Call,
    partitions: Vec<TopicPartition>,
}

/// The tracked progress of a task that writes to another task's input topic. It is used to compute
/// the reading task's watermark.
#[derive(Clone, Default)]
struct Upstream {
    /// The progress of its inputs, as far as the task has processed them.
    inputs: Progress,
    /// The goals of the rounds that it has not reached, oldest first.
    goals: VecDeque<Goal>,
    /// The progress of its output.
    output: Progress,
    /// The time of its events, in a subtopology whose tasks share their time.
    reached: Option<ObservedTime>,
}

/// The next progress of an upstream task's inputs, and the offsets that the task must commit to
/// reach it.
#[derive(Clone)]
struct Goal {
    progress: Progress,
    offsets: Vec<i64>,
}

/// The committed offset and the end offset of one input of an upstream task.
struct InputOffsets {
    committed: i64,
    end: i64,
}

impl StreamThread {
    /// Sets which subtopologies of other applications write this application's input topics. This
    /// thread's watermarks follow their progress: see
    /// [`Topology::set_upstream`](crate::Topology::set_upstream).
    #[doc(hidden)]
    pub fn set_upstream(&mut self, stages: &[Stage]) {
        let watermarks = Watermarks::new(&self.plan, stages, &mut self.admin);
        if watermarks.stages != self.watermarks.stages {
            self.watermarks = watermarks;
            for assigned in self.tasks.values_mut() {
                assigned
                    .task
                    .inputs
                    .lanes_mut()
                    .for_each(Lanes::forget_progress);
            }
        }
    }

    /// Returns, for each task that waits for a watermark, how long it has been stalled.
    fn stalls_ms(&self) -> impl Iterator<Item = i64> {
        let stalls = self.tasks.values().filter_map(AssignedTask::stall);
        stalls.map(|stall| self.now.monotonic.ms_since(stall.since))
    }

    /// Returns when to next ask how far the upstream tasks have processed their input. Returns
    /// `None` while such a poll is under way, or if no task needs it.
    pub(super) fn next_progress_poll(&self) -> Option<Instant> {
        if self.watermarks.round.is_some() {
            return None;
        }

        let running = self.tasks.values().filter(|assigned| assigned.is_running());
        let backlogs = running.filter_map(|assigned| assigned.merge?.backlog.since());
        let backlogs_ms = backlogs.map(|since| self.now.monotonic.ms_since(since));
        let pause_ms = match self.stalls_ms().chain(backlogs_ms).min() {
            Some(ms) => (ms / 4).clamp(PAUSE_MS_MIN, PAUSE_MS_MAX),
            None if self.running_tasks().any(needs_progress_polling) => PAUSE_MS_MAX,
            None => return None,
        };
        Some(self.watermarks.ended_at.plus_ms(pause_ms))
    }

    /// Tells whether a stalled event-time watermark may be waiting for this thread to commit. That
    /// is assumed if an upstream task on this thread has uncommitted offsets, and both the stall
    /// and the last commit are at least `STALL_MS` old.
    pub(super) fn blocks_watermark(&self) -> bool {
        let mut upstream = self
            .running_tasks()
            .filter(|task| self.plan.order.upstream.contains(&task.id.subtopology));
        self.stalls_ms().any(|ms| ms >= STALL_MS)
            && self.now.monotonic.ms_since(self.committed_at) >= STALL_MS
            && upstream.any(|task| self.has_uncommitted_offsets(task))
    }

    /// Starts or advances a poll of the upstream tasks' committed offsets and end offsets, and
    /// gives this thread's tasks their watermarks when it completes.
    pub(super) fn poll_watermarks(&mut self) -> Result {
        self.watermarks.find_disorder(&self.admin);
        for assigned in self.tasks.values_mut() {
            for queue in &mut assigned.task.inputs.queues {
                if let Some(lanes) = &mut queue.lanes {
                    let disorder = self.watermarks.disorder.get(&queue.partition.topic);
                    lanes.disorder = disorder.copied().unwrap_or_default();
                }
            }
        }

        let now = self.now.monotonic;
        let stages = &self.watermarks.stages;
        let mut round = match self.watermarks.round.take() {
            Some(round) => round,
            None if self.next_progress_poll().is_some_and(|at| at <= now) => {
                Round::begin(now, stages, &mut self.admin)
            }
            None => return Ok(()),
        };

        // The offsets need not wait for the metadata: a new partition counts as not read at all.
        round.poll_groups(stages, &mut self.admin)?;
        let has_new_metadata = round.metadata_epoch < Some(self.admin.session().metadata_epoch());
        if round.lookups.is_none() && round.groups.is_empty() && has_new_metadata {
            round.lookups = Some(self.end_lookups());
        }
        if !round.poll_high_watermarks(&mut self.admin)? {
            self.watermarks.round = Some(round);
            return Ok(());
        }

        self.watermarks.update(&self.plan, &mut self.admin, &round);
        self.watermarks.future_time = round.future_time(&self.plan);
        for assigned in self.tasks.values_mut() {
            self.watermarks
                .assign_watermarks(assigned, &mut self.admin, &round);
        }
        Ok(())
    }

    /// Prepares the lookups of the end offsets of this thread's merged inputs and of the upstream
    /// tasks' inputs. A partition without a leader is left out.
    fn end_lookups(&self) -> Vec<EndLookup> {
        let queues = self.running_tasks().flat_map(|task| &task.inputs.queues);
        let merged = queues.filter(|queue| queue.lanes.is_some());
        let own = merged.map(|queue| queue.partition.clone());
        let stages = self.watermarks.stages.iter();
        let upstream = stages.flat_map(|stage| partitions(&self.admin, stage));

        let wanted = own.chain(upstream).into_set();
        let with_leaders = wanted.into_iter().filter_map(|place| {
            let (leader, _) = self.admin.cluster().leader(&place.topic, place.partition)?;
            Some((leader, place))
        });
        grouped(with_leaders)
            .map(|(_, partitions)| EndLookup {
                call: Call::default(),
                partitions,
            })
            .collect()
    }
}

impl Watermarks {
    /// Creates the tracker of watermarks, which tell each task how far its upstream subtopologies
    /// have advanced in stream time. `foreign` lists the upstream subtopologies that belong to
    /// other applications.
    pub(crate) fn new(plan: &Plan, foreign: &[Stage], admin: &mut Admin) -> Self {
        let order = &plan.order;
        // Only a task that merges by time follows other applications.
        let mut stages = if order.sources.is_empty() {
            Vec::new()
        } else {
            foreign.to_vec()
        };
        for id in &order.sequence {
            if order.upstream.contains(id) || order.sharing.contains_key(id) {
                stages.push(plan.stage(*id));
            }
        }

        admin.watch(plan, &stages);
        Self {
            tasks: vec![Vec::new(); stages.len()],
            stages,
            ..Self::default()
        }
    }

    /// Recomputes which topics upstream tasks may write out of timestamp order. It does so after
    /// each metadata change, since the result depends on partition counts.
    fn find_disorder(&mut self, admin: &Admin) {
        let epoch = admin.session().metadata_epoch();
        if self.disorder_epoch == Some(epoch) {
            return;
        }
        self.disorder_epoch = Some(epoch);

        let stages = &self.stages;
        let mut disorder = BTreeMap::<Str, Disorder>::new();
        for stage in stages {
            let keeps_order = stage.ordered_tasks_max >= Some(task_count(admin, &stage.inputs));
            let own = Disorder {
                has_held_records: stage.holds_records,
                is_mixed: !keeps_order,
            };
            let of_inputs = stage.inputs.iter().filter_map(|topic| disorder.get(topic));
            let of_stage = of_inputs.copied().fold(own, Disorder::and);

            for topic in &stage.outputs {
                // Several applications write one partition at their own paces.
                let has_other_writer = stages
                    .iter()
                    .any(|other| other.group != stage.group && other.outputs.contains(topic));
                let of_topic = disorder.entry(topic.clone()).or_default();
                *of_topic = of_topic.and(of_stage);
                of_topic.is_mixed |= has_other_writer;
            }
        }
        self.disorder = disorder;
    }

    /// Recomputes the watermarks: how far in time each upstream task, and each topic that it
    /// writes, has progressed. `round` holds freshly polled committed offsets and end offsets.
    fn update(&mut self, plan: &Plan, admin: &mut Admin, round: &Round) {
        self.ended_at = admin.now;
        // A writer is missing here only in a cycle, and is not waited for.
        self.topics.clear();
        for (stage, tasks) in self.stages.iter().zip(&mut self.tasks) {
            let writers = stage
                .inputs
                .iter()
                .filter_map(|topic| self.topics.get(topic).copied());
            let of_inputs = writers.fold(Progress::complete(round.began_at), Progress::min);

            // The group's coordinator creates the internal topics only once a member has joined.
            let is_internal = |topic: &Str| {
                let mut stages = self.stages.iter();
                stages.any(|other| other.group == stage.group && other.outputs.contains(topic))
            };
            let is_missing = |topic: &Str| partition_count(admin, topic) == 0 && is_internal(topic);
            let mut slowest = if stage.inputs.iter().any(is_missing) {
                Progress::default()
            } else {
                Progress::complete(round.began_at)
            };

            tasks.resize(task_count(admin, &stage.inputs), Upstream::default());
            for (task, index) in tasks.iter_mut().zip(0..) {
                let inputs = inputs(admin, stage, index);
                match round.input_offsets(stage, &inputs) {
                    Some(offsets) => {
                        let output_time = round.output_watermark(stage, &inputs);
                        task.update(of_inputs, &offsets, output_time);
                    }
                    None => admin.refresh_after_backoff(),
                }

                if let Some(sources) = watermark_sources(plan, stage) {
                    let time =
                        round.committed_stream_time(plan, stage, &inputs, sources, admin.wall);
                    let since = round.began_at;
                    if task.reached.is_none_or(|reached| reached.time < time) {
                        task.reached = Some(ObservedTime { time, since });
                    }
                }
                slowest = slowest.min(task.output);
            }

            for topic in &stage.outputs {
                let progress = self.topics.entry(topic.clone()).or_insert(slowest);
                *progress = progress.min(slowest);
            }
        }
    }

    /// Returns the group furthest upstream that has not committed all the input which existed at
    /// `since`, if that is the group of another application.
    pub(crate) fn group_behind(&self, own_group: &str, since: Instant) -> Option<Str> {
        let is_behind =
            |task: &Upstream| !task.goals.is_empty() && !task.inputs.has_waited(since, 0);
        let mut stages = self.stages.iter().zip(&self.tasks);
        let (stage, _) = stages.find(|(_, tasks)| tasks.iter().any(is_behind))?;
        (*stage.group != *own_group).then(|| stage.group.clone())
    }

    /// Tells a task how far each upstream task has got in stream time, by setting the watermarks of
    /// its input queues. They come from `round`, a completed poll of upstream offsets.
    fn assign_watermarks(&self, assigned: &mut AssignedTask, admin: &mut Admin, round: &Round) {
        let AssignedTask { task, merge, .. } = assigned;
        let plan = &*task.plan;
        let since = round.began_at;
        if let Some(merge) = merge {
            merge.future.shared_time = self.future_time;
        }

        for queue in &mut task.inputs.queues {
            let Some(lanes) = &mut queue.lanes else {
                continue;
            };
            let Some(&end) = round.ends.get(&queue.partition) else {
                admin.refresh_after_backoff();
                continue;
            };
            self.offer_watermarks(plan, admin, round, &queue.partition.topic, end, lanes);
        }

        if let Some(merge) = merge
            && let Some((_, tasks)) = self.subtopology_progress(plan, task.id.subtopology)
            && let Some(time) = combined_watermark(tasks, plan.settings.watermark_idle_ms)
            && merge.shared.is_none_or(|shared| shared.time < time)
        {
            merge.shared = Some(ObservedTime { time, since });
        }
    }

    /// Offers each lane of a partition of `topic` the watermark of the task that writes it. The
    /// watermarks hold from the offset `end` on.
    fn offer_watermarks(
        &self,
        plan: &Plan,
        admin: &Admin,
        round: &Round,
        topic: &Str,
        end: i64,
        lanes: &mut Lanes,
    ) {
        let since = round.began_at;
        let watermark = |time, steady_time, progress| Watermark {
            end,
            reached: ObservedTime { time, since },
            steady_time,
            progress,
        };

        let writer = plan.order.writers.get(topic);
        let tracked = writer.and_then(|writer| self.subtopology_progress(plan, writer.subtopology));
        let (Some(writer), Some((stage, tasks))) = (writer, tracked) else {
            // No task of this application writes the topic, so its single lane gets no time.
            let progress = *self.topics.get(topic).unwrap_or(&Progress::complete(since));
            lanes.offer(0, watermark(-1, -1, progress));
            return;
        };

        lanes.add_writers(tasks.len());
        lanes.counted_at = since;
        for index in 0..lanes.writers() {
            let inputs = inputs(admin, stage, index as i32);
            let time =
                round.committed_stream_time(plan, stage, &inputs, &writer.sources, admin.wall);
            let steady_time = inputs
                .iter()
                .filter_map(|input| round.committed(stage, input)?.marks.steady_time())
                .fold(time, i64::min);

            // A topic that was created again may have fewer partitions, and so fewer tasks.
            let progress = match tasks.get(index) {
                Some(task) => task.output,
                None => Progress::complete(since),
            };
            lanes.offer(index, watermark(time, steady_time, progress));
        }
    }

    /// Looks up the watermark tracking for a subtopology of this application, as opposed to an
    /// upstream application. Returns its topics and consumer group, and each task's progress, or
    /// `None` if it is not tracked.
    fn subtopology_progress(&self, plan: &Plan, subtopology: u32) -> Option<(&Stage, &[Upstream])> {
        let index = self.stages.iter().position(|stage| {
            stage.subtopology == subtopology && stage.group == plan.settings.application_id
        })?;
        Some((&self.stages[index], &self.tasks[index]))
    }
}

/// Combines the event times that a subtopology's tasks have reached into one watermark. It is the
/// minimum over the tasks that have not been idle for `idle_ms`. If all are idle, it is the
/// maximum.
fn combined_watermark(tasks: &[Upstream], idle_ms: i64) -> Option<i64> {
    let busy_times = tasks.iter().filter_map(|task| {
        let reached = task.reached?;
        let is_idle = task.inputs.has_waited(reached.since, idle_ms);
        (!is_idle).then_some(reached.time)
    });
    let all_times = tasks.iter().filter_map(|task| Some(task.reached?.time));
    busy_times.min().or_else(|| all_times.max())
}

/// Returns the source nodes of the subtopology `stage` whose committed stream times serve
/// downstream tasks as watermarks. Returns `None` if there are none, or if `stage` belongs to
/// another application.
fn watermark_sources<'a>(plan: &'a Plan, stage: &Stage) -> Option<&'a [NodeId]> {
    let sources = plan.order.sharing.get(&stage.subtopology)?;
    (stage.group == plan.settings.application_id).then_some(sources)
}

impl Round {
    /// Begins a round, and requests the metadata that it waits for.
    fn begin(now: Instant, stages: &[Stage], admin: &mut Admin) -> Self {
        let groups = stages
            .iter()
            .map(|stage| (stage.group.clone(), Call::default()));
        Self {
            began_at: now,
            metadata_epoch: (!stages.is_empty()).then(|| admin.refresh()),
            groups: groups.into_map(),
            ..Self::default()
        }
    }

    /// Polls for the offsets that the consumer groups of `stages` have committed on their input
    /// topics. Groups whose offsets have already arrived are skipped.
    fn poll_groups(&mut self, stages: &[Stage], admin: &mut Admin) -> Result {
        for (group, mut call) in std::mem::take(&mut self.groups) {
            let own = stages.iter().filter(|stage| stage.group == group);
            let inputs: Vec<_> = own.flat_map(|stage| partitions(admin, stage)).collect();
            if let Some(offsets) =
                offsets::poll_group_offsets(admin, &group, &mut call, &inputs, false)?
            {
                self.committed.insert(group, offsets);
            } else {
                self.groups.insert(group, call);
            }
        }
        Ok(())
    }

    /// Polls the pending requests for the partitions' high watermarks. Returns true once every
    /// leader has responded or failed. A failed lookup is repeated in the next round, and delays
    /// only the tasks downstream of its partition.
    fn poll_high_watermarks(&mut self, admin: &mut Admin) -> Result<bool> {
        let Some(lookups) = &mut self.lookups else {
            return Ok(false);
        };
        for mut lookup in std::mem::take(lookups) {
            let ends = admin.high_watermarks(&mut lookup.call, &lookup.partitions)?;
            self.ends.extend(ends);
            if lookup.call.is_under_way() {
                lookups.push(lookup);
            }
        }
        Ok(lookups.is_empty())
    }

    /// Returns the offset that an upstream subtopology's group has committed for `partition`, as
    /// fetched in this poll.
    fn committed(&self, stage: &Stage, partition: &TopicPartition) -> Option<&Committed> {
        self.committed.get(&stage.group)?.get(partition)
    }

    /// Returns the offsets of an upstream task's `inputs`, or `None` if one's end is unknown.
    fn input_offsets(&self, stage: &Stage, inputs: &[TopicPartition]) -> Option<Vec<InputOffsets>> {
        let offsets = inputs.iter().map(|input| {
            let commit = self.committed(stage, input);
            Some(InputOffsets {
                committed: commit.map_or(0, |commit| commit.offset),
                end: *self.ends.get(input)?,
            })
        });
        offsets.collect()
    }

    /// Returns the highest timestamp of the last records of the application's tasks, if all of them
    /// lie in the future.
    fn future_time(&self, plan: &Plan) -> Option<i64> {
        let commits = self.committed.get(&plan.settings.application_id)?.values();
        let mut highest = None;
        for commit in commits.filter(|commit| commit.offset > 0) {
            let time = commit.marks.future_time()?;
            highest = highest.max(Some(time));
        }
        highest
    }

    /// Returns the highest stream time that an upstream subtopology has committed for its nodes
    /// `sources` on the partitions `inputs`, or −1 if none. Times far ahead of the wall clock
    /// `wall` are ignored, since older releases may have committed such times.
    fn committed_stream_time(
        &self,
        plan: &Plan,
        stage: &Stage,
        inputs: &[TopicPartition],
        sources: &[NodeId],
        wall: i64,
    ) -> i64 {
        let names = || sources.iter().map(|node| &plan.topology.nodes[*node].name);
        let commits = inputs
            .iter()
            .filter_map(|partition| self.committed(stage, partition));
        let times = commits.flat_map(|commit| names().filter_map(|name| commit.marks.get(name)));
        times
            .filter(|time| !crate::task::is_ahead(*time, wall))
            .fold(-1, i64::max)
    }

    /// Returns the oldest timestamp that an upstream task may still emit from its buffered records,
    /// as of its last commit. `stage` and the partitions `inputs` identify the task. Returns
    /// `i64::MAX` if the stage never buffers records.
    fn output_watermark(&self, stage: &Stage, inputs: &[TopicPartition]) -> i64 {
        if !stage.holds_records {
            return i64::MAX;
        }
        inputs
            .iter()
            .filter_map(|partition| self.committed(stage, partition)?.output_time())
            .fold(-1, i64::max)
    }
}

impl Upstream {
    /// Advances an upstream task's watermark. Its inputs' watermark, `of_inputs`, takes effect once
    /// the task has committed up to their present end offsets. That target stays fixed until
    /// reached, since a busy task never catches up with a moving end. `output_time` caps the
    /// resulting watermark.
    fn update(&mut self, of_inputs: Progress, offsets: &[InputOffsets], output_time: i64) {
        self.goals.truncate(GOALS_MAX - 1);
        self.goals.push_back(Goal {
            progress: of_inputs,
            offsets: offsets.iter().map(|input| input.end).collect(),
        });

        // A topic that was created again may end before the goal.
        let is_reached = |goal: &mut Goal| {
            std::iter::zip(offsets, &goal.offsets)
                .all(|(input, wanted)| input.committed >= input.end.min(*wanted))
        };
        while let Some(goal) = self.goals.pop_front_if(is_reached) {
            self.inputs = goal.progress;
        }

        self.output = Progress {
            time: self.inputs.time.min(output_time),
            ..self.inputs
        };
    }
}

/// Returns the number of tasks that write a repartition topic, or 0 for any other topic.
pub(super) fn writer_count(plan: &Plan, admin: &Admin, topic: &Str) -> usize {
    let Some(writer) = plan.order.writers.get(topic) else {
        return 0;
    };
    let sources = &plan.subtopologies[&writer.subtopology].sources;
    task_count(admin, sources.keys())
}

fn partition_count(admin: &Admin, topic: &Str) -> i32 {
    admin.cluster().partition_count(topic)
}

/// Returns the number of tasks of a subtopology that reads the topics `inputs`, which is their
/// largest partition count.
fn task_count<'a>(admin: &Admin, inputs: impl IntoIterator<Item = &'a Str>) -> usize {
    inputs
        .into_iter()
        .map(|topic| partition_count(admin, topic))
        .max()
        .unwrap_or(0) as usize
}

/// Lists the input partitions of all tasks of the subtopology that `stage` describes.
fn partitions(admin: &Admin, stage: &Stage) -> Vec<TopicPartition> {
    (0..task_count(admin, &stage.inputs) as i32)
        .flat_map(|index| inputs(admin, stage, index))
        .collect()
}

/// Returns the input partitions of task number `index` in the subtopology that `stage` describes.
fn inputs(admin: &Admin, stage: &Stage, index: i32) -> Vec<TopicPartition> {
    let topics = stage
        .inputs
        .iter()
        .filter(|topic| index < partition_count(admin, topic));
    topics
        .map(|topic| TopicPartition::new(topic.clone(), index))
        .collect()
}
