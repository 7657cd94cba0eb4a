//! One `SELECT`: its list, the clauses that may refer to that by alias or position, and its groups.

use std::sync::Arc;

use ottla_base::tree::IntoTree as _;

use super::demands::{Condition, Demand};
use super::from::{Relations, Source};
use super::{PlannedBlock, Planner, UntypedColumns, columns_of, compile_all, conditions, filtered};
use crate::bounded::key::SortKey;
use crate::bounded::operator::groups::{Call, HashAggregate, Rule};
use crate::bounded::operator::sets::Sort;
use crate::bounded::operator::top_n::{self, TopN};
use crate::bounded::operator::{Explode, Limit, Project};
use crate::bounded::{Newest, seek};
use crate::expression::{Column, Expression, Scope};
use crate::functions::Aggregate;
use crate::select::{self, Explosion, Grouping, Names};
use crate::syntax::select::{Block, Clauses};
use crate::syntax::{Expr, ExprKind, Literal, Name, Query, SelectItem, SubqueryUsage, WindowSpec};
use crate::values::postgres;
use crate::{Error, Label, Result, Type};

/// The clauses of a `SELECT`, with all names resolved.
struct BoundSelect {
    items: Vec<(String, Expr)>,
    /// The select list's expressions, then those that only `ORDER BY` and `DISTINCT ON` use.
    exprs: Vec<Expr>,
    filter: Vec<Expr>,
    keys: Vec<Expr>,
    having: Vec<Expr>,
    qualify: Vec<Expr>,
    windows: Vec<(Name, WindowSpec)>,
    order: Vec<SortKey>,
    distinct_on: Vec<usize>,
    /// The conditions on window functions that the outer query applies to this block's rows.
    on_windows: Vec<Expr>,
    /// The number of rows needed: `OFFSET` plus `LIMIT`.
    wanted: u64,
}

