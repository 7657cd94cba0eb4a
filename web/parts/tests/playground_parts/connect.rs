//! Connect's workers, and `curl`.

use super::{Tab, words};

const STANDALONE: &str = "bin/connect-standalone.sh config/connect-standalone.properties \
    config/connect-file-source.properties config/connect-file-sink.properties";
const DISTRIBUTED: &str = "connect-distributed.sh -daemon config/connect-distributed.properties";

#[test]
fn the_quickstart_copies_a_file_and_goes_on_after_a_restart() {
    let mut tab = Tab::new();
    let worker = ["#2", STANDALONE, "+2"];
    tab.types(&["echo -e 'foo\\n한글' > test.txt"]);
    tab.types(&worker);
    assert_eq!(
        tab.answer("cat test.sink.txt"),
        "foo\n한글",
        "{}",
        tab.screens()
    );
    assert!(
        tab.screens()
            .contains("INFO the task local-file-source-0 is RUNNING"),
        "{}",
        tab.screens()
    );

    tab.says(
        "curl -s localhost:8083/connectors/local-file-sink/status | jq -r '.tasks[0].state'",
        "RUNNING",
    );
    tab.says(
        "kafka-console-consumer.sh --bootstrap-server localhost:9092 --topic connect-test --partition 0 --offset 0 --max-messages 1",
        r#"{"schema":{"type":"string","optional":false},"payload":"foo"}"#,
    );
    tab.types(&["#2", "^C", "echo baz >> test.txt"]);
    tab.types(&worker);
    assert_eq!(tab.answer("cat test.sink.txt"), "foo\n한글\nbaz");

    tab.types(&["echo one more >> test.txt", "pkill -9 -f ConnectStandalone"]);
    assert_eq!(
        tab.boards().connect.numbers.text(false),
        "No worker is there to take them"
    );
    tab.assert_replays();
}

#[test]
fn the_manuals_block_works_when_it_is_pasted_whole() {
    let manual = include_str!("../../../../docs/playground.md");
    let block = manual
        .split("```")
        .find(|block| block.contains("connect-standalone.sh"));
    let mut tab = Tab::new();
    tab.types(&[block.unwrap().trim_start_matches("sh\n"), "+5"]);

    let lines = tab.0.view().terminals.remove(0).lines;
    let count = |text: &str| lines.iter().filter(|line| line.text.trim() == text).count();
    assert_eq!([count("foo"), count("bar")], [2, 2], "{}", tab.screens());
    let errors = lines
        .iter()
        .filter(|line| line.kind == super::LineKind::Err);
    assert_eq!(errors.count(), 0, "{}", tab.screens());
}

#[test]
fn a_connector_finds_the_file_that_the_shell_finds() {
    let mut tab = Tab::new();
    tab.types(&["echo above > /opt/kafka/test.txt", "#2", STANDALONE, "+2"]);
    assert_eq!(tab.answer("cat test.txt test.sink.txt"), "above\nabove");
}

#[test]
fn the_buttons_lead_to_a_takeover_that_loses_and_repeats_nothing() {
    let mut tab = Tab::new();
    for name in [
        "Start a worker",
        "Add file connectors",
        "Add a worker",
        "Kill worker :8084",
    ] {
        let (button, line) = tab.boards().connect.action.unwrap();
        assert_eq!(button.title.text(false), name, "{}", tab.screens());
        tab.types(&[&line, "+1"]);
    }

    let waiting = tab.boards().connect;
    assert_eq!(
        waiting.sentence.text(false),
        "Worker :8084 is gone, and its tasks stand still."
    );

    tab.types(&["echo baz >> test.txt", "+3"]);
    let board = tab.boards().connect;
    assert!(
        board
            .sentence
            .text(false)
            .starts_with("Worker :8083 has taken over"),
        "{board:?}"
    );
    assert!(words(&board.cards).contains("taken over from :8084"));
    assert_eq!(tab.answer("cat test.sink.txt"), "foo\nbar\nbaz");
    tab.assert_replays();
}

#[test]
fn a_follower_passes_a_connector_with_transforms_to_its_leader() {
    let mut tab = Tab::new();
    tab.types(&[
        "echo tea > a.txt",
        DISTRIBUTED,
        &format!("{DISTRIBUTED} --override listeners=HTTP://:8084"),
    ]);
    tab.types(&[
        r#"curl -i -XPOST -H "Content-Type: application/json" --data '{"name": "a", "config": {"#,
        r#""connector.class": "org.apache.kafka.connect.file.FileStreamSourceConnector", "file": "a.txt", "topic": "a","#,
        r#""transforms": "map,add", "transforms.map.type": "org.apache.kafka.connect.transforms.HoistField$Value","#,
        r#""transforms.map.field": "line", "transforms.add.type": "org.apache.kafka.connect.transforms.InsertField$Value","#,
        r#""transforms.add.static.field": "by", "transforms.add.static.value": "김"}}' http://localhost:8084/connectors"#,
    ]);

    assert!(
        tab.screens().contains("HTTP/1.1 201 Created"),
        "{}",
        tab.screens()
    );
    assert_eq!(
        tab.answer("ottla sql --output csv 'SELECT * FROM a'"),
        "LINE,BY\ntea,김"
    );
    assert_eq!(
        tab.answer("curl -X DELETE localhost:8084/connectors/a && curl localhost:8083/connectors"),
        "[]"
    );
}

#[test]
fn a_slip_is_answered_with_its_cause() {
    let mut tab = Tab::new();
    tab.says(
        "curl localhost:8083",
        "curl: (7) Failed to connect to localhost port 8083",
    );
    tab.types(&[
        DISTRIBUTED,
        "echo -e 'name=x\\nconnector.class=Nope' > x.properties",
    ]);

    for (line, said) in [
        (DISTRIBUTED, "--override listeners=http://localhost:8084"),
        ("connect-distributed.sh", "USAGE"),
        (
            "connect-distributed.sh nope.properties",
            "nope.properties: No such file",
        ),
        (
            "connect-standalone.sh config/connect-file-sink.properties",
            "the worker's comes first",
        ),
        (
            &format!("{DISTRIBUTED} --override listeners=https://:1"),
            "listens on http://localhost:PORT",
        ),
        (
            &format!("{DISTRIBUTED} --override config.providers=file"),
            "config.providers",
        ),
        (
            "connect-standalone.sh config/connect-standalone.properties x.properties --override rest.port=8090",
            "Nope",
        ),
        ("curl localhost:8083/connectors -d '{}'", "415"),
        ("curl -f localhost:8083/connectors/x", "(22)"),
        (
            "curl localhost:8083/connectors -d @nope",
            "nope: No such file",
        ),
        ("curl --cert x localhost:8083", "option --cert"),
        ("curl example.invalid", "(6) Could not resolve host"),
    ] {
        tab.says(line, said);
    }
}
