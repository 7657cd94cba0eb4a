//! From Kafka's records to changes.

use std::sync::Arc;

use ottla_base::tree::{BTreeMap, IntoTree as _};
use ottla_protocol::records::group::{GroupKey as Key, GroupValue as Value};

use super::{STANDBY_REPLICAS, state_code};
use crate::coordinator::group::modern::GroupKind::{self, Consumer, Share, Streams};
use crate::coordinator::group::modern::{
    Change, CurrentAssignment, GroupEpoch, MemberMetadata, MemberState, Role, Source, TargetEpoch,
    Unit, Units,
};
use crate::coordinator::group::{GroupRecord, SharePartitions};

/// Decodes a `__consumer_offsets` record about a consumer, share or streams group. Returns `None`
/// for other record types, including obsolete ones.
pub(crate) fn decode(key: Key, value: Option<Value>) -> Option<GroupRecord> {
    let (kind, group, change) = match key {
        Key::ConsumerGroupMetadata(key) => (Consumer, key.group_id, Change::Epoch(epoch(value))),
        Key::ShareGroupMetadata(key) => (Share, key.group_id, Change::Epoch(epoch(value))),
        Key::StreamsGroupMetadata(key) => (Streams, key.group_id, Change::Epoch(epoch(value))),
        Key::ConsumerGroupMemberMetadata(key) => (
            Consumer,
            key.group_id,
            Change::Member(key.member_id, member(value)),
        ),
        Key::ShareGroupMemberMetadata(key) => (
            Share,
            key.group_id,
            Change::Member(key.member_id, member(value)),
        ),
        Key::StreamsGroupMemberMetadata(key) => (
            Streams,
            key.group_id,
            Change::Member(key.member_id, member(value)),
        ),
        Key::ConsumerGroupTargetAssignmentMetadata(key) => (
            Consumer,
            key.group_id,
            Change::TargetEpoch(target_epoch(value)),
        ),
        Key::ShareGroupTargetAssignmentMetadata(key) => (
            Share,
            key.group_id,
            Change::TargetEpoch(target_epoch(value)),
        ),
        Key::StreamsGroupTargetAssignmentMetadata(key) => (
            Streams,
            key.group_id,
            Change::TargetEpoch(target_epoch(value)),
        ),
        Key::ConsumerGroupTargetAssignmentMember(key) => (
            Consumer,
            key.group_id,
            Change::Target(key.member_id, target_assignment(value)),
        ),
        Key::ShareGroupTargetAssignmentMember(key) => (
            Share,
            key.group_id,
            Change::Target(key.member_id, target_assignment(value)),
        ),
        Key::StreamsGroupTargetAssignmentMember(key) => (
            Streams,
            key.group_id,
            Change::Target(key.member_id, target_assignment(value)),
        ),
        Key::ConsumerGroupCurrentMemberAssignment(key) => (
            Consumer,
            key.group_id,
            Change::Current(key.member_id, current_assignment(value)),
        ),
        Key::ShareGroupCurrentMemberAssignment(key) => (
            Share,
            key.group_id,
            Change::Current(key.member_id, current_assignment(value)),
        ),
        Key::StreamsGroupCurrentMemberAssignment(key) => (
            Streams,
            key.group_id,
            Change::Current(key.member_id, current_assignment(value)),
        ),
        Key::ConsumerGroupRegularExpression(key) => {
            let matches = match value {
                Some(Value::ConsumerGroupRegularExpression(matches)) => Some(Arc::new(matches)),
                _ => None,
            };
            (
                Consumer,
                key.group_id,
                Change::Regex(key.regular_expression, matches),
            )
        }
        Key::ShareGroupStatePartitionMetadata(key) => {
            let partitions = match value {
                Some(Value::ShareGroupStatePartitionMetadata(value)) => {
                    Some(Arc::new(SharePartitions::from_record(value)))
                }
                _ => None,
            };
            (Share, key.group_id, Change::SharePartitions(partitions))
        }
        Key::StreamsGroupTopology(key) => {
            let topology = match value {
                Some(Value::StreamsGroupTopology(topology)) => Some(Arc::new(topology)),
                _ => None,
            };
            (Streams, key.group_id, Change::Topology(topology))
        }
        _ => return None,
    };

    Some(GroupRecord::Modern {
        group,
        kind,
        change,
    })
}

