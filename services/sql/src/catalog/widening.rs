//! Widens a query whose inferred columns have met a record that they do not cover.
//!
//! The query goes on from its state, with wider types for that source, for its result and for the
//! queries behind it. Numbers widen to decimals, so that no value is rounded. A query that cannot
//! follow a number stops. One that cannot follow a first value reads it as text, and one that
//! cannot take a new field keeps the fields that it has.
//!
//! A view compares and retracts rows by their bytes, so it is [built again](super::Rebuild)
//! instead.

use std::collections::BTreeSet;
use std::fmt;

use super::{Catalog, Column, PersistentQuery, Purpose, Role, Source};
use crate::command::{Change, Command};
use crate::expression::widen;
use crate::format::{COLUMNS_MAX, Cause, ELEMENTS, FIELDS_MAX, Finding, Format};
use crate::plan::{Plan, comma_separated};
use crate::syntax::{SourceKind, quoted};
use crate::{Error, Result, Type};

/// These keep their inputs to tell them apart, and would take 10 and 10.0 for two values.
const OF_DISTINCT_VALUES: [&str; 5] = [
    "ATTR",
    "COLLECT_SET",
    "COUNT_DISTINCT",
    "HISTOGRAM",
    "TOPKDISTINCT",
];

/// The types that a record of an undeclared topic needs, before a query can go on with it.
#[derive(Clone, Debug, PartialEq)]
pub struct Widening {
    topic: String,
    cause: Cause,
    findings: Vec<Finding>,
}

impl Widening {
    /// Returns `None` without `findings`, which all have one cause.
    pub(crate) fn new(topic: &str, findings: Vec<Finding>) -> Option<Self> {
        Some(Self {
            topic: topic.to_owned(),
            cause: findings.first()?.cause,
            findings,
        })
    }
}

impl fmt::Display for Widening {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let places = self.findings.iter().map(|Finding { path, ty, .. }| {
            let names = path.iter().filter(|name| *name != ELEMENTS);
            let names = Vec::from_iter(names.map(|name| quoted(name).to_string()));
            format!("{} {ty:#}", names.join("->"))
        });
        let places = comma_separated(places);
        write!(f, "a record in {} needs ({places})", self.topic)
    }
}

