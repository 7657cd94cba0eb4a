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

#![cfg_attr(not(test), deny(clippy::indexing_slicing, clippy::arithmetic_side_effects, clippy::unwrap_used))]

mod absent;
mod journals;

use std::io::IoSlice;
use std::sync::Arc;

use ottla_base::ids::{LogDirId, ShardId, TopicIdPartition, TopicPartition};
use ottla_base::planted::Mutation;
use ottla_base::rng::Rng;
use ottla_base::small_map::{SmallMap, SmallSet};
use ottla_base::time::Instant;
use ottla_base::trace::TraceEvent;
use ottla_base::tree::BTreeMap;
use ottla_base::tree::IntoTree as _;
use ottla_log::checkpoint::{
    CLEANER_OFFSET_CHECKPOINT, LOG_START_OFFSET_CHECKPOINT, OffsetCheckpoint, RECOVERY_POINT_CHECKPOINT,
    REPLICATION_OFFSET_CHECKPOINT, TOPIC_ID_CHECKPOINT, format_offsets, format_topic_ids, parse_topic_ids,
};
use ottla_log::file_names;
use ottla_log::log_dir_files::{self, CLEAN_SHUTDOWN_FILE};
use ottla_log::{LogError, LogStore, StoreError, reserve};
use ottla_protocol::Uuid;

use self::absent::Absent;
use self::journals::Replay;
pub(super) use self::journals::remove_journal;
use crate::broker::{LifecycleEvent, Message, ShardEvent, shard_count};
use crate::config::{BrokerConfig, ShardMap};
use crate::machine::{Cx, Effect, Machine, SyncCompletion, SyncOutcome, SyncTarget, Waiter};
use crate::metadata::{MetadataImage, Published};
pub use crate::partition::log_dir::{LogDirState, PartitionOffsets, refused};
use crate::quorum::METADATA_TOPIC;

/// An input of [`LogDirs`].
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
    Refused { log_dir: LogDirId, error: StoreError },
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

/// The partitions, checkpointed offsets and directory states found on disk at startup.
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
    directories: Vec<Option<Found>>,
    /// The id of each log directory, by index; kept when the directory goes offline later.
    ids: Vec<Option<Uuid>>,
    absent: Absent,
}

/// The id and shutdown state of a log directory at startup.
#[derive(Clone, Copy, Debug)]
struct Found {
    id: Option<Uuid>,
    /// Whether the last stop was clean.
    is_clean: bool,
}

/// The checkpoints found at startup, held until the metadata is recent enough to give them to the
/// shards.
#[derive(Clone, Debug)]
struct Held {
    checkpoints: Checkpoints,
    rng: Rng,
    is_broker: bool,
    /// The newest metadata.
    published: Option<Arc<Published>>,
}

impl Checkpoints {
    /// Returns a partition's directory and checkpointed offsets, or `None` if it is, or may be, in
    /// an offline directory.
    ///
    /// A new partition goes to the directory that the metadata assigns, if that is here, and
    /// otherwise to one chosen by its index. A folder with the same name but another topic id
    /// belongs to a deleted topic, and is ignored.
    pub fn of(
        &self,
        partition: &TopicPartition,
        topic_id: Uuid,
        assigned: Option<Uuid>,
    ) -> Option<PartitionOffsets> {
        match self.partitions.get(partition) {
            Some((found, offsets)) if found.is_none_or(|found| found == topic_id) => Some(offsets.clone()),
            _ => Some(PartitionOffsets::zero(
                partition.clone(),
                Some(topic_id),
                self.place(TopicIdPartition { topic_id, partition: partition.partition }, assigned)?,
            )),
        }
    }

    /// Marks a log directory as offline, so that no partition is created in it.
    pub fn went_offline(&mut self, log_dir: LogDirId) {
        if let Some(directory) = self.directories.get_mut(usize::from(log_dir.0)) {
            *directory = None;
        }
    }

    /// Tells whether a log directory was offline at startup or has gone offline since.
    pub fn is_offline(&self, log_dir: LogDirId) -> bool {
        matches!(self.directories.get(usize::from(log_dir.0)), Some(None))
    }

    /// Returns the id of a log directory in the cluster's metadata; `None` if it could not be read.
    pub fn directory_id(&self, log_dir: LogDirId) -> Option<Uuid> {
        self.ids.get(usize::from(log_dir.0)).copied().flatten()
    }

    /// Returns the directory to which a replica was being moved when the node stopped, if any.
    pub fn moves_to(&self, partition: &TopicPartition) -> Option<LogDirId> {
        self.moves.get(partition).copied()
    }

    /// Tells whether a partition of this topic was found on disk at startup.
    pub fn has(&self, partition: &TopicPartition, topic_id: Uuid) -> bool {
        let found = self.partitions.get(partition);
        found.is_some_and(|(found, _)| found.is_none_or(|found| found == topic_id))
    }

    /// Forgets a partition that was found at startup and has since been removed.
    pub fn forget(&mut self, partition: &TopicPartition) {
        self.partitions.remove(partition);
        self.moves.remove(partition);
        self.absent.checkpointed.remove(partition);
    }

