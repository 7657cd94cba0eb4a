//! Top-N per key, such as the latest row of each.
//!
//! It discards rows early that `DISTINCT ON` or a filter on a rank would discard only after
//! buffering all of them.

use indexmap::IndexMap;

use super::{ExecutionContext, NextResult, Operator, Tree};
use crate::bounded::explain::Step;
use crate::bounded::key::{Key, SortKey, compare};
use crate::bounded::lowering::Lowering;
use crate::bounded::memory::MemoryReservation;
use crate::view::Relation;
use crate::{Result, Value};

/// A query operator that keeps the first N rows of each key by sort order. It emits the kept rows
/// in the order in which they arrived.
#[derive(Clone, Debug)]
pub(in crate::bounded) struct TopN {
    input: Option<Tree>,
    rule: Rule,
    /// The sorted rows of each key, each with its arrival number.
    kept: IndexMap<Key, Vec<(u64, Vec<Value>)>>,
    arrived: u64,
    key: Key,
    /// The rows still to be emitted, in reverse order.
    released: Vec<(u64, Vec<Value>)>,
    account: MemoryReservation,
}

/// The parameters of an operator that keeps the first N rows of each key: the key columns, the sort
/// order, N, and whether ties are kept.
#[derive(Clone, Debug)]
pub(in crate::bounded) struct Rule {
    pub(crate) key_columns: Vec<usize>,
    pub order: Vec<SortKey>,
    /// The number of rows to keep per key, at least 1.
    pub count: usize,
    /// The rows that tie with the last one are kept too, as `RANK` needs.
    pub(crate) keeps_ties: bool,
}

impl TopN {
    /// The largest N to use this operator for. It inserts rows one by one, so beyond this a full
    /// sort is better.
    pub(in crate::bounded) const COUNT_MAX: usize = 1_000;

    /// Creates the operator that keeps only the top-ranked rows of `input`, as `rule` specifies.
    /// Its memory is counted in `account`.
    pub(in crate::bounded) fn tree(input: Tree, rule: Rule, account: MemoryReservation) -> Tree {
        let (kept, arrived, key, released) = Default::default();
        Box::new(Self {
            input: Some(input),
            rule,
            kept,
            arrived,
            key,
            released,
            account,
        })
    }

    /// Keeps the row if it ranks among the top rows of its key, and drops those that it displaces.
    fn add(&mut self, row: &mut Vec<Value>) -> Result<()> {
        let Rule {
            key_columns,
            order,
            count,
            keeps_ties,
        } = &self.rule;
        self.key.0.clear();
        self.key
            .0
            .extend(key_columns.iter().map(|column| row[*column].clone()));

        let index = match self.kept.get_index_of(&self.key) {
            Some(index) => index,
            None => {
                self.account.hold(&self.key.0)?;
                self.kept
                    .insert_full(self.key.clone(), Vec::with_capacity(1))
                    .0
            }
        };
        let rows = &mut self.kept[index];
        let behind = |rows: &[(u64, Vec<Value>)], row: &[Value]| {
            rows.partition_point(|(_, kept)| compare(order, kept, row).is_le())
        };
        let position = behind(rows, row);
        self.arrived += 1;
        if position >= *count && !(*keeps_ties && compare(order, &rows[count - 1].1, row).is_eq()) {
            return Ok(());
        }

        self.account.hold(row)?;
        rows.insert(position, (self.arrived, std::mem::take(row)));
        if let Some((_, last)) = rows.get(count - 1) {
            let end = if *keeps_ties {
                behind(rows, last)
            } else {
                *count
            };
            rows.drain(end..)
                .for_each(|(_, dropped)| self.account.release(&dropped));
        }
        Ok(())
    }
}

impl Operator for TopN {
    fn lower(&self, lowering: &mut Lowering<'_>) -> Result<Relation> {
        let rows = lowering.input(&self.input)?;
        Ok(lowering.top(rows, &self.rule))
    }

    fn step(&self) -> Step<'_> {
        let ties = if self.rule.keeps_ties {
            ", with ties"
        } else {
            ""
        };
        Step::new(
            format!("Keep the first {} of each key{ties}", self.rule.count),
            &self.input,
        )
    }

    fn next(&mut self, row: &mut Vec<Value>, run: &mut ExecutionContext<'_>) -> NextResult {
        while let Some(input) = &mut self.input
            && input.next(row, run)?
        {
            self.add(row)?;
        }

        if self.input.take().is_some() {
            for (key, rows) in std::mem::take(&mut self.kept) {
                self.account.release(&key.0);
                self.released.extend(rows);
            }
            self.released
                .sort_unstable_by_key(|(arrived, _)| std::cmp::Reverse(*arrived));
        }

        let Some((_, next)) = self.released.pop() else {
            return Ok(false);
        };
        self.account.release(&next);
        *row = next;
        Ok(true)
    }
}
