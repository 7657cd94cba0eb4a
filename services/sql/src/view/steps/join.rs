//! Joins. Each side keeps its rows by their key, and a change meets those of the other side.

use std::collections::BTreeSet;

use ottla_streams::{ErrorKind, Result};

use super::{Layouts, Work, conditions_text};
use crate::Value;
use crate::run::row::take_values;
use crate::view::bag::{Bag, Entry};
use crate::view::batch::{Change, consolidated};
use crate::view::circuit::Layout;
use crate::view::router::Outlet;
use crate::view::{Formula, KeyPart, Variable};

/// A join on equal keys. Its rows have the left side's columns, and then the right side's.
#[derive(Debug)]
pub(in crate::view) struct Join {
    pub sides: [JoinSide; 2],
    pub conditions: Vec<Formula>,
}

#[derive(Debug)]
pub(in crate::view) struct JoinSide {
    pub key: Vec<KeyPart>,
    /// Whether a row without a partner is kept.
    pub is_kept: bool,
    /// The variables that its rows can have, until the join is arranged.
    pub variables: BTreeSet<Variable>,
    pub width: usize,
}

/// Rows with their counts.
type Counted = Vec<(Vec<Value>, i64)>;

impl Join {
    pub(super) fn arrange(&mut self, live: &BTreeSet<Variable>) -> Layouts {
        let reads = self
            .conditions
            .iter()
            .flat_map(|condition| &condition.reads);
        let needed: BTreeSet<_> = live.iter().chain(reads).copied().collect();
        let inputs = self.sides.each_mut().map(|side| {
            let mut input = Layout::default();
            input.keep(&needed & &std::mem::take(&mut side.variables));
            side.key
                .iter_mut()
                .for_each(|part| input.place(&mut part.column));
            side.width = input.0.len();
            input
        });

        let mut output = inputs[0].with(inputs[1].0.clone());
        output.place_reads(&mut self.conditions);
        (inputs.into(), output)
    }

    /// Passes on a row of `side` that has no partner, if such rows are kept.
    pub(in crate::view) fn pass_unmatched(
        &self,
        outlet: &mut Outlet<'_>,
        side: usize,
        row: &[Value],
        weight: i64,
    ) -> Result {
        if !self.sides[side].is_kept {
            return Ok(());
        }
        let nulls = vec![Value::Null; self.sides[1 - side].width];
        outlet.emit(&mut pair(side, row, &nulls), weight)
    }

    /// Applies the changes of one key.
    pub(super) fn apply(&self, work: &mut Work<'_, '_>, changes: &[Change]) -> Result {
        let changes = consolidated(changes);
        let Some(first) = changes.first() else {
            return Ok(());
        };

        let mut bags = [
            work.bag(0, &first.key, false)?,
            work.bag(1, &first.key, false)?,
        ];
        for changes in changes.chunk_by(|a, b| a.port == b.port) {
            self.apply_to_side(work, &mut bags, changes)?;
        }
        bags.into_iter()
            .try_for_each(|bag| bag.save(&mut work.state))
    }

    fn apply_to_side(
        &self,
        work: &mut Work<'_, '_>,
        bags: &mut [Bag; 2],
        changes: &[Change],
    ) -> Result {
        let side = changes[0].port;
        let other = 1 - side;
        let partners = self.rows(work, bags, other)?;
        let mut are_met = vec![false; partners.len()];
        for change in changes
            .iter()
            .filter(|_| !partners.is_empty() || self.sides[side].is_kept)
        {
            let row = work.values(change)?;
            let mut is_matched = false;
            for ((partner, count), is_met) in partners.iter().zip(&mut are_met) {
                let mut joined = pair(side, &row, partner);
                if work.evaluator().all_hold(&self.conditions, &mut joined) {
                    is_matched = true;
                    *is_met = true;
                    work.emit(&mut joined, product(change.weight, *count)?)?;
                }
            }
            work.evaluator().report(change.weight)?;
            if !is_matched {
                self.pass_unmatched(&mut work.outlet, side, &row, change.weight)?;
            }
        }

        // Only the partners that a change has met can have got their first row, or lost their last.
        let mut met = Counted::new();
        if self.sides[other].is_kept {
            let partners = partners.into_iter().zip(are_met);
            met.extend(
                partners
                    .filter(|(_, is_met)| *is_met)
                    .map(|(partner, _)| partner),
            );
        }
        let were_matched = self.are_matched(work, bags, other, &met)?;
        for change in changes {
            let entry = Entry::of(change.row.clone(), change.weight);
            bags[side].add(&mut work.state, entry)?;
        }

        let are_matched = self.are_matched(work, bags, other, &met)?;
        for ((row, count), flags) in met.iter().zip(were_matched.into_iter().zip(are_matched)) {
            match flags {
                (false, true) => self.pass_unmatched(&mut work.outlet, other, row, -count)?,
                (true, false) => self.pass_unmatched(&mut work.outlet, other, row, *count)?,
                _ => {}
            }
        }
        Ok(())
    }

    /// Tells for each of `rows`, which are of `side`, whether it has a partner now.
    fn are_matched(
        &self,
        work: &mut Work<'_, '_>,
        bags: &[Bag; 2],
        side: usize,
        rows: &Counted,
    ) -> Result<Vec<bool>> {
        if self.conditions.is_empty() || rows.is_empty() {
            return Ok(vec![!bags[1 - side].is_empty(); rows.len()]);
        }

        let partners = self.rows(work, bags, 1 - side)?;
        let evaluator = work.evaluator();
        let is_matched = |(row, _): &(Vec<Value>, i64)| {
            let mut pairs = partners.iter().map(|(partner, _)| pair(side, row, partner));
            pairs.any(|mut joined| evaluator.all_hold(&self.conditions, &mut joined))
        };
        let flags = rows.iter().map(is_matched).collect();
        // These pairs were reported when they met.
        evaluator.report(0)?;
        Ok(flags)
    }

    fn rows(&self, work: &mut Work<'_, '_>, bags: &[Bag; 2], side: usize) -> Result<Counted> {
        let width = self.sides[side].width;
        let counted = |entry: Entry| Ok((take_values(&entry.row, width, 0)?, entry.count));
        bags[side]
            .all(&mut work.state)?
            .into_iter()
            .map(counted)
            .collect()
    }

    pub(super) fn describe(&self) -> String {
        let kind = match self.sides.each_ref().map(|side| side.is_kept) {
            [false, false] => "JOIN",
            [true, false] => "LEFT JOIN",
            [false, true] => "RIGHT JOIN",
            [true, true] => "FULL JOIN",
        };
        let key = if self.sides[0].key.is_empty() {
            "in one task"
        } else {
            "by key"
        };
        format!(
            "{kind} {key}{}",
            conditions_text(" WHERE ", &self.conditions)
        )
    }
}

/// Returns the joined row of `row`, which is of `side`, and its `partner`.
fn pair(side: usize, row: &[Value], partner: &[Value]) -> Vec<Value> {
    if side == 0 {
        [row, partner]
    } else {
        [partner, row]
    }
    .concat()
}

fn product(weight: i64, count: i64) -> Result<i64> {
    let product = weight.checked_mul(count);
    product.ok_or_else(|| ErrorKind::State.because("a join has more rows than can be counted"))
}
