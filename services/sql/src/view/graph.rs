//! [`Graph`]: the steps of a view, whose columns are still variables.
//!
//! Each method adds a node, and derives from its inputs which keys are unique in its rows.

use std::collections::{BTreeMap, BTreeSet};

use super::steps::{
    Counts, Explode, Group, Input, Join, JoinSide, Map, Operation, Rank, Read, Union,
};
use super::{Call, Formula, KeyPart, Multiplicity, Ranking, Relation, Shape, Variable};
use crate::bounded::SortKey;
use crate::catalog::{PSEUDO_COLUMNS, Role, Source};
use crate::syntax::{SourceKind, quoted};
use crate::{Error, Result, Value};

/// The steps of a view, each after its inputs.
#[derive(Default)]
pub(crate) struct Graph {
    pub(super) nodes: Vec<Node>,
    /// The streams and tables, one for each topic, with their records.
    pub(super) sources: Vec<(Source, Relation)>,
    next_variable: Variable,
}

pub(super) struct Node {
    pub operation: Operation,
    pub inputs: Vec<usize>,
    /// The variables that its rows can have.
    variables: BTreeSet<Variable>,
}

/// One of the two inputs of a join.
#[derive(Clone)]
pub(crate) struct Side {
    pub rows: Relation,
    pub key: Vec<KeyPart>,
    /// Whether a row without a partner is kept.
    pub is_kept: bool,
}

impl Side {
    pub(crate) fn inner(rows: Relation, key: Vec<KeyPart>) -> Self {
        Self {
            rows,
            key,
            is_kept: false,
        }
    }
}

impl Graph {
    pub(crate) fn variable(&mut self) -> Variable {
        self.next_variable += 1;
        self.next_variable - 1
    }

    pub(crate) fn variables(&mut self, count: usize) -> Vec<Variable> {
        (0..count).map(|_| self.variable()).collect()
    }

    /// Adds a node whose rows have `variables`, and returns its number.
    pub(super) fn add(
        &mut self,
        operation: Operation,
        inputs: Vec<usize>,
        variables: impl IntoIterator<Item = Variable>,
    ) -> usize {
        self.nodes.push(Node {
            operation,
            inputs,
            variables: variables.into_iter().collect(),
        });
        self.nodes.len() - 1
    }

    /// Adds a node that passes on the variables of `rows`, and gives `more`.
    fn extend(&mut self, rows: &mut Relation, operation: Operation, more: Vec<Variable>) {
        let variables = self.nodes[rows.node].variables.clone();
        rows.node = self.add(
            operation,
            vec![rows.node],
            variables.into_iter().chain(more),
        );
    }

    /// Returns the records of a stream or table, which are decoded once for all its uses.
    pub(crate) fn source(&mut self, source: &Source) -> Result<Relation> {
        let mut known = self.sources.iter();
        if let Some((known, records)) = known.find(|(known, _)| known.topic == source.topic) {
            if (known.kind, &known.columns) != (source.kind, &source.columns) {
                return Err(Error::invalid(format!(
                    "{} and {} have the same topic, and a view reads a topic in one way. Use one \
                     of them twice.",
                    quoted(&known.name),
                    quoted(&source.name)
                )));
            }
            return Ok(records.clone());
        }

        let fields = self.variables(source.fields().len());
        let read = Read {
            source: self.sources.len(),
            fields: fields.clone(),
        };
        let records = Relation {
            node: self.add(Operation::Read(read), Vec::new(), fields.clone()),
            columns: fields.into_iter().map(Some).collect(),
            ..Relation::default()
        };
        self.sources.push((source.clone(), records.clone()));
        Ok(records)
    }

    /// Returns the rows of one use of `source` that satisfy `conditions`.
    pub(crate) fn input(
        &mut self,
        records: &Relation,
        source: &Source,
        conditions: Vec<Formula>,
    ) -> Relation {
        let is_table = source.kind == SourceKind::Table;
        let fields = self.variables(records.columns.len());
        let keys = source.columns.iter().zip(&fields);
        let keys = keys.filter(|(column, _)| column.role == Role::Key);
        let bounds = &fields[source.columns.len() + PSEUDO_COLUMNS.len()..];
        let key: BTreeSet<_> = keys
            .map(|(_, field)| field)
            .chain(bounds)
            .copied()
            .collect();

        let input = Input {
            is_table,
            has_changes: source.changes.is_some(),
            has_placeholders: source
                .changes
                .as_ref()
                .is_some_and(|it| it.has_placeholders),
            conditions,
            width: 0,
            columns: (records.columns.iter().flatten().copied())
                .zip(fields.clone())
                .collect(),
        };
        Relation {
            node: self.add(Operation::Input(input), vec![records.node], fields.clone()),
            columns: fields.into_iter().map(Some).collect(),
            keys: Vec::from_iter((is_table && !key.is_empty()).then_some(key)),
            is_append_only: !is_table,
            ..Relation::default()
        }
    }

