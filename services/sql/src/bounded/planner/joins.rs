//! Plans the join order, where each condition applies, and which columns are read.
//!
//! The largest relation is streamed, and the others are held in hash tables. A condition applies as
//! soon as its relations are joined, and an equality becomes a hash table's key.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use super::demands::Demand;
use super::from::{Relation, Relations, Source};
use super::ranges::overlapping_bounds;
use super::{Pipeline, Planner, columns_of, conditions, filtered};
use crate::bounded::Scan;
use crate::bounded::operator::join::{BuildSide, Join, Rule, Widen};
use crate::bounded::operator::{Read, Values};
use crate::bounded::reader::Reader;
use crate::expression::{Expression, Scope, standard_type};
use crate::format::ObjectColumns;
use crate::syntax::{Comparison, Expr, ExprKind, JoinKind, Query, SelectItem};
use crate::{Label, Result, Type};

/// The bit that stands for the enclosing queries in a bit set of relations.
const OUTER: u64 = 1 << 63;

/// One of the conditions that `AND` combines in a `WHERE` or `ON` clause, with the relations that
/// it reads.
struct Condition {
    expr: Expr,
    compiled: Expression,
    relations: u64,
    /// For an equality, the bit set of relations that each side reads.
    sides: Option<[u64; 2]>,
    /// Whether it must be evaluated after the joins, because it is random or costly.
    is_late: bool,
}

/// One step in the join order: a relation, with the conditions and hash keys that join it to those
/// before it.
#[derive(Default)]
struct Step {
    relation: usize,
    keeps_probing: bool,
    keeps_held: bool,
    /// The conditions on this relation alone. `on` applies to candidate pairs, `after` to the
    /// result.
    own: Vec<Condition>,
    on: Vec<Condition>,
    after: Vec<Condition>,
    held_keys: Vec<Expression>,
    probing_keys: Vec<Expression>,
}

