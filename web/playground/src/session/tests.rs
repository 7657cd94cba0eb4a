//! Time is wound back and forth, and always leads to the same world.

use ottla_base::rng::Rng;

use super::*;
use crate::Operation;

const SECOND: u64 = 1_000_000;
const EVERYBODY: &str = "--bootstrap-server localhost:9092,localhost:9093,localhost:9094";

fn say(session: &mut Session, text: &str, seconds: u64) {
    session.input(Input::Line {
        terminal: 0,
        text: text.into(),
    });
    session.advance(session.now_us() + seconds * SECOND);
}

fn lived(seed: u64) -> Session {
    live(Session::new(seed))
}

/// A topic with a record, and its leader killed.
fn live(mut session: Session) -> Session {
    let at = format!("--topic exam-topic {EVERYBODY}");
    say(
        &mut session,
        &format!("kafka-topics.sh --create --replication-factor 3 {at}"),
        3,
    );
    say(&mut session, &format!("kafka-console-producer.sh {at}"), 2);
    say(&mut session, "one", 2);

    let leader = session
        .view()
        .topics
        .iter()
        .find(|topic| !topic.internal)
        .unwrap()
        .partitions[0]
        .leader;
    session.input(Input::Operate {
        broker: leader,
        operation: Operation::Kill,
    });
    session.advance(session.now_us() + 5 * SECOND);
    session
}

fn kinds(session: &Session) -> Vec<MomentKind> {
    session
        .timeline()
        .moments
        .iter()
        .map(|moment| moment.kind)
        .collect()
}

#[test]
fn how_often_somebody_looks_changes_nothing() {
    let mut rng = Rng::from_seed(1);
    let mut smooth = lived(1);
    let mut rough = Session::new(1);
    let recording = smooth.record();
    let mut inputs = recording.inputs.into_iter().peekable();
    while rough.now_us() < recording.at_us {
        let next_us = inputs.peek().map_or(recording.at_us, |next| next.at_us);
        while rough.now_us() < next_us {
            rough.advance(next_us.min(rough.now_us() + 1 + rng.below(300_000)));
        }
        while let Some(next) = inputs.next_if(|next| next.at_us <= rough.now_us()) {
            rough.input(next.input);
        }
    }
    assert_eq!(rough.record().hash, recording.hash);
    assert_eq!(rough.view(), smooth.view());
}

#[test]
fn a_moment_comes_back_when_it_is_sought() {
    let mut session = lived(2);
    let mut seen = Vec::new();
    for part in [9, 2, 5, 7, 1, 10] {
        let begins = session.timeline().begins_us;
        let ends = session.ends_us();
        session.seek(begins + (ends - begins) / 10 * part);
        seen.push((session.now_us(), session.record().hash, session.view()));
    }

    for (at_us, hash, view) in seen.into_iter().rev() {
        session.seek(at_us);
        assert_eq!((session.now_us(), session.record().hash), (at_us, hash));
        assert_eq!(session.view(), view);
    }
}

#[test]
fn what_is_worth_stopping_at_is_found() {
    let mut session = lived(3);
    let found = kinds(&session);
    assert_eq!(found[0], MomentKind::Command);
    let of = |kind| found.iter().position(|found| *found == kind);
    assert!(
        of(MomentKind::Fault).unwrap() < of(MomentKind::Election).unwrap(),
        "{found:?}"
    );

    let moments = session.timeline().moments;
    session.seek(0);
    let end = session.ends_us();
    let mut stops = Vec::new();
    while session.advance_to_moment(end) {
        stops.push(session.now_us());
    }

    let mut expected: Vec<u64> = moments
        .iter()
        .filter(|moment| moment.kind != MomentKind::Command)
        .map(|moment| moment.at_us)
        .collect();
    expected.dedup();
    assert_eq!(stops, expected);
    assert_eq!(
        session.timeline().moments,
        moments,
        "a second run finds nothing new"
    );
}

