//! A terminal on a broker's machine: a small shell around the tools, with the commands of lecture
//! notes.

mod applications;
mod benchmarks;
mod commands;
mod containers;
mod disks;
mod docker;
mod expansion;
mod files;
mod filters;
mod four_letter_word;
mod help;
mod jq;
mod options;
mod parts;
mod pasted;
mod paths;
mod pipes;
mod processes;
mod python;
mod released;
mod scripts;
mod servers;
mod setup;
mod streams;
mod syntax;
#[cfg(test)]
mod tests;
mod text_filters;
#[cfg(test)]
mod tutorials;
mod utilities;

use std::collections::VecDeque;

use ottla_protocol::Uuid;
use ottla_sim::ProcessId;
use ottla_tools::{
    BALANCER_COMMANDS, DUMP_LOG, Environment, Exit, Output, STORAGE, TOOLS, Tool, ToolEvent,
    ZOOKEEPER_SHELL,
};

pub(crate) use self::commands::{is_own_script, is_plain};
use self::expansion::Variables;
pub(crate) use self::help::HelpLine;
use self::options::Options;
pub(crate) use self::pasted::without_prompt;
use self::pasted::{Feeding, Line, Origin};
pub use self::paths::locate;
pub(crate) use self::paths::{absolute, below};
use self::pipes::{Pending, Pipe};
pub(crate) use self::processes::client_process;
use self::scripts::{Call, Step, StepCount};
use self::syntax::SyntaxError;
use super::Machines;
use super::files::Files;
use super::nodes::CONFIG;
use super::program::ToolProgram;
use super::receipts::Reading;
use super::sim_command::{self, SimError};
use super::view::{EditorView, LineKind, LineView};
use crate::job::Job;

/// Lines that a terminal keeps.
const LINES_MAX: usize = 500;
/// Lines that can be typed ahead while a program runs. Further lines are dropped.
const AHEAD_MAX: usize = 100;
/// A command over several lines is refused from this length on.
const COMMAND_BYTES_MAX: usize = 64 << 10;
/// Programs of a terminal that are remembered.
const PROGRAMS_MAX: usize = 12;
/// The directory of Kafka's scripts, in which a terminal begins.
pub const BIN: &str = "/opt/kafka/bin";
/// The most records that a producer queues, since every checkpoint copies them.
const WAITING_MAX: usize = 5_000;

const RUN_CLASS: &str = "kafka-run-class";
/// Scripts that the shell starts in ways of their own.
const MORE_TOOLS: [&str; 4] = [DUMP_LOG, RUN_CLASS, STORAGE, ZOOKEEPER_SHELL];
const SERVER_SCRIPTS: [&str; 4] = [
    "kafka-server-start",
    "kafka-server-stop",
    crate::parts::SCRIPTS[0],
    crate::parts::SCRIPTS[1],
];

/// The version of the shell's syntax and commands, from the oldest. A line of a link is replayed
/// in its own, since one that failed then has to fail again.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize,
)]
pub enum Dialect {
    /// Only quotes, `<`, `>` and `>>` are special.
    First,
    /// There are pipes and lists, but no variables and no commands for a tutorial's setup.
    Second,
    /// From such a line on, `python` is no stand-in.
    SecondWithPython,
    /// A few commands, such as `docker compose down -v`, need a separate controller.
    Third,
    Current,
}

