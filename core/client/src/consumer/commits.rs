//! A member's offset commits: periodic, and once more before its partitions are revoked.

use ottla_base::ids::TopicPartition;
use ottla_base::ids::grouped;
use ottla_base::time::Instant;
use ottla_protocol::messages::OffsetCommitResponse;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::{ErrorCode, Uuid};

use super::{CommittedOffset, Consumer, ConsumerEvent, InFlightRequest};
use crate::network::{Failure, Reply, RequestId};
use crate::session::Destination;

/// From this version on a commit names topics by id, so a late one cannot reach a recreated topic.
const TOPIC_ID_VERSION: i16 = 10;

/// An offset to commit, with the id of the topic that it was read from; zero if that is unknown.
pub(super) type BoundOffset = (TopicPartition, Uuid, CommittedOffset);

/// The commit that a member makes before it rejoins or leaves its group.
#[derive(Clone, Debug)]
pub(super) struct FinalCommit {
    /// The earliest time of the next attempt.
    not_before: Instant,
    /// The request in flight, if any.
    asked: Option<RequestId>,
    /// The deadline after which the member goes on without the commit.
    until: Instant,
}

impl FinalCommit {
    /// Creates an unsent final commit with the deadline `until`.
    pub(super) fn with_deadline(until: Instant) -> Self {
        Self {
            not_before: Instant(0),
            asked: None,
            until,
        }
    }
}

impl Consumer {
    /// Tells whether periodic auto-commits are active. They are suspended while the consumer
    /// closes, and during a rebalance, which begins with a commit of its own.
    pub(super) fn is_auto_committing(&self) -> bool {
        let is_stable = self.membership.as_ref().is_some_and(|member| {
            member.is_stable() || member.is_standalone() && member.may_commit()
        });
        self.config.enable_auto_commit && is_stable && !self.closing
    }

    /// Commits the position of every partition. Returns true if a request was sent, whose outcome
    /// comes as [`ConsumerEvent::Committed`]. Returns false if there is no position to commit or
    /// the coordinator is unknown.
    pub fn commit(&mut self, now: Instant) -> bool {
        self.send_commit(now, |_| true).is_some()
    }

    /// Commits the positions of the partitions that `is_meant` selects, as [`Consumer::commit`]
    /// does. Returns whether a commit was sent.
    pub fn commit_if(&mut self, now: Instant, is_meant: impl Fn(&TopicPartition) -> bool) -> bool {
        self.send_commit(now, is_meant).is_some()
    }

    /// Commits the positions of the partitions that `is_meant` selects; `None` if no request was
    /// sent.
    fn send_commit(
        &mut self,
        now: Instant,
        is_meant: impl Fn(&TopicPartition) -> bool,
    ) -> Option<RequestId> {
        let mut offsets = self.positions();
        offsets.retain(|(partition, _)| is_meant(partition));
        self.send_offsets(now, self.bind_topic_ids(offsets))
    }

    /// Adds to each offset the id of the topic that the consumer is reading under that name, or
    /// zero if it is unknown.
    pub(super) fn bind_topic_ids(
        &self,
        offsets: Vec<(TopicPartition, CommittedOffset)>,
    ) -> Vec<BoundOffset> {
        let bound = offsets.into_iter().map(|(partition, offset)| {
            let topic_id = self.topic_id(&partition).unwrap_or_default();
            (partition, topic_id, offset)
        });
        bound.collect()
    }

    /// Returns the offset to commit for each partition that has a position. That is the offset of
    /// the next record to return to the application.
    pub fn positions(&self) -> Vec<(TopicPartition, CommittedOffset)> {
        let current = self
            .positions
            .iter()
            .filter(|(partition, position)| !self.is_of_deleted_topic(partition, position));
        let known = current.filter_map(|(partition, position)| {
            let offset =
                CommittedOffset::new(position.consumed?).with_leader_epoch(position.consumed_epoch);
            Some((partition.clone(), offset))
        });
        known.collect()
    }

    /// Sends an OffsetCommit request; `None` if there are no offsets or no coordinator to send them
    /// to.
    pub(super) fn send_offsets(
        &mut self,
        now: Instant,
        committed: Vec<BoundOffset>,
    ) -> Option<RequestId> {
        if committed.is_empty() {
            return None;
        }

        let membership = self.membership.as_ref()?;
        let target = membership.coordinator().cloned()?;
        let (member_id, generation_id) = membership.identity();
        let offsets = committed
            .iter()
            .map(|(partition, _, at)| (partition.clone(), at.offset))
            .collect();
        let has_ids = committed
            .iter()
            .all(|(_, topic_id, _)| *topic_id != Uuid::ZERO);
        let versions = (
            2,
            if has_ids {
                TOPIC_ID_VERSION
            } else {
                TOPIC_ID_VERSION - 1
            },
        );

        let entries = committed.into_iter().map(
            |(
                TopicPartition {
                    topic,
                    partition: partition_index,
                },
                topic_id,
                at,
            )| {
                let entry = OffsetCommitRequestPartition {
                    partition_index,
                    committed_offset: at.offset,
                    committed_leader_epoch: at.leader_epoch,
                    committed_metadata: Some(at.metadata),
                    ..OffsetCommitRequestPartition::default()
                };
                ((topic, topic_id), entry)
            },
        );
        let topics = grouped(entries)
            .map(|((name, topic_id), partitions)| OffsetCommitRequestTopic {
                name,
                topic_id,
                partitions,
            })
            .collect();

        let request = OffsetCommitRequest {
            group_id: membership.config().group_id.clone(),
            generation_id_or_member_epoch: generation_id,
            member_id,
            group_instance_id: membership.config().group_instance_id.clone(),
            topics,
            ..OffsetCommitRequest::default()
        };
        let id = self
            .session
            .send(now, &Destination::Coordinator(target), versions, request)?;
        self.commits_under_way += 1;
        self.asked
            .insert(id, InFlightRequest::Commit(offsets, generation_id));
        Some(id)
    }

