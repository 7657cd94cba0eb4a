//! The typed expression tree and its evaluation.

use std::borrow::Cow;
use std::sync::Arc;

use ottla_formats::java;

use super::arithmetic::{self, Calculation};
use super::predicate::{PartialComparison, Predicate};
use super::times::TimeCast;
use super::{Context, EvaluationError, Parameters, Subquery, ValueResult, cast, postgres};
use crate::functions::BoundCall;
use crate::{Label, Result, Type, Value};

static NULL: Value = Value::Null;

/// A node of the typed expression tree.
#[derive(Debug)]
pub(crate) struct Node {
    pub operation: Operation,
    /// The type of the result, or `None` for a bare NULL.
    pub ty: Option<Type>,
    /// The implied time type, as of a string that holds timestamps: see `times.rs`.
    pub times: Option<Box<Type>>,
}

/// The operation that a node of a compiled expression performs.
#[derive(Debug)]
pub(crate) enum Operation {
    Constant(Value),
    Column(usize),
    /// A lambda's parameter, by its index among the parameters of all enclosing lambdas.
    Variable(usize),
    Field(Box<Node>, usize),
    /// `map->name`
    Entry(Box<Node>, String),
    Subscript(Box<[Node; 2]>),
    Negate(Box<Node>),
    Arithmetic(Box<Calculation>),
    Concat(Vec<Node>),
    Predicate(Box<Predicate>),
    /// One result for each condition, and one more for ELSE.
    Case {
        subject: Box<Node>,
        conditions: Vec<PartialComparison>,
        results: Vec<Node>,
    },
    /// An explicit cast: an error within it gives NULL.
    Cast(Box<Node>),
    /// An implicit cast.
    Convert(Box<Node>),
    Array(Vec<Node>),
    Map(Vec<Node>, Vec<Node>),
    Struct(Vec<Node>),
    Call(Box<BoundCall>),
    /// `TRY_CAST`: a value that cannot be cast becomes NULL without an error.
    TryCast(Box<Node>),
    /// A value of an enclosing query, by its slot in [`Context::outer`].
    Outer(usize),
    Subquery(Arc<dyn Subquery>, Vec<Node>),
    /// A parameter such as `$1` during type inference, by its index. Evaluates to NULL.
    Parameter(Arc<Parameters>, usize),
}

impl Operation {
    /// Returns the struct, map or array whose field or element this operation accesses.
    pub(super) fn base(&self) -> Option<&Node> {
        match self {
            Self::Field(base, _) | Self::Entry(base, _) => Some(base),
            Self::Subscript(operands) => Some(&operands[0]),
            _ => None,
        }
    }
}

/// The inputs of an evaluation: the current row and the arguments of the enclosing lambdas.
#[derive(Clone, Copy)]
pub(crate) struct Frame<'a> {
    pub row: &'a [Value],
    pub variables: &'a [&'a Value],
}

impl<'a> Frame<'a> {
    /// Creates the frame for evaluating an expression on `row`, with no variables bound.
    pub(crate) fn new(row: &'a [Value]) -> Self {
        Frame {
            row,
            variables: &[],
        }
    }
}

type CowResult<'a> = Result<Cow<'a, Value>, EvaluationError>;

impl Node {
    pub(crate) const NULL: Node = Node {
        operation: Operation::Constant(Value::Null),
        ty: None,
        times: None,
    };

    pub(crate) fn new(operation: Operation, ty: Type) -> Node {
        Node {
            times: operation.times(&ty),
            operation,
            ty: Some(ty),
        }
    }

    /// Formats the expression's SQL type, or returns `NULL` if it has none.
    pub(crate) fn type_text(&self) -> String {
        self.ty
            .as_ref()
            .map_or("NULL".to_owned(), |ty| format!("{ty:#}"))
    }

    /// Tells whether this expression has the special SQL type `label`, such as JSON or an interval.
    pub(crate) fn is(&self, label: Label) -> bool {
        self.ty.as_ref().is_some_and(|ty| ty.is(label))
    }

    pub(crate) fn as_constant(&self) -> Option<&Value> {
        if let Operation::Constant(value) = &self.operation {
            Some(value)
        } else {
            None
        }
    }

