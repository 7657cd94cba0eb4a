//! The rules of requests about groups of every kind, and their offsets.

use ottla_base::tree::{BTreeMap, BTreeSet};
use ottla_protocol::messages::v4_4::{
    DeleteGroupsRequest, DeleteGroupsResponse, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
};
use ottla_protocol::messages::*;
use ottla_protocol::{Str, Uuid};

use super::{Check, Denied, Ruling};
use crate::authorizer::Access;
use crate::authorizer::Operation::{ClusterAction, Delete, Describe, Read};
use crate::authorizer::Resource::{Cluster, Group, Topic, TransactionalId};

const HIDDEN_TOPICS: &str = "The group has described topic(s) that the client is not authorized to describe.";
const HIDDEN_TOPOLOGY: &str =
    "The described group uses topics that the client is not authorized to describe.";

/// Requires Describe permission on each group or transactional id, and ClusterAction for other key
/// types.
pub fn find_coordinator(
    check: &mut Check<'_, FindCoordinatorResponse>,
    asked: &mut FindCoordinatorRequest,
) -> Ruling {
    let key_type = asked.key_type;
    let judge = |access: Access<'_>, key: &Str| match key_type {
        0 => access.need(Describe, Group(key)),
        1 => access.need(Describe, TransactionalId(key)),
        _ => access.need(ClusterAction, Cluster).map_err(Denied::spoken),
    };
    if check.version < 4 {
        return judge(check.access, &asked.key).map_err(Denied::spoken);
    }
    check.part(&mut asked.coordinator_keys, |it| &mut it.coordinators, judge);
    Ok(())
}

/// Requires Read permission on the group.
pub fn join_group(check: &mut Check<'_, JoinGroupResponse>, asked: &mut JoinGroupRequest) -> Ruling {
    let ruling = check.access.need(Read, Group(&asked.group_id));
    if ruling.is_err() && check.version >= 7 {
        check.amend(|_, answer| answer.protocol_name = None);
    }
    ruling
}

/// Requires Read permission on the group.
pub fn sync_group(check: &mut Check<'_, SyncGroupResponse>, asked: &mut SyncGroupRequest) -> Ruling {
    check.access.need(Read, Group(&asked.group_id))
}

/// Requires Read permission on the group.
pub fn heartbeat(check: &mut Check<'_, HeartbeatResponse>, asked: &mut HeartbeatRequest) -> Ruling {
    check.access.need(Read, Group(&asked.group_id))
}

/// Requires Read permission on the group.
pub fn leave_group(check: &mut Check<'_, LeaveGroupResponse>, asked: &mut LeaveGroupRequest) -> Ruling {
    check.access.need(Read, Group(&asked.group_id))
}

/// Requires Read permission on the group and on each topic.
pub fn offset_commit(check: &mut Check<'_, OffsetCommitResponse>, asked: &mut OffsetCommitRequest) -> Ruling {
    check.access.need(Read, Group(&asked.group_id))?;
    check.part(
        &mut asked.topics,
        |it| &mut it.topics,
        |access, it| access.need_topic(Read, &it.name, it.topic_id),
    );
    Ok(())
}

/// Requires Describe permission on each group and topic, and hides other topics from the response.
pub fn offset_fetch(check: &mut Check<'_, OffsetFetchResponse>, asked: &mut OffsetFetchRequest) -> Ruling {
    if check.version < 8 {
        check.access.need(Describe, Group(&asked.group_id))?;
    }
    // A request without topics asks for all of them, so the answer is filtered too.
    check.amend(|access, answer| {
        answer.topics.retain(|topic| access.allows(Describe, Topic(&topic.name)));
        for group in &mut answer.groups {
            group.topics.retain(|topic| access.need_topic(Describe, &topic.name, topic.topic_id).is_ok());
        }
    });
    if let Some(topics) = &mut asked.topics {
        check.part(topics, |it| &mut it.topics, |access, it| access.need(Describe, Topic(&it.name)));
    }
    check.part(
        &mut asked.groups,
        |it| &mut it.groups,
        |access, it| access.need(Describe, Group(&it.group_id)),
    );
    let mut refusals = BTreeMap::new();
    for group in &mut asked.groups {
        let Some(topics) = &mut group.topics else { continue };
        let refused = check.take(topics, |access, it| access.need_topic(Describe, &it.name, it.topic_id));
        refusals.insert(group.group_id.clone(), refused);
    }
    check.amend(move |_, answer| {
        let mut refusals = refusals.clone();
        for group in answer.groups.iter_mut().filter(|group| group.error_code == 0) {
            group.topics.append(&mut refusals.remove(&group.group_id).unwrap_or_default());
        }
    });
    Ok(())
}

