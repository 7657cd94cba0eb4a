//! Small commands: `echo`, `printf`, `date`, `test`, `xargs`, `seq` and `sleep`.

use ottla_base::time::Instant;
use ottla_client::LinkEffect;
use ottla_tools::machine::Machine;
use ottla_tools::{Tool, ToolCx, ToolEvent};

use super::filters::HELD_BYTES_MAX;
use super::paths::entries;
use super::{Terminal, WAITING_MAX};
use crate::files::Files;
use crate::job::Job;
use crate::view::LineKind;
use crate::{INTERRUPTED, Machines};

const SLEEP_SECONDS_MAX: f64 = 86_400.0;

impl Terminal {
    /// Runs `echo`. The terminal prints only whole lines, so `-n` changes nothing.
    pub(super) fn echo_line(&mut self, arguments: &[String]) {
        let (text, has_escapes) = echoed(arguments);
        self.print(
            LineKind::Out,
            &(if has_escapes { unescaped(&text) } else { text } + "\n"),
        );
    }

    /// Runs the shell's `printf`, supporting `%s` and `%d` with an optional width. As in Bash, the
    /// format repeats until all arguments are used.
    pub(super) fn printf(&mut self, arguments: &[String]) {
        let Some((format, mut values)) = arguments.split_first() else {
            return self.fail(2, "printf: usage: printf FORMAT [ARGUMENT]…");
        };
        let format = unescaped(format);
        let mut text = String::new();
        loop {
            let left = values.len();
            let mut rest = format.as_str();
            while let Some((before, after)) = rest.split_once('%') {
                let (flags, after) = after.split_at(
                    after
                        .find(|character| !"-0123456789".contains(character))
                        .unwrap_or(0),
                );
                let width = flags
                    .trim_start_matches('-')
                    .parse::<u8>()
                    .map_or(0, usize::from);
                let value = values.first().map_or("", String::as_str);
                text += before;
                text += &match after.chars().next() {
                    Some('%') => "%".to_owned(),
                    Some('s' | 'd') if flags.starts_with('-') => format!("{value:<width$}"),
                    Some('s' | 'd') if flags.starts_with('0') => format!("{value:0>width$}"),
                    Some('s' | 'd') => format!("{value:>width$}"),
                    _ => return self.fail(1, "printf: only %s, %d and %% are supported"),
                };
                values = values
                    .get(usize::from(!after.starts_with('%'))..)
                    .unwrap_or_default();
                rest = &after[1..];
            }

            text += rest;
            if text.len() > HELD_BYTES_MAX {
                return self.fail(1, "printf: more than 1 MiB of text");
            }
            if values.is_empty() || values.len() == left {
                return self.print(LineKind::Out, &text);
            }
        }
    }

    /// Prints the simulated clock, in UTC.
    pub(super) fn date(&mut self, world: &Machines, arguments: &[String]) {
        let format = arguments
            .iter()
            .find_map(|word| word.strip_prefix('+'))
            .unwrap_or("%FT%TZ");
        let ms = world.now().wall;
        let field = |pattern| ottla_base::time_pattern::format_utc(pattern, ms);
        let fields = [
            ("%F", field("yyyy-MM-dd")),
            ("%T", field("HH:mm:ss")),
            ("%s", ms.div_euclid(1_000).to_string()),
            ("%3N", field("SSS")),
            ("%Y", field("yyyy")),
            ("%m", field("MM")),
            ("%d", field("dd")),
            ("%H", field("HH")),
            ("%M", field("mm")),
            ("%S", field("ss")),
        ];

        let text = fields
            .iter()
            .fold(format.to_owned(), |text, (field, value)| {
                text.replace(field, value)
            });
        if text.contains('%')
            || arguments
                .iter()
                .any(|word| !word.starts_with('+') && word != "-u")
        {
            self.fail(
                1,
                "date: only +FORMAT with %F %T %s %3N %Y %m %d %H %M %S is supported",
            );
        } else {
            self.print(LineKind::Out, &text);
        }
    }