/// A playground terminal with its emulated shell: the screen, working directory, variables and
/// running program.
#[derive(Clone, Debug)]
pub struct Terminal {
    id: u8,
    lines: VecDeque<LineView>,
    directory: String,
    inside: bool,
    /// The directory from which `docker exec` has opened this shell.
    host_directory: Option<String>,
    /// The dialect of the running line.
    dialect: Dialect,
    variables: Variables,
    aliases: Variables,
    options: Options,
    /// The running statement is part of a condition, so its failure does not trigger `set -e`.
    is_tested: bool,
    running: Option<(ProcessId, String)>,
    exit_code: Option<i32>,
    /// A line of the program's output that has not ended.
    partial: String,
    /// The file that is edited in it.
    editor: Option<EditorView>,
    editors: u32,
    /// Lines that were typed while its program wanted none, or pasted together.
    ahead: VecDeque<Line>,
    feeding: Feeding,
    /// The first records that each console consumer has printed.
    readings: Vec<Reading>,
    /// The terminal's most recent processes.
    ran: Vec<ProcessId>,
    /// The filters and the destination of the running command's output.
    pipe: Pipe,
    /// The steps of the last line that have not run yet.
    pending: VecDeque<Step>,
    /// The commands that wait for a script or a loop, the outermost first.
    calls: Vec<Call>,
    steps: StepCount,
    /// The lines of a command that goes on in the next one.
    unfinished: Option<String>,
    /// The broker whose shutdown the running command waits for.
    stopping: Option<i32>,
    /// The running command starts a Connect worker in the background.
    starts_daemon: bool,
    /// The arguments of its last tool.
    arguments: Vec<String>,
    /// The topic that its program has named, until the playground has noted it.
    named_topic: Option<String>,
    /// The readings of a closed terminal still count for a lesson.
    is_closed: bool,
    /// The process id that Streams would keep in `state.dir`. It lets an instance abort the
    /// transaction that its last run left open.
    streams_process_id: Option<Uuid>,
    /// False while it replays a link from before the playground had Python.
    pub(crate) has_python: bool,
}

impl Terminal {
    /// Opens a terminal in Kafka's `bin` directory.
    pub fn new(id: u8) -> Self {
        Self {
            id,
            lines: VecDeque::new(),
            directory: BIN.to_owned(),
            inside: true,
            host_directory: None,
            dialect: Dialect::Current,
            variables: Variables::of_new_shell(),
            aliases: Variables::default(),
            options: Options::default(),
            is_tested: false,
            feeding: Feeding::default(),
            calls: Vec::new(),
            steps: StepCount::default(),
            running: None,
            exit_code: None,
            partial: String::new(),
            editor: None,
            editors: 0,
            ahead: VecDeque::new(),
            readings: Vec::new(),
            ran: Vec::new(),
            pipe: Pipe::default(),
            pending: VecDeque::new(),
            unfinished: None,
            stopping: None,
            starts_daemon: false,
            arguments: Vec::new(),
            named_topic: None,
            is_closed: false,
            streams_process_id: None,
            has_python: false,
        }
    }

    pub fn id(&self) -> u8 {
        self.id
    }

    pub(crate) fn directory(&self) -> &str {
        &self.directory
    }

    /// Returns the lines on the screen, the oldest first.
    pub fn lines(&self) -> impl Iterator<Item = &LineView> {
        self.lines.iter()
    }

    /// The name of the running program.
    pub fn running(&self) -> Option<&str> {
        self.running.as_ref().map(|(_, name)| name.as_str())
    }

    /// Returns the id of the process running in this terminal, if any.
    pub fn process(&self) -> Option<ProcessId> {
        self.running.as_ref().map(|(id, _)| *id)
    }

    /// Returns the value of option `name` in the arguments of the terminal's most recent tool,
    /// given as `NAME VALUE` or `NAME=VALUE`.
    pub fn option(&self, name: &str) -> Option<String> {
        let joined = || {
            self.arguments
                .iter()
                .find_map(|word| word.strip_prefix(name)?.strip_prefix('='))
        };
        let next = self
            .arguments
            .iter()
            .skip_while(|word| *word != name)
            .nth(1);
        next.map(String::as_str).or_else(joined).map(str::to_owned)
    }

    /// Takes the name of the topic that the user last worked with in this terminal. Starting a
    /// program, or typing a line into it, counts as working with its `--topic`.
    pub(crate) fn take_named_topic(&mut self) -> Option<String> {
        self.named_topic.take()
    }

    /// Tells whether the terminal has not been closed.
    pub fn is_open(&self) -> bool {
        !self.is_closed
    }

    /// Closes the terminal's window, and interrupts the program that runs in it.
    pub(crate) fn hang_up(&mut self, world: &mut Machines) {
        self.interrupt(world);
        // The prompts of SQL outlive Ctrl-C.
        if self
            .process()
            .and_then(|id| world.program(id)?.job.part())
            .is_some()
        {
            self.end_of_input(world);
        }

        // A Python program may catch the first Ctrl-C.
        if self.running() == Some("python") {
            self.interrupt(world);
        }
        self.ahead.clear();
        self.is_closed = true;
        self.editor = None;
    }

