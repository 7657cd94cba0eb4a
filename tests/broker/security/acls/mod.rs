//! Random sets of ACLs and random requests, at Ottla and at Apache Kafka: the same answers.
//!
//! The default run compares with a recording. `OTTLA_TEST_KAFKA=live OTTLA_TEST_ACL_SETS=2000`
//! plays as many sets against Apache Kafka itself.

mod requests;

use std::collections::BTreeMap;

use ottla_base::rng::Rng;
use ottla_node::broker::api;
use ottla_protocol::messages::create_acls_request::AclCreation;
use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::messages::delete_acls_request::DeleteAclsFilter;
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::*;
use ottla_protocol::{
    ApiKey, Decoder, Encoder, Message as _, Ref, RequestHeader, ResponseHeader, Uuid,
};
use ottla_tests::peer::configured::Node;
use ottla_tests::peer::{Kind, free_ports};
use ottla_tests::recorded;
use ottla_tests::wire::Wire;

use self::requests::{Author, DOOMED, NAMES, blank, pick, refusals, shown};
use crate::security::support::{AUTHORIZER, PLAIN, connect, plain_login};

const RECORDED_SETS: u64 = 120;
const REQUESTS_OF_A_SET: usize = 25;
/// The APIs whose whole responses are compared. For the others only refusals are, since other
/// suites cover their behaviour.
const WHOLE: [ApiKey; 17] = {
    use ApiKey::*;
    [
        Produce,
        Fetch,
        ListOffsets,
        Metadata,
        OffsetCommit,
        OffsetFetch,
        DescribeGroups,
        ListGroups,
        CreateTopics,
        DeleteTopics,
        DeleteRecords,
        DescribeAcls,
        CreatePartitions,
        DeleteGroups,
        OffsetDelete,
        DescribeCluster,
        DescribeTopicPartitions,
    ]
};
/// No ACL is about these.
const UNGUARDED: [ApiKey; 5] = {
    use ApiKey::*;
    [
        ApiVersions,
        SaslHandshake,
        SaslAuthenticate,
        GetTelemetrySubscriptions,
        PushTelemetry,
    ]
};

#[test]
fn what_no_acl_allows_is_refused_as_at_apache_kafka() {
    compare(false);
}

#[test]
fn resources_without_acls_are_open_as_at_apache_kafka() {
    compare(true);
}

fn compare(allows_everyone: bool) {
    let sets = std::env::var("OTTLA_TEST_ACL_SETS")
        .map_or(RECORDED_SETS, |it| it.parse().expect("a number"))
        / 2;
    let (asked, ours) = play(Kind::Ottla, allows_everyone, sets);
    let name = format!(
        "security/acls-{}",
        if allows_everyone { "open" } else { "closed" }
    );
    let theirs = recorded::text(&name, &[&asked.concat()], || {
        play(Kind::Kafka, allows_everyone, sets)
            .1
            .into_iter()
            .map(|it| it.unwrap_or_default() + "\n")
            .collect()
    });
    assert_eq!(theirs.lines().count(), ours.len());
    assert!(theirs.contains("ErrorCode=Int16(29)") && theirs.contains("ErrorCode=Int16(0)"));

    let mut differences = BTreeMap::new();
    for ((asked, ours), theirs) in asked.iter().zip(ours).zip(theirs.lines()) {
        if let Some(ours) = ours.filter(|ours| ours != theirs) {
            let shown = || format!("{asked}\n  Ottla: {ours}\n  Kafka: {theirs}\n");
            differences
                .entry(asked.split(' ').next())
                .or_insert_with(shown);
        }
    }

    assert!(
        differences.is_empty(),
        "the first of each API:\n{}",
        differences.into_values().collect::<String>()
    );
}

/// Returns the requests and responses; `None` for an API that Ottla does not advertise.
fn play(kind: Kind, allows_everyone: bool, sets: u64) -> (Vec<String>, Vec<Option<String>>) {
    let mut broker = Broker::start(kind, allows_everyone);
    let guarded = ApiKey::all()
        .iter()
        .copied()
        .filter(|api| api.on_broker() && !UNGUARDED.contains(api))
        // The recorded requests were drawn without this API, whose rule is UnregisterBroker's.
        .filter(|api| *api != ApiKey::UnregisterController);
    let apis: Vec<ApiKey> = guarded.chain(WHOLE).collect();
    let mut rng = Rng::from_seed(u64::from(allows_everyone));
    let mut played = (Vec::new(), Vec::new());

    for set in 0..sets {
        let acls: Vec<AclCreation> = (0..=rng.below(14)).map(|_| acl(&mut rng)).collect();
        broker.replace_acls(set, &acls);
        for _ in 0..REQUESTS_OF_A_SET {
            let (asked, answer) = broker.ask(pick(&mut rng, &apis), &mut rng);
            played.0.push(format!("{asked}\n  under {acls:?}"));
            played.1.push(answer);
        }
    }
    played
}

