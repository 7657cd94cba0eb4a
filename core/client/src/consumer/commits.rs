//! A member's offset commits: periodic, and once more before its partitions are revoked.

use ottla_base::time::Instant;
use ottla_protocol::messages::OffsetCommitResponse;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::{ErrorCode, Str};

use super::{Asked, Consumer, ConsumerEvent, TopicPartition};
use crate::network::{Failure, Reply, RequestId};
use crate::session::Destination;

/// The commit without which a member neither joins again nor leaves.
#[derive(Clone, Debug)]
pub(super) struct LastCommit {
    /// The next attempt.
    not_before: Instant,
    /// The attempt that waits for its answer.
    asked: Option<RequestId>,
    /// When the member goes on without it.
    until: Instant,
}

impl LastCommit {
    pub(super) fn by(until: Instant) -> Self {
        Self { not_before: Instant(0), asked: None, until }
    }

    /// When there is something to do about it.
    pub(super) fn deadline(&self) -> Instant {
        if self.asked.is_some() { self.until } else { self.not_before.min(self.until) }
    }
}

impl Consumer {
    /// Whether it commits every `auto.commit.interval.ms`; a member that joins has just done so.
    pub(super) fn commits_by_itself(&self) -> bool {
        let is_stable = self.membership.as_ref().is_some_and(super::Membership::is_stable);
        self.config.enable_auto_commit && is_stable && !self.closing
    }

    /// Commits the position of every partition. Whether there was one, and it could be asked for:
    /// [`ConsumerEvent::Committed`] follows then.
    pub fn commit(&mut self, now: Instant) -> bool {
        self.send_commit(now, |_| true).is_some()
    }

    /// Commits the positions of some partitions, as [`Consumer::commit`] does.
    pub fn commit_if(&mut self, now: Instant, is_meant: impl Fn(&TopicPartition) -> bool) -> bool {
        self.send_commit(now, is_meant).is_some()
    }

    fn send_commit(&mut self, now: Instant, is_meant: impl Fn(&TopicPartition) -> bool) -> Option<RequestId> {
        let membership = self.membership.as_ref()?;
        let target = membership.coordinator().cloned()?;
        let (member_id, generation_id) = membership.identity();
        let mut offsets = Vec::new();
        let mut topics: Vec<OffsetCommitRequestTopic> = Vec::new();
        for (partition, position) in self.positions.iter().filter(|(partition, _)| is_meant(partition)) {
            let Some(offset) = position.consumed else { continue };
            offsets.push((partition.clone(), offset));
            let (topic, partition_index) = partition;
            let entry = OffsetCommitRequestPartition {
                partition_index: *partition_index,
                committed_offset: offset,
                committed_leader_epoch: position.consumed_epoch,
                committed_metadata: Some(Str::default()),
                ..OffsetCommitRequestPartition::default()
            };
            match topics.last_mut().filter(|last| last.name == *topic) {
                Some(last) => last.partitions.push(entry),
                None => topics.push(OffsetCommitRequestTopic {
                    name: topic.clone(),
                    partitions: vec![entry],
                    ..OffsetCommitRequestTopic::default()
                }),
            }
        }
        if offsets.is_empty() {
            return None;
        }
        let request = OffsetCommitRequest {
            group_id: membership.config().group_id.clone(),
            generation_id_or_member_epoch: generation_id,
            member_id,
            group_instance_id: membership.config().group_instance_id.clone(),
            topics,
            ..OffsetCommitRequest::default()
        };
        let id = self.session.send(now, &Destination::Coordinator(target), (2, 9), request)?;
        self.commits_under_way += 1;
        self.asked.insert(id, Asked::Commit(offsets, generation_id));
        Some(id)
    }

    /// Brings the last commit forward, and lets the member go on once it has been made.
    pub(super) fn commit_last(&mut self, now: Instant) {
        let Some(LastCommit { not_before, asked, until }) = self.last_commit.clone() else { return };
        let has_read = self.positions.values().any(|position| position.consumed.is_some());
        if until > now && self.config.enable_auto_commit && has_read {
            if asked.is_none() && not_before <= now {
                // No commit is sent while the coordinator is still being looked up.
                let asked = self.send_commit(now, |_| true);
                let not_before = now.plus_ms(self.config.session.retry_backoff_ms);
                self.last_commit = Some(LastCommit { not_before, asked, until });
            }
            return;
        }
        if self.closing && self.commits_under_way > 0 && until > now {
            return;
        }
        self.last_commit = None;
        if self.closing {
            return self.leave(now);
        }
        if let Some(membership) = &mut self.membership {
            membership.join_now();
            membership.tick(now, &mut self.session);
            for event in membership.take_events() {
                self.membership_changed(now, event);
            }
        }
    }

    pub(super) fn commit_answered(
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
                let refused = codes.map(|partition| partition.error_code).find(|code| *code != 0);
                refused.map(ErrorCode::of)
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
                (last.asked, last.not_before) = (None, again);
                if !may_succeed {
                    last.until = now;
                }
            }
            _ if may_succeed => self.next_auto_commit = self.next_auto_commit.min(again),
            _ => {}
        }
        self.events.push(ConsumerEvent::Committed { offsets, error });
    }
}
