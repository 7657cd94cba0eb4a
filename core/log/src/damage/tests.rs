//! Two replicas of a log, of which one is damaged.

use std::io::IoSlice;

use super::*;
use crate::tests::{DIR, append, batch, batch_of, fresh, now, options, read_bases, small};
use crate::{FetchIsolation, LogConfig, MemoryStore, OpenLog, Recovery};
use ottla_record::{Batch, BatchBuilder, BatchOptions, Compressors, EndTxnMarker};

#[derive(Clone)]
struct Replica {
    store: MemoryStore,
    log: Log<MemoryStore>,
}

fn first_segment() -> String {
    format!("{DIR}/{:020}.log", 0)
}

/// Five batches of two records, all in the active segment.
fn plain() -> Replica {
    Replica::of(&vec![batch(2, 30, 0); 5])
}

fn batch_bytes() -> usize {
    batch(2, 30, 0).size_in_bytes()
}

/// Two records of a transaction.
fn data(base_sequence: i32) -> Batch {
    let options = BatchOptions {
        producer_id: 7,
        producer_epoch: 0,
        base_sequence,
        is_transactional: true,
        ..BatchOptions::default()
    };
    batch_of(options, 2, 30, 0)
}

fn marker(is_commit: bool) -> Batch {
    Batch::read(
        &EndTxnMarker {
            is_commit,
            coordinator_epoch: 0,
        }
        .batch(7, 0, 0, 0),
    )
    .unwrap()
}

impl Replica {
    fn of(batches: &[Batch]) -> Self {
        let (mut store, mut log) = fresh(small());
        for batch in batches {
            append(&mut log, &mut store, batch, 0);
        }
        log.set_high_watermark(log.log_end_offset());
        Self { store, log }
    }

    fn bytes(&mut self) -> Vec<u8> {
        self.store.read(&first_segment()).unwrap()
    }

    fn flipped(&self, position: usize, mask: u8) -> Self {
        self.flipped_in("log", position, mask)
    }

    fn flipped_in(&self, suffix: &str, position: usize, mask: u8) -> Self {
        let mut replica = self.clone();
        let path = format!("{DIR}/{:020}.{suffix}", 0);
        let mut bytes = replica.store.read(&path).unwrap();
        bytes[position] ^= mask;
        let file = replica.store.open(&path).unwrap();
        replica.store.truncate(&file, 0).unwrap();
        replica
            .store
            .append(&file, &[IoSlice::new(&bytes)])
            .unwrap();
        replica
    }

    /// Opens the log as after a kill, with all but its last offset synced and committed.
    fn reopened(mut self) -> Self {
        let synced = self.log.log_end_offset() - 1;
        let options = OpenLog {
            recovery_point: synced,
            high_watermark: synced,
            has_others: true,
            ..options(small())
        };
        self.log = Log::open(&mut self.store, now(0), options).unwrap().0;
        self
    }

    /// Opens the log as a partition does that may be elected.
    fn recover(&mut self, options: OpenLog) {
        let mut recovery = Recovery::start(&mut self.store, now(0), options).unwrap();
        recovery.keep_unsynced_damage();
        recovery.keep_missing_tail();
        while !recovery.step(&mut self.store, u64::MAX).unwrap() {}
        self.log = recovery.finish(&mut self.store, now(0)).unwrap().0;
    }

    fn closed(mut self) -> Self {
        self.log.save_checksums(&mut self.store, true).unwrap();
        self.log.close(&mut self.store, now(0)).unwrap();
        self
    }

    /// Opens a log that was closed.
    fn restarted(mut self) -> Self {
        let recovery_point = self.log.log_end_offset();
        self.recover(OpenLog {
            clean_shutdown: true,
            recovery_point,
            ..options(small())
        });
        self
    }

    fn aborted(&mut self) -> Result<Vec<crate::AbortedTxn>, LogError> {
        self.log.aborted_between(&mut self.store, 0, 0, i64::MAX)
    }

    fn cut_to(&self, bytes: usize) -> Self {
        let mut replica = self.clone();
        let file = replica.store.open(&first_segment()).unwrap();
        replica.store.truncate(&file, bytes as u64).unwrap();
        replica
    }

