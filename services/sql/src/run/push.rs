//! [`PushQuery`]: a `SELECT … EMIT` as one task that is fed the records of all partitions.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use ottla_client::ConsumerRecord;
use ottla_streams::{
    Decoder, LiveInput, Lookahead, Serde, StreamsConfig, Topology, TopologyTest, is_ahead,
};

use super::aggregation::{DAY_MS, grace_ms};
use super::ends::SourceDecoder;
use super::row::{Key, Row};
use super::topology::RECORD_BYTES_MAX;
use super::{Environment, Incident, Job};
use crate::catalog::{CLOCK_DELAY, Catalog, Creation, Settings, TABLE_ROWS};
use crate::plan::{Plan, Strategy, Target};
use crate::syntax::{Query, SourceKind, Window, WindowKind};
use crate::{Error, ErrorKind, Result, Type, Value};

/// The most bytes of keys and values in the stores of one push query.
const PUSH_STATE_BYTES_MAX: usize = 256 << 20;
/// The most bytes in the record cache of one push query, whatever size is set.
const PUSH_CACHE_BYTES_MAX: usize = 64 << 20;
/// No topic has this name, so no source reads it.
pub(super) const CLIENT_TOPIC: &str = "(client)";

/// A push query with its state, which is in memory.
#[derive(Debug)]
pub struct PushQuery {
    task: TopologyTest,
    columns: Vec<(String, Type)>,
    inputs: Vec<(String, bool)>,
    repeated_keys: Vec<Option<usize>>,
    is_table: bool,
    /// The window of `EMIT FINAL`.
    final_window: Option<Window>,
    rows: Vec<Change>,
    /// The rows that `LIMIT` still allows.
    rows_left: u64,
    is_waiting: bool,
    /// A joined table that another query writes, until [`Self::feed`] has warned of it.
    derived_table: Option<String>,
    /// An upper bound on the bytes in the stores, which are counted again when it reaches the
    /// limit.
    state_bytes: usize,
    state_bytes_max: usize,
    made_bytes: Arc<AtomicUsize>,
    clock: Arc<Clock>,
    environment: Environment,
}

/// A timestamp extractor for a push query's input records. The query merges its input partitions in
/// the order of the extracted event times.
pub struct Clock {
    /// The reader of each input, with its topic and whether it is a table.
    inlets: Vec<(String, bool, SourceDecoder)>,
    grace_ms: Option<i64>,
    /// The topics of the tables that are read to their ends before each event.
    read_ahead: Vec<String>,
    environment: Environment,
}

/// A result row of a push query, or the tombstone for a row that was deleted from a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The value of each column.
    pub values: Vec<Value>,
    /// The row of a table is deleted. Only the columns of its key have values.
    pub is_tombstone: bool,
}

impl PushQuery {
    /// Plans a push query against `catalog`, and creates the local Streams task that will run it.
    pub fn new(
        catalog: &Catalog,
        query: &Query,
        settings: &Settings,
        environment: &Environment,
    ) -> Result<Self> {
        let plan = Plan::new(
            query,
            catalog.sources_of(query)?,
            &[],
            Target::Client,
            settings,
            Some(Creation::of_push_query((environment.now_ms)())),
        )?;
        let Job {
            topology,
            made_bytes,
            ..
        } = Job::for_push_query(&plan, settings, environment)?;

        let clock = Arc::new(Clock::new(&plan, settings, environment)?);
        let derived_table = plan
            .inputs
            .iter()
            .map(|input| &input.source)
            .find(|source| source.is_derived && clock.read_ahead.contains(&source.topic))
            .map(|source| source.name.clone());
        let input = |index: usize| {
            (
                plan.inputs[index].source.topic.clone(),
                plan.reads_from_start(index, settings),
            )
        };

        let cache_bytes = settings
            .cache_bytes()
            .unwrap_or(0)
            .min(PUSH_CACHE_BYTES_MAX);
        let task = local_task(topology, settings, true, cache_bytes)?;
        Ok(Self {
            task,
            columns: plan
                .columns
                .iter()
                .map(|column| (column.name.clone(), column.ty.clone()))
                .collect(),
            inputs: (0..plan.inputs.len()).map(input).collect(),
            is_table: plan.kind == SourceKind::Table,
            final_window: plan
                .aggregation
                .filter(|aggregation| aggregation.is_final)
                .and_then(|aggregation| aggregation.window),
            repeated_keys: plan.repeated_keys,
            rows: Vec::new(),
            rows_left: query.limit()?.unwrap_or(u64::MAX),
            is_waiting: false,
            derived_table,
            state_bytes: 0,
            state_bytes_max: PUSH_STATE_BYTES_MAX,
            made_bytes,
            clock,
            environment: environment.clone(),
        })
    }

