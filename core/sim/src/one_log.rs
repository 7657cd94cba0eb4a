//! One log on one disk, from one seed: appends, transactions, leader epochs, rolls, flushes and
//! deletions, with crashes in the middle of each. After each opening, all state that the log
//! derives from its records is checked against the records themselves.

use ottla_base::rng::Rng;
use ottla_base::time::{Instant, Now};
use ottla_base::tree::{BTreeMap, IntoTree as _};
use ottla_log::producer_state::AppendOrigin;
use ottla_log::{
    AppendBatch, FetchIsolation, FlushPlan, FlushScope, Log, LogConfig, LogError, LogStore, OpenLog,
};
use ottla_node::machine::{SyncOutcome, SyncTarget};
use ottla_planted::{Mutation, Planted};
use ottla_record::{Batch, BatchBuilder, BatchOptions, Compressors, EndTxnMarker, batches};

use super::bit_flips::find_batch;
use super::{DiskOp, SimDisk};

/// Steps in a run.
const STEPS: u64 = 160;
/// The most disk operations before a planned crash happens in the middle of one.
const DYING_OPS: u64 = 6;
/// The most steps to wait for a planned crash.
const DYING_STEPS: u64 = 12;
/// The number of producers, of which the second half send transactions.
const PRODUCERS: u64 = 6;
/// The log's directory.
const DIR: &str = "./data/exam-topic-0";
/// The log directory, which identifies the disk.
const DATA: &str = "./data";

type Plan = FlushPlan<<SimDisk as LogStore>::File>;

/// A fault injected into the log's process or disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LogFault {
    /// The process is killed.
    Crash,
    /// The process is killed in the middle of a disk operation.
    CrashAt(DiskOp),
    /// The machine loses its power.
    PowerLoss,
    /// The machine loses its power in the middle of a disk operation.
    PowerLossAt(DiskOp),
    /// The machine loses its power after a clean stop.
    PowerLossStopped,
    /// The clean-shutdown marker is left over from an earlier process.
    CleanStopIsStale,
    /// The log is closed cleanly.
    Stop,
    /// The process dies while it opens the log.
    DeathOpening,
    /// A bit flips in unsynced data.
    BitFlipped,
}

impl LogFault {
    /// Lists the faults that the single-log simulation injects. `DeathOpening` stands for the
    /// crashes at directory creation and file truncation, which happen only while a log is being
    /// opened.
    pub fn all() -> Vec<Self> {
        let only_opening = |op: &DiskOp| matches!(op, DiskOp::CreateDirectory | DiskOp::Truncate);
        let ops = DiskOp::ALL.into_iter().filter(|op| !only_opening(op));
        let others = [
            Self::Crash,
            Self::PowerLoss,
            Self::PowerLossStopped,
            Self::CleanStopIsStale,
            Self::Stop,
            Self::DeathOpening,
            Self::BitFlipped,
        ];
        others
            .into_iter()
            .chain(ops.flat_map(|op| [Self::CrashAt(op), Self::PowerLossAt(op)]))
            .collect()
    }
}

/// An invariant that the simulator checks after reopening a log, such as that no synced record was
/// lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LogChecker {
    /// The log opens.
    Opens,
    /// A crash loses nothing, and a power loss nothing synced. The surviving records are a prefix.
    KeepsRecords,
    /// The log is truncated at a batch with a flipped bit, and the truncation is reported.
    CutsWhatIsBroken,
    /// The log start offset is at least the checkpointed one, and at most its previous value or the
    /// log's end, whichever is higher.
    KeepsStart,
    /// Leader epochs are those of the batches.
    LeaderEpochs,
    /// The index of aborted transactions matches the abort markers.
    AbortedTransactions,
    /// The last stable offset is that of the first open transaction.
    LastStableOffset,
    /// Sequences and open transactions of the producers are those of their batches.
    Producers,
    /// Records are found by offset and by time.
    Lookups,
}

