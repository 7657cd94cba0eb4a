//! The promises of a flush, checked against power losses of a simulated disk.

use ottla_base::rng::Rng;

use super::*;
use crate::sim_disk::{DiskFile, PendingSync, SimDisk, Trouble};
use crate::store::{SyncOutcome, SyncTarget};

/// The number of different power losses that a test tries.
const SEEDS: u64 = 16;

/// A log on a simulated disk.
struct Replica {
    disk: SimDisk,
    log: Log<SimDisk>,
}

/// A flush whose sync has begun.
struct RunningFlush {
    plan: FlushPlan<DiskFile>,
    sync: Vec<PendingSync>,
}

impl Replica {
    /// Creates a log with one synced record.
    fn new(config: LogConfig) -> Self {
        let mut disk = SimDisk::with_directory("data");
        let (log, _) = Log::open(&mut disk, now(0), options(config)).unwrap();
        let mut replica = Self { disk, log };
        replica.append(0, &record());
        replica.flush();
        replica
    }

    fn append(&mut self, leader_epoch: i32, batch: &Batch) {
        let body = batch.body();
        let batches = [AppendBatch {
            header: *batch.header(),
            body: &body,
        }];
        self.log
            .append_as_leader(
                &mut self.disk,
                now(0),
                leader_epoch,
                AppendOrigin::Client,
                &batches,
            )
            .unwrap();
    }

    fn truncate_to(&mut self, offset: i64) {
        assert!(
            self.log
                .truncate_to(&mut self.disk, now(0), offset)
                .unwrap()
        );
    }

    fn begin_flush(&mut self) -> RunningFlush {
        let plan = self
            .log
            .plan_flush(&mut self.disk, now(0), FlushScope::All)
            .unwrap();
        let files = plan.files.iter().copied().map(SyncTarget::File);
        let directories = plan.directories.iter().cloned().map(SyncTarget::Directory);
        let sync = self
            .disk
            .begin_sync(&Vec::from_iter(files.chain(directories)));
        RunningFlush { plan, sync }
    }

    fn end_flush(&mut self, flush: RunningFlush) {
        assert_eq!(self.disk.synced(flush.sync), SyncOutcome::Done);
        self.log.flushed(&flush.plan);
        self.log.settle(&mut self.disk).unwrap();
    }

    fn flush(&mut self) {
        let flush = self.begin_flush();
        self.end_flush(flush);
    }

    /// Returns the log as it is recovered after each of several power losses, with its current
    /// recovery point in the checkpoint.
    fn after_power_losses(&self) -> impl Iterator<Item = Log<SimDisk>> {
        self.after_power_losses_with(self.log.recovery_point())
            .map(|(_, log)| log)
    }

    /// Returns the disk and the log after each power loss, with this checkpointed recovery point.
    fn after_power_losses_with(
        &self,
        recovery_point: i64,
    ) -> impl Iterator<Item = (SimDisk, Log<SimDisk>)> {
        (0..SEEDS).map(move |seed| {
            let mut disk = self.disk.untroubled();
            disk.power_loss(&mut Rng::from_seed(seed));
            let options = OpenLog {
                recovery_point,
                ..options(self.log.config().clone())
            };
            let mut recovery =
                Recovery::start_tiered(&mut disk, now(0), options, self.log.is_tiered()).unwrap();
            while !recovery.step(&mut disk, u64::MAX).unwrap() {}
            let (log, _) = recovery.finish(&mut disk, now(0)).unwrap();
            (disk, log)
        })
    }
}

fn record() -> Batch {
    batch(1, 10, 0)
}

#[test]
fn a_flush_from_before_a_truncation_does_not_cover_the_records_after_it() {
    let mut replica = Replica::new(LogConfig::default());
    replica.append(0, &record());
    let flush = replica.begin_flush();
    replica.truncate_to(1);
    replica.append(0, &batch(3, 10, 0));
    replica.end_flush(flush);

    assert_eq!(replica.log.recovery_point(), 1);
}

