use std::collections::BTreeSet;

use ottla_base::rng::Rng;
use ottla_base::time::Instant;
use ottla_log::LogStore as _;
use ottla_node::quorum::{QuorumState, join, metadata_dir};
use ottla_planted::Planted;

use super::{Ensemble, Promise, run};

/// Unoptimised builds run few; `cargo xtask sim --zookeeper` runs many.
const SEEDS: u64 = 3;

#[test]
fn a_few_seeds_keep_every_promise() {
    let mut resumed = 0;
    let mut exercised = BTreeSet::new();
    for seed in 0..SEEDS {
        let report = run(seed, None);
        assert_eq!(report.promises.violations, [], "seed {seed}");
        assert!(
            report.writes > 100 && report.events > 100,
            "seed {seed}: {report:?}"
        );
        exercised.extend(report.promises.exercised.into_keys());
        resumed += report.resumed;
    }

    assert!(
        resumed > 10 && exercised.len() == Promise::ALL.len(),
        "{resumed} {exercised:?}"
    );
}

/// A server's first records name the voters. This seed's power loss takes them and leaves the
/// directory, and the server must not then form an ensemble of its own.
#[test]
fn a_server_that_loses_its_power_while_it_is_founded_joins_the_others() {
    let Ensemble { mut world, .. } = Ensemble::start(&mut Rng::from_seed(33), Planted::new(None));
    world.power_loss(1);
    world.run_until(Instant(1_500_000));
    world.start_host(1).expect("it starts again");
    world.run_until(Instant(2_500_000));

    let leaders = world.hosts().map(|(_, host)| {
        let path = join(&metadata_dir(&host.config), "zookeeper/quorum-state");
        let text = String::from_utf8(host.store.clone().read(&path).expect("it is there"));
        QuorumState::parse(&text.expect("it is text"))
            .expect("it is whole")
            .leader_id
    });
    let leaders: BTreeSet<i32> = leaders.collect();
    assert!(
        leaders.len() == 1 && leaders.first() > Some(&0),
        "{leaders:?}"
    );
}
