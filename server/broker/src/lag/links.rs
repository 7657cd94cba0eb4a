//! The monitor's links. Links to its own node use no socket, since a single node often cannot reach
//! the address that it advertises, and has no login for brokers.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::Duration;

use ottla_client::{LinkEffect, LinkEvent, LinkId, Target};
use ottla_link::link::Dialer;
use ottla_link::links::Links;
use ottla_node::machine::Frame;
use ottla_node::security::User;
use tokio::sync::oneshot;

use crate::driver::outbox::{self, Outbox};
use crate::driver::service::{Peer, Proof, Service, Session};
use crate::store::Slice;

/// The length in front of a frame.
const PREFIX_BYTES: usize = 4;

/// The settings with which the lag monitor connects to its cluster: bootstrap servers, TLS and
/// login.
pub struct Connection {
    pub(super) bootstrap: Vec<Target>,
    /// Returns the current TLS and login. It is called again after a refusal, since a node's
    /// certificates change while it runs.
    dialer: Box<dyn Fn() -> Dialer + Send>,
    own: Option<OwnNode>,
    events: (Sender<Event>, Receiver<Event>),
}

/// A handle by which another thread asks the monitor for a fresh report.
#[derive(Debug)]
pub(super) struct Refresher(Sender<Event>);

/// The lag monitor's handle for sending requests to its own broker without a socket. They count as
/// arriving on the inter-broker listener, from a user with all permissions.
pub(crate) struct OwnNode {
    pub(crate) service: Arc<dyn Service>,
    /// The name of the inter-broker listener.
    pub(crate) listener: Arc<str>,
    /// A user with all permissions.
    pub(crate) user: User,
}

/// The lag monitor's connections to brokers: sockets, or in-process sessions to its own node.
pub(super) struct MonitorLinks {
    connection: Connection,
    /// The callers that wait for a round to begin. Each goes on when its sender is dropped.
    pub waiting: Vec<oneshot::Sender<()>>,
    sockets: Links<Event>,
    refusal: Option<String>,
    /// The open links. One to the monitor's own node has a session instead of a socket.
    open: BTreeMap<LinkId, Option<Box<dyn Session>>>,
}

/// An event on one of the lag monitor's connections.
#[derive(Debug)]
enum Event {
    Link(LinkEvent),
    /// A response from the monitor's own node. Its file slices are read on the monitor's thread.
    Frame(LinkId, Frame<Slice>),
    Refresh(oneshot::Sender<()>),
}

/// An outbox that passes the local node's responses to the monitor through a channel.
#[derive(Debug)]
struct ChannelOutbox(LinkId, Sender<Event>);

impl Connection {
    /// Creates the cluster connection for a lag monitor that runs as a separate program rather than
    /// inside a node.
    pub fn new(bootstrap: Vec<Target>, dialer: Dialer) -> Self {
        Self {
            bootstrap,
            dialer: Box::new(move || dialer.clone()),
            own: None,
            events: mpsc::channel(),
        }
    }

    /// Creates the cluster connection for a lag monitor that runs inside a node. It bootstraps from
    /// `address`, that node's advertised address. `own`, if given, lets it reach that node
    /// in-process.
    pub(crate) fn for_node(
        address: Target,
        dialer: impl Fn() -> Dialer + Send + 'static,
        own: Option<OwnNode>,
    ) -> Self {
        Self {
            bootstrap: vec![address],
            dialer: Box::new(dialer),
            own,
            events: mpsc::channel(),
        }
    }

    pub(super) fn refresher(&self) -> Refresher {
        Refresher(self.events.0.clone())
    }

    /// Returns the bootstrap addresses, formatted as in `bootstrap.servers`.
    pub(crate) fn addresses(&self) -> String {
        self.bootstrap
            .iter()
            .map(address)
            .collect::<Vec<_>>()
            .join(",")
    }
}

/// Formats an address as `--bootstrap-server` takes it.
pub(crate) fn address(Target { host, port }: &Target) -> String {
    if host.contains(':') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}

impl MonitorLinks {
    /// Creates the lag monitor's set of broker connections, with none open yet. `connection` says
    /// how to reach the cluster.
    pub(super) fn new(connection: Connection) -> Self {
        let sockets = Links::secured(connection.events.0.clone(), (connection.dialer)());
        Self {
            connection,
            waiting: Vec::new(),
            sockets,
            refusal: None,
            open: BTreeMap::new(),
        }
    }

