//! Bounded queries: the engine is fed from topics, from the stores of tables, or with a view.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use ottla_http::Operation;
use ottla_kafka::ConsumerRecord;
use ottla_link::panics::failpoint;
use ottla_link::process::now_ms;
use ottla_sql::bounded::{Input, Options, Plan};
use ottla_sql::catalog::Source;
use ottla_sql::run::Materialization;
use ottla_sql::syntax::{ExprKind, Query, Relation};
use ottla_sql::{ErrorKind, Value};
use tokio::task::{JoinSet, block_in_place};
use tokio::time::timeout;

use super::{information, new_id, no_pg_catalog, sources};
use crate::context::{Context, seed};
use crate::error::{Error, Result};
use crate::keys::TIMEOUT;
use crate::rows::{ITEM_BYTES, Item, Kind, Output, Row, Rows};
use crate::scan::{self, Scan, Spans};
use crate::server::shares::Shares;
use crate::server::transient::Place;

const ITEM_ROWS_MAX: usize = 1_000;
/// At a server, which holds several copies of a row on its way to the caller.
const RESULT_ROW_BYTES_MAX: usize = 32 << 20;
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

/// The place that an input's records come from.
enum Feed {
    Topic(Spans),
    Stores(Shares),
    Rows(Vec<Vec<Value>>),
}

struct Run {
    plan: Plan,
    output: Output,
    place: Option<Place>,
    /// The offsets of all topics that have been read, and that are to be read in all.
    done: u64,
    total: u64,
    progress_told: Instant,
}

pub(crate) async fn start(context: &Context, query: &Query) -> Result<Rows> {
    let place = match &context.access {
        Some(access) => Some(access.server.transient.admit_bounded(access.caller.user()).await?),
        None => None,
    };
    let (mut inputs, mut feeds, mut notices) = (Vec::new(), Vec::new(), Vec::new());
    for relation in query.relations() {
        let (input, feed) = open(context, relation, query, &mut notices).await?;
        inputs.push(input);
        feeds.push(Some(feed));
    }
    let options = Options { memory_bytes_max: context.memory_bytes_max, now_ms: now_ms(), seed: seed() };
    let plan = block_in_place(|| Plan::new(query, inputs, options));
    let (mut plan, mut ordered) =
        (plan.map_err(|error| Error::from(error).with_notices(&notices))?, Vec::<Feed>::new());
    context.server().inspect(|server| plan.share_memory(Arc::clone(&server.transient.memory)));
    for it in plan.scans() {
        ordered.extend(match feeds[it.input].take() {
            Some(Feed::Topic(spans)) => {
                let admin = context.clients.admin()?;
                Some(Feed::Topic(scan::narrow(&admin, spans, &it.partitions, &it.offsets, it.from_ms).await?))
            }
            other => other,
        });
    }
    let mut columns = plan.columns().to_vec();
    // Clients of PostgreSQL look for the columns of its views in lower case.
    if query.from.as_ref().is_some_and(is_view) {
        columns.iter_mut().for_each(|(name, _)| *name = name.to_lowercase());
    }
    let total =
        ordered.iter().map(|feed| if let Feed::Topic(spans) = feed { scan::count(spans) } else { 0 }).sum();
    let (id, context) = (new_id("query"), context.clone());
    Ok(Rows::spawn(id.clone(), Kind::Bounded, columns, |output| async move {
        let mut run = Run { plan, output, place, done: 0, total, progress_told: Instant::now() };
        let ended = run.read_in_time(&context, ordered).await;
        let report = run.plan.report();
        // The reader may never take the rest.
        drop((run.plan, run.place));
        context.server().inspect(|server| server.log.report(&id, &report));
        for sentence in notices.into_iter().chain(report.warnings()) {
            run.output.send(Item::Notice(sentence)).await?;
        }
        ended
    }))
}

fn is_view(relation: &Relation) -> bool {
    relation.schema.as_ref().is_some_and(|schema| schema.text.eq_ignore_ascii_case("information_schema"))
}

async fn open(
    context: &Context,
    relation: &Relation,
    query: &Query,
    notices: &mut Vec<String>,
) -> Result<(Input, Feed)> {
    match relation.schema.as_ref().filter(|schema| !schema.text.eq_ignore_ascii_case(crate::postgres::SCHEMA))
    {
        None => {}
        Some(_) if is_view(relation) => {
            let view = information::view(context, &relation.name, query).await?;
            return Ok((Input::rows(view.columns), Feed::Rows(view.rows)));
        }
        Some(schema) if schema.text.eq_ignore_ascii_case("pg_catalog") => return Err(no_pg_catalog()),
        Some(schema) => {
            let name = format!("{}.{}", schema.text, relation.name.text);
            let sentence =
                format!("There is no schema {}. A topic with a dot is written `{name}`.", schema.text);
            return Err(ottla_sql::Error::invalid(sentence).at(schema.span).into());
        }
    }
    let found = sources::find(context, &relation.name).await?;
    let (source, registry) = (found.source, context.registry.clone());
    notices.extend(found.notice);
    context.need_on_topic(Operation::Read, &source.topic).await?;
    if found.is_declared
        && let Some(shares) = stores(context, &source, query).await
    {
        return Ok((Input::materialized(Materialization::source(&source), None), Feed::Stores(shares)));
    }
    let spans = scan::spans_of(&context.clients.admin()?, &source.topic).await?;
    let input =
        if found.is_declared { Input::source(source, registry) } else { Input::topic(source, registry) };
    Ok((input.with_records(scan::count(&spans)), Feed::Topic(spans)))
}

