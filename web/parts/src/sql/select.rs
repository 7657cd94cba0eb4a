//! Bounded queries, and the [`QueryResult`] that the picture keeps of any query.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use ottla_base::ids::TopicPartition;
use ottla_base::tree::IntoTree as _;
use ottla_client::ConsumerRecord;
use ottla_sql::bounded::{Input, Options, Plan};
use ottla_sql::executor::{Bounded, Found, Relation};
use ottla_sql::printer::Cell;
use ottla_sql::run::Materialization;
use ottla_sql::syntax::SourceKind;
use ottla_sql::{Error, ErrorKind, Result, Type, Value};
use ottla_tools::Output;

use super::PromptEvent;
use super::scan::Scan;
use super::statement::{Context, unwrap_write};

pub(super) const MEMORY_BYTES_MAX: usize = 32 << 20;
/// The most rows of a query. A join can return many more than a terminal keeps.
const ROWS_MAX: usize = 20_000;

/// The kind of a `SELECT`: a batch query over topics, a push query, or a pull query on a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    /// A bounded query that has read its topics.
    Batch,
    Push,
    /// A bounded query over a table.
    Pull,
}

/// A query's result and the offsets that it has read, kept for display.
#[derive(Clone, Debug)]
pub(super) struct QueryResult {
    pub(super) kind: Kind,
    /// False for the later rows of a push query.
    pub(super) is_new: bool,
    pub(super) text: String,
    /// The name and the topic of its first relation.
    pub(super) source: (String, String),
    pub(super) is_grouped: bool,
    pub(super) read: BTreeMap<TopicPartition, Range<i64>>,
    /// The result, or the newest rows of a push query.
    pub(super) table: Arc<Table>,
    /// The number of rows that were printed.
    pub(super) count: usize,
}

/// The column names and rows of a query's result.
#[derive(Clone, Debug, Default)]
pub(super) struct Table {
    pub(super) names: Vec<String>,
    pub(super) rows: Vec<Vec<Cell>>,
}

impl Table {
    /// Tells whether both have the same rows, in any order of rows and of columns.
    pub(super) fn has_same_rows(&self, other: &Self) -> bool {
        fn sorted<T: Ord>(items: impl Iterator<Item = T>) -> Vec<T> {
            let mut items: Vec<_> = items.collect();
            items.sort_unstable();
            items
        }

        let [own, others] = [self, other].map(|answer| {
            sorted(
                answer
                    .rows
                    .iter()
                    .map(|row| sorted(row.iter().map(Cell::text))),
            )
        });
        own == others
    }
}

/// Runs a bounded query and prints its result. Its input is the topic records fetched by `scan`, or
/// the materialised table's rows in `stored` if those are given.
pub(super) fn run_query(
    cx: &mut Context,
    out: &mut Output,
    text: &str,
    query: &Bounded,
    scan: &Scan,
    stored: Option<&[ConsumerRecord]>,
) -> Result<()> {
    let input = |relation: &Relation| match relation.found() {
        Some(found) if stored.is_some() => {
            Input::materialized(Materialization::source(&found.source), None)
        }
        Some(found) => relation
            .input(None)
            .with_records(scan.records_of(&found.source.topic).count() as u64),
        None => relation.input(None),
    };
    let options = Options {
        memory_bytes_max: MEMORY_BYTES_MAX,
        now_ms: cx.now.wall,
        seed: cx.rng.next_u64(),
    };
    let mut plan = query.plan(query.relations.iter().map(input).collect(), options)?;
    let mut table = Table {
        names: query
            .columns(&plan)
            .into_iter()
            .map(|(name, _)| name)
            .collect(),
        rows: Vec::new(),
    };

    for wanted in plan.scans().to_vec() {
        match &query.relations[wanted.input] {
            Relation::Rows(_, rows) => {
                rows.iter().try_for_each(|row| plan.push_row(row.clone()))?;
            }
            Relation::Records(found) => {
                for record in scan
                    .records_of(&found.source.topic)
                    .chain(stored.unwrap_or_default())
                {
                    plan.push(&record.into())
                        .and_then(|()| take_rows(&mut plan, &mut table))?;
                }
            }
        }
        plan.end_scan()?;
    }

    take_rows(&mut plan, &mut table).and_then(|()| query.check(&plan))?;
    let mut printer = cx.printer(table.names.clone());
    unwrap_write(
        table
            .rows
            .iter()
            .try_for_each(|row| printer.row(row.clone())),
    );
    unwrap_write(
        printer
            .flush()
            .and_then(|()| printer.count(table.rows.len() as u64, false)),
    );

    out.stdout += &String::from_utf8_lossy(printer.out());
    out.stderr.extend(
        query
            .warnings(&plan)
            .into_iter()
            .map(|warning| warning + "\n"),
    );
    cx.news
        .extend(query.relations.iter().find_map(Relation::found).map(
            |Found { source, .. }| {
                PromptEvent::Answered(QueryResult {
                    kind: if source.kind == SourceKind::Table {
                        Kind::Pull
                    } else {
                        Kind::Batch
                    },
                    is_new: true,
                    text: query
                        .select
                        .as_query()
                        .map_or(text.to_owned(), ToString::to_string),
                    source: (source.name.clone(), source.topic.clone()),
                    is_grouped: query
                        .select
                        .queries()
                        .any(|query| !query.group_by.is_empty()),
                    read: scan
                        .ends
                        .iter()
                        .map(|(partition, end)| (partition.clone(), 0..*end))
                        .into_map(),
                    count: table.rows.len(),
                    table: Arc::new(table),
                })
            },
        ));
    Ok(())
}

/// Appends the plan's available rows to the table. Fails beyond `ROWS_MAX` rows.
pub(super) fn take_rows(plan: &mut Plan, table: &mut Table) -> Result<()> {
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

/// Converts a result row's values to printable cells, according to their columns' types.
pub(super) fn cells(values: &[Value], columns: &[(String, Type)]) -> Vec<Cell> {
    values
        .iter()
        .zip(columns)
        .map(|(value, (_, ty))| Cell::of(value, ty))
        .collect()
}
