//! The lessons that the page comes with: files `lessons/N.json`, which `lessons/index.json` lists.

use std::sync::LazyLock;

use crate::i18n::Lang;
use crate::playground::{Course, Input, Lesson, LessonText, Recording};

/// The file of the lesson that is listed first, as lesson 0. In a link 0 means no lesson.
pub const FIRST_STEPS: u8 = 100;

/// The index as it was at the build. The page shows it until the host's own has loaded.
static BUILT_IN: LazyLock<Course> = LazyLock::new(|| {
    Course::parse(include_str!("../../www/lessons/index.json")).unwrap_or_default()
});

/// Returns the list of the built-in lessons.
pub fn built_in() -> &'static Course {
    &BUILT_IN
}

/// Lists the number and title of each built-in lesson, in the order in which they are taught.
pub fn all(lang: Lang) -> impl Iterator<Item = (u8, &'static str)> {
    BUILT_IN
        .lessons()
        .map(move |entry| (entry.number, entry.title.text(lang == Lang::Ko)))
}

/// Returns the number that the page shows for a lesson.
pub fn label(number: u8) -> u8 {
    if number == FIRST_STEPS { 0 } else { number }
}

/// Tells whether the lesson with this number is about stream processing.
pub fn is_about_streams(number: u8) -> bool {
    matches!(number, 17..=20 | 33)
}

/// Returns the number and title of the lesson that follows lesson `number`, if any.
pub fn after(lang: Lang, number: u8) -> Option<(u8, &'static str)> {
    all(lang).skip_while(|(own, _)| *own != number).nth(1)
}

/// Returns a lesson's texts in `lang`, falling back to the first language that the lesson has.
pub fn spoken(lesson: &Lesson, lang: Lang) -> Option<&LessonText> {
    let texts = &lesson.texts;
    texts
        .iter()
        .find(|(language, _)| language == lang.tag())
        .or(texts.first())
        .map(|(_, text)| text)
}

/// Returns the virtual time in µs at which a recording's lesson began, or 0 if it has no lesson.
pub fn lesson_start_us(recording: &Recording) -> u64 {
    recording
        .inputs
        .iter()
        .find(|recorded| matches!(recorded.input, Input::Learn { .. }))
        .map_or(0, |learn| learn.at_us)
}

/// One line of a lesson's solution, and the terminal to type it into.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    pub terminal: u8,
    pub line: String,
}

impl Step {
    /// Returns the seconds to wait if the step is a pause, which is written as `+N`.
    pub fn wait(&self) -> Option<u8> {
        self.line.strip_prefix('+')?.parse().ok()
    }
}

/// Returns the steps of a lesson's solution: all of them, or only those for the goal at index
/// `goal`. In the second case, the result is empty if the solution is not divided by goal.
pub fn steps(lesson: &Lesson, goal: Option<usize>) -> Vec<Step> {
    let mut steps = Vec::new();
    let mut terminal = 0;
    for (at, line) in lesson.solution.iter().enumerate() {
        if let Some(number) = line
            .strip_prefix('#')
            .and_then(|number| number.parse::<u8>().ok())
        {
            terminal = number.saturating_sub(1);
        } else if goal.is_none() || goal == lesson.parts.iter().position(|end| at < *end) {
            steps.push(Step {
                terminal,
                line: line.clone(),
            });
        }
    }
    steps
}
