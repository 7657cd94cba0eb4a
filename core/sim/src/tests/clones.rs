//! A clone of a running scenario continues exactly as its original does.

use crate::cluster::{Preset, Scenario, Trim};

/// Clones are taken with frames, syncs and timers on their way.
#[test]
fn a_clone_in_the_middle_of_the_faults_goes_on_the_same_way() {
    compare_clones(14);
}

#[test]
#[ignore = "further clones, which the phase `slow` plays"]
fn every_clone_goes_on_the_same_way() {
    compare_clones(5);
}

/// Takes a clone after every `stride` steps, and plays each to its end.
fn compare_clones(stride: usize) {
    let mut original = Scenario::start(Preset::Broker, 9, None, Trim::default());
    let mut clones = Vec::new();
    let mut steps = 0;
    while original.step() {
        steps += 1;
        if steps % stride == 0 {
            assert!(original.world.pending_events() > 0);
            clones.push(original.clone());
        }
    }

    let report = original.report();
    assert_eq!(report.violations, []);
    assert!(report.faults.len() > 5, "{:?}", report.faults);
    assert!(clones.len() > 1);
    for mut clone in clones {
        while clone.step() {}
        assert_eq!(clone.report(), report);
    }
}
