//! [`PersistentQuery`]: all that is needed to run a query again, whatever has changed since.

use ottla_streams::StreamsConfig;
use serde::{Deserialize, Serialize};

use super::settings::SINK_ORDERED;
use super::{Column, Rebuild, Settings, Source, SourceWindow, View};
use crate::catalog::settings::{COMPACTION_LAG, COMPACTION_LAG_MS};
use crate::plan::{Plan, Target};
use crate::run::{Environment, Job, Lookup, retention_ms};
use crate::syntax::{self, CustomTypes, Query, SourceKind, Statement, Window};
use crate::{Error, ErrorKind, Result};

/// The planner's version. Increment it when the same SQL would give other stores or internal
/// topics.
pub(crate) const PLANNER_VERSION: u32 = 5;
/// The most characters of a query's id that go into a topic's name. This leaves room for store
/// names within the limit of 249.
const ID_CHARS_MAX: usize = 100;
/// Allows for the differences between the servers' clocks, and for the time that a read takes.
const CLOCK_MARGIN_MS: i64 = 60_000;
/// Kafka's default of `retention.ms`.
pub(crate) const RETENTION_MS_DEFAULT: i64 = 7 * 86_400_000;
/// A thousand years stand for unlimited retention, so that times can be added to it.
const RETENTION_MS_MAX: i64 = 365_000 * 86_400_000;

/// A query that runs until it is terminated.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PersistentQuery {
    /// The query's id, such as `CSAS_ORDERS_3`.
    pub id: String,
    /// The statement as it was given.
    pub statement: String,
    /// The streams and tables that it reads, as they were when it was made.
    pub sources: Vec<Source>,
    /// The stream or table that it fills.
    pub sink: Source,
    /// The properties of the session that made it.
    pub settings: Settings,
    /// The user that made it.
    pub owner: Option<String>,
    /// Whether the query may decode only the schemas of its topics' subjects, because its owner
    /// lacks permission to see all schemas.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_restricted: bool,
    /// Changes when the query is replaced.
    pub revision: u64,
    /// Whether the query is paused: it keeps its state and offsets, and reads nothing.
    pub is_paused: bool,
    pub(crate) purpose: Purpose,
    /// The `SELECT`, without custom types.
    pub(crate) select: String,
    pub(crate) planner_version: u32,
    /// The partition count of each source when the query was created. Empty in planner version 1.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) partitions: Vec<i32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) sink_order: Option<SinkOrder>,
    /// Whether a merged sink keeps the order of time only for a backlog.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) orders_only_backlog: bool,
    /// Whether it was created by a version that copies the offsets to a topic at every commit.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) saves_offsets: bool,
    /// `None` in planner versions 1 and 2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) creation: Option<Creation>,
    /// Whether its sources' columns were widened, so that its state has numbers of narrower types.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_widened: bool,
    /// Whether all the rows that it has written to a table name it in a header.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) marks_all_rows: bool,
    /// Whether it has gone on from the state of another text, so that its rows may not be those of
    /// its own.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_altered: bool,
    /// See [`TableColumns::edition`](ottla_formats::topic::TableColumns::edition).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) edition: Option<u64>,
    /// `None` for a query of ksqlDB's planner.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) view: Option<View>,
    /// `None` unless it has taken over the rows of earlier queries.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) rebuild: Option<Rebuild>,
}

/// The time of a query's statement, and the limits that it has then taken from its topics.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Creation {
    pub at_ms: i64,
    /// The time for which the result is kept, and so a window without a grace period stays open.
    pub retention_ms: i64,
    /// The `max.message.bytes` of its internal topics, unless they have the brokers' default.
    pub message_bytes_max: Option<i32>,
    /// Whether its aggregates keep each distinct value, and take doubles back without rounding.
    #[serde(default)]
    pub has_exact_states: bool,
    /// Whether its group is not told of joined topics whose partition counts are fixed. A group
    /// refuses any change of what it was told.
    #[serde(default)]
    pub omits_fixed_copartitions: bool,
    /// Whether its internal topics and stores have a `max.compaction.lag.ms` by default.
    #[serde(default)]
    pub has_deadline: bool,
}

