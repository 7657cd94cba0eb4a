//! The caption and the picture tell what happens.

use ottla_web::caption::{Caption, told};
use ottla_web::draw::{Hues, Lane, Scale, readers};
use ottla_web::i18n::{Lang, shared};
use ottla_web::playground::{Annotations, Input, Session, Sheet, type_lines};
use ottla_web::setups::{Setup, acks_story, scenario_nodes, victim};

use crate::{lesson, say};

fn caption(session: &Session, since_us: u64, lang: Lang) -> String {
    let moments = session.timeline().moments;
    let event = told(&moments, since_us, session.now_us());
    let Caption { sentence, numbers } = Caption::new(lang, &session.view(), event);
    format!("{sentence} · {numbers}")
}

#[test]
fn a_killed_leader_is_told_step_by_step() {
    let session = &mut Session::new(1);
    say(session, Setup::default().lines());
    let since_us = session.now_us();
    let victim = victim(&session.view()).unwrap();
    session.input(Input::Line {
        terminal: 0,
        text: format!("docker kill kafka-{victim}"),
    });

    let partition = victim - 1;
    assert_eq!(
        caption(session, since_us, Lang::En),
        format!("Broker {victim} died · P{partition} takes no writes")
    );

    session.advance(session.next_election(since_us + 3_000_000).unwrap());
    for _ in 0..2 {
        let said = caption(session, since_us, Lang::Ko);
        assert!(
            said.ends_with(&format!(
                "P{partition}의 리더가 되었습니다 · epoch 1 · 잃은 레코드 0"
            )),
            "{said}"
        );
        say(session, &["+6"]);
    }

    say(session, &[&format!("docker start kafka-{victim}"), "+6"]);
    let said = caption(session, since_us, Lang::En);
    assert!(
        said.contains("is back in the ISR") && said.ends_with("ISR 2 → 3"),
        "{said}"
    );

    say(session, &["docker kill kafka-1", "docker kill kafka-2"]);
    assert!(
        caption(session, since_us, Lang::En)
            .starts_with("The controllers have no majority · 1 of 3")
    );
}

#[test]
fn a_lost_record_stays_as_a_ghost_with_its_value() {
    let lesson = lesson(12);
    let session = &mut lesson.begin();
    type_lines(session, &lesson.solution);
    assert_eq!(
        caption(session, 0, Lang::En),
        "1 record was lost · P0 offset 0 \"paid\" · acks=all"
    );

    say(session, &["#2", "docker start kafka-1", "+5"]);
    let view = session.view();
    let partition = &view
        .topics
        .iter()
        .find(|topic| !topic.internal)
        .unwrap()
        .partitions[0];
    let scale = Scale::new(partition, &view.losses, 300.0);
    let lane = Lane::new(&partition.replicas[0], &scale, &Hues::default());
    assert_eq!(
        (lane.cells.len(), lane.ghosts[0].1.value.as_str()),
        (0, "paid")
    );
}

#[test]
fn a_reader_without_a_group_is_in_the_picture() {
    let lesson = lesson(1);
    let session = &mut lesson.begin();
    type_lines(session, &lesson.solution[..lesson.parts[1]]);
    let reader = &readers(&session.view(), "exam-topic", 0)[0];
    assert_eq!(
        (reader.committed, reader.first, reader.position),
        (None, Some(3), Some(5))
    );
    assert_eq!(
        caption(session, 0, Lang::Ko),
        "오프셋 3부터 레코드 2개를 읽었습니다 · 로그에는 5개가 그대로 있습니다"
    );
}

/// A lesson's session once its solution has reached so many goals, and its caption then.
fn at_goal(number: u8, goals: usize) -> (Session, String) {
    let lesson = lesson(number);
    let mut session = lesson.begin();
    let begun_us = session.now_us();
    type_lines(&mut session, &lesson.solution[..lesson.parts[goals - 1]]);
    session.seek(session.view().progress.unwrap().done_us[goals - 1]);
    let said = caption(&session, begun_us, Lang::En);
    (session, said)
}

fn annotations(session: &Session) -> Annotations {
    session
        .playground()
        .annotations(&session.view(), Sheet::new(false, 800))
}

