//! Widens a query whose inferred columns have met a number that they cannot hold.
//!
//! The query goes on from its state, with wider types for that source, for its result and for the
//! queries behind it. Numbers widen to decimals, so that no value is rounded.

use super::{Catalog, Column, PersistentQuery, Purpose, Role, Source};
use crate::command::{Change, Command};
use crate::format::Format;
use crate::plan::Plan;
use crate::{Error, Result, Type};

/// These keep their inputs to tell them apart, and would take 10 and 10.0 for two values.
const OF_DISTINCT_VALUES: [&str; 5] = [
    "ATTR",
    "COLLECT_SET",
    "COUNT_DISTINCT",
    "HISTOGRAM",
    "TOPKDISTINCT",
];

impl Catalog {
    /// Returns the commands by which the query `id` reads `topic` with the `wider` columns. The
    /// queries that read its result come first, so that none meets a number too early.
    ///
    /// Errors: the wider columns would change a key of one of these queries.
    pub fn widen(&self, id: &str, topic: &str, wider: &[Column]) -> Result<Vec<Command>> {
        let mut catalog = self.clone();
        let mut changes = Vec::new();
        let mut pending = vec![(id.to_owned(), topic.to_owned(), wider.to_vec())];
        while let Some((id, topic, wider)) = pending.pop() {
            let Some(old) = catalog.query(&id).cloned() else {
                continue;
            };
            let Some(new) = old.widened(&topic, &wider)? else {
                continue;
            };

            if new.sink.columns != old.sink.columns {
                if let Some(source) = catalog.sources.get_mut(&new.sink.name) {
                    *source = source.with_wider(&new.sink.columns);
                }
                let readers = catalog.readers_of(&new.sink.name);
                pending.extend(readers.map(|reader| {
                    (
                        reader.id.clone(),
                        new.sink.topic.clone(),
                        new.sink.columns.clone(),
                    )
                }));
            }
            catalog.queries.insert(id.clone(), new);
            changes.retain(|earlier| *earlier != id);
            changes.push(id);
        }

        let commands = (self.next_number..)
            .zip(changes.iter().rev())
            .map(|(number, id)| {
                let query = PersistentQuery {
                    revision: number,
                    ..catalog.queries[id].clone()
                };
                let statement = query.statement.clone();
                let change = Change::Put {
                    source: catalog.source(&query.sink.name).cloned(),
                    query: Some(query),
                };
                Command::new(statement, number, change)
            });
        Ok(commands.collect())
    }
}

impl PersistentQuery {
    /// Returns this query with the `wider` columns for `topic`, or `None` if it has them already.
    fn widened(&self, topic: &str, wider: &[Column]) -> Result<Option<Self>> {
        let mut new = self.clone();
        for source in new
            .sources
            .iter_mut()
            .filter(|source| source.topic == topic)
        {
            *source = source.with_wider(wider);
        }
        if new.sources == self.sources {
            return Ok(None);
        }

        let refusal = |cause: &dyn std::fmt::Display| {
            Error::invalid(format!(
                "A number in {topic} needs a wider column, and {} cannot follow: {cause} Declare the \
                 columns of the topic by CREATE STREAM, and create the query again.",
                self.id
            ))
        };
        let plan = new.plan().map_err(|cause| refusal(&cause))?;
        if key_types(&plan) != key_types(&self.plan()?) {
            return Err(refusal(
                &"it would change the keys of groups, of a join or of the result.",
            ));
        }

        // A schema cannot change from integers to decimals. The query stops if a value needs that.
        let format = new.sink.value_format.format;
        if self.purpose == Purpose::Create && matches!(format, Format::Json | Format::Delimited) {
            new.sink = new.sink.with_wider(&plan.columns);
        }
        new.is_widened = true;
        Ok(Some(new))
    }
}

impl Source {
    /// Returns this source with each value column wide enough for the `wider` one of its name too.
    fn with_wider(&self, wider: &[Column]) -> Self {
        let mut source = self.clone();
        for column in source
            .columns
            .iter_mut()
            .filter(|column| column.role == Role::Value)
        {
            let other = wider.iter().find(|other| other.name == column.name);
            if let Some(ty) =
                other.and_then(|other| crate::expression::widen(&other.ty, &column.ty))
            {
                column.ty = ty;
            }
        }
        source
    }
}

/// Returns the types of all values that a plan stores or compares by their bytes. The text of a
/// number depends on its type, so a text counts with the types of the columns that it is made of.
fn key_types(plan: &Plan) -> Vec<Option<Type>> {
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
            OF_DISTINCT_VALUES.contains(&aggregate.name()) && !aggregate.is_distinct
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
        if key.ty() == Some(&Type::String) {
            types.extend(
                key.columns()
                    .iter()
                    .map(|column| row.get(start + column).cloned()),
            );
        }
    }
    types
}
