//! The engine of a `SELECT` without `EMIT`: a machine that is fed records, and gives rows.
//!
//! The caller plans the query with one [`Input`] for each relation, then reads the [`Scan`]s in
//! their order. It gives each record to [`Plan::push`], and calls [`Plan::end_scan`] at the end of
//! each scan. After either it takes the rows that are ready from [`Plan::next_row`].
//!
//! Only the last scan flows through the query. The others are held in the tables of their joins.
//! Expressions have the standard [`Rules`](crate::expression::Rules).

mod groups;
mod infer;
mod input;
mod join;
mod memory;
mod output;
mod planner;
mod seek;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use self::groups::Groups;
pub use self::infer::{Sample, infer, infer_from};
pub use self::input::Input;
use self::input::Reader;
use self::join::Join;
use self::memory::Memory;
#[doc(hidden)]
pub use self::memory::MemoryPool;
use self::output::Output;
pub use self::seek::Scan;
use crate::catalog::Source;
use crate::expression::{Context, Expression};
use crate::format::RawRecord;
use crate::select::Explosion;
use crate::syntax::{Query, quoted};
use crate::{Error, Result, Type, Value};

/// The surroundings of one run of a query.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The most that groups, joins, tables, sorted rows and rows not yet taken may hold together.
    pub memory_bytes_max: usize,
    /// For `UNIX_TIMESTAMP()`.
    pub now_ms: i64,
    /// For `RANDOM()` and `UUID()`.
    pub seed: u64,
}

/// The faults that did not stop a query.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// All records that were pushed.
    pub records: u64,
    /// The records that were skipped.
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
    /// A sentence for each kind of fault that occurred, with its first example.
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
        let sentences = kinds.into_iter().filter_map(|(count, one, many, first)| match count {
            0 => None,
            1 => Some(format!("1 {one}: {first}.")),
            _ => Some(format!("{count} {many}. The first: {first}.")),
        });
        sentences.map(|sentence| sentence.replace(char::is_control, "\u{fffd}")).collect()
    }
}

/// A bounded query, and the state of its run.
#[derive(Debug)]
pub struct Plan {
    columns: Vec<(String, Type)>,
    scans: Vec<Scan>,
    /// One for each scan. Each but the last fills the join of the same position.
    readers: Vec<Reader>,
    joins: Vec<Join>,
    /// The position of the scan that is being fed.
    scanning: usize,
    /// With joins, the columns of all relations side by side.
    joined: Vec<Value>,
    rest: Rest,
    has_ended: bool,
    report: Report,
}

/// The steps behind the joins.
#[derive(Debug)]
struct Rest {
    filters: Vec<Expression>,
    explosion: Option<Explosion>,
    groups: Option<Groups>,
    output: Output,
    run: Run,
}

/// The state that all steps share.
#[derive(Debug)]
struct Run {
    context: Context,
    memory: Memory,
    is_cancelled: Arc<AtomicBool>,
}

impl Plan {
    /// `inputs` has one entry for each of [`Query::relations`].
    pub fn new(query: &Query, inputs: Vec<Input>, options: Options) -> Result<Plan> {
        let mut plan = planner::plan(query, inputs, options)?;
        if plan.scans.is_empty() {
            plan.rest.push(&[])?;
        }
        Ok(plan)
    }

    /// Also counts the query's memory in a pool.
    #[doc(hidden)]
    pub fn share_memory(&mut self, pool: Arc<MemoryPool>) {
        self.rest.run.memory.pool = Some((pool, 0));
    }

