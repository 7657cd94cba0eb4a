//! The parts of the expressions that only bounded queries have: subqueries and windows.

use super::{Expr, ExprKind, Name, Order};
use crate::functions;

/// The way in which an expression uses a subquery's rows, for example as a scalar, in `EXISTS` or
/// in `IN`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum SubqueryUsage {
    Scalar,
    Exists,
    Array,
    /// The minimum, the maximum and any NULL, which suffice to evaluate `ANY` and `ALL`.
    Extremes,
    In,
    /// An array of structs, for `LATERAL`.
    Rows,
}

/// An aggregate or window function call with its optional clauses: `call(… ORDER BY …) FILTER
/// (WHERE …)`.
#[derive(Clone, Debug, PartialEq)]
pub struct FilteredCall {
    pub name: Name,
    pub arguments: Vec<Expr>,
    pub distinct: bool,
    pub order: Vec<Order>,
    pub filter: Option<Expr>,
}

/// The window of an `OVER` clause: its partitioning, order and frame, and any named window that it
/// extends.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct WindowSpec {
    /// The named window that this one extends.
    pub base: Option<Name>,
    pub partition: Vec<Expr>,
    pub order: Vec<Order>,
    pub frame: Option<(Unit, [FrameBound; 2])>,
}

/// The unit in which a window frame's offsets are counted.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Unit {
    Rows,
    Range,
    Groups,
}

/// The start or the end of a window frame.
#[derive(Clone, Debug, PartialEq)]
pub enum FrameBound {
    Unbounded,
    Current,
    /// `n FOLLOWING` if the flag is true, else `n PRECEDING`.
    Offset(Expr, bool),
}

impl Expr {
    /// Tells whether this is a form that only bounded queries have, such as a subquery.
    pub(crate) fn is_extension(&self) -> bool {
        matches!(
            self.kind,
            ExprKind::Row(_)
                | ExprKind::TryCast { .. }
                | ExprKind::Quantified { .. }
                | ExprKind::Aggregate(_)
                | ExprKind::Over(..)
                | ExprKind::Subquery { .. }
                | ExprKind::Planned { .. }
                | ExprKind::Outer { .. }
        )
    }

    /// Tells whether this is a call of an aggregate function without `OVER`.
    pub(crate) fn is_aggregate_call(&self) -> bool {
        match &self.kind {
            ExprKind::Aggregate(_) => true,
            ExprKind::Call { name, .. } => functions::is_aggregate(&name.text),
            _ => false,
        }
    }

    /// Tells whether this is a call of a table function, such as `EXPLODE`.
    pub(crate) fn is_table_call(&self) -> bool {
        self.as_call()
            .is_some_and(|(name, _)| functions::is_table_function(name))
    }

    /// Tells whether this is a call with `OVER`.
    pub(crate) fn is_window_call(&self) -> bool {
        matches!(self.kind, ExprKind::Over(..))
    }

    /// Checks whether this is a reference to a value of an enclosing query.
    pub(crate) fn is_outer(&self) -> bool {
        matches!(self.kind, ExprKind::Outer { .. })
    }

    pub(crate) fn is_correlated_subquery(&self) -> bool {
        matches!(&self.kind, ExprKind::Planned { arguments, .. } if !arguments.is_empty())
    }

    /// Tells whether the expression's value depends only on the current row. It must contain no
    /// subquery, no value from an enclosing query and nothing random.
    pub(crate) fn is_self_contained(&self) -> bool {
        let reads_other_rows =
            |node: &Expr| matches!(node.kind, ExprKind::Planned { .. } | ExprKind::Outer { .. });
        !self.is_random() && !self.walk().any(reads_other_rows)
    }

    /// Tells whether the expression has the same value for all rows.
    pub(crate) fn is_constant(&self) -> bool {
        let depends_on_rows = |expr: &Expr| {
            matches!(expr.kind, ExprKind::Column { .. })
                || expr.is_extension()
                || expr.is_aggregate_call()
        };
        !self.is_random() && !self.walk().any(depends_on_rows)
    }
}

impl FilteredCall {
    /// Returns the call without its `ORDER BY` and `FILTER`.
    pub(crate) fn into_plain_call(self) -> Expr {
        let Self {
            name,
            arguments,
            distinct,
            ..
        } = self;
        Expr {
            span: name.span,
            kind: ExprKind::Call {
                name,
                arguments,
                distinct,
            },
        }
    }

    /// Iterates over the call's sort keys, its filter and its arguments.
    pub(super) fn operands(&self) -> impl Iterator<Item = &Expr> {
        let keys = self.order.iter().map(|key| &key.expr);
        keys.chain(&self.filter).chain(&self.arguments)
    }

    pub(super) fn operands_mut(&mut self) -> impl Iterator<Item = &mut Expr> {
        let keys = self.order.iter_mut().map(|key| &mut key.expr);
        keys.chain(&mut self.filter).chain(&mut self.arguments)
    }
}

impl WindowSpec {
    /// Iterates over the window's partition keys, its sort keys and the offsets of its frame.
    pub(crate) fn operands(&self) -> impl Iterator<Item = &Expr> {
        let keys = self.order.iter().map(|key| &key.expr);
        let bounds = self.frame.iter().flat_map(|(_, bounds)| bounds);
        let offsets = bounds.filter_map(|bound| match bound {
            FrameBound::Offset(offset, _) => Some(offset),
            FrameBound::Unbounded | FrameBound::Current => None,
        });
        self.partition.iter().chain(keys).chain(offsets)
    }

    pub(crate) fn operands_mut(&mut self) -> impl Iterator<Item = &mut Expr> {
        let keys = self.order.iter_mut().map(|key| &mut key.expr);
        let bounds = self.frame.iter_mut().flat_map(|(_, bounds)| bounds);
        let offsets = bounds.filter_map(|bound| match bound {
            FrameBound::Offset(offset, _) => Some(offset),
            FrameBound::Unbounded | FrameBound::Current => None,
        });
        self.partition.iter_mut().chain(keys).chain(offsets)
    }
}
