//! The relations of a `FROM`, and the names of their columns.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;

use super::names::{Namespace, as_table_function};
use super::{Pipeline, PlannedBlock, Planner};
use crate::bounded::Input;
use crate::catalog::{self, is_reserved};
use crate::expression::{Column, Compiler, Expression, Scope};
use crate::syntax::select::{FromItem, Origin};
use crate::syntax::{Comparison, Expr, ExprKind, JoinKind, Name, Query, SourceKind, SubqueryUsage};
use crate::{Error, Result, Type, functions};

/// The tables and subqueries of a `FROM` clause, with the names by which the columns of their
/// joined row are resolved.
pub(super) struct Relations {
    pub(crate) space: Rc<Namespace>,
    pub relations: Vec<Relation>,
    /// The columns of `*`.
    star: Vec<(String, Expr)>,
}

/// One item of a `FROM` clause, with its columns and its join conditions.
pub(super) struct Relation {
    qualifier: String,
    pub source: Source,
    /// The relation's own columns. `columns` is their range in the joined row.
    pub scope: Scope,
    pub columns: Range<usize>,
    star: Vec<(String, Expr)>,
    /// The number of leading columns of `star` that form a table's key.
    keys: usize,
    pub rows: u64,
    /// How it is joined to the relations before it.
    pub kind: JoinKind,
    pub on: Vec<Expr>,
    /// The columns in which `->*` expands a map.
    pub expanded: RefCell<Vec<catalog::Column>>,
}

/// The origin of a relation's rows.
pub(super) enum Source {
    Input(usize, Box<Input>),
    /// A subquery, with the index of its block unless the statement also reads it elsewhere.
    Block(Pipeline, Option<usize>),
    /// A table function or lateral subquery, evaluated for each row of the preceding relations.
    Elements {
        array: Expression,
        are_rows: bool,
    },
}

/// A resolved `FROM` item, before its column aliases are applied.
struct ResolvedFromItem {
    source: Source,
    columns: Vec<(String, Type)>,
    /// The implied time type of each leading column: see `expression/times.rs`.
    times: Vec<Option<Type>>,
    /// The estimated number of rows.
    rows: u64,
}

