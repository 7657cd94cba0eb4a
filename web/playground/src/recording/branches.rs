//! [`Branches`]: all branches of a session, as a link and a page's saved work hold them.

use serde::{Deserialize, Serialize};

use super::{Recorded, Recording};
use crate::Input;

/// Its text is the current branch's, and then `.FORK.RECORDING` for each other one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Branches {
    pub current: Recording,
    /// Each with the time at which it parts from another, in virtual µs.
    pub others: Vec<(u64, Recording)>,
}

impl Branches {
    pub fn to_text(&self) -> String {
        let mut text = self.current.to_text();
        for (forked_us, other) in &self.others {
            text.push_str(&format!(".{forked_us}.{}", other.to_text()));
        }
        text
    }

    /// Decodes the output of [`to_text`](Self::to_text). `None` for any other text.
    pub fn from_text(text: &str) -> Option<Self> {
        let mut parts = text.split('.');
        let current = Recording::from_text(parts.next()?)?;
        let mut others = Vec::new();
        while let Some(fork) = parts.next() {
            others.push((fork.parse().ok()?, Recording::from_text(parts.next()?)?));
        }
        Some(Self { current, others })
    }

    /// Adds the branches of `more` that have an input which these lack. Returns false, and adds
    /// none, if they begin in another world.
    pub fn merge(&mut self, more: Self) -> bool {
        if world_of(&self.current) != world_of(&more.current) {
            return false;
        }

        let others = more.others.into_iter().map(|(_, other)| other);
        for new in [more.current].into_iter().chain(others) {
            let known = self.others.iter().map(|(_, other)| other);
            let shared = known.chain([&self.current]).map(|known| {
                let pairs = known.inputs.iter().zip(&new.inputs);
                pairs.take_while(|(known, new)| known == new).count()
            });
            if let Some(first_own) = new.inputs.get(shared.max().unwrap_or(0)) {
                self.others.push((first_own.at_us, new));
            }
        }
        true
    }
}

/// Returns what decides the world before a recording's first input.
fn world_of(recording: &Recording) -> (u64, Option<&Recorded>) {
    let first = recording.inputs.first();
    let nodes = first.filter(|first| matches!(first.input, Input::Nodes(_)));
    (recording.seed, nodes)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a line, a second after the one before.
    fn recording(letters: &str) -> Recording {
        let line = |(at_us, letter): (u64, char)| Recorded {
            at_us,
            input: Input::Line {
                terminal: 0,
                text: letter.into(),
            },
        };
        Recording {
            seed: 1,
            inputs: (1..).zip(letters.chars()).map(line).collect(),
            at_us: 9,
            hash: None,
        }
    }

    fn branches(current: &str, others: &[(u64, &str)]) -> Branches {
        let other = |(forked_us, letters): &(u64, &str)| (*forked_us, recording(letters));
        Branches {
            current: recording(current),
            others: others.iter().map(other).collect(),
        }
    }

    #[test]
    fn a_merge_adds_what_only_the_other_has() {
        let mut mine = branches("abc", &[(2, "ax")]);
        assert!(mine.merge(branches("ab", &[(2, "ax"), (3, "aby")])));
        assert_eq!(mine, branches("abc", &[(2, "ax"), (3, "aby")]));

        let mut stranger = branches("z", &[]);
        stranger.current.seed = 2;
        assert!(!mine.merge(stranger));
        assert_eq!(mine.others.len(), 2);
    }

    #[test]
    fn work_is_not_limited_to_the_length_of_a_link() {
        let mut work = branches("a", &[(1, "b")]);
        work.current.inputs[0].input = Input::Line {
            terminal: 0,
            text: "x".repeat(2 << 20),
        };
        assert!(Branches::from_text(&work.to_text()) == Some(work));
    }
}
