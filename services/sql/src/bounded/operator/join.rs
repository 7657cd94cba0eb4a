//! Hash joins. The build ("held") side is stored by key, and the rows of the other side probe it.
//!
//! All joins of a `SELECT` work on one row, in which each relation has its own columns.

use std::ops::Range;
use std::sync::{Arc, OnceLock};

use super::ranges::{Bounds, RangeIndex};
use super::{ExecutionContext, NextResult, Operator, StopReason, Tree};
use crate::bounded::explain::{Step, join_texts};
use crate::bounded::key::Key;
use crate::bounded::key_set::KeySet;
use crate::bounded::lowering::Lowering;
use crate::bounded::memory::{MemoryReservation, estimated_row_bytes};
use crate::expression::Expression;
use crate::view::Relation;
use crate::{Result, Value};

/// A hash table of rows by key. It is filled before any operator that reads it is asked for a row.
pub(in crate::bounded) type SharedTable = Arc<OnceLock<Table>>;

/// The hash table of a join: one side's rows, held in memory and indexed by join key.
#[derive(Debug, Default)]
pub(in crate::bounded) struct Table {
    width: usize,
    values: Vec<Value>,
    keys: KeySet,
    /// The first and the last row of each key.
    ends: Vec<(usize, usize)>,
    /// For each row, the next with its key.
    links: Vec<Option<usize>>,
    ranges: RangeIndex,
    account: MemoryReservation,
}

/// The build phase of a hash join, which reads all rows of one input into a [`Table`].
#[derive(Debug)]
pub(in crate::bounded) struct Stage {
    pub input: Tree,
    pub keys: Vec<Expression>,
    /// The range of a row, if the join looks rows up by one.
    pub range: Option<Bounds>,
    /// The columns that the table keeps.
    pub kept: Vec<usize>,
    table: Table,
    pub result: SharedTable,
}

impl Stage {
    /// Creates the build phase of a hash join. It stores the columns `kept` of each row of `input`
    /// in a hash table indexed by `keys`.
    pub(in crate::bounded) fn new(
        input: Tree,
        keys: Vec<Expression>,
        kept: Vec<usize>,
        account: MemoryReservation,
    ) -> Self {
        Self {
            table: Table {
                width: kept.len(),
                account,
                ..Table::default()
            },
            input,
            keys,
            range: None,
            kept,
            result: Arc::default(),
        }
    }

    /// Builds the `EXPLAIN` entry for this stage of a join, which holds one input's rows in memory.
    pub(in crate::bounded) fn step(&self) -> Step<'_> {
        let by = if self.keys.is_empty() {
            String::new()
        } else {
            format!(", by key: {}", join_texts(&self.keys, ", "))
        };
        Step::new(
            format!("Hold {}{by}", self.table.account.holder),
            [&self.input],
        )
    }

    /// Reads the build side of a hash join into its hash table. Once that input ends, hands the
    /// table over to the join.
    pub(in crate::bounded) fn fill(
        &mut self,
        run: &mut ExecutionContext<'_>,
    ) -> Result<(), StopReason> {
        let Table {
            values,
            keys,
            ends,
            links,
            ranges,
            account,
            ..
        } = &mut self.table;
        let mut row = Vec::new();
        let mut key = Key::default();

        while self.input.next(&mut row, run)? {
            key.set(&self.keys, &row, run.context);
            let position = links.len();
            let start = values.len();
            if !key.has_null() {
                let (number, is_new) = keys.insert(&key.0);
                if is_new {
                    account.hold(&key.0)?;
                    ends.push((position, position));
                } else {
                    links[std::mem::replace(&mut ends[number].1, position)] = Some(position);
                }
                if let Some(bounds) = self.range.as_ref().and_then(|it| it.of(&row, run.context)) {
                    account.hold(&bounds)?;
                    ranges.push(number, bounds, position);
                }
            }

            links.push(None);
            values.extend(
                self.kept
                    .iter()
                    .map(|column| std::mem::take(&mut row[*column])),
            );
            account.grow(
                (estimated_row_bytes(&values[start..]) + size_of::<Option<usize>>()) as isize,
            )?;
        }
        ranges.finish();
        _ = self.result.set(std::mem::take(&mut self.table));
        Ok(())
    }
}

impl Table {
    /// Returns the values of the row at index `position` among the rows that the join has stored.
    fn row(&self, position: usize) -> &[Value] {
        &self.values[position * self.width..][..self.width]
    }
}

/// Returns a join's hash table. Panics if the earlier stage of the query that builds it has not run
/// yet.
fn built_table(table: &SharedTable) -> &Table {
    table
        .get()
        .expect("a stage comes before the operators that read its table")
}

