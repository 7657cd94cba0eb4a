//! The filters behind a pipe: `grep`, `head`, `tail`, `wc`, `sort`, `uniq`, `cat` and `jq`.

use std::collections::VecDeque;

use ottla_pattern::JavaPattern;

use super::Dialect;
use super::jq::Jq;
use super::text_filters::{self, TextFilter};

pub(crate) const FILTERS: [&str; 8] = ["cat", "grep", "head", "jq", "sort", "tail", "uniq", "wc"];
/// Text that one stage of a pipeline holds back. Every checkpoint of the world has a copy.
pub(crate) const HELD_BYTES_MAX: usize = 1 << 20;
const TOO_MUCH: &str = "pipe: more than 1 MiB of text; give a consumer --max-messages";
/// The default of `head` and `tail`.
const LINES: usize = 10;

/// An error that stops a shell pipeline: too much buffered text, or a filter command that has
/// failed.
#[derive(Clone, Debug)]
pub(crate) enum PipeError {
    /// A stage holds more than [`HELD_BYTES_MAX`].
    TooMuchText,
    /// A filter has failed with this message.
    Filter(String),
}

impl PipeError {
    pub(crate) fn into_message(self) -> String {
        match self {
            Self::TooMuchText => TOO_MUCH.to_owned(),
            Self::Filter(message) => message,
        }
    }
}

/// A pipeline stage that processes lines, such as `grep`, `head` or `sort`, with its state.
#[derive(Clone, Debug)]
pub(crate) enum Filter {
    Cat,
    Grep {
        pattern: JavaPattern,
        flags: Flags,
        read: usize,
        matched: usize,
    },
    Head {
        left: usize,
    },
    /// `tail -n +N`
    Skip {
        left: usize,
    },
    Tail {
        count: usize,
        held: Held,
    },
    Wc {
        flags: Flags,
        lines: usize,
        words: usize,
        bytes: usize,
    },
    Sort {
        flags: Flags,
        held: Held,
    },
    Uniq {
        counts: bool,
        run: Option<(String, usize)>,
    },
    Jq(Jq),
    Text(TextFilter),
}

/// The one-letter options given to a shell command such as `grep`, `wc` or `sort`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Flags(String);

/// The lines that `tail` or `sort` buffers until the end of its input.
#[derive(Clone, Debug, Default)]
pub(crate) struct Held {
    lines: VecDeque<String>,
    bytes: usize,
}

impl Filter {
    /// Parses a command such as `grep` or `head` into a filter and its file operands; `None` if the
    /// command is not a filter.
    pub(crate) fn parse(
        words: &[String],
        dialect: Dialect,
    ) -> Option<Result<(Self, Vec<String>), String>> {
        let (name, arguments) = words.split_first()?;
        if dialect >= Dialect::Third
            && text_filters::NAMES.contains(&name.as_str())
            && !text_filters::is_in_place(words)
        {
            let parsed = TextFilter::parse(name, arguments)
                .map(|(filter, paths)| (Self::Text(filter), paths));
            return Some(parsed.map_err(|reason| format!("{name}: {reason}")));
        }

        // With files `cat` is an ordinary command, which goes on after one that is missing.
        let is_filter = FILTERS.contains(&name.as_str()) && (name != "cat" || arguments.is_empty());
        is_filter.then(|| {
            Self::parse_command(name, arguments).map_err(|reason| format!("{name}: {reason}"))
        })
    }

    /// Parses the arguments of a text filter command, such as `grep`, `sort` or `head`. Returns the
    /// filter and the files that it is to read.
    fn parse_command(name: &str, arguments: &[String]) -> Result<(Self, Vec<String>), String> {
        if matches!(name, "head" | "tail") {
            return Self::parse_head_or_tail(name, arguments);
        }

        let known = match name {
            "grep" => "EFcinovw",
            "jq" => "cr",
            "sort" => "nru",
            "uniq" => "c",
            _ => "clw",
        };
        let (flags, mut operands) = Flags::split(arguments, known)?;
        let mut first = || (!operands.is_empty()).then(|| operands.remove(0));
        let filter = match name {
            "grep" => {
                let pattern = pattern(
                    &first().ok_or("usage: grep [-EFcinovw] PATTERN [FILE]")?,
                    &flags,
                )?;
                Self::Grep {
                    pattern,
                    flags,
                    read: 0,
                    matched: 0,
                }
            }
            "jq" => Self::Jq(Jq::new(
                first().as_deref().unwrap_or("."),
                flags.has('c'),
                flags.has('r'),
            )?),
            "sort" => Self::Sort {
                flags,
                held: Held::default(),
            },
            "uniq" => Self::Uniq {
                counts: flags.has('c'),
                run: None,
            },
            "wc" => Self::Wc {
                flags,
                lines: 0,
                words: 0,
                bytes: 0,
            },
            _ => Self::Cat,
        };
        Ok((filter, operands))
    }