impl Catalog {
    /// Returns the commands after which the query `id` can read the record of `widening`. The
    /// queries that read its result come first, so that none meets a value too early. `incomplete`
    /// has those of [`Self::sources_of_views`] that have lost records.
    ///
    /// Errors: one of these queries cannot follow a number, or an object has too many fields.
    pub fn widen(
        &self,
        id: &str,
        widening: &Widening,
        incomplete: &BTreeSet<String>,
    ) -> Result<Vec<Command>> {
        let Widening { topic, cause, .. } = widening;
        let Some(query) = self.query(id).filter(|it| !self.is_being_replaced(it)) else {
            return Ok(Vec::new());
        };
        let wider = query.with_source(topic, |source| source.take(widening))?;
        let mut next = Some(match query.follow(wider, *cause, incomplete) {
            Some(Ok(wider)) => wider,
            Some(Err(reason)) if *cause == Cause::Number => {
                return Err(query.refusal(topic, reason));
            }
            Some(Err(_)) => query.with_source(topic, |source| {
                source.decline(widening);
                Ok(())
            })?,
            None => return Ok(Vec::new()),
        });

        let mut catalog = self.clone();
        let mut changed = Vec::new();
        // Each is a reader's id, and one of its sources before and after the change.
        let mut pending: Vec<(String, Source, Source)> = Vec::new();
        loop {
            if let Some(new) = next.take() {
                let old = catalog.queries[&new.id].sink.clone();
                if new.sink != old {
                    let readers = catalog.readers_of(&old.name);
                    let readers = readers.filter(|it| !self.is_being_replaced(it));
                    let change = |id: &String| (id.clone(), old.clone(), new.sink.clone());
                    pending.extend(readers.map(|reader| change(&reader.id)));
                    if let Some(source) = catalog.sources.get_mut(&old.name)
                        && !new.is_building()
                    {
                        source.columns.clone_from(&new.sink.columns);
                    }
                }
                changed.retain(|earlier| *earlier != new.id);
                changed.push(new.id.clone());
                catalog.queries.insert(new.id.clone(), new);
            }

            let Some((id, old, new)) = pending.pop() else {
                break;
            };
            let reader = &catalog.queries[&id];
            let wider = reader.with_source(&new.topic, |source| {
                source.follow(&old, &new, *cause);
                Ok(())
            })?;
            next = match reader.follow(wider, *cause, incomplete) {
                Some(Err(reason)) if *cause == Cause::Number => {
                    return Err(reader.refusal(topic, reason));
                }
                // Its columns of text take any value, and JSON may have fields that are not read.
                outcome => outcome.and_then(std::result::Result::ok),
            };
        }

        let mut commands = Vec::new();
        for id in changed.iter().rev() {
            let mut query = catalog.queries[id].clone();
            let statement = query.statement.clone();
            let mut push = |change: &dyn Fn(u64) -> Change| {
                let number = self.next_number + commands.len() as u64;
                commands.push(Command::new(statement.clone(), number, change(number)));
            };

            let is_rebuilt = query.view.is_some() && query.is_widened;
            if is_rebuilt && !query.is_building() {
                self.rebuild(self.query(id), &mut query);
                push(&|_| Change::Terminate {
                    ids: vec![id.clone()],
                });
            }
            push(&|number| {
                let mut query = query.clone();
                query.revision = number;
                if is_rebuilt {
                    query.id = format!("CTAS_{}_{number}", query.sink.name.to_uppercase());
                    query.is_widened = false;
                }
                Change::Put {
                    source: catalog.source(&query.sink.name).cloned(),
                    query: Some(query),
                }
            });
        }
        Ok(commands)
    }

    /// Returns the topics that views read.
    pub fn sources_of_views(&self) -> BTreeSet<String> {
        let views = self.queries().filter(|query| query.view.is_some());
        let sources = views.flat_map(|query| &query.sources);
        sources.map(|source| source.topic.clone()).collect()
    }

    fn is_being_replaced(&self, query: &PersistentQuery) -> bool {
        let builder = self.builder_of(&query.sink.name);
        builder.is_some_and(|builder| builder.id != query.id)
    }
}

impl PersistentQuery {
    /// Returns a copy in which `change` was applied to the source on `topic`.
    fn with_source(&self, topic: &str, change: impl Fn(&mut Source) -> Result<()>) -> Result<Self> {
        let mut query = self.clone();
        for source in &mut query.sources {
            if source.topic == topic {
                change(source)?;
            }
        }
        Ok(query)
    }

    /// Gives `wider`, which is this query with other source columns, the result that goes with
    /// them. Returns `None` if nothing differs, and else the reason if the state cannot go on.
    fn follow(
        &self,
        mut wider: Self,
        cause: Cause,
        incomplete: &BTreeSet<String>,
    ) -> Option<Result<Self>> {
        if wider.sources == self.sources {
            return None;
        }
        let outcome = match self.view {
            Some(_) => wider.follow_as_view(incomplete),
            None => wider.plan().and_then(|plan| {
                let before = self.plan()?;
                check_state(&before, &plan, cause)?;
                wider.follow_result(&before, &plan, cause)
            }),
        };
        wider.is_widened = true;
        Some(outcome.map(|()| wider))
    }

