//! The catalogue: streams, tables, custom types and persistent queries.
//!
//! It changes only by [`Catalog::replay`], so every server that reads the command topic has the
//! same one. [`Catalog::decide`] turns a statement into such a command.

mod query;
mod rebuild;
mod settings;
mod source;
mod upstream;
mod view;
mod widening;

use std::collections::{BTreeMap, BTreeSet};

pub(crate) use self::query::Explanation;
pub(crate) use self::query::PLANNER_VERSION;
pub use self::query::PersistentQuery;
pub(crate) use self::query::{Creation, Purpose, RETENTION_MS_DEFAULT, SinkOrder};
pub(crate) use self::rebuild::Rebuild;
pub(crate) use self::settings::{CLOCK_DELAY, OFFSET_RESET, TABLE_ROWS};
pub use self::settings::{COMPACTION_LAG_MS, Settings, VIEW_DIALECT, VIEW_TIME_ZONE};
pub use self::source::{Column, Source};
pub(crate) use self::source::{PSEUDO_COLUMNS, WINDOW_BOUNDS, is_reserved, kind_name};
pub(crate) use self::source::{Role, SourceWindow, TimestampColumn};
pub(crate) use self::view::{View, plan_query};
pub use self::widening::Widening;
use crate::command::{Change, Command};
pub use crate::format::Format;
use crate::syntax::{
    CustomTypes, Dialect, Name, Query, Relation, Select, SourceKind, Statement, parse,
};
use crate::{Error, Result};

/// The streams, tables, custom types and persistent queries that SQL statements have created.
#[derive(Clone, Debug, Default)]
pub struct Catalog {
    sources: BTreeMap<String, Source>,
    types: CustomTypes,
    queries: BTreeMap<String, PersistentQuery>,
    /// The topics that a terminated or dropped query has written. Each has the topics from which
    /// such a query has made a stream there, and so none if it was only ever a table's.
    former_sinks: BTreeMap<String, BTreeSet<String>>,
    /// The ended queries that have written a table to each topic, each with whether all its rows
    /// name it.
    former_tables: BTreeMap<String, BTreeMap<String, bool>>,
    /// The table that the last ended query has written to each topic, and the edition of its rows.
    former_editions: BTreeMap<String, (Source, Option<u64>)>,
    /// The number of the next command, which makes the id of its query unique.
    next_number: u64,
}

impl Catalog {
    /// Returns the stream or table with exactly this name.
    pub fn source(&self, name: &str) -> Option<&Source> {
        self.sources.get(name)
    }

    /// Returns all streams and tables, ordered by name.
    pub fn sources(&self) -> impl Iterator<Item = &Source> {
        self.sources.values()
    }

    /// Returns the types defined by `CREATE TYPE`, in the form that the parser takes.
    pub fn types(&self) -> &CustomTypes {
        &self.types
    }

    /// Returns the persistent query with exactly this id.
    pub fn query(&self, id: &str) -> Option<&PersistentQuery> {
        self.queries.get(id)
    }

    /// Returns all persistent queries, ordered by id.
    pub fn queries(&self) -> impl Iterator<Item = &PersistentQuery> {
        self.queries.values()
    }