    /// Tells whether the last shutdown of a log directory was clean.
    pub fn is_clean(&self, log_dir: LogDirId) -> bool {
        self.directories.get(usize::from(log_dir.0)).copied().flatten().is_some_and(|found| found.is_clean)
    }

    /// Returns the partitions found at startup, each with the topic id in its folder.
    pub fn found(&self) -> impl Iterator<Item = (&TopicPartition, Option<Uuid>)> {
        self.partitions.iter().map(|(partition, (topic_id, _))| (partition, *topic_id))
    }

    /// Chooses the log directory of a new partition: `assigned` if it is online, and `None` if it
    /// may be offline. Otherwise consecutive partitions of a topic go to consecutive directories.
    fn place(&self, partition: TopicIdPartition, assigned: Option<Uuid>) -> Option<LogDirId> {
        let online = || (0..).zip(&self.directories).filter_map(|(id, found)| Some((id, (*found)?)));
        if let Some((id, _)) = online().find(|(_, found)| assigned.is_some() && found.id == assigned) {
            return Some(LogDirId(id));
        }
        let online: Vec<u16> = online().map(|(id, _)| id).collect();
        if assigned.is_some() && online.len() < self.directories.len() {
            return None;
        }
        let striped = self.shard_map.directory_of(partition).filter(|log_dir| online.contains(&log_dir.0));
        let nth = (partition.partition.unsigned_abs() as usize).checked_rem(online.len());
        Some(striped.unwrap_or(LogDirId(nth.and_then(|nth| online.get(nth)).copied().unwrap_or(0))))
    }

    /// Decides which shard serves each partition, from where the start has found them.
    pub(super) fn map_shards(&mut self, config: &BrokerConfig) -> ShardMap {
        let all = (0..).map(LogDirId).zip(&self.directories).zip(&config.log_dirs);
        let online = all
            .filter_map(|((log_dir, found), path)| Some((config.is_cordoned(path), (*found)?.id, log_dir)));
        let mut stripe: Vec<_> = online.collect();
        if stripe.iter().any(|(is_cordoned, ..)| !is_cordoned) {
            stripe.retain(|(is_cordoned, ..)| !is_cordoned);
        }
        stripe.sort_unstable();
        let found = self.partitions.values().map(|(_, offsets)| offsets).chain(&self.namesakes);
        let placed = found.filter_map(|offsets| {
            let id = TopicIdPartition { topic_id: offsets.topic_id?, partition: offsets.partition.partition };
            Some((id, self.moves_to(&offsets.partition).unwrap_or(offsets.log_dir)))
        });
        let stripe = stripe.into_iter().map(|(.., log_dir)| log_dir).collect();
        self.shard_map = ShardMap::new(self.directories.len(), stripe, placed);
        self.shard_map.clone()
    }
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
    stop: Stop,
    /// The next step after each running sync.
    pending: SmallMap<u64, Pending<S>>,
    replays: SmallMap<u64, Replay>,
    next_token: u64,
    /// Whether the checkpoint files list other partitions than the directories hold.
    forgotten: bool,
    /// The names of the checkpoint files that are out of date. Only these are rewritten on
    /// schedule.
    news: SmallSet<&'static str>,
    high_watermarks: Schedule,
    recovery_points: Schedule,
    log_start_offsets: Schedule,
    broker_epoch: i64,
    previous_broker_epoch: i64,
    /// The logs found on disk, held until their owner is known.
    held: Option<Held>,
    node_id: i32,
    shards: u16,
    reserve_bytes: u64,
    metadata_log_dir: String,
}

/// The checkpoint files of a directory, in the order in which they are renamed.
const ALL_CHECKPOINTS: [&str; 5] = [
    RECOVERY_POINT_CHECKPOINT,
    REPLICATION_OFFSET_CHECKPOINT,
    LOG_START_OFFSET_CHECKPOINT,
    CLEANER_OFFSET_CHECKPOINT,
    TOPIC_ID_CHECKPOINT,
];

/// The pause between checks for free space in a full log directory, in ms.
const LOOK_AGAIN_MS: i64 = 1_000;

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

/// The progress of a clean shutdown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stop {
    /// The wait for all shards to stop; also the state of a running node.
    Waiting,
    /// The checkpoints are being written.
    Checkpoints,
    /// The clean-shutdown files are being written.
    CleanShutdown,
    Done,
}

#[derive(Clone, Copy, Debug)]
struct Schedule {
    due: Instant,
    interval_ms: i64,
}

/// Files written beside the ones that they are to replace.
#[derive(Clone, Debug)]
struct Pending<S: LogStore> {
    directory: usize,
    names: Vec<&'static str>,
    files: Vec<S::File>,
    /// Whether the files have been renamed, and the directory is being synced.
    renamed: bool,
}

