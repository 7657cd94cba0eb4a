//! The rules of requests about groups of every kind, and their offsets.

use ottla_base::tree::{BTreeMap, BTreeSet, IntoTree as _};
use ottla_protocol::messages::*;
use ottla_protocol::messages::{
    DeleteGroupsRequest, DeleteGroupsResponse, StreamsGroupDescribeRequest,
    StreamsGroupDescribeResponse, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
};
use ottla_protocol::{Str, Uuid};

use super::{Denied, PermissionResult, RuleContext};
use crate::authorizer::Access;
use crate::authorizer::Operation::{ClusterAction, Delete, Describe, Read};
use crate::authorizer::Resource::{Cluster, Group, Topic, TransactionalId};

const HIDDEN_TOPICS: &str =
    "The group has described topic(s) that the client is not authorized to describe.";
const HIDDEN_TOPOLOGY: &str =
    "The described group uses topics that the client is not authorized to describe.";

/// Authorises a FindCoordinator request. It needs Describe permission on each group or
/// transactional id, and ClusterAction for other key types.
pub(crate) fn find_coordinator(
    check: &mut RuleContext<'_, FindCoordinatorResponse>,
    asked: &mut FindCoordinatorRequest,
) -> PermissionResult {
    let key_type = asked.key_type;
    let judge = |access: Access<'_>, key: &Str| match key_type {
        0 => access.require(Describe, Group(key)),
        1 => access.require(Describe, TransactionalId(key)),
        _ => access
            .require(ClusterAction, Cluster)
            .map_err(Denied::spoken),
    };
    if check.version < 4 {
        return judge(check.access, &asked.key).map_err(Denied::spoken);
    }

    check.filter_authorized(
        &mut asked.coordinator_keys,
        |response| &mut response.coordinators,
        judge,
    );
    Ok(())
}

/// Authorises a JoinGroup request, which needs Read permission on the group.
pub(crate) fn join_group(
    check: &mut RuleContext<'_, JoinGroupResponse>,
    asked: &mut JoinGroupRequest,
) -> PermissionResult {
    let ruling = check.access.require(Read, Group(&asked.group_id));
    if ruling.is_err() && check.version >= 7 {
        check.amend(|_, answer| answer.protocol_name = None);
    }
    ruling
}

/// Authorises a SyncGroup request, which needs Read permission on the group.
pub(crate) fn sync_group(
    check: &mut RuleContext<'_, SyncGroupResponse>,
    asked: &mut SyncGroupRequest,
) -> PermissionResult {
    check.access.require(Read, Group(&asked.group_id))
}

/// Authorises a Heartbeat request, which needs Read permission on the group.
pub(crate) fn heartbeat(
    check: &mut RuleContext<'_, HeartbeatResponse>,
    asked: &mut HeartbeatRequest,
) -> PermissionResult {
    check.access.require(Read, Group(&asked.group_id))
}

/// Authorises a LeaveGroup request, which needs Read permission on the group.
pub(crate) fn leave_group(
    check: &mut RuleContext<'_, LeaveGroupResponse>,
    asked: &mut LeaveGroupRequest,
) -> PermissionResult {
    check.access.require(Read, Group(&asked.group_id))
}

/// Authorises an OffsetCommit request, which needs Read permission on the group and on each topic.
/// Denied topics are removed from the request.
pub(crate) fn offset_commit(
    check: &mut RuleContext<'_, OffsetCommitResponse>,
    asked: &mut OffsetCommitRequest,
) -> PermissionResult {
    check.access.require(Read, Group(&asked.group_id))?;
    check.filter_authorized(
        &mut asked.topics,
        |response| &mut response.topics,
        |access, topic| access.require_topic(Read, &topic.name, topic.topic_id),
    );
    Ok(())
}

