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
use ottla_link::link::{Dialer, Sender, connect, refusal};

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
struct SendQueue(Mutex<QueuedFrames>);

/// The frames that wait to be sent on a link, and the waker of the task that sends them.
#[derive(Debug, Default)]
struct QueuedFrames {
    /// `None` closes the link.
    frames: VecDeque<Option<Bytes>>,
    waker: Option<Waker>,
    /// The link's sending half, while its task has nothing to send.
    idle_sender: Option<Sender>,
}

impl SendQueue {
    /// Sends a frame, or queues the part that would have to wait; `None` closes the link.
    ///
    /// The caller writes to the socket itself, because a task that it wakes may not run before the
    /// caller has finished driving a busy shard.
    fn push(&self, mut frame: Option<Bytes>) {
        let mut queued = self.lock();
        if queued.frames.is_empty()
            && let (Some(sender), Some(frame)) = (&mut queued.idle_sender, &mut frame)
            && sender.try_send(frame)
        {
            return;
        }
        queued.frames.push_back(frame);
        let waker = queued.waker.take();
        drop(queued);
        waker.into_iter().for_each(Waker::wake);
    }

    /// Sends the queued frames until the link is to close.
    async fn send_all(&self, sender: Sender) -> io::Result<()> {
        self.lock().idle_sender = Some(sender);
        while let Some((frame, mut sender)) = poll_fn(|context| self.poll(context)).await {
            sender.send(frame).await?;
            self.lock().idle_sender = Some(sender);
        }
        Ok(())
    }

    /// Takes the next frame to send, together with the connection's sending half. Registers the
    /// task's waker if the queue is empty. `Ready(None)` means that the connection is to close.
    fn poll(&self, context: &Context<'_>) -> Poll<Option<(Bytes, Sender)>> {
        let mut queued = self.lock();
        let Some(frame) = queued.frames.pop_front() else {
            queued.waker = Some(context.waker().clone());
            return Poll::Pending;
        };
        Poll::Ready(frame.zip(queued.idle_sender.take()))
    }

    /// Locks the queue of frames that wait to be sent, ignoring poisoning.
    fn lock(&self) -> MutexGuard<'_, QueuedFrames> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Links {
    fn drop(&mut self) {
        self.open
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .values()
            .for_each(|queue| queue.push(None));
    }
}

impl Links {
    /// Creates an empty set of links, whose tasks will run on `runtime`.
    pub(crate) fn new(runtime: Handle) -> Self {
        Self {
            runtime,
            open: Arc::default(),
        }
    }

    /// Opens an outgoing connection for `owner`, sends a frame on it or closes it, as `effect`
    /// asks.
    pub(crate) fn perform<S: Durable>(
        &self,
        owner: LinkOwner,
        effect: LinkEffect,
        driver: &Weak<Driver<S>>,
    ) {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        match effect {
            LinkEffect::Open { link, target } => {
                let to_send = Arc::<SendQueue>::default();
                open.insert((owner, link), Arc::clone(&to_send));
                let driver = driver.clone();
                let all = Arc::clone(&self.open);
                self.runtime.spawn(async move {
                    let Some((dialer, is_look)) =
                        driver.upgrade().map(|driver| driver.dialer(owner, &target))
                    else {
                        return;
                    };
                    let ended = run_link(owner, link, &target, dialer, &to_send, &driver).await;

                    if !is_look && let Some(refusal) = ended.as_ref().err().and_then(refusal) {
                        logging::warn_once(&format!(
                            "no link to {}:{}: {refusal}",
                            target.host, target.port
                        ));
                    }

                    all.lock()
                        .unwrap_or_else(PoisonError::into_inner)
                        .remove(&(owner, link));
                    let reason = ended
                        .err()
                        .map_or_else(|| "closed by the other side".to_owned(), |e| e.to_string());
                    deliver_event(&driver, owner, LinkEvent::Closed(link, reason));
                });
            }
            LinkEffect::Send { link, frame } => {
                if let Some(frames) = open.get(&(owner, link)).cloned() {
                    drop(open);
                    frames.push(Some(frame));
                }
            }
            LinkEffect::Close { link } => {
                open.remove(&(owner, link))
                    .iter()
                    .for_each(|queue| queue.push(None));
            }
        }
    }
}

