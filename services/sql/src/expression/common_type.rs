//! One type for several values: the elements of an array, the list of `IN`, the results of `CASE`.

use bigdecimal::BigDecimal;

use super::{Node, Operation, cast};
use crate::error::state;
use crate::syntax::quoted_text;
use crate::{Error, Label, Result, Type, Value, values};

/// Returns the narrowest type for a decimal literal, with at least one digit before the point.
pub(super) fn decimal_type(number: &BigDecimal) -> Result<Type> {
    let scale = number.fractional_digit_count();
    Type::decimal((number.digits() as i64).max(scale + 1), scale)
}

/// Returns the type to which both types convert implicitly.
pub(crate) fn widen(left: &Type, right: &Type) -> Option<Type> {
    Some(match (left, right) {
        _ if left == right => left.clone(),
        _ if left.is_number() && right.is_number() => {
            let wider = if left.number_rank() < right.number_rank() {
                right
            } else {
                left
            };
            let (Type::Decimal { .. }, Some(left), Some(right)) =
                (wider, left.digits(), right.digits())
            else {
                return Some(wider.clone());
            };

            if left.0 == 0 || right.0 == 0 {
                return Some(Type::NUMERIC);
            }
            let scale = left.1.max(right.1);
            Type::decimal((left.0 - left.1).max(right.0 - right.1) + scale, scale).ok()?
        }
        (Type::String, other) | (other, Type::String)
            if other.is_time() || *other == Type::Bytes || other.label().is_some() =>
        {
            other.clone()
        }
        (Type::Date | Type::Timestamp, other) | (other, Type::Date | Type::Timestamp)
            if other.is(Label::Zoned) =>
        {
            other.clone()
        }
        _ if left.base().is_number() && right.base().is_number() => Type::BigInt,
        (Type::Array(left), Type::Array(right)) => Type::array(widen(left, right)?),
        (Type::Map(left_key, left), Type::Map(right_key, right)) => {
            Type::map(widen(left_key, right_key)?, widen(left, right)?)
        }
        (Type::Struct(left), Type::Struct(right)) => {
            merge_fields(left, right, |left, index| widen(left, &right[index].1))?
        }
        _ => return None,
    })
}

/// Returns the common type of two types by standard SQL's rules. That is the result of [`widen`],
/// except that `DATE` and `TIMESTAMP` combine to `TIMESTAMP`.
pub(crate) fn standard_type(left: &Type, right: &Type) -> Option<Type> {
    match (left, right) {
        (Type::Date, Type::Timestamp) | (Type::Timestamp, Type::Date) => Some(Type::Timestamp),
        _ => widen(left, right),
    }
}

/// Builds a struct type with the fields of `later`, followed by those found only in `earlier`. A
/// shared field gets the type `merge(type_in_earlier, index_in_later)`. Returns `None` if `merge`
/// does.
fn merge_fields(
    earlier: &[(String, Type)],
    later: &[(String, Type)],
    mut merge: impl FnMut(&Type, usize) -> Option<Type>,
) -> Option<Type> {
    let mut fields = later.to_vec();
    for (name, ty) in earlier {
        match later.iter().position(|(field, _)| field == name) {
            Some(index) => fields[index].1 = merge(ty, index)?,
            None => fields.push((name.clone(), ty.clone())),
        }
    }
    Some(Type::Struct(fields))
}

/// Casts expressions to a common SQL type, and returns them with that type. Literals adapt to the
/// type of the earlier expressions: in `1, '2'` the string becomes a number, and in `'1', 2` the
/// number becomes a string.
pub(super) fn unify(nodes: Vec<Node>) -> Result<(Vec<Node>, Option<Type>)> {
    let mut common: Option<Type> = None;
    for node in &nodes {
        common = match &common {
            None => node.ty.clone(),
            Some(ty) => Some(
                widen_for_node(ty, node)
                    .ok_or_else(|| no_common_type_error(ty, node))?
                    .check_limits()?,
            ),
        };
    }

    let Some(ty) = &common else {
        return Ok((nodes, None));
    };
    let convert = |node: Node| match node.as_text() {
        Some(text) if !ty.is(Label::Zoned) => literal(text, ty),
        _ => node.converted(ty),
    };
    Ok((
        nodes.into_iter().map(convert).collect::<Result<_>>()?,
        common,
    ))
}

