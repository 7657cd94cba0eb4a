//! A share group as ShareGroupDescribe shows it.

use ottla_protocol::messages::share_group_describe_response::{
    Assignment, DescribedGroup, Member, TopicPartitions,
};

use crate::coordinator::group::modern::{ModernGroup, by_topic};
use crate::metadata::MetadataImage;

/// Builds a share group's entry in a ShareGroupDescribe response, with its state, members and their
/// assignments.
pub(crate) fn describe(group: &ModernGroup, image: &MetadataImage) -> DescribedGroup {
    let members = group.members.iter().map(|(member_id, member)| {
        let metadata = (*member.metadata).clone();
        let topics = by_topic(member.current.held(), |topic_id, partitions| {
            Some(TopicPartitions {
                topic_id,
                topic_name: image.topic_by_id(topic_id)?.name.clone(),
                partitions,
            })
        });
        Member {
            member_id: member_id.clone(),
            rack_id: metadata.rack_id,
            member_epoch: member.current.epoch,
            client_id: metadata.client_id,
            client_host: metadata.client_host,
            subscribed_topic_names: metadata.topics.into_iter().collect(),
            assignment: Assignment {
                topic_partitions: topics.into_iter().flatten().collect(),
            },
        }
    });

    DescribedGroup {
        group_state: group.state().into(),
        group_epoch: group.epoch.number,
        assignment_epoch: group.target_epoch.number,
        assignor_name: "simple".into(),
        members: members.collect(),
        ..DescribedGroup::default()
    }
}
