//! Patterns in RE2's syntax, which clients send.

use regex_automata::meta::{Config, Regex};
use regex_automata::nfa::thompson::WhichCaptures;

use crate::translate::{Dialect, TOO_LARGE, translate};
use crate::{AUTOMATON_BYTES_MAX, PatternError};

/// The size of one search's cache of states, in bytes. Beyond it the search continues more slowly.
const CACHE_BYTES_MAX: usize = 256 << 10;

/// A pattern in RE2's syntax that has to match a whole name.
///
/// Its groups capture nothing, and its repetitions are bounded by the length of its text. So memory
/// is linear in that length, and time in that length times the name's.
#[derive(Clone, Debug)]
pub struct Re2Pattern {
    regex: Regex,
}

impl Re2Pattern {
    /// Compiles a pattern. Fails if RE2 rejects it, or if its repetitions make it too large.
    pub fn new(text: &str) -> Result<Self, PatternError> {
        let translated = format!(r"\A(?:{})\z", translate(text, Dialect::Re2)?.text);
        let config = Config::new()
            .which_captures(WhichCaptures::Implicit)
            .nfa_size_limit(Some(AUTOMATON_BYTES_MAX))
            .hybrid_cache_capacity(CACHE_BYTES_MAX)
            .onepass(false)
            .backtrack(false);
        let regex = Regex::builder()
            .configure(config)
            .build(&translated)
            .map_err(|_| TOO_LARGE)?;
        Ok(Self { regex })
    }

    /// Returns whether the pattern matches all of `name`.
    pub fn matches(&self, name: &str) -> bool {
        self.regex.is_match(name)
    }
}
