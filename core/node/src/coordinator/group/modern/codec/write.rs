//! From changes to Kafka's records.

use ottla_base::tree::BTreeMap;
use ottla_protocol::Str;
use ottla_protocol::records::group::consumer_group_current_member_assignment_value::TopicPartitions as HeldPartitions;
use ottla_protocol::records::group::streams_group_current_member_assignment_value::TaskIds as HeldTasks;
use ottla_protocol::records::group::*;

use super::{STANDBY_REPLICAS, state_code};
use crate::coordinator::group::modern::GroupKind::{self, Consumer, Share, Streams};
use crate::coordinator::group::modern::{
    Change, CurrentAssignment, GroupEpoch, MemberMetadata, Role, Source, TargetEpoch, Unit, Units,
    by_subtopology, by_topic,
};

/// Encodes a change to a consumer, share or streams group as the key and value of a
/// `__consumer_offsets` record. The value is `None` for a tombstone. Values are to be written in
/// schema version 0.
pub(crate) fn encode(
    group: &Str,
    kind: GroupKind,
    change: &Change,
) -> (GroupKey, Option<GroupValue>) {
    let value = match change {
        Change::Epoch(value) => value.map(|value| epoch(kind, value)),
        Change::Member(_, value) => value.as_deref().map(|value| member(kind, value.clone())),
        Change::TargetEpoch(value) => value.map(|value| target_epoch_value(kind, value)),
        Change::Target(_, value) => value.as_deref().map(|value| target_assignment(kind, value)),
        Change::Current(_, value) => value
            .as_deref()
            .map(|value| current_assignment(kind, value)),
        Change::Regex(_, value) => value.as_deref().map(|value| value.clone().into()),
        Change::SharePartitions(value) => value.as_deref().map(|value| value.to_record().into()),
        Change::Topology(value) => value.as_deref().map(|value| value.clone().into()),
    };
    (key(group.clone(), kind, change.clone()), value)
}

/// Builds the key of the `__consumer_offsets` record that stores `change` for a group of this kind.
fn key(group_id: Str, kind: GroupKind, change: Change) -> GroupKey {
    match change {
        Change::Epoch(_) => match kind {
            Consumer => ConsumerGroupMetadataKey { group_id }.into(),
            Share => ShareGroupMetadataKey { group_id }.into(),
            Streams => StreamsGroupMetadataKey { group_id }.into(),
        },
        Change::Member(member_id, _) => match kind {
            Consumer => ConsumerGroupMemberMetadataKey {
                group_id,
                member_id,
            }
            .into(),
            Share => ShareGroupMemberMetadataKey {
                group_id,
                member_id,
            }
            .into(),
            Streams => StreamsGroupMemberMetadataKey {
                group_id,
                member_id,
            }
            .into(),
        },
        Change::TargetEpoch(_) => match kind {
            Consumer => ConsumerGroupTargetAssignmentMetadataKey { group_id }.into(),
            Share => ShareGroupTargetAssignmentMetadataKey { group_id }.into(),
            Streams => StreamsGroupTargetAssignmentMetadataKey { group_id }.into(),
        },
        Change::Target(member_id, _) => match kind {
            Consumer => ConsumerGroupTargetAssignmentMemberKey {
                group_id,
                member_id,
            }
            .into(),
            Share => ShareGroupTargetAssignmentMemberKey {
                group_id,
                member_id,
            }
            .into(),
            Streams => StreamsGroupTargetAssignmentMemberKey {
                group_id,
                member_id,
            }
            .into(),
        },
        Change::Current(member_id, _) => match kind {
            Consumer => ConsumerGroupCurrentMemberAssignmentKey {
                group_id,
                member_id,
            }
            .into(),
            Share => ShareGroupCurrentMemberAssignmentKey {
                group_id,
                member_id,
            }
            .into(),
            Streams => StreamsGroupCurrentMemberAssignmentKey {
                group_id,
                member_id,
            }
            .into(),
        },
        Change::Regex(regular_expression, _) => ConsumerGroupRegularExpressionKey {
            group_id,
            regular_expression,
        }
        .into(),
        Change::SharePartitions(_) => ShareGroupStatePartitionMetadataKey { group_id }.into(),
        Change::Topology(_) => StreamsGroupTopologyKey { group_id }.into(),
    }
}

