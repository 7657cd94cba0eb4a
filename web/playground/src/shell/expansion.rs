//! Turns the words of a statement into the arguments of its commands.

use ottla_base::small_map::SmallMap;

use super::paths::{HOME, KAFKA};
use super::pipes::Command;
use super::syntax::{Part, Stage, Word, is_name};
use super::{COMMAND_BYTES_MAX, WAITING_MAX};

/// All variables of a terminal together. Every checkpoint of the world has a copy.
const VARIABLES_BYTES_MAX: usize = 256 << 10;
const TOO_LONG: &str = "Argument list too long";
/// The deepest nesting of parentheses in `$((…))`.
const FORMULA_DEPTH_MAX: usize = 16;

/// The reason why the words of a statement cannot be expanded.
#[derive(Debug)]
pub(crate) enum ExpansionError {
    /// The variable of this name is not set, which under `set -u` ends a script.
    Unbound(String),
    /// Only the statement fails, with this message.
    Invalid(String),
}

impl From<String> for ExpansionError {
    fn from(message: String) -> Self {
        Self::Invalid(message)
    }
}

/// A map from names to values, which holds either the playground shell's variables or its aliases.
#[derive(Clone, Debug, Default)]
pub(crate) struct Variables(SmallMap<String, String>);

impl Variables {
    /// Returns the variables that a new shell starts with: `HOME`, `KAFKA_HOME`, `PATH` and `USER`.
    pub(crate) fn of_new_shell() -> Self {
        let path = "/usr/local/bin:/usr/bin:/bin:/opt/kafka/bin";
        let all = [
            ("HOME", HOME),
            ("KAFKA_HOME", KAFKA),
            ("PATH", path),
            ("USER", "root"),
        ];
        Self(
            all.into_iter()
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect(),
        )
    }

    pub(crate) fn value(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// Sets a shell variable. Fails if all variables together would exceed `VARIABLES_BYTES_MAX`.
    pub(crate) fn set(&mut self, name: &str, value: &str) -> Result<(), String> {
        let others: usize = self
            .all()
            .filter(|variable| variable.0 != name)
            .map(|variable| variable.0.len() + variable.1.len())
            .sum();
        if others + name.len() + value.len() > VARIABLES_BYTES_MAX {
            return Err(format!(
                "{name}: the variables of a terminal hold at most 256 KiB"
            ));
        }
        self.0.insert(name.to_owned(), value.to_owned());
        Ok(())
    }

    pub(crate) fn unset(&mut self, name: &str) {
        self.0.remove(name);
    }

    /// Iterates over the names and values of all shell variables.
    pub(crate) fn all(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()))
    }
}

/// The inputs for expanding one shell statement's words: the variables, and the outputs of its
/// command substitutions.
pub(crate) struct Values<'a> {
    pub variables: &'a Variables,
    /// Variables that the shell computes, such as `?` and `PWD`.
    pub computed: &'a [(&'a str, String)],
    /// The outputs of the statement's substitutions.
    pub outputs: &'a [String],
    /// `set -u`
    pub refuses_unset: bool,
}

