//! StreamsGroupHeartbeat and StreamsGroupDescribe.

use ottla_protocol::messages::streams_group_heartbeat_request::{
    CopartitionGroup, KeyValue, Subtopology, TaskIds, TaskOffset, TopicInfo, Topology,
};
use ottla_protocol::messages::{
    StreamsGroupDescribeRequest, StreamsGroupHeartbeatRequest as Heartbeat,
    StreamsGroupTopologyDescriptionUpdateRequest,
};
use ottla_protocol::{ApiKey, Str};

use crate::differential::consumer_groups::{administer, commit, configured, settle};
use crate::differential::family;
use crate::differential::session::Session;

const AT_ONCE: &[(&str, &str)] = &[
    ("streams.assignment.interval.ms", "0"),
    ("streams.initial.rebalance.delay.ms", "0"),
    ("streams.num.standby.replicas", "1"),
];

#[test]
fn streams_groups() {
    family(
        "streams-groups",
        &[ApiKey::StreamsGroupHeartbeat, ApiKey::StreamsGroupDescribe],
        &[
            ("life", life),
            ("refusals", refusals),
            ("obstacles", obstacles),
            ("static", static_members),
        ],
    );
}

/// Reads `input`, repartitions it, and counts.
fn counting(session: &Session) -> Topology {
    let topic_configs = vec![KeyValue {
        key: "cleanup.policy".into(),
        value: "compact".into(),
    }];
    let reading = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec![session.name("input")],
        repartition_sink_topics: vec![session.name("repartition")],
        ..Default::default()
    };
    let counting = Subtopology {
        subtopology_id: "1".into(),
        repartition_source_topics: vec![TopicInfo {
            name: session.name("repartition"),
            ..Default::default()
        }],
        state_changelog_topics: vec![TopicInfo {
            name: session.name("changelog"),
            topic_configs,
            ..Default::default()
        }],
        ..Default::default()
    };
    Topology {
        epoch: 1,
        subtopologies: vec![reading, counting],
    }
}

fn beat(group: &Str, member: &str, member_epoch: i32) -> Heartbeat {
    Heartbeat {
        group_id: group.clone(),
        member_id: member.into(),
        member_epoch,
        ..Default::default()
    }
}

