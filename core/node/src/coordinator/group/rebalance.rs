//! The rebalance of a classic group: its join phase, sync phase and deadlines.
//!
//! A change of members or of their protocols moves the group to PreparingRebalance. Members learn
//! of it from their heartbeats and send JoinGroup, which is parked. The join phase ends when all
//! have rejoined, or at the rebalance timeout, which removes the dynamic members that have not. An
//! empty group first waits `group.initial.rebalance.delay.ms` for more members.
//!
//! The generation then rises, and the group is in CompletingRebalance. Each member gets its
//! JoinGroup response, the leader's with all subscriptions, and sends SyncGroup. The leader's
//! SyncGroup carries the assignment and makes the group Stable. A member that does not sync within
//! the rebalance timeout is removed, and another rebalance begins.
//!
//! The parked SyncGroup responses are released only once the assignment's record is committed, so
//! the next coordinator loads the generation that they belong to. If the append fails, the group
//! rebalances again. Heartbeats, syncs and commits of another generation get ILLEGAL_GENERATION.

use bytes::Bytes;
use ottla_planted::Mutation;
use ottla_protocol::{ErrorCode, Str};

use super::classic_group::ClassicGroupState;
use super::request::GroupResponse;
use super::timers::{JoinTimeoutAction, Timer};
use super::turn::ClassicGroupContext;

