//! Every lesson is played: `OTTLA_TEST_LESSON=9` plays one.

use ottla_web::i18n::Lang;
use ottla_web::lessons::{all, steps};
use ottla_web::playground::{Session, type_slowly};

use crate::{chosen_lessons, lesson, screens};

/// Pauses after each line: reading takes longer than pressing buttons.
const PACES_US: [u64; 2] = [0, 3_000_000];

/// Goals that are reached; none once a rule is broken.
fn reached(session: &Session) -> usize {
    let progress = session.view().progress.unwrap();
    if progress.broken.is_some() { 0 } else { progress.done_us.len() }
}

#[test]
fn the_solution_of_each_lesson_solves_it_and_the_wrong_answer_does_not() {
    let mut faults = Vec::new();
    for number in chosen_lessons() {
        let lesson = lesson(number);
        let (start, goals) = (lesson.begin(), lesson.goals.len());
        assert!(reached(&start) < goals, "lesson {number} begins solved");
        assert_eq!(lesson.parts.len(), goals, "lesson {number} has a second hint for each goal");
        for pause_us in PACES_US {
            let mut check = |holds: bool, what: &str, session: &Session| {
                if !holds {
                    faults.push(format!(
                        "lesson {number}, pauses of {pause_us} µs: {what}\n{}",
                        screens(session)
                    ));
                }
            };
            // Goal by goal, as the second hints give the solution.
            let mut session = start.clone();
            for goal in 0..goals {
                for step in steps(&lesson, Some(goal)) {
                    type_slowly(&mut session, &[format!("#{}", step.terminal + 1), step.line], pause_us);
                }
                check(reached(&session) > goal, &format!("goal {} is open", goal + 1), &session);
            }
            check(session.view().progress.unwrap().lines == lesson.par(), "it is not at par", &session);
            let loses = [9, 12].contains(&number);
            check(session.view().losses.is_empty() != loses, "losses are miscounted", &session);

            let mut session = start.clone();
            type_slowly(&mut session, &lesson.wrong, pause_us);
            check(reached(&session) < goals, "the wrong answer solves it", &session);
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n\n"));
}

/// The page turns to the next hint as soon as a goal is reached, and drops the steps left.
#[test]
fn the_second_hints_solve_each_lesson_as_the_page_shows_them() {
    let mut faults = Vec::new();
    for number in chosen_lessons() {
        let lesson = lesson(number);
        let mut session = lesson.begin();
        for goal in 0..lesson.goals.len() {
            for step in steps(&lesson, Some(goal)) {
                if reached(&session) == goal {
                    type_slowly(&mut session, &[format!("#{}", step.terminal + 1), step.line], 0);
                }
            }
        }
        if reached(&session) < lesson.goals.len() {
            faults.push(format!(
                "lesson {number}: goal {} is open\n{}",
                reached(&session) + 1,
                screens(&session)
            ));
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n\n"));
}

#[test]
fn a_tool_in_a_hint_can_be_typed_as_it_stands() {
    for (number, _) in all(Lang::Ko) {
        for hint in lesson(number).texts.iter().flat_map(|(_, text)| &text.hints) {
            let mut commands = hint.split('`').skip(1).step_by(2).filter(|code| code.contains(".sh --"));
            assert!(commands.all(|it| it.contains("--bootstrap-server")), "lesson {number}: {hint}");
        }
    }
}

#[test]
fn the_list_names_every_file_by_its_titles() {
    let files = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../www/lessons")).unwrap();
    assert_eq!(files.count(), all(Lang::Ko).count());
    for (at, lang) in Lang::ALL.into_iter().enumerate() {
        for (number, title) in all(lang) {
            assert_eq!(lesson(number).texts[at].1.title, title, "lesson {number}");
        }
    }
}
