//! Patterns in Java's syntax, which operators write.

use std::fmt;
use std::ops::Range;

use fancy_regex::{Captures, Regex, RegexBuilder};

use crate::translate::{Dialect, translate};
use crate::{AUTOMATON_BYTES_MAX, PatternError};

/// The most backtracking steps in one search, which take some tens of milliseconds.
const STEPS_MAX: usize = 1_000_000;

/// A pattern of `java.util.regex`, with look-around, back references and possessive repetitions.
///
/// `\X`, `\b{g}` and `\N{name}` are refused. A search that backtracks a million times fails with
/// [`TooManySteps`].
#[derive(Clone, Debug)]
pub struct JavaPattern {
    whole: Regex,
    anywhere: Regex,
    /// The name of each group from 1 on; empty if it has none.
    group_names: Vec<String>,
}

/// The error of a search that hit the backtracking limit, so it is unknown whether the pattern
/// matches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooManySteps;

impl JavaPattern {
    /// Compiles a pattern like `Pattern.compile`. Fails if Java rejects it, or if it is too large.
    pub fn new(text: &str) -> Result<Self, PatternError> {
        let translated = translate(text, Dialect::Java)?;
        let build = |text: &str| {
            let mut builder = RegexBuilder::new(text);
            builder
                .backtrack_limit(STEPS_MAX)
                .delegate_size_limit(AUTOMATON_BYTES_MAX);
            builder
                .build()
                .map_err(|error| PatternError(error.to_string()))
        };
        Ok(Self {
            whole: build(&format!(r"\A(?:{})\z", translated.text))?,
            anywhere: build(&translated.text)?,
            group_names: translated.group_names,
        })
    }

    /// Returns whether the pattern matches all of `text`, like `Matcher.matches`.
    pub fn matches(&self, text: &str) -> Result<bool, TooManySteps> {
        self.whole.is_match(text).map_err(|_| TooManySteps)
    }

    /// Returns the byte range of each match, as repeated calls of `Matcher.find` would.
    pub fn find_all(&self, text: &str) -> Result<Vec<Range<usize>>, TooManySteps> {
        let mut spans = Vec::new();
        self.each_match(text, |span, _| spans.push(span))?;
        Ok(spans)
    }

    /// Returns the number of capturing groups, like `Matcher.groupCount`.
    pub fn group_count(&self) -> usize {
        self.group_names.len()
    }

    /// Returns the byte range of a group in each match, like `Matcher.group(number)` after each
    /// `Matcher.find`. It is `None` if the group took no part in the match.
    pub fn find_group(
        &self,
        text: &str,
        number: usize,
    ) -> Result<Vec<Option<Range<usize>>>, TooManySteps> {
        let mut spans = Vec::new();
        self.each_match(text, |_, groups| {
            spans.push(groups.get(number).map(|group| group.range()));
        })?;
        Ok(spans)
    }

    /// Replaces all matches like `Matcher.replaceAll`: `$1` and `${name}` are groups, and a
    /// backslash quotes. A `$` that names no group is kept, whereas Java throws an exception.
    pub fn replace_all(&self, text: &str, replacement: &str) -> Result<String, TooManySteps> {
        let mut replaced = String::new();
        let mut copied = 0;
        self.each_match(text, |span, groups| {
            replaced.push_str(text.get(copied..span.start).unwrap_or_default());
            self.expand(replacement, groups, &mut replaced);
            copied = span.end;
        })?;
        Ok(replaced + &text[copied..])
    }

    /// Calls `visit` with the byte range and capture groups of each match in `text`. As in Java,
    /// and unlike with Rust's regex iterators, an empty match directly after another match is
    /// included.
    fn each_match(
        &self,
        text: &str,
        mut visit: impl FnMut(Range<usize>, &Captures<'_, str>),
    ) -> Result<(), TooManySteps> {
        let mut from = 0;
        while from <= text.len()
            && let Some(groups) = self
                .anywhere
                .captures_from_pos(text, from)
                .map_err(|_| TooManySteps)?
            && let Some(span) = groups.get(0).map(|found| found.range())
        {
            let next_letter = text[span.end..].chars().next().map_or(1, char::len_utf8);
            from = if span.is_empty() {
                span.end + next_letter
            } else {
                span.end
            };
            visit(span, &groups);
        }
        Ok(())
    }

    /// Appends `replacement` to `output`, resolving its group references and backslash escapes.
    fn expand(&self, replacement: &str, groups: &Captures<'_, str>, output: &mut String) {
        let mut letters = replacement.chars();
        while let Some(letter) = letters.next() {
            if letter == '$'
                && let Some((number, rest)) = self.group_reference(letters.as_str())
            {
                output.push_str(groups.get(number).map_or("", |group| group.as_str()));
                letters = rest.chars();
            } else {
                output.extend(if letter == '\\' {
                    letters.next()
                } else {
                    Some(letter)
                });
            }
        }
    }

    /// Parses the group number or `{name}` that follows a `$` in a replacement string. Returns the
    /// group's number and the rest of `text`. Digits are consumed only while they name an existing
    /// group, so with three groups `12` means group 1.
    fn group_reference<'a>(&self, text: &'a str) -> Option<(usize, &'a str)> {
        if let Some((name, rest)) = text.strip_prefix('{').and_then(|rest| rest.split_once('}')) {
            let index = self
                .group_names
                .iter()
                .position(|known| known == name && !name.is_empty())?;
            return Some((index + 1, rest));
        }

        let digits = text.bytes().take_while(u8::is_ascii_digit).count();
        (1..=digits)
            .rev()
            .map(|count| text.split_at(count))
            .find_map(|(number, rest)| {
                Some((
                    number
                        .parse()
                        .ok()
                        .filter(|number| *number <= self.group_names.len())?,
                    rest,
                ))
            })
    }
}

impl fmt::Display for TooManySteps {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the pattern backtracks more than {STEPS_MAX} times")
    }
}

impl std::error::Error for TooManySteps {}
