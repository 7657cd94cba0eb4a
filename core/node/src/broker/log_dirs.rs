//! [`LogDirs`]: owns the state and files that belong to a log directory as a whole.
//!
//! It reads the checkpoint files when the node starts, receives the partitions' offsets from the
//! shards, writes the checkpoints on Kafka's schedule (the recovery points sooner, when they have
//! changed), and ends a clean stop with `.kafka_cleanshutdown`. A checkpoint is written beside the
//! old one, synced, and renamed over it; a directory whose sync fails goes offline.
//!
//! Kafka's checkpoints name a partition by its topic's name. A further file gives the topic's id
//! for each name, and a start ignores the lines of another id. That file is only written together
//! with all the others, and is renamed last, so it never vouches for a deleted topic's line.

#![cfg_attr(
    not(test),
    deny(
        clippy::indexing_slicing,
        clippy::arithmetic_side_effects,
        clippy::unwrap_used
    )
)]

mod absent;
mod checkpoint_files;
mod health;
mod journals;
mod placement;
mod startup;
mod strays;

use std::sync::Arc;

use ottla_base::ids::{LogDirId, ShardId, TopicPartition};
use ottla_base::small_map::{SmallMap, SmallSet};
use ottla_base::time::Instant;
use ottla_base::tree::BTreeMap;
use ottla_log::log_dir_files::{self, CLEAN_SHUTDOWN_FILE};
use ottla_log::{LogStore, StoreError};
use ottla_protocol::Uuid;

use self::absent::MissingReplicas;
use self::checkpoint_files::{ALL_CHECKPOINTS, PendingCheckpoint};
use self::journals::JournalReplay;
pub(super) use self::journals::remove_journal;
use self::startup::HeldCheckpoints;
pub(super) use self::strays::Stray;
use crate::config::ShardMap;
use crate::machine::{Cx, Effect, Machine, SyncOutcome};
use crate::metadata::Published;
pub use crate::partition::log_dir::refused;
pub(crate) use crate::partition::log_dir::{LogDirState, PartitionOffsets};

/// An input of [`LogDirs`], the state machine that tracks the log directories' health and writes
/// their checkpoint files.
#[derive(Clone, Debug)]
pub enum LogDirsEvent {
    /// The current offsets of a shard's partitions, for the checkpoint files.
    Offsets {
        shard: ShardId,
        /// The offsets of every partition of the shard.
        offsets: Vec<PartitionOffsets>,
    },
    /// A partition that was removed from this broker.
    Removed(TopicPartition),
    /// A storage error of a partition in this log directory.
    Refused {
        log_dir: LogDirId,
        error: StoreError,
    },
    /// A shard has synced all its logs and stopped serving.
    Stopped {
        shard: ShardId,
        /// The final offsets of the shard's partitions.
        offsets: Vec<PartitionOffsets>,
        /// The directories in which a partition had failed.
        unclean: SmallSet<LogDirId>,
    },
    /// The result of a sync that this machine requested.
    Synced {
        /// The token that the sync was requested with.
        token: u64,
        outcome: SyncOutcome,
    },
    /// New metadata was committed.
    Metadata(Arc<Published>),
    /// The broker is registered.
    Registered {
        /// The broker epoch, for the clean-shutdown file.
        epoch: i64,
    },
    /// A deadline passed.
    Tick,
}

/// The result of scanning the broker's log directories at startup: the partitions found, their
/// checkpointed offsets and each directory's state.
#[derive(Clone, Debug, Default)]
pub struct Checkpoints {
    shard_map: ShardMap,
    /// The topic id from its folder and the offsets, for each partition found.
    partitions: BTreeMap<TopicPartition, (Option<Uuid>, PartitionOffsets)>,
    /// Replicas that share their name with one in `partitions`, but belong to another topic.
    namesakes: Vec<PartitionOffsets>,
    /// The destination directory of each replica that was being moved.
    moves: BTreeMap<TopicPartition, LogDirId>,
    /// The state of each log directory, by index; `None` if it is offline.
    directories: Vec<Option<StartupState>>,
    /// The id of each log directory, by index; kept when the directory goes offline later.
    ids: Vec<Option<Uuid>>,
    absent: MissingReplicas,
    pub(super) strays: Vec<Stray>,
    /// Whether the start has found signs that synced records are missing.
    pub(super) has_doubts: bool,
}

