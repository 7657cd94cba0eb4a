//! Expressions whose types were checked, and their values for a row.
//!
//! [`Scope::compile`] resolves names and checks types once. [`Expression::evaluate`] then cannot
//! fail: as in ksqlDB, an error makes a value NULL and leaves a message in the [`Context`].

mod arithmetic;
mod cast;
mod common_type;
mod compile;
mod evaluate;
mod extension;
mod like;
mod parameter;
mod postgres;
mod predicate;
mod scope;
mod times;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

pub(crate) use self::arithmetic::quotient;
pub(crate) use self::cast::{coerce, fit_decimal};
pub(crate) use self::cast::{parse, round_decimal, trim};
pub(crate) use self::common_type::{standard_type, widen};
pub(crate) use self::compile::Compiler;
pub(crate) use self::evaluate::{Frame, Node, Operation};
pub(crate) use self::extension::{Subquery, SubqueryCall};
pub(crate) use self::parameter::Parameters;
pub(crate) use self::postgres::to_text;
pub use self::scope::{Column, Rules, Scope};
pub(crate) use self::times::widen_for_times;
use crate::error::state;
use crate::functions::SessionFacts;
use crate::syntax::Expr;
use crate::values::SessionZone;
use crate::{Error, Result, Type, Value, values};

/// The maximum bytes of values that one expression may create for one row. This bounds time and
/// memory, of which lambdas and `GENERATE_SERIES` could otherwise use any amount.
pub(crate) const MAX_EVALUATION_BYTES: usize = 128 << 20;
/// The maximum number of error messages that a context keeps.
const MAX_ERRORS: usize = 16;

/// A compiled expression, ready to be evaluated on the rows of its scope. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Expression(Arc<CompiledExpression>);

/// The typed tree of an expression, with the positions of the columns that it reads.
#[derive(Debug)]
struct CompiledExpression {
    root: Node,
    columns: Vec<usize>,
    slots: Vec<usize>,
    subqueries: Vec<SubqueryCall>,
    /// The start of its SQL, for messages.
    text: String,
}

/// The values that an expression reads.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reads {
    pub columns: BTreeSet<usize>,
    /// Positions in [`Context::outer`].
    pub slots: BTreeSet<usize>,
    /// In a view, the subqueries whose answers are among those slots.
    pub subqueries: Vec<SubqueryCall>,
}

impl Expression {
    /// Wraps `root`, the compiled form of `expr`, with the values that it `reads`. Keeps the first
    /// 100 characters of the SQL text for messages.
    pub(crate) fn new(root: Node, reads: Reads, expr: &Expr) -> Expression {
        let text = expr.to_string().chars().take(100).collect();
        Expression(Arc::new(CompiledExpression {
            root,
            columns: reads.columns.into_iter().collect(),
            slots: reads.slots.into_iter().collect(),
            subqueries: reads.subqueries,
            text,
        }))
    }

    /// Returns a constant NULL expression. It serves as a placeholder for a column that the query
    /// never reads.
    pub(crate) fn null() -> Expression {
        Expression(Arc::new(CompiledExpression {
            root: Node::NULL,
            columns: Vec::new(),
            slots: Vec::new(),
            subqueries: Vec::new(),
            text: "NULL".into(),
        }))
    }

    /// Returns the type of the result, or `None` for a bare NULL.
    pub fn ty(&self) -> Option<&Type> {
        self.0.root.ty.as_ref()
    }

    /// Returns the date or time type that the expression's values stand for, if they are stored as
    /// another type. For example, a `STRING` column that holds timestamps gives `TIMESTAMP`.
    pub(crate) fn times(&self) -> Option<&Type> {
        self.0.root.times.as_deref()
    }

    /// Gives the type `ty` to this expression if it is a bare `$n` parameter whose type is still
    /// unknown. Otherwise does nothing.
    pub(crate) fn expect(&self, ty: &Type) {
        self.0.root.expect(ty);
    }

    /// Returns the first 100 characters of the expression's SQL text, for messages.
    pub(crate) fn text(&self) -> &str {
        &self.0.text
    }

    /// Returns the indexes of the columns that the expression reads, in ascending order.
    pub fn columns(&self) -> &[usize] {
        &self.0.columns
    }

    /// Returns the column's index if the expression is a bare column reference.
    pub(crate) fn as_column(&self) -> Option<usize> {
        match self.0.root.operation {
            Operation::Column(index) => Some(index),
            _ => None,
        }
    }

    /// Returns the column that the expression converts from `INTEGER` or `BIGINT` to a wider exact
    /// type, which keeps its values apart.
    pub(crate) fn as_widened_column(&self) -> Option<usize> {
        let Operation::Convert(value) = &self.0.root.operation else {
            return None;
        };
        match (&value.operation, value.ty.as_ref()?, self.ty()?) {
            (
                Operation::Column(index),
                Type::Integer | Type::BigInt,
                Type::BigInt | Type::Decimal { .. },
            ) => Some(*index),
            _ => None,
        }
    }

    /// Returns the positions in [`Context::outer`] that the expression reads.
    pub(crate) fn slots(&self) -> &[usize] {
        &self.0.slots
    }

