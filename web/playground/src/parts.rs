//! The seam for Connect and SQL, which are too large for the engine that every visitor loads.
//!
//! The shell knows only the names of their commands. A playground without [`Parts`] counts each
//! need of them, so that a page can fetch its larger engine and replay the session there.

mod board;
mod host;

use std::any::Any;
use std::fmt::Debug;

use ottla_base::small_map::SmallMap;
use ottla_base::time::Instant;
use ottla_client::LinkEffect;
use ottla_tools::{Exit, ToolCx, ToolEvent};

pub use self::board::{Board, Boards, Card, Phrase};
pub use self::host::{Host, Sight};
pub use crate::files::{BYTES_MAX as FILES_BYTES_MAX, Files};
use crate::job::Job;
use crate::nodes::CONFIG;
pub use crate::shell::{BIN, locate};
use crate::{Goal, LineKind, LineView, View};

/// The scripts in Kafka's `bin`, without `.sh`.
pub(crate) const SCRIPTS: [&str; 2] = ["connect-distributed", "connect-standalone"];
/// The other commands. `sql` is one only behind `ottla`.
pub(crate) const PROGRAMS: [&str; 3] = ["curl", "ksql", "ksql-server-start"];

const NOT_LOADED: &str =
    "Connect and SQL could not be loaded. They need the network once: try again when it is back";

/// The goals that parts judge. `N` is a number, and other capitals are names.
const GOALS: [&str; 10] = [
    "workers GROUP N",
    "taken-over GROUP",
    "piped FILE COPY N",
    "declared TOPIC",
    "pushed TOPIC N",
    "pulled TOPIC",
    "batch-view TOPIC",
    "speed-view TOPIC",
    "replayed-view TOPIC",
    "views-agree TOPIC",
];

/// The sample files in Kafka's `config`.
const SAMPLES: [(&str, &str); 4] = [
    (
        "connect-distributed",
        include_str!("parts/connect-distributed.properties"),
    ),
    (
        "connect-standalone",
        include_str!("parts/connect-standalone.properties"),
    ),
    (
        "connect-file-source",
        include_str!("../../../server/deploy/config/connect-file-source.properties"),
    ),
    (
        "connect-file-sink",
        include_str!("../../../server/deploy/config/connect-file-sink.properties"),
    ),
];

/// The playground's optional components, Connect and SQL. An implementation starts their processes
/// and holds the state that they share.
pub trait Parts: Debug + Send {
    /// Clones the shared state of the playground's Connect and SQL components, for a checkpoint of
    /// the simulation.
    fn fork(&self) -> Box<dyn Parts>;

