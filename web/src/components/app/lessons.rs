//! The left of the page: the list of lessons, or a lesson with its goals and hints.

use web_sys::HtmlInputElement;
use yew::prelude::*;

use super::{App, Msg, Pane};
use crate::components::figure::figure;
use crate::components::parts::{button, choice, command, element, may_emit, prose, region, words};
use crate::components::steps::FirstSteps;
use crate::i18n::{Lang, shared, t};
use crate::infra::address::{OWN_LESSON, offline_state, progress};
use crate::lessons::{self, FIRST_STEPS, Step};
use crate::playground::{Chapter, Entry, Lesson, LessonText, ProgressView, Typed};
use crate::setups::Setup;

/// The page shown in the playground's left column: a lesson, the list of lessons or the sample
/// commands. Changing it does not affect the simulation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Leaf {
    /// The lesson while one is unsolved, else the list.
    #[default]
    Current,
    Lesson,
    List,
    FirstSteps,
}

/// The hints that the learner has revealed for a lesson's goal, and whether the solution is shown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Help {
    /// The goal that the hints are about.
    pub goal: usize,
    /// The number of hints shown, from 0 to 2.
    pub hints: u8,
    /// Steps of the second hint that are done.
    pub steps: usize,
    pub shows_solution: bool,
}

impl App {
    /// Renders the sidebar: a lesson, the sample commands, the list of lessons, or the overview of
    /// a real cluster.
    pub(super) fn sidebar(&self) -> Html {
        let lang = self.settings.lang;
        let back = button(
            "back",
            lang.text(shared::ALL_LESSONS),
            self.click(Msg::Leaf(Leaf::List)),
        );
        let first_steps = html! { <FirstSteps {lang} on_command={self.calls.on_command.clone()} on_line={self.calls.on_line.clone()} /> };
        let is_open = self.settings.is_presented
            || self.sidebar == Leaf::Lesson
            || (self.sidebar == Leaf::Current && !self.is_solved());
        let lesson = if is_open {
            self.lesson
                .as_ref()
                .and_then(|lesson| Some((lesson, lessons::spoken(lesson, lang)?)))
        } else {
            None
        };

        let children = match lesson {
            _ if self.settings.is_attached => vec![self.overview()],
            Some((lesson, text)) => vec![back, self.lesson_page(lesson, text)],
            None if self.sidebar == Leaf::FirstSteps => vec![back, first_steps],
            None => vec![self.contents(), self.starts()],
        };
        region(
            "section",
            "steps",
            lang.text(self.sidebar_title()),
            children,
        )
    }

    /// Renders the list of lessons by chapter, marking the solved ones and the next.
    fn contents(&self) -> Html {
        let lang = self.settings.lang;
        let open = self.settings.lesson;
        let is_korean = lang == Lang::Ko;
        let numbers = || self.course.lessons().map(|entry| entry.number);
        let solved = numbers()
            .filter(|number| self.solved.contains(number))
            .count();

        // A student who began before there were first steps is not sent back to them.
        let is_due =
            |number: &u8| !self.solved.contains(number) && (solved == 0 || *number != FIRST_STEPS);
        let next = numbers()
            .skip_while(|number| open != 0 && *number != open)
            .find(is_due);
        let count = words(
            "span",
            "",
            &lang.fill(shared::SO_MANY, &[&solved, &numbers().count()]),
        );
        let mut rows = vec![element(
            "h2",
            "",
            vec![lang.text(shared::LESSONS).into(), count],
        )];

        let lesson_button = |entry: &Entry| {
            let is_done = self.solved.contains(&entry.number);
            let is_next = next == Some(entry.number);
            let label = lessons::label(entry.number).to_string();
            let mut parts = vec![
                words("i", "", &label),
                words("span", "", entry.title.text(is_korean)),
            ];
            if is_done {
                parts.push(words("span", "unseen", lang.text(shared::DONE)));
            }

            if is_next {
                parts.push(words(
                    "em",
                    "",
                    lang.text(if solved == 0 {
                        t("여기부터", "start")
                    } else {
                        t("다음", "next")
                    }),
                ));
            }

            let is_open = entry.number == open && self.lesson.is_some();
            let message = if is_open {
                Msg::Leaf(Leaf::Lesson)
            } else {
                Msg::Lesson(entry.number)
            };
            choice(
                if is_done { "done" } else { "" },
                is_next,
                parts,
                self.click(message),
            )
        };

        for Chapter { title, lessons, .. } in &self.course.chapters {
            let done = lessons
                .iter()
                .filter(|entry| self.solved.contains(&entry.number))
                .count();
            let head = vec![
                words("b", "", title.text(is_korean)),
                words("span", "", &format!("{done}/{}", lessons.len())),
            ];
            let is_open = lessons
                .iter()
                .any(|entry| [next, Some(open)].contains(&Some(entry.number)));
            let buttons = lessons.iter().map(lesson_button);
            rows.push(
                html! { <details open={is_open}>{ element("summary", "", head) }{ for buttons }</details> },
            );
        }

        if open == OWN_LESSON {
            rows.push(button(
                "",
                lang.text(shared::OWN_LESSON),
                self.click(Msg::Leaf(Leaf::Lesson)),
            ));
        }
        element("div", "lessons", rows)
    }

