//! A call of a scalar or table function, and the view that the function's code has of it.

use std::any::Any;
use std::borrow::Cow;
use std::sync::{Arc, Mutex, PoisonError};

use super::{Function, Implementation, Kind, overload};
use crate::error::state;
use crate::expression::{
    Compiler, Context, EvaluationError, Frame, Node, Operation, ValueResult, fail,
};
use crate::syntax::{Expr, ExprKind, Name};
use crate::values::{SessionZone, postgres};
use crate::{Error, Label, Result, Type, Value, values};

/// A one-entry cache: an argument's latest text, and the pattern or zone parsed from it.
type ArgumentCache = Mutex<Option<(String, Arc<dyn Any + Send + Sync>)>>;

/// A call of a scalar or table function, with its overload chosen and its arguments compiled.
#[derive(Debug)]
pub(crate) struct BoundCall {
    name: &'static str,
    code: fn(&mut Call<'_>) -> ValueResult,
    takes_null: bool,
    arguments: Vec<Node>,
    /// The number of trailing arguments that are lambda bodies.
    lambdas: usize,
    prepared: Vec<ArgumentCache>,
}

/// Compiles a call of the scalar function `name`. Fails for an aggregate or table function, and for
/// `DISTINCT`.
pub(crate) fn compile_call(
    compiler: &mut Compiler<'_>,
    name: &Name,
    arguments: &[Expr],
    distinct: bool,
) -> Result<Node> {
    let function = overload::function(compiler, name)?;
    if compiler.scope.rules.is_maintained
        && let Some(reason) = instability(function.name, arguments.len())
    {
        let name = &name.text;
        return Err(Error::invalid(format!(
            "A view cannot keep {name} up to date: {reason}. Use it in a SELECT that reads the view."
        )));
    }

    let misuse = match function.kind() {
        Kind::Scalar if !distinct => return bind(compiler, function, arguments),
        Kind::Scalar => "is no aggregate function, so it takes no DISTINCT",
        Kind::Aggregate => {
            "is an aggregate function. It may stand in the select list or in HAVING of a query with groups, and \
             not inside another"
        }
        Kind::Table => {
            "is a table function. It may stand in the select list, and not inside another"
        }
    };
    Err(Error::invalid(format!("{} {misuse}.", function.name)).with_state(state::GROUPING))
}

/// Explains why a call with `count` arguments may give one row two values, if it may.
fn instability(name: &str, count: usize) -> Option<&'static str> {
    match (name, count) {
        ("RANDOM" | "UUID", _) => Some("it gives another value each time"),
        ("NOW" | "CURRENT_DATE" | "LOCALTIMESTAMP", _)
        | ("UNIX_DATE" | "UNIX_TIMESTAMP", 0)
        | ("AGE", 1) => Some("its value changes while no row does"),
        ("CURRENT_USER" | "SESSION_USER" | "USER" | "CURRENT_SETTING" | "SET_CONFIG", _) => {
            Some("its value belongs to a session")
        }
        _ => None,
    }
}

/// Compiles a call of a table function such as `EXPLODE`, which turns one row into several. The
/// expression evaluates to an array with one element per output row, but its declared type is the
/// element type.
pub(crate) fn compile_table_call(compiler: &mut Compiler<'_>, call: &Expr) -> Result<Node> {
    match &call.kind {
        ExprKind::Call {
            name,
            arguments,
            distinct: false,
        } => bind(compiler, overload::function(compiler, name)?, arguments),
        _ => compiler.node(call),
    }
}

/// Compiles a SQL function call into an expression node, choosing the overload that fits the
/// arguments.
fn bind(compiler: &mut Compiler<'_>, function: &Function, arguments: &[Expr]) -> Result<Node> {
    scalar_call_node(function, overload::resolve(compiler, function, arguments)?)
}

/// Compiles a call of the SQL function `name` on already compiled arguments. It is used for
/// operators and casts that are implemented as functions.
pub(crate) fn call_with(
    compiler: &mut Compiler<'_>,
    name: &str,
    arguments: Vec<Node>,
) -> Result<Node> {
    let function = overload::function(compiler, &Name::new(name))?;
    scalar_call_node(
        function,
        overload::bind(
            compiler,
            function,
            arguments
                .into_iter()
                .map(overload::Argument::Value)
                .collect(),
        )?,
    )
}

