//! [`Flights`]: frames in flight, recorded for drawing.
//!
//! Only a watched world records them. Watching does not affect the simulation.

use std::collections::VecDeque;

use bytes::Bytes;
use ottla_base::ids::ConnectionId;
use ottla_base::time::Instant;
use ottla_protocol::ApiKey;

use super::{ProcessId, World};
use crate::{Disk, Program};

/// How long a frame that has arrived is still drawn, µs: who looks thirty times a second sees it.
const LINGER_US: u64 = 400_000;
/// Frames that are remembered at most; the oldest that are over go first.
const FLIGHTS_MAX: usize = 800;
/// Bytes of each of them at most.
const FRAME_MAX: usize = 8 << 10;
/// Requests of a connection that wait for their answer and are remembered; those that are never
/// answered make room.
const ASKED_MAX: usize = 64;
/// The first version of Produce that brokers take (KIP-896).
const PRODUCE_MIN: i16 = 3;

/// An end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Party {
    /// A broker.
    Host(i32),
    /// A client.
    Process(ProcessId),
}

/// A frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Flight {
    pub from: Party,
    pub to: Party,
    /// What it travels on.
    pub connection: ConnectionId,
    /// The request that this frame carries or answers.
    pub question: Option<Question>,
    /// An answer.
    pub is_response: bool,
    pub sent: Instant,
    /// When it arrives, if nothing is in its way.
    pub arrives: Instant,
    /// It has, or was lost.
    pub is_over: bool,
    /// Without its length; of a long one the beginning.
    pub frame: Bytes,
}

/// What a request begins with. Its answer is read by it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Question {
    /// Which API ...
    pub api: ApiKey,
    /// ... at which version.
    pub version: i16,
    /// Of its connection.
    pub correlation_id: i32,
}

/// Frames that are on their way, and those that were lately, by number.
#[derive(Clone, Debug, Default)]
pub(super) struct Flights {
    by_number: VecDeque<(u64, Flight)>,
    is_watched: bool,
}

impl Flights {
    /// A frame was sent.
    pub fn begin(&mut self, number: u64, flight: impl FnOnce() -> Flight) {
        if !self.is_watched {
            return;
        }
        let mut flight = flight();
        if flight.frame.len() > FRAME_MAX {
            flight.frame = Bytes::copy_from_slice(&flight.frame[..FRAME_MAX]);
        }
        self.by_number.push_back((number, flight));
        if self.by_number.len() > FLIGHTS_MAX {
            let oldest = self.by_number.iter().position(|(_, flight)| flight.is_over);
            self.by_number.remove(oldest.unwrap_or(0));
        }
    }

    /// It has arrived, or was lost with its connection.
    pub fn end(&mut self, number: u64) {
        if let Some(flight) = self.get_mut(number) {
            flight.is_over = true;
        }
    }

    pub fn get_mut(&mut self, number: u64) -> Option<&mut Flight> {
        let at = self.by_number.binary_search_by_key(&number, |(number, _)| *number).ok()?;
        self.by_number.get_mut(at).map(|(_, flight)| flight)
    }
}

/// What was asked on a connection and has not been answered.
#[derive(Clone, Debug, Default)]
pub(super) struct Asked(Vec<Question>);

impl Asked {
    /// A request was sent; its frame begins with API, version and correlation id.
    pub fn note(&mut self, frame: &[u8]) -> Option<Question> {
        let number = |at: usize| Some(i16::from_be_bytes(frame.get(at..at + 2)?.try_into().ok()?));
        let correlation_id = i32::from_be_bytes(frame.get(4..8)?.try_into().ok()?);
        let (api, version) = (ApiKey::from_key(number(0)?)?, number(2)?);
        // What would be a Produce that no broker takes is what ZooKeeper's shell asks.
        if api == ApiKey::Produce && version < PRODUCE_MIN {
            return None;
        }
        let question = Question { api, version, correlation_id };
        if self.0.len() == ASKED_MAX {
            self.0.remove(0);
        }
        self.0.push(question);
        Some(question)
    }

    /// An answer was sent; its frame begins with the correlation id.
    pub fn answered(&mut self, frame: &[u8]) -> Option<Question> {
        let correlation_id = i32::from_be_bytes(frame.get(..4)?.try_into().ok()?);
        let at = self.0.iter().position(|asked| asked.correlation_id == correlation_id)?;
        Some(self.0.remove(at))
    }
}

impl<S: Disk, P: Program> World<S, P> {
    /// From now on [`World::flights`] knows of frames.
    pub fn watch_flights(&mut self) {
        self.flights.is_watched = true;
    }

    /// Frames that are on their way, and those that were lately, by number; the oldest first.
    pub fn flights(&self) -> impl DoubleEndedIterator<Item = (u64, &Flight)> {
        self.flights.by_number.iter().map(|(number, flight)| (*number, flight))
    }

    /// Of these the ones that are on their way, or have arrived within the last moments.
    pub fn present_flights(&self) -> impl DoubleEndedIterator<Item = (u64, &Flight)> {
        let since = self.now.0.saturating_sub(LINGER_US);
        self.flights().filter(move |(_, flight)| !flight.is_over || flight.arrives.0 >= since)
    }
}
