//! A node: a handful of machines and the routes between them.
//!
//! Both shells build the same node with [`Node::open`] and differ only in how they drive it.
//! Natively every machine gets a mailbox and threads; the simulator and the page use
//! [`Node::deliver`], which runs all of them from one queue.

mod stalls;

use std::collections::VecDeque;
use std::sync::Arc;

use crate::trace::TraceEvent;
use ottla_base::ids::{ConnectionId, LogDirId, ShardId, TopicPartition};
use ottla_base::rng::Rng;
use ottla_base::small_map::SmallMap;
use ottla_base::time::Instant;
use ottla_base::tree::BTreeMap;
use ottla_log::{LogStore, reserve};
use ottla_planted::Mutation;

use self::stalls::StalledShard;
use super::journal::Journal;
use super::loggers::Levels;
use super::router::closed;
pub use super::router::{announcements, linked, synced};
use super::{
    Connection, ConnectionEvent, Lifecycle, LifecycleEvent, Message, Peer, Quotas, Shard,
    ShardEvent,
};
use crate::broker::log_dirs::{Checkpoints, LogDirs, LogDirsEvent};
use crate::config::BrokerConfig;
use crate::controller::{self, ControllerEvent, Incarnation, MetadataReplica};
use crate::machine::{Cx, Effect, Machine};
use crate::metadata::{MetadataImage, Published};
use crate::quorum::{self, CheckOutcome, OpenError, Purpose};
use crate::zookeeper::{ZooKeeper, ZooKeeperEvent};

/// All state machines of one node: shards, controller, log directories, lifecycle, quotas and
/// connections.
///
/// Create it with [`Node::open`], then call [`Node::settle`] for the effects of the startup. Pass
/// events to [`Node::deliver`] and call [`Node::tick`] at [`Node::deadline`]. Each call returns the
/// effects that the caller must perform, in order. To shut down, deliver [`Node::stop_message`] and
/// go on until [`Effect::Stopped`].
#[derive(Clone, Debug)]
pub struct Node<S: LogStore> {
    /// The configuration that the machines were built from.
    pub config: Arc<BrokerConfig>,
    /// The shards, indexed by shard id.
    pub shards: Vec<Shard<S>>,
    /// This node's replica of the metadata log, which is the controller while it leads.
    pub controller: MetadataReplica<S>,
    /// The owner of the log directories' checkpoints and disk states.
    pub log_dirs: LogDirs<S>,
    /// One for each log directory, with `ottla.log.sync=journal`.
    pub journals: Vec<Journal<S>>,
    /// The broker's registration, heartbeats and controlled shutdown.
    pub lifecycle: Lifecycle,
    /// The clients' usage, measured against their quotas.
    pub quotas: Quotas,
    /// The ZooKeeper server; `None` until [`Node::open_zookeeper`] is called.
    pub zookeeper: Option<ZooKeeper<S>>,
    /// The metadata that new connections begin with.
    pub published: Arc<Published>,
    /// The levels of the node's loggers.
    pub levels: Levels,
    /// The open client connections.
    pub connections: BTreeMap<ConnectionId, Connection<S>>,
    stalled: SmallMap<ShardId, StalledShard>,
    rng: Rng,
}

