//! A machine's place in the driver: its mailbox, the resources lent to it, and its timer.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};

use ottla_base::time::Instant;
use ottla_log::LogStore;
use ottla_node::machine::{Effects, Machine};
use ottla_node::trace::Traces;

use crate::driver::mailbox::Mailbox;

/// The most events that a machine handles in one turn.
const EVENTS_MAX: usize = 64;

/// The driver's entry for one state machine: the mailbox that queues its events, and its timer.
#[derive(Debug)]
pub(super) struct Slot<S: LogStore, M: Machine<S>> {
    pub(super) mailbox: Mailbox<DrivenMachine<S, M>, M::Event>,
    pub(super) timer: Timer,
    /// Tells whether an event takes so long that it gets a turn of its own.
    pub(super) is_long: fn(&M::Event) -> bool,
}

/// One of a node's state machines, such as a shard, with the log store and the buffers for effects
/// and traces that a thread needs to run it.
#[derive(Debug)]
pub(super) struct DrivenMachine<S: LogStore, M> {
    pub(super) machine: M,
    pub(super) store: S,
    pub(super) effects: Effects<S>,
    pub(super) traces: Traces,
}

impl<S: LogStore + Clone, M: Machine<S>> Slot<S, M> {
    /// Wraps a state machine with what it needs to run: a mailbox for its inputs, a timer and its
    /// own clone of `store`.
    pub(super) fn new(machine: M, store: &S) -> Self {
        let driven = DrivenMachine {
            machine,
            store: store.clone(),
            effects: Effects::default(),
            traces: Traces::default(),
        };
        Self {
            mailbox: Mailbox::new(driven),
            timer: Timer::default(),
            is_long: |_| false,
        }
    }
}

/// Returns how many events a state machine should dequeue as its next batch: a run of quick events,
/// or a single slow event. Slow events are taken singly so that newer events can still overtake
/// those left in the queue.
pub(super) fn next_batch_len<E>(events: &VecDeque<E>, is_long: fn(&E) -> bool) -> usize {
    events
        .iter()
        .take(EVENTS_MAX)
        .take_while(|event| !is_long(event))
        .count()
        .max(1)
}

/// A machine's deadline, and the earliest alarm that is set for it.
///
/// Deadlines move with almost every request, mostly to later; alarms are left as they are and look
/// at the deadline when they ring.
#[derive(Debug)]
pub(super) struct Timer {
    deadline: AtomicU64,
    armed: AtomicU64,
}

/// The value that stands for no deadline, or no alarm.
const NEVER: u64 = u64::MAX;

impl Timer {
    /// Stores when the state machine next needs a tick, after it has handled a batch of events.
    /// `None` means never.
    pub(super) fn set(&self, deadline: Option<Instant>) {
        self.deadline
            .store(deadline.map_or(NEVER, |at| at.0), Ordering::SeqCst);
    }

    /// Tells whether the state machine's deadline is at or before `now`.
    pub(super) fn has_passed(&self, now: Instant) -> bool {
        self.deadline.load(Ordering::SeqCst) <= now.0
    }

    /// Returns the timer's deadline if a wake-up must be scheduled for it, which the caller must
    /// then do. Returns `None` if there is no deadline, or a wake-up is already scheduled by that
    /// time.
    pub(super) fn claim_wake_up(&self) -> Option<Instant> {
        let deadline = self.deadline.load(Ordering::SeqCst);
        (deadline < self.armed.fetch_min(deadline, Ordering::SeqCst)).then_some(Instant(deadline))
    }

    /// Records that the wake-up scheduled for this timer has fired. Returns `true` if the state
    /// machine's deadline has passed. Otherwise the caller must call
    /// [`to_arm`](Self::claim_wake_up) to schedule another wake-up.
    pub(super) fn on_alarm(&self, now: Instant) -> bool {
        self.armed.store(NEVER, Ordering::SeqCst);
        let deadline = self.deadline.load(Ordering::SeqCst);
        // Until the machine has seen its tick, the passed deadline is not to set another alarm.
        let passed = deadline <= now.0;
        if passed {
            let _ =
                self.deadline
                    .compare_exchange(deadline, NEVER, Ordering::SeqCst, Ordering::SeqCst);
        }
        passed
    }
}

impl Default for Timer {
    fn default() -> Self {
        Self {
            deadline: AtomicU64::new(NEVER),
            armed: AtomicU64::new(NEVER),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_alarm_serves_later_deadlines_too() {
        let timer = Timer::default();
        assert_eq!(timer.claim_wake_up(), None);
        timer.set(Some(Instant(500)));
        assert_eq!(timer.claim_wake_up(), Some(Instant(500)));
        assert_eq!(timer.claim_wake_up(), None);

        timer.set(Some(Instant(900)));
        assert_eq!(timer.claim_wake_up(), None);
        assert!(!timer.on_alarm(Instant(500)));
        assert_eq!(timer.claim_wake_up(), Some(Instant(900)));
        timer.set(Some(Instant(600)));
        assert_eq!(timer.claim_wake_up(), Some(Instant(600)));
        assert!(timer.on_alarm(Instant(600)));
        assert_eq!(timer.claim_wake_up(), None);
        timer.set(None);
        assert!(!timer.on_alarm(Instant(900)));
    }
}
