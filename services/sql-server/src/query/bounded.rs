//! Bounded queries: the engine is fed from topics, from the stores of tables, or with a view.
//!
//! The columns of an undeclared topic are a guess, so its first rows are held back. If the records
//! until then need wider columns, the query starts again.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use ottla_kafka::ConsumerRecord;
use ottla_process::panics::failpoint;
use ottla_sql::ErrorKind;
use ottla_sql::bounded::{Plan, Worker};
use ottla_sql::executor::{Executor, Found, Parsed};
use ottla_sql::syntax::{Select, SourceKind};
use tokio::task::{JoinSet, block_in_place};
use tokio::time::timeout;

use super::inputs::{DataSource, Inputs};
use super::new_id;
use crate::context::Context;
use crate::error::Result;
use crate::keys::TIMEOUT;
use crate::rows::{ITEM_BYTES, Item, Output, QueryKind, Row, Rows};
use crate::scan::{self, ParallelScan, Scan, Spans};
use crate::server::transient::QueryPermit;

const ITEM_ROWS_MAX: usize = 1_000;
/// The size limit of a result row at a server, which holds several copies of it while sending.
const RESULT_ROW_BYTES_MAX: usize = 32 << 20;
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);
const HELD_BYTES_MAX: usize = 4 << 20;
const RESTARTS_MAX: usize = 4;
/// The bytes of a topic that one thread reads first. Most queries with `LIMIT` need no more.
const SERIAL_BYTES: usize = 2 << 20;
/// The bytes that a record counts towards `SERIAL_BYTES` besides its value.
const RECORD_BYTES: usize = 64;

/// The state shared by all attempts to run one bounded query. Another attempt is made if the
/// columns inferred from sample records do not fit later records.
struct Task {
    context: Context,
    output: Output,
    place: Option<QueryPermit>,
    began: Instant,
}

/// One attempt to run a bounded query. It ends in a restart if records do not fit the columns
/// inferred from a sample.
struct Attempt<'a> {
    task: &'a Task,
    inputs: &'a Inputs,
    plan: Plan,
    /// The batches that wait for the final columns.
    held: Option<Vec<Vec<Row>>>,
    /// The size of all result rows so far.
    bytes: usize,
    may_restart: bool,
    /// The inputs with wider columns, if the query has to restart.
    wider: Option<Inputs>,
    /// The number of offsets read so far in all topics, out of `total`.
    done: u64,
    total: u64,
    progress_told: Instant,
}

/// Starts a bounded query, and returns its rows as they are produced. A topic's columns are
/// inferred from a sample of its records. If the query names a column that the sample lacks, all
/// records are searched for it.
pub(super) async fn start(
    context: &Context,
    executor: &Executor<'_, Context>,
    select: &Select,
    parsed: &Parsed,
) -> Result<Rows> {
    let place = match &context.access {
        Some(access) => Some(
            access
                .server
                .transient
                .admit_bounded(access.caller.user())
                .await?,
        ),
        None => None,
    };
    let mut inputs = Inputs::open(context, executor.bounded(select).await?).await?;
    let is_guess = !inputs.guesses.is_empty();
    let (columns, keys, refused) = match inputs.plan(context) {
        Ok(plan) => (inputs.query.columns(&plan), plan.keys().to_vec(), None),
        Err(_) if is_guess => (Vec::new(), Vec::new(), Some(parsed.clone())),
        Err(error) => return Err(error),
    };

    let is_stream =
        |found: &Found| found.sampled.is_none() && found.source.kind == SourceKind::Stream;
    let reads_one_stream =
        matches!(&inputs.query.relations[..], [only] if only.found().is_some_and(is_stream));
    let pull = select
        .as_query()
        .filter(|query| reads_one_stream && query.group_by.is_empty() && query.order_by.is_empty());
    let id = new_id("query");
    let context = context.clone();
    let mut rows = Rows::spawn(
        id.clone(),
        QueryKind::Bounded,
        columns,
        |output| async move {
            let task = Task {
                context,
                output,
                place,
                began: Instant::now(),
            };
            if let Some(parsed) = refused {
                task.infer_all_columns(&mut inputs).await?;
                inputs
                    .plan(&task.context)
                    .map_err(|error| error.at(&parsed))?;
            }
            task.execute(inputs, &id).await
        },
    );
    rows.is_guess = is_guess;
    rows.keys = keys;
    rows.stream_limit = pull.map(|query| query.limit().ok().flatten().unwrap_or(u64::MAX));
    Ok(rows)
}