    /// Tells whether the node is a constant NULL or an unbound parameter, possibly cast, and so is
    /// NULL for all rows.
    pub(crate) fn is_null(&self) -> bool {
        match &self.operation {
            Operation::Cast(value) | Operation::Convert(value) => value.is_null(),
            other => matches!(
                other,
                Operation::Constant(Value::Null) | Operation::Parameter(..)
            ),
        }
    }

    /// Returns the text of a string constant, or `None` for any other node.
    pub(crate) fn as_text(&self) -> Option<&str> {
        self.as_constant()?.as_str()
    }

    /// Wraps the node in an implicit cast to `to`. A constant is converted at once, if possible.
    pub(crate) fn converted(self, to: &Type) -> Result<Node> {
        self.expect(to);
        let Some(from) = self.ty.as_ref().filter(|from| *from != to) else {
            return Ok(Node {
                ty: Some(to.clone()),
                ..self
            });
        };

        cast::check(Some(from), to)?;
        let needs_zone = from.is(Label::Zoned) || to.is(Label::Zoned);
        let operation = match self.as_constant() {
            Some(value) if !needs_zone && let Ok(value) = cast::cast(value, from, to) => {
                Operation::Constant(value)
            }
            _ => Operation::Convert(Box::new(self)),
        };
        Ok(Node::new(operation, to.clone()))
    }