    /// Parses the arguments of `head` or `tail` (`-n N`, `-nN` or `-N`), and returns the filter
    /// with its file operands.
    fn parse_head_or_tail(name: &str, arguments: &[String]) -> Result<(Self, Vec<String>), String> {
        let (count, paths) = match arguments {
            [option, count, paths @ ..] if option == "-n" => (Some(count.as_str()), paths),
            [option, paths @ ..] if option.starts_with('-') => (
                Some(option.strip_prefix("-n").unwrap_or(&option[1..])),
                paths,
            ),
            paths => (None, paths),
        };
        let number = count.map_or(Ok(LINES), str::parse::<usize>);
        let number = number.map_err(|_| "the only supported option is -n NUMBER")?;
        let filter = match name {
            "head" => Self::Head { left: number },
            _ if count.is_some_and(|count| count.starts_with('+')) => Self::Skip {
                left: number.saturating_sub(1),
            },
            _ => Self::Tail {
                count: number,
                held: Held::default(),
            },
        };
        Ok((filter, paths.to_vec()))
    }

    /// Passes more input lines through a shell filter such as `grep`, and returns the lines that it
    /// can output before its input ends.
    pub(crate) fn feed(&mut self, lines: Vec<String>) -> Result<Vec<String>, PipeError> {
        let mut out = Vec::new();
        lines
            .into_iter()
            .try_for_each(|line| self.feed_line(line, &mut out))?;
        Ok(out)
    }

    /// Feeds one line to the filter and appends any output to `out`.
    fn feed_line(&mut self, line: String, out: &mut Vec<String>) -> Result<(), PipeError> {
        match self {
            Self::Cat | Self::Skip { left: 0 } => out.push(line),
            Self::Grep {
                pattern,
                flags,
                read,
                matched,
            } => {
                let found = pattern.find_all(&line).map_err(|_| {
                    PipeError::Filter("grep: the pattern backtracks too much".to_owned())
                })?;
                let is_selected = found.is_empty() == flags.has('v');
                *read += 1;
                *matched += usize::from(is_selected);

                if is_selected && !flags.has('c') {
                    let number = if flags.has('n') {
                        format!("{read}:")
                    } else {
                        String::new()
                    };
                    let parts = found
                        .into_iter()
                        .filter_map(|at| line.get(at))
                        .filter(|part| !part.is_empty());
                    let shown = if flags.has('o') {
                        parts.collect()
                    } else {
                        vec![line.as_str()]
                    };
                    out.extend(shown.iter().map(|text| format!("{number}{text}")));
                }
            }
            Self::Head { left: 0 } => {}
            Self::Head { left } => {
                *left -= 1;
                out.push(line);
            }
            Self::Skip { left } => *left -= 1,
            Self::Tail { count, held } => held.push(line, *count)?,
            Self::Wc {
                lines,
                words,
                bytes,
                ..
            } => {
                *lines += 1;
                *words += line.split_whitespace().count();
                *bytes += line.len() + 1;
            }
            Self::Sort { held, .. } => held.push(line, usize::MAX)?,
            Self::Uniq {
                run: Some((last, count)),
                ..
            } if *last == line => *count += 1,
            Self::Uniq { counts, run } => {
                let ended = run.replace((line.clone(), 1));
                out.extend(if *counts {
                    ended.map(|(line, count)| format_with_count(&line, count))
                } else {
                    Some(line)
                });
            }
            Self::Jq(jq) => out.extend(jq.read(&line)?),
            Self::Text(filter) => out.extend(filter.apply(line)?),
        }
        Ok(())
    }

    /// Returns the lines that the filter prints once its input has ended, such as the output of
    /// `sort` or `tail`.
    pub(crate) fn finish(&mut self) -> Result<Vec<String>, String> {
        Ok(match self {
            Self::Grep { flags, matched, .. } if flags.has('c') => vec![matched.to_string()],
            Self::Tail { held, .. } => held.lines.drain(..).collect(),
            Self::Wc {
                flags,
                lines,
                words,
                bytes,
            } => {
                let all = [('l', *lines), ('w', *words), ('c', *bytes)];
                let wanted = all
                    .iter()
                    .filter(|(flag, _)| flags.0.is_empty() || flags.has(*flag));
                let width = if flags.0.len() == 1 { 0 } else { 7 };
                vec![
                    wanted
                        .map(|(_, count)| format!("{count:width$}"))
                        .collect::<Vec<_>>()
                        .join(" "),
                ]
            }
            Self::Sort { flags, held } => sorted(held.lines.drain(..).collect(), flags),
            Self::Uniq { counts: true, run } => run
                .take()
                .map(|(line, count)| format_with_count(&line, count))
                .into_iter()
                .collect(),
            Self::Jq(jq) => jq.finish()?,
            _ => Vec::new(),
        })
    }