impl Task {
    /// Scans each topic whose columns were guessed from a sample, and widens the columns to fit its
    /// records.
    async fn infer_all_columns(&self, inputs: &mut Inputs) -> Result {
        for (position, _) in inputs.guesses.clone() {
            let survey = inputs.inference_query(position);
            let mut run = Attempt::new(self, &survey, false)?;
            run.read_with_timeout().await?;
            inputs.widen(
                &self.context,
                run.plan.guesses().map(|(_, source)| (position, source)),
            );
        }
        Ok(())
    }

    /// Runs a one-off query, and sends its rows and warnings to the client. A topic's columns may
    /// have been inferred from a sample. If later records do not fit, the query restarts with wider
    /// columns, at most `RESTARTS_MAX` times.
    async fn execute(self, mut inputs: Inputs, id: &str) -> Result {
        let mut restarts = 0;
        let (plan, ended) = loop {
            let mut run = Attempt::new(&self, &inputs, restarts < RESTARTS_MAX)?;
            let ended = run.read_with_timeout().await;
            run.finalize_columns().await?;
            let Attempt { wider, plan, .. } = run;
            let Some(wider) = wider else {
                break (plan, ended);
            };
            inputs = wider;
            restarts += 1;
            inputs.rewind(&self.context).await?;
        };
        let report = plan.report();
        let warnings = inputs.query.warnings(&plan);
        let late = inputs.widen(&self.context, plan.guesses());
        let ended = ended.and(inputs.query.check(&plan).map_err(Into::into));

        // The reader may never take the rest.
        drop((plan, self.place));
        self.context
            .server()
            .inspect(|server| server.log.report(id, &report));
        let late = (!late.is_empty()).then(|| {
            format!(
                "Later records have new or wider fields: {}. ROWVAL has the whole values.",
                late.join(", ")
            )
        });
        for sentence in late.into_iter().chain(warnings) {
            self.output.send(Item::Notice(sentence)).await?;
        }
        ended
    }

    /// Sends one item of the query's result to the client. The server limits concurrent queries,
    /// and may evict one whose client stops reading. The send then fails.
    async fn send(&self, item: Item) -> Result {
        let Some(place) = &self.place else {
            return self.output.send(item).await;
        };
        tokio::select! {
            biased;
            sent = self.output.send(item) => sent,
            error = place.stall_timeout() => Err(error),
        }
    }
}

impl<'a> Attempt<'a> {
    /// Plans one run of a bounded query over `inputs`. If `may_restart` is set, the run may be
    /// abandoned and retried when a record does not fit the columns inferred for its topic.
    fn new(task: &'a Task, inputs: &'a Inputs, may_restart: bool) -> Result<Self> {
        let plan = inputs.plan(&task.context)?;
        let held = (!inputs.guesses.is_empty()).then(Vec::new);
        Ok(Self {
            task,
            inputs,
            plan,
            held,
            bytes: 0,
            may_restart,
            wider: None,
            done: 0,
            total: 0,
            progress_told: Instant::now(),
        })
    }

