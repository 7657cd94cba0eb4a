//! The words of a command: quotes, variables and substitutions.

use std::mem::replace;

use super::{Parser, SyntaxError};

/// The characters that end a word.
pub(crate) const SIGNS: &str = "|&;()<>";
/// The line continuations of bash, cmd and PowerShell, and a Korean font's backslash.
pub(crate) const CONTINUATIONS: [char; 4] = ['\\', '^', '`', '₩'];
/// The dashes that blog editors substitute for two hyphens.
const DASHES: [char; 2] = ['–', '—'];

/// A shell word before expansion: a sequence of literal texts and expansions such as `$NAME`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Word(pub Vec<Part>);

/// One piece of a shell word: literal text or an expansion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    /// Text outside of quotes, in which `~`, `{1..3}` and `%NAME%` are special.
    Bare(String),
    Quoted(String),
    /// `$NAME`, `${NAME}` or `${NAME:-DEFAULT}`
    Variable {
        name: String,
        default: Option<String>,
        is_quoted: bool,
    },
    /// `$(…)`, by its index in the statement's substitutions.
    Output {
        index: usize,
        is_quoted: bool,
    },
    /// `$((…))`
    Arithmetic(String),
}

impl Word {
    /// Creates a shell word that stands for exactly `text`, as if it were quoted.
    pub(crate) fn literal(text: String) -> Self {
        Self(vec![Part::Quoted(text)])
    }

    /// Tells whether the word is unquoted and exactly equal to `text`.
    pub(crate) fn is(&self, text: &str) -> bool {
        matches!(&self.0[..], [Part::Bare(bare)] if bare == text)
    }

    /// Appends a character to the shell word, remembering whether it was quoted.
    fn push(&mut self, letter: char, is_quoted: bool) {
        match (self.0.last_mut(), is_quoted) {
            (Some(Part::Bare(text)), false) | (Some(Part::Quoted(text)), true) => text.push(letter),
            (_, false) => self.0.push(Part::Bare(letter.into())),
            (_, true) => self.0.push(Part::Quoted(letter.into())),
        }
    }
}

impl Part {
    /// Returns the literal text of this part of a shell word; `None` if it is an expansion.
    pub(crate) fn text(&self) -> Option<&str> {
        if let Self::Bare(text) | Self::Quoted(text) = self {
            Some(text)
        } else {
            None
        }
    }
}

impl Parser {
    /// Parses one shell word with its quotes, escapes and expansions. Also accepts the typographic
    /// quotes and dashes of pasted text.
    pub(super) fn word(&mut self) -> Result<Word, SyntaxError> {
        let mut word = Word::default();
        if self.rest().starts_with(DASHES) && is_option(self.rest()) {
            self.at = self.text.len()
                - self
                    .rest()
                    .trim_start_matches(DASHES)
                    .trim_start_matches('-')
                    .len();
            word.0.push(Part::Bare("--".to_owned()));
        }

        let ends_word = |character: &char| {
            *character == '\n' || is_blank(*character) || SIGNS.contains(*character)
        };
        while let Some(letter) = self
            .rest()
            .chars()
            .next()
            .filter(|character| !ends_word(character))
        {
            self.at += letter.len_utf8();
            let may_open = word
                .0
                .last()
                .is_none_or(|last| last.text().is_some_and(|text| text.ends_with('=')));
            match letter {
                '\'' => self.single_quoted('\'', &mut word)?,
                '‘' if may_open => self.single_quoted('’', &mut word)?,
                '"' => self.double_quoted(Some('"'), &mut word)?,
                '“' if may_open => self.double_quoted(Some('”'), &mut word)?,
                '$' => self.expansion(false, &mut word)?,
                '`' => self.backquoted(false, &mut word)?,
                '\\' => self.escaped(&mut word)?,
                _ => word.push(letter, false),
            }
        }
        Ok(word)
    }

    /// Reads a here-document, in which only `$`, backquotes and backslashes are special.
    pub(super) fn here_document_body(&mut self, text: String) -> Result<Word, SyntaxError> {
        let mut word = Word::default();
        let outer = (replace(&mut self.text, text), replace(&mut self.at, 0));
        let done = self.double_quoted(None, &mut word);
        (self.text, self.at) = outer;
        done.map(|()| word).map_err(reject_unfinished)
    }

