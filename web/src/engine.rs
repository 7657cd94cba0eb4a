//! The worker: one world, its clock, and its reports to the page.

mod check;
mod handover;
mod python;

use std::cell::{Cell, RefCell};
use std::mem::take;
use std::rc::Rc;

use serde::{Deserialize, Serialize};
use web_sys::DedicatedWorkerGlobalScope;

use crate::infra::scope::{Work, scope, serve, wall_ms};
use crate::lessons::lesson_start_us;
use crate::link::{Command, Look, Report, Tempo};
use crate::pace::{Debt, ELECTION_US_MAX};
use crate::playground::own_files::OwnFiles;
use crate::playground::parts::Parts;
use crate::playground::python::Interpreters;
use crate::playground::{
    Input, Lesson, MomentKind, Recorded, Session, Sheet, TerminalView, type_lines,
};
use crate::reporter::Reporter;
use crate::setups::scenario_nodes;

/// How much of a tick the world may use, so that commands and reports keep flowing at any speed.
const WORK_MS_MAX: f64 = 10.0;
/// The ticks between two reports of the history, the groups and the inspected object.
const LOOK_TICKS: u32 = 12;
/// The world runs in this many slices per tick, between which the wall clock is checked.
const SLICES: u64 = 16;
/// How much of a tick a fast-forward may use. The visitor is not watching the clock during one.
const FAST_FORWARD_MS_MAX: f64 = 100.0;
/// The virtual time that a fast-forward runs between two checks of the wall clock.
const FAST_FORWARD_SLICE_US: u64 = 200_000;
/// Virtual time after which the search for the next moment gives up. A longer jump would disorient
/// the visitor.
const MOMENT_US_MAX: u64 = 10_000_000;

/// The time for which slow motion shows the fault, and then the new leader, in real µs.
const SLOW_STEP_US: f64 = 1_600_000.0;
/// The longest replay of a solution, in real µs. A longer solution is played faster.
const RERUN_US: f64 = 20_000_000.0;

/// Starts the simulation engine in the web worker. It returns at once, and the worker's event
/// handlers then drive the engine.
pub fn run() {
    let scope = scope();
    serve(&scope, Rc::new(RefCell::new(Engine::new(scope.clone()))));
}

/// Starts the full simulation engine, with Connect and SQL supplied in `parts`. The page first
/// loads a smaller engine without them, whose session this engine takes over.
pub fn run_with(parts: Box<dyn Parts>) {
    let scope = scope();
    let engine = Rc::new(RefCell::new(Engine {
        parts: Some(parts),
        ..Engine::new(scope.clone())
    }));
    serve(&scope, engine.clone());
    engine.borrow_mut().take_over();
}

/// The point to which the simulation is being fast-forwarded: the time in a shared link, or the
/// next event on the timeline.
#[derive(Clone, Copy, Serialize, Deserialize)]
enum FastForward {
    /// A link's target time, virtual µs. Input typed meanwhile is applied on arrival.
    Link(u64),
    /// The next moment of the timeline, or this time at the latest.
    Moment(u64),
}

/// A period of simulated time that is played at a different speed from the one selected.
#[derive(Clone, Copy, Serialize, Deserialize)]
struct Stretch {
    until_us: u64,
    speed: f64,
    tempo: Tempo,
}

/// The web worker's state: one simulated session, its playback clock, and its reports to the page.
struct Engine {
    scope: DedicatedWorkerGlobalScope,
    /// `None` until the page has requested a world.
    session: Option<Session>,
    /// The inputs that came before the world had started, or while a link was replaying.
    queued_inputs: Vec<Input>,
    /// The inputs that the world began with, which `undo` leaves.
    setup: usize,
    is_playing: bool,
    fast_forward: Option<FastForward>,
    stretch: Option<Stretch>,
    /// The tempo that was last reported.
    tempo: Option<Tempo>,
    /// Where the visitor has drawn the playhead since the last tick.
    sought_us: Option<u64>,
    speed: f64,
    debt: Debt,
    ticked_at_ms: f64,
    ticks: u32,
    is_dirty: bool,
    look: Look,
    sheet: Sheet,
    reporter: Reporter,
    /// The parts for each new world. Only the larger engine has any.
    parts: Option<Box<dyn Parts>>,
    /// The session's count of missed parts at the last check.
    missed_parts: u32,
    /// The session is with the larger engine, or on its way there.
    is_handed_over: Rc<Cell<bool>>,
    python: Interpreters,
    files: OwnFiles,
    /// The stored files that a link would contain, as of the visitor's last action.
    shared_files: Vec<String>,
    /// The virtual µs of this tick that have not run, since a Python program has its turn.
    held_us: u64,
}

