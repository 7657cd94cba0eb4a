//! Clients of ZooKeeper's port: routes their responses, and tells Kafka clients apart.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use bytes::Bytes;
use ottla_base::ids::ConnectionId;
use ottla_node::CloseCause;
use ottla_node::broker::Message;
use ottla_node::config::zookeeper::{TOOLS_CLIENT_ID, TOOLS_LISTENER};
use ottla_node::machine::Frame;
use ottla_node::zookeeper::ZooKeeperEvent;
use ottla_protocol::{Decoder, decode_request_header};
use tokio::sync::Notify;

use super::Driver;
use super::session::refuse_login;
use super::zookeeper_login::ZooKeeperLogin;
use crate::driver::dispatcher::Dispatcher;
use crate::driver::outbox::Outbox;
use crate::driver::service::{Peer, Proof, Session};
use crate::store::{Durable, Slice};

/// The number of a client's requests in flight at which its socket is no longer read.
const IN_FLIGHT_MAX: usize = 1_000;

/// The server's end of one ZooKeeper client's connection, with its outgoing queue and its number of
/// requests in flight.
#[derive(Debug)]
struct ZooKeeperClient {
    id: ConnectionId,
    outbox: Arc<dyn Outbox>,
    in_flight: AtomicUsize,
    /// Whether the transport has stopped reading and waits for `resumed`.
    is_paused: AtomicBool,
    resumed: Arc<Notify>,
}

impl ZooKeeperClient {
    /// Tells whether more requests may be read from this client, which is false while too many are
    /// in flight. In that case a later response wakes the connection's reader.
    fn wants_more(&self) -> bool {
        let wants_more = || self.in_flight.load(Ordering::SeqCst) < IN_FLIGHT_MAX;
        if wants_more() {
            return true;
        }
        self.is_paused.store(true, Ordering::SeqCst);
        // The response that would have woken the transport may have left just before.
        wants_more()
    }
}

/// All connected ZooKeeper clients.
#[derive(Debug, Default)]
pub(super) struct ZooKeeperClients {
    here: Mutex<HashMap<ConnectionId, Arc<ZooKeeperClient>>>,
    /// Clients with new output or a finished request since the last flush.
    touched: Mutex<Vec<Arc<ZooKeeperClient>>>,
}

impl ZooKeeperClients {
    /// Calls `act` on the client, if it is still connected, and marks it for the next flush.
    fn with_client(&self, id: ConnectionId, act: impl FnOnce(&ZooKeeperClient)) {
        let Some(client) = lock(&self.here).get(&id).cloned() else {
            return;
        };
        act(&client);
        let mut touched = lock(&self.touched);
        if touched.last().is_none_or(|last| last.id != id) {
            touched.push(client);
        }
    }

    /// Queues a frame to be sent to the ZooKeeper client on connection `to`.
    pub(super) fn send(&self, to: ConnectionId, frame: Frame<Slice>) {
        self.with_client(to, |client| client.outbox.push(frame));
    }

    /// Closes the connection of one ZooKeeper client, if it is still connected.
    pub(super) fn close(&self, id: ConnectionId, cause: &CloseCause, reason: &str) {
        self.with_client(id, |client| client.outbox.close_for(cause, reason));
    }

    /// Notes that one of a client's requests is complete.
    pub(super) fn complete_request(&self, id: ConnectionId) {
        self.with_client(id, |client| {
            _ = client.in_flight.fetch_sub(1, Ordering::SeqCst);
        });
    }

    /// Sends the responses queued for ZooKeeper clients. A client that was paused for having too
    /// many requests in flight is resumed once it is below `IN_FLIGHT_MAX`. Do not call this while
    /// the thread has exclusive use of one of the node's state machines.
    pub(super) fn flush(&self, dispatcher: &Dispatcher) {
        for client in std::mem::take(&mut *lock(&self.touched)) {
            client.outbox.flush();
            if client.in_flight.load(Ordering::SeqCst) < IN_FLIGHT_MAX
                && client.is_paused.swap(false, Ordering::SeqCst)
            {
                dispatcher.wake(Arc::clone(&client.resumed));
            }
        }
    }
}

/// Locks the mutex, ignoring poisoning.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A connection to ZooKeeper's port. The first frame shows whether it speaks ZooKeeper's protocol
/// or Kafka's.
struct ProtocolDetectingSession<S: Durable> {
    driver: Arc<Driver<S>>,
    host: IpAddr,
    outbox: Arc<dyn Outbox>,
    proof: Proof,
    /// Whether the client may use the znodes without a password.
    is_trusted: bool,
    speaks: OnceLock<Box<dyn Session>>,
    silent: Notify,
}

/// The session of a client of ZooKeeper.
struct ZooKeeperSession<S: Durable> {
    driver: Arc<Driver<S>>,
    client: Arc<ZooKeeperClient>,
}

impl<S: Durable> Driver<S> {
    /// Creates the handler of a new connection to the ZooKeeper port. `proof` holds the user, if
    /// any, that the client is already authenticated as.
    pub(super) fn accept_zookeeper_connection(
        self: Arc<Self>,
        peer: &Peer,
        proof: Proof,
        outbox: Arc<dyn Outbox>,
    ) -> Box<dyn Session> {
        let host = peer.host;
        let silent = Notify::new();
        let pass = match &proof {
            Proof::Visitor(user) => Some(self.security.admit_user(host, user.clone())),
            Proof::Tls(user) => self.security.admit_without_login(host, user.as_ref()),
            Proof::None => self.security.admit_without_login(host, None),
        };
        let is_trusted = pass.is_some_and(|pass| pass.is_unlimited());
        Box::new(ProtocolDetectingSession {
            driver: self,
            host,
            outbox,
            proof,
            is_trusted,
            speaks: OnceLock::new(),
            silent,
        })
    }
}

