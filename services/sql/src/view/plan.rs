//! [`ViewPlan`]: a view with its columns, its key and its steps.

use std::collections::BTreeSet;
use std::sync::Arc;

use md5::{Digest as _, Md5};

use super::circuit::Circuit;
use super::formula::Evaluator;
use super::router::Router;
use super::steps::{Operation, Rows};
use super::{
    Equality, Feeder, Formula, Graph, KeyPart, Multiplicity, Place, Relation, Variable, Worker,
};
use crate::bounded::{self, conversions};
use crate::catalog::{Column, Role, Source, is_reserved};
use crate::expression::Context;
use crate::format::check_key_type;
use crate::plan::{Input, comma_separated};
use crate::run::Environment;
use crate::select::Names;
use crate::syntax::{Dialect, Select, quoted};
use crate::{Error, Label, Result, Type, Value};

/// The name of the key of a view whose own columns do not tell its rows apart.
const GENERATED_KEY: &str = "ROWKEY";

/// The steps of a bounded query, up to its rows.
pub(crate) struct Query {
    pub graph: Graph,
    pub rows: Relation,
    pub columns: Vec<(String, Type)>,
    pub context: Context,
    pub reads_objects: bool,
}

/// A view, from which its topology is built.
pub(crate) struct ViewPlan {
    /// The selected columns in their order, and then the generated key if there is one.
    pub columns: Vec<Column>,
    pub has_generated_key: bool,
    /// The streams and tables, one for each topic.
    pub inputs: Vec<Input>,
    /// Whether it uses a struct as a whole, and so needs the fields that it does not name.
    pub reads_objects: bool,
    circuit: Arc<Circuit>,
    context: Context,
}

impl ViewPlan {
    /// Plans a view. `sources` has one entry for each of [`Select::relations`]. Unless it
    /// `keeps_scales`, a `NUMERIC` gets a fixed one.
    pub(crate) fn new(select: &Select, sources: &[Source], keeps_scales: bool) -> Result<Self> {
        if sources.is_empty() {
            return Err(Error::invalid(
                "A view needs FROM with a stream, a table or a topic.",
            ));
        }

        let input = |source: &Source| bounded::Input::source(source.clone(), None);
        let inputs: Vec<_> = sources.iter().map(input).collect();
        let mut query = bounded::plan_view(select, &inputs)?;
        let mut variables = query.graph.fill(&mut query.rows);
        let mut columns = query.stored_columns(select.dialect(), &mut variables, keeps_scales)?;

        let key = query.selected_key(&variables, &columns);
        let has_generated_key = key.is_none();
        match key {
            Some(key) => key.into_iter().for_each(|at| columns[at].role = Role::Key),
            None => {
                variables.push(query.generate_key(&variables));
                let names = columns.iter().map(|column| &*column.name);
                let name = Names::new(names).numbered(GENERATED_KEY);
                columns.push(Column::new(name, Type::String, Role::Key));
            }
        }

        let of_role = |role| {
            let pairs = columns.iter().zip(&variables);
            let pairs = pairs.filter(move |(column, _)| column.role == role);
            pairs.map(|(_, variable)| *variable)
        };
        let result = Rows {
            key: KeyPart::all(of_role(Role::Key), Equality::Exact).collect(),
            values: of_role(Role::Value).collect(),
        };
        let Query {
            mut graph,
            rows,
            context,
            reads_objects,
            ..
        } = query;
        graph.add(Operation::Result(result), vec![rows.node], []);

        let sources = std::mem::take(&mut graph.sources);
        let circuit = Circuit::new(graph);
        let input =
            |(source, records): (Source, Relation)| match &circuit.steps[records.node].operation {
                Operation::Read(read) => Input {
                    source,
                    fields: read.fields.clone(),
                },
                _ => unreachable!("a source's step reads it"),
            };
        Ok(Self {
            columns,
            has_generated_key,
            inputs: sources.into_iter().map(input).collect(),
            reads_objects,
            circuit: circuit.into(),
            context,
        })
    }

    /// Returns the lines that `EXPLAIN` shows.
    pub(crate) fn describe(&self) -> Vec<String> {
        let name = |input: &Input| quoted(&input.source.name).to_string();
        let mut lines = self
            .circuit
            .describe(&Vec::from_iter(self.inputs.iter().map(name)));
        if let Some(result) = lines.last_mut() {
            *result += &format!(" {}", comma_separated(&self.columns));
        }
        lines
    }

    /// Returns a digest that stays the same in all versions that give the stores the same meaning.
    pub(crate) fn layout(&self) -> String {
        let kind = |operation: &Operation| {
            let text = operation.describe(&[]);
            text.split(' ').next().unwrap_or_default().to_owned()
        };
        hex::encode(Md5::digest(self.circuit.outline(kind)))
    }

