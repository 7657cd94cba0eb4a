//! The stream times of a task's nodes, by which their windows close.
//!
//! Without watermarks a node's time is the highest timestamp that it has seen. With them, a
//! timestamp in the future does not count until the clock has reached it, and a node's time stays
//! behind every record that a node or a task upstream still holds back.

use std::collections::BTreeMap;

use super::lookahead::SteadyTime;
use super::{Punctuation, Task};
use crate::Result;
use crate::processor::Call;
use crate::topology::{DelayingNode, NodeId, Plan, StoreId, Subtopology};

/// The usual difference between clocks. A timestamp further ahead is in the future.
const SKEW_MS: i64 = 1_000;

/// The limits on how far a task that uses watermarks may advance stream time. They follow from the
/// records that its inputs and upstream tasks may still deliver.
#[derive(Clone)]
pub(crate) struct StreamTimeBounds {
    /// The time before which the task's inputs have nothing more to deliver.
    pub input_time: i64,
    /// The oldest timestamp that tasks upstream may still release to a join with a table here.
    pub held_time: Option<i64>,
    /// The time at which the current input is processed, while a fast clock's record is ahead.
    place: Option<i64>,
    /// The highest timestamp of a record that was processed before its time.
    early_time: i64,
    steady: SteadyTime,
    /// The holders in this task that lie upstream of each node.
    holders: BTreeMap<NodeId, Vec<DelayingNode>>,
    /// The latest inputs, if they were all in the future.
    ahead: Option<FutureTimestamps>,
    /// During a flush, the time at which each node that emits closed windows has arrived.
    postponed: Option<BTreeMap<NodeId, i64>>,
}

/// The earliest and latest timestamps in a run of future-dated records that a source node has read.
#[derive(Clone, Copy)]
struct FutureTimestamps {
    source: NodeId,
    earliest: i64,
    latest: i64,
    /// The timestamp of the last record.
    last: i64,
}

/// Tells whether a record's timestamp lies in the future by more than the tolerated clock skew,
/// `SKEW_MS`. A `wall_clock` of 0 turns the check off.
#[doc(hidden)]
pub fn is_ahead(timestamp: i64, wall_clock: i64) -> bool {
    timestamp > wall_clock.saturating_add(SKEW_MS) && wall_clock > 0
}

impl StreamTimeBounds {
    /// Creates the state that limits how far a task of `subtopology` may advance its stream time,
    /// before any record is processed.
    pub(crate) fn new(plan: &Plan, subtopology: &Subtopology) -> Self {
        let is_here = |node: &NodeId| subtopology.nodes.contains(node);
        let mut holders = BTreeMap::new();
        for (node, upstream) in &plan.order.holders {
            if is_here(node) {
                let here = upstream.iter().filter(|holder| is_here(&holder.clock));
                holders.insert(*node, here.copied().collect());
            }
        }

        Self {
            input_time: i64::MAX,
            held_time: None,
            place: None,
            early_time: -1,
            steady: SteadyTime::at(-1),
            holders,
            ahead: None,
            postponed: None,
        }
    }
}

impl Task {
    /// Caps stream time at `place` while one record is processed, until `Self::leave_place` is
    /// called. `place` is the time used to order that record among the inputs, which is before its
    /// `timestamp` if the producer's clock is fast. Earlier records that are joined with it cannot
    /// exceed the cap either.
    pub(crate) fn enter_place(&mut self, place: i64, timestamp: i64) {
        if (0..timestamp).contains(&place) && !self.is_future(timestamp) {
            self.bounds.early_time = self.bounds.early_time.max(timestamp);
        }
        let is_capped = (0..self.bounds.early_time).contains(&place);
        self.bounds.place = is_capped.then_some(place);
    }

    /// Lifts the cap that `enter_place` put on stream time while one record was processed. The cap
    /// keeps a record from a producer with a fast clock from advancing stream time too far.
    pub(crate) fn leave_place(&mut self) {
        self.bounds.place = None;
    }

    /// Returns the highest timestamp of any record that was processed ahead of its turn in
    /// timestamp order, or −1 if none was. This happens, for example, to records from a producer
    /// whose clock runs fast.
    pub(crate) fn early_time(&self) -> i64 {
        self.bounds.early_time
    }

    /// Returns the lowest timestamp among the task's recent input records, as a basis for
    /// downstream watermarks. Taking the lowest stops one producer's fast clock from advancing
    /// them. Returns `None` if every input either affects no downstream watermark or is already
    /// checked for fast clocks.
    pub(crate) fn steady_time(&self) -> Option<i64> {
        let mut queues = self.inputs.queues.iter();
        let is_needed =
            queues.any(|queue| queue.lanes.is_none() && self.plan.order.is_feeding[queue.source]);
        is_needed.then_some(self.bounds.steady.time)
    }

