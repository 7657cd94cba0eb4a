//! The tree of a `SELECT`.

use super::{Expr, ExprKind, Name};
use crate::{Error, Result, Span};

/// The pseudocolumns of a record that a table's state stores do not keep.
pub(super) const RECORD_COLUMNS: [&str; 5] = [
    "ROWOFFSET",
    "ROWPARTITION",
    "ROWVAL",
    "ROWBYTES",
    "ROWHEADERS",
];

/// A `SELECT`. Only a bounded query may have `distinct`, `order_by`, `offset`, or no `from`.
#[derive(Clone, Debug, PartialEq)]
pub struct Query {
    pub distinct: bool,
    pub select: Vec<SelectItem>,
    pub from: Option<Relation>,
    pub joins: Vec<Join>,
    pub window: Option<Window>,
    /// `WHERE`
    pub filter: Option<Expr>,
    pub group_by: Vec<Expr>,
    pub partition_by: Vec<Expr>,
    pub having: Option<Expr>,
    pub emit: Option<Emit>,
    pub order_by: Vec<Order>,
    /// An integer that is not negative, or a parameter. See [`Query::limit`].
    pub limit: Option<Expr>,
    pub offset: Option<Expr>,
    pub span: Span,
}

/// One item of a `SELECT` list: an expression with an optional alias, `*`, or all fields of a
/// struct (`base->*`).
#[derive(Clone, Debug, PartialEq)]
pub enum SelectItem {
    Single {
        expr: Expr,
        alias: Option<Name>,
    },
    /// `*` or `source.*`
    All {
        source: Option<Name>,
        span: Span,
    },
    /// `base->*`
    Fields(Expr),
}

/// A stream, a table or a topic in `FROM` or `JOIN`.
#[derive(Clone, Debug, PartialEq)]
pub struct Relation {
    /// The schema, as in `information_schema.tables`, for PostgreSQL's clients.
    pub schema: Option<Name>,
    pub name: Name,
    pub alias: Option<Name>,
}

impl Relation {
    /// Returns the name that qualifies the relation's columns: its alias, or else its own name.
    pub(crate) fn qualifier(&self) -> &Name {
        self.alias.as_ref().unwrap_or(&self.name)
    }
}

/// A parsed `JOIN` clause: its kind, the joined relation, any `WITHIN` window and the `ON`
/// condition.
#[derive(Clone, Debug, PartialEq)]
pub struct Join {
    pub kind: JoinKind,
    pub relation: Relation,
    pub within: Option<Within>,
    pub on: Expr,
    pub span: Span,
}

/// The type of a SQL join: inner, left, right or full outer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JoinKind {
    Inner,
    Left,
    Right,
    Full,
}

/// The time bounds of a stream-stream join: `WITHIN (before, after) GRACE PERIOD …`. A single
/// duration sets both bounds.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Within {
    pub(crate) before_ms: i64,
    pub(crate) after_ms: i64,
    pub grace_ms: Option<i64>,
    pub span: Span,
}

/// The `WINDOW` clause of a streaming aggregation: the kind of window, its retention and its grace
/// period.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Window {
    pub kind: WindowKind,
    pub retention_ms: Option<i64>,
    pub grace_ms: Option<i64>,
    pub span: Span,
}

/// The kind of a streaming aggregation's time window, tumbling, hopping or session, with its
/// durations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WindowKind {
    Tumbling { size_ms: i64 },
    Hopping { size_ms: i64, advance_ms: i64 },
    Session { gap_ms: i64 },
}

/// A query's `EMIT` clause: every change, or only the final result of each window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Emit {
    Changes,
    Final,
}

/// A key of `ORDER BY`. Nulls come last unless `NULLS FIRST` is said.
#[derive(Clone, Debug, PartialEq)]
pub struct Order {
    pub expr: Expr,
    pub descending: bool,
    pub nulls_first: bool,
}

impl Query {
    /// Creates a `SELECT *` with no other clauses.
    pub(crate) fn star(span: Span) -> Self {
        Self {
            distinct: false,
            select: vec![SelectItem::All { source: None, span }],
            from: None,
            joins: Vec::new(),
            window: None,
            filter: None,
            group_by: Vec::new(),
            partition_by: Vec::new(),
            having: None,
            emit: None,
            order_by: Vec::new(),
            limit: None,
            offset: None,
            span,
        }
    }

    /// Tells whether the query refers to a column or field named `wanted`, ignoring case.
    pub fn names(&self, wanted: &str) -> bool {
        self.clone()
            .expressions_mut()
            .any(|expr| expr.walk().any(|node| node.is_named(wanted)))
    }

    /// Returns the relation of `FROM`, then those of the joins.
    pub fn relations(&self) -> impl Iterator<Item = &Relation> {
        self.from
            .iter()
            .chain(self.joins.iter().map(|join| &join.relation))
    }

    /// Returns the row count of `LIMIT`. Fails unless it is NULL or a non-negative integer.
    pub fn limit(&self) -> Result<Option<u64>> {
        count(self.limit.as_ref())
    }

    /// Returns the row count of `OFFSET`. Fails unless it is NULL or a non-negative integer.
    pub fn offset(&self) -> Result<Option<u64>> {
        count(self.offset.as_ref())
    }

    /// Returns the top-level expressions of all clauses.
    pub fn expressions_mut(&mut self) -> impl Iterator<Item = &mut Expr> {
        let select = self.select.iter_mut().filter_map(|item| match item {
            SelectItem::Single { expr, .. } | SelectItem::Fields(expr) => Some(expr),
            SelectItem::All { .. } => None,
        });
        select
            .chain(self.joins.iter_mut().map(|join| &mut join.on))
            .chain(&mut self.filter)
            .chain(&mut self.group_by)
            .chain(&mut self.partition_by)
            .chain(&mut self.having)
            .chain(self.order_by.iter_mut().map(|order| &mut order.expr))
            .chain(&mut self.limit)
            .chain(&mut self.offset)
    }

    /// Replaces the query's parameters with `values`: `$1` with the first, and so on. Each value is
    /// a literal, or a cast of one.
    pub fn bind(&mut self, values: &[Expr]) {
        let mut pending: Vec<&mut Expr> = self.expressions_mut().collect();
        while let Some(expr) = pending.pop() {
            match expr.kind {
                ExprKind::Parameter(number) => {
                    if let Some(value) = values.get(number.wrapping_sub(1)) {
                        expr.kind = value.kind.clone();
                    }
                }
                _ => pending.extend(expr.operands_mut()),
            }
        }
    }
}

/// Reads the constant row count of a `LIMIT` or `OFFSET`. Returns `None` if it is absent or `NULL`.
fn count(expr: Option<&Expr>) -> Result<Option<u64>> {
    let Some(expr) = expr else { return Ok(None) };
    let number = match &expr.kind {
        ExprKind::Literal(super::Literal::Null) => return Ok(None),
        ExprKind::Literal(super::Literal::Integer(number)) => u64::try_from(*number).ok(),
        ExprKind::Literal(super::Literal::String(text)) => text.parse().ok(),
        ExprKind::Cast { value, .. } => return count(Some(value)),
        _ => None,
    };
    let error = || Error::invalid("A count of rows is a whole number, 0 or more.").at(expr.span);
    number.map(Some).ok_or_else(error)
}