/// The stores of a table that a query keeps. While they move between servers, its topic serves.
async fn stores(context: &Context, table: &Source, query: &Query) -> Option<Shares> {
    let (access, catalog) =
        (context.access.as_ref()?, Arc::clone(&context.server()?.commands.read().catalog));
    let keeper =
        catalog.writers_of(&table.name).find(|query| query.is_materialized() && query.sink == *table)?;
    let is_of_records = |kind: &ExprKind| match kind {
        ExprKind::Column { name, .. } => ["ROWOFFSET", "ROWPARTITION"].contains(&&*name.text),
        _ => false,
    };
    let needs_records =
        query.clone().expressions_mut().any(|expr| expr.walk().any(|it| is_of_records(&it.kind)));
    if needs_records { None } else { Shares::open(access, keeper, query).await }
}

impl Run {
    async fn read_in_time(&mut self, context: &Context, feeds: Vec<Feed>) -> Result {
        let (limit, began) = (context.server().map_or(Duration::MAX, |it| it.config.timeout), Instant::now());
        // This task cannot look at its reader or at the clock while it computes.
        let (is_cancelled, closed, mut watcher) =
            (self.plan.cancellation(), self.output.closed(), JoinSet::new());
        watcher.spawn(async move {
            _ = timeout(limit, closed).await;
            is_cancelled.store(true, Ordering::Relaxed);
        });
        match timeout(limit, self.read_all(context, feeds)).await {
            Ok(ended) if ended.is_ok() || began.elapsed() < limit => ended,
            _ => {
                let sentence =
                    format!("The query has run for more than {} ms: see {TIMEOUT}.", limit.as_millis());
                Err(ottla_sql::Error::new(ErrorKind::Limit, sentence).into())
            }
        }
    }

    async fn send(output: &Output, place: Option<&Place>, item: Item) -> Result {
        let Some(place) = place else { return output.send(item).await };
        tokio::select! {
            biased;
            sent = output.send(item) => sent,
            error = place.lost_by_stalling() => Err(error),
        }
    }

    async fn read_all(&mut self, context: &Context, feeds: Vec<Feed>) -> Result {
        for feed in feeds {
            match feed {
                _ if self.plan.is_satisfied() => break,
                Feed::Rows(rows) => rows.into_iter().try_for_each(|row| self.plan.push_row(row))?,
                Feed::Topic(spans) => self.read_topic(Scan::start(&context.clients.config, spans)?).await?,
                Feed::Stores(mut shares) => {
                    while !self.plan.is_satisfied()
                        && let Some(records) = shares.next().await?
                    {
                        self.push(&records).await?;
                    }
                }
            }
            block_in_place(|| self.plan.end_scan())?;
        }
        self.push(&[]).await
    }

    async fn read_topic(&mut self, mut scan: Scan) -> Result {
        let end = self.done + scan.left();
        while !self.plan.is_satisfied()
            && let Some(records) = scan.next().await?
        {
            self.push(&records).await?;
            if self.progress_told.elapsed() > PROGRESS_INTERVAL {
                self.progress_told = Instant::now();
                Self::send(
                    &self.output,
                    self.place.as_ref(),
                    Item::Progress { done: end - scan.left(), total: self.total },
                )
                .await?;
            }
        }
        self.done = end;
        Ok(())
    }

    /// Feeds the records, and sends all rows that are ready.
    async fn push(&mut self, records: &[ConsumerRecord]) -> Result {
        let (mut records, mut has_more) = (records.iter(), true);
        while has_more {
            let mut rows = Vec::new();
            has_more = block_in_place(|| self.fill(&mut records, &mut rows))?;
            if !rows.is_empty() {
                Self::send(&self.output, self.place.as_ref(), Item::Rows(rows)).await?;
            }
        }
        Ok(())
    }

    /// True if it stops at a full batch.
    fn fill(
        &mut self,
        records: &mut std::slice::Iter<'_, ConsumerRecord>,
        rows: &mut Vec<Row>,
    ) -> Result<bool> {
        failpoint("select", "bounded");
        let mut bytes = 0;
        while rows.len() < ITEM_ROWS_MAX && bytes < ITEM_BYTES {
            if let Some(values) = self.plan.next_row()? {
                bytes += values.iter().map(ottla_sql::values::weight).sum::<usize>();
                if bytes > RESULT_ROW_BYTES_MAX + ITEM_BYTES && self.place.is_some() {
                    let sentence =
                        format!("A row has more than {RESULT_ROW_BYTES_MAX} bytes (RESULT_ROW_BYTES_MAX).");
                    return Err(ottla_sql::Error::new(ErrorKind::Limit, sentence).into());
                }
                rows.push(Row { values, is_tombstone: false });
            } else if let Some(record) = records.next().filter(|_| !self.plan.is_satisfied()) {
                self.plan.push(&record.into())?;
            } else {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
