//! The lessons that the page comes with: files `lessons/N.json`, which `lessons/index.json` lists.

use std::cmp::Reverse;
use std::ops::Range;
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

/// Finds the bytes of an `example` in which it first differs from the most similar line of a goal's
/// `solution`, as a whole word or value. The range is empty where something must be inserted.
pub fn part_to_change(example: &str, solution: &[Step]) -> Option<Range<usize>> {
    let common = |pairs: &mut dyn Iterator<Item = (char, char)>| -> usize {
        let same = pairs.take_while(|(a, b)| a == b);
        same.map(|(letter, _)| letter.len_utf8()).sum()
    };
    let likenesses = solution.iter().map(|Step { line, .. }| {
        let head = common(&mut example.chars().zip(line.chars()));
        let [own, other] = [example, line].map(|text| text[head..].chars().rev());
        let tail = common(&mut own.zip(other));
        (head + tail, Reverse(line.len()), head)
    });
    let (shared, Reverse(length), head) = likenesses.max()?;
    if 2 * shared < example.len() || (shared, length) == (example.len(), example.len()) {
        return None;
    }

    let is_border = |letter: char| " =:,/'\"{}[]".contains(letter);
    if shared == example.len() && example[head..].chars().next().is_none_or(is_border) {
        return Some(head..head);
    }
    let start = example[..head].rfind(is_border).map_or(0, |at| at + 1);
    let end = example[head..]
        .find(is_border)
        .map_or(example.len(), |at| head + at);
    Some(start..end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_part_to_change_is_a_word_or_a_value() {
        for (example, solution, marked) in [
            ("read --offset 1", "read --offset 3", "read --offset <1>"),
            (
                "read --topic demo --all",
                "read --topic mine --all",
                "read --topic <demo> --all",
            ),
            (
                "write linger.ms=3000",
                "write linger.ms=30000",
                "write linger.ms=3000<>",
            ),
            ("write acks=all", "write acks=1", "write acks=<all>"),
            ("read --topic t", "read --topic t --all", "read --topic t<>"),
            ("차:없음", "밥:없음", "<차>:없음"),
            ("write it", "write it", "write it"),
            ("cat a.json", "curl -d @b localhost", "cat a.json"),
        ] {
            let steps = ["^C", solution].map(|line| Step {
                terminal: 0,
                line: line.into(),
            });
            let mut shown = example.to_owned();
            if let Some(part) = part_to_change(example, &steps) {
                shown.insert(part.end, '>');
                shown.insert(part.start, '<');
            }
            assert_eq!(shown, marked);
        }
    }
}
