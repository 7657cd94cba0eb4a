//! Push queries: one task that follows its topics, with no group and no internal topics.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use ottla_sql::catalog::Settings;
use ottla_sql::executor::Executor;

use ottla_process::panics::failpoint;

use ottla_sql::run::{Change, Incident, PushQuery};
use ottla_sql::syntax::Query;
use ottla_sql::{Type, Value, values};
use tokio::task::block_in_place;
use tokio::time::{sleep, timeout};

use super::{new_id, spawn_unbounded};
use crate::context::{Context, environment};
use crate::error::Result;
use crate::lock;
use crate::rows::{ITEM_BYTES, Item, Output, QueryKind, Row, Rows};
use crate::scan::{self, Gate, Merge, Spans, TimedRecord};

/// The time without a record after which a query explains why it may be printing nothing.
const QUIET: Duration = Duration::from_millis(1_500);
/// The longest that a query computes before it can be closed.
const TURN: Duration = Duration::from_millis(100);
/// Further errors with records are only counted.
const INCIDENTS_SHOWN: u64 = 5;

/// The state of a running push query.
struct PushTask {
    query: PushQuery,
    merge: Merge,
    /// The result rows that have not been sent yet.
    rows: Vec<Change>,
    incidents: Arc<Mutex<RecordErrors>>,
    /// The records before the query's start, until that has been said or a row has come.
    passed_over: u64,
    last_hint: Option<String>,
}

/// The errors that a push query has met in individual records: their count, and the notices about
/// them that have yet to be sent to the client.
#[derive(Default)]
struct RecordErrors {
    count: u64,
    /// The error count that was last reported to the client.
    reported: u64,
    notices: Vec<String>,
}

/// Starts a push query, and returns its stream of result rows.
pub(super) async fn start(
    context: &Context,
    executor: &Executor<'_, Context>,
    query: &Query,
    text: &str,
) -> Result<Rows> {
    let (catalog, notices) = executor.catalog_of(query).await?;
    let incidents = RecordErrors {
        notices,
        ..RecordErrors::default()
    };
    let id = new_id("transient");
    let incidents = Arc::new(Mutex::new(incidents));
    let log = context.server().map(|server| Arc::clone(&server.log));
    let logged_as = id.clone();
    let counted = Arc::clone(&incidents);
    let environment = environment(context.registry.clone(), move |incident| {
        log.iter()
            .for_each(|log| log.log_record_error(&logged_as, &incident));
        lock(&counted).add(&incident);
    });

    let settings = &executor.settings;
    let mut query = block_in_place(|| PushQuery::new(&catalog, query, settings, &environment))?;
    let mut spans = Spans::new();
    let mut passed_over = 0;
    for (topic, is_from_start) in query.inputs() {
        let mut of_topic = scan::spans_of(&context.clients.admin()?, topic).await?;
        if !is_from_start {
            passed_over += scan::offset_count(&of_topic);
            of_topic.values_mut().for_each(|span| span.start = span.end);
        }
        spans.extend(of_topic);
    }

    let columns = query.columns().to_vec();
    let merge = Merge::start(&context.clients.config, spans)?;
    let merge = merge.by(
        query.clock(),
        settings
            .get("ottla.watermarks.idle.ms")
            .and_then(|value| value.parse().ok()),
    );
    let merge = merge.with_gate(start_join_gate(context, &query, settings));
    let topics = query
        .inputs()
        .iter()
        .map(|(topic, _)| topic.clone())
        .collect();

    let is_out_of_order = query
        .inputs()
        .iter()
        .any(|(topic, _)| context.catalog.is_out_of_order(topic));
    query.follow_topics(is_out_of_order);

    let push = PushTask {
        query,
        merge,
        rows: Vec::new(),
        incidents,
        passed_over,
        last_hint: None,
    };
    spawn_unbounded(
        context,
        id,
        text,
        topics,
        QueryKind::Push,
        columns,
        |output| push.run(output),
    )
}

/// Starts holding back a push query's stream records until the tables that it joins are up to date.
/// This is needed only for tables that another query writes, so the result is `None` if there are
/// none.
fn start_join_gate(context: &Context, query: &PushQuery, settings: &Settings) -> Option<Gate> {
    let clock = query.clock();
    let mut tables = clock.read_ahead().to_vec();
    // The statement may have found its table in a later catalogue than the one that it began with.
    let latest = context.server().map(|server| server.own_context().catalog);
    tables.retain(|topic| {
        latest
            .as_ref()
            .unwrap_or(&context.catalog)
            .has_writer(topic)
    });

    let streams = query
        .inputs()
        .iter()
        .map(|(topic, _)| topic.clone())
        .filter(|topic| !clock.is_table(topic));
    (!tables.is_empty())
        .then(|| Gate::start(context.clone(), settings.clone(), streams.collect(), tables))
}

