//! The patterns of `LIKE`.

use super::{Failure, fail};

/// The runs between the `%` of a pattern. `None` stands for `_`.
#[derive(Debug)]
pub(crate) struct Like(Vec<Vec<Option<char>>>);

impl Like {
    pub(super) fn new(pattern: &str, escape: Option<char>) -> Result<Like, Failure> {
        let (mut runs, mut run) = (Vec::new(), Vec::new());
        let mut letters = pattern.chars();
        while let Some(letter) = letters.next() {
            match letter {
                _ if Some(letter) == escape => match letters.next() {
                    None => return fail("the pattern of LIKE ends with its escape character"),
                    escaped => run.push(escaped),
                },
                '%' => runs.push(std::mem::take(&mut run)),
                '_' => run.push(None),
                _ => run.push(Some(letter)),
            }
        }
        runs.push(run);
        Ok(Like(runs))
    }

    /// The first run fits the start and the last the end. Any other may take its first place.
    pub(super) fn matches(&self, text: &str) -> bool {
        let Some((first, runs)) = self.0.split_first() else { return false };
        let Some(mut rest) = strip(first, text) else { return false };
        let Some((last, middle)) = runs.split_last() else { return rest.is_empty() };
        for run in middle.iter().filter(|run| !run.is_empty()) {
            match rest.char_indices().find_map(|(position, _)| strip(run, &rest[position..])) {
                Some(behind) => rest = behind,
                None => return false,
            }
        }
        let mut letters = rest.chars();
        last.iter().rev().all(|wanted| fits(*wanted, letters.next_back()))
    }
}

fn strip<'a>(run: &[Option<char>], text: &'a str) -> Option<&'a str> {
    let mut letters = text.chars();
    run.iter().all(|wanted| fits(*wanted, letters.next())).then_some(letters.as_str())
}

fn fits(wanted: Option<char>, found: Option<char>) -> bool {
    found.is_some() && (wanted.is_none() || wanted == found)
}
