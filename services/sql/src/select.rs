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
            names
                .taken
                .entry(stem.to_owned())
                .or_default()
                .insert(number);
        }
        names
    }

    /// Generates a name for a result column that has none: the next unused of `KSQL_COL_0`,
    /// `KSQL_COL_1` and so on.
    #[allow(clippy::should_implement_trait, reason = "there is always a next name")]
    pub fn next(&mut self) -> String {
        self.numbered(GENERATED)
    }

    /// Returns the next free name with this stem: `ROWKEY`, `ROWKEY_1` and so on.
    pub fn numbered(&mut self, stem: &str) -> String {
        let taken = self.taken.entry(stem.to_owned()).or_default();
        let number = (0..)
            .find(|number| !taken.contains(number))
            .unwrap_or_default();
        taken.insert(number);
        if number == 0 && stem != GENERATED {
            stem.to_owned()
        } else {
            format!("{stem}_{number}")
        }
    }

    /// Chooses the name of a selected expression without an alias: a column's own name, a struct
    /// field's name made unique, or else a generated one.
    pub(crate) fn for_expr(&mut self, expr: &Expr) -> String {
        match &expr.kind {
            ExprKind::Column { name, .. } => name.text.clone(),
            ExprKind::Field { name, .. } => self.numbered(stem_and_number(&name.text).0),
            _ => self.next(),
        }
    }
}

/// Splits a name such as `COL_2` into its stem and number, which is 0 if there is no such suffix.
fn stem_and_number(name: &str) -> (&str, u64) {
    let numbered = name
        .rsplit_once('_')
        .filter(|(_, digits)| !digits.starts_with('+'));
    numbered
        .and_then(|(stem, digits)| Some((stem, digits.parse().ok()?)))
        .unwrap_or((name, 0))
}

/// Expands a `SELECT` list into the name and expression of each output column. The callback `star`
/// supplies the columns that `*` or `source.*` stands for.
pub fn expand(
    items: &[SelectItem],
    scope: &Scope,
    star: impl FnMut(Option<&Name>) -> Result<Vec<(String, Expr)>>,
    names: &mut Names,
) -> Result<Vec<(String, Expr)>> {
    expand_with_sources(items, scope, star, |_| None, names)
}

/// Expands a select list into named expressions, calling `star` for each `*`. Also supports
/// `map->*` on a map column whose type was inferred by sampling an undeclared topic: each sampled
/// key becomes a column. For that, `origin` maps a column's position in `scope` to its stream or
/// table and its definition there.
pub(crate) fn expand_with_sources<'a>(
    items: &[SelectItem],
    scope: &Scope,
    mut star: impl FnMut(Option<&Name>) -> Result<Vec<(String, Expr)>>,
    origin: impl Fn(usize) -> Option<(&'a Source, &'a catalog::Column)>,
    names: &mut Names,
) -> Result<Vec<(String, Expr)>> {
    let mut columns = Vec::new();
    let mut copied_nodes = 0;
    for item in items {
        match item {
            SelectItem::Single {
                expr,
                alias: Some(alias),
            } => {
                columns.push((alias.text.clone(), expr.clone()));
            }
            SelectItem::Single { expr, alias: None } => {
                columns.push((names.for_expr(expr), expr.clone()));
            }
            SelectItem::All { source, span } => {
                columns.extend(star(source.as_ref()).map_err(|error| error.at(*span))?);
            }
            SelectItem::Fields(base) => {
                let members = members(base, scope, || sampled_map_keys(base, scope, &origin))?;
                copied_nodes += members.len() * base.walk().count();
                check_copies(copied_nodes, base)?;
                let expr = |kind| Expr {
                    kind,
                    span: base.span,
                };

                for (name, key) in members {
                    let base = Box::new(base.clone());
                    let kind = match key {
                        Some(key) => ExprKind::Subscript {
                            base,
                            index: Box::new(expr(ExprKind::Literal(Literal::String(key)))),
                        },
                        None => ExprKind::Field {
                            base,
                            name: Name::new(&name),
                        },
                    };
                    columns.push((name, expr(kind)));
                }
            }
        }
        check_column_limit(columns.len(), "columns")?;
    }
    Ok(columns)
}

