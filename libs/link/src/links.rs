//! Connections of a client or tool to brokers: what `core::client` asks for.
//!
//! A tool is a sequential program. Its own thread writes, and waits while a socket is full; one
//! more thread opens and reads all its links.

use std::collections::HashMap;
use std::io;
use std::sync::mpsc::Sender;
use std::sync::{Arc, LazyLock, Mutex, OnceLock, PoisonError};
use std::task::{Context, Poll, Wake, Waker};

use ottla_client::network::{LinkEffect, LinkEvent, LinkId, Target};
use tokio::runtime::{Builder, Runtime};
use tokio::task::AbortHandle;

use crate::link::{self, Dialer};

static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
    let built = Builder::new_multi_thread().worker_threads(1).thread_name("links").enable_all().build();
    built.expect("a thread for connections")
});

/// Runs a future on the calling thread. Unlike tokio's own, it may be called within any runtime.
pub fn wait<T>(future: impl Future<Output = T>) -> T {
    struct Unpark(std::thread::Thread);
    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }
    let (_entered, waker) = (RUNTIME.enter(), Waker::from(Arc::new(Unpark(std::thread::current()))));
    let mut future = std::pin::pin!(tokio::task::unconstrained(future));
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(outcome) => return outcome,
            Poll::Pending => std::thread::park(),
        }
    }
}

/// The open links of one client.
#[derive(Debug)]
pub struct Links<E> {
    told: Arc<Told<E>>,
    dialer: Dialer,
    /// The sender is `None` until the link stands.
    open: HashMap<LinkId, (Arc<Mutex<Option<link::Sender>>>, AbortHandle)>,
}

#[derive(Debug)]
struct Told<E> {
    events: Sender<E>,
    refusal: OnceLock<String>,
}

impl<E: From<LinkEvent> + Send + 'static> Links<E> {
    /// No link yet; what happens on them goes into `events`.
    pub fn new(events: Sender<E>) -> Self {
        Self::secured(events, Dialer::default())
    }

    /// The same, with TLS or a login.
    pub fn secured(events: Sender<E>, dialer: Dialer) -> Self {
        Self { told: Arc::new(Told { events, refusal: OnceLock::new() }), dialer, open: HashMap::new() }
    }

    /// The first handshake or login that has failed for good.
    pub fn refusal(&self) -> Option<&str> {
        self.told.refusal.get().map(String::as_str)
    }

    /// Does what the client asks for.
    pub fn perform(&mut self, effect: LinkEffect) {
        match effect {
            LinkEffect::Open { link, target } => self.open(link, target),
            LinkEffect::Send { link, frame } => {
                let sent = self.open.get(&link).and_then(|(sender, _)| {
                    Some(wait(sender.lock().unwrap_or_else(PoisonError::into_inner).as_mut()?.send(frame)))
                });
                if let Some(Err(error)) = sent {
                    self.open.remove(&link);
                    self.told.closed(link, &error);
                }
            }
            LinkEffect::Close { link } => {
                if let Some((_, reading)) = self.open.remove(&link) {
                    reading.abort();
                }
            }
        }
    }

    fn open(&mut self, link: LinkId, target: Target) {
        let place = Arc::new(Mutex::new(None));
        let (opened, told, dialer) = (Arc::clone(&place), Arc::clone(&self.told), self.dialer.clone());
        let reading = RUNTIME.spawn(async move {
            let read = async {
                let (sender, mut receiver) = dialer.open(&target).await?;
                *opened.lock().unwrap_or_else(PoisonError::into_inner) = Some(sender);
                let mut event = LinkEvent::Opened(link);
                while told.events.send(event.into()).is_ok() {
                    let frame =
                        receiver.next().await?.ok_or_else(|| io::Error::other("closed by the broker"))?;
                    event = LinkEvent::Received(link, frame);
                }
                Ok(())
            };
            if let Err(error) = read.await {
                told.closed(link, &error);
            }
        });
        self.open.insert(link, (place, reading.abort_handle()));
    }
}

impl<E> Drop for Links<E> {
    fn drop(&mut self) {
        self.open.values().for_each(|(_, reading)| reading.abort());
    }
}

impl<E: From<LinkEvent>> Told<E> {
    fn closed(&self, link: LinkId, error: &io::Error) {
        if let Some(refusal) = link::refusal(error) {
            let _ = self.refusal.set(refusal);
        }
        let _ = self.events.send(LinkEvent::Closed(link, error.to_string()).into());
    }
}
