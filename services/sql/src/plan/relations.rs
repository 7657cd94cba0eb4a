//! The sources of a query with all their columns: what its names and its `*` stand for.

use super::joins::Joins;
use super::{Input, type_of};
use crate::catalog::{PSEUDO_COLUMNS, Source, WINDOW_BOUNDS, is_reserved};
use crate::expression::{Column, Scope};
use crate::format::check_key_type;
use crate::select::{self, Names};
use crate::syntax::{Expr, ExprKind, Literal, Name, Query, SelectItem, quoted};
use crate::{Error, Result, Type, functions};

/// The most streams and tables in one query. A record passes a few processors for each of them,
/// one within the call of the other.
const RELATIONS_MAX: usize = 32;

/// The streams and tables in a query's `FROM`, with the scope of all their columns.
pub(super) struct Relations {
    /// The sources, each with the name that qualifies its columns.
    pub all: Vec<(String, Source)>,
    pub scope: Scope,
}

impl Relations {
    /// Pairs each relation in the query's `FROM` and `JOIN` clauses with its entry in `sources`,
    /// and builds the scope of their columns.
    pub(super) fn new(query: &Query, sources: Vec<Source>) -> Result<Self> {
        let mut relations = Self {
            all: Vec::new(),
            scope: Scope::running(),
        };
        let is_star = |item: &SelectItem| matches!(item, SelectItem::All { .. });
        for (relation, mut source) in query.relations().zip(sources) {
            if source.changes.is_some() {
                let sentence = format!(
                    "{} is a table of change events. A query that ends or a materialized view can read it.",
                    crate::syntax::quoted(&source.name)
                );
                return Err(Error::invalid(sentence).at(relation.name.span));
            }
            source.is_starred |= source.open.is_some() && query.select.iter().any(is_star);
            let qualifier = relation.qualifier();
            relations
                .check_can_add(qualifier, &source)
                .map_err(|error| error.at(relation.name.span))?;

            // The bounds of the query's own windows hide those of its source.
            let is_hidden = |name: &str| query.window.is_some() && WINDOW_BOUNDS.contains(&name);
            for (name, ty) in source
                .fields()
                .into_iter()
                .filter(|(name, _)| !is_hidden(name))
            {
                relations
                    .scope
                    .push(Column::new(Some(&qualifier.text), &name, ty));
            }
            relations.all.push((qualifier.text.clone(), source));
        }

        for name in query.window.iter().flat_map(|_| WINDOW_BOUNDS) {
            relations.scope.push(Column::new(None, name, Type::BigInt));
        }
        Ok(relations)
    }

    /// Checks that a continuous query may also read `source`, under the name or alias `qualifier`.
    /// Fails if it would join too many sources, read a topic twice or use a name twice.
    fn check_can_add(&self, qualifier: &Name, source: &Source) -> Result<()> {
        if self.all.len() == RELATIONS_MAX {
            let message = format!(
                "A query joins at most {RELATIONS_MAX} streams and tables (RELATIONS_MAX)."
            );
            return Err(Error::new(crate::ErrorKind::Limit, message));
        }

        let message = if self.sources().any(|other| other.topic == source.topic) {
            format!(
                "A query that keeps running cannot read the topic {} twice. Join a copy of it.",
                source.topic
            )
        } else if self.all.iter().any(|(other, _)| *other == qualifier.text) {
            format!("Two sources are called {}.", quoted(&qualifier.text))
        } else {
            return Ok(());
        };
        Err(Error::invalid(message))
    }

    /// Iterates over the streams and tables that the query reads.
    pub(super) fn sources(&self) -> impl Iterator<Item = &Source> {
        self.all.iter().map(|(_, source)| source)
    }

    /// Returns `expr` with each column qualified by its source, so that two spellings compare
    /// equal.
    pub(super) fn qualify(&self, expr: &Expr) -> Result<Expr> {
        self.scope.qualify(expr)
    }