    /// Renders the panel for starting from a preset cluster or a lesson file. The panel also lets
    /// the user save their progress and an offline copy of the playground.
    fn starts(&self) -> Html {
        let onchange = may_emit(&self.calls.on_message, |event: Event| {
            let input: HtmlInputElement = event.target_unchecked_into();
            let file = input.files()?.get(0);
            // Clearing the input lets the visitor choose the file again after correcting it.
            input.set_value("");
            file.map(Msg::File)
        });
        let file = html! { <input class="unseen" type="file" accept=".json" {onchange} /> };
        let start_over = (self.settings.lesson == 0 && self.has_acted()).then(|| {
            let name = self.settings.lang.pick("처음부터", "Start over");
            button("start-over", name, self.click(Msg::StartOver))
        });
        let saved = format!("data:application/json,{}", progress(&self.solved));
        let setups = Setup::ALL.into_iter().chain([Setup::Acks]).map(|setup| {
            let class = if setup == Setup::Acks { "acks" } else { "" };
            button(
                class,
                self.text(setup.name()),
                self.click(Msg::Setup(setup)),
            )
        });

        element(
            "div",
            "other",
            vec![
                words("h3", "", self.text(t("시나리오", "Scenarios"))),
                element("div", "setups", setups.collect()),
                element(
                    "div",
                    "ways",
                    vec![
                        start_over.unwrap_or_default(),
                        button(
                            "first-steps",
                            self.text(shared::STEPS),
                            self.click(Msg::Leaf(Leaf::FirstSteps)),
                        ),
                        element(
                            "label",
                            "",
                            vec![
                                self.text(t("레슨 파일 열기", "Open a lesson file")).into(),
                                file,
                            ],
                        ),
                        html! { <a download="ottla.json" href={saved}>{ self.text(t("진도 저장", "Save progress")) }</a> },
                        // `boot.js` handles this button's clicks.
                        html! { <button class="keep-offline" data-state={offline_state()}>{ self.settings.lang.pick("오프라인용으로 모두 저장", "Keep all offline") }</button> },
                        html! { <a class="class" href={format!("class.html?lang={}", self.settings.lang.tag())}>{ self.settings.lang.pick("학생 링크 확인", "Check a class") }</a> },
                        self.get_link(),
                    ],
                ),
            ],
        )
    }

