//! Messages between the page and the engine: bincode behind a hash of the schema.
//!
//! Both programs are loaded separately, and a cache may hold an old one of them. A frame therefore
//! starts with [`SCHEMA`], eight bytes, little endian; a peer that was built from other types is
//! recognised before anything is decoded.

use ottla_node::feed::{self, FrameError};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::playground::own_files::FileRequest;
use crate::playground::parts::Boards;
use crate::playground::{
    Annotations, Branches, Detail, EdgeView, FlightView, GroupPast, HistoryView, Input, Lesson,
    LessonFault, Recorded, Recording, Sheet, Subject, TimelineView, View,
};

/// The optional details that the page wants in the simulation engine's updates: the message
/// history, the consumer groups and the selected item.
#[derive(Serialize, Deserialize, Clone, PartialEq, Debug, Default)]
pub struct Look {
    pub has_history: bool,
    pub has_groups: bool,
    pub subject: Option<Subject>,
}

/// The simulation data that the web page gets only on request (a [`Look`]): the message history,
/// the groups' history and the selected item's details.
#[derive(Serialize, Deserialize, Clone, PartialEq, Debug, Default)]
pub struct Looked {
    pub history: HistoryView,
    pub groups: Vec<(String, GroupPast)>,
    pub detail: Option<Detail>,
}

/// A message from the page to the engine's worker.
#[derive(Serialize, Deserialize, Clone, PartialEq, Debug)]
pub enum Command {
    /// Begins a world in which these lines were typed; the one before it is gone.
    Start {
        seed: u64,
        setup: Vec<String>,
    },
    /// Begins the world of a link, paused, and brings it to where the link says, or to that
    /// instant, virtual µs.
    Replay {
        recording: String,
        until_us: Option<u64>,
    },
    /// Begins a lesson, as its file has it; `is_begun` where a recording has done so.
    Lesson {
        text: String,
        is_begun: bool,
    },
    /// A visitor's input, which the engine records with its virtual time.
    Input(Input),
    Play,
    Pause,
    /// Runs to the next event and stays paused.
    Step,
    /// Runs to the next moment that is worth stopping at, and pauses there.
    NextMoment,
    /// Moves the clock to this time, in virtual µs.
    Seek(u64),
    /// Goes on with another branch, by its place in [`TimelineView::others`].
    Switch(usize),
    /// Plays the election that follows this instant in slow motion, virtual µs.
    Slowly(u64),
    /// Plays the visitor's inputs again, from the beginning of the lesson.
    Rerun,
    /// Requests a [`Report::Recorded`].
    Record,
    /// Virtual seconds per second.
    Speed(f64),
    /// Subscribes to a [`Report::Looked`] for each change of these details.
    Look(Look),
    /// From now on [`Report::Annotations`] are for this language and width.
    Sheet(Sheet),
    /// A request about the visitor's own files.
    Files(FileRequest),
}

/// The reason why the simulation is not running at the speed that the visitor chose: it is slowed
/// for an election, or is replaying.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Debug)]
pub enum Tempo {
    /// An election, at this speed.
    Slow(f64),
    /// A link or a solution is played again.
    Replaying,
}

/// A message from the engine's worker to the page.
#[derive(Serialize, Deserialize, Clone, PartialEq, Debug)]
pub enum Report {
    View(Box<View>),
    /// Time passed, frames moved, and nothing else changed.
    Traffic {
        now_us: u64,
        flights: Vec<FlightView>,
        edges: Vec<EdgeView>,
    },
    /// The timeline has changed.
    Timeline(TimelineView),
    Looked(Box<Looked>),
    Tempo(Option<Tempo>),
    /// The clock has stopped at its target, or with `is_quiet` because no moment came.
    Paused {
        is_quiet: bool,
    },
    /// All that happened so far, as a link holds it.
    Recorded(String),
    /// The lesson that has begun.
    Lesson(Box<Lesson>),
    /// A file holds no lesson. The world goes on.
    NoLesson(LessonFault),
    /// A link holds no recording.
    Refused,
    /// A world has begun, or another branch of it, with these inputs. The page keeps them, to save
    /// them and for when the engine breaks.
    Began(Branches),
    /// An input in the past begins a branch. These are the other ones.
    Forked(Vec<(u64, Recording)>),
    /// The input that is about to be applied, with its index.
    Next(u32, Recorded),
    /// The pictures of Connect and SQL.
    Boards(Box<Boards>),
    /// The annotations have changed. Their view follows.
    Annotations(Box<Annotations>),
}

/// A hash of the sources that define the messages.
pub const SCHEMA: u64 = feed::schema(&[
    include_bytes!("../playground/src/view.rs"),
    include_bytes!("../playground/src/lib.rs"),
    include_bytes!("../playground/src/nodes.rs"),
    include_bytes!("../playground/src/operation.rs"),
    include_bytes!("../playground/src/frames.rs"),
    include_bytes!("../playground/src/goal.rs"),
    include_bytes!("../playground/src/groups.rs"),
    include_bytes!("../playground/src/history.rs"),
    include_bytes!("../playground/src/inspect.rs"),
    include_bytes!("../playground/src/lesson.rs"),
    include_bytes!("../playground/src/moments.rs"),
    include_bytes!("../playground/src/recording.rs"),
    include_bytes!("../playground/src/recording/branches.rs"),
    include_bytes!("../playground/src/session.rs"),
    include_bytes!("../playground/src/clients.rs"),
    include_bytes!("../playground/src/losses.rs"),
    include_bytes!("../playground/src/streams/view.rs"),
    include_bytes!("../playground/src/parts/board.rs"),
    include_bytes!("../playground/src/session/handover.rs"),
    include_bytes!("engine/handover.rs"),
    include_bytes!("../playground/src/annotations.rs"),
    include_bytes!("../playground/src/headline.rs"),
    include_bytes!("../playground/src/sketch.rs"),
    include_bytes!("../playground/src/verdicts.rs"),
    include_bytes!("../playground/src/python.rs"),
    include_bytes!("../playground/src/python/interpreters.rs"),
    include_bytes!("../playground/src/own_files.rs"),
    include_bytes!("link.rs"),
]);

/// Serialises a message between the page and the engine's web worker.
pub fn encode<T: Serialize>(message: &T) -> Vec<u8> {
    feed::encode(SCHEMA, message)
}

/// Deserialises a message sent between the page and its web worker.
pub fn decode<T: DeserializeOwned>(frame: &[u8]) -> Result<T, FrameError> {
    feed::decode(SCHEMA, frame)
}
