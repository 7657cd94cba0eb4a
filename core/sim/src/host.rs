//! A broker's machine in a simulated world: its process, if it is running, and its disk, which
//! outlives the process.

use std::sync::Arc;

use ottla_base::ids::{ConnectionId, LogDirId};
use ottla_base::small_map::SmallSet;
use ottla_base::time::{Instant, Now};
use ottla_client::network::{LinkEvent, LinkId};
use ottla_log::LogStore;
use ottla_node::broker::node::{linked, synced};
use ottla_node::broker::{ConnectionEvent, Message, Node, Peer};
use ottla_node::config::zookeeper::ZOOKEEPER_LISTENER;
use ottla_node::config::{BrokerConfig, Listener};
use ottla_node::controller::ControllerEvent;
use ottla_node::machine::{Cx, Effect, Effects, LinkOwner, SyncCompletion, SyncOutcome};
use ottla_node::trace::{TraceEvent, Traces};
use ottla_node::zookeeper::ZooKeeperEvent;
use ottla_planted::{Mutation, Planted};
use ottla_record::Compressors;

/// Returns the address of the configured ZooKeeper listener, if any.
fn zookeeper(config: &BrokerConfig) -> Option<(&str, u16)> {
    let (host, port) = config.ottla_zookeeper_listeners.first()?.rsplit_once(':')?;
    Some((host, port.parse().ok()?))
}

/// A machine that a broker runs on.
#[derive(Clone, Debug)]
pub struct Host<S: LogStore> {
    /// The configuration that the broker is started with.
    pub config: Arc<BrokerConfig>,
    /// The machine's disk.
    pub store: S,
    node: Option<Node<S>>,
    /// The final state of the previous process.
    remains: Option<Node<S>>,
    effects: Effects<S>,
    traces: Traces,
    compressors: Compressors,
    /// Counts the broker's starts. Events for an earlier process are dropped.
    incarnation: u64,
    /// The time of the last event that the broker handled.
    now: Now,
    /// Startup syncs still pending. No client is admitted until they finish.
    opening: usize,
    /// The cluster has admitted the broker, so its client listeners accept connections.
    is_let_in: bool,
    zookeeper_connections: SmallSet<ConnectionId>,
    /// Whether the node serves ZooKeeper's protocol.
    serves_zookeeper: bool,
    /// The error of the machine's wall clock, in ms.
    pub wall_off_ms: i64,
}

impl<S: LogStore + Clone> Host<S> {
    /// Creates a simulated machine whose broker is not running yet. `planted` selects any
    /// deliberate bug to inject into the broker.
    pub fn new(config: Arc<BrokerConfig>, store: S, planted: Planted) -> Self {
        // A single node's default listener is for clients on its own machine, and there are none
        // here.
        let serves_zookeeper = zookeeper(&config).is_some_and(|(host, _)| host != "127.0.0.1");
        Self {
            config,
            store,
            node: None,
            remains: None,
            effects: Effects::default(),
            traces: Traces::listening().with(planted),
            compressors: Compressors::default(),
            incarnation: 0,
            now: Now::default(),
            opening: 0,
            is_let_in: false,
            zookeeper_connections: SmallSet::new(),
            serves_zookeeper,
            wall_off_ms: 0,
        }
    }

    /// Returns the broker, if it is running.
    pub fn node(&self) -> Option<&Node<S>> {
        self.node.as_ref()
    }

    /// Returns the state of this simulated host's broker, for display. If the broker's process has
    /// ended, this is its final state.
    pub fn last_node(&self) -> Option<&Node<S>> {
        self.node.as_ref().or(self.remains.as_ref())
    }

    /// Returns the number of times that the broker was started.
    pub fn incarnation(&self) -> u64 {
        self.incarnation
    }

    /// Starts the node on this simulated host, and returns its first effects for the simulation to
    /// perform.
    pub fn start(&mut self, now: Now, seed: u64) -> Result<Vec<Effect<S>>, String> {
        self.incarnation += 1;
        self.is_let_in = false;
        self.now = now;
        let mut cx = Cx {
            now,
            store: &mut self.store,
            compressors: &self.compressors,
            effects: &mut self.effects,
            traces: &mut self.traces,
        };
        let mut node = Node::open(&mut cx, self.config.clone(), seed)?;
        if self.serves_zookeeper && zookeeper(&self.config).is_some() {
            self.zookeeper_connections.clear();
            node.open_zookeeper(&mut cx)?;
        }

        let outside = node.settle(&mut cx);
        self.node = Some(node);
        self.remains = None;
        self.opening = outside
            .iter()
            .filter(|effect| matches!(effect, Effect::Sync { .. }))
            .count();
        Ok(outside)
    }

