//! The joins of a view.

use super::Lowering;
use crate::bounded::operator::join::{BuildSide, Rule};
use crate::expression::{Expression, SubqueryCall};
use crate::view::{Equality, Formula, KeyPart, Relation, Shape, Side};
use crate::{Error, Result};

impl Lowering<'_> {
    pub(in crate::bounded) fn join(&mut self, mut left: Relation, rule: &Rule) -> Result<Relation> {
        let is_inner = !rule.keeps_probing && !rule.keeps_held;
        let (on, after): (Vec<_>, Vec<_>) = (rule.conditions.iter().cloned())
            .partition(|condition| !is_inner || condition.subqueries().is_empty());
        left.columns
            .resize(left.columns.len().max(rule.columns.end), None);

        let mut rows = match &rule.side {
            BuildSide::Held {
                table,
                keys,
                columns,
                ..
            } => {
                if rule.keeps_held && self.domain.is_some() {
                    return Err(Error::not_built(
                        "In a view, a RIGHT or FULL join inside a correlated subquery",
                    ));
                }

                let left_key = self.evaluate(&mut left, keys)?;
                let (mut right, stage) = self.stage(table)?;
                let right_key = self.evaluate(&mut right, &stage.keys)?;
                let mut placed = vec![None; left.columns.len()];
                for (column, kept) in columns.iter().zip(&stage.kept) {
                    placed[*column] = right.column(*kept);
                }
                right.columns = placed;

                self.answer_on_sides([&mut left, &mut right], &on, rule)?;
                let conditions = self.pair_conditions(&left.beside(&right), &on);
                let side = |rows, key, is_kept| Side {
                    rows,
                    key: KeyPart::all(key, Equality::Standard).collect(),
                    is_kept,
                };
                let sides = [
                    side(left, left_key, rule.keeps_probing),
                    side(right, right_key, rule.keeps_held),
                ];
                self.graph.join(sides, conditions)
            }
            BuildSide::Elements { array, are_rows } => {
                if on
                    .iter()
                    .any(|condition| !condition.subqueries().is_empty())
                {
                    return Err(misplaced_subquery());
                }

                let array = self.evaluate(&mut left, std::slice::from_ref(array))?[0];
                let elements = self.graph.variables(rule.columns.len());
                let placed = elements.iter().copied().map(Some);
                left.columns.splice(rule.columns.clone(), placed);
                let conditions = self.pair_conditions(&left, &on);
                let shape = Shape::Numbered {
                    array,
                    are_rows: *are_rows,
                };
                if is_inner {
                    self.graph.explode(&mut left, shape, elements, None);
                    self.graph.filter(&mut left, conditions);
                } else {
                    self.graph
                        .explode(&mut left, shape, elements, Some(conditions));
                }
                left
            }
        };

        // A row without a partner has NULL where it would have the answers of the other side.
        rows.answers.clear();
        self.filter(rows, &after)
    }

    /// Gives each subquery in the conditions of an outer join to the side whose columns it reads.
    fn answer_on_sides(
        &mut self,
        [left, right]: [&mut Relation; 2],
        conditions: &[Expression],
        rule: &Rule,
    ) -> Result<()> {
        for call in conditions.iter().flat_map(Expression::subqueries) {
            let columns = columns_of(call);
            let is_right = |column| rule.columns.contains(column);
            if !columns.iter().any(is_right) {
                self.answer(left, call, false)?;
            } else if columns.iter().all(is_right) && self.domain.is_none() {
                self.answer(right, call, false)?;
            } else {
                return Err(misplaced_subquery());
            }
        }
        Ok(())
    }

    fn pair_conditions(&self, pairs: &Relation, conditions: &[Expression]) -> Vec<Formula> {
        let bound = |condition| self.formula(pairs, condition);
        conditions.iter().map(bound).collect()
    }
}

/// Returns the columns that the arguments of a subquery read, at any depth.
fn columns_of(call: &SubqueryCall) -> Vec<usize> {
    let of_argument = |argument: &Expression| {
        let nested = argument.subqueries().iter().flat_map(columns_of);
        Vec::from_iter(argument.columns().iter().copied().chain(nested))
    };
    call.arguments.iter().flat_map(of_argument).collect()
}

fn misplaced_subquery() -> Error {
    Error::not_built("In a view, a subquery that reads both sides of an outer join in its ON")
}
