//! The relations of a bounded query, and the places that their records come from.

use std::sync::Arc;

use ottla_kafka::ConsumerRecord;
use ottla_process::now_ms;
use ottla_sql::Value;
use ottla_sql::bounded::{Input, Options, Plan};
use ottla_sql::catalog::{PersistentQuery, Source};
use ottla_sql::executor::{Bounded, Relation};
use ottla_sql::run::{Lookup, Materialization};
use ottla_sql::syntax::{Dialect, Query, Select, quoted};
use tokio::task::block_in_place;

use crate::context::{Context, seed};
use crate::error::{Error, Result};
use crate::scan::{self, Scan, Spans};
use crate::server::shares::StoreReader;

/// The most fields that a notice names.
const NAMED_MAX: usize = 10;

/// A bounded query with the data source of each of its relations.
#[derive(Clone)]
pub(super) struct Inputs {
    pub query: Bounded,
    relations: Vec<(Input, DataSource)>,
    /// The undeclared topics that have records beyond their samples, by their positions.
    pub(crate) guesses: Vec<(usize, Source)>,
}

/// The place from which a query reads one of its inputs: a topic, a table's state stores, or
/// records or rows already in memory.
#[derive(Clone)]
pub(super) enum DataSource {
    Topic(Spans),
    /// The stores of a table on all servers, which can be read only once.
    Stores(Arc<tokio::sync::Mutex<StoreReader>>),
    /// The records of a topic that a lookup by key needs.
    Records(Arc<[ConsumerRecord]>),
    Rows(Vec<Vec<Value>>),
}

impl Inputs {
    /// Opens the data source of each of the query's relations, and notes the topics whose columns
    /// were inferred from only some of their records.
    pub(super) async fn open(context: &Context, query: Bounded) -> Result<Self> {
        let mut inputs = Self {
            query,
            relations: Vec::new(),
            guesses: Vec::new(),
        };
        for (position, relation) in inputs.query.relations.iter().enumerate() {
            let (input, feed) = inputs.open_relation(context, relation).await?;
            if let (Some(found), DataSource::Topic(spans)) = (relation.found(), &feed)
                && found
                    .sampled
                    .is_some_and(|sampled| scan::offset_count(spans) > sampled)
            {
                inputs.guesses.push((position, found.source.clone()));
            }
            inputs.relations.push((input, feed));
        }
        Ok(inputs)
    }

    /// Chooses where a query gets the rows of one `FROM` item. The options are rows already in
    /// memory, a table's state stores, a lookup of records by key, or a scan of the topic.
    async fn open_relation(
        &self,
        context: &Context,
        relation: &Relation,
    ) -> Result<(Input, DataSource)> {
        let (input, found) = match relation {
            Relation::Rows(_, rows) => {
                return Ok((relation.input(None), DataSource::Rows(rows.clone())));
            }
            Relation::Records(found) => (relation.input(context.registry.clone()), found),
        };

        // While the stores of a table move between servers, its topic serves.
        if let (Some(access), Some(keeper)) = (&context.access, &found.keeper)
            && let lookup = self.query.lookup(&found.source)
            && prefers_stores(context, keeper, &lookup).await?
            && let Some(shares) = StoreReader::open(access, keeper, &lookup).await
        {
            return Ok((
                Input::materialized(Materialization::source(&found.source), None),
                DataSource::Stores(Arc::new(shares.into())),
            ));
        }

        if let Some(server) = context.server()
            && found.keeper.is_some()
            && found.source.window.is_some()
            && let Some(keys) = Lookup::of(&found.source, &self.query.lookup(&found.source))
                .topic_keys(&found.source)
            && let Some(records) = server
                .windows
                .records(&context.clients, &found.source, &keys)
                .await?
        {
            return Ok((input, DataSource::Records(records.into())));
        }

        // All uses of a topic see the same records.
        let known = self.relations.iter().find_map(|(_, feed)| match feed {
            DataSource::Topic(spans) if spans.keys().next()?.topic == *found.source.topic => {
                Some(spans.clone())
            }
            _ => None,
        });
        let spans = match known {
            Some(spans) => spans,
            None => scan::spans_of(&context.clients.admin()?, &found.source.topic).await?,
        };
        Ok((
            input.with_records(scan::offset_count(&spans)),
            DataSource::Topic(spans),
        ))
    }

