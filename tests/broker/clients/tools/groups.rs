//! The tools of groups and transactions, on living members and on open, committed and aborted
//! transactions. Halfway each broker takes over the other's directory, so the rest shows that the
//! coordinators' records go both ways.

use std::time::Duration;

use ottla_protocol::Request;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::streams_group_heartbeat_request::{Subtopology, TopicInfo, Topology};
use ottla_protocol::messages::{
    ConsumerGroupHeartbeatRequest, EndTxnRequest, FindCoordinatorRequest, InitProducerIdRequest,
    OffsetCommitRequest, ProduceRequest, ShareGroupHeartbeatRequest, StreamsGroupHeartbeatRequest,
};
use ottla_tests::batch::Batch;
use ottla_tests::peer::{Kind, Peer};
use ottla_tests::wait::Wait;
use ottla_tests::wire::Wire;

use super::every::{all_java, all_own, prepare};
use super::steps::{Family, OTHERWISE};

/// Members stay without heartbeats, and get their assignments at once.
const PATIENT: &[(&str, &str)] = &[
    // The records have old timestamps.
    ("log.retention.ms", "-1"),
    ("group.consumer.session.timeout.ms", "3600000"),
    ("group.consumer.max.session.timeout.ms", "3600000"),
    ("group.consumer.assignment.interval.ms", "0"),
    ("group.share.session.timeout.ms", "3600000"),
    ("group.share.max.session.timeout.ms", "3600000"),
    ("group.share.assignment.interval.ms", "0"),
    ("group.streams.session.timeout.ms", "3600000"),
    ("group.streams.max.session.timeout.ms", "3600000"),
    ("group.streams.assignment.interval.ms", "0"),
    ("group.streams.initial.rebalance.delay.ms", "0"),
];

const ALL: Family = Family {
    tool: "kafka-groups",
    class: "org.apache.kafka.tools.GroupsCommand",
    is_unordered: true,
    steps: &["--list", "--list --consumer", "--list --streams"],
    ..OTHERWISE
};

const CONSUMERS: Family = Family {
    tool: "kafka-consumer-groups",
    class: "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand",
    steps: &[
        "--list --type --state",
        "--describe --group readers --verbose",
        "--describe --group readers --members",
        "--describe --group readers --members --verbose",
        "--describe --group readers --state --verbose",
        "--describe --group busy",
        "--reset-offsets --group readers --topic t --to-earliest --execute",
        "--delete-offsets --group readers --topic t",
        "--delete --group readers",
    ],
    ..ALL
};

const STREAMS: Family = Family {
    tool: "kafka-streams-groups",
    class: "org.apache.kafka.tools.streams.StreamsGroupCommand",
    steps: &[
        "--list",
        "--list --state",
        "--list --state empty,NotReady",
        "--describe --all-groups",
        "--describe --group busy --offsets --verbose",
        "--describe --group busy --members",
        "--describe --group busy --members --verbose",
        "--describe --all-groups --state",
        "--describe --group busy --state --verbose",
        "--describe --group readers",
        "--describe",
        "--group busy",
        "--list --execute",
        "--delete --group busy --group readers",
        "--delete-offsets --group busy --input-topic t:0",
        "--delete-offsets --group busy",
        "--reset-offsets --group busy --all-input-topics --to-latest --execute",
        "--reset-offsets --group idle --all-input-topics --to-latest",
        "--reset-offsets --group idle --all-input-topics --to-latest --dry-run",
        "--reset-offsets --group idle --input-topic t:0 --shift-by 1 --execute --export",
        "--reset-offsets --group idle --input-topic one --to-earliest --dry-run",
    ],
    ..ALL
};

const SHARES: Family = Family {
    tool: "kafka-share-groups",
    class: "org.apache.kafka.tools.consumer.group.ShareGroupCommand",
    steps: &[
        "--reset-offsets --group queue --topic t --topic one:0 --to-earliest --execute",
        "--reset-offsets --group spare --topic t:1 --to-latest --execute",
        "--list",
        "--list --state empty",
        "--describe --all-groups --verbose",
        "--describe --all-groups --state",
        "--describe --all-groups --members",
        "--describe --group readers",
        "--describe",
        "--reset-offsets --group queue --all-topics --to-latest --dry-run",
        "--reset-offsets --group queue --topic t --to-datetime 2001-01-01T00:00:00.000 --dry-run",
        "--reset-offsets --group queue --topic t:9 --to-latest --dry-run",
        "--reset-offsets --group readers --topic t:0 --to-latest --execute",
        "--delete-offsets --group queue --topic one --topic none",
        "--delete-offsets --group workers --topic t",
        "--delete --group spare --group workers --group readers",
        "--describe --group queue",
    ],
    ..ALL
};