/// The query operator that yields the rows of an already materialised table. It holds the table and
/// the index of the next row.
#[derive(Clone, Debug)]
pub(in crate::bounded) struct MaterializedScan(pub SharedTable, pub usize);

impl Operator for MaterializedScan {
    fn lower(&self, lowering: &mut Lowering<'_>) -> Result<Relation> {
        lowering.scan(&self.0)
    }

    fn step(&self) -> Step<'_> {
        Step {
            table: Some(&self.0),
            ..Step::default()
        }
    }

    fn next(&mut self, row: &mut Vec<Value>, run: &mut ExecutionContext<'_>) -> NextResult {
        let table = built_table(&self.0);
        if self.1 == table.links.len() {
            return Ok(false);
        }
        table.row(self.1).clone_into(row);
        self.1 += 1;
        Ok(run.count_pair().map(|()| true)?)
    }
}

/// The operator that pads each row of a join's first input to the joined row's width, leaving room
/// for the other inputs' columns.
#[derive(Clone, Debug)]
pub(in crate::bounded) struct Widen {
    pub input: Tree,
    pub start: usize,
    pub width: usize,
}

impl Operator for Widen {
    fn lower(&self, lowering: &mut Lowering<'_>) -> Result<Relation> {
        let mut rows = self.input.lower(lowering)?;
        rows.columns.splice(..0, vec![None; self.start]);
        rows.columns.resize(self.width, None);
        Ok(rows)
    }

    fn step(&self) -> Step<'_> {
        Step::transparent(&self.input)
    }

    fn next(&mut self, row: &mut Vec<Value>, run: &mut ExecutionContext<'_>) -> NextResult {
        let mut own = Vec::new();
        row.resize_with(self.width, Value::default);
        let has_row = self.input.next(&mut own, run)?;
        row[self.start..]
            .iter_mut()
            .zip(own)
            .for_each(|(column, value)| *column = value);
        Ok(has_row)
    }
}

/// The hash join operator, which matches each row of its input against the stored rows of the other
/// side.
#[derive(Clone, Debug)]
pub(in crate::bounded) struct Join {
    input: Tree,
    rule: Arc<Rule>,
    key: Key,
    /// The next candidate for the current row: in a table, or among `elements`.
    position: Option<usize>,
    elements: Vec<Value>,
    /// The further candidates that a range has given, the next one last.
    in_range: Vec<usize>,
    /// Whether the current row has no match yet, and must be emitted even if it finds none.
    must_emit_unmatched: bool,
    /// Whether each build row has been matched. Tracked only if unmatched ones are emitted.
    matched: Vec<bool>,
    /// The number of build rows already checked while emitting the unmatched ones.
    released: usize,
}

/// The definition of a join operator: the relation in which incoming rows are looked up, the join
/// conditions, and which side's unmatched rows are emitted.
#[derive(Debug)]
pub(in crate::bounded) struct Rule {
    pub side: BuildSide,
    /// The columns of the joined relation in the row.
    pub columns: Range<usize>,
    pub conditions: Vec<Expression>,
    /// Whether an unmatched probe row is emitted, as in a LEFT join.
    pub(crate) keeps_probing: bool,
    pub(crate) keeps_held: bool,
}

/// The side of a join in which each probe row looks for matches.
#[derive(Debug)]
pub(in crate::bounded) enum BuildSide {
    /// A hash table, with the probe key and the row's columns that receive the table's values.
    Held {
        table: SharedTable,
        keys: Vec<Expression>,
        /// The range that those of the held rows have to overlap.
        range: Option<Box<Bounds>>,
        columns: Vec<usize>,
    },
    /// An array per row, from a table function or a lateral subquery. An extra column, if there is
    /// one, receives the element's ordinal.
    Elements { array: Expression, are_rows: bool },
}

impl Join {
    /// Builds an operator tree whose root is a join. Each row of `input`, the probe side, is
    /// matched with the other table as `rule` specifies.
    pub(in crate::bounded) fn tree(input: Tree, rule: Rule) -> Tree {
        let (key, position, elements, must_emit_unmatched, matched, released) = Default::default();
        Box::new(Self {
            input,
            rule: Arc::new(rule),
            key,
            position,
            elements,
            in_range: Vec::new(),
            must_emit_unmatched,
            matched,
            released,
        })
    }

