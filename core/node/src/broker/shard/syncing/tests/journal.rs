//! The reuse of a journal's halves.

use super::harness::{Broker, HALF_BYTES};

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
