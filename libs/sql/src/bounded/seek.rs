//! The records that a query has no need to read.

use std::ops::RangeInclusive;

use crate::Value;
use crate::catalog::Source;
use crate::expression::{Context, Scope};
use crate::syntax::{Comparison, Expr, ExprKind, Literal, SourceKind};

/// The part of an input that is to be read. Feeding more does no harm. A table has no upper
/// bound on its offsets, since its last records decide.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Scan {
    /// The position among the inputs.
    pub input: usize,
    /// The partitions, of which some may not exist.
    pub partitions: RangeInclusive<i32>,
    /// The offsets in each of them.
    pub offsets: RangeInclusive<i64>,
    /// Reading may begin at the first record of this time or later. There is no such end, since
    /// the times of a partition are in no order.
    pub from_ms: Option<i64>,
}

impl Scan {
    /// `conditions` name only the columns of `scope`, and all hold for each row that counts.
    pub(super) fn new(
        input: usize,
        source: Option<&Source>,
        scope: &Scope,
        conditions: &[Expr],
        now_ms: i64,
    ) -> Scan {
        let range = |column: &str| {
            let bounds = conditions
                .iter()
                .filter(|_| source.is_some())
                .flat_map(|it| bounds(it, column, scope, now_ms));
            bounds.fold((0, i64::MAX), |(low, high), (from, to)| (low.max(from), high.min(to)))
        };
        let (partitions, offsets, times) = (range("ROWPARTITION"), range("ROWOFFSET"), range("ROWTIME"));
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

/// The least and the greatest value of a column for which a condition can hold.
fn bounds(condition: &Expr, column: &str, scope: &Scope, now_ms: i64) -> Option<(i64, i64)> {
    let is_column = |expr: &Expr| matches!(&expr.kind, ExprKind::Column { name, .. } if name.text == column);
    let number = |expr: &Expr| constant(expr, column == "ROWTIME", scope, now_ms);
    let compared = |operator: Comparison, number: i64| match operator {
        Comparison::Equal => Some((number, number)),
        Comparison::Greater => Some((number.saturating_add(1), i64::MAX)),
        Comparison::GreaterOrEqual => Some((number, i64::MAX)),
        Comparison::Less => Some((0, number.saturating_sub(1))),
        Comparison::LessOrEqual => Some((0, number)),
        _ => None,
    };
    match &condition.kind {
        ExprKind::Compare { operator, left, right } if is_column(left) => compared(*operator, number(right)?),
        ExprKind::Compare { operator, left, right } if is_column(right) => {
            compared(operator.flipped(), number(left)?)
        }
        ExprKind::Between { value, low, high } if is_column(value) => number(low).zip(number(high)),
        ExprKind::In { value, list } if is_column(value) => {
            let numbers = list.iter().map(number).collect::<Option<Vec<_>>>()?;
            Some((*numbers.iter().min()?, *numbers.iter().max()?))
        }
        _ => None,
    }
}

/// The integer of an expression that is the same for all rows.
fn constant(expr: &Expr, is_time: bool, scope: &Scope, now_ms: i64) -> Option<i64> {
    if let ExprKind::Literal(Literal::String(text)) = &expr.kind {
        return crate::values::parse_timestamp(text).filter(|_| is_time).or_else(|| text.parse().ok());
    }
    let is_known = !expr.is_random() && expr.walk().all(|it| it.extension().is_none());
    let mut context = Context::new(now_ms, 0);
    context.is_postgres = scope.rules.is_postgres;
    match scope
        .compile(expr)
        .ok()
        .filter(|it| is_known && it.columns().is_empty())?
        .evaluate(&[], &mut context)
    {
        Value::Timestamp(ms) => Some(ms),
        Value::Date(days) => Some(i64::from(days) * crate::values::DAY_MS),
        value => value.as_i64(),
    }
}