/// Authorises an OffsetFetch request, which needs Describe permission on each group and topic that
/// it names. If it asks for all topics, those without that permission are left out of the response.
pub(crate) fn offset_fetch(
    check: &mut RuleContext<'_, OffsetFetchResponse>,
    asked: &mut OffsetFetchRequest,
) -> PermissionResult {
    if check.version < 8 {
        check.access.require(Describe, Group(&asked.group_id))?;
    }

    // A request without topics asks for all of them, so the answer is filtered too.
    check.amend(|access, answer| {
        answer
            .topics
            .retain(|topic| access.allows(Describe, Topic(&topic.name)));
        for group in &mut answer.groups {
            group.topics.retain(|topic| {
                access
                    .require_topic(Describe, &topic.name, topic.topic_id)
                    .is_ok()
            });
        }
    });

    if let Some(topics) = &mut asked.topics {
        check.filter_authorized(
            topics,
            |response| &mut response.topics,
            |access, topic| access.require(Describe, Topic(&topic.name)),
        );
    }

    check.filter_authorized(
        &mut asked.groups,
        |response| &mut response.groups,
        |access, group| access.require(Describe, Group(&group.group_id)),
    );

    let mut refusals = BTreeMap::new();
    for group in &mut asked.groups {
        let Some(topics) = &mut group.topics else {
            continue;
        };
        let refused = check.remove_denied(topics, |access, topic| {
            access.require_topic(Describe, &topic.name, topic.topic_id)
        });
        refusals.insert(group.group_id.clone(), refused);
    }

    check.amend(move |_, answer| {
        let mut refusals = refusals.clone();
        for group in answer
            .groups
            .iter_mut()
            .filter(|group| group.error_code == 0)
        {
            group
                .topics
                .append(&mut refusals.remove(&group.group_id).unwrap_or_default());
        }
    });
    Ok(())
}

/// Requires Delete permission on the group and Read on each topic.
pub(crate) fn offset_delete(
    check: &mut RuleContext<'_, OffsetDeleteResponse>,
    asked: &mut OffsetDeleteRequest,
) -> PermissionResult {
    check.access.require(Delete, Group(&asked.group_id))?;
    check.filter_authorized(
        &mut asked.topics,
        |response| &mut response.topics,
        |access, topic| access.require(Read, Topic(&topic.name)),
    );
    Ok(())
}

/// Requires Describe permission on each group, and limits the reported authorised operations to the
/// principal's.
pub(crate) fn describe_groups(
    check: &mut RuleContext<'_, DescribeGroupsResponse>,
    asked: &mut DescribeGroupsRequest,
) -> PermissionResult {
    check.filter_authorized(
        &mut asked.groups,
        |response| &mut response.groups,
        |access, id| access.require(Describe, Group(id)),
    );
    check.amend(|access, answer| {
        for group in &mut answer.groups {
            access.narrow(&mut group.authorized_operations, Group(&group.group_id));
        }
    });
    Ok(())
}

/// Hides the groups that the principal may not describe, unless it may describe the cluster.
pub(crate) fn list_groups(
    check: &mut RuleContext<'_, ListGroupsResponse>,
    _: &mut ListGroupsRequest,
) -> PermissionResult {
    if !check.access.allows(Describe, Cluster) {
        check.amend(|access, answer| {
            answer
                .groups
                .retain(|group| access.allows(Describe, Group(&group.group_id)));
        });
    }
    Ok(())
}

/// Authorises a DeleteGroups request, which needs Delete permission on each group.
pub(crate) fn delete_groups(
    check: &mut RuleContext<'_, DeleteGroupsResponse>,
    asked: &mut DeleteGroupsRequest,
) -> PermissionResult {
    check.filter_authorized(
        &mut asked.groups_names,
        |response| &mut response.results,
        |access, id| access.require(Delete, Group(id)),
    );
    Ok(())
}

/// Requires Describe permission on all the topics.
fn require_describe_all<'a>(
    access: Access<'_>,
    mut topics: impl Iterator<Item = &'a Str>,
) -> PermissionResult {
    topics.try_for_each(|topic| access.require(Describe, Topic(topic)))
}

/// Tells whether a topic id is known and the client lacks Describe on that topic.
fn is_hidden(access: Access<'_>, id: Uuid) -> bool {
    access
        .image
        .topic_by_id(id)
        .is_some_and(|topic| !access.allows(Describe, Topic(&topic.name)))
}