impl LogChecker {
    /// All checkers.
    pub const ALL: [Self; 9] = [
        Self::Opens,
        Self::KeepsRecords,
        Self::CutsWhatIsBroken,
        Self::KeepsStart,
        Self::LeaderEpochs,
        Self::AbortedTransactions,
        Self::LastStableOffset,
        Self::Producers,
        Self::Lookups,
    ];
}

/// The results of one simulation of a single log: its seed, the faults injected, the checks made
/// and any violations.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogReport {
    /// The seed that reproduces the run.
    pub seed: u64,
    /// A digest of the logs that were opened.
    pub hash: u64,
    /// How often each fault was injected.
    pub faults: BTreeMap<LogFault, u64>,
    /// How often each checker had something to check.
    pub exercised: BTreeMap<LogChecker, u64>,
    /// Broken promises.
    pub violations: Vec<(LogChecker, String)>,
}

/// The simulator's record of a batch that it appended to the log, kept for later checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct AppendedBatch {
    base_offset: i64,
    last_offset: i64,
    epoch: i32,
    timestamp: i64,
    crc: u32,
    producer_id: i64,
    last_sequence: i32,
    is_transactional: bool,
    /// For a transaction marker, whether it is an abort. `None` for other batches.
    aborts: Option<bool>,
}

/// The checkpointed state from which the simulated log is reopened: its log start offset, its
/// recovery point and whether it was shut down cleanly.
#[derive(Clone, Copy, Debug, Default)]
struct Checkpoint {
    log_start_offset: i64,
    recovery_point: i64,
    is_clean: bool,
}

/// One simulation of a log, with the model that it is checked against.
struct Run {
    rng: Rng,
    planted: Planted,
    disk: SimDisk,
    log: Option<Log<SimDisk>>,
    /// All batches that were appended and not lost, including those deleted since.
    model: Vec<AppendedBatch>,
    /// The highest log start offset so far.
    log_start_offset: i64,
    /// All records below this offset are synced.
    durable: i64,
    checkpoint: Checkpoint,
    epoch: i32,
    clock_ms: i64,
    next_sequences: BTreeMap<i64, i32>,
    report: LogReport,
}

/// Simulates one log under the crashes and power losses of one seed, and returns the results.
/// `mutation` injects a deliberate bug.
pub fn run(seed: u64, mutation: Option<Mutation>) -> LogReport {
    let mut disk = SimDisk::with_directory(DATA);
    disk.plant(Planted::new(mutation));
    let mut run = Run {
        rng: Rng::from_seed(seed),
        planted: Planted::new(mutation),
        disk,
        log: None,
        model: Vec::new(),
        log_start_offset: 0,
        durable: 0,
        checkpoint: Checkpoint::default(),
        epoch: 0,
        clock_ms: 1_700_000_000_000,
        next_sequences: BTreeMap::new(),
        report: LogReport {
            seed,
            ..LogReport::default()
        },
    };

    run.open(None, false);
    for _ in 0..STEPS {
        if !run.report.violations.is_empty() {
            break;
        }
        match run.rng.below(16) {
            0 => run.end(),
            _ => run.run_random_operation(),
        }
    }
    run.report
}

impl Run {
    /// Advances the clock by a random step, and returns the new time.
    fn advance_clock(&mut self) -> Now {
        self.clock_ms += 1 + i64::try_from(self.rng.below(400)).unwrap_or(0);
        Now {
            monotonic: Instant(self.clock_ms.unsigned_abs() * 1_000),
            wall: self.clock_ms,
        }
    }

    /// Counts an injected fault for the run's report.
    fn count_fault(&mut self, fault: LogFault) {
        *self.report.faults.entry(fault).or_default() += 1;
    }

    /// Counts a check, and records a violation with the message from `say` unless it `holds`.
    fn check(&mut self, checker: LogChecker, holds: bool, say: impl FnOnce() -> String) {
        *self.report.exercised.entry(checker).or_default() += 1;
        if !holds {
            self.report.violations.push((checker, say()));
        }
    }