    /// Returns the names and types of the result's columns.
    pub fn columns(&self) -> &[(String, Type)] {
        &self.columns
    }

    /// Returns the topics that the query reads. Each comes with a flag that is true if it is read
    /// from its start, and false if from its end.
    pub fn inputs(&self) -> &[(String, bool)] {
        &self.inputs
    }

    /// Returns the query's timestamp extractor. The caller must feed the input records in the order
    /// of the event times that it gives.
    pub fn clock(&self) -> Arc<Clock> {
        Arc::clone(&self.clock)
    }

    /// Tells whether the query's result is a table, in which a row replaces the earlier row with
    /// the same key.
    pub fn is_table(&self) -> bool {
        self.is_table
    }

    /// Processes one input record; an error ends the query. Records of different partitions must be
    /// fed in timestamp order. If another query writes a joined table, stream records do not wait
    /// for that table to catch up, and a warning about this is logged once.
    pub fn feed(&mut self, record: ConsumerRecord) -> Result<()> {
        if let Some(table) = self.derived_table.take() {
            let message = format!(
                "Events do not wait for the query that writes {table}, so they may miss their rows. \
                 CREATE STREAM … AS waits for it."
            );
            (self.environment.log)(Incident::Failed { message });
        }
        self.task.set_wall_clock((self.environment.now_ms)());
        let outcome = self.task.pipe_consumed(record).map(|_| ());
        self.collect(outcome)
    }

    /// Feeds the push query a record whose event time is `time`. `place`, from
    /// [`Clock::lookahead`], is the timestamp used to order it among other records. It equals
    /// `time` unless the record is an outlier, far ahead of the records after it; then it is
    /// earlier.
    pub fn feed_placed(&mut self, record: ConsumerRecord, time: i64, place: i64) -> Result<()> {
        self.task.set_wall_clock((self.environment.now_ms)());
        if !self.clock.read_ahead.is_empty() {
            self.task.keep_table_history();
        }
        let outcome = self.task.pipe_placed(record, time, place);
        self.collect(outcome)
    }

    /// Declares that [`Self::end_backlog`] is called whenever the topics are read to their ends.
    /// `is_out_of_order` says that queries write one of them in no order of time.
    pub fn follow_topics(&mut self, is_out_of_order: bool) {
        self.task.follow(LiveInput {
            is_out_of_order,
            keeps_caches: true,
        });
    }

    /// Tells the query that it has caught up with all its input topics, so that more windows can
    /// close. While it catches up, timestamps far ahead of the other records do not advance stream
    /// time. Stream time now moves to the highest of them.
    pub fn end_backlog(&mut self) -> Result<()> {
        self.task.set_wall_clock((self.environment.now_ms)());
        let outcome = self.task.end_backlog();
        self.collect(outcome)
    }

    /// Tells whether a record is blocked because the schema registry is unavailable. While this is
    /// true, call [`Self::resume`] periodically and feed no records.
    pub fn is_waiting(&self) -> bool {
        self.is_waiting
    }

    /// Retries the records that are waiting for the schema registry.
    pub fn resume(&mut self) -> Result<()> {
        let outcome = self.task.settle();
        self.collect(outcome)
    }

    /// Takes the result rows that the query has emitted since the last call.
    pub fn take_rows(&mut self) -> Vec<Change> {
        std::mem::take(&mut self.rows)
    }

    /// Tells whether `LIMIT` is reached.
    pub fn is_satisfied(&self) -> bool {
        self.rows_left == 0
    }

    /// Returns the highest `ROWTIME` so far.
    pub fn stream_time(&self) -> Option<i64> {
        Some(self.task.stream_time()).filter(|time| *time >= 0)
    }

    /// Returns the stream time at which an `EMIT FINAL` query's next window closes, including the
    /// grace period. With session windows, this is when the newest session closes. Returns `None`
    /// for other queries, or before the first record.
    pub fn next_close_ms(&self) -> Option<i64> {
        let (window, now) = self.final_window.zip(self.stream_time())?;
        let grace_ms = grace_ms(window, true, None);
        let open = now.saturating_sub(grace_ms).max(0);
        let end = match window.kind {
            WindowKind::Tumbling { size_ms } => (open - open % size_ms).saturating_add(size_ms),
            WindowKind::Hopping {
                size_ms,
                advance_ms,
            } => {
                let first = (open - size_ms).saturating_add(advance_ms).max(0);
                (first - first % advance_ms).saturating_add(size_ms)
            }
            WindowKind::Session { gap_ms } => now.saturating_add(gap_ms).saturating_add(1),
        };
        Some(end.saturating_add(grace_ms))
    }