    /// Builds the execution plan of the bounded query over these inputs, under the context's memory
    /// limit.
    pub(super) fn plan(&self, context: &Context) -> Result<Plan> {
        let options = Options {
            memory_bytes_max: context.memory_bytes_max,
            now_ms: now_ms(),
            seed: seed(),
        };
        let inputs = self
            .relations
            .iter()
            .map(|(input, _)| input.clone())
            .collect();
        let plan = block_in_place(|| self.query.plan(inputs, options));
        let mut plan =
            plan.map_err(|error| Error::from(error).with_notices(&self.query.notices))?;
        context
            .server()
            .inspect(|server| plan.share_memory(Arc::clone(&server.transient.memory)));
        Ok(plan)
    }

    /// Returns the data to read for each of the plan's scans, in their order. A topic is narrowed
    /// to the partitions, offsets and start time that its scan needs.
    pub(super) async fn data_sources(
        &self,
        context: &Context,
        plan: &Plan,
    ) -> Result<Vec<DataSource>> {
        let mut feeds = Vec::new();
        for wanted in plan.scans() {
            feeds.push(match self.relations[wanted.input].1.clone() {
                DataSource::Topic(spans) => DataSource::Topic(
                    scan::narrow(
                        &context.clients.admin()?,
                        spans,
                        &wanted.partitions,
                        &wanted.offsets,
                        wanted.from_ms,
                    )
                    .await?,
                ),
                other => other,
            });
        }
        Ok(feeds)
    }

    /// Builds a query that decodes every field of the input at `position`, but returns no rows.
    /// Running it reveals the columns that schema inference from a sample has missed.
    pub(super) fn inference_query(&self, position: usize) -> Self {
        let parsed = Select::parse(
            "SELECT * FROM t WHERE ROWOFFSET IS NULL",
            &Default::default(),
            Dialect::Ksql,
        );
        let mut query = self.query.clone();
        query.select = parsed.ok().flatten().expect("it is a query").0;
        Self {
            query,
            relations: vec![self.relations[position].clone()],
            guesses: Vec::new(),
        }
    }

    /// Updates the inferred columns of a query's inputs after a scan has met records that do not
    /// fit them. `found` pairs an input's position with its widened schema. Returns the quoted
    /// names of the changed columns, at most `NAMED_MAX` for each input.
    pub(super) fn widen(
        &mut self,
        context: &Context,
        found: impl Iterator<Item = (usize, Source)>,
    ) -> Vec<String> {
        let mut changed = Vec::new();
        for (position, wider) in found {
            let known = self.guesses.iter_mut().find(|(at, _)| *at == position);
            if let (Some((_, known)), (input, DataSource::Topic(spans))) =
                (known, &mut self.relations[position])
            {
                let columns = wider.columns_wider_than(known);
                changed.extend(
                    columns
                        .take(NAMED_MAX)
                        .map(|column| quoted(&column.name).to_string()),
                );
                *input = Input::topic(wider.clone(), context.registry.clone())
                    .with_records(scan::offset_count(spans));
                *known = wider;
            }
        }
        changed
    }

    /// Reopens the inputs that come from a table's state stores, which can be read only once, so
    /// that the query can restart.
    pub(super) async fn rewind(&mut self, context: &Context) -> Result {
        for (position, relation) in self.query.relations.iter().enumerate() {
            if matches!(self.relations[position].1, DataSource::Stores(_)) {
                self.relations[position] = self.open_relation(context, relation).await?;
            }
        }
        Ok(())
    }
}

/// Tells whether the query `lookup` should read a table from its state stores rather than its
/// topic. `keeper` is the persistent query that maintains the table. The stores are preferred if
/// they still hold every window needed. They are also preferred to a topic without rows, which
/// retention may have cleared because of old timestamps, unless `keeper` uses `EMIT FINAL`.
async fn prefers_stores(
    context: &Context,
    keeper: &PersistentQuery,
    lookup: &Query,
) -> Result<bool> {
    if keeper.has_rows_for(lookup, now_ms()) {
        return Ok(true);
    }
    if keeper.emits_final() {
        return Ok(false);
    }

    let spans = scan::spans_of(&context.clients.admin()?, &keeper.sink.topic).await?;
    if spans.values().all(|span| span.start == 0) {
        return Ok(scan::offset_count(&spans) == 0);
    }

    // The markers of transactions have the current time, so they outlive the rows.
    let config = context
        .clients
        .config
        .clone()
        .set("max.partition.fetch.bytes", "16384");
    Ok(Scan::start(&config, spans)?.next().await?.is_none())
}