    /// Feeds all input records to the SQL query. Cancels the query if it exceeds the server's
    /// timeout or the client disconnects.
    async fn read_with_timeout(&mut self) -> Result {
        let Task {
            context,
            output,
            began,
            ..
        } = self.task;
        let limit = context
            .server()
            .map_or(Duration::MAX, |server| server.config.timeout);
        let left = limit.saturating_sub(began.elapsed());

        // This task cannot look at its reader or at the clock while it computes.
        let is_cancelled = self.plan.cancellation();
        let closed = output.closed();
        let mut watcher = JoinSet::new();
        watcher.spawn(async move {
            _ = timeout(left, closed).await;
            is_cancelled.store(true, Ordering::Relaxed);
        });

        match timeout(left, self.read_all()).await {
            Ok(ended) if ended.is_ok() || began.elapsed() < limit => ended,
            _ => {
                let sentence = format!(
                    "The query has run for more than {} ms: see {TIMEOUT}.",
                    limit.as_millis()
                );
                Err(ottla_sql::Error::new(ErrorKind::Limit, sentence).into())
            }
        }
    }

    /// Returns whether to stop reading: the current scan needs no more records, or the query must
    /// restart because its inferred columns do not fit the data.
    fn has_scan_ended(&self) -> bool {
        self.plan.is_scan_satisfied() || self.wider.is_some()
    }

    /// Reads each of the query's inputs in turn and feeds it to the plan. Stops early if the plan
    /// needs no more rows.
    async fn read_all(&mut self) -> Result {
        let context = &self.task.context;
        let feeds = self.inputs.data_sources(context, &self.plan).await?;
        self.total = feeds
            .iter()
            .map(|feed| {
                if let DataSource::Topic(spans) = feed {
                    scan::offset_count(spans)
                } else {
                    0
                }
            })
            .sum();

        for feed in feeds {
            match feed {
                _ if self.plan.is_satisfied() || self.wider.is_some() => break,
                DataSource::Rows(rows) => {
                    block_in_place(|| {
                        rows.into_iter().try_for_each(|row| self.plan.push_row(row))
                    })?;
                }
                DataSource::Topic(spans) => self.read_topic(spans).await?,
                DataSource::Records(records) => self.push(&records).await?,
                DataSource::Stores(shares) => {
                    while !self.has_scan_ended()
                        && let Some(records) = shares.lock().await.next().await?
                    {
                        self.push(&records).await?;
                    }
                }
            }
            block_in_place(|| self.plan.end_scan())?;
        }
        self.push(&[]).await
    }

    /// Feeds the records in the offset ranges `spans` to the query's plan, and reports progress. A
    /// large scan switches to parallel reading if the plan allows it.
    async fn read_topic(&mut self, mut spans: Spans) -> Result {
        let clients = &self.task.context.clients;
        let mut worker = self.plan.worker();
        let end = self.done + scan::offset_count(&spans);
        if let Some(worker) = &mut worker {
            spans = scan::narrow_to_newest(clients, spans, worker).await?;
        }

        let all = scan::offset_count(&spans);
        let mut bytes = 0;
        let mut scan = Scan::start(&clients.config, spans)?;
        while !self.has_scan_ended() {
            if let Some(worker) =
                worker.take_if(|_| bytes > SERIAL_BYTES && scan.remaining_offsets() > all / 2)
            {
                self.read_in_parallel(scan.into_remaining(), &worker, end)
                    .await?;
                break;
            }

            let Some(records) = scan.next().await? else {
                break;
            };
            bytes += scan::value_bytes(&records) + RECORD_BYTES * records.len();
            self.push(&records).await?;
            self.report_progress(end - scan.remaining_offsets()).await?;
        }
        self.done = end;
        Ok(())
    }

    /// Scans the offset ranges `spans` in parallel, and feeds the batches to the query's plan.
    /// Progress is reported after each batch, and reaches the count `end` when all are read.
    async fn read_in_parallel(&mut self, spans: Spans, worker: &Worker, end: u64) -> Result {
        let mut scan = ParallelScan::start(&self.task.context.clients.config, spans, worker)?;
        while !self.has_scan_ended()
            && let Some(mut batch) = scan.next().await?
        {
            self.feed(|plan| plan.push_next(&mut batch)).await?;
            self.report_progress(end - scan.remaining_offsets()).await?;
        }
        Ok(())
    }

