//! ZooKeeper: its client protocol (3.4 to 3.9), its znodes and sessions, without IO.
//!
//! [`ZooKeeper`] serves the clients of one node. The leader of the znodes' log decides writes and
//! assigns zxids (`replica`, `decisions`, `operations`); reads use this node's committed tree.
//! Kafka's znodes mirror the metadata, and writes to them go to the controller (`kafka_tree`,
//! `inquiries`). A client's requests are answered in order, a read sees the client's earlier
//! writes, and a watch fires before any response that shows the change.

#![deny(
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects,
    clippy::unwrap_used,
    clippy::expect_used
)]
#![cfg_attr(
    test,
    allow(
        clippy::unwrap_used,
        clippy::expect_used,
        clippy::indexing_slicing,
        clippy::arithmetic_side_effects
    )
)]

mod acl;
mod answer;
mod chroot;
mod client;
mod decisions;
mod error;
mod four_letter_words;
mod inquiries;
pub mod jute;
pub(crate) mod kafka_tree;
mod links;
pub(crate) mod log_format;
mod login;
mod operations;
mod passing_on;
mod path;
pub mod quota;
mod replica;
mod request;
mod serving;
#[cfg(test)]
#[allow(clippy::expect_used)]
mod tests;
mod transaction;
mod tree;
mod watches;
pub(crate) mod wire;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::trace::TraceEvent;
use bytes::Bytes;
use ottla_base::ids::ConnectionId;
use ottla_base::rng::Rng;
use ottla_base::time::Instant;
use ottla_client::network::LinkEvent;
use ottla_log::LogStore;
use ottla_planted::Mutation;

use self::client::{Client, Counters};
use self::decisions::{Answer, Outcome};
use self::inquiries::ControllerRequests;
pub use self::kafka_tree::{ControllerZnodes, znodes};
pub use self::log_format::DIR;
use self::replica::{Replica, ReplicaEvent};
pub use self::request::op;
use self::transaction::{Change, Transaction};
use self::tree::Tree;
use self::watches::{EventType, Watches};
use crate::close_cause::CloseCause;
use crate::config::BrokerConfig;
use crate::controller::{ControllerEvent, ControllerResponse};
use crate::coordinator::Token;
use crate::effect::{Chunk, Cx, Effect, Frame, SyncOutcome};
use crate::metadata::Published;
use crate::quorum::OpenError;
use crate::quorum::raft::{Quorum, QuorumEvent};

/// The version that is reported to clients: the ZooKeeper release that this is compatible with.
const VERSION: &str = concat!("3.9.4-ottla-", env!("CARGO_PKG_VERSION"));

/// An input of the [`ZooKeeper`] server's state machine, such as a client's frame, new metadata or
/// a passed deadline.
#[derive(Clone, Debug)]
pub enum ZooKeeperEvent {
    /// A client has connected from this address, and has begun to send.
    Connected {
        connection: ConnectionId,
        host: String,
    },
    /// A client has connected that has to log in before it gets a session. Until then only its
    /// ConnectRequest, pings and a close may be passed on.
    ConnectedWithoutLogin {
        connection: ConnectionId,
        host: String,
    },
    /// A client that had to log in has done so.
    LoggedIn(ConnectionId),
    /// A whole frame has arrived, without its length prefix, or a four-letter word.
    Received {
        connection: ConnectionId,
        frame: Bytes,
    },
    /// A client has disconnected. Its session lives on.
    Closed(ConnectionId),
    /// New metadata was committed.
    Metadata(Arc<Published>),
    /// The controller's response to an inquiry.
    Informed {
        request: u64,
        response: Box<ControllerResponse>,
    },
    /// Asks whether any consumer keeps its group here.
    MetOldConsumer(Token),
    /// A request from another server of the ensemble.
    Asked { token: Token, data: Bytes },
    /// Something happened to a link to another server.
    Link(LinkEvent),
    /// A sync of the log ended.
    Synced { token: u64, outcome: SyncOutcome },
    /// A deadline passed.
    Tick,
}

/// A message from the built-in ZooKeeper server to the controller or to a connection on the same
/// node.
#[derive(Clone, Debug)]
pub enum ZooKeeperNews {
    /// A request to the controller, which decides on changes to Kafka's znodes.
    Inquiry(ControllerEvent),
    /// The response to a request on one of Kafka's listeners.
    Answer(Token, Option<Bytes>),
}

