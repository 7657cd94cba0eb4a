//! Resolves the names in an expression, and plans its subqueries.

use std::rc::Rc;
use std::sync::{Arc, PoisonError};

use ottla_base::tree::IntoTree as _;

use super::{PlannedBlock, Planner};
use crate::bounded::operator::Limit;
use crate::bounded::subquery::Subquery;
use crate::expression::Scope;
use crate::syntax::{Expr, ExprKind, Name, SubqueryUsage, WindowSpec};
use crate::{ErrorKind, Result, Type, select};

/// The functions that standard SQL writes without parentheses. A column of that name shadows them.
#[rustfmt::skip]
const BARE_FUNCTIONS: [&str; 8] = [
    "CURRENT_CATALOG", "CURRENT_DATE", "CURRENT_SCHEMA", "CURRENT_TIMESTAMP", "CURRENT_USER", "LOCALTIMESTAMP",
    "SESSION_USER", "USER",
];

/// The column names and aliases that a `FROM` clause makes visible to expressions.
#[derive(Clone)]
pub(super) struct Namespace {
    pub scope: Scope,
    /// The columns of `USING`, each of which stands for those of two relations.
    pub(crate) merged: Vec<(String, Expr)>,
    /// The functions in `FROM` whose alias also names their value.
    pub elements: Vec<(String, Expr)>,
    /// The alias of the only relation, which in PostgreSQL also names its whole row.
    pub row: Option<(String, Expr)>,
}

/// A query that encloses the subquery being planned.
pub(super) struct EnclosingQuery {
    space: Rc<Namespace>,
    /// The values that the subquery reads from this enclosing query, with their slots.
    read: Vec<(usize, Expr)>,
}

impl Namespace {
    /// Creates a namespace that resolves names to the columns of `scope`.
    pub(super) fn new(scope: &Scope) -> Self {
        Self {
            scope: scope.clone(),
            merged: Vec::new(),
            elements: Vec::new(),
            row: None,
        }
    }

    /// Resolves the column reference `source.name` or `name` to a fully qualified expression. If
    /// `source` names a struct column instead of a table, the result reads that struct's field
    /// `name`.
    pub(super) fn find(&self, source: Option<&Name>, name: &Name) -> Result<Expr> {
        match source {
            None if let Some((_, merged)) = self
                .scope
                .match_by_name(&name.text, self.merged.iter(), |column| &column.0)
                .last() =>
            {
                Ok(merged.clone())
            }
            Some(source)
                if self.scope.source(source).is_err()
                    && let Ok(base) = self.find(None, source) =>
            {
                Ok(Expr::new(ExprKind::Field {
                    base: Box::new(base),
                    name: name.clone(),
                }))
            }
            _ => self
                .scope
                .qualify(&Expr::new(ExprKind::Column {
                    source: source.cloned(),
                    name: name.clone(),
                }))
                .or_else(|error| {
                    let element = self.elements.iter().rfind(|(alias, _)| {
                        source.is_none_or(|qualifier| qualifier.text == *alias)
                    });
                    match element.map(|(_, element)| element.clone()) {
                        // PostgreSQL's name for the elements of a JSON array.
                        Some(element)
                            if name.text == "value"
                                && self
                                    .scope
                                    .compile(&element)?
                                    .ty()
                                    .is_some_and(Type::is_primitive) =>
                        {
                            Ok(element)
                        }
                        Some(base) if source.is_some() => Ok(Expr::new(ExprKind::Field {
                            base: Box::new(base),
                            name: name.clone(),
                        })),
                        _ => Err(error),
                    }
                }),
        }
    }
}