impl Engine {
    /// Creates the simulation engine for the web worker `scope`, paused and without a session.
    fn new(scope: DedicatedWorkerGlobalScope) -> Self {
        let ticked_at_ms = wall_ms(&scope);
        Self {
            session: None,
            queued_inputs: Vec::new(),
            setup: 0,
            reporter: Reporter::new(scope.clone()),
            scope,
            is_playing: false,
            fast_forward: None,
            stretch: None,
            tempo: None,
            sought_us: None,
            speed: 1.0,
            debt: Debt::default(),
            ticked_at_ms,
            ticks: 0,
            is_dirty: false,
            look: Look::default(),
            parts: None,
            missed_parts: 0,
            is_handed_over: Rc::default(),
            python: Interpreters::default(),
            files: OwnFiles::default(),
            shared_files: Vec::new(),
            held_us: 0,
            sheet: Sheet::default(),
        }
    }

    /// Handles a command that starts a scenario, a replay or a lesson. Any other command is
    /// returned unhandled.
    fn handle_start_command(&mut self, command: Command) -> Option<Command> {
        match command {
            Command::Start { seed, setup } => {
                let mut session = Session::with_nodes(seed, scenario_nodes(&setup))
                    .with_parts(self.parts.clone());
                type_lines(&mut session, &setup);
                self.start_session(session);
            }
            Command::Replay {
                recording,
                until_us,
            } => match Session::from_link(&recording) {
                Some(session) => {
                    let until_us = until_us.unwrap_or(session.ends_us());
                    self.start_session(session.with_parts(self.parts.clone()));
                    self.fast_forward = Some(FastForward::Link(until_us));
                }
                None => self.reporter.post(&Report::Refused),
            },
            Command::Lesson { text, is_begun } => match Lesson::parse(&text) {
                Ok(lesson) => {
                    if !is_begun {
                        self.start_session(lesson.begin_with(self.parts.clone()));
                    }
                    self.reporter.post(&Report::Lesson(Box::new(lesson)));
                }
                Err(reason) => self.reporter.post(&Report::NoLesson(reason)),
            },
            other => return Some(other),
        }
        None
    }

    /// Handles a playback command from the page, such as stepping the simulation, replaying it or
    /// switching to another branch of its timeline. Does nothing if no simulation is running.
    fn handle_playback_command(&mut self, command: Command) {
        let Some(session) = &mut self.session else {
            return;
        };
        match command {
            Command::Step => {
                session.step();
                self.serve_python();
            }
            Command::NextMoment => {
                self.fast_forward = Some(FastForward::Moment(session.now_us() + MOMENT_US_MAX));
            }
            Command::Switch(other) => {
                self.files.pause();
                session.switch(other);
                self.stretch = None;
                self.reporter.forget();
                self.reporter.post(&Report::Began(session.branches()));
                self.forget_python();
            }
            Command::Record => self.reporter.post(&Report::Recorded(session.link())),
            Command::Slowly(from_us) => {
                self.files.pause();
                session.seek(from_us);
                self.slow_down();
            }
            Command::Rerun => {
                let from_us = lesson_start_us(&session.inputs());
                let until_us = session.ends_us();
                self.fast_forward = None;
                self.files.pause();
                session.seek(from_us);
                let speed = ((until_us - from_us) as f64 / RERUN_US).max(1.0);
                self.stretch = Some(Stretch {
                    until_us,
                    speed,
                    tempo: Tempo::Replaying,
                });
            }
            _ => {}
        }
    }

    /// Switches to a new session, resets the playback state and notifies the page.
    fn start_session(&mut self, session: Session) {
        self.files.begin(&session);
        self.forget_python();
        self.reporter.post(&Report::Began(session.branches()));
        self.setup = session.position();
        self.session = Some(session);
        self.missed_parts = 0;
        self.debt.forgive();
        self.ticked_at_ms = wall_ms(&self.scope);
        self.fast_forward = None;
        self.sought_us = None;
        self.stretch = None;
        self.reporter.forget();
    }

