//! Aggregate functions. The state of each is a plain value, so that a store can hold it.

mod bounded;
mod distinct;
mod exact;
mod kept;
mod positions;
mod sketch;
mod sums;

use std::borrow::Cow;
use std::cmp::Ordering::{self, Greater, Less};
use std::fmt::Debug;
use std::sync::Arc;

pub(super) use self::bounded::{BOUNDED, POSTGRES};
pub(crate) use self::distinct::digest;
use self::kept::{ByOffset, Collect, MinMax, TopK, ValueCounts};
pub(crate) use self::positions::Positions;
use self::sums::{Count, Moments, Statistic, Sum};
use super::{Category, Form, Function, Implementation, NUMBERS, ORDERED, overload};
use crate::expression::{
    Compiler, Context, EvaluationError, Expression, Node, Operation, Rules, Scope, fail,
};
use crate::syntax::{Expr, ExprKind, Order};
use crate::values::SessionZone;
use crate::{Error, Result, Type, Value};

const AGGREGATE: Category = Category("AGGREGATE");
const COMPARED: &[&str] = &[
    "INTEGER",
    "BIGINT",
    "DECIMAL",
    "DOUBLE",
    "STRING",
    "BYTES",
    "DATE",
    "TIME",
    "TIMESTAMP",
    "INTERVAL",
];

/// Declares one overload of a SQL aggregate function. `code` creates the aggregator for a call that
/// matches `signature`.
const fn form(
    signature: &'static str,
    code: fn(&mut Binding<'_>) -> Result<Box<dyn Aggregator>>,
) -> Form {
    Form {
        signature,
        each: &[""],
        code: Implementation::Aggregate(code),
        takes_null: true,
        result: None,
    }
}

/// Declares the overloads of EARLIEST_BY_OFFSET or LATEST_BY_OFFSET.
macro_rules! by_offset {
    ($is_latest:literal) => {{
        const FORMS: &[Form] = &[
            form("value T, ignore_nulls BOOLEAN? -> T", |binding| {
                ByOffset::bind(binding, $is_latest, false)
            }),
            form(
                "value T, n INTEGER, ignore_nulls BOOLEAN? -> ARRAY<T>",
                |binding| ByOffset::bind(binding, $is_latest, true),
            ),
        ];
        FORMS
    }};
}

#[rustfmt::skip]
pub(super) const FUNCTIONS: &[Function] = &[
    AGGREGATE.function("ATTR", "The value that all rows have, or NULL if they differ.",
        &[form("value T -> T", |binding| ValueCounts::bind(binding, false))]),
    AGGREGATE.function("AVG", "The mean.",
        &[form("x DOUBLE -> DOUBLE", |binding| Moments::bind(binding, Statistic::Mean))]),
    AGGREGATE.function("COLLECT_LIST", "All values, at most ksql.functions.collect_list.limit.",
        &[form("value T -> ARRAY<T>", |binding| Collect::bind(binding, false))]),
    AGGREGATE.function("COLLECT_SET", "The distinct values, at most ksql.functions.collect_set.limit.",
        &[form("value T -> ARRAY<T>", |binding| Collect::bind(binding, true))]),
    AGGREGATE.function("CORRELATION", "Pearson's coefficient of the rows that have both numbers.",
        &[form("x DOUBLE, y DOUBLE -> DOUBLE", |binding| Moments::bind(binding, Statistic::Correlation))]),
    AGGREGATE.function("COUNT", "The number of rows for COUNT(*), else of the values that are not NULL.",
        &[form("value T? -> BIGINT", |binding| {
            if binding.is_distinct { distinct::bind_count(binding) } else { Ok(Box::new(Count)) }
        })]),
    AGGREGATE.function("COUNT_DISTINCT", "The number of distinct values, as of COUNT(DISTINCT value).",
        &[form("value T -> BIGINT", distinct::bind_count)]),
    AGGREGATE.function("EARLIEST_BY_OFFSET", "The first value, or the first n. NULL is ignored unless that is turned off.",
        by_offset!(false)),
    AGGREGATE.function("HISTOGRAM", "How often each distinct value occurs.",
        &[form("value STRING -> MAP<STRING, BIGINT>", |binding| ValueCounts::bind(binding, true))]),
    AGGREGATE.function("LATEST_BY_OFFSET", "The last value, or the last n. NULL is ignored unless that is turned off.",
        by_offset!(true)),
    AGGREGATE.function("MAX", "The greatest value.",
        &[form("value # -> #", |_| Ok(Box::new(MinMax(Greater)))).each(COMPARED)]),
    AGGREGATE.function("MIN", "The least value.",
        &[form("value # -> #", |_| Ok(Box::new(MinMax(Less)))).each(COMPARED)]),
    AGGREGATE.function("STDDEV_SAMP", "The same as STDDEV_SAMPLE.",
        &[form("x DOUBLE -> DOUBLE", |binding| Moments::bind(binding, Statistic::Deviation))]),
    AGGREGATE.function("STDDEV_SAMPLE", "The standard deviation of a sample.",
        &[form("x DOUBLE -> DOUBLE", |binding| Moments::bind(binding, Statistic::Deviation))]),
    AGGREGATE.function("SUM", "The sum.", &[form("x # -> #", Sum::bind).each(NUMBERS)]),
    AGGREGATE.function("SUM_LIST", "The sum of the elements of all arrays.",
        &[form("numbers ARRAY<#> -> #", Sum::bind).each(&["INTEGER", "BIGINT", "DOUBLE"])]),
    AGGREGATE.function("TOPK", "The k greatest values. With other values, each is a struct of `sort_col`, `col0` and so on.",
        &[form("value #, others ANY..., k INTEGER -> ARRAY<#>", |binding| TopK::bind(binding, false)).each(ORDERED)]),
    AGGREGATE.function("TOPKDISTINCT", "The k greatest distinct values.",
        &[form("value #, k INTEGER -> ARRAY<#>", |binding| TopK::bind(binding, true)).each(ORDERED)]),
];

/// A compiled call of an aggregate function, such as `SUM(x)`. Clones share the function's
/// implementation.
#[derive(Clone, Debug)]
pub(crate) struct Aggregate {
    name: &'static str,
    /// The arguments as one value: TRUE for none, and a struct for several.
    pub(crate) input: Expression,
    method: Arc<dyn Aggregator>,
    ty: Type,
    state_type: Type,
    /// The implied time type of the first argument, if the result is one of its values.
    pub(crate) times: Option<Type>,
    /// Each distinct input is to be added once, which is up to the caller.
    pub(crate) is_distinct: bool,
    /// `FILTER` and `ORDER BY` of a bounded query, whose planner compiles them.
    pub(crate) filter: Option<Expr>,
    pub(crate) order: Vec<Order>,
}

/// The input from which an aggregator is created for a SQL call such as `SUM(x)`: the call's name,
/// arguments and resolved types. Creating the aggregator removes the constant arguments, and may
/// adjust the rest.
pub(super) struct Binding<'a> {
    name: &'static str,
    arguments: &'a mut Vec<Node>,
    rules: Rules,
    zone: &'a SessionZone,
    ty: Type,
    /// The type of the state. `None` means the type of the result.
    state_type: Option<Type>,
    is_distinct: bool,
}

