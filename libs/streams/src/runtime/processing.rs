//! Records go through the running tasks to the writer.

use ottla_base::time::Instant;
use ottla_client::Consumer;
use ottla_record::Compressors;

use super::assigned::{AssignedTask, running_mut};
use super::merge::Stall;
use super::{Event, StreamThread, ThreadError};
use crate::state::Store;
use crate::task::{Output, Queue, Task};
use crate::{PunctuationType, Result};

/// The most records that a task processes, and roughly the most that it outputs, in one tick.
const TURN_MAX: usize = 2_048;
const TICK_MS_MAX: i64 = 100;
/// The pause before an input that could not be read yet is tried again.
const REREAD_MS: u64 = 1_000;

/// The adaptive limit on a task's records per tick, which keeps slow processors from delaying
/// heartbeats.
#[derive(Clone, Default)]
pub(super) struct ProcessingLimit {
    records_max: usize,
    /// Whether a task reached the limit in the last tick.
    is_busy: bool,
    /// Whether processable records are left, so that no more are fetched.
    pub has_backlog: bool,
}

/// A task's turn to process records in one tick.
struct Turn {
    now: Instant,
    records_max: usize,
    bypasses_caches: bool,
}

impl ProcessingLimit {
    /// Adjusts how many records a task may process in one turn, after a tick in which the thread
    /// was busy. The limit doubles if that tick took less than `TICK_MS_MAX`, and otherwise halves.
    pub(crate) fn adapt(&mut self, last_tick_ms: i64) {
        if self.is_busy {
            self.is_busy = false;
            if last_tick_ms < TICK_MS_MAX {
                self.records_max *= 2;
            } else {
                self.records_max /= 2;
            }
        }
        self.records_max = self.records_max.clamp(1, TURN_MAX);
    }
}

impl StreamThread {
    /// Sets whether the caches are flushed after each record, so that tables emit every change.
    #[doc(hidden)]
    pub fn bypass_caches(&mut self, bypasses: bool) {
        self.bypasses_caches = bypasses;
    }

    /// Fetches records and gives each running task one turn to process them.
    pub(super) fn process(&mut self, compressors: &Compressors) -> Result<(), ThreadError> {
        for assigned in self.tasks.values_mut() {
            assigned.task.wall_clock = self.now.wall;
        }

        let is_ready = self.commit.is_idle() && self.writer.has_room() && self.globals.are_loaded;
        if !is_ready || self.is_revoking() {
            return Ok(());
        }

        if self.limit.has_backlog {
            // The next fetch may have come meanwhile, and is taken after the backlog.
            self.limit.has_backlog = false;
            self.has_work = true;
        } else {
            self.fetch(compressors)?;
        }
        self.run_tasks()?;

        let stores = self.running_tasks().flat_map(|task| task.stores.values());
        let cached_bytes: usize = stores.map(Store::cache_bytes).sum();
        self.send_task_output(cached_bytes > self.plan.settings.cache_bytes_max)
    }

    /// Gives each running task a turn, unless it is ahead of the slowest one.
    fn run_tasks(&mut self) -> Result {
        let now = self.now.monotonic;
        let turn = Turn {
            now,
            records_max: self.limit.records_max,
            bypasses_caches: self.bypasses_caches,
        };
        let slowest_time = self.slowest_time();
        let mut has_task_ahead = false;

        for assigned in running_mut(&mut self.tasks) {
            let task = &mut assigned.task;
            task.follow_clock();
            if let Some(merge) = &mut assigned.merge {
                merge.follow_progress(task, now);
            }

            // No other task would ever reach a time in the future.
            let time = task.inputs.stream_time();
            let is_ahead =
                slowest_time < time && time <= self.now.wall && aligned_input(task).is_some();
            has_task_ahead |= is_ahead;
            if !is_ahead && assigned.take_turn(&turn, &self.consumer, &mut self.events)? {
                self.limit.is_busy = true;
                self.limit.has_backlog = true;
                self.has_work = true;
            }
            assigned.run_timers(now, &mut self.events)?;
        }

        self.has_work |= has_task_ahead && self.slowest_time() > slowest_time;
        Ok(())
    }

    pub(super) fn running_tasks(&self) -> impl Iterator<Item = &Task> {
        self.tasks
            .values()
            .filter(|assigned| assigned.is_running())
            .map(|assigned| &assigned.task)
    }

