//! The operator interface of a plan, and the operators that buffer no rows.

mod frame;
pub(super) mod groups;
pub(super) mod join;
pub(super) mod ranges;
pub(super) mod sets;
pub(super) mod top_n;
pub(super) mod window;

use std::collections::VecDeque;
use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::Ordering;

pub(super) use self::join::Stage;
use super::explain::{Step, join_texts};
use super::lowering::Lowering;
use super::memory::Memory;
use super::reader::Reader;
use crate::expression::{Context, Expression};
use crate::select::{ExplodedValues, explode};
use crate::view::Relation;
use crate::{Error, ErrorKind, Result, Value, values};

/// The maximum number of pairings tried for one row, over all joins, subqueries and frames. Joins
/// without an equality multiply them, and a browser page has no other thread to cancel its query.
const MAX_PAIRS_PER_ROW: u64 = 50_000_000;

/// The reason why a query operator could not return its next row: it needs another input record, or
/// it has failed.
pub(super) enum StopReason {
    /// The next record of this input is needed. The same call is then made again.
    Wants(usize),
    Failed(Error),
}

/// The result of asking for a row: true if there is one, and false at the end and from then on.
pub(super) type NextResult = Result<bool, StopReason>;

/// A node of a plan, which pulls rows from its inputs one at a time.
pub(super) trait Operator: Debug + Send + Sync + CloneOperator {
    /// Writes the operator's next output row into `row`. Callers must pass the same `row` each
    /// time, because joins and table functions rewrite only their own columns. That rule ends at a
    /// [`Project`], which writes a whole new row.
    fn next(&mut self, row: &mut Vec<Value>, run: &mut ExecutionContext<'_>) -> NextResult;

    /// Describes the operator and its inputs for `EXPLAIN`. It must be called before the operator
    /// has produced any row.
    fn step(&self) -> Step<'_>;

    /// Adds the steps that keep the operator's rows up to date, as a view does. It must be called
    /// before the operator has produced any row.
    fn lower(&self, lowering: &mut Lowering<'_>) -> Result<Relation>;

    /// Returns the index of the query input that this operator scans, or `None` if the operator is
    /// not a plain scan.
    fn as_read(&self) -> Option<usize> {
        None
    }
}

/// An operator with all below it. A correlated subquery runs a fresh clone for each outer row.
pub(super) type Tree = Box<dyn Operator>;

/// Clones an operator behind a trait object.
pub(super) trait CloneOperator {
    /// Clones this query operator and its inputs into a new box.
    fn fork(&self) -> Tree;
}

/// The state that all operators of a running query share: the expression evaluation context, the
/// input readers and the memory budget.
pub(super) struct ExecutionContext<'a> {
    pub context: &'a mut Context,
    pub readers: &'a mut [Reader],
    pub memory: &'a Memory,
}

impl ExecutionContext<'_> {
    /// Fails if an expression has raised a fatal error or the query was cancelled.
    pub(super) fn check(&self) -> Result<()> {
        match &self.context.fatal {
            Some(error) => Err(error.clone()),
            None if self.memory.is_cancelled.load(Ordering::Relaxed) => {
                Err(Error::invalid("The query was cancelled."))
            }
            None => Ok(()),
        }
    }

    /// Counts one step of a join or similar loop, to stop runaway queries. Fails once a single
    /// input row has caused more than `MAX_PAIRS_PER_ROW` steps, or if the query has failed or was
    /// cancelled.
    pub(super) fn count_pair(&mut self) -> Result<()> {
        self.context.pairs += 1;
        let message = || {
            format!(
                "A row is joined with more than {MAX_PAIRS_PER_ROW} others (MAX_PAIRS_PER_ROW)."
            )
        };
        if self.context.pairs > MAX_PAIRS_PER_ROW {
            Err(Error::new(ErrorKind::Limit, message()))
        } else {
            self.check()
        }
    }

    /// Tells whether `row` satisfies every condition.
    fn all_hold(&mut self, conditions: &[Expression], row: &[Value]) -> bool {
        conditions
            .iter()
            .all(|condition| condition.holds(row, self.context))
    }

    /// Evaluates `columns` into `row`. Checks memory after each value, since one row may be too
    /// large.
    fn evaluate(
        &mut self,
        columns: &[Expression],
        input: &[Value],
        row: &mut Vec<Value>,
    ) -> Result<()> {
        let mut bytes = 0;
        row.clear();
        row.reserve_exact(columns.len());
        for column in columns {
            let value = column.evaluate(input, self.context);
            bytes += values::weight(&value);
            if bytes > 1 << 16 {
                self.memory.check(bytes, "one row")?;
            }
            row.push(value);
        }
        self.check()
    }
}

/// The leaf operator of a plan, which emits the rows of one input. Its field is that input's index.
#[derive(Clone, Debug)]
pub(super) struct Read(pub usize);

impl Operator for Read {
    fn lower(&self, lowering: &mut Lowering<'_>) -> Result<Relation> {
        lowering.read(self.0)
    }

    fn step(&self) -> Step<'_> {
        Step::default()
    }

    fn as_read(&self) -> Option<usize> {
        Some(self.0)
    }

    fn next(&mut self, row: &mut Vec<Value>, run: &mut ExecutionContext<'_>) -> NextResult {
        let reader = &mut run.readers[self.0];
        let next = match reader.row.take() {
            None if reader.has_ended => reader.release(run.context),
            None => return Err(StopReason::Wants(self.0)),
            next => next,
        };
        Ok(next.map(|next| *row = next).is_some())
    }
}