    /// Applies a visitor's input to the simulation. The input is queued if the simulation has not
    /// started, or is still replaying a shared link.
    fn input(&mut self, input: Input) {
        let is_replaying_link = matches!(self.fast_forward, Some(FastForward::Link(_)));
        if is_replaying_link {
            return self.queued_inputs.push(input);
        }
        let Some(session) = self.session.as_mut() else {
            return self.queued_inputs.push(input);
        };

        self.fast_forward = None;
        self.is_dirty = true;
        if input.is_undo() {
            if self.files.undo(session, self.setup) {
                self.stretch = None;
                self.reporter.forget();
                self.reporter.post(&Report::Began(session.branches()));
                return self.forget_python();
            }

            // A shell says that there is nothing to undo. A producer would write the word.
            let is_at_prompt = |view: &TerminalView| {
                view.running.is_none()
                    && matches!(input, Input::Line { terminal, .. } if terminal == view.id)
            };
            if !session.view().terminals.iter().any(is_at_prompt) {
                return;
            }
        }

        // A panic ends the engine at once, so the page gets each input before it is applied.
        let forks = session.now_us() < session.ends_us();
        if forks {
            session.fork();
            self.reporter
                .post(&Report::Forked(session.other_branches()));
        }
        let apply = |session: &mut Session, input: Input| {
            let next = Recorded {
                at_us: session.now_us(),
                input: input.clone(),
            };
            self.reporter
                .post(&Report::Next(session.position() as u32, next));
            session.input(input);
        };
        if let Some(files) = self.files.supply(session, &input) {
            apply(session, files);
        }

        self.files.watch(session);
        apply(session, input.clone());
        self.files.collect(session);
        self.stretch = None;
        let last = session.timeline().moments.pop();
        let is_fault = last
            .is_some_and(|last| (last.kind, last.at_us) == (MomentKind::Fault, session.now_us()));
        if forks {
            self.forget_python();
        }

        self.python.note(&input);
        // A visitor who has chosen a speed keeps it.
        if is_fault && self.is_playing && self.speed == 1.0 {
            self.slow_down();
        }
    }

    /// Switches playback to slow motion if a leader election is about to happen. The slow motion
    /// covers equal spans of time before and after the election.
    fn slow_down(&mut self) {
        let Some(session) = &self.session else { return };
        let now_us = session.now_us();
        self.stretch = session
            .next_election(now_us + ELECTION_US_MAX)
            .map(|elected_us| {
                let speed = (elected_us - now_us) as f64 / SLOW_STEP_US;
                Stretch {
                    until_us: 2 * elected_us - now_us,
                    speed,
                    tempo: Tempo::Slow(speed),
                }
            });
        self.ticked_at_ms = wall_ms(&self.scope);
    }

    /// Fast-forwards the simulation to the target of `fast_forward`, and pauses there. Returns
    /// early when the wall clock reaches `deadline_ms`.
    fn run(&mut self, fast_forward: FastForward, deadline_ms: f64) {
        let (FastForward::Link(until_us) | FastForward::Moment(until_us)) = fast_forward;
        let mut has_arrived = false;
        let mut is_quiet = false;
        while !has_arrived && wall_ms(&self.scope) < deadline_ms {
            let limit = if matches!(fast_forward, FastForward::Link(_)) {
                Some(u64::MAX)
            } else {
                self.serve_python()
            };
            let (Some(limit), Some(session)) = (limit, &mut self.session) else {
                return;
            };

            let next_us = until_us
                .min(limit)
                .min(session.now_us() + FAST_FORWARD_SLICE_US);
            let has_happened = match fast_forward {
                FastForward::Link(_) => {
                    session.advance(next_us);
                    false
                }
                FastForward::Moment(_) => session.advance_to_moment(next_us),
            };
            is_quiet = matches!(fast_forward, FastForward::Moment(_)) && !has_happened;
            has_arrived = has_happened || session.now_us() >= until_us;
        }

        if has_arrived {
            self.fast_forward = None;
            self.is_playing = false;
            self.reporter.post(&Report::Paused { is_quiet });
        }
    }

    /// Advances the simulation by `owed_us` of virtual time, in small steps. Gives up the rest once
    /// the wall clock has passed `deadline_ms`.
    fn advance(&mut self, owed_us: u64, deadline_ms: f64) {
        let slice_us = (owed_us / SLICES).max(1);
        self.held_us = owed_us;
        while let Some(limit) = self.serve_python()
            && let Some(session) = &mut self.session
            && self.held_us > 0
        {
            let step_us = slice_us.min(self.held_us).min(limit - session.now_us());
            session.advance(session.now_us() + step_us);
            self.held_us -= step_us;
            if wall_ms(&self.scope) > deadline_ms {
                self.debt.forgive();
                self.held_us = 0;
            }
        }
    }

