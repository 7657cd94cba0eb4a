//! Lets a caller with threads decode the records of a scan on all of them.
//!
//! A [`Worker`] parses records into one row that it uses again, filters them, and keeps partial
//! groups. The plan then takes each [`Batch`] as it would have taken the records. A worker leaves
//! every record with a fault or a doubt to the plan, so results and reports are the same with and
//! without workers.

use std::collections::VecDeque;
use std::sync::Arc;

use ottla_base::ids::TopicPartition;
use ottla_client::ConsumerRecord;
use ottla_client::consumer::OpenBatch;

use super::Plan;
use super::decoder::Decoder;
use super::input::RecordSemantics;
use super::operator::groups::Rule;
use super::partial_groups::PartialGroups;
use super::reader::RowOrigin;
use crate::expression::{Context, Expression};
use crate::format::{RawRecord, Reading, RowBuffers, RowEffect};
use crate::{Error, Result, Value};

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
    Groups(Box<PartialGroups>),
    /// A table update: the record's metadata, its partition, and the new row or `None` to delete.
    Update(Box<Reading>, RowOrigin, Option<Vec<Value>>),
    Record(Box<ConsumerRecord>),
    /// The reason why the next records cannot be read, which fails the query.
    Failure(String),
}

/// A worker while it turns some records into a batch.
struct BatchBuilder<'a> {
    decoder: &'a Decoder,
    filters: &'a [Expression],
    grouping: Option<&'a Rule>,
    context: &'a mut Context,
    buffers: RowBuffers<'a>,
    /// The columns of the current record.
    row: Vec<Value>,
    reading: Reading,
    /// The groups of the records since the batch's last item.
    groups: PartialGroups,
    batch: Batch,
}

impl Plan {
    /// Creates a worker that can decode and filter records of the current scan on another thread.
    /// Returns `None` if the plan must read all its input itself.
    pub fn worker(&self) -> Option<Worker> {
        let reader = &self.readers[self.scans.get(self.scanning)?.input];
        if reader
            .observed
            .as_ref()
            .is_some_and(|observed| !observed.expanded.is_empty())
        {
            return None;
        }

        Some(Worker {
            decoder: reader.decoder.clone()?,
            filters: if reader.has_placeholders {
                Vec::new()
            } else {
                reader.filters[..reader.plain_filters].to_vec()
            },
            grouping: if reader.is_plain() {
                reader.grouping.clone()
            } else {
                None
            },
            newest: reader.newest,
            context: self.context.without_errors(),
        })
    }