/// Delivers an event of an outgoing connection to the node's state machine that owns the
/// connection, if the driver still exists.
fn deliver_event<S: Durable>(driver: &Weak<Driver<S>>, owner: LinkOwner, event: LinkEvent) {
    if let Some(driver) = driver.upgrade() {
        if let (LinkOwner::Controller, LinkEvent::Received(_, frame)) = (owner, &event) {
            driver.meters.received_from_quorum(frame.len());
        }
        driver.tell(router::linked(owner, event));
    }
}

/// Connects a link, then sends and receives frames until either side closes it.
async fn run_link<S: Durable>(
    owner: LinkOwner,
    link: LinkId,
    target: &Target,
    dialer: Dialer,
    frames: &SendQueue,
    driver: &Weak<Driver<S>>,
) -> io::Result<()> {
    let connected = connect(target).await;
    if connected
        .as_ref()
        .is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
        && owner == LinkOwner::Controller
        && let Some(driver) = driver.upgrade()
    {
        driver.tell(Message::Controller(ControllerEvent::LinkRefused(link)));
    }

    let stream = connected?;
    // Reported before the handshake, so that a node which hangs in it counts as unresponsive.
    // Frames stay queued meanwhile.
    deliver_event(driver, owner, LinkEvent::Opened(link));
    let (sender, mut receiver) = dialer.secure(stream, target).await?;
    let read = async {
        while let Some(frame) = receiver.next().await? {
            deliver_event(driver, owner, LinkEvent::Received(link, frame));
        }
        Ok(())
    };
    tokio::select! {
        biased;
        ended = read => ended,
        ended = frames.send_all(sender) => ended,
    }
}

impl<S: Durable> Driver<S> {
    /// Chooses the TLS and login settings for connecting to the node at `target`. The returned flag
    /// is true if the connection is a controller's liveness probe of a broker. A probe needs no
    /// login, and a failed handshake is not reported.
    fn dialer(&self, owner: LinkOwner, target: &Target) -> (Dialer, bool) {
        let settings = self.security.settings();
        let published = self.published();
        let mut endpoints = published
            .image
            .brokers()
            .flat_map(|broker| &broker.endpoints);

        match (
            owner,
            endpoints.find(|endpoint| endpoint.host == target.host && endpoint.port == target.port),
        ) {
            (LinkOwner::Shard(_) | LinkOwner::Balancer, _) => (settings.to_brokers.clone(), false),
            (LinkOwner::Controller, Some(endpoint)) => {
                let has_tls = [Ssl.id(), SaslSsl.id()].contains(&endpoint.security_protocol);
                let tls = settings
                    .to_brokers
                    .tls
                    .as_ref()
                    .or(settings.to_controllers.tls.as_ref());
                (
                    Dialer {
                        tls: if has_tls { tls.cloned() } else { None },
                        login: None,
                    },
                    true,
                )
            }
            _ => (settings.to_controllers.clone(), false),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use ottla_link::link::halves;
    use ottla_link::transport::Transport;
    use tokio::io::AsyncReadExt as _;
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    #[tokio::test]
    async fn frames_leave_without_the_task_and_stay_in_order_when_the_socket_is_full() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap())
            .await
            .unwrap();
        stream.writable().await.unwrap();

        let (mut peer, _) = listener.accept().await.unwrap();
        let queue = SendQueue::default();
        let mut task = pin!(queue.send_all(halves(Transport::plain(stream)).0));
        assert!(
            task.as_mut()
                .poll(&mut Context::from_waker(Waker::noop()))
                .is_pending()
        );

        let frames = [vec![1], vec![2; 32 << 20], vec![3]];
        queue.push(Some(frames[0].clone().into()));
        assert!(queue.lock().frames.is_empty());
        frames[1..]
            .iter()
            .for_each(|frame| queue.push(Some(frame.clone().into())));
        queue.push(None);

        let mut received = Vec::new();
        tokio::try_join!(task, peer.read_to_end(&mut received)).unwrap();
        assert!(received == frames.concat());
    }
}
