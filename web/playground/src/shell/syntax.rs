//! Reads commands as bash does, and accepts what cmd, PowerShell and blog editors make of them.
//!
//! Syntax that the shell lacks is refused by name, so that it is never taken for an argument.

mod words;

use std::fmt;
use std::mem::take;

pub(crate) use self::words::Part;
pub(crate) use self::words::Word;
use super::pipes::{Condition, ERROR_DEVICE, Stderr};

/// The deepest nesting of loops, groups and substitutions, which bounds the parser's stack.
const DEPTH_MAX: usize = 16;
const CLOSING_KEYWORDS: [&str; 7] = ["do", "done", "then", "elif", "else", "fi", "}"];

pub(crate) type Script = Vec<Statement>;

/// A parsed shell pipeline, before variables and command substitutions are expanded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Statement {
    pub condition: Condition,
    pub stages: Vec<Stage>,
    /// The commands of its `$(…)`, to which [`Part::Output`] refers by index.
    pub substitutions: Vec<Script>,
    pub is_background: bool,
    /// It begins with `!`.
    pub is_negated: bool,
    /// `&&`, `||`, `!`, `if` or `while` uses its exit code.
    pub is_tested: bool,
}

/// One command of a shell pipeline, a [`Statement`], with its variable assignments and
/// redirections.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Stage {
    pub assignments: Vec<(String, Word)>,
    /// The command and its arguments, or the values of a `for`.
    pub words: Vec<Word>,
    pub compound: Option<Compound>,
    pub stdin: Option<Word>,
    pub document: Option<Word>,
    /// The file, and whether it is appended to.
    pub stdout: Option<(Word, bool)>,
    pub stderr: Stderr,
    pub error_file: Option<(Word, bool)>,
}

/// A shell command that contains other commands: a loop, a conditional or a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Compound {
    For {
        name: String,
        body: Script,
    },
    While {
        goes_on: Condition,
        test: Script,
        body: Script,
    },
    If {
        test: Script,
        then: Script,
        otherwise: Script,
    },
    Group {
        body: Script,
        is_subshell: bool,
    },
}

