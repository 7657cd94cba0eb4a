//! The thread behind an async client: it carries out the client's effects and wakes its callers.

use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::Duration;

use ottla_base::time::{Instant, Now};
use ottla_client::{LinkEffect, LinkEvent};
use ottla_link::process::now;
use ottla_log::record::Compressors;
use tokio::sync::Notify;

use super::{Config, Error};
use ottla_link::compressors::compressors;
use ottla_link::link::Dialer;
use ottla_link::links::Links;

/// The thread ends within this time after its client was dropped.
const SLEEP_MAX: Duration = Duration::from_secs(1);

/// A client without IO.
pub trait Driven: Send + 'static {
    /// Takes an event, or a tick for `None`. Returns its effects and its next deadline.
    fn turn(&mut self, now: Now, compressors: &Compressors, event: Option<LinkEvent>) -> Turn;
}

pub type Turn = (Vec<LinkEffect>, Option<Instant>);

#[derive(Debug)]
pub struct Worker<C> {
    shared: Arc<Shared<C>>,
    events: Sender<Option<LinkEvent>>,
}

#[derive(Debug)]
struct Shared<C> {
    client: Mutex<C>,
    started: std::time::Instant,
    changed: Notify,
    /// A handshake or login that has failed for good.
    refusal: OnceLock<String>,
}

impl<C: Driven> Worker<C> {
    pub fn start(config: &Config, client: C) -> Result<Self, Error> {
        let dialer = Dialer::of_program(&config.security).map_err(Error::Invalid)?;
        let (client, started) = (Mutex::new(client), std::time::Instant::now());
        let shared = Arc::new(Shared { client, started, changed: Notify::new(), refusal: OnceLock::new() });
        let (events, inbox) = channel();
        let (weak, links) = (Arc::downgrade(&shared), Links::secured(events.clone(), dialer));
        std::thread::spawn(move || drive(&weak, links, &inbox));
        Ok(Self { shared, events })
    }

    /// Changes the client; the thread then sends its requests.
    pub fn with<T>(&self, change: impl FnOnce(&mut C, Now) -> T) -> T {
        let outcome = change(&mut self.shared.lock(), now(self.shared.started));
        let _ = self.events.send(None);
        outcome
    }

    /// Tries now, and after each turn of the client, until the attempt gives something.
    pub async fn until<T>(&self, mut attempt: impl FnMut(&mut C, Now) -> Option<T>) -> Result<T, Error> {
        loop {
            let changed = self.shared.changed.notified();
            if let Some(outcome) = attempt(&mut self.shared.lock(), now(self.shared.started)) {
                let _ = self.events.send(None);
                return Ok(outcome);
            }
            self.check()?;
            changed.await;
        }
    }

    fn check(&self) -> Result<(), Error> {
        self.shared.refusal.get().map_or(Ok(()), |why| Err(Error::Unreachable(why.clone())))
    }
}

impl<C> Shared<C> {
    fn lock(&self) -> MutexGuard<'_, C> {
        self.client.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn drive<C: Driven>(
    shared: &Weak<Shared<C>>,
    mut links: Links<Option<LinkEvent>>,
    inbox: &Receiver<Option<LinkEvent>>,
) {
    let (compressors, mut event) = (compressors(), None);
    while let Some(shared) = shared.upgrade() {
        let (effects, deadline) = shared.lock().turn(now(shared.started), &compressors, event);
        effects.into_iter().for_each(|effect| links.perform(effect));
        if let Some(refusal) = links.refusal() {
            shared.refusal.get_or_init(|| refusal.to_owned());
        }
        shared.changed.notify_waiters();
        let left = deadline.map(|at| Duration::from_micros(at.0).saturating_sub(shared.started.elapsed()));
        event = inbox.recv_timeout(left.unwrap_or(SLEEP_MAX).min(SLEEP_MAX)).ok().flatten();
        // One turn serves all callers that have asked for one meanwhile.
        event = event.or_else(|| inbox.try_iter().flatten().next());
    }
}