    /// Evaluates this expression for the row in `frame`. Constants and column values are borrowed
    /// rather than copied.
    pub(crate) fn evaluate<'a>(
        &'a self,
        frame: &Frame<'a>,
        context: &mut Context,
    ) -> CowResult<'a> {
        let made = match &self.operation {
            Operation::Constant(value) => return Ok(Cow::Borrowed(value)),
            Operation::Column(index) => {
                return Ok(Cow::Borrowed(frame.row.get(*index).unwrap_or(&NULL)));
            }
            Operation::Variable(index) => return Ok(Cow::Borrowed(frame.variables[*index])),
            Operation::Field(base, index) => return field(base, *index, frame, context),
            Operation::Entry(map, name) => return map_entry(map, name, frame, context),
            Operation::Subscript(operands) => return subscript(operands, frame, context),
            Operation::Case {
                subject,
                conditions,
                results,
            } => {
                return case(subject, conditions, results, frame, context);
            }
            Operation::Negate(value) => value
                .evaluate(frame, context)
                .and_then(|value| arithmetic::negate(&value)),
            Operation::Arithmetic(calculation) => calculation.evaluate(frame, context),
            Operation::Concat(parts) => self.concat(parts, frame, context),
            Operation::Predicate(predicate) => predicate.evaluate(frame, context).map(Value::from),
            Operation::Cast(value) => Ok(or_null(self.cast(value, frame, context), context)),
            Operation::Convert(value) => self.evaluate_implicit_cast(value, frame, context),
            Operation::Array(elements) => evaluate_all(elements, frame, context).map(Value::Array),
            Operation::Struct(fields) => evaluate_all(fields, frame, context).map(Value::Struct),
            Operation::Map(keys, values) => map(keys, values, frame, context),
            Operation::Call(call) => call.evaluate(frame, context),
            Operation::TryCast(value) => value.evaluate(frame, context).map(|evaluated| {
                match (&value.ty, &self.ty) {
                    // ksqlDB's cast takes any other text for false.
                    (Some(from @ Type::String), Some(to @ Type::Boolean)) => {
                        postgres::cast(&evaluated, from, to)
                    }
                    _ => self.cast_value(value, &evaluated, true, context),
                }
                .unwrap_or_default()
            }),
            Operation::Parameter(..) => Ok(Value::Null),
            Operation::Outer(slot) => Ok(context.outer.get(*slot).cloned().unwrap_or_default()),
            Operation::Subquery(subquery, arguments) => {
                evaluate_subquery(&**subquery, arguments, frame, context)
            }
        };
        made.map(Cow::Owned)
    }

    /// Evaluates the expression, giving NULL on an error. ksqlDB evaluates each element of a
    /// constructor such as `ARRAY[a, b]` this way, so that one error does not affect the other
    /// elements.
    pub(crate) fn evaluate_or_null<'a>(
        &'a self,
        frame: &Frame<'a>,
        context: &mut Context,
    ) -> Cow<'a, Value> {
        or_null(self.evaluate(frame, context), context)
    }

    /// Evaluates `value` and casts the result to this node's type.
    fn cast(&self, value: &Node, frame: &Frame<'_>, context: &mut Context) -> ValueResult {
        self.cast_value(value, &*value.evaluate(frame, context)?, true, context)
    }

    /// Evaluates the operand `value` and implicitly casts the result to this node's type. A decimal
    /// that has gained a digit by rounding, as 9.9 does in becoming 10.0, gets a wider precision
    /// instead of overflowing.
    fn evaluate_implicit_cast(
        &self,
        value: &Node,
        frame: &Frame<'_>,
        context: &mut Context,
    ) -> ValueResult {
        let evaluated = value.evaluate(frame, context)?;
        match (
            self.cast_value(value, &evaluated, false, context),
            &value.ty,
            &self.ty,
        ) {
            (Err(_), Some(from), Some(to)) if cast::overflows_by_one_digit(&evaluated, from) => {
                context.keep(Cow::Owned(cast::cast(&evaluated, from, &to.with_carry())?))
            }
            (outcome, ..) => outcome,
        }
    }

    /// Casts `evaluated`, the result of the operand expression `value`, to this node's type.
    /// `is_explicit` is true for a `CAST` that the user has written.
    fn cast_value(
        &self,
        value: &Node,
        evaluated: &Value,
        is_explicit: bool,
        context: &mut Context,
    ) -> ValueResult {
        let Some((from, to)) = value.ty.as_ref().zip(self.ty.as_ref()) else {
            return Ok(Value::Null);
        };
        let times = value.times.as_deref();
        let zone = &context.zone;
        if context.is_postgres
            && let Some(time) = (TimeCast {
                from,
                to,
                times,
                is_explicit,
                zone,
            })
            .apply(evaluated)
        {
            return context.keep(Cow::Owned(time));
        }

        if is_explicit && context.is_postgres {
            return context.keep(Cow::Owned(postgres::cast(evaluated, from, to)?));
        }

        let cast = cast::cast(evaluated, from, to)?;
        cast::check_range(evaluated, from, to)?;
        context.keep(Cow::Owned(cast))
    }

    /// Evaluates `parts` and concatenates the strings or bytes. A NULL part makes the result NULL.
    fn concat(&self, parts: &[Node], frame: &Frame<'_>, context: &mut Context) -> ValueResult {
        let mut joined = Vec::new();
        for part in parts {
            let part = part.evaluate(frame, context)?;
            let bytes = match &*part {
                Value::String(text) => text.as_bytes(),
                Value::Bytes(bytes) => bytes,
                _ => return Ok(Value::Null),
            };
            context.charge_bytes(bytes.len())?;
            joined.extend_from_slice(bytes);
        }

        Ok(if self.ty == Some(Type::Bytes) {
            joined.into()
        } else {
            String::from_utf8(joined)?.into()
        })
    }
}

/// Evaluates a subquery. An error in it is fatal to the whole query.
fn evaluate_subquery(
    subquery: &dyn Subquery,
    arguments: &[Node],
    frame: &Frame<'_>,
    context: &mut Context,
) -> ValueResult {
    let arguments = evaluate_all(arguments, frame, context)?;
    let spent_bytes = context.spent_bytes;
    let value = subquery
        .evaluate(arguments, context)
        .map_err(|error| context.fatal = Some(error))
        .unwrap_or_default();
    context.spent_bytes = spent_bytes;
    context.keep(Cow::Owned(value))
}

/// Returns the outcome's value, or notes its failure in `context` and returns NULL.
fn or_null<T: Default>(outcome: Result<T, EvaluationError>, context: &mut Context) -> T {
    outcome.unwrap_or_else(|failure| {
        context.record_failure(failure);
        T::default()
    })
}

/// Returns the part of `whole` that `find` selects, without a copy if `whole` is borrowed.
fn select_nested<'a>(
    whole: Cow<'a, Value>,
    find: impl for<'v> FnOnce(&'v Value) -> Option<&'v Value>,
) -> Cow<'a, Value> {
    match whole {
        Cow::Borrowed(whole) => Cow::Borrowed(find(whole).unwrap_or(&NULL)),
        Cow::Owned(whole) => Cow::Owned(find(&whole).cloned().unwrap_or_default()),
    }
}