    /// Starts a command's process, or returns its output if it exits at once.
    fn start(&mut self, host: &mut Host<'_>, command: &Command) -> Result<Box<dyn Process>, Exit>;

    /// Performs the pending I/O of the simulated Connect and SQL processes: their clients'
    /// requests, their responses and their file writes. It runs after every simulation event.
    fn exchange(&mut self, host: &mut Host<'_>);

    /// Fills the empty Connect and SQL tabs in `boards` with the state of the running processes.
    /// `cluster` supplies the topics.
    fn draw(&self, sight: Sight<'_>, cluster: &View, boards: &mut Boards);

    /// Tells whether the learner has met a playground lesson's goal about Connect or SQL. `goal` is
    /// the goal's condition split into words, with its syntax already checked.
    fn holds(&self, sight: Sight<'_>, cluster: &View, goal: &[&str]) -> bool;
}

/// A running Connect or SQL program in the playground, driven by events.
pub trait Process: Any + Debug + Send {
    /// Clones this process, for a checkpoint of the playground's simulation.
    fn fork(&self) -> Box<dyn Process>;

    /// Returns the Java class name under which `jps` lists the process.
    fn class(&self) -> &'static str;

    /// Handles one event; the first is a `Tick`.
    fn handle(&mut self, cx: &mut ToolCx<'_>, event: ToolEvent);

    /// Returns the time of the next tick.
    fn deadline(&self) -> Option<Instant>;

    /// The connections to open or close and the requests to send, since the last call.
    fn take_effects(&mut self) -> Vec<LinkEffect>;

    /// Returns the process's exit code, or `None` while it runs.
    fn exit_code(&self) -> Option<i32>;

    /// Returns the prompt to show while the process waits for an input line.
    fn prompt(&self) -> Option<&'static str> {
        None
    }
}

/// A Connect or SQL command, as it was typed in a terminal.
#[derive(Clone, Debug)]
pub struct Command {
    /// The command's name, without a path, `ottla` or `.sh`.
    pub name: String,
    pub arguments: Vec<String>,
    /// The terminal's working directory.
    pub directory: String,
    /// The texts of the files that arguments name, by the names as they were typed.
    pub files: SmallMap<String, String>,
}

/// The state of a Connect or SQL command in a terminal: waiting to start, running or ended.
#[derive(Clone, Debug)]
pub enum PartJob {
    /// A command that has not started yet, with the input received so far.
    Typed(Command, Vec<ToolEvent>),
    Running(Box<dyn Process>),
    Ended(i32),
}

/// A holder for the playground's Connect and SQL components, which may not be loaded. It counts how
/// often a command or lesson found them missing.
#[derive(Clone, Debug, Default)]
pub(crate) struct PartsSlot {
    pub(crate) parts: Option<Box<dyn Parts>>,
    /// The number of commands and lessons that needed the parts while they were not loaded.
    pub(crate) misses: u32,
}

impl PartsSlot {
    /// Carries out the pending work of the playground's Connect and SQL services. It starts the
    /// commands newly typed in terminals, and delivers the requests that their processes have sent
    /// to each other.
    pub(crate) fn serve(&mut self, mut host: Host<'_>) {
        while let Some((id, command, input)) = host.next_pending_command() {
            let started = match &mut self.parts {
                Some(parts) => parts.start(&mut host, &command),
                None => {
                    self.misses += 1;
                    Err(unavailable_command_exit(&command.name, host.is_simulated()))
                }
            };
            host.install_process(id, started, input);
        }

        if let Some(parts) = &mut self.parts {
            parts.exchange(&mut host);
        }
    }

    /// Asks for the playground's lazily loaded Connect and SQL code, if a lesson's `goals` need it
    /// and it is not loaded yet.
    pub(crate) fn expect<'a>(&mut self, mut goals: impl Iterator<Item = &'a Goal>) {
        self.misses +=
            u32::from(self.parts.is_none() && goals.any(|goal| matches!(goal, Goal::Part(_))));
    }

    /// Returns whether a lesson's goal about Connect or SQL is met; false if they are not loaded.
    pub(crate) fn holds(&self, sight: Sight<'_>, cluster: &View, goal: &str) -> bool {
        let words: Vec<_> = goal.split_whitespace().collect();
        self.parts
            .as_ref()
            .is_some_and(|parts| parts.holds(sight, cluster, &words))
    }

    /// Builds the contents of the playground's Connect and SQL tabs, or placeholders if those
    /// services are not loaded.
    pub(crate) fn boards(&self, sight: Sight<'_>, cluster: &View) -> Boards {
        let mut boards = Boards::placeholder();
        if let Some(parts) = &self.parts {
            parts.draw(sight, cluster, &mut boards);
        }
        boards
    }
}

/// Builds the error output and exit code 127 for a Connect or SQL command that is not loaded, or
/// cannot run against a real cluster.
fn unavailable_command_exit(name: &str, is_simulated: bool) -> Exit {
    let reason = if is_simulated {
        NOT_LOADED
    } else {
        "this page runs it only on the playground's own cluster. Run it on your computer"
    };
    Exit {
        stdout: String::new(),
        stderr: format!("{name}: {reason}\n"),
        code: 127,
    }
}

/// Adapts `view` for display while the playground downloads its Connect and SQL code. A terminal
/// ends with a "Loading" notice at its first command that has missed them, since the rest will run
/// again. Returns `None` if no terminal has such a command.
pub fn while_loading(mut view: View) -> Option<View> {
    let has_missed =
        |line: &LineView| line.kind == LineKind::Err && line.text.ends_with(NOT_LOADED);
    let news = [
        (LineKind::Korean, "Connect와 SQL을 내려받는 중입니다…"),
        (LineKind::English, "Loading Connect and SQL…"),
    ];
    let mut is_loading = false;
    for terminal in &mut view.terminals {
        if let Some(at) = terminal.lines.iter().position(has_missed) {
            is_loading = true;
            terminal.lines.truncate(at);
            terminal.lines.extend(news.map(|(kind, text)| LineView {
                kind,
                text: text.to_owned(),
            }));
        }
    }
    is_loading.then_some(view)
}

impl PartJob {
    /// Returns the job's process, or `None` if it is not running.
    pub(crate) fn process(&self) -> Option<&dyn Process> {
        if let Self::Running(process) = self {
            Some(&**process)
        } else {
            None
        }
    }

    /// Passes an event to the running Connect or SQL program. The event is queued if the program
    /// has not started yet, and dropped if it has exited.
    pub(crate) fn handle(&mut self, cx: &mut ToolCx<'_>, event: ToolEvent) {
        match self {
            Self::Typed(_, input) => input.push(event),
            Self::Running(process) if process.exit_code().is_none() => process.handle(cx, event),
            Self::Running(_) | Self::Ended(_) => {}
        }
    }

    /// Returns when the Connect or SQL command's process next needs a tick. Returns `None` if it
    /// needs none or is not running.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.process()
            .filter(|process| process.exit_code().is_none())?
            .deadline()
    }

    /// Takes the pending network operations of the Connect or SQL program. There are none unless it
    /// is running.
    pub(crate) fn take_effects(&mut self) -> Vec<LinkEffect> {
        if let Self::Running(process) = self {
            process.take_effects()
        } else {
            Vec::new()
        }
    }

    /// Returns the exit code of this playground Connect or SQL program, or `None` if it has not
    /// exited.
    pub(crate) fn exit_code(&self) -> Option<i32> {
        if let Self::Ended(code) = self {
            Some(*code)
        } else {
            self.process()?.exit_code()
        }
    }
}

impl Job {
    /// Returns the process behind this terminal job if it runs a Connect or SQL program. These
    /// optional components of the playground are called parts.
    pub(crate) fn part(&self) -> Option<&dyn Process> {
        if let Self::Part(job) = self {
            job.process()
        } else {
            None
        }
    }
}

impl Clone for Box<dyn Parts> {
    fn clone(&self) -> Self {
        self.fork()
    }
}

impl Clone for Box<dyn Process> {
    fn clone(&self) -> Self {
        self.fork()
    }
}

/// Resolves a path against a directory.
pub fn absolute(directory: &str, path: &str) -> String {
    crate::shell::absolute(directory, path)
}

/// The files that a playground begins with.
pub(crate) fn sample_files() -> Files {
    let mut files = Files::default();
    for (name, text) in SAMPLES {
        files
            .write(format!("{CONFIG}/{name}.properties"), text.to_owned())
            .expect("the samples are small");
    }

    for (path, text) in crate::python::SAMPLES {
        files
            .write(path.to_owned(), text.to_owned())
            .expect("the samples are small");
    }
    files
}

/// Tells whether Connect or SQL keeps its own state in this topic. The page collapses such topics.
pub(crate) fn is_internal(topic: &str) -> bool {
    ["connect-configs", "connect-offsets", "connect-status"].contains(&topic)
        || topic.starts_with("_ottla-sql-")
}

/// Parses a lesson goal (a condition that the learner must bring about) for Connect or SQL. Returns
/// `None` if the first word names no such goal, and an error if its arguments are wrong.
pub(crate) fn parse_goal(text: &str) -> Option<Result<Goal, String>> {
    let words: Vec<_> = text.split_whitespace().collect();
    let form = GOALS
        .iter()
        .find(|form| form.split(' ').next() == words.first().copied())?;
    let fits = |(place, word): (&str, &&str)| place != "N" || word.parse::<usize>().is_ok();
    Some(
        if form.split(' ').count() == words.len() && form.split(' ').zip(&words).all(fits) {
            Ok(Goal::Part(words.join(" ")))
        } else {
            Err(format!("{text}: it is written as `{form}`"))
        },
    )
}

#[cfg(test)]
mod tests {
    use crate::{Goal, Session, type_lines};

    #[test]
    fn a_goal_of_a_part_has_its_form() {
        assert_eq!("workers  g 2".parse(), Ok(Goal::Part("workers g 2".into())));
        for wrong in ["workers g", "workers g two", "workers g 2 3"] {
            assert!(
                wrong
                    .parse::<Goal>()
                    .unwrap_err()
                    .ends_with("`workers GROUP N`"),
                "{wrong}"
            );
        }
    }

    #[test]
    fn without_parts_their_commands_are_counted_and_refused() {
        let mut session = Session::new(1);
        let lines = [
            "cat config/connect-file-sink.properties",
            "ksql",
            "ottla sql",
            "bin/connect-standalone.sh",
        ];
        type_lines(&mut session, &lines.map(str::to_owned));
        assert_eq!(session.missed_parts(), 3);

        let terminal = &session.view().terminals[0];
        assert!(
            terminal
                .lines
                .iter()
                .any(|line| line.text == "topics=connect-test")
        );
        assert_eq!(terminal.exit_code, Some(127));

        let mut loading = super::while_loading(session.view()).unwrap();
        let lines = &mut loading.terminals[0].lines;
        assert_eq!(lines.pop().unwrap().text, "Loading Connect and SQL…");
        assert!(lines.iter().all(|line| line.kind != crate::LineKind::Err));
    }
}
