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

/// The node behind a listener: it opens a session for each client.
pub trait Service: Send + Sync + 'static {
    /// Opens a session for a new client. Frames for the client go into `outbox`.
    fn connected(self: Arc<Self>, peer: Peer, outbox: Arc<dyn Outbox>) -> Box<dyn Session>;
    /// Returns how many connections per second a listener accepts from `host`.
    fn connection_limits(&self, listener: &str, host: IpAddr) -> ConnectionLimits;
    /// Returns the address of the broker `node` for clients of `listener`. Returns `None` if the
    /// web page's WebSocket tunnel cannot reach that broker.
    fn address(&self, node: i32, listener: &str) -> Option<Target>;

    /// Opens a session like [`connected`](Self::connected), with the identity that the client's
    /// transport has established.
    fn connected_with(
        self: Arc<Self>,
        peer: Peer,
        _proof: Proof,
        outbox: Arc<dyn Outbox>,
    ) -> Box<dyn Session> {
        self.connected(peer, outbox)
    }

    /// Returns the node's TLS and SASL settings. With `None`, a TLS listener refuses every client.
    fn security(&self) -> Option<&Arc<Security>> {
        None
    }
}

/// The authentication that a client's transport provided before the first Kafka request: none, TLS
/// or an HTTP login.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Proof {
    None,
    /// The client used the listener's TLS. Holds the user of its certificate, if it showed one.
    Tls(Option<User>),
    /// The client logged in to the node's HTTP server as this user.
    Visitor(User),
}

/// A client's connection as the node handles it. Dropping it tells the node of the disconnect.
pub trait Session: Send + Sync {
    /// Handles one complete frame, given without its length prefix.
    fn received(&self, frame: Bytes);
    /// Offers the session several request frames that arrived together, so that it can handle them
    /// in one go. It must take at least the first, which is all that the default does. The caller
    /// deals with those left in `frames`.
    fn received_all(&self, frames: &mut dyn Iterator<Item = Bytes>) {
        frames.take(1).for_each(|frame| self.received(frame));
    }
    /// Tells whether the session accepts another frame. While it does not, the socket is not read.
    fn wants_more(&self) -> bool;
    /// Returns the notifier that tells the socket's reader to resume after backpressure. It fires
    /// when [`wants_more`](Self::wants_more) becomes true again.
    fn resumed(&self) -> &Notify;
    /// Tells whether a stopping node may disconnect this client now. It may if the client has no
    /// Produce request in flight.
    fn may_part(&self) -> bool;

    /// Tells whether the client has logged in or needs no login.
    fn is_logged_in(&self) -> bool {
        true
    }
}

/// A client's IP address, and the name of the listener that it connected to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// Name of the listener.
    pub listener: Arc<str>,
    /// The client's IP address.
    pub host: IpAddr,
}
