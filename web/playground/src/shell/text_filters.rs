//! `sed`, `awk` and `cut`, as far as tutorials use them: each changes one line at a time.

use ottla_pattern::JavaPattern;

use super::Terminal;
use super::filters::{HELD_BYTES_MAX, PipeError, posix_pattern};
use crate::Machines;
use crate::files::Files;

pub(crate) const NAMES: [&str; 3] = ["awk", "cut", "sed"];
const SED: &str = "only s/OLD/NEW/, s/OLD/NEW/g and /PATTERN/d are supported";
const AWK: &str = "only '{print $1, $2}' with texts in \"…\" and -F is supported";
const BACKTRACKS: &str = "sed: the pattern backtracks too much";

/// A parsed `sed`, `awk` or `cut` command, which transforms one line at a time.
#[derive(Clone, Debug)]
pub(crate) enum TextFilter {
    Sed(Vec<Edit>),
    /// Without a separator, fields are split at blanks.
    Fields {
        separator: Option<String>,
        printed: Vec<Piece>,
    },
}

/// One `sed` command: a substitution or a deletion.
#[derive(Clone, Debug)]
pub(crate) struct Edit {
    pattern: JavaPattern,
    /// `None` deletes the line.
    replacement: Option<String>,
    is_global: bool,
}

/// One element of the output of `awk` or `cut`: literal text or a field.
#[derive(Clone, Debug)]
pub(crate) enum Piece {
    Text(String),
    /// Counted from 1; 0 is the whole line.
    Field(usize),
    LastField,
}

impl TextFilter {
    /// Parses the arguments of `sed`, `awk` or `cut`, and returns the filter with its file
    /// operands.
    pub(crate) fn parse(name: &str, arguments: &[String]) -> Result<(Self, Vec<String>), String> {
        let valued = match name {
            "sed" => "e",
            "awk" => "F",
            _ => "df",
        };
        let mut options = Vec::new();
        let mut operands = Vec::new();
        let mut words = arguments.iter();

        while let Some(word) = words.next() {
            let mut letters = word.strip_prefix('-').unwrap_or_default().chars();
            match (letters.next(), letters.as_str()) {
                (None, _) if word.is_empty() => {}
                (None, _) => operands.push(word.clone()),
                (Some(letter), "") if valued.contains(letter) => {
                    options.push((letter, words.next().map_or("", String::as_str)));
                }
                (Some(letter), value) if valued.contains(letter) => options.push((letter, value)),
                (Some(letter @ ('E' | 'r' | 'i')), _) if name == "sed" => {
                    options.push((letter, ""));
                }
                _ => return Err(format!("unsupported option {word}")),
            }
        }

        let value = |letter| {
            options
                .iter()
                .find(|option| option.0 == letter)
                .map(|option| option.1)
        };
        let mut first = || {
            if operands.is_empty() {
                String::new()
            } else {
                operands.remove(0)
            }
        };
        let filter = match name {
            "sed" => {
                let given = options
                    .iter()
                    .filter(|option| option.0 == 'e')
                    .map(|option| option.1.to_owned());
                let scripts = if value('e').is_some() {
                    given.collect()
                } else {
                    vec![first()]
                };
                let is_extended = value('E').or(value('r')).is_some();
                Self::Sed(
                    scripts
                        .iter()
                        .map(|script| Edit::parse(script, is_extended))
                        .collect::<Result<_, _>>()?,
                )
            }
            "awk" => Self::Fields {
                separator: value('F').map(str::to_owned),
                printed: parse_awk_print(&first()).ok_or(AWK)?,
            },
            _ => {
                let separator = value('d').unwrap_or("\t");
                let mut printed = Vec::new();
                for number in value('f').unwrap_or_default().split(',') {
                    let field = number
                        .parse()
                        .map_err(|_| "only -d SEPARATOR and -f N,N are supported")?;
                    printed.extend([Piece::Text(separator.to_owned()), Piece::Field(field)]);
                }

                Self::Fields {
                    separator: Some(separator.to_owned()),
                    printed: printed.split_off(1),
                }
            }
        };
        Ok((filter, operands))
    }

    /// Runs the filter on one line, and returns the result, or `None` if the line is deleted.
    pub(crate) fn apply(&self, line: String) -> Result<Option<String>, PipeError> {
        let (separator, printed) = match self {
            Self::Sed(edits) => {
                return edits.iter().try_fold(Some(line), |line, edit| {
                    line.map_or(Ok(None), |text| edit.apply(&text))
                });
            }
            Self::Fields { separator, printed } => (separator, printed),
        };
        let fields: Vec<&str> = match separator.as_deref() {
            None | Some("") => line.split_whitespace().collect(),
            Some(separator) => line.split(separator).collect(),
        };

        let mut done = String::new();
        for piece in printed {
            done += match piece {
                Piece::Text(text) => text,
                Piece::Field(0) => &line,
                Piece::Field(number) => fields.get(number - 1).copied().unwrap_or_default(),
                Piece::LastField => fields.last().copied().unwrap_or_default(),
            };
            if done.len() > HELD_BYTES_MAX {
                return Err(PipeError::TooMuchText);
            }
        }
        Ok(Some(done))
    }
}