#[test]
fn a_flush_that_a_truncation_has_voided_is_due_again() {
    let mut replica = Replica::new(LogConfig {
        flush_messages: 1,
        ..LogConfig::default()
    });
    replica.append(0, &record());
    replica.append(0, &record());

    let flush = replica.begin_flush();
    assert_eq!(replica.log.flush_due(now(0).monotonic), None);

    replica.truncate_to(2);
    replica.end_flush(flush);
    assert_eq!(
        replica.log.flush_due(now(0).monotonic),
        Some(FlushScope::All)
    );
}

#[test]
fn records_that_were_truncated_at_the_recovery_point_do_not_return_after_a_flush() {
    let mut replica = Replica::new(LogConfig::default());
    replica.append(0, &record());
    let flush = replica.begin_flush();
    replica.truncate_to(1);
    replica.end_flush(flush);
    replica.flush();

    for log in replica.after_power_losses() {
        assert_eq!(log.log_end_offset(), 1);
    }
}

#[test]
fn a_checkpoint_from_before_a_truncation_does_not_cover_the_records_after_it() {
    let mut replica = Replica::new(small());
    (0..12).for_each(|_| replica.append(0, &batch(1, 200, 0)));
    replica.flush();
    let checkpointed = replica.log.recovery_point();

    replica.truncate_to(1);
    replica.flush();
    (0..15).for_each(|_| replica.append(1, &batch(1, 200, 0)));

    for (mut disk, mut log) in replica.after_power_losses_with(checkpointed) {
        for offset in 0..log.log_end_offset() {
            let read = log.read(&mut disk, offset, 1, FetchIsolation::LogEnd, true, None);
            let bytes = disk.read_slice(&read.unwrap().records.unwrap()).unwrap();
            let batch = Batch::read(&bytes).unwrap();
            assert_eq!((batch.base_offset, batch.check_crc()), (offset, Ok(())));
        }
    }
}

#[test]
fn synced_gaps_stay_explained_while_a_later_one_is_noted() {
    let mut replica = Replica::new(small());
    let copy = |replica: &mut Replica, base_offset| {
        let options = BatchOptions {
            base_offset,
            partition_leader_epoch: 0,
            ..BatchOptions::default()
        };
        let batch = batch_of(options, 1, 900, 0);
        let Replica { disk, log } = replica;
        log.append_as_follower(disk, now(0), 0, batch.bytes())
            .unwrap();
    };
    copy(&mut replica, 10);
    replica.flush();
    copy(&mut replica, 20);

    for (_, log) in replica.after_power_losses_with(0) {
        assert!(log.log_end_offset() > 10);
    }
}

#[test]
fn a_leader_epoch_that_a_full_disk_kept_out_of_its_file_survives_a_power_loss() {
    let mut replica = Replica::new(LogConfig::default());
    let batch = record();
    replica
        .disk
        .trouble(0, Some(Trouble::Full(batch.size_in_bytes() as u64)));
    replica.append(1, &batch);
    replica.flush();

    for log in replica.after_power_losses() {
        assert_eq!(log.end_offset_for_epoch(0), (0, 1));
    }
    assert_eq!(replica.log.recovery_point(), 1);
}

#[test]
fn a_transaction_that_began_in_a_remote_segment_is_still_open_after_a_power_loss() {
    let mut replica = Replica::new(LogConfig::default());
    replica.log.set_tiered(true);
    let transactional = BatchOptions {
        producer_id: 9,
        producer_epoch: 0,
        base_sequence: 0,
        is_transactional: true,
        ..BatchOptions::default()
    };
    replica.append(0, &batch_of(transactional, 1, 10, 0));
    replica.log.roll(&mut replica.disk, now(0), 2).unwrap();
    replica.append(0, &record());
    replica.flush();

    replica.log.set_high_watermark(3);
    let retention = Retention { ms: -1, bytes: 0 };
    replica
        .log
        .delete_tiered_segments(&mut replica.disk, now(0), retention, 2)
        .unwrap();
    assert_eq!(replica.log.local_log_start_offset(), 2);

    for log in replica.after_power_losses() {
        assert_eq!(log.producers().first_unstable_offset(), Some(1));
    }
}