    /// Feeds the next item of `batch` to the query, like [`Plan::push`] but for input that a worker
    /// has already prepared. Returns false if the batch is empty. The batches of one partition must
    /// arrive in order.
    pub fn push_next(&mut self, batch: &mut Batch) -> Result<bool> {
        self.report.records += std::mem::take(&mut batch.records);
        let Some(item) = batch.items.pop_front() else {
            return Ok(false);
        };
        self.feed(|reader, context, report| {
            let mut admitted = |row: Vec<Value>| {
                reader
                    .passes_filters(&row, reader.plain_filters, context)
                    .then_some(row)
            };
            match item {
                Item::Row(row) => reader.row = admitted(row),
                Item::Groups(groups) => reader.partial_groups = Some(*groups),
                Item::Update(reading, origin, row) => {
                    let row = row.and_then(admitted);
                    reader.update(*reading, origin, row)?;
                }
                Item::Record(record) => reader.read(&(&*record).into(), context, report)?,
                Item::Failure(reason) => return Err(Error::invalid(reason)),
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
        let mut builder = self.builder();
        builder.buffers = builder.decoder.buffers();
        for record in records {
            if builder.context.check_cancellation().is_err() {
                break;
            } else if builder.add(&record.into()).is_none() {
                builder.push(Item::Record(Box::new(record.clone())));
            }
        }
        builder.end_groups();
        builder.batch
    }

    /// Reads like [`Self::read`], from records that are still in their Kafka batches.
    pub fn read_batches(&mut self, batches: &[OpenBatch]) -> Batch {
        let mut builder = self.builder();
        builder.buffers = builder.decoder.buffers();
        for batch in batches {
            builder.add_batch(batch);
        }
        builder.end_groups();
        builder.batch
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
        self.builder().decode(&record.into()) == Some(true)
    }

    fn builder(&mut self) -> BatchBuilder<'_> {
        BatchBuilder {
            decoder: &self.decoder,
            filters: &self.filters,
            grouping: self.grouping.as_deref(),
            context: &mut self.context,
            buffers: RowBuffers::default(),
            row: Vec::new(),
            reading: Reading::default(),
            groups: PartialGroups::default(),
            batch: Batch::default(),
        }
    }
}

impl BatchBuilder<'_> {
    /// Adds the records of a Kafka batch. Only those with headers, or for the plan, are copied.
    fn add_batch(&mut self, batch: &OpenBatch) {
        let TopicPartition { topic, partition } = &batch.partition;
        for view in batch.views() {
            let view = match &view {
                Ok(view) => view,
                Err(error) => {
                    let offset = batch.header.base_offset;
                    let reason =
                        format!("Cannot read {topic}-{partition} at offset {offset}: {error}.");
                    return self.push(Item::Failure(reason));
                }
            };
            let offset = view.offset(&batch.header);
            if !batch.offsets.contains(&offset) || self.context.check_cancellation().is_err() {
                continue;
            }

            let headers = if view.headers_count == 0 {
                Vec::new()
            } else {
                batch.record(view).headers
            };
            let record = RawRecord {
                partition: *partition,
                offset,
                timestamp_ms: view.timestamp(&batch.header),
                key: view.key,
                value: view.value,
                headers: &headers,
            };
            if self.add(&record).is_none() {
                self.push(Item::Record(Box::new(batch.record(view))));
            }
        }
    }

    /// Adds a record to its group if there is a grouping, and otherwise its row to the batch.
    /// Returns `None` if the plan must read the record itself.
    fn add(&mut self, record: &RawRecord<'_>) -> Option<()> {
        if self.decoder.meaning == RecordSemantics::Update && record.truncated_table().is_some() {
            return None;
        }
        if !self.decoder.can_skip_record(record, self.context) {
            let is_row = self.decode(record)?;
            if self.decoder.meaning == RecordSemantics::Update {
                record.key?;
                let row = is_row.then(|| std::mem::take(&mut self.row));
                let reading = Box::new(std::mem::take(&mut self.reading));
                self.batch
                    .items
                    .push_back(Item::Update(reading, RowOrigin::of(record), row));
            } else if is_row {
                match self.grouping {
                    Some(rule) => self.groups.add(rule, &self.row, self.context)?,
                    None => self
                        .batch
                        .items
                        .push_back(Item::Row(std::mem::take(&mut self.row))),
                }
            }
        }
        self.batch.records += 1;
        Some(())
    }

    /// Decodes a record into `row` and `reading`, and tells whether it passes the filters. Returns
    /// `None` if it causes an error, or may not fit the inferred columns.
    #[inline]
    fn decode(&mut self, record: &RawRecord<'_>) -> Option<bool> {
        self.decoder
            .read_again(&mut self.buffers, record, &mut self.row, &mut self.reading)?;
        let reading = &self.reading;
        if reading.unfit > 0
            || reading.has_doubt && self.decoder.meaning == RecordSemantics::Record
            || matches!(reading.effect, RowEffect::Truncate | RowEffect::Nothing)
        {
            return None;
        }

        let is_row = self.decoder.has_row(reading)
            && self
                .filters
                .iter()
                .all(|filter| filter.holds(&self.row, self.context));
        if self.context.take_failure() {
            None
        } else {
            Some(is_row)
        }
    }

    fn push(&mut self, item: Item) {
        self.end_groups();
        self.batch.items.push_back(item);
    }

    /// Moves the partial groups into the batch, so that the next item follows their records.
    fn end_groups(&mut self) {
        if self.groups.keys.len() > 0 {
            self.batch
                .items
                .push_back(Item::Groups(Box::new(std::mem::take(&mut self.groups))));
        }
    }
}
