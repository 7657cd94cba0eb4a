//! The aggregates whose state is a few numbers.

use bigdecimal::ToPrimitive;

use super::exact::ExactMoments;
use super::{Aggregator, Binding, items};
use crate::expression::{Context, EvaluationError, coerce, fail};
use crate::types::MAX_PRECISION;
use crate::{Result, Type, Value, values};

/// The `COUNT` aggregate, which counts non-null values.
#[derive(Debug)]
pub(super) struct Count;

/// Adds `more` to the count in `state`.
fn add_count(state: &mut Value, more: i64) {
    *state = state.as_i64().unwrap_or(0).wrapping_add(more).into();
}

impl Aggregator for Count {
    fn initial(&self) -> Value {
        Value::Int64(0)
    }

    fn add(
        &self,
        state: &mut Value,
        input: &Value,
        _: &mut Context,
    ) -> Result<(), EvaluationError> {
        add_count(state, (!input.is_null()).into());
        Ok(())
    }

    fn merge(&self, state: &mut Value, other: Value) {
        add_count(state, other.as_i64().unwrap_or(0));
    }

    fn splits(&self) -> bool {
        true
    }

    fn can_undo(&self) -> bool {
        true
    }

    fn undo(&self, state: &mut Value, input: &Value) -> Result<(), EvaluationError> {
        add_count(state, -i64::from(!input.is_null()));
        Ok(())
    }
}

/// The `SUM` aggregate. The sum of no numbers is NULL, and one beyond its type is an error.
///
/// The state is the sum. If rows are taken back, it is a struct of the sum and the count of its
/// terms, since the sum has to become NULL again. A stored sum without a count goes on without one.
#[derive(Debug)]
pub(super) struct Sum {
    ty: Type,
    counts_terms: bool,
}

impl Sum {
    /// Creates the implementation of `SUM`. An `INTEGER` sum becomes `BIGINT`, and a `DECIMAL` sum
    /// gains precision.
    pub(super) fn bind(binding: &mut Binding<'_>) -> Result<Box<dyn Aggregator>> {
        if binding.ty == Type::Double && binding.subtracts_exactly() {
            return Ok(Box::new(ExactMoments(Statistic::Sum)));
        }

        match &mut binding.ty {
            Type::Integer => binding.ty = Type::BigInt,
            Type::Decimal {
                precision: precision @ 1..,
                ..
            } => *precision = (*precision + 19).min(MAX_PRECISION),
            _ => {}
        }

        Ok(Box::new(Sum {
            ty: binding.ty.clone(),
            counts_terms: binding.rules.retracts,
        }))
    }

    /// Adds a number, or each number of an array, to the sum, or subtracts it if not `is_added`.
    fn add_or_subtract(
        &self,
        state: &mut Value,
        input: &Value,
        is_added: bool,
    ) -> Result<(), EvaluationError> {
        if let Value::Array(terms) = input {
            return terms
                .iter()
                .try_for_each(|term| self.add_or_subtract(state, term, is_added));
        }

        // A decimal may be the overflow of a merge, which has to fail even if nothing is added.
        let sum = items(state).first().unwrap_or(state);
        if input.is_null() && !matches!(sum, Value::Decimal(_)) {
            return Ok(());
        }

        if let Value::Struct(parts) = state
            && let [sum, Value::Int64(count)] = &mut parts[..]
        {
            self.add_or_subtract(sum, input, is_added)?;
            *count += i64::from(!input.is_null()) * if is_added { 1 } else { -1 };
            if *count == 0 {
                *sum = Value::Null;
            }
            return Ok(());
        }

        let Some(sum) = self.sum(state, input, is_added) else {
            return fail(format!(
                "the sum is too large for the type {}; cast its terms to a wider DECIMAL",
                self.ty
            ));
        };
        *state = sum;
        Ok(())
    }

