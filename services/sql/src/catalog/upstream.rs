//! The queries upstream of a query, whose progress its watermarks follow.

use std::collections::BTreeSet;

use ottla_streams::{Stage, StreamsConfig};

use super::{Catalog, PersistentQuery, Settings, SinkOrder, Source, TABLE_ROWS};
use crate::run::Environment;
use crate::syntax::SourceKind;

impl Catalog {
    /// Returns the subtopologies that `query` must wait for, the furthest upstream first. They
    /// belong to the queries whose output it reads, directly or indirectly. Queries in a cycle with
    /// `query` are left out, to avoid a deadlock.
    pub fn upstream_of(&self, query: &PersistentQuery, service_id: &str) -> Vec<Stage> {
        let is_in_cycle = |writer: &PersistentQuery| {
            self.upstream_queries(writer)
                .iter()
                .any(|upstream| upstream.id == query.id)
        };
        let writers = self
            .upstream_queries(query)
            .into_iter()
            .filter(|writer| writer.id != query.id && !is_in_cycle(writer));
        let readers: Vec<_> = writers.clone().chain([query]).collect();
        let sources = readers.iter().flat_map(|reader| &reader.sources);
        let ended = sources
            .filter(|source| self.has_former_stream(&source.topic))
            .map(|source| Stage::ended(&source.topic));

        // A query that cannot be built writes nothing.
        ended
            .chain(
                writers
                    .filter_map(|writer| writer.writing_stages(service_id))
                    .flatten(),
            )
            .collect()
    }

    /// Lists the queries that feed `topic`, directly or through others, the upstream ones first.
    pub(crate) fn queries_before<'a>(
        &'a self,
        topic: &'a str,
    ) -> impl Iterator<Item = &'a PersistentQuery> {
        self.writers_of_topic(topic)
            .flat_map(|last| self.upstream_queries(last).into_iter().chain([last]))
    }

    /// Lists the subtopologies of [`Self::queries_before`], each with its query's id.
    pub(crate) fn stages_before(&self, topic: &str, service_id: &str) -> Vec<(String, Stage)> {
        let mut all = Vec::new();
        for writer in self.queries_before(topic) {
            let stages = writer.writing_stages(service_id).unwrap_or_default();
            all.extend(stages.into_iter().map(|stage| (writer.id.clone(), stage)));
        }
        all
    }

    /// Tells whether a persistent query writes a topic.
    pub fn has_writer(&self, topic: &str) -> bool {
        self.writers_of_topic(topic).next().is_some()
    }

    /// Tells whether a topic holds the output of a persistent query, even of one that has ended.
    pub(crate) fn has_query_output(&self, topic: &str) -> bool {
        self.has_writer(topic) || self.former_sinks.contains_key(topic)
    }

    /// Tells whether persistent queries may have written the topic's records out of timestamp
    /// order.
    pub fn is_out_of_order(&self, topic: &str) -> bool {
        let is_mixed =
            |topic: &str| self.has_former_stream(topic) || self.writers_of_topic(topic).count() > 1;
        let disorders = |writer: &PersistentQuery| {
            writer.sink.kind == SourceKind::Stream
                && (writer.ordered_tasks_max().is_none()
                    || writer.sources.iter().any(|source| is_mixed(&source.topic))
                    || writer.plan().is_ok_and(|plan| plan.buffers_unmatched()))
        };
        is_mixed(topic)
            || self.writers_of_topic(topic).any(|writer| {
                disorders(writer) || self.upstream_queries(writer).into_iter().any(disorders)
            })
    }

    /// Tells whether a query must emit every update of its table, instead of merging updates in its
    /// cache. A downstream stream-table join needs them all if it looks up rows as of each event's
    /// time. An explicit cache size in the query's settings overrides this and gives false.
    pub fn needs_every_change(&self, query: &PersistentQuery) -> bool {
        let joins_by_time = |reader: &&PersistentQuery| {
            let has = |kind| reader.sources.iter().any(|source| source.kind == kind);
            has(SourceKind::Stream)
                && has(SourceKind::Table)
                && !reader.settings.joins_current_rows()
        };
        query.sink.kind == SourceKind::Table
            && query.settings.cache_bytes().is_none()
            && self
                .queries()
                .filter(joins_by_time)
                .flat_map(|reader| self.upstream_queries(reader))
                .any(|writer| writer.id == query.id)
    }

    /// Tells whether a query's cache may have merged some of the changes in the topic of `table`.
    pub(crate) fn is_written_by_cache(&self, table: &Source) -> bool {
        let writes_all = |writer: &PersistentQuery| {
            // A view merges the changes between two commits, and a rebuilt table has no history.
            let has_versions = writer.view.is_none() && writer.rebuild.is_none();
            has_versions
                && (writer.settings.cache_bytes() == Some(0) || self.needs_every_change(writer))
        };
        table.kind == SourceKind::Table
            && table.is_derived
            && !self.writers_of_topic(&table.topic).any(writes_all)
    }

    /// Returns the persistent queries that write their results to `topic`.
    fn writers_of_topic<'a>(&'a self, topic: &'a str) -> impl Iterator<Item = &'a PersistentQuery> {
        self.queries()
            .filter(move |query| query.is_writing() && query.sink.topic == topic)
    }

    /// Returns all queries that feed `query`, directly or indirectly, in upstream-first order.
    /// Sources are compared by their topics, since a topic may be declared under several names.
    fn upstream_queries<'a>(&'a self, query: &'a PersistentQuery) -> Vec<&'a PersistentQuery> {
        let mut seen = BTreeSet::new();
        let mut ordered = Vec::new();
        let mut path = vec![query];
        while let Some(&reader) = path.last() {
            let is_read = |writer: &PersistentQuery| {
                reader
                    .sources
                    .iter()
                    .any(|source| source.topic == writer.sink.topic)
            };
            match self
                .queries()
                .find(|writer| writer.is_writing() && is_read(writer) && seen.insert(&writer.id))
            {
                Some(writer) => path.push(writer),
                None => {
                    path.pop();
                    // The last one to leave the path is `query` itself.
                    if !path.is_empty() {
                        ordered.push(reader);
                    }
                }
            }
        }
        ordered
    }
}