/// The reason why the playground's shell cannot parse a command line, such as unfinished input or
/// unsupported syntax.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SyntaxError {
    /// The text ends in a quote, a here-document or a loop, or with a sign that continues it.
    Unfinished,
    Unexpected(&'static str),
    Unsupported(&'static str),
    /// A word such as `<topic>`, which a tutorial wants replaced.
    Placeholder,
}

/// Parses a command line or script of the playground's shell.
pub(crate) fn parse(text: &str) -> Result<Script, SyntaxError> {
    let is_windows = [".bat", ".\\", ":\\", "bin\\", "config\\", "%\\"]
        .iter()
        .any(|marker| text.contains(marker));
    let mut parser = Parser {
        text: text.to_owned(),
        at: 0,
        depth: 0,
        is_windows,
        substitutions: Vec::new(),
    };
    parser.script(&[]).map(|(script, _)| script)
}

impl Stage {
    /// Sets the destination of a shell command's standard error. For a redirection to a file,
    /// `file` holds the path and whether to append.
    fn redirect_errors(&mut self, stderr: Stderr, file: Option<(Word, bool)>) {
        self.stderr = stderr;
        self.error_file = file;
    }
}

/// A parser of the playground shell's command lines and scripts.
struct Parser {
    /// The lines of a here-document are cut out of it when its `<<` is read.
    text: String,
    at: usize,
    depth: usize,
    /// A backslash between two names separates a path.
    is_windows: bool,
    /// The substitutions of the statement that is being read.
    substitutions: Vec<Script>,
}

impl Parser {
    /// Parses statements up to one of the closing tokens in `ends`, or to the end of the text if
    /// `ends` is empty. Returns them with the token found.
    fn script(&mut self, ends: &[&'static str]) -> Result<(Script, &'static str), SyntaxError> {
        self.descend()?;
        let mut script = Script::new();
        let mut condition = Condition::Always;
        let end = loop {
            self.skip_lines()?;
            if self.rest().is_empty() {
                let is_whole = ends.is_empty() && condition == Condition::Always;
                break is_whole.then_some("").ok_or(SyntaxError::Unfinished)?;
            }

            let closing = CLOSING_KEYWORDS
                .into_iter()
                .find(|keyword| self.keyword(keyword));
            if let Some(end) = closing.or_else(|| self.eat(")").then_some(")")) {
                break ends
                    .contains(&end)
                    .then_some(end)
                    .ok_or(SyntaxError::Unexpected(end))?;
            }

            let mut statement = self.statement(condition)?;
            condition = match ["&&", "||", "&", ";"]
                .into_iter()
                .find(|sign| self.eat(sign))
            {
                Some("&&") => Condition::Success,
                Some("||") => Condition::Failure,
                sign => {
                    statement.is_background = sign == Some("&");
                    Condition::Always
                }
            };
            statement.is_tested |=
                condition != Condition::Always || matches!(ends, ["then" | "do"]);
            script.push(statement);
        };
        self.depth -= 1;
        Ok((script, end))
    }

    /// Parses one shell pipeline, which a leading `!` may negate. `condition` says when it runs, as
    /// set by a preceding `&&` or `||`.
    fn statement(&mut self, condition: Condition) -> Result<Statement, SyntaxError> {
        let outer = take(&mut self.substitutions);
        // PowerShell's call operator.
        if self.is_windows {
            self.eat("& ");
        }

        let is_negated = self.keyword("!");
        self.skip_blanks()?;
        let mut stages = vec![self.stage()?];
        while !self.rest().starts_with("||") && self.eat("|") {
            self.skip_lines()?;
            stages.push(self.stage()?);
        }

        let substitutions = std::mem::replace(&mut self.substitutions, outer);
        Ok(Statement {
            condition,
            stages,
            substitutions,
            is_background: false,
            is_negated,
            is_tested: is_negated,
        })
    }

    /// Parses one command of a pipeline, with its assignments and redirections.
    fn stage(&mut self) -> Result<Stage, SyntaxError> {
        let mut stage = Stage::default();
        stage.compound = self.compound(&mut stage.words)?;
        let mut is_empty = stage.compound.is_none();
        loop {
            self.skip_blanks()?;
            if !self.redirection(&mut stage)? {
                match self.rest().chars().next() {
                    None if is_empty => return Err(SyntaxError::Unfinished),
                    Some(sign @ ('|' | '&' | ';' | ')')) if is_empty => {
                        return Err(unexpected_token(sign));
                    }
                    None | Some('\n' | '|' | '&' | ';' | ')') => return Ok(stage),
                    Some('(') if self.rest().starts_with("()") => {
                        return Err(SyntaxError::Unsupported("function"));
                    }
                    Some('(') => return Err(unexpected_token('(')),
                    Some(_) if stage.compound.is_some() => return Ok(stage),
                    Some(_)
                        if stage.words.is_empty()
                            && let Some((name, length)) = self.assigned_name() =>
                    {
                        let is_powershell = self.rest().starts_with('$');
                        self.at += length;
                        let value = if is_powershell {
                            self.powershell_value()?
                        } else {
                            self.word()?
                        };
                        stage.assignments.push((name, value));
                    }
                    Some(_) => stage.words.push(self.word()?),
                }
            }
            is_empty = false;
        }
    }

    /// Returns the variable's name and the number of bytes before its value, if an assignment comes
    /// next. Also accepts PowerShell's `$env:NAME = VALUE`.
    fn assigned_name(&self) -> Option<(String, usize)> {
        let rest = self.rest();
        let powershell = rest
            .strip_prefix("$env:")
            .or_else(|| rest.strip_prefix('$'));
        let (name, after) = words::split_name(powershell.unwrap_or(rest))?;
        let value = match powershell {
            Some(_) => after
                .trim_start_matches(' ')
                .strip_prefix('=')?
                .trim_start_matches(' '),
            None => after.strip_prefix('=')?,
        };
        Some((name.to_owned(), rest.len() - value.len()))
    }

    /// Reads the value after `$NAME =`. PowerShell runs an unquoted name or path as a command, and
    /// assigns its output.
    fn powershell_value(&mut self) -> Result<Word, SyntaxError> {
        if !self
            .rest()
            .starts_with(|first: char| first.is_ascii_alphabetic() || ".&(".contains(first))
        {
            return self.word();
        }

        self.descend()?;
        let command = self.statement(Condition::Always)?;
        self.depth -= 1;
        let output = Part::Output {
            index: self.substitutions.len(),
            is_quoted: true,
        };
        self.substitutions.push(vec![command]);
        Ok(Word(vec![output]))
    }

    /// Enters one more level of nesting, unless that is too deep.
    fn descend(&mut self) -> Result<(), SyntaxError> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            Err(SyntaxError::Unsupported("nesting this deep"))
        } else {
            Ok(())
        }
    }

    /// Parses a shell loop, an `if`, or a command group in braces or parentheses, if one begins
    /// here. The words that a `for` loop iterates over are stored in `values`.
    fn compound(&mut self, values: &mut Vec<Word>) -> Result<Option<Compound>, SyntaxError> {
        if let Some(keyword) = ["case", "function", "select"]
            .into_iter()
            .find(|keyword| self.keyword(keyword))
        {
            return Err(SyntaxError::Unsupported(keyword));
        }

        let keyword = ["for", "while", "until", "if", "{"]
            .into_iter()
            .find(|keyword| self.keyword(keyword));
        Ok(Some(match keyword {
            Some("for") => self.for_loop(values)?,
            Some("if") => self.branches()?,
            Some("{") => Compound::Group {
                body: self.script(&["}"])?.0,
                is_subshell: false,
            },
            Some(keyword) => Compound::While {
                goes_on: if keyword == "while" {
                    Condition::Success
                } else {
                    Condition::Failure
                },
                test: self.script(&["do"])?.0,
                body: self.script(&["done"])?.0,
            },
            None if self.eat("(") => Compound::Group {
                body: self.script(&[")"])?.0,
                is_subshell: true,
            },
            None => return Ok(None),
        }))
    }

    /// Parses the rest of a shell loop `for NAME in WORDS; do …; done`, and appends the words to
    /// `values`.
    fn for_loop(&mut self, values: &mut Vec<Word>) -> Result<Compound, SyntaxError> {
        self.skip_blanks()?;
        let other_form = SyntaxError::Unsupported("for without `NAME in`");
        let name = words::split_name(self.rest())
            .ok_or(other_form)?
            .0
            .to_owned();
        self.at += name.len();
        self.skip_blanks()?;
        if !self.keyword("in") {
            return Err(other_form);
        }

        loop {
            self.skip_blanks()?;
            match self.rest().chars().next() {
                None | Some('\n' | ';') => break,
                Some(sign) if words::SIGNS.contains(sign) => return Err(unexpected_token(sign)),
                Some(_) => values.push(self.word()?),
            }
        }

        self.eat(";");
        if self.script(&["do"])?.0.is_empty() {
            Ok(Compound::For {
                name,
                body: self.script(&["done"])?.0,
            })
        } else {
            Err(SyntaxError::Unexpected("do"))
        }
    }

    /// Parses the rest of an `if` or `elif`, up to and including its `fi`.
    fn branches(&mut self) -> Result<Compound, SyntaxError> {
        let test = self.script(&["then"])?.0;
        let (then, end) = self.script(&["elif", "else", "fi"])?;
        let otherwise = match end {
            "else" => self.script(&["fi"])?.0,
            "elif" => {
                self.depth += 1;
                let stage = Stage {
                    compound: Some(self.branches()?),
                    ..Stage::default()
                };
                self.depth -= 1;
                vec![Statement {
                    stages: vec![stage],
                    ..Statement::default()
                }]
            }
            _ => Script::new(),
        };

        Ok(Compound::If {
            test,
            then,
            otherwise,
        })
    }

    /// Parses a shell redirection, such as `> file` or `2>&1`, and applies it to the pipeline's
    /// command `stage`. Returns false if none begins at the current position.
    fn redirection(&mut self, stage: &mut Stage) -> Result<bool, SyntaxError> {
        const SIGNS: [&str; 15] = [
            "2>&1", "1>&2", ">&2", "&>>", "&>", "2>>", "2>", "1>>", "1>", ">>", ">", "<<<", "<<-",
            "<<", "<",
        ];

        if let Some(inside) = words::bracketed(self.rest()) {
            // Markdown puts a link between such brackets.
            let is_link = inside.starts_with("http") && inside.contains("://");
            let link = is_link
                .then(|| inside.to_owned())
                .ok_or(SyntaxError::Placeholder)?;
            self.at += link.len() + "<>".len();
            stage.words.push(Word::literal(link));
            return Ok(true);
        }

        let Some(sign) = SIGNS.into_iter().find(|sign| self.eat(sign)) else {
            return Ok(false);
        };
        match sign {
            "2>&1" => stage.redirect_errors(Stderr::Merged, None),
            "1>&2" | ">&2" if stage.stderr == Stderr::Merged => {}
            "1>&2" | ">&2" => {
                let file = stage.error_file.clone();
                stage.stdout =
                    file.or_else(|| Some((Word::literal(ERROR_DEVICE.to_owned()), false)));
            }
            "<" => stage.stdin = Some(self.operand()?),
            "<<<" => stage.document = Some(self.operand()?),
            "<<" | "<<-" => stage.document = Some(self.here_document(sign == "<<-")?),
            "2>" | "2>>" => {
                stage.redirect_errors(Stderr::Shown, Some((self.operand()?, sign == "2>>")));
            }
            _ => {
                let former = stage
                    .stdout
                    .replace((self.operand()?, sign.ends_with(">>")));
                if sign.starts_with('&') {
                    stage.redirect_errors(Stderr::Merged, None);
                } else if stage.stderr == Stderr::Merged {
                    stage.redirect_errors(Stderr::FormerOutput, former);
                }
            }
        }
        Ok(true)
    }

    /// Parses the word that must follow a redirection operator.
    fn operand(&mut self) -> Result<Word, SyntaxError> {
        self.skip_blanks()?;
        match self.rest().chars().next() {
            None | Some('\n') => Err(SyntaxError::Unexpected("newline")),
            Some(sign) if words::SIGNS.contains(sign) => Err(unexpected_token(sign)),
            Some(_) => self.word(),
        }
    }

    /// Parses a shell here-document after its `<<`, and returns the body. The body's lines are
    /// removed from the input, so that they are not parsed as commands. `strips_tabs` drops leading
    /// tabs, as `<<-` does.
    fn here_document(&mut self, strips_tabs: bool) -> Result<Word, SyntaxError> {
        let Word(name) = self.operand()?;
        let end: String = name.iter().filter_map(Part::text).collect();
        let rest = self.rest();
        let mut line_ends = rest.match_indices('\n').map(|(at, _)| at);
        let line_end = line_ends
            .find(|at| !rest[..*at].ends_with('\\'))
            .ok_or(SyntaxError::Unfinished)?;
        let lines = || rest[line_end + 1..].split('\n');
        let count = lines()
            .position(|line| line.trim() == end)
            .ok_or(SyntaxError::Unfinished)?;
        let kept = lines().take(count).map(|line| {
            if strips_tabs {
                line.trim_start_matches('\t')
            } else {
                line
            }
        });

        let text: String = kept.flat_map(|line| [line, "\n"]).collect();
        let length: usize = lines().take(count + 1).map(|line| line.len() + 1).sum();
        let from = self.at + line_end;
        self.text.replace_range(from..from + length, "");

        // Only a quoted name turns the expansion of variables off.
        if name.iter().any(|part| matches!(part, Part::Quoted(_))) {
            Ok(Word::literal(text))
        } else {
            self.here_document_body(text)
        }
    }

    /// Skips whitespace, a `#` comment and line continuations, such as a trailing backslash.
    fn skip_blanks(&mut self) -> Result<(), SyntaxError> {
        loop {
            let rest = self.rest().trim_start_matches(words::is_blank);
            let (line, next) = rest
                .split_once('\n')
                .map_or((rest, None), |(line, next)| (line, Some(next)));
            let after_mark = line.strip_prefix(words::CONTINUATIONS);
            let rest = match (after_mark.map(str::trim_start), next) {
                (Some(tail), _) if tail.is_empty() || tail.starts_with("# ") => {
                    let next = next.ok_or(SyntaxError::Unfinished)?;
                    // The prompt of a continued line is copied along with it.
                    next.strip_prefix('>')
                        .filter(|rest| rest.trim_start().starts_with('-'))
                        .unwrap_or(next)
                }
                // A blog has joined the lines, and left their backslashes.
                (Some(tail), _) if line.starts_with("\\ ") && tail.starts_with('-') => &rest[1..],
                _ if line.starts_with('#') => &rest[line.len()..],
                // No command begins with an option, so its line belongs to the one before.
                (_, Some(next)) if line.is_empty() && words::is_option(next.trim_start()) => next,
                _ => {
                    self.at = self.text.len() - rest.len();
                    return Ok(());
                }
            };
            self.at = self.text.len() - rest.len();
        }
    }

    /// Skips whitespace, comments and line breaks.
    fn skip_lines(&mut self) -> Result<(), SyntaxError> {
        self.skip_blanks()?;
        while self.eat("\n") {
            self.skip_blanks()?;
        }
        Ok(())
    }

    /// Consumes `keyword` if it comes next as a whole word, and returns whether it did.
    fn keyword(&mut self, keyword: &str) -> bool {
        let ends_word =
            |character: char| character.is_whitespace() || words::SIGNS.contains(character);
        let after = self.rest().strip_prefix(keyword);
        after.is_some_and(|after| after.chars().next().is_none_or(ends_word)) && self.eat(keyword)
    }

    /// Consumes `sign` if it comes next, and returns whether it did.
    fn eat(&mut self, sign: &str) -> bool {
        let is_there = self.rest().starts_with(sign);
        self.at += if is_there { sign.len() } else { 0 };
        is_there
    }

    /// Returns the input that has not been parsed yet.
    fn rest(&self) -> &str {
        &self.text[self.at..]
    }
}