impl Planner<'_> {
    /// Plans the joins and the `WHERE` filter. `used` lists the columns that are needed after the
    /// joins. A correlated subquery holds all its inputs in memory, since it is evaluated again for
    /// different outer rows.
    pub(super) fn plan_joins(
        &mut self,
        from: &Relations,
        filter: &[Expr],
        mut used: BTreeSet<usize>,
        is_correlated: bool,
    ) -> Result<Pipeline> {
        let scope = &from.space.scope;
        let one_row = || Box::new(Values([Vec::new()].into()));
        if from.relations.is_empty() {
            return Ok(Pipeline::new(filtered(
                one_row(),
                conditions(scope, filter, "WHERE")?,
            )));
        }

        let mut steps = join_steps(from, filter, is_correlated)?;
        let flows = !is_correlated && !from.relations[steps[0].relation].is_lateral();
        for step in steps
            .iter_mut()
            .skip(flows.into())
            .filter(|step| !from.relations[step.relation].is_lateral())
        {
            step.extract_hash_keys(scope, &from.relations[step.relation].scope)?;
        }

        for step in &steps {
            used.extend(columns_of(
                step.on
                    .iter()
                    .chain(&step.after)
                    .map(|condition| &condition.compiled)
                    .chain(&step.probing_keys),
            ));
            if let Source::Elements { array, .. } = &from.relations[step.relation].source {
                used.extend(array.columns());
            }
        }

        let width = scope.columns().len();
        let mut flow = Pipeline::new(Box::new(Widen {
            input: one_row(),
            start: 0,
            width,
        }));

        for (position, step) in steps.into_iter().enumerate() {
            let relation = &from.relations[step.relation];
            let [on, after] = [&step.on, &step.after].map(|all| {
                all.iter()
                    .map(|condition| condition.compiled.clone())
                    .collect()
            });
            let columns: Vec<_> = used.range(relation.columns.clone()).copied().collect();
            let kept: Vec<_> = columns
                .iter()
                .map(|column| column - relation.columns.start)
                .collect();
            let side = match &relation.source {
                Source::Elements { array, are_rows } => BuildSide::Elements {
                    array: array.clone(),
                    are_rows: *are_rows,
                },
                _ if position == 0 && flows => {
                    flow = self.plan_relation_scan(relation, &step, &kept)?;
                    if from.relations.len() > 1 {
                        flow.tree = Box::new(Widen {
                            input: flow.tree,
                            start: relation.columns.start,
                            width,
                        });
                    }
                    flow.tree = filtered(filtered(flow.tree, on), after);
                    continue;
                }
                _ => {
                    let rows = self.plan_relation_scan(relation, &step, &kept)?;
                    let holder = if is_correlated {
                        "the rows of a subquery"
                    } else {
                        "the right side of a join"
                    };
                    let on = step.on.iter().filter(|it| !it.is_late).map(|it| &it.expr);
                    let (held, probing) = overlapping_bounds(on, from, step.relation).unzip();
                    BuildSide::Held {
                        table: self.add_stage(rows, step.held_keys, held, kept, holder),
                        keys: step.probing_keys,
                        range: probing.map(Box::new),
                        columns,
                    }
                }
            };

            let rule = Rule {
                side,
                columns: relation.columns.clone(),
                conditions: on,
                keeps_probing: step.keeps_probing,
                keeps_held: step.keeps_held,
            };
            flow.tree = filtered(Join::tree(flow.tree, rule), after);
        }
        Ok(flow)
    }

    /// Plans the scan of one relation in a join. The conditions in the join `step` that involve
    /// only this relation are pushed down into the scan. `kept` lists the columns that later
    /// operators need.
    fn plan_relation_scan(
        &mut self,
        relation: &Relation,
        step: &Step,
        kept: &[usize],
    ) -> Result<Pipeline> {
        let exprs: Vec<_> = step
            .own
            .iter()
            .map(|condition| condition.expr.clone())
            .collect();
        let filters = conditions(&relation.scope, &exprs, "WHERE")?;
        let mut used = vec![false; relation.columns.len()];
        columns_of(filters.iter().chain(&step.held_keys))
            .chain(kept.iter().copied())
            .for_each(|column| used[column] = true);

        let pairs: Vec<_> = exprs.iter().cloned().zip(filters.iter().cloned()).collect();
        let (position, input) = match &relation.source {
            Source::Input(position, input) => (*position, &**input),
            Source::Block(Pipeline { tree, scans }, block) => {
                self.found_demands.extend(
                    block.map(|block| (block, Demand::new(&used, &pairs, &relation.scope))),
                );
                return Ok(Pipeline {
                    tree: filtered(tree.clone(), filters),
                    scans: scans.clone(),
                });
            }
            Source::Elements { .. } => unreachable!("a lateral relation has no rows of its own"),
        };
        let objects = if self.needs_json() {
            input.as_source()
        } else {
            None
        };

        let objects = objects
            .map(|source| ObjectColumns::new(source, input.columns(self.is_postgres()), &used));
        let account = self.memory.new_reservation("the rows of a table");
        let mut reader = Reader::new(input, &used, pairs, objects.unwrap_or_default(), account)?;
        let columns = relation
            .scope
            .columns()
            .iter()
            .zip(used)
            .filter(|(_, is_used)| *is_used);
        reader.columns = columns.map(|(column, _)| column.name.clone()).collect();
        reader.may_mix = self.select.queries().all(is_plain_projection);
        reader.watch_map_keys(relation.expanded.take());
        if self.scope.rules.is_maintained {
            reader.source = input.as_source().cloned();
        }
        self.readers[position] = reader;

        let scan = Scan::new(
            position,
            input.as_source(),
            &relation.scope,
            &exprs,
            self.now_ms,
        );
        Ok(Pipeline {
            tree: Box::new(Read(position)),
            scans: vec![scan],
        })
    }

    /// Tells whether the query uses a whole object from a topic as JSON, so that decoding must keep
    /// the object's JSON text. In ksqlDB's dialect an object is a struct, so only a query with a
    /// cast to `JSON` can need the text.
    fn needs_json(&self) -> bool {
        let is_cast =
            |expr: &Expr| matches!(&expr.kind, ExprKind::Cast { to, .. } if to.is(Label::Json));
        self.scope.whole_objects.load(Ordering::Relaxed) > 0
            && (self.is_postgres() || self.select.has(is_cast))
    }
}

/// Checks whether a query selects only plain columns and fields, and has no `ORDER BY`.
fn is_plain_projection(query: &Query) -> bool {
    let is_computed = |item: &SelectItem| matches!(item, SelectItem::Single { expr, .. } if !matches!(expr.kind, ExprKind::Column { .. } | ExprKind::Field { .. }));
    query.order_by.is_empty() && !query.select.iter().any(is_computed)
}