const TRANSACTIONS: Family = Family {
    tool: "kafka-transactions",
    class: "org.apache.kafka.tools.TransactionsCommand",
    steps: &[
        "list",
        "list --transactional-id-pattern op.*",
        "describe --transactional-id none",
        "describe-producers --topic t --partition 0",
        "find-hanging --topic paid",
    ],
    ..ALL
};

const READERS: Family = Family {
    tool: "kafka-console-consumer",
    steps: &[
        "--topic paid --partition 0 --offset 0 --isolation-level read_committed --max-messages 2 \
              --formatter-property print.offset=true --formatter-property print.value=false",
    ],
    ..ALL
};

const DELETIONS: Family = Family {
    steps: &[
        "--reset-offsets --group idle --input-topic t --to-offset 1 --execute --delete-internal-topic none",
        "--delete-offsets --group idle --all-input-topics",
        "--delete --all-groups --delete-all-internal-topics",
        "--list",
    ],
    ..STREAMS
};

#[test]
#[ignore = "needs clients in other languages"]
fn groups_look_the_same_and_their_directories_go_both_ways() {
    let [mut first, mut second] = [Kind::Kafka; 2].map(|kind| Peer::start(kind, PATIENT));
    assert!(second.stop());
    second.hand_over(Kind::Ottla, PATIENT);
    [&first, &second].into_iter().for_each(populate);
    let mut differences = compare(
        &first,
        &second,
        &[ALL, CONSUMERS, STREAMS, SHARES, TRANSACTIONS],
    );
    assert!(first.stop() && second.stop());

    first.hand_over(Kind::Ottla, PATIENT);
    second.hand_over(Kind::Kafka, PATIENT);
    for peer in [&first, &second] {
        // The revocation that one broker began ends at the other.
        let confirmed = ConsumerGroupHeartbeatRequest {
            member_epoch: 2,
            ..reader("readers", "a")
        };
        until(peer, &confirmed, 1, |answer| answer.error_code == 0);
        ["busy", "idle"].into_iter().for_each(|group| {
            let stranger = StreamsGroupHeartbeatRequest {
                member_id: "x".into(),
                ..leaving(group)
            };
            until(peer, &stranger, 0, |answer| answer.error_message.is_some());
        });
    }

    differences.extend(compare(
        &second,
        &first,
        &[
            ALL,
            CONSUMERS,
            STREAMS,
            SHARES,
            TRANSACTIONS,
            DELETIONS,
            ALL,
        ],
    ));

    for peer in [&first, &second] {
        // The transaction that one broker began is committed at the other.
        end_transaction(peer, "open", 2, true);
        assert_eq!(
            all_own(peer, &READERS)[0].out,
            "Offset:2\nOffset:4",
            "{:?}",
            peer.kind()
        );
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

fn compare(kafka: &Peer, ottla: &Peer, families: &[Family]) -> Vec<String> {
    let said = families.iter().flat_map(|it| {
        it.steps
            .iter()
            .zip(all_java(kafka, it))
            .zip(all_own(ottla, it))
    });
    let differing = said.filter(|((_, expected), found)| expected != found);
    differing
        .map(|((step, expected), found)| format!("{step}\n  {expected:?}\n  {found:?}"))
        .collect()
}

/// `readers` is in the middle of a rebalance and `gone` was deleted; `busy` and `idle` are stream
/// applications, with and without a member.
fn populate(peer: &Peer) {
    prepare(peer);
    until(peer, &FindCoordinatorRequest::default(), 3, |answer| {
        answer.error_code == 0
    });
    for group in ["readers", "gone", "busy", "idle"] {
        let partition = |partition_index| OffsetCommitRequestPartition {
            partition_index,
            committed_offset: 2,
            ..Default::default()
        };
        let topic = OffsetCommitRequestTopic {
            name: "t".into(),
            partitions: [0, 1].map(partition).into(),
            ..Default::default()
        };
        let commit = OffsetCommitRequest {
            group_id: group.into(),
            topics: vec![topic],
            ..Default::default()
        };
        until(peer, &commit, 9, |answer| {
            answer.topics[0].partitions[0].error_code == 0
        });
    }

    for request in [
        reader("readers", "a"),
        ConsumerGroupHeartbeatRequest {
            instance_id: Some("fixed".into()),
            ..reader("readers", "b")
        },
        ConsumerGroupHeartbeatRequest {
            member_epoch: 2,
            topic_partitions: None,
            ..reader("readers", "a")
        },
        ConsumerGroupHeartbeatRequest {
            subscribed_topic_regex: Some("o.e".into()),
            ..reader("gone", "a")
        },
        ConsumerGroupHeartbeatRequest {
            member_epoch: -1,
            ..reader("gone", "a")
        },
    ] {
        until(peer, &request, 1, |answer| answer.error_code == 0);
    }

    all_own(
        peer,
        &Family {
            steps: &["--delete --group gone"],
            ..CONSUMERS
        },
    );
    for group in ["busy", "idle"] {
        until(peer, &application(group), 0, |answer| {
            answer.active_tasks.iter().flatten().count() == 1
        });
    }

    until(peer, &leaving("idle"), 0, |answer| answer.error_code == 0);
    let worker = ShareGroupHeartbeatRequest {
        group_id: "workers".into(),
        member_id: "a".into(),
        subscribed_topic_names: Some(vec!["t".into()]),
        ..Default::default()
    };
    until(peer, &worker, 1, |answer| {
        answer
            .assignment
            .iter()
            .any(|it| !it.topic_partitions.is_empty())
    });
    transact(peer);
}

/// One record each of an aborted, a committed and an open transaction, by the producers 0, 1 and 2.
fn transact(peer: &Peer) {
    all_own(
        peer,
        &Family {
            tool: "kafka-topics",
            steps: &["--create --topic paid --partitions 1"],
            ..ALL
        },
    );
    until(
        peer,
        &FindCoordinatorRequest {
            key_type: 1,
            ..Default::default()
        },
        3,
        |it| it.error_code == 0,
    );

    for (producer, id) in (0..).zip(["aborted", "committed", "open"]) {
        let transactional_id = Some(id.into());
        let init = InitProducerIdRequest {
            transactional_id,
            transaction_timeout_ms: 900_000,
            ..Default::default()
        };
        until(peer, &init, 4, |answer| answer.error_code == 0);

        let records = Batch {
            attributes: 1 << 4,
            ..Batch::of(1)
        }
        .sequenced(producer, 0, 0)
        .encode()
        .into();
        let partition_data = vec![PartitionProduceData { index: 0, records }];
        let topic_data = vec![TopicProduceData {
            name: "paid".into(),
            partition_data,
            ..Default::default()
        }];
        let produce = ProduceRequest {
            transactional_id: init.transactional_id,
            acks: -1,
            timeout_ms: 10_000,
            topic_data,
        };

        until(peer, &produce, 12, |answer| {
            answer.responses[0].partition_responses[0].error_code == 0
        });
        if id != "open" {
            end_transaction(peer, id, producer, id == "committed");
        }
    }
}

fn end_transaction(peer: &Peer, id: &str, producer_id: i64, committed: bool) {
    let end = EndTxnRequest {
        transactional_id: id.into(),
        producer_id,
        producer_epoch: 0,
        committed,
    };
    // The repetition succeeds once the marker is written.
    (0..2).for_each(|_| until(peer, &end, 5, |answer| answer.error_code == 0));
}

fn reader(group: &str, member: &str) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id: group.into(),
        member_id: member.into(),
        rebalance_timeout_ms: 3_600_000,
        subscribed_topic_names: Some(vec!["t".into()]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    }
}

fn leaving(group: &str) -> StreamsGroupHeartbeatRequest {
    StreamsGroupHeartbeatRequest {
        group_id: group.into(),
        member_id: "a".into(),
        member_epoch: -1,
        ..Default::default()
    }
}

fn application(group: &str) -> StreamsGroupHeartbeatRequest {
    let changelog = TopicInfo {
        name: format!("{group}-counts-changelog").into(),
        ..Default::default()
    };
    let subtopology = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["t".into()],
        state_changelog_topics: vec![changelog],
        ..Default::default()
    };
    StreamsGroupHeartbeatRequest {
        member_epoch: 0,
        rebalance_timeout_ms: 3_600_000,
        topology: Some(Topology {
            epoch: 0,
            subtopologies: vec![subtopology],
        }),
        process_id: Some("process".into()),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..leaving(group)
    }
}

fn until<R: Request>(
    peer: &Peer,
    request: &R,
    version: i16,
    is_good: impl Fn(&R::Response) -> bool,
) {
    let mut wire = Wire::connect(peer.address()).expect("a broker");
    let mut last = None;
    let was_good = Wait::up_to(Duration::from_secs(60)).every_ms(20).until(|| {
        let answer = wire.call(request, version).expect("an answer");
        let was_good = is_good(&answer);
        last = Some(answer);
        was_good
    });
    assert!(was_good, "{:?}: {last:?}", peer.kind());
}
