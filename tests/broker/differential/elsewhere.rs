//! A broker's answers about partitions and groups that have another leader or none. Each cluster
//! has three brokers, and one of them is the controller.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::LazyLock;
use std::time::SystemTime;

use ottla_protocol::messages::alter_configs_request::{AlterConfigsResource, AlterableConfig};
use ottla_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use ottla_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use ottla_protocol::messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsTopic,
};
use ottla_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use ottla_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use ottla_protocol::messages::describe_topic_partitions_request::TopicRequest;
use ottla_protocol::messages::elect_leaders_request::TopicPartitions;
use ottla_protocol::messages::fetch_request::FetchPartition;
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use ottla_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use ottla_protocol::messages::{
    AlterConfigsRequest, AlterPartitionReassignmentsRequest, AlterReplicaLogDirsRequest,
    CreatePartitionsRequest, CreateTopicsRequest, DeleteGroupsRequest, DeleteRecordsRequest,
    DescribeClusterRequest, DescribeConfigsRequest, DescribeGroupsRequest, DescribeLogDirsRequest,
    DescribeProducersRequest, DescribeQuorumRequest, DescribeTopicPartitionsRequest,
    ElectLeadersRequest, FetchRequest, FindCoordinatorRequest, IncrementalAlterConfigsRequest,
    ListGroupsRequest, ListPartitionReassignmentsRequest, MetadataRequest, OffsetDeleteRequest,
    OffsetForLeaderEpochRequest, SyncGroupRequest, UnregisterBrokerRequest,
    describe_producers_request,
};
use ottla_protocol::{Records, Str, Uuid};
use ottla_tests::batch::Batch;
use ottla_tests::peer::cluster::{Cluster, Roles};
use ottla_tests::peer::{Kind, chosen};
use ottla_tests::recorded::{self, Files};

use crate::differential::compare::Differences;
use crate::differential::session::{
    KEPT, Ranges, Session, advertised, advertised_by_kafka, advertised_by_kafkas_controller,
    versions_of_both,
};
use crate::differential::transcript::Transcript;
use crate::differential::{configs, fetch, groups, offsets, produce};

const FAMILY: &str = "elsewhere";
const PREFIX: &str = "d-elsewhere-";
/// As many as Fetch has versions.
const LEVELS: i16 = 19;
const CONFIGURATION: [(&str, &str); 4] = [
    ("offsets.topic.num.partitions", "2"),
    ("broker.session.timeout.ms", "6000"),
    ("broker.heartbeat.interval.ms", "1000"),
    ("group.initial.rebalance.delay.ms", "0"),
];
/// Topics, and the replicas of their partitions. The third node is killed.
const TOPICS: [(&str, [&[i32]; 3]); 4] = [
    ("alone", [&[1], &[2], &[3]]),
    ("pairs", [&[1, 2], &[2, 3], &[3, 1]]),
    (SAFE, [&[1, 2], &[2, 3], &[3, 1]]),
    ("left", [&[3, 1], &[3, 2], &[3, 1]]),
];
/// Has `min.insync.replicas` 2.
const SAFE: &str = "safe";

#[test]
fn what_is_elsewhere() {
    for kind in chosen() {
        let mut subject = start(kind);
        let versions = [CONTROLLER, 1].map(|id| {
            let theirs = if id == CONTROLLER {
                advertised_by_kafkas_controller()
            } else {
                advertised_by_kafka()
            };
            versions_of_both(advertised(address(&subject, id)), theirs)
        });
        let expected = recorded::answer(recorded::KAFKA, "differential/elsewhere", &[], || {
            history(&mut start(Kind::Kafka), &versions)
        });
        let found = history(&mut subject, &versions);
        let mut differences = Differences::default();
        for (title, found) in &found {
            let transcript =
                |text: &[u8]| Transcript::from_text(str::from_utf8(text).expect("a text"));
            let (scenario, _) = title.rsplit_once(' ').expect("a scenario and a level");
            let expected = expected.get(title).expect("every scenario is recorded");
            differences.compare(scenario, &transcript(expected), &transcript(found));
        }

        println!(
            "{FAMILY}: {} answers compared with {kind:?}",
            differences.answers
        );
        if kind == Kind::Ottla {
            differences = differences
                .without_known(FAMILY)
                .expect("known.rs lists what differs");
        }

        assert!(
            differences.is_empty(),
            "{kind:?} differs from Apache Kafka:\n{differences}"
        );
    }
}

