//! Partitions that come and go as the caller says, for callers with a group protocol of their own.

use ottla_base::time::Instant;

use super::{Consumer, Position, TopicPartition, Topics};

impl Consumer {
    /// Reads a partition from an offset, from its beginning (−2) or from its end (−1).
    pub fn add_partition(&mut self, now: Instant, partition: TopicPartition, from: i64) {
        self.resume_partition(now, partition, from, -1);
    }

    /// The same from an offset that was committed with a leader epoch.
    pub fn resume_partition(
        &mut self,
        now: Instant,
        partition: TopicPartition,
        from: i64,
        leader_epoch: i32,
    ) {
        self.remove_partition(&partition);
        let mut position = Position::new(Some(from));
        if from >= 0 {
            position.begin_at(from, leader_epoch);
        }
        self.positions.insert(partition, position);
        let mut topics: Vec<_> = self.positions.keys().map(|(topic, _)| topic.clone()).collect();
        topics.dedup();
        self.session.want_topics(now, Topics::Named(topics), false);
        self.session.refresh_soon(now);
    }

    /// Stops reading a partition, and forgets its records that were not handed out.
    pub fn remove_partition(&mut self, partition: &TopicPartition) {
        self.positions.remove(partition);
        self.drop_undelivered(partition);
    }

    /// The offsets between the position and the readable end, as of the last fetch.
    pub fn lag(&self, partition: &TopicPartition) -> Option<i64> {
        let position = self.positions.get(partition)?;
        Some(position.readable_end?.saturating_sub(position.consumed?).max(0))
    }
}
