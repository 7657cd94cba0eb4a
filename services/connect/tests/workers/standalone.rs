//! A standalone worker: its files, its tasks and their failures.

use ottla_tests::part::{Part, eventually};
use ottla_tests::peer::configured::own;
use ottla_tests::peer::{Kind, Peer, chosen};
use ottla_tests::program::run;
use serde_json::json;

use crate::workers::site::{Mode, Site, lines, put, until_offset, until_tasks, with};

fn start(more: &str) -> (Site, Part) {
    let site = Site::shared(Kind::Ottla);
    let worker = site.worker(Kind::Ottla, Mode::Standalone, more, &[]);
    (site, worker)
}

fn trace(worker: &Part, name: &str) -> String {
    until_tasks(worker, name, 1, "FAILED")["tasks"][0]["trace"]
        .as_str()
        .unwrap()
        .to_owned()
}

#[test]
#[ignore = "takes long on real servers"]
fn connectors_of_files_copy_lines_and_go_on_after_a_stop() {
    for kind in chosen() {
        let site = Site::shared(kind);
        let file = site.folder.path("a.in");
        let topic = site.topic("a");
        let source = format!(
            "\u{feff}name=소스\r\nconnector.class=FileStreamSource\r\nfile={file}\r\ntopic={topic}\r\n"
        );
        let sink = json!({ "name": "sink", "config": site.sink("a") });
        let files = [
            site.folder.write("source.properties", &source),
            site.folder.write("sink.json", &sink.to_string()),
        ];
        site.append_text("a", "한글\n");
        site.append("a", 0..5_000);

        // Only the stop saves these offsets.
        let mut worker = site.worker(
            Kind::Ottla,
            Mode::Standalone,
            "offset.flush.interval.ms=600000",
            &[&files[0], &files[1]],
        );
        site.output("a", 5_000);
        site.append("a", 5_000..5_001);
        site.output("a", 5_001);
        assert!(worker.stop());

        site.append("a", 5_001..5_010);
        worker.restart();
        assert!(site.output("a", 5_010) == format!("한글\n{}", lines(0..5_010)));
    }
}

#[test]
#[ignore = "takes long on real servers"]
fn wrong_files_are_refused_at_once_by_name() {
    let site = Site::shared(Kind::Ottla);
    let lines = format!(
        "{}listeners=http://127.0.0.1:0\n",
        site.properties(Mode::Standalone)
    );
    let refusal = |more: &str, connector: &str| {
        let files = [
            site.folder
                .write("w.properties", &format!("{more}\n{lines}")),
            site.folder.write("c.txt", connector),
        ];
        let ended = run(own(&["connect-standalone", &files[0], &files[1]]));
        assert_eq!(ended.code, Some(1), "{ended:?}");
        ended.err
    };

    let good = "name=a\nconnector.class=FileStreamSource\ntopic=t\nfile=f";
    assert!(refusal("header.converter=Nothing", good).contains("w.properties:1: header.converter"));
    assert!(refusal("", "connector.class=FileStreamSource").contains("c.txt: name"));
    assert!(refusal("", "{\"name\": ").contains("c.txt: The JSON is malformed"));
    let invalid = refusal("", &format!("{good}\nproducer.override.acks=most"));
    assert!(
        invalid.contains("c.txt: ") && invalid.contains("producer.override.acks"),
        "{invalid}"
    );

    site.folder.write("offsets", "no map");
    assert!(refusal("", good).contains("is damaged"));
    assert_eq!(site.folder.read("offsets"), "no map");
}

