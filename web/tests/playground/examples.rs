//! A lesson shows before it asks.

use std::collections::BTreeSet;

use ottla_web::i18n::Lang;
use ottla_web::lessons::all;
use ottla_web::playground::{Goal, Guide, Input, Lesson, Typed};

use crate::{begin, chosen_lessons, file, lesson, screens};

/// The first words of the lines that are commands or statements. Other lines are records.
const COMMANDS: &str =
    "sim docker pkill curl echo seq python ksql ottla exit commit SELECT CREATE INSERT SET";
/// A solution changes a program by these, where the lesson shows the editor.
const EDITS: [&str; 2] = ["sed -i ", "echo -e 'from shop"];

fn guide(number: u8, lesson: &Lesson) -> Guide {
    Guide::parse(&file(number), lesson.goals.len())
        .unwrap_or_else(|error| panic!("lesson {number}: {error}"))
}

/// Splits a text into commands, options, keys and names. Numbers are left out.
fn words(text: &str) -> impl Iterator<Item = &str> {
    let words =
        text.split(|letter: char| !letter.is_ascii_alphanumeric() && !"._-".contains(letter));
    words
        .map(|word| word.trim_end_matches('.'))
        .filter(|word| word.contains(char::is_alphabetic))
}

fn is_command(line: &str) -> bool {
    let first = line.split(' ').next().unwrap_or_default();
    first.ends_with(".sh") || COMMANDS.split(' ').any(|command| command == first)
}

#[test]
fn each_word_that_a_solution_needs_was_shown_by_then_outside_the_hints() {
    let mut faults = BTreeSet::new();
    for (at, lang) in Lang::ALL.into_iter().enumerate() {
        let mut shown = BTreeSet::<String>::new();
        for (number, _) in all(lang) {
            let lesson = lesson(number);
            let guide = guide(number, &lesson);
            let text = &lesson.texts[at].1;
            for prose in text.intro.iter().chain(&text.goals).chain(&text.forbid) {
                shown.extend(words(prose).map(str::to_owned));
            }

            for goal in 0..lesson.goals.len() {
                for example in guide.examples.iter().filter(|example| example.goal == goal) {
                    let typed = example
                        .typed
                        .iter()
                        .map(|(Typed::Command(text) | Typed::Line(text))| text);
                    let texts = typed.chain(example.explanation(lang == Lang::Ko));
                    shown.extend(texts.flat_map(|text| words(text)).map(str::to_owned));
                }

                for step in ottla_web::lessons::steps(&lesson, Some(goal)) {
                    let is_edit = EDITS.iter().any(|edit| step.line.starts_with(edit));
                    let line = if is_edit { "nano" } else { &step.line };
                    if is_edit || is_command(line) {
                        let unknown = words(line).filter(|word| !shown.contains(*word));
                        faults.extend(
                            unknown
                                .map(|word| format!("lesson {number}, goal {}: {word}", goal + 1)),
                        );
                    }
                }
            }
        }
    }
    assert_eq!(faults, BTreeSet::new());
}

#[test]
fn the_goals_name_the_topics_and_groups_that_they_check() {
    let mut faults = BTreeSet::new();
    for (number, _) in all(Lang::En) {
        let lesson = lesson(number);
        for (_, text) in &lesson.texts {
            let named: BTreeSet<_> = text
                .intro
                .iter()
                .chain(&text.goals)
                .flat_map(|prose| words(prose))
                .collect();

            for goal in &lesson.goals {
                let written = goal.to_string();
                // These check what an example calls its store or its group, or a tool's output.
                let is_implied = matches!(goal, Goal::Stored { .. } | Goal::Warned { .. })
                    || written.starts_with("printed")
                    || written.contains("-join-");
                let subject = written.split(' ').nth(1).unwrap_or_default();
                if !is_implied && !words(subject).all(|word| named.contains(word)) {
                    faults.insert(format!("lesson {number}: {written}"));
                }
            }
        }
    }
    assert_eq!(faults, BTreeSet::new());
}

#[test]
#[ignore = "it begins every lesson, which takes a minute; the phase `lessons` runs it"]
fn the_shell_knows_each_example_and_its_options() {
    for number in chosen_lessons() {
        let lesson = lesson(number);
        let start = begin(&lesson);
        for example in guide(number, &lesson).examples {
            let Some(Typed::Command(text)) = example.typed else {
                continue;
            };
            let mut session = start.clone();
            session.input(Input::OpenTerminal { terminal: 3 });
            session.input(Input::Line { terminal: 3, text });

            let terminal = session
                .view()
                .terminals
                .into_iter()
                .find(|terminal| terminal.id == 3)
                .unwrap();
            let is_usage = terminal
                .lines
                .iter()
                .any(|line| line.text.contains("Description"));
            assert!(
                !is_usage && !matches!(terminal.exit_code, Some(2 | 127)),
                "{}",
                screens(&session)
            );
        }
    }
}
