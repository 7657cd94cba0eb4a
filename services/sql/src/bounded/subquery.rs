//! A subquery in an expression, which runs once for each set of outer values that it reads.
//!
//! By then its relations are in hash tables keyed by its equalities, so a run sees only matches.

use std::sync::{Arc, Mutex, PoisonError};

use indexmap::{IndexMap, IndexSet};

use super::key::Key;
use super::memory::{Memory, MemoryReservation};
use super::operator::{ExecutionContext, Project, StopReason, Tree};
use super::planner::{PlannedBlock, UntypedColumns, conversions};
use crate::error::state;
use crate::expression::{self, Context, Node, standard_type, widen_for_times};
use crate::syntax::SubqueryUsage;
use crate::values::{are_alike_by_standard, standard_order};
use crate::{Error, Result, Type, Value};

/// A subquery inside an expression, such as `IN (SELECT …)`, with its references to the outer query
/// and its execution state.
#[derive(Debug)]
pub(super) struct Subquery {
    pub usage: SubqueryUsage,
    /// The outer slots that the first arguments fill. The values that `IN` looks for follow.
    pub slots: Vec<usize>,
    /// In a view, the slot that has its result.
    pub answer_slot: Option<usize>,
    /// The implied time type of each column: see `expression/times.rs`.
    times: Vec<Option<Type>>,
    memory: Arc<Memory>,
    state: Mutex<State>,
}

/// The mutable part of a subquery: its operators, column types and cached results.
#[derive(Debug)]
struct State {
    tree: Tree,
    types: Vec<Option<Type>>,
    untyped: UntypedColumns,
    /// The results of the latest runs, by their arguments. A [`Key`] would not do here: it equates
    /// two texts of one instant, which may give different results.
    results: IndexMap<Vec<Value>, SubqueryResult>,
    account: MemoryReservation,
}

/// The cached result of one run of a subquery.
#[derive(Debug)]
enum SubqueryResult {
    Value(Value),
    /// The rows without a NULL, and those with one.
    Rows(Box<[IndexSet<Key>; 2]>),
}

impl Subquery {
    /// Creates an executable subquery from its plan. `slots` says where to put the outer row's
    /// values that it refers to. Its cached results are charged to `memory`.
    pub(super) fn new(
        usage: SubqueryUsage,
        planned: PlannedBlock,
        slots: Vec<usize>,
        memory: &Arc<Memory>,
    ) -> Self {
        let times = planned.times;
        let state = State {
            tree: planned.flow.tree,
            types: planned.types,
            untyped: planned.untyped,
            results: IndexMap::new(),
            account: memory.new_reservation("the rows of a subquery"),
        };
        Self {
            usage,
            slots,
            answer_slot: None,
            times,
            memory: Arc::clone(memory),
            state: Mutex::new(state),
        }
    }

    /// Executes the subquery, and reduces its rows to the form in which it is used, such as a
    /// scalar, the answer to `EXISTS` or the set for `IN`. Fails if a scalar subquery gives several
    /// rows.
    fn run(&self, state: &mut State, run: &mut ExecutionContext<'_>) -> Result<SubqueryResult> {
        let mut tree = state.tree.clone();
        let mut row = Vec::new();
        let mut rows = Vec::new();
        while tree.next(&mut row, run).map_err(|stop| match stop {
            StopReason::Failed(error) => error,
            StopReason::Wants(_) => unreachable!("a subquery reads only tables"),
        })? {
            state.account.hold(&row)?;
            rows.push(std::mem::take(&mut row));
        }

        if self.usage == SubqueryUsage::In {
            let keys = rows.into_iter().map(Key);
            let rows = keys.partition(|key| !key.has_null());
            return Ok(SubqueryResult::Rows(Box::new(rows.into())));
        }
        value_of_rows(self.usage, rows).map(SubqueryResult::Value)
    }

    /// Returns the subquery's operators.
    pub(super) fn tree(&self) -> Tree {
        let state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        state.tree.clone()
    }
}

