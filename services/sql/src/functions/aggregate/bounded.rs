//! The aggregates of standard SQL that only bounded queries and views have.

use std::cmp::Ordering::{self, Greater, Less};

use super::kept::MinMax;
use super::sums::{Moments, Statistic, Sum};
use super::{AGGREGATE, Aggregator, Binding, form, items, items_mut};
use crate::expression::{Context, EvaluationError, out_of_range, quotient};
use crate::functions::{Category, Function};
use crate::values::{self, Interval, SessionZone, postgres, standard_order};
use crate::{Error, Label, Result, Type, Value};

const ONCE: Category = Category("AGGREGATE, BOUNDED");

#[rustfmt::skip]
pub(in crate::functions) const BOUNDED: &[Function] = &[
    ONCE.function("ANY_VALUE", "One of the values that are not NULL.",
        &[form("value T -> T", |_| Ok(Box::new(MinMax(Less))))]),
    ONCE.function("ARG_MAX", "The value of the row with the greatest key.",
        &[form("value T, key K -> T", |_| Ok(Box::new(ArgMinMax(Greater))))]),
    ONCE.function("ARG_MIN", "The value of the row with the least key.",
        &[form("value T, key K -> T", |_| Ok(Box::new(ArgMinMax(Less))))]),
    ONCE.function("ARRAY_AGG", "All values, or NULL of no rows.",
        &[form("value T -> ARRAY<T>", |binding| bind_buffered(binding, |_, all| all.to_vec().into()))]),
    ONCE.function("BOOL_AND", "Whether all values are TRUE.",
        &[form("value BOOLEAN -> BOOLEAN", |_| Ok(Box::new(MinMax(Less))))]),
    ONCE.function("BOOL_OR", "Whether any value is TRUE.",
        &[form("value BOOLEAN -> BOOLEAN", |_| Ok(Box::new(MinMax(Greater))))]),
    ONCE.function("JSON_AGG", "All values as an array.",
        &[form("value T -> JSON", |binding| bind_buffered(binding, |aggregate, all| {
            postgres::format_json(&all.to_vec().into(), &Type::array(aggregate.ty.clone()), &aggregate.zone).into()
        }))]),
    ONCE.function("JSON_OBJECT_AGG", "All values by their names.",
        &[form("name STRING, value T -> JSON", |binding| bind_buffered(binding, |aggregate, all| {
            let entries = pairs(all).map(|(name, value)| (name.clone(), value.clone()));
            postgres::format_json(&Value::Map(entries.collect()), &Type::map(Type::String, aggregate.ty.clone()), &aggregate.zone).into()
        }))]),
    ONCE.function("MEDIAN", "The middle value, or the mean of the two in the middle.",
        &[form("x DOUBLE -> DOUBLE", |binding| bind_buffered(binding, BufferedAggregate::percentile_cont))]),
    ONCE.function("MODE", "The most frequent value; of several, the first in order.",
        &[form("value T, descending BOOLEAN? -> T", |binding| bind_ordered_set(binding, BufferedAggregate::mode))]),
    ONCE.function("PERCENTILE_CONT", "The number below which this fraction of the values lies, interpolated.",
        &[form("x DOUBLE, fraction DOUBLE, descending BOOLEAN? -> DOUBLE", |binding| bind_ordered_set(binding, BufferedAggregate::percentile_cont))]),
    ONCE.function("PERCENTILE_DISC", "The first value that this fraction of the values does not exceed.",
        &[form("value T, fraction DOUBLE, descending BOOLEAN? -> T", |binding| bind_ordered_set(binding, BufferedAggregate::percentile_disc))]),
    ONCE.function("STDDEV_POP", "The standard deviation of a population.",
        &[form("x DOUBLE -> DOUBLE", |binding| Moments::bind(binding, Statistic::PopulationDeviation))]),
    ONCE.function("STRING_AGG", "The texts that are not NULL, with a delimiter between them.",
        &[form("text STRING, delimiter STRING -> STRING", |binding| bind_buffered(binding, |_, all| {
            let texts = pairs(all).flat_map(|(text, delimiter)| [delimiter, text]).skip(1);
            pairs(all).next().map(|_| texts.filter_map(Value::as_str).collect::<String>()).into()
        }))]),
    ONCE.function("VAR_POP", "The variance of a population.",
        &[form("x DOUBLE -> DOUBLE", |binding| Moments::bind(binding, Statistic::PopulationVariance))]),
    ONCE.function("VAR_SAMP", "The variance of a sample.",
        &[form("x DOUBLE -> DOUBLE", |binding| Moments::bind(binding, Statistic::Variance))]),
];

