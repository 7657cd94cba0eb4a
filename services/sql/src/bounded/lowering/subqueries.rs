//! The subqueries of a view become joins.
//!
//! A correlated subquery is answered for its *domain*: the distinct values that the outer rows give
//! it. All its rows carry those values, and its groups and limits keep them apart. Each outer row
//! is then joined with the answer for its own values.

use super::Lowering;
use crate::bounded::operator::Tree;
use crate::expression::SubqueryCall;
use crate::syntax::SubqueryUsage;
use crate::view::{
    Call, Equality, Formula, Function, KeyPart, Multiplicity, Relation, Side, Test, Variable,
};
use crate::{Result, Value};

/// The distinct values that the outer rows give a correlated subquery.
#[derive(Clone)]
pub(super) struct Domain {
    /// Its columns are those values.
    rows: Relation,
    /// The slot by which the subquery reads each column.
    slots: Vec<usize>,
}

impl Domain {
    pub(super) fn variables(&self) -> impl Iterator<Item = Variable> {
        self.rows.columns.iter().flatten().copied()
    }

    pub(super) fn variable(&self, slot: usize) -> Option<Variable> {
        let column = self.slots.iter().position(|own| *own == slot)?;
        self.rows.column(column)
    }
}

impl Lowering<'_> {
    /// Lowers `tree` for each row of `domain`, or else once.
    pub(super) fn within(&mut self, domain: Option<Domain>, tree: &Tree) -> Result<Relation> {
        let outer = std::mem::replace(&mut self.domain, domain);
        let rows = tree.lower(self);
        self.domain = outer;
        rows
    }

    /// Returns one row without columns; in a correlated subquery, one for each outer row.
    pub(super) fn one_row(&mut self) -> Relation {
        match &self.domain {
            Some(domain) => Relation {
                columns: Vec::new(),
                ..domain.rows.clone()
            },
            None => self.graph.unit(),
        }
    }

    /// In a correlated subquery, repeats `rows` for each outer row.
    pub(super) fn for_each_outer_row(&mut self, rows: Relation) -> Relation {
        if self.domain.is_none() {
            return rows;
        }
        let order = rows.order.clone();
        let sides = [rows, self.one_row()].map(|rows| Side::inner(rows, Vec::new()));
        Relation {
            order,
            ..self.graph.join(sides, Vec::new())
        }
    }

    /// Joins `rows` with the answer of a subquery, unless they have it. With `is_condition` the
    /// answer may be FALSE in place of NULL.
    pub(super) fn answer(
        &mut self,
        rows: &mut Relation,
        call: &SubqueryCall,
        is_condition: bool,
    ) -> Result<()> {
        if rows.answers.contains_key(&call.slot) {
            return Ok(());
        }

        let subquery = &self.subqueries[call.id];
        let arguments = self.evaluate(rows, &call.arguments)?;
        let (outer, sought) = arguments.split_at(subquery.slots.len());
        let domain = (!outer.is_empty()).then(|| Domain {
            rows: self.distinct_values(rows, outer),
            slots: subquery.slots.clone(),
        });
        let inner_key = exact(domain.iter().flat_map(Domain::variables));
        let outer_key = exact(outer.iter().copied());
        let mut inner = self.within(domain.clone(), &subquery.tree())?;
        let values = self.graph.fill(&mut inner);

        let answer = match subquery.usage {
            SubqueryUsage::Exists => {
                let found = self.look_up(rows, outer_key, inner, inner_key);
                self.graph
                    .define(rows, Formula::test(Test::Exists, [found]))
            }
            SubqueryUsage::In => {
                let alike = KeyPart::all(values.iter().copied(), Equality::Alike);
                let key = inner_key.iter().copied().chain(alike).collect();
                let set = self.graph.count(&inner, key, None, Multiplicity::Distinct);
                let unknown = (!is_condition).then(|| {
                    self.doubts(
                        rows,
                        &arguments,
                        Side::inner(set.clone(), inner_key.clone()),
                    )
                });

                let equal = |key: Vec<KeyPart>, values: &[Variable]| {
                    let values = KeyPart::all(values.iter().copied(), Equality::Standard);
                    key.into_iter().chain(values).collect()
                };
                let found = self.look_up(
                    rows,
                    equal(outer_key, sought),
                    set,
                    equal(inner_key, &values),
                );
                let answer = match unknown {
                    Some(unknown) => Formula::test(Test::In, [found, unknown]),
                    None => Formula::test(Test::Exists, [found]),
                };
                self.graph.define(rows, answer)
            }
            SubqueryUsage::Scalar if inner.is_unique(&inner_key) => {
                self.attach(rows, outer_key, inner, inner_key);
                values[0]
            }
            usage => {
                let call = Call {
                    function: Function::Subquery(usage),
                    inputs: values,
                    filter: Vec::new(),
                    order: inner.order.clone(),
                };
                let presence = domain.map_or_else(|| self.graph.unit(), |domain| domain.rows);
                let answers =
                    self.graph
                        .group(&inner, inner_key.clone(), vec![call], Some(presence));
                let answer = answers.column(0).expect("a group has its aggregate");
                self.attach(rows, outer_key, answers, inner_key);
                answer
            }
        };
        rows.answers.insert(call.slot, answer);
        Ok(())
    }

    /// Marks those of `rows` whose sought values may equal a row of `set`, because one of the two
    /// has a NULL. `arguments` are the outer values and then the sought ones. Returns the mark.
    fn doubts(&mut self, rows: &mut Relation, arguments: &[Variable], set: Side) -> Variable {
        let asked = self.distinct_values(rows, arguments);
        let all = Vec::from_iter(asked.columns.iter().flatten().copied());
        let (outer, sought) = all.split_at(set.key.len());
        let values = Vec::from_iter(set.rows.columns.iter().flatten().copied());

        let mut pairs = Vec::new();
        for (side, variables) in [sought, &values].into_iter().enumerate() {
            let own = Side::inner(asked.clone(), exact(outer.iter().copied()));
            let mut sides = [own, set.clone()];
            let has_null = Formula::test(Test::HasNull, variables.iter().copied());
            self.graph.filter(&mut sides[side].rows, vec![has_null]);

            let compared = sought.iter().chain(&values).copied();
            let joined = self
                .graph
                .join(sides, vec![Formula::test(Test::MayBeEqual, compared)]);
            pairs.push(Relation {
                columns: Vec::new(),
                ..joined
            });
        }

        let pairs = self.graph.union(pairs, &all);
        let key = exact(all);
        let doubted = self
            .graph
            .count(&pairs, key.clone(), None, Multiplicity::Distinct);
        self.look_up(rows, exact(arguments.iter().copied()), doubted, key)
    }

    /// Returns the distinct values of `variables` in `rows`, as columns with variables of their
    /// own.
    fn distinct_values(&mut self, rows: &Relation, variables: &[Variable]) -> Relation {
        let values = self.graph.selected(rows, variables);
        let key = exact(values.columns.iter().flatten().copied());
        self.graph.count(&values, key, None, Multiplicity::Distinct)
    }

    /// Returns a variable of `rows` that is NULL unless `found` has the row's key.
    fn look_up(
        &mut self,
        rows: &mut Relation,
        key: Vec<KeyPart>,
        mut found: Relation,
        found_key: Vec<KeyPart>,
    ) -> Variable {
        let mark = Formula::constant(Value::Boolean(true));
        let mark = self.graph.define(&mut found, mark);
        self.attach(rows, key, found, found_key);
        mark
    }

    /// Gives `rows` the variables of `other`, which has at most one row for each key.
    fn attach(
        &mut self,
        rows: &mut Relation,
        key: Vec<KeyPart>,
        other: Relation,
        other_key: Vec<KeyPart>,
    ) {
        let own = Side {
            rows: rows.clone(),
            key,
            is_kept: true,
        };
        let joined = self
            .graph
            .join([own, Side::inner(other, other_key)], Vec::new());
        rows.node = joined.node;
        rows.is_append_only = false;
    }
}

fn exact(variables: impl IntoIterator<Item = Variable>) -> Vec<KeyPart> {
    KeyPart::all(variables, Equality::Exact).collect()
}
