//! Runs the pipelines of a line: a command, and the filters and the file behind it.
//!
//! A terminal has one program at a time. Filters work while it runs; a second program of the same
//! pipeline starts when the first has ended, and reads all of its output.

use std::collections::VecDeque;
use std::mem::take;

use ottla_tools::ToolEvent;

use super::filters::{Filter, HELD_BYTES_MAX, PipeError};
use super::paths::entries;
use super::scripts::Step;
use super::syntax::Compound;
use super::{Dialect, Terminal};
use crate::Machines;
use crate::files::Files;
use crate::view::LineKind;

pub(crate) const NULL_DEVICE: &str = "/dev/null";
pub(crate) const ERROR_DEVICE: &str = "/dev/stderr";
const OUTPUT_DEVICE: &str = "/dev/stdout";

/// Commands joined by `|`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Pipeline {
    pub condition: Condition,
    pub commands: VecDeque<Command>,
}

/// The condition on the previous exit code under which a pipeline runs: always, after `&&` or after
/// `||`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Condition {
    #[default]
    Always,
    /// `&&`
    Success,
    /// `||`
    Failure,
}

/// One command of a pipeline after expansion, with its arguments and redirections.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Command {
    /// The command and its arguments, or the values of a `for`.
    pub words: Vec<String>,
    /// The `NAME=VALUE` words before the command.
    pub environment: Vec<(String, String)>,
    pub compound: Option<Compound>,
    /// `< FILE`
    pub stdin: Option<String>,
    /// The lines after `<< END`.
    pub document: Option<String>,
    /// `> FILE`, or with `true` `>> FILE`.
    pub stdout: Option<(String, bool)>,
    pub stderr: Stderr,
    /// `2> FILE`, or with `true` `2>> FILE`. It overrides `stderr`.
    pub error_file: Option<(String, bool)>,
}

/// The destination of a command's standard error.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Stderr {
    #[default]
    Shown,
    /// `2>&1`
    Merged,
    /// `2>/dev/null`
    Dropped,
    /// `2>&1 > FILE`: errors go where the output would have gone.
    FormerOutput,
}

/// The route that a shell command's output takes: through filters such as `grep`, and then to its
/// destination. The default destination is the screen.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pipe {
    filters: Vec<Filter>,
    sink: Sink,
    stderr: Stderr,
    error_file: Option<OutputFile>,
    /// The errors for that file, or for the next program.
    held_errors: String,
    /// The last exit code other than 0 in the pipeline so far.
    failure: Option<i32>,
    /// The command reads a file or a pipe, not the keyboard.
    pub has_input: bool,
    /// The text of the file or pipe, until a command reads it.
    pub input: Option<String>,
    /// The text for the sink.
    held: String,
    /// The reason why it takes no more lines.
    error: Option<PipeError>,
    is_interrupted: bool,
    /// The rest of the pipeline, from its next program on.
    rest: VecDeque<Command>,
}

/// The destination of a command's standard output.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum Sink {
    #[default]
    Screen,
    File(OutputFile),
    /// `>&2`
    Errors,
    Null,
    NextCommand,
    /// The statement that waits for this `$(…)`.
    Substitution,
}

/// The target of a redirection, which is written when its command ends.
#[derive(Clone, Debug, PartialEq, Eq)]
struct OutputFile {
    path: String,
    /// The text to append to, as of the command's start. A broker's file is not in [`Files`] yet.
    beginning: String,
    /// The output follows the file's newest text, which another terminal may have changed.
    appends: bool,
}

/// A shell pipeline that is queued to run, with the output and any failure of its commands that
/// have already run.
#[derive(Clone, Debug)]
pub(crate) struct Pending {
    pub(crate) pipeline: Pipeline,
    /// The output of its earlier commands.
    input: Option<String>,
    /// The last exit code other than 0 of those commands.
    failure: Option<i32>,
}

impl OutputFile {
    /// Tells whether the path to which output is redirected is a directory, and so cannot be
    /// written.
    fn is_directory(&self, world: &Machines, files: &Files) -> bool {
        // Any name below `/home` counts as a directory, but an empty one.
        entries(world, files, &self.path).is_some_and(|names| !names.is_empty())
            || files.directories().any(|path| path == self.path)
    }

