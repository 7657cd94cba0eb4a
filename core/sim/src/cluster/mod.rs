//! The one scenario of clusters. Each seed draws some of all workloads, settings, operations and
//! faults, and all checkers hold the run against a model of what it must keep.
//!
//! Every step of a run draws from a generator of its own, so that the faults of some steps can be
//! left out while the others stay what they were: that is how a failing seed is made small
//! ([`shrink`]).

mod accidents;
mod admin;
mod checkers;
mod damage;
mod disks;
mod ending;
mod fault;
mod growth;
mod inspection;
mod ledger;
mod lookups;
mod mistakes;
mod model;
mod nemesis;
pub(crate) mod nodes;
mod operation;
mod operator;
mod parting;
mod plan;
mod promises;
mod protocols;
mod scenario;
mod workloads;

pub use fault::Fault;
use ottla_base::planted::Mutation;
#[doc(hidden)]
pub use plan::{Feature, Preset};
pub use promises::Promise;
pub use protocols::Protocols;
pub use scenario::{Report, Scenario, Trim};

/// Runs a seed, with a bug planted or without, and with all of its faults or with some.
#[doc(hidden)]
pub fn play(preset: Preset, seed: u64, mutation: Option<Mutation>, trim: Trim) -> Report {
    let mut scenario = Scenario::start(preset, seed, mutation, trim);
    while scenario.step() {}
    scenario.report()
}

/// Plays [`Preset::Cluster`] with classic groups.
#[doc(hidden)]
pub fn run(seed: u64, mutation: Option<Mutation>, trim: Trim) -> Report {
    run_with(seed, mutation, trim, Protocols::Classic)
}

/// Plays [`Preset::Cluster`].
#[doc(hidden)]
pub fn run_with(seed: u64, mutation: Option<Mutation>, trim: Trim, protocols: Protocols) -> Report {
    play(Preset::Cluster(protocols), seed, mutation, trim)
}

/// Leaves out whatever a failing seed does not need in order to fail.
pub fn shrink(fails: impl Fn(Trim) -> bool) -> Trim {
    let mut trim = Trim::default();
    while trim.steps > 1 && fails(Trim { steps: trim.steps / 2, ..trim }) {
        trim.steps /= 2;
    }
    while trim.steps > 1 && fails(Trim { steps: trim.steps - 1, ..trim }) {
        trim.steps -= 1;
    }
    for step in (0..trim.steps).rev() {
        let fewer = Trim { without: trim.without | 1 << step, ..trim };
        if fails(fewer) {
            trim = fewer;
        }
    }
    trim
}