/// Tells whether a line begins with an option such as `--topic`, and so continues the command on
/// the previous line.
pub(crate) fn continues(line: &str) -> bool {
    words::is_option(line.trim_start())
}

/// Tells whether `text` ends with a line continuation character, such as a backslash, ignoring
/// trailing spaces.
pub(crate) fn is_continued(text: &str) -> bool {
    text.trim_end_matches(' ').ends_with(words::CONTINUATIONS)
}

/// Returns whether the text is a valid variable name.
pub(crate) fn is_name(text: &str) -> bool {
    words::split_name(text).is_some_and(|(_, rest)| rest.is_empty())
}

/// Builds the shell's "unexpected token" error for the operator `sign`, such as `|`. If `sign` is
/// not an operator, the error names the token `newline`.
fn unexpected_token(sign: char) -> SyntaxError {
    let signs = ["|", "&", ";", "(", ")", "<", ">"];
    SyntaxError::Unexpected(
        signs
            .into_iter()
            .find(|token| token.starts_with(sign))
            .unwrap_or("newline"),
    )
}

impl fmt::Display for SyntaxError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unfinished => f.write_str("syntax error: unexpected end of line"),
            Self::Unexpected(token) => write!(f, "syntax error near unexpected token `{token}'"),
            Self::Unsupported(syntax) => write!(f, "{syntax}: not supported by this shell"),
            Self::Placeholder => f.write_str("syntax error near unexpected token `<'"),
        }
    }
}