    /// Plans this view for its wider sources, from which it will be built again.
    fn follow_as_view(&mut self, incomplete: &BTreeSet<String>) -> Result<()> {
        let mut topics = self.sources.iter().map(|source| &source.topic);
        if let Some(topic) = topics.find(|topic| incomplete.contains(*topic)) {
            return Err(Error::invalid(format!(
                "it would have to be computed again, and {topic} no longer has its history."
            )));
        }
        let Some(view) = &mut self.view else {
            return Ok(());
        };

        let format = self.sink.value_format.format;
        let plan = view.plan(&self.select, &self.sources, format)?;
        let keys = plan.columns.iter().filter(|it| it.role == Role::Key);
        if !keys.eq(self.sink.keys()) {
            return Err(Error::invalid("its key would change."));
        }
        if plan.columns != self.sink.columns && format != Format::Json {
            return Err(Error::invalid("its result has fixed columns."));
        }
        view.follow(&plan);
        self.sink.columns = plan.columns;
        self.sink.check()
    }

    /// Gives the result the columns of `plan`, as far as its format allows.
    fn follow_result(&mut self, before: &Plan, plan: &Plan, cause: Cause) -> Result<()> {
        let encoding = &self.sink.value_format;
        let is_open = self.purpose == Purpose::Create
            && match encoding.format {
                Format::Json => cause != Cause::NewField || !encoding.is_unwrapped(),
                Format::Delimited => cause != Cause::NewField,
                _ => false,
            };
        if is_open {
            let stored = |column: &Column| {
                let mut known = self.sink.columns.iter();
                match known.find(|known| known.name == column.name) {
                    Some(known) if known.role == Role::Key => known.clone(),
                    Some(known) => known.merged(column, cause),
                    None => column.clone(),
                }
            };
            self.sink.columns = plan.columns.iter().map(stored).collect();
            return self.sink.check();
        }

        // A fixed result stops the query at a number that does not fit, and takes any value as
        // text.
        let fits = |(old, new): (&Column, &Column)| old == new || old.ty == Type::String;
        let has_same_columns = before.columns.len() == plan.columns.len()
            && before.columns.iter().zip(&plan.columns).all(fits);
        if cause == Cause::Number || has_same_columns {
            Ok(())
        } else {
            Err(Error::invalid("its result has fixed columns."))
        }
    }

    fn refusal(&self, topic: &str, reason: Error) -> Error {
        Error::invalid(format!(
            "A number in {topic} needs a wider column, and {} cannot follow: {reason} Declare the \
             columns of the topic by CREATE STREAM, and create the query again.",
            self.id
        ))
    }
}

impl Source {
    /// Gives the places of `widening` their types, unless another server has done so.
    fn take(&mut self, widening: &Widening) -> Result<()> {
        for finding in &widening.findings {
            let mut untyped = self.open.as_mut().map(|open| &mut open.untyped);
            let was_untyped = untyped
                .as_mut()
                .is_some_and(|all| all.remove(&finding.path));
            let mut row = Type::Struct(self.part(false).1);
            let is_changed = match finding.cause {
                Cause::FirstValue if !was_untyped => false,
                Cause::NewField => add_field(&mut row, finding, &self.topic)?,
                cause => type_at(&mut row, &finding.path).is_some_and(|ty| {
                    *ty = merged(ty, &finding.ty, cause);
                    true
                }),
            };

            if is_changed && let Type::Struct(columns) = row {
                for (name, ty) in columns {
                    self.put_column(Column::new(name, ty, Role::Value));
                }
                if let Some(open) = &mut self.open {
                    open.untyped.extend(finding.untyped.iter().cloned());
                }
            }
        }
        Ok(())
    }

    /// Keeps the types that `widening` would change for good.
    fn decline(&mut self, widening: &Widening) {
        let Some(open) = &mut self.open else { return };
        open.has_fixed_fields |= widening.cause == Cause::NewField;
        for finding in &widening.findings {
            open.untyped.remove(&finding.path);
        }
    }

    /// Repeats in a reader's copy of a result the change from `old` to `new`.
    fn follow(&mut self, old: &Self, new: &Self, cause: Cause) {
        for column in new.values().filter(|column| !old.columns.contains(column)) {
            let own = self.values().find(|own| own.name == column.name);
            self.put_column(own.map_or_else(|| column.clone(), |own| own.merged(column, cause)));
        }
    }

