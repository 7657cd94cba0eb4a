//! The first screen's additions: what Ottla is, the ways on, and the comparison of `acks`.

use yew::prelude::*;

use super::{App, Msg};
use crate::caption::Caption;
use crate::components::parts::{button, element};
use crate::i18n::{Text, shared, t};
use crate::lessons::{self, FIRST_STEPS};
use crate::playground::{Input, MomentKind};
use crate::setups::{self, Setup};

const ACKS_LESSON: u8 = 9;
/// The lessons from this one on are about replicas, or build on those that are.
const REPLICAS_LESSON: u8 = 8;

impl App {
    /// Tells whether the page shows its default scenario, rather than a lesson, a recording or a
    /// real cluster.
    pub(super) fn is_first_screen(&self) -> bool {
        let is_free = self.settings.lesson == 0 && !self.settings.is_attached;
        is_free && self.settings.setup == Setup::Group && self.recording.is_none()
    }

    /// Tells whether the user has typed a shell command in the playground's default scenario, which
    /// affects the page's layout. Commands from the buttons that kill and start brokers do not
    /// count, since their output needs little room.
    pub(super) fn has_typed_command(&self) -> bool {
        let work = self.work.borrow();
        let all = work.branches.iter().flat_map(|all| &all.current.inputs);
        let mut inputs = all.skip(self.setup_inputs);
        self.is_first_screen()
            && inputs.any(
                |entry| matches!(&entry.input, Input::Line { text, .. } if !is_button_command(text) && !["undo", "clear"].contains(&text.trim())),
            )
    }

    /// Tells whether the cluster diagram shows log end offsets, high watermarks and leader epochs.
    /// Unless the visitor has toggled them, they appear for a real cluster, in lessons and
    /// scenarios that need them, and after a fault.
    pub(super) fn shows_replication_details(&self) -> bool {
        let names_them = |text: &String| {
            ["LEO", "HW", "epoch"]
                .iter()
                .any(|term| text.contains(term))
        };
        let text = self
            .lesson
            .as_ref()
            .and_then(|lesson| lessons::spoken(lesson, self.settings.lang));
        let mut moments = self.timeline.moments.iter();
        self.shows_details.unwrap_or_else(|| {
            if self.guide.hides_replicas {
                return false;
            }
            self.settings.is_attached
                || self.settings.lesson >= REPLICAS_LESSON
                || text.is_some_and(|text| text.intro.iter().chain(&text.goals).any(names_them))
                || (self.settings.lesson == 0
                    && matches!(self.settings.setup, Setup::Slow | Setup::Acks))
                || moments
                    .any(|moment| moment.kind == MomentKind::Fault && moment.at_us <= self.now_us)
        })
    }

    /// Renders the welcome screen's buttons that start the first lesson and open the Python sample.
    pub(super) fn welcome_buttons(&self) -> [Html; 2] {
        let lang = self.settings.lang;
        [
            button(
                "next first-lesson",
                lang.pick("첫 레슨 시작", "First lesson"),
                self.click(Msg::Lesson(
                    self.course
                        .lessons()
                        .next()
                        .map_or(FIRST_STEPS, |first| first.number),
                )),
            ),
            button(
                "next write",
                lang.pick("Python 써 보기", "Write Python"),
                self.python_sample_opener(),
            ),
        ]
    }

    /// Renders the short "about" paragraph, with the link to Ottla's repository.
    pub(super) fn about(&self) -> Html {
        element(
            "p",
            "about",
            vec![
                self.text(t(
                    "Ottla는 바이너리 하나로 된 Kafka입니다. 화면의 브로커는 실제로 동작합니다. ",
                    "Ottla is Kafka in one binary. These are real brokers. ",
                ))
                .into(),
                self.get_link(),
            ],
        )
    }

    /// Renders a link to Ottla's repository, or nothing if `OTTLA_REPOSITORY` was not set for the
    /// build.
    pub(super) fn get_link(&self) -> Html {
        let address = option_env!("OTTLA_REPOSITORY").filter(|address| !address.is_empty());
        address
            .map(|href| html! { <a {href}>{ self.text(t("Ottla 받기", "Get Ottla")) }</a> })
            .unwrap_or_default()
    }

    /// Renders a button that starts the comparison of `acks` settings.
    fn acks_button(&self, name: Text) -> Html {
        button(
            "next acks",
            self.text(name),
            self.click(Msg::Setup(Setup::Acks)),
        )
    }

    /// Returns the caption and buttons that narrate the playground's demonstration of `acks`
    /// settings. Returns `None` if another scenario is running, or the user has altered the
    /// demonstration.
    pub(super) fn acks_caption(&self) -> Option<(Caption, Vec<Html>)> {
        let is_own = self.work.borrow().branches.is_some() && !self.has_acted();
        if !is_own || (self.settings.lesson, self.settings.setup) != (0, Setup::Acks) {
            return None;
        }

        let (sentence, numbers) = setups::acks_story(&self.view);
        let mut actions = Vec::new();
        if sentence == shared::ACKS_END {
            let lesson = button(
                "next go",
                self.text(t("직접 해 보기 →", "Try it yourself →")),
                self.click(Msg::Lesson(ACKS_LESSON)),
            );
            actions = vec![self.acks_button(t("다시 보기", "Play again")), lesson];
        }

        Some((
            Caption {
                sentence: self.text(sentence).into(),
                numbers: self.text(numbers).into(),
            },
            actions,
        ))
    }
}

/// Tells whether a terminal line is a command that the page's buttons enter: a `docker kill` or
/// `docker start` of a broker.
fn is_button_command(line: &str) -> bool {
    line.starts_with("docker kill kafka-") || line.starts_with("docker start kafka-")
}
