//! [`HeartbeatIntervals`]: finds brokers that hang. The kernel keeps the connections of a stopped
//! process, so only silence tells: an Ottla broker sends its heartbeats more often than Apache
//! Kafka asks for, and is suspected when one is missing for far longer than its usual interval.
//!
//! A broker that was fenced by mistake comes back with its next heartbeat. Brokers of Apache Kafka,
//! whose JVM may pause, are not listened to.

use ottla_base::small_map::SmallMap;
use ottla_base::time::Instant;

/// The heartbeat intervals to measure before a broker's silence counts.
const INTERVALS_MIN: u32 = 4;
/// The mean intervals of silence that are tolerated. `DEVIATIONS` mean deviations are added.
const MISSING: i64 = 3;
const DEVIATIONS: i64 = 8;
/// The shortest silence that counts, µs, since a machine may be busy.
const LIMIT_MIN_US: i64 = 1_500_000;
/// A check this late means that the controller itself was not listening, µs.
const LATE_US: i64 = 200_000;

/// The statistics of the intervals between each broker's heartbeats.
#[derive(Clone, Debug)]
pub(crate) struct HeartbeatIntervals {
    limit_max_us: i64,
    brokers: SmallMap<i32, HeartbeatStats>,
}

/// The heartbeat statistics of one incarnation of a broker.
#[derive(Clone, Copy, Debug)]
struct HeartbeatStats {
    epoch: i64,
    last: Instant,
    /// The moving average of the intervals, µs. `deviation_us` is that of their deviation from it.
    mean_us: i64,
    deviation_us: i64,
    intervals: u32,
}

impl HeartbeatIntervals {
    /// Creates a tracker of the intervals between brokers' heartbeats, for detecting failures
    /// early. A silent broker is suspected of having failed after `session_timeout_ms` at the
    /// latest.
    pub(crate) fn new(session_timeout_ms: i64) -> Self {
        Self {
            limit_max_us: session_timeout_ms.saturating_mul(1_000),
            brokers: SmallMap::new(),
        }
    }

    /// Updates the statistics of the time between a broker's heartbeats with a heartbeat received
    /// at `now`. A new broker `epoch` resets them.
    pub(crate) fn heard(&mut self, now: Instant, broker: i32, epoch: i64) {
        let Some(stats) = self
            .brokers
            .get_mut(&broker)
            .filter(|stats| stats.epoch == epoch)
        else {
            let first = HeartbeatStats {
                epoch,
                last: now,
                mean_us: 0,
                deviation_us: 0,
                intervals: 0,
            };
            self.brokers.insert(broker, first);
            return;
        };

        let interval_us = us_between(stats.last, now);
        if stats.intervals == 0 {
            stats.mean_us = interval_us;
        }

        let off_us = interval_us.saturating_sub(stats.mean_us);
        stats.mean_us = stats.mean_us.saturating_add(off_us / 8);
        let more_us = off_us.saturating_abs().saturating_sub(stats.deviation_us);
        stats.deviation_us = stats.deviation_us.saturating_add(more_us / 4);
        stats.last = now;
        stats.intervals = stats.intervals.saturating_add(1);
    }

    /// Removes a broker that has been silent for too long, and returns its id and epoch.
    pub(crate) fn take_silent(&mut self, now: Instant) -> Option<(i32, i64)> {
        let due = self.deadline()?;
        if us_between(due, now) >= LATE_US {
            // Heartbeats may still be waiting to be read.
            self.brokers.values_mut().for_each(|stats| stats.last = now);
            return None;
        }

        let is_silent =
            |stats: &HeartbeatStats| self.suspicion_deadline(stats).is_some_and(|at| at <= now);
        let (broker, epoch) = self
            .brokers
            .iter()
            .find(|(_, one)| is_silent(one))
            .map(|(id, one)| (*id, one.epoch))?;
        self.brokers.remove(&broker);
        Some((broker, epoch))
    }

