//! From a query to its plan: the order of the scans, the place of each condition, and the columns
//! that are read.

mod selection;

use std::ops::Range;

use self::selection::Selection;
use super::groups::Groups;
use super::input::Reader;
use super::join::Join;
use super::memory::Memory;
use super::{Input, Options, Plan, Report, Rest, Run, Scan};
use crate::expression::{Context, Expression, Scope, widen};
use crate::syntax::{self, Comparison, Expr, ExprKind, JoinKind, Query};
use crate::{Error, Result, Value};

/// An input, as the query names it.
struct Relation {
    input: Input,
    qualifier: String,
    /// Its own columns, and their place among those of all relations.
    scope: Scope,
    columns: Range<usize>,
    /// An outer join may fill its columns with NULL, so `WHERE` cannot be applied before that.
    is_optional: bool,
    /// The parts of `WHERE` that name no other relation.
    conditions: Vec<Expr>,
}

pub(super) fn plan(query: &Query, inputs: Vec<Input>, options: Options) -> Result<Plan> {
    check(query, inputs.len())?;
    let (mut relations, scope) = relations(query, inputs)?;
    let Selection { columns, filter, explosion, grouping, output, mut used } =
        Selection::new(query, &scope, &relations)?;

    let mut filters = Vec::new();
    for condition in filter.iter().flat_map(Expr::conjuncts) {
        let compiled = scope.compile_condition(condition, "WHERE")?;
        used.extend(compiled.columns());
        let has_all =
            |relation: &&mut Relation| !relation.is_optional && reads_only(&compiled, &relation.columns);
        // A condition without columns may be random, and is then to be drawn for each joined row.
        match relations.iter_mut().find(has_all).filter(|_| !compiled.columns().is_empty()) {
            Some(relation) => relation.conditions.push(scope.qualify(condition)?),
            None => filters.push(compiled),
        }
    }

    // The rows of the larger of the first two relations flow through the joins.
    let is_swapped = matches!(&relations[..], [a, b, ..] if a.input.records.zip(b.input.records).is_some_and(|(a, b)| a < b));
    let mut joins = Vec::new();
    let mut order: Vec<usize> = (1..relations.len()).chain((!relations.is_empty()).then_some(0)).collect();
    for (index, clause) in query.joins.iter().enumerate() {
        let join = join(clause, &relations[..index + 2], is_swapped && index == 0)?;
        used.extend(
            [&join.held_keys, &join.probing_keys, &join.conditions]
                .into_iter()
                .flatten()
                .flat_map(Expression::columns),
        );
        joins.push(join);
    }
    if is_swapped {
        order.swap(0, relations.len() - 1);
    }
    joins.iter_mut().for_each(|join| join.used = used.range(join.columns.clone()).copied().collect());

    let (mut scans, mut readers) = (Vec::new(), Vec::new());
    for index in order {
        let Relation { input, scope, columns, conditions, .. } = &relations[index];
        let filters = conditions.iter().map(|condition| scope.compile(condition)).collect::<Result<_>>()?;
        let used: Vec<bool> = columns.clone().map(|column| used.contains(&column)).collect();
        scans.push(Scan::new(index, input.as_source(), scope, conditions, options.now_ms));
        let mut reader = Reader::new(input.clone(), &used, filters, columns.start)?;
        reader.may_mix = only_lists(query);
        readers.push(reader);
    }
    let run = Run {
        context: Context::new(options.now_ms, options.seed),
        memory: Memory::new(options.memory_bytes_max),
        is_cancelled: std::sync::Arc::default(),
    };
    let rest = Rest { filters, explosion, groups: grouping.map(Groups::new), output, run };
    let joined = vec![Value::Null; scope.columns().len()];
    Ok(Plan {
        columns,
        scans,
        readers,
        joins,
        scanning: 0,
        joined,
        rest,
        has_ended: false,
        report: Report::default(),
    })
}

fn only_lists(query: &Query) -> bool {
    let is_computed = |item: &syntax::SelectItem| match item {
        syntax::SelectItem::Single { expr, .. } => {
            !matches!(expr.kind, ExprKind::Column { .. } | ExprKind::Field { .. })
        }
        _ => false,
    };
    query.order_by.is_empty() && !query.select.iter().any(is_computed)
}