    /// Returns `query` with its select list's aliases replaced by their expressions in `WHERE`,
    /// `GROUP BY` and `HAVING`, and likewise the positions in `GROUP BY`. A column hides an alias.
    pub(super) fn without_aliases(&self, query: &Query) -> Result<Query> {
        let selected: Vec<_> = query
            .select
            .iter()
            .map_while(|item| match item {
                SelectItem::Single { expr, .. } => Some(expr),
                _ => None,
            })
            .collect();
        let mut plain = query.clone();
        for key in &mut plain.group_by {
            // `GROUP BY 1` is also ksqlDB's way to put all rows into one group.
            if let ExprKind::Literal(Literal::Integer(position @ 1..)) = key.kind
                && !selected.contains(&&*key)
                && let Some(expr) = selected.get(position as usize - 1)
                && !expr.walk().any(Expr::is_aggregate_call)
            {
                *key = (*expr).clone();
            }
        }

        let mut copied_nodes = 0;
        let clauses = plain.filter.iter_mut().chain(&mut plain.group_by);
        let mut pending: Vec<_> = clauses.chain(&mut plain.having).collect();
        while let Some(expr) = pending.pop() {
            match self.aliased(query, expr) {
                Some(meant) => {
                    copied_nodes += meant.walk().count();
                    select::check_copies(copied_nodes, expr)?;
                    *expr = meant.clone();
                }
                None => pending.extend(expr.operands_mut()),
            }
        }
        Ok(plain)
    }

