//! `OVER`: all rows are held, and sorted once for each function.

use std::sync::Arc;

use super::frame::MovingAggregate;
use super::{ExecutionContext, NextResult, Operator, Tree};
use crate::bounded::explain::Step;
use crate::bounded::key::{SortKey, compare, sort};
use crate::bounded::lowering::Lowering;
use crate::bounded::memory::{Memory, MemoryReservation};
use crate::expression::Context;
use crate::functions::Aggregate;
use crate::view::Relation;
use crate::{Error, Result, Value};

/// The operator that computes window functions. Each input row holds the functions' operands and
/// the columns that later operators need.
#[derive(Clone, Debug)]
pub(in crate::bounded) struct Window {
    pub input: Option<Tree>,
    pub calls: Arc<[Call]>,
    /// The `(output, input)` indexes of the columns to copy. An output row has `width` columns,
    /// followed by the functions' results.
    pub kept: Vec<(usize, usize)>,
    pub width: usize,
    pub rows: Vec<Vec<Value>>,
    pub account: MemoryReservation,
}

/// A window function with its `OVER` clause.
#[derive(Debug)]
pub(in crate::bounded) struct Call {
    pub function: Function,
    /// The input columns that hold the arguments. The sort keys and the frame also index the input.
    pub arguments: Vec<usize>,
    pub partition: Vec<SortKey>,
    pub order: Vec<SortKey>,
    pub frame: [FrameEdge; 2],
}

/// An SQL window function, such as `ROW_NUMBER`, `LAG` or an aggregate over the window frame.
#[derive(Clone, Debug)]
pub(in crate::bounded) enum Function {
    RowNumber,
    Rank,
    DenseRank,
    PercentRank,
    CumeDist,
    Ntile,
    /// `LEAD` is 1, and `LAG` -1.
    Shift(i64),
    Nth,
    Last,
    /// An aggregate over the frame. Its arguments are its input and its filter.
    Aggregate(Box<Aggregate>),
}

impl Function {
    /// Tells whether this window function picks its first argument's value from one row, as `LAG`
    /// and `LAST_VALUE` do, instead of computing a new value.
    pub(in crate::bounded) fn is_value_function(&self) -> bool {
        match self {
            Self::Aggregate(aggregate) => aggregate.times.is_some(),
            other => matches!(other, Self::Shift(_) | Self::Nth | Self::Last),
        }
    }
}

/// The start or the end of a SQL window frame, relative to the current row.
#[derive(Clone, Copy, Debug)]
pub(in crate::bounded) enum FrameEdge {
    /// This many rows after the current one, or before it if negative.
    Rows(i64),
    /// This many peer groups after the current row's, or before it if negative.
    Groups(i64),
    /// A `RANGE` bound: where the sort key reaches the current row's value in this column.
    Value(usize),
}

/// The sorted rows of one `PARTITION BY` group, with the state for computing a window function over
/// them.
struct Partition<'a> {
    call: &'a Call,
    rows: &'a [Vec<Value>],
    /// The start of each group of peers, and the end of the last.
    starts: Vec<usize>,
    /// The peer group of the current row.
    group: usize,
    /// The frame of the row before. Frames mostly move by a few rows, so a search begins there.
    edges: [usize; 2],
    moving: Option<MovingAggregate<'a>>,
    account: MemoryReservation,
}

impl Operator for Window {
    fn lower(&self, lowering: &mut Lowering<'_>) -> Result<Relation> {
        let rows = lowering.input(&self.input)?;
        Ok(lowering.over(rows, self))
    }

    fn step(&self) -> Step<'_> {
        Step::new("Window functions, holding their input", &self.input)
    }

    fn next(&mut self, row: &mut Vec<Value>, run: &mut ExecutionContext<'_>) -> NextResult {
        while let Some(input) = &mut self.input
            && input.next(row, run)?
        {
            self.account.hold(row)?;
            row.reserve_exact(self.calls.len());
            self.rows.push(std::mem::take(row));
        }

        if self.input.take().is_some() {
            for call in &*self.calls {
                call.compute(&mut self.rows, &mut self.account, run)?;
            }
            self.rows.reverse();
        }

        let Some(mut held) = self.rows.pop() else {
            return Ok(false);
        };
        self.account.release(&held);
        row.resize_with(self.width, Value::default);
        row.extend(held.drain(held.len() - self.calls.len()..));
        self.kept
            .iter()
            .for_each(|(column, from)| row[*column] = std::mem::take(&mut held[*from]));
        Ok(true)
    }
}

