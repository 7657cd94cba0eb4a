//! [`Job`]: a plan as a topology of Streams.
//!
//! Stores and internal topics have names that no filter and no select list changes, so that a
//! query that replaces another finds them.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};

use ottla_streams::{Consumed, KStream, KTable, StreamsBuilder, Topology};

use super::aggregation::{SharedAggregation, aggregate};
use super::ends::{SinkTypes, SourceDecoder, TimestampAssigner};
use super::push::CLIENT_TOPIC;
use super::row::{Key, Row};
use super::table::{Materialization, StoreContents};
use super::truncates::Truncates;
use super::{Environment, Evaluator, joins, publisher, stop_at_limit};
use crate::catalog::{OFFSET_RESET, PersistentQuery, Purpose, Settings, SinkOrder, TABLE_ROWS};
use crate::expression::{Context, Expression};
use crate::format::PayloadWriter;
use crate::plan::Plan;
use crate::select::Explosion;
use crate::syntax::SourceKind;
use crate::values::weight;
use crate::{Result, Value};

/// The store of a table's result, or of its aggregates.
pub(crate) const RESULT_STORE: &str = "Result";
/// The most memory that the rows take which table functions make of one row.
const EXPLODED_BYTES_MAX: usize = 128 << 20;
/// The most that expressions may add to one row, beyond twice its size.
const ROW_BYTES_MAX: usize = 8 << 20;
/// The most that a push query makes of one record: a join gives a row for each partner.
pub(super) const RECORD_BYTES_MAX: usize = EXPLODED_BYTES_MAX + 2 * ROW_BYTES_MAX;

/// A persistent query, ready to be run by Streams.
#[derive(Debug)]
pub struct Job {
    /// The query's processors and stores.
    pub topology: Topology,
    /// Access to the rows of the query's table.
    pub table: Option<Materialization>,
    /// Numbers the evaluations. Forks of its threads share it, so a simulation has to rewind it.
    pub sequence: Arc<AtomicI64>,
    pub(super) made_bytes: Arc<AtomicUsize>,
}

/// The rows at some step of a query's topology: a stream of events, a stream of table updates, or a
/// table.
pub(super) enum Flow {
    Events(KStream<Key, Row>),
    /// The changes of a table that no store holds yet.
    Updates(KStream<Key, Row>),
    Table(KTable<Key, Row>),
}

/// A builder that turns a SQL query's plan into a Streams topology.
pub(super) struct TopologyAssembler<'a> {
    pub builder: StreamsBuilder,
    pub plan: &'a Plan,
    pub(crate) evaluator: Evaluator,
    /// The time up to which the changes of a joined table count for older events too.
    pub backlog_end_ms: Option<i64>,
    is_persistent: bool,
    settings: &'a Settings,
}

impl Job {
    /// Builds the topology of a persistent query, with its sink and materialised table if it has
    /// them.
    pub(crate) fn persistent(
        plan: &Plan,
        query: &PersistentQuery,
        environment: &Environment,
    ) -> Result<Self> {
        let mut assembly = TopologyAssembler::new(plan, &query.settings, environment);
        assembly.is_persistent = true;
        if query.is_widened {
            assembly.evaluator.row_types = Some(plan.row_types().into());
        }
        let meets_backlog = query.settings.get(OFFSET_RESET) == Some("earliest")
            && query.settings.get(TABLE_ROWS).is_none();
        if meets_backlog {
            assembly.backlog_end_ms = plan.creation.map(|creation| creation.at_ms);
        }

        let types = SinkTypes::new(plan, query);
        let mut result = assembly.result(query.purpose == Purpose::Keep)?;
        if query.purpose != Purpose::Keep {
            if let Some(types) = types.clone() {
                result = result
                    .named("Types")
                    .try_map_values(move |key, row| types.apply(key, row));
            }

            if let Some(stamper) = TimestampAssigner::new(&query.sink)? {
                result = result
                    .named("Timestamp")
                    .process_values(move || stamper.clone(), &[]);
            }

            if let Some(SinkOrder::Merged(partitions)) = query.sink_order {
                let router = PayloadWriter::new(&query.sink, true)?;
                let routed = result
                    .named("Route")
                    .select_key(move |key, _| key.clone().with_partition_hash(Some(&router)));
                result = if query.orders_only_backlog {
                    routed.merge_backlog_by_time("Order", partitions)
                } else {
                    routed.merge_by_time("Order", partitions)
                };
            }

            publisher::write(&assembly.builder, &result, query)?;
        }

        let table = (plan.kind == SourceKind::Table).then(|| {
            let rows = match SharedAggregation::new(&assembly) {
                Some(finisher) => StoreContents::Aggregates(finisher),
                None => StoreContents::Stored {
                    width: plan.values.len(),
                },
            };
            Materialization::new(&query.sink, rows, types)
        });
        let mut topology = assembly.builder.build();
        if plan.kind == SourceKind::Table {
            topology.declare_table_topic(&query.sink.topic);
        }

        if query.purpose == Purpose::Keep {
            topology.declare_only_stores();
        }
        if let Some(&widest) = query.partitions.iter().max() {
            topology.fix_partitions(widest);
        }
        if plan.creation.is_some_and(|it| it.omits_fixed_copartitions) {
            topology.omit_fixed_copartitions();
        }

        Ok(Self {
            topology,
            table: table.transpose()?,
            sequence: assembly.evaluator.sequence,
            made_bytes: Arc::default(),
        })
    }

