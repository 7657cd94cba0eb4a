//! The page's side of the engine: it starts worlds and handles reports.

use std::mem::take;
use std::rc::Rc;
use std::time::Duration;

use yew::platform::time::sleep;
use yew::prelude::*;

use super::{App, Help, Msg, REDUCED_MOTION, State};
use crate::components::sketch;
use crate::i18n::Lang;
use crate::infra::address::{self, OWN_LESSON, Tab, media};
use crate::infra::frame::{after_frame, now_ms};
use crate::infra::worker::{Arrival, Engine};
use crate::infra::{document, files};
use crate::layout::NARROW;
use crate::lessons::lesson_start_us;
use crate::link::{Command, Look, Looked, Report};
use crate::playground::own_files::FileRequest;
use crate::playground::{Branches, EdgeView, FlightView, Guide, Sheet, View};
use crate::setups::Setup;
use crate::{attached, pace};

/// The terminals in which a lesson's setup runs programs that the student need not watch.
const BACKGROUND_TERMINALS: std::ops::Range<u8> = 4..8;

impl App {
    /// Starts the playground's engine in a new web worker, and sends it the stored files. Any
    /// previous worker ends.
    pub(super) fn start(&mut self, ctx: &Context<Self>) {
        self.state = State::Loading {
            received: 0,
            total: None,
        };
        self.annotations = Rc::default();

        let query = if self.settings.is_attached {
            attached::QUERY
        } else {
            ""
        };
        match Engine::start(query, ctx.link().callback(Msg::Arrived)) {
            Ok(engine) => self.engine = Some(engine),
            Err(error) => self.state = State::LoadFailed(format!("{error:?}")),
        }

        self.store.refresh();
        self.send_files(
            self.store
                .all()
                .map(|(path, text)| (path.to_owned(), Some(text.to_owned())))
                .collect(),
        );
    }

    /// Remembers a built-in lesson as solved.
    pub(super) fn mark_solved(&mut self, lesson: u8) {
        if lesson != OWN_LESSON && !self.solved.contains(&lesson) {
            self.solved.push(lesson);
            address::merge_solved(&mut self.solved);
        }
    }

    /// Shows the `reason` why a lesson's file was rejected, and starts the playground without a
    /// lesson unless it is already running.
    pub(super) fn go_without_lesson(&mut self, reason: String) {
        self.no_lesson = Some(reason);
        if self.recording.is_none() {
            self.start_world();
        }
    }

    /// Tells the engine to start a new simulation of the selected scenario.
    fn start_world(&mut self) {
        self.minimizes_others = true;
        let setup = self.settings.setup.lines_in(self.settings.lang);
        self.send(&Command::Start {
            seed: self.settings.seed,
            setup,
        });
    }

    /// Has the engine read a lesson's file, and start its world unless a recording `is_begun`.
    pub(super) fn send_lesson(&mut self, text: String, is_begun: bool) {
        self.lesson_file.clone_from(&text);
        self.send(&Command::Lesson { text, is_begun });
    }

    /// Starts or pauses the simulation's clock, and leaves single-step mode.
    pub(super) fn play(&mut self, is_playing: bool) {
        self.is_playing = is_playing;
        self.is_stepping = false;
        self.send(if is_playing {
            &Command::Play
        } else {
            &Command::Pause
        });
        if !is_playing {
            self.save();
        }
    }

    /// Tells whether the open lesson is solved: all its goals are reached, and it has not been
    /// failed.
    pub(super) fn is_solved(&self) -> bool {
        let both = self.lesson.as_ref().zip(self.view.progress.as_ref());
        both.is_some_and(|(lesson, progress)| {
            progress.done_us.len() == lesson.goals.len() && progress.broken.is_none()
        })
    }

    /// Tells the simulation engine which optional data the page needs: the message history, the
    /// groups and the selected item's details.
    pub(super) fn look(&self) {
        let has_history = matches!(self.settings.tab, Tab::SpaceTime | Tab::Wire);
        let has_groups = self.settings.tab == Tab::Groups;
        self.send(&Command::Look(Look {
            has_history,
            has_groups,
            subject: self.selected.clone(),
        }));
    }

