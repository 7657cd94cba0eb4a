//! A consumer group as ConsumerGroupDescribe shows it.

use ottla_protocol::messages::consumer_group_describe_response::{
    Assignment, DescribedGroup, Member, TopicPartitions,
};

use crate::config::BrokerConfig;
use crate::coordinator::group::modern::{ModernGroup, Unit, by_topic};
use crate::metadata::MetadataImage;

/// Builds a consumer group's entry in a ConsumerGroupDescribe response.
pub(crate) fn describe(
    group: &ModernGroup,
    image: &MetadataImage,
    config: &BrokerConfig,
) -> DescribedGroup {
    let members = group.members.iter().map(|(member_id, member)| {
        let metadata = (*member.metadata).clone();
        Member {
            member_id: member_id.clone(),
            instance_id: metadata.instance_id,
            rack_id: metadata.rack_id,
            member_epoch: member.current.epoch,
            client_id: metadata.client_id,
            client_host: metadata.client_host,
            subscribed_topic_names: metadata.topics.into_iter().collect(),
            subscribed_topic_regex: Some(metadata.regex),
            assignment: assignment(member.current.held(), image),
            target_assignment: assignment(group.target(member_id), image),
            member_type: i8::from(!member.is_classic()),
        }
    });

    DescribedGroup {
        group_state: group.state().into(),
        group_epoch: group.epoch.number,
        assignment_epoch: group.target_epoch.number,
        assignor_name: group.consumer_assignor(config).into(),
        members: members.collect(),
        ..DescribedGroup::default()
    }
}

/// Groups assigned partitions by topic for the response, leaving out deleted topics.
fn assignment<'a>(units: impl IntoIterator<Item = &'a Unit>, image: &MetadataImage) -> Assignment {
    let topics = by_topic(units, |topic_id, partitions| {
        Some(TopicPartitions {
            topic_id,
            topic_name: image.topic_by_id(topic_id)?.name.clone(),
            partitions,
        })
    });
    Assignment {
        topic_partitions: topics.into_iter().flatten().collect(),
    }
}
