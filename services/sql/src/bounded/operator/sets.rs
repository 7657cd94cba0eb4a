//! The operators on whole rows: `DISTINCT`, `ORDER BY` and the set operations.

use std::collections::VecDeque;

use indexmap::{IndexMap, IndexSet};

use super::{ExecutionContext, NextResult, Operator, Tree};
use crate::bounded::explain::Step;
use crate::bounded::key::{Key, SortKey, compare, sort};
use crate::bounded::lowering::Lowering;
use crate::bounded::memory::MemoryReservation;
use crate::view::Relation;
use crate::{Result, Value};

/// The query operator for `DISTINCT`, which passes on only the first row for each combination of
/// values in its chosen columns.
#[derive(Clone, Debug)]
pub(in crate::bounded) struct Distinct {
    pub input: Tree,
    pub columns: Vec<usize>,
    pub seen: IndexSet<Key>,
    pub account: MemoryReservation,
}

impl Operator for Distinct {
    fn lower(&self, lowering: &mut Lowering<'_>) -> Result<Relation> {
        let rows = self.input.lower(lowering)?;
        Ok(lowering.distinct(rows, &self.columns))
    }

    fn step(&self) -> Step<'_> {
        Step::new("Distinct", [&self.input])
    }

    fn next(&mut self, row: &mut Vec<Value>, run: &mut ExecutionContext<'_>) -> NextResult {
        while self.input.next(row, run)? {
            if let (index, true) = self.seen.insert_full(Key(self
                .columns
                .iter()
                .map(|at| row[*at].clone())
                .collect()))
            {
                return Ok(self.account.hold(&self.seen[index].0).map(|()| true)?);
            }
        }
        Ok(false)
    }
}

/// The query operator that sorts its input rows. Rows with equal sort keys stay in arrival order.
#[derive(Clone, Debug)]
pub(in crate::bounded) struct Sort {
    input: Option<Tree>,
    keys: Vec<SortKey>,
    /// The number of rows needed: `OFFSET` plus `LIMIT`.
    wanted: usize,
    rows: VecDeque<Vec<Value>>,
    /// Whether the first `wanted` rows are sorted, so a row that sorts after them can be dropped.
    is_cut: bool,
    account: MemoryReservation,
}

impl Sort {
    /// Creates an operator that sorts the rows of `input` by `keys`, and keeps only the first
    /// `wanted` rows. A `wanted` of 0 counts as 1.
    pub(in crate::bounded) fn tree(
        input: Tree,
        keys: Vec<SortKey>,
        wanted: u64,
        account: MemoryReservation,
    ) -> Tree {
        let wanted = usize::try_from(wanted.max(1)).unwrap_or(usize::MAX);
        Box::new(Self {
            input: Some(input),
            keys,
            wanted,
            rows: VecDeque::new(),
            is_cut: false,
            account,
        })
    }

    /// Sorts the buffered rows, and keeps only as many as the query's limit needs.
    fn sort_and_truncate(&mut self) {
        let rows = self.rows.make_contiguous();
        if self.is_cut {
            // Most of them are in order already.
            rows.sort_by(|a, b| compare(&self.keys, a, b));
        } else {
            sort(&self.keys, rows);
        }
        self.rows
            .drain(self.wanted.min(self.rows.len())..)
            .for_each(|row| self.account.release(&row));
        self.is_cut = true;
    }
}

impl Operator for Sort {
    fn lower(&self, lowering: &mut Lowering<'_>) -> Result<Relation> {
        let rows = lowering.input(&self.input)?;
        Ok(lowering.sort(rows, &self.keys))
    }

    fn step(&self) -> Step<'_> {
        let held = if self.wanted == usize::MAX {
            "all rows".into()
        } else {
            format!("the first {}", self.wanted)
        };
        Step::new(format!("Sort, holding {held}"), &self.input)
    }

    fn next(&mut self, row: &mut Vec<Value>, run: &mut ExecutionContext<'_>) -> NextResult {
        while let Some(input) = &mut self.input {
            if !input.next(row, run)? {
                self.input = None;
            } else if !self.is_cut || compare(&self.keys, row, &self.rows[self.wanted - 1]).is_lt()
            {
                self.account.hold(row)?;
                self.rows.push_back(std::mem::take(row));
            }
            if self.input.is_none() || self.rows.len() > self.wanted.saturating_add(self.wanted / 8)
            {
                self.sort_and_truncate();
            }
        }

        Ok(self
            .rows
            .pop_front()
            .inspect(|next| self.account.release(next))
            .map(|next| *row = next)
            .is_some())
    }
}

/// The operator for `UNION ALL`, which emits the rows of its inputs one input after another.
#[derive(Clone, Debug)]
pub(in crate::bounded) struct UnionAll(pub VecDeque<Tree>);

impl Operator for UnionAll {
    fn lower(&self, lowering: &mut Lowering<'_>) -> Result<Relation> {
        let sides = self.0.iter().map(|side| side.lower(lowering));
        let sides = sides.collect::<Result<_>>()?;
        Ok(lowering.union(sides))
    }

    fn step(&self) -> Step<'_> {
        Step::new("Union", &self.0)
    }

    fn next(&mut self, row: &mut Vec<Value>, run: &mut ExecutionContext<'_>) -> NextResult {
        while let Some(first) = self.0.front_mut()
            && !first.next(row, run)?
        {
            self.0.pop_front();
        }
        Ok(!self.0.is_empty())
    }
}

/// The operator for `INTERSECT ALL` and `EXCEPT ALL`. Each right row matches at most one equal left
/// row. `INTERSECT` emits the matched left rows, and `EXCEPT` the others.
#[derive(Clone, Debug)]
pub(in crate::bounded) struct IntersectOrExcept {
    pub left: Tree,
    pub right: Option<Tree>,
    pub(crate) keeps_paired: bool,
    pub counts: IndexMap<Key, u64>,
    pub account: MemoryReservation,
}

impl Operator for IntersectOrExcept {
    fn lower(&self, lowering: &mut Lowering<'_>) -> Result<Relation> {
        let sides = [self.left.lower(lowering)?, lowering.input(&self.right)?];
        Ok(lowering.pair(sides, self.keeps_paired))
    }

    fn step(&self) -> Step<'_> {
        Step::new(
            if self.keeps_paired {
                "Intersect"
            } else {
                "Except"
            },
            [&self.left].into_iter().chain(&self.right),
        )
    }

    fn next(&mut self, row: &mut Vec<Value>, run: &mut ExecutionContext<'_>) -> NextResult {
        while let Some(right) = &mut self.right
            && right.next(row, run)?
        {
            if *self
                .counts
                .entry(Key(row.clone()))
                .and_modify(|count| *count += 1)
                .or_insert(1)
                == 1
            {
                self.account.hold(row)?;
            }
        }

        self.right = None;
        while self.left.next(row, run)? {
            let partner = self
                .counts
                .get_mut(&Key(row.clone()))
                .filter(|count| **count > 0);
            if partner.map(|count| *count -= 1).is_some() == self.keeps_paired {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