    /// Returns `sum` plus or minus `term`, or `None` if that does not fit the type.
    fn sum(&self, sum: &Value, term: &Value, is_added: bool) -> Option<Value> {
        match self.ty {
            Type::Double => {
                let [sum, term] = [sum, term].map(|value| values::to_double(value).unwrap_or(0.0));
                Some(if is_added { sum + term } else { sum - term }.into())
            }
            Type::Decimal { .. } => {
                let [sum, term] =
                    [sum, term].map(|value| values::to_decimal(value).unwrap_or_default());
                coerce(
                    if is_added { sum + term } else { sum - term }.into(),
                    &self.ty,
                )
            }
            _ => {
                let [sum, term] = [sum, term].map(|value| match value {
                    Value::Decimal(wide) => wide.to_i128().unwrap_or(0),
                    _ => i128::from(value.as_i64().unwrap_or(0)),
                });
                let sum = if is_added { sum + term } else { sum - term };
                i64::try_from(sum).ok().map(Value::Int64)
            }
        }
    }
}

impl Aggregator for Sum {
    fn initial(&self) -> Value {
        if self.counts_terms {
            Value::Struct(vec![Value::Null, Value::Int64(0)])
        } else {
            Value::Null
        }
    }

    fn add(
        &self,
        state: &mut Value,
        input: &Value,
        _: &mut Context,
    ) -> Result<(), EvaluationError> {
        self.add_or_subtract(state, input, true)
    }

    /// Adds two sums. A sum that overflows its type is kept as a decimal, so that adding the row
    /// that has joined the two sessions fails.
    fn merge(&self, state: &mut Value, other: Value) {
        if let (Value::Struct(parts), [other, Value::Int64(more)]) = (&mut *state, items(&other))
            && let [sum, Value::Int64(count)] = &mut parts[..]
        {
            *count += more;
            self.merge(sum, other.clone());
        } else if self.add_or_subtract(state, &other, true).is_err() {
            *state = values::to_decimal(state)
                .zip(values::to_decimal(&other))
                .map(|(a, b)| a + b)
                .into();
        }
    }

    fn slides(&self) -> bool {
        true
    }

    fn can_undo(&self) -> bool {
        true
    }

    fn undo(&self, state: &mut Value, input: &Value) -> Result<(), EvaluationError> {
        self.add_or_subtract(state, input, false)
    }

    fn result(&self, state: &Value) -> Value {
        // A stored sum may be of a narrower type.
        match items(state).first().unwrap_or(state) {
            Value::Null => Value::Null,
            sum => self
                .sum(sum, &Value::Null, true)
                .unwrap_or_else(|| sum.clone()),
        }
    }
}

/// The statistic that an aggregate computes from running sums of doubles.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Statistic {
    Sum,
    /// Its state is the count and the sum.
    Mean,
    /// Its state is the count, the sum, and the sum of the squared distances from the mean.
    Variance,
    Deviation,
    PopulationVariance,
    PopulationDeviation,
    /// Its state is the count, and the sums of x, y, x², y² and xy.
    Correlation,
}

impl Statistic {
    /// Computes a statistic of one variable from its `count`, its `sum`, and the sum of the
    /// `squares` of its distances from the mean.
    pub(super) fn of(self, count: f64, sum: f64, squares: f64) -> Option<f64> {
        match self {
            Self::Sum => (count > 0.0).then_some(sum),
            Self::Mean => (count > 0.0).then(|| sum / count),
            Self::Variance => (count > 1.0).then(|| squares / (count - 1.0)),
            Self::Deviation => Self::Variance.of(count, sum, squares).map(f64::sqrt),
            Self::PopulationVariance => (count > 0.0).then(|| squares / count),
            Self::PopulationDeviation => Self::PopulationVariance
                .of(count, sum, squares)
                .map(f64::sqrt),
            Self::Correlation => None,
        }
    }
}