impl Planner<'_> {
    /// Plans one `SELECT` block, from `FROM` to `LIMIT`. `demand` holds the columns that the outer
    /// query needs and the filters that it pushes down.
    pub(super) fn plan_select(
        &mut self,
        query: &Query,
        clauses: &Clauses,
        demand: &Demand,
    ) -> Result<PlannedBlock> {
        reject_streaming_clauses(query)?;
        let start = self.read_slots.len();
        let from = self.relations(query, &clauses.from)?;
        let mut bound = self.bind_clauses(query, clauses, &from)?;
        let skipped = self.constant_row_count(query.offset.as_ref())?.unwrap_or(0);
        let left = self
            .constant_row_count(query.limit.as_ref())?
            .unwrap_or(u64::MAX);
        bound.wanted = left.saturating_add(skipped);

        if (skipped, left) == (0, u64::MAX) && clauses.grouping_sets.is_empty() {
            demand
                .conditions
                .iter()
                .for_each(|condition| bound.push_down_filter(condition, &from.space.scope));
        }

        let width = bound.items.len();
        let is_key = |column| {
            bound.distinct_on.contains(&column)
                || bound.order.iter().any(|key| key.column == column)
        };
        let needed: Vec<_> = (0..bound.exprs.len())
            .map(|at| query.distinct || demand.needs_column(at) || is_key(at))
            .collect();
        let mut planned = self.project(
            &from,
            &bound,
            query,
            clauses,
            &needed,
            self.read_slots.len() > start,
        )?;

        let mut input = planned.flow.tree;
        if query.distinct {
            input = self.distinct(input, (0..width).collect());
        }
        if bound.order.is_empty() && !bound.distinct_on.is_empty() {
            input = self.distinct(input, bound.distinct_on);
        } else if !bound.distinct_on.is_empty() {
            let rule = top_n::Rule {
                key_columns: bound.distinct_on,
                order: bound.order.clone(),
                count: 1,
                keeps_ties: false,
            };
            input = TopN::tree(input, rule, self.memory.new_reservation("DISTINCT ON"));
        }

        if !bound.order.is_empty() {
            input = Sort::tree(
                input,
                bound.order,
                bound.wanted,
                self.memory.new_reservation("ORDER BY"),
            );
        }

        planned.flow.tree = Box::new(Limit {
            input,
            skipped,
            left,
            width,
        });
        planned.rows = planned.rows.min(left);
        Ok(planned)
    }

    /// Resolves the names in a query's select list and its other clauses, such as `WHERE`, `GROUP
    /// BY` and `ORDER BY`, against the relations in `from`.
    fn bind_clauses(
        &mut self,
        query: &Query,
        clauses: &Clauses,
        from: &Relations,
    ) -> Result<BoundSelect> {
        let items = self.items(query, from)?;
        let space = &from.space;
        let mut bound = BoundSelect {
            exprs: items.iter().map(|(_, expr)| expr.clone()).collect(),
            filter: self.bind_all(&query.filter, space, &items)?,
            having: self.bind_all(&query.having, space, &items)?,
            qualify: self.bind_all(&clauses.qualify, space, &items)?,
            windows: clauses
                .windows
                .iter()
                .map(|(name, window)| Ok((name.clone(), self.bind_window(window, space)?)))
                .collect::<Result<_>>()?,
            keys: Vec::new(),
            order: Vec::new(),
            distinct_on: Vec::new(),
            on_windows: Vec::new(),
            wanted: u64::MAX,
            items,
        };

        for key in &query.group_by {
            bound.keys.push(match bound.resolve_ordinal(key)? {
                Some(position) => self
                    .count_copy(&bound.exprs[position])
                    .map(|()| bound.exprs[position].clone())?,
                None => self.bind(key, space, &bound.items)?,
            });
        }

        for order in &query.order_by {
            let column = self.resolve_sort_key(&mut bound, &order.expr, from)?;
            if query.distinct && column >= bound.items.len() {
                return Err(Error::invalid(
                    "With DISTINCT, ORDER BY takes only columns of the select list.",
                )
                .at(order.expr.span));
            }
            bound.order.push(SortKey::new(column, order));
        }

        bound.distinct_on = clauses
            .distinct_on
            .iter()
            .map(|key| self.resolve_sort_key(&mut bound, key, from))
            .collect::<Result<_>>()?;
        Ok(bound)
    }

    /// Binds the select list, naming the items without an alias and expanding each `*`.
    fn items(&mut self, query: &Query, from: &Relations) -> Result<Vec<(String, Expr)>> {
        let mut names = Names::new(from.names());
        let mut items = query.select.clone();
        for item in &mut items {
            if let SelectItem::Single {
                expr,
                alias: alias @ None,
            } = item
            {
                *alias = Some(Name::new(if self.is_postgres() {
                    self.postgres_name(expr).unwrap_or_else(|weak| weak)
                } else {
                    names.for_expr(expr)
                }));
            }

            if let SelectItem::Single { expr, .. } | SelectItem::Fields(expr) = item {
                *expr = self.bind(expr, &from.space, &[])?;
            }
        }

        select::expand_with_sources(
            &items,
            &from.space.scope,
            |source| from.expand_star(source),
            |position| from.mark_map_expanded(position),
            &mut names,
        )
    }

    /// Returns the name that PostgreSQL gives the result column for `expr`. `Ok` is a real name,
    /// such as a column's or a function's. `Err` is no failure, but a fallback such as `?column?`,
    /// which an enclosing cast replaces with its type's name.
    fn postgres_name(&self, expr: &Expr) -> Result<String, String> {
        match &expr.kind {
            ExprKind::Column { name, .. } | ExprKind::Field { name, .. } => Ok(name.text.clone()),
            ExprKind::Aggregate(call) | ExprKind::Over(call, _) => {
                Ok(call.name.text.to_lowercase())
            }
            ExprKind::Subquery {
                usage: SubqueryUsage::Exists,
                ..
            } => Ok("exists".into()),
            ExprKind::Array(_)
            | ExprKind::Subquery {
                usage: SubqueryUsage::Array,
                ..
            } => Ok("array".into()),
            &ExprKind::Subquery {
                usage: SubqueryUsage::Scalar,
                block,
                ..
            } if let Block::Select(query, _) = &self.select.blocks[block]
                && let [SelectItem::Single { expr, alias }] = &query.select[..] =>
            {
                alias
                    .as_ref()
                    .map_or_else(|| self.postgres_name(expr), |alias| Ok(alias.text.clone()))
            }
            // A call generated for an operator has an empty span.
            ExprKind::Call { name, .. }
                if name.span.end > 0 || matches!(&*name.text, "EXTRACT" | "TIMEZONE") =>
            {
                Ok(name.text.to_lowercase())
            }
            ExprKind::Subscript { base, .. } => self.postgres_name(base),
            ExprKind::Cast { value, to } => self.postgres_name(value).map_err(|_| {
                postgres::TYPES
                    .iter()
                    .find(|entry| [entry.0, entry.1].contains(&postgres::type_id(to)))
                    .map_or("", |entry| entry.2)
                    .into()
            }),
            ExprKind::Case { otherwise, .. } => otherwise
                .as_ref()
                .and_then(|branch| self.postgres_name(branch).ok())
                .ok_or("case".into()),
            _ => Err("?column?".into()),
        }
    }

    /// Returns the index of an `ORDER BY` or `DISTINCT ON` key among the expressions that the
    /// `SELECT` computes, appending the key if it is new. A bare name is looked up in the select
    /// list before the input columns.
    fn resolve_sort_key(
        &mut self,
        bound: &mut BoundSelect,
        key: &Expr,
        from: &Relations,
    ) -> Result<usize> {
        let named = match &key.kind {
            ExprKind::Column { source: None, name } => self
                .scope
                .match_by_name(
                    &name.text,
                    bound.items.iter().enumerate(),
                    |(_, (name, _))| name,
                )
                .first()
                .map(|item| item.0),
            _ => bound.resolve_ordinal(key)?,
        };
        if let Some(position) = named {
            return Ok(position);
        }

        let expr = self.bind(key, &from.space, &bound.items)?;
        Ok(bound
            .exprs
            .iter()
            .position(|known| *known == expr)
            .unwrap_or_else(|| {
                bound.exprs.push(expr);
                bound.exprs.len() - 1
            }))
    }

    /// Plans a `SELECT` from its `FROM` clause through grouping and windows to its select list.
    /// Output columns that are not `needed` become NULL. `FROM` is planned last, since the other
    /// clauses determine which columns to read.
    fn project(
        &mut self,
        from: &Relations,
        bound: &BoundSelect,
        query: &Query,
        clauses: &Clauses,
        needed: &[bool],
        is_correlated: bool,
    ) -> Result<PlannedBlock> {
        let explosion = Explosion::new(&from.space.scope, bound.exprs.iter().chain(&bound.keys))?;
        let mut scope = explosion
            .as_ref()
            .map_or(&from.space.scope, |explosion| &explosion.scope)
            .clone();
        let groups = bound.plan_grouping(&mut scope, &clauses.grouping_sets)?;
        let having = conditions(&scope, &bound.having, "HAVING")?;
        let mut windows = self.windows(
            &mut scope,
            bound.exprs.iter().chain(&bound.qualify),
            &bound.windows,
        )?;
        if explosion.is_some() && windows.is_some() && groups.is_none() {
            return Err(Error::not_built("A table function beside OVER"));
        }

        let qualify = conditions(&scope, &bound.qualify, "QUALIFY")?;
        let mut columns = compile_all(&scope, &bound.exprs)?;
        if bound.order.iter().any(|key| {
            columns[key.column]
                .ty()
                .is_some_and(|ty| ty.is(Label::Json))
        }) {
            return Err(Error::not_built("The order of JSON values"));
        }

        let items = &columns[..bound.items.len()];
        let untyped = UntypedColumns::of(items);
        let (types, times) = items
            .iter()
            .map(|item| (item.ty().cloned(), item.times().cloned()))
            .unzip();
        columns
            .iter_mut()
            .zip(needed)
            .filter(|(_, is_needed)| !**is_needed)
            .for_each(|(column, _)| *column = Expression::null());

        let mut used = columns_of(qualify.iter().chain(&columns)).into_set();
        windows
            .iter_mut()
            .for_each(|windows| windows.keep(&mut used));
        if let Some(Rule { keys, calls, .. }) = &groups {
            used = columns_of(
                calls
                    .iter()
                    .flat_map(|call| {
                        call.filter
                            .iter()
                            .chain(&call.keys)
                            .chain([&call.aggregate.input])
                    })
                    .chain(keys),
            )
            .into_set();
        }

        used.extend(explosion.iter().flat_map(Explosion::columns));

        let mut flow = self.plan_joins(from, &bound.filter, used, is_correlated)?;
        let mut rows = from
            .relations
            .iter()
            .map(|relation| relation.rows)
            .max()
            .unwrap_or(1);
        let is_one_to_one = explosion.is_none() && groups.is_none() && windows.is_none();
        if let Some(input) = flow.tree.as_read()
            && is_one_to_one
            && !query.distinct
            && self.readers[input].is_plain()
        {
            self.readers[input].newest = bound.newest_records_hint(from, &columns);
        }

        if let Some(Explosion { functions, .. }) = explosion {
            flow.tree = Box::new(Explode {
                input: flow.tree,
                width: from.space.scope.columns().len(),
                functions,
                left: Default::default(),
            });
        }

        if let Some(rule) = groups.map(Arc::new) {
            if let Some(input) = flow.tree.as_read()
                && rule.takes_partial_groups()
                && bound
                    .outputs()
                    .chain(&bound.keys)
                    .all(Expr::is_self_contained)
            {
                self.readers[input].grouping = Some(Arc::clone(&rule));
            }

            // Estimate one row: groups are in memory anyway, so they are the better build side of a
            // join.
            flow.tree = filtered(
                HashAggregate::tree(flow.tree, rule, self.memory.new_reservation("its groups")),
                having,
            );
            rows = 1;
        }

        if let Some(windows) = windows {
            let conditions = [&bound.qualify[..], &bound.on_windows].concat();
            let (_, greatest) =
                seek::column_bounds(&conditions, windows.first_column(), &scope, self.now_ms);
            flow.tree =
                windows.build_operators(flow.tree, greatest, self.memory.new_reservation("OVER"));
        }

        flow.tree = Project::tree(filtered(flow.tree, qualify), columns);
        let (names, keys) = bound
            .items
            .iter()
            .map(|(name, expr)| (name.clone(), from.is_key(expr)))
            .unzip();
        Ok(PlannedBlock {
            flow,
            names,
            types,
            untyped,
            times,
            keys,
            rows,
        })
    }
}

