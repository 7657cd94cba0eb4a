//! Compares the znodes that Kafka 2.0.0 wrote with ours after the same history.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_base::small_map::SmallMap;
use ottla_protocol::records::MetadataRecord;
use ottla_protocol::records::metadata::register_broker_record::BrokerEndpoint;
use ottla_protocol::records::metadata::{
    ClientQuotaRecord, ConfigRecord, PartitionChangeRecord, PartitionRecord, RegisterBrokerRecord,
    RemoveTopicRecord, TopicRecord, UserScramCredentialRecord, client_quota_record,
};
use ottla_protocol::{Str, Uuid};

use super::{Change, Verdict, Write, changes, is_kafkas, verdict};
use crate::controller::ControllerRequest;
use crate::metadata::{MetadataDelta, MetadataImage, Published};
use crate::zookeeper::acl;
use crate::zookeeper::error::Code;

/// Znodes as a ZooKeeper would hold them.
#[derive(Default)]
struct Tree {
    image: Option<MetadataImage>,
    controller: super::ControllerZnodes,
    znodes: BTreeMap<String, String>,
}

impl Tree {
    /// Plays records, and what follows for the znodes.
    fn play(&mut self, records: Vec<MetadataRecord>) {
        let before = self
            .image
            .clone()
            .unwrap_or_else(|| MetadataImage::empty("Vt6ZAsSRQzKTlHsmVVl1bw"));
        let mut image = before.clone();
        records
            .iter()
            .for_each(|record| image.replay(record).expect("a record"));

        let delta = MetadataDelta::between(&before, &image, &records);
        let published = Published {
            image: image.clone(),
            delta,
            offset: 1,
            epoch: 1,
            leader_id: 0,
            kraft_version: 1,
            lost: SmallMap::new(),
            balance: None,
        };

        self.controller = self.controller.after(&published);
        for change in changes(self.image.as_ref(), &published, self.controller) {
            match change {
                Change::Put { path, data } => {
                    self.znodes
                        .insert(path, String::from_utf8(data.to_vec()).expect("text"));
                }
                Change::Move { .. } => panic!("the metadata moves no znode"),
                Change::Remove { path } => {
                    let below = format!("{path}/");
                    self.znodes
                        .retain(|other, _| *other != path && !other.starts_with(&below));
                }
            }
        }
        self.image = Some(image);
    }

    fn data(&self, path: &str) -> &str {
        self.znodes.get(path).map_or("nothing", String::as_str)
    }

    fn verdict(&self, write: Write<'_>) -> Verdict {
        let znode = |path: &str| self.znodes.get(path).map(|data| Bytes::from(data.clone()));
        verdict(self.image.as_ref().expect("metadata"), &write, &znode)
    }

    /// Returns the controller request that a write becomes.
    fn asked(&self, path: &str, data: &str) -> ControllerRequest {
        match self.verdict(Write::SetData {
            path,
            data: data.as_bytes(),
        }) {
            Verdict::Ask(mut requests) if requests.len() == 1 => requests.remove(0),
            Verdict::Leave(request) => request,
            other => panic!("{path}: {other:?}"),
        }
    }
}

fn broker(broker_id: i32) -> MetadataRecord {
    let endpoint = BrokerEndpoint {
        name: "PLAINTEXT".into(),
        host: "localhost".into(),
        port: 9092,
        security_protocol: 0,
    };
    RegisterBrokerRecord {
        broker_id,
        fenced: false,
        end_points: vec![endpoint],
        ..Default::default()
    }
    .into()
}

fn topic(name: &str, partitions: &[&[i32]]) -> Vec<MetadataRecord> {
    let topic_id = Uuid::from_u128(1_000 + name.len() as u128);
    let mut records = vec![
        TopicRecord {
            name: name.into(),
            topic_id,
        }
        .into(),
    ];

    for (partition_id, replicas) in (0..).zip(partitions) {
        let record = PartitionRecord {
            partition_id,
            topic_id,
            replicas: replicas.to_vec(),
            isr: replicas.to_vec(),
            leader: replicas[0],
            leader_epoch: 0,
            partition_epoch: 0,
            ..Default::default()
        };
        records.push(record.into());
    }
    records
}