    /// Gathers the task's new rows and errors after a processing step, and enforces the limits on
    /// output and state size.
    fn collect(&mut self, outcome: ottla_streams::Result) -> Result<()> {
        for error in self.task.take_skipped() {
            (self.environment.log)(Incident::Failed {
                message: error.to_string(),
            });
        }

        if self.made_bytes.swap(0, Ordering::Relaxed) > RECORD_BYTES_MAX {
            let message = format!(
                "The query makes over {RECORD_BYTES_MAX} bytes of one record (RECORD_BYTES_MAX)."
            );
            return Err(Error::new(ErrorKind::Limit, message));
        }

        self.is_waiting = outcome
            .as_ref()
            .is_err_and(|error| error.kind() == ottla_streams::ErrorKind::Unavailable);
        for (topic, records) in self.task.take_unread() {
            for record in records {
                let key = record.key.as_deref();
                let value = record.value.as_deref();
                if *topic == *CLIENT_TOPIC {
                    self.add_row(key, value).map_err(push_query_error)?;
                } else {
                    self.state_bytes += [key, value]
                        .into_iter()
                        .flatten()
                        .map(<[u8]>::len)
                        .sum::<usize>();
                }
            }
        }

        // The margin keeps a state just below the limit from being counted at every record.
        if self.state_bytes > self.state_bytes_max + self.state_bytes_max / 4 {
            self.state_bytes = self.task.stored_bytes();
            if self.state_bytes > self.state_bytes_max {
                let message = format!(
                    "The query has more than {} bytes of state (PUSH_STATE_BYTES_MAX). \
                     CREATE TABLE … AS keeps it on disk.",
                    self.state_bytes_max
                );
                return Err(Error::new(ErrorKind::Limit, message));
            }
        }

        if self.is_waiting {
            Ok(())
        } else {
            outcome.map_err(push_query_error)
        }
    }

    /// Decodes one of the query's output records and queues it as a result row, unless the row
    /// limit is reached. A null value is a tombstone for a table, and is skipped for a stream.
    fn add_row(&mut self, key: Option<&[u8]>, value: Option<&[u8]>) -> ottla_streams::Result {
        if self.is_satisfied() || (value.is_none() && !self.is_table) {
            return Ok(());
        }

        let values = match Row::deserialize(value)?.0 {
            Some(values) => values,
            None => {
                let key = Key::deserialize(key)?;
                let bounds = key
                    .window
                    .into_iter()
                    .flat_map(|(start, end)| [start.into(), end.into()]);
                let known: Vec<_> = key.values.into_iter().chain(bounds).collect();
                self.repeated_keys
                    .iter()
                    .map(|position| {
                        position
                            .and_then(|index| known.get(index))
                            .cloned()
                            .unwrap_or_default()
                    })
                    .collect()
            }
        };

        self.rows.push(Change {
            values,
            is_tombstone: value.is_none(),
        });
        self.rows_left -= 1;
        Ok(())
    }
}

impl Clock {
    /// Creates the extractor of event times for a push query's inputs. Records from different
    /// partitions are merged in the order of those times.
    fn new(plan: &Plan, settings: &Settings, environment: &Environment) -> Result<Self> {
        let inlets = plan.inputs.iter().map(|input| {
            Ok((
                input.source.topic.clone(),
                input.source.kind == SourceKind::Table,
                SourceDecoder::new(input, false, settings, environment)?,
            ))
        });
        let of_joins = plan.joins.iter().filter_map(|join| match join.strategy {
            Strategy::Streams(within) => Some(within.grace_ms.unwrap_or(DAY_MS)),
            _ => None,
        });
        let of_window = plan.aggregation.as_ref().and_then(|aggregation| {
            Some(grace_ms(
                aggregation.window?,
                aggregation.is_final,
                plan.creation,
            ))
        });

        let looks_up = plan
            .joins
            .iter()
            .any(|join| matches!(join.strategy, Strategy::StreamTable));
        let tables = plan
            .inputs
            .iter()
            .map(|input| &input.source)
            .filter(|source| looks_up && source.kind == SourceKind::Table);
        let read_ahead = tables.filter(|table| table.is_derived || settings.joins_current_rows());
        Ok(Self {
            inlets: inlets.collect::<Result<_>>()?,
            grace_ms: of_joins.chain(of_window).min(),
            read_ahead: read_ahead.map(|table| table.topic.clone()).collect(),
            environment: environment.clone(),
        })
    }