    /// Builds the stream topology of a push query. It writes the result rows for the client to
    /// [`CLIENT_TOPIC`], in the internal row encoding that state stores also use.
    pub(crate) fn for_push_query(
        plan: &Plan,
        settings: &Settings,
        environment: &Environment,
    ) -> Result<Self> {
        let mut assembly = TopologyAssembler::new(plan, settings, environment);
        let made_bytes = Arc::clone(assembly.evaluator.made_bytes.insert(Arc::default()));
        assembly.result(false)?.named("Client").to(CLIENT_TOPIC);
        Ok(Self {
            topology: assembly.builder.build(),
            table: None,
            sequence: assembly.evaluator.sequence,
            made_bytes,
        })
    }
}

impl<'a> TopologyAssembler<'a> {
    /// Starts building the Streams topology that runs the query `plan`.
    fn new(plan: &'a Plan, settings: &'a Settings, environment: &Environment) -> Self {
        Self {
            builder: StreamsBuilder::new(),
            plan,
            evaluator: Evaluator::new(environment),
            backlog_end_ms: None,
            is_persistent: false,
            settings,
        }
    }

    /// Adds the query's steps to the topology and returns the stream of result rows. Set `is_kept`
    /// if the query materialises a source table, so that the table's topic is read from the start.
    fn result(&self, is_kept: bool) -> Result<KStream<Key, Row>> {
        let mut flow = self.input(0, is_kept)?;
        for (index, step) in (1..).zip(&self.plan.joins) {
            flow = joins::join(self, index, step, flow, self.input(index, false)?);
        }
        if !self.plan.appended_keys.is_empty() {
            let parts = self.plan.appended_keys.clone();
            flow = flow.map(move |key, mut row| {
                row.extend(
                    parts
                        .iter()
                        .map(|index| key.values.get(*index).cloned().unwrap_or_default()),
                );
                row
            });
        }

        Ok(match (flow, SharedAggregation::new(self)) {
            (flow, Some(finisher)) => aggregate(self, &finisher, flow),
            (Flow::Events(events), None) => self.project(self.partition(self.filter(events))),
            (table, None) => {
                let values = self.plan.values.clone();
                let evaluator = self.evaluator.clone();
                changes(&self.select(table, RESULT_STORE, move |row| evaluator.all(&values, &row)))
            }
        })
    }