    /// Sends the page's language and the width available for diagrams to the simulation engine.
    pub(super) fn send_language_and_width(&self) {
        let width = self.room.width;
        let width = if width < NARROW {
            width - 32.0
        } else {
            (width - 60.0) / sketch::ZOOM
        };
        self.send(&Command::Sheet(Sheet::new(
            self.settings.lang == Lang::Ko,
            width as u16,
        )));
    }

    /// Sends a command to the simulation engine. Does nothing if there is no engine.
    pub(super) fn send(&self, command: &Command) {
        if let Some(engine) = &self.engine {
            engine.send(command);
        }
    }

    /// Sends a request about the visitor's own files to the simulation engine, if there is one.
    pub(super) fn send_file_request(&self, request: &FileRequest) {
        self.send(&Command::Files(request.clone()));
    }

    /// Handles a message from the web worker that runs the simulation. Returns true if the page
    /// must be rendered again.
    pub(super) fn handle_worker_message(&mut self, ctx: &Context<Self>, arrival: Arrival) -> bool {
        if self.engine.is_none() {
            return false;
        }
        if matches!(arrival, Arrival::Report(_)) {
            self.state = State::Running;
        }

        match arrival {
            Arrival::Loading { received, total } => self.state = State::Loading { received, total },
            Arrival::Report(Report::Boards(boards)) => self.boards = *boards,
            Arrival::Outdated => {
                self.engine = None;
                self.state = State::Outdated;
            }
            Arrival::Broken(reason) => {
                // A crashed engine gets no further commands.
                self.engine = None;
                self.state = match self.work.borrow_mut().branches.take() {
                    Some(kept) if self.state == State::Running => State::Failed {
                        now_us: self.now_us,
                        reason,
                        recording: kept.to_text(),
                    },
                    _ => State::LoadFailed(reason),
                };
            }
            Arrival::Report(Report::Traffic {
                now_us,
                flights,
                edges,
            }) => {
                self.pass(now_us, flights, edges);
                if self.waiting.is_none() {
                    self.ask();
                }
            }
            Arrival::Report(Report::View(mut view)) => {
                self.pass(view.now_us, take(&mut view.flights), take(&mut view.edges));
                let left_ms = self.rest.left_ms(now_ms());
                if left_ms == 0.0 {
                    self.show(ctx, *view);
                } else if self.waiting.replace(*view).is_none() {
                    let rested = sleep(Duration::from_millis(left_ms as u64 + 1));
                    ctx.link().send_future(async {
                        rested.await;
                        Msg::Due
                    });
                }
            }
            Arrival::Report(Report::Annotations(mut annotations)) => {
                let edits = take(&mut annotations.file_edits);
                self.annotations = Rc::new(*annotations);
                self.store_files(edits);
            }
            Arrival::Report(Report::Timeline(timeline)) => {
                self.timeline = Rc::new(timeline);
                self.has_copied = false;
            }
            Arrival::Report(Report::Tempo(tempo)) => {
                self.tempo = tempo;
                self.rest.disturb(now_ms());
            }
            Arrival::Report(Report::Began(branches)) => self.note_beginning(branches),
            Arrival::Report(Report::Forked(others)) => {
                if let Some(branches) = &mut self.work.borrow_mut().branches {
                    branches.others = others;
                }
                return false;
            }
            Arrival::Report(Report::Next(after, next)) => {
                self.keep_input(after as usize, next);
                return false;
            }
            Arrival::Report(Report::Looked(looked)) => {
                let Looked {
                    history,
                    groups,
                    detail,
                } = *looked;
                self.history = Rc::new(history);
                self.group_pasts = Rc::new(groups);
                // An object that is gone keeps its last details until another one is selected.
                if let Some(detail) = detail {
                    self.detail = Some(Rc::new(detail));
                }
            }
            Arrival::Report(Report::Paused { is_quiet }) => {
                self.is_playing = false;
                self.is_quiet = is_quiet;
                if take(&mut self.resumes) {
                    self.minimizes_others =
                        self.settings.lesson == 0 && self.settings.setup != Setup::Nothing;
                    self.has_paused = matches!(self.recording, Some((_, Some(_))));
                    self.play(!self.has_paused && !media(REDUCED_MOTION));
                }
            }
            Arrival::Report(Report::Recorded(recording)) => self.copy_link(&recording),
            // The link is of no use: the page begins as it would without one.
            Arrival::Report(Report::Refused) => {
                self.is_link_refused = true;
                address::bring(&address::fragment("", self.own_lesson.as_deref()), false);
                self.open_address(ctx, self.settings);
            }
            Arrival::Report(Report::Lesson(_)) if self.offered.is_some() => {
                let file = self.offered.take();
                self.open(ctx, OWN_LESSON, self.settings.setup, file);
            }
            Arrival::Report(Report::Lesson(lesson)) => {
                self.guide =
                    Guide::parse(&self.lesson_file, lesson.goals.len()).unwrap_or_else(|fault| {
                        self.no_lesson = Some(fault);
                        Guide::default()
                    });
                self.lesson = Some(Rc::new(*lesson));
            }
            Arrival::Report(Report::NoLesson(fault)) => {
                let reason = self.settings.lang.lesson_fault(&fault);
                // The current world keeps running while the visitor corrects the file.
                match self.offered.take() {
                    Some(_) => self.no_lesson = Some(reason),
                    None => self.go_without_lesson(reason),
                }
            }
        }
        true
    }

