//! The steps at which the records of streams and tables enter.
//!
//! A table's record names only the new row of its key. So a worker keeps each row as it has passed
//! it on, and takes that back when the next one comes.

use std::collections::BTreeSet;

use bytes::Bytes;
use ottla_streams::{ErrorKind, Result};

use super::{Layouts, Work, by_key, conditions_text};
use crate::Value;
use crate::format::UNNAMED_ROWS_ADVICE;
use crate::run::row::{Key, put_number, put_values, take_number, take_values};
use crate::view::batch::Change;
use crate::view::circuit::Layout;
use crate::view::router::Outlet;
use crate::view::state::{PAGE_ENTRIES, collection};
use crate::view::{Formula, Variable};

/// The ports by which a table's changes are told apart. Their rows begin with an [`Origin`].
const PUT: usize = 0;
const DELETE: usize = 1;
/// Its weight is 1 if the rows that name no table are the truncated table's.
const TRUNCATE: usize = 2;
pub(super) const PORTS: usize = 3;

/// The records of a stream or table.
#[derive(Debug)]
pub(in crate::view) struct Read {
    pub source: usize,
    /// The variable of each field at first, and then the positions of the fields that are decoded.
    pub fields: Vec<usize>,
}

/// One use of a stream or table.
#[derive(Debug)]
pub(in crate::view) struct Input {
    pub is_table: bool,
    pub conditions: Vec<Formula>,
    /// The variable of each field in the records and in the rows.
    pub columns: Vec<(Variable, Variable)>,
}

/// The place from which a table's row has come.
#[derive(Clone, Copy)]
pub(in crate::view) struct Origin {
    partition: i64,
    /// A hash of the name of its captured table, or 0.
    table: i64,
    timestamp: i64,
}

impl Read {
    pub(super) fn arrange(&mut self, live: &BTreeSet<Variable>) -> Layouts {
        let fields = self.fields.iter().enumerate();
        let (positions, variables) = fields.filter(|(_, field)| live.contains(field)).unzip();
        self.fields = positions;
        (Vec::new(), Layout(variables))
    }
}

impl Origin {
    pub(in crate::view) fn new(partition: i32, table: Option<&[u8]>, timestamp: i64) -> Self {
        let hash = |name| twox_hash::XxHash64::oneshot(0, name).cast_signed() | 1;
        Self {
            partition: partition.into(),
            table: table.map_or(0, hash),
            timestamp,
        }
    }

    fn to_bytes(self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(96);
        for number in [self.partition, self.table, self.timestamp] {
            put_number(&mut bytes, number);
        }
        bytes
    }

    /// Splits a change's row, or a stored one, into its origin and its values.
    fn split(bytes: &Bytes) -> Result<(Self, Bytes)> {
        let mut rest = bytes.clone();
        let origin = Self {
            partition: take_number(&mut rest)?,
            table: take_number(&mut rest)?,
            timestamp: take_number(&mut rest)?,
        };
        Ok((origin, rest))
    }
}

impl Input {
    pub(super) fn arrange(&mut self, live: &BTreeSet<Variable>) -> Layouts {
        self.columns.retain(|(_, output)| live.contains(output));
        let (fields, outputs) = self.columns.iter().copied().unzip();
        let mut input = Layout(fields);
        input.place_reads(&mut self.conditions);
        (vec![input], Layout(outputs))
    }

    /// Passes on the `row` of a record, which is `None` for a tombstone.
    pub(in crate::view) fn feed(
        &self,
        outlet: &mut Outlet<'_>,
        key: &Key,
        mut row: Option<Vec<Value>>,
        origin: Origin,
    ) -> Result {
        let evaluator = &mut outlet.router.evaluator;
        row.take_if(|row| !evaluator.all_hold(&self.conditions, row));
        evaluator.report(1)?;
        if !self.is_table {
            return row.map_or(Ok(()), |mut row| outlet.emit(&mut row, 1));
        }

        let mut key_bytes = Vec::with_capacity(32);
        put_values(&mut key_bytes, &key.values);
        for bound in key.window.into_iter().flat_map(<[i64; 2]>::from) {
            put_number(&mut key_bytes, bound);
        }
        let mut row_bytes = origin.to_bytes();
        put_values(
            &mut row_bytes,
            row.iter().flatten().take(self.columns.len()),
        );

        let change = Change {
            port: if row.is_some() { PUT } else { DELETE },
            weight: 1,
            key: &key_bytes[..],
            row: &row_bytes[..],
        };
        outlet.router.send(outlet.step, &change);
        Ok(())
    }