impl Planner<'_> {
    /// Resolves the items of a `FROM` clause, and binds their join conditions.
    pub(super) fn relations(&mut self, query: &Query, items: &[FromItem]) -> Result<Relations> {
        let mut from = Relations {
            space: Rc::new(Namespace::new(&self.scope)),
            relations: Vec::new(),
            star: Vec::new(),
        };
        for (index, (named, item)) in query.relations().zip(items).enumerate() {
            let qualifier = named.qualifier();
            let join = index.checked_sub(1).map(|index| &query.joins[index]);
            if from
                .relations
                .iter()
                .any(|earlier| earlier.qualifier == qualifier.text)
            {
                return Err(Error::invalid(format!(
                    "The query has {qualifier} twice. Give each an alias."
                ))
                .at(qualifier.span));
            }

            let opened = self.resolve_from_item(query, &item.origin, qualifier, &from.space)?;
            let mut relation = self.relation(qualifier, &item.columns, opened)?;
            relation.kind = join.map_or(JoinKind::Inner, |join| join.kind);
            if matches!(
                (&relation.source, relation.kind),
                (Source::Elements { .. }, JoinKind::Right | JoinKind::Full)
            ) {
                return Err(Error::not_built(
                    "A RIGHT or FULL join with a function or a lateral subquery",
                )
                .at(qualifier.span));
            }

            from.add(relation, item.using.as_deref())?;
            from.relations[index].on.extend(self.bind_all(
                join.map(|join| &join.on),
                &from.space,
                &[],
            )?);
        }
        Ok(from)
    }

    /// Finds the row source, columns and estimated size of a `FROM` item, planning it if it is a
    /// subquery.
    fn resolve_from_item(
        &mut self,
        query: &Query,
        origin: &Origin,
        qualifier: &Name,
        space: &Rc<Namespace>,
    ) -> Result<ResolvedFromItem> {
        let columns = |planned: &PlannedBlock| {
            planned
                .names
                .iter()
                .cloned()
                .zip(
                    planned
                        .types
                        .iter()
                        .map(|ty| ty.clone().unwrap_or(Type::String)),
                )
                .collect::<Vec<_>>()
        };
        Ok(match *origin {
            Origin::Input(position) => {
                let input = self.inputs[position]
                    .clone()
                    .for_block(query, |name| self.raw_columns.contains(&name));
                let columns = input.columns(self.is_postgres());
                let rows = input.records.unwrap_or(0);
                let times = columns
                    .iter()
                    .enumerate()
                    .map(|(at, (_, ty))| input.as_source()?.times(at, ty))
                    .collect();
                ResolvedFromItem {
                    source: Source::Input(position, Box::new(input)),
                    columns,
                    times,
                    rows,
                }
            }
            Origin::Named(position) => {
                let planned = self.named[position]
                    .clone()
                    .expect("a query of WITH is planned before its uses");
                let mut columns = columns(&planned);
                rename(
                    &mut columns,
                    &Vec::from_iter(0..planned.types.len()),
                    &self.select.named[position].columns,
                )?;

                let named = &self.select.named[position];
                let source = Source::Block(planned.flow, (named.uses == 1).then_some(named.block));
                ResolvedFromItem {
                    source,
                    columns,
                    times: planned.times,
                    rows: planned.rows,
                }
            }
            Origin::Block { block, is_lateral } => {
                let seen = if is_lateral {
                    Rc::clone(space)
                } else {
                    Rc::new(Namespace::new(&self.scope))
                };
                let (planned, outer) = self.plan_subquery(&seen, block)?;
                let columns = columns(&planned);
                let times = planned.times.clone();

                if outer.is_empty() {
                    return Ok(ResolvedFromItem {
                        source: Source::Block(planned.flow, Some(block)),
                        columns,
                        times,
                        rows: planned.rows,
                    });
                }

                let array = space.scope.compile(&self.register_subquery(
                    SubqueryUsage::Rows,
                    planned,
                    outer,
                    Vec::new(),
                ))?;
                ResolvedFromItem {
                    source: Source::Elements {
                        array,
                        are_rows: true,
                    },
                    columns,
                    times,
                    rows: 0,
                }
            }
            Origin::Function {
                ref call,
                has_ordinality,
            } => {
                let mut opened = self.function(call, qualifier, space)?;
                if has_ordinality {
                    opened
                        .columns
                        .push((self.in_dialect_case("ORDINALITY"), Type::BigInt));
                }
                opened
            }
        })
    }

    /// Plans a function call in a `FROM` clause. A table function may yield many rows, and any
    /// other function yields exactly one.
    fn function(
        &mut self,
        call: &Expr,
        qualifier: &Name,
        space: &Rc<Namespace>,
    ) -> Result<ResolvedFromItem> {
        let mut call = self.bind(call, space, &[])?;
        as_table_function(&mut call);
        if !call.is_table_call() {
            call = Expr::call("EXPLODE", vec![Expr::new(ExprKind::Array(vec![call]))]);
        }

        let array = Compiler::compile_with(&space.scope, &call, functions::compile_table_call)?;
        let columns = match (array.ty().cloned().unwrap_or(Type::String), call.as_call()) {
            (ty, Some((name, _))) if name.contains("_ARRAY_ELEMENTS") => {
                vec![(self.in_dialect_case("VALUE"), ty)]
            }
            (Type::Struct(fields), Some((name, _)))
                if name.contains("_EACH") || name == "PG_GET_KEYWORDS" =>
            {
                fields
                    .into_iter()
                    .map(|(name, ty)| (self.in_dialect_case(&name), ty))
                    .collect()
            }
            (ty, _) => vec![(qualifier.text.clone(), ty)],
        };

        let times = vec![array.times().cloned()];
        let are_rows = columns.len() > 1;
        Ok(ResolvedFromItem {
            source: Source::Elements { array, are_rows },
            columns,
            times,
            rows: 0,
        })
    }

    /// Builds the planner's relation for a resolved `FROM` item. Its columns are qualified by
    /// `qualifier` and renamed to the aliases in `names`.
    fn relation(
        &self,
        qualifier: &Name,
        names: &[Name],
        ResolvedFromItem {
            source,
            mut columns,
            times,
            rows,
        }: ResolvedFromItem,
    ) -> Result<Relation> {
        let (starred, keys, declared) = match &source {
            Source::Input(_, input) => {
                let is_table = input
                    .as_source()
                    .is_some_and(|source| source.kind == SourceKind::Table);
                (
                    input.star_columns().concat(),
                    if is_table {
                        input.star_columns()[0].len()
                    } else {
                        0
                    },
                    true,
                )
            }
            _ => ((0..columns.len()).collect(), 0, false),
        };

        rename(&mut columns, &starred, names)?;
        let mut scope = self.scope.clone();
        let counts = name_counts(&columns);
        for (position, (name, ty)) in columns.iter().enumerate() {
            // Columns with duplicate names can be selected only by `*`.
            let name = if counts[&**name] > 1 {
                format!("{name}:{position}")
            } else {
                name.clone()
            };
            let column = Column::new(Some(&qualifier.text), name, ty.clone());
            scope.push_with_times(column, times.get(position).and_then(Option::as_ref));
        }

        let label = |name: &String| {
            if declared && is_reserved(name) {
                self.in_dialect_case(name)
            } else {
                name.clone()
            }
        };
        let star = starred
            .iter()
            .map(|at| {
                (
                    label(&columns[*at].0),
                    Expr::column(Some(&qualifier.text), &scope.columns()[*at].name),
                )
            })
            .collect();

        Ok(Relation {
            qualifier: qualifier.text.clone(),
            source,
            columns: 0..0,
            scope,
            star,
            keys,
            rows,
            kind: JoinKind::Inner,
            on: Vec::new(),
            expanded: RefCell::default(),
        })
    }
}