    /// Replaces the column of this name, or adds it as the last one that `*` selects.
    fn put_column(&mut self, column: Column) {
        match self.position(&column.name) {
            Ok(position) => self.columns[position] = column,
            Err(_) => (self.columns).insert(self.columns.len() - self.unlisted, column),
        }
    }

    /// Gives newly inferred columns the types and the order that they have in the `running` query,
    /// which is about to be replaced. Its state has values of those types.
    pub(crate) fn continue_from(&mut self, running: &PersistentQuery) -> Result<()> {
        let plan = running.plan()?;
        let mut inputs = plan.inputs.iter();
        let Some(input) = inputs.find(|input| input.source.topic == self.topic) else {
            return Ok(());
        };
        let stored = &input.source;
        let read = input.fields.iter().filter_map(|at| stored.columns.get(*at));
        for column in read.filter(|column| column.role == Role::Value && stored.guess.is_some()) {
            let own = self.values().find(|own| own.name == column.name);
            let merged = |own| column.merged(own, Cause::NewField);
            self.put_column(own.map_or_else(|| column.clone(), merged));
            if let Some(open) = &mut self.open {
                let is_inside = |path: &Vec<String>| path.first() == Some(&column.name);
                let kept = stored.open.iter().flat_map(|open| &open.untyped);
                open.untyped.retain(|path| !is_inside(path));
                open.untyped
                    .extend(kept.filter(|path| is_inside(path)).cloned());
            }
        }

        let listed = self.columns.len() - self.unlisted;
        self.columns[..listed].sort_by_key(|column| {
            let position = stored.position(&column.name).unwrap_or(usize::MAX);
            (column.role != Role::Key, position)
        });
        Ok(())
    }
}

impl Column {
    fn merged(&self, found: &Self, cause: Cause) -> Self {
        let ty = merged(&self.ty, &found.ty, cause);
        Self::new(&self.name, ty, self.role.clone())
    }
}

/// Returns the `known` type with those differences of the `found` one that `cause` stands for.
fn merged(known: &Type, found: &Type, cause: Cause) -> Type {
    match (known, found) {
        (Type::Array(known), Type::Array(found)) => Type::array(merged(known, found, cause)),
        (Type::Map(key, known), Type::Map(_, found)) => {
            Type::map((**key).clone(), merged(known, found, cause))
        }
        (Type::Struct(known), Type::Struct(found)) => {
            let mut fields = known.clone();
            for (name, found) in found {
                match fields.iter_mut().find(|(own, _)| own == name) {
                    Some((_, known)) => *known = merged(known, found, cause),
                    None if cause == Cause::NewField => fields.push((name.clone(), found.clone())),
                    None => {}
                }
            }
            Type::Struct(fields)
        }
        (Type::String | Type::Map(..), _) if cause == Cause::FirstValue => found.clone(),
        (Type::Double, Type::Decimal { .. }) if cause == Cause::Number => found.clone(),
        _ if cause == Cause::Number && known.is_number() && found.is_number() => {
            widen(known, found).unwrap_or_else(|| known.clone())
        }
        _ => known.clone(),
    }
}

fn type_at<'a>(ty: &'a mut Type, path: &[String]) -> Option<&'a mut Type> {
    path.iter().try_fold(ty, |ty, name| match ty {
        Type::Array(element) => Some(&mut **element),
        Type::Struct(fields) => Some(&mut fields.iter_mut().find(|(own, _)| own == name)?.1),
        _ => None,
    })
}

