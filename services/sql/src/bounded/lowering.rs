//! Turns the operators of a plan into the steps of a view.
//!
//! An operator has a wide row, in which each column has its place. A step has only the values that
//! are still needed, so a [`Relation`] says which variable holds each column.

mod joins;
mod subqueries;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use self::subqueries::Domain;
use super::key::SortKey;
use super::operator::join::SharedTable;
use super::operator::window::{Window, WindowFunction};
use super::operator::{Stage, Tree, groups, top_n};
use super::reader::Reader;
use super::subquery::Subquery;
use crate::expression::Expression;
use crate::view::{
    Call, Equality, Formula, Function, Graph, KeyPart, Multiplicity, Place, Ranking, Relation,
    Shape, Variable,
};
use crate::{Error, Result, Value};

/// The state of turning one statement's plan into a [`Graph`].
pub(super) struct Lowering<'a> {
    pub graph: Graph,
    readers: &'a [Reader],
    stages: Vec<&'a Stage>,
    subqueries: &'a [Arc<Subquery>],
    /// The rows of the stages that have been read, by their positions.
    held: BTreeMap<usize, Relation>,
    /// The values for which the correlated subquery that is being lowered has to be answered.
    domain: Option<Domain>,
}

impl<'a> Lowering<'a> {
    pub(super) fn new(
        readers: &'a [Reader],
        stages: Vec<&'a Stage>,
        subqueries: &'a [Arc<Subquery>],
    ) -> Self {
        Self {
            graph: Graph::default(),
            readers,
            stages,
            subqueries,
            held: BTreeMap::new(),
            domain: None,
        }
    }

    /// Lowers the input of an operator that drops it once it is read.
    pub(super) fn input(&mut self, input: &Option<Tree>) -> Result<Relation> {
        let input = input.as_ref().expect("the plan has not run");
        input.lower(self)
    }

    pub(super) fn read(&mut self, input: usize) -> Result<Relation> {
        let reader = &self.readers[input];
        let source = reader.source.as_ref();
        let source = source.ok_or_else(|| Error::not_built("A view of a system table"))?;
        let records = self.graph.source(source)?;

        let (plain, others) = reader.filters.split_at(reader.plain_filters);
        let conditions = plain.iter().map(|filter| self.formula(&records, filter));
        let rows = self.graph.input(&records, source, conditions.collect());
        let rows = self.for_each_outer_row(rows);
        self.filter(rows, others)
    }

    /// Returns the rows of a stage, such as those of a `WITH` query that is used twice.
    pub(super) fn scan(&mut self, table: &SharedTable) -> Result<Relation> {
        let (mut rows, stage) = self.stage(table)?;
        rows.columns = stage.kept.iter().map(|at| rows.column(*at)).collect();
        Ok(self.for_each_outer_row(rows))
    }

    /// Returns the rows that fill `table`. Each use has variables of its own, so two can be joined.
    fn stage(&mut self, table: &SharedTable) -> Result<(Relation, &'a Stage)> {
        let mut stages = self.stages.iter();
        let position = stages.position(|stage| Arc::ptr_eq(&stage.result, table));
        let position = position.expect("a stage fills each table");
        let stage = self.stages[position];
        if let Some(rows) = self.held.get(&position) {
            return Ok((self.graph.renamed(rows), stage));
        }

        let rows = self.within(None, &stage.input)?;
        self.held.insert(position, rows.clone());
        Ok((rows, stage))
    }

    pub(super) fn values(&mut self, rows: &VecDeque<Vec<Expression>>) -> Result<Relation> {
        let start = self.one_row();
        let rows = rows.iter().map(|row| self.project(start.clone(), row));
        let mut rows = rows.collect::<Result<Vec<_>>>()?;
        Ok(if rows.len() == 1 {
            rows.remove(0)
        } else {
            self.union(rows)
        })
    }

    pub(super) fn filter(
        &mut self,
        mut rows: Relation,
        conditions: &[Expression],
    ) -> Result<Relation> {
        // The other conditions come first, so that fewer rows wait for the answers of subqueries.
        let (plain, others): (Vec<_>, Vec<_>) = conditions
            .iter()
            .partition(|condition| condition.subqueries().is_empty());
        let plain = plain.iter().map(|condition| self.formula(&rows, condition));
        let plain = plain.collect();
        self.graph.filter(&mut rows, plain);

        for condition in others {
            for call in condition.subqueries() {
                let is_condition = condition.as_slot() == Some(call.slot);
                self.answer(&mut rows, call, is_condition)?;
            }
            let condition = self.formula(&rows, condition);
            self.graph.filter(&mut rows, vec![condition]);
        }
        Ok(rows)
    }