    /// Runs the shell's `test` or `[` command, whose result is the exit code.
    pub(super) fn test(&mut self, world: &Machines, files: &Files, arguments: &[String]) {
        let mut words = Vec::from_iter(arguments.iter().map(String::as_str));
        words.pop_if(|last| ["]", "]]"].contains(last));
        let (is_negated, words) = words
            .strip_prefix(&["!"])
            .map_or((false, &words[..]), |rest| (true, rest));
        let is_file = |path| self.read(world, files, path).is_some();
        let is_directory = |path| entries(world, files, &self.resolve(files, path)).is_some();
        let holds = match *words {
            [] => false,
            [text] | ["-n", text] => !text.is_empty(),
            ["-z", text] => text.is_empty(),
            ["-f", path] => is_file(path),
            ["-d", path] => is_directory(path),
            ["-e", path] => is_file(path) || is_directory(path),
            [left, "=" | "==", right] => left == right,
            [left, "!=", right] => left != right,
            [left, sign, right]
                if let (Ok(left), Ok(right)) = (left.parse::<i64>(), right.parse()) =>
            {
                match sign {
                    "-eq" => left == right,
                    "-ne" => left != right,
                    "-lt" => left < right,
                    "-le" => left <= right,
                    "-gt" => left > right,
                    "-ge" => left >= right,
                    _ => return self.fail(2, &format!("test: {sign}: unsupported operator")),
                }
            }
            _ => {
                return self.fail(
                    2,
                    &format!("test: unsupported condition: {}", words.join(" ")),
                );
            }
        };
        self.exit_code = Some(i32::from(holds == is_negated));
    }

    /// Implements `xargs`: runs a command with the words of the piped input as further arguments.
    /// With `-I MARK`, it runs once for each input line, which replaces `MARK`.
    pub(super) fn xargs(&mut self, arguments: &[String]) {
        let input = self.pipe.input.take().unwrap_or_default();
        let (mark, command) = match arguments {
            [option, mark, rest @ ..] if option == "-I" => (Some(mark.as_str()), rest),
            [option, rest @ ..] if option.starts_with("-I") => (Some(&option[2..]), rest),
            [option, rest @ ..] if option == "-r" => (None, rest),
            all => (None, all),
        };
        if command.first().is_none_or(|name| name.starts_with('-')) {
            return self.fail(2, "usage: xargs [-I MARK] COMMAND");
        }

        let size: usize = command.iter().map(String::len).sum();
        if mark.is_some() && size * input.len() > 16 * HELD_BYTES_MAX {
            return self.fail(1, "xargs: too much input for a tab");
        }

        let filled = |mark: &str, line: &str| {
            command
                .iter()
                .map(|word| word.replace(mark, line))
                .collect()
        };
        self.call_commands(match mark {
            Some(mark) => input.lines().map(|line| filled(mark, line)).collect(),
            None => {
                vec![
                    command
                        .iter()
                        .cloned()
                        .chain(input.split_whitespace().map(str::to_owned))
                        .collect(),
                ]
            }
        });
    }

    /// Runs `cat` without a file argument, which copies typed lines to its output until Ctrl-D.
    pub(super) fn cat_keyboard(&mut self, world: &mut Machines) {
        self.explain("입력은 Ctrl D로 끝냅니다.", "Ctrl D ends the input.");
        self.spawn(
            world,
            "cat",
            Job::Tool(Tool::Machine(Box::new(Cat::default()))),
            &[],
        );
    }

    /// Runs the shell command `seq [FIRST] LAST`, which prints a range of numbers.
    pub(super) fn seq(&mut self, arguments: &[String]) {
        let numbers: Result<Vec<i32>, _> = arguments.iter().map(|word| word.parse()).collect();
        let numbers = match numbers.as_deref() {
            Ok(&[last]) => 1..=last,
            Ok(&[first, last]) => first..=last,
            _ => return self.fail(1, "usage: seq [FIRST] LAST"),
        };
        if numbers.clone().nth(WAITING_MAX).is_some() {
            return self.fail(1, &format!("seq: at most {WAITING_MAX} numbers in a tab"));
        }
        numbers.for_each(|number| self.print(LineKind::Out, &number.to_string()));
    }