/// Requires Delete permission on the group and Read on each topic.
pub fn offset_delete(check: &mut Check<'_, OffsetDeleteResponse>, asked: &mut OffsetDeleteRequest) -> Ruling {
    check.access.need(Delete, Group(&asked.group_id))?;
    check.part(&mut asked.topics, |it| &mut it.topics, |access, it| access.need(Read, Topic(&it.name)));
    Ok(())
}

/// Requires Describe permission on each group, and limits the reported authorised operations to the
/// principal's.
pub fn describe_groups(
    check: &mut Check<'_, DescribeGroupsResponse>,
    asked: &mut DescribeGroupsRequest,
) -> Ruling {
    check.part(&mut asked.groups, |it| &mut it.groups, |access, id| access.need(Describe, Group(id)));
    check.amend(|access, answer| {
        for group in &mut answer.groups {
            access.narrow(&mut group.authorized_operations, Group(&group.group_id));
        }
    });
    Ok(())
}

/// Hides the groups that the principal may not describe, unless it may describe the cluster.
pub fn list_groups(check: &mut Check<'_, ListGroupsResponse>, _: &mut ListGroupsRequest) -> Ruling {
    if !check.access.allows(Describe, Cluster) {
        check.amend(|access, answer| answer.groups.retain(|it| access.allows(Describe, Group(&it.group_id))));
    }
    Ok(())
}

/// Requires Delete permission on each group.
pub fn delete_groups(check: &mut Check<'_, DeleteGroupsResponse>, asked: &mut DeleteGroupsRequest) -> Ruling {
    check.part(&mut asked.groups_names, |it| &mut it.results, |access, id| access.need(Delete, Group(id)));
    Ok(())
}

/// Requires Describe permission on all the topics.
fn describe_all<'a>(access: Access<'_>, mut topics: impl Iterator<Item = &'a Str>) -> Ruling {
    topics.try_for_each(|topic| access.need(Describe, Topic(topic)))
}

/// Tells whether a topic id is known and the client lacks Describe on that topic.
fn is_hidden(access: Access<'_>, id: Uuid) -> bool {
    access.image.topic_by_id(id).is_some_and(|topic| !access.allows(Describe, Topic(&topic.name)))
}

/// Requires Read permission on the group and Describe on the subscribed topics, and hides forbidden
/// topics from the assignment.
pub fn consumer_group_heartbeat(
    check: &mut Check<'_, ConsumerGroupHeartbeatResponse>,
    asked: &mut ConsumerGroupHeartbeatRequest,
) -> Ruling {
    check.access.need(Read, Group(&asked.group_id))?;
    // A regular expression may match topics that the member may not learn of.
    check.amend(|access, answer| {
        if let Some(assignment) = &mut answer.assignment {
            assignment.topic_partitions.retain(|topic| !is_hidden(access, topic.topic_id));
        }
    });
    describe_all(check.access, asked.subscribed_topic_names.iter().flatten())
}

/// Requires Describe permission on each group and on all topics assigned in it.
pub fn consumer_group_describe(
    check: &mut Check<'_, ConsumerGroupDescribeResponse>,
    asked: &mut ConsumerGroupDescribeRequest,
) -> Ruling {
    check.part(&mut asked.group_ids, |it| &mut it.groups, |access, id| access.need(Describe, Group(id)));
    let version = check.version;
    check.amend(move |access, answer| {
        for group in &mut answer.groups {
            access.narrow(&mut group.authorized_operations, Group(&group.group_id));
            let assignments = group.members.iter().flat_map(|it| [&it.assignment, &it.target_assignment]);
            let topics = assignments.flat_map(|it| &it.topic_partitions).map(|it| &it.topic_name);
            if let Err(denied) = describe_all(access, topics) {
                *group = denied.saying(HIDDEN_TOPICS).part(&group.group_id, version);
            }
        }
    });
    Ok(())
}

