//! `GROUP BY`, `WINDOW` and `HAVING`.

use super::joins::Joins;
use super::relations::Relations;
use super::{Plan, comma_separated};
use crate::catalog::{Source, SourceWindow, WINDOW_BOUNDS};
use crate::expression::{Column, Expression, Scope};
use crate::format::Format;
use crate::select::Grouping;
use crate::syntax::{Emit, Expr, ExprKind, Query, SourceKind, Window, WindowKind};
use crate::{Error, ErrorKind, Result, Type};

/// The most hopping windows that one record is added to.
const WINDOWS_PER_RECORD_MAX: i64 = 100_000;

/// The plan of a streaming query's `GROUP BY`: its keys, aggregates, window and `HAVING` condition.
#[derive(Clone)]
pub(crate) struct Aggregation {
    /// The keys and aggregates. Their scope ends with the window's bounds, if there is a window.
    pub(crate) grouping: Grouping,
    /// Rows have the key of their group already.
    pub(crate) is_keyed: bool,
    /// Whether the rows whose key is NULL all reach one task, and so can be a group.
    pub(crate) groups_nulls: bool,
    /// For the first columns of a row, whether they are needed after its group is known.
    pub kept: Vec<bool>,
    pub window: Option<Window>,
    /// Whether the query has `EMIT FINAL`.
    pub(crate) is_final: bool,
    pub(crate) having: Option<Expression>,
}

/// The `GROUP BY`, `HAVING`, `WINDOW` and `EMIT FINAL` clauses of an aggregation, with their
/// columns qualified by source.
pub(super) struct Clauses {
    pub group_by: Vec<Expr>,
    pub(crate) having: Option<Expr>,
    window: Option<Window>,
    is_final: bool,
}

impl Clauses {
    /// Collects and validates a query's `GROUP BY`, `HAVING`, `WINDOW` and `EMIT FINAL` clauses.
    /// Returns `None` if the query does not aggregate.
    pub(super) fn new(
        query: &Query,
        relations: &Relations,
        selected: &[(String, Expr)],
        is_persistent: bool,
    ) -> Result<Option<Self>> {
        let clauses = Self {
            group_by: relations.resolve_keys(&query.group_by, "GROUP BY")?,
            having: query
                .having
                .as_ref()
                .map(|having| relations.qualify(having))
                .transpose()?,
            window: query.window,
            is_final: query.emit == Some(Emit::Final),
        };
        let refuse = |message: &str, span| Err(Error::invalid(message).at(span));

        match (clauses.calls(selected).next(), clauses.group_by.first()) {
            (Some(call), None) if is_persistent => {
                return refuse(
                    "A table needs a key, so its aggregates need GROUP BY.",
                    call.span,
                );
            }
            (None, Some(key)) => {
                return refuse(
                    "GROUP BY needs an aggregate function in SELECT or HAVING.",
                    key.span,
                );
            }
            (None, None) => {
                return match (query.window, &query.having) {
                    (Some(window), _) => refuse("WINDOW needs GROUP BY.", window.span),
                    (None, Some(having)) => {
                        refuse("HAVING needs GROUP BY. Use WHERE.", having.span)
                    }
                    (None, None) => Ok(None),
                };
            }
            (Some(_), _) => {}
        }

        if let Some(window) = query.window {
            check_window(window)?;
            let early = query
                .filter
                .iter()
                .chain(&query.group_by)
                .chain(&query.having)
                .chain(clauses.calls(selected));

            if let Some(bound) = early
                .flat_map(Expr::walk)
                .find(|expr| window_bound_index(expr).is_some())
            {
                return refuse(
                    "The bounds of a window stand only in SELECT, outside of aggregate functions.",
                    bound.span,
                );
            }
        }
        Ok(Some(clauses))
    }

