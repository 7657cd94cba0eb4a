//! The steps that depend on the order of a key's rows: the top N, and the functions with `OVER`.
//!
//! They compute a key's result before and after its changes, and pass on the difference. For the
//! top N that reads N rows, however many the key has.

use std::collections::BTreeSet;

use bytes::Bytes;
use ottla_streams::Result;

use super::{Layouts, Work};
use crate::bounded::{SortKey, WindowFunction};
use crate::run::row::{put_values, take_values};
use crate::view::bag::{Bag, Entry};
use crate::view::batch::{Change, consolidated};
use crate::view::circuit::Layout;
use crate::view::formula::stop;
use crate::view::keys::put_order;
use crate::view::{KeyPart, Variable};

/// Keeps the rows of each key in a bag.
#[derive(Debug)]
pub(in crate::view) struct Rank {
    pub key: Vec<KeyPart>,
    pub ranking: Ranking,
    /// Whether no row is ever taken back, so that one which has left the top is not needed again.
    pub is_append_only: bool,
    /// The number of columns in its output.
    pub width: usize,
}

/// The result of a key's rows.
#[derive(Debug)]
pub(crate) enum Ranking {
    Top {
        order: Vec<SortKey>,
        skipped: u64,
        count: u64,
        /// The rows that tie with the last one are kept too.
        keeps_ties: bool,
    },
    /// All rows, each with the value of a function as a further column.
    Over {
        function: WindowFunction,
        /// The function expects these as the first columns.
        operands: Vec<Variable>,
        result: Variable,
    },
}

impl Ranking {
    /// Returns the ranking that keeps any `count` rows.
    pub(crate) fn first(count: u64) -> Self {
        Self::Top {
            order: Vec::new(),
            skipped: 0,
            count,
            keeps_ties: false,
        }
    }
}

impl Rank {
    pub(super) fn arrange(&mut self, live: &BTreeSet<Variable>) -> Layouts {
        let mut input = Layout::default();
        let mut results = Vec::new();
        match &mut self.ranking {
            Ranking::Top { order, .. } => order
                .iter_mut()
                .for_each(|key| input.place(&mut key.column)),
            Ranking::Over {
                operands, result, ..
            } => {
                operands
                    .iter_mut()
                    .for_each(|operand| input.append(operand));
                results.push(std::mem::take(result));
            }
        }
        self.key
            .iter_mut()
            .for_each(|part| input.place(&mut part.column));
        input.keep(live.iter().copied().filter(|it| !results.contains(it)));

        let output = input.with(results);
        self.width = output.0.len();
        (vec![input], output)
    }

    /// Applies the changes of one key.
    pub(super) fn apply(&self, work: &mut Work<'_, '_>, changes: &[Change]) -> Result {
        let changes = consolidated(changes);
        let Some(first) = changes.first() else {
            return Ok(());
        };

        let mut bag = work.bag(0, &first.key, false)?;
        let old = self.result(work, &bag)?;
        for change in &changes {
            let mut bytes = Vec::new();
            if let Ranking::Top { order, .. } = &self.ranking {
                put_order(&mut bytes, order, &work.values(change)?);
            }
            let entry = Entry {
                order: bytes.into(),
                row: change.row.clone(),
                count: change.weight,
            };
            bag.add(&mut work.state, entry)?;
        }
        if self.is_append_only {
            self.trim(work, &mut bag)?;
        }
        let new = self.result(work, &bag)?;
        bag.save(&mut work.state)?;

        let signed = |entries: Vec<Entry>, sign: i64| {
            entries.into_iter().map(move |entry| Change {
                port: 0,
                weight: sign * entry.count,
                key: Bytes::new(),
                row: entry.row,
            })
        };
        let difference = Vec::from_iter(signed(old, -1).chain(signed(new, 1)));
        for change in consolidated(&difference) {
            work.emit(&mut change.values(self.width)?, change.weight)?;
        }
        Ok(())
    }

    fn result(&self, work: &mut Work<'_, '_>, bag: &Bag) -> Result<Vec<Entry>> {
        match &self.ranking {
            &Ranking::Top {
                skipped,
                count,
                keeps_ties,
                ..
            } => {
                let end = skipped.saturating_add(count);
                let mut entries = bag.first(&mut work.state, end, keeps_ties)?;
                cut(&mut entries, skipped, end, keeps_ties);
                entries.retain(|entry| entry.count > 0);
                Ok(entries)
            }
            Ranking::Over { function, .. } => {
                let mut rows = Vec::new();
                for entry in bag.all(&mut work.state)? {
                    let row = take_values(&entry.row, self.width - 1, 1)?;
                    rows.extend(std::iter::repeat_n(
                        row,
                        entry.count.unsigned_abs() as usize,
                    ));
                }
                let context = &mut work.evaluator().context;
                function.append_values(&mut rows, context).map_err(stop)?;

                let entry = |row| {
                    let mut bytes = Vec::new();
                    put_values(&mut bytes, row);
                    Entry::of(bytes.into(), 1)
                };
                Ok(rows.iter().map(entry).collect())
            }
        }
    }

    /// Forgets the rows behind the top.
    fn trim(&self, work: &mut Work<'_, '_>, bag: &mut Bag) -> Result {
        let Ranking::Top {
            skipped,
            count,
            keeps_ties,
            ..
        } = self.ranking
        else {
            return Ok(());
        };
        let Some(end) = skipped.checked_add(count).filter(|end| *end < u64::MAX) else {
            return Ok(());
        };

        let all = bag.all(&mut work.state)?;
        let mut kept = all.clone();
        cut(&mut kept, 0, end, keeps_ties);
        for (entry, kept) in all.into_iter().zip(kept) {
            let count = kept.count - entry.count;
            if count < 0 {
                bag.add(&mut work.state, Entry { count, ..entry })?;
            }
        }
        Ok(())
    }

    pub(super) fn describe(&self) -> String {
        let key = if self.key.is_empty() {
            "in one task"
        } else {
            "by key"
        };
        match self.ranking {
            Ranking::Top {
                skipped: 0, count, ..
            } => format!("TOP {count} {key}"),
            Ranking::Top { skipped, count, .. } => format!("TOP {count} after {skipped} {key}"),
            Ranking::Over { .. } => format!("OVER {key} (reads its partition again)"),
        }
    }
}

/// Lowers the counts of sorted `entries` to their rows from number `start` to before `end`, and
/// with `keeps_ties` those that tie with the last.
fn cut(entries: &mut [Entry], start: u64, end: u64, keeps_ties: bool) {
    let mut position = 0_u64;
    let mut last_order = None;
    for entry in entries {
        let from = position;
        position = position.saturating_add(entry.count.unsigned_abs());
        if from < end {
            last_order = Some(entry.order.clone());
        }

        let is_tied = keeps_ties && last_order.as_ref() == Some(&entry.order);
        let to = if is_tied { position } else { position.min(end) };
        entry.count = to.saturating_sub(from.max(start)) as i64;
    }
}
