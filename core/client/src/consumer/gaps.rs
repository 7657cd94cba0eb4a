//! Notices that a topic was created again, or that retention has overtaken the consumer.

use std::fmt;
use std::ops::Range;

use ottla_protocol::Uuid;

use super::{Consumer, Position, TopicPartition};

/// The next records of a partition do not follow the last ones.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gap {
    pub partition: TopicPartition,
    pub cause: GapCause,
}

#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GapCause {
    /// The topic now has this id, and the partition is read from its start.
    Recreated(Uuid),
    /// These offsets were never read.
    Skipped(Range<i64>),
}

impl Consumer {
    /// Binds positions to topic ids. The caller has to call [`take_gaps`](Self::take_gaps).
    #[doc(hidden)]
    pub fn report_gaps(&mut self) {
        self.gaps.get_or_insert_default();
    }

    /// Nothing is fetched until a gap is taken, so all records polled so far lie before it.
    #[doc(hidden)]
    pub fn take_gaps(&mut self) -> Vec<Gap> {
        self.needs_tick |= self.has_gaps();
        self.gaps.as_mut().map(std::mem::take).unwrap_or_default()
    }

    pub(super) fn has_gaps(&self) -> bool {
        self.gaps.as_ref().is_some_and(|gaps| !gaps.is_empty())
    }

    /// The id that a position is bound to. It is zero if the brokers are older than topic ids.
    #[doc(hidden)]
    pub fn topic_id(&self, partition: &TopicPartition) -> Option<Uuid> {
        self.positions.get(partition)?.topic_id
    }

    pub(super) fn find_gaps(&mut self) {
        let Some(gaps) = &mut self.gaps else { return };
        for (partition, position) in &mut self.positions {
            let mut report = |cause| gaps.push(Gap { partition: partition.clone(), cause });
            let topic = self.session.cluster().topics.get(&partition.0);
            let Some(topic) = topic.filter(|topic| !topic.partitions.is_empty()) else { continue };
            let known = *position.topic_id.get_or_insert(topic.id);
            // Buffered records of the old topic are handed out first: there is no other copy.
            if known != topic.id
                && ![known, topic.id].contains(&Uuid::default())
                && position.buffer.is_empty()
            {
                let Position { paused, is_held, is_revoking, .. } = *position;
                *position = Position {
                    paused,
                    is_held,
                    is_revoking,
                    topic_id: Some(topic.id),
                    ..Position::new(Some(-2))
                };
                report(GapCause::Recreated(topic.id));
            } else if let Some(next) = position.fetch
                && let Some(wanted) = position.out_of_range.take().filter(|wanted| *wanted < next)
            {
                report(GapCause::Skipped(wanted..next));
            }
        }
    }
}

impl fmt::Display for Gap {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (topic, partition) = &self.partition;
        match &self.cause {
            GapCause::Recreated(_) => write!(
                formatter,
                "The topic {topic} was deleted and created again. It is read from its start."
            ),
            GapCause::Skipped(Range { start, end }) => {
                write!(
                    formatter,
                    "The offsets {start} to {} of {topic}-{partition} were deleted before they were read.",
                    end - 1
                )
            }
        }
    }
}
