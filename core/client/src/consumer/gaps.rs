//! Notices that a topic was created again, or that retention has overtaken the consumer.

use std::fmt;
use std::ops::Range;

use ottla_base::ids::TopicPartition;
use ottla_base::time::Instant;
use ottla_protocol::Uuid;

use super::{AutoOffsetReset, Consumer, ConsumerEvent, Position};

/// A break in the records read from a partition, because its topic was recreated or offsets were
/// skipped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gap {
    pub partition: TopicPartition,
    pub cause: GapCause,
}

/// The reason for a break in the records that a consumer reads from a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GapCause {
    /// The topic now has this id, and the partition is read from its start.
    Recreated(Uuid),
    /// These offsets were never read.
    Skipped(Range<i64>),
}

impl Consumer {
    /// Turns on the reporting of gaps: recreated topics and skipped offsets. The caller must then
    /// call [`take_gaps`](Self::take_gaps).
    pub fn report_gaps(&mut self) {
        self.gaps.get_or_insert_default();
    }

    /// Takes the pending reports of recreated topics and skipped offsets. Fetching pauses until
    /// they are taken, so all records polled so far precede them.
    pub fn take_gaps(&mut self) -> Vec<Gap> {
        self.needs_tick |= self.has_gaps();
        self.gaps.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Returns the end offset of the latest compaction gap that the consumer has fetched past since
    /// the last call, if any. Offsets skipped because they hold transaction markers or aborted
    /// records are not such gaps.
    pub fn take_compacted_end(&mut self, partition: &TopicPartition) -> Option<i64> {
        self.positions.get_mut(partition)?.compacted_end.take()
    }

    /// Tells whether reports of recreated topics or skipped offsets are waiting for the caller.
    pub(super) fn has_gaps(&self) -> bool {
        self.gaps.as_ref().is_some_and(|gaps| !gaps.is_empty())
    }

    /// Returns the id of the topic that the partition's position refers to, once it is known. It is
    /// zero if the brokers predate topic ids.
    pub fn topic_id(&self, partition: &TopicPartition) -> Option<Uuid> {
        self.positions.get(partition)?.topic_id
    }

    /// Tells whether a position belongs to a topic that has since been deleted and recreated.
    /// Committing it would set the offset in the new topic.
    pub(super) fn is_of_deleted_topic(
        &self,
        partition: &TopicPartition,
        position: &Position,
    ) -> bool {
        self.session
            .cluster()
            .topics
            .get(&partition.topic)
            .is_some_and(|topic| position.is_replaced_by(topic.id))
    }

    /// Detects where the consumer may have missed records, because a topic was recreated or an
    /// offset reset skipped ahead. A recreated topic, recognised by its new id, is normally read
    /// again from its start. Each gap is queued for the application if gap reporting is enabled.
    pub(super) fn find_gaps(&mut self) {
        let reports_gaps = self.gaps.is_some();
        let caller_decides =
            !reports_gaps && self.config.auto_offset_reset == AutoOffsetReset::None;
        for (partition, position) in &mut self.positions {
            let topic = self.session.cluster().topics.get(&partition.topic);
            let Some(topic) = topic.filter(|topic| !topic.partitions.is_empty()) else {
                continue;
            };
            if position.topic_id.is_none() || position.consumed.is_none() && !reports_gaps {
                position.topic_id = Some(topic.id);
            }

            // Buffered records of the old topic are handed out first: there is no other copy.
            let cause = if position.is_replaced_by(topic.id) && position.buffer.is_empty() {
                let has_advanced = position.consumed > Some(0);
                position.restart_in(topic.id);
                if caller_decides && has_advanced {
                    position.look_up = None;
                    position.not_before = Instant(u64::MAX);
                    self.events.push(ConsumerEvent::NoOffset(partition.clone()));
                }
                GapCause::Recreated(topic.id)
            } else if let Some(next) = position.fetch
                && let Some(wanted) = position.out_of_range.take().filter(|wanted| *wanted < next)
            {
                GapCause::Skipped(wanted..next)
            } else {
                continue;
            };

            if let Some(gaps) = &mut self.gaps {
                gaps.push(Gap {
                    partition: partition.clone(),
                    cause,
                });
            }
        }
    }
}

impl Position {
    /// Returns whether `topic_id` shows that the topic was deleted and created again.
    fn is_replaced_by(&self, topic_id: Uuid) -> bool {
        self.topic_id
            .is_some_and(|known| known != topic_id && ![known, topic_id].contains(&Uuid::ZERO))
            && self.previous_topic_id != Some(topic_id)
    }

    /// Resets the position to the earliest offset of the recreated topic.
    fn restart_in(&mut self, topic_id: Uuid) {
        let Self {
            paused,
            is_held,
            is_revoking,
            topic_id: previous_topic_id,
            ..
        } = *self;
        *self = Self {
            paused,
            is_held,
            is_revoking,
            topic_id: Some(topic_id),
            previous_topic_id,
            ..Self::new(Some(-2))
        };
    }
}

impl fmt::Display for Gap {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let TopicPartition { topic, partition } = &self.partition;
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