impl Edit {
    /// Parses a `sed` script: `s/old/new/` with an optional `g`, or `/pattern/d`. `is_extended`
    /// selects extended regular expressions.
    fn parse(script: &str, is_extended: bool) -> Result<Self, String> {
        let (replaces, script) = script
            .strip_prefix('s')
            .map_or((false, script), |rest| (true, rest));
        let mut letters = script.chars();
        let delimiter = letters.next().ok_or(SED)?;
        let mut parts = vec![String::new()];

        while let Some(letter) = letters.next() {
            let part = parts.last_mut().expect("there is a first part");
            match letter {
                '\\' => match letters.next().ok_or(SED)? {
                    escaped if escaped == delimiter => part.push(escaped),
                    escaped => part.extend(['\\', escaped]),
                },
                _ if letter == delimiter => parts.push(String::new()),
                _ => part.push(letter),
            }
        }

        let (pattern, replacement, is_global) = match &parts[..] {
            [old, new, flags] if replaces && ["", "g"].contains(&flags.as_str()) => {
                (old, Some(new), flags == "g")
            }
            [pattern, verb] if !replaces && verb == "d" => (pattern, None, false),
            _ => return Err(SED.to_owned()),
        };
        Ok(Self {
            pattern: posix_pattern(pattern, is_extended)?,
            replacement: replacement.cloned(),
            is_global,
        })
    }

    /// Applies a `sed` substitution or deletion to one line. Returns the resulting line, or `None`
    /// if it is deleted.
    fn apply(&self, line: &str) -> Result<Option<String>, PipeError> {
        let groups = (0..=self.pattern.group_count().min(9))
            .map(|number| self.pattern.find_group(line, number));
        let groups: Vec<_> = groups
            .collect::<Result<_, _>>()
            .map_err(|_| PipeError::Filter(BACKTRACKS.to_owned()))?;
        let Some(replacement) = &self.replacement else {
            return Ok(groups[0].is_empty().then(|| line.to_owned()));
        };

        let mut done = String::new();
        let mut from = 0;
        for (at, whole) in groups[0]
            .iter()
            .flatten()
            .enumerate()
            .take(if self.is_global { usize::MAX } else { 1 })
        {
            let group = |number: usize| {
                groups
                    .get(number)?
                    .get(at)?
                    .clone()
                    .and_then(|range| line.get(range))
            };
            done += line.get(from..whole.start).unwrap_or_default();

            let mut letters = replacement.chars();
            while let Some(letter) = letters.next() {
                match (letter, if letter == '\\' { letters.next() } else { None }) {
                    ('&', _) => done += group(0).unwrap_or_default(),
                    (_, Some(digit @ '0'..='9')) => {
                        done += group(digit as usize - '0' as usize).unwrap_or_default();
                    }
                    (_, Some('n')) => done.push('\n'),
                    (_, escaped) => done.push(escaped.unwrap_or(letter)),
                }
                if done.len() > HELD_BYTES_MAX {
                    return Err(PipeError::TooMuchText);
                }
            }
            from = whole.end;
        }
        Ok(Some(done + line.get(from..).unwrap_or_default()))
    }
}

/// Parses an awk program of the form `{print …}` into the fields and texts that it prints; `None`
/// for any other program.
fn parse_awk_print(program: &str) -> Option<Vec<Piece>> {
    let body = program.trim().strip_prefix('{')?.strip_suffix('}')?;
    let mut rest = body
        .trim()
        .strip_prefix("print")?
        .trim_end_matches(';')
        .trim();
    let mut pieces = Vec::new();

    while !rest.is_empty() {
        let (piece, after) = if let Some(after) = rest.strip_prefix(',') {
            (Piece::Text(" ".to_owned()), after)
        } else if let Some(after) = rest.strip_prefix("$NF") {
            (Piece::LastField, after)
        } else if let Some(quoted) = rest.strip_prefix('"') {
            let (text, after) = quoted.split_once('"')?;
            (Piece::Text(super::utilities::unescaped(text)), after)
        } else {
            let digits = rest.strip_prefix('$')?;
            let (number, after) = digits.split_at(
                digits
                    .find(|character: char| !character.is_ascii_digit())
                    .unwrap_or(digits.len()),
            );
            (Piece::Field(number.parse().ok()?), after)
        };
        pieces.push(piece);
        rest = after.trim_start();
    }

    Some(if pieces.is_empty() {
        vec![Piece::Field(0)]
    } else {
        pieces
    })
}

/// Tells whether the command is `sed -i`, which edits files instead of filtering a pipeline's text.
pub(crate) fn is_in_place(words: &[String]) -> bool {
    words.first().is_some_and(|name| name == "sed")
        && words.iter().any(|word| word.starts_with("-i"))
}

impl Terminal {
    /// Runs `sed -i`, which edits the named files in place. A suffix after `-i` keeps a backup of
    /// each.
    pub(super) fn sed_in_place(
        &mut self,
        world: &Machines,
        files: &mut Files,
        arguments: &[String],
    ) {
        let backup = arguments
            .iter()
            .find_map(|word| word.strip_prefix("-i"))
            .unwrap_or_default();
        let done = TextFilter::parse("sed", arguments).and_then(|(filter, paths)| {
            paths.iter().try_for_each(|path| {
                let found = self.find_target(world, files, path);
                let (path, text) =
                    found.ok_or_else(|| format!("can't read {path}: No such file or directory"))?;
                let mut changed = String::new();
                for line in text.lines() {
                    let edited = filter
                        .apply(line.to_owned())
                        .map_err(PipeError::into_message)?;
                    changed.extend(edited.map(|line| line + "\n"));
                    if changed.len() > HELD_BYTES_MAX {
                        return Err(PipeError::TooMuchText.into_message());
                    }
                }

                if !backup.is_empty() {
                    files.write(format!("{path}{backup}"), text)?;
                }
                files.write(path, changed)
            })
        });
        done.unwrap_or_else(|reason| self.fail(1, &format!("sed: {reason}")));
    }
}
