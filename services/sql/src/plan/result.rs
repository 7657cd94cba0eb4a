//! The select list as the key and the value of a query's result.

use super::aggregation::window_bound_index;
use super::relations::Relations;
use super::{Plan, Target, comma_separated, type_of};
use crate::catalog::{Column, Role, Source};
use crate::expression::{Scope, widen};
use crate::syntax::{Expr, ExprKind, Literal, quoted};
use crate::{Error, Result, Type};

/// A query's select list, split into key columns and value columns.
pub(super) struct Selection {
    /// The selected columns that the key of a sink holds.
    keys: Vec<Column>,
    /// The selected columns that are not in the key. In a push query these are all columns.
    pub values: Vec<(String, Expr)>,
    repeated_keys: Vec<Option<usize>>,
}

impl Selection {
    /// Splits the select list `values` into the result's key columns and value columns. Each entry
    /// of `keys` lists equivalent ways to select one key column, such as either side of a join's
    /// equality. Only a persistent query gets key columns.
    pub(super) fn new(
        mut values: Vec<(String, Expr)>,
        keys: &[Vec<Expr>],
        relations: &Relations,
        is_persistent: bool,
    ) -> Result<Self> {
        if !is_persistent {
            let position = |(_, expr): &(String, Expr)| match window_bound_index(expr) {
                Some(bound) => Some(keys.len() + bound),
                None => keys.iter().position(|key| key.contains(expr)),
            };
            return Ok(Self {
                keys: Vec::new(),
                repeated_keys: values.iter().map(position).collect(),
                values,
            });
        }

        let mut columns = Vec::new();
        for candidates in keys {
            let Some(key) = candidates
                .iter()
                .find(|key| values.iter().any(|(_, expr)| expr == *key))
            else {
                let wanted = candidates
                    .iter()
                    .map(Expr::to_string)
                    .collect::<Vec<_>>()
                    .join(" or ");
                return Err(Error::invalid(format!(
                    "The key of the result is missing: SELECT has to have {wanted}."
                )));
            };

            let mut selected = values.extract_if(.., |(_, expr)| expr == key);
            let name = selected.next().map(|(name, _)| name).unwrap_or_default();
            if let Some((_, again)) = selected.next() {
                let message = format!(
                    "SELECT has the key {key} twice. For a copy in the value, use AS_VALUE({key})."
                );
                return Err(Error::invalid(message).at(again.span));
            }

            columns.push(Column::new(
                name,
                type_of(&relations.scope, key)?,
                Role::Key,
            ));
        }

        if values.is_empty() {
            return Err(Error::invalid(
                "SELECT has only the key. The result needs a column for its value too.",
            ));
        }

        Ok(Self {
            keys: columns,
            values,
            repeated_keys: Vec::new(),
        })
    }

    /// Compiles the `SELECT` list into the plan's result columns. If the query writes to an
    /// existing stream or table, numbers are widened to that target's decimal types. Fails if a
    /// column name is repeated.
    pub(super) fn finish(self, plan: &mut Plan, scope: &Scope, target: Target<'_>) -> Result<()> {
        plan.columns = self.keys;
        plan.repeated_keys = self.repeated_keys;
        for (index, (name, expr)) in self.values.into_iter().enumerate() {
            if plan.columns.iter().any(|column| column.name == name) {
                let message = format!(
                    "The result has two columns {}. Give one another name with AS.",
                    quoted(&name)
                );
                return Err(Error::invalid(message).at(expr.span));
            }

            let mut ty = type_of(scope, &expr)?;
            if let Target::Existing(sink) = target
                && let Some(column) = sink.values().nth(index)
                && widens_losslessly(&expr, &ty, &column.ty)
            {
                ty.clone_from(&column.ty);
                plan.values.push(scope.compile_as(&expr, &ty)?);
            } else {
                plan.values.push(scope.compile(&expr)?);
            }
            plan.columns.push(Column::new(name, ty, Role::Value));
        }

        plan.steps
            .push(format!("PROJECT {}", comma_separated(&plan.columns)));
        Ok(())
    }
}

/// Tells whether `to` is a decimal type that can hold `expr`, of type `from`, without losing
/// digits. Only decimals and integer literals qualify.
fn widens_losslessly(expr: &Expr, from: &Type, to: &Type) -> bool {
    let (digits, places) = match (&expr.kind, from) {
        (_, Type::Decimal { precision, scale }) => (precision - scale, *scale),
        (ExprKind::Literal(Literal::Integer(number)), _) => {
            (number.unsigned_abs().checked_ilog10().unwrap_or(0) + 1, 0)
        }
        _ => return false,
    };
    matches!(to, Type::Decimal { precision, scale } if places <= *scale && digits <= precision - scale)
}

/// Fails unless the query's columns and window match those of the existing sink. A decimal may have
/// the digit more that rounding adds; the query stops if a value needs it.
pub(crate) fn check_matches_sink(plan: &Plan, sink: &Source) -> Result<()> {
    let name = quoted(&sink.name);
    let wanted = || sink.keys().chain(sink.values());
    let fits = |(own, wanted): (&Column, &Column)| {
        let room = wanted.with_carry();
        let is_within = widen(&own.ty, &room.ty).is_some_and(|ty| ty == room.ty);
        own == wanted
            || (room != *wanted && is_within && (&own.name, &own.role) == (&room.name, &room.role))
    };
    let has_columns =
        plan.columns.len() == wanted().count() && plan.columns.iter().zip(wanted()).all(fits);
    let message = if !has_columns {
        format!(
            "The query gives ({}), but {name} has ({}).",
            comma_separated(&plan.columns),
            comma_separated(wanted())
        )
    } else if plan.window != sink.window {
        format!("The keys of the query and of {name} have different windows.")
    } else {
        return Ok(());
    };
    Err(Error::invalid(message))
}
