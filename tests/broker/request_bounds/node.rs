//! A node in this process, with an authorizer and with much to tell.

use bytes::Bytes;
use ottla_base::ids::ConnectionId;
use ottla_fuzz_entries::Broker;
use ottla_protocol::messages::*;
use ottla_protocol::{Ref, Request, Str, Struct, Uuid};
use ottla_tests::batch::Batch;
use ottla_tests::wire;

pub const TOPIC: &str = "t";
pub const TRANSACTIONAL_ID: &str = "t";
pub const CLASSIC_GROUP: &str = "classic";
pub const CONSUMER_GROUP: &str = "consumer";
pub const STREAMS_GROUP: &str = "streams";
pub const SHARE_GROUP: &str = "t";
/// It has state and no members, so its offsets may be changed.
pub const EMPTY_SHARE_GROUP: &str = "empty";

pub const TOPIC_RESOURCE: i8 = 2;
pub const GROUP_RESOURCE: i8 = 3;
pub const ALL_OPERATIONS: i8 = 2;

/// A client, known to the ACLs by its address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Client {
    /// ACLs allow it everything. Unlike a super user, it passes the gate.
    Admin = 1,
    /// No ACL names it.
    Stranger,
    /// It has the permissions of `Admin`, and uses the controller listener.
    Broker,
}

impl Client {
    pub fn id(self) -> ConnectionId {
        ConnectionId(self as u64)
    }

    pub fn address(self) -> &'static str {
        if self == Self::Stranger {
            "10.0.0.2"
        } else {
            "10.0.0.1"
        }
    }
}

#[derive(Clone, Debug)]
pub struct Node {
    pub broker: Broker,
    pub topic_id: Uuid,
}

