//! [`Process`]: a Python program, as far as it is a part of the world.
//!
//! Its interpreter runs outside. All that the program does comes in as a [`Turn`], which is an
//! input like a typed line. So rewinding and links replay it without Python.

mod interpreters;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;

use ottla_base::small_map::SmallSet;
use ottla_client::{LinkEffect, LinkEvent, LinkId, Target};
use ottla_tools::ToolEvent;
use serde::{Deserialize, Serialize};

pub use self::interpreters::{Interpreters, Order};
use crate::INTERRUPTED;

/// The two programs of the lecture notes.
pub const SAMPLES: [(&str, &str); 2] = [
    ("/opt/kafka/producer.py", include_str!("python/producer.py")),
    ("/opt/kafka/consumer.py", include_str!("python/consumer.py")),
];
const LINKS_MAX: usize = 64;
/// Short frames that a later one can refer to.
const RECENT_MAX: usize = 32;

/// One recorded step of a Python program in the playground: the actions that it took at one
/// instant, kept for replay. The encoding must not change, since it is part of the URLs that share
/// a session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Turn {
    /// The number of events that the program has received since its last turn.
    pub(crate) seen: usize,
    pub(crate) actions: Vec<Action>,
}

/// One effect of a Python program, such as network I/O, output, a file change or its exit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Action {
    Open {
        link: u64,
        host: String,
        port: u16,
    },
    Send {
        link: u64,
        frame: Frame,
    },
    Close {
        link: u64,
    },
    Out(String),
    Err(String),
    /// The unfinished line of its output.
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
    Client(Client),
    Exit(u8),
    Stop(Stop),
}

/// The reason why the playground ends a Python program, such as an interpreter that failed to load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Stop {
    /// The program came with a link, or the visitor has changed its past.
    Replayed,
    NotLoaded,
    OldBrowser,
    TooMuch,
}

/// A summary of a Python program's Kafka client, for the playground to display. If the program has
/// both a consumer and a producer, it describes the consumer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Client {
    pub(crate) is_consumer: bool,
    pub(crate) topic: String,
    pub(crate) group: String,
    /// Topic, partition, and the next offset that it hands out.
    pub(crate) positions: Vec<(String, i32, i64)>,
}

/// A recorded Kafka request of a Python program, without its length prefix. It is stored whole, or
/// as its differences from a recent request. That keeps repeated fetches and heartbeats from
/// bloating the URL that shares a session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Frame {
    Whole(Vec<u8>),
    /// The index of a recent frame, and the positions and values of the bytes that differ.
    Like(u8, Vec<(u8, u8)>),
}

/// The most recent short request frames that a Python program has sent, newest first. Later
/// requests are delta-encoded against them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct RecentFrames(VecDeque<Vec<u8>>);

impl RecentFrames {
    /// Compresses a Kafka frame to the bytes that differ from a recent frame of the same length, if
    /// that saves space. Remembers the frame as a base for later calls.
    fn delta_encode(&mut self, frame: Vec<u8>) -> Frame {
        let changes = |old: &[u8]| {
            Vec::from_iter(
                (0..=u8::MAX)
                    .zip(&frame)
                    .zip(old)
                    .filter(|((_, new), old)| new != old)
                    .map(|((at, new), _)| (at, *new)),
            )
        };
        let alike = (0..)
            .zip(&self.0)
            .filter(|(_, old)| old.len() == frame.len());
        let best = alike
            .map(|(at, old)| (at, changes(old)))
            .min_by_key(|candidate| candidate.1.len());
        self.remember(&frame);
        best.filter(|candidate| 2 * candidate.1.len() < frame.len())
            .map_or(Frame::Whole(frame), |(at, changes)| {
                Frame::Like(at, changes)
            })
    }

    /// Restores the bytes of a network frame that may be delta-encoded against a recent frame, and
    /// remembers them for later deltas. Returns `None` if the delta refers to an unknown frame or
    /// byte position.
    fn expand(&mut self, frame: Frame) -> Option<Vec<u8>> {
        let (mut frame, changes) = match frame {
            Frame::Whole(frame) => (frame, Vec::new()),
            Frame::Like(at, changes) => (self.0.get(usize::from(at))?.clone(), changes),
        };
        for (at, byte) in changes {
            *frame.get_mut(usize::from(at))? = byte;
        }
        self.remember(&frame);
        Some(frame)
    }

