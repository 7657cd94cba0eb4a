//! Every lesson is played: `OTTLA_TEST_LESSON=9` plays one.

use std::collections::BTreeSet;

use ottla_web::i18n::Lang;
use ottla_web::lessons::{all, steps};
use ottla_web::playground::{Input, Session, type_slowly};

use crate::{begin, chosen_lessons, lesson, screens};

/// Pauses after each line: reading takes longer than pressing buttons.
const PACES_US: [u64; 2] = [0, 3_000_000];

/// Goals that are reached; none once a rule is broken.
fn reached(session: &Session) -> usize {
    let progress = session.view().progress.unwrap();
    if progress.broken.is_some() {
        0
    } else {
        progress.done_us.len()
    }
}

#[test]
#[ignore = "it plays every lesson, which takes minutes; the phase `lessons` runs it"]
fn the_solution_of_each_lesson_solves_it_and_the_wrong_answer_does_not() {
    let mut faults = Vec::new();
    for number in chosen_lessons() {
        let lesson = lesson(number);
        let start = begin(&lesson);
        let goals = lesson.goals.len();
        assert!(reached(&start) < goals, "lesson {number} begins solved");
        assert_eq!(
            lesson.parts.len(),
            goals,
            "lesson {number} has a second hint for each goal"
        );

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
                    type_slowly(
                        &mut session,
                        &[format!("#{}", step.terminal + 1), step.line],
                        pause_us,
                    );
                }

                check(
                    reached(&session) > goal,
                    &format!("goal {} is open", goal + 1),
                    &session,
                );
            }

            check(
                session.view().progress.unwrap().lines == lesson.par(),
                "it is not at par",
                &session,
            );
            check(
                !screens(&session).contains("deprecated"),
                "an option is deprecated",
                &session,
            );

            let loses = [9, 12].contains(&number);
            check(
                session.view().losses.is_empty() != loses,
                "losses are miscounted",
                &session,
            );

            let mut session = start.clone();
            type_slowly(&mut session, &lesson.wrong, pause_us);
            check(
                reached(&session) < goals,
                "the wrong answer solves it",
                &session,
            );
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n\n"));
}

/// The page turns to the next hint as soon as a goal is reached, and drops the steps left.
#[test]
#[ignore = "it plays every lesson, which takes minutes; the phase `lessons` runs it"]
fn the_second_hints_solve_each_lesson_as_the_page_shows_them() {
    let mut faults = Vec::new();
    for number in chosen_lessons() {
        let lesson = lesson(number);
        let mut session = begin(&lesson);
        for goal in 0..lesson.goals.len() {
            for step in steps(&lesson, Some(goal)) {
                if reached(&session) == goal {
                    type_slowly(
                        &mut session,
                        &[format!("#{}", step.terminal + 1), step.line],
                        0,
                    );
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

/// The command may fail for the state of the cluster, and not for its words.
#[test]
fn a_command_in_a_hint_can_be_typed_as_it_stands() {
    for number in chosen_lessons() {
        let lesson = lesson(number);
        let hints = lesson.texts.iter().flat_map(|(_, text)| &text.hints);
        let codes = hints.flat_map(|hint| hint.split('`').skip(1).step_by(2));
        let is_command = |code: &&str| {
            code.contains(".sh -")
                || code.starts_with("docker ")
                || (code.starts_with("sim ") && code.contains("--"))
        };
        let start = begin(&lesson);

        for command in codes.filter(is_command).collect::<BTreeSet<_>>() {
            let mut session = start.clone();
            session.input(Input::OpenTerminal { terminal: 7 });
            session.input(Input::Line {
                terminal: 7,
                text: command.to_owned(),
            });
            session.advance(session.now_us() + 1_000);

            let terminal = session.view().terminals.pop().unwrap();
            let is_usage = |text: &str| {
                ["deprecated", "Description", "supported"]
                    .iter()
                    .any(|it| text.contains(it))
            };
            assert!(
                !matches!(terminal.exit_code, Some(2 | 127))
                    && !terminal.lines.iter().any(|it| is_usage(&it.text)),
                "lesson {number}: {}",
                screens(&session)
            );
        }
    }
}

#[test]
fn the_list_names_every_file_by_its_titles() {
    let files = std::fs::read_dir("../www/lessons").unwrap();
    assert_eq!(
        files.count(),
        all(Lang::Ko).count() + 1,
        "the lessons and their index"
    );
    for (at, lang) in Lang::ALL.into_iter().enumerate() {
        for (number, title) in all(lang) {
            assert_eq!(lesson(number).texts[at].1.title, title, "lesson {number}");
        }
    }
}

#[test]
fn no_place_has_most_of_the_right_answers() {
    let places = Vec::from_iter(
        all(Lang::Ko)
            .flat_map(|(number, _)| lesson(number).texts.remove(0).1.predictions)
            .map(|it| it.right),
    );
    assert!(
        (0..3).all(|place| 2 * places.iter().filter(|it| **it == place).count() <= places.len()),
        "{places:?}"
    );
}
