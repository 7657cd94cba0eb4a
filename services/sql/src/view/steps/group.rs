//! Groups and their aggregates.
//!
//! A group's entry has the number of its rows, the values of its key, and a state for each call. A
//! call that cannot take an input back keeps its inputs in a bag, and its last result as its state.

use std::cmp::Ordering::Greater;
use std::collections::BTreeSet;

use bytes::Bytes;
use ottla_streams::Result;

use super::{Layouts, Work};
use crate::Value;
use crate::bounded::{SortKey, value_of_rows};
use crate::expression::EvaluationError;
use crate::functions::Aggregate;
use crate::plan::comma_separated;
use crate::run::row::{put_values, take_values};
use crate::syntax::SubqueryUsage;
use crate::view::bag::{Bag, Entry};
use crate::view::batch::Change;
use crate::view::circuit::Layout;
use crate::view::formula::stop;
use crate::view::keys::{put_order, put_sorted};
use crate::view::state::unknown_row;
use crate::view::{KeyPart, Variable};

/// Gives a row for each key: its values, and then the results of the calls. The rows of a second
/// input only make their groups exist.
#[derive(Debug)]
pub(in crate::view) struct Group {
    pub key: Vec<KeyPart>,
    pub calls: Vec<Call>,
    pub results: Vec<Variable>,
}

/// A function of a group's rows.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub function: Function,
    pub inputs: Vec<usize>,
    /// The columns that must be TRUE for a row to count.
    pub filter: Vec<usize>,
    pub order: Vec<SortKey>,
}

/// A function, with the way in which it is kept up to date.
#[derive(Clone, Debug)]
pub(crate) enum Function {
    /// Each input is added to its state, or taken out of it.
    Running(Aggregate),
    /// The same, but only the first input of each value is added, and the last taken out.
    Distinct(Aggregate),
    /// Its result is the first of its sorted inputs.
    Extreme(Aggregate),
    /// It is computed from all its inputs after each change.
    Recomputed(Aggregate),
    /// The value that the rows of a subquery stand for.
    Subquery(SubqueryUsage),
}

impl Function {
    pub(crate) fn of(aggregate: &Aggregate, has_order: bool, is_append_only: bool) -> Self {
        let can_run = aggregate.can_undo_input() || is_append_only;
        let variant = match aggregate.extreme() {
            Some(_) if is_append_only => Self::Running,
            Some(_) => Self::Extreme,
            None if has_order || aggregate.buffers() || !can_run => Self::Recomputed,
            None if aggregate.is_distinct => Self::Distinct,
            None => Self::Running,
        };
        variant(aggregate.clone())
    }

    fn aggregate(&self) -> Option<&Aggregate> {
        match self {
            Self::Running(it) | Self::Distinct(it) | Self::Extreme(it) | Self::Recomputed(it) => {
                Some(it)
            }
            Self::Subquery(_) => None,
        }
    }

    /// Returns the aggregate, if the group's entry has its state and not its result.
    fn running(&self) -> Option<&Aggregate> {
        match self {
            Self::Running(aggregate) | Self::Distinct(aggregate) => Some(aggregate),
            _ => None,
        }
    }
}

impl Group {
    pub(super) fn arrange(&mut self, live: &BTreeSet<Variable>) -> Layouts {
        let mut results = self.results.iter();
        self.calls
            .retain(|_| results.next().is_some_and(|result| live.contains(result)));
        self.results.retain(|result| live.contains(result));

        let mut keys = Layout::default();
        self.key
            .iter_mut()
            .for_each(|part| keys.append(&mut part.column));
        let mut input = keys.clone();
        for call in &mut self.calls {
            let order = call.order.iter_mut().map(|key| &mut key.column);
            let columns = call.inputs.iter_mut().chain(&mut call.filter).chain(order);
            columns.for_each(|column| input.place(column));
        }
        let output = keys.with(std::mem::take(&mut self.results));
        (vec![input, keys], output)
    }