/// Requires Read permission on the group and Describe on the subscribed topics, and hides forbidden
/// topics from the assignment.
pub(crate) fn consumer_group_heartbeat(
    check: &mut RuleContext<'_, ConsumerGroupHeartbeatResponse>,
    asked: &mut ConsumerGroupHeartbeatRequest,
) -> PermissionResult {
    check.access.require(Read, Group(&asked.group_id))?;
    // A regular expression may match topics that the member may not learn of.
    check.amend(|access, answer| {
        if let Some(assignment) = &mut answer.assignment {
            assignment
                .topic_partitions
                .retain(|topic| !is_hidden(access, topic.topic_id));
        }
    });
    require_describe_all(check.access, asked.subscribed_topic_names.iter().flatten())
}

/// Authorises a ConsumerGroupDescribe request. Each group needs Describe permission on itself and
/// on all topics assigned to its members; otherwise it gets an error entry in the response.
pub(crate) fn consumer_group_describe(
    check: &mut RuleContext<'_, ConsumerGroupDescribeResponse>,
    asked: &mut ConsumerGroupDescribeRequest,
) -> PermissionResult {
    check.filter_authorized(
        &mut asked.group_ids,
        |response| &mut response.groups,
        |access, id| access.require(Describe, Group(id)),
    );

    let version = check.version;
    check.amend(move |access, answer| {
        for group in &mut answer.groups {
            access.narrow(&mut group.authorized_operations, Group(&group.group_id));
            let assignments = group
                .members
                .iter()
                .flat_map(|member| [&member.assignment, &member.target_assignment]);
            let topics = assignments
                .flat_map(|assignment| &assignment.topic_partitions)
                .map(|topic| &topic.topic_name);
            if let Err(denied) = require_describe_all(access, topics) {
                *group = denied.saying(HIDDEN_TOPICS).part(&group.group_id, version);
            }
        }
    });
    Ok(())
}

/// Authorises a StreamsGroupHeartbeat request, which needs Read permission on the group and
/// Describe on all topics of the topology.
pub(crate) fn streams_group_heartbeat(
    check: &mut RuleContext<'_, StreamsGroupHeartbeatResponse>,
    asked: &mut StreamsGroupHeartbeatRequest,
) -> PermissionResult {
    let access = check.access;
    access.require(Read, Group(&asked.group_id))?;
    for part in asked
        .topology
        .iter()
        .flat_map(|topology| &topology.subtopologies)
    {
        let internal = part
            .state_changelog_topics
            .iter()
            .chain(&part.repartition_source_topics);
        let internal = internal.map(|topic| &topic.name);
        require_describe_all(
            access,
            part.source_topics
                .iter()
                .chain(&part.repartition_sink_topics)
                .chain(internal),
        )?;
    }

    // A member with an older topology has not named the topics of the group's current one.
    check.amend(|access, answer| {
        for endpoint in answer.partitions_by_user_endpoint.iter_mut().flatten() {
            for topics in [
                &mut endpoint.active_partitions,
                &mut endpoint.standby_partitions,
            ] {
                topics.retain(|partitions| access.allows(Describe, Topic(&partitions.topic)));
            }
        }
    });

    // Create is checked where the topics are created: any later heartbeat may find one missing.
    Ok(())
}

/// Requires Read permission on the group whose topology description is updated.
pub(super) fn update_topology_description(
    check: &mut RuleContext<'_, StreamsGroupTopologyDescriptionUpdateResponse>,
    asked: &mut StreamsGroupTopologyDescriptionUpdateRequest,
) -> PermissionResult {
    check.access.require(Read, Group(&asked.group_id))
}