    /// Returns the event time (`ROWTIME`) by which a push query orders the record. Decoding it may
    /// call the schema registry. Returns −1, meaning "process at once", if the time is unreadable
    /// or the record is exempt from ordering.
    pub fn time_of(&self, record: &ConsumerRecord) -> i64 {
        let found = self
            .inlets
            .iter()
            .find(|(topic, ..)| **topic == *record.topic);
        let timed = found.filter(|(topic, ..)| !self.read_ahead.contains(topic));
        let time = timed
            .and_then(|(.., inlet)| inlet.timestamp(record).ok())
            .unwrap_or(-1);

        // A record from the future would make those behind it in its partition late.
        let may_pass =
            self.grace_ms.is_some() && self.inlets.iter().all(|(_, is_table, _)| !is_table);
        if may_pass && is_ahead(time, (self.environment.now_ms)()) {
            -1
        } else {
            time
        }
    }

    /// Creates the rule by which a push query spots records from a producer whose clock runs fast,
    /// while reading its backlog. Returns `None` if the query has neither windows nor tables, and
    /// so does not need the rule.
    pub fn lookahead(&self) -> Option<Lookahead> {
        let has_table = self.inlets.iter().any(|(_, is_table, _)| *is_table);
        Some(Lookahead::new(
            self.grace_ms.or(has_table.then_some(0))?,
            has_table,
        ))
    }

    /// Returns the topics of the joined tables that must be read to their ends before the push
    /// query processes a stream record.
    pub fn read_ahead(&self) -> &[String] {
        &self.read_ahead
    }

    /// Tells whether the push query reads `topic` as a table.
    pub fn is_table(&self, topic: &str) -> bool {
        self.inlets
            .iter()
            .any(|(inlet_topic, is_table, _)| *is_table && inlet_topic == topic)
    }

    /// Returns the shortest grace period of the query's windows, or `None` if it has no windows.
    pub fn grace_ms(&self) -> Option<i64> {
        self.grace_ms
    }
}

impl std::fmt::Debug for Clock {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Clock").finish_non_exhaustive()
    }
}

/// Creates the in-process task that runs a query's whole topology. If `has_watermarks` is false,
/// output does not wait for event-time watermarks, which matches ksqlDB's timing.
pub(crate) fn local_task(
    topology: Topology,
    settings: &Settings,
    has_watermarks: bool,
    cache_bytes: usize,
) -> Result<TopologyTest> {
    let mut config = settings.configure(StreamsConfig::new("query", "unused:9092"));
    if !has_watermarks {
        config = config
            .set("ottla.watermarks", false)
            .set(CLOCK_DELAY, -1)
            .set(TABLE_ROWS, "as_of_event");
    }

    let config = config
        .set("statestore.cache.max.bytes", cache_bytes)
        .set("producer.max.request.size", i32::MAX);
    TopologyTest::with_config(
        topology,
        &config.set("production.exception.handler", "fail"),
    )
    .map_err(push_query_error)
}

/// Converts a Streams error to the SQL error that ends a push query.
fn push_query_error(error: ottla_streams::Error) -> Error {
    Error::invalid(format!("The query has failed: {error}."))
}

#[cfg(test)]
mod tests {
    use ottla_client::ProducerRecord;

    use super::*;
    use crate::catalog::{Column, Format, Role, Source};
    use crate::syntax::{self, Statement};

    /// Counts a thousand records of so many keys, with room for a hundred.
    fn count(keys: i32) -> Result<()> {
        let mut catalog = Catalog::default();
        let column = Column::new("N", Type::Integer, Role::Value);
        catalog.declare(Source::new(
            "S",
            SourceKind::Stream,
            "s",
            vec![column],
            Format::None,
            Format::Kafka,
        ));

        let Statement::Query(query) = syntax::parse(
            "SELECT COUNT(*) FROM s GROUP BY n EMIT CHANGES",
            catalog.types(),
        )?
        else {
            panic!()
        };

        let mut push = PushQuery::new(
            &catalog,
            &query,
            &Settings::default(),
            &Environment::default(),
        )?;
        push.state_bytes_max = 1_500;
        (0..1_000).try_for_each(|number| {
            let value = (number % keys).serialize().unwrap();
            let record = ProducerRecord {
                topic: "s".into(),
                partition: None,
                timestamp: None,
                key: None,
                value,
                headers: Vec::new(),
            };
            push.feed(crate::run::to_consumer_record(record, 0))
        })
    }

    #[test]
    fn the_limit_counts_the_state_and_not_its_changes() {
        assert_eq!(count(50), Ok(()));
        assert_eq!(count(500).unwrap_err().kind(), ErrorKind::Limit);
    }
}
