//! The select list, and the clauses that may refer to it by alias or by position.

use std::collections::BTreeSet;

use super::Relation;
use crate::bounded::output::{Output, SortKey};
use crate::expression::{Expression, Scope};
use crate::functions::is_aggregate;
use crate::select::{self, Explosion, Grouping, Names};
use crate::syntax::{Expr, ExprKind, Literal, Name, Query};
use crate::{Error, Result, Type};

pub(super) struct Selection {
    pub columns: Vec<(String, Type)>,
    /// `WHERE`, without aliases.
    pub filter: Option<Expr>,
    pub explosion: Option<Explosion>,
    pub grouping: Option<Grouping>,
    pub output: Output,
    /// The columns of the joined row that all this reads, but for `filter`.
    pub used: BTreeSet<usize>,
}

/// The named expressions of the select list.
struct List<'a> {
    items: Vec<(String, Expr)>,
    scope: &'a Scope,
    aliased_nodes: usize,
}

impl Selection {
    pub(super) fn new(query: &Query, scope: &Scope, relations: &[Relation]) -> Result<Selection> {
        let mut list = List::new(query, scope, relations)?;
        let filter = query.filter.as_ref().map(|filter| list.without_aliases(filter)).transpose()?;
        let having = query.having.as_ref().map(|having| list.without_aliases(having)).transpose()?;
        let keys = query.group_by.iter().map(|key| list.key(key)).collect::<Result<Vec<_>>>()?;
        let (exprs, order) = list.with_sort_keys(query)?;

        let explosion = Explosion::new(scope, exprs.iter().chain(&keys))?;
        let exploded = explosion.as_ref().map_or(scope, |explosion| &explosion.scope);
        let is_call =
            |expr: &Expr| matches!(&expr.kind, ExprKind::Call { name, .. } if is_aggregate(&name.text));
        let has_groups =
            !keys.is_empty() || having.is_some() || exprs.iter().flat_map(Expr::walk).any(is_call);
        let grouping =
            has_groups.then(|| Grouping::new(exploded, &keys, exprs.iter().chain(&having))).transpose()?;

        let last = grouping.as_ref().map_or(exploded, |grouping| &grouping.scope);
        let output = Output {
            having: having
                .iter()
                .map(|having| last.compile_condition(having, "HAVING"))
                .collect::<Result<_>>()?,
            columns: exprs.iter().map(|expr| last.compile(expr)).collect::<Result<_>>()?,
            width: list.items.len(),
            is_distinct: query.distinct,
            order: order.into(),
            offset: query.offset()?.unwrap_or(0),
            limit: query.limit()?,
            ..Output::default()
        };
        let mut used: BTreeSet<usize> = explosion.iter().flat_map(Explosion::columns).collect();
        used.extend(
            grouping
                .as_ref()
                .map_or(&output.columns, |grouping| &grouping.keys)
                .iter()
                .flat_map(Expression::columns),
        );
        used.extend(
            grouping
                .iter()
                .flat_map(|grouping| &grouping.aggregates)
                .flat_map(|aggregate| aggregate.columns()),
        );
        Ok(Selection { columns: list.columns(&output.columns), filter, explosion, grouping, output, used })
    }
}

