//! One join of a plan, as operations of Streams.

use std::time::Duration;

use ottla_streams::{JoinWindows, KStream, KTable, TableBacklog};

use super::Evaluator;
use super::aggregation::{DAY_MS, duration};
use super::row::{Key, Row};
use super::topology::{Flow, TopologyAssembler};
use crate::Value;
use crate::catalog::{Creation, SourceWindow};
use crate::expression::Expression;
use crate::format::PayloadWriter;
use crate::plan::{JoinStep, Side, Strategy};
use crate::syntax::{JoinKind, Within};

/// Adds one of a query's joins to the Streams topology, and returns the resulting stream or table.
/// `index` is the position of `right` among the plan's inputs.
pub(super) fn join(
    assembly: &TopologyAssembler<'_>,
    index: usize,
    step: &JoinStep,
    left: Flow,
    right: Flow,
) -> Flow {
    let name = format!("Join-{index}");
    let kind = step.kind;
    let joined = joiner(step, assembly.evaluator.clone());
    let keyer = |side: &Side| JoinKeySelector {
        key: side.key.clone(),
        number: 2 * index as i64 + i64::from(std::ptr::eq(side, &step.right)),
        router: step.router.clone(),
        has_sessions: assembly.plan.inputs[0].source.window == Some(SourceWindow::Session),
        evaluator: assembly.evaluator.clone(),
    };
    let stream = |flow: Flow, side: &Side| keyer(side).apply(flow.into_stream(), side);
    let table = |flow: Flow, side: &Side, suffix: &str| match flow {
        Flow::Table(table) if !side.is_repartitioned => table,
        flow => stream(flow, side)
            .named(&format!("{name}-{suffix}"))
            .materialized(&*format!("{name}-{suffix}"))
            .to_table(),
    };

    match step.strategy {
        Strategy::Streams(within) => {
            let left = stream(left, &step.left);
            let right = stream(right, &step.right);
            Flow::Events(join_streams(
                &name,
                kind,
                windows(within, assembly.plan.creation),
                [&left, &right],
                joined,
            ))
        }
        Strategy::StreamTable => {
            let left = stream(left, &step.left).named(&name);
            let right = table(right, &step.right, "right");
            let events = match kind {
                JoinKind::Inner => {
                    left.join_table(&right, move |left, right| joined(Some(left), Some(right)))
                }
                _ => left.left_join_table(&right, move |left, right| joined(Some(left), right)),
            };
            let table = &assembly.plan.inputs[index].source;
            let backlog = assembly.backlog_end_ms.map(|end_ms| TableBacklog {
                end_ms,
                has_versions: !table.lacks_versions,
            });
            Flow::Events(events.with_table_history(table.is_derived, backlog))
        }
        Strategy::Tables => {
            let left = table(left, &step.left, "left");
            let right = table(right, &step.right, "right");
            Flow::Table(join_tables(&name, kind, [&left, &right], joined))
        }
        Strategy::ForeignKey => {
            let left = table(left, &step.left, "left");
            let right = table(right, &step.right, "right");
            let left = left.named(&name).materialized(&*name);
            let keyer = keyer(&step.left);
            let key = move |key: &Key, row: &Row| Some(keyer.key(key, row));
            Flow::Table(match kind {
                JoinKind::Inner => left.join_by_foreign_key(&right, key, move |left, right| {
                    joined(Some(left), Some(right))
                }),
                _ => left.left_join_by_foreign_key(&right, key, move |left, right| {
                    joined(Some(left), right)
                }),
            })
        }
    }
}

/// Returns the function that concatenates two rows, with nulls for a missing side or for a right
/// row that fails the join condition.
fn joiner(
    step: &JoinStep,
    evaluator: Evaluator,
) -> impl Fn(Option<&Row>, Option<&Row>) -> Row + use<> {
    let ends = [step.left.width, step.left.width + step.right.width];
    let condition = step.condition.clone();
    move |left, right| {
        let mut values = Vec::with_capacity(ends[1] + 1);
        for (row, end) in [left, right].into_iter().zip(ends) {
            values.extend_from_slice(row.and_then(|row| row.0.as_deref()).unwrap_or_default());
            values.resize_with(end, Value::default);
        }
        evaluator.widen(&mut values);

        if right
            .and(condition.as_ref())
            .is_some_and(|condition| !evaluator.run(|cx| condition.holds(&values, cx)))
        {
            values[ends[0]..].fill(Value::Null);
        }
        Row::of(values)
    }
}

