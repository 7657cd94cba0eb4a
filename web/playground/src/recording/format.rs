//! The stored form of a [`Recording`], which students keep in links.
//!
//! bincode stores a variant by its index, and a field by its position. So the types here never
//! change: a new variant goes to the end, and anything else needs a new version and a conversion.
//! The playground's own types are free to change, and the compiler then points here.
//!
//! | version | begins with | differs |
//! |---|---|---|
//! | 1 | the seed | it has no [`Input::Line`] |
//! | 2 | [`HEADER`] | |

use serde::{Deserialize, Serialize};

use super::{Recorded, Recording};
use crate::python;
use crate::shell::Dialect;

/// A byte with which no number of bincode begins, and the version.
const HEADER: [u8; 2] = [0xff, 2];
/// More than a tab can record.
const BYTES_MAX: usize = 512 << 20;

pub(super) fn encode(recording: &Recording) -> Vec<u8> {
    let inputs = recording.inputs.iter().cloned();
    let link = Link {
        seed: recording.seed,
        inputs: inputs
            .map(|recorded| (recorded.at_us, recorded.input.into()))
            .collect(),
        at_us: recording.at_us,
        hash: recording.hash,
    };
    let body = bincode::serde::encode_to_vec(link, bincode::config::standard());
    [&HEADER[..], &body.unwrap_or_default()].concat()
}

/// Decodes a recording of any version. Returns `None` for other bytes.
pub(super) fn decode(bytes: &[u8]) -> Option<Recording> {
    let body = bytes.strip_prefix(&HEADER).unwrap_or(bytes);
    // The limit keeps a forged length from causing a huge allocation.
    let config = bincode::config::standard().with_limit::<BYTES_MAX>();
    let (link, length) = bincode::serde::decode_from_slice::<Link, _>(body, config).ok()?;
    if length != body.len() {
        return None;
    }

    // Beside a separate controller, the third shell was today's.
    let is_third_current = matches!(
        link.inputs.first(),
        Some((_, Input::Nodes(crate::NodeLayout::Separate(_))))
    );
    let recorded = |(at_us, input)| Recorded {
        at_us,
        input: match input {
            Input::ThirdLine(terminal, text) if is_third_current => {
                crate::Input::Line { terminal, text }
            }
            input => input.into(),
        },
    };
    Some(Recording {
        seed: link.seed,
        inputs: link.inputs.into_iter().map(recorded).collect(),
        at_us: link.at_us,
        hash: link.hash,
    })
}

#[derive(Serialize, Deserialize)]
struct Link {
    seed: u64,
    inputs: Vec<(u64, Input)>,
    at_us: u64,
    hash: Option<u64>,
}