impl<S: LogStore> LogDirs<S> {
    /// Reads the directories of `log.dirs`, and returns the machine and their checkpoints. An
    /// unreadable directory is marked offline; it is an error if all are.
    pub fn open(cx: &mut Cx<'_, S>, config: &BrokerConfig) -> Result<(Self, Checkpoints), LogError> {
        let mut checkpoints = Checkpoints::default();
        let mut directories = Vec::new();
        let (mut refused, mut previous, mut is_whole) = (None, None, true);
        let (mut absent, mut forgotten) = (Vec::new(), false);
        let mut replays = Vec::new();
        for (id, path) in (0..).zip(&config.log_dirs) {
            let mut directory = Directory {
                path: path.clone(),
                id: None,
                state: LogDirState::Online,
                look_again: None,
                is_clean: true,
                offsets: BTreeMap::new(),
            };
            let replayed = match journals::replay(cx.store, path) {
                Err(refusal @ LogError::InvalidRecords(_)) => return Err(refusal),
                read => read.map(|replayed| replays.extend(Some(id).zip(replayed))),
            };
            match replayed.and_then(|()| log_dir_files::open(cx.store, path)) {
                Ok(contents) => {
                    let found = Found { id: contents.directory_id, is_clean: contents.clean_shutdown };
                    checkpoints.directories.push(Some(found));
                    checkpoints.ids.push(found.id);
                    directory.id = found.id;
                    is_whole &= previous.is_none_or(|previous| Some(previous) == contents.broker_epoch);
                    previous = contents.broker_epoch;
                    is_whole &= previous.is_some();
                    for reason in &contents.broken {
                        let (path, reason) = (path.clone(), reason.clone());
                        cx.traces.fault(TraceEvent::StorageFailed { path, reason });
                    }
                    for (topic, partition) in &contents.arriving {
                        let name = TopicPartition { topic: topic.as_str().into(), partition: *partition };
                        checkpoints.moves.insert(name, LogDirId(id));
                    }
                    let owners = read_topic_ids(cx, path);
                    for found in &contents.partitions {
                        let key = (found.topic.clone(), found.partition);
                        let owner = owners.get(&key).copied();
                        let mut offsets = offsets_of(&contents, &key, found.topic_id, LogDirId(id));
                        if owner != found.topic_id && found.topic != METADATA_TOPIC {
                            forgotten |= contents.recovery_points.contains_key(&key);
                            if owner.is_some() {
                                offsets =
                                    PartitionOffsets::zero(offsets.partition, found.topic_id, LogDirId(id));
                            }
                        }
                        let partition = offsets.partition.clone();
                        if let Some((topic_id, other)) = checkpoints.partitions.get(&partition)
                            && topic_id.zip(found.topic_id).is_none_or(|(one, other)| one == other)
                        {
                            let other = (config.log_dirs.get(usize::from(other.log_dir.0)), other.log_dir);
                            if !keep_further(cx, &partition, (path, found.topic_id), other.0)? {
                                continue;
                            }
                            let other = directories.get_mut(usize::from(other.1.0));
                            other.map(|other: &mut Directory| other.offsets.remove(&partition));
                        } else if let Some((_, namesake)) = checkpoints.partitions.remove(&partition) {
                            checkpoints.namesakes.push(namesake);
                        }
                        checkpoints.partitions.insert(partition.clone(), (found.topic_id, offsets.clone()));
                        directory.offsets.insert(partition, offsets);
                    }
                    for key in &contents.absent {
                        absent.push(offsets_of(&contents, key, owners.get(key).copied(), LogDirId(id)));
                    }
                    let mut lines = contents
                        .recovery_points
                        .iter()
                        .chain(&contents.high_watermarks)
                        .chain(&contents.log_start_offsets);
                    forgotten |= lines.any(|((topic, partition), offset)| {
                        let name = TopicPartition { topic: topic.as_str().into(), partition: *partition };
                        *offset > 0 && !directory.offsets.contains_key(&name)
                    });
                    for (topic_id, partition, path) in contents.strays {
                        checkpoints.absent.strays.insert((topic_id, partition), path);
                    }
                }
                Err(error) => {
                    checkpoints.directories.push(None);
                    checkpoints.ids.push(None);
                    directory.state = LogDirState::Offline;
                    let (path, reason) = (path.clone(), error.to_string());
                    cx.traces.fault(TraceEvent::StorageFailed { path, reason });
                    refused = Some(error);
                }
            }
            directories.push(directory);
        }
        if !directories.iter().any(Directory::is_online) {
            return Err(refused.unwrap_or(LogError::Store(StoreError::NotFound)));
        }
        // The checkpoints go on naming a replica whose folder is gone, for the next start.
        for offsets in absent.into_iter().filter(|it| !checkpoints.partitions.contains_key(&it.partition)) {
            let Some(directory) = directories.get_mut(usize::from(offsets.log_dir.0)) else { continue };
            checkpoints
                .absent
                .checkpointed
                .insert(offsets.partition.clone(), (offsets.topic_id, offsets.log_dir));
            directory.offsets.insert(offsets.partition.clone(), offsets);
            is_whole = false;
        }
        let schedule =
            |interval_ms: i64| Schedule { due: cx.now.monotonic.plus_ms(interval_ms), interval_ms };
        let mut log_dirs = Self {
            directories,
            serving: (0..shard_count(config)).map(ShardId).collect(),
            stop: Stop::Waiting,
            pending: SmallMap::new(),
            replays: SmallMap::new(),
            next_token: 0,
            forgotten,
            news: SmallSet::new(),
            high_watermarks: schedule(config.replica_high_watermark_checkpoint_interval_ms),
            recovery_points: schedule(i64::from(config.log_flush_offset_checkpoint_interval_ms)),
            log_start_offsets: schedule(i64::from(config.log_flush_start_offset_checkpoint_interval_ms)),
            broker_epoch: -1,
            previous_broker_epoch: previous.filter(|_| is_whole).unwrap_or(-1),
            held: None,
            node_id: config.node_id,
            shards: shard_count(config),
            reserve_bytes: u64::try_from(config.ottla_log_reserve_bytes).unwrap_or(0),
            metadata_log_dir: config.metadata_log_dir.clone(),
        };
        for index in 0..log_dirs.directories.len() {
            log_dirs.look_for_room(cx, index);
        }
        for (id, replayed) in replays {
            log_dirs.replayed(cx, usize::from(id), replayed);
        }
        Ok((log_dirs, checkpoints))
    }

