//! Proves from the catalogue that a migration has changed no value, so that no copy is needed.
//!
//! The catalogue shows the present, while the stream may still carry rows from before and during
//! the migration. The stream names their columns, but names can be swapped and reused. So those
//! rows are read by the order and types of their columns, and only if that leaves one reading.

use std::collections::{BTreeMap, BTreeSet};

use ottla_base::tree::IntoTree as _;
use serde::{Deserialize, Serialize};

use super::table::ExactTable;
use crate::capture::structure::{Attribute, Structure, digest};
use crate::capture::types::DECIMAL_DIGITS_MAX;
use crate::postgres::text::numeric_size;

const DROPPED: u32 = 0;
const TEXT: u32 = 25;
const VARCHAR: u32 = 1_043;
const NUMERIC: u32 = 1_700;
/// With more possible readings of a row's first columns, the search gives up.
const READINGS_MAX: usize = 64;

/// A table's columns and key by their numbers. Every offset has one for each table, so it is short.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Shape {
    /// The digest of the table's OID and its partitions.
    leaves: String,
    /// The type of each column from number 1 on, with `text` for `varchar`, or [`DROPPED`].
    types: Vec<u32>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    details: BTreeMap<i16, Details>,
    key: Vec<i16>,
    /// The OID of the key's constraint, or else of its index.
    key_oid: Option<u32>,
    /// The table or a partition has the replica identity `FULL`.
    is_full: bool,
    /// Each partition has the table's order of columns.
    is_uniform: bool,
}

/// The properties that only some columns have.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Details {
    /// `attgenerated`
    #[serde(skip_serializing_if = "String::is_empty")]
    generated: String,
    /// The column is generated, and the stream lacks it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_unlogged: bool,
    /// The precision and scale of a `numeric`.
    #[serde(skip_serializing_if = "Option::is_none")]
    size: Option<(i32, i32)>,
    /// The digest of the labels and attributes in its type, and the highest OID of a label.
    #[serde(skip_serializing_if = "Option::is_none")]
    parts: Option<(String, u32)>,
    /// Its name, if a lake may have no column of that name. The values are then in `_rest`, and
    /// only a copy takes them out.
    #[serde(skip_serializing_if = "Option::is_none")]
    odd_name: Option<String>,
}

/// The place of each column in a row of the stream, by the column's number.
pub(super) type Places = BTreeMap<i16, usize>;

impl Shape {
    pub(super) fn new(table: &Structure) -> Self {
        let mut types = vec![DROPPED; usize::from(table.last_column.unsigned_abs())];
        let mut details = BTreeMap::new();
        for column in &table.columns {
            if let Some(kind) = types.get_mut(index(column.number)) {
                *kind = family(column.type_oid);
            }
            details.insert(column.number, Details::new(column, table));
        }

        details.retain(|_, details| *details != Details::default());

        let key = table.keys.first();
        let number = |name: &String| {
            Some(
                table
                    .columns
                    .iter()
                    .find(|column| column.name == *name)?
                    .number,
            )
        };
        let names = |table: &Structure| {
            Vec::from_iter(table.columns.iter().map(|column| column.name.clone()))
        };
        Self {
            leaves: leaves_digest(table, &BTreeSet::new()),
            types,
            details,
            key: key
                .iter()
                .flat_map(|key| &key.columns)
                .filter_map(number)
                .collect(),
            key_oid: key.map(|key| key.constraint.unwrap_or(key.oid)),
            is_full: table.leaves().iter().any(|leaf| leaf.identity == 'f'),
            is_uniform: table
                .leaves()
                .iter()
                .all(|leaf| names(leaf) == names(table)),
        }
    }

    /// Tells whether the rows that were sent under the shape `before` are right for `table`, which
    /// has this shape and is streamed as `adopted`. The caller has ruled out a rewrite.
    pub(super) fn keeps_values(
        &self,
        before: &Self,
        table: &Structure,
        adopted: &ExactTable,
        empty_leaves: &BTreeSet<u32>,
    ) -> bool {
        let keeps_column = |column: &Attribute| match before.types.get(index(column.number)) {
            Some(kind) => {
                *kind == family(column.type_oid)
                    && self.keeps_details(before, column.number, table, adopted)
            }
            None => self.is_null_in_earlier_rows(column, table, adopted),
        };

        // A row without a key is known by all its values.
        let has_dropped = before
            .types
            .iter()
            .zip(&self.types)
            .any(|(before, now)| before != now);
        let keeps_odd_names = before.details.iter().all(|(number, details)| {
            details.odd_name.is_none() || details.odd_name == self.details(*number).odd_name
        });
        before.leaves == leaves_digest(table, empty_leaves)
            && keeps_odd_names
            && before.is_uniform
            && self.is_uniform
            && self.keeps_key(before)
            && !(has_dropped && adopted.key.is_empty())
            && table.columns.iter().all(keeps_column)
    }