/// A `u8` is the number of a terminal.
#[derive(Serialize, Deserialize)]
enum Input {
    FirstLine(u8, String),
    Interrupt(u8),
    End(u8),
    OpenTerminal(u8),
    Operate(i32, #[serde(with = "Operation")] crate::Operation),
    Learn(Vec<StoredGoal>, Vec<StoredGoal>),
    Save(u8, Option<String>),
    CloseTerminal(u8),
    SecondLine(u8, String),
    PythonLine(u8, String),
    Python(u8, usize, Vec<StoredAction>),
    ThirdLine(u8, String),
    Files(u8, Vec<(String, Option<String>)>, bool),
    Nodes(#[serde(with = "NodeLayout")] crate::NodeLayout),
    Line(u8, String),
}

impl From<Input> for crate::Input {
    fn from(input: Input) -> Self {
        let old = |terminal, text, dialect| Self::OldLine {
            terminal,
            text,
            dialect,
        };
        let live = |goals: Vec<StoredGoal>| goals.into_iter().map(|goal| goal.0).collect();
        match input {
            Input::FirstLine(terminal, text) => old(terminal, text, Dialect::First),
            Input::SecondLine(terminal, text) => old(terminal, text, Dialect::Second),
            Input::PythonLine(terminal, text) => old(terminal, text, Dialect::SecondWithPython),
            Input::ThirdLine(terminal, text) => old(terminal, text, Dialect::Third),
            Input::Line(terminal, text) => Self::Line { terminal, text },
            Input::Interrupt(terminal) => Self::Interrupt { terminal },
            Input::End(terminal) => Self::EndOfInput { terminal },
            Input::OpenTerminal(terminal) => Self::OpenTerminal { terminal },
            Input::CloseTerminal(terminal) => Self::CloseTerminal { terminal },
            Input::Operate(broker, operation) => Self::Operate { broker, operation },
            Input::Learn(goals, forbid) => Self::Learn {
                goals: live(goals),
                forbid: live(forbid),
            },
            Input::Save(terminal, text) => Self::Save { terminal, text },
            Input::Python(terminal, seen, actions) => {
                let actions = actions.into_iter().map(|action| action.0).collect();
                let turn = python::Turn { seen, actions };
                Self::Python { terminal, turn }
            }
            Input::Files(terminal, changes, keeps_others) => Self::Files {
                terminal,
                changes,
                keeps_others,
            },
            Input::Nodes(layout) => Self::Nodes(layout),
        }
    }
}

impl From<crate::Input> for Input {
    fn from(input: crate::Input) -> Self {
        use crate::Input as Live;
        let stored = |goals: Vec<_>| goals.into_iter().map(StoredGoal).collect();
        match input {
            Live::OldLine {
                terminal,
                text,
                dialect,
            } => match dialect {
                Dialect::First => Self::FirstLine(terminal, text),
                Dialect::Second => Self::SecondLine(terminal, text),
                Dialect::SecondWithPython => Self::PythonLine(terminal, text),
                Dialect::Third => Self::ThirdLine(terminal, text),
                Dialect::Current => Self::Line(terminal, text),
            },
            Live::Line { terminal, text } => Self::Line(terminal, text),
            Live::Interrupt { terminal } => Self::Interrupt(terminal),
            Live::EndOfInput { terminal } => Self::End(terminal),
            Live::OpenTerminal { terminal } => Self::OpenTerminal(terminal),
            Live::CloseTerminal { terminal } => Self::CloseTerminal(terminal),
            Live::Operate { broker, operation } => Self::Operate(broker, operation),
            Live::Learn { goals, forbid } => Self::Learn(stored(goals), stored(forbid)),
            Live::Save { terminal, text } => Self::Save(terminal, text),
            Live::Python { terminal, turn } => {
                let actions = turn.actions.into_iter().map(StoredAction).collect();
                Self::Python(terminal, turn.seen, actions)
            }
            Live::Files {
                terminal,
                changes,
                keeps_others,
            } => Self::Files(terminal, changes, keeps_others),
            Live::Nodes(layout) => Self::Nodes(layout),
        }
    }
}

#[derive(Serialize, Deserialize)]
struct StoredGoal(#[serde(with = "Goal")] crate::Goal);

#[derive(Serialize, Deserialize)]
struct StoredAction(#[serde(with = "Action")] python::Action);

#[derive(Serialize, Deserialize)]
#[serde(remote = "crate::Goal")]
#[rustfmt::skip]
enum Goal {
    LogEnd { topic: String, records: i64 },
    Partitions { topic: String, count: usize },
    Filled { topic: String, count: usize },
    FirstRead { topic: String, offset: i64 },
    Read { topic: String, records: usize },
    Reordered { topic: String },
    KeyTogether { topic: String, records: usize },
    KeySplit { topic: String },
    Members { group: String, count: usize },
    Idle { group: String, count: usize },
    Lag { group: String, records: i64 },
    CaughtUp { group: String },
    Isr { topic: String, count: usize },
    LeaderEpoch { topic: String, epoch: i32 },
    Empty { group: String },
    Committed { group: String, offset: i64 },
    Twice { group: String, records: usize },
    Skipped { group: String },
    Offline { topic: String },
    Lost { topic: String, records: usize },
    Kept { topic: String, records: usize },
    Accepted { topic: String, isr: usize },
    Refused { topic: String, error: String },
    Preferred { topic: String },
    Resent { topic: String, copies: usize },
    KeyCount { topic: String, key: String, records: usize },
    LogStart { topic: String, offset: i64 },
    Warned { word: String },
    HostRead { topic: String },
    Open { topic: String, records: usize },
    Transacted { topic: String, records: usize },
    ReadAborted { topic: String },
    PassedAborted { topic: String },
    Copied { topic: String, copy: String },
    Stored { store: String, values: Vec<String> },
    Part(String),
    Withheld { topic: String },
    By(String),
    Scaling(String),
    Share(String),
    Status { group: String, status: String },
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "crate::Operation")]
enum Operation {
    Kill,
    Stop,
    Start,
    Pause,
    Resume,
    CutOff,
    Reconnect,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "crate::NodeLayout")]
enum NodeLayout {
    Combined(u8),
    Separate(u8),
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "python::Action")]
enum Action {
    Open {
        link: u64,
        host: String,
        port: u16,
    },
    Send {
        link: u64,
        #[serde(with = "Frame")]
        frame: python::Frame,
    },
    Close {
        link: u64,
    },
    Out(String),
    Err(String),
    Prompt {
        text: String,
        reads: bool,
    },
    Write {
        path: String,
        text: String,
        appends: bool,
    },
    Remove {
        path: String,
    },
    Client(#[serde(with = "Client")] python::Client),
    Exit(u8),
    Stop(#[serde(with = "Stop")] python::Stop),
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "python::Frame")]
enum Frame {
    Whole(Vec<u8>),
    Like(u8, Vec<(u8, u8)>),
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "python::Client")]
struct Client {
    is_consumer: bool,
    topic: String,
    group: String,
    positions: Vec<(String, i32, i64)>,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "python::Stop")]
enum Stop {
    Replayed,
    NotLoaded,
    OldBrowser,
    TooMuch,
}
