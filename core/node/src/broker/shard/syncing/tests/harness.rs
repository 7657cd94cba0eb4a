//! A shard with its journals on a simulated disk, whose syncs end only when a test says so.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::trace::Traces;
use bytes::Bytes;
use ottla_base::ids::{LogDirId, ShardId};
use ottla_base::rng::Rng;
use ottla_base::time::{Instant, Now};
use ottla_log::sim_disk::{PendingSync, SimDisk};
use ottla_log::{Log, LogConfig, LogStore as _, OpenLog, journal};
use ottla_record::{BatchBuilder, BatchOptions, Compressors};

use crate::broker::journal::Journal;
use crate::broker::log_dirs::LogDirs;
use crate::broker::shard::fixture::{self, PARTITION};
use crate::broker::{Message, Shard, ShardEvent, router};
use crate::config::BrokerConfig;
use crate::machine::{Cx, Effect, Effects, Machine as _, SyncCompletion, Waiter};
use crate::metadata::topics::NO_LEADER;
use crate::partition::Partition;

const LOG_DIRS: [&str; 2] = ["first", "second"];
/// The size of one half of a journal.
pub(crate) const HALF_BYTES: usize = 16 << 10;
/// The number of different power losses that a test tries.
const SEEDS: u64 = 16;

/// A broker with two log directories, which leads one partition and is its only replica in sync.
pub(crate) struct Broker {
    pub disk: SimDisk,
    pub shard: Shard<SimDisk>,
    journals: Vec<Journal<SimDisk>>,
    /// The syncs that have begun and not ended, oldest first.
    syncs: VecDeque<RunningSync>,
    now: Now,
}

/// A sync that has begun.
pub(crate) struct RunningSync {
    then: SyncCompletion,
    pending: Vec<PendingSync>,
}

/// The state that a start finds after a power loss.
pub(crate) struct Recovered {
    pub log_end_offset: i64,
    /// The journals' reasons why records may be missing.
    pub doubts: Vec<String>,
}

impl Broker {
    /// Creates a broker with this `ottla.log.sync`, whose partition has one synced record.
    pub(crate) fn new(ottla_log_sync: &str) -> Self {
        let config = Arc::new(BrokerConfig {
            log_dirs: LOG_DIRS.map(str::to_owned).into(),
            ottla_log_sync: ottla_log_sync.to_owned(),
            ottla_log_journal_bytes: 2 * HALF_BYTES as i64,
            ..BrokerConfig::clone(&fixture::config())
        });
        let journals = (0..)
            .zip(LOG_DIRS)
            .map(|(index, dir)| Journal::new(&config, LogDirId(index), dir, 5));
        let mut broker = Self {
            disk: SimDisk::with_directories(&LOG_DIRS),
            shard: Shard::new(
                ShardId(0),
                1,
                config.clone(),
                None,
                Instant(0),
                Rng::from_seed(1),
            ),
            journals: journals.collect(),
            syncs: VecDeque::new(),
            now: Now::default(),
        };

        broker.with(|shard, cx| {
            let (_, checkpoints) = LogDirs::open(cx, &config).unwrap();
            shard.handle(
                cx,
                ShardEvent::Metadata(fixture::published("t", 1, &[1, 2])),
            );
            shard.handle(cx, ShardEvent::Found(Arc::new(checkpoints)));
        });
        broker.end_syncs();
        broker.produce(10);
        broker.end_syncs();
        assert_eq!(broker.partition().recovery_point(), 1);
        assert_eq!(broker.partition().log_dir(), LogDirId(0));
        broker
    }

    /// Creates a broker whose partition has three committed records: one is synced in its segment,
    /// the next has made the journal create its file, and the last is durable only in that file.
    pub(crate) fn with_journal_entry() -> Self {
        let mut broker = Self::new("journal");
        for _ in 0..2 {
            broker.produce(10);
            broker.end_syncs();
        }
        assert_eq!(
            (broker.partition().recovery_point(), broker.committed()),
            (1, 3)
        );
        broker
    }

    pub(crate) fn partition(&self) -> &Partition<SimDisk> {
        &self.shard.partitions[&PARTITION]
    }

    /// Returns the offset below which records are acknowledged.
    pub(crate) fn committed(&self) -> i64 {
        self.partition().high_watermark()
    }