/// Builds the value of the metadata record that stores a consumer, share or streams group's epoch.
fn epoch(kind: GroupKind, value: GroupEpoch) -> GroupValue {
    use streams_group_metadata_value::LastAssignmentConfig;
    let GroupEpoch {
        number: epoch,
        metadata_hash,
        validated_topology_epoch,
        standby_replicas,
    } = value;

    match kind {
        Consumer => ConsumerGroupMetadataValue {
            epoch,
            metadata_hash,
        }
        .into(),
        Share => ShareGroupMetadataValue {
            epoch,
            metadata_hash,
        }
        .into(),
        Streams => {
            let standby = standby_replicas.map(|count| LastAssignmentConfig {
                key: STANDBY_REPLICAS.into(),
                value: count.to_string().into(),
            });
            let last_assignment_configs = Some(standby.into_iter().collect());
            StreamsGroupMetadataValue {
                epoch,
                metadata_hash,
                validated_topology_epoch,
                last_assignment_configs,
                ..Default::default()
            }
            .into()
        }
    }
}

/// Builds the value of a member metadata record.
fn member(kind: GroupKind, member: MemberMetadata) -> GroupValue {
    use streams_group_member_metadata_value::{Endpoint, KeyValue};
    let MemberMetadata {
        instance_id,
        rack_id,
        client_id,
        client_host,
        rebalance_timeout_ms,
        ..
    } = member;
    let subscribed_topic_names = member.topics.into_iter().collect();

    match kind {
        Consumer => GroupValue::from(ConsumerGroupMemberMetadataValue {
            instance_id,
            rack_id,
            client_id,
            client_host,
            subscribed_topic_names,
            subscribed_topic_regex: Some(member.regex),
            rebalance_timeout_ms,
            server_assignor: member.server_assignor,
            classic_member_metadata: member.classic,
        }),
        Share => ShareGroupMemberMetadataValue {
            rack_id,
            client_id,
            client_host,
            subscribed_topic_names,
        }
        .into(),
        Streams => GroupValue::from(StreamsGroupMemberMetadataValue {
            instance_id,
            rack_id,
            client_id,
            client_host,
            rebalance_timeout_ms,
            topology_epoch: member.topology_epoch,
            process_id: member.process_id,
            user_endpoint: member.endpoint.map(|(host, port)| Endpoint { host, port }),
            client_tags: member
                .client_tags
                .into_iter()
                .map(|(key, value)| KeyValue { key, value })
                .collect(),
        }),
    }
}

/// Builds the value of the `__consumer_offsets` record that stores the epoch and timestamp of a
/// group's target assignment.
fn target_epoch_value(kind: GroupKind, value: TargetEpoch) -> GroupValue {
    let TargetEpoch {
        number: assignment_epoch,
        timestamp: assignment_timestamp,
    } = value;
    match kind {
        Consumer => ConsumerGroupTargetAssignmentMetadataValue {
            assignment_epoch,
            assignment_timestamp,
        }
        .into(),
        Share => ShareGroupTargetAssignmentMetadataValue {
            assignment_epoch,
            assignment_timestamp,
        }
        .into(),
        Streams => StreamsGroupTargetAssignmentMetadataValue {
            assignment_epoch,
            assignment_timestamp,
        }
        .into(),
    }
}

