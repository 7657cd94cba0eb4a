//! `GROUP BY`, and aggregates of all rows.

use std::sync::Arc;

use super::{ExecutionContext, NextResult, Operator, Tree};
use crate::bounded::explain::{Step, join_texts};
use crate::bounded::key::{Key, SortKey, compare};
use crate::bounded::key_set::KeySet;
use crate::bounded::lowering::Lowering;
use crate::bounded::memory::{MemoryReservation, estimated_row_bytes};
use crate::bounded::partial_groups::{Partial, PartialGroups};
use crate::expression::Expression;
use crate::functions::Aggregate;
use crate::view::Relation;
use crate::{Result, Value};

/// Hash aggregation. An output row has the keys, the aggregates' results and the `GROUPING(…)`
/// values.
#[derive(Clone, Debug)]
pub(in crate::bounded) struct HashAggregate {
    input: Option<Tree>,
    rule: Arc<Rule>,
    /// In the order of each group's first row. With several grouping sets, a key ends with the
    /// index of its set.
    keys: KeySet,
    /// The state of each aggregate, for one group after the other.
    states: Vec<Value>,
    /// The inputs that DISTINCT aggregates have seen, each after the index of its state.
    seen: KeySet,
    row: Vec<Value>,
    key: Key,
    released: usize,
    account: MemoryReservation,
}

/// The compiled form of a `GROUP BY`: its key expressions, aggregate calls and grouping sets.
#[derive(Debug)]
pub(in crate::bounded) struct Rule {
    pub keys: Vec<Expression>,
    pub calls: Vec<Call>,
    /// For each grouping set, whether it has each key.
    pub(crate) sets: Vec<Vec<bool>>,
    /// For each `GROUPING(…)`, the positions of its keys.
    pub(crate) groupings: Vec<Vec<usize>>,
}

/// A compiled call of an aggregate function, with its `FILTER` and `ORDER BY` clauses. With `ORDER
/// BY`, all of a group's inputs are buffered, each preceded by its sort keys.
#[derive(Debug)]
pub(in crate::bounded) struct Call {
    pub(crate) aggregate: Aggregate,
    pub filter: Vec<Expression>,
    pub keys: Vec<Expression>,
    pub order: Vec<SortKey>,
}

impl Rule {
    /// Tells whether this `GROUP BY` can take [`PartialGroups`]. It can if it has one grouping set
    /// and no aggregate with `ORDER BY`.
    pub(in crate::bounded) fn takes_partial_groups(&self) -> bool {
        self.sets.len() == 1 && self.calls.iter().all(|call| call.order.is_empty())
    }
}

impl HashAggregate {
    /// Creates the `GROUP BY` operator over the rows of the operator `input`. `rule` gives the
    /// grouping keys and aggregates. The operator's memory use is charged to `account`.
    pub(in crate::bounded) fn tree(
        input: Tree,
        rule: Arc<Rule>,
        account: MemoryReservation,
    ) -> Tree {
        let (keys, states, seen, row, key) = Default::default();
        Box::new(Self {
            input: Some(input),
            rule,
            keys,
            states,
            seen,
            row,
            key,
            released: 0,
            account,
        })
    }

    /// Returns the index of the group to which the current row belongs in the grouping set `set`,
    /// creating the group if it is new.
    fn group(&mut self, set: usize) -> Result<usize> {
        let of_set = (self.rule.sets.len() > 1).then(|| {
            let values = self
                .key
                .0
                .iter()
                .zip(&self.rule.sets[set])
                .map(|(value, is_kept)| is_kept.then(|| value.clone()).into());
            Key(values.chain([Value::Int64(set as i64)]).collect())
        });
        let key = of_set.as_ref().unwrap_or(&self.key);
        let (group, is_new) = self.keys.insert(&key.0);
        if !is_new {
            return Ok(group);
        }

        let initial = |call: &Call| {
            if call.order.is_empty() {
                call.aggregate.initial()
            } else {
                Value::Array(Vec::new())
            }
        };
        let start = self.states.len();
        self.states.extend(self.rule.calls.iter().map(initial));
        self.account.hold(&key.0)?;
        let bytes = estimated_row_bytes(&self.states[start..]);
        self.account.grow(bytes as isize).map(|()| group)
    }

    /// Adds the current row to each aggregate of a group.
    fn add(&mut self, group: usize, run: &mut ExecutionContext<'_>) -> Result<()> {
        for (call, index) in self.rule.calls.iter().zip(group * self.rule.calls.len()..) {
            let state = &mut self.states[index];
            if !run.all_hold(&call.filter, &self.row) {
                continue;
            }

            let input = call.aggregate.input(&self.row, run.context);
            if call.aggregate.is_distinct
                && !insert_distinct(&mut self.seen, index, &input, &mut self.account)?
            {
                continue;
            }

            if let (Value::Array(inputs), false) = (&mut *state, call.order.is_empty()) {
                let keys = call
                    .keys
                    .iter()
                    .map(|key| key.evaluate(&self.row, run.context));
                let entry: Vec<_> = keys.chain([input.into_owned()]).collect();
                self.account.hold(&entry)?;
                inputs.push(entry.into());
            } else {
                add(&call.aggregate, state, &input, &mut self.account, run)?;
            }
        }
        run.check()
    }

