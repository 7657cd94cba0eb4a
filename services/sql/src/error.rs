//! The refusal of a statement, and how it is shown.

use std::fmt::{self, Write};

use unicode_width::UnicodeWidthChar;

/// Characters of a long line that are shown on each side of the place of an error.
const CONTEXT_CHARS: usize = 60;

/// PostgreSQL's codes of errors, by which its drivers choose their exceptions.
pub(crate) mod state {
    pub(crate) const CARDINALITY: &str = "21000";
    pub(crate) const DATA: &str = "22000";
    pub(crate) const OUT_OF_RANGE: &str = "22003";
    pub(crate) const LIMIT_EXCEEDED: &str = "54000";
    pub(crate) const INVALID_TIME: &str = "22007";
    pub(crate) const DIVISION_BY_ZERO: &str = "22012";
    pub(crate) const INVALID_TEXT: &str = "22P02";
    pub(crate) const AMBIGUOUS_COLUMN: &str = "42702";
    pub(crate) const UNDEFINED_COLUMN: &str = "42703";
    pub(crate) const GROUPING: &str = "42803";
    pub(crate) const UNDEFINED_FUNCTION: &str = "42883";
    pub(crate) const UNDEFINED_TABLE: &str = "42P01";
}

/// The result of reading or planning a statement.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// A range of bytes in the text of a statement.
///
/// A range of a statement's text. All spans compare equal, so that syntax trees are compared by
/// content.
#[derive(Clone, Copy, Debug, Default)]
pub struct Span {
    /// The first byte.
    pub start: usize,
    /// The byte behind the last.
    pub end: usize,
}

impl Span {
    /// Returns the span from the start of this one to the end of `other`.
    pub fn to(self, other: Span) -> Span {
        Span {
            start: self.start,
            end: other.end,
        }
    }
}

impl PartialEq for Span {
    fn eq(&self, _: &Span) -> bool {
        true
    }
}

/// Why a statement was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// The text is not SQL.
    Syntax,
    /// A name is not known.
    Unknown,
    /// The statement breaks a rule of the language. ksqlDB refuses it too.
    Invalid,
    /// The statement may be right, but needs a feature that Ottla lacks.
    NotBuilt,
    /// The statement or its state is beyond a named limit.
    Limit,
}

/// The error with which a SQL statement is refused. `Display` gives only the message, while
/// [`Error::show`] adds its position in the statement.
#[derive(Clone, Debug, PartialEq)]
pub struct Error(Box<Details>);

/// The boxed contents of an `Error`: its kind, message, position and SQLSTATE.
#[derive(Clone, Debug, PartialEq)]
struct Details {
    kind: ErrorKind,
    message: String,
    span: Option<Span>,
    is_unknown_function: bool,
    state: Option<&'static str>,
}

impl Error {
    /// Creates an error without a position. The message is one or more sentences.
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Error {
        Error(Box::new(Details {
            kind,
            message: message.into(),
            span: None,
            is_unknown_function: false,
            state: None,
        }))
    }

    /// Creates an error of the kind [`ErrorKind::Invalid`].
    pub fn invalid(message: impl Into<String>) -> Error {
        Error::new(ErrorKind::Invalid, message)
    }

    /// Creates the error for a SQL feature that Ottla does not implement. Its message is "`feature`
    /// is not built."
    pub fn not_built(feature: impl fmt::Display) -> Error {
        Error::new(ErrorKind::NotBuilt, format!("{feature} is not built."))
    }