    /// Remembers a Python client's request frame, so that later requests can be stored as
    /// differences from it. Evicts the oldest frame if the list is full. Frames over 255 bytes are
    /// ignored.
    fn remember(&mut self, frame: &[u8]) {
        if u8::try_from(frame.len()).is_ok() {
            self.0.truncate(RECENT_MAX - 1);
            self.0.push_front(frame.to_vec());
        }
    }
}

/// The simulation's side of a Python program: its pending events, connections and prompt. The
/// interpreter runs outside the simulation.
#[derive(Clone, Debug, Default)]
pub struct Process {
    /// Whether it reads a pipe; its directory and its arguments. `None` from its first turn on.
    command: Option<(bool, Vec<String>)>,
    events: VecDeque<ToolEvent>,
    links: SmallSet<u64>,
    frames: RecentFrames,
    /// Ctrl-C was pressed, and no line was typed since. The next one kills.
    is_interrupted: bool,
    pub(crate) effects: Vec<LinkEffect>,
    pub(crate) prompt: String,
    pub(crate) reads_input: bool,
    pub(crate) client: Option<Client>,
    /// The records that its consumer has handed out since it last printed.
    pub(crate) unprinted: Vec<(ottla_protocol::Str, i32, i64)>,
    pub(crate) exit_code: Option<i32>,
}

impl Process {
    /// Creates a Python process that has not started. `words` holds its working directory and
    /// arguments; `is_piped` says whether it reads a pipe.
    pub(crate) fn new(is_piped: bool, words: Vec<String>) -> Self {
        Self {
            command: Some((is_piped, words)),
            ..Self::default()
        }
    }

    /// Queues an input or network event for the Python program. A second Ctrl-C with no input line
    /// in between ends the program.
    pub(crate) fn handle(&mut self, event: ToolEvent) {
        match &event {
            ToolEvent::Tick => return,
            ToolEvent::Interrupt if self.is_interrupted => self.exit_code = Some(INTERRUPTED),
            ToolEvent::Interrupt => self.is_interrupted = true,
            ToolEvent::Line(_) => {
                (self.prompt, self.reads_input, self.is_interrupted) = Default::default();
            }
            ToolEvent::Link(LinkEvent::Closed(link, _)) => {
                self.links.remove(&link.0);
            }
            ToolEvent::Link(_) | ToolEvent::EndOfInput => {}
        }
        self.events.push_back(event);
    }

    /// Records that the interpreter has started this Python program and received its first `seen`
    /// queued events, which are removed from the queue. Returns false at its first turn.
    pub(crate) fn begin_turn(&mut self, seen: usize) -> bool {
        self.events.drain(..seen.min(self.events.len()));
        self.command.take().is_none()
    }

    /// Opens connection `link` to `target`, or reports it as closed if the program already has
    /// `LINKS_MAX` connections.
    pub(crate) fn open(&mut self, link: u64, target: Target) {
        if self.links.len() >= LINKS_MAX {
            self.events.push_back(ToolEvent::Link(LinkEvent::Closed(
                LinkId(link),
                String::new(),
            )));
        } else if self.links.insert(link) {
            self.effects.push(LinkEffect::Open {
                link: LinkId(link),
                target,
            });
        }
    }

    /// Queues a Kafka request from the Python program on its connection `link`, adding the length
    /// prefix. Drops it if there is no such connection.
    pub(crate) fn send(&mut self, link: u64, frame: Frame) {
        if let Some(frame) = self.frames.expand(frame)
            && self.links.contains(&link)
        {
            let frame = [&(frame.len() as u32).to_be_bytes(), &frame[..]]
                .concat()
                .into();
            self.effects.push(LinkEffect::Send {
                link: LinkId(link),
                frame,
            });
        }
    }

    /// Closes the Python process's connection with the id `link`, if it is open.
    pub(crate) fn close(&mut self, link: u64) {
        if self.links.remove(&link) {
            self.effects.push(LinkEffect::Close { link: LinkId(link) });
        }
    }

    /// Stores the latest state that a Python program has reported for its Kafka client. Also
    /// records which offsets the client has consumed since its previous report.
    pub(crate) fn describe(&mut self, client: Client) {
        for (topic, partition, from) in self
            .client
            .take()
            .into_iter()
            .flat_map(|client| client.positions)
        {
            let to = client
                .positions
                .iter()
                .find(|position| (&position.0, position.1) == (&topic, partition));
            let offsets = (from..to.map_or(from, |position| position.2))
                .take(ottla_tools::FIRST_READ_MAX - self.unprinted.len());
            self.unprinted
                .extend(offsets.map(|offset| (topic.as_str().into(), partition, offset)));
        }
        self.client = Some(client);
    }
}
