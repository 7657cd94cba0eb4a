//! The persistent queries as views of their topics, and the goals about them.

use std::collections::BTreeMap;
use std::ops::Range;

use ottla_base::ids::TopicPartition;
use ottla_base::tree::IntoTree as _;
use ottla_playground::View;
use ottla_playground::parts::Sight;
use ottla_sql::bounded::{Input, Options, Plan};
use ottla_sql::catalog::PersistentQuery;
use ottla_sql::run::Materialization;
use ottla_sql::syntax::{self, CustomTypes, SourceKind, Statement};

use super::select::{self, Kind, QueryResult, Table};
use super::server::Server;
use super::{Queries, server};
use crate::cards::{leader_replicas, records};

/// A table is looked at up to so many rows.
const ALL_ROWS: &str = "SELECT * FROM t LIMIT 200";

/// The offsets that a query has processed.
pub(super) type ProcessedOffsets = BTreeMap<TopicPartition, Range<i64>>;

/// The current state of a persistent query, for display: its failure, the offsets that it has read,
/// and its table's rows.
pub(super) struct QueryView<'a> {
    pub(super) query: &'a PersistentQuery,
    pub(super) failure: Option<&'a String>,
    pub(super) read: ProcessedOffsets,
    /// The sum of the query's start offsets.
    pub(super) skipped: i64,
    /// The stored rows. `None` for a stream, and while a partition's store is missing.
    pub(super) table: Option<Table>,
}

impl Queries {
    /// Returns the result of the latest query of this kind, if any.
    pub(super) fn latest_result(&self, kind: Kind) -> Option<&QueryResult> {
        self.answers.get(&kind).map(|(answer, _)| answer)
    }

    /// Returns a view of each query, the oldest first.
    pub(super) fn views<'a>(&self, sight: Sight<'a>) -> Vec<QueryView<'a>> {
        let Some(server) = server(sight) else {
            return Vec::new();
        };
        let mut views: Vec<_> = server
            .catalog
            .queries()
            .map(|query| self.view(server, query))
            .collect();
        views.sort_by_key(|view| view.query.revision);
        views
    }

    /// Gathers what the SQL tab shows about a persistent query: any failure, the offsets that it
    /// has consumed, and its result table.
    fn view<'a>(&self, server: &'a Server, query: &'a PersistentQuery) -> QueryView<'a> {
        let starts = self.starts.get(&query.id);
        let range = |(partition, next)| {
            let start = starts
                .and_then(|starts| starts.get(&partition))
                .copied()
                .unwrap_or(0);
            (partition, start..next)
        };
        QueryView {
            query,
            failure: server.state.failures.get(&query.id),
            read: server
                .positions(&query.id)
                .into_iter()
                .map(range)
                .into_map(),
            skipped: starts.map_or(0, |starts| starts.values().sum()),
            table: table(server, query),
        }
    }

    /// Tells whether the learner has completed a step of a SQL lesson. For example, the goal
    /// `["declared", "orders"]` is met once a stream is declared on the topic `orders`. Returns
    /// false for an unknown goal.
    pub(crate) fn is_goal_met(&self, sight: Sight<'_>, cluster: &View, goal: &[&str]) -> bool {
        let [verb, topic, rest @ ..] = goal else {
            return false;
        };
        let over_topic = |kind| {
            self.latest_result(kind)
                .filter(|answer| answer.source.1 == *topic)
        };
        let filled = || {
            self.views(sight)
                .into_iter()
                .filter(|view| view.reads(topic) && view.rows() > 0)
        };

        match (*verb, rest) {
            ("declared", []) => server(sight).is_some_and(|server| {
                server
                    .catalog
                    .sources()
                    .any(|source| source.kind == SourceKind::Stream && source.topic == *topic)
            }),
            ("pushed", [count]) => over_topic(Kind::Push)
                .is_some_and(|view| count.parse().is_ok_and(|count| view.count >= count)),
            ("pulled", []) => self.latest_result(Kind::Pull).is_some_and(|pull| {
                pull.count > 0 && filled().any(|view| view.query.sink.name == pull.source.0)
            }),
            ("batch-view", []) => {
                over_topic(Kind::Batch).is_some_and(|batch| batch.is_grouped && batch.count > 0)
            }
            ("speed-view", []) => filled().any(|view| view.skipped > 0),
            ("replayed-view", []) => filled()
                .any(|view| view.skipped == 0 && unread_count(cluster, topic, &view.read) == 0),
            ("views-agree", []) => {
                over_topic(Kind::Batch).is_some()
                    && filled().any(|view| self.matches_batch(cluster, &view))
            }
            _ => false,
        }
    }

    /// Tells whether the persistent query `view` has produced the same rows as the latest one-off
    /// `SELECT`. Returns false unless that `SELECT` is a non-empty aggregation, and both have read
    /// the whole source topic.
    pub(super) fn matches_batch(&self, cluster: &View, view: &QueryView<'_>) -> bool {
        let Some((batch, table)) = self.latest_result(Kind::Batch).zip(view.table.as_ref()) else {
            return false;
        };
        let is_whole = |read| unread_count(cluster, &batch.source.1, read) == 0;
        batch.is_grouped
            && batch.count > 0
            && is_whole(&batch.read)
            && is_whole(&view.read)
            && table.has_same_rows(&batch.table)
    }
}

impl QueryView<'_> {
    /// Tells whether `topic` is one of the query's inputs.
    fn reads(&self, topic: &str) -> bool {
        self.query
            .sources
            .iter()
            .any(|source| source.topic == topic)
    }

    /// Returns the number of rows in the query's result table, or 0 without one.
    pub(super) fn rows(&self) -> usize {
        self.table.as_ref().map_or(0, |table| table.rows.len())
    }
}

/// Tells whether the record at `offset` is within the offsets that a query has processed in that
/// partition.
pub(super) fn has_read(read: &ProcessedOffsets, topic: &str, partition: i32, offset: i64) -> bool {
    read.get(&TopicPartition::new(topic, partition))
        .is_some_and(|range| range.contains(&offset))
}

/// Counts the topic's records that a SQL query has not yet processed. `read` holds the offset
/// ranges that it has processed. `cluster` contains only each partition's newest records, so older
/// records are not counted.
pub(super) fn unread_count(cluster: &View, topic: &str, read: &ProcessedOffsets) -> usize {
    let offsets = leader_replicas(cluster, topic)
        .flat_map(|(index, log)| records(log).map(move |cell| (index, cell.offset)));
    offsets
        .filter(|(index, offset)| !has_read(read, topic, *index, *offset))
        .count()
}

/// Reads all rows of the query's materialised table, or returns `None` if they are unavailable.
fn table(server: &Server, query: &PersistentQuery) -> Option<Table> {
    let records = server.stored_rows(&query.id)?;
    let Ok(Statement::Query(all)) = syntax::parse(ALL_ROWS, &CustomTypes::new()) else {
        return None;
    };
    let input = Input::materialized(Materialization::source(&query.sink), None);
    let options = Options {
        memory_bytes_max: select::MEMORY_BYTES_MAX,
        now_ms: 0,
        seed: 0,
    };
    let mut plan = Plan::new(&all, vec![input], options).ok()?;
    let mut table = Table {
        names: plan
            .columns()
            .iter()
            .map(|(name, _)| name.clone())
            .collect(),
        rows: Vec::new(),
    };

    records
        .iter()
        .try_for_each(|record| plan.push(&record.into()))
        .and_then(|()| plan.end_scan())
        .ok()?;
    select::take_rows(&mut plan, &mut table)
        .ok()
        .map(|()| table)
}