/// Reads the group epoch from a group metadata record; `None` for a tombstone or another record
/// type.
fn epoch(value: Option<Value>) -> Option<GroupEpoch> {
    let plain = |number, metadata_hash| GroupEpoch {
        number,
        metadata_hash,
        ..GroupEpoch::FIRST
    };
    Some(match value? {
        Value::ConsumerGroupMetadata(value) => plain(value.epoch, value.metadata_hash),
        Value::ShareGroupMetadata(value) => plain(value.epoch, value.metadata_hash),
        Value::StreamsGroupMetadata(value) => {
            let standby = value
                .last_assignment_configs
                .iter()
                .flatten()
                .find(|config| config.key == STANDBY_REPLICAS);
            GroupEpoch {
                validated_topology_epoch: value.validated_topology_epoch,
                standby_replicas: standby.and_then(|config| config.value.parse().ok()),
                ..plain(value.epoch, value.metadata_hash)
            }
        }
        _ => return None,
    })
}

/// Reads a member metadata record; `None` for a tombstone or another record type.
fn member(value: Option<Value>) -> Option<Arc<MemberMetadata>> {
    Some(Arc::new(match value? {
        Value::ConsumerGroupMemberMetadata(value) => MemberMetadata {
            instance_id: value.instance_id,
            rack_id: value.rack_id,
            client_id: value.client_id,
            client_host: value.client_host,
            rebalance_timeout_ms: value.rebalance_timeout_ms,
            topics: value.subscribed_topic_names.into_iter().into_set(),
            regex: value.subscribed_topic_regex.unwrap_or_default(),
            server_assignor: value.server_assignor,
            // An absent tag reads as an empty structure.
            classic: value
                .classic_member_metadata
                .filter(|classic| !classic.supported_protocols.is_empty()),
            ..MemberMetadata::default()
        },
        Value::ShareGroupMemberMetadata(value) => MemberMetadata {
            rack_id: value.rack_id,
            client_id: value.client_id,
            client_host: value.client_host,
            topics: value.subscribed_topic_names.into_iter().into_set(),
            ..MemberMetadata::default()
        },
        Value::StreamsGroupMemberMetadata(value) => MemberMetadata {
            instance_id: value.instance_id,
            rack_id: value.rack_id,
            client_id: value.client_id,
            client_host: value.client_host,
            rebalance_timeout_ms: value.rebalance_timeout_ms,
            topology_epoch: value.topology_epoch,
            process_id: value.process_id,
            endpoint: value
                .user_endpoint
                .map(|endpoint| (endpoint.host, endpoint.port)),
            client_tags: value
                .client_tags
                .into_iter()
                .map(|tag| (tag.key, tag.value))
                .into_map(),
            ..MemberMetadata::default()
        },
        _ => return None,
    }))
}

/// Extracts the epoch and timestamp of a group's target assignment from a target assignment
/// metadata record. Returns `None` for a tombstone or another record type.
fn target_epoch(value: Option<Value>) -> Option<TargetEpoch> {
    let (number, timestamp) = match value? {
        Value::ConsumerGroupTargetAssignmentMetadata(target) => {
            (target.assignment_epoch, target.assignment_timestamp)
        }
        Value::ShareGroupTargetAssignmentMetadata(target) => {
            (target.assignment_epoch, target.assignment_timestamp)
        }
        Value::StreamsGroupTargetAssignmentMetadata(target) => {
            (target.assignment_epoch, target.assignment_timestamp)
        }
        _ => return None,
    };
    Some(TargetEpoch { number, timestamp })
}

/// Reads a member's target assignment record; `None` for a tombstone or another record type.
fn target_assignment(value: Option<Value>) -> Option<Arc<Units>> {
    let mut units = Units::new();
    match value? {
        Value::ConsumerGroupTargetAssignmentMember(value) => {
            for topic in value.topic_partitions {
                units.extend(Source::Topic(topic.topic_id).units(&topic.partitions));
            }
        }
        Value::ShareGroupTargetAssignmentMember(value) => {
            for topic in value.topic_partitions {
                units.extend(Source::Topic(topic.topic_id).units(&topic.partitions));
            }
        }
        Value::StreamsGroupTargetAssignmentMember(value) => {
            for (role, tasks) in
                with_roles([value.active_tasks, value.standby_tasks, value.warmup_tasks])
            {
                units.extend(
                    Source::Subtopology(role, tasks.subtopology_id).units(&tasks.partitions),
                );
            }
        }
        _ => return None,
    }
    Some(Arc::new(units))
}

