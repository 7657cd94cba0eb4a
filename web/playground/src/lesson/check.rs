//! Replays a student's link, to tell a teacher which goals it reaches.

use super::Lesson;
use crate::parts::Parts;
use crate::{Input, Recording, Session};

/// A replay ends this long after its last input, however long the student's clock ran on.
const AFTER_LAST_INPUT_US: u64 = 600_000_000;
/// The virtual time between two looks at the progress.
const SLICE_US: u64 = 1_000_000;
const NO_VERDICT: Verdict = Verdict {
    outcome: Outcome::Running,
    reached: 0,
    goals: 0,
    lines: 0,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Verdict {
    pub outcome: Outcome,
    pub reached: usize,
    pub goals: usize,
    /// The lines that the student has typed.
    pub lines: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The replay goes on.
    Running,
    Solved,
    Unsolved,
    /// Something that the lesson forbids has happened.
    RuleBroken,
    /// The link holds no recording.
    Unreadable,
    /// The recording is of a cluster without a lesson.
    NoLesson,
    /// The recording has other goals than the lesson that its link names.
    OtherGoals,
}

/// Replays the branches of `link`, which is the text after `#`, and returns the best verdict.
/// `lesson` is the file of the lesson that the link names. `on_goal` hears of each goal, since a
/// replay may take too long.
pub fn check(
    link: &str,
    lesson: Option<&str>,
    parts: Option<Box<dyn Parts>>,
    mut on_goal: impl FnMut(Verdict),
) -> Verdict {
    let lesson = lesson.and_then(|text| Lesson::parse(text).ok());
    let branches = link.split('~').next().unwrap_or_default().split('.');
    let mut best = NO_VERDICT;
    // Each piece is read by itself, so that a solution counts even if a later branch is cut short.
    for branch in branches.step_by(2) {
        let verdict = check_branch(branch, lesson.as_ref(), parts.clone(), &mut on_goal);
        if verdict.rank() > best.rank() {
            best = verdict;
        }
        if best.outcome == Outcome::Solved {
            break;
        }
    }
    best
}

impl Verdict {
    /// A branch that cannot be read may be the solved one, so it outranks the unsolved.
    fn rank(self) -> (u8, usize) {
        let rank = match self.outcome {
            Outcome::Running => 0,
            Outcome::NoLesson => 1,
            Outcome::OtherGoals => 2,
            Outcome::Unsolved | Outcome::RuleBroken => 3,
            Outcome::Unreadable => 4,
            Outcome::Solved => 5,
        };
        (rank, self.reached)
    }
}

fn check_branch(
    text: &str,
    lesson: Option<&Lesson>,
    parts: Option<Box<dyn Parts>>,
    on_goal: &mut dyn FnMut(Verdict),
) -> Verdict {
    let mut verdict = NO_VERDICT;
    let ended = |outcome, verdict| Verdict { outcome, ..verdict };
    let Some(recording) = Recording::from_text(text) else {
        return ended(Outcome::Unreadable, verdict);
    };

    let mut starts = recording
        .inputs
        .iter()
        .filter_map(|recorded| match &recorded.input {
            Input::Learn { goals, forbid } => Some((goals, forbid)),
            _ => None,
        });
    let Some((goals, forbid)) = starts.next() else {
        return ended(Outcome::NoLesson, verdict);
    };

    verdict.goals = goals.len();
    let is_meant = |lesson: &Lesson| {
        (lesson.goals == *goals || lesson.former_goals == *goals) && lesson.forbid == *forbid
    };
    if goals.is_empty() || starts.next().is_some() || !lesson.is_none_or(is_meant) {
        return ended(Outcome::OtherGoals, verdict);
    }

    on_goal(verdict);

    let last_input_us = recording.inputs.last().map_or(0, |last| last.at_us);
    let end_us = recording
        .at_us
        .min(last_input_us.saturating_add(AFTER_LAST_INPUT_US));
    let mut session = Session::replay(recording).with_parts(parts);
    while session.now_us() < end_us {
        session.advance(end_us.min(session.now_us() + SLICE_US));
        let Some(progress) = session
            .playground()
            .progress
            .as_ref()
            .map(|progress| progress.view())
        else {
            continue;
        };

        verdict.lines = progress.lines;
        if std::mem::replace(&mut verdict.reached, progress.done_us.len()) != verdict.reached {
            on_goal(verdict);
        }
        if progress.broken.is_some() {
            return ended(Outcome::RuleBroken, verdict);
        }
        if verdict.reached == verdict.goals {
            return ended(Outcome::Solved, verdict);
        }
    }
    ended(Outcome::Unsolved, verdict)
}
