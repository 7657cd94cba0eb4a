//! The driver: the machines of one node, the routes between them, and how threads take their turns.
//!
//! The thread that brings an event drives its machine, then the machines that received messages
//! meanwhile. Machines that may touch a disk (shards, controller, log directories) come last, one
//! at a time; any thread can take those still waiting, so a stalled disk delays no other machine.

mod alarms;
mod connections;
pub(crate) mod disks;
pub mod dispatcher;
pub mod events;
mod incidents;
mod links;
pub mod mailbox;
mod meters;
pub mod metrics;
pub mod outbox;
mod ready;
mod remote;
pub mod service;
mod session;
mod slot;
mod stages;
mod stalls;
mod syncer;
mod time;
mod validations;
mod watchdog;
mod zookeeper;
mod zookeeper_login;

use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use alarms::Target;
use connections::{Client, Connections};
use disks::DiskGroup;
use incidents::IncidentLog;
use links::Links;
use meters::Meters;
use ottla_base::ids::{ConnectionId, ShardId};
use ottla_client::network::LinkEffect;
use ottla_node::broker::journal::{self, Journal};
use ottla_node::broker::log_dirs::LogDirs;
use ottla_node::broker::{
    ConnectionEvent, Identity, Lifecycle, Message, Node, Quotas, QuotasEvent, ShardEvent, router,
    stall,
};
use ottla_node::config::BrokerConfig;
use ottla_node::controller::MetadataReplica;
use ottla_node::machine::{Cx, Effect, Effects, LinkOwner, Machine, Waiter};
use ottla_node::metadata::Published;
use ottla_node::metrics::ProduceStage;
use ottla_node::trace::Traces;
use ottla_node::zookeeper::ZooKeeper;
use ottla_protocol::ApiKey;
use ottla_record::compression::Compressors;
use ready::{Backlog, MachineId, ReadyQueue};
use slot::{DrivenMachine, Slot};
use stages::{QueuedEvent, TimedShard};
use syncer::Syncer;
pub use time::Clock;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use validations::ValidationQueue;
use watchdog::{Caller, Watchdog};
use zookeeper::ZooKeeperClients;

use crate::driver::dispatcher::Dispatcher;
use crate::driver::events::{Events, Watched};
use crate::logging;
use crate::remote::RemoteStore;
use crate::security::Security;
use crate::store::Durable;

/// The time after which a turn ends, in µs. The responses of a turn are sent only at its end.
const TURN_US_MAX: u64 = 300;
/// How long a thread may drive machines while its socket or its next sync waits, in µs. It then
/// hands them to another thread.
const AWAY_US_MAX: u64 = 1_000;

/// Runs the machines of one node: delivers their events and carries out their effects.
///
/// Frames from listeners, timers and completed syncs go in as events; responses, syncs and requests
/// to other nodes come out. Machines have no threads of their own: the thread that posts an event
/// to a free machine drives it.
///
/// Call `open` first, and wait for `let_in` before serving clients. To shut down, call `leave` to
/// move the leaderships away, then `stop`.
pub struct Driver<S: Durable> {
    this: Weak<Self>,
    config: Arc<BrokerConfig>,
    identity: Identity,
    pub(crate) security: Arc<Security>,
    shards: Box<[Slot<S, TimedShard<S>>]>,
    controller: Slot<S, MetadataReplica<S>>,
    log_dirs: Slot<S, LogDirs<S>>,
    journals: Vec<Slot<S, Journal<S>>>,
    lifecycle: Slot<S, Lifecycle>,
    quotas: Slot<S, Quotas>,
    zookeeper: Option<Slot<S, ZooKeeper<S>>>,
    /// The clients that speak ZooKeeper's protocol.
    zookeeper_clients: ZooKeeperClients,
    connections: Connections<S>,
    leftovers: Backlog,
    validations: Arc<ValidationQueue>,
    cores: usize,
    /// The number of threads that work on long requests, or have been woken to help.
    busy: AtomicUsize,
    links: Links,
    remote: Option<RemoteStore>,
    /// One for each group, so that no sync queues behind those of another disk.
    syncers: Vec<Syncer<S>>,
    /// One for each journal, whose commits must not queue behind the syncs of segments.
    journal_syncers: Vec<Syncer<S>>,
    has_several_disks: bool,
    watchdog: Watchdog<S>,
    runtime: Handle,
    store: S,
    compressors: Compressors,
    clock: Clock,
    dispatcher: Dispatcher,
    events: Events,
    incidents: Arc<IncidentLog>,
    meters: Arc<Meters>,
    halt: Box<dyn Fn(&str) + Send + Sync>,
    relieved: Notify,
    stopped: Notify,
    published: Notify,
}

