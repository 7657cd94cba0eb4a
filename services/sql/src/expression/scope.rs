//! The columns that an expression can name.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicIsize, AtomicUsize};
use std::sync::{Arc, Mutex};

use super::{Compiler, Context, Expression, Parameters, Subquery};
use crate::error::state;
use crate::syntax::{Expr, ExprKind, Name, quoted};
use crate::values::SessionZone;
use crate::{Error, Result, Type};

/// A column of the rows that an expression reads.
#[derive(Clone, Debug, PartialEq)]
pub struct Column {
    /// The name or alias of its relation.
    pub source: Option<String>,
    /// The column's name.
    pub name: String,
    /// The column's type.
    pub ty: Type,
    /// Whether `*` leaves the column out, as it does `ROWTIME`.
    pub hidden: bool,
    /// The qualified expression whose value it holds. Such a column is not found by its name.
    pub computed: Option<Expr>,
}

impl Column {
    /// Creates an ordinary column, neither hidden nor computed. `source` is the stream, table or
    /// alias that qualifies its name.
    pub fn new(source: Option<&str>, name: impl Into<String>, ty: Type) -> Column {
        Column {
            source: source.map(str::to_owned),
            name: name.into(),
            ty,
            hidden: false,
            computed: None,
        }
    }

    /// Excludes the column from `*`.
    pub fn hidden(self) -> Column {
        Column {
            hidden: true,
            ..self
        }
    }

    /// Marks the column as holding the result of `expr`, which then need not be evaluated again,
    /// and hides it from `*`. The column names in `expr` must be qualified.
    pub(crate) fn computed(self, expr: Expr) -> Column {
        Column {
            computed: Some(expr),
            hidden: true,
            ..self
        }
    }
}

/// The kind of query that an expression is compiled for. All kinds compute by standard SQL's rules.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rules {
    /// Whether values and states have to fit stores and topics, as in a push or persistent query.
    pub(crate) is_running: bool,
    /// Whether the result is a view's, so that an expression must always give a row the same value.
    pub(crate) is_maintained: bool,
    /// Whether aggregates take rows back, as those over a table do.
    pub(crate) retracts: bool,
    /// Whether the states of aggregates are merged, as those of sessions are.
    pub(crate) merges: bool,
    /// Whether the stored states are sketches of distinct values, and sums that round.
    pub(crate) has_inexact_states: bool,
    /// `ksql.functions.collect_list.limit`
    pub(crate) collect_list_limit: Option<usize>,
    /// `ksql.functions.collect_set.limit`
    pub(crate) collect_set_limit: Option<usize>,
    /// PostgreSQL's functions, casts and numbers, on top of the standard rules.
    pub(crate) is_postgres: bool,
}

/// The columns, in row order, against which expressions are compiled.
#[derive(Clone, Debug, Default)]
pub struct Scope {
    /// The rules of its expressions.
    pub rules: Rules,
    columns: Vec<Column>,
    /// The implied time types, by column index: see `times.rs`.
    times: BTreeMap<usize, Type>,
    /// In a grouped scope, the scope of the input rows, in which the computed columns were
    /// qualified.
    input: Option<Arc<Scope>>,
    /// The planned subqueries of the whole statement.
    pub(crate) subqueries: Arc<Mutex<Vec<Arc<dyn Subquery>>>>,
    /// The number of places where the statement reads a whole object, and not just one of its
    /// fields.
    pub(crate) whole_objects: Arc<AtomicIsize>,
    /// The number of places where the statement divides integers, and so drops a remainder.
    pub(crate) integer_divisions: Arc<AtomicUsize>,
    /// The types of `$1` and so on. Set only while they are being inferred.
    pub(crate) parameters: Option<Arc<Parameters>>,
    pub(crate) zone: SessionZone,
}

impl Scope {
    /// Creates a scope without columns for a push or persistent query.
    pub(crate) fn running() -> Scope {
        let mut scope = Scope::default();
        scope.rules.is_running = true;
        scope
    }

