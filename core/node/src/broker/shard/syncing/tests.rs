//! The records that a shard counts as durable, checked against power losses of a simulated disk.

mod harness;
mod journal;
mod release;

use ottla_base::ids::LogDirId;
use ottla_log::LogStore as _;
use ottla_log::sim_disk::Trouble;
use ottla_protocol::ErrorCode;
use ottla_record::BatchOptions;

use self::harness::{Broker, batch};
use crate::broker::shard::fixture::PARTITION;

#[test]
fn a_sync_that_succeeds_after_a_failed_one_commits_nothing() {
    let mut broker = Broker::new("batch");
    broker.produce(10_000);
    broker.produce(10);
    broker.disk.trouble(0, Some(Trouble::SyncFails));
    assert_eq!(broker.end_syncs(), 2);

    broker.assert_committed_records_are_durable();
    assert_eq!(broker.partition().recovery_point(), 1);
}

#[test]
fn the_sync_of_a_removed_replica_commits_nothing_of_its_successor() {
    let mut broker = Broker::new("batch");
    broker.produce(10);
    broker.with(|shard, cx| {
        shard.remove(cx, PARTITION, ErrorCode::NotLeaderOrFollower);
        shard.reapply_metadata(cx, vec![PARTITION]);
    });
    assert!(broker.produce(10));

    broker.end_sync();
    assert_eq!(broker.committed(), 0);
    broker.end_syncs();
    assert_eq!(broker.committed(), 1);
}

#[test]
fn committed_records_are_durable_at_every_step_of_a_move() {
    let mut broker = Broker::new("batch");
    broker.begin_move();
    for _ in 0..5 {
        broker.step_move();
        broker.end_sync();
        broker.assert_committed_records_are_durable();
    }
    assert_eq!(broker.partition().log_dir(), LogDirId(1));
    assert!(broker.disk.list("first/t-0").is_err());
}

#[test]
fn entries_from_before_a_truncation_commit_no_later_record() {
    let mut broker = Broker::with_journal_entry();
    broker.truncate_to(2);
    broker.end_syncs();
    broker.lead();
    assert!(broker.produce(20));

    assert_eq!(broker.committed(), 2);
    broker.end_syncs();
    assert_eq!(broker.committed(), 3);
}

#[test]
fn records_whose_sync_a_truncation_has_voided_are_synced_again() {
    let mut broker = Broker::new("journal");
    // The first record of an epoch begins a sync of the partition's files.
    broker.lead();
    broker.with_partition(|partition, cx| {
        for _ in 0..2 {
            partition
                .produce(cx, 9, -1, &batch(BatchOptions::default(), 10))
                .unwrap();
        }
    });
    broker.truncate_to(2);
    broker.end_syncs();

    let position = broker.partition().fetch_position();
    assert_eq!(position.map(|position| position.fetch_offset), Some(2));
}

#[test]
fn the_first_record_of_a_leader_epoch_is_committed_with_its_epoch_file() {
    let mut broker = Broker::with_journal_entry();
    broker.lead();
    broker.produce(10);
    broker.end_syncs();

    assert_eq!(broker.committed(), 4);
    for mut disk in broker.after_power_losses() {
        assert_eq!(
            disk.read("first/t-0/leader-epoch-checkpoint").unwrap(),
            b"0\n2\n0 0\n1 3\n"
        );
    }
}

#[test]
fn a_record_whose_leader_epoch_found_no_room_is_committed_once_there_is_room() {
    let mut broker = Broker::new("journal");
    broker.lead();
    let batch_bytes = batch(BatchOptions::default(), 10).len();
    broker
        .disk
        .trouble(0, Some(Trouble::Full(batch_bytes as u64)));
    assert!(broker.produce(10));

    broker.end_syncs();
    assert_eq!(broker.committed(), 1);

    broker.disk.trouble(0, None);
    broker.with(|shard, cx| shard.flush(cx, PARTITION));
    broker.end_syncs();
    assert_eq!(broker.committed(), 2);
}

#[test]
fn appends_during_a_sync_of_the_partitions_files_share_one_entry() {
    let mut broker = Broker::with_journal_entry();
    broker.lead();
    for _ in 0..5 {
        broker.produce(10);
    }

    // The files with the first record, the release, and the entry with the other records.
    assert_eq!(broker.end_syncs(), 3);
    assert_eq!(broker.committed(), 8);
}
