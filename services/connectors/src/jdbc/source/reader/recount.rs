//! Finds rows that have appeared behind a reader's position.
//!
//! The rows that were sent are tallied by position, and neighbouring old positions are merged into
//! ranges to bound the memory. A pass tallies the database's rows again, in steps between polls. A
//! range that has gained a row is read again. A pass begins only after the table has changed.
//! Removed rows can hide fewer new ones in their range, and the tallies end with the task.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::time::{Duration, Instant};

use ottla_connect_api::{Error, Result};

use super::ceiling::count_positions;
use super::changes::Changes;
use super::{NewRows, Position};
use crate::jdbc::driver::Driver;

const RANGES_MAX: usize = 4096;
const STEP_POSITIONS_MAX: usize = 50_000;
/// A task spends one part in this many of its time on recounts.
const TIME_PARTS: u32 = 100;
/// After this many rereads in a row that differ from their count, late rows are only reported.
const MISMATCHES_MAX: u32 = 3;
const PASS_PAUSE: Duration = Duration::from_secs(1);
const FAILURE_PAUSE: Duration = Duration::from_secs(60);

/// The tallies of one table or query, and the progress of the pass that checks them.
pub(super) struct Recount {
    /// Rows up to here were never wanted.
    floor: Position,
    /// The task began here. A user may have set this offset, so earlier rows are never sent.
    start: Position,
    /// The rows up to `start`, as the last pass and this one have found them.
    earlier: (Option<Tally>, Tally),
    /// The rows after `start`, in order.
    ranges: Vec<Range>,
    /// The running pass has reached the first position, and ends at the second.
    pass: Option<(Position, Position)>,
    due: Instant,
    changes: Changes,
    /// The table may have changed since the last pass began.
    needs_pass: bool,
    /// The rows that the last pass has asked to read again, and those that were then sent.
    reread: (Tally, Tally),
    mismatches: u32,
}

/// The outcome of a complete pass.
#[derive(Default)]
pub(super) struct Findings {
    /// The rows after each first position, up to the second, must be read again.
    pub(super) missed: Vec<(Position, Position)>,
    /// Some of these rows were sent before.
    pub(super) has_repeats: bool,
    /// Rows have appeared that must not be read, since that could repeat others.
    pub(super) has_unreadable: bool,
}

impl Recount {
    /// Begins the tallies of a task at `start`. Without a `floor`, no earlier row was ever wanted.
    pub(super) fn starting(floor: Option<Position>, start: Position) -> Self {
        Self::new(floor.map_or(start, |floor| floor.min(start)), start)
    }

    fn new(floor: Position, start: Position) -> Self {
        Self {
            floor,
            start,
            earlier: Default::default(),
            ranges: Vec::new(),
            pass: None,
            due: Instant::now(),
            changes: Changes::default(),
            needs_pass: false,
            reread: Default::default(),
            mismatches: 0,
        }
    }

    /// Tallies a row that was sent. It counts as found too, since a running pass ends before it.
    pub(super) fn add_sent(&mut self, position: Position, is_reread: bool) {
        let tally = Tally::new(position, 1);
        if is_reread {
            self.reread.1.include(tally);
        }
        let range = self.range_at(position);
        range.sent.include(tally);
        range.found.include(tally);
    }

    /// Asks for another pass, since a poll has found new rows. Not every database shows a change in
    /// another way.
    pub(super) fn note_change(&mut self) {
        self.needs_pass = true;
    }

    /// Recounts the rows before the new `rows`, for this reader's share of the time among the
    /// task's `readers`. Returns the findings if a pass has ended. Every error is retriable, so
    /// that polls go on with a new connection.
    pub(super) fn advance(
        &mut self,
        rows: &NewRows<'_>,
        readers: u32,
        driver: &mut dyn Driver,
    ) -> Result<Option<Findings>> {
        let is_of_this_mode = |position: Position| {
            position == Position::default()
                || position.timestamp.is_some() == rows.settings.has_timestamp
        };
        if !is_of_this_mode(self.start) {
            *self = Self::new(self.floor, rows.after);
            return Ok(None);
        }
        if !self.is_due(rows, driver)? {
            return Ok(None);
        }

        while self.due <= Instant::now() && rows.after > self.floor {
            let began = Instant::now();
            let stepped = self.step(rows, driver);
            self.due += began.elapsed() * TIME_PARTS * readers;
            if let Err(error) = stepped {
                self.due = self.due.max(began + FAILURE_PAUSE);
                self.needs_pass = true;
                return Err(Error::retriable(error.message));
            }

            if self.pass.is_none() {
                self.due = self.due.max(began + PASS_PAUSE);
                return Ok(Some(self.compare(rows.settings.is_exactly_once)));
            }
        }
        Ok(None)
    }

    /// Tells whether a pass should begin or go on now.
    fn is_due(&mut self, rows: &NewRows<'_>, driver: &mut dyn Driver) -> Result<bool> {
        let now = Instant::now();
        if now < self.due {
            return Ok(false);
        }
        if self.pass.is_some() {
            return Ok(true);
        }

        self.needs_pass |= self.changes.has_changed(rows, driver)?;
        if !self.needs_pass {
            self.due = now + PASS_PAUSE.max(now.elapsed() * TIME_PARTS);
        }
        Ok(self.needs_pass)
    }

