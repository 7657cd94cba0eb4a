//! Syncs a shard's partitions to disk, and shuts the shard down cleanly.

#[cfg(test)]
mod tests;

use crate::trace::TraceEvent;
use ottla_base::ids::TopicIdPartition;
use ottla_log::LogStore;
use ottla_planted::Mutation;
use ottla_protocol::ErrorCode;

use super::{RESTING_MAX, Shard, SyncPurpose};
use crate::broker::Message;
use crate::broker::acknowledgements::AckCondition;
use crate::broker::log_dirs::LogDirsEvent;
use crate::machine::{Cx, Effect, SyncCompletion, SyncOutcome, SyncTarget, Waiter};
use crate::partition::Partition;

/// A partition's sync to disk in progress, with the offsets that are durable once it completes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Flush {
    pub partition: TopicIdPartition,
    /// The next recovery point, and the log's generation.
    reached: (i64, u32),
    log_start_offset: i64,
    /// Whether the files are synced, and this is the release of the log's entries in the journal.
    is_release: bool,
}

impl<S: LogStore> Shard<S> {
    /// Starts syncing a partition's files and directories, `targets`, to disk. `reached` pairs the
    /// recovery point that the sync will establish with the log's truncation counter, since a
    /// truncation during the sync voids that point.
    pub(super) fn begin_flush(
        &mut self,
        cx: &mut Cx<'_, S>,
        id: TopicIdPartition,
        targets: Vec<SyncTarget<S>>,
        reached: (i64, u32),
        purpose: fn(Flush) -> SyncPurpose,
    ) {
        let log_start_offset = self
            .partitions
            .get(&id)
            .map_or(0, |partition| partition.log().saved_start());
        let flush = Flush {
            partition: id,
            reached,
            log_start_offset,
            is_release: false,
        };
        self.sync(cx, targets, purpose(flush));
    }

    /// Handles the outcome of a partition's sync to disk: responds to the requests that waited for
    /// it, and starts any sync that was deferred meanwhile.
    fn end_flush(&mut self, cx: &mut Cx<'_, S>, flush: Flush, outcome: &SyncOutcome) {
        let id = flush.partition;
        self.handle_records_sync(cx, id, outcome, |partition, cx| {
            partition.mark_start_synced(flush.log_start_offset);
            partition.synced(cx, flush.reached)
        });
        self.acknowledge_deletions(cx, id);

        if self
            .partitions
            .get_mut(&id)
            .is_some_and(|partition| partition.take_deferred_flush())
        {
            self.flush(cx, id);
        }
    }

    /// Starts syncing `targets` to disk. `purpose` says which work continues when the sync
    /// completes.
    pub(super) fn sync(
        &mut self,
        cx: &mut Cx<'_, S>,
        targets: Vec<SyncTarget<S>>,
        purpose: SyncPurpose,
    ) {
        cx.effects.push(Effect::Sync {
            targets,
            then: self.register_sync(purpose),
        });
    }

    /// Registers a pending sync with its purpose, and returns the handle that reports its
    /// completion.
    pub(super) fn register_sync(&mut self, purpose: SyncPurpose) -> SyncCompletion {
        let token = self.next_sync;
        self.next_sync += 1;
        self.syncs.insert(token, purpose);
        SyncCompletion {
            waiter: Waiter::Shard(self.id),
            token,
        }
    }

    /// Starts a clean shutdown: syncs all partitions, then reports their final offsets to the
    /// manager of the log directories.
    pub(super) fn stop(&mut self, cx: &mut Cx<'_, S>) {
        self.stopping = true;
        self.cleaner.stop(cx, &mut self.partitions);
        let plans: Vec<_> = self
            .partitions
            .iter_mut()
            .filter_map(|(id, partition)| Some((*id, partition.close(cx)?)))
            .collect();
        for (id, (targets, reached)) in plans {
            self.begin_flush(cx, id, targets, reached, SyncPurpose::Flush);
        }
        self.report_stopped_if_synced(cx);
    }

    /// Completes the shard's shutdown by reporting its final offsets to the log directory manager.
    /// Does nothing unless the shard is stopping and all its disk syncs have finished.
    pub(super) fn report_stopped_if_synced(&mut self, cx: &mut Cx<'_, S>) {
        if self.stopping && self.syncs.is_empty() {
            let failed = self
                .partitions()
                .filter(|partition| partition.failure().is_some());
            let unopened = self.openings.unopened().filter_map(|(id, is_untouched)| {
                let (_, log_dir) = self.location_on_disk(id)?;
                (!is_untouched || !self.checkpoints.is_clean(log_dir)).then_some(log_dir)
            });
            let not_created = self.not_created.values().copied();
            let unclean = failed
                .map(Partition::log_dir)
                .chain(unopened)
                .chain(not_created)
                .collect();
            let event = LogDirsEvent::Stopped {
                shard: self.id,
                offsets: self.offsets(),
                unclean,
            };
            cx.effects.tell(Message::LogDirs(event));
        }
    }