impl PersistentQuery {
    fn is_writing(&self) -> bool {
        self.writes_sink() && !self.is_building()
    }

    /// Returns the stages that its rows pass, without the one that only reads its own topic.
    fn writing_stages(&self, service_id: &str) -> Option<Vec<Stage>> {
        let mut stages = self.stages(service_id)?;
        if self.rebuild.is_some() {
            stages.retain(|stage| stage.inputs.iter().all(|topic| **topic != self.sink.topic));
        }
        Some(stages)
    }

    /// Tells whether a push query that joins this query's output table must wait for this query to
    /// catch up. It must, unless this query is paused and the push query's `settings` join against
    /// current rows rather than rows at the event's time.
    pub(crate) fn is_awaited_with(&self, settings: &Settings) -> bool {
        !(self.is_paused && settings.joins_current_rows())
    }

    /// Builds the message that tells a user why their push query is waiting: it joins a table
    /// written by this persistent query, which is paused or behind.
    pub(crate) fn waiting_notice(&self) -> String {
        let id = &self.id;
        if self.is_paused {
            format!(
                "Events wait for {id}, which feeds a joined table and is paused. RESUME it, or join \
                 with the rows that the table has now: SET '{TABLE_ROWS}'='current';"
            )
        } else {
            format!(
                "Events wait for {id}, which feeds a joined table and has not committed all its input. \
                 EXPLAIN {id}; shows its state."
            )
        }
    }

    /// Returns how many parallel tasks the query may have while each output partition still gets
    /// its records in timestamp order. `usize::MAX` means any number, and `None` that the order is
    /// never guaranteed.
    fn ordered_tasks_max(&self) -> Option<usize> {
        let planned = self.partitions.iter().max().map(|count| *count as usize);
        match self.sink_order {
            // No window depends on the order of a table's rows.
            _ if self.sink.kind == SourceKind::Table => Some(usize::MAX),
            _ if self.orders_only_backlog => None,
            Some(SinkOrder::Merged(_)) => Some(usize::MAX),
            Some(SinkOrder::InPlace) => planned,
            None => planned.filter(|count| *count == 1),
        }
    }

    /// Describes each of the query's subtopologies by its topics and the consumer group in which it
    /// commits offsets. Returns `None` if the topology cannot be built.
    pub(crate) fn stages(&self, service_id: &str) -> Option<Vec<Stage>> {
        let config = self.streams_config(service_id, StreamsConfig::new("unused", "unused:9092"));
        self.build(&Environment::default())
            .ok()?
            .topology
            .stages(&config, self.ordered_tasks_max())
            .ok()
    }
}
