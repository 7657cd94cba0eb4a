//! The text of a plan, for `EXPLAIN`: a line for each operator, above those that feed it.

use std::sync::Arc;

use super::operator::Tree;
use super::operator::join::SharedTable;
use super::{Plan, Scan};
use crate::expression::Expression;
use crate::values::timestamp_text;

/// The description of one operator in `EXPLAIN`, with its inputs.
#[derive(Default)]
pub(super) struct Step<'a> {
    /// The operator's line, or `None` if it only passes rows through.
    pub text: Option<String>,
    pub inputs: Vec<&'a Tree>,
    /// The in-memory table that the operator also reads.
    pub table: Option<&'a SharedTable>,
}

/// The builder of the indented lines that `EXPLAIN` shows.
struct Writer<'a> {
    plan: &'a Plan,
    /// For each stage, whether it has been written.
    are_written: Vec<bool>,
    lines: Vec<String>,
}

impl<'a> Step<'a> {
    /// Creates a node of the `EXPLAIN` output from its description and the operators that feed it.
    pub(super) fn new(text: impl Into<String>, inputs: impl IntoIterator<Item = &'a Tree>) -> Self {
        Self {
            text: Some(text.into()),
            inputs: inputs.into_iter().collect(),
            table: None,
        }
    }

    /// Creates a node of the `EXPLAIN` output that prints no line of its own, so that only its
    /// input is shown.
    pub(super) fn transparent(input: &'a Tree) -> Self {
        Self {
            inputs: vec![input],
            ..Self::default()
        }
    }
}

impl Plan {
    /// Returns the lines of `EXPLAIN`: the operators, and the bounds of each scan. It must be
    /// called before any record is fed.
    pub(crate) fn explain(&self) -> Vec<String> {
        let mut writer = Writer {
            plan: self,
            are_written: vec![false; self.stages.len()],
            lines: Vec::new(),
        };
        writer.tree(&self.root, 0);

        // Only expressions refer to the stages of subqueries.
        while let Some(stage) = writer
            .are_written
            .iter()
            .rposition(|is_written| !is_written)
        {
            writer.write_stage(stage, 0);
        }
        writer.lines
    }
}

impl Writer<'_> {
    /// Adds a line to the `EXPLAIN` output, indented by `depth` levels. Control characters become
    /// spaces.
    fn line(&mut self, text: &str, depth: usize) {
        self.lines.push(format!(
            "{}{}",
            "  ".repeat(depth),
            text.replace(char::is_control, " ")
        ));
    }

    /// Writes the lines of an operator and of everything that feeds it.
    fn tree(&mut self, tree: &Tree, depth: usize) {
        match tree.as_read() {
            Some(input) => self.scan(input, depth),
            None => self.step(tree.step(), depth),
        }
    }

    /// Writes an operator's line of `EXPLAIN`, followed by those of its inputs. If it reads a
    /// materialised table, the stage that builds that table follows.
    fn step(
        &mut self,
        Step {
            text,
            inputs,
            table,
        }: Step<'_>,
        depth: usize,
    ) {
        text.iter().for_each(|text| self.line(text, depth));
        let depth = depth + usize::from(text.is_some());
        inputs.into_iter().for_each(|input| self.tree(input, depth));
        let position = |table| {
            self.plan
                .stages
                .iter()
                .position(|stage| Arc::ptr_eq(&stage.result, table))
        };
        if let Some(stage) = table.and_then(position) {
            self.write_stage(stage, depth);
        }
    }

    /// Writes the `EXPLAIN` lines for the plan's stage at index `position`. A stage is a subplan
    /// whose result is stored for reuse. A stage that has already been printed gets just one line,
    /// ending in "as above".
    fn write_stage(&mut self, position: usize, depth: usize) {
        let plan = self.plan;
        let is_written = std::mem::replace(&mut self.are_written[position], true);
        let step = plan.stages[position].step();
        if is_written {
            self.line(
                &format!("{}, as above", step.text.unwrap_or_default()),
                depth,
            );
        } else {
            self.step(step, depth);
        }
    }

    /// Writes the `EXPLAIN` lines for the scan of the plan's input number `input`: a heading, the
    /// range that is read, and other details. `depth` is the indentation.
    fn scan(&mut self, input: usize, depth: usize) {
        let reader = &self.plan.readers[input];
        let scan = self.plan.scans.iter().find(|scan| scan.input == input);
        let (heading, details) = reader.describe();
        let mut lines: Vec<_> = scan.map(describe_bounds).unwrap_or_default();
        lines.extend(details);
        self.line(&heading, depth);
        lines.iter().for_each(|line| self.line(line, depth + 2));
    }
}

/// Describes how a scan is restricted by partition, offset and start time, one line for each.
fn describe_bounds(scan: &Scan) -> Vec<String> {
    let range = |name: &str, low: i64, high: i64, max: i64| match (low, high) {
        _ if low > high => Some(format!("{name}: none")),
        (..=0, _) if high == max => None,
        _ if high == max => Some(format!("{name}: from {low}")),
        _ if high == low => Some(format!("{name}: {low}")),
        _ => Some(format!("{name}: {low} to {high}")),
    };
    let [first, last] =
        [scan.partitions.start(), scan.partitions.end()].map(|number| i64::from(*number));
    let partitions = range("Partitions", first, last, i32::MAX.into());
    let offsets = range(
        "Offsets",
        *scan.offsets.start(),
        *scan.offsets.end(),
        i64::MAX,
    );
    let time = scan
        .from_ms
        .map(|ms| format!("Begins at the time: {}Z", timestamp_text(ms)));
    [partitions, offsets, time].into_iter().flatten().collect()
}

/// Joins the texts of the expressions with `separator`.
pub(super) fn join_texts<'a>(
    expressions: impl IntoIterator<Item = &'a Expression>,
    separator: &str,
) -> String {
    Vec::from_iter(expressions.into_iter().map(Expression::text)).join(separator)
}