/// Records a cluster's responses while it loses its third node: a text for each scenario and level.
fn history(cluster: &mut Cluster, versions: &[Ranges; 2]) -> Files {
    let topics = create(cluster, &versions[1]);
    let mut told = Files::new();
    let mut ask = |cluster: &Cluster, scenario: &str, id, play: fn(&mut Session, &[Topic])| {
        cluster.until_published();
        for level in 0..LEVELS {
            let versions = &versions[usize::from(id != CONTROLLER)];
            let mut session = Session::open(address(cluster, id), versions, level, PREFIX);
            play(&mut session, &topics);
            told.insert(
                format!("{scenario} {level}"),
                session.transcript.to_text().into_bytes(),
            );
        }
    };
    ask(cluster, "of others", 2, partitions);
    ask(cluster, "groups of others", 2, other_groups);
    ask(cluster, "what is left behind", 3, leave);
    cluster.kill(3);
    cluster.until_brokers_know_each_other();
    ask(cluster, "what is inherited", 1, inherit);
    ask(cluster, "without a leader", 1, partitions);
    ask(cluster, "groups without a coordinator", 1, other_groups);
    ask(cluster, "administration", 2, administration);
    ask(
        cluster,
        "administration by the controller",
        CONTROLLER,
        administration,
    );

    ask(
        cluster,
        "the cluster by the controller",
        CONTROLLER,
        self::cluster,
    );
    ask(cluster, "after that", 1, partitions);
    ask(cluster, "unregister", 2, forget_the_third);
    ask(cluster, "without a broker", 1, partitions);
    told
}

type Topic = (Str, Uuid);

/// In the place of a broker's id: the controller's own listener.
const CONTROLLER: usize = 0;

fn address(cluster: &Cluster, id: usize) -> SocketAddr {
    match id {
        CONTROLLER => (Ipv4Addr::LOCALHOST, cluster.ports(1).0).into(),
        id => cluster.broker_address(id),
    }
}

fn start(kind: Kind) -> Cluster {
    let mut cluster = Cluster::start(&[kind], Roles::Both, &CONFIGURATION);
    (0..2).for_each(|_| _ = cluster.add_broker(kind, &CONFIGURATION));
    cluster.until_brokers_know_each_other();
    cluster
}