    /// Resets a closed terminal to a new shell with the same id. Does nothing if it is open.
    pub(crate) fn reopen(&mut self, world: &mut Machines) {
        if self.is_closed {
            if let Some(id) = self.process() {
                world.reap(id);
            }
            *self = Self {
                readings: std::mem::take(&mut self.readings),
                ..Self::new(self.id)
            };
        }
    }

    /// Tells whether `process` is one of the programs most recently started in this terminal.
    pub(crate) fn has_run(&self, process: ProcessId) -> bool {
        self.ran.contains(&process)
    }

    /// Returns which records this terminal's recent consumers have printed, for checking a lesson's
    /// goals. Each consumer lists its first `FIRST_READ_MAX` records by topic, partition and
    /// offset.
    pub(crate) fn readings(&self) -> &[Reading] {
        &self.readings
    }

    /// Returns the exit code of the terminal's last command, if there is one.
    pub fn exit_code(&self) -> Option<i32> {
        self.exit_code
    }

    /// Returns the file editor that is open in this terminal, if any.
    pub fn editor(&self) -> Option<&EditorView> {
        self.editor.as_ref()
    }

    /// Returns the prompt to display: the running program's, `> ` for an unfinished command, or
    /// else the shell's.
    pub fn prompt(&self, world: &Machines) -> String {
        if let Some((id, _)) = &self.running {
            if self.pipe.has_input {
                return String::new();
            }
            let prompt = world.program(*id).and_then(|program| program.job.prompt());
            return prompt.unwrap_or_default().to_owned();
        }

        if self.unfinished.is_some() {
            return "> ".to_owned();
        }
        if self.inside {
            format!("broker1:{}$ ", self.shown_directory())
        } else {
            "$ ".to_owned()
        }
    }

    /// Returns the working directory for display, with Kafka's `bin` directory shortened to `bin`.
    fn shown_directory(&self) -> &str {
        if self.directory == BIN {
            "bin"
        } else {
            &self.directory
        }
    }

    /// Puts a line on the screen.
    fn show(&mut self, kind: LineKind, line: &str) {
        if self.lines.len() == LINES_MAX {
            self.lines.pop_front();
        }
        self.lines.push_back(LineView {
            kind,
            text: line.to_owned(),
        });
    }

    /// Handles a typed line: passes it to the running program, queues it if the terminal is busy,
    /// or runs it as a command. In a list such as `a; b`, only `a` starts here;
    /// `Terminal::run_next` starts the rest.
    pub fn line(&mut self, world: &mut Machines, files: &mut Files, text: &str, dialect: Dialect) {
        if dialect >= Dialect::Third && text.contains('\n') {
            return self.paste(world, text, dialect);
        }

        let prompt = self.prompt(world);
        if !self.is_reading_input(world) {
            self.print_typed(LineKind::Input, &prompt, text);
            let typed_ahead = self
                .ahead
                .iter()
                .filter(|line| line.origin == Origin::Keyboard);
            if typed_ahead.count() < AHEAD_MAX {
                self.ahead.push_back(Line {
                    text: text.to_owned(),
                    dialect,
                    origin: Origin::Keyboard,
                });
            }
            return;
        }

        if let Some(id) = self.process() {
            self.print_typed(LineKind::Input, &prompt, text);
            self.named_topic = self.option("--topic");
            return world.tell(id, ToolEvent::Line(text.to_owned().into()));
        }

        let begun = self.unfinished.take();
        let text = if begun.is_none() && dialect >= Dialect::Third {
            without_prompt(text)
        } else {
            text
        };
        self.print_typed(
            if begun.is_some() {
                LineKind::Input
            } else {
                LineKind::Prompt
            },
            &prompt,
            text,
        );

        self.dialect = if begun.is_some() && dialect == Dialect::First {
            Dialect::Second
        } else {
            dialect
        };

        let text = begun.map_or_else(|| text.to_owned(), |begun| format!("{begun}\n{text}"));
        if self.dialect < Dialect::Third || !text.contains("$?") {
            self.exit_code = Some(0);
        }
        match self.read_command(&text) {
            Ok(()) => self.run_next(world, files),
            Err(SyntaxError::Unfinished)
                if self.dialect != Dialect::First && text.len() < COMMAND_BYTES_MAX =>
            {
                if !text.contains('\n') && self.ahead.is_empty() {
                    self.explain(
                        "명령이 다음 줄로 이어집니다. 취소는 Ctrl C입니다.",
                        "The command continues on the next line. Ctrl C cancels it.",
                    );
                }
                self.unfinished = Some(text);
            }
            Err(error) => self.report_syntax_error(error),
        }
    }