/// Requires Describe permission on each group and on all topics of its topology.
pub(crate) fn streams_group_describe(
    check: &mut RuleContext<'_, StreamsGroupDescribeResponse>,
    asked: &mut StreamsGroupDescribeRequest,
) -> PermissionResult {
    check.filter_authorized(
        &mut asked.group_ids,
        |response| &mut response.groups,
        |access, id| access.require(Describe, Group(id)),
    );

    let version = check.version;
    check.amend(move |access, answer| {
        for group in &mut answer.groups {
            access.narrow(&mut group.authorized_operations, Group(&group.group_id));
            let parts = group
                .topology
                .iter()
                .flat_map(|topology| topology.subtopologies.iter().flatten());
            let topics = parts.flat_map(|part| {
                let internal = part
                    .state_changelog_topics
                    .iter()
                    .chain(&part.repartition_source_topics);
                internal
                    .map(|topic| &topic.name)
                    .chain(&part.source_topics)
                    .chain(&part.repartition_sink_topics)
            });
            if let Err(denied) = require_describe_all(access, topics) {
                *group = denied
                    .saying(HIDDEN_TOPOLOGY)
                    .part(&group.group_id, version);
            }
        }
    });
    Ok(())
}

/// Requires Read permission on the group and Describe on the subscribed topics.
pub(crate) fn share_group_heartbeat(
    check: &mut RuleContext<'_, ShareGroupHeartbeatResponse>,
    asked: &mut ShareGroupHeartbeatRequest,
) -> PermissionResult {
    check.access.require(Read, Group(&asked.group_id))?;
    require_describe_all(check.access, asked.subscribed_topic_names.iter().flatten())
}

/// Authorises a ShareGroupDescribe request, which needs Describe permission on each group and on
/// all topics assigned to its members.
pub(crate) fn share_group_describe(
    check: &mut RuleContext<'_, ShareGroupDescribeResponse>,
    asked: &mut ShareGroupDescribeRequest,
) -> PermissionResult {
    check.filter_authorized(
        &mut asked.group_ids,
        |response| &mut response.groups,
        |access, id| access.require(Describe, Group(id)),
    );

    let version = check.version;
    check.amend(move |access, answer| {
        for group in &mut answer.groups {
            access.narrow(&mut group.authorized_operations, Group(&group.group_id));
            let topics = group
                .members
                .iter()
                .flat_map(|member| &member.assignment.topic_partitions)
                .map(|topic| &topic.topic_name);
            if let Err(denied) = require_describe_all(access, topics) {
                *group = denied.saying(HIDDEN_TOPICS).part(&group.group_id, version);
            }
        }
    });
    Ok(())
}

/// Requires Read permission on the group and on each topic, including those already in the share
/// session.
pub(crate) fn share_fetch(
    check: &mut RuleContext<'_, ShareFetchResponse>,
    asked: &mut ShareFetchRequest,
) -> PermissionResult {
    check
        .access
        .require(Read, Group(asked.group_id.as_deref().unwrap_or_default()))?;

    // A share session may hold a topic whose permission has been taken away since.
    check.verify_response(|access, answer| {
        answer.responses.iter().all(|topic| {
            topic
                .partitions
                .iter()
                .all(|partition| partition.records.is_empty())
                || access.require_topic(Read, "", topic.topic_id).is_ok()
        })
    });

    let mut refusals: Vec<share_fetch_response::ShareFetchableTopicResponse> =
        check.remove_denied(&mut asked.topics, |access, topic| {
            access
                .require_topic(Read, "", topic.topic_id)
                .map_err(Denied::spoken)
        });
    for partition in refusals.iter_mut().flat_map(|topic| &mut topic.partitions) {
        partition.acknowledge_error_code = partition.error_code;
        partition.records = bytes::Bytes::new().into();
    }

    // Denied partitions stay in the session in case they are allowed later, because a client names
    // a partition only once.
    asked.topics.extend(refusals.iter().map(|topic| {
        let partitions =
            topic
                .partitions
                .iter()
                .map(|partition| share_fetch_request::FetchPartition {
                    partition_index: partition.partition_index,
                    ..Default::default()
                });
        share_fetch_request::FetchTopic {
            topic_id: topic.topic_id,
            partitions: partitions.collect(),
        }
    }));

    // The handler refuses the session's partitions too, but has not seen their acknowledgements.
    let refused: BTreeSet<(Uuid, i32)> = refusals
        .iter()
        .flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|partition| (topic.topic_id, partition.partition_index))
        })
        .into_set();
    check.amend(move |_, answer| {
        answer.responses.retain_mut(|topic| {
            let id = topic.topic_id;
            topic
                .partitions
                .retain(|partition| !refused.contains(&(id, partition.partition_index)));
            !topic.partitions.is_empty()
        });
    });
    check.add_error_entries(|response| &mut response.responses, refusals);
    Ok(())
}

