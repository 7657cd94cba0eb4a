//! The types of a statement's parameters, as the type checker finds them.

use std::sync::Arc;

use super::{Body, Executor, Host};
use crate::Type;
use crate::bounded::Options;
use crate::catalog::WINDOW_BOUNDS;
use crate::expression::{Parameters, Scope};
use crate::syntax::{Expr, Query, Select, Statement, Values};

/// The most planning attempts. A failed one is retried with one more parameter typed as text.
const PLANS_MAX: usize = 8;

impl<H: Host> Executor<'_, H> {
    /// Infers the types of the `$n` parameters that the client has not declared, leaving `None`
    /// where nothing requires a type. An invalid statement is refused when it runs, not here.
    pub async fn parameter_types(
        &self,
        statement: &Body,
        declared: Vec<Option<Type>>,
    ) -> Vec<Option<Type>> {
        let parameters = Parameters::new(declared);
        match statement {
            Body::Select(select) | Body::Explain(select) => {
                self.infer_query_parameters(select.clone(), &parameters)
                    .await;
            }
            Body::Other(Statement::Query(query)) => {
                self.infer_query_parameters(as_bounded(query), &parameters)
                    .await;
            }
            Body::Other(Statement::InsertValues(values)) => {
                self.infer_insert_parameters(values, &parameters);
            }
            Body::Other(_) => {}
        }
        parameters.types()
    }

    /// Plans the query only to infer the types of its parameters, and ignores errors.
    async fn infer_query_parameters(&self, select: Select, parameters: &Arc<Parameters>) {
        let select = Select {
            parameters: Some(Arc::clone(parameters)),
            ..select
        };
        let Ok(query) = self.bounded(&select).await else {
            return;
        };

        let registry = self.host.environment().registry;
        let options = Options {
            memory_bytes_max: 0,
            now_ms: 0,
            seed: 0,
        };
        self.host.compute(|| {
            for _ in 0..PLANS_MAX {
                let inputs = query
                    .relations
                    .iter()
                    .map(|relation| relation.input(registry.clone()))
                    .collect();
                if query.plan(inputs, options).is_ok() || !parameters.assume_text() {
                    break;
                }
            }
        });
    }

    /// Infers the types of the parameters in `INSERT INTO … VALUES` from the target's columns.
    fn infer_insert_parameters(&self, values: &Values, parameters: &Arc<Parameters>) {
        let Some(target) = self.host.catalog().source(&values.target.text) else {
            return;
        };
        let mut scope = Scope::default();
        scope.parameters = Some(Arc::clone(parameters));

        for (position, value) in values.values.iter().enumerate() {
            let column = match values.columns.get(position) {
                Some(name) => target
                    .fields()
                    .into_iter()
                    .find(|(own, _)| *own == name.text),
                None => target.fields().into_iter().nth(position),
            };
            column.inspect(|(_, ty)| drop(scope.compile_as(value, ty)));
        }
    }
}

/// Rewrites a push query as an ordinary one-off `SELECT`, so that its parameters' types can be
/// inferred. Streaming clauses such as `EMIT` and `WINDOW` are removed.
fn as_bounded(query: &Query) -> Select {
    let mut query = Query {
        emit: None,
        window: None,
        partition_by: Vec::new(),
        ..query.clone()
    };
    query.joins.iter_mut().for_each(|join| join.within = None);

    let mut pending: Vec<_> = query.expressions_mut().collect();
    while let Some(expr) = pending.pop() {
        if WINDOW_BOUNDS.iter().any(|name| expr.is_named(name)) {
            *expr = Expr::number(0).cast(Type::BigInt);
        } else {
            pending.extend(expr.operands_mut());
        }
    }
    Select::from(&query)
}
