//! [`PartialGroups`]: what a worker hands to a `GROUP BY` in place of rows.

use super::key::Key;
use super::key_set::KeySet;
use super::operator::groups::{Call, Rule};
use crate::Value;
use crate::expression::Context;

/// The groups of some consecutive records.
#[derive(Debug, Default)]
pub(super) struct PartialGroups {
    /// In the order of each group's first row.
    pub keys: KeySet,
    /// For each row, the position of its key.
    pub rows: Vec<usize>,
    /// For each aggregate of the rule, what it has got.
    pub(crate) partials: Vec<Partial>,
    /// The key of the current row, unless that is one of its columns.
    key: Key,
}

/// One aggregate's share of the partial groups.
#[derive(Debug)]
pub(super) enum Partial {
    /// The state of each group.
    States(Vec<Value>),
    /// The input of each row for which the `FILTER` holds. The plan adds them in their order, so
    /// the digits of a sum of doubles do not depend on the number of threads.
    Inputs(Vec<Option<Value>>),
}

impl PartialGroups {
    /// Adds a row to its group. If an expression fails, returns `None` and adds at most the group.
    #[inline]
    pub(super) fn add(&mut self, rule: &Rule, row: &[Value], context: &mut Context) -> Option<()> {
        let group = self.group_of(rule, row, context)?;
        for (call, partial) in rule.calls.iter().zip(&mut self.partials) {
            let Partial::Inputs(inputs) = partial else {
                continue;
            };
            let passes = call
                .filter
                .iter()
                .all(|condition| condition.holds(row, context));
            // An earlier row may have failed after its input was stored.
            inputs.truncate(self.rows.len());
            inputs.push(passes.then(|| call.aggregate.input(row, context).into_owned()));
        }

        if context.take_failure() {
            return None;
        }

        self.rows.push(group);
        for (Call { aggregate, .. }, partial) in rule.calls.iter().zip(&mut self.partials) {
            if let Partial::States(states) = partial {
                _ = aggregate.add_input(
                    &mut states[group],
                    &aggregate.input(row, context),
                    context,
                );
            }
        }
        Some(())
    }

    /// Returns the position of a row's group, which it adds if it is new.
    #[inline]
    fn group_of(&mut self, rule: &Rule, row: &[Value], context: &mut Context) -> Option<usize> {
        let key = if let [only] = &rule.keys[..]
            && let Some(column) = only.as_column()
        {
            row.get(column..=column)?
        } else {
            self.key.set(&rule.keys, row, context);
            if context.take_failure() {
                return None;
            }
            &self.key.0
        };
        let (group, is_new) = self.keys.insert(key);
        if !is_new {
            return Some(group);
        }

        if self.partials.is_empty() {
            self.partials.extend(rule.calls.iter().map(Partial::new));
        }
        for (call, partial) in rule.calls.iter().zip(&mut self.partials) {
            if let Partial::States(states) = partial {
                states.push(call.aggregate.initial());
            }
        }
        Some(group)
    }
}

impl Partial {
    /// A state cannot take an input back, so only a call that never fails keeps states.
    fn new(call: &Call) -> Self {
        if call.filter.is_empty() && call.aggregate.splits() {
            Self::States(Vec::new())
        } else {
            Self::Inputs(Vec::new())
        }
    }
}
