//! Tracks how far the other replicas have compacted, which limits the removal of tombstones.
//!
//! Each replica asks the others directly, since a follower's view of the ISR may be stale. It asks
//! only while one of them is known to be behind its own cleaner. The answers are kept in memory:
//! after a start, nothing is removed until all replicas have responded again.

use ottla_base::small_map::SmallMap;
use ottla_base::time::Instant;
use ottla_log::LogStore;
use ottla_log::cleaner::Removals;
use ottla_planted::Mutation;

use super::Partition;

/// Replicas roll at different offsets, so one may stay a little behind for days. The pause between
/// two requests then grows up to this multiple of `log.cleaner.backoff.ms`.
const BACKOFFS_MAX: i64 = 20;
const PAUSE_MS_MIN: i64 = 100;

/// A replica's knowledge of how far the other replicas have compacted their logs, which limits its
/// own removal of tombstones and transaction markers.
#[derive(Clone, Debug, Default)]
pub(super) struct PeerCleaning {
    cleaned_up_to: SmallMap<i32, i64>,
    /// The brokers whose responses are awaited.
    asked: Vec<i32>,
    ask_at: Instant,
    backoffs: i64,
    /// The first dirty offset of the previous cleaning. It set the horizons of the markers whose
    /// transactions the records below that offset had emptied.
    previous_dirty_offset: Option<i64>,
    /// The result of the last cleaning, if it held records back.
    held: Option<Removals>,
}

impl<S: LogStore> Partition<S> {
    /// Returns the offset below which this replica has compacted or deleted its log.
    pub(super) fn cleaned_offset(&self) -> i64 {
        self.log
            .cleaned_up_to()
            .unwrap_or(0)
            .min(self.log.high_watermark())
            .max(self.log.log_start_offset())
    }

    /// Returns the offset below which all other replicas are known to have compacted or deleted
    /// their logs.
    fn cleaned_by_peers(&self) -> i64 {
        if self.is_planted(Mutation::CompactionIgnoresAbsentReplica) {
            return i64::MAX;
        }
        self.peers
            .iter()
            .map(|broker| self.peer_cleaning.cleaned_offset_of(*broker))
            .min()
            .unwrap_or(i64::MAX)
    }

    /// Returns the offsets below which a new compaction may remove tombstones and transaction
    /// markers, given how far the other replicas have compacted. Call it once for each compaction,
    /// since it saves `first_dirty_offset` to compute the next limits.
    pub(super) fn begin_removals(&mut self, first_dirty_offset: i64) -> Removals {
        let previous = self
            .peer_cleaning
            .previous_dirty_offset
            .replace(first_dirty_offset);
        Removals::new(
            self.cleaned_by_peers(),
            previous.unwrap_or(first_dirty_offset),
        )
    }

    /// Records whether a finished compaction had to keep tombstones or transaction markers because
    /// other replicas are behind. Those replicas may then be asked at once how far they have
    /// compacted.
    pub(super) fn record_compaction_outcome(&mut self, now: Instant, removals: Removals) {
        self.peer_cleaning.held = (removals.held_back > 0).then_some(removals);
        self.peer_cleaning.ask_at = now;
        self.peer_cleaning.backoffs = 0;
    }

    /// Returns the number of expired tombstones and transaction markers that compaction must keep
    /// until the other replicas have compacted that far.
    pub(super) fn held_back_records(&self) -> u64 {
        match self.peer_cleaning.held {
            Some(held) if self.is_compacted() => held.held_back,
            _ => 0,
        }
    }

    /// Tells whether the tombstones and markers that the last compaction had to keep can now be
    /// removed. They are kept until the other replicas have compacted far enough. A true result is
    /// reason enough to compact again.
    pub(super) fn may_remove_retained_tombstones(&self) -> bool {
        self.peer_cleaning
            .held
            .is_some_and(|held| held.awaited_offset <= self.cleaned_by_peers())
    }

    /// Returns when to ask the other replicas how far they have compacted; `None` unless one is
    /// behind this replica.
    pub(super) fn peer_cleaning_deadline(&self) -> Option<Instant> {
        let has_cleaned = self.is_compacted() && self.log.cleaned_up_to().is_some();
        (has_cleaned && self.cleaned_by_peers() < self.cleaned_offset())
            .then_some(self.peer_cleaning.ask_at)
    }

    /// Selects the other replicas that are due to be asked how far they have compacted this
    /// partition, and schedules the next check. The question is sent as a fetch, so each result is
    /// `(broker id, fetch offset)`.
    pub(crate) fn peers_to_ask(&mut self, now: Instant, backoff_ms: i64) -> Vec<(i32, i64)> {
        if self.peer_cleaning_deadline().is_none_or(|due| due > now) {
            return Vec::new();
        }

        let offset = self.cleaned_offset();
        let state = &mut self.peer_cleaning;
        state.backoffs = if state.held.is_some() {
            1
        } else {
            state.backoffs.saturating_add(1).min(BACKOFFS_MAX)
        };
        state.ask_at = now.plus_ms(backoff_ms.max(PAUSE_MS_MIN).saturating_mul(state.backoffs));

        let mut behind = self.peers.clone();
        behind.retain(|broker| {
            state.cleaned_offset_of(*broker) < offset && !state.asked.contains(broker)
        });
        state.asked.extend(&behind);
        behind.into_iter().map(|broker| (broker, offset)).collect()
    }

    /// Records the offset up to which `broker` has compacted its replica of this partition. `None`
    /// means that the request for that offset has failed.
    pub(crate) fn record_peer_cleaned_offset(&mut self, broker: i32, offset: Option<i64>) {
        let high_watermark = self.log.high_watermark();
        let state = &mut self.peer_cleaning;
        state.asked.retain(|asked| *asked != broker);
        if let Some(offset) = offset {
            state
                .cleaned_up_to
                .insert(broker, offset.min(high_watermark));
        }
    }
}

impl PeerCleaning {
    /// Returns the offset up to which the broker is known to have compacted, or 0.
    fn cleaned_offset_of(&self, broker: i32) -> i64 {
        self.cleaned_up_to.get(&broker).copied().unwrap_or(0)
    }

    /// Forgets the offsets up to which the other replicas have compacted. After a log truncation,
    /// those offsets may be reused for different records.
    pub(super) fn forget(&mut self) {
        self.cleaned_up_to.clear();
    }
}
