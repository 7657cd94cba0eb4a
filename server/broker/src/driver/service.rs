//! A listener's interface to its node, so that frames and sockets can be tested without a node.

use std::fmt::Debug;
use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use ottla_client::network::Target;
use ottla_node::broker::quotas::ConnectionLimits;
use ottla_node::security::User;
use tokio::sync::Notify;

use crate::driver::outbox::Outbox;
use crate::security::Security;

/// Answers frames.
pub trait Service: Send + Sync + 'static {
    /// A client has connected. Frames for it go into `outbox`.
    fn connected(self: Arc<Self>, peer: Peer, outbox: Arc<dyn Outbox>) -> Box<dyn Session>;
    /// How many connections may come from `host` to a listener in a second.
    fn connection_limits(&self, listener: &str, host: IpAddr) -> ConnectionLimits;
    /// Where a client of this listener finds another broker; `None` when a tunnel cannot lead
    /// there.
    fn address(&self, node: i32, listener: &str) -> Option<Target>;

    /// As [`connected`](Self::connected), for a client that has proved something on its way in.
    fn connected_with(
        self: Arc<Self>,
        peer: Peer,
        _proof: Proof,
        outbox: Arc<dyn Outbox>,
    ) -> Box<dyn Session> {
        self.connected(peer, outbox)
    }

    /// Its TLS and SASL. Without them, a TLS listener refuses every client.
    fn security(&self) -> Option<&Arc<Security>> {
        None
    }
}

/// What the shell knows of a client before its first frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Proof {
    None,
    /// It came by the listener's TLS, with the certificate of this user or without any.
    Tls(Option<User>),
    /// The page has let it in as this user.
    Visitor(User),
}

/// One client, until it is dropped.
pub trait Session: Send + Sync {
    /// A whole frame arrived, without its length prefix.
    fn received(&self, frame: Bytes);
    /// Takes the first of some frames that have arrived together, or more of them.
    #[doc(hidden)]
    fn received_all(&self, frames: &mut dyn Iterator<Item = Bytes>) {
        frames.take(1).for_each(|frame| self.received(frame));
    }
    /// Whether another frame may be handed over; while not, the socket is not read.
    fn wants_more(&self) -> bool;
    /// Told when [`wants_more`](Self::wants_more) becomes true again.
    fn resumed(&self) -> &Notify;
    /// Whether a node that stops may send this client away now: nothing that it produces is on its
    /// way.
    fn may_part(&self) -> bool;

    /// Whether the client has logged in, or need not.
    fn is_logged_in(&self) -> bool {
        true
    }
}

/// Where a client came from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// Name of the listener.
    pub listener: Arc<str>,
    /// Its address.
    pub host: IpAddr,
}
