//! [`Relation`]: the rows at one place of a view's graph, while that is built.

use std::collections::{BTreeMap, BTreeSet};

use super::KeyPart;
use crate::bounded::SortKey;

/// More unique keys of one relation are not remembered.
const KEYS_MAX: usize = 32;

/// The number of a value in a graph, wherever a row holds it.
pub(crate) type Variable = usize;

/// The rows that a node gives, and what is known of them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Relation {
    pub node: usize,
    /// The variable of each column of the bounded plan's row, unless that is NULL.
    pub columns: Vec<Option<Variable>>,
    /// The variables with the answers of subqueries, by their slots.
    pub answers: BTreeMap<usize, Variable>,
    /// Sets of variables in which no two rows agree.
    pub keys: Vec<BTreeSet<Variable>>,
    /// The order that a limit cuts off, by variables.
    pub order: Vec<SortKey>,
    /// Whether no row is ever taken back.
    pub is_append_only: bool,
}

impl Relation {
    pub(crate) fn column(&self, position: usize) -> Option<Variable> {
        self.columns.get(position).copied().flatten()
    }

    /// Tells whether no two rows have the same `key`.
    pub(crate) fn is_unique(&self, key: &[KeyPart]) -> bool {
        let has = |variable: &Variable| key.iter().any(|part| part.column == *variable);
        self.keys.iter().any(|unique| unique.iter().all(has))
    }

    /// Notes that `other` tells rows apart wherever `variable` does.
    pub(crate) fn equate(&mut self, variable: Variable, other: Variable) {
        for mut key in self.keys.clone() {
            if key.remove(&variable) {
                key.insert(other);
                self.add_key(key);
            }
        }
    }

    pub(super) fn add_key(&mut self, key: BTreeSet<Variable>) {
        if self.keys.len() < KEYS_MAX && !self.keys.iter().any(|known| known.is_subset(&key)) {
            self.keys.push(key);
        }
    }

    /// Returns the columns and answers of a row of `self` that is joined with one of `other`.
    pub(crate) fn beside(&self, other: &Self) -> Self {
        let width = self.columns.len().max(other.columns.len());
        let columns = (0..width).map(|at| self.column(at).or(other.column(at)));
        let mut answers = self.answers.clone();
        answers.extend(&other.answers);
        Self {
            columns: columns.collect(),
            answers,
            ..Self::default()
        }
    }
}
