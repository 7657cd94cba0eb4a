//! The five operators on numbers.
//!
//! In ksqlDB, as in Java, integers wrap around and NULL is an error, and so is a quotient of
//! decimals that is not exact. By the standard rules an overflow is an error, and the quotient is
//! rounded.

use bigdecimal::num_bigint::BigInt;
use bigdecimal::{BigDecimal, Zero};

use super::{Context, Frame, Node, Operation, Outcome, fail, round_decimal};
use crate::syntax::Arithmetic;
use crate::{Error, Result, Type, Value, values};

#[derive(Debug)]
pub(crate) struct Calculation {
    operator: Arithmetic,
    operands: [Node; 2],
    ty: Type,
    is_standard: bool,
}

pub(super) fn compile(operator: Arithmetic, operands: [Node; 2], is_standard: bool) -> Result<Node> {
    let [left, right] = &operands;
    let types = match (&left.ty, &right.ty) {
        (Some(left), Some(right)) => Some((left, right)),
        (Some(only), None) | (None, Some(only)) if is_standard => Some((only, only)),
        _ => None,
    };
    let ty = match types {
        Some((Type::String, Type::String)) if operator == Arithmetic::Add => {
            return Ok(Node::new(Operation::Concat(operands.into(), is_standard), Type::String));
        }
        Some((left, right)) if left.is_number() && right.is_number() => result_type(operator, left, right)?,
        _ => {
            let (left, right) = (left.type_text(), right.type_text());
            return Err(Error::invalid(format!(
                "There is no operator {left} {operator} {right}. Cast an operand."
            )));
        }
    };
    let calculation = Calculation { operator, operands, ty: ty.clone(), is_standard };
    Ok(Node::new(Operation::Arithmetic(Box::new(calculation)), ty))
}

fn result_type(operator: Arithmetic, left: &Type, right: &Type) -> Result<Type> {
    let wider = if left.number_rank() < right.number_rank() { right } else { left };
    let (Type::Decimal { .. }, Some((left_precision, left_scale)), Some((right_precision, right_scale))) =
        (wider, left.digits(), right.digits())
    else {
        return Ok(wider.clone());
    };
    let (left_whole, right_whole) = (left_precision - left_scale, right_precision - right_scale);
    let (whole, scale) = match operator {
        Arithmetic::Add | Arithmetic::Subtract => {
            (left_whole.max(right_whole) + 1, left_scale.max(right_scale))
        }
        Arithmetic::Multiply => (left_whole + right_whole + 1, left_scale + right_scale),
        Arithmetic::Divide => (left_whole + right_scale, (left_scale + right_precision + 1).max(6)),
        Arithmetic::Modulus => (left_whole.min(right_whole), left_scale.max(right_scale)),
    };
    Type::decimal(whole + scale, scale)
}

impl Calculation {
    pub(super) fn evaluate(&self, frame: &Frame<'_>, context: &mut Context) -> Outcome {
        let [left, right] = &self.operands;
        let (left, right) = (left.evaluate(frame, context)?, right.evaluate(frame, context)?);
        self.apply(&left, &right).unwrap_or_else(|| null(self.is_standard))
    }

    /// `None` if an operand is NULL.
    fn apply(&self, left: &Value, right: &Value) -> Option<Outcome> {
        Some(match self.ty {
            Type::Double => Ok(self.doubles(values::to_double(left)?, values::to_double(right)?).into()),
            Type::Decimal { scale, .. } => {
                self.decimals(values::to_decimal(left)?, &values::to_decimal(right)?, scale.into())
            }
            _ => self.integers(left.as_i64()?, right.as_i64()?),
        })
    }

    fn doubles(&self, left: f64, right: f64) -> f64 {
        match self.operator {
            Arithmetic::Add => left + right,
            Arithmetic::Subtract => left - right,
            Arithmetic::Multiply => left * right,
            Arithmetic::Divide => left / right,
            Arithmetic::Modulus => left % right,
        }
    }

    fn integers(&self, left: i64, right: i64) -> Outcome {
        let (number, has_wrapped) = match self.operator {
            Arithmetic::Add => left.overflowing_add(right),
            Arithmetic::Subtract => left.overflowing_sub(right),
            Arithmetic::Multiply => left.overflowing_mul(right),
            _ if right == 0 => return fail("division by zero"),
            Arithmetic::Divide => left.overflowing_div(right),
            Arithmetic::Modulus => (left.wrapping_rem(right), false),
        };
        match self.ty {
            Type::Integer if !self.is_standard || i32::try_from(number).is_ok() => {
                Ok(Value::Int32(number as i32))
            }
            Type::BigInt if !self.is_standard || !has_wrapped => Ok(Value::Int64(number)),
            _ => fail(format!("the result is too large for the type {}", self.ty)),
        }
    }

    fn decimals(&self, left: BigDecimal, right: &BigDecimal, scale: i64) -> Outcome {
        let number = match self.operator {
            Arithmetic::Add => left + right,
            Arithmetic::Subtract => left - right,
            Arithmetic::Multiply => left * right,
            _ if right.is_zero() => return fail("division by zero"),
            Arithmetic::Modulus => left % right,
            Arithmetic::Divide => {
                // One digit more than the scale decides the rounding.
                let (divisor, divisor_scale) = right.as_bigint_and_exponent();
                let dividend: BigInt =
                    left.with_scale(scale + 1 + divisor_scale).into_bigint_and_exponent().0;
                let quotient = round_decimal(&BigDecimal::new(dividend / divisor, scale + 1), scale);
                if !self.is_standard && &quotient * right != left {
                    return fail(format!("the quotient has more than {scale} digits behind the point"));
                }
                quotient
            }
        };
        Ok(number.with_scale(scale).into())
    }
}

pub(super) fn negate(value: &Value, is_standard: bool) -> Outcome {
    match value {
        Value::Int32(i32::MIN) | Value::Int64(i64::MIN) if is_standard => {
            fail("the result is too large for its type")
        }
        Value::Int32(number) => Ok(number.wrapping_neg().into()),
        Value::Int64(number) => Ok(number.wrapping_neg().into()),
        Value::Float64(number) => Ok((-number).into()),
        Value::Decimal(number) => Ok((-number).into()),
        _ => null(is_standard),
    }
}

fn null(is_standard: bool) -> Outcome {
    if is_standard { Ok(Value::Null) } else { fail("an operand is NULL") }
}