    /// Sends the query's progress to its result stream, at most once per `PROGRESS_INTERVAL`.
    async fn report_progress(&mut self, done: u64) -> Result {
        if self.progress_told.elapsed() <= PROGRESS_INTERVAL {
            return Ok(());
        }
        self.progress_told = Instant::now();
        self.task
            .send(Item::Progress {
                done,
                total: self.total,
            })
            .await
    }

    /// Feeds the records to the query's plan.
    async fn push(&mut self, records: &[ConsumerRecord]) -> Result {
        let mut records = records.iter();
        self.feed(|plan| {
            records
                .next()
                .map_or(Ok(false), |record| plan.push(&record.into()).map(|()| true))
        })
        .await
    }

    /// Feeds input to the query plan by calling `push_next` until it returns false or the query
    /// must restart. Result rows are sent to the client, or held back while the inferred columns
    /// may still change.
    async fn feed(
        &mut self,
        mut push_next: impl FnMut(&mut Plan) -> ottla_sql::Result<bool>,
    ) -> Result {
        let mut has_more = true;
        while has_more && self.wider.is_none() {
            let mut rows = Vec::new();
            has_more = block_in_place(|| self.fill_batch(&mut push_next, &mut rows))?;
            match &mut self.held {
                _ if rows.is_empty() => {}
                Some(held) => held.push(rows),
                None => self.task.send(Item::Rows(rows)).await?,
            }
            if self.bytes > HELD_BYTES_MAX {
                self.finalize_columns().await?;
            }
        }
        Ok(())
    }

    /// Ends the query's schema inference by sending the client the result's columns and the rows
    /// buffered so far. If the inferred columns proved too few or too narrow, and a restart is
    /// allowed, prepares the restart instead.
    async fn finalize_columns(&mut self) -> Result {
        let Some(held) = self.held.take() else {
            return Ok(());
        };
        let mut wider = self.inputs.clone();
        let context = &self.task.context;
        if self.may_restart
            && !wider.widen(context, self.plan.guesses()).is_empty()
            && wider.plan(context).is_ok()
        {
            self.wider = Some(wider);
            return Ok(());
        }

        self.task
            .send(Item::Columns(self.inputs.query.columns(&self.plan)))
            .await?;
        for rows in held {
            self.task.send(Item::Rows(rows)).await?;
        }
        Ok(())
    }

    /// Runs the query until `rows` holds a full batch of results, and returns true if its row or
    /// byte limit was reached. `push_next` feeds the plan more input, and returns false if it has
    /// none.
    fn fill_batch(
        &mut self,
        mut push_next: impl FnMut(&mut Plan) -> ottla_sql::Result<bool>,
        rows: &mut Vec<Row>,
    ) -> Result<bool> {
        failpoint("select", "bounded");
        let before = self.bytes;
        while rows.len() < ITEM_ROWS_MAX && self.bytes - before < ITEM_BYTES {
            if let Some(values) = self.plan.next_row()? {
                self.bytes += values.iter().map(ottla_sql::values::weight).sum::<usize>();
                if self.bytes - before > RESULT_ROW_BYTES_MAX + ITEM_BYTES
                    && self.task.place.is_some()
                {
                    let sentence = format!(
                        "A row has more than {RESULT_ROW_BYTES_MAX} bytes (RESULT_ROW_BYTES_MAX)."
                    );
                    return Err(ottla_sql::Error::new(ErrorKind::Limit, sentence).into());
                }

                rows.push(Row {
                    values,
                    is_tombstone: false,
                });
            } else if self.plan.is_scan_satisfied() || !push_next(&mut self.plan)? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
