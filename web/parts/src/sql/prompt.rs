//! [`Prompt`]: `ksql` and `ottla sql`, which carry out one statement after another.

use std::collections::VecDeque;

use ottla_base::rng::Rng;
use ottla_base::time::Instant;
use ottla_client::LinkEffect;
use ottla_playground::parts::Process;
use ottla_sql::printer::shown_lines;
use ottla_sql::syntax;
use ottla_tools::{ToolCx, ToolEvent};

use super::options::Options;
use super::server::ServerState;
use super::statement::{Context, RunningStatement};
use crate::earliest;

/// The interval between ticks while a statement waits.
const LOOK_MS: i64 = 50;
/// The size limit of a statement that still lacks its semicolon.
const TYPED_BYTES_MAX: usize = 64 << 10;
const HELP: &str = "\
A statement ends with a semicolon, and Ctrl C ends a query.
  SHOW TOPICS;                        also STREAMS, TABLES, QUERIES, FUNCTIONS
  DESCRIBE `a-topic`;                 its columns
  SELECT * FROM `a-topic` LIMIT 10;   the records that are there
  SELECT * FROM s EMIT CHANGES;       those that come; all after SET 'auto.offset.reset'='earliest';
  PRINT 'a-topic' FROM BEGINNING;     keys and values, whatever their format
  CREATE STREAM s (item STRING) WITH (KAFKA_TOPIC='a-topic', VALUE_FORMAT='JSON');
  INSERT INTO s VALUES ('tea');
  CREATE TABLE t AS SELECT item, COUNT(*) AS n FROM s GROUP BY item;
  output table|csv|json    help    exit
";

/// The playground's `ksql` or `ottla sql` process, which runs one statement after another.
#[derive(Clone, Debug)]
pub(super) struct Prompt {
    pub(super) cx: Context,
    /// The lines of a statement that goes on.
    typed: String,
    /// The queued statements, each with the number of its first line.
    statements: VecDeque<(String, usize)>,
    work: Option<RunningStatement>,
    /// Whether all input is known, so that the program exits after its last statement or its first
    /// error.
    is_script: bool,
    has_begun: bool,
    exit_code: Option<i32>,
}

impl Prompt {
    /// Creates the playground's SQL command-line client, and queues the statements of the script in
    /// `options`, if there is one.
    pub(super) fn new(mut options: Options, server: Option<ServerState>, rng: Rng) -> Self {
        let script = options.script.take();
        let mut prompt = Self {
            cx: Context::new(options, server, rng),
            is_script: script.is_some(),
            typed: script.unwrap_or_default(),
            statements: VecDeque::new(),
            work: None,
            has_begun: false,
            exit_code: None,
        };
        prompt.queue_typed_statements();
        prompt
    }

    /// Tells whether this prompt is running a push query or a `PRINT` statement.
    pub(super) fn is_following(&self) -> bool {
        self.work
            .as_ref()
            .is_some_and(RunningStatement::is_following)
    }

    /// Splits the typed SQL into statements, and queues them for execution. At an interactive
    /// prompt, but not in a script, nothing is queued until the last statement is complete.
    fn queue_typed_statements(&mut self) {
        let pieces = syntax::split(&self.typed);
        if self.is_script || pieces.iter().all(|piece| piece.complete) {
            self.statements.extend(
                pieces
                    .iter()
                    .map(|piece| (piece.text.to_owned(), piece.line)),
            );
            self.typed.clear();
        }
    }

