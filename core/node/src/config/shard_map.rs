//! [`ShardMap`]: which shard serves a partition.
//!
//! A shard waits while its disk does. So shard `n` serves the log directory `n % directories`, and
//! a partition goes to a shard of its directory. The map never changes while a node runs.

use std::sync::Arc;

use ottla_base::ids::{LogDirId, ShardId, TopicIdPartition};
use ottla_base::tree::{BTreeMap, IntoTree as _};

/// The mapping from a partition to the shard that serves it, by way of the partition's log
/// directory. It never changes while the node runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShardMap {
    directories: u16,
    /// The directories of a new topic's partitions 0, 1 and so on, as the controller assigns them.
    stripe: Vec<LogDirId>,
    /// The partitions that the start has found in another directory than the stripe's.
    elsewhere: Arc<BTreeMap<TopicIdPartition, LogDirId>>,
}

impl ShardMap {
    /// Creates the map from partitions to log directories. `directories` is the number of log
    /// directories, and `stripe` lists those over which a new topic's partitions are placed
    /// round-robin. `found` gives the directory of each partition found on disk at startup.
    pub(crate) fn new(
        directories: usize,
        stripe: Vec<LogDirId>,
        found: impl Iterator<Item = (TopicIdPartition, LogDirId)>,
    ) -> Self {
        let map = Self {
            directories: u16::try_from(directories).unwrap_or(u16::MAX),
            stripe,
            ..Self::default()
        };
        let elsewhere = found.filter(|(id, log_dir)| map.directory_of(*id) != Some(*log_dir));
        Self {
            elsewhere: Arc::new(elsewhere.into_map()),
            ..map
        }
    }

    /// Returns the log directory that determines which shard serves a partition. That is the
    /// directory in which the partition was found at startup. Other partitions are spread over the
    /// directories round-robin, by partition number.
    pub(crate) fn directory_of(&self, id: TopicIdPartition) -> Option<LogDirId> {
        let index = usize::try_from(id.partition)
            .ok()?
            .checked_rem(self.stripe.len())?;
        self.elsewhere.get(&id).or(self.stripe.get(index)).copied()
    }

    /// Returns the shard that owns the partition `id`, where `shards` is the broker's shard count.
    /// If shards are tied to log directories, it picks among those serving the partition's
    /// directory.
    pub(crate) fn shard_of(&self, id: TopicIdPartition, shards: u16) -> ShardId {
        let Some(directory) = self.directory_of(id) else {
            return id.shard(shards);
        };
        let first = directory.0 % shards;

        // The remainder has chosen the directory, so only the quotient may choose among its shards.
        let quotient = TopicIdPartition {
            partition: id.partition / i32::from(self.directories),
            ..id
        };
        ShardId(
            first
                + self.directories
                    * quotient
                        .shard((shards - first).div_ceil(self.directories))
                        .0,
        )
    }
}

#[cfg(test)]
mod tests {
    use ottla_base::tree::BTreeSet;
    use ottla_protocol::Uuid;

    use super::*;

    #[test]
    fn all_shards_are_used_and_none_serves_two_directories() {
        let id = |index: u16| TopicIdPartition {
            topic_id: Uuid([7; 16]),
            partition: index.into(),
        };
        for (directories, shards) in [(2, 2), (2, 8), (3, 8), (4, 8), (12, 12)] {
            let stripe = (0..directories).rev().map(LogDirId).collect();
            let map = ShardMap::new(
                directories.into(),
                stripe,
                (0..10).map(|index| (id(index), LogDirId(1))),
            );
            let mut used = BTreeSet::new();

            for index in 0..200 {
                let shard = map.shard_of(id(index), shards).0;
                assert_eq!(
                    shard % directories,
                    if index < 10 {
                        1
                    } else {
                        directories - 1 - index % directories
                    }
                );
                used.insert(shard);
            }
            assert!(used.into_iter().eq(0..shards));
        }
    }
}
