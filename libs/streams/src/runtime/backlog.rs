//! [`Backlog`]: whether a merge that orders only a backlog has caught up.
//!
//! To know that no older record will come, a merge waits for the commits of the tasks upstream.
//! For a backlog that costs little, but each live record would pay for it anew. So such a merge
//! waits only until all that existed at its start has come, and again when a burst shows a backlog.

use ottla_base::time::Instant;

use crate::task::Lanes;

/// If catching up took longer, a new backlog may have gathered meanwhile.
const LONG_MS: i64 = 10_000;
/// So many waiting records are a backlog, if they advance the event time by more than `BURST_MS`.
const BURST_RECORDS: usize = 10;
const BURST_MS: i64 = 10_000;

/// The progress of a merge through its backlog.
#[derive(Clone, Copy, Default)]
pub(super) enum Backlog {
    /// The merge has not looked yet, or always keeps the order.
    #[default]
    Unknown,
    /// The input that existed at this moment has not all come yet.
    Since(Instant),
    /// The merge has caught up, and had seen this event time at its last look.
    CaughtUp { latest_time: i64 },
}

impl Backlog {
    /// Updates the state, after a fetch and before its records are processed.
    pub(crate) fn follow(&mut self, lanes: &Lanes, now: Instant) {
        let caught_up = Self::CaughtUp {
            latest_time: lanes.latest_time(),
        };
        *self = match *self {
            Self::Unknown => Self::Since(now),
            Self::Since(since) if !lanes.has_fetched_all_of(since) => Self::Since(since),
            Self::Since(since) if now.ms_since(since) > LONG_MS => Self::Since(now),
            Self::CaughtUp { latest_time } if is_burst(lanes, latest_time) => Self::Since(now),
            Self::Since(_) | Self::CaughtUp { .. } => caught_up,
        };
    }

    pub(crate) fn has_caught_up(self) -> bool {
        matches!(self, Self::CaughtUp { .. })
    }

    /// Returns the moment whose input the merge still waits for.
    pub(crate) fn since(self) -> Option<Instant> {
        if let Self::Since(since) = self {
            Some(since)
        } else {
            None
        }
    }
}

/// Tells whether the waiting records cover more event time than live ones would.
fn is_burst(lanes: &Lanes, seen_time: i64) -> bool {
    let from = lanes
        .head()
        .map_or(i64::MAX, |head| head.time.max(seen_time));
    lanes.count >= BURST_RECORDS && lanes.latest_time().saturating_sub(from) > BURST_MS
}
