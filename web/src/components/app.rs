//! The root component: the page's state and its messages.

mod attached;
mod caption;
mod editing;
mod header;
mod lessons;
mod question;
mod stage;
mod terminals;
mod transport;
mod welcome;
mod work;
mod world;

use std::cell::RefCell;
use std::rc::Rc;

use web_sys::File;
use yew::prelude::*;

use self::editing::Editing;
use self::lessons::{Help, Leaf};
use self::question::Quiz;
use super::editor::Edit;
use super::parts::emits;
use super::terminal::Typed;
use crate::draw::Hues;
use crate::i18n::{Text, shared};
use crate::infra::address::{self, OWN_LESSON, Settings, Tab, media, window};
use crate::infra::frame::now_ms;
use crate::infra::resize::Watch;
use crate::infra::store::Store;
use crate::infra::work::{NoAnswer, Work};
use crate::infra::worker::{Arrival, Engine};
use crate::infra::{document, files, keys};
use crate::layout::Room;
use crate::lessons::Step;
use crate::link::{Command, Tempo};
use crate::opening;
use crate::overview::Front;
use crate::pace::{self, Rest};
use crate::playground::own_files::FileRequest;
use crate::playground::parts::{Board, Boards};
use crate::playground::{
    Annotations, Course, Detail, EdgeView, FlightView, GroupPast, Guide, HistoryView, Input,
    Lesson, Subject, TimelineView, View,
};
use crate::setups::Setup;

const PROMPT: &str = ".terminal.active .entry textarea";
/// The lesson menu, which exists only in presentation mode.
const LESSON_MENU: &str = ".choose";
const PHONE: &str = "(max-width: 820px)";

const REDUCED_MOTION: &str = "(prefers-reduced-motion: reduce)";

/// Mounts the playground's root component in the HTML element with the id `page`.
pub fn run() {
    let place = window()
        .document()
        .and_then(|document| document.get_element_by_id("page"));
    let place = place.expect("the document has a place for the page");
    place.set_inner_html("");
    yew::Renderer::<App>::with_root(place).render();
}

/// A section of the page. A phone shows one at a time, and wider screens all of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pane {
    Steps,
    /// One of the pictures.
    Stage,
    Terminal,
    /// The pictures with their tabs, and the timeline.
    More,
}

impl Pane {
    /// Returns the lower-case identifier of this pane of the page, such as `terminal`.
    fn name(self) -> &'static str {
        match self {
            Pane::Steps => "steps",
            Pane::Stage => "stage",
            Pane::Terminal => "terminal",
            Pane::More => "more",
        }
    }
}

/// The status of the playground's simulation engine, such as loading, running or failed.
#[derive(Clone, PartialEq, Debug)]
pub enum State {
    Loading {
        received: u64,
        total: Option<u64>,
    },
    Running,
    Failed {
        now_us: u64,
        reason: String,
        recording: String,
    },
    Outdated,
    /// The engine could not be loaded.
    LoadFailed(String),
}