/// Topics whose partitions are everywhere, and that of the groups, whose coordinators are the first
/// node and the third.
fn create(cluster: &Cluster, versions: &Ranges) -> Vec<Topic> {
    let open = |id| Session::open(cluster.broker_address(id), versions, 0, PREFIX);
    let mut session = open(1);
    let topic = |name: Str, partitions: &[&[i32]]| {
        let assigned =
            (0..)
                .zip(partitions)
                .map(|(partition_index, brokers)| CreatableReplicaAssignment {
                    partition_index,
                    broker_ids: brokers.to_vec(),
                });
        let num_partitions = -1;
        let replication_factor = -1;
        let assignments = assigned.collect();
        let config = |&(name, value): &(&str, &str)| CreatableTopicConfig {
            name: name.into(),
            value: Some(value.into()),
        };

        let min: &[(&str, &str)] = if name.ends_with(SAFE) {
            &[("min.insync.replicas", "2")]
        } else {
            &[]
        };
        let configs = KEPT.iter().chain(min).map(config).collect();
        CreatableTopic {
            name,
            num_partitions,
            replication_factor,
            assignments,
            configs,
        }
    };

    let mut topics = vec![topic("__consumer_offsets".into(), &[&[1], &[3]])];
    topics.extend(
        TOPICS
            .iter()
            .map(|(stem, partitions)| topic(session.name(stem), partitions)),
    );

    let created = session.quietly(&CreateTopicsRequest {
        topics,
        timeout_ms: 10_000,
        ..Default::default()
    });
    assert!(
        created.topics.iter().all(|topic| topic.error_code == 0),
        "{created:?}"
    );

    for id in 1..=3 {
        let mut session = open(id);
        for (stem, partitions) in TOPICS {
            let own = (0..)
                .zip(partitions)
                .filter(|(_, replicas)| replicas.first() == Some(&(id as i32)));
            let own: Vec<(i32, i64, i32)> = own.map(|(partition, _)| (partition, -1, -1)).collect();
            let request = offsets::listing(&session.name(stem), &own);
            session.until("open partitions", |session| {
                let answer = session.quietly(&request);
                let mut partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
                partitions
                    .all(|partition| partition.error_code == 0)
                    .then_some(())
            });
        }
    }

    for group in GROUPS.map(Str::from) {
        let find = FindCoordinatorRequest {
            coordinator_keys: vec![group.clone()],
            ..Default::default()
        };
        let coordinator = session.until("a coordinator", |session| {
            let found = session.quietly(&find).coordinators.remove(0);
            (found.error_code == 0).then_some(found.node_id as usize)
        });
        groups::ready(&mut open(coordinator), &group);
    }

    cluster.until_published();
    created
        .topics
        .into_iter()
        .skip(1)
        .map(|topic| (topic.name, topic.topic_id))
        .collect()
}

fn partitions(session: &mut Session, topics: &[Topic]) {
    let named = topics.iter().map(|topic| MetadataRequestTopic {
        name: Some(topic.0.clone()),
        ..Default::default()
    });
    session.ask(
        "metadata",
        &MetadataRequest {
            topics: Some(named.collect()),
            ..Default::default()
        },
    );

    let described = topics
        .iter()
        .map(|topic| TopicRequest {
            name: topic.0.clone(),
        })
        .collect();
    let request = DescribeTopicPartitionsRequest {
        topics: described,
        response_partition_limit: 99,
        cursor: None,
    };
    session.ask("described", &request);
    cluster(session, topics);
    session.ask("disks", &DescribeLogDirsRequest { topics: None });
    session.ask(
        "reassignments",
        &ListPartitionReassignmentsRequest {
            timeout_ms: 1_000,
            topics: None,
        },
    );

    for ((stem, replicas), topic) in TOPICS.iter().zip(topics) {
        for (index, replicas) in (0..).zip(replicas) {
            partition(session, topic, index, &format!("of {replicas:?}, {stem}"));
        }

        let partition_indexes = (0..replicas.len() as i32).collect();
        let asked = describe_producers_request::TopicRequest {
            name: topic.0.clone(),
            partition_indexes,
        };
        session.ask(
            &format!("producers {stem}"),
            &DescribeProducersRequest {
                topics: vec![asked],
            },
        );
    }
}

fn cluster(session: &mut Session, _: &[Topic]) {
    for endpoint_type in 1..=2 {
        let request = DescribeClusterRequest {
            include_fenced_brokers: true,
            endpoint_type,
            ..Default::default()
        };
        session.ask(&format!("cluster by {endpoint_type}"), &request);
    }

    let partitions = vec![PartitionData { partition_index: 0 }];
    let metadata = TopicData {
        topic_name: "__cluster_metadata".into(),
        partitions,
    };
    session.ask(
        "quorum",
        &DescribeQuorumRequest {
            topics: vec![metadata],
        },
    );
}

