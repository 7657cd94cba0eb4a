//! The engine of a `SELECT` without `EMIT`: a machine that is fed records, and gives rows.
//!
//! The caller plans the query with one [`Input`] for each relation, then reads the [`Scan`]s in
//! their order. It gives each record to [`Plan::push`], and calls [`Plan::end_scan`] at the end of
//! each scan. After either it takes the rows that are ready from [`Plan::next_row`].
//!
//! A plan is a tree of operators, each of which asks its input for the next row. The right sides of
//! joins, and the results of subqueries, are first read into tables, one stage after another. Then
//! the rows of the last scans flow through the tree.
//!
//! The engine starts no thread. A caller that has some can give them the decoding of the records.

mod decoder;
mod explain;
mod infer;
mod input;
mod key;
mod key_set;
mod lowering;
mod memory;
mod operator;
mod partial_groups;
mod planner;
mod reader;
mod seek;
mod subquery;
mod worker;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

#[cfg(test)]
use self::infer::Sample;
pub use self::infer::infer;
pub(crate) use self::infer::observe;
pub use self::input::Input;
pub(crate) use self::key::SortKey;
pub use self::memory::MemoryPool;
use self::memory::{Memory, MemoryReservation};
pub(crate) use self::operator::window::WindowFunction;
use self::operator::{ExecutionContext, Stage, StopReason, Tree};
pub(crate) use self::planner::{conversions, plan_view};
use self::reader::Reader;
pub use self::seek::Scan;
pub(crate) use self::subquery::value_of_rows;
pub(crate) use self::worker::Newest;
pub use self::worker::{Batch, Worker};
use crate::catalog::Source;
use crate::expression::Context;
use crate::format::RawRecord;
use crate::functions::SessionFacts;
use crate::syntax::{Query, Select, quoted};
use crate::{Result, Type, Value};

/// The number of result rows computed ahead. A record's further rows wait until these are taken.
const READY_ROWS_MAX: usize = 2;

/// The options for one run of a query.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The memory limit for all groups, joins, tables, sorted rows and unread results together.
    pub memory_bytes_max: usize,
    /// The current time, for functions such as `UNIX_TIMESTAMP()`.
    pub now_ms: i64,
    /// The seed for `RANDOM()` and `UUID()`.
    pub seed: u64,
}

/// Counts of the records read, and of the errors that did not stop the query.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// All records that were pushed.
    pub records: u64,
    /// The records that could not be decoded and were skipped.
    pub unreadable: u64,
    /// The values that became NULL because they do not fit their column.
    pub unfit: u64,
    /// The values that became NULL because an expression failed.
    pub errors: u64,
    first_unreadable: String,
    first_unfit: String,
    first_error: String,
}

impl Report {
    /// Returns the query's warnings about unreadable records, values that do not fit their columns,
    /// and failed computations. Each gives a count and the first example.
    pub fn warnings(&self) -> Vec<String> {
        let kinds = [
            (
                self.unreadable,
                "record could not be read and was skipped",
                "records could not be read and were skipped",
                &self.first_unreadable,
            ),
            (
                self.unfit,
                "value does not fit its column and is NULL",
                "values do not fit their columns and are NULL",
                &self.first_unfit,
            ),
            (
                self.errors,
                "value could not be computed and is NULL",
                "values could not be computed and are NULL",
                &self.first_error,
            ),
        ];

        let sentences = kinds
            .into_iter()
            .filter_map(|(count, one, many, first)| match count {
                0 => None,
                1 => Some(format!("1 {one}: {first}.")),
                _ => Some(format!("{count} {many}. The first: {first}.")),
            });
        sentences
            .map(|sentence| sentence.replace(char::is_control, "\u{fffd}"))
            .collect()
    }
}

/// The execution plan and running state of a bounded query, which reads a finite set of records and
/// then ends.
#[derive(Debug)]
pub struct Plan {
    columns: Vec<(String, Type)>,
    /// For each column, whether it is a key of its stream or table.
    keys: Vec<bool>,
    scans: Vec<Scan>,
    /// One reader per input, by index.
    readers: Vec<Reader>,
    stages: VecDeque<Stage>,
    root: Tree,
    /// The position of the scan that is being fed.
    scanning: usize,
    /// The input whose next row is waited for.
    wanted: Option<usize>,
    has_ended: bool,
    ready: VecDeque<Vec<Value>>,
    ready_account: MemoryReservation,
    context: Context,
    memory: Arc<Memory>,
    report: Report,
}

impl Plan {
    /// Plans a single `SELECT`. `inputs` has one entry for each of [`Query::relations`].
    pub fn new(query: &Query, inputs: Vec<Input>, options: Options) -> Result<Plan> {
        Plan::of(&query.into(), inputs, options)
    }

    /// Plans a bounded query, which is one that ends instead of waiting for new records. `inputs`
    /// has one entry for each of [`Select::relations`].
    pub fn of(select: &Select, inputs: Vec<Input>, options: Options) -> Result<Plan> {
        planner::plan(select, inputs, options)
    }

    /// Charges the query's memory to a shared pool, in addition to its own limit.
    pub fn share_memory(&mut self, pool: Arc<MemoryPool>) {
        _ = self.memory.pool.set(pool);
    }

    /// Sets the session that functions such as `CURRENT_USER` report on.
    pub(crate) fn set_session(&mut self, facts: Arc<SessionFacts>) {
        self.context.session = Some(facts);
    }