/// Builds a windowed join of two streams.
fn join_streams(
    name: &str,
    kind: JoinKind,
    windows: JoinWindows,
    [left, right]: [&KStream<Key, Row>; 2],
    joined: impl Fn(Option<&Row>, Option<&Row>) -> Row + Send + Sync + 'static,
) -> KStream<Key, Row> {
    let first = if kind == JoinKind::Right { right } else { left }
        .named(name)
        .materialized(name);
    match kind {
        JoinKind::Inner => first.join(right, windows, move |left, right| {
            joined(Some(left), Some(right))
        }),
        JoinKind::Left => {
            first.left_join(right, windows, move |left, right| joined(Some(left), right))
        }
        JoinKind::Right => {
            first.left_join(left, windows, move |right, left| joined(left, Some(right)))
        }
        JoinKind::Full => first.outer_join(right, windows, joined),
    }
}

/// Builds a join of two tables on their primary keys.
fn join_tables(
    name: &str,
    kind: JoinKind,
    [left, right]: [&KTable<Key, Row>; 2],
    joined: impl Fn(Option<&Row>, Option<&Row>) -> Row + Send + Sync + 'static,
) -> KTable<Key, Row> {
    let first = if kind == JoinKind::Right { right } else { left }.named(name);
    match kind {
        JoinKind::Inner => first.join(right, move |left, right| joined(Some(left), Some(right))),
        JoinKind::Left => first.left_join(right, move |left, right| joined(Some(left), right)),
        JoinKind::Right => first.left_join(left, move |right, left| joined(left, Some(right))),
        JoinKind::Full => first.outer_join(right, joined),
    }
}

/// Converts a stream-stream join's `WITHIN` clause to its join windows. Without `GRACE PERIOD`,
/// records are kept as long as the result, and are reported as unmatched when their window ends.
fn windows(within: Within, creation: Option<Creation>) -> JoinWindows {
    let windows = JoinWindows::of_time_difference(Duration::ZERO)
        .before(duration(within.before_ms))
        .after(duration(within.after_ms));
    match (within.grace_ms, creation) {
        (Some(grace_ms), _) => windows.grace(duration(grace_ms)),
        (None, Some(creation)) => windows
            .grace(duration(creation.retention_ms))
            .open_until(creation.open_until_ms())
            .unmatched_at_end(),
        // A streams group refuses other stores than those that the query was created with.
        (None, None) => windows
            .grace(duration(
                DAY_MS.saturating_sub(within.before_ms.saturating_mul(2)),
            ))
            .eager(),
    }
}

/// The key selector that computes the join key for the rows of one side of a join.
struct JoinKeySelector {
    key: Option<Vec<Expression>>,
    /// A number that identifies this side among all joins of the query.
    number: i64,
    router: Option<PayloadWriter>,
    has_sessions: bool,
    evaluator: Evaluator,
}

impl JoinKeySelector {
    /// Makes the join key the key of each record, if the join input `side` needs repartitioning.
    /// Otherwise returns `records` unchanged.
    fn apply(self, records: KStream<Key, Row>, side: &Side) -> KStream<Key, Row> {
        if side.is_repartitioned {
            records.select_key(move |key, row| self.key(key, row))
        } else {
            records
        }
    }

    /// Computes a row's join key. A composite key with a NULL part is marked so that it cannot
    /// match the other side.
    fn key(&self, old: &Key, row: &Row) -> Key {
        let mut key = match (&self.key, &row.0) {
            (None, _) => old.clone(),
            (Some(_), None) => Key::default(),
            (Some(key), Some(row)) => {
                match self.evaluator.run(|cx| {
                    Vec::from_iter(key.iter().map(|expression| expression.evaluate(row, cx)))
                }) {
                    values if values == [Value::Null] => Key::default(),
                    values => Key::of(values),
                }
            }
        };
        if !self.has_sessions
            && let Some((start, end)) = key.window.as_mut()
        {
            // The sides may differ in the sizes of their windows.
            *end = *start;
        }

        if key.values.len() > 1 && key.values.contains(&Value::Null) {
            // NULL equals nothing, but outer joins need the other parts. Sinks drop this window.
            key.window = Some((self.number, self.number));
        }
        key.with_partition_hash(self.router.as_ref())
    }
}