    /// Returns the selected expression whose alias `expr` is, unless a column has that name.
    fn aliased<'a>(&self, query: &'a Query, expr: &Expr) -> Option<&'a Expr> {
        let ExprKind::Column { source: None, name } = &expr.kind else {
            return None;
        };
        if self.scope.resolve(None, name).is_ok() {
            return None;
        }
        query.select.iter().find_map(|item| match item {
            SelectItem::Single {
                expr,
                alias: Some(alias),
            } if alias.text == name.text => Some(expr),
            _ => None,
        })
    }

    /// Resolves the key expressions of `GROUP BY` or `PARTITION BY`, prefixing each column with its
    /// stream or table. Fails if an expression is repeated, or has a type that keys cannot have.
    /// `clause` names the clause in errors.
    pub(super) fn resolve_keys(&self, exprs: &[Expr], clause: &str) -> Result<Vec<Expr>> {
        let mut keys = Vec::new();
        for expr in exprs {
            let key = self.qualify(expr)?;
            check_key_type(&type_of(&self.scope, &key)?).map_err(|error| error.at(expr.span))?;
            if keys.contains(&key) {
                return Err(Error::invalid(format!("{clause} has {expr} twice.")).at(expr.span));
            }
            keys.push(key);
        }
        Ok(keys)
    }

    /// Returns qualified references to the key columns of the query's stream or table at `index`.
    pub(super) fn keys_of(&self, index: usize) -> Vec<Expr> {
        let (qualifier, source) = &self.all[index];
        source
            .keys()
            .map(|key| Expr::column(Some(qualifier), &key.name))
            .collect()
    }

    /// Iterates over the qualified column references in `expr`, such as `orders.id`. Each is given
    /// as its relation's index and the column's name.
    pub(super) fn columns<'a>(&'a self, expr: &'a Expr) -> impl Iterator<Item = (usize, &'a str)> {
        expr.walk().filter_map(|expr| match &expr.kind {
            ExprKind::Column {
                source: Some(source),
                name,
            } => Some((
                self.all
                    .iter()
                    .position(|(qualifier, _)| *qualifier == source.text)?,
                &*name.text,
            )),
            _ => None,
        })
    }

    /// Works out which columns must be read from each of the query's relations to evaluate `exprs`,
    /// in order of first use. Column references must already be qualified with their relation.
    pub(super) fn inputs<'a>(&'a self, exprs: impl Iterator<Item = &'a Expr>) -> Vec<Input> {
        let fields: Vec<_> = self.sources().map(Source::fields).collect();
        let mut inputs: Vec<_> = self
            .sources()
            .map(|source| Input {
                source: source.clone(),
                fields: Vec::new(),
            })
            .collect();
        for (index, name) in exprs.flat_map(|expr| self.columns(expr)) {
            let field = fields[index]
                .iter()
                .position(|(field_name, _)| field_name == name);
            let used = &mut inputs[index].fields;
            used.extend(field.filter(|field| !used.contains(field)));
        }
        inputs
    }

    /// Lets SQL expressions refer to the columns that `input` reads, by adding them to `scope`.
    /// Each is qualified by the name of the query's relation at `index`, as in `orders.id`.
    pub(super) fn add_columns_to_scope(&self, scope: &mut Scope, index: usize, input: &Input) {
        let fields = input.source.fields();
        for (name, ty) in input.fields.iter().map(|field| &fields[*field]) {
            scope.push(Column::new(Some(&self.all[index].0), name, ty.clone()));
        }
    }

    /// Returns a generator of names for unnamed columns. It avoids the names of the source columns
    /// that `*` would select.
    pub(super) fn name_generator(&self) -> Names {
        Names::new(
            self.sources()
                .flat_map(|source| {
                    source
                        .columns
                        .iter()
                        .filter(|column| source.is_in_star(&column.name))
                })
                .map(|column| column.name.as_str()),
        )
    }

    /// Expands a query's `SELECT` list, including any `*`, into each output column's name and
    /// expression. Column references are qualified with their relation's name.
    pub(super) fn select(
        &self,
        query: &Query,
        joins: &Joins,
        partition_by: Option<&[Expr]>,
        is_persistent: bool,
    ) -> Result<Vec<(String, Expr)>> {
        let mut items = query.select.clone();
        for item in &mut items {
            if let SelectItem::Single { expr, alias } = item {
                if query.window.is_some() {
                    let is_persistent_join = is_persistent && self.all.len() > 1;
                    unqualify_window_bounds(expr, is_persistent_join.then(|| &*self.all[0].0))?;
                }

                // Report an unknown function first, since other errors follow from it.
                if let Some(call) = expr.walk().find(|node| is_unknown_call(node)) {
                    self.scope.compile(call)?;
                }
                self.name_column(expr, alias, is_persistent)?;
            }
        }

        let star = |source: Option<&Name>| {
            let mut columns = self.expand_star(source, joins, partition_by)?;
            // A sink has the bounds in its keys.
            columns.retain(|(name, _)| !(is_persistent && WINDOW_BOUNDS.contains(&&**name)));
            Ok(columns)
        };
        let origin = |position: usize| {
            let wanted = self.scope.columns().get(position)?;
            let (_, source) = self
                .all
                .iter()
                .find(|(name, _)| Some(name) == wanted.source.as_ref())?;
            Some((
                source,
                source
                    .columns
                    .iter()
                    .find(|column| column.name == wanted.name)?,
            ))
        };

        let selected = select::expand_with_sources(
            &items,
            &self.scope,
            star,
            origin,
            &mut self.name_generator(),
        )?;
        selected
            .into_iter()
            .map(|(name, expr)| Ok((name, self.qualify(&expr)?)))
            .collect()
    }

    /// Fills in the `alias` of a selected column that has no `AS`. The default is the column's
    /// name, prefixed with its source's name if several sources have that column. Fails for a
    /// reserved name, unless a non-persistent query selects that column under its own name.
    fn name_column(
        &self,
        expr: &Expr,
        alias: &mut Option<Name>,
        is_persistent: bool,
    ) -> Result<()> {
        let mut own_name = None;
        if let ExprKind::Column { source, name } = self.qualify(expr)?.kind {
            let holders = self
                .sources()
                .filter(|source| source.columns.iter().any(|column| column.name == name.text));
            let is_pseudo = PSEUDO_COLUMNS
                .iter()
                .any(|(pseudo, _)| *pseudo == name.text);
            let text = match source {
                Some(source) if is_pseudo || holders.count() > 1 => {
                    self.output_name(&source.text, &name.text)
                }
                _ => name.text.clone(),
            };
            alias.get_or_insert(Name {
                text,
                span: expr.span,
            });
            own_name = Some(name.text);
        }

        match alias {
            Some(Name { text, span })
                if is_reserved(&text.to_uppercase())
                    && (is_persistent || own_name.as_ref() != Some(text)) =>
            {
                Err(Error::invalid(format!(
                    "{text} is a reserved column name. Give the column another with AS."
                ))
                .at(*span))
            }
            _ => Ok(()),
        }
    }

    /// Returns a column's name in the query's result. A join prefixes it with its source's
    /// `qualifier`, so that `O.ID` becomes `O_ID`.
    fn output_name(&self, qualifier: &str, name: &str) -> String {
        if self.all.len() > 1 {
            format!("{qualifier}_{name}")
        } else {
            name.to_owned()
        }
    }

    /// Expands `*` in a select list into named columns, in ksqlDB's order. For `source.*`, `only`
    /// names the source.
    fn expand_star(
        &self,
        only: Option<&Name>,
        joins: &Joins,
        partition_by: Option<&[Expr]>,
    ) -> Result<Vec<(String, Expr)>> {
        let is_chosen = |qualifier: &str| only.is_none_or(|name| name.text == qualifier);
        if let Some(name) = only
            && !self.all.iter().any(|(qualifier, _)| is_chosen(qualifier))
        {
            let known = self.all.iter().map(|(qualifier, _)| qualifier.as_str());
            return Err(Error::unknown("source", &name.text, known).at(name.span));
        }

        let mut columns = Vec::new();
        for (qualifier, source) in self
            .all
            .iter()
            .filter(|(qualifier, _)| is_chosen(qualifier))
        {
            let names =
                star_column_names(source, partition_by.is_some(), self.all.len() > 1).into_iter();
            columns.extend(names.map(|name| {
                (
                    self.output_name(qualifier, name),
                    Expr::column(Some(qualifier), name),
                )
            }));
        }

        let synthetic = if only.is_none() {
            &joins.synthetic_keys[..]
        } else {
            &[]
        };
        let synthetic = synthetic
            .iter()
            .map(|(_, name, _)| (name.clone(), Expr::column(None, name)));
        let Some(keys) = partition_by else {
            return Ok(synthetic.chain(columns).collect());
        };
        columns.extend(synthetic);

        let mut names = self.name_generator();
        let mut named =
            |key: &Expr| match (columns.iter().position(|(_, expr)| expr == key), &key.kind) {
                (Some(index), _) => columns.remove(index),
                (None, ExprKind::Column { name, .. }) => (name.text.clone(), key.clone()),
                (None, _) => (names.for_expr(key), key.clone()),
            };
        let keys: Vec<_> = keys.iter().map(&mut named).collect();
        Ok([keys, columns].concat())
    }
}

