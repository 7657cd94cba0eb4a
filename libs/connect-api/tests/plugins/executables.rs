//! The two examples, run by a worker that was built without them.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};

use ottla_tests::part::eventually;
use serde_json::json;

use crate::plugins::worker::{Worker, consume, produce};

fn with_examples() -> Worker {
    Worker::start(&[], |plugins| {
        let examples = ottla_tests::programs().join("examples");
        for name in ["counter_source", "number_sink"] {
            assert!(
                examples.join(name).exists(),
                "`cargo build -p ottla-connect-api --examples` builds {name}"
            );
            symlink(examples.join(name), format!("{plugins}/{name}")).unwrap();
        }

        fs::write(
            format!("{plugins}/setup.sh"),
            format!("#!/bin/sh\ntouch {plugins}/../ran\n"),
        )
        .unwrap();
        fs::set_permissions(format!("{plugins}/setup.sh"), Permissions::from_mode(0o755)).unwrap();
    })
}

#[test]
#[ignore = "needs Python, procps or Java"]
fn tasks_go_on_after_their_programs_are_killed_and_these_end_with_the_worker() {
    let worker = with_examples();
    assert!(
        !fs::exists(worker.folder.path("ran")).unwrap(),
        "a program that is no plugin was run"
    );

    let source = |last: i64| {
        json!({
            "connector.class": "CounterSource",
            "topic": "counted",
            "last": last.to_string(),
        })
    };
    assert!(
        worker
            .refusal(&source(0))
            .contains("Value must be at least 1")
    );

    worker.put("count", &source(3));
    worker.put(
        "write",
        &json!({ "connector.class": "NumberSink", "topics": "counted", "file": worker.folder.path("out") }),
    );

    for (name, field) in [("count", "count"), ("write", "kafka_offset")] {
        let saved = || {
            worker.get(&format!("/connectors/{name}/offsets"))["offsets"][0]["offset"][field] == 3
        };
        eventually("the offsets are saved", || saved().then_some(()));
    }

    worker.kill_children();
    worker.put("count", &source(6));
    assert_eq!(worker.until_written("out", "6"), "1\n2\n3\n4\n5\n6\n");
    assert_eq!(worker.children().len(), 2);
    worker.kill_and_await_children();
}

#[test]
#[ignore = "needs Python, procps or Java"]
fn a_reported_record_fails_its_task_or_goes_to_the_dead_letter_queue() {
    let worker = with_examples();
    produce("mixed", "1\n\"둘\"\n3\n");
    let mut sink = json!({ "connector.class": "NumberSink", "topics": "mixed", "file": worker.folder.path("strict") });
    worker.put("strict", &sink);
    let trace = worker.trace("strict");
    assert!(
        trace.starts_with("TASK_PUT failed at topic mixed, partition 0, offset 1"),
        "{trace}"
    );

    sink["file"] = worker.folder.path("out").into();
    sink["errors.tolerance"] = "all".into();
    sink["errors.deadletterqueue.topic.name"] = "mixed-dead".into();
    sink["errors.deadletterqueue.topic.replication.factor"] = "1".into();
    sink["errors.deadletterqueue.context.headers.enable"] = "true".into();
    worker.put("tolerant", &sink);
    assert_eq!(worker.until_written("out", "3"), "1\n3\n");

    let letter = consume("mixed-dead", 1);
    assert!(
        letter.contains("__connect.errors.offset:1,") && letter.ends_with("\t\"둘\"\n"),
        "{letter}"
    );
}

#[test]
#[ignore = "needs Python, procps or Java"]
fn a_jar_without_java_is_answered_with_what_to_install() {
    let install = |plugins: &str| fs::write(format!("{plugins}/mongo.jar"), "").unwrap();
    let worker = Worker::start(&[("JAVA_HOME", "/nonexistent")], install);
    let refusal = worker
        .refusal(&json!({ "connector.class": "com.mongodb.kafka.connect.MongoSinkConnector" }));
    for text in [refusal, worker.part.output()] {
        assert!(
            text.contains("mongo.jar in plugin.path needs Java: install a JDK 17"),
            "{text}"
        );
    }
}
