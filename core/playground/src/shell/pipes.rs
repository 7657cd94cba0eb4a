//! Runs the pipelines of a line: a command, and the filters and the file behind it.
//!
//! A terminal has one program at a time. Filters work while it runs; a second program of the same
//! pipeline starts when the first has ended, and reads all of its output.

use std::collections::VecDeque;
use std::mem::take;

use ottla_tools::ToolEvent;

use super::Terminal;
use super::filters::{Filter, HELD_BYTES_MAX, TOO_MUCH};
use super::syntax::{Command, NULL_DEVICE, Pipeline, Stderr};
use crate::Machines;
use crate::files::Files;
use crate::view::LineKind;

/// The way of a command's output. By default that is the screen.
#[derive(Clone, Debug, Default)]
pub struct Pipe {
    filters: Vec<Filter>,
    sink: Sink,
    stderr: Stderr,
    /// The command reads a file or a pipe, not the keyboard.
    pub has_input: bool,
    /// The text for the sink.
    held: String,
    /// The reason why it takes no more lines.
    error: Option<String>,
    is_interrupted: bool,
    /// The rest of the pipeline, from its next program on.
    rest: VecDeque<Command>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum Sink {
    #[default]
    Screen,
    File(String),
    Null,
    NextCommand,
}

/// A pipeline that waits for its turn.
#[derive(Clone, Debug)]
pub struct Pending {
    pub pipeline: Pipeline,
    /// The output of its earlier commands.
    pub input: Option<String>,
}

impl Pipe {
    /// Whether standard output goes straight to the screen.
    pub fn is_direct(&self) -> bool {
        self.filters.is_empty() && self.sink == Sink::Screen
    }

    /// The lines that reach the screen.
    pub fn write(&mut self, kind: LineKind, line: &str) -> (LineKind, Vec<String>) {
        match (kind, self.stderr) {
            (LineKind::Out, _) | (LineKind::Err, Stderr::Merged) => {
                (LineKind::Out, self.pass(0, vec![line.to_owned()]))
            }
            (LineKind::Err, Stderr::Dropped) => (kind, Vec::new()),
            _ => (kind, vec![line.to_owned()]),
        }
    }

    /// Hands lines to the filters from `first` on, and returns those for the screen.
    fn pass(&mut self, first: usize, lines: Vec<String>) -> Vec<String> {
        if self.error.is_some() {
            return Vec::new();
        }
        let filtered =
            self.filters.iter_mut().skip(first).try_fold(lines, |lines, filter| filter.feed(lines));
        match (filtered, &self.sink) {
            (Err(reason), _) => self.error = Some(reason),
            (Ok(lines), Sink::Screen) => return lines,
            (Ok(_), Sink::Null) => {}
            (Ok(_), _) if self.held.len() > HELD_BYTES_MAX => self.error = Some(TOO_MUCH.to_owned()),
            (Ok(lines), _) => self.held.extend(lines.iter().flat_map(|line| [line.as_str(), "\n"])),
        }
        Vec::new()
    }

    /// True once, when nothing reads any more. A real program would get SIGPIPE.
    pub fn breaks(&mut self) -> bool {
        let is_broken = self.error.is_some() || self.filters.iter().any(Filter::is_done);
        is_broken && !std::mem::replace(&mut self.is_interrupted, true)
    }
}

impl Terminal {
    /// Whether the line has another pipeline, and its turn has come.
    pub fn has_next(&self) -> bool {
        !self.pending.is_empty() && self.running.is_none() && self.editor.is_none()
    }

    pub fn run_next(&mut self, world: &mut Machines, files: &mut Files) {
        let Some(Pending { pipeline, input }) = self.pending.pop_front() else { return };
        if !pipeline.condition.holds(self.exit_code) {
            return;
        }
        self.exit_code = Some(0);
        if let Err((code, reason)) = self.start(world, files, pipeline.commands, input) {
            self.fail(code, &reason);
        }
        if self.running.is_none() {
            self.close(files);
        } else if !self.pipe.rest.is_empty() {
            self.explain(
                "이 터미널에서는 앞 프로그램이 끝나야 다음 프로그램이 시작합니다. consumer에는 --max-messages를 붙입니다.",
                "Here the next program starts when this one has ended. Give a consumer --max-messages.",
            );
        }
    }

