//! Committed offsets: group → topic → partition.

use ottla_base::time::Timestamp;
use ottla_base::tree::RedBlackTreeMapSync;
use ottla_protocol::records::group::OffsetCommitValue;
use ottla_protocol::{Str, Uuid};

use crate::metadata::Published;

/// A committed offset with its metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetAndMetadata {
    /// The next record to read.
    pub committed_offset: i64,
    /// Epoch of the leader that the last read record came from; −1 when not known.
    pub leader_epoch: i32,
    /// The metadata string that the client committed.
    pub metadata: Str,
    /// When it was committed, in ms.
    pub commit_timestamp: Timestamp,
    /// The expiry time that the client requested, in ms; −1 to use the broker's retention.
    pub(crate) expire_timestamp: Timestamp,
    /// The topic's id; zero if unknown.
    pub topic_id: Uuid,
    /// The offset of the commit's record in `__consumer_offsets`.
    pub(crate) record_offset: i64,
}

impl OffsetAndMetadata {
    /// Reads a committed offset from the record at `record_offset`.
    pub fn from_record(value: &OffsetCommitValue, record_offset: i64) -> Self {
        Self {
            committed_offset: value.offset,
            leader_epoch: value.leader_epoch,
            metadata: value.metadata.clone(),
            commit_timestamp: value.commit_timestamp,
            expire_timestamp: value.expire_timestamp,
            topic_id: value.topic_id,
            record_offset,
        }
    }

    /// Tells whether this committed offset belongs to a deleted topic, according to the cluster
    /// metadata in `published`.
    pub(super) fn is_of_deleted_topic(&self, published: &Published) -> bool {
        let has_metadata = published.offset >= 0;
        has_metadata
            && self.topic_id != Uuid::ZERO
            && published.image.topic_by_id(self.topic_id).is_none()
    }

    /// Tells whether this offset was committed for a topic with the same name but an id other than
    /// `topic_id`. Returns false if either id is unknown.
    pub fn is_of_other_topic(&self, topic_id: &Uuid) -> bool {
        *topic_id != Uuid::ZERO && self.topic_id != Uuid::ZERO && self.topic_id != *topic_id
    }
}

/// Offsets by partition.
pub type PartitionOffsets = RedBlackTreeMapSync<i32, OffsetAndMetadata>;
/// Offsets by topic.
pub type TopicOffsets = RedBlackTreeMapSync<Str, PartitionOffsets>;

/// The committed offsets of consumer groups, by group id. They are kept in a persistent map, so
/// cloning is O(1) and a commit is O(log n).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Offsets(RedBlackTreeMapSync<Str, TopicOffsets>);

impl Offsets {
    /// Returns a group's offsets by topic and partition, if it has any.
    pub fn of_group(&self, group: &str) -> Option<&TopicOffsets> {
        self.0.get(group)
    }

    pub fn get(&self, group: &str, topic: &str, partition: i32) -> Option<&OffsetAndMetadata> {
        self.0.get(group)?.get(topic)?.get(&partition)
    }

    /// Stores a group's offset for one partition, replacing any earlier one.
    pub fn insert(&mut self, group: &Str, topic: &Str, partition: i32, offset: OffsetAndMetadata) {
        let mut topics = self.0.get(&**group).cloned().unwrap_or_default();
        let mut partitions = topics.get(&**topic).cloned().unwrap_or_default();
        partitions.insert_mut(partition, offset);
        topics.insert_mut(topic.clone(), partitions);
        self.0.insert_mut(group.clone(), topics);
    }

    /// Removes one offset; true when it was there.
    pub fn remove(&mut self, group: &str, topic: &str, partition: i32) -> bool {
        let Some(mut topics) = self.0.get(group).cloned() else {
            return false;
        };
        let Some(mut partitions) = topics.get(topic).cloned() else {
            return false;
        };
        if !partitions.remove_mut(&partition) {
            return false;
        }

        // `group` and `topic` are borrowed text; the maps keep their own keys.
        if partitions.is_empty() {
            topics.remove_mut(topic);
        } else {
            topics.insert_mut(Str::from(topic), partitions);
        }

        if topics.is_empty() {
            self.0.remove_mut(group);
        } else {
            self.0.insert_mut(Str::from(group), topics);
        }
        true
    }

    /// Iterates over each group's id and offsets, ordered by id.
    pub fn iter(&self) -> impl Iterator<Item = (&Str, &TopicOffsets)> {
        self.0.iter()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Returns every partition of a group's offsets, in order.
pub fn partitions(topics: &TopicOffsets) -> impl Iterator<Item = (&Str, i32, &OffsetAndMetadata)> {
    topics.iter().flat_map(|(topic, partitions)| {
        partitions
            .iter()
            .map(move |(partition, offset)| (topic, *partition, offset))
    })
}
