//! Moves a shard's replicas between log directories (KIP-113).

use std::sync::Arc;

use crate::trace::TraceEvent;
use ottla_base::ids::{LogDirId, TopicIdPartition, TopicPartition};
use ottla_base::small_map::SmallMap;
use ottla_base::time::Instant;
use ottla_log::{LogStore, StoreError};
use ottla_protocol::ErrorCode;

use super::{Shard, SyncPurpose};
use crate::broker::Message;
use crate::broker::log_dirs::{self, LogDirState, LogDirsEvent};
use crate::machine::{Cx, SyncOutcome};
use crate::partition::api::DescribedLog;
use crate::partition::{self, Moved, Moving};

/// The bytes copied in one step, before the shard does other work.
const STEP_BYTES: u64 = 1 << 20;
/// The shortest pause between two steps, in microseconds.
const REST_US: u64 = 1_000;
/// The pause after a step that copied nothing. A log that ends in a gap left by compaction can be
/// copied completely only after its next append.
const LOOK_AGAIN_MS: i64 = 1_000;

/// A shard's moves of replicas between log directories.
#[derive(Clone, Debug)]
pub(super) struct Moves<S: LogStore> {
    under_way: SmallMap<TopicIdPartition, Move<S>>,
    /// The old directories of moved replicas. Each is removed once the move is durable.
    left: SmallMap<TopicIdPartition, OldDirectory>,
}

/// A replica's move to another log directory, in progress.
#[derive(Clone, Debug)]
struct Move<S: LogStore> {
    copy: Moving<S>,
    /// The time of the next step.
    due: Instant,
    /// The token of the sync that the move waits for.
    syncing: Option<u64>,
}

/// The old directory of a replica that has moved.
#[derive(Clone, Debug)]
struct OldDirectory {
    name: TopicPartition,
    log_dir: LogDirId,
    dir: String,
}

impl<S: LogStore> Moves<S> {
    /// Creates an empty tracker of a shard's replica moves between log directories.
    pub(super) fn new() -> Self {
        Self {
            under_way: SmallMap::new(),
            left: SmallMap::new(),
        }
    }

    /// Returns whether the partition's replica is being moved to another log directory.
    pub(super) fn is_under_way(&self, id: TopicIdPartition) -> bool {
        self.under_way.contains_key(&id)
    }

    /// Tells whether a replica is being moved to another log directory. A move counts until its
    /// last rename is durable.
    pub(super) fn is_in_progress(&self, id: TopicIdPartition) -> bool {
        self.is_under_way(id) || self.left.contains_key(&id)
    }

    /// Lists the replicas that are moving between log directories, each with the time at which its
    /// move is next due to continue. Moves that wait for a disk sync are left out.
    fn scheduled_steps(&self) -> impl Iterator<Item = (Instant, TopicIdPartition)> {
        let waiting = self
            .under_way
            .iter()
            .filter(|(_, replica_move)| replica_move.syncing.is_none());
        waiting
            .filter(|(id, _)| !self.left.contains_key(*id))
            .map(|(id, replica_move)| (replica_move.due, *id))
    }

    /// Returns when the next step of a replica's move between log directories is due.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.scheduled_steps().map(|(due, _)| due).min()
    }
}

impl<S: LogStore> Shard<S> {
    /// Starts moving a replica to `log_dir`. If the replica is already being moved to a different
    /// log directory, that move is cancelled first.
    pub(super) fn move_replica(
        &mut self,
        cx: &mut Cx<'_, S>,
        id: TopicIdPartition,
        log_dir: LogDirId,
    ) -> Result<(), ErrorCode> {
        if self.offline_log_dirs().any(|offline| offline == log_dir) {
            return Err(ErrorCode::KafkaStorageError);
        }

        if self
            .moves
            .under_way
            .get(&id)
            .is_some_and(|replica_move| replica_move.copy.log_dir() != log_dir)
        {
            self.abandon_move(cx, id);
        }

        let absent = self.unserved_partition_error(id);
        let Some(partition) = self.partitions.get(&id) else {
            // The client retries for a replica that is not here yet.
            return Err(match absent {
                ErrorCode::KafkaStorageError => absent,
                _ => ErrorCode::ReplicaNotAvailable,
            });
        };

        if partition.failure().is_some() {
            return Err(ErrorCode::KafkaStorageError);
        }
        if partition.log_dir() == log_dir || self.moves.under_way.contains_key(&id) {
            return Ok(());
        }

        match partition.start_moving(cx, &self.config, log_dir, self.rng.uuid()) {
            Ok(copy) => {
                let begun = Move {
                    copy,
                    due: cx.now.monotonic,
                    syncing: None,
                };
                self.moves.under_way.insert(id, begun);
                self.flush(cx, id);
                Ok(())
            }
            Err(reason) => {
                cx.traces.fault(TraceEvent::StorageFailed {
                    path: partition.name().to_string(),
                    reason,
                });
                Err(ErrorCode::KafkaStorageError)
            }
        }
    }

