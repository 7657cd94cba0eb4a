//! [`InputMerge`]: with watermarks, a task takes a record only when no input can have an older one.
//!
//! An input without a queued record holds the task up until its time has passed the record's, or
//! until it has delivered all that was written when the record came. An input of windows also has
//! to be idle: its time has stood still for `ottla.watermarks.idle.ms` since then.
//!
//! If only aggregations depend on the order, a record waits no longer than that for records that
//! are not written yet. It is then processed, and the stream time stays with the input behind.

use ottla_base::ids::TopicPartition;
use ottla_base::time::Instant;

use super::Event;
use super::backlog::Backlog;
use crate::Result;
use crate::task::{Disorder, FutureWindows, Lane, Lanes, ObservedTime, Progress, Task};

/// A record waits for records that are not written yet only if it leads by more than the grace
/// divided by this. Sparse inputs would otherwise delay every record.
const LEAD_DIVISOR: i64 = 10;
/// Closing windows without a record flushes the caches, so it is done at most this often.
const CLOSE_INTERVAL_MS: i64 = 1_000;
/// The time for which a task may be stalled before the application gets an event.
const PATIENCE_MS: i64 = 30_000;

/// The state of a stream task's merge of its input partitions into timestamp order. It tracks how
/// far event time has advanced, and which lagging input the task is waiting for.
#[derive(Clone, Copy, Default)]
pub(super) struct InputMerge {
    pub stall: Option<Stall>,
    /// The time that the other tasks of the subtopology have reached.
    pub shared: Option<ObservedTime>,
    pub backlog: Backlog,
    pub future: FutureWindows,
    /// The time before which no input has records held back or out of order.
    input_time: i64,
    /// The settled times of the inputs of windows, and of the events that are looked up in tables.
    windows: ProcessedTimeTracker,
    lookups: ProcessedTimeTracker,
    /// The next watermark time at which to close windows without a record. `closed_time` is the
    /// last such time.
    closing: Option<ObservedTime>,
    closed_time: i64,
    /// The value of `input_time` at the last closing.
    closed_input_time: i64,
    next_close: Instant,
    /// The beginning of the last wait that was reported.
    reported: Option<Instant>,
}

/// A task's wait for the input that blocks its next record.
#[derive(Clone, Copy)]
pub(super) struct Stall {
    /// The index of the input among the task's queues.
    pub input: usize,
    /// The time since which the task has waited, for this input or for others before it.
    pub since: Instant,
}

/// A tracker of the event time before which all input records have been processed, for inputs whose
/// timestamps are out of order.
#[derive(Clone, Copy, Default)]
struct ProcessedTimeTracker {
    time: i64,
    candidate: Option<ObservedTime>,
}

impl ProcessedTimeTracker {
    /// Updates and returns the event time before which all records have been processed. `latest` is
    /// the newest event time observed. It takes effect only after a delay: `progress` must show
    /// that all input written up to `idle_ms` after the observation has been processed.
    fn advance(&mut self, latest: ObservedTime, progress: Progress, idle_ms: i64) -> i64 {
        let has_settled =
            |candidate: &mut ObservedTime| progress.has_waited(candidate.since, idle_ms);
        if let Some(settled) = self.candidate.take_if(has_settled) {
            self.time = settled.time;
        }
        if latest.time > self.time {
            self.candidate.get_or_insert(latest);
        }
        self.time
    }
}

impl InputMerge {
    /// Caps the task's stream time at the oldest timestamp that its out-of-order inputs may still
    /// deliver, so that windows do not close too early.
    pub(crate) fn follow_progress(&mut self, task: &mut Task, now: Instant) {
        let disorder = disorder_causes(task);
        let idle_ms = task.plan.settings.watermark_idle_ms;
        self.input_time = i64::MAX;
        if disorder.any() {
            let latest_time = windowed_inputs(task)
                .map(Lanes::latest_time)
                .fold(self.closed_time, i64::max);
            let latest = ObservedTime {
                time: latest_time,
                since: now,
            };
            let progress = window_progress(task);
            let settled_time = self.windows.advance(latest, progress, idle_ms);
            self.input_time = progress.time;
            if disorder.is_mixed {
                self.input_time = self.input_time.min(settled_time);
            }
        }

        task.bounds.input_time = self.input_time;
        task.bounds.held_time = self.oldest_lookup_time(task, now);
        let mut inputs = task.inputs.lanes();
        if let Some(lanes) = inputs.find(|lanes| lanes.timing.orders_only_backlog) {
            self.backlog.follow(lanes, now);
        }
    }