    /// Returns a scope without columns for another part of the same statement.
    pub(crate) fn without_columns(&self) -> Scope {
        Scope {
            columns: Vec::new(),
            times: BTreeMap::new(),
            ..self.clone()
        }
    }

    /// Creates the scope for expressions over the result of a `GROUP BY`; `input` is the scope of
    /// the rows being grouped. The new scope starts without columns.
    pub(crate) fn for_groups(input: &Scope) -> Scope {
        Scope {
            rules: input.rules,
            columns: Vec::new(),
            input: Some(Arc::new(input.clone())),
            times: BTreeMap::new(),
            subqueries: input.subqueries.clone(),
            whole_objects: input.whole_objects.clone(),
            integer_divisions: input.integer_divisions.clone(),
            parameters: input.parameters.clone(),
            zone: input.zone.clone(),
        }
    }

    /// Creates an evaluation context with this scope's dialect and time zone.
    pub(crate) fn context(&self, now_ms: i64, seed: u64) -> Context {
        Context {
            is_postgres: self.rules.is_postgres,
            zone: self.zone.clone(),
            ..Context::new(now_ms, seed)
        }
    }

    /// Makes a column available to the expressions in this scope. If its values represent dates or
    /// timestamps, as a string column's may, `times` gives that date or timestamp type.
    pub(crate) fn push_with_times(&mut self, column: Column, times: Option<&Type>) {
        let position = self.push(column);
        self.times
            .extend(times.map(|times| (position, times.clone())));
    }

    /// Returns the date or timestamp type that the values of the column at `position` are known to
    /// represent, if any. For example, it is `TIMESTAMP` for a string column that holds timestamps.
    pub(crate) fn times(&self, position: usize) -> Option<&Type> {
        self.times.get(&position)
    }

    /// Adds a column, and gives its position.
    pub fn push(&mut self, column: Column) -> usize {
        self.columns.push(column);
        self.columns.len() - 1
    }

    /// Returns all columns, in row order.
    pub fn columns(&self) -> &[Column] {
        &self.columns
    }

    /// Resolves the column reference `source.name` or `name` to its index in the scope. Fails if it
    /// is unknown or ambiguous. If several columns match, one without a table qualifier wins.
    pub fn resolve(&self, source: Option<&Name>, name: &Name) -> Result<usize> {
        let named = || {
            self.columns
                .iter()
                .enumerate()
                .filter(|(_, column)| column.computed.is_none())
        };
        let source = source.map(|source| self.source(source)).transpose()?;
        let candidates =
            || named().filter(|(_, column)| source.is_none() || column.source.as_deref() == source);
        let found = self.match_by_name(&name.text, candidates(), |(_, column)| &column.name);
        let unsourced = found
            .iter()
            .find(|(_, column)| column.source.is_none() && column.name == name.text);

        match (unsourced, found.as_slice()) {
            (Some((index, _)), _) | (_, [(index, _)]) => Ok(*index),
            (_, []) => {
                let known = candidates().map(|(_, column)| column.name.as_str());
                Err(Error::unknown("column", &name.text, known)
                    .with_state(state::UNDEFINED_COLUMN)
                    .at(name.span))
            }
            (_, all) => {
                let spelt = all
                    .iter()
                    .map(|(_, column)| Expr::column(column.source.as_deref(), &column.name));
                let spelt: Vec<String> = spelt.map(|expr| expr.to_string()).collect();
                Err(Error::invalid(format!(
                    "The column {name} is ambiguous. Write {}.",
                    spelt.join(" or ")
                ))
                .with_state(state::AMBIGUOUS_COLUMN)
                .at(name.span))
            }
        }
    }