    /// Collects the changes that the session's commands have made to the user's files.
    fn collect_files(&mut self) {
        if let Some(session) = &self.session {
            self.files.collect(session);
        }
    }

    /// Sends the page the current timeline, annotations and view. Sends none if the session is
    /// being handed over to the engine build that includes Connect and SQL.
    fn report(&mut self) {
        if self.maybe_hand_over() {
            return;
        }

        let Some(session) = &self.session else { return };
        let is_awaited = take(&mut self.is_dirty);
        self.stretch
            .take_if(|stretch| session.now_us() >= stretch.until_us);
        let tempo = match self.fast_forward {
            Some(FastForward::Link(_)) => Some(Tempo::Replaying),
            _ => self.stretch.map(|stretch| stretch.tempo),
        };
        if self.tempo != tempo {
            self.tempo = tempo;
            self.reporter.post(&Report::Tempo(tempo));
        }

        self.reporter
            .report_timeline(session.revision(), || session.timeline());
        let view = session.view();
        self.reporter.draw(session.playground().boards(&view));
        let mut annotations = session.playground().annotations(&view, self.sheet);
        annotations.file_edits = self.files.take_edits();
        annotations.unsaved_files = self.files.unsaved_paths();
        annotations.link_programs = self.files.link_programs(session);
        if is_awaited {
            self.shared_files = session.shared_files();
        }

        annotations.shared_files.clone_from(&self.shared_files);
        self.reporter.annotate(annotations);
        self.reporter.show(view, is_awaited);
    }
}

impl Work for Engine {
    fn hear(&mut self, line: &str) {
        if let Some(request) = line.strip_prefix("check ") {
            return self.check_link(request);
        }
        if self.python.hear(line) && self.is_playing && self.fast_forward.is_none() {
            self.advance(self.held_us, wall_ms(&self.scope) + WORK_MS_MAX);
        }
    }

    fn handle(&mut self, command: Command) {
        self.is_dirty = true;
        self.collect_files();
        let Some(command) = self.handle_start_command(command) else {
            return;
        };
        match command {
            Command::Play => {
                self.is_playing = true;
                self.fast_forward = None;
                self.ticked_at_ms = wall_ms(&self.scope);
            }
            Command::Pause => {
                self.is_playing = false;
                self.fast_forward = None;
            }
            Command::Seek(at_us) => {
                self.sought_us = Some(at_us);
                self.stretch = None;
            }
            Command::Speed(speed) => {
                self.speed = speed;
                self.stretch = None;
            }
            Command::Look(look) => self.look = look,
            Command::Sheet(sheet) => self.sheet = sheet,
            Command::Files(request) => self.files.handle(request),
            Command::Input(input) => self.input(input),
            other => self.handle_playback_command(other),
        }
    }

    fn tick(&mut self) {
        if self.maybe_hand_over() {
            return;
        }

        // Inputs that are still too early are queued again.
        for input in take(&mut self.queued_inputs) {
            self.input(input);
        }
        let Some(session) = &mut self.session else {
            return;
        };
        let now_ms = wall_ms(&self.scope);

        if let Some(at_us) = self.sought_us.take() {
            self.fast_forward = None;
            self.files.pause();
            session.seek(at_us);
            self.is_dirty = true;
        } else if let Some(fast_forward) = self.fast_forward {
            self.run(fast_forward, now_ms + FAST_FORWARD_MS_MAX);
            self.is_dirty = true;
        } else if self.is_playing {
            let speed = self.stretch.map_or(self.speed, |stretch| stretch.speed);
            let owed_us = self.debt.accrue(now_ms - self.ticked_at_ms, speed);
            self.advance(owed_us, now_ms + WORK_MS_MAX);
        }

        self.collect_files();
        self.ticked_at_ms = now_ms;
        self.ticks = self.ticks.wrapping_add(1);
        let is_due = self.is_dirty || (self.is_playing && self.ticks.is_multiple_of(LOOK_TICKS));
        if is_due && let Some(session) = &self.session {
            self.reporter.look(session.playground(), &self.look);
        }

        if self.is_dirty || (self.is_playing && self.ticks.is_multiple_of(2)) {
            self.report();
        }
    }
}
