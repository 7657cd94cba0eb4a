//! Streams applications in terminals, and in worlds that are rewound.

use crate::{Event, Session, type_lines};

const WORD_COUNT: &str =
    "kafka-run-class.sh org.apache.kafka.streams.examples.wordcount.WordCountDemo";
const LINES: &str = "streams-plaintext-input";

/// `@` stands for the brokers' address.
fn say(session: &mut Session, lines: &[&str]) {
    let lines = lines
        .iter()
        .map(|line| line.replace('@', "--bootstrap-server localhost:9092"));
    type_lines(session, &lines.collect::<Vec<_>>());
}

fn write(session: &mut Session, topic: &str, lines: &str) {
    let keys = if lines.contains('|') {
        "--property parse.key=true --property 'key.separator=|'"
    } else {
        ""
    };
    let produce = format!("kafka-console-producer.sh @ --topic {topic} {keys} < in");
    say(session, &[&format!("echo -e '{lines}' > in"), &produce]);
}

fn screens(session: &Session) -> String {
    session
        .view()
        .terminals
        .into_iter()
        .flat_map(|it| it.lines)
        .map(|line| line.text + "\n")
        .collect()
}

fn values(session: &Session, topic: &str) -> Vec<String> {
    let partitions = session
        .view()
        .topics
        .into_iter()
        .filter(|it| it.name == topic)
        .flat_map(|it| it.partitions);
    partitions
        .flat_map(|it| it.led().unwrap().cells.clone())
        .map(|cell| cell.value)
        // The markers of transactions have no value.
        .filter(|value| !value.is_empty())
        .collect()
}

fn rows(session: &Session, application: &str) -> Vec<String> {
    let applications = session
        .view()
        .applications
        .into_iter()
        .filter(|it| it.id == application);
    let tasks = applications
        .flat_map(|it| it.subtopologies)
        .flat_map(|it| it.tasks);
    let rows = tasks.flat_map(|it| it.stores).flat_map(|it| it.rows);
    let mut rows: Vec<_> = rows
        .map(|row| format!("{} {}", row.key, row.value))
        .collect();
    rows.sort();
    rows
}

#[test]
fn the_word_count_goes_on_after_a_restart_and_anew_after_a_reset() {
    let session = &mut Session::new(1);
    write(session, LINES, "to be to");
    say(session, &[WORD_COUNT, "+3", "^C", WORD_COUNT]);
    assert_eq!(
        rows(session, "streams-wordcount"),
        ["be 1", "to 2"],
        "{}",
        screens(session)
    );

    let reset = format!(
        "kafka-streams-application-reset.sh @ --application-id streams-wordcount --input-topics {LINES}"
    );
    say(session, &["^C", &reset, WORD_COUNT, "+3"]);
    assert_eq!(
        values(session, "streams-wordcount-output").join(" "),
        "1 1 2 1 1 2",
        "{}",
        screens(session)
    );
}

#[test]
fn the_other_programs_of_the_quickstart_run_by_their_names() {
    let session = &mut Session::new(2);
    write(session, LINES, "a b");
    write(session, "iot-temperature", r"19\n25");
    write(
        session,
        "streams-userprofile-input",
        r#"ann|{"region":"Seoul","timestamp":1}"#,
    );

    for (class, topic, wanted) in [
        ("myapps.Pipe", "streams-pipe-output", "a b"),
        ("myapps.LineSplit", "streams-linesplit-output", "a,b"),
        ("TemperatureDemo", "iot-temperature-max", "25"),
    ] {
        say(
            session,
            &[&format!("kafka-run-class.sh {class}"), "+2", "^C"],
        );
        assert_eq!(
            values(session, topic).join(","),
            wanted,
            "{}",
            screens(session)
        );
    }

    write(
        session,
        "streams-pageview-input",
        r#"ann|{"user":"ann","page":"home","timestamp":1500}"#,
    );

    for (class, id) in [("Typed", "typed"), ("Untyped", "untyped")] {
        say(
            session,
            &[&format!("kafka-run-class.sh PageView{class}Demo"), "+2"],
        );
        assert_eq!(
            rows(session, &format!("streams-pageview-{id}"))[..2],
            ["Seoul 1"; 2],
            "{}",
            screens(session)
        );
        say(session, &["^C"]);
    }
}