impl Planner<'_> {
    /// Returns copies of the expressions with their names resolved and their subqueries planned.
    pub(super) fn bind_all<'e>(
        &mut self,
        exprs: impl IntoIterator<Item = &'e Expr>,
        space: &Rc<Namespace>,
        aliases: &[(String, Expr)],
    ) -> Result<Vec<Expr>> {
        exprs
            .into_iter()
            .map(|expr| self.bind(expr, space, aliases))
            .collect()
    }

    /// Returns a copy of the expression with its names resolved and its subqueries planned.
    pub(super) fn bind(
        &mut self,
        expr: &Expr,
        space: &Rc<Namespace>,
        aliases: &[(String, Expr)],
    ) -> Result<Expr> {
        let mut bound = expr.clone();
        let mut pending = vec![&mut bound];
        while let Some(expr) = pending.pop() {
            if let ExprKind::Column { source, name } = &expr.kind {
                expr.kind = self.resolve(source.as_ref(), name, space, aliases)?.kind;
                self.count_copy(expr)?;
            } else if let &ExprKind::Subquery {
                usage,
                block,
                ref sought,
            } = &expr.kind
            {
                let sought = self.bind_all(sought, space, aliases)?;
                let (planned, outer) = self.plan_subquery(space, block)?;
                expr.kind = self.register_subquery(usage, planned, outer, sought).kind;
            } else {
                if self.is_postgres() {
                    as_table_function(expr);
                }
                pending.extend(expr.operands_mut().into_iter().rev());
            }
        }
        bound.check_depth().map(|()| bound)
    }

    /// Returns a copy of a named window with its names resolved and its subqueries planned.
    pub(super) fn bind_window(
        &mut self,
        window: &WindowSpec,
        space: &Rc<Namespace>,
    ) -> Result<WindowSpec> {
        let mut bound = window.clone();
        for expr in bound.operands_mut() {
            *expr = self.bind(expr, space, &[])?;
        }
        Ok(bound)
    }

    /// Adds the size of `expr`, which the planner is duplicating, to the statement's count of
    /// copied expression nodes. Fails if that count exceeds its limit.
    pub(super) fn count_copy(&mut self, expr: &Expr) -> Result<()> {
        self.copied_nodes += expr.walk().count() - 1;
        select::check_copies(self.copied_nodes, expr)
    }

    /// Resolves a name as a column of this query, else of an enclosing query, else as a select
    /// alias.
    fn resolve(
        &mut self,
        source: Option<&Name>,
        name: &Name,
        space: &Namespace,
        aliases: &[(String, Expr)],
    ) -> Result<Expr> {
        let look = |space: &Namespace| match space.find(source, name) {
            Err(error)
                if error.kind() == ErrorKind::Unknown
                    && source.is_none_or(|qualifier| space.scope.source(qualifier).is_err()) =>
            {
                None
            }
            found => Some(found),
        };
        let own = look(space);

        if own.is_none()
            && let Some((found, outer)) = self
                .enclosing
                .iter_mut()
                .rev()
                .find_map(|outer| Some((look(&outer.space)?, outer)))
        {
            let found = found?;
            let slot = outer
                .read
                .iter()
                .find(|(_, known)| *known == found)
                .map_or(self.slots.len(), |(slot, _)| *slot);
            if slot == self.slots.len() {
                let value = outer.space.scope.compile(&found)?;
                self.slots
                    .extend(value.ty().map(|ty| (ty.clone(), value.times().cloned())));
                outer.read.push((slot, found));
            }
            self.read_slots.push(slot);
            return Ok(self.outer_reference(slot));
        }

        let function = name.text.to_uppercase();
        match (own, source) {
            (Some(Ok(found)), _) => Ok(found),
            (_, None)
                if let Some((_, expr)) = space
                    .scope
                    .match_by_name(&name.text, aliases.iter(), |alias| &alias.0)
                    .first() =>
            {
                Ok(expr.clone())
            }
            (None, None)
                if BARE_FUNCTIONS.contains(&&*function)
                    && (function != "USER" || self.is_postgres()) =>
            {
                Ok(Expr::call(&function, Vec::new()))
            }
            (None, None)
                if let Some((_, row)) = space.row.as_ref().filter(|row| row.0 == name.text) =>
            {
                Ok(row.clone())
            }
            _ => space.find(source, name),
        }
    }

    /// Builds the expression by which a correlated subquery reads a value of its enclosing query.
    /// `slot` is the index of that value.
    fn outer_reference(&self, slot: usize) -> Expr {
        let (ty, times) = self.slots[slot].clone();
        Expr::new(ExprKind::Outer { slot, ty, times })
    }

    /// Plans the subquery with index `block`. `space` holds the enclosing query's columns. Also
    /// returns the correlated references to outer queries, each as a parameter slot and the
    /// expression that fills the slot.
    pub(super) fn plan_subquery(
        &mut self,
        space: &Rc<Namespace>,
        block: usize,
    ) -> Result<(PlannedBlock, Vec<(usize, Expr)>)> {
        let start = self.read_slots.len();
        self.enclosing.push(EnclosingQuery {
            space: Rc::clone(space),
            read: Vec::new(),
        });

        let planned = self.plan_block(block)?;
        let mut outer = self
            .enclosing
            .pop()
            .map(|enclosing| enclosing.read)
            .unwrap_or_default();
        let further = self
            .read_slots
            .drain(start..)
            .filter(|slot| outer.iter().all(|(own, _)| own != slot))
            .into_set();
        outer.extend(
            further
                .iter()
                .map(|slot| (*slot, self.outer_reference(*slot))),
        );
        self.read_slots.extend(further);
        Ok((planned, outer))
    }

    /// Registers a planned subquery, and returns the expression that runs it. `outer` holds its
    /// correlated references to enclosing queries; without any, its rows are computed only once.
    /// `sought` holds the values compared with its rows, such as `x` in `x IN (SELECT …)`.
    pub(super) fn register_subquery(
        &mut self,
        usage: SubqueryUsage,
        mut planned: PlannedBlock,
        outer: Vec<(usize, Expr)>,
        sought: Vec<Expr>,
    ) -> Expr {
        let input = planned.flow.tree;
        let width = planned.types.len();
        planned.flow.tree = match usage {
            SubqueryUsage::Exists => Box::new(Limit {
                input,
                skipped: 0,
                left: 1,
                width,
            }),
            SubqueryUsage::Scalar => Box::new(Limit {
                input,
                skipped: 0,
                left: 2,
                width,
            }),
            SubqueryUsage::In | SubqueryUsage::Extremes if outer.is_empty() => {
                self.distinct(input, (0..width).collect())
            }
            _ => input,
        };

        if outer.is_empty() {
            self.materialize(&mut planned, "the rows of a subquery");
        }

        let (slots, arguments): (_, Vec<_>) = outer.into_iter().unzip();
        let mut subquery = Subquery::new(usage, planned, slots, &self.memory);
        if self.scope.rules.is_maintained {
            subquery.answer_slot = Some(self.slots.len());
            self.slots.push((Type::Boolean, None));
        }

        let subquery = Arc::new(subquery);
        self.subqueries.push(Arc::clone(&subquery));
        let mut all = self
            .scope
            .subqueries
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        all.push(subquery);
        Expr::new(ExprKind::Planned {
            id: all.len() - 1,
            arguments: [arguments, sought].concat(),
        })
    }
}

/// Rewrites a call of `GENERATE_SERIES` so that it yields one row for each value, as in PostgreSQL.
/// ksqlDB's function of that name returns an array.
pub(super) fn as_table_function(call: &mut Expr) {
    if let ExprKind::Call { name, .. } = &mut call.kind
        && name.text == "GENERATE_SERIES"
    {
        name.text = "SERIES".into();
    }
}