    /// Writes a command's redirected output to the file, or appends it for `>>`.
    fn write(self, files: &mut Files, output: &str) -> Result<(), String> {
        let mut text = match files.read(&self.path) {
            Some(newest) if self.appends => newest.to_owned(),
            _ => self.beginning,
        };
        // An editor may have left the last line without its end.
        if self.appends && !text.is_empty() && !text.ends_with('\n') {
            text.push('\n');
        }
        files.write(self.path, text + output)
    }
}

impl Condition {
    /// Tells whether a pipeline should run, given the previous one's `exit_code`. After `&&` that
    /// must be 0, and after `||` it must not.
    pub(crate) fn holds(self, exit_code: Option<i32>) -> bool {
        self == Self::Always || (self == Self::Success) == (exit_code == Some(0))
    }
}

impl Pending {
    /// Creates the state of a shell pipeline that has yet to run.
    pub(crate) fn new(pipeline: Pipeline) -> Self {
        Self {
            pipeline,
            input: None,
            failure: None,
        }
    }

    /// Creates a shell pipeline, not yet started, of the single command `words`. `condition` says
    /// whether running it depends on the previous command's exit code.
    pub(crate) fn of(words: Vec<String>, condition: Condition) -> Self {
        let commands = [Command {
            words,
            ..Command::default()
        }]
        .into();
        Self::new(Pipeline {
            condition,
            commands,
        })
    }
}

impl Pipe {
    /// Creates a pipe that captures the output of a `$(…)`.
    pub(crate) fn of_substitution() -> Self {
        Self {
            sink: Sink::Substitution,
            ..Self::default()
        }
    }

    /// Discards the later programs of the pipeline, so that they never start.
    pub(crate) fn abandon(&mut self) {
        self.rest.clear();
    }

    /// Returns whether output goes to the screen unfiltered.
    fn is_direct(&self) -> bool {
        self.filters.is_empty() && self.sink == Sink::Screen
    }

    /// Routes a line of standard output or error through the filters and redirections. Returns the
    /// lines to display, and their kind.
    fn write(&mut self, kind: LineKind, line: &str) -> (LineKind, Vec<String>) {
        match (kind, self.stderr) {
            (LineKind::Out, _) | (LineKind::Err, Stderr::Merged) => {
                (self.output_kind(), self.pass(0, vec![line.to_owned()]))
            }
            (LineKind::Err, Stderr::Dropped) => (kind, Vec::new()),
            (LineKind::Err, Stderr::FormerOutput) if self.rest.is_empty() => {
                (LineKind::Out, vec![line.to_owned()])
            }
            (LineKind::Err, _)
                if self.error_file.is_some() || self.stderr == Stderr::FormerOutput =>
            {
                if self.held_errors.len() > HELD_BYTES_MAX {
                    self.error = Some(PipeError::TooMuchText);
                } else {
                    self.held_errors.extend([line, "\n"]);
                }
                (kind, Vec::new())
            }
            _ => (kind, vec![line.to_owned()]),
        }
    }

    /// Returns whether the pipe's output is displayed as standard output or, after `>&2`, as
    /// standard error.
    fn output_kind(&self) -> LineKind {
        if self.sink == Sink::Errors {
            LineKind::Err
        } else {
            LineKind::Out
        }
    }

    /// Runs `lines` through the shell pipeline's commands, from index `first` on. Returns the lines
    /// to display, or nothing if the output is redirected.
    fn pass(&mut self, first: usize, lines: Vec<String>) -> Vec<String> {
        if self.error.is_some() {
            return Vec::new();
        }

        let filtered = self
            .filters
            .iter_mut()
            .skip(first)
            .try_fold(lines, |lines, filter| filter.feed(lines));
        match (filtered, &self.sink) {
            (Err(reason), _) => self.error = Some(reason),
            (Ok(lines), Sink::Screen | Sink::Errors) => return lines,
            (Ok(_), Sink::Null) => {}
            (Ok(_), _) if self.held.len() > HELD_BYTES_MAX => {
                self.error = Some(PipeError::TooMuchText);
            }
            (Ok(lines), _) => self
                .held
                .extend(lines.iter().flat_map(|line| [line.as_str(), "\n"])),
        }
        Vec::new()
    }

