//! [`Agenda`]: the events of a world that are still to come, and a digest of those that have.

use std::ops::{Deref, DerefMut};

use ottla_base::time::Instant;
use ottla_base::tree::BTreeMap;

/// An event's time, and its number: events of one instant happen in the order of their planning.
pub type Place = (Instant, u64);

/// A map from places to events. Faults move events within it, and keep their numbers.
#[derive(Clone, Debug)]
pub struct Agenda<E> {
    events: BTreeMap<Place, E>,
    next_number: u64,
    /// The time of the last event, and how many before it had the same.
    last: (Instant, u32),
}

impl<E> Agenda<E> {
    pub fn new() -> Self {
        Self { events: BTreeMap::new(), next_number: 0, last: (Instant(0), 0) }
    }

    pub fn plan(&mut self, at: Instant, event: E) -> Place {
        let place = (at, self.next_number);
        self.next_number += 1;
        self.events.insert(place, event);
        place
    }

    /// The first event, unless it comes after `until`.
    pub fn take_due(&mut self, until: Instant) -> Option<(Place, E)> {
        let first = self.events.first_entry().filter(|first| first.key().0 <= until)?;
        let (at, (last_at, count)) = (first.key().0, self.last);
        self.last = if at > last_at { (at, 0) } else { (last_at, count + 1) };
        Some(first.remove_entry())
    }

    /// Events taken since time last moved on. A machine that wakes itself for ever shows here.
    pub fn taken_at_once(&self) -> u32 {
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

/// FNV-1a, which is the same on every target.
#[derive(Clone, Copy, Debug)]
pub struct Digest(pub u64);

impl Digest {
    pub const EMPTY: Self = Self(0xcbf2_9ce4_8422_2325);

    pub fn add(&mut self, bytes: &[u8]) {
        self.0 =
            bytes.iter().fold(self.0, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3));
    }

    pub fn of(bytes: &[u8]) -> u64 {
        let mut digest = Self::EMPTY;
        digest.add(bytes);
        digest.0
    }
}