    /// Tells whether the key has told all rows apart since `before`. Between two indexes it may not
    /// have, but only `FULL` lets a published table get rid of such rows again.
    fn keeps_key(&self, before: &Self) -> bool {
        self.key == before.key
            && (self.key_oid == before.key_oid || !self.is_full && !before.is_full)
    }

    fn keeps_details(
        &self,
        before: &Self,
        number: i16,
        table: &Structure,
        adopted: &ExactTable,
    ) -> bool {
        let old = before.details(number);
        let new = self.details(number);
        let keeps_size = match (old.size, new.size) {
            (Some((digits, scale)), Some((more_digits, same_scale))) if digits < more_digits => {
                scale == same_scale && more_digits <= DECIMAL_DIGITS_MAX
            }
            (old, new) => old == new,
        };
        let has_only_new_labels = old.parts.as_ref().is_some_and(|(_, last_label)| {
            adopted.has_labels(number) && type_parts(table, number, *last_label) == old.parts
        });
        (&old.generated, old.is_unlogged) == (&new.generated, new.is_unlogged)
            && keeps_size
            && (old.parts == new.parts || has_only_new_labels)
    }

    /// Tells whether a new column needs no value in the rows that are older than it.
    fn is_null_in_earlier_rows(
        &self,
        column: &Attribute,
        table: &Structure,
        adopted: &ExactTable,
    ) -> bool {
        let mut of_leaves = table.leaves().iter().flat_map(|leaf| &leaf.columns);
        // Its type may have been altered since its first value. Only for a label does that show.
        let is_checked =
            self.details(column.number).parts.is_none() || adopted.has_labels(column.number);
        is_checked
            && column.generated.is_empty()
            && !of_leaves.any(|own| own.name == column.name && own.is_filled)
    }

    /// Returns the types of a row that the stream carries under this shape.
    pub(super) fn logged_types(&self) -> Vec<u32> {
        let logged = (1..)
            .zip(&self.types)
            .filter(|(number, _)| !self.details(*number).is_unlogged);
        logged
            .map(|(_, kind)| *kind)
            .filter(|kind| *kind != DROPPED)
            .collect()
    }

    /// Finds this shape's columns in a row with these `types`, which was written at some time since
    /// the shape `earliest`. Returns `None` unless there is exactly one way to read the row.
    pub(super) fn locate(&self, earliest: &Self, types: &[u32]) -> Option<Places> {
        // A reading is the number of the row's values that it has used, and their columns.
        let mut readings = [(0, Places::new())].into_iter().into_set();
        let mut complete = BTreeSet::new();
        for (number, &kind) in (1..).zip(&self.types) {
            let first_kind = earliest.types.get(index(number)).copied();
            if first_kind == Some(DROPPED) || earliest.details(number).is_unlogged {
                continue;
            }

            let mut next = BTreeSet::new();
            for (used, mut places) in readings {
                if first_kind.is_none() && used == types.len() {
                    // The row is older than this column, and than all later ones.
                    complete.insert(places);
                    continue;
                }

                if kind == DROPPED {
                    next.insert((used, places.clone()));
                } else {
                    places.insert(number, used);
                }

                // A column that has come and gone unseen may have had any type.
                let wanted = first_kind.unwrap_or(kind);
                if types
                    .get(used)
                    .is_some_and(|found| wanted == DROPPED || wanted == family(*found))
                {
                    next.insert((used + 1, places));
                }
            }

            if next.len() > READINGS_MAX {
                return None;
            }
            readings = next;
        }

        complete.extend(
            readings
                .into_iter()
                .filter(|(used, _)| *used == types.len())
                .map(|(_, places)| places),
        );
        if complete.len() == 1 {
            complete.pop_first()
        } else {
            None
        }
    }