    /// Renames the directories of stray replicas, whose topic was deleted (and perhaps recreated)
    /// while the node went down, so that they are not mistaken for current ones. Removing them is
    /// left to the operator, as in Apache Kafka.
    pub fn set_strays_aside(
        &mut self,
        cx: &mut Cx<'_, S>,
        checkpoints: &mut Checkpoints,
        rng: &mut Rng,
        image: &MetadataImage,
    ) -> Result<(), LogError> {
        let node_id = self.node_id;
        let is_ours = |partition: &TopicPartition, topic_id: Option<Uuid>| {
            let topic = match topic_id {
                Some(topic_id) => image.topic_by_id(topic_id),
                // Without a topic id on disk, only the name identifies the topic.
                None => image.topic(&partition.topic),
            };
            let replica = topic.and_then(|topic| topic.partitions.get(&partition.partition));
            replica.is_some_and(|replica| replica.replicas.contains(&node_id))
        };
        let found = std::mem::take(&mut checkpoints.partitions);
        let namesakes = std::mem::take(&mut checkpoints.namesakes);
        for offsets in found.into_values().map(|(_, offsets)| offsets).chain(namesakes) {
            let partition = offsets.partition.clone();
            let topic_id = offsets.topic_id;
            let (topic, index) = (&partition.topic, partition.partition);
            let directory = self.directories.get_mut(usize::from(offsets.log_dir.0));
            if **topic == *METADATA_TOPIC || is_ours(&partition, topic_id) {
                // A later topic of this name must not take the folder for its own.
                let topic_id = topic_id.or(image.topic(topic).map(|topic| topic.id));
                checkpoints.partitions.insert(partition, (topic_id, offsets));
            } else if let Some(directory) = directory {
                let from = format!("{}/{}", directory.path, file_names::partition_dir(topic, index));
                let to = format!("{}/{}", directory.path, file_names::stray_dir(topic, index, rng.uuid()));
                match cx.store.rename(&from, &to) {
                    Err(StoreError::Io(reason)) => {
                        self.fail(cx, usize::from(offsets.log_dir.0), &reason);
                        continue;
                    }
                    renamed => renamed?,
                }
                directory.offsets.remove(&partition);
                self.forgotten = true;
                cx.traces.fault(TraceEvent::ReplicaSetAside { partition, path: to });
            }
        }
        checkpoints.absent.checkpointed.retain(|partition, (topic_id, log_dir)| {
            *topic_id = topic_id.or(image.topic(&partition.topic).map(|topic| topic.id));
            let is_kept = is_ours(partition, *topic_id);
            if let Some(directory) = self.directories.get_mut(usize::from(log_dir.0)).filter(|_| !is_kept) {
                directory.offsets.remove(partition);
            }
            is_kept
        });
        self.forget(cx);
        Ok(())
    }

    /// Holds the checkpoints back from the shards until the metadata has this incarnation's
    /// registration. The broker may have lost data that its previous incarnation was trusted with.
    pub fn hold(&mut self, checkpoints: Checkpoints, rng: Rng, is_broker: bool) {
        self.held = Some(Held { checkpoints, rng, is_broker, published: None });
    }

    fn metadata(&mut self, cx: &mut Cx<'_, S>, published: &Arc<Published>) {
        if let Some(held) = &mut self.held {
            held.published = Some(Arc::clone(published));
            self.hand_out(cx);
        }
    }