    pub(super) fn project(
        &mut self,
        mut rows: Relation,
        columns: &[Expression],
    ) -> Result<Relation> {
        let variables = self.evaluate(&mut rows, columns)?;
        rows.columns = variables.into_iter().map(Some).collect();
        rows.answers.clear();
        Ok(rows)
    }

    pub(super) fn explode(
        &mut self,
        mut rows: Relation,
        width: usize,
        functions: &[Expression],
    ) -> Result<Relation> {
        let arrays = self.evaluate(&mut rows, functions)?;
        let elements = self.graph.variables(arrays.len());
        rows.columns.resize(width, None);
        rows.columns.extend(elements.iter().copied().map(Some));
        self.graph
            .explode(&mut rows, Shape::Zipped(arrays), elements, None);
        Ok(rows)
    }

    pub(super) fn group(&mut self, mut rows: Relation, rule: &groups::Rule) -> Result<Relation> {
        let keys = self.evaluate(&mut rows, &rule.keys)?;
        let mut calls = Vec::new();
        for call in &rule.calls {
            let aggregate = &call.aggregate;
            if aggregate.name().ends_with("_BY_OFFSET") && !rows.is_append_only {
                return Err(Error::invalid(format!(
                    "A view cannot keep {} up to date here: rows that change have no order of \
                     offsets. Use ARG_MAX or ARG_MIN with a column of times.",
                    aggregate.name()
                )));
            }

            let order = self.evaluate(&mut rows, &call.keys)?;
            calls.push(Call {
                function: Function::of(aggregate, !call.order.is_empty(), rows.is_append_only),
                inputs: self.evaluate(&mut rows, std::slice::from_ref(&aggregate.input))?,
                filter: self.evaluate(&mut rows, &call.filter)?,
                order: sort_keys(&call.order, |at| order[at]),
            });
        }

        let mut sets = Vec::new();
        for set in &rule.sets {
            let kept = keys.iter().zip(set).filter(|(_, is_kept)| **is_kept);
            let key = self.key(kept.map(|(key, _)| *key));
            // A set without keys has one group, even if the input is empty.
            let presence = (!set.contains(&true)).then(|| self.one_row());
            let mut groups = self.graph.group(&rows, key, calls.clone(), presence);

            let keys = keys.iter().zip(set);
            let keys = keys.map(|(key, is_kept)| is_kept.then_some(*key));
            groups.columns.splice(..0, keys);
            for columns in &rule.groupings {
                let bits = |bits, key: &usize| bits << 1 | i32::from(!set[*key]);
                let bits = Formula::constant(Value::Int32(columns.iter().fold(0, bits)));
                let variable = self.graph.define(&mut groups, bits);
                groups.columns.push(Some(variable));
            }
            sets.push(groups);
        }
        Ok(if sets.len() == 1 {
            sets.remove(0)
        } else {
            self.union(sets)
        })
    }

    pub(super) fn distinct(&mut self, mut rows: Relation, columns: &[usize]) -> Relation {
        let variables = self.graph.fill(&mut rows);
        let key = self.key(columns.iter().map(|at| variables[*at]));
        if (0..variables.len()).all(|at| columns.contains(&at)) {
            self.graph.count(&rows, key, None, Multiplicity::Distinct)
        } else {
            self.graph.rank(rows, key, Ranking::first(1))
        }
    }

    pub(super) fn sort(&mut self, mut rows: Relation, keys: &[SortKey]) -> Relation {
        let variables = self.graph.fill(&mut rows);
        rows.order = sort_keys(keys, |at| variables[at]);
        rows
    }

    pub(super) fn limit(
        &mut self,
        mut rows: Relation,
        skipped: u64,
        count: u64,
        width: usize,
    ) -> Relation {
        let key = self.key([]);
        let keeps_all = count == u64::MAX || count > 0 && rows.is_unique(&key);
        rows.columns.resize(width, None);
        if skipped == 0 && keeps_all {
            return rows;
        }

        let ranking = Ranking::Top {
            order: rows.order.clone(),
            skipped,
            count,
            keeps_ties: false,
        };
        self.graph.rank(rows, key, ranking)
    }