impl Node {
    /// One with ACLs for [`Client::Admin`], and little else.
    pub fn new() -> Self {
        let mut broker = Broker::start(&[
            (
                "authorizer.class.name",
                "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            ),
            ("allow.everyone.if.no.acl.found", "true"),
            ("offsets.topic.num.partitions", "2"),
            ("group.streams.initial.rebalance.delay.ms", "0"),
        ]);

        for client in [Client::Admin, Client::Stranger, Client::Broker] {
            let listener = if client == Client::Broker {
                "CONTROLLER"
            } else {
                "PLAINTEXT"
            };
            broker.connect_from(client.id(), listener, &format!("/{}", client.address()));
        }

        let mut node = Self {
            topic_id: broker.known.topic_ids[0],
            broker,
        };
        let everything = |kind| {
            acl(
                Client::Admin,
                ALL_OPERATIONS,
                kind,
                if kind == 4 { "kafka-cluster" } else { "*" },
            )
        };
        node.must(
            3,
            &CreateAclsRequest {
                creations: (2..=7).map(everything).collect(),
            },
        );
        node
    }

    /// Creates a node with `size` ACLs and producers, and a quarter as many partitions, topics,
    /// groups and quotas. The first of each kind has a long description.
    pub fn with_state(size: usize) -> Self {
        let mut node = Self::new();
        let some = i32::try_from(size / 4).expect("few");
        node.add_topics(some);
        node.add_producers(size, some);
        node.add_groups(some);

        let of_others = (0..size).map(|number| create_acls_request::AclCreation {
            principal: format!("User:other{number}").into(),
            ..acl(Client::Admin, ALL_OPERATIONS, TOPIC_RESOURCE, "*")
        });
        node.must(
            3,
            &CreateAclsRequest {
                creations: of_others.collect(),
            },
        );

        let quota = |number| alter_client_quotas_request::EntryData {
            entity: vec![alter_client_quotas_request::EntityData {
                entity_type: "user".into(),
                entity_name: Some(format!("other{number}").into()),
            }],
            ops: vec![alter_client_quotas_request::OpData {
                key: "producer_byte_rate".into(),
                value: 1e6,
                remove: false,
            }],
        };
        node.must(
            1,
            &AlterClientQuotasRequest {
                entries: (0..some).map(quota).collect(),
                validate_only: false,
            },
        );
        node
    }

    pub fn ask<R: Request>(&mut self, client: Client, version: i16, request: &R) -> R::Response {
        let answer = self.exchange(client, version, request);
        wire::response::<R>(
            answer.unwrap_or_else(|| panic!("{} has no answer", R::API_KEY)),
            version,
        )
        .expect("an answer can be read")
    }

    pub fn exchange<R: Request>(
        &mut self,
        client: Client,
        version: i16,
        request: &R,
    ) -> Option<Bytes> {
        let frame = wire::frame(request, version).expect("its version can say that");
        self.broker.exchange(client.id(), frame)
    }

    /// Asks as the administrator, and insists that no part fails.
    pub fn must<R: Request>(&mut self, version: i16, request: &R) -> R::Response {
        let answer = self.ask(Client::Admin, version, request);
        assert!(!has_error(&answer), "{answer:?}");
        answer
    }

    pub fn create_topics(&mut self, names: impl IntoIterator<Item = String>) {
        let topic = |name: String| create_topics_request::CreatableTopic {
            name: name.into(),
            num_partitions: 1,
            replication_factor: 1,
            ..Default::default()
        };
        let topics = names.into_iter().map(topic).collect();
        self.must(
            7,
            &CreateTopicsRequest {
                topics,
                timeout_ms: 1_000,
                validate_only: false,
            },
        );
    }

    fn add_topics(&mut self, count: i32) {
        self.create_topics((0..count).map(|number| format!("other.{number}")));
        let topic = create_partitions_request::CreatePartitionsTopic {
            name: TOPIC.into(),
            count,
            assignments: None,
        };
        self.must(
            3,
            &CreatePartitionsRequest {
                topics: vec![topic],
                timeout_ms: 1_000,
                validate_only: false,
            },
        );

        let replicas: Vec<_> = (0..count)
            .map(|partition| format!("{partition}:1000000"))
            .collect();
        let resource = alter_configs_request::AlterConfigsResource {
            resource_type: TOPIC_RESOURCE,
            resource_name: TOPIC.into(),
            configs: vec![alter_configs_request::AlterableConfig {
                name: "leader.replication.throttled.replicas".into(),
                value: Some(replicas.join(",").into()),
            }],
        };
        self.must(
            2,
            &AlterConfigsRequest {
                resources: vec![resource],
                validate_only: false,
            },
        );
        self.broker.wait(1_000);
    }

    fn add_producers(&mut self, count: usize, partitions: i32) {
        for producer_id in (1_000..).take(count) {
            let records = Batch::of(1).sequenced(producer_id, 0, 0).encode().into();
            let topic = produce_request::TopicProduceData {
                name: TOPIC.into(),
                partition_data: vec![produce_request::PartitionProduceData { index: 0, records }],
                ..Default::default()
            };
            self.must(
                9,
                &ProduceRequest {
                    acks: 1,
                    topic_data: vec![topic],
                    ..Default::default()
                },
            );
        }

        let topic = add_partitions_to_txn_request::AddPartitionsToTxnTopic {
            name: TOPIC.into(),
            partitions: (0..partitions).collect(),
        };
        let add = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: TRANSACTIONAL_ID.into(),
            v3_and_below_topics: vec![topic],
            ..Default::default()
        };
        self.must(3, &add);
    }