/// Evaluates `base`, and returns its struct field or array element at `index`.
fn field<'a>(
    base: &'a Node,
    index: usize,
    frame: &Frame<'a>,
    context: &mut Context,
) -> CowResult<'a> {
    Ok(select_nested(
        base.evaluate(frame, context)?,
        |base| match base {
            Value::Struct(parts) | Value::Array(parts) => parts.get(index),
            _ => None,
        },
    ))
}

/// Evaluates the SQL map lookup `map->name`. If no key equals `name`, a key whose upper-case form
/// equals it is used, since unquoted SQL names are upper-cased.
fn map_entry<'a>(
    map: &'a Node,
    name: &str,
    frame: &Frame<'a>,
    context: &mut Context,
) -> CowResult<'a> {
    Ok(select_nested(map.evaluate(frame, context)?, |map| {
        let Value::Map(entries) = map else {
            return None;
        };
        let named = || {
            entries
                .iter()
                .filter_map(|(key, value)| Some((key.as_str()?, value)))
        };
        let in_any_case = || named().find(|(key, _)| key.to_uppercase() == name);
        named()
            .find(|(key, _)| *key == name)
            .or_else(in_any_case)
            .map(|(_, value)| value)
    }))
}

/// Evaluates `base[key]` on an array or a map. Array indexes start at 1. In ksqlDB's dialect, a
/// negative index counts from the end, so -1 is the last element.
fn subscript<'a>(
    [base, key]: &'a [Node; 2],
    frame: &Frame<'a>,
    context: &mut Context,
) -> CowResult<'a> {
    let base = base.evaluate(frame, context)?;
    let key = key.evaluate(frame, context)?;
    Ok(select_nested(base, |base| match base {
        Value::Array(elements) => {
            let index = key
                .as_i64()
                .filter(|index| *index > 0 || !context.is_postgres)?;
            elements.get(
                usize::try_from(if index < 0 {
                    elements.len() as i64 + index
                } else {
                    index - 1
                })
                .ok()?,
            )
        }
        Value::Map(entries) => entries
            .iter()
            .find(|(found, _)| *found == *key)
            .map(|(_, value)| value),
        _ => None,
    }))
}

/// Evaluates a SQL `CASE`. `subject` is tested against the `WHEN` clauses in `conditions`, and the
/// first match selects its `THEN` value from `results`. An extra last entry in `results` is the
/// `ELSE` value.
fn case<'a>(
    subject: &Node,
    conditions: &[PartialComparison],
    results: &'a [Node],
    frame: &Frame<'a>,
    context: &mut Context,
) -> CowResult<'a> {
    let subject = subject.evaluate(frame, context)?;
    for (condition, result) in conditions.iter().zip(results) {
        if condition.passes(&subject, frame, context)? == Some(true) {
            return result.evaluate(frame, context);
        }
    }
    results
        .get(conditions.len())
        .map_or(Ok(Cow::Borrowed(&NULL)), |otherwise| {
            otherwise.evaluate(frame, context)
        })
}

/// Evaluates each expression in `nodes`, giving NULL for any that fails. The call itself fails only
/// if the values exceed the memory limit, `MAX_EVALUATION_BYTES`.
fn evaluate_all(
    nodes: &[Node],
    frame: &Frame<'_>,
    context: &mut Context,
) -> Result<Vec<Value>, EvaluationError> {
    let mut values = Vec::with_capacity(nodes.len());
    for node in nodes {
        let value = node.evaluate_or_null(frame, context);
        values.push(context.keep(value)?);
    }
    Ok(values)
}

/// Evaluates a map constructor, and orders its entries as Java's `HashMap` would.
fn map(keys: &[Node], values: &[Node], frame: &Frame<'_>, context: &mut Context) -> ValueResult {
    let entries = evaluate_all(keys, frame, context)?
        .into_iter()
        .zip(evaluate_all(values, frame, context)?);
    let mut entries = java::linked_hash_map(entries.collect());
    java::sort_as_hash_map(&mut entries, keys.len(), |(key, _)| java::hash(key));
    Ok(Value::Map(entries))
}
