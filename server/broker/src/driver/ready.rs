//! The machines that a thread has yet to drive, and those it leaves to other threads.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use smallvec::SmallVec;

use super::connections::Client;
use super::disks::DiskGroup;
use crate::store::Durable;

/// The id of a node's state machine, such as a shard or the controller. Client connections have no
/// such id. Every machine except `Lifecycle` and `Quotas` may do disk I/O.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MachineId {
    Shard(usize),
    Journal(usize),
    Controller,
    LogDirs,
    Lifecycle,
    Quotas,
    ZooKeeper,
}

/// One thread's queue of state machines that have events to handle. A thread that sends an event to
/// an idle machine becomes responsible for running that machine.
#[derive(Debug)]
pub(super) struct ReadyQueue<S: Durable> {
    /// The first client stands apart from the others, since most queues never have a second.
    first_client: Option<Arc<Client<S>>>,
    clients: VecDeque<Arc<Client<S>>>,
    pub(super) storage: SmallVec<MachineId, 4>,
    /// The only machines for whose disk this thread may wait.
    pub(super) group: Option<DiskGroup>,
    /// Responses to Produce that the present turn of a client has not flushed yet.
    pub(super) produces_answered: usize,
    /// Whether the thread works on a long request, and so shares work with other such threads.
    pub(super) is_long: bool,
    /// Whether the thread has a socket to read or files to sync, and so must return soon.
    pub(super) has_own_work: bool,
    /// Until this time the thread itself ticks a machine that is due again after its turn.
    pub(super) ticks_until: Option<ottla_base::time::Instant>,
}

/// A shared queue of state machines that have events, but whose thread is busy driving another
/// machine. Any idle thread may take them.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    left: Mutex<BacklogState>,
    /// The length of the queue, which can be read without the lock.
    len: AtomicUsize,
    pub(super) are_watched: AtomicBool,
}

/// The queue of state machines that have events and wait for an idle thread to run them, each with
/// the time when it was queued.
#[derive(Debug, Default)]
struct BacklogState {
    queue: VecDeque<(Instant, MachineId)>,
    /// Whether a machine was added since the last call of `look`.
    is_news: bool,
}

impl<S: Durable> ReadyQueue<S> {
    /// Creates an empty queue of runnable state machines, for a thread that must soon return to its
    /// own work of reading a socket or syncing files.
    pub(super) fn for_io_thread() -> Self {
        Self {
            has_own_work: true,
            ..Self::default()
        }
    }

    /// Queues a client connection's state machine for this thread to run, unless it is already last
    /// in the queue.
    pub(super) fn push_client(&mut self, client: Arc<Client<S>>) {
        match self.clients.back().or(self.first_client.as_ref()) {
            None => self.first_client = Some(client),
            Some(last) if Arc::ptr_eq(last, &client) => {}
            Some(_) => self.clients.push_back(client),
        }
    }

    /// Queues a state machine for this thread to run, unless it is already queued.
    pub(super) fn push_machine(&mut self, storage: MachineId) {
        if !self.storage.contains(&storage) {
            self.storage.push(storage);
        }
    }

    /// Takes the next client connection that has events to handle. Connections are served before
    /// the node's other work, since they never wait for a disk.
    pub(super) fn next_client(&mut self) -> Option<Arc<Client<S>>> {
        self.first_client
            .take()
            .or_else(|| self.clients.pop_front())
    }

    /// Takes the next state machine for this thread to run. The rest of the queue moves to
    /// `leftovers`, the backlog that any free thread serves. If the queue is empty, takes a machine
    /// from that backlog instead.
    pub(super) fn next_machine(&mut self, leftovers: &Backlog) -> Option<MachineId> {
        match self.storage.len() {
            0 => leftovers.take(),
            1 => self.storage.pop(),
            _ => {
                let now = Instant::now();
                let first = self.storage.remove(0);
                leftovers.push_all(self.storage.drain(..).map(|storage| (now, storage)));
                Some(first)
            }
        }
    }
}

impl<S: Durable> Default for ReadyQueue<S> {
    fn default() -> Self {
        Self {
            first_client: None,
            clients: VecDeque::new(),
            storage: SmallVec::new(),
            group: None,
            produces_answered: 0,
            is_long: false,
            has_own_work: false,
            ticks_until: None,
        }
    }
}

impl Backlog {
    /// Queues the state machines listed in `storage`, which have pending events, for other threads
    /// to run.
    fn push_all(&self, storage: impl Iterator<Item = (Instant, MachineId)>) {
        let mut left = self.lock();
        left.queue.extend(storage);
        left.is_news = true;
        self.len.store(left.queue.len(), Ordering::SeqCst);
    }

    /// Takes the state machine that has waited longest for a thread, if any.
    fn take(&self) -> Option<MachineId> {
        let mut left = (self.len() > 0).then(|| self.lock())?;
        let (_, storage) = left.queue.pop_front()?;
        self.len.store(left.queue.len(), Ordering::SeqCst);
        Some(storage)
    }

    pub(super) fn len(&self) -> usize {
        self.len.load(Ordering::SeqCst)
    }

    /// Samples the queue of state machines that wait for a thread. Returns whether it has been
    /// active, meaning non-empty now or added to since the last call. Also returns when its oldest
    /// entry was queued.
    pub(super) fn look(&self) -> (bool, Option<Instant>) {
        let mut left = self.lock();
        let oldest = left.queue.front().map(|(since, _)| *since);
        (
            std::mem::take(&mut left.is_news) || oldest.is_some(),
            oldest,
        )
    }

    fn lock(&self) -> MutexGuard<'_, BacklogState> {
        self.left.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