    /// Returns whether the terminal is ready for a new command: none is running or partly entered.
    pub fn is_at_prompt(&self) -> bool {
        self.running.is_none() && self.unfinished.is_none()
    }

    /// Tells whether the next typed line goes to the running program's standard input rather than
    /// to the shell.
    pub(crate) fn feeds_program(&self, world: &Machines) -> bool {
        self.running.is_some() && self.is_reading_input(world)
    }

    /// Parses a shell command line and queues its commands for execution.
    fn read_command(&mut self, text: &str) -> Result<(), SyntaxError> {
        if self.dialect >= Dialect::Third {
            let script = syntax::parse(text)?;
            if self.has_more_options() {
                return Err(SyntaxError::Unfinished);
            }
            self.queue_front(script);
            return Ok(());
        }

        let pipelines = released::parse(text, self.dialect)?;
        if self.dialect == Dialect::First && released::has_newer_command(&pipelines) {
            self.fail(127, &format!("{text}: command not found"));
        } else {
            self.pending = pipelines
                .into_iter()
                .map(|pipeline| Step::Pipeline(Pending::new(pipeline)))
                .collect();
        }
        Ok(())
    }

    /// Prints a shell syntax error, and sets exit code 2. Adds a hint if the user left a
    /// placeholder such as `<topic>` in the command.
    fn report_syntax_error(&mut self, error: SyntaxError) {
        if error == SyntaxError::Placeholder {
            self.explain(
                "<…> 자리에는 실제 값을 씁니다. 이 클러스터의 주소는 localhost:9092입니다.",
                "Replace <…> with a value. This cluster is at localhost:9092.",
            );
        }
        self.fail(2, &error.to_string());
    }

    /// Whether the shell or its program is reading input now.
    fn is_reading_input(&self, world: &Machines) -> bool {
        let reads = |id| {
            world
                .program(id)
                .is_some_and(|program| program.job.reads_input())
        };
        self.editor.is_none() && !self.pipe.has_input && self.process().is_none_or(reads)
    }

    /// Echoes a typed line after its prompt.
    fn print_typed(&mut self, kind: LineKind, prompt: &str, text: &str) {
        let typed = format!("{prompt}{text}");
        self.print(kind, if typed.is_empty() { " " } else { &typed });
    }

    /// Prints `reason` as an error, and sets the command's exit code.
    fn fail(&mut self, code: i32, reason: &str) {
        self.exit_code = Some(code);
        self.print(LineKind::Err, reason);
    }

