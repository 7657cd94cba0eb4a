//! Requests in flight while a stopping leader hands over.

use ottla_base::rng::Rng;
use ottla_planted::{Mutation, Planted};
use ottla_protocol::ErrorCode;
use ottla_protocol::records::metadata::{BrokerRegistrationChangeRecord, PartitionChangeRecord};

use super::cluster::{Cluster, ID, TOPIC_ID, unchanged};
use super::{cluster, with_min_isr};
use crate::metadata::MetadataRecord;
use crate::partition::api::{DataRequest, DeleteRecordsPart};

/// Broker 1 hands over to broker 2, as the controller writes it down.
fn leaving() -> Vec<MetadataRecord> {
    let leaves = BrokerRegistrationChangeRecord {
        broker_id: 1,
        broker_epoch: 10,
        in_controlled_shutdown: 1,
        ..BrokerRegistrationChangeRecord::default()
    };
    let change = PartitionChangeRecord {
        topic_id: TOPIC_ID,
        leader: 2,
        isr: Some(vec![2, 3]),
        ..unchanged()
    };
    vec![leaves.into(), change.into()]
}

fn leave(cluster: &mut Cluster) {
    cluster.publish(leaving());
    cluster.settle();
}

#[test]
fn what_the_next_leader_commits_is_acknowledged() {
    let mut cluster = cluster();
    cluster.settle();
    let number = cluster.produce(1, -1, 10);

    // The followers take it; that they have it is said with their next fetch, which is to the next
    // leader.
    cluster.rounds = Some(1);
    while cluster.ends(2) != (1, 0) || cluster.ends(3) != (1, 0) {
        cluster.settle();
    }
    assert_eq!(cluster.ends(1), (1, 0));

    cluster.publish(leaving());
    cluster.rounds = None;
    cluster.advance(1_000);
    assert_eq!(cluster.produced(number).unwrap().unwrap().base_offset, 0);
    cluster.assert_identical();
}

#[test]
fn what_the_next_leader_does_not_have_is_refused() {
    let mut cluster = cluster();
    cluster.settle();
    cluster.rounds = Some(0);
    let number = cluster.produce(1, -1, 10);
    cluster.publish(leaving());
    assert!(cluster.produced(number).is_none());

    cluster.rounds = None;
    cluster.advance(1_000);
    assert_eq!(
        cluster.produced(number).unwrap().unwrap_err().code,
        ErrorCode::NotLeaderOrFollower
    );
    assert_eq!(cluster.ends(1), (0, 0));
}

#[test]
fn what_the_next_leader_has_deleted_is_not_taken_for_committed() {
    let mut cluster = cluster();
    cluster.settle();
    cluster.rounds = Some(0);
    let number = cluster.produce(1, -1, 10);
    cluster.publish(leaving());
    cluster.rounds = None;
    cluster.cut(1, 2);
    for _ in 0..3 {
        cluster.produce(2, -1, 10);
    }

    cluster.advance(1_000);
    let parts = vec![DeleteRecordsPart {
        index: 0,
        partition: ID,
        offset: 2,
    }];
    cluster.ask(
        2,
        DataRequest::DeleteRecords {
            timeout_ms: 1_000,
            parts,
        },
    );

    assert!(cluster.produced(number).is_none());
    cluster.cut.clear();
    cluster.advance(2_000);
    assert_eq!(cluster.replica(1).log_start_offset(), 2);
    assert_eq!(
        cluster.produced(number).unwrap().unwrap_err().code,
        ErrorCode::NotLeaderOrFollower
    );
}

