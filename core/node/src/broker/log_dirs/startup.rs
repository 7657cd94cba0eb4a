//! Reads the log directories at startup, sets stray replicas aside, and gives the rest to the
//! shards.

use std::sync::Arc;

use crate::trace::TraceEvent;
use ottla_base::ids::{LogDirId, ShardId, TopicPartition};
use ottla_base::rng::Rng;
use ottla_base::small_map::{SmallMap, SmallSet};
use ottla_base::tree::BTreeMap;
use ottla_log::checkpoint::{OffsetCheckpoint, TOPIC_ID_CHECKPOINT, parse_topic_ids};
use ottla_log::{LogError, LogStore, StoreError, file_names, log_dir_files};
use ottla_planted::Mutation;
use ottla_protocol::Uuid;

use super::{
    Checkpoints, Directory, LogDirState, LogDirs, PartitionOffsets, Schedule, ShutdownStage,
    StartupState, journals,
};
use crate::broker::{Message, ShardEvent, shard_count};
use crate::config::BrokerConfig;
use crate::machine::{Cx, Effect};
use crate::metadata::{MetadataImage, Published};
use crate::quorum::METADATA_TOPIC;

/// The log directories' checkpoints as read at startup. They are handed to the shards once the
/// cluster metadata is recent enough.
#[derive(Clone, Debug)]
pub(super) struct HeldCheckpoints {
    pub(super) checkpoints: Checkpoints,
    rng: Rng,
    is_broker: bool,
    /// The newest metadata.
    published: Option<Arc<Published>>,
}

impl<S: LogStore> LogDirs<S> {
    /// Reads the directories of `log.dirs`, and returns the new `LogDirs` with the checkpoints
    /// found in them. An unreadable directory is marked offline; it is an error if all are.
    pub fn open(
        cx: &mut Cx<'_, S>,
        config: &BrokerConfig,
    ) -> Result<(Self, Checkpoints), LogError> {
        let mut checkpoints = Checkpoints::default();
        let mut directories = Vec::new();
        let mut refused = None;
        let mut previous = None;
        let mut is_whole = true;
        let mut absent = Vec::new();
        let mut needs_rewrite = false;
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
                    let found = StartupState {
                        id: contents.directory_id,
                        is_clean: contents.clean_shutdown,
                    };
                    checkpoints.directories.push(Some(found));
                    checkpoints.ids.push(found.id);
                    directory.id = found.id;
                    is_whole &=
                        previous.is_none_or(|previous| Some(previous) == contents.broker_epoch);
                    previous = contents.broker_epoch;
                    is_whole &= previous.is_some();
                    for reason in &contents.broken {
                        let path = path.clone();
                        let reason = reason.clone();
                        cx.traces.fault(TraceEvent::StorageFailed { path, reason });
                    }

                    for (topic, partition) in &contents.arriving {
                        let name = TopicPartition {
                            topic: topic.as_str().into(),
                            partition: *partition,
                        };
                        checkpoints.moves.insert(name, LogDirId(id));
                    }

                    let owners = read_topic_ids(cx, path);
                    for found in &contents.partitions {
                        let key = (found.topic.clone(), found.partition);
                        let owner = owners.get(&key).copied();
                        let mut offsets = offsets_of(&contents, &key, found.topic_id, LogDirId(id));
                        if owner != found.topic_id && found.topic != METADATA_TOPIC {
                            needs_rewrite |= contents.recovery_points.contains_key(&key);
                            if owner.is_some() {
                                offsets = PartitionOffsets::zero(
                                    offsets.partition,
                                    found.topic_id,
                                    LogDirId(id),
                                );
                            }
                        }

                        let partition = offsets.partition.clone();
                        if let Some((topic_id, other)) = checkpoints.partitions.get(&partition)
                            && topic_id
                                .zip(found.topic_id)
                                .is_none_or(|(one, other)| one == other)
                        {
                            let other = (
                                config.log_dirs.get(usize::from(other.log_dir.0)),
                                other.log_dir,
                            );
                            if !keep_longer_copy(cx, &partition, path, found.topic_id, other.0)? {
                                continue;
                            }
                            let other = directories.get_mut(usize::from(other.1.0));
                            other.map(|other: &mut Directory| other.offsets.remove(&partition));
                        } else if let Some((_, namesake)) =
                            checkpoints.partitions.remove(&partition)
                        {
                            checkpoints.namesakes.push(namesake);
                        }

                        checkpoints
                            .partitions
                            .insert(partition.clone(), (found.topic_id, offsets.clone()));
                        directory.offsets.insert(partition, offsets);
                    }

                    for key in &contents.absent {
                        absent.push(offsets_of(
                            &contents,
                            key,
                            owners.get(key).copied(),
                            LogDirId(id),
                        ));
                    }

                    let mut lines = contents
                        .recovery_points
                        .iter()
                        .chain(&contents.high_watermarks)
                        .chain(&contents.log_start_offsets);
                    needs_rewrite |= lines.any(|((topic, partition), offset)| {
                        let name = TopicPartition {
                            topic: topic.as_str().into(),
                            partition: *partition,
                        };
                        *offset > 0 && !directory.offsets.contains_key(&name)
                    });

                    for (topic_id, partition, path) in contents.strays {
                        checkpoints
                            .absent
                            .strays
                            .insert((topic_id, partition), path);
                    }
                }
                Err(error) => {
                    checkpoints.directories.push(None);
                    checkpoints.ids.push(None);
                    directory.state = LogDirState::Offline;
                    let path = path.clone();
                    let reason = error.to_string();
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
        for offsets in absent
            .into_iter()
            .filter(|offsets| !checkpoints.partitions.contains_key(&offsets.partition))
        {
            let Some(directory) = directories.get_mut(usize::from(offsets.log_dir.0)) else {
                continue;
            };
            checkpoints.absent.checkpointed.insert(
                offsets.partition.clone(),
                (offsets.topic_id, offsets.log_dir),
            );
            directory.offsets.insert(offsets.partition.clone(), offsets);
            is_whole = false;
        }

        let schedule = |interval_ms: i64| Schedule {
            due: cx.now.monotonic.plus_ms(interval_ms),
            interval_ms,
        };
        let mut log_dirs = Self {
            directories,
            serving: (0..shard_count(config)).map(ShardId).collect(),
            stop: ShutdownStage::Waiting,
            pending: SmallMap::new(),
            replays: SmallMap::new(),
            next_token: 0,
            needs_rewrite,
            outdated: SmallSet::new(),
            high_watermarks: schedule(config.replica_high_watermark_checkpoint_interval_ms),
            recovery_points: schedule(i64::from(config.log_flush_offset_checkpoint_interval_ms)),
            log_start_offsets: schedule(i64::from(
                config.log_flush_start_offset_checkpoint_interval_ms,
            )),
            broker_epoch: -1,
            previous_broker_epoch: if is_whole { previous.unwrap_or(-1) } else { -1 },
            held: None,
            node_id: config.node_id,
            shards: shard_count(config),
            reserve_bytes: u64::try_from(config.ottla_log_reserve_bytes).unwrap_or(0),
            metadata_log_dir: config.metadata_log_dir.clone(),
        };

        for index in 0..log_dirs.directories.len() {
            log_dirs.probe_free_space(cx, index);
        }
        for (id, replayed) in replays {
            checkpoints.has_doubts |= !replayed.doubts.is_empty();
            log_dirs.handle_replay_outcome(cx, usize::from(id), replayed);
        }
        Ok((log_dirs, checkpoints))
    }