    /// Returns the log end offset that the model expects.
    fn end_offset(&self) -> i64 {
        // A log that has lost all records restarts at its checkpointed start offset.
        self.model
            .last()
            .map_or(0, |last| last.last_offset + 1)
            .max(self.checkpoint.log_start_offset)
    }

    /// Returns the open and the aborted transactions that the log should have. The open ones map a
    /// producer id to its first offset. Each aborted one is a producer id, a first offset and a
    /// marker offset.
    fn transactions(&self) -> (BTreeMap<i64, i64>, Vec<(i64, i64, i64)>) {
        let mut open = BTreeMap::new();
        let mut aborted = Vec::new();
        for batch in self.model.iter().filter(|batch| batch.is_transactional) {
            let Some(aborts) = batch.aborts else {
                open.entry(batch.producer_id).or_insert(batch.base_offset);
                continue;
            };
            if let Some(first) = open.remove(&batch.producer_id)
                && aborts
            {
                aborted.push((batch.producer_id, first, batch.base_offset));
            }
        }
        (open, aborted)
    }

    /// Performs a random operation on the open log.
    fn run_random_operation(&mut self) {
        let now = self.advance_clock();
        let Some(mut log) = self.log.take() else {
            return;
        };
        let done = match self.rng.below(20) {
            0..10 => self.append(&mut log, now),
            10..13 => self.end_transaction(&mut log, now),
            13 => {
                self.epoch += 1;
                Ok(())
            }
            14 if self.rng.chance(1, 2) => {
                let plan = log.rest(&mut self.disk, now);
                plan.and_then(|plan| self.execute_flush(&mut log, &plan))
            }
            14 => log.roll(&mut self.disk, now, log.log_end_offset()),
            15 | 16 => {
                let scope = if self.rng.chance(1, 2) {
                    FlushScope::All
                } else {
                    FlushScope::Inactive
                };
                self.flush(&mut log, now, scope)
            }
            17 => {
                let start = log.log_start_offset();
                let end = log.log_end_offset();
                let to = start + self.random_below(end - start + 1);
                log.increment_log_start_offset(&mut self.disk, to)
                    .and_then(|_| log.delete_old_segments(&mut self.disk, now).map(|_| ()))
            }
            18 => log.tick(&mut self.disk, now),
            _ => {
                self.checkpoint = Checkpoint {
                    log_start_offset: log.log_start_offset(),
                    recovery_point: self.durable,
                    is_clean: false,
                };
                Ok(())
            }
        };

        if let Err(error) = done {
            self.check(LogChecker::Opens, false, || {
                format!("a sound disk was refused: {error}")
            });
        }

        let end = log.log_end_offset();
        log.set_high_watermark(end);
        self.log_start_offset = self.log_start_offset.max(log.log_start_offset());
        self.log = Some(log);
    }

    /// Draws a random number from `0..bound`, or 0 if `bound` is 0.
    fn random_below(&mut self, bound: i64) -> i64 {
        i64::try_from(self.rng.below(bound.unsigned_abs().max(1))).unwrap_or(0)
    }

    /// Appends a random batch from a random producer.
    fn append(&mut self, log: &mut Log<SimDisk>, now: Now) -> Result<(), LogError> {
        let producer_id = self.random_below(PRODUCERS as i64);
        let is_transactional = producer_id >= PRODUCERS as i64 / 2;
        let is_large = self.rng.chance(1, 12);
        let (records, size) = if is_large {
            (1, 5_000)
        } else {
            (1 + self.random_below(4), self.random_below(400))
        };
        let base_sequence = self.next_sequences.get(&producer_id).copied().unwrap_or(0);
        let mut builder = BatchBuilder::new(BatchOptions {
            producer_id,
            producer_epoch: 0,
            base_sequence,
            is_transactional,
            ..BatchOptions::default()
        });

        for _ in 0..records {
            let value = vec![b'v'; usize::try_from(size).unwrap_or(0)];
            builder.append(now.wall, None, Some(&value), &[]);
        }
        let Some(batch) = Batch::read(&builder.build(&Compressors::default())).ok() else {
            return Ok(());
        };

        self.next_sequences.insert(
            producer_id,
            base_sequence + i32::try_from(records).unwrap_or(0),
        );
        self.write(log, now, &batch, AppendOrigin::Client, None)
    }

