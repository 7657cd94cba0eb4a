//! The loop around one [`StreamThread`], for a thread of its own or as a task of a pool.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use ottla_client::LinkEvent;
use ottla_link::compressors::compressors;
use ottla_link::connections::{Connections, Timing};
use ottla_link::link::Dialer;
use ottla_link::links::wait;
use ottla_process::now;
use ottla_process::panics::contain;
use tokio::runtime::Handle;
use tokio::sync::mpsc::{
    UnboundedReceiver as Receiver, UnboundedSender as Sender, unbounded_channel,
};

use crate::runtime::StreamThread;
use crate::{Error, ErrorKind, Event, Result};

/// A `StreamThread` behind a lock, with the channel to the loop that drives it.
pub(super) struct Worker {
    thread: Mutex<StreamThread>,
    /// A lock that is held while waiting for `thread`, so that a busy worker cannot starve a query.
    turnstile: Mutex<()>,
    messages: Sender<Message>,
}

/// A message to a worker's loop: a connection event, or the request to close.
pub(super) enum Message {
    /// An event of a link, with the reason if a handshake or login has failed permanently.
    Link(LinkEvent, Option<String>),
    Close,
}

/// A guard that tells all worker threads to close, either on request or when it is dropped.
#[derive(Clone)]
pub(super) struct Closer(Vec<Sender<Message>>);

impl Worker {
    /// Wraps a stream thread's state in a shared handle. Also returns the receiver of the messages
    /// sent through that handle.
    pub(crate) fn new(thread: StreamThread) -> (Arc<Self>, Receiver<Message>) {
        let (messages, inbox) = unbounded_channel();
        (
            Arc::new(Self {
                thread: Mutex::new(thread),
                turnstile: Mutex::new(()),
                messages,
            }),
            inbox,
        )
    }

    /// Locks the worker's `StreamThread`. A caller that is already waiting gets its turn before the
    /// current holder can lock again.
    pub(crate) fn lock(&self) -> MutexGuard<'_, StreamThread> {
        let _next = self.turnstile.lock();
        self.thread.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs a stream thread's event loop until it stops. Network events and the request to close
    /// arrive in `inbox`, and the thread's events go to `listener`.
    pub(crate) async fn run(
        &self,
        mut inbox: Receiver<Message>,
        dialer: Dialer,
        listener: impl Fn(Event),
    ) -> Result {
        // The sockets stay on the thread of all links, where no processor holds them up.
        let runtime = wait(async { Handle::current() });
        let messages = self.messages.clone();
        let tell = move |event, refusal| _ = messages.send(Message::Link(event, refusal));
        let mut links = Connections::new(runtime, dialer, Timing::default(), tell);
        let compressors = compressors();
        let started = Instant::now();
        let mut pause = Duration::ZERO;
        let mut has_panicked = false;

        loop {
            tokio::task::yield_now().await;
            let first = if pause.is_zero() {
                None
            } else {
                tokio::time::timeout(pause, inbox.recv())
                    .await
                    .ok()
                    .flatten()
            };
            let mut thread = self.lock();

            for message in first
                .into_iter()
                .chain(std::iter::from_fn(|| inbox.try_recv().ok()))
            {
                match message {
                    Message::Link(event, None) => thread.receive(event),
                    Message::Link(event, Some(refusal)) => {
                        thread.receive(event);
                        thread.fail(ErrorKind::Cluster.because(refusal));
                    }
                    Message::Close => thread.close(),
                }
            }

            // A failure drops the tasks, so the half-done work of a panic is never seen.
            if let Err(panic) = contain(|| thread.tick(now(started), &compressors)) {
                thread.fail(Error::processing(format!(
                    "a processor has panicked: {panic}"
                )));
                if std::mem::replace(&mut has_panicked, true) {
                    return Err(Error::processing(format!(
                        "a stream thread has panicked while closing: {panic}"
                    )));
                }
            }

            let effects = thread.take_effects();
            let events = thread.take_events();
            let deadline = thread.deadline();
            let outcome = thread.outcome();
            drop(thread);
            effects.into_iter().for_each(|effect| links.perform(effect));
            events.into_iter().for_each(&listener);
            if let Some(outcome) = outcome {
                return outcome;
            }
            pause = deadline.unwrap_or_default() - now(started).monotonic;
        }
    }
}

impl Closer {
    /// Creates a handle that can tell all of `workers` to close.
    pub(crate) fn of(workers: &[Arc<Worker>]) -> Self {
        Self(
            workers
                .iter()
                .map(|worker| worker.messages.clone())
                .collect(),
        )
    }

    /// Tells all stream threads to shut down, without waiting for them.
    pub(crate) fn close(&self) {
        self.0
            .iter()
            .for_each(|worker| _ = worker.send(Message::Close));
    }
}

impl Drop for Closer {
    fn drop(&mut self) {
        self.close();
    }
}