    /// Advances a processor node's stream time to a record's `timestamp`, and returns the new time.
    /// If watermarks are enabled, it stops short of any older record that the inputs or upstream
    /// nodes may still deliver.
    pub(crate) fn observe(&mut self, node: NodeId, timestamp: i64) -> i64 {
        if !self.plan.settings.has_watermarks {
            return self.advance_node(node, timestamp);
        }

        let mut time = self.trusted_time(timestamp).min(self.bounds.input_time);
        for holder in self.bounds.holders.get(&node).into_iter().flatten() {
            time = time.min(self.output_time_of(holder));
        }
        self.advance_node(node, time)
    }

    /// Advances the task's stream time for a record that `source` has read. Also advances the
    /// source's own time, if other tasks use it as a watermark.
    pub(crate) fn observe_input(&mut self, source: NodeId, timestamp: i64) {
        let is_published = self.plan.order.publishes_time[source];
        if is_published {
            self.bounds.steady.observe(timestamp);
            let before = self.bounds.ahead;
            self.bounds.ahead = self.is_future(timestamp).then(|| FutureTimestamps {
                source,
                earliest: before.map_or(timestamp, |run| run.earliest.min(timestamp)),
                latest: before.map_or(timestamp, |run| run.latest.max(timestamp)),
                last: timestamp,
            });
        }

        let time = self.trusted_time(timestamp);
        self.inputs.advance(time);
        if is_published {
            // Once it is committed, this time is the watermark for other tasks.
            self.advance_node(source, time);
        }
    }

    /// Tells whether a timestamp is so far ahead of the wall clock that its producer's clock must
    /// be wrong. Always false without watermarks.
    pub(crate) fn is_future(&self, timestamp: i64) -> bool {
        is_ahead(timestamp, self.wall_clock) && self.plan.settings.has_watermarks
    }

    /// Returns how far a record with this timestamp may advance stream time, guarding against
    /// producers with fast clocks. A future timestamp never advances it beyond the wall clock. If
    /// the task has placed the record earlier in processing order than its timestamp, that earlier
    /// time is the limit.
    pub(super) fn trusted_time(&self, timestamp: i64) -> i64 {
        let time = if self.is_future(timestamp) {
            self.overtaken_time().unwrap_or(-1)
        } else {
            timestamp
        };
        time.min(self.bounds.place.unwrap_or(i64::MAX))
    }

    /// Returns how far future-dated records may advance stream time by now: to their highest
    /// timestamp, but not past the wall clock. Only the latest run of such records counts. Returns
    /// `None` if there is none, or all of it is still in the future.
    pub(crate) fn overtaken_time(&self) -> Option<i64> {
        let ahead = self.bounds.ahead?;
        (ahead.earliest <= self.wall_clock).then(|| ahead.latest.min(self.wall_clock))
    }

    /// Returns the timestamp of the last record, as long as that lies in the future.
    pub(crate) fn future_time(&self) -> Option<i64> {
        let time = self.bounds.ahead?.last;
        self.is_future(time).then_some(time)
    }

    /// Advances stream time as the wall clock catches up with future-dated records that the task
    /// has already read. Their timestamps do not count towards stream time before then.
    pub(crate) fn follow_clock(&mut self) {
        if let Some(ahead) = self.bounds.ahead
            && let Some(time) = self.overtaken_time()
        {
            self.has_new_metadata |= self.node_time(ahead.source) < time;
            self.advance_node(ahead.source, time);
        }
    }

    /// Raises a node's stream time to at least `time`, and returns the result.
    pub(super) fn advance_node(&mut self, node: NodeId, time: i64) -> i64 {
        let node_time = self.node_times.entry(node).or_insert(-1);
        *node_time = time.max(*node_time);
        *node_time
    }

    /// Returns a node's stream time, or −1 if it has none yet.
    pub(super) fn node_time(&self, node: NodeId) -> i64 {
        self.node_times.get(&node).copied().unwrap_or(-1)
    }

    /// Returns the stream time by which a node's windows close and expire: −1 while they are kept
    /// open.
    pub(crate) fn closing_time(&self, node: NodeId) -> i64 {
        let timing = self.plan.topology.nodes[node].timing;
        if self.wall_clock < timing.open_until_ms {
            -1
        } else {
            self.node_time(timing.clock.unwrap_or(node))
        }
    }