impl Relations {
    /// Adds the next item of a `FROM` clause, whose columns follow those of the earlier items. Each
    /// column named in `using` becomes a join condition, and appears only once in `*`. An empty
    /// `using` means a natural join.
    fn add(&mut self, mut relation: Relation, using: Option<&[Name]>) -> Result<()> {
        let shared = self
            .star
            .iter()
            .filter(|(name, _)| relation.star.iter().any(|column| column.0 == *name));
        let names = match using {
            Some([]) => shared.map(|(name, _)| Name::new(name)).collect(),
            _ => using.unwrap_or_default().to_vec(),
        };
        self.star.extend(relation.star.clone());

        let space = Rc::make_mut(&mut self.space);
        for name in names.iter().rev() {
            let left = space.find(None, name)?;
            let right = Namespace::new(&relation.scope).find(None, name)?;
            self.star
                .retain(|(_, expr)| *expr != left && *expr != right);
            relation
                .on
                .push(left.clone().comparison(Comparison::Equal, right.clone()));

            let merged = match relation.kind {
                JoinKind::Inner | JoinKind::Left => left,
                JoinKind::Right => right,
                JoinKind::Full => Expr::call("COALESCE", vec![left, right]),
            };
            self.star.insert(0, (name.text.clone(), merged.clone()));
            space.merged.push((name.text.clone(), merged));
        }

        let start = space.scope.columns().len();
        for (position, column) in relation.scope.columns().iter().enumerate() {
            space
                .scope
                .push_with_times(column.clone(), relation.scope.times(position));
        }

        relation.columns = start..space.scope.columns().len();
        // `unnest(items) item` is a relation and its one column, so `item.name` is a field of that.
        if let (Source::Elements { .. }, [(name, column), ..]) =
            (&relation.source, &relation.star[..])
            && *name == relation.qualifier
        {
            space.elements.push((name.clone(), column.clone()));
        }

        // The name of a function's relation stands for its value, unless a column has that name.
        if let (
            Source::Elements {
                are_rows: false, ..
            },
            [(_, column)],
        ) = (&relation.source, &relation.star[..])
            && space
                .scope
                .columns()
                .iter()
                .all(|column| !column.name.eq_ignore_ascii_case(&relation.qualifier))
        {
            space
                .merged
                .push((relation.qualifier.clone(), column.clone()));
        }

        space.row = (self.relations.is_empty() && space.scope.rules.is_postgres).then(|| {
            let fields = relation
                .star
                .iter()
                .map(|(name, column)| (Name::new(name), column.clone()));
            (
                relation.qualifier.clone(),
                Expr::new(ExprKind::Struct(fields.collect())),
            )
        });
        self.relations.push(relation);
        Ok(())
    }