    /// Returns the error message of the last refused TLS handshake or login. It is cleared once a
    /// broker responds again.
    pub(super) fn connection_error(&self) -> Option<&str> {
        self.refusal.as_deref()
    }

    /// Opens a connection, sends a frame on it or closes it, as `effect` asks.
    pub(super) fn perform(&mut self, effect: LinkEffect) {
        match &effect {
            LinkEffect::Open { link, target } => {
                let own = if self.connection.bootstrap.contains(target) {
                    self.connection.own.as_ref()
                } else {
                    None
                };
                if let Some(own) = own {
                    _ = self
                        .connection
                        .events
                        .0
                        .send(LinkEvent::Opened(*link).into());
                    self.open.insert(
                        *link,
                        Some(own.connect(ChannelOutbox(*link, self.connection.events.0.clone()))),
                    );
                    return;
                }
                self.open.insert(*link, None);
            }
            LinkEffect::Send { link, frame } => {
                if let Some(Some(session)) = self.open.get(link) {
                    return session.received(frame.slice(PREFIX_BYTES..));
                }
            }
            LinkEffect::Close { link } => {
                self.open.remove(link);
            }
        }
        self.sockets.perform(effect);
    }

    /// Waits up to `wait_max` for an event on the lag monitor's broker connections, and returns all
    /// events that have arrived.
    pub(super) fn events(&mut self, wait_max: Duration) -> Vec<LinkEvent> {
        let first = self.connection.events.1.recv_timeout(wait_max).ok();
        let mut events: Vec<_> = first
            .into_iter()
            .chain(self.connection.events.1.try_iter())
            .filter_map(|event| event.into_link_event(&mut self.waiting))
            .collect();
        if events
            .iter()
            .any(|event| matches!(event, LinkEvent::Received(..)))
        {
            self.refusal = None;
        }

        if let Some(refusal) = self.sockets.refusal().map(str::to_owned) {
            self.sockets =
                Links::secured(self.connection.events.0.clone(), (self.connection.dialer)());
            let dropped = self.open.iter().filter(|(_, session)| session.is_none());
            events.extend(dropped.map(|(link, _)| LinkEvent::Closed(*link, refusal.clone())));
            self.refusal = Some(refusal);
        }
        events
    }
}

impl OwnNode {
    /// Opens an in-process session with the node, as a user with all permissions. Responses go to
    /// `outbox`.
    fn connect(&self, outbox: ChannelOutbox) -> Box<dyn Session> {
        let peer = Peer {
            listener: Arc::clone(&self.listener),
            host: Ipv4Addr::LOCALHOST.into(),
        };
        Arc::clone(&self.service).connected_with(
            peer,
            Proof::Visitor(self.user.clone()),
            Arc::new(outbox),
        )
    }
}

impl Event {
    /// Converts this event of the lag monitor's broker connection to the form that the Kafka client
    /// expects. Parts of a response that still point into log files are read into memory.
    /// A request for a fresh report joins those that are `waiting`.
    fn into_link_event(self, waiting: &mut Vec<oneshot::Sender<()>>) -> Option<LinkEvent> {
        match self {
            Self::Link(event) => Some(event),
            Self::Frame(link, frame) => Some(outbox::body(frame).map_or_else(
                |error| LinkEvent::Closed(link, error.to_string()),
                |body| LinkEvent::Received(link, body),
            )),
            Self::Refresh(caller) => {
                waiting.push(caller);
                None
            }
        }
    }
}

impl Refresher {
    /// Waits until the monitor has reported on a round that began after this call.
    pub(super) async fn refresh(&self) {
        let (caller, reported) = oneshot::channel();
        _ = self.0.send(Event::Refresh(caller));
        _ = reported.await;
    }
}

impl From<LinkEvent> for Event {
    fn from(event: LinkEvent) -> Self {
        Self::Link(event)
    }
}

impl Outbox for ChannelOutbox {
    fn push(&self, frame: Frame<Slice>) {
        _ = self.1.send(Event::Frame(self.0, frame));
    }

    fn flush(&self) {}

    fn close(&self, reason: &str) {
        _ = self
            .1
            .send(LinkEvent::Closed(self.0, reason.to_owned()).into());
    }
}

impl std::fmt::Debug for Connection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Connection")
            .field("bootstrap", &self.bootstrap)
            .finish_non_exhaustive()
    }
}
