//! OffsetFetch: reads a group's committed offsets.

use ottla_base::tree::BTreeSet;
use ottla_protocol::messages::offset_fetch_request::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use ottla_protocol::messages::offset_fetch_response::{
    OffsetFetchResponse, OffsetFetchResponseGroup, OffsetFetchResponsePartition,
    OffsetFetchResponsePartitions, OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use ottla_protocol::{ErrorCode, Str};

use super::offsets::OffsetAndMetadata;
use super::request::GroupResponse;
use super::state::GroupState;
use super::{Cx, GroupDecision};
use crate::coordinator::Token;
use crate::metadata::Published;

/// The first version that fetches several groups at once (KIP-709).
const GROUPS_VERSION: i16 = 8;
/// The first version whose response has a top-level error code.
const TOP_LEVEL_ERROR_VERSION: i16 = 2;

/// Returns the groups that a request of any version asks for.
pub(crate) fn groups_of(request: OffsetFetchRequest, version: i16) -> Vec<OffsetFetchRequestGroup> {
    if version >= GROUPS_VERSION {
        return request.groups;
    }

    let topics = request.topics.map(|topics| {
        topics
            .into_iter()
            .map(|topic| OffsetFetchRequestTopics {
                name: topic.name,
                partition_indexes: topic.partition_indexes,
                ..OffsetFetchRequestTopics::default()
            })
            .collect()
    });
    vec![OffsetFetchRequestGroup {
        group_id: request.group_id,
        topics,
        ..OffsetFetchRequestGroup::default()
    }]
}

/// Builds the OffsetFetch response for `version` from the groups' results, in their order. `asked`
/// is the result of [`groups_of`]. It is needed before version 2, where a group's error is repeated
/// for each requested partition.
pub(crate) fn response_of(
    groups: Vec<OffsetFetchResponseGroup>,
    asked: &[OffsetFetchRequestGroup],
    version: i16,
) -> OffsetFetchResponse {
    if version >= GROUPS_VERSION {
        return OffsetFetchResponse {
            groups,
            ..OffsetFetchResponse::default()
        };
    }

    let Some(mut group) = groups.into_iter().next() else {
        return OffsetFetchResponse::default();
    };
    if version < TOP_LEVEL_ERROR_VERSION && group.error_code != ErrorCode::None.code() {
        let asked = asked
            .first()
            .and_then(|group| group.topics.as_deref())
            .unwrap_or_default();
        group.topics = asked
            .iter()
            .map(|topic| topic_error_response(topic, group.error_code))
            .collect();
    }

    // Version 0 read offsets from ZooKeeper, where none meant no such znode.
    if version == 0 {
        let topics = group.topics.iter_mut();
        for partition in topics.flat_map(|topic| &mut topic.partitions) {
            if partition.committed_offset < 0 && partition.error_code == ErrorCode::None.code() {
                partition.error_code = ErrorCode::UnknownTopicOrPartition.code();
            }
        }
    }

    let topics = group
        .topics
        .into_iter()
        .map(|topic| OffsetFetchResponseTopic {
            name: topic.name,
            partitions: topic
                .partitions
                .into_iter()
                .map(|partition| OffsetFetchResponsePartition {
                    partition_index: partition.partition_index,
                    committed_offset: partition.committed_offset,
                    committed_leader_epoch: partition.committed_leader_epoch,
                    metadata: partition.metadata,
                    error_code: partition.error_code,
                })
                .collect(),
        });

    OffsetFetchResponse {
        topics: topics.collect(),
        error_code: group.error_code,
        ..OffsetFetchResponse::default()
    }
}

/// Looks the offsets up in the committed state. With `require_stable` (KIP-447) it reads all
/// appended records, and the answer waits for their commit.
///
/// Offsets of deleted topics are left out even before their tombstones are written: a consumer
/// would skip the first records of a new topic with the same name.
pub(super) fn offset_fetch(
    cx: &Cx<'_>,
    published: &Published,
    token: Token,
    group: &OffsetFetchRequestGroup,
    require_stable: bool,
) -> GroupDecision {
    let state = if require_stable { cx.tip } else { cx.committed };
    let reply = |topics, error: ErrorCode| {
        let response = OffsetFetchResponseGroup {
            group_id: group.group_id.clone(),
            topics,
            error_code: error.code(),
        };
        GroupDecision {
            is_read: !require_stable,
            ..GroupDecision::reply(token, GroupResponse::OffsetFetch(response))
        }
    };
    if let Some(modern) = state.modern_group(&group.group_id)
        && let Err(error) = modern.validate_fetch(group.member_id.as_ref(), group.member_epoch)
    {
        return reply(Vec::new(), error);
    }

    let unstable = if require_stable {
        state.pending_partitions(&group.group_id)
    } else {
        BTreeSet::new()
    };
    let topics = match &group.topics {
        Some(topics) => topics
            .iter()
            .map(|topic| fetch_topic(state, published, &group.group_id, topic, &unstable))
            .collect(),
        None => fetch_all(state, published, &group.group_id, &unstable),
    };
    reply(topics, ErrorCode::None)
}

/// Builds the OffsetFetch response entry with a group's committed offsets in the requested
/// partitions of one topic. Partitions in `unstable` get UNSTABLE_OFFSET_COMMIT.
fn fetch_topic(
    state: &GroupState,
    published: &Published,
    group: &Str,
    topic: &OffsetFetchRequestTopics,
    unstable: &BTreeSet<(&Str, i32)>,
) -> OffsetFetchResponseTopics {
    let exists = state.has_group(group) || state.is_other_group(group);
    let is_current = |offset: &&OffsetAndMetadata| {
        exists
            && !offset.is_of_other_topic(&topic.topic_id)
            && !offset.is_of_deleted_topic(published)
    };
    let partitions = topic.partition_indexes.iter().map(|partition| {
        let offset = state.offsets().get(group, &topic.name, *partition);
        let is_unstable = unstable.contains(&(&topic.name, *partition));
        partition_response(*partition, offset.filter(is_current), is_unstable)
    });
    OffsetFetchResponseTopics {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions: partitions.collect(),
    }
}

/// Builds the OffsetFetch response entries for all of a group's committed offsets, except those of
/// deleted topics. Partitions in `unstable` get UNSTABLE_OFFSET_COMMIT.
fn fetch_all(
    state: &GroupState,
    published: &Published,
    group: &Str,
    unstable: &BTreeSet<(&Str, i32)>,
) -> Vec<OffsetFetchResponseTopics> {
    if !state.has_group(group) && !state.is_other_group(group) {
        return Vec::new();
    }
    let Some(topics) = state.offsets().of_group(group) else {
        return Vec::new();
    };

    let mut responses = Vec::new();
    for (topic, offsets) in topics {
        let mut partitions = Vec::new();
        for (partition, offset) in offsets {
            if !offset.is_of_deleted_topic(published) {
                let is_unstable = unstable.contains(&(topic, *partition));
                partitions.push(partition_response(*partition, Some(offset), is_unstable));
            }
        }

        if !partitions.is_empty() {
            responses.push(OffsetFetchResponseTopics {
                name: topic.clone(),
                partitions,
                ..OffsetFetchResponseTopics::default()
            });
        }
    }
    responses
}

/// Builds a partition's response entry: its committed offset, -1 if it has none, or
/// `UNSTABLE_OFFSET_COMMIT`.
fn partition_response(
    partition: i32,
    offset: Option<&OffsetAndMetadata>,
    unstable: bool,
) -> OffsetFetchResponsePartitions {
    let nothing = OffsetFetchResponsePartitions {
        partition_index: partition,
        committed_offset: -1,
        committed_leader_epoch: -1,
        metadata: Some(Str::default()),
        ..OffsetFetchResponsePartitions::default()
    };
    if unstable {
        return OffsetFetchResponsePartitions {
            error_code: ErrorCode::UnstableOffsetCommit.code(),
            ..nothing
        };
    }

    match offset {
        None => nothing,
        Some(offset) => OffsetFetchResponsePartitions {
            committed_offset: offset.committed_offset,
            committed_leader_epoch: offset.leader_epoch,
            metadata: Some(offset.metadata.clone()),
            ..nothing
        },
    }
}

/// Builds a topic's response entry, with the same error code for every partition.
fn topic_error_response(
    topic: &OffsetFetchRequestTopics,
    error_code: i16,
) -> OffsetFetchResponseTopics {
    let partitions = topic.partition_indexes.iter();
    OffsetFetchResponseTopics {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions: partitions
            .map(|partition| OffsetFetchResponsePartitions {
                error_code,
                ..partition_response(*partition, None, false)
            })
            .collect(),
    }
}
