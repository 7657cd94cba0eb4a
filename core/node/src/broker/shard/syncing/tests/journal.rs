//! The reuse of a journal's halves.

use ottla_base::ids::LogDirId;
use ottla_log::{LogStore as _, journal};

use super::harness::{Broker, HALF_BYTES};
use crate::broker::Message;
use crate::broker::journal::JournalEvent;

/// The size of a value of which three fit into a half, and four do not.
const QUARTER_BYTES: usize = HALF_BYTES / 4;

#[test]
fn a_half_is_not_reused_before_its_segments_are_synced() {
    let mut broker = Broker::with_journal_entry();
    for _ in 0..8 {
        broker.produce(QUARTER_BYTES);
        broker.end_syncs_but_maintenance();
    }
    broker.assert_committed_records_are_durable();

    broker.end_syncs();
    assert_eq!(broker.committed(), 11);
}

#[test]
fn a_commit_that_is_larger_than_a_half_is_durable() {
    let mut broker = Broker::with_journal_entry();
    // The last of these begins the second half.
    for _ in 0..4 {
        broker.produce(QUARTER_BYTES);
        broker.end_syncs();
    }

    // While the first record is synced, the others gather for one commit.
    for size in [10, QUARTER_BYTES, QUARTER_BYTES, 2 * QUARTER_BYTES - 100] {
        broker.produce(size);
    }
    broker.end_syncs_but_maintenance();
    assert_eq!(broker.committed(), 11);
    broker.assert_committed_records_are_durable();
}

#[test]
fn a_torn_first_frame_of_a_reused_half_is_not_taken_for_damage() {
    let mut broker = Broker::with_journal_entry();
    for _ in 0..6 {
        broker.produce(QUARTER_BYTES);
        broker.end_syncs();
    }

    // The frame has two pages, and the second may reach the disk without the first.
    broker.produce(QUARTER_BYTES);
    broker.assert_committed_records_are_durable();
}

#[test]
fn a_renewal_removes_the_file_and_loses_no_record_that_arrives_meanwhile() {
    let has_file = |broker: &mut Broker| {
        let files = broker.disk.list("first").unwrap();
        files
            .iter()
            .any(|file| journal::path("first").ends_with(&file.name))
    };
    let renew = |broker: &mut Broker| {
        let event = Message::Journal(LogDirId(0), JournalEvent::Renew);
        broker.with(|_, cx| cx.effects.tell(event));
    };
    let mut broker = Broker::with_journal_entry();
    assert!(has_file(&mut broker));
    renew(&mut broker);
    broker.end_syncs();
    assert!(!has_file(&mut broker));
    broker.assert_committed_records_are_durable();

    for round in 0..12 {
        broker.produce(10);
        if round % 5 == 3 {
            renew(&mut broker);
        }
        broker.end_sync();
        broker.assert_committed_records_are_durable();
    }
    broker.end_syncs();
    assert_eq!(broker.committed(), 15);
}