/// Requires Read permission on the group and Describe on all topics of the topology.
pub fn streams_group_heartbeat(
    check: &mut Check<'_, StreamsGroupHeartbeatResponse>,
    asked: &mut StreamsGroupHeartbeatRequest,
) -> Ruling {
    let access = check.access;
    access.need(Read, Group(&asked.group_id))?;
    for part in asked.topology.iter().flat_map(|topology| &topology.subtopologies) {
        let internal = part.state_changelog_topics.iter().chain(&part.repartition_source_topics);
        let internal = internal.map(|topic| &topic.name);
        describe_all(access, part.source_topics.iter().chain(&part.repartition_sink_topics).chain(internal))?;
    }
    // A member with an older topology has not named the topics of the group's current one.
    check.amend(|access, answer| {
        for endpoint in answer.partitions_by_user_endpoint.iter_mut().flatten() {
            for topics in [&mut endpoint.active_partitions, &mut endpoint.standby_partitions] {
                topics.retain(|partitions| access.allows(Describe, Topic(&partitions.topic)));
            }
        }
    });
    // Create is checked where the topics are created: any later heartbeat may find one missing.
    Ok(())
}

/// Requires Read permission on the group whose topology description is updated.
pub(super) fn describe_topology(
    check: &mut Check<'_, StreamsGroupTopologyDescriptionUpdateResponse>,
    asked: &mut StreamsGroupTopologyDescriptionUpdateRequest,
) -> Ruling {
    check.access.need(Read, Group(&asked.group_id))
}

/// Requires Describe permission on each group and on all topics of its topology.
pub fn streams_group_describe(
    check: &mut Check<'_, StreamsGroupDescribeResponse>,
    asked: &mut StreamsGroupDescribeRequest,
) -> Ruling {
    check.part(&mut asked.group_ids, |it| &mut it.groups, |access, id| access.need(Describe, Group(id)));
    let version = check.version;
    check.amend(move |access, answer| {
        for group in &mut answer.groups {
            access.narrow(&mut group.authorized_operations, Group(&group.group_id));
            let parts = group.topology.iter().flat_map(|topology| topology.subtopologies.iter().flatten());
            let topics = parts.flat_map(|part| {
                let internal = part.state_changelog_topics.iter().chain(&part.repartition_source_topics);
                internal
                    .map(|topic| &topic.name)
                    .chain(&part.source_topics)
                    .chain(&part.repartition_sink_topics)
            });
            if let Err(denied) = describe_all(access, topics) {
                *group = denied.saying(HIDDEN_TOPOLOGY).part(&group.group_id, version);
            }
        }
    });
    Ok(())
}

/// Requires Read permission on the group and Describe on the subscribed topics.
pub fn share_group_heartbeat(
    check: &mut Check<'_, ShareGroupHeartbeatResponse>,
    asked: &mut ShareGroupHeartbeatRequest,
) -> Ruling {
    check.access.need(Read, Group(&asked.group_id))?;
    describe_all(check.access, asked.subscribed_topic_names.iter().flatten())
}

/// Requires Describe permission on each group and on all topics assigned in it.
pub fn share_group_describe(
    check: &mut Check<'_, ShareGroupDescribeResponse>,
    asked: &mut ShareGroupDescribeRequest,
) -> Ruling {
    check.part(&mut asked.group_ids, |it| &mut it.groups, |access, id| access.need(Describe, Group(id)));
    let version = check.version;
    check.amend(move |access, answer| {
        for group in &mut answer.groups {
            access.narrow(&mut group.authorized_operations, Group(&group.group_id));
            let topics =
                group.members.iter().flat_map(|it| &it.assignment.topic_partitions).map(|it| &it.topic_name);
            if let Err(denied) = describe_all(access, topics) {
                *group = denied.saying(HIDDEN_TOPICS).part(&group.group_id, version);
            }
        }
    });
    Ok(())
}

