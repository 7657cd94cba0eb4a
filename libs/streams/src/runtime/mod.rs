//! [`StreamThread`]: one member of an application's group, without IO.

mod admin;
mod assigned;
mod backlog;
mod commit;
mod deletions;
mod events;
mod fetching;
mod fork;
mod freshness;
mod globals;
mod guarantee;
mod member;
mod merge;
mod offsets;
#[doc(hidden)]
pub mod offsets_topic;
mod processing;
mod queries;
mod replay;
mod restorer;
pub(crate) mod waits;
pub mod watch;
mod watermarks;
mod writer;

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_base::rng::Rng;
use ottla_base::time::{Instant, Now};
use ottla_base::tree::IntoTree as _;
use ottla_client::consumer::ConsumerOptions;
use ottla_client::{Consumer, ConsumerConfig, LinkEffect, LinkEvent, LinkId, Session};
use ottla_protocol::{ErrorCode, Uuid};
use ottla_record::Compressors;

use self::admin::Admin;
use self::assigned::AssignedTask;
use self::commit::Commit;
pub use self::events::{Event, Role, State};
use self::fetching::end_offset;
use self::globals::Globals;
pub(crate) use self::globals::update_global;
use self::guarantee::TransactionWait;
use self::member::Member;
use self::offsets_topic::OffsetsTopic;
use self::processing::ProcessingLimit;
pub use self::queries::{KeyHosts, Share};
use self::restorer::Restorer;
use self::watermarks::Watermarks;
use self::writer::Writer;
use crate::state::Storage;
use crate::topology::Plan;
use crate::{Error, ErrorKind, Result, StreamsConfig, TaskId, TaskMetrics, Topology};

/// The longest pause between two ticks, unless the thread is idle. Retries need no timers.
const POLL_MS: i64 = 100;
/// The time after which a thread with nothing to do ticks only for its clients and heartbeats.
const IDLE_MS: i64 = 2_000;
/// The time that a closing thread has to commit and leave its group.
const CLOSE_TIMEOUT_MS: i64 = 30_000;
/// The time that a closing thread has if its last commit would only record a clean stop.
const IDLE_CLOSE_TIMEOUT_MS: i64 = 5_000;
/// The bits of a link's id above these say which of the thread's clients it belongs to.
const LINK_BITS: u32 = 32;
/// The client number of the first producer. The thread's other clients have lower numbers.
const PRODUCER: u64 = 3;

/// Runs the tasks that the group assigns to it.
///
/// A shell passes on the events of links with [`receive`](Self::receive), and calls
/// [`tick`](Self::tick) after them and at the [`deadline`](Self::deadline). Then it carries out
/// [`take_effects`](Self::take_effects), until there is an [`outcome`](Self::outcome).
pub struct StreamThread {
    plan: Arc<Plan>,
    storage: Arc<dyn Storage>,
    admin: Admin,
    member: Member,
    consumer: Consumer,
    restorer: Restorer,
    writer: Writer,
    /// The wait for the first transactional producer. `None` once that has worked.
    transaction_wait: Option<TransactionWait>,
    globals: Globals,
    offsets_topic: OffsetsTopic,
    tasks: BTreeMap<TaskId, AssignedTask>,
    commit: Commit,
    commit_began_at: Instant,
    committed_at: Instant,
    /// The wall-clock time of the last commit.
    committed_wall: i64,
    next_commit: Instant,
    next_purge: Instant,
    limit: ProcessingLimit,
    bypasses_caches: bool,
    watermarks: Watermarks,
    state: State,
    close_by: Option<Instant>,
    /// Whether the closing thread loses nothing if its last commit times out.
    is_last_commit_optional: bool,
    failure: Option<Error>,
    now: Now,
    /// Whether the last tick left work that can be done at once.
    has_work: bool,
    /// The last time at which the thread had records, uncommitted work or a rebalance.
    busy_at: Instant,
    effects: Vec<LinkEffect>,
    events: Vec<Event>,
}

/// A stream thread's failure, which is either fatal or recovered from by redoing the work since the
/// last commit.
enum ThreadError {
    /// The work since the last commit is lost, and is done again.
    Recoverable(String),
    Fatal(Error),
}