/// Returns the value that a subquery with these `rows` stands for. Fails if a scalar one has
/// several. For `IN` it is whether there are any.
pub(crate) fn value_of_rows(usage: SubqueryUsage, rows: Vec<Vec<Value>>) -> Result<Value> {
    let count = rows.len();
    let rows = rows.into_iter();
    Ok(match usage {
        SubqueryUsage::Scalar if count > 1 => {
            return Err(Error::invalid(
                "A subquery that stands for one value has given several rows.",
            )
            .with_state(state::CARDINALITY));
        }
        SubqueryUsage::Scalar => rows.flatten().next().into(),
        SubqueryUsage::Exists | SubqueryUsage::In => (count > 0).into(),
        SubqueryUsage::Array => Value::Array(rows.flatten().collect()),
        SubqueryUsage::Rows => Value::Array(rows.map(Value::Struct).collect()),
        SubqueryUsage::Extremes => {
            let (nulls, mut values): (Vec<_>, Vec<_>) = rows.flatten().partition(Value::is_null);
            values.sort_by(standard_order);
            Value::Array(
                [values.first(), values.last(), nulls.first()]
                    .into_iter()
                    .flatten()
                    .cloned()
                    .collect(),
            )
        }
    })
}

impl expression::Subquery for Subquery {
    fn bind(&self, arguments: &mut Vec<Node>) -> Result<Type> {
        let state = &mut *self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let sought = arguments.split_off(self.slots.len());
        let first = state.types[0].clone().unwrap_or(Type::String);
        if !matches!(self.usage, SubqueryUsage::Exists | SubqueryUsage::Rows)
            && state.types.len() != sought.len().max(1)
        {
            return Err(Error::invalid(format!(
                "The subquery has {} columns, where {} are needed.",
                state.types.len(),
                sought.len().max(1)
            )));
        }

        let mut types = state.types.clone();
        for ((value, ty), times) in sought.into_iter().zip(&mut types).zip(&self.times) {
            let own = ty.as_ref().or(value.ty.as_ref()).unwrap_or(&Type::String);
            let common = standard_type(value.ty.as_ref().unwrap_or(own), own);
            let common = common.ok_or_else(|| {
                Error::invalid(format!(
                    "{} and {own:#} cannot be compared by IN.",
                    value.type_text()
                ))
            })?;
            let common = widen_for_times(common, [value.implied_time_type(), times.as_ref()]);
            arguments.push(value.converted(ty.insert(common))?);
        }

        state.untyped.expect(&types);
        if types != state.types {
            state.tree = Project::tree(state.tree.clone(), conversions(&state.types, &types)?);
            state.types = types;
        }

        match self.usage {
            SubqueryUsage::Scalar => Ok(first),
            SubqueryUsage::Exists | SubqueryUsage::In => Ok(Type::Boolean),
            SubqueryUsage::Array | SubqueryUsage::Extremes | SubqueryUsage::Rows => {
                Type::array(first).check_limits()
            }
        }
    }

    fn times(&self) -> Option<&Type> {
        if self.usage != SubqueryUsage::Scalar {
            return None;
        }
        self.times.first()?.as_ref()
    }

    fn answer_slot(&self) -> Option<usize> {
        self.answer_slot
    }

    fn evaluate(&self, mut arguments: Vec<Value>, context: &mut Context) -> Result<Value> {
        let state = &mut *self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let sought = Key(arguments.split_off(self.slots.len()));
        let key = arguments;
        let mut run = ExecutionContext {
            context,
            readers: &mut [],
            memory: &self.memory,
        };
        run.count_pair()?;

        if !state.results.contains_key(&key) {
            if state.account.bytes() > self.memory.cache_bytes() {
                state.results.clear();
                state.account.set(0);
            }
            self.slots
                .iter()
                .zip(&key)
                .for_each(|(slot, value)| run.context.outer[*slot].clone_from(value));
            state.account.hold(&key)?;
            let outcome = self.run(state, &mut run)?;
            state.results.insert(key.clone(), outcome);
        }

        let [whole, partial] = match &state.results[&key] {
            SubqueryResult::Value(value) => return Ok(value.clone()),
            SubqueryResult::Rows(rows) if rows[0].contains(&sought) => return Ok(true.into()),
            SubqueryResult::Rows(rows) => &**rows,
        };
        let may_be_equal = |row: &Key| {
            row.0
                .iter()
                .zip(&sought.0)
                .all(|(a, b)| a.is_null() || b.is_null() || are_alike_by_standard(a, b))
        };
        let is_unknown = partial.iter().any(may_be_equal)
            || (sought.has_null() && whole.iter().any(may_be_equal));
        Ok((!is_unknown).then_some(false).into())
    }
}
