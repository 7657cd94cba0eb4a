//! [`Circuit`]: the steps of a view, each with only the columns that are needed behind it.

use std::collections::BTreeSet;

use super::graph::Graph;
use super::steps::Operation;
use super::{Formula, Variable};
use crate::plan::comma_separated;

/// The steps of a view, each after its inputs.
#[derive(Debug)]
pub(super) struct Circuit {
    pub steps: Vec<Step>,
}

#[derive(Debug)]
pub(super) struct Step {
    pub operation: Operation,
    /// The number of columns in the rows of each input.
    pub widths: Vec<usize>,
    pub edges: Vec<Edge>,
}

/// The way of a step's rows to an input of another.
#[derive(Debug)]
pub(super) struct Edge {
    pub step: usize,
    pub port: usize,
    /// The positions of the columns that go along, each with whether nothing reads it afterwards.
    pub columns: Vec<(usize, bool)>,
}

/// The variables of a row, in the order of its columns.
#[derive(Clone, Default)]
pub(super) struct Layout(pub Vec<Variable>);

impl Layout {
    /// Replaces the variable in `column` with its position, at the end unless the row has it.
    pub(super) fn place(&mut self, column: &mut usize) {
        let known = self.0.iter().position(|variable| variable == column);
        *column = known.unwrap_or_else(|| {
            self.0.push(*column);
            self.0.len() - 1
        });
    }

    /// Replaces the variable in `column` with a new position at the end.
    pub(super) fn append(&mut self, column: &mut usize) {
        self.0.push(*column);
        *column = self.0.len() - 1;
    }

    pub(super) fn place_reads<'a>(&mut self, formulas: impl IntoIterator<Item = &'a mut Formula>) {
        let reads = formulas.into_iter().flat_map(|formula| &mut formula.reads);
        reads.for_each(|column| self.place(column));
    }

    /// Gives each of `variables` a position.
    pub(super) fn keep(&mut self, variables: impl IntoIterator<Item = Variable>) {
        for mut variable in variables {
            self.place(&mut variable);
        }
    }

    /// Returns the layout with further columns.
    pub(super) fn with(&self, more: impl IntoIterator<Item = Variable>) -> Self {
        Self(self.0.iter().copied().chain(more).collect())
    }
}

impl Circuit {
    /// Arranges the steps from the last to the first, since each needs to know what is wanted of
    /// it.
    pub(super) fn new(graph: Graph) -> Self {
        let mut wanted = vec![Vec::<(usize, usize, Layout)>::new(); graph.nodes.len()];
        let mut steps = Vec::new();
        for (id, mut node) in graph.nodes.into_iter().enumerate().rev() {
            let mut consumers = std::mem::take(&mut wanted[id]);
            consumers.sort_by_key(|(step, port, _)| (*step, *port));
            let live = consumers.iter().flat_map(|(.., layout)| &layout.0);
            let (ports, output) = node.operation.arrange(&live.copied().collect());

            let widths = ports.iter().map(|layout| layout.0.len()).collect();
            for (port, (input, layout)) in node.inputs.iter().zip(ports).enumerate() {
                wanted[*input].push((id, port, layout));
            }
            steps.push(Step {
                operation: node.operation,
                widths,
                edges: edges(consumers, &output),
            });
        }
        steps.reverse();
        Self { steps }
    }

    /// Returns the most steps with state that a change passes.
    pub(super) fn depth(&self) -> usize {
        let mut depths = vec![0; self.steps.len()];
        for (id, step) in self.steps.iter().enumerate().rev() {
            let behind = step.edges.iter().map(|edge| depths[edge.step]).max();
            depths[id] = behind.unwrap_or(0) + usize::from(step.operation.has_state());
        }
        depths.into_iter().max().unwrap_or(0)
    }

    /// Returns one line for each step. `names` has the streams and tables.
    pub(super) fn describe(&self, names: &[String]) -> Vec<String> {
        let line = |(id, step): (usize, &Step)| {
            let text = step
                .operation
                .describe(names)
                .replace(char::is_control, " ");
            match &step.edges[..] {
                [edge] if edge.step == id + 1 => format!("{id}: {text}"),
                [] => format!("{id}: {text}"),
                edges => {
                    let targets = comma_separated(edges.iter().map(|edge| edge.step));
                    format!("{id}: {text} -> {targets}")
                }
            }
        };
        self.steps.iter().enumerate().map(line).collect()
    }

    /// Returns a text of all that decides the meaning of the stored rows: the steps behind the
    /// inputs, as `show` gives them, and the columns between them.
    pub(super) fn outline(&self, show: impl Fn(&Operation) -> String) -> String {
        let line = |step: &Step| match &step.operation {
            Operation::Read(_) => String::new(),
            Operation::Input(input) => format!("{} {:?}\n", input.is_table, step.edges),
            other => format!("{} {:?} {:?}\n", show(other), step.widths, step.edges),
        };
        self.steps.iter().map(line).collect()
    }
}

/// Finds the columns of each consumer in a step's `output`.
fn edges(consumers: Vec<(usize, usize, Layout)>, output: &Layout) -> Vec<Edge> {
    let mut read_later = BTreeSet::new();
    let mut edges = Vec::new();
    for (step, port, layout) in consumers.into_iter().rev() {
        let column = |variable: &Variable| {
            let position = output.0.iter().position(|own| own == variable);
            let position = position.expect("a step has the variables that are wanted of it");
            (position, read_later.insert(position))
        };
        let mut columns: Vec<_> = layout.0.iter().rev().map(column).collect();
        columns.reverse();
        edges.push(Edge {
            step,
            port,
            columns,
        });
    }
    edges.reverse();
    edges
}