    /// Returns the slot if the expression is nothing but its value.
    pub(crate) fn as_slot(&self) -> Option<usize> {
        match self.0.root.operation {
            Operation::Outer(slot) => Some(slot),
            _ => None,
        }
    }

    /// Returns the subqueries that a view has to answer before it evaluates the expression.
    pub(crate) fn subqueries(&self) -> &[SubqueryCall] {
        &self.0.subqueries
    }

    /// Returns a text that is equal for two expressions of one process only if they compute the
    /// same.
    pub(crate) fn fingerprint(&self) -> String {
        format!("{:?}", self.0.root)
    }

    /// Evaluates the expression for a row. An error gives NULL and is recorded in `context`.
    pub(crate) fn evaluate(&self, row: &[Value], context: &mut Context) -> Value {
        self.borrow(row, context).into_owned()
    }

    /// Tells whether the expression is only a column or a constant, and so cannot fail.
    pub(crate) fn is_plain(&self) -> bool {
        self.as_column().is_some() || self.0.root.as_constant().is_some()
    }

    /// Checks whether the expression evaluates to TRUE for a row.
    pub fn holds(&self, row: &[Value], context: &mut Context) -> bool {
        matches!(*self.borrow(row, context), Value::Boolean(true))
    }

    /// Evaluates the expression for `row`, without copying the result where possible. A failure is
    /// recorded in `context` and gives NULL.
    pub(crate) fn borrow<'a>(&'a self, row: &'a [Value], context: &mut Context) -> Cow<'a, Value> {
        if let Some(value) = self.as_column().and_then(|index| row.get(index)) {
            return Cow::Borrowed(value);
        }
        context.spent_bytes = 0;
        self.0
            .root
            .evaluate(&Frame::new(row), context)
            .unwrap_or_else(|failure| {
                context.record_failure(failure.within(&self.0.text));
                Cow::Owned(Value::Null)
            })
    }
}

/// The evaluation context: the current time, random numbers and collected errors. Cheap to create.
#[derive(Clone, Debug)]
pub struct Context {
    pub(crate) now_ms: i64,
    pub(crate) offset: i64,
    /// How much the states of aggregates have grown, in bytes.
    pub(crate) retained_bytes: isize,
    pub(crate) error_count: u64,
    /// Values are cast and written as in PostgreSQL, and the first error ends the query.
    pub(crate) is_postgres: bool,
    /// The error that ends a bounded query.
    pub(crate) fatal: Option<Error>,
    /// The values of the enclosing queries that subqueries read, by their slots.
    pub(crate) outer: Vec<Value>,
    /// The number of row pairings tried so far for the current input row of a bounded query.
    pub(crate) pairs: u64,
    pub(crate) session: Option<Arc<SessionFacts>>,
    pub(crate) zone: SessionZone,
    /// A flag that another thread sets to cancel a bounded query.
    pub(crate) cancellation: Option<Arc<AtomicBool>>,
    random_state: u64,
    spent_bytes: usize,
    errors: Vec<String>,
}

impl Context {
    /// Creates the context for evaluating SQL expressions at the time `now_ms`. `RANDOM()` and
    /// `UUID()` give the same values for the same `seed`.
    pub fn new(now_ms: i64, seed: u64) -> Context {
        let errors = Vec::new();
        Context {
            now_ms,
            offset: 0,
            retained_bytes: 0,
            error_count: 0,
            is_postgres: false,
            fatal: None,
            outer: Vec::new(),
            pairs: 0,
            session: None,
            zone: SessionZone::default(),
            cancellation: None,
            random_state: seed,
            spent_bytes: 0,
            errors,
        }
    }

    /// Sets the Kafka offset of the record being evaluated. `LATEST_BY_OFFSET` needs it to choose a
    /// value when session windows merge.
    pub(crate) fn at_offset(mut self, offset: i64) -> Context {
        self.offset = offset;
        self
    }

    /// Removes and returns the errors recorded since the last call. Only the first few are kept.
    pub(crate) fn take_errors(&mut self) -> Vec<String> {
        std::mem::take(&mut self.errors)
    }

    /// Returns the message of the first recorded evaluation error, if any.
    pub(crate) fn first_error(&self) -> Option<&str> {
        self.errors.first().map(String::as_str)
    }

    /// Counts an evaluation error, and keeps its message unless `MAX_ERRORS` are kept already.
    pub(crate) fn report(&mut self, message: impl FnOnce() -> String) {
        self.error_count += 1;
        if self.errors.len() < MAX_ERRORS {
            self.errors.push(message());
        }
    }

    /// Returns a copy with no recorded errors, for another thread or a trial evaluation.
    pub(crate) fn without_errors(&self) -> Context {
        Context {
            error_count: 0,
            fatal: None,
            errors: Vec::new(),
            ..self.clone()
        }
    }

    /// Checks whether an expression has failed since the last call, and clears the errors.
    pub(crate) fn take_failure(&mut self) -> bool {
        self.errors.clear();
        (std::mem::take(&mut self.error_count) > 0) | self.fatal.take().is_some()
    }