impl Binding<'_> {
    /// Tells whether the aggregate takes doubles back, and has to do so without rounding.
    fn subtracts_exactly(&self) -> bool {
        self.rules.retracts && !self.rules.has_inexact_states
    }

    /// Returns the type of the aggregate call's first argument, or `STRING` if that argument is
    /// missing or untyped.
    fn input_type(&self) -> Type {
        self.arguments
            .first()
            .and_then(|node| node.ty.clone())
            .unwrap_or(Type::String)
    }

    /// Removes and returns the last argument, which must be a constant other than NULL.
    fn pop_constant(&mut self) -> Result<Value> {
        let constant = self
            .arguments
            .pop()
            .and_then(|node| node.as_constant().filter(|value| !value.is_null()).cloned());
        constant.ok_or_else(|| {
            Error::invalid(format!(
                "The count and the flag of {} are literals.",
                self.name
            ))
        })
    }

    /// Removes the aggregate call's last argument and returns it as a count, such as the `k` of
    /// `TOPK`. Fails unless it is a constant positive integer.
    fn count(&mut self) -> Result<usize> {
        let count = self
            .pop_constant()?
            .as_i64()
            .and_then(|count| usize::try_from(count).ok())
            .filter(|count| *count > 0);
        count.ok_or_else(|| Error::invalid(format!("The count of {} is 1 or more.", self.name)))
    }
}

/// The implementation of an aggregate function: how it updates its state and computes its result.
pub(super) trait Aggregator: Debug + Send + Sync {
    /// Returns the aggregate's starting state, before any row has been added.
    fn initial(&self) -> Value {
        Value::Array(Vec::new())
    }