    /// Handles a backslash just read, as an escape, a line continuation or a Windows path
    /// separator.
    fn escaped(&mut self, word: &mut Word) -> Result<(), SyntaxError> {
        let next = self.rest().chars().next();
        let is_separator =
            next.is_none_or(|character| character.is_alphanumeric() || "._%".contains(character));
        if self.is_windows && is_separator && (next.is_some() || is_windows_path(word)) {
            word.push('/', false);
            return Ok(());
        }

        match self.next_char()? {
            // The next line has an option of its own, though the blank before it was forgotten.
            '\n' if is_option(self.rest()) => self.text.insert(self.at, ' '),
            '\n' => {}
            letter => word.push(letter, true),
        }
        Ok(())
    }

    /// Reads literal text up to the closing quote `close`, and appends it to `word`.
    fn single_quoted(&mut self, close: char, word: &mut Word) -> Result<(), SyntaxError> {
        let (text, _) = self
            .rest()
            .split_once(close)
            .ok_or(SyntaxError::Unfinished)?;
        word.0.push(Part::Quoted(text.to_owned()));
        self.at += text.len() + close.len_utf8();
        Ok(())
    }

    /// Parses shell text by the rules for double quotes, where `$` and backquotes expand, and
    /// appends it to `word`. Stops at the character `close`, or at the end of the input if that is
    /// `None`.
    fn double_quoted(&mut self, close: Option<char>, word: &mut Word) -> Result<(), SyntaxError> {
        word.0.push(Part::Quoted(String::new()));
        while close.is_some() || !self.rest().is_empty() {
            match self.next_char()? {
                letter if Some(letter) == close => break,
                '\\' if self.eat("\n") => {}
                '\\' if self
                    .rest()
                    .starts_with(['\\', '$', '`', close.unwrap_or('$')]) =>
                {
                    word.push(self.next_char()?, true);
                }
                '$' => self.expansion(true, word)?,
                '`' => self.backquoted(true, word)?,
                letter => word.push(letter, true),
            }
        }
        Ok(())
    }

    /// Parses the shell expansion after a `$`, such as a variable, `$(…)` or `$((…))`, and appends
    /// it to `word`.
    fn expansion(&mut self, is_quoted: bool, word: &mut Word) -> Result<(), SyntaxError> {
        let variable = |name: &str, default: Option<&str>| Part::Variable {
            name: name.to_owned(),
            default: default.map(str::to_owned),
            is_quoted,
        };
        if self.eat("((") {
            let mut depth = 2;
            let end = self.rest().find(|letter| {
                depth += i32::from(letter == '(') - i32::from(letter == ')');
                depth == 0
            });
            let inside = &self.rest()[..end.ok_or(SyntaxError::Unfinished)?];
            let formula = inside
                .strip_suffix(')')
                .ok_or(SyntaxError::Unexpected(")"))?;
            word.0.push(Part::Arithmetic(formula.to_owned()));
            self.at += inside.len() + 1;
        } else if self.eat("(") {
            let (script, _) = self.script(&[")"])?;
            word.0.push(Part::Output {
                index: self.substitutions.len(),
                is_quoted,
            });
            self.substitutions.push(script);
        } else if self.eat("{") {
            let (inside, _) = self.rest().split_once('}').ok_or(SyntaxError::Unfinished)?;
            let (name, default) = inside
                .split_once(":-")
                .map_or((inside, None), |(name, text)| (name, Some(text)));
            if !name.chars().all(is_name_char) || inside.contains('$') {
                return Err(SyntaxError::Unsupported(
                    "${…} other than ${NAME} and ${NAME:-TEXT}",
                ));
            }
            word.0.push(variable(name, default));
            self.at += inside.len() + 1;
        } else if !is_quoted && self.eat("'") {
            let mut quoted = Word::default();
            self.single_quoted('\'', &mut quoted)?;
            let texts = quoted.0.iter().filter_map(Part::text);
            word.0
                .extend(texts.map(|text| Part::Quoted(crate::shell::utilities::unescaped(text))));
        } else {
            self.eat("env:");
            let special = self
                .rest()
                .get(..1)
                .filter(|name| "?@#0123456789".contains(name));
            match special.or_else(|| Some(split_name(self.rest())?.0)) {
                Some(name) => {
                    word.0.push(variable(name, None));
                    self.at += name.len();
                }
                None => word.push('$', is_quoted),
            }
        }
        Ok(())
    }

