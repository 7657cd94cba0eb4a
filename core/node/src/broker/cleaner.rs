//! A shard's cleaner: compacts one partition at a time, the dirtiest first, in small steps between
//! requests.

use ottla_base::ids::{ShardId, TopicIdPartition};
use ottla_base::rng::Rng;
use ottla_base::time::Instant;
use ottla_base::tree::{BTreeMap, BTreeSet};
use ottla_log::LogStore;
use ottla_log::cleaner::{CleanerLimits, Cleaning, LogToClean, Step};

use super::shard::Partitions;
use super::{Message, QuotasEvent};
use crate::config::BrokerConfig;
use crate::machine::{Cx, SyncOutcome, SyncTarget};
use crate::partition::{NotCleaned, Partition};

/// The pause between two cleaning steps while requests arrive, in µs.
const REST_US: u64 = 1_000;
/// The longest wait for the whole deduplication buffer, whose holder's disk may hang. The cleaning
/// then uses its own share.
const BUFFER_WAIT_MS: i64 = 60_000;

/// The state of a shard's request to borrow all of the node's `log.cleaner.dedupe.buffer.size`. A
/// compaction begins with the shard's own share of that memory, and restarts with all of it if the
/// share fills up. Only one shard may borrow it at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BufferLoanState {
    Unwanted,
    Wanted,
    Requested,
    Borrowed,
    Returning,
}

/// The log cleaner of one shard: it compacts one partition at a time, in small steps.
#[derive(Clone, Debug)]
pub struct Cleaner<S: LogStore> {
    enabled: bool,
    limits: CleanerLimits,
    whole_limits: CleanerLimits,
    whole_buffer: BufferLoanState,
    /// Whether the shard has had other work since the last step.
    pub(super) has_seen_requests: bool,
    backoff_ms: i64,
    bytes_per_second: f64,
    /// The partitions that are to be compacted; no others are ever looked at.
    compacted: BTreeSet<TopicIdPartition>,
    /// The partitions whose cleaning has failed, each with [`Partition::cleaning_key`] at that
    /// time.
    uncleanable: BTreeMap<TopicIdPartition, (i64, u32)>,
    current: Option<(TopicIdPartition, Cleaning<S>)>,
    /// Partitions whose logs the cleaner has changed since the last `take_touched`.
    touched: Vec<TopicIdPartition>,
    /// Whether the files of the current cleaning are being synced.
    is_syncing: bool,
    /// The time of the next step; `None` while no partition is compacted.
    due: Option<Instant>,
    rng: Rng,
}

/// A partition's files that must be synced before the cleaner goes on.
pub(super) type FilesToSync<S> = (TopicIdPartition, Vec<SyncTarget<S>>);

impl<S: LogStore> Cleaner<S> {
    /// Creates a shard's cleaner, with its share of the node's cleaner memory and IO rate.
    pub(super) fn new(config: &BrokerConfig, shards: u16, rng: Rng) -> Self {
        let mut cleaner = Self {
            enabled: config.log_cleaner_enable,
            limits: CleanerLimits::new(0, 0.0, 0, shards),
            whole_limits: CleanerLimits::new(0, 0.0, 0, 1),
            whole_buffer: BufferLoanState::Unwanted,
            has_seen_requests: false,
            backoff_ms: 0,
            bytes_per_second: f64::MAX,
            compacted: BTreeSet::new(),
            uncleanable: BTreeMap::new(),
            current: None,
            touched: Vec::new(),
            is_syncing: false,
            due: None,
            rng,
        };
        cleaner.reconfigure(config, shards);
        cleaner
    }

    /// Applies changed dynamic settings to the log cleaner. A compaction already under way keeps
    /// its old buffer sizes.
    pub(super) fn reconfigure(&mut self, config: &BrokerConfig, shards: u16) {
        let among = |shards| {
            CleanerLimits::new(
                config.log_cleaner_dedupe_buffer_size,
                config.log_cleaner_io_buffer_load_factor,
                config.log_cleaner_io_buffer_size,
                shards,
            )
        };
        let CleanerLimits {
            slots, keys_max, ..
        } = among(shards);
        self.whole_limits = among(1);
        self.limits = CleanerLimits {
            slots,
            keys_max,
            ..self.whole_limits
        };

        // A pause that the old backoff or rate has set may last for hours.
        self.due = self.due.map(|_| Instant(0));
        self.backoff_ms = config.log_cleaner_backoff_ms;
        self.bytes_per_second =
            config.log_cleaner_io_max_bytes_per_second / f64::from(shards.max(1));
    }

