//! The kinds of windows. Each takes records for its grace after it ends; the default is none.

use std::time::Duration;

use crate::millis;

/// Tumbling or hopping windows of a fixed size. Each starts at a multiple of the advance interval,
/// and excludes its end time.
#[derive(Clone, Copy, Debug)]
pub struct TimeWindows {
    pub(super) size_ms: i64,
    pub(super) advance_ms: i64,
    pub(super) grace_ms: i64,
    pub(super) open_until_ms: i64,
}

impl TimeWindows {
    /// Creates windows that do not overlap. A size below 1 ms makes the topology invalid.
    pub fn tumbling(size: Duration) -> Self {
        Self::hopping(size, size)
    }

    /// Creates windows that overlap. An advance below 1 ms or above the size makes the topology
    /// invalid.
    pub fn hopping(size: Duration, advance: Duration) -> Self {
        Self {
            size_ms: millis(size),
            advance_ms: millis(advance),
            grace_ms: 0,
            open_until_ms: 0,
        }
    }

    /// Keeps all windows open until the wall clock reaches `time_ms`, however old they are.
    #[doc(hidden)]
    #[must_use]
    pub fn open_until(self, time_ms: i64) -> Self {
        Self {
            open_until_ms: time_ms,
            ..self
        }
    }

    /// Sets the grace period: how long after a window's end, in stream time, late records are still
    /// accepted. Later ones are skipped.
    #[must_use]
    pub fn grace(self, grace: Duration) -> Self {
        Self {
            grace_ms: millis(grace),
            ..self
        }
    }
}

/// Sliding windows (KIP-450). There is one window for each distinct set of records whose timestamps
/// differ by at most the window size.
#[derive(Clone, Copy, Debug)]
pub struct SlidingWindows {
    pub(super) size_ms: i64,
    pub(super) grace_ms: i64,
}

impl SlidingWindows {
    /// Creates windows whose records are at most this far apart, both ends included.
    pub fn of_time_difference(difference: Duration) -> Self {
        Self {
            size_ms: millis(difference),
            grace_ms: 0,
        }
    }

    /// Sets the grace period: how long after a window's end, in stream time, late records are still
    /// accepted. Later ones are skipped.
    #[must_use]
    pub fn grace(self, grace: Duration) -> Self {
        Self {
            grace_ms: millis(grace),
            ..self
        }
    }
}

/// Session windows: a key's records belong together until a pause is longer than the gap.
#[derive(Clone, Copy, Debug)]
pub struct SessionWindows {
    pub(super) gap_ms: i64,
    pub(super) grace_ms: i64,
    pub(super) open_until_ms: i64,
}

impl SessionWindows {
    /// Creates sessions that end after this long without a record of their key.
    pub fn of_inactivity_gap(gap: Duration) -> Self {
        Self {
            gap_ms: millis(gap),
            grace_ms: 0,
            open_until_ms: 0,
        }
    }

    /// Keeps all windows open until the wall clock reaches `time_ms`, however old they are.
    #[doc(hidden)]
    #[must_use]
    pub fn open_until(self, time_ms: i64) -> Self {
        Self {
            open_until_ms: time_ms,
            ..self
        }
    }

    /// Sets the grace period: how long after a window's end, in stream time, late records are still
    /// accepted. Later ones are skipped.
    #[must_use]
    pub fn grace(self, grace: Duration) -> Self {
        Self {
            grace_ms: millis(grace),
            ..self
        }
    }
}

/// The window of a stream-stream join: how long before and after a left record a matching right
/// record may be.
#[derive(Clone, Copy, Debug)]
pub struct JoinWindows {
    pub(super) before_ms: i64,
    pub(super) after_ms: i64,
    pub(super) grace_ms: i64,
    pub(super) open_until_ms: i64,
    pub(super) is_eager: bool,
    pub(super) reports_at_end: bool,
}

impl JoinWindows {
    /// Joins records whose timestamps differ by at most this much.
    pub fn of_time_difference(difference: Duration) -> Self {
        Self {
            before_ms: millis(difference),
            after_ms: millis(difference),
            grace_ms: 0,
            open_until_ms: 0,
            is_eager: false,
            reports_at_end: false,
        }
    }

    /// Keeps all windows open until the wall clock reaches `time_ms`, however old they are.
    #[doc(hidden)]
    #[must_use]
    pub fn open_until(self, time_ms: i64) -> Self {
        Self {
            open_until_ms: time_ms,
            ..self
        }
    }

    /// Sets how much earlier than a left record a right record may be and still join with it.
    #[must_use]
    pub fn before(self, before: Duration) -> Self {
        Self {
            before_ms: millis(before),
            ..self
        }
    }

    /// Sets how much later than a left record a right record may be and still join with it.
    #[must_use]
    pub fn after(self, after: Duration) -> Self {
        Self {
            after_ms: millis(after),
            ..self
        }
    }

    /// Sets the grace period: how long after its window ends, in stream time, a record can still be
    /// joined with a late one.
    #[must_use]
    pub fn grace(self, grace: Duration) -> Self {
        Self {
            grace_ms: millis(grace),
            ..self
        }
    }

    /// Makes a left or outer join emit an unmatched record at once, without waiting for its window
    /// to close. If a match arrives later, the joined result is emitted too. Java's deprecated
    /// `JoinWindows.of` behaves this way.
    #[must_use]
    pub fn eager(self) -> Self {
        Self {
            is_eager: true,
            ..self
        }
    }

    /// Makes a left or outer join emit an unmatched record when its window ends. A match that comes
    /// in the grace period is still emitted, and is counted as late.
    #[doc(hidden)]
    #[must_use]
    pub fn unmatched_at_end(self) -> Self {
        Self {
            reports_at_end: true,
            ..self
        }
    }

    /// Returns these windows with the grace period for which an unmatched record is held back.
    pub(super) fn for_unmatched(self) -> Self {
        if self.reports_at_end {
            self.grace(Duration::ZERO)
        } else {
            self
        }
    }

    /// Returns how much later than a record its join partner may be. `is_left` says whether the
    /// record comes from the left stream.
    pub(super) fn extent_ms(self, is_left: bool) -> i64 {
        if is_left {
            self.after_ms
        } else {
            self.before_ms
        }
    }
}
