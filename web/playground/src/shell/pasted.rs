//! Text that is copied from a tutorial: its prompts, sample output and lines for a program.

use ottla_tools::ToolEvent;

use super::{Dialect, LineKind, Terminal, commands, syntax};
use crate::Machines;

/// The most pasted lines that wait in a terminal.
const LINES_MAX: usize = 2_000;
/// Programs that run until they are interrupted.
const ENDLESS: [&str; 5] = [
    "kafka-console-consumer",
    "kafka-console-share-consumer",
    "connect-standalone",
    "connect-distributed",
    "python",
];

/// A typed or pasted input line, queued until the shell or the running program reads it.
#[derive(Clone, Debug)]
pub(crate) struct Line {
    pub text: String,
    pub dialect: Dialect,
    pub origin: Origin,
}

/// The source of a line of terminal input: typed, pasted among other commands, or pasted in a
/// transcript with prompts and output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// It was typed, or pasted into a running program.
    Keyboard,
    /// It is one of several lines that were pasted at the shell's prompt.
    Commands,
    /// It is from a pasted transcript: commands have a prompt, other lines are input or output.
    Transcript,
}

/// The state of passing pasted lines to the running program's standard input: not begun, begun or
/// ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Feeding {
    #[default]
    NotBegun,
    /// The program has read some pasted lines, so the next command ends its input.
    Begun,
    /// The program's input was closed, or the visitor was told to close it.
    Ended,
}

impl Line {
    /// Tells whether this pasted line is a command for the shell, rather than input for the running
    /// program.
    fn is_command(&self) -> bool {
        let command = without_prompt(&self.text);
        match self.origin {
            Origin::Keyboard => false,
            // A producer's prompt is the same as that of Kafka's older quickstarts.
            _ if self.text.trim_start().starts_with('>') => {
                has_prompt(&self.text) && commands::is_about_kafka(command)
            }
            Origin::Transcript => has_prompt(&self.text),
            Origin::Commands => {
                commands::is_about_kafka(command)
                    || (has_prompt(&self.text) && commands::is_known(command))
            }
        }
    }

    /// Tells whether this pasted line looks like a shell command, such as `ls` or `cd`, rather than
    /// a record for a running producer. It need not begin with a prompt such as `$`.
    fn is_plain_command(&self) -> bool {
        self.origin == Origin::Commands && commands::is_unlike_record(&self.text)
    }

    /// Tells whether a pasted line starts like `#kafka`, with a letter or digit right after the
    /// `#`. Such a line may be input for a console producer rather than a shell comment.
    fn is_hashtag(&self) -> bool {
        self.text
            .strip_prefix('#')
            .is_some_and(|rest| rest.starts_with(char::is_alphanumeric))
    }

    /// Tells whether this is a pasted blank line, comment or Markdown code fence.
    fn is_ignorable(&self) -> bool {
        let text = self.text.trim();
        let is_comment = ["#", "//", "```"].iter().any(|mark| text.starts_with(mark));
        self.origin != Origin::Keyboard && (text.is_empty() || is_comment)
    }
}

impl Terminal {
    /// Queues the lines of pasted text as the terminal's input. Pastes nothing if more than
    /// `LINES_MAX` lines would be waiting.
    pub(super) fn paste(&mut self, world: &Machines, text: &str, dialect: Dialect) {
        let mut lines: Vec<&str> = text.lines().collect();
        if self.ahead.len() + lines.len() > LINES_MAX {
            self.exit_code = Some(1);
            return self.show(
                LineKind::Err,
                &format!("nothing was pasted: at most {LINES_MAX} lines can wait"),
            );
        }

        let is_root = |line: &&str| line.strip_prefix("# ").is_some_and(commands::is_known);
        let origin = if self.unfinished.is_some()
            || (self.running.is_some() && self.is_reading_input(world))
        {
            Origin::Keyboard
        } else if lines
            .iter()
            .find(|line| !line.trim().is_empty() && !line.starts_with('#'))
            .is_some_and(|line| has_prompt(line))
        {
            Origin::Transcript
        } else {
            Origin::Commands
        };

        // A `#` is the prompt of root before a tutorial's step, if there is no other command.
        let has_root_prompts = origin == Origin::Commands
            && lines.iter().any(|line| {
                line.strip_prefix("# ")
                    .is_some_and(commands::is_tutorial_step)
            })
            && !lines.iter().any(|line| commands::is_known(line));

        if origin == Origin::Keyboard
            && self.prompt(world) == ">"
            && lines.iter().all(|line| line.starts_with('>'))
        {
            for line in &mut lines {
                *line = line[1..].trim_start();
            }
        }

        self.ahead.extend(lines.into_iter().map(|line| Line {
            text: if has_root_prompts && is_root(&line) {
                format!("${}", &line[1..])
            } else {
                line.to_owned()
            },
            dialect,
            origin: if has_root_prompts {
                Origin::Transcript
            } else {
                origin
            },
        }));
    }

