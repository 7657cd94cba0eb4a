//! The keys by which rows are grouped, joined and sorted.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};

use crate::expression::{Context, Expression};
use crate::syntax::Order;
use crate::{Value, values};

/// A list of SQL values used as the key of a hash table. Equality is by meaning: `1.0` equals
/// `1.00`, `-0.0` equals `0.0`, and two timestamp strings are equal if they denote the same
/// instant.
#[derive(Clone, Debug, Default)]
pub(super) struct Key(pub Vec<Value>);

/// The values of a [`Key`], by which a table finds it without a copy.
pub(super) struct KeyRef<'a>(pub &'a [Value]);

/// A column to sort rows by, with its direction and the position of nulls.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SortKey {
    pub column: usize,
    pub(crate) descending: bool,
    pub(crate) nulls_first: bool,
}

impl Key {
    /// Replaces this key with the values of `expressions` for `row`, reusing the allocation.
    pub(super) fn set(&mut self, expressions: &[Expression], row: &[Value], context: &mut Context) {
        self.0.clear();
        self.0.extend(
            expressions
                .iter()
                .map(|expression| expression.evaluate(row, context)),
        );
    }

    /// Returns whether any value of this composite key is SQL NULL.
    pub(super) fn has_null(&self) -> bool {
        self.0.iter().any(Value::is_null)
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Self) -> bool {
        KeyRef(&self.0) == KeyRef(&other.0)
    }
}

impl Eq for Key {}

impl Hash for Key {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        KeyRef(&self.0).hash(hasher);
    }
}

impl PartialEq for KeyRef<'_> {
    fn eq(&self, key: &Self) -> bool {
        self.0.len() == key.0.len()
            && self
                .0
                .iter()
                .zip(key.0)
                .all(|(a, b)| values::are_alike_by_standard(a, b))
    }
}

impl Hash for KeyRef<'_> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        fn hash(values: &[Value], hasher: &mut impl Hasher) {
            for value in values {
                match value {
                    Value::Float64(number) if *number == 0.0 || number.is_nan() => {}
                    Value::String(text) => match values::parse_instant(text) {
                        Some(ns) => ns.hash(hasher),
                        None => text.hash(hasher),
                    },
                    Value::Decimal(number) => number.hash(hasher),
                    Value::Array(parts) | Value::Struct(parts) => hash(parts, hasher),
                    _ => value.hash(hasher),
                }
            }
        }
        hash(self.0, hasher);
    }
}

impl SortKey {
    /// Creates a key that sorts rows by the column at index `column`, with the direction and null
    /// placement of the `ORDER BY` item `order`.
    pub(super) fn new(column: usize, order: &Order) -> Self {
        Self {
            column,
            descending: order.descending,
            nulls_first: order.nulls_first,
        }
    }

    /// Returns a number that is less for an earlier value of this key, unless it is the same.
    fn prefix(self, value: &Value) -> u128 {
        let ascending = match value {
            Value::Null if self.nulls_first => return 0,
            Value::Null => return u128::MAX,
            Value::Int64(number) | Value::Timestamp(number) => number.abs_diff(i64::MIN).into(),
            Value::String(text) => {
                let text = values::sortable_text(text);
                let mut bytes = [0; 16];
                bytes
                    .iter_mut()
                    .zip(text.bytes())
                    .for_each(|(to, byte)| *to = byte);
                u128::from_be_bytes(bytes)
            }
            _ => 0,
        };
        if self.descending {
            !ascending
        } else {
            ascending
        }
    }

    /// Compares two values of this `ORDER BY` key, honouring its direction and its placement of
    /// NULLs.
    pub(crate) fn compare(self, left: &Value, right: &Value) -> Ordering {
        let is_reversed = if left.is_null() || right.is_null() {
            self.nulls_first
        } else {
            self.descending
        };
        if is_reversed {
            values::standard_order(right, left)
        } else {
            values::standard_order(left, right)
        }
    }
}

/// Sorts rows by the keys, and keeps the order of equal ones.
pub(super) fn sort(keys: &[SortKey], rows: &mut [Vec<Value>]) {
    // Comparing rows fetches them from memory, so most of the order is found without them.
    let prefix = |row: &Vec<Value>| keys.first().map(|key| key.prefix(&row[key.column]));
    rows.sort_by_cached_key(prefix);
    for run in rows.chunk_by_mut(|a, b| prefix(a) == prefix(b)) {
        run.sort_by(|a, b| compare(keys, a, b));
    }
}

/// Orders two rows by the sort keys.
pub(super) fn compare(keys: &[SortKey], left: &[Value], right: &[Value]) -> Ordering {
    keys.iter()
        .map(|key| key.compare(&left[key.column], &right[key.column]))
        .find(|order| order.is_ne())
        .unwrap_or(Ordering::Equal)
}
