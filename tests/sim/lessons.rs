//! The outcome of every lesson, as links. The page must reproduce them.

use ottla_playground::{Lesson, Session, type_lines};

/// A visitor's thinking time for a question that does not stop the clock, virtual µs. Long enough
/// for the page to notice the question.
const THINKS_US: u64 = 300_000_000;

/// Prints `NUMBER solution|wrong|question END RECORDING`, the end in virtual ms, for what can be
/// answered to each lesson; false where there is none.
pub fn print_all() -> bool {
    let folder = ottla_tests::root().join("www/lessons");
    // Some numbers have no lesson.
    let lessons = (1..u8::MAX).filter_map(|number| {
        let text = std::fs::read_to_string(folder.join(format!("{number}.json"))).ok()?;
        Some((number, Lesson::parse(&text)))
    });
    let mut count = 0;

    for (number, lesson) in lessons {
        let lesson = match lesson {
            Ok(lesson) => lesson,
            Err(reason) => {
                println!("lesson {number}: {reason}");
                return false;
            }
        };

        // These are played by the tests of `ottla-web`, which have Connect and SQL.
        if lesson.begin().missed_parts() > 0 {
            continue;
        }

        let answers = [("solution", &lesson.solution), ("wrong", &lesson.wrong)]
            .map(|(name, answer)| (name, typed(&lesson, answer)));
        for (name, mut session) in answers
            .into_iter()
            .chain(asked(&lesson).map(|asked| ("question", asked)))
        {
            let recording = session.record();
            println!(
                "{number} {name} {} {}",
                recording.at_us / 1_000,
                recording.to_text()
            );
        }
        count += 1;
    }
    count > 0
}

fn typed(lesson: &Lesson, lines: &[String]) -> Session {
    let mut session = lesson.begin();
    type_lines(&mut session, lines);
    session
}

/// The way to the solution, left where the lesson asks what will happen, if it does and that does
/// not happen by itself.
fn asked(lesson: &Lesson) -> Option<Session> {
    let (_, text) = lesson.texts.first()?;
    let after = text.predictions.first()?.after;
    let mut ways = (0..lesson.solution.len()).map(|lines| typed(lesson, &lesson.solution[..lines]));
    let is_asked = |way: &Session| {
        way.view()
            .progress
            .is_some_and(|progress| progress.done_us.len() == after)
    };
    let mut session = ways.find(is_asked)?;
    session.advance(session.now_us() + THINKS_US);
    is_asked(&session).then_some(session)
}