/// An event that updates the playground's root component, such as a user action or a report from
/// the engine.
#[derive(Clone, Debug)]
pub enum Msg {
    /// The width and height that the picture may take.
    Room(i32, i32),
    ShowAll,
    /// The switch for LEO, HW and epochs.
    ShowDetails,
    Edit(Edit),
    /// Another tab has written to the storage.
    StorageChanged,
    /// The visitor has answered the question about unsaved files.
    Files(FileRequest),
    DismissFileNotice,
    Leaf(Leaf),
    Help(Help),
    /// Types a step of a solution. `steps` counts the hint's steps that are done afterwards.
    Follow {
        step: Step,
        runs: bool,
        steps: usize,
    },
    Answer(usize),
    /// The question is closed.
    Answered,
    /// The election after this instant, in slow motion.
    Slowly(u64),
    Rerun,
    Arrived(Arrival),
    Settings(Settings),
    Pane(Pane),
    Tab(Tab),
    /// Puts a line into the terminal of a program that waits for one.
    Line(String),
    /// Puts a line at the prompt of an idle terminal.
    Command(String),
    /// Puts a lesson's example into a terminal, where the student may change it.
    Example(crate::playground::Typed),
    /// The host's list of lessons has loaded, or it has this fault.
    Course(Result<String, String>),
    /// Runs a line in an idle terminal.
    Run(String),
    PutAway(u8),
    Active(u8),
    Input(Input),
    /// Takes the last line back.
    Undo,
    Playing(bool),
    Step,
    NextMoment,
    /// The browser has painted a view whose drawing began at this time.
    Drawn(f64),
    /// The delayed view is due.
    Due,
    /// A key that no element uses, and whether it came after a pause.
    Key((String, bool)),
    Seek(u64),
    Switch(usize),
    Speed(f64),
    CopyLink {
        reruns: bool,
    },
    Copied(bool),
    Select(Option<Subject>),
    Fold(String),
    /// A group or a topic of a real cluster is chosen for its tab.
    Front(Tab, String),
    Restart,
    /// Replays a recording up to just before the engine's crash.
    Rewind(String),
    /// A lesson is opened; 0 is none.
    Lesson(u8),
    /// A scenario is opened.
    Setup(Setup),
    /// The work on the open lesson or scenario is deleted, and it begins anew.
    StartOver,
    /// The browser has gone to another address of this page.
    Navigated,
    /// The saved work of the world with this serial number.
    Found(u32, Result<Option<Work>, NoAnswer>),
    /// It is time to save the work.
    Save,
    /// Whether the browser has stored the work.
    Saved(bool),
    /// The visitor has opened a file with a lesson or with saved progress.
    File(File),
    FileText(Option<String>),
    /// A lesson's text, if it has loaded, and whether its world has begun.
    LessonFile(Option<String>, bool),
}

/// The callbacks that the root component passes to its children. They are made once, since a new
/// one would make its component draw again.
#[derive(Clone, Debug)]
struct Callbacks {
    on_line: Callback<String>,
    on_command: Callback<String>,
    on_run: Callback<String>,
    on_select: Callback<Option<Subject>>,
    on_fold: Callback<String>,
    on_message: Callback<Msg>,
    on_seek: Callback<u64>,
    on_active: Callback<u8>,
    on_input: Callback<Input>,
    on_edit: Callback<Edit>,
}

/// The playground's root UI component, which holds the page's state and its handle to the
/// simulation engine.
#[derive(Debug)]
pub struct App {
    calls: Callbacks,
    settings: Settings,
    pane: Pane,
    state: State,
    engine: Option<Engine>,
    /// The view without its frames, which change much more often.
    view: Rc<View>,
    annotations: Rc<Annotations>,
    /// The engine has no world yet, so the page shows a placeholder.
    is_awaited: bool,
    /// The newest view, while drawing is throttled.
    waiting: Option<View>,
    rest: Rest,
    flights: Rc<Vec<FlightView>>,
    edges: Rc<Vec<EdgeView>>,
    now_us: u64,
    timeline: Rc<TimelineView>,
    /// The recording to replay: a link's, or after a crash one with the instant to stop at.
    recording: Option<(String, Option<u64>)>,
    /// All inputs so far. It is shared with the listener that saves it when the page goes.
    work: Rc<RefCell<Work>>,
    saving: work::Saving,
    /// The recording is the work from before a reload, and the clock goes on at its end.
    resumes: bool,
    /// From this instant on the world is the visitor's doing, so a solution is her own.
    own_from_us: u64,
    has_copied: bool,
    lesson: Option<Rc<Lesson>>,
    /// The file of the lesson that was asked for last.
    lesson_file: String,
    guide: Guide,
    course: Course,
    /// Lessons that this browser has seen solved.
    solved: Vec<u8>,
    sidebar: Leaf,
    help: Help,
    quiz: Quiz,
    /// The file of a lesson that the page did not come with.
    own_lesson: Option<String>,
    /// A visitor's file, until it is known to be a lesson.
    offered: Option<String>,
    /// The reason why the lesson's file was rejected.
    no_lesson: Option<String>,
    /// The address held a recording that could not be read.
    is_link_refused: bool,
    /// Nothing happened that was worth stopping at.
    is_quiet: bool,
    /// Terminals shown only by name until the visitor opens them.
    minimized: Vec<u8>,
    /// A new world runs programs in terminals that the visitor has not opened yet.
    minimizes_others: bool,
    hues: Rc<Hues>,
    is_playing: bool,
    exponent: f64,
    tempo: Option<Tempo>,
    /// The clock is moved step by step, and each step is to show its frames.
    is_stepping: bool,
    /// Earlier events belong to the setup, and get no caption.
    begun_us: u64,
    /// The inputs of that setup.
    setup_inputs: usize,
    typed: Option<Typed>,
    serial: u64,
    /// The last line that a button has run.
    ran: Option<AttrValue>,
    /// A function to call after the next render.
    afterwards: Option<fn()>,
    active: u8,
    /// A terminal that was asked for and has not been seen yet.
    opening: Option<u8>,
    selected: Option<Subject>,
    /// The last known details of the selected object.
    detail: Option<Rc<Detail>>,
    history: Rc<HistoryView>,
    group_pasts: Rc<Vec<(String, GroupPast)>>,
    front: Front,
    boards: Boards,
    store: Store,
    editing: Editing,
    /// The visitor's choice about LEO, HW and epochs. Without one they appear once they matter.
    shows_details: Option<bool>,
    /// The visitor has stopped the clock, so a typed line does not start it.
    has_paused: bool,
    /// The topic to which the picture was last scrolled.
    followed: Option<String>,
    room: Room,
    room_place: NodeRef,
    room_watch: Option<Watch>,
}

