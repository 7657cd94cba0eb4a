//! [`LiveQuery`]: a push query or `PRINT`, which goes on with the records that come.

use std::sync::Arc;

use ottla_base::time::Instant;
use ottla_base::tree::IntoTree as _;
use ottla_client::ConsumerRecord;
use ottla_sql::catalog::Catalog;
use ottla_sql::guess::Guesser;
use ottla_sql::printer::{Cell, Printer};
use ottla_sql::run::{Incident, PushQuery};
use ottla_sql::syntax::{Query, Statement};
use ottla_sql::{Error, ErrorKind, Result};
use ottla_tools::Output;

use super::PromptEvent;
use super::held_events::HeldEvents;
use super::scan::{Scan, merge_by_time};
use super::select::{Kind, QueryResult, Table, cells};
use super::server::SimulatedEnvironment;
use super::statement::{Context, unwrap_write};
use crate::replayed::{Deterministic, Replayed};

/// The time without a record after which a query explains why it may be printing nothing.
const QUIET_MS: i64 = 1_500;
/// Further errors with records are not shown.
const INCIDENTS_MAX: usize = 5;
/// The rows that the picture is given.
const ROWS_KEPT: usize = 8;

/// A running push query or `PRINT`, which keeps printing as new records arrive.
#[derive(Clone, Debug)]
pub(super) struct LiveQuery {
    /// The records that were read and are not processed yet.
    waiting: Vec<ConsumerRecord>,
    /// A hint about the records before the query's start, and the time to print it.
    hint: Option<(String, Instant)>,
    kind: LiveQueryKind,
}

/// The kind of a statement that keeps streaming results, a push query or `PRINT`, with that kind's
/// state.
#[derive(Clone, Debug)]
enum LiveQueryKind {
    Push(Box<Push>),
    Print {
        guesser: Guesser,
        interval: u64,
        seen: u64,
        left: u64,
    },
}

/// A running push query, with its printer and its result so far.
#[derive(Clone, Debug)]
struct Push {
    task: Replayed<PushQueryTask>,
    events: HeldEvents,
    printer: Printer<Vec<u8>>,
    incidents: usize,
    answer: QueryResult,
}

/// A push query running in the playground, with its simulated clock and its log of record errors.
/// The playground can rebuild it by replaying its inputs.
struct PushQueryTask {
    query: PushQuery,
    outside: Arc<SimulatedEnvironment>,
}

/// The result of feeding records to a push query: its new rows, any problems with records, and
/// whether it has reached its `LIMIT` or failed.
struct PushOutput {
    /// The new rows, each with whether it is a tombstone.
    rows: Vec<(Vec<Cell>, bool)>,
    incidents: Vec<Incident>,
    /// Whether `LIMIT` is reached, or the query's error.
    outcome: Result<bool>,
}

impl LiveQuery {
    /// Starts a push query or a `PRINT`, and fails for any other statement. The existing records in
    /// `scan` are skipped, unless the statement reads from the beginning.
    pub(super) fn start(
        cx: &mut Context,
        statement: Option<&Statement>,
        catalog: Catalog,
        scan: Scan,
    ) -> Result<Self> {
        let (kind, from_start, advice) = match statement {
            Some(Statement::Query(query)) => {
                let (push, from_start) = Push::start(cx, query, catalog, &scan)?;
                (
                    LiveQueryKind::Push(Box::new(push)),
                    from_start,
                    "SET 'auto.offset.reset'='earliest'; reads them too",
                )
            }
            Some(Statement::Print {
                from_beginning,
                interval,
                limit,
                ..
            }) => {
                let interval = interval.unwrap_or(1).max(1);
                let left = limit.unwrap_or(u64::MAX);
                let from_start = if *from_beginning {
                    scan.topics.clone()
                } else {
                    Vec::new()
                };
                (
                    LiveQueryKind::Print {
                        guesser: Guesser::default(),
                        interval,
                        seen: 0,
                        left,
                    },
                    from_start,
                    "FROM BEGINNING prints them too",
                )
            }
            _ => return Err(Error::invalid("Only SELECT and PRINT give rows.")),
        };

        let (mut waiting, passed): (Vec<_>, Vec<_>) = scan
            .records
            .into_iter()
            .partition(|record| from_start.iter().any(|topic| record.topic == **topic));
        waiting.extend(scan.later);

        let hint = format!(
            "Waiting for new records. {} earlier records are skipped: {advice}.\n",
            passed.len()
        );
        Ok(Self {
            waiting,
            hint: (!passed.is_empty()).then(|| (hint, cx.now.monotonic.plus_ms(QUIET_MS))),
            kind,
        })
    }

    /// Processes and prints new records. Returns true once `LIMIT` is reached.
    pub(super) fn advance(&mut self, cx: &mut Context, out: &mut Output) -> Result<bool> {
        let mut records = std::mem::take(&mut self.waiting);
        records.extend(merge_by_time(cx.consumer.poll(usize::MAX)));
        self.hint.take_if(|_| !records.is_empty());
        out.stdout.extend(
            self.hint
                .take_if(|(_, due)| *due <= cx.now.monotonic)
                .map(|(hint, _)| hint),
        );

        match &mut self.kind {
            LiveQueryKind::Push(push) => {
                let records = push.events.pass(cx, out, records);
                if records.is_empty() && !push.answer.is_new {
                    Ok(false)
                } else {
                    push.feed(cx, out, records)
                }
            }
            LiveQueryKind::Print {
                guesser,
                interval,
                seen,
                left,
            } => {
                let mut lines = Vec::new();
                for record in &records {
                    if *left > 0 && seen.is_multiple_of(*interval) {
                        guesser.add(record, &mut lines, |_| None);
                        *left -= 1;
                    }
                    *seen += 1;
                }
                out.stdout
                    .extend(lines.iter().flat_map(|line| [line, "\n"]));
                Ok(*left == 0)
            }
        }
    }
}

