//! Tracks a member's partitions through rebalances, and notifies a caller that has to flush and
//! commit before it loses one.

use std::collections::VecDeque;

use ottla_base::ids::TopicPartition;
use ottla_base::time::Instant;
use ottla_base::tree::{BTreeSet, IntoTree as _};
use ottla_protocol::ErrorCode;

use super::{Consumer, ConsumerEvent, FinalCommit, Position};
use crate::membership::{Membership, MembershipEvent};
use crate::producer::GroupOffsets;
use crate::session::Topics;

/// A notice that a consumer's partitions have been assigned, are being revoked or were lost; see
/// [`Consumer::announce_rebalances`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Rebalance {
    /// These partitions are added. Each begins at its committed offset.
    Assigned(Vec<TopicPartition>),
    /// These partitions are taken away after [`Consumer::finish_revocation`].
    Revoking(Vec<TopicPartition>),
    /// These partitions are gone already, and their offsets cannot be committed.
    Lost(Vec<TopicPartition>),
}

/// The assignment changes that the application has yet to take from the consumer. It also tracks
/// whether a revocation is waiting for the application to handle it.
#[derive(Clone, Debug, Default)]
pub(super) struct Rebalances {
    news: VecDeque<Rebalance>,
    awaits_caller: bool,
}

impl Consumer {
    /// Turns on the reporting of assignment changes through [`Consumer::take_rebalance`]. The
    /// member then gives up no partition until the caller has finished the revocation or
    /// `max.poll.interval.ms` has passed.
    pub fn announce_rebalances(&mut self) {
        if self.rebalances.is_none() {
            self.rebalances = Some(Rebalances::default());
            self.membership
                .iter_mut()
                .for_each(Membership::wait_for_caller);
            self.notify_rebalance(Rebalance::Assigned(
                self.positions.keys().cloned().collect(),
            ));
        }
    }

    /// Takes the oldest unreported change of the assignment. Take all of them before polling.
    pub fn take_rebalance(&mut self) -> Option<Rebalance> {
        self.rebalances.as_mut()?.news.pop_front()
    }

    /// Signals that the caller is done with the revoked partitions, so that the rebalance can go
    /// on. Does nothing while a [`Rebalance::Revoking`] event has yet to be taken.
    pub fn finish_revocation(&mut self) {
        let Some(Rebalances {
            news,
            awaits_caller,
        }) = &mut self.rebalances
        else {
            return;
        };

        if !news
            .iter()
            .any(|change| matches!(change, Rebalance::Revoking(_)))
        {
            self.needs_tick |= std::mem::take(awaits_caller);
        }
    }

    /// The positions of all partitions, for a transaction that holds the results of the records
    /// polled since the last call. `None` without a group.
    ///
    /// # Errors
    /// `IllegalGeneration` if a partition of those records has been taken away. Its next owner
    /// reads them again, so the transaction has to be aborted.
    pub fn take_group_offsets(&mut self) -> Option<Result<GroupOffsets, ErrorCode>> {
        let membership = self.membership.as_ref()?;
        if std::mem::take(&mut self.has_lost_progress) {
            return Some(Err(ErrorCode::IllegalGeneration));
        }

        let (member_id, epoch) = membership.identity();
        // Between JoinGroup and SyncGroup the partitions are still those of the last generation.
        let generation_id = if membership.is_classic() {
            self.generation_id
        } else {
            epoch
        };
        let positions = self.positions();
        let offsets = GroupOffsets {
            group_id: membership.config().group_id.clone(),
            member: (!membership.is_standalone()).then_some((member_id, generation_id)),
            leader_epochs: positions.iter().map(|(_, at)| at.leader_epoch).collect(),
            metadata: Vec::new(),
            offsets: positions
                .into_iter()
                .map(|(TopicPartition { topic, partition }, at)| {
                    (
                        ottla_base::ids::TopicPartition { topic, partition },
                        at.offset,
                    )
                })
                .collect(),
        };
        self.positions
            .values_mut()
            .for_each(|position| position.has_new_progress = false);
        Some(Ok(offsets))
    }

    /// Tells whether a rebalance is waiting for the caller to call `finish_revocation`.
    pub(super) fn awaits_revocation(&self) -> bool {
        self.rebalances
            .as_ref()
            .is_some_and(|rebalances| rebalances.awaits_caller)
    }

    /// Queues a non-empty assignment change for the caller, if it listens for rebalances.
    pub(super) fn notify_rebalance(&mut self, change: Rebalance) {
        let (Rebalance::Assigned(partitions)
        | Rebalance::Revoking(partitions)
        | Rebalance::Lost(partitions)) = &change;
        if partitions.is_empty() {
            return;
        }
        let Some(rebalances) = self.rebalances.as_mut() else {
            return;
        };

        match change {
            Rebalance::Assigned(_) => {}
            Rebalance::Revoking(_) => rebalances.awaits_caller = true,
            Rebalance::Lost(_) => {
                // It is too late to commit the partitions that were being revoked.
                rebalances
                    .news
                    .retain(|change| !matches!(change, Rebalance::Revoking(_)));
                rebalances.awaits_caller = false;
            }
        }
        rebalances.news.push_back(change);
    }

