//! The shell helps a visitor who types.

use ottla_web::playground::{Input, LineKind, Session};

use crate::{say, screens};

fn answer(session: &mut Session, command: &str, kind: LineKind) -> Vec<String> {
    for text in ["clear", command] {
        session.input(Input::Line { terminal: 0, text: text.into() });
    }
    let lines = session.view().terminals.remove(0).lines.into_iter();
    lines.filter(|line| line.kind == kind).map(|line| line.text).collect()
}

#[test]
fn help_comes_in_short_pages_in_both_languages() {
    let session = &mut Session::new(1);
    let first = answer(session, "도움말", LineKind::Korean);
    let pages = first.iter().flat_map(|line| line["help ".len()..].split("  ").next().unwrap().split(" | "));
    assert_eq!(pages.clone().count(), 13);
    for page in pages {
        let [korean, english] =
            [LineKind::Korean, LineKind::English].map(|kind| answer(session, &format!("help {page}"), kind));
        assert_eq!((korean.len(), english.len()), (3, 3));
        assert!(korean != first && korean != english, "{page}");
    }
}

#[test]
fn a_slip_is_answered_with_the_command_that_was_meant() {
    let session = &mut Session::new(1);
    for (typed, said) in [
        ("kafka-topic.sh --list", "Did you mean kafka-topics.sh?"),
        ("./kafka-console-cosnumer", "Did you mean kafka-console-consumer.sh?"),
        ("dokcer ps", "Did you mean docker?"),
        ("커피", "Type help to see the commands."),
    ] {
        assert_eq!(answer(session, typed, LineKind::English), [said]);
    }
}

#[test]
fn the_python_scripts_of_the_notes_have_stand_ins_that_say_so() {
    let session = &mut Session::new(1);
    assert!(answer(session, "python mine.py", LineKind::English)[1].contains("run ottla"));
    say(session, &["python producer.py", "#2", "python consumer.py", "+3"]);
    let shown = screens(session);
    assert!(
        shown.contains("1: This tab has no Python") && shown.contains("1: 안녕하세요, kafka!"),
        "{shown}"
    );
}

#[test]
fn a_closed_terminal_ends_its_program_and_the_last_one_stays() {
    let session = &mut Session::new(1);
    say(session, &["sim producer --topic t", "#2", "sim consumer --topic t --group g"]);
    assert_eq!(session.view().groups[0].members.len(), 1);
    session.input(Input::CloseTerminal { terminal: 1 });
    session.input(Input::CloseTerminal { terminal: 0 });
    say(session, &["+2"]);
    let view = session.view();
    assert_eq!((view.terminals.len(), view.clients.len(), view.groups[0].members.len()), (1, 1, 0));
    session.input(Input::OpenTerminal { terminal: 1 });
    assert_eq!(session.view().terminals[1].lines, []);
}

#[test]
fn a_link_carries_all_branches() {
    let session = &mut Session::new(1);
    say(session, &["+1", "docker kill kafka-1"]);
    let first = session.view();
    session.seek(0);
    say(session, &["docker kill kafka-2"]);

    let link = session.link();
    let mut opened = Session::from_link(&link).unwrap();
    opened.seek(opened.ends_us());
    assert_eq!(opened.view(), session.view());
    assert_eq!(opened.timeline().others, session.timeline().others);
    opened.switch(0);
    assert_eq!(opened.view(), first);
    assert!(Session::from_link(&format!("{link}.7")).is_none());
}
