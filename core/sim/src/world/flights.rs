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

/// How long a frame is still drawn after its arrival, in µs, so that a view at 30 frames per second
/// shows it.
const LINGER_US: u64 = 400_000;
/// The most frames that are recorded. The oldest one that is no longer in flight is dropped first.
const FLIGHTS_MAX: usize = 800;
/// The most bytes that are recorded of each frame.
const FRAME_MAX: usize = 8 << 10;
/// The most unanswered requests that are remembered for a connection. The oldest is dropped first.
const ASKED_MAX: usize = 64;
/// The first version of Produce that brokers accept (KIP-896).
const PRODUCE_MIN: i16 = 3;

/// The broker or client at one end of a simulated connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Party {
    /// A broker.
    Host(i32),
    /// A client.
    Process(ProcessId),
}

/// A request or response sent over the simulated network, with its endpoints and its send and
/// arrival times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Flight {
    pub from: Party,
    pub to: Party,
    /// The connection that carries the frame.
    pub connection: ConnectionId,
    /// The request that this frame carries or answers.
    pub question: Option<Question>,
    /// The frame is a response.
    pub is_response: bool,
    pub sent: Instant,
    /// The arrival time, unless a fault delays the frame.
    pub arrives: Instant,
    /// The frame has arrived or was lost.
    pub is_over: bool,
    /// The frame without its length prefix, truncated if it is long.
    pub frame: Bytes,
}

/// The API key, version and correlation id of a request, which are needed to decode its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Question {
    /// The request's API.
    pub api: ApiKey,
    /// The request's API version.
    pub version: i16,
    /// The correlation id, which is unique only within its connection.
    pub correlation_id: i32,
}

/// The request and response frames that are crossing the simulated network or did so recently, each
/// under its serial number.
#[derive(Clone, Debug, Default)]
pub(super) struct Flights {
    by_number: VecDeque<(u64, Flight)>,
    is_watched: bool,
}

impl Flights {
    /// Records a sent frame, if recording was enabled with `World::watch_flights`.
    pub(crate) fn begin(&mut self, number: u64, flight: impl FnOnce() -> Flight) {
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

    /// Notes that a frame has arrived, or was lost with its connection.
    pub(crate) fn end(&mut self, number: u64) {
        if let Some(flight) = self.get_mut(number) {
            flight.is_over = true;
        }
    }

    /// Returns the recorded network frame with this sequence number, if it is still kept.
    pub(crate) fn get_mut(&mut self, number: u64) -> Option<&mut Flight> {
        let at = self
            .by_number
            .binary_search_by_key(&number, |(number, _)| *number)
            .ok()?;
        self.by_number.get_mut(at).map(|(_, flight)| flight)
    }
}

/// The unanswered requests of a connection.
#[derive(Clone, Debug, Default)]
pub(super) struct PendingRequests(Vec<Question>);

impl PendingRequests {
    /// Records a request frame as awaiting its response, and returns the API, version and
    /// correlation id at its start. Returns `None` if it is not a Kafka request.
    pub(crate) fn note(&mut self, frame: &[u8]) -> Option<Question> {
        let number = |at: usize| Some(i16::from_be_bytes(frame.get(at..at + 2)?.try_into().ok()?));
        let correlation_id = i32::from_be_bytes(frame.get(4..8)?.try_into().ok()?);
        let api = ApiKey::from_key(number(0)?)?;
        let version = number(2)?;
        // A frame that looks like a Produce of an unsupported version is a request of ZooKeeper's
        // shell.
        if api == ApiKey::Produce && version < PRODUCE_MIN {
            return None;
        }

        let question = Question {
            api,
            version,
            correlation_id,
        };
        if self.0.len() == ASKED_MAX {
            self.0.remove(0);
        }
        self.0.push(question);
        Some(question)
    }

    /// Removes and returns the pending request with the same correlation id as the response in
    /// `frame`.
    pub(crate) fn answered(&mut self, frame: &[u8]) -> Option<Question> {
        let correlation_id = i32::from_be_bytes(frame.get(..4)?.try_into().ok()?);
        let at = self
            .0
            .iter()
            .position(|asked| asked.correlation_id == correlation_id)?;
        Some(self.0.remove(at))
    }
}

impl<S: Disk, P: Program> World<S, P> {
    /// Starts recording the requests and responses that cross the simulated network, for
    /// [`World::flights`].
    pub fn watch_flights(&mut self) {
        self.flights.is_watched = true;
    }

    /// Iterates over the frames that are crossing the simulated network or recently did, oldest
    /// first. Each comes with its sequence number.
    pub fn flights(&self) -> impl DoubleEndedIterator<Item = (u64, &Flight)> {
        self.flights
            .by_number
            .iter()
            .map(|(number, flight)| (*number, flight))
    }

    /// Returns the requests and responses that are crossing the simulated network or have only just
    /// arrived, each with its serial number.
    pub fn present_flights(&self) -> impl DoubleEndedIterator<Item = (u64, &Flight)> {
        let since = self.now.0.saturating_sub(LINGER_US);
        self.flights()
            .filter(move |(_, flight)| !flight.is_over || flight.arrives.0 >= since)
    }
}