    /// Sets stray replicas aside and sends the held checkpoints to the shards, once the metadata
    /// has the broker's registration.
    fn hand_out(&mut self, cx: &mut Cx<'_, S>) {
        if self.is_replaying() {
            return;
        }
        let (node_id, epoch) = (self.node_id, self.broker_epoch);
        let is_planted = cx.traces.planted().is(Mutation::ServedBeforeRegistered);
        let is_known = |held: &mut Held| {
            let image = held.published.as_ref().map(|published| &published.image);
            let registered = image.and_then(|image| image.broker(node_id));
            image.is_some() && (!held.is_broker || is_planted)
                || registered.is_some_and(|broker| broker.epoch == epoch)
        };
        let Some(Held { mut checkpoints, mut rng, published: Some(published), .. }) =
            self.held.take_if(is_known)
        else {
            return;
        };
        if let Err(error) = self.set_strays_aside(cx, &mut checkpoints, &mut rng, &published.image) {
            return cx.effects.push(Effect::Halt { reason: error.to_string() });
        }
        let checkpoints = Arc::new(checkpoints);
        for id in 0..self.shards {
            cx.effects.tell(Message::Shard(ShardId(id), ShardEvent::Found(Arc::clone(&checkpoints))));
        }
    }

    /// Returns the broker epoch of the last shutdown if it was clean in all directories, and
    /// otherwise −1.
    pub fn previous_broker_epoch(&self) -> i64 {
        self.previous_broker_epoch
    }

    /// Returns the ids of the log directories that are online.
    pub fn online(&self) -> impl Iterator<Item = Uuid> {
        self.directories.iter().filter(|directory| directory.is_online()).filter_map(|directory| directory.id)
    }

    /// Returns the path and id of each log directory that is online.
    pub(super) fn paths(&self) -> Vec<(String, Uuid)> {
        self.directories
            .iter()
            .filter(|it| it.is_online())
            .filter_map(|it| Some((it.path.clone(), it.id?)))
            .collect()
    }

    /// Returns the paths of the log directories that are offline.
    pub fn offline(&self) -> impl Iterator<Item = &str> {
        self.directories
            .iter()
            .filter(|directory| !directory.is_online())
            .map(|directory| directory.path.as_str())
    }

    /// Stores a shard's offsets, and notes which checkpoint files they make out of date.
    fn hear(&mut self, offsets: Vec<PartitionOffsets>) {
        for offsets in offsets {
            let Some(directory) = self.directories.get_mut(usize::from(offsets.log_dir.0)) else { continue };
            let before = directory.offsets.insert(offsets.partition.clone(), offsets.clone());
            let is_news = |name: &&str| match *name {
                TOPIC_ID_CHECKPOINT => before.as_ref().and_then(|before| before.topic_id) != offsets.topic_id,
                _ => {
                    before.as_ref().and_then(|before| Directory::value(before, name))
                        != Directory::value(&offsets, name)
                }
            };
            self.news.extend(ALL_CHECKPOINTS.into_iter().filter(is_news));
        }
    }

    fn tick(&mut self, cx: &mut Cx<'_, S>) {
        let now = cx.now.monotonic;
        for index in 0..self.directories.len() {
            if self
                .directories
                .get(index)
                .and_then(|directory| directory.look_again)
                .is_some_and(|at| at <= now)
            {
                self.look_for_room(cx, index);
            }
        }
        let schedules = [
            (&mut self.high_watermarks, REPLICATION_OFFSET_CHECKPOINT),
            (&mut self.recovery_points, RECOVERY_POINT_CHECKPOINT),
            (&mut self.log_start_offsets, LOG_START_OFFSET_CHECKPOINT),
        ];
        let mut names = Vec::new();
        for (schedule, name) in schedules {
            if schedule.due <= now {
                schedule.due = now.plus_ms(schedule.interval_ms.max(1));
                names.push(name);
            }
        }
        // After a crash everything past the recovery points is read again, so changed recovery
        // points are written whenever any checkpoint is due.
        if !names.is_empty() {
            names.extend([RECOVERY_POINT_CHECKPOINT, CLEANER_OFFSET_CHECKPOINT]);
            self.forgotten |= self.news.remove(&TOPIC_ID_CHECKPOINT);
            self.forget(cx);
        }
        let names: SmallSet<_> = names.into_iter().filter(|name| self.news.remove(name)).collect();
        self.checkpoint(cx, &names.into_iter().collect::<Vec<_>>());
    }

    /// Writes all checkpoints anew if partitions have come or gone, once no write is under way.
    fn forget(&mut self, cx: &mut Cx<'_, S>) {
        if self.forgotten && self.pending.is_empty() && self.stop == Stop::Waiting {
            self.forgotten = false;
            if cx.traces.planted().is(Mutation::CheckpointOfDeletedTopicKept) {
                return self.checkpoint(cx, &[RECOVERY_POINT_CHECKPOINT, CLEANER_OFFSET_CHECKPOINT]);
            }
            self.news = SmallSet::new();
            self.checkpoint(cx, &ALL_CHECKPOINTS);
        }
    }

