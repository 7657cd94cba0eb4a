//! The aggregates of doubles that take rows back.
//!
//! Subtracting a double does not undo its addition: after 1e20 has come and gone, the smaller terms
//! are lost, and a NaN stays for ever. So these states add without rounding, as decimals.

use bigdecimal::BigDecimal;

use super::sums::Statistic;
use super::{Aggregator, items, items_mut};
use crate::expression::{Context, EvaluationError};
use crate::{Value, values};

/// A statistic of the rows that a table has now.
///
/// The state is the count, the counts of the infinities above and below zero, and then as many as
/// the statistic needs of the sums of x, x², y, y² and xy. A NaN counts as both infinities.
#[derive(Debug)]
pub(super) struct ExactMoments(pub Statistic);

impl ExactMoments {
    /// Adds a row's `input` to the sums if `sign` is 1, and removes it if `sign` is −1.
    fn apply(&self, state: &mut Value, input: &Value, sign: i64) {
        let (x, y) = match (input, items(input)) {
            (Value::Float64(x), _) => (*x, 0.0),
            // The terms of SUM_LIST.
            (Value::Array(terms), _) => {
                return terms.iter().for_each(|term| self.apply(state, term, sign));
            }
            (_, [Value::Float64(x), Value::Float64(y)]) => (*x, *y),
            _ => return,
        };

        let counts = |flag: bool| BigDecimal::from(u8::from(flag));
        let is_nan = x.is_nan() || !y.is_finite();
        let mut terms = vec![
            counts(true),
            counts(is_nan || x == f64::INFINITY),
            counts(is_nan || x == f64::NEG_INFINITY),
        ];
        if let (Ok(x), Ok(y)) = (BigDecimal::try_from(x), BigDecimal::try_from(y)) {
            terms.extend(match self.0 {
                Statistic::Sum | Statistic::Mean => vec![x],
                Statistic::Correlation => vec![x.clone(), &x * &x, y.clone(), &y * &y, x * y],
                _ => vec![x.clone(), &x * &x],
            });
        }

        add_terms(state, terms, sign);
    }
}

fn add_terms(state: &mut Value, terms: Vec<BigDecimal>, sign: i64) {
    let sums = items_mut(state);
    sums.resize_with(sums.len().max(terms.len()), Value::default);
    for (sum, term) in sums.iter_mut().zip(terms) {
        *sum = (values::to_decimal(sum).unwrap_or_default() + term * sign).into();
    }
}

impl Aggregator for ExactMoments {
    fn add(
        &self,
        state: &mut Value,
        input: &Value,
        _: &mut Context,
    ) -> Result<(), EvaluationError> {
        self.apply(state, input, 1);
        Ok(())
    }

    fn merge(&self, state: &mut Value, other: Value) {
        let term = |sum| values::to_decimal(sum).unwrap_or_default();
        add_terms(state, items(&other).iter().map(term).collect(), 1);
    }

    fn slides(&self) -> bool {
        true
    }

    fn can_undo(&self) -> bool {
        true
    }

    fn undo(&self, state: &mut Value, input: &Value) -> Result<(), EvaluationError> {
        self.apply(state, input, -1);
        Ok(())
    }

    fn result(&self, state: &Value) -> Value {
        let sum = |index| items(state).get(index).and_then(values::to_decimal);
        let [count, above, below, x, xx, y, yy, xy] =
            std::array::from_fn(|index| sum(index).unwrap_or_default());
        let rounded = |number: BigDecimal| values::to_double(&number.into()).unwrap_or(f64::NAN);

        let infinity = match (rounded(above) > 0.0, rounded(below) > 0.0) {
            (true, true) => f64::NAN,
            (true, false) => f64::INFINITY,
            (false, true) => f64::NEG_INFINITY,
            (false, false) => 0.0,
        };
        // The count times the sum of the products of two distances from their means.
        let spread = |a: &BigDecimal, b: &BigDecimal, products: &BigDecimal| {
            rounded(&count * products - a * b) + infinity * 0.0
        };

        let rows = rounded(count.clone());
        match self.0 {
            Statistic::Correlation => {
                let scale = (spread(&x, &x, &xx) * spread(&y, &y, &yy)).sqrt();
                Some(spread(&x, &y, &xy) / scale).filter(|correlation| !correlation.is_nan())
            }
            statistic => {
                let squares = spread(&x, &x, &xx) / rows;
                statistic.of(rows, rounded(x) + infinity, squares)
            }
        }
        .into()
    }
}