/// The resources with which the server runs a node's state machines, such as the file store, the
/// clocks and the timer thread.
pub struct Surroundings<S> {
    /// The store that holds the node's files.
    pub store: S,
    /// The compressors lent to machines.
    pub compressors: Compressors,
    /// The monotonic and wall clocks.
    pub clock: Clock,
    /// The thread for timers and wakes.
    pub dispatcher: Dispatcher,
    /// The runtime on which syncs run.
    pub runtime: Handle,
    /// Called with the reason when the node cannot go on.
    pub halt: Box<dyn Fn(&str) + Send + Sync>,
    /// The seed of the node's and its connections' randomness.
    pub seed: u64,
}

impl<S: Durable> Driver<S> {
    /// Opens a node's files, which may take a while, and starts its state machines. `around`
    /// supplies the resources that they run with, such as the file store and the clock. The error
    /// is a message for the user.
    pub fn open(config: Arc<BrokerConfig>, around: Surroundings<S>) -> Result<Arc<Self>, String> {
        let Surroundings {
            mut store,
            compressors,
            clock,
            dispatcher,
            runtime,
            halt,
            seed,
        } = around;
        let mut asked = Effects::default();
        let mut traces = Traces::default();
        let mut cx = Cx {
            now: clock.now(),
            store: &mut store,
            compressors: &compressors,
            effects: &mut asked,
            traces: &mut traces,
        };

        let security = Security::open(Arc::clone(&config))?;
        let remote = RemoteStore::open(&config)?;
        let mut node = Node::open(&mut cx, config, seed)?;
        security.update_metadata(&node.published);
        security.watch();
        node.published
            .config_warnings(&node.config)
            .iter()
            .for_each(|sentence| logging::warn_once(sentence));
        if node.config.serves_zookeeper() {
            node.open_zookeeper(&mut cx)?;
        }

        traces.take().iter().for_each(logging::happened);
        let disks = disks::paths(&node.config).len();
        let mut watchdog = Watchdog::new(disks)?;
        let meters = Arc::<Meters>::default();
        let validations = Arc::<ValidationQueue>::default();
        let timed = |(index, shard)| {
            let store = watchdog.store_for(Caller::Shard(index), &store);
            let shard =
                TimedShard::new(shard, clock, Arc::clone(&meters), Arc::clone(&validations));
            Slot {
                is_long: QueuedEvent::is_long,
                ..Slot::new(shard, &store)
            }
        };
        let shards = node.shards.into_iter().enumerate().map(timed).collect();
        let mut start = |group, threads, is_awaited| {
            let caller = Caller::Syncer(is_awaited);
            let stores = (0..threads).map(|_| watchdog.store_for(caller, &store));
            Syncer::start(&runtime, group, stores.collect())
        };

        let syncers = DiskGroup::all(&node.config)
            .map(|group| start(group, 1, node.config.ottla_log_sync == "batch"))
            .collect::<Result<_, _>>()?;
        let journal_syncers = (0..node.journals.len())
            .map(|log_dir| start(DiskGroup::LogDir(log_dir), journal::SYNCS_MAX, true))
            .collect::<Result<_, _>>()?;
        let watched = |journal| Slot::new(journal, &watchdog.store_for(Caller::LogDirs, &store));
        let journals = node.journals.into_iter().map(watched).collect();
        let driver = Arc::new_cyclic(|this| Self {
            this: Weak::clone(this),
            config: node.config,
            security,
            identity: node.lifecycle.identity(),
            shards,
            controller: Slot::new(
                node.controller,
                &watchdog.store_for(Caller::Controller, &store),
            ),
            log_dirs: Slot::new(node.log_dirs, &watchdog.store_for(Caller::LogDirs, &store)),
            journals,
            lifecycle: Slot::new(node.lifecycle, &store),
            quotas: Slot::new(node.quotas, &store),
            zookeeper: node.zookeeper.map(|zookeeper| Slot::new(zookeeper, &store)),
            zookeeper_clients: ZooKeeperClients::default(),
            connections: Connections::new(node.published, seed),
            leftovers: Backlog::default(),
            validations,
            cores: std::thread::available_parallelism().map_or(1, usize::from),
            busy: AtomicUsize::new(0),
            links: Links::new(runtime.clone()),
            remote,
            syncers,
            journal_syncers,
            has_several_disks: disks > 1,
            watchdog,
            runtime,
            store,
            compressors,
            clock,
            dispatcher,
            events: Events::default(),
            incidents: Arc::default(),
            meters,
            halt,
            relieved: Notify::new(),
            stopped: Notify::new(),
            published: Notify::new(),
        });
        driver.watchdog.start(Arc::downgrade(&driver));
        driver.start(asked)?;
        Ok(driver)
    }

