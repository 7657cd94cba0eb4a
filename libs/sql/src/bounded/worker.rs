//! Lets a caller with threads decode the records of a scan on all of them.
//!
//! A [`Worker`] parses and filters records, and computes the keys of their groups. The plan then
//! takes each [`Batch`] as it would have taken the records. A worker leaves every record with a
//! fault or a doubt to the plan, so results and reports are the same with and without workers.

use std::collections::VecDeque;
use std::sync::Arc;

use ottla_client::ConsumerRecord;

use super::Plan;
use super::decoder::Decoder;
use super::input::RecordSemantics;
use super::operator::groups::{KeyedRows, Rule};
use crate::expression::{Context, Expression};
use crate::format::{RawRecord, Reading};
use crate::{Result, Value};

/// The part of a topic scan that runs on worker threads: it decodes and filters records in parallel
/// with the rest of the query. Each thread has its own clone.
#[derive(Clone, Debug)]
pub struct Worker {
    decoder: Arc<Decoder>,
    filters: Vec<Expression>,
    grouping: Option<Arc<Rule>>,
    newest: Option<Newest>,
    context: Context,
}

/// A hint that the query needs only a scan's newest rows, by timestamp or by offset.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Newest {
    /// The number of rows needed: `OFFSET` plus `LIMIT`.
    pub count: usize,
    /// True if the rows are ordered by `ROWTIME`, and false if by `ROWOFFSET`.
    pub is_by_time: bool,
}

/// The results of decoding and filtering consecutive records on a worker thread, in record order.
#[derive(Debug, Default)]
pub struct Batch {
    items: VecDeque<Item>,
    /// The number of records that the worker handled, which the plan does not read itself.
    records: u64,
}

/// One result from a query's decoding thread: decoded rows, a table update, or a raw record that
/// the query plan must decode itself.
#[derive(Debug)]
enum Item {
    Row(Vec<Value>),
    Keyed(Box<KeyedRows>),
    /// A table update: the record's metadata, its partition, and the new row or `None` to delete.
    Update(Box<Reading>, i32, Option<Vec<Value>>),
    Record(Box<ConsumerRecord>),
}

impl Plan {
    /// Creates a worker that can decode and filter records of the current scan on another thread.
    /// Returns `None` if the plan must read all its input itself.
    #[doc(hidden)]
    pub fn worker(&self) -> Option<Worker> {
        let reader = &self.readers[self.scans.get(self.scanning)?.input];
        if reader.observed.as_ref().is_some_and(|observed| !observed.expanded.is_empty()) {
            return None;
        }
        Some(Worker {
            decoder: reader.decoder.clone()?,
            filters: reader.filters[..reader.plain_filters].to_vec(),
            grouping: reader.grouping.clone().filter(|_| reader.is_plain()),
            newest: reader.newest,
            context: self.context.without_errors(),
        })
    }

    /// Feeds the next item of `batch` to the query, like [`Plan::push`] but for input that a worker
    /// has already prepared. Returns false if the batch is empty. The batches of one partition must
    /// arrive in order.
    #[doc(hidden)]
    pub fn push_next(&mut self, batch: &mut Batch) -> Result<bool> {
        self.report.records += std::mem::take(&mut batch.records);
        let Some(item) = batch.items.pop_front() else { return Ok(false) };
        self.feed(|reader, context, report| {
            let mut admitted =
                |row: Vec<Value>| reader.passes_filters(&row, reader.plain_filters, context).then_some(row);
            match item {
                Item::Row(row) => reader.row = admitted(row),
                Item::Keyed(rows) => reader.keyed_rows = Some(*rows),
                Item::Update(reading, partition, row) => {
                    let row = row.and_then(admitted);
                    reader.update(*reading, partition, row)?;
                }
                Item::Record(record) => reader.read(&(&*record).into(), context, report)?,
            }
            Ok(())
        })?;
        Ok(true)
    }
}

impl Worker {
    /// Decodes and filters Kafka records into a batch of input rows for a bounded query. If the
    /// query is cancelled, the batch is left incomplete and the query fails later.
    pub fn read(&mut self, records: &[ConsumerRecord]) -> Batch {
        let (mut batch, mut keyed) = (Batch::default(), KeyedRows::default());
        let end_keyed = |keyed: &mut KeyedRows, batch: &mut Batch| {
            if !keyed.is_empty() {
                batch.items.push_back(Item::Keyed(Box::new(std::mem::take(keyed))));
            }
        };
        for record in records {
            if self.context.check_cancellation().is_err() {
                break;
            } else if self.process_record(&record.into(), &mut batch, &mut keyed).is_some() {
                batch.records += 1;
            } else {
                end_keyed(&mut keyed, &mut batch);
                batch.items.push_back(Item::Record(Box::new(record.clone())));
            }
        }
        end_keyed(&mut keyed, &mut batch);
        batch
    }

    /// Returns the limit of a query that wants only its N newest rows, or `None` for any other
    /// query. A scan can then read the ends of the partitions first, and skip older records once it
    /// has N rows.
    pub fn newest(&self) -> Option<Newest> {
        self.newest
    }

    /// Tells whether a record is certain to yield a result row. A query for the newest N rows
    /// counts only such records when it decides how far back to read.
    pub fn is_row(&mut self, record: &ConsumerRecord) -> bool {
        matches!(self.decode(&record.into()), Some((_, Some(_))))
    }

    /// Decodes and filters a record on a worker of a parallel scan. Its row goes to `keyed` if the
    /// worker computes `GROUP BY` keys, and otherwise to `batch`. Returns `None` if the record
    /// causes an error or may not fit the inferred columns; the main query plan must then decode
    /// it.
    fn process_record(
        &mut self,
        record: &RawRecord<'_>,
        batch: &mut Batch,
        keyed: &mut KeyedRows,
    ) -> Option<()> {
        if self.decoder.can_skip_record(record, &mut self.context) {
            return Some(());
        }
        let (reading, row) = self.decode(record)?;
        match (row, &self.grouping) {
            (row, _) if self.decoder.meaning == RecordSemantics::Update => {
                record.key?;
                batch.items.push_back(Item::Update(Box::new(reading), record.partition, row));
            }
            (Some(row), Some(rule)) => keyed.add(rule, &row, &mut self.context).then_some(())?,
            (row, _) => batch.items.extend(row.map(Item::Row)),
        }
        Some(())
    }

    /// Decodes and filters one record on behalf of the query's main reader. Returns the record's
    /// metadata, plus its row unless that is filtered out. Returns `None` to leave the record to
    /// the main reader, for example after a decoding or filter error.
    fn decode(&mut self, record: &RawRecord<'_>) -> Option<(Reading, Option<Vec<Value>>)> {
        let mut row = Vec::new();
        let reading = self.decoder.read(record, &mut row).ok()?;
        if reading.unfit > 0 || reading.has_doubt && self.decoder.meaning == RecordSemantics::Record {
            return None;
        }
        let is_row = self.decoder.has_row(&reading)
            && self.filters.iter().all(|filter| filter.holds(&row, &mut self.context));
        (!self.context.take_failure()).then_some((reading, is_row.then_some(row)))
    }
}