    /// Fails if the query was cancelled. Call it in every iteration of a loop that could run for a
    /// long time on a single large value.
    pub(crate) fn check_cancellation(&self) -> Result<(), EvaluationError> {
        match &self.cancellation {
            Some(is_cancelled) if is_cancelled.load(Ordering::Relaxed) => {
                fail("the query was cancelled")
            }
            _ => Ok(()),
        }
    }

    /// Records an error from evaluating an expression. In PostgreSQL's dialect the error fails the
    /// query. In ksqlDB's it is only reported, unless a limit would make a bounded result smaller.
    fn record_failure(&mut self, failure: EvaluationError) {
        if !self.is_postgres {
            self.report(|| failure.0.clone());
        }
        if self.is_postgres || failure.1 == state::LIMIT_EXCEEDED {
            self.fatal.get_or_insert_with(|| failure.into_error());
        }
    }

    /// Returns the next 64 bits from the context's deterministic pseudo-random generator.
    pub(crate) fn random(&mut self) -> u64 {
        let bits = twox_hash::XxHash64::oneshot(self.random_state, b"");
        self.random_state = bits.wrapping_add(1);
        bits
    }

    /// Counts `bytes` towards the memory limit for evaluating an expression, and fails once
    /// `MAX_EVALUATION_BYTES` is exceeded. Call it before creating a large value.
    pub(crate) fn charge_bytes(&mut self, bytes: usize) -> Result<(), EvaluationError> {
        self.spent_bytes = self.spent_bytes.saturating_add(bytes);
        if self.spent_bytes <= MAX_EVALUATION_BYTES {
            self.check_cancellation()
        } else {
            exceed(format!(
                "it makes more than {MAX_EVALUATION_BYTES} bytes (MAX_EVALUATION_BYTES)"
            ))
        }
    }

    /// Converts `value` into an owned value, and counts its size towards the expression's memory
    /// limit. Fails if that exceeds [`MAX_EVALUATION_BYTES`].
    pub(crate) fn keep(&mut self, value: Cow<'_, Value>) -> ValueResult {
        self.charge_bytes(values::weight(&value))?;
        Ok(value.into_owned())
    }
}

/// An evaluation error: a phrase without a full stop, and its SQLSTATE.
#[derive(Debug)]
pub(crate) struct EvaluationError(pub String, pub &'static str);

impl EvaluationError {
    /// Prefixes the message with the place where the failure occurred.
    pub(crate) fn within(self, place: &str) -> EvaluationError {
        EvaluationError(format!("{place}: {}", self.0), self.1)
    }

    /// Converts this to the error that fails the whole statement, keeping its SQLSTATE.
    pub(crate) fn into_error(self) -> Error {
        Error::invalid(self.0 + ".").with_state(self.1)
    }
}

impl<E: std::error::Error> From<E> for EvaluationError {
    fn from(error: E) -> EvaluationError {
        EvaluationError(error.to_string().chars().take(300).collect(), state::DATA)
    }
}

/// The result of evaluating an expression or a function.
pub(crate) type ValueResult = Result<Value, EvaluationError>;

/// Returns an expression evaluation error with the message `reason` and the SQLSTATE of a data
/// error.
#[cold]
pub(crate) fn fail<T>(reason: impl Into<String>) -> Result<T, EvaluationError> {
    Err(EvaluationError(reason.into(), state::DATA))
}

/// Returns the error of an expression that is past one of Ottla's own limits.
#[cold]
pub(crate) fn exceed<T>(reason: String) -> Result<T, EvaluationError> {
    Err(EvaluationError(reason, state::LIMIT_EXCEEDED))
}

/// Builds the error for a result that is too large for its SQL type.
#[cold]
pub(crate) fn out_of_range() -> EvaluationError {
    EvaluationError(
        "the result is too large for its type".into(),
        state::OUT_OF_RANGE,
    )
}

/// Evaluates an expression without columns and converts it to `ty`, for `INSERT VALUES`.
pub fn constant(expr: &Expr, ty: &Type, context: &mut Context) -> Result<Value> {
    let expression = Scope::running().compile(expr)?;
    let value = expression.evaluate(&[], context);
    if let Some(message) = context.take_errors().into_iter().next() {
        return Err(Error::invalid(format!("{message}.")).at(expr.span));
    }
    let Some(from) = expression.ty() else {
        return Ok(Value::Null);
    };

    cast::assign(value, from, ty).ok_or_else(|| {
        let hint = match (from, ty) {
            (Type::String, Type::Timestamp) => " Write it as '2020-05-26T23:59:58.000'.",
            (Type::String, Type::Date) => " Write it as '2020-05-26'.",
            (Type::String, Type::Time) => " Write it as '23:59:58'.",
            (Type::String, Type::Bytes) => " Write it in base64.",
            _ => "",
        };
        Error::invalid(format!(
            "Expected a value of the type {ty:#}, but this {from:#} does not fit.{hint}"
        ))
        .at(expr.span)
    })
}

#[cfg(test)]
pub(crate) mod tests;
