//! Pushes a query's demands down into a subquery in its `FROM`, or a `WITH` query used once.
//!
//! A block is planned before the query that reads it. So the planner notes the demands of each
//! reader, and plans the statement again with them. Each such pass takes them one level deeper.

use std::collections::{BTreeMap, BTreeSet};

use ottla_base::tree::IntoTree as _;

use crate::Type;
use crate::expression::{Expression, Scope};
use crate::syntax::{Expr, ExprKind};

/// The columns and conditions pushed down to each block, by its index.
pub(super) type Demands = BTreeMap<usize, Demand>;

/// The columns that an outer query needs from a subquery, and the filters that it pushes down into
/// that subquery.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Demand {
    /// The columns that are read. `None` stands for all.
    pub columns: Option<BTreeSet<usize>>,
    /// The conditions to push down. The outer query still applies them, so a block may ignore any.
    pub conditions: Vec<Condition>,
}

/// A filter that can be pushed down to a scan, such as `price > 10`. It compares one column with
/// constants, and never raises an error.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Condition {
    pub column: usize,
    expr: Expr,
    /// The column's type and implied time type, which decide how a literal is interpreted.
    types: (Type, Option<Type>),
}

impl Demand {
    /// Describes what an outer query needs from a subquery: the `used` columns, and the `filters`
    /// that can be pushed down. `scope` holds the subquery's columns.
    pub(super) fn new(used: &[bool], filters: &[(Expr, Expression)], scope: &Scope) -> Self {
        let columns = (0..used.len()).filter(|column| used[*column]).into_set();
        let conditions = filters
            .iter()
            .filter_map(|(expr, compiled)| Condition::new(expr, compiled, scope));
        Self {
            columns: Some(columns),
            conditions: conditions.collect(),
        }
    }

    /// Returns whether the outer query uses the column at this index of a subquery's result.
    pub(super) fn needs_column(&self, column: usize) -> bool {
        self.columns
            .as_ref()
            .is_none_or(|columns| columns.contains(&column))
    }
}

impl Condition {
    /// Creates a filter that can be pushed down to a scan, such as `price > 10`. Returns `None`
    /// unless `expr` compares one column with constants and cannot raise an error.
    fn new(expr: &Expr, compiled: &Expression, scope: &Scope) -> Option<Self> {
        let (ExprKind::Compare { .. } | ExprKind::Between { .. } | ExprKind::In { .. }, &[column]) =
            (&expr.kind, compiled.columns())
        else {
            return None;
        };
        let ty = scope.columns()[column].ty.clone();

        // Converting a string column for the comparison could fail.
        let is_plain = |operand: &Expr| match operand.kind {
            ExprKind::Column { .. } | ExprKind::Literal(_) => true,
            _ => ty != Type::String && operand.is_constant(),
        };
        let is_plain = expr.operands().into_iter().all(is_plain);
        is_plain.then(|| Self {
            column,
            expr: expr.clone(),
            types: (ty, scope.times(column).cloned()),
        })
    }

    /// Rewrites the condition for pushdown into a subquery, replacing its column with `item`, the
    /// expression that defines the column. Given `SELECT a + b AS x`, `x > 1` becomes `a + b > 1`.
    pub(super) fn with_select_item(&self, item: &Expr) -> Expr {
        let mut expr = self.expr.clone();
        let columns = expr
            .operands_mut()
            .into_iter()
            .filter(|operand| matches!(operand.kind, ExprKind::Column { .. }));
        columns.for_each(|column| column.clone_from(item));
        expr
    }

    /// Checks whether `item` has the same type as the condition's column, so that it can replace
    /// that column without changing the condition's meaning.
    pub(super) fn has_same_type(&self, item: &Expression) -> bool {
        item.ty() == Some(&self.types.0) && item.times() == self.types.1.as_ref()
    }
}