    /// Tells whether the pipe has just broken, at which point a real program would get SIGPIPE. A
    /// pipe breaks when `head` has read enough or a stage fails. Returns true only once.
    fn take_broken(&mut self) -> bool {
        let is_broken = self.error.is_some() || self.filters.iter().any(Filter::is_done);
        is_broken && !std::mem::replace(&mut self.is_interrupted, true)
    }
}

impl Terminal {
    /// Tells whether standard output goes straight to the screen, without a pipe or redirection.
    pub(super) fn is_direct(&self) -> bool {
        self.pipe.is_direct() && self.calls.iter().all(|call| call.pipe.is_direct())
    }

    /// Returns and clears the flag that says that the running program's output pipe no longer
    /// accepts data.
    pub(super) fn take_broken_pipe(&mut self) -> bool {
        self.pipe.take_broken() || self.calls.iter_mut().any(|call| call.pipe.take_broken())
    }

    /// Writes the running command's output through its filters and redirections, by default to the
    /// screen.
    pub(super) fn print(&mut self, kind: LineKind, text: &str) {
        for line in text.lines() {
            let (kind, lines) = self.pipe.write(kind, line);
            self.forward_output(self.calls.len(), kind, lines);
        }
    }

    /// Passes output lines through the pipe of each enclosing script or loop, innermost first, and
    /// shows the result in the terminal. `calls` is the number of enclosing levels.
    fn forward_output(&mut self, calls: usize, kind: LineKind, lines: Vec<String>) {
        for line in lines {
            match calls.checked_sub(1) {
                None => self.show(kind, &line),
                Some(at) => {
                    let (kind, lines) = self.calls[at].pipe.write(kind, &line);
                    self.forward_output(at, kind, lines);
                }
            }
        }
    }

    /// Starts a queued shell pipeline, unless its `&&` or `||` condition rules that out.
    pub(super) fn run_pipeline(
        &mut self,
        world: &mut Machines,
        files: &mut Files,
        pending: Pending,
    ) {
        let Pending {
            pipeline,
            input,
            failure,
        } = pending;
        let calls = self.calls.len();
        if !pipeline.condition.holds(self.exit_code) {
            return;
        }

        self.exit_code = Some(0);
        self.pipe.failure = failure;
        if let Some(first) = pipeline.commands.front()
            && self.dialect >= Dialect::Third
        {
            self.redirect_errors(world, files, first);
        }

        if let Err((code, reason)) = self.start(world, files, pipeline.commands, input) {
            self.fail(code, &reason);
        }
        match self.running {
            // A call closes its pipe when it returns.
            None if self.calls.len() > calls => {}
            None => self.close(files),
            Some(_) if self.pipe.rest.is_empty() => {}
            Some(_) => self.explain_sequential_pipeline(),
        }
    }

    /// Prints a hint that a consumer in a shell pipeline needs `--max-messages`, since this
    /// terminal starts each program only after the previous program has exited.
    pub(super) fn explain_sequential_pipeline(&mut self) {
        self.explain(
            "이 터미널에서는 앞 프로그램이 끝나야 다음 프로그램이 시작합니다. 컨슈머에는 --max-messages를 붙입니다.",
            "Here the next program starts when this one has ended. Give a consumer --max-messages.",
        );
    }