    fn details(&self, number: i16) -> Details {
        self.details.get(&number).cloned().unwrap_or_default()
    }
}

impl Details {
    fn new(column: &Attribute, table: &Structure) -> Self {
        let mut memberships = table
            .leaves()
            .iter()
            .filter_map(|leaf| leaf.membership.as_ref());
        let is_logged = column.generated.is_empty()
            || column.generated == "s" && memberships.any(|membership| membership.has_generated);
        Self {
            generated: column.generated.clone(),
            is_unlogged: !is_logged,
            size: if column.type_oid == NUMERIC {
                numeric_size(column.modifier)
            } else {
                None
            },
            parts: type_parts(table, column.number, u32::MAX),
            odd_name: has_odd_name(column, table).then(|| column.name.clone()),
        }
    }
}

/// Tells whether a lake may reserve the column's name, or confuse it with that of another column.
fn has_odd_name(column: &Attribute, table: &Structure) -> bool {
    let name = column.name.to_lowercase();
    let is_inside = |inner: &str, outer: &str| {
        inner
            .strip_prefix(outer)
            .is_some_and(|rest| rest.starts_with('.'))
    };
    let is_confusable = |other: &Attribute| {
        let other = other.name.to_lowercase();
        other == name || is_inside(&other, &name) || is_inside(&name, &other)
    };
    name.starts_with('_')
        || name.contains(char::is_control)
        || table
            .columns
            .iter()
            .any(|other| other.number != column.number && is_confusable(other))
}

/// Returns the digest of the labels and attributes in a column's type, without the labels that are
/// newer than `last_label`, and the highest OID among them.
fn type_parts(table: &Structure, number: i16, last_label: u32) -> Option<(String, u32)> {
    let parts = table
        .type_parts
        .iter()
        .filter(|part| part.column == number && part.label_oid <= last_label);
    let highest = parts.clone().map(|part| part.label_oid).max()?;
    Some((digest(&Vec::from_iter(parts)), highest))
}

fn leaves_digest(table: &Structure, without: &BTreeSet<u32>) -> String {
    digest(&(table.oid, super::leaf_versions(table, without)))
}

/// Returns one OID for the types between which a column can change without a change of its values.
fn family(type_oid: u32) -> u32 {
    if type_oid == VARCHAR { TEXT } else { type_oid }
}

fn index(number: i16) -> usize {
    usize::from(number.unsigned_abs()) - 1
}

#[cfg(test)]
mod tests {
    use super::*;

    const INT: u32 = 23;

    /// Returns the number of the column that gets each located value of a row.
    fn read(earliest: &[u32], now: &[u32], row: &[u32]) -> Option<Vec<(i16, usize)>> {
        let shape = |types: &[u32]| Shape {
            types: types.to_vec(),
            ..Shape::default()
        };
        shape(now).locate(&shape(earliest), row).map(Vec::from_iter)
    }

    #[test]
    fn a_row_from_between_two_additions_lacks_the_later_column() {
        assert_eq!(read(&[INT], &[INT, TEXT, TEXT], &[INT]), Some(vec![(1, 0)]));
        assert_eq!(
            read(&[INT], &[INT, TEXT, TEXT], &[INT, VARCHAR]),
            Some(vec![(1, 0), (2, 1)])
        );
        assert_eq!(read(&[INT], &[INT, TEXT], &[INT, INT]), None);
    }

    #[test]
    fn the_value_of_a_dropped_column_is_skipped() {
        let places = |row| read(&[TEXT, TEXT, INT], &[DROPPED, TEXT, INT, TEXT], row);
        assert_eq!(places(&[TEXT, TEXT, INT]), Some(vec![(2, 1), (3, 2)]));
        assert_eq!(
            places(&[TEXT, INT, TEXT]),
            Some(vec![(2, 0), (3, 1), (4, 2)])
        );
    }

    #[test]
    fn a_value_that_may_be_of_a_dropped_or_of_a_new_column_has_no_reading() {
        assert_eq!(
            read(&[INT, TEXT], &[INT, DROPPED, TEXT], &[INT, TEXT]),
            None
        );
        assert_eq!(read(&[INT], &[INT, DROPPED, TEXT], &[INT, TEXT]), None);
        assert_eq!(
            read(&[INT], &[INT, DROPPED, TEXT], &[INT]),
            Some(vec![(1, 0)])
        );
    }
}