    fn read(&mut self, offset: i64) -> Result<Bytes, LogError> {
        let read = self.log.read(
            &mut self.store,
            offset,
            1 << 20,
            FetchIsolation::LogEnd,
            true,
            None,
        )?;
        self.log.check_read(&mut self.store, offset, &read, true)?;
        Ok(read
            .records
            .map(|slice| self.store.read_slice(&slice).unwrap())
            .unwrap_or_default())
    }

    fn repair(&mut self, mut source: Option<&mut Self>) {
        let Self { store, log } = self;
        if !log.needs_repair() {
            log.suspect_offsets(0..1);
        }

        let mut repair = Repair::start(store, log, now(0), 0).unwrap().unwrap();
        loop {
            match repair.step(store, log, now(0)).unwrap() {
                RepairStep::Needs(offset) => {
                    let records = source
                        .as_mut()
                        .and_then(|source| source.read(offset).ok())
                        .unwrap_or_default();
                    let committed = source
                        .as_ref()
                        .map_or(0, |source| source.log.high_watermark());
                    if !repair
                        .supply(store, log, &records, Vec::new(), committed)
                        .unwrap()
                    {
                        repair.skip(log, true);
                    }
                }
                RepairStep::Done => return,
                RepairStep::Worked | RepairStep::Sync(_) => {}
            }
        }
    }

    fn damaged_offsets(&self) -> Vec<(i64, i64)> {
        self.log
            .damage()
            .map(|damage| (damage.offsets.start, damage.offsets.end))
            .collect()
    }
}

#[test]
fn any_flipped_bit_is_found_and_repaired_while_running_or_at_a_start() {
    let mut sound = plain();
    // The epoch's sign bit only makes it unknown, and recovery cuts damage that reaches the log's
    // end.
    for position in (0..3 * batch_bytes()).filter(|position| position % batch_bytes() != 12) {
        for mask in [1, 2, 128] {
            let mut running = sound.flipped(position, mask);
            assert!(running.read(0).is_err(), "byte {position} ^ {mask}");
            let is_epoch = (12..16).contains(&(position % batch_bytes()));
            let restarted = (!is_epoch).then(|| running.clone().reopened());
            for mut replica in restarted.into_iter().chain([running]) {
                replica.repair(Some(&mut sound));
                assert!(replica.bytes() == sound.bytes(), "byte {position} ^ {mask}");
                assert!(!replica.log.needs_repair());
                assert_eq!(
                    read_bases(&mut replica.log, &mut replica.store, 6, 1 << 20),
                    [6, 8]
                );
            }
        }
    }
}

#[test]
fn without_a_sound_copy_the_file_is_kept_and_only_the_damage_is_refused() {
    let mut replica = plain().flipped(2 * batch_bytes() + 9, 1);
    let before = replica.bytes();
    replica.repair(None);
    assert_eq!(replica.damaged_offsets(), [(4, 6)]);
    assert!(replica.bytes() == before);

    let batches = [0, 3, 4, 5, 6].map(|offset| {
        replica
            .read(offset)
            .ok()
            .map(|bytes| bytes.len() / batch_bytes())
    });
    assert_eq!(batches, [Some(2), Some(1), None, None, Some(2)]);

    replica
        .log
        .increment_log_start_offset(&mut replica.store, 6)
        .unwrap();
    replica.repair(None);
    assert!(!replica.log.needs_repair());
}

#[test]
fn replicas_that_are_damaged_in_different_places_repair_each_other() {
    let both = plain().flipped(3 * batch_bytes() + 70, 1);
    let mut one = both.flipped(70, 1);
    let mut other = both.flipped(2 * batch_bytes() + 70, 1);
    other.repair(None);
    one.repair(Some(&mut other));
    other.repair(Some(&mut one));
    for mut replica in [one, other] {
        assert_eq!(replica.damaged_offsets(), [(6, 8)]);
        replica.repair(Some(&mut plain()));
        assert!(replica.bytes() == plain().bytes());
    }
}