impl ClassicGroupContext<'_> {
    /// Begins a rebalance, or ends the running one's join phase if all members have joined.
    pub(crate) fn rebalance_or_complete_join(&mut self) {
        if self.group.can_rebalance() {
            self.prepare_rebalance();
        } else {
            self.maybe_complete_join();
        }
    }

    /// Starts the join phase, in which all members must rejoin. The first members of an empty group
    /// wait for others (`group.initial.rebalance.delay.ms`, KIP-134).
    pub(crate) fn prepare_rebalance(&mut self) {
        if self.group.is(ClassicGroupState::CompletingRebalance) {
            self.propagate_error(ErrorCode::RebalanceInProgress);
        }

        self.group.pending_sync.clear();
        self.timers.cancel(&Timer::Sync {
            group: self.id.clone(),
        });

        let was_empty = self.group.is(ClassicGroupState::Empty);
        self.transition_to(ClassicGroupState::PreparingRebalance);
        if was_empty {
            let delay_ms = self.config.initial_rebalance_delay_ms;
            let timeout_ms = self.group.rebalance_timeout_ms();
            let phase = JoinTimeoutAction::Initial {
                delay_ms,
                remaining_ms: timeout_ms.saturating_sub(delay_ms).max(0),
            };
            self.set_join_deadline(phase, delay_ms);
        } else if self.group.has_all_members_joined() {
            self.complete_join();
        } else {
            self.wait_for_joins();
        }
    }

    /// Gives the members the rebalance timeout to rejoin.
    fn wait_for_joins(&mut self) {
        let timeout_ms = self.group.rebalance_timeout_ms();
        self.set_join_deadline(JoinTimeoutAction::Complete, timeout_ms);
    }

    /// Ends the join phase if all members have joined. An initial rebalance waits for its deadline.
    pub(crate) fn maybe_complete_join(&mut self) {
        if self.group.is(ClassicGroupState::PreparingRebalance)
            && !self.group.is_initial_rebalance()
            && self.group.has_all_members_joined()
        {
            self.complete_join();
        }
    }

    /// Ends the join phase at its deadline, or extends an initial one while new members keep
    /// arriving.
    pub(crate) fn join_deadline_passed(&mut self) {
        match std::mem::take(&mut self.group.join_phase) {
            JoinTimeoutAction::Initial {
                delay_ms,
                remaining_ms,
            } if self.group.new_member_added && remaining_ms != 0 => {
                self.group.new_member_added = false;
                let next_delay_ms = self.config.initial_rebalance_delay_ms.min(remaining_ms);
                let remaining_ms = remaining_ms.saturating_sub(delay_ms).max(0);
                let phase = JoinTimeoutAction::Initial {
                    delay_ms: next_delay_ms,
                    remaining_ms,
                };
                self.set_join_deadline(phase, next_delay_ms);
            }
            _ => self.complete_join(),
        }
    }

    /// Ends the join phase: removes the dynamic members that have not rejoined, starts the next
    /// generation and responds to every parked JoinGroup.
    pub(crate) fn complete_join(&mut self) {
        self.timers.cancel(&Timer::Join {
            group: self.id.clone(),
        });
        self.group.join_phase = JoinTimeoutAction::Complete;

        let missing: Vec<Str> = self
            .group
            .members()
            .filter(|member| !member.is_awaiting_join() && member.group_instance_id.is_none())
            .map(|member| member.member_id.clone())
            .collect();
        for member_id in &missing {
            self.remove_member(member_id);
        }

        if !self.group.maybe_elect_new_joined_leader() && self.group.member_count() > 0 {
            // Only absent static members remain: wait until they rejoin or their sessions expire.
            return self.wait_for_joins();
        }

        self.group.init_next_generation(self.now.wall);
        if self.config.planted.is(Mutation::GenerationNotRaised) {
            self.group.generation_id = 1;
        }
        self.trace();
        if self.group.is(ClassicGroupState::Empty) {
            self.write_group();
            return;
        }

        self.begin_sync_phase();
    }

    /// Responds to every parked JoinGroup with the new generation, and gives the members the
    /// rebalance timeout to send SyncGroup.
    fn begin_sync_phase(&mut self) {
        for member_id in self.group.member_ids() {
            let response = super::join_group::success_response(self.group, &member_id);
            if let Some(waiting) = self.group.take_awaiting_join(&member_id) {
                self.reply(waiting.token, GroupResponse::JoinGroup(response));
            }
            self.extend_session(&member_id);
            if let Some(member) = self.group.member_mut(&member_id) {
                member.is_new = false;
            }
            self.group.pending_sync.insert(member_id);
        }

        // The count follows every change of a member, and each parked JoinGroup was just answered.
        debug_assert_eq!(
            self.group.awaiting_join_count(),
            0,
            "a JoinGroup of {} has no response",
            self.id
        );

        // A generation with members begins only after a leader was elected among them.
        debug_assert!(
            self.group
                .leader_id
                .as_ref()
                .is_some_and(|leader| self.group.has_member(leader))
        );

        let timeout_ms = i64::from(self.group.rebalance_timeout_ms());
        let timer = Timer::Sync {
            group: self.id.clone(),
        };
        self.timers
            .set(timer, self.now.monotonic.plus_ms(timeout_ms));
    }

    /// Removes the members that have not sent SyncGroup by the deadline, and rebalances.
    pub(crate) fn sync_deadline_passed(&mut self) {
        let expects_syncs = matches!(
            self.group.state(),
            ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable
        );
        if !expects_syncs || self.group.has_received_sync_from_all() {
            return;
        }

        for member_id in std::mem::take(&mut self.group.pending_sync) {
            self.remove_member(&member_id);
        }
        self.prepare_rebalance();
    }

    /// Removes a member whose session expired, or a pending member that did not rejoin.
    pub(crate) fn session_expired(&mut self, member_id: &Str) {
        if self.group.is_pending(member_id) {
            self.group.remove(member_id);
            if self.group.is(ClassicGroupState::PreparingRebalance)
                && self.group.has_all_members_joined()
            {
                self.complete_join();
            }
            return;
        }

        let member = self.group.member(member_id);
        if member.is_none_or(|member| member.has_satisfied_heartbeat()) {
            return;
        }

        self.remove_member(member_id);
        match self.group.state() {
            ClassicGroupState::Stable | ClassicGroupState::CompletingRebalance => {
                self.rebalance_or_complete_join();
            }
            ClassicGroupState::PreparingRebalance if self.group.has_all_members_joined() => {
                self.complete_join();
            }
            _ => {}
        }
    }

    /// Answers each waiting SyncGroup request with the member's assignment. Restarts the member's
    /// session timeout, which was suspended during the wait.
    pub(crate) fn propagate_assignment(&mut self) {
        for member_id in self.group.member_ids() {
            let Some(waiting) = self.group.take_awaiting_sync(&member_id) else {
                continue;
            };
            let response = super::sync_group::assignment_response(self.group, &member_id);
            self.reply(waiting.token, GroupResponse::SyncGroup(response));
            self.extend_session(&member_id);
        }
    }

    /// Clears all assignments and answers each waiting SyncGroup with `error`.
    pub(crate) fn propagate_error(&mut self, error: ErrorCode) {
        for member_id in self.group.member_ids() {
            if let Some(member) = self.group.member_mut(&member_id) {
                member.assignment = Bytes::new();
            }
            let Some(waiting) = self.group.take_awaiting_sync(&member_id) else {
                continue;
            };
            let response = super::sync_group::refusal(error);
            self.reply(waiting.token, GroupResponse::SyncGroup(response));
            self.extend_session(&member_id);
        }
    }
}
