//! The expressions of bounded queries: subqueries, the values of enclosing queries, `TRY_CAST`.

use std::fmt::Debug;
use std::panic::RefUnwindSafe;
use std::sync::PoisonError;

use super::{Compiler, Context, Node, Operation};
use crate::error::state;
use crate::syntax::{Expr, ExprKind};
use crate::{Error, Result, Type, Value};

/// A subquery in an expression, evaluated as a function of the values that it reads from its
/// enclosing queries.
pub(crate) trait Subquery: Debug + Send + Sync + RefUnwindSafe {
    /// Type-checks the subquery against `arguments`, the expressions that the enclosing query
    /// passes to it, and converts them in place where needed. Returns the subquery's result type.
    fn bind(&self, arguments: &mut Vec<Node>) -> Result<Type>;

    /// Returns the date or timestamp type that the subquery's values represent, whatever their
    /// declared type. For example, it is `TIMESTAMP` for strings that hold timestamps. Returns
    /// `None` if no such type is implied.
    fn times(&self) -> Option<&Type>;

    /// Runs the subquery and returns its result. `arguments` are the values that it takes from the
    /// enclosing queries.
    fn evaluate(&self, arguments: Vec<Value>, context: &mut Context) -> Result<Value>;
}

impl Compiler<'_> {
    /// Compiles a use of the scope's subquery number `id`.
    pub(super) fn subquery(&mut self, id: usize, arguments: &[Expr]) -> Result<Node> {
        let subquery = self
            .scope
            .subqueries
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .get(id)
            .cloned();
        let subquery = subquery.ok_or_else(misplaced_subquery_error)?;

        let mut arguments = self.nodes(arguments)?;
        let ty = subquery.bind(&mut arguments)?;
        Ok(Node::new(Operation::Subquery(subquery, arguments), ty))
    }

    /// Compiles `TRY_CAST`, which gives NULL where a cast fails.
    pub(super) fn try_cast(&mut self, value: &Expr, to: &Type) -> Result<Node> {
        let value = self.node(value)?;
        Ok(match self.cast_node(value, to)? {
            Node {
                operation: Operation::Cast(value),
                ty,
                times,
            } => Node {
                operation: Operation::TryCast(value),
                ty,
                times,
            },
            constant => constant,
        })
    }
}

/// Compiles the reading of an enclosing query's value from its `slot` in the context.
pub(super) fn outer_value(slot: usize, ty: &Type, times: Option<&Type>) -> Result<Node> {
    Ok(Node {
        times: times.cloned().map(Box::new),
        ..Node::new(Operation::Outer(slot), ty.clone())
    })
}

/// Fails for a form that the planner replaces wherever it is allowed.
pub(super) fn misplaced_extension_error(expr: &Expr) -> Result<Node> {
    Err(match expr.kind {
        ExprKind::Aggregate(_) => Error::invalid(
            "An aggregate may stand in the select list or in HAVING, and not inside another.",
        )
        .with_state(state::GROUPING),
        ExprKind::Over(..) => Error::invalid(
            "OVER may stand in the select list, QUALIFY or ORDER BY, and not inside another.",
        ),
        ExprKind::Row(_) => Error::not_built("A list of values anywhere but before =, <> or IN"),
        _ => misplaced_subquery_error(),
    })
}

fn misplaced_subquery_error() -> Error {
    Error::not_built("In this place, a subquery")
}