impl Push {
    /// Starts a push query. Returns the running query, and the names of the input topics that it
    /// reads from the earliest offset rather than the latest.
    fn start(
        cx: &mut Context,
        query: &Query,
        catalog: Catalog,
        scan: &Scan,
    ) -> Result<(Self, Vec<String>)> {
        let first = query
            .from
            .as_ref()
            .and_then(|relation| catalog.source(&relation.name.text))
            .map(|source| (source.name.clone(), source.topic.clone()));
        let own = query.clone();
        let settings = cx.session.settings.clone();
        let now_ms = cx.now.wall;
        let seed = cx.rng.next_u64();
        let plan = move || {
            let (outside, environment) = SimulatedEnvironment::environment(now_ms, seed);
            PushQuery::new(&catalog, &own, &settings, &environment).map(|mut query| {
                query.follow_topics(false);
                PushQueryTask { query, outside }
            })
        };

        let planned = plan()?.query;
        let names: Vec<_> = planned
            .columns()
            .iter()
            .map(|(name, _)| name.clone())
            .collect();
        let from_start: Vec<_> = planned
            .inputs()
            .iter()
            .filter(|input| input.1)
            .map(|input| input.0.clone())
            .collect();
        let read = scan.ends.iter().map(|(partition, end)| {
            let start = if from_start.iter().any(|topic| partition.topic == **topic) {
                0
            } else {
                *end
            };
            (partition.clone(), start..*end)
        });

        let answer = QueryResult {
            kind: Kind::Push,
            is_new: true,
            text: query.to_string(),
            source: first.unwrap_or_default(),
            is_grouped: !query.group_by.is_empty(),
            read: read.into_map(),
            table: Arc::new(Table {
                names: names.clone(),
                rows: Vec::new(),
            }),
            count: 0,
        };

        let task = Replayed::new(move || plan().expect("the same query has been planned before"));
        let events = HeldEvents::new(planned.clock().read_ahead().to_vec());
        Ok((
            Self {
                task,
                events,
                printer: cx.printer(names),
                incidents: 0,
                answer,
            },
            from_start,
        ))
    }

    /// Runs the records through the query and prints the resulting rows. Returns whether the query
    /// has finished.
    fn feed(
        &mut self,
        cx: &mut Context,
        out: &mut Output,
        records: Vec<ConsumerRecord>,
    ) -> Result<bool> {
        for record in &records {
            if let Some(read) = self
                .answer
                .read
                .get_mut(&ottla_base::ids::TopicPartition::new(
                    record.topic.clone(),
                    record.partition,
                ))
            {
                read.end = read.end.max(record.offset + 1);
            }
        }

        let PushOutput {
            rows,
            incidents,
            outcome,
        } = self.task.apply((cx.now.wall, records));
        let shown = incidents
            .iter()
            .take(INCIDENTS_MAX.saturating_sub(self.incidents));
        out.stderr
            .extend(shown.map(|incident| format!("{incident}\n")));
        self.incidents += incidents.len();

        let kept = &mut Arc::make_mut(&mut self.answer.table).rows;
        for (cells, is_tombstone) in rows {
            self.answer.count += 1;
            kept.push(cells.clone());
            unwrap_write(self.printer.change(cells, is_tombstone));
        }

        kept.drain(..kept.len().saturating_sub(ROWS_KEPT));
        // The first rows choose the widths of the columns.
        if self.answer.count > 0 || outcome == Ok(true) {
            unwrap_write(self.printer.flush());
        }
        if outcome == Ok(true) {
            unwrap_write(self.printer.count(self.answer.count as u64, true));
        }

        out.stdout += &String::from_utf8_lossy(&std::mem::take(self.printer.out()));
        cx.news.push(PromptEvent::Answered(self.answer.clone()));
        self.answer.is_new = false;
        if self.task.is_full() {
            Err(Error::new(
                ErrorKind::Limit,
                "The query has run too long for a tab.",
            ))
        } else {
            outcome
        }
    }
}

impl Deterministic for PushQueryTask {
    type Input = (i64, Vec<ConsumerRecord>);
    type Output = PushOutput;

    fn apply(&mut self, input: &Self::Input) -> PushOutput {
        let (now_ms, records) = input;
        let query = &mut self.query;
        let mut outcome = Ok(());
        let incidents = self
            .outside
            .run_at(*now_ms, || outcome = feed_all(query, records));
        let rows = query
            .take_rows()
            .into_iter()
            .map(|row| (cells(&row.values, query.columns()), row.is_tombstone));
        PushOutput {
            rows: rows.collect(),
            incidents,
            outcome: outcome.map(|()| query.is_satisfied()),
        }
    }
}

/// Feeds fetched records to a push query. In a stream-table join, the table's old row versions are
/// kept until the stream catches up, so that each event joins with the row of its own time.
fn feed_all(query: &mut PushQuery, records: &[ConsumerRecord]) -> Result<()> {
    let clock = query.clock();
    if clock.read_ahead().is_empty() {
        records
            .iter()
            .try_for_each(|record| query.feed(record.clone()))?;
        return query.end_backlog();
    }

    for record in records {
        let time = clock.time_of(record);
        query.feed_placed(record.clone(), time, time)?;
    }
    if records.iter().all(|record| clock.is_table(&record.topic)) {
        Ok(())
    } else {
        query.end_backlog()
    }
}