/// Builds the expression node for a SQL function call whose overload has been chosen. Fails unless
/// the function is scalar.
fn scalar_call_node(
    function: &Function,
    overload::ResolvedCall {
        form,
        arguments,
        lambdas,
        ty,
    }: overload::ResolvedCall,
) -> Result<Node> {
    let Implementation::Scalar(code) = form.code else {
        return Err(Error::invalid("Expected a scalar function."));
    };
    let prepared = arguments.iter().map(|_| ArgumentCache::default()).collect();
    let call = BoundCall {
        name: function.name,
        code,
        takes_null: form.takes_null,
        arguments,
        lambdas,
        prepared,
    };
    Ok(Node::new(Operation::Call(Box::new(call)), ty))
}

impl BoundCall {
    /// Returns the date or timestamp type that the call's result is known to represent, if any. It
    /// may differ from the declared type `ty`. For example, `COALESCE` of timestamp strings is
    /// declared a string, but represents a timestamp. See `expression/times.rs`.
    pub(crate) fn times(&self, ty: &Type) -> Option<&Type> {
        match self.name {
            "COALESCE" | "IFNULL" | "NULLIF" | "GREATEST" | "LEAST" | "AS_VALUE" => self
                .arguments
                .iter()
                .find_map(|argument| argument.times.as_deref()),
            "EXPLODE" | "ARRAY_MAX" | "ARRAY_MIN" => self.arguments[0].element_time_type(),
            _ if *ty != Type::Timestamp => None,
            "FROM_UNIXTIME" | "PARSE_TIMESTAMP" => Some(&Type::Timestamp),
            "TIMEZONE" | "CONVERT_TZ" => None,
            _ => self
                .arguments
                .iter()
                .any(Node::is_in_utc)
                .then_some(&Type::Timestamp),
        }
    }

    /// Evaluates the SQL function call for the row in `frame`. A NULL argument gives NULL, unless
    /// the function accepts NULLs.
    pub(crate) fn evaluate(&self, frame: &Frame<'_>, context: &mut Context) -> ValueResult {
        let mut values = Vec::with_capacity(self.arguments.len());
        for argument in &self.arguments[..self.arguments.len() - self.lambdas] {
            // In ksqlDB a failed call as an argument becomes NULL, but an operator's error
            // propagates.
            values.push(match argument.operation {
                Operation::Call(_) | Operation::Field(..) | Operation::Convert(_) => {
                    argument.evaluate_or_null(frame, context)
                }
                _ => argument.evaluate(frame, context)?,
            });
        }

        if !self.takes_null && values.iter().any(|value| value.is_null()) {
            return Ok(Value::Null);
        }

        let outcome = (self.code)(&mut Call {
            bound: self,
            values: &values,
            frame,
            context,
        });
        let value = outcome.map_err(|failure| failure.within(self.name))?;
        let is_finite = |value: &Value| value.as_f64().is_none_or(f64::is_finite);
        if context.is_postgres && !is_finite(&value) && values.iter().all(|value| is_finite(value))
        {
            return fail(format!("{}: an argument is out of range", self.name));
        }
        context.keep(Cow::Owned(value))
    }
}

/// The evaluated arguments of one SQL function call, by position. Its accessors return an empty
/// value for an argument that is NULL or omitted.
pub(super) struct Call<'a> {
    bound: &'a BoundCall,
    values: &'a [Cow<'a, Value>],
    frame: &'a Frame<'a>,
    pub context: &'a mut Context,
}

impl<'a> Call<'a> {
    /// Returns the number of arguments, not counting lambdas.
    pub(super) fn count(&self) -> usize {
        self.values.len()
    }

