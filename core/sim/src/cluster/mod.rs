//! The simulation scenario for clusters. Each seed draws some of the workloads, settings,
//! operations and faults, and the checkers compare the run with a model of the data that it must
//! keep.
//!
//! Every step of a run has its own random generator, so that the faults of some steps can be left
//! out without changing the others. That is how [`shrink`] minimizes a failing seed.

mod accidents;
mod admin;
mod broker_disks;
mod checkers;
mod damage;
mod disks;
mod durability;
mod ending;
mod fault;
mod file_edits;
mod growth;
mod inspection;
mod ledger;
mod lookups;
mod mistakes;
mod model;
mod mounts;
mod nemesis;
pub(crate) mod nodes;
mod operation;
mod operator;
mod outage;
mod parting;
mod plan;
mod promises;
mod protocols;
mod restarts;
mod scenario;
mod workloads;

pub use fault::Fault;
use ottla_planted::Mutation;
pub use plan::{Feature, Preset};
pub use promises::Promise;
pub use protocols::Protocols;
pub use scenario::{Report, Scenario, Trim};

/// Runs one cluster simulation from `seed` and returns its report. `mutation` injects a deliberate
/// bug. `trim` limits the steps and faults, to minimise a failing run.
pub fn play(preset: Preset, seed: u64, mutation: Option<Mutation>, trim: Trim) -> Report {
    let mut scenario = Scenario::start(preset, seed, mutation, trim);
    while scenario.step() {}
    scenario.report()
}

/// Minimises a failing simulation run, by shortening it and then leaving out individual steps and
/// faults. `fails` tells whether the same seed still fails with a given reduction.
pub fn shrink(fails: impl Fn(Trim) -> bool) -> Trim {
    let mut trim = Trim::default();
    while trim.steps > 1
        && fails(Trim {
            steps: trim.steps / 2,
            ..trim
        })
    {
        trim.steps /= 2;
    }

    while trim.steps > 1
        && fails(Trim {
            steps: trim.steps - 1,
            ..trim
        })
    {
        trim.steps -= 1;
    }

    for step in (0..trim.steps).rev() {
        let fewer = Trim {
            without: trim.without | 1 << step,
            ..trim
        };
        if fails(fewer) {
            trim = fewer;
        }
    }
    trim
}