#[rustfmt::skip]
pub(in crate::functions) const POSTGRES: &[Function] = &[
    AGGREGATE.function("AVG", "The mean, which is exact for exact numbers.", &[
        form("x # -> NUMERIC", |binding| ExactSum::bind(binding, true)).each(&["INTEGER", "BIGINT", "DECIMAL"]),
        form("x DOUBLE -> DOUBLE", |binding| Moments::bind(binding, Statistic::Mean)),
        form("length INTERVAL -> INTERVAL", |binding| ExactSum::bind(binding, true)),
    ]),
    AGGREGATE.function("SUM", "The sum, which does not overflow.", &[
        form("x # -> #", Sum::bind).each(&["INTEGER", "DOUBLE"]),
        form("x # -> NUMERIC", |binding| ExactSum::bind(binding, false)).each(&["BIGINT", "DECIMAL"]),
        form("length INTERVAL -> INTERVAL", |binding| ExactSum::bind(binding, false)),
    ]),
];

/// An aggregate that buffers all inputs and computes its result from them with `finish`.
#[derive(Debug)]
struct BufferedAggregate {
    finish: fn(&BufferedAggregate, &[Value]) -> Value,
    /// The type of the aggregated values.
    ty: Type,
    fraction: f64,
    is_descending: bool,
    zone: SessionZone,
}

/// Creates an aggregate that collects all its inputs, and computes its result from them with
/// `finish`.
fn bind_buffered(
    binding: &Binding<'_>,
    finish: fn(&BufferedAggregate, &[Value]) -> Value,
) -> Result<Box<dyn Aggregator>> {
    let ty = binding
        .arguments
        .last()
        .and_then(|node| node.ty.clone())
        .unwrap_or(Type::String);
    Ok(Box::new(BufferedAggregate {
        finish,
        ty,
        fraction: 0.5,
        is_descending: false,
        zone: binding.zone.clone(),
    }))
}

/// Creates an ordered-set aggregate, such as a percentile, whose result `finish` computes from the
/// collected values. The call's fraction and sort direction must be constants.
fn bind_ordered_set(
    binding: &mut Binding<'_>,
    finish: fn(&BufferedAggregate, &[Value]) -> Value,
) -> Result<Box<dyn Aggregator>> {
    let ty = binding.input_type();
    let zone = binding.zone.clone();
    let mut method = BufferedAggregate {
        finish,
        ty,
        fraction: 0.5,
        is_descending: false,
        zone,
    };

    for argument in binding.arguments.drain(1..) {
        match argument.as_constant() {
            Some(Value::Boolean(flag)) => method.is_descending = *flag,
            Some(Value::Float64(fraction @ 0.0..=1.0)) => method.fraction = *fraction,
            // A statement is described to its client before its parameters have values.
            _ if argument.is_null() => method.finish = |_, _| Value::Null,
            _ => return Err(Error::invalid("The fraction is a literal from 0 to 1.")),
        }
    }
    Ok(Box::new(method))
}

/// Iterates over the inputs of a two-argument aggregate, skipping those whose first value is NULL.
fn pairs(all: &[Value]) -> impl Iterator<Item = (&Value, &Value)> {
    all.iter().filter_map(|pair| {
        items(pair)
            .first()
            .filter(|first| !first.is_null())
            .zip(items(pair).get(1))
    })
}

impl BufferedAggregate {
    /// Returns the non-null values in the aggregate's sort order.
    fn sorted<'a>(&self, all: &'a [Value]) -> Vec<&'a Value> {
        let mut values: Vec<_> = all.iter().filter(|value| !value.is_null()).collect();
        values.sort_by(|a, b| {
            if self.is_descending {
                standard_order(b, a)
            } else {
                standard_order(a, b)
            }
        });
        values
    }

    /// Computes the percentile by linear interpolation, as `PERCENTILE_CONT` does.
    fn percentile_cont(&self, all: &[Value]) -> Value {
        let values = self.sorted(all);
        let position = self.fraction * values.len().saturating_sub(1) as f64;
        let [low, high] =
            [position.floor(), position.ceil()].map(|at| values.get(at as usize)?.as_f64());
        low.zip(high)
            .map(|(low, high)| low + (high - low) * position.fract())
            .into()
    }

    /// Returns the first value at or beyond the percentile, as `PERCENTILE_DISC` does.
    fn percentile_disc(&self, all: &[Value]) -> Value {
        let values = self.sorted(all);
        values
            .get(((self.fraction * values.len() as f64).ceil() as usize).saturating_sub(1))
            .copied()
            .cloned()
            .into()
    }

    /// Returns the most frequent non-null value, and on a tie the first in sort order.
    fn mode(&self, all: &[Value]) -> Value {
        self.sorted(all)
            .chunk_by(|a, b| values::are_not_distinct(a, b))
            .rev()
            .max_by_key(|run| run.len())
            .map(|run| run[0].clone())
            .into()
    }
}