impl Call {
    /// Evaluates the window function, and appends its value to each row. The rows are first sorted
    /// by its `PARTITION BY` and `ORDER BY`.
    fn compute(
        &self,
        rows: &mut [Vec<Value>],
        account: &mut MemoryReservation,
        run: &mut ExecutionContext<'_>,
    ) -> Result<()> {
        let keys = [&self.partition[..], &self.order].concat();
        if !rows.is_sorted_by(|a, b| compare(&keys, a, b).is_le()) {
            sort(&keys, rows);
        }
        for rows in rows.chunk_by_mut(|a, b| compare(&self.partition, a, b).is_eq()) {
            let is_start = |at: &usize| {
                *at == 0
                    || *at == rows.len()
                    || compare(&self.order, &rows[at - 1], &rows[*at]).is_ne()
            };
            let starts = (0..=rows.len()).filter(is_start).collect();
            let mut partition = Partition {
                call: self,
                rows,
                starts,
                group: 0,
                edges: [0; 2],
                moving: None,
                account: account.clone(),
            };
            let results = (0..rows.len()).map(|at| {
                let value = partition.value(at, run)?;
                account.grow(value.weight() as isize).map(|()| value)
            });
            let results = results.collect::<Result<Vec<_>>>()?;
            rows.iter_mut()
                .zip(results)
                .for_each(|(row, result)| row.push(result));
        }
        Ok(())
    }
}

/// One function of a [`Window`], as a view computes it.
#[derive(Clone, Debug)]
pub(crate) struct WindowFunction(
    pub(in crate::bounded) Arc<[Call]>,
    pub(in crate::bounded) usize,
);

impl WindowFunction {
    /// Sorts `rows`, and appends the function's value to each.
    pub(crate) fn append_values(
        &self,
        rows: &mut [Vec<Value>],
        context: &mut Context,
    ) -> Result<()> {
        let memory = Memory::new(usize::MAX);
        let mut run = ExecutionContext {
            context,
            readers: &mut [],
            memory: &memory,
        };
        run.context.pairs = 0;
        self.0[self.1].compute(rows, &mut memory.new_reservation("OVER"), &mut run)
    }
}

impl Partition<'_> {
    /// Computes the window function for the row at index `at`. Rows are taken in their order.
    fn value(&mut self, at: usize, run: &mut ExecutionContext<'_>) -> Result<Value> {
        let call = self.call;
        let rows = self.rows;
        self.group += usize::from(self.starts[self.group + 1] == at);
        let group = self.group;
        let argument = |index: usize| call.arguments.get(index).map(|column| &rows[at][*column]);
        let of_row = |at: usize| rows[at][call.arguments[0]].clone();
        let count = |index| match argument(index).map_or(Some(1), Value::as_i64) {
            Some(..=0) => Err(Error::invalid(
                "The count of NTILE and NTH_VALUE is 1 or more.",
            )),
            count => Ok(count.map(|count| usize::try_from(count).unwrap_or(usize::MAX))),
        };
        let ordinal = |before: usize| Value::Int64(before as i64 + 1);
        self.edges = [0, 1].map(|side| self.frame_edge(at, group, side));
        let mut frame = self.edges[0]..self.edges[1];
        Ok(match &call.function {
            Function::RowNumber => ordinal(at),
            Function::Rank => ordinal(self.starts[group]),
            Function::DenseRank => ordinal(group),
            Function::PercentRank => {
                (self.starts[group] as f64 / (rows.len() - 1).max(1) as f64).into()
            }
            Function::CumeDist => (self.starts[group + 1] as f64 / rows.len() as f64).into(),
            // The first tiles have one row more than the others.
            Function::Ntile => count(0)?
                .map(|tiles| (rows.len() / tiles, rows.len() % tiles))
                .map(|(size, larger)| {
                    ordinal(if at < larger * (size + 1) {
                        at / (size + 1)
                    } else {
                        (at - larger) / size
                    })
                })
                .into(),
            Function::Shift(sign) => argument(1)
                .map_or(Some(1), Value::as_i64)
                .and_then(|distance| {
                    let other =
                        usize::try_from(distance.saturating_mul(*sign).saturating_add(at as i64))
                            .ok();
                    other
                        .filter(|other| *other < rows.len())
                        .map(of_row)
                        .or_else(|| argument(2).cloned())
                })
                .into(),
            Function::Nth => count(1)?.and_then(|n| frame.nth(n - 1)).map(of_row).into(),
            Function::Last => frame.next_back().map(of_row).into(),
            Function::Aggregate(aggregate) => {
                let new =
                    || MovingAggregate::new(aggregate, rows, &call.arguments, self.account.clone());
                self.moving.get_or_insert_with(new).over(frame, run)?
            }
        })
    }

    /// Returns one boundary of the SQL window frame of row `at`, as a row index. `side` is 0 for
    /// the start, or 1 for the exclusive end. `group` is the index of the row's peer group: the
    /// rows that tie with it in `ORDER BY`.
    fn frame_edge(&self, at: usize, group: usize, side: usize) -> usize {
        let moved = |from: usize, by: i64, max: usize| {
            by.saturating_add((from + side) as i64).clamp(0, max as i64) as usize
        };
        match self.call.frame[side] {
            FrameEdge::Rows(by) => moved(at, by, self.rows.len()),
            FrameEdge::Groups(by) => self.starts[moved(group, by, self.starts.len() - 1)],
            FrameEdge::Value(column) => {
                let key = self.call.order[0];
                let is_before = |row: &Vec<Value>| {
                    (key.compare(&row[key.column], &self.rows[at][column]) as i8) < side as i8
                };
                let (before, after) = self.rows.split_at(self.edges[side]);
                if before.last().is_none_or(is_before) {
                    before.len() + after.iter().take_while(|row| is_before(row)).count()
                } else {
                    before.partition_point(is_before)
                }
            }
        }
    }
}
