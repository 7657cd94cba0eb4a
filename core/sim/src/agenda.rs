//! [`Agenda`]: the queue of a world's future events, and a digest of the past ones.

use std::ops::{Deref, DerefMut};

use ottla_base::time::Instant;
use ottla_base::tree::BTreeMap;

/// An event's time and sequence number. Events of one instant happen in the order of scheduling.
pub(crate) type Place = (Instant, u64);

/// The simulation's queue of future events. Events due at the same time run in the order in which
/// they were first scheduled, even if a fault has since delayed them.
#[derive(Clone, Debug)]
pub(crate) struct Agenda<E> {
    events: BTreeMap<Place, E>,
    next_number: u64,
    /// The time of the last event taken, and the number of earlier events at that same time.
    last: (Instant, u32),
}

impl<E> Agenda<E> {
    /// Creates an empty queue of scheduled simulation events.
    pub(crate) fn new() -> Self {
        Self {
            events: BTreeMap::new(),
            next_number: 0,
            last: (Instant(0), 0),
        }
    }

    /// Schedules an event, and returns its key in the queue.
    pub(crate) fn plan(&mut self, at: Instant, event: E) -> Place {
        let place = (at, self.next_number);
        self.next_number += 1;
        self.events.insert(place, event);
        place
    }

    /// Removes the first event, unless it comes after `until`.
    pub(crate) fn take_due(&mut self, until: Instant) -> Option<(Place, E)> {
        let first = self
            .events
            .first_entry()
            .filter(|first| first.key().0 <= until)?;
        let at = first.key().0;
        let (last_at, count) = self.last;
        self.last = if at > last_at {
            (at, 0)
        } else {
            (last_at, count + 1)
        };
        Some(first.remove_entry())
    }

    /// Returns how many events have been dequeued since simulated time last advanced. A very large
    /// count reveals a state machine that keeps waking itself.
    pub(crate) fn taken_at_once(&self) -> u32 {
        self.last.1
    }
}

impl<E> Deref for Agenda<E> {
    type Target = BTreeMap<Place, E>;

    fn deref(&self) -> &Self::Target {
        &self.events
    }
}

impl<E> DerefMut for Agenda<E> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.events
    }
}

/// A running 64-bit FNV-1a hash, which gives the same result on every platform.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Digest(pub u64);

impl Digest {
    pub(crate) const EMPTY: Self = Self(0xcbf2_9ce4_8422_2325);

    /// Mixes `bytes` into the running FNV-1a hash.
    pub(crate) fn add(&mut self, bytes: &[u8]) {
        self.0 = bytes.iter().fold(self.0, |hash, byte| {
            (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
        });
    }

    /// Hashes a single byte string.
    pub(crate) fn of(bytes: &[u8]) -> u64 {
        let mut digest = Self::EMPTY;
        digest.add(bytes);
        digest.0
    }
}