    pub(super) fn top(&mut self, mut rows: Relation, rule: &top_n::Rule) -> Relation {
        let variables = self.graph.fill(&mut rows);
        let key = self.key(rule.key_columns.iter().map(|at| variables[*at]));
        let ranking = Ranking::Top {
            order: sort_keys(&rule.order, |at| variables[at]),
            skipped: 0,
            count: rule.count as u64,
            keeps_ties: rule.keeps_ties,
        };
        self.graph.rank(rows, key, ranking)
    }

    pub(super) fn over(&mut self, mut rows: Relation, window: &Window) -> Relation {
        let held = self.graph.fill(&mut rows);
        let results = self.graph.variables(window.calls.len());
        for (index, call) in window.calls.iter().enumerate() {
            let key = self.key(call.partition.iter().map(|key| held[key.column]));
            let ranking = Ranking::Over {
                function: WindowFunction(Arc::clone(&window.calls), index),
                operands: held.clone(),
                result: results[index],
            };
            rows = self.graph.rank(rows, key, ranking);
        }

        rows.columns = vec![None; window.width];
        for (column, from) in &window.kept {
            rows.columns[*column] = Some(held[*from]);
        }
        rows.columns.extend(results.into_iter().map(Some));
        rows.answers.clear();
        rows
    }

    pub(super) fn union(&mut self, sides: Vec<Relation>) -> Relation {
        let shared = self.key([]);
        let shared = Vec::from_iter(shared.iter().map(|part| part.column));
        self.graph.union(sides, &shared)
    }

    /// Lowers `INTERSECT ALL` if `keeps_paired`, and else `EXCEPT ALL`.
    pub(super) fn pair(
        &mut self,
        [mut left, mut right]: [Relation; 2],
        keeps_paired: bool,
    ) -> Relation {
        let [key, other] = [&mut left, &mut right].map(|side| {
            let variables = self.graph.fill(side);
            self.key(variables)
        });
        let multiplicity = if keeps_paired {
            Multiplicity::Intersect
        } else {
            Multiplicity::Except
        };
        self.graph
            .count(&left, key, Some((&right, other)), multiplicity)
    }

    /// Returns the variables that have the values of `expressions`, adding the steps for that.
    fn evaluate(
        &mut self,
        rows: &mut Relation,
        expressions: &[Expression],
    ) -> Result<Vec<Variable>> {
        for call in expressions.iter().flat_map(Expression::subqueries) {
            self.answer(rows, call, false)?;
        }

        let mut defined = Vec::new();
        let mut variables = Vec::new();
        for expression in expressions {
            let column = expression.as_column().and_then(|at| rows.column(at));
            let known = column.or_else(|| self.slot(rows, expression.as_slot()?));
            let variable = known.unwrap_or_else(|| self.graph.variable());
            if known.is_none() {
                defined.push((variable, self.formula(rows, expression)));
            }
            if let Some(narrow) = expression
                .as_widened_column()
                .and_then(|at| rows.column(at))
            {
                rows.equate(narrow, variable);
            }
            variables.push(variable);
        }
        self.graph.define_all(rows, defined);
        Ok(variables)
    }

    /// Binds an expression to the variables of `rows`, which have the answers of its subqueries.
    fn formula(&self, rows: &Relation, expression: &Expression) -> Formula {
        let columns = expression.columns().iter();
        let columns = columns.filter_map(|at| Some((Place::Column(*at), rows.column(*at)?)));
        let slots = expression.slots().iter();
        let slots = slots.filter_map(|slot| Some((Place::Slot(*slot), self.slot(rows, *slot)?)));
        Formula::of(expression.clone(), columns.chain(slots))
    }

    /// Returns the variable with the answer of a subquery, or with a value of an enclosing query.
    fn slot(&self, rows: &Relation, slot: usize) -> Option<Variable> {
        let outer = || self.domain.as_ref()?.variable(slot);
        rows.answers.get(&slot).copied().or_else(outer)
    }

    /// Returns the key by which rows with alike `variables` meet. Those of different outer rows
    /// stay apart.
    fn key(&self, variables: impl IntoIterator<Item = Variable>) -> Vec<KeyPart> {
        let outer = self.domain.iter().flat_map(Domain::variables);
        let outer = KeyPart::all(outer, Equality::Exact);
        outer
            .chain(KeyPart::all(variables, Equality::Alike))
            .collect()
    }
}

/// Returns `keys` with the variable of each in place of its column.
fn sort_keys(keys: &[SortKey], variable: impl Fn(usize) -> Variable) -> Vec<SortKey> {
    let moved = |key: &SortKey| SortKey {
        column: variable(key.column),
        ..*key
    };
    keys.iter().map(moved).collect()
}