#[test]
fn among_unsynced_records_a_flipped_bit_is_kept_and_a_lost_sector_ends_the_log() {
    let recovered = |mut replica: Replica| {
        replica.recover(options(small()));
        (replica.log.log_end_offset(), replica.damaged_offsets())
    };
    // The first value is all zeros, and the second all ones.
    let zeros = Replica::of(&[batch(1, 600, 0), batch(1, 1, 0)]);
    assert_eq!(recovered(zeros.flipped(300, 4)), (2, vec![(0, 1)]));
    let ones = Replica::of(&[batch(2, 300, 0), batch(1, 1, 0)]);
    assert_eq!(recovered(ones.flipped(500, 0xff)), (3, vec![(0, 2)]));
    let torn = (480..512).fold(ones, |replica, position| replica.flipped(position, 1));
    assert_eq!(recovered(torn), (0, Vec::new()));
}

#[test]
fn no_flipped_bit_of_an_unsynced_replica_shortens_its_log() {
    let mut sound = plain();
    let is_in_epoch = |position: &usize| (12..16).contains(&(position % batch_bytes()));
    for position in (3 * batch_bytes()..5 * batch_bytes()).filter(|position| !is_in_epoch(position))
    {
        for mask in [1, 2, 128] {
            let mut replica = sound.flipped(position, mask);
            replica.recover(OpenLog {
                has_others: true,
                ..options(small())
            });
            assert_eq!(replica.log.log_end_offset(), 10, "byte {position} ^ {mask}");
            replica.repair(Some(&mut sound));
            assert!(replica.bytes() == sound.bytes(), "byte {position} ^ {mask}");
        }
    }
}

#[test]
fn no_flipped_bit_of_the_offset_index_makes_a_read_skip_records() {
    let mut sound = Replica::of(&vec![batch(1, 30, 0); 9]).closed();
    for bit in 0..128 {
        let mut replica = sound
            .flipped_in("index", bit / 8, 1 << (bit % 8))
            .restarted();
        for offset in (0..9).rev() {
            if let Ok(read) = replica.read(offset) {
                assert_eq!(
                    read,
                    sound.read(offset).unwrap(),
                    "bit {bit}, offset {offset}"
                );
            }
        }
    }
}

#[test]
fn a_flipped_time_index_does_not_age_a_segment_that_ends_in_late_events() {
    let sound = Replica::of(&[7_000, 1, 1].map(|timestamp| batch(1, 200, timestamp))).closed();
    let replica = sound.flipped_in("timeindex", 6, 16).restarted();
    assert_eq!(replica.log.segments()[0].largest_timestamp(), 7_000);
}

#[test]
fn no_flipped_bit_changes_which_transactions_are_aborted() {
    let mut sound = Replica::of(&[data(0), data(2), marker(false)]).closed();
    assert_eq!(sound.aborted().unwrap().len(), 1);
    for position in 0..crate::txn_index::TXN_INDEX_ENTRY_SIZE {
        let mut running = sound.flipped_in("txnindex", position, 2);
        assert_eq!(
            running.clone().restarted().aborted(),
            sound.aborted(),
            "byte {position}"
        );
        let error = running.aborted().unwrap_err();
        assert!(running.log.suspect(&error));
        running.repair(None);
        assert_eq!(running.aborted(), sound.aborted(), "byte {position}");
    }
}

#[test]
fn an_abort_keeps_its_remote_records_when_the_snapshot_is_lost() {
    let mut replica = Replica::of(&[data(0)]);
    let Replica { store, log } = &mut replica;
    log.roll(store, now(0), 2).unwrap();
    append(log, store, &marker(false), 0);
    store.remove(&first_segment()).unwrap();
    store.remove(&log.snapshot_path(2)).unwrap();

    let mut recovery = Recovery::start_tiered(store, now(0), options(small()), true).unwrap();
    while !recovery.step(store, u64::MAX).unwrap() {}
    *log = recovery.finish(store, now(0)).unwrap().0;
    assert_eq!(
        Vec::from_iter(
            replica
                .aborted()
                .unwrap()
                .iter()
                .map(|aborted| aborted.first_offset)
        ),
        [0]
    );
}