/// A message type that can carry `ZooKeeperNews`, the ZooKeeper server's notifications to the rest
/// of the node.
pub trait ZooKeeperMessage: From<ZooKeeperNews> {}

impl<M: From<ZooKeeperNews>> ZooKeeperMessage for M {}

/// A node's ZooKeeper server.
///
/// Call [`ZooKeeper::open`] once, then [`ZooKeeper::handle`] for each event, with a tick at
/// [`ZooKeeper::deadline`]. Frames for clients, syncs and messages to other machines come out as
/// effects in the context. An error of the log halts the node.
#[derive(Clone, Debug)]
pub struct ZooKeeper<S: LogStore> {
    config: Arc<BrokerConfig>,
    replica: Replica<S>,
    /// The tree that clients read: all changes that are committed and announced.
    tree: Tree,
    watches: Watches,
    clients: BTreeMap<ConnectionId, Client>,
    /// The connections of the sessions that are here.
    sessions: BTreeMap<i64, ConnectionId>,
    /// Clients that may be able to make progress.
    runnable: BTreeSet<ConnectionId>,
    /// Clients whose next response waits until this server has applied its zxid.
    behind: BTreeSet<ConnectionId>,
    inquiries: ControllerRequests,
    counters: Counters,
    rng: Rng,
}

impl<S: LogStore> ZooKeeper<S> {
    /// Creates the ZooKeeper server and opens its log of znode transactions, which is stored beside
    /// the metadata log. Clients are served once that log has a leader.
    pub fn open(
        cx: &mut Cx<'_, S, impl ZooKeeperMessage>,
        config: Arc<BrokerConfig>,
        metadata: &Quorum<S>,
        published: Arc<Published>,
        mut rng: Rng,
    ) -> Result<Self, OpenError> {
        let (replica, tree) = Replica::open(cx, metadata, published, &mut rng)?;
        Ok(Self {
            config,
            replica,
            tree,
            watches: Watches::default(),
            clients: BTreeMap::new(),
            sessions: BTreeMap::new(),
            runnable: BTreeSet::new(),
            behind: BTreeSet::new(),
            inquiries: ControllerRequests::default(),
            counters: Counters {
                since: cx.now.wall,
                ..Counters::default()
            },
            rng,
        })
    }

    /// Handles an event for the built-in ZooKeeper server. An error halts the node.
    pub fn handle(&mut self, cx: &mut Cx<'_, S, impl ZooKeeperMessage>, event: ZooKeeperEvent) {
        if let Err(error) = self.try_handle(cx, event) {
            cx.effects.push(Effect::Halt {
                reason: format!("ZooKeeper: {error}"),
            });
        }
    }

    /// Returns the time at which the next tick is due.
    pub fn deadline(&self) -> Option<Instant> {
        self.replica
            .deadline()
            .into_iter()
            .chain(self.inquiries.deadline())
            .min()
    }

    /// Handles one event, and returns any error that must halt the node.
    fn try_handle(
        &mut self,
        cx: &mut Cx<'_, S, impl ZooKeeperMessage>,
        event: ZooKeeperEvent,
    ) -> Result<(), OpenError> {
        match event {
            ZooKeeperEvent::Connected { connection, host } => {
                self.clients.insert(connection, Client::new(cx.now, &host));
            }
            ZooKeeperEvent::ConnectedWithoutLogin { connection, host } => {
                self.clients
                    .entry(connection)
                    .or_insert_with(|| Client::new(cx.now, &host))
                    .needs_login = true;
            }
            ZooKeeperEvent::LoggedIn(connection) => self.mark_authenticated(connection),
            ZooKeeperEvent::Received { connection, frame } => {
                self.handle_frame(cx, connection, &frame);
            }
            ZooKeeperEvent::Closed(connection) => self.remove_connection(connection),
            ZooKeeperEvent::Metadata(published) => {
                let had_leader = self.replica.has_leader();
                self.replica.publish(cx, published)?;
                if !had_leader {
                    self.runnable.extend(self.clients.keys());
                }
                self.complete_waiting_writes(cx);
            }
            ZooKeeperEvent::Informed { request, response } => {
                self.handle_controller_response(cx, request, &response)?;
            }
            ZooKeeperEvent::MetOldConsumer(token) => {
                let answer = kafka_tree::has_consumers(&self.tree).then(Bytes::new);
                replica::reply(cx, token, answer);
            }
            ZooKeeperEvent::Asked { token, data } => self.replica.asked(cx, token, &data)?,
            ZooKeeperEvent::Link(event) => self.replica.linked(cx, event)?,
            ZooKeeperEvent::Synced { token, outcome } => {
                self.replica
                    .handle(cx, QuorumEvent::Synced { token, outcome })?;
            }
            ZooKeeperEvent::Tick => {
                self.replica.tick(cx)?;
                if self
                    .inquiries
                    .again_at
                    .is_some_and(|at| at <= cx.now.monotonic)
                {
                    self.submit_admin_requests(cx);
                }
                self.complete_waiting_writes(cx);
            }
        }
        self.run_until_idle(cx)
    }

