//! [`Condition`]: the `ON` of a join, as the key by which rows meet and the rest.

use super::relations::Relations;
use super::type_of;
use crate::format::check_key_type;
use crate::syntax::{Comparison, Expr, ExprKind, SourceKind, quoted};
use crate::{Error, Result};

/// A join's `ON` condition, split into the key expressions of both sides and the remaining
/// conditions.
pub(super) struct Condition {
    /// The parts of the key in the earlier relations, and in the one that is joined.
    pub keys: [Vec<Expr>; 2],
    pub rest: Vec<Expr>,
}

impl Condition {
    /// Splits a join's `ON` condition into equi-join keys and residual filters. `index` is the
    /// joined relation's position in `relations`. If that is a table and `on` equates its whole
    /// primary key, only those columns become join keys.
    pub(super) fn new(relations: &Relations, index: usize, on: &Expr) -> Result<Self> {
        let qualified = relations.qualify(on)?;
        let mut parts = Vec::new();
        for part in qualified.conjuncts() {
            if parts.iter().any(|(known, _)| *known == part) {
                return Err(
                    Error::invalid(format!("The condition has {part} twice.")).at(part.span)
                );
            }
            parts.push((part, split_equality(relations, index, part)));
        }

        if !parts.iter().any(|(_, sides)| sides.is_ok()) {
            parts.remove(0).1?;
        }

        let equalities = || {
            parts
                .iter()
                .filter_map(|(part, sides)| Some((*part, sides.as_ref().ok()?)))
        };
        let primary = relations
            .keys_of(index)
            .into_iter()
            .map(|key| equalities().find(|equality| equality.1[1] == key));
        let is_table = relations.all[index].1.kind == SourceKind::Table;
        let chosen = match primary.collect::<Option<Vec<_>>>() {
            Some(primary) if is_table => primary,
            _ => equalities().collect(),
        };
        let rest = parts
            .iter()
            .filter(|(part, _)| !chosen.iter().any(|equality| equality.0 == *part));
        Ok(Self {
            keys: [0, 1].map(|side| {
                chosen
                    .iter()
                    .map(|equality| equality.1[side].clone())
                    .collect()
            }),
            rest: rest.map(|(part, _)| (*part).clone()).collect(),
        })
    }
}

/// Splits a join condition `a = b` into its two sides, and checks that their types match. `index`
/// is the position in `FROM` of the relation being joined. Its side is returned second, after the
/// side that reads an earlier relation.
fn split_equality(relations: &Relations, index: usize, on: &Expr) -> Result<[Expr; 2]> {
    let ExprKind::Compare {
        operator: Comparison::Equal,
        left,
        right,
    } = on.kind.clone()
    else {
        let message = "A query that keeps running joins on an equality, or on several with AND.";
        return Err(Error::invalid(message).at(on.span));
    };

    let owner = |side: &Expr| {
        let mut owners = relations.columns(side).map(|(owner, _)| owner);
        let only = owners
            .next()
            .filter(|first| owners.all(|owner| owner == *first));
        only.ok_or_else(|| {
            Error::invalid("Each side of a join's condition uses exactly one source.").at(side.span)
        })
    };
    let sides = match (owner(&left)?, owner(&right)?) {
        (earlier, own) if own == index && earlier < index => [*left, *right],
        (own, earlier) if own == index && earlier < index => [*right, *left],
        _ => {
            let name = quoted(&relations.all[index].0);
            return Err(Error::invalid(format!(
                "This condition has to compare {name} with a source before it."
            ))
            .at(on.span));
        }
    };

    let left = type_of(&relations.scope, &sides[0])?;
    let right = type_of(&relations.scope, &sides[1])?;
    if left != right {
        let message = format!(
            "The sides of a join need one type, but {} is {left} and {} is {right}.",
            sides[0], sides[1]
        );
        return Err(Error::invalid(message).at(on.span));
    }
    check_key_type(&left).map(|()| sides)
}