    /// Returns the address at which the node serves ZooKeeper's protocol, if it does.
    pub fn zookeeper(&self) -> Option<(&str, u16)> {
        if self.serves_zookeeper {
            zookeeper(&self.config)
        } else {
            None
        }
    }

    /// Starts the running broker's ZooKeeper server, if a listener is configured for it. From then
    /// on it also starts whenever the broker does.
    pub fn open_zookeeper(&mut self, now: Now) -> Result<Vec<Effect<S>>, String> {
        if self.serves_zookeeper || zookeeper(&self.config).is_none() {
            return Ok(Vec::new());
        }
        self.serves_zookeeper = true;
        let mut opened = Ok(());
        let effects = self.with_node(now, |node, cx| {
            opened = node.open_zookeeper(cx);
            node.settle(cx)
        });
        opened.map(|()| effects)
    }

    /// Delivers an event to the node's ZooKeeper.
    pub fn tell_zookeeper(&mut self, now: Now, event: ZooKeeperEvent) -> Vec<Effect<S>> {
        self.deliver(now, Message::ZooKeeper(event))
    }

    /// Asks the broker to stop.
    pub fn stop(&mut self, now: Now) -> Vec<Effect<S>> {
        self.deliver(now, Node::stop_message())
    }

    /// Simulates a stalled disk for one of the running broker's log directories, up to the time
    /// `until`.
    pub(crate) fn stall(&mut self, now: Instant, log_dir: LogDirId, until: Instant) {
        self.node
            .iter_mut()
            .for_each(|node| node.stall(now, log_dir, until));
    }

    /// Asks the broker to hand over its partition leaderships, without stopping it.
    pub fn leave(&mut self, now: Now) -> Vec<Effect<S>> {
        self.deliver(now, Node::leave_message())
    }

    /// Kills the process at once.
    pub fn crash(&mut self) {
        self.remains = self.node.take().or(self.remains.take());
        self.effects = Effects::default();
    }

    /// Discards the simulator's copy of the broker's state from when its process ended. Call it
    /// once the disk has changed and no longer matches that copy.
    pub fn forget(&mut self) {
        self.remains = None;
    }

    /// Handles a new client connection.
    pub fn connect(&mut self, peer: Peer) {
        if *peer.listener == *ZOOKEEPER_LISTENER {
            let connection = peer.id;
            let host = peer.host.trim_start_matches('/').to_owned();
            self.zookeeper_connections.insert(connection);
            // The effects can be dropped: a client gets no reply before its first request.
            self.tell_zookeeper(self.now, ZooKeeperEvent::Connected { connection, host });
            return;
        }
        if let Some(node) = &mut self.node {
            node.connect(peer);
        }
    }

    /// Handles the end of a client connection.
    pub fn disconnect(&mut self, now: Now, connection: ConnectionId) -> Vec<Effect<S>> {
        if self.zookeeper_connections.remove(&connection) {
            return self.tell_zookeeper(now, ZooKeeperEvent::Closed(connection));
        }
        self.with_node(now, |node, cx| node.disconnect(cx, connection))
    }

    /// Handles a received frame, which is given without its length prefix.
    pub fn received(
        &mut self,
        now: Now,
        connection: ConnectionId,
        frame: bytes::Bytes,
    ) -> Vec<Effect<S>> {
        if self.zookeeper_connections.contains(&connection) {
            return self.tell_zookeeper(now, ZooKeeperEvent::Received { connection, frame });
        }
        self.deliver(
            now,
            Message::Connection(connection, ConnectionEvent::Received(frame)),
        )
    }

    /// Returns whether the broker is running and its startup writes are durable, so that it can
    /// accept connections.
    pub fn is_open(&self) -> bool {
        self.node.is_some() && self.opening == 0
    }