    /// Begins to write checkpoint files of all directories.
    fn checkpoint(&mut self, cx: &mut Cx<'_, S>, names: &[&'static str]) {
        for index in 0..self.directories.len() {
            let Some(directory) = self.directories.get(index).filter(|directory| directory.is_online())
            else {
                continue;
            };
            let busy: SmallSet<_> = self
                .pending
                .values()
                .filter(|pending| pending.directory == index)
                .flat_map(|pending| pending.names.iter().copied())
                .collect();
            let is_free = |name: &&&'static str| !busy.contains(*name) || self.stop == Stop::Checkpoints;
            let texts: Vec<_> =
                names.iter().filter(is_free).map(|name| (*name, directory.text(name))).collect();
            self.news.extend(names.iter().filter(|name| !is_free(name)).copied());
            self.write(cx, index, texts);
        }
    }

    /// Writes files beside the ones that they replace, and has them synced.
    fn write(&mut self, cx: &mut Cx<'_, S>, index: usize, texts: Vec<(&'static str, String)>) {
        let Some(directory) = self.directories.get(index).filter(|_| !texts.is_empty()) else { return };
        let path = directory.path.clone();
        let mut pending = Pending { directory: index, names: Vec::new(), files: Vec::new(), renamed: false };
        // This write replaces the temporary file of an unfinished one, whose contents it
        // supersedes.
        for (earlier, (name, text)) in texts.into_iter().enumerate() {
            if name == TOPIC_ID_CHECKPOINT && pending.names.len() < earlier {
                // A checkpoint that found no room may still have the line of a deleted topic.
                self.news.insert(name);
                continue;
            }
            let path = format!("{path}/{name}");
            let mut written = write_beside(cx.store, &path, &text);
            if matches!(written, Err(StoreError::NoSpace)) {
                self.ran_out(cx, index);
                written = write_beside(cx.store, &path, &text);
            }
            match written {
                Ok(file) => {
                    pending.names.push(name);
                    pending.files.push(file);
                }
                // An outdated checkpoint only costs more recovery work after an unclean shutdown.
                Err(StoreError::NoSpace) => _ = self.news.insert(name),
                Err(error) => return self.fail(cx, index, &error.to_string()),
            }
        }
        if pending.files.is_empty() {
            return;
        }
        let targets = pending.files.iter().cloned().map(SyncTarget::File).collect();
        self.sync(cx, targets, pending);
    }

    fn sync(&mut self, cx: &mut Cx<'_, S>, targets: Vec<SyncTarget<S>>, pending: Pending<S>) {
        let token = self.next_token;
        self.next_token = token.wrapping_add(1);
        self.pending.insert(token, pending);
        cx.effects.push(Effect::Sync { targets, then: SyncCompletion { waiter: Waiter::LogDirs, token } });
    }

    fn synced(&mut self, cx: &mut Cx<'_, S>, token: u64, outcome: SyncOutcome) {
        if let Some(replay) = self.replays.remove(&token) {
            return self.replay_synced(cx, replay, outcome);
        }
        let Some(mut pending) = self.pending.remove(&token) else { return };
        let index = pending.directory;
        if let SyncOutcome::Failed(reason) = outcome {
            self.fail(cx, index, &reason);
        } else if !pending.renamed
            && let Some(directory) = self.directories.get(index).filter(|directory| directory.is_online())
        {
            let path = directory.path.clone();
            for name in &pending.names {
                match cx.store.rename(&format!("{path}/{name}.tmp"), &format!("{path}/{name}")) {
                    // A newer write has already renamed the file.
                    Ok(()) | Err(StoreError::NotFound) => {}
                    Err(error) => {
                        self.fail(cx, index, &error.to_string());
                        return self.proceed(cx);
                    }
                }
            }
            pending.renamed = true;
            self.sync(cx, vec![SyncTarget::Directory(path)], pending);
        }
        self.proceed(cx);
    }

    /// Takes a log directory offline. Halts the node if it was the last one or held the metadata
    /// log, as Apache Kafka does.
    fn fail(&mut self, cx: &mut Cx<'_, S>, index: usize, reason: &str) {
        let Some(directory) = self.directories.get_mut(index).filter(|directory| directory.is_online())
        else {
            return;
        };
        directory.look_again = None;
        let (path, id, reason) = (directory.path.clone(), directory.id, reason.to_owned());
        self.set_state(cx, index, LogDirState::Offline);
        if let Some(id) = id {
            cx.effects.tell(Message::Lifecycle(LifecycleEvent::DirectoryFailed(id)));
        }
        cx.traces.fault(TraceEvent::StorageFailed { path: path.clone(), reason: reason.clone() });
        let needed = match self.directories.iter().any(Directory::is_online) {
            false => Some("no log directory is left"),
            true if path == self.metadata_log_dir => Some("the directory of the metadata is gone"),
            true => None,
        };
        if let Some(needed) = needed.filter(|_| self.stop == Stop::Waiting) {
            cx.effects.push(Effect::Halt { reason: format!("{needed}: {reason}") });
        }
    }

    /// Marks a directory as full and releases its reserve, so that work which frees space can run.
    fn ran_out(&mut self, cx: &mut Cx<'_, S>, index: usize) {
        let Some(directory) = self.directories.get_mut(index).filter(|directory| directory.is_online())
        else {
            return;
        };
        directory.look_again = Some(cx.now.monotonic.plus_ms(LOOK_AGAIN_MS));
        let path = directory.path.clone();
        match reserve::give_back(cx.store, &path) {
            Ok(()) => {
                self.set_state(cx, index, LogDirState::Full);
            }
            Err(error) => self.fail(cx, index, &error.to_string()),
        }
    }

    /// Tries to allocate a directory's reserve, and marks it as online or full by the result.
    fn look_for_room(&mut self, cx: &mut Cx<'_, S>, index: usize) {
        let Some(directory) = self.directories.get_mut(index).filter(|directory| directory.is_online())
        else {
            return;
        };
        directory.look_again = None;
        let path = directory.path.clone();
        let taken = match directory.state {
            LogDirState::Full => reserve::take_with_spare(cx.store, &path, self.reserve_bytes),
            LogDirState::Online | LogDirState::Offline => reserve::take(cx.store, &path, self.reserve_bytes),
        };
        match taken {
            Ok(()) => self.set_state(cx, index, LogDirState::Online),
            Err(StoreError::NoSpace) => self.ran_out(cx, index),
            Err(error) => self.fail(cx, index, &error.to_string()),
        }
    }

    fn set_state(&mut self, cx: &mut Cx<'_, S>, index: usize, state: LogDirState) {
        let Some(directory) = self.directories.get_mut(index) else { return };
        if std::mem::replace(&mut directory.state, state) == state {
            return;
        }
        if state != LogDirState::Offline {
            let (path, is_full) = (directory.path.clone(), state == LogDirState::Full);
            cx.traces.fault(TraceEvent::DiskFull { path, is_full });
        }
        let log_dir = LogDirId(u16::try_from(index).unwrap_or(u16::MAX));
        for shard in 0..self.shards {
            cx.effects.tell(Message::Shard(ShardId(shard), ShardEvent::LogDir { log_dir, state }));
        }
    }

    fn stopped(&mut self, cx: &mut Cx<'_, S>, shard: ShardId, unclean: &SmallSet<LogDirId>) {
        self.serving.remove(&shard);
        // A directory whose logs were never opened is only as clean as the previous stop left it.
        let is_opened = |id| self.held.as_ref().is_none_or(|held| held.checkpoints.is_clean(id));
        for (id, directory) in (0..).map(LogDirId).zip(&mut self.directories) {
            directory.is_clean &= !unclean.contains(&id) && is_opened(id);
        }
        self.proceed(cx);
    }

    /// Takes the next step of a clean shutdown, once the previous one is on disk.
    fn proceed(&mut self, cx: &mut Cx<'_, S>) {
        while self.pending.is_empty() && self.serving.is_empty() {
            match self.stop {
                Stop::Waiting => {
                    self.stop = Stop::Checkpoints;
                    self.remove_journals(cx);
                    self.checkpoint(cx, &ALL_CHECKPOINTS);
                }
                Stop::Checkpoints => {
                    self.stop = Stop::CleanShutdown;
                    for index in 0..self.directories.len() {
                        let is_clean = |directory: &Directory| directory.is_online() && directory.is_clean;
                        if self.directories.get(index).is_some_and(is_clean) {
                            let epoch = self.broker_epoch.max(self.previous_broker_epoch);
                            let text = log_dir_files::clean_shutdown_text(epoch);
                            self.write(cx, index, vec![(CLEAN_SHUTDOWN_FILE, text)]);
                        }
                    }
                }
                Stop::CleanShutdown => {
                    self.stop = Stop::Done;
                    cx.effects.push(Effect::Stopped);
                }
                Stop::Done => return,
            }
        }
    }
}

