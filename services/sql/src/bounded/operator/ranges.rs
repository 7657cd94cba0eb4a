//! [`RangeIndex`]: the held rows of a join whose ranges overlap that of a probing row.
//!
//! `b.x BETWEEN a.low AND a.high` and `a.x BETWEEN b.low AND b.high` both say that two ranges
//! overlap, of which one is a point. The index only spares the join candidates: its conditions
//! still decide.

use std::ops::Range;

use crate::Value;
use crate::expression::{Context, Expression};
use crate::values::standard_order;

/// The expressions of a row's range, which includes both.
#[derive(Clone, Debug)]
pub(in crate::bounded) struct Bounds {
    pub start: Expression,
    pub end: Expression,
}

/// The ranges of a table's rows, sorted by their keys' numbers and their starts.
#[derive(Debug, Default)]
pub(super) struct RangeIndex {
    entries: Vec<Entry>,
    /// The entries are a tree whose root is the middle one. For each entry, this has the index of
    /// the one in its subtree that ends last among those of the highest key.
    last_ends: Vec<usize>,
}

#[derive(Debug)]
struct Entry {
    key: usize,
    start: Value,
    end: Value,
    row: usize,
}

impl Bounds {
    /// Returns the start and the end for `row`, unless one is NULL and so meets no row.
    pub(super) fn of(&self, row: &[Value], context: &mut Context) -> Option<[Value; 2]> {
        let bounds = [&self.start, &self.end].map(|bound| bound.evaluate(row, context));
        (!bounds.iter().any(Value::is_null)).then_some(bounds)
    }
}

impl RangeIndex {
    /// Adds a row. It is found after [`Self::finish`].
    pub(super) fn push(&mut self, key: usize, [start, end]: [Value; 2], row: usize) {
        self.entries.push(Entry {
            key,
            start,
            end,
            row,
        });
    }

    pub(super) fn finish(&mut self) {
        self.entries.sort_by(|a, b| {
            a.key
                .cmp(&b.key)
                .then_with(|| standard_order(&a.start, &b.start))
        });
        self.last_ends = vec![0; self.entries.len()];
        self.link(0..self.entries.len());
    }

    /// Fills `last_ends` for the subtree of these entries, and returns that of its root.
    fn link(&mut self, entries: Range<usize>) -> Option<usize> {
        let root = (!entries.is_empty()).then(|| entries.start.midpoint(entries.end))?;
        let below = [entries.start..root, root + 1..entries.end].map(|side| self.link(side));
        let all = below.into_iter().flatten().chain([root]);
        let last = all.max_by(|a, b| self.compare_ends(*a, *b))?;
        self.last_ends[root] = last;
        Some(last)
    }

    fn compare_ends(&self, a: usize, b: usize) -> std::cmp::Ordering {
        let [a, b] = [a, b].map(|index| &self.entries[index]);
        a.key
            .cmp(&b.key)
            .then_with(|| standard_order(&a.end, &b.end))
    }

    /// Appends the rows of `key` whose ranges overlap `bounds` to `rows`, the last one first.
    pub(super) fn find(&self, key: usize, bounds: &[Value; 2], rows: &mut Vec<usize>) {
        self.search(0..self.entries.len(), key, bounds, rows);
        rows.sort_unstable_by(|a, b| b.cmp(a));
    }

    fn search(
        &self,
        mut entries: Range<usize>,
        key: usize,
        bounds: &[Value; 2],
        rows: &mut Vec<usize>,
    ) {
        let [start, end] = bounds;
        let ends_before = |it: &Entry| {
            it.key
                .cmp(&key)
                .then_with(|| standard_order(&it.end, start))
                .is_lt()
        };
        while !entries.is_empty() {
            let root = entries.start.midpoint(entries.end);
            let entry = &self.entries[root];
            if ends_before(&self.entries[self.last_ends[root]]) {
                return;
            }

            let starts_after = entry
                .key
                .cmp(&key)
                .then_with(|| standard_order(&entry.start, end))
                .is_gt();
            if starts_after {
                entries.end = root;
                continue;
            }
            self.search(entries.start..root, key, bounds, rows);
            if !ends_before(entry) {
                rows.push(entry.row);
            }
            entries.start = root + 1;
        }
    }
}