impl Component for App {
    type Message = Msg;
    type Properties = ();

    fn create(ctx: &Context<Self>) -> Self {
        let settings = Settings::read();

        // Nothing is known of a real cluster before its first response.
        let view = if settings.is_attached {
            View::default()
        } else {
            opening::view()
        };
        let link = ctx.link();
        keys::listen(link.callback(|(key, is_alone): (String, bool)| {
            // A busy page handles its messages later, when the letter would be lost.
            match key.as_str() {
                "l" | "L" => document::focus(&format!("{LESSON_MENU}, {PROMPT}")),
                key if keys::is_letter(key) => document::focus(PROMPT),
                _ => {}
            }
            Msg::Key((key, is_alone))
        }));

        for (event, message) in [
            ("storage", Msg::StorageChanged),
            ("popstate", Msg::Navigated),
        ] {
            let link = link.clone();
            address::listen(&[event], move || link.send_message(message.clone()));
        }

        // A busy page would handle a message too late.
        let work = Rc::new(RefCell::new(Work::new(false)));
        let leaving = Rc::clone(&work);
        address::listen(
            &["beforeunload", "pagehide", "visibilitychange"],
            move || {
                drop(leaving.borrow_mut().write());
            },
        );

        let mut app = Self {
            calls: Callbacks {
                on_line: link.callback(Msg::Line),
                on_command: link.callback(Msg::Command),
                on_run: link.callback(Msg::Run),
                on_select: link.callback(Msg::Select),
                on_fold: link.callback(Msg::Fold),
                on_message: link.callback(|message: Msg| message),
                on_seek: link.callback(Msg::Seek),
                on_active: link.callback(Msg::Active),
                on_input: link.callback(Msg::Input),
                on_edit: link.callback(Msg::Edit),
            },
            settings,
            pane: Pane::Stage,
            state: State::Running,
            engine: None,
            view: Rc::new(view),
            annotations: Rc::default(),
            is_awaited: true,
            waiting: None,
            rest: Rest::default(),
            flights: Rc::default(),
            edges: Rc::default(),
            now_us: 0,
            timeline: Rc::default(),
            recording: None,
            work,
            saving: work::Saving::default(),
            resumes: false,
            own_from_us: 0,
            has_copied: false,
            lesson: None,
            lesson_file: String::new(),
            guide: Guide::default(),
            course: crate::lessons::built_in().clone(),
            solved: Vec::new(),
            sidebar: Leaf::default(),
            help: Help::default(),
            quiz: Quiz::default(),
            own_lesson: None,
            offered: None,
            no_lesson: None,
            is_link_refused: false,
            is_quiet: false,
            minimized: Vec::new(),
            minimizes_others: false,
            hues: Rc::default(),
            is_playing: !media(REDUCED_MOTION),
            exponent: 0.0,
            tempo: None,
            is_stepping: false,
            begun_us: 0,
            setup_inputs: 0,
            typed: None,
            serial: 0,
            ran: None,
            afterwards: None,
            active: 0,
            opening: None,
            selected: None,
            detail: None,
            history: Rc::default(),
            group_pasts: Rc::default(),
            front: Front::default(),
            boards: Boards::default(),
            store: Store::default(),
            editing: Editing::default(),
            shows_details: None,
            has_paused: false,
            followed: None,
            room: Room {
                is_presented: settings.is_presented,
                ..Room::default()
            },
            room_place: NodeRef::default(),
            room_watch: None,
        };

        address::merge_solved(&mut app.solved);
        app.start(ctx);
        app.open_address(ctx, settings);
        ctx.link()
            .send_future(async move { Msg::Course(files::course(settings.lesson).await) });
        app
    }

