//! [`Playground`]: a world with terminals, as a page shows it.
//!
//! Everything a user does is an [`Input`] at an instant, so that a session is its seed and its
//! inputs.

#![warn(unreachable_pub)]

mod annotations;
mod attached;
mod cards;
mod clients;
#[cfg(test)]
mod consumer_tests;
mod cuts;
mod deliveries;
mod files;
mod frames;
mod goal;
mod groups;
mod headline;
mod history;
mod inspect;
mod job;
mod lesson;
mod logs;
mod losses;
mod moments;
mod nodes;
mod observations;
mod operation;
pub mod own_files;
pub mod parts;
mod program;
pub mod python;
mod receipts;
mod recording;
mod removals;
mod scaling;
mod session;
mod shell;
mod sim_command;
mod sketch;
mod streams;
mod transactor;
mod verdicts;
mod view;
pub mod visitor;

pub use annotations::{Annotations, LogAnnotation};
pub use attached::{Attached, Line};
pub use clients::{ClientView, PositionView};
pub use frames::FieldView;
pub use goal::Goal;
pub use groups::GroupPast;
pub use headline::{Headline, Wording};
pub use history::{HistoryView, SaidView};
pub use inspect::{Detail, FrameView, Subject};
pub use lesson::check::{Outcome, Verdict, check};
pub use lesson::course::{Chapter, Course, Entry};
pub use lesson::guide::{Example, Guide, Typed};
pub use lesson::{
    About, Lesson, LessonFault, LessonText, Prediction, ProgressView, type_lines, type_slowly,
};
pub use losses::LossView;
pub use moments::{DeedKind, DeedView, Event, Moment, MomentKind};
pub use nodes::NodeLayout;
pub use operation::Operation;
use ottla_base::time::{Instant, Timestamp};
use ottla_log::MemoryStore;
use ottla_node::broker::cluster_view::is_internal;
use ottla_node::trace::TraceEvent;
use ottla_protocol::Uuid;
use ottla_sim::{Network, World, WorldConfig};
pub use recording::{Branches, Recorded, Recording, from_base64url, to_base64url};
use serde::{Deserialize, Serialize};
pub use session::Handover;
pub use session::{Session, TimelineView};
pub use sketch::{Shape, Sheet, Sketch};
pub use streams::view::{ApplicationView, StoreView, SubtopologyView, TaskView};
pub use view::{
    BrokerView, CellView, EdgeView, EditorView, Fate, FlightView, GroupView, LineKind, LineView,
    MemberView, MessageKind, OffsetView, PartitionView, Place, ReplicaView, TerminalView,
    TopicView, View,
};

use self::files::Files;
use self::groups::GroupPasts;
use self::lesson::Progress;
use self::losses::Losses;
use self::moments::Watcher;
use self::program::ToolProgram;
pub use self::shell::Dialect;
use self::shell::Terminal;
use self::verdicts::Verdicts;

/// Terminals that a playground opens at most.
const TERMINALS_MAX: usize = 8;
/// The exit code of an interrupted program.
const INTERRUPTED: i32 = 130;
/// The exit code of a killed program.
const KILLED: i32 = 137;
/// Letters of a command that a timeline remembers.
const COMMAND_MAX: usize = 100;

/// Slow enough that stopping the clock catches frames in flight.
const NETWORK: Network = Network {
    delay_min_us: 1_500,
    delay_max_us: 6_000,
    loss_percent: 0,
};
/// The default number of brokers.
const BROKERS: u8 = 3;