    /// Carries out the effects that the node requested while it was opening, and waits for its
    /// startup writes to be durable. Then gives each of the node's state machines its first tick.
    fn start(self: &Arc<Self>, mut asked: Effects<S>) -> Result<(), String> {
        let mut ready = ReadyQueue::default();
        // No client is admitted until the startup writes are durable, so a leader epoch that a
        // client has seen is never reused.
        let mut syncs = Vec::new();
        for effect in asked.drain() {
            match effect {
                // ZooKeeper's syncs need not be awaited: it serves nothing that is not durable.
                Effect::Sync { targets, then } if then.waiter != Waiter::ZooKeeper => {
                    syncs.push((targets, then));
                }
                effect => self.perform(effect, None, &mut ready),
            }
        }

        let outcomes = syncer::sync_all(&self.store, &syncs);
        for ((_, then), outcome) in syncs.iter().zip(outcomes) {
            self.post(router::synced(*then, outcome), &mut ready);
        }
        if let Some(remote) = &self.remote {
            remote.start(Arc::downgrade(self) as _, &self.config)?;
        }
        for storage in self.machine_ids() {
            self.tick(storage, &mut ready);
        }
        self.run(ready);
        Ok(())
    }

    /// Delivers a message to the broker component that it addresses, such as a shard or a
    /// connection. Then runs every component that has work as a result.
    pub(crate) fn tell(&self, message: Message<S>) {
        let mut ready = ReadyQueue::for_io_thread();
        self.post(message, &mut ready);
        self.run(ready);
    }

    /// Asks for the node's leaderships to be moved to other brokers, and waits until they have
    /// moved. The node keeps serving clients meanwhile.
    pub(crate) async fn leave(&self) {
        self.tell(Node::leave_message());
        self.relieved.notified().await;
    }

    /// Begins a clean stop and waits for its end: everything flushed, checkpoints and
    /// `.kafka_cleanshutdown` written.
    pub async fn stop(&self) {
        self.tell(Node::stop_message());
        self.stopped.notified().await;
        self.incidents.log_suppressed();
    }

    /// Returns the newest published metadata.
    pub(crate) fn published(&self) -> Arc<Published> {
        self.connections.published()
    }

    /// Waits until the cluster has admitted the broker, so that it may serve clients.
    pub(crate) async fn let_in(&self) {
        self.until(|published| self.identity.is_let_in(&published.image))
            .await;
    }

    /// Returns the report for `ottla status`, if this node reaches no active controller.
    pub(crate) fn status_without_quorum(&self) -> Option<String> {
        let now = self.clock.now();
        let mailbox = &self.controller.mailbox;
        mailbox.at_rest(|driven| driven.machine.status_without_quorum(now))?
    }

