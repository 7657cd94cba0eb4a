//! The five operators on numbers.
//!
//! NULL gives NULL, a quotient of decimals is rounded, and an overflow is an error.

use bigdecimal::num_bigint::BigInt;
use bigdecimal::{BigDecimal, Zero};

use super::{
    Context, EvaluationError, Frame, Node, Operation, Rules, ValueResult, out_of_range,
    round_decimal,
};
use crate::error::state;
use crate::syntax::Arithmetic;
use crate::{Error, MAX_PRECISION, Result, Type, Value, values};

/// A typed arithmetic operation on two operands.
#[derive(Debug)]
pub(crate) struct Calculation {
    operator: Arithmetic,
    operands: [Node; 2],
    ty: Type,
}

/// Type-checks an arithmetic operation and builds its node. Outside PostgreSQL's dialect, `+`
/// concatenates two strings.
pub(super) fn compile(operator: Arithmetic, operands: [Node; 2], rules: Rules) -> Result<Node> {
    let [left, right] = &operands;
    let types = match (&left.ty, &right.ty) {
        (Some(left), Some(right)) => Some((left, right)),
        (Some(only), None) | (None, Some(only)) => Some((only, only)),
        _ => None,
    };
    types.inspect(|(left, _)| operands.iter().for_each(|operand| operand.expect(left)));

    let ty = match types {
        Some((Type::String, Type::String)) if operator == Arithmetic::Add && !rules.is_postgres => {
            return Ok(Node::new(Operation::Concat(operands.into()), Type::String));
        }
        Some((left, right)) if left.is_number() && right.is_number() => {
            result_type(operator, left, right, rules.is_postgres)?
        }
        _ => {
            let left = left.type_text();
            let right = right.type_text();
            return Err(Error::invalid(format!(
                "There is no operator {left} {operator} {right}. Cast an operand."
            ))
            .with_state(state::UNDEFINED_FUNCTION));
        }
    };

    let calculation = Calculation {
        operator,
        operands,
        ty: ty.clone(),
    };
    Ok(Node::new(Operation::Arithmetic(Box::new(calculation)), ty))
}

/// Returns the type of an arithmetic operation's result, which is the wider of the operand types. A
/// decimal's precision and scale depend on the operator. With `is_postgres`, a decimal result is an
/// unconstrained `NUMERIC`.
fn result_type(operator: Arithmetic, left: &Type, right: &Type, is_postgres: bool) -> Result<Type> {
    let wider = if left.number_rank() < right.number_rank() {
        right
    } else {
        left
    };
    let (
        Type::Decimal { .. },
        Some((left_precision, left_scale)),
        Some((right_precision, right_scale)),
    ) = (wider, left.digits(), right.digits())
    else {
        return Ok(wider.clone());
    };

    if is_postgres || [left, right].contains(&&Type::NUMERIC) {
        return Ok(Type::NUMERIC);
    }

    let left_whole = left_precision - left_scale;
    let right_whole = right_precision - right_scale;
    let (whole, scale) = match operator {
        Arithmetic::Add | Arithmetic::Subtract => {
            (left_whole.max(right_whole) + 1, left_scale.max(right_scale))
        }
        Arithmetic::Multiply => (left_whole + right_whole + 1, left_scale + right_scale),
        Arithmetic::Divide => (
            left_whole + right_scale,
            (left_scale + right_precision + 1).max(6),
        ),
        Arithmetic::Modulus => (left_whole.min(right_whole), left_scale.max(right_scale)),
    };
    Type::decimal(whole + scale, scale)
}

impl Calculation {
    /// Evaluates both operands for the current row, and applies the arithmetic operator to them.
    pub(super) fn evaluate(&self, frame: &Frame<'_>, context: &mut Context) -> ValueResult {
        let [left, right] = &self.operands;
        let left = left.evaluate(frame, context)?;
        let right = right.evaluate(frame, context)?;
        let result = self.apply(&left, &right).unwrap_or(Ok(Value::Null))?;

        match result {
            Value::Float64(number) if !number.is_finite() && context.is_postgres => {
                match [left, right]
                    .map(|operand| values::to_double(&operand).filter(|number| number.is_finite()))
                {
                    [Some(_), Some(0.0)] => division_by_zero(),
                    [Some(_), Some(_)] => Err(out_of_range()),
                    _ => Ok(result),
                }
            }
            _ => Ok(result),
        }
    }

    /// Applies the operator. Returns `None` if an operand is NULL.
    fn apply(&self, left: &Value, right: &Value) -> Option<ValueResult> {
        Some(match self.ty {
            Type::Double => Ok(self
                .doubles(values::to_double(left)?, values::to_double(right)?)
                .into()),
            Type::Decimal { scale, .. } => self.decimals(
                values::to_decimal(left)?,
                &values::to_decimal(right)?,
                scale.into(),
            ),
            _ => self.integers(left.as_i64()?, right.as_i64()?),
        })
    }