    /// Emits the results of windows that hold only records from the future, once they are due.
    pub(crate) fn close_future_windows(&mut self, task: &mut Task, now: Instant) -> Result {
        if !self.future.observe(task, now) || !emits_on_close(task) {
            return Ok(());
        }

        let progress = window_progress(task);
        let idle_ms = task.plan.settings.watermark_idle_ms;
        let has_settled = |since| progress.has_waited(since, idle_ms);
        let Some(time) = self.future.take_time(now, has_settled) else {
            return Ok(());
        };

        for &node in &task.plan.clone().subtopologies[&task.id.subtopology].nodes {
            task.close_future_windows_of(node, time)?;
        }
        Ok(())
    }

    /// Returns how far back in event time a stream-table join may still look up rows: the timestamp
    /// of the oldest stream record still to be joined. Returns `None` if stream and table are
    /// processed in timestamp order, so that no old rows are needed.
    fn oldest_lookup_time(&mut self, task: &mut Task, now: Instant) -> Option<i64> {
        let needs_old_rows = |lanes: &Lanes| {
            lanes.timing.is_derived_table || (lanes.timing.looks_up && lanes.disorder.any())
        };
        if !task.inputs.lanes().any(needs_old_rows) {
            return None;
        }

        let events = task
            .inputs
            .lanes_mut()
            .filter(|lanes| lanes.timing.looks_up);
        let progress = events.filter_map(Lanes::processed).reduce(Progress::min)?;
        let latest = ObservedTime {
            time: task.inputs.stream_time(),
            since: now,
        };
        let idle_ms = task.plan.settings.watermark_idle_ms;
        let settled_time = self.lookups.advance(latest, progress, idle_ms);
        Some(progress.time.min(settled_time))
    }

    /// Processes the earliest record, by time, among the task's input queues. Returns false if no
    /// record can be processed yet.
    pub(crate) fn process_next(&mut self, task: &mut Task, now: Instant) -> Result<bool> {
        let since = self.stall.take().map_or(now, |stall| stall.since);
        let mut oldest: Option<Candidate> = None;
        let mut has_silent = false;
        for (input, queue) in task.inputs.queues.iter().enumerate() {
            let Some(lanes) = &queue.lanes else { continue };
            if lanes.awaits_followers() {
                self.stall = Some(Stall { input, since });
                return Ok(false);
            }

            has_silent |= lanes.has_silent();
            let Some(head) = lanes.head() else { continue };
            has_silent |= lanes.may_lack_writer(head);

            let is_event = lanes.timing.is_of_events();
            let candidate = Candidate {
                input,
                head,
                is_event,
            };
            if oldest.is_none_or(|oldest| candidate.precedes(oldest)) {
                oldest = Some(candidate);
            }
        }

        let Some(Candidate {
            input,
            head,
            is_event,
        }) = oldest
        else {
            self.close_windows(task, now)?;
            return Ok(false);
        };
        let may_wait = has_silent && !self.backlog.has_caught_up();
        if may_wait && is_event && head.time > 0 && !task.is_future(head.time) {
            let is_unblocked = task
                .inputs
                .lanes_mut()
                .any(|lanes| lanes.unblock(head.time - 1));
            if is_unblocked {
                return self.process_next(task, now);
            }
        }

        task.bounds.input_time = self.input_time;
        if may_wait && let Some(input) = await_or_pass(task, input, head) {
            self.stall = Some(Stall { input, since });
            return Ok(false);
        }
        process_head(task, input, head)
    }

    /// Returns a `Waiting` event if the task has been held up for `PATIENCE_MS` by an input topic
    /// that may still deliver older records. Each wait is reported only once.
    pub(crate) fn report(&mut self, task: &Task, now: Instant) -> Option<Event> {
        let Stall { input, since } = self.stall?;
        if now.ms_since(since) < PATIENCE_MS || self.reported == Some(since) {
            return None;
        }

        self.reported = Some(since);
        let TopicPartition { topic, .. } = &task.inputs.queues[input].partition;
        let reason = format!("task {} may still get older records from {topic}", task.id);
        Some(Event::Waiting(reason))
    }