fn check(query: &Query, inputs: usize) -> Result<()> {
    if let Some(window) = query.window {
        let message = "WINDOW needs EMIT CHANGES. Without it, group by a time such as ROWTIME / 60000.";
        return Err(Error::invalid(message).at(window.span));
    }
    if let Some(within) = query.joins.iter().find_map(|join| join.within) {
        let message = "WITHIN needs EMIT CHANGES. Without it, compare the two ROWTIMEs in ON.";
        return Err(Error::invalid(message).at(within.span));
    }
    if let Some(key) = query.partition_by.first() {
        return Err(Error::invalid("PARTITION BY needs a query that writes a topic.").at(key.span));
    }
    match query.emit.is_none() && inputs == query.relations().count() {
        true => Ok(()),
        false => Err(Error::invalid("A bounded query has no EMIT, and one input for each relation.")),
    }
}

fn scope_of<'a>(relations: impl IntoIterator<Item = &'a Relation>) -> Scope {
    let mut scope = Scope::default();
    scope.rules.is_standard = true;
    for column in relations.into_iter().flat_map(|relation| relation.input.columns(&relation.qualifier)) {
        scope.push(column);
    }
    scope
}

/// With the scope of their joined row.
fn relations(query: &Query, inputs: Vec<Input>) -> Result<(Vec<Relation>, Scope)> {
    let mut relations: Vec<Relation> = Vec::new();
    for (index, (named, input)) in query.relations().zip(inputs).enumerate() {
        let qualifier = named.qualifier();
        if relations.iter().any(|earlier| earlier.qualifier == qualifier.text) {
            return Err(Error::invalid(format!("The query has {qualifier} twice. Give each an alias."))
                .at(qualifier.span));
        }
        let is_optional = query.joins.iter().enumerate().any(|(position, join)| match join.kind {
            JoinKind::Inner => false,
            JoinKind::Left => index == position + 1,
            JoinKind::Right => index <= position,
            JoinKind::Full => index <= position + 1,
        });
        let start = relations.last().map_or(0, |earlier| earlier.columns.end);
        let (qualifier, scope, conditions) = (qualifier.text.clone(), Scope::default(), Vec::new());
        let mut relation = Relation {
            input: input.for_query(query),
            qualifier,
            scope,
            columns: start..start,
            is_optional,
            conditions,
        };
        relation.scope = scope_of([&relation]);
        relation.columns.end += relation.scope.columns().len();
        relations.push(relation);
    }
    let scope = scope_of(&relations);
    Ok((relations, scope))
}

fn reads_only(expression: &Expression, columns: &Range<usize>) -> bool {
    expression.columns().iter().all(|column| columns.contains(column))
}

/// Joins the last of the relations to the others. It is the one that is held, unless `is_swapped`.
fn join(clause: &syntax::Join, relations: &[Relation], is_swapped: bool) -> Result<Join> {
    let scope = scope_of(relations);
    let right = relations[relations.len() - 1].columns.clone();
    let mut sides = [(0..right.start, JoinKind::Left), (right, JoinKind::Right)];
    if is_swapped {
        sides.reverse();
    }
    let [keeps_probing, keeps_held] =
        sides.each_ref().map(|(_, kind)| [*kind, JoinKind::Full].contains(&clause.kind));
    let [(probing, _), (held, _)] = sides;
    let mut join = Join { columns: held, keeps_held, keeps_probing, ..Join::default() };
    for condition in clause.on.conjuncts() {
        let compiled = scope.compile_condition(condition, "ON")?;
        match &equality(condition, &scope)? {
            Some([a, b] | [b, a]) if reads_only(a, &probing) && reads_only(b, &join.columns) => {
                join.probing_keys.push(a.clone());
                join.held_keys.push(b.clone());
            }
            _ => join.conditions.push(compiled),
        }
    }
    Ok(join)
}

/// The two sides of `a = b` in one type, if both read columns.
fn equality(condition: &Expr, scope: &Scope) -> Result<Option<[Expression; 2]>> {
    let ExprKind::Compare { operator: Comparison::Equal, left, right } = &condition.kind else {
        return Ok(None);
    };
    let sides = [scope.compile(left)?, scope.compile(right)?];
    match sides[0].ty().zip(sides[1].ty()).and_then(|(left, right)| widen(left, right)) {
        Some(ty) if sides.iter().all(|side| !side.columns().is_empty()) => {
            Ok(Some([scope.compile_as(left, &ty)?, scope.compile_as(right, &ty)?]))
        }
        _ => Ok(None),
    }
}
