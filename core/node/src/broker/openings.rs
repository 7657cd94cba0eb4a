//! The partitions of a shard that were found on the disk and are not served yet.
//!
//! Startup opens none of them. They wait here and are opened in the background, a bounded number of
//! bytes per step, so that the shard's other partitions are served meanwhile. A partition that a
//! client asks for goes first; after a clean stop it is opened at once. Until it is open, clients
//! get NOT_LEADER_OR_FOLLOWER and retry.
//!
//! After an unclean stop a partition is served only once its recovery is synced, so that a
//! truncated tail cannot come back. One sync covers all partitions that a directory has ready, and
//! the next covers those that became ready meanwhile. A log that ends where it was last synced does
//! not wait.

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::sync::Arc;

use ottla_base::ids::{LogDirId, TopicIdPartition, TopicPartition};
use ottla_base::small_map::SmallMap;
use ottla_base::tree::{BTreeMap, BTreeSet};
use ottla_log::LogStore;

use crate::broker::log_dirs::Checkpoints;
use crate::config::{BrokerConfig, TopicConfig};
use crate::machine::{Cx, SyncTarget};
use crate::metadata::MetadataImage;
use crate::partition::{Opening, Partition};

/// The most bytes of records that one step reads and checks before the shard does other work.
pub(super) const STEP_BYTES: u64 = 1 << 20;
/// The most partitions that one step opens before the shard does other work.
pub(super) const STEP_PARTITIONS: usize = 32;
/// The most recovered partitions whose files are synced one by one; for more, the whole directory
/// is synced.
const SYNCED_APART_MAX: usize = 4;

/// A shard's partitions whose logs are waiting to be opened, are being opened or have failed to
/// open.
#[derive(Clone, Debug)]
pub(super) struct OpeningPartitions<S: LogStore> {
    stages: BTreeMap<TopicIdPartition, Stage<S>>,
    /// The partitions that clients have asked for, which are opened first.
    urgent: VecDeque<TopicIdPartition>,
    queue: VecDeque<TopicIdPartition>,
    /// The recovered partitions that wait for a sync, by log directory.
    recovered: SmallMap<LogDirId, RecoveredPartitions<S>>,
    /// The partitions that could not be opened, for which clients get KAFKA_STORAGE_ERROR.
    failed: BTreeSet<TopicIdPartition>,
}

/// The progress of opening a partition found on disk: queued, being recovered, or waiting for a
/// sync.
#[derive(Clone, Debug)]
enum Stage<S: LogStore> {
    Waiting,
    /// A waiting partition that a client has asked for.
    Urgent,
    Opening(Box<Opening<S>>),
    Syncing(Box<Partition<S>>),
}

/// The partitions of one log directory whose logs have been recovered, but must still be synced to
/// disk before they are served.
#[derive(Clone, Debug)]
struct RecoveredPartitions<S: LogStore> {
    /// Each log's files to sync, with the offset and generation that the sync makes durable.
    waiting: Vec<(Vec<SyncTarget<S>>, TopicIdPartition, (i64, u32))>,
    /// Each log in the running sync, with the offset and generation that the sync makes durable.
    syncing: Vec<(TopicIdPartition, (i64, u32))>,
}

/// The result of one step of opening a partition.
#[derive(Debug)]
pub(super) enum OpenProgress<S: LogStore> {
    /// The open partition, ready to be served.
    Ready(Box<Partition<S>>),
    /// There is more to read, or to [sync](OpeningPartitions::take_syncs).
    More,
    /// The reason why the partition cannot be opened.
    Failed(String),
}

/// The settings and checkpoints that opening a partition needs.
#[derive(Clone, Copy, Debug)]
pub(super) struct OpenContext<'a> {
    pub name: &'a TopicPartition,
    /// The broker's configuration.
    pub broker: &'a BrokerConfig,
    /// The topic's configuration.
    pub config: &'a Arc<TopicConfig>,
    /// The checkpoints found in the log directories at startup.
    pub checkpoints: &'a Checkpoints,
    /// Whether other brokers have replicas of the partition.
    pub has_others: bool,
    /// Whether the controller may elect this replica as it is.
    pub(crate) is_electable: bool,
}

impl<S: LogStore> OpeningPartitions<S> {
    /// Creates an empty tracker of the partitions whose logs are being opened.
    pub(crate) fn new() -> Self {
        Self {
            stages: BTreeMap::new(),
            urgent: VecDeque::new(),
            queue: VecDeque::new(),
            recovered: SmallMap::new(),
            failed: BTreeSet::new(),
        }
    }