    /// Returns the earliest time at which a broker will be suspected of having failed, unless its
    /// next heartbeat arrives first.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.brokers
            .values()
            .filter_map(|stats| self.suspicion_deadline(stats))
            .min()
    }

    /// Discards what is known of each broker's heartbeat intervals. Call it when this node is not
    /// the active controller.
    pub(crate) fn forget(&mut self) {
        self.brokers.clear();
    }

    /// Returns the time at which a broker is suspected of having failed unless another heartbeat
    /// arrives. It is estimated from the broker's past heartbeat intervals, and is `None` until
    /// enough are measured.
    fn suspicion_deadline(&self, stats: &HeartbeatStats) -> Option<Instant> {
        let usual_us = stats.mean_us.saturating_mul(MISSING);
        let limit_us = usual_us.saturating_add(stats.deviation_us.saturating_mul(DEVIATIONS));
        let limit_us = limit_us.max(LIMIT_MIN_US).min(self.limit_max_us);
        let limit_us = u64::try_from(limit_us).unwrap_or(0);
        (stats.intervals >= INTERVALS_MIN).then(|| Instant(stats.last.0.saturating_add(limit_us)))
    }
}

/// Returns the microseconds between two instants.
fn us_between(earlier: Instant, later: Instant) -> i64 {
    i64::try_from(later.0.saturating_sub(earlier.0)).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SESSION_MS: i64 = 9_000;

    fn at(ms: i64) -> Instant {
        Instant(0).plus_ms(ms)
    }

    /// Hears of broker 7 at these times; when its silence is too long, ms.
    fn limit(times: impl IntoIterator<Item = i64>) -> Option<u64> {
        let mut intervals = HeartbeatIntervals::new(SESSION_MS);
        times
            .into_iter()
            .for_each(|ms| intervals.heard(at(ms), 7, 70));
        intervals.deadline().map(|deadline| deadline.0 / 1_000)
    }

    #[test]
    fn three_missing_heartbeats_are_too_many() {
        assert_eq!(limit((0..=100).map(|beat| beat * 500)), Some(51_500));
        assert_eq!(limit((0..=100).map(|beat| beat * 1_000)), Some(103_000));
        let mut intervals = HeartbeatIntervals::new(SESSION_MS);
        (0..=100).for_each(|beat| intervals.heard(at(beat * 500), 7, 70));
        assert_eq!(intervals.take_silent(at(51_499)), None);
        assert_eq!(intervals.take_silent(at(51_500)), Some((7, 70)));
        assert_eq!(intervals.take_silent(at(51_500)), None, "once");
    }

    #[test]
    fn one_that_is_irregular_is_given_more_time_but_no_more_than_a_session() {
        let irregular = (0..=100).map(|beat| beat * 500 + beat % 2 * 300);
        assert!(limit(irregular).is_some_and(|limit| (52_500..57_000).contains(&limit)));
        assert_eq!(limit((0..=10).map(|beat| beat * 8_000)), Some(89_000));
    }

    #[test]
    fn nothing_is_said_of_one_that_is_hardly_known() {
        assert_eq!(limit((0..=3).map(|beat| beat * 500)), None);
        let mut intervals = HeartbeatIntervals::new(SESSION_MS);
        (0..=100).for_each(|beat| intervals.heard(at(beat * 500), 7, 70));
        intervals.heard(at(50_100), 7, 71);
        assert_eq!(intervals.deadline(), None, "another life");
    }

    #[test]
    fn bursts_make_nobody_impatient() {
        let burst = (0..=100)
            .map(|beat| beat * 500)
            .chain((1..=200).map(|beat| 50_000 + beat * 2));
        assert!(limit(burst).is_some_and(|limit| limit >= 51_900));
    }

    #[test]
    fn who_has_not_listened_suspects_nobody() {
        let mut intervals = HeartbeatIntervals::new(SESSION_MS);
        (0..=100).for_each(|beat| intervals.heard(at(beat * 500), 7, 70));
        assert_eq!(
            intervals.take_silent(at(55_000)),
            None,
            "this node hung itself"
        );
        assert_eq!(intervals.deadline(), Some(at(56_500)));
    }
}