    /// Resolves a column's qualifier, such as `t` in `t.id`, to the name of a relation in this
    /// scope. Fails if there is no such relation.
    pub fn source(&self, name: &Name) -> Result<&str> {
        let sources = || {
            self.columns
                .iter()
                .filter_map(|column| column.source.as_deref())
        };
        let found = self
            .match_by_name(&name.text, sources(), |source| source)
            .first()
            .copied();
        found
            .ok_or_else(|| {
                if self
                    .columns
                    .iter()
                    .any(|column| column.name == name.text && column.ty.fields().is_some())
                {
                    return Error::invalid(format!(
                        "The fields of a STRUCT are reached by an arrow: {name}->FIELD."
                    ));
                }
                Error::unknown("source", &name.text, sources()).with_state(state::UNDEFINED_TABLE)
            })
            .map_err(|error| error.at(name.span))
    }

    /// Returns the items named exactly `name`. If there are none, returns those that match
    /// ignoring case.
    pub(crate) fn match_by_name<T>(
        &self,
        name: &str,
        items: impl Iterator<Item = T> + Clone,
        name_of: impl Fn(&T) -> &str,
    ) -> Vec<T> {
        let exact: Vec<T> = items.clone().filter(|item| name_of(item) == name).collect();
        if !exact.is_empty() {
            return exact;
        }
        let folded = name.to_uppercase();
        items
            .filter(|item| name_of(item).to_uppercase() == folded)
            .collect()
    }

    /// Returns `expr` with each column qualified by its source, so that two spellings compare
    /// equal.
    pub(crate) fn qualify(&self, expr: &Expr) -> Result<Expr> {
        let mut qualified = expr.clone();
        let mut pending = vec![&mut qualified];
        while let Some(expr) = pending.pop() {
            if let ExprKind::Column { source, name } = &mut expr.kind {
                let column = self.find(source.as_ref(), name)?;
                let span = source.as_ref().map_or(name.span, |source| source.span);
                *source = column.source.clone().map(|text| Name { text, span });
                name.text.clone_from(&column.name);
            } else {
                pending.extend(expr.operands_mut().into_iter().rev());
            }
        }
        Ok(qualified)
    }

    /// Resolves the column `name`, optionally qualified by `source`. A scope after `GROUP BY` falls
    /// back to the columns of the ungrouped rows.
    fn find(&self, source: Option<&Name>, name: &Name) -> Result<&Column> {
        match (self.resolve(source, name), &self.input) {
            (Ok(index), _) => Ok(&self.columns[index]),
            (Err(_), Some(input)) => input.find(source, name),
            (Err(error), None) => Err(error),
        }
    }

    /// Returns the index of a qualified column. In a grouped scope, fails unless it is in
    /// `GROUP BY`.
    pub(super) fn position(&self, source: Option<&Name>, name: &Name) -> Result<usize> {
        self.resolve(source, name)
            .map_err(|error| match self.input {
                Some(_) => Error::invalid(format!(
                    "The column {} is neither in GROUP BY nor inside an aggregate function.",
                    quoted(&name.text)
                ))
                .with_state(state::GROUPING),
                None => error,
            })
    }

    /// Resolves the names of an expression and checks its types.
    pub(crate) fn compile(&self, expr: &Expr) -> Result<Expression> {
        Compiler::compile_with(self, expr, Compiler::node)
    }

    /// Compiles an expression whose value is converted as by `CAST`.
    pub(crate) fn compile_as(&self, expr: &Expr, ty: &Type) -> Result<Expression> {
        Compiler::compile_with(self, expr, |compiler, expr| {
            compiler.node(expr)?.converted(ty)
        })
    }

    /// Compiles `other` as the right side of a comparison with `subject`.
    pub(crate) fn compile_right_operand(&self, subject: &Expr, other: &Expr) -> Result<Expression> {
        let left = Compiler::new(self).node(&self.qualify(subject)?)?;
        Compiler::compile_with(self, other, |compiler, other| {
            compiler.right_operand(subject, &left, other)
        })
    }

    /// Compiles the condition of a clause such as `WHERE`.
    pub(crate) fn compile_condition(&self, expr: &Expr, clause: &str) -> Result<Expression> {
        Compiler::compile_with(self, expr, |compiler, expr| {
            compiler.condition(expr, clause)
        })
    }
}