    /// Tells whether the filter needs no more input, which is when `head` has printed all its
    /// lines.
    pub(crate) fn is_done(&self) -> bool {
        matches!(self, Self::Head { left: 0 })
    }

    /// Returns the exit code of this pipeline command: 1 for a `grep` that matched nothing, and
    /// otherwise 0.
    pub(crate) fn exit_code(&self) -> i32 {
        i32::from(matches!(self, Self::Grep { matched: 0, .. }))
    }
}

impl Flags {
    /// Splits arguments into one-letter flags and operands; `--` ends the flags. Fails on a letter
    /// that is not in `known`.
    fn split(arguments: &[String], known: &str) -> Result<(Self, Vec<String>), String> {
        let mut flags = Self::default();
        let mut operands = Vec::new();
        let mut words = arguments.iter();
        while let Some(word) = words.next() {
            match word.strip_prefix('-').filter(|letters| !letters.is_empty()) {
                Some("-") => operands.extend(words.by_ref().cloned()),
                Some(letters) if letters.chars().all(|letter| known.contains(letter)) => {
                    flags.0.push_str(letters);
                }
                Some(_) => return Err(format!("unsupported option {word}; supported: -{known}")),
                None => operands.push(word.clone()),
            }
        }
        Ok((flags, operands))
    }

    fn has(&self, flag: char) -> bool {
        self.0.contains(flag)
    }
}

impl Held {
    /// Buffers a line for a shell filter such as `tail`, keeping only the last `count` lines. Fails
    /// if the buffer exceeds `HELD_BYTES_MAX`.
    fn push(&mut self, line: String, count: usize) -> Result<(), PipeError> {
        self.bytes += line.len() + 1;
        self.lines.push_back(line);
        if self.lines.len() > count {
            self.bytes -= self.lines.pop_front().map_or(0, |oldest| oldest.len() + 1);
        }
        if self.bytes > HELD_BYTES_MAX {
            Err(PipeError::TooMuchText)
        } else {
            Ok(())
        }
    }
}

/// Compiles a basic or extended POSIX regular expression, for `sed`.
pub(crate) fn posix_pattern(text: &str, is_extended: bool) -> Result<JavaPattern, String> {
    pattern(text, &Flags(if is_extended { "E" } else { "" }.to_owned()))
}

/// Compiles a `grep` pattern by translating it from POSIX to Java's syntax. It honours the flags
/// `-E`, `-F`, `-i` and `-w`.
fn pattern(text: &str, flags: &Flags) -> Result<JavaPattern, String> {
    /// In a basic pattern these are special only behind a backslash.
    const EXTENDED: &str = "|(){}+?";
    let is_basic = !flags.has('E');
    let mut java = String::new();
    let mut letters = text.chars();
    while let Some(letter) = letters.next() {
        match letter {
            _ if flags.has('F') && letter.is_ascii_punctuation() => java.extend(['\\', letter]),
            '\\' => match letters.next().ok_or("Trailing backslash")? {
                '<' | '>' => java.push_str(r"\b"),
                sign if is_basic && EXTENDED.contains(sign) => java.push(sign),
                other => java.extend(['\\', other]),
            },
            _ if is_basic && EXTENDED.contains(letter) => java.extend(['\\', letter]),
            _ => java.push(letter),
        }
    }

    for class in [
        "Alnum", "Alpha", "Blank", "Digit", "Lower", "Punct", "Space", "Upper", "XDigit",
    ] {
        java = java.replace(
            &format!("[:{}:]", class.to_lowercase()),
            &format!(r"\p{{{class}}}"),
        );
    }

    let case = if flags.has('i') { "(?iu)" } else { "" };
    let (before, after) = if flags.has('w') {
        (r"(?<!\w)", r"(?!\w)")
    } else {
        ("", "")
    };
    JavaPattern::new(&format!("{case}{before}(?:{java}){after}"))
        .map_err(|_| format!("invalid regular expression: {text}"))
}

/// Sorts lines as `sort` does, with its flags `-n`, `-u` and `-r`.
fn sorted(mut lines: Vec<String>, flags: &Flags) -> Vec<String> {
    let number = |line: &str| {
        let text = line.trim_start();
        let is_past = |&(at, character): &(usize, char)| {
            !(character.is_ascii_digit() || character == '.' || (at, character) == (0, '-'))
        };
        let end = text
            .char_indices()
            .find(is_past)
            .map_or(text.len(), |(at, _)| at);
        text[..end].parse::<f64>().unwrap_or(0.0)
    };
    lines.sort_unstable();
    if flags.has('n') {
        lines.sort_by(|a, b| number(a).total_cmp(&number(b)));
    }

    if flags.has('u') {
        lines.dedup();
    }
    if flags.has('r') {
        lines.reverse();
    }
    lines
}

/// Formats a line with its repeat count, as `uniq -c` does.
fn format_with_count(line: &str, count: usize) -> String {
    format!("{count:7} {line}")
}