    /// Returns the partitions that could not be compacted, for views and metrics.
    pub fn uncleanable(&self) -> impl Iterator<Item = TopicIdPartition> {
        self.uncleanable.keys().copied()
    }

    /// Tells whether a compacted partition cannot be cleaned now. Either it is being repaired, or
    /// its last cleaning failed and would fail again.
    pub(super) fn is_uncleanable(&self, partition: &Partition<S>) -> bool {
        let has_failed = self.uncleanable.get(&partition.id()) == Some(&partition.cleaning_key());
        partition.is_compacted() && (has_failed || partition.is_being_repaired())
    }

    /// Returns the time at which [`Cleaner::tick`] is next due, if any.
    pub(super) fn deadline(&self) -> Option<Instant> {
        if self.is_syncing { None } else { self.due }
    }

    /// Starts or stops tracking a new or reconfigured partition, depending on whether it is
    /// compacted.
    pub(super) fn update_partition(&mut self, cx: &mut Cx<'_, S>, partition: &mut Partition<S>) {
        let id = partition.id();
        if !partition.is_compacted() {
            self.abort_cleaning(cx, partition);
            self.compacted.remove(&id);
        } else if self.enabled && self.compacted.insert(id) {
            self.due = self.due.or(Some(cx.now.monotonic));
        }
    }

    /// Forgets a partition whose folder is being deleted.
    pub(super) fn remove_partition(&mut self, now: Instant, id: TopicIdPartition) {
        self.compacted.remove(&id);
        self.uncleanable.remove(&id);
        if self
            .current
            .as_ref()
            .is_some_and(|(current, _)| *current == id)
        {
            self.finish_cleaning(now);
        }
    }

    /// Undoes an unfinished compaction before a clean stop.
    pub(super) fn stop(&mut self, cx: &mut Cx<'_, S>, partitions: &mut Partitions<S>) {
        if let Some(partition) = self
            .current
            .as_ref()
            .and_then(|(id, _)| partitions.get_mut(id))
        {
            self.abort_cleaning(cx, partition);
        }
        self.due = None;
    }

    /// Takes the partitions whose logs the cleaner has changed since the last call.
    pub(super) fn take_touched(&mut self) -> Vec<TopicIdPartition> {
        std::mem::take(&mut self.touched)
    }

    /// Runs one compaction step if it is due, and returns any files to sync before the next step.
    /// Partitions that are moving to another log directory, as `is_moving` tells, are skipped.
    /// Otherwise the move could copy a record but miss its tombstone, which compaction has removed
    /// meanwhile.
    pub(super) fn tick(
        &mut self,
        cx: &mut Cx<'_, S>,
        partitions: &mut Partitions<S>,
        is_moving: impl Fn(TopicIdPartition) -> bool,
    ) -> Option<FilesToSync<S>> {
        let now = cx.now.monotonic;
        if self.deadline().is_none_or(|due| due > now) {
            return None;
        }
        if self.current.is_none() {
            self.current = self.start_next_cleaning(cx, partitions, is_moving);
        }

        let Some((id, mut cleaning)) = self.current.take() else {
            self.finish_cleaning(now);
            self.delete_old_segments(cx, partitions);
            self.due = (!self.compacted.is_empty()).then(|| now.plus_ms(self.backoff_ms.max(1)));
            return None;
        };
        let Some(partition) = partitions.get_mut(&id) else {
            self.finish_cleaning(now);
            return None;
        };

        match partition.step_cleaning(cx, &mut cleaning) {
            Ok(Step::Worked { .. })
                if cleaning.has_outgrown_its_map()
                    && self.whole_buffer == BufferLoanState::Unwanted
                    && self.limits != self.whole_limits =>
            {
                self.whole_buffer = BufferLoanState::Wanted;
                self.due = Some(now.plus_ms(BUFFER_WAIT_MS));
                self.current = Some((id, cleaning));
            }
            Ok(Step::Worked { io_bytes }) => {
                self.due = Some(self.throttled_until(now, io_bytes));
                self.current = Some((id, cleaning));
            }
            Ok(Step::Sync {
                files,
                directory,
                io_bytes,
            }) => {
                self.due = Some(self.throttled_until(now, io_bytes));
                self.current = Some((id, cleaning));
                self.is_syncing = true;
                let files = files.into_iter().map(SyncTarget::File);
                return Some((
                    id,
                    files.chain([SyncTarget::Directory(directory)]).collect(),
                ));
            }
            Ok(Step::Done(_)) => {
                self.touched.push(id);
                self.finish_cleaning(now);
                self.delete_old_segments(cx, partitions);
            }
            Ok(Step::Abandoned) => self.finish_cleaning(now),
            Err(error) => self.fail_cleaning(now, partition, error),
        }
        None
    }