/// Requires Read permission on the group and on each topic, including those already in the share
/// session.
pub fn share_fetch(check: &mut Check<'_, ShareFetchResponse>, asked: &mut ShareFetchRequest) -> Ruling {
    check.access.need(Read, Group(asked.group_id.as_deref().unwrap_or_default()))?;
    // A share session may hold a topic whose permission has been taken away since.
    check.insist(|access, answer| {
        answer.responses.iter().all(|topic| {
            topic.partitions.iter().all(|partition| partition.records.is_empty())
                || access.need_topic(Read, "", topic.topic_id).is_ok()
        })
    });
    let mut refusals: Vec<share_fetch_response::ShareFetchableTopicResponse> = check
        .take(&mut asked.topics, |access, it| {
            access.need_topic(Read, "", it.topic_id).map_err(Denied::spoken)
        });
    for partition in refusals.iter_mut().flat_map(|topic| &mut topic.partitions) {
        partition.acknowledge_error_code = partition.error_code;
        partition.records = bytes::Bytes::new().into();
    }
    // Denied partitions stay in the session in case they are allowed later, because a client names
    // a partition only once.
    asked.topics.extend(refusals.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|it| share_fetch_request::FetchPartition {
            partition_index: it.partition_index,
            ..Default::default()
        });
        share_fetch_request::FetchTopic { topic_id: topic.topic_id, partitions: partitions.collect() }
    }));
    // The handler refuses the session's partitions too, but has not seen their acknowledgements.
    let refused: BTreeSet<(Uuid, i32)> = refusals
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|it| (topic.topic_id, it.partition_index)))
        .collect();
    check.amend(move |_, answer| {
        answer.responses.retain_mut(|topic| {
            let id = topic.topic_id;
            topic.partitions.retain(|it| !refused.contains(&(id, it.partition_index)));
            !topic.partitions.is_empty()
        });
    });
    check.add(|it| &mut it.responses, refusals);
    Ok(())
}

/// Requires Read permission on the group and on each topic.
pub fn share_acknowledge(
    check: &mut Check<'_, ShareAcknowledgeResponse>,
    asked: &mut ShareAcknowledgeRequest,
) -> Ruling {
    check.access.need(Read, Group(asked.group_id.as_deref().unwrap_or_default()))?;
    check.part(
        &mut asked.topics,
        |it| &mut it.responses,
        |access, it| access.need_topic(Read, "", it.topic_id),
    );
    Ok(())
}

/// Requires Describe permission on each group and topic, and hides other topics from the response.
pub fn describe_share_group_offsets(
    check: &mut Check<'_, DescribeShareGroupOffsetsResponse>,
    asked: &mut DescribeShareGroupOffsetsRequest,
) -> Ruling {
    check.part(
        &mut asked.groups,
        |it| &mut it.groups,
        |access, it| access.need(Describe, Group(&it.group_id)),
    );
    let mut refusals = BTreeMap::new();
    for group in &mut asked.groups {
        let Some(topics) = &mut group.topics else { continue };
        let mut refused: Vec<describe_share_group_offsets_response::DescribeShareGroupOffsetsResponseTopic> =
            check.take(topics, |access, it| {
                access.need(Describe, Topic(&it.topic_name)).map_err(Denied::spoken)
            });
        refused.iter_mut().flat_map(|topic| &mut topic.partitions).for_each(|it| it.start_offset = -1);
        refusals.insert(group.group_id.clone(), refused);
    }
    check.amend(move |access, answer| {
        let mut refusals = refusals.clone();
        for group in &mut answer.groups {
            group.topics.retain(|topic| access.allows(Describe, Topic(&topic.topic_name)));
            group.topics.append(&mut refusals.remove(&group.group_id).unwrap_or_default());
        }
    });
    Ok(())
}

/// Requires Read permission on the group and on each topic.
pub fn alter_share_group_offsets(
    check: &mut Check<'_, AlterShareGroupOffsetsResponse>,
    asked: &mut AlterShareGroupOffsetsRequest,
) -> Ruling {
    check.access.need(Read, Group(&asked.group_id)).map_err(Denied::spoken)?;
    check.part(
        &mut asked.topics,
        |it| &mut it.responses,
        |access, it| access.need(Read, Topic(&it.topic_name)).map_err(Denied::spoken),
    );
    Ok(())
}

/// Requires Delete permission on the group and Read on each topic.
pub fn delete_share_group_offsets(
    check: &mut Check<'_, DeleteShareGroupOffsetsResponse>,
    asked: &mut DeleteShareGroupOffsetsRequest,
) -> Ruling {
    check.access.need(Delete, Group(&asked.group_id)).map_err(Denied::spoken)?;
    check.part(
        &mut asked.topics,
        |it| &mut it.responses,
        |access, it| access.need(Read, Topic(&it.topic_name)).map_err(Denied::spoken),
    );
    Ok(())
}
