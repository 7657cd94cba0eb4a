//! ConsumerGroupHeartbeat and ConsumerGroupDescribe, and the older group APIs on consumer groups.

use bytes::Bytes;
use ottla_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use ottla_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use ottla_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use ottla_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use ottla_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use ottla_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest as Heartbeat,
    CreatePartitionsRequest, DeleteGroupsRequest, DescribeGroupsRequest, JoinGroupRequest,
    ListGroupsRequest, OffsetDeleteRequest, OffsetFetchRequest, SyncGroupRequest,
};
use ottla_protocol::records::embedded::consumer_protocol_assignment::TopicPartition;
use ottla_protocol::records::embedded::{ConsumerProtocolAssignment, ConsumerProtocolSubscription};
use ottla_protocol::{ApiKey, Encoder, Message, Str, Uuid};

use crate::differential::session::Session;
use crate::differential::{configs, family, groups};

const GROUP_RESOURCE: i8 = 32;

#[test]
fn consumer_groups() {
    family(
        "consumer-groups",
        &[
            ApiKey::ConsumerGroupHeartbeat,
            ApiKey::ConsumerGroupDescribe,
        ],
        &[
            ("uniform", |session| two_members(session, "uniform")),
            ("range", |session| two_members(session, "range")),
            ("refusals", refusals),
            ("static", static_member),
            ("offsets", offsets),
            ("regex", regex),
            ("migration", migration),
        ],
    );
}

/// A group with these settings, whose coordinator is ready.
pub fn configured(session: &mut Session, settings: &[(&str, &str)]) -> Str {
    let group = session.name("group");
    groups::ready(session, &group);
    let operations: Vec<_> = settings
        .iter()
        .map(|(key, value)| (*key, 0, Some(*value)))
        .collect();
    let answer = session.quietly(&configs::incremental(GROUP_RESOURCE, &group, &operations));
    assert_eq!(answer.responses[0].error_code, 0, "{answer:?}");
    settle(session);
    group
}

/// Apache Kafka's coordinators hear of metadata after its partitions do, and before the next.
pub fn settle(session: &mut Session) {
    session.settle();
    session.settle();
}

/// The older APIs that see groups of every kind. The last deletes the group if it is empty.
pub fn administer(session: &mut Session, label: &str, group: &Str, topic: &Str) {
    let label = |step| format!("{label}: {step}");
    session.ask_at(&label("list"), &ListGroupsRequest::default(), 5);
    let filtered = ListGroupsRequest {
        states_filter: vec!["EMPTY".into()],
        types_filter: vec!["Consumer".into()],
    };
    session.ask_at(&label("list some"), &filtered, 5);
    session.ask_at(
        &label("as classic"),
        &DescribeGroupsRequest {
            groups: vec![group.clone()],
            ..Default::default()
        },
        6,
    );

    describe(session, &label("as consumer"), group);
    let partitions = vec![OffsetDeleteRequestPartition { partition_index: 0 }];
    let topics = vec![OffsetDeleteRequestTopic {
        name: topic.clone(),
        partitions,
    }];
    session.ask(
        &label("delete offset"),
        &OffsetDeleteRequest {
            group_id: group.clone(),
            topics,
        },
    );

    session.ask(
        &label("delete"),
        &DeleteGroupsRequest {
            groups_names: vec![group.clone()],
        },
    );
}

/// A commit of one partition by (member id, epoch), and a fetch of all.
pub fn commit(
    session: &mut Session,
    label: &str,
    group: &Str,
    by: (&str, i32),
    topic: &Str,
    partition: i32,
) {
    let mut commit = groups::commit(group, &[(topic, Uuid::ZERO)], by.1.abs().into(), None);
    commit.member_id = by.0.into();
    commit.generation_id_or_member_epoch = by.1;
    commit.topics[0].partitions[0].partition_index = partition;
    for version in [8, 9] {
        session.ask_at(&format!("{label}: commit"), &commit, version);
    }

    let member_id = (!by.0.is_empty()).then(|| by.0.into());
    let group = OffsetFetchRequestGroup {
        group_id: group.clone(),
        member_id,
        member_epoch: by.1,
        topics: None,
    };
    session.ask_at(
        &format!("{label}: fetch"),
        &OffsetFetchRequest {
            groups: vec![group],
            ..Default::default()
        },
        9,
    );
}