    /// Creates the error for a name that does not exist, such as "There is no column X." where
    /// `noun` is `column`. It suggests a similar name from `known`, if there is one.
    pub fn unknown<'a>(noun: &str, name: &str, known: impl IntoIterator<Item = &'a str>) -> Error {
        let message = format!("There is no {noun} {}.", crate::syntax::quoted(name));
        Error::new(ErrorKind::Unknown, message).suggest(name, known)
    }

    /// Creates the error for an unknown function, suggesting a similar name from `known`.
    pub(crate) fn unknown_function<'a>(
        name: &str,
        known: impl IntoIterator<Item = &'a str>,
    ) -> Error {
        let mut error = Error::unknown("function", name, known);
        error.0.is_unknown_function = true;
        error.with_state(state::UNDEFINED_FUNCTION)
    }

    /// Sets the error's SQLSTATE code.
    pub(crate) fn with_state(mut self, state: &'static str) -> Error {
        self.0.state = Some(state);
        self
    }

    /// Returns the PostgreSQL SQLSTATE code set for this error. It is set only where it is more
    /// specific than the error's `ErrorKind`.
    pub fn state(&self) -> Option<&'static str> {
        self.0.state
    }

    /// Tells whether the SQL statement failed because it calls a function that does not exist.
    pub(crate) fn is_unknown_function(&self) -> bool {
        self.0.is_unknown_function
    }

    /// Appends "Did you mean …?" to the message if one of the `known` names is spelt much like
    /// `name`.
    pub(crate) fn suggest<'a>(
        mut self,
        name: &str,
        known: impl IntoIterator<Item = &'a str>,
    ) -> Error {
        let known: Vec<&str> = known.into_iter().collect();
        let folded: Vec<String> = known.iter().map(|known| known.to_uppercase()).collect();
        let name = name.to_uppercase();
        let nearest = if folded.contains(&name) {
            Some(name.as_str())
        } else {
            ottla_text::spelling::nearest(&name, folded.iter().map(String::as_str))
        };

        if let Some(index) = folded
            .iter()
            .position(|folded| Some(folded.as_str()) == nearest)
        {
            let _ = write!(
                self.0.message,
                " Did you mean {}?",
                crate::syntax::quoted(known[index])
            );
        }
        self
    }

    /// Sets the error's position in the statement, unless it has one, since the innermost position
    /// is the most exact.
    pub fn at(mut self, span: Span) -> Error {
        if span.end > 0 {
            self.0.span.get_or_insert(span);
        }
        self
    }

    /// Returns the reason for which the statement was refused.
    pub fn kind(&self) -> ErrorKind {
        self.0.kind
    }

    /// Returns the error's location in the SQL text, if it is known.
    pub fn span(&self) -> Option<Span> {
        self.0.span
    }

    /// Parses the line number from a message formatted by [`Error::show`]. ksqlDB's REST API has no
    /// separate field for it.
    pub fn shown_line(shown: &str) -> Option<usize> {
        shown.strip_prefix("line ")?.split_once(':')?.0.parse().ok()
    }

    /// Formats the error with its line and column, followed by the offending line of `text` with
    /// carets under the fault. `first_line` is the line number at which `text` starts in its
    /// script.
    pub fn show(&self, text: &str, first_line: usize) -> String {
        let Some((before, after)) = self
            .0
            .span
            .and_then(|span| text.split_at_checked(span.start))
        else {
            return self.to_string();
        };

        let line = first_line + before.matches('\n').count();
        let before: Vec<char> = before
            .rsplit('\n')
            .next()
            .unwrap_or_default()
            .chars()
            .collect();
        let after = after.lines().next().unwrap_or_default();
        let marked_bytes = self
            .0
            .span
            .map_or(0, |span| span.end.saturating_sub(span.start));

        let skipped = before.len().saturating_sub(CONTEXT_CHARS);
        let mut shown = String::from(if skipped > 0 { "..." } else { "" });
        let indent = shown.len()
            + before[skipped..]
                .iter()
                .map(|&c| push_printable(&mut shown, c))
                .sum::<usize>();
        let mut marks = 0;

        for (count, (position, c)) in after.char_indices().enumerate() {
            if count == CONTEXT_CHARS {
                shown.push_str("...");
                break;
            }
            let width = push_printable(&mut shown, c);
            marks += if position < marked_bytes { width } else { 0 };
        }

        let column = before.len() + 1;
        let marks = "^".repeat(marks.max(1));
        format!(
            "line {line}:{column}: {self}\n  {shown}\n  {}{marks}",
            " ".repeat(indent)
        )
    }
}

/// Appends a character in a form that is safe on a terminal, and returns its width there.
fn push_printable(shown: &mut String, c: char) -> usize {
    if c == '\t' {
        shown.push_str("    ");
        return 4;
    }
    let c = printable(c);
    shown.push(c);
    c.width().unwrap_or(0)
}

/// Replaces a control character other than a newline with U+FFFD.
fn printable(c: char) -> char {
    if c.is_control() && c != '\n' {
        char::REPLACEMENT_CHARACTER
    } else {
        c
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0
            .message
            .chars()
            .try_for_each(|c| f.write_char(printable(c)))
    }
}

impl std::error::Error for Error {}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(text: &str, place: &str) -> String {
        let start = text.find(place).unwrap();
        Error::invalid("No.")
            .at(Span {
                start,
                end: start + place.len(),
            })
            .show(text, 3)
    }

    #[test]
    fn the_mark_stands_under_the_place_behind_hangul_and_tabs() {
        assert_eq!(
            shown("SELECT\r\n\t'서울', 도시 FROM t;\r\n", "도시"),
            "line 4:8: No.\n      '서울', 도시 FROM t;\n              ^^^^"
        );
    }

    #[test]
    fn a_long_line_is_cut_around_the_place() {
        let shown = shown(&format!("{0} here {0}", "x".repeat(10_000)), "here");
        let lines: Vec<&str> = shown.lines().collect();
        assert!(shown.len() < 300);
        assert_eq!(lines[1].find("here"), lines[2].find("^^^^"));
    }

    #[test]
    fn a_name_that_differs_in_case_is_suggested_in_backticks() {
        let error = Error::unknown("column", "CITY", ["city", "CITIES"]);
        assert_eq!(
            error.to_string(),
            "There is no column CITY. Did you mean `city`?"
        );
    }
}
