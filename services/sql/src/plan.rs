//! [`Plan`]: a push or persistent query with its names resolved and its types checked.
//!
//! Rows hold only the columns that the query uses. A row passes the steps in the order of the
//! plan's fields, and a join puts the rows of its two sides one after the other.

mod aggregation;
mod condition;
mod joins;
mod relations;
mod result;

use std::sync::atomic::Ordering;

pub(crate) use self::aggregation::Aggregation;
use self::joins::Joins;
pub(crate) use self::joins::{JoinStep, Side, Strategy};
use self::relations::Relations;
use self::result::Selection;
pub(crate) use self::result::check_matches_sink;
use crate::catalog::{Column, Creation, Settings, Source, SourceWindow};
use crate::expression::{Expression, Scope};
use crate::format::Format;
use crate::select::Explosion;
use crate::syntax::{Emit, Expr, ExprKind, JoinKind, Literal, Query, SourceKind, quoted};
use crate::{Error, Result, Type};

/// The destination of a query's rows: the client, a new stream or table, the stream of an `INSERT
/// INTO`, or a source table's state stores.
#[derive(Clone, Copy)]
pub(crate) enum Target<'a> {
    /// A push query's rows have no key of their own.
    Client,
    /// The stream or table that the statement creates.
    New,
    /// The stream of an `INSERT INTO`.
    Existing(&'a Source),
    /// The stores of a source table.
    Stores,
}

/// A push or persistent query with its names resolved and its types checked, from which its
/// topology is built.
pub(crate) struct Plan {
    pub inputs: Vec<Input>,
    /// The join of each input after the first.
    pub joins: Vec<JoinStep>,
    /// The parts of the last join's key that no column holds. They are appended to the row.
    pub(crate) appended_keys: Vec<usize>,
    pub filter: Option<Expression>,
    /// The new key; none of its columns for `PARTITION BY NULL`.
    pub(crate) partition_by: Option<Vec<Expression>>,
    pub(crate) explosion: Option<Explosion>,
    pub(crate) aggregation: Option<Aggregation>,
    /// The columns of the result that are not in its key.
    pub values: Vec<Expression>,
    /// The key's columns, then those of `values`.
    pub columns: Vec<Column>,
    /// For each of `values`, its position among the key's columns and the window's bounds, if it
    /// repeats one. A client gets these of a deleted row.
    pub(crate) repeated_keys: Vec<Option<usize>>,
    pub kind: SourceKind,
    pub window: Option<SourceWindow>,
    /// The lines that `EXPLAIN` shows.
    pub steps: Vec<String>,
    /// Plans that agree in this can use each other's stores and internal topics.
    pub state: String,
    /// `None` for a query of planner version 1 or 2, whose windows have ksqlDB's grace periods.
    pub(crate) creation: Option<Creation>,
    /// Whether it uses a struct as a whole, and so needs the fields that it does not name.
    pub(crate) reads_objects: bool,
    /// A count that differs between two plans of one query if only one divides integers somewhere.
    pub(crate) integer_divisions: usize,
}

/// A stream or table that a query reads, with the columns that it uses.
pub(crate) struct Input {
    pub source: Source,
    /// The positions in [`Source::fields`] of the row's columns.
    pub fields: Vec<usize>,
}