#[test]
fn copied_gaps_of_a_topic_that_is_no_longer_compacted_survive_a_kill() {
    let mut replica = Replica::of(&[]);
    for base_offset in [0, 8, 32] {
        let copied = batch_of(
            BatchOptions {
                base_offset,
                ..BatchOptions::default()
            },
            1,
            600,
            0,
        );
        replica
            .log
            .append_as_follower(&mut replica.store, now(0), 0, copied.bytes())
            .unwrap();
    }

    assert!(replica.log.segments().len() > 1);
    replica.recover(options(small()));
    assert_eq!(
        (replica.log.log_end_offset(), replica.log.needs_repair()),
        (33, false)
    );
}

#[test]
fn a_batch_inside_a_value_is_not_taken_for_the_logs_own() {
    for base_offset in 1..5 {
        let holding = |options, value: &[u8]| {
            let mut builder = BatchBuilder::new(options);
            builder.append(0, None, Some(value), &[]);
            builder.build(&Compressors::default())
        };
        let inner = holding(
            BatchOptions {
                base_offset,
                ..BatchOptions::default()
            },
            b"forged",
        );
        let outer = Batch::read(&holding(BatchOptions::default(), &inner)).unwrap();
        let mut sound = Replica::of(&[batch(2, 30, 0), outer, batch(2, 30, 0)]);
        let mut replica = sound.flipped(batch_bytes() + 9, 1);
        replica.repair(Some(&mut sound));
        assert!(replica.bytes() == sound.bytes(), "{base_offset}");
    }
}

#[test]
fn the_header_of_the_last_synced_batch_is_restored() {
    for position in [0, 6, 7, 9, 11, 16] {
        let mut replica = plain().flipped(4 * batch_bytes() + position, 1);
        let options = OpenLog {
            recovery_point: 10,
            high_watermark: 10,
            clean_shutdown: true,
            ..options(small())
        };
        let (log, _) = Log::open(&mut replica.store, now(0), options).unwrap();
        assert!(
            log.log_end_offset() == 10 && replica.bytes() == plain().bytes(),
            "byte {position}"
        );
    }
}

#[test]
fn a_truncation_inside_damage_leaves_no_gap() {
    let mut replica = plain()
        .flipped(batch_bytes() + 9, 1)
        .flipped(2 * batch_bytes() + 9, 1);
    replica
        .log
        .truncate_to(&mut replica.store, now(0), 4)
        .unwrap();
    assert_eq!(replica.log.log_end_offset(), 2);
    assert!(!replica.log.needs_repair());
}

#[test]
fn a_damaged_abort_marker_is_replaced_by_the_old_index_or_waits_for_the_repair() {
    let mut sound = Replica::of(&[
        data(0),
        marker(false),
        data(2),
        marker(true),
        batch(1, 1, 0),
    ]);
    let mut with_snapshot = sound.clone();
    with_snapshot
        .log
        .rest(&mut with_snapshot.store, now(0))
        .unwrap();

    append(
        &mut with_snapshot.log,
        &mut with_snapshot.store,
        &batch(1, 1, 0),
        0,
    );

    let mut decided = with_snapshot.flipped(batch_bytes() + 70, 1).reopened();
    assert_eq!(decided.log.last_stable_offset(), 7);
    assert_eq!(
        decided
            .log
            .aborted_between(&mut decided.store, 0, 0, 7)
            .unwrap()
            .len(),
        1
    );

    let mut replica = sound.flipped(batch_bytes() + 70, 1).reopened().reopened();
    assert_eq!(
        (
            replica.log.log_end_offset(),
            replica.log.last_stable_offset()
        ),
        (7, 0)
    );

    replica.repair(Some(&mut sound));
    assert_eq!(replica.log.last_stable_offset(), 6);
    let aborted = replica
        .log
        .aborted_between(&mut replica.store, 0, 0, 7)
        .unwrap();
    assert_eq!(
        Vec::from_iter(
            aborted
                .iter()
                .map(|aborted| (aborted.first_offset, aborted.last_offset))
        ),
        [(0, 2)]
    );

    assert!(
        replica
            .store
            .open(&format!("{DIR}/{DAMAGED_FILE}"))
            .is_err()
    );
}

