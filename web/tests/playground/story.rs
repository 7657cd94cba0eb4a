//! The caption and the picture tell what happens.

use ottla_web::caption::{Caption, told};
use ottla_web::draw::{Hues, Lane, Scale, readers};
use ottla_web::i18n::Lang;
use ottla_web::playground::{Input, Session, type_lines};
use ottla_web::setups::{Setup, victim};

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
    session.input(Input::Line { terminal: 0, text: format!("docker kill kafka-{victim}") });
    let partition = victim - 1;
    assert_eq!(
        caption(session, since_us, Lang::En),
        format!("Broker {victim} died · P{partition} takes no writes")
    );

    session.advance(session.next_election(since_us + 3_000_000).unwrap());
    for _ in 0..2 {
        let said = caption(session, since_us, Lang::Ko);
        assert!(
            said.ends_with(&format!("P{partition}의 leader가 되었습니다 · epoch 1 · 잃은 레코드 0")),
            "{said}"
        );
        say(session, &["+6"]);
    }
    say(session, &[&format!("docker start kafka-{victim}"), "+6"]);
    let said = caption(session, since_us, Lang::En);
    assert!(said.contains("is back in the ISR") && said.ends_with("ISR 2 → 3"), "{said}");
    say(session, &["docker kill kafka-1", "docker kill kafka-2"]);
    assert!(caption(session, since_us, Lang::En).starts_with("The controllers have no majority · 1 of 3"));
}

#[test]
fn a_lost_record_stays_as_a_ghost_with_its_value() {
    let lesson = lesson(12);
    let session = &mut lesson.begin();
    type_lines(session, &lesson.solution);
    assert_eq!(caption(session, 0, Lang::En), "1 record was lost · P0 offset 0 \"paid\" · acks=all");

    say(session, &["#2", "docker start kafka-1", "+5"]);
    let view = session.view();
    let partition = &view.topics.iter().find(|topic| !topic.internal).unwrap().partitions[0];
    let scale = Scale::new(partition, &view.losses, 300.0);
    let lane = Lane::new(&partition.replicas[0], &scale, &Hues::default());
    assert_eq!((lane.cells.len(), lane.ghosts[0].1.value.as_str()), (0, "paid"));
}

#[test]
fn a_reader_without_a_group_is_in_the_picture() {
    let lesson = lesson(1);
    let session = &mut lesson.begin();
    type_lines(session, &lesson.solution[..lesson.parts[1]]);
    let reader = &readers(&session.view(), "exam-topic", 0)[0];
    assert_eq!((reader.committed, reader.first, reader.position), (None, Some(3), Some(5)));
    assert_eq!(
        caption(session, 0, Lang::Ko),
        "offset 3부터 레코드 2개를 읽었습니다 · log에는 5개가 그대로 있습니다"
    );
}