    /// Returns one row without columns.
    pub(crate) fn unit(&mut self) -> Relation {
        Relation {
            node: self.add(Operation::Unit, Vec::new(), []),
            keys: vec![BTreeSet::new()],
            is_append_only: true,
            ..Relation::default()
        }
    }

    pub(crate) fn filter(&mut self, rows: &mut Relation, conditions: Vec<Formula>) {
        if !conditions.is_empty() {
            let map = Map {
                conditions,
                defined: Vec::new(),
            };
            self.extend(rows, Operation::Map(map), Vec::new());
        }
    }

    /// Gives `rows` a new variable with the value of `formula`, and returns it.
    pub(crate) fn define(&mut self, rows: &mut Relation, formula: Formula) -> Variable {
        let variable = self.variable();
        self.define_all(rows, vec![(variable, formula)]);
        variable
    }

    pub(crate) fn define_all(&mut self, rows: &mut Relation, defined: Vec<(Variable, Formula)>) {
        if !defined.is_empty() {
            let variables = defined.iter().map(|(variable, _)| *variable).collect();
            let map = Map {
                conditions: Vec::new(),
                defined,
            };
            self.extend(rows, Operation::Map(map), variables);
        }
    }

    /// Gives each column of `rows` that is NULL a variable, and returns those of all columns.
    pub(crate) fn fill(&mut self, rows: &mut Relation) -> Vec<Variable> {
        if rows.columns.contains(&None) {
            let null = self.define(rows, Formula::constant(Value::Null));
            for column in &mut rows.columns {
                column.get_or_insert(null);
            }
        }
        rows.columns.iter().flatten().copied().collect()
    }

    /// Returns `rows` with new variables.
    pub(crate) fn renamed(&mut self, rows: &Relation) -> Relation {
        let old = self.nodes[rows.node].variables.clone();
        let new = self.variables(old.len());
        let names: BTreeMap<_, _> = old.iter().copied().zip(new.clone()).collect();
        let union = Union {
            inputs: vec![old.into_iter().collect()],
            outputs: new.clone(),
        };

        let key = |key: &BTreeSet<_>| key.iter().map(|old| names.get(old).copied()).collect();
        let order = |key: &SortKey| {
            let column = *names.get(&key.column)?;
            Some(SortKey { column, ..*key })
        };
        Relation {
            node: self.add(Operation::Union(union), vec![rows.node], new),
            columns: rows
                .columns
                .iter()
                .map(|old| Some(names[&(*old)?]))
                .collect(),
            answers: BTreeMap::new(),
            keys: rows.keys.iter().filter_map(key).collect(),
            order: rows.order.iter().filter_map(order).collect(),
            is_append_only: rows.is_append_only,
        }
    }

    /// Returns the values of `variables` in each of `rows`, as columns with new variables.
    pub(crate) fn selected(&mut self, rows: &Relation, variables: &[Variable]) -> Relation {
        let rows = Relation {
            columns: variables.iter().copied().map(Some).collect(),
            ..rows.clone()
        };
        self.union(vec![rows], &[])
    }

    /// Returns the rows of all `sides`, which have equally many columns. The variables `shared` of
    /// all sides stay.
    pub(crate) fn union(&mut self, mut sides: Vec<Relation>, shared: &[Variable]) -> Relation {
        let inputs = sides.iter_mut();
        let inputs = inputs.map(|side| [shared, &self.fill(side)].concat());
        let inputs: Vec<_> = inputs.collect();
        let columns = self.variables(inputs[0].len() - shared.len());
        let outputs = [shared, &columns].concat();

        let nodes = sides.iter().map(|side| side.node).collect();
        let union = Union {
            inputs,
            outputs: outputs.clone(),
        };
        Relation {
            node: self.add(Operation::Union(union), nodes, outputs),
            columns: columns.into_iter().map(Some).collect(),
            is_append_only: sides.iter().all(|side| side.is_append_only),
            ..Relation::default()
        }
    }

    /// Repeats each row for each element. With `conditions`, a row stays once if no element
    /// satisfies them.
    pub(crate) fn explode(
        &mut self,
        rows: &mut Relation,
        shape: Shape,
        elements: Vec<Variable>,
        conditions: Option<Vec<Formula>>,
    ) {
        let explode = Explode {
            shape,
            elements: elements.clone(),
            conditions,
        };
        self.extend(rows, Operation::Explode(explode), elements);
        rows.keys.clear();
    }

