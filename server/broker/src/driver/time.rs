//! The real clocks.

use std::time::Duration;

use ottla_base::time::{Instant, Now};

/// The monotonic clock and the wall clock.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    start_us: i64,
}

impl Clock {
    /// Creates a clock whose monotonic time starts now.
    pub fn start() -> Self {
        Self {
            start_us: read_us(libc::CLOCK_MONOTONIC),
        }
    }

    /// Reads the monotonic clock and the wall clock.
    pub fn now(&self) -> Now {
        Now {
            monotonic: self.monotonic(),
            wall: read_us(libc::CLOCK_REALTIME).max(0) / 1_000,
        }
    }

    /// Reads the monotonic clock.
    pub fn monotonic(&self) -> Instant {
        let elapsed_us = read_us(libc::CLOCK_MONOTONIC) - self.start_us;
        Instant(elapsed_us.try_into().unwrap_or(0))
    }

    /// Converts a deadline on the node's monotonic clock to a `std::time::Instant`. The result is
    /// capped at one day from now, since the system cannot represent every distant time.
    pub(crate) fn instant(&self, at: Instant) -> std::time::Instant {
        let left = Duration::from_micros(at.0.saturating_sub(self.monotonic().0));
        std::time::Instant::now() + left.min(Duration::from_hours(24))
    }
}

/// Reads a clock of the system. Every event does, and the checked arithmetic of `std::time` takes
/// several times as long as the reading.
#[allow(unsafe_code)]
fn read_us(clock: libc::clockid_t) -> i64 {
    let mut time = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // SAFETY: it writes only to `time`.
    unsafe { libc::clock_gettime(clock, &raw mut time) };
    time.tv_sec * 1_000_000 + time.tv_nsec / 1_000
}