    /// Renders a lesson's title, introduction, goals and hints, and its solution if the learner has
    /// asked for it.
    fn lesson_page(&self, lesson: &Lesson, text: &LessonText) -> Html {
        let lang = self.settings.lang;
        let number = self.settings.lesson;
        let progress = self.view.progress.clone().unwrap_or_default();
        let title = match number {
            OWN_LESSON => text.title.clone(),
            _ => format!("{}. {}", lessons::label(number), text.title),
        };
        let count = words(
            "span",
            "",
            &lang.fill(
                shared::SO_MANY,
                &[&progress.done_us.len(), &lesson.goals.len()],
            ),
        );

        let mut ways = vec![button(
            "",
            lang.pick("처음부터", "Start over"),
            self.click(Msg::StartOver),
        )];
        if !lesson.solution.is_empty() {
            let toggled = Help {
                shows_solution: !self.help.shows_solution,
                ..self.help
            };
            ways.push(button(
                "reveal",
                lang.pick("풀이 보기", "Solution"),
                self.click(Msg::Help(toggled)),
            ));
            ways.push(words(
                "span",
                "",
                &lang.fill(shared::PAR, &[&progress.lines, &lesson.par()]),
            ));
        }

        let solution = if self.help.shows_solution {
            self.script(&lessons::steps(lesson, None), false)
        } else {
            Vec::new()
        };
        element(
            "article",
            "lesson",
            vec![
                words("h2", "", &title),
                element(
                    "div",
                    "intro",
                    text.intro
                        .iter()
                        .map(|paragraph| prose("p", paragraph))
                        .collect(),
                ),
                figure(&lesson.picture),
                element("h3", "", vec![lang.pick("목표", "Goals").into(), count]),
                self.goals(text, &progress),
                element("div", "hints", self.hints(lesson, text, &progress)),
                element("div", "solution", solution),
                element("div", "ways", ways),
            ],
        )
    }

    /// Renders a lesson's checklist of goals and rules, marking the goals reached, the next one,
    /// and any broken rule.
    fn goals(&self, text: &LessonText, progress: &ProgressView) -> Html {
        let reached = progress.done_us.len();
        let mut items = Vec::new();
        for (at, goal) in text.goals.iter().enumerate() {
            let class = if at < reached {
                "done"
            } else if at == reached {
                "next-goal"
            } else {
                ""
            };
            let state = words(
                "span",
                "unseen",
                if at < reached {
                    self.text(shared::DONE)
                } else {
                    ""
                },
            );

            // The examples lie inside their goal's item, so that the list has one for each goal.
            let examples = if at == reached && !progress.is_stuck {
                self.examples(at)
            } else {
                Html::default()
            };
            items.push(element(
                "li",
                class,
                vec![prose("span", goal), state, examples],
            ));
        }

        for (at, rule) in text.forbid.iter().enumerate() {
            let is_broken = progress.broken.is_some_and(|(broken, _)| broken == at);
            items.push(element(
                "li",
                if is_broken { "broken-rule" } else { "rule" },
                vec![prose("span", rule)],
            ));
        }

        let advice = match progress.broken {
            Some(_) => Some(t(
                "규칙을 어겼습니다. 마지막 입력을 되돌리거나(undo) 타임라인에서 되감습니다.",
                "A rule was broken. Undo the last line, or rewind on the timeline.",
            )),
            None => progress.is_stuck.then_some(t(
                "이대로는 목표에 이를 수 없습니다. 마지막 입력을 되돌리거나(undo) 타임라인에서 되감습니다.",
                "This goal can no longer be reached. Undo the last line, or rewind on the timeline.",
            )),
        };
        items.extend(advice.map(|advice| words("li", "advice", self.text(advice))));
        html! { <ul class="goals" aria-live="polite">{ for items }</ul> }
    }

    /// Renders what the lesson shows for a goal: commands to click, each with its explanation.
    fn examples(&self, goal: usize) -> Html {
        let lang = self.settings.lang;
        let mut parts = Vec::new();
        for example in self
            .guide
            .examples
            .iter()
            .filter(|example| example.goal == goal)
        {
            if let Some(typed @ (Typed::Command(text) | Typed::Line(text))) = &example.typed {
                parts.push(choice(
                    "types",
                    false,
                    vec![command(text)],
                    self.click(Msg::Example(typed.clone())),
                ));
            }

            parts.extend(
                example
                    .explanation(lang == Lang::Ko)
                    .iter()
                    .map(|line| prose("p", line)),
            );
        }

        if parts.is_empty() {
            return Html::default();
        }

        let title = lang.pick(
            "예: 누르면 터미널에 들어갑니다",
            "Example: a click puts it into the terminal",
        );
        parts.insert(0, words("small", "", title));
        element("div", "examples", parts)
    }