    /// Appends a commit or abort marker, chosen at random, for a random open transaction if there
    /// is one.
    fn end_transaction(&mut self, log: &mut Log<SimDisk>, now: Now) -> Result<(), LogError> {
        let open: Vec<i64> = self.transactions().0.into_keys().collect();
        if open.is_empty() {
            return Ok(());
        }

        let producer_id = open[usize::try_from(self.random_below(open.len() as i64)).unwrap_or(0)];
        let is_commit = self.rng.chance(1, 2);
        let marker = EndTxnMarker {
            is_commit,
            coordinator_epoch: 0,
        };
        let Ok(batch) = Batch::read(&marker.batch(producer_id, 0, now.wall, self.epoch)) else {
            return Ok(());
        };

        self.write(
            log,
            now,
            &batch,
            AppendOrigin::Coordinator,
            Some(!is_commit),
        )
    }

    /// Appends a batch to the log under test, and to the model of its expected contents. For a
    /// transaction marker, `aborts` says whether it is an abort marker; for other batches it is
    /// `None`.
    fn write(
        &mut self,
        log: &mut Log<SimDisk>,
        now: Now,
        batch: &Batch,
        origin: AppendOrigin,
        aborts: Option<bool>,
    ) -> Result<(), LogError> {
        let body = batch.body();
        let batches = [AppendBatch {
            header: *batch.header(),
            body: &body,
        }];
        let info = log.append_as_leader(&mut self.disk, now, self.epoch, origin, &batches)?;
        let header = batch.header();
        self.model.push(AppendedBatch {
            base_offset: info.first_offset,
            last_offset: info.last_offset,
            epoch: self.epoch,
            timestamp: now.wall,
            crc: header.crc,
            producer_id: header.producer_id,
            last_sequence: header.last_sequence(),
            is_transactional: header.attributes.is_transactional(),
            aborts,
        });
        Ok(())
    }

    /// Syncs the parts of the log that `scope` selects to the simulated disk.
    fn flush(
        &mut self,
        log: &mut Log<SimDisk>,
        now: Now,
        scope: FlushScope,
    ) -> Result<(), LogError> {
        let plan = log.plan_flush(&mut self.disk, now, scope)?;
        self.execute_flush(log, &plan)
    }

    /// Syncs the files in `plan` to the simulated disk and advances the log's recovery point, as a
    /// broker's partition would.
    fn execute_flush(&mut self, log: &mut Log<SimDisk>, plan: &Plan) -> Result<(), LogError> {
        self.sync(plan);
        log.flushed(plan);
        self.durable = self.durable.max(log.recovery_point());
        log.settle(&mut self.disk)
    }

    /// Syncs the files and directories in `plan` on the simulated disk, and checks that this
    /// succeeds. One call in four, at random, syncs the whole data directory instead.
    fn sync(&mut self, plan: &Plan) {
        let files = plan.files.iter().copied().map(SyncTarget::File);
        let directories = plan.directories.iter().cloned().map(SyncTarget::Directory);
        let targets: Vec<_> = match self.rng.below(4) {
            0 => vec![SyncTarget::Tree(DATA.to_owned())],
            _ => files.chain(directories).collect(),
        };
        let pending = self.disk.begin_sync(&targets);
        let outcome = self.disk.synced(pending);
        self.check(LogChecker::Opens, outcome == SyncOutcome::Done, || {
            format!("{outcome:?}")
        });
    }