    /// Starts the search for the matches of `row`, a row of the join's probe side. The cursor moves
    /// to the first hash table entry with the same key or, for `UNNEST`, to the first element of
    /// the row's array.
    fn start_probe(&mut self, row: &[Value], run: &mut ExecutionContext<'_>) {
        self.must_emit_unmatched = self.rule.keeps_probing;
        self.position = match &self.rule.side {
            BuildSide::Held {
                table, keys, range, ..
            } => {
                self.key.set(keys, row, run.context);
                let table = built_table(table);
                table.keys.find(&self.key.0).and_then(|number| match range {
                    None => Some(table.ends[number].0),
                    Some(range) => {
                        let bounds = range.of(row, run.context)?;
                        table.ranges.find(number, &bounds, &mut self.in_range);
                        self.in_range.pop()
                    }
                })
            }
            BuildSide::Elements { array, .. } => {
                self.elements = if let Value::Array(elements) = array.evaluate(row, run.context) {
                    elements
                } else {
                    Vec::new()
                };
                (!self.elements.is_empty()).then_some(0)
            }
        };
    }

    /// Fills the joined side's columns of `row` from the possible match at `position`. That is an
    /// index into the hash table's rows, or into the array being unnested. Returns the position of
    /// the next possible match, if any.
    fn write_candidate(&mut self, position: usize, row: &mut [Value]) -> Option<usize> {
        match &self.rule.side {
            BuildSide::Held {
                table,
                range,
                columns,
                ..
            } => {
                let table = built_table(table);
                columns
                    .iter()
                    .zip(table.row(position))
                    .for_each(|(column, value)| row[*column].clone_from(value));
                match range {
                    Some(_) => self.in_range.pop(),
                    None => table.links[position],
                }
            }
            BuildSide::Elements { are_rows, .. } => {
                let values = match std::mem::take(&mut self.elements[position]) {
                    Value::Struct(values) if *are_rows => values,
                    value => vec![value],
                };
                let values = values
                    .into_iter()
                    .chain([Value::Int64(position as i64 + 1)]);
                row[self.rule.columns.clone()]
                    .iter_mut()
                    .zip(values)
                    .for_each(|(column, value)| *column = value);
                Some(position + 1).filter(|next| *next < self.elements.len())
            }
        }
    }

    /// Produces an outer join's next result for a row of the buffered (build) side that matched
    /// nothing. Writes it to `row`, with nulls for the other side. Returns `false` if none is left.
    fn emit_unmatched(&mut self, row: &mut [Value]) -> bool {
        let Some(position) =
            (self.released..self.matched.len()).find(|position| !self.matched[*position])
        else {
            return false;
        };
        self.released = position + 1;
        row.fill(Value::Null);
        self.write_candidate(position, row);
        true
    }
}

impl Operator for Join {
    fn lower(&self, lowering: &mut Lowering<'_>) -> Result<Relation> {
        let rows = self.input.lower(lowering)?;
        lowering.join(rows, &self.rule)
    }

    fn step(&self) -> Step<'_> {
        let Rule {
            side,
            conditions,
            keeps_probing,
            keeps_held,
            ..
        } = &*self.rule;
        let kind = if *keeps_probing || *keeps_held {
            "Outer join"
        } else {
            "Join"
        };
        let (mut text, table) = match side {
            BuildSide::Held {
                table,
                keys,
                range: Some(_),
                ..
            } if keys.is_empty() => (format!("{kind} by a range"), Some(table)),
            BuildSide::Held { table, keys, .. } if keys.is_empty() => {
                (format!("{kind} with every held row"), Some(table))
            }
            BuildSide::Held { table, keys, .. } => (
                format!("{kind} by key: {}", join_texts(keys, ", ")),
                Some(table),
            ),
            BuildSide::Elements { array, .. } => (format!("{kind} with {}", array.text()), None),
        };

        if !conditions.is_empty() {
            text += &format!(", where {}", join_texts(conditions, " AND "));
        }
        Step {
            table,
            ..Step::new(text, [&self.input])
        }
    }

    fn next(&mut self, row: &mut Vec<Value>, run: &mut ExecutionContext<'_>) -> NextResult {
        if let (BuildSide::Held { table, .. }, true) = (&self.rule.side, self.rule.keeps_held) {
            self.matched.resize(built_table(table).links.len(), false);
        }

        loop {
            while let Some(position) = self.position {
                run.count_pair()?;
                self.position = self.write_candidate(position, row);
                if run.all_hold(&self.rule.conditions, row) {
                    self.matched
                        .get_mut(position)
                        .into_iter()
                        .for_each(|is_matched| *is_matched = true);
                    self.must_emit_unmatched = false;
                    return Ok(true);
                }
            }

            if std::mem::take(&mut self.must_emit_unmatched) {
                row[self.rule.columns.clone()].fill(Value::Null);
                return Ok(true);
            } else if self.released > 0 || !self.input.next(row, run)? {
                return Ok(self.emit_unmatched(row));
            }
            self.start_probe(row, run);
        }
    }
}
