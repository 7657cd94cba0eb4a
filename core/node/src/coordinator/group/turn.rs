//! [`ClassicGroupContext`]: one group during the handling of one event.

use crate::trace::TraceEvent;
use ottla_base::time::Now;
use ottla_planted::Mutation;
use ottla_protocol::Str;

use super::classic_group::{ClassicGroup, ClassicGroupState};
use super::config::GroupConfig;
use super::member::ClassicGroupMember;
use super::record::GroupRecord;
use super::request::GroupResponse;
use super::timers::{JoinTimeoutAction, Timer, Timers};
use super::{GroupDecision, Undo};
use crate::coordinator::Token;

/// The context for handling one request or timer of a classic group. It borrows the group and its
/// timers, and collects the records to write and the responses to send.
pub(super) struct ClassicGroupContext<'a> {
    pub id: &'a Str,
    pub group: &'a mut ClassicGroup,
    pub timers: &'a mut Timers,
    pub config: &'a GroupConfig,
    pub now: Now,
    pub decided: GroupDecision,
    pub undo: &'a mut Option<Undo>,
    pub traces: &'a mut Vec<TraceEvent>,
}

impl ClassicGroupContext<'_> {
    /// Queues the response to the request `token`, to be sent once the records written for this
    /// event are committed.
    pub(crate) fn reply(&mut self, token: Token, response: GroupResponse) {
        self.decided.replies.push((token, response));
    }

    /// Queues a record with the classic group's current generation and members, to be appended to
    /// `__consumer_offsets`.
    pub(crate) fn write_group(&mut self) {
        let mut value = self.group.to_record();
        if self.config.planted.is(Mutation::GenerationNotPersisted) {
            value.generation = 0;
        }
        let value = Some(value.into());
        self.decided.records.push(GroupRecord::GroupMetadata {
            group: self.id.clone(),
            value,
        });
    }

    /// Changes the group's state and emits a trace event.
    pub(crate) fn transition_to(&mut self, state: ClassicGroupState) {
        self.group.transition_to(state, self.now.wall);
        self.trace();
    }

    /// Emits a trace event with the group's state.
    pub(crate) fn trace(&mut self) {
        self.traces.push(TraceEvent::GroupChanged {
            group: self.id.clone(),
            state: Str::from_static(self.group.state().name()),
            generation_id: self.group.generation_id,
            members: self.group.member_count(),
        });
    }

    /// Restarts a group member's session timeout.
    pub(crate) fn extend_session(&mut self, member_id: &Str) {
        let Some(member) = self.group.member(member_id) else {
            return;
        };
        self.extend_session_by(member_id, member.session_timeout_ms);
    }

    /// Sets a member's session to expire `timeout_ms` from now.
    pub(crate) fn extend_session_by(&mut self, member_id: &Str, timeout_ms: i32) {
        let timer = Timer::Session {
            group: self.id.clone(),
            member: member_id.clone(),
        };
        self.timers
            .set(timer, self.now.monotonic.plus_ms(i64::from(timeout_ms)));
    }

    /// Cancels a member's session timer.
    pub(crate) fn cancel_session(&mut self, member_id: &Str) {
        self.timers.cancel(&Timer::Session {
            group: self.id.clone(),
            member: member_id.clone(),
        });
    }

    /// Sets the timer that ends a rebalance's JoinGroup phase to fire in `in_ms`. The argument
    /// `phase` is the action on expiry: completing the join, or possibly waiting longer for new
    /// members.
    pub(crate) fn set_join_deadline(&mut self, phase: JoinTimeoutAction, in_ms: i32) {
        self.group.join_phase = phase;
        self.timers.set(
            Timer::Join {
                group: self.id.clone(),
            },
            self.now.monotonic.plus_ms(i64::from(in_ms)),
        );
    }

    /// Removes a member, and fails its parked JoinGroup with UNKNOWN_MEMBER_ID.
    pub(crate) fn remove_member(&mut self, member_id: &Str) -> Option<ClassicGroupMember> {
        if let Some(waiting) = self.group.take_awaiting_join(member_id) {
            let response = super::join_group::unknown_member_response(waiting.version);
            self.reply(waiting.token, GroupResponse::JoinGroup(response));
        }
        self.cancel_session(member_id);
        self.group.remove(member_id)
    }
}