#[test]
fn another_choice_in_the_past_is_another_branch_and_the_first_one_is_kept() {
    let mut session = lived(4);
    let ends_us = session.ends_us();
    let first = session.record().hash;
    let killed = session
        .timeline()
        .moments
        .iter()
        .find(|moment| moment.kind == MomentKind::Fault)
        .unwrap()
        .at_us;
    session.seek(killed - 1_000);
    say(&mut session, "two", 6);
    assert!(!kinds(&session).contains(&MomentKind::Fault));
    assert_eq!(session.timeline().others, [(killed - 1_000, ends_us)]);

    let second = session.record().hash;
    session.switch(0);
    assert_eq!((session.now_us(), session.record().hash), (ends_us, first));
    session.switch(0);
    assert_eq!(session.record().hash, second);
}

#[test]
fn a_link_leads_to_the_same_world_and_tells_when_it_does_not() {
    let mut session = lived(5);
    let recording = Recording::from_text(&session.record().to_text()).unwrap();
    let mut other = Session::replay(recording.clone());
    other.advance(other.ends_us() + SECOND);
    assert!(!other.timeline().is_otherwise);

    other.seek(recording.at_us);
    assert_eq!(other.view(), session.view());
    let mut other = Session::replay(Recording {
        hash: recording.hash.map(|hash| hash ^ 1),
        ..recording
    });
    other.seek(other.ends_us());
    assert!(other.timeline().is_otherwise);
}

#[test]
fn a_long_session_keeps_few_checkpoints() {
    let mut session = Session::new(6);
    session.advance(200 * SECOND);
    let kept: Vec<u64> = session
        .branch
        .checkpoints
        .iter()
        .map(|checkpoint| checkpoint.at_us)
        .collect();
    assert!(
        (CHECKPOINTS_MAX / 3..=CHECKPOINTS_MAX).contains(&kept.len()),
        "{kept:?}"
    );
    assert!(
        kept.windows(2).all(|pair| pair[1] - pair[0] < 30 * SECOND),
        "{kept:?}"
    );
}

/// `solved RECORDING` of lessons, and `broken RECORDING` of a visitor who lost a record, as an
/// earlier release wrote them into links.
const RELEASED: &str = include_str!("released.txt");

#[test]
fn links_of_an_earlier_release_lead_where_they_led() {
    for line in RELEASED.lines() {
        let (outcome, text) = line.split_once(' ').unwrap();
        let recording =
            Recording::from_text(text).unwrap_or_else(|| panic!("it is refused: {line}"));
        let goals = recording
            .inputs
            .iter()
            .find_map(|recorded| match &recorded.input {
                Input::Learn { goals, .. } => Some(goals.len()),
                _ => None,
            });
        let mut session = Session::replay(recording);
        session.seek(session.ends_us());

        let progress = session.view().progress.unwrap();
        let is_solved = progress.broken.is_none() && Some(progress.done_us.len()) == goals;
        assert_eq!(
            (is_solved, progress.broken.is_some()),
            (outcome == "solved", outcome == "broken"),
            "{line}"
        );
    }
}

#[test]
fn undo_leads_to_the_world_before_the_last_line() {
    let mut session = lived(7);
    let setup = session.position();
    say(&mut session, "two", 2);
    let before = (session.record(), session.view(), session.timeline());
    say(&mut session, "a slip", 20);
    session.input(Input::OpenTerminal { terminal: 1 });
    assert!(session.undo(setup));
    assert_eq!(
        (session.record(), session.view(), session.timeline()),
        before
    );
    assert!(session.undo(setup) && !session.undo(setup));
    assert_eq!(session.position(), setup);
}

#[test]
fn undo_takes_one_of_the_lines_of_a_stopped_clock_and_stops_at_a_lessons_beginning() {
    let mut session = Session::new(8);
    say(&mut session, "echo setup", 0);
    session.input(Input::Learn {
        goals: Vec::new(),
        forbid: Vec::new(),
    });
    say(&mut session, "echo one", 0);

    let before = session.view();
    say(&mut session, "docker kill kafka-1", 0);
    assert!(session.undo(0));
    assert_eq!(session.view(), before);
    assert!(session.undo(0) && !session.undo(0));
    assert!(session.view().progress.is_some());
}

