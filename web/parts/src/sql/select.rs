//! Bounded queries, and the [`Answer`] that the picture keeps of any query.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use ottla_client::ConsumerRecord;
use ottla_client::assignor::TopicPartition;
use ottla_sql::bounded::{Input, Options, Plan};
use ottla_sql::printer::Cell;
use ottla_sql::syntax::Query;
use ottla_sql::{Error, ErrorKind, Result, Type, Value};

const MEMORY_BYTES_MAX: usize = 32 << 20;
/// A join can give many more rows than a terminal keeps.
const ROWS_MAX: usize = 20_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    /// A bounded query that has read its topics.
    Batch,
    Push,
    /// A bounded query over a table.
    Pull,
}

#[derive(Clone, Debug)]
pub(super) struct Answer {
    pub(super) kind: Kind,
    /// False for the later rows of a push query.
    pub(super) is_new: bool,
    pub(super) text: String,
    /// The name and the topic of its first relation.
    pub(super) source: (String, String),
    pub(super) is_grouped: bool,
    pub(super) read: BTreeMap<TopicPartition, Range<i64>>,
    /// Of a push query the newest rows.
    pub(super) table: Arc<Table>,
    /// All rows that were printed.
    pub(super) count: usize,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Table {
    pub(super) names: Vec<String>,
    pub(super) rows: Vec<Vec<Cell>>,
}

impl Table {
    /// Whether both have the same rows, in any order of rows and of columns.
    pub(super) fn agrees_with(&self, other: &Self) -> bool {
        fn sorted<T: Ord>(items: impl Iterator<Item = T>) -> Vec<T> {
            let mut items: Vec<_> = items.collect();
            items.sort_unstable();
            items
        }
        let [own, others] =
            [self, other].map(|it| sorted(it.rows.iter().map(|row| sorted(row.iter().map(Cell::text)))));
        own == others
    }
}

/// The result, and sentences on the records that were skipped. Each input comes with its records.
pub(super) fn run(
    query: &Query,
    inputs: Vec<(Input, Vec<&ConsumerRecord>)>,
    now_ms: i64,
    seed: u64,
) -> Result<(Table, Vec<String>)> {
    let (inputs, records): (Vec<_>, Vec<_>) = inputs.into_iter().unzip();
    let mut plan = Plan::new(query, inputs, Options { memory_bytes_max: MEMORY_BYTES_MAX, now_ms, seed })?;
    let mut table =
        Table { names: plan.columns().iter().map(|(name, _)| name.clone()).collect(), rows: Vec::new() };
    for scan in plan.scans().to_vec() {
        for record in &records[scan.input] {
            if !plan.is_satisfied() {
                plan.push(&(*record).into())?;
                take_rows(&mut plan, &mut table)?;
            }
        }
        plan.end_scan()?;
    }
    take_rows(&mut plan, &mut table)?;
    Ok((table, plan.report().warnings()))
}

fn take_rows(plan: &mut Plan, table: &mut Table) -> Result<()> {
    while let Some(values) = plan.next_row()? {
        if table.rows.len() == ROWS_MAX {
            return Err(Error::new(
                ErrorKind::Limit,
                format!("A query in the tab gives at most {ROWS_MAX} rows: add a LIMIT."),
            ));
        }
        table.rows.push(cells(&values, plan.columns()));
    }
    Ok(())
}

pub(super) fn cells(values: &[Value], columns: &[(String, Type)]) -> Vec<Cell> {
    values.iter().zip(columns).map(|(value, (_, ty))| Cell::of(value, ty)).collect()
}
