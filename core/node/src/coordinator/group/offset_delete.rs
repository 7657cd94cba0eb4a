//! OffsetDelete and DeleteGroups: an administrator deletes offsets or groups (KIP-496, KIP-229).

use ottla_base::tree::BTreeSet;
use ottla_protocol::messages::delete_groups_response::DeletableGroupResult;
use ottla_protocol::messages::offset_delete_request::{
    OffsetDeleteRequest, OffsetDeleteRequestTopic,
};
use ottla_protocol::messages::offset_delete_response::{
    OffsetDeleteResponse, OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use ottla_protocol::{ErrorCode, Str};

use super::classic_group::ClassicGroupState;
use super::record::GroupRecord;
use super::request::GroupResponse;
use super::state::GroupState;
use super::{Cx, GroupCoordinator, GroupDecision, GroupKind, offsets};
use crate::coordinator::Token;

impl GroupCoordinator {
    /// Handles OffsetDelete, which removes a group's committed offsets. Topics to which the group
    /// is still subscribed are refused.
    pub(super) fn offset_delete(
        &self,
        cx: &Cx<'_>,
        token: Token,
        request: &OffsetDeleteRequest,
    ) -> GroupDecision {
        let refuse = |error: ErrorCode| {
            let response = OffsetDeleteResponse {
                error_code: error.code(),
                ..OffsetDeleteResponse::default()
            };
            GroupDecision::reply(token, GroupResponse::OffsetDelete(response))
        };
        if request.group_id.is_empty() {
            return refuse(ErrorCode::InvalidGroupId);
        }

        let classic = self.view(cx.tip, &request.group_id);
        let modern = cx
            .tip
            .modern_group(&request.group_id)
            .filter(|group| group.kind != GroupKind::Share);
        if classic.is_none() && modern.is_none() {
            return refuse(ErrorCode::GroupIdNotFound);
        }
        // The topics that its members read cannot be known.
        if let Some(group) = &classic
            && !group.is(ClassicGroupState::Empty)
            && !group.uses_consumer_group_protocol()
        {
            return refuse(ErrorCode::NonEmptyGroup);
        }

        let read = modern
            .map(|group| group.subscribed_topics())
            .unwrap_or_default();
        let group_id = request.group_id.detached();
        let pending = cx.tip.pending_partitions(&group_id);
        let mut records = Vec::new();
        let topics = request.topics.iter().map(|topic| {
            let subscribed = read.contains(&topic.name)
                || classic
                    .as_ref()
                    .is_some_and(|group| group.is_subscribed_to_topic(&topic.name));
            if subscribed {
                return topic_response(topic, ErrorCode::GroupSubscribedToTopic);
            }
            delete_topic_offsets(cx.tip, &group_id, &pending, topic, &mut records);
            topic_response(topic, ErrorCode::None)
        });

        let response = OffsetDeleteResponse {
            topics: topics.collect(),
            ..OffsetDeleteResponse::default()
        };
        GroupDecision::write(records, token, GroupResponse::OffsetDelete(response))
    }

    /// Handles DeleteGroups by writing tombstones for each empty group and its offsets. An unknown
    /// group, or one with members, gets an error.
    pub(super) fn delete_groups(
        &mut self,
        cx: &Cx<'_>,
        token: Token,
        groups: &[Str],
    ) -> GroupDecision {
        let mut records = Vec::new();
        let mut results = Vec::with_capacity(groups.len());
        for group_id in groups {
            let outcome = self.check_deletable(cx.tip, group_id);
            if outcome.is_ok() {
                let group_id = group_id.detached();
                delete_all_offsets(cx.tip, &group_id, &mut records);
                self.forget_group(&group_id);
                match cx.tip.modern_group(&group_id) {
                    Some(group) => records.extend(group.tombstones(&group_id)),
                    None => records.push(GroupRecord::GroupMetadata {
                        group: group_id,
                        value: None,
                    }),
                }
            }

            results.push(DeletableGroupResult {
                group_id: group_id.clone(),
                error_code: outcome.err().map_or(0, ErrorCode::code),
                error_message: None,
            });
        }
        GroupDecision::write(records, token, GroupResponse::DeleteGroups(results))
    }

    /// Checks that a group of any kind exists and has no members.
    fn check_deletable(&self, state: &GroupState, id: &Str) -> Result<(), ErrorCode> {
        if let Some(group) = state.modern_group(id) {
            if !group.members.is_empty() {
                return Err(ErrorCode::NonEmptyGroup);
            }
            // A share coordinator has not confirmed that the group's state is gone.
            if !group.share_partitions.deleting.is_empty() {
                return Err(ErrorCode::CoordinatorNotAvailable);
            }
            return Ok(());
        }

        let classic = self.view(state, id).ok_or(ErrorCode::GroupIdNotFound)?;
        if !classic.is(ClassicGroupState::Empty) {
            return Err(ErrorCode::NonEmptyGroup);
        }
        Ok(())
    }
}

/// Adds a tombstone for each requested partition of the topic that has a committed or pending
/// offset.
fn delete_topic_offsets(
    state: &GroupState,
    group: &Str,
    pending: &BTreeSet<(&Str, i32)>,
    topic: &OffsetDeleteRequestTopic,
    records: &mut Vec<GroupRecord>,
) {
    let name = topic.name.detached();
    for partition in &topic.partitions {
        let partition = partition.partition_index;
        if state.offsets().get(group, &name, partition).is_some()
            || pending.contains(&(&name, partition))
        {
            records.push(GroupRecord::offset_tombstone(group, &name, partition));
        }
    }
}

/// Builds a topic's response entry, with the same error code for every partition.
fn topic_response(topic: &OffsetDeleteRequestTopic, error: ErrorCode) -> OffsetDeleteResponseTopic {
    let partitions = topic
        .partitions
        .iter()
        .map(|partition| OffsetDeleteResponsePartition {
            partition_index: partition.partition_index,
            error_code: error.code(),
        });
    OffsetDeleteResponseTopic {
        name: topic.name.clone(),
        partitions: partitions.collect(),
    }
}

/// Adds a tombstone for every offset of the group, including those in open transactions.
fn delete_all_offsets(state: &GroupState, group: &Str, records: &mut Vec<GroupRecord>) {
    if let Some(topics) = state.offsets().of_group(group) {
        for (topic, partition, _) in offsets::partitions(topics) {
            records.push(GroupRecord::offset_tombstone(group, topic, partition));
        }
    }

    for pending in state.transactional_offsets() {
        let Some(topics) = pending.of_group(group) else {
            continue;
        };
        for (topic, partition, _) in offsets::partitions(topics) {
            if state.offsets().get(group, topic, partition).is_none() {
                records.push(GroupRecord::offset_tombstone(group, topic, partition));
            }
        }
    }
}