    pub(super) fn handle_membership_event(&mut self, now: Instant, event: MembershipEvent) {
        match event {
            MembershipEvent::Rebalancing => self.prepare_rebalance(now),
            MembershipEvent::Assigned(partitions) => self.apply_assignment(now, partitions),
            MembershipEvent::Lost => {
                self.suspended = false;
                self.last_commit = None;
                self.lose_all_partitions();
            }
            MembershipEvent::Fatal(error) => self.events.push(ConsumerEvent::Fatal(error)),
        }
    }

    /// Prepares the consumer to give up partitions in a rebalance. Schedules a final offset commit,
    /// and tells the application which partitions will be revoked. An eager rebalance also suspends
    /// polling.
    fn prepare_rebalance(&mut self, now: Instant) {
        let Some(membership) = &self.membership else {
            return;
        };
        self.suspended = !membership.is_cooperative();
        let patience = i64::from(membership.config().rebalance_timeout_ms);
        self.last_commit = Some(FinalCommit::with_deadline(now.plus_ms(patience)));

        if self.rebalances.is_some() {
            let mut revoking = Vec::new();
            for (partition, position) in &mut self.positions {
                position.is_revoking |= membership.revokes(partition);
                if position.is_revoking {
                    revoking.push(partition.clone());
                }
            }
            self.notify_rebalance(Rebalance::Revoking(revoking));
        }
    }

    /// Drops the revoked partitions, just before the member tells the group that it gave them up.
    pub(super) fn drop_revoked(&mut self) {
        let revoked = self.drop_positions(|_, position| position.is_revoking);
        if self.awaits_revocation() {
            self.notify_rebalance(Rebalance::Lost(revoked));
        }
    }

    /// Applies the member's new assignment: adds the new partitions, drops or begins to revoke
    /// those no longer assigned, and notifies the caller.
    fn apply_assignment(&mut self, now: Instant, partitions: Vec<TopicPartition>) {
        let Some(membership) = &self.membership else {
            return;
        };
        let (_, generation_id) = membership.identity();
        let is_classic = membership.is_classic();

        // The cooperative protocol gives partitions to others only in a second rebalance.
        let revokes_later = membership.is_cooperative() && self.rebalances.is_some();
        if *self.session.topics() != Topics::All {
            self.session
                .want_topics(now, Topics::Named(membership.metadata_topics()), true);
        }

        if std::mem::take(&mut self.suspended)
            && is_classic
            && generation_id > self.generation_id + 1
        {
            // Other members may have consumed these partitions in the missed generations.
            self.lose_all_partitions();
        }

        self.generation_id = generation_id;
        self.next_auto_commit = now.plus_ms(self.config.auto_commit_interval_ms);
        let kept: BTreeSet<&TopicPartition> = partitions.iter().into_set();
        if revokes_later {
            for (partition, position) in &mut self.positions {
                position.is_revoking |= !kept.contains(partition);
            }
        } else {
            let lost = self.drop_positions(|partition, _| !kept.contains(partition));
            self.notify_rebalance(Rebalance::Lost(lost));
        }

        let added: Vec<_> = partitions
            .iter()
            .filter(|new| !self.positions.contains_key(*new))
            .cloned()
            .collect();
        self.positions.extend(
            added
                .iter()
                .map(|partition| (partition.clone(), Position::new(None))),
        );
        self.notify_rebalance(Rebalance::Assigned(added));
        self.events.push(ConsumerEvent::Assigned(partitions));
    }

    /// Drops all partitions without committing, and reports them as lost.
    fn lose_all_partitions(&mut self) {
        let lost = self.drop_positions(|_, _| true);
        if !lost.is_empty() {
            self.chosen_commits
                .fail_unsent(ErrorCode::IllegalGeneration);
        }
        self.notify_rebalance(Rebalance::Lost(lost));
        self.events.push(ConsumerEvent::Revoked);
    }

    /// Unassigns the partitions that `is_meant` selects, dropping their positions and buffered
    /// records, and returns them.
    fn drop_positions(
        &mut self,
        is_meant: impl Fn(&TopicPartition, &Position) -> bool,
    ) -> Vec<TopicPartition> {
        let dropped = self
            .positions
            .extract_if(.., |partition, position| is_meant(partition, position));
        let dropped = dropped.map(|(partition, position)| {
            self.has_lost_progress |= position.has_new_progress;
            partition
        });
        let dropped = dropped.collect();
        self.ready
            .retain(|partition| self.positions.contains_key(partition));
        dropped
    }
}