    /// Handles the log replica's events and the clients' queued requests and responses, until there
    /// is nothing more to do.
    fn run_until_idle(
        &mut self,
        cx: &mut Cx<'_, S, impl ZooKeeperMessage>,
    ) -> Result<(), OpenError> {
        loop {
            if let Some(news) = self.replica.take_news() {
                self.handle_replica_event(cx, news)?;
            } else if let Some(connection) = self.runnable.pop_first() {
                self.advance(cx, connection)?;
            } else {
                return Ok(());
            }
        }
    }

    /// Handles an event from the znode log's replica, such as a commit, a response or a change of
    /// leader.
    fn handle_replica_event(
        &mut self,
        cx: &mut Cx<'_, S, impl ZooKeeperMessage>,
        news: ReplicaEvent,
    ) -> Result<(), OpenError> {
        match news {
            ReplicaEvent::Committed(transaction) => {
                self.commit(cx, &transaction);
                self.runnable.append(&mut self.behind);
                if transaction.changes.iter().any(kafka_tree::is_left) {
                    self.submit_admin_requests(cx);
                }
            }
            ReplicaEvent::Answered(
                token,
                Outcome {
                    answer: Answer::Asks(requests, path, done),
                    ..
                },
            ) => {
                self.send_controller_requests(cx, requests.into(), (token, path, done));
            }
            ReplicaEvent::Answered(token, outcome) => self.route_outcome(cx, token, outcome),
            ReplicaEvent::Replaced(tree) => {
                self.tree = tree;
                self.disconnect_all(cx, "this server was far behind");
            }
            ReplicaEvent::CutOff => {
                self.disconnect_all(
                    cx,
                    "nobody leads: ottla.zookeeper.listeners is for every controller",
                );
            }
            ReplicaEvent::LeaderChanged => {
                self.runnable.extend(self.clients.keys());
                self.submit_admin_requests(cx);
                if self.tree.sessions().next().is_some() {
                    self.replica.open_mirror(cx)?;
                }
            }
        }
        Ok(())
    }

    /// Disconnects all clients, so that they resume their sessions on another server.
    fn disconnect_all(&mut self, cx: &mut Cx<'_, S, impl ZooKeeperMessage>, reason: &str) {
        let clients: Vec<ConnectionId> = self.clients.keys().copied().collect();
        clients
            .into_iter()
            .for_each(|connection| self.close(cx, connection, reason));
    }

    /// Routes the ensemble leader's result for a request to the client that sent the request, or to
    /// the server that forwarded it.
    fn route_outcome(
        &mut self,
        cx: &mut Cx<'_, S, impl ZooKeeperMessage>,
        token: Token,
        outcome: Outcome,
    ) {
        if token.connection == ConnectionId::ZOOKEEPER {
            return self.replica.answered(cx, token.request, outcome);
        }
        if let Some(client) = self.clients.get_mut(&token.connection) {
            client.answered(token.request, outcome);
            self.runnable.insert(token.connection);
        }
    }