    pub(crate) fn join(&mut self, sides: [Side; 2], conditions: Vec<Formula>) -> Relation {
        let [left, right] = &sides;
        let mut rows = left.rows.beside(&right.rows);
        let is_inner = !left.is_kept && !right.is_kept;
        rows.is_append_only = is_inner && left.rows.is_append_only && right.rows.is_append_only;

        // A side's keys stay unique if each of its rows has at most one partner, and no result
        // lacks that side.
        for (own, other) in [(left, right), (right, left)] {
            if !other.is_kept && other.rows.is_unique(&other.key) {
                own.rows
                    .keys
                    .iter()
                    .for_each(|key| rows.add_key(key.clone()));
            }
        }
        if !left.is_kept || !right.is_kept {
            for key in &left.rows.keys {
                let others = right.rows.keys.iter();
                others.for_each(|other| rows.add_key(key | other));
            }
        }
        for (own, other) in left.key.iter().zip(&right.key) {
            if is_inner {
                rows.equate(own.column, other.column);
                rows.equate(other.column, own.column);
            }
        }

        let inputs = vec![left.rows.node, right.rows.node];
        let sides = sides.map(|side| JoinSide {
            key: side.key,
            is_kept: side.is_kept,
            variables: self.nodes[side.rows.node].variables.clone(),
            width: 0,
        });
        let variables = &sides[0].variables | &sides[1].variables;
        rows.node = self.add(
            Operation::Join(Join { sides, conditions }),
            inputs,
            variables,
        );
        rows
    }

    /// Returns a row for each `key` of `rows` or of `presence`. Its columns are the results of
    /// `calls`, and it has the key's variables too.
    pub(crate) fn group(
        &mut self,
        rows: &Relation,
        key: Vec<KeyPart>,
        calls: Vec<Call>,
        presence: Option<Relation>,
    ) -> Relation {
        let results = self.variables(calls.len());
        let unique = variables_of(&key);
        let variables = unique.clone().into_iter().chain(results.clone());
        let inputs = [rows.node]
            .into_iter()
            .chain(presence.map(|rows| rows.node));
        let group = Group {
            key,
            calls,
            results: results.clone(),
        };
        Relation {
            node: self.add(Operation::Group(group), inputs.collect(), variables),
            columns: results.into_iter().map(Some).collect(),
            keys: vec![unique],
            ..Relation::default()
        }
    }

    /// Returns each `key` of `rows` as often as `multiplicity` says, which may also count it in
    /// the `other` rows.
    pub(crate) fn count(
        &mut self,
        rows: &Relation,
        key: Vec<KeyPart>,
        other: Option<(&Relation, Vec<KeyPart>)>,
        multiplicity: Multiplicity,
    ) -> Relation {
        let unique = variables_of(&key);
        let mut variables = unique.clone();
        let keys = match multiplicity {
            Multiplicity::Distinct => vec![unique],
            Multiplicity::Numbered(id) => {
                variables.insert(id);
                vec![[id].into()]
            }
            Multiplicity::Intersect | Multiplicity::Except => rows.keys.clone(),
        };

        let (others, other_keys): (Vec<_>, Vec<_>) = other
            .map(|(rows, key)| (rows.node, key))
            .into_iter()
            .unzip();
        let counts = Counts {
            keys: [vec![key], other_keys].concat(),
            multiplicity,
        };
        let inputs = [vec![rows.node], others].concat();
        Relation {
            node: self.add(Operation::Counts(counts), inputs, variables),
            columns: rows.columns.clone(),
            keys,
            is_append_only: rows.is_append_only && multiplicity == Multiplicity::Distinct,
            ..Relation::default()
        }
    }

    /// Applies `ranking` to the rows of each `key`.
    pub(crate) fn rank(
        &mut self,
        mut rows: Relation,
        key: Vec<KeyPart>,
        ranking: Ranking,
    ) -> Relation {
        let mut results = Vec::new();
        match ranking {
            Ranking::Top {
                count: 1,
                keeps_ties: false,
                ..
            } => rows.add_key(variables_of(&key)),
            Ranking::Top { .. } => {}
            Ranking::Over { result, .. } => results.push(result),
        }

        let rank = Rank {
            key,
            ranking,
            is_append_only: rows.is_append_only,
            width: 0,
        };
        self.extend(&mut rows, Operation::Rank(rank), results);
        rows.is_append_only = false;
        rows
    }
}

fn variables_of(key: &[KeyPart]) -> BTreeSet<Variable> {
    key.iter().map(|part| part.column).collect()
}