    /// Adds the topology's source node for the query's input number `index`. Set `is_kept` if the
    /// query keeps that input table in a state store, which requires reading its topic from the
    /// start.
    fn input(&self, index: usize, is_kept: bool) -> Result<Flow> {
        let input = &self.plan.inputs[index];
        let mut inlet = SourceDecoder::new(
            input,
            self.plan.needs_whole_key(index),
            self.settings,
            &self.evaluator.environment,
        )?;
        if self.is_persistent {
            inlet = inlet.widening(input, self.plan.reads_objects)?;
        }
        if input.source.kind == SourceKind::Table && !self.plan.joins.is_empty() {
            inlet = inlet.joined_as(index);
        }
        let mut from = Consumed::from(&*input.source.topic).decoder(inlet);
        if is_kept
            || input.source.kind == SourceKind::Stream
            || self.plan.reads_from_start(index, self.settings)
        {
            from = from.earliest();
        }

        if self.plan.joins_in_place(index) && input.source.window.is_none() {
            from = from.joined_in_place();
        }
        if input.source.kind == SourceKind::Table {
            from = from.of_table();
        }

        let mut records = self.builder.named(&format!("Source-{index}")).stream(from);
        if input.source.is_captured {
            records = Truncates::follow(&self.builder, &records, index, &input.source.topic);
        }
        Ok(if input.source.kind == SourceKind::Table {
            Flow::Updates(records)
        } else {
            Flow::Events(records)
        })
    }

    /// Returns the predicate of `WHERE`, if the query has one.
    fn condition(&self) -> Option<impl Fn(&Row) -> bool + Send + Sync + use<>> {
        let filter = self.plan.filter.clone()?;
        let evaluator = self.evaluator.clone();
        Some(move |row: &Row| {
            row.0
                .as_ref()
                .is_some_and(|row| evaluator.run(|cx| filter.holds(row, cx)))
        })
    }

    /// Applies the query's `WHERE`, if it has one.
    pub(super) fn filter(&self, events: KStream<Key, Row>) -> KStream<Key, Row> {
        match self.condition() {
            Some(holds) => events.named("Where").filter(move |_, row| holds(row)),
            None => events,
        }
    }

    /// Filters a table by the query's `WHERE`, transforms each row with `map`, and materialises the
    /// result in the store `name`.
    pub(super) fn select(
        &self,
        table: Flow,
        name: &str,
        map: impl Fn(Vec<Value>) -> Vec<Value> + Send + Sync + 'static,
    ) -> KTable<Key, Row> {
        let condition = self.condition();
        let has_filter = condition.is_some();
        let select = move |_: &Key, row: Row| {
            if condition.as_ref().is_none_or(|holds| holds(&row)) {
                Row(row.0.map(&map))
            } else {
                Row::NULL
            }
        };
        let table = match table {
            Flow::Table(table) => table.materialized(name).map_values(select),
            Flow::Events(updates) | Flow::Updates(updates) => {
                updates.map_values(select).materialized(name).to_table()
            }
        };

        // Behind a filter, a row that was not there is not deleted.
        if has_filter {
            table.named("Where").filter(|_, _| true)
        } else {
            table
        }
    }

    /// Rekeys the events by the query's `PARTITION BY`, if it has one.
    fn partition(&self, events: KStream<Key, Row>) -> KStream<Key, Row> {
        let Some(keys) = self.plan.partition_by.clone() else {
            return events;
        };
        let evaluator = self.evaluator.clone();
        let key_columns = self.plan.key_columns();
        events.named("PartitionBy").select_key(move |old, row| {
            let values = match &row.0 {
                Some(row) => evaluator.all(&keys, row),
                None => evaluator.evaluate_from_key(&keys, &key_columns, old),
            };
            Key {
                values,
                window: old.window,
                route: None,
            }
        })
    }

    /// Applies the select list, expanding any table functions into several rows.
    fn project(&self, events: KStream<Key, Row>) -> KStream<Key, Row> {
        let values = self.plan.values.clone();
        let evaluator = self.evaluator.clone();
        if let Some(explosion) = self.plan.explosion.clone() {
            return events.named("FlatMap").flat_map_values(move |_, row| {
                row.0
                    .map(|row| evaluator.explode_row(&explosion, &values, row))
                    .unwrap_or_default()
            });
        }

        // A select list that names each column of the row once, in their order, has nothing to do.
        let is_prefix = values
            .iter()
            .enumerate()
            .all(|(index, value)| value.as_column() == Some(index));
        events
            .named("Project")
            .map_values(move |_, row| match row.0 {
                Some(_) if is_prefix => Row::of(row.padded(values.len())),
                row => Row(row.map(|row| evaluator.all(&values, &row))),
            })
    }
}