    fn update(&mut self, ctx: &Context<Self>, msg: Msg) -> bool {
        let is_from_user = !matches!(
            msg,
            Msg::Arrived(_)
                | Msg::Drawn(_)
                | Msg::Due
                | Msg::Room(..)
                | Msg::Course(_)
                | Msg::Save
                | Msg::Saved(_)
        );
        if is_from_user {
            self.rest.disturb(now_ms());
            self.is_quiet = false;
            self.is_link_refused &= !matches!(
                msg,
                Msg::Input(_) | Msg::Run(_) | Msg::Lesson(_) | Msg::Setup(_) | Msg::Navigated
            );
        }

        self.has_paused |= matches!(msg, Msg::Playing(false) | Msg::Step | Msg::NextMoment);
        match msg {
            Msg::Arrived(arrival) => return self.handle_worker_message(ctx, arrival),
            Msg::Settings(settings) => {
                settings.apply(settings.lang.text(shared::TITLE));
                if settings.is_presented {
                    document::blur();
                }
                self.settings = settings;
                self.room.is_presented = settings.is_presented;
                self.send_language_and_width();
            }
            // A pane that is not shown has no size.
            Msg::Room(0, _) => return false,
            Msg::Room(width, height) => {
                self.room.width = width.into();
                self.room.height = height.into();
                self.send_language_and_width();
            }
            Msg::ShowAll => self.room.shows_all ^= true,
            Msg::ShowDetails => self.shows_details = Some(!self.shows_replication_details()),
            Msg::Edit(edit) => self.edit(edit),
            Msg::StorageChanged => {
                address::merge_solved(&mut self.solved);
                self.refresh_files();
            }
            Msg::Files(request) => self.send_file_request(&request),
            Msg::DismissFileNotice => self.editing.notice = None,
            Msg::Leaf(sidebar) => self.sidebar = sidebar,
            Msg::Help(help) => {
                self.afterwards = if help.shows_solution && !self.help.shows_solution {
                    Some(|| document::reveal(".solution"))
                } else {
                    Some(|| document::reveal(".hints"))
                };
                self.help = help;
            }
            Msg::Follow { step, runs, steps } => {
                self.help.steps = steps;
                self.follow(step, runs);
            }
            Msg::Answer(choice) => {
                self.quiz.answer.get_or_insert(choice);
                self.afterwards = Some(|| document::focus(".predict .go"));
            }
            Msg::Answered => {
                self.quiz.open = None;
                self.play(true);
                self.focus_prompt();
            }
            Msg::Slowly(from_us) => {
                self.send(&Command::Slowly(from_us));
                self.play(true);
            }
            Msg::Rerun => {
                self.send(&Command::Rerun);
                self.play(true);
            }
            Msg::Pane(pane) => {
                self.pane = pane;
                if media(PHONE) && self.editing.is_open() {
                    self.edit(Edit::Close);
                }
                if pane == Pane::Stage && media(PHONE) {
                    ctx.link().send_message(Msg::Tab(self.home_tab()));
                }
            }
            Msg::Tab(tab) => {
                self.settings.tab = tab;
                self.settings.apply(self.settings.lang.text(shared::TITLE));
                self.look();
            }
            Msg::Command(text) => {
                self.activate_prompt();
                self.type_in(text, false);
            }
            Msg::Example(typed) => self.type_example(typed),
            Msg::Course(Ok(index)) => {
                self.course = Course::parse(&index).unwrap_or(self.course.clone());
            }
            Msg::Course(Err(fault)) => self.no_lesson = Some(fault),
            Msg::Run(text) => {
                self.activate_prompt();
                self.type_in(text, true);
                self.focus_prompt();
            }
            Msg::PutAway(terminal) => {
                self.typed = None;
                self.minimized.push(terminal);
                let is_shown = |id: &u8| !self.minimized.contains(id);
                let first = self
                    .view
                    .terminals
                    .iter()
                    .map(|terminal| terminal.id)
                    .find(is_shown);
                self.active = first.unwrap_or(self.active);
            }
            Msg::Line(text) => {
                self.activate_program();
                self.type_in(text, false);
            }
            Msg::Active(terminal) => {
                let changed = self.active != terminal || self.minimized.contains(&terminal);
                self.activate(terminal);
                return changed;
            }
            Msg::Input(Input::OpenTerminal { terminal }) => {
                self.activate(terminal);
                self.type_in(String::new(), false);
            }
            Msg::Input(input) => {
                self.ran = None;
                self.typed = None;
                self.input(input);
            }
            Msg::Undo => {
                self.input(Input::Line {
                    terminal: self.active,
                    text: "undo".into(),
                });
                self.focus_prompt();
            }
            Msg::Playing(is_playing) => self.play(is_playing),
            Msg::Step => {
                self.play(false);
                self.is_stepping = true;
                self.send(&Command::Step);
            }
            Msg::Drawn(from_ms) => {
                self.rest.drawn(from_ms, now_ms());
                return false;
            }
            Msg::Due => match self.waiting.take() {
                Some(view) => self.show(ctx, view),
                None => return false,
            },
            Msg::Key((key, is_alone)) => {
                return self
                    .key(&key, is_alone)
                    .is_some_and(|wanted| Component::update(self, ctx, wanted));
            }
            Msg::NextMoment => self.send(&Command::NextMoment),
            Msg::Seek(at_us) => {
                self.now_us = at_us;
                self.send(&Command::Seek(at_us));
            }
            Msg::Switch(other) => self.send(&Command::Switch(other)),
            Msg::CopyLink { reruns } => {
                self.settings.reruns = reruns;
                self.has_copied = false;
                self.settings.apply(self.text(shared::TITLE));
                self.send(&Command::Record);
            }
            Msg::Copied(has_copied) => self.note_copy(has_copied),
            Msg::Speed(exponent) => {
                self.exponent = exponent;
                self.send(&Command::Speed(pace::speed(exponent)));
            }
            Msg::Select(selected) => {
                self.selected = if self.selected == selected {
                    None
                } else {
                    selected
                };
                self.detail = None;
                self.look();
            }
            Msg::Front(tab, name) => self.bring_to_front(ctx, tab, name),
            Msg::Fold(topic) => {
                let toggled = &mut self.room.toggled;
                if let Some(at) = toggled.iter().position(|other| *other == topic) {
                    toggled.remove(at);
                } else {
                    toggled.push(topic);
                }
            }
            Msg::Restart => {
                self.start(ctx);
                self.start_over(ctx);
            }
            Msg::StartOver => self.start_over(ctx),
            Msg::Lesson(number) if number == self.settings.lesson && self.no_lesson.is_none() => {}
            Msg::Lesson(number) => {
                let file = self.own_lesson.clone().filter(|_| number == OWN_LESSON);
                self.open(ctx, number, self.settings.setup, file);
            }
            Msg::Setup(setup) => self.open(ctx, 0, setup, None),
            Msg::Navigated => {
                // The language and the colours are the visitor's, and not a step of her way.
                let settings = Settings {
                    lang: self.settings.lang,
                    theme: self.settings.theme,
                    is_presented: self.settings.is_presented,
                    ..Settings::read()
                };
                self.open_address(ctx, settings);
            }
            Msg::Found(serial, work) => self.resume(ctx, serial, work),
            Msg::Save => {
                self.saving.is_due = false;
                self.save();
                return false;
            }
            Msg::Saved(is_stored) => return self.note_save(is_stored),
            // A real cluster has no lessons.
            Msg::File(_) if self.settings.is_attached => {}
            Msg::File(file) => ctx
                .link()
                .send_future(async { Msg::FileText(files::read(file).await) }),
            Msg::FileText(text) => {
                let Some(text) = text else { return false };
                match address::read_progress(&text) {
                    Some(solved) => {
                        for lesson in solved {
                            self.mark_solved(lesson);
                        }
                    }
                    None => {
                        self.offered = Some(text.clone());
                        self.send_lesson(text, true);
                    }
                }
            }
            Msg::LessonFile(Some(text), is_begun) => self.send_lesson(text, is_begun),
            Msg::LessonFile(None, _) => {
                self.go_without_lesson(format!("lessons/{}.json", self.settings.lesson));
            }
            Msg::Rewind(recording) => {
                self.recording = Some((recording, Some(self.now_us)));
                self.resumes = false;
                self.start(ctx);
                self.begin(ctx);
            }
        }
        true
    }