    /// Returns the name of the listener on `port`, if it accepts connections now. A controller
    /// listener does so once the node has started up, and a broker listener only once the cluster
    /// has also admitted the broker.
    pub(crate) fn admits(&mut self, port: u16) -> Option<&str> {
        if !self.is_open() {
            return None;
        }

        let is_it = |listener: &&Listener| listener.port == port;
        if let Some(listener) = self
            .config
            .advertised_controller_listeners
            .iter()
            .find(is_it)
        {
            return Some(&listener.name);
        }

        if self.zookeeper().is_some_and(|(_, own)| own == port) {
            return Some(ZOOKEEPER_LISTENER);
        }

        let node = self.node.as_ref()?;
        let image = &node.published.image;
        self.is_let_in |= if self.traces.planted().is(Mutation::ServedBeforeRegistered) {
            image
                .broker(self.config.node_id)
                .is_some_and(|broker| !broker.fenced)
        } else {
            node.lifecycle.identity().is_let_in(image)
        };

        let listener = if self.is_let_in {
            self.config.advertised_listeners.iter().find(is_it)
        } else {
            None
        };
        listener.map(|listener| listener.name.as_str())
    }

    /// Delivers a network event from one of the simulated node's outgoing connections to `owner`,
    /// the state machine that opened that connection.
    pub fn linked(&mut self, now: Now, owner: LinkOwner, event: LinkEvent) -> Vec<Effect<S>> {
        self.deliver(now, linked(owner, event))
    }

    /// Tells the node's controller that an outgoing connection was refused, because no process
    /// listens at the address. The connection's close event follows.
    pub fn refused(&mut self, now: Now, link: LinkId) -> Vec<Effect<S>> {
        self.deliver(now, Message::Controller(ControllerEvent::LinkRefused(link)))
    }

    /// Handles a finished sync. A host's syncs finish in the order in which they were requested.
    pub fn synced(
        &mut self,
        now: Now,
        completion: SyncCompletion,
        outcome: SyncOutcome,
    ) -> Vec<Effect<S>> {
        self.opening = self.opening.saturating_sub(1);
        self.deliver(now, synced(completion, outcome))
    }

    /// Delivers a message to one of the broker's state machines.
    pub(crate) fn deliver(&mut self, now: Now, message: Message<S>) -> Vec<Effect<S>> {
        self.with_node(now, |node, cx| node.deliver(cx, message))
    }

    /// Ticks each of the node's state machines whose deadline has passed, and returns their
    /// effects.
    pub fn tick(&mut self, now: Now) -> Vec<Effect<S>> {
        self.with_node(now, |node, cx| node.tick(cx))
    }

    /// Returns the time at which [`Host::tick`] next has work.
    pub fn deadline(&self) -> Option<Instant> {
        self.node.as_ref().and_then(Node::deadline)
    }

    /// Returns a clone of the running broker and its disk, with every partition log opened.
    /// Checkers can inspect the clone without affecting the simulation.
    pub(crate) fn all_open(&self) -> Option<(Node<S>, S)> {
        let mut node = self.node.clone()?;
        let mut store = self.store.clone();
        let mut effects = Effects::default();
        let mut traces = Traces::default().with(self.traces.planted());
        let mut cx = Cx {
            now: self.now,
            store: &mut store,
            compressors: &self.compressors,
            effects: &mut effects,
            traces: &mut traces,
        };
        node.shards
            .iter_mut()
            .for_each(|shard| shard.open_all(&mut cx));
        Some((node, store))
    }

    /// Takes the trace events since the last call.
    pub fn take_traces(&mut self) -> Vec<TraceEvent> {
        self.traces.take()
    }

    /// Calls `act` on the running broker and returns its effects; does nothing if the broker is
    /// down.
    fn with_node(
        &mut self,
        now: Now,
        act: impl FnOnce(&mut Node<S>, &mut Cx<'_, S>) -> Vec<Effect<S>>,
    ) -> Vec<Effect<S>> {
        let Some(node) = &mut self.node else {
            return Vec::new();
        };
        self.now = now;
        let mut cx = Cx {
            now,
            store: &mut self.store,
            compressors: &self.compressors,
            effects: &mut self.effects,
            traces: &mut self.traces,
        };
        act(node, &mut cx)
    }
}
