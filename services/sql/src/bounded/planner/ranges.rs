//! Finds the conditions of a join that bound the held rows from both sides.

use super::from::Relations;
use super::joins::{key_type, relations_of_operand};
use crate::Type;
use crate::bounded::operator::ranges::Bounds;
use crate::expression::Expression;
use crate::syntax::{Comparison, Expr, ExprKind};

/// Returns the ranges of a held and of a probing row that overlap wherever `conditions` hold.
/// `held` is the index of the held relation.
pub(super) fn overlapping_bounds<'a>(
    conditions: impl Iterator<Item = &'a Expr>,
    from: &Relations,
    held: usize,
) -> Option<(Bounds, Bounds)> {
    let pairs: Vec<_> = conditions.flat_map(ordered_pairs).collect();
    let bounds = |held_at: usize| {
        let sides = pairs.iter().filter_map(move |pair| {
            let operands = [pair[held_at], pair[1 - held_at]];
            Some((operands, compile_sides(from, held, operands)?))
        });
        Vec::from_iter(sides)
    };
    let [uppers, lowers] = [0, 1].map(bounds);

    // Two bounds of one value are a range. Any other two narrow the rows much less.
    let all = uppers
        .iter()
        .flat_map(|upper| lowers.iter().map(move |lower| (upper, lower)));
    let (upper, lower) =
        all.min_by_key(|((upper, _), (lower, _))| upper[0] != lower[0] && upper[1] != lower[1])?;
    let [held_start, probing_end] = upper.1.clone();
    let [held_end, probing_start] = lower.1.clone();
    Some((
        Bounds {
            start: held_start,
            end: held_end,
        },
        Bounds {
            start: probing_start,
            end: probing_end,
        },
    ))
}

/// Returns the operands of which `condition` says that the first is at most the second.
fn ordered_pairs(condition: &Expr) -> Vec<[&Expr; 2]> {
    use Comparison::{Greater, GreaterOrEqual, Less, LessOrEqual};
    match (&condition.kind, &condition.operands()[..]) {
        (ExprKind::Between { .. }, &[value, low, high]) => vec![[low, value], [value, high]],
        (ExprKind::Compare { operator, .. }, &[left, right]) => match operator {
            Less | LessOrEqual => vec![[left, right]],
            Greater | GreaterOrEqual => vec![[right, left]],
            _ => Vec::new(),
        },
        _ => Vec::new(),
    }
}

/// Compiles two operands to one type, if the first reads only the held relation and the second only
/// others. That type's order has to be the one by which they are compared.
fn compile_sides(
    from: &Relations,
    relation: usize,
    [held, probing]: [&Expr; 2],
) -> Option<[Expression; 2]> {
    let others = relations_of_operand(from, probing);
    let reads_only_others = others != 0 && others & 1 << relation == 0;
    if relations_of_operand(from, held) != 1 << relation || !reads_only_others {
        return None;
    }

    let own = &from.relations[relation].scope;
    let joined = &from.space.scope;
    let sides = [own.compile(held).ok()?, joined.compile(probing).ok()?];
    // A time without a zone is compared with an instant in the session's zone.
    let are_alike = sides[0].ty() == sides[1].ty() && sides[0].times() == sides[1].times();
    let ty = key_type(sides).filter(|ty| match ty.base() {
        Type::String => are_alike && *ty == Type::String,
        Type::Date => are_alike,
        base => base.is_number() || base.is_time(),
    })?;
    Some([
        own.compile_as(held, &ty).ok()?,
        joined.compile_as(probing, &ty).ok()?,
    ])
}