impl Directory {
    fn is_online(&self) -> bool {
        self.state != LogDirState::Offline
    }

    /// Returns a partition's offset for the checkpoint file `name`; `None` if it gets no line
    /// there.
    fn value(offsets: &PartitionOffsets, name: &str) -> Option<i64> {
        match name {
            RECOVERY_POINT_CHECKPOINT => Some(offsets.recovery_point),
            REPLICATION_OFFSET_CHECKPOINT => Some(offsets.high_watermark),
            CLEANER_OFFSET_CHECKPOINT => offsets.cleaned_up_to,
            _ => (offsets.log_start_offset > 0).then_some(offsets.log_start_offset),
        }
    }

    fn text(&self, name: &str) -> String {
        if name == TOPIC_ID_CHECKPOINT {
            let ids = self
                .offsets
                .iter()
                .filter_map(|(name, offsets)| Some((&*name.topic, name.partition, offsets.topic_id?)));
            return format_topic_ids(&ids.collect::<Vec<_>>());
        }
        let offsets: OffsetCheckpoint = self
            .offsets
            .values()
            .filter_map(|offsets| {
                let partition = &offsets.partition;
                Some(((partition.topic.to_string(), partition.partition), Self::value(offsets, name)?))
            })
            .into_map();
        format_offsets(&offsets)
    }
}