impl<'a> List<'a> {
    fn new(query: &Query, scope: &'a Scope, relations: &[Relation]) -> Result<List<'a>> {
        let star = |source: Option<&Name>| {
            starred(source.map(|source| scope.source(source)).transpose()?, relations)
        };
        let mut names = Names::new(
            scope.columns().iter().filter(|column| !column.hidden).map(|column| column.name.as_str()),
        );
        Ok(List { items: select::expand(&query.select, scope, star, &mut names)?, scope, aliased_nodes: 0 })
    }

    /// A name that is repeated gets a number, since a row may become a JSON object.
    fn columns(&self, compiled: &[Expression]) -> Vec<(String, Type)> {
        let (mut names, mut seen) =
            (Names::new(self.items.iter().map(|(name, _)| name.as_str())), BTreeSet::new());
        let columns = self.items.iter().zip(compiled).map(|((name, _), compiled)| {
            let name = if seen.insert(name) { name.clone() } else { names.numbered(name) };
            (name, compiled.ty().cloned().unwrap_or(Type::String))
        });
        columns.collect()
    }

    /// The position of the item that an expression is the name of.
    fn named(&self, expr: &Expr) -> Option<usize> {
        let ExprKind::Column { source: None, name } = &expr.kind else { return None };
        let found = self.scope.matching(&name.text, self.items.iter().enumerate(), |(_, (name, _))| name);
        found.first().map(|(position, _)| *position)
    }

    /// The position of the item that an expression is the number of.
    fn numbered(&self, expr: &Expr) -> Result<Option<usize>> {
        let ExprKind::Literal(Literal::Integer(number)) = expr.kind else { return Ok(None) };
        match usize::try_from(number).ok().filter(|number| (1..=self.items.len()).contains(number)) {
            Some(number) => Ok(Some(number - 1)),
            None => Err(Error::invalid(format!("The select list has no column {number}.")).at(expr.span)),
        }
    }

    /// A column of a relation goes before an alias of the same name.
    fn without_aliases(&mut self, expr: &Expr) -> Result<Expr> {
        let mut replaced = expr.clone();
        let mut pending = vec![&mut replaced];
        while let Some(expr) = pending.pop() {
            let Some(position) = self.named(expr).filter(|_| self.scope.qualify(expr).is_err()) else {
                pending.extend(expr.operands_mut());
                continue;
            };
            self.aliased_nodes += self.items[position].1.walk().count();
            select::check_copies(self.aliased_nodes, expr)?;
            expr.clone_from(&self.items[position].1);
        }
        replaced.check_depth()?;
        Ok(replaced)
    }

    fn key(&mut self, expr: &Expr) -> Result<Expr> {
        match self.numbered(expr)? {
            Some(position) => self.without_aliases(&self.items[position].1.clone()),
            None => self.without_aliases(expr),
        }
    }

    /// The expressions of the list and those that only `ORDER BY` has, and the keys among them.
    /// Here a bare name is first of all that of an item.
    fn with_sort_keys(&mut self, query: &Query) -> Result<(Vec<Expr>, Vec<SortKey>)> {
        let mut exprs =
            self.items.iter().map(|(_, expr)| self.scope.qualify(expr)).collect::<Result<Vec<_>>>()?;
        let mut keys = Vec::new();
        for order in &query.order_by {
            let column = match self.numbered(&order.expr)?.or_else(|| self.named(&order.expr)) {
                Some(position) => position,
                None => {
                    let expr = self.scope.qualify(&self.without_aliases(&order.expr)?)?;
                    exprs.iter().position(|known| *known == expr).unwrap_or_else(|| {
                        exprs.push(expr);
                        exprs.len() - 1
                    })
                }
            };
            if query.distinct && column >= self.items.len() {
                return Err(Error::invalid("With DISTINCT, ORDER BY takes only columns of the select list.")
                    .at(order.expr.span));
            }
            keys.push(SortKey { column, descending: order.descending, nulls_first: order.nulls_first });
        }
        Ok((exprs, keys))
    }
}

/// The columns of `*` or `source.*`. One whose name two relations have gets its relation's in
/// front.
fn starred(source: Option<&str>, relations: &[Relation]) -> Result<Vec<(String, Expr)>> {
    let chosen = relations.iter().filter(|relation| source.is_none_or(|source| source == relation.qualifier));
    let all: Vec<(&str, &str)> = chosen
        .flat_map(|relation| relation.input.starred().into_iter().map(|name| (&*relation.qualifier, name)))
        .collect();
    if all.is_empty() {
        return Err(Error::invalid("* needs a FROM."));
    }
    let mut seen = BTreeSet::new();
    let repeated: BTreeSet<&str> =
        all.iter().map(|(_, name)| *name).filter(|name| !seen.insert(*name)).collect();
    let columns = all.iter().map(|(source, name)| {
        let label = if repeated.contains(name) { format!("{source}_{name}") } else { (*name).to_owned() };
        (label, Expr::column(Some(source), name))
    });
    Ok(columns.collect())
}