    /// Returns the cancellation flag. Once another thread sets it, the query fails, even in the
    /// middle of an expression.
    pub fn cancellation(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.memory.is_cancelled)
    }

    /// Returns the names and types of the result. In ksqlDB's dialect no name occurs twice.
    pub fn columns(&self) -> &[(String, Type)] {
        &self.columns
    }

    /// Returns a flag for each result column, which is true if the column is part of a declared
    /// table's key. Window bounds count as part of the key.
    pub fn keys(&self) -> &[bool] {
        &self.keys
    }

    /// Returns the query's scans of its inputs, in the order in which the caller must supply their
    /// records.
    pub fn scans(&self) -> &[Scan] {
        &self.scans
    }

    /// Feeds the query one Kafka record from the input that it is currently scanning. Each
    /// partition's records must arrive in order.
    pub fn push(&mut self, record: &RawRecord<'_>) -> Result<()> {
        self.feed(|reader, context, report| reader.read(record, context, report))
    }

    /// Feeds an already decoded row to the current scan. The scan's input must have been created
    /// with [`Input::rows`].
    pub fn push_row(&mut self, row: Vec<Value>) -> Result<()> {
        self.feed(|reader, context, _| {
            reader.row = reader.passes_filters(&row, 0, context).then_some(row);
            Ok(())
        })
    }

    /// Marks the input that is being scanned as fully read, and moves on to the plan's next scan.
    pub fn end_scan(&mut self) -> Result<()> {
        if let Some(scan) = self.scans.get(self.scanning) {
            self.readers[scan.input].has_ended = true;
            self.wanted = None;
        }
        self.scanning += 1;
        Ok(())
    }

    /// Returns the next result row. `None` means that more records are needed or, after the last
    /// scan, that the result is complete.
    pub fn next_row(&mut self) -> Result<Option<Vec<Value>>> {
        self.advance(1)?;
        Ok(self
            .ready
            .pop_front()
            .inspect(|row| self.ready_account.release(row)))
    }

    /// Checks whether `LIMIT` is reached, so that no further record can change the result.
    pub fn is_satisfied(&self) -> bool {
        self.has_ended
    }

    /// Checks whether the current scan needs no more records, as after a subquery's `LIMIT`.
    pub fn is_scan_satisfied(&self) -> bool {
        self.has_ended
            || self
                .wanted
                .zip(self.scans.get(self.scanning))
                .is_some_and(|(wanted, scan)| wanted != scan.input)
    }

    /// Returns the schemas inferred for the query's undeclared inputs: topics that have no stream
    /// or table definition. Each schema reflects all records read so far, and comes with the index
    /// of its input.
    pub fn guesses(&self) -> impl Iterator<Item = (usize, Source)> {
        self.readers
            .iter()
            .enumerate()
            .filter_map(|(input, reader)| {
                Some((input, reader.observed.as_deref()?.clone().into_source()))
            })
    }

    /// Returns a warning for each field in `select` whose values have different types. Such a field
    /// is compared as text.
    pub(crate) fn mixed_fields(&self, select: &Select) -> Vec<String> {
        let names = self
            .readers
            .iter()
            .filter_map(|reader| reader.observed.as_deref())
            .flat_map(|observed| observed.mixed());
        std::collections::BTreeSet::from_iter(names)
            .into_iter()
            .filter(|name| select.names(name))
            .map(|name| {
                format!(
                    "{} has values of several kinds, so it is compared as text.",
                    quoted(name)
                )
            })
            .collect()
    }

    /// Returns the running query's statistics so far: its counts of records and errors, and the
    /// first error message.
    pub fn report(&self) -> Report {
        let first_error = self.context.first_error().unwrap_or_default().to_owned();
        Report {
            errors: self.context.error_count,
            first_error,
            ..self.report.clone()
        }
    }

    /// Supplies input to the running query. Once the query needs input, `read` is called to fill
    /// the reader that it waits on, and execution resumes. `read` is not called if no input is
    /// needed.
    fn feed(
        &mut self,
        read: impl FnOnce(&mut Reader, &mut Context, &mut Report) -> Result<()>,
    ) -> Result<()> {
        self.advance(usize::MAX)?;
        if !self.is_scan_satisfied()
            && let Some(input) = self.wanted
        {
            self.context.pairs = 0;
            let reader = &mut self.readers[input];
            read(reader, &mut self.context, &mut self.report)?;
            self.wanted
                .take_if(|_| reader.row.is_some() || reader.partial_groups.is_some());
        }
        self.advance(READY_ROWS_MAX)
    }

    /// Runs the query until `rows` result rows are ready, the caller has to supply another input
    /// record, or the query has finished.
    fn advance(&mut self, rows: usize) -> Result<()> {
        let mut run = ExecutionContext {
            context: &mut self.context,
            readers: &mut self.readers,
            memory: &self.memory,
        };
        while self.wanted.is_none() && !self.has_ended && self.ready.len() < rows {
            let mut row = Vec::new();
            let next = match self.stages.front_mut() {
                Some(stage) => stage.fill(&mut run).map(|()| false),
                None => self.root.next(&mut row, &mut run),
            };
            match next {
                Ok(true) => self
                    .ready_account
                    .hold(&row)
                    .map(|()| self.ready.push_back(row))?,
                Ok(false) => self.has_ended = self.stages.pop_front().is_none(),
                Err(StopReason::Wants(input)) => self.wanted = Some(input),
                Err(StopReason::Failed(error)) => return Err(error),
            }
        }
        run.check()
    }
}

#[cfg(test)]
mod tests;
