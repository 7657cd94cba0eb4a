//! Workers in a group: requests at any of them, jobs that move, and exactly once.

use std::collections::BTreeSet;

use ottla_tests::part::{Part, eventually};
use ottla_tests::peer::configured::own;
use ottla_tests::peer::{Kind, Peer, chosen};
use ottla_tests::program::run;
use serde_json::{Value, json};

use crate::workers::site::{Mode, Site, lines, put, until_offset, until_tasks, with};

pub const EXACTLY_ONCE: &str = "exactly.once.source.support=enabled\n";

fn start(site: &Site, more: &str) -> Part {
    site.worker(Kind::Ottla, Mode::Distributed, more, &[])
}

/// Waits until a connector's tasks run on exactly these workers.
pub fn until_spread(asked: &Part, name: &str, tasks: usize, workers: &[&Part]) {
    let wanted: BTreeSet<&str> = workers
        .iter()
        .map(|worker| worker.url.trim_start_matches("http://"))
        .collect();
    eventually(&format!("the tasks of {name} run on {wanted:?}"), || {
        let status = until_tasks(asked, name, tasks, "RUNNING");
        let ids = status["tasks"]
            .as_array()?
            .iter()
            .filter_map(|task| task["worker_id"].as_str());
        (ids.collect::<BTreeSet<_>>() == wanted).then_some(())
    });
}

#[test]
#[ignore = "takes long on real servers"]
fn any_worker_takes_any_request_and_jobs_move_when_one_stops() {
    for kind in chosen() {
        let site = Site::shared(kind);
        let mut leader = start(&site, "");
        let second = start(&site, "");
        let third = start(&site, "");
        site.append("a", 0..100);
        put(&second, "source", &site.source("a"));
        assert_eq!(second.call("GET", "/connectors/source", "").status, 200);

        put(
            &third,
            "sink",
            &with(site.sink("a"), json!({ "tasks.max": "3" })),
        );
        until_spread(&second, "sink", 3, &[&leader, &second, &third]);

        for path in [
            "sink/tasks/0/restart",
            "sink/tasks/1/restart",
            "sink/tasks/2/restart",
            "source/restart",
        ] {
            assert_eq!(
                second
                    .call("POST", &format!("/connectors/{path}"), "")
                    .status,
                204
            );
        }

        site.output("a", 100);

        assert!(leader.stop());
        site.append("a", 100..200);
        until_spread(&third, "sink", 3, &[&second, &third]);
        assert_eq!(site.output("a", 200), lines(0..200));
        assert_eq!(third.call("DELETE", "/connectors/sink", "").status, 204);
        assert_eq!(
            third.call("GET", "/connectors", "").json(),
            json!(["source"])
        );
    }
}

#[test]
#[ignore = "takes long on real servers"]
fn a_request_between_workers_needs_their_signature() {
    let site = Site::shared(Kind::Ottla);
    let worker = start(&site, "");
    put(&worker, "sink", &site.sink("a"));
    let headers = [
        ("X-Connect-Authorization", "AAAA"),
        ("X-Connect-Request-Signature-Algorithm", "HmacSHA256"),
    ];
    assert_eq!(
        worker
            .try_call("POST", "/connectors/sink/tasks", &headers, "[]")
            .unwrap()
            .status,
        403
    );
    assert_eq!(
        worker.call("POST", "/connectors/sink/tasks", "[]").status,
        400
    );
}

#[test]
#[ignore = "takes long on real servers"]
fn topics_keep_the_placeholders_of_providers() {
    let site = Site::shared(Kind::Ottla);
    let providers = "config.providers=file\nconfig.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider";
    let worker = start(&site, providers);
    let secrets = site
        .folder
        .write("secrets", &format!("path={}", site.folder.path("a.in")));
    let source = with(
        site.source("a"),
        json!({ "file": format!("${{file:{secrets}:path}}") }),
    );
    site.append("a", 0..1);
    put(&worker, "source", &source);
    until_offset(&worker, "source", "position", lines(0..1).len());

    // The session key, the connector, its task, and their commit.
    let stored = site.consume(&site.topic("config"), 4);
    assert!(
        stored.matches("${file:").count() == 2 && !stored.contains("a.in"),
        "{stored}"
    );

    let validation = worker.call(
        "PUT",
        "/connector-plugins/FileStreamSource/config/validate",
        &source.to_string(),
    );
    assert!(
        validation.status == 200 && !validation.text.contains("a.in"),
        "{validation:?}"
    );
}