/// Builds the value of the `__consumer_offsets` record that stores a member's target assignment.
/// `units` are the assigned partitions, or tasks in a streams group.
fn target_assignment(kind: GroupKind, units: &Units) -> GroupValue {
    match kind {
        Consumer => {
            use consumer_group_target_assignment_member_value::TopicPartition;
            let entry = |topic_id, partitions| TopicPartition {
                topic_id,
                partitions,
            };
            ConsumerGroupTargetAssignmentMemberValue {
                topic_partitions: by_topic(units, entry),
            }
            .into()
        }
        Share => {
            use share_group_target_assignment_member_value::TopicPartition;
            let entry = |topic_id, partitions| TopicPartition {
                topic_id,
                partitions,
            };
            ShareGroupTargetAssignmentMemberValue {
                topic_partitions: by_topic(units, entry),
            }
            .into()
        }
        Streams => {
            use streams_group_target_assignment_member_value::TaskIds;
            let entry = |subtopology_id, partitions| TaskIds {
                subtopology_id,
                partitions,
            };
            let [active_tasks, standby_tasks, warmup_tasks] =
                Role::ALL.map(|role| by_subtopology(units, role, entry));
            StreamsGroupTargetAssignmentMemberValue {
                active_tasks,
                standby_tasks,
                warmup_tasks,
            }
            .into()
        }
    }
}

/// Builds the value of a member's current assignment record.
fn current_assignment(kind: GroupKind, current: &CurrentAssignment) -> GroupValue {
    let CurrentAssignment {
        assigned, revoking, ..
    } = current;
    let member_epoch = current.epoch;
    let previous_member_epoch = current.previous_epoch;
    let state = state_code(kind, current.state);

    match kind {
        Consumer => GroupValue::from(ConsumerGroupCurrentMemberAssignmentValue {
            member_epoch,
            previous_member_epoch,
            state,
            assigned_partitions: held_partitions(assigned),
            partitions_pending_revocation: held_partitions(revoking),
        }),
        Share => {
            use share_group_current_member_assignment_value::TopicPartitions;
            let assigned_partitions =
                by_topic(assigned.keys(), |topic_id, partitions| TopicPartitions {
                    topic_id,
                    partitions,
                });
            ShareGroupCurrentMemberAssignmentValue {
                member_epoch,
                previous_member_epoch,
                state,
                assigned_partitions,
            }
            .into()
        }
        Streams => GroupValue::from(StreamsGroupCurrentMemberAssignmentValue {
            member_epoch,
            previous_member_epoch,
            state,
            active_tasks: held_tasks(assigned, Role::Active),
            standby_tasks: held_tasks(assigned, Role::Standby),
            warmup_tasks: held_tasks(assigned, Role::Warmup),
            active_tasks_pending_revocation: held_tasks(revoking, Role::Active),
            standby_tasks_pending_revocation: held_tasks(revoking, Role::Standby),
            warmup_tasks_pending_revocation: held_tasks(revoking, Role::Warmup),
        }),
    }
}

/// Converts a group member's partitions to their stored form, grouped by topic. `held` maps each
/// partition to the epoch in which it was assigned.
fn held_partitions(held: &BTreeMap<Unit, i32>) -> Vec<HeldPartitions> {
    by_topic(held.keys(), |topic_id, partitions| {
        let assignment_epochs = Some(epochs(held, Source::Topic(topic_id), &partitions));
        HeldPartitions {
            topic_id,
            partitions,
            assignment_epochs,
        }
    })
}

/// Converts a Streams group member's tasks of one `role`, such as standby, to their stored form,
/// grouped by subtopology. Only active tasks keep their assignment epochs, since only they commit
/// offsets.
fn held_tasks(held: &BTreeMap<Unit, i32>, role: Role) -> Vec<HeldTasks> {
    by_subtopology(held.keys(), role, |subtopology_id, partitions| {
        // Only active tasks commit offsets, so only their epochs are recorded.
        let epochs = epochs(
            held,
            Source::Subtopology(role, subtopology_id.clone()),
            &partitions,
        );
        let assignment_epochs = Some(if role == Role::Active {
            epochs
        } else {
            Vec::new()
        });
        HeldTasks {
            subtopology_id,
            partitions,
            assignment_epochs,
        }
    })
}

/// Looks up in `held` the epoch in which each of `partitions` was assigned to a member. `source` is
/// their topic or subtopology.
fn epochs(held: &BTreeMap<Unit, i32>, source: Source, partitions: &[i32]) -> Vec<i32> {
    source
        .units(partitions)
        .filter_map(|unit| held.get(&unit).copied())
        .collect()
}