    /// Waits until the published metadata satisfies `holds`.
    pub(crate) async fn until(&self, holds: impl Fn(&Published) -> bool) {
        loop {
            let published = self.published.notified();
            if holds(&self.published()) {
                return;
            }
            published.await;
        }
    }

    /// Returns the configuration that the node was opened with.
    pub fn config(&self) -> &Arc<BrokerConfig> {
        &self.config
    }

    /// Returns the number of connected Kafka clients.
    pub fn connected(&self) -> usize {
        self.connections.len()
    }

    /// Runs the state machines in `ready`, and any others that they send events to. Returns when
    /// none has work left, or after handing the remaining work to another thread.
    fn run(&self, mut ready: ReadyQueue<S>) {
        let mut calls_helpers = ready.is_long;
        let mut began = None;
        loop {
            while let Some(client) = ready.next_client() {
                if self.turn_client(&client, &mut ready) {
                    ready.push_client(client);
                }
            }

            ready
                .storage
                .retain(|storage| self.keep_or_hand_over(&mut ready.group, *storage));
            let Some(storage) = ready.next_machine(&self.leftovers) else {
                if ready.is_long
                    && self
                        .validations
                        .try_run_oldest(self.cores, &self.compressors)
                {
                    continue;
                }
                return;
            };

            self.set_backlog_alarm();
            // A leftover may be of another disk.
            if !self.keep_or_hand_over(&mut ready.group, storage) {
                continue;
            }
            if ready.has_own_work {
                let now = self.clock.monotonic().0;
                if now > *began.get_or_insert(now) + AWAY_US_MAX {
                    return self.hand_over(storage);
                }
            }

            if std::mem::take(&mut calls_helpers) {
                self.wake_helpers();
            }
            if self.run_machine(storage, &mut ready) {
                ready.push_machine(storage);
            }
        }
    }

    /// Lets a client connection's state machine handle a batch of its queued events, and flushes
    /// its responses. Returns `true` if more events are queued.
    fn turn_client(&self, client: &Arc<Client<S>>, ready: &mut ReadyQueue<S>) -> bool {
        let began = self.clock.monotonic();
        let more = self.run_turn(&client.slot, Some(client), ready, |machine| {
            client
                .is_logged_in
                .store(machine.is_logged_in(), Ordering::Release);
            client.set_wants_more(machine.wants_more());
        });
        client.outbox.flush();

        for _ in 0..std::mem::take(&mut ready.produces_answered) {
            let took_us = self.clock.monotonic().0.saturating_sub(began.0);
            self.meters
                .requests_of(client.id.0)
                .passed(ProduceStage::Answered, took_us);
        }

        if client.unpause() {
            self.dispatcher.wake(Arc::clone(&client.resumed));
        }
        if let Some(at) = client.slot.timer.claim_wake_up() {
            self.set_alarm(at, Target::Client(Arc::downgrade(client)));
        }
        more == Some(true)
    }

    /// Lets one of the node's state machines, such as a shard or the controller, process its queued
    /// events. `storage` is that machine's id. Returns `true` if it still has events queued.
    fn run_machine(&self, storage: MachineId, ready: &mut ReadyQueue<S>) -> bool {
        let more = match storage {
            MachineId::Shard(shard) => match self.shards.get(shard) {
                Some(slot) => self.run_turn(slot, None, ready, |_| ()),
                None => None,
            },
            MachineId::Journal(log_dir) => {
                self.run_turn(&self.journals[log_dir], None, ready, |_| ())
            }
            MachineId::Controller => self.run_turn(&self.controller, None, ready, |_| ()),
            MachineId::LogDirs => self.run_turn(&self.log_dirs, None, ready, |_| ()),
            MachineId::Lifecycle => self.run_turn(&self.lifecycle, None, ready, |_| ()),
            MachineId::Quotas => self.run_turn(&self.quotas, None, ready, |_| ()),
            MachineId::ZooKeeper => {
                let more = self
                    .zookeeper
                    .as_ref()
                    .and_then(|slot| self.run_turn(slot, None, ready, |_| ()));
                self.zookeeper_clients.flush(&self.dispatcher);
                more
            }
        };
        self.schedule_tick(storage, ready);
        more == Some(true)
    }

