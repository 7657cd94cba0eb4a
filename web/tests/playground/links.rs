//! A teacher's check of the links that her students send.

use ottla_web::playground::{Outcome, Session, check, type_lines};

use crate::{begin, file, lesson};

fn verdict(link: &str, number: u8) -> (Outcome, usize) {
    let verdict = check(link, Some(&file(number)), None, |_| {});
    (verdict.outcome, verdict.reached)
}

#[test]
fn a_replay_tells_the_goals_that_a_link_reaches() {
    let lesson = lesson(1);
    let mut session = begin(&lesson);
    type_lines(&mut session, &lesson.solution[..lesson.parts[0]]);
    let halfway = session.link();
    assert_eq!(verdict(&halfway, 1), (Outcome::Unsolved, 1));

    let mut careless = session.clone();
    type_lines(&mut careless, &["a sixth record".to_owned()]);
    assert_eq!(verdict(&careless.link(), 1), (Outcome::RuleBroken, 1));

    type_lines(&mut session, &lesson.solution[lesson.parts[0]..]);
    assert_eq!(verdict(&session.link(), 1), (Outcome::Solved, 3));
    assert_eq!(verdict(&session.link(), 2), (Outcome::OtherGoals, 0));
    assert_eq!(
        verdict(&halfway[..halfway.len() / 2], 1),
        (Outcome::Unreadable, 0)
    );
    assert_eq!(verdict(&Session::new(1).link(), 1), (Outcome::NoLesson, 0));
}

#[test]
fn a_link_counts_as_solved_wherever_its_clock_stood() {
    let lesson = lesson(1);
    let mut session = begin(&lesson);
    let begun_us = session.now_us();
    type_lines(&mut session, &lesson.solution);
    let last_input_us = session.inputs().inputs.last().unwrap().at_us;
    for at_us in [last_input_us + 1, begun_us + 1, 0] {
        session.seek(at_us);
        assert_eq!(verdict(&session.link(), 1), (Outcome::Solved, 3), "{at_us}");
    }

    session.seek(begun_us + 1);
    type_lines(&mut session, &["a new branch".to_owned()]);
    assert_eq!(verdict(&session.link(), 1), (Outcome::Solved, 3));
}

#[test]
fn a_link_with_the_former_goals_of_its_lesson_is_checked_by_them() {
    let mut lesson = lesson(100);
    lesson.goals = lesson.former_goals.clone();
    let mut session = begin(&lesson);
    type_lines(&mut session, &lesson.solution);
    assert_eq!(verdict(&session.link(), 100), (Outcome::Solved, 3));
}

#[test]
fn links_of_an_earlier_release_are_checked_on_their_own_nodes() {
    let released = include_str!("../../playground/src/session/released.txt");
    let link = released.split([' ', '\n']).nth(1).unwrap();
    assert_eq!(verdict(link, 1), (Outcome::Solved, 3));
}
