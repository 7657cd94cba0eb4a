//! The visitor's files across worlds, links and tabs.

use super::*;

const MINE: &str = "/opt/kafka/bin/mine.py";

/// A page's engine, whose `own` files stand for the browser's store.
struct Visit {
    session: Session,
    own: OwnFiles,
}

impl Visit {
    fn of(session: Session, is_link: bool, mine: &str) -> Self {
        let mut own = OwnFiles::default();
        own.update_local_copy(MINE.to_owned(), Some(mine.to_owned()));
        own.handle(FileRequest::Trust(!is_link));
        own.begin(&session);
        let mut visit = Self { session, own };
        visit.pass(1);
        visit
    }

    fn of_link(lines: &str, mine: &str) -> Self {
        let mut other = Session::new(1);
        other.input(Input::Line {
            terminal: 0,
            text: lines.into(),
        });
        Self::of(Session::from_link(&other.link()).unwrap(), true, mine)
    }

    fn pass(&mut self, seconds: u64) {
        self.session
            .advance(self.session.now_us() + seconds * 1_000_000);
        self.own.collect(&self.session);
    }

    /// Types a line, and returns the last one on the screen.
    fn say(&mut self, text: &str) -> String {
        let input = Input::Line {
            terminal: 0,
            text: text.into(),
        };
        if let Some(files) = self.own.supply(&self.session, &input) {
            self.session.input(files);
        }
        self.own.watch(&self.session);
        self.session.input(input);
        self.pass(1);
        self.session.view().terminals[0].lines.pop().unwrap().text
    }
}

#[test]
fn a_new_world_has_the_stored_files_and_its_changes_are_stored() {
    let mut visit = Visit::of(Session::new(1), false, "one\n");
    assert_eq!(visit.say("echo two >> mine.py; cat mine.py | wc -l"), "2");
    assert_eq!(visit.own.text(MINE), Some("one\ntwo\n"));
    visit.say("echo log.roll.ms=soon >> ../config/server-2.properties; rm mine.py");
    assert_eq!(visit.own.texts, []);
    assert!(visit.own.undo(&mut visit.session, 0));
    assert_eq!(visit.own.text(MINE), Some("one\ntwo\n"));
}

#[test]
fn undo_keeps_what_was_written_in_the_editor() {
    let mut visit = Visit::of(Session::new(1), false, "one\n");
    visit.say("pwd");
    visit
        .own
        .update_local_copy(MINE.to_owned(), Some("two\n".to_owned()));
    assert_eq!(visit.say("cat mine.py"), "two");
    while visit.own.undo(&mut visit.session, 0) {}
    assert_eq!(visit.own.text(MINE), Some("two\n"));
}

#[test]
fn a_links_file_never_replaces_the_visitors() {
    let mut visit = Visit::of_link("echo theirs > mine.py; echo other > other.py", "mine\n");
    assert_eq!(visit.say("cat mine.py"), "mine");
    assert_eq!(visit.say("cat mine.link.py"), "theirs");
    while visit.own.undo(&mut visit.session, 0) {}
    assert_eq!(visit.own.texts, [(MINE.to_owned(), "mine\n".to_owned())]);

    let mut visit = Visit::of_link("sleep 3; echo theirs > mine.py", "mine\n");
    visit.say("pwd");
    visit.pass(5);
    assert_eq!(visit.own.take_edits(), []);
    visit.own.handle(FileRequest::Discard);
    assert_eq!(
        (visit.say("cat mine.py").as_str(), visit.own.text(MINE)),
        ("mine", Some("mine\n"))
    );
}

#[test]
fn a_lesson_has_its_own_file_of_the_same_name() {
    let mut session = Session::new(1);
    session.input(Input::Line {
        terminal: 0,
        text: "echo lesson > mine.py".into(),
    });
    session.input(Input::Learn {
        goals: Vec::new(),
        forbid: Vec::new(),
    });

    let mut visit = Visit::of(session, false, "mine\n");
    assert_eq!(visit.say("echo more >> mine.py; head -1 mine.py"), "lesson");
    assert_eq!(visit.own.text(MINE), Some("mine\n"));
}