#[test]
fn lines_that_did_nothing_in_an_earlier_release_do_nothing_in_its_links() {
    let lines = [
        "$ docker kill kafka-1",
        "echo x; docker kill kafka-2",
        "docker restart kafka-3",
        "sleep 9",
    ];
    let mut typed = Session::new(9);
    let mut untouched = Session::new(9);
    let at_us = typed.now_us();
    let inputs = lines.map(|text| Recorded {
        at_us,
        input: Input::OldLine {
            terminal: 0,
            text: text.into(),
            dialect: crate::Dialect::First,
        },
    });

    let mut released = Session::replay(Recording {
        seed: 9,
        inputs: inputs.to_vec(),
        at_us: at_us + SECOND,
        hash: None,
    });
    for session in [&mut released, &mut untouched] {
        session.advance(at_us + SECOND);
    }

    assert_eq!(released.record().hash, untouched.record().hash);

    lines.iter().for_each(|line| say(&mut typed, line, 1));
    assert!(!typed.view().brokers[1].is_running);
    let mut opened = Session::from_link(&typed.link()).unwrap();
    opened.seek(opened.ends_us());
    assert_eq!(opened.view(), typed.view());
}

#[test]
fn tutorial_steps_that_failed_in_the_second_release_fail_in_its_links() {
    let create = "kafka-topics.sh --create --topic t --bootstrap-server localhost:9092";
    let lines = [
        format!("docker exec kafka {create}"),
        format!("mkdir lab && {create}"),
        format!("sudo {create}"),
        create.replace("localhost", ""),
        create.replace(" localhost", "="),
        format!("cd ~ && {create}"),
        format!("A=1; {create}"),
        format!("kafka-server-start.sh config/server.properties && {create}"),
        format!("echo a | sed s/a/b/ && {create}"),
        "docker compose down; docker kill broker".to_owned(),
    ];

    let mut untouched = Session::new(9);
    let at_us = untouched.now_us();
    let inputs = lines
        .map(|text| Recorded {
            at_us,
            input: Input::OldLine {
                terminal: 0,
                text,
                dialect: crate::Dialect::Second,
            },
        })
        .to_vec();
    let mut released = Session::replay(Recording {
        seed: 9,
        inputs,
        at_us: at_us + SECOND,
        hash: None,
    });
    for session in [&mut released, &mut untouched] {
        session.advance(at_us + SECOND);
    }
    assert_eq!(released.record().hash, untouched.record().hash);
}

#[test]
fn combined_nodes_lose_their_volumes_but_not_in_a_link_of_the_third_shell() {
    let topics = "kafka-topics.sh --bootstrap-server localhost:9092";
    for (dialect, wanted) in [
        (crate::Dialect::Current, &["new"][..]),
        (crate::Dialect::Third, &["new", "old"]),
    ] {
        let mut session = Session::new(9);
        say(&mut session, &format!("{topics} --create --topic old"), 3);
        let text = "docker compose down -v; docker compose up -d".to_owned();
        session.input(Input::OldLine {
            terminal: 0,
            text,
            dialect,
        });
        session.advance(session.now_us() + 30 * SECOND);
        say(&mut session, &format!("{topics} --create --topic new"), 5);

        let mut names = Vec::from_iter(session.view().topics.into_iter().map(|topic| topic.name));
        names.sort();
        assert_eq!(names, wanted);
    }
}

#[test]
fn combined_nodes_answer_zookeepers_words() {
    let mut session = Session::new(9);
    say(&mut session, "echo ruok | nc localhost 2181", 5);
    let screen = &session.view().terminals[0].lines;
    assert!(screen.iter().any(|line| line.text == "imok"), "{screen:?}");
}
