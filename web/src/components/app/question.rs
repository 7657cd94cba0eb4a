//! A lesson's question: it stands over the stage, and the clock waits for the answer.

use yew::prelude::*;

use super::{App, Msg};
use crate::components::parts::{button, choice, element, prose, words};
use crate::i18n::t;
use crate::lessons;
use crate::link::Tempo;
use crate::playground::{About, Prediction};

/// The state of a lesson's quiz: the open question, the answer chosen for it, and the questions
/// already asked. A question is identified by how many of the lesson's goals come before it.
#[derive(Clone, Debug, Default)]
pub struct Quiz {
    pub open: Option<usize>,
    pub answer: Option<usize>,
    asked: Vec<usize>,
}

impl App {
    /// Returns the question, if any, that asks the learner to predict an outcome after completing
    /// `after` of the lesson's goals. The question is in the learner's language.
    pub(super) fn prediction(&self, after: usize) -> Option<&Prediction> {
        lessons::spoken(self.lesson.as_ref()?, self.settings.lang)?
            .predictions
            .iter()
            .find(|one| one.after == after)
    }

    /// Returns the Kafka records that the lesson's current quiz question asks about, if any.
    pub(super) fn question_records(&self) -> Option<About> {
        self.lesson
            .as_ref()?
            .about
            .iter()
            .find(|about| Some(about.after) == self.quiz.open)
            .cloned()
    }

    /// Opens the lesson's question that is due, and pauses the simulation. No question is asked
    /// during a replay.
    pub(super) fn ask(&mut self) {
        let Some(reached) = self
            .view
            .progress
            .as_ref()
            .map(|progress| progress.done_us.len())
        else {
            return;
        };

        let is_live = self.tempo != Some(Tempo::Replaying) && self.now_us >= self.timeline.ends_us;
        if is_live && !self.quiz.asked.contains(&reached) && self.prediction(reached).is_some() {
            self.quiz.asked.push(reached);
            self.quiz.open = Some(reached);
            self.quiz.answer = None;
            self.play(false);
        }
    }

    /// Renders the dialog of the lesson's open multiple-choice question, with the explanation once
    /// it is answered. Returns `None` if no question is open.
    pub(super) fn question(&self) -> Option<Html> {
        let prediction = self.prediction(self.quiz.open?)?;
        let answer = self.quiz.answer;
        let choices = prediction.choices.iter().enumerate().map(|(at, text)| {
            let (class, mark) = match answer {
                Some(_) if at == prediction.right => ("right", "✓".to_owned()),
                Some(own) if at == own => ("wrong", "✕".to_owned()),
                _ => ("", (at + 1).to_string()),
            };
            choice(
                class,
                answer == Some(at),
                vec![words("i", "", &mark), prose("span", text)],
                self.click(Msg::Answer(at)),
            )
        });

        let verdict = match answer {
            None => vec![words(
                "p",
                "",
                self.text(t(
                    "답을 고를 때까지 시계가 멈춥니다.",
                    "The clock waits for your answer.",
                )),
            )],
            Some(own) => {
                let verdict = self.text(if own == prediction.right {
                    t("맞습니다.", "Correct.")
                } else {
                    t("아닙니다.", "Not quite.")
                });
                vec![
                    prose("p", &format!("**{verdict}** {}", prediction.why)),
                    button(
                        "next go",
                        self.text(t("직접 확인하기", "See for yourself")),
                        self.click(Msg::Answered),
                    ),
                ]
            }
        };

        let onclose = self.calls.on_message.reform(|_| Msg::Answered);
        Some(html! {
            <dialog class="predict" aria-label={prediction.question.clone()} tabindex="-1" {onclose}>
                { prose("h2", &prediction.question) }
                { element("div", "answers", choices.collect()) }
                <div class="verdict" role="status">{ for verdict }</div>
            </dialog>
        })
    }
}
