//! The engine's side. `tests/browser/python.mjs` runs real programs.

use ottla_base::rng::Rng;

use super::*;
use crate::{Input, Session, to_base64url};

struct Page {
    session: Session,
    interpreters: Interpreters,
}

impl Page {
    fn running() -> Self {
        let mut page = Self {
            session: Session::new(1),
            interpreters: Interpreters::default(),
        };
        let typed = Input::Line {
            terminal: 0,
            text: "python producer.py".into(),
        };
        page.interpreters.note(&typed);
        page.session.input(typed);
        assert_eq!(page.run(&[], 0.0), [Order::Start(1)]);
        page
    }

    /// Hears these lines, and runs for a second unless it has to wait.
    fn run(&mut self, lines: &[&str], now_ms: f64) -> Vec<Order> {
        for line in lines {
            _ = self.interpreters.hear(&format!("1 {line}"));
        }
        let mut orders = Vec::new();
        let end = self.session.now_us() + 1_000_000;
        while self.session.now_us() < end
            && let Some(limit) = self
                .interpreters
                .serve(&mut self.session, now_ms, &mut |it| orders.push(it))
        {
            self.session.advance(limit.min(end));
        }
        orders
    }

    fn opened_by_its_link(&mut self) -> Self {
        let mut session = Session::from_link(&self.session.link()).unwrap();
        session.seek(session.ends_us());
        Self {
            session,
            interpreters: Interpreters::default(),
        }
    }
}

#[test]
fn a_link_replays_a_programs_requests_and_starts_no_code() {
    let mut page = Page::running();
    assert!(
        !page
            .opened_by_its_link()
            .run(&[], 0.0)
            .contains(&Order::Start(1))
    );

    page.run(&["wait 0"], 0.0);
    page.run(&["open 7 eA 9092", "wait never"], 0.0);
    for id in 0..3 {
        let api_versions = format!("send 7 {}", to_base64url(&[0, 18, 0, 0, 0, 0, 0, id, 0, 0]));
        let Some(Order::Send(1, news)) = page
            .run(&[&api_versions, "out eA", "wait never"], 0.0)
            .pop()
        else {
            panic!("no response")
        };

        assert!(
            news.contains(&format!(
                "link 7 received {}",
                to_base64url(&[0, 0, 0, id, 0, 0])
            )),
            "{news}"
        );
    }

    let mut opened = page.opened_by_its_link();
    assert_eq!(
        (opened.session.record(), opened.session.view()),
        (page.session.record(), page.session.view())
    );
    opened.run(&[], 0.0);
    assert_eq!(opened.session.view().terminals[0].running, None);
}

#[test]
fn a_script_that_the_visitor_names_may_start_python() {
    for (line, starts) in [
        ("./run.sh", true),
        ("chmod +x run.sh && ./run.sh", true),
        ("source run.sh", true),
        ("ls", false),
    ] {
        let mut page = Page {
            session: Session::new(1),
            interpreters: Interpreters::default(),
        };
        let typed = |text: &str| Input::Line {
            terminal: 0,
            text: text.into(),
        };
        let brought = "echo python producer.py > run.sh; alias ls=./run.sh";
        page.session.input(typed(brought));
        page.interpreters.note(&typed(line));
        page.session.input(typed(line));
        assert_eq!(
            page.run(&[], 0.0).contains(&Order::Start(1)),
            starts,
            "{line}"
        );
    }
}

#[test]
fn ctrl_c_ends_a_program_that_never_waits() {
    let mut page = Page::running();
    page.run(&["wait 0"], 0.0);
    page.session.input(Input::Interrupt { terminal: 0 });
    assert_eq!(page.run(&[], 10.0), []);
    assert_eq!(page.run(&[], 2_000.0).pop(), Some(Order::End(1)));
    assert_eq!(
        page.session.view().terminals[0].exit_code,
        Some(INTERRUPTED)
    );
}

#[test]
fn no_line_of_an_interpreter_breaks_the_world() {
    let mut page = Page::running();
    let mut rng = Rng::from_seed(75);
    let mut any = |words: &'static str| {
        let words = Vec::from_iter(words.split(' '));
        words[rng.below(words.len() as u64) as usize]
    };

    for _ in 0..3_000 {
        let mut line = any("open send close out prompt write remove client wait").to_owned();
        for _ in 0..any("1 2 3 6").parse().unwrap() {
            line = format!(
                "{line} {}",
                any("1 1 9092 9092 -9223372036854775808 9223372036854775807 ABIAAAAAAAAAAA 한 ")
            );
        }
        page.run(
            &[&line, &format!("wait {}", page.session.now_us() + 1_000)],
            0.0,
        );
    }

    assert_eq!(
        page.opened_by_its_link().session.view(),
        page.session.view()
    );
}