fn partition(session: &mut Session, topic: &Topic, index: i32, which: &str) {
    let name = &topic.0;
    for acks in [1, -1] {
        let records = Records::Bytes(Batch::of(1).encode());
        session.ask(
            &format!("produce with acks {acks} {which}"),
            &produce::request(acks, topic, index, records),
        );
    }

    let wanted = fetch::partition(index, 0);
    let at_once = FetchRequest {
        max_wait_ms: 0,
        ..fetch::request(topic, vec![wanted.clone()])
    };
    session.ask(&format!("fetch {which}"), &at_once);

    let near = FetchRequest {
        rack_id: "here".into(),
        ..at_once
    };
    session.ask(&format!("fetch from near {which}"), &near);

    let later = FetchPartition {
        current_leader_epoch: 9,
        ..wanted
    };
    session.ask(
        &format!("fetch at an epoch to come {which}"),
        &fetch::request(topic, vec![later]),
    );
    session.ask(
        &format!("end {which}"),
        &offsets::listing(name, &[(index, -1, -1)]),
    );

    let asked = OffsetForLeaderPartition {
        partition: index,
        current_leader_epoch: -1,
        leader_epoch: 0,
    };
    let asked = OffsetForLeaderTopic {
        topic: name.clone(),
        partitions: vec![asked],
    };
    let epoch = OffsetForLeaderEpochRequest {
        replica_id: -1,
        topics: vec![asked],
    };
    session.ask(&format!("end of an epoch {which}"), &epoch);

    let partitions = vec![DeleteRecordsPartition {
        partition_index: index,
        offset: 0,
    }];
    let topics = vec![DeleteRecordsTopic {
        name: name.clone(),
        partitions,
    }];
    session.ask(
        &format!("delete {which}"),
        &DeleteRecordsRequest {
            topics,
            timeout_ms: 1_000,
        },
    );
}

/// Groups of either coordinator.
const GROUPS: [&str; 2] = ["a", "b"];

/// Leaves a producer's state on the third broker, by writing two batches.
fn leave(session: &mut Session, topics: &[Topic]) {
    for (label, sequence, count) in [("first", 0, 3), ("next", 3, 2)] {
        produce_sequenced(session, topics, label, sequence, count);
    }
}

/// The next leader knows the producers and the end offsets of the epochs.
fn inherit(session: &mut Session, topics: &[Topic]) {
    for (label, sequence, count) in [
        ("the last again", 3, 2),
        ("the first again", 0, 3),
        ("a gap", 9, 1),
        ("next", 5, 1),
    ] {
        produce_sequenced(session, topics, label, sequence, count);
    }

    let topic = topics.last().expect("topics");
    for epoch in 0..3 {
        for offset in [0, 7, 1_000_000] {
            let wanted = FetchPartition {
                last_fetched_epoch: epoch,
                ..fetch::partition(0, offset)
            };
            let request = FetchRequest {
                max_wait_ms: 0,
                max_bytes: 1,
                ..fetch::request(topic, vec![wanted])
            };
            session.ask(&format!("fetch {offset} after epoch {epoch}"), &request);
        }

        let asked = OffsetForLeaderPartition {
            partition: 0,
            current_leader_epoch: -1,
            leader_epoch: epoch,
        };
        let asked = OffsetForLeaderTopic {
            topic: topic.0.clone(),
            partitions: vec![asked],
        };
        let request = OffsetForLeaderEpochRequest {
            replica_id: -1,
            topics: vec![asked],
        };
        session.ask(&format!("end of epoch {epoch}"), &request);
    }
}

static NOW: LazyLock<i64> = LazyLock::new(|| {
    let since_1970 = SystemTime::now()
        .duration_since(SystemTime::UNIX_EPOCH)
        .expect("it is later");
    since_1970.as_millis() as i64
});

fn produce_sequenced(
    session: &mut Session,
    topics: &[Topic],
    label: &str,
    sequence: i32,
    count: usize,
) {
    let topic = topics.last().expect("topics");
    // One for each level.
    let producer_id = 5_000
        + i64::from(
            session
                .version::<FetchRequest>()
                .expect("Fetch has versions"),
        );

    // Producers whose records are old are forgotten at times of the broker's choice.
    let batch = Batch::of(count)
        .at(*NOW)
        .sequenced(producer_id, 0, sequence);
    let records = Records::Bytes(batch.encode());
    session.ask(label, &produce::request(-1, topic, 0, records));
}