    /// Closes the windows that the watermark has passed, while the task has no records to process.
    /// Normally a later record closes them, but this task's partitions may never receive another.
    fn close_windows(&mut self, task: &mut Task, now: Instant) -> Result {
        if now < self.next_close || !emits_on_close(task) {
            return Ok(());
        }

        let time = self.take_due_time(task, now);
        let has_advanced = self.closed_time < time;
        // The inputs may have kept the last closing from reaching its time.
        let has_more_room = self.closed_input_time < self.input_time.min(time);
        self.closed_time = time;

        if has_advanced || has_more_room {
            self.next_close = now.plus_ms(CLOSE_INTERVAL_MS);
            self.closed_input_time = self.input_time;
            task.bounds.input_time = self.input_time;
            task.close_windows(time)?;
        }
        Ok(())
    }

    /// Steps from `closed_time` through the times that the clock, the idle lanes and the other
    /// tasks have reached. Returns the last one before which no input can have a record.
    fn take_due_time(&mut self, task: &Task, now: Instant) -> i64 {
        let delay_ms = task.plan.settings.clock_delay_ms;
        let clock_time = delay_ms.map(|ms| task.wall_clock.saturating_sub(ms));
        let observed_now = |time| ObservedTime { time, since: now };
        let elsewhere = [
            clock_time.map(observed_now),
            task.overtaken_time().map(observed_now),
            self.shared,
        ];
        let reached = || {
            let idle_lanes = windowed_inputs(task).flat_map(Lanes::silent);
            idle_lanes
                .map(|lane| lane.reached)
                .chain(elsewhere.into_iter().flatten())
        };
        let is_due = |moment: &mut ObservedTime| {
            !windowed_inputs(task).any(|lanes| {
                may_have_older_unread(task, lanes, *moment)
                    || lagging_lanes(task, lanes, *moment, 0).next().is_some()
            })
        };

        let mut time = self.closed_time;
        loop {
            // The nearest time first: the slowest input that is not idle allows no later one.
            let ahead = reached().filter(|moment| moment.time > time);
            let candidates = self.closing.into_iter().chain(ahead);
            self.closing = candidates.min_by_key(|moment| moment.time);
            match self.closing.take_if(is_due) {
                Some(due) => time = due.time,
                None => return time,
            }
        }
    }
}

/// The first record of an input, which competes with those of the other inputs.
#[derive(Clone, Copy)]
struct Candidate {
    input: usize,
    head: ObservedTime,
    is_event: bool,
}

impl Candidate {
    /// Tells whether this record comes first. A row of a table precedes an event of the same time.
    fn precedes(self, other: Self) -> bool {
        (self.head.time, self.is_event) < (other.head.time, other.is_event)
    }
}

/// Processes the first record of `input`, which has its place at `head`. Returns false if the
/// record cannot be read yet, and so stays first.
fn process_head(task: &mut Task, input: usize, head: ObservedTime) -> Result<bool> {
    let queue = &mut task.inputs.queues[input];
    let source = queue.source;
    let Some((lane, record)) = queue.lanes.as_mut().and_then(Lanes::pop) else {
        return Ok(false);
    };

    task.enter_place(head.time, record.timestamp);
    let is_processed = task.process(source, record)?;
    task.leave_place();

    // The task has put the record into its plain queue, which a merge does not read.
    if !is_processed
        && let Some((_, record)) = task.inputs.pop()
        && let Some(lanes) = &mut task.inputs.queues[input].lanes
    {
        lanes.put_back(lane, head, record);
    }
    Ok(is_processed)
}

/// Tells whether the thread must keep polling the progress of upstream tasks to advance this task's
/// watermark, even when no input record is waiting. One example is a task that emits results when
/// windows close.
pub(super) fn needs_progress_polling(task: &Task) -> bool {
    emits_on_close(task) || disorder_causes(task).any() || task.bounds.held_time.is_some()
}

/// Returns how far the task has processed the slowest input of its windows.
fn window_progress(task: &mut Task) -> Progress {
    let processed = task
        .inputs
        .lanes_mut()
        .filter(|lanes| lanes.timing.grace_ms.is_some())
        .filter_map(Lanes::processed);
    processed.reduce(Progress::min).unwrap_or_default()
}

/// Returns whether any input feeds a node that emits results when a window closes.
fn emits_on_close(task: &Task) -> bool {
    task.inputs.lanes().any(|lanes| lanes.timing.emits_on_close)
}

/// Returns the reasons, if any, why records may reach the task's windowed operations out of
/// timestamp order.
fn disorder_causes(task: &Task) -> Disorder {
    windowed_inputs(task)
        .map(|lanes| Disorder {
            is_mixed: lanes.disorder.is_mixed || lanes.timing.expects_disorder,
            ..lanes.disorder
        })
        .fold(Disorder::default(), Disorder::and)
}