    fn view(&self, _: &Context<Self>) -> Html {
        self.page()
    }

    fn rendered(&mut self, _: &Context<Self>, is_first: bool) {
        if is_first {
            let on_message = self.calls.on_message.clone();
            let measure = move |room: &web_sys::Element| {
                on_message.emit(Msg::Room(room.client_width(), room.client_height()));
            };
            // Before the first frame, so that the picture does not jump.
            if let Some(room) = self.room_place.cast() {
                measure(&room);
            }
            self.room_watch = Watch::new(&self.room_place, measure);
        }

        if self.quiz.open.is_some() {
            document::open_dialog();
        }
        if let Some(act) = self.afterwards.take() {
            act();
        }
    }
}

impl App {
    /// Returns a UI text in the user's language.
    fn text(&self, key: Text) -> &'static str {
        self.settings.lang.text(key)
    }

    /// Returns a click handler that sends the message.
    fn click(&self, message: Msg) -> Callback<MouseEvent> {
        emits(&self.calls.on_message, message)
    }

    /// Returns the default tab of the current lesson or setup.
    fn home_tab(&self) -> Tab {
        Tab::home(self.settings.lesson, self.settings.setup)
    }

    /// Returns the content of the Connect or SQL tab, if one of them is selected.
    fn board(&self) -> Option<&Board> {
        match self.settings.tab {
            Tab::Connect => Some(&self.boards.connect),
            Tab::Sql => Some(&self.boards.sql),
            _ => None,
        }
    }

    /// Returns the simulation's speed, in virtual seconds per real second.
    fn speed(&self) -> f64 {
        match self.tempo {
            Some(Tempo::Slow(speed)) => speed,
            _ => pace::speed(self.exponent),
        }
    }

    /// Focuses the terminal's prompt after the next render, so that the user can type at once. This
    /// is skipped on a phone, whose keyboard would cover the picture. It is also skipped in
    /// presentation mode, where the keys control the clock.
    fn focus_prompt(&mut self) {
        if self.settings.is_presented {
            self.afterwards = Some(document::blur);
        } else if !media(PHONE) {
            self.afterwards = Some(|| document::focus(PROMPT));
        }
    }

    /// Handles a keyboard shortcut, and returns the resulting message, such as play or pause for
    /// Space. Escape closes menus and clears the focus. While a quiz question is open, only an
    /// answer's digit works. To prevent accidental answers, the digit must follow a pause in typing
    /// (`is_alone`).
    fn key(&self, key: &str, is_alone: bool) -> Option<Msg> {
        if let Some(open) = self.quiz.open {
            let choice = key.parse::<usize>().ok()?.checked_sub(1)?;
            return (is_alone && choice < self.prediction(open)?.choices.len())
                .then_some(Msg::Answer(choice));
        }

        match key {
            " " => Some(Msg::Playing(!self.is_playing)),
            "ArrowRight" => Some(Msg::NextMoment),
            "ArrowLeft" => {
                let moments = &self.timeline.moments;
                let previous = moments.iter().rfind(|moment| moment.at_us < self.now_us);
                let at_us = previous.map_or(self.timeline.begins_us, |moment| moment.at_us);
                Some(Msg::Seek(at_us))
            }
            "Escape" => {
                document::close_menus(None);
                document::blur();
                None
            }
            _ => None,
        }
    }
}
