//! The changes that wait until a partition's entries in the journal are released.

use ottla_base::ids::LogDirId;
use ottla_base::time::Instant;
use ottla_log::LogStore as _;
use ottla_protocol::ErrorCode;
use ottla_record::BatchOptions;

use super::harness::{Broker, batch, recover};
use crate::broker::shard::fixture::PARTITION;
use crate::machine::Waiter;
use crate::partition::{LeaderData, RepairAction};

#[test]
fn a_truncated_log_takes_no_records_that_its_entries_would_contradict() {
    let mut broker = Broker::with_journal_entry();
    broker.truncate_to(2);
    broker.lead();
    let is_accepted = broker.produce(20);
    broker.assert_committed_records_are_durable();
    assert!(!is_accepted);

    broker.end_syncs();
    assert!(broker.produce(20));
}

#[test]
fn records_that_were_truncated_at_the_recovery_point_do_not_contradict_later_entries() {
    let mut broker = Broker::with_journal_entry();
    broker.truncate_to(1);
    broker.end_syncs();

    // Compaction has rewritten the leader's batch, which keeps its offsets and its leader epoch.
    let options = BatchOptions {
        base_offset: 1,
        partition_leader_epoch: 0,
        ..BatchOptions::default()
    };
    let data = LeaderData {
        records: batch(options, 5),
        high_watermark: 2,
        log_start_offset: 0,
        diverging: None,
    };
    broker.with_partition(|partition, cx| partition.follow(cx, &data));
    broker.end_syncs();

    assert_eq!(broker.committed(), 2);
    broker.assert_committed_records_are_durable();
}

#[test]
fn a_moved_replica_leaves_no_entries_in_its_former_journal() {
    let mut broker = Broker::with_journal_entry();
    broker.begin_move();
    // The first directory is slow, so the copy is synced before the log is.
    let log_sync = broker.hold_syncs();
    for _ in 0..4 {
        broker.step_move();
        broker.end_syncs();
    }

    broker.resume_syncs(log_sync);
    for _ in 0..4 {
        broker.end_syncs();
        broker.step_move();
    }

    assert_eq!(broker.partition().log_dir(), LogDirId(1));
    broker.assert_committed_records_are_durable();
}

#[test]
fn a_removed_replica_leaves_no_entries_in_the_journal() {
    let mut broker = Broker::with_journal_entry();
    broker.with(|shard, cx| shard.remove(cx, PARTITION, ErrorCode::NotLeaderOrFollower));
    broker.end_syncs();

    for disk in broker.after_power_losses() {
        let doubts = recover(disk).doubts;
        assert!(doubts.is_empty(), "{doubts:?}");
    }
}

#[test]
fn the_repair_of_a_segment_waits_for_the_release_of_its_entries() {
    let mut broker = Broker::with_journal_entry();
    broker.with_partition(|partition, cx| {
        let segment = cx.store.open("first/t-0/00000000000000000000.log").unwrap();
        // This is in the second batch.
        cx.store.flip(&segment, partition.size() / 2, 0);
        partition.suspect(Instant(0), 0..3);
    });

    let next_action = |broker: &mut Broker| {
        (0..8).find_map(|_| broker.with_partition(|partition, cx| partition.step_repair(cx)))
    };

    assert!(next_action(&mut broker).is_none());
    while broker.end_sync_of(|waiter| matches!(waiter, Waiter::Shard(_))) {}
    assert!(next_action(&mut broker).is_none());

    broker.end_syncs();
    assert!(matches!(
        next_action(&mut broker),
        Some(RepairAction::Fetch {
            broker: 2,
            offset: 1
        })
    ));
}
