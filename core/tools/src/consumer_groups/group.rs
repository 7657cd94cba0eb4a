//! A group of consumers, of either protocol, as its coordinator describes it.

use ottla_base::ids::TopicPartition;
use ottla_base::time::Instant;
use ottla_client::{Destination, Reply, assigned_partitions};
use ottla_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DescribeGroupsRequest,
    DescribeGroupsResponse, consumer_group_describe_response as consumer,
    describe_groups_response as classic,
};
use ottla_protocol::{ErrorCode, Str};

use crate::admin::Admin;
use crate::failure::{Refusal, refusal};

/// A consumer group's state, assignor and members, as its coordinator describes them. A classic
/// group has no epochs and no target assignments.
#[derive(Clone, Debug, Default)]
pub(crate) struct Group {
    pub state: Str,
    pub assignor: Str,
    pub epoch: Option<i32>,
    pub target_epoch: Option<i32>,
    pub members: Vec<Member>,
}

/// A member of a described consumer group, with its current and target assignment.
#[derive(Clone, Debug, Default)]
pub(crate) struct Member {
    pub id: Str,
    pub instance_id: Option<Str>,
    pub client_id: Str,
    pub host: Str,
    pub partitions: Vec<TopicPartition>,
    pub epoch: Option<i32>,
    pub target: Vec<TopicPartition>,
    /// The member uses the consumer protocol (KIP-848).
    pub is_upgraded: bool,
}

/// The outcome of describing a consumer group: found, missing, or to be retried because the
/// coordinator cannot answer yet.
pub(crate) enum Found {
    Group(Group),
    /// There is no such group, or it is a share or streams group.
    Missing(Refusal),
    /// The coordinator cannot answer yet.
    Later,
}

/// Asks the coordinator to describe `group`. Sends both ConsumerGroupDescribe and DescribeGroups,
/// since the group's protocol is not known.
pub(crate) fn ask(now: Instant, admin: &mut Admin, coordinator: &Destination, group: &Str) {
    let ids = || vec![group.clone()];
    admin.ask(
        now,
        coordinator,
        (0, 1),
        ConsumerGroupDescribeRequest {
            group_ids: ids(),
            ..Default::default()
        },
    );
    admin.ask(
        now,
        coordinator,
        (0, 6),
        DescribeGroupsRequest {
            groups: ids(),
            ..Default::default()
        },
    );
}

/// Extracts the description of group `id` from `replies`, trying the ConsumerGroupDescribe response
/// first and then DescribeGroups. The result may instead say that the group is missing, or to retry
/// later.
pub(crate) fn found(id: &Str, replies: &[Reply]) -> Result<Found, Refusal> {
    let [as_consumer, as_classic] = replies else {
        return Ok(Found::Later);
    };
    let mut why = None;
    // An older broker does not know the first request.
    if let Some(group) = as_consumer
        .decode::<ConsumerGroupDescribeResponse>()
        .unwrap_or_default()
        .groups
        .pop()
    {
        match ErrorCode::of(group.error_code) {
            ErrorCode::None => return Ok(Found::Group(from_consumer_group(group))),
            ErrorCode::GroupIdNotFound
            | ErrorCode::UnsupportedVersion
            | ErrorCode::InvalidGroupId => {
                why = group.error_message;
            }
            error if error.is_retriable() => return Ok(Found::Later),
            error => return Err(refusal(error, group.error_message.as_deref())),
        }
    }

    let Some(group) = as_classic.decode::<DescribeGroupsResponse>()?.groups.pop() else {
        return Ok(Found::Later);
    };
    match ErrorCode::of(group.error_code) {
        ErrorCode::None if group.group_state != "Dead" => {
            Ok(Found::Group(from_classic_group(group)))
        }
        ErrorCode::None | ErrorCode::GroupIdNotFound => {
            let why = why.unwrap_or_else(|| format!("Group {id} not found.").into());
            Ok(Found::Missing(refusal(
                ErrorCode::GroupIdNotFound,
                Some(&why),
            )))
        }
        error if error.is_retriable() => Ok(Found::Later),
        error => Err(refusal(error, group.error_message.as_deref())),
    }
}

/// Converts a group from a `ConsumerGroupDescribe` response.
fn from_consumer_group(group: consumer::DescribedGroup) -> Group {
    let partitions = |assignment: consumer::Assignment| {
        let topics = assignment.topic_partitions.iter();
        topics
            .flat_map(|topic| {
                topic
                    .partitions
                    .iter()
                    .map(|index| TopicPartition::new(topic.topic_name.clone(), *index))
            })
            .collect()
    };
    let members = group.members.into_iter().map(|member| Member {
        id: member.member_id,
        instance_id: member.instance_id,
        client_id: member.client_id,
        host: member.client_host,
        partitions: partitions(member.assignment),
        epoch: Some(member.member_epoch),
        target: partitions(member.target_assignment),
        is_upgraded: member.member_type != 0,
    });

    Group {
        state: group.group_state,
        assignor: group.assignor_name,
        epoch: Some(group.group_epoch),
        target_epoch: Some(group.assignment_epoch),
        members: members.collect(),
    }
}

/// Converts a group from a `DescribeGroups` response.
fn from_classic_group(group: classic::DescribedGroup) -> Group {
    let members = group.members.into_iter().map(|member| Member {
        id: member.member_id,
        instance_id: member.group_instance_id,
        client_id: member.client_id,
        host: member.client_host,
        partitions: assigned_partitions(&member.member_assignment),
        ..Member::default()
    });
    Group {
        state: group.group_state,
        assignor: group.protocol_data,
        members: members.collect(),
        ..Group::default()
    }
}