#[test]
#[ignore = "takes long on real servers"]
fn internal_topics_that_would_lose_state_are_refused() {
    let site = Site::shared(Kind::Ottla);
    let refusal = |line: &str| {
        let lines = format!(
            "{}listeners=http://127.0.0.1:0\n{line}",
            site.properties(Mode::Distributed)
        );
        let ended = run(own(&[
            "connect-distributed",
            &site.folder.write("w.properties", &lines),
        ]));
        assert_eq!(ended.code, Some(1), "{ended:?}");
        ended.err
    };
    assert!(
        refusal("status.storage.replication.factor=3")
            .contains("status.storage.replication.factor: The topic")
    );

    let topic = site.topic("deleting");
    site.tool(
        "kafka-topics",
        &["--create", "--topic", &topic, "--partitions", "2"],
    );
    assert!(refusal(&format!("offset.storage.topic={topic}")).contains("cleanup.policy=delete"));
    assert!(refusal(&format!("config.storage.topic={topic}")).contains("has 2 partitions"));
}

#[test]
#[ignore = "takes long on real servers"]
fn a_worker_without_a_file_needs_only_a_broker_and_outlasts_its_restart() {
    let mut broker = Peer::start(Kind::Ottla, &[("group.min.session.timeout.ms", "1000")]);
    let site = Site::new(broker.bootstrap());
    let worker = Part::start(
        &["connect-distributed"],
        &[
            ("bootstrap.servers", &site.bootstrap),
            ("session.timeout.ms", "3000"),
        ],
    );
    site.append("a", 0..1);
    put(&worker, "source", &site.source("a"));
    until_offset(&worker, "source", "position", lines(0..1).len());
    assert!(
        site.consume(&site.topic("a"), 1)
            .contains(r#"{"schema":{"type":"string","optional":false},"payload":"line 0"}"#)
    );

    broker.kill();
    until_tasks(&worker, "source", 1, "UNASSIGNED");
    assert_eq!(
        worker.call("GET", "/health", "").json()["status"],
        "unhealthy"
    );

    broker.restart();
    site.append("a", 1..2);
    until_offset(&worker, "source", "position", lines(0..2).len());
}

#[test]
#[ignore = "takes long on real servers"]
fn each_boundary_writes_a_line_once_across_a_kill() {
    let boundaries = |site: &Site| -> [(&str, Value); 2] {
        [
            ("a", json!({ "exactly.once.support": "required" })),
            (
                "b",
                json!({ "transaction.boundary": "interval", "offsets.storage.topic": site.topic("own") }),
            ),
        ]
    };

    for kind in chosen() {
        let site = Site::shared(kind);
        let mut worker = start(&site, &format!("{EXACTLY_ONCE}session.timeout.ms=6000"));
        let sinks = site.worker(Kind::Ottla, Mode::Standalone, "", &[]);
        for (name, keys) in boundaries(&site) {
            site.append(name, 0..10);
            put(&worker, name, &with(site.source(name), keys));
            put(&sinks, name, &site.sink(name));
            site.output(name, 10);
        }

        for name in &["a", "b"] {
            site.append(name, 10..20_000);
        }
        worker.restart();
        for name in ["a", "b"] {
            site.append(name, 20_000..20_001);
            assert!(site.output(name, 20_001) == lines(0..20_001), "{name}");
            assert_eq!(
                worker
                    .call("PUT", &format!("/connectors/{name}/stop"), "")
                    .status,
                204
            );

            until_offset(&worker, name, "position", lines(0..20_001).len());
            assert_eq!(
                worker
                    .call("DELETE", &format!("/connectors/{name}/offsets"), "")
                    .status,
                200
            );
            assert_eq!(
                worker
                    .call("GET", &format!("/connectors/{name}/offsets"), "")
                    .json(),
                json!({ "offsets": [] })
            );
        }
    }
}