    /// Takes over the inputs of a world that has begun, or of another branch of it.
    fn note_beginning(&mut self, branches: Branches) {
        let recording = &branches.current;
        // Another branch of the same world has the same setup.
        if self.begun_us == u64::MAX {
            (self.setup_inputs, self.begun_us) = match self.recording {
                Some(_) => (0, lesson_start_us(recording)),
                None => (recording.inputs.len(), recording.at_us),
            };
        }

        // The goals that the last world has reached are not those of this one.
        Rc::make_mut(&mut self.view).progress = None;
        self.waiting = None;
        let mut work = self.work.borrow_mut();
        self.own_from_us = if work.is_trusted { 0 } else { u64::MAX };
        work.branches = Some(branches);
        drop(work);
        self.save();
    }

    /// Resets the page's selections and lesson state for a new simulation.
    fn forget(&mut self) {
        self.selected = None;
        self.detail = None;
        self.opening = None;
        self.waiting = None;
        self.hues = Rc::default();
        self.minimized = Vec::new();
        self.minimizes_others = false;
        self.active = 0;
        if self.settings.lesson != 0 {
            self.minimized.extend(BACKGROUND_TERMINALS);
        }

        (self.sidebar, self.help, self.quiz, self.ran, self.typed) = Default::default();
        self.has_paused = false;
        self.setup_inputs = usize::MAX;

        // The engine says when the setup has ended; a real cluster has none.
        self.begun_us = if self.settings.is_attached {
            0
        } else {
            u64::MAX
        };
        self.focus_prompt();
    }

    /// Resets the page's state, and has the engine start the chosen scenario or lesson, or replay a
    /// recording.
    pub(super) fn begin(&mut self, ctx: &Context<Self>) {
        self.forget();
        // First, since a new speed ends a replay.
        self.send(&Command::Speed(pace::speed(self.exponent)));
        let is_begun = self.recording.is_some();
        self.send_file_request(&FileRequest::Trust(self.work.borrow().is_trusted));
        match self.recording.clone() {
            _ if self.settings.is_attached => {}
            Some((recording, until_us)) => {
                self.is_playing = false;
                self.send(&Command::Replay {
                    recording,
                    until_us,
                });
                if self.settings.reruns && until_us.is_none() {
                    self.send(&Command::Rerun);
                    self.is_playing = true;
                }
            }
            None if self.settings.lesson == 0 => self.start_world(),
            // The lesson's file starts the world.
            None => {}
        }

        if let Some(text) = self.own_lesson.clone() {
            self.send_lesson(text, is_begun);
        } else if self.settings.lesson > 0 {
            let path = format!("lessons/{}.json", self.settings.lesson);
            ctx.link()
                .send_future(async move { Msg::LessonFile(files::text(&path).await, is_begun) });
        }
        self.send_playback_settings();
    }