/// A user's action in the playground, such as typing a line, saving a file or stopping a broker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Input {
    /// A line was typed into a terminal, or several were pasted together.
    Line { terminal: u8, text: String },
    /// Ctrl-C in a terminal.
    Interrupt { terminal: u8 },
    /// Ctrl-D in a terminal.
    EndOfInput { terminal: u8 },
    /// Opens a terminal.
    OpenTerminal { terminal: u8 },
    /// Applies an operation to a broker. It is ignored if the broker's state does not allow it.
    Operate { broker: i32, operation: Operation },
    /// Begins a lesson with its goals and its forbidden conditions.
    Learn { goals: Vec<Goal>, forbid: Vec<Goal> },
    /// Closes a terminal's editor, and writes the text to its file if there is one.
    Save { terminal: u8, text: Option<String> },
    /// A terminal is closed, and its program interrupted. The last one stays open.
    CloseTerminal { terminal: u8 },
    /// A line of a link whose shell knew less than today's.
    OldLine {
        terminal: u8,
        text: String,
        dialect: Dialect,
    },
    /// The actions of a terminal's Python program.
    Python { terminal: u8, turn: python::Turn },
    /// The visitor's own files are put in place. With `keeps_others`, a file that is in the way is
    /// renamed, and the terminal says so.
    Files {
        terminal: u8,
        changes: own_files::FileChanges,
        keeps_others: bool,
    },
    /// The nodes that a recording begins with. It counts only as the first input.
    Nodes(NodeLayout),
}

/// The machines of a playground and what runs on them.
type Machines = World<MemoryStore, ToolProgram>;

/// A simulated Kafka cluster with terminals and files, as the web page shows it. Its terminals can
/// be attached to a real cluster instead.
#[derive(Clone, Debug)]
pub struct Playground {
    world: Machines,
    terminals: Vec<Terminal>,
    files: Files,
    /// The paths of the files that the lesson's setup has written.
    lesson_files: Vec<String>,
    /// The topic that the last typed command has named.
    last_topic: Option<String>,
    watcher: Watcher,
    losses: Losses,
    progress: Option<Progress>,
    group_pasts: GroupPasts,
    verdicts: Verdicts,
    parts: parts::PartsSlot,
    /// The view of a real cluster, if the playground is attached to one.
    elsewhere: Option<View>,
}

impl Playground {
    /// Starts three brokers and one terminal.
    pub fn new(seed: u64) -> Self {
        Self::with_brokers(seed, BROKERS)
    }

    /// Starts `brokers` brokers, at least one, and one terminal.
    pub(crate) fn with_brokers(seed: u64, brokers: u8) -> Self {
        Self::with_nodes(seed, NodeLayout::Combined(brokers))
    }

    /// Starts the nodes of `layout`, and one terminal.
    fn with_nodes(seed: u64, layout: NodeLayout) -> Self {
        let mut world = World::new(WorldConfig {
            seed,
            network: NETWORK,
            ..WorldConfig::default()
        });
        nodes::start(&mut world, layout);
        Self::from_world(world, None)
    }

    /// Creates a playground with one terminal and no simulated brokers, whose tools connect to a
    /// real cluster.
    fn for_remote_cluster(wall_start: Timestamp) -> Self {
        let seed = wall_start.unsigned_abs();
        let mut world = World::new(WorldConfig {
            seed,
            wall_start,
            ..WorldConfig::default()
        });
        world.open_outside();
        Self::from_world(world, Some(View::default()))
    }

    /// Creates a playground with one terminal on the simulated machines `world`. If it is attached
    /// to a real cluster, `elsewhere` is the view of that cluster.
    fn from_world(mut world: Machines, elsewhere: Option<View>) -> Self {
        world.watch_flights();
        let watcher = Watcher::new(&world);
        Self {
            world,
            terminals: vec![Terminal::new(0)],
            files: parts::sample_files(),
            lesson_files: Vec::new(),
            last_topic: None,
            watcher,
            losses: Losses::default(),
            progress: None,
            group_pasts: GroupPasts::default(),
            verdicts: Verdicts::default(),
            parts: parts::PartsSlot::default(),
            elsewhere,
        }
    }

    /// Returns the simulated time since the playground started, in microseconds.
    pub fn now_us(&self) -> u64 {
        self.world.now().monotonic.0
    }

