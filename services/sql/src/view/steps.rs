//! The kinds of steps. Each says which columns it needs, and what it makes of a change.

mod counts;
mod group;
mod input;
mod join;
mod rank;
mod result;
mod stateless;

use std::collections::BTreeSet;

use ottla_streams::Result;

pub(super) use self::counts::Counts;
pub(crate) use self::counts::Multiplicity;
pub(super) use self::group::Group;
pub(crate) use self::group::{Call, Function};
pub(super) use self::input::{Input, Origin, Read};
pub(super) use self::join::{Join, JoinSide};
pub(super) use self::rank::Rank;
pub(crate) use self::rank::Ranking;
pub(super) use self::result::Rows;
pub(crate) use self::stateless::Shape;
pub(super) use self::stateless::{Explode, Map, Union};
use super::bag::Bag;
use super::batch::Change;
use super::circuit::{Layout, Step};
use super::formula::Evaluator;
use super::router::Outlet;
use super::state::{State, address};
use super::{KeyPart, Variable};
use crate::Value;

/// The work of a step. Its columns are variables until it is arranged, and then positions.
#[derive(Debug)]
pub(super) enum Operation {
    Read(Read),
    /// Gives one row without columns, once.
    Unit,
    Input(Input),
    Map(Map),
    Explode(Explode),
    Union(Union),
    Join(Join),
    Group(Group),
    Counts(Counts),
    Rank(Rank),
    Result(Rows),
}

/// The rows of a step's inputs, and those of its output.
type Layouts = (Vec<Layout>, Layout);

/// All that a step with state works with.
pub(super) struct Work<'a, 'b> {
    pub outlet: Outlet<'a>,
    pub state: State<'a, 'b>,
    /// The time of the result's rows.
    pub timestamp: i64,
}

impl Operation {
    /// Drops what gives no `live` variable, and replaces all variables with positions.
    pub(super) fn arrange(&mut self, live: &BTreeSet<Variable>) -> Layouts {
        match self {
            Self::Read(read) => read.arrange(live),
            Self::Unit => Layouts::default(),
            Self::Input(input) => input.arrange(live),
            Self::Map(map) => map.arrange(live),
            Self::Explode(explode) => explode.arrange(live),
            Self::Union(union) => union.arrange(live),
            Self::Join(join) => join.arrange(live),
            Self::Group(group) => group.arrange(live),
            Self::Counts(counts) => counts.arrange(),
            Self::Rank(rank) => rank.arrange(live),
            Self::Result(rows) => rows.arrange(),
        }
    }

    pub(super) fn has_state(&self) -> bool {
        match self {
            Self::Read(_) | Self::Unit | Self::Map(_) | Self::Explode(_) | Self::Union(_) => false,
            Self::Input(input) => input.is_table,
            _ => true,
        }
    }

    /// Returns the key by which the rows of an input come to a worker.
    pub(super) fn key(&self, port: usize) -> &[KeyPart] {
        match self {
            Self::Join(join) => &join.sides[port].key,
            Self::Group(group) => &group.key,
            Self::Counts(counts) => &counts.keys[port],
            Self::Rank(rank) => &rank.key,
            Self::Result(rows) => &rows.key,
            _ => &[],
        }
    }

    /// Applies `changes`, which are in the order of their arrival.
    pub(super) fn apply(&self, work: &mut Work<'_, '_>, mut changes: Vec<Change>) -> Result {
        match self {
            Self::Input(input) => input.apply(work, &mut changes),
            _ => by_key(&mut changes).try_for_each(|changes| match self {
                Self::Join(join) => join.apply(work, changes),
                Self::Group(group) => group.apply(work, changes),
                Self::Counts(counts) => counts.apply(work, changes),
                Self::Rank(rank) => rank.apply(work, changes),
                Self::Result(rows) => rows.apply(work, changes),
                _ => unreachable!("only a step with state gets changes"),
            }),
        }
    }

    /// Returns the step's line in `EXPLAIN`. `names` has the streams and tables.
    pub(super) fn describe(&self, names: &[String]) -> String {
        match self {
            Self::Read(read) => format!("SOURCE {}", names[read.source]),
            Self::Unit => "ONE ROW".to_owned(),
            Self::Input(input) => input.describe(),
            Self::Map(map) => map.describe(),
            Self::Explode(_) => "FLAT MAP".to_owned(),
            Self::Union(union) if union.inputs.len() == 1 => "COPY".to_owned(),
            Self::Union(_) => "UNION ALL".to_owned(),
            Self::Join(join) => join.describe(),
            Self::Group(group) => group.describe(),
            Self::Counts(counts) => counts.describe().to_owned(),
            Self::Rank(rank) => rank.describe(),
            Self::Result(_) => "RESULT".to_owned(),
        }
    }
}

impl Step {
    /// Tells whether a change may come for this input.
    pub(super) fn takes(&self, port: usize) -> bool {
        match &self.operation {
            Operation::Input(input) => input.is_table && port < input::PORTS,
            other => other.has_state() && port < self.widths.len(),
        }
    }
}

impl Work<'_, '_> {
    fn emit(&mut self, row: &mut [Value], weight: i64) -> Result {
        self.outlet.emit(row, weight)
    }

    fn evaluator(&mut self) -> &mut Evaluator {
        &mut self.outlet.router.evaluator
    }

    /// Reads the row of `change`.
    fn values(&self, change: &Change) -> Result<Vec<Value>> {
        change.values(self.outlet.circuit.steps[self.outlet.step].widths[change.port])
    }

    /// Returns the store's key for `key` in one of the step's collections.
    fn address(&self, collection: usize, key: &[u8]) -> Vec<u8> {
        address(self.outlet.step, collection, key)
    }

    fn bag(&mut self, collection: usize, key: &[u8], merges_ties: bool) -> Result<Bag> {
        let address = self.address(collection, key);
        Bag::open(&mut self.state, address, merges_ties)
    }
}

/// Returns the changes of each key, in the order in which they are now.
fn by_key(changes: &mut [Change]) -> impl Iterator<Item = &[Change]> {
    changes.sort_by(|a, b| a.key.cmp(&b.key));
    changes.chunk_by(|a, b| a.key == b.key)
}

/// Joins `conditions` for `EXPLAIN`, after `prefix` if there are any.
fn conditions_text(prefix: &str, conditions: &[super::Formula]) -> String {
    let texts = Vec::from_iter(conditions.iter().map(ToString::to_string));
    if texts.is_empty() {
        String::new()
    } else {
        format!("{prefix}{}", texts.join(" AND "))
    }
}
