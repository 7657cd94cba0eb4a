//! [`FutureWindows`]: results for input whose times all lie ahead of the clock.
//!
//! Local times that are read as UTC look like that, and so does test data. So does one fast clock
//! until a punctual record comes, so stream time never follows such records, and none becomes late
//! by them. Instead the windows that hold no punctual record emit their results by a time of their
//! own. They stay open: a further record gives another result.

use ottla_base::time::Instant;

use super::{ObservedTime, Punctuation, Task};
use crate::Result;
use crate::processor::Call;
use crate::topology::NodeId;

/// The time by which a task's windows in the future emit their results.
#[derive(Clone, Copy, Default)]
pub(crate) struct FutureWindows {
    /// The time of the application's other tasks, by which an idle task goes.
    pub shared_time: Option<i64>,
    /// The time of the last record, which has not changed since its moment.
    last: Option<ObservedTime>,
    /// An earlier value of `last`, by which a task goes that is never idle.
    earlier: Option<ObservedTime>,
}

impl FutureWindows {
    /// Follows the task's last record, and tells whether that lies in the future.
    pub(crate) fn observe(&mut self, task: &Task, now: Instant) -> bool {
        let time = task.future_time().max(self.shared_time);
        if self.last.map(|last| last.time) != time {
            self.last = time.map(|time| ObservedTime { time, since: now });
        }
        if self.last.is_none() || self.earlier.is_none() {
            self.earlier = self.last;
        }
        self.last.is_some()
    }

    /// Takes the time by which windows are due, if there is one. A time counts once it
    /// `has_settled` and no record with an earlier time has followed, since it may come from a
    /// clock that is faster still.
    pub(crate) fn take_time(
        &mut self,
        now: Instant,
        has_settled: impl Fn(Instant) -> bool,
    ) -> Option<i64> {
        let last = self.last?;
        if has_settled(last.since) {
            self.last = Some(ObservedTime { since: now, ..last });
            self.earlier = None;
            return Some(last.time);
        }

        let earlier = self.earlier.take_if(|earlier| has_settled(earlier.since))?;
        Some(earlier.time.min(last.time))
    }
}

impl Task {
    /// Lets `node` emit the results that `time` closes among its windows in the future.
    pub(crate) fn close_future_windows_of(&mut self, node: NodeId, time: i64) -> Result {
        let plan = self.plan.clone();
        let timing = plan.topology.nodes[node].timing;
        if !timing.emits_on_close {
            return Ok(());
        }

        // The last change of a window may still be in a cache, or in an outer join upstream.
        self.flush_caches()?;
        let holders = plan.order.holders.get(&timing.holder(node).clock);
        let mut time = time;
        for holder in holders.into_iter().flatten() {
            time = time.saturating_sub(holder.delay_ms);
        }

        self.timestamp = self.wall_clock;
        self.call(node, Call::Punctuate(Punctuation::FUTURE, time))
    }

    /// Returns the highest timestamp so far that was not in the future when its record came.
    pub(crate) fn punctual_time(&self) -> i64 {
        self.inputs.stream_time().max(self.early_time())
    }
}
