//! A streams group as StreamsGroupDescribe shows it.

use ottla_base::tree::IntoTree as _;
use ottla_protocol::Str;
use ottla_protocol::messages::streams_group_describe_response::{
    Assignment, DescribedGroup, Endpoint, KeyValue, Member, Subtopology, TaskIds, TaskOffset,
    TopicInfo, Topology,
};
use ottla_protocol::records::group::streams_group_topology_value as stored;

use crate::coordinator::group::Layout;
use crate::coordinator::group::modern::{ModernGroup, Role, Unit, by_subtopology};
use crate::metadata::MetadataImage;

/// The status of a topology's description where no plugin keeps one (KIP-1331).
const NOT_STORED: i8 = 1;

/// Builds a streams group's entry in a StreamsGroupDescribe response, with its members and
/// topology.
pub(crate) fn describe(
    group: &ModernGroup,
    image: &MetadataImage,
    with_description: bool,
) -> DescribedGroup {
    let members = group.members.iter().map(|(member_id, member)| {
        let metadata = (*member.metadata).clone();
        let entry = |((id, partition), offset): (&(Str, i32), &i64)| TaskOffset {
            subtopology_id: id.clone(),
            partition: *partition,
            offset: *offset,
        };
        let reported = group
            .reports
            .of(member_id)
            .map(|both| both.map(|offsets| offsets.iter().map(entry).collect()));
        let [task_offsets, task_end_offsets] = reported.unwrap_or_default();
        Member {
            member_id: member_id.clone(),
            member_epoch: member.current.epoch,
            instance_id: metadata.instance_id,
            rack_id: metadata.rack_id,
            client_id: metadata.client_id,
            client_host: metadata.client_host,
            topology_epoch: metadata.topology_epoch,
            process_id: metadata.process_id,
            user_endpoint: metadata
                .endpoint
                .map(|(host, port)| Endpoint { host, port }),
            client_tags: metadata
                .client_tags
                .into_iter()
                .map(|(key, value)| KeyValue { key, value })
                .collect(),
            assignment: assignment(member.current.assigned.keys()),
            target_assignment: assignment(group.target(member_id).iter()),
            task_offsets,
            task_end_offsets,
            is_classic: false,
        }
    });

    let layout = Layout::of(&group.topology, image).unwrap_or_default();
    let subtopologies = group
        .topology
        .subtopologies
        .iter()
        .map(|subtopology| (&subtopology.subtopology_id, subtopology))
        .into_map();
    let subtopologies = Some(
        subtopologies
            .into_values()
            .map(|definition| subtopology(definition, &layout))
            .collect(),
    );
    DescribedGroup {
        group_state: group.state().into(),
        group_epoch: group.epoch.number,
        assignment_epoch: group.target_epoch.number,
        topology: Some(Topology {
            epoch: group.topology.epoch,
            subtopologies,
        }),
        members: members.collect(),
        topology_description_status: if with_description { NOT_STORED } else { 0 },
        assignor_name: Some("sticky".into()),
        ..DescribedGroup::default()
    }
}

/// Groups assigned tasks by role and subtopology for the response.
fn assignment<'a>(units: impl Iterator<Item = &'a Unit> + Clone) -> Assignment {
    let entry = |subtopology_id, partitions| TaskIds {
        subtopology_id,
        partitions,
    };
    let [active_tasks, standby_tasks, warmup_tasks] =
        Role::ALL.map(|role| by_subtopology(units.clone(), role, entry));
    Assignment {
        active_tasks,
        standby_tasks,
        warmup_tasks,
    }
}

/// Converts a stored subtopology into its StreamsGroupDescribe entry, with topics in name order and
/// the internal ones' partition counts from `layout`.
fn subtopology(stored: &stored::Subtopology, layout: &Layout) -> Subtopology {
    let sorted = |names: &[Str]| names.iter().cloned().into_set().into_iter().collect();
    Subtopology {
        subtopology_id: stored.subtopology_id.clone(),
        source_topics: sorted(&stored.source_topics),
        repartition_sink_topics: sorted(&stored.repartition_sink_topics),
        state_changelog_topics: internal_topics(&stored.state_changelog_topics, layout),
        repartition_source_topics: internal_topics(&stored.repartition_source_topics, layout),
    }
}

/// Describes a streams group's internal topics in name order. A partition count computed in
/// `layout` overrides the stored one.
fn internal_topics(stored: &[stored::TopicInfo], layout: &Layout) -> Vec<TopicInfo> {
    let by_name = stored.iter().map(|topic| (&topic.name, topic)).into_map();
    let topics = by_name.into_values().cloned().map(|topic| TopicInfo {
        partitions: layout
            .partitions
            .get(&topic.name)
            .copied()
            .unwrap_or(topic.partitions),
        name: topic.name,
        replication_factor: topic.replication_factor,
        topic_configs: topic
            .topic_configs
            .into_iter()
            .map(|config| KeyValue {
                key: config.key,
                value: config.value,
            })
            .collect(),
    });
    topics.collect()
}