impl StreamThread {
    /// Creates the `num.stream.threads` threads of one instance.
    ///
    /// With the `process_id` of its last run, an instance aborts that run's transactions at once.
    pub fn of_instance(
        topology: Topology,
        config: &StreamsConfig,
        process_id: Uuid,
        storage: Arc<dyn Storage>,
        rng: &mut Rng,
    ) -> Result<Vec<Self>> {
        Self::create_all(&Plan::new(topology, config)?, process_id, &storage, rng)
    }

    /// Creates all the stream threads of an instance.
    pub(crate) fn create_all(
        plan: &Arc<Plan>,
        process_id: Uuid,
        storage: &Arc<dyn Storage>,
        rng: &mut Rng,
    ) -> Result<Vec<Self>> {
        let thread = |number| {
            let mut consumer = consumer_of(&plan.settings.consumer);
            consumer.report_gaps();
            let transactional_id =
                format!("{}-{process_id}-{number}", plan.settings.application_id);
            let mut admin = Admin::new(plan);
            Ok(Self {
                plan: plan.clone(),
                storage: storage.clone(),
                watermarks: Watermarks::new(plan, &plan.topology.upstream, &mut admin),
                admin,
                member: Member::new(rng.uuid(), process_id),
                consumer,
                restorer: Restorer::new(&plan.settings),
                writer: Writer::new(plan, transactional_id.into(), rng.fork()),
                transaction_wait: Some(TransactionWait::default()),
                globals: Globals::open(plan, &**storage, number)?,
                offsets_topic: OffsetsTopic::default(),
                tasks: BTreeMap::new(),
                commit: Commit::Idle,
                commit_began_at: Instant(0),
                committed_at: Instant(0),
                committed_wall: 0,
                next_commit: Instant(0),
                next_purge: Instant(0),
                limit: ProcessingLimit::default(),
                bypasses_caches: false,
                state: State::Rebalancing,
                close_by: None,
                is_last_commit_optional: false,
                failure: None,
                now: Now::default(),
                has_work: true,
                busy_at: Instant(0),
                effects: Vec::new(),
                events: Vec::new(),
            })
        };
        (1..=plan.settings.threads).map(thread).collect()
    }

    /// Passes a connection event to the client that owns the connection.
    pub fn receive(&mut self, mut event: LinkEvent) {
        let (LinkEvent::Opened(link) | LinkEvent::Received(link, _) | LinkEvent::Closed(link, _)) =
            &mut event;
        let client = link.0 >> LINK_BITS;
        link.0 -= client << LINK_BITS;
        for (number, session) in self.sessions() {
            if number == client {
                return session.network().handle(event);
            }
        }
    }

    /// Runs one iteration of the stream thread's loop, doing a bounded amount of the work that is
    /// due. A recoverable error causes a rollback, and any other fails the thread.
    pub fn tick(&mut self, now: Now, compressors: &Compressors) {
        if self.state == State::Closed {
            return;
        }

        self.limit.adapt(now.monotonic.ms_since(self.now.monotonic));
        self.now = now;
        self.has_work = false;
        for (_, session) in self.sessions() {
            session.abandon_hung_brokers();
        }
        match self.run_once(compressors) {
            Ok(()) => {}
            Err(ThreadError::Fatal(error)) => self.fail(error),
            Err(ThreadError::Recoverable(reason)) => {
                self.events.push(Event::RolledBack(reason));
                self.roll_back();
            }
        }
        self.update_state();
        if self.is_busy() {
            self.busy_at = now.monotonic;
        }
    }

    /// Tells whether the thread has work that may wait for a retry or a short timeout.
    fn is_busy(&self) -> bool {
        self.has_work
            || self.state != State::Running
            || !self.commit.is_idle()
            || self.is_dirty()
            || self
                .tasks
                .values()
                .any(|assigned| assigned.stall().is_some())
    }

    /// Runs one round of heartbeats, restoration, processing and committing.
    fn run_once(&mut self, compressors: &Compressors) -> Result<(), ThreadError> {
        self.admin.tick(self.now, &mut self.events);
        self.drive_producer(compressors)?;
        self.advance_commit()?;
        self.heartbeat()?;

        self.update_task_phases();
        self.apply_assignment()?;
        if self.close_by.is_none() {
            self.globals.advance(
                &self.plan,
                &mut self.restorer,
                &mut self.admin,
                &mut self.events,
            )?;
            self.prepare_tasks()?;

            // Stores take these records in the next tick, while the next fetch travels.
            self.has_work |= self.restorer.tick(self.now, compressors)?;
            self.poll_watermarks()?;
            if self.check_missed_tombstones()? {
                self.process(compressors)?;
            }
        }
        self.maybe_commit()?;
        self.drive_producer(compressors)
    }