    /// Takes the next line that was typed ahead or pasted, if the shell or its program is ready to
    /// read it.
    pub(crate) fn take_ahead(&mut self, world: &mut Machines) -> Option<(String, Dialect)> {
        if self.ahead.is_empty() || self.editor.is_some() {
            return None;
        }
        let line = match self.process() {
            Some(_) => self.line_for_program(world),
            None => self.line_for_shell(),
        };
        line.map(|line| (line.text, line.dialect))
    }

    /// Takes the next line of input for the shell to run. In text pasted from a tutorial, comments
    /// and sample output are skipped.
    fn line_for_shell(&mut self) -> Option<Line> {
        let mut has_skipped = false;
        while let Some(line) = self.ahead.pop_front() {
            let is_blank = line.text.trim().is_empty();
            let is_output = match &self.unfinished {
                _ if line.origin == Origin::Keyboard => false,
                // A blog may put an empty line after each line of a command.
                Some(begun) if is_blank && syntax::is_continued(begun) => continue,
                Some(_) => false,
                None if line.is_ignorable() => continue,
                None if has_prompt(&line.text) => false,
                None => {
                    line.origin == Origin::Transcript
                        || line.text.trim_start().starts_with(['>', '^'])
                }
            };
            if !is_output {
                return Some(line);
            }

            if !std::mem::replace(&mut has_skipped, true) {
                self.explain(
                    "프롬프트가 없는 줄은 예시 출력으로 보고 건너뜁니다.",
                    "Lines without a prompt are skipped as the tutorial's sample output.",
                );
            }
        }
        None
    }

    /// Takes the next typed or pasted line, if it is input for the running program rather than a
    /// shell command. When pasted input is followed by a command, ends the program's input so that
    /// the command can run.
    fn line_for_program(&mut self, world: &mut Machines) -> Option<Line> {
        let listens = self.is_reading_input(world);
        let is_producer = self.running() == Some("kafka-console-producer");
        let is_command =
            |line: &Line| line.is_command() || (is_producer && line.is_plain_command());

        // Comments belong to the next command or prompt. Between plain records they are records.
        let is_remark = |line: &&Line| line.is_ignorable() && !line.is_hashtag();
        let remarks = self.ahead.iter().take_while(is_remark).count();
        if listens
            && self.ahead.get(remarks).is_none_or(|line| {
                is_command(line) || line.text.trim_start().starts_with(['>', '^'])
            })
        {
            self.ahead.drain(..remarks);
        }

        let next = self.ahead.front()?;
        if next.origin == Origin::Keyboard {
            return listens.then(|| self.ahead.pop_front())?;
        }

        let is_key = ["^C", "^D"].contains(&next.text.trim_start_matches('>').trim());
        if listens && !is_key && !is_command(next) && self.feeding != Feeding::Ended {
            let mut line = self.ahead.pop_front()?;
            let prompt = self.prompt(world);
            if !prompt.trim().is_empty()
                && let Some(typed) = line.text.trim_start().strip_prefix(prompt.trim())
            {
                line.text = typed.strip_prefix(' ').unwrap_or(typed).to_owned();
            }

            self.feeding = Feeding::Begun;
            // A prompt alone is where the tutorial's author stopped typing.
            let is_skipped =
                line.text.trim().is_empty() && !matches!(self.running(), Some("cat" | "python"));
            return if is_skipped {
                self.line_for_program(world)
            } else {
                Some(line)
            };
        }

        match self.feeding {
            Feeding::Begun if listens => world.tell(self.process()?, ToolEvent::EndOfInput),
            Feeding::NotBegun
                if self.runs_until_stopped(world) && self.ahead.iter().any(Line::is_command) =>
            {
                self.explain(
                    "Ctrl C로 이 프로그램을 끝내면 붙여 넣은 나머지 명령이 실행됩니다.",
                    "The other pasted commands run when you end this program with Ctrl C.",
                );
            }
            _ => return None,
        }
        self.feeding = Feeding::Ended;
        None
    }