    /// Tells whether `other` can go on from this view's state: they differ only in the conditions
    /// on single inputs.
    pub(crate) fn has_state_of(&self, other: &Self) -> bool {
        let outline = |plan: &Self| {
            let stored = plan
                .circuit
                .steps
                .iter()
                .filter_map(|step| match &step.operation {
                    Operation::Read(read) => Some((&plan.inputs[read.source], step)),
                    _ => None,
                });
            let stored = stored.flat_map(|(input, step)| {
                step.edges.iter().map(|edge| {
                    let Operation::Input(kept) = &plan.circuit.steps[edge.step].operation else {
                        unreachable!("only inputs read a source");
                    };
                    let fields = input.source.fields();
                    let columns = edge.columns.iter().take(kept.columns.len());
                    let columns = columns.map(|(at, _)| fields[input.fields[*at]].clone());
                    (input.source.topic.clone(), Vec::from_iter(columns))
                })
            });
            let steps = plan.circuit.outline(|operation| format!("{operation:?}"));
            (Vec::from_iter(stored), steps)
        };
        outline(self) == outline(other)
    }

    /// Returns how often a change may pass the exchange topic, with so many `workers`.
    pub(crate) fn rounds(&self, workers: u32) -> usize {
        if workers > 1 { self.circuit.depth() } else { 1 }
    }

    /// Returns the processor for the records of input number `index`.
    pub(crate) fn feeder(&self, index: usize, workers: u32, environment: &Environment) -> Feeder {
        let mut steps = self.circuit.steps.iter();
        let step = steps.position(
            |step| matches!(&step.operation, Operation::Read(read) if read.source == index),
        );
        Feeder {
            circuit: Arc::clone(&self.circuit),
            step: step.expect("each input has its step"),
            topic: self.inputs[index].source.topic.clone(),
            router: Router::new(self.evaluator(environment), workers, None),
            latest_ms: 0,
        }
    }

    pub(crate) fn worker(&self, workers: u32, environment: &Environment) -> Worker {
        Worker::new(
            Arc::clone(&self.circuit),
            self.evaluator(environment),
            workers,
        )
    }

    fn evaluator(&self, environment: &Environment) -> Evaluator {
        Evaluator::new(self.context.clone(), Arc::clone(&environment.log))
    }
}

impl Query {
    /// Returns the selected columns with names and types that a topic can have. Those of
    /// `variables` whose values need a conversion for that are replaced.
    fn stored_columns(
        &mut self,
        dialect: Dialect,
        variables: &mut [Variable],
        keeps_scales: bool,
    ) -> Result<Vec<Column>> {
        let mut names = Names::new(self.columns.iter().map(|(name, _)| &**name));
        let mut columns = Vec::<Column>::new();
        for ((name, ty), variable) in self.columns.iter().zip(variables) {
            // PostgreSQL's clients see a name in upper case as they have written it.
            let mut name = match dialect {
                Dialect::Postgres if name == "?column?" => names.next(),
                Dialect::Postgres if !name.contains(char::is_uppercase) => name.to_uppercase(),
                _ => name.clone(),
            };
            if is_reserved(&name) {
                return Err(Error::invalid(format!(
                    "{name} is a reserved column name. Give it another with AS."
                )));
            }
            while columns.iter().any(|column| column.name == name) {
                name = names.numbered(&name);
            }

            let mut stored = ty.to_ksql_type();
            if !keeps_scales {
                stored = stored.with_precisions();
            }
            if stored != ty.with_leaves(&|leaf| leaf.base().clone()) || ty.is(Label::Interval) {
                let cast = conversions(&[Some(ty.clone())], &[Some(stored.clone())])?.remove(0);
                let cast = Formula::of(cast, [(Place::Column(0), *variable)].into_iter());
                *variable = self.graph.define(&mut self.rows, cast);
            }
            columns.push(Column::new(name, stored, Role::Value));
        }
        Ok(columns)
    }

    /// Returns the positions of the fewest `columns` that tell the rows apart. At least one other
    /// column has to remain, since a record without a value is a tombstone.
    fn selected_key(&self, variables: &[Variable], columns: &[Column]) -> Option<Vec<usize>> {
        let positions = |key: &BTreeSet<Variable>| {
            let position = |variable| variables.iter().position(|own| own == variable);
            let positions: Vec<_> = key.iter().map(position).collect::<Option<_>>()?;
            let can_be_key = |at: &usize| check_key_type(&columns[*at].ty).is_ok();
            let is_usable = (1..columns.len()).contains(&positions.len());
            (is_usable && positions.iter().all(can_be_key)).then_some(positions)
        };
        self.rows
            .keys
            .iter()
            .filter_map(positions)
            .min_by_key(Vec::len)
    }

    /// Gives the rows a text that tells them apart, and returns its variable. The only row of a
    /// view always has the same.
    fn generate_key(&mut self, variables: &[Variable]) -> Variable {
        if self.rows.is_unique(&[]) {
            let key = Formula::constant(Value::from("1"));
            return self.graph.define(&mut self.rows, key);
        }

        let id = self.graph.variable();
        let key = KeyPart::all(variables.iter().copied(), Equality::Exact).collect();
        self.rows = self
            .graph
            .count(&self.rows, key, None, Multiplicity::Numbered(id));
        id
    }
}