/// With one partition of these subtopologies as its active tasks.
fn owning(request: Heartbeat, subtopologies: &[&str], partition: i32) -> Heartbeat {
    let active = subtopologies.iter().map(|id| TaskIds {
        subtopology_id: (*id).into(),
        partitions: vec![partition],
    });
    Heartbeat {
        active_tasks: Some(active.collect()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..request
    }
}

fn join(group: &Str, member: &str, topology: &Topology) -> Heartbeat {
    Heartbeat {
        rebalance_timeout_ms: 60_000,
        topology: Some(topology.clone()),
        process_id: Some(format!("process-{member}").into()),
        client_tags: Some(vec![KeyValue {
            key: "zone".into(),
            value: member.into(),
        }]),
        ..owning(beat(group, member, 0), &[], 0)
    }
}

fn describe(session: &mut Session, label: &str, group: &Str) {
    session.ask(
        label,
        &StreamsGroupDescribeRequest {
            group_ids: vec![group.clone()],
            include_authorized_operations: true,
            include_topology_description: true,
        },
    );
}

fn life(session: &mut Session) {
    let group = &configured(session, AT_ONCE);
    let topology = counting(session);
    session.ask("no input", &join(group, "a", &topology));
    describe(session, "not ready", group);
    let (input, _) = session.topic("input", 2, &[]);
    session.topic("repartition", 2, &[]);
    settle(session);
    session.ask("no changelog", &beat(group, "a", 2));
    settle(session);
    session.ask("all tasks", &beat(group, "a", 3));
    describe(session, "stable", group);
    session.ask("no such task", &owning(beat(group, "a", 4), &["0"], 2));
    session.ask(
        "no such subtopology",
        &owning(beat(group, "a", 4), &["7"], 0),
    );

    session.ask(
        "a newer topology",
        &join(
            group,
            "b",
            &Topology {
                epoch: 2,
                ..topology.clone()
            },
        ),
    );
    session.ask(
        "an older topology",
        &join(
            group,
            "b",
            &Topology {
                epoch: 0,
                ..topology
            },
        ),
    );

    session.ask("a is to revoke", &beat(group, "a", 4));
    describe(session, "reconciling", group);
    session.quietly(&owning(beat(group, "a", 4), &["0", "1"], 0));
    session.quietly(&beat(group, "a", 5));
    session.ask("b gets its tasks", &beat(group, "b", 5));
    describe(session, "with standbys", group);
    session.ask("fenced", &beat(group, "a", 2));
    commit(session, "older, kept", group, ("a", 4), &input, 0);
    commit(session, "older, revoked", group, ("a", 4), &input, 1);
    administer(session, "living", group, &input);
    session.ask(
        "b stops all",
        &Heartbeat {
            shutdown_application: true,
            ..beat(group, "b", -1)
        },
    );

    session.ask("a is told", &beat(group, "a", 5));
    session.ask("a leaves", &beat(group, "a", -1));
    describe(session, "empty", group);
    administer(session, "empty", group, &input);
    describe(session, "deleted", group);
}

fn static_members(session: &mut Session) {
    for stem in ["input", "repartition", "changelog"] {
        session.topic(stem, 1, &[]);
    }

    let settings = [
        AT_ONCE,
        &[("streams.rack.aware.assignment.tags", "zone,rack")],
    ]
    .concat();
    let group = &configured(session, &settings);
    let topology = counting(session);
    let fixed = |request| Heartbeat {
        instance_id: Some("one".into()),
        ..request
    };
    let successor = fixed(Heartbeat {
        member_id: "b".into(),
        ..join(group, "a", &topology)
    });

    session.ask("a joins", &fixed(join(group, "a", &topology)));
    session.ask("b is early", &successor);
    session.ask("a is away", &fixed(beat(group, "a", -2)));
    session.ask("b takes over", &successor);
    session.ask("a is fenced", &fixed(beat(group, "a", 2)));

    let at = |offset| {
        Some(vec![TaskOffset {
            subtopology_id: "1".into(),
            partition: 0,
            offset,
        }])
    };
    session.ask(
        "offsets",
        &Heartbeat {
            task_offsets: at(5),
            ..fixed(beat(group, "b", 2))
        },
    );

    session.ask(
        "end offsets",
        &Heartbeat {
            task_end_offsets: at(9),
            ..fixed(beat(group, "b", 2))
        },
    );
    describe(session, "with offsets", group);
    session.ask(
        "a description",
        &StreamsGroupTopologyDescriptionUpdateRequest::default(),
    );
    session.ask("b leaves", &fixed(beat(group, "b", -1)));
}

fn refusals(session: &mut Session) {
    session.topic("input", 2, &[]);
    let group = &configured(session, AT_ONCE);
    let topology = counting(session);
    let valid = || join(group, "a", &topology);
    let with = |change: fn(&mut [Subtopology])| {
        let mut topology = topology.clone();
        change(&mut topology.subtopologies);
        join(group, "a", &topology)
    };

    for (label, request) in [
        ("no member id", join(group, "", &topology)),
        (
            "no instance id",
            Heartbeat {
                instance_id: Some("".into()),
                ..valid()
            },
        ),
        (
            "no timeout",
            Heartbeat {
                rebalance_timeout_ms: -1,
                ..valid()
            },
        ),
        (
            "no topology",
            Heartbeat {
                topology: None,
                ..valid()
            },
        ),
        (
            "a late topology",
            Heartbeat {
                member_epoch: 1,
                ..valid()
            },
        ),
        ("tasks at the start", owning(valid(), &["0"], 0)),
        (
            "some tasks",
            Heartbeat {
                active_tasks: Some(Vec::new()),
                ..beat(group, "a", 1)
            },
        ),
        ("no such epoch", beat(group, "a", -3)),
        ("beat without a group", beat(group, "a", 1)),
        ("leave without a group", beat(group, "a", -1)),
        (
            "regex",
            with(|all| all[0].source_topic_regex.push("a.*".into())),
        ),
        (
            "internal",
            with(|all| all[0].source_topics.push("__consumer_offsets".into())),
        ),
        (
            "no name",
            with(|all| all[0].source_topics.push("a b".into())),
        ),
        (
            "sized changelog",
            with(|all| all[1].state_changelog_topics[0].partitions = 2),
        ),
        (
            "never written",
            with(|all| all[0].repartition_sink_topics.clear()),
        ),
        ("no way in", with(|all| all[0].source_topics.clear())),
    ] {
        session.ask(label, &request);
    }
}

/// Each in a group of its own, which waits for more members as well.
fn obstacles(session: &mut Session) {
    session.topic("input", 2, &[]);
    let (wider, _) = session.topic("wider", 3, &[]);
    settle(session);
    let [mut joined, mut fixed, mut existing] = [(); 3].map(|()| counting(session));
    joined.subtopologies[0].source_topics.push(wider.clone());
    joined.subtopologies[0]
        .copartition_groups
        .push(CopartitionGroup {
            source_topics: vec![0, 1],
            ..Default::default()
        });

    let second = &mut fixed.subtopologies[1];
    second.source_topics.push(wider.clone());
    second.repartition_source_topics[0].partitions = 5;
    second.copartition_groups.push(CopartitionGroup {
        source_topics: vec![0],
        repartition_source_topics: vec![0],
        ..Default::default()
    });
    existing.subtopologies[1].state_changelog_topics[0].name = wider;
    for (label, topology) in [("joined", joined), ("fixed", fixed), ("existing", existing)] {
        let group = session.name(label);
        crate::differential::groups::ready(session, &group);
        session.ask(label, &join(&group, "a", &topology));
    }
}