    /// Tells whether the commit made before rejoining or leaving the group has to wait for the
    /// application. It waits while the application has commits queued, or is still handling revoked
    /// partitions.
    fn final_commit_must_wait(&self) -> bool {
        !self.chosen_commits.is_empty() || self.awaits_revocation() && !self.closing
    }

    /// Returns when to send, or to give up on, the offset commit that the consumer makes before it
    /// rejoins or leaves its group. Returns `None` if no such commit is pending.
    pub(super) fn final_commit_deadline(&self) -> Option<Instant> {
        let FinalCommit {
            not_before,
            asked,
            until,
        } = self.last_commit.as_ref()?;
        Some(if asked.is_some() || self.final_commit_must_wait() {
            *until
        } else {
            *not_before.min(until)
        })
    }

    /// Sends or retries the final offset commit before a rebalance or close, and lets the member
    /// rejoin or leave once it is done.
    pub(super) fn drive_final_commit(&mut self, now: Instant) {
        let Some(FinalCommit {
            not_before,
            asked,
            until,
        }) = self.last_commit.clone()
        else {
            return;
        };

        if until > now && self.final_commit_must_wait() {
            return;
        }

        let has_read = self
            .positions
            .values()
            .any(|position| position.consumed.is_some());
        if until > now && self.config.enable_auto_commit && has_read && self.membership.is_some() {
            if asked.is_none() && not_before <= now {
                // No commit is sent while the coordinator is still being looked up.
                let asked = self.send_commit(now, |_| true);
                let not_before = now.plus_ms(self.config.session.retry_backoff_ms);
                self.last_commit = Some(FinalCommit {
                    not_before,
                    asked,
                    until,
                });
            }
            return;
        }

        if self.closing && self.commits_under_way > 0 && until > now {
            self.last_commit = Some(FinalCommit {
                not_before: until,
                asked,
                until,
            });
            return;
        }

        self.last_commit = None;
        if self.closing {
            return self.leave(now);
        }
        self.drop_revoked();

        if let Some(membership) = &mut self.membership {
            membership.join_now();
            membership.tick(now, &mut self.session);
            for event in membership.take_events() {
                self.handle_membership_event(now, event);
            }
        }
    }

    /// Handles an OffsetCommit response: reports the outcome, and schedules a retry after a
    /// retriable error.
    pub(super) fn handle_commit_response(
        &mut self,
        now: Instant,
        offsets: Vec<(TopicPartition, i64)>,
        generation_id: i32,
        reply: &Reply,
    ) {
        self.commits_under_way = self.commits_under_way.saturating_sub(1);
        let error = match reply.decode::<OffsetCommitResponse>() {
            Ok(answer) => {
                let codes = answer.topics.iter().flat_map(|topic| &topic.partitions);
                let refused = codes
                    .map(|partition| partition.error_code)
                    .find(|code| *code != 0);
                // Callers commit by name, whichever version the broker has.
                refused.map(ErrorCode::of).map(|error| match error {
                    ErrorCode::UnknownTopicId => ErrorCode::UnknownTopicOrPartition,
                    error => error,
                })
            }
            Err(Failure::Disconnected(_)) => Some(ErrorCode::NetworkException),
            Err(_) => Some(ErrorCode::RequestTimedOut),
        };

        if let (Some(error), Some(membership)) = (error, &mut self.membership) {
            match error {
                ErrorCode::NotCoordinator
                | ErrorCode::CoordinatorNotAvailable
                | ErrorCode::NetworkException
                | ErrorCode::RequestTimedOut => membership.lose_coordinator(now),
                error => membership.commit_refused(now, generation_id, error),
            }
        }

        let again = now.plus_ms(self.config.session.retry_backoff_ms);
        let may_succeed = error.is_some_and(ErrorCode::is_retriable);
        match &mut self.last_commit {
            Some(last) if last.asked == Some(reply.id) => {
                last.asked = None;
                last.not_before = again;
                if !may_succeed {
                    last.until = now;
                }
            }
            _ if may_succeed => self.next_auto_commit = self.next_auto_commit.min(again),
            _ => {}
        }

        self.chosen_commits.answered(reply.id, error, again);
        self.events
            .push(ConsumerEvent::Committed { offsets, error });
    }
}