    /// Discards the queued input after Ctrl-C. Pasted commands are kept if Ctrl-C is the normal way
    /// to end the running program, as for a console consumer, so that a pasted tutorial can
    /// continue.
    pub(super) fn discard_typeahead(&mut self, world: &Machines) {
        let next = if self.runs_until_stopped(world) {
            self.ahead
                .iter()
                .position(|line| line.is_command() || line.is_plain_command())
        } else {
            None
        };
        self.ahead.drain(..next.unwrap_or(self.ahead.len()));
        self.ahead.retain(|line| line.origin != Origin::Keyboard);
    }

    /// Whether the next pasted line has more options for the command that is being read.
    pub(super) fn has_more_options(&self) -> bool {
        let next = self.ahead.iter().find(|line| !line.text.trim().is_empty());
        next.is_some_and(|line| line.origin != Origin::Keyboard && syntax::continues(&line.text))
    }

    /// Tells whether the terminal's current program keeps running until the user stops it.
    fn runs_until_stopped(&self, world: &Machines) -> bool {
        let is_named = |name| {
            ENDLESS.contains(&name) && !self.arguments.iter().any(|argument| is_limit(argument))
        };
        self.running()
            .is_some_and(|name| is_named(name) || self.is_reading_input(world))
    }
}

/// Returns whether the option makes a consumer exit after a message count or a timeout.
fn is_limit(option: &str) -> bool {
    option.starts_with("--max-messages") || option.starts_with("--timeout-ms")
}

/// Tells whether a pasted line begins with a shell prompt.
fn has_prompt(line: &str) -> bool {
    without_prompt(line).len() < line.trim_start().len()
}

/// Strips a copied bash, zsh, cmd or PowerShell prompt from the start of a line.
pub(crate) fn without_prompt(line: &str) -> &str {
    let line = line.trim_start();
    // Python's virtual environments put their name first.
    let named = line
        .strip_prefix('(')
        .and_then(|rest| rest.split_once(") "))
        .filter(|pair| !pair.0.contains(' '));
    let rest = named.map_or(line, |(_, rest)| rest);

    // An arrow is followed by the directory, whose name is not known.
    if let Some(rest) = rest.strip_prefix(['➜', '❯', '→']) {
        let starts = rest
            .match_indices(' ')
            .map(|(at, _)| &rest[at + 1..])
            .take(5);
        return starts
            .into_iter()
            .find(|command| commands::is_known(command))
            .unwrap_or(rest)
            .trim_start();
    }

    let Some(end) = rest.find(['$', '#', '%', '>']) else {
        return line;
    };
    let name = &rest[..end];
    let sign = &rest[end..=end];
    let command = &rest[end + 1..];
    let is_spaced = command.is_empty() || command.starts_with(char::is_whitespace);
    let is_one_word = !name.contains([' ', '\n', '\'', '"', '=']);
    let is_account = name
        .split(' ')
        .next()
        .is_some_and(|account| account.find('@') > Some(0))
        && !name.contains('\n');
    let is_prompt = match sign {
        _ if name.contains(['\'', '"', '\n']) => false,
        ">" if name.starts_with("PS ") || name.get(1..3) == Some(":\\") => !name.contains(" -"),
        // Without a space, `>` redirects and `$` begins a variable, unless a command follows.
        ">" if name.is_empty() && command.starts_with(" more ") => true,
        ">" if name.is_empty() => {
            commands::is_known(command) && (is_spaced || command.contains(['/', '\\']))
        }
        "$" if name.is_empty() => is_spaced || commands::is_known_by_name(command),
        "#" if name.is_empty() => false,
        ">" => false,
        _ if is_account || name.starts_with("I have no name!@") => true,
        "%" => name.is_empty() && is_spaced,
        "$" if is_one_word => is_spaced,
        _ => {
            is_spaced
                && (name.starts_with("bash-")
                    || name.starts_with("sh-")
                    || is_prompt_directory(name))
        }
    };

    if is_prompt {
        command.trim_start()
    } else {
        line
    }
}

/// Tells whether `name` looks like the directory in a pasted BusyBox prompt, such as
/// `/opt/kafka/bin` in `/opt/kafka/bin $`.
fn is_prompt_directory(name: &str) -> bool {
    name.starts_with(['/', '~'])
        && !name.trim_end().contains([' ', '.'])
        && !name.contains("kafka-")
}