/// Fails if a query has more than `MAX_COLUMNS` columns or similar items. `things` is the plural
/// noun for those items in the error message.
pub(crate) fn check_column_limit(count: usize, things: &str) -> Result<()> {
    let error = || {
        Error::new(
            ErrorKind::Limit,
            format!("A query has at most {MAX_COLUMNS} {things} (MAX_COLUMNS)."),
        )
    };
    if count > MAX_COLUMNS {
        Err(error())
    } else {
        Ok(())
    }
}

/// Fails at `place` if the number of copied expression nodes exceeds `MAX_COPIED_NODES`. Each use
/// of an alias and each field of `->*` copies an expression.
pub(crate) fn check_copies(nodes: usize, place: &Expr) -> Result<()> {
    let message = || {
        format!(
            "Aliases and short forms stand for more than {MAX_COPIED_NODES} terms (MAX_COPIED_NODES)."
        )
    };
    if nodes > MAX_COPIED_NODES {
        Err(Error::new(ErrorKind::Limit, message()).at(place.span))
    } else {
        Ok(())
    }
}

/// Expands `base->*` into column names, one for each field of a struct or key of a map. For a map,
/// `map_keys` supplies pairs of column name and original key, and the key is returned beside the
/// name.
fn members(
    base: &Expr,
    scope: &Scope,
    map_keys: impl FnOnce() -> Option<Vec<(String, String)>>,
) -> Result<Vec<(String, Option<String>)>> {
    let mut scope =
        Explosion::new(scope, [base])?.map_or_else(|| scope.clone(), |explosion| explosion.scope);
    for call in find_calls(&scope, [base], Expr::is_aggregate_call)? {
        let ty = Aggregate::new(&scope, &call)?.ty().clone();
        scope.push(Column::new(None, "", ty).computed(call));
    }

    let refuse = |sentence: String| Error::invalid(sentence).at(base.span);
    let compiled = scope.compile(base)?;
    if let Some(Type::Map(..)) = compiled.ty() {
        let keys = map_keys().ok_or_else(|| {
            refuse(format!(
                "The keys of the MAP {base} are not known here. Name each one: {base}['key']."
            ))
        })?;
        return Ok(keys
            .into_iter()
            .map(|(name, key)| (name, Some(key)))
            .collect());
    }

    let fields = compiled.ty().and_then(Type::fields);
    let fields =
        fields.ok_or_else(|| refuse(format!("Only a STRUCT has fields, but {base} is none.")))?;
    Ok(fields
        .iter()
        .map(|(name, _)| (name.clone(), None))
        .collect())
}

/// Lists the columns into which the map expression `path` can be expanded, as `(column name, map
/// key)` pairs. The keys come from sample records of a topic that has no declared stream or table;
/// `None` if there is no such sample. `origin` gives the source column behind an index in `scope`.
fn sampled_map_keys<'a>(
    path: &Expr,
    scope: &Scope,
    origin: impl Fn(usize) -> Option<(&'a Source, &'a catalog::Column)>,
) -> Option<Vec<(String, String)>> {
    let mut root = path;
    while let ExprKind::Field { base, .. } | ExprKind::Subscript { base, .. } = &root.kind {
        root = &**base;
    }
    let ExprKind::Column { source, name } = &root.kind else {
        return None;
    };

    let (source, column) = origin(scope.resolve(source.as_ref(), name).ok()?)?;
    source
        .observed
        .as_ref()?
        .map_keys(column, path, !scope.rules.is_postgres)
}

