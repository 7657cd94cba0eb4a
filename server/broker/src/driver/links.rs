//! Connections that the machines of this node hold to other nodes.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use ottla_client::network::{LinkEffect, LinkEvent, LinkId, Target};
use ottla_node::broker::{Message, router};
use ottla_node::config::SecurityProtocol::{SaslSsl, Ssl};
use ottla_node::controller::ControllerEvent;
use ottla_node::machine::LinkOwner;
use tokio::runtime::Handle;

use super::Driver;
use crate::logging;
use crate::store::Durable;
use ottla_link::link::{Dialer, connect, refusal};

type Key = (LinkOwner, LinkId);

/// The node's outgoing connections to other nodes, each with its send queue. The queues are
/// unbounded, because state machines limit their own frames in flight.
#[derive(Debug)]
pub(super) struct Links {
    runtime: Handle,
    open: Arc<Mutex<BTreeMap<Key, Arc<SendQueue>>>>,
}

/// The queue of outgoing frames for one connection to another node.
#[derive(Debug, Default)]
struct SendQueue(Mutex<Queued>);

/// The frames that wait to be sent on a link, and the waker of the task that sends them.
#[derive(Debug, Default)]
struct Queued {
    /// `None` closes the link.
    frames: VecDeque<Option<Bytes>>,
    waker: Option<Waker>,
}

impl SendQueue {
    /// Queues a frame and wakes the sending task; `None` closes the link.
    fn push(&self, frame: Option<Bytes>) {
        let mut queued = self.lock();
        queued.frames.push_back(frame);
        let waker = queued.waker.take();
        drop(queued);
        waker.into_iter().for_each(Waker::wake);
    }

    /// Takes the next frame to send, or registers the task's waker. `Ready(None)` means that the
    /// link is to close.
    fn poll(&self, context: &Context<'_>) -> Poll<Option<Bytes>> {
        let mut queued = self.lock();
        queued.waker = queued.frames.is_empty().then(|| context.waker().clone());
        queued.frames.pop_front().map_or(Poll::Pending, Poll::Ready)
    }

    fn lock(&self) -> MutexGuard<'_, Queued> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Links {
    fn drop(&mut self) {
        self.open.lock().unwrap_or_else(PoisonError::into_inner).values().for_each(|queue| queue.push(None));
    }
}

impl Links {
    /// Creates an empty set of links, whose tasks will run on `runtime`.
    pub fn new(runtime: Handle) -> Self {
        Self { runtime, open: Arc::default() }
    }

    /// Opens a link, sends a frame on it or closes it, as `effect` asks.
    pub fn perform<S: Durable>(&self, owner: LinkOwner, effect: LinkEffect, driver: &Weak<Driver<S>>) {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        match effect {
            LinkEffect::Open { link, target } => {
                let to_send = Arc::<SendQueue>::default();
                open.insert((owner, link), Arc::clone(&to_send));
                let (driver, all) = (driver.clone(), Arc::clone(&self.open));
                self.runtime.spawn(async move {
                    let Some((dialer, is_look)) = driver.upgrade().map(|it| it.dialer(owner, &target)) else {
                        return;
                    };
                    let ended = speak((owner, link), (&target, dialer), &to_send, &driver).await;
                    if let Some(refusal) = ended.as_ref().err().filter(|_| !is_look).and_then(refusal) {
                        logging::warn_once(&format!("no link to {}:{}: {refusal}", target.host, target.port));
                    }
                    all.lock().unwrap_or_else(PoisonError::into_inner).remove(&(owner, link));
                    let reason =
                        ended.err().map_or_else(|| "closed by the other side".to_owned(), |e| e.to_string());
                    tell(&driver, owner, LinkEvent::Closed(link, reason));
                });
            }
            LinkEffect::Send { link, frame } => {
                if let Some(frames) = open.get(&(owner, link)) {
                    frames.push(Some(frame));
                }
            }
            LinkEffect::Close { link } => {
                open.remove(&(owner, link)).iter().for_each(|queue| queue.push(None));
            }
        }
    }
}

/// Delivers a link event to the machine that owns the link, if the driver still exists.
fn tell<S: Durable>(driver: &Weak<Driver<S>>, owner: LinkOwner, event: LinkEvent) {
    if let Some(driver) = driver.upgrade() {
        if let (LinkOwner::Controller, LinkEvent::Received(_, frame)) = (owner, &event) {
            driver.meters.received_from_quorum(frame.len());
        }
        driver.tell(router::linked(owner, event));
    }
}

/// Connects a link, then sends and receives frames until either side closes it.
async fn speak<S: Durable>(
    (owner, link): Key,
    (target, dialer): (&Target, Dialer),
    frames: &SendQueue,
    driver: &Weak<Driver<S>>,
) -> io::Result<()> {
    let connected = connect(target).await;
    if connected.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
        && owner == LinkOwner::Controller
        && let Some(driver) = driver.upgrade()
    {
        driver.tell(Message::Controller(ControllerEvent::LinkRefused(link)));
    }
    let stream = connected?;
    // Reported before the handshake, so that a node which hangs in it counts as unresponsive.
    // Frames stay queued meanwhile.
    tell(driver, owner, LinkEvent::Opened(link));
    let (mut sender, mut receiver) = dialer.secure(stream, target).await?;
    let read = async {
        while let Some(frame) = receiver.next().await? {
            // `write` is polled next anyway. A task that wakes itself wakes another thread too.
            frames.lock().waker = None;
            tell(driver, owner, LinkEvent::Received(link, frame));
        }
        Ok(())
    };
    let write = async {
        while let Some(frame) = poll_fn(|context| frames.poll(context)).await {
            sender.send(frame).await?;
        }
        Ok(())
    };
    tokio::select! {
        biased;
        ended = read => ended,
        ended = write => ended,
    }
}

impl<S: Durable> Driver<S> {
    /// Returns the TLS and login settings of a link, and whether the link is a controller's probe
    /// of a broker. A probe only checks that the process responds: it needs no login, and a failed
    /// handshake is not reported.
    fn dialer(&self, owner: LinkOwner, target: &Target) -> (Dialer, bool) {
        let (settings, published) = (self.security.settings(), self.published());
        let mut endpoints = published.image.brokers().flat_map(|broker| &broker.endpoints);
        match (owner, endpoints.find(|it| it.host == target.host && it.port == target.port)) {
            (LinkOwner::Shard(_) | LinkOwner::Balancer, _) => (settings.to_brokers.clone(), false),
            (LinkOwner::Controller, Some(endpoint)) => {
                let has_tls = [Ssl.id(), SaslSsl.id()].contains(&endpoint.security_protocol);
                let tls = settings.to_brokers.tls.as_ref().or(settings.to_controllers.tls.as_ref());
                (Dialer { tls: tls.filter(|_| has_tls).cloned(), login: None }, true)
            }
            _ => (settings.to_controllers.clone(), false),
        }
    }
}
