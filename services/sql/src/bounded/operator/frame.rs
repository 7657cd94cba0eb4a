//! [`MovingAggregate`]: an aggregate of a frame that moves over the rows of a partition.
//!
//! Subtracting the rows that leave would not undo the rounding of doubles, and `MIN` cannot
//! subtract at all. So the frame is cut in two. Its front has a state for each of its possible
//! starts, and its back one state to which rows are added. When the front has run out, the back
//! becomes the front. Each row is thus added twice, however wide the frame is.

use std::ops::Range;

use indexmap::IndexMap;
use indexmap::map::Entry;

use super::{ExecutionContext, groups};
use crate::bounded::key::Key;
use crate::bounded::memory::MemoryReservation;
use crate::functions::Aggregate;
use crate::{Result, Value};

pub(super) struct MovingAggregate<'a> {
    aggregate: &'a Aggregate,
    rows: &'a [Vec<Value>],
    /// The columns of the input and, if there is one, of the `FILTER`.
    arguments: &'a [usize],
    frame: Range<usize>,
    /// The states of the rows from each start up to the back. The last is that of the frame's
    /// start.
    front: Vec<Value>,
    back: Value,
    /// How often each input occurs in the frame, if they are to be distinct.
    counts: IndexMap<Key, usize>,
    /// The value for `frame`, once it is known.
    result: Option<Value>,
    account: MemoryReservation,
}

impl<'a> MovingAggregate<'a> {
    pub(super) fn new(
        aggregate: &'a Aggregate,
        rows: &'a [Vec<Value>],
        arguments: &'a [usize],
        account: MemoryReservation,
    ) -> Self {
        Self {
            aggregate,
            rows,
            arguments,
            frame: 0..0,
            front: Vec::new(),
            back: aggregate.initial(),
            counts: IndexMap::new(),
            result: None,
            account,
        }
    }

    /// Returns the aggregate of the rows in `frame`.
    pub(super) fn over(
        &mut self,
        frame: Range<usize>,
        run: &mut ExecutionContext<'_>,
    ) -> Result<Value> {
        let frame = frame.start..frame.end.max(frame.start);
        if frame == self.frame
            && let Some(result) = &self.result
        {
            return Ok(result.clone());
        }

        let overlaps = (self.frame.start..self.frame.end).contains(&frame.start)
            && self.frame.end <= frame.end;
        if !overlaps || !self.drop_rows_before(frame.start, run)? {
            self.restart_at(frame.start);
        }
        for at in self.frame.end..frame.end {
            self.add(at, run)?;
        }
        self.frame = frame;

        let result = match self.front.last() {
            None => self.aggregate.result(&self.back),
            Some(front) => {
                let mut state = front.clone();
                self.aggregate.merge(&mut state, self.back.clone());
                // A sum reports the overflow of a merge when it is next added to.
                groups::add(
                    self.aggregate,
                    &mut state,
                    &Value::Null,
                    &mut self.account,
                    run,
                )?;
                self.aggregate.result(&state)
            }
        };
        Ok(self.result.insert(result).clone())
    }

    /// Empties the frame.
    fn restart_at(&mut self, start: usize) {
        self.frame = start..start;
        self.front.clear();
        self.back = self.aggregate.initial();
        self.counts.clear();
        self.account.set(0);
    }

    /// Moves the frame's start forward. Returns false if the aggregate cannot do that.
    fn drop_rows_before(&mut self, start: usize, run: &mut ExecutionContext<'_>) -> Result<bool> {
        let leaving = self.frame.start..start;
        if let Some(kept) = self.front.len().checked_sub(leaving.len()) {
            self.front.truncate(kept);
        } else if self.aggregate.slides() {
            self.build_front(start..self.frame.end, run)?;
        } else if self.aggregate.counts_distinct() {
            leaving.for_each(|at| self.uncount(at));
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// Makes these rows the front, and empties the back.
    fn build_front(&mut self, rows: Range<usize>, run: &mut ExecutionContext<'_>) -> Result<()> {
        self.restart_at(rows.end);
        for at in rows.rev() {
            let mut state = self.aggregate.initial();
            if let Some(input) = self.input(at) {
                groups::add(self.aggregate, &mut state, input, &mut self.account, run)?;
            }
            if let Some(later) = self.front.last() {
                self.aggregate.merge(&mut state, later.clone());
            }
            self.front.push(state);
        }
        run.check()
    }

    /// Adds a row to the back.
    fn add(&mut self, at: usize, run: &mut ExecutionContext<'_>) -> Result<()> {
        // A tab has no other thread that could cancel a query.
        if cfg!(target_family = "wasm") {
            run.count_pair()?;
        }
        run.check()?;

        let Some(input) = self.input(at) else {
            return Ok(());
        };
        if self.aggregate.is_distinct {
            let count = self.counts.entry(Key(vec![input.clone()])).or_default();
            *count += 1;
            if *count > 1 {
                return Ok(());
            }
        }
        groups::add(
            self.aggregate,
            &mut self.back,
            input,
            &mut self.account,
            run,
        )
    }

    /// Takes a row out of a count of distinct inputs.
    fn uncount(&mut self, at: usize) {
        let Some(input) = self.input(at) else { return };
        if let Entry::Occupied(mut count) = self.counts.entry(Key(vec![input.clone()])) {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.swap_remove();
                _ = self.aggregate.undo_input(&mut self.back, input);
            }
        }
    }

    /// Returns the input of a row, unless the `FILTER` leaves it out.
    fn input(&self, at: usize) -> Option<&'a Value> {
        let row = &self.rows[at];
        let filter = self.arguments.get(1);
        let passes = filter.is_none_or(|filter| row[*filter].as_bool() == Some(true));
        passes.then(|| &row[self.arguments[0]])
    }
}
