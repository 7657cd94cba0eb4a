//! Derives from a query's conditions which partitions, offsets and times must be scanned.

use std::ops::RangeInclusive;

use crate::catalog::Source;
use crate::expression::Scope;
use crate::syntax::{Comparison, Expr, ExprKind, SourceKind};

/// The minimum that a query must read of an input topic: a range of partitions, a range of offsets
/// and a start time. Reading more leaves the result unchanged. A table is always read to its end,
/// since its latest records determine its rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scan {
    /// The position among the inputs.
    pub input: usize,
    /// The partitions, of which some may not exist.
    pub partitions: RangeInclusive<i32>,
    /// The range of offsets to read in each partition.
    pub offsets: RangeInclusive<i64>,
    /// Reading may begin at the first record of this time or later. There is no such end, since
    /// the times of a partition are in no order.
    pub from_ms: Option<i64>,
}

impl Scan {
    /// Derives the partitions, offsets and start time to read from a query's filter `conditions`.
    /// These must refer only to columns of `scope`, and hold for every row that the query needs.
    pub(super) fn new(
        input: usize,
        source: Option<&Source>,
        scope: &Scope,
        conditions: &[Expr],
        now_ms: i64,
    ) -> Scan {
        let of_pseudo_column = |position: usize| match source {
            // An event may need the earlier ones of its row.
            Some(source) if source.changes.is_none() => {
                column_bounds(conditions, source.columns.len() + position, scope, now_ms)
            }
            _ => (0, i64::MAX),
        };
        let [times, partitions, offsets] = [0, 1, 2].map(of_pseudo_column);
        let partition = |number: i64| number.clamp(-1, i32::MAX.into()) as i32;
        let is_table = source.is_some_and(|source| source.kind == SourceKind::Table);
        Scan {
            input,
            partitions: partition(partitions.0)..=partition(partitions.1),
            offsets: offsets.0..=if is_table { i64::MAX } else { offsets.1 },
            from_ms: Some(times.0)
                .filter(|ms| *ms > 0 && source.is_some_and(|source| source.timestamp.is_none())),
        }
    }
}

/// Returns the inclusive bounds that a query's `conditions` put on an integer column, within
/// `0..=i64::MAX`. For example, `c >= 5 AND c < 10` gives `(5, 9)`.
pub(super) fn column_bounds(
    conditions: &[Expr],
    column: usize,
    scope: &Scope,
    now_ms: i64,
) -> (i64, i64) {
    let bounds = conditions
        .iter()
        .flat_map(Expr::conjuncts)
        .filter_map(|conjunct| bounds(conjunct, column, scope, now_ms));
    bounds.fold((0, i64::MAX), |(low, high), (from, to)| {
        (low.max(from), high.min(to))
    })
}

/// Returns the inclusive range to which a condition restricts an integer column, or `None` if none
/// can be derived.
fn bounds(condition: &Expr, column: usize, scope: &Scope, now_ms: i64) -> Option<(i64, i64)> {
    let is_column = |expr: &&Expr| {
        (matches!(expr.kind, ExprKind::Column { .. }) || expr.is_window_call())
            && scope
                .compile(expr)
                .is_ok_and(|compiled| compiled.as_column() == Some(column))
    };
    let subject = condition.operands().into_iter().take(2).find(is_column)?;
    let is_column = |expr: &Expr| std::ptr::eq(expr, subject);
    let number = |expr: &Expr| {
        let compiled = scope
            .compile_right_operand(subject, Some(expr).filter(|expr| expr.is_constant())?)
            .ok()?;
        compiled
            .evaluate(&[], &mut scope.context(now_ms, 0))
            .as_i64()
    };

    let compared = |operator: Comparison, number: i64| match operator {
        Comparison::Equal => Some((number, number)),
        Comparison::Greater => Some((number.saturating_add(1), i64::MAX)),
        Comparison::GreaterOrEqual => Some((number, i64::MAX)),
        Comparison::Less => Some((0, number.saturating_sub(1))),
        Comparison::LessOrEqual => Some((0, number)),
        _ => None,
    };

    match &condition.kind {
        ExprKind::Compare {
            operator,
            left,
            right,
        } if is_column(left) => compared(*operator, number(right)?),
        ExprKind::Compare {
            operator,
            left,
            right,
        } if is_column(right) => compared(operator.flipped(), number(left)?),
        ExprKind::Between { value, low, high } if is_column(value) => number(low).zip(number(high)),
        ExprKind::In { value, list } if is_column(value) => {
            let numbers = list.iter().map(number).collect::<Option<Vec<_>>>()?;
            Some((*numbers.iter().min()?, *numbers.iter().max()?))
        }
        _ => None,
    }
}