    /// Sends a heartbeat with the thread's tasks when one is due, and applies its response.
    fn heartbeat(&mut self) -> Result<(), ThreadError> {
        let owned = self.tasks();
        let progress = || {
            let tasks = self.tasks.values();
            tasks
                .filter_map(|assigned| assigned.progress(&self.restorer))
                .collect()
        };
        self.member.tick(
            &self.plan,
            &mut self.admin,
            owned,
            progress,
            &mut self.events,
        )
    }

    /// Lets the producer send, and handles its responses.
    fn drive_producer(&mut self, compressors: &Compressors) -> Result<(), ThreadError> {
        let outcome = self.writer.tick(self.now, compressors, &mut self.events);
        // Its error says more than the producer's.
        self.check_transactions()?;
        outcome
    }

    /// Discards the thread's uncommitted work, so that its tasks resume from the committed offsets
    /// and the changelogs. A new producer aborts any unfinished transaction. The thread first
    /// rejoins its group, to avoid reading offsets from a stale coordinator.
    fn roll_back(&mut self) {
        self.member.rejoin();
        self.writer.producer.session().network().close();
        self.effects = self.take_effects();

        self.writer.replace();
        self.commit = Commit::Idle;
        for id in self.tasks().into_keys() {
            self.reassign(id, Some(Role::Standby));
        }
    }

    /// Starts closing the stream thread. Later ticks commit its work and leave the group.
    pub fn close(&mut self) {
        if self.close_by.is_none() {
            // An open transaction would delay the next start.
            self.is_last_commit_optional =
                !self.plan.settings.is_exactly_once && !self.has_uncommitted_work();
            let timeout_ms = if self.is_last_commit_optional {
                IDLE_CLOSE_TIMEOUT_MS
            } else {
                CLOSE_TIMEOUT_MS
            };
            self.close_by = Some(self.now.monotonic.plus_ms(timeout_ms));
        }
        self.member.leave();
        self.has_work = true;
    }

    /// Leaves the group without a commit, and closes with this error as the outcome.
    pub fn fail(&mut self, error: Error) {
        if self.failure.is_some() {
            self.close_by = Some(self.now.monotonic);
            return;
        }
        self.failure = Some(error);
        let has_had_producer = self.transaction_wait.take().is_none();
        self.roll_back();
        // There is nothing to abort, and a new producer would wait in vain too.
        self.writer.is_aborting &= has_had_producer;
        self.close();
    }

    /// Works out whether the thread is running, rebalancing, closing or closed, and reports a
    /// change as an event. Once it is closed, drops its tasks and closes its connections.
    fn update_state(&mut self) {
        let state = match self.close_by {
            Some(_) if self.member.has_left() && !self.writer.is_aborting => State::Closed,
            Some(close_by) if close_by <= self.now.monotonic => State::Closed,
            Some(_) => State::Closing,
            None if self.is_stable() => State::Running,
            None => State::Rebalancing,
        };

        if state == State::Closed {
            if !self.is_last_commit_optional && self.tasks.values().any(AssignedTask::is_running) {
                self.failure
                    .get_or_insert(ErrorKind::Cluster.because("the last commit has timed out"));
            }
            self.tasks.clear();
            for (_, session) in self.sessions() {
                session.network().close();
            }
        }

        if self.state != state {
            self.state = state;
            self.events.push(Event::StateChanged(state));
        }
    }

    /// Tells whether the thread has exactly its assigned tasks, and runs all the active ones.
    fn is_stable(&self) -> bool {
        let is_settled = |task: &AssignedTask| task.role() == Role::Standby || task.is_running();
        self.tasks.values().all(is_settled)
            && self.globals.are_loaded
            && self.member.is_stable(&self.tasks())
    }