#[test]
fn the_caption_tells_the_event_of_a_lesson() {
    let cases = [
        (3, 3, "Key A is split over"),
        (6, 3, "quick-group left out offset"),
        (
            10,
            1,
            "The write was refused: NOT_ENOUGH_REPLICAS · ISR 1 < min.insync.replicas 2",
        ),
        (13, 1, "A retry wrote \"paid\" twice · offset 1, 2"),
        (
            23,
            2,
            "DeleteRecords deleted records of orders · the log starts at offset 3",
        ),
    ];
    for (number, goals, start) in cases {
        let said = at_goal(number, goals).1;
        assert!(said.starts_with(start), "lesson {number}: {said}");
    }
}

#[test]
fn cut_links_are_told_and_drawn() {
    let (mut session, said) = at_goal(9, 2);
    assert!(
        said.starts_with("Broker 2 holds \"paid\", but sends no ack"),
        "{said}"
    );

    let Annotations { cuts, states, .. } = annotations(&session);
    assert_eq!(
        (cuts, states),
        (vec![(2, 1), (2, 3)], vec![(2, "cut → 1, 3".to_owned())])
    );

    session.input(Input::Line {
        terminal: 1,
        text: "sim heal".to_owned(),
    });
    assert_eq!(caption(&session, 0, Lang::En), "The link is restored · ");
    assert_eq!(annotations(&session).cuts, []);
}

#[test]
fn compaction_leaves_gaps_and_a_tombstone_is_no_empty_value() {
    let (mut session, said) = at_goal(15, 1);
    assert_eq!(said, "Key A keeps only its last value · \"12\"");
    say(&mut session, &["C:", "B:NULL"]);
    let Annotations { logs, spare, .. } = annotations(&session);
    assert_eq!(
        (&logs[0].gaps[..2], &logs[0].tombstones[..], spare.len()),
        (&[0, 2][..], &[6][..], 2)
    );
}

#[test]
fn a_sketch_shows_what_the_cluster_cannot() {
    let cases = [
        (18, 4, "session window", "window", 2),
        (21, 2, "2. advertised kafka-4:9095", "cross", 1),
        (22, 4, "fails", "overrun", 1),
    ];
    for (number, goals, text, class, count) in cases {
        let shapes = annotations(&at_goal(number, goals).0).sketch.shapes;
        assert!(
            shapes.iter().any(|shape| shape.text == text),
            "lesson {number}: {shapes:?}"
        );
        assert_eq!(
            shapes.iter().filter(|shape| shape.class == class).count(),
            count,
            "lesson {number}"
        );
    }
}

#[test]
fn the_same_failure_loses_the_record_of_acks_1_and_not_that_of_acks_all() {
    for seed in [1, 2, 3, 7] {
        let mut session =
            Session::with_nodes(seed, scenario_nodes(&Setup::Acks.lines_in(Lang::En)));
        say(&mut session, Setup::Acks.lines());
        let mut story = Vec::new();
        for _ in 0..50 {
            story.push(acks_story(&session.view()).0);
            session.advance(session.now_us() + 300_000);
        }

        story.dedup();
        assert_eq!(
            story,
            [
                shared::ACKS_BEGIN,
                shared::ACKS_WRITTEN,
                shared::ACKS_KILLED,
                shared::ACKS_END
            ],
            "seed {seed}"
        );

        let losses = session.view().losses;
        assert!(
            matches!(&losses[..], [loss] if loss.topic == "acks-1"),
            "seed {seed}: {losses:?}"
        );
    }
}

#[test]
fn the_caption_tells_of_the_topic_that_was_used_last() {
    let session = &mut Session::new(1);
    let write = |topic| {
        format!(
            "echo a | kafka-console-producer.sh --bootstrap-server localhost:9092 --topic {topic}"
        )
    };

    for topic in ["first", "second", "first"] {
        say(session, &[&write(topic)]);
        let view = session.view();
        let last = session
            .playground()
            .annotations(&view, Default::default())
            .last_topic;
        let said = Caption::about(Lang::En, &view, None, last.as_deref()).sentence;
        assert!(said.contains(topic), "{said}");
    }
}
