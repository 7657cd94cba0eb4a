//! The steps that treat each row by itself.

use std::collections::BTreeSet;

use ottla_streams::Result;

use super::{Layouts, conditions_text};
use crate::Value;
use crate::plan::comma_separated;
use crate::view::circuit::Layout;
use crate::view::router::Outlet;
use crate::view::{Formula, Variable};

/// Drops the rows that fail a condition, and gives the others further columns.
#[derive(Debug)]
pub(in crate::view) struct Map {
    pub conditions: Vec<Formula>,
    pub defined: Vec<(Variable, Formula)>,
}

/// Repeats each row for the elements of its arrays, which become further columns.
#[derive(Debug)]
pub(in crate::view) struct Explode {
    pub shape: Shape,
    pub elements: Vec<Variable>,
    /// Those of an outer join, which keeps a row once if no element satisfies them.
    pub conditions: Option<Vec<Formula>>,
}

/// The way in which arrays become columns.
#[derive(Debug)]
pub(crate) enum Shape {
    /// One column for each array, as in a select list.
    Zipped(Vec<usize>),
    /// An element, or its fields if they `are_rows`, and then its ordinal, as in `FROM`.
    Numbered { array: usize, are_rows: bool },
}

/// Passes on the rows of all its inputs, under other variables.
#[derive(Debug)]
pub(in crate::view) struct Union {
    /// For each input, its variable for each of `outputs`.
    pub inputs: Vec<Vec<Variable>>,
    pub outputs: Vec<Variable>,
}

impl Map {
    pub(super) fn arrange(&mut self, live: &BTreeSet<Variable>) -> Layouts {
        self.defined.retain(|(variable, _)| live.contains(variable));
        let defined = Vec::from_iter(self.defined.iter().map(|(variable, _)| *variable));
        let mut input = Layout::default();
        input.keep(live.iter().copied().filter(|it| !defined.contains(it)));
        input.place_reads(&mut self.conditions);
        for (variable, formula) in &mut self.defined {
            input.place_reads([formula]);
            *variable = 0;
        }

        let output = input.with(defined);
        (vec![input], output)
    }

    pub(in crate::view) fn pass(
        &self,
        outlet: &mut Outlet<'_>,
        mut row: Vec<Value>,
        weight: i64,
    ) -> Result {
        let evaluator = &mut outlet.router.evaluator;
        if !evaluator.all_hold(&self.conditions, &mut row) {
            return evaluator.report(weight);
        }
        for (_, formula) in &self.defined {
            let value = evaluator.evaluate(formula, &mut row);
            row.push(value);
        }
        outlet.emit(&mut row, weight)
    }

    pub(super) fn describe(&self) -> String {
        if self.conditions.is_empty() {
            let formulas = self.defined.iter().map(|(_, formula)| formula);
            format!("PROJECT {}", comma_separated(formulas))
        } else {
            conditions_text("FILTER ", &self.conditions)
        }
    }
}

impl Explode {
    pub(super) fn arrange(&mut self, live: &BTreeSet<Variable>) -> Layouts {
        let conditions = self.conditions.iter().flatten();
        let reads = conditions.flat_map(|condition| &condition.reads);
        let needed = live.iter().chain(reads).copied();
        let mut input = Layout::default();
        input.keep(needed.filter(|variable| !self.elements.contains(variable)));
        match &mut self.shape {
            Shape::Zipped(arrays) => arrays.iter_mut().for_each(|array| input.place(array)),
            Shape::Numbered { array, .. } => input.place(array),
        }

        let mut output = input.with(self.elements.clone());
        output.place_reads(self.conditions.iter_mut().flatten());
        self.elements.fill(0);
        (vec![input], output)
    }

    pub(in crate::view) fn pass(
        &self,
        outlet: &mut Outlet<'_>,
        row: &mut [Value],
        weight: i64,
    ) -> Result {
        // An array is not copied into each of its rows, unless a later step reads it.
        let step = &outlet.circuit.steps[outlet.step];
        let conditions = self.conditions.as_deref().unwrap_or_default();
        let is_read = |at: usize| {
            let mut passed = step.edges.iter().flat_map(|edge| &edge.columns);
            passed.any(|(column, _)| *column == at)
                || conditions
                    .iter()
                    .any(|condition| condition.reads.contains(&at))
        };
        let arrays = match &self.shape {
            Shape::Zipped(arrays) => arrays,
            Shape::Numbered { array, .. } => std::slice::from_ref(array),
        };
        let elements_of = |at: &usize| match &row[*at] {
            Value::Array(elements) => elements.clone().into_iter(),
            _ => Vec::new().into_iter(),
        };
        let mut elements: Vec<_> = arrays.iter().map(elements_of).collect();
        for at in arrays.iter().filter(|at| !is_read(**at)) {
            row[*at] = Value::Null;
        }

        let width = row.len() + self.elements.len();
        let count = elements.iter().map(ExactSizeIterator::len).max();
        let mut is_matched = false;
        for ordinal in 1..=count.unwrap_or(0) {
            let mut longer = row.to_vec();
            for element in elements
                .iter_mut()
                .map(|left| left.next().unwrap_or_default())
            {
                match (element, &self.shape) {
                    (Value::Struct(fields), Shape::Numbered { are_rows: true, .. }) => {
                        longer.extend(fields);
                    }
                    (element, _) => longer.push(element),
                }
            }
            longer.push(Value::Int64(ordinal as i64));
            longer.resize_with(width, Value::default);
            if outlet.router.evaluator.all_hold(conditions, &mut longer) {
                is_matched = true;
                outlet.emit(&mut longer, weight)?;
            }
        }

        if is_matched || self.conditions.is_none() {
            return outlet.router.evaluator.report(weight);
        }
        let mut padded = row.to_vec();
        padded.resize_with(width, Value::default);
        outlet.emit(&mut padded, weight)
    }
}

impl Union {
    pub(super) fn arrange(&mut self, live: &BTreeSet<Variable>) -> Layouts {
        let live_of = |variables: &mut Vec<Variable>| {
            let pairs = std::mem::take(variables).into_iter().zip(&self.outputs);
            let kept = pairs.filter(|(_, output)| live.contains(output));
            Layout(kept.map(|(variable, _)| variable).collect())
        };
        let inputs = self.inputs.iter_mut().map(live_of).collect();
        self.outputs.retain(|variable| live.contains(variable));
        (inputs, Layout(std::mem::take(&mut self.outputs)))
    }
}