    /// Runs the state machine in `slot` on its queued events for one time slice (`TURN_US_MAX`),
    /// carrying out their effects. `at_the_end` may inspect the machine before it is released.
    /// Returns whether events remain, or `None` if the machine had no events or is running on
    /// another thread.
    fn run_turn<M: Machine<S>>(
        &self,
        slot: &Slot<S, M>,
        client: Option<&Arc<Client<S>>>,
        ready: &mut ReadyQueue<S>,
        at_the_end: impl FnOnce(&M),
    ) -> Option<bool> {
        let mut turn = slot
            .mailbox
            .claim_with(|events| slot::next_batch_len(events, slot.is_long))?;
        let mut now = self.clock.now();
        let until = now.monotonic.0 + TURN_US_MAX;
        while now.monotonic.0 < until
            && let Some(event) = turn.next_event()
        {
            let DrivenMachine {
                machine,
                store,
                effects,
                traces,
            } = turn.machine();
            traces.listen(self.events.are_watched() || logging::wants_traces());

            let _turn =
                tracing::trace_span!(target: "kafka.server", "turn", machine = std::any::type_name::<M>())
                    .entered();
            let mut cx = Cx {
                now,
                store,
                compressors: &self.compressors,
                effects,
                traces,
            };
            machine.handle(&mut cx, event);

            for effect in effects.drain() {
                match effect {
                    // Taking these two apart here spares them several moves of the whole effect.
                    Effect::Tell(Message::Connection(id, event)) => {
                        self.post_to_connection(id, event, ready);
                    }
                    Effect::Tell(Message::Shard(ShardId(shard), event)) => {
                        self.post_to_shard(shard.into(), Box::new(event), ready);
                    }
                    Effect::Time(connection) => {
                        let spent = self.clock.now().monotonic - now.monotonic;
                        let us = u64::try_from(spent.as_micros()).unwrap_or(u64::MAX);
                        self.post(Message::Quotas(QuotasEvent::Spent(connection, us)), ready);
                    }
                    effect => self.perform(effect, client, ready),
                }
            }

            for event in traces.take() {
                logging::happened(&event);
                self.events.happened(now.wall, event);
            }
            if turn.has_events() {
                now = self.clock.now();
            }
        }

        let machine = &turn.machine().machine;
        slot.timer.set(machine.deadline());
        at_the_end(machine);
        Some(turn.release())
    }

