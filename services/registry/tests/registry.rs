//! The registry's binary on real brokers.

mod faults;
mod rights;

use ottla_kafka::{Config, Producer, ProducerRecord};
use ottla_link::links::wait;
use ottla_tests::part::{Part, eventually};
use ottla_tests::peer::configured::own;
use ottla_tests::peer::{Peer, chosen};
use ottla_tests::program::run;
use serde_json::{Value, json};

const START: &str = "schema-registry-start";
const BROKERS: &str = "kafkastore.bootstrap.servers";

fn start(brokers: &str) -> Part {
    Part::start(
        &[START],
        &[(BROKERS, brokers), ("kafkastore.timeout.ms", "5000")],
    )
}

/// The body that registers a schema which differs with `name`, in the text that is served.
fn schema(name: &str) -> Value {
    json!({"schema": format!(r#"{{"type":"record","name":"{name}","fields":[]}}"#)})
}

/// Almost 4 MiB, and twice that in a record.
fn large_schema() -> Value {
    json!({"schema": json!({"type": "string", "note": "\"".repeat((2 << 20) - 100)}).to_string()})
}

fn register(registry: &Part, subject: &str, body: &Value) -> Value {
    // The transaction log of a new cluster may take longer than one request waits.
    eventually("the schema is registered", || {
        let answer = registry.call(
            "POST",
            &format!("/subjects/{subject}/versions"),
            &body.to_string(),
        );
        assert!(matches!(answer.status, 200 | 500), "{answer:?}");
        (answer.status == 200).then(|| answer.json()["id"].clone())
    })
}

fn create_topic(peer: &Peer, name: &str, options: &[&str]) {
    let mut create = own(&[
        "kafka-topics",
        "--bootstrap-server",
        &peer.bootstrap(),
        "--create",
        "--topic",
        name,
    ]);
    create.args(options);
    run(create).ok();
}

#[test]
#[ignore = "takes long on real servers"]
fn instances_share_their_schemas_and_outlive_the_brokers() {
    for kind in chosen() {
        let mut peer = Peer::start(kind, &[]);
        let [mut first, second] = [(); 2].map(|()| start(&peer.bootstrap()));
        for (index, registry) in [&first, &second, &first].into_iter().enumerate() {
            let id = register(
                registry,
                &format!("s{index}"),
                &schema(&format!("R{index}")),
            );
            assert_eq!(id, index + 1);

            for other in [&first, &second] {
                assert_eq!(
                    other
                        .call("GET", &format!("/subjects/s{index}/versions/1"), "")
                        .json()["id"],
                    id
                );
            }
        }

        let refused = second.call(
            "POST",
            "/subjects/s0/versions",
            &schema("Other").to_string(),
        );
        assert_eq!(
            (refused.status, &refused.json()["error_code"]),
            (409, &json!(40901))
        );
        assert!(first.stop());

        first.restart();

        peer.kill();
        assert_eq!(
            first.call("GET", "/schemas/ids/2", "").json()["schema"],
            schema("R1")["schema"]
        );
        assert_eq!(
            first.call("GET", "/schemas/ids/4", "").json()["error_code"],
            50002
        );

        peer.restart();
        assert_eq!(register(&first, "s3", &schema("R3")), 4);
        assert!(
            first
                .call("GET", "/metrics", "")
                .text
                .contains("\nottla_registry_versions 4\n")
        );
        assert_eq!(register(&first, "large", &large_schema()), 5);
    }
}

#[test]
#[ignore = "takes long on real servers"]
fn a_topic_of_confluents_is_served_with_its_ids() {
    let records = [
        (r#"{"keytype":"NOOP","magic":0}"#, None),
        (
            r#"{"keytype":"CONFIG","magic":0}"#,
            Some(r#"{"compatibilityLevel":"FULL"}"#),
        ),
        (
            r#"{"keytype":"MODE","subject":"old","magic":0}"#,
            Some(r#"{"subject":"old","mode":"READONLY"}"#),
        ),
        (
            r#"{"keytype":"SCHEMA","subject":"old","version":1,"magic":0}"#,
            Some(r#"{"subject":"old","version":1,"id":21,"schema":"\"int\""}"#),
        ),
        (
            r#"{"keytype":"SCHEMA","subject":"p-value","version":3,"magic":1}"#,
            Some(
                r#"{"subject":"p-value","version":3,"id":61,"schemaType":"PROTOBUF",
                    "schema":"syntax = \"proto3\";\n\nmessage P {}\n","deleted":false}"#,
            ),
        ),
        (
            r#"{"keytype":"CONTEXT","tenant":"default","context":".dev","magic":0}"#,
            Some("{}"),
        ),
        (
            r#"{"keytype":"SCHEMA","subject":":.dev:j","version":1,"magic":1}"#,
            Some(r#"{"subject":":.dev:j","version":1,"id":21,"schemaType":"JSON","schema":"{}"}"#),
        ),
        (
            r#"{"keytype":"SCHEMA","subject":"gone","version":1,"magic":1}"#,
            Some(r#"{"id":62,"schema":"\"long\""}"#),
        ),
        (
            r#"{"keytype":"DELETE_SUBJECT","subject":"gone","magic":0}"#,
            Some(r#"{"subject":"gone","version":1}"#),
        ),
        (
            r#"{"keytype":"SCHEMA","subject":"gone","version":1,"magic":1}"#,
            None,
        ),
        ("no JSON", Some("at all")),
    ];

    for kind in chosen() {
        let peer = Peer::start(kind, &[]);
        create_topic(
            &peer,
            "_schemas",
            &["--partitions", "1", "--config", "cleanup.policy=compact"],
        );

        let producer = Producer::new(&Config::new(&peer.bootstrap())).unwrap();
        for (key, value) in records {
            let record = ProducerRecord::new("_schemas", "").with_key(key);
            wait(producer.send(ProducerRecord {
                value: value.map(Into::into),
                ..record
            }))
            .unwrap();
        }

        let registry = start(&peer.bootstrap());
        let get = |path: &str| registry.call("GET", path, "").json();
        assert_eq!(get("/subjects"), json!([":.dev:j", "old", "p-value"]));
        assert_eq!(get("/schemas/ids/21")["schema"], "\"int\"");
        assert_eq!(get("/contexts/.dev/schemas/ids/21")["schemaType"], "JSON");
        assert_eq!(get("/subjects/p-value/versions/latest")["id"], 61);
        assert_eq!(
            (get("/config"), get("/mode/old")),
            (
                json!({"compatibilityLevel": "FULL"}),
                json!({"mode": "READONLY"})
            )
        );

        assert_eq!(register(&registry, "new", &schema("R")), 63);
        let refused = registry.call(
            "POST",
            "/subjects/large/versions",
            &large_schema().to_string(),
        );
        assert!(
            refused.status == 422 && refused.text.contains("max.message.bytes=9437184"),
            "{refused:?}"
        );
        assert!(
            registry
                .call("GET", "/metrics", "")
                .text
                .contains("\nottla_registry_skipped_records_total 1\n")
        );

        assert!(
            registry
                .output()
                .contains("the record at offset 10 of _schemas is skipped")
        );
    }
}

#[test]
#[ignore = "takes long on real servers"]
fn a_topic_that_would_lose_schemas_is_refused() {
    for kind in chosen() {
        let peer = Peer::start(kind, &[]);
        create_topic(&peer, "expiring", &["--partitions", "1"]);
        create_topic(
            &peer,
            "wide",
            &["--partitions", "2", "--config", "cleanup.policy=compact"],
        );

        for (topic, expected) in [
            ("expiring", "--add-config cleanup.policy=compact"),
            ("wide", "has 2 partitions"),
        ] {
            let mut start = own(&[START, "--override", "listeners=http://127.0.0.1:0"]);
            start.arg(format!("--override={BROKERS}={}", peer.bootstrap()));
            start.arg(format!("--override=kafkastore.topic={topic}"));
            let ended = run(start);
            assert!(
                ended.code == Some(1) && ended.err.contains(expected),
                "{ended:?}"
            );
        }
    }
}