    /// Returns the expressions that are evaluated for each group: the selected values and `HAVING`.
    fn outputs<'a>(&'a self, values: &'a [(String, Expr)]) -> impl Iterator<Item = &'a Expr> {
        values.iter().map(|(_, expr)| expr).chain(&self.having)
    }

    /// Returns the aggregate calls in the selected values and `HAVING`.
    fn calls<'a>(&'a self, values: &'a [(String, Expr)]) -> impl Iterator<Item = &'a Expr> {
        self.outputs(values)
            .flat_map(Expr::walk)
            .filter(|expr| expr.is_aggregate_call())
    }

    /// Returns the expressions whose input columns an aggregation may write to a state store or an
    /// internal topic: its aggregate calls and `GROUP BY` expressions. `values` holds the query's
    /// named output expressions.
    pub(super) fn stored_expressions<'a>(
        &'a self,
        values: &'a [(String, Expr)],
    ) -> impl Iterator<Item = &'a Expr> {
        self.calls(values).chain(&self.group_by)
    }

    /// Compiles `GROUP BY`, `HAVING`, the window and the aggregate calls in the select list
    /// `values` into the plan of an aggregation.
    pub(super) fn compile(
        &self,
        plan: &Plan,
        joins: &Joins,
        values: &[(String, Expr)],
        scope: &Scope,
    ) -> Result<Aggregation> {
        let is_table = plan.kind == SourceKind::Table;
        let mut input = scope.clone();
        input.rules.retracts = is_table;
        input.rules.merges = self
            .window
            .is_some_and(|window| matches!(window.kind, WindowKind::Session { .. }));
        input.rules.has_inexact_states = !plan
            .creation
            .is_some_and(|creation| creation.has_exact_states);
        let mut grouping = Grouping::new(&input, &self.group_by, self.outputs(values))?;
        if is_table {
            self.check_table(&grouping)?;
        }

        let having = self
            .having
            .as_ref()
            .map(|condition| grouping.scope.compile_condition(condition, "HAVING"))
            .transpose()?;
        for name in self.window.iter().flat_map(|_| WINDOW_BOUNDS) {
            grouping.scope.push(Column::new(None, name, Type::BigInt));
        }

        // A table's old row has to find its old group.
        let keys = if is_table { &self.group_by[..] } else { &[] };
        let needed = self.calls(values).chain(keys);
        let mut kept = Vec::new();
        for expr in needed.flat_map(Expr::walk) {
            if let ExprKind::Column { source, name } = &expr.kind {
                let index = scope.resolve(source.as_ref(), name)?;
                kept.resize(kept.len().max(index + 1), false);
                kept[index] = true;
            }
        }

        // The other side of an outer join may be null where the key is not.
        let is_inner = plan
            .joins
            .iter()
            .all(|join| join.kind == crate::syntax::JoinKind::Inner);
        let is_keyed =
            !is_table && is_inner && plan.window.is_none() && joins.is_keyed_by(&self.group_by);
        Ok(Aggregation {
            grouping,
            is_keyed,
            groups_nulls: true,
            kept,
            window: self.window,
            is_final: self.is_final,
            having,
        })
    }

    /// Rejects the aggregation of a table if it has a window, or an aggregate that cannot retract a
    /// row.
    fn check_table(&self, grouping: &Grouping) -> Result<()> {
        if let Some(window) = self.window {
            return Err(Error::invalid(
                "WINDOW needs a stream: the rows of a table are no events.",
            )
            .at(window.span));
        }

        match grouping
            .aggregates
            .iter()
            .find(|aggregate| !aggregate.can_undo())
        {
            Some(aggregate) => Err(Error::invalid(format!(
                "{} cannot be applied to a table, since it cannot take back a row that changes.",
                aggregate.name()
            ))),
            None => Ok(()),
        }
    }

    /// Formats the aggregation as one line of the query plan: the aggregate calls, the grouping
    /// keys and any window.
    pub(super) fn describe(&self, values: &[(String, Expr)]) -> String {
        let window = self.window.map(|window| match window.kind {
            WindowKind::Tumbling { size_ms } => format!(" IN TUMBLING WINDOWS OF {size_ms} MS"),
            WindowKind::Hopping {
                size_ms,
                advance_ms,
            } => {
                format!(" IN WINDOWS OF {size_ms} MS EVERY {advance_ms} MS")
            }
            WindowKind::Session { gap_ms } => format!(" IN SESSIONS WITH GAPS OF {gap_ms} MS"),
        });
        let calls = comma_separated(self.calls(values));
        let keys = comma_separated(&self.group_by);
        format!(
            "AGGREGATE {calls} BY ({keys}){}{}",
            window.unwrap_or_default(),
            if self.is_final { " FINAL" } else { "" }
        )
    }
}