fn describe(session: &mut Session, label: &str, group: &Str) {
    session.ask(
        label,
        &ConsumerGroupDescribeRequest {
            group_ids: vec![group.clone()],
            include_authorized_operations: true,
        },
    );
}

/// A group that assigns at once, and its topic of four partitions.
struct Stage {
    group: Str,
    topic: Str,
    topic_id: Uuid,
}

impl Stage {
    fn new(session: &mut Session) -> Self {
        let (topic, topic_id) = session.topic("topic", 4, &[]);
        let settings = [
            ("consumer.assignment.interval.ms", "0"),
            ("consumer.heartbeat.interval.ms", "6000"),
        ];
        Self {
            group: configured(session, &settings),
            topic,
            topic_id,
        }
    }

    fn beat(&self, member: &str, member_epoch: i32) -> Heartbeat {
        Heartbeat {
            group_id: self.group.clone(),
            member_id: member.into(),
            member_epoch,
            ..Default::default()
        }
    }

    fn owning(&self, member: &str, epoch: i32, partitions: &[i32]) -> Heartbeat {
        let owned = TopicPartitions {
            topic_id: self.topic_id,
            partitions: partitions.to_vec(),
        };
        Heartbeat {
            topic_partitions: Some(vec![owned]),
            ..self.beat(member, epoch)
        }
    }

    fn join(&self, member: &str) -> Heartbeat {
        Heartbeat {
            rebalance_timeout_ms: 60_000,
            subscribed_topic_names: Some(vec![self.topic.clone()]),
            topic_partitions: Some(Vec::new()),
            ..self.beat(member, 0)
        }
    }
}

fn two_members(session: &mut Session, assignor: &str) {
    let it = Stage::new(session);
    session.ask(
        "a joins",
        &Heartbeat {
            server_assignor: Some(assignor.into()),
            ..it.join("a")
        },
    );
    session.ask("a confirms", &it.owning("a", 2, &[0, 1, 2, 3]));
    session.ask(
        "b joins",
        &Heartbeat {
            rack_id: Some("rack".into()),
            ..it.join("b")
        },
    );

    session.ask("a is to revoke", &it.beat("a", 2));
    session.ask("a has not yet", &it.owning("a", 2, &[0, 1, 2]));
    session.ask("b waits", &it.beat("b", 3));
    describe(session, "reconciling", &it.group);
    session.ask("a has revoked", &it.owning("a", 2, &[0, 1]));
    session.ask("a missed the answer", &it.owning("a", 2, &[0, 1]));
    session.ask("an old epoch with more", &it.owning("a", 2, &[0, 1, 2]));
    session.ask("an epoch to come", &it.beat("a", 9));
    session.ask("b gets them", &it.beat("b", 3));
    session.ask("a joins again", &it.join("a"));
    describe(session, "stable", &it.group);
    session.ask("a leaves", &it.beat("a", -1));
    describe(session, "assigning", &it.group);
    session.ask("b gets all", &it.beat("b", 3));

    let topics = vec![CreatePartitionsTopic {
        name: it.topic.clone(),
        count: 6,
        assignments: None,
    }];
    session.quietly(&CreatePartitionsRequest {
        topics,
        timeout_ms: 10_000,
        validate_only: false,
    });
    settle(session);
    session.ask("more partitions", &it.beat("b", 4));
    session.ask(
        "no topics",
        &Heartbeat {
            subscribed_topic_names: Some(Vec::new()),
            ..it.beat("b", 5)
        },
    );
    session.ask("nothing owned", &it.owning("b", 5, &[]));
    session.ask("b leaves", &it.beat("b", -1));
    describe(session, "empty", &it.group);
}