impl Plan {
    /// Plans a push or persistent query. `sources` holds the streams and tables that it reads, and
    /// `partitions` their partition counts. An empty `partitions` treats all sources as
    /// co-partitioned. That suits a query run in a single task, and reproduces the plans of planner
    /// version 1.
    pub(crate) fn new(
        query: &Query,
        sources: Vec<Source>,
        partitions: &[i32],
        target: Target<'_>,
        settings: &Settings,
        creation: Option<Creation>,
    ) -> Result<Self> {
        let is_persistent = !matches!(target, Target::Client);
        check_clauses(query, is_persistent)?;
        let mut relations = Relations::new(query, sources)?;
        let query = &relations.without_aliases(query)?;
        if matches!(target, Target::New | Target::Existing(_)) {
            check_persistent(query, &relations)?;
        }

        let joins = Joins::new(query, &mut relations, partitions, settings)?;
        let filter = query
            .filter
            .as_ref()
            .map(|filter| relations.qualify(filter))
            .transpose()?;
        let filter = conjunction(joins.filters.iter().cloned().chain(filter).collect());
        let partition_by = partition_by(query, &relations, &joins)?;
        let selected = relations.select(query, &joins, partition_by.as_deref(), is_persistent)?;
        let grouped = aggregation::Clauses::new(query, &relations, &selected, is_persistent)?;
        let keys = match (
            grouped
                .as_ref()
                .map(|aggregation| &aggregation.group_by)
                .or(partition_by.as_ref()),
            &joins.keys,
        ) {
            (Some(keys), _) => keys.iter().map(|key| vec![key.clone()]).collect(),
            (None, keys) => keys.clone(),
        };

        let selection = Selection::new(selected, &keys, &relations, is_persistent)?;

        // An aggregation's columns come first, so that a new filter leaves them in their places.
        let stored = grouped
            .iter()
            .flat_map(|aggregation| aggregation.stored_expressions(&selection.values));
        let others = joins
            .expressions()
            .chain(&filter)
            .chain(partition_by.iter().flatten());
        let inputs = relations.inputs(
            stored
                .chain(others)
                .chain(selection.values.iter().map(|(_, value)| value)),
        );
        let (join_steps, mut scope) = joins.compile(&relations, &inputs)?;
        scope.rules.collect_list_limit = settings.count("ksql.functions.collect_list.limit");
        scope.rules.collect_set_limit = settings.count("ksql.functions.collect_set.limit");

        let compile = |keys: &Vec<Expr>| {
            keys.iter()
                .map(|key| scope.compile(key))
                .collect::<Result<Vec<_>>>()
        };
        let mut plan = Self {
            joins: join_steps,
            appended_keys: joins
                .synthetic_keys
                .iter()
                .map(|(position, ..)| *position)
                .collect(),
            filter: filter
                .as_ref()
                .map(|filter| scope.compile_condition(filter, "WHERE"))
                .transpose()?,
            partition_by: partition_by.as_ref().map(compile).transpose()?,
            explosion: Explosion::new(&scope, selection.values.iter().map(|(_, expr)| expr))?,
            aggregation: None,
            values: Vec::new(),
            columns: Vec::new(),
            repeated_keys: Vec::new(),
            kind: joins.kind,
            window: inputs[0].source.window,
            steps: inputs
                .iter()
                .map(Input::describe)
                .chain(joins.describe())
                .collect(),
            state: String::new(),
            creation,
            reads_objects: false,
            integer_divisions: 0,
            inputs,
        };

        if !plan.joins.is_empty() {
            plan.state = plan.steps.join("\n");
        }
        plan.steps
            .extend(filter.map(|filter| format!("FILTER {filter}")));
        plan.steps
            .extend(partition_by.map(|keys| format!("PARTITION BY {}", comma_separated(&keys))));

        let scope =
            plan.add_explode_or_aggregate(grouped, &joins, &selection, scope, is_persistent)?;
        if let Some(aggregation) = &mut plan.aggregation {
            // Records without a key lie in any partition, and are one group.
            let has_scattered_nulls =
                plan.joins.is_empty() && partitions.iter().any(|count| *count > 1);
            aggregation.is_keyed &= !has_scattered_nulls || creation.is_none();
            aggregation.groups_nulls = !aggregation.is_keyed || !has_scattered_nulls;
        }
        selection.finish(&mut plan, &scope, target)?;
        plan.reads_objects = scope.whole_objects.load(Ordering::Relaxed) > 0;
        plan.integer_divisions = scope.integer_divisions.load(Ordering::Relaxed);
        Ok(plan)
    }

    /// Tells whether an outer join holds unmatched events back until their windows close.
    pub(crate) fn buffers_unmatched(&self) -> bool {
        let mut outer = self
            .joins
            .iter()
            .filter(|join| join.kind != JoinKind::Inner);
        outer.any(|join| match join.strategy {
            Strategy::Streams(within) => within.grace_ms.is_some() || self.creation.is_some(),
            _ => false,
        })
    }

    /// Tells whether the query must commit its state atomically with its output. A replay could
    /// otherwise subtract a changed row twice, never delete a group that has left `HAVING`, or take
    /// a distinct value for counted.
    pub(crate) fn needs_transactions(&self) -> bool {
        let deletes_groups = |aggregation: &Aggregation| {
            !aggregation.is_final
                && (aggregation.having.is_some() || self.window == Some(SourceWindow::Session))
        };
        self.inputs[0].source.kind == SourceKind::Table
            || self.aggregation.as_ref().is_some_and(|aggregation| {
                deletes_groups(aggregation) || aggregation.has_distinct_inputs()
            })
    }