    /// The error has an exit code. Nothing has run then.
    fn start(
        &mut self,
        world: &mut Machines,
        files: &mut Files,
        mut rest: VecDeque<Command>,
        mut input: Option<String>,
    ) -> Result<(), (i32, String)> {
        let Some(Command { words, stdin, document, mut stdout, stderr }) = rest.pop_front() else {
            return Ok(());
        };
        input = document.or(input);
        let read = |path: &String| {
            self.read(world, files, path).ok_or_else(|| (1, format!("{path}: No such file or directory")))
        };
        let filter_of = |words: &[String]| Filter::parse(words).transpose().map_err(|reason| (2, reason));
        let (first, operands) = filter_of(&words)?.unzip();
        let paths = operands.filter(|paths| !paths.is_empty()).unwrap_or_else(|| Vec::from_iter(stdin));
        if !paths.is_empty() {
            input = Some(paths.iter().map(read).collect::<Result<_, _>>()?);
        }
        let is_filter = first.is_some();
        if is_filter && input.is_none() {
            return Err((2, format!("{0}: no input: name a file, or use COMMAND | {0}", words[0])));
        }
        let mut filters = Vec::from_iter(first);
        while let Some(next) =
            rest.front().filter(|next| stdout.is_none() && next.stdin.is_none() && next.document.is_none())
            && let Some((filter, _)) = filter_of(&next.words)?.filter(|(_, paths)| paths.is_empty())
        {
            filters.push(filter);
            stdout = rest.pop_front().and_then(|next| next.stdout);
        }
        let (sink, held) = match stdout {
            None if rest.is_empty() => (Sink::Screen, None),
            None => (Sink::NextCommand, None),
            Some((path, _)) if path == NULL_DEVICE => (Sink::Null, None),
            Some((path, appends)) => {
                let path = self.absolute(&path);
                (Sink::File(path.clone()), read(&path).ok().filter(|_| appends))
            }
        };
        let (held, has_input) = (held.unwrap_or_default(), input.is_some());
        self.pipe = Pipe { filters, sink, stderr, has_input, held, rest, ..Pipe::default() };
        match is_filter {
            true => self.print(LineKind::Out, input.as_deref().unwrap_or_default()),
            false => self.command(world, files, &words),
        }
        if let Some((input, id)) = input.zip(self.process()) {
            input.lines().for_each(|line| world.tell(id, ToolEvent::Line(line.to_owned())));
            world.tell(id, ToolEvent::EndOfInput);
        }
        Ok(())
    }

    /// The command has ended: its filters finish, and its sink gets the text.
    pub(super) fn close(&mut self, files: &mut Files) {
        let mut pipe = take(&mut self.pipe);
        for at in 0..pipe.filters.len() {
            self.exit_code = Some(pipe.filters[at].exit_code());
            match pipe.filters[at].finish() {
                Ok(lines) => pipe.pass(at + 1, lines).iter().for_each(|line| self.show(LineKind::Out, line)),
                Err(reason) => _ = pipe.error.get_or_insert(reason),
            }
        }
        if let Sink::File(path) = pipe.sink {
            files.write(path, take(&mut pipe.held)).unwrap_or_else(|reason| self.fail(1, &reason));
        }
        if let Some(reason) = pipe.error {
            self.fail(2, &reason);
        } else if !pipe.rest.is_empty() {
            let pipeline = Pipeline { commands: pipe.rest, ..Pipeline::default() };
            self.pending.push_front(Pending { pipeline, input: Some(pipe.held) });
        }
    }

    /// After Ctrl-C nothing more of the line runs.
    pub(super) fn abandon_line(&mut self) {
        self.unfinished = None;
        self.pending.clear();
        self.pipe.rest.clear();
    }
}