    /// Expands `*` or `source.*`. In ksqlDB's dialect a name that two relations share is prefixed
    /// with its relation's name.
    pub(super) fn expand_star(&self, source: Option<&Name>) -> Result<Vec<(String, Expr)>> {
        let source = source
            .map(|source| self.space.scope.source(source))
            .transpose()?;
        let star = self
            .relations
            .iter()
            .find(|relation| Some(&*relation.qualifier) == source)
            .map_or(&self.star, |relation| &relation.star);
        if star.is_empty() {
            return Err(Error::invalid("* needs a FROM."));
        }

        let counts = name_counts(star);
        let label = |name: &String, expr: &Expr| match &expr.kind {
            ExprKind::Column {
                source: Some(source),
                ..
            } if counts[&**name] > 1 && !self.space.scope.rules.is_postgres => {
                format!("{}_{name}", source.text)
            }
            _ => name.clone(),
        };
        Ok(star
            .iter()
            .map(|(name, expr)| (label(name, expr), expr.clone()))
            .collect())
    }

    /// Marks the map column at `position` of the joined row as expanded by SQL's `->*`, which
    /// yields one column per key. Returns the column's stream or table and its definition, or
    /// `None` if it is not read from a topic.
    pub(super) fn mark_map_expanded(
        &self,
        position: usize,
    ) -> Option<(&catalog::Source, &catalog::Column)> {
        let relation = self
            .relations
            .iter()
            .find(|relation| relation.columns.contains(&position))?;
        let Source::Input(_, input) = &relation.source else {
            return None;
        };
        let source = input.as_source()?;
        let column = source.columns.get(position - relation.columns.start)?;
        relation.expanded.borrow_mut().push(column.clone());
        Some((source, column))
    }

    /// Iterates over the names of the columns that `*` would select. A name generated for an
    /// unnamed column must not clash with them.
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.star.iter().map(|(name, _)| &**name)
    }

    /// Tells whether `expr` is a key column of the table that the query reads. Always false unless
    /// the `FROM` clause holds a single table.
    pub(super) fn is_key(&self, expr: &Expr) -> bool {
        matches!(&self.relations[..], [only] if only.star[..only.keys].iter().any(|(_, key)| key == expr))
    }
}

/// Counts how often each column name occurs.
fn name_counts<T>(columns: &[(String, T)]) -> BTreeMap<&str, usize> {
    let mut counts = BTreeMap::new();
    columns
        .iter()
        .for_each(|(name, _)| *counts.entry(&**name).or_default() += 1);
    counts
}

/// Applies the column aliases `names` to the columns at `positions`, and fails if there are more
/// aliases than positions.
fn rename(columns: &mut [(String, Type)], positions: &[usize], names: &[Name]) -> Result<()> {
    positions
        .iter()
        .zip(names)
        .for_each(|(at, name)| columns[*at].0.clone_from(&name.text));
    names.get(positions.len()).map_or(Ok(()), |name| {
        Err(Error::invalid("There are more names than columns.").at(name.span))
    })
}