impl Flow {
    /// Applies `map` to the values of each row of the stream or table. Null rows pass through
    /// unchanged.
    fn map(self, map: impl Fn(&Key, Vec<Value>) -> Vec<Value> + Send + Sync + 'static) -> Self {
        let map = move |key: &Key, row: Row| Row(row.0.map(|row| map(key, row)));
        match self {
            Self::Events(events) => Self::Events(events.map_values(map)),
            Self::Updates(updates) => Self::Updates(updates.map_values(map)),
            Self::Table(table) => Self::Table(table.map_values(map)),
        }
    }

    /// Returns the rows as a `KStream`. A table becomes the stream of its changes.
    pub(super) fn into_stream(self) -> KStream<Key, Row> {
        match self {
            Self::Events(records) | Self::Updates(records) => records,
            Self::Table(table) => changes(&table),
        }
    }
}

/// Returns a table's changelog as a stream, with a null row for each deletion.
fn changes(table: &KTable<Key, Row>) -> KStream<Key, Row> {
    table
        .to_stream()
        .map_values(|_, row| row.unwrap_or_default())
}

impl Evaluator {
    /// Evaluates each expression against `row` to build an output row. A value that would make the
    /// output too large (see `ROW_BYTES_MAX`) fails the query.
    pub(super) fn all(&self, expressions: &[Expression], row: &[Value]) -> Vec<Value> {
        let count = |bytes| {
            self.made_bytes
                .as_ref()
                .map_or(0, |made| made.fetch_add(bytes, Ordering::Relaxed))
        };
        let mut row_bytes = 0_usize;
        let mut evaluate = |expression: &Expression, cx: &mut Context| {
            if count(0) > RECORD_BYTES_MAX {
                return Value::Null;
            }

            let value = expression.evaluate(row, cx);
            let bytes = weight(&value);
            let beyond = (row_bytes + bytes).saturating_sub(ROW_BYTES_MAX);
            if beyond > 0 && beyond > 2 * row.iter().map(weight).sum::<usize>() {
                stop_at_limit(format_args!(
                    "a row would grow by over {ROW_BYTES_MAX} bytes (ROW_BYTES_MAX)"
                ));
                return Value::Null;
            }

            row_bytes += bytes;
            count(bytes);
            value
        };

        self.run(|cx| {
            expressions
                .iter()
                .map(|expression| evaluate(expression, cx))
                .collect()
        })
    }

    /// Expands one row into several with table functions such as `EXPLODE`, and evaluates
    /// `selected` for each. Fails the query if their total size exceeds `EXPLODED_BYTES_MAX`.
    fn explode_row(
        &self,
        explosion: &Explosion,
        selected: &[Expression],
        mut row: Vec<Value>,
    ) -> Vec<Row> {
        let width = row.len();
        let mut rows = Vec::new();
        let mut bytes = 0;
        for results in self.run(|cx| explosion.results(&row, cx)) {
            row.splice(width.., results);
            let values = self.all(selected, &row);
            bytes += values.iter().map(weight).sum::<usize>();
            if bytes > EXPLODED_BYTES_MAX {
                stop_at_limit(format_args!(
                    "a record gives rows of over {EXPLODED_BYTES_MAX} bytes (EXPLODED_BYTES_MAX)"
                ));
                return Vec::new();
            }
            rows.push(Row::of(values));
        }
        rows
    }

    /// Evaluates expressions from the key alone, for a record without a value. An expression that
    /// reads a non-key column gives NULL.
    fn evaluate_from_key(
        &self,
        expressions: &[Expression],
        key_columns: &[Option<usize>],
        key: &Key,
    ) -> Vec<Value> {
        let value = |column: &Option<usize>| {
            column
                .and_then(|index| key.values.get(index))
                .cloned()
                .unwrap_or_default()
        };
        let row: Vec<_> = key_columns.iter().map(value).collect();
        let is_known = |expression: &Expression| {
            expression
                .columns()
                .iter()
                .all(|column| key_columns[*column].is_some())
        };
        self.run(|cx| {
            expressions
                .iter()
                .map(|expression| {
                    if is_known(expression) {
                        expression.evaluate(&row, cx)
                    } else {
                        Value::Null
                    }
                })
                .collect()
        })
    }
}