/// A log directory's id, and whether the broker's last shutdown was clean, as found at startup.
#[derive(Clone, Copy, Debug)]
struct StartupState {
    id: Option<Uuid>,
    /// Whether the last stop was clean.
    is_clean: bool,
}

/// The state machine that writes the log directories' checkpoints and tracks whether each directory
/// is online, full or offline.
///
/// Create it with [`LogDirs::open`]. Pass the returned checkpoints to [`LogDirs::set_strays_aside`]
/// if the metadata is current, and otherwise to [`LogDirs::hold`].
///
/// In: [`LogDirsEvent`]s, with a tick at each deadline. Out: syncs, and messages about the
/// directories' states for the shards and the lifecycle. When all shards have stopped, it writes
/// the last checkpoints and the clean-shutdown files, and emits [`Effect::Stopped`].
#[derive(Clone, Debug)]
pub struct LogDirs<S: LogStore> {
    directories: Vec<Directory>,
    /// Shards that are still serving.
    serving: SmallSet<ShardId>,
    stop: ShutdownStage,
    /// The next step after each running sync.
    pending: SmallMap<u64, PendingCheckpoint<S>>,
    /// The journal replays that wait for a sync, by its token.
    replays: SmallMap<u64, JournalReplay>,
    next_token: u64,
    /// Whether the checkpoint files list other partitions than the directories hold.
    needs_rewrite: bool,
    /// The names of the checkpoint files that are out of date. Only these are rewritten on
    /// schedule.
    outdated: SmallSet<&'static str>,
    high_watermarks: Schedule,
    recovery_points: Schedule,
    log_start_offsets: Schedule,
    /// The epoch of this run's registration; −1 until the broker is registered.
    broker_epoch: i64,
    previous_broker_epoch: i64,
    /// The logs found on disk, held until their owner is known.
    held: Option<HeldCheckpoints>,
    node_id: i32,
    shards: u16,
    /// The size of the file that each directory holds, to release it when the disk is full.
    reserve_bytes: u64,
    metadata_log_dir: String,
}

/// A log directory, with the offsets that its next checkpoints will contain.
#[derive(Clone, Debug)]
struct Directory {
    path: String,
    /// The directory's id in the cluster's metadata; `None` if it was offline from the start.
    id: Option<Uuid>,
    state: LogDirState,
    /// The time of the next check for free space, while the directory is full.
    look_again: Option<Instant>,
    /// Whether no partition in the directory has failed.
    is_clean: bool,
    offsets: BTreeMap<TopicPartition, PartitionOffsets>,
}

/// The log directories' stage in a clean shutdown: waiting for the shards to stop, writing the
/// checkpoints, writing the clean-shutdown files, or done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ShutdownStage {
    /// The wait for all shards to stop; also the state of a running node.
    Waiting,
    /// The checkpoints are being written.
    Checkpoints,
    /// The clean-shutdown files are being written.
    CleanShutdown,
    Done,
}

/// The time of the next periodic write of a checkpoint file, and the interval between writes.
#[derive(Clone, Copy, Debug)]
struct Schedule {
    due: Instant,
    interval_ms: i64,
}

impl<S: LogStore> LogDirs<S> {
    /// Returns the broker epoch of the last shutdown if it was clean in all directories, and
    /// otherwise −1.
    pub fn previous_broker_epoch(&self) -> i64 {
        self.previous_broker_epoch
    }

    /// Returns the ids of the log directories that are online.
    pub(crate) fn online(&self) -> impl Iterator<Item = Uuid> {
        self.directories
            .iter()
            .filter(|directory| directory.is_online())
            .filter_map(|directory| directory.id)
    }

    /// Returns the path and id of each log directory that is online.
    pub(super) fn paths(&self) -> Vec<(String, Uuid)> {
        self.directories
            .iter()
            .filter(|directory| directory.is_online())
            .filter_map(|directory| Some((directory.path.clone(), directory.id?)))
            .collect()
    }

    /// Returns the paths of the log directories that are offline.
    pub fn offline(&self) -> impl Iterator<Item = &str> {
        self.directories
            .iter()
            .filter(|directory| !directory.is_online())
            .map(|directory| directory.path.as_str())
    }