    /// Parses a command substitution after its opening backtick.
    fn backquoted(&mut self, is_quoted: bool, word: &mut Word) -> Result<(), SyntaxError> {
        let (inside, _) = self.rest().split_once('`').ok_or(SyntaxError::Unfinished)?;
        let mut inner = Parser {
            text: inside.to_owned(),
            at: 0,
            substitutions: Vec::new(),
            ..*self
        };
        self.at += inner.text.len() + 1;
        word.0.push(Part::Output {
            index: self.substitutions.len(),
            is_quoted,
        });
        self.substitutions
            .push(inner.script(&[]).map_err(reject_unfinished)?.0);
        Ok(())
    }

    /// Consumes the next character, or fails at the end of the input.
    fn next_char(&mut self) -> Result<char, SyntaxError> {
        let letter = self.rest().chars().next().ok_or(SyntaxError::Unfinished)?;
        self.at += letter.len_utf8();
        Ok(letter)
    }
}

/// Makes incomplete shell input a syntax error, for text that cannot continue on another line.
/// `Unfinished`, which would prompt for more input, becomes "unexpected newline"; other errors are
/// unchanged.
fn reject_unfinished(error: SyntaxError) -> SyntaxError {
    if error == SyntaxError::Unfinished {
        SyntaxError::Unexpected("newline")
    } else {
        error
    }
}

/// Tells whether the word looks like a Windows path. A backslash after it is then part of the path
/// rather than an escape, as in `cd C:\kafka\`.
fn is_windows_path(word: &Word) -> bool {
    matches!(&word.0[..], [Part::Bare(text)] if text.get(1..2) == Some(":") || text.starts_with("./"))
}

/// Tells whether a character separates words: any whitespace but a newline, or a zero-width space
/// copied from a web page.
pub(crate) fn is_blank(letter: char) -> bool {
    (letter.is_whitespace() && letter != '\n') || matches!(letter, '\u{200b}' | '\u{feff}')
}

/// Returns whether the text starts with a long option, even one written with a typographic dash.
pub(crate) fn is_option(text: &str) -> bool {
    let name = text
        .strip_prefix("--")
        .or_else(|| Some(text.strip_prefix(DASHES)?.trim_start_matches('-')));
    name.is_some_and(|name| name.starts_with(|character: char| character.is_ascii_lowercase()))
}

/// Returns the name in a placeholder such as `<topic>` at the start of the text. Returns `None` if
/// there is none, or if the `<` and `>` may be shell redirections.
pub(crate) fn bracketed(text: &str) -> Option<&str> {
    let (inside, after) = text.strip_prefix('<')?.split_once('>')?;
    let is_tight =
        inside.trim() == inside && !inside.is_empty() && !inside.contains(['<', '\n', '(']);
    let ends_word = after
        .trim_start_matches(' ')
        .chars()
        .next()
        .is_none_or(|character| "\n:-\\".contains(character));
    let is_no_file = after.starts_with(' ') && !inside.contains(['.', '/']);
    (is_tight && (ends_word || is_no_file)).then_some(inside)
}

/// Splits the text into its leading variable name and the rest; `None` if it does not begin with a
/// name.
pub(crate) fn split_name(text: &str) -> Option<(&str, &str)> {
    let (name, rest) = text.split_at(
        text.find(|character| !is_name_char(character))
            .unwrap_or(text.len()),
    );
    name.starts_with(|character: char| !character.is_ascii_digit())
        .then_some((name, rest))
}

/// Returns whether the character may appear in a shell variable's name.
fn is_name_char(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || letter == '_'
}