fn acl(rng: &mut Rng) -> AclCreation {
    let resource_type = pick(rng, &[2, 2, 2, 2, 3, 3, 3, 4, 4, 5, 7]);
    let (resource_pattern_type, name) = match resource_type {
        4 => (3, "kafka-cluster"),
        7 => pick(rng, &[(3, "User:a"), (4, "User:")]),
        _ => pick(
            rng,
            &[
                (3, "*"),
                (3, "*"),
                (3, "a"),
                (3, "ab"),
                (3, "b"),
                (3, "c"),
                (4, "a"),
                (4, "aa"),
                (4, "ab"),
            ],
        ),
    };

    AclCreation {
        resource_type,
        resource_name: name.into(),
        resource_pattern_type,
        principal: pick(
            rng,
            &[
                "User:alice",
                "User:alice",
                "User:alice",
                "User:*",
                "User:bob",
            ],
        )
        .into(),
        host: pick(
            rng,
            &[
                "*",
                "*",
                "*",
                "*",
                "127.0.0.1",
                "127.0.0.0/8",
                "10.0.0.0/8",
                "192.0.2.1",
            ],
        )
        .into(),
        operation: pick(
            rng,
            &[2, 2, 2, 3, 3, 3, 4, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13],
        ),
        permission_type: pick(rng, &[2, 3, 3, 3, 3]),
    }
}

struct Broker {
    kind: Kind,
    node: Node,
    /// Where alice logs in.
    sasl: u16,
    admin: Wire,
    alice: Wire,
    ids: BTreeMap<&'static str, Uuid>,
}

impl Broker {
    fn start(kind: Kind, allows_everyone: bool) -> Self {
        let [open, sasl, controller] = free_ports();
        // With one broker no topic that Metadata asks for comes to be.
        let lines = format!(
            "listeners=PLAINTEXT://127.0.0.1:{open},SASL_PLAINTEXT://127.0.0.1:{sasl},CONTROLLER://127.0.0.1:{controller}
            listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
            controller.quorum.voters=1@127.0.0.1:{controller}
            sasl.enabled.mechanisms=PLAIN
            listener.name.sasl_plaintext.plain.sasl.jaas.config={PLAIN} user_alice=\"secret\";
            {AUTHORIZER}
            super.users=User:ANONYMOUS
            allow.everyone.if.no.acl.found={allows_everyone}
            log.retention.ms=-1
            transaction.state.log.num.partitions=1
            default.replication.factor=2"
        );
        let mut node = Node::format(kind, &lines, &[]);
        node.start().until_listening(open);
        node.until_listening(sasl);

        let admin = connect(open);
        let alice = plain_login(sasl, "alice", "secret").0;
        let mut broker = Self {
            kind,
            node,
            sasl,
            admin,
            alice,
            ids: BTreeMap::new(),
        };
        ["a", "ab", "b", DOOMED]
            .into_iter()
            .for_each(|topic| broker.create(topic));
        broker.commit_offsets();
        broker
    }

    fn create(&mut self, name: &'static str) {
        let topic = CreatableTopic {
            name: name.into(),
            num_partitions: 1,
            replication_factor: 1,
            ..Default::default()
        };
        let created = self.admin.call(
            &CreateTopicsRequest {
                topics: vec![topic],
                ..Default::default()
            },
            7,
        );
        let created = created.expect("an answer").topics.remove(0);

        if created.error_code == 0 {
            self.ids.insert(name, created.topic_id);
            self.node.until("a topic is known", || {
                let all = self.admin.call(
                    &MetadataRequest {
                        topics: None,
                        ..Default::default()
                    },
                    12,
                );
                all.expect("an answer")
                    .topics
                    .iter()
                    .any(|topic| topic.topic_id == created.topic_id)
            });

            let topics = vec![ListOffsetsTopic {
                name: name.into(),
                partitions: vec![ListOffsetsPartition::default()],
            }];
            let request = ListOffsetsRequest {
                replica_id: -1,
                topics,
                ..Default::default()
            };
            self.node.until("a topic is led", || {
                self.admin.call(&request, 5).expect("an answer").topics[0].partitions[0].error_code
                    == 0
            });
        }
    }