#[test]
fn local_retention_keeps_a_damaged_marker_until_its_repair() {
    let mut sound = Replica::of(&[
        data(0),
        marker(false),
        data(2),
        marker(true),
        batch(1, 1, 0),
    ]);
    let mut replica = sound.flipped(batch_bytes() + 70, 1).reopened().reopened();
    replica.log.roll(&mut replica.store, now(0), 7).unwrap();
    replica.log.set_high_watermark(7);
    replica.log.recovery_point = 7;

    let nothing = crate::Retention { ms: -1, bytes: 0 };
    assert_eq!(replica.log.locally_expired_end(now(0), nothing), 0);
    replica.repair(Some(&mut sound));
    assert_eq!(
        (
            replica.log.locally_expired_end(now(0), nothing),
            replica.log.last_stable_offset()
        ),
        (7, 7)
    );
}

#[test]
fn synced_records_that_the_last_file_has_lost_are_copied_again() {
    let mut sound = plain();
    sound.log.close(&mut sound.store, now(0)).unwrap();
    for bytes in [0, 30, 2 * batch_bytes(), 2 * batch_bytes() + 70] {
        for (clean_shutdown, high_watermark) in [(true, 2), (true, 10), (false, 10)] {
            let options = OpenLog {
                recovery_point: 10,
                high_watermark,
                clean_shutdown,
                has_others: true,
                ..options(small())
            };
            let mut replica = sound.cut_to(bytes);
            replica.recover(options);

            let kept = 2 * (bytes / batch_bytes()) as i64;
            assert_eq!(
                replica.damaged_offsets(),
                [(kept, 10)],
                "{bytes} bytes, {high_watermark} committed"
            );

            replica.repair(Some(&mut sound));
            assert!(!replica.log.needs_repair());
            let read =
                [0, 2, 4, 6, 8].map(|offset| replica.read(offset).unwrap().slice(..batch_bytes()));
            assert!(read.concat() == sound.bytes());
        }
    }
}

#[test]
fn a_deleted_topics_checkpoint_adds_no_damage() {
    let mut replica = plain();
    replica.recover(OpenLog {
        recovery_point: 500,
        high_watermark: 500,
        has_others: true,
        ..options(small())
    });
    assert_eq!(
        (replica.log.log_end_offset(), replica.damaged_offsets()),
        (10, Vec::new())
    );
}

#[test]
fn an_emptied_segment_of_a_compacted_log_is_copied_again() {
    let mut sound = plain();
    sound.log.roll(&mut sound.store, now(0), 10).unwrap();
    sound.log.close(&mut sound.store, now(0)).unwrap();
    let mut replica = sound.cut_to(0);
    let options = options(LogConfig {
        compact: true,
        ..small()
    });
    replica.recover(OpenLog {
        recovery_point: 10,
        high_watermark: 10,
        clean_shutdown: true,
        has_others: true,
        ..options
    });
    assert_eq!(replica.damaged_offsets(), [(0, 10)]);
    replica.repair(Some(&mut sound));
    assert!(replica.bytes() == sound.bytes());
}

/// A compacted log with an aborted transaction, in segments that begin at 0, 2, 3, 5 and 6.
fn in_five_segments() -> (Replica, OpenLog) {
    let config = LogConfig {
        compact: true,
        delete: false,
        ..small()
    };
    let (mut store, mut log) = fresh(config.clone());
    for batch in [data(0), marker(false), data(2), marker(true)] {
        append(&mut log, &mut store, &batch, 0);
        log.roll(&mut store, now(0), log.log_end_offset()).unwrap();
    }

    log.set_high_watermark(6);
    let options = OpenLog {
        recovery_point: 6,
        high_watermark: 6,
        clean_shutdown: true,
        has_others: true,
        ..options(config)
    };
    (Replica { store, log }.closed(), options)
}

#[test]
fn a_segment_that_was_removed_from_a_compacted_log_is_copied_again() {
    let (mut sound, options) = in_five_segments();
    for (start, end) in [(0, 2), (2, 3), (3, 5), (5, 6)] {
        for starts in 1..=2 {
            let mut replica = sound.clone();
            replica
                .store
                .remove(&format!("{DIR}/{start:020}.log"))
                .unwrap();
            (0..starts).for_each(|_| replica.recover(options.clone()));
            assert_eq!(replica.damaged_offsets(), [(start, end)]);
            assert!(
                start != 2 || replica.log.last_stable_offset() == 0,
                "the abort is unknown"
            );

            replica.repair(Some(&mut sound));
            assert_eq!(replica.read(start), sound.read(start));
            assert_eq!(
                (
                    replica.aborted().unwrap().len(),
                    replica.log.last_stable_offset()
                ),
                (1, 6)
            );
        }
    }
}