impl PushTask {
    /// Feeds records to the push query and sends its rows to `output`, until its `LIMIT` is reached
    /// or an error occurs.
    async fn run(mut self, output: Output) -> Result {
        while !self.query.is_satisfied() {
            match timeout(QUIET, self.merge.next()).await {
                Ok(records) => {
                    let mut records = records?.into_iter();
                    while records.len() > 0 && !self.query.is_satisfied() {
                        self.feed(&mut records, &output).await?;
                    }
                }
                Err(_) => self.send_idle_notices(&output).await?,
            }

            if self.merge.has_caught_up() {
                block_in_place(|| self.query.end_backlog())?;
                self.send_pending(&output).await?;
            }
        }
        self.report_error_count(&output).await?;
        output.send(Item::LimitReached).await
    }

    /// Feeds records to the push query and sends the resulting rows. It stops after one time slice,
    /// when a batch of rows is full, or when a record has to wait for the schema registry.
    async fn feed(
        &mut self,
        records: &mut impl Iterator<Item = TimedRecord>,
        output: &Output,
    ) -> Result {
        let fed = block_in_place(|| {
            failpoint("select", "push");
            let mut bytes = 0;
            let began = Instant::now();
            while !self.query.is_waiting()
                && bytes < ITEM_BYTES
                && began.elapsed() < TURN
                && !self.query.is_satisfied()
                && let Some(TimedRecord {
                    record,
                    time,
                    place,
                    ..
                }) = records.next()
            {
                self.query.feed_placed(record, time, place)?;
                let rows = self.query.take_rows();
                bytes += rows
                    .iter()
                    .flat_map(|row| &row.values)
                    .map(values::weight)
                    .sum::<usize>();
                self.rows.extend(rows);
            }
            Ok::<_, ottla_sql::Error>(())
        });

        self.send_pending(output).await?;
        fed?;
        tokio::task::yield_now().await;
        if self.query.is_waiting() {
            output
                .send(Item::Notice(
                    "The query waits for the schema registry.".into(),
                ))
                .await?;
        }

        while self.query.is_waiting() {
            sleep(QUIET).await;
            block_in_place(|| self.query.resume())?;
            self.send_pending(output).await?;
        }
        Ok(())
    }

    /// Sends the pending notices and result rows.
    async fn send_pending(&mut self, output: &Output) -> Result {
        let notices = std::mem::take(&mut lock(&self.incidents).notices);
        for notice in self.merge.take_notices().into_iter().chain(notices) {
            output.send(Item::Notice(notice)).await?;
        }

        let rows = self
            .rows
            .drain(..)
            .chain(self.query.take_rows())
            .map(|row| Row {
                values: row.values,
                is_tombstone: row.is_tombstone,
            });
        let rows: Vec<_> = rows.collect();
        if rows.is_empty() {
            return Ok(());
        }
        self.passed_over = 0;
        output.send(Item::Rows(rows)).await
    }

    /// Tells the client why an idle push query yields no rows: it awaits new records, or its newest
    /// window is still open. Any pending output is sent first.
    async fn send_idle_notices(&mut self, output: &Output) -> Result {
        self.send_pending(output).await?;
        self.report_error_count(output).await?;
        if let count @ 1.. = std::mem::take(&mut self.passed_over) {
            let hint = format!(
                "Waiting for new records. About {count} lie before this query's start: \
                 SET 'auto.offset.reset'='earliest'; reads them too."
            );
            output.send(Item::Notice(hint)).await?;
        }

        let time = |ms| values::text(&Value::Timestamp(ms), &Type::Timestamp);
        let hint = self
            .query
            .stream_time()
            .zip(self.query.next_close_ms())
            .map(|(now, close)| {
                format!(
                    "Stream time is {}. The newest window closes with a record of {} or later.",
                    time(now),
                    time(close)
                )
            });
        match std::mem::replace(&mut self.last_hint, hint.clone()) != hint {
            true if let Some(hint) = hint => output.send(Item::Notice(hint)).await,
            _ => Ok(()),
        }
    }

    /// Tells a push query's client the total number of record errors, if it has grown. The first
    /// `INCIDENTS_SHOWN` errors are reported individually, so no total is sent until there are
    /// more.
    async fn report_error_count(&mut self, output: &Output) -> Result {
        let (count, reported) = {
            let incidents = &mut *lock(&self.incidents);
            (
                incidents.count,
                std::mem::replace(&mut incidents.reported, incidents.count),
            )
        };
        if count > reported.max(INCIDENTS_SHOWN) {
            output
                .send(Item::Notice(format!(
                    "There were {count} errors with records so far."
                )))
                .await?;
        }
        Ok(())
    }
}

impl RecordErrors {
    /// Counts a record error, and queues a notice for it if it is among the first
    /// `INCIDENTS_SHOWN`.
    fn add(&mut self, incident: &Incident) {
        self.count += 1;
        let verb = if matches!(incident, Incident::Unreadable { .. }) {
            "Skipped"
        } else {
            "Error:"
        };
        if self.count <= INCIDENTS_SHOWN {
            self.notices.push(format!("{verb} {incident}"));
        }
    }
}
