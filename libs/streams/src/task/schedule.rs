//! The punctuations of a task.

use crate::topology::NodeId;

/// The notion of time that triggers a processor's scheduled callback: stream time or wall-clock
/// time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PunctuationType {
    /// Advances only with the timestamps of records. The first record is followed by a call.
    StreamTime,
    /// The machine's clock, which advances without records.
    WallClockTime,
}

/// The id of a scheduled punctuation, with which it can be cancelled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Punctuation(u64);

impl Punctuation {
    /// Tells a node of the DSL that the watermark has moved without a record.
    pub(super) const WATERMARK: Self = Self(0);
    /// Tells such a node the time by which its windows in the future emit their results.
    pub(crate) const FUTURE: Self = Self(u64::MAX);
}

/// The punctuations that a task's processors have scheduled.
#[derive(Clone, Default)]
pub(crate) struct Schedule {
    entries: Vec<Entry>,
    count: u64,
}

/// A scheduled punctuation, with its node, interval and next due time.
#[derive(Clone)]
struct Entry {
    id: Punctuation,
    node: NodeId,
    clock: PunctuationType,
    interval_ms: i64,
    /// The next due time. It is wider than a timestamp, so that it can lie after the greatest one.
    due: i128,
}

impl Schedule {
    /// Schedules a node's punctuation every `interval_ms` (at least 1), and returns its id.
    pub(crate) fn add(
        &mut self,
        node: NodeId,
        interval_ms: i64,
        clock: PunctuationType,
        wall_clock: i64,
    ) -> Punctuation {
        self.count += 1;
        let id = Punctuation(self.count);
        let interval_ms = interval_ms.max(1);
        let due = if clock == PunctuationType::StreamTime {
            0
        } else {
            wall_clock.saturating_add(interval_ms)
        };
        self.entries.push(Entry {
            id,
            node,
            clock,
            interval_ms,
            due: due.into(),
        });
        id
    }

    /// Cancels the scheduled punctuation `id`.
    pub(crate) fn cancel(&mut self, id: Punctuation) {
        self.entries.retain(|entry| entry.id != id);
    }

    /// Returns when the next wall-clock punctuation is due, if any is scheduled.
    pub(crate) fn next_wall_clock_time(&self) -> Option<i64> {
        let entries = self
            .entries
            .iter()
            .filter(|entry| entry.clock == PunctuationType::WallClockTime);
        entries.map(|entry| entry.due).min()?.try_into().ok()
    }

    /// Returns the earliest due punctuation and reschedules it, skipping missed intervals.
    pub(crate) fn take_due(
        &mut self,
        clock: PunctuationType,
        now: i64,
    ) -> Option<(NodeId, Punctuation)> {
        let now = i128::from(now);
        let due = self
            .entries
            .iter_mut()
            .filter(|entry| entry.clock == clock && entry.due <= now);
        let entry = due.min_by_key(|entry| (entry.due, entry.node))?;
        let interval = i128::from(entry.interval_ms);
        entry.due += ((now - entry.due) / interval + 1) * interval;
        Some((entry.node, entry.id))
    }
}