    /// Applies the changes of one key.
    pub(super) fn apply(&self, work: &mut Work<'_, '_>, changes: &[Change]) -> Result {
        let key = &changes[0].key;
        let address = work.address(0, key);
        let stored = work.state.get(&address)?;
        let width = self.key.len();
        let mut entry = match &stored {
            Some(bytes) => take_values(bytes, 1 + width + self.calls.len(), 0)?,
            None => self.new_entry(work.values(&changes[0])?),
        };
        let old = stored.is_some().then(|| self.row(&entry));

        let mut rows = Vec::with_capacity(changes.len());
        let mut count = entry[0].as_i64().unwrap_or(0);
        for change in changes {
            count = count.checked_add(change.weight).ok_or_else(unknown_row)?;
            if change.port == 0 {
                rows.push((work.values(change)?, change.weight));
            }
        }
        if count < 0 {
            return Err(unknown_row());
        }

        entry[0] = count.into();
        for (index, (call, state)) in self.calls.iter().zip(&mut entry[1 + width..]).enumerate() {
            call.apply(work, (1 + index, key), state, &rows, stored.is_none())?;
        }

        let mut bytes = Vec::new();
        if count > 0 {
            put_values(&mut bytes, &entry);
        }
        if stored.as_deref().unwrap_or_default() != bytes {
            work.state.put(&address, &bytes)?;
        }

        let new = (count > 0).then(|| self.row(&entry));
        if !are_identical(old.as_deref(), new.as_deref()) {
            old.into_iter()
                .try_for_each(|mut row| work.emit(&mut row, -1))?;
            new.into_iter()
                .try_for_each(|mut row| work.emit(&mut row, 1))?;
        }
        Ok(())
    }

    /// Returns the entry of a group without rows, with the key's values of its first `row`.
    fn new_entry(&self, row: Vec<Value>) -> Vec<Value> {
        let initial = |call: &Call| call.function.running().map(Aggregate::initial).into();
        let key = row.into_iter().take(self.key.len());
        let states = self.calls.iter().map(initial);
        [Value::Int64(0)]
            .into_iter()
            .chain(key)
            .chain(states)
            .collect()
    }

    fn row(&self, entry: &[Value]) -> Vec<Value> {
        let (key, states) = entry[1..].split_at(self.key.len());
        let result = |(call, state): (&Call, &Value)| match call.function.running() {
            Some(aggregate) => aggregate.result(state),
            None => state.clone(),
        };
        let results = self.calls.iter().zip(states).map(result);
        key.iter().cloned().chain(results).collect()
    }

    pub(super) fn describe(&self) -> String {
        let call = |call: &Call| {
            let text = call
                .function
                .aggregate()
                .map(|aggregate| aggregate.input.text());
            let way = match call.function {
                Function::Running(_) => "",
                Function::Distinct(_) | Function::Extreme(_) => " (keeps its values)",
                Function::Recomputed(_) | Function::Subquery(_) => " (reads its group again)",
            };
            format!("{}{way}", text.unwrap_or("a subquery's rows"))
        };
        let key = if self.key.is_empty() {
            "in one task"
        } else {
            "by key"
        };
        format!(
            "GROUP {key}: {}",
            comma_separated(self.calls.iter().map(call))
        )
    }
}

impl Call {
    /// Applies a group's changed `rows` to its `state`. `place` is the collection and the key of
    /// the call's bag.
    fn apply(
        &self,
        work: &mut Work<'_, '_>,
        (collection, key): (usize, &[u8]),
        state: &mut Value,
        rows: &[(Vec<Value>, i64)],
        is_new: bool,
    ) -> Result {
        let passes = |row: &[Value]| {
            self.filter
                .iter()
                .all(|at| row[*at] == Value::Boolean(true))
        };
        let rows = rows.iter().filter(|(row, _)| passes(row));
        if let Function::Running(aggregate) = &self.function {
            for (row, weight) in rows {
                update(work, aggregate, state, &row[self.inputs[0]], *weight)?;
            }
            return Ok(());
        }

        let merges_ties = matches!(self.function, Function::Distinct(_) | Function::Extreme(_));
        let mut bag = work.bag(collection, key, merges_ties)?;
        let mut is_outdated = is_new;
        for (row, weight) in rows {
            let before = bag.add(&mut work.state, self.entry(row, *weight))?;
            let presence = (before.count + weight).signum() - before.count.signum();
            is_outdated |= presence != 0 || !merges_ties;
            if let Function::Distinct(aggregate) = &self.function {
                let input = take_values(&before.row, 1, 0)?;
                update(work, aggregate, state, &input[0], presence)?;
            }
        }

        if is_outdated && self.function.running().is_none() {
            *state = self.compute(work, &bag)?;
        }
        bag.save(&mut work.state)
    }