impl<S: Durable> ProtocolDetectingSession<S> {
    /// Opens a ZooKeeper or a Kafka session, depending on the connection's first frame. ZooKeeper's
    /// ConnectRequest begins with its protocol version, 0. Of Kafka's requests only Produce begins
    /// with 0, and no client sends that first.
    fn open_detected_session(&self, frame: &Bytes) -> Box<dyn Session> {
        if frame.len() == 4 || frame.starts_with(&[0; 4]) {
            self.zookeeper_session()
        } else if self.is_trusted && is_from_zookeeper_tool(frame) {
            let peer = Peer {
                listener: TOOLS_LISTENER.into(),
                host: self.host,
            };
            Arc::clone(&self.driver).open_kafka_session(
                peer,
                self.proof.clone(),
                Arc::clone(&self.outbox),
            )
        } else {
            self.kafka_session()
        }
    }

    /// Registers the connection as a ZooKeeper client and returns its session, which requires a
    /// login unless the connection is trusted.
    fn zookeeper_session(&self) -> Box<dyn Session> {
        let client = Arc::new(ZooKeeperClient {
            id: self.driver.connections.allocate_id(),
            outbox: Arc::clone(&self.outbox),
            in_flight: AtomicUsize::new(0),
            is_paused: AtomicBool::new(false),
            resumed: Arc::default(),
        });
        lock(&self.driver.zookeeper_clients.here).insert(client.id, Arc::clone(&client));

        let connection = client.id;
        let host = self.host.to_string();
        self.driver.tell(Message::ZooKeeper(if self.is_trusted {
            ZooKeeperEvent::Connected { connection, host }
        } else {
            ZooKeeperEvent::ConnectedWithoutLogin { connection, host }
        }));

        let session = Box::new(ZooKeeperSession {
            driver: Arc::clone(&self.driver),
            client,
        });
        if self.is_trusted {
            return session;
        }

        let driver = Arc::clone(&self.driver);
        Box::new(Arc::new(ZooKeeperLogin {
            session,
            outbox: Arc::clone(&self.outbox),
            security: Arc::clone(&self.driver.security),
            host: self.host,
            has_certificate: matches!(self.proof, Proof::Tls(Some(_))),
            stage: Mutex::default(),
            logged_in: Box::new(move || {
                driver.tell(Message::ZooKeeper(ZooKeeperEvent::LoggedIn(connection)));
            }),
            expiry: Mutex::default(),
        }))
    }

    /// Opens a Kafka session on the ZooKeeper port, for a client that turns out to speak Kafka's
    /// protocol.
    fn kafka_session(&self) -> Box<dyn Session> {
        let place = self.driver.config.zookeepers_place();
        // A handshake of this port proves nothing for another listener.
        if matches!(self.proof, Proof::Tls(_))
            && !place.is_some_and(|listener| listener.security_protocol.has_tls())
        {
            return refuse_login(
                &*self.outbox,
                "brokers can use secureClientPort only where there is no clientPort",
            );
        }

        let listener = place.map_or_else(
            || self.driver.security.client_listener(),
            |listener| listener.name.clone(),
        );
        if listener.is_empty() && self.proof == Proof::None && !self.is_trusted {
            return refuse_login(
                &*self.outbox,
                "a controller is spoken to at its own listener",
            );
        }

        let peer = Peer {
            listener: listener.into(),
            host: self.host,
        };
        Arc::clone(&self.driver).open_kafka_session(
            peer,
            self.proof.clone(),
            Arc::clone(&self.outbox),
        )
    }
}

/// Tells by its client id whether a Kafka request comes from one of Ottla's command-line tools run
/// with `--zookeeper`.
fn is_from_zookeeper_tool(frame: &Bytes) -> bool {
    let header = decode_request_header(&mut Decoder::new(frame.clone()));
    header.is_ok_and(|(_, header)| header.client_id.as_deref() == Some(TOOLS_CLIENT_ID))
}

impl<S: Durable> Session for ProtocolDetectingSession<S> {
    fn received(&self, frame: Bytes) {
        self.speaks
            .get_or_init(|| self.open_detected_session(&frame))
            .received(frame);
    }

    fn wants_more(&self) -> bool {
        self.speaks.get().is_none_or(|session| session.wants_more())
    }

    fn resumed(&self) -> &Notify {
        self.speaks
            .get()
            .map_or(&self.silent, |session| session.resumed())
    }

    fn may_part(&self) -> bool {
        self.speaks.get().is_none_or(|session| session.may_part())
    }

    fn is_logged_in(&self) -> bool {
        self.speaks
            .get()
            .map_or(self.is_trusted, |session| session.is_logged_in())
    }
}

impl<S: Durable> Session for ZooKeeperSession<S> {
    fn received(&self, frame: Bytes) {
        self.client.in_flight.fetch_add(1, Ordering::SeqCst);
        self.driver
            .tell(Message::ZooKeeper(ZooKeeperEvent::Received {
                connection: self.client.id,
                frame,
            }));
    }

    fn wants_more(&self) -> bool {
        self.client.wants_more()
    }

    fn resumed(&self) -> &Notify {
        &self.client.resumed
    }

    fn may_part(&self) -> bool {
        true
    }
}

impl<S: Durable> Drop for ZooKeeperSession<S> {
    fn drop(&mut self) {
        lock(&self.driver.zookeeper_clients.here).remove(&self.client.id);
        self.driver
            .tell(Message::ZooKeeper(ZooKeeperEvent::Closed(self.client.id)));
    }
}