/// The operator that yields a fixed list of rows, as `VALUES` does.
#[derive(Clone, Debug)]
pub(super) struct Values(pub VecDeque<Vec<Expression>>);

impl Operator for Values {
    fn lower(&self, lowering: &mut Lowering<'_>) -> Result<Relation> {
        lowering.values(&self.0)
    }

    fn step(&self) -> Step<'_> {
        Step::new(format!("Values: {}", self.0.len()), [])
    }

    fn next(&mut self, row: &mut Vec<Value>, run: &mut ExecutionContext<'_>) -> NextResult {
        Ok(self
            .0
            .pop_front()
            .map(|columns| run.evaluate(&columns, &[], row))
            .transpose()?
            .is_some())
    }
}

/// The operator that passes on only those rows of its input that satisfy all its conditions.
#[derive(Clone, Debug)]
pub(super) struct Filter(pub Tree, pub Arc<[Expression]>);

impl Operator for Filter {
    fn lower(&self, lowering: &mut Lowering<'_>) -> Result<Relation> {
        let rows = self.0.lower(lowering)?;
        lowering.filter(rows, &self.1)
    }

    fn step(&self) -> Step<'_> {
        Step::new(
            format!("Filter: {}", join_texts(&*self.1, " AND ")),
            [&self.0],
        )
    }

    fn next(&mut self, row: &mut Vec<Value>, run: &mut ExecutionContext<'_>) -> NextResult {
        while self.0.next(row, run)? {
            if run.all_hold(&self.1, row) {
                return Ok(true);
            }
            run.check()?;
        }
        Ok(false)
    }
}

/// The operator that computes the output columns from each input row.
#[derive(Clone, Debug)]
pub(super) struct Project {
    input: Tree,
    columns: Arc<[Expression]>,
    row: Vec<Value>,
}

impl Project {
    /// Creates the projection operator, which evaluates the expressions `columns` for each row of
    /// `input`.
    pub(super) fn tree(input: Tree, columns: Vec<Expression>) -> Tree {
        Box::new(Self {
            input,
            columns: columns.into(),
            row: Vec::new(),
        })
    }
}

impl Operator for Project {
    fn lower(&self, lowering: &mut Lowering<'_>) -> Result<Relation> {
        let rows = self.input.lower(lowering)?;
        lowering.project(rows, &self.columns)
    }

    fn step(&self) -> Step<'_> {
        Step::transparent(&self.input)
    }

    fn next(&mut self, row: &mut Vec<Value>, run: &mut ExecutionContext<'_>) -> NextResult {
        Ok(self.input.next(&mut self.row, run)?
            && run.evaluate(&self.columns, &self.row, row).map(|()| true)?)
    }
}

/// The operator for table functions such as `EXPLODE(array)`. It repeats each input row once for
/// each generated value, which it appends as a column.
#[derive(Clone, Debug)]
pub(super) struct Explode {
    pub input: Tree,
    pub width: usize,
    pub functions: Vec<Expression>,
    pub left: ExplodedValues,
}

impl Operator for Explode {
    fn lower(&self, lowering: &mut Lowering<'_>) -> Result<Relation> {
        let rows = self.input.lower(lowering)?;
        lowering.explode(rows, self.width, &self.functions)
    }

    fn step(&self) -> Step<'_> {
        Step::new(
            format!("Table functions: {}", join_texts(&self.functions, ", ")),
            [&self.input],
        )
    }

    fn next(&mut self, row: &mut Vec<Value>, run: &mut ExecutionContext<'_>) -> NextResult {
        loop {
            run.count_pair()?;
            row.truncate(self.width);
            if let Some(values) = self.left.next() {
                row.extend(values);
                return Ok(true);
            } else if !self.input.next(row, run)? {
                return Ok(false);
            }
            self.left = explode(&self.functions, row, run.context);
        }
    }
}

/// The operator for `OFFSET` and `LIMIT`. It also drops the columns that only `ORDER BY` needed.
#[derive(Clone, Debug)]
pub(super) struct Limit {
    pub input: Tree,
    pub skipped: u64,
    pub left: u64,
    pub width: usize,
}

impl Operator for Limit {
    fn lower(&self, lowering: &mut Lowering<'_>) -> Result<Relation> {
        let rows = self.input.lower(lowering)?;
        Ok(lowering.limit(rows, self.skipped, self.left, self.width))
    }

    fn step(&self) -> Step<'_> {
        match (self.left, self.skipped) {
            (u64::MAX, 0) => Step::transparent(&self.input),
            (u64::MAX, skipped) => Step::new(format!("Offset {skipped}"), [&self.input]),
            (left, 0) => Step::new(format!("Limit {left}"), [&self.input]),
            (left, skipped) => Step::new(format!("Limit {left}, offset {skipped}"), [&self.input]),
        }
    }

    fn next(&mut self, row: &mut Vec<Value>, run: &mut ExecutionContext<'_>) -> NextResult {
        while self.left > 0 && self.input.next(row, run)? {
            if self.skipped == 0 {
                self.left -= 1;
                row.truncate(self.width);
                return Ok(true);
            }
            self.skipped -= 1;
        }
        Ok(false)
    }
}

impl<T: Operator + Clone + 'static> CloneOperator for T {
    fn fork(&self) -> Tree {
        Box::new(self.clone())
    }
}

impl Clone for Tree {
    fn clone(&self) -> Self {
        self.fork()
    }
}

impl From<Error> for StopReason {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}