    /// Accumulates `input` into the aggregate's `state`. If the state then takes more memory, the
    /// extra bytes are added to [`Context::retained_bytes`].
    fn add(
        &self,
        state: &mut Value,
        input: &Value,
        context: &mut Context,
    ) -> Result<(), EvaluationError>;

    /// Adds `input` if `more` is 1, and takes it out if that is −1, finding its earlier occurrences
    /// by `positions`. Returns false, and does nothing, if the aggregate searches no values.
    fn update_found(&self, _: &mut Value, _: &Value, _more: i64, _: &mut Positions) -> bool {
        false
    }

    /// Merges the aggregate state in the second argument into that in the first. The default does
    /// nothing, which serves the aggregates that neither split nor run in session windows.
    fn merge(&self, _: &mut Value, _: Value) {}

    /// Tells whether adding never fails, and merging the states of consecutive inputs gives exactly
    /// the state of them all.
    fn splits(&self) -> bool {
        false
    }

    /// Tells whether a state is small and can be merged, so that a frame can slide over such
    /// states.
    fn slides(&self) -> bool {
        self.splits()
    }

    /// Returns whether an input can be removed from the state again, as aggregating a table
    /// requires.
    fn can_undo(&self) -> bool {
        false
    }

    /// Removes an earlier input from the state.
    fn undo(&self, _: &mut Value, _: &Value) -> Result<(), EvaluationError> {
        fail("a row cannot be taken out")
    }

    /// Returns `Less` if the result is the least input that is not NULL, and `Greater` if it is the
    /// greatest.
    fn extreme(&self) -> Option<Ordering> {
        None
    }

    /// Tells whether the state is all the inputs.
    fn buffers(&self) -> bool {
        false
    }

    /// Computes the aggregate's value from its accumulated state. By default, the state is the
    /// value.
    fn result(&self, state: &Value) -> Value {
        state.clone()
    }
}

impl Aggregate {
    /// Compiles an aggregate function call, such as `SUM(t.x)`. Its column references must already
    /// be qualified with their source.
    pub(crate) fn new(scope: &Scope, call: &Expr) -> Result<Aggregate> {
        Aggregate::bind(scope, call).map_err(|error| error.at(call.span))
    }

    /// Compiles an aggregate call by resolving its overload and creating its implementation.
    fn bind(scope: &Scope, call: &Expr) -> Result<Aggregate> {
        if let ExprKind::Aggregate(call) = &call.kind {
            return Ok(Aggregate {
                filter: call.filter.clone(),
                order: call.order.clone(),
                ..Aggregate::bind(scope, &call.clone().into_plain_call())?
            });
        }

        let ExprKind::Call {
            name,
            arguments,
            distinct,
        } = &call.kind
        else {
            return Err(Error::invalid("Expected an aggregate function."));
        };

        let mut compiler = Compiler::new(scope);
        let function = overload::function(&compiler, name)?;
        if scope.rules.is_running && BOUNDED.iter().any(|bounded| bounded.name == function.name) {
            return Err(Error::not_built(format_args!(
                "In a running query, {}",
                function.name
            )));
        }

        let overload::ResolvedCall {
            form,
            mut arguments,
            ty,
            ..
        } = overload::resolve(&mut compiler, function, arguments)?;
        let Implementation::Aggregate(bind) = form.code else {
            return Err(Error::invalid("Expected an aggregate function."));
        };

        arguments
            .iter()
            .try_for_each(|argument| compiler.check_storable(argument))?;
        let name = function.name;
        let rules = scope.rules;
        let mut binding = Binding {
            name,
            arguments: &mut arguments,
            rules,
            zone: &scope.zone,
            ty,
            state_type: None,
            is_distinct: *distinct,
        };
        let method = bind(&mut binding)?.into();
        let Binding {
            ty,
            state_type,
            is_distinct,
            ..
        } = binding;
        if is_distinct && rules.merges {
            return Err(Error::invalid(
                "In sessions only COUNT takes DISTINCT. Use COLLECT_SET.",
            ));
        }

        let first = arguments
            .first()
            .filter(|first| first.ty.as_ref() == Some(&ty));
        let is_choice = !["SUM", "COUNT", "COUNT_DISTINCT", "STRING_AGG"].contains(&name);
        let times = if is_choice {
            first.and_then(|first| first.times.as_deref().cloned())
        } else {
            None
        };
        let input = match arguments.len() {
            0 => Node::new(Operation::Constant(true.into()), Type::Boolean),
            1 => arguments.remove(0),
            _ => Node {
                operation: Operation::Struct(arguments),
                ..Node::NULL
            },
        };

        let state_type = state_type.unwrap_or_else(|| ty.clone());
        Ok(Aggregate {
            name,
            input: Expression::new(input, compiler.into_reads(), call),
            method,
            ty,
            state_type,
            times,
            is_distinct,
            filter: None,
            order: Vec::new(),
        })
    }