    /// Returns the types of the columns of a row that has passed all joins.
    pub(crate) fn row_types(&self) -> Vec<Type> {
        let of_input = |Input { source, fields }: &Input| {
            let all = source.fields();
            Vec::from_iter(fields.iter().map(|field| all[*field].1.clone()))
        };
        self.inputs.iter().flat_map(of_input).collect()
    }

    /// Tells whether the query must decode the whole record key of its input `index`, as it must
    /// for a table. Otherwise only the key columns that expressions use are needed.
    pub(crate) fn needs_whole_key(&self, index: usize) -> bool {
        match (self.joins.get(index.saturating_sub(1)), &self.aggregation) {
            _ if self.inputs[index].source.kind == SourceKind::Table => true,
            (Some(join), _) => if index == 0 { &join.left } else { &join.right }
                .key
                .is_none(),
            (None, Some(aggregation)) => aggregation.is_keyed,
            (None, None) => true,
        }
    }

    /// Tells whether input `index` is joined by its existing key, without repartitioning.
    pub(crate) fn joins_in_place(&self, index: usize) -> bool {
        let side = self
            .joins
            .get(index.saturating_sub(1))
            .map(|join| if index == 0 { &join.left } else { &join.right });
        side.is_some_and(|side| !side.is_repartitioned && side.key.is_none())
    }

    /// Tells whether the query reads input `index` from its earliest offset, according to
    /// `auto.offset.reset`. Without that setting, tables are read from the start and streams are
    /// not. A table in a join is always read from the start.
    pub(crate) fn reads_from_start(&self, index: usize, settings: &Settings) -> bool {
        let is_table = self.inputs[index].source.kind == SourceKind::Table;
        let is_asked = settings
            .get("auto.offset.reset")
            .map_or(is_table, |reset| reset == "earliest");
        is_asked || (is_table && !self.joins.is_empty())
    }

    /// Returns one entry for each column that the query reads from its first input: the column's
    /// index within the record key, or `None` if it is not a key column.
    pub(crate) fn key_columns(&self) -> Vec<Option<usize>> {
        let Input { source, fields } = &self.inputs[0];
        fields
            .iter()
            .map(|field| {
                source
                    .keys()
                    .position(|key| Some(key) == source.columns.get(*field))
            })
            .collect()
    }

    /// Adds the query's table functions, such as `EXPLODE`, or its aggregation to the plan; having
    /// both is an error. Returns the scope, the columns that the select list can then use.
    fn add_explode_or_aggregate(
        &mut self,
        grouped: Option<aggregation::Clauses>,
        joins: &Joins,
        selection: &Selection,
        scope: Scope,
        is_persistent: bool,
    ) -> Result<Scope> {
        match (&self.explosion, grouped) {
            (None, None) => Ok(scope),
            (Some(_), Some(_)) => Err(Error::invalid(
                "Table functions cannot be used with aggregations.",
            )),
            (Some(_), None) if self.inputs[0].source.kind == SourceKind::Table => Err(
                Error::invalid("Table functions need a stream: a table has one row for each key."),
            ),
            (Some(explosion), None) => {
                self.steps.push("FLAT MAP".to_owned());
                Ok(explosion.scope.clone())
            }
            (None, Some(clauses)) => {
                let aggregation = clauses.compile(self, joins, &selection.values, &scope)?;
                if is_persistent {
                    aggregation.check_format(&self.inputs[0].source)?;
                }

                let scope = aggregation.grouping.scope.clone();
                let step = clauses.describe(&selection.values);
                self.state += &format!("\n{} {step}", self.inputs[0].source.name);
                self.steps.push(step);
                self.steps
                    .extend(clauses.having.map(|having| format!("FILTER {having}")));
                self.kind = SourceKind::Table;
                self.window = aggregation.source_window();
                self.aggregation = Some(aggregation);
                Ok(scope)
            }
        }
    }
}

impl Input {
    /// Formats this input as a line of the query plan: `SOURCE`, the stream's or table's name, and
    /// the columns that are read.
    fn describe(&self) -> String {
        let fields = self.source.fields();
        let names = self.fields.iter().map(|field| quoted(&fields[*field].0));
        format!(
            "SOURCE {} ({})",
            quoted(&self.source.name),
            comma_separated(names)
        )
    }
}

