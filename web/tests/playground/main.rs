//! The page's lessons and sentences against the real engine, without a browser.
#![cfg(not(target_arch = "wasm32"))]

mod lessons;
mod story;
mod typing;

use ottla_web::playground::{Lesson, Session, type_lines};

fn lesson(number: u8) -> Lesson {
    let file = format!("{}/../www/lessons/{number}.json", env!("CARGO_MANIFEST_DIR"));
    let text = std::fs::read_to_string(file).unwrap();
    Lesson::parse(&text).unwrap_or_else(|error| panic!("lesson {number}: {error}"))
}

fn say(session: &mut Session, lines: &[&str]) {
    type_lines(session, &lines.iter().copied().map(str::to_owned).collect::<Vec<_>>());
}

/// The lines of all terminals.
fn screens(session: &Session) -> String {
    let terminals = session.view().terminals;
    let lines = terminals.iter().flat_map(|terminal| {
        terminal.lines.iter().map(move |line| format!("{}: {}\n", terminal.id, line.text))
    });
    lines.collect()
}