/// Finds the distinct calls of certain functions, such as aggregates, in the expressions `outputs`.
/// `is_wanted` selects the calls; one nested in a selected call is skipped. Column names in the
/// result are qualified with their source.
pub(crate) fn find_calls<'a>(
    scope: &Scope,
    outputs: impl IntoIterator<Item = &'a Expr>,
    is_wanted: fn(&Expr) -> bool,
) -> Result<Vec<Expr>> {
    let mut pending: Vec<&Expr> = outputs.into_iter().collect();
    pending.reverse();
    let mut found = Vec::new();
    while let Some(expr) = pending.pop() {
        if is_wanted(expr) {
            let call = scope.qualify(expr)?;
            if !found.contains(&call) {
                found.push(call);
                check_column_limit(found.len(), "aggregate or table functions")?;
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
pub(crate) struct Grouping {
    /// The expressions of `GROUP BY`.
    pub keys: Vec<Expression>,
    /// The aggregates that the outputs call, each once.
    pub aggregates: Vec<Aggregate>,
    /// The scope of the outputs. Its row has the keys, then the results of the aggregates.
    pub scope: Scope,
}

impl Grouping {
    /// Compiles a query's `GROUP BY` keys and its aggregate calls. The calls are collected from
    /// `outputs`, the expressions of the select list and `HAVING`.
    pub(crate) fn new<'a>(
        input: &Scope,
        group_by: &[Expr],
        outputs: impl IntoIterator<Item = &'a Expr>,
    ) -> Result<Grouping> {
        let mut grouping = Grouping {
            keys: Vec::new(),
            aggregates: Vec::new(),
            scope: Scope::for_groups(input),
        };
        for expr in group_by {
            let key = input.compile(expr)?;
            let ty = key
                .ty()
                .ok_or_else(|| Error::invalid("A bare NULL is no key of a group.").at(expr.span))?;
            grouping.scope.push_with_times(
                Column::new(None, "", ty.clone()).computed(input.qualify(expr)?),
                key.times(),
            );
            grouping.keys.push(key);
        }

        for call in find_calls(input, outputs, Expr::is_aggregate_call)? {
            let aggregate = Aggregate::new(input, &call)?;
            let column = Column::new(None, "", aggregate.ty().clone()).computed(call);
            grouping
                .scope
                .push_with_times(column, aggregate.times.as_ref());
            grouping.aggregates.push(aggregate);
        }
        Ok(grouping)
    }
}

/// The compiled table functions of a query, such as `EXPLODE`, which turn each input row into any
/// number of rows.
#[derive(Clone, Debug)]
pub(crate) struct Explosion {
    /// The scope of the outputs. Its row has the input's columns, then a value of each function.
    pub scope: Scope,
    /// The table functions, each of which evaluates to an array.
    pub(crate) functions: Vec<Expression>,
}

impl Explosion {
    /// Compiles the table functions, such as `EXPLODE`, that a query's output expressions call.
    /// Returns `None` if there are none.
    pub(crate) fn new<'a>(
        input: &Scope,
        outputs: impl IntoIterator<Item = &'a Expr>,
    ) -> Result<Option<Explosion>> {
        let mut explosion = Explosion {
            scope: input.clone(),
            functions: Vec::new(),
        };
        for call in find_calls(input, outputs, Expr::is_table_call)? {
            let function = Compiler::compile_with(input, &call, functions::compile_table_call)?;
            if let Some(ty) = function.ty() {
                explosion.scope.push_with_times(
                    Column::new(None, "", ty.clone()).computed(call),
                    function.times(),
                );
            }
            explosion.functions.push(function);
        }
        Ok((!explosion.functions.is_empty()).then_some(explosion))
    }

    /// Returns the indexes of the input columns that the table functions, such as `EXPLODE`, read.
    pub(crate) fn columns(&self) -> impl Iterator<Item = usize> {
        self.functions.iter().flat_map(Expression::columns).copied()
    }

    /// Evaluates the table functions, such as `EXPLODE`, on an input row. Yields their values for
    /// each output row, without the input's columns.
    pub(crate) fn results(
        &self,
        row: &[Value],
        context: &mut Context,
    ) -> impl Iterator<Item = Vec<Value>> + use<> {
        explode(&self.functions, row, context)
    }
}

/// Evaluates table functions, such as `EXPLODE`, on one input row. Their results are zipped: the
/// nth output row has the nth value of each function.
pub(crate) fn explode(
    functions: &[Expression],
    row: &[Value],
    context: &mut Context,
) -> ExplodedValues {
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

/// The values that SQL table functions, such as `EXPLODE`, have yet to emit for one input row.
/// There is one iterator for each function.
#[derive(Clone, Debug, Default)]
pub(crate) struct ExplodedValues(Vec<std::vec::IntoIter<Value>>);

impl Iterator for ExplodedValues {
    type Item = Vec<Value>;

    fn next(&mut self) -> Option<Vec<Value>> {
        let has_more = self.0.iter().any(|values| values.len() > 0);
        has_more.then(|| {
            self.0
                .iter_mut()
                .map(|values| values.next().unwrap_or_default())
                .collect()
        })
    }
}
