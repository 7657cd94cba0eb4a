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
fn links_of_an_earlier_release_are_checked_on_their_own_nodes() {
    let released = include_str!("../../playground/src/session/released.txt");
    let link = released.split([' ', '\n']).nth(1).unwrap();
    assert_eq!(verdict(link, 1), (Outcome::Solved, 3));
}
