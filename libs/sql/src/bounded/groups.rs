//! `GROUP BY`, and aggregates of all rows.

use indexmap::{IndexMap, IndexSet};

use super::{Run, unsigned_zero};
use crate::functions::Aggregate;
use crate::select::Grouping;
use crate::{Error, Result, Value};

const HOLDER: &str = "its groups";

#[derive(Debug)]
pub(super) struct Groups {
    grouping: Grouping,
    /// The states of the aggregates by key, in the order of each group's first row.
    states: IndexMap<Vec<Value>, Vec<Value>>,
    /// The inputs that aggregates with DISTINCT have had, with the positions of group and
    /// aggregate.
    seen: IndexSet<(usize, usize, Value)>,
    key: Vec<Value>,
    released: usize,
}

impl Groups {
    pub(super) fn new(grouping: Grouping) -> Groups {
        // Without GROUP BY there is one group, even of no rows.
        let only = grouping.keys.is_empty().then(|| (Vec::new(), initial(&grouping)));
        Groups {
            grouping,
            states: only.into_iter().collect(),
            seen: IndexSet::new(),
            key: Vec::new(),
            released: 0,
        }
    }

    pub(super) fn push(&mut self, row: &[Value], run: &mut Run) -> Result<()> {
        run.key(&self.grouping.keys, row, &mut self.key);
        let group = match self.states.get_index_of(&self.key) {
            Some(group) => group,
            None => {
                let states = initial(&self.grouping);
                run.memory.hold(&self.key, HOLDER).and_then(|()| run.memory.hold(&states, HOLDER))?;
                self.states.insert_full(self.key.clone(), states).0
            }
        };
        for (position, (aggregate, state)) in
            self.grouping.aggregates.iter().zip(&mut self.states[group]).enumerate()
        {
            let input = aggregate.input(row, &mut run.context);
            if aggregate.is_distinct {
                if !self.seen.insert((group, position, unsigned_zero((*input).clone()))) {
                    continue;
                }
                run.memory.hold(std::slice::from_ref(&input), "the distinct values of an aggregate")?;
            }
            // A sum without one of its terms would be wrong, and not merely NULL.
            let added = aggregate.add_input(state, &input, &mut run.context);
            added.map_err(|failure| Error::invalid(format!("{}: {}.", aggregate.name(), failure.0)))?;
        }
        run.memory.grow(std::mem::take(&mut run.context.retained_bytes), HOLDER)
    }

    /// The key and the results of the next group.
    pub(super) fn release(&mut self, run: &mut Run) -> Option<Vec<Value>> {
        let (key, states) = self.states.get_index_mut(self.released)?;
        self.released += 1;
        let states = std::mem::take(states);
        run.memory.release(&states);
        let results =
            self.grouping.aggregates.iter().zip(&states).map(|(aggregate, state)| aggregate.result(state));
        Some(key.iter().cloned().chain(results).collect())
    }
}

fn initial(grouping: &Grouping) -> Vec<Value> {
    grouping.aggregates.iter().map(Aggregate::initial).collect()
}
