//! The bounds that no array of a request reaches by itself: they take a certain name or number.

use ottla_protocol::messages::*;
use ottla_protocol::{ErrorCode, Str};

use crate::heap;
use crate::request_bounds::node::{
    ALL_OPERATIONS, Client, Node, TOPIC, TOPIC_RESOURCE, acl, streams_join,
};

fn describe_configs(
    node: &mut Node,
    resource_type: i8,
    names: impl Iterator<Item = String>,
) -> Vec<i16> {
    let resources = names.map(|name| describe_configs_request::DescribeConfigsResource {
        resource_type,
        resource_name: name.into(),
        configuration_keys: None,
    });
    let asked = DescribeConfigsRequest {
        resources: resources.collect(),
        ..Default::default()
    };
    node.ask(Client::Admin, 4, &asked)
        .results
        .iter()
        .map(|result| result.error_code)
        .collect()
}

#[test]
fn a_broker_is_described_twice_however_its_id_is_spelled() {
    let spellings = (1..20).map(|width| format!("{:0width$}", 1));
    assert_eq!(describe_configs(&mut Node::new(), 4, spellings), [0, 0]);
}

#[test]
fn the_defaults_of_two_thousand_names_are_described_at_once() {
    let errors = describe_configs(
        &mut Node::new(),
        16,
        (0..2_001).map(|number| number.to_string()),
    );
    assert_eq!(errors[1_999..], [0, ErrorCode::InvalidRequest.code()]);
}

#[test]
fn only_the_first_megabyte_of_error_messages_is_sent() {
    let topic = describe_producers_request::TopicRequest {
        name: "?".repeat(249).into(),
        partition_indexes: (0..10_000).collect(),
    };
    let answer = Node::new().ask(
        Client::Admin,
        0,
        &DescribeProducersRequest {
            topics: vec![topic],
        },
    );
    let partitions = &answer.topics[0].partitions;
    let invalid = ErrorCode::InvalidTopicException.code();
    assert!(
        partitions
            .iter()
            .map(|one| (one.partition_index, one.error_code))
            .eq((0..10_000).map(|index| (index, invalid)))
    );

    let bytes: usize = partitions
        .iter()
        .flat_map(|partition| &partition.error_message)
        .map(|message| message.len())
        .sum();
    assert!((1_000_000..=1 << 20).contains(&bytes), "{bytes}");
}

#[test]
fn a_long_group_id_is_served_until_it_stands_above_many_partitions() {
    let mut node = Node::new();
    let fetch = |partitions| OffsetFetchRequest {
        group_id: "g".repeat(32_767).into(),
        topics: Some(vec![offset_fetch_request::OffsetFetchRequestTopic {
            name: TOPIC.into(),
            partition_indexes: (0..partitions).collect(),
        }]),
        ..Default::default()
    };
    assert_eq!(node.must(7, &fetch(100)).topics[0].partitions.len(), 100);
    assert_eq!(node.exchange(Client::Admin, 7, &fetch(200)), None);
    assert!(!node.broker.is_connected(Client::Admin.id()));
}

#[test]
fn a_fetch_session_keeps_no_name_that_no_topic_can_have() {
    let mut node = Node::new();
    let mut fetch = |session_id, session_epoch, length| {
        let topic = fetch_request::FetchTopic {
            topic: "x".repeat(length).into(),
            partitions: vec![Default::default()],
            ..Default::default()
        };
        let asked = FetchRequest {
            session_id,
            session_epoch,
            topics: vec![topic],
            ..Default::default()
        };
        let answer = node.ask(Client::Stranger, 12, &asked);
        (answer.session_id, answer.error_code)
    };

    assert_eq!(fetch(0, 0, 30_000), (0, 0));
    let (session_id, _) = fetch(0, 0, 249);
    assert_eq!(fetch(session_id, 1, 248), (session_id, 0));
    assert_eq!(
        fetch(session_id, 2, 30_000),
        (0, ErrorCode::FetchSessionIdNotFound.code())
    );
}