    /// Handles the notice that this shard may use the node's whole deduplication buffer, which is
    /// normally divided among the shards. Restarts the compaction that ran out of buffer space. If
    /// there is none any more, the buffer will be given back.
    pub(super) fn handle_buffer_lent(
        &mut self,
        cx: &mut Cx<'_, S>,
        partitions: &mut Partitions<S>,
    ) {
        self.whole_buffer = BufferLoanState::Returning;
        let waiting = self
            .current
            .as_ref()
            .filter(|(_, cleaning)| cleaning.has_outgrown_its_map());
        if let Some(partition) = waiting.and_then(|(id, _)| partitions.get_mut(id)) {
            self.abort_cleaning(cx, partition);
            self.whole_buffer = BufferLoanState::Borrowed;
        }
    }

    /// Sends any pending request to borrow the whole deduplication buffer for compaction, or to
    /// give it back. That buffer is normally divided among the node's shards.
    pub(super) fn send_buffer_request(&mut self, cx: &mut Cx<'_, S>, shard: ShardId) {
        let is_wanted = self.whole_buffer == BufferLoanState::Wanted;
        if is_wanted || self.whole_buffer == BufferLoanState::Returning {
            self.whole_buffer = if is_wanted {
                BufferLoanState::Requested
            } else {
                BufferLoanState::Unwanted
            };
            cx.effects.tell(Message::Quotas(QuotasEvent::CleanerBuffer {
                shard,
                is_wanted,
            }));
        }
    }

    /// Handles the end of a sync that [`Cleaner::tick`] requested. The caller has already reported
    /// a failure to the partition.
    pub(super) fn handle_sync_outcome(
        &mut self,
        now: Instant,
        id: TopicIdPartition,
        outcome: &SyncOutcome,
    ) {
        if self
            .current
            .as_ref()
            .is_some_and(|(current, _)| *current == id)
        {
            self.is_syncing = false;
            if *outcome != SyncOutcome::Done {
                self.finish_cleaning(now);
            }
        }
    }

    /// Starts cleaning the dirtiest eligible partition; `None` if there is none, or the start
    /// fails.
    fn start_next_cleaning(
        &mut self,
        cx: &mut Cx<'_, S>,
        partitions: &mut Partitions<S>,
        is_moving: impl Fn(TopicIdPartition) -> bool,
    ) -> Option<(TopicIdPartition, Cleaning<S>)> {
        let mut dirtiest: Option<(TopicIdPartition, LogToClean)> = None;
        for id in self.compacted.clone() {
            let Some(partition) = partitions.get_mut(&id) else {
                continue;
            };
            if self.is_uncleanable(partition) || is_moving(id) {
                continue;
            }

            self.uncleanable.remove(&id);
            match partition.to_clean(cx) {
                Ok(Some(found)) => {
                    let is_dirtier =
                        |(_, other): &(_, LogToClean)| found.dirty_ratio() > other.dirty_ratio();
                    if dirtiest.as_ref().is_none_or(is_dirtier) {
                        dirtiest = Some((id, found));
                    }
                }
                Err(error) => self.fail_cleaning(cx.now.monotonic, partition, error),
                Ok(None) => {}
            }
        }

        let (id, to_clean) = dirtiest?;
        let hash_key = [self.rng.next_u64(), self.rng.next_u64()];
        let partition = partitions.get_mut(&id)?;
        let limits = if self.whole_buffer == BufferLoanState::Borrowed {
            self.whole_limits
        } else {
            self.limits
        };
        match partition.start_cleaning(cx, &to_clean, limits, hash_key) {
            Ok(cleaning) => Some((id, cleaning)),
            Err(error) => {
                self.fail_cleaning(cx.now.monotonic, partition, error);
                None
            }
        }
    }

    /// Ends a compaction that has failed. Backs off if the disk is full, or marks the partition to
    /// be skipped if `error` says that it is uncleanable.
    fn fail_cleaning(&mut self, now: Instant, partition: &Partition<S>, error: NotCleaned) {
        self.touched.push(partition.id());
        self.finish_cleaning(now);
        match error {
            NotCleaned::Uncleanable => {
                _ = self
                    .uncleanable
                    .insert(partition.id(), partition.cleaning_key());
            }
            NotCleaned::NoSpace => self.due = Some(now.plus_ms(self.backoff_ms.max(1))),
            NotCleaned::Failed => {}
        }
    }