#[test]
#[ignore = "takes long on real servers"]
fn a_bad_record_keeps_a_task_failed_until_it_may_go_to_the_dead_letters() {
    let (site, worker) = start("");
    site.append_text("a", "\"line 0\"\nno JSON\n\"line 1\"\n");
    put(&worker, "source", &site.source("a"));
    let json =
        json!({ "value.converter": "JsonConverter", "value.converter.schemas.enable": "false" });
    put(&worker, "sink", &with(site.sink("a"), json));

    let trace = trace(&worker, "sink");
    for part in [
        "VALUE_CONVERTER",
        &site.topic("a"),
        "offset 1",
        "stays FAILED",
    ] {
        assert!(trace.contains(part), "{trace}");
    }

    let queue = json!({
        "errors.tolerance": "all",
        "errors.deadletterqueue.topic.name": site.topic("dead"),
        "errors.deadletterqueue.context.headers.enable": "true",
    });
    assert_eq!(
        worker
            .call("PATCH", "/connectors/sink/config", &queue.to_string())
            .status,
        200
    );
    assert_eq!(site.output("a", 2), lines(0..2));

    let letter = site.consume(&site.topic("dead"), 1);
    assert!(
        letter.contains("__connect.errors.offset:1,") && letter.ends_with("no JSON\n"),
        "{letter}"
    );
    until_offset(&worker, "sink", "kafka_offset", 3);
}

#[test]
#[ignore = "takes long on real servers"]
fn a_source_has_dead_letters_too() {
    let (site, worker) = start("");
    site.append("a", 0..1);
    let keys = json!({
        "value.converter": "IntegerConverter",
        "errors.tolerance": "all",
        "errors.deadletterqueue.topic.name": site.topic("dead"),
    });
    put(&worker, "source", &with(site.source("a"), keys));
    until_offset(&worker, "source", "position", lines(0..1).len());
    assert!(site.consume(&site.topic("dead"), 1).contains("line 0"));
}

#[test]
#[ignore = "takes long on real servers"]
fn a_record_that_is_too_large_is_never_dropped_unasked() {
    let (site, worker) = start("producer.max.request.size=2000");
    site.append_text("a", &format!("{}\nline 0\n", "x".repeat(3_000)));
    put(&worker, "source", &site.source("a"));
    assert!(trace(&worker, "source").contains("producer.override.max.request.size"));
    assert_eq!(
        worker.call("GET", "/connectors/source/offsets", "").json(),
        json!({ "offsets": [] })
    );

    put(
        &worker,
        "source",
        &with(site.source("a"), json!({ "errors.tolerance": "all" })),
    );
    until_offset(&worker, "source", "position", 3_008);

    let metrics = worker.call("GET", "/metrics", "").text;
    assert!(
        metrics.contains("records_skipped_total{connector=\"source\",task=\"0\"} 1\n"),
        "{metrics}"
    );
}

#[test]
#[ignore = "takes long on real servers"]
fn a_task_that_has_failed_starts_again_by_itself() {
    let (site, worker) = start("");
    site.append("a", 0..3);
    put(&worker, "source", &site.source("a"));
    put(
        &worker,
        "sink",
        &with(
            site.sink("a"),
            json!({ "file": site.folder.path("later/a.out") }),
        ),
    );
    assert!(trace(&worker, "sink").contains("starts again by itself"));

    std::fs::create_dir(site.folder.path("later")).unwrap();
    assert_eq!(site.output("later/a", 3), lines(0..3));
    until_tasks(&worker, "sink", 1, "RUNNING");
}

#[test]
#[ignore = "takes long on real servers"]
fn topics_are_created_as_asked_and_a_pattern_finds_new_ones() {
    let (site, worker) = start("consumer.metadata.max.age.ms=200");
    put(
        &worker,
        "sink",
        &with(
            site.sink("a"),
            json!({ "topics": "", "topics.regex": site.topic("[ab]") }),
        ),
    );

    let creation = json!({
        "topic.creation.default.partitions": "3",
        "topic.creation.default.replication.factor": "1",
        "topic.creation.default.retention.ms": "777000",
    });
    site.append("b", 0..1);
    put(&worker, "source", &with(site.source("b"), creation));
    assert_eq!(site.output("a", 1), lines(0..1));

    let described = site.tool("kafka-topics", &["--describe", "--topic", &site.topic("b")]);
    assert!(
        described.contains("PartitionCount: 3") && described.contains("retention.ms=777000"),
        "{described}"
    );
}

