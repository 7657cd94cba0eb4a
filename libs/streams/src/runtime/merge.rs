//! [`Merge`]: with watermarks, a task takes a record only when no input can have an older one.
//!
//! An input without a queued record holds the task up until its time has passed the record's, or
//! until it has delivered all that was written when the record came. An input of windows also has
//! to be idle: its time has stood still for `ottla.watermarks.idle.ms` since then.

use ottla_base::time::Instant;

use super::Event;
use crate::Result;
use crate::task::{Lanes, Moment, Task};

/// A record waits for records that are not written yet only if it leads by more than the grace
/// divided by this. Sparse inputs would otherwise delay every record.
const LEAD_DIVISOR: i64 = 10;
/// A timestamp further than this ahead of the wall clock is not waited for, since no input would
/// reach it.
const FUTURE_MS: i64 = 3_600_000;
/// Closing windows without a record flushes the caches, so it is done at most this often.
const CLOSE_INTERVAL_MS: i64 = 1_000;
/// The time for which a task may be stalled before the application gets an event.
const PATIENCE_MS: i64 = 30_000;

/// The state of a task that merges its inputs by timestamp under watermarks.
#[derive(Clone, Copy, Default)]
pub(super) struct Merge {
    /// The index of the input that blocks the next record, and the time since which the task has
    /// been stalled.
    pub awaited: Option<(usize, Instant)>,
    /// The next watermark time at which to close windows without a record. `closed_time` is the
    /// last such time.
    closing: Option<Moment>,
    closed_time: i64,
    next_close: Instant,
    /// The beginning of the last wait that was reported.
    reported: Option<Instant>,
}

impl Merge {
    /// Processes the oldest record. Returns false if no record can be processed yet.
    pub fn process_next(&mut self, task: &mut Task, now: Instant) -> Result<bool> {
        let (before, mut oldest, mut has_silent) = (self.awaited.take(), None, false);
        for (index, queue) in task.inputs.queues.iter().enumerate() {
            let Some(lanes) = &queue.lanes else { continue };
            has_silent |= lanes.has_silent();
            let Some(head) = lanes.head() else { continue };
            has_silent |= lanes.may_lack_writer(head);
            // A row of a table comes before an event of the same time.
            let rank = (head.time, lanes.timing.is_of_events());
            if oldest.is_none_or(|(its, _, _)| rank < its) {
                oldest = Some((rank, index, head));
            }
        }
        let Some((_, index, head)) = oldest else { return self.close_windows(task, now).map(|()| false) };
        if has_silent && let Some(awaited) = await_or_pass(task, index, head) {
            self.awaited = Some((awaited, before.map_or(now, |(_, since)| since)));
            return Ok(false);
        }
        let queue = &mut task.inputs.queues[index];
        let (source, Some((lane, record))) = (queue.source, queue.lanes.as_mut().and_then(Lanes::pop)) else {
            return Ok(false);
        };
        let is_processed = task.process(source, record)?;
        if !is_processed
            && let Some(((_, record), lanes)) =
                task.inputs.pop().zip(task.inputs.queues[index].lanes.as_mut())
        {
            lanes.put_back(lane, head, record);
        }
        Ok(is_processed)
    }

    /// Returns a `Waiting` event for a long stall, once for each stall.
    pub fn report(&mut self, task: &Task, now: Instant) -> Option<Event> {
        let (index, since) = self.awaited.filter(|(_, since)| now.ms_since(*since) >= PATIENCE_MS)?;
        let topic = &task.inputs.queues[index].partition.0;
        (self.reported.replace(since) != Some(since))
            .then(|| Event::Waiting(format!("task {} may still get older records from {topic}", task.id)))
    }

    /// Closes windows by the watermark in a task without queued records, since later records may
    /// all go to other partitions.
    fn close_windows(&mut self, task: &mut Task, now: Instant) -> Result {
        if now < self.next_close || !emits_on_close(task) {
            return Ok(());
        }
        let windowed = || inputs(task).map(|(_, lanes)| lanes).filter(|it| it.timing.grace_ms.is_some());
        let reached = || windowed().flat_map(Lanes::silent).map(|lane| lane.reached);
        // The nearest time first: the slowest input that is not idle allows no later one.
        let ahead =
            |time| reached().filter(|it| it.time > time && !is_future(task, *it)).min_by_key(|it| it.time);
        let mut time = self.closed_time;
        loop {
            self.closing = self.closing.into_iter().chain(ahead(time)).min_by_key(|it| it.time);
            let is_due = |it: &mut Moment| !windowed().any(|lanes| holds_up(task, lanes, *it, Some(0)));
            let Some(due) = self.closing.take_if(is_due) else { break };
            time = due.time;
        }
        if std::mem::replace(&mut self.closed_time, time) < time {
            self.next_close = now.plus_ms(CLOSE_INTERVAL_MS);
            task.close_windows(time)?;
        }
        Ok(())
    }
}

/// Tells whether the task emits closed windows, and so must follow its watermark even without
/// records.
pub(super) fn emits_on_close(task: &Task) -> bool {
    inputs(task).any(|(_, lanes)| lanes.is_shared && lanes.timing.emits_on_close)
}

fn inputs(task: &Task) -> impl Iterator<Item = (usize, &Lanes)> {
    task.inputs.queues.iter().filter_map(|queue| queue.lanes.as_ref()).enumerate()
}

/// Returns the input that the first record of input `index` must wait for. If there is none, marks
/// the empty lanes as passed and returns `None`.
fn await_or_pass(task: &mut Task, index: usize, head: Moment) -> Option<usize> {
    let queue = &task.inputs.queues[index];
    let timing = queue.lanes.as_ref()?.timing;
    let lead_ms = timing.grace_ms.filter(|_| !is_future(task, head)).map(|ms| ms / LEAD_DIVISOR);
    // Events that are only looked up in a table need no order among themselves.
    let is_alone = timing.looks_up && timing.grace_ms.is_none() && !task.plan.order.is_feeding[queue.source];
    let awaited = inputs(task)
        .position(|(its, lanes)| !(is_alone && its == index) && holds_up(task, lanes, head, lead_ms));
    if let (None, Some(lead_ms)) = (awaited, lead_ms) {
        let all = task.inputs.queues.iter_mut().filter_map(|queue| queue.lanes.as_mut());
        all.for_each(|lanes| lanes.pass(head.time, head.time.saturating_sub(lead_ms)));
    }
    awaited
}

fn is_future(task: &Task, moment: Moment) -> bool {
    moment.time > task.wall_clock.saturating_add(FUTURE_MS)
}

/// Tells whether `lanes` may still deliver a record older than `head`, which must then wait.
/// Without `lead_ms`, `head` closes no window and waits only for records already written.
fn holds_up(task: &Task, lanes: &Lanes, head: Moment, lead_ms: Option<i64>) -> bool {
    let (settings, is_table) = (&task.plan.settings, !lanes.timing.is_of_events());
    let mut behind = lanes.silent().filter(|lane| lane.reached.time - i64::from(is_table) < head.time);
    settings.task_idle_ms_max >= 0
        && (lanes.may_lack_writer(head)
            || behind.any(|lane| {
                let time = lane.reached.time.max(lane.passed_time);
                let is_far =
                    lanes.timing.grace_ms.and(lead_ms).is_some_and(|ms| time < head.time.saturating_sub(ms));
                let has_waited =
                    |since, ms| lane.complete_at > since && lane.complete_at.ms_since(since) >= ms;
                !has_waited(head.since, settings.task_idle_ms_max)
                    || is_far && !has_waited(head.since.max(lane.reached.since), settings.watermark_idle_ms)
            }))
}