fn refusals(session: &mut Session) {
    let it = Stage::new(session);
    for (label, request) in [
        (
            "no group id",
            Heartbeat {
                group_id: " ".into(),
                ..it.join("a")
            },
        ),
        (
            "empty instance",
            Heartbeat {
                instance_id: Some("".into()),
                ..it.join("a")
            },
        ),
        (
            "empty rack",
            Heartbeat {
                rack_id: Some("".into()),
                ..it.join("a")
            },
        ),
        (
            "no timeout",
            Heartbeat {
                rebalance_timeout_ms: -1,
                ..it.join("a")
            },
        ),
        (
            "no partitions",
            Heartbeat {
                topic_partitions: None,
                ..it.join("a")
            },
        ),
        (
            "no topics",
            Heartbeat {
                subscribed_topic_names: None,
                ..it.join("a")
            },
        ),
        (
            "assignor",
            Heartbeat {
                server_assignor: Some("best".into()),
                ..it.join("a")
            },
        ),
        (
            "open group",
            Heartbeat {
                subscribed_topic_regex: Some("(a".into()),
                ..it.join("a")
            },
        ),
        (
            "open class",
            Heartbeat {
                subscribed_topic_regex: Some("[".into()),
                ..it.join("a")
            },
        ),
        (
            "star",
            Heartbeat {
                subscribed_topic_regex: Some("*a".into()),
                ..it.join("a")
            },
        ),
        ("not static", it.beat("a", -2)),
        ("no such epoch", it.beat("a", -3)),
        ("beat without a group", it.beat("a", 1)),
        ("leave without a group", it.beat("a", -1)),
        ("no member id", it.join("")),
        (
            "empty subscription",
            Heartbeat {
                subscribed_topic_names: Some(Vec::new()),
                ..it.join("a")
            },
        ),
        ("a stranger beats", it.beat("x", 1)),
        ("a stranger leaves", it.beat("x", -1)),
    ] {
        session.ask(label, &request);
    }
    describe(session, "unknown", &session.name("unknown"));
    describe(session, "nameless", &Str::default());
}

fn static_member(session: &mut Session) {
    let it = Stage::new(session);
    let fixed = |request| Heartbeat {
        instance_id: Some("one".into()),
        ..request
    };
    session.ask("a joins", &fixed(it.join("a")));
    session.ask("b comes too early", &fixed(it.join("b")));
    session.ask(
        "another instance",
        &Heartbeat {
            instance_id: Some("two".into()),
            ..it.beat("a", 2)
        },
    );

    session.ask("a is away", &fixed(it.beat("a", -2)));
    describe(session, "away", &it.group);
    session.ask("b takes its place", &fixed(it.join("b")));
    session.ask("a is fenced", &fixed(it.beat("a", 2)));
    describe(session, "back", &it.group);
    groups::leave(session, "removed", &it.group, &"b".into(), Some("one"));
    describe(session, "empty", &it.group);
}

fn offsets(session: &mut Session) {
    let it = Stage::new(session);
    commit(session, "a simple group", &it.group, ("", -1), &it.topic, 1);
    session.ask("a beat in a simple group", &it.beat("a", 1));
    for request in [
        it.join("a"),
        it.join("b"),
        it.beat("a", 2),
        it.owning("a", 2, &[0, 1]),
    ] {
        session.quietly(&request);
    }

    for (label, by, partition) in [
        ("present epoch", ("a", 3), 0),
        ("older, kept", ("a", 2), 0),
        ("older, revoked", ("a", 2), 3),
        ("before it was assigned", ("a", 1), 0),
        ("newer", ("a", 4), 0),
        ("stranger", ("x", 3), 0),
        ("administrator", ("", -1), 0),
    ] {
        commit(session, label, &it.group, by, &it.topic, partition);
    }

    administer(session, "living", &it.group, &it.topic);
    session.quietly(&it.beat("a", -1));
    session.quietly(&it.beat("b", -1));
    commit(session, "empty", &it.group, ("", -1), &it.topic, 2);
    administer(session, "empty", &it.group, &it.topic);
    administer(session, "deleted", &it.group, &it.topic);
}

