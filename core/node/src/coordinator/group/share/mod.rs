//! The membership of share groups (KIP-932). Members share partitions, so none waits for another.

mod partitions;

use ottla_base::tree::IntoTree as _;
use ottla_protocol::Str;
use ottla_protocol::messages::share_group_heartbeat_response::{Assignment, TopicPartitions};
use ottla_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
pub(crate) use partitions::{
    ShareGroupView, ShareInitialization, SharePartitions, ShareStateChange, ShareTopic, ShareTopics,
};

use super::modern::{Draft, GroupKind, JOIN_EPOCH, Units, assignors, by_topic};
use super::{Cx, GroupCoordinator, GroupDecision, GroupResponse};
use crate::coordinator::Token;
use crate::request::ApiError;
use crate::request::RequestContext;

impl GroupCoordinator {
    /// Handles ShareGroupHeartbeat, by which a member joins, stays in or leaves a share group.
    /// Returns the records to write and the response.
    pub(super) fn share_group_heartbeat(
        &mut self,
        cx: &Cx<'_>,
        token: Token,
        context: &RequestContext,
        request: &ShareGroupHeartbeatRequest,
    ) -> GroupDecision {
        let draft = self.open_draft(
            cx,
            &request.group_id,
            GroupKind::Share,
            request.member_epoch,
        );
        let refusal = |error| GroupKind::Share.refuse_heartbeat(error);
        self.answer(
            token,
            draft,
            |draft| draft.share_heartbeat(context, request),
            refusal,
        )
    }
}

impl Draft {
    /// Applies a ShareGroupHeartbeat request to this working copy of the group, and returns the
    /// response.
    fn share_heartbeat(
        &mut self,
        context: &RequestContext,
        request: &ShareGroupHeartbeatRequest,
    ) -> Result<GroupResponse, ApiError> {
        let member_id = request.member_id.detached();
        let member_epoch = request.member_epoch;
        let mut response = ShareGroupHeartbeatResponse {
            member_id: Some(member_id.clone()),
            member_epoch,
            ..Default::default()
        };

        if member_epoch < JOIN_EPOCH {
            self.member(&member_id)?;
            self.remove(&[member_id]);
            return Ok(GroupResponse::ShareGroupHeartbeat {
                response,
                initialize: None,
            });
        }

        self.check_room(&member_id)?;
        // A member owns no partition, so it never has one to give up.
        let owned = Units::new();
        let old = self.sender(&member_id, member_epoch, Some(&owned))?;
        let mut metadata = old.metadata.updated(context, request.rack_id.as_ref(), -1);
        if let Some(names) = &request.subscribed_topic_names {
            metadata.topics = names.iter().map(Str::detached).into_set();
        }

        let has_resubscribed = metadata.topics != old.metadata.topics;
        self.describe_member(&member_id, metadata);
        self.update_epoch(has_resubscribed);
        if self.is_assignment_due() {
            self.set_targets(assignors::simple(&self.group, self.image()));
        }

        let current = self.reconcile(&member_id, Some(&owned), has_resubscribed);
        self.extend_session(&member_id);

        response.member_epoch = current.epoch;
        response.heartbeat_interval_ms = self.setting("heartbeat.interval.ms");
        if request.subscribed_topic_names.is_some() || current.assigned != old.current.assigned {
            let entry = |topic_id, partitions| TopicPartitions {
                topic_id,
                partitions,
            };
            response.assignment = Some(Assignment {
                topic_partitions: by_topic(current.assigned.keys(), entry),
            });
        }

        Ok(GroupResponse::ShareGroupHeartbeat {
            response,
            initialize: self.begin_initialization(),
        })
    }
}