    /// Tallies the next positions in the database, and begins a pass if none is running.
    fn step(&mut self, rows: &NewRows<'_>, driver: &mut dyn Driver) -> Result<()> {
        if self.pass.is_none() {
            self.needs_pass = false;
            self.earlier.1 = Tally::default();
            for range in &mut self.ranges {
                range.found = Tally::default();
            }
        }

        let (after, end) = self.pass.unwrap_or((self.floor, rows.after));
        let counts = count_positions(&rows.rewound(after), end, STEP_POSITIONS_MAX, driver)?;
        self.pass = None;

        for (position, count) in counts
            .into_iter()
            .filter(|(position, _)| after < *position && *position <= end)
        {
            let found = if position <= self.start {
                &mut self.earlier.1
            } else {
                &mut self.range_at(position).found
            };
            found.include(Tally::new(position, count));
            self.pass = (position < end).then_some((position, end));
        }
        Ok(())
    }

    /// Compares the tallies after a pass. A missed range counts as unsent from now on, so the next
    /// pass finds it again if reading it fails, up to `MISMATCHES_MAX` times.
    fn compare(&mut self, is_exactly_once: bool) -> Findings {
        let (asked, sent) = std::mem::take(&mut self.reread);
        if asked.rows > 0 {
            self.mismatches = if asked == sent {
                0
            } else {
                self.mismatches + 1
            };
        }

        let may_reread = !is_exactly_once && self.mismatches < MISMATCHES_MAX;
        let earlier = self.earlier.1;
        let has_unreadable = self
            .earlier
            .0
            .replace(earlier)
            .is_some_and(|known| earlier.has_gained(known));
        let mut findings = Findings {
            has_unreadable,
            ..Findings::default()
        };
        let mut after = self.start;

        for range in &mut self.ranges {
            let has_gained = range.found.has_gained(range.sent);
            if has_gained && may_reread {
                self.reread.0.include(range.found);
                let adjoining = findings.missed.pop_if(|(_, last)| *last == after);
                findings
                    .missed
                    .push((adjoining.map_or(after, |(first, _)| first), range.last));
                findings.has_repeats |= range.sent.rows > 0;
                range.sent = Tally::default();
            } else {
                findings.has_unreadable |= has_gained;
                range.sent = range.found;
            }
            after = range.last;
        }

        self.ranges.retain(|range| range.found.rows > 0);
        self.needs_pass |= !findings.missed.is_empty();
        findings
    }

    /// Returns the range that holds `position`, and adds one if there is none.
    fn range_at(&mut self, position: Position) -> &mut Range {
        if self.ranges.len() >= RANGES_MAX {
            self.merge_old_ranges();
        }

        let index = self.ranges.partition_point(|range| range.last < position);
        if self
            .ranges
            .get(index)
            .is_none_or(|range| position < range.first)
        {
            self.ranges.insert(
                index,
                Range {
                    first: position,
                    last: position,
                    ..Range::default()
                },
            );
        }
        &mut self.ranges[index]
    }

    /// Merges all but the newest quarter of the ranges into at most another quarter, of even sizes.
    fn merge_old_ranges(&mut self) {
        let newest = self.ranges.split_off(RANGES_MAX * 3 / 4);
        let size = |range: &Range| range.sent.rows + range.found.rows;
        let size_max = self.ranges.iter().map(size).sum::<i64>() * 8 / RANGES_MAX as i64;
        self.ranges.dedup_by(|next, range| {
            let fits = size(range) + size(next) <= size_max;
            if fits {
                range.last = next.last;
                range.sent.include(next.sent);
                range.found.include(next.found);
            }
            fits
        });
        self.ranges.extend(newest);
    }
}

/// The rows from one position to another, both included.
#[derive(Default)]
struct Range {
    first: Position,
    last: Position,
    sent: Tally,
    found: Tally,
}

/// A number of rows, and the sum of their positions' hashes.
#[derive(Clone, Copy, Default, PartialEq)]
struct Tally {
    rows: i64,
    hash: u64,
}

impl Tally {
    fn new(position: Position, rows: i64) -> Self {
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(position);
        Self {
            rows,
            hash: hash.wrapping_mul(rows as u64),
        }
    }

    fn include(&mut self, other: Self) {
        self.rows += other.rows;
        self.hash = self.hash.wrapping_add(other.hash);
    }

    /// Tells whether these rows certainly include one that `known` lacks.
    fn has_gained(self, known: Self) -> bool {
        self.rows >= known.rows && self != known
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rereads_end_only_if_they_keep_differing_from_the_count() {
        for is_delivered in [false, true] {
            let mut recount = Recount::new(Position::default(), Position::default());
            for pass in 0..10_u32 {
                let late = Position {
                    timestamp: None,
                    incrementing: Some(pass.into()),
                };
                recount.range_at(late).found.include(Tally::new(late, 1));

                let findings = recount.compare(false);
                let has_ended = !is_delivered && pass >= MISMATCHES_MAX;
                assert_eq!(
                    (findings.missed.is_empty(), findings.has_unreadable),
                    (has_ended, has_ended)
                );

                if is_delivered {
                    recount.add_sent(late, true);
                    recount.range_at(late).found = Tally::new(late, 1);
                }
            }
        }
    }

    #[test]
    fn a_late_row_among_many_repeats_few_and_none_under_exactly_once() {
        let at = |number: i64| Position {
            timestamp: None,
            incrementing: Some(number),
        };
        for is_exactly_once in [false, true] {
            let mut recount = Recount::new(Position::default(), Position::default());
            (0..100_000).for_each(|number| recount.add_sent(at(2 * number), false));
            assert!(recount.ranges.len() <= RANGES_MAX);
            assert!(recount.compare(is_exactly_once).missed.is_empty());
            recount
                .range_at(at(5001))
                .found
                .include(Tally::new(at(5001), 1));

            let Findings {
                missed,
                has_unreadable,
                ..
            } = recount.compare(is_exactly_once);
            assert_eq!(
                (missed.is_empty(), has_unreadable),
                (is_exactly_once, is_exactly_once)
            );

            for (after, last) in missed {
                assert!([at(4500), after, at(5001), last, at(5500)].is_sorted());
            }
        }
    }
}