    /// Handles one line of input: a built-in command such as `exit`, or more SQL text.
    fn handle_line(&mut self, tool: &mut ToolCx<'_>, line: &str) {
        let words = line.trim().trim_end_matches(';').to_ascii_lowercase();
        match words.split_whitespace().collect::<Vec<_>>()[..] {
            ["exit" | "quit" | "\\q"] => {
                self.is_script = true;
                self.typed = String::new();
            }
            ["help" | "?" | "도움말"] if self.typed.is_empty() => tool.output.stdout += HELP,
            ["clear" | "history"] if self.typed.is_empty() => {
                tool.output.stderr += &format!("The prompt of the tab has no {words}.\n");
            }
            ["output", format] if self.typed.is_empty() => match format.parse() {
                Ok(format) => self.cx.format = format,
                Err(choices) => tool.output.stderr += &format!("{choices}\n"),
            },
            _ if self.typed.len() + line.len() > TYPED_BYTES_MAX => {
                self.typed.clear();
                tool.output.stderr +=
                    &format!("A statement in the tab has at most {TYPED_BYTES_MAX} bytes.\n");
            }
            _ => self.typed.extend([line, "\n"]),
        }
        self.queue_typed_statements();
    }

    /// Handles Ctrl-C at the SQL prompt: stops the running statement and discards pending input. A
    /// script exits with code 130.
    fn interrupt(&mut self, tool: &mut ToolCx<'_>) {
        let was_idle = self.typed.is_empty() && self.work.is_none();
        tool.output.stdout += match self.work.take() {
            Some(_) => "Query terminated\n",
            None if was_idle => "Type exit to leave.\n",
            None => "",
        };
        (self.typed, self.statements) = Default::default();
        self.cx.end_statement();
        self.exit_code = self.is_script.then_some(130);
    }

    /// Runs the queued statements until one has to wait or fails, or none is left. A failure drops
    /// the rest.
    fn run_statements(&mut self, tool: &mut ToolCx<'_>) {
        loop {
            let next = || {
                self.statements
                    .pop_front()
                    .map(|(text, line)| RunningStatement::new(text, line, tool.now.monotonic))
            };
            let Some(mut work) = self.work.take().or_else(next) else {
                break;
            };

            match work.advance(&mut self.cx, tool.output) {
                Ok(false) => return self.work = Some(work),
                Ok(true) => self.cx.end_statement(),
                Err(error) => {
                    tool.output
                        .stderr
                        .extend([&*shown_lines(&work.format_error(&error)), "\n"]);
                    self.cx.end_statement();
                    self.statements.clear();
                    return self.exit_code = self.is_script.then_some(1);
                }
            }
        }
        self.exit_code = self.exit_code.or(self.is_script.then_some(0));
    }
}

impl Process for Prompt {
    fn fork(&self) -> Box<dyn Process> {
        Box::new(self.clone())
    }

    fn class(&self) -> &'static str {
        "Ksql"
    }

    fn handle(&mut self, tool: &mut ToolCx<'_>, event: ToolEvent) {
        self.cx.now = tool.now;
        if !std::mem::replace(&mut self.has_begun, true) && !self.is_script {
            tool.output.stdout +=
                "A statement ends with a semicolon. Type help for examples, and exit to leave.\n";
        }

        match event {
            ToolEvent::Link(event) => self.cx.receive(event),
            ToolEvent::Line(line) if !self.is_script => {
                self.handle_line(tool, &String::from_utf8_lossy(&line));
            }
            ToolEvent::Interrupt => self.interrupt(tool),
            ToolEvent::EndOfInput => {
                self.is_script = true;
                self.queue_typed_statements();
            }
            ToolEvent::Line(_) | ToolEvent::Tick => {}
        }

        self.cx.tick(tool);
        self.run_statements(tool);
        self.cx.transmit(tool);
    }

    fn deadline(&self) -> Option<Instant> {
        let look = self
            .work
            .as_ref()
            .map(|_| self.cx.now.monotonic.plus_ms(LOOK_MS));
        earliest(self.cx.now, self.cx.deadlines().into_iter().chain([look]))
    }

    fn take_effects(&mut self) -> Vec<LinkEffect> {
        std::mem::take(&mut self.cx.links.effects)
    }

    fn exit_code(&self) -> Option<i32> {
        self.exit_code
    }

    fn prompt(&self) -> Option<&'static str> {
        let prompt = match (self.typed.is_empty(), self.cx.has_server) {
            (true, true) => "ksql> ",
            (true, false) => "sql> ",
            (false, _) => "   > ",
        };
        (self.work.is_none() && !self.is_script).then_some(prompt)
    }
}
