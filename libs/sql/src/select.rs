//! The parts of a `SELECT` that every planner needs: its list of columns, its groups and its
//! table functions.

use std::collections::{BTreeMap, BTreeSet};

use crate::catalog::{self, Source};
use crate::expression::{Column, Compiler, Context, Expression, Scope};
use crate::functions::{self, Aggregate};
use crate::syntax::{Expr, ExprKind, Literal, MAX_COLUMNS, Name, SelectItem};
use crate::{Error, ErrorKind, Result, Type, Value};

const GENERATED: &str = "KSQL_COL";
const MAX_COPIED_NODES: usize = 100_000;

/// A generator of names for the columns that a query leaves unnamed. It avoids the names of the
/// sources' columns.
#[derive(Clone, Debug, Default)]
pub struct Names {
    /// The numbers that are taken of each stem. A stem alone counts as 0.
    taken: BTreeMap<String, BTreeSet<u64>>,
}

impl Names {
    /// Creates a generator of column names that avoids the `existing` ones.
    pub fn new<'a>(existing: impl IntoIterator<Item = &'a str>) -> Names {
        let mut names = Names::default();
        for (stem, number) in existing.into_iter().map(stem_and_number) {
            names.taken.entry(stem.to_owned()).or_default().insert(number);
        }
        names
    }

    /// Returns the next free name of `KSQL_COL_0`, `KSQL_COL_1` and so on.
    #[allow(clippy::should_implement_trait, reason = "there is always a next name")]
    pub fn next(&mut self) -> String {
        self.numbered(GENERATED)
    }

    /// Returns the next free name with this stem: `ROWKEY`, `ROWKEY_1` and so on.
    pub fn numbered(&mut self, stem: &str) -> String {
        let taken = self.taken.entry(stem.to_owned()).or_default();
        let number = (0..).find(|number| !taken.contains(number)).unwrap_or_default();
        taken.insert(number);
        if number == 0 && stem != GENERATED { stem.to_owned() } else { format!("{stem}_{number}") }
    }

    /// Chooses the name of a selected expression without an alias: a column's own name, a struct
    /// field's name made unique, or else a generated one.
    pub fn for_expr(&mut self, expr: &Expr) -> String {
        match &expr.kind {
            ExprKind::Column { name, .. } => name.text.clone(),
            ExprKind::Field { name, .. } => self.numbered(stem_and_number(&name.text).0),
            _ => self.next(),
        }
    }
}

/// Splits a name such as `COL_2` into its stem and number, which is 0 if there is no such suffix.
fn stem_and_number(name: &str) -> (&str, u64) {
    let numbered = name.rsplit_once('_').filter(|(_, digits)| !digits.starts_with('+'));
    numbered.and_then(|(stem, digits)| Some((stem, digits.parse().ok()?))).unwrap_or((name, 0))
}

/// Returns the name and expression of each column of a select list. `star` gives those of `*` or
/// `source.*`.
pub fn expand(
    items: &[SelectItem],
    scope: &Scope,
    star: impl FnMut(Option<&Name>) -> Result<Vec<(String, Expr)>>,
    names: &mut Names,
) -> Result<Vec<(String, Expr)>> {
    expand_with_sources(items, scope, star, |_| None, names)
}

/// Expands a select list into named expressions, calling `star` for each `*`. If a map column's
/// type was inferred from an undeclared topic, `map->*` expands to the keys in the sampled records.
/// `origin` is used to find those keys: given a column's position in `scope`, it returns the source
/// and its catalogue column.
pub(crate) fn expand_with_sources<'a>(
    items: &[SelectItem],
    scope: &Scope,
    mut star: impl FnMut(Option<&Name>) -> Result<Vec<(String, Expr)>>,
    origin: impl Fn(usize) -> Option<(&'a Source, &'a catalog::Column)>,
    names: &mut Names,
) -> Result<Vec<(String, Expr)>> {
    let (mut columns, mut copied_nodes) = (Vec::new(), 0);
    for item in items {
        match item {
            SelectItem::Single { expr, alias: Some(alias) } => {
                columns.push((alias.text.clone(), expr.clone()));
            }
            SelectItem::Single { expr, alias: None } => columns.push((names.for_expr(expr), expr.clone())),
            SelectItem::All { source, span } => {
                columns.extend(star(source.as_ref()).map_err(|error| error.at(*span))?);
            }
            SelectItem::Fields(base) => {
                let members = members(base, scope, || sampled_keys(base, scope, &origin))?;
                copied_nodes += members.len() * base.walk().count();
                check_copies(copied_nodes, base)?;
                let expr = |kind| Expr { kind, span: base.span };
                for (name, key) in members {
                    let base = Box::new(base.clone());
                    let kind = match key {
                        Some(key) => ExprKind::Subscript {
                            base,
                            index: Box::new(expr(ExprKind::Literal(Literal::String(key)))),
                        },
                        None => ExprKind::Field { base, name: Name::new(&name) },
                    };
                    columns.push((name, expr(kind)));
                }
            }
        }
        check_count(columns.len(), "columns")?;
    }
    Ok(columns)
}