    /// Applies a committed transaction and fires its watches.
    fn commit(&mut self, cx: &mut Cx<'_, S, impl ZooKeeperMessage>, transaction: &Transaction) {
        let Transaction {
            zxid,
            time,
            changes,
        } = transaction;
        for change in changes {
            let events = match change {
                Change::Create { path, .. } => {
                    vec![
                        (path.as_str(), EventType::Created),
                        (path::parent(path), EventType::ChildrenChanged),
                    ]
                }
                Change::Delete { path } => {
                    vec![
                        (path.as_str(), EventType::Deleted),
                        (path::parent(path), EventType::ChildrenChanged),
                    ]
                }
                Change::SetData { path, .. } => vec![(path.as_str(), EventType::DataChanged)],
                Change::CloseSession { id } => {
                    if let Some(connection) = self.sessions.get(id).copied()
                        && self
                            .clients
                            .get(&connection)
                            .is_some_and(|client| !client.is_leaving())
                    {
                        self.close(cx, connection, "its session has expired");
                    }
                    Vec::new()
                }
                Change::OpenSession { .. } | Change::SetAcl { .. } | Change::Mirrored { .. } => {
                    Vec::new()
                }
            };

            // Only new transactions are logged, not those replayed after a restart.
            if let Change::Create {
                path,
                data: Some(_),
                ..
            } = change
                && *time >= self.counters.since
                && let Some(from) = path.strip_prefix(kafka_tree::UNAPPLIED)
            {
                cx.traces.fault(TraceEvent::ZnodeSetAside {
                    from: from.to_owned(),
                    to: path.clone(),
                });
            }

            let acl_before = events
                .first()
                .and_then(|(path, _)| self.tree.get(path))
                .map(|znode| znode.acl.clone());
            self.tree.replay(*zxid, *time, change);

            for (path, event) in events {
                if cx.traces.planted().is(Mutation::WatchForgotten)
                    && event == EventType::DataChanged
                {
                    continue;
                }

                let acl = self
                    .tree
                    .get(path)
                    .map(|znode| znode.acl.clone())
                    .or_else(|| acl_before.clone());
                for connection in self.watches.trigger(path, event) {
                    let ids = self
                        .clients
                        .get(&connection)
                        .map_or(&[][..], |client| &client.ids);
                    // A client without permission to read a znode gets no events for it.
                    if acl
                        .as_ref()
                        .is_none_or(|acl| acl::check(acl, acl::READ, ids).is_ok())
                    {
                        let chroot = self
                            .clients
                            .get(&connection)
                            .and_then(|client| client.chroot.as_deref());
                        let path = chroot::shown(chroot, path);
                        self.send(cx, connection, answer::event(*zxid, event, &path));
                    }
                }
            }
        }
    }

    /// Sends a frame with its length in front.
    fn send(
        &mut self,
        cx: &mut Cx<'_, S, impl ZooKeeperMessage>,
        connection: ConnectionId,
        body: Bytes,
    ) {
        let length = i32::try_from(body.len()).unwrap_or(i32::MAX).to_be_bytes();
        self.push(cx, connection, vec![Bytes::copy_from_slice(&length), body]);
    }

    /// Sends `pieces` to a client as one frame, and increments the client's and the server's counts
    /// of sent packets.
    fn push(
        &mut self,
        cx: &mut Cx<'_, S, impl ZooKeeperMessage>,
        connection: ConnectionId,
        pieces: Vec<Bytes>,
    ) {
        let Some(client) = self.clients.get_mut(&connection) else {
            return;
        };
        client.counters.sent = client.counters.sent.saturating_add(1);
        self.counters.sent = self.counters.sent.saturating_add(1);
        let len = pieces.iter().map(Bytes::len).sum();
        let chunks = pieces.into_iter().map(Chunk::Bytes).collect();
        cx.effects.push(Effect::Send {
            connection,
            frame: Frame { chunks, len },
        });
    }

    /// Closes a client's connection after the frames that were already sent.
    fn close(
        &mut self,
        cx: &mut Cx<'_, S, impl ZooKeeperMessage>,
        connection: ConnectionId,
        reason: &str,
    ) {
        self.close_for(cx, connection, CloseCause::Other, reason);
    }

    /// Closes a connection like [`Self::close`], and tells the shell the `cause`.
    fn close_for(
        &mut self,
        cx: &mut Cx<'_, S, impl ZooKeeperMessage>,
        connection: ConnectionId,
        cause: CloseCause,
        reason: &str,
    ) {
        self.remove_connection(connection);
        cx.effects.push(Effect::Close {
            connection,
            reason: reason.to_owned(),
            cause,
        });
    }

    /// Drops a connection's state and watches. The session lives on.
    fn remove_connection(&mut self, connection: ConnectionId) {
        self.watches.forget(connection);
        self.behind.remove(&connection);
        self.runnable.remove(&connection);
        let Some(client) = self.clients.remove(&connection) else {
            return;
        };
        if self.sessions.get(&client.session) == Some(&connection) {
            self.sessions.remove(&client.session);
        }
    }
}