impl BoundSelect {
    /// Returns the expressions that are evaluated after grouping.
    fn outputs(&self) -> impl Iterator<Item = &Expr> {
        self.exprs
            .iter()
            .chain(&self.having)
            .chain(&self.qualify)
            .chain(
                self.windows
                    .iter()
                    .flat_map(|(_, window)| window.operands()),
            )
    }

    /// Pushes a filter of the outer query down into this `SELECT`, unless that would change the
    /// outer query's result. The `SELECT` must have no `LIMIT`, `OFFSET` or grouping sets.
    fn push_down_filter(&mut self, condition: &Condition, scope: &Scope) {
        let Some(item) = self.exprs.get(condition.column) else {
            return;
        };
        if !self.distinct_on.is_empty() && !self.distinct_on.contains(&condition.column) {
            return;
        }

        let expr = condition.with_select_item(item);
        // Below a window, a filter may remove only whole partitions. Grouping needs no check, since
        // a selected column is then a group key.
        let keeps_windows = self
            .outputs()
            .flat_map(Expr::walk)
            .all(|node| match &node.kind {
                ExprKind::Over(_, window) => window.partition.contains(item),
                _ => true,
            });

        if item.is_window_call() {
            self.on_windows.push(expr);
        } else if matches!(item.kind, ExprKind::Column { .. })
            && keeps_windows
            && scope
                .compile(item)
                .is_ok_and(|compiled| condition.has_same_type(&compiled))
            && scope.compile(&expr).is_ok()
        {
            self.filter.push(expr);
        }
    }