    /// Carries out an effect that a state machine has emitted, such as a send or a sync. The caller
    /// may be running a state machine, so this never blocks or runs another. Machines that need to
    /// run are added to `ready`.
    fn perform(
        &self,
        effect: Effect<S>,
        client: Option<&Arc<Client<S>>>,
        ready: &mut ReadyQueue<S>,
    ) {
        match effect {
            Effect::Tell(message) => self.post(message, ready),
            Effect::Send { connection, frame } => {
                match client.filter(|client| client.id == connection) {
                    Some(client) => client.outbox.push(frame),
                    None => {
                        if let Some(client) = self.connections.get(connection) {
                            client.outbox.push(frame);
                            ready.push_client(client);
                        } else {
                            self.zookeeper_clients.send(connection, frame);
                        }
                    }
                }
            }
            Effect::Close {
                connection,
                reason,
                cause,
            } => {
                if let Some(client) = self.connections.get(connection) {
                    client.outbox.close_for(&cause, &reason);
                } else {
                    self.zookeeper_clients.close(connection, &cause, &reason);
                }
            }
            Effect::Sync { targets, then } => {
                if let Some(driver) = self.this.upgrade()
                    && let Some(syncer) = self.syncer(then.waiter)
                {
                    syncer.add(targets, then, driver);
                }
            }
            Effect::Remote {
                shard,
                request,
                bytes_per_second,
            } => {
                let driver = Weak::clone(&self.this);
                let respond = move |response| {
                    if let Some(driver) = driver.upgrade() {
                        driver.tell(Message::Shard(
                            shard,
                            ShardEvent::Stored(Box::new(response)),
                        ));
                    }
                };
                if let Some(remote) = &self.remote {
                    remote.submit(*request, bytes_per_second, Box::new(respond));
                }
            }
            Effect::Warn(sentence) => logging::warn_once(&sentence),
            Effect::Incident(kind, sentence) => {
                self.incidents
                    .add(&self.dispatcher, kind, &|| sentence.clone());
            }
            Effect::Served(connection) => self.zookeeper_clients.complete_request(connection),
            Effect::Link { owner, effect } => {
                if let (LinkOwner::Controller, LinkEffect::Send { frame, .. }) = (owner, &effect) {
                    self.meters.sent_to_quorum(frame.len());
                }
                self.links.perform(owner, effect, &self.this);
            }
            Effect::Answered(answered) => {
                let connection = client.map_or(0, |client| client.id.0);
                logging::answered(connection, &answered);
                self.meters.requests_of(connection).answered(&answered);
                ready.produces_answered += usize::from(answered.api == ApiKey::Produce);
            }
            Effect::Written(written) => {
                self.meters
                    .producers_of(client.map_or(0, |client| client.id.0))
                    .count(self.clock.monotonic(), written);
            }
            Effect::SayProducers {
                connection,
                request,
            } => {
                let event = ConnectionEvent::Producers {
                    request,
                    meters: self.meters.producers(),
                };
                self.post(Message::Connection(connection, event), ready);
            }
            Effect::OldClient(old) => {
                if self.meters.lock_client_metrics().old.meet(&old) {
                    logging::old_client(&old);
                }
            }
            Effect::Pushed(pushed) => {
                self.meters
                    .lock_client_metrics()
                    .push(client.map_or(0, |client| client.id.0), *pushed);
            }
            Effect::Measured(measured) => self.meters.add_measurement(*measured),
            Effect::Publish(published) => self.publish(&published, ready),
            // Handled in `run_turn`, which knows when the event began.
            Effect::Time(_) => {}
            Effect::SetLevels(changes) => logging::set_levels(&changes),
            Effect::SayLevels {
                connection,
                request,
            } => {
                let event = ConnectionEvent::Levels {
                    request,
                    levels: logging::levels(),
                };
                self.post(Message::Connection(connection, event), ready);
            }
            Effect::Halt { reason } => (self.halt)(&reason),
            Effect::Relieved => self.relieved.notify_one(),
            Effect::Stopped => self.stopped.notify_one(),
        }
    }

    /// Sends new cluster metadata to the node's state machines and connections, and wakes the tasks
    /// that wait for it.
    fn publish(&self, published: &Arc<Published>, ready: &mut ReadyQueue<S>) {
        self.security.update_metadata(published);
        published
            .config_warnings(&self.config)
            .iter()
            .for_each(|sentence| logging::warn_once(sentence));
        self.count_changes(published);
        self.log_metadata_incidents(published);
        for message in router::announcements(self.shards.len(), [].iter(), published) {
            self.post(message, ready);
        }

        // Posted under the lock of the connection table, so that a new connection misses no
        // metadata.
        self.connections.publish(published, |client| {
            if client
                .slot
                .mailbox
                .post(ConnectionEvent::Metadata(Arc::clone(published)))
            {
                ready.push_client(Arc::clone(client));
            }
        });
        self.published.notify_waiters();
    }

