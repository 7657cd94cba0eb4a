//! Scripts: their statements and their variables.

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::lexer::{self, Kind};
use super::parser::check_length;
use crate::{Error, Result};

/// A statement of a script, without the comments before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Piece<'a> {
    /// The statement's text, including its semicolon.
    pub text: &'a str,
    /// The line of the script on which it begins, from 1.
    pub line: usize,
    /// Whether it ends with a semicolon. Only the last may lack one.
    pub complete: bool,
}

impl Piece<'_> {
    /// Tells whether it has bytes that could not be decoded, other than in a comment.
    pub fn is_garbled(&self) -> bool {
        let mut tokens = lexer::tokens(self.text);
        tokens.any(|token| {
            ottla_text::encoding::is_garbled(&self.text[token.span.start..token.span.end])
        })
    }
}

/// Splits a script into statements, leaving out empty ones.
pub fn split(script: &str) -> Vec<Piece<'_>> {
    let mut pieces = Vec::new();
    let mut line = 1;
    let mut counted = 0;
    let mut tokens = lexer::tokens(script).peekable();
    let mut start = None;
    while let Some(token) = tokens.next() {
        let complete = token.kind == Kind::Symbol(";");
        if !complete {
            start.get_or_insert(token.span.start);
        }
        if (complete || tokens.peek().is_none())
            && let Some(start) = start.take()
        {
            line += script[counted..start].matches('\n').count();
            counted = start;
            pieces.push(Piece {
                text: &script[start..token.span.end],
                line,
                complete,
            });
        }
    }
    pieces
}

/// Replaces each `${name}` of a statement. The case of a name does not count.
///
/// A value never changes the statement's structure: in quotes it is escaped, and elsewhere it
/// must be one name or one literal. In quotes an unknown variable stays as it is, since
/// connectors have placeholders of that form.
pub(crate) fn substitute<'a>(
    text: &'a str,
    variables: &BTreeMap<String, String>,
) -> Result<Cow<'a, str>> {
    if !text.contains("${") {
        return Ok(Cow::Borrowed(text));
    }

    let value = |name: &str| {
        let folded = name.to_uppercase();
        let similar = || {
            variables
                .iter()
                .find(|(known, _)| known.to_uppercase() == folded)
                .map(|(_, value)| value)
        };
        variables.get(name).or_else(similar)
    };
    let mut replaced = String::new();
    let mut copied = 0;

    for token in lexer::tokens(text) {
        let raw = &text[token.span.start..token.span.end];
        for (position, _) in raw.match_indices("${") {
            let Some(name) = lexer::variable(&raw[position..]) else {
                continue;
            };
            let value = match (&token.kind, value(name)) {
                (Kind::String(_) | Kind::Quoted(_), Some(value)) => {
                    value.replace(&raw[..1], &raw[..1].repeat(2))
                }
                (Kind::Variable, Some(value)) => {
                    require_single_token(name, value).map_err(|error| error.at(token.span))?
                }
                (Kind::Variable, None) => {
                    return Err(Error::unknown(
                        "variable",
                        name,
                        variables.keys().map(String::as_str),
                    )
                    .at(token.span));
                }
                _ => continue,
            };

            let start = token.span.start + position;
            replaced.push_str(&text[copied..start]);
            // Two minus signs would begin a comment.
            replaced.push_str(
                if token.kind == Kind::Variable && replaced.ends_with('-') && value.starts_with('-')
                {
                    " "
                } else {
                    ""
                },
            );
            replaced.push_str(&value);
            copied = start + name.len() + 3;
            check_length(&replaced)?;
        }
    }
    Ok(Cow::Owned(replaced + &text[copied..]))
}

/// Checks that the SQL variable `name` has a `value` that is a single name, number or quoted
/// string, and returns that value.
fn require_single_token(name: &str, value: &str) -> Result<String> {
    let unsigned = value.strip_prefix('-').unwrap_or(value);
    let whole = lexer::tokens(unsigned)
        .next()
        .filter(|token| token.span.end - token.span.start == unsigned.len());
    match whole.map(|token| token.kind) {
        Some(Kind::Integer | Kind::Decimal | Kind::Double) => Ok(value.to_owned()),
        Some(Kind::Word(_) | Kind::Quoted(_) | Kind::String(_)) if unsigned == value => {
            Ok(value.to_owned())
        }
        _ => Err(Error::invalid(format!(
            "Outside quotes a variable is one name, number or quoted string, but {name} is {}.",
            super::quoted_text(value)
        ))),
    }
}