    /// Notes that a shard has stopped, and continues the shutdown. The log directories in `unclean`
    /// will not be marked as cleanly shut down.
    fn handle_shard_stopped(
        &mut self,
        cx: &mut Cx<'_, S>,
        shard: ShardId,
        unclean: &SmallSet<LogDirId>,
    ) {
        self.serving.remove(&shard);
        // A directory whose logs were never opened is only as clean as the previous stop left it.
        let is_opened = |id| {
            self.held
                .as_ref()
                .is_none_or(|held| held.checkpoints.is_clean(id))
        };
        for (id, directory) in (0..).map(LogDirId).zip(&mut self.directories) {
            directory.is_clean &= !unclean.contains(&id) && is_opened(id);
        }
        self.advance_shutdown(cx);
    }

    /// Takes the next step of a clean shutdown, once the previous one is on disk.
    fn advance_shutdown(&mut self, cx: &mut Cx<'_, S>) {
        while self.pending.is_empty() && self.serving.is_empty() {
            match self.stop {
                ShutdownStage::Waiting => {
                    self.stop = ShutdownStage::Checkpoints;
                    self.remove_journals(cx);
                    self.checkpoint(cx, &ALL_CHECKPOINTS);
                }
                ShutdownStage::Checkpoints => {
                    self.stop = ShutdownStage::CleanShutdown;
                    for index in 0..self.directories.len() {
                        let is_clean =
                            |directory: &Directory| directory.is_online() && directory.is_clean;
                        if self.directories.get(index).is_some_and(is_clean) {
                            let epoch = self.broker_epoch.max(self.previous_broker_epoch);
                            let text = log_dir_files::clean_shutdown_text(epoch);
                            self.write(cx, index, vec![(CLEAN_SHUTDOWN_FILE, text)]);
                        }
                    }
                }
                ShutdownStage::CleanShutdown => {
                    self.stop = ShutdownStage::Done;
                    cx.effects.push(Effect::Stopped);
                }
                ShutdownStage::Done => return,
            }
        }
    }
}

impl Directory {
    /// Tells whether the directory is usable. A full directory counts as online.
    fn is_online(&self) -> bool {
        self.state != LogDirState::Offline
    }
}

impl<S: LogStore> Machine<S> for LogDirs<S> {
    type Event = LogDirsEvent;

    fn handle(&mut self, cx: &mut Cx<'_, S>, event: LogDirsEvent) {
        match event {
            LogDirsEvent::Offsets { offsets, .. } => self.update_offsets(offsets),
            LogDirsEvent::Removed(partition) => {
                for directory in &mut self.directories {
                    directory.offsets.remove(&partition);
                }
                // A new topic of this name must not be taken for a log that was synced so far.
                self.needs_rewrite = true;
                self.maybe_rewrite_all(cx);
            }
            LogDirsEvent::Refused { log_dir, error } => {
                let index = usize::from(log_dir.0);
                match error {
                    StoreError::NoSpace => self.mark_full(cx, index),
                    error => self.fail(cx, index, &error.to_string()),
                }
            }
            LogDirsEvent::Stopped {
                shard,
                offsets,
                unclean,
            } => {
                self.update_offsets(offsets);
                self.handle_shard_stopped(cx, shard, &unclean);
            }
            LogDirsEvent::Synced { token, outcome } => {
                self.handle_sync_outcome(cx, token, outcome);
                self.maybe_rewrite_all(cx);
            }
            LogDirsEvent::Metadata(published) => self.apply_metadata(cx, &published),
            LogDirsEvent::Registered { epoch } => {
                self.broker_epoch = epoch;
                self.distribute_checkpoints(cx);
            }
            LogDirsEvent::Tick => self.tick(cx),
        }
    }

    fn deadline(&self) -> Option<Instant> {
        let schedules = [
            self.high_watermarks,
            self.recovery_points,
            self.log_start_offsets,
        ];
        let looks = self
            .directories
            .iter()
            .filter_map(|directory| directory.look_again);
        let dues = schedules.iter().map(|schedule| schedule.due).chain(looks);
        (self.stop == ShutdownStage::Waiting).then(|| dues.min())?
    }
}

#[cfg(test)]
mod tests;