    /// Has all workers delete the rows of `origin`. With `has_own_topic`, those whose records name
    /// no table are that table's too.
    pub(in crate::view) fn send_truncate(
        &self,
        outlet: &mut Outlet<'_>,
        origin: Origin,
        has_own_topic: bool,
    ) {
        let change = Change {
            port: TRUNCATE,
            weight: has_own_topic.into(),
            key: &[][..],
            row: &origin.to_bytes()[..],
        };
        outlet.router.send_to_all(outlet.step, &change);
    }

    pub(super) fn apply(&self, work: &mut Work<'_, '_>, changes: &mut [Change]) -> Result {
        for run in changes.split_inclusive_mut(|change| change.port == TRUNCATE) {
            let updates = run
                .iter()
                .take_while(|change| change.port != TRUNCATE)
                .count();
            let (updates, truncate) = run.split_at_mut(updates);
            by_key(updates).try_for_each(|changes| self.update(work, changes))?;
            truncate
                .iter()
                .try_for_each(|change| self.truncate(work, change))?;
        }
        Ok(())
    }

    /// Applies the records of one key. If it occurs in two partitions, the later timestamp wins.
    fn update(&self, work: &mut Work<'_, '_>, changes: &[Change]) -> Result {
        let address = work.address(0, &changes[0].key);
        let old = work.state.get(&address)?;
        let mut new = old.clone();
        for change in changes {
            let (origin, _) = Origin::split(&change.row)?;
            let known = new.as_ref().map(Origin::split).transpose()?;
            let is_outdated = known.is_some_and(|(known, _)| {
                known.partition != origin.partition && known.timestamp > origin.timestamp
            });
            if !is_outdated {
                new = (change.port == PUT).then(|| change.row.clone());
            }
        }
        if old == new {
            return Ok(());
        }

        work.state
            .put(&address, &new.as_deref().unwrap_or_default().to_vec())?;
        let [old, new] = [old, new].map(|row| row.as_ref().map(Origin::split).transpose());
        let [old, new] = [old?, new?].map(|row| row.map(|(_, values)| values));
        if old != new {
            old.iter().try_for_each(|row| self.emit(work, row, -1))?;
            new.iter().try_for_each(|row| self.emit(work, row, 1))?;
        }
        Ok(())
    }

    fn truncate(&self, work: &mut Work<'_, '_>, change: &Change) -> Result {
        let (truncated, _) = Origin::split(&change.row)?;
        let prefix = collection(work.outlet.step, 0);
        let mut after = prefix.clone();
        loop {
            let page = work.state.page(&prefix, after, PAGE_ENTRIES)?;
            let Some((last, _)) = page.last() else {
                return Ok(());
            };
            after = last.clone();

            for (address, stored) in page {
                let (origin, row) = Origin::split(&stored)?;
                if origin.partition != truncated.partition {
                    continue;
                }
                if origin.table == 0 && change.weight == 0 {
                    return Err(ErrorKind::State.because(format_args!(
                        "a TRUNCATE meets rows that name no table. {UNNAMED_ROWS_ADVICE}"
                    )));
                }
                if [0, truncated.table].contains(&origin.table) {
                    work.state.put(&address, &Vec::new())?;
                    self.emit(work, &row, -1)?;
                }
            }
        }
    }

    fn emit(&self, work: &mut Work<'_, '_>, row: &[u8], weight: i64) -> Result {
        work.emit(&mut take_values(row, self.columns.len(), 0)?, weight)
    }

    pub(super) fn describe(&self) -> String {
        let kind = if self.is_table {
            "LATEST ROWS"
        } else {
            "EVENTS"
        };
        format!("{kind}{}", conditions_text(" WHERE ", &self.conditions))
    }
}
