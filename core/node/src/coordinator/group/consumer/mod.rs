//! Consumer groups (KIP-848): ConsumerGroupHeartbeat, static members, and the choice of assignor.

mod classic_members;
mod migration;
mod regex;

use std::sync::Arc;

use ottla_base::tree::{BTreeMap, IntoTree as _};
use ottla_protocol::messages::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
use ottla_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use ottla_protocol::{ErrorCode, Str};

use super::modern::{
    Change, CurrentAssignment, Draft, GroupKind, JOIN_EPOCH, Member, MemberMetadata, MemberState,
    ModernGroup, STATIC_LEAVE_EPOCH, Source, Units, assignors, by_topic,
};
use super::{Cx, GroupCoordinator, GroupDecision, GroupResponse};
use crate::config::BrokerConfig;
use crate::coordinator::Token;
use crate::request::{ApiError, RequestContext};

/// The shortest heartbeat interval of a member that waits for its assignment.
const WAITING_INTERVAL_MS_MIN: i32 = 500;

impl GroupCoordinator {
    pub(super) fn consumer_group_heartbeat(
        &mut self,
        cx: &mut Cx<'_>,
        token: Token,
        context: &RequestContext,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> GroupDecision {
        // In version 0 the coordinator names a new member.
        let member_id = if request.member_id.is_empty() && request.member_epoch == JOIN_EPOCH {
            cx.rng.uuid().to_string().into()
        } else {
            request.member_id.detached()
        };

        let decide = |draft: &mut Draft| {
            // A member leaves with a negative epoch.
            let response = if request.member_epoch < JOIN_EPOCH {
                draft.consumer_leave(member_id, request)
            } else {
                draft.consumer_heartbeat(member_id, context, request)
            };
            response.map(GroupResponse::ConsumerGroupHeartbeat)
        };
        let kind = GroupKind::Consumer;
        let draft = self.open_draft(cx, &request.group_id, kind, request.member_epoch);
        self.answer(token, draft, decide, |error| kind.refuse_heartbeat(error))
    }
}

impl Draft {
    /// Applies a joining or existing member's ConsumerGroupHeartbeat request to this working copy
    /// of the group, and returns the response.
    fn consumer_heartbeat(
        &mut self,
        member_id: Str,
        context: &RequestContext,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<ConsumerGroupHeartbeatResponse, ApiError> {
        let is_joining = request.member_epoch == JOIN_EPOCH;
        self.claim_instance(
            &member_id,
            request.instance_id.as_ref(),
            request.member_epoch,
        )?;
        self.check_room(&member_id)?;

        let owned: Option<Units> = request.topic_partitions.as_ref().map(|topics| {
            topics
                .iter()
                .flat_map(|topic| Source::Topic(topic.topic_id).units(&topic.partitions))
                .into_set()
        });
        let old = self.sender(&member_id, request.member_epoch, owned.as_ref())?;

        let metadata = updated_metadata(&old.metadata, context, request);
        let has_resubscribed = self.resolve_regex(context, &metadata.regex)?
            || metadata.topics != old.metadata.topics
            || metadata.regex != old.metadata.regex;

        // The group's assignor is chosen by a vote, which this member's wish may have changed.
        let has_new_wish = metadata.server_assignor != old.metadata.server_assignor;
        let old_assignor = has_new_wish.then(|| self.assignor());
        self.describe_member(&member_id, metadata);
        let has_changed =
            has_resubscribed || old_assignor.is_some_and(|old| old != self.assignor());
        self.update_epoch(has_changed);
        self.assign_partitions();

        let current = self.reconcile(&member_id, owned.as_ref(), has_resubscribed);
        self.confirm_join(&member_id, request.member_epoch);
        self.extend_session(&member_id);

        // A client sends all fields after an error, when it may have missed its assignment.
        let is_full = request.rebalance_timeout_ms != -1
            && (request.subscribed_topic_names.is_some()
                || request.subscribed_topic_regex.is_some())
            && owned.is_some();
        let sends_assignment = is_joining || is_full || current.assigned != old.current.assigned;
        let entry = |topic_id, partitions| TopicPartitions {
            topic_id,
            partitions,
        };
        let assignment = sends_assignment.then(|| Assignment {
            topic_partitions: by_topic(current.assigned.keys(), entry),
        });

        Ok(ConsumerGroupHeartbeatResponse {
            member_id: Some(member_id),
            member_epoch: current.epoch,
            heartbeat_interval_ms: self.heartbeat_interval_ms(&current),
            assignment,
            ..Default::default()
        })
    }

    /// Returns how often a member should send heartbeats. To speed up rebalances, the interval is
    /// shortened to `assignment.interval.ms` while the member waits for a target assignment, or for
    /// another member to release partitions.
    fn heartbeat_interval_ms(&self, current: &CurrentAssignment) -> i32 {
        let usual = self.setting("heartbeat.interval.ms");
        let waits = self.group.needs_targets() || current.state == MemberState::Unreleased;
        if !waits {
            return usual;
        }
        match self.setting("assignment.interval.ms") {
            pace @ 1.. => pace.max(WAITING_INTERVAL_MS_MIN).min(usual),
            _ => usual,
        }
    }

    /// Handles the ConsumerGroupHeartbeat request by which a member leaves the group, and returns
    /// the response.
    fn consumer_leave(
        &mut self,
        member_id: Str,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<ConsumerGroupHeartbeatResponse, ApiError> {
        let member_epoch = request.member_epoch;
        self.leave(&member_id, request.instance_id.as_ref(), member_epoch)?;
        Ok(ConsumerGroupHeartbeatResponse {
            member_id: Some(member_id),
            member_epoch,
            ..Default::default()
        })
    }

    /// Checks that the sender of a heartbeat may use its `group.instance.id`. A joining member
    /// replaces the static member that had that id before.
    pub(super) fn claim_instance(
        &mut self,
        member_id: &Str,
        instance_id: Option<&Str>,
        member_epoch: i32,
    ) -> Result<(), ApiError> {
        let Some(instance_id) = instance_id else {
            return Ok(());
        };
        if member_epoch == JOIN_EPOCH {
            self.check_released(member_id, instance_id)?;
            self.replace_static_member(member_id, instance_id);
        } else {
            self.identify(member_id, Some(instance_id))?;
        }
        Ok(())
    }

    /// Removes a member from the group. If it is a static member that leaves only temporarily, its
    /// assignment is kept for its return instead.
    pub(super) fn leave(
        &mut self,
        member_id: &Str,
        instance_id: Option<&Str>,
        member_epoch: i32,
    ) -> Result<(), ApiError> {
        let member = self.identify(member_id, instance_id)?;
        if member_epoch != STATIC_LEAVE_EPOCH {
            self.remove(std::slice::from_ref(member_id));
            return Ok(());
        }

        // The returning instance owns these partitions from the join epoch on.
        let units = member.current.assigned.keys();
        let away = CurrentAssignment {
            epoch: member_epoch,
            assigned: units.map(|unit| (unit.clone(), JOIN_EPOCH)).into_map(),
            revoking: BTreeMap::new(),
            ..*member.current
        };
        self.write(Change::Current(member_id.clone(), Some(Arc::new(away))));
        Ok(())
    }

    /// Returns the member, or an error if it is unknown or another member owns its instance id.
    fn identify(&self, member_id: &Str, instance_id: Option<&Str>) -> Result<Member, ApiError> {
        let Some(instance_id) = instance_id else {
            return self.member(member_id);
        };
        match self.group.static_member(instance_id) {
            Some(owner) if owner == member_id => self.member(member_id),
            Some(owner) => Err(ApiError::new(
                ErrorCode::FencedInstanceId,
                format!(
                    "Static member {member_id} with instance id {instance_id} was fenced by member {owner}."
                ),
            )),
            None => Err(ApiError::new(
                ErrorCode::UnknownMemberId,
                format!("Instance id {instance_id} is unknown."),
            )),
        }
    }

    /// Fails with `UNRELEASED_INSTANCE_ID` if another member still holds this static instance id. A
    /// holder that uses the classic protocol is ignored, since such static members never announce
    /// that they leave.
    fn check_released(&self, member_id: &Str, instance_id: &Str) -> Result<(), ApiError> {
        let Some(owner) = self.group.static_member(instance_id) else {
            return Ok(());
        };
        // The owner itself joins again after a lost answer, or after it was fenced.
        if owner == member_id {
            return Ok(());
        }

        let member = self.member(owner)?;
        if member.is_classic() || member.current.epoch == STATIC_LEAVE_EPOCH {
            return Ok(());
        }

        let sentence = format!(
            "Static member {member_id} with instance id {instance_id} cannot join the group because the \
             instance id is owned by {owner} member."
        );
        Err(ApiError::new(ErrorCode::UnreleasedInstanceId, sentence))
    }

    /// Replaces the static member that has `instance_id`, if there is one, with `member_id`. The
    /// new member inherits its assignment without a rebalance.
    fn replace_static_member(&mut self, member_id: &Str, instance_id: &Str) {
        let Some(owner) = self.group.static_member(instance_id).cloned() else {
            return;
        };
        let Member { metadata, current } = self.member(&owner).unwrap_or_default();
        let current = CurrentAssignment {
            epoch: JOIN_EPOCH,
            previous_epoch: JOIN_EPOCH,
            ..(*current).clone()
        };
        let target = self.group.target(&owner).clone();
        if owner != *member_id && self.group.members.contains_key(member_id) {
            // Another member had this id, and its partitions need a new owner.
            self.update_epoch(true);
        }

        self.erase(&owner);
        self.write(Change::Member(member_id.clone(), Some(metadata)));
        self.write(Change::Target(member_id.clone(), Some(Arc::new(target))));
        self.write(Change::Current(member_id.clone(), Some(Arc::new(current))));
    }

    /// Computes a new target assignment with the group's assignor, if one is due.
    fn assign_partitions(&mut self) {
        if !self.is_assignment_due() {
            return;
        }
        let targets = match self.assignor() {
            "range" => assignors::range(&self.group, self.image()),
            _ => assignors::uniform(&self.group, self.image()),
        };
        self.set_targets(targets);
    }

    /// Returns the name of the group's assignor.
    fn assignor(&self) -> &'static str {
        self.group.consumer_assignor(&self.cluster.broker)
    }
}

/// Applies a heartbeat to a member's metadata. A field that the request leaves out is unchanged.
fn updated_metadata(
    old: &MemberMetadata,
    context: &RequestContext,
    request: &ConsumerGroupHeartbeatRequest,
) -> MemberMetadata {
    let rack_id = request.rack_id.as_ref();
    let mut metadata = old.updated(context, rack_id, request.rebalance_timeout_ms);
    metadata.classic = None;

    if let Some(instance_id) = &request.instance_id {
        metadata.instance_id = Some(instance_id.detached());
    }
    if let Some(assignor) = &request.server_assignor {
        metadata.server_assignor = Some(assignor.detached());
    }
    if let Some(regex) = &request.subscribed_topic_regex {
        metadata.regex = regex.detached();
    }
    if let Some(names) = &request.subscribed_topic_names {
        metadata.topics = names.iter().map(Str::detached).into_set();
    }
    metadata
}

impl ModernGroup {
    /// Returns the assignor that most members request; in a tie, the one that the broker lists
    /// first.
    pub fn consumer_assignor(&self, broker: &BrokerConfig) -> &'static str {
        let wishes = || {
            self.members
                .values()
                .filter_map(|member| member.metadata.server_assignor.as_deref())
        };
        // Reversed, because `max_by_key` returns the last of equals.
        let offered = broker.consumer_assignors().into_iter().rev();
        offered
            .max_by_key(|name| wishes().filter(|wish| wish == name).count())
            .unwrap_or("uniform")
    }
}