    /// Tells whether no partition waits to be opened.
    pub(crate) fn is_empty(&self) -> bool {
        self.stages.is_empty()
    }

    /// Tells whether a partition waits to be opened.
    pub(crate) fn contains(&self, id: TopicIdPartition) -> bool {
        self.stages.contains_key(&id)
    }

    /// Tells whether opening a partition has failed.
    pub(crate) fn has_failed(&self, id: TopicIdPartition) -> bool {
        self.failed.contains(&id)
    }

    /// Returns the partitions that wait to be opened.
    pub(crate) fn ids(&self) -> impl Iterator<Item = TopicIdPartition> {
        self.stages.keys().copied()
    }

    /// Returns the lowest id among the partitions that wait to be opened.
    pub(crate) fn first(&self) -> Option<TopicIdPartition> {
        self.stages.keys().next().copied()
    }

    /// Returns the partitions in `range` whose logs are still waiting to be opened, or have failed
    /// to open.
    pub(crate) fn of_topic(
        &self,
        range: RangeInclusive<TopicIdPartition>,
    ) -> impl Iterator<Item = TopicIdPartition> {
        let waiting = self.stages.range(range.clone()).map(|(id, _)| *id);
        waiting.chain(self.failed.range(range).copied())
    }

    /// Lists the partitions whose logs are not open. The flag is true if opening has not begun, so
    /// that the files are as the broker's last run left them.
    pub(crate) fn unopened(&self) -> impl Iterator<Item = (TopicIdPartition, bool)> {
        let is_untouched = |stage: &Stage<S>| matches!(stage, Stage::Waiting | Stage::Urgent);
        let waiting = self
            .stages
            .iter()
            .map(move |(id, stage)| (*id, is_untouched(stage)));
        waiting.chain(self.failed.iter().map(|id| (*id, false)))
    }

    /// Queues the partitions that failed to open for another attempt, since their log directory may
    /// have free space now.
    pub(crate) fn retry(&mut self) {
        for id in std::mem::take(&mut self.failed) {
            self.add(id);
        }
    }

    /// Queues a partition to be opened.
    pub(crate) fn add(&mut self, id: TopicIdPartition) {
        if self.stages.insert(id, Stage::Waiting).is_none() {
            self.queue.push_back(id);
        }
    }

    /// Moves a partition ahead in the queue of logs to open, because a client has asked for it.
    /// Returns false if it is not waiting to be opened.
    pub(crate) fn urge(&mut self, id: TopicIdPartition) -> bool {
        let Some(stage) = self.stages.get_mut(&id) else {
            return false;
        };
        if matches!(stage, Stage::Waiting) {
            *stage = Stage::Urgent;
            self.urgent.push_back(id);
        }
        true
    }

    /// Stops tracking the opening of a deleted partition's log. Returns whether the log was still
    /// being opened or had failed to open.
    pub(crate) fn remove(&mut self, id: TopicIdPartition) -> bool {
        self.failed.remove(&id) || self.stages.remove(&id).is_some()
    }

    /// Tells whether any partition is queued to start or continue opening its log.
    pub(crate) fn has_work(&self) -> bool {
        !self.urgent.is_empty() || !self.queue.is_empty()
    }

    /// Returns the next partition whose log is to be opened or recovered further, urgent ones
    /// first.
    pub(crate) fn next(&mut self) -> Option<TopicIdPartition> {
        loop {
            let id = *self.urgent.front().or(self.queue.front())?;
            match self.stages.get(&id) {
                Some(Stage::Waiting | Stage::Urgent | Stage::Opening(_)) => return Some(id),
                Some(Stage::Syncing(_)) | None => self.dequeue_if_first(id),
            }
        }
    }

    /// Dequeues partition `id` from the partitions waiting to be opened, if it is next in line. It
    /// may be in both the urgent and the ordinary queue, so the front of each is checked.
    fn dequeue_if_first(&mut self, id: TopicIdPartition) {
        self.urgent.pop_front_if(|first| *first == id);
        self.queue.pop_front_if(|first| *first == id);
    }

