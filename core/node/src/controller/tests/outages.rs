//! The elections after all brokers that sync have stopped at once.

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::BrokerRegistrationRequest;
use ottla_protocol::messages::broker_registration_request::Feature;

use super::alter_partition::ask_for;
use super::harness::{Harness, registration};
use crate::metadata::features::SYNCS;

/// Starts a broker that syncs, whose disks say that it last stopped cleanly in `previous_epoch`.
fn start(harness: &mut Harness, broker: i32, life: u128, previous_broker_epoch: i64) {
    let mut request = BrokerRegistrationRequest {
        previous_broker_epoch,
        ..registration(broker, life)
    };
    request.features.push(Feature {
        name: SYNCS.into(),
        ..Feature::default()
    });
    assert_eq!(harness.register(&request).0, ErrorCode::None);
    assert!(!harness.beat(broker, |_| ()).is_fenced);
}

/// Returns a new controller that has waited in vain for the three replicas' brokers.
fn after_outage(minimum: &str) -> Harness {
    let mut harness = Harness::new();
    (1..=3).for_each(|broker| start(&mut harness, broker, 1, -1));
    harness.topic(&[&[3, 2, 1]]);
    harness.set("min.insync.replicas", minimum);
    let mut harness = harness.fail_over();
    harness.wait(20_000);
    assert_eq!(harness.shape(0), "-1 [] [1, 2, 3]");
    harness
}

#[test]
fn a_synced_replica_proposes_the_leader_and_that_election_is_clean() {
    let mut harness = after_outage("2");
    start(&mut harness, 1, 2, -1);
    assert_eq!(
        ask_for(&mut harness, &[2]).0,
        ErrorCode::InvalidRequest,
        "2 is fenced"
    );
    start(&mut harness, 2, 2, -1);
    assert_eq!(harness.shape(0), "-1 [] [3]");

    assert_eq!(ask_for(&mut harness, &[2]).0, ErrorCode::NewLeaderElected);
    assert_eq!(harness.shape(0), "2 [2] [3]");
    assert_eq!(harness.partition(0).leader_recovery_state, 0);
}

#[test]
fn a_replica_whose_disks_are_from_an_earlier_run_proposes_nothing() {
    let mut harness = after_outage("2");
    let earlier_epoch = harness.broker(1).epoch + 1_000;
    start(&mut harness, 1, 2, earlier_epoch);
    assert_eq!(ask_for(&mut harness, &[1]).0, ErrorCode::InvalidRequest);
}

#[test]
fn a_leader_that_commits_alone_leaves_no_replica_eligible() {
    let mut harness = after_outage("1");
    harness.beat(3, |_| ());
    assert_eq!(harness.shape(0), "3 [3] []");
}
