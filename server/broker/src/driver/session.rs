//! The driver's implementation of `Service` and `Session`, through which listeners reach the node.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use ottla_client::network::Target;
use ottla_node::CloseCause;
use ottla_node::broker::quotas::ConnectionLimits;
use ottla_node::broker::stall::CLOSE_REASON;
use ottla_node::broker::{
    Connection, ConnectionEvent, Peer as ConnectionPeer, cluster_view, router,
};
use tokio::sync::Notify;

use super::Driver;
use super::connections::Client;
use super::outbox::close_failed_login;
use super::ready::ReadyQueue;
use super::slot::Slot;
use crate::driver::outbox::Outbox;
use crate::driver::service::{Peer, Proof, Service, Session};
use crate::security::{Security, nonce};
use crate::store::Durable;

/// The size from which requests count as long. Shorter ones finish before another thread could wake
/// up to help.
const LONG_BYTES: usize = 24 << 10;
/// A controller's probe considers a node hung if it accepts a connection and is silent this long.
const SILENCE: Duration = Duration::from_millis(1_200);

/// The session of a Kafka client, which passes its frames to the connection's state machine.
struct ClientSession<S: Durable> {
    driver: Arc<Driver<S>>,
    client: Arc<Client<S>>,
}

impl<S: Durable> Service for Driver<S> {
    fn connected(self: Arc<Self>, peer: Peer, outbox: Arc<dyn Outbox>) -> Box<dyn Session> {
        self.connected_with(peer, Proof::None, outbox)
    }

    fn security(&self) -> Option<&Arc<Security>> {
        Some(&self.security)
    }

    fn connected_with(
        self: Arc<Self>,
        peer: Peer,
        proof: Proof,
        outbox: Arc<dyn Outbox>,
    ) -> Box<dyn Session> {
        if *peer.listener == *crate::security::listeners::ZOOKEEPER {
            return self.accept_zookeeper_connection(&peer, proof, outbox);
        }
        self.open_kafka_session(peer, proof, outbox)
    }

    fn connection_limits(&self, listener: &str, host: IpAddr) -> ConnectionLimits {
        ConnectionLimits::new(
            &self.security.current_config(),
            &self.published().image,
            listener,
            host,
        )
    }

    fn address(&self, node: i32, listener: &str) -> Option<Target> {
        cluster_view::plain_endpoint(&self.published().image, node, listener)
    }
}

impl<S: Durable> Driver<S> {
    /// Opens a session for a client that speaks Kafka's protocol.
    pub(super) fn open_kafka_session(
        self: Arc<Self>,
        peer: Peer,
        proof: Proof,
        outbox: Arc<dyn Outbox>,
    ) -> Box<dyn Session> {
        if self.has_stale_metadata() {
            self.runtime.spawn(async move {
                tokio::time::sleep(SILENCE).await;
                outbox.close_for(&CloseCause::DiskStalled, CLOSE_REASON);
            });
            return Box::new(RefusedSession(Notify::new()));
        }

        let protocol = self
            .security
            .current_config()
            .security_protocol(&peer.listener);
        if protocol.has_tls() && proof == Proof::None {
            return refuse_login(&*outbox, "the clients of this listener come by its TLS");
        }

        let realm = protocol
            .has_sasl()
            .then(|| {
                self.security
                    .settings()
                    .of(&peer.listener)
                    .realm
                    .clone()
                    .zip(nonce().ok())
            })
            .flatten();
        let mut is_logged_in = false;
        let shards = u16::try_from(self.shards.len()).unwrap_or(u16::MAX);
        let client = self.connections.add(outbox, |id, published, seed| {
            let peer = ConnectionPeer {
                id,
                listener: (*peer.listener).into(),
                host: format!("/{}", peer.host).into(),
            };
            let machine = Connection::new(peer, Arc::clone(&self.config), published, shards, seed)
                .with_protocol(protocol);
            let machine = match (proof, realm) {
                (Proof::Visitor(user), _) => machine.of_user(user),
                (Proof::Tls(Some(user)), _) if !protocol.has_sasl() => machine.of_user(user),
                (_, Some((realm, nonce))) => machine.in_realm(realm, nonce),
                (_, None) => machine,
            };
            is_logged_in = machine.is_logged_in();
            Slot::new(machine, &self.store)
        });

        client.is_logged_in.store(is_logged_in, Ordering::Release);
        tracing::debug!(target: "kafka.network", connection = client.id.0, host = %peer.host, listener = %peer.listener, "connected");
        Box::new(ClientSession {
            driver: self,
            client,
        })
    }
}

impl<S: Durable> Session for ClientSession<S> {
    fn received(&self, frame: Bytes) {
        self.received_all(&mut std::iter::once(frame));
    }

    fn received_all(&self, frames: &mut dyn Iterator<Item = Bytes>) {
        let mut ready = ReadyQueue::for_io_thread();
        let mut bytes = 0;
        for frame in frames {
            bytes += frame.len();
            if self
                .client
                .slot
                .mailbox
                .post(ConnectionEvent::Received(frame))
            {
                ready.push_client(Arc::clone(&self.client));
            }
        }

        if bytes < LONG_BYTES {
            return self.driver.run(ready);
        }
        self.driver.dispatcher.wake_socket_poller();
        self.driver.busy.fetch_add(1, Ordering::Relaxed);
        self.driver.run_long(ready);
    }

    fn wants_more(&self) -> bool {
        self.client.wants_more()
    }

    fn resumed(&self) -> &Notify {
        &self.client.resumed
    }

    fn is_logged_in(&self) -> bool {
        self.client.is_logged_in.load(Ordering::Acquire)
    }

    fn may_part(&self) -> bool {
        self.client
            .slot
            .mailbox
            .at_rest(|driven| driven.machine.may_part())
            == Some(true)
    }
}

impl<S: Durable> Drop for ClientSession<S> {
    fn drop(&mut self) {
        let id = self.client.id;
        self.driver.connections.remove(id);
        self.driver.meters.lock_client_metrics().forget(id.0);
        let mut ready = ReadyQueue::default();
        for message in router::closed(self.driver.shards.len(), id) {
            self.driver.post(message, &mut ready);
        }
        self.driver.run(ready);
    }
}

/// Closes a connection as a failed login, and returns a session that ignores its frames.
pub(super) fn refuse_login(outbox: &dyn Outbox, reason: &str) -> Box<dyn Session> {
    close_failed_login(outbox, reason);
    Box::new(RefusedSession(Notify::new()))
}

/// The session of a client that was refused. It ignores all frames.
struct RefusedSession(Notify);

impl Session for RefusedSession {
    fn received(&self, _frame: Bytes) {}

    fn wants_more(&self) -> bool {
        false
    }

    fn resumed(&self) -> &Notify {
        &self.0
    }

    fn may_part(&self) -> bool {
        true
    }
}