/// Writes, cuts and deletions around a hand-over. Returns an offset that was acknowledged twice.
fn acknowledged_twice(seed: u64, planted: Planted) -> Option<i64> {
    let mut rng = Rng::from_seed(seed);
    let mut cluster = Cluster::of("t", planted, |_| {});
    cluster.settle();
    cluster.rounds = Some(rng.below(3) as usize);
    let mut numbers = vec![cluster.produce(1, -1, 10)];
    cluster.publish(leaving());
    cluster.rounds = None;
    if rng.chance(1, 2) {
        cluster.cut(1, 2);
    }

    for _ in 0..12 {
        match rng.below(8) {
            0 => numbers.push(cluster.produce(1, -1, 10)),
            1..4 => numbers.push(cluster.produce(2, -1, 10)),
            4 | 5 => cluster.advance(100 * rng.below(6)),
            6 => {
                let parts = vec![DeleteRecordsPart {
                    index: 0,
                    partition: ID,
                    offset: cluster.ends(2).1,
                }];
                cluster.ask(
                    2,
                    DataRequest::DeleteRecords {
                        timeout_ms: 1_000,
                        parts,
                    },
                );
            }
            _ => cluster.cut.clear(),
        }
    }

    cluster.cut.clear();
    cluster.advance(6_000);
    let answers = numbers
        .into_iter()
        .map(|number| cluster.produced(number).expect("an answer"));
    let mut offsets: Vec<i64> = answers
        .flatten()
        .map(|produced| produced.base_offset)
        .collect();
    offsets.sort_unstable();
    offsets
        .windows(2)
        .find(|pair| pair[0] == pair[1])
        .map(|pair| pair[0])
}

#[test]
fn no_offset_is_acknowledged_by_both_leaders() {
    for seed in 0..40 {
        assert_eq!(
            acknowledged_twice(seed, Planted::default()),
            None,
            "seed {seed}"
        );
    }

    let planted = Planted::new(Some(Mutation::DeletedTakenForCommitted));
    assert_eq!(
        acknowledged_twice(0, planted).is_some(),
        Mutation::AVAILABLE
    );
}

#[test]
fn what_comes_later_is_passed_on_in_its_order() {
    let mut cluster = with_min_isr();
    leave(&mut cluster);
    let numbers: Vec<_> = (0..20)
        .map(|n| (cluster.produce(1, [-1, 1, 0][n % 3], 10 + n), n))
        .collect();
    cluster.advance(1_000);

    for (number, offset) in numbers {
        assert_eq!(
            cluster.produced(number).unwrap().unwrap().base_offset,
            offset as i64
        );
    }
    cluster.assert_identical();
    assert_eq!(cluster.ends(2), (20, 20));
}

#[test]
fn what_cannot_be_passed_on_times_out() {
    let mut cluster = cluster();
    leave(&mut cluster);
    cluster.cut(1, 2);
    let numbers = [cluster.produce(1, -1, 10), cluster.produce(1, -1, 10)];
    cluster.advance(4_900);
    assert!(cluster.produced(numbers[0]).is_none());

    cluster.advance(200);
    for number in numbers {
        assert_eq!(
            cluster.produced(number).unwrap().unwrap_err().code,
            ErrorCode::RequestTimedOut
        );
    }

    // The batch is gone, and is not forwarded after its producer has stopped waiting.
    cluster.cut.clear();
    cluster.advance(2_000);
    assert_eq!(cluster.ends(2), (0, 0));
    let number = cluster.produce(1, -1, 10);
    cluster.advance(1_000);
    assert_eq!(cluster.produced(number).unwrap().unwrap().base_offset, 0);
}

#[test]
fn what_the_next_leader_refuses_is_refused() {
    let mut cluster = Cluster::new(|config| config.topic_defaults.min_insync_replicas = 3);
    leave(&mut cluster);
    let number = cluster.produce(1, -1, 10);
    cluster.advance(100);
    assert_eq!(
        cluster.produced(number).unwrap().unwrap_err().code,
        ErrorCode::NotEnoughReplicas
    );
}

#[test]
fn one_that_stays_refuses_what_another_leads() {
    let mut cluster = cluster();
    cluster.elect(2, &[1, 2, 3]);
    let number = cluster.produce(1, -1, 10);
    assert_eq!(
        cluster.produced(number).unwrap().unwrap_err().code,
        ErrorCode::NotLeaderOrFollower
    );
}
