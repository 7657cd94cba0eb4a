//! Records go from the consumer through the running tasks to the writer.

use ottla_base::time::Instant;
use ottla_client::Consumer;
use ottla_log::record::Compressors;

use super::assigned::{Assigned, reset_offset};
use super::restorer::{by_partition, out_of_range};
use super::{Event, StreamThread, ThreadError};
use crate::state::Store;
use crate::task::{Output, Task};
use crate::{PunctuationType, Result};

/// A partition is not fetched while more of its records wait for another partition.
const QUEUED_MAX: usize = 1_000;
/// The most records that a task takes, and about the most that it gives, in one tick.
const TURN_MAX: usize = 2_048;
const TICK_MS_MAX: i64 = 100;
/// The pause before an input that could not be read yet is tried again.
const REREAD_MS: u64 = 1_000;

/// The records for each task in a tick: so few that slow processors do not hold up heartbeats.
#[derive(Clone, Default)]
pub(super) struct Pace {
    turn: usize,
    /// A task has used its whole turn in the last tick.
    is_busy: bool,
    /// Records are left that could be processed, so no more are fetched.
    has_backlog: bool,
}

impl Pace {
    pub fn adapt(&mut self, last_tick_ms: i64) {
        let turn = match std::mem::take(&mut self.is_busy) {
            true if last_tick_ms < TICK_MS_MAX => self.turn * 2,
            true => self.turn / 2,
            false => self.turn,
        };
        self.turn = turn.clamp(1, TURN_MAX);
    }
}

impl StreamThread {
    pub(super) fn process(&mut self, compressors: &Compressors) -> Result<(), ThreadError> {
        if !self.commit.is_idle() || self.is_revoking() || !self.writer.has_room() || self.may_be_zombie() {
            return Ok(());
        }
        match std::mem::take(&mut self.pace.has_backlog) {
            // The next fetch may have come meanwhile, and is taken after the backlog.
            true => self.has_work = true,
            false => self.fetch(compressors)?,
        }
        for it in self.tasks.values_mut().filter(|it| it.is_running()) {
            it.task.wall_clock = self.now.wall;
            let mut left = self.pace.turn;
            let tried = it.task.obstacle.as_ref().map(|(_, at)| *at);
            let is_due = tried.is_none_or(|at| at.abs_diff(self.now.wall) >= REREAD_MS);
            while is_due && it.is_processable(&self.consumer, self.now.monotonic) {
                if left == 0 || it.task.output.records().len() >= TURN_MAX {
                    (self.pace.is_busy, self.pace.has_backlog, self.has_work) = (true, true, true);
                    break;
                }
                if !it.task.process_next()? {
                    let news = it.task.obstacle.as_ref().filter(|_| tried.is_none());
                    self.events.extend(news.map(|(cause, _)| Event::Waiting(cause.to_string())));
                    break;
                }
                left -= 1;
            }
            it.task.punctuate(PunctuationType::WallClockTime)?;
        }
        let cached: usize =
            self.running().flat_map(|task| task.stores.values()).map(Store::cache_bytes).sum();
        self.take_output(cached > self.plan.settings.cache_bytes_max)
    }

    pub(super) fn running(&self) -> impl Iterator<Item = &Task> {
        self.tasks.values().filter(|it| it.is_running()).map(|it| &it.task)
    }

    pub(super) fn take_output(&mut self, flushes: bool) -> Result<(), ThreadError> {
        for Assigned { task, .. } in self.tasks.values_mut().filter(|it| it.is_running()) {
            // A record takes less memory in a batch, and a flush gives many.
            let mut send = |output: &mut Output| {
                self.writer.send(output.take());
                self.writer.hand_over(self.now)
            };
            if flushes {
                task.flush(&mut send)?;
            }
            self.events.extend(task.skipped.drain(..).map(Event::Skipped));
            send(&mut task.output)?;
        }
        Ok(())
    }

    fn fetch(&mut self, compressors: &Compressors) -> Result {
        for queue in self.tasks.values().flat_map(|it| &it.task.inputs.queues) {
            self.consumer.pause(&queue.partition, queue.records.len() > QUEUED_MAX);
        }
        self.consumer.tick(self.now, compressors);
        by_partition(self.consumer.poll(usize::MAX), |partition, records| {
            let reads =
                |it: &&mut Assigned| it.task.inputs.queues.iter().any(|queue| queue.partition == partition);
            if let Some(it) = self.tasks.values_mut().find(reads) {
                records.for_each(|record| _ = it.task.enqueue(record));
            }
        });
        for partition in out_of_range(&mut self.consumer)? {
            let from = reset_offset(&self.plan, &partition)?;
            self.consumer.add_partition(self.now.monotonic, partition, from);
        }
        // The next fetch travels while these records are processed.
        self.consumer.tick(self.now, compressors);
        Ok(())
    }
}

impl Assigned {
    /// An empty input holds the others up while the broker has records for it, which may be older
    /// than theirs, and for `max.task.idle.ms` after that (KIP-695).
    fn is_processable(&mut self, consumer: &Consumer, now: Instant) -> bool {
        let (inputs, idle_ms_max) = (&self.task.inputs, self.task.plan.settings.task_idle_ms_max);
        let mut empty = inputs.queues.iter().filter(|queue| queue.records.is_empty()).peekable();
        if inputs.is_empty() || empty.peek().is_none() || idle_ms_max < 0 {
            self.idle_since = None;
            return !inputs.is_empty();
        }
        empty.all(|queue| consumer.lag(&queue.partition) == Some(0))
            && now.ms_since(*self.idle_since.get_or_insert(now)) >= idle_ms_max
    }
}
