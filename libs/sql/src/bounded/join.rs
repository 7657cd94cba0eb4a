//! Hash joins. One side is held by its key, and the rows of the other look for their matches.
//!
//! All joins of a query work on one row, in which each relation has its own columns.

use std::ops::Range;

use indexmap::IndexMap;

use super::{Rest, Run};
use crate::expression::Expression;
use crate::{Error, ErrorKind, Result, Value};

/// The pairs that one row may be tried in, over all joins. Joins without an equality multiply
/// them, and a page has no other thread to cancel its query.
const MAX_PAIRS_PER_ROW: u64 = 50_000_000;

#[derive(Debug, Default)]
pub(super) struct Join {
    /// The columns of the held relation in the joined row.
    pub columns: Range<usize>,
    /// Those of them that the query uses.
    pub used: Vec<usize>,
    /// The two sides of the equalities in `ON`.
    pub held_keys: Vec<Expression>,
    pub probing_keys: Vec<Expression>,
    /// The rest of `ON`.
    pub conditions: Vec<Expression>,
    /// Whether a row without a match is a row of the result.
    pub keeps_held: bool,
    pub keeps_probing: bool,
    pub table: Table,
}

#[derive(Debug, Default)]
pub(super) struct Table {
    rows: Vec<Held>,
    by_key: IndexMap<Vec<Value>, Vec<usize>>,
    key: Vec<Value>,
    /// The rows that were looked at for having no match.
    released: usize,
}

#[derive(Debug)]
struct Held {
    values: Vec<Value>,
    has_match: bool,
}

impl Join {
    pub(super) fn hold(&mut self, row: Vec<Value>, joined: &mut [Value], run: &mut Run) -> Result<()> {
        const HOLDER: &str = "the right side of a join";
        joined[self.columns.clone()].iter_mut().zip(row).for_each(|(column, value)| *column = value);
        let Table { rows, by_key, key, .. } = &mut self.table;
        run.key(&self.held_keys, joined, key);
        if key.iter().any(Value::is_null) {
            if !self.keeps_held {
                return Ok(());
            }
        } else if let Some(positions) = by_key.get_mut(key) {
            positions.push(rows.len());
        } else {
            run.memory.hold(key, HOLDER)?;
            by_key.insert(key.clone(), vec![rows.len()]);
        }
        let values: Vec<Value> =
            self.used.iter().map(|column| std::mem::take(&mut joined[*column])).collect();
        run.memory.hold(&values, HOLDER)?;
        rows.push(Held { values, has_match: false });
        Ok(())
    }
}

impl Held {
    fn place(&self, used: &[usize], joined: &mut [Value]) {
        used.iter().zip(&self.values).for_each(|(column, value)| joined[*column].clone_from(value));
    }
}

/// Passes on all rows that come of the relations which are already in `joined`.
pub(super) fn probe(joins: &mut [Join], joined: &mut [Value], rest: &mut Rest) -> Result<()> {
    extend(joins, joined, rest, &mut 0)
}

fn extend(joins: &mut [Join], joined: &mut [Value], rest: &mut Rest, pairs: &mut u64) -> Result<()> {
    let Some((join, later)) = joins.split_first_mut() else { return rest.push(joined) };
    let Table { rows, by_key, key, .. } = &mut join.table;
    rest.run.key(&join.probing_keys, joined, key);
    let mut has_match = false;
    for position in by_key.get(key).into_iter().flatten() {
        rest.run.check_cancellation()?;
        *pairs += 1;
        if *pairs > MAX_PAIRS_PER_ROW {
            let message =
                format!("A row is joined with more than {MAX_PAIRS_PER_ROW} others (MAX_PAIRS_PER_ROW).");
            return Err(Error::new(ErrorKind::Limit, message));
        } else if rest.output.is_full() {
            return Ok(());
        }
        rows[*position].place(&join.used, joined);
        if rest.run.all_hold(&join.conditions, joined) {
            (has_match, rows[*position].has_match) = (true, true);
            extend(later, joined, rest, pairs)?;
        }
    }
    if has_match || !join.keeps_probing {
        return Ok(());
    }
    joined[join.columns.clone()].fill(Value::Null);
    extend(later, joined, rest, pairs)
}

/// Passes on one held row that has had no match, if one is left. An earlier join goes first,
/// since its rows may still find matches in the later ones.
pub(super) fn release_unmatched(
    mut joins: &mut [Join],
    joined: &mut [Value],
    rest: &mut Rest,
) -> Result<bool> {
    while let Some((join, later)) = joins.split_first_mut() {
        while let Some(held) = join.table.rows.get(join.table.released).filter(|_| join.keeps_held) {
            join.table.released += 1;
            if !held.has_match {
                joined.fill(Value::Null);
                held.place(&join.used, joined);
                return probe(later, joined, rest).map(|()| true);
            }
        }
        joins = later;
    }
    Ok(false)
}