#[test]
#[ignore = "takes long on real servers"]
fn a_password_is_hidden_and_writing_that_back_keeps_it() {
    let (site, worker) = start("");
    let secrets = json!({ "db.password": "hunter2", "db.url": "postgres://u:hunter2@h/d" });
    // The trace of this sink names its file.
    put(
        &worker,
        "sink",
        &with(
            with(site.sink("a"), secrets),
            json!({ "file": site.folder.path("hunter2/out") }),
        ),
    );

    let shown = worker.call("GET", "/connectors/sink/config", "").json();
    assert_eq!(
        [&shown["db.password"], &shown["db.url"]],
        ["[hidden]", "postgres://u:[hidden]@h/d"]
    );
    assert_eq!(
        worker.call("GET", "/connectors/sink/tasks", "").json()[0]["config"]["db.password"],
        "[hidden]"
    );

    put(
        &worker,
        "sink",
        &with(
            shown.clone(),
            json!({ "file": site.folder.path("hunter2/other") }),
        ),
    );
    eventually("the new task has failed", || {
        trace(&worker, "sink")
            .contains("[hidden]/other")
            .then_some(())
    });

    assert!(!worker.output().contains("hunter2"));
    let moved = with(
        shown,
        json!({ "db.url": "postgres://u:[hidden]@elsewhere/d" }),
    );
    assert_eq!(
        worker
            .call("PUT", "/connectors/sink/config", &moved.to_string())
            .status,
        400
    );

    let (site, worker) = start("ottla.connect.hide.passwords=false");
    put(
        &worker,
        "sink",
        &with(site.sink("a"), json!({ "db.password": "hunter2" })),
    );
    assert_eq!(
        worker.call("GET", "/connectors/sink/config", "").json()["db.password"],
        "hunter2"
    );
}

/// The memory of a worker, once it has not grown for a second.
#[cfg(target_os = "linux")]
fn settled_memory_kb(worker: &Part) -> usize {
    let read = || {
        let status =
            std::fs::read_to_string(format!("/proc/{}/status", worker.process().pid())).unwrap();
        let line = status
            .lines()
            .find_map(|line| line.strip_prefix("RssAnon:"))
            .unwrap();
        line.trim_end_matches("kB").trim().parse().unwrap()
    };
    eventually("the memory has settled", || {
        let before: usize = read();
        std::thread::sleep(std::time::Duration::from_secs(1));
        (read() <= before).then_some(before)
    })
}

#[test]
#[ignore = "takes long on real servers"]
#[cfg(target_os = "linux")]
fn memory_stays_flat_when_a_sink_stalls_and_when_the_broker_is_away() {
    const LINES: usize = 8_000;
    let mut broker = Peer::start(Kind::Ottla, &[]);
    let site = Site::new(broker.bootstrap());
    let worker = site.worker(Kind::Ottla, Mode::Standalone, "", &[]);
    let text = format!("{}\n", "x".repeat(9_999)).repeat(LINES);

    // The sink opens a pipe that nobody reads.
    run(ottla_tests::program::command(&[
        "mkfifo",
        &site.folder.path("a.out"),
    ]))
    .ok();

    let _pipe = std::fs::OpenOptions::new()
        .read(true)
        .write(true)
        .open(site.folder.path("a.out"))
        .unwrap();
    site.append_text("a", &text);
    put(
        &worker,
        "source",
        &with(site.source("a"), json!({ "batch.size": "100" })),
    );
    put(&worker, "sink", &site.sink("a"));
    until_offset(&worker, "source", "position", text.len());

    let bound_kb = text.len() / 1_024 * 3 / 4;
    assert!(settled_memory_kb(&worker) < bound_kb);

    broker.kill();
    site.append_text("a", &text);
    assert!(settled_memory_kb(&worker) < bound_kb);
    broker.restart();
    until_offset(&worker, "source", "position", 2 * text.len());
}