    /// Renames the folders of stray replicas to `-stray`, so that they are not mistaken for current
    /// ones. A replica is stray if the metadata no longer assigns it here, as when its topic was
    /// deleted or recreated while the node was down. The shards remove the folders that the
    /// metadata proves superfluous.
    pub(crate) fn set_strays_aside(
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
        let mut renamed = Vec::new();

        for offsets in found
            .into_values()
            .map(|(_, offsets)| offsets)
            .chain(namesakes)
        {
            let partition = offsets.partition.clone();
            let topic_id = offsets.topic_id;
            let topic = &partition.topic;
            let index = partition.partition;
            let directory = self.directories.get_mut(usize::from(offsets.log_dir.0));
            if **topic == *METADATA_TOPIC || is_ours(&partition, topic_id) {
                // A later topic of this name must not take the folder for its own.
                let topic_id = topic_id.or(image.topic(topic).map(|topic| topic.id));
                checkpoints
                    .partitions
                    .insert(partition, (topic_id, offsets));
            } else if let Some(directory) = directory {
                let from = format!(
                    "{}/{}",
                    directory.path,
                    file_names::partition_dir(topic, index)
                );
                let to = format!(
                    "{}/{}",
                    directory.path,
                    file_names::stray_dir(topic, index, rng.uuid())
                );
                match cx.store.rename(&from, &to) {
                    Err(StoreError::Io(reason)) => {
                        self.fail(cx, usize::from(offsets.log_dir.0), &reason);
                        continue;
                    }
                    renamed => renamed?,
                }

                directory.offsets.remove(&partition);
                self.needs_rewrite = true;
                renamed.push((partition, to));
            }
        }

        checkpoints.strays = self.find_strays(cx.store, image);
        for (partition, path) in renamed {
            if !checkpoints
                .strays
                .iter()
                .any(|stray| stray.path == path && stray.is_explained())
            {
                cx.traces
                    .fault(TraceEvent::ReplicaSetAside { partition, path });
            }
        }

        checkpoints
            .absent
            .checkpointed
            .retain(|partition, (topic_id, log_dir)| {
                *topic_id = topic_id.or(image.topic(&partition.topic).map(|topic| topic.id));
                let is_kept = is_ours(partition, *topic_id);
                if !is_kept
                    && let Some(directory) = self.directories.get_mut(usize::from(log_dir.0))
                {
                    directory.offsets.remove(partition);
                }
                is_kept
            });
        self.maybe_rewrite_all(cx);
        Ok(())
    }

