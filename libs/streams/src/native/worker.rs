//! One thread of the system around one [`StreamThread`].

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use ottla_client::LinkEvent;
use ottla_link::link::Dialer;
use ottla_link::links::Links;
use ottla_link::process::now;
use ottla_log::record::Compressors;

use crate::runtime::StreamThread;
use crate::{Error, ErrorKind, Event, Result};

pub(super) struct Worker {
    thread: Mutex<StreamThread>,
    /// Is held while waiting for `thread`, so that a busy worker cannot starve a query.
    turnstile: Mutex<()>,
    messages: Sender<Message>,
}

pub(super) enum Message {
    Link(LinkEvent),
    Close,
}

/// Tells all workers to close, at the latest when it is dropped.
#[derive(Clone)]
pub(super) struct Closer(Vec<Sender<Message>>);

impl Worker {
    pub fn new(thread: StreamThread) -> (Arc<Self>, Receiver<Message>) {
        let (messages, inbox) = channel();
        (Arc::new(Self { thread: Mutex::new(thread), turnstile: Mutex::new(()), messages }), inbox)
    }

    pub fn lock(&self) -> MutexGuard<'_, StreamThread> {
        let _next = self.turnstile.lock();
        self.thread.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn run(&self, inbox: &Receiver<Message>, dialer: Dialer, listener: &dyn Fn(Event)) -> Result {
        let mut links = Links::secured(self.messages.clone(), dialer);
        let (compressors, started, mut pause) = (Compressors::default(), Instant::now(), Duration::ZERO);
        let mut has_panicked = false;
        loop {
            let first = inbox.recv_timeout(pause).ok();
            let mut thread = self.lock();
            for message in first.into_iter().chain(inbox.try_iter()) {
                match message {
                    Message::Link(event) => thread.receive(event),
                    Message::Close => thread.close(),
                }
            }
            if let Some(refusal) = links.refusal() {
                thread.fail(ErrorKind::Cluster.because(refusal));
            }
            // A failure drops the tasks, so the half-done work of a panic is never seen.
            if catch_unwind(AssertUnwindSafe(|| thread.tick(now(started), &compressors))).is_err() {
                thread.fail(Error::processing("a processor has panicked"));
                if std::mem::replace(&mut has_panicked, true) {
                    return Err(Error::processing("a stream thread has panicked while closing"));
                }
            }
            let (effects, events) = (thread.take_effects(), thread.take_events());
            let (deadline, outcome) = (thread.deadline(), thread.outcome());
            drop(thread);
            effects.into_iter().for_each(|effect| links.perform(effect));
            events.into_iter().for_each(listener);
            if let Some(outcome) = outcome {
                return outcome;
            }
            pause = deadline.unwrap_or_default() - now(started).monotonic;
        }
    }
}

impl From<LinkEvent> for Message {
    fn from(event: LinkEvent) -> Self {
        Self::Link(event)
    }
}

impl Closer {
    pub fn of(workers: &[Arc<Worker>]) -> Self {
        Self(workers.iter().map(|worker| worker.messages.clone()).collect())
    }

    pub fn close(&self) {
        self.0.iter().for_each(|worker| _ = worker.send(Message::Close));
    }
}

impl Drop for Closer {
    fn drop(&mut self) {
        self.close();
    }
}
