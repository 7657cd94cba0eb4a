//! Interactive queries: every member learns at which endpoint the state of each partition is.

use ottla_base::tree::IntoTree as _;
use ottla_protocol::Str;
use ottla_protocol::messages::streams_group_heartbeat_response::{
    Endpoint, EndpointToPartitions, TopicPartition,
};

use super::topology::{by_id, inputs};
use crate::coordinator::group::modern::{
    Member, ModernGroup, Role, Source, by_subtopology, digest,
};
use crate::metadata::MetadataImage;
use crate::request::repeats::drop_repeats;

/// Lists each streams group member's interactive query endpoint, with the input partitions of its
/// active and standby tasks. Members without an endpoint are left out.
pub(super) fn partitions_by_endpoint(
    group: &ModernGroup,
    image: &MetadataImage,
) -> Vec<EndpointToPartitions> {
    let read = by_id(&group.topology).into_iter().map(|(id, subtopology)| {
        let mut names: Vec<&Str> = inputs(subtopology).collect();
        drop_repeats(&mut names, |name| *name);
        (id, names)
    });
    let read = read.into_map();
    let read_by = |id: Str, tasks: Vec<i32>| -> Vec<TopicPartition> {
        let names = read.get(&id).into_iter().flatten();
        let topics = names
            .filter_map(|name| image.topic(name))
            .map(|topic| TopicPartition {
                topic: topic.name.clone(),
                partitions: tasks
                    .iter()
                    .copied()
                    .filter(|task| topic.partitions.contains_key(task))
                    .collect(),
            });
        topics.collect()
    };

    let entries = group.members.values().filter_map(|member| {
        let (host, port) = member.metadata.endpoint.clone()?;
        let of = |role| by_subtopology(member.current.assigned.keys(), role, read_by).concat();
        Some(EndpointToPartitions {
            user_endpoint: Endpoint { host, port },
            active_partitions: of(Role::Active),
            standby_partitions: of(Role::Standby),
        })
    });
    entries.collect()
}

/// Hashes a streams member's interactive query endpoint and assigned tasks, so that a change to
/// either can be detected. The members' hashes combine into [`ModernGroup::endpoints_digest`]. The
/// result is never negative, and is 0 without an endpoint.
pub(crate) fn endpoint_digest(member_id: &Str, member: &Member) -> i32 {
    let Some((host, port)) = &member.metadata.endpoint else {
        return 0;
    };
    let tasks = member
        .current
        .assigned
        .keys()
        .filter_map(|unit| match &unit.source {
            Source::Subtopology(role, id) => {
                Some(format!("{} {id} {};", *role as u8, unit.partition))
            }
            Source::Topic(_) => None,
        });
    digest(tasks.chain([format!("{member_id} {host} {port}")])) as i32 & i32::MAX
}
