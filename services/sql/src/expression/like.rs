//! The patterns of `LIKE`.

use super::{Context, EvaluationError, fail};

/// A compiled `LIKE` pattern: the runs of characters between its `%` signs. `None` stands for `_`.
#[derive(Debug)]
pub(crate) struct Like(Vec<Vec<Option<char>>>);

impl Like {
    /// Compiles a SQL `LIKE` pattern. Fails if the pattern ends with an unescaped escape character.
    pub(super) fn new(pattern: &str, escape: Option<char>) -> Result<Like, EvaluationError> {
        let mut runs = Vec::new();
        let mut run = Vec::new();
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

    /// Checks whether `text` matches the pattern. Of the pieces between `%` signs, the first must
    /// match at the start and the last at the end. Each other piece is matched at its earliest
    /// position.
    pub(super) fn matches(&self, text: &str, context: &Context) -> Result<bool, EvaluationError> {
        let Some((first, runs)) = self.0.split_first() else {
            return Ok(false);
        };
        let Some(mut rest) = strip_matching_prefix(first, text) else {
            return Ok(false);
        };
        let Some((last, middle)) = runs.split_last() else {
            return Ok(rest.is_empty());
        };

        for run in middle.iter().filter(|run| !run.is_empty()) {
            match after_first_match(run, rest, context)? {
                Some(behind) => rest = behind,
                None => return Ok(false),
            }
        }

        let mut letters = rest.chars();
        Ok(last
            .iter()
            .rev()
            .all(|wanted| matches_char(*wanted, letters.next_back())))
    }
}

/// Returns the text after the first match of `run`, a piece of a `LIKE` pattern between `%` signs,
/// in which `None` stands for `_`. Checks for cancellation, since this quadratic search can take
/// hours on huge inputs.
fn after_first_match<'a>(
    run: &[Option<char>],
    text: &'a str,
    context: &Context,
) -> Result<Option<&'a str>, EvaluationError> {
    for (position, _) in text.char_indices() {
        context.check_cancellation()?;
        if let Some(behind) = strip_matching_prefix(run, &text[position..]) {
            return Ok(Some(behind));
        }
    }
    Ok(None)
}

/// Matches `run`, a part of a `LIKE` pattern without `%`, at the start of `text`. A `None` in `run`
/// matches any character. Returns the rest of the text, or `None` if there is no match.
fn strip_matching_prefix<'a>(run: &[Option<char>], text: &'a str) -> Option<&'a str> {
    let mut letters = text.chars();
    run.iter()
        .all(|wanted| matches_char(*wanted, letters.next()))
        .then_some(letters.as_str())
}

/// Returns whether there is a character and it matches `wanted`, where `None` is the wildcard `_`.
fn matches_char(wanted: Option<char>, found: Option<char>) -> bool {
    found.is_some() && (wanted.is_none() || wanted == found)
}