/// Chooses the join order, and assigns each `ON` and `WHERE` condition to the step that applies it.
fn join_steps(from: &Relations, filter: &[Expr], is_correlated: bool) -> Result<Vec<Step>> {
    let all = &from.relations;
    let mut steps = Vec::new();
    for (relation, item) in all.iter().enumerate() {
        let [keeps_probing, keeps_held] = [JoinKind::Left, JoinKind::Right]
            .map(|kind| [kind, JoinKind::Full].contains(&item.kind));
        steps.push(Step {
            relation,
            keeps_probing,
            keeps_held,
            on: split_conditions(from, &item.on, "ON")?,
            ..Step::default()
        });
    }

    // No outer join fills these relations with NULL, so `WHERE` can be applied as they are read.
    let mut filter = split_conditions(from, filter, "WHERE")?;
    for index in 0..steps.len() {
        if !steps[index].keeps_probing
            && !steps[index + 1..].iter().any(|later| later.keeps_held)
            && !all[index].is_lateral()
        {
            steps[index]
                .own
                .extend(filter.extract_if(.., |condition| condition.is_only_of(index)));
        }
    }

    if let [first, second, ..] = &mut steps[..]
        && !second.is_inner()
        && !is_correlated
        && all[0].rows < all[1].rows
        && !all[0].is_lateral()
    {
        (
            first.relation,
            second.relation,
            second.keeps_probing,
            second.keeps_held,
        ) = (1, 0, second.keeps_held, second.keeps_probing);
        std::mem::swap(&mut first.own, &mut second.own);
    }

    // No condition may move across a join that emits unmatched build rows (RIGHT or FULL).
    let mut placed = OUTER;
    let mut rest = steps.len();
    for run in steps.chunk_by_mut(|_, next| !next.keeps_held) {
        rest -= run.len();
        let mut pool: Vec<_> = run
            .iter_mut()
            .filter(|step| step.is_inner())
            .flat_map(|step| std::mem::take(&mut step.on))
            .collect();
        pool.extend(filter.extract_if(.., |_| rest == 0));

        for index in 0..run.len() {
            choose_next(&mut run[index..], all, &pool, placed);
            let step = &mut run[index];
            placed |= 1 << step.relation;
            let ready = pool.extract_if(.., |condition| {
                !condition.is_late && condition.relations & !placed == 0
            });
            if step.is_inner() {
                step.on.extend(ready);
            } else {
                step.after.extend(ready);
            }

            if !step.keeps_held && !all[step.relation].is_lateral() {
                step.own.extend(
                    step.on
                        .extract_if(.., |condition| condition.is_only_of(step.relation)),
                );
            }
        }
        run[run.len() - 1].after.extend(pool);
    }
    Ok(steps)
}

/// Chooses the next join: moves the largest leading inner join that has a key to the front.
///
/// A small relation is often joined on a non-unique column, which would multiply the rows.
fn choose_next(steps: &mut [Step], all: &[Relation], pool: &[Condition], placed: u64) {
    let movable = steps
        .iter()
        .take_while(|step| step.is_inner() && !all[step.relation].is_lateral())
        .count();
    let has_key = |relation: usize| {
        pool.iter().any(|condition| {
            condition.relations & !placed == 1 << relation
                && condition.build_side(relation).is_some()
        })
    };
    if let Some(best) = (0..movable)
        .rev()
        .max_by_key(|at| (has_key(steps[*at].relation), all[steps[*at].relation].rows))
    {
        steps[..=best].rotate_right(1);
    }
}

/// Splits `exprs` at each `AND` and compiles the parts, noting which relations of `from` each part
/// reads. `clause`, such as `WHERE`, is for error messages.
fn split_conditions(from: &Relations, exprs: &[Expr], clause: &str) -> Result<Vec<Condition>> {
    let condition = |expr: &Expr| {
        let compiled = from.space.scope.compile_condition(expr, clause)?;
        let sides = matches!(
            expr.kind,
            ExprKind::Compare {
                operator: Comparison::Equal,
                ..
            }
        )
        .then(|| [0, 1].map(|at| relations_of_operand(from, expr.operands()[at])));

        let is_late = expr.is_random() || expr.walk().any(Expr::is_correlated_subquery);
        Ok(Condition {
            relations: relations_of(from, expr, &compiled),
            expr: expr.clone(),
            compiled,
            sides,
            is_late,
        })
    };

    let conjuncts = exprs
        .iter()
        .flat_map(Expr::conjuncts)
        .filter(|expr| **expr != Expr::boolean(true));
    conjuncts
        .flat_map(|expr| shared_conjuncts(expr).into_iter().chain([expr]))
        .map(condition)
        .collect()
}