#[test]
fn a_segment_that_another_programs_cleaner_has_removed_is_not_missed() {
    let (Replica { mut store, .. }, options) = in_five_segments();
    store.remove(&format!("{DIR}/{:020}.log", 3)).unwrap();
    let mut recovery = Recovery::start(&mut store, now(0), options).unwrap();
    recovery.set_cleaned_up_to(Some(6));
    while !recovery.step(&mut store, u64::MAX).unwrap() {}
    assert!(
        !recovery
            .finish(&mut store, now(0))
            .unwrap()
            .0
            .needs_repair()
    );
}

/// A copy of a compacted log, with the batches at 2 and 6 in its first segment.
fn with_gaps() -> Replica {
    let mut replica = Replica::of(&[]);
    let Replica { store, log } = &mut replica;
    for kept in plain().bytes().chunks(batch_bytes()).skip(1).step_by(2) {
        log.append_as_follower(store, now(0), i32::MAX, kept)
            .unwrap();
    }
    log.roll(store, now(0), 8).unwrap();
    append(log, store, &batch(2, 30, 0), 0);
    replica
}

#[test]
fn a_base_offset_that_has_flipped_into_a_gap_is_corrected_without_another_replica() {
    let mut sound = with_gaps().closed();
    for (index, offset, mask) in [(0, 2, 1), (0, 2, 2), (1, 6, 2)] {
        let running = sound.flipped(index * batch_bytes() + 7, mask);
        for mut replica in [running.clone().restarted(), running] {
            let error = replica.read(offset).unwrap_err();
            assert!(replica.log.suspect(&error));
            replica.repair(None);
            assert_eq!(replica.read(2), sound.read(2));
            assert!(replica.bytes() == sound.bytes());
        }
    }
}

#[test]
fn a_flipped_bit_in_the_checksums_of_base_offsets_changes_no_read() {
    let mut sound = with_gaps().closed();
    let path = sound.log.path(OFFSET_CHECKSUMS_FILE);
    for flipped in one_bit_flips(&sound.store.read(&path).unwrap()) {
        let mut replica = sound.clone();
        replica.store.write_replacing(&path, &flipped).unwrap();
        assert_eq!(replica.restarted().read(2), sound.read(2));
    }
}

#[test]
fn stale_checksums_do_not_move_an_equal_batch_that_has_superseded_theirs() {
    let compacted = |kept: usize| {
        let mut replica = Replica::of(&[]);
        let Replica { store, log } = &mut replica;
        let records = Bytes::from(plain().bytes())
            .slice(kept * batch_bytes()..)
            .slice(..batch_bytes());
        log.append_as_follower(store, now(0), i32::MAX, &records)
            .unwrap();
        log.roll(store, now(0), log.log_end_offset()).unwrap();
        replica.closed()
    };
    let mut replica = compacted(3);
    let path = replica.log.path(OFFSET_CHECKSUMS_FILE);
    replica
        .store
        .write_replacing(&path, &compacted(1).store.read(&path).unwrap())
        .unwrap();
    assert_eq!(replica.restarted().read(6).unwrap(), compacted(3).bytes());
}

#[test]
fn the_cleaners_checkpoint_explains_the_gaps_that_an_earlier_release_has_left() {
    let Replica { mut store, log } = with_gaps();
    store.remove(&log.path(file_names::COMPACTED_FILE)).unwrap();
    let mut shorter = Replica { store, log }.cut_to(batch_bytes());
    let mut recovery = Recovery::start(&mut shorter.store, now(0), options(small())).unwrap();
    recovery.set_cleaned_up_to(Some(8));
    while !recovery.step(&mut shorter.store, u64::MAX).unwrap() {}
    assert_eq!(
        recovery
            .finish(&mut shorter.store, now(0))
            .unwrap()
            .1
            .truncation,
        None
    );
}

