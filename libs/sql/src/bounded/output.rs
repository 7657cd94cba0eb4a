//! The last steps of a query: `HAVING`, the select list, `DISTINCT`, `ORDER BY`, `OFFSET` and
//! `LIMIT`.

use std::cmp::Ordering;
use std::collections::{BinaryHeap, VecDeque};
use std::sync::Arc;

use indexmap::IndexSet;

use super::{Run, unsigned_zero};
use crate::expression::Expression;
use crate::{Result, Value, values};

#[derive(Debug, Default)]
pub(super) struct Output {
    pub having: Vec<Expression>,
    /// The select list, then the keys of `ORDER BY` that it lacks.
    pub columns: Vec<Expression>,
    /// The length of the select list.
    pub width: usize,
    pub is_distinct: bool,
    pub order: Arc<[SortKey]>,
    pub offset: u64,
    pub limit: Option<u64>,
    pub rows: Rows,
}

#[derive(Debug, Default)]
pub(super) struct Rows {
    seen: IndexSet<Vec<Value>>,
    /// With `LIMIT`, only the rows that are the first so far. The last of them is on top.
    sorting: BinaryHeap<Ranked>,
    ready: VecDeque<Vec<Value>>,
    /// The rows that have passed `DISTINCT`.
    count: u64,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct SortKey {
    pub column: usize,
    pub descending: bool,
    pub nulls_first: bool,
}

/// Rows that are equal by the keys stay in the order of their arrival.
#[derive(Debug)]
struct Ranked {
    row: Vec<Value>,
    arrival: u64,
    order: Arc<[SortKey]>,
}

impl Output {
    /// The rows that `OFFSET` passes over and `LIMIT` gives.
    fn wanted(&self) -> u64 {
        self.limit.map_or(u64::MAX, |limit| limit.saturating_add(self.offset))
    }

    fn holder(&self) -> &'static str {
        match (self.order.is_empty(), self.is_distinct) {
            (false, _) => "ORDER BY",
            (_, true) => "DISTINCT",
            _ => "the rows of its result",
        }
    }

    pub(super) fn is_full(&self) -> bool {
        self.limit == Some(0) || (self.order.is_empty() && self.rows.count >= self.wanted())
    }

    pub(super) fn push(&mut self, row: &[Value], run: &mut Run) -> Result<()> {
        if self.is_full() || !run.all_hold(&self.having, row) {
            return Ok(());
        }
        // One row may be too large, so the account is kept value by value.
        let (mut made, mut bytes) = (Vec::with_capacity(self.columns.len()), 0);
        for column in &self.columns {
            let value = column.evaluate(row, &mut run.context);
            bytes += values::weight(&value);
            run.memory.check(bytes, self.holder())?;
            made.push(value);
        }
        if self.is_distinct {
            if !self.rows.seen.insert(made.iter().cloned().map(unsigned_zero).collect()) {
                return Ok(());
            }
            run.memory.hold(&made, self.holder())?;
        }
        self.rows.count += 1;
        if !self.order.is_empty() {
            return self.rank(made, run);
        }
        if self.rows.count > self.offset {
            run.memory.hold(&made, self.holder())?;
            self.rows.ready.push_back(made);
        }
        Ok(())
    }

    fn rank(&mut self, row: Vec<Value>, run: &mut Run) -> Result<()> {
        if self.rows.sorting.len() as u64 >= self.wanted() {
            if self.rows.sorting.peek().is_some_and(|last| compare(&self.order, &row, &last.row).is_ge()) {
                return Ok(());
            }
            self.rows.sorting.pop().into_iter().for_each(|last| run.memory.release(&last.row));
        }
        run.memory.hold(&row, self.holder())?;
        self.rows.sorting.push(Ranked { row, arrival: self.rows.count, order: self.order.clone() });
        Ok(())
    }

    /// There are no more rows, so the sorted ones are ready.
    pub(super) fn end(&mut self) {
        let mut sorted = std::mem::take(&mut self.rows.sorting).into_vec();
        sorted.sort_unstable();
        let skipped = usize::try_from(self.offset).unwrap_or(usize::MAX);
        self.rows.ready.extend(sorted.into_iter().skip(skipped).map(|ranked| ranked.row));
    }

    pub(super) fn take(&mut self, run: &mut Run) -> Option<Vec<Value>> {
        let mut row = self.rows.ready.pop_front()?;
        run.memory.release(&row);
        row.truncate(self.width);
        Some(row)
    }
}

fn compare(keys: &[SortKey], left: &[Value], right: &[Value]) -> Ordering {
    let by_key = |key: &SortKey| {
        let (left, right) = (&left[key.column], &right[key.column]);
        let is_reversed = if left.is_null() || right.is_null() { key.nulls_first } else { key.descending };
        if is_reversed { values::standard_order(right, left) } else { values::standard_order(left, right) }
    };
    keys.iter().map(by_key).find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
}

impl Ord for Ranked {
    fn cmp(&self, other: &Self) -> Ordering {
        compare(&self.order, &self.row, &other.row).then(self.arrival.cmp(&other.arrival))
    }
}

impl PartialOrd for Ranked {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Ranked {
    fn eq(&self, other: &Self) -> bool {
        self.arrival == other.arrival
    }
}

impl Eq for Ranked {}
