//! The expressions of bounded queries: subqueries, the values of enclosing queries, `TRY_CAST`.

use std::fmt::Debug;
use std::panic::RefUnwindSafe;
use std::sync::PoisonError;

use super::{Compiler, Context, Expression, Node, Operation};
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

    /// In a view, returns the slot of [`Context::outer`] that has the subquery's result.
    fn answer_slot(&self) -> Option<usize>;
}

/// A use of a subquery in a view, which joins each row with its answer.
#[derive(Clone, Debug)]
pub(crate) struct SubqueryCall {
    /// The subquery's number in its statement.
    pub id: usize,
    pub slot: usize,
    pub arguments: Vec<Expression>,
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
        if let Some(slot) = subquery.answer_slot() {
            return self.answer(&*subquery, id, slot, arguments);
        }

        let mut arguments = self.nodes(arguments)?;
        let ty = subquery.bind(&mut arguments)?;
        Ok(Node::new(Operation::Subquery(subquery, arguments), ty))
    }

    /// Compiles a use of a subquery in a view, as the reading of its answer from `slot`.
    fn answer(
        &mut self,
        subquery: &dyn Subquery,
        id: usize,
        slot: usize,
        arguments: &[Expr],
    ) -> Result<Node> {
        if !self.variables.is_empty() {
            return Err(Error::not_built("In a view, a subquery inside a lambda"));
        }

        let mut nodes = Vec::new();
        let mut reads = Vec::new();
        for argument in arguments {
            let mut compiler = Compiler::new(self.scope);
            nodes.push(compiler.node(argument)?);
            reads.push(compiler.into_reads());
        }

        // The planner leaves out the columns that no expression reads.
        let columns = reads.iter().flat_map(|reads| &reads.columns);
        self.reads.columns.extend(columns);

        let ty = subquery.bind(&mut nodes)?;
        let compiled = nodes.into_iter().zip(reads).zip(arguments);
        let arguments = compiled.map(|((node, reads), expr)| Expression::new(node, reads, expr));
        self.reads.subqueries.push(SubqueryCall {
            id,
            slot,
            arguments: arguments.collect(),
        });
        let times = subquery
            .times()
            .filter(|times| times.has_leaf(Type::is_time));
        self.outer_value(slot, &ty, times)
    }

    /// Compiles the reading of an enclosing query's value from its `slot` in the context.
    pub(super) fn outer_value(
        &mut self,
        slot: usize,
        ty: &Type,
        times: Option<&Type>,
    ) -> Result<Node> {
        self.reads.slots.insert(slot);
        Ok(Node {
            times: times.cloned().map(Box::new),
            ..Node::new(Operation::Outer(slot), ty.clone())
        })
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