/// Adds the field of `finding` to its object in `row`. Returns false if it is there already.
fn add_field(row: &mut Type, finding: &Finding, topic: &str) -> Result<bool> {
    let Some((name, parent)) = finding.path.split_last() else {
        return Ok(false);
    };
    let Some(Type::Struct(fields)) = type_at(row, parent) else {
        return Ok(false);
    };
    if fields.iter().any(|(own, _)| own == name) {
        return Ok(false);
    }

    let limit = if parent.is_empty() {
        COLUMNS_MAX
    } else {
        FIELDS_MAX
    };
    if fields.len() >= limit {
        return Err(Error::invalid(format!(
            "An object in {topic} has more than {limit} field names. Declare it as a MAP by CREATE \
             STREAM, and create the query again."
        )));
    }
    fields.push((name.clone(), finding.ty.clone()));
    Ok(true)
}

/// Fails unless the stores and the earlier rows of the plan `before` hold for `plan` too.
fn check_state(before: &Plan, plan: &Plan, cause: Cause) -> Result<()> {
    let stores_rows = !plan.joins.is_empty() || plan.inputs[0].source.kind == SourceKind::Table;
    let widths = |plan: &Plan| (plan.row_types().len(), plan.values.len());
    let reason = if key_types(before, cause) != key_types(plan, cause) {
        "it would change the keys of groups, of a join or of the result."
    } else if cause == Cause::Number && before.integer_divisions != plan.integer_divisions {
        "it has divided the earlier numbers as integers."
    } else if cause == Cause::Number && states_of_doubles(before) != states_of_doubles(plan) {
        "its aggregates have stored doubles."
    } else if stores_rows && widths(before) != widths(plan) {
        "its stored rows have fewer columns."
    } else {
        return Ok(());
    };
    Err(Error::invalid(reason))
}

/// Counts the aggregates whose state of doubles cannot go on with decimals: those of distinct
/// values, and the sums over a table.
fn states_of_doubles(plan: &Plan) -> usize {
    let aggregations = plan.aggregation.iter();
    let aggregates = aggregations.flat_map(|aggregation| &aggregation.grouping.aggregates);
    let is_table = plan.inputs[0].source.kind == SourceKind::Table;
    aggregates
        .filter(|aggregate| aggregate.is_distinct || is_table && aggregate.name() == "SUM")
        .filter_map(|aggregate| aggregate.input.ty())
        .filter(|ty| ty.has_leaf(|leaf| *leaf == Type::Double))
        .count()
}

/// Returns the types of all values that a plan stores or compares by their bytes. The text of a
/// number depends on its type, so a text counts with the types of the columns that it is made of.
/// Before a first value there were only NULLs, which are the same in any type, except in a key.
fn key_types(plan: &Plan, cause: Cause) -> Vec<Option<Type>> {
    let had_values = cause != Cause::FirstValue;
    let sides = plan
        .joins
        .iter()
        .flat_map(|join| [(0, &join.left), (join.left.width, &join.right)]);
    let groups = plan
        .aggregation
        .iter()
        .map(|aggregation| &aggregation.grouping);
    let distinct = groups
        .clone()
        .flat_map(|grouping| &grouping.aggregates)
        .filter(|aggregate| {
            // The store of distinct inputs has digests, which do not change with a number's type.
            let is_kept = OF_DISTINCT_VALUES.contains(&aggregate.name()) && !aggregate.is_distinct;
            had_values && (is_kept || aggregate.is_distinct && cause == Cause::NewField)
        });
    let of_whole_row = (plan.partition_by.iter().flatten())
        .chain(groups.flat_map(|grouping| &grouping.keys))
        .chain(distinct.map(|aggregate| &aggregate.input));
    let keys = sides
        .flat_map(|(start, side)| side.key.iter().flatten().map(move |key| (start, key)))
        .chain(of_whole_row.map(|key| (0, key)));

    let row = plan.row_types();
    let mut types = Vec::new();
    for (start, key) in keys {
        types.push(key.ty().cloned());
        if cause == Cause::Number && key.ty() == Some(&Type::String) {
            types.extend(
                key.columns()
                    .iter()
                    .map(|column| row.get(start + column).cloned()),
            );
        }
    }
    types
}