/// Returns the column names to which `*` expands for a source. Key columns come first, but follow
/// the value columns if `PARTITION BY` sets a new key.
fn star_column_names(source: &Source, has_new_key: bool, is_joined: bool) -> Vec<&str> {
    let keys: Vec<_> = source.keys().map(|column| column.name.as_str()).collect();
    let values: Vec<_> = source
        .values()
        .chain(source.headers())
        .map(|column| column.name.as_str())
        .filter(|name| source.is_in_star(name))
        .collect();
    let bounds = source.window.iter().flat_map(|_| WINDOW_BOUNDS).collect();

    match (has_new_key, is_joined) {
        (false, _) => [keys, bounds, values].concat(),
        (true, false) => [bounds, values, keys].concat(),
        (true, true) => [
            values,
            PSEUDO_COLUMNS.map(|(name, _)| name).into(),
            keys,
            bounds,
        ]
        .concat(),
    }
}

/// Tells whether the expression is a call to a function that does not exist.
fn is_unknown_call(expr: &Expr) -> bool {
    matches!(&expr.kind, ExprKind::Call { name, .. } if functions::find(&name.text).is_none())
}

/// Rewrites `s.WINDOWSTART` and `s.WINDOWEND` in `expr` without the `s.`, since an aggregation's
/// window belongs to no source. `first` is the first source's name if the query has a join. ksqlDB
/// requires the qualifier in such a query, so a missing qualifier is an error that suggests
/// `first`.
fn unqualify_window_bounds(expr: &mut Expr, first: Option<&str>) -> Result<()> {
    match &mut expr.kind {
        ExprKind::Column { source, name } if WINDOW_BOUNDS.contains(&&*name.text) => {
            match (source.take(), first) {
                (None, Some(first)) => Err(Error::invalid(format!(
                    "After a join, write {}.{}.",
                    quoted(first),
                    name.text
                ))
                .at(name.span)),
                _ => Ok(()),
            }
        }
        _ => expr
            .operands_mut()
            .into_iter()
            .try_for_each(|operand| unqualify_window_bounds(operand, first)),
    }
}