    /// Returns the oldest timestamp that `holder`, a processor node that delays records, may still
    /// emit. That is the node's stream time minus its delay.
    fn output_time_of(&self, holder: &DelayingNode) -> i64 {
        self.node_time(holder.clock)
            .saturating_sub(holder.delay_ms)
            .max(-1)
    }

    /// Returns the oldest timestamp that the task may still emit from records buffered in its state
    /// stores. Returns `None` if none of its operators delays records.
    pub(crate) fn output_time(&self) -> Option<i64> {
        let subtopology = &self.plan.subtopologies[&self.id.subtopology];
        let holders = self.plan.holders(subtopology);
        holders.map(|holder| self.output_time_of(&holder)).min()
    }

    /// Returns the oldest timestamp that may still reach the stream-table join `join` from upstream
    /// operators that delay records, such as `suppress`. Returns `None` if there are no such
    /// operators.
    pub(super) fn oldest_held_timestamp(&self, join: NodeId) -> Option<i64> {
        let holders = self.bounds.holders.get(&join).into_iter().flatten();
        holders
            .map(|holder| self.output_time_of(holder))
            .chain(self.bounds.held_time)
            .min()
    }

    /// Returns the stream time that decides when the store's windows close. It is the highest
    /// stream time among the windowed processor nodes that use the store, or `None` if none of them
    /// has one.
    pub(crate) fn store_time(&self, store: StoreId) -> Option<i64> {
        let time_of = |node: &NodeId| {
            let timing = self.plan.topology.nodes[*node].timing;
            let has_time = self.node_times.contains_key(&timing.clock.unwrap_or(*node));
            (has_time || timing.open_until_ms > 0).then(|| self.closing_time(*node))
        };
        let nodes = self.plan.windowed_users[store].iter();
        nodes.filter_map(time_of).max()
    }

    /// Closes the windows of all the task's nodes as if a record with the timestamp `time` had
    /// arrived.
    pub(crate) fn close_windows(&mut self, time: i64) -> Result {
        let plan = self.plan.clone();
        let before = self.node_times.clone();
        for &node in &plan.subtopologies[&self.id.subtopology].nodes {
            self.close_windows_of(node, time)?;
        }
        self.has_new_metadata |= self.node_times != before;
        Ok(())
    }

    /// Advances a processor node's event time to `time` without a record, so that its windows which
    /// are due by then close.
    pub(crate) fn close_windows_of(&mut self, node: NodeId, time: i64) -> Result {
        let plan = self.plan.clone();
        let timing = plan.topology.nodes[node].timing;
        if timing.emits_on_close {
            // The last change of a window may still be in a cache.
            self.flush_caches()?;
            self.punctuate_watermark(node, time)?;
        } else if timing.grace_ms.is_some() {
            self.observe(timing.clock.unwrap_or(node), time);
        } else if plan.order.is_feeding[node] && plan.order.sources.contains_key(&node) {
            self.advance_node(node, time);
        } else if plan.order.publishes_time[node] {
            // The idle tasks that share this one's time have not heard of its early records.
            self.advance_node(node, time.min(self.bounds.early_time));
        }
        Ok(())
    }

    /// Tells a node's processor that the watermark has reached `time`, so that it can emit closed
    /// windows.
    fn punctuate_watermark(&mut self, node: NodeId, time: i64) -> Result {
        self.timestamp = time.max(0);
        self.call(node, Call::Punctuate(Punctuation::WATERMARK, time))
    }

    /// Keeps windows from closing during a cache flush, until [`Self::close_postponed`] is called.
    /// This is needed because cached entries are not flushed in the order in which their windows
    /// close. Does nothing unless the application uses watermarks.
    pub(super) fn postpone_closing(&mut self) {
        self.bounds.postponed = self.plan.settings.has_watermarks.then(BTreeMap::new);
    }

    /// Defers closing the windows of `node` up to `timestamp` until the record cache flush in
    /// progress ends. Returns false if there is no such flush, so that the caller can close them
    /// now.
    pub(crate) fn postpones(&mut self, node: NodeId, timestamp: i64) -> bool {
        let time = self.trusted_time(timestamp);
        let Some(postponed) = &mut self.bounds.postponed else {
            return false;
        };
        let latest = postponed.entry(node).or_insert(time);
        *latest = time.max(*latest);
        true
    }

    /// Closes the windows that were kept open during a cache flush, by running the processor nodes'
    /// postponed watermark callbacks.
    pub(super) fn close_postponed(&mut self) -> Result {
        for (node, time) in self.bounds.postponed.take().unwrap_or_default() {
            self.punctuate_watermark(node, time)?;
        }
        Ok(())
    }
}