    /// Runs the built-in command or tool that the first word names.
    fn run_command(&mut self, world: &mut Machines, files: &mut Files, words: &[String]) {
        let Some((command, arguments)) = words.split_first() else {
            return;
        };
        let has_run = match self.dialect {
            Dialect::Third | Dialect::Current => self.run_current_builtin(world, files, words),
            _ => self.legacy_command(world, files, words),
        };
        if has_run {
            return;
        }

        let name = command.rsplit('/').next().unwrap_or(command);
        let tool = name.strip_suffix(".sh").unwrap_or(name);
        match tool {
            STORAGE => return self.storage(world, files, arguments),
            RUN_CLASS => return self.run_class(world, files, words),
            DUMP_LOG => return self.dump_log(world, files, arguments),
            ZOOKEEPER_SHELL => return self.start_tool(world, files, tool, arguments),
            tool if TOOLS.contains(&tool) => return self.start_tool(world, files, tool, arguments),
            "ottla"
                if let [command, rest @ ..] = arguments
                    && BALANCER_COMMANDS.contains(&&**command) =>
            {
                return self.start_tool(world, files, command, rest);
            }
            tool if self.start_service_command(world, files, tool, arguments) => return,
            _ => {}
        }

        match name {
            "help" | "도움말" => self.help(arguments.first().map_or("", String::as_str)),
            "python" | "python3" => self.python(world, files, arguments),
            "ottla" if arguments.first().is_some_and(|word| word == "lag") => {
                self.print(LineKind::Out, &files.lag);
            }
            "ottla" => {
                self.fail(127, "ottla: the playground has ottla lag, status, remove, replicas and sql");
            }
            "clear" => self.lines.clear(),
            "pwd" => {
                let directory = self.directory.clone();
                self.print(LineKind::Out, &directory);
            }
            "vi" | "vim" | "nano" => self.edit(world, files, arguments.last()),
            "jps" => self.jps(world, arguments),
            "kill" => self.kill(world, files, arguments),
            "pkill" => self.pkill(world, files, arguments),
            "kafka-server-stop.sh" => self.server_stop(world, files, arguments),
            "seq" => self.seq(arguments),
            "sleep" => self.sleep(world, arguments),
            "undo" => self.explain(
                "되돌릴 입력이 없습니다. undo는 한 줄에 혼자 쓰고, 실제 클러스터에서는 동작하지 않습니다.",
                "Nothing to undo. undo stands alone on its line, and cannot rewind a real cluster.",
            ),
            "sim" if arguments.first().is_some_and(|word| word == "consumer") => {
                self.consumer(world, files, &arguments[1..]);
            }
            "sim" if arguments.first().is_some_and(|word| word == "producer") => {
                self.producer(world, files, &arguments[1..]);
            }
            "sim" if arguments.first().is_some_and(|word| word == "transaction") => {
                self.transaction(world, &arguments[1..]);
            }
            "sim" if arguments.first().is_some_and(|word| word == "streams") => self.example(world, words),
            "sim" => match sim_command::run(world, files, arguments) {
                Ok(()) => {}
                Err(SimError::Usage) => self.usage("sim", sim_command::HELP, arguments),
                Err(SimError::Refused(reason)) => self.fail(2, &reason),
            },
            _ => self.report_command_not_found(command, tool),
        }
    }

    /// Starts a Kafka tool, giving it the files that its arguments name.
    fn start_tool(
        &mut self,
        world: &mut Machines,
        files: &Files,
        tool: &str,
        arguments: &[String],
    ) {
        let arguments = &match self.dialect {
            Dialect::Third | Dialect::Current => {
                let mut arguments = self.replace_tutorial_addresses(world, files, arguments);
                if tool == benchmarks::PRODUCER_PERF_TEST && self.dialect == Dialect::Current {
                    self.shorten_benchmark(&mut arguments);
                }
                self.adapt_tutorial_arguments(tool, arguments)
            }
            _ => released::without_default_host(arguments),
        };
        let mut environment = Environment {
            current_directory: self.directory.clone(),
            waiting_max: Some(WAITING_MAX),
            ..Environment::default()
        };

        for word in arguments {
            let path = word.split_once('=').map_or(word.as_str(), |(_, path)| path);
            if let Some(content) = self.read(world, files, path) {
                let names = [path.to_owned(), absolute(&self.directory, path)];
                environment
                    .files
                    .extend(names.map(|path| (path, content.clone())));
            }
        }

        // The controllers speak ZooKeeper's protocol, from its first use on.
        if tool == ZOOKEEPER_SHELL
            && let Err(reason) = world.open_zookeeper()
        {
            return self.fail(1, &reason);
        }

        match ottla_tools::start(tool, arguments, &environment, world.rng()) {
            None => self.print_exit(Exit::not_found(tool)),
            Some(Ok(machine)) => self.spawn(world, tool, Job::Tool(machine), arguments),
            Some(Err(exit)) if arguments.iter().any(|word| word == "--help") => {
                self.print_exit(exit);
            }
            Some(Err(exit)) => self.report_rejected_arguments(exit),
        }
    }