    /// Adds a worker's groups to those of the records before them.
    fn merge(&mut self, more: PartialGroups, run: &mut ExecutionContext<'_>) -> Result<()> {
        let mut groups = Vec::with_capacity(more.keys.len());
        for number in 0..more.keys.len() {
            more.keys.get(number).clone_into(&mut self.key.0);
            groups.push(self.group(0)?);
        }

        let width = self.rule.calls.len();
        for (position, (Call { aggregate, .. }, partial)) in
            self.rule.calls.iter().zip(more.partials).enumerate()
        {
            match partial {
                Partial::States(states) => {
                    for (group, other) in groups.iter().zip(states) {
                        let state = &mut self.states[group * width + position];
                        let weight_before = state.weight() as isize;
                        aggregate.merge(state, other);
                        self.account.grow(state.weight() as isize - weight_before)?;
                    }
                }
                Partial::Inputs(inputs) => {
                    for (key, input) in more.rows.iter().zip(&inputs) {
                        let Some(input) = input else { continue };
                        let index = groups[*key] * width + position;
                        if !aggregate.is_distinct
                            || insert_distinct(&mut self.seen, index, input, &mut self.account)?
                        {
                            add(
                                aggregate,
                                &mut self.states[index],
                                input,
                                &mut self.account,
                                run,
                            )?;
                        }
                    }
                }
            }
        }
        run.check()
    }

    /// Writes the next group's result to `row`. Returns `false` if no group is left.
    fn emit_next_group(
        &mut self,
        row: &mut Vec<Value>,
        run: &mut ExecutionContext<'_>,
    ) -> Result<bool> {
        if self.released == self.keys.len() {
            return Ok(false);
        }
        let (key, set) = self.keys.get(self.released).split_at(self.rule.keys.len());
        let states = &mut self.states[self.released * self.rule.calls.len()..];
        self.released += 1;
        key.clone_into(row);

        for (call, mut state) in self
            .rule
            .calls
            .iter()
            .zip(states.iter_mut().map(std::mem::take))
        {
            if !call.order.is_empty()
                && let Value::Array(inputs) =
                    std::mem::replace(&mut state, call.aggregate.initial())
            {
                let mut inputs: Vec<_> = inputs
                    .into_iter()
                    .filter_map(|input| {
                        if let Value::Array(entry) = input {
                            Some(entry)
                        } else {
                            None
                        }
                    })
                    .collect();
                inputs.sort_by(|a, b| compare(&call.order, a, b));

                for entry in inputs {
                    self.account.release(&entry);
                    add(
                        &call.aggregate,
                        &mut state,
                        &entry[call.keys.len()],
                        &mut self.account,
                        run,
                    )?;
                }
            }
            self.account.grow(-(state.weight() as isize))?;
            row.push(call.aggregate.result(&state));
        }

        let set = &self.rule.sets[set.first().and_then(Value::as_i64).unwrap_or(0) as usize];
        row.extend(self.rule.groupings.iter().map(|keys| {
            Value::Int32(
                keys.iter()
                    .fold(0, |bits, key| bits << 1 | i32::from(!set[*key])),
            )
        }));
        Ok(true)
    }
}

impl Operator for HashAggregate {
    fn lower(&self, lowering: &mut Lowering<'_>) -> Result<Relation> {
        let rows = lowering.input(&self.input)?;
        lowering.group(rows, &self.rule)
    }

    fn step(&self) -> Step<'_> {
        let keys = if self.rule.keys.is_empty() {
            "all rows".into()
        } else {
            format!("by {}", join_texts(&self.rule.keys, ", "))
        };
        let calls = join_texts(
            self.rule.calls.iter().map(|call| &call.aggregate.input),
            ", ",
        );
        Step::new(
            format!(
                "Group {keys}{}{calls}",
                if calls.is_empty() { "" } else { ": " }
            ),
            &self.input,
        )
    }

    fn next(&mut self, row: &mut Vec<Value>, run: &mut ExecutionContext<'_>) -> NextResult {
        if let Some(input) = self.input.as_ref().and_then(|input| input.as_read())
            && let Some(groups) = run.readers[input].partial_groups.take()
        {
            self.merge(groups, run)?;
        }

        while let Some(input) = &mut self.input
            && input.next(&mut self.row, run)?
        {
            self.key.set(&self.rule.keys, &self.row, run.context);
            (0..self.rule.sets.len())
                .try_for_each(|set| self.group(set).and_then(|group| self.add(group, run)))?;
        }

        if self.input.take().is_some() {
            // A set without keys has one group, even if the input is empty.
            self.key.0.resize_with(self.rule.keys.len(), Value::default);
            for set in 0..self.rule.sets.len() {
                if !self.rule.sets[set].contains(&true) {
                    self.group(set)?;
                }
            }
        }
        Ok(self.emit_next_group(row, run)?)
    }
}

/// Records an input value of a `DISTINCT` aggregate in `seen`. Returns true if it is the value's
/// first occurrence for the state at `index`.
fn insert_distinct(
    seen: &mut KeySet,
    index: usize,
    input: &Value,
    account: &mut MemoryReservation,
) -> Result<bool> {
    let (_, is_new) = seen.insert(&[Value::Int64(index as i64), input.clone()]);
    if !is_new {
        return Ok(false);
    }
    account.hold(std::slice::from_ref(input)).map(|()| true)
}

/// Adds an input to an aggregate's state and accounts for the memory. An error fails the query,
/// since a sum that lacks a term would be wrong and not merely NULL.
pub(super) fn add(
    aggregate: &Aggregate,
    state: &mut Value,
    input: &Value,
    account: &mut MemoryReservation,
    run: &mut ExecutionContext<'_>,
) -> Result<()> {
    aggregate
        .add_input(state, input, run.context)
        .map_err(|failure| failure.within(aggregate.name()).into_error())?;
    match std::mem::take(&mut run.context.retained_bytes) {
        0 => Ok(()),
        bytes => account.grow(bytes),
    }
}
