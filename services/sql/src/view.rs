//! Views: the result of a bounded query, kept up to date as its inputs change.
//!
//! The bounded planner builds a [`Graph`] of steps. A step takes *changes* and gives changes. A
//! change is a row with a weight, which is negative if the row is taken back. So an update is two
//! changes, and the order in which different tasks send theirs does not affect the result.
//!
//! All steps run in each *worker*, which is a task of Streams. A step with state gets each change
//! in the worker that owns its key: directly, or else in a batch through the exchange topic.

mod bag;
mod batch;
mod circuit;
mod feeder;
mod formula;
mod graph;
mod keys;
mod plan;
mod relation;
mod router;
mod state;
mod steps;
mod worker;

pub(crate) use self::batch::fuzz_batch;
pub(crate) use self::feeder::Feeder;
pub(crate) use self::formula::{Formula, Place, Test};
pub(crate) use self::graph::{Graph, Side};
pub(crate) use self::keys::{Equality, KeyPart};
pub(crate) use self::plan::{Query, ViewPlan};
pub(crate) use self::relation::{Relation, Variable};
pub(crate) use self::state::STATE_STORE;
pub(crate) use self::steps::{Call, Function, Multiplicity, Ranking, Shape};
pub(crate) use self::worker::{Output, Worker};