#[test]
fn a_request_about_the_quorum_has_no_more_elements_than_others() {
    // Without an authorizer, which would read the request first.
    let mut node = Node {
        broker: ottla_fuzz_entries::Broker::start(&[]),
        topic_id: Default::default(),
    };
    node.broker.connect(Client::Admin.id(), "PLAINTEXT");
    let asked = DescribeQuorumRequest {
        topics: vec![Default::default(); 250_001],
    };
    let (answer, memory_bytes) = heap::peak_of(|| node.exchange(Client::Admin, 0, &asked));
    assert!(answer.is_none() && memory_bytes < 4 << 20, "{memory_bytes}");
}

#[test]
fn the_topics_of_a_request_grow_by_ten_thousand_partitions_together() {
    let topics = [TOPIC, "u"].map(|name| create_partitions_request::CreatePartitionsTopic {
        name: name.into(),
        count: 6_000,
        assignments: None,
    });
    let asked = CreatePartitionsRequest {
        topics: topics.into(),
        timeout_ms: 1_000,
        validate_only: true,
    };
    let results = Node::new().ask(Client::Admin, 3, &asked).results;
    assert_eq!(
        [results[0].error_code, results[1].error_code],
        [ErrorCode::PolicyViolation.code(); 2]
    );
}

#[test]
fn a_request_compiles_a_hundred_patterns_of_subscriptions() {
    let resources = ["first", "second"].map(|name| {
        let patterns: Vec<_> = (0..60)
            .map(|number| format!("client_id={number}"))
            .collect();
        let value = Some(patterns.join(",").into());
        alter_configs_request::AlterConfigsResource {
            resource_type: 16,
            resource_name: name.into(),
            configs: vec![alter_configs_request::AlterableConfig {
                name: "match".into(),
                value,
            }],
        }
    });
    let asked = AlterConfigsRequest {
        resources: resources.into(),
        validate_only: true,
    };

    let results = Node::new().ask(Client::Admin, 2, &asked).responses;
    assert_eq!(
        [results[0].error_code, results[1].error_code],
        [0, ErrorCode::InvalidRequest.code()]
    );
}

#[test]
fn an_acl_is_listed_under_two_of_the_filters_that_delete_it() {
    let mut node = Node::new();
    node.must(
        3,
        &CreateAclsRequest {
            creations: vec![acl(Client::Stranger, ALL_OPERATIONS, TOPIC_RESOURCE, "*")],
        },
    );

    let filters = (0..5).map(|number| delete_acls_request::DeleteAclsFilter {
        resource_type_filter: TOPIC_RESOURCE,
        resource_name_filter: Some(number.to_string().into()),
        pattern_type_filter: 2,
        principal_filter: None,
        host_filter: Some(Client::Stranger.address().into()),
        operation: 1,
        permission_type: 1,
    });
    let results = node
        .must(
            3,
            &DeleteAclsRequest {
                filters: filters.collect(),
            },
        )
        .filter_results;

    assert_eq!(
        results
            .iter()
            .map(|result| result.matching_acls.len())
            .collect::<Vec<_>>(),
        [1, 1, 0, 0, 0]
    );
}

#[test]
fn a_filter_of_unknown_states_lists_no_group() {
    let mut node = Node::new();
    let mut listed = |states: &[&str]| {
        let states_filter = states.iter().copied().map(Str::from).collect();
        node.must(
            4,
            &ListGroupsRequest {
                states_filter,
                ..Default::default()
            },
        )
        .groups
        .len()
    };
    assert_eq!(
        [listed(&[]), listed(&["x", "y"]), listed(&["x", " STABLE "])],
        [1, 0, 1]
    );
}

#[test]
fn a_topology_is_refused_for_a_long_id_or_for_too_many_inputs() {
    let mut node = Node::new();
    let mut long_id = streams_join("long", "member", 0, &[]);
    long_id
        .topology
        .as_mut()
        .expect("a join has one")
        .subtopologies[0]
        .subtopology_id = "x".repeat(256).into();

    let mut wide = streams_join("wide", "member", 0, &[]);
    let inputs = (0..101).map(|number| streams_group_heartbeat_request::TopicInfo {
        name: format!("input{number}").into(),
        partitions: 10_000,
        ..Default::default()
    });
    wide.topology
        .as_mut()
        .expect("a join has one")
        .subtopologies[0]
        .repartition_source_topics = inputs.collect();

    for join in [long_id, wide] {
        assert_eq!(
            node.ask(Client::Admin, 0, &join).error_code,
            ErrorCode::StreamsInvalidTopology.code()
        );
    }
}