    /// Applies the operator to two doubles.
    fn doubles(&self, left: f64, right: f64) -> f64 {
        match self.operator {
            Arithmetic::Add => left + right,
            Arithmetic::Subtract => left - right,
            Arithmetic::Multiply => left * right,
            Arithmetic::Divide => left / right,
            Arithmetic::Modulus => left % right,
        }
    }

    /// Applies the operator to two integers. An overflow is an error.
    fn integers(&self, left: i64, right: i64) -> ValueResult {
        let (number, has_wrapped) = match self.operator {
            Arithmetic::Add => left.overflowing_add(right),
            Arithmetic::Subtract => left.overflowing_sub(right),
            Arithmetic::Multiply => left.overflowing_mul(right),
            _ if right == 0 => return division_by_zero(),
            Arithmetic::Divide => left.overflowing_div(right),
            Arithmetic::Modulus => (left.wrapping_rem(right), false),
        };

        match self.ty {
            Type::Integer if i32::try_from(number).is_ok() => Ok(Value::Int32(number as i32)),
            Type::BigInt if !has_wrapped => Ok(Value::Int64(number)),
            _ => Err(EvaluationError(
                format!("the result is too large for the type {}", self.ty),
                state::OUT_OF_RANGE,
            )),
        }
    }

    /// Applies the operator to two decimals. The result has the given scale, unless its type is the
    /// unconstrained `NUMERIC`.
    fn decimals(&self, left: BigDecimal, right: &BigDecimal, scale: i64) -> ValueResult {
        let scale = match self.operator {
            _ if self.ty != Type::NUMERIC => scale,
            Arithmetic::Divide if !right.is_zero() => {
                return check_precision(quotient(&left, right));
            }
            Arithmetic::Multiply => left.fractional_digit_count() + right.fractional_digit_count(),
            _ => left
                .fractional_digit_count()
                .max(right.fractional_digit_count()),
        };
        let number = match self.operator {
            Arithmetic::Add => left + right,
            Arithmetic::Subtract => left - right,
            Arithmetic::Multiply => left * right,
            _ if right.is_zero() => return division_by_zero(),
            Arithmetic::Modulus => left % right,
            Arithmetic::Divide => divide(&left, right, scale),
        };

        if self.ty == Type::NUMERIC {
            check_precision(number.with_scale(scale))
        } else {
            Ok(number.with_scale(scale).into())
        }
    }
}

/// Divides `left` by `right`, and rounds the result to `scale` decimal places.
fn divide(left: &BigDecimal, right: &BigDecimal, scale: i64) -> BigDecimal {
    // One digit more than the scale decides the rounding.
    let (divisor, divisor_scale) = right.as_bigint_and_exponent();
    let dividend: BigInt = left
        .with_scale(scale + 1 + divisor_scale)
        .into_bigint_and_exponent()
        .0;
    round_decimal(&BigDecimal::new(dividend / divisor, scale + 1), scale)
}

/// Divides two decimals, choosing the result's scale as PostgreSQL does. The result has at least 16
/// significant digits; the scale is derived in base 10,000, as in PostgreSQL's `numeric`.
pub(crate) fn quotient(left: &BigDecimal, right: &BigDecimal) -> BigDecimal {
    let [(left_weight, left_group), (right_weight, right_group)] = [left, right].map(|number| {
        let weight = if number.is_zero() {
            0
        } else {
            (number.digits() as i64 - number.fractional_digit_count() - 1).div_euclid(4)
        };
        (
            weight,
            number
                .abs()
                .with_scale(-4 * weight)
                .into_bigint_and_exponent()
                .0,
        )
    });
    let scale = 16 - 4 * (left_weight - right_weight - i64::from(left_group <= right_group));
    divide(
        left,
        right,
        scale
            .max(left.fractional_digit_count())
            .max(right.fractional_digit_count())
            .max(0),
    )
}

/// Returns the decimal as a value, or fails if it has more than `MAX_PRECISION` digits.
fn check_precision(number: BigDecimal) -> ValueResult {
    let digits = number
        .digits()
        .max(number.fractional_digit_count().unsigned_abs());
    if digits > MAX_PRECISION.into() {
        Err(out_of_range())
    } else {
        Ok(number.into())
    }
}

/// Returns the failure for a division by zero.
fn division_by_zero() -> ValueResult {
    Err(EvaluationError(
        "division by zero".into(),
        state::DIVISION_BY_ZERO,
    ))
}

/// Negates a SQL number, and fails on integer overflow.
pub(super) fn negate(value: &Value) -> ValueResult {
    match value {
        Value::Int32(i32::MIN) | Value::Int64(i64::MIN) => Err(out_of_range()),
        Value::Int32(number) => Ok((-number).into()),
        Value::Int64(number) => Ok((-number).into()),
        Value::Float64(number) => Ok((-number).into()),
        Value::Decimal(number) => Ok((-number).into()),
        _ => Ok(Value::Null),
    }
}