fn other_groups(session: &mut Session, topics: &[Topic]) {
    GROUPS
        .iter()
        .for_each(|group| other_group(session, &topics[0], &(*group).into()));
    session.ask("list", &ListGroupsRequest::default());
}

fn other_group(session: &mut Session, topic: &Topic, group: &Str) {
    let member = Str::from("somebody");
    let named = |what: &str| format!("{what} {group}");
    let find = FindCoordinatorRequest {
        key: group.clone(),
        ..Default::default()
    };
    session.ask(&named("find"), &find);

    let find = FindCoordinatorRequest {
        coordinator_keys: vec![group.clone()],
        ..Default::default()
    };
    session.ask(&named("find the coordinator of"), &find);

    let join = groups::fitted(session, groups::join(group, &member));
    session.ask(&named("join"), &join);
    let sync = SyncGroupRequest {
        group_id: group.clone(),
        member_id: member.clone(),
        ..Default::default()
    };
    session.ask(&named("sync"), &sync);

    let protocol_type = Some("consumer".into());
    let protocol_name = Some("range".into());
    session.ask(
        &named("sync as is due"),
        &SyncGroupRequest {
            protocol_type,
            protocol_name,
            ..sync
        },
    );
    session.ask(&named("heartbeat"), &groups::heartbeat(group, 1, &member));
    groups::leave(session, &named("leave"), group, &member, None);
    session.ask(
        &named("commit"),
        &groups::commit(group, &[(&topic.0, topic.1)], 5, None),
    );

    groups::fetch(
        session,
        &named("committed"),
        group,
        Some(&[(&topic.0, topic.1)]),
        &[0],
    );
    groups::fetch(session, &named("all that is committed"), group, None, &[]);

    let partitions = vec![OffsetDeleteRequestPartition { partition_index: 0 }];
    let forgotten = OffsetDeleteRequestTopic {
        name: topic.0.clone(),
        partitions,
    };
    session.ask(
        &named("forget"),
        &OffsetDeleteRequest {
            group_id: group.clone(),
            topics: vec![forgotten],
        },
    );

    let describe = DescribeGroupsRequest {
        groups: vec![group.clone()],
        ..Default::default()
    };
    session.ask(&named("describe"), &describe);
    session.ask(
        &named("delete"),
        &DeleteGroupsRequest {
            groups_names: vec![group.clone()],
        },
    );
}

/// While the third broker is dead, and by way of one that is no controller.
fn administration(session: &mut Session, topics: &[Topic]) {
    let alone = &topics[0].0;
    let pairs = &topics[1].0;
    creations(session, alone);
    for (topic, election_type) in [(alone, 0), (pairs, 0), (alone, 1), (pairs, 1)] {
        // Version 0 knows the preferred leader alone.
        if election_type == 0 || session.version::<ElectLeadersRequest>() != Some(0) {
            let topic_partitions = Some(vec![TopicPartitions {
                topic: topic.clone(),
                partitions: vec![0, 1, 2],
            }]);
            let request = ElectLeadersRequest {
                election_type,
                topic_partitions,
                timeout_ms: 10_000,
            };
            session.ask(&format!("elect {topic} by {election_type}"), &request);
        }
    }

    moves(session, alone);
    configurations(session);
    for (topic, partition) in [(alone, 0), (alone, 1), (alone, 2), (pairs, 2)] {
        let topics = vec![AlterReplicaLogDirTopic {
            name: topic.clone(),
            partitions: vec![partition],
        }];
        let dirs = vec![AlterReplicaLogDir {
            path: "/nowhere".into(),
            topics,
        }];
        session.ask(
            &format!("another disk for {topic} {partition}"),
            &AlterReplicaLogDirsRequest { dirs },
        );
    }
}

