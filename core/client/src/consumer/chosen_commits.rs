//! Commits of offsets that the caller chooses. They are sent one at a time and in order, so that a
//! retry never overwrites a later commit.

use std::collections::VecDeque;

use ottla_base::ids::TopicPartition;
use ottla_base::time::Instant;
use ottla_protocol::{ErrorCode, Str};

use super::Consumer;
use super::commits::BoundOffset;
use crate::network::RequestId;

/// A consumer group's committed offset for one partition, with its leader epoch and the
/// application's metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CommittedOffset {
    /// The next offset to read: that of the last processed record plus one.
    pub offset: i64,
    /// The leader epoch of the record before it, or −1 (KIP-320).
    pub leader_epoch: i32,
    /// Any text of the application's.
    pub metadata: Str,
}

impl CommittedOffset {
    /// Creates an offset without a leader epoch or metadata.
    pub fn new(offset: i64) -> Self {
        Self {
            offset,
            leader_epoch: -1,
            metadata: Str::default(),
        }
    }

    /// Sets the leader epoch, by which the next reader detects truncation below the offset.
    #[must_use]
    pub fn with_leader_epoch(self, leader_epoch: i32) -> Self {
        Self {
            leader_epoch,
            ..self
        }
    }

    /// Sets the metadata. The broker refuses more than its `offset.metadata.max.bytes`.
    #[must_use]
    pub fn with_metadata(self, metadata: impl Into<Str>) -> Self {
        Self {
            metadata: metadata.into(),
            ..self
        }
    }
}

/// The id that matches a call of [`Consumer::commit_offsets`] with its outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CommitId(u64);

/// The queue of commits of caller-chosen offsets, and the outcomes of the finished ones.
#[derive(Clone, Debug, Default)]
pub(super) struct ExplicitCommits {
    waiting: VecDeque<ExplicitCommit>,
    /// The request in flight for the first waiting commit.
    request: Option<RequestId>,
    not_before: Option<Instant>,
    next_id: u64,
    outcomes: Vec<(CommitId, Result<(), ErrorCode>)>,
}

/// A queued offset commit that the caller has requested, with the deadline for its retries.
#[derive(Clone, Debug)]
struct ExplicitCommit {
    id: CommitId,
    offsets: Vec<BoundOffset>,
    /// Whether revoked partitions are left out, instead of failing the commit.
    skips_revoked: bool,
    give_up: Instant,
}

impl ExplicitCommits {
    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Returns when the first queued commit is to be retried or given up. Returns `None` if the
    /// queue is empty or a commit is in flight.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        if self.request.is_some() {
            return None;
        }
        let first = self.waiting.front()?;
        Some(
            self.not_before
                .map_or(first.give_up, |at| at.min(first.give_up)),
        )
    }

    /// Queues a commit that is retried until `give_up`, and returns its id. With `skips_revoked`,
    /// revoked partitions are left out instead of failing the commit.
    fn push(
        &mut self,
        offsets: Vec<BoundOffset>,
        skips_revoked: bool,
        give_up: Instant,
    ) -> CommitId {
        let id = CommitId(self.next_id);
        self.next_id += 1;
        self.waiting.push_back(ExplicitCommit {
            id,
            offsets,
            skips_revoked,
            give_up,
        });
        id
    }

    /// Completes the oldest pending offset commit that the application requested, and stores its
    /// outcome for the application.
    fn finish_oldest(&mut self, outcome: Result<(), ErrorCode>) {
        self.outcomes
            .extend(self.waiting.pop_front().map(|commit| (commit.id, outcome)));
    }

    /// Fails all queued commits with `error`, except the one in flight.
    pub(crate) fn fail_unsent(&mut self, error: ErrorCode) {
        let unsent = self.waiting.drain(usize::from(self.request.is_some())..);
        self.outcomes
            .extend(unsent.map(|commit| (commit.id, Err(error))));
    }

    /// Handles the result of an OffsetCommit request: completes the commit in flight, or schedules
    /// a retry for `retry_at`. Ignores responses to other requests.
    pub(crate) fn answered(
        &mut self,
        request: RequestId,
        error: Option<ErrorCode>,
        retry_at: Instant,
    ) {
        if self.request.take_if(|id| *id == request).is_none() {
            return;
        }

        match error {
            None => self.finish_oldest(Ok(())),
            Some(error @ ErrorCode::UnknownTopicOrPartition) => self.finish_oldest(Err(error)),
            // The next heartbeat brings the member's new epoch.
            Some(error) if error.is_retriable() || error == ErrorCode::StaleMemberEpoch => {
                self.not_before = Some(retry_at);
            }
            Some(error) => self.finish_oldest(Err(error)),
        }
    }
}

impl Consumer {
    /// Queues a commit of `offsets`, which is retried until `give_up`.
    /// [`Consumer::take_commit_outcomes`] reports the outcome. A group member's commit fails with
    /// `IllegalGeneration` if one of the partitions is not assigned to it.
    pub fn commit_offsets(
        &mut self,
        offsets: Vec<(TopicPartition, CommittedOffset)>,
        give_up: Instant,
    ) -> CommitId {
        self.chosen_commits
            .push(self.bind_topic_ids(offsets), false, give_up)
    }

    /// Commits the current positions, with retries until `give_up`. Partitions that are revoked
    /// before the commit is sent are left out.
    pub fn commit_positions(&mut self, give_up: Instant) -> CommitId {
        self.chosen_commits
            .push(self.bind_topic_ids(self.positions()), true, give_up)
    }

    /// Takes the outcomes of the commits that have finished since the last call. `RequestTimedOut`
    /// means that a commit did not finish before its `give_up` deadline.
    pub fn take_commit_outcomes(&mut self) -> Vec<(CommitId, Result<(), ErrorCode>)> {
        std::mem::take(&mut self.chosen_commits.outcomes)
    }

    /// Sends the next offset commit that the application has queued, if it is due and no such
    /// commit is in flight.
    pub(super) fn send_queued_commit(&mut self, now: Instant) {
        self.chosen_commits.not_before.take_if(|at| *at <= now);
        while self.chosen_commits.request.is_none() {
            let Some(commit) = self.chosen_commits.waiting.front_mut() else {
                return;
            };
            let Some(membership) = &self.membership else {
                return self.chosen_commits.fail_unsent(ErrorCode::InvalidGroupId);
            };
            let count = commit.offsets.len();
            commit.offsets.retain(|(partition, ..)| {
                membership.is_standalone() || self.positions.contains_key(partition)
            });

            if commit.offsets.len() < count && !commit.skips_revoked {
                self.chosen_commits
                    .finish_oldest(Err(ErrorCode::IllegalGeneration));
            } else if commit.offsets.is_empty() {
                self.chosen_commits.finish_oldest(Ok(()));
            } else if commit.give_up <= now {
                self.chosen_commits
                    .finish_oldest(Err(ErrorCode::RequestTimedOut));
            } else {
                let offsets = commit.offsets.clone();
                if membership.may_commit() && self.chosen_commits.not_before.is_none() {
                    self.chosen_commits.request = self.send_offsets(now, offsets);
                }
                return;
            }
        }
    }
}