/// Returns the record queues of the task's input partitions that feed a windowed operator, meaning
/// one with a grace period for late records.
fn windowed_inputs(task: &Task) -> impl Iterator<Item = &Lanes> {
    task.inputs
        .lanes()
        .filter(|lanes| lanes.timing.grace_ms.is_some())
}

/// Keeps a task's records in timestamp order across upstream tasks. Returns the input that may
/// still deliver something older than `head`, the time of the next record of input `index`. `None`
/// lets that record be processed. Stream time is then capped at the slowest lagging upstream
/// task's; if none lags, idle upstream tasks are marked as skipped.
fn await_or_pass(task: &mut Task, index: usize, head: ObservedTime) -> Option<usize> {
    let queue = &task.inputs.queues[index];
    let idle_ms = task.plan.settings.watermark_idle_ms;
    let timing = queue.lanes.as_ref()?.timing;
    // A record from the future closes no window, and waits only for records already written.
    let lead_ms = if task.is_future(head.time) {
        None
    } else {
        timing.grace_ms.map(|ms| ms / LEAD_DIVISOR)
    };
    let is_last = !task.plan.order.is_feeding[queue.source];

    // Events that are only looked up in a table need no order among themselves.
    let is_alone = is_last && timing.looks_up && timing.grace_ms.is_none();
    let may_lead = is_last && !timing.looks_up && !timing.keeps_order;
    let mut lagging_time = None;
    for (input, lanes) in task.inputs.lanes().enumerate() {
        if is_alone && input == index {
            continue;
        }
        if may_have_older_unread(task, lanes, head) {
            return Some(input);
        }

        let Some(lead_ms) = lead_ms else { continue };
        for lane in lagging_lanes(task, lanes, head, lead_ms) {
            let may_pass = may_lead && lane.fetched.has_waited(head.since, idle_ms);
            if !may_pass {
                return Some(input);
            }
            lagging_time = Some(lane.reached.time.min(lagging_time.unwrap_or(i64::MAX)));
        }
    }

    if let Some(time) = lagging_time {
        task.bounds.input_time = task.bounds.input_time.min(time);
    } else if let Some(lead_ms) = lead_ms {
        for lanes in task.inputs.lanes_mut() {
            lanes.pass(head.time, head.time.saturating_sub(lead_ms));
        }
    }
    None
}

/// Returns the lanes that the task must wait for before it processes the record at time `head`,
/// since they may still receive an older record. A lane is an input's queue of records from one
/// upstream task. Yields nothing if `max.task.idle.ms` is negative.
fn lanes_behind<'a>(
    task: &Task,
    lanes: &'a Lanes,
    head: ObservedTime,
) -> impl Iterator<Item = &'a Lane> + use<'a> {
    let settings = &task.plan.settings;
    let is_table = !lanes.timing.is_of_events();
    let waits = settings.task_idle_ms_max >= 0;
    let needs_all = lanes.timing.is_read_ahead(settings) || lanes.timing.is_of_backlog(head.time);
    // A table's row of the very same time comes first too.
    lanes.silent().filter(move |lane| {
        waits && (needs_all || lane.reached.time - i64::from(is_table) < head.time)
    })
}

/// Tells whether the timestamp-ordered merge should wait before emitting `head`, because another
/// partition may have older records that are not fetched yet. `lanes` buffers that partition by
/// upstream task. Records written after `head` arrived do not count.
fn may_have_older_unread(task: &Task, lanes: &Lanes, head: ObservedTime) -> bool {
    let idle_ms = task.plan.settings.task_idle_ms_max;
    (idle_ms >= 0 && lanes.may_lack_writer(head))
        || lanes_behind(task, lanes, head).any(|lane| !lane.fetched.has_waited(head.since, idle_ms))
}

/// Returns the non-idle lanes whose event time is more than `lead_ms` before the time `head`. A
/// lane holds the records that one upstream task wrote to the partition. The result is empty unless
/// the partition feeds a windowed operation.
fn lagging_lanes<'a>(
    task: &Task,
    lanes: &'a Lanes,
    head: ObservedTime,
    lead_ms: i64,
) -> impl Iterator<Item = &'a Lane> + use<'a> {
    let idle_ms = task.plan.settings.watermark_idle_ms;
    lanes_behind(task, lanes, head).filter(move |lane| {
        let lane_time = lane.reached.time.max(lane.passed_time);
        let is_behind = lane_time < head.time.saturating_sub(lead_ms);
        let still_since = head.since.max(lane.reached.since);
        lanes.timing.grace_ms.is_some()
            && is_behind
            && !lane.fetched.has_waited(still_since, idle_ms)
    })
}