/// Requires Read permission on the group and on each topic.
pub(crate) fn share_acknowledge(
    check: &mut RuleContext<'_, ShareAcknowledgeResponse>,
    asked: &mut ShareAcknowledgeRequest,
) -> PermissionResult {
    check
        .access
        .require(Read, Group(asked.group_id.as_deref().unwrap_or_default()))?;
    check.filter_authorized(
        &mut asked.topics,
        |response| &mut response.responses,
        |access, topic| access.require_topic(Read, "", topic.topic_id),
    );
    Ok(())
}

/// Authorises a DescribeShareGroupOffsets request, which requires Describe permission on each group
/// and topic. Topics that the client may not describe are hidden from the response.
pub(crate) fn describe_share_group_offsets(
    check: &mut RuleContext<'_, DescribeShareGroupOffsetsResponse>,
    asked: &mut DescribeShareGroupOffsetsRequest,
) -> PermissionResult {
    check.filter_authorized(
        &mut asked.groups,
        |response| &mut response.groups,
        |access, group| access.require(Describe, Group(&group.group_id)),
    );

    let mut refusals = BTreeMap::new();
    for group in &mut asked.groups {
        let Some(topics) = &mut group.topics else {
            continue;
        };
        let mut refused: Vec<
            describe_share_group_offsets_response::DescribeShareGroupOffsetsResponseTopic,
        > = check.remove_denied(topics, |access, topic| {
            access
                .require(Describe, Topic(&topic.topic_name))
                .map_err(Denied::spoken)
        });
        refused
            .iter_mut()
            .flat_map(|topic| &mut topic.partitions)
            .for_each(|partition| partition.start_offset = -1);
        refusals.insert(group.group_id.clone(), refused);
    }

    check.amend(move |access, answer| {
        let mut refusals = refusals.clone();
        for group in &mut answer.groups {
            group
                .topics
                .retain(|topic| access.allows(Describe, Topic(&topic.topic_name)));
            group
                .topics
                .append(&mut refusals.remove(&group.group_id).unwrap_or_default());
        }
    });
    Ok(())
}

/// Authorises an AlterShareGroupOffsets request, which needs Read permission on the group and on
/// each topic.
pub(crate) fn alter_share_group_offsets(
    check: &mut RuleContext<'_, AlterShareGroupOffsetsResponse>,
    asked: &mut AlterShareGroupOffsetsRequest,
) -> PermissionResult {
    check
        .access
        .require(Read, Group(&asked.group_id))
        .map_err(Denied::spoken)?;
    check.filter_authorized(
        &mut asked.topics,
        |response| &mut response.responses,
        |access, topic| {
            access
                .require(Read, Topic(&topic.topic_name))
                .map_err(Denied::spoken)
        },
    );
    Ok(())
}

/// Authorises a DeleteShareGroupOffsets request. It needs Delete permission on the group, and Read
/// on each topic.
pub(crate) fn delete_share_group_offsets(
    check: &mut RuleContext<'_, DeleteShareGroupOffsetsResponse>,
    asked: &mut DeleteShareGroupOffsetsRequest,
) -> PermissionResult {
    check
        .access
        .require(Delete, Group(&asked.group_id))
        .map_err(Denied::spoken)?;
    check.filter_authorized(
        &mut asked.topics,
        |response| &mut response.responses,
        |access, topic| {
            access
                .require(Read, Topic(&topic.topic_name))
                .map_err(Denied::spoken)
        },
    );
    Ok(())
}