/// Returns the bit set of the relations that `expr` reads.
fn relations_of(from: &Relations, expr: &Expr, compiled: &Expression) -> u64 {
    let bit = |column: &usize| {
        let is_before = |relation: &Relation| relation.columns.end <= *column;
        1 << from.relations.partition_point(is_before)
    };
    let outer = if expr.walk().any(Expr::is_outer) {
        OUTER
    } else {
        0
    };
    compiled
        .columns()
        .iter()
        .map(bit)
        .fold(outer, |all, bit: u64| all | bit)
}

/// Returns the relations that one side of a comparison reads, or none if it has no type of its own.
pub(super) fn relations_of_operand(from: &Relations, operand: &Expr) -> u64 {
    let compiled = from.space.scope.compile(operand);
    compiled.map_or(0, |compiled| relations_of(from, operand, &compiled))
}

/// Returns the conjuncts common to all branches of an OR, which may serve as join keys.
fn shared_conjuncts(expr: &Expr) -> Vec<&Expr> {
    const CANDIDATES_MAX: usize = 32;
    let ExprKind::Or(branches) = &expr.kind else {
        return Vec::new();
    };
    let is_shared = |conjunct: &&Expr| {
        !conjunct.is_random()
            && branches
                .iter()
                .all(|branch| branch.conjuncts().contains(conjunct))
    };
    branches
        .iter()
        .take(1)
        .flat_map(Expr::conjuncts)
        .take(CANDIDATES_MAX)
        .filter(is_shared)
        .collect()
}

impl Condition {
    /// Tells whether the condition reads only the `FROM` item with the index `relation`, and may be
    /// applied to that item before the joins.
    fn is_only_of(&self, relation: usize) -> bool {
        !self.is_late && self.relations == 1 << relation
    }

    /// Returns which operand of this equality, 0 for left or 1 for right, can key a hash table of
    /// the joined table number `relation`. That operand must read only that table, and the other
    /// operand only other tables.
    fn build_side(&self, relation: usize) -> Option<usize> {
        if self.is_late {
            return None;
        }
        let sides = self.sides?;
        (0..2).find(|side| {
            sides[*side] == 1 << relation
                && sides[1 - side] != 0
                && sides[1 - side] & 1 << relation == 0
        })
    }
}

impl Step {
    /// Tells whether this join is an inner join, which keeps the unmatched rows of neither side.
    fn is_inner(&self) -> bool {
        !self.keeps_probing && !self.keeps_held
    }

    /// Replaces this join's equality conditions with hash join keys where possible. `own` is the
    /// scope of the relation being added, which is the build side. `joined` is the scope for the
    /// probe side.
    fn extract_hash_keys(&mut self, joined: &Scope, own: &Scope) -> Result<()> {
        for condition in std::mem::take(&mut self.on) {
            if let Some(side) = condition.build_side(self.relation)
                && let [held, probing] = [side, 1 - side].map(|at| condition.expr.operands()[at])
                && let Some(ty) = key_type([own.compile(held)?, joined.compile(probing)?])
            {
                self.held_keys.push(own.compile_as(held, &ty)?);
                self.probing_keys.push(joined.compile_as(probing, &ty)?);
            } else {
                self.on.push(condition);
            }
        }
        Ok(())
    }
}

/// Returns the type in which both sides of a join key are compared, if there is one. A date or
/// timestamp is promoted to `timestamptz` if either side is a string of times with a time zone.
pub(super) fn key_type(sides: [Expression; 2]) -> Option<Type> {
    let has_instants = sides
        .iter()
        .filter_map(Expression::times)
        .any(|times| times.is(Label::Zoned));
    match standard_type(sides[0].ty()?, sides[1].ty()?)? {
        Type::Timestamp | Type::Date if has_instants => Some(Label::Zoned.ty()),
        ty => Some(ty),
    }
}

impl Relation {
    /// Tells whether this `FROM` item expands an expression into rows, as `UNNEST` does. Its join
    /// is then lateral: it is evaluated for each row on its left.
    fn is_lateral(&self) -> bool {
        matches!(self.source, Source::Elements { .. })
    }
}