    /// Renders the open goal in one line, for a phone that shows another pane than the lesson.
    pub(super) fn goal_line(&self) -> Option<Html> {
        let text = lessons::spoken(self.lesson.as_ref()?, self.settings.lang)?;
        let progress = self.view.progress.as_ref()?;
        let reached = progress.done_us.len();
        let count = words("b", "", &format!("{}/{}", reached + 1, text.goals.len()));
        let mut parts = vec![count, prose("span", text.goals.get(reached)?)];
        if progress.is_stuck || progress.broken.is_some() {
            let advice = self.settings.lang.pick("되돌려야 합니다", "Undo needed");
            parts.push(words("b", "advice", advice));
        }
        Some(choice(
            "goal-line",
            false,
            parts,
            self.click(Msg::Pane(Pane::Steps)),
        ))
    }

    /// Renders the two hints for the lesson's next goal: first an idea, then the commands. If the
    /// user has broken one of the lesson's rules or gone past the goal, renders an undo button
    /// instead.
    fn hints(&self, lesson: &Lesson, text: &LessonText, progress: &ProgressView) -> Vec<Html> {
        let help = self.help;
        if progress.broken.is_some() || progress.is_stuck {
            return vec![self.undo_button("next go undo")];
        }
        let Some(thought) = text.hints.get(help.goal) else {
            return Vec::new();
        };

        let head = |level: u8| {
            let is_open = help.hints >= level;
            let onclick = self.click(Msg::Help(Help {
                hints: level - u8::from(is_open),
                ..help
            }));
            html! { <button class="hint-head" aria-expanded={is_open.to_string()} {onclick}>{ format!("{} {level}", self.text(t("힌트", "Hint"))) }</button> }
        };
        let steps = lessons::steps(lesson, Some(help.goal));
        let mut first = Vec::new();
        let mut second = Vec::new();
        if help.hints >= 1 {
            first.push(prose("p", thought));
            if !steps.is_empty() {
                second.push(head(2));
            }
        }

        let mut commands = Vec::new();
        if help.hints >= 2 {
            if let Some((at, step)) = steps
                .iter()
                .enumerate()
                .skip(help.steps)
                .find(|(_, step)| step.wait().is_none())
            {
                let message = Msg::Follow {
                    step: step.clone(),
                    runs: true,
                    steps: at + 1,
                };
                commands.push(button(
                    "next go",
                    self.text(t("입력하고 실행 ⏎", "Type and run ⏎")),
                    self.click(message),
                ));
            }
            commands.push(element("div", "script", self.script(&steps, true)));
        }

        // Each head has a fixed place, so that it keeps the focus when it opens.
        vec![
            head(1),
            element("div", "thought", first),
            element("div", "", second),
            element("div", "", commands),
        ]
    }

    /// Renders the commands of a lesson's solution as buttons that type them into a terminal. If
    /// they are shown as a hint (`is_hint`), a click also marks the clicked step and all earlier
    /// steps as done.
    fn script(&self, steps: &[Step], is_hint: bool) -> Vec<Html> {
        let lang = self.settings.lang;
        let done = self.help.steps;
        let next = steps
            .iter()
            .skip(done)
            .position(|step| step.wait().is_none())
            .map(|at| done + at);
        let mut parts = Vec::new();
        let mut terminal = 0;

        for (at, step) in steps.iter().enumerate() {
            if std::mem::replace(&mut terminal, step.terminal) != step.terminal {
                parts.push(words("p", "note", &lang.terminal(terminal)));
            }

            let shown = step
                .line
                .strip_prefix('^')
                .map_or(step.line.clone(), |key| format!("Ctrl {key}"));
            let message = Msg::Follow {
                step: step.clone(),
                runs: false,
                steps: if is_hint { at + 1 } else { done },
            };
            parts.push(match step.wait() {
                Some(seconds) => words(
                    "p",
                    "note",
                    &lang.fill(t("{0}초쯤 기다립니다", "wait about {0} s"), &[&seconds]),
                ),
                None => choice(
                    "types",
                    is_hint && next == Some(at),
                    vec![command(&shown)],
                    self.click(message),
                ),
            });
        }
        parts
    }
}
