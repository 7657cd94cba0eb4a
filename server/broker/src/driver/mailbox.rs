//! Mailboxes: how threads drive machines without waiting for one another.
//!
//! Every event enters its machine's FIFO mailbox. The posting thread drives the machine if it is
//! free; otherwise it moves on, and the driving thread finds the event when it releases the
//! machine. So an uncontended request costs no thread hop, a machine never has two drivers, and no
//! event is left behind.
//!
//! The primitives come from the parent module: `std`'s here, `loom`'s in `tests/mailbox_model.rs`,
//! which tries every interleaving.

use std::collections::VecDeque;
use std::fmt;

use crate::sync::{Mutex, MutexGuard};

/// A machine and the queue of events that it has not handled yet.
///
/// A thread calls `post`. If that returns `true`, the thread calls `claim`, handles the events of
/// the `Turn`, and calls `Turn::release`. It claims again while `release` returns `true`.
pub struct Mailbox<M, E> {
    inbox: Mutex<Inbox<M, E>>,
}

/// The locked contents of a mailbox: the queued events, and the state machine while no thread
/// drives it.
struct Inbox<M, E> {
    events: VecDeque<E>,
    /// The machine, or `None` while a thread drives it.
    machine: Option<Box<M>>,
}

/// One thread's exclusive access to a state machine, with a batch of its queued events to handle.
/// It must end with `release`, which returns the state machine to its mailbox.
pub struct Turn<'a, M, E> {
    mailbox: &'a Mailbox<M, E>,
    /// The machine, which only `release` returns to the mailbox.
    machine: Box<M>,
    events: VecDeque<E>,
}

impl<M, E> Mailbox<M, E> {
    /// Creates a mailbox for a state machine, with no events queued and no thread running it.
    pub fn new(machine: M) -> Self {
        let inbox = Inbox {
            events: VecDeque::new(),
            machine: Some(Box::new(machine)),
        };
        Self {
            inbox: Mutex::new(inbox),
        }
    }

    /// Queues an event for the state machine. Returns `true` if the machine is idle, in which case
    /// the caller must [`claim`](Self::claim) and run it, after finishing with any other machine.
    /// With `false`, the thread already running the machine will handle the event.
    #[must_use = "a free machine needs a driver"]
    pub fn post(&self, event: E) -> bool {
        self.post_with(|events| events.push_back(event))
    }

    /// Adds an event to the state machine's queue by calling `insert`, which chooses the position.
    /// Returns `true` if the machine is idle; the caller must then claim and run it, or the event
    /// stays unhandled.
    #[inline]
    pub(crate) fn post_with(&self, insert: impl FnOnce(&mut VecDeque<E>)) -> bool {
        let mut inbox = self.lock();
        insert(&mut inbox.events);
        inbox.machine.is_some()
    }

    /// Returns the number of queued events.
    pub fn waiting(&self) -> usize {
        self.lock().events.len()
    }

    /// Calls `look` on the mailbox's state machine if the machine is idle. Returns `None` if a
    /// thread is running it or events are waiting.
    pub(crate) fn at_rest<R>(&self, look: impl FnOnce(&M) -> R) -> Option<R> {
        let inbox = self.lock();
        if inbox.events.is_empty() {
            inbox.machine.as_deref().map(look)
        } else {
            None
        }
    }

    /// Takes exclusive access to the state machine, with up to `events_max` of its queued events.
    /// Returns `None` if another thread has it, or if no event is waiting.
    pub fn claim(&self, events_max: usize) -> Option<Turn<'_, M, E>> {
        self.claim_with(|_| events_max)
    }

    /// Claims the mailbox's state machine for this thread, along with a batch of queued events to
    /// process. `events_max` inspects the queue and returns the maximum batch size. Returns `None`
    /// if no event is queued or another thread holds the state machine.
    pub(crate) fn claim_with(
        &self,
        events_max: impl FnOnce(&VecDeque<E>) -> usize,
    ) -> Option<Turn<'_, M, E>> {
        let mut inbox = self.lock();
        if inbox.events.is_empty() {
            return None;
        }

        let machine = inbox.machine.take()?;
        let events_max = events_max(&inbox.events);
        let events = if inbox.events.len() <= events_max {
            std::mem::take(&mut inbox.events)
        } else {
            inbox.events.drain(..events_max).collect()
        };
        Some(Turn {
            mailbox: self,
            machine,
            events,
        })
    }

    fn lock(&self) -> MutexGuard<'_, Inbox<M, E>> {
        self.inbox
            .lock()
            .unwrap_or_else(|poisoned| poisoned.into_inner())
    }
}

impl<M, E> Turn<'_, M, E> {
    /// Returns the state machine, to which the caller has exclusive access during this turn.
    pub fn machine(&mut self) -> &mut M {
        &mut self.machine
    }

    /// Takes the next event of the batch that the state machine is handling, or returns `None` if
    /// none is left.
    pub fn next_event(&mut self) -> Option<E> {
        self.events.pop_front()
    }

    /// Returns whether any events are left for the state machine to handle in this turn.
    pub(crate) fn has_events(&self) -> bool {
        !self.events.is_empty()
    }

    /// Ends this thread's use of the state machine, and puts it back in the mailbox with its
    /// unhandled events. Returns `true` if events are queued: the caller must then claim the
    /// machine again.
    #[must_use = "events that wait need a driver"]
    pub fn release(self) -> bool {
        let Self {
            mailbox,
            machine,
            events,
        } = self;
        let mut inbox = mailbox.lock();
        inbox.machine = Some(machine);

        if inbox.events.is_empty() {
            // Reuse the allocation of the turn's queue.
            inbox.events = events;
        } else {
            events
                .into_iter()
                .rev()
                .for_each(|event| inbox.events.push_front(event));
        }
        !inbox.events.is_empty()
    }
}

impl<M, E> fmt::Debug for Mailbox<M, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Mailbox")
            .field("waiting", &self.waiting())
            .finish_non_exhaustive()
    }
}

impl<M, E> fmt::Debug for Turn<'_, M, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Turn")
            .field("left", &self.events.len())
            .finish_non_exhaustive()
    }
}