    /// Simulates a clean stop, crash or power loss, chosen at random, and then reopens the log.
    fn end(&mut self) {
        let is_power_loss = self.rng.chance(1, 2);
        let op =
            DiskOp::ALL[usize::try_from(self.random_below(DiskOp::ALL.len() as i64)).unwrap_or(0)];
        let mut at_least = false;
        match self.rng.below(4) {
            0 => self.count_fault(if is_power_loss {
                LogFault::PowerLoss
            } else {
                LogFault::Crash
            }),
            1 => {
                self.stop();
                self.count_fault(if is_power_loss {
                    LogFault::PowerLossStopped
                } else {
                    LogFault::Stop
                });
            }
            _ => {
                self.disk.die_at(op, self.rng.below(DYING_OPS));
                let known = self.run_until_crash();
                let Some((model, durable, checkpoint)) = known else {
                    self.disk.live_on();
                    return;
                };

                // The process died in mid-operation, so the interrupted append counts only if it
                // survived.
                at_least = self.model.len() > model.len();
                self.durable = durable;
                self.checkpoint = checkpoint;
                if !at_least {
                    self.model = model;
                }

                self.count_fault(if is_power_loss {
                    LogFault::PowerLossAt(op)
                } else {
                    LogFault::CrashAt(op)
                });
            }
        }

        self.log = None;
        if is_power_loss {
            self.lose_power();
        }

        let flipped = (!is_power_loss && !self.checkpoint.is_clean && self.rng.chance(1, 5))
            .then(|| self.flip_a_bit())
            .flatten();
        if self.rng.chance(1, 4) && flipped.is_none() {
            self.crash_while_opening(is_power_loss);
        }
        self.open(flipped, is_power_loss || at_least);
    }

    /// Simulates a power loss on the log's disk. Sometimes it also marks the shutdown as clean, to
    /// test recovery with a stale marker.
    fn lose_power(&mut self) {
        let mut rng = self.rng.fork();
        self.disk.power_loss(&mut rng);
        // A stale clean-shutdown marker does not cover records written after it.
        if !self.checkpoint.is_clean && self.rng.chance(1, 6) {
            self.checkpoint.is_clean = true;
            self.count_fault(LogFault::CleanStopIsStale);
        }
    }

    /// Runs random log operations until the simulated process crashes. Returns the log's expected
    /// state just before the last operation: its batches, durable offset and checkpoint. Returns
    /// `None` if there is no crash within `DYING_STEPS` operations.
    fn run_until_crash(&mut self) -> Option<(Vec<AppendedBatch>, i64, Checkpoint)> {
        for _ in 0..DYING_STEPS {
            let before = (self.model.clone(), self.durable, self.checkpoint);
            self.run_random_operation();
            if let Some(remains) = self.disk.take_remains() {
                self.disk = remains;
                return Some(before);
            }
        }
        None
    }

    /// Shuts the log down cleanly, and records its checkpoint.
    fn stop(&mut self) {
        let now = self.advance_clock();
        let Some(mut log) = self.log.take() else {
            return;
        };
        match log.close(&mut self.disk, now) {
            Ok(plan) => {
                self.sync(&plan);
                log.flushed(&plan);
                self.durable = log.log_end_offset();
                self.checkpoint = Checkpoint {
                    log_start_offset: log.log_start_offset(),
                    recovery_point: log.recovery_point(),
                    is_clean: true,
                };
            }
            Err(error) => self.check(LogChecker::Opens, false, || {
                format!("a stop was refused: {error}")
            }),
        }
    }

    /// Flips a bit in an unsynced batch, and returns the batch's offset.
    fn flip_a_bit(&mut self) -> Option<i64> {
        let which = self.rng.next_u64();
        let at = self.rng.next_u64();
        let bit = self.rng.below(8) as u8;
        let found = find_batch(&mut self.disk, DIR, i64::MIN, which, at)?;
        if found.offset < self.checkpoint.recovery_point.max(self.log_start_offset) {
            return None;
        }
        self.disk.flip(&found.file, found.position, bit);
        self.count_fault(LogFault::BitFlipped);
        Some(found.offset)
    }