/// Partitions of one source, with their assignment epochs if the record has them.
type Entry = (Source, Vec<i32>, Option<Vec<i32>>);

/// Reads a member's current assignment record; `None` for a tombstone or another record type.
fn current_assignment(value: Option<Value>) -> Option<Arc<CurrentAssignment>> {
    let (epoch, previous_epoch, state, entries): (_, _, _, [Vec<Entry>; 2]) = match value? {
        Value::ConsumerGroupCurrentMemberAssignment(value) => {
            let entries = [
                value.assigned_partitions,
                value.partitions_pending_revocation,
            ]
            .map(|topics| {
                topics
                    .into_iter()
                    .map(|topic| {
                        (
                            Source::Topic(topic.topic_id),
                            topic.partitions,
                            topic.assignment_epochs,
                        )
                    })
                    .collect()
            });

            (
                value.member_epoch,
                value.previous_member_epoch,
                state(Consumer, value.state),
                entries,
            )
        }
        Value::ShareGroupCurrentMemberAssignment(value) => {
            let topics = value.assigned_partitions.into_iter();
            let assigned = topics
                .map(|topic| (Source::Topic(topic.topic_id), topic.partitions, None))
                .collect();
            (
                value.member_epoch,
                value.previous_member_epoch,
                MemberState::Stable,
                [assigned, Vec::new()],
            )
        }
        Value::StreamsGroupCurrentMemberAssignment(value) => {
            let assigned = [value.active_tasks, value.standby_tasks, value.warmup_tasks];
            let revoking = [
                value.active_tasks_pending_revocation,
                value.standby_tasks_pending_revocation,
                value.warmup_tasks_pending_revocation,
            ];
            let entries = [assigned, revoking].map(|lists| {
                with_roles(lists)
                    .map(|(role, tasks)| {
                        (
                            Source::Subtopology(role, tasks.subtopology_id),
                            tasks.partitions,
                            tasks.assignment_epochs,
                        )
                    })
                    .collect()
            });

            (
                value.member_epoch,
                value.previous_member_epoch,
                state(Streams, value.state),
                entries,
            )
        }
        _ => return None,
    };

    let [assigned, revoking] = entries.map(|entries| assignment_epochs(entries, epoch));
    Some(Arc::new(CurrentAssignment {
        epoch,
        previous_epoch,
        state,
        assigned,
        revoking,
    }))
}

/// Returns the epoch at which each partition or task in a group member's stored assignment was
/// assigned. `member_epoch` is used where the record gives none.
fn assignment_epochs(entries: Vec<Entry>, member_epoch: i32) -> BTreeMap<Unit, i32> {
    let mut held = BTreeMap::new();
    for (source, partitions, epochs) in entries {
        let epochs = epochs
            .into_iter()
            .flatten()
            .chain(std::iter::repeat(member_epoch.max(0)));
        held.extend(source.units(&partitions).zip(epochs));
    }
    held
}

/// Decodes a member's reconciliation state from its code in a record. An unknown code counts as
/// `Unrevoked`, so the member must confirm which partitions or tasks it owns.
fn state(kind: GroupKind, code: i8) -> MemberState {
    let mut others = [MemberState::Stable, MemberState::Unreleased].into_iter();
    others
        .find(|state| state_code(kind, *state) == code)
        .unwrap_or(MemberState::Unrevoked)
}

/// Flattens the lists of active, standby and warm-up tasks, pairing each entry with its role.
fn with_roles<T>(lists: [Vec<T>; 3]) -> impl Iterator<Item = (Role, T)> {
    Role::ALL
        .into_iter()
        .zip(lists)
        .flat_map(|(role, list)| list.into_iter().map(move |entry| (role, entry)))
}