    /// Returns the entry of `row` in the call's bag.
    fn entry(&self, row: &[Value], count: i64) -> Entry {
        let mut order = Vec::new();
        match &self.function {
            Function::Distinct(aggregate) | Function::Extreme(aggregate) => {
                let descending = aggregate.extreme() == Some(Greater);
                put_sorted(&mut order, &row[self.inputs[0]], descending, false);
            }
            _ => put_order(&mut order, &self.order, row),
        }

        let mut inputs = Vec::new();
        put_values(&mut inputs, self.inputs.iter().map(|at| &row[*at]));
        Entry {
            order: order.into(),
            row: inputs.into(),
            count,
        }
    }

    /// Computes the result from the inputs in `bag`.
    fn compute(&self, work: &mut Work<'_, '_>, bag: &Bag) -> Result<Value> {
        let inputs = |bytes: &Bytes| take_values(bytes, self.inputs.len(), 0);
        match &self.function {
            Function::Subquery(usage) => {
                let mut rows = Vec::new();
                for entry in bag.all(&mut work.state)? {
                    let count = entry.count.unsigned_abs() as usize;
                    rows.extend(std::iter::repeat_n(inputs(&entry.row)?, count));
                }
                let value = value_of_rows(*usage, rows);
                let evaluator = work.evaluator();
                evaluator.context.fatal = value.as_ref().err().cloned();
                evaluator.report(1)?;
                Ok(value.unwrap_or_default())
            }
            Function::Recomputed(aggregate) => {
                let mut state = aggregate.initial();
                let mut seen = BTreeSet::new();
                for entry in bag.all(&mut work.state)? {
                    let input = &inputs(&entry.row)?[0];
                    let mut count = entry.count;
                    if aggregate.is_distinct {
                        let mut value = Vec::new();
                        put_sorted(&mut value, input, false, false);
                        count = seen.insert(value).into();
                    }
                    update(work, aggregate, &mut state, input, count)?;
                }
                Ok(aggregate.result(&state))
            }
            _ => match bag.first(&mut work.state, 1, false)?.first() {
                Some(first) => Ok(inputs(&first.row)?.swap_remove(0)),
                None => Ok(Value::Null),
            },
        }
    }
}

/// Adds `input` to an aggregate's `state` `weight` times, or takes it out. An error stops the view,
/// since a sum that lacks a term would be wrong and not merely NULL.
fn update(
    work: &mut Work<'_, '_>,
    aggregate: &Aggregate,
    state: &mut Value,
    input: &Value,
    weight: i64,
) -> Result {
    let context = &mut work.evaluator().context;
    let outcome = (0..weight.unsigned_abs()).try_for_each(|_| {
        if weight > 0 {
            aggregate.add_input(state, input, context)
        } else {
            aggregate.undo_input(state, input)
        }
    });
    context.retained_bytes = 0;
    outcome.map_err(|failure: EvaluationError| stop(failure.within(aggregate.name()).into_error()))
}

/// Tells whether two rows have the same bytes. Equal values may have other digits.
pub(super) fn are_identical(left: Option<&[Value]>, right: Option<&[Value]>) -> bool {
    let bytes_of = |row: Option<&[Value]>| {
        let mut bytes = Vec::new();
        put_values(&mut bytes, row.into_iter().flatten());
        bytes
    };
    left == right && bytes_of(left) == bytes_of(right)
}