#[test]
fn a_repair_restores_the_start_of_an_epoch_that_damage_hid_from_recovery() {
    for epochs in [[1_i32, 1, 3, 3, 3], [1, 1, 2, 3, 3]] {
        let mut records = plain().bytes();
        for (batch, epoch) in records.chunks_mut(batch_bytes()).zip(epochs) {
            batch[12..16].copy_from_slice(&epoch.to_be_bytes());
        }

        let mut sound = Replica::of(&[]);
        sound
            .log
            .append_as_follower(&mut sound.store, now(0), i32::MAX, &records)
            .unwrap();
        sound.log.set_high_watermark(10);

        let mut replica = sound.flipped(2 * batch_bytes() + 70, 1);
        replica
            .store
            .write_replacing(&sound.log.path(file_names::LEADER_EPOCH_CHECKPOINT), b"")
            .unwrap();

        let mut replica = replica.reopened();
        assert_ne!(replica.log.leader_epochs(), sound.log.leader_epochs());
        replica.repair(Some(&mut sound));
        assert_eq!(
            replica.closed().restarted().log.leader_epochs(),
            sound.log.leader_epochs()
        );
    }
}

#[test]
fn an_abort_leaves_the_index_with_a_marker_that_the_source_has_compacted_away() {
    let mut whole = Replica::of(&[data(0), marker(false), data(2), marker(true)]);
    whole.log.expect_gaps_below(&mut whole.store, 6).unwrap();
    let mut compacted = Replica::of(&[]);
    compacted
        .log
        .append_as_follower(
            &mut compacted.store,
            now(0),
            i32::MAX,
            &whole.read(3).unwrap(),
        )
        .unwrap();

    let damaged = whole.flipped(30, 1).flipped(batch_bytes() + 70, 1);
    for (mut source, entries) in [(whole, 1), (compacted, 0)] {
        let mut replica = damaged.clone();
        replica.repair(Some(&mut source));
        assert!(replica.bytes() == source.bytes());
        assert_eq!(replica.aborted().unwrap().len(), entries);
    }
}

#[test]
fn aborted_records_keep_a_marker_that_an_earlier_release_has_compacted_away() {
    let mut whole = Replica::of(&[data(0), marker(false), data(2), marker(true)]);
    whole.log.expect_gaps_below(&mut whole.store, 6).unwrap();
    let mut source = Replica::of(&[]);
    source
        .log
        .append_as_follower(&mut source.store, now(0), i32::MAX, &whole.read(3).unwrap())
        .unwrap();

    let mut replica = whole.flipped(batch_bytes() + 70, 1);
    replica.repair(Some(&mut source));
    assert!(!replica.log.needs_repair());
    assert_eq!(replica.aborted(), whole.aborted());
    assert_eq!(replica.reopened().aborted(), whole.aborted());
}

#[test]
fn the_headers_alone_show_any_flipped_base_offset() {
    for (index, mask, max_bytes) in
        (0..5).flat_map(|index| [(index, 1, 1), (index, 2, 1 << 20), (index, 64, 1)])
    {
        let Replica { mut store, mut log } = plain().flipped(index * batch_bytes() + 7, mask);
        let is_refused = (0..=2 * index as i64).step_by(2).any(|offset| {
            let read = log.read(
                &mut store,
                offset,
                max_bytes,
                FetchIsolation::LogEnd,
                true,
                None,
            );
            read.and_then(|read| log.check_headers(&mut store, offset, &read))
                .is_err()
        });
        assert!(is_refused, "batch {index} ^ {mask}");
    }
}

#[test]
fn a_sole_replica_reports_a_removed_segment_and_serves_the_others() {
    let (Replica { mut store, .. }, options) = in_five_segments();
    store.remove(&format!("{DIR}/{:020}.log", 3)).unwrap();
    let mut recovery = Recovery::start(
        &mut store,
        now(0),
        OpenLog {
            has_others: false,
            ..options
        },
    )
    .unwrap();
    while !recovery.step(&mut store, u64::MAX).unwrap() {}
    assert_eq!(recovery.lost_segments(), [3]);
    assert!(
        !recovery
            .finish(&mut store, now(0))
            .unwrap()
            .0
            .needs_repair()
    );
}