    /// Returns the function's name.
    pub(crate) fn name(&self) -> &'static str {
        self.name
    }

    /// Returns the type of the result.
    pub(crate) fn ty(&self) -> &Type {
        &self.ty
    }

    /// Returns the SQL type of the aggregate's intermediate state.
    pub(crate) fn state_type(&self) -> Type {
        self.state_type.clone()
    }

    /// Returns the aggregate's starting state, before any row has been added.
    pub(crate) fn initial(&self) -> Value {
        self.method.initial()
    }

    /// Adds a row to the aggregate's `state` if `more` is 1, and takes it out if that is −1. On
    /// failure the state is unchanged, and the message says why. `positions` belongs to the state.
    pub(crate) fn update(
        &self,
        state: &mut Value,
        positions: &mut Positions,
        row: &[Value],
        more: i64,
        context: &mut Context,
    ) -> Result<(), String> {
        let input = self.input(row, context);
        let updated = match more {
            _ if self.method.update_found(state, &input, more, positions) => Ok(()),
            ..0 => self.undo_input(state, &input),
            _ => self.add_input(state, &input, context),
        };
        updated.map_err(|failure| format!("{}: {}", self.name, failure.0))
    }

    /// Evaluates the aggregate's arguments for a row, as a struct if there are several.
    pub(crate) fn input<'a>(&'a self, row: &'a [Value], context: &mut Context) -> Cow<'a, Value> {
        self.input.borrow(row, context)
    }

    /// Adds one row's already evaluated arguments to the aggregate's state.
    pub(crate) fn add_input(
        &self,
        state: &mut Value,
        input: &Value,
        context: &mut Context,
    ) -> Result<(), EvaluationError> {
        self.method.add(state, input, context)
    }

    /// Tells whether workers may keep states of their own, which are merged in their order. Adding
    /// a row to such a state never fails.
    pub(crate) fn splits(&self) -> bool {
        self.input.is_plain() && self.method.splits() && !self.is_distinct
    }

    /// Tells whether a moving frame can be computed by merging the states of its parts.
    pub(crate) fn slides(&self) -> bool {
        self.method.slides() && !self.is_distinct
    }

    /// Tells whether this is `COUNT(DISTINCT …)`.
    pub(crate) fn counts_distinct(&self) -> bool {
        self.is_distinct && self.name.starts_with("COUNT")
    }

    /// Merges the state of a later session window into `state`.
    pub(crate) fn merge(&self, state: &mut Value, other: Value) {
        self.method.merge(state, other);
    }

    /// Tells whether this aggregate function can subtract a row that it added earlier. Aggregating
    /// a table requires that, since its rows get updated and deleted.
    pub(crate) fn can_undo(&self) -> bool {
        self.method.can_undo() && !self.is_distinct
    }

    /// Tells whether an input can be taken out of the state again, by [`Self::undo_input`].
    pub(crate) fn can_undo_input(&self) -> bool {
        self.method.can_undo()
    }

    pub(crate) fn undo_input(
        &self,
        state: &mut Value,
        input: &Value,
    ) -> Result<(), EvaluationError> {
        self.method.undo(state, input)
    }

    /// Returns `Less` if the result is the least input that is not NULL, and `Greater` if it is the
    /// greatest.
    pub(crate) fn extreme(&self) -> Option<Ordering> {
        self.method.extreme()
    }

    /// Tells whether the state is all the inputs.
    pub(crate) fn buffers(&self) -> bool {
        self.method.buffers()
    }

    /// Returns the aggregate's value for the rows added so far.
    pub(crate) fn result(&self, state: &Value) -> Value {
        self.method.result(state)
    }
}

/// Returns the elements of an array or the fields of a struct.
fn items(value: &Value) -> &[Value] {
    if let Value::Array(items) | Value::Struct(items) = value {
        items
    } else {
        &[]
    }
}

/// Returns the elements of an aggregate's state, which must be an array. Any other value, as from a
/// corrupt state store, is first reset to an empty array.
fn items_mut(state: &mut Value) -> &mut Vec<Value> {
    match state {
        Value::Array(items) => items,
        _ => {
            *state = Value::Array(Vec::new());
            items_mut(state)
        }
    }
}