    /// Sends the display settings and the playback clock's state to a newly started simulation.
    fn send_playback_settings(&self) {
        self.look();
        self.send_language_and_width();
        if self.is_playing {
            self.send(&Command::Play);
        }
    }

    /// Updates the simulated time and network traffic that the page shows. `flights` are the
    /// messages drawn individually. `edges` summarises the other traffic as message counts.
    fn pass(&mut self, now_us: u64, flights: Vec<FlightView>, edges: Vec<EdgeView>) {
        self.keep_time(now_us);
        self.now_us = now_us;
        self.flights = Rc::new(flights);
        self.edges = Rc::new(edges);
    }

    /// Tells whether the user has done anything in the current simulation.
    pub(super) fn has_acted(&self) -> bool {
        let branches = &self.work.borrow().branches;
        matches!(branches, Some(all) if all.current.inputs.len() > self.setup_inputs)
    }

    /// Returns the topic that the playground's user worked with most recently.
    pub(super) fn last_topic(&self) -> Option<&str> {
        if self.has_acted() {
            self.annotations.last_topic.as_deref()
        } else {
            None
        }
    }

    /// Scrolls the cluster diagram to the most recently used topic. The topic also moves to the
    /// top, unless the page shows a lesson or a real cluster.
    fn show_last_topic(&mut self, view: &mut View) {
        let at = view
            .topics
            .iter()
            .position(|topic| Some(topic.name.as_str()) == self.last_topic());
        let name = at.map(|at| view.topics[at].name.clone());
        if let Some(at) = at
            && self.settings.lesson == 0
            && !self.settings.is_attached
        {
            view.topics[..=at].rotate_right(1);
        }

        if std::mem::replace(&mut self.followed, name) != self.followed {
            after_frame(Callback::from(|()| document::reveal_topic()));
        }
    }

    /// Displays `view`, the simulation's latest state. The caller must first take out the network
    /// frames in flight, which are stored separately.
    pub(super) fn show(&mut self, ctx: &Context<Self>, mut view: View) {
        self.waiting = None;
        self.is_awaited = false;
        if self.settings.is_attached {
            self.front.arrange(&mut view);
        }

        self.show_last_topic(&mut view);
        let mut hues = (*self.hues).clone();
        if hues.learn(&view) {
            self.hues = Rc::new(hues);
        }

        if std::mem::take(&mut self.minimizes_others) {
            // One terminal stays open, preferably an idle one.
            let stays = view
                .terminals
                .iter()
                .find(|terminal| terminal.running.is_none());
            let stays = stays
                .or(view.terminals.first())
                .map_or(0, |terminal| terminal.id);
            let others = view
                .terminals
                .iter()
                .map(|terminal| terminal.id)
                .filter(|id| *id != stays);

            // A terminal that the visitor opened while the engine was loading stays open too.
            let others = others.filter(|id| Some(*id) != self.opening);
            self.minimized = others.collect();
            self.active = self.opening.unwrap_or(stays);
        }

        let is_there = |id: u8| view.terminals.iter().any(|terminal| terminal.id == id);
        self.opening.take_if(|id| is_there(*id));
        if let Some(first) = view.terminals.first()
            && self.opening.is_none()
            && !is_there(self.active)
        {
            self.active = first.id;
            self.minimized.retain(|id| *id != first.id);
        }

        let goal = view
            .progress
            .as_ref()
            .map_or(0, |progress| progress.done_us.len());
        if goal != self.help.goal {
            self.help = Help {
                goal,
                hints: 0,
                steps: 0,
                ..self.help
            };
            after_frame(Callback::from(|()| document::reveal_goal()));
        }

        let is_same = View {
            now_us: self.view.now_us,
            ..view.clone()
        } == *self.view;
        if !is_same {
            self.view = Rc::new(view);
            self.sync_editor();
            let from_ms = now_ms();
            after_frame(ctx.link().callback(move |()| Msg::Drawn(from_ms)));
        }

        // Watching the solution of another learner solves nothing.
        let progress = self.view.progress.as_ref();
        let solved_us = progress.and_then(|progress| progress.done_us.last().copied());
        if self.is_solved() && solved_us > Some(self.own_from_us) {
            self.mark_solved(self.settings.lesson);
        }
        self.ask();
    }
}