    /// Deletes the segments of compacted logs that are past their retention. It runs between two
    /// rounds of compaction.
    fn delete_old_segments(&mut self, cx: &mut Cx<'_, S>, partitions: &mut Partitions<S>) {
        for id in &self.compacted {
            let Some(partition) = partitions.get_mut(id) else {
                continue;
            };
            let before = (partition.deadline(), partition.log_start_offset());
            partition.delete_after_cleaning(cx);
            if (partition.deadline(), partition.log_start_offset()) != before {
                self.touched.push(*id);
            }
        }
    }

    /// Abandons the partition's log compaction, if one is in progress.
    pub(super) fn abort_cleaning(&mut self, cx: &mut Cx<'_, S>, partition: &mut Partition<S>) {
        let id = partition.id();
        if let Some((_, mut cleaning)) = self.current.take_if(|(current, _)| *current == id) {
            partition.abandon_cleaning(cx, &mut cleaning);
            self.finish_cleaning(cx.now.monotonic);
        }
    }

    /// Ends the current cleaning, and schedules the choice of the next.
    fn finish_cleaning(&mut self, now: Instant) {
        if self.whole_buffer == BufferLoanState::Borrowed {
            self.whole_buffer = BufferLoanState::Returning;
        }
        self.current = None;
        self.is_syncing = false;
        self.due = Some(self.throttled_until(now, 0));
    }

    /// Returns the earliest time of the next step after `io_bytes` of IO, under
    /// `log.cleaner.io.max.bytes.per.second`.
    fn throttled_until(&mut self, now: Instant, io_bytes: u64) -> Instant {
        let us = io_bytes as f64 * 1_000_000.0 / self.bytes_per_second;
        let rest_us = if std::mem::take(&mut self.has_seen_requests) {
            REST_US
        } else {
            1
        };
        Instant(now.0.saturating_add((us as u64).max(rest_us)))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use crate::trace::Traces;
    use ottla_base::time::Now;
    use ottla_log::MemoryStore;
    use ottla_protocol::records::metadata::ConfigRecord;
    use ottla_record::Compressors;

    use super::*;
    use crate::broker::{Shard, ShardEvent};
    use crate::machine::{Effects, Machine as _};
    use crate::metadata::{MetadataImage, Published};

    #[test]
    fn bytes_are_paid_for_with_time() {
        let mut config = BrokerConfig::default();
        let after = |config: &BrokerConfig, bytes| {
            Cleaner::<MemoryStore>::new(config, 4, Rng::from_seed(1))
                .throttled_until(Instant(500), bytes)
        };
        assert_eq!(after(&config, u64::MAX), Instant(501));
        config.log_cleaner_io_max_bytes_per_second = 4_000_000.0;
        assert_eq!(after(&config, 250_000), Instant(500 + 250_000));
        assert_eq!(after(&config, 10), Instant(510));
        config.log_cleaner_io_max_bytes_per_second = 0.0;
        assert_eq!(after(&config, 1), Instant(u64::MAX));
    }

    #[test]
    fn what_the_cluster_sets_takes_effect() {
        let config = Arc::new(BrokerConfig::default());
        let rng = Rng::from_seed(1);
        let mut shard = Shard::new(ShardId(0), 1, config, Some(Arc::default()), Instant(0), rng);
        assert_eq!(shard.cleaner().backoff_ms, 15_000);
        let mut image = MetadataImage::default();
        for (name, value) in [
            ("log.cleaner.backoff.ms", "7"),
            ("log.cleaner.io.max.bytes.per.second", "1000.5"),
            ("log.cleaner.dedupe.buffer.size", "4800"),
            ("log.cleaner.io.buffer.load.factor", "0.5"),
            ("log.cleaner.io.buffer.size", "100000"),
        ] {
            let record = ConfigRecord {
                resource_type: 4,
                resource_name: "".into(),
                name: name.into(),
                value: Some(value.into()),
            };
            image.replay(&record.into()).expect("a record");
        }

        let mut store = MemoryStore::new();
        let mut effects = Effects::default();
        let mut traces = Traces::default();
        let compressors = Compressors::default();
        let mut cx = Cx {
            now: Now::default(),
            store: &mut store,
            compressors: &compressors,
            effects: &mut effects,
            traces: &mut traces,
        };
        shard.handle(
            &mut cx,
            ShardEvent::Metadata(Published::first(image, 1, 1, 0)),
        );

        let cleaner = shard.cleaner();
        assert_eq!(cleaner.limits, CleanerLimits::new(4_800, 0.5, 100_000, 1));
        assert_eq!(
            (cleaner.backoff_ms, cleaner.bytes_per_second.to_bits()),
            (7, 1000.5_f64.to_bits())
        );
    }
}