    /// Returns when the stream thread next needs a tick, or `None` once it has closed.
    pub fn deadline(&self) -> Option<Instant> {
        let now = self.now.monotonic;
        if self.state == State::Closed {
            return None;
        }
        if self.has_work {
            return Some(now);
        }

        let punctuations = self
            .tasks
            .values()
            .filter_map(|assigned| assigned.task.schedule.next_wall_clock_time())
            .map(|wall| now.plus_ms(wall - self.now.wall));
        let progress_poll = match self.close_by {
            Some(_) => None,
            None => self.next_progress_poll().map(|at| at.max(now.plus_ms(1))),
        };
        let timers = punctuations
            .chain([self.next_commit])
            .chain(progress_poll)
            .chain(self.writer.producer.deadline());
        let pending = timers.filter(|at| *at > now);
        let poll = self.idle_deadline().filter(|at| *at > now);
        Some(pending.fold(poll.unwrap_or(now.plus_ms(POLL_MS)), Instant::min))
    }

    /// Returns the next heartbeat or timer of a client, if the thread is idle.
    fn idle_deadline(&self) -> Option<Instant> {
        if self.now.monotonic < self.busy_at.plus_ms(IDLE_MS) {
            return None;
        }
        let clients = [
            self.admin.session().deadline(),
            self.consumer.deadline(),
            self.restorer.consumer.deadline(),
        ];
        let heartbeat = self.member.next_heartbeat();
        Some(clients.into_iter().flatten().fold(heartbeat, Instant::min))
    }

    /// Takes the queued network operations of the thread's Kafka clients. Connection ids are
    /// rewritten to be unique across the clients.
    pub fn take_effects(&mut self) -> Vec<LinkEffect> {
        let mut effects = std::mem::take(&mut self.effects);
        for (client, session) in self.sessions() {
            for mut effect in session.take_effects() {
                let (LinkEffect::Open { link, .. }
                | LinkEffect::Send { link, .. }
                | LinkEffect::Close { link }) = &mut effect;
                *link = LinkId(client << LINK_BITS | link.0);
                effects.push(effect);
            }
        }
        effects
    }

    /// Returns the network sessions of the thread's admin client, consumer, restore consumer and
    /// producer. Each is paired with the prefix that distinguishes its connection ids from the
    /// other clients'.
    fn sessions(&mut self) -> [(u64, &mut Session); 4] {
        let producer = PRODUCER + self.writer.generation;
        [
            (0, self.admin.session_mut()),
            (1, self.consumer.session()),
            (2, self.restorer.consumer.session()),
            (producer, self.writer.producer.session()),
        ]
    }

    /// Takes the thread's pending notifications for the application, such as state changes and
    /// skipped records.
    pub fn take_events(&mut self) -> Vec<Event> {
        std::mem::take(&mut self.events)
    }

    pub fn state(&self) -> State {
        self.state
    }

    /// Returns the tasks assigned to this thread, each with its role, such as active or standby.
    pub fn tasks(&self) -> BTreeMap<TaskId, Role> {
        self.tasks
            .iter()
            .map(|(id, task)| (*id, task.role()))
            .into_map()
    }

    /// Returns the metrics of the running tasks.
    pub fn metrics(&self) -> BTreeMap<TaskId, TaskMetrics> {
        let lag = |queue| {
            let lag = end_offset(&self.consumer, queue)? - self.position(queue)?;
            u64::try_from(lag).ok()
        };
        let metrics = self.running_tasks().map(|task| {
            let total_lag = task.inputs.queues.iter().filter_map(lag).sum();
            (task.id, task.metrics(total_lag))
        });
        metrics.into_map()
    }

    /// Returns how the thread ended, or `None` until it has closed.
    pub fn outcome(&self) -> Option<Result> {
        if self.state != State::Closed {
            return None;
        }
        Some(self.failure.clone().map_or(Ok(()), Err))
    }
}

impl From<Error> for ThreadError {
    fn from(error: Error) -> Self {
        Self::Fatal(error)
    }
}

/// Creates one of a thread's consumers, with no partitions yet.
fn consumer_of(config: &ConsumerConfig) -> Consumer {
    Consumer::assign(config.clone(), Vec::new()).with_options(ConsumerOptions {
        waits_longer_when_idle: true,
        ..ConsumerOptions::default()
    })
}

/// Builds the error for a request about `subject` that the cluster has refused permanently.
fn refused_request_error(subject: impl std::fmt::Display, error: ErrorCode) -> Error {
    ErrorKind::Cluster
        .because(error.message())
        .at(error.name())
        .at(subject)
}
