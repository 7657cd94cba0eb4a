//! The tables whose columns a query of the system tables can show.
//!
//! The columns of a topic cost a sample of its records. So each condition of the query is first
//! tried on the names of the tables alone.

use super::Bounded;
use super::system::{self, Table};
use crate::bounded::{Input, Options, Plan};
use crate::syntax::select::{Block, Clauses, Origin};
use crate::syntax::{Comparison, Expr, ExprKind, JoinKind, Query, Relation, SelectItem};
use crate::values::postgres::table_id;
use crate::{Type, Value};

const CONDITIONS_MAX: usize = 24;
const OPTIONS: Options = Options {
    memory_bytes_max: 16 << 20,
    now_ms: 0,
    seed: 0,
};
/// The references to a table from the system tables that are always empty.
const EMPTY_REFERENCES: [&str; 4] = ["conrelid", "confrelid", "indrelid", "prrelid"];

/// Narrows `tables` to those that can match a query of a system view such as `pg_attribute`. This
/// saves work, since listing a topic's columns means sampling its records. The view must be the
/// next unresolved relation of `query`.
pub(super) fn needed_tables<'a, 't>(
    query: &Bounded,
    tables: &'a [Table<'t>],
) -> Vec<&'a Table<'t>> {
    let mut needed = Vec::from_iter(tables);
    for block in &query.select.blocks {
        let Block::Select(block, clauses) = block else {
            continue;
        };
        let is_own = |origin: &Origin| matches!(origin, Origin::Input(input) if *input == query.relations.len());
        let Some(own) = clauses.from.iter().position(|item| is_own(&item.origin)) else {
            continue;
        };

        if block
            .joins
            .iter()
            .any(|join| matches!(join.kind, JoinKind::Right | JoinKind::Full))
            || clauses.from.iter().any(|item| !item.columns.is_empty())
        {
            break;
        }

        let is_inner = |at: usize| at == 0 || block.joins[at - 1].kind == JoinKind::Inner;
        let ons = block
            .joins
            .iter()
            .zip(1..)
            .filter(|(_, at)| is_inner(*at) || *at == own)
            .map(|(join, _)| &join.on);
        let conditions: Vec<_> = block
            .filter
            .iter()
            .chain(ons)
            .flat_map(Expr::conjuncts)
            .take(CONDITIONS_MAX)
            .collect();

        let relations = Vec::from_iter(block.relations());
        let partners = Vec::from_iter(
            conditions
                .iter()
                .filter_map(|condition| equated_with_attrelid(condition, relations[own])),
        );

        for (at, relation) in relations.into_iter().enumerate() {
            let (Origin::Input(_), Ok(Some(view))) = (
                &clauses.from[at].origin,
                system::find(relation, query.select.dialect()),
            ) else {
                continue;
            };
            let names = match view.name {
                _ if view.is_empty() && is_inner(at)
                    || partners.iter().any(|partner| {
                        EMPTY_REFERENCES.iter().any(|name| partner.is_named(name))
                    }) =>
                {
                    return Vec::new();
                }
                "columns" if at == own => ["", "table_name", "table_schema"],
                "pg_attribute" if at == own => ["attrelid", "", ""],
                "pg_class"
                    if partners
                        .iter()
                        .any(|partner| is_column(partner, relation, "oid")) =>
                {
                    ["oid", "relname", ""]
                }
                _ => continue,
            };

            for condition in &conditions {
                // A condition that holds for NULL could also match a left join's unmatched rows.
                if let Some(holds) = evaluate_on_tables(query, relation, condition, names, &needed)
                    .filter(|holds| !holds[0] || is_inner(at) && is_inner(own))
                {
                    needed = needed
                        .into_iter()
                        .zip(&holds[1..])
                        .filter_map(|(table, holds)| holds.then_some(table))
                        .collect();
                }
            }
        }
    }
    needed
}

/// Returns `x` if `condition` is `relation.attrelid = x`, in either order, and otherwise `None`.
/// `attrelid` is the column of PostgreSQL's `pg_attribute` that identifies a table.
fn equated_with_attrelid<'a>(condition: &'a Expr, relation: &Relation) -> Option<&'a Expr> {
    let ExprKind::Compare {
        operator: Comparison::Equal,
        left,
        right,
    } = &condition.kind
    else {
        return None;
    };

    [(left, right), (right, left)]
        .into_iter()
        .find(|(own, _)| is_column(own, relation, "attrelid"))
        .map(|(_, other)| &**other)
}

/// Tells whether `expr` refers to the column `name`, either unqualified or qualified by `relation`.
fn is_column(expr: &Expr, relation: &Relation, name: &str) -> bool {
    let ExprKind::Column { source, .. } = &expr.kind else {
        return false;
    };
    expr.is_named(name)
        && source
            .as_ref()
            .is_none_or(|qualifier| qualifier == relation.qualifier())
}

/// Finds which of `tables` satisfy `condition`, a filter on a system view that describes tables.
/// Element 0 of the result is for an all-NULL row, as an outer join produces, and one element per
/// table follows. `names` are the view's columns for a table's id, name and schema. Returns `None`
/// if those columns alone cannot decide the condition.
fn evaluate_on_tables(
    query: &Bounded,
    relation: &Relation,
    condition: &Expr,
    names: [&str; 3],
    tables: &[&Table<'_>],
) -> Option<Vec<bool>> {
    if condition.is_random()
        || !names
            .iter()
            .any(|name| condition.walk().any(|node| node.is_named(name)))
    {
        return None;
    }

    let mut select = query.select.clone();
    let input = query.select.inputs.len();
    let trial = Query {
        from: Some(relation.clone()),
        select: vec![SelectItem::Single {
            expr: condition.clone(),
            alias: None,
        }],
        ..Query::star(condition.span)
    };

    select.blocks.push(Block::Select(
        trial.into(),
        Clauses {
            from: vec![Origin::Input(input).into()],
            ..Clauses::default()
        },
    ));
    select.inputs.push(relation.clone());

    let mut inputs = vec![Input::rows(Vec::new()); input];
    inputs.push(Input::rows(
        names
            .map(String::from)
            .into_iter()
            .zip([Type::BigInt, Type::String, Type::String])
            .collect(),
    ));

    let mut plan = Plan::of(&select, inputs, OPTIONS)
        .ok()
        .filter(|plan| plan.scans().len() == 1)?;
    plan.set_session(query.facts.clone());
    let rows = tables.iter().map(|table| {
        vec![
            table_id(&table.name).into(),
            table.name.as_str().into(),
            "public".into(),
        ]
    });
    let holds = |row| {
        Some(plan.push_row(row).and_then(|()| plan.next_row()).ok()??[0].as_bool() == Some(true))
    };
    [vec![Value::Null; 3]]
        .into_iter()
        .chain(rows)
        .map(holds)
        .collect()
}