    /// Returns a hint to scan only the newest records, if the query reads one input with `ORDER BY
    /// ROWTIME DESC LIMIT n`, or likewise by `ROWOFFSET`.
    fn newest_records_hint(&self, from: &Relations, columns: &[Expression]) -> Option<Newest> {
        const COUNT_MAX: u64 = 100_000;
        let Source::Input(_, input) = &from.relations.first()?.source else {
            return None;
        };
        let source = input.as_source()?;
        let key = self.order.first().filter(|key| key.descending)?;
        let is_by_time = match columns[key.column]
            .as_column()?
            .checked_sub(source.columns.len())?
        {
            0 if source.timestamp.is_none() => true,
            2 => false,
            _ => return None,
        };

        let is_limited = (1..=COUNT_MAX).contains(&self.wanted) && self.distinct_on.is_empty();
        is_limited.then_some(Newest {
            count: self.wanted as usize,
            is_by_time,
        })
    }

    /// Resolves an ordinal, as in `ORDER BY 2`, to the index of its select item.
    fn resolve_ordinal(&self, expr: &Expr) -> Result<Option<usize>> {
        let ExprKind::Literal(Literal::Integer(number)) = expr.kind else {
            return Ok(None);
        };
        match usize::try_from(number)
            .ok()
            .filter(|number| (1..=self.items.len()).contains(number))
        {
            Some(number) => Ok(Some(number - 1)),
            None => Err(
                Error::invalid(format!("The select list has no column {number}.")).at(expr.span),
            ),
        }
    }