    /// Takes one step of opening a partition, and subtracts the bytes read from `budget`.
    pub(crate) fn step(
        &mut self,
        cx: &mut Cx<'_, S>,
        id: TopicIdPartition,
        budget: &mut u64,
        with: OpenContext<'_>,
    ) -> OpenProgress<S> {
        let opening = match self.stages.remove(&id) {
            Some(Stage::Opening(opening)) => Ok(opening),
            Some(Stage::Waiting | Stage::Urgent) => start(cx, id, with),
            Some(stage @ Stage::Syncing(_)) => {
                self.stages.insert(id, stage);
                return OpenProgress::More;
            }
            None => return OpenProgress::More,
        };
        let stepped = opening.and_then(|mut opening| {
            if opening.step(cx, budget)? {
                opening.finish(cx).map(|partition| Ok(Box::new(partition)))
            } else {
                Ok(Err(opening))
            }
        });
        let mut partition = match stepped {
            Ok(Ok(partition)) => partition,
            Ok(Err(opening)) => {
                self.stages.insert(id, Stage::Opening(opening));
                return OpenProgress::More;
            }
            Err(reason) => {
                self.failed.insert(id);
                return OpenProgress::Failed(reason);
            }
        };

        match partition.plan_sync(cx) {
            Some((targets, reached)) => {
                let recovered = self.recovered.or_default(partition.log_dir());
                recovered.waiting.push((targets, id, reached));
                self.stages.insert(id, Stage::Syncing(partition));
                OpenProgress::More
            }
            None => OpenProgress::Ready(partition),
        }
    }

    /// Returns the disk syncs to start now, so that recovered partitions become durable and can be
    /// served. A log directory with a sync in progress is skipped. `paths` holds each log
    /// directory's path.
    pub(crate) fn take_syncs(&mut self, paths: &[String]) -> Vec<(LogDirId, Vec<SyncTarget<S>>)> {
        let mut syncs = Vec::new();
        for (log_dir, recovered) in &mut self.recovered {
            if recovered.waiting.is_empty() || !recovered.syncing.is_empty() {
                continue;
            }

            let is_many = recovered.waiting.len() > SYNCED_APART_MAX;
            let mut targets = Vec::new();
            for (its, id, reached) in recovered.waiting.drain(..) {
                if !is_many {
                    targets.extend(its);
                }
                recovered.syncing.push((id, reached));
            }

            if is_many {
                targets.extend(
                    paths
                        .get(usize::from(log_dir.0))
                        .cloned()
                        .map(SyncTarget::Tree),
                );
            }
            syncs.push((*log_dir, targets));
        }
        syncs
    }

    /// Returns the recovered partitions that can be served now that `log_dir` has finished the sync
    /// from [`OpeningPartitions::take_syncs`]. Each comes with its durable offset and its log's
    /// generation, which changes at each truncation.
    pub(crate) fn synced(&mut self, log_dir: LogDirId) -> Vec<(Box<Partition<S>>, (i64, u32))> {
        let Some(recovered) = self.recovered.get_mut(&log_dir) else {
            return Vec::new();
        };
        let syncing = std::mem::take(&mut recovered.syncing);
        syncing
            .into_iter()
            .filter_map(|(id, reached)| Some((self.take_synced(id)?, reached)))
            .collect()
    }

    /// Removes and returns a partition whose last step of opening, a disk sync, is done. The caller
    /// must know that the sync has finished. Returns `None` if the partition was not waiting for a
    /// sync.
    pub(crate) fn take_synced(&mut self, id: TopicIdPartition) -> Option<Box<Partition<S>>> {
        match self.stages.remove(&id)? {
            Stage::Syncing(partition) => Some(partition),
            other => {
                self.stages.insert(id, other);
                None
            }
        }
    }
}

impl<S: LogStore> Default for RecoveredPartitions<S> {
    fn default() -> Self {
        Self {
            waiting: Vec::new(),
            syncing: Vec::new(),
        }
    }
}

/// Begins to open a partition's log from its checkpointed directory and offsets.
fn start<S: LogStore>(
    cx: &mut Cx<'_, S>,
    id: TopicIdPartition,
    with: OpenContext<'_>,
) -> Result<Box<Opening<S>>, String> {
    let place = with
        .checkpoints
        .of(with.name, id.topic_id, None)
        .ok_or("its directory is offline")?;
    let config = with.config.clone();
    let is_clean = with.checkpoints.is_clean(place.log_dir);
    let mut opening = Opening::start(
        cx,
        id,
        with.broker,
        config,
        place,
        is_clean,
        with.has_others,
    )?;
    if with.has_others && with.is_electable {
        opening.expect_election();
    }
    Ok(Box::new(opening))
}

/// Returns a partition's name; `None` if its topic no longer exists.
pub(super) fn name_of(image: &MetadataImage, id: TopicIdPartition) -> Option<TopicPartition> {
    let topic = image.topic_by_id(id.topic_id)?;
    Some(TopicPartition {
        topic: topic.name.clone(),
        partition: id.partition,
    })
}

#[cfg(test)]
mod tests;