    /// Builds the options for opening the log from its last checkpoint.
    fn options(&self) -> OpenLog {
        OpenLog {
            dir: DIR.to_owned(),
            config: LogConfig {
                segment_bytes: 6_000,
                index_interval_bytes: 300,
                file_delete_delay_ms: 1_000,
                retention_ms: -1,
                planted: self.planted,
                ..LogConfig::default()
            },
            log_start_offset: self.checkpoint.log_start_offset,
            recovery_point: self.checkpoint.recovery_point,
            high_watermark: 0,
            clean_shutdown: self.checkpoint.is_clean,
            has_others: false,
        }
    }

    /// Kills the process while it opens the log.
    fn crash_while_opening(&mut self, is_power_loss: bool) {
        let op =
            DiskOp::ALL[usize::try_from(self.random_below(DiskOp::ALL.len() as i64)).unwrap_or(0)];
        self.disk.die_at(op, self.rng.below(DYING_OPS));
        let now = self.advance_clock();
        let options = self.options();
        let durable = self.durable;
        if let Ok((mut log, _)) = Log::open(&mut self.disk, now, options)
            && let Err(error) = self.flush(&mut log, now, FlushScope::All)
        {
            self.check(LogChecker::Opens, false, || error.to_string());
        }

        if let Some(remains) = self.disk.take_remains() {
            self.disk = remains;
            self.durable = durable;
            self.count_fault(LogFault::DeathOpening);
        }

        self.disk.live_on();
        self.checkpoint.is_clean = false;
        if is_power_loss {
            let mut rng = self.rng.fork();
            self.disk.power_loss(&mut rng);
        }
    }

    /// Opens the log and checks it against the expected batches. `flipped` is the offset of a
    /// corrupted batch, at which the log must be truncated. With `may_be_shorter`, unsynced batches
    /// may be missing.
    fn open(&mut self, flipped: Option<i64>, may_be_shorter: bool) {
        let now = self.advance_clock();
        let options = self.options();
        let (mut log, report) = match Log::open(&mut self.disk, now, options) {
            Ok(opened) => opened,
            Err(error) => return self.check(LogChecker::Opens, false, || error.to_string()),
        };
        self.check(LogChecker::Opens, true, String::new);

        let start = log.log_start_offset();
        let end = log.log_end_offset();
        log.set_high_watermark(end);
        let found = self.contents(&mut log);
        let kept = self.model.partition_point(|batch| batch.last_offset < end);
        if let Some(offset) = flipped {
            self.check(
                LogChecker::CutsWhatIsBroken,
                end == offset && report.truncation.is_some(),
                || {
                    format!(
                        "{offset} was broken, the log ends at {end}: {:?}",
                        report.truncation
                    )
                },
            );
        } else {
            let is_enough = end == self.end_offset() || (may_be_shorter && end >= self.durable);
            let wanted = (self.durable, self.end_offset());
            self.check(LogChecker::KeepsRecords, is_enough, || {
                format!(
                    "of {wanted:?} there is what lies below {end}: {:?}",
                    report.truncation
                )
            });
        }

        self.model.truncate(kept);
        let first = self
            .model
            .partition_point(|batch| batch.last_offset < start);
        let expected = self.model.get(first..).unwrap_or_default();
        let is_same = expected
            .iter()
            .map(|batch| (batch.base_offset, batch.crc))
            .eq(found.iter().copied());
        let lens = (expected.len(), found.len());
        self.check(LogChecker::KeepsRecords, is_same, || {
            format!("from {start} to {end}: batches {lens:?}")
        });

        let range = (
            self.checkpoint.log_start_offset,
            self.log_start_offset.max(end),
        );
        self.check(
            LogChecker::KeepsStart,
            (range.0..=range.1).contains(&start),
            || format!("it begins at {start}, known is {range:?}"),
        );
        for (offset, crc) in found {
            self.report.hash = (self.report.hash ^ (offset as u64) ^ u64::from(crc))
                .wrapping_mul(0x0100_0000_01b3);
        }

        self.check_epochs(&log);
        self.check_transactions(&mut log);
        self.check_producers(&log);
        self.check_lookups(&mut log);

        // The results of recovery are synced before anything else happens.
        if let Err(error) = self.flush(&mut log, now, FlushScope::All) {
            self.check(LogChecker::Opens, false, || error.to_string());
        }
        self.durable = self.durable.min(end).max(log.recovery_point());
        self.checkpoint = Checkpoint {
            recovery_point: self.checkpoint.recovery_point.min(end),
            is_clean: false,
            ..self.checkpoint
        };
        self.log_start_offset = self.log_start_offset.min(end);

        let producers = log.producers().producers();
        self.next_sequences = producers
            .map(|(id, entry)| (id, entry.last_sequence() + 1))
            .into_map();
        self.log = Some(log);
    }