    /// Advances one move of a replica between log directories, for example by copying up to
    /// `STEP_BYTES`. It picks the move that has been due the longest, if any.
    pub(super) fn step_due_move(&mut self, cx: &mut Cx<'_, S>) {
        let now = cx.now.monotonic;
        let Some((_, id)) = self
            .moves
            .scheduled_steps()
            .min()
            .filter(|(due, _)| *due <= now)
        else {
            return;
        };

        let (Some(partition), Some(ongoing)) = (
            self.partitions.get_mut(&id),
            self.moves.under_way.get_mut(&id),
        ) else {
            return;
        };
        let name = partition.name().clone();
        let log_dir = partition.log_dir();

        match partition.step_moving(cx, &self.config, &mut ongoing.copy, STEP_BYTES) {
            Ok(Moved::Copied(0)) => {
                ongoing.due = now.plus_ms(LOOK_AGAIN_MS);
                self.maybe_schedule_repair(id);
            }
            Ok(Moved::Copied(bytes)) => {
                let rate = self.in_force.replica_alter_log_dirs_io_max_bytes_per_second;
                let rate = u64::try_from(rate).unwrap_or(0) / u64::from(self.shards.max(1));
                let pause_us = bytes.saturating_mul(1_000_000) / rate.max(1);
                ongoing.due = Instant(now.0.saturating_add(pause_us.max(REST_US)));
            }
            Ok(Moved::Sync(targets, reached)) => {
                ongoing.syncing = Some(self.next_sync);
                self.sync(cx, targets, SyncPurpose::Moving(id, reached));
            }
            Ok(Moved::Done { before: dir, entry }) => {
                // A replica that has left a full disk takes records again.
                let state = self.log_dirs.get(&partition.log_dir()).copied();
                partition.log_dir_changed(state.unwrap_or(LogDirState::Online));
                self.replicas.changed(id);
                self.cleaner.remove_partition(now, id);
                self.cleaner.update_partition(cx, partition);

                let offsets = vec![partition.offsets()];
                cx.effects
                    .tell(Message::LogDirs(LogDirsEvent::Removed(name.clone())));
                cx.effects.tell(Message::LogDirs(LogDirsEvent::Offsets {
                    shard: self.id,
                    offsets,
                }));
                Arc::make_mut(&mut self.checkpoints).forget(&name);
                self.moves.under_way.remove(&id);
                self.moves
                    .left
                    .insert(id, OldDirectory { name, log_dir, dir });
                self.sync(cx, vec![entry], SyncPurpose::Moved(id));
                self.flush(cx, id);
                self.report_directory_of(cx, id);
                self.mark_changed(id);
            }
            Err(reason) => {
                cx.traces.fault(TraceEvent::StorageFailed {
                    path: name.to_string(),
                    reason,
                });
                self.abandon_move(cx, id);
            }
        }
    }

    /// Handles a finished fsync of a replica that is being copied to another log directory. A
    /// failure abandons the move. `reached` is the offset and log generation that the fsync covers.
    pub(super) fn handle_copy_sync(
        &mut self,
        cx: &mut Cx<'_, S>,
        id: TopicIdPartition,
        token: u64,
        reached: (i64, u32),
        outcome: &SyncOutcome,
    ) {
        let ongoing = self
            .moves
            .under_way
            .get_mut(&id)
            .filter(|replica_move| replica_move.syncing == Some(token));
        match (ongoing, outcome) {
            (Some(ongoing), SyncOutcome::Done) => {
                ongoing.syncing = None;
                ongoing.copy.synced(reached);
            }
            (Some(ongoing), SyncOutcome::Failed(reason)) => {
                log_dirs::refused(cx, ongoing.copy.log_dir(), &StoreError::Io(reason.clone()));
                self.abandon_move(cx, id);
            }
            (None, _) => {}
        }
    }

    /// Finishes a replica's move between log directories, once its sync to disk has ended. On
    /// success, schedules the old copy's removal. On failure, marks the replica as failed.
    pub(super) fn finish_move(
        &mut self,
        cx: &mut Cx<'_, S>,
        id: TopicIdPartition,
        outcome: &SyncOutcome,
    ) {
        let Some(OldDirectory { name, log_dir, dir }) = self.moves.left.remove(&id) else {
            return;
        };
        match outcome {
            SyncOutcome::Done => self.remove_later(cx, &name, log_dir, &dir),
            SyncOutcome::Failed(reason) => self.handle_sync_failure(cx, id, reason),
        }
    }

    /// Cancels a replica's move, and removes the copy.
    pub(super) fn abandon_move(&mut self, cx: &mut Cx<'_, S>, id: TopicIdPartition) {
        let Some(Move { copy, .. }) = self.moves.under_way.remove(&id) else {
            return;
        };
        if let Some(partition) = self.partitions.get(&id)
            && !self
                .offline_log_dirs()
                .any(|offline| offline == copy.log_dir())
        {
            self.remove_later(cx, &partition.name().clone(), copy.log_dir(), copy.dir());
        }
    }

    /// Marks `dir`, a replica directory that the partition no longer uses, for deletion by renaming
    /// it, and schedules its removal.
    fn remove_later(
        &mut self,
        cx: &mut Cx<'_, S>,
        name: &TopicPartition,
        log_dir: LogDirId,
        dir: &str,
    ) {
        match partition::rename_for_deletion(cx, dir, name, self.rng.uuid()) {
            Ok(path) => self.doomed.push((cx.now.monotonic, log_dir, path)),
            Err(error) => log_dirs::refused(cx, log_dir, &error),
        }
    }

    /// Lists the future replicas, for DescribeLogDirs.
    pub(super) fn future_replicas(&self) -> impl Iterator<Item = DescribedLog> {
        self.moves.under_way.iter().map(|(id, Move { copy, .. })| {
            let end = self
                .partitions
                .get(id)
                .map_or(0, |partition| partition.log_end_offset());
            let offset_lag = Some(end.saturating_sub(copy.log_end_offset()));
            DescribedLog {
                partition: *id,
                log_dir: copy.log_dir(),
                size: copy.size(),
                offset_lag,
            }
        })
    }
}
