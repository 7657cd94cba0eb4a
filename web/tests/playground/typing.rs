//! The shell helps a visitor who types.

use std::collections::{BTreeMap, BTreeSet};

use ottla_web::playground::{Input, LineKind, Session};
use ottla_web::playground::{Place, Recorded, Recording};

use crate::{say, screens};

fn answer(session: &mut Session, command: &str, kind: LineKind) -> Vec<String> {
    for text in ["clear", command] {
        session.input(Input::Line {
            terminal: 0,
            text: text.into(),
        });
    }
    let lines = session.view().terminals.remove(0).lines.into_iter();
    lines
        .filter(|line| line.kind == kind)
        .map(|line| line.text)
        .collect()
}

#[test]
fn help_comes_in_short_pages_in_both_languages() {
    let session = &mut Session::new(1);
    let first = answer(session, "도움말", LineKind::Korean);
    let pages = first.iter().flat_map(|line| {
        line["help ".len()..]
            .split("  ")
            .next()
            .unwrap()
            .split(" | ")
    });
    assert_eq!(pages.clone().count(), 14);

    for page in pages {
        let [korean, english] = [LineKind::Korean, LineKind::English]
            .map(|kind| answer(session, &format!("help {page}"), kind));
        assert_eq!((korean.len(), english.len()), (3, 3));
        assert!(korean != first && korean != english, "{page}");
    }
}

#[test]
fn a_slip_is_answered_with_the_command_that_was_meant() {
    let session = &mut Session::new(1);
    for (typed, said) in [
        ("kafka-topic.sh --list", "Did you mean kafka-topics.sh?"),
        (
            "./kafka-console-cosnumer",
            "Did you mean kafka-console-consumer.sh?",
        ),
        ("dokcer ps", "Did you mean docker?"),
        ("top", "Type help to see the commands."),
        ("커피", "Type help to see the commands."),
    ] {
        assert_eq!(answer(session, typed, LineKind::English), [said]);
    }
}

#[test]
fn python_in_a_link_of_an_earlier_release_runs_its_stand_in() {
    let line = |at_us, text: &str| Recorded {
        at_us,
        input: Input::OldLine {
            terminal: 0,
            text: text.into(),
            dialect: ottla_web::playground::Dialect::First,
        },
    };
    let inputs = vec![
        line(5_000_000, "python producer.py"),
        line(9_000_000, "python consumer.py"),
    ];
    let mut session = Session::replay(Recording {
        seed: 1,
        inputs,
        at_us: 15_000_000,
        hash: None,
    });

    session.seek(session.ends_us());
    assert!(
        screens(&session).contains("0: 안녕하세요, kafka!"),
        "{}",
        screens(&session)
    );
}

#[test]
fn the_segment_files_are_found_and_read_where_the_notes_say() {
    let session = &mut Session::new(1);
    say(
        session,
        &[
            "echo tea | kafka-console-producer.sh --bootstrap-server localhost:9092 --topic t",
            "ls /tmp/kafka-logs",
            "cd /tmp/kafka-logs/t-0; ls -l",
            "kafka-dump-log.sh --print-data-log --files 00000000000000000000.log",
        ],
    );

    let shown = screens(session);
    assert!(
        ["0: t-0", " 71 00000000000000000000.log", "payload: tea"]
            .iter()
            .all(|it| shown.contains(it)),
        "{shown}"
    );
}

#[test]
fn no_client_asks_again_without_a_pause_while_its_brokers_are_dead() {
    let at = "--bootstrap-server localhost:9092,localhost:9093,localhost:9094 --topic t";
    let mut start = Session::new(1);
    say(
        &mut start,
        &[
            &format!("kafka-topics.sh --create --partitions 3 {at}"),
            "#2",
            "sim producer --topic t",
            "#3",
            &format!("kafka-console-consumer.sh --group a {at}"),
            "#4",
            &format!(
                "kafka-console-consumer.sh --group b --command-property group.protocol=consumer {at}"
            ),
            "#5",
            &format!("kafka-console-share-consumer.sh {at}"),
            "#6",
            "sim streams copy --from t --to u",
            "#7",
            "sim transaction --topic t",
            "x",
        ],
    );

    for [one, other] in [[1, 2], [2, 3], [3, 1]] {
        let mut session = start.clone();
        let mut asked = BTreeMap::<_, BTreeSet<_>>::new();
        say(
            &mut session,
            &[
                &format!("docker kill kafka-{one}; docker kill kafka-{other}"),
                "#7",
                "commit",
                "#8",
                "kafka-consumer-groups.sh --bootstrap-server localhost:9092,localhost:9093,localhost:9094 --describe --group a",
            ],
        );

        let began_us = session.now_us();
        for _ in 0..200 {
            session.advance(session.now_us() + 5_000);
            for flight in session
                .view()
                .flights
                .into_iter()
                .filter(|it| it.sent_us > began_us)
            {
                if let Place::Terminal(terminal) = flight.from {
                    asked
                        .entry((terminal, flight.api))
                        .or_default()
                        .insert(flight.number);
                }
            }
        }

        let most = asked
            .iter()
            .map(|(key, all)| (all.len(), key))
            .max()
            .expect("some ask again");
        assert!(
            most.0 <= 25,
            "without {one} and {other}: {most:?} in a second"
        );
    }
}

#[test]
fn a_closed_terminal_ends_its_program_and_the_last_one_stays() {
    let session = &mut Session::new(1);
    say(
        session,
        &[
            "sim producer --topic t",
            "#2",
            "sim consumer --topic t --group g",
        ],
    );
    assert_eq!(session.view().groups[0].members.len(), 1);

    session.input(Input::CloseTerminal { terminal: 1 });
    session.input(Input::CloseTerminal { terminal: 0 });
    say(session, &["+2"]);
    let view = session.view();
    assert_eq!(
        (
            view.terminals.len(),
            view.clients.len(),
            view.groups[0].members.len()
        ),
        (1, 1, 0)
    );
    session.input(Input::OpenTerminal { terminal: 1 });
    assert_eq!(session.view().terminals[1].lines, []);
}

#[test]
fn a_link_carries_all_branches() {
    let session = &mut Session::new(1);
    say(session, &["+1", "docker kill kafka-1"]);
    let first = session.view();
    session.seek(0);
    say(session, &["docker kill kafka-2"]);

    let link = session.link();
    let mut opened = Session::from_link(&link).unwrap();
    opened.seek(opened.ends_us());
    assert_eq!(opened.view(), session.view());
    assert_eq!(opened.timeline().others, session.timeline().others);

    opened.switch(0);
    assert_eq!(opened.view(), first);
    assert!(Session::from_link(&format!("{link}.7")).is_none());
}