impl Aggregator for BufferedAggregate {
    fn add(
        &self,
        state: &mut Value,
        input: &Value,
        context: &mut Context,
    ) -> Result<(), EvaluationError> {
        context.retained_bytes += values::weight(input) as isize;
        items_mut(state).push(input.clone());
        Ok(())
    }

    fn buffers(&self) -> bool {
        true
    }

    fn result(&self, state: &Value) -> Value {
        if items(state).is_empty() {
            Value::Null
        } else {
            (self.finish)(self, items(state))
        }
    }
}

/// The aggregate function `ARG_MAX` or `ARG_MIN`, which returns the value from the row with the
/// highest or lowest sort key. Its state is that key so far, with its value.
#[derive(Debug)]
struct ArgMinMax(Ordering);

impl ArgMinMax {
    /// Tells whether the value and key in `pair` replace those in `state`.
    fn is_better(&self, pair: &Value, state: &Value) -> bool {
        let [value, key] = items(pair) else {
            return false;
        };
        let best = items(state).get(1);
        !value.is_null()
            && !key.is_null()
            && best.is_none_or(|best| standard_order(key, best) == self.0)
    }
}

impl Aggregator for ArgMinMax {
    fn add(
        &self,
        state: &mut Value,
        input: &Value,
        context: &mut Context,
    ) -> Result<(), EvaluationError> {
        if self.is_better(input, state) {
            context.retained_bytes +=
                values::weight(input) as isize - values::weight(state) as isize;
            state.clone_from(input);
        }
        Ok(())
    }

    fn merge(&self, state: &mut Value, other: Value) {
        if self.is_better(&other, state) {
            *state = other;
        }
    }

    fn slides(&self) -> bool {
        true
    }

    fn result(&self, state: &Value) -> Value {
        items(state).first().cloned().into()
    }
}

/// A `SUM` or `AVG` aggregate that adds without rounding. Its state is the sum and the count. An
/// integer sum that overflows continues as a decimal.
#[derive(Debug)]
struct ExactSum {
    is_mean: bool,
    /// Only a sum of intervals can overflow, which a merge could not report.
    is_of_intervals: bool,
}

impl ExactSum {
    fn bind(binding: &Binding<'_>, is_mean: bool) -> Result<Box<dyn Aggregator>> {
        Ok(Box::new(Self {
            is_mean,
            is_of_intervals: binding.ty.is(Label::Interval),
        }))
    }

    /// Adds `input` to the sum if `sign` is 1, and subtracts it if `sign` is −1.
    fn apply(state: &mut Value, input: &Value, sign: i64) -> Result<(), EvaluationError> {
        if let [sum, Value::Int64(count)] = &mut items_mut(state)[..]
            && !input.is_null()
        {
            *count += sign;
            *sum = match sum
                .as_i64()
                .zip(input.as_i64())
                .and_then(|(a, b)| a.checked_add(b.checked_mul(sign)?))
            {
                Some(sum) => sum.into(),
                None if let Some(term) = values::to_decimal(input) => {
                    let term = if sign < 0 { -term } else { term };
                    values::to_decimal(sum).map(|sum| sum + term).into()
                }
                None => Some(Interval::of(input))
                    .and_then(|term| if sign < 0 { term.negated() } else { Some(term) })
                    .and_then(|term| Interval::of(sum).plus(term))
                    .ok_or_else(out_of_range)?
                    .into(),
            };
        }
        Ok(())
    }
}

impl Aggregator for ExactSum {
    fn initial(&self) -> Value {
        Value::Array(vec![Value::Int64(0); 2])
    }

    fn add(
        &self,
        state: &mut Value,
        input: &Value,
        _: &mut Context,
    ) -> Result<(), EvaluationError> {
        Self::apply(state, input, 1)
    }

    fn merge(&self, state: &mut Value, other: Value) {
        if let [sum, Value::Int64(more @ 1..)] = items(&other)
            && Self::apply(state, sum, 1).is_ok()
            && let [_, Value::Int64(count)] = &mut items_mut(state)[..]
        {
            *count += more - 1;
        }
    }

    fn slides(&self) -> bool {
        !self.is_of_intervals
    }

    fn can_undo(&self) -> bool {
        true
    }

    fn undo(&self, state: &mut Value, input: &Value) -> Result<(), EvaluationError> {
        Self::apply(state, input, -1)
    }

    fn result(&self, state: &Value) -> Value {
        let [sum, Value::Int64(count @ 1..)] = items(state) else {
            return Value::Null;
        };
        match (values::to_decimal(sum), self.is_mean) {
            (Some(sum), true) => quotient(&sum, &(*count).into()).into(),
            (Some(sum), false) => sum.into(),
            (None, true) => Interval::of(sum)
                .scaled(|amount| amount / *count as f64)
                .into(),
            (None, false) => sum.clone(),
        }
    }
}