/// Fails if `count` exceeds `MAX_COLUMNS`, naming `things` in the error.
pub(crate) fn check_count(count: usize, things: &str) -> Result<()> {
    let error =
        || Error::new(ErrorKind::Limit, format!("A query has at most {MAX_COLUMNS} {things} (MAX_COLUMNS)."));
    if count > MAX_COLUMNS { Err(error()) } else { Ok(()) }
}

/// Fails at `place` if the number of copied expression nodes exceeds `MAX_COPIED_NODES`. Each use
/// of an alias and each field of `->*` copies an expression.
pub(crate) fn check_copies(nodes: usize, place: &Expr) -> Result<()> {
    let message = || {
        format!("Aliases and short forms stand for more than {MAX_COPIED_NODES} terms (MAX_COPIED_NODES).")
    };
    if nodes > MAX_COPIED_NODES {
        Err(Error::new(ErrorKind::Limit, message()).at(place.span))
    } else {
        Ok(())
    }
}

/// Lists the column names to which `base->*` expands. They are a struct's fields, or a map's keys
/// as `map_keys` supplies them. For a map, each name comes with its exact key.
fn members(
    base: &Expr,
    scope: &Scope,
    map_keys: impl FnOnce() -> Option<Vec<(String, String)>>,
) -> Result<Vec<(String, Option<String>)>> {
    let mut scope = Explosion::new(scope, [base])?.map_or_else(|| scope.clone(), |explosion| explosion.scope);
    for call in calls(&scope, [base], functions::is_aggregate)? {
        let ty = Aggregate::new(&scope, &call)?.ty().clone();
        scope.push(Column::new(None, "", ty).computed(call));
    }
    let refuse = |sentence: String| Error::invalid(sentence).at(base.span);
    let compiled = scope.compile(base)?;
    if let Some(Type::Map(..)) = compiled.ty() {
        let keys = map_keys().ok_or_else(|| {
            refuse(format!("The keys of the MAP {base} are not known here. Name each one: {base}['key']."))
        })?;
        return Ok(keys.into_iter().map(|(name, key)| (name, Some(key))).collect());
    }
    let fields = compiled.ty().and_then(Type::fields);
    let fields = fields.ok_or_else(|| refuse(format!("Only a STRUCT has fields, but {base} is none.")))?;
    Ok(fields.iter().map(|(name, _)| (name.clone(), None)).collect())
}

/// Returns the keys of the map at `path` that were seen in the records sampled from an undeclared
/// topic, as `(column name, key)` pairs.
fn sampled_keys<'a>(
    path: &Expr,
    scope: &Scope,
    origin: impl Fn(usize) -> Option<(&'a Source, &'a catalog::Column)>,
) -> Option<Vec<(String, String)>> {
    let mut root = path;
    while let ExprKind::Field { base, .. } | ExprKind::Subscript { base, .. } = &root.kind {
        root = &**base;
    }
    let ExprKind::Column { source, name } = &root.kind else { return None };
    let (source, column) = origin(scope.resolve(source.as_ref(), name).ok()?)?;
    source.observed.as_ref()?.map_keys(column, path, !scope.rules.is_postgres)
}

/// Collects from `outputs` the outermost calls of the functions whose names satisfy `is_wanted`,
/// with their columns qualified and without duplicates.
pub(crate) fn calls<'a>(
    scope: &Scope,
    outputs: impl IntoIterator<Item = &'a Expr>,
    is_wanted: fn(&str) -> bool,
) -> Result<Vec<Expr>> {
    let mut pending: Vec<&Expr> = outputs.into_iter().collect();
    pending.reverse();
    let mut found = Vec::new();
    while let Some(expr) = pending.pop() {
        if matches!(&expr.kind, ExprKind::Call { name, .. } if is_wanted(&name.text)) {
            let call = scope.qualify(expr)?;
            if !found.contains(&call) {
                found.push(call);
                check_count(found.len(), "aggregate or table functions")?;
            }
        } else {
            pending.extend(expr.operands().into_iter().rev());
        }
    }
    Ok(found)
}

