//! The line over the picture: a sentence, and the one thing to do next.

use yew::prelude::*;

use super::{App, Msg};
use crate::caption::{Caption, open_transaction, own_topics, written};
use crate::components::board;
use crate::components::parts::{button, element, prose, words};
use crate::components::steps::CREATE_TOPIC;
use crate::i18n::{Lang, Text, shared, t};
use crate::infra::address::{OWN_LESSON, Tab};
use crate::lessons::{self, Step};
use crate::link::Tempo;
use crate::pace::ELECTION_US_MAX;
use crate::playground::{Event, Lesson, MomentKind};
use crate::setups::{Setup, victim};
use crate::streams;

/// The most bars drawn for the commands of a solution.
const BARS_MAX: usize = 24;

impl App {
    /// Renders the caption that explains `event`, or the simulation's current state if there is
    /// none.
    pub(super) fn caption(&self, event: Option<&Event>) -> Html {
        let lang = self.settings.lang;
        let view = &*self.view;
        let is_free = self.settings.lesson == 0 && !self.settings.is_attached && !self.is_awaited;
        let is_first = is_free && self.is_first_screen();
        let dead = view.brokers.iter().find(|broker| !broker.is_running);
        let plain = |sentence: Text, numbers: Text| Caption {
            sentence: lang.fill(sentence, &[]),
            numbers: lang.fill(numbers, &[]),
        };
        let own_topic = self.last_topic().filter(|name| {
            let is_there = own_topics(view).any(|topic| topic.name == *name);
            is_there && !(is_first && *name == Setup::FIRST_TOPIC)
        });

        let is_calm = dead.is_none() && view.brokers.len() == 3 && event.is_none();
        let is_welcome = is_first && is_calm && own_topic.is_none() && !self.editing.is_open();
        let shows_streams = self.settings.tab == Tab::Streams && dead.is_none();
        let part = if dead.is_none() && !self.settings.is_attached {
            self.board()
        } else {
            None
        };
        let caption = match event {
            _ if self.is_awaited => plain(
                t("브로커를 켜는 중", "Starting the brokers"),
                t(
                    "브라우저 탭 속의 Kafka 클러스터",
                    "A Kafka cluster in a browser tab",
                ),
            ),
            _ if self.is_quiet => plain(
                t(
                    "10초 동안 아무 일도 없었습니다",
                    "Nothing happened for 10 s",
                ),
                t("시계를 멈췄습니다", "the clock has stopped"),
            ),
            Some(Event::Notice(_)) => Caption::new(lang, view, event),
            _ if shows_streams => streams::caption(lang, view),
            _ if let Some(part) = part => board::caption(lang, part),
            _ if is_welcome => plain(
                t(
                    "이 탭에서 Kafka 브로커 세 대가 돌고 있습니다",
                    "Three Kafka brokers are running in this tab",
                ),
                t(
                    "한 대가 죽으면 레코드는 어떻게 될까요?",
                    "What if one of them dies?",
                ),
            ),
            _ => Caption::about(lang, view, event, self.last_topic()),
        };

        let mut caption = self.real_cluster_caption(event).unwrap_or(caption);
        if self.is_solved()
            && let Some(lesson) = self.lesson.as_ref()
        {
            return self.lesson_summary(lesson, caption.sentence);
        }

        let run =
            |class, name: &str, command: String| button(class, name, self.click(Msg::Run(command)));
        let next = match (dead, own_topics(view).next(), victim(view)) {
            _ if !is_free => None,
            _ if shows_streams => Some(self.streams_action()),
            _ if let Some(part) = part => part.action.as_ref().map(|(action, line)| {
                run(
                    if action.class == "kill" {
                        "next kill"
                    } else {
                        "next go"
                    },
                    board::text(lang, &action.title),
                    line.clone(),
                )
            }),
            (Some(dead), ..) => Some(run(
                "next go dare",
                &lang.about_broker(t("다시 켜기", "Restart"), dead.id),
                format!("docker start kafka-{}", dead.id),
            )),
            (_, None, _) => Some(run(
                "next go",
                lang.text(shared::STEP_TOPIC),
                CREATE_TOPIC.to_owned(),
            )),
            (.., Some(id)) if is_first && own_topic.is_none() => Some(run(
                "next kill dare",
                &lang.about_broker(t("죽이기", "Kill"), id),
                format!("docker kill kafka-{id}"),
            )),
            (_, Some(topic), _) => (written(topic) == 0 && view.clients.is_empty()).then(|| {
                let command = format!(
                    "kafka-console-producer.sh --bootstrap-server localhost:9092 --topic {}",
                    topic.name
                );
                run(
                    "next go",
                    lang.pick("첫 레코드 쓰기", "Write the first record"),
                    command,
                )
            }),
        };

        let mut actions = match self.tempo {
            Some(Tempo::Slow(_)) => vec![words(
                "span",
                "tempo",
                lang.pick("슬로 모션", "slow motion"),
            )],
            Some(Tempo::Replaying) => vec![words(
                "span",
                "tempo",
                lang.pick("기록을 재생하는 중", "replaying"),
            )],
            None => self.transaction_buttons().unwrap_or_else(|| {
                self.slow_motion_button(event)
                    .into_iter()
                    .chain(next)
                    .collect()
            }),
        };
        if let Some(comparison) = self.acks_caption() {
            (caption, actions) = comparison;
        }

        let mut about = Html::default();
        if is_welcome && !shows_streams && part.is_none() {
            actions.splice(..0, self.welcome_buttons());
            about = self.about();
        }

        // Counts of records change all the time: only events are read aloud.
        element(
            "div",
            "say",
            vec![
                caption_heading(&caption, event.is_some() || self.is_quiet),
                about,
                element("div", "actions", actions),
            ],
        )
    }