    /// Starts the first program of the pipeline `rest`, with `input` as its standard input. An
    /// error holds an exit code and a message, and means that nothing has run.
    fn start(
        &mut self,
        world: &mut Machines,
        files: &mut Files,
        mut rest: VecDeque<Command>,
        mut input: Option<String>,
    ) -> Result<(), (i32, String)> {
        let Some(Command {
            mut words,
            environment,
            compound,
            stdin,
            document,
            mut stdout,
            stderr,
            ..
        }) = rest.pop_front()
        else {
            return Ok(());
        };

        let dialect = self.dialect;
        if dialect >= Dialect::Third && words.first().is_some_and(|name| name == "tail") {
            self.drop_follow(&mut words);
        }
        input = document.or(input);

        let read = |path: &String| {
            self.read(world, files, path)
                .ok_or_else(|| (1, format!("{path}: No such file or directory")))
        };
        let filter_of = |words: &[String]| {
            Filter::parse(words, dialect)
                .transpose()
                .map_err(|reason| (2, reason))
        };
        let (first, operands) = if compound.is_some() {
            (None, None)
        } else {
            filter_of(&words)?.unzip()
        };
        let paths = operands
            .filter(|paths| !paths.is_empty())
            .unwrap_or_else(|| Vec::from_iter(stdin));
        if !paths.is_empty() {
            input = Some(paths.iter().map(read).collect::<Result<_, _>>()?);
        }

        // A command inside a call reads the call's input, unless it has its own.
        let caller = if input.is_none() {
            self.calls
                .iter()
                .rposition(|call| call.pipe.input.is_some())
        } else {
            None
        };
        input = input.or_else(|| self.calls[caller?].pipe.input.clone());

        let reads_keyboard = first.is_some() && input.is_none();
        if reads_keyboard && (dialect < Dialect::Third || words[0] != "cat") {
            return Err((
                2,
                format!("{0}: no input: name a file, or use COMMAND | {0}", words[0]),
            ));
        }

        let is_filter = first.is_some();
        let mut filters = Vec::from_iter(first);
        while let Some(next) = rest
            .front()
            .filter(|next| stdout.is_none() && next.stdin.is_none() && next.document.is_none())
            && next.compound.is_none()
            && next
                .error_file
                .as_ref()
                .is_none_or(|(path, _)| self.is_null_device(path))
            && let Some((filter, _)) = filter_of(&next.words)?.filter(|(_, paths)| paths.is_empty())
        {
            filters.push(filter);
            stdout = rest.pop_front().and_then(|next| next.stdout);
        }

        let sink = self.output_sink(world, files, stdout.as_ref(), !rest.is_empty());
        if let Sink::File(file) = &sink
            && dialect >= Dialect::Third
            && file.is_directory(world, files)
        {
            return Err((1, format!("{}: Is a directory", file.path)));
        }

        self.pipe.sink = sink;
        if dialect < Dialect::Third {
            self.pipe.stderr = stderr;
        }

        // Two writes of one file would replace each other.
        if let Sink::File(output) = &self.pipe.sink
            && self
                .pipe
                .error_file
                .take_if(|errors| errors.path == output.path)
                .is_some()
        {
            self.pipe.stderr = Stderr::Merged;
        }

        self.pipe = Pipe {
            filters,
            has_input: input.is_some(),
            input,
            rest,
            ..take(&mut self.pipe)
        };

        match compound {
            Some(compound) => {
                let values = Vec::from_iter(words.iter().map(String::as_str));
                self.run_compound(compound, self.expand_globs(world, files, &values));
            }
            None if reads_keyboard => self.cat_keyboard(world),
            None if is_filter => {
                if let Some(text) = &self.pipe.input.take() {
                    self.print(LineKind::Out, text);
                }
            }
            None => {
                let calls = self.calls.len();
                self.run_command(world, files, &words);
                self.pass_environment(calls, &environment);
            }
        }

        let mut is_taken = self.pipe.has_input && self.pipe.input.is_none();
        if let Some((id, input)) = self
            .process()
            .and_then(|id| Some((id, self.pipe.input.take()?)))
        {
            is_taken = world
                .program(id)
                .is_some_and(|program| program.job.reads_input() || program.job.tool().is_none());
            for line in input.lines() {
                world.tell(id, ToolEvent::Line(line.to_owned().into()));
            }
            world.tell(id, ToolEvent::EndOfInput);
        }

        if is_taken && let Some(caller) = caller {
            self.calls[caller].pipe.input = Some(String::new());
        }
        Ok(())
    }

    /// Applies a command's redirection of standard error. It also covers the errors that keep the
    /// command from starting.
    fn redirect_errors(&mut self, world: &Machines, files: &Files, command: &Command) {
        self.pipe.stderr = match command
            .error_file
            .as_ref()
            .map(|file| self.output_sink(world, files, Some(file), false))
        {
            None => command.stderr,
            Some(Sink::File(file)) => {
                self.pipe.error_file = Some(file);
                Stderr::Shown
            }
            Some(Sink::Null) => Stderr::Dropped,
            Some(Sink::Errors) => Stderr::Shown,
            Some(_) => Stderr::Merged,
        };
    }

