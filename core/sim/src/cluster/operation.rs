//! [`Operation`]: the administrator's requests, and how their responses are read.

use bytes::Bytes;
use ottla_base::ids::TopicPartition;
use ottla_base::time::Instant;
use ottla_client::balancer::Order;
use ottla_client::{Destination, Reply, RequestId, Session};
use ottla_node::metadata::ConfigResourceType;
use ottla_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use ottla_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use ottla_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use ottla_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use ottla_protocol::messages::delete_topics_request::DeleteTopicState;
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use ottla_protocol::messages::*;
use ottla_protocol::{ErrorCode, Str, Uuid};

pub(super) const SCRAM_SHA_256: i8 = 1;
/// The time-out of the requests, which is shorter than any client waits.
const TIMEOUT_MS: i32 = 900;

/// A key and its value.
pub(super) type Setting = (&'static str, &'static str);

/// An admin request that the simulation sends to the cluster.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Operation {
    CreateTopic {
        name: Str,
        partitions: i32,
        replicas: i16,
        settings: Vec<Setting>,
    },
    DeleteTopic(Str, Uuid),
    /// Raises a topic's number of partitions to this one.
    AddPartitions(Str, i32),
    SetTopic(Str, Setting),
    SetGroup(&'static str, &'static [Setting]),
    /// Deletes the records below an offset.
    DeleteRecords(TopicPartition, i64),
    /// Reassigns a partition to these brokers. `None` cancels its reassignment.
    Reassign(TopicPartition, Option<Vec<i32>>),
    /// Moves a broker's replica to the log directory with this path.
    MoveReplica(TopicPartition, i32, Str),
    /// Elects all preferred leaders.
    Elect,
    Balance(Order),
    /// Gives a user a credential with this many iterations.
    SetUser(&'static str, i32),
    DeleteUser(&'static str),
    Commit(&'static str, TopicPartition, i64),
    DeleteOffset(&'static str, TopicPartition),
    DeleteGroup(&'static str),
}

impl Operation {
    /// Sends the Kafka request that carries out this admin operation.
    pub(crate) fn send(
        self,
        session: &mut Session,
        now: Instant,
        to: &Destination,
    ) -> Option<RequestId> {
        match self {
            Self::CreateTopic {
                name,
                partitions,
                replicas,
                settings,
            } => session.send(
                now,
                to,
                (2, 7),
                create_topic(name, partitions, replicas, &settings),
            ),
            Self::DeleteTopic(_, id) => session.send(now, to, (6, 6), delete_topic(id)),
            Self::AddPartitions(name, count) => {
                session.send(now, to, (0, 3), add_partitions(name, count))
            }
            Self::SetTopic(name, setting) => session.send(
                now,
                to,
                (1, 1),
                set_configs(ConfigResourceType::Topic, name, &[setting]),
            ),
            Self::SetGroup(name, settings) => session.send(
                now,
                to,
                (1, 1),
                set_configs(ConfigResourceType::Group, name.into(), settings),
            ),
            Self::DeleteRecords(name, offset) => {
                session.send(now, to, (0, 2), delete_records(name, offset))
            }
            Self::Reassign(name, replicas) => {
                session.send(now, to, (0, 0), reassignment_request(name, replicas))
            }
            Self::MoveReplica(name, _, path) => {
                session.send(now, to, (1, 2), move_replica(name, path))
            }
            Self::Elect => session.send(
                now,
                to,
                (1, 2),
                ElectLeadersRequest {
                    topic_partitions: None,
                    ..Default::default()
                },
            ),
            Self::Balance(order) => session.send(now, to, (0, 0), order.request()),
            Self::SetUser(name, iterations) => {
                session.send(now, to, (0, 0), set_user(name, iterations))
            }
            Self::DeleteUser(name) => session.send(now, to, (0, 0), delete_user(name)),
            Self::Commit(group, name, offset) => {
                session.send(now, to, (2, 9), commit(group, name, offset))
            }
            Self::DeleteOffset(group, name) => {
                session.send(now, to, (0, 0), delete_offset(group, name))
            }
            Self::DeleteGroup(group) => session.send(
                now,
                to,
                (0, 2),
                DeleteGroupsRequest {
                    groups_names: vec![group.into()],
                },
            ),
        }
    }

    /// Reads the error code of a response. `None` if the response was lost.
    pub(crate) fn error_of(&self, reply: &Reply) -> Option<ErrorCode> {
        let code = match self {
            Self::CreateTopic { .. } => {
                reply
                    .decode::<CreateTopicsResponse>()
                    .ok()?
                    .topics
                    .first()?
                    .error_code
            }
            Self::DeleteTopic(..) => {
                reply
                    .decode::<DeleteTopicsResponse>()
                    .ok()?
                    .responses
                    .first()?
                    .error_code
            }
            Self::AddPartitions(..) => {
                reply
                    .decode::<CreatePartitionsResponse>()
                    .ok()?
                    .results
                    .first()?
                    .error_code
            }
            Self::SetTopic(..) | Self::SetGroup(..) => {
                reply
                    .decode::<IncrementalAlterConfigsResponse>()
                    .ok()?
                    .responses
                    .first()?
                    .error_code
            }
            Self::DeleteRecords(..) => {
                reply
                    .decode::<DeleteRecordsResponse>()
                    .ok()?
                    .topics
                    .first()?
                    .partitions
                    .first()?
                    .error_code
            }
            Self::Reassign(..) | Self::Balance(_) => {
                let response = reply.decode::<AlterPartitionReassignmentsResponse>().ok()?;
                let partition = response
                    .responses
                    .first()
                    .and_then(|topic| topic.partitions.first());
                partition.map_or(response.error_code, |partition| partition.error_code)
            }
            Self::MoveReplica(..) => {
                reply
                    .decode::<AlterReplicaLogDirsResponse>()
                    .ok()?
                    .results
                    .first()?
                    .partitions
                    .first()?
                    .error_code
            }
            Self::Elect => reply.decode::<ElectLeadersResponse>().ok()?.error_code,
            Self::SetUser(..) | Self::DeleteUser(_) => {
                reply
                    .decode::<AlterUserScramCredentialsResponse>()
                    .ok()?
                    .results
                    .first()?
                    .error_code
            }
            Self::Commit(..) => {
                reply
                    .decode::<OffsetCommitResponse>()
                    .ok()?
                    .topics
                    .first()?
                    .partitions
                    .first()?
                    .error_code
            }
            Self::DeleteOffset(..) => {
                let response = reply.decode::<OffsetDeleteResponse>().ok()?;
                let partition = response
                    .topics
                    .first()
                    .and_then(|topic| topic.partitions.first());
                partition.map_or(response.error_code, |partition| partition.error_code)
            }
            Self::DeleteGroup(_) => {
                reply
                    .decode::<DeleteGroupsResponse>()
                    .ok()?
                    .results
                    .first()?
                    .error_code
            }
        };
        Some(ErrorCode::of(code))
    }

    /// Tells whether `error` is an acceptable final outcome of this admin operation, because
    /// another operation or an injected fault can explain it.
    pub(crate) fn may_be_refused_with(&self, error: ErrorCode) -> bool {
        use ErrorCode::*;
        let expected: &[ErrorCode] = match self {
            Self::CreateTopic { .. } => &[TopicAlreadyExists, InvalidReplicationFactor],
            Self::DeleteTopic(..) => &[UnknownTopicId],
            Self::AddPartitions(..) => &[InvalidPartitions, InvalidReplicationFactor],
            Self::SetTopic(..) => &[InvalidConfig],
            Self::DeleteRecords(..) => &[OffsetOutOfRange, PolicyViolation],
            Self::Reassign(..) => &[InvalidReplicaAssignment, NoReassignmentInProgress],
            Self::MoveReplica(..) => &[LogDirNotFound, ReplicaNotAvailable],
            Self::DeleteUser(_) => &[ResourceNotFound],
            Self::DeleteOffset(..) | Self::DeleteGroup(_) => &[GroupIdNotFound, NonEmptyGroup],
            // An order is repeated until the metadata shows it.
            Self::Balance(_) => return true,
            Self::SetGroup(..) | Self::Elect | Self::SetUser(..) | Self::Commit(..) => &[],
        };
        expected.contains(&error)
    }

    /// Tells whether the operation may have succeeded despite `error`, such as `TopicAlreadyExists`
    /// for a topic creation. As in Apache Kafka, a broker resends a request if its connection to
    /// the controller closes, so the error may come from a second attempt.
    pub(crate) fn may_be_refused_after_its_effect(&self, error: ErrorCode) -> bool {
        use ErrorCode::*;
        matches!(
            (self, error),
            (Self::CreateTopic { .. }, TopicAlreadyExists)
                | (Self::DeleteTopic(..), UnknownTopicId)
                | (Self::AddPartitions(..), InvalidPartitions)
                | (Self::DeleteUser(_), ResourceNotFound)
        )
    }
}

fn create_topic(
    name: Str,
    partitions: i32,
    replicas: i16,
    settings: &[Setting],
) -> CreateTopicsRequest {
    let config = |&(name, value): &Setting| CreatableTopicConfig {
        name: name.into(),
        value: Some(value.into()),
    };
    let topic = CreatableTopic {
        name,
        num_partitions: partitions,
        replication_factor: replicas,
        configs: settings.iter().map(config).collect(),
        ..Default::default()
    };
    CreateTopicsRequest {
        topics: vec![topic],
        ..Default::default()
    }
}

/// Builds a DeleteTopics request for one topic, by its id.
fn delete_topic(topic_id: Uuid) -> DeleteTopicsRequest {
    let topics = vec![DeleteTopicState {
        name: None,
        topic_id,
    }];
    DeleteTopicsRequest {
        topics,
        timeout_ms: TIMEOUT_MS,
        ..Default::default()
    }
}

/// Builds the CreatePartitions request that grows the topic `name` to a total of `count`
/// partitions.
fn add_partitions(name: Str, count: i32) -> CreatePartitionsRequest {
    let topics = vec![CreatePartitionsTopic {
        name,
        count,
        assignments: None,
    }];
    CreatePartitionsRequest {
        topics,
        timeout_ms: TIMEOUT_MS,
        ..Default::default()
    }
}

/// Builds an IncrementalAlterConfigs request that sets these keys of one resource.
fn set_configs(
    kind: ConfigResourceType,
    resource_name: Str,
    settings: &[Setting],
) -> IncrementalAlterConfigsRequest {
    let config = |&(name, value): &Setting| AlterableConfig {
        name: name.into(),
        config_operation: 0,
        value: Some(value.into()),
    };
    let configs = settings.iter().map(config).collect();
    let resource = AlterConfigsResource {
        resource_type: kind.code(),
        resource_name,
        configs,
    };
    IncrementalAlterConfigsRequest {
        resources: vec![resource],
        validate_only: false,
    }
}

/// Builds a DeleteRecords request for one partition's records below `offset`.
fn delete_records(name: TopicPartition, offset: i64) -> DeleteRecordsRequest {
    let partitions = vec![DeleteRecordsPartition {
        partition_index: name.partition,
        offset,
    }];
    let topics = vec![DeleteRecordsTopic {
        name: name.topic,
        partitions,
    }];
    DeleteRecordsRequest {
        topics,
        timeout_ms: TIMEOUT_MS,
    }
}

/// Builds the request that reassigns one partition to the brokers `replicas`.
fn reassignment_request(
    name: TopicPartition,
    replicas: Option<Vec<i32>>,
) -> AlterPartitionReassignmentsRequest {
    let partitions = vec![ReassignablePartition {
        partition_index: name.partition,
        replicas,
    }];
    let topics = vec![ReassignableTopic {
        name: name.topic,
        partitions,
    }];
    AlterPartitionReassignmentsRequest {
        topics,
        ..Default::default()
    }
}

fn move_replica(name: TopicPartition, path: Str) -> AlterReplicaLogDirsRequest {
    let topics = vec![AlterReplicaLogDirTopic {
        name: name.topic,
        partitions: vec![name.partition],
    }];
    AlterReplicaLogDirsRequest {
        dirs: vec![AlterReplicaLogDir { path, topics }],
    }
}

/// Builds a request that creates or replaces a user's SCRAM-SHA-256 credential, with a dummy salt
/// and password.
fn set_user(name: &str, iterations: i32) -> AlterUserScramCredentialsRequest {
    let upsertion = ScramCredentialUpsertion {
        name: name.into(),
        mechanism: SCRAM_SHA_256,
        iterations,
        salt: Bytes::from_static(b"salt"),
        salted_password: Bytes::from_static(&[7; 32]),
    };
    AlterUserScramCredentialsRequest {
        upsertions: vec![upsertion],
        deletions: Vec::new(),
    }
}

/// Builds the request that deletes a user's SCRAM-SHA-256 credential.
fn delete_user(name: &str) -> AlterUserScramCredentialsRequest {
    let deletion = ScramCredentialDeletion {
        name: name.into(),
        mechanism: SCRAM_SHA_256,
    };
    AlterUserScramCredentialsRequest {
        upsertions: Vec::new(),
        deletions: vec![deletion],
    }
}

/// Builds an OffsetCommit request that sets a group's offset for one partition.
fn commit(group: &str, name: TopicPartition, committed_offset: i64) -> OffsetCommitRequest {
    let partition = OffsetCommitRequestPartition {
        partition_index: name.partition,
        committed_offset,
        ..Default::default()
    };
    let topic = OffsetCommitRequestTopic {
        name: name.topic,
        partitions: vec![partition],
        ..Default::default()
    };
    OffsetCommitRequest {
        group_id: group.into(),
        topics: vec![topic],
        group_instance_id: None,
        ..Default::default()
    }
}

/// Builds an OffsetDelete request for a group's offset in one partition.
fn delete_offset(group: &str, name: TopicPartition) -> OffsetDeleteRequest {
    let partitions = vec![OffsetDeleteRequestPartition {
        partition_index: name.partition,
    }];
    let topics = vec![OffsetDeleteRequestTopic {
        name: name.topic,
        partitions,
    }];
    OffsetDeleteRequest {
        group_id: group.into(),
        topics,
    }
}
