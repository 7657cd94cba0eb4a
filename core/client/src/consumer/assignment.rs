//! Manual assignment and seeking, also for callers with a group protocol of their own.

use ottla_base::ids::TopicPartition;
use ottla_base::time::Instant;

use super::{Consumer, ConsumerConfig, ConsumerEvent, Membership, Position, Topics};

/// A place in a partition to read from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Offset {
    /// This offset.
    At(i64),
    /// The oldest record.
    Beginning,
    /// The next record that is written.
    End,
    /// The first record with this timestamp in ms or a later one; the end if there is none.
    Timestamp(i64),
    /// The offset that the group has committed; without one, as `auto.offset.reset` says.
    Committed,
}

impl Consumer {
    /// Creates a consumer that joins no group, and reads the partitions given to
    /// [`Consumer::reassign`]. It commits its offsets to the group that the configuration names.
    pub fn standalone(config: ConsumerConfig) -> Self {
        let membership = config.membership.clone().map(Membership::standalone);
        Self::new(config, membership)
    }

    /// Reads exactly these partitions from now on, each from its offset.
    pub fn reassign(&mut self, now: Instant, partitions: &[(TopicPartition, Offset)]) {
        for partition in std::mem::take(&mut self.positions).keys() {
            self.drop_error_events(partition);
        }
        self.ready.clear();
        for (partition, offset) in partitions {
            self.positions
                .insert(partition.clone(), Position::new(None));
            self.seek_to(partition, *offset);
        }
        self.want_assigned_topics(now);
    }

    /// Moves a partition's position and drops its buffered records. Returns false if the partition
    /// is not assigned.
    pub fn seek_to(&mut self, partition: &TopicPartition, offset: Offset) -> bool {
        self.drop_error_events(partition);
        let look_up = match offset {
            Offset::Beginning => Some(-2),
            Offset::End => Some(-1),
            Offset::Timestamp(ms) => Some(ms.max(0)),
            Offset::Committed if self.membership.is_none() => self.reset_timestamp(),
            Offset::Committed | Offset::At(_) => None,
        };
        let Some(position) = self.positions.get_mut(partition) else {
            return false;
        };

        let Position {
            paused,
            is_held,
            is_revoking,
            readable_end,
            ..
        } = *position;
        *position = Position {
            paused,
            is_held,
            is_revoking,
            readable_end,
            ..Position::new(look_up)
        };

        match offset {
            Offset::At(offset) => position.begin_at(offset, -1),
            _ if look_up.is_none() && self.membership.is_none() => {
                self.events.push(ConsumerEvent::NoOffset(partition.clone()));
            }
            _ => {}
        }
        true
    }

    /// Takes every partition back to its committed offset, as after an aborted transaction.
    pub fn seek_to_committed(&mut self) {
        for partition in self.positions.keys().cloned().collect::<Vec<_>>() {
            self.seek_to(&partition, Offset::Committed);
        }
        self.has_lost_progress = false;
    }

    /// Adds a partition to the assignment. Reading starts at the offset `from`, where −2 means the
    /// beginning and −1 the end.
    pub fn add_partition(&mut self, now: Instant, partition: TopicPartition, from: i64) {
        self.resume_partition(now, partition, from, -1);
    }

    /// Assigns a partition to the consumer, and positions it at the committed offset `from`.
    /// `leader_epoch` is the epoch that was committed with that offset.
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
        self.want_assigned_topics(now);
    }

    /// Makes the session track the metadata of the assigned topics and refresh it soon.
    fn want_assigned_topics(&mut self, now: Instant) {
        let mut topics: Vec<_> = self
            .positions
            .keys()
            .map(|TopicPartition { topic, .. }| topic.clone())
            .collect();
        topics.dedup();
        self.session.want_topics(now, Topics::Named(topics), false);
        self.session.refresh_soon(now);
    }

    /// Stops reading a partition, and forgets its records that were not handed out.
    pub fn remove_partition(&mut self, partition: &TopicPartition) {
        self.positions.remove(partition);
        self.drop_error_events(partition);
    }

    /// Returns the number of offsets between the position and the readable end, as of the last
    /// fetch, or `None` while either is unknown.
    pub fn lag(&self, partition: &TopicPartition) -> Option<i64> {
        let position = self.positions.get(partition)?;
        Some(
            position
                .readable_end?
                .saturating_sub(position.consumed?)
                .max(0),
        )
    }
}