    /// Applies a user's input at the current time.
    pub fn input(&mut self, input: Input) {
        match input {
            Input::OpenTerminal { terminal } => {
                if usize::from(terminal) < TERMINALS_MAX && self.terminal(terminal).is_none() {
                    self.terminals.push(Terminal::new(terminal));
                }
                self.with_terminal(terminal, |shell, world, _| shell.reopen(world));
            }
            Input::CloseTerminal { terminal } => {
                let is_another_open = self
                    .terminals
                    .iter()
                    .any(|other| other.is_open() && other.id() != terminal);
                if is_another_open {
                    self.with_terminal(terminal, |shell, world, _| shell.hang_up(world));
                }
            }
            Input::Line { terminal, text } => {
                self.handle_typed_line(terminal, &text, Dialect::Current);
            }
            Input::OldLine {
                terminal,
                text,
                dialect,
            } => {
                if dialect == Dialect::SecondWithPython {
                    self.with_terminal(terminal, |shell, _, _| shell.has_python = true);
                }
                self.handle_typed_line(terminal, &text, dialect);
            }
            Input::Files {
                terminal,
                changes,
                keeps_others,
            } => {
                self.put_files(terminal, &changes, keeps_others);
            }
            Input::Python { terminal, turn } => {
                self.with_terminal(terminal, |shell, world, files| {
                    shell.take_turn(world, files, turn);
                });
            }
            Input::Interrupt { terminal } => {
                self.with_terminal(terminal, |shell, world, _| shell.interrupt(world));
            }
            Input::EndOfInput { terminal } => {
                self.with_terminal(terminal, |shell, world, _| shell.end_of_input(world));
            }
            Input::Save { terminal, text } => {
                self.with_terminal(terminal, |shell, _, files| shell.save(files, text));
            }
            // A button that comes too late does nothing.
            Input::Operate { broker, operation } => {
                operation::carry_out(&mut self.world, &self.files, broker, operation).ok();
            }
            Input::Nodes(_) => {}
            Input::Learn { goals, forbid } => {
                self.lesson_files = own_files::changed_paths(&self.files);
                self.parts.expect(goals.iter().chain(&forbid));
                let progress = self.progress.insert(Progress::new(goals, forbid));
                // The picture and the server then see the same moves of `/controller`.
                if progress.observations.focus == Some(observations::Focus::Znodes) {
                    _ = self.world.open_zookeeper();
                }
            }
        }
        self.watcher.look_at_brokers(&self.world);
        self.collect_output_and_moments();
    }

    /// Submits a line that the user typed in a terminal. Unless it is blank, it also adds to the
    /// current lesson's count of typed lines.
    fn handle_typed_line(&mut self, terminal: u8, text: &str, dialect: Dialect) {
        if !text.trim().is_empty() {
            self.progress.iter_mut().for_each(Progress::typed);
        }
        self.submit_line(terminal, text, dialect);
    }

    /// Passes a line to a terminal's shell or running program. A command is also marked on the
    /// timeline.
    fn submit_line(&mut self, terminal: u8, text: &str, dialect: Dialect) {
        let is_command = self.terminal(terminal).is_some_and(Terminal::is_at_prompt);
        if is_command && !["", "clear"].contains(&text.trim()) && !text.contains('\n') {
            let command = shell::without_prompt(text)
                .chars()
                .take(COMMAND_MAX)
                .collect();
            self.watcher
                .note(self.now_us(), MomentKind::Command, command);
        }

        self.with_terminal(terminal, |shell, world, files| {
            shell.line(world, files, text, dialect);
        });
    }

    /// Runs the next pending command of a terminal's command line, or else a line that was typed
    /// ahead. Returns false if there is neither.
    fn run_next_pending(&mut self) -> bool {
        if let Some(terminal) = self
            .terminals
            .iter_mut()
            .find(|terminal| terminal.has_next())
        {
            self.watcher.look_at_brokers(&self.world);
            self.files.logs.hear(&mut self.world, &[]);
            terminal.run_next(&mut self.world, &mut self.files);
            self.watcher.look_at_brokers(&self.world);
            return true;
        }

        let ahead = self
            .terminals
            .iter_mut()
            .find_map(|terminal| Some((terminal.id(), terminal.take_ahead(&mut self.world)?)));
        let Some((terminal, (text, dialect))) = ahead else {
            return false;
        };
        self.submit_line(terminal, &text, dialect);
        true
    }

    fn terminal(&self, id: u8) -> Option<&Terminal> {
        self.terminals.iter().find(|terminal| terminal.id() == id)
    }