/// The compiled `GROUP BY` keys and aggregate calls of a query. Both are evaluated on the rows
/// before grouping.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Grouping {
    /// The expressions of `GROUP BY`.
    pub keys: Vec<Expression>,
    /// The aggregates that the outputs call, each once.
    pub aggregates: Vec<Aggregate>,
    /// The scope of the outputs. Its row has the keys, then the results of the aggregates.
    pub scope: Scope,
}

impl Grouping {
    /// Compiles a grouping. `outputs` are the expressions over groups: the select list and
    /// `HAVING`.
    pub fn new<'a>(
        input: &Scope,
        group_by: &[Expr],
        outputs: impl IntoIterator<Item = &'a Expr>,
    ) -> Result<Grouping> {
        let mut grouping =
            Grouping { keys: Vec::new(), aggregates: Vec::new(), scope: Scope::for_groups(input) };
        for expr in group_by {
            let key = input.compile(expr)?;
            let ty =
                key.ty().ok_or_else(|| Error::invalid("A bare NULL is no key of a group.").at(expr.span))?;
            grouping.scope.push_with_times(
                Column::new(None, "", ty.clone()).computed(input.qualify(expr)?),
                key.times(),
            );
            grouping.keys.push(key);
        }
        for call in calls(input, outputs, functions::is_aggregate)? {
            let aggregate = Aggregate::new(input, &call)?;
            let column = Column::new(None, "", aggregate.ty().clone()).computed(call);
            grouping.scope.push_with_times(column, aggregate.times.as_ref());
            grouping.aggregates.push(aggregate);
        }
        Ok(grouping)
    }
}

/// The compiled table functions of a query, such as `EXPLODE`, which turn each input row into any
/// number of rows.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Explosion {
    /// The scope of the outputs. Its row has the input's columns, then a value of each function.
    pub scope: Scope,
    /// The table functions, each of which evaluates to an array.
    pub(crate) functions: Vec<Expression>,
}

impl Explosion {
    /// Compiles the table functions, such as `EXPLODE`, that a query's output expressions call.
    /// Returns `None` if there are none.
    pub fn new<'a>(input: &Scope, outputs: impl IntoIterator<Item = &'a Expr>) -> Result<Option<Explosion>> {
        let mut explosion = Explosion { scope: input.clone(), functions: Vec::new() };
        for call in calls(input, outputs, functions::is_table_function)? {
            let function = Compiler::run(input, &call, functions::compile_table_call)?;
            if let Some(ty) = function.ty() {
                explosion
                    .scope
                    .push_with_times(Column::new(None, "", ty.clone()).computed(call), function.times());
            }
            explosion.functions.push(function);
        }
        Ok((!explosion.functions.is_empty()).then_some(explosion))
    }

    /// Returns the indexes of the input columns that the table functions, such as `EXPLODE`, read.
    pub fn columns(&self) -> impl Iterator<Item = usize> {
        self.functions.iter().flat_map(Expression::columns).copied()
    }

    /// Expands an input row into copies, each with the next value of every table function appended.
    /// There are as many as the longest function has values, and the others are padded with NULL.
    pub fn rows<'a>(
        &self,
        row: &'a [Value],
        context: &mut Context,
    ) -> impl Iterator<Item = Vec<Value>> + use<'a> {
        self.results(row, context).map(move |results| row.iter().cloned().chain(results).collect())
    }

    /// Evaluates the table functions, such as `EXPLODE`, on an input row. Yields their values for
    /// each output row, without the input's columns.
    pub fn results(&self, row: &[Value], context: &mut Context) -> impl Iterator<Item = Vec<Value>> + use<> {
        explode(&self.functions, row, context)
    }
}

/// Evaluates table functions for a row, and returns an iterator that yields one value of each
/// function for every output row.
pub(crate) fn explode(functions: &[Expression], row: &[Value], context: &mut Context) -> ExplodedValues {
    ExplodedValues(
        functions
            .iter()
            .map(|function| match function.evaluate(row, context) {
                Value::Array(values) => values.into_iter(),
                _ => Vec::new().into_iter(),
            })
            .collect(),
    )
}

/// The values that the table functions have yet to yield for one input row.
#[derive(Clone, Debug, Default)]
pub(crate) struct ExplodedValues(Vec<std::vec::IntoIter<Value>>);

impl Iterator for ExplodedValues {
    type Item = Vec<Value>;

    fn next(&mut self) -> Option<Vec<Value>> {
        let has_more = self.0.iter().any(|values| values.len() > 0);
        has_more.then(|| self.0.iter_mut().map(|values| values.next().unwrap_or_default()).collect())
    }
}