/// A mean, variance, deviation or correlation, computed from running sums.
#[derive(Debug)]
pub(super) struct Moments {
    statistic: Statistic,
}

type Sums = [f64; 6];

/// Reads the running sums from an aggregate's state, with 0 for missing ones.
fn sums(state: &Value) -> Sums {
    std::array::from_fn(|index| {
        items(state)
            .get(index)
            .and_then(Value::as_f64)
            .unwrap_or(0.0)
    })
}

impl Moments {
    /// Creates the aggregator for a call of a statistical SQL function, such as a standard
    /// deviation. Records in `binding` that its intermediate state is an array of doubles.
    pub(super) fn bind(
        binding: &mut Binding<'_>,
        statistic: Statistic,
    ) -> Result<Box<dyn Aggregator>> {
        binding.state_type = Some(Type::array(Type::Double));
        if binding.subtracts_exactly() {
            return Ok(Box::new(ExactMoments(statistic)));
        }
        Ok(Box::new(Moments { statistic }))
    }

    /// Adds `terms` element by element to a statistical aggregate's running sums in `state`. `sign`
    /// is 1 to add them, or −1 to subtract them.
    fn add_terms(&self, state: &mut Value, terms: Sums, sign: f64) {
        for (sum, term) in super::items_mut(state).iter_mut().zip(terms) {
            *sum = (sum.as_f64().unwrap_or(0.0) + sign * term).into();
        }
    }

    /// Updates the running sums of a statistical aggregate in `state`. Adds a row's `input` to them
    /// if `sign` is 1, and removes it if `sign` is -1.
    fn add_or_remove(&self, state: &mut Value, input: &Value, sign: f64) {
        let terms = match (input, items(input)) {
            (_, [Value::Float64(x), Value::Float64(y)]) => [1.0, *x, *y, x * x, y * y, x * y],
            (Value::Float64(x), _) => {
                let [count, sum, ..] = sums(state);
                let distance = x * (count + 1.0) - (sum + x);
                let pairs = count * (count + sign);
                [
                    1.0,
                    *x,
                    if pairs > 0.0 {
                        distance * distance / pairs
                    } else {
                        0.0
                    },
                    0.0,
                    0.0,
                    0.0,
                ]
            }
            _ => return,
        };
        self.add_terms(state, terms, sign);
    }
}

impl Aggregator for Moments {
    fn initial(&self) -> Value {
        let count = match self.statistic {
            Statistic::Mean => 2,
            Statistic::Correlation => 6,
            _ => 3,
        };
        Value::Array(vec![Value::Float64(0.0); count])
    }

    fn add(
        &self,
        state: &mut Value,
        input: &Value,
        _: &mut Context,
    ) -> Result<(), EvaluationError> {
        self.add_or_remove(state, input, 1.0);
        Ok(())
    }

    fn merge(&self, state: &mut Value, other: Value) {
        let [count, sum, ..] = sums(state);
        let mut other = sums(&other);
        if self.statistic != Statistic::Correlation && count > 0.0 && other[0] > 0.0 {
            let distance = sum / count - other[1] / other[0];
            other[2] += count * other[0] * distance * distance / (count + other[0]);
        }
        self.add_terms(state, other, 1.0);
    }

    fn slides(&self) -> bool {
        true
    }

    fn can_undo(&self) -> bool {
        true
    }

    fn undo(&self, state: &mut Value, input: &Value) -> Result<(), EvaluationError> {
        self.add_or_remove(state, input, -1.0);
        Ok(())
    }

    fn result(&self, state: &Value) -> Value {
        let [count, x, y, xx, yy, xy] = sums(state);
        let result = match self.statistic {
            Statistic::Correlation => {
                Some((count * xy - x * y) / ((count * xx - x * x) * (count * yy - y * y)).sqrt())
                    .filter(|correlation| !correlation.is_nan())
            }
            statistic => statistic.of(count, x, y),
        };
        result.into()
    }
}