/// Apache Kafka matches in the background, so only the outcome is compared.
fn regex(session: &mut Session) {
    let it = Stage::new(session);
    let subscribed_topic_regex = Some(session.name("t.p[a-z]+"));
    let join = Heartbeat {
        subscribed_topic_names: None,
        subscribed_topic_regex,
        ..it.join("a")
    };
    session.until("matched topics", |session| {
        session.quietly(&join).assignment?.topic_partitions.pop()
    });
    describe(session, "matched", &it.group);
}

fn embedded(message: &impl Message) -> Bytes {
    let mut encoder = Encoder::new();
    encoder.put_i16(1);
    message
        .encode(&mut encoder, 1)
        .and_then(|()| encoder.into_bytes())
        .expect("a small message")
}

/// A classic member joins and syncs; as a leader it takes all partitions.
fn classic_round(session: &mut Session, label: &str, it: &Stage, member_id: &Str) -> (Str, i32) {
    let mut join = groups::join(&it.group, member_id);
    join.protocols[0].metadata = embedded(&ConsumerProtocolSubscription {
        topics: vec![it.topic.clone()],
        ..Default::default()
    });

    let joined = session
        .ask_at(&format!("{label}: join"), &join, 3)
        .expect("an answer");
    let assigned_partitions = vec![TopicPartition {
        topic: it.topic.clone(),
        partitions: vec![0, 1, 2, 3],
    }];
    let assignment = embedded(&ConsumerProtocolAssignment {
        assigned_partitions,
        user_data: None,
    });
    let sync = SyncGroupRequest {
        group_id: it.group.clone(),
        generation_id: joined.generation_id,
        member_id: joined.member_id.clone(),
        assignments: vec![SyncGroupRequestAssignment {
            member_id: joined.member_id.clone(),
            assignment,
        }],
        ..Default::default()
    };

    let synced = session
        .ask_at(&format!("{label}: sync"), &sync, 4)
        .expect("an answer");
    session
        .transcript
        .say(label, "assignment", &format!("{:?}", synced.assignment));
    (joined.member_id, joined.generation_id)
}

fn migration(session: &mut Session) {
    let it = Stage::new(session);
    let (old, generation) = classic_round(session, "classic", &it, &Str::default());
    describe(session, "a classic group", &it.group);
    session.ask("upgrade", &it.join("new"));
    session.ask(
        "the old member is told",
        &groups::heartbeat(&it.group, generation, &old),
    );

    let (_, generation) = classic_round(session, "mixed", &it, &old);
    session.ask("the new member gets its part", &it.beat("new", 2));
    session.ask(
        "the old member rests",
        &groups::heartbeat(&it.group, generation, &old),
    );
    session.ask("another generation", &groups::heartbeat(&it.group, 7, &old));
    session.ask(
        "not a classic member",
        &groups::heartbeat(&it.group, 2, &"new".into()),
    );

    let join = groups::join(&it.group, &Str::default());
    session.ask_at("an id is required", &join, 9);
    session.ask_at(
        "not a consumer",
        &JoinGroupRequest {
            protocol_type: "connect".into(),
            ..join
        },
        9,
    );
    commit(
        session,
        "old member",
        &it.group,
        (&old, generation),
        &it.topic,
        0,
    );

    commit(
        session,
        "old member, too new",
        &it.group,
        (&old, 7),
        &it.topic,
        0,
    );
    session.ask("downgrade", &it.beat("new", -1));
    session.ask(
        "the old member is told again",
        &groups::heartbeat(&it.group, generation, &old),
    );
    classic_round(session, "classic again", &it, &old);
    administer(session, "classic again", &it.group, &it.topic);
}