impl Creation {
    /// `retention_ms` is that of the result's topic, where −1 means no limit.
    pub(crate) fn new(at_ms: i64, retention_ms: i64, message_bytes_max: Option<i32>) -> Self {
        let is_limited = (0..RETENTION_MS_MAX).contains(&retention_ms);
        Self {
            at_ms,
            retention_ms: if is_limited {
                retention_ms
            } else {
                RETENTION_MS_MAX
            },
            message_bytes_max,
            has_exact_states: true,
            omits_fixed_copartitions: true,
            has_deadline: true,
        }
    }

    pub(crate) fn of_push_query(at_ms: i64) -> Self {
        Self::new(at_ms, RETENTION_MS_DEFAULT, None)
    }

    /// Returns the wall-clock time at which the first results can expire. Until then no window
    /// closes, so a backlog may be in any order.
    pub(crate) fn open_until_ms(self) -> i64 {
        self.at_ms.saturating_add(self.retention_ms)
    }
}

/// The way in which a query keeps each partition of its output stream in timestamp order. Windowed
/// queries downstream rely on that order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum SinkOrder {
    /// A row stays in the partition of its source.
    InPlace,
    /// Rows pass a repartition topic that has as many partitions as the sink.
    Merged(i32),
}

/// The kind of statement that started a persistent query: `CREATE … AS SELECT`, `INSERT INTO` or
/// `CREATE SOURCE TABLE`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Purpose {
    Create,
    Insert,
    /// Keeps a `SOURCE TABLE` in stores, and writes no topic.
    Keep,
}

/// The answer to `EXPLAIN`.
#[derive(Clone, Debug)]
pub struct Explanation {
    /// Whether the result is a stream or a table.
    pub kind: SourceKind,
    /// The columns of the result.
    pub columns: Vec<Column>,
    /// The names of the streams and tables that are read.
    pub sources: Vec<String>,
    /// The name of the stream or table that is written.
    pub sink: Option<String>,
    /// The window of the result's keys.
    pub window: Option<SourceWindow>,
    /// The plan, one step on each line, from the sources to the result.
    pub steps: String,
    /// The description of the Streams topology.
    pub topology: String,
}

impl PersistentQuery {
    /// Returns whether the query writes to a sink topic. The query behind a `SOURCE TABLE` does
    /// not: it only fills state stores.
    pub fn writes_sink(&self) -> bool {
        self.purpose != Purpose::Keep
    }