    /// Renders the button for the suggested next step in the Streams tab: start the example
    /// application, add a second instance, or kill an instance.
    fn streams_action(&self) -> Html {
        let Some(application) = self.view.applications.first() else {
            let message = match self.settings.setup {
                Setup::Streams => Msg::StartOver,
                _ => Msg::Setup(Setup::Streams),
            };
            return button(
                "next go",
                self.text(t("단어 세기로 새로 시작", "Start over with a word count")),
                self.click(message),
            );
        };

        match application.instances[..] {
            [_, .., (number, process)] => {
                let name = self
                    .settings
                    .lang
                    .fill(t("인스턴스 {0} 죽이기", "Kill instance {0}"), &[&number]);
                button(
                    "next kill",
                    &name,
                    self.click(Msg::Run(format!("kill -9 {process}"))),
                )
            }
            _ => button(
                "next go",
                self.text(t("인스턴스 추가", "Add an instance")),
                self.click(Msg::Run(application.command.clone())),
            ),
        }
    }

    /// Renders two buttons that type `abort` or `commit` into the terminal of a producer with an
    /// open transaction. Returns `None` if there is no such producer.
    fn transaction_buttons(&self) -> Option<Vec<Html>> {
        let terminal = open_transaction(&self.view)?;
        let end = |class, name, line: &str| {
            let step = Step {
                terminal,
                line: line.to_owned(),
            };
            button(
                class,
                self.text(name),
                self.click(Msg::Follow {
                    step,
                    runs: true,
                    steps: self.help.steps,
                }),
            )
        };
        Some(vec![
            end("next abort", t("abort하기", "Abort"), "abort"),
            end("next go", t("커밋하기", "Commit transaction"), "commit"),
        ])
    }

    /// Renders a button that replays a leader election in slow motion, from the fault that led to
    /// it. Returns `None` for any other event, or for a real cluster.
    fn slow_motion_button(&self, event: Option<&Event>) -> Option<Html> {
        let event = event
            .filter(|event| matches!(event, Event::Elected { .. }) && !self.settings.is_attached)?;
        let mut moments = self.timeline.moments.iter();
        let elected_us = moments
            .rfind(|moment| moment.event.as_ref() == Some(event))?
            .at_us;
        let fault = moments.rfind(|moment| {
            moment.kind == MomentKind::Fault && elected_us - moment.at_us <= ELECTION_US_MAX
        })?;
        Some(button(
            "next slowly",
            self.text(t("다시 천천히 보기", "Replay slowly")),
            self.click(Msg::Slowly(fault.at_us)),
        ))
    }

    /// Renders the summary of a solved lesson: its goals, the commands that it took, buttons for
    /// what to do next, and its last event.
    fn lesson_summary(&self, lesson: &Lesson, event: String) -> Html {
        let lang = self.settings.lang;
        let number = self.settings.lesson;
        let solved = if number == OWN_LESSON {
            t("레슨을 마쳤습니다", "The lesson is done")
        } else {
            t("레슨 {0을} 마쳤습니다", "Lesson {0} is done")
        };
        let title = lang.fill(solved, &[&lessons::label(number)]);
        let (next, name) = match self.course.after(number) {
            Some(next) => (
                next.number,
                lang.fill(
                    t("다음 레슨: {0} →", "Next: {0} →"),
                    &[&next.title.text(lang == Lang::Ko)],
                ),
            ),
            None => (0, lang.fill(shared::ALL_LESSONS, &[])),
        };
        let actions = vec![
            button(
                "next rerun",
                lang.pick("내 풀이 다시 보기", "Replay my solution"),
                self.click(Msg::Rerun),
            ),
            self.copy_button("next share", t("풀이 링크 복사", "Copy its link"), true),
            button("next go", &name, self.click(Msg::Lesson(next))),
        ];

        let goals = lessons::spoken(lesson, lang).map_or(&[][..], |text| &text.goals);
        let mut met: Vec<Html> = goals
            .iter()
            .map(|goal| element("li", "done", vec![prose("span", goal)]))
            .collect();
        let lines = self
            .view
            .progress
            .as_ref()
            .map_or(0, |progress| progress.lines);
        let par = lesson.par();
        if par > 0 {
            let mut bars: Vec<Html> = (0..lines.min(BARS_MAX))
                .map(|at| words("i", if at < par { "" } else { "over" }, ""))
                .collect();
            bars.push(words("span", "", &lang.fill(shared::PAR, &[&lines, &par])));
            met.push(element("li", "par", bars));
        }

        let title = caption_heading(
            &Caption {
                sentence: title,
                numbers: event,
            },
            true,
        );
        let parts = vec![
            title,
            element("div", "actions", actions),
            element("ul", "met", met),
        ];
        element("div", "say solved", parts)
    }
}

/// Renders a caption as a heading. With `is_announced`, screen readers read out its changes.
fn caption_heading(caption: &Caption, is_announced: bool) -> Html {
    html! {
        <h2 aria-live={if is_announced { "polite" } else { "off" }} aria-atomic="true">
            { words("b", "", &caption.sentence) }{ " " }{ words("span", "", &caption.numbers) }
        </h2>
    }
}