    /// Once another thread sets this flag, the query fails at its next row.
    #[doc(hidden)]
    pub fn cancellation(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.rest.run.is_cancelled)
    }

    /// The names and types of the result. No name occurs twice.
    pub fn columns(&self) -> &[(String, Type)] {
        &self.columns
    }

    /// The inputs in the order in which they are to be fed.
    pub fn scans(&self) -> &[Scan] {
        &self.scans
    }

    /// Takes a record of the current scan. Those of one partition come in their order.
    pub fn push(&mut self, record: &RawRecord<'_>) -> Result<()> {
        let Some(reader) = self.readers.get_mut(self.scanning) else { return Ok(()) };
        match reader.read(record, &mut self.rest.run, &mut self.report)? {
            Some(row) => self.accept(row),
            None => Ok(()),
        }
    }

    /// Takes a row of an input that was made by [`Input::rows`].
    pub fn push_row(&mut self, row: Vec<Value>) -> Result<()> {
        match self.readers.get(self.scanning) {
            Some(reader) if reader.admits(&row, &mut self.rest.run) => self.accept(row),
            _ => Ok(()),
        }
    }

    /// The current scan has had its last record.
    pub fn end_scan(&mut self) -> Result<()> {
        // The rows of a table are known only now. Those of the last scan wait until they are asked
        // for.
        while self.scanning < self.joins.len() && self.release_row()? {}
        self.scanning += 1;
        Ok(())
    }

    /// The next row of the result. `None` asks for more records, or after the last scan is the end.
    pub fn next_row(&mut self) -> Result<Option<Vec<Value>>> {
        loop {
            self.rest.run.check_cancellation()?;
            if let Some(row) = self.rest.output.take(&mut self.rest.run) {
                return Ok(Some(row));
            }
            if self.scanning < self.scans.len() || self.has_ended || self.is_satisfied() {
                return Ok(None);
            }
            self.conclude()?;
        }
    }

    /// Whether `LIMIT` is reached, so that no further record can change the result.
    pub fn is_satisfied(&self) -> bool {
        self.rest.output.is_full()
    }

    /// The undeclared topics by the positions of their inputs, with columns for all records so far.
    #[doc(hidden)]
    pub fn guesses(&self) -> impl Iterator<Item = (usize, Source)> {
        let observed = self
            .scans
            .iter()
            .zip(&self.readers)
            .filter_map(|(scan, it)| Some((scan.input, it.observed.as_deref()?)));
        observed.map(|(input, observed)| (input, observed.clone().into_source()))
    }

    /// A sentence for each field of the query that is text since its values are of several kinds.
    #[doc(hidden)]
    pub fn mixed_fields(&self, query: &Query) -> Vec<String> {
        let names =
            self.readers.iter().filter_map(|reader| reader.observed.as_deref()).flat_map(|it| it.mixed());
        names
            .filter(|name| query.names(name))
            .map(|name| format!("{} has values of several kinds, so it is compared as text.", quoted(name)))
            .collect()
    }

    /// The faults so far.
    pub fn report(&self) -> Report {
        let context = &self.rest.run.context;
        let first_error = context.first_error().unwrap_or_default().to_owned();
        Report { errors: context.error_count, first_error, ..self.report.clone() }
    }

    /// Takes a row of the current scan, or of the last one if all have ended.
    fn accept(&mut self, row: Vec<Value>) -> Result<()> {
        let (Some(last), false) = (self.readers.last(), self.joins.is_empty()) else {
            return self.rest.push(&row);
        };
        if let Some(join) = self.joins.get_mut(self.scanning) {
            return join.hold(row, &mut self.joined, &mut self.rest.run);
        }
        last.place(row, &mut self.joined);
        join::probe(&mut self.joins, &mut self.joined, &mut self.rest)
    }

    /// Passes on one row of a table, if one is left.
    fn release_row(&mut self) -> Result<bool> {
        let position = self.scanning.min(self.joins.len());
        match self.readers.get_mut(position).and_then(|reader| reader.release(&mut self.rest.run)) {
            Some(row) => self.accept(row).map(|()| true),
            None => Ok(false),
        }
    }

    /// One step of the work behind the last scan.
    fn conclude(&mut self) -> Result<()> {
        if self.release_row()? || join::release_unmatched(&mut self.joins, &mut self.joined, &mut self.rest)?
        {
            return Ok(());
        }
        let Rest { groups, output, run, .. } = &mut self.rest;
        match groups.as_mut().and_then(|groups| groups.release(run)) {
            Some(row) => output.push(&row, run),
            None => {
                output.end();
                self.has_ended = true;
                Ok(())
            }
        }
    }
}

impl Rest {
    fn push(&mut self, row: &[Value]) -> Result<()> {
        let Rest { filters, explosion, groups, output, run } = self;
        if !run.all_hold(filters, row) {
            return Ok(());
        }
        let exploded = explosion.as_ref().map(|explosion| explosion.rows(row, &mut run.context));
        let mut pass = |row: &[Value]| {
            run.check_cancellation()?;
            match groups {
                Some(groups) => groups.push(row, run),
                None => output.push(row, run),
            }
        };
        match exploded {
            Some(mut rows) => rows.try_for_each(|row| pass(&row)),
            None => pass(row),
        }
    }
}

impl Run {
    fn check_cancellation(&self) -> Result<()> {
        if self.is_cancelled.load(Ordering::Relaxed) {
            Err(Error::invalid("The query was cancelled."))
        } else {
            Ok(())
        }
    }

    fn all_hold(&mut self, conditions: &[Expression], row: &[Value]) -> bool {
        conditions.iter().all(|condition| condition.holds(row, &mut self.context))
    }

    /// Replaces `key` by the values of some expressions, such that equal numbers are equal keys.
    fn key(&mut self, expressions: &[Expression], row: &[Value], key: &mut Vec<Value>) {
        key.clear();
        key.extend(
            expressions.iter().map(|expression| unsigned_zero(expression.evaluate(row, &mut self.context))),
        );
    }
}

fn unsigned_zero(value: Value) -> Value {
    if value.as_f64() == Some(0.0) { Value::Float64(0.0) } else { value }
}

#[cfg(test)]
mod tests;