fn creations(session: &mut Session, old: &Str) {
    let create =
        |session: &mut Session, label: &str, num_partitions, replication_factor, assignments| {
            let name = session.name("new");
            let configs = Vec::new();
            let topic = CreatableTopic {
                name,
                num_partitions,
                replication_factor,
                assignments,
                configs,
            };
            let request = CreateTopicsRequest {
                topics: vec![topic],
                timeout_ms: 10_000,
                validate_only: true,
            };
            session.ask(&format!("create {label}"), &request);
        };

    for replicas in 1..=4 {
        create(
            session,
            &format!("with {replicas} replicas"),
            2,
            replicas,
            Vec::new(),
        );
    }

    for brokers in [&[3][..], &[9], &[1, 3], &[1, 9], &[2, 2], &[-1], &[]] {
        let assignment = CreatableReplicaAssignment {
            partition_index: 0,
            broker_ids: brokers.to_vec(),
        };
        create(
            session,
            &format!("at {brokers:?}"),
            -1,
            -1,
            vec![assignment],
        );

        let assignments = Some(vec![CreatePartitionsAssignment {
            broker_ids: brokers.to_vec(),
        }]);
        let topic = CreatePartitionsTopic {
            name: old.clone(),
            count: 4,
            assignments,
        };
        let request = CreatePartitionsRequest {
            topics: vec![topic],
            timeout_ms: 10_000,
            validate_only: true,
        };
        session.ask(&format!("a partition more at {brokers:?}"), &request);
    }
}

/// Nothing arrives: who is to get a replica is dead, or there is none.
fn moves(session: &mut Session, topic: &Str) {
    for (step, to) in (1..).zip([
        Some(&[3][..]),
        None,
        Some(&[9]),
        Some(&[1, 3]),
        Some(&[3]),
        None,
        None,
    ]) {
        let replicas = to.map(<[i32]>::to_vec);
        let partitions = vec![ReassignablePartition {
            partition_index: 0,
            replicas,
        }];
        let topics = vec![ReassignableTopic {
            name: topic.clone(),
            partitions,
        }];
        let request = AlterPartitionReassignmentsRequest {
            timeout_ms: 10_000,
            topics,
            ..Default::default()
        };
        session.ask(&format!("step {step}: move to {to:?}"), &request);

        let list = ListPartitionReassignmentsRequest {
            timeout_ms: 10_000,
            topics: None,
        };
        session.ask(&format!("step {step}: on its way"), &list);
    }
}

fn configurations(session: &mut Session) {
    const KEY: &str = "log.cleaner.threads";
    for broker in ["1", "2", "3", "9", "-1", "x", ""] {
        for (resource_type, key, value) in [(4, KEY, "2"), (8, "root", "INFO")] {
            let alter =
                configs::incremental(resource_type, broker, &[(key, configs::SET, Some(value))]);
            let alter = IncrementalAlterConfigsRequest {
                validate_only: true,
                ..alter
            };
            session.ask(&format!("alter {key} of {broker}"), &alter);
        }

        let config = AlterableConfig {
            name: KEY.into(),
            value: Some("2".into()),
        };
        let resource_name = broker.into();
        let configs = vec![config];
        let resource = AlterConfigsResource {
            resource_type: 4,
            resource_name,
            configs,
        };
        let request = AlterConfigsRequest {
            resources: vec![resource],
            validate_only: true,
        };
        session.ask(&format!("alter all of {broker}"), &request);

        let resource_name = broker.into();
        let configuration_keys = Some(vec![KEY.into()]);
        let resource = DescribeConfigsResource {
            resource_type: 4,
            resource_name,
            configuration_keys,
        };
        let request = DescribeConfigsRequest {
            resources: vec![resource],
            ..Default::default()
        };
        session.ask(&format!("describe {broker}"), &request);
    }
}

fn forget_the_third(session: &mut Session, _: &[Topic]) {
    for broker_id in [9, -1, 3] {
        session.ask(
            &format!("unregister {broker_id}"),
            &UnregisterBrokerRequest { broker_id },
        );
    }
}