    /// Returns the queries that read a stream or table.
    pub(crate) fn readers_of<'a>(
        &'a self,
        name: &'a str,
    ) -> impl Iterator<Item = &'a PersistentQuery> {
        let reads =
            move |query: &PersistentQuery| query.sources.iter().any(|source| source.name == name);
        self.queries()
            .filter(move |query| query.purpose != Purpose::Keep && reads(query))
    }

    /// Returns the persistent queries that write to the stream or table `name`. For a source table,
    /// that is the query which materialises it in state stores.
    pub fn writers_of<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a PersistentQuery> {
        self.queries().filter(move |query| query.sink.name == name)
    }

    /// Applies a command of the command topic.
    ///
    /// A command was checked when it was decided, so this plans nothing: a query that can no
    /// longer be built fails alone, in [`PersistentQuery::build`].
    pub fn replay(&mut self, command: &Command) -> Result<()> {
        self.next_number = self.next_number.max(command.number.saturating_add(1));
        match &command.change {
            Change::Put { source, query } => {
                // A table has one replacement at a time.
                if let Some(new) = query.as_ref().filter(|new| self.query(&new.id).is_none()) {
                    self.queries
                        .retain(|_, old| !old.is_building() || old.sink.name != new.sink.name);
                }
                self.sources
                    .extend(source.clone().map(|source| (source.name.clone(), source)));
                self.queries
                    .extend(query.clone().map(|query| (query.id.clone(), query)));
            }
            Change::Drop { name } => {
                self.terminate(|query| query.sink.name == *name);
                if let Some(source) = self.sources.remove(name)
                    && let Ok(Statement::Drop {
                        delete_topic: true, ..
                    }) = parse(&command.statement, &self.types)
                {
                    self.former_sinks.remove(&source.topic);
                    self.former_tables.remove(&source.topic);
                    self.former_editions.remove(&source.topic);
                }
            }
            Change::PutType { name, definition } => {
                _ = self.types.insert(name.clone(), definition.clone());
            }
            Change::DropType { name } => {
                self.types.remove(name);
            }
            Change::Terminate { ids } => self.terminate(|query| ids.contains(&query.id)),
            Change::Switch { id } => self.apply_switch(id, command.number),
            Change::SetPaused { ids, is_paused } => {
                let chosen = self
                    .queries
                    .values_mut()
                    .filter(|query| ids.contains(&query.id));
                chosen.for_each(|query| query.is_paused = *is_paused);
            }
        }
        Ok(())
    }

    /// Removes the chosen persistent queries, and remembers the topics that they have written.
    fn terminate(&mut self, is_chosen: impl Fn(&PersistentQuery) -> bool) {
        for query in self
            .queries
            .values()
            .filter(|query| is_chosen(query) && query.writes_sink())
        {
            let origins = self
                .former_sinks
                .entry(query.sink.topic.clone())
                .or_default();
            if query.sink.kind == SourceKind::Stream {
                origins.extend(query.sources.iter().map(|source| source.topic.clone()));
            } else if !query.is_building() {
                let writers = self.former_tables.entry(query.sink.topic.clone());
                let writers = writers.or_default();
                if query.rebuild.is_some() {
                    // It has written the unmarked rows again, or deleted them.
                    writers.values_mut().for_each(|has_marks| *has_marks = true);
                }
                writers.insert(query.id.clone(), query.marks_all_rows);
                let edition = (query.sink.clone(), query.edition);
                self.former_editions
                    .insert(query.sink.topic.clone(), edition);
            }
        }
        self.queries.retain(|_, query| !is_chosen(query));
    }

    /// Returns the ended queries that have written a table to `topic`, each with whether all its
    /// rows name it.
    pub(crate) fn former_writers(&self, topic: &str) -> impl Iterator<Item = (&String, bool)> {
        let writers = self.former_tables.get(topic).into_iter().flatten();
        writers.map(|(id, has_marks)| (id, *has_marks))
    }

    /// Tells whether a query that has ended has written a stream to `topic`. Its records may be out
    /// of time order there.
    fn has_former_stream(&self, topic: &str) -> bool {
        let origins = self.former_sinks.get(topic);
        origins.is_some_and(|origins| !origins.is_empty())
    }

    /// Tells whether a query that has ended has made a stream in the topic of `query`'s result,
    /// from one of the same sources.
    pub(crate) fn has_former_rows_of(&self, query: &PersistentQuery) -> bool {
        self.former_sinks
            .get(&query.sink.topic)
            .is_some_and(|origins| {
                let mut sources = query.sources.iter();
                sources.any(|source| origins.contains(&source.topic))
            })
    }

    /// Adds a source directly, without a command, such as a topic with inferred columns. Use it on
    /// a temporary copy of the catalogue, made for planning one query.
    pub fn declare(&mut self, source: Source) {
        self.sources.insert(source.name.clone(), source);
    }

    /// Returns a copy with only the sources and queries whose topics all satisfy `has_topic`.
    #[must_use]
    pub fn only(&self, has_topic: impl Fn(&str) -> bool) -> Self {
        let mut copy = self.clone();
        copy.sources.retain(|_, source| has_topic(&source.topic));
        copy.queries.retain(|_, query| {
            query
                .sources
                .iter()
                .chain([&query.sink])
                .all(|source| has_topic(&source.topic))
        });
        copy
    }

    /// Returns the sequence number of the next SQL command to be applied to the catalogue.
    /// Generated query ids include this number.
    pub(crate) fn next_number(&self) -> u64 {
        self.next_number
    }

    /// Looks up a stream or table. If it is unknown, the error points to the name's position in the
    /// statement.
    pub(crate) fn find(&self, name: &Name) -> Result<&Source> {
        let known = self.sources.keys().map(String::as_str);
        self.source(&name.text)
            .ok_or_else(|| Error::unknown("stream or table", &name.text, known).at(name.span))
    }

    /// Looks up the streams and tables of a view, in the order of its relations. PostgreSQL's
    /// dialect has folded to lower case what the catalogue has in upper case.
    pub(crate) fn sources_of_view(&self, select: &Select) -> Result<Vec<Source>> {
        let find = |relation: &Relation| {
            let folded = self.source(&relation.name.text.to_uppercase());
            match self.find(&relation.name) {
                Err(_) if let (Dialect::Postgres, Some(source)) = (select.dialect(), folded) => {
                    Ok(source)
                }
                found => found,
            }
            .cloned()
        };
        select.relations().iter().map(find).collect()
    }

    /// Looks up the streams and tables of a query, in the order of its relations.
    pub(crate) fn sources_of(&self, query: &Query) -> Result<Vec<Source>> {
        query
            .relations()
            .map(|relation| self.find(&relation.name).cloned())
            .collect()
    }
}