    fn add_groups(&mut self, count: i32) {
        for number in 0..count {
            self.commit(&format!("other{number}"), "");
        }

        self.commit(CLASSIC_GROUP, &"m".repeat(4_000));
        self.add_classic_member();
        let subscribed_topic_names = Some(vec![Str::from(TOPIC)]);
        let consumer = ConsumerGroupHeartbeatRequest {
            group_id: CONSUMER_GROUP.into(),
            member_id: "first".into(),
            rebalance_timeout_ms: 30_000,
            subscribed_topic_names: subscribed_topic_names.clone(),
            topic_partitions: Some(Vec::new()),
            ..Default::default()
        };
        self.must(1, &consumer);

        let share = ShareGroupHeartbeatRequest {
            group_id: SHARE_GROUP.into(),
            member_id: "first".into(),
            subscribed_topic_names,
            ..Default::default()
        };
        self.must(1, &share);
        self.must(0, &streams_join(STREAMS_GROUP, "first", 0, &[]));

        let partition = |partition_index| {
            alter_share_group_offsets_request::AlterShareGroupOffsetsRequestPartition {
                partition_index,
                start_offset: 0,
            }
        };
        let topic = alter_share_group_offsets_request::AlterShareGroupOffsetsRequestTopic {
            topic_name: TOPIC.into(),
            partitions: (0..count).map(partition).collect(),
        };
        self.must(
            0,
            &AlterShareGroupOffsetsRequest {
                group_id: EMPTY_SHARE_GROUP.into(),
                topics: vec![topic],
            },
        );
    }

    fn add_classic_member(&mut self) {
        let metadata = Bytes::from(vec![0; 8_000]);
        let join = JoinGroupRequest {
            group_id: CLASSIC_GROUP.into(),
            session_timeout_ms: 30_000,
            rebalance_timeout_ms: 30_000,
            protocol_type: "consumer".into(),
            protocols: vec![join_group_request::JoinGroupRequestProtocol {
                name: "range".into(),
                metadata,
            }],
            ..Default::default()
        };
        let JoinGroupResponse {
            member_id,
            generation_id,
            ..
        } = self.must(3, &join);

        let group_id = CLASSIC_GROUP.into();
        self.must(
            3,
            &SyncGroupRequest {
                group_id,
                generation_id,
                member_id,
                ..Default::default()
            },
        );
    }

    fn commit(&mut self, group: &str, metadata: &str) {
        let topic = offset_commit_request::OffsetCommitRequestTopic {
            name: TOPIC.into(),
            partitions: vec![offset_commit_request::OffsetCommitRequestPartition {
                committed_metadata: Some(metadata.into()),
                ..Default::default()
            }],
            ..Default::default()
        };
        self.must(
            8,
            &OffsetCommitRequest {
                group_id: group.into(),
                topics: vec![topic],
                ..Default::default()
            },
        );
    }
}

/// Allows a client an operation on one resource.
pub fn acl(
    client: Client,
    operation: i8,
    resource_type: i8,
    name: &str,
) -> create_acls_request::AclCreation {
    create_acls_request::AclCreation {
        resource_type,
        resource_name: name.into(),
        resource_pattern_type: 3,
        principal: "User:*".into(),
        host: client.address().into(),
        operation,
        permission_type: 3,
    }
}

/// Joins with a topology that reads [`TOPIC`].
pub fn streams_join(
    group: &str,
    member: &str,
    epoch: i32,
    changelogs: &[&str],
) -> StreamsGroupHeartbeatRequest {
    use streams_group_heartbeat_request::{Endpoint, Subtopology, TopicInfo, Topology};
    let changelog = |name: &&str| TopicInfo {
        name: (*name).into(),
        ..Default::default()
    };
    let subtopology = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec![TOPIC.into()],
        state_changelog_topics: changelogs.iter().map(changelog).collect(),
        ..Default::default()
    };
    StreamsGroupHeartbeatRequest {
        group_id: group.into(),
        member_id: member.into(),
        rebalance_timeout_ms: 30_000,
        topology: Some(Topology {
            epoch,
            subtopologies: vec![subtopology],
        }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        process_id: Some(member.into()),
        user_endpoint: Some(Endpoint {
            host: "h".into(),
            port: 1,
        }),
        ..Default::default()
    }
}

fn has_error(answer: &dyn Struct) -> bool {
    answer
        .schema()
        .fields
        .iter()
        .enumerate()
        .any(|(at, field)| match answer.get(at) {
            Ref::Int16(code) => code != 0 && field.name.ends_with("ErrorCode"),
            Ref::List(list) => (0..list.len())
                .any(|at| matches!(list.get(at), Ref::Struct(part) if has_error(part))),
            _ => false,
        })
}
