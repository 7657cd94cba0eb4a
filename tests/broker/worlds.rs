//! Whole runs of the simulated cluster. The smaller simulators have theirs among their unit tests.

use ottla_sim::cluster::{Preset, Trim, play};

/// The phase `sim` plays the seeds from 0 on.
#[test]
fn simulated_clusters_keep_their_promises() {
    for seed in 20..22 {
        let violations = play(Preset::World, seed, None, Trim::default()).violations;
        assert!(violations.is_empty(), "seed {seed}: {violations:#?}");
    }
}
