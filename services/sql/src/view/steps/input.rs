//! The steps at which the records of streams and tables enter.
//!
//! A table's record names only the new row of its key. So a worker keeps each row as it has passed
//! it on, and takes that back when the next one comes.

use std::collections::BTreeSet;

use bytes::Bytes;
use ottla_formats::topic::is_unavailable;
use ottla_streams::{ErrorKind, Result};

use super::{Layouts, Work, by_key, conditions_text};
use crate::Value;
use crate::format::UNNAMED_ROWS_ADVICE;
use crate::run::row::{Key, put_number, put_values, take_number, take_values};
use crate::view::batch::{Change, put_bytes, take_bytes};
use crate::view::circuit::Layout;
use crate::view::router::Outlet;
use crate::view::state::{PAGE_ENTRIES, collection};
use crate::view::{Formula, Variable};

/// The ports by which a table's changes are told apart. Their rows begin with an [`Origin`].
const PUT: usize = 0;
const DELETE: usize = 1;
/// Its weight is 1 if the rows that name no table are the truncated table's.
const TRUNCATE: usize = 2;
/// Its weight adds or removes one of the equal rows of a table without a key. The origin is
/// followed by the change's [sequence](crate::format::RowEffect::Copy).
const COPY: usize = 3;
pub(super) const PORTS: usize = 4;

/// The collections of a step: the rows by their keys, and the last sequence.
const ROWS: usize = 0;
const SEQUENCE: usize = 1;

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
    /// Whether it is a table of change events. A key with a second value is then that of a copy.
    pub has_changes: bool,
    /// Whether a row may need values of its key's earlier one. Then the workers keep all rows, and
    /// apply the conditions themselves.
    pub has_placeholders: bool,
    pub conditions: Vec<Formula>,
    /// The number of values in a stored row.
    pub width: usize,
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
    /// The number of such rows, in a table without a key.
    copies: i64,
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
            copies: 1,
        }
    }

    fn to_bytes(self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(96);
        for number in [self.partition, self.table, self.timestamp, self.copies] {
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
            copies: take_number(&mut rest)?,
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
        self.width = if self.has_placeholders {
            input.0.len()
        } else {
            self.columns.len()
        };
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
        let is_deletion = row.is_none();
        row.take_if(|row| !self.has_placeholders && !evaluator.all_hold(&self.conditions, row));
        evaluator.report(1)?;
        if !self.is_table {
            return row.map_or(Ok(()), |mut row| outlet.emit(&mut row, 1));
        }

        let (values, sequence) = match &key.values[..] {
            [values @ .., sequence] if self.has_changes && !values.is_empty() => {
                (values, sequence.as_str())
            }
            values => (values, None),
        };
        let mut key_bytes = Vec::with_capacity(32);
        put_values(&mut key_bytes, values);
        for bound in key.window.into_iter().flat_map(<[i64; 2]>::from) {
            put_number(&mut key_bytes, bound);
        }

        let mut row_bytes = origin.to_bytes();
        let port = match (sequence, &row) {
            (Some(_), None) if !is_deletion => return Ok(()),
            (Some(sequence), _) => {
                put_bytes(&mut row_bytes, sequence.as_bytes());
                COPY
            }
            (None, Some(_)) => PUT,
            (None, None) => DELETE,
        };
        put_values(&mut row_bytes, row.iter().flatten().take(self.width));
        let change = Change {
            port,
            weight: if port == COPY && is_deletion { -1 } else { 1 },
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
            let mut copies = updates.iter().filter(|change| change.port == COPY);
            copies.try_for_each(|change| self.count(work, change))?;
            let mut keyed = by_key(updates).filter(|changes| changes[0].port != COPY);
            keyed.try_for_each(|changes| self.update(work, changes))?;
            truncate
                .iter()
                .try_for_each(|change| self.truncate(work, change))?;
        }
        Ok(())
    }

    /// Applies the records of one key. If it occurs in two partitions, the later timestamp wins.
    fn update(&self, work: &mut Work<'_, '_>, changes: &[Change]) -> Result {
        let address = work.address(ROWS, &changes[0].key);
        let old = work.state.get(&address)?;
        let mut new = old.clone();
        for change in changes {
            let (origin, _) = Origin::split(&change.row)?;
            new = match new.as_ref().map(Origin::split).transpose()? {
                Some((known, _))
                    if known.partition != origin.partition
                        && known.timestamp > origin.timestamp =>
                {
                    new
                }
                _ if change.port != PUT => None,
                Some((_, earlier)) if self.has_placeholders => {
                    Some(self.completed(&change.row, &earlier)?)
                }
                _ => Some(change.row.clone()),
            };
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

    /// Returns a change's `row` with the `earlier` values in place of its placeholders.
    fn completed(&self, row: &Bytes, earlier: &[u8]) -> Result<Bytes> {
        let (origin, values) = Origin::split(row)?;
        let values = take_values(&values, self.width, 0)?;
        if !values.iter().any(is_unavailable) {
            return Ok(row.clone());
        }

        let earlier = take_values(earlier, self.width, 0)?;
        let pairs = values.iter().zip(&earlier);
        let mut bytes = origin.to_bytes();
        put_values(
            &mut bytes,
            pairs.map(|(new, old)| if is_unavailable(new) { old } else { new }),
        );
        Ok(bytes.into())
    }

    /// Adds or removes one of the equal rows of a table without a key.
    fn count(&self, work: &mut Work<'_, '_>, change: &Change) -> Result {
        let (origin, mut row) = Origin::split(&change.row)?;
        let sequence = take_bytes(&mut row)?;
        if !sequence.is_empty() {
            let last = work.address(SEQUENCE, &[]);
            if work.state.get(&last)?.is_some_and(|last| last >= sequence) {
                return Ok(());
            }
            work.state.put(&last, &sequence.to_vec())?;
        }

        let address = work.address(ROWS, &change.key);
        let (mut origin, row) = match work.state.get(&address)? {
            Some(stored) => Origin::split(&stored)?,
            // The conditions have kept its row out.
            None if change.weight < 0 => return Ok(()),
            None => (
                Origin {
                    copies: 0,
                    ..origin
                },
                row,
            ),
        };
        origin.copies += change.weight;
        let stored = (origin.copies > 0).then(|| [&origin.to_bytes(), &row[..]].concat());
        work.state.put(&address, &stored.unwrap_or_default())?;
        self.emit(work, &row, change.weight)
    }

    fn truncate(&self, work: &mut Work<'_, '_>, change: &Change) -> Result {
        let (truncated, _) = Origin::split(&change.row)?;
        if self.has_changes {
            work.state.put(&work.address(SEQUENCE, &[]), &Vec::new())?;
        }
        let prefix = collection(work.outlet.step, ROWS);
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
                    self.emit(work, &row, -origin.copies)?;
                }
            }
        }
    }

    fn emit(&self, work: &mut Work<'_, '_>, row: &[u8], weight: i64) -> Result {
        let mut row = take_values(row, self.width, 0)?;
        if self.has_placeholders && !work.evaluator().all_hold(&self.conditions, &mut row) {
            return work.evaluator().report(weight);
        }
        work.emit(&mut row, weight)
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