    /// Every name is that of a classic group with offsets.
    fn commit_offsets(&mut self) {
        self.admin
            .call(
                &FindCoordinatorRequest {
                    key: "a".into(),
                    ..Default::default()
                },
                1,
            )
            .expect("an answer");

        let partitions = vec![OffsetCommitRequestPartition::default()];
        let topics = ["a", "b"].map(|name| OffsetCommitRequestTopic {
            name: name.into(),
            partitions: partitions.clone(),
            ..Default::default()
        });

        for group in NAMES {
            let request = OffsetCommitRequest {
                group_id: group.into(),
                topics: topics.to_vec(),
                ..Default::default()
            };
            self.node.until("offsets are committed", || {
                self.admin.call(&request, 8).expect("an answer").topics[0].partitions[0].error_code
                    == 0
            });
        }
    }

    fn replace_acls(&mut self, set: u64, acls: &[AclCreation]) {
        let all = DeleteAclsFilter {
            resource_type_filter: 1,
            resource_name_filter: None,
            pattern_type_filter: 1,
            principal_filter: None,
            host_filter: None,
            operation: 1,
            permission_type: 1,
        };
        self.admin
            .call(&DeleteAclsRequest { filters: vec![all] }, 3)
            .expect("an answer");

        let mut creations: Vec<AclCreation> = Vec::new();
        for acl in acls {
            if !creations.contains(acl) {
                creations.push(acl.clone());
            }
        }
        let created = self
            .admin
            .call(&CreateAclsRequest { creations }, 3)
            .expect("an answer");
        assert!(
            created.results.iter().all(|result| result.error_code == 0),
            "{created:?}"
        );

        // Apache Kafka's broker and controller have an authorizer each. Both have the ACLs once a
        // later change shows.
        let name = format!("after-{set}");
        let later = AclCreation {
            resource_type: 6,
            resource_name: (&name).into(),
            ..acls[0].clone()
        };
        self.admin
            .call(
                &CreateAclsRequest {
                    creations: vec![later],
                },
                3,
            )
            .expect("an answer");

        let later = DescribeAclsRequest {
            resource_type_filter: 6,
            resource_name_filter: Some(name.into()),
            pattern_type_filter: 1,
            principal_filter: None,
            host_filter: None,
            operation: 1,
            permission_type: 1,
        };
        self.node.until("the ACLs hold", || {
            !self
                .admin
                .call(&later, 3)
                .expect("an answer")
                .resources
                .is_empty()
        });
    }

    fn ask(&mut self, api: ApiKey, rng: &mut Rng) -> (String, Option<String>) {
        let spec = api.request().expect("a request");
        let answer_spec = api.response().expect("a response");
        let last = spec.versions.last - i16::from(api.latest_version_unstable());
        let first = match api {
            ApiKey::Produce | ApiKey::Fetch => 4,
            ApiKey::Metadata => 0,
            ApiKey::OffsetFetch => 1,
            _ => last.min(2),
        };
        let version = if rng.chance(1, 2) {
            last
        } else {
            first + rng.below((last - first + 1) as u64) as i16
        };

        let mut request = blank(spec);
        let name = pick(rng, &NAMES);
        let by_id = rng.chance(1, 2);
        Author {
            rng,
            api,
            version,
            ids: &self.ids,
            by_id,
        }
        .fill(&mut *request, name);

        let asked = format!(
            "{api} v{version} {}",
            shown(Ref::Struct(&*request), &self.ids)
        );
        let lacks = |api, version| api::find(api::SUPPORTED, api).is_none_or(|it| it.max < version);
        let begins_transaction = asked.contains("KeyType=Int8(1)")
            || api == ApiKey::InitProducerId && !asked.contains("Id=Null");
        if self.kind == Kind::Ottla
            && (lacks(api, version) || begins_transaction && lacks(ApiKey::EndTxn, 0))
        {
            return (asked, None);
        }

        let mut frame = Encoder::new();
        let header = RequestHeader {
            request_api_key: api.key(),
            request_api_version: version,
            ..Default::default()
        };
        header
            .encode(&mut frame, api.request_header_version(version))
            .expect("a header");
        spec.encode(&mut frame, version, &*request)
            .expect("a request");

        let Ok(frame) = self.alice.ask(&frame.into_bytes().expect("bytes")) else {
            self.alice = plain_login(self.sasl, "alice", "secret").0;
            return (asked, Some("closed".to_owned()));
        };
        let mut input = Decoder::new(frame);
        let mut answer = blank(answer_spec);
        ResponseHeader::decode(&mut input, api.response_header_version(version)).expect("a header");
        answer_spec
            .decode(&mut input, version, Some(&mut *answer))
            .expect("an answer");

        let answer = if WHOLE.contains(&api) {
            shown(Ref::Struct(&*answer), &self.ids)
        } else {
            refusals(Ref::Struct(&*answer), &self.ids).join(" ")
        };
        match api {
            ApiKey::DeleteTopics => self.create(DOOMED),
            ApiKey::DeleteGroups | ApiKey::OffsetDelete => self.commit_offsets(),
            _ => {}
        }
        (asked, Some(answer))
    }
}