impl<S: LogStore> Node<S> {
    /// Opens a node from its log directories, formatting them if they are new. Fails without
    /// modifying them if they were changed while the node was down, for example if one is missing.
    /// The error is a message for the user.
    pub fn open(
        cx: &mut Cx<'_, S>,
        mut config: Arc<BrokerConfig>,
        seed: u64,
    ) -> Result<Self, String> {
        let CheckOutcome {
            metadata_log_dir,
            lacks_replicas,
            committed_end,
            doubts,
        } = if cx.traces.planted().is(Mutation::MissingDirectoryReplaced) {
            CheckOutcome::sound(&config.metadata_log_dir)
        } else {
            quorum::check(cx.store, &config, Purpose::Start)?
        };
        if metadata_log_dir != config.metadata_log_dir {
            Arc::make_mut(&mut config).metadata_log_dir = metadata_log_dir;
        }

        let has_doubts = lacks_replicas || !doubts.is_empty();
        for (path, reason) in doubts {
            cx.traces
                .fault(TraceEvent::RecordsMayBeMissing { path, reason });
        }

        let mut rng = Rng::from_seed(seed);
        let controller_rng = rng.fork();
        let mut opened = controller::open(cx, &config, controller_rng.clone());
        if opened.as_ref().is_err_and(OpenError::is_no_space) {
            // The reserve exists for this case: without its metadata the node cannot even serve
            // reads.
            reserve::give_back(cx.store, &config.metadata_log_dir)
                .map_err(|error| error.to_string())?;
            opened = controller::open(cx, &config, controller_rng);
        }

        let (mut controller, published) = opened.map_err(|error| {
            if error.is_no_space() {
                format!("{error}. Free some space: see \"Full disks\" in docs/disks.md")
            } else {
                error.to_string()
            }
        })?;
        controller.set_committed_before(committed_end);

        let (mut log_dirs, mut checkpoints) =
            LogDirs::open(cx, &config).map_err(|error| error.to_string())?;
        checkpoints.has_doubts |= has_doubts;
        if config.log_dirs.len() > 1 {
            Arc::make_mut(&mut config).shard_map = checkpoints.map_shards(&config);
        }

        let is_alone = controller.is_alone();
        let mut found = None;
        if is_alone {
            log_dirs
                .set_strays_aside(cx, &mut checkpoints, &mut rng, &published.image)
                .map_err(|error| error.to_string())?;
            warn_of_absent_folders(cx, &config, &checkpoints, &published.image);
            if log_dirs.is_replaying() {
                log_dirs.hold(checkpoints, rng.fork(), config.process_roles.broker);
                log_dirs.handle(cx, LogDirsEvent::Metadata(published.clone()));
            } else {
                found = Some(Arc::new(checkpoints));
            }

            if let Some(registered) = published.image.broker(config.node_id) {
                log_dirs.handle(
                    cx,
                    LogDirsEvent::Registered {
                        epoch: registered.epoch,
                    },
                );
            }
        } else {
            log_dirs.hold(checkpoints, rng.fork(), config.process_roles.broker);
        }

        let count = super::shard_count(&config);
        let mut shards = Vec::with_capacity(usize::from(count));
        for id in 0..count {
            let config = config.clone();
            let found = found.clone();
            let mut shard = Shard::new(
                ShardId(id),
                count,
                config,
                found,
                cx.now.monotonic,
                rng.fork(),
            );
            if is_alone && log_dirs.is_replaying() {
                shard.hold_descriptions();
            }
            shard.handle(cx, ShardEvent::Metadata(published.clone()));
            shards.push(shard);
        }

        // A node that is alone has registered its broker already.
        let registered = if is_alone {
            published.image.broker(config.node_id)
        } else {
            None
        };
        let me = Incarnation {
            incarnation_id: registered.map_or_else(|| rng.uuid(), |broker| broker.incarnation_id),
            directories: log_dirs.online().collect(),
            previous_epoch: if lacks_replicas {
                -1
            } else {
                log_dirs.previous_broker_epoch()
            },
        };
        let lifecycle = Lifecycle::new(config.clone(), count, me, published.clone(), is_alone)
            .with_log_dirs(log_dirs.paths());
        let connections = BTreeMap::new();
        let quotas = Quotas::new(&config);
        let levels = Levels::default();

        let mut journals = Vec::new();
        if config.has_journal() {
            for (log_dir, path) in (0..).map(LogDirId).zip(&config.log_dirs) {
                journals.push(Journal::new(&config, log_dir, path, rng.next_u64()));
            }
        }

        Ok(Self {
            config,
            shards,
            controller,
            log_dirs,
            journals,
            lifecycle,
            quotas,
            zookeeper: None,
            published,
            levels,
            connections,
            stalled: SmallMap::new(),
            rng,
        })
    }

    /// Opens the node's ZooKeeper server. The error is a message for the user.
    pub fn open_zookeeper(&mut self, cx: &mut Cx<'_, S>) -> Result<(), String> {
        let config = self.config.clone();
        let published = self.published.clone();
        let opened = ZooKeeper::open(
            cx,
            config,
            self.controller.quorum(),
            published,
            self.rng.fork(),
        );
        self.zookeeper = Some(opened.map_err(|error| format!("ZooKeeper: {error}"))?);
        Ok(())
    }

    /// Adds a connection for a client that was just accepted.
    pub fn connect(&mut self, peer: Peer) {
        let id = peer.id;
        let shards = u16::try_from(self.shards.len()).unwrap_or(1);
        let seed = self.rng.next_u64();
        let connection = Connection::new(
            peer,
            self.config.clone(),
            self.published.clone(),
            shards,
            seed,
        );
        self.connections.insert(id, connection);
    }