    /// Returns the base offset and checksum of each readable batch.
    fn contents(&mut self, log: &mut Log<SimDisk>) -> Vec<(i64, u32)> {
        let mut found = Vec::new();
        let mut offset = log.log_start_offset();
        let end = log.log_end_offset();
        while offset < end {
            let before = offset;
            let read = log.read(
                &mut self.disk,
                offset,
                3_000,
                FetchIsolation::LogEnd,
                true,
                None,
            );
            let slice = read.ok().and_then(|read| read.records);
            let bytes = slice
                .and_then(|slice| self.disk.read_slice(&slice).ok())
                .unwrap_or_default();

            for batch in batches(&bytes).map_while(Result::ok) {
                let is_sound = batch.check_crc().is_ok();
                self.check(LogChecker::KeepsRecords, is_sound, || {
                    format!("{} is broken", batch.base_offset)
                });
                found.push((batch.base_offset, batch.header().crc));
                offset = batch.next_offset();
            }

            if offset == before {
                self.check(LogChecker::KeepsRecords, false, || {
                    format!("nothing to read at {offset}")
                });
                break;
            }
        }
        found
    }

    /// Checks that the log's leader epoch cache gives each appended batch its epoch, and has no
    /// entry beyond the log's end.
    fn check_epochs(&mut self, log: &Log<SimDisk>) {
        // Deleted records that came back after a crash have no epoch.
        let start = log.log_start_offset().max(self.log_start_offset);
        let end = log.log_end_offset();
        let latest = log.leader_epochs().latest();
        // The first epoch begins at the log's start, even if the log is empty.
        let holds =
            latest.is_none_or(|entry| entry.start_offset < end || entry.start_offset <= start);
        self.check(LogChecker::LeaderEpochs, holds, || {
            format!("{latest:?}, the log ends at {end}")
        });

        for batch in self.model.clone() {
            if batch.base_offset < start {
                continue;
            }
            let is = log.leader_epochs().epoch_for_offset(batch.base_offset);
            self.check(LogChecker::LeaderEpochs, is == Some(batch.epoch), || {
                format!("{batch:?} is of {is:?}")
            });
        }
    }

    /// Checks the log's last stable offset, and the aborted transactions that its reads report,
    /// against the expected ones.
    fn check_transactions(&mut self, log: &mut Log<SimDisk>) {
        let start = log.log_start_offset();
        let (open, aborted) = self.transactions();
        // The log may know less about a transaction whose beginning was deleted.
        if open.values().all(|first| *first >= start) {
            let is = log.last_stable_offset();
            let expected = open.values().min().copied().unwrap_or(log.log_end_offset());
            self.check(LogChecker::LastStableOffset, is == expected, || {
                format!("{is} is the last stable offset, {expected} should be")
            });
        }

        let stable = log.last_stable_offset();
        let mut offset = start;
        let mut told = Vec::new();
        while offset < stable {
            let read = log.read(
                &mut self.disk,
                offset,
                1 << 20,
                FetchIsolation::TxnCommitted,
                true,
                None,
            );
            let Ok(read) = read else { break };
            told.extend(
                read.aborted_transactions
                    .iter()
                    .map(|txn| (txn.producer_id, txn.first_offset, txn.last_offset)),
            );

            let slice = read
                .records
                .and_then(|slice| self.disk.read_slice(&slice).ok())
                .unwrap_or_default();
            let Some(last) = batches(&slice).map_while(Result::ok).last() else {
                break;
            };
            offset = last.next_offset();
        }

        told.sort_unstable();
        told.dedup();
        let wanted = aborted
            .iter()
            .filter(|(_, first, _)| (start..stable).contains(first));
        let missing: Vec<_> = wanted
            .filter(|txn| told.binary_search(txn).is_err())
            .collect();
        let others = told.iter().filter(|(producer_id, first, last)| {
            !aborted.iter().any(|txn| {
                txn.0 == *producer_id && txn.2 == *last && (txn.1 == *first || txn.1 < start)
            })
        });
        let others: Vec<_> = others.collect();
        let holds = missing.is_empty() && others.is_empty();
        self.check(LogChecker::AbortedTransactions, holds, || {
            format!(
                "from {start} to {stable}: {missing:?} are not told, {others:?} were not aborted"
            )
        });
    }

