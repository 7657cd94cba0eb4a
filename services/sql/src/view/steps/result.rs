//! The last step, which makes a table of the changes.
//!
//! A key's new row may come from one worker before its old one is taken back by another. So the
//! rows beside the one that is shown wait in a bag.

use ottla_streams::{Record, Result};

use super::group::are_identical;
use super::{Layouts, Work};
use crate::run::row::{Key, Row, put_values, take_values};
use crate::view::bag::Entry;
use crate::view::batch::{Change, consolidated};
use crate::view::circuit::Layout;
use crate::view::{KeyPart, Output, Variable};

/// The rows of the view: its key's columns, and then its value's.
#[derive(Debug)]
pub(in crate::view) struct Rows {
    pub key: Vec<KeyPart>,
    pub values: Vec<Variable>,
}

impl Rows {
    pub(super) fn arrange(&mut self) -> Layouts {
        let mut input = Layout::default();
        let key = self.key.iter_mut().map(|part| &mut part.column);
        key.chain(&mut self.values)
            .for_each(|column| input.append(column));
        (vec![input], Layout::default())
    }

    /// Applies the changes of one key.
    pub(super) fn apply(&self, work: &mut Work<'_, '_>, changes: &[Change]) -> Result {
        let key_bytes = &changes[0].key;
        let key = Key::of(changes[0].values(self.key.len())?);
        let old = work.state.result(&key)?;

        // The row that is shown joins the others, and one of them all is shown afterwards.
        let mut changes = changes.to_vec();
        if let Some(values) = &old.0 {
            let mut row = Vec::new();
            put_values(&mut row, key.values.iter().chain(values));
            changes.push(Change {
                weight: 1,
                row: row.into(),
                ..changes[0].clone()
            });
        }

        let mut changes = consolidated(&changes);
        let mut others = work.bag(0, key_bytes, false)?;
        let shown = match &changes[..] {
            [] if others.is_empty() => None,
            [Change { weight: 1, .. }] if others.is_empty() => changes.pop().map(|it| it.row),
            _ => {
                for change in changes {
                    others.add(&mut work.state, Entry::of(change.row, change.weight))?;
                }
                let first = others.first(&mut work.state, 1, false)?.into_iter().next();
                if let Some(first) = &first {
                    others.add(&mut work.state, Entry::of(first.row.clone(), -1))?;
                }
                others.save(&mut work.state)?;
                first.map(|entry| entry.row)
            }
        };

        let width = self.key.len() + self.values.len();
        let shown = shown.map(|row| take_values(&row, width, 0)).transpose()?;
        let new = Row(shown.map(|mut row| row.split_off(self.key.len())));
        if are_identical(old.0.as_deref(), new.0.as_deref()) {
            return Ok(());
        }
        work.state.set_result(&key, &new)?;
        let record = Record::new((), Output::Row(key, new), work.timestamp);
        work.state.0.forward(record)
    }
}