    /// Passes the running tasks' output records on to be produced to Kafka. If `flushes` is set,
    /// the tasks' state store caches are flushed first.
    pub(super) fn send_task_output(&mut self, flushes: bool) -> Result<(), ThreadError> {
        for AssignedTask { task, .. } in running_mut(&mut self.tasks) {
            // A record takes less memory in a batch, and a flush gives many.
            let mut send = |output: &mut Output| {
                self.writer.send(output.take());
                self.writer.hand_over(self.now)
            };
            if flushes {
                task.flush(&mut send)?;
            }

            let skipped = task.skipped.drain(..);
            self.events.extend(skipped.map(Event::Skipped));
            send(&mut task.output)?;
        }
        Ok(())
    }

    /// Returns the event time that the slowest task can reach with the records it has fetched.
    /// Faster tasks wait there, since a downstream task that merges by timestamp would otherwise
    /// fetch their output twice. Only tasks that feed such a merge and have a backlog count; with
    /// none, returns `i64::MAX`.
    fn slowest_time(&self) -> i64 {
        let times = self.running_tasks().filter_map(|task| {
            let queue = aligned_input(task)?;
            let last = queue.records.back().map(|record| record.timestamp);
            let has_backlog = last.is_some() || self.consumer.lag(&queue.partition) > Some(0);
            has_backlog.then(|| task.inputs.stream_time().max(last.unwrap_or(-1)))
        });
        times.min().unwrap_or(i64::MAX)
    }
}

impl AssignedTask {
    /// Returns the wait of the task's merge for an input, if there is one.
    pub(crate) fn stall(&self) -> Option<Stall> {
        self.merge?.stall
    }

    /// Processes records until none is ready or the turn is used up. Returns true in the second
    /// case, in which more may be ready.
    fn take_turn(
        &mut self,
        turn: &Turn,
        consumer: &Consumer,
        events: &mut Vec<Event>,
    ) -> Result<bool> {
        let was_blocked = self.task.obstacle.is_some();
        if let Some(obstacle) = &self.task.obstacle
            && obstacle.wall_clock.abs_diff(self.task.wall_clock) < REREAD_MS
        {
            return Ok(false);
        }

        let mut processed = 0;
        while self.task.replay.may_process()
            && (self.merge.is_some() || self.is_processable(consumer, turn.now))
        {
            let task = &mut self.task;
            if processed == turn.records_max || task.output.records().len() >= TURN_MAX {
                return Ok(true);
            }

            let is_processed = match &mut self.merge {
                Some(merge) => merge.process_next(task, turn.now)?,
                None => task.process_next()?,
            };
            if !is_processed {
                if !was_blocked && let Some(obstacle) = &task.obstacle {
                    events.push(Event::Waiting(obstacle.cause.to_string()));
                }
                break;
            }

            if turn.bypasses_caches {
                task.flush_caches()?;
            }
            processed += 1;
        }
        Ok(false)
    }

    /// Does what is due without a record: reports a long stall, closes windows in the future,
    /// empties replaced tables and punctuates by the wall clock.
    fn run_timers(&mut self, now: Instant, events: &mut Vec<Event>) -> Result {
        let task = &mut self.task;
        if let Some(merge) = &mut self.merge {
            events.extend(merge.report(task, now));
        }
        if !task.replay.may_process() {
            return Ok(());
        }

        if let Some(merge) = &mut self.merge {
            merge.close_future_windows(task, now)?;
        }
        task.drop_replaced_tables()?;
        task.punctuate(PunctuationType::WallClockTime)
    }

    /// Tells whether the task may process its next record. It must wait while an input's queue is
    /// empty but the broker has records for it, since those may be older. Once that input has no
    /// lag, it waits for a further `max.task.idle.ms` (KIP-695).
    fn is_processable(&mut self, consumer: &Consumer, now: Instant) -> bool {
        let inputs = &self.task.inputs;
        let idle_ms_max = self.task.plan.settings.task_idle_ms_max;
        let mut empty = inputs
            .queues
            .iter()
            .filter(|queue| queue.records.is_empty())
            .peekable();
        if inputs.is_empty() || empty.peek().is_none() || idle_ms_max < 0 {
            self.idle_since = None;
            return !inputs.is_empty();
        }

        if !empty.all(|queue| consumer.lag(&queue.partition) == Some(0)) {
            return false;
        }
        let idle_since = *self.idle_since.get_or_insert(now);
        now.ms_since(idle_since) >= idle_ms_max
    }
}

/// Returns the input to pace so that this task does not run ahead of other tasks in event time.
/// Pacing applies when their output is merged by timestamp downstream. Returns `None` otherwise, or
/// if the task has several inputs, or its input is itself such a merge.
fn aligned_input(task: &Task) -> Option<&Queue> {
    let [queue] = &task.inputs.queues[..] else {
        return None;
    };
    (task.plan.order.is_feeding[queue.source] && queue.lanes.is_none()).then_some(queue)
}