impl Aggregation {
    /// Tells whether an aggregate takes each distinct value once, for which they are stored.
    pub(crate) fn has_distinct_inputs(&self) -> bool {
        let mut aggregates = self.grouping.aggregates.iter();
        aggregates.any(|aggregate| aggregate.is_distinct)
    }

    /// Returns the window type of the result's keys, or `None` if it is not windowed.
    pub(super) fn source_window(&self) -> Option<SourceWindow> {
        self.window.map(|window| match window.kind {
            WindowKind::Tumbling { size_ms } => SourceWindow::Tumbling { size_ms },
            WindowKind::Hopping { size_ms, .. } => SourceWindow::Hopping { size_ms },
            WindowKind::Session { .. } => SourceWindow::Session,
        })
    }

    /// Refuses an aggregate whose state is an array, map or struct if the source's value format is
    /// `DELIMITED`. This matches ksqlDB, which stores aggregate states in that format.
    pub(super) fn check_format(&self, source: &Source) -> Result<()> {
        if source.value_format.format != Format::Delimited {
            return Ok(());
        }

        let mut aggregates = self.grouping.aggregates.iter();
        match aggregates.find(|aggregate| {
            matches!(
                aggregate.state_type(),
                Type::Array(_) | Type::Map(..) | Type::Struct(_)
            )
        }) {
            Some(aggregate) => Err(Error::invalid(format!(
                "{} cannot be kept over a source of the value format DELIMITED. Copy it to a stream of JSON.",
                aggregate.name()
            ))),
            None => Ok(()),
        }
    }
}

/// Returns which element of a window's `[start, end]` pair `expr` refers to: 0 for the column
/// `WINDOWSTART`, 1 for `WINDOWEND`, and otherwise `None`.
pub(super) fn window_bound_index(expr: &Expr) -> Option<usize> {
    let ExprKind::Column { name, .. } = &expr.kind else {
        return None;
    };
    WINDOW_BOUNDS.iter().position(|bound| *bound == name.text)
}

/// Checks that a window lasts at least 1 ms and advances by at most its size. Also fails if a
/// record would fall in more than `WINDOWS_PER_RECORD_MAX` windows.
fn check_window(window: Window) -> Result<()> {
    let (size_ms, advance_ms) = match window.kind {
        WindowKind::Tumbling { size_ms } | WindowKind::Session { gap_ms: size_ms } => {
            (size_ms, size_ms)
        }
        WindowKind::Hopping {
            size_ms,
            advance_ms,
        } => (size_ms, advance_ms),
    };
    let error = if !(1..=size_ms).contains(&advance_ms) {
        Error::invalid("A window lasts at least 1 millisecond, and advances by at most its size.")
    } else if size_ms / advance_ms > WINDOWS_PER_RECORD_MAX {
        let message = format!(
            "A record would be in more than {WINDOWS_PER_RECORD_MAX} windows (WINDOWS_PER_RECORD_MAX)."
        );
        Error::new(ErrorKind::Limit, message)
    } else {
        return Ok(());
    };
    Err(error.at(window.span))
}
