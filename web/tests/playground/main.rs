//! The page's lessons and sentences against the real engine, without a browser.
#![cfg(not(target_arch = "wasm32"))]

mod answers;
mod examples;
mod facts;
mod glossary;
mod lessons;
mod links;
mod story;
mod tutorials;
mod typing;

use ottla_web::i18n::Lang;
use ottla_web::playground::{Lesson, Session, type_lines};

/// All, or the one that `OTTLA_TEST_LESSON` names.
fn chosen_lessons() -> impl Iterator<Item = u8> {
    let only = std::env::var("OTTLA_TEST_LESSON")
        .ok()
        .map(|number| number.parse::<u8>().unwrap());
    let all = ottla_web::lessons::all(Lang::Ko).map(|(number, _)| number);
    // `tests/browser/lessons.mjs` plays the lessons that need Python.
    all.filter(|number| ![28, 34].contains(number))
        .filter(move |number| only.is_none_or(|only| only == *number))
}

fn file(number: u8) -> String {
    std::fs::read_to_string(format!("../www/lessons/{number}.json")).unwrap()
}

fn lesson(number: u8) -> Lesson {
    Lesson::parse(&file(number)).unwrap_or_else(|error| panic!("lesson {number}: {error}"))
}

/// With Connect and SQL, which a page loads if the lesson needs them.
fn begin(lesson: &Lesson) -> Session {
    lesson.begin_with(Some(ottla_playground_parts::new()))
}

fn say(session: &mut Session, lines: &[&str]) {
    type_lines(
        session,
        &lines.iter().copied().map(str::to_owned).collect::<Vec<_>>(),
    );
}

/// The lines of all terminals.
fn screens(session: &Session) -> String {
    let terminals = session.view().terminals;
    let lines = terminals.iter().flat_map(|terminal| {
        terminal
            .lines
            .iter()
            .map(move |line| format!("{}: {}\n", terminal.id, line.text))
    });
    lines.collect()
}
