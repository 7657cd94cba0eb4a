//! Finds the log directory and the shard of a partition, from the folders found at startup.

use ottla_base::ids::{LogDirId, TopicIdPartition, TopicPartition};
use ottla_protocol::Uuid;

use super::{Checkpoints, PartitionOffsets};
use crate::config::{BrokerConfig, ShardMap};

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
            Some((found, offsets)) if found.is_none_or(|found| found == topic_id) => {
                Some(offsets.clone())
            }
            _ => Some(PartitionOffsets::zero(
                partition.clone(),
                Some(topic_id),
                self.choose_log_dir(
                    TopicIdPartition {
                        topic_id,
                        partition: partition.partition,
                    },
                    assigned,
                )?,
            )),
        }
    }

    /// Marks a log directory as offline, so that no partition is created in it.
    pub(crate) fn went_offline(&mut self, log_dir: LogDirId) {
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
    pub(crate) fn moves_to(&self, partition: &TopicPartition) -> Option<LogDirId> {
        self.moves.get(partition).copied()
    }

    /// Tells whether the partition's log was found on disk at startup. A log that records a
    /// different topic id does not count.
    pub fn has(&self, partition: &TopicPartition, topic_id: Uuid) -> bool {
        let found = self.partitions.get(partition);
        found.is_some_and(|(found, _)| found.is_none_or(|found| found == topic_id))
    }

    /// Discards what was read from disk about a partition at start-up, because the partition has
    /// since been removed.
    pub fn forget(&mut self, partition: &TopicPartition) {
        self.partitions.remove(partition);
        self.moves.remove(partition);
        self.absent.checkpointed.remove(partition);
    }

    /// Tells whether the last shutdown of a log directory was clean.
    pub fn is_clean(&self, log_dir: LogDirId) -> bool {
        self.directories
            .get(usize::from(log_dir.0))
            .copied()
            .flatten()
            .is_some_and(|found| found.is_clean)
    }

    /// Returns the partitions found at startup, each with the topic id in its folder.
    pub fn found(&self) -> impl Iterator<Item = (&TopicPartition, Option<Uuid>)> {
        self.partitions
            .iter()
            .map(|(partition, (topic_id, _))| (partition, *topic_id))
    }

    /// Chooses the log directory for a new replica. Prefers `assigned`, the directory that the
    /// metadata names. If that is not found while some directory is offline, returns `None`, since
    /// the replica may be there. In other cases partitions are spread round-robin.
    fn choose_log_dir(
        &self,
        partition: TopicIdPartition,
        assigned: Option<Uuid>,
    ) -> Option<LogDirId> {
        let online = || {
            (0..)
                .zip(&self.directories)
                .filter_map(|(id, found)| Some((id, (*found)?)))
        };
        if let Some((id, _)) =
            online().find(|(_, found)| assigned.is_some() && found.id == assigned)
        {
            return Some(LogDirId(id));
        }

        let online: Vec<u16> = online().map(|(id, _)| id).collect();
        if assigned.is_some() && online.len() < self.directories.len() {
            return None;
        }

        let striped = self
            .shard_map
            .directory_of(partition)
            .filter(|log_dir| online.contains(&log_dir.0));
        let nth = (partition.partition.unsigned_abs() as usize).checked_rem(online.len());
        Some(striped.unwrap_or(LogDirId(
            nth.and_then(|nth| online.get(nth)).copied().unwrap_or(0),
        )))
    }

    /// Builds the map of which shard serves each partition, based on the log directory in which the
    /// partition was found at startup.
    pub(in crate::broker) fn map_shards(&mut self, config: &BrokerConfig) -> ShardMap {
        let mut open = Vec::new();
        let mut cordoned = Vec::new();
        for (index, (directory, path)) in (0..).zip(self.directories.iter().zip(&config.log_dirs)) {
            let Some(directory) = directory else { continue };
            if config.is_cordoned(path) {
                cordoned.push((directory.id, LogDirId(index)));
            } else {
                open.push((directory.id, LogDirId(index)));
            }
        }

        // New partitions are spread over the directories in the order of their ids.
        let mut targets = if open.is_empty() { cordoned } else { open };
        targets.sort_unstable();
        let stripe = targets.into_iter().map(|(_, log_dir)| log_dir).collect();

        let replicas = self.partitions.values().map(|(_, replica)| replica);
        let placed = replicas.chain(&self.namesakes).filter_map(|replica| {
            let id = TopicIdPartition {
                topic_id: replica.topic_id?,
                partition: replica.partition.partition,
            };
            let log_dir = self.moves_to(&replica.partition).unwrap_or(replica.log_dir);
            Some((id, log_dir))
        });
        self.shard_map = ShardMap::new(self.directories.len(), stripe, placed);
        self.shard_map.clone()
    }
}