    /// Calls `act` with terminal `id`, the simulated machines and the files. Does nothing if there
    /// is no such terminal.
    fn with_terminal(
        &mut self,
        id: u8,
        act: impl FnOnce(&mut Terminal, &mut Machines, &mut Files),
    ) {
        if let Some(terminal) = self
            .terminals
            .iter_mut()
            .find(|terminal| terminal.id() == id)
        {
            act(terminal, &mut self.world, &mut self.files);
        }
    }

    /// Prints programs' new output in their terminals, and adds notable events to the timeline. It
    /// runs after every simulation event, so that the result does not depend on how often the page
    /// redraws.
    fn collect_output_and_moments(&mut self) {
        self.parts.serve(parts::Host {
            world: &mut self.world,
            watcher: &mut self.watcher,
            files: &mut self.files,
        });
        self.collect_output();

        while self.run_next_pending() {}
        let named_topics = self
            .terminals
            .iter_mut()
            .filter_map(Terminal::take_named_topic);
        if let Some(topic) = named_topics.last() {
            self.last_topic = Some(topic);
        }
        if std::mem::take(&mut self.files.has_new_cluster) {
            self.forget_cluster();
        }

        self.collect_moments();
        self.check_goals();
        self.sample();
    }

    /// Prints each program's new output in its terminal. The end of a transaction and a failed
    /// program are marked on the timeline.
    fn collect_output(&mut self) {
        let now_us = self.now_us();
        for terminal in &mut self.terminals {
            if terminal.running() == Some(transactor::PROGRAM)
                && let Some(id) = terminal.process()
                && let Some(program) = self.world.program(id)
            {
                for end in transactor::ends(&program.output.stdout) {
                    self.watcher
                        .note(now_us, MomentKind::Command, end.to_owned());
                }
            }

            if let Some((tool, code)) = terminal.listen(&mut self.world, &mut self.files)
                && ![0, INTERRUPTED].contains(&code)
            {
                let what = format!("{tool} · exit code {code}");
                if code == KILLED
                    && let Some(progress) = &mut self.progress
                {
                    progress.killed(terminal);
                }
                self.watcher.note(now_us, MomentKind::Error, what);
            }
        }
    }

    /// Passes the simulation's new traces to the logs, the lesson and the timeline, and looks for
    /// deliveries, moved replicas and lost records.
    fn collect_moments(&mut self) {
        let traces = self.world.take_traces();
        let has_new_metadata = traces
            .iter()
            .any(|(.., event)| matches!(event, TraceEvent::MetadataPublished { .. }));

        self.files.logs.hear(&mut self.world, &traces);
        if let Some(progress) = &mut self.progress {
            progress.hear(&self.world, &traces);
            progress
                .observations
                .follow(&self.world, &self.files, &self.terminals, &traces);
        }
        self.verdicts.hear(&traces);
        self.watcher.hear(&self.world, traces);

        let now_us = self.now_us();
        self.watcher.deliveries.look(&self.world, &self.terminals);
        if has_new_metadata && let Some(headline) = self.watcher.scaling.look(&self.world) {
            self.watcher.announce(now_us, headline);
        }
        if let Some(loss) = self.losses.look(&self.world, has_new_metadata) {
            let what = format!("lost {} {}", loss.topic, loss.count);
            self.watcher.record_event(now_us, what, Event::Lost(loss));
        }
    }

    /// Evaluates the goals of the current lesson, if that is due.
    fn check_goals(&mut self) {
        let now_us = self.now_us();
        let Some(progress) = &mut self.progress else {
            return;
        };
        if !progress.is_due(now_us) {
            return;
        }

        let mut view = view::of_cluster(&self.world, |topic| !is_internal(topic));
        if progress.needs_records() {
            view::read_logs(&self.world, &mut view.topics);
        }
        let sight = parts::Sight {
            world: &self.world,
            files: &self.files,
        };
        let holds_in_parts = |goal: &str| self.parts.holds(sight, &view, goal);
        progress.look(
            &self.world,
            &view,
            &self.terminals,
            &self.verdicts,
            &holds_in_parts,
            &mut self.watcher,
        );
    }

