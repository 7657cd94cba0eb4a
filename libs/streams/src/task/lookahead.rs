//! [`Lookahead`]: finds the records of a fast clock in a backlog.
//!
//! Once the wall clock has passed a wrong timestamp, only the records after it give it away: the
//! time of the partition jumps, and then returns to where it was. The records in between are
//! processed at the time to which it returns, so they neither close windows nor hold up others.

/// A smaller step forward is the usual difference between clocks.
const JUMP_MS_MIN: i64 = 1_000;
/// The least jump before a join with a table, and the jump that a first record is taken to make.
const LARGE_JUMP_MS: i64 = 60_000;
/// A jump stands once this many records have followed it.
const FOLLOWERS_MAX: usize = 1_000;
/// A jump also stands once this many records have gone as far again, as in a sparse stream.
const FURTHER_MAX: usize = 2;
/// Such a record counts only if its own step is at least the jump divided by this. A fast clock
/// gets as far too, but in small steps.
const STEP_DIVISOR: i64 = 4;
/// Before a join with a table, the returning records must outnumber the others by `MAJORITY`
/// within `VOTERS_MAX` records.
const MAJORITY: usize = 3;
const VOTERS_MAX: usize = 16;

/// The rule for detecting a record whose producer's clock runs ahead, by comparing its timestamp
/// with those of the following records.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct Lookahead {
    grace_ms: i64,
    needs_majority: bool,
}

impl Lookahead {
    /// Creates the rule for an input in which disorder of up to `grace_ms` does no harm.
    ///
    /// In a join with a table, a record that is processed early meets other rows. So one straggler
    /// is not enough there to call the records before it wrong.
    pub fn new(grace_ms: i64, joins_table: bool) -> Self {
        Self {
            grace_ms,
            needs_majority: joins_table,
        }
    }

    /// Tells whether the timestamp `time` is so far ahead that its producer's clock may be fast. It
    /// is compared with `reached`, the time that the input has reached so far.
    pub fn is_jump(self, reached: i64, time: i64) -> bool {
        let least_ms = if self.needs_majority {
            LARGE_JUMP_MS
        } else {
            JUMP_MS_MIN
        };
        time.saturating_sub(reached) > least_ms.max(self.grace_ms)
    }

    /// Chooses the time by which to order a record, correcting for a producer's fast clock. This is
    /// its timestamp `time`, lowered if it jumps ahead of both `reached` (the event time so far)
    /// and `followers` (the next records' timestamps). Negative times are unknown. Returns `None`
    /// if more followers are needed.
    pub fn place(
        self,
        reached: i64,
        time: i64,
        followers: impl Iterator<Item = i64>,
    ) -> Option<i64> {
        if !self.is_jump(reached, time) {
            return Some(time);
        }

        let jump_ms = if reached < 0 {
            LARGE_JUMP_MS
        } else {
            time - reached
        };
        let followers_max = if self.needs_majority {
            VOTERS_MAX
        } else {
            FOLLOWERS_MAX
        };

        // An older follower is late whatever becomes of this record.
        let late_before = reached
            .saturating_sub(self.grace_ms)
            .saturating_sub(JUMP_MS_MIN);
        let mut returning = late_before.max(0)..time - self.grace_ms;
        let mut place = time;
        let mut returned = 0;
        let mut further = 0;
        let mut highest = time;

        for (count, next) in (1..).zip(followers) {
            if returning.contains(&next) {
                returning.start = next.saturating_sub(JUMP_MS_MIN).max(0);
                place = place.min(next.max(reached));
                returned += 1;
                if !self.needs_majority || returned >= count - returned + MAJORITY {
                    return Some(place);
                }
            }

            let is_sparse =
                self.needs_majority || next.saturating_sub(highest) >= jump_ms / STEP_DIVISOR;
            highest = highest.max(next);
            further += usize::from(is_sparse && next.saturating_sub(time) >= jump_ms);
            if further == FURTHER_MAX || count == followers_max {
                return Some(time);
            }
        }
        None
    }
}

/// A tracker of the lowest timestamp among an input's most recent records. A single producer whose
/// clock runs ahead cannot raise it.
#[derive(Clone, Copy)]
pub(super) struct SteadyTime {
    /// The lowest timestamp of the last full block of `FOLLOWERS_MAX` records.
    pub time: i64,
    lowest: i64,
    count: usize,
}

impl SteadyTime {
    /// Creates an estimate of an input's event time that one producer's fast clock cannot raise. It
    /// starts at `time`. After each block of `FOLLOWERS_MAX` records, it becomes that block's
    /// lowest timestamp.
    pub(crate) fn at(time: i64) -> Self {
        Self {
            time,
            lowest: i64::MAX,
            count: 0,
        }
    }

    /// Feeds a record's timestamp into the estimate of an input's event time. After each group of
    /// `FOLLOWERS_MAX` records, the estimate becomes that group's lowest timestamp. One producer
    /// with a fast clock therefore cannot advance it.
    pub(crate) fn observe(&mut self, timestamp: i64) {
        self.lowest = self.lowest.min(timestamp);
        self.count += 1;
        if self.count == FOLLOWERS_MAX {
            *self = Self::at(self.lowest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fast_clock_is_found_after_it_has_run_for_longer_than_its_lead() {
        let followers = (1..100).map(|step| 15_000 + step * 100).chain([10_100]);
        assert_eq!(
            Lookahead::new(0, false).place(10_000, 15_000, followers),
            Some(10_100)
        );
    }

    #[test]
    fn the_jumps_of_a_sparse_stream_stand() {
        let followers = [20_000, 25_000, 10_100].into_iter();
        assert_eq!(
            Lookahead::new(0, false).place(10_000, 15_000, followers),
            Some(15_000)
        );
    }
}