    /// Handles the result of the disk sync `token`, and continues the work that waited for it, such
    /// as flushing, cleaning or opening a log.
    pub(super) fn handle_sync_outcome(
        &mut self,
        cx: &mut Cx<'_, S>,
        token: u64,
        outcome: &SyncOutcome,
    ) {
        let Some(mut purpose) = self.syncs.remove(&token) else {
            return;
        };
        if let (SyncPurpose::Flush(flush) | SyncPurpose::Rest(flush), SyncOutcome::Done) =
            (&mut purpose, outcome)
            && let Some(partition) = self.partitions.get(&flush.partition)
            && partition.journaled_segment().is_some()
            && partition.failure().is_none()
            && !std::mem::replace(&mut flush.is_release, true)
        {
            return self.queue_journal_request(partition.log_dir(), partition.id(), None, purpose);
        }

        match purpose {
            SyncPurpose::Journaled(id, reached) => {
                self.handle_records_sync(cx, id, outcome, |partition, cx| {
                    partition.mark_journaled(cx, reached)
                });
            }
            SyncPurpose::Flush(flush) => self.end_flush(cx, flush, outcome),
            SyncPurpose::Rest(flush) => {
                self.rests -= 1;
                self.end_flush(cx, flush, outcome);
                self.sync_idle(cx);
            }
            SyncPurpose::Cleaning(id) => {
                self.cleaner
                    .handle_sync_outcome(cx.now.monotonic, id, outcome);
                if let SyncOutcome::Failed(reason) = outcome {
                    self.handle_sync_failure(cx, id, reason);
                }
                self.mark_changed(id);
            }
            SyncPurpose::Opening(log_dir) if !self.stopping => {
                for (partition, reached) in self.openings.synced(log_dir) {
                    let id = partition.id();
                    let log_start_offset = partition.log().saved_start();
                    self.partitions.insert(id, partition);
                    self.end_flush(
                        cx,
                        Flush {
                            partition: id,
                            reached,
                            log_start_offset,
                            is_release: false,
                        },
                        outcome,
                    );
                    self.finish_opening(cx, id);
                }
                self.sync_recovered_logs(cx);
            }
            SyncPurpose::Opening(_) | SyncPurpose::Abandoned(_) => {}
            SyncPurpose::Repair(id) => self.handle_repair_sync(cx, id, outcome),
            SyncPurpose::Moving(id, reached) => {
                self.handle_copy_sync(cx, id, token, reached, outcome);
            }
            SyncPurpose::Moved(id) => self.finish_move(cx, id, outcome),
        }
        self.report_stopped_if_synced(cx);
    }

    /// Handles a finished fsync of a partition's log, and responds to the requests that waited for
    /// it. On success, the callback `record` marks the data as durable in the partition, and
    /// returns whether the high watermark advanced.
    fn handle_records_sync(
        &mut self,
        cx: &mut Cx<'_, S>,
        id: TopicIdPartition,
        outcome: &SyncOutcome,
        record: impl FnOnce(&mut Partition<S>, &mut Cx<'_, S>) -> bool,
    ) {
        let Some(partition) = self.partitions.get_mut(&id) else {
            return;
        };
        match outcome {
            SyncOutcome::Done => {
                let has_committed = record(partition, cx);
                let up_to = partition.durable_end();
                let is_follower = partition.is_follower();
                let acknowledged =
                    self.acknowledgements
                        .complete_up_to(id, AckCondition::Durable, up_to, None);
                if has_committed {
                    self.committed(cx, id);
                }
                if is_follower {
                    self.replicas.changed(id);
                }

                for (token, response) in acknowledged {
                    self.reply(cx, token, response);
                }
            }
            SyncOutcome::Failed(reason) => self.handle_sync_failure(cx, id, reason),
        }
        self.mark_changed(id);
    }

    /// Handles a partition's failed sync to disk: reports the fault, and fails the requests that
    /// wait on the partition with `KAFKA_STORAGE_ERROR`.
    pub(super) fn handle_sync_failure(
        &mut self,
        cx: &mut Cx<'_, S>,
        id: TopicIdPartition,
        reason: &str,
    ) {
        if cx.traces.planted().is(Mutation::FailedSyncRetried) {
            return;
        }
        let Some(partition) = self.partitions.get_mut(&id) else {
            return;
        };
        let path = partition.name().to_string();
        let reason = reason.to_owned();
        partition.sync_failed(cx, &reason);
        cx.traces.fault(TraceEvent::StorageFailed { path, reason });
        self.fail_delayed_responses(cx, id, ErrorCode::KafkaStorageError);
    }

    /// Syncs the partitions that have been idle for a while, a few at a time.
    pub(super) fn sync_idle(&mut self, cx: &mut Cx<'_, S>) {
        while !self.stopping
            && self.rests < RESTING_MAX
            && let Some(id) = self.resting.next(cx.now.monotonic)
        {
            self.resting.set(id, None);
            let plan = self
                .partitions
                .get_mut(&id)
                .and_then(|partition| partition.rest(cx));
            if let Some((targets, reached)) = plan {
                self.rests += 1;
                self.begin_flush(cx, id, targets, reached, SyncPurpose::Rest);
            }
        }
    }

    /// Starts syncing the logs of newly recovered partitions to disk. A partition is not served
    /// until its sync completes.
    pub(super) fn sync_recovered_logs(&mut self, cx: &mut Cx<'_, S>) {
        for (log_dir, targets) in self.openings.take_syncs(&self.config.log_dirs) {
            self.sync(cx, targets, SyncPurpose::Opening(log_dir));
        }
    }
}