    /// Queues a message in the mailbox of the state machine that it is addressed to. If that state
    /// machine was idle, adds it to `ready` to be run.
    fn post(&self, message: Message<S>, ready: &mut ReadyQueue<S>) {
        match message {
            Message::Connection(id, event) => self.post_to_connection(id, event, ready),
            Message::Shard(ShardId(shard), event) => {
                self.post_to_shard(usize::from(shard), Box::new(event), ready);
            }
            Message::Controller(event) => {
                if self.controller.mailbox.post(event) {
                    ready.push_machine(MachineId::Controller);
                }
            }
            Message::LogDirs(event) => {
                if self.log_dirs.mailbox.post(event) {
                    ready.push_machine(MachineId::LogDirs);
                }
            }
            Message::Journal(log_dir, event) => {
                if self
                    .journals
                    .get(usize::from(log_dir.0))
                    .is_some_and(|slot| slot.mailbox.post(event))
                {
                    ready.push_machine(MachineId::Journal(log_dir.0.into()));
                }
            }
            Message::Lifecycle(event) => {
                if self.lifecycle.mailbox.post(event) {
                    ready.push_machine(MachineId::Lifecycle);
                }
            }
            Message::Quotas(event) => {
                if self.quotas.mailbox.post(event) {
                    ready.push_machine(MachineId::Quotas);
                }
            }
            Message::ZooKeeper(event) => {
                if self
                    .zookeeper
                    .as_ref()
                    .is_some_and(|slot| slot.mailbox.post(event))
                {
                    ready.push_machine(MachineId::ZooKeeper);
                }
            }
        }
    }

    #[inline]
    fn post_to_connection(
        &self,
        id: ConnectionId,
        event: ConnectionEvent<S>,
        ready: &mut ReadyQueue<S>,
    ) {
        if let Some(client) = self.connections.get(id)
            && client.slot.mailbox.post(event)
        {
            ready.push_client(client);
        }
    }

    /// Queues `event` for a shard, and schedules the shard in `ready` if necessary. While the
    /// shard's disk is stalled, requests that allow an error response fail at once instead of
    /// queueing.
    fn post_to_shard(&self, shard: usize, event: Box<ShardEvent>, ready: &mut ReadyQueue<S>) {
        if let Some(disk) = self.watchdog.stalled_disk_of(shard)
            && stall::is_refusable(&event)
        {
            return self.refuse(disk, shard, *event, ready);
        }

        let posted = QueuedEvent::new(event, &self.clock, &self.validations);
        if self
            .shards
            .get(shard)
            .is_some_and(|slot| slot.mailbox.post_with(|waiting| posted.enqueue(waiting)))
        {
            ready.push_machine(MachineId::Shard(shard));
        }
    }

    /// Posts an event to every shard, and then runs the shards that no other thread is running.
    fn post_to_shards(&self, event: impl Fn() -> ShardEvent) {
        let mut ready = ReadyQueue::default();
        for shard in 0..self.shards.len() {
            self.post_to_shard(shard, Box::new(event()), &mut ready);
        }
        self.run(ready);
    }

    /// Returns the thread that performs disk syncs for `waiter`, a state machine such as a shard or
    /// the controller. Returns `None` if it has no such thread.
    fn syncer(&self, waiter: Waiter) -> Option<&Syncer<S>> {
        let group = self.group_of(match waiter {
            Waiter::Controller | Waiter::ZooKeeper => MachineId::Controller,
            Waiter::Shard(shard) => MachineId::Shard(usize::from(shard.0)),
            Waiter::Journal(log_dir) => return self.journal_syncers.get(usize::from(log_dir.0)),
            Waiter::JournalUpkeep(log_dir) => MachineId::Journal(log_dir.0.into()),
            Waiter::LogDirs => MachineId::LogDirs,
        })?;
        self.syncers.iter().find(|syncer| syncer.group == group)
    }

    /// Lists the ids of the state machines of the shards, the controller, the log directories, the
    /// broker's lifecycle and ZooKeeper.
    fn machine_ids(&self) -> impl Iterator<Item = MachineId> {
        (0..self.shards.len()).map(MachineId::Shard).chain([
            MachineId::Controller,
            MachineId::LogDirs,
            MachineId::Lifecycle,
            MachineId::ZooKeeper,
        ])
    }
}

impl<S: Durable> Watched for Driver<S> {
    fn events(&self) -> &Events {
        &self.events
    }

    fn survey(&self) {
        self.post_to_shards(|| ShardEvent::Survey);
    }
}

impl<S: Durable> fmt::Debug for Driver<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shards = self.shards.len();
        f.debug_struct("Driver")
            .field("shards", &shards)
            .field("connected", &self.connected())
            .finish_non_exhaustive()
    }
}

impl<S> fmt::Debug for Surroundings<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Surroundings")
    }
}
