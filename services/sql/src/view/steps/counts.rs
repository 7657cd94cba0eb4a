//! The steps that only count equal rows: `DISTINCT`, `INTERSECT` and `EXCEPT`.

use bytes::Bytes;
use md5::{Digest as _, Md5};
use ottla_streams::Result;

use super::{Layouts, Work};
use crate::run::row::{put_number, take_number, take_values};
use crate::view::batch::Change;
use crate::view::circuit::Layout;
use crate::view::state::unknown_row;
use crate::view::{KeyPart, Variable};

/// Gives each key as often as follows from its counts in the inputs. Its entry has those counts,
/// and the values that the key had first.
#[derive(Debug)]
pub(in crate::view) struct Counts {
    /// The key in each input, which is all its columns.
    pub keys: Vec<Vec<KeyPart>>,
    pub multiplicity: Multiplicity,
}

/// The rule for how often a row is given.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Multiplicity {
    Distinct,
    Intersect,
    Except,
    /// As often as it has come, each time with another id in this further column.
    Numbered(Variable),
}

impl Counts {
    pub(super) fn arrange(&mut self) -> Layouts {
        let layout = |key: &mut Vec<KeyPart>| {
            let mut input = Layout::default();
            key.iter_mut()
                .for_each(|part| input.append(&mut part.column));
            input
        };
        let inputs: Vec<_> = self.keys.iter_mut().map(layout).collect();
        let mut output = inputs[0].clone();
        if let Multiplicity::Numbered(id) = &mut self.multiplicity {
            output.append(id);
        }
        (inputs, output)
    }

    /// Applies the changes of one key.
    pub(super) fn apply(&self, work: &mut Work<'_, '_>, changes: &[Change]) -> Result {
        let key = &changes[0].key;
        let address = work.address(0, key);
        let (old, row) = match work.state.get(&address)? {
            Some(mut bytes) => ([take_number(&mut bytes)?, take_number(&mut bytes)?], bytes),
            None => ([0; 2], changes[0].row.clone()),
        };
        let mut new = old;
        for change in changes {
            new[change.port] = new[change.port].saturating_add(change.weight);
        }
        if new.iter().any(|count| *count < 0) {
            return Err(unknown_row());
        } else if new == old {
            return Ok(());
        }

        let mut bytes = Vec::new();
        if new != [0; 2] {
            new.iter().for_each(|count| put_number(&mut bytes, *count));
            bytes.extend_from_slice(&row);
        }
        work.state.put(&address, &bytes)?;

        let [old, new] = [old, new].map(|[left, right]| match self.multiplicity {
            Multiplicity::Distinct => left.min(1),
            Multiplicity::Intersect => left.min(right),
            Multiplicity::Except => (left - right).max(0),
            Multiplicity::Numbered(_) => left,
        });
        let values = || take_values(&row, self.keys[0].len(), 1);
        if let Multiplicity::Numbered(_) = self.multiplicity {
            for number in old.min(new)..old.max(new) {
                let mut numbered = values()?;
                numbered.push(id_of(key, number).into());
                work.emit(&mut numbered, (new - old).signum())?;
            }
        } else if old != new {
            work.emit(&mut values()?, new - old)?;
        }
        Ok(())
    }

    pub(super) fn describe(&self) -> &'static str {
        match self.multiplicity {
            Multiplicity::Distinct => "DISTINCT",
            Multiplicity::Intersect => "INTERSECT",
            Multiplicity::Except => "EXCEPT",
            Multiplicity::Numbered(_) => "NUMBER EQUAL ROWS",
        }
    }
}

/// Returns the id of the row with these bytes that has `earlier` equal ones.
fn id_of(row: &Bytes, earlier: i64) -> String {
    let digest = hex::encode(Md5::digest(row));
    match earlier {
        0 => digest,
        _ => format!("{digest}-{earlier}"),
    }
}