/// Builds the error for the SQL expression `node`, whose type cannot be unified with `ty`.
fn no_common_type_error(ty: &Type, node: &Node) -> Error {
    match node.as_text() {
        Some(text) => Error::invalid(format!("{} is no {ty:#}.", quoted_text(text))),
        None => Error::invalid(format!(
            "{ty:#} and {} have no common type. Cast one of them.",
            node.type_text()
        )),
    }
}

/// Returns a SQL type that can hold both values of type `common` and the value of the expression
/// `node`, or `None` if there is no such type.
fn widen_for_node(common: &Type, node: &Node) -> Option<Type> {
    if node.as_constant().is_some_and(Value::is_null) {
        return Some(common.clone());
    }
    let Some(ty) = node.ty.as_ref() else {
        return Some(common.clone());
    };
    let all = |start: &Type, nodes: &[Node]| {
        nodes
            .iter()
            .try_fold(start.clone(), |ty, node| widen_for_node(&ty, node))
    };

    match (common, &node.operation, ty) {
        (Type::Array(element), Operation::Array(elements), _) => {
            all(element, elements).map(Type::array)
        }
        (Type::Map(key, value), Operation::Map(keys, values), _) => {
            Some(Type::map(all(key, keys)?, all(value, values)?))
        }
        (Type::Struct(earlier), Operation::Struct(values), Type::Struct(later)) => {
            merge_fields(earlier, later, |earlier, index| {
                widen_for_node(earlier, &values[index])
            })
        }
        (Type::String, Operation::Constant(_), _) if ty.is_number() || *ty == Type::Boolean => {
            Some(Type::String)
        }
        (Type::Boolean, Operation::Constant(_), Type::String) => {
            cast::parse(node.as_text()?, common).map(|_| Type::Boolean)
        }
        (_, Operation::Constant(_), Type::String) if common.is_number() => {
            widen(common, &number_type(node.as_text()?)?)
        }
        _ => widen(common, ty),
    }
}

/// Returns the narrowest of `INTEGER`, `BIGINT` and `DECIMAL` that holds the number in `text`, or
/// `None` if none does.
fn number_type(text: &str) -> Option<Type> {
    match cast::trim(text).parse::<i64>() {
        Ok(number) if i32::try_from(number).is_ok() => Some(Type::Integer),
        Ok(_) => Some(Type::BigInt),
        Err(_) => decimal_type(&values::parse_decimal(cast::trim(text))?).ok(),
    }
}

/// Parses a string literal as a constant of the given type.
fn literal(text: &str, ty: &Type) -> Result<Node> {
    match cast::parse(text, ty) {
        Some(value) => Ok(Node::new(Operation::Constant(value), ty.clone())),
        None => Err(
            Error::invalid(format!("{} is no {ty:#}.", quoted_text(text)))
                .with_state(state::INVALID_TEXT),
        ),
    }
}

/// Parses a string literal for comparison with a value of type `ty`.
pub(super) fn parse_literal(text: &str, ty: &Type) -> Result<Node> {
    let own = match ty {
        Type::Date => Some(Type::Timestamp),
        _ if ty.digits().is_some() => number_type(text),
        _ => None,
    };
    literal(text, own.as_ref().unwrap_or(ty))
}

/// Widens the branches of a construct such as `CASE` to one common type. `of` names the construct
/// in errors. Unlike [`unify`], it never reinterprets a literal, such as a string as a number.
pub(super) fn unify_results(nodes: Vec<Node>, of: &str) -> Result<(Vec<Node>, Option<Type>)> {
    let mut common: Option<Type> = None;
    for ty in nodes.iter().filter_map(|node| node.ty.as_ref()) {
        let so_far = common.as_ref().unwrap_or(ty);
        let widened = standard_type(so_far, ty).ok_or_else(|| {
            Error::invalid(format!(
                "The results of {of} have the types {so_far:#} and {ty:#}. Cast one of them."
            ))
        });
        common = Some(widened?);
    }

    let Some(ty) = &common else {
        return Ok((nodes, None));
    };
    Ok((
        nodes
            .into_iter()
            .map(|node| node.converted(ty))
            .collect::<Result<_>>()?,
        common,
    ))
}