    /// Runs `event` on the shard. Then delivers all messages between the shard and the journals,
    /// and begins the syncs that they ask for.
    pub(crate) fn with<T>(
        &mut self,
        event: impl FnOnce(&mut Shard<SimDisk>, &mut Cx<'_, SimDisk>) -> T,
    ) -> T {
        let mut cx = Cx {
            now: self.now,
            store: &mut self.disk,
            compressors: &Compressors::default(),
            effects: &mut Effects::default(),
            traces: &mut Traces::default(),
        };
        let result = event(&mut self.shard, &mut cx);
        self.shard.send_journal_requests(&mut cx);

        while !cx.effects.as_slice().is_empty() {
            for effect in Vec::from_iter(cx.effects.drain()) {
                match effect {
                    Effect::Sync { targets, then } => {
                        self.syncs.push_back(RunningSync {
                            then,
                            pending: cx.store.begin_sync(&targets),
                        });
                    }
                    Effect::Tell(Message::Shard(_, event)) => self.shard.handle(&mut cx, event),
                    Effect::Tell(Message::Journal(log_dir, event)) => {
                        self.journals[usize::from(log_dir.0)].handle(&mut cx, event);
                    }
                    _ => {}
                }
            }
        }
        result
    }

    /// Runs `change` on the partition, and begins the sync that is due afterwards.
    pub(crate) fn with_partition<T>(
        &mut self,
        change: impl FnOnce(&mut Partition<SimDisk>, &mut Cx<'_, SimDisk>) -> T,
    ) -> T {
        self.with(|shard, cx| {
            let result = change(shard.partitions.get_mut(&PARTITION).unwrap(), cx);
            shard.flush(cx, PARTITION);
            result
        })
    }

    /// Appends one record with a value of `size` bytes. Returns false if it is refused.
    pub(crate) fn produce(&mut self, size: usize) -> bool {
        let records = batch(BatchOptions::default(), size);
        self.with_partition(|partition, cx| partition.produce(cx, 9, -1, &records).is_ok())
    }

    /// Begins the next leader epoch, in which this broker leads.
    pub(crate) fn lead(&mut self) {
        self.begin_epoch(1);
    }

    /// Makes the replica a follower, and truncates its log.
    pub(crate) fn truncate_to(&mut self, offset: i64) {
        self.begin_epoch(NO_LEADER);
        assert!(self.with_partition(|partition, cx| partition.truncate(cx, offset)));
    }

    fn begin_epoch(&mut self, leader: i32) {
        let image = &self.shard.published.image;
        let mut registration = image
            .partition(PARTITION.topic_id, PARTITION.partition)
            .unwrap()
            .clone();
        registration.leader = leader;
        registration.leader_epoch = self.partition().leader_epoch() + 1;
        registration.partition_epoch = self.partition().partition_epoch() + 1;
        self.with(|shard, cx| shard.assign_role(cx, PARTITION, &registration));
    }

    /// Begins to move the replica to the second log directory.
    pub(crate) fn begin_move(&mut self) {
        self.with(|shard, cx| shard.move_replica(cx, PARTITION, LogDirId(1)))
            .unwrap();
    }

    /// Lets a second pass, and takes the move's next step if it waits for no sync.
    pub(crate) fn step_move(&mut self) {
        self.now.monotonic = self.now.monotonic.plus_ms(1_000);
        self.with(|shard, cx| shard.step_due_move(cx));
    }

    /// Ends the oldest sync whose waiter is selected. Returns false if there is none.
    pub(crate) fn end_sync_of(&mut self, is_selected: impl Fn(Waiter) -> bool) -> bool {
        let Some(index) = self
            .syncs
            .iter()
            .position(|sync| is_selected(sync.then.waiter))
        else {
            return false;
        };
        let RunningSync { then, pending } = self.syncs.remove(index).unwrap();
        let outcome = self.disk.synced(pending);
        self.with(|_, cx| cx.effects.tell(router::synced::<SimDisk>(then, outcome)));
        true
    }

    /// Ends the oldest sync. Returns false if there is none.
    pub(crate) fn end_sync(&mut self) -> bool {
        self.end_sync_of(|_| true)
    }

    /// Ends all syncs and those that follow from them. Returns their number.
    pub(crate) fn end_syncs(&mut self) -> usize {
        std::iter::repeat_with(|| self.end_sync())
            .take_while(|has_ended| *has_ended)
            .count()
    }

    /// Ends all syncs but those of the journals' maintenance.
    pub(crate) fn end_syncs_but_maintenance(&mut self) {
        while self.end_sync_of(|waiter| !matches!(waiter, Waiter::JournalUpkeep(_))) {}
    }

    /// Keeps the running syncs from ending, until they are passed to [`Broker::resume_syncs`].
    pub(crate) fn hold_syncs(&mut self) -> VecDeque<RunningSync> {
        std::mem::take(&mut self.syncs)
    }

    pub(crate) fn resume_syncs(&mut self, syncs: VecDeque<RunningSync>) {
        self.syncs.extend(syncs);
    }

    /// Returns the disk as each of several power losses would leave it now.
    pub(crate) fn after_power_losses(&self) -> impl Iterator<Item = SimDisk> {
        (0..SEEDS).map(|seed| {
            let mut disk = self.disk.untroubled();
            disk.power_loss(&mut Rng::from_seed(seed));
            disk
        })
    }

    /// Checks that a start after a power loss would find all committed records, and report none as
    /// missing.
    #[track_caller]
    pub(crate) fn assert_committed_records_are_durable(&self) {
        for disk in self.after_power_losses() {
            let Recovered {
                log_end_offset,
                doubts,
            } = recover(disk);
            assert!(
                log_end_offset >= self.committed(),
                "{log_end_offset} of {} records",
                self.committed()
            );
            assert!(doubts.is_empty(), "{doubts:?}");
        }
    }
}

/// Builds a batch of one record with a value of `size` bytes.
pub(crate) fn batch(options: BatchOptions, size: usize) -> Bytes {
    let mut batch = BatchBuilder::new(options);
    batch.append(0, None, Some(&vec![1; size]), &[]);
    batch.build(&Compressors::default())
}

/// Replays the journals and recovers the log, as a start does. Of two copies the longer one counts.
/// Panics if the start would be refused.
pub(crate) fn recover(mut disk: SimDisk) -> Recovered {
    let mut recovered = Recovered {
        log_end_offset: 0,
        doubts: Vec::new(),
    };
    for log_dir in LOG_DIRS {
        if let Some(replayed) = journal::replay(&mut disk, log_dir).unwrap() {
            recovered.doubts.extend(replayed.doubts);
        }

        let dir = format!("{log_dir}/t-0");
        if disk.list(&dir).is_err() {
            continue;
        }

        let options = OpenLog {
            dir,
            config: LogConfig::default(),
            log_start_offset: 0,
            recovery_point: 0,
            high_watermark: 0,
            clean_shutdown: false,
            has_others: true,
        };
        let (log, _) = Log::open(&mut disk, Now::default(), options).unwrap();
        recovered.log_end_offset = recovered.log_end_offset.max(log.log_end_offset());
    }
    recovered
}