    /// Removes a closed connection, notifies the node's other state machines, and returns the
    /// effects for the caller to perform.
    pub fn disconnect(&mut self, cx: &mut Cx<'_, S>, id: ConnectionId) -> Vec<Effect<S>> {
        let messages = match self.connections.remove(&id) {
            Some(_) => closed(self.shards.len(), id).collect(),
            None => VecDeque::new(),
        };
        self.deliver_all(cx, messages)
    }

    /// Delivers a message, and then every message that results from it. Returns the effects for the
    /// caller to perform, in order.
    pub fn deliver(&mut self, cx: &mut Cx<'_, S>, message: Message<S>) -> Vec<Effect<S>> {
        self.deliver_all(cx, VecDeque::from([message]))
    }

    /// Delivers the messages still queued between the node's state machines, such as those sent at
    /// startup, outside `Node::deliver`. Returns the effects for the caller to perform.
    pub fn settle(&mut self, cx: &mut Cx<'_, S>) -> Vec<Effect<S>> {
        self.deliver_all(cx, VecDeque::new())
    }

    /// Delivers the messages in `queue`, and any that they trigger, to the node's state machines.
    /// Returns the external effects, which the caller must carry out.
    fn deliver_all(
        &mut self,
        cx: &mut Cx<'_, S>,
        mut queue: VecDeque<Message<S>>,
    ) -> Vec<Effect<S>> {
        let mut outside = Vec::new();
        self.take_effects(cx, &mut queue, &mut outside);
        while let Some(message) = queue.pop_front() {
            self.handle(cx, message);
            self.take_effects(cx, &mut queue, &mut outside);
        }
        outside
    }

    /// Passes a message to the state machine that it is addressed to, such as a shard or a
    /// connection. The resulting effects are left in `cx`.
    pub(super) fn handle(&mut self, cx: &mut Cx<'_, S>, message: Message<S>) {
        match message {
            Message::Connection(id, event) => {
                if let Some(connection) = self.connections.get_mut(&id) {
                    connection.handle(cx, event);
                }
            }
            Message::Shard(id, event) if self.stalled.contains_key(&id) => {
                self.queue_or_refuse(cx, id, event);
            }
            Message::Shard(id, event) => {
                if let Some(shard) = self.shards.get_mut(usize::from(id.0)) {
                    shard.handle(cx, event);
                }
            }
            Message::Controller(event) => self.controller.handle(cx, event),
            Message::LogDirs(event) => self.log_dirs.handle(cx, event),
            Message::Journal(log_dir, event) => {
                if let Some(journal) = self.journals.get_mut(usize::from(log_dir.0)) {
                    journal.handle(cx, event);
                }
            }
            Message::Lifecycle(event) => self.lifecycle.handle(cx, event),
            Message::Quotas(event) => self.quotas.handle(cx, event),
            Message::ZooKeeper(event) => {
                if let Some(zookeeper) = &mut self.zookeeper {
                    zookeeper.handle(cx, event);
                }
            }
        }
    }

    /// Drains `cx.effects`: messages between machines go to `queue`, and effects for the caller to
    /// `outside`.
    fn take_effects(
        &mut self,
        cx: &mut Cx<'_, S>,
        queue: &mut VecDeque<Message<S>>,
        outside: &mut Vec<Effect<S>>,
    ) {
        for effect in cx.effects.drain() {
            match effect {
                Effect::Tell(message) => queue.push_back(message),
                Effect::Publish(published) => {
                    self.published = published.clone();
                    queue.extend(announcements(
                        self.shards.len(),
                        self.connections.keys(),
                        &published,
                    ));
                }
                Effect::Close { connection, .. } => {
                    self.connections.remove(&connection);
                    queue.extend(closed(self.shards.len(), connection));
                    outside.push(effect);
                }
                Effect::SetLevels(changes) => self.levels.apply(&changes),
                Effect::SayLevels {
                    connection,
                    request,
                } => {
                    let event = ConnectionEvent::Levels {
                        request,
                        levels: self.levels.clone(),
                    };
                    queue.push_back(Message::Connection(connection, event));
                }
                Effect::SayProducers {
                    connection,
                    request,
                } => {
                    let event = ConnectionEvent::Producers {
                        request,
                        meters: Default::default(),
                    };
                    queue.push_back(Message::Connection(connection, event));
                }
                // Only a real node keeps the table of producers.
                Effect::Written(_) => {}
                // No time passes while a machine works.
                Effect::Time(_) => {}
                effect => outside.push(effect),
            }
        }
    }