    /// Runs the shell's `sleep` command, which waits for up to `SLEEP_SECONDS_MAX` seconds of
    /// simulated time.
    pub(super) fn sleep(&mut self, world: &mut Machines, arguments: &[String]) {
        let seconds = match arguments {
            [seconds] => seconds.trim_end_matches('s').parse::<f64>().ok(),
            _ => None,
        };
        match seconds.filter(|seconds| (0.0..=SLEEP_SECONDS_MAX).contains(seconds)) {
            Some(seconds) => self.wait(world, "sleep", (seconds * 1_000.0) as i64),
            None => self.fail(
                1,
                &format!("usage: sleep SECONDS, at most {SLEEP_SECONDS_MAX}"),
            ),
        }
    }

    /// Blocks the terminal for `ms` virtual milliseconds, with a timer program shown as `name`.
    pub(super) fn wait(&mut self, world: &mut Machines, name: &str, ms: i64) {
        let timer = Timer {
            until: world.now().monotonic.plus_ms(ms),
            exit_code: None,
        };
        self.spawn(world, name, Job::Tool(Tool::Machine(Box::new(timer))), &[]);
    }

    /// Tells whether the running program is `sleep`, `docker` or `cat`, which only wait and are not
    /// Kafka clients.
    pub fn is_waiting(&self) -> bool {
        matches!(self.running(), Some("sleep" | "docker" | "cat"))
    }
}

/// Parses the arguments of `echo` into the text to print and whether `-e` was given.
pub(crate) fn echoed(arguments: &[String]) -> (String, bool) {
    let is_flag = |word: &&String| ["-e", "-n", "-ne", "-en"].contains(&word.as_str());
    let (flags, words) = arguments.split_at(arguments.iter().take_while(is_flag).count());
    (words.join(" "), flags.iter().any(|flag| flag.contains('e')))
}

/// Replaces the escape sequences `\n`, `\t` and `\\` with a line feed, a tab and a backslash.
pub(crate) fn unescaped(text: &str) -> String {
    let pieces = text
        .split(r"\\")
        .map(|piece| piece.replace(r"\n", "\n").replace(r"\t", "\t"));
    pieces.collect::<Vec<_>>().join(r"\")
}

/// The program for `cat` without a file, which copies typed lines until Ctrl-D.
#[derive(Clone, Debug, Default)]
struct Cat {
    exit_code: Option<i32>,
}

impl Machine for Cat {
    fn handle(&mut self, cx: &mut ToolCx<'_>, event: ToolEvent) {
        match event {
            ToolEvent::Line(line) => cx
                .output
                .stdout
                .extend([&String::from_utf8_lossy(&line), "\n"]),
            ToolEvent::EndOfInput => self.exit_code = Some(0),
            ToolEvent::Interrupt => self.exit_code = Some(INTERRUPTED),
            ToolEvent::Link(_) | ToolEvent::Tick => {}
        }
    }

    fn deadline(&self) -> Option<Instant> {
        None
    }

    fn take_effects(&mut self) -> Vec<LinkEffect> {
        Vec::new()
    }

    fn exit_code(&self) -> Option<i32> {
        self.exit_code
    }

    fn reads_input(&self) -> bool {
        self.exit_code.is_none()
    }
}

/// A program that only waits until a given virtual time, as `sleep` does.
#[derive(Clone, Debug)]
struct Timer {
    until: Instant,
    exit_code: Option<i32>,
}

impl Machine for Timer {
    fn handle(&mut self, cx: &mut ToolCx<'_>, event: ToolEvent) {
        if matches!(event, ToolEvent::Interrupt) {
            self.exit_code = Some(INTERRUPTED);
        } else if cx.now.monotonic >= self.until {
            self.exit_code.get_or_insert(0);
        }
    }

    fn deadline(&self) -> Option<Instant> {
        self.exit_code.is_none().then_some(self.until)
    }

    fn take_effects(&mut self) -> Vec<LinkEffect> {
        Vec::new()
    }

    fn exit_code(&self) -> Option<i32> {
        self.exit_code
    }
}