    /// Chooses where a shell command's standard output goes. `file` is its redirection, if any: the
    /// path, and whether to append. `has_next` tells whether another command follows in the
    /// pipeline.
    fn output_sink(
        &self,
        world: &Machines,
        files: &Files,
        file: Option<&(String, bool)>,
        has_next: bool,
    ) -> Sink {
        let is_current = self.dialect >= Dialect::Third;
        match file.filter(|(path, _)| !is_current || path != OUTPUT_DEVICE) {
            None if has_next => Sink::NextCommand,
            None => Sink::Screen,
            Some((path, _)) if self.is_null_device(path) => Sink::Null,
            Some((path, _)) if is_current && path == ERROR_DEVICE => Sink::Errors,
            Some((path, appends)) => {
                let path = self.resolve_write_path(world, files, path, *appends);
                let beginning = if *appends {
                    self.read(world, files, &path).unwrap_or_default()
                } else {
                    String::new()
                };
                Sink::File(OutputFile {
                    path,
                    beginning,
                    appends: *appends && is_current,
                })
            }
        }
    }

    /// Tells whether `path` discards the output redirected to it, as `/dev/null` does.
    fn is_null_device(&self, path: &str) -> bool {
        path == NULL_DEVICE || (self.dialect >= Dialect::Third && path.eq_ignore_ascii_case("nul"))
    }

    /// Removes the unsupported `-f` option from a `tail` command, and tells the visitor.
    fn drop_follow(&mut self, words: &mut Vec<String>) {
        let is_follow = |word: &String| word.starts_with('-') && word.ends_with(['f', 'F']);
        if words.iter().any(is_follow) {
            for word in words.iter_mut().filter(|word| is_follow(word)) {
                _ = word.pop();
            }
            words.retain(|word| word != "-");
            self.explain_no_follow();
        }
    }

    /// Closes the pipe of a command that has ended: flushes its filters, sets the exit code and
    /// delivers the output to its destination.
    pub(super) fn close(&mut self, files: &mut Files) {
        let mut pipe = take(&mut self.pipe);
        let mut failure = self.exit_code.filter(|code| *code != 0).or(pipe.failure);
        for at in 0..pipe.filters.len() {
            self.exit_code = Some(pipe.filters[at].exit_code());
            failure = self.exit_code.filter(|code| *code != 0).or(failure);
            match pipe.filters[at].finish() {
                Ok(lines) => {
                    self.forward_output(
                        self.calls.len(),
                        pipe.output_kind(),
                        pipe.pass(at + 1, lines),
                    );
                }
                Err(reason) => {
                    pipe.error.get_or_insert(PipeError::Filter(reason));
                }
            }
        }

        if self.options.fails_pipes {
            self.exit_code = failure.or(self.exit_code);
        }

        let has_failed = pipe.error.is_some();
        if let Some(file) = pipe.error_file {
            // A filter's error belongs into the file, but a limit of the tab has to be seen.
            if let Some(PipeError::Filter(reason)) = pipe
                .error
                .take_if(|error| matches!(error, PipeError::Filter(_)))
            {
                pipe.held_errors.extend([reason.as_str(), "\n"]);
                self.exit_code = Some(2);
            }
            file.write(files, &take(&mut pipe.held_errors))
                .unwrap_or_else(|reason| self.fail(1, &reason));
        }

        match (pipe.sink, self.pending.front_mut()) {
            (Sink::File(file), _) => {
                file.write(files, &take(&mut pipe.held))
                    .unwrap_or_else(|reason| self.fail(1, &reason));
            }
            (Sink::Substitution, Some(Step::Statement(_, outputs))) => {
                outputs.push(take(&mut pipe.held));
            }
            _ => {}
        }

        if let Some(error) = pipe.error {
            self.fail(2, &error.into_message());
        } else if !has_failed && !pipe.rest.is_empty() {
            let input = Some(pipe.held + &pipe.held_errors);
            let pipeline = Pipeline {
                commands: pipe.rest,
                ..Pipeline::default()
            };
            self.pending.push_front(Step::Pipeline(Pending {
                pipeline,
                input,
                failure,
            }));
        }
    }
}