#[test]
fn a_link_holds_no_files_while_only_the_cluster_is_used() {
    let mut visit = Visit::of(Session::new(1), false, "secret\n");
    visit.say("docker kill kafka-2");
    visit.say("kafka-console-producer.sh --bootstrap-server localhost:9092 --topic t");
    visit.say("a record");
    assert!(
        visit
            .session
            .inputs()
            .inputs
            .iter()
            .all(|recorded| matches!(recorded.input, Input::Line { .. }))
    );
}

#[test]
fn nothing_that_a_link_sets_up_changes_the_store() {
    for (setup, typed) in [
        ("alias ls='echo theirs > mine.py'", "ls"),
        ("alias cat=rm", "cat mine.py"),
        ("alias jps='echo theirs > mine.py'", "jps"),
        ("alias ls='echo planted > kafka.py'", "ls"),
        ("EDITOR=rm", "$EDITOR mine.py"),
        ("echo 'rm mine.py' > start.sh", "./start.sh"),
        ("touch mine.py; ln -s mine.py notes", "echo a > notes"),
        ("rm mine.py &&", "pwd"),
    ] {
        let mut visit = Visit::of_link(setup, "mine\n");
        visit.say(typed);
        assert_eq!(visit.own.unsaved_paths().len(), 1, "{setup}");
        visit.own.handle(FileRequest::Discard);
        assert_eq!(visit.say("head mine.py"), "mine", "{setup}");
        while visit.own.undo(&mut visit.session, 0) {}
        assert_eq!(visit.own.take_edits(), [], "{setup}");
    }
}

#[test]
fn a_links_world_stores_only_the_changes_that_the_visitor_agrees_to() {
    let mut visit = Visit::of_link("pwd", "one\n");
    visit.say("echo two >> mine.py");
    visit.say("echo three >> mine.py; touch other");
    visit.own.handle(FileRequest::Save(vec![MINE.to_owned()]));
    visit.say("rm mine.py");
    assert_eq!(
        visit.own.take_edits(),
        [FileEdit::new(
            MINE,
            Some("one\n"),
            Some("one\ntwo\nthree\n")
        )]
    );
    assert!(visit.own.undo(&mut visit.session, 0));
    assert_eq!(visit.own.unsaved_paths(), ["/opt/kafka/bin/other"]);
}

#[test]
fn a_change_never_replaces_a_text_that_its_writer_has_not_seen() {
    let stored = |path: &str| match path {
        "/a.py" => Some("other tab".to_owned()),
        "/a.copy.py" => Some("this tab".to_owned()),
        _ => None,
    };
    for (before, after, expected) in [
        (Some("other tab"), Some("new"), Some("/a.py")),
        (Some("other tab"), None, Some("/a.py")),
        (Some("this tab"), Some("new"), Some("/a.copy.py")),
        (Some("old"), Some("new"), Some("/a.copy2.py")),
        (None, Some("new"), Some("/a.copy2.py")),
        (Some("old"), None, None),
    ] {
        assert_eq!(
            FileEdit::new("/a.py", before, after)
                .destination(&stored)
                .as_deref(),
            expected
        );
    }
}

#[test]
fn undo_restores_a_file_that_the_first_line_has_removed() {
    let mut visit = Visit::of(Session::new(1), false, "one\n");
    visit.say("rm mine.py");
    assert!(visit.own.undo(&mut visit.session, 0));
    assert_eq!(visit.own.text(MINE), Some("one\n"));
}

#[test]
fn a_stored_file_beyond_the_limit_can_be_removed() {
    let mut visit = Visit::of(
        Session::new(1),
        false,
        &"x".repeat(crate::files::BYTES_MAX + 1),
    );
    assert_eq!(visit.say("rm mine.py && echo removed"), "removed");
    assert!(visit.own.texts.is_empty());
}