    /// Returns the argument at `index`, or NULL if it was not given.
    pub(super) fn value(&self, index: usize) -> &'a Value {
        static NULL: Value = Value::Null;
        self.values.get(index).map_or(&NULL, |value| value)
    }

    /// Iterates over the SQL function call's arguments, starting at `index`.
    pub(super) fn from(&self, index: usize) -> impl Iterator<Item = &'a Value> + Clone + use<'a> {
        self.values.iter().skip(index).map(|value| &**value)
    }

    /// Returns the type of the argument at `index`, which is `STRING` for an untyped NULL.
    pub(super) fn ty(&self, index: usize) -> &'a Type {
        self.bound.arguments[index]
            .ty
            .as_ref()
            .unwrap_or(&Type::String)
    }

    /// Returns the string argument at `index`, or an empty string if it is NULL or absent.
    pub(super) fn text(&self, index: usize) -> &'a str {
        self.value(index).as_str().unwrap_or_default()
    }

    /// Returns a BYTES argument, or the UTF-8 of a STRING argument.
    pub(super) fn bytes(&self, index: usize) -> &'a [u8] {
        self.value(index)
            .as_bytes()
            .map_or(self.text(index).as_bytes(), |bytes| bytes)
    }

    /// Returns the SQL function's argument at `index` as an `i64`. A `DATE` gives days; a `TIME`, a
    /// `TIMESTAMP` or a time unit gives milliseconds.
    pub(super) fn integer(&self, index: usize) -> i64 {
        match *self.value(index) {
            Value::Date(number) | Value::Time(number) => number.into(),
            Value::Timestamp(number) => number,
            ref other => other.as_i64().unwrap_or_default(),
        }
    }

    /// Returns the time zone of the argument at `index`: the session's zone for a `timestamptz`,
    /// and UTC for any other type.
    pub(super) fn zone(&self, index: usize) -> &SessionZone {
        if self.ty(index).is(Label::Zoned) {
            &self.context.zone
        } else {
            SessionZone::UTC
        }
    }

    /// Returns the timestamp argument at `index` as local time: epoch milliseconds shifted by its
    /// time zone's offset. A `timestamptz` uses the session's zone, and any other type UTC.
    pub(super) fn clock(&self, index: usize) -> i64 {
        self.zone(index).clock(self.integer(index))
    }

    /// Returns an argument in PostgreSQL's text format.
    pub(super) fn postgres_text(&self, index: usize) -> String {
        postgres::text_in(self.value(index), self.ty(index), &self.context.zone)
    }

    /// Returns the integer argument at `index`, or `default` if there is no integer there.
    pub(super) fn integer_or(&self, index: usize, default: i64) -> i64 {
        self.value(index).as_i64().unwrap_or(default)
    }

    /// Returns the numeric argument at `index` as a double, or 0 if it is NULL or absent.
    pub(super) fn double(&self, index: usize) -> f64 {
        values::to_double(self.value(index)).unwrap_or_default()
    }

    /// Returns the elements of the argument at `index`, or none if it is not an array.
    pub(super) fn array(&self, index: usize) -> &'a [Value] {
        if let Value::Array(elements) = self.value(index) {
            elements
        } else {
            &[]
        }
    }

    /// Returns the entries of the argument at `index`, or none if it is not a map.
    pub(super) fn map(&self, index: usize) -> &'a [(Value, Value)] {
        if let Value::Map(entries) = self.value(index) {
            entries
        } else {
            &[]
        }
    }

    /// Calls the lambda argument at `index` with `parameters`.
    pub(super) fn apply(&mut self, index: usize, parameters: &[&Value]) -> ValueResult {
        let variables = [self.frame.variables, parameters].concat();
        let frame = Frame {
            row: self.frame.row,
            variables: &variables,
        };
        let value = self.bound.arguments[index].evaluate(&frame, self.context)?;
        self.context.keep(value)
    }

    /// Parses a string argument with `make`, and caches the result until the string changes.
    pub(super) fn parse_cached<T: Any + Send + Sync, E: std::error::Error>(
        &self,
        index: usize,
        make: impl FnOnce(&str) -> Result<T, E>,
    ) -> Result<Arc<T>, EvaluationError> {
        self.parse_text_cached(index, self.text(index), make)
    }

    /// Parses `text` with `make`, reusing the previous row's result if the text is unchanged. Each
    /// argument has one cache slot, which `index` selects. `text` may combine several arguments,
    /// such as a regular expression and its flags.
    pub(super) fn parse_text_cached<T: Any + Send + Sync, E: std::error::Error>(
        &self,
        index: usize,
        text: &str,
        make: impl FnOnce(&str) -> Result<T, E>,
    ) -> Result<Arc<T>, EvaluationError> {
        let mut latest = self.bound.prepared[index]
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let known = latest.as_ref().filter(|(known, _)| known == text);
        if let Some(made) = known.and_then(|(_, made)| Arc::clone(made).downcast().ok()) {
            return Ok(made);
        }
        let made = Arc::new(make(text)?);
        *latest = Some((text.to_owned(), made.clone()));
        Ok(made)
    }
}