impl<S: LogStore> Machine<S> for LogDirs<S> {
    type Event = LogDirsEvent;

    fn handle(&mut self, cx: &mut Cx<'_, S>, event: LogDirsEvent) {
        match event {
            LogDirsEvent::Offsets { offsets, .. } => self.hear(offsets),
            LogDirsEvent::Removed(partition) => {
                for directory in &mut self.directories {
                    directory.offsets.remove(&partition);
                }
                // A new topic of this name must not be taken for a log that was synced so far.
                self.forgotten = true;
                self.forget(cx);
            }
            LogDirsEvent::Refused { log_dir, error } => {
                let index = usize::from(log_dir.0);
                match error {
                    StoreError::NoSpace => self.ran_out(cx, index),
                    error => self.fail(cx, index, &error.to_string()),
                }
            }
            LogDirsEvent::Stopped { shard, offsets, unclean } => {
                self.hear(offsets);
                self.stopped(cx, shard, &unclean);
            }
            LogDirsEvent::Synced { token, outcome } => {
                self.synced(cx, token, outcome);
                self.forget(cx);
            }
            LogDirsEvent::Metadata(published) => self.metadata(cx, &published),
            LogDirsEvent::Registered { epoch } => {
                self.broker_epoch = epoch;
                self.hand_out(cx);
            }
            LogDirsEvent::Tick => self.tick(cx),
        }
    }

    fn deadline(&self) -> Option<Instant> {
        let schedules = [self.high_watermarks, self.recovery_points, self.log_start_offsets];
        let looks = self.directories.iter().filter_map(|directory| directory.look_again);
        let dues = schedules.iter().map(|schedule| schedule.due).chain(looks);
        (self.stop == Stop::Waiting).then(|| dues.min())?
    }
}

/// Keeps the longer copy of a replica that is in two directories, and sets the other aside. Returns
/// whether the copy in `here` was kept.
///
/// A power loss soon after a move leaves two copies, of which the longer had taken over.
fn keep_further<S: LogStore>(
    cx: &mut Cx<'_, S>,
    partition: &TopicPartition,
    (here, topic_id): (&str, Option<Uuid>),
    there: Option<&String>,
) -> Result<bool, LogError> {
    let Some(there) = there else { return Ok(true) };
    let (topic, index) = (&partition.topic, partition.partition);
    let path = |parent: &str| format!("{parent}/{}", file_names::partition_dir(topic, index));
    let mut end = |parent: &str| {
        let files = cx.store.list(&path(parent))?;
        let last = files.into_iter().rfind(|file| file.name.ends_with(file_names::LOG_SUFFIX));
        Ok::<_, StoreError>(last.map(|last| (last.name, last.len)))
    };
    let is_further = end(here)? >= end(there)?;
    let left = if is_further { there } else { here };
    let aside = format!("{left}/{}", file_names::stray_dir(topic, index, topic_id.unwrap_or_default()));
    cx.store.rename(&path(left), &aside)?;
    cx.traces.fault(TraceEvent::ReplicaSetAside { partition: partition.clone(), path: aside });
    Ok(is_further)
}

/// Reads the topic ids that a directory's checkpoints describe. A directory of Apache Kafka or of
/// an earlier release has none.
fn read_topic_ids<S: LogStore>(cx: &mut Cx<'_, S>, path: &str) -> BTreeMap<(String, i32), Uuid> {
    if cx.traces.planted().is(Mutation::CheckpointOfDeletedTopicKept) {
        return BTreeMap::new();
    }
    let bytes = cx.store.read(&format!("{path}/{TOPIC_ID_CHECKPOINT}")).unwrap_or_default();
    parse_topic_ids(&bytes).unwrap_or_default()
}

fn offsets_of(
    contents: &log_dir_files::LogDirContents,
    key: &(String, i32),
    topic_id: Option<Uuid>,
    log_dir: LogDirId,
) -> PartitionOffsets {
    let of = |offsets: &OffsetCheckpoint| offsets.get(key).copied().unwrap_or(0);
    PartitionOffsets {
        partition: TopicPartition { topic: key.0.as_str().into(), partition: key.1 },
        topic_id,
        log_dir,
        recovery_point: of(&contents.recovery_points),
        high_watermark: of(&contents.high_watermarks),
        log_start_offset: of(&contents.log_start_offsets),
        cleaned_up_to: contents.cleaner_offsets.get(key).copied(),
    }
}

/// Writes `text` to a new file `{path}.tmp`, without syncing it.
fn write_beside<S: LogStore>(store: &mut S, path: &str, text: &str) -> Result<S::File, StoreError> {
    let path = format!("{path}.tmp");
    match store.remove(&path) {
        Ok(()) | Err(StoreError::NotFound) => {}
        Err(error) => return Err(error),
    }
    let file = store.create(&path)?;
    store.append(&file, &[IoSlice::new(text.as_bytes())])?;
    Ok(file)
}

#[cfg(test)]
mod tests;