impl Values<'_> {
    /// Expands the words and redirections of a pipeline stage into a command.
    pub(crate) fn command(&self, stage: Stage) -> Result<Command, ExpansionError> {
        // The values that these commands assign are not split at blanks.
        let assigns = stage
            .words
            .first()
            .is_some_and(|word| word.is("export") || word.is("set") || word.is("local"));
        let mut words = Vec::new();
        let mut bytes = 0;

        for word in &stage.words {
            for word in expand_range(word)? {
                let fields = if assigns {
                    vec![self.text(&word)?]
                } else {
                    self.expand_fields(&word)?
                };
                bytes += fields.iter().map(|field| field.len() + 1).sum::<usize>();
                if bytes > 2 * COMMAND_BYTES_MAX {
                    return Err(ExpansionError::Invalid(TOO_LONG.to_owned()));
                }
                words.extend(fields);
            }
        }

        let text = |word: Option<Word>| word.map(|word| self.text(&word)).transpose();
        let (stdout, appends) = stage.stdout.unzip();
        let (error_file, appends_errors) = stage.error_file.unzip();
        Ok(Command {
            words,
            environment: Vec::new(),
            compound: stage.compound,
            stdin: text(stage.stdin)?,
            document: text(stage.document)?,
            stdout: text(stdout)?.zip(appends),
            stderr: stage.stderr,
            error_file: text(error_file)?.zip(appends_errors),
        })
    }

    /// Expands a shell word into one string, without splitting it at whitespace, as for an
    /// assignment or a redirection.
    pub(crate) fn text(&self, word: &Word) -> Result<String, ExpansionError> {
        Ok(self
            .expand_parts(word)?
            .into_iter()
            .map(|(text, _)| text)
            .collect())
    }

    /// Expands a shell word into command arguments. The result of an unquoted expansion is split at
    /// whitespace.
    fn expand_fields(&self, word: &Word) -> Result<Vec<String>, ExpansionError> {
        let mut fields = Vec::new();
        let mut field = None::<String>;
        for (text, splits) in self.expand_parts(word)? {
            if !splits {
                field.get_or_insert_default().push_str(&text);
                continue;
            }
            for letter in text.chars() {
                if letter.is_ascii_whitespace() {
                    fields.extend(field.take());
                } else {
                    field.get_or_insert_default().push(letter);
                }
            }
        }
        fields.extend(field);
        Ok(fields)
    }

    /// Expands the variables and substitutions in a shell word. Returns each part's text, and a
    /// flag that is set if the text must then be split at whitespace, as for an unquoted `$VAR`.
    fn expand_parts(&self, Word(parts): &Word) -> Result<Vec<(String, bool)>, ExpansionError> {
        let mut pieces = Vec::new();
        let mut bytes = 0;
        for (at, part) in parts.iter().enumerate() {
            let piece = match part {
                Part::Bare(text) => (self.expand_unquoted(text, at == 0), false),
                Part::Quoted(text) => (text.clone(), false),
                Part::Variable {
                    name,
                    default,
                    is_quoted,
                } => {
                    let value = self.value(name);
                    if self.refuses_unset
                        && value.is_none()
                        && default.is_none()
                        && !["@", "#", "0"].contains(&name.as_str())
                    {
                        return Err(ExpansionError::Unbound(name.clone()));
                    }

                    let value = value
                        .filter(|value| !value.is_empty())
                        .or(default.as_deref());
                    (
                        value.unwrap_or_default().to_owned(),
                        !is_quoted || name == "@",
                    )
                }
                Part::Output { index, is_quoted } => {
                    let output = self
                        .outputs
                        .get(*index)
                        .map_or("", |output| output.trim_end_matches('\n'));
                    (output.to_owned(), !is_quoted)
                }
                Part::Arithmetic(formula) => (self.compute(formula)?.to_string(), false),
            };

            bytes += piece.0.len();
            if bytes > 2 * COMMAND_BYTES_MAX {
                return Err(ExpansionError::Invalid(TOO_LONG.to_owned()));
            }
            pieces.push(piece);
        }
        Ok(pieces)
    }

    /// Expands an unquoted part of a shell word. A leading `~` becomes the home directory if the
    /// part is the word's first. Windows' `%NAME%` becomes the variable's value, if it is set.
    fn expand_unquoted(&self, text: &str, is_first: bool) -> String {
        if let Some(rest) = text
            .strip_prefix('~')
            .filter(|rest| rest.is_empty() || rest.starts_with('/'))
            && is_first
        {
            return format!("{HOME}{rest}");
        }

        let mut done = String::new();
        let mut rest = text;
        while let Some((before, after)) = rest.split_once('%')
            && done.len() < COMMAND_BYTES_MAX
        {
            let named = after.split_once('%').filter(|(name, _)| is_name(name));
            let (value, after) = named
                .and_then(|(name, after)| Some((self.value(name)?, after)))
                .unwrap_or(("%", after));
            done.extend([before, value]);
            rest = after;
        }
        done + rest
    }

    /// Looks up a shell variable. The built-in `$?`, `$PWD` and `$RANDOM` take precedence over
    /// assigned variables.
    fn value(&self, name: &str) -> Option<&str> {
        let computed = self.computed.iter().find(|(own, _)| *own == name);
        computed
            .map(|(_, value)| value.as_str())
            .or_else(|| self.variables.value(name))
    }

    /// Evaluates the integer arithmetic inside `$((…))`.
    fn compute(&self, formula: &str) -> Result<i64, String> {
        let bare = formula.replace(['$', '{', '}', ' '], "");
        let rest = &mut bare.as_str();
        match self.sum(rest, 0) {
            Some(value) if rest.is_empty() => Ok(value),
            _ => Err(format!(
                "$(({formula})): expected whole numbers with + - * / % and parentheses"
            )),
        }
    }

    /// Parses and evaluates terms joined by `+` or `-`. Returns `None` on a syntax or arithmetic
    /// error.
    fn sum(&self, rest: &mut &str, depth: usize) -> Option<i64> {
        let mut sum = self.product(rest, depth)?;
        while let Some(sign) = take_sign(rest, "+-") {
            let term = self.product(rest, depth)?;
            sum = if sign == '+' {
                sum.checked_add(term)
            } else {
                sum.checked_sub(term)
            }?;
        }
        Some(sum)
    }

    /// Evaluates a term of shell arithmetic, such as `2 * x % 3`, consuming it from the start of
    /// `rest`. Returns `None` on a syntax error, overflow or division by zero.
    fn product(&self, rest: &mut &str, depth: usize) -> Option<i64> {
        let mut product = self.factor(rest, depth)?;
        while let Some(sign) = take_sign(rest, "*/%") {
            let factor = self.factor(rest, depth)?;
            product = match sign {
                '*' => product.checked_mul(factor),
                '/' => product.checked_div(factor),
                _ => product.checked_rem(factor),
            }?;
        }
        Some(product)
    }

    /// Consumes one operand of a shell arithmetic expression from `rest`, and returns its value. It
    /// may be a number, a variable, a negation or a parenthesised expression. Returns `None` if it
    /// is invalid or nested too deeply.
    fn factor(&self, rest: &mut &str, depth: usize) -> Option<i64> {
        match take_sign(rest, "(-") {
            Some(_) if depth == FORMULA_DEPTH_MAX => None,
            Some('-') => self.factor(rest, depth + 1)?.checked_neg(),
            Some(_) => {
                let value = self.sum(rest, depth + 1)?;
                take_sign(rest, ")")?;
                Some(value)
            }
            None => {
                let end = rest
                    .find(|character: char| !character.is_ascii_alphanumeric() && character != '_')
                    .unwrap_or(rest.len());
                let (word, after) = rest.split_at(end);
                *rest = after;
                let digits = if is_name(word) {
                    self.value(word).unwrap_or("0")
                } else {
                    word
                };
                digits.parse().ok()
            }
        }
    }
}

