//! Members that are silent or slow are removed.
//!
//! A record that makes a timer pointless does not cancel it, since its append may fail. A timer
//! that fires looks at the group instead.

use ottla_base::time::Now;
use ottla_protocol::Str;

use super::{Draft, MemberState, ModernGroup};
use crate::coordinator::group::timers::Timer;
use crate::coordinator::group::{GroupCoordinator, GroupDecision, GroupState, Undo};

impl Draft {
    /// Restarts a group member's session timeout.
    pub(crate) fn extend_session(&mut self, member_id: &Str) {
        let member = self.group.members.get(member_id);
        let timeout_ms = match member.and_then(|member| member.metadata.classic.as_ref()) {
            Some(classic) => classic.session_timeout_ms,
            None => self.setting("session.timeout.ms"),
        };
        let timer = Timer::Session {
            group: self.id.clone(),
            member: member_id.clone(),
        };
        self.set_timer(timer, timeout_ms);
    }

    /// Starts a member's rebalance timeout if it has partitions or tasks to revoke, unless it uses
    /// the classic protocol.
    pub(super) fn start_revocation_timer(&mut self, member_id: &Str) {
        let Ok(member) = self.member(member_id) else {
            return;
        };
        if member.current.state == MemberState::Unrevoked && !member.is_classic() {
            let timer = Timer::Revocation {
                group: self.id.clone(),
                member: member_id.clone(),
            };
            self.set_timer(timer, member.metadata.rebalance_timeout_ms);
        }
    }

    /// Adds a timer that fires in `in_ms` to this pending change of the group.
    pub(crate) fn set_timer(&mut self, timer: Timer, in_ms: i32) {
        self.timers
            .push((timer, self.now.monotonic.plus_ms(in_ms.into())));
    }
}

impl GroupCoordinator {
    /// Starts the timers of the consumer, share and streams groups loaded from the log. Every
    /// member gets a full session timeout. One with a pending revocation gets a rebalance timeout
    /// too.
    pub(crate) fn load_modern_groups(&mut self, now: Now, state: &GroupState) {
        for (id, group) in state.modern_groups() {
            let mut draft = self.draft(now, id, group.clone());
            for member_id in group.members.keys() {
                draft.extend_session(member_id);
                draft.start_revocation_timer(member_id);
            }
            self.apply_draft(draft);
        }
    }

    /// Handles an expired timer of a consumer, share or streams group. Depending on the timer,
    /// removes the member that missed its deadline, or makes a streams group's first task
    /// assignment.
    pub(crate) fn modern_deadline_passed(
        &mut self,
        now: Now,
        id: &Str,
        group: &ModernGroup,
        timer: &Timer,
    ) -> GroupDecision {
        let mut draft = self.draft(now, id, group.clone());
        let find = |member_id: &Str| group.members.get_key_value(member_id);
        let late = match timer {
            Timer::Session { member, .. } => find(member),
            Timer::Revocation { member, .. } => {
                find(member).filter(|(_, member)| !member.current.revoking.is_empty())
            }
            Timer::Rejoin { member, .. } => find(member).filter(|(_, member)| member.is_classic()),
            Timer::FirstAssignment { .. } => {
                draft.assign_tasks();
                None
            }
            _ => None,
        };
        if let Some((member_id, _)) = late {
            draft.remove(std::slice::from_ref(member_id));
        }

        let decided = self.apply_draft(draft);
        self.undo = Some(Undo::Deadline {
            group: id.clone(),
            timer: timer.clone(),
        });
        decided
    }
}