fn tree() -> Tree {
    let mut tree = Tree::default();
    tree.play(vec![broker(0), broker(1)]);
    tree.play(topic("assigned", &[&[0, 1], &[1, 0]]));
    tree
}

#[test]
fn brokers_and_topics_are_where_kafka_2_kept_them() {
    let mut tree = tree();
    assert_eq!(
        tree.data("/controller"),
        r#"{"version":1,"brokerid":0,"timestamp":"0"}"#
    );
    assert_eq!(
        tree.data("/cluster/id"),
        r#"{"version":"1","id":"Vt6ZAsSRQzKTlHsmVVl1bw"}"#
    );
    assert!(
        tree.data("/brokers/ids/1")
            .contains(r#""endpoints":["PLAINTEXT://localhost:9092"]"#)
    );

    assert_eq!(
        tree.data("/brokers/topics/assigned"),
        r#"{"version":1,"partitions":{"0":[0,1],"1":[1,0]}}"#
    );
    let state = r#"{"controller_epoch":1,"leader":1,"version":1,"leader_epoch":0,"isr":[1,0]}"#;
    assert_eq!(
        tree.data("/brokers/topics/assigned/partitions/1/state"),
        state
    );
    assert_eq!(
        tree.data("/config/topics/assigned"),
        r#"{"version":1,"config":{}}"#
    );

    let topic_id = Uuid::from_u128(1_008);
    let moved = PartitionChangeRecord {
        partition_id: 1,
        topic_id,
        isr: Some(vec![0]),
        leader: 0,
        ..Default::default()
    };
    tree.play(vec![moved.into()]);
    assert!(
        tree.data("/brokers/topics/assigned/partitions/1/state")
            .contains(r#""leader":0"#)
    );

    tree.play(vec![RemoveTopicRecord { topic_id }.into()]);
    assert!(
        !tree.znodes.keys().any(|path| path.contains("assigned")),
        "{:?}",
        tree.znodes
    );
}

#[test]
fn reassignments_are_there_while_they_last() {
    let mut tree = tree();
    let change = |adding: Vec<i32>, removing: Vec<i32>, replicas: Vec<i32>| {
        vec![MetadataRecord::from(PartitionChangeRecord {
            partition_id: 0,
            topic_id: Uuid::from_u128(1_008),
            replicas: Some(replicas),
            adding_replicas: Some(adding),
            removing_replicas: Some(removing),
            leader: -2,
            leader_recovery_state: -1,
            ..Default::default()
        })]
    };
    tree.play(change(vec![2], vec![0], vec![2, 1, 0]));

    let plan =
        r#"{"version":1,"partitions":[{"topic":"assigned","partition":0,"replicas":[2,1]}]}"#;
    assert_eq!(tree.data("/admin/reassign_partitions"), plan);
    tree.play(change(vec![], vec![], vec![2, 1]));
    assert_eq!(tree.data("/admin/reassign_partitions"), "nothing");
}

#[test]
fn settings_of_all_kinds() {
    let mut tree = tree();
    let config = |resource_type, name: &str, value: Option<&str>| {
        MetadataRecord::from(ConfigRecord {
            resource_type,
            resource_name: name.into(),
            name: "retention.ms".into(),
            value: value.map(Str::from),
        })
    };
    tree.play(vec![
        config(2, "assigned", Some("1000")),
        config(4, "", Some("5")),
    ]);

    let set = r#"{"version":1,"config":{"retention.ms":"1000"}}"#;
    assert_eq!(tree.data("/config/topics/assigned"), set);
    assert_eq!(
        tree.data("/config/brokers/<default>"),
        r#"{"version":1,"config":{"retention.ms":"5"}}"#
    );

    tree.play(vec![config(4, "", None)]);
    assert_eq!(tree.data("/config/brokers/<default>"), "nothing");

    let limit = |parts: &[(&str, Option<&str>)], remove| {
        let part = |(kind, name): &(&str, Option<&str>)| client_quota_record::EntityData {
            entity_type: (*kind).into(),
            entity_name: name.map(Str::from),
        };
        let entity = parts.iter().map(part).collect();
        let key = "producer_byte_rate".into();
        MetadataRecord::from(ClientQuotaRecord {
            entity,
            key,
            value: 1024.0,
            remove,
        })
    };

    let both: &[_] = &[("user", Some("u 1")), ("client-id", None)];
    tree.play(vec![
        limit(&[("user", Some("u 1"))], false),
        limit(both, false),
    ]);

    let limited = r#"{"version":1,"config":{"producer_byte_rate":"1024"}}"#;
    assert_eq!(tree.data("/config/users/u%201/clients/<default>"), limited);
    tree.play(vec![limit(&[("user", Some("u 1"))], true)]);
    assert_eq!(
        tree.data("/config/users/u%201"),
        r#"{"version":1,"config":{}}"#
    );
    assert_eq!(tree.data("/config/users/u%201/clients/<default>"), limited);

    let ControllerRequest::AlterClientQuotas(request) = tree.asked(
        "/config/users/u%201/clients/<default>",
        r#"{"version":1,"config":{"consumer_byte_rate":"5"}}"#,
    ) else {
        panic!("no limits");
    };
    let ops: Vec<_> = request.entries[0]
        .ops
        .iter()
        .map(|op| (op.key.to_string(), op.remove))
        .collect();
    assert_eq!(
        ops,
        [
            ("producer_byte_rate".to_owned(), true),
            ("consumer_byte_rate".to_owned(), false)
        ]
    );
}

#[test]
fn what_tools_write_is_what_the_controller_is_asked() {
    let mut tree = tree();
    let settings = r#"{"version":1,"config":{"retention.ms":"1000"}}"#;
    let write = Write::Create {
        path: "/config/topics/new",
        data: settings.as_bytes(),
    };
    assert_eq!(tree.verdict(write), Verdict::Plain);

    tree.znodes
        .insert("/config/topics/new".into(), settings.into());
    let ControllerRequest::CreateTopics(request) = tree.asked(
        "/brokers/topics/new",
        r#"{"version":1,"partitions":{"0":[1],"1":[0]}}"#,
    ) else {
        panic!("no topic");
    };

    let new = &request.topics[0];
    assert_eq!(
        (
            new.assignments.len(),
            new.assignments[0].broker_ids.as_slice()
        ),
        (2, &[1][..])
    );
    assert_eq!(new.configs[0].value.as_deref(), Some("1000"));

    let more = r#"{"version":1,"partitions":{"0":[0,1],"1":[1,0],"2":[0,1]}}"#;
    let ControllerRequest::CreatePartitions(request) = tree.asked("/brokers/topics/assigned", more)
    else {
        panic!("no partitions");
    };
    assert_eq!(
        (
            request.topics[0].count,
            request.topics[0].assignments.as_ref().map(Vec::len)
        ),
        (3, Some(1))
    );

    let plan = r#"{"version":1,"partitions":[{"topic":"assigned","partition":0,"replicas":[1]}]}"#;
    assert!(matches!(
        tree.asked("/admin/reassign_partitions", plan),
        ControllerRequest::AlterPartitionReassignments(request) if request.topics[0].partitions[0].replicas == Some(vec![1])
    ));
    assert!(matches!(
        tree.asked("/config/topics/assigned", settings),
        ControllerRequest::AlterConfigs(_)
    ));
    assert!(matches!(
        tree.asked("/admin/delete_topics/assigned", ""),
        ControllerRequest::DeleteTopics(_)
    ));
    assert!(matches!(
        tree.asked("/admin/preferred_replica_election", plan),
        ControllerRequest::ElectLeaders(_)
    ));
}

#[test]
fn credentials_are_decided_beside_limits() {
    let mut tree = tree();
    let keys = |letter: u8| acl::base64(&[letter; 32]);
    let text = |letter| {
        format!(
            "salt=c2FsdA==,stored_key={},server_key={},iterations=4096",
            keys(letter),
            keys(b's')
        )
    };
    let write = |settings: &str| format!(r#"{{"version":1,"config":{{{settings}}}}}"#);
    let both = write(&format!(
        r#""SCRAM-SHA-256":"{}","consumer_byte_rate":"5""#,
        text(b'a')
    ));

    let path = "/config/users/alice";
    let Verdict::Ask(requests) = tree.verdict(Write::SetData {
        path,
        data: both.as_bytes(),
    }) else {
        panic!("refused")
    };

    let [
        ControllerRequest::AlterUserScramCredentials(request),
        ControllerRequest::AlterClientQuotas(_),
    ] = &requests[..]
    else {
        panic!("{requests:?}")
    };

    let asked = &request.upsertions[0];
    assert_eq!(
        (
            &*asked.name,
            asked.mechanism,
            asked.iterations,
            &asked.salt[..]
        ),
        ("alice", 1, -4_096, &b"salt"[..])
    );
    assert_eq!(asked.salted_password, [[b'a'; 32], [b's'; 32]].concat());

    let record = UserScramCredentialRecord {
        name: "alice".into(),
        mechanism: 1,
        salt: b"salt"[..].into(),
        stored_key: vec![b'a'; 32].into(),
        server_key: vec![b's'; 32].into(),
        iterations: 4_096,
    };
    tree.play(vec![record.into()]);

    let known = write(&format!(r#""SCRAM-SHA-256":"{}""#, text(b'a')));
    assert_eq!(tree.data(path), known);
    assert_eq!(
        tree.verdict(Write::SetData {
            path,
            data: known.as_bytes()
        }),
        Verdict::Ask(Vec::new())
    );
    assert!(matches!(
        tree.asked(path, &write("")),
        ControllerRequest::AlterUserScramCredentials(request) if request.deletions.len() == 1
    ));

    for path in [
        "/config/clients/c",
        "/config/users/<default>",
        "/config/users/alice/clients/c",
    ] {
        let write = Write::SetData {
            path,
            data: known.as_bytes(),
        };
        assert_eq!(
            tree.verdict(write),
            Verdict::Refuse(Code::BadArguments),
            "{path}"
        );
    }
}

#[test]
fn what_makes_no_sense_is_refused() {
    let tree = tree();
    for (path, data) in [
        ("/brokers/topics/new", "nothing"),
        ("/brokers/topics/new", r#"{"partitions":[]}"#),
        (
            "/brokers/topics/assigned",
            r#"{"partitions":{"0":[1],"1":[1,0]}}"#,
        ),
        ("/config/topics/assigned", r#"{"config":{"a":1}}"#),
        ("/config/clients/%zz", r#"{"config":{}}"#),
        (
            "/admin/reassign_partitions",
            r#"{"partitions":[{"topic":"assigned"}]}"#,
        ),
    ] {
        let write = Write::Create {
            path,
            data: data.as_bytes(),
        };
        assert_eq!(
            tree.verdict(write),
            Verdict::Refuse(Code::BadArguments),
            "{path} {data}"
        );
    }

    for path in [
        "/brokers/ids/7",
        "/controller",
        "/brokers/topics/assigned/partitions/0/state",
    ] {
        assert_eq!(
            tree.verdict(Write::Create { path, data: b"{}" }),
            Verdict::Refuse(Code::NoAuth),
            "{path}"
        );
    }

    assert_eq!(
        tree.verdict(Write::Delete {
            path: "/brokers/topics/assigned"
        }),
        Verdict::Refuse(Code::NoAuth)
    );
    assert!(!is_kafkas("/consumers/g") && !is_kafkas("/controllers") && is_kafkas("/controller"));
}
