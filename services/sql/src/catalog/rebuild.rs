//! A table that is computed again, for a topic that has the rows of earlier queries.
//!
//! Its query first *builds*: it reads its sources from their start and writes nothing, while the
//! query that it replaces goes on. Once it has caught up, a server writes the command that
//! [`Catalog::switch`] gives. That ends the old query, and the new one writes the difference.

use serde::{Deserialize, Serialize};

use super::{Catalog, PersistentQuery, Purpose, Source};
use crate::command::{Change, Command};
use crate::format::table_columns;
use crate::syntax::SourceKind;

/// The rows in its topic that a query takes over.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Rebuild {
    /// The ids of the earlier queries. Each row names its query in a header.
    pub predecessors: Vec<String>,
    /// Whether the query that is being replaced has also written rows without that header.
    pub claims_unmarked: bool,
    /// The number of tasks that compare rows.
    pub partitions: i32,
    pub is_building: bool,
}

impl PersistentQuery {
    /// Tells whether the query is computing its table again, and writes nothing yet.
    pub fn is_building(&self) -> bool {
        self.rebuild
            .as_ref()
            .is_some_and(|rebuild| rebuild.is_building)
    }
}

impl Catalog {
    /// Returns the command by which the query `id` takes over its table, unless it has done so.
    pub fn switch(&self, id: &str) -> Option<Command> {
        let query = self.query(id).filter(|query| query.is_building())?;
        let change = Change::Switch { id: id.to_owned() };
        Some(Command::new(
            query.statement.clone(),
            self.next_number,
            change,
        ))
    }

    /// Returns the table that was last written to `topic`, and the edition of its rows.
    pub(crate) fn last_edition(&self, topic: &str) -> Option<(&Source, Option<u64>)> {
        let mut running = self.queries().filter(|query| !query.is_building());
        let running =
            running.find(|it| it.sink.kind == SourceKind::Table && it.sink.topic == topic);
        let former = || {
            self.former_editions
                .get(topic)
                .map(|(table, it)| (table, *it))
        };
        running.map(|it| (&it.sink, it.edition)).or_else(former)
    }

    /// Has `query` take over the rows that the `running` query and ended ones have written to its
    /// topic.
    pub(crate) fn rebuild(&self, running: Option<&PersistentQuery>, query: &mut PersistentQuery) {
        let topic = &query.sink.topic;
        let columns = |table| serde_json::json!(table_columns(table));
        let last = self.last_edition(topic);
        if last.is_some_and(|(table, _)| columns(table) != columns(&query.sink)) {
            query.edition = Some(self.next_number);
        }

        let ended = self.former_writers(topic).map(|(id, _)| id);
        let claims_unmarked = |running: &PersistentQuery| {
            !running.marks_all_rows
                || running
                    .rebuild
                    .as_ref()
                    .is_some_and(|it| it.claims_unmarked)
        };
        query.rebuild = Some(Rebuild {
            predecessors: ended
                .chain(running.map(|query| &query.id))
                .cloned()
                .collect(),
            claims_unmarked: running.is_some_and(claims_unmarked),
            partitions: query.partitions.iter().copied().max().unwrap_or(1),
            is_building: true,
        });
    }

    /// Returns the query that fills the stream or table `name`. One that is still building counts
    /// only if there is no other.
    pub(crate) fn filler_of<'a>(&'a self, name: &'a str) -> Option<&'a PersistentQuery> {
        self.writers_of(name)
            .filter(|query| query.purpose != Purpose::Insert)
            .min_by_key(|query| query.is_building())
    }

    /// Returns the query that is building the table `name` again.
    pub(crate) fn builder_of<'a>(&'a self, name: &'a str) -> Option<&'a PersistentQuery> {
        self.writers_of(name).find(|query| query.is_building())
    }

    /// Lets the query `id` write its table, and ends the one that it replaces.
    pub(super) fn apply_switch(&mut self, id: &str, revision: u64) {
        let Some(query) = self.queries.get_mut(id) else {
            return;
        };
        let Some(rebuild) = query.rebuild.as_mut() else {
            return;
        };
        rebuild.is_building = false;
        // From now on a row without the header is somebody else's.
        rebuild.claims_unmarked = false;
        query.revision = revision;

        let sink = query.sink.clone();
        self.terminate(|other| other.sink.name == sink.name && other.id != id);
        self.sources.insert(sink.name.clone(), sink);
    }
}