    /// Starts `job` in the simulation as this terminal's running program, under the name `tool`.
    fn spawn(&mut self, world: &mut Machines, tool: &str, job: Job, arguments: &[String]) {
        // A real cluster has no hosts in this world, and its own names.
        let is_on_host = !self.inside && world.hosts().next().is_some();
        let mut program = ToolProgram::new(job, is_on_host);
        program.is_kafka_tool = TOOLS.contains(&tool);
        let id = world.spawn(program);
        self.arguments = arguments.to_vec();
        self.stopping = None;
        self.starts_daemon = false;
        self.feeding = Feeding::NotBegun;
        self.named_topic = self.option("--topic");
        if self.ran.len() == PROGRAMS_MAX {
            self.ran.remove(0);
        }

        self.ran.push(id);
        self.exit_code = None;
        self.running = Some((id, tool.to_owned()));
    }

    /// Prints the output and records the exit code of a command that finished immediately, as on a
    /// usage error.
    fn print_exit(
        &mut self,
        Exit {
            stdout,
            stderr,
            code,
        }: Exit,
    ) {
        self.print(LineKind::Out, &stdout);
        self.print(LineKind::Err, &stderr);
        self.exit_code = Some(code);
    }

    /// Handles Ctrl-C: abandons the current command line and interrupts the running program.
    pub fn interrupt(&mut self, world: &mut Machines) {
        self.show(LineKind::Out, "^C");
        self.abandon_line();
        self.discard_typeahead(world);
        if let Some(id) = self.process() {
            world.tell(id, ToolEvent::Interrupt);
        }
    }

    /// Handles Ctrl-D: signals the end of input to the running program.
    pub(crate) fn end_of_input(&mut self, world: &mut Machines) {
        if let Some(id) = self.process() {
            world.tell(id, ToolEvent::EndOfInput);
        }
    }

    /// Saves `reading`, the records that a console consumer has printed, in the terminal's history
    /// of recent consumers. If the last entry is from the same consumer process, `reading` replaces
    /// it.
    fn store_printed_records(&mut self, reading: Reading) {
        self.readings.pop_if(|last| last.process == reading.process);
        self.readings.push(reading);
        self.readings
            .drain(..self.readings.len().saturating_sub(PROGRAMS_MAX));
    }

    /// Prints `Killed` for the running program, and returns its name with exit code 137. Returns
    /// `None` if no program was running.
    fn report_killed(&mut self, files: &mut Files) -> Option<(String, i32)> {
        let (_, name) = self.running.take()?;
        self.partial.clear();
        self.exit_code = Some(137);
        self.close(files);
        self.fail(137, "Killed");
        Some((name, 137))
    }

    /// Prints any new output of the terminal's running program. Returns the program's name and exit
    /// code once it has exited.
    pub fn listen(&mut self, world: &mut Machines, files: &mut Files) -> Option<(String, i32)> {
        self.watch_stop(world, files);
        let id = self.process()?;
        let Some(program) = world.program_mut(id) else {
            return self.report_killed(files);
        };
        let ended = program.exit_code();
        if ended.is_none() && program.output.stdout.is_empty() && program.output.stderr.is_empty() {
            return None;
        }

        if let Job::Tool(Tool::ConsoleConsumer(consumer)) = &program.job {
            self.store_printed_records(Reading {
                process: id,
                is_on_host: program.is_on_host,
                group: consumer.group(),
                records: consumer.first_read().to_vec(),
            });
        }

        let Output { stdout, stderr, .. } = std::mem::take(&mut program.output);
        let text = std::mem::take(&mut self.partial) + &stdout;
        let (whole, rest) = match text.rsplit_once('\n') {
            Some((whole, rest)) => (whole, rest),
            None => ("", text.as_str()),
        };

        // The prompt of a program stands before its input line, not among its output.
        self.print(LineKind::Out, whole);
        self.partial = rest.trim_start_matches('>').to_owned();
        self.print(LineKind::Err, &stderr);
        if ended.is_none() && self.take_broken_pipe() {
            world.tell(id, ToolEvent::Interrupt);
        }

        let code = ended?;
        let partial = std::mem::take(&mut self.partial);
        self.print(LineKind::Out, &partial);
        world.reap(id);
        self.exit_code = Some(code);
        self.close(files);
        let (_, name) = self.running.take()?;
        self.await_daemon(world);
        Some((name, code))
    }
}