    /// Forgets the topics and groups of a cluster whose disks were formatted anew, so that new
    /// ones of the same names are not taken for them.
    fn forget_cluster(&mut self) {
        self.watcher.forget_cluster();
        self.losses = Losses::default();
        self.group_pasts = GroupPasts::default();
        self.verdicts = Verdicts::default();
    }

    /// Looks at the disks' size and the consumer groups' lag, if a sample is due.
    fn sample(&mut self) {
        let now_us = self.now_us();
        if !self.group_pasts.is_due(now_us) {
            return;
        }

        for terminal in &mut self.terminals {
            terminal.stop_load_at_full_disks(&mut self.world);
        }

        let groups = match &self.elsewhere {
            Some(view) => view.groups.clone(),
            None => view::groups(&self.world),
        };
        self.verdicts.look(&self.world, &groups);
        self.files.lag = self.verdicts.table();
        self.group_pasts.look(now_us, groups);
    }

    /// Takes the notable events, such as elections and faults, that were recorded for the timeline
    /// since the last call.
    pub(crate) fn take_moments(&mut self) -> Vec<Moment> {
        self.watcher.take()
    }

    /// Returns the time of the next event.
    pub(crate) fn next_event_at(&self) -> Option<u64> {
        self.world.next_event_at().map(|at| at.0)
    }

    /// Runs the simulation's next event. Returns false if none is due by the virtual time
    /// `until_us`.
    pub fn step(&mut self, until_us: u64) -> bool {
        let happened = self.world.step(Instant(until_us));
        if happened {
            self.collect_output_and_moments();
        }
        happened
    }

    /// Runs all events up to `until_us`.
    pub fn advance(&mut self, until_us: u64) {
        while self.step(until_us) {}
    }

    /// Returns a hash of all simulation events so far, to detect a replay that diverges.
    pub fn trace_hash(&self) -> u64 {
        self.world.trace_hash()
    }

    /// Returns the simulation's recent network messages and broker events, for display.
    pub fn history(&self) -> HistoryView {
        history::of(&self.world, &self.terminals, self.watcher.deeds(), &|id| {
            self.name_of_topic(id)
        })
    }

    fn name_of_topic(&self, id: Uuid) -> Option<String> {
        match &self.elsewhere {
            Some(view) => attached::name_of_topic(view, id),
            None => view::name_of_topic(&self.world, id),
        }
    }

    /// Returns each group's recent lag and assignments.
    pub fn group_pasts(&self) -> Vec<(String, GroupPast)> {
        self.group_pasts.view()
    }

    /// Builds the detail panel of a broker, partition, record, group member or network frame.
    /// Returns `None` if it no longer exists.
    pub fn inspect(&self, subject: &Subject) -> Option<Detail> {
        match (subject, &self.elsewhere) {
            (Subject::Frame(number), _) => {
                inspect::frame(&self.world, &self.terminals, *number, &|id| {
                    self.name_of_topic(id)
                })
            }
            (_, Some(view)) => attached::inspect(view, subject),
            (_, None) => inspect::inspect(&self.world, subject),
        }
    }

    /// Builds the content of the page's Connect and SQL tabs. `view` must be the current view of
    /// the cluster.
    pub fn boards(&self, view: &View) -> parts::Boards {
        let sight = parts::Sight {
            world: &self.world,
            files: &self.files,
        };
        self.parts.boards(sight, view)
    }

    /// Takes a snapshot for the page to draw.
    pub fn view(&self) -> View {
        let progress = self
            .progress
            .as_ref()
            .map(|progress| progress.view().clone());
        let mut cluster = match &self.elsewhere {
            Some(view) => View {
                now_us: self.now_us(),
                applications: streams::view::applications(&self.world),
                ..view.clone()
            },
            None => view::of_cluster(&self.world, |_| true),
        };
        cluster
            .brokers
            .retain(|broker| !self.watcher.scaling.is_gone(&self.world, broker.id));
        View {
            progress,
            losses: self.losses.view(),
            ..view::of(cluster, &self.world, &self.terminals)
        }
    }
}

#[cfg(test)]
mod tests;