    /// Plans the query's `GROUP BY` and aggregates, and replaces `scope` with the scope of the
    /// grouped rows. `sets` lists the grouping sets, as indexes of the keys. Returns `None` if the
    /// query neither groups nor aggregates.
    fn plan_grouping(&self, scope: &mut Scope, sets: &[Vec<usize>]) -> Result<Option<Rule>> {
        let outputs = || self.outputs();
        let calls = select::find_calls(scope, outputs(), Expr::is_aggregate_call)?;
        if self.keys.is_empty() && sets.is_empty() && self.having.is_empty() && calls.is_empty() {
            return Ok(None);
        }

        let is_outer = |call: &&Expr| {
            call.walk().any(Expr::is_outer)
                && !call
                    .walk()
                    .any(|node| matches!(node.kind, ExprKind::Column { .. }))
        };
        if let Some(call) = calls.iter().find(is_outer) {
            return Err(
                Error::not_built("An aggregate of only an enclosing query's columns").at(call.span),
            );
        }

        let Grouping {
            keys,
            aggregates,
            scope: mut grouped,
        } = Grouping::new(scope, &self.keys, outputs())?;

        // A repeated key resolves to its first occurrence.
        let position = |expr: &Expr| {
            self.keys
                .iter()
                .position(|key| key == expr)
                .ok_or_else(|| Error::invalid("GROUPING takes keys of GROUP BY.").at(expr.span))
        };
        let firsts = self.keys.iter().map(position).collect::<Result<Vec<_>>>()?;
        let mut masks = vec![vec![sets.is_empty(); keys.len()]; sets.len().max(1)];
        masks
            .iter_mut()
            .zip(sets)
            .for_each(|(mask, set)| set.iter().for_each(|key| mask[firsts[*key]] = true));

        let mut groupings = Vec::new();
        let is_grouping = |expr: &Expr| matches!(expr.as_call(), Some(("GROUPING", _)));
        for call in select::find_calls(scope, outputs(), is_grouping)? {
            groupings.push(
                call.operands()
                    .into_iter()
                    .map(position)
                    .collect::<Result<_>>()?,
            );
            grouped.push(Column::new(None, "", Type::Integer).computed(call));
        }

        let call = |aggregate: Aggregate| {
            let mut keys = compile_all(scope, aggregate.order.iter().map(|key| &key.expr))?;
            let mut order = Vec::from_iter(
                aggregate
                    .order
                    .iter()
                    .enumerate()
                    .map(|(column, key)| SortKey::new(column, key)),
            );

            // PostgreSQL finds the distinct values by sorting them, and queries rely on that.
            if aggregate.is_distinct && keys.is_empty() && aggregate.name().ends_with("_AGG") {
                keys.push(aggregate.input.clone());
                order.push(SortKey {
                    column: 0,
                    descending: false,
                    nulls_first: false,
                });
            }

            Ok(Call {
                filter: conditions(scope, &aggregate.filter, "FILTER")?,
                keys,
                order,
                aggregate,
            })
        };

        let calls = aggregates.into_iter().map(call).collect::<Result<_>>()?;
        *scope = grouped;
        Ok(Some(Rule {
            keys,
            calls,
            sets: masks,
            groupings,
        }))
    }
}

/// Rejects `WINDOW`, `WITHIN` and `PARTITION BY`, which only streaming queries support.
fn reject_streaming_clauses(query: &Query) -> Result<()> {
    if let Some(window) = query.window {
        let message =
            "WINDOW needs EMIT CHANGES. Without it, group by a time such as ROWTIME / 60000.";
        return Err(Error::invalid(message).at(window.span));
    }

    if let Some(within) = query.joins.iter().find_map(|join| join.within) {
        let message = "WITHIN needs EMIT CHANGES. Without it, compare the two ROWTIMEs in ON.";
        return Err(Error::invalid(message).at(within.span));
    }
    query.partition_by.first().map_or(Ok(()), |key| {
        Err(Error::invalid("PARTITION BY needs a query that writes a topic.").at(key.span))
    })
}