/// Checks the clauses of a push or persistent query. Refuses those that need a query that ends,
/// such as `DISTINCT` and `ORDER BY`, and invalid combinations.
fn check_clauses(query: &Query, is_persistent: bool) -> Result<()> {
    let clauses = [
        (query.distinct, "DISTINCT"),
        (!query.order_by.is_empty(), "ORDER BY"),
        (query.offset.is_some(), "OFFSET"),
        (query.limit.is_some() && is_persistent, "LIMIT"),
    ];
    let message = match clauses.iter().find(|(is_there, _)| *is_there) {
        Some((_, clause)) => {
            format!("{clause} needs a query that ends: a SELECT of its own without EMIT.")
        }
        None if query.from.is_none() => "A query that keeps running needs FROM.".to_owned(),
        None if query.emit == Some(Emit::Final) && query.window.is_none() => {
            "EMIT FINAL is only supported for windowed aggregations.".to_owned()
        }
        None if !query.partition_by.is_empty() && !query.group_by.is_empty() => {
            "A query has GROUP BY or PARTITION BY, not both: its groups are its keys.".to_owned()
        }
        None => return Ok(()),
    };
    Err(Error::invalid(message).at(query.span))
}

/// Refuses the sources that ksqlDB does not allow in a persistent query, so that statements stay
/// portable. These are windowed tables, and values in the `KAFKA` format under `JOIN` or `GROUP
/// BY`.
fn check_persistent(query: &Query, relations: &Relations) -> Result<()> {
    let has_state = !query.joins.is_empty() || !query.group_by.is_empty();
    for (relation, source) in query.relations().zip(relations.sources()) {
        let name = quoted(&source.name);
        let message = if source.kind == SourceKind::Table && source.window.is_some() {
            format!(
                "{name} is a windowed table, which a persistent query cannot read. \
                 Declare its topic as a windowed stream."
            )
        } else if has_state && source.value_format.format == Format::Kafka {
            format!(
                "{name} has the value format KAFKA, which JOIN and GROUP BY do not take. \
                 Copy it to a stream of JSON."
            )
        } else {
            continue;
        };
        return Err(Error::invalid(message).at(relation.name.span));
    }
    Ok(())
}

/// Validates a query's `PARTITION BY` and returns the new key's expressions, with each column
/// qualified by its source. Returns an empty list for `PARTITION BY NULL`, and `None` if there is
/// no such clause.
fn partition_by(query: &Query, relations: &Relations, joins: &Joins) -> Result<Option<Vec<Expr>>> {
    let Some(first) = query.partition_by.first() else {
        return Ok(None);
    };
    let is_null = |key: &Expr| key.kind == ExprKind::Literal(Literal::Null);
    let keys = match query.partition_by.iter().find(|key| is_null(key)) {
        Some(_) if query.partition_by.len() == 1 => Vec::new(),
        Some(null) => return Err(Error::invalid("PARTITION BY NULL stands alone.").at(null.span)),
        None => relations.resolve_keys(&query.partition_by, "PARTITION BY")?,
    };
    let is_windowed = relations.sources().any(|source| source.window.is_some());
    let message = match joins.kind {
        _ if joins.is_keyed_by(&keys) => return Ok(Some(keys)),
        SourceKind::Table => "A table cannot be given another key by PARTITION BY. Use GROUP BY.",
        SourceKind::Stream if is_windowed => "A windowed stream cannot be given another key.",
        SourceKind::Stream => return Ok(Some(keys)),
    };
    Err(Error::invalid(message).at(first.span))
}

/// Combines the conditions with `AND`. Returns `None` if there are none.
fn conjunction(mut all: Vec<Expr>) -> Option<Expr> {
    if all.len() > 1 {
        Some(Expr::new(ExprKind::And(all)))
    } else {
        all.pop()
    }
}

/// Returns the type of an expression that defines an output column. Fails for a NULL without a
/// type.
fn type_of(scope: &Scope, expr: &Expr) -> Result<Type> {
    let untyped = || {
        Error::invalid("NULL has no type here. Give it one, as in CAST(NULL AS STRING).")
            .at(expr.span)
    };
    scope.compile(expr)?.ty().cloned().ok_or_else(untyped)
}

/// Joins the items with commas.
pub(crate) fn comma_separated(items: impl IntoIterator<Item: ToString>) -> String {
    items
        .into_iter()
        .map(|item| item.to_string())
        .collect::<Vec<_>>()
        .join(", ")
}
