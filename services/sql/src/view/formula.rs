//! [`Formula`]: a computation on the row of a step.

use std::fmt;
use std::sync::Arc;

use ottla_streams::ErrorKind;

use super::Variable;
use crate::error::state;
use crate::expression::{Context, Expression};
use crate::run::Incident;
use crate::values::are_alike_by_standard;
use crate::{Error, Value};

/// A computation with the columns that it reads.
#[derive(Clone)]
pub(crate) struct Formula {
    /// Variables at first, and then positions in the row.
    pub(super) reads: Vec<usize>,
    body: Body,
}

#[derive(Clone)]
enum Body {
    /// An expression, with the place in which it expects each value that is read.
    Expression(Expression, Vec<Place>),
    Constant(Value),
    Test(Test),
}

/// The place from which a bounded plan's expression takes a value.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Place {
    Column(usize),
    Slot(usize),
}

/// A condition by which subqueries are answered.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Test {
    /// Whether the value is not NULL.
    Exists,
    /// TRUE if the first value is not NULL, else NULL if the second is not NULL, else FALSE.
    In,
    HasNull,
    /// Whether the first half of the values equals the second wherever neither has a NULL.
    MayBeEqual,
}

/// Evaluates formulas, and reports their errors.
#[derive(Clone)]
pub(super) struct Evaluator {
    pub context: Context,
    /// The row as the bounded plan has it.
    wide: Vec<Value>,
    log: Arc<dyn Fn(Incident) + Send + Sync>,
}

impl Formula {
    pub(crate) fn of(
        expression: Expression,
        reads: impl Iterator<Item = (Place, Variable)>,
    ) -> Self {
        let (places, reads) = reads.unzip();
        Self {
            reads,
            body: Body::Expression(expression, places),
        }
    }

    pub(crate) fn constant(value: Value) -> Self {
        Self {
            reads: Vec::new(),
            body: Body::Constant(value),
        }
    }

    pub(crate) fn test(test: Test, reads: impl IntoIterator<Item = Variable>) -> Self {
        Self {
            reads: reads.into_iter().collect(),
            body: Body::Test(test),
        }
    }
}

impl Evaluator {
    pub(super) fn new(context: Context, log: Arc<dyn Fn(Incident) + Send + Sync>) -> Self {
        Self {
            context,
            wide: Vec::new(),
            log,
        }
    }

    /// Computes `formula`. The values of `row` are lent to it meanwhile, and not copied.
    pub(super) fn evaluate(&mut self, formula: &Formula, row: &mut [Value]) -> Value {
        let reads = &formula.reads;
        let (expression, places) = match &formula.body {
            Body::Expression(expression, places) => (expression, places),
            Body::Constant(value) => return value.clone(),
            Body::Test(test) => return test.of(reads, row),
        };

        for (index, (place, at)) in places.iter().zip(reads).enumerate() {
            let is_read_again = reads[index + 1..].contains(at);
            *self.at(*place) = if is_read_again {
                row[*at].clone()
            } else {
                std::mem::take(&mut row[*at])
            };
        }
        let value = expression.evaluate(&self.wide, &mut self.context);
        for (place, at) in places.iter().zip(reads) {
            row[*at] = std::mem::take(self.at(*place));
        }
        value
    }

    pub(super) fn all_hold(&mut self, conditions: &[Formula], row: &mut [Value]) -> bool {
        let mut conditions = conditions.iter();
        conditions.all(|condition| matches!(self.evaluate(condition, row), Value::Boolean(true)))
    }

    fn at(&mut self, place: Place) -> &mut Value {
        let (values, index) = match place {
            Place::Column(index) => (&mut self.wide, index),
            Place::Slot(index) => (&mut self.context.outer, index),
        };
        if values.len() <= index {
            values.resize_with(index + 1, Value::default);
        }
        &mut values[index]
    }

    /// Logs the errors of the last evaluations, unless their row is being taken back. They have
    /// given NULL. Fails for one at a limit, since the bounded query has another value there.
    pub(super) fn report(&mut self, weight: i64) -> ottla_streams::Result {
        if self.context.fatal.is_none() && self.context.first_error().is_none() {
            return Ok(());
        }

        let mut messages = self.context.take_errors();
        match self.context.fatal.take() {
            Some(error) if error.state() == Some(state::LIMIT_EXCEEDED) => return Err(stop(error)),
            error => messages.extend(error.map(|error| error.to_string())),
        }
        if weight > 0 {
            let incidents = messages
                .into_iter()
                .map(|message| Incident::Failed { message });
            incidents.for_each(&*self.log);
        }
        Ok(())
    }
}

/// Returns the error that stops a view which has no right result.
pub(super) fn stop(cause: Error) -> ottla_streams::Error {
    ErrorKind::State.because(format_args!(
        "{cause} To go on, mend it by CREATE OR REPLACE"
    ))
}

impl Test {
    fn of(self, reads: &[usize], row: &[Value]) -> Value {
        let is_null = |at: &usize| row[*at].is_null();
        match self {
            Self::Exists => (!is_null(&reads[0])).into(),
            Self::In if !is_null(&reads[0]) => true.into(),
            Self::In => is_null(&reads[1]).then_some(false).into(),
            Self::HasNull => reads.iter().any(is_null).into(),
            Self::MayBeEqual => {
                let (left, right) = reads.split_at(reads.len() / 2);
                let may_be_equal =
                    |(a, b)| is_null(a) || is_null(b) || are_alike_by_standard(&row[*a], &row[*b]);
                left.iter().zip(right).all(may_be_equal).into()
            }
        }
    }
}

/// Shows the formula as `EXPLAIN` does.
impl fmt::Display for Formula {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.body {
            Body::Expression(expression, _) => f.write_str(expression.text()),
            Body::Constant(value) => f.write_str(&crate::values::primitive_text(value)),
            Body::Test(Test::Exists) => f.write_str("whether a row was found"),
            Body::Test(Test::In) => f.write_str("the answer of IN"),
            Body::Test(Test::HasNull) => f.write_str("a value is NULL"),
            Body::Test(Test::MayBeEqual) => f.write_str("the values may be equal"),
        }
    }
}

/// Shows all that the formula computes, but not where the bounded plan has its columns.
impl fmt::Debug for Formula {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.body {
            Body::Expression(expression, _) => f.write_str(&expression.fingerprint())?,
            Body::Constant(_) | Body::Test(_) => fmt::Display::fmt(self, f)?,
        }
        write!(f, " of {:?}", self.reads)
    }
}