    /// Checks the log's producer state against the model: each producer's last sequence number and
    /// open transaction must match.
    fn check_producers(&mut self, log: &Log<SimDisk>) {
        let start = log.log_start_offset();
        let (open, _) = self.transactions();
        let mut newest: BTreeMap<i64, AppendedBatch> = BTreeMap::new();
        for batch in self.model.iter().filter(|batch| batch.aborts.is_none()) {
            newest.insert(batch.producer_id, *batch);
        }

        for (producer_id, batch) in newest
            .into_iter()
            .filter(|(_, batch)| batch.base_offset >= start)
        {
            let entry = log.producers().producer(producer_id);
            let is = entry.map(|entry| (entry.last_sequence(), entry.current_txn_first_offset));
            let first = open.get(&producer_id).copied();
            let holds = is.is_some_and(|(last_sequence, txn)| {
                last_sequence == batch.last_sequence
                    && (txn == first || first.is_some_and(|first| first < start))
            });
            self.check(LogChecker::Producers, holds, || {
                format!("{is:?}, it wrote {batch:?}, open from {first:?}")
            });
        }
    }

    /// Checks that every third batch of the log can be found by its offset and by its timestamp.
    fn check_lookups(&mut self, log: &mut Log<SimDisk>) {
        let start = log.log_start_offset();
        let from = self
            .model
            .partition_point(|batch| batch.last_offset < start);
        for index in (from..self.model.len()).step_by(3) {
            let batch = self.model[index];
            let offset = batch.last_offset.max(start);
            let read = log.read(
                &mut self.disk,
                offset,
                1,
                FetchIsolation::LogEnd,
                true,
                None,
            );
            let slice = read.ok().and_then(|read| read.records);
            let bytes = slice
                .and_then(|slice| self.disk.read_slice(&slice).ok())
                .unwrap_or_default();
            let found = batches(&bytes)
                .next()
                .and_then(Result::ok)
                .map(|found| found.base_offset);

            self.check(
                LogChecker::Lookups,
                found == Some(batch.base_offset),
                || {
                    format!(
                        "{offset} was looked up, found {found:?} instead of {}",
                        batch.base_offset
                    )
                },
            );

            let found = log.fetch_offset_by_timestamp(
                &mut self.disk,
                &Compressors::default(),
                batch.timestamp,
            );
            let expected = batch.base_offset.max(start);
            let holds = found
                .as_ref()
                .is_ok_and(|found| found.is_some_and(|found| found.offset == expected));
            self.check(LogChecker::Lookups, holds, || {
                format!(
                    "{} was looked up, found {found:?} instead of {expected}",
                    batch.timestamp
                )
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn promises_are_kept_over_a_few_seeds() {
        let mut exercised = BTreeMap::new();
        for seed in 0..60 {
            let report = run(seed, None);
            assert_eq!(report.violations, [], "seed {seed}");
            exercised.extend(report.exercised);
        }
        assert_eq!(exercised.len(), LogChecker::ALL.len());
    }
}