/// Consumes and returns the next character if it is one of `signs`.
fn take_sign(rest: &mut &str, signs: &str) -> Option<char> {
    let sign = rest.chars().next().filter(|sign| signs.contains(*sign))?;
    *rest = &rest[1..];
    Some(sign)
}

/// Expands the first `{FIRST..LAST}` range in a shell word into one word per number. A word without
/// a range is returned unchanged.
fn expand_range(word: &Word) -> Result<Vec<Word>, String> {
    let found = word.0.iter().enumerate().find_map(|(at, part)| {
        let Part::Bare(text) = part else { return None };
        let (before, rest) = text.split_once('{')?;
        let (range, after) = rest.split_once('}')?;
        let (first, last) = range.split_once("..")?;
        let width = if first.len() > 1 && first.starts_with('0') {
            first.len()
        } else {
            0
        };
        Some((
            at,
            before,
            after,
            first.parse::<i32>().ok()?,
            last.parse::<i32>().ok()?,
            width,
        ))
    });

    let Some((at, before, after, first, last, width)) = found else {
        return Ok(vec![word.clone()]);
    };
    let count = (first.abs_diff(last) as usize).saturating_add(1);
    let bytes: usize = word
        .0
        .iter()
        .map(|part| part.text().map_or(1, str::len))
        .sum();
    if count > WAITING_MAX || count * bytes > 2 * COMMAND_BYTES_MAX {
        return Err(format!(
            "{{{first}..{last}}}: at most {WAITING_MAX} short words in a tab"
        ));
    }

    let numbers = (0..count as i32).map(|step| {
        if first <= last {
            first + step
        } else {
            first - step
        }
    });
    let numbered = |number: i32| {
        let mut word = word.clone();
        word.0[at] = Part::Bare(format!("{before}{number:0width$}{after}"));
        word
    };
    Ok(numbers.map(numbered).collect())
}
