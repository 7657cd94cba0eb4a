//! Splits a request's partitions among the shards that own them.

use ottla_base::ids::{ShardId, TopicIdPartition};
use ottla_base::small_map::SmallMap;
use ottla_protocol::{ErrorCode, Uuid};

use crate::config::{BrokerConfig, ShardMap};
use crate::metadata::MetadataImage;
use crate::metadata::topics::TopicImage;

/// The parts of a request, grouped by the shard that owns their partition.
#[derive(Clone, Debug)]
pub(crate) struct FanOut<'a, P> {
    map: &'a ShardMap,
    shards: u16,
    parts: SmallMap<ShardId, Vec<P>>,
}

impl<'a, P> FanOut<'a, P> {
    /// Creates an empty collection that groups a request's partitions by the shard that owns them.
    /// `shards` is the node's number of shards.
    pub(crate) fn over(config: &'a BrokerConfig, shards: u16) -> Self {
        Self {
            map: &config.shard_map,
            shards,
            parts: SmallMap::new(),
        }
    }

    /// Adds `part`, one partition's share of a request, to the list for the shard that owns
    /// `partition`.
    pub(crate) fn add(&mut self, partition: TopicIdPartition, part: P) {
        self.parts
            .or_default(self.map.shard_of(partition, self.shards))
            .push(part);
    }

    /// Returns the number of shards that have parts.
    pub(crate) fn len(&self) -> usize {
        self.parts.len()
    }

    /// Tells whether no shard has a part.
    pub(crate) fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// Yields each shard with the parts of the request that concern its partitions.
    pub(crate) fn into_parts(self) -> impl Iterator<Item = (ShardId, Vec<P>)> {
        self.parts.into_iter()
    }
}

/// Returns a partition's id and its leader (−1 without one); `None` if the partition is unknown.
pub(crate) fn leader_of(
    image: &MetadataImage,
    topic: &str,
    partition: i32,
) -> Option<(TopicIdPartition, i32)> {
    let topic = image.topic(topic)?;
    Some((
        TopicIdPartition {
            topic_id: topic.id,
            partition,
        },
        topic.partitions.get(&partition)?.leader,
    ))
}

/// Returns a partition's id if this node leads it, and otherwise the error for the client.
pub(crate) fn led_here(
    image: &MetadataImage,
    config: &BrokerConfig,
    topic: &str,
    partition: i32,
) -> Result<TopicIdPartition, ErrorCode> {
    let (id, leader) =
        leader_of(image, topic, partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    if leader == config.node_id {
        Ok(id)
    } else {
        Err(ErrorCode::NotLeaderOrFollower)
    }
}

/// Returns a partition's id if this node has a replica of it. Otherwise fails with
/// `UnknownTopicOrPartition` or `NotLeaderOrFollower`.
pub(crate) fn held_here(
    image: &MetadataImage,
    config: &BrokerConfig,
    topic: &str,
    partition: i32,
) -> Result<TopicIdPartition, ErrorCode> {
    let topic = image
        .topic(topic)
        .ok_or(ErrorCode::UnknownTopicOrPartition)?;
    replica_of(topic, config, partition)
}

fn replica_of(
    topic: &TopicImage,
    config: &BrokerConfig,
    partition: i32,
) -> Result<TopicIdPartition, ErrorCode> {
    let registration = topic
        .partitions
        .get(&partition)
        .ok_or(ErrorCode::UnknownTopicOrPartition)?;
    if !registration.replicas.contains(&config.node_id) {
        return Err(ErrorCode::NotLeaderOrFollower);
    }

    Ok(TopicIdPartition {
        topic_id: topic.id,
        partition,
    })
}

/// Looks up a partition by topic id, and fails unless this node has a replica of it.
pub(crate) fn held_here_by_id(
    image: &MetadataImage,
    config: &BrokerConfig,
    topic_id: Uuid,
    partition: i32,
) -> Result<TopicIdPartition, ErrorCode> {
    let topic = image
        .topic_by_id(topic_id)
        .ok_or(ErrorCode::UnknownTopicId)?;
    replica_of(topic, config, partition)
}

/// Looks up a partition by topic id, and fails unless this node leads it.
pub(crate) fn led_here_by_id(
    image: &MetadataImage,
    config: &BrokerConfig,
    topic_id: Uuid,
    partition: i32,
) -> Result<TopicIdPartition, ErrorCode> {
    let topic = image
        .topic_by_id(topic_id)
        .ok_or(ErrorCode::UnknownTopicId)?;
    led_here(image, config, &topic.name, partition)
}