/// The copies hold cached, pending and committed writes, open transactions, a global store, and
/// tasks that move between threads and instances.
#[test]
fn a_rewound_application_goes_on_as_it_did() {
    let session = &mut Session::new(3);
    let count = "sim streams count --from in --to out --config processing.guarantee=exactly_once_v2 \
        --config statestore.cache.max.bytes=1000 --config num.stream.threads=2";
    write(session, "users", "D|Seoul");
    say(
        session,
        &["kafka-topics.sh @ --create --topic in --partitions 2"],
    );

    let mut seen = Vec::new();
    for lines in [
        ["#2", "sim producer --topic in --rate 3"],
        [
            "#3",
            "sim streams join --from in --table users --to joined --global",
        ],
        ["#4", count],
        ["#5", count],
        ["#6", "sim producer --topic users --rate 1"],
        ["#1", "pkill -9 -n -f StreamsExample"],
        ["#1", "+6"],
    ] {
        say(session, &lines);
        seen.push((session.now_us(), session.record().hash, session.view()));
        // A seek to the instant of an input includes that input.
        session.advance(session.now_us() + 1);
    }

    assert!(
        !values(session, "out").is_empty() && !values(session, "joined").is_empty(),
        "{}",
        screens(session)
    );

    // First from the nearest copy, then all the way from an early one.
    for (at_us, hash, view) in seen[2..].iter().rev().chain(seen.last()) {
        if *at_us < session.now_us() {
            session.seek(*at_us);
        } else {
            session.advance(*at_us);
        }
        assert_eq!(session.record().hash, *hash, "at {at_us}");
        assert!(session.view() == *view, "at {at_us}");
    }
}

#[test]
fn a_run_of_commits_is_one_moment() {
    let session = &mut Session::new(5);
    let commits = |session: &Session| {
        let events = session
            .timeline()
            .moments
            .into_iter()
            .filter_map(|moment| moment.event);
        events
            .filter(|event| matches!(event, Event::Committed { .. }))
            .count()
    };
    write(session, "in", "a");
    say(
        session,
        &[
            "kafka-console-consumer.sh @ --topic in --group g --from-beginning",
            "+5",
            "^C",
        ],
    );

    assert_eq!(commits(session), 0, "a consumer is no application");
    say(
        session,
        &[
            "sim producer --topic in --rate 2",
            "#2",
            "sim streams copy --from in --to out",
            "+10",
        ],
    );
    assert_eq!(commits(session), 1, "{}", screens(session));

    say(session, &["^C", "+5"]);
    write(session, "in", "b");
    assert_eq!(commits(session), 2, "a pause ends the run");
}

#[test]
fn a_wrong_command_says_why() {
    let session = &mut Session::new(4);
    for (line, reason) in [
        ("kafka-run-class.sh a.Nothing", "This tab has WordCountDemo"),
        ("kafka-run-class.sh Pipe no.properties", "No such file"),
        ("sim streams count --from a", "--to is missing"),
        (
            "sim streams windows --from a --hopping 5 --advance 6",
            "from 1 to 5",
        ),
        (
            "sim streams join --from a --table a --to b",
            "already been registered",
        ),
        (
            "sim streams copy --from a --to b --global",
            "--global is not expected",
        ),
        (
            "sim streams copy --from a --to b --config num.stream.threads=9",
            "at most 8",
        ),
    ] {
        say(session, &[line]);
        assert!(screens(session).contains(reason), "{}", screens(session));
    }
}