    /// Sends a tick to each of the node's state machines whose deadline has passed, such as a
    /// shard, the controller or a connection. Returns the resulting effects.
    pub fn tick(&mut self, cx: &mut Cx<'_, S>) -> Vec<Effect<S>> {
        let now = cx.now.monotonic;
        let is_due = |deadline: Option<Instant>| deadline.is_some_and(|deadline| deadline <= now);
        let of_stalls = self.tick_stalls(now);
        let mut effects = self.deliver_all(cx, of_stalls);
        let mut due = Vec::new();
        for (id, shard) in (0..).zip(&self.shards) {
            if is_due(shard.deadline()) && !self.stalled.contains_key(&ShardId(id)) {
                due.push(Message::Shard(ShardId(id), ShardEvent::Tick));
            }
        }

        if is_due(self.controller.deadline()) {
            due.push(Message::Controller(ControllerEvent::Tick));
        }
        if is_due(self.log_dirs.deadline()) {
            due.push(Message::LogDirs(LogDirsEvent::Tick));
        }
        if is_due(Machine::<S>::deadline(&self.lifecycle)) {
            due.push(Message::Lifecycle(LifecycleEvent::Tick));
        }
        if is_due(self.zookeeper.as_ref().and_then(Machine::deadline)) {
            due.push(Message::ZooKeeper(ZooKeeperEvent::Tick));
        }

        for (id, connection) in &self.connections {
            if is_due(connection.deadline()) {
                due.push(Message::Connection(*id, ConnectionEvent::Tick));
            }
        }

        effects.extend(
            due.into_iter()
                .flat_map(|message| self.deliver(cx, message)),
        );
        effects
    }

    /// Returns the time at which [`Node::tick`] is next due, if any.
    pub fn deadline(&self) -> Option<Instant> {
        let shards = (0..)
            .map(ShardId)
            .zip(&self.shards)
            .filter_map(|(id, shard)| {
                self.stalled
                    .get(&id)
                    .map(StalledShard::deadline)
                    .or_else(|| shard.deadline())
            });
        let connections = self
            .connections
            .values()
            .filter_map(|connection| connection.deadline());

        let others = [self.controller.deadline(), self.log_dirs.deadline()];
        let lifecycle = Machine::<S>::deadline(&self.lifecycle);
        let lifecycle = lifecycle
            .into_iter()
            .chain(self.zookeeper.as_ref().and_then(Machine::deadline));
        shards
            .chain(connections)
            .chain(others.into_iter().flatten())
            .chain(lifecycle)
            .min()
    }

    /// Returns the message that asks this node to hand its partition leaderships to other brokers,
    /// while it keeps serving clients. [`Effect::Relieved`] signals that the handover is over.
    pub fn leave_message() -> Message<S> {
        Message::Lifecycle(LifecycleEvent::Leave)
    }

    /// Returns the message that begins a clean shutdown. [`Effect::Stopped`] signals its end.
    pub fn stop_message() -> Message<S> {
        Message::Lifecycle(LifecycleEvent::Stop)
    }
}

/// Warns of each replica that has neither a folder nor any trace on disk.
///
/// A single node creates a partition's folder at once. So the folder was lost before its first
/// checkpoint, or the node exited just before creating it.
fn warn_of_absent_folders<S: LogStore>(
    cx: &mut Cx<'_, S>,
    config: &BrokerConfig,
    checkpoints: &Checkpoints,
    image: &MetadataImage,
) {
    for topic in image.topics_by_name() {
        for (index, partition) in &topic.partitions {
            let name = TopicPartition {
                topic: topic.name.clone(),
                partition: *index,
            };
            let assigned = partition.directory_of(config.node_id);
            if partition.replicas.contains(&config.node_id)
                && !checkpoints.has(&name, topic.id)
                && checkpoints.of(&name, topic.id, assigned).is_some()
                && checkpoints
                    .explain_loss(config, &name, topic.id, assigned)
                    .is_none()
            {
                let reason = "it has no folder, and begins at offset 0".to_owned();
                cx.traces.fault(TraceEvent::RecordsMayBeMissing {
                    path: name.to_string(),
                    reason,
                });
            }
        }
    }
}