    /// Returns the label for the statement that started the query: `CSAS` (`CREATE STREAM AS
    /// SELECT`), `CTAS` (`CREATE TABLE AS SELECT`), `INSERT`, or `CST` (`CREATE SOURCE TABLE`).
    pub fn kind(&self) -> &'static str {
        match (self.purpose, self.sink.kind) {
            (Purpose::Create, SourceKind::Stream) => "CSAS",
            (Purpose::Create, SourceKind::Table) => "CTAS",
            (Purpose::Insert, _) => "INSERT",
            (Purpose::Keep, _) => "CST",
        }
    }

    /// Checks whether the query's result is a table, which pull queries can then read.
    pub fn is_materialized(&self) -> bool {
        self.sink.kind == SourceKind::Table
    }

    /// Tells whether this persistent query's state stores can answer `query`. Returns false if
    /// `query` may need windows that have expired from the stores. Also returns false for a
    /// persistent query with `EMIT FINAL`, whose stores include windows not yet emitted.
    pub fn has_rows_for(&self, query: &Query, now_ms: i64) -> bool {
        let Some((window, is_final)) = self.window() else {
            return true;
        };
        // No stream time is ahead of the clock of the server that has it.
        let live_from = now_ms
            .saturating_add(CLOCK_MARGIN_MS)
            .saturating_sub(retention_ms(window, is_final, self.creation));
        !is_final && Lookup::of(&self.sink, query).first_start() > live_from
    }

    /// Returns the source topics in which the query could lose its position if its consumer group's
    /// offsets expire, because no backup of them may exist. Each topic is paired with its partition
    /// count from when the query was created.
    pub fn topics_with_unsaved_offsets(&self) -> Vec<(&str, i32)> {
        let is_from_start = self.settings.get("auto.offset.reset") == Some("earliest");
        let is_unsaved = |source: &Source| {
            let is_set_by_statement = source.kind == SourceKind::Stream && !is_from_start;
            self.writes_sink() && (is_set_by_statement || !self.saves_offsets)
        };
        let counts = self.partitions.iter().copied().chain(std::iter::repeat(1));
        let sources = self
            .sources
            .iter()
            .zip(counts)
            .filter(|(source, _)| is_unsaved(source));
        sources
            .map(|(source, count)| (&*source.topic, count))
            .collect()
    }

    /// Tells whether the query aggregates with `EMIT FINAL`, so that its table has only closed
    /// windows.
    pub fn emits_final(&self) -> bool {
        self.window().is_some_and(|(_, is_final)| is_final)
    }

    /// Returns the window of the query's aggregation, and whether the query uses `EMIT FINAL`.
    /// Returns `None` without a windowed aggregation.
    fn window(&self) -> Option<(Window, bool)> {
        let aggregation = self
            .sink
            .window
            .and_then(|_| self.plan().ok())?
            .aggregation?;
        Some((aggregation.window?, aggregation.is_final))
    }

    /// Returns the name of the query's consumer group, which also prefixes its internal topics. It
    /// deliberately differs from the name that ksqlDB would use, since ksqlDB may share the cluster
    /// and stores its state in another format.
    pub fn application_id(&self, service_id: &str) -> String {
        let legal = |c: char| if c.is_ascii_alphanumeric() { c } else { '_' };
        // The end of an id holds its number.
        let skipped = self.id.chars().count().saturating_sub(ID_CHARS_MAX);
        let id: String = self.id.chars().skip(skipped).map(legal).collect();
        format!("_ottla-sql-{service_id}query_{id}")
    }

    /// Returns the server's Streams configuration `base`, overridden by the query's own settings.
    pub fn streams_config(&self, service_id: &str, base: StreamsConfig) -> StreamsConfig {
        let needs_transactions = |plan: Plan| plan.needs_transactions();
        let takes_rows_back = self.view.is_some() || self.rebuild.is_some();
        let settings =
            if takes_rows_back || self.writes_sink() && self.plan().is_ok_and(needs_transactions) {
                &self.settings.with_transactions()
            } else {
                &self.settings
            };
        let message_bytes_max = self
            .creation
            .and_then(|creation| creation.message_bytes_max);
        let base = match message_bytes_max {
            Some(bytes) => base.set_default("topic.max.message.bytes", &bytes.to_string()),
            None => base,
        };
        let base = if self.creation.is_some_and(|creation| creation.has_deadline) {
            base.set_default(COMPACTION_LAG, COMPACTION_LAG_MS)
        } else {
            base
        };
        settings
            .configure(base)
            .set("application.id", self.application_id(service_id))
    }

    /// Builds the topology, without contacting the cluster or the registry.
    ///
    /// A stream's partition without a committed offset is read from its start, since it is newer
    /// than the query. For `latest`, the offsets of the statement have to be committed first.
    pub fn build(&self, environment: &Environment) -> Result<Job> {
        // The query may have come through the command topic, and not from a statement.
        crate::topics::check_writable(&self.sink.topic)?;
        match self.view_plan() {
            Some(plan) => Job::of_view(&plan?, self, environment),
            None => Job::persistent(&self.plan()?, self, environment),
        }
    }

    /// Describes the plan and the topology as text.
    pub fn explain(&self) -> Result<Explanation> {
        if let Some(plan) = self.view_plan().transpose()? {
            let job = Job::of_view(&plan, self, &Environment::default())?;
            let sources = plan.inputs.iter().map(|input| input.source.name.clone());
            return Ok(Explanation {
                kind: SourceKind::Table,
                sources: sources.collect(),
                sink: Some(self.sink.name.clone()),
                window: None,
                steps: plan.describe().join("\n"),
                topology: job.topology.describe(),
                columns: plan.columns,
            });
        }

        let plan = self.plan()?;
        let job = Job::persistent(&plan, self, &Environment::default())?;
        Ok(Explanation::of(&plan, Some(self.sink.name.clone()), &job))
    }

    /// Decides how the query keeps each output partition in timestamp order while its tasks run in
    /// parallel. Windowed queries downstream rely on that order. `partitions` is the output topic's
    /// partition count.
    pub(crate) fn choose_sink_order(&mut self, partitions: i32) -> Result<()> {
        if self.view.is_some() {
            return Ok(());
        }

        let plan = self.plan()?;
        let has_tasks = self.partitions.iter().any(|count| *count > 1);
        let stays = self.partitions == [partitions]
            && plan.partition_by.is_none()
            && self.sources[0].key_format.format == self.sink.key_format.format;
        // A row also moves if its producer has placed the key by another partitioner than Java's.
        let may_move = !stays || self.sink.keys().next().is_some();
        let is_ordered = self.settings.flag(SINK_ORDERED);
        self.sink_order = match is_ordered.unwrap_or(may_move) {
            _ if !has_tasks || plan.kind == SourceKind::Table || plan.window.is_some() => None,
            true => Some(SinkOrder::Merged(partitions)),
            false => stays.then_some(SinkOrder::InPlace),
        };

        // A stateless query has no window to protect. The windows and joins behind it wait.
        self.orders_only_backlog = matches!(self.sink_order, Some(SinkOrder::Merged(_)))
            && is_ordered.is_none()
            && plan.joins.is_empty();
        Ok(())
    }

    /// Fails if a newer version of the planner created the query.
    pub(super) fn check_version(&self) -> Result<()> {
        if self.planner_version > PLANNER_VERSION {
            let message = format!(
                "Query {} was made by a newer version of Ottla. Upgrade this server.",
                self.id
            );
            return Err(Error::new(ErrorKind::NotBuilt, message));
        }
        Ok(())
    }

    /// Rebuilds the query's plan from its stored `SELECT`. Fails for a view: see
    /// [`Self::view_plan`].
    pub(crate) fn plan(&self) -> Result<Plan> {
        self.check_version()?;
        if self.view.is_some() {
            return Err(Error::invalid(format!("Query {} is a view.", self.id)));
        }

        let Statement::Query(query) = syntax::parse(&self.select, &CustomTypes::new())? else {
            return Err(Error::invalid(format!("Query {} has no SELECT.", self.id)));
        };
        let target = match self.purpose {
            Purpose::Create => Target::New,
            Purpose::Insert => Target::Existing(&self.sink),
            Purpose::Keep => Target::Stores,
        };
        Plan::new(
            &query,
            self.sources.clone(),
            &self.partitions,
            target,
            &self.settings,
            self.creation,
        )
    }
}

impl Explanation {
    /// Builds the result of `EXPLAIN` from a query's plan and its job's topology.
    pub(crate) fn of(plan: &Plan, sink: Option<String>, job: &Job) -> Self {
        Self {
            kind: plan.kind,
            columns: plan.columns.clone(),
            sources: plan
                .inputs
                .iter()
                .map(|input| input.source.name.clone())
                .collect(),
            sink,
            window: plan.window,
            steps: plan.steps.join("\n"),
            topology: job.topology.describe(),
        }
    }
}