    /// Keeps the checkpoints read at startup from the shards, which open the partitions, until the
    /// metadata shows this broker's new registration. Older metadata may assume that the broker
    /// still has data that it lost in the restart.
    pub fn hold(&mut self, checkpoints: Checkpoints, rng: Rng, is_broker: bool) {
        self.held = Some(HeldCheckpoints {
            checkpoints,
            rng,
            is_broker,
            published: None,
        });
    }

    /// Handles new cluster metadata during startup. The offset checkpoints read from disk are held
    /// back until the metadata includes this broker's registration, and are then sent to the
    /// shards.
    pub(super) fn apply_metadata(&mut self, cx: &mut Cx<'_, S>, published: &Arc<Published>) {
        if let Some(held) = &mut self.held {
            held.published = Some(Arc::clone(published));
            self.distribute_checkpoints(cx);
        }
    }

    /// Tells all shards which partitions and checkpointed offsets were found on disk at startup.
    /// Replicas that no longer belong here are first renamed to `-stray`. Does nothing until the
    /// write-ahead journals are replayed and the metadata shows the broker's current registration.
    pub(super) fn distribute_checkpoints(&mut self, cx: &mut Cx<'_, S>) {
        if self.is_replaying() {
            return;
        }

        let node_id = self.node_id;
        let epoch = self.broker_epoch;
        let is_planted = cx.traces.planted().is(Mutation::ServedBeforeRegistered);
        let is_known = |held: &mut HeldCheckpoints| {
            let image = held.published.as_ref().map(|published| &published.image);
            let registered = image.and_then(|image| image.broker(node_id));
            image.is_some() && (!held.is_broker || is_planted)
                || registered.is_some_and(|broker| broker.epoch == epoch)
        };

        let Some(HeldCheckpoints {
            mut checkpoints,
            mut rng,
            published: Some(published),
            ..
        }) = self.held.take_if(is_known)
        else {
            return;
        };

        if let Err(error) = self.set_strays_aside(cx, &mut checkpoints, &mut rng, &published.image)
        {
            return cx.effects.push(Effect::Halt {
                reason: error.to_string(),
            });
        }

        let checkpoints = Arc::new(checkpoints);
        for id in 0..self.shards {
            cx.effects.tell(Message::Shard(
                ShardId(id),
                ShardEvent::Found(Arc::clone(&checkpoints)),
            ));
        }
    }
}

/// Keeps the longer copy of a replica that is in two directories, and sets the other aside. Returns
/// whether the copy in `here` was kept.
///
/// A power loss soon after a move leaves two copies, of which the longer had taken over.
fn keep_longer_copy<S: LogStore>(
    cx: &mut Cx<'_, S>,
    partition: &TopicPartition,
    here: &str,
    topic_id: Option<Uuid>,
    there: Option<&String>,
) -> Result<bool, LogError> {
    let Some(there) = there else { return Ok(true) };
    let topic = &partition.topic;
    let index = partition.partition;
    let path = |parent: &str| format!("{parent}/{}", file_names::partition_dir(topic, index));
    let mut end = |parent: &str| {
        let files = cx.store.list(&path(parent))?;
        let last = files
            .into_iter()
            .rfind(|file| file.name.ends_with(file_names::LOG_SUFFIX));
        Ok::<_, StoreError>(last.map(|last| (last.name, last.len)))
    };
    let is_further = end(here)? >= end(there)?;
    let left = if is_further { there } else { here };
    let aside = format!(
        "{left}/{}",
        file_names::stray_dir(topic, index, topic_id.unwrap_or_default())
    );

    cx.store.rename(&path(left), &aside)?;
    cx.traces.fault(TraceEvent::ReplicaSetAside {
        partition: partition.clone(),
        path: aside,
    });
    Ok(is_further)
}

/// Reads which topic id each partition had when a log directory's checkpoints were written. The
/// result is empty for a directory written by Apache Kafka or by an earlier release.
fn read_topic_ids<S: LogStore>(cx: &mut Cx<'_, S>, path: &str) -> BTreeMap<(String, i32), Uuid> {
    if cx
        .traces
        .planted()
        .is(Mutation::CheckpointOfDeletedTopicKept)
    {
        return BTreeMap::new();
    }

    let bytes = cx
        .store
        .read(&format!("{path}/{TOPIC_ID_CHECKPOINT}"))
        .unwrap_or_default();
    parse_topic_ids(&bytes).unwrap_or_default()
}

/// Reads a partition's recovery point, high watermark, log start offset and cleaner offset from a
/// log directory's checkpoints. A missing offset is 0, or `None` for the cleaner's.
fn offsets_of(
    contents: &log_dir_files::LogDirContents,
    key: &(String, i32),
    topic_id: Option<Uuid>,
    log_dir: LogDirId,
) -> PartitionOffsets {
    let of = |offsets: &OffsetCheckpoint| offsets.get(key).copied().unwrap_or(0);
    PartitionOffsets {
        partition: TopicPartition {
            topic: key.0.as_str().into(),
            partition: key.1,
        },
        topic_id,
        log_dir,
        recovery_point: of(&contents.recovery_points),
        high_watermark: of(&contents.high_watermarks),
        log_start_offset: of(&contents.log_start_offsets),
        cleaned_up_to: contents.cleaner_offsets.get(key).copied(),
    }
}
